/* SPDX-License-Identifier: Apache-2.0 */
/* Changes the state, and applies changes. A change is its kind (u8), the size of its body (u32), and the body. Numbers
 * are u64, and a text follows its size. */
#include "state.h"

enum state_change_kind {
	CHANGE_INPUTS = 1, /* stream, time, batch, inputs with their verdicts */
	CHANGE_TAKEN,      /* count and digest of the entries */
	CHANGE_SUMMARY,    /* of a copy, like the next two: missed messages, their time, closed ranges */
	CHANGE_SOURCE,     /* stream, generation, times, and position and refusals of each cursor */
	CHANGE_ENTRY,      /* a row */
	CHANGE_KINDS
};
enum { CHANGE_HEAD_BYTES = 5, WORK_BYTES = 128 };

static size_t change_begin(struct buf *changes, enum state_change_kind kind)
{
	buf_append_byte(changes, (uint8_t)kind);
	buf_append_le32(changes, 0);
	return changes->n - CHANGE_HEAD_BYTES;
}

static void change_end(struct buf *changes, size_t start)
{
	le32_put(changes->p + start + 1, (uint32_t)(changes->n - start - CHANGE_HEAD_BYTES));
}

static void change_put_text(struct buf *changes, const struct buf *text)
{
	buf_append_le64(changes, text->n);
	buf_append_slice(changes, buf_slice(text));
}

static bool change_take_text(struct slice *body, struct slice *text)
{
	uint64_t n;
	if (!window_words_take(body, &n, 1) || n > body->n) return false;
	*text = slice_first(*body, n);
	*body = slice_from(*body, n);
	return true;
}

static uint64_t row_work(const struct aggregate_row *row)
{
	return 1 + (row->key.n + row->accumulators.n) / WORK_BYTES;
}

/* ---- life ---- */

static struct slice window_source_key(const void *item)
{
	return buf_slice(&((const struct window_source *)item)->stream);
}

void window_state_init(struct window_state *s, struct aggregate *a, int64_t grace_ns, uint64_t seed)
{
	*s = (struct window_state) { .aggregate = a, .table = aggregate_table_new(a, seed), .grace_ns = grace_ns };
	if (aggregate_window_end(a, 0) != INT64_MAX) s->every_ns = aggregate_windows_of(a, 0).every_ns;
	map_init(&s->sources, seed, window_source_key);
}

void window_state_deinit(struct window_state *s)
{
	struct window_source *source;
	for (size_t at = 0; (source = map_next(&s->sources, &at)) != NULL;) {
		for (size_t i = 0; i < COUNT_OF(source->cursors); i++) buf_deinit(&source->cursors[i].refusals);
		buf_deinit(&source->stream);
		mem_free(source);
	}
	map_deinit(&s->sources);
	aggregate_table_free(s->table);
}

struct window_source *window_source_of(struct window_state *s, struct slice stream)
{
	struct window_source *source = map_get(&s->sources, stream);
	if (source) return source;
	source = NEW(struct window_source);
	buf_append_slice(&source->stream, stream);
	map_put(&s->sources, source);
	return source;
}

/* ---- closed windows ----
 * A single bound would stay in the future after a clock that was ahead, and make all later messages late. */

bool window_is_closed(const struct window_state *s, int64_t end_ns)
{
	for (size_t i = s->closed_count; i-- > 0 && s->closed[i].last_ns >= end_ns;)
		if (s->closed[i].first_ns <= end_ns) return true;
	return false;
}

static uint64_t closed_gap_ns(const struct window_state *s, size_t after)
{
	return (uint64_t)s->closed[after + 1].first_ns - (uint64_t)s->closed[after].last_ns;
}

