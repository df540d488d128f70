/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.RETRY: runs one job of a stream now, or its jobs in one state. Each step handles a limited number, and
 * counts them when their records are applied. After SLICE_NS the answer has the body of the next request.
 *
 *   sync ─> a step ─┬─ delayed: fire ──────────────────────────┬─> answer, or the next step
 *                   └─ dead: resend ─> retrying: confirm ──────┘ */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/api_handlers.h"
#include "thebes/auth_manage.h"
#include "thebes/consumer_queue.h"
#include "thebes/consumer_retry.h"
#include "thebes/stream/outdated_letters.h"
#include "thebes/station_firing.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/job_ids.h"
#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"

enum { CONFIRM_SYNCS_MAX = 16 };
#define SLICE_NS MILLIS(500)

struct retry_run {
	struct api_extension extension;
	struct api_request *request; /* owns this */
	struct job_name name;
	struct buf consumer;    /* empty: all groups */
	enum job_state state;   /* JOB_GONE: one job, in any state */
	struct retry_walk walk; /* `from` and `last` are ids for dead jobs, and else sequences */
	uint64_t group, term, began_ns;
	uint64_t counts[JOB_GONE], skipped_count;
	enum job_state other_state; /* of one job that was not retried */
	int64_t first_resent_ns;    /* 0: it has resent no dead letter */
	bool has_more, is_id_taken;
	/* the step */
	struct consumers *consumers; /* borrowed while dead letters are selected */
	struct retry_batch batch;
	struct early_firing firing;
	uint64_t letter_ids[DEAD_LETTER_IDS_MAX];
	size_t letter_count;
	unsigned sync_count;
};

static void retry_free(struct api_extension *x)
{
	struct retry_run *run = CONTAINER_OF(x, struct retry_run, extension);
	job_name_deinit(&run->name);
	buf_deinit(&run->consumer);
	buf_deinit(&run->batch.marks);
	mem_free(run);
}

static struct retry_run *retry_of(struct stream_req *q)
{
	return CONTAINER_OF(CONTAINER_OF(q, struct api_request, stream_req)->extension, struct retry_run, extension);
}

/* ---- the answer ---- */

static uint64_t retry_total(const struct retry_run *run)
{
	return run->counts[JOB_RETRYING] + run->counts[JOB_DELAYED] + run->counts[JOB_DEAD];
}

/* A request that has changed something is no error, so that its counts reach the sender and the audit log. */
static void retry_answer(struct retry_run *run, const char *problem /* NULL: none */)
{
	static const enum job_state states[] = { JOB_RETRYING, JOB_DELAYED, JOB_DEAD };
	struct api_request *r = run->request;
	struct buf b = { 0 };
	run->skipped_count += run->batch.skipped_count;
	if (r->api->closing) {
		api_refuse_closed(r);
		return;
	}
	if (problem && retry_total(run) + run->skipped_count == 0) {
		api_refuse(r, JS_STORE_FAILED, problem);
		return;
	}

	for (size_t i = 0; i < COUNT_OF(states); i++)
		json_put_u64(&b, job_state_name(states[i]), run->counts[states[i]]);
	json_put_u64(&b, "retried", retry_total(run));
	json_put_u64(&b, "skipped", run->skipped_count);
	if (r->seq) json_put_u64(&b, "seq", r->seq);
	if (r->seq && run->is_id_taken) json_put_bool(&b, "id_taken", true);
	if (run->other_state != JOB_GONE) json_put_str(&b, "other_state", job_state_name(run->other_state));
	if (run->state == JOB_DEAD && run->first_resent_ns) json_put_i64(&b, "resent_ns", run->first_resent_ns);
	if (problem) json_put_str(&b, "problem", problem);
	if (!problem && run->has_more) {
		json_begin_object(&b, "next");
		json_put_u64(&b, "consumer_id", run->walk.consumer_id);
		json_put_u64(&b, "from", run->walk.from);
		json_put_u64(&b, "last", run->walk.last);
		json_end_object(&b);
	}
	job_name_settle_miss(r, &run->name);
	api_answer(r, &b);
}

