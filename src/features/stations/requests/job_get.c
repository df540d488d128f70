/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.GET and THEBES.JOB.STATUS: one job of a stream, for readers and for writers. Each pass begins with a sync
 * that confirms the leader, so "unknown" never comes from an old state.
 *
 *   sync ─> find the sequence ─> read the message or the finished record ─> answer
 *     ^──── the job is changing ────┴──── it has changed, or the wait is over <── wait ──┘ */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/api_answer_memory.h"
#include "thebes/api_handlers.h"
#include "thebes/api_rights.h"
#include "thebes/job_report.h"
#include "thebes/json_writer.h"
#include "thebes/station_queue.h"
#include "thebes/station_requests.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/schedules.h"

enum { LOOKUP_SYNCS_MAX = 16, LOOKUP_PAYLOAD_BYTES = 64 * 1024 };

struct job_lookup {
	struct api_extension extension;
	struct api_request *request; /* owns this */
	struct job_name name;        /* with an id, its sequence tells the job from later ones with that id */
	bool is_by_reader, is_by_id; /* of the request: a wait may add the id to `name` */
	bool has_other_at_seq;       /* name.seq is the sequence of a job with another id */
	unsigned sync_count;         /* since the last wait */
	uint64_t until_ns;
	struct io_timer timer;
	struct job_waiter waiter;
};

static void job_lookup_free(struct api_extension *x)
{
	struct job_lookup *l = CONTAINER_OF(x, struct job_lookup, extension);
	io_timer_stop(l->request->api->io, &l->timer);
	job_waiter_cancel(&l->waiter);
	job_name_deinit(&l->name);
	mem_free(l);
}

static struct job_lookup *job_lookup_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct job_lookup, extension);
}

/* Returns NULL after ending the request. */
static struct station *job_lookup_station(struct job_lookup *l)
{
	struct api_request *r = l->request;
	if (!r->api->closing && map_get(&r->api->by_account, r->account->name) == r->home) return api_station(r);
	api_drop(r);
	return NULL;
}

/* Returns the sequence to read: that of the finished record, or else of the message; 0: none. */
static uint64_t job_lookup_find(const struct job_lookup *l, const struct stream *s)
{
	const uint64_t meant = l->has_other_at_seq || !l->name.job_id.n ? 0 : l->name.seq;
	const bool has_meant = meant && (stream_finished_find(s, meant) || job_is_stored(s, meant));
	const uint64_t seq = has_meant ? meant : job_name_find(&l->name, s);
	const struct finished_entry *finished = seq ? stream_finished_find(s, seq) : NULL;
	if (!finished) return seq;
	return finished->seq == seq && !l->name.job_id.n ? 0 : finished->seq; /* a record is no job */
}

/* ---- answers ---- */

static void job_lookup_answer(struct job_lookup *l, const char *outcome, struct buf *job /* taken; may be NULL */)
{
	struct buf b = { 0 };
	json_put_str(&b, "outcome", outcome);
	if (job) {
		json_end_object(job);
		json_put_raw(&b, "job", buf_slice(job));
		buf_deinit(job);
	}
	api_answer_message(l->request, &b);
}

static void job_lookup_answer_unknown(struct job_lookup *l, const struct stream *s)
{
	if (job_absence_doubt(s))
		api_refuse(l->request, JS_UNAVAILABLE, job_absence_doubt(s));
	else
		job_lookup_answer(l, "unknown", NULL);
}

static void job_lookup_answer_finished(struct job_lookup *l, const struct finished_job *job)
{
	struct buf b = { 0 };
	json_begin(&b);
	job_put_outcome(&b, job);
	if (l->is_by_reader || l->is_by_id)
		job_put_result(&b, job, RESULT_BYTES_MAX);
	else if (job->result.n || job->is_result_dropped)
		json_put_bool(&b, "result_hidden", true);
	job_lookup_answer(l, "found", &b);
}

/* A job that is not finished, as the group of workers sees it. */
struct open_job {
	struct job_status status;
	struct slice consumer;            /* empty: it has reached none */
	const struct dead_letter *letter; /* of a dead one; may be NULL */
};

