/* SPDX-License-Identifier: Apache-2.0 */
/* replay_entries — applies the entries of the journal to the groups at start, and determines which groups are in doubt
 * (S7).
 *
 * A group starts with its content in the state store. A table or a MAKE record confirms that it exists. Its entries
 * become locations, except those that are already checkpointed.
 *
 * Damage that affects a group can have two effects. A vote may be missing (DOUBT_VOTE): a later vote or table ends this
 * doubt. Entries may be missing, or entries that were replaced may still be here (DOUBT_ENTRIES): this doubt ends with
 * the next record that contains index *and* term of the entry before it, if exactly that entry is here. By raft's log
 * matching, all entries up to there are then unchanged. This does not hold after an entry that did not continue the log
 * before it (mismatch).
 *
 * During replay last_index and last_term follow the journal, also below checkpointed_index, where no locations are
 * kept. An entry that should exist and was not read is a location without a use. It may still follow as a moved
 * entry. */
#include <stdio.h>

#include "recovery/replay.h"

/* ---- doubt ---- */

static void replay_add_doubt(struct log_group *g, unsigned why, const char *what)
{
	if (!g->doubt_reason) g->doubt_reason = mem_strdup(what);
	if (!g->doubt || g->doubt_from > g->last_index + 1) g->doubt_from = g->last_index + 1;
	g->doubt |= why;
	if (!(why & DOUBT_ENTRIES)) return;
	g->replay.has_new_doubt = true;
	g->replay.proof_index = 0;
	g->replay.is_last_seq_unknown = true;
	/* Committed entries cannot have been replaced. */
	uint64_t from = u64_min(g->commit_index, g->last_index) + 1;
	g->replay.maybe_replaced.from =
		g->replay.maybe_replaced.to ? u64_min(g->replay.maybe_replaced.from, from) : from;
	g->replay.maybe_replaced.to = u64_max(g->replay.maybe_replaced.to, g->last_index);
}

/* Notes a doubt that no record or table contains. */
static void replay_note_doubt(struct log_group *g, unsigned why, const char *what)
{
	g->replay.has_unrecorded_cause = true;
	replay_add_doubt(g, why, what);
}

static void replay_clear_doubt(struct log_group *g, unsigned what)
{
	g->doubt &= ~what;
	if (what & DOUBT_ENTRIES) g->replay.maybe_replaced = g->replay.recorded_missing = (struct segment_range) { 0 };
	if (what & DOUBT_ENTRIES) g->replay.has_new_doubt = g->is_end_lost = false;
	if (g->doubt) return;
	mem_free(g->doubt_reason);
	g->doubt_reason = NULL;
	g->doubt_from = 0;
}

void replay_set_in_doubt(struct replay *r, uint64_t id, const char *what)
{
	if (log_has_bug(r->log, FAULT_bug_s7_no_doubt)) return;
	if (id == 0) {
		r->store_is_touched = true;
		return;
	}
	struct log_group *g = log_group_find(r->log, id);
	/* An unknown group was created by a lost record, or a later table contains it. */
	if (!g) {
		g = log_group_new(r->log, id);
		log_group_insert(r->log, g);
	}
	replay_note_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES, what);
}

void replay_set_all_in_doubt(struct replay *r, const char *what)
{
	if (log_has_bug(r->log, FAULT_bug_s7_no_doubt)) return;
	r->store_is_touched = true;
	r->all_are_in_doubt = r->lacks_groups = true;
	for (uint32_t i = 0; i < r->log->groups_count; i++)
		replay_note_doubt(r->log->groups[i], DOUBT_VOTE | DOUBT_ENTRIES, what);
}

/* Notes the first index of a doubt that the journal has recorded. A table that lists the group as in doubt does not
 * end it, even if the table matches the log: the table may describe only the remaining part of the log. */
static void note_recorded_doubt(struct log_group *g, uint64_t from)
{
	from = u64_max(from, 1);
	g->replay.recorded_doubt_from =
		g->replay.recorded_doubt_from ? u64_min(g->replay.recorded_doubt_from, from) : from;
}

/* ---- the group's log ---- */

/* Returns true if the term of the entry at `before` is known here and is `term`. */
static bool replay_continues_log(const struct log_group *g, uint64_t before, uint32_t term)
{
	if (before == 0) return term == 0;
	uint64_t have = before == g->last_index ? g->last_term : term_ranges_term(&g->terms, before);
	if (before == g->state_index && !have) have = g->state_term;
	return have && (uint32_t)have == term;
}

static uint64_t first_mismatch(const struct log_group *g)
{
	return g->replay.mismatch && g->replay.mismatch_next ? u64_min(g->replay.mismatch, g->replay.mismatch_next)
							     : g->replay.mismatch | g->replay.mismatch_next;
}

