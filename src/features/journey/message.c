/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.TRACE.MESSAGE describes one message on the leader of its stream, without its headers and payload. */
#include "trace.h"

#include <jansson.h>

#include "thebes/base/text.h"
#include "thebes/consumer_message.h"
#include "thebes/api_handlers.h"
#include "thebes/job_report.h"
#include "thebes/lineage_cause.h"
#include "thebes/nak_reason.h"
#include "thebes/station_requests.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/schedules.h"
#include "thebes/tracing.h"

static void put_text_if_any(struct buf *b, const char *key, struct slice text)
{
	if (text.n) json_put_text(b, key, text);
}

static void trace_print_lineage(struct buf *b, const char *client_key, struct slice encoded)
{
	const struct lineage l = lineage_decode(encoded);
	if (l.kind == LINEAGE_NONE) return;
	json_begin_object(b, l.kind == LINEAGE_CLIENT ? client_key : "came_from");
	if (l.kind == LINEAGE_CLIENT) {
		put_text_if_any(b, "user", l.user);
		put_text_if_any(b, "client", l.client);
		put_text_if_any(b, "address", l.address);
	} else {
		json_put_str(b, "via", lineage_kind_name(l.kind));
		json_put_u64(b, "stream_id", l.stream_id);
		json_put_u64(b, "seq", l.seq);
	}
	json_end_object(b);
}

/* A copy that the server has made still has the header of its original. */
static void trace_print_cause(struct buf *b, const struct stream_msg *m)
{
	struct cause cause;
	if (lineage_decode(m->lineage).kind > LINEAGE_CLIENT || !cause_parse(m->header, &cause)) return;
	json_begin_object(b, "cause");
	json_put_text(b, "name", cause.name);
	json_put_u64(b, "seq", cause.seq);
	json_end_object(b);
}

static void trace_print_message(struct buf *b, const struct stream_msg *m)
{
	struct trace_context context;
	struct buf id = { 0 };
	json_put_text(b, "subject", slice_first(m->subject, KIB));
	json_put_time(b, "time", m->time_ns);
	json_put_u64(b, "payload_bytes", m->payload.n);
	if (trace_context_parse(m->header, &context)) {
		hex_encode(&id, slice_of(context.trace_id, sizeof context.trace_id));
		json_put_text(b, "trace_id", buf_slice(&id));
		json_put_bool(b, "sampled", context.is_sampled);
	}
	trace_print_lineage(b, "producer", m->lineage);
	trace_print_cause(b, m);
	buf_deinit(&id);
}

static void trace_print_dead_letter(struct buf *b, const struct dead_letter *l)
{
	if (!l) return;
	json_begin_object(b, "dead_letter");
	json_put_u64(b, "id", l->id);
	json_put_str(b, "cause", dead_cause_name(l->cause));
	put_text_if_any(b, "reason", l->reason);
	nak_reason_put_line(b, "reason_line", l->reason);
	json_put_time(b, "time", l->time_ns);
	json_put_u64(b, "resends", l->resends);
	json_end_object(b);
}

struct group_list {
	struct buf *out;
	const struct dead_letters *dead_letters;
	uint64_t seq;
	const struct stream_msg *msg;
	uint64_t count;
};

