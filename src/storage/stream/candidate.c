/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the next sequence that may match filters, without reading messages. Comparing the subjects of each block is
 * quick if the filters match often, and a selection if they match seldom. Which holds is not known in advance, so both
 * get the same growing budgets in turn. */
#include "selection.h"
#include "stream_internal.h"

#include "thebes/wire.h"

enum { ID_WORK = 2 }; /* as PATTERN_WORK: compares a subject id with the id of a literal filter */
enum { COMPARE_WORK_MIN = 8 * 1000 };

/* ---- by the subjects of each block ---- */

enum { LITERALS_MAX = 8 };
struct subject_filter {
	const struct machine *m;
	const struct slice *filters;
	size_t count;
	bool by_id; /* all filters are literal; ids[] has their subject ids */
	uint32_t id_count, ids[LITERALS_MAX];
	uint64_t work; /* when it is used up every subject matches: the read checks the message itself */
};

static bool has_id(const struct subject_filter *w, uint32_t id)
{
	for (uint32_t i = 0; i < w->id_count; i++)
		if (w->ids[i] == id) return true;
	return false;
}

static struct subject_filter subject_filter_make(const struct machine *m, const struct slice *filters, size_t count)
{
	struct subject_filter w = { .m = m, .filters = filters, .count = count, .work = UINT64_MAX };
	w.by_id = count > 0 && count <= LITERALS_MAX;
	for (size_t i = 0; i < count && w.by_id; i++) {
		const struct subject_entry *e = subjects_find(&m->subjects, filters[i]);
		w.by_id = subject_is_literal(filters[i]);
		if (e && !has_id(&w, subjects_id(&m->subjects, e))) w.ids[w.id_count++] = subjects_id(&m->subjects, e);
	}
	return w;
}

static bool subject_filter_is_empty(const struct subject_filter *w) { return w->by_id && w->id_count == 0; }

bool filters_match(const struct slice *filters, size_t count, struct slice subject)
{
	for (size_t i = 0; i < count; i++)
		if (subject_match(filters[i], subject)) return true;
	return count == 0;
}

static bool has_interest(void *arg, uint32_t id)
{
	struct subject_filter *w = arg;
	if (w->work == 0) return true;
	spend(&w->work, w->count * (w->by_id ? ID_WORK : PATTERN_WORK));
	if (w->by_id) return has_id(w, id);
	const struct subject_entry *e = subjects_by_id(&w->m->subjects, id);
	return e && filters_match(w->filters, w->count, subjects_name(&w->m->subjects, e));
}

static uint64_t candidate_by_blocks(struct subject_filter *w, uint64_t from, uint64_t budget, uint64_t *work)
{
	const uint64_t given = w->work = u64_min(budget, *work);
	const uint64_t seq = seq_index_next(&w->m->seqs, from, has_interest, w);
	spend(work, given - w->work);
	return seq;
}

/* ---- by a selection ---- */

static bool candidate_block_matches(
	const struct subject_filter *w, const struct selection *x, const struct seq_block *k, uint64_t *work)
{
	const struct subjects *t = &w->m->subjects;
	const struct seq_block_subject *subjects = seq_block_subjects(k);
	spend(work, LOOK_WORK + (uint64_t)k->subject_count * ID_WORK);
	for (uint32_t i = 0; i < k->subject_count; i++) {
		if (!selection_may_have_id(x, subjects[i].id)) continue;
		const struct subject_entry *e = subjects_by_id(t, subjects[i].id);
		if (*work == 0 || (e && filters_match(w->filters, w->count, subjects_name(t, e)))) return true;
		spend(work, w->count * PATTERN_WORK);
	}
	return false;
}

/* Returns like stream_next_candidate, or the first live sequence that the selection does not cover. */
static uint64_t candidate_by_selection(
	const struct subject_filter *w, const struct selection *x, uint64_t from, uint64_t *work)
{
	const struct seq_index *ix = &w->m->seqs;
	for (;;) {
		const uint64_t seq = seq_index_next(ix, selection_next(x, from), NULL, NULL);
		if (seq == 0 || seq > selection_last_seq(x) || *work == 0) return seq;
		spend(work, LOOK_WORK);
		if (selection_next(x, seq) != seq)
			from = seq;
		else if (candidate_block_matches(w, x, seq_index_block(ix, seq >> SEQ_BLOCK_SHIFT), work))
			return seq;
		else
			from = u64_min(seq | (SEQ_BLOCK_SEQS - 1), selection_last_seq(x)) + 1;
	}
}

uint64_t stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work)
{
	const struct machine *m = &s->machine;
	if (filter_count == 0) return seq_index_next(&m->seqs, from, NULL, NULL);
	if (from > m->seqs.last_seq) return 0;
	struct subject_filter w = subject_filter_make(m, filters, filter_count);
	if (subject_filter_is_empty(&w)) return 0;
	uint64_t budget = 0; /* at first, only a selection that is complete already is used */
	for (;;) {
		const struct selection *x = selection_get(m, filters, filter_count, from, budget, work);
		if (x) from = candidate_by_selection(&w, x, from, work);
		if (x && from <= selection_last_seq(x)) return from;
		budget = u64_max(COMPARE_WORK_MIN, 2 * budget);
		from = candidate_by_blocks(&w, from, budget, work);
		if (from == 0 || w.work > 0 || *work == 0) return from;
	}
}
