/* SPDX-License-Identifier: Apache-2.0 */
#include "selection.h"

#include <stdlib.h>

#include "subject_search.h"

enum { SELECTIONS_MAX = 4 };
/* A filter with more spans matches so often that comparing costs no more than reading its messages. */
enum { SPANS_MAX = 32 * 1024, SUBJECTS_PER_SPAN_MIN = 8 };
enum { KEPT_SPANS_MAX = 64 }; /* a subject with more messages gets one span */
enum { ID_WORDS = 128 };
enum { FEW_IDS = 16 };       /* are looked up in a block; more are compared with its subjects */
enum { SUBJECTS_MIN = 128 }; /* fewer are compared quickly */

struct seq_span {
	uint64_t first, last;
};

/* SEARCHING ─> COMPLETE or TOO_WIDE ─a reader is behind last_seq─> SEARCHING */
enum selection_state { SELECTION_SEARCHING, SELECTION_COMPLETE, SELECTION_TOO_WIDE };

struct selection {
	struct selection *older; /* owned */
	struct buf key;          /* of each filter: u64 length | text */
	enum selection_state state;
	uint32_t id_next; /* of the search */
	uint64_t last_seq;
	ARRAY(struct seq_span) spans; /* once complete, rising and apart */
	uint64_t ids[ID_WORDS];       /* a bit for the low bits of each matching id */
	uint32_t id_count, first_ids[FEW_IDS];
};

void selections_free(struct selection *first)
{
	for (struct selection *older; first; first = older) {
		older = first->older;
		buf_deinit(&first->key);
		array_deinit(&first->spans);
		mem_free(first);
	}
}

/* ---- building ---- */

struct selection_build {
	const struct machine *machine;
	struct selection *selection;
};

static void selection_add_span(struct selection *x, uint64_t first, uint64_t last)
{
	if (first > x->last_seq) return;
	array_push(&x->spans, (struct seq_span) { first, u64_min(last, x->last_seq) });
}

static bool selection_add_subject(void *arg, const struct subject_entry *e)
{
	const struct machine *m = ((struct selection_build *)arg)->machine;
	struct selection *x = ((struct selection_build *)arg)->selection;
	const uint32_t id = subjects_id(&m->subjects, e);
	const uint64_t last = subject_last_seq(e), count = subject_msg_count(e);
	x->ids[id / 64 % ID_WORDS] |= 1ULL << id % 64;
	if (x->id_count++ < FEW_IDS) x->first_ids[x->id_count - 1] = id;
	if (subject_is_kept(e) && count <= KEPT_SPANS_MAX) {
		for (uint64_t i = 0; i < count; i++)
			selection_add_span(x, subject_kept_at(e, i).seq, subject_kept_at(e, i).seq);
	} else if (m->subjects.has_wrong_bounds) {
		selection_add_span(x, 0, UINT64_MAX);
	} else if (count == 1 && seq_index_is_live(&m->seqs, last)) {
		selection_add_span(x, last, last);
	} else { /* machine_check_subjects verifies the bounds only by block */
		selection_add_span(
			x, subject_first_seq_hint(e) & ~(uint64_t)(SEQ_BLOCK_SEQS - 1), last | (SEQ_BLOCK_SEQS - 1));
	}
	if (x->spans.count > u64_min(SPANS_MAX, m->subjects.table.id_next / SUBJECTS_PER_SPAN_MIN))
		x->state = SELECTION_TOO_WIDE;
	return x->state == SELECTION_SEARCHING;
}

static int seq_span_compare(const void *a, const void *b)
{
	const uint64_t x = ((const struct seq_span *)a)->first, y = ((const struct seq_span *)b)->first;
	return (x > y) - (x < y);
}

static void selection_join_spans(struct selection *x)
{
	if (x->spans.count == 0) return;
	qsort(x->spans.items, x->spans.count, sizeof *x->spans.items, seq_span_compare);
	struct seq_span *to = x->spans.items;
	for (const struct seq_span *s = to + 1; s < x->spans.items + x->spans.count; s++) {
		if (s->first > to->last + 1)
			*++to = *s;
		else
			to->last = u64_max(to->last, s->last);
	}
	x->spans.count = (size_t)(to - x->spans.items) + 1;
}

static void selection_clear_spans(struct selection *x) { array_deinit(&x->spans); }

static void selection_begin(struct selection *x, const struct machine *m)
{
	selection_clear_spans(x);
	memset(x->ids, 0, sizeof x->ids);
	x->state = SELECTION_SEARCHING;
	x->id_next = x->id_count = 0;
	x->last_seq = m->seqs.last_seq;
}

