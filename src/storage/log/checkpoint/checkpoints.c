/* SPDX-License-Identifier: Apache-2.0 */
/* checkpoints — the loop's part of a checkpoint (docs/internals/storage.md#checkpoint). A checkpoint copies full
 * slots to segments, so that the slots can be written again.
 *
 *   idle ──> examine: examine.c, selects entries in slices over several turns, and captures the owners' state
 *                     (capture_spool.c)
 *        ──> sync: waits until everything that was captured is durable on this node (S13)
 *        ──> work: checkpoint.c, on the checkpoint worker
 *        ──> record: appends entries that are not applied to the journal again (S12), followed by CHECKPOINT
 *        ──> idle: when CHECKPOINT is durable, the slots of the *previous* checkpoint are free (S13)
 *
 * A checkpoint that fails for lack of space is abandoned and tried again later. The next one overwrites its files
 * (S16). */
#include "checkpoint/checkpoint.h"
#include "checkpoint/relocation.h"

enum { RETRY_MS = 500, TURNS_MAX = 4 };
enum { USE_PLAIN_SLOTS_MAX = 5 }; /* packed JSON fills a slot at about this ratio */

static struct checkpoints *checkpoints_of(struct log *l) { return &l->checkpoints; }

/* ---- which uses can be checkpointed, and how much at once ---- */

/* Is called in every turn, so the groups are searched only after a start or an install. */
static bool any_group_is_installed(struct log *l)
{
	for (uint32_t i = 0; !l->has_no_installed && i < l->groups_count; i++)
		if (l->groups[i]->is_installed) return true;
	l->has_no_installed = true;
	return false;
}

/* Returns true if a checkpoint without entries would free slots: those that an earlier checkpoint copied. */
static bool has_uses_to_free(const struct log *l)
{
	const struct journal *j = &l->journal;
	return j->use >= 3 && u64_min(l->checkpoints.checkpointed_use, j->use - 2) >= j->oldest_use;
}

bool checkpoints_lack_slots(const struct log *l)
{
	const struct journal *j = &l->journal;
	if (journal_free_slots(l) <= 1) return true;
	return !journal_has_space(l, l->unapplied_bytes + (j->slot_count - 2) * j->slot_bytes / 2, 1);
}

/* Returns true if checkpoints should stop moving entries: a journal full of entries that are never applied must not
 * be copied forever. They do not stop while the journal has no space for a vote, because nothing would start them
 * again. After TURNS_MAX passes through all slots they stop in any case. */
static bool relocates_without_gain(const struct log *l)
{
	unsigned checkpoint_count = l->checkpoints.moves_in_row, count = l->journal.slot_count;
	if (checkpoint_count < count) return false;
	return checkpoint_count >= TURNS_MAX * count ||
	       log_admit(l, LOG_ADMIT_RESERVED, 2 * (uint64_t)BLOCK_ALIGN) == OK;
}

/* Returns the last use that is full and not deferred. A journal without room first frees the slots that are copied. */
static uint64_t checkpoints_due_use(const struct log *l)
{
	const uint64_t held = l->checkpoints.checkpointed_use, full = checkpoints_full_use(l);
	const uint32_t deferred = full > held ? deferral_slots(l) : 0;
	if (deferred == 0 || !(has_uses_to_free(l) || deferral_has_room(l))) return full;

	const uint64_t requested = u64_min(full, l->checkpoints.deferral.requested_use);
	return u64_max(u64_max(held, requested), saturating_sub(full, (uint64_t)deferred));
}

/* Returns the last use that a checkpoint copies now, or checkpointed_use if it copies none. Slots with few unapplied
 * entries are taken at once. A slot with many is taken if the journal is short of slots and no slot is waiting to be
 * freed. */
