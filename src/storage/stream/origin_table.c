/* SPDX-License-Identifier: Apache-2.0 */
/* The positions of a stream's origins: a sorted array, which each checkpoint after a change writes whole. */
#include "origin_table.h"

#include "thebes/stream/sources.h"

struct origin_entry {
	uint64_t source;
	struct origin_position at;
	struct origin_note note;
	uint8_t name_n, name[ORIGIN_NAME_BYTES_MAX];
};
static_assert(STREAM_ORIGINS_MAX * sizeof(struct origin_entry) < STATE_VALUE_MAX, "all rows are one value");

/* ---- rows ---- */

enum { ROW_HAS_EPOCHS = 255, ROW_KEEPS_EPOCHS = 254 };
static_assert((int)ORIGIN_NAME_BYTES_MAX < (int)ROW_KEEPS_EPOCHS, "the marks are no sizes of names");

static void origin_row_write(
	struct buf *b, struct origin origin, struct origin_position at, const struct origin_note *note, bool is_update)
{
	ASSERT(origin.name.n > 0 && origin.name.n <= ORIGIN_NAME_BYTES_MAX);
	buf_append_le64(b, origin.source);
	buf_append_le64(b, at.generation);
	buf_append_le64(b, at.position);
	if (note->epochs.count) buf_append_byte(b, is_update ? ROW_KEEPS_EPOCHS : ROW_HAS_EPOCHS);
	if (note->epochs.count && !is_update) epochs_encode(b, &note->epochs);
	if (!slice_is_zero(slice_of(note->words, sizeof note->words))) {
		buf_append_byte(b, 0);
		for (size_t i = 0; i < ORIGIN_NOTE_WORDS; i++) buf_append_le64(b, note->words[i]);
	}
	buf_append_byte(b, (uint8_t)origin.name.n);
	buf_append_slice(b, origin.name);
}

void origin_row_append(struct buf *b, struct origin origin, struct origin_position at, const struct origin_note *note)
{
	origin_row_write(b, origin, at, note, false);
}

void origin_row_append_update(
	struct buf *b, struct origin origin, struct origin_position at, const struct origin_note *note)
{
	origin_row_write(b, origin, at, note, true);
}

static bool origin_row_take_mark(struct slice *in, uint8_t mark)
{
	const bool is_there = in->n && in->p[0] == mark;
	if (is_there) *in = slice_from(*in, 1);
	return is_there;
}

static bool origin_row_take_words(struct slice *in, struct origin_note *note)
{
	if (in->n < sizeof note->words || slice_is_zero(slice_first(*in, sizeof note->words))) return false;
	for (size_t i = 0; i < ORIGIN_NOTE_WORDS; i++) note->words[i] = le64_get(in->p + 8 * i);
	*in = slice_from(*in, sizeof note->words);
	return true;
}

bool origin_row_next(struct slice *in, struct origin *origin, struct origin_position *at, struct origin_note *note)
{
	if (in->n < ORIGIN_ROW_HEAD_BYTES) return false;
	struct slice rest = slice_from(*in, ORIGIN_ROW_HEAD_BYTES - 1);
	*note = (struct origin_note) { 0 };
	if (!origin_row_take_mark(&rest, ROW_KEEPS_EPOCHS) && origin_row_take_mark(&rest, ROW_HAS_EPOCHS) &&
		(!epochs_take(&rest, &note->epochs) || note->epochs.count == 0))
		return false;
	if (origin_row_take_mark(&rest, 0) && !origin_row_take_words(&rest, note)) return false;
	const size_t n = rest.n ? rest.p[0] : 0;
	if (n == 0 || n > ORIGIN_NAME_BYTES_MAX || rest.n <= n) return false;
	*origin = (struct origin) { slice_of(rest.p + 1, n), le64_get(in->p) };
	*at = (struct origin_position) { le64_get(in->p + 8), le64_get(in->p + 16) };
	*in = slice_from(rest, 1 + n);
	return true;
}

bool origin_record_is_whole(struct slice payload)
{
	struct origin_note note;
	return origin_row_next(&payload, &(struct origin) { 0 }, &(struct origin_position) { 0 }, &note) &&
	       payload.n == 0;
}

int origin_cmp(struct origin a, struct origin b)
{
	if (a.source != b.source) return a.source < b.source ? -1 : 1;
	return slice_cmp(a.name, b.name);
}

/* ---- the table ---- */

static struct origin origin_of_entry(const struct origin_entry *e)
{
	return (struct origin) { slice_of(e->name, e->name_n), e->source };
}

