/* SPDX-License-Identifier: Apache-2.0 */
/* Requests about stations and groups (station_requests.h). An operation runs on the node of its client, whose session its calls
 * have. */
#include "station_operation.h"

#include "thebes/api_answer_memory.h"
#include "thebes/auth_creator.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_principal.h"
#include "thebes/catalogue.h"
#include "thebes/conf.h"
#include "thebes/hidden_streams.h"
#include "thebes/job_reply.h"
#include "thebes/js_reply.h"
#include "thebes/operation_runner.h"
#include "thebes/requests/stations.h"
#include "thebes/station_index.h"
#include "thebes/station_loss.h"
#include "thebes/station_requests.h"
#include "thebes/stored_user.h"

#define CALL_DEFAULT_NS SECONDS(5)
#define CALL_MAX_NS SECONDS(60)
enum { RUNS_MAX = 256 }; /* of one account on one node */
enum { BODY_BYTES_MAX = 256 * 1024, LOOKUP_BYTES = 8 * 1024 };
enum { WHOLE_LIST_BYTES_MAX = 8 * 1024 * 1024 }; /* sending it takes two more copies */

struct station_run {
	struct api_extension extension;
	struct list link;            /* in api_account.station_runs */
	struct api_request *request; /* owns this */
	struct operation *op;        /* owned */
	struct local_client client;
	struct operation_runner runner;
	bool is_lookup;          /* STATION.JOB_GET. These follow the other runs in their list */
	struct {                 /* a list that was requested without pages, which are joined as text */
		const char *key; /* static; NULL: any other request */
		struct buf entries;
		json_t *earlier; /* owned: the previous page without its entries; may be NULL */
	} whole;
};

static void run_free(struct api_extension *x)
{
	struct station_run *run = CONTAINER_OF(x, struct station_run, extension);
	operation_runner_stop(&run->runner);
	local_close(&run->client);
	operation_free(run->op);
	buf_deinit(&run->whole.entries);
	json_decref(run->whole.earlier);
	list_remove(&run->link);
	mem_free(run);
}

void api_station_runs_end(struct api_account *a)
{
	while (!list_is_empty(&a->station_runs))
		api_drop(CONTAINER_OF(a->station_runs.next, struct station_run, link)->request);
}

static enum station_request request_of_row(const struct api_row *row)
{
	for (enum station_request kind = 0; kind < STATION_REQUEST_COUNT; kind++)
		if (strcmp(row->subject + strlen("THEBES."), station_request_subject(kind)) == 0) return kind;
	UNREACHABLE();
}

/* An administrator who finds no station may be looking for those from before the first accounts. */
static void run_note_hidden_streams(const struct station_run *run, json_t *result)
{
	const struct api_request *r = run->request;
	const enum station_request kind = request_of_row(r->row);
	const bool is_list = kind == REQUEST_STATION_LIST || kind == REQUEST_QUEUE_LIST;
	json_t *listed = json_get_field(result, kind == REQUEST_QUEUE_LIST ? "queues" : "partitions");
	const bool is_empty_list = is_list && json_array_size(listed) == 0 && run->whole.entries.n == 0;
	const bool has_found_none = reply_is_error(result, JS_STATION_NOT_FOUND) || is_empty_list;
	if (!has_found_none || !hidden_streams_concern(r->account) || !auth_session_is_management(&run->client.session))
		return;
	const uint64_t count = hidden_streams_count(r->api->stations, r->api->catalogue);
	if (count) json_field_set(result, HIDDEN_STREAMS_KEY, json_integer((json_int_t)count));
}

/* Has the words of the error that the user's own connection would get. */
static json_t *run_denial(const struct auth_session *session, struct slice subject)
{
	struct buf right = { 0 }, text = { 0 };
	buf_printf(&text, "Permissions Violation for Publish to \"%.*s\"", SLICE_FMT(subject));
	if (auth_missing_right(session, subject, &right))
		buf_printf(&text, " (missing right: \"%s\")", buf_str(&right));
	json_t *answer = station_error_new(JS_STATION_DENIED, buf_str(&text));
	denial_add_right(json_object_get(answer, "error"), session, subject);
	buf_deinit(&right);
	buf_deinit(&text);
	return answer;
}

/* Returns the leader's answer to a user who may remove only its own groups, if the loaded group is not one of them. */
static json_t *run_deny_foreign_group(struct station_run *run)
{
	const struct station_operation *op = CONTAINER_OF(run->op, struct station_operation, operation);
	const struct auth_session *session = &run->client.session;
	const struct slice user = principal_name(auth_session_principal(session));
	for (unsigned i = 0; i < op->part_count; i++) {
		json_t *group = op->parts[i].group;
		const struct slice creator = json_get_slice(group, CREATOR_KEY);
		if (creator.n ? slice_eq(creator, user) : !json_get_field(group, "config.durable_name")) continue;

		struct js_error e;
		(void)api_deny_manage(
			&e, session, slice_of_str(op->parts[i].stream), "group", buf_slice(&op->consumer));
		return station_error_of(&e);
	}
	return NULL;
}