static void retry_count(struct retry_run *run, enum job_state state, uint64_t count)
{
	ASSERT(state == JOB_RETRYING || state == JOB_DELAYED || state == JOB_DEAD);
	run->counts[state] += count;
	diag_add(run->request->api->stations->diag, COUNTER_jobs_retried, count);
}

/* Returns the station if this node has led it since the request began, and may change it. Otherwise answers. */
static struct station *retry_resume(struct retry_run *run, enum err result)
{
	const struct api_request *r = run->request;
	struct station *s =
		r->api->closing ? NULL : stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	struct stream *stream = s && station_group(s) == run->group ? station_stream(s) : NULL;
	if (!stream || stream_leader_term(stream) != run->term || !stream_is_leader(stream))
		retry_answer(run, "the partition has lost its leader, so further jobs may have been retried: repeat "
				  "the request");
	else if (stream_doubt(stream))
		retry_answer(run, stream_doubt(stream));
	else if (stream_config(stream)->frozen_settings || stream_config(stream)->is_restoring)
		retry_answer(run, "the partition is read-only at the moment");
	else if (result != OK)
		retry_answer(run, err_text(result));
	else
		return s;
	return NULL;
}

static void retry_step(struct stream_req *q);

static void retry_end_step(struct retry_run *run, struct station *s)
{
	if (run->has_more && io_now_ns(run->request->api->io) - run->began_ns < SLICE_NS)
		api_after_sync(run->request, s, retry_step);
	else
		retry_answer(run, NULL);
}

/* ---- delayed jobs ---- */

static void delayed_fired(struct early_firing *q)
{
	struct retry_run *run = CONTAINER_OF(q, struct retry_run, firing);
	retry_count(run, JOB_DELAYED, q->fired_count);
	run->skipped_count += q->refused_count;
	run->walk.from = q->from;
	run->has_more = run->state == JOB_DELAYED && q->from <= q->last;

	struct station *s = retry_resume(run, OK);
	if (s && q->problem[0])
		retry_answer(run, q->problem);
	else if (s)
		retry_end_step(run, s);
}

static void delayed_fire(struct retry_run *run, struct station *s, uint64_t from, uint64_t last)
{
	run->firing = (struct early_firing) { .from = from, .last = last, .done = delayed_fired };
	if (!station_fire_early(s, &run->firing)) delayed_fired(&run->firing);
}

/* ---- retrying jobs ---- */

static void retrying_synced(struct stream_req *q);

static void retrying_confirm(struct retry_run *run, struct station *s)
{
	ASSERT(run->sync_count <= CONFIRM_SYNCS_MAX);
	if (run->batch.count == 0)
		retry_end_step(run, s);
	else if (run->sync_count++ == CONFIRM_SYNCS_MAX)
		retry_answer(run, "the new times cannot be stored, so a change of the leader would undo them");
	else
		api_after_sync(run->request, s, retrying_synced);
}

static void retrying_synced(struct stream_req *q)
{
	struct retry_run *run = retry_of(q);
	struct station *s = retry_resume(run, q->result);
	if (!s) return;
	retry_count(run, JOB_RETRYING, consumers_confirm_retries(station_consumers(s), &run->batch));
	retrying_confirm(run, s);
}

/* ---- dead jobs ---- */

/* A resent dead letter is waiting, running or retrying. */
static void dead_select(void *arg, const struct dead_letter *l)
{
	struct retry_run *run = arg;
	const bool is_in_range = run->state == JOB_GONE || l->id <= run->walk.last;
	if (!is_in_range || (run->consumer.n && !slice_eq(l->group, buf_slice(&run->consumer)))) return;
	if (l->resent_ns) return;

	const struct consumer *c = l->group.n ? consumers_find(run->consumers, l->group) : NULL;
	if (c && consumer_takes_resends(c) && run->letter_count < COUNT_OF(run->letter_ids))
		run->letter_ids[run->letter_count++] = l->id;
	else
		run->skipped_count++;
}

