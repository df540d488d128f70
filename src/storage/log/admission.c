/* SPDX-License-Identifier: Apache-2.0 */
/* admission — measures the free disk space (S16) and decides whether a request may append. It applies two limits for
 * the free space and the reserve of the journal (S8). It also computes the pressure that slows producers before
 * requests are refused.
 *
 * The journal is allocated when the store is created, so an append never needs space, but a checkpoint does. Entries
 * that wait in the journal for a checkpoint therefore count as if they were stored already. */
#include "checkpoint/relocation.h"
#include "log_internal.h"

enum { SPACE_INTERVAL_MS = 1000, SPACE_INTERVAL_LOW_MS = 100, SPACE_INTERVAL_IDLE_MS = 5000 };
enum { UNMEASURED_BYTES_MAX = 4 * 1024 * 1024 };

static void space_run(struct io_job *job)
{
	struct space *s = CONTAINER_OF(job, struct space, job);
	s->job_result = io_space(job->io, s->dir, &s->job_free, &s->job_total);
}

static void space_done(struct io_job *job)
{
	struct space *s = CONTAINER_OF(job, struct space, job);
	s->is_asking = false;
	if (s->job_result == OK) {
		s->free_bytes = s->job_free;
		s->total_bytes = s->job_total;
		s->is_known = true;
		space_trend_add(&s->trend, (struct space_sample) { s->asked_ns, s->free_bytes });
	}
	log_job_done(s->log);
}

uint64_t space_low_mark(const struct log *l)
{
	return u64_max(l->options.space_low_bytes, l->options.space_none_bytes + state_space_kept_bytes(l)) +
	       state_space_growth_bytes(l);
}

bool space_is_low(const struct log *l) { return l->space.is_known && space_left(l) < space_low_mark(l); }

/* Space is measured also while nothing is written: the cause may be that requests are refused, and an operator frees
 * space meanwhile. A large checkpoint makes the last measurement too high by up to a slot, which is most of the space
 * between the marks. */
static bool space_needs_measuring(const struct log *l)
{
	const struct space *s = &l->space;
	const uint64_t age_ns = io_now_ns(l->io) - s->asked_ns;
	if (s->checkpointed_bytes > UNMEASURED_BYTES_MAX) return true;
	if (space_is_low(l)) return age_ns >= MILLIS(SPACE_INTERVAL_LOW_MS);
	return age_ns >= MILLIS(journal_last_number(l) == s->asked_number ? SPACE_INTERVAL_IDLE_MS : SPACE_INTERVAL_MS);
}

void space_step(struct log *l)
{
	struct space *s = &l->space;
	if (s->is_asking || l->is_closing || l->is_dead || !space_needs_measuring(l)) return;
	s->asked_ns = io_now_ns(l->io);
	s->asked_number = journal_last_number(l);
	s->checkpointed_bytes = 0;
	s->is_asking = true;
	s->log = l;
	s->job = (struct io_job) { .run = space_run, .done = space_done };
	log_job(l, IO_POOL_DISK, &s->job);
}

uint64_t space_left(const struct log *l)
{
	uint64_t waiting = l->uncheckpointed_bytes;
	return l->space.free_bytes > waiting ? l->space.free_bytes - waiting : 0;
}

/* A spool stays so far above the second mark that commits, acks and purges continue. */
struct state_spool log_spool(const struct log *l)
{
	const uint64_t none = l->options.space_none_bytes;
	return (struct state_spool) { .dir = l->options.dir,
		.after_bytes = l->options.spool_after_bytes,
		.free_bytes_min = none + (space_low_mark(l) - none) / 2 + l->uncheckpointed_bytes };
}

/* ---- admission of appends ---- */

static enum err admit_space(const struct log *l, enum log_admission what, uint64_t bytes, bool fits_ring)
{
	/* Nothing that is appended now can be made durable. */
	if (l->journal.is_stalled) return ERR_NO_SPACE;
	if (!l->space.is_known || what == LOG_ADMIT_RESERVED) return OK;
	uint64_t left = space_left(l);
	bool frees = what >= LOG_ADMIT_FREES && !log_has_bug(l, FAULT_bug_s16_refuse_frees);
	/* The segments of a deleted stream are unlinked without a checkpoint. */
	if (frees && what == LOG_ADMIT_DELETES && fits_ring) return OK;
	uint64_t mark = frees ? l->options.space_none_bytes : space_low_mark(l);
	/* Not from the raised first mark: a checkpoint that enlarges the state raises it, and also uses up free space. */
	if (what == LOG_ADMIT_FIRES)
		mark = (l->options.space_none_bytes + l->options.space_low_bytes) / 2 + state_space_growth_bytes(l);
	return left >= mark + bytes ? OK : ERR_NO_SPACE;
}