static void job_lookup_answer_open(
	struct job_lookup *l, const struct stream *s, const struct stream_msg *m, struct open_job *job)
{
	struct buf b = { 0 }, group = { 0 };
	json_begin(&b);
	json_put_str(&b, "state", job_state_name(job->status.state));
	job_put_origin(&b, s, m);
	if (!l->is_by_reader) job->status.member = SLICE_NULL;
	job_status_put(&b, &job->status);
	if (job->letter) {
		json_begin_object(&b, "dead_letter");
		json_put_u64(&b, "id", job->letter->id);
		json_put_str(&b, "cause", dead_cause_name(job->letter->cause));
		json_put_time(&b, "time", job->letter->time_ns);
		json_end_object(&b);
	}

	if (l->is_by_reader) {
		consumer_group_print_name(&group, job->consumer);
		if (group.n) json_put_text(&b, "group", buf_slice(&group));
		job_status_put_error(&b, &job->status);
		job_put_content(&b, s, m, LOOKUP_PAYLOAD_BYTES);
	} else if (l->is_by_id) {
		json_put_text(&b, "job_id", buf_slice(&l->name.job_id));
		job_put_name(&b, header_job_name(m->header));
	}
	if (l->is_by_reader || l->is_by_id) job_put_progress(&b, &job->status);
	buf_deinit(&group);
	job_lookup_answer(l, "found", &b);
}

/* ---- the state ---- */

static void open_job_take_letter(void *arg, const struct dead_letter *letter, uint64_t order)
{
	struct open_job *job = arg;
	(void)order;
	if (job->letter || (job->consumer.n && !slice_eq(letter->group, job->consumer))) return;
	job->letter = letter;
	job->consumer = letter->group;
	job->status = (struct job_status) {
		.state = JOB_DEAD, .seq = letter->seq, .deliveries = letter->deliveries, .last_error = letter->reason
	};
}

static struct open_job open_job_of(struct station *s, const struct stream_msg *m)
{
	struct open_job job = { .status = { .state = JOB_GONE, .seq = m->seq } };
	struct stream_schedule schedule;
	if (stream_schedule_find(station_stream(s), m->seq, &schedule)) {
		if (schedule.is_delayed && schedule.at_ns != RECURRING_AT_NS) job.status.state = JOB_DELAYED;
		job.status.due_ns = schedule.at_ns;
		return job;
	}
	job.status = consumers_job(station_consumers(s), SLICE(QUEUE_GROUP), m, &job.consumer);
	if (job.status.state >= JOB_DEAD)
		dead_letters_each_of_message(
			stream_dead_letters(station_stream(s)), m->seq, open_job_take_letter, &job);
	return job;
}

/* ---- a pass ---- */

static void job_lookup_synced(struct stream_req *q);

static void job_lookup_sync(struct job_lookup *l, struct station *s)
{
	if (l->sync_count++ == LOOKUP_SYNCS_MAX)
		api_refuse(l->request, JS_UNAVAILABLE, NULL);
	else
		api_read_after_sync(l->request, s, job_lookup_synced);
}

static void job_lookup_begin(struct job_lookup *l)
{
	io_timer_stop(l->request->api->io, &l->timer);
	job_waiter_cancel(&l->waiter);
	l->sync_count = 0;
	struct station *s = job_lookup_station(l);
	if (s) job_lookup_sync(l, s);
}

static void job_lookup_on_timeout(struct io_timer *t) { job_lookup_begin(CONTAINER_OF(t, struct job_lookup, timer)); }
static void job_lookup_on_wake(struct job_waiter *w) { job_lookup_begin(CONTAINER_OF(w, struct job_lookup, waiter)); }

static void job_lookup_decide_open(struct job_lookup *l, struct station *s, const struct stream_msg *m)
{
	struct io *io = l->request->api->io;
	struct open_job job = open_job_of(s, m);
	if (job.status.state == JOB_GONE) {
		job_lookup_answer_unknown(l, station_stream(s));
	} else if (job.status.state == JOB_DEAD || io_now_ns(io) >= l->until_ns) {
		job_lookup_answer_open(l, station_stream(s), m, &job);
	} else {
		/* A delayed job may get a new sequence, and a later job may get its id. So the next pass has both. */
		if (!l->name.job_id.n && stream_has_job_id(station_stream(s), m->seq))
			buf_append_slice(&l->name.job_id, job_id_of_msg(station_stream(s), m));
		l->name.seq = m->seq;
		l->has_other_at_seq = false;
		stream_await_job(station_stream(s), m->seq, &l->waiter);
		io_timer_start(io, &l->timer, l->until_ns - u64_min(l->until_ns, io_now_ns(io)));
	}
}

