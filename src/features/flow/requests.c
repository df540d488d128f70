/* SPDX-License-Identifier: Apache-2.0 */
/* The requests under $JS.API.THEBES.FLOW (docs/internals/flows.md). The name of the flow is in api_request.stream; STATUS has
 * the stream there, and the flow in api_request.consumer. Also guards the inboxes of flows against other requests. */
#include <jansson.h>
#include <stdlib.h>

#include "release.h"
#include "removed_routes.h"
#include "restored_streams.h"
#include "target_keys.h"
#include "thebes/api_cluster.h"
#include "thebes/api_loss.h"
#include "thebes/api_run_as.h"
#include "thebes/local_owner.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_sender.h"
#include "thebes/flow.h"
#include "thebes/flow_call.h"
#include "thebes/flow_ports.h"
#include "thebes/js_reply.h"
#include "thebes/requests/flow.h"
#include "thebes/station_inbox.h"
#include "thebes/station_loss.h"
#include "thebes/stored_user.h"

#define GRANT_WAIT_NS MILLIS(50)
#define INBOX_WAIT_NS MILLIS(1500)
enum { FLOW_BODY_BYTES_MAX = OBJECT_JSON_BYTES_MAX, GRANT_ATTEMPTS_MAX = 40 };

struct flow_call {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct object_req req;
	struct flow_query query;
	struct io_timer timer; /* runs the handler again */
	unsigned attempts;
	json_t *left_claims; /* owned: those that the change leaves in other systems; may be NULL */
	struct local_client
		server; /* counts the messages of an inbox, which the sender may no longer be allowed to see */
	struct local_call count;
	bool is_inbox_empty;
	struct target_keys *target_keys;    /* owned; nullptr: the target has not been asked */
	struct flow_admission *admission;   /* owned; NULL: the sources have not been asked */
	struct js_error refusal;            /* of a source */
	struct flow_inspection *inspection; /* owned; of the stored flow. May be NULL */
	struct io_timer inspected;
	struct flow_release *release; /* owned; of a flow that is removed. May be NULL */
	uint64_t release_revision;    /* of that flow */
	struct io_timer released;
	struct flow_recopy *recopy; /* owned; may be NULL */
	bool has_stored_reader;     /* with the request of `recopy` */
};

static struct flow_call *flow_call_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct flow_call, extension);
}

static void flow_call_free(struct api_extension *x)
{
	struct flow_call *c = CONTAINER_OF(x, struct flow_call, extension);
	io_timer_stop(c->request->api->io, &c->timer);
	local_close(&c->server);
	flow_query_deinit(&c->query);
	target_keys_free(c->target_keys);
	flow_admission_free(c->admission);
	flow_inspection_free(c->inspection);
	flow_recopy_free(c->recopy);
	flow_release_free(c->release);
	io_timer_stop(c->request->api->io, &c->released);
	io_timer_stop(c->request->api->io, &c->inspected);
	json_decref(c->left_claims);
	mem_free(c);
}

static void flow_call_put_left_claims(struct buf *fields, const struct flow_call *c)
{
	char *text = json_array_size(c->left_claims) ? json_dumps(c->left_claims, JSON_COMPACT) : NULL;
	if (text) buf_printf(fields, ",\"left_claims\":%s", text);
	free(text);
}

static void flow_call_answer(struct flow_query *q)
{
	const struct flow_call *c = CONTAINER_OF(q, struct flow_call, query);
	struct api_request *r = c->request;
	struct buf fields = { 0 };
	if (!q->result) {
		r->error = q->error;
		api_fail(r);
		return;
	}

	const json_t *warnings = c->inspection ? flow_inspection_warnings(c->inspection) : NULL;
	if (c->inspection && !warnings && q->error.id == JS_OK) return; /* flow_on_inspected follows */
	if (json_array_size(warnings)) json_field_set(q->result, "warnings", json_deep_copy(warnings));
	char *members = json_dumps(q->result, JSON_COMPACT | JSON_EMBED);
	if (members && *members) buf_printf(&fields, ",%s", members);
	free(members);
	flow_call_put_left_claims(&fields, flow_call_of(r));
	api_answer_message(r, &fields); /* an audit's receivers may lack the rights */
}

bool api_rights_flows(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	api_run_as_grant(q, rights);
	return api_rights_sender(q, rights, e);
}

static void flow_call_retry(struct io_timer *timer)
{
	struct flow_call *c = CONTAINER_OF(timer, struct flow_call, timer);
	struct api_request *r = c->request;
	if (r->api->closing)
		api_drop(r);
	else
		r->row->handler(r);
}