static void dead_select_of_message(void *arg, const struct dead_letter *l, uint64_t order)
{
	struct retry_run *run = arg;
	(void)order;
	if (l->resent_ns && run->other_state == JOB_GONE) run->other_state = JOB_WAITING;
	dead_select(run, l);
}

static void dead_resent(struct stream_req *q)
{
	struct retry_run *run = retry_of(q);
	struct station *s = retry_resume(run, q->result);
	if (!s) return;
	ASSERT(run->letter_count > 0 && run->letter_count <= COUNT_OF(run->letter_ids));
	if (!run->first_resent_ns) run->first_resent_ns = q->time_ns;
	for (size_t i = 0; i < run->letter_count; i++) {
		const struct dead_letter *l =
			dead_letters_get(stream_dead_letters(station_stream(s)), run->letter_ids[i]);
		retry_count(run, JOB_DEAD, l && l->resent_ns == q->time_ns);
		const bool is_id_taken = l && !l->resent_ns && stream_job_id_rival(station_stream(s), l->seq).seq;
		const bool is_outdated = l && !l->resent_ns && dead_letter_is_outdated(station_stream(s), l->seq);
		run->skipped_count += is_id_taken || is_outdated;
		run->is_id_taken |= is_id_taken;
	}
	retrying_confirm(run, s);
}

static void dead_resend(struct retry_run *run, struct station *s)
{
	struct api_request *r = run->request;
	if (run->letter_count == 0) {
		retrying_confirm(run, s);
		return;
	}
	r->stream_req = (struct stream_req) { .done = dead_resent };
	const enum err e = dead_letters_resend(station_stream(s), run->letter_ids, run->letter_count, &r->stream_req);
	station_mark_dirty(s);
	if (e != OK) retry_answer(run, err_text(e));
}

/* ---- steps ---- */

static void retry_one(struct retry_run *run, struct station *s)
{
	struct api_request *r = run->request;
	struct stream *stream = station_stream(s);
	struct stream_schedule schedule;
	r->seq = job_name_find(&run->name, stream);
	const struct finished_entry *finished =
		job_is_stored(stream, r->seq) ? NULL : stream_finished_find(stream, r->seq);
	if (r->seq == 0 || finished || api_seq_is_later(r, r->seq)) {
		if (finished) r->seq = finished->last_seq;
		retry_answer(run, NULL);
	} else if (stream_schedule_find(stream, r->seq, &schedule)) {
		delayed_fire(run, s, r->seq, r->seq);
	} else {
		run->other_state = consumers_retry_job(run->consumers, buf_slice(&run->consumer), r->seq, &run->batch);
		run->skipped_count += run->other_state == JOB_DEAD;
		dead_letters_each_of_message(stream_dead_letters(stream), r->seq, dead_select_of_message, run);
		dead_resend(run, s);
	}
}

/* Jobs that arrive or die later are left out. */
static void retry_begin_walk(struct retry_run *run, struct stream *stream)
{
	struct stream_state state;
	stream_state(stream, &state);
	const struct api_request *r = run->request;
	run->walk.last = api_seq_is_later(r, state.last_seq) ? r->end.next_seq - 1 : state.last_seq;
	if (run->state != JOB_DEAD) return;
	run->walk.last = dead_letters_state(stream_dead_letters(stream))->last_id;
	run->skipped_count += consumers_dead_without_letter_count(run->consumers, buf_slice(&run->consumer));
}

