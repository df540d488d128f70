/* SPDX-License-Identifier: Apache-2.0 */
/* Connects the catalogue's stored users with logins and open connections. */
#include "node_internal.h"
#include "thebes/auth_requests.h"
#include "thebes/catalogue_users.h"
#include "thebes/resolver.h"
#include "thebes/station_index.h"
#include "thebes/stored_accounts.h"

static const struct stored_user *node_find_user(void *arg, struct slice name) { return catalogue_user_find(arg, name); }

static bool node_uses_schema(void *arg, const struct auth_session *session, struct slice schema)
{
	const struct sorted_array own = stations_named(arg, session->account->name, SLICE_NULL);
	struct buf name = { 0 };
	bool is_used = false;
	station_name_external(&name, schema, NULL);
	session->account->router.stats.work += own.count / 4;
	for (size_t i = 0; !is_used && i < own.count; i++) {
		const struct station *s = own.items[i];
		is_used = slice_eq_str(buf_slice(&name), station_listed_config(s)->stages.schema.name) &&
			  auth_has_station(session, station_stream_name(s)) && !station_is_restoring(s);
	}
	buf_deinit(&name);
	return is_used;
}

void node_users_open(struct node *n)
{
	n->auth.stored.find = node_find_user;
	n->auth.stored.arg = n->jetstream.catalogue;
	n->auth.uses_schema = node_uses_schema;
	n->auth.uses_schema_arg = &n->jetstream.stations;
}

/* A damaged catalogue may have lost a removal, and that of a removed member receives none. In a cluster, the client can
 * still log in at another node. */
static enum stored_users_state node_users_state(const struct jetstream *js)
{
	if (catalogue_doubt(js->catalogue)) return js->membership ? STORED_USERS_UNKNOWN : STORED_USERS_NONE;
	bool is_current = js->membership
				  ? membership_is_current(js->membership) && !membership_is_removed(js->membership)
				  : catalogue_is_leader(js->catalogue);
	return is_current ? STORED_USERS_CURRENT : STORED_USERS_UNKNOWN;
}

void node_users_turn_end(struct node *n)
{
	const struct jetstream *js = &n->jetstream;
	if (js->state != JETSTREAM_OPEN || !n->auth.stored.find) return;
	if (n->stored_accounts) stored_accounts_turn_end(n->stored_accounts); /* before the logins that wait */
	quotas_commit(&n->quotas);
	enum stored_users_state state = node_users_state(js);
	auth_stored_users_update(&n->auth, state, catalogue_user_count(js->catalogue));
	if (n->resolver) resolver_turn_end(n->resolver, state != STORED_USERS_UNKNOWN);
	node_suspensions_turn_end(n, state != STORED_USERS_UNKNOWN);
	if (n->users_revision == catalogue_users_revision(js->catalogue)) return;
	n->users_revision = catalogue_users_revision(js->catalogue);
	node_check_sessions(n);
}

void node_check_sessions(struct node *n)
{
	clients_check_stored_users(&n->clients);
	mqtt_check_users(n->mqtt);
	leafs_check_users(n->leafs);
	local_clients_check_users(&n->locals);
	api_check_owners(&n->jetstream.api);
}