/* Opens a client of the sender. Returns NULL if the request is answered, or if its handler runs again: the rights of a login
 * by JWT or callout reach this node through the catalogue. */
static struct flow_call *flow_call_new(struct api_request *r)
{
	if (!r->extension) {
		struct flow_call *made = NEW(struct flow_call);
		*made = (struct flow_call) { .extension.free = flow_call_free,
			.request = r,
			.query.done = flow_call_answer,
			.timer.fire = flow_call_retry };
		r->extension = &made->extension;
	}
	struct flow_call *c = flow_call_of(r);
	struct local_clients *locals = r->api->stations->locals;
	if (!flows_of_api(r->api)) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return NULL;
	}
	if (r->session) local_open(&c->query.client, locals, r->session);
	r->session = NULL; /* the handler may run again, and then keeps the client */
	if (c->query.client.authority != LOCAL_CLOSED) return c;
	if (local_open_as_user(&c->query.client, locals, r->account, buf_slice(&r->sender))) {
		c->query.client.session.remote = (uint8_t)api_sender_remote(r);
		return c;
	}
	if (r->account->auth->resolver && c->attempts++ < GRANT_ATTEMPTS_MAX)
		io_timer_start(r->api->io, &c->timer, GRANT_WAIT_NS);
	else
		api_refuse(r, JS_STATION_DENIED,
			"a flow runs as a user, and this login has none that the server can look up");
	return NULL;
}

/* Returns NULL with r->error set. */
static json_t *flow_body_load(struct api_request *r)
{
	if (r->body.n <= FLOW_BODY_BYTES_MAX)
		return js_json_load(r->body.n ? buf_slice(&r->body) : SLICE("{}"), &r->error);
	(void)js_error_set(&r->error, JS_FLOW_INVALID, "it has more than %d bytes", FLOW_BODY_BYTES_MAX);
	return NULL;
}

static const struct object *flow_find(struct api_request *r, const char *name)
{
	const struct object *o = object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, slice_of_str(name));
	if (!o) (void)js_error_set(&r->error, JS_FLOW_NOT_FOUND, "%.128s", name);
	return o;
}

/* ---- reading ---- */

static void flow_query_begin(struct api_request *r, enum flow_query_kind kind, const json_t *body)
{
	struct flow_query *q = &flow_call_of(r)->query;
	if (!flow_query_start(q, flows_of_api(r->api), kind, slice_of_str(r->stream), body)) flow_call_answer(q);
}

void api_flow_list(struct api_request *r)
{
	if (flow_call_new(r)) flow_query_begin(r, FLOW_QUERY_LIST, NULL);
}

void api_flow_info(struct api_request *r)
{
	if (flow_call_new(r)) flow_query_begin(r, FLOW_QUERY_INFO, NULL);
}

void api_flow_logs(struct api_request *r)
{
	if (flow_call_new(r)) flow_query_begin(r, FLOW_QUERY_LOGS, NULL);
}

void api_flow_test(struct api_request *r)
{
	if (!flow_call_new(r)) return;
	json_t *body = flow_body_load(r);
	if (body)
		flow_query_begin(r, FLOW_QUERY_TEST, body);
	else
		api_fail(r);
	json_decref(body);
}

