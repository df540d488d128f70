/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the next sequence that may match filters, without reading messages. A block knows between which slots the
 * messages of each subject are.
 *
 * Literal filters look their subjects up in each block. For patterns, comparing the subjects of each block is quick if
 * they match often, and a selection if they match seldom. Which holds is not known in advance, so both get the same
 * growing budgets in turn. */
#include "selection.h"
#include "stream_internal.h"

#include "thebes/wire.h"

enum { COMPARE_WORK_MIN = 8 * 1000 };
enum { LITERALS_MAX = 8 };

bool filters_match(const struct slice *filters, size_t count, struct slice subject)
{
	for (size_t i = 0; i < count; i++)
		if (subject_match(filters[i], subject)) return true;
	return count == 0;
}

/* ---- literal filters ---- */

struct literal_search {
	uint64_t kept_seq;                    /* the next one of the subjects whose sequences are known; 0: none */
	uint32_t id_count, ids[LITERALS_MAX]; /* the other subjects */
	uint64_t first_block, last_block;     /* with their messages */
};

static void literal_search_add(struct literal_search *q, const struct subjects *t, struct slice name, uint64_t from)
{
	const struct subject_entry *e = subjects_find(t, name);
	if (!e) return;
	if (subject_is_kept(e)) {
		const uint64_t seq = subject_kept_next(e, from).seq;
		if (seq && (q->kept_seq == 0 || seq < q->kept_seq)) q->kept_seq = seq;
		return;
	}

	/* machine_check_subjects verifies the bounds only by block, so they say nothing about slots. */
	const uint64_t first = t->has_wrong_bounds ? 0 : subject_first_seq_hint(e);
	const uint64_t last = t->has_wrong_bounds ? UINT64_MAX : subject_last_seq(e);
	q->ids[q->id_count++] = subjects_id(t, e);
	q->first_block = u64_min(q->first_block, first >> SEQ_BLOCK_SHIFT);
	q->last_block = u64_max(q->last_block, last >> SEQ_BLOCK_SHIFT);
}

/* Returns the lowest sequence of the block, from a slot on, that may have one of the subjects; 0: none. */
static uint64_t literal_search_block(
	const struct literal_search *q, const struct seq_block *k, uint32_t slot, uint64_t *work)
{
	uint64_t best = SEQ_BLOCK_SEQS, compared_count = 0;
	for (uint32_t i = 0; i < q->id_count; i++) {
		const struct seq_block_subject *subject = seq_block_find(k, q->ids[i], &compared_count);
		if (subject) best = u64_min(best, seq_block_subject_next(*subject, slot));
	}
	spend(work, (uint64_t)q->id_count * LOOK_WORK + compared_count * ID_WORK);
	return seq_block_next(k, (uint32_t)best, NULL, NULL);
}

static uint64_t candidate_by_literals(
	const struct machine *m, const struct slice *names, size_t count, uint64_t from, uint64_t *work)
{
	struct literal_search q = { .first_block = UINT64_MAX };
	for (size_t i = 0; i < count; i++) literal_search_add(&q, &m->subjects, names[i], from);
	if (q.id_count == 0) return q.kept_seq;
	if (q.kept_seq) q.last_block = u64_min(q.last_block, q.kept_seq >> SEQ_BLOCK_SHIFT);

	uint64_t seq = 0;
	for (uint64_t number = u64_max(from >> SEQ_BLOCK_SHIFT, q.first_block); seq == 0;) {
		const struct seq_block *k = seq_index_block_from(&m->seqs, number);
		if (!k || k->number > q.last_block) return q.kept_seq;
		const uint32_t slot = k->number == from >> SEQ_BLOCK_SHIFT ? seq_block_slot(from) : 0;
		seq = *work ? literal_search_block(&q, k, slot, work) : seq_block_next(k, slot, NULL, NULL);
		number = k->number + 1;
	}
	return q.kept_seq ? u64_min(seq, q.kept_seq) : seq;
}