static uint64_t checkpoint_use(const struct log *l)
{
	uint64_t held = l->checkpoints.checkpointed_use, full = checkpoints_due_use(l), use = held, bytes = 0;
	if (full > held && l->checkpoints.is_requested && relocation_fits_with_spare(l, full)) return full;
	for (uint64_t u = held + 1; u <= full; u++) {
		bytes += journal_slot(l, u)->unapplied_bytes;
		/* Admission keeps space for the entries that move out of the next slot (relocation_admits). More
		 * slots are taken only if one more block fits, for a doubt that may be recorded meanwhile. */
		unsigned unasked = u > held + 1;
		if (bytes <= (u - held) * (l->journal.slot_bytes / 4) && relocation_fits(l, u, 0, unasked)) use = u;
	}
	if (use > held || full <= held || has_uses_to_free(l) || !checkpoints_lack_slots(l)) return use;
	if (relocates_without_gain(l)) return held;
	return relocation_frees_space(l, full) && relocation_fits(l, held + 1, 0, 0) ? held + 1 : held;
}

static bool checkpoint_is_requested(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	if (!t->is_requested) return false;
	if (t->requested_number == 0) {
		(void)journal_rotate(l);
		t->requested_number = journal_last_number(l);
	}
	return l->journal.durable_number >= t->requested_number;
}

static bool is_due(struct log *l)
{
	if (l->checkpoints.is_stopped) return false;
	if (l->is_closing) return checkpoint_is_requested(l) || !list_is_empty(&l->installs);
	bool is_requested = checkpoint_is_requested(l); /* may rotate */
	if (is_requested || checkpoint_use(l) > l->checkpoints.checkpointed_use || any_group_is_installed(l))
		return true;
	bool frees = checkpoints_lack_slots(l) && has_uses_to_free(l) &&
		     relocation_fits(l, l->checkpoints.checkpointed_use, 0, 0);
	return frees || rewrite_is_ready(l, NULL) || compact_needs_checkpoint(l);
}

/* ---- begin ---- */

static void checkpoint_begin(struct log *l, uint64_t use)
{
	struct checkpoints *t = checkpoints_of(l);
	ASSERT(t->phase == CHECKPOINT_IDLE && !t->checkpoint);
	struct checkpoint *r = NEW(struct checkpoint);
	r->log = l;
	r->number = t->checkpoint_next;
	r->begun_ns = io_now_ns(l->io);
	r->use = use;
	r->spooling = (struct capture_spool) { .spool = log_spool(l), .is_allowed = !t->avoids_spool };
	list_init(&r->reqs);
	if (t->is_requested) {
		list_splice_back(&r->reqs, &t->requests);
		t->is_requested = false;
		t->requested_number = 0;
		t->deferral.requested_use = l->journal.use - 1;
	}
	t->checkpoint = r;
	t->phase = CHECKPOINT_EXAMINE;
	t->compact.needs_checkpoint = false;
	state_space_checkpoint_begins(l);
	r->moves_bytes = relocation_bytes(l, use);
	if (r->moves_bytes) t->moves_in_row++;
	if (use > t->checkpointed_use && checkpoints_due_use(l) < checkpoints_full_use(l))
		diag_count(l->diag, COUNTER_log_rounds_deferred);
	diag_trace(l->diag, "log checkpoint", r->number, r->use, t->checkpointed_use);
}

/* ---- groups that are deleted, and owners that are detached ---- */

static struct checkpoint_group *checkpoint_find(const struct checkpoint *r, const struct log_group *g)
{
	for (uint32_t i = 0; i < r->groups.count; i++)
		if (r->groups.items[i]->g == g) return r->groups.items[i];
	return NULL;
}

void checkpoints_forget_group(struct log *l, struct log_group *g)
{
	struct checkpoint *r = l->checkpoints.checkpoint;
	rewrite_forget_group(l, g);
	if (!r) return;
	if (l->checkpoints.phase == CHECKPOINT_EXAMINE) checkpoint_drop_unfinished(r, g);
	struct checkpoint_group *rg = checkpoint_find(r, g);
	if (rg) rg->g = NULL;
}