static void job_lookup_decide(struct job_lookup *l, struct station *s, const struct stream_msg *m)
{
	const struct stream *stream = station_stream(s);
	const bool is_finished = stream_finished_find(stream, m->seq) != NULL;
	struct finished_job job;
	if (is_finished && !finished_job_parse(m, &job)) {
		api_refuse(l->request, JS_UNAVAILABLE, "the record of the job cannot be read");
		return;
	}
	if (!is_finished) {
		job = finished_job_of_msg(stream, m);
		job.id = job_id_of_msg(stream, m);
	}

	const uint64_t meant = l->name.seq;
	const bool has_other_id = l->name.job_id.n && !slice_eq(job.id, buf_slice(&l->name.job_id));
	const bool has_other_seq = meant && meant != job.first_seq && meant != job.last_seq;
	if (has_other_id && meant && !l->has_other_at_seq) {
		l->has_other_at_seq = true;
		job_lookup_sync(l, s);
	} else if (has_other_id || (has_other_seq && job.last_seq < meant)) {
		job_lookup_answer_unknown(l, stream);
	} else if (has_other_seq) {
		job_lookup_answer(l, "replaced", NULL);
	} else if (is_finished) {
		job_lookup_answer_finished(l, &job);
	} else {
		job_lookup_decide_open(l, s, m);
	}
}

static void job_lookup_read_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct job_lookup *l = job_lookup_of(r);
	struct stream_read done = *read; /* an answer frees the request */
	struct station *s = done.result == ERR_CLOSED ? NULL : job_lookup_station(l);
	if (done.result == ERR_CLOSED)
		api_refuse_closed(r);
	else if (s && (done.result == ERR_NOT_FOUND || job_lookup_find(l, station_stream(s)) != done.from))
		job_lookup_sync(l, s);
	else if (s && done.result != OK)
		api_refuse(r, JS_UNAVAILABLE, err_text(done.result));
	else if (s)
		job_lookup_decide(l, s, &done.msgs[0]);
	stream_read_release(&done);
}

static void job_lookup_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct job_lookup *l = job_lookup_of(r);
	if (q->result != OK && !r->api->closing) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct station *s = job_lookup_station(l);
	if (!s) return;

	struct stream *stream = station_stream(s);
	r->seq = job_lookup_find(l, stream);
	if (r->seq && stream_job_is_changing(stream, r->seq)) {
		job_lookup_sync(l, s);
	} else if (!job_is_stored(stream, r->seq) && !stream_finished_find(stream, r->seq)) {
		job_lookup_answer_unknown(l, stream);
	} else {
		r->read = (struct stream_read) {
			.done = job_lookup_read_done, .from = r->seq, .is_exact = true, .is_lone = true, .max_msgs = 1
		};
		stream_read_start(stream, &r->read);
	}
}

/* ---- the requests ---- */

static void job_lookup_start(struct api_request *r, bool is_by_reader)
{
	struct job_lookup *l = NEW(struct job_lookup);
	uint64_t wait_ns = 0;
	const struct js_param params[] = { { "wait", JS_U64, &wait_ns } };
	json_t *root;
	*l = (struct job_lookup) { .extension.free = job_lookup_free,
		.request = r,
		.is_by_reader = is_by_reader,
		.timer.fire = job_lookup_on_timeout,
		.waiter.wake = job_lookup_on_wake };
	r->extension = &l->extension;
	if (!job_name_read(r, &l->name, params, COUNT_OF(params), &root)) return;
	json_decref(root);

	l->is_by_id = l->name.job_id.n != 0;
	l->until_ns = io_now_ns(r->api->io) + u64_min(wait_ns, JOB_WAIT_NS_MAX);
	if (l->name.message_id.n || job_name_count(&l->name) == 0)
		api_refuse(r, JS_STATION_REQUEST, "give job_id, seq or both");
	else if (wait_ns && !api_wait_charge(r, sizeof *r + sizeof *l + 2 * r->body.n))
		api_refuse(r, JS_INSUFFICIENT_RESOURCES, "too many requests wait for jobs");
	else
		job_lookup_begin(l);
}

void api_job_get(struct api_request *r) { job_lookup_start(r, true); }
void api_job_status(struct api_request *r) { job_lookup_start(r, false); }

bool api_rights_job_get(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	if (api_rights_read(q, rights, e)) return true;
	return js_error_set(
		e, JS_STATION_DENIED, "the user is not allowed to read the jobs of %.*s", SLICE_FMT(q->names));
}
