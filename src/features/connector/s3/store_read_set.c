/* SPDX-License-Identifier: Apache-2.0 */
#include "store_read_set.h"

#include <stdlib.h>

#include "thebes/base/map.h"

#define RECENT_NS ((int64_t)SECONDS(24 * 3600))
enum { CHECK_BITS = 16, COLUMN_BITS = 8, SKETCH_CELLS = SKETCH_ROWS * SKETCH_COLUMNS };
enum { READ_SET_BYTES = 8 * (4 + 2 * (1 + SKETCH_CELLS)) };

struct read_set_entry {
	uint64_t id;
	int64_t changed_ns;
};

/* ---- ids; positions have them, so they must not depend on the node or the version ---- */

static uint64_t number_hash(uint64_t number, uint64_t seed)
{
	uint8_t bytes[8];
	le64_put(bytes, number);
	return hash_bytes(bytes, sizeof bytes, seed);
}

/* The low bits of an id are a hash of the others, which tells it from the XOR of several ids. */
static uint64_t id_with_check(uint64_t id)
{
	return id >> CHECK_BITS << CHECK_BITS | number_hash(id >> CHECK_BITS, 0) >> (64 - CHECK_BITS);
}

static struct read_set_entry entry_of(const struct read_set *h, const struct s3_object *o)
{
	uint64_t hash = hash_bytes(o->key.p, o->key.n, h->is_by_name ? 0 : (uint64_t)o->changed_ns);
	if (o->etag.n && !h->is_by_name) hash = hash_bytes(o->etag.p, o->etag.n, hash);
	return (struct read_set_entry) { id_with_check(hash), o->changed_ns };
}

/* ---- arrays of entries ---- */

static int entry_compare_ids(const void *a, const void *b)
{
	const struct read_set_entry *x = a, *y = b;
	return (x->id > y->id) - (x->id < y->id);
}

static int entry_compare_times(const void *a, const void *b)
{
	const struct read_set_entry *x = a, *y = b;
	return (x->changed_ns > y->changed_ns) - (x->changed_ns < y->changed_ns);
}

static void entries_sort(struct read_set_entries *b, int (*compare)(const void *, const void *))
{
	if (b->count) qsort(b->items, b->count, sizeof(struct read_set_entry), compare);
}

/* Also drops repeats. */
static void entries_sort_by_id(struct read_set_entries *b)
{
	struct read_set_entry *at = b->items;
	size_t kept = 0;
	entries_sort(b, entry_compare_ids);
	for (size_t i = 0; i < b->count; i++)
		if (kept == 0 || at[kept - 1].id != at[i].id) at[kept++] = at[i];
	b->count = kept;
}

static struct read_set_entry *entries_find(const struct read_set_entries *sorted, uint64_t id)
{
	const struct read_set_entry wanted = { .id = id };
	return sorted->count ? bsearch(&wanted, sorted->items, sorted->count, sizeof wanted, entry_compare_ids) : NULL;
}

/* ---- sketches ---- */

static size_t sketch_column(uint64_t id, size_t row)
{
	return (size_t)(number_hash(id, 1) >> (row * COLUMN_BITS)) % SKETCH_COLUMNS;
}

static void sketch_toggle(struct read_set_sketch *k, uint64_t id, int64_t count)
{
	uint64_t hash = number_hash(id, 1);
	for (size_t row = 0; row < SKETCH_ROWS; row++)
		k->cells[row][(hash >> (row * COLUMN_BITS)) % SKETCH_COLUMNS] ^= id;
	k->count += count;
}

/* Returns an id that has a cell to itself; 0 if there is none. */
static uint64_t sketch_find_single(const struct read_set_sketch *k)
{
	for (size_t row = 0; row < SKETCH_ROWS; row++)
		for (size_t column = 0; column < SKETCH_COLUMNS; column++) {
			uint64_t id = k->cells[row][column];
			if (id && id_with_check(id) == id && sketch_column(id, row) == column) return id;
		}
	return 0;
}

