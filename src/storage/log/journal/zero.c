/* SPDX-License-Identifier: Apache-2.0 */
/* zero — writes zeroes into slots of the journal: ahead of a slot's first use, and over data that may have to be erased
 * (S15). One chunk is written at a time. A block that overlaps the chunk waits until it is written (journal.c). */
#include "log_internal.h"

enum {
	ZERO_PIECE = 16 * 1024,
	ZERO_PIECES = 64, /* in a chunk */
	ZERO_CHUNK = ZERO_PIECES * ZERO_PIECE,
	ZERO_BEGIN = 32 * 1024,           /* size of the journal when zero-filling begins */
	ZERO_MARGIN_MIN = 64 * 1024,      /* from the open block to the zeroes; grows with the journal */
	ZERO_AHEAD_MIN = 2 * 1024 * 1024, /* length of the zeroes; grows with the journal */
	ZERO_AHEAD = 32 * 1024 * 1024,
	ZERO_AHEAD_CHUNK_MAX = 256 * 1024, /* the sync of a block in the same file also waits for the chunk */
	ZERO_BLOCK_MAX = 64 * 1024,        /* for larger blocks, writing the zeroes takes longer than it saves */
};

/* ---- zeroes ahead of the journal: the first write to a part of a file is slower than later ones ---- */

static void zero_run(struct io_job *job)
{
	struct zero_job *z = CONTAINER_OF(job, struct zero_job, job);
	static const uint8_t zeroes[ZERO_PIECE];
	struct slice pieces[ZERO_PIECES];
	unsigned count = 0;
	for (uint64_t at = z->from; at < z->to; at += ZERO_PIECE)
		pieces[count++] = slice_of(zeroes, (size_t)u64_min(ZERO_PIECE, z->to - at));
	pace_work(&z->pace, LOG_WORK_ZEROING);
	z->result = io_file_write(z->file, z->from, pieces, count);
	z->sync_result = io_file_sync(z->file);
}

static void zero_erased(struct log *l, const struct zero_job *z)
{
	struct journal *j = &l->journal;
	struct slot *slot = journal_slot(l, z->use);
	if (z->result != OK) {
		j->erase_retry = io_now_ns(l->io) + SECONDS(1);
		return;
	}
	/* If the journal has reached this slot meanwhile, the slot stays marked until it is free again. */
	if (slot->written_to == z->to) slot->written_to = z->from;
	if (slot->written_to || j->use >= z->use) return;
	slot->needs_zeroing = false;
	l->erase.slots_zeroed++;
	diag_count(l->diag, COUNTER_log_slots_zeroed);
}

static void zero_done(struct io_job *job)
{
	struct zero_job *z = CONTAINER_OF(job, struct zero_job, job);
	struct log *l = z->log;
	pace_end(&z->pace);
	z->is_running = false;
	if (z->is_erasing) zero_erased(l, z);
	/* A full disk is no failure of the journal here, because the range contains nothing that is needed. A failed
	 * sync is fatal, whatever its error is: it may have consumed the error of a block in the same file (S17). */
	enum err e = z->sync_result != OK ? z->sync_result : z->result == ERR_NO_SPACE ? OK : z->result;
	if (e != OK && !l->is_dead) log_fail_stop(l, "journal: a slot could not be zeroed ahead: %s", err_text(e));
	journal_submit(l);
	log_job_done(l);
}

static void zero_submit(struct log *l)
{
	struct zero_job *z = &l->journal.zero;
	ASSERT(z->from <= z->to && z->to - z->from <= ZERO_CHUNK);
	pace_init(&z->pace, l);
	log_job(l, IO_POOL_DISK, &z->job);
}