static bool replay_has_entry(const struct log_group *g, uint64_t index)
{
	return index <= g->checkpointed_index || locations_at(&g->locations, index)->use;
}

/* Records that index and term of this entry are confirmed. If the entry is here and no entry up to it breaks the
 * log, all entries before it are unchanged too, and the doubt about entries ends. */
static void replay_confirm(struct log_group *g, uint64_t index)
{
	bool is_broken = first_mismatch(g) && index >= first_mismatch(g);
	if (replay_has_entry(g, index) && !is_broken) {
		replay_clear_doubt(g, DOUBT_ENTRIES);
		/* Checkpointed entries may be damaged nevertheless. */
		if (g->replay.recorded_doubt_from > g->checkpointed_index) g->replay.recorded_doubt_from = 0;
	} else if (g->doubt & DOUBT_ENTRIES) {
		g->replay.proof_index = index;
	}
}

/* Marks the entries in uses up to `use` as missing. These uses were read only for their table. Their entries were
 * moved since, and the slots may be overwritten at any time: if the moved copy is lost, the entry is lost too. */
static void finish_freed_uses(struct log_group *g, uint64_t use)
{
	for (uint32_t i = 0; i < g->locations.count; i++) {
		struct entry_location *location = locations_at(&g->locations, g->locations.first + i);
		if (location->use <= use) location->use = 0;
	}
}

static void finish_proof(struct log_group *g)
{
	if (!(g->doubt & DOUBT_ENTRIES) || !g->replay.proof_index || first_mismatch(g)) return;
	for (uint64_t i = g->locations.first; i <= g->replay.proof_index; i++)
		if (!replay_has_entry(g, i)) return;
	replay_clear_doubt(g, DOUBT_ENTRIES);
}

/* Notes an entry that does not continue the log before it. Checkpointed entries are ignored: the segments have them,
 * and the journal may hold only some of them. */
static void note_mismatch(struct log_group *g, const struct entry_head *h)
{
	uint64_t more = h->index;
	if (h->index <= g->checkpointed_index) return;
	if (!g->replay.mismatch || h->index < g->replay.mismatch) {
		more = g->replay.mismatch;
		g->replay.mismatch = h->index;
		g->replay.mismatch_term = h->prev_term;
	}
	if (more && more != g->replay.mismatch && (!g->replay.mismatch_next || more < g->replay.mismatch_next))
		g->replay.mismatch_next = more;
}

static void cut_to(struct log_group *g, uint64_t last)
{
	if (last >= g->last_index) return;
	if (last < g->replay.mismatch) g->replay.mismatch = 0;
	if (last < g->replay.mismatch_next) g->replay.mismatch_next = 0;
	g->replay.maybe_replaced.to = u64_min(g->replay.maybe_replaced.to, last);
	g->replay.recorded_missing.to = u64_min(g->replay.recorded_missing.to, last);
	g->replay.proof_index = u64_min(g->replay.proof_index, last);
	if (last >= g->checkpointed_index) {
		locations_truncate(&g->locations, last + 1);
		term_ranges_truncate(&g->terms, last + 1);
		g->last_term = term_ranges_term(&g->terms, last);
	} else {
		locations_truncate(&g->locations, g->locations.first);
		term_ranges_truncate(&g->terms, g->checkpointed_index + 1);
		g->last_term = term_ranges_term(&g->terms, last);
	}
	g->last_index = last;
}

/* Extends the log to `last`, because it is known to have reached this index. Entries that were not read count as
 * missing so far. */
static void replay_extend(struct log_group *g, uint64_t last)
{
	for (uint64_t i = u64_max(g->last_index, g->checkpointed_index) + 1; i <= last; i++)
		(void)locations_push(&g->locations);
	if (last > g->last_index) g->last_index = last;
}

void replay_lose(struct log_group *g, const struct entry_head *h)
{
	if (h->index > g->last_index) {
		replay_extend(g, h->index);
		/* The terms of checkpointed entries are final. This entry may be an older one that was replaced. */
		if (h->index > g->checkpointed_index) term_ranges_insert(&g->terms, h->index, h->term);
		g->last_term = h->term;
	}
	g->seq_bound = u64_max(g->seq_bound, h->seq_last);
	g->replay.is_last_seq_unknown = false; /* entries that were lost before it had lower sequences */
}