/* Space that no request may use. It is kept for four records, each in a block of its own. Two are the CHECKPOINT
 * records of the checkpoints that free the next slot. Before them, a start may have to write a DOUBT record, and the
 * CHECKPOINT record of a checkpoint or an install that a crash interrupted. */
enum { OWN_BLOCKS = 4 };
static uint64_t own_bytes(const struct log *l)
{
	return u64_max(l->journal.slot_bytes / 4, OWN_BLOCKS * (uint64_t)BLOCK_ALIGN);
}

/* Returns true if `bytes` may be taken from the reserve. The reserve is for records that must always be possible (S8):
 * votes, truncations, no-ops, configurations. They may not take the space that entries of the oldest slot need in order
 * to move, or this slot could not be freed. */
static bool admit_reserved(const struct log *l, uint64_t bytes)
{
	uint64_t frames = bytes + FRAME_HEAD_BYTES + BLOCK_ALIGN;
	/* journal_has_space deducts the largest entry from each slot, which leaves too little of a small one. */
	const bool fits = journal_has_space(l, frames + own_bytes(l), 0) ||
			  journal_fits_in_slot(l, frames, OWN_BLOCKS) ||
			  journal_fits_in_free_slot(l, frames, OWN_BLOCKS);
	return fits && relocation_admits(l, frames);
}

/* Returns true if the journal has space for `bytes`. Space is kept for the entries that are not applied, because
 * they may have to move before their slot is reused (S12), and one whole slot is kept free. `removed_bytes` of these
 * entries are not counted, because the append drops them. */
static bool admit_ring(const struct log *l, enum log_admission what, uint64_t bytes, uint64_t removed_bytes)
{
	if (what == LOG_ADMIT_RESERVED) return admit_reserved(l, bytes);
	if (log_has_bug(l, FAULT_bug_s8_no_reserve)) return true;
	return journal_has_space(l, bytes + l->unapplied_bytes - removed_bytes, 1) &&
	       relocation_admits_growth(l, bytes + BLOCK_ALIGN);
}

/* The error of the disk comes first. While the disk is full, the journal stays full too, and requests that wait for space
 * in the journal must get a reply. */
static enum err admit_append(const struct log *l, enum log_admission what, uint64_t bytes, uint64_t removed_bytes)
{
	const bool fits_ring = admit_ring(l, what, bytes, removed_bytes);
	const enum err e = admit_space(l, what, bytes, fits_ring);
	return e != OK || fits_ring ? e : ERR_FULL;
}

enum err log_admit(const struct log *l, enum log_admission what, uint64_t bytes)
{
	return admit_append(l, what, bytes, 0);
}

enum err log_group_admit(const struct log_group *g, enum log_admission what, uint64_t bytes)
{
	return admit_append(g->log, what, bytes, g->after_gap_bytes);
}

bool log_has_space(const struct log *l, uint64_t bytes)
{
	uint64_t left = space_left(l), kept = space_low_mark(l);
	return left >= kept && left - kept >= bytes;
}

bool log_is_stalled(const struct log *l) { return l->journal.is_stalled; }

/* ---- pressure ---- */

enum { PRESSURE_SLOW_PERMILLE = 700 };

static uint64_t pressure_range_bytes(const struct log *l)
{
	return (uint64_t)(l->journal.slot_count - 2) * l->journal.slot_bytes;
}

bool log_is_pressed(const struct log *l)
{
	const uint64_t free_bytes_min = pressure_range_bytes(l) * (1000 - PRESSURE_SLOW_PERMILLE + 1) / 1000;
	return !journal_has_space(l, free_bytes_min + l->unapplied_bytes, 1);
}

unsigned log_pressure_permille(const struct log *l)
{
	/* Binary search with a precision of about one permille. */
	uint64_t most = pressure_range_bytes(l);
	uint64_t low = 0, high = most;
	while (low + most / 1000 + 1 < high) {
		uint64_t mid = low + (high - low) / 2;
		if (journal_has_space(l, mid + l->unapplied_bytes, 1))
			low = mid;
		else
			high = mid;
	}
	return (unsigned)(1000 - low * 1000 / most);
}