/* Makes room by closing the smallest gap, but never the one into which time now moves. */
static void closed_add(struct window_state *s, int64_t end_ns)
{
	size_t at = s->closed_count;
	if (window_is_closed(s, end_ns)) return;
	for (; at > 0 && s->closed[at - 1].first_ns > end_ns; at--) s->closed[at] = s->closed[at - 1];
	s->closed[at] = (struct closed_range) { end_ns, end_ns };
	if (++s->closed_count <= CLOSED_RANGES_MAX) return;
	size_t smallest = at == 0;
	for (size_t i = 0; i + 1 < s->closed_count; i++)
		if (i != at && closed_gap_ns(s, i) < closed_gap_ns(s, smallest)) smallest = i;
	s->closed[smallest + 1].first_ns = s->closed[smallest].first_ns;
	memmove(&s->closed[smallest], &s->closed[smallest + 1], (--s->closed_count - smallest) * sizeof *s->closed);
}

/* ---- inputs ---- */

static struct window_cursor *folding_cursor(const struct window_folding *f)
{
	return &f->source->cursors[f->batch.is_resent];
}

void window_folding_begin(struct window_folding *f, int64_t now_ns)
{
	struct window_source *source = f->source;
	struct buf *refusals = &folding_cursor(f)->refusals;
	size_t ended = 0;
	if (source->generation != f->batch.generation) {
		source->generation = f->batch.generation;
		source->highest_ns =
			source->last_ns; /* a time that was ahead would hide the messages of a new stream */
		source->cursors[1].position = 0;
		buf_clear(&source->cursors[1].refusals);
		f->is_changed = true;
	}
	if (f->batch.ended_seq > source->cursors[0].position) {
		f->state->missed_count += f->batch.ended_seq - source->cursors[0].position;
		f->state->missed_ns = now_ns;
		source->cursors[0].position = f->batch.ended_seq;
		f->is_changed = true;
	}
	while (ended < refusals->n && le64_get(refusals->p + ended) < f->batch.floor) ended += REFUSAL_BYTES;
	if (ended) buf_consume(refusals, ended);
	f->is_changed |= ended > 0;
	if (!f->changes) return;
	f->start = change_begin(f->changes, CHANGE_INPUTS);
	change_put_text(f->changes, &source->stream);
	buf_append_le64(f->changes, (uint64_t)now_ns);
	window_batch_encode(f->changes, &f->batch);
}

/* A stream that has gone back, or was created again, may give a known sequence to a newer message. */
bool window_folding_has(const struct window_folding *f, const struct window_input *in)
{
	if (in->position > folding_cursor(f)->position) return false;
	if (f->batch.is_resent) return true;
	return f->match.is_proven ? in->position <= f->match.shared_seq : in->stored_ns <= f->source->highest_ns;
}

static int64_t state_late_ns(const struct window_state *s, const struct window_input *in)
{
	return s->every_ns ? in->stored_ns - s->grace_ns : INT64_MIN;
}

bool window_input_would_mix(struct window_state *s, const struct window_input *in)
{
	return in->verdict == VERDICT_FOLDED && aggregate_table_would_mix(s->table, &in->row, state_late_ns(s, in));
}

/* The stored time alone decides to which of its windows a row belongs. It enters all of these, or none. */
static enum aggregate_folded state_fold(struct window_state *s, const struct window_input *in, uint64_t entries_max)
{
	const struct aggregate_windows windows = aggregate_windows_of(s->aggregate, in->row.time_ns);
	const int64_t late_ns = state_late_ns(s, in);
	s->work += windows.count * row_work(&in->row);
	for (uint32_t i = 0; s->every_ns && i < windows.count; i++) {
		const int64_t end_ns = aggregate_window_end(s->aggregate, windows.first_ns + i * windows.every_ns);
		if (end_ns > late_ns && window_is_closed(s, end_ns)) return AGGREGATE_LATE;
	}
	return aggregate_table_fold(s->table, &in->row, late_ns, entries_max);
}