static void apply_moved(struct log_group *g, const struct entry_location *location, const struct entry_head *h)
{
	if (h->index <= g->checkpointed_index) return;
	if (h->index > g->last_index) {
		replay_extend(g, h->index);
		g->last_term = h->term;
	}
	uint64_t before = h->index - 1;
	if (before > g->checkpointed_index && locations_at(&g->locations, before)->use &&
		!replay_continues_log(g, before, h->prev_term)) {
		replay_note_doubt(g, DOUBT_ENTRIES, "an entry does not continue the one before it");
		note_mismatch(g, h);
	}
	*locations_at(&g->locations, h->index) = *location;
	term_ranges_insert(&g->terms, h->index, h->term);
	g->seq_bound = u64_max(g->seq_bound, h->seq_last);
	if (g->replay.mismatch == h->index + 1 && g->replay.mismatch_term == (uint32_t)h->term) g->replay.mismatch = 0;
}

static void apply_entry(
	struct log_group *g, const struct entry_location *location, const struct entry_head *h, bool proves)
{
	uint64_t before = h->index - 1;
	/* Checkpointed entries are here, even if their copies in the journal are lost. */
	bool is_checkpointed = before <= g->checkpointed_index && replay_continues_log(g, before, h->prev_term);
	if (before > g->last_index && !is_checkpointed) {
		replay_extend(g, before);
		replay_note_doubt(g, DOUBT_ENTRIES, "entries are missing");
		note_mismatch(g, h);
	} else if (!replay_continues_log(g, before, h->prev_term)) {
		replay_note_doubt(g, DOUBT_ENTRIES, "an entry does not continue the one before it");
		cut_to(g, before);
		note_mismatch(g, h);
	} else {
		if (g->doubt & DOUBT_ENTRIES && !replay_has_entry(g, before)) note_mismatch(g, h);
		if (proves) replay_confirm(g, before);
	}
	cut_to(g, before);
	if (h->index > g->checkpointed_index) {
		*locations_push(&g->locations) = *location;
		term_ranges_insert(&g->terms, h->index, h->term);
	}
	g->last_index = h->index;
	g->last_term = h->term;
	g->last_seq = h->seq_last;
	g->seq_bound = u64_max(g->seq_bound, h->seq_last);
	if (proves) g->replay.is_last_seq_unknown = false; /* entries that were lost before it had lower sequences */
}

/* ---- kinds ---- */

struct applied {
	struct replay *r;
	uint64_t use;
	const struct frame *frame;
	const struct entry_head *h;
	struct slice body;
	bool proves; /* not from a damaged block */
};

static struct log_group *applied_group(const struct applied *a)
{
	struct log_group *g = log_group_find(a->r->log, a->h->group);
	if (!g) {
		g = log_group_new(a->r->log, a->h->group);
		log_group_insert(a->r->log, g);
		replay_note_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES, "the record that made the group is lost");
	}
	g->replay.is_in_journal = true;
	return g;
}

static void apply_replicated(const struct applied *a)
{
	const struct entry_head *h = a->h;
	struct log_group *g = applied_group(a);
	struct entry_location location = {
		.seq_last = h->seq_last,
		.use = (uint32_t)a->use,
		.offset_div8 = (uint32_t)((a->frame->offset + FRAME_HEAD_BYTES) / 8),
		.body_bytes = h->body_bytes,
		.records = (uint16_t)u64_min(h->record_count, UINT16_MAX),
		.kind = h->kind,
	};
	if (h->index == 0) return;
	if (h->kind == ENTRY_COMMAND && !a->frame->is_moved)
		(void)journal_count_saved(&a->r->log->journal, a->use, a->body);
	/* A moved entry has the commit index of its first write. A table or a DOUBT record may have lowered it since
	 * then. */
	if (!a->frame->is_moved) g->commit_index = u64_max(g->commit_index, h->commit);
	if (a->frame->is_moved)
		apply_moved(g, &location, h);
	else
		apply_entry(g, &location, h, a->proves);
}

static void take_vote(struct log_group *g, uint64_t term, uint64_t vote)
{
	if (term < g->term) return;
	g->term = term;
	g->vote = vote;
}

static void apply_vote(const struct applied *a)
{
	struct log_group *g = applied_group(a);
	take_vote(g, a->h->term, a->h->index);
	g->commit_index = u64_max(g->commit_index, a->h->commit); /* log_record_commit */
	if (a->proves) replay_clear_doubt(g, DOUBT_VOTE);
}

/* Ends the group's log at this entry, as a record of the journal states. Returns true if the entry there has this
 * term. */
static bool ends_with(struct log_group *g, uint64_t last, uint64_t term)
{
	replay_extend(g, last);
	cut_to(g, last);
	/* A checkpointed entry shows the final log, not the log at that time. An entry that was not read yet shows
	 * nothing. */
	bool is_unseen = last > g->checkpointed_index && !locations_at(&g->locations, last)->use;
	bool is_same = replay_continues_log(g, last, (uint32_t)term),
	     is_other = !is_same && !is_unseen && last > g->checkpointed_index;
	/* Another entry is at this index. It was replaced by an entry that is lost, and must not be taken for that
	 * one. */
	if (is_other) locations_at(&g->locations, last)->use = 0;
	if (is_unseen) term_ranges_insert(&g->terms, last, term);
	if (is_unseen || is_other || last <= g->checkpointed_index) g->last_term = term;
	return is_same;
}

