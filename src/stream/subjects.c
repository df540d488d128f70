/* SPDX-License-Identifier: Apache-2.0 */
/* The subjects of a stream: a map by name and a table by id, with marks for the next capture. */
#include "machine.h"

static struct slice entry_key(const void *item) { return subject_name(item); }

void subjects_init(struct subjects *t, uint64_t seed)
{
	*t = (struct subjects) { 0 };
	map_init(&t->by_name, seed, entry_key);
}

static void entry_free(struct subject_entry *e)
{
	mem_free(e->kept);
	mem_free(e);
}

static void free_all(struct subjects *t)
{
	for (uint32_t i = 0; i < t->id_next; i++)
		if (t->by_id[i]) entry_free(t->by_id[i]);
}

void subjects_deinit(struct subjects *t)
{
	free_all(t);
	(void)subjects_free_some(t, UINT32_MAX);
	map_deinit(&t->by_name);
	mem_free(t->by_id);
	mem_free(t->free);
	dirty_set_deinit(&t->dirty);
	*t = (struct subjects) { 0 };
}

struct subject_entry *subjects_find(const struct subjects *t, struct slice name) { return map_get(&t->by_name, name); }

struct subject_entry *subjects_by_id(const struct subjects *t, uint32_t id)
{
	return id < t->id_next ? t->by_id[id] : NULL;
}

/* subject: count, first hint, last (3 x u64) | kept u32 | name n u32 | {seq u64, bytes u64}… | name */
void subjects_write(const struct subjects *t, uint32_t id, struct state_batch *batch)
{
	const struct subject_entry *e = subjects_by_id(t, id);
	uint8_t few[512], *value = few, *p;
	if (!e) {
		state_change_write(batch, 's', id, SLICE_NULL);
		return;
	}
	size_t n = 32 + (size_t)e->kept_count * 16 + e->n;
	if (n > sizeof few) value = mem_alloc(n);
	le64_put(value, e->count);
	le64_put(value + 8, e->first_seq_hint);
	le64_put(value + 16, e->last_seq);
	le32_put(value + 24, e->kept_count);
	le32_put(value + 28, e->n);
	p = value + 32;
	for (uint32_t i = 0; i < e->kept_count; i++, p += 16) {
		le64_put(p, e->kept[e->kept_head + i].seq);
		le64_put(p + 8, e->kept[e->kept_head + i].bytes);
	}
	memcpy(p, e->name, e->n);
	state_change_write(batch, 's', id, slice_of(value, n));
	if (value != few) mem_free(value);
}

/* Marks a subject for the next capture. Call it before the subject is changed, added or removed. */
static void subject_touch(struct subjects *t, uint32_t id)
{
	if (dirty_set_mark(&t->dirty, id)) subjects_write(t, id, &t->dirty.early);
}