void checkpoints_forget_owner(struct log *l, struct log_group *g)
{
	struct checkpoint *r = l->checkpoints.checkpoint;
	rewrite_forget_group(l, g);
	if (!r) return;
	if (l->checkpoints.phase == CHECKPOINT_EXAMINE) checkpoint_drop_unfinished(r, g);
	struct checkpoint_group *rg = checkpoint_find(r, g);
	if (rg) rg->is_notified = false;
}

/* ---- work ---- */

static void checkpoint_done(struct io_job *job);

/* Removes groups that were deleted or got another generation meanwhile. */
static void checkpoint_prune(struct checkpoint *r)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < r->groups.count; i++) {
		struct checkpoint_group *rg = r->groups.items[i];
		if (rg->g && rg->g->generation == rg->place.generation && rg->is_installed == rg->g->is_installed)
			r->groups.items[kept++] = rg;
		else
			checkpoint_group_free(rg);
	}
	r->groups.count = kept;
}

static void checkpoint_take_drops(struct checkpoint *r)
{
	struct log *l = r->log;
	LIST_EACH (node, &l->checkpoints.pending_unlinks) {
		struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (!v->needs_drop || l->journal.durable_number < v->after_block) continue;
		v->dropped_in = r->number;
		array_push(&r->drops, v->group);
	}
}

static void checkpoint_work(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	struct checkpoint *r = t->checkpoint;
	checkpoint_prune(r);
	checkpoint_take_drops(r);
	r->slot_count = l->journal.slot_count;
	r->files = fetch_files(l);
	struct buf groups_dir = { 0 };
	buf_printf(&groups_dir, "%s/groups", l->options.dir);
	r->groups_dir = mem_strdup(buf_str(&groups_dir));
	buf_deinit(&groups_dir);
	r->state = l->state;
	r->encryption = l->encryption;
	r->state_copy = &l->state_copy;
	r->segment_bytes_max = l->options.segment_bytes_max;
	pace_init(&r->pace, l);
	r->job = (struct io_job) { .run = checkpoint_run, .done = checkpoint_done };
	t->phase = CHECKPOINT_WORK;
	log_job(l, IO_POOL_CHECKPOINT, &r->job);
}

/* ---- after the work ---- */

static void checkpoints_retry(struct io_timer *timer)
{
	struct checkpoints *t = CONTAINER_OF(timer, struct checkpoints, retry);
	checkpoints_step(CONTAINER_OF(t, struct log, checkpoints));
}

/* Completes the requests for a checkpoint and gives up installs: a log that is closing does not wait for space. */
static void checkpoints_abandon_requests(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	install_abandon_all(l);
	t->is_requested = false;
	while (!list_is_empty(&t->requests)) {
		struct log_req *req = CONTAINER_OF(list_pop_front(&t->requests), struct log_req, link);
		req->done(req);
	}
}

/* Discards the checkpoint and its results. The next one begins after RETRY_MS at the earliest. */
static void checkpoint_undo(struct log *l, struct checkpoint *r)
{
	struct checkpoints *t = checkpoints_of(l);
	diag_count(l->diag, COUNTER_log_rounds_failed);
	if (!list_is_empty(&r->reqs)) {
		list_splice_back(&t->requests, &r->reqs);
		t->is_requested = true;
		t->requested_number = journal_last_number(l);
	}
	if (l->is_closing) checkpoints_abandon_requests(l);
	LIST_EACH (node, &t->pending_unlinks) CONTAINER_OF(node, struct pending_unlink, link)->dropped_in = 0;
	t->lacked_space = r->result == ERR_NO_SPACE;
	checkpoint_free(r);
	t->checkpoint = NULL;
	t->phase = CHECKPOINT_IDLE;
	io_timer_start(l->io, &t->retry, MILLIS(RETRY_MS));
}

/* Returns true if the checkpoint may succeed without its spool, which it could not read, or whose space it lacked. */
static bool checkpoint_failed_by_spool(const struct checkpoint *r)
{
	return r->spooling.counted_bytes && (r->result == ERR_NO_SPACE || r->result == ERR_CANCELLED);
}

