/* SPDX-License-Identifier: Apache-2.0 */
/* journal_write — writes sealed blocks and then completes the requests that wait for them.
 *
 * Only one block is in flight at a time (S1), so a readable block proves that all earlier blocks were durable.
 *
 * A block is submitted as soon as the previous one is durable, with two exceptions. On a slow disk it may be held for the
 * clients that were just answered (group_commit.h). And entries that are acknowledged early would keep the disk syncing
 * without a pause, and its thread would compete with the loop. So their blocks begin LOG_LINGER_MS apart, and after the
 * turn that sends the replies. Another timer writes the closing block when the journal has been idle for a while. */
#include "log_internal.h"
#include "thebes/io_inode.h"

enum { CLOSING_MS = 50, AGAIN_MS = 500 };

static void req_ready(struct log *l, struct log_req *req)
{
	list_push_back(&l->journal.ready, &req->link);
	io_defer(l->io, &l->journal.ready_task);
}

static void reqs_done(struct list *reqs)
{
	for (struct list *node; (node = list_pop_front(reqs)) != NULL;) {
		struct log_req *req = CONTAINER_OF(node, struct log_req, link);
		req->done(req);
	}
}

static void journal_ready(struct io_task *t)
{
	struct journal *j = CONTAINER_OF(t, struct journal, ready_task);
	struct list reqs;
	list_init(&reqs);
	list_splice_back(&reqs, &j->ready);
	reqs_done(&reqs);
}

static struct block *journal_last(const struct journal *j)
{
	if (j->open_block) return j->open_block;
	if (!list_is_empty(&j->waiting)) return CONTAINER_OF(j->waiting.prev, struct block, link_by_order);
	return j->in_flight ? j->in_flight : j->unsynced;
}

void journal_wait(struct log *l, struct log_req *req)
{
	if (!req || !req->done) return;
	struct block *b = journal_last(&l->journal);
	if (!b) {
		req_ready(l, req);
		return;
	}
	list_push_back(&b->reqs, &req->link);
	b->has_patient_req |= req->is_patient;
	b->has_urgent_req |= !req->is_patient;
}

uint64_t journal_last_number(const struct log *l) { return l->journal.next_number - 1; }

bool journal_is_busy(const struct log *l)
{
	const struct journal *j = &l->journal;
	return journal_last(j) || j->zero.is_running || !list_is_empty(&j->ready);
}

/* The folder is made again only if the slot was deleted with it. One that was moved or hidden may come back. */
static enum err slot_create_file(struct io *io, const struct journal_job *w, const char *path, struct io_file **out)
{
	const struct journal_place *place = &w->log->place;
	struct io_inode old;
	enum err e = OK;
	if (io_file_inode(w->file, &old) == OK && old.is_unlinked) {
		e = io_dir_make(io, place->dir);
		if (e == OK || e == ERR_EXISTS) e = io_dir_sync(io, place->root);
	}
	return e == OK ? io_file_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, out) : e;
}

/* Restores the file of a slot before a new use begins. The file may have been truncated or unlinked while the slot was
 * free. Nothing was lost with it, but the blocks of the new use would be. */
static enum err slot_restore_file(struct io *io, struct journal_job *w)
{
	const struct log *l = w->log;
	struct io_file *f = NULL;
	struct buf path = { 0 };
	uint64_t bytes = 0, whole = l->identity.slot_bytes;
	(void)journal_slot_path(l, (uint32_t)((w->block->use - 1) % l->identity.slot_count), &path);
	enum err e = io_file_open(io, buf_str(&path), IO_OPEN_READ | IO_OPEN_WRITE, &f);
	bool is_gone = e == ERR_NOT_FOUND;
	if (is_gone) e = slot_create_file(io, w, buf_str(&path), &f);
	if (e == OK) e = io_file_size(f, &bytes);
	/* If the disk is full, slot_extend reports it. */
	w->is_short |= e == OK && bytes < whole;
	if (e == OK && bytes < whole) e = io_file_allocate(f, bytes, whole - bytes);
	if (e == ERR_NO_SPACE) e = OK;
	if (e == OK && is_gone) e = io_dir_sync(io, l->place.dir);
	if (e == OK && is_gone) {
		w->file = w->new_file = f;
	} else {
		io_file_close(f);
		if (is_gone && e != ERR_CRASHED)
			(void)io_path_unlink(io, buf_str(&path)); /* the next use of the slot creates it */
	}
	buf_deinit(&path);
	return e == ERR_CRASHED ? e : OK; /* after other errors the open file is used */
}