static bool sketch_is_empty(const struct read_set_sketch *k)
{
	static const struct read_set_sketch empty = { 0 };
	return memcmp(k->cells, empty.cells, sizeof k->cells) == 0;
}

static void read_set_sketch_entries(struct read_set *h, const struct read_set_entries *entries, int64_t count)
{
	for (size_t i = 0; i < entries->count; i++) {
		const struct read_set_entry *e = &entries->items[i];
		sketch_toggle(&h->sketches[e->changed_ns >= h->recent_ns], e->id, count);
	}
}

/* Removes the unread objects from `listed`, as far as the sketches name them. */
static void read_set_subtract_sketches(struct read_set *h, struct read_set_outcome *out)
{
	const int64_t read_counts[] = { h->sketches[0].count, h->sketches[1].count };
	read_set_sketch_entries(h, &h->listed, -1);
	for (size_t i = 0; i < COUNT_OF(h->sketches); i++) {
		struct read_set_sketch *k = &h->sketches[i];
		bool has_listed = k->count != read_counts[i];
		out->has_changed |= !sketch_is_empty(k);
		uint64_t id;
		for (size_t round = 0; round < SKETCH_CELLS && (id = sketch_find_single(k)) != 0; round++) {
			struct read_set_entry *unread = entries_find(&h->listed, id);
			/* An old object that was replaced under the same id is listed in the other sketch. */
			const bool is_replaced = unread && i == 0 && unread->changed_ns >= h->recent_ns;
			if (is_replaced) sketch_toggle(&h->sketches[1], id, 1);
			sketch_toggle(k, id, unread && !is_replaced ? 1 : -1);
			if (!unread || is_replaced) continue;
			out->has_unread = true;
			array_remove(&h->listed, (size_t)(unread - h->listed.items), 1);
		}
		if (sketch_is_empty(k) || !has_listed) continue;
		out->has_gap = true;
		if (k->count < 0) out->lost_count += (uint64_t)-k->count;
	}
}

/* ---- listings ---- */

/* Keeps at most `count` of the listed objects, by raising the floor. */
static void read_set_keep_newest(struct read_set *h, size_t count)
{
	const struct read_set_entry *at = h->listed.items;
	size_t total = h->listed.count, dropped = total - count;
	ASSERT(count < total);
	entries_sort(&h->listed, entry_compare_times);
	int64_t last_ns = at[dropped - 1].changed_ns;
	while (dropped < total && at[dropped].changed_ns == last_ns) dropped++;
	h->floor_ns = last_ns + (last_ns < INT64_MAX);
	h->listed_below_count += dropped;
	array_remove(&h->listed, 0, dropped);
}

void read_set_add(struct read_set *h, const struct s3_object *o)
{
	const struct read_set_entry e = entry_of(h, o);
	ASSERT(h->state == READ_SET_EXACT);
	h->below_count += e.changed_ns < h->floor_ns;
	if (e.changed_ns < h->floor_ns) return;
	array_push(&h->read, e);
	sketch_toggle(&h->sketches[e.changed_ns >= h->recent_ns], e.id, 1);
}

bool read_set_needs_listing(const struct read_set *h)
{
	return h->state != READ_SET_EXACT || h->read.count > (size_t)READ_SET_OBJECTS_MAX * 19 / 10;
}

void read_set_begin_listing(struct read_set *h)
{
	if (h->sorted_count != h->read.count) entries_sort_by_id(&h->read);
	h->sorted_count = h->read.count;
	h->listed.count = 0;
	h->listed_below_count = 0;
}

