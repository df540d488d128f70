/* SPDX-License-Identifier: Apache-2.0 */
/* A flow runs with the rights of its owner, so a change by another user must not gain those rights. This file
 * decides as which user a flow runs after a change. */
#include "definition.h"
#include "flow_internal.h"
#include "restored_streams.h"
#include "thebes/auth_oidc.h"
#include "thebes/auth_requests.h"
#include "thebes/flow.h"
#include "thebes/flow_call.h"
#include "thebes/js_reply.h"
#include "thebes/local_owner.h"
#include "thebes/requests/flow.h"

static bool owner_may_save_flow(const struct api_request *r, const struct object *old, const json_t *fields)
{
	struct local_client owner = { 0 };
	bool may = flows_of_api(r->api) &&
		   local_open_as_owner(&owner, r->api->stations->locals, r->account, old->changed_by) &&
		   flow_allows(flows_of_api(r->api), &owner, old->name, fields, FLOW_SAVE, &(struct js_error) { 0 });
	local_close(&owner);
	return may;
}

enum owner_state flow_owner_state(struct flows *flows, const struct object *object, struct js_error *e)
{
	struct account *account = auth_account(flows->stations->auth, object->account);
	struct local_client owner = { 0 };
	if (!account || !local_open_as_owner(&owner, flows->stations->locals, account, object->changed_by))
		return OWNER_GONE;
	const bool is_denied = !flow_object_allows(flows, &owner, object, FLOW_TEST, e) &&
			       (e->id == JS_STATION_DENIED || e->id == JS_CONNECTOR_DENIED);
	local_close(&owner);
	return is_denied ? OWNER_DENIED : OWNER_HAS_RIGHTS;
}

bool flows_have_on_standby(const struct flows *flows, const struct object *object)
{
	return object_is_on_standby(flows->tasks, object);
}

static void place_print_connector(struct buf *b, const json_t *place)
{
	const struct slice connector = flow_place_of(json_slice(place)).connector;
	if (connector.n && !slice_eq(connector, SLICE(FLOW_CALL_NATS)))
		buf_printf(b, "%s%.*s", b->n ? " and " : "", SLICE_FMT(connector));
}

void flow_connectors_print(struct buf *b, const struct object *object)
{
	json_t *fields = flow_object_fields(object), *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++) place_print_connector(b, json_array_get(from, i));
	place_print_connector(b, json_object_get(fields, "call"));
	place_print_connector(b, json_object_get(fields, "to"));
	json_decref(fields);
}

enum flow_edit { FLOW_KEEPS_WORK, FLOW_HAS_OTHER_STEPS, FLOW_MOVES };

static enum flow_edit flow_edit_of(const struct object *old, const json_t *fields)
{
	static const char *const places[] = { "from", "to", "else", "subject", "function", "bucket", "call", NULL };
	static const char *const steps[] = { "where", "key", "set", "remove", "inputs", "into", "parallel", "start",
		"since", "computed", FLOW_AGGREGATION_KEYS, NULL };
	json_t *before = js_json_load(old->json, &(struct js_error) { 0 });
	bool moves = api_fields_differ(before, fields, places),
	     has_other_steps =
		     api_fields_differ(before, fields, steps) ||
		     (flow_table_mode_of(before) == TABLE_MODE_LOG) != (flow_table_mode_of(fields) == TABLE_MODE_LOG);
	json_decref(before);
	return moves ? FLOW_MOVES : has_other_steps ? FLOW_HAS_OTHER_STEPS : FLOW_KEEPS_WORK;
}

/* What a restricted user makes a flow do must end with that user's rights. A management user gets the flow only by pointing
 * it at something that its owner may not use. */
bool flow_changes_owner(const struct api_request *r, const struct object *old, const json_t *fields)
{
	const enum flow_edit edit = flow_edit_of(old, fields);
	if (edit == FLOW_KEEPS_WORK) return false;
	if (r->sender.n && !auth_user_is_management(r->account, buf_slice(&r->sender))) return true;
	return edit == FLOW_MOVES && !owner_may_save_flow(r, old, fields);
}

/* A user behind a link cannot become the owner, and the work of such a user must not outlast its rights. A management user
 * may leave the work to the link's login, if that is one as which a flow can run. */
bool flow_owner_is_possible(struct api_request *r, const struct object *old, const json_t *fields, struct slice owner)
{
	const bool keeps_owner = old && slice_eq(owner, old->changed_by);
	struct auth_session login;
	if (api_sender_remote(r) != AUTH_LOCAL)
		return (keeps_owner && flow_edit_of(old, fields) == FLOW_KEEPS_WORK) ||
		       js_error_set(&r->error, JS_STATION_DENIED,
			       "the flow would run as you, and you are no user of this cluster: log in to one of its "
			       "nodes");
	if (keeps_owner || owner.n) return true;
	if (!auth_session_of_owner(&login, r->account, owner))
		return js_error_set(&r->error, JS_STATION_DENIED,
			"a flow runs as a user, and this login has none that the server can look up");
	auth_session_release(&login);
	return true;
}

/* An owner whose token has expired, or who has not logged in since a restore, may come back. */
static bool owner_is_expected(const struct api_request *r, const struct object *old)
{
	const struct slice id = principal_id(old->changed_by);
	return auth_is_oidc_user(r->account->auth, id) || slice_eq(id, principal_id(buf_slice(&r->sender))) ||
	       api_owner_exists(r, old);
}

/* Ending a pause, or the wait after a restore, keeps an owner who exists. Resuming any other flow can only mean to take it
 * over. */
struct slice api_resumed_flow_owner(const struct api_request *r, const struct object *old)
{
	json_t *fields = js_json_load(old->json, &(struct js_error) { 0 });
	const struct flows *flows = flows_of_api(r->api);
	struct buf why = {};
	const bool is_stopped = json_get_flag(fields, "paused") ||
				flow_restore_trouble(flows, old, flow_restores_accepted(flows, old), &why);
	bool is_kept = is_stopped && old->changed_by.n && owner_is_expected(r, old);
	buf_deinit(&why);
	json_decref(fields);
	return is_kept ? old->changed_by : buf_slice(&r->sender);
}