static void apply_trunc(const struct applied *a)
{
	struct log_group *g = applied_group(a);
	if (a->h->index == 0) return;
	uint64_t before = a->h->index - 1;
	bool is_same = ends_with(g, before, a->h->term);
	if (a->proves && is_same) replay_confirm(g, before);
}

static void apply_make(const struct applied *a)
{
	struct log *l = a->r->log;
	struct log_group *g = log_group_find(l, a->h->group);
	if (!g) {
		g = log_group_new(l, a->h->group);
		log_group_insert(l, g);
	}
	g->replay.is_in_journal = g->replay.has_make = true;
	if (g->is_stored) return;
	buf_clear(&g->conf);
	buf_append_slice(&g->conf, a->body);
}

static void apply_removal(const struct applied *a)
{
	struct log *l = a->r->log;
	struct log_group *g = log_group_find(l, a->h->group);
	checkpoints_unlink_later(l, a->h->group, 0, 0);
	log_note_deleted_group(l, a->h->group, a->use);
	if (!g) return;
	log_group_remove(l, g);
	log_group_free(g);
}

/* Applies an install, which replaces everything that the group had before (S19). If the state store already holds
 * this generation, it has its segments and state. */
static void apply_install(const struct applied *a)
{
	struct log_group *g = applied_group(a);
	struct install_body b;
	if (install_body_decode(a->body, &b) != OK) {
		replay_note_doubt(g, DOUBT_ENTRIES, "the record of an install is invalid");
		install_body_deinit(&b);
		return;
	}
	bool survives = log_has_bug(a->r->log, FAULT_bug_s19_suffix_survives);
	if (b.generation > g->generation) {
		if (g->generation) checkpoints_unlink_later_replaced(g, &b.segments, 0);
		g->generation = b.generation;
		g->is_installed = true;
		replay_clear_doubt(g, DOUBT_STATE); /* the install contains a state */
		g->installed_state_bytes = b.state_bytes;
		g->installed_state_crc = b.state_crc;
		g->state_index = a->h->index;
		g->state_term = a->h->term;
		buf_clear(&g->conf);
		buf_append_slice(&g->conf, b.conf);
		g->conf_index = b.conf_index;
		g->contiguous_from = b.contiguous_from;
		segment_list_deinit(&g->segments);
		segment_list_copy(&g->segments, &b.segments);
		if (a->h->index < g->checkpointed_index) { /* the entries were of another history (S31) */
			locations_deinit(&g->locations);
			g->locations.first = a->h->index + 1;
		}
		g->checkpointed_index = a->h->index;
		g->checkpointed_seq = b.seq_last;
		locations_drop_front(&g->locations, g->checkpointed_index);
		if (!survives) locations_truncate(&g->locations, g->locations.first);
		term_ranges_deinit(&g->terms);
		term_ranges_copy(&g->terms, &b.terms);
	} else if (!survives) {
		locations_truncate(&g->locations, g->locations.first);
		term_ranges_truncate(&g->terms, g->checkpointed_index + 1);
	}
	install_body_deinit(&b);
	if (survives && g->last_index > a->h->index) return;
	g->commit_index = u64_min(g->commit_index, a->h->index);
	g->last_index = a->h->index;
	g->last_term = a->h->term;
	g->last_seq = g->checkpointed_seq;
	g->replay.mismatch = g->replay.mismatch_next = 0;
	g->replay.recorded_doubt_from = 0;
	g->replay.is_recorded_applied_only = false;
	if (a->proves) replay_clear_doubt(g, DOUBT_ENTRIES);
}

static void apply_checkpoint_record(const struct applied *a)
{
	struct checkpoint_record s;
	if (checkpoint_record_decode(a->body, &s) == OK && s.checkpoint >= a->r->checkpoint_record.checkpoint)
		a->r->checkpoint_record = s;
}

