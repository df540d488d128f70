/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the JetStream requests that name a station instead of a stream, on the node of the client. The calls of an operation
 * run side by side, because a client waits only a few seconds, and a partition without a leader takes two of them. */
#include "../by_name.h"

#include "thebes/client.h"
#include "thebes/lineage.h"
#include "thebes/operation_runner.h"
#include "thebes/requests/stations.h"
#include "thebes/station_by_name.h"
#include "thebes/station_index.h"

#define NAMED_CALL_NS SECONDS(5)
enum { NAMED_CALLS_MAX = 64 };  /* of one request in flight */
enum { NAMED_RUNS_MAX = 4096 }; /* of one account on one node: each worker that starts sends a request */

static const struct named_request {
	const char *verb;
	operation_step *const *steps; /* NULL: it is refused */
	const char *command;          /* that does the same for all partitions; may be NULL */
} named_requests[] = {
	{ "STREAM.INFO", by_name_stream_info_steps, NULL },
	{ "STREAM.CREATE", by_name_stream_declare_steps, NULL },
	{ "STREAM.UPDATE", by_name_stream_declare_steps, NULL },
	{ "CONSUMER.INFO", by_name_info_steps, NULL },
	{ "CONSUMER.CREATE", by_name_create_steps, NULL },
	{ "CONSUMER.DURABLE.CREATE", by_name_create_steps, NULL },
	{ "CONSUMER.DELETE", by_name_delete_steps, NULL },
	{ "CONSUMER.PAUSE", by_name_pause_steps, NULL },
	{ "CONSUMER.NAMES", by_name_names_steps, NULL },
	{ "CONSUMER.LIST", by_name_list_steps, NULL },
	{ "CONSUMER.RESET", NULL, "group reset" },
	{ "CONSUMER.UNPIN", NULL, NULL },
	{ "CONSUMER.LEADER.STEPDOWN", NULL, NULL },
	{ "STREAM.DELETE", NULL, "station rm" },
	{ "STREAM.PURGE", NULL, "station purge" },
	{ "STREAM.SNAPSHOT", NULL, "backup" },
	{ "STREAM.MSG.GET", NULL, NULL },
	{ "STREAM.MSG.DELETE", NULL, NULL },
	{ "STREAM.LEADER.STEPDOWN", NULL, NULL },
	{ "STREAM.PEER.REMOVE", NULL, NULL },
	{ "DIRECT.GET", NULL, NULL },
};

struct named_run {
	struct api_extension extension;
	struct list link;            /* in api_account.named_runs */
	struct api_request *request; /* owns this */
	struct operation *op;        /* owned */
	struct local_client client;
	struct operation_runner runner;
};

/* ---- which requests ---- */

static const struct named_request *named_request_find(const struct api_row *row)
{
	for (size_t i = 0; i < COUNT_OF(named_requests); i++)
		if (strcmp(named_requests[i].verb, row->subject) == 0) return &named_requests[i];
	return NULL;
}

/* The server and the command line ask for the name to learn whether a stream has it too. They would take any answer for
 * such a stream, and refuse the name as ambiguous. */
static bool sender_knows_partitions(struct slice reply, struct sink *from)
{
	return slice_has_prefix(reply, SLICE(LOCAL_INBOX_PREFIX)) ||
	       slice_eq(lineage_decode(sink_origin(from).actor).client, SLICE("thebes"));
}

/* Java refuses a group unless its filter is the subject of the subscription. The older APIs of Go and JavaScript accept any
 * group without a filter, but refuse that one if they bind without a subject. A client of another server may be one of them. */
static bool sender_needs_filter(struct sink *from)
{
	const struct client *c = client_of_sink(from);
	return c && !slice_eq(c->connect.lang, SLICE("go")) && !slice_has_prefix(c->connect.lang, SLICE("nats."));
}

/* A relayed request has no session. Its own node did not know the station by name yet. */
bool api_is_by_name(const struct api_row *row, const struct api_arrival *q)
{
	const ptrdiff_t dot = slice_find(q->names, '.');
	const struct slice name = dot < 0 ? q->names : slice_first(q->names, (size_t)dot);
	if (slice_find(name, '$') >= 0 || !stations_by_name(q->home->api->stations, q->home->account->name, name))
		return false;
	const struct named_request *kind = named_request_find(row);
	return kind && sink_origin(q->msg->from).session &&
	       !(kind->steps == by_name_stream_info_steps && sender_knows_partitions(q->msg->reply, q->msg->from));
}

static void named_request_refuse(struct api_request *r, const struct named_request *kind)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s needs one partition of station %.80s: use the stream %.80s$1", kind->verb, r->stream,
		r->stream);
	if (kind->command) buf_printf(&text, ", or `thebes %s` for the whole station", kind->command);
	r->is_direct = r->row->runs_on == API_ON_REPLICA;
	api_refuse(r, JS_BY_NAME, buf_str(&text));
	buf_deinit(&text);
}

