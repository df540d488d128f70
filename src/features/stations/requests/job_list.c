/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.LIST: a page of the jobs that one consumer has in one state. The consumer has those that it has reached in
 * memory; the waiting ones behind them are read from the stream. Without a consumer, all messages wait.
 *
 * Two further forms read one record after the other: a page of finished jobs, and the contents of the jobs in `seqs`. */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/api_handlers.h"
#include "thebes/job_report.h"
#include "thebes/json_writer.h"
#include "thebes/station_requests.h"
#include "thebes/stream/schedules.h"

enum { JOB_PAGE_DEFAULT = 100, JOB_PAGE_READ_BYTES = 4 * 1024 * 1024, DENSE_DISTANCE_MAX = 4 };

enum { LISTED_PAYLOAD_BYTES = 256, LISTED_RESULT_BYTES = 1024, FINISHED_EXAMINED_MAX = 20000 };

struct job_page {
	struct api_extension extension;
	enum job_state state;
	enum job_outcome outcome; /* OUTCOME_COUNT unless it lists finished jobs */
	json_t *seqs;             /* owned; may be NULL. With it, `from` is an index */
	uint64_t from, left, read_bytes;
	struct buf consumer, entries; /* entries: the beginning of a JSON array */
	struct slice *filters;        /* owned, into filter_texts: the consumer may change during the read */
	struct buf filter_texts;
};

static void job_page_free(struct api_extension *x)
{
	struct job_page *p = CONTAINER_OF(x, struct job_page, extension);
	buf_deinit(&p->consumer);
	buf_deinit(&p->entries);
	buf_deinit(&p->filter_texts);
	json_decref(p->seqs);
	mem_free(p->filters);
	mem_free(p);
}

static struct job_page *job_page_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct job_page, extension);
}

static bool job_page_add(void *arg, const struct job_status *job)
{
	struct job_page *p = arg;
	json_begin_object(&p->entries, NULL);
	json_put_u64(&p->entries, "seq", job->seq);
	job_status_put(&p->entries, job);
	job_status_put_error(&p->entries, job);
	job_put_progress(&p->entries, job);
	json_end_object(&p->entries);
	p->left--;
	return true;
}

static void job_page_answer(struct api_request *r, uint64_t next)
{
	struct job_page *p = job_page_of(r);
	struct buf b = { 0 };
	json_end_array(&p->entries);
	json_put_raw(&b, "jobs", buf_slice(&p->entries));
	if (next) json_put_u64(&b, "next", next);
	api_answer_message(r, &b); /* an audit advisory would show members and errors to other users */
}

static struct consumer *job_page_consumer(const struct job_page *p, const struct station *s)
{
	return p->consumer.n ? consumers_find(station_consumers(s), buf_slice(&p->consumer)) : NULL;
}

static void job_page_add_message(struct job_page *p, const struct stream *s, const struct stream_msg *m)
{
	json_begin_object(&p->entries, NULL);
	job_put_origin(&p->entries, s, m);
	job_put_content(&p->entries, s, m, LISTED_PAYLOAD_BYTES);
	json_end_object(&p->entries);
}

/* ---- unread jobs ---- */

static void job_page_add_unread(struct job_page *p, const struct station *s, const struct stream_msg *m)
{
	const struct consumer *c = job_page_consumer(p, s);
	const struct stream *stream = station_stream(s);
	if (c ? consumer_job(c, m->seq, m).state == JOB_WAITING : !stream_schedule_find(stream, m->seq, NULL))
		job_page_add_message(p, stream, m);
}

static void job_page_read_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct stream_read done = *read; /* an answer frees the request */
	const bool is_read = done.result == OK || done.result == ERR_NOT_FOUND;
	const struct station *s = is_read ? api_station(r) : NULL;
	if (!is_read) api_refuse_err(r, done.result);
	if (s) {
		struct stream_state state;
		stream_state(station_stream(s), &state);
		for (uint32_t i = 0; done.result == OK && i < done.count; i++)
			job_page_add_unread(job_page_of(r), s, &done.msgs[i]);
		job_page_answer(r, done.result == OK && done.next <= state.last_seq ? done.next : 0);
	}
	stream_read_release(&done);
}

static void job_page_read_unread(struct api_request *r, const struct station *s, const struct consumer *c)
{
	struct job_page *p = job_page_of(r);
	r->read = (struct stream_read) { .done = job_page_read_done,
		.from = u64_max(p->from, 1),
		.max_msgs = (uint32_t)p->left,
		.max_bytes = JOB_PAGE_READ_BYTES };
	if (c) consumer_aim_at_unread(c, &r->read);
	if (p->left == 0) {
		job_page_answer(r, r->read.from);
		return;
	}
	p->filters = mem_alloc((r->read.filter_count + 1) * sizeof *p->filters);
	for (size_t i = 0; i < r->read.filter_count; i++) buf_append_slice(&p->filter_texts, r->read.filters[i]);
	for (size_t i = 0, at = 0; i < r->read.filter_count; at += p->filters[i++].n)
		p->filters[i] = slice_of(p->filter_texts.p + at, r->read.filters[i].n);
	r->read.filters = p->filters;
	stream_read_start(station_stream(s), &r->read);
}

/* ---- single records ---- */

static void job_page_read_next(struct api_request *r, const struct station *s);

