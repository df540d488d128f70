/* SPDX-License-Identifier: Apache-2.0 */
/* THEBES.JOB.CANCEL: cancels one job of a stream. Its answer must hold although groups go on delivering. So the leader
 * decides and proposes in one step, and withholds the job until the record is applied.
 *
 *   sync ─> find the sequence ─> read the message ─> decide, withhold, propose ─> applied: release, answer
 *     ^──── a record in flight stores, fires or cancels it ────┘ */
#include <jansson.h>

#include "requests/jobs.h"
#include "thebes/api_handlers.h"
#include "thebes/api_rights.h"
#include "thebes/auth_manage.h"
#include "thebes/consumer_cancel.h"
#include "thebes/stream/cancel.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/schedules.h"

enum { CANCEL_SYNCS_MAX = 16 };

struct cancellation {
	struct api_extension extension;
	struct job_name name;
	uint64_t group, term; /* of the stream, at the first sync */
	struct consumers
		*consumers; /* borrowed while the record is in flight, which ends before the stream has closed */
	unsigned sync_count;
	bool is_delivered, is_inherited, is_kept_in_log;
};

static void cancellation_free(struct api_extension *x)
{
	struct cancellation *c = CONTAINER_OF(x, struct cancellation, extension);
	job_name_deinit(&c->name);
	mem_free(c);
}

static struct cancellation *cancellation_of(const struct api_request *r)
{
	return CONTAINER_OF(r->extension, struct cancellation, extension);
}

/* Returns NULL unless this node has led the stream since the request began. */
static struct station *cancellation_station(const struct api_request *r)
{
	const struct cancellation *c = cancellation_of(r);
	if (r->api->closing) return NULL;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	return s && station_group(s) == c->group && stream_leader_term(station_stream(s)) == c->term ? s : NULL;
}

static void cancellation_answer(struct api_request *r, bool is_removed)
{
	const struct cancellation *c = cancellation_of(r);
	struct buf b = { 0 };
	json_put_str(&b, "outcome", c->is_delivered ? "already_delivered" : is_removed ? "cancelled" : "unknown");
	if (r->seq) json_put_u64(&b, "seq", r->seq);
	json_put_bool(&b, "removed", is_removed);
	if (c->is_kept_in_log) json_put_bool(&b, "kept_in_log", true);
	if (c->is_inherited) json_put_bool(&b, "earlier_leader", true);
	job_name_settle_miss(r, &c->name);
	api_answer(r, &b);
}

/* A second cancellation is "unknown", with and without a record of the first. */
static void cancellation_answer_finished(struct api_request *r, const struct finished_entry *job)
{
	struct buf b = { 0 };
	json_put_str(&b, "outcome", job->outcome == OUTCOME_COMPLETED ? "already_delivered" : "unknown");
	json_put_u64(&b, "seq", job->last_seq);
	json_put_bool(&b, "removed", false);
	json_put_str(&b, "state", job_outcome_name(job->outcome));
	api_answer(r, &b);
}

static void cancellation_finish(struct stream_req *q)
{
	cancellation_answer(CONTAINER_OF(q, struct api_request, stream_req), true);
}

static void cancellation_applied(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	const struct cancellation *c = cancellation_of(r);
	consumers_release(c->consumers, r->seq);
	if (q->result != OK) {
		api_refuse_err(r, q->result);
		return;
	}
	diag_count(r->api->stations->diag, c->is_delivered ? COUNTER_jobs_cancelled_late : COUNTER_jobs_cancelled);

	/* The next request may be for the last message of the subject. */
	const struct station *s = cancellation_station(r);
	struct stream *stream = s ? station_stream(s) : NULL;
	r->stream_req = (struct stream_req) { .done = cancellation_finish };
	if (stream && stream_config(stream)->retention == STREAM_LIMITS &&
		!stream_last_is_known_cached(stream, SLICE_NULL))
		stream_find_last(stream, SLICE_NULL, &r->stream_req);
	else
		cancellation_finish(&r->stream_req);
}

/* ERR_NOT_FOUND: there is nothing to remove. A job that all groups have ended stays, as history or for its dead letters. */
static enum err cancellation_propose(struct api_request *r, struct station *s, const struct stream_msg *m)
{
	struct cancellation *c = cancellation_of(r);
	struct stream *stream = station_stream(s);
	struct stream_schedule schedule = { 0 };
	if (stream_schedule_find(stream, m->seq, &schedule) &&
		(!schedule.is_delayed || schedule.at_ns == RECURRING_AT_NS))
		return ERR_NOT_FOUND; /* it is no job */
	if (api_seq_is_later(r, finished_job_of_msg(stream, m).first_seq)) {
		r->seq = 0;
		return ERR_NOT_FOUND;
	}

	c->consumers = station_consumers(s);
	const struct job_progress progress = consumers_job_progress(c->consumers, m);
	const bool is_live = stream_is_live(stream, m->seq);
	c->is_delivered = progress.is_delivered;
	if (c->is_delivered ? !progress.is_open : !is_live && !schedule.is_delayed) return ERR_NOT_FOUND;