void window_folding_add(
	struct window_folding *f, struct window_input *in, uint64_t entries_max, enum window_verdict if_full)
{
	struct window_cursor *cursor = folding_cursor(f);
	struct buf *refusals = &cursor->refusals;
	if (in->position <= cursor->position) f->rewound_count += cursor->position - in->position + 1;
	while (refusals->n && le64_get(refusals->p + refusals->n - REFUSAL_BYTES) >= in->position)
		refusals->n -= REFUSAL_BYTES;
	cursor->position = in->position;
	if (!f->batch.is_resent) f->source->last_ns = in->stored_ns;
	if (f->source->last_ns > f->source->highest_ns) f->source->highest_ns = f->source->last_ns;
	if (in->verdict == VERDICT_FOLDED) {
		const enum aggregate_folded folded = state_fold(f->state, in, entries_max);
		if (folded != AGGREGATE_FOLDED) in->verdict = folded == AGGREGATE_LATE ? VERDICT_CLOSED : if_full;
	}
	if (in->verdict >= VERDICT_FAILED) {
		buf_append_le64(refusals, in->position);
		buf_append_byte(refusals, (uint8_t)in->verdict);
	}
	f->is_changed = true;
	if (f->changes) window_input_encode(f->changes, in);
}

void window_folding_end(struct window_folding *f)
{
	if (f->is_changed)
		change_end(f->changes, f->start);
	else
		f->changes->n = f->start;
}

static bool inputs_apply(struct window_state *s, struct slice body)
{
	struct window_folding f = { .state = s };
	struct slice stream;
	uint64_t time_ns;
	if (!change_take_text(&body, &stream) || !window_words_take(&body, &time_ns, 1) ||
		!window_batch_take(&body, &f.batch))
		return false;
	f.source = window_source_of(s, stream);
	window_folding_begin(&f, (int64_t)time_ns);
	for (struct window_input in; body.n;) {
		if (!window_input_take(s->aggregate, &body, &in)) return false;
		const enum window_verdict stored = in.verdict;
		window_folding_add(&f, &in, UINT64_MAX, VERDICT_KEYS);
		if (in.verdict != stored) return false;
	}
	return true;
}

/* ---- results ---- */

bool window_take(struct window_state *s, struct window_taking *t, struct buf *result, struct buf *key)
{
	struct aggregate_row row;
	if (!(s->every_ns ? aggregate_table_first(s->table, &row) : aggregate_table_take_changed(s->table, &row)))
		return false;
	t->count++;
	t->digest = hash_bytes(row.key.p, row.key.n, t->digest ^ (uint64_t)row.time_ns);
	s->work += row_work(&row);
	if (result) {
		(void)aggregate_result(s->aggregate, &row, result);
		buf_append_slice(key, row.key);
	}
	if (!s->every_ns) return true;
	closed_add(s, aggregate_window_end(s->aggregate, row.time_ns));
	aggregate_table_remove(s->table, row.time_ns, row.key);
	return true;
}

void window_taking_end(const struct window_taking *t, struct buf *changes)
{
	const size_t start = change_begin(changes, CHANGE_TAKEN);
	buf_append_le64(changes, t->count);
	buf_append_le64(changes, t->digest);
	change_end(changes, start);
}

static bool taken_apply(struct window_state *s, struct slice body)
{
	struct window_taking t = { 0 };
	uint64_t words[2];
	if (!window_words_take(&body, words, COUNT_OF(words))) return false;
	while (t.count < words[0])
		if (!window_take(s, &t, NULL, NULL)) return false;
	return t.digest == words[1];
}

/* ---- copies ---- */

static void window_source_copy(const struct window_source *source, struct buf *changes)
{
	const size_t start = change_begin(changes, CHANGE_SOURCE);
	change_put_text(changes, &source->stream);
	buf_append_le64(changes, source->generation);
	buf_append_le64(changes, (uint64_t)source->last_ns);
	buf_append_le64(changes, (uint64_t)source->highest_ns);
	for (size_t i = 0; i < COUNT_OF(source->cursors); i++) {
		buf_append_le64(changes, source->cursors[i].position);
		change_put_text(changes, &source->cursors[i].refusals);
	}
	change_end(changes, start);
}

/* The hash is stored as the generation of a source, which every release can load. No stream has a dot in its name. */
#define WRITTEN_SOURCE SLICE(".written")

uint64_t window_written_hash(const struct window_state *s)
{
	const struct window_source *source = map_get(&s->sources, WRITTEN_SOURCE);
	return source ? source->generation : 0;
}

