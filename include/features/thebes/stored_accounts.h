/* SPDX-License-Identifier: Apache-2.0 */
/* stored_accounts — accounts that are objects of the catalogue (docs/operate/accounts.md). Their objects belong to the system
 * account. Part of the sharing module. Loop thread only. */
#ifndef THEBES_STORED_ACCOUNTS_H
#define THEBES_STORED_ACCOUNTS_H

#include "thebes/auth.h"
#include "thebes/diag.h"
#include "thebes/objects.h"

#define STORED_ACCOUNT_KIND "account"
object_check_fn stored_account_check;

struct stored_accounts;

/* Called when an account was added that inherits nothing, before it can be used. What this node remembers under its name
 * from before `added_ns` belongs to another tenant. */
typedef void stored_account_fresh_fn(void *arg, struct slice name, int64_t added_ns);

/* The arguments are borrowed until stored_accounts_free. */
struct stored_accounts *stored_accounts_new(struct auth *auth, struct catalogue *catalogue, struct diag *diag,
	stored_account_fresh_fn *on_fresh, void *arg);
/* Defines, changes and removes the accounts whose objects have changed. */
void stored_accounts_turn_end(struct stored_accounts *s);
/* The same for all, because the file may have taken over a name, or given it up. */
void stored_accounts_reload(struct stored_accounts *s);
void stored_accounts_free(struct stored_accounts *s); /* NULL is allowed */

#endif
