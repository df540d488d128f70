/* SPDX-License-Identifier: Apache-2.0 */
/* recover — opens a store (docs/internals/storage.md#start). This file has the order of the steps and recovers the
 * groups. create_store.c creates a new store.
 *
 *   permissions ─> lock ─> identity ─> folder of the journal verified (S28) ─> slots: synced, not cached (S5)
 *        ─> state store checked (S10) ─> journal replayed ─> state store and journal compared (S13)
 *        ─> segments compared with the directories ─> doubts recorded ─> installs finished (S19) ─> ready
 *
 * Apart from the names of the segments, a start reads nothing whose size grows with the stored data. Blocking. */
#include <stdio.h>

#include "checkpoint/relocation.h"
#include "recovery/recover.h"

const char *recovery_path(struct recovery *s, const char *name)
{
	buf_clear(&s->path);
	buf_printf(&s->path, "%s/%s", s->dir, name);
	return buf_str(&s->path);
}

const char *recovery_journal_path(struct recovery *s, const char *name)
{
	return journal_file_path(s->log, name, &s->path);
}

const char *recovery_slot_path(struct recovery *s, uint32_t k) { return journal_slot_path(s->log, k, &s->path); }

enum err recovery_fail(struct recovery *s, enum err e, const char *fmt, ...)
{
	if (e == OK || s->why[0]) return e;
	int n = snprintf(s->why, s->why_bytes, "store %s: ", s->dir);
	if (n < 0 || (size_t)n >= s->why_bytes) return e;
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(s->why + n, s->why_bytes - (size_t)n, fmt, ap);
	va_end(ap);
	return e;
}

/* ---- groups ---- */

static void recover_lost_segment(void *arg, const struct segment_info *info, const char *what)
{
	struct log_group *g = arg;
	if (log_has_bug(g->log, FAULT_bug_s7_no_doubt)) return;
	if (log_group_can_lose_segment(g, info)) {
		log_group_lose_segment(g, info, what);
		return;
	}
	g->damaged.from = g->damaged.from ? u64_min(g->damaged.from, info->first_index) : info->first_index;
	g->damaged.to = u64_max(g->damaged.to, info->last_index);
	g->contiguous_from = u64_max(g->contiguous_from, info->last_index + 1);
	g->is_only_applied_damaged |= !g->doubt;
	if (!g->doubt) g->doubt_from = info->first_index;
	g->doubt |= DOUBT_ENTRIES;
	if (g->doubt_reason) return;
	struct buf text = { 0 };
	buf_printf(&text, "the segment of entries %llu..%llu %s", (unsigned long long)info->first_index,
		(unsigned long long)info->last_index, what);
	g->doubt_reason = mem_strdup(buf_str(&text));
	buf_deinit(&text);
}

static void recover_count_bytes(struct log_group *g)
{
	for (uint32_t i = 0; i < g->locations.count; i++) {
		const struct entry_location *location = locations_at(&g->locations, g->locations.first + i);
		g->uncheckpointed_bytes += location_bytes(location);
		if (g->locations.first + i > g->state_index) log_group_add_unapplied(g, location);
	}
	for (uint32_t i = 0; i < g->after_gap.count; i++) {
		const struct entry_location *location = locations_at(&g->after_gap, g->after_gap.first + i);
		log_group_add_unapplied(g, location);
		g->after_gap_bytes += location_frame_bytes(location);
	}
	g->log->uncheckpointed_bytes += g->uncheckpointed_bytes;
}

static enum err recover_groups(struct recovery *s)
{
	struct log *l = s->log;
	replay_finish(&s->replay);
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < l->groups_count; i++) {
		struct log_group *g = l->groups[i];
		struct segment_place place;
		log_group_place(g, &place);
		if (g->doubt) e = recover_segments_set_aside(s, g);
		if (e == OK) e = segment_dir_compare(l->io, &place, &g->segments, recover_lost_segment, g, &s->path);
		log_group_forget_lost_segments(g);
		g->applied_index = g->state_index;
		g->applied_term = g->state_term;
		g->applied_conf_index = g->conf_index;
		buf_append_slice(&g->applied_conf, buf_slice(&g->conf));
		recover_count_bytes(g);
	}
	return recovery_fail(s, e, "%s cannot be opened: %s", buf_str(&s->path), err_text(e));
}

/* ---- orphaned files ---- */

/* Schedules the removal of orphaned files. After a loss that affects all groups it removes nothing, because an
 * operator may need the files. */
static enum err recover_orphans(struct recovery *s)
{
	if (s->replay.all_are_in_doubt || s->state_is_lost) return OK;
	enum err e = orphans_unlink_later(s->log);
	return recovery_fail(s, e, "the directory of groups cannot be read: %s", err_text(e));
}

/* ---- the end of the journal, and the first records after it ---- */

