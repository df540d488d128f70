/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of finished jobs, and the leader's proposals.
 *
 * A finished job is a RECORD_DELAYED with MACHINE_FINISHED. It precedes the ack or the cancellation in their entry, and
 * counts only if its job still exists then and has no record. So the first outcome in the log stays.
 *
 * A RECORD_SCHEDULE removes one, and with MACHINE_FINISHED also all older ones. */
#include "stream_internal.h"

#include "thebes/stream/dependent.h"
#include "thebes/stream/schedules.h"
#include "thebes/wire.h"

/* ---- applying ---- */

static bool finished_record_counts(const struct machine *m, const struct record *r, const struct finished_job *job)
{
	return (r->flags & MACHINE_FINISHED_COPY) || seq_index_is_live(&m->seqs, job->last_seq) ||
	       machine_holds(m, job->last_seq);
}

/* A copy gets its removals after its records, so the states of its older jobs may be outdated. */
static bool finished_record_inherits(
	const struct machine *m, const struct record *r, struct fingerprint id, uint64_t job_seq)
{
	if (!(r->flags & MACHINE_FINISHED_COPY)) return job_ids_may_inherit(m, id, job_seq);
	const uint64_t newest_seq = job_table_newest(&m->job_ids, id);
	const struct finished_entry *other = finished_table_get(&m->finished, newest_seq);
	return (other ? other->last_seq : newest_seq) <= job_seq;
}

bool finished_apply(struct machine *m, const struct record *r, uint64_t *job_seq)
{
	struct finished_job job = { 0 };
	const bool is_valid = finished_payload_parse(r->payload, &job);
	m->finished.totals.taken_seqs++;
	*job_seq = job.last_seq;
	if (!is_valid || !finished_record_counts(m, r, &job)) return false;

	const struct finished_entry entry = { .seq = r->seq,
		.first_seq = job.first_seq,
		.last_seq = job.last_seq,
		.finished_ns = r->time_ns,
		.bytes = (uint32_t)record_bytes(r),
		.outcome = job.outcome };
	if (!finished_table_add(&m->finished, &entry)) return false;
	job_waiters_wake(&m->waiters, job.last_seq);
	if (job.id.n == 0) return true;

	const struct fingerprint id = fingerprint_of_id(job.id);
	if (!finished_record_inherits(m, r, id, job.last_seq)) return true;
	job_ids_claim(m, r->seq, id);
	finished_table_note_id(&m->finished, r->seq);
	return true;
}

void finished_remove(struct machine *m, uint64_t seq)
{
	const struct finished_entry *e = finished_table_get(&m->finished, seq);
	if (!e) return;
	removal_log_note(&m->removals, SET_DELAYED, seq, m->time_ns);
	finished_table_remove(&m->finished, e);
	job_ids_release(m, seq);
}

void finished_remove_through(struct machine *m, uint64_t seq)
{
	for (const struct finished_entry *e; (e = finished_table_next(&m->finished, 1)) != NULL && e->seq <= seq;)
		finished_remove(m, e->seq);
}

void finished_remove_lost(struct machine *m, const struct machine_rebuild *v)
{
	const struct finished_entry *e;
	for (uint64_t seq = 0; (e = finished_table_next(&m->finished, seq + 1)) != NULL;) {
		seq = e->seq;
		if (!sorted_map_get(&v->held, seq)) finished_remove(m, seq);
	}
}

/* ---- queries ---- */

/* The sequences of a mirror, a region's copy and a restore are those of another stream. */
bool stream_keeps_finished(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	if (c->stages.keep_finished_ns == 0 || c->retention == STREAM_LIMITS) return false;
	return !c->is_mirror && !c->frozen_settings && !c->is_restoring && !c->sealed;
}

const struct finished_entry *stream_finished_find(const struct stream *s, uint64_t seq)
{
	return finished_table_find(&s->machine.finished, seq);
}

const struct finished_entry *stream_finished_before(const struct stream *s, uint64_t seq)
{
	return seq ? sorted_map_previous(&s->machine.finished.by_seq, seq - 1) : NULL;
}

