/* SPDX-License-Identifier: Apache-2.0 */
/* The state of the stream as it will be when everything in flight is applied: counts, messages by subject, message
 * ids. Admission decides on it (docs/internals/ARCHITECTURE.md, invariant 10). It is forgotten when leadership is
 * lost. */
#include "stream_internal.h"

#include "thebes/wire.h"

/* Frees the items of a map and leaves it empty, with the same seed and key function. */
static void inflight_map_clear(struct map *m, void (*item_free)(void *item))
{
	struct map empty;
	void *item;
	map_init(&empty, m->seed, m->key_of);
	for (size_t i = 0; (item = map_next(m, &i)) != NULL;) item_free(item);
	map_deinit(m);
	*m = empty;
}

static void inflight_subject_free(void *item)
{
	struct inflight_subject *a = item;
	if (a->msgs != &a->only) mem_free(a->msgs);
	mem_free(a->last);
	mem_free(a);
}

/* Messages often come in runs with one subject, which then need no hash. */
static inline struct inflight_subject *inflight_subject_find(const struct stream *s, struct slice subject)
{
	struct inflight_subject *recent = s->inflight.recent;
	if (recent && slice_eq(slice_of(recent->name, recent->n), subject)) return recent;
	return map_get(&s->inflight.subjects, subject);
}

static void inflight_subject_remove(struct stream *s, struct inflight_subject *a)
{
	const struct inflight_subject *removed = map_del(&s->inflight.subjects, slice_of(a->name, a->n));
	ASSERT(removed == a);
	if (s->inflight.recent == a) s->inflight.recent = NULL;
	inflight_subject_free(a);
}

void inflight_clear(struct stream *s)
{
	s->inflight.recent = NULL;
	inflight_map_clear(&s->inflight.subjects, inflight_subject_free);
	dedup_inflight_take_back(&s->machine.ids, 0);
	dedup_inflight_take_back(&s->machine.payloads, 0);
	duplicates_release_idle(s);
	job_ids_take_back(s, 0);
	buf_clear(&s->inflight.last_id);
}

/* Removes the newest message of a subject. */
static void inflight_subject_pop(struct stream *s, const struct record *r)
{
	struct inflight_subject *a = r->kind == RECORD_MSG ? inflight_subject_find(s, r->subject) : NULL;
	if (a) {
		a->evicted -= u64_min(a->evicted, a->msgs[a->at + a->count - 1].evicts);
		if (--a->count == 0) inflight_subject_remove(s, a);
	}
}

/* Removes the messages of a batch that was not stored. */
void inflight_remove_batch(struct stream *s, struct stream_batch *b)
{
	if (b->drops) limits_pause(s);
	struct batch_head head;
	struct slice records;
	struct record r;
	enum err e = batch_open(buf_slice(&b->body), &head, &records);
	ASSERT(e == OK);
	while ((e = record_next(&records, &r)) == OK)
		if (r.kind == RECORD_MSG || r.kind == RECORD_SKIP) inflight_subject_pop(s, &r);
	ASSERT(e == ERR_EOF);
}

/* The batch was applied or refused: its messages no longer count as in flight. */
void inflight_subtract(struct stream *s, const struct stream_batch *b)
{
	s->inflight.msgs -= b->msgs;
	s->inflight.msg_bytes -= b->msg_bytes;
	s->inflight.unweighed -= b->unweighed;
	s->inflight.drops -= b->drops;
	s->inflight.drop_bytes -= b->drop_bytes;
	s->inflight.dead_letters -= b->dead_letters;
}

void inflight_add_dead_letters(struct stream *s, uint64_t count)
{
	s->open->dead_letters += count;
	s->inflight.dead_letters += count;
}

/* Counts messages that the open batch removes when it is applied. */
void inflight_add_drops(struct stream *s, uint64_t msgs, uint64_t bytes)
{
	s->open->drops += msgs;
	s->open->drop_bytes += bytes;
	s->inflight.drops += msgs;
	s->inflight.drop_bytes += bytes;
}

