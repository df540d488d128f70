/* SPDX-License-Identifier: Apache-2.0 */
/* removed_accounts — accounts that no longer exist, but whose streams are kept, because the removal may be a mistake. They keep
 * their space until an operator purges them (docs/operate/accounts.md). Part of the module accounts. Loop thread only. */
#ifndef THEBES_REMOVED_ACCOUNTS_H
#define THEBES_REMOVED_ACCOUNTS_H

#include "thebes/catalogue.h"

struct stations;

/* Returns true if this node's file and the catalogue lack the account. An account of an operator counts only if its deletion is
 * stored: its JWT may have expired, or its resolver may be out of reach. The default account counts while its streams are
 * hidden (thebes/hidden_streams.h). */
bool account_is_removed(const struct stations *t, const struct catalogue *catalogue, struct slice name);

struct removed_account {
	struct slice name; /* borrowed until the catalogue changes */
	uint64_t stream_count;
	uint64_t replica_count, stored_bytes; /* on this node */
	uint64_t reserved_bytes;              /* by the streams' max_bytes */
};
typedef void removed_account_fn(void *arg, const struct removed_account *a);
/* Calls `each` for the removed accounts that have streams, in order of name. The catalogue may be NULL. */
void removed_accounts_each(
	const struct stations *t, const struct catalogue *catalogue, removed_account_fn *each, void *arg);

#endif