void api_flow_status(struct api_request *r)
{
	bool with_log = false, begins = false, is_trial = false;
	struct flow_start start = { 0 };
	const struct js_param params[] = { { "log", JS_BOOL, &with_log }, { "begin", JS_BOOL, &begins },
		{ "trial", JS_BOOL, &is_trial }, { "start_seq", JS_U64, &start.start_seq },
		{ "start_time", JS_TIME, &start.start_ns }, { "since", JS_TIME, &start.since_ns } };
	struct buf fields = { 0 };
	json_t *root;
	struct station *s = api_station(r);
	if (!s || !api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	struct flow_call *c = flow_call_new(r);
	if (!c) return;
	if (is_trial) {
		flow_admission_answer(
			&fields, flows_of_api(r->api), &c->query.client, s, slice_of_str(r->consumer), start);
		api_answer_message(r, &fields);
		return;
	}
	const struct object *o = flow_find(r, r->consumer);
	bool may_control = o && flow_object_allows(flows_of_api(r->api), &c->query.client, o, FLOW_RUN, &r->error);
	if (!may_control &&
		(!o || with_log ||
			!flow_object_allows(flows_of_api(r->api), &c->query.client, o, FLOW_SEE, &r->error))) {
		api_fail(r);
		return;
	}
	r->error = (struct js_error) { 0 };
	if (begins && may_control) flow_begin_sources(flows_of_api(r->api), o, s);
	flow_status_print(&fields, flows_of_api(r->api), o, s,
		with_log      ? FLOW_DETAIL_LOG
		: may_control ? FLOW_DETAIL_ERRORS
			      : FLOW_DETAIL_COUNTS);
	api_answer_message(r, &fields);
}

/* ---- changing ---- */

/* Returns false with r->error set. */
static bool flow_give_up_begin(struct api_request *r, struct slice name, struct slice reason)
{
	struct flows *flows = flows_of_api(r->api);
	const struct object *o = object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, name);
	if (!o) return js_error_set(&r->error, JS_FLOW_NOT_FOUND, "%.*s", SLICE_FMT(name));
	if (!flow_object_allows(flows, &flow_call_of(r)->query.client, o, FLOW_RUN, &r->error)) return false;
	const struct task *t = tasks_find(flows->tasks, FLOW_KIND, o->account, name, slice_of_str(r->stream));
	const char *problem = t && t->phase == TASK_RUNNING && task_station(t)
				      ? run_give_up(t->state, r->seq, reason)
				      : "the flow does not run: `thebes flow info` shows why";
	return !problem || js_error_set(&r->error, JS_DEAD_LETTER_REQUEST, "%s", problem);
}

/* Names a stream and the flow's group. The sender polls the outcome with DLS.REFUSE. */
void api_flow_give_up(struct api_request *r)
{
	struct slice reason = SLICE_NULL;
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "reason", JS_TEXT, &reason } };
	const struct slice group = slice_of_str(r->consumer);
	const bool is_of_flow = slice_has_prefix(group, SLICE(FLOW_PREFIX));
	struct buf fields = { 0 };
	json_t *root;
	if (!flow_call_new(r) || !api_body(r, params, COUNT_OF(params), &root)) return;
	if (!is_of_flow) {
		api_refuse(r, JS_DEAD_LETTER_REQUEST, "the group belongs to no flow");
	} else if (flow_give_up_begin(r, slice_from(group, strlen(FLOW_PREFIX)), reason)) {
		json_put_str(&fields, "state", "pending");
		api_answer(r, &fields);
	} else {
		api_fail(r);
	}
	json_decref(root);
}

static void flow_on_inspected(struct io_timer *timer)
{
	struct flow_query *q = &CONTAINER_OF(timer, struct flow_call, inspected)->query;
	if (q->result) flow_call_answer(q);
}

/* A change that only pauses or resumes has had no admission. */
static void flow_inspect(struct flow_call *c)
{
	const struct api_request *r = c->request;
	const struct object *o =
		object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, slice_of_str(r->stream));
	c->inspected.fire = flow_on_inspected;
	if (o && (c->admission || c->recopy))
		c->inspection = flow_inspection_new(flows_of_api(r->api), o, &c->inspected);
}

static void flow_log_left_claims(const struct api_request *r)
{
	const json_t *claims = flow_call_of(r)->left_claims;
	for (size_t i = 0; i < json_array_size(claims); i++)
		diag_line(r->api->diag, DIAG_WARN, "The flow \"%s\" of account %.*s no longer reads %s; %s", r->stream,
			SLICE_FMT(r->account->name),
			json_string_value(json_object_get(json_array_get(claims, i), "claim")),
			json_string_value(json_object_get(json_array_get(claims, i), "advice")));
}

static void flow_answer_success(struct api_request *r)
{
	struct buf fields = { 0 };
	json_put_bool(&fields, "success", true);
	flow_call_put_left_claims(&fields, flow_call_of(r));
	api_answer(r, &fields);
}

static void flow_on_released(struct io_timer *timer)
{
	struct api_request *r = CONTAINER_OF(timer, struct flow_call, released)->request;
	flow_log_left_claims(r);
	if (r->api->closing)
		api_drop(r);
	else
		flow_answer_success(r);
}

/* All nodes have the removal by now, so the sources are stopping. */
static void flow_on_spread(struct api_request *r)
{
	struct flow_call *c = flow_call_of(r);
	list_remove_if_linked(&r->link_by_change); /* later changes need not wait for the start */
	if (flow_call_of(r)->req.revision && flows_of_api(r->api)) {
		flow_inspect(flow_call_of(r));
		flow_query_begin(r, FLOW_QUERY_STARTED, NULL);
	} else if (c->release && flows_of_api(r->api)) {
		c->released.fire = flow_on_released;
		flow_release_start(c->release, c->left_claims, &c->released);
	} else {
		flow_answer_success(r);
	}
}

