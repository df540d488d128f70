/* SPDX-License-Identifier: Apache-2.0 */
/* A cancelled job must not make its replacement a duplicate. Its entries cannot be taken out of the duplicate windows:
 * an older entry with the same fingerprint, such as that of its delay, would count again after a restart. So they stay,
 * and the table `freed` has their sequence until both windows have passed it.
 *
 * The record is a RECORD_DROP with MACHINE_DROP_CANCELS, MACHINE_DROP_FREES or both. */
#include "thebes/stream/cancel.h"

#include "stream_internal.h"
#include "thebes/stream/schedules.h"

enum { CANCEL_DROP_BYTES_MAX = 64 }; /* without the subject */

/* ---- the replicated state ---- */

static uint64_t window_first_seq(const struct dedup *d)
{
	return d->block_count ? d->blocks[d->at].first_seq : UINT64_MAX;
}

static uint64_t windows_first_seq(const struct machine *m)
{
	return u64_min(window_first_seq(&m->ids), window_first_seq(&m->payloads));
}

static bool machine_can_free(const struct machine *m, uint64_t seq)
{
	return seq >= windows_first_seq(m) && seq <= m->seqs.last_seq && !expiries_find(&m->freed, seq);
}

void cancel_apply(struct machine *m, uint64_t seq, uint8_t flags)
{
	const bool frees = (flags & MACHINE_DROP_FREES) != 0;
	if (flags & MACHINE_DROP_CANCELS) {
		if (expiries_find(&m->delayed, seq)) schedules_remove_delayed(m, seq);
		if (frees)
			dead_letters_forget_message(m, seq); /* a limit may have removed it just before */
		else
			dead_letters_forget_resent(m, seq);
	}
	if (!frees || !machine_can_free(m, seq)) return;
	expiries_insert(&m->freed, seq);
	removal_log_note_freed(&m->removals, seq, m->time_ns);
}

void cancel_trim_freed(struct machine *m)
{
	if (m->freed.count) expiries_remove_below(&m->freed, windows_first_seq(m));
}

/* ---- the leader ---- */

/* `waiting_seq` is the first sequence of a delayed job that has fired, or 0. */
static enum err cancel_propose(
	struct stream *s, const struct dropped *job, uint64_t waiting_seq, bool frees, struct stream_req *req)
{
	const bool is_live = stream_is_live(s, job->seq);
	const uint8_t flags = MACHINE_DROP_CANCELS | (frees ? MACHINE_DROP_FREES : 0);
	struct buf drop = { 0 };
	ASSERT(!stream_job_is_changing(s, job->seq));
	drop_begin(&drop, 0);
	drop_add(&drop, job->seq, job->bytes, is_live ? job->subject : SLICE(""));
	if (frees && waiting_seq) drop_add(&drop, waiting_seq, 0, SLICE(""));
	const enum err e = stream_propose_drop(s, buf_slice(&drop), flags, is_live, is_live ? job->bytes : 0, req);
	buf_deinit(&drop);
	if (e == OK) array_push(&s->open->ended, job->seq);
	return e;
}

/* Adds the record of the cancelled job, and holds its batch. */
static enum err cancel_begin_entry(struct stream *s, const struct stream_msg *m, uint32_t attempts)
{
	struct buf list = { 0 };
	struct finished_job job = finished_job_of_msg(s, m);
	job.outcome = OUTCOME_CANCELLED;
	job.attempts = attempts;
	finished_job_append(&list, &job);
	const enum err e = finished_entry_begin(s, buf_slice(&list), CANCEL_DROP_BYTES_MAX + m->subject.n);
	buf_deinit(&list);
	return e;
}

enum err stream_cancel_attempted_job(
	struct stream *s, const struct stream_msg *m, bool frees, uint32_t attempts, struct stream_req *req)
{
	const uint64_t bytes = stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, m->payload.n);
	const bool is_recorded = stream_keeps_finished(s);
	enum err e = is_recorded ? cancel_begin_entry(s, m, attempts) : OK;
	if (e != OK) return e;
	e = cancel_propose(s, &(struct dropped) { m->seq, (uint32_t)bytes, m->subject },
		machine_waiting_seq(&s->machine, m), frees, req);
	if (is_recorded) stream_entry_end(s);
	return e;
}

enum err stream_cancel_job(struct stream *s, const struct stream_msg *m, bool frees, struct stream_req *req)
{
	return stream_cancel_attempted_job(s, m, frees, 0, req);
}

enum err stream_cancel_schedule(struct stream *s, uint64_t seq, struct slice subject, struct stream_req *req)
{
	const struct expiry *live = expiries_find(&s->machine.schedules, seq);
	if (stream_recurring_next(s, seq) == seq) return stream_propose_schedule(s, seq, subject, 0, req);
	return cancel_propose(s, &(struct dropped) { seq, live ? live->bytes : 0, subject }, 0, true, req);
}

enum err stream_replacement_begin(struct stream *s, const struct stream_publish *m, size_t old_subject_n)
{
	const size_t job_bytes = m->subject.n + m->header.n + m->payload.n + m->lineage.n;
	const enum err e = stream_entry_begin(s, 1, job_bytes + CANCEL_DROP_BYTES_MAX + old_subject_n);
	if (e != ERR_AGAIN) return e;
	return s->is_out_of_space ? ERR_NO_SPACE : ERR_FULL; /* the old job may be among the refused ones */
}

void stream_remove_replaced(
	struct stream *s, uint64_t seq, uint64_t bytes, struct slice subject, struct stream_req *req)
{
	struct buf drop = { 0 };
	ASSERT(s->is_batch_held && seq < s->inflight.last_seq);
	if (diag_fault(s->options.diag, FAULT_bug_replacement_apart)) {
		stream_entry_end(s);
		stream_flush(s);
	}
	drop_begin(&drop, 0);
	drop_add(&drop, seq, bytes, subject.n ? subject : SLICE(""));
	const enum err e = stream_propose_drop(s, buf_slice(&drop), MACHINE_DROP_CANCELS, subject.n > 0, bytes, req);
	ASSERT(e == OK); /* stream_replacement_begin has made space */
	array_push(&s->open->ended, seq);
	buf_deinit(&drop);
}

bool stream_job_is_changing(const struct stream *s, uint64_t seq)
{
	return seq > s->machine.seqs.last_seq ? seq <= s->inflight.last_seq : stream_schedule_is_ending(s, seq);
}

bool stream_job_is_inherited(const struct stream *s, uint64_t seq) { return seq <= s->inherited_seq; }

/* ---- regions ---- */

void stream_freed_append(struct buf *seqs, const struct stream *s, uint64_t first, uint64_t last)
{
	const struct expiries *freed = &s->machine.freed;
	for (const struct expiry *e = expiries_next(freed, first); e && e->seq <= last;
		e = expiries_next(freed, e->seq + 1))
		buf_append_le64(seqs, e->seq);
}

bool stream_can_free(const struct stream *s, uint64_t seq) { return machine_can_free(&s->machine, seq); }

/* No message has an empty subject, so the record removes none. */
enum err stream_restore_freed(struct stream *s, const uint64_t *seqs, size_t count)
{
	struct buf drop = { 0 };
	drop_begin(&drop, 0);
	for (size_t i = 0; i < count; i++) drop_add(&drop, seqs[i], 0, SLICE(""));
	const enum err e = stream_propose_drop(s, buf_slice(&drop), MACHINE_DROP_FREES, 0, 0, NULL);
	buf_deinit(&drop);
	return e;
}