static bool trace_print_group(void *arg, struct consumer *c)
{
	struct group_list *list = arg;
	struct buf *b = list->out, name = { 0 };
	if (list->count++ >= TRACE_GROUPS_MAX) return true;
	const struct message_progress progress = consumer_message_progress(c, list->seq, list->msg);
	const struct job_status job = consumer_job(c, list->seq, list->msg);
	consumer_group_print_name(&name, consumer_name(c));
	json_begin_object(b, NULL);
	json_put_text(b, "group", buf_slice(&name));
	json_put_str(b, "state", message_state_name(progress.state));
	json_put_str(b, "job_state", job_state_name(job.state));
	if (!consumer_is_durable(c)) json_put_bool(b, "temporary", true);
	if (progress.deliveries) json_put_u64(b, "deliveries", progress.deliveries);
	if (progress.delivered_ns) json_put_time(b, "last_delivery", progress.delivered_ns);
	if (job.progress_ns) json_put_time(b, "last_progress", job.progress_ns);
	if (job.due_ns) json_put_time(b, "due", job.due_ns);
	job_status_put_error(b, &job);
	trace_print_lineage(b, "member", progress.member);
	trace_print_dead_letter(b, dead_letters_find(list->dead_letters, consumer_name(c), list->seq));
	json_end_object(b);
	buf_deinit(&name);
	return true;
}

/* `m` is NULL if the message is no longer stored. One that violates the schema never reached the groups. */
static void trace_answer(struct api_request *r, const struct station *s, const struct stream_msg *m)
{
	struct stream *stream = station_stream(s);
	struct buf b = { 0 };
	if (stream_finished_next(stream, r->seq) == r->seq) m = NULL; /* the record of a finished job is no message */
	struct group_list groups = { &b, stream_dead_letters(stream), r->seq, m, 0 };
	const struct dead_letter *rejection = dead_letters_find(groups.dead_letters, SLICE_NULL, r->seq);
	struct stream_schedule schedule;
	if (m && stream_schedule_next(stream, r->seq, &schedule) && schedule.seq == r->seq && schedule.is_delayed) {
		const bool is_recurring = schedule.at_ns == RECURRING_AT_NS;
		json_put_str(&b, "state", is_recurring ? "recurring" : job_state_name(JOB_DELAYED));
		if (!is_recurring) json_put_time(&b, "due", schedule.at_ns);
	} else {
		json_put_str(&b, "state", !m ? "removed" : stream_is_live(stream, r->seq) ? "stored" : "dead_letter");
	}
	json_put_bool(&b, "lineage", stream_config(stream)->stages.has_lineage);
	if (m) trace_print_message(&b, m);
	trace_print_dead_letter(&b, rejection);
	json_begin_array(&b, "groups");
	if (!rejection) consumers_each(station_consumers(s), trace_print_group, &groups);
	json_end_array(&b);
	if (groups.count > TRACE_GROUPS_MAX) json_put_u64(&b, "more_groups", groups.count - TRACE_GROUPS_MAX);
	trace_targets_print(&b, r->api, s, r->seq, m);
	api_answer_message(r, &b);
}

static void trace_read_done(struct stream_read *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, read);
	struct stream_read read = *q; /* the answer frees the request */
	const struct station *s = read.result == ERR_CLOSED ? NULL : api_station(r);
	if (read.result == ERR_CLOSED)
		api_refuse_closed(r);
	else if (s && read.result != OK && (read.result != ERR_NOT_FOUND || stream_doubt(station_stream(s))))
		api_refuse(r, JS_STORE_FAILED, "the message cannot be read");
	else if (s)
		trace_answer(r, s, read.result == OK ? &read.msgs[0] : NULL);
	stream_read_release(&read);
}

static void trace_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct stream_state state;
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	struct station *s = api_station(r);
	if (!s) return;
	stream_state(station_stream(s), &state);
	if (r->seq == 0 || (r->seq > state.last_seq && !stream_doubt(station_stream(s)))) {
		api_refuse(r, JS_NO_MESSAGE, NULL);
		return;
	}
	r->read = (struct stream_read) { .done = trace_read_done, .from = r->seq, .is_exact = true, .max_msgs = 1 };
	stream_read_start(station_stream(s), &r->read);
}

void api_trace_message(struct api_request *r)
{
	json_t *root;
	struct station *s = api_station(r);
	if (!s || !api_body(r, &(struct js_param) { "seq", JS_U64, &r->seq }, 1, &root)) return;
	json_decref(root);
	api_read_after_sync(r, s, trace_synced);
}