static void selection_continue(
	struct selection *x, const struct machine *m, const struct slice *filters, size_t filter_count, uint64_t *work)
{
	struct selection_build build = { m, x };
	struct subject_search q = { filters, filter_count, selection_add_subject, &build, x->id_next };
	const bool has_ended = subject_search_continue(&m->subjects.table, &q, work);
	x->id_next = q.next;
	if (x->state == SELECTION_TOO_WIDE) {
		selection_clear_spans(x);
	} else if (has_ended) {
		spend(work, x->spans.count * LOOK_WORK);
		selection_join_spans(x);
		x->state = SELECTION_COMPLETE;
	}
}

/* ---- the recent selections ---- */

static bool selection_has_filters(const struct selection *x, const struct slice *filters, size_t filter_count)
{
	struct slice rest = buf_slice(&x->key);
	for (size_t i = 0; i < filter_count; i++) {
		if (rest.n == 0 || !slice_eq(slice_of(rest.p + 8, le64_get(rest.p)), filters[i])) return false;
		rest = slice_from(rest, 8 + filters[i].n);
	}
	return rest.n == 0;
}

/* Moves the selection of the filters to the front of the list, and returns it; NULL: there is none. */
static struct selection *selections_find(struct selection **first, const struct slice *filters, size_t filter_count)
{
	struct selection **link = first;
	while (*link && !selection_has_filters(*link, filters, filter_count)) link = &(*link)->older;
	struct selection *x = *link;
	if (!x) return NULL;
	*link = x->older;
	x->older = *first;
	return *first = x;
}

static struct selection *selections_add(struct selection **first, const struct slice *filters, size_t filter_count)
{
	struct selection *x = NEW(struct selection), *last = x;
	for (size_t i = 0; i < filter_count; i++) {
		buf_append_le64(&x->key, filters[i].n);
		buf_append_slice(&x->key, filters[i]);
	}
	x->older = *first;
	for (unsigned count = 1; count < SELECTIONS_MAX && last->older; count++) last = last->older;
	selections_free(last->older);
	last->older = NULL;
	return *first = x;
}

const struct selection *selection_get(const struct machine *m, const struct slice *filters, size_t filter_count,
	uint64_t from, uint64_t budget, uint64_t *work)
{
	/* The list is a cache: changing it does not change the state of the machine. */
	struct selection **first = (struct selection **)(uintptr_t)&m->subjects.selections;
	if (filter_count == 0 || m->subjects.table.id_next < SUBJECTS_MIN || from > m->seqs.last_seq) return NULL;
	struct selection *x = selections_find(first, filters, filter_count);
	budget = u64_min(budget, *work / 2);
	if (!x || from > x->last_seq) {
		if (budget == 0) return NULL;
		if (!x) x = selections_add(first, filters, filter_count);
		selection_begin(x, m);
	}
	uint64_t left = budget;
	if (x->state == SELECTION_SEARCHING && budget) selection_continue(x, m, filters, filter_count, &left);
	spend(work, budget - left);
	return x->state == SELECTION_COMPLETE ? x : NULL;
}

/* ---- questions ---- */

uint64_t selection_last_seq(const struct selection *x) { return x->last_seq; }

uint64_t selection_next(const struct selection *x, uint64_t from)
{
	size_t low = 0, high = x->spans.count;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (x->spans.items[middle].last < from)
			low = middle + 1;
		else
			high = middle;
	}
	return u64_max(from, low < x->spans.count ? x->spans.items[low].first : x->last_seq + 1);
}

static bool selection_may_have_id(const struct selection *x, uint32_t id)
{
	return x->ids[id / 64 % ID_WORDS] >> id % 64 & 1;
}

static bool selection_visit_few(
	const struct selection *x, const struct seq_block *k, selection_subject_fn *each, void *arg, uint64_t *work)
{
	for (uint32_t i = 0; i < x->id_count; i++) {
		uint64_t compared_count = 0;
		const struct seq_block_subject *subject = seq_block_find(k, x->first_ids[i], &compared_count);
		spend(work, LOOK_WORK + compared_count * ID_WORK);
		if (subject && !each(arg, *subject)) return false;
	}
	return true;
}

bool selection_visit_block(
	const struct selection *x, const struct seq_block *k, selection_subject_fn *each, void *arg, uint64_t *work)
{
	const uint64_t first = k->number << SEQ_BLOCK_SHIFT, last = first + k->assigned - 1;
	const bool is_covered = x && last <= x->last_seq;
	if (is_covered && selection_next(x, first) > last) return true;
	if (is_covered && x->id_count <= FEW_IDS) return selection_visit_few(x, k, each, arg, work);

	const struct seq_block_subject *subjects = seq_block_subjects(k);
	spend(work, (uint64_t)k->subject_count * ID_WORK);
	for (uint32_t i = 0; i < k->subject_count; i++)
		if ((!is_covered || selection_may_have_id(x, subjects[i].id)) && !each(arg, subjects[i])) return false;
	return true;
}