/* The next checkpoint captures the changes again, or finds the damage in the state of an install. */
static void checkpoint_abandon_unread(struct log *l, struct checkpoint *r)
{
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < r->groups.count; i++) e = r->groups.items[i]->file.error;
	diag_line(l->diag, DIAG_WARN,
		"log checkpoint %llu abandoned, tried again soon: a file with its changes cannot be read: %s",
		(unsigned long long)r->number, err_text(e));
	checkpoint_undo(l, r);
}

static void checkpoint_abandon(struct log *l, struct checkpoint *r)
{
	l->checkpoints.avoids_spool |= checkpoint_failed_by_spool(r);
	if (r->result == ERR_CANCELLED) {
		checkpoint_abandon_unread(l, r);
		return;
	}
	bool is_space = r->result == ERR_NO_SPACE || r->result == ERR_FILES || r->result == ERR_NO_MEMORY;
	/* Both files of the state store are damaged. Streams continue as long as the journal has space. */
	bool is_state_lost = r->is_state_failure && r->result == ERR_CORRUPT;
	if (is_state_lost) {
		l->checkpoints.is_stopped = true;
		checkpoint_undo(l, r);
		return;
	}
	/* A file or directory has changed its owner, or was removed while the checkpoint wrote. In that case the next
	 * checkpoint determines the loss. */
	bool is_name = r->result == ERR_ACCESS || (segment_is_lost(r->result) && r->result != ERR_IO);
	/* S17: after a failed sync no written data can be trusted. Other errors cannot be distinguished from a
	 * failed sync. */
	if ((!is_space && !is_name) || log_has_bug(l, FAULT_bug_s16_no_space_fatal)) {
		log_fail_stop(l, "checkpoint %llu could not %s: %s", (unsigned long long)r->number,
			r->is_state_failure ? "commit the state" : "write segments", err_text(r->result));
		return;
	}
	diag_line(l->diag, DIAG_WARN, "log checkpoint %llu abandoned, tried again soon: %s",
		(unsigned long long)r->number, err_text(r->result));
	checkpoint_undo(l, r);
}

/* Puts the group in doubt if the worker has found damage that is not excused. */
static void checkpoint_group_report(const struct checkpoint_group *rg)
{
	const struct checkpoint_damage *d = &rg->damage;
	const struct segment_range in_slots = checkpoint_range_join(d->in_copies, d->in_unapplied),
				   bad = checkpoint_range_join(in_slots, d->in_segment);
	const char *what = !d->in_segment.from ? "damaged in the journal"
			   : in_slots.from     ? "damaged in the journal and in a segment"
					       : "damaged in a segment";
	if (bad.from) log_group_damaged(rg->g, bad, what);
}

static bool checkpoint_group_is_current(const struct checkpoint_group *rg)
{
	return rg->g && rg->g->generation == rg->place.generation;
}

/* Clears the damage to the copied entries if it is dead (S27). */
static void checkpoint_group_excuse_copies(struct checkpoint_group *rg)
{
	struct checkpoint_damage *d = &rg->damage;
	if (!d->in_copies.from || rg->is_in_doubt || !checkpoint_group_is_current(rg)) return;
	for (uint32_t i = 0; i < d->copies.count; i++)
		if (!damage_in_journal_is_dead(rg->g, d->copies.items[i].index, buf_slice(&d->intact))) return;

	diag_count(rg->g->log->diag, COUNTER_log_reads_damaged);
	diag_line(rg->g->log->diag, DIAG_WARN,
		"log %s: entries %llu..%llu are damaged in the journal, outside of the messages that are stored. "
		"Nothing "
		"is lost",
		rg->g->label, (unsigned long long)d->in_copies.from, (unsigned long long)d->in_copies.to);
	d->in_copies = (struct segment_range) { 0 };
}

