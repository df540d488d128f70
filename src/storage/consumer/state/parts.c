/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes, compares and applies the parts of a consumer's state.
 *
 *   part   u64 first sequence | u64 last sequence | u32 words | u32 rows | word … | row …
 *   word   u64 first of 64 sequences | u64 those that are given up | u64 those that are taken ahead of the position
 *   row    u64 sseq | u64 cseq | i64 time | u32 count | u32 delay of the redelivery
 *
 * The delay counts from `time`; further rows may follow (pending_note_append). Words and messages rise. */
#include "state/events.h"
#include "state/parts.h"
#include "state/records.h"

enum { PART_HEAD_BYTES = 24, PART_WORD_BYTES = 24, PART_MSGS_MAX = 64, PART_WORDS_MAX = 256 };
enum { PARTS_RECORD_HEAD_BYTES = 16 };
enum { DIGEST_DUE_SHIFT = 33 }; /* about 9 seconds: the due times of two replicas rarely differ in the higher bits */

static_assert(PART_HEAD_BYTES + PART_WORDS_MAX * PART_WORD_BYTES +
			      PART_MSGS_MAX * (2 * PENDING_ROW_BYTES + DEAD_REASON_BYTES_MAX) <=
		      CONSUMER_PART_BYTES_MAX,
	"any part fits");

/* ---- rows ---- */

uint32_t pending_row_append(struct buf *b, const struct pending *p)
{
	buf_append_le64(b, p->sseq);
	buf_append_le64(b, p->cseq);
	buf_append_le64(b, (uint64_t)p->time_ns);
	buf_append_le32(b, p->count);
	return pending_note_append(b, pending_note_of(p), p->time_ns, PENDING_ROW_BYTES);
}

uint64_t pending_row_seq(struct slice rows) { return le64_get(rows.p); }

struct pending *pending_row_take(struct slice *rows, struct consumer *c)
{
	const uint8_t *row = rows->p;
	const uint32_t count = le32_get(row + 24);
	const int64_t time_ns = le64_get(row + 16) > INT64_MAX ? 0 : (int64_t)le64_get(row + 16);
	struct pending_note note;
	(void)pending_note_take(rows, rows->n / PENDING_ROW_BYTES, PENDING_ROW_BYTES, time_ns, &note);
	if (!c || pending_find(c, le64_get(row))) return NULL;

	struct pending *p = pending_add(c, le64_get(row), le64_get(row + 8), count, time_ns);
	pending_set_note(p, &note);
	p->logged = true;
	pending_mark_off_filter(c, p->sseq);
	return p;
}

static uint64_t mask_lowest_seq(uint64_t base, uint64_t mask) { return base + (uint64_t)__builtin_ctzll(mask); }

/* Returns the bits of the 64 sequences from `base` that lie in the range, which overlaps them. */
static uint64_t mask_of_range(uint64_t base, uint64_t first, uint64_t last)
{
	return UINT64_MAX << (first - u64_min(first, base)) & UINT64_MAX >> (63 - u64_min(last - base, 63));
}

/* ---- the state of a range, in words of 64 sequences ---- */

struct part_source part_source_of(struct consumer *c)
{
	return (struct part_source) { c, &c->applied.given_up, &c->applied.ahead.taken };
}

uint64_t part_next_seq(const struct part_source *s, uint64_t from)
{
	const struct seq_set *sets[] = { pending_index(s->consumer), s->given_up, s->ahead };
	uint64_t lowest = 0;
	for (size_t i = 0; i < COUNT_OF(sets); i++) {
		const uint64_t seq = seq_set_next(sets[i], from);
		if (seq && (!lowest || seq < lowest)) lowest = seq;
	}
	return lowest;
}

struct part_walk {
	const struct part_source *source;
	uint64_t next, last; /* next 0: it has ended */
	uint64_t base, pending, given_up, ahead;
};