static void flow_on_stored(struct object_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct flow_call, req)->request;
	r->error = q->error;
	if (q->result == OK) {
		diag_line(r->api->diag, DIAG_INFO, "The flow \"%s\" of account %.*s is %s", r->stream,
			SLICE_FMT(r->account->name), q->revision ? "stored" : "removed");
		if (!flow_call_of(r)->release) flow_log_left_claims(r);
		api_change_record(r, SLICE_NULL, false);
		api_after_spread(r, flow_on_spread);
	} else if (q->result == ERR_INVALID) {
		api_fail(r);
	} else if (q->result == ERR_UNKNOWN_OUTCOME || q->result == ERR_CLOSED) {
		api_drop(r);
	} else {
		api_refuse_err(r, q->result);
	}
}

static struct object_change flow_change_of(struct api_request *r, const struct object *old)
{
	flow_call_of(r)->req.done = flow_on_stored;
	return (struct object_change) { .kind = SLICE(FLOW_KIND),
		.account = r->account->name,
		.name = slice_of_str(r->stream),
		.changed_by = buf_slice(&r->sender),
		.expected_revision = old ? old->revision : 0 };
}

/* An empty change only accepts restores. */
static bool change_only_pauses(const struct object *old, const json_t *change)
{
	return old && json_object_size(change) == (json_object_get(change, "paused") ? 1 : 0);
}

/* Pausing works while a target is gone. */
static bool flow_may_change(struct api_request *r, const struct object *old, json_t *change, const json_t *fields)
{
	struct local_client *client = &flow_call_of(r)->query.client;
	const bool only_pauses = change_only_pauses(old, change);
	return flow_check(slice_of_str(r->stream), fields, &r->error) &&
	       flow_dialect_is_allowed(fields, r->api->stations->groups->log, &r->error) &&
	       (!old || flow_object_allows(flows_of_api(r->api), client, old, FLOW_RUN, &r->error)) &&
	       (only_pauses || flow_allows(flows_of_api(r->api), client, slice_of_str(r->stream), fields, FLOW_SAVE,
				       &r->error));
}

/* Removes the member expected_revision. */
static bool flow_is_expected(struct api_request *r, const struct object *old, json_t *change)
{
	const json_t *given = json_object_get(change, "expected_revision");
	uint64_t revision = old ? old->revision : 0, expected = revision;
	bool is_number = !given || js_json_u64(given, &expected);
	(void)json_object_del(change, "expected_revision");
	if (!is_number) return js_error_set(&r->error, JS_FLOW_INVALID, "expected_revision must be a number");
	return expected == revision ||
	       js_error_set(&r->error, JS_OBJECT_REVISION, "%llu", (unsigned long long)revision);
}

static bool flow_count_inbox(struct flow_call *c, const struct object *o);

/* A new start replaces the inbox of a flow that aggregates, with the results in it. Returns as flow_count_inbox does. */
static bool flow_count_results(struct flow_call *c, const struct object *old, const json_t *fields)
{
	if (!old || !flow_aggregates(fields) || c->is_inbox_empty) return false;
	json_t *before = flow_object_fields(old);
	const bool keeps_start = slice_eq(json_get_slice(before, "since"), json_get_slice(fields, "since"));
	json_decref(before);
	return !keeps_start && flow_count_inbox(c, old);
}

/* Returns false with r->error set. Pausing works whatever a named user has lost. */
static bool flow_settle_owner(struct api_request *r, const struct object *old, const json_t *change,
	const json_t *fields, struct slice *owner)
{
	const json_t *only_paused = old && json_object_size(change) == 1 ? json_object_get(change, "paused") : NULL;
	*owner = json_is_false(only_paused) ? api_resumed_flow_owner(r, old)
					    : api_object_owner(r, old, fields, flow_changes_owner);
	buf_clear(&r->change.details); /* the handler may run twice */
	if (!api_run_as_put(r, old, fields, owner) || !flow_owner_is_possible(r, old, fields, *owner)) return false;
	if (only_paused || !json_object_get(fields, RUN_AS_KEY)) return true;
	struct local_client user = { 0 };
	if (!local_open_as_owner(&user, r->api->stations->locals, r->account, *owner))
		return js_error_set(&r->error, JS_FLOW_INVALID,
			"its user %.*s does not exist: name another with --run-as", SLICE_FMT(principal_name(*owner)));
	const bool may =
		flow_allows(flows_of_api(r->api), &user, slice_of_str(r->stream), fields, FLOW_SAVE, &r->error);
	local_close(&user);
	if (may) return true;
	const struct js_error cause = r->error;
	return js_error_set(&r->error, JS_STATION_DENIED, "the flow cannot run as %.*s: %s",
		SLICE_FMT(principal_name(*owner)), cause.text);
}