bool read_set_take_listed(struct read_set *h, const struct s3_object *o)
{
	const struct read_set_entry e = entry_of(h, o);
	ASSERT(h->sorted_count == h->read.count);
	h->listed_below_count += e.changed_ns < h->floor_ns;
	if (e.changed_ns < h->floor_ns) return false;
	if (h->state == READ_SET_EXACT && !entries_find(&h->read, e.id)) return true;
	array_push(&h->listed, e);
	if (h->listed.count > (size_t)2 * READ_SET_OBJECTS_MAX) read_set_keep_newest(h, READ_SET_OBJECTS_MAX);
	return false;
}

struct read_set_outcome read_set_end_listing(struct read_set *h, int64_t newest_ns)
{
	struct read_set_outcome out = { .has_changed = h->state == READ_SET_UNKNOWN };
	const int64_t old_count = h->sketches[0].count;
	if (h->state == READ_SET_EXACT) out.has_changed = h->listed.count != h->read.count;
	if (h->state == READ_SET_SKETCHED) {
		entries_sort_by_id(&h->listed);
		read_set_subtract_sketches(h, &out);
	}
	if (h->state != READ_SET_UNKNOWN && h->listed_below_count > h->below_count) {
		out.has_gap = true;
		out.lost_count += h->listed_below_count - h->below_count;
	}
	if (h->listed.count > READ_SET_OBJECTS_MAX) read_set_keep_newest(h, READ_SET_OBJECTS_MAX);
	out.has_changed |= h->below_count != h->listed_below_count;
	h->below_count = h->listed_below_count;
	entries_sort_by_id(&h->listed);
	array_deinit(&h->read);
	h->read = h->listed;
	h->listed = (struct read_set_entries) {};
	h->sorted_count = h->read.count;
	h->state = READ_SET_EXACT;
	h->recent_ns = newest_ns > RECENT_NS ? newest_ns - RECENT_NS : 0;
	memset(h->sketches, 0, sizeof h->sketches);
	read_set_sketch_entries(h, &h->read, 1);
	out.has_changed |= h->sketches[0].count != old_count;
	return out;
}

/* ---- in a position ---- */

void read_set_encode(struct buf *to, const struct read_set *h)
{
	if (h->state == READ_SET_UNKNOWN) return;
	buf_append_le64(to, h->scope);
	buf_append_le64(to, (uint64_t)h->floor_ns);
	buf_append_le64(to, h->below_count);
	buf_append_le64(to, (uint64_t)h->recent_ns);
	for (const struct read_set_sketch *k = h->sketches; k < h->sketches + COUNT_OF(h->sketches); k++) {
		buf_append_le64(to, (uint64_t)k->count);
		for (size_t i = 0; i < SKETCH_CELLS; i++)
			buf_append_le64(to, k->cells[i / SKETCH_COLUMNS][i % SKETCH_COLUMNS]);
	}
}

static uint64_t read_set_take_number(struct slice *left)
{
	uint64_t number = le64_get(left->p);
	*left = slice_from(*left, sizeof number);
	return number;
}

bool read_set_decode(struct read_set *h, struct slice bytes)
{
	ASSERT(h->state == READ_SET_UNKNOWN);
	if (bytes.n != READ_SET_BYTES) return bytes.n == 0;
	if (read_set_take_number(&bytes) != h->scope) return true;
	h->floor_ns = (int64_t)read_set_take_number(&bytes);
	h->below_count = read_set_take_number(&bytes);
	h->recent_ns = (int64_t)read_set_take_number(&bytes);
	for (struct read_set_sketch *k = h->sketches; k < h->sketches + COUNT_OF(h->sketches); k++) {
		k->count = (int64_t)read_set_take_number(&bytes);
		if (k->count < 0 || k->count > INT32_MAX) return false;
		for (size_t i = 0; i < SKETCH_CELLS; i++)
			k->cells[i / SKETCH_COLUMNS][i % SKETCH_COLUMNS] = read_set_take_number(&bytes);
	}
	h->state = READ_SET_SKETCHED;
	return true;
}

void read_set_deinit(struct read_set *h)
{
	array_deinit(&h->read);
	array_deinit(&h->listed);
}