void window_set_written_hash(struct window_state *s, uint64_t hash, struct buf *changes)
{
	struct window_source *source = window_source_of(s, WRITTEN_SOURCE);
	source->generation = hash;
	window_source_copy(source, changes);
}

void window_copy_begin(struct window_state *s, struct buf *changes)
{
	const struct window_source *source;
	const size_t start = change_begin(changes, CHANGE_SUMMARY);
	ASSERT(s->every_ns || aggregate_table_usage(s->table).changed == 0);
	buf_append_le64(changes, s->missed_count);
	buf_append_le64(changes, (uint64_t)s->missed_ns);
	for (size_t i = 0; i < s->closed_count; i++) {
		buf_append_le64(changes, (uint64_t)s->closed[i].first_ns);
		buf_append_le64(changes, (uint64_t)s->closed[i].last_ns);
	}
	change_end(changes, start);
	for (size_t at = 0; (source = map_next(&s->sources, &at)) != NULL;) window_source_copy(source, changes);
	aggregate_table_walk_start(s->table);
}

bool window_copy_more(struct window_state *s, struct buf *changes)
{
	struct aggregate_row row;
	if (!aggregate_table_walk_next(s->table, &row)) return false;
	const size_t start = change_begin(changes, CHANGE_ENTRY);
	aggregate_row_encode(&row, changes);
	change_end(changes, start);
	return true;
}

static bool summary_apply(struct window_state *s, struct slice body)
{
	uint64_t words[2];
	if (!window_words_take(&body, words, COUNT_OF(words))) return false;
	s->missed_count = words[0];
	s->missed_ns = (int64_t)words[1];
	for (s->closed_count = 0; body.n; s->closed_count++) {
		if (s->closed_count == CLOSED_RANGES_MAX || !window_words_take(&body, words, COUNT_OF(words)))
			return false;
		s->closed[s->closed_count] = (struct closed_range) { (int64_t)words[0], (int64_t)words[1] };
	}
	return true;
}

static bool window_source_apply(struct window_state *s, struct slice body)
{
	struct slice text;
	uint64_t words[3];
	if (!change_take_text(&body, &text) || !window_words_take(&body, words, COUNT_OF(words))) return false;
	struct window_source *source = window_source_of(s, text);
	source->generation = words[0];
	source->last_ns = (int64_t)words[1];
	source->highest_ns = (int64_t)words[2];
	for (size_t i = 0; i < COUNT_OF(source->cursors); i++) {
		struct window_cursor *cursor = &source->cursors[i];
		if (!window_words_take(&body, &cursor->position, 1) || !change_take_text(&body, &text) ||
			text.n % REFUSAL_BYTES)
			return false;
		buf_clear(&cursor->refusals);
		buf_append_slice(&cursor->refusals, text);
	}
	return true;
}

static bool window_entry_apply(struct window_state *s, struct slice body)
{
	struct aggregate_row row;
	return aggregate_row_take(s->aggregate, &body, &row) && aggregate_table_load(s->table, &row);
}

enum err window_state_apply(struct window_state *s, struct slice *changes)
{
	static bool (*const appliers[CHANGE_KINDS])(struct window_state *, struct slice) = {
		[CHANGE_INPUTS] = inputs_apply,
		[CHANGE_TAKEN] = taken_apply,
		[CHANGE_SUMMARY] = summary_apply,
		[CHANGE_SOURCE] = window_source_apply,
		[CHANGE_ENTRY] = window_entry_apply,
	};
	if (changes->n < CHANGE_HEAD_BYTES || le32_get(changes->p + 1) > changes->n - CHANGE_HEAD_BYTES)
		return ERR_AGAIN;
	const uint8_t kind = changes->p[0];
	const struct slice body = slice_of(changes->p + CHANGE_HEAD_BYTES, le32_get(changes->p + 1));
	*changes = slice_from(*changes, CHANGE_HEAD_BYTES + body.n);
	s->work += 1 + body.n / WORK_BYTES;
	return kind < CHANGE_KINDS && appliers[kind] && appliers[kind](s, body) ? OK : ERR_CORRUPT;
}