/* Returns false with r->error set if the flow would loop, mishandle keys or lack its inbox, or a source has refused its
 * group. */
static bool flow_could_run(struct api_request *r, const struct object *old, const json_t *fields)
{
	r->error = flow_call_of(r)->refusal;
	return r->error.id == JS_OK && flow_avoids_loop(flows_of_api(r->api), r->account->name, fields, &r->error) &&
	       flow_tables_allow(
		       flows_of_api(r->api), r->account->name, slice_of_str(r->stream), old, fields, &r->error) &&
	       flow_inbox_fits(flows_of_api(r->api), r->account, slice_of_str(r->stream), fields, &r->error);
}

/* Appends what a change writes again or skips; nothing if it needs no confirmation. A start other than the oldest message
 * shows that the user of a new flow has thought of its predecessor. */
static void flow_print_effect(
	struct buf *effect, const struct api_request *r, const struct object *old, const json_t *change, json_t *fields)
{
	const char *of_start = old ? flow_start_effect(fields, json_object_get(change, "start")) : nullptr;
	if (of_start)
		buf_append_str(effect, of_start);
	else if (old || !json_object_get(fields, "start") || json_field_is(fields, "start", "all"))
		removed_routes_print_effect(effect, flows_of_api(r->api), r->account->name, old, fields);
}

/* Returns false if the change needs no confirmation. Otherwise the request is refused, or its handler runs again. Keys
 * are not deleted unasked even without "as_protected", because a request for 0.7.0 did not mean that. */
static bool flow_ask_confirmation(
	struct flow_call *c, const struct object *old, const json_t *change, json_t *fields, bool may_delete_keys)
{
	struct api_request *r = c->request;
	const struct flows *flows = flows_of_api(r->api);
	const struct slice target = json_get_slice(fields, "to");
	const bool needs_empty_target = !may_delete_keys && flow_filters_into_new_station(flows, r->account->name,
								    slice_of_str(r->stream), old, fields);
	if (needs_empty_target && !c->target_keys) {
		c->target_keys = target_keys_new(flows, r->account, target, &c->timer);
		return true;
	}

	struct buf effect = {};
	if (api_lacks_confirmation(r)) flow_print_effect(&effect, r, old, change, fields);
	const size_t repeat_length = effect.n;
	if (needs_empty_target) target_keys_print_effect(&effect, c->target_keys, target);

	const bool is_refused = effect.n > 0;
	if (is_refused)
		api_refuse_flagged_loss(r, effect.n > repeat_length ? "deletes_keys" : nullptr, buf_slice(&effect));
	buf_deinit(&effect);
	return is_refused;
}

static void flow_put(struct api_request *r, const struct object *old)
{
	json_t *change = flow_body_load(r);
	bool is_good = change && flow_is_expected(r, old, change);
	const bool accepts_loss = json_is_true(json_object_get(change, "accept_loss"));
	const bool may_delete_keys = accepts_loss || json_is_true(json_object_get(change, "delete_keys"));
	(void)json_object_del(change, "accept_loss");
	(void)json_object_del(change, "delete_keys");
	(void)json_object_del(change, "as_protected");
	json_t *fields = is_good ? flow_fields_merge(old, change, io_wall_ns(r->api->io)) : NULL;
	struct slice owner = SLICE_NULL;
	if (fields) flow_dialect_choose(fields, old, r->api->stations->groups->log);
	if (fields && !old) flow_naming_mark_new(fields);
	if (fields && !old) flow_sources_complete(flows_of_api(r->api), r->account->name, fields);
	is_good = is_good && flow_may_change(r, old, change, fields);
	if (is_good && !change_only_pauses(old, change))
		flow_table_mode_settle(
			flows_of_api(r->api), r->account->name, slice_of_str(r->stream), old, change, fields);
	is_good = is_good && flow_settle_owner(r, old, change, fields, &owner) &&
		  flow_aggregation_allows(fields, old, &r->error);
	if (is_good) flow_naming_complete(fields, old, r->api->io);
	if (is_good && old) flow_accept_restores(flows_of_api(r->api), old, fields, accepts_loss);
	is_good = is_good && (change_only_pauses(old, change) || flow_could_run(r, old, fields));
	struct flow_call *c = flow_call_of(r);
	if (!is_good) {
		api_fail(r);
	} else if (flow_ask_confirmation(c, old, change, fields, may_delete_keys)) {
		/* the request is refused, or the handler runs again */
	} else if (!c->admission && !change_only_pauses(old, change)) { /* the handler runs again */
		c->admission = flow_admission_new(flows_of_api(r->api), &c->query.client, slice_of_str(r->stream),
			fields, &c->refusal, &c->timer);
	} else if (accepts_loss || !flow_count_results(c, old, fields)) {
		struct object_change put = flow_change_of(r, old);
		char *text = json_dumps(fields, JSON_COMPACT);
		put.json = slice_of_str(text);
		put.changed_by = owner;
		if (old) c->left_claims = flow_claims_new(flows_of_api(r->api), old, fields);
		if (old) removed_routes_add(flows_of_api(r->api), old, fields);
		object_put(r->api->catalogue, &put, &c->req);
		free(text);
	}
	json_decref(change);
	json_decref(fields);
}

