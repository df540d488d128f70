/* SPDX-License-Identifier: Apache-2.0 */
/* account_leftovers — streams, users and definitions belong to the name of an account, so a new account with a removed one's
 * name would inherit them. The same list keeps that name from being added, and is what a purge deletes
 * (docs/operate/accounts.md). Part of the module accounts. Loop thread only. */
#ifndef THEBES_ACCOUNT_LEFTOVERS_H
#define THEBES_ACCOUNT_LEFTOVERS_H

#include "thebes/catalogue_items.h"
#include "thebes/js_error.h"

struct api;
struct auth;
struct json_t;

struct account_leftovers {
	uint64_t counts[CATALOGUE_TABLES], total;
	struct catalogue_item next; /* the one to delete first; borrowed until the catalogue changes */
};
/* Does not check that the account is removed. */
struct account_leftovers account_leftovers_find(
	const struct auth *auth, const struct catalogue *catalogue, struct slice account);
/* Returns true while a request of the account may still add to them. */
bool account_has_change_in_flight(const struct api *api, struct slice account);

/* Returns false with *e set if a new account of this name would inherit something. Runs on the catalogue's leader. */
must_check bool account_name_is_free(const struct api *api, struct slice account, struct js_error *e);

/* Returns an object whose keys are the removed accounts that have leftovers. The caller releases it. */
struct json_t *accounts_with_leftovers(const struct api *api);

#endif