/* Moves to the next word that has any state. Returns false if there is none. */
static bool part_walk_next(struct part_walk *w)
{
	const uint64_t seq = w->next ? part_next_seq(w->source, w->next) : 0;
	if (seq == 0 || seq > w->last) return false;

	w->base = seq / 64 * 64;
	const uint64_t range = mask_of_range(w->base, seq, w->last);
	w->pending = seq_set_mask(pending_index(w->source->consumer), w->base) & range;
	w->given_up = seq_set_mask(w->source->given_up, w->base) & range;
	w->ahead = seq_set_mask(w->source->ahead, w->base) & range;
	w->next = w->base + 64;
	return true;
}

/* Returns the next pending message of the word that an applied record has; NULL: none. */
static const struct pending *part_walk_next_pending(struct part_walk *w)
{
	while (w->pending) {
		const struct pending *p = pending_find(w->source->consumer, mask_lowest_seq(w->base, w->pending));
		w->pending &= w->pending - 1;
		if (p->logged) return p;
	}
	return NULL;
}

uint64_t part_end(const struct part_source *s, uint64_t first, uint64_t last)
{
	unsigned msg_count = 0, word_count = 0;
	ASSERT(0 < first && first <= last);
	for (struct part_walk w = { .source = s, .next = first, .last = last }; part_walk_next(&w);) {
		msg_count += (unsigned)__builtin_popcountll(w.pending);
		if (msg_count > PART_MSGS_MAX || ++word_count > PART_WORDS_MAX) return w.base - 1;
	}
	return last;
}

uint64_t part_append(struct buf *b, const struct part_source *s, uint64_t first, uint64_t last)
{
	const struct part_walk start = { .source = s, .next = first, .last = part_end(s, first, last) };
	uint32_t word_count = 0, row_count = 0;
	const size_t at = b->n;
	buf_append_le64(b, first);
	buf_append_le64(b, start.last);
	buf_append_le64(b, 0);

	for (struct part_walk w = start; part_walk_next(&w);) {
		if (!w.given_up && !w.ahead) continue;
		buf_append_le64(b, w.base);
		buf_append_le64(b, w.given_up);
		buf_append_le64(b, w.ahead);
		word_count++;
	}
	for (struct part_walk w = start; part_walk_next(&w);)
		for (const struct pending *p; (p = part_walk_next_pending(&w)) != NULL;)
			row_count += pending_row_append(b, p);

	le32_put(b->p + at + 16, word_count);
	le32_put(b->p + at + 20, row_count);
	ASSERT(b->n - at <= CONSUMER_PART_BYTES_MAX);
	return start.last;
}

static uint64_t digest_add(uint64_t digest, const uint64_t *words, size_t count)
{
	uint8_t bytes[8 * sizeof *words];
	ASSERT(count * sizeof *words <= sizeof bytes);
	for (size_t i = 0; i < count; i++) le64_put(bytes + i * sizeof *words, words[i]);
	return hash_bytes(bytes, count * sizeof *words, digest);
}

uint64_t part_digest(const struct part_source *s, uint64_t first, uint64_t last)
{
	uint64_t digest = 0;
	for (struct part_walk w = { .source = s, .next = first, .last = last }; part_walk_next(&w);) {
		const uint64_t live = w.given_up | w.ahead ? stream_live_mask(s->consumer->set->stream, w.base) : 0;
		const uint64_t word[] = { w.base, w.given_up & live, w.ahead & live };
		if (word[1] | word[2]) digest = digest_add(digest, word, COUNT_OF(word));

		for (const struct pending *p; (p = part_walk_next_pending(&w)) != NULL;) {
			const uint64_t due = p->phase == DELIVERY_FAILED ? (uint64_t)p->due_ns >> DIGEST_DUE_SHIFT : 0;
			const uint64_t row[] = { p->sseq, p->cseq, p->count, p->phase, due, p->excused_count };
			digest = digest_add(digest, row, COUNT_OF(row));
			if (p->reason_n) digest = hash_bytes(p->reason, p->reason_n, digest);
		}
	}
	return digest;
}