static struct inflight_subject *inflight_subject_get(struct stream *s, struct slice subject)
{
	struct inflight_subject *a = inflight_subject_find(s, subject);
	if (!a) {
		a = mem_alloc(sizeof *a + subject.n);
		*a = (struct inflight_subject) { .msgs = &a->only, .cap = 1, .n = (uint32_t)subject.n };
		memcpy(a->name, subject.p, subject.n);
		(void)map_put(&s->inflight.subjects, a);
	}
	s->inflight.recent = a;
	return a;
}

static void inflight_push(struct inflight_subject *a, uint64_t seq, uint64_t bytes, uint32_t evicts)
{
	if (a->at + a->count == a->cap) {
		if (a->at > a->count) {
			memmove(a->msgs, a->msgs + a->at, a->count * sizeof *a->msgs);
			a->at = 0;
		} else {
			if (a->msgs == &a->only) a->msgs = mem_dup(&a->only, sizeof a->only);
			a->cap *= 4;
			a->msgs = mem_realloc(a->msgs, a->cap * sizeof *a->msgs);
		}
	}
	a->msgs[a->at + a->count++] = (struct inflight_msg) { seq, bytes, evicts };
	a->evicted += evicts;
}

/* Returns the number of messages that the next message of the subject evicts when it is applied, and their size in
 * *bytes. The limits of the whole stream must not count them. They are the oldest stored or in-flight messages of
 * the subject that no earlier message evicts. `e` is NULL if none is stored, `a` if none is in flight. */
static uint32_t inflight_evicts(
	const struct subject_entry *e, const struct inflight_subject *a, int64_t limit, uint64_t *bytes)
{
	uint64_t stored = e ? subject_msg_count(e) : 0, there = stored + (a ? a->count : 0),
		 removed = a ? a->evicted : 0;
	*bytes = 0;
	if (limit <= 0 || (e && !subject_is_kept(e)) || there < removed) return 0;
	uint32_t n = 0;
	for (uint64_t left = there - removed; left + 1 > (uint64_t)limit; left--, n++) {
		uint64_t i = removed + n;
		ASSERT(i < stored || a);
		*bytes += i < stored ? subject_kept_at(e, i).bytes : a->msgs[a->at + (i - stored)].bytes;
	}
	return n;
}

/* Returns true if the message evicts older ones whose size the index does not have. subject_limits.c reads and
 * removes them after it is applied. */
static bool evicts_unknown(const struct subject_entry *e, const struct inflight_subject *a, int64_t limit)
{
	return e && limit > 0 && !subject_is_kept(e) && subject_msg_count(e) + a->count >= (uint64_t)limit;
}

static void inflight_keep_copy(struct inflight_subject *a, const struct stream_publish *m, uint64_t seq)
{
	a->last = mem_realloc(a->last, sizeof *a->last + m->header.n + m->payload.n);
	*a->last = (struct inflight_copy) { seq, m->header.n, m->payload.n };
	if (m->header.n) memcpy(a->last->bytes, m->header.p, m->header.n);
	if (m->payload.n) memcpy(a->last->bytes + m->header.n, m->payload.p, m->payload.n);
}

void inflight_add_subject(struct stream *s, const struct stream_publish *m, uint64_t seq, uint64_t bytes)
{
	struct inflight_subject *a = inflight_subject_get(s, m->subject);
	int64_t limit = m->rollup == STREAM_ROLLUP_SUBJECT ? 1 : s->machine.config.max_msgs_per_subject;
	const struct subject_entry *e = limit > 0 ? subjects_find(&s->machine.subjects, m->subject) : NULL;
	if (evicts_unknown(e, a, limit)) {
		s->open->unweighed++;
		s->inflight.unweighed++;
	}
	uint64_t out_bytes = 0, out = limit > 0 ? inflight_evicts(e, a, limit, &out_bytes) : 0;
	inflight_push(a, seq, bytes, (uint32_t)out);
	if (s->machine.config.allow_msg_counter) inflight_keep_copy(a, m, seq);
	if (m->rollup == STREAM_ROLLUP_ALL) { /* removes everything before it */
		out = stream_inflight_msgs(s) - 1;
		out_bytes = stream_inflight_bytes(s) - bytes;
	}
	inflight_add_drops(s, out, out_bytes);
}

void stream_inflight_record_applied(struct stream *s, const struct record *r)
{
	struct inflight_subject *a = r->kind == RECORD_MSG ? inflight_subject_find(s, r->subject) : NULL;
	if (a) {
		a->evicted -= u64_min(a->evicted, a->msgs[a->at++].evicts);
		if (--a->count == 0) inflight_subject_remove(s, a);
	}
}

