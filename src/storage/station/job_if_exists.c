/* SPDX-License-Identifier: Apache-2.0 */
/* The stages refuse a job whose id is taken. With Thebes-If-Exists that refusal becomes a choice: keep the job that has
 * the id, or replace it (docs/internals/job-ids.md#keeping-and-replacing).
 *
 *   taken ─┬─ keep ────> answered like a duplicate
 *          └─ replace ─> never delivered? ─> remaining stages ─> [ new job, removal of the old one ] in one entry
 *
 * The leader decides, proposes and withholds the old job in one step, as for a cancellation. */
#include "job_if_exists.h"

#include "schema_internal.h"
#include "thebes/auth_requests.h"
#include "thebes/consumer_cancel.h"
#include "thebes/station_job_ids.h"
#include "thebes/stream/cancel.h"

#define REPLACE_WAIT_NS SECONDS(30) /* for the read of the old job, or for its cancellation */

/* ---- on the node of the client ---- */

/* The server replaces no job for a sender that it only passes on, and whose permissions it therefore lacks. */
bool station_sender_may_replace(const struct station *s, const struct msg *m, struct js_error *e)
{
	if (if_exists_parse(header_get(m->header, SLICE(IF_EXISTS_HEADER))) != IF_EXISTS_REPLACE) return true;
	const struct auth_session *session = sink_origin(m->from).session;
	const bool may_cancel =
		session ? auth_may_cancel(session, station_stream_name(s)) : (m->flags & MSG_FROM_GATEWAY) != 0;
	if (may_cancel || header_job_id(m->header).n == 0) return true;
	return js_error_set(e, JS_STATION_DENIED,
		"Permissions Violation: replacing a job needs the permission to cancel the jobs of %.*s",
		SLICE_FMT(station_stream_name(s)));
}

/* ---- admission ---- */

/* Independent of whether the id is taken, so that a producer fails at its first job. */
static bool station_allows_if_exists(const struct station *s, enum if_exists wish, struct js_error *e)
{
	if (wish == IF_EXISTS_INVALID)
		return js_error_set(
			e, JS_JOB_ID_INVALID, "takes the header " IF_EXISTS_HEADER " with fail, keep or replace");
	if (wish != IF_EXISTS_REPLACE) return true;

	return !stream_config(s->stream)->deny_delete ||
	       js_error_set(e, JS_STREAM_MSG_DELETE, "message delete not permitted, so no job can be replaced");
}

static enum admit_verdict admission_resume(
	struct station *s, const struct msg *m, struct admission *a, struct js_error *e)
{
	for (; a->stage < STAGE_COUNT; a->stage++) {
		const enum admit_verdict verdict = stage_run(s, m, a, e);
		if (verdict != ADMIT_PASS) return verdict;
	}
	return ADMIT_PASS;
}

static enum admit_verdict replacement_wait(struct station *s, struct js_error *e)
{
	const struct waiting_msg *released = s->checks ? s->checks->released : NULL;
	s->job_ids.awaits_job_end = !released || io_now_ns(s->stations->io) - released->arrival_ns < REPLACE_WAIT_NS;
	if (s->job_ids.awaits_job_end) return ADMIT_WAIT;
	(void)js_error_set(e, JS_UNAVAILABLE, NULL);
	return ADMIT_REJECT;
}

static void job_choice_examine(void *arg, const struct stream_msg *m)
{
	struct job_choice *c = arg;
	const struct stream *stream = c->station->stream;
	c->is_delivered = consumers_job_progress(station_consumers(c->station), m).is_delivered;
	c->old_bytes = stream_msg_bytes(stream_config(stream), m->subject.n, m->header.n, m->payload.n);
	buf_append_slice(&c->old_subject, m->subject);
}

/* Finds out how to remove the job that has the id. No group knows a job that is delayed or in flight. */
static enum admit_verdict job_choice_find_old(
	struct job_choice *c, struct fingerprint id, struct job_id_holder holder, struct js_error *e)
{
	struct station *s = c->station;
	if (holder.is_in_flight) {
		if (holder.state == JOB_ID_QUEUED)
			buf_append_slice(&c->old_subject, stream_inflight_job(s->stream, id, &c->old_bytes));
		return ADMIT_PASS;
	}
	if (stream_job_is_changing(s->stream, holder.seq)) return replacement_wait(s, e);
	if (holder.state == JOB_ID_DELAYED) return ADMIT_PASS;

	c->is_delivered = !stream_is_live(s->stream, holder.seq); /* a dead letter that was resent */
	const enum err result = c->is_delivered ? OK : station_load_message(s, holder.seq, job_choice_examine, c);
	if (result == ERR_AGAIN) return replacement_wait(s, e);
	if (result != OK)
		(void)js_error_set(e, JS_UNAVAILABLE, "the job that has the id cannot be read");
	else if (c->is_delivered)
		(void)station_refuse_replacement(s, holder, e);
	return result == OK && !c->is_delivered ? ADMIT_PASS : ADMIT_REJECT;
}