/* ---- a run ---- */

static void named_run_free(struct api_extension *x)
{
	struct named_run *run = CONTAINER_OF(x, struct named_run, extension);
	operation_runner_stop(&run->runner);
	local_close(&run->client);
	operation_free(run->op);
	list_remove(&run->link);
	run->request->home->named_run_count--;
	mem_free(run);
}

void api_named_runs_end(struct api_account *a)
{
	while (!list_is_empty(&a->named_runs))
		api_drop(CONTAINER_OF(a->named_runs.next, struct named_run, link)->request);
}

static void named_run_answer(struct operation_runner *runner, json_t *result)
{
	struct named_run *run = CONTAINER_OF(runner, struct named_run, runner);
	json_t *error = json_object_get(result, "error");
	if (error && !api_answer_has_cause(run->request)) {
		(void)json_object_del(error, "cause");
		for (const char *const *key = js_cause_details; *key; key++) (void)json_object_del(error, *key);
	}
	json_t *answer = error ? json_pack("{s:O}", "error", error) : json_incref(json_object_get(result, "answer"));
	struct buf fields = { 0 };
	buf_append_byte(&fields, ',');
	const bool is_printed = json_dump_append(&fields, answer, JSON_COMPACT | JSON_EMBED);
	ASSERT(is_printed);
	json_decref(answer);
	api_answer_message(run->request, &fields); /* its calls were counted and audited */
}

static json_t *named_run_read_answer(
	struct operation_runner *runner, struct slice subject, enum err result, const struct local_msg *m)
{
	(void)runner;
	(void)subject;
	if (result == ERR_DENIED)
		return station_error_new(JS_STATION_DENIED, "the user was removed, or has a new password");
	if (result == ERR_INVALID) return station_error_new(JS_BAD_REQUEST, NULL);
	return m ? js_json_load_reply(m->payload) : NULL;
}

static const struct operation_runner_ops named_run_ops = {
	.calls_max = NAMED_CALLS_MAX, .read_answer = named_run_read_answer, .done = named_run_answer
};

/* Takes over `body`, which may be NULL. */
static struct operation *named_operation_new(const struct api_request *r, operation_step *const *steps, json_t *body)
{
	const unsigned count = stations_by_name(r->api->stations, r->account->name, slice_of_str(r->stream));
	struct station_operation *op =
		operation_new(steps, json_pack("{s:s,s:s,s:o*,s:o*}", "station", r->stream, "verb", r->row->subject,
					     "body", body, "filter", r->tail ? json_string_nocheck(r->tail) : NULL));
	ASSERT(count > 0);
	json_field_set(op->request, "shows_filter", json_boolean(sender_needs_filter(r->from)));
	if (r->consumer) buf_append_str(&op->consumer, r->consumer);
	for (unsigned number = 1; number <= count; number++) operation_add_partition(op, number, NULL);
	return &op->operation;
}

void api_by_name(struct api_request *r)
{
	const struct named_request *kind = named_request_find(r->row);
	json_t *body;
	ASSERT(kind && r->session);
	if (!kind->steps) {
		named_request_refuse(r, kind);
		return;
	}
	if (kind->steps == by_name_stream_declare_steps && sender_knows_partitions(api_reply(r), r->from)) {
		(void)js_error_set(&r->error, JS_BY_NAME, BY_NAME_TAKEN_FORMAT, r->stream); /* it wants a new stream */
		api_fail(r);
		return;
	}
	if (r->home->named_run_count == NAMED_RUNS_MAX) {
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL);
		return;
	}
	if (!api_body(r, NULL, 0, &body)) return;

	const char *policy = json_get_text(body, "config.deliver_policy");
	const bool starts_at_end = strcmp(policy, "new") == 0 || strncmp(policy, "last", strlen("last")) == 0;
	if (starts_at_end) client_barrier_begin(&r->barrier, r->from, SLICE_NULL);

	struct named_run *run = NEW(struct named_run);
	run->extension.free = named_run_free;
	run->request = r;
	run->op = named_operation_new(r, kind->steps, body);
	run->runner = (struct operation_runner) { .ops = &named_run_ops,
		.io = r->api->io,
		.client = &run->client,
		.timeout_ns = NAMED_CALL_NS,
		.share = stations_step_share(r->api->stations, r->account),
		.permits = &r->api->report_permits };
	r->extension = &run->extension;
	list_push_back(&r->home->named_runs, &run->link);
	r->home->named_run_count++;
	run->client.is_request_checked = true;
	local_open(&run->client, r->api->stations->locals, r->session);
	operation_runner_start(&run->runner, run->op);
}