static void retry_step(struct stream_req *q)
{
	struct retry_run *run = retry_of(q);
	struct station *s = retry_resume(run, q->result);
	if (!s) return;
	struct retry_walk *walk = &run->walk;
	const struct slice group = buf_slice(&run->consumer);
	run->consumers = station_consumers(s);
	run->letter_count = run->sync_count = 0;
	if (run->state != JOB_GONE && walk->last == 0) retry_begin_walk(run, station_stream(s));

	if (run->state == JOB_GONE) {
		retry_one(run, s);
	} else if (run->state == JOB_DELAYED) {
		delayed_fire(run, s, walk->from, walk->last);
	} else if (run->state == JOB_RETRYING) {
		run->has_more = consumers_retry_next(run->consumers, group, walk, &run->batch);
		retrying_confirm(run, s);
	} else {
		walk->from = dead_letters_list(stream_dead_letters(station_stream(s)),
			&(struct dead_letter_filter) { .group = group }, walk->from, DEAD_LETTER_IDS_MAX, dead_select,
			run);
		run->has_more = walk->from && walk->from <= walk->last;
		dead_resend(run, s);
	}
}

/* ---- the request ---- */

/* It resends dead letters, so an entry that denies that applies too. */
/* The producer of a queue may retry jobs. In another station, it would resend the dead letters of other teams' groups. */
static bool sender_may_retry(const struct api_arrival *q, const struct auth_session *session, struct js_error *e)
{
	if (!auth_lacks_manage(session, q->msg->subject, q->names) || auth_reads_group(session, q->names, SLICE_NULL))
		return true;
	const struct station *s = stations_find(q->home->api->stations, q->home->account->name, q->names);
	if (s && stream_config_is_for_jobs(station_listed_config(s))) return true;

	struct buf right = { 0 };
	auth_print_missing_read(session, q->names, SLICE_NULL, &right);
	(void)js_error_set(e, JS_STATION_DENIED, "Permissions Violation for a retry in \"%.*s\" %s",
		SLICE_FMT(q->names), buf_str(&right));
	buf_deinit(&right);
	return false;
}

bool api_rights_retry(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	(void)rights;
	if (session && auth_denies_request(session, "DLS.RESEND", q->names, SLICE_NULL))
		return js_error_set(
			e, JS_STATION_DENIED, "the user is not allowed to resend jobs of %.*s", SLICE_FMT(q->names));
	return sender_may_retry(q, session, e);
}

/* Returns false after refusing the request. */
static bool retry_read_body(struct retry_run *run)
{
	struct api_request *r = run->request;
	struct slice group = SLICE_NULL, state = SLICE_NULL;
	const struct js_param params[] = { { "group", JS_TEXT, &group }, { "state", JS_TEXT, &state },
		{ "consumer_id", JS_U64, &run->walk.consumer_id }, { "from", JS_U64, &run->walk.from },
		{ "last", JS_U64, &run->walk.last }, { "resent_ns", JS_U64, &run->walk.resent_ns } };
	json_t *root;
	if (!job_name_read(r, &run->name, params, COUNT_OF(params), &root)) return false;
	buf_append_slice(&run->consumer, group);
	run->state = job_state_of_name(state);
	run->walk.last = u64_min(run->walk.last, INT64_MAX);
	json_decref(root);

	const bool is_one = run->state == JOB_GONE && state.n == 0;
	const bool has_state = run->state == JOB_RETRYING || run->state == JOB_DELAYED || run->state == JOB_DEAD;
	if (job_name_count(&run->name) == is_one && (is_one || has_state)) return true;
	api_refuse(r, JS_STATION_REQUEST, "give either seq, job_id, id, or the state retrying, delayed or dead");
	return false;
}

void api_job_retry(struct api_request *r)
{
	struct retry_run *run = NEW(struct retry_run);
	run->extension.free = retry_free;
	run->request = r;
	run->other_state = JOB_GONE;
	r->extension = &run->extension;
	struct station *s = retry_read_body(run) ? api_station(r) : NULL;
	if (!s || !api_may_change(r, s)) return;

	run->group = station_group(s);
	run->term = stream_leader_term(station_stream(s));
	run->began_ns = io_now_ns(r->api->io);
	if (stream_config(station_stream(s))->frozen_settings)
		api_refuse(r, JS_REGION_READ_ONLY, NULL);
	else
		api_after_sync(r, s, retry_step);
}
