/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the last message of each subject of a multi_last. The index has it for most subjects. For a subject with
 * later messages, or whose last one was deleted, the log is searched backwards, in windows of growing size. */
#include "direct/direct_internal.h"

#include <stdlib.h>

#include "thebes/api_answer_memory.h"

enum { SUBJECTS_MAX = 16 * DIRECT_LAST_MAX }; /* that may have a result */
enum { SUBJECT_COST_BYTES = 80 };             /* with its part of the map */

struct last_subject {
	uint64_t seq;       /* its last message so far; 0: none */
	uint64_t first_min; /* no message of it is below */
	bool is_settled;
	size_t n;
	uint8_t name[];
};

struct last_search {
	struct map subjects;      /* of struct last_subject (owned) */
	size_t certain_count;     /* of subjects that surely have a result */
	uint64_t low, next, high; /* the window that is being read, without `high` */
	bool is_too_many, is_denied, lacks_memory;
};

static struct slice last_subject_key(const void *item)
{
	const struct last_subject *t = item;
	return slice_of(t->name, t->n);
}

void last_search_free(struct last_search *q)
{
	struct last_subject *t;
	if (!q) return;
	for (size_t i = 0; (t = map_next(&q->subjects, &i)) != NULL;) mem_free(t);
	map_deinit(&q->subjects);
	mem_free(q);
}

/* ---- the results ---- */

static int seqs_compare(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
}

static void last_search_end(struct direct_batch *d, struct stream *s)
{
	const struct last_subject *t;
	d->seqs = mem_alloc((d->search->subjects.count + 1) * sizeof *d->seqs);
	for (size_t i = 0; (t = map_next(&d->search->subjects, &i)) != NULL;) {
		if (t->seq) d->seqs[d->seq_count++] = t->seq;
		d->pending += t->seq && t->seq >= d->from;
	}
	last_search_free(d->search);
	d->search = NULL;
	api_answer_release(d->request);
	qsort(d->seqs, d->seq_count, sizeof *d->seqs, seqs_compare);
	if (d->seq_count == 0)
		direct_end(d, "404 No Results");
	else if (d->seq_count > DIRECT_LAST_MAX)
		direct_end(d, "413 Too Many Results");
	else
		direct_send_listed(d, s);
}

/* ---- searching the log ---- */

static direct_step_fn window_next;

static void window_on_read(struct direct_batch *d, struct stream *s)
{
	struct last_search *q = d->search;
	struct stream_read *r = &d->request->read;
	(void)s;
	q->next = r->count ? r->next : q->high;
	for (uint32_t i = 0; i < r->count && r->msgs[i].seq < q->high; i++) {
		struct last_subject *t = map_get(&q->subjects, r->msgs[i].subject);
		if (t && !t->is_settled) t->seq = r->msgs[i].seq;
	}
	stream_read_release(r);
	direct_queue(d, window_next);
}

/* Reads on in the window, or in the one before it, which is twice as large. */
static void window_next(struct direct_batch *d, struct stream *s)
{
	struct last_search *q = d->search;
	struct last_subject *t;
	uint64_t lowest = UINT64_MAX;
	if (q->next < q->high) {
		direct_read(d, s, q->next, window_on_read);
		return;
	}
	for (size_t i = 0; (t = map_next(&q->subjects, &i)) != NULL;) {
		t->is_settled = t->seq || u64_max(t->first_min, 1) >= q->low;
		if (!t->is_settled) lowest = u64_min(lowest, u64_max(t->first_min, 1));
	}
	if (lowest == UINT64_MAX) {
		last_search_end(d, s);
		return;
	}
	uint64_t size = u64_max(2 * u64_min(q->high - q->low, INT64_MAX), STREAM_BLOCK_SEQS);
	q->high = q->low;
	q->low -= u64_min(size, q->low - lowest);
	direct_read(d, s, q->low, window_on_read);
}

/* ---- scanning the subjects ---- */

static bool last_search_add(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last)
{
	struct direct_batch *d = arg;
	struct last_search *q = d->search;
	uint64_t up_to = d->up_to ? d->up_to : UINT64_MAX;
	if (count == 0 || first_hint > up_to || map_get(&q->subjects, subject)) return true;
	q->is_denied = !api_may_get(d->request, subject);
	if (q->is_denied) return false;
	q->lacks_memory = !api_answer_charge(d->request, d->request->memory.bytes + SUBJECT_COST_BYTES + subject.n);
	if (q->lacks_memory) return false;
	struct last_subject *t = mem_alloc(sizeof *t + subject.n);
	*t = (struct last_subject) { .first_min = first_hint, .n = subject.n };
	memcpy(t->name, subject.p, subject.n);
	(void)map_put(&q->subjects, t);
	q->certain_count += last <= up_to;
	q->is_too_many = q->certain_count > DIRECT_LAST_MAX || q->subjects.count > SUBJECTS_MAX;
	return !q->is_too_many;
}

static bool last_subject_update(void *arg, struct slice subject, uint64_t count, uint64_t first_hint, uint64_t last)
{
	struct last_subject *t = arg;
	(void)first_hint;
	if (count && slice_eq(subject, last_subject_key(t))) t->seq = last;
	return true;
}

/* The scan may have taken several turns, so the sequences of all subjects are taken now, at one moment. */
static void last_search_on_scanned(struct direct_batch *d, struct stream *s)
{
	struct last_search *q = d->search;
	struct last_subject *t;
	struct stream_state state;
	if (q->is_denied) {
		api_fail(d->request);
		return;
	}
	if (q->is_too_many || q->lacks_memory) {
		direct_end(d, q->is_too_many ? "413 Too Many Results" : "429 Too Many Requests");
		return;
	}
	stream_state(s, &state);
	if (d->up_to == 0) d->up_to = state.last_seq;
	for (size_t i = 0; (t = map_next(&q->subjects, &i)) != NULL;) {
		const struct slice name = last_subject_key(t);
		if (subject_is_literal(name)) stream_subjects(s, &name, 1, last_subject_update, t);
		if (t->seq > d->up_to || !stream_is_live(s, t->seq)) t->seq = 0;
	}
	q->low = q->next = q->high = u64_min(d->up_to, state.last_seq) + 1;
	window_next(d, s);
}

static void last_search_scanned(struct stream_subject_scan *w) { direct_resume(w->arg, w->result); }

void last_search_begin(struct direct_batch *d, struct stream *s)
{
	struct stream_subject_scan *w = &d->request->walk;
	d->search = NEW(struct last_search);
	map_init(&d->search->subjects, io_random_u64(d->request->api->io), last_subject_key);
	d->next = last_search_on_scanned;
	*w = (struct stream_subject_scan) { .filters = d->filters,
		.filter_count = d->filter_count,
		.each = last_search_add,
		.arg = d,
		.done = last_search_scanned };
	if (stream_subject_scan_start(s, w)) last_search_on_scanned(d, s);
}