void api_flow_add(struct api_request *r)
{
	if (!flow_call_new(r)) return;
	if (object_find(r->api->catalogue, SLICE(FLOW_KIND), r->account->name, slice_of_str(r->stream)))
		api_refuse(r, JS_FLOW_EXISTS, r->stream);
	else
		flow_put(r, NULL);
}

void api_flow_set(struct api_request *r)
{
	if (!flow_call_new(r)) return;
	const struct object *old = flow_find(r, r->stream);
	if (old)
		flow_put(r, old);
	else
		api_fail(r);
}

static void flow_on_reader_stored(struct object_req *q)
{
	struct flow_call *c = CONTAINER_OF(q, struct flow_call, req);
	c->has_stored_reader = q->result == OK;
	if (c->has_stored_reader)
		io_timer_start(c->request->api->io, &c->timer, 0);
	else
		flow_on_stored(q);
}

/* The reader comes first: a sink may skip changes only if their table is certain to be copied. Both keep their owners. */
static void flow_store_recopy(struct flow_call *c, const struct object *reader, const struct object *o)
{
	struct api_request *r = c->request;
	const struct object *next = c->has_stored_reader ? o : reader;
	json_t *fields = flow_recopy_fields(c->recopy, next, &r->error);
	if (!fields) {
		api_fail(r);
		return;
	}

	struct object_change put = flow_change_of(r, next);
	char *text = json_dumps(fields, JSON_COMPACT);
	put.name = next->name;
	put.json = slice_of_str(text);
	put.changed_by = next->changed_by;
	if (next != o) c->req.done = flow_on_reader_stored;
	object_put(r->api->catalogue, &put, &c->req);
	free(text);
	json_decref(fields);
}

void api_flow_recopy(struct api_request *r)
{
	struct slice table = SLICE_NULL;
	json_t *root;
	struct flow_call *c = flow_call_new(r);
	if (!c || !api_body(r, &(struct js_param) { "table", JS_TEXT, &table }, 1, &root)) return;
	struct flows *flows = flows_of_api(r->api);
	const struct object *o = flow_find(r, r->stream);
	const bool may_run = o && flow_object_allows(flows, &c->query.client, o, FLOW_RUN, &r->error);
	const struct object *reader = may_run ? flow_recopy_reader(flows, o, &r->error) : NULL;

	if (!reader || !flow_object_allows(flows, &c->query.client, reader, FLOW_RUN, &r->error)) {
		api_fail(r);
	} else if (!flow_text_is_line(table)) {
		api_refuse(r, JS_FLOW_UNAVAILABLE, "name a table, as TABLE or SCHEMA.TABLE");
	} else if (api_lacks_confirmation(r)) {
		api_refuse_loss(r, "empties the copy of table %.*s, and fills it again", SLICE_FMT(table));
	} else if (c->recopy) {
		flow_store_recopy(c, reader, o);
	} else {
		list_remove_if_linked(&r->link_by_change); /* later changes need not wait for the database */
		c->recopy = flow_recopy_new(flows, reader, o, table, &c->timer); /* the handler runs again */
	}
	json_decref(root);
}