/* Lets the worker commit if all damage that has stopped it is dead. Returns true then. */
static bool checkpoint_resume(struct log *l, struct checkpoint *r)
{
	if (r->result != OK || !r->has_found_damage) return false;
	r->has_found_damage = false;
	for (uint32_t i = 0; i < r->groups.count; i++) {
		checkpoint_group_excuse_copies(r->groups.items[i]);
		r->has_found_damage |= r->groups.items[i]->damage.in_copies.from && !r->groups.items[i]->is_in_doubt;
	}
	if (r->has_found_damage) return false;

	pace_init(&r->pace, l);
	r->job = (struct io_job) { .run = checkpoint_run_commit, .done = checkpoint_done };
	log_job(l, IO_POOL_CHECKPOINT, &r->job);
	return true;
}

/* S7: records the doubt about entries that can no longer be copied. The next checkpoint leaves them out, and begins
 * when the doubt is durable. Otherwise a crash between the commit of its state and the record of the doubt would
 * lose them silently. */
static void checkpoint_doubt(struct log *l, struct checkpoint *r)
{
	for (uint32_t i = 0; i < r->groups.count && !l->is_dead; i++) {
		struct checkpoint_group *rg = r->groups.items[i];
		/* Damage to a segment alone is judged by the next checkpoint, which finds it again. */
		const uint64_t from = checkpoint_range_join(rg->damage.in_copies, rg->damage.in_unapplied).from;
		if (from && checkpoint_group_is_current(rg) && from <= rg->g->last_index) checkpoint_group_report(rg);
	}
	if (!l->is_dead) checkpoint_undo(l, r);
}

static void log_group_set_meta(struct log_group *g, struct group_meta *m)
{
	g->is_stored = true;
	g->state_index = m->state_index;
	g->state_term = m->state_term;
	g->conf_index = m->conf_index;
	g->contiguous_from = u64_max(g->contiguous_from, m->contiguous_from);
	g->checkpointed_seq = m->checkpointed_seq;
	g->checkpointed_index = m->checkpointed_index;
	struct buf conf = g->conf;
	g->conf = m->conf;
	m->conf = conf;
}

/* Takes over the worker's results. Checkpointed entries are read from the segments from now on. */
static void checkpoint_group_done(struct checkpoint *r, struct checkpoint_group *rg)
{
	struct log_group *g = rg->g;
	struct log *l = r->log;
	ASSERT(rg->meta.checkpointed_index >= g->checkpointed_index && rg->meta.checkpointed_index <= g->last_index);
	for (uint64_t i = g->checkpointed_index + 1; i <= rg->meta.checkpointed_index; i++) {
		uint64_t bytes = location_bytes(locations_at(&g->locations, i));
		g->uncheckpointed_bytes -= bytes;
		l->uncheckpointed_bytes -= bytes;
		l->space.checkpointed_bytes += bytes;
	}
	locations_drop_front(&g->locations, rg->meta.checkpointed_index);
	log_group_set_meta(g, &rg->meta);
	segment_list_deinit(&g->segments);
	g->segments = rg->list;
	rg->list = (struct segment_list) { 0 };
	g->has_marks = false;
	uint64_t first = log_group_first_index(g);
	term_ranges_trim(&g->terms, first ? first - 1 : 0);
	for (uint32_t i = 0; i < rg->dropped.count; i++)
		checkpoints_unlink_later_segment(l, g, &rg->dropped.rows[i], r->number);
	if (rg->rewrite && rg->rewrite->result == OK) {
		const struct segment_list *old = &rg->rewrite->from;
		for (uint32_t i = 0; i < old->count; i++)
			checkpoints_unlink_later_segment(l, g, &old->rows[i], r->number);
		diag_add(l->diag, COUNTER_log_segments_rewritten, old->count);
	}
	if (rg->rewrite) rewrite_outcome(l, rg->rewrite);
	g->epoch++;
	diag_add(l->diag, COUNTER_log_entries_settled, rg->checkpointed_count);
	if (damage_excuse(g, &rg->damage.survey)) rg->damage.in_segment = (struct segment_range) { 0 };
	checkpoint_group_report(rg);
	if (rg->is_state_bad) log_group_lost_state(g);
	ASSERT(g->locations.first == g->checkpointed_index + 1 &&
		g->locations.first + g->locations.count == g->last_index + 1);
}

