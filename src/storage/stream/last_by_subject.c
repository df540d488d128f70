/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the newest message of a subject after the previous newest one was removed. The index does not have it, so
 * the leader searches in the background, one subject at a time: backward through the blocks, and then backward through
 * the messages of that block, unless the block knows the slot. */
#include "stream_internal.h"

#include "thebes/stream/read_end.h"
#include "thebes/wire.h"

enum { FIND_READ_MSGS = 256, FIND_READ_BYTES = 256 * 1024 };
enum { FIND_WINDOW_GROWTH = 4 };

static bool is_last_removed(const struct stream *s, const struct subject_entry *e)
{
	return !seq_index_is_live(&s->machine.seqs, subject_last_seq(e));
}

enum { REPEATS_MAX = 64 }; /* in one search; each needs another message that is stored and removed during a read */

/* A search finds every unknown newest message that matches its filter. Requests for the same filter that arrive
 * during a search share the next one, so a thousand deletes at once cause two searches. */
struct find_last {
	struct list link;
	struct stream *stream;
	struct list reqs; /* of stream_req */
	bool waits;       /* for a search with the same filter */
	struct stream_read read;
	struct fair_step step;      /* resumes the search after other work */
	struct buf filter, subject; /* subject: the current one */
	struct slice subject_slice;
	uint32_t id, id_next;  /* id_next: the next subject to check */
	uint64_t block, found; /* block: the one being searched */
	uint64_t first;        /* the subject has no message in the block before it */
	uint64_t window, end;  /* the sequences that are being read: [window, end) */
	uint64_t
		removed_seq; /* the subject's last sequence when its search began; if that changes, newer messages may be alive */
	uint64_t work; /* left in this step */
	unsigned repeat_count;
	uint64_t marks;
	bool all, missed; /* all: no filter; missed: a subject's newest message was not found */
};

static void find_last_step(struct find_last *f);

static struct find_last *find_last_same_filter(struct stream *s, struct slice filter, bool waits)
{
	LIST_EACH (node, &s->finds) {
		struct find_last *f = CONTAINER_OF(node, struct find_last, link);
		if (f->waits == waits && slice_eq(buf_slice(&f->filter), filter)) return f;
	}
	return NULL;
}

static void find_last_begin(struct find_last *f)
{
	f->waits = false;
	f->marks = f->stream->machine.subjects.last_removed_count;
	fair_step_queue(f->stream->options.share, &f->step); /* done is never called from inside the call */
}

static void find_last_end(struct find_last *f, enum err result)
{
	struct stream *s = f->stream;
	struct list reqs;
	list_init(&reqs);
	list_splice_back(&reqs, &f->reqs);
	list_remove(&f->link);
	fair_step_cancel(&f->step);
	struct find_last *next = f->waits || s->closing ? NULL : find_last_same_filter(s, buf_slice(&f->filter), true);
	buf_deinit(&f->filter);
	buf_deinit(&f->subject);
	mem_free(f);
	if (next) find_last_begin(next);
	for (struct list *node; (node = list_pop_front(&reqs)) != NULL;) {
		struct stream_req *req = CONTAINER_OF(node, struct stream_req, link);
		req->result = result;
		req->done(req);
	}
}

void finds_cancel_all(struct stream *s)
{
	while (!list_is_empty(&s->finds))
		find_last_end(CONTAINER_OF(s->finds.next, struct find_last, link), ERR_CLOSED);
}

/* Begins the search for the last message of one subject, at the block of the removed one. */
static void find_last_choose(struct find_last *f, const struct subject_entry *e)
{
	const struct machine *m = &f->stream->machine;
	f->id = subjects_id(&m->subjects, e);
	f->removed_seq = subject_last_seq(e);
	f->block = (m->subjects.has_wrong_bounds ? m->seqs.last_seq : f->removed_seq) >> SEQ_BLOCK_SHIFT;
	buf_clear(&f->subject);
	buf_append_slice(&f->subject, subjects_name(&m->subjects, e));
	f->subject_slice = buf_slice(&f->subject);
}

/* Returns NULL if the subject has no message any more. Its id may belong to another one then. */
static struct subject_entry *find_last_subject(const struct find_last *f)
{
	const struct subjects *t = &f->stream->machine.subjects;
	struct subject_entry *e = subjects_by_id(t, f->id);
	return e && slice_eq(subjects_name(t, e), f->subject_slice) ? e : NULL;
}

