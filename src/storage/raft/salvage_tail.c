/* SPDX-License-Identifier: Apache-2.0 */
/* Collects the entries behind the applied ones, across the gaps of this replica's log and beyond its end.
 *
 *   the next index ─> whole on this disk ─> taken
 *                  └> each donor ─┬─ whole ─> taken
 *                                 └─ partial ─> its records join those that were found ─> taken when all were asked
 *
 * Sequences that no record assigns, behind a partial or missing entry, are lost. */
#include "salvage.h"

void salvage_tail_begin(struct salvage *s)
{
	const struct group *g = s->op.g;
	struct log_group_info info;
	log_group_info(g->log, &info);
	s->is_in_tail = true;
	s->tail = (struct salvage_tail) { .index = s->span.last, .term = group_term_at(g, s->span.last) };
	s->loss.last_seq = s->seq = u64_max(s->seq, info.applied_seq);
}

/* ---- taking ---- */

static void tail_note_sequences(struct salvage *s, const struct entry_head *h, struct slice body, bool is_partial)
{
	struct batch_head batch;
	struct slice records;
	struct record r;
	bool may_lack = is_partial || s->tail.has_missed;
	if (h->kind != ENTRY_COMMAND || batch_open(batch_plain(NULL, body, &s->plain), &batch, &records) != OK) return;
	while (may_lack && record_next(&records, &r) == OK) {
		if (r.seq <= s->seq) continue;
		if (r.seq > s->seq + 1) group_loss_add(&s->loss, s->seq + 1, r.seq - 1);
		s->seq = r.seq;
	}
	if (may_lack && h->seq_last > s->seq) group_loss_add(&s->loss, s->seq + 1, h->seq_last);
	s->loss.last_seq = s->seq = u64_max(s->seq, h->seq_last);
	s->tail.has_missed = false;
}

/* Takes the first entry of *in, which is verified. */
static void tail_take_entry(struct salvage *s, struct slice *in, bool is_partial)
{
	struct entry_head h;
	struct slice entry = *in, body;
	enum err e = entry_next(in, &h, &body);
	ASSERT(e == OK && h.index == s->tail.index + 1);
	buf_append_slice(&s->out, slice_first(entry, entry_bytes(h.body_bytes)));
	tail_note_sequences(s, &h, body, is_partial);
	s->is_out_partial = is_partial;
	s->tail.index = h.index;
	s->tail.term = h.term;
	buf_clear(&s->tail.partial);
}

static bool entry_peek(struct slice in, struct entry_head *h)
{
	struct slice body;
	return entry_next(&in, h, &body) == OK;
}

/* Adds the messages of `other` that the partial entry lacks. Records without a sequence cannot be told apart. Both are
 * partial, and therefore plain. */
static void tail_merge(struct salvage *s, struct slice other)
{
	struct entry_builder builder = { 0 };
	struct buf merged = { 0 };
	struct entry_head h, other_head;
	struct batch_head batch;
	struct slice held = buf_slice(&s->tail.partial), body, ours, theirs;
	struct record a, b;
	if (entry_next(&held, &h, &body) != OK || batch_open(body, &batch, &ours) != OK) return;
	if (entry_next(&other, &other_head, &body) != OK || batch_open(body, &batch, &theirs) != OK) return;
	bool has_a = record_next(&ours, &a) == OK, has_b = record_next(&theirs, &b) == OK;
	while (has_a || has_b) {
		if (has_b && (b.seq == 0 || (has_a && b.seq == a.seq))) {
			has_b = record_next(&theirs, &b) == OK;
		} else if (has_b && (!has_a || b.seq < a.seq)) {
			entry_builder_add(&builder, &h, body, &b, &merged);
			has_b = record_next(&theirs, &b) == OK;
		} else {
			entry_builder_add(&builder, &h, body, &a, &merged);
			has_a = record_next(&ours, &a) == OK;
		}
	}
	entry_builder_end(&builder, &merged);
	buf_deinit(&builder.batch);
	buf_deinit(&s->tail.partial);
	s->tail.partial = merged;
}

/* Returns true if a donor's entry is the next one of this replica's log. A committed entry is the only one of its index.
 * Two entries of one term are in the log of the same leader. Behind the end, any continuation is some leader's log. */
static bool tail_entry_belongs(const struct salvage *s, const struct entry_head *h, uint64_t applied)
{
	const struct salvage_tail *t = &s->tail;
	struct entry_head held;
	if (h->group != s->op.g->id || h->index != t->index + 1 || h->kind == 0 || h->kind > ENTRY_CHANGE) return false;
	if (entry_peek(buf_slice(&t->partial), &held)) return (uint32_t)held.term == (uint32_t)h->term;
	if (t->next_index && h->index >= t->next_index) return false;
	if (h->index <= applied) return true;
	return t->next_prev_term ? (uint32_t)h->term == t->next_prev_term : h->prev_term == (uint32_t)t->term;
}

static void tail_take_own(struct salvage *s, const struct frame_fetch_result *result)
{
	struct salvage_tail *t = &s->tail;
	struct slice in = result->entries;
	struct entry_head h = { 0 };
	while (result->what == FRAME_FETCHED_WHOLE && entry_peek(in, &h) && h.index == t->index + 1)
		tail_take_entry(s, &in, false);
	if (s->out.n) return;
	t->next_prev_term = 0;
	if (entry_peek(in, &h) && h.index > t->index + 1) {
		t->next_index = h.index;
		t->next_prev_term = h.prev_term;
	} else if (result->what == FRAME_FETCHED_PARTIAL || result->what == FRAME_FETCHED_DAMAGE) {
		buf_append_slice(&t->partial, in);
		t->next_index = t->index + 2;
	} else {
		t->next_index = 0;
	}
	s->sources[0].lacks_until = t->next_index ? t->next_index : UINT64_MAX;
}

void salvage_tail_take(struct salvage *s, const struct frame_fetch_result *result)
{
	struct salvage_source *source = &s->sources[s->asked];
	struct slice in = result->entries;
	struct entry_head h = { 0 };
	if (s->asked == 0) {
		tail_take_own(s, result);
		return;
	}
	while (result->what == FRAME_FETCHED_WHOLE && entry_peek(in, &h) && tail_entry_belongs(s, &h, result->applied))
		tail_take_entry(s, &in, false);
	if (s->out.n) return;
	bool has_entry = entry_peek(in, &h);
	if (has_entry && tail_entry_belongs(s, &h, result->applied)) {
		if (s->tail.partial.n)
			tail_merge(s, in);
		else
			buf_append(&s->tail.partial, in.p, entry_bytes(h.body_bytes));
	}
	source->lacks_until = u64_max(s->tail.index + 2, has_entry ? h.index : 0);
	if (result->what == FRAME_FETCHED_NOTHING) source->lacks_until = UINT64_MAX;
}

/* ---- asking ---- */

enum salvage_step salvage_tail_step(struct salvage *s)
{
	struct salvage_tail *t = &s->tail;
	s->asked = salvage_source_for(s, t->index + 1);
	s->question = (struct frame_fetch) { .from = t->index + 1, .to = FRAME_NUMBER_MAX - 1 };
	if (s->asked < s->source_count) return SALVAGE_ASKS;
	if (t->partial.n) {
		struct slice in = buf_slice(&t->partial);
		tail_take_entry(s, &in, true);
		return SALVAGE_GOES_ON;
	}
	if (t->next_index <= t->index + 1) return SALVAGE_ENDS;
	t->index++;
	t->has_missed = true;
	return SALVAGE_GOES_ON;
}