static json_t *run_deny(void *arg, struct slice subject)
{
	struct station_run *run = arg;
	if (!local_may_publish(&run->client, subject)) return run_denial(&run->client.session, subject);
	const bool is_removal = slice_has_prefix(subject, SLICE("$JS.API.CONSUMER.DELETE."));
	return is_removal && auth_is_limited(&run->client.session, subject) ? run_deny_foreign_group(run) : NULL;
}

/* Moves the entries of the page to the whole list. Returns true if the operation for the next page has begun. */
static bool run_join_page(struct station_run *run, json_t *page)
{
	struct station_operation *op = CONTAINER_OF(run->op, struct station_operation, operation);
	struct buf *entries = &run->whole.entries;
	json_t *own = json_object_get(page, run->whole.key);
	if (entries->n && json_array_size(own)) buf_append_byte(entries, ',');
	(void)json_dump_append(entries, own, JSON_COMPACT | JSON_EMBED);
	(void)json_object_del(page, run->whole.key);
	station_list_carry(page, run->whole.earlier);
	if (!json_get_field(page, "next")) return false;

	json_t *body = json_copy(op->request);
	json_field_set(body, "cursor", json_incref(json_object_get(page, "next")));
	(void)json_object_del(page, "next");
	if (entries->n > WHOLE_LIST_BYTES_MAX) {
		operation_fail(op, JS_STATION_REQUEST,
			"there are too many %s for one answer: request them in pages, with offset and cursor",
			run->whole.key);
		json_decref(body);
		return false;
	}

	json_decref(run->whole.earlier);
	run->whole.earlier = json_incref(page);
	operation_free(run->op);
	run->op = station_operation_new(request_of_row(run->request->row), body);
	operation_runner_start(&run->runner, run->op);
	return true;
}

static void run_answer(struct operation_runner *runner, json_t *result)
{
	struct station_run *run = CONTAINER_OF(runner, struct station_run, runner);
	struct api_request *r = run->request;
	struct buf fields = { 0 };
	if (run->whole.key && run_join_page(run, result)) return;
	station_operation_prefer_denial(run->op, run_deny, run);
	run_note_hidden_streams(run, result);
	if (station_result_is_own_refusal(result)) diag_count(r->api->diag, COUNTER_protection_refusals);
	buf_append_byte(&fields, ',');
	const bool has_jobs =
		request_of_row(r->row) == REQUEST_STATION_JOB_GET || request_of_row(r->row) == REQUEST_STATION_JOBS;
	if (!(has_jobs ? job_reply_append : json_dump_append)(&fields, result, JSON_COMPACT | JSON_EMBED) ||
		fields.n == 1)
		buf_clear(&fields);
	if (run->whole.key && !json_get_field(result, "error")) {
		buf_printf(&fields, ",\"%s\":[", run->whole.key);
		buf_append_slice(&fields, buf_slice(&run->whole.entries));
		buf_append_byte(&fields, ']');
	}
	buf_deinit(&run->whole.entries);
	api_answer_message(r, &fields); /* its calls were counted and audited */
}

static json_t *run_read_answer(
	struct operation_runner *runner, struct slice subject, enum err result, const struct local_msg *m)
{
	if (result == ERR_DENIED) return run_denial(&runner->client->session, subject);
	if (!m) return nullptr;
	return request_returns_jobs(subject) ? job_reply_load(m->payload) : js_json_load_reply(m->payload);
}

/* One call at a time, so partitions change in order. */
static const struct operation_runner_ops run_ops = {
	.calls_max = 1, .read_answer = run_read_answer, .done = run_answer
};

static bool account_has_room_for_run(const struct api_account *a)
{
	unsigned count = 0;
	LIST_EACH (node, &a->station_runs) {
		if (CONTAINER_OF(node, struct station_run, link)->is_lookup) break;
		count++;
	}
	return count < RUNS_MAX;
}

/* Behind a leaf connection or an import, the session is not that of the sender. The sender's server checks for that
 * (auth_delegation.h), unless it is nats-server. */
bool api_rights_station_request(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	bool is_about_letters =
		slice_has_prefix(slice_from(q->msg->subject, q->prefix_n), SLICE("THEBES.STATION.DLS_"));
	(void)rights;
	if (!is_about_letters || !(q->msg->flags & (MSG_FROM_LEAF | MSG_BY_SERVICE))) return true;
	return js_error_set(
		e, JS_STATION_DENIED, "over a leaf connection or an import, send $JS.API.DLS.* to each partition");
}

/* The purge of a queue begins by cancelling its delayed jobs, which a writer may do. So it would stop half done. */
static bool queue_purge_is_allowed(struct api_request *r, json_t *body)
{
	const struct slice name = json_get_slice(body, "station");
	if (request_of_row(r->row) != REQUEST_QUEUE_PURGE || !auth_has_station_rights(r->session)) return true;
	struct buf stream = { 0 }, subject = { 0 };
	if (station_name_problem(name))
		buf_append_slice(&stream, name);
	else
		station_name_internal(&stream, name, 1);
	buf_printf(&subject, "$JS.API.STREAM.PURGE.%s", buf_str(&stream));
	const bool is_allowed = !auth_has_station(r->session, buf_slice(&stream)) ||
				!subject_is_literal(buf_slice(&subject)) ||
				!auth_lacks_manage(r->session, buf_slice(&subject), buf_slice(&stream)) ||
				api_deny_manage(&r->error, r->session, buf_slice(&stream), "queue", name);
	buf_deinit(&stream);
	buf_deinit(&subject);
	return is_allowed;
}