static void flow_on_inbox_counted(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct flow_call *c = CONTAINER_OF(call, struct flow_call, count);
	struct api_request *r = c->request;
	json_t *info = result == OK ? js_json_load_reply(answer->payload) : NULL;
	long long lag = json_get_number(info, "num_pending") + json_get_number(info, "num_ack_pending"),
		  letters = json_get_number(info, "num_dead_letters");
	bool is_known = json_get_field(info, "config") || reply_is_error(info, JS_CONSUMER_NOT_FOUND);
	json_decref(info);
	c->is_inbox_empty = is_known && lag == 0 && letters == 0;
	if (r->api->closing) {
		api_drop(r);
	} else if (c->is_inbox_empty) {
		io_timer_start(r->api->io, &c->timer, 0);
	} else {
		if (is_known)
			(void)js_error_set(&r->error, JS_STATION_LOSS,
				"the flow's inbox (%lld not delivered, %lld dead letters)", lag, letters);
		else
			(void)js_error_set(
				&r->error, JS_STATION_LOSS, "the flow's inbox, if it has any (no leader answers)");
		api_fail(r);
	}
}

/* The source has been told that the messages of the inbox are stored, so it may not have them any more. Returns false if
 * the flow has no inbox. Otherwise the request is refused, or its handler runs again. */
static bool flow_count_inbox(struct flow_call *c, const struct object *o)
{
	struct api_request *r = c->request;
	struct buf inbox = { 0 }, subject = { 0 };
	buf_printf(&inbox, FLOW_PREFIX "%s", r->stream);
	const struct station *s = stations_find(r->api->stations, r->account->name, buf_slice(&inbox));
	bool has_inbox = s && flow_inbox_is_of(s, o);
	if (has_inbox) {
		buf_printf(&subject, "$JS.API.CONSUMER.INFO.%s.%s", buf_str(&inbox), buf_str(&inbox));
		local_open_as_server(&c->server, r->api->stations->locals, r->account);
		c->count = (struct local_call) { .done = flow_on_inbox_counted, .timeout_ns = INBOX_WAIT_NS };
		enum err e =
			local_request(&c->server, &c->count, &(struct local_msg) { .subject = buf_slice(&subject) });
		if (e != OK) flow_on_inbox_counted(&c->count, e, NULL);
	}
	buf_deinit(&inbox);
	buf_deinit(&subject);
	return has_inbox;
}

static bool flow_has_ack_source(const struct api_request *r, const json_t *fields)
{
	struct buf names = { 0 };
	bool has_one = false;
	flow_sources_print(&names, r->api->stations, r->account->name, fields, NULL);
	for (struct slice rest = buf_slice(&names); rest.n && !has_one;) {
		const struct slice name = slice_first(rest, (size_t)slice_find(rest, '\n'));
		const struct station *s = stations_find(r->api->stations, r->account->name, name);
		has_one = s && station_listed_config(s)->retention == STREAM_INTEREST;
		rest = slice_from(rest, name.n + 1);
	}
	buf_deinit(&names);
	return has_one;
}

/* Returns what is lost with the flow, apart from its inbox; NULL: only its position. */
static const char *flow_removal_effect(const struct api_request *r, const struct object *o)
{
	json_t *fields = flow_object_fields(o);
	const bool aggregates = flow_aggregates(fields), has_backlog = flow_has_ack_source(r, fields);
	json_decref(fields);
	if (aggregates) return has_backlog ? LOSS_OF_AGGREGATE "; " LOSS_OF_BACKLOG : LOSS_OF_AGGREGATE;
	return has_backlog ? LOSS_OF_BACKLOG : NULL;
}

void api_flow_delete(struct api_request *r)
{
	bool accepts_loss = false;
	json_t *root;
	if (!api_body(r, &(struct js_param) { "accept_loss", JS_BOOL, &accepts_loss }, 1, &root)) return;
	json_decref(root);
	struct flow_call *c = flow_call_new(r);
	if (!c) return;
	const struct object *old = flow_find(r, r->stream);
	bool is_owner = old && r->sender.n && api_sender_remote(r) == AUTH_LOCAL &&
			principal_is_owner(buf_slice(&r->sender), old->changed_by); /* whatever it has lost */
	if (!is_owner &&
		(!old || !flow_object_allows(flows_of_api(r->api), &c->query.client, old, FLOW_RUN, &r->error))) {
		api_fail(r);
		return;
	}
	const char *effect = api_lacks_confirmation(r) ? flow_removal_effect(r, old) : NULL;
	if (effect) {
		api_refuse_loss(r, "%s", effect);
		return;
	}
	if (c->release_revision != old->revision) {
		flow_release_free(c->release);
		c->release_revision = old->revision;
		c->release = flow_release_new(flows_of_api(r->api), r->account, old, &c->timer);
		if (c->release) return; /* the handler runs again */
	}
	if (!accepts_loss && !c->is_inbox_empty && flow_count_inbox(c, old)) return;
	const struct object_change change = flow_change_of(r, old);
	c->left_claims = flow_claims_new(flows_of_api(r->api), old, NULL);
	removed_routes_add(flows_of_api(r->api), old, nullptr);
	object_delete(r->api->catalogue, &change, &c->req);
}

