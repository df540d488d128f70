/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_users — the catalogue's table of stored users. Loop thread only. */
#ifndef THEBES_CATALOGUE_USERS_H
#define THEBES_CATALOGUE_USERS_H

#include "thebes/catalogue.h"
#include "thebes/stored_user.h"

/* Users are borrowed until the catalogue changes. NULL: there is none. */
const struct stored_user *catalogue_user_find(const struct catalogue *catalogue, struct slice name);
/* Returns the users of the account in order of name. The caller frees the array. */
const struct stored_user **catalogue_users(const struct catalogue *catalogue, struct slice account, size_t *count);
size_t catalogue_user_count(const struct catalogue *catalogue); /* of all accounts */
/* Returns a number that rises when a user changes on this node. */
uint64_t catalogue_users_revision(const struct catalogue *catalogue);

#define REMOVED_USER_KIND "removed_user"
enum { REMOVED_USERS_MAX = 10000 }; /* of one account; the oldest removal is forgotten first */
/* Returns true if a user with this name was removed from this account, whether or not it has one now. */
bool catalogue_user_was_removed(const struct catalogue *catalogue, const struct stored_user *user);

enum catalogue_user_change {
	CATALOGUE_USER_ADD = 48, /* ERR_EXISTS: some account has a user of that name */
	CATALOGUE_USER_PASSWORD, /* takes name, account and hash. ERR_NOT_FOUND: the account has no such user */
	CATALOGUE_USER_DELETE,   /* takes name and account. ERR_NOT_FOUND likewise */
	CATALOGUE_USER_RIGHTS,   /* takes name, account, id, type and lists. ERR_NOT_FOUND likewise */
};
/* Other results: those of struct catalogue_req, and ERR_TOO_LARGE. */
void catalogue_user_change(struct catalogue *catalogue, enum catalogue_user_change change,
	const struct stored_user *user, struct catalogue_req *r);

#endif