static void apply_doubt_end(const struct applied *a)
{
	if (a->h->group == 0) {
		a->r->lacks_groups = a->r->lacks_recorded = false;
		return;
	}
	struct log_group *g = applied_group(a);
	take_vote(g, a->h->term, a->h->index);
	g->replay.is_recorded_applied_only = false;
	if (!a->proves) return;
	/* The record contains the last entry of the log at the end of the doubt. Entries that the damage took after
	 * it are no longer missing. */
	uint64_t last = a->h->seq_last;
	bool is_same = ends_with(g, last, a->h->commit),
	     is_there = last <= g->checkpointed_index || (is_same && replay_has_entry(g, last));
	bool is_broken = first_mismatch(g) && first_mismatch(g) <= last;
	g->replay.recorded_doubt_from = 0;
	replay_clear_doubt(g, DOUBT_VOTE | DOUBT_RECORDED);
	/* If that log is not complete here, more has been lost since. */
	if (g->replay.has_new_doubt && (!is_there || is_broken)) {
		g->replay.proof_index = last;
		return;
	}
	g->replay.mismatch = g->replay.mismatch_next = 0;
	replay_clear_doubt(g, DOUBT_ENTRIES);
}

/* Limits the entries that may have been replaced to those up to `commit`, the commit index in the DOUBT record.
 *
 * The start that wrote the record compared these entries with the state that it found. It continued with the
 * entries above that state, and stored a newer state from them. The newer state is therefore no sign that they were
 * replaced. */
static void keep_recorded_missing(struct log_group *g, uint64_t commit)
{
	struct segment_range was = { g->replay.maybe_replaced.from, u64_min(g->replay.maybe_replaced.to, commit) };
	bool any = g->replay.maybe_replaced.to && was.from <= was.to;
	if (any)
		g->replay.recorded_missing.from =
			g->replay.recorded_missing.to ? u64_min(g->replay.recorded_missing.from, was.from) : was.from;
	if (any) g->replay.recorded_missing.to = u64_max(g->replay.recorded_missing.to, was.to);
	g->replay.maybe_replaced = (struct segment_range) { 0 };
}

/* Returns true if the DOUBT record is about other damage, and is older than the damage that this replay found before
 * it. A start that knows of lost records doubts the log's end, and takes no commit index from behind them. */
static bool is_before_damage(const struct log_group *g, const struct entry_head *record)
{
	if (!g->replay.has_new_doubt || !g->replay.maybe_replaced.to) return false;
	return record->term & (DOUBT_CHECKPOINTED | DOUBT_APPLIED_ONLY) ||
	       record->commit > u64_max(g->replay.maybe_replaced.from - 1, g->state_index);
}

static void apply_doubt(const struct applied *a)
{
	if (a->h->group == 0) {
		a->r->lacks_groups = a->r->lacks_recorded = true;
		return;
	}
	struct log_group *g = applied_group(a);
	char what[200];
	struct segment_range maybe_replaced = g->replay.maybe_replaced;
	bool has_new_doubt = g->replay.has_new_doubt;
	g->commit_index = u64_min(g->commit_index, a->h->commit);
	(void)snprintf(what, sizeof what, "%.*s", SLICE_FMT(slice_first(a->body, sizeof what - 1)));
	replay_add_doubt(g, DOUBT_RECORDED | ((unsigned)a->h->term & (DOUBT_VOTE | DOUBT_ENTRIES)), what);
	g->replay.is_recorded_applied_only = (a->h->term & DOUBT_APPLIED_ONLY) != 0;
	g->replay.maybe_replaced = maybe_replaced;
	g->replay.has_new_doubt = has_new_doubt;
	/* The journal was continued where its end was lost, so only this record still shows that loss. */
	bool is_loss_unseen = a->h->term & DOUBT_ENDLESS && !maybe_replaced.to;
	if (is_loss_unseen)
		g->replay.maybe_replaced =
			(struct segment_range) { u64_max(a->h->index, g->commit_index + 1), g->last_index };
	if (is_loss_unseen || !is_before_damage(g, a->h)) keep_recorded_missing(g, a->h->commit);
	g->doubt_from = u64_min(g->doubt_from, a->h->index);
	if (a->h->term & DOUBT_ENTRIES) note_recorded_doubt(g, a->h->index);
	g->recorded_doubt_to = a->h->term & DOUBT_CHECKPOINTED ? g->checkpointed_index : 0;
	g->is_end_lost |= (a->h->term & DOUBT_ENDLESS) != 0;
	g->seq_bound = u64_max(g->seq_bound, a->h->seq_last);
	if (a->h->seq_last) g->replay.is_last_seq_unknown = false; /* the record contains the bound */
}

/* ---- tables ---- */