/* Starts to write the next chunk of zeroes ahead of the journal. Returns true if none is due. */
static bool zero_ahead(struct log *l)
{
	struct journal *j = &l->journal;
	uint64_t first = journal_pos(l, 1, 0), ring = journal_pos(l, j->slot_count + 1, 0);
	/* A store with almost no data starts faster without zeroes. */
	if (journal_pos(l, j->use, j->next_at) < first + u64_min(ZERO_BEGIN, j->slot_bytes / 8)) return true;
	if (j->in_flight && j->block_bytes_mean > ZERO_BLOCK_MAX) return true;
	const struct block *b = j->open_block;
	uint64_t end = journal_pos(l, j->use, b ? b->offset + b->n : j->next_at), written = end - first;
	/* Leave a margin, so that the next block does not have to wait for the zeroes. The margin is small while little
	 * is written, because writes into it are slow. */
	uint64_t from = end + u64_min((b ? b->cap : 0) + j->block_bytes_target / 4, ZERO_MARGIN_MIN + 2 * written);
	j->zeroed_pos = u64_max(j->zeroed_pos, round_up(from, BLOCK_ALIGN));
	ASSERT(j->zeroed_pos >= first);
	uint64_t ahead = u64_min(ZERO_AHEAD_MIN + written / 4, u64_min(ZERO_AHEAD, j->slot_bytes / 2));
	if (j->zeroed_pos >= ring || j->zeroed_pos >= from + ahead) return true;
	uint64_t use = j->zeroed_pos / j->slot_bytes, at = j->zeroed_pos % j->slot_bytes;
	j->zero = (struct zero_job) {
		.job = { .run = zero_run, .done = zero_done },
		.log = l,
		.file = journal_slot(l, use)->file,
		.use = use,
		.from = at,
		.to = u64_min(at + u64_min(pacer_piece_bytes(l), ZERO_AHEAD_CHUNK_MAX), j->slot_bytes),
		.is_running = true,
	};
	j->zeroed_pos = journal_pos(l, use, j->zero.to);
	zero_submit(l);
	return false;
}

/* ---- slots that may contain data to be erased (S15) ---- */

void journal_mark_for_zeroing(struct log *l)
{
	struct journal *j = &l->journal;
	if (log_has_bug(l, FAULT_bug_s15_slots_kept)) return;
	for (uint32_t k = 0; k < j->slot_count; k++) j->slots[k].needs_zeroing |= j->slots[k].written_to > 0;
	/* Entries that were committed without this replica may still have to be written here. */
	for (uint64_t use = journal_last_use(l), n = 0; use > 0 && n < 2; use--, n++)
		journal_slot(l, use)->needs_zeroing = true;
}

bool journal_needs_zeroing(const struct log *l)
{
	for (uint32_t k = 0; k < l->journal.slot_count; k++)
		if (l->journal.slots[k].needs_zeroing) return true;
	return false;
}

/* Returns the last use of the free slot that is to be zeroed next, or 0 if there is none. Of the marked free slots,
 * it is the one that the journal reuses last. */
static uint64_t zeroing_use(const struct log *l)
{
	const struct journal *j = &l->journal;
	uint64_t lowest = j->use >= j->slot_count ? j->use - j->slot_count + 1 : 1;
	for (uint64_t use = j->oldest_use; use-- > lowest;)
		if (journal_slot(l, use)->needs_zeroing) return use;
	return 0;
}

bool journal_can_zero(const struct log *l) { return zeroing_use(l) != 0; }

/* Writes zeroes over the next chunk of a marked slot. It proceeds from the end of the slot to its start, so that
 * written_to always marks the part that is left to do. */
static void zero_marked_slot(struct log *l)
{
	struct journal *j = &l->journal;
	uint64_t use = zeroing_use(l);
	if (use == 0 || (j->erase_retry && io_now_ns(l->io) < j->erase_retry)) return;
	struct slot *slot = journal_slot(l, use);
	j->erase_retry = 0;
	uint64_t bytes =
		pacer_is_overdue(l, l->erase.begun_ns) ? ZERO_CHUNK : u64_min(pacer_piece_bytes(l), ZERO_CHUNK);
	j->zero = (struct zero_job) {
		.job = { .run = zero_run, .done = zero_done },
		.log = l,
		.file = slot->file,
		.use = use + j->slot_count, /* the next use: its blocks wait for the zeroes */
		.from = saturating_sub(slot->written_to, bytes),
		.to = slot->written_to,
		.is_running = true,
		.is_erasing = true,
	};
	zero_submit(l);
}

void zero_step(struct log *l)
{
	if (l->journal.zero.is_running || l->is_closing || l->is_dead) return;
	if (zero_ahead(l)) zero_marked_slot(l);
}