static void log_torn(struct recovery *s)
{
	struct replay_place torn;
	if (!replay_is_torn(&s->replay, &torn)) return;
	diag_line(s->log->diag, DIAG_WARN,
		"log journal/%02u is cut off at %llu: its last block is not whole. A crash or a power cut leaves it "
		"so, before it is acknowledged. Damage to that block looks the same, and is the only cause after an "
		"ordinary stop",
		torn.slot, (unsigned long long)torn.at);
}

static enum err recover_position(struct recovery *s)
{
	log_torn(s);
	struct log *l = s->log;
	struct journal *j = &l->journal;
	const struct replay *r = &s->replay;
	j->use = u64_max(r->end_use, 1);
	j->next_at = r->end_use ? r->end_at : 0;
	uint64_t lowest = j->use >= j->slot_count ? j->use - j->slot_count + 1 : 1;
	j->oldest_use = u64_max(u64_min(r->checkpoint_record.use_before + 1, j->use > 1 ? j->use - 1 : 1), lowest);
	j->next_number = u64_max(r->next_number, 1);
	j->durable_number = j->next_number - 1;
	j->durable_pos = journal_pos(l, j->use, j->next_at);
	j->chain = r->chain;
	j->previous_count = r->next_number ? r->last_count : BLOCK_GROUPS_ALL;
	if (block_list_bytes(j->previous_count) == r->last_ids.n && r->last_ids.n) {
		j->previous_ids = mem_alloc(r->last_ids.n);
		for (uint32_t i = 0; i < j->previous_count; i++)
			j->previous_ids[i] = le64_get(r->last_ids.p + (size_t)i * 8);
	} else if (j->previous_count) {
		j->previous_count = BLOCK_GROUPS_ALL;
	}
	j->is_closing_last = (r->last_flags & BLOCK_CLOSING) != 0;
	summary_resume(&j->summary, &r->summary, j);
	for (uint32_t k = 0; k < j->slot_count; k++)
		j->slots[k].written_to = u64_min(round_up(r->slots[k].data_end, BLOCK_ALIGN), j->slot_bytes);
	return OK;
}

static enum err recover_checkpoint_record(struct recovery *s)
{
	struct log *l = s->log;
	struct checkpoints *t = &l->checkpoints;
	t->recorded = s->replay.checkpoint_record;
	t->stored_checkpoint = s->head.checkpoint;
	t->stored_sum = s->head.sum;
	bool is_back = s->head.checkpoint < t->recorded.checkpoint;
	t->checkpointed_use = is_back ? t->recorded.use_before : t->recorded.use;
	t->checkpoint_next = u64_max(t->recorded.checkpoint, t->stored_checkpoint) + 1;
	return OK;
}

/* Writes a CHECKPOINT record if the state store is ahead of the journal. Without the record, one more crash would
 * make them differ by two checkpoints.
 *
 * The uses that the checkpoint covered are derived from the entries that are still in the journal. The record must
 * free these uses, or the records of repeated crashes would fill the journal. */
static void recover_adopt_checkpoint(struct log *l)
{
	struct checkpoints *t = &l->checkpoints;
	if (t->stored_checkpoint <= t->recorded.checkpoint) return;
	struct checkpoint_record next = {
		.checkpoint = t->stored_checkpoint,
		.sum = t->stored_sum,
		.checkpoint_before = t->recorded.checkpoint,
		.sum_before = t->recorded.sum,
		.use = u64_max(t->recorded.use, checkpoints_left_use(l, checkpoints_full_use(l))),
		.use_before = u64_max(t->recorded.use_before, checkpoints_left_use(l, t->recorded.use)),
	};
	t->checkpointed_use = next.use;
	checkpoints_record(l, &next);
}

/* Writes a CHECKPOINT record that matches the empty state store, after a lost one was set aside. Without the record,
 * the next start would detect a new loss. */
static void recover_record_loss(struct recovery *s)
{
	struct checkpoints *t = &s->log->checkpoints;
	if (!s->state_is_lost) return;
	struct checkpoint_record next = {
		.checkpoint = t->checkpoint_next++,
		.sum = 0, /* no commit has the sum 0 */
		.checkpoint_before = t->stored_checkpoint,
		.sum_before = t->stored_sum,
		.use = t->recorded.use,
		.use_before = t->recorded.use_before,
	};
	checkpoints_record(s->log, &next);
}

enum err recover_write(struct log *l)
{
	enum err e = journal_write_now(l);
	if (e == OK) journal_free_to(l, l->checkpoints.recorded.use_before);
	if (e != ERR_NO_SPACE) return e;
	/* This block is written first when there is space again. Until then the streams are read-only. */
	diag_line(l->diag, DIAG_ERROR, "the disk of %s is full: streams are served as soon as there is room",
		l->place.root);
	l->journal.is_stalled = true;
	return OK;
}