static bool filters_are_few_literals(const struct slice *filters, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (i == LITERALS_MAX || !subject_is_literal(filters[i])) return false;
	return true;
}

/* ---- patterns ---- */

struct pattern_search {
	const struct machine *m;
	const struct slice *filters;
	size_t count;
	uint64_t work; /* when it is used up every subject matches: the read checks the message itself */
};

static bool pattern_search_matches(void *arg, uint32_t id)
{
	struct pattern_search *q = arg;
	if (q->work == 0) return true;
	spend(&q->work, q->count * PATTERN_WORK);
	const struct subject_entry *e = subjects_by_id(&q->m->subjects, id);
	return e && filters_match(q->filters, q->count, subjects_name(&q->m->subjects, e));
}

static uint64_t candidate_by_blocks(struct pattern_search *q, uint64_t from, uint64_t budget, uint64_t *work)
{
	const uint64_t given = q->work = u64_min(budget, *work);
	const uint64_t seq = seq_index_next(&q->m->seqs, from, pattern_search_matches, q);
	spend(work, given - q->work);
	return seq;
}

struct slot_search {
	struct pattern_search *patterns;
	uint32_t from, best;
};

static bool slot_search_visit(void *arg, struct seq_block_subject subject)
{
	struct slot_search *q = arg;
	const uint32_t slot = seq_block_subject_next(subject, q->from);
	if (slot < q->best && pattern_search_matches(q->patterns, subject.id)) q->best = slot;
	return q->best > q->from;
}

/* Returns the lowest sequence in the block of `from` that may match, or the one behind the block. */
static uint64_t candidate_in_block(struct pattern_search *q, const struct selection *x, uint64_t from, uint64_t *work)
{
	const struct seq_block *k = seq_index_block(&q->m->seqs, from >> SEQ_BLOCK_SHIFT);
	struct slot_search search = { q, seq_block_slot(from), SEQ_BLOCK_SEQS };
	q->work = *work;
	(void)selection_visit_block(x, k, slot_search_visit, &search, &q->work);
	*work = q->work;
	return (k->number << SEQ_BLOCK_SHIFT) + search.best;
}

/* Returns like stream_next_candidate, or the first live sequence that the selection does not cover. */
static uint64_t candidate_by_selection(
	struct pattern_search *q, const struct selection *x, uint64_t from, uint64_t *work)
{
	for (;;) {
		const uint64_t seq = seq_index_next(&q->m->seqs, selection_next(x, from), NULL, NULL);
		if (seq == 0 || seq > selection_last_seq(x) || *work == 0) return seq;
		spend(work, LOOK_WORK);
		if (selection_next(x, seq) != seq) {
			from = seq;
			continue;
		}
		from = u64_min(candidate_in_block(q, x, seq, work), selection_last_seq(x) + 1);
		if (from == seq) return seq;
	}
}

uint64_t stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work)
{
	const struct machine *m = &s->machine;
	if (filter_count == 0) return seq_index_next(&m->seqs, from, NULL, NULL);
	if (from > m->seqs.last_seq) return 0;
	from = u64_max(from, m->seqs.first_seq);
	if (filters_are_few_literals(filters, filter_count))
		return candidate_by_literals(m, filters, filter_count, from, work);

	struct pattern_search q = { .m = m, .filters = filters, .count = filter_count };
	uint64_t budget = 0; /* at first, only a selection that is complete already is used */
	for (;;) {
		const struct selection *x = selection_get(m, filters, filter_count, from, budget, work);
		if (x) from = candidate_by_selection(&q, x, from, work);
		if (x && from <= selection_last_seq(x)) return from;
		budget = u64_max(COMPARE_WORK_MIN, 2 * budget);
		from = candidate_by_blocks(&q, from, budget, work);
		if (from == 0 || q.work > 0 || *work == 0) return from;
	}
}