/* Ends the search for one subject with f->found, or begins it again. */
static void find_last_take(struct find_last *f)
{
	struct stream *s = f->stream;
	struct subject_entry *e = find_last_subject(f);
	if (e && f->found && seq_index_is_live(&s->machine.seqs, f->found) && subject_last_seq(e) == f->removed_seq)
		subjects_set_bounds(&s->machine.subjects, e, subject_first_seq_hint(e), f->found);

	const bool is_unknown = e && is_last_removed(s, e);
	if (is_unknown && subject_last_seq(e) != f->removed_seq && f->repeat_count < REPEATS_MAX) {
		f->repeat_count++;
		find_last_choose(f, e);
	} else {
		f->missed |= is_unknown; /* removed during the read: the caller has to ask again */
		f->id = UINT32_MAX;
	}
}

static void find_last_read_done(struct stream_read *r);

static void find_last_read(struct find_last *f, uint64_t from)
{
	f->read = (struct stream_read) { .done = find_last_read_done,
		.from = from,
		.filters = &f->subject_slice,
		.filter_count = 1,
		.max_msgs = FIND_READ_MSGS,
		.max_bytes = FIND_READ_BYTES };
	stream_read_end_at(f->stream, &f->read, f->end);
	stream_read_start(f->stream, &f->read);
}

/* Reads at most `count` sequences before `end`. */
static void find_last_read_window(struct find_last *f, uint64_t end, uint64_t count)
{
	f->end = end;
	f->window = end - u64_min(count, end - f->first);
	find_last_read(f, f->window);
}

static void find_last_read_done(struct stream_read *r)
{
	struct find_last *f = CONTAINER_OF(r, struct find_last, read);
	const enum err e = r->result;
	for (uint32_t i = 0; e == OK && i < r->count && r->msgs[i].seq < f->end; i++) f->found = r->msgs[i].seq;
	const uint64_t next = e == OK ? r->next : f->end;
	stream_read_release(r);

	if (e != OK && e != ERR_NOT_FOUND) {
		find_last_end(f, e);
	} else if (next < f->end) {
		find_last_read(f, next);
	} else if (f->found == 0 && f->window > f->first) {
		find_last_read_window(f, f->window, (f->end - f->window) * FIND_WINDOW_GROWTH);
	} else {
		find_last_take(f);
		find_last_step(f);
	}
}

enum found { FOUND, FOUND_NONE, FOUND_NOT_YET };

/* Finds the highest block, at or below f->block, that has a message of the subject. */
static enum found newest_block_of(struct find_last *f, struct seq_block_subject *out)
{
	const struct seq_index *ix = &f->stream->machine.seqs;
	for (;; f->block--) {
		const struct seq_block *k = seq_index_block_until(ix, f->block);
		if (!k) return FOUND_NONE;
		f->block = k->number;
		if (f->work == 0) return FOUND_NOT_YET;

		uint64_t compared_count = 0;
		const struct seq_block_subject *subject = seq_block_find(k, f->id, &compared_count);
		spend(&f->work, LOOK_WORK + compared_count * ID_WORK);
		if (subject) *out = *subject;
		if (subject || f->block == 0) return subject ? FOUND : FOUND_NONE;
	}
}

struct last_removed_search {
	const struct stream *stream;
	const struct subject_entry *found;
};

static bool last_removed_note(void *arg, const struct subject_entry *e)
{
	struct last_removed_search *q = arg;
	if (is_last_removed(q->stream, e)) q->found = e;
	return !q->found;
}

/* Returns the matching subject with the lowest id >= from whose newest message is unknown, or NULL. The ring must have all
 * removals that are not resolved. */
static const struct subject_entry *last_removed_in_ring(
	const struct stream *s, struct slice filter, uint32_t from, uint64_t *work)
{
	const struct subjects *t = &s->machine.subjects;
	const struct subject_entry *best = NULL;
	for (uint64_t n = t->last_removed_resolved; n < t->last_removed_count; n++) {
		const uint32_t id = t->last_removed_ids[n % LAST_REMOVED_IDS];
		spend(work, ID_WORK);
		if (id < from || (best && id >= subjects_id(t, best))) continue;
		const struct subject_entry *e = subjects_by_id(t, id);
		spend(work, LOOK_WORK);
		if (e && is_last_removed(s, e) && filters_match(&filter, filter.n > 0, subjects_name(t, e))) best = e;
	}
	return best;
}

