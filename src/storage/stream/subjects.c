/* SPDX-License-Identifier: Apache-2.0 */
#include "subjects.h"

#include "selection.h"

void subjects_init(struct subjects *t, uint64_t seed) { *t = (struct subjects) { .table.seed = seed }; }

/* ---- histories ---- */

/* Returns the history of the subject, which is made if it has none. Call history_close after the change. */
static struct subject_history *history_open(struct subject_entry *e, uint32_t kept_cap)
{
	if (e->has_history) return e->msgs.history;
	kept_cap = (uint32_t)u64_max(kept_cap, e->is_kept);
	struct subject_history *h = mem_alloc(sizeof *h + kept_cap * sizeof *h->kept);
	*h = (struct subject_history) { .count = subject_msg_count(e),
		.first_seq_hint = e->msgs.seq,
		.last_seq = e->msgs.seq,
		.kept_count = e->is_kept,
		.kept_cap = kept_cap };
	if (e->is_kept) h->kept[0] = subject_kept_at(e, 0);
	e->has_history = true;
	return e->msgs.history = h;
}

/* Stores the subject's only message in its entry, without a history. Returns false if the entry cannot describe it. */
static bool subject_set_only(struct subject_entry *e, struct subject_kept only, bool is_kept)
{
	if (only.seq == 0 || only.bytes > UINT32_MAX) return false;
	e->has_history = false;
	e->is_kept = is_kept;
	e->bytes = (uint32_t)only.bytes;
	e->msgs.seq = only.seq;
	return true;
}

/* Frees the history if the entry can describe the subject's only message. */
static void history_close(struct subject_entry *e)
{
	struct subject_history *h = e->msgs.history;
	if (h->count != 1 || h->kept_count > 1) return;
	struct subject_kept only =
		h->kept_count ? h->kept[h->kept_head] : (struct subject_kept) { h->first_seq_hint, 0 };
	if (only.seq == h->last_seq && subject_set_only(e, only, h->kept_count == 1)) mem_free(h);
}

static void history_free(struct subject_entry *e)
{
	if (e->has_history) mem_free(e->msgs.history);
}

/* A value of the state store has space for so many. A subject with more messages keeps the newest ones, so that
 * `kept` is complete again once it has fewer. */
enum { KEPT_MAX = 60 * 1000 };
static_assert(KEPT_MAX * 16 + UINT16_MAX + 32 <= STATE_VALUE_MAX, "a subject and its messages are one value");

static void kept_push(struct subject_entry *e, uint64_t seq, uint64_t bytes)
{
	struct subject_history *h = e->msgs.history;
	for (; h->kept_count >= KEPT_MAX; h->kept_count--) h->kept_head++;
	if (h->kept_head + h->kept_count == h->kept_cap) {
		if (h->kept_head > h->kept_count) {
			memmove(h->kept, h->kept + h->kept_head, h->kept_count * sizeof *h->kept);
			h->kept_head = 0;
		} else {
			h->kept_cap = h->kept_cap ? h->kept_cap * 2 : 2;
			e->msgs.history = h = mem_realloc(h, sizeof *h + h->kept_cap * sizeof *h->kept);
		}
	}
	h->kept[h->kept_head + h->kept_count++] = (struct subject_kept) { seq, bytes };
}

static void kept_remove(struct subject_history *h, uint64_t seq)
{
	/* they are in rising order */
	for (uint32_t i = 0; i < h->kept_count && h->kept[h->kept_head + i].seq <= seq; i++) {
		struct subject_kept *k = &h->kept[h->kept_head + i];
		if (k->seq != seq) continue;
		if (i == 0) {
			h->kept_head++;
		} else {
			memmove(k, k + 1, (h->kept_count - i - 1) * sizeof *k);
		}
		h->kept_count--;
		return;
	}
}

struct subject_kept subject_kept_next(const struct subject_entry *e, uint64_t from)
{
	uint32_t low = 0, high = subject_kept_count(e);
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (subject_kept_at(e, middle).seq < from)
			low = middle + 1;
		else
			high = middle;
	}
	return low < subject_kept_count(e) ? subject_kept_at(e, low) : (struct subject_kept) { 0 };
}

/* ---- free ids ---- */

static void free_push(struct subjects *t, uint32_t id)
{
	if (t->free_count == t->free_cap) {
		t->free_cap = t->free_cap ? t->free_cap * 2 : 8;
		t->free = mem_realloc(t->free, t->free_cap * sizeof *t->free);
	}
	uint32_t at = t->free_count++;
	for (uint32_t up; at > 0 && t->free[up = (at - 1) / 2] > id; at = up) t->free[at] = t->free[up];
	t->free[at] = id;
}

static uint32_t free_pop(struct subjects *t)
{
	uint32_t lowest = t->free[0], id = t->free[--t->free_count], at = 0, down;
	while ((down = 2 * at + 1) < t->free_count) {
		if (down + 1 < t->free_count && t->free[down + 1] < t->free[down]) down++;
		if (t->free[down] >= id) break;
		t->free[at] = t->free[down];
		at = down;
	}
	t->free[at] = id;
	return lowest;
}

