/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and cancels the recurring jobs, schedules and delayed messages of a stream (docs/use/schedules.md). */
#include <jansson.h>

#include "requests/recurring.h"
#include "thebes/api_handlers.h"
#include "thebes/recurring.h"
#include "thebes/station_requests.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/dependent.h"
#include "thebes/stream/schedules.h"

enum { PAGE_DEFAULT = 100, PAGE_MAX = 1000, PAGE_BYTES = 256 * 1024, PAGE_READ_BYTES = 16 * 1024 * 1024 };

/* ---- list ---- */

struct schedule_page {
	struct api_extension extension;
	struct buf entries;
	uint64_t from, left, read_bytes;
	struct stream_schedule current;
	bool has_only_recurring, has_definitions;
};

static void schedule_page_free(struct api_extension *x)
{
	struct schedule_page *p = CONTAINER_OF(x, struct schedule_page, extension);
	buf_deinit(&p->entries);
	mem_free(p);
}

static struct schedule_page *schedule_page_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct schedule_page, extension);
}

static void schedule_print(struct buf *b, const struct stream_schedule *schedule, const struct stream_msg *m)
{
	static const char *const headers[][2] = { { "schedule", "Nats-Schedule" }, { "target", "Nats-Schedule-Target" },
		{ "source", "Nats-Schedule-Source" }, { "time_zone", "Nats-Schedule-Time-Zone" } };
	if (b->n) buf_append_byte(b, ',');
	json_begin(b);
	json_put_u64(b, "seq", m->seq);
	json_put_str(b, "kind", schedule->is_delayed ? "delayed" : "schedule");
	json_put_text(b, "subject", m->subject);
	json_put_u64(b, "bytes", m->payload.n);
	json_key(b, "stored");
	api_time_print(b, m->time_ns);
	if (!schedule->is_unplanned && schedule->at_ns != SCHEDULE_NEVER) {
		json_key(b, "due");
		api_time_print(b, schedule->at_ns);
	}
	for (size_t i = 0; i < COUNT_OF(headers); i++) {
		struct slice value = header_get(m->header, slice_of_str(headers[i][1]));
		if (value.n) json_put_text(b, headers[i][0], value);
	}
	json_end_object(b);
}

static void recurring_print_owner_problem(struct buf *b, const struct station *s, uint64_t seq)
{
	struct slice owner;
	struct buf text = { 0 };
	const enum owner_state state = recurring_owner(s, seq, &owner);
	if (state == OWNER_HAS_RIGHTS) return;
	owner_problem_print(&text, owner, state);
	json_put_text(b, "owner", principal_name(owner));
	json_put_text(b, OWNER_PROBLEM_KEY, buf_slice(&text));
	buf_deinit(&text);
}

static void recurring_print(struct schedule_page *p, const struct api_request *r, const struct stream_msg *m)
{
	const struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	const char *problem = s ? recurring_problem(s, m->seq) : NULL;
	struct buf *b = &p->entries, station = { 0 };
	station_name_external(&station, slice_of_str(r->stream), NULL);
	if (b->n) buf_append_byte(b, ',');
	json_begin(b);
	json_put_u64(b, "seq", m->seq);
	json_put_str(b, "kind", "recurring");
	json_put_text(b, "subject", buf_slice(&station));
	recurring_record_print(b, s, m->payload, p->has_definitions);
	if (problem) json_put_text(b, "problem", slice_of_str(problem));
	if (problem && p->has_definitions) recurring_print_owner_problem(b, s, m->seq);
	json_end_object(b);
	buf_deinit(&station);
}

static void schedule_page_continue(struct api_request *r);

static void schedule_read_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct schedule_page *p = schedule_page_of(r);
	enum err e = read->result;
	if (e == OK) {
		if (p->current.is_delayed && p->current.at_ns == RECURRING_AT_NS)
			recurring_print(p, r, &read->msgs[0]);
		else
			schedule_print(&p->entries, &p->current, &read->msgs[0]);
		p->read_bytes += read->msgs[0].payload.n;
	}
	stream_read_release(read);
	if (e == OK || e == ERR_NOT_FOUND) /* it has fired meanwhile */
		schedule_page_continue(r);
	else
		api_refuse_err(r, e);
}

static void schedule_page_continue(struct api_request *r)
{
	struct schedule_page *p = schedule_page_of(r);
	struct station *s = api_station(r);
	if (!s) return;
	const uint64_t from =
		p->has_only_recurring ? stream_recurring_next(station_stream(s), p->from) : u64_max(p->from, 1);
	bool has_more = from && stream_schedule_next(station_stream(s), from, &p->current);
	if (has_more && p->left && p->entries.n < PAGE_BYTES && p->read_bytes < PAGE_READ_BYTES) {
		p->left--;
		p->from = p->current.seq + 1;
		r->read = (struct stream_read) {
			.done = schedule_read_done, .from = p->current.seq, .is_exact = true, .max_msgs = 1
		};
		stream_read_start(station_stream(s), &r->read);
		return;
	}
	struct buf b = { 0 };
	struct stream_state state;
	stream_state(station_stream(s), &state);
	json_put_u64(&b, "total", state.recurring_count + (p->has_only_recurring ? 0 : state.scheduled_count));
	if (has_more) json_put_u64(&b, "next", p->current.seq);
	json_begin_array(&b, "schedules");
	buf_append_slice(&b, buf_slice(&p->entries));
	json_end_array(&b);
	(p->has_definitions ? api_answer_message : api_answer)(r, &b);
}

static void schedule_list_synced(struct stream_req *q)
{
	schedule_page_continue(CONTAINER_OF(q, struct api_request, stream_req));
}

