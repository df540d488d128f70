/* SPDX-License-Identifier: Apache-2.0 */
/* Scans the subjects of a stream by id, block or name. There may be millions, so a scan pauses when it has used its
 * allowance. By id it sees a subject at most once, and each subject that exists during the whole scan. */
#include "selection.h"
#include "stream_internal.h"
#include "subject_order.h"

#include "thebes/wire.h"

static bool subject_scan_visit(void *arg, const struct subject_entry *e)
{
	const struct stream_subject_scan *w = arg;
	return e->incarnation > w->incarnation_next ||
	       w->each(w->arg, subjects_name(&w->stream->machine.subjects, e), subject_msg_count(e),
		       subject_first_seq_hint(e), subject_last_seq(e));
}

struct block_scan {
	const struct stream_subject_scan *scan;
	uint64_t first_seq, *work;
};

static bool block_scan_visit(void *arg, struct seq_block_subject subject)
{
	const struct block_scan *b = arg;
	const struct stream_subject_scan *w = b->scan;
	const struct subjects *t = &w->stream->machine.subjects;
	const struct subject_entry *e = subjects_by_id(t, subject.id);
	spend(b->work, LOOK_WORK + w->filter_count * PATTERN_WORK);
	if (!e || !filters_match(w->filters, w->filter_count, subjects_name(t, e))) return true;
	return w->each(w->arg, subjects_name(t, e), subject.count, b->first_seq, b->first_seq + (SEQ_BLOCK_SEQS - 1));
}

/* Returns false if `each` ends the scan. `only`: the subject of a single literal filter, or NULL. */
static bool subject_scan_block(const struct stream_subject_scan *w, const struct selection *x,
	const struct seq_block *k, const struct subject_entry *only, uint64_t *work)
{
	struct block_scan scan = { w, k->number << SEQ_BLOCK_SHIFT, work };
	if (!only) return selection_visit_block(x, k, block_scan_visit, &scan, work);

	uint64_t compared_count = 0;
	const uint32_t id = subjects_id(&w->stream->machine.subjects, only);
	const struct seq_block_subject *subject = seq_block_find(k, id, &compared_count);
	spend(work, compared_count * ID_WORK);
	return !subject || block_scan_visit(&scan, *subject);
}

/* Returns true when the scan is done. The first call visits the last block, the only one that can get messages. */
static bool subject_scan_blocks(struct stream_subject_scan *w, uint64_t *work)
{
	const struct machine *m = &w->stream->machine;
	const bool is_literal = w->filter_count == 1 && subject_is_literal(w->filters[0]);
	const struct subject_entry *only = is_literal ? subjects_find(&m->subjects, w->filters[0]) : NULL;
	if (is_literal && !only) return true;
	const struct selection *x =
		only ? NULL
		     : selection_get(m, w->filters, w->filter_count, w->next_block << SEQ_BLOCK_SHIFT, *work, work);
	for (const struct seq_block *k; (k = seq_index_block_until(&m->seqs, w->next_block)) != NULL;) {
		if (*work == 0) return false;
		spend(work, LOOK_WORK);
		if (!subject_scan_block(w, x, k, only, work)) return true;
		if (k->number == 0) break;
		w->next_block = k->number - 1;
	}
	return true;
}

/* Returns true when the scan is done. */
static bool subject_scan_sorted(struct stream_subject_scan *w, uint64_t *work)
{
	ASSERT(w->filter_count == 1);
	struct subject_walk walk = { .collation = w->collation,
		.filter = w->filters[0],
		.after = w->after,
		.each = subject_scan_visit,
		.arg = w,
		.run_count = w->run_count,
		.next = w->next };
	const bool is_done = subject_walk_continue(&w->stream->machine.subjects.table, &walk, work);
	w->next = walk.next;
	return is_done;
}

/* Returns true when the scan is done. */
static bool subject_scan_continue(struct stream_subject_scan *w, uint64_t *work)
{
	if (w->is_sorted) return subject_scan_sorted(w, work);
	if (w->is_by_block) return subject_scan_blocks(w, work);
	struct subject_search q = { w->filters, w->filter_count, subject_scan_visit, w, w->next };
	const bool is_done = subject_search_continue(&w->stream->machine.subjects.table, &q, work);
	w->next = q.next;
	return is_done;
}

static void subject_scan_end(struct stream_subject_scan *w, enum err result)
{
	list_remove(&w->link);
	fair_step_cancel(&w->step);
	w->result = result;
	w->done(w);
}

/* Returns true when the scan is done. Otherwise its step is queued. */
static bool subject_scan_advance(struct stream_subject_scan *w)
{
	struct step_share *share = w->stream->options.share;
	const uint64_t allowed = step_share_allowance(share);
	uint64_t work = allowed;
	const bool is_done = subject_scan_continue(w, &work);
	step_share_spend(share, allowed - work);
	if (!is_done) fair_step_queue(share, &w->step);
	return is_done;
}

static void subject_scan_step(struct fair_step *step)
{
	struct stream_subject_scan *w = CONTAINER_OF(step, struct stream_subject_scan, step);
	if (subject_scan_advance(w)) subject_scan_end(w, OK);
}

static void subject_scan_begin(struct stream *s, struct stream_subject_scan *w)
{
	w->stream = s;
	w->next = 0;
	w->run_count = subject_order_run_count(&s->machine.subjects.table);
	w->next_block = s->machine.seqs.last_seq >> SEQ_BLOCK_SHIFT;
	w->incarnation_next = s->machine.subjects.incarnation_next;
	w->step = (struct fair_step) { .run = subject_scan_step };
	w->result = OK;
}

bool stream_subject_scan_start(struct stream *s, struct stream_subject_scan *w)
{
	subject_scan_begin(s, w);
	if (subject_scan_advance(w)) return true;
	list_push_back(&s->subject_scans, &w->link);
	return false;
}

void subject_scans_cancel_all(struct stream *s)
{
	while (!list_is_empty(&s->subject_scans))
		subject_scan_end(CONTAINER_OF(s->subject_scans.next, struct stream_subject_scan, link), ERR_CLOSED);
}

void stream_subjects(
	const struct stream *s, const struct slice *filters, size_t filter_count, stream_subject_fn *each, void *arg)
{
	struct stream_subject_scan w = { .filters = filters, .filter_count = filter_count, .each = each, .arg = arg };
	subject_scan_begin((struct stream *)(uintptr_t)s, &w);
	bool is_done = subject_scan_continue(&w, &(uint64_t) { UINT64_MAX });
	ASSERT(is_done);
}