/* ---- the state store ---- */

/* count, first hint, last (3 x u64) | kept u32 | name n u32 | {seq u64, bytes u64}… | name */
enum { VALUE_HEAD_BYTES = 32, VALUE_KEPT_BYTES = 16 };

void subjects_write(const struct subjects *t, uint32_t id, struct state_batch *batch)
{
	const struct subject_table *table = t->to_capture ? &t->to_capture->table : &t->table;
	const struct subject_entry *e = subject_table_at(table, id);
	uint8_t few[512], *value = few, *p;
	if (!e) {
		state_change_write(batch, 's', id, SLICE_NULL);
		return;
	}
	struct slice name = subject_table_name(table, e);
	uint32_t kept_count = subject_kept_count(e);
	size_t n = VALUE_HEAD_BYTES + (size_t)kept_count * VALUE_KEPT_BYTES + name.n;
	if (n > sizeof few) value = mem_alloc(n);
	le64_put(value, subject_msg_count(e));
	le64_put(value + 8, subject_first_seq_hint(e));
	le64_put(value + 16, subject_last_seq(e));
	le32_put(value + 24, kept_count);
	le32_put(value + 28, (uint32_t)name.n);
	p = value + VALUE_HEAD_BYTES;
	for (uint32_t i = 0; i < kept_count; i++, p += VALUE_KEPT_BYTES) {
		struct subject_kept kept = subject_kept_at(e, i);
		le64_put(p, kept.seq);
		le64_put(p + 8, kept.bytes);
	}
	memcpy(p, name.p, name.n);
	state_change_write(batch, 's', id, slice_of(value, n));
	if (value != few) mem_free(value);
}

static struct subject_entry *subject_init(struct subjects *t, struct subject_entry *e)
{
	e->incarnation = ++t->incarnation_next & 0xffffffffffff; /* nine years at a million new subjects a second */
	return e;
}

static struct subject_kept kept_decode(const uint8_t *p)
{
	return (struct subject_kept) { le64_get(p), le64_get(p + 8) };
}

enum err subjects_restore(struct subjects *t, uint32_t id, struct slice value)
{
	if (value.n < VALUE_HEAD_BYTES) return ERR_CORRUPT;
	uint32_t kept_count = le32_get(value.p + 24), n = le32_get(value.p + 28);
	uint64_t name_at = VALUE_HEAD_BYTES + (uint64_t)kept_count * VALUE_KEPT_BYTES;
	if (value.n != name_at + n || n == 0 || n > UINT16_MAX) return ERR_CORRUPT;
	struct slice name = slice_from(value, name_at);
	if (subjects_by_id(t, id)) return ERR_CORRUPT;
	struct subject_entry *e = subject_init(t, subject_table_load(&t->table, name, id));
	if (kept_count == 1 && le64_get(value.p) == 1) { /* a key of a bucket needs no allocation */
		struct subject_kept only = kept_decode(value.p + VALUE_HEAD_BYTES);
		if (only.seq == le64_get(value.p + 16) && subject_set_only(e, only, true)) return OK;
	}
	struct subject_history *h = history_open(e, kept_count);
	h->count = le64_get(value.p);
	h->first_seq_hint = le64_get(value.p + 8);
	h->last_seq = le64_get(value.p + 16);
	for (const uint8_t *p = value.p + VALUE_HEAD_BYTES; p < name.p; p += VALUE_KEPT_BYTES)
		h->kept[h->kept_count++] = kept_decode(p);
	history_close(e);
	return OK;
}

enum err subjects_restored(struct subjects *t)
{
	ASSERT(t->free_count == 0);
	for (uint32_t i = 0; t->table.count + t->free_count < t->table.id_next; i++)
		if (!subjects_by_id(t, i)) free_push(t, i);
	return subject_table_index(&t->table) ? OK : ERR_CORRUPT;
}

/* ---- changes ---- */

/* Marks a subject for the next capture. Call it before the subject is changed, added or removed. */
static void subject_touch(struct subjects *t, uint32_t id)
{
	if (dirty_set_mark(&t->dirty, id)) subjects_write(t, id, &t->dirty.early);
}

/* Applying a message looks its subject up several times, and the next message often has the same one. */
struct subject_entry *subjects_find(const struct subjects *t, struct slice name)
{
	struct subject_entry *recent = subjects_by_id(t, t->recent_id);
	return recent && slice_eq(subjects_name(t, recent), name) ? recent : subject_table_find(&t->table, name);
}

struct subject_entry *subjects_get(struct subjects *t, struct slice name)
{
	struct subject_entry *e = subjects_find(t, name);
	if (e) return e;
	uint32_t id = t->free_count ? free_pop(t) : t->table.id_next;
	subject_touch(t, id);
	return subject_init(t, subject_table_add(&t->table, name, id));
}