static struct entry_location *location_find(struct log_group *g, uint64_t index)
{
	if (index > g->checkpointed_index && index <= g->last_index) return locations_at(&g->locations, index);
	bool is_after_gap = index >= g->after_gap.first && index - g->after_gap.first < g->after_gap.count;
	return is_after_gap ? locations_at(&g->after_gap, index) : NULL;
}

/* Marks an entry as missing from the journal: it was unreadable when it had to move out of its slot. */
static void unapplied_entry_lost(struct log_group *g, struct entry_location *location, uint64_t index)
{
	bool is_after_gap = index > g->last_index;
	if (log_group_is_unapplied(g, index)) log_group_remove_unapplied(g, location);
	if (is_after_gap) {
		g->after_gap_bytes -= location_frame_bytes(location);
	} else {
		g->uncheckpointed_bytes -= location_bytes(location);
		g->log->uncheckpointed_bytes -= location_bytes(location);
	}
	location->use = 0;
}

/* S12: appends entries that could not be checkpointed to the journal again, unless they were truncated meanwhile. */
static void checkpoint_group_move(struct checkpoint *r, struct checkpoint_group *rg)
{
	struct slice in = buf_slice(&rg->moved), body;
	for (uint32_t i = 0; i < rg->unapplied.count && !r->log->is_dead; i++) {
		const struct fetch_item *item = &rg->unapplied.items[i];
		struct entry_location *location = location_find(rg->g, item->index);
		struct entry_head h = { 0 };
		struct slice entry = in, rest = in;
		bool is_there = entry_next(&rest, &h, &body) == OK && h.index == item->index;
		if (is_there) {
			in = rest;
			entry = slice_first(entry, entry_bytes(h.body_bytes));
		}
		if (!location || location->use != item->use || location->offset_div8 != item->offset_div8) continue;
		if (!is_there) {
			unapplied_entry_lost(rg->g, location, item->index);
			continue;
		}
		bool is_unapplied = log_group_is_unapplied(rg->g, item->index);
		if (is_unapplied) log_group_remove_unapplied(rg->g, location);
		*location = journal_move(r->log, rg->g, &h, entry);
		if (is_unapplied) log_group_add_unapplied(rg->g, location);
		diag_count(r->log->diag, COUNTER_log_entries_moved);
	}
	ASSERT(in.n == 0 || r->log->is_dead);
	rg->g->epoch++;
}

static void checkpoints_recorded(struct log_req *req);

void checkpoints_record(struct log *l, const struct checkpoint_record *s)
{
	uint8_t body[CHECKPOINT_RECORD_BYTES];
	checkpoint_record_encode(s, body);
	struct entry_head h = { .kind = ENTRY_CHECKPOINT };
	(void)journal_add(l, NULL, &h, slice_of(body, sizeof body));
	l->checkpoints.recorded = *s;
	l->checkpoints.is_recorded_durable = false;
}

static void checkpoint_write_record(struct log *l, struct checkpoint *r)
{
	struct checkpoints *t = checkpoints_of(l);
	for (uint32_t i = 0; i < r->groups.count && !l->is_dead; i++) {
		struct checkpoint_group *rg = r->groups.items[i];
		/* S19: results for an older generation of the group are void. */
		if (rg->g && rg->g->generation != rg->place.generation) rg->g = NULL;
		if (!rg->g) continue;
		checkpoint_group_done(r, rg);
		if (rg->is_installed) {
			rg->g->is_installed = false;
			checkpoints_unlink_later_state(l, rg->g, r->number);
		}
		checkpoint_group_move(r, rg);
	}
	if (l->is_dead) return;
	struct checkpoint_record next = {
		.checkpoint = r->number,
		.sum = r->head.sum,
		.checkpoint_before = t->stored_checkpoint,
		.sum_before = t->stored_sum,
		.use = r->use,
		.use_before = log_has_bug(l, FAULT_bug_s13_free_early) ? r->use : t->checkpointed_use,
	};
	checkpoints_record(l, &next);
	t->stored_checkpoint = r->number;
	t->stored_sum = r->head.sum;
	t->checkpointed_use = r->use;
	t->checkpoint_next = r->number + 1;
	t->avoids_spool = false;
	t->phase = CHECKPOINT_RECORD;
	r->recorded.done = checkpoints_recorded;
	journal_wait(l, &r->recorded);
	journal_submit(l);
}