	/* An entry of a log that a group has processed is history, however far other groups are behind. */
	const bool is_log = stream_config(stream)->retention == STREAM_LIMITS;
	c->is_kept_in_log = is_log && is_live && progress.is_processed;
	if (c->is_kept_in_log) return ERR_NOT_FOUND;

	/* What no group waits for in a log is no job. Removing it deletes a message. */
	const bool is_history = is_log && !progress.is_open && !schedule.is_delayed;
	if (is_history && (r->rights & RELAY_LIMITED)) return ERR_DENIED;

	c->is_inherited = !c->is_delivered && progress.is_open && stream_job_is_inherited(stream, m->seq);
	r->stream_req = (struct stream_req) { .done = cancellation_applied };
	const enum err e = stream_cancel_attempted_job(stream, m, !c->is_delivered, progress.attempts, &r->stream_req);
	if (e == OK) consumers_withhold(c->consumers, m->seq);
	station_mark_dirty(s);
	return e;
}

static uint64_t cancellation_find(const struct api_request *r, const struct stream *s)
{
	return job_name_find(&cancellation_of(r)->name, s);
}

static void cancellation_synced(struct stream_req *q);

static void cancellation_sync(struct api_request *r, struct station *s)
{
	if (cancellation_of(r)->sync_count++ == CANCEL_SYNCS_MAX)
		api_refuse(r, JS_UNAVAILABLE, NULL);
	else if (job_may_be_removed(r, s))
		api_after_sync(r, s, cancellation_synced);
}

/* A region that was fenced during the read may have sent its last chunk already. */
static bool cancellation_is_outdated(const struct api_request *r, const struct station *s)
{
	const struct stream *stream = station_stream(s);
	return cancellation_find(r, stream) != r->seq || stream_job_is_changing(stream, r->seq) ||
	       stream_config(stream)->frozen_settings;
}

static void cancellation_read_done(struct stream_read *read)
{
	struct api_request *r = CONTAINER_OF(read, struct api_request, read);
	struct station *s = read->result == ERR_CLOSED ? NULL : cancellation_station(r);
	const bool is_outdated = s && cancellation_is_outdated(r, s);
	enum err e = s ? read->result : ERR_NOT_LEADER;
	if (e == OK && !is_outdated) e = cancellation_propose(r, s, &read->msgs[0]);
	stream_read_release(read);
	if (is_outdated)
		cancellation_sync(r, s);
	else if (e == ERR_NOT_FOUND)
		cancellation_answer(r, false);
	else if (e == ERR_DENIED && !api_deny_manage_to_sender(r, "a message of", slice_of_str(r->stream)))
		api_fail(r);
	else if (e != OK)
		api_refuse_err(r, e);
}

static void cancellation_synced(struct stream_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, stream_req);
	struct station *s = q->result == OK ? cancellation_station(r) : NULL;
	if (!s) {
		api_refuse(r, JS_UNAVAILABLE, NULL);
		return;
	}
	struct stream *stream = station_stream(s);
	r->seq = cancellation_find(r, stream);
	if (r->seq && stream_job_is_changing(stream, r->seq)) {
		cancellation_sync(r, s);
	} else if (!job_is_stored(stream, r->seq)) {
		const struct finished_entry *finished = stream_finished_find(stream, r->seq);
		if (finished && finished->seq != cancellation_of(r)->name.seq)
			cancellation_answer_finished(r, finished);
		else
			cancellation_answer(r, false);
	} else {
		r->read = (struct stream_read) {
			.done = cancellation_read_done, .from = r->seq, .is_exact = true, .is_lone = true, .max_msgs = 1
		};
		stream_read_start(stream, &r->read);
	}
}

/* A cancellation deletes a message, so an entry that denies that applies too. */
bool api_rights_cancel(const struct api_arrival *q, struct api_rights *rights, struct js_error *e)
{
	const struct auth_session *session = sink_origin(q->msg->from).session;
	if (auth_lacks_manage(session, q->msg->subject, q->names)) api_rights_limit(q, rights);
	if (session && auth_denies_request(session, "STREAM.MSG.DELETE", q->names, SLICE_NULL))
		return js_error_set(e, JS_STATION_DENIED, "the user is not allowed to delete messages of %.*s",
			SLICE_FMT(q->names));
	return true;
}

void api_job_cancel(struct api_request *r)
{
	struct cancellation *c = NEW(struct cancellation);
	json_t *root;
	c->extension.free = cancellation_free;
	r->extension = &c->extension;
	if (!job_name_read(r, &c->name, NULL, 0, &root)) return;
	json_decref(root);
	if (job_name_count(&c->name) != 1) {
		api_refuse(r, JS_STATION_REQUEST, "give either seq or id, or job_id");
		return;
	}
	struct station *s = api_station(r);
	if (!s) return;
	c->group = station_group(s);
	c->term = stream_leader_term(station_stream(s));
	cancellation_sync(r, s);
}