/* ---- other requests that name an inbox ---- */

enum inbox_right {
	INBOX_OPEN,       /* the handler checks the rights */
	INBOX_COUNTS,     /* unless flow_inbox_is_hidden; with rights on stations, as INBOX_MESSAGES */
	INBOX_MESSAGES,   /* users who may change the flow */
	INBOX_MANAGEMENT, /* all requests that are not listed */
	INBOX_SERVER,
	INBOX_NOBODY, /* they would add or take messages, or lose the position */
};

static enum inbox_right inbox_right_of(const struct api_row *row)
{
	static const struct {
		const char *prefix;
		enum inbox_right right;
	} rules[] = {
		{ "THEBES.FLOW.", INBOX_OPEN },
		{ "CONSUMER.MSG.NEXT", INBOX_OPEN },
		{ "STREAM.INFO", INBOX_COUNTS },
		{ "CONSUMER.INFO", INBOX_COUNTS },
		{ "CONSUMER.LIST", INBOX_COUNTS },
		{ "CONSUMER.NAMES", INBOX_COUNTS },
		{ "DLS.INFO", INBOX_COUNTS },
		{ "STREAM.CREATE", INBOX_SERVER },
		{ "STREAM.PURGE", INBOX_NOBODY },
		{ "STREAM.MSG.DELETE", INBOX_NOBODY },
		{ "THEBES.JOB.CANCEL", INBOX_NOBODY },
		{ "CONSUMER.CREATE", INBOX_NOBODY },
		{ "CONSUMER.DURABLE.CREATE", INBOX_NOBODY },
		{ "DLS.REJECT", INBOX_NOBODY },
		{ "DLS.", INBOX_MESSAGES },
		{ "STREAM.MSG.GET", INBOX_MESSAGES },
		{ "STREAM.SNAPSHOT", INBOX_MESSAGES },
		{ "THEBES.TRACE.", INBOX_MESSAGES },
	};
	for (size_t i = 0; i < COUNT_OF(rules); i++)
		if (slice_has_prefix(slice_of_str(row->subject), slice_of_str(rules[i].prefix))) return rules[i].right;
	return INBOX_MANAGEMENT;
}

static bool flow_allows_session(
	const struct api *a, const struct auth_session *session, const struct object *o, struct js_error *e)
{
	struct local_client client = { 0 };
	struct js_error why;
	local_open(&client, a->stations->locals, session);
	bool is_allowed = flow_object_allows(flows_of_api(a), &client, o, FLOW_RUN, &why);
	local_close(&client);
	return is_allowed || js_error_set(e, JS_STATION_DENIED, "%s", why.text); /* lists leave such a stream out */
}

bool api_inbox_allows(const struct api_row *row, const struct api_arrival *q, struct js_error *e)
{
	struct slice stream = SLICE_NULL;
	if (row->names == 0 || !stream_name_is_of_inbox(q->names)) return true;
	(void)subject_next(q->names, &(size_t) { 0 }, &stream);
	const struct api *a = q->home->api;
	const struct sink_origin sender = sink_origin(q->msg->from);
	const struct auth_session *session = sender.session;
	const struct station *s = stations_find(a->stations, q->home->account->name, stream);
	const enum inbox_right right = inbox_right_of(row);
	bool is_confined = session && auth_is_confined(session, q->msg->subject);
	bool shows_counts = right == INBOX_COUNTS && !(s && flow_inbox_is_hidden(flows_of_api(a), session, s));
	if (right == INBOX_OPEN || (!is_confined && (shows_counts || (s && !station_is_inbox(s))))) return true;
	if (right == INBOX_NOBODY || (right == INBOX_SERVER && sender.kind != SENDER_SERVER))
		return js_error_set(e, JS_STATION_DENIED,
			"%.*s is reserved for the inbox of a flow, and only `thebes flow` changes it",
			SLICE_FMT(stream));
	if (sender_is_management(sender)) return true;
	const struct object *o = object_find(
		a->catalogue, SLICE(FLOW_KIND), q->home->account->name, slice_from(stream, strlen(INBOX_NAME_PREFIX)));
	if (right != INBOX_MANAGEMENT && session && o && flows_of_api(a) && s && flow_inbox_is_of(s, o))
		return flow_allows_session(a, session, o, e);
	return js_error_set(e, JS_STATION_DENIED,
		"%.*s is reserved for the inbox of a flow: this takes a management user", SLICE_FMT(stream));
}