static void apply_row_log(struct log_group *g, const struct table_row *row, bool proves)
{
	bool was_lost = row->last_index > g->last_index;
	if (was_lost) {
		replay_extend(g, row->last_index);
	} else if (row->last_index < g->last_index && !(row->flags & TABLE_IN_DOUBT)) {
		/* For a group in doubt, a table contains the last entry before the gap. The entries after the gap are
		 * still here. */
		cut_to(g, row->last_index);
	}
	bool is_same =
		row->last_index == g->last_index && (was_lost || g->last_term == row->last_term || !row->last_index);
	if (is_same && row->last_index > g->checkpointed_index)
		term_ranges_insert(&g->terms, row->last_index, row->last_term);
	/* Another entry is at the last index. It was replaced by an entry that is lost, and must not be taken for
	 * that one. */
	if (!is_same && row->last_index == g->last_index && row->last_index > g->checkpointed_index)
		locations_at(&g->locations, row->last_index)->use = 0;
	if (row->last_index == g->last_index) {
		g->last_term = row->last_term;
		if (!(row->flags & TABLE_IN_DOUBT)) g->last_seq = row->seq_last;
	}
	/* The table does not prove entries that were not read: they may follow as moved entries, or be lost. */
	uint64_t recorded = g->replay.recorded_doubt_from;
	if (is_same && proves) replay_confirm(g, row->last_index);
	g->replay.recorded_doubt_from = recorded;
	if (!is_same && !(row->flags & TABLE_IN_DOUBT))
		replay_note_doubt(g, DOUBT_ENTRIES, "its last entry is not that of the table");
}

static void apply_row(const struct applied *a, const struct table_row *row)
{
	struct log *l = a->r->log;
	struct log_group *g = log_group_find(l, row->id);
	bool was_known = g && g->replay.is_in_journal;
	if (!g) {
		g = log_group_new(l, row->id);
		log_group_insert(l, g);
		if (a->r->has_base)
			replay_note_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES, "the record that made the group is lost");
	}
	g->replay.is_in_journal = true;
	take_vote(g, row->term, row->vote);
	g->commit_index = a->proves ? row->commit : u64_max(g->commit_index, row->commit);
	bool has_all = g->is_stored || (g->replay.has_make && row->generation <= g->generation);
	if (!g->is_stored && row->generation > g->generation) g->generation = row->generation;
	if (!has_all && row->checkpointed_index > g->checkpointed_index) {
		/* The state store does not contain the checkpointed part of this group, so that part is lost. This
		 * does not apply if MAKE was read: the state store is then one checkpoint back, and all entries are
		 * still in the journal (S13). */
		replay_note_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES | DOUBT_STATE, "its state is lost");
		g->checkpointed_index = g->last_index = row->checkpointed_index;
		g->checkpointed_seq = g->last_seq = row->seq_last;
		locations_deinit(&g->locations);
		g->locations.first = g->checkpointed_index + 1;
		g->contiguous_from = g->checkpointed_index + 1;
	}
	if (!was_known && g->last_index > row->last_index) {
		/* The state store is ahead of this table. The entries after the table follow in the journal. */
		g->last_index = row->last_index;
		g->last_term = row->last_term;
	}
	apply_row_log(g, row, a->proves);
	/* A table that does not list the group as in doubt was written after the doubt ended, even if the record of
	 * that end was not read. */
	bool has_ended = !(row->flags & TABLE_IN_DOUBT);
	if (a->proves) replay_clear_doubt(g, DOUBT_VOTE | (has_ended ? DOUBT_RECORDED : 0));
	if (row->flags & TABLE_IN_DOUBT && !(g->doubt & DOUBT_RECORDED)) {
		bool has_new_doubt = g->replay.has_new_doubt;
		replay_add_doubt(g, DOUBT_RECORDED | DOUBT_VOTE | DOUBT_ENTRIES,
			row->flags & TABLE_OLDER_COPY ? DOUBT_OLDER_COPY_REASON : "it was damaged before");
		g->replay.has_new_doubt = has_new_doubt;
		g->doubt_from = row->doubt_from;
		note_recorded_doubt(g, row->doubt_from);
		g->recorded_doubt_to = 0;
		g->is_end_lost |= (row->flags & TABLE_ENDLESS) != 0;
	}
	g->replay.is_recorded_applied_only = (row->flags & TABLE_APPLIED_ONLY) != 0;
	if (a->proves && has_ended) g->replay.recorded_doubt_from = 0;
	g->seq_bound = u64_max(g->seq_bound, row->seq_last);
	if (a->proves) g->replay.is_last_seq_unknown = false;
}