static void checkpoint_done(struct io_job *job)
{
	struct checkpoint *r = CONTAINER_OF(job, struct checkpoint, job);
	struct log *l = r->log;
	pace_end(&r->pace);
	if (!l->is_dead && !checkpoint_resume(l, r)) {
		ASSERT(l->checkpoints.phase == CHECKPOINT_WORK && l->checkpoints.checkpoint == r);
		state_copy_committed(l, r->is_state_failure && r->result == ERR_CORRUPT);
		const bool has_tried_commit = r->is_state_failure || (r->result == OK && !r->has_found_damage);
		if (has_tried_commit && !checkpoint_failed_by_spool(r)) state_space_committed(l, r->result);
		obstacle_note(l, r->result);
		if (r->result != OK)
			checkpoint_abandon(l, r);
		else if (r->has_found_damage)
			checkpoint_doubt(l, r);
		else
			checkpoint_write_record(l, r);
	}
	log_job_done(l);
}

static void checkpoint_unlink_later(struct log *l, const struct checkpoint *r)
{
	LIST_EACH_SAFE (node, &l->checkpoints.pending_unlinks) {
		struct pending_unlink *v = CONTAINER_OF(node, struct pending_unlink, link);
		if (!v->needs_drop || v->dropped_in != r->number) continue;
		v->needs_drop = false;
		if (v->needs_unlink) continue;
		list_remove(&v->link);
		mem_free(v);
	}
}

/* Completes the checkpoint when its CHECKPOINT record is durable. */
static void checkpoints_recorded(struct log_req *req)
{
	struct checkpoint *r = CONTAINER_OF(req, struct checkpoint, recorded);
	struct log *l = r->log;
	struct checkpoints *t = checkpoints_of(l);
	ASSERT(t->phase == CHECKPOINT_RECORD && t->checkpoint == r && t->recorded.checkpoint == r->number);
	t->is_recorded_durable = true;
	if (t->unlinks_pending) t->unlinks_pending--;
	t->has_orphans = false;
	journal_free_to(l, t->recorded.use_before);
	checkpoint_unlink_later(l, r);
	diag_count(l->diag, COUNTER_log_rounds);
	diag_add(l->diag, COUNTER_log_entries_dead, r->dead_count);
	diag_measure(l->diag, HISTOGRAM_log_round, io_now_ns(l->io) - r->begun_ns);
	t->checkpoint = NULL;
	t->phase = CHECKPOINT_IDLE;
	for (uint32_t i = 0; i < r->groups.count; i++) {
		/* A callback may delete a group, so each group is looked up again. */
		struct log_group *g = r->groups.items[i]->g ? log_group_find(l, r->groups.items[i]->id) : NULL;
		if (!g || g->generation != r->groups.items[i]->place.generation) continue;
		if (r->groups.items[i]->is_installed)
			install_checkpointed(g, r->groups.items[i]->is_state_bad ? ERR_CORRUPT : OK);
		else if (g->ops && g->ops->checkpointed && r->groups.items[i]->is_notified)
			g->ops->checkpointed(g->owner, r->groups.items[i]->meta.state_index);
	}
	for (struct list *node; (node = list_pop_front(&r->reqs)) != NULL;) {
		struct log_req *waiting = CONTAINER_OF(node, struct log_req, link);
		waiting->done(waiting);
	}
	checkpoint_free(r);
	checkpoints_step(l);
}

/* ---- steps ---- */