void subjects_added(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t bytes, bool keep)
{
	t->recent_id = subjects_id(t, e);
	subject_touch(t, t->recent_id);
	bool is_new = !e->has_history && e->msgs.seq == 0;
	if (is_new && subject_set_only(e, (struct subject_kept) { seq, keep ? bytes : 0 }, keep)) return;
	struct subject_history *h = history_open(e, keep ? 2 : 0);
	if (h->count++ == 0) h->first_seq_hint = seq;
	h->last_seq = seq;
	if (keep) kept_push(e, seq, bytes);
	history_close(e);
}

void subjects_note_last_removed(struct subjects *t, uint32_t id)
{
	if (!t->last_removed_ids) t->last_removed_ids = mem_zalloc(LAST_REMOVED_IDS * sizeof *t->last_removed_ids);
	t->last_removed_ids[t->last_removed_count++ % LAST_REMOVED_IDS] = id;
}

void subjects_doubt_all_last(struct subjects *t)
{
	subjects_note_last_removed(t, 0);
	t->last_removed_count += LAST_REMOVED_IDS; /* more than the ring has */
}

void subjects_removed(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t below, uint64_t count)
{
	ASSERT(subject_msg_count(e) >= count);
	subject_touch(t, subjects_id(t, e));
	if (subject_msg_count(e) == count) {
		free_push(t, subjects_id(t, e));
		history_free(e);
		subject_table_remove(&t->table, e);
		return;
	}
	struct subject_history *h = history_open(e, 0);
	h->count -= count;
	if (seq) {
		kept_remove(h, seq);
		if (seq == h->first_seq_hint) h->first_seq_hint = seq + 1;
		if (seq == h->last_seq && subject_is_kept(e)) {
			h->last_seq = h->kept[h->kept_head + h->kept_count - 1].seq;
		} else if (seq == h->last_seq) {
			subjects_note_last_removed(t, subjects_id(t, e));
		}
	} else {
		while (h->kept_count && h->kept[h->kept_head].seq < below) {
			h->kept_head++;
			h->kept_count--;
		}
		if (h->first_seq_hint < below) h->first_seq_hint = below;
	}
	history_close(e);
}

void subjects_set_bounds(struct subjects *t, struct subject_entry *e, uint64_t first_seq_hint, uint64_t last_seq)
{
	subject_touch(t, subjects_id(t, e));
	struct subject_history *h = history_open(e, 0);
	h->first_seq_hint = first_seq_hint;
	h->last_seq = last_seq;
	history_close(e);
}

/* ---- freeing ---- */

enum { FREES_PER_STEP = 4096 };

static void subjects_free_later(struct subjects *t, struct subjects_to_free *d)
{
	d->next = t->to_free;
	t->to_free = d;
}

/* Frees all ids: the next ones are assigned from 0 on. A capture in progress continues with the old table, because writing
 * its subjects at once would double their memory. */
void subjects_clear(struct subjects *t)
{
	if (t->table.id_next == 0) return;
	bool is_in_capture = false;
	for (uint32_t i = 0; i < t->table.id_next; i++)
		if (subjects_by_id(t, i)) is_in_capture |= dirty_set_mark_keeping(&t->dirty, i);
	ASSERT(!is_in_capture || !t->to_capture); /* the ids of a later table were written when they were assigned */

	struct subjects_to_free *d = NEW(struct subjects_to_free);
	*d = (struct subjects_to_free) { .table = t->table };
	if (is_in_capture)
		t->to_capture = d;
	else
		subjects_free_later(t, d);
	t->table = (struct subject_table) { .seed = t->table.seed };
	t->free_count = 0;
	(void)subjects_free_some(t, FREES_PER_STEP);
}

void subjects_end_capture(struct subjects *t)
{
	if (t->to_capture) subjects_free_later(t, t->to_capture);
	t->to_capture = NULL;
}

bool subjects_free_some(struct subjects *t, uint32_t most)
{
	while (t->to_free && most) {
		struct subjects_to_free *d = t->to_free;
		for (; d->id_next < d->table.id_next && most; most--) history_free(&d->table.entries[d->id_next++]);
		if (d->id_next < d->table.id_next) break;
		t->to_free = d->next;
		subject_table_deinit(&d->table);
		mem_free(d);
	}
	return t->to_free != NULL;
}

void subjects_deinit(struct subjects *t)
{
	for (uint32_t i = 0; i < t->table.id_next; i++) history_free(&t->table.entries[i]);
	subject_table_deinit(&t->table);
	subjects_end_capture(t);
	(void)subjects_free_some(t, UINT32_MAX);
	selections_free(t->selections);
	mem_free(t->free);
	mem_free(t->last_removed_ids);
	dirty_set_deinit(&t->dirty);
	*t = (struct subjects) { 0 };
}