uint64_t stream_finished_next(const struct stream *s, uint64_t from)
{
	const struct finished_entry *e = finished_table_next(&s->machine.finished, from);
	return e ? e->seq : 0;
}

struct finished_totals stream_finished_totals(const struct stream *s) { return s->machine.finished.totals; }

/* ---- proposing ---- */

/* The log keeps an entry whole until it rewrites its segment, so a record must not share one with payloads. */
static bool batch_takes_finished(const struct stream_batch *b, size_t bytes)
{
	return b->admission == LOG_ADMIT_FREES && b->records < BATCH_RECORDS_MAX &&
	       b->body.n + bytes <= BATCH_BYTES_MAX;
}

static void finished_reserve(struct stream *s, struct slice list, size_t other_bytes)
{
	size_t bytes = EPOCHS_RECORD_BYTES_MAX + RECORD_HEAD_BYTES + other_bytes;
	ASSERT(!s->is_batch_held && list.n > 0);
	for (struct slice rest = list; rest.n;) {
		struct finished_job job;
		struct slice name;
		const bool is_valid = finished_payload_parse(finished_list_take(&rest, &name), &job);
		ASSERT(is_valid);
		bytes += finished_job_bytes_max(job.id.n, name.n, job.result.n);
	}
	if (s->leading && s->open && !batch_takes_finished(s->open, bytes)) stream_flush(s);
}

enum err stream_reserve_for_dependent(struct stream *s, struct slice finished, size_t payload_bytes)
{
	const uint64_t refusals = s->refusals;
	if (finished.n)
		finished_reserve(s, finished, payload_bytes);
	else if (s->leading)
		(void)stream_reserve_for_drop(s, payload_bytes); /* that record is only a payload, too */
	if (s->refusals == refusals) return OK;
	return s->is_out_of_space ? ERR_NO_SPACE : ERR_FULL;
}

enum err finished_entry_begin(struct stream *s, struct slice list, size_t other_bytes)
{
	finished_reserve(s, list, other_bytes);
	if (!s->leading) return ERR_NOT_LEADER;

	s->is_batch_held = true;
	s->held_growth = LOG_ADMIT_FREES;
	s->held_after_seq = s->inflight.last_seq;
	struct buf header = { 0 };
	while (list.n) {
		struct slice name;
		const struct slice payload = finished_list_take(&list, &name);
		buf_clear(&header);
		if (name.n) (void)header_append(&header, SLICE(JOB_NAME_HEADER), name);
		struct record r = { .kind = RECORD_DELAYED,
			.flags = MACHINE_FINISHED,
			.seq = s->inflight.last_seq + 1,
			.time_ns = stream_next_time(s),
			.subject = FINISHED_SUBJECT,
			.headers = buf_slice(&header),
			.payload = payload };
		const enum err e = stream_add_record(s, &r, NULL, false);
		ASSERT(e == OK);
		s->inflight.last_seq = s->open->seq_last = r.seq;
	}
	buf_deinit(&header);
	s->open->has_finished = true;
	return OK;
}

enum err stream_propose_completions(
	struct stream *s, struct slice list, struct slice consumer_record, struct stream_req *r)
{
	const bool is_apart = diag_fault(s->options.diag, FAULT_bug_result_apart);
	enum err e = is_apart ? stream_propose_consumer(s, consumer_record, r) : OK;
	if (e == OK) e = finished_entry_begin(s, list, consumer_record.n);
	if (e != OK) return e;
	if (!is_apart) e = stream_propose_consumer(s, consumer_record, r);
	stream_entry_end(s);
	return e;
}

enum err stream_remove_finished(struct stream *s, uint64_t seq, struct stream_req *r)
{
	if (expiries_find(&s->machine.delayed, seq) || stream_is_live(s, seq)) return ERR_NOT_FOUND;
	return stream_propose_schedule(s, seq, SLICE_NULL, 0, r);
}

bool finished_job_is_restorable(const struct stream_msg *m)
{
	struct finished_job job;
	return finished_job_parse(m, &job) && (job.result.n == 0 || result_is_valid(job.result));
}