/* Makes a short slot reach beyond the block, before the block or its slot summary is written. A start takes a file that ends
 * at or in its last block for one that has lost data (S4), and a full disk must not look like that. */
static enum err slot_extend(struct journal_job *w)
{
	const uint64_t whole = w->log->identity.slot_bytes;
	const uint64_t need = u64_min(w->block->offset + w->block->bytes + BLOCK_ALIGN, whole);
	uint64_t bytes = 0;
	enum err e = io_file_size(w->file, &bytes);
	if (e == OK && bytes < need) e = io_file_allocate(w->file, bytes, need - bytes);
	if (e == OK) e = io_file_sync(w->file);
	if (e == OK) w->is_short = u64_max(bytes, need) < whole;
	return e;
}

/* Replaces the file of a slot with the one that slot_restore_file created. Runs on the loop thread. */
static void slot_replace_file(struct log *l, struct journal_job *w)
{
	struct slot *slot = journal_slot(l, w->block->use);
	if (!w->new_file) return;
	diag_line(l->diag, DIAG_WARN, "the file %s/%02u was missing and is created again: nothing in it was needed",
		l->place.dir, (unsigned)((w->block->use - 1) % l->identity.slot_count));
	io_file_close(slot->old_file);
	slot->old_file = slot->file;
	slot->file = w->new_file;
	w->new_file = NULL;
}

/* Computes the checksums of a block, writes and syncs it. Its slot summary, if any, is made durable first. Runs on a worker. */
static void journal_run(struct io_job *job)
{
	struct journal_job *w = CONTAINER_OF(job, struct journal_job, job);
	struct block *b = w->block;
	uint32_t seed = block_seed(&w->key, b->offset);
	uint32_t lists = block_list_bytes(b->groups_count) + block_list_bytes(b->previous_count);
	struct block_head h = {
		.level = w->level,
		.flags = b->flags,
		.use = b->use,
		.number = b->number,
		.offset = b->offset,
		.chain = w->chain_before,
		.groups_count = b->groups_count,
		.previous_count = b->previous_count,
		.body_bytes = b->body_bytes,
		.crc_body = crc32c(seed, b->p + BLOCK_HEAD_BYTES, b->body_bytes),
		.crc_lists = crc32c(seed, b->p + b->n, lists),
	};
	block_head_encode(&w->key, &h, b->p);
	w->chain = block_chain(&h);
	struct slice v = slice_of(b->p, b->bytes), summary = slice_of(b->summary, SUMMARY_BYTES);
	uint64_t begun_ns = io_now_precise_ns(job->io);
	w->result = w->begins ? slot_restore_file(job->io, w) : OK;
	if (w->result == OK && w->is_short) w->result = slot_extend(w);
	if (w->result == OK && b->summary) w->result = io_file_write(w->summary_file, 0, &summary, 1);
	if (w->result == OK && b->summary) w->result = io_file_sync(w->summary_file);
	if (w->result == OK) w->result = io_file_write(w->file, b->offset, &v, 1);
	uint64_t written_ns = io_now_precise_ns(job->io);
	if (w->result == OK && !w->is_unsynced) w->result = io_file_sync(w->file);
	w->times = (struct block_times) { written_ns - begun_ns, io_now_precise_ns(job->io) - written_ns };
}

static void journal_done(struct io_job *job);
static void block_durable(struct log *l, struct block *b, struct list *reqs);

/* Returns true while zeroes are being written to bytes of this block. The block has to wait until that ends. Slots are
 * compared, not uses: the journal may leave a slot early, and return to it before the zeroes are written. */