static void schedule_list_start(struct api_request *r, bool has_definitions)
{
	struct schedule_page *p = NEW(struct schedule_page);
	const struct js_param params[] = { { "from", JS_U64, &p->from }, { "limit", JS_U64, &p->left },
		{ "recurring", JS_BOOL, &p->has_only_recurring } };
	json_t *root;
	p->extension.free = schedule_page_free;
	r->extension = &p->extension;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	json_decref(root);
	p->has_definitions = has_definitions;
	p->has_only_recurring |= has_definitions;
	p->left = p->left ? u64_min(p->left, PAGE_MAX) : PAGE_DEFAULT;
	struct station *s = api_station(r);
	if (s) api_after_sync(r, s, schedule_list_synced);
}

void api_schedule_list(struct api_request *r) { schedule_list_start(r, false); }
void api_schedule_definitions(struct api_request *r) { schedule_list_start(r, true); }

/* ---- cancel ---- */

static void schedule_cancelled(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

static void schedule_missed(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	if (q->result == OK)
		api_refuse(r, JS_SCHEDULE_NOT_FOUND, NULL);
	else
		api_refuse_err(r, q->result);
}

/* Success means that it does not fire any more, so a last firing in flight comes first. */
static void schedule_cancel_propose(struct api_request *r, struct slice subject)
{
	struct station *s = api_station(r);
	if (!s) return;
	struct stream *stream = station_stream(s);
	if (!stream_schedule_find(stream, r->seq, NULL) || stream_schedule_is_ending(stream, r->seq)) {
		api_after_sync(r, s, schedule_missed);
		return;
	}
	r->stream_req = (struct stream_req) { .done = schedule_cancelled };
	enum err e = stream_cancel_schedule(stream, r->seq, subject, &r->stream_req);
	station_mark_dirty(s);
	if (e != OK) api_refuse_err(r, e);
}

static void schedule_cancel_read_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct buf subject = { 0 };
	enum err e = read->result;
	if (e == OK) buf_append_slice(&subject, read->msgs[0].subject);
	stream_read_release(read);
	if (e == OK || e == ERR_NOT_FOUND)
		schedule_cancel_propose(r, buf_slice(&subject));
	else
		api_refuse_err(r, e);
	buf_deinit(&subject);
}

static void schedule_cancel_found(struct api_request *r) { schedule_cancel_propose(r, SLICE_NULL); }

/* Cancels several delayed messages with one request, which follows their records. r->seq counts them. */
static void delayed_cancel_applied(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct buf b = { 0 };
	if (q->result != OK) {
		api_refuse_err(r, q->result);
	} else {
		json_put_u64(&b, "cancelled", r->seq);
		api_answer(r, &b);
	}
}

static void delayed_cancel_listed(struct api_request *r, struct station *s, const json_t *seqs)
{
	enum { CANCEL_PAYLOAD_BYTES_MAX = 64 };
	struct stream *stream = station_stream(s);
	enum err e = OK;
	r->seq = 0;
	for (size_t i = 0; i < json_array_size(seqs) && e == OK; i++) {
		const uint64_t seq = (uint64_t)json_integer_value(json_array_get(seqs, i));
		struct stream_schedule found;
		if (!stream_schedule_find(stream, seq, &found) || !found.is_delayed) continue;
		if (found.at_ns == RECURRING_AT_NS || stream_schedule_is_ending(stream, seq)) continue;
		if (r->seq++) e = stream_reserve_for_dependent(stream, SLICE_NULL, CANCEL_PAYLOAD_BYTES_MAX);
		if (e == OK) e = stream_cancel_schedule(stream, seq, SLICE_NULL, NULL);
	}
	if (r->seq == 0) {
		api_after_sync(r, s, schedule_missed);
		return;
	}

	r->stream_req = (struct stream_req) { .done = delayed_cancel_applied };
	if (e == OK) e = stream_reserve_for_dependent(stream, SLICE_NULL, 0);
	if (e == OK) e = stream_propose_barrier(stream, &r->stream_req);
	station_mark_dirty(s);
	if (e != OK) api_refuse_err(r, e);
}

/* The removal of a schedule needs its subject. */
static void schedule_cancel_start(struct api_request *r, const json_t *seqs /* may be NULL */)
{
	struct stream_schedule found;
	struct station *s = api_station(r);
	if (!s || !api_may_change(r, s)) return;
	if (stream_config(station_stream(s))->deny_delete) {
		api_refuse(r, JS_STREAM_MSG_DELETE, "message delete not permitted");
	} else if (seqs && (!json_is_array(seqs) || json_array_size(seqs) > CANCEL_SEQS_MAX)) {
		api_refuse(r, JS_BAD_REQUEST, NULL);
	} else if (seqs) {
		delayed_cancel_listed(r, s, seqs);
	} else if (stream_schedule_find(station_stream(s), r->seq, &found) && !found.is_delayed) {
		r->read = (struct stream_read) {
			.done = schedule_cancel_read_done, .from = r->seq, .is_exact = true, .max_msgs = 1
		};
		stream_read_start(station_stream(s), &r->read);
	} else {
		schedule_cancel_propose(r, SLICE_NULL);
	}
}

void api_schedule_cancel(struct api_request *r)
{
	struct slice name = SLICE_NULL;
	const struct js_param params[] = { { "seq", JS_U64, &r->seq }, { "name", JS_TEXT, &name } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	if (name.n)
		api_recurring_find(r, json_pack("{s:s%}", "name", (const char *)name.p, name.n), schedule_cancel_found);
	else
		schedule_cancel_start(r, js_json_get(root, "seqs"));
	json_decref(root);
}