/* The dead letter of a schema violation would claim the id beside the old job, so the new job is only rejected. */
static enum admit_verdict job_choice_replace(
	struct job_choice *c, const struct msg *m, struct admission *a, struct job_id_holder holder, struct js_error *e)
{
	struct station *s = c->station;
	enum admit_verdict verdict = job_choice_find_old(c, a->publish.job_fingerprint, holder, e);
	if (verdict != ADMIT_PASS) return verdict;

	a->replaces_job = true;
	verdict = admission_resume(s, m, a, e);
	if (verdict != ADMIT_PASS) return verdict == ADMIT_DEAD_LETTER ? ADMIT_REJECT : verdict;

	c->old_seq = holder.seq;
	buf_printf(&c->ack_members, ",\"outcome\":\"replaced\",\"replaced_seq\":%llu", (unsigned long long)holder.seq);
	if (holder.state == JOB_ID_QUEUED && stream_job_is_inherited(s->stream, holder.seq))
		buf_append_str(&c->ack_members, ",\"earlier_leader\":true");
	return ADMIT_PASS;
}

static enum admit_verdict job_choice_admit(
	struct job_choice *c, const struct msg *m, struct admission *a, enum admit_verdict verdict, struct js_error *e)
{
	struct station *s = c->station;
	const struct job_id_holder holder = stream_request_job_id(s->stream, &a->publish, a->job_id);

	/* A job that is only rescheduled repeats its payload. */
	if (verdict == ADMIT_DUPLICATE && a->stage == STAGE_duplicate_content && job_id_is_taken(holder)) {
		a->stage++;
		verdict = admission_resume(s, m, a, e);
	}
	if (verdict == ADMIT_PASS) buf_append_str(&c->ack_members, ",\"outcome\":\"added\"");
	if (verdict != ADMIT_REJECT || e->id != JS_JOB_ID_TAKEN) return verdict;
	if (if_exists_parse(a->if_exists) == IF_EXISTS_REPLACE) return job_choice_replace(c, m, a, holder, e);

	a->duplicate_of = holder.seq;
	buf_printf(&c->ack_members, ",\"outcome\":\"kept\",\"state\":\"%s\"", station_job_state_name(s, holder));
	return ADMIT_DUPLICATE;
}

struct job_choice *job_choice_new(
	struct station *s, const struct msg *m, struct admission *a, enum admit_verdict *verdict, struct js_error *e)
{
	const enum if_exists wish = if_exists_parse(a->if_exists);
	const bool is_repeated = *verdict == ADMIT_DUPLICATE && a->stage == STAGE_duplicate_id;
	if (wish == IF_EXISTS_FAIL || is_repeated || a->job_id.n == 0) return NULL;
	if (!stream_config_has_job_ids(stream_config(s->stream))) return NULL;
	if (!station_allows_if_exists(s, wish, e)) {
		a->stage = STAGE_request;
		*verdict = ADMIT_REJECT;
		return NULL;
	}

	struct job_choice *c = NEW(struct job_choice);
	c->station = s;
	*verdict = job_choice_admit(c, m, a, *verdict, e);
	return c;
}

void job_choice_free(struct job_choice *c)
{
	buf_deinit(&c->ack_members);
	buf_deinit(&c->old_subject);
	mem_free(c);
}

/* ---- the entry ---- */

/* The removal of a replaced job, while it is in flight. */
struct job_removal {
	struct stream_req req;
	struct station *station; /* borrowed: its stream completes `req` before it closes */
	uint64_t seq;
};

static void job_removal_done(struct stream_req *req)
{
	struct job_removal *r = CONTAINER_OF(req, struct job_removal, req);
	consumers_release(station_consumers(r->station), r->seq);
	if (req->result == OK) diag_count(r->station->stations->diag, COUNTER_jobs_replaced);
	mem_free(r);
}

static void job_removal_propose(const struct job_choice *c)
{
	struct station *s = c->station;
	struct job_removal *r = NEW(struct job_removal);
	*r = (struct job_removal) { .req.done = job_removal_done, .station = s, .seq = c->old_seq };
	stream_remove_replaced(s->stream, c->old_seq, c->old_bytes, buf_slice(&c->old_subject), &r->req);
	consumers_withhold(station_consumers(s), c->old_seq);
	station_count(s);
}

enum err job_choice_propose_replacement(
	const struct job_choice *c, struct receipt receipt, const struct stream_publish *m)
{
	struct station *s = c->station;
	receipt.is_early = false; /* the PubAck promises that the old job never runs */
	enum err e = stream_replacement_begin(s->stream, m, c->old_subject.n);
	if (e != OK) return e;

	e = station_propose(s, &receipt, m);
	if (e == OK && !diag_fault(s->stations->diag, FAULT_bug_replaced_job_stays)) job_removal_propose(c);
	stream_entry_end(s->stream);
	return e;
}