static void job_page_add_finished(struct job_page *p, const struct stream_msg *m)
{
	struct finished_job job;
	if (!finished_job_parse(m, &job)) return;
	json_begin_object(&p->entries, NULL);
	job_put_outcome(&p->entries, &job);
	job_put_result(&p->entries, &job, LISTED_RESULT_BYTES);
	json_end_object(&p->entries);
}

static void job_page_record_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct job_page *p = job_page_of(r);
	struct stream_read done = *read; /* an answer frees the request */
	const struct station *s = done.result == ERR_CLOSED ? NULL : api_station(r);
	if (done.result == ERR_CLOSED) api_refuse_closed(r);
	if (s && done.result == OK) {
		p->read_bytes += done.msgs[0].header.n + done.msgs[0].payload.n;
		if (p->seqs)
			job_page_add_message(p, station_stream(s), &done.msgs[0]);
		else
			job_page_add_finished(p, &done.msgs[0]);
	}
	stream_read_release(&done);
	if (s) job_page_read_next(r, s);
}

/* Each of these two returns the next record to read, and sets p->from to its place; 0: there is none. */
static uint64_t job_page_next_named(struct job_page *p, const struct stream *s)
{
	for (; p->from < json_array_size(p->seqs); p->from++) {
		const uint64_t seq = (uint64_t)json_integer_value(json_array_get(p->seqs, (size_t)p->from));
		if (job_is_stored(s, seq)) return seq;
	}
	return 0;
}

static uint64_t job_page_next_finished(struct job_page *p, const struct stream *s)
{
	const struct finished_entry *e = p->from ? stream_finished_before(s, p->from + 1) : NULL;
	for (size_t examined = 0; e && e->outcome != p->outcome && p->left; e = stream_finished_before(s, e->seq))
		if (++examined == FINISHED_EXAMINED_MAX) p->left = 0;
	p->from = e ? e->seq : 0;
	return p->from;
}

/* Returns true if the next of `seqs` follows closely, so that one read from the disk can serve many jobs. */
static bool job_page_is_dense(const struct job_page *p, uint64_t seq)
{
	const uint64_t next = (uint64_t)json_integer_value(json_array_get(p->seqs, (size_t)p->from));
	return next > seq && next - seq <= DENSE_DISTANCE_MAX;
}

static void job_page_read_next(struct api_request *r, const struct station *s)
{
	struct job_page *p = job_page_of(r);
	const uint64_t seq = (p->seqs ? job_page_next_named : job_page_next_finished)(p, station_stream(s));
	if (seq == 0 || p->left == 0 || p->read_bytes >= JOB_PAGE_READ_BYTES) {
		job_page_answer(r, seq ? p->from : 0);
		return;
	}
	p->left--;
	p->from = p->seqs ? p->from + 1 : p->from - 1;
	r->read = (struct stream_read) { .done = job_page_record_done,
		.from = seq,
		.is_exact = true,
		.is_lone = !job_page_is_dense(p, seq),
		.max_msgs = 1 };
	stream_read_start(station_stream(s), &r->read);
}

/* ---- the request ---- */

static void job_page_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct job_page *p = job_page_of(r);
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	const struct station *s = api_station(r);
	if (!s) return;
	if (p->seqs || p->outcome != OUTCOME_COUNT) {
		job_page_read_next(r, s);
		return;
	}

	struct consumer *c = job_page_consumer(p, s);
	if (p->consumer.n && !c) {
		api_refuse(r, JS_CONSUMER_NOT_FOUND, NULL);
		return;
	}
	const uint64_t next = c ? consumer_each_job(c, p->state, p->from, p->left, job_page_add, p) : 0;
	if (next || p->state != JOB_WAITING)
		job_page_answer(r, next);
	else
		job_page_read_unread(r, s, c);
}

void api_job_list(struct api_request *r)
{
	struct job_page *p = NEW(struct job_page);
	struct slice state = SLICE_NULL, consumer = SLICE_NULL;
	const struct js_param params[] = { { "state", JS_TEXT, &state }, { "consumer", JS_TEXT, &consumer },
		{ "from", JS_U64, &p->from }, { "limit", JS_U64, &p->left } };
	json_t *root;
	p->extension.free = job_page_free;
	r->extension = &p->extension;
	if (!api_body(r, params, COUNT_OF(params), &root)) return;
	p->state = job_state_of_name(state);
	p->outcome = job_outcome_of_name(state);
	p->seqs = json_incref(json_object_get(root, "seqs"));
	buf_append_slice(&p->consumer, consumer);
	json_decref(root);
	const bool has_state = (p->state != JOB_DELAYED && p->state != JOB_GONE) || p->outcome != OUTCOME_COUNT;
	if (p->seqs ? has_state || json_array_size(p->seqs) > JOB_PAGE_MAX : !has_state) {
		api_refuse(r, JS_STATION_REQUEST,
			"state must be waiting, running, retrying, dead, completed or cancelled; or give up to 256 "
			"seqs");
		return;
	}

	p->left = p->left ? u64_min(p->left, JOB_PAGE_MAX) : p->seqs ? JOB_PAGE_MAX : JOB_PAGE_DEFAULT;
	if (p->outcome != OUTCOME_COUNT) p->from = p->from ? u64_min(p->from, INT64_MAX) : INT64_MAX;
	buf_append_byte(&p->entries, '[');
	struct station *s = api_station(r);
	if (s) api_read_after_sync(r, s, job_page_synced);
}