/* Holds the client's later messages back from a request that could remove, skip or release them. */
static void request_begin_barrier(struct api_request *r, json_t *body)
{
	const struct slice job_id = json_get_slice(body, "job_id"), id = job_id.n ? job_id : json_get_slice(body, "id");
	if (json_get_flag(body, "dry_run")) return;

	switch (request_of_row(r->row)) {
	case REQUEST_STATION_CANCEL:
	case REQUEST_STATION_JOB_RETRY:
		if (id.n || json_get_flag(body, "all")) client_barrier_begin(&r->barrier, r->from, id);
		break;
	case REQUEST_STATION_PURGE:
	case REQUEST_QUEUE_PURGE:
	case REQUEST_STATION_UPDATE:
	case REQUEST_STATION_DELETE:
	case REQUEST_GROUP_CREATE:
	case REQUEST_GROUP_UPDATE:
	case REQUEST_GROUP_RESET:
	case REQUEST_DLS_DROP: client_barrier_begin(&r->barrier, r->from, SLICE_NULL); break;
	default: break;
	}
}

void api_station_request(struct api_request *r)
{
	json_t *body;
	if (r->body.n > BODY_BYTES_MAX) {
		api_refuse(r, JS_STATION_REQUEST, "it is larger than 256 KiB");
		return;
	}
	if (!r->session) {
		api_refuse(r, JS_STATION_DENIED, "this request needs the session of a user");
		return;
	}
	/* Producers that wait for their jobs must not lock out operators, so they have a limit of their own. */
	const bool is_lookup = request_of_row(r->row) == REQUEST_STATION_JOB_GET;
	if (is_lookup ? !api_wait_charge(r, LOOKUP_BYTES + 3 * r->body.n) : !account_has_room_for_run(r->home)) {
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}
	if (!api_body(r, NULL, 0, &body)) return;
	if (!queue_purge_is_allowed(r, body)) {
		json_decref(body);
		api_fail(r);
		return;
	}
	request_begin_barrier(r, body);
	long long timeout_ns = json_get_number(body, "timeout");
	struct station_run *run = NEW(struct station_run);
	run->extension.free = run_free;
	run->request = r;
	run->runner = (struct operation_runner) { .ops = &run_ops,
		.io = r->api->io,
		.client = &run->client,
		.share = stations_step_share(r->api->stations, r->account),
		.permits = &r->api->report_permits,
		.timeout_ns = timeout_ns > 0 ? u64_min((uint64_t)timeout_ns, CALL_MAX_NS) : CALL_DEFAULT_NS };
	if (!json_get_field(body, "offset") && !json_get_field(body, "cursor") && !json_get_field(body, "limit"))
		run->whole.key = station_list_key(request_of_row(r->row));
	run->op = station_operation_new(request_of_row(r->row), body ? body : json_object());
	r->extension = &run->extension;
	run->is_lookup = is_lookup;
	(is_lookup ? list_push_back : list_push_front)(&r->home->station_runs, &run->link);
	local_open(&run->client, r->api->stations->locals, r->session);
	operation_runner_start(&run->runner, run->op);
}

/* ---- the reset of one consumer ---- */

/* A reset does what deleting the consumer and creating it again does, so it needs the permissions for both. Only the
 * leader knows the consumer's filter and deliver subject, and checks them for the sender. */
bool api_rights_reset(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	static const char *const requests[] = { "CONSUMER.DELETE", "CONSUMER.DURABLE.CREATE" };
	const struct auth_session *session = sink_origin(q->msg->from).session;
	ptrdiff_t dot = slice_find(q->names, '.');
	struct buf subject = { 0 };
	bool may = true;
	if (!session || !session->permissions || dot < 0) return true;
	rights->sender.name = sink_origin(q->msg->from).user;
	for (size_t i = 0; i < COUNT_OF(requests) && may; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "$JS.API.%s.%.*s", requests[i], SLICE_FMT(q->names));
		may = sink_audience(q->msg->from, buf_slice(&subject)) == MSG_FOR_ALL;
		if (auth_is_limited(session, buf_slice(&subject))) api_rights_limit(q, rights);
	}
	const struct auth_consumer c = { .stream = slice_first(q->names, (size_t)dot),
		.name = slice_from(q->names, (size_t)dot + 1),
		.is_durable = true };
	struct buf denied = { 0 };
	may = may && !auth_denies_consumer(session, buf_slice(&subject), &c, &denied);
	if (!may)
		(void)js_error_set(e, JS_STATION_DENIED, "Permissions Violation for Publish to \"%.300s\"",
			buf_str(denied.n ? &denied : &subject));
	buf_deinit(&subject);
	buf_deinit(&denied);
	return may;
}