static bool journal_is_zeroing(const struct log *l, const struct block *b)
{
	const struct zero_job *z = &l->journal.zero;
	if (!z->is_running || journal_slot(l, z->use) != journal_slot(l, b->use)) return false;
	return z->from < b->offset + b->bytes && b->offset < z->to;
}

static void slot_note_written(const struct log *l, const struct block *b)
{
	struct slot *slot = journal_slot(l, b->use);
	slot->written_to = u64_max(slot->written_to, b->offset + b->bytes);
}

static void block_write(struct log *l, struct block *b)
{
	struct journal *j = &l->journal;
	j->job = (struct journal_job) {
		.job = { .run = journal_run, .done = journal_done },
		.log = l,
		.key = journal_key(l, b->use),
		.file = journal_slot(l, b->use)->file,
		.summary_file = j->summary_file,
		.begins = b->offset == 0,
		.is_short = journal_slot(l, b->use)->is_short,
		.level = (uint16_t)l->identity.id.format_level,
		.block = b,
		.chain_before = j->chain,
		.started_ns = io_now_precise_ns(l->io),
		.is_unsynced = log_has_bug(l, FAULT_bug_s1_two_in_flight) && !j->unsynced,
	};
	log_job(l, IO_POOL_JOURNAL, &j->job.job);
}

static void block_submit(struct log *l, struct block *b)
{
	struct journal *j = &l->journal;
	ASSERT(!j->in_flight && b->bytes > 0);
	ASSERT(b->number == j->durable_number + (j->unsynced ? 2 : 1));
	list_remove(&b->link_by_order);
	j->in_flight = b;
	if (!pacer_follows_stall(l)) j->block_bytes_mean = (3 * j->block_bytes_mean + b->bytes) / 4;
	slot_note_written(l, b);
	j->submitted_ns = io_now_ns(l->io);
	io_timer_stop(l->io, &j->idle);
	io_timer_stop(l->io, &j->linger_timer);
	io_timer_stop(l->io, &j->hold_timer);
	group_commit_block_submitted(&j->group_commit, b->record_count);
	block_write(l, b);
}

enum err journal_write_now(struct log *l)
{
	struct journal *j = &l->journal;
	ASSERT(!j->in_flight && !j->zero.is_running);
	(void)journal_open_block(l, 0);
	journal_seal(l);
	enum err e = OK;
	for (struct list *node; e == OK && (node = list_pop_front(&j->waiting)) != NULL;) {
		struct block *b = CONTAINER_OF(node, struct block, link_by_order);
		struct journal_job w = {
			.job.io = l->io,
			.log = l,
			.is_short = journal_slot(l, b->use)->is_short,
			.key = journal_key(l, b->use),
			.file = journal_slot(l, b->use)->file,
			.summary_file = j->summary_file,
			.block = b,
			.chain_before = j->chain,
		};
		slot_note_written(l, b);
		journal_run(&w.job);
		e = w.result;
		if (e == ERR_NO_SPACE) list_push_front(&j->waiting, &b->link_by_order);
		if (e != OK) break;
		j->chain = w.chain;
		struct list nobody;
		list_init(&nobody);
		block_durable(l, b, &nobody);
		ASSERT(list_is_empty(&nobody));
	}
	return e;
}

static void journal_submit_now(struct log *l)
{
	struct journal *j = &l->journal;
	if (j->in_flight || l->is_dead) return;
	if (list_is_empty(&j->waiting) && j->open_block) journal_seal(l);
	struct list *node = list_first(&j->waiting);
	if (!node) return;
	struct block *b = CONTAINER_OF(node, struct block, link_by_order);
	if (!journal_is_zeroing(l, b)) block_submit(l, b);
}

static void journal_linger_ended(struct io_timer *t)
{
	journal_submit_now(CONTAINER_OF(t, struct log, journal.linger_timer));
}

static void journal_hold_ended(struct io_timer *t)
{
	struct log *l = CONTAINER_OF(t, struct log, journal.hold_timer);
	diag_count(l->diag, COUNTER_log_holds_expired);
	journal_submit_now(l);
}