static void checkpoints_slice(struct io_timer *timer)
{
	struct checkpoints *t = CONTAINER_OF(timer, struct checkpoints, step);
	checkpoints_step(CONTAINER_OF(t, struct log, checkpoints));
}

/* Requests a checkpoint if one is needed to unlink files: they are unlinked with the checkpoint after the one that
 * drops them (S13). While clients are refused for lack of space, no slot fills, so nothing else would start a
 * checkpoint (S16). */
static void request_for_unlinks(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	bool is_needed = t->has_orphans || (t->unlinks_pending && space_is_low(l));
	if (is_needed && !t->is_requested && !l->is_closing) log_checkpoint_now(l, NULL);
}

void checkpoints_trimmed(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	t->unlinks_pending = t->checkpoint ? 3 : 2; /* the running checkpoint may have missed the trim */
}

/* Ends a use that is full by its plain size, which determines the work of its checkpoint and of a replay. That gives
 * up the rest of the slot, so it waits while slots are short. */
static void end_packed_use(struct log *l)
{
	if (journal_plain_bytes(&l->journal) < USE_PLAIN_SLOTS_MAX * l->journal.slot_bytes) return;
	if (!l->is_closing && !l->checkpoints.is_stopped && !checkpoints_lack_slots(l)) (void)journal_rotate(l);
}

static void step_idle(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	if (t->is_stopped && l->is_closing) checkpoints_abandon_requests(l);
	if (io_timer_is_armed(&t->retry)) return;
	request_for_unlinks(l);
	end_packed_use(l);
	deferral_step(l);
	if (is_due(l))
		checkpoint_begin(l, checkpoint_use(l));
	else
		state_space_request_checkpoint(l);
}

static void step_examine(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	if (t->checkpoint->spooling.is_writing) return;
	if (!checkpoint_examine(t->checkpoint)) {
		if (capture_spool_is_due(t->checkpoint))
			capture_spool_start(t->checkpoint);
		else
			io_timer_start(l->io, &t->step, 0);
		return;
	}
	t->checkpoint->sync_number = log_has_bug(l, FAULT_bug_s13_state_ahead) ? 0 : journal_last_number(l);
	t->phase = CHECKPOINT_SYNC;
}

void checkpoints_step(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	if (l->is_dead) return;
	if (t->phase == CHECKPOINT_IDLE) step_idle(l);
	if (t->phase == CHECKPOINT_EXAMINE) step_examine(l);
	if (t->phase == CHECKPOINT_SYNC) {
		/* Writes the block that the checkpoint waits for now, not only at the end of the turn. */
		if (l->journal.durable_number < t->checkpoint->sync_number)
			journal_submit(l);
		else
			checkpoint_work(l);
	}
	rewrite_step(l);
	unlink_step(l);
	erase_step(l);
	compact_step(l);
}

void log_checkpoint_now(struct log *l, struct log_req *req)
{
	struct checkpoints *t = checkpoints_of(l);
	ASSERT(!l->is_closing);
	if (l->is_dead) return;
	t->is_requested = true;
	if (req && req->done) list_push_back(&t->requests, &req->link);
}

bool checkpoints_is_busy(const struct log *l)
{
	const struct checkpoints *t = &l->checkpoints;
	return t->phase != CHECKPOINT_IDLE || t->is_requested || t->unlink_job;
}

void checkpoints_init(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	list_init(&t->requests);
	list_init(&t->pending_unlinks);
	t->step.fire = checkpoints_slice;
	t->retry.fire = checkpoints_retry;
	t->checkpoint_next = 1;
	erase_init(l);
	compact_init(l);
}

void checkpoints_deinit(struct log *l)
{
	struct checkpoints *t = checkpoints_of(l);
	io_timer_stop(l->io, &t->step);
	io_timer_stop(l->io, &t->retry);
	checkpoint_free(t->checkpoint);
	t->checkpoint = NULL;
	rewrite_deinit(l);
	unlink_deinit(l);
	abandoned_data_deinit(l);
	erase_deinit(l);
	compact_deinit(l);
}