/* Removes known groups that are not in the table: they were deleted, and their GONE record is lost. */
static void apply_absence(const struct applied *a, const struct table_head *t)
{
	struct log *l = a->r->log;
	uint64_t at = 0;
	for (uint32_t i = 0; i < l->groups_count;) {
		struct log_group *g = l->groups[i];
		struct table_row row = { 0 };
		while (at < t->recover_count_bytes) {
			table_row_decode(a->body, at, &row);
			if (row.id >= g->id) break;
			at++;
		}
		bool is_there = at < t->recover_count_bytes && row.id == g->id;
		/* The state store may contain a group that is created later in the journal. */
		if (!is_there && !g->replay.is_in_journal && g->is_stored)
			replay_clear_doubt(g, DOUBT_VOTE | DOUBT_ENTRIES);
		if (is_there || (!g->replay.is_in_journal && g->is_stored)) {
			i++;
			continue;
		}
		checkpoints_unlink_later(l, g->id, 0, 0);
		log_group_remove(l, g);
		log_group_free(g);
	}
}

static void apply_table(const struct applied *a)
{
	struct table_head t;
	if (table_head_decode(a->body, &t) != OK) return;
	for (uint64_t i = 0; i < t.recover_count_bytes; i++) {
		struct table_row row;
		table_row_decode(a->body, i, &row);
		if (row.id) apply_row(a, &row);
	}
	if (a->proves) apply_absence(a, &t);
	if (t.checkpoint_record.checkpoint >= a->r->checkpoint_record.checkpoint)
		a->r->checkpoint_record = t.checkpoint_record;
	if (!a->proves) return;
	a->r->has_base = true;
	a->r->lacks_groups = a->r->lacks_recorded = (t.flags & TABLE_LACKS_GROUPS) != 0;
}

/* ---- dispatch ---- */

typedef void apply_fn(const struct applied *a);
static apply_fn *const apply_local[ENTRY_KIND_END] = {
	[ENTRY_VOTE] = apply_vote,
	[ENTRY_TRUNC] = apply_trunc,
	[ENTRY_MAKE] = apply_make,
	[ENTRY_GONE] = apply_removal,
	[ENTRY_INSTALL] = apply_install,
	[ENTRY_CHECKPOINT] = apply_checkpoint_record,
	[ENTRY_TABLE] = apply_table,
	[ENTRY_DOUBT_END] = apply_doubt_end,
	[ENTRY_DOUBT] = apply_doubt,
};
enum { ENTRY_LOCAL_FIRST = ENTRY_VOTE };

void replay_apply(struct replay *r, uint64_t use, const struct frame *f, const struct entry_head *h, struct slice body,
	bool is_rebuilt)
{
	struct applied a = { r, use, f, h, body, !is_rebuilt };
	if (h->kind && h->kind < ENTRY_LOCAL_FIRST && h->group)
		apply_replicated(&a);
	else if (h->kind < ENTRY_KIND_END && apply_local[h->kind])
		apply_local[h->kind](&a);
	else if (h->group)
		replay_note_doubt(applied_group(&a), DOUBT_VOTE | DOUBT_ENTRIES,
			"a record of a kind that this binary does not support");
}

/* ---- the end ---- */

/* Marks entries that may have been replaced and that the state covers as missing. The covered entries were committed,
 * and the entry that is here may be an older one that was replaced.
 *
 * An entry with the term of the state is kept: one leader wrote both, and a leader does not replace its own entries.
 * Entries above the state may be an old end of the log: raft compares them with the leader's log before they count as
 * committed. */
static void replay_mark_missing(struct log_group *g, struct segment_range maybe_replaced)
{
	uint64_t from = u64_max(maybe_replaced.from, g->locations.first),
		 to = u64_min(maybe_replaced.to, g->state_index);
	for (uint64_t i = from; i <= to && i <= g->last_index; i++)
		if (term_ranges_term(&g->terms, i) != g->state_term) locations_at(&g->locations, i)->use = 0;
}

static uint64_t finish_maybe_replaced(struct log_group *g)
{
	if (!(g->doubt & DOUBT_ENTRIES)) return UINT64_MAX;
	if (g->replay.recorded_missing.to) replay_mark_missing(g, g->replay.recorded_missing);
	if (g->replay.maybe_replaced.to == 0) return UINT64_MAX;
	replay_mark_missing(g, g->replay.maybe_replaced);
	return g->replay.maybe_replaced.from - 1;
}

/* Puts the group in doubt if entries are missing. The log ends before the first missing entry that the state does not
 * cover. It continues after missing entries that the state covers, but these are damage too. */
static void finish_gaps(struct log_group *g)
{
	for (uint32_t i = 0; i < g->locations.count; i++) {
		uint64_t index = g->locations.first + i;
		bool is_break = index == first_mismatch(g) && index > g->state_index;
		if (locations_at(&g->locations, index)->use && !is_break) continue;
		replay_note_doubt(g, DOUBT_ENTRIES, "entries are missing");
		g->doubt_from = u64_min(g->doubt_from, index);
		if (index > g->state_index) {
			/* The entries from here on can only be read, until the group is appended to again. */
			g->after_gap = (struct entry_locations) { .first = index };
			for (uint64_t k = index; k < g->locations.first + g->locations.count; k++)
				*locations_push(&g->after_gap) = *locations_at(&g->locations, k);
			cut_to(g, index - 1);
			return;
		}
		g->damaged.from = g->damaged.from ? g->damaged.from : index;
		g->damaged.to = index;
		g->contiguous_from = index + 1;
	}
}

