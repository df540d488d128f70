/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the newest message of a subject after the previous newest one was removed. The index does not have it, so
 * the leader reads the log in the background, one subject at a time. */
#include "stream_internal.h"

#include "thebes/wire.h"

enum { FIND_READ_MSGS = 256, FIND_READ_BYTES = 256 * 1024 };

static bool is_last_removed(const struct stream *s, const struct subject_entry *e)
{
	return !seq_index_is_live(&s->machine.seqs, subject_last_seq(e));
}

enum { REPEATS_MAX = 64 }; /* in one search; each needs another message that is stored and removed during a read */
enum { FIND_ID_WORK = 2 }; /* about nanoseconds: comparing an id */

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
	uint64_t block, found; /* block: the one being searched, from its start */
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

/* Begins the search for the last message of one subject, at the newest block. */
static void find_last_choose(struct find_last *f, const struct subject_entry *e)
{
	const struct machine *m = &f->stream->machine;
	f->id = subjects_id(&m->subjects, e);
	f->removed_seq = subject_last_seq(e);
	f->block = m->seqs.last_seq >> SEQ_BLOCK_SHIFT;
}

static void find_last_read_done(struct stream_read *r)
{
	struct find_last *f = CONTAINER_OF(r, struct find_last, read);
	struct stream *s = f->stream;
	uint64_t end = (f->block + 1) << SEQ_BLOCK_SHIFT;
	enum err e = r->result;
	for (uint32_t i = 0; e == OK && i < r->count && r->msgs[i].seq < end; i++) f->found = r->msgs[i].seq;
	uint64_t next = e == OK ? r->next : end;
	stream_read_release(r);
	if (e != OK && e != ERR_NOT_FOUND) {
		find_last_end(f, e);
		return;
	}
	if (next < end) {
		f->read.from = next;
		stream_read_start(s, r);
		return;
	}
	struct subject_entry *at = subjects_by_id(&s->machine.subjects, f->id);
	/* the id belongs to another subject now */
	if (at && !slice_eq(subjects_name(&s->machine.subjects, at), buf_slice(&f->subject))) at = NULL;
	if (at && f->found && seq_index_is_live(&s->machine.seqs, f->found) && subject_last_seq(at) == f->removed_seq)
		subjects_set_bounds(&s->machine.subjects, at, subject_first_seq_hint(at), f->found);
	bool is_unknown = at && is_last_removed(s, at);
	if (is_unknown && subject_last_seq(at) != f->removed_seq && f->repeat_count < REPEATS_MAX) {
		f->repeat_count++;
		find_last_choose(f, at);
	} else {
		f->missed |= is_unknown; /* removed during the read: the caller has to ask again */
		f->id = UINT32_MAX;
	}
	find_last_step(f);
}

enum found { FOUND, FOUND_NONE, FOUND_NOT_YET };

/* Finds the highest block, at or below f->block, that has a message of the subject. */
static enum found newest_block_of(struct find_last *f)
{
	const struct seq_index *ix = &f->stream->machine.seqs;
	for (;; f->block--) {
		const struct seq_block *k = seq_index_block_until(ix, f->block);
		if (!k) return FOUND_NONE;
		f->block = k->number;
		if (f->work == 0) return FOUND_NOT_YET;
		spend(&f->work, LOOK_WORK + (uint64_t)k->subject_count * FIND_ID_WORK);
		for (uint32_t i = 0; i < k->subject_count; i++)
			if (seq_block_subjects(k)[i].id == f->id) return FOUND;
		if (f->block == 0) return FOUND_NONE;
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

/* Finds the next matching subject from id *from on whose newest message is unknown, and moves *from behind it. */
static enum found next_with_last_removed(
	const struct stream *s, struct slice filter, uint32_t *from, uint64_t *work, const struct subject_entry **out)
{
	struct last_removed_search result = { s, NULL };
	struct subject_search q = { &filter, filter.n > 0, last_removed_note, &result, *from };
	const bool has_ended = subject_search_continue(&s->machine.subjects.table, &q, work);
	*from = q.next;
	*out = result.found;
	return result.found ? FOUND : has_ended ? FOUND_NONE : FOUND_NOT_YET;
}

/* Finds the next subject with an unknown newest message, and its newest block in f->block. */
static enum found find_last_next(struct find_last *f)
{
	struct stream *s = f->stream;
	if (f->id == UINT32_MAX) {
		const struct subject_entry *e;
		enum found found = next_with_last_removed(s, buf_slice(&f->filter), &f->id_next, &f->work, &e);
		if (found != FOUND) return found;
		find_last_choose(f, e);
	}
	return newest_block_of(f);
}

static void find_last_resume(struct fair_step *step) { find_last_step(CONTAINER_OF(step, struct find_last, step)); }

static void find_last_step(struct find_last *f)
{
	struct stream *s = f->stream;
	enum found found;
	const uint64_t allowed = f->work = step_share_allowance(s->options.share);
	while ((found = find_last_next(f)) == FOUND_NONE && f->id != UINT32_MAX) f->id = UINT32_MAX;
	step_share_spend(s->options.share, allowed - f->work);
	if (found == FOUND_NOT_YET) {
		fair_step_queue(s->options.share, &f->step);
		return;
	}
	struct subject_entry *e = found == FOUND ? subjects_by_id(&s->machine.subjects, f->id) : NULL;
	if (!e) {
		if (f->all && !f->missed) s->machine.subjects.last_removed_resolved = f->marks;
		find_last_end(f, OK);
		return;
	}
	f->found = 0;
	buf_clear(&f->subject);
	buf_append_slice(&f->subject, subjects_name(&s->machine.subjects, e));
	f->subject_slice = buf_slice(&f->subject);
	f->read = (struct stream_read) { .done = find_last_read_done,
		.from = u64_max(f->block << SEQ_BLOCK_SHIFT, 1),
		.filters = &f->subject_slice,
		.filter_count = 1,
		.max_msgs = FIND_READ_MSGS,
		.max_bytes = FIND_READ_BYTES };
	stream_read_start(s, &f->read);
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