/* Returns true if the origin is there. *at is its index, or the one that it would get. */
static bool origin_table_search(const struct origin_table *t, struct origin origin, size_t *at)
{
	size_t low = 0, high = t->count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (origin_cmp(origin_of_entry(&t->items[middle]), origin) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	*at = low;
	return low < t->count && origin_cmp(origin_of_entry(&t->items[low]), origin) == 0;
}

static void origin_table_insert(struct origin_table *t, size_t i, struct origin origin, struct origin_position at)
{
	array_insert(
		t, i, (struct origin_entry) { .source = origin.source, .at = at, .name_n = (uint8_t)origin.name.n });
	memcpy(t->items[i].name, origin.name.p, origin.name.n);
}

void origin_table_deinit(struct origin_table *t)
{
	array_deinit(t);
	*t = (struct origin_table) { 0 };
}

struct origin_position origin_table_get(const struct origin_table *t, struct origin origin)
{
	size_t i;
	return origin_table_search(t, origin, &i) ? t->items[i].at : (struct origin_position) { 0 };
}

struct origin origin_table_at(const struct origin_table *t, size_t index)
{
	ASSERT(index < t->count);
	return (struct origin) { slice_of(t->items[index].name, t->items[index].name_n), t->items[index].source };
}

struct origin_note origin_table_note(const struct origin_table *t, struct origin origin)
{
	size_t i;
	return origin_table_search(t, origin, &i) ? t->items[i].note : (struct origin_note) { 0 };
}

void origin_table_keep_sources(struct origin_table *t, const struct stream_config *c)
{
	uint32_t kept = 0;
	for (size_t i = 0; i < t->count; i++) {
		struct origin origin = origin_of_entry(&t->items[i]);
		if (!slice_eq(origin.name, SOURCE_ORIGIN_NAME) || stream_source_find(c, origin.source))
			t->items[kept++] = t->items[i];
	}
	if (kept == t->count) return;
	t->count = kept;
	t->is_dirty = true;
	t->is_captured = false;
}

void origin_table_forget_epochs(struct origin_table *t)
{
	for (size_t i = 0; i < t->count; i++) t->items[i].note.epochs = (struct epochs) { 0 };
	t->is_dirty |= t->count > 0;
	t->is_captured = false;
}

void origin_table_apply(struct origin_table *t, struct slice payload)
{
	const struct slice row = payload;
	struct origin origin;
	struct origin_position at;
	struct origin_note note;
	size_t i;
	if (!origin_row_next(&payload, &origin, &at, &note)) return; /* behind a gap, records are not checked first */
	bool exists = origin_table_search(t, origin, &i);
	if (exists && row.p[ORIGIN_ROW_HEAD_BYTES - 1] == ROW_KEEPS_EPOCHS) note.epochs = t->items[i].note.epochs;
	if (exists && at.generation)
		t->items[i].at = at;
	else if (exists)
		array_remove(t, i, 1);
	else if (at.generation)
		origin_table_insert(t, i, origin, at);
	if (at.generation) t->items[i].note = note;
	t->is_dirty = true;
	t->is_captured = false;
}

/* ---- state ---- */

void origin_table_mark_all(struct origin_table *t) { t->is_dirty |= t->count > 0; }

void origin_table_capture(struct origin_table *t, struct state_batch *batch)
{
	struct buf value = { 0 };
	if (!t->is_dirty) return;
	for (size_t i = 0; i < t->count; i++)
		origin_row_append(&value, origin_of_entry(&t->items[i]), t->items[i].at, &t->items[i].note);
	if (value.n)
		state_batch_put(batch, SLICE("o"), buf_slice(&value));
	else
		state_batch_del(batch, SLICE("o"));
	t->is_captured = true;
	buf_deinit(&value);
}

void origin_table_checkpointed(struct origin_table *t)
{
	if (t->is_captured) t->is_dirty = t->is_captured = false;
}

enum err origin_table_restore(struct origin_table *t, struct slice value)
{
	struct origin origin;
	struct origin_position at;
	struct origin_note note;
	while (value.n) {
		if (!origin_row_next(&value, &origin, &at, &note) || at.generation == 0) return ERR_CORRUPT;
		if (t->count && origin_cmp(origin_of_entry(&t->items[t->count - 1]), origin) >= 0) return ERR_CORRUPT;
		origin_table_insert(t, t->count, origin, at);
		t->items[t->count - 1].note = note;
	}
	return OK;
}