static struct subject_entry *entry_make(struct subjects *t, struct slice name, uint32_t id)
{
	struct subject_entry *e = mem_zalloc(sizeof *e + name.n);
	memcpy(e->name, name.p, name.n);
	e->n = (uint32_t)name.n;
	e->id = id;
	e->incarnation = ++t->incarnation_next;
	if (id >= t->by_id_cap) {
		uint32_t cap = (uint32_t)size_max(16, (size_t)(id + 1) * 2);
		t->by_id = mem_realloc(t->by_id, cap * sizeof(struct subject_entry *));
		memset(t->by_id + t->by_id_cap, 0, (cap - t->by_id_cap) * sizeof(struct subject_entry *));
		t->by_id_cap = cap;
	}
	if (id >= t->id_next) t->id_next = id + 1;
	t->by_id[id] = e;
	void *old = map_put(&t->by_name, e);
	ASSERT(old == NULL);
	return e;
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

struct subject_entry *subjects_get(struct subjects *t, struct slice name)
{
	struct subject_entry *e = map_get(&t->by_name, name);
	if (e) return e;
	uint32_t id = t->free_count ? free_pop(t) : t->id_next;
	subject_touch(t, id);
	return entry_make(t, name, id);
}

struct subject_entry *subjects_restore(struct subjects *t, struct slice name, uint32_t id)
{
	return entry_make(t, name, id);
}

void subjects_restored(struct subjects *t)
{
	ASSERT(t->free_count == 0);
	for (uint32_t i = 0; i < t->id_next; i++)
		if (!t->by_id[i]) free_push(t, i);
}

/* A value of the state store has space for so many. A subject with more messages keeps the newest ones, so that
 * `kept` is complete again once it has fewer. */
enum { KEPT_MAX = 60 * 1000 };
_Static_assert(KEPT_MAX * 16 + UINT16_MAX + 32 <= STATE_VALUE_MAX, "a subject and its messages are one value");

static void kept_push(struct subject_entry *e, uint64_t seq, uint64_t bytes)
{
	for (; e->kept_count >= KEPT_MAX; e->kept_count--) e->kept_head++;
	if (e->kept_head + e->kept_count == e->kept_cap) {
		if (e->kept_head > e->kept_count) {
			memmove(e->kept, e->kept + e->kept_head, e->kept_count * sizeof *e->kept);
			e->kept_head = 0;
		} else {
			e->kept_cap = e->kept_cap ? e->kept_cap * 2 : 2;
			e->kept = mem_realloc(e->kept, e->kept_cap * sizeof *e->kept);
		}
	}
	e->kept[e->kept_head + e->kept_count++] = (struct subject_kept) { seq, bytes };
}

static void kept_remove(struct subject_entry *e, uint64_t seq)
{
	/* they are in rising order */
	for (uint32_t i = 0; i < e->kept_count && e->kept[e->kept_head + i].seq <= seq; i++) {
		struct subject_kept *k = &e->kept[e->kept_head + i];
		if (k->seq != seq) continue;
		if (i == 0) {
			e->kept_head++;
		} else {
			memmove(k, k + 1, (e->kept_count - i - 1) * sizeof *k);
		}
		e->kept_count--;
		return;
	}
}

void subjects_added(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t bytes, bool keep)
{
	subject_touch(t, e->id);
	if (e->count++ == 0) e->first_seq_hint = seq;
	e->last_seq = seq;
	if (keep) kept_push(e, seq, bytes);
}

/* The last message of the subject was removed: frees its id for the next new subject. */
static void subject_deleted(struct subjects *t, struct subject_entry *e)
{
	t->by_id[e->id] = NULL;
	free_push(t, e->id);
	(void)map_del(&t->by_name, subject_name(e));
	entry_free(e);
}

void subjects_removed(struct subjects *t, struct subject_entry *e, uint64_t seq, uint64_t below, uint64_t count)
{
	ASSERT(e->count >= count);
	subject_touch(t, e->id);
	e->count -= count;
	if (e->count == 0) {
		subject_deleted(t, e);
		return;
	}
	if (seq) {
		kept_remove(e, seq);
		if (seq == e->first_seq_hint) e->first_seq_hint = seq + 1;
		if (seq == e->last_seq && subject_is_kept(e)) {
			e->last_seq = e->kept[e->kept_head + e->kept_count - 1].seq;
		} else if (seq == e->last_seq) {
			t->last_removed_count++;
		}
	} else {
		while (e->kept_count && e->kept[e->kept_head].seq < below) {
			e->kept_head++;
			e->kept_count--;
		}
		if (e->first_seq_hint < below) e->first_seq_hint = below;
	}
}

void subjects_last_found(struct subjects *t, struct subject_entry *e, uint64_t seq)
{
	subject_touch(t, e->id);
	e->last_seq = seq;
}

enum { FREES_PER_STEP = 4096 };

/* Frees all ids: the next ones are assigned from 0 on. */
void subjects_clear(struct subjects *t)
{
	struct map empty;
	if (t->id_next == 0) return;
	for (uint32_t i = 0; i < t->id_next; i++)
		if (t->by_id[i]) subject_touch(t, i);
	struct subjects_to_free *d = NEW(struct subjects_to_free);
	*d = (struct subjects_to_free) { .next = t->to_free, .by_id = t->by_id, .count = t->id_next };
	t->to_free = d;
	map_init(&empty, t->by_name.seed, t->by_name.key_of);
	map_deinit(&t->by_name);
	t->by_name = empty;
	t->by_id = NULL;
	t->id_next = t->by_id_cap = t->free_count = 0;
	(void)subjects_free_some(t, FREES_PER_STEP);
}

bool subjects_free_some(struct subjects *t, uint32_t most)
{
	while (t->to_free && most) {
		struct subjects_to_free *d = t->to_free;
		for (; d->count && most; most--) {
			struct subject_entry *e = d->by_id[--d->count];
			if (e) entry_free(e);
		}
		if (d->count) break;
		t->to_free = d->next;
		mem_free(d->by_id);
		mem_free(d);
	}
	return t->to_free != NULL;
}