uint64_t consumer_top_seq(const struct consumer *c)
{
	const struct list *pendings = &c->pending.by_seq;
	uint64_t top = u64_max(c->applied.delivered_sseq, c->applied.ahead.highest_sseq);
	for (uint64_t seq; top < UINT64_MAX && (seq = seq_set_next(&c->applied.given_up, top + 1)) != 0;) top = seq;
	for (struct list *at = pendings->prev; at != pendings; at = at->prev) {
		const struct pending *p = CONTAINER_OF(at, struct pending, link_by_seq);
		if (p->logged || p->sseq <= top) return u64_max(top, p->sseq);
	}
	return top;
}

uint64_t consumer_finished_seq(const struct consumer *c)
{
	struct list *first = list_first(&c->pending.by_seq);
	const uint64_t given_up = seq_set_next(&c->applied.given_up, 1);
	uint64_t seq = u64_min(c->applied.floor_sseq, c->applied.delivered_sseq);
	if (c->config.annotation) seq = u64_min(seq, c->applied.ended_sseq);
	if (first) seq = u64_min(seq, CONTAINER_OF(first, struct pending, link_by_seq)->sseq - 1);
	return given_up ? u64_min(seq, given_up - 1) : seq;
}

/* ---- reading ---- */

struct part {
	uint64_t first, last;
	struct slice words, rows;
};

static bool part_words_are_valid(const struct part *part)
{
	for (struct slice rest = part->words; rest.n; rest = slice_from(rest, PART_WORD_BYTES)) {
		const uint64_t base = le64_get(rest.p), bits = le64_get(rest.p + 8) | le64_get(rest.p + 16);
		if (base % 64 || base > part->last || base + 63 < part->first) return false;
		if (bits & ~mask_of_range(base, part->first, part->last)) return false;
	}
	return true;
}

static bool part_rows_are_valid(const struct part *part)
{
	uint64_t previous = part->first - 1;
	for (struct slice rest = part->rows; rest.n; (void)pending_row_take(&rest, NULL)) {
		const uint64_t seq = pending_row_seq(rest);
		if (seq <= previous || seq > part->last || seq == UINT64_MAX) return false;
		previous = seq;
	}
	return true;
}

/* Advances *in past a part. Returns false at the end, and if it is invalid. */
static bool part_take(struct slice *in, struct part *out)
{
	if (in->n < PART_HEAD_BYTES) return false;
	const uint64_t words_bytes = (uint64_t)le32_get(in->p + 16) * PART_WORD_BYTES;
	const uint64_t rows_bytes = (uint64_t)le32_get(in->p + 20) * PENDING_ROW_BYTES;
	const uint64_t bytes = PART_HEAD_BYTES + words_bytes + rows_bytes;
	if (bytes > u64_min(in->n, CONSUMER_PART_BYTES_MAX)) return false;

	*out = (struct part) { .first = le64_get(in->p),
		.last = le64_get(in->p + 8),
		.words = slice_of(in->p + PART_HEAD_BYTES, words_bytes),
		.rows = slice_of(in->p + PART_HEAD_BYTES + words_bytes, rows_bytes) };
	if (out->first == 0 || out->first > out->last) return false;
	if (!part_words_are_valid(out) || !part_rows_are_valid(out)) return false;
	*in = slice_from(*in, bytes);
	return true;
}

bool consumer_parts_are_valid(struct slice parts)
{
	for (struct part part; part_take(&parts, &part);) continue;
	return parts.n == 0;
}

struct slice consumer_parts_cut(struct slice *parts, uint64_t *last_seq)
{
	const struct slice all = *parts;
	struct part part;
	for (struct slice next = all; part_take(&next, &part) && all.n - next.n <= CONSUMER_PART_BYTES_MAX;) {
		*parts = next;
		*last_seq = part.last;
	}
	return slice_first(all, all.n - parts->n);
}

/* ---- applying ---- */