/* Begins a new use if the slot of the previous use is missing or short, or if no table is readable: each start would
 * then put all groups in doubt again. Returns true if it did.
 *
 * The table of the previous use is the spare for the table of the current use (S4). After the change, the table of
 * the current use is the spare for that of the new use. */
static bool recover_replace_spare_table(struct recovery *s)
{
	struct log *l = s->log;
	uint64_t use = l->journal.use;
	if (!s->replay.has_base) return journal_rotate(l);
	if (use < 2) return false;
	const struct slot_state *before = &s->replay.slots[(use - 2) % l->journal.slot_count];
	return (before->is_missing || before->is_short) && journal_rotate(l);
}

static enum err recover_record(struct recovery *s)
{
	struct log *l = s->log;
	struct journal *j = &l->journal;
	for (uint32_t i = 0; i < l->groups_count; i++) {
		struct log_group *g = l->groups[i];
		if (!g->doubt) continue;
		/* The module that opens the group logs the consequences, with the name that users gave the stream. */
		diag_line(l->diag, DIAG_DEBUG, "log %s: damaged from index %llu on: %s", g->label,
			(unsigned long long)g->doubt_from, g->doubt_reason ? g->doubt_reason : "it was damaged before");
		if (!g->doubt_reason) g->doubt_reason = mem_strdup("it was damaged before");
		diag_count(l->diag, COUNTER_log_groups_doubted);
		if (log_group_has_unrecorded_doubt(g)) log_group_record_doubt(g);
	}
	l->lacks_groups = s->replay.lacks_groups;
	if (l->lacks_groups) {
		diag_line(l->diag, s->replay.lacks_recorded ? DIAG_WARN : DIAG_ERROR,
			"log groups may be missing %s: listed streams that the store lacks are created again, in "
			"doubt. "
			"This ends by itself at a start with an intact catalogue. Run `thebes doctor` to see what is "
			"left to recover",
			s->replay.lacks_recorded ? "since earlier damage" : "after this damage");
		if (!s->replay.lacks_recorded) log_record_missing_groups(l);
	}
	recover_record_loss(s);
	recover_adopt_checkpoint(l);
	bool is_anew = recover_replace_spare_table(s);
	if (!is_anew && !j->open_block && list_is_empty(&j->waiting)) return OK;
	enum err e = recover_write(l);
	return recovery_fail(s, e, "the journal cannot be written: %s", err_text(e));
}

/* ---- the order of the steps ---- */

static enum err recover_options(struct recovery *s)
{
	struct log *l = s->log;
	struct log_options *o = &l->options;
	uint64_t most = l->identity.slot_bytes / 4;
	if (o->entry_bytes_max == 0) o->entry_bytes_max = most;
	if (o->entry_bytes_max <= most) return OK;
	return recovery_fail(s, ERR_INVALID,
		"the largest entry may have a quarter of a journal slot (%llu bytes), not %llu",
		(unsigned long long)most, (unsigned long long)o->entry_bytes_max);
}

static enum err recover_init(struct recovery *s)
{
	journal_init(s->log);
	s->replay.log = s->log;
	s->replay.slots = mem_zalloc(s->log->journal.slot_count * sizeof *s->replay.slots);
	return OK;
}

/* A spool that stays only takes space, until the next one replaces it. */
static enum err recover_spool(struct recovery *s)
{
	const enum err e = state_spool_remove(s->io, s->dir);
	return e == ERR_CRASHED ? e : OK;
}

static enum err recover_space(struct recovery *s)
{
	struct space *p = &s->log->space;
	enum err e = io_space(s->io, s->dir, &p->free_bytes, &p->total_bytes);
	p->is_known = e == OK;
	return e == ERR_CRASHED ? e : OK;
}

enum err recover_store(struct log *l, char *why, size_t why_bytes)
{
	static enum err (*const steps[])(struct recovery * s) = { recover_lock, recover_identity, recover_place_replace,
		recover_ring, recover_options, recover_init, recover_slots, recover_state, recover_groups,
		recover_position, recover_checkpoint_record, recover_place_commit, recover_partials, recover_record,
		recover_slot_sizes, recover_place_finish, recover_spool, recover_installs, recover_orphans,
		recover_space };
	struct recovery s = { .log = l, .io = l->io, .dir = l->options.dir, .why = why, .why_bytes = why_bytes };
	enum err e = obstacle_check(l, false, why, why_bytes);
	if (e != OK) return e;

	for (size_t i = 0; e == OK && i < COUNT_OF(steps); i++) e = steps[i](&s);
	obstacle_explain(l, false, e, why, why_bytes);
	replay_deinit(&s.replay);
	buf_deinit(&s.path);
	return e;
}
