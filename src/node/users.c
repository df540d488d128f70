/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the catalogue's stored users with logins and open connections. */
#include "node_internal.h"
#include "thebes/catalogue_users.h"

static const struct stored_user *node_find_user(void *arg, struct slice name) { return catalogue_user_find(arg, name); }

void node_users_open(struct node *n)
{
	n->auth.stored.find = node_find_user;
	n->auth.stored.arg = n->jetstream.catalogue;
}

/* A damaged catalogue may have lost a removal, and that of a removed member receives none. */
static bool node_has_current_users(const struct jetstream *js)
{
	if (catalogue_doubt(js->catalogue)) return false;
	if (!js->membership) return catalogue_is_leader(js->catalogue);
	return membership_is_current(js->membership) && !membership_is_removed(js->membership);
}

void node_users_turn_end(struct node *n)
{
	const struct jetstream *js = &n->jetstream;
	if (js->state != JETSTREAM_OPEN || !n->auth.stored.find) return;
	auth_stored_users_update(&n->auth, node_has_current_users(js), catalogue_user_count(js->catalogue));
	if (n->users_revision == catalogue_users_revision(js->catalogue)) return;
	n->users_revision = catalogue_users_revision(js->catalogue);
	clients_check_stored_users(&n->clients);
}