enum err consumers_propose_parts(
	struct consumers *consumers, const struct consumer_parts_record *record, struct stream_req *r)
{
	struct buf b = { 0 };
	ASSERT(record->parts.n <= CONSUMER_PART_BYTES_MAX);
	record_parts(&b, record->id);
	buf_append_le64(&b, record->position);
	buf_append_le64(&b, u64_min(record->reached, record->position));
	buf_append_slice(&b, record->parts);

	const enum err e = stream_propose_consumer(consumers->stream, buf_slice(&b), r);
	buf_deinit(&b);
	return e;
}

static void consumer_take_ahead(struct consumer *c, uint64_t seq)
{
	struct ahead *a = &c->applied.ahead;
	if (seq <= c->applied.delivered_sseq || !stream_is_live(c->set->stream, seq)) return;
	consumer_note_change(c, seq);
	seq_set_add(&a->taken, seq);
	a->highest_sseq = u64_max(a->highest_sseq, seq);
}

/* A part does not name the taken messages up to `position`, so those stay taken. */
static void consumer_clear_range(struct consumer *c, const struct part *part, uint64_t position)
{
	const struct part_source own = part_source_of(c);
	for (struct part_walk w = { .source = &own, .next = part->first, .last = part->last }; part_walk_next(&w);) {
		for (uint64_t mask = w.pending | w.given_up | w.ahead; mask; mask &= mask - 1) {
			const uint64_t seq = mask_lowest_seq(w.base, mask);
			struct pending *p = pending_find(c, seq);
			consumer_note_change(c, seq);
			if (p) pending_free(p);
			seq_set_remove(&c->applied.given_up, seq);
			if (seq > position) seq_set_remove(&c->applied.ahead.taken, seq);
		}
	}
}

static void consumer_apply_words(struct consumer *c, struct slice words)
{
	for (; words.n; words = slice_from(words, PART_WORD_BYTES)) {
		const uint64_t base = le64_get(words.p), live = stream_live_mask(c->set->stream, base);
		for (uint64_t mask = le64_get(words.p + 8) & live; mask; mask &= mask - 1) {
			consumer_note_change(c, mask_lowest_seq(base, mask));
			seq_set_add(&c->applied.given_up, mask_lowest_seq(base, mask));
		}
		for (uint64_t mask = le64_get(words.p + 16); mask; mask &= mask - 1)
			consumer_take_ahead(c, mask_lowest_seq(base, mask));
	}
}

/* While the position of a copy lags, its pending messages beyond it count as taken ahead. Otherwise a promotion would
 * deliver them twice at once. */
static void consumer_apply_rows(struct consumer *c, struct slice rows, uint64_t position)
{
	while (rows.n) {
		const uint64_t seq = pending_row_seq(rows);
		const bool exists = stream_is_live(c->set->stream, seq) || consumer_is_resent(c, seq);
		consumer_note_change(c, seq);
		struct pending *p = pending_row_take(&rows, exists ? c : NULL);
		if (!p) continue;

		c->applied.delivered_cseq = u64_max(c->applied.delivered_cseq, p->cseq);
		if (seq <= position) consumer_take_ahead(c, seq);
		pending_on_restored(p);
	}
}

bool consumer_take_parts(struct consumer *c, struct slice record)
{
	if (record.n < PARTS_RECORD_HEAD_BYTES || le64_get(record.p) == UINT64_MAX) return false;
	const uint64_t position = le64_get(record.p), reached = u64_min(le64_get(record.p + 8), position);
	c->applied.delivered_sseq = u64_max(c->applied.delivered_sseq, reached);
	ahead_advance(&c->applied.ahead, c->applied.delivered_sseq);

	struct part part;
	for (struct slice rest = slice_from(record, PARTS_RECORD_HEAD_BYTES); part_take(&rest, &part);) {
		consumer_clear_range(c, &part, position);
		consumer_apply_words(c, part.words);
		consumer_apply_rows(c, part.rows, position);
	}

	/* Without its earlier filters, nothing shows which of the passed jobs it has run. */
	if (!c->coverage) c->applied.covered_from_sseq = u64_max(c->applied.covered_from_sseq, consumer_top_seq(c) + 1);
	return true;
}