/* Returns true if the open block waits for further records. A timer then submits it at the latest. */
static bool journal_holds_block(struct log *l)
{
	struct journal *j = &l->journal;
	const struct block *b = j->open_block;
	if (!j->group_commit.until_ns || !b || !b->has_urgent_req || !list_is_empty(&j->waiting)) return false;

	const uint64_t hold_ns = group_commit_hold(&j->group_commit, b->record_count, io_now_ns(l->io));
	if (hold_ns && !io_timer_is_armed(&j->hold_timer)) {
		diag_count(l->diag, COUNTER_log_blocks_held);
		io_timer_start_precise(l->io, &j->hold_timer, hold_ns);
	}
	return hold_ns > 0;
}

/* Notifies group_commit of the block that has become durable. */
static void journal_expect_clients(struct log *l, const struct block *done, struct block_times times)
{
	struct journal *j = &l->journal;
	const struct block *open = j->open_block;
	const bool has_answered = done->has_urgent_req && list_is_empty(&j->waiting);

	const struct group_commit_load load = {
		/* The mean follows a disk that has become faster only slowly. */
		.sync_ns = u64_min(l->pacer.usual_ns, times.write_ns + times.sync_ns),
		.done_records = has_answered ? done->record_count : 0,
		.open_records = open ? open->record_count : 0,
		.bytes = (uint64_t)done->body_bytes + (open ? open->n : 0),
	};
	group_commit_block_done(&j->group_commit, &load, io_now_ns(l->io));
}

void journal_submit(struct log *l)
{
	struct journal *j = &l->journal;
	const struct block *b = j->open_block;
	if (j->in_flight || l->is_dead || journal_holds_block(l)) return;
	if (!b || !b->has_patient_req || b->has_urgent_req || !list_is_empty(&j->waiting)) {
		journal_submit_now(l);
		return;
	}

	const uint64_t due_ns = j->submitted_ns + MILLIS(LOG_LINGER_MS), now_ns = io_now_ns(l->io);
	if (!io_timer_is_armed(&j->linger_timer))
		io_timer_start(l->io, &j->linger_timer, due_ns > now_ns ? due_ns - now_ns : 0);
}

/* Advances durable_index over the entries that lie before the end of the durable journal. Entries that were moved were
 * durable before. */
static void log_group_advance_durable(struct log *l, struct log_group *g)
{
	while (g->durable_index < g->last_index) {
		const struct entry_location *r = locations_at(&g->locations, g->durable_index + 1);
		if (journal_pos(l, r->use, location_offset(r)) >= l->journal.durable_pos) break;
		g->durable_index++;
	}
}

static void block_durable(struct log *l, struct block *b, struct list *reqs)
{
	struct journal *j = &l->journal;
	ASSERT(b->number == j->durable_number + 1);
	j->durable_number = b->number;
	j->durable_pos = journal_pos(l, b->use, b->offset + b->bytes);
	b->is_durable = true;
	for (uint32_t i = 0; i < b->touched_count; i++)
		if (b->touched[i]) log_group_advance_durable(l, b->touched[i]);
	mem_free(b->touched);
	b->touched = NULL;
	b->touched_count = b->touched_cap = 0;
	list_splice_back(reqs, &b->reqs);
}

/* Returns true if the disk was full, and starts the timer that writes the block again.
 *
 * Slots are allocated in advance, but a copy-on-write file system (btrfs, ZFS) also needs space to replace old blocks.
 * Nothing in the block was acknowledged as synced, and all of its bytes are in memory. The same bytes are written again until
 * there is space. Publishes are refused meanwhile. */
static bool journal_stalls(struct log *l, const struct journal_job *w)
{
	struct journal *j = &l->journal;
	bool is_full = w->result == ERR_NO_SPACE;
	if (is_full && !j->is_stalled)
		diag_line(l->diag, DIAG_ERROR,
			"the disk of %s is full: the journal cannot be written. Publishes are refused until there is "
			"room; "
			"free some, nothing has to be restarted",
			l->place.root);
	if (j->is_stalled && w->result == OK)
		diag_line(l->diag, DIAG_INFO, "the journal in %s is written again", l->place.root);
	j->is_stalled = is_full;
	if (is_full) io_timer_start(l->io, &j->retry, MILLIS(AGAIN_MS));
	return is_full;
}