void stream_inflight_batch_applied(struct stream *s, uint64_t index)
{
	duplicates_release_idle(s);
	if (!list_is_empty(&s->inflight.jobs.by_seq)) job_ids_forget_applied(s);
	LIST_EACH (node, &s->inflight.batches) {
		struct stream_batch *b = CONTAINER_OF(node, struct stream_batch, link_by_inflight);
		if (b->proposal.index != index) continue;
		inflight_subtract(s, b);
		b->msgs = b->msg_bytes = b->unweighed = b->drops = b->drop_bytes = b->dead_letters = 0;
		return;
	}
}

uint64_t stream_inflight_last_seq(const struct stream *s)
{
	return diag_fault(s->options.diag, FAULT_bug_last_in_flight_unseen) ? s->machine.seqs.last_seq
									    : s->inflight.last_seq;
}

uint64_t stream_inflight_msgs(const struct stream *s)
{
	if (diag_fault(s->options.diag, FAULT_bug_in_flight_uncounted)) return s->machine.seqs.live;
	return s->machine.seqs.live + s->inflight.msgs -
	       u64_min(s->inflight.drops, s->machine.seqs.live + s->inflight.msgs);
}

uint64_t stream_inflight_bytes(const struct stream *s)
{
	return s->machine.seqs.bytes + s->inflight.msg_bytes -
	       u64_min(s->inflight.drop_bytes, s->machine.seqs.bytes + s->inflight.msg_bytes);
}

static uint64_t inflight_subject_last(const struct inflight_subject *a) { return a->msgs[a->at + a->count - 1].seq; }

static bool keep_latest(void *arg, struct slice subject, uint64_t count, uint64_t first_seq_hint, uint64_t last_seq)
{
	uint64_t *last = arg;
	(void)subject, (void)count, (void)first_seq_hint;
	*last = u64_max(*last, last_seq);
	return true;
}

static uint64_t inflight_last_of_pattern(const struct stream *s, struct slice pattern)
{
	uint64_t last = 0;
	const struct inflight_subject *a;
	stream_subjects(s, &pattern, 1, keep_latest, &last);
	for (size_t i = 0; (a = map_next(&s->inflight.subjects, &i)) != NULL;)
		if (subject_match(pattern, slice_of(a->name, a->n))) last = u64_max(last, inflight_subject_last(a));
	return last;
}

uint64_t stream_inflight_subject(const struct stream *s, struct slice subject, uint64_t *count)
{
	if (count) *count = 0;
	if (!subject_is_literal(subject)) return inflight_last_of_pattern(s, subject);
	const struct subject_entry *e = subjects_find(&s->machine.subjects, subject);
	const struct inflight_subject *a = inflight_subject_find(s, subject);
	uint64_t there = (e ? subject_msg_count(e) : 0) + (a ? a->count : 0);
	if (count) *count = there - u64_min(there, a ? a->evicted : 0);
	return a ? inflight_subject_last(a) : e ? subject_last_seq(e) : 0;
}

enum err stream_inflight_last_msg(
	const struct stream *s, struct slice subject, struct slice *header, struct slice *payload)
{
	const struct inflight_subject *a = inflight_subject_find(s, subject);
	if (!a) return ERR_NOT_FOUND;
	if (!a->last || a->last->seq != inflight_subject_last(a)) return ERR_AGAIN; /* the log has refused the copy */
	*header = slice_of(a->last->bytes, a->last->header_n);
	*payload = slice_of(a->last->bytes + a->last->header_n, a->last->payload_n);
	return OK;
}

uint64_t stream_inflight_evicted(const struct stream *s, struct slice subject, uint64_t *bytes)
{
	return inflight_evicts(subjects_find(&s->machine.subjects, subject), inflight_subject_find(s, subject),
		s->machine.config.max_msgs_per_subject, bytes);
}

struct slice stream_inflight_last_msg_id(const struct stream *s)
{
	bool is_in_flight = s->inflight.last_seq > s->machine.seqs.last_seq;
	return buf_slice(is_in_flight ? &s->inflight.last_id : &s->machine.last_msg_id);
}