/* Determines the highest sequence that a lost message may have. If the end of the log is lost, the size of the
 * journal limits the number of lost records. */
static void finish_bound(struct log_group *g, bool is_last_seq_unknown)
{
	if (!(g->doubt & (DOUBT_ENTRIES | DOUBT_STATE))) return;
	g->seq_bound = u64_max(g->seq_bound, u64_max(g->last_seq, g->checkpointed_seq));
	if (is_last_seq_unknown) g->seq_bound += journal_records_max(g->log);
}

static void finish_recorded_doubt(struct log_group *g)
{
	if (!g->replay.recorded_doubt_from || g->doubt & DOUBT_ENTRIES ||
		log_has_bug(g->log, FAULT_bug_s7_doubt_forgotten))
		return;
	if (!g->doubt_reason) g->doubt_reason = mem_strdup("it was damaged before");
	g->doubt_from =
		g->doubt ? u64_min(g->doubt_from, g->replay.recorded_doubt_from) : g->replay.recorded_doubt_from;
	g->doubt |= DOUBT_ENTRIES;
}

static void finish_group(struct log_group *g)
{
	struct log *l = g->log;
	bool is_last_seq_unknown = g->replay.is_last_seq_unknown; /* the doubts found below would set it */
	if (!g->is_stored && !g->replay.has_make && !g->is_installed)
		replay_note_doubt(
			g, DOUBT_STATE | DOUBT_VOTE | DOUBT_ENTRIES, "the record that made the group is lost");
	if (g->last_index < g->checkpointed_index) {
		/* The journal ends before the state store's last entry: blocks are lost. */
		g->last_index = g->checkpointed_index;
		g->last_term = term_ranges_term(&g->terms, g->checkpointed_index);
	}
	if (g->last_index < g->state_index) replay_extend(g, g->state_index);
	finish_proof(g);
	uint64_t commit_sure = finish_maybe_replaced(g);
	finish_gaps(g);
	g->is_end_lost |= is_last_seq_unknown && g->doubt & DOUBT_ENTRIES;
	if (!g->last_term) g->last_term = term_ranges_term(&g->terms, g->last_index);
	if (g->last_index == g->state_index && g->state_term) {
		if (!g->last_term || g->last_term < g->state_term) g->last_term = g->state_term;
		if (term_ranges_term(&g->terms, g->last_index) != g->last_term)
			term_ranges_insert(&g->terms, g->last_index, g->last_term);
	}
	/* last_seq must not be higher than the sequence of the last entry that is here. Otherwise a search by
	 * sequence would skip the entries that follow. */
	g->seq_bound = u64_max(g->seq_bound, g->last_seq);
	g->last_seq = log_group_seq_at(g, g->last_index);
	if (log_has_bug(l, FAULT_bug_s8_commit_forgotten)) g->commit_index = 0;
	if (g->commit_index > g->last_index && !log_has_bug(l, FAULT_bug_s7_no_doubt))
		replay_note_doubt(g, DOUBT_ENTRIES, "entries that were committed are missing");
	finish_recorded_doubt(g);
	if (g->replay.has_new_doubt) g->recorded_doubt_to = 0;
	g->is_only_applied_damaged = g->replay.is_recorded_applied_only && !g->replay.has_unrecorded_cause;
	finish_bound(g, is_last_seq_unknown);
	g->commit_index = u64_max(u64_min(g->commit_index, commit_sure), g->state_index);
	g->commit_index = u64_min(g->commit_index, g->last_index);
	if (g->last_term > g->term) take_vote(g, g->last_term, 0);
	g->durable_index = g->last_index;
	ASSERT(g->locations.first == g->checkpointed_index + 1 &&
		g->locations.first + g->locations.count == g->last_index + 1);
}

void replay_finish(struct replay *r)
{
	struct log *l = r->log;
	for (uint32_t i = 0; i < l->groups_count;) {
		struct log_group *g = l->groups[i];
		if (!g->replay.is_in_journal && !g->doubt) {
			/* The journal's tables do not contain this group, so it was deleted. The state store still
			 * has it until the next checkpoint (S18). */
			checkpoints_unlink_later(l, g->id, 0, 0);
			log_group_remove(l, g);
			log_group_free(g);
			continue;
		}
		finish_freed_uses(g, r->checkpoint_record.use_before);
		finish_group(g);
		i++;
	}
}
