/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages from a sequence on that match: by subject for the whole stream, by block for its end. Both can
 * take long, so they run in steps.
 *
 *   by subject   [id 0][id 1]…|next … id_next       adds the count of each subject that `next` passes
 *   by block     from ─> [block]…|next … the last   adds the count of each block that `next` passes
 *
 * A message that is stored or removed behind `next` changes the count; the caller adjusts it. One before `next` will be
 * counted as it is then. */
#include "selection.h"
#include "stream_internal.h"

static uint64_t counter_block(uint64_t seq) { return seq >> SEQ_BLOCK_SHIFT; }

static bool counter_matches(const struct stream *s, struct stream_counter *c, uint32_t id, uint64_t *work)
{
	const struct subject_entry *e = subjects_by_id(&s->machine.subjects, id);
	/* the id may belong to another subject than when the match cache was begun */
	bool remembers = c->match_cache && e && id < c->match_cache_ids && e->incarnation <= c->incarnation_next;
	if (remembers && c->match_cache[id]) return c->match_cache[id] == 2;
	spend(work, LOOK_WORK + c->filter_count * PATTERN_WORK);
	bool matches = e && filters_match(c->filters, c->filter_count, subjects_name(&s->machine.subjects, e));
	if (remembers) c->match_cache[id] = matches ? 2 : 1;
	return matches;
}

struct block_count {
	const struct stream *stream;
	struct stream_counter *counter;
	uint64_t *work, n;
};

static bool block_count_visit(void *arg, struct seq_block_subject subject)
{
	struct block_count *b = arg;
	if (counter_matches(b->stream, b->counter, subject.id, b->work)) b->n += subject.count;
	return true;
}

static uint64_t count_block(const struct stream *s, struct stream_counter *c, const struct selection *x,
	const struct seq_block *k, uint64_t *work)
{
	struct block_count count = { s, c, work, 0 };
	if (c->filter_count == 0) return k->live;
	(void)selection_visit_block(x, k, block_count_visit, &count, work);
	return count.n;
}

/* Returns the selection for the blocks from `from` on, or NULL. It may cost as much as comparing their messages. */
static const struct selection *counter_selection(
	const struct stream *s, const struct stream_counter *c, uint64_t from, uint64_t *work)
{
	const struct seq_index *ix = &s->machine.seqs;
	const uint64_t msgs = u64_min(ix->live, ix->last_seq + 1 - u64_min(from, ix->last_seq + 1));
	return selection_get(&s->machine, c->filters, c->filter_count, from, msgs * PATTERN_WORK, work);
}

/* Counts the messages from `from` to the end of its block. */
static enum err count_rest_of_block(const struct stream *s, struct stream_counter *c, uint64_t from)
{
	const struct seq_index *ix = &s->machine.seqs;
	const struct seq_block *k = seq_index_block(ix, counter_block(from));
	uint64_t work = UINT64_MAX, behind = 0, matching = k ? count_block(s, c, NULL, k, &work) : 0;
	if (matching == 0) return OK;
	for (uint64_t seq = from; counter_block(seq) == k->number && seq <= ix->last_seq; seq++)
		behind += seq_index_is_live(ix, seq);
	if (matching != k->live && behind != 0) return ERR_AGAIN;
	c->n = behind;
	return OK;
}

enum err stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from)
{
	const struct seq_index *ix = &s->machine.seqs;
	*c = (struct stream_counter) { .bound = ix->live,
		.filters = filters,
		.filter_count = filter_count,
		.from = from,
		.incarnation_next = s->machine.subjects.incarnation_next };
	if (ix->live == 0 || from > ix->last_seq) {
		c->bound = 0;
		c->is_done = true;
		return OK;
	}
	if (from <= ix->first_seq) {
		c->by_subject = true;
		if (filter_count == 0) c->n = ix->live;
		c->is_done = filter_count == 0;
		return OK;
	}
	c->next = counter_block(from + SEQ_BLOCK_SEQS - 1);
	c->from = c->next << SEQ_BLOCK_SHIFT;
	if (filter_count && counter_block(ix->last_seq) >= c->next) {
		c->match_cache_ids = s->machine.subjects.table.id_next;
		c->match_cache = mem_zalloc(c->match_cache_ids);
	}
	return c->from == from ? OK : count_rest_of_block(s, c, from);
}

static bool counter_add_subject(void *arg, const struct subject_entry *e)
{
	((struct stream_counter *)arg)->n += subject_msg_count(e);
	return true;
}

static bool count_subjects(const struct stream *s, struct stream_counter *c, uint64_t *work)
{
	struct subject_search q = { c->filters, c->filter_count, counter_add_subject, c, (uint32_t)c->next };
	const bool is_done = subject_search_continue(&s->machine.subjects.table, &q, work);
	c->next = q.next;
	return is_done;
}

static bool count_blocks(const struct stream *s, struct stream_counter *c, uint64_t *work)
{
	const struct selection *x = counter_selection(s, c, c->next << SEQ_BLOCK_SHIFT, work);
	for (const struct seq_block *k; (k = seq_index_block_from(&s->machine.seqs, c->next)) != NULL; c->next++) {
		c->next = k->number;
		if (*work == 0) return false;
		spend(work, LOOK_WORK);
		c->n += count_block(s, c, x, k, work);
	}
	return true;
}

bool stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work)
{
	if (!c->is_done) c->is_done = c->by_subject ? count_subjects(s, c, work) : count_blocks(s, c, work);
	return c->is_done;
}

bool stream_count_is_past(const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject)
{
	if (c->is_done || seq < c->from) return true;
	if (!c->by_subject) return counter_block(seq) < c->next;
	const struct subject_entry *e = subjects_find(&s->machine.subjects, subject);
	return e && subjects_id(&s->machine.subjects, e) < c->next;
}

void stream_count_end(struct stream_counter *c)
{
	mem_free(c->match_cache);
	c->match_cache = NULL;
}