static void journal_write_again(struct io_timer *t)
{
	struct log *l = CONTAINER_OF(t, struct log, journal.retry);
	if (!l->is_dead) block_write(l, l->journal.in_flight);
}

static bool journal_failed(struct log *l, const struct journal_job *w)
{
	if (w->result == OK) return false;
	if (log_has_bug(l, FAULT_bug_s17_ignore_sync)) return false;
	log_fail_stop(l, "journal: block %llu at use %llu offset %llu was not made durable: %s",
		(unsigned long long)w->block->number, (unsigned long long)w->block->use,
		(unsigned long long)w->block->offset, err_text(w->result));
	return true;
}

static void journal_done(struct io_job *job)
{
	struct journal_job *w = CONTAINER_OF(job, struct journal_job, job);
	struct log *l = w->log;
	struct journal *j = &l->journal;
	struct list reqs;
	list_init(&reqs);
	struct block *b = w->block;
	slot_replace_file(l, w);
	journal_slot(l, b->use)->is_short = w->is_short;
	if (l->is_dead || journal_stalls(l, w) || journal_failed(l, w)) {
		log_job_done(l);
		return;
	}
	ASSERT(j->in_flight == b);
	pacer_block_done(l, b->bytes, w->times);
	pack_jobs_block_done(l, b->bytes, w->times);
	j->in_flight = NULL;
	j->chain = w->chain;
	diag_count(l->diag, COUNTER_log_blocks);
	diag_add(l->diag, COUNTER_log_block_bytes, b->bytes);
	diag_measure(l->diag, HISTOGRAM_log_commit, io_now_precise_ns(l->io) - w->started_ns);
	if (w->is_unsynced) {
		j->unsynced = b;
		(void)journal_open_block(l, 0);
	} else {
		struct block *before = j->unsynced;
		j->unsynced = NULL;
		if (before) block_durable(l, before, &reqs);
		block_durable(l, b, &reqs);
	}
	journal_expect_clients(l, b, w->times);
	/* Submit the next block before the callbacks run, so that the disk does not wait for them. */
	journal_submit(l);
	pacer_resume_next(l);
	if (!journal_last(j) && !j->is_closing_last) io_timer_start(l->io, &j->idle, MILLIS(CLOSING_MS));
	reqs_done(&reqs);
	log_job_done(l);
}

/* ---- the closing block: gives the last block a successor (S6) ---- */

bool journal_close_tail(struct log *l)
{
	struct journal *j = &l->journal;
	if (l->is_dead || journal_last(j) || j->is_closing_last) return false;
	/* A closing block does not begin a slot or use reserved space: the next block is a successor too. */
	if (j->next_at + BLOCK_HEAD_BYTES + journal_lists_bytes_max(l) > j->slot_bytes) return false;
	if (log_admit(l, LOG_ADMIT_RESERVED, BLOCK_ALIGN) != OK) return false;
	journal_open_block(l, 0)->flags |= BLOCK_CLOSING;
	journal_submit(l);
	return true;
}

static void journal_idle(struct io_timer *t)
{
	struct log *l = CONTAINER_OF(t, struct log, journal.idle);
	(void)journal_close_tail(l);
}

void journal_write_init(struct journal *j)
{
	list_init(&j->waiting);
	list_init(&j->ready);
	j->ready_task.run = journal_ready;
	j->idle.fire = journal_idle;
	j->retry.fire = journal_write_again;
	j->linger_timer.fire = journal_linger_ended;
	j->hold_timer.fire = journal_hold_ended;
}

void journal_write_deinit(struct log *l)
{
	io_timer_stop(l->io, &l->journal.idle);
	io_timer_stop(l->io, &l->journal.retry);
	io_timer_stop(l->io, &l->journal.linger_timer);
	io_timer_stop(l->io, &l->journal.hold_timer);
}
