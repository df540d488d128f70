/* SPDX-License-Identifier: Apache-2.0 */
/* log_group — creates and deletes the groups of a log (S18), appends and truncates entries, records votes and doubts.
 *
 *   log_append: entry head -> frame in the open block -> 24-byte location in memory -> done when the block is durable
 *
 * A record is added to the journal before the group changes in memory. The record may begin a new slot, and the table
 * at the start of a slot contains the groups as they were before the record. */
#include <stdio.h>

#include "log_internal.h"

/* ---- the set of groups ---- */

/* Returns the position of the first group whose id is at least `id`. */
static uint32_t log_group_position(const struct log *l, uint64_t id)
{
	uint32_t low = 0, high = l->groups_count;
	while (low < high) {
		uint32_t mid = low + (high - low) / 2;
		if (l->groups[mid]->id < id)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

struct log_group *log_group_find(struct log *l, uint64_t id)
{
	uint32_t at = log_group_position(l, id);
	return at < l->groups_count && l->groups[at]->id == id ? l->groups[at] : NULL;
}

struct log_group *log_group_after(struct log *l, uint64_t id)
{
	if (id == UINT64_MAX) return NULL;
	uint32_t at = log_group_position(l, id + 1);
	return at < l->groups_count ? l->groups[at] : NULL;
}

uint64_t log_group_id(const struct log_group *g) { return g->id; }

void log_group_set_name(struct log_group *g, struct slice name)
{
	struct buf b = { 0 };
	if (name.n)
		buf_append_slice(&b, name);
	else
		buf_printf(&b, "group %llu", (unsigned long long)g->id);
	mem_free(g->label);
	g->label = mem_strdup(buf_str(&b));
	buf_deinit(&b);
}

const char *log_group_label(const struct log_group *g) { return g->label; }

struct log_group *log_group_new(struct log *l, uint64_t id)
{
	ASSERT(id > 0);
	struct log_group *g = NEW(struct log_group);
	g->log = l;
	g->id = id;
	log_group_set_name(g, SLICE_NULL);
	g->generation = 1;
	g->contiguous_from = 1;
	g->locations.first = 1;
	return g;
}

void log_group_free(struct log_group *g)
{
	buf_deinit(&g->applied_conf);
	buf_deinit(&g->conf);
	segment_list_deinit(&g->segments);
	locations_deinit(&g->locations);
	locations_deinit(&g->after_gap);
	array_deinit(&g->partial);
	missing_forget(g);
	term_ranges_deinit(&g->terms);
	mem_free(g->doubt_reason);
	mem_free(g->label);
	mem_free(g);
}

void log_group_insert(struct log *l, struct log_group *g)
{
	uint32_t at = log_group_position(l, g->id);
	ASSERT(at == l->groups_count || l->groups[at]->id != g->id);
	if (l->groups_count == l->groups_cap) {
		l->groups_cap = l->groups_cap ? l->groups_cap * 2 : 16;
		l->groups = mem_realloc(l->groups, l->groups_cap * sizeof(struct log_group *));
	}
	memmove(l->groups + at + 1, l->groups + at, (l->groups_count - at) * sizeof(struct log_group *));
	l->groups[at] = g;
	l->groups_count++;
}

void log_group_remove(struct log *l, struct log_group *g)
{
	uint32_t at = log_group_position(l, g->id);
	ASSERT(at < l->groups_count && l->groups[at] == g);
	l->groups_count--;
	memmove(l->groups + at, l->groups + at + 1, (l->groups_count - at) * sizeof(struct log_group *));
}

void log_group_place(const struct log_group *g, struct segment_place *out)
{
	*out = (struct segment_place) {
		.dir = g->log->options.dir,
		.group = g->id,
		.generation = g->generation,
		.store = identity_store_low(&g->log->identity),
	};
}

/* ---- creation and deletion (S18) ---- */

bool log_can_hold_groups(const struct log *l, uint64_t count)
{
	return table_bytes(count) <= l->identity.slot_bytes / 4;
}

enum err log_group_create(struct log *l, uint64_t id, struct slice conf, struct log_req *req, struct log_group **out)
{
	ASSERT(id > 0 && !l->is_closing);
	*out = NULL;
	if (log_group_find(l, id)) return ERR_EXISTS;
	if (conf.n > u64_min(LOG_GROUP_LOCAL_MAX, l->identity.slot_bytes / 8)) return ERR_TOO_LARGE;
	if (!log_can_hold_groups(l, (uint64_t)l->groups_count + 1)) return ERR_FULL;
	enum err e = log_admit(l, LOG_ADMIT_GROWS, entry_bytes(conf.n));
	if (e != OK) return e;
	struct log_group *g = log_group_new(l, id);
	struct entry_head h = { .kind = ENTRY_MAKE, .group = id };
	(void)journal_add(l, g, &h, conf);
	buf_append_slice(&g->conf, conf);
	buf_append_slice(&g->applied_conf, conf);
	log_group_insert(l, g);
	if (l->lacks_groups) {
		log_group_set_in_doubt(
			g, DOUBT_VOTE | DOUBT_ENTRIES, 1, "it may have existed before damage destroyed its record");
		log_group_record_doubt(g);
	}
	journal_wait(l, req);
	diag_trace(l->diag, "log make", id, 0, 0);
	*out = g;
	return OK;
}

bool log_may_miss_groups(const struct log *l) { return l->lacks_groups; }

void log_record_missing_groups(struct log *l)
{
	struct entry_head h = { .kind = ENTRY_DOUBT };
	(void)journal_add(l, NULL, &h, SLICE("groups may be missing"));
}

void log_groups_restored(struct log *l, struct log_req *req)
{
	ASSERT(!l->is_closing);
	if (l->is_dead) return;
	if (l->lacks_groups) {
		struct entry_head h = { .kind = ENTRY_DOUBT_END };
		(void)journal_add(l, NULL, &h, SLICE_NULL);
		diag_line(l->diag, DIAG_INFO, "log: missing groups were created again, in doubt");
	}
	l->lacks_groups = false;
	journal_wait(l, req);
}

void log_group_delete(struct log_group *g, struct log_req *req)
{
	struct log *l = g->log;
	ASSERT(!l->is_closing);
	struct entry_head h = { .kind = ENTRY_GONE, .group = g->id };
	(void)journal_add(l, g, &h, SLICE_NULL);
	journal_wait(l, req);
	log_note_deleted_group(l, g->id, l->journal.use);
	diag_trace(l->diag, "log gone", g->id, g->last_index, 0);
	install_abort_group(g);
	read_cancel_group(g);
	checkpoints_forget_group(l, g);
	if (g->erase_pending || g->erase_requested || g->is_erasing) erase_sweep(l);
	checkpoints_unlink_later(l, g->id, 0, journal_last_number(l));
	journal_forget_group(l, g);
	log_group_clear_unapplied(g);
	l->uncheckpointed_bytes -= g->uncheckpointed_bytes;
	log_group_remove(l, g);
	log_group_free(g);
}

void log_group_attach(struct log_group *g, const struct log_group_ops *ops, void *owner)
{
	ASSERT(!g->ops && ops);
	g->ops = ops;
	g->owner = owner;
}

void log_group_detach(struct log_group *g)
{
	g->ops = NULL;
	g->owner = NULL;
	g->missing.is_watched = false;
	checkpoints_forget_owner(g->log, g);
	erase_forget_owner(g);
}

/* ---- writing ---- */

void log_group_add_unapplied(struct log_group *g, const struct entry_location *r)
{
	if (!r->use) return;
	uint64_t bytes = location_frame_bytes(r);
	g->unapplied_bytes += bytes;
	g->log->unapplied_bytes += bytes;
	journal_slot(g->log, r->use)->unapplied_bytes += bytes;
}

void log_group_remove_unapplied(struct log_group *g, const struct entry_location *r)
{
	if (!r->use) return;
	uint64_t bytes = location_frame_bytes(r);
	struct slot *slot = journal_slot(g->log, r->use);
	ASSERT(g->unapplied_bytes >= bytes && g->log->unapplied_bytes >= bytes && slot->unapplied_bytes >= bytes);
	g->unapplied_bytes -= bytes;
	g->log->unapplied_bytes -= bytes;
	slot->unapplied_bytes -= bytes;
}

uint64_t log_group_last_readable(const struct log_group *g)
{
	uint64_t last = g->after_gap.count ? g->after_gap.first + g->after_gap.count - 1 : g->last_index;
	for (uint32_t i = 0; i < g->partial.count; i++) last = u64_max(last, g->partial.items[i].at.index);
	return last;
}

static void log_group_drop_after_gap(struct log_group *g)
{
	for (uint32_t i = 0; i < g->after_gap.count; i++)
		log_group_remove_unapplied(g, locations_at(&g->after_gap, g->after_gap.first + i));
	if (g->after_gap.count) {
		g->epoch++;
		g->cuts++;
	}
	locations_deinit(&g->after_gap);
	g->partial.count = 0;
	g->after_gap_bytes = 0;
}

/* Stops counting the group's entries as unapplied and drops the entries after a gap. Called when the group is deleted
 * or an install replaces its log. */
void log_group_clear_unapplied(struct log_group *g)
{
	for (uint64_t i = u64_max(g->applied_index, g->checkpointed_index) + 1; i <= g->last_index; i++)
		log_group_remove_unapplied(g, locations_at(&g->locations, i));
	log_group_drop_after_gap(g);
	ASSERT(g->unapplied_bytes == 0 || log_has_bug(g->log, FAULT_bug_s12_uncommitted));
}

static void append_one(struct log_group *g, const struct log_entry *e)
{
	struct log *l = g->log;
	bool is_command = e->kind == ENTRY_COMMAND;
	ASSERT(is_command || e->kind == ENTRY_BARRIER || e->kind == ENTRY_CHANGE);
	ASSERT(e->term >= g->last_term && e->term > 0);
	ASSERT(!is_command || e->body.n >= BATCH_HEAD_BYTES);
	ASSERT(e->body.n <= l->options.entry_bytes_max);
	struct entry_head h = {
		.kind = (uint8_t)e->kind,
		.group = g->id,
		.index = g->last_index + 1,
		.term = e->term,
		.commit = g->commit_index,
		.seq_last = is_command ? le64_get(e->body.p + 8) : g->last_seq,
		.record_count = is_command ? le32_get(e->body.p) : 0,
		.prev_term = (uint32_t)g->last_term,
	};
	if (g->after_gap.count) log_group_drop_after_gap(g);
	struct entry_location location = journal_add(l, g, &h, e->body);
	if (is_command) l->packs.saved_bytes += journal_count_saved(&l->journal, location.use, e->body);
	*locations_push(&g->locations) = location;
	term_ranges_add(&g->terms, h.index, h.term);
	g->last_index = h.index;
	g->last_term = h.term;
	g->last_seq = h.seq_last;
	g->uncheckpointed_bytes += location_bytes(&location);
	l->uncheckpointed_bytes += location_bytes(&location);
	log_group_add_unapplied(g, &location);
	ASSERT(g->locations.first + g->locations.count == g->last_index + 1);
}

void log_append(struct log_group *g, struct log_req *req, const struct log_entry *entries, unsigned count)
{
	ASSERT(count > 0 && !g->log->is_closing);
	ASSERT(!g->is_committing || log_has_bug(g->log, FAULT_bug_s19_early_answer));
	for (unsigned i = 0; i < count && !g->log->is_dead; i++) append_one(g, &entries[i]);
	journal_wait(g->log, req);
}

uint64_t log_group_seq_at(const struct log_group *g, uint64_t index)
{
	for (uint64_t i = index; i > g->checkpointed_index; i--) {
		const struct entry_location *location = locations_at(&g->locations, i);
		if (location->use) return location->seq_last;
	}
	return g->checkpointed_seq;
}

/* Removes the entries from index `from` on from memory. */
void log_group_truncate(struct log_group *g, uint64_t from)
{
	ASSERT(from > g->checkpointed_index && from > g->applied_index);
	for (uint64_t i = from; i <= g->last_index; i++) {
		const struct entry_location *location = locations_at(&g->locations, i);
		log_group_remove_unapplied(g, location);
		g->uncheckpointed_bytes -= location_bytes(location);
		g->log->uncheckpointed_bytes -= location_bytes(location);
	}
	locations_truncate(&g->locations, from);
	term_ranges_truncate(&g->terms, from);
	g->last_index = from - 1;
	g->last_term = term_ranges_term(&g->terms, from - 1);
	g->last_seq = log_group_seq_at(g, from - 1);
	g->durable_index = u64_min(g->durable_index, from - 1);
	g->epoch++;
	g->cuts++;
}

void log_truncate(struct log_group *g, uint64_t from)
{
	struct log *l = g->log;
	ASSERT(from > g->commit_index && !l->is_closing && !g->is_committing);
	if (from > g->last_index || l->is_dead) return;
	struct entry_head h = {
		.kind = ENTRY_TRUNC,
		.group = g->id,
		.index = from,
		.term = term_ranges_term(&g->terms, from - 1),
	};
	(void)journal_add(l, g, &h, SLICE_NULL);
	diag_trace(l->diag, "log truncate", g->id, from, g->last_index);
	log_group_truncate(g, from);
}

void log_vote(struct log_group *g, uint64_t term, uint64_t vote, struct log_req *req)
{
	struct log *l = g->log;
	ASSERT(term >= g->term && !l->is_closing);
	if (l->is_dead) return;
	struct entry_head h = { .kind = ENTRY_VOTE, .group = g->id, .index = vote, .term = term };
	(void)journal_add(l, g, &h, SLICE_NULL);
	g->term = term;
	g->vote = vote;
	journal_wait(l, req);
}

void log_doubt_end(struct log_group *g, uint64_t term, uint64_t leader, struct log_req *req)
{
	struct log *l = g->log;
	ASSERT(term >= g->term && !l->is_closing);
	if (l->is_dead) return;
	struct entry_head h = {
		.kind = ENTRY_DOUBT_END,
		.group = g->id,
		.index = leader,
		.term = term,
		.seq_last = g->last_index,
		.commit = g->last_term,
	};
	(void)journal_add(l, g, &h, SLICE_NULL);
	/* Stranded entries lie behind the end of the leader's log, or the leader would have sent them. */
	log_group_drop_after_gap(g);
	g->term = term;
	g->vote = leader;
	g->doubt = 0;
	g->doubt_from = g->seq_bound = 0;
	g->is_end_lost = g->is_only_applied_damaged = false;
	g->recorded_doubt_to = 0;
	mem_free(g->doubt_reason);
	g->doubt_reason = NULL;
	diag_line(l->diag, DIAG_DEBUG, "log %s: complete again in term %llu", g->label, (unsigned long long)term);
	journal_wait(l, req);
}

void log_commit(struct log_group *g, uint64_t index)
{
	ASSERT(index <= g->last_index || log_has_bug(g->log, FAULT_bug_s19_early_answer));
	g->commit_index = u64_max(g->commit_index, index);
}

void log_applied(struct log_group *g, uint64_t index, uint64_t term, struct slice conf, uint64_t conf_index)
{
	const bool is_here = index >= g->applied_index && index <= g->last_index;
	ASSERT(is_here || log_has_bug(g->log, FAULT_bug_s19_early_answer));
	if (!is_here) return;
	if (index > g->applied_index) {
		g->log->checkpoints.moves_in_row = 0;
		g->log->checkpoints.compact.repeats_pass = true; /* a pass may have run since the append */
	}
	for (uint64_t i = u64_max(g->applied_index, g->checkpointed_index) + 1; i <= index; i++)
		log_group_remove_unapplied(g, locations_at(&g->locations, i));
	g->applied_index = index;
	g->applied_term = term;
	log_commit(g, index);
	if (!conf.p) return;
	buf_clear(&g->applied_conf);
	buf_append_slice(&g->applied_conf, conf);
	g->applied_conf_index = conf_index;
}

void log_trim(struct log_group *g, uint64_t index)
{
	ASSERT(index <= g->applied_index + 1);
	if (index <= g->trim_index) return;
	g->trim_index = index;
	checkpoints_trimmed(g->log);
}

/* ---- status, doubt and damage ---- */

uint64_t log_group_first_index(const struct log_group *g)
{
	return g->segments.count ? g->segments.rows[0].first_index : g->locations.first;
}

uint64_t log_term_at(const struct log_group *g, uint64_t index)
{
	if (index == 0 || index > g->last_index) return 0;
	if (index == g->state_index && g->state_term) return g->state_term;
	return term_ranges_term(&g->terms, index);
}

/* Returns the range of entries that the doubt is about. A gap ends where the log continues behind it. The range has no
 * known end (`to` is 0) if a damaged place may have contained any number of entries. */
static struct segment_range lost_range(const struct log_group *g)
{
	struct segment_range lost = g->damaged;
	if (!(g->doubt & (DOUBT_ENTRIES | DOUBT_STATE))) return (struct segment_range) { 0 };
	if (!lost.from) lost.from = g->doubt_from;
	lost.from = u64_min(lost.from, g->doubt_from);
	bool has_end = g->damaged.from && g->doubt_from >= g->damaged.from && !g->is_end_lost;
	if (has_end && !g->after_gap.count) return lost;
	if (g->recorded_doubt_to && !g->is_end_lost && !g->after_gap.count)
		return (struct segment_range) { lost.from, u64_max(lost.to, g->recorded_doubt_to) };
	lost.to = 0;
	for (uint32_t i = 0; i < g->after_gap.count && !g->is_end_lost; i++) {
		uint64_t index = g->after_gap.first + i;
		if (!locations_at(&g->after_gap, index)->use) lost.to = index;
	}
	return lost;
}

bool log_group_has_only_applied_damage(const struct log_group *g)
{
	return g->doubt && g->is_only_applied_damaged && !(g->doubt & DOUBT_STATE);
}

void log_group_info(const struct log_group *g, struct log_group_info *out)
{
	uint64_t first = log_group_first_index(g), stored = g->uncheckpointed_bytes;
	for (uint32_t i = 0; i < g->segments.count; i++) stored += g->segments.rows[i].bytes;
	*out = (struct log_group_info) {
		.term = g->term,
		.vote = g->vote,
		.state_index = g->state_index,
		.state_term = g->state_term,
		.conf = buf_slice(&g->conf),
		.conf_index = g->conf_index,
		.first_index = first,
		.contiguous_from = u64_max(g->contiguous_from, first),
		.last_index = g->last_index,
		.last_term = g->last_term,
		.durable_index = g->durable_index,
		.commit_index = g->commit_index,
		.generation = g->generation,
		.stored_bytes = stored,
		.uncheckpointed_bytes = g->uncheckpointed_bytes,
		.in_doubt = log_group_is_in_doubt(g),
		.doubt_votes_only = g->doubt && !(g->doubt & DOUBT_ENTRIES),
		.damaged_from = g->damaged.from,
		.damaged_to = g->damaged.to,
		.is_only_applied_damaged = log_group_has_only_applied_damage(g),
		.has_missing = g->missing.gaps.count > 0,
		.checkpointed_index = g->checkpointed_index,
		.applied_seq = log_group_seq_at(g, u64_min(g->applied_index, g->last_index)),
	};
	struct segment_range lost = lost_range(g);
	out->lost_from = lost.from;
	out->lost_to = lost.to;
	out->last_readable_index = log_group_last_readable(g);
	out->seq_bound = g->doubt ? u64_max(g->seq_bound, g->last_seq) : g->last_seq;
	out->state_lost = (g->doubt & DOUBT_STATE) != 0;
	out->segments_lost = out->state_lost && g->checkpointed_index > 0 && g->segments.count == 0;
}

const char *log_group_doubt(const struct log_group *g) { return g->doubt ? g->doubt_reason : ""; }

void log_group_set_in_doubt(struct log_group *g, unsigned why, uint64_t from, const char *fmt, ...)
{
	struct log *l = g->log;
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	/* The owner logs the doubt, because it can name the consequences and the remedy. */
	if (!g->doubt) {
		diag_count(l->diag, COUNTER_log_groups_doubted);
		g->doubt_from = from;
		mem_free(g->doubt_reason);
		g->doubt_reason = mem_strdup(buf_str(&text));
	}
	g->doubt |= why;
	g->is_only_applied_damaged = false;
	g->doubt_from = u64_min(g->doubt_from, from);
	buf_deinit(&text);
}

void log_group_record_doubt(struct log_group *g)
{
	struct log *l = g->log;
	ASSERT(g->doubt);
	if (log_has_bug(l, FAULT_bug_s7_doubt_forgotten) || l->is_dead) return;
	struct segment_range lost = lost_range(g);
	bool is_checkpointed = !(g->doubt & DOUBT_STATE) && lost.to && lost.to <= g->checkpointed_index;
	struct entry_head h = {
		.kind = ENTRY_DOUBT,
		.group = g->id,
		.index = g->doubt_from,
		.term = (g->doubt & (DOUBT_VOTE | DOUBT_ENTRIES)) | (is_checkpointed ? DOUBT_CHECKPOINTED : 0u) |
			(g->is_end_lost ? DOUBT_ENDLESS : 0u) |
			(log_group_has_only_applied_damage(g) ? DOUBT_APPLIED_ONLY : 0u),
		.commit = g->commit_index,
		.seq_last = g->seq_bound = u64_max(g->seq_bound, g->last_seq),
	};
	(void)journal_add(l, g, &h, slice_of_str(g->doubt_reason));
	g->doubt |= DOUBT_RECORDED;
}

bool log_group_has_unrecorded_doubt(const struct log_group *g)
{
	if (g->replay.is_recorded_applied_only && !log_group_has_only_applied_damage(g)) return true;
	return !(g->doubt & DOUBT_RECORDED) || (g->recorded_doubt_to && lost_range(g).to == 0);
}

bool log_group_can_lose_segment(const struct log_group *g, const struct segment_info *info)
{
	uint32_t at = segment_list_find(&g->segments, info->first_index);
	uint64_t seq_before = at > 0 ? g->segments.rows[at - 1].seq_last : 0;
	return !(g->doubt & DOUBT_STATE) && info->last_index <= g->state_index && info->seq_last == seq_before;
}

void log_group_lose_segment(struct log_group *g, const struct segment_info *info, const char *what)
{
	diag_line(g->log->diag, DIAG_WARN,
		"log %s: the segment of entries %llu..%llu %s. It held no messages: nothing is lost", g->label,
		(unsigned long long)info->first_index, (unsigned long long)info->last_index, what);
	g->contiguous_from = u64_max(g->contiguous_from, info->last_index + 1);
	g->segments.rows[segment_list_find(&g->segments, info->first_index)].bytes = 0;
}

void log_group_forget_lost_segments(struct log_group *g)
{
	struct segment_list *l = &g->segments;
	uint32_t kept = 0;
	for (uint32_t i = 0; i < l->count; i++)
		if (l->rows[i].bytes) l->rows[kept++] = l->rows[i];
	l->count = kept;
}

/* Returns true if the damage is in a segment without messages. The segment is then removed from the list. */
static bool damage_is_harmless(struct log_group *g, struct segment_range bad)
{
	const struct segment_list *l = &g->segments;
	uint32_t at = segment_list_find(l, bad.from);
	if (at == l->count || l->rows[at].first_index > bad.from || l->rows[at].last_index < bad.to) return false;
	const struct segment_info info = l->rows[at];
	if (!log_group_can_lose_segment(g, &info)) return false;
	log_group_lose_segment(g, &info, "is damaged");
	log_group_forget_lost_segments(g);
	g->epoch++;
	return true;
}

void log_group_lacks(struct log_group *g, struct segment_range bad, const char *why)
{
	struct log *l = g->log;
	ASSERT(bad.from > 0 && bad.from <= bad.to);
	bool was_in_doubt = log_group_is_in_doubt(g);
	bool is_only_applied = (!was_in_doubt || g->is_only_applied_damaged) && bad.to <= g->applied_index;
	struct segment_range before = lost_range(g);
	bool is_covered = g->doubt & DOUBT_ENTRIES && g->doubt_from <= bad.from;
	g->is_end_lost |= before.from && !before.to;
	g->damaged.from = g->damaged.from ? u64_min(g->damaged.from, bad.from) : bad.from;
	g->damaged.to = u64_max(g->damaged.to, bad.to);
	if (bad.to <= g->checkpointed_index) g->contiguous_from = u64_max(g->contiguous_from, bad.to + 1);
	log_group_set_in_doubt(g, DOUBT_ENTRIES, bad.from, "%s", why);
	g->is_only_applied_damaged = is_only_applied;
	if (was_in_doubt) {
		/* A start verifies the entries from the recorded index on (S26). Without space, the next table has it. */
		if (!is_covered && log_admit(l, LOG_ADMIT_RESERVED, 4 * KIB) == OK) log_group_record_doubt(g);
		return;
	}
	log_group_record_doubt(g);
	/* While the group is being opened, the result of log_read_now reports the damage. */
	if ((l->is_started || g->missing.is_watched) && g->ops && g->ops->doubted) g->ops->doubted(g->owner);
}

void log_group_damaged(struct log_group *g, struct segment_range bad, const char *what)
{
	struct buf why = { 0 };
	diag_count(g->log->diag, COUNTER_log_reads_damaged);
	if (g->log->is_started && damage_is_harmless(g, bad)) return;
	if (bad.from == bad.to)
		buf_printf(&why, "entry %llu: %s", (unsigned long long)bad.from, what);
	else
		buf_printf(
			&why, "entries %llu..%llu: %s", (unsigned long long)bad.from, (unsigned long long)bad.to, what);
	log_group_lacks(g, bad, buf_str(&why));
	buf_deinit(&why);
}

void log_group_lost_state(struct log_group *g)
{
	bool was_in_doubt = log_group_is_in_doubt(g);
	log_group_set_in_doubt(g, DOUBT_STATE, 1, "the state that came with an install is damaged");
	if (was_in_doubt) return;
	log_group_record_doubt(g);
	if (g->ops && g->ops->doubted) g->ops->doubted(g->owner);
}