/* Finds the next matching subject from id *from on whose newest message is unknown, and moves *from behind it. */
static enum found next_with_last_removed(
	const struct stream *s, struct slice filter, uint32_t *from, uint64_t *work, const struct subject_entry **out)
{
	const struct subjects *t = &s->machine.subjects;
	const bool is_literal = filter.n && subject_is_literal(filter);
	if (!is_literal && t->last_removed_count - t->last_removed_resolved <= LAST_REMOVED_IDS) {
		*out = last_removed_in_ring(s, filter, *from, work);
		if (*out) *from = subjects_id(t, *out) + 1;
		return *out ? FOUND : FOUND_NONE;
	}

	struct last_removed_search result = { s, NULL };
	struct subject_search q = { &filter, filter.n > 0, last_removed_note, &result, *from };
	const bool has_ended = subject_search_continue(&t->table, &q, work);
	*from = q.next;
	*out = result.found;
	return result.found ? FOUND : has_ended ? FOUND_NONE : FOUND_NOT_YET;
}

/* Searches until the messages of f->block have to be read: FOUND, with their subject in *subject. */
static enum found find_last_next(struct find_last *f, struct seq_block_subject *subject)
{
	for (;;) {
		if (f->id == UINT32_MAX) {
			const struct subject_entry *e;
			const enum found found =
				next_with_last_removed(f->stream, buf_slice(&f->filter), &f->id_next, &f->work, &e);
			if (found != FOUND) return found;
			find_last_choose(f, e);
		}

		const enum found found = newest_block_of(f, subject);
		if (found == FOUND_NOT_YET || (found == FOUND && !subject->is_exact)) return found;
		f->found = found == FOUND ? f->block << SEQ_BLOCK_SHIFT | subject->last : 0;
		find_last_take(f);
	}
}

static void find_last_resume(struct fair_step *step) { find_last_step(CONTAINER_OF(step, struct find_last, step)); }

static void find_last_step(struct find_last *f)
{
	struct stream *s = f->stream;
	struct seq_block_subject subject = { 0 };
	const uint64_t allowed = f->work = step_share_allowance(s->options.share);
	const enum found found = find_last_next(f, &subject);
	step_share_spend(s->options.share, allowed - f->work);

	if (found == FOUND_NOT_YET) {
		fair_step_queue(s->options.share, &f->step);
	} else if (found == FOUND) {
		f->found = 0;
		f->first = u64_max(f->block << SEQ_BLOCK_SHIFT | subject.first, 1);
		find_last_read_window(f, (f->block << SEQ_BLOCK_SHIFT | subject.last) + 1, FIND_WINDOW_GROWTH);
	} else {
		if (f->all && !f->missed) s->machine.subjects.last_removed_resolved = f->marks;
		find_last_end(f, OK);
	}
}

bool stream_last_is_known_cached(const struct stream *s, struct slice filter)
{
	if (s->machine.subjects.last_removed_resolved == s->machine.subjects.last_removed_count) return true;
	if (filter.n == 0 || !subject_is_literal(filter)) return false;
	const struct subject_entry *e = subjects_find(&s->machine.subjects, filter);
	return !e || !is_last_removed(s, e);
}

bool stream_last_is_known(const struct stream *s, struct slice filter)
{
	uint32_t from = 0;
	uint64_t work = UINT64_MAX;
	const struct subject_entry *e;
	if (stream_last_is_known_cached(s, filter)) return true;
	return next_with_last_removed(s, filter, &from, &work, &e) == FOUND_NONE;
}

static struct find_last *find_last_new(struct stream *s, struct slice filter)
{
	struct find_last *f = NEW(struct find_last);
	f->stream = s;
	list_init(&f->reqs);
	buf_append_slice(&f->filter, filter);
	f->id = UINT32_MAX;
	f->all = filter.n == 0;
	f->step.run = find_last_resume;
	return f;
}

void stream_find_last(struct stream *s, struct slice filter, struct stream_req *req)
{
	bool is_busy = find_last_same_filter(s, filter, false) != NULL;
	struct find_last *f = is_busy ? find_last_same_filter(s, filter, true) : NULL;
	if (is_busy && !req) return; /* without a request there is nothing to complete: the caller asks again */
	if (!f) {
		f = find_last_new(s, filter);
		f->waits = is_busy;
		list_push_back(&s->finds, &f->link);
		if (!is_busy) find_last_begin(f);
	}
	if (req) list_push_back(&f->reqs, &req->link);
}
