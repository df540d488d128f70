/* SPDX-License-Identifier: Apache-2.0 */
/* An aggregate may have millions of open keys, and takes them out window by window. So an entry is one allocation
 * with its encoded accumulators, and is replaced when they no longer fit. All entries are in one list, in which
 * those of a window follow each other. */
#include "aggregate_internal.h"

enum { START_BYTES = sizeof(int64_t), SPARE_BYTES = 8, ALLOCATION_BYTES = 16, LENGTHS_BYTES = 2 };

struct table_entry {
	struct list link, link_changed;
	uint32_t id_bytes, size, capacity; /* size and capacity: of the accumulators */
	uint8_t bytes[];                   /* the id (start of the window, key), then the accumulators */
};

struct table_window {
	struct heap_node by_start;
	uint8_t start[START_BYTES];
	struct list *first, *last; /* borrowed: the links of its entries */
};

struct aggregate_table {
	struct aggregate *aggregate; /* borrowed */
	struct map entries, windows; /* own their items */
	struct heap by_start;
	struct list all, changed;
	struct list *walk; /* borrowed: the next entry of the walk, or `all` */
	uint64_t changed_count, entry_bytes, encoded_bytes;
	struct distinct_sets sets;
	struct buf id, merged, counted; /* scratch memory */
};

static struct slice table_entry_id(const void *item)
{
	const struct table_entry *e = item;
	return slice_of(e->bytes, e->id_bytes);
}

static struct slice table_window_id(const void *item)
{
	return slice_of(((const struct table_window *)item)->start, START_BYTES);
}

static struct aggregate_row table_entry_row(const struct table_entry *e)
{
	return (struct aggregate_row) { (int64_t)le64_get(e->bytes), slice_from(table_entry_id(e), START_BYTES),
		slice_of(e->bytes + e->id_bytes, e->size) };
}

struct aggregate_table *aggregate_table_new(struct aggregate *a, uint64_t seed)
{
	struct aggregate_table *t = NEW(struct aggregate_table);
	t->aggregate = a;
	map_init(&t->entries, seed, table_entry_id);
	map_init(&t->windows, seed, table_window_id);
	distinct_sets_init(&t->sets, a, seed);
	list_init(&t->all);
	list_init(&t->changed);
	t->walk = &t->all;
	return t;
}

void aggregate_table_free(struct aggregate_table *t)
{
	void *window;
	if (!t) return;
	LIST_EACH_SAFE (link, &t->all) mem_free(CONTAINER_OF(link, struct table_entry, link));
	for (size_t i = 0; (window = map_next(&t->windows, &i)) != NULL;) mem_free(window);
	map_deinit(&t->entries);
	map_deinit(&t->windows);
	buf_deinit(&t->id);
	buf_deinit(&t->merged);
	buf_deinit(&t->counted);
	distinct_sets_deinit(&t->sets);
	mem_free(t);
}

static uint64_t table_map_bytes(const struct map *m)
{
	return ((m->slots ? m->mask + 1 : 0) + (m->old ? m->old_mask + 1 : 0)) * sizeof(struct map_slot);
}

struct aggregate_usage aggregate_table_usage(const struct aggregate_table *t)
{
	return (struct aggregate_usage) { .entries = t->entries.count,
		.windows = t->windows.count,
		.changed = t->changed_count,
		.memory_bytes = t->entry_bytes + t->windows.count * (sizeof(struct table_window) + ALLOCATION_BYTES) +
				table_map_bytes(&t->entries) + table_map_bytes(&t->windows) + t->sets.memory_bytes,
		.encoded_bytes = t->encoded_bytes + t->sets.value_count * FINGERPRINT_BYTES };
}

/* ---- entries ---- */

/* Leaves the id in t->id. */
static struct table_entry *table_look_up(struct aggregate_table *t, int64_t start_ns, struct slice key)
{
	buf_clear(&t->id);
	buf_append_le64(&t->id, (uint64_t)start_ns);
	buf_append_slice(&t->id, key);
	return map_get(&t->entries, buf_slice(&t->id));
}

static uint64_t table_entry_bytes(const struct table_entry *e)
{
	return offsetof(struct table_entry, bytes) + e->id_bytes + e->capacity + ALLOCATION_BYTES;
}

/* Links a new entry behind `previous`, or without it as the last of its window. */
static void table_link(struct aggregate_table *t, struct table_entry *e, struct table_entry *previous)
{
	struct table_window *w = map_get(&t->windows, slice_of(e->bytes, START_BYTES));
	if (!w) {
		w = NEW(struct table_window);
		memcpy(w->start, e->bytes, START_BYTES);
		w->first = &e->link;
		w->last = t->all.prev;
		(void)map_put(&t->windows, w);
		heap_insert(&t->by_start, &w->by_start, le64_get(w->start) ^ (uint64_t)1 << 63);
	}
	struct list *before = previous ? &previous->link : w->last;
	list_insert_before(before->next, &e->link);
	if (w->last == before) w->last = &e->link;
	t->entry_bytes += table_entry_bytes(e);
	t->encoded_bytes += e->id_bytes + LENGTHS_BYTES;
}

/* Frees an entry that has left the map, and its window with the last one. */
static void table_drop(struct aggregate_table *t, struct table_entry *e)
{
	struct table_window *w = map_get(&t->windows, slice_of(e->bytes, START_BYTES));
	if (w->first == w->last) {
		ASSERT(w->first == &e->link);
		heap_remove(&t->by_start, &w->by_start);
		mem_free(map_del(&t->windows, table_window_id(w)));
	} else if (w->first == &e->link) {
		w->first = e->link.next;
	} else if (w->last == &e->link) {
		w->last = e->link.prev;
	}
	if (t->walk == &e->link) t->walk = e->link.next;
	t->changed_count -= list_is_linked(&e->link_changed);
	t->entry_bytes -= table_entry_bytes(e);
	t->encoded_bytes -= e->id_bytes + LENGTHS_BYTES + e->size;
	list_remove(&e->link);
	list_remove_if_linked(&e->link_changed);
	mem_free(e);
}

/* Makes an entry for t->id, in the place of `old` if there is one. */
static struct table_entry *table_allocate(struct aggregate_table *t, struct table_entry *old, size_t capacity)
{
	struct table_entry *e = mem_alloc(offsetof(struct table_entry, bytes) + t->id.n + capacity);
	*e = (struct table_entry) { .id_bytes = (uint32_t)t->id.n, .capacity = (uint32_t)capacity };
	memcpy(e->bytes, t->id.p, t->id.n);
	(void)map_put(&t->entries, e);
	table_link(t, e, old);
	if (old && list_is_linked(&old->link_changed)) {
		list_insert_before(&old->link_changed, &e->link_changed);
		t->changed_count++;
	}
	if (old) table_drop(t, old);
	return e;
}

static struct table_entry *table_store(
	struct aggregate_table *t, int64_t start_ns, const struct aggregate_row *row, bool merges)
{
	struct table_entry *e = table_look_up(t, start_ns, row->key);
	struct slice stored = row->accumulators;
	if (merges && t->aggregate->has_distinct) {
		buf_clear(&t->counted);
		(void)distinct_sets_add(&t->sets, buf_slice(&t->id), stored, &t->counted);
		stored = buf_slice(&t->counted);
	}
	if (e && merges) {
		buf_clear(&t->merged);
		accumulators_merge(t->aggregate, table_entry_row(e).accumulators, stored, &t->merged);
		stored = buf_slice(&t->merged);
	}
	size_t capacity = stored.n + SPARE_BYTES;
	if (!e || e->capacity < stored.n || e->capacity > 4 * capacity) e = table_allocate(t, e, capacity);
	t->encoded_bytes = t->encoded_bytes - e->size + stored.n;
	e->size = (uint32_t)stored.n;
	if (stored.n) memcpy(e->bytes + e->id_bytes, stored.p, stored.n);
	return e;
}

static void table_mark(struct aggregate_table *t, struct table_entry *e)
{
	if (list_is_linked(&e->link_changed)) return;
	list_push_back(&t->changed, &e->link_changed);
	t->changed_count++;
}

static bool table_has_room(
	struct aggregate_table *t, const struct aggregate_row *row, struct aggregate_windows w, uint64_t entries_max)
{
	uint64_t missing = 0;
	if (t->entries.count + w.count <= entries_max) return true;
	for (uint32_t i = 0; i < w.count; i++) {
		missing += !table_look_up(t, w.first_ns + i * w.every_ns, row->key);
		if (entries_max == 0 && !distinct_sets_have(&t->sets, buf_slice(&t->id), row->accumulators))
			return false;
	}
	return missing == 0 || t->entries.count + missing <= entries_max;
}

static struct aggregate_windows table_open_windows(const struct aggregate_table *t, int64_t time_ns, int64_t closed_ns)
{
	struct aggregate_windows w = aggregate_windows_of(t->aggregate, time_ns);
	for (; w.count && aggregate_window_end(t->aggregate, w.first_ns) <= closed_ns; w.count--)
		w.first_ns += w.every_ns;
	return w;
}

bool aggregate_table_would_mix(struct aggregate_table *t, const struct aggregate_row *row, int64_t closed_ns)
{
	if (!t->aggregate->may_mix_types) return false;
	const struct aggregate_windows w = table_open_windows(t, row->time_ns, closed_ns);
	for (uint32_t i = 0; i < w.count; i++) {
		const struct table_entry *e = table_look_up(t, w.first_ns + i * w.every_ns, row->key);
		if (e && accumulators_would_mix(t->aggregate, table_entry_row(e).accumulators, row->accumulators))
			return true;
	}
	return false;
}

enum aggregate_folded aggregate_table_fold(
	struct aggregate_table *t, const struct aggregate_row *row, int64_t closed_ns, uint64_t entries_max)
{
	const struct aggregate_windows w = table_open_windows(t, row->time_ns, closed_ns);
	if (w.count == 0) return AGGREGATE_LATE;
	if (!table_has_room(t, row, w, entries_max)) return AGGREGATE_FULL;
	for (uint32_t i = 0; i < w.count; i++) table_mark(t, table_store(t, w.first_ns + i * w.every_ns, row, true));
	return AGGREGATE_FOLDED;
}

bool aggregate_table_load(struct aggregate_table *t, const struct aggregate_row *row)
{
	int64_t every_ns = t->aggregate->every_ns;
	if ((every_ns ? row->time_ns % every_ns : row->time_ns) != 0) return false;

	if (t->aggregate->has_distinct) {
		const bool has_entry = table_look_up(t, row->time_ns, row->key) != NULL;
		if (!has_entry && !distinct_sets_have(&t->sets, buf_slice(&t->id), row->accumulators)) return false;
		buf_clear(&t->counted);
		const bool has_values = distinct_sets_add(&t->sets, buf_slice(&t->id), row->accumulators, &t->counted);
		if (has_values) return true;
	}
	(void)table_store(t, row->time_ns, row, false);
	return true;
}

void aggregate_table_remove(struct aggregate_table *t, int64_t start_ns, struct slice key)
{
	if (!table_look_up(t, start_ns, key)) return;
	if (t->aggregate->has_distinct) distinct_sets_remove(&t->sets, buf_slice(&t->id));
	table_drop(t, map_del(&t->entries, buf_slice(&t->id)));
}

/* ---- reading ---- */

bool aggregate_table_find(struct aggregate_table *t, int64_t start_ns, struct slice key, struct aggregate_row *out)
{
	const struct table_entry *e = table_look_up(t, start_ns, key);
	if (e) *out = table_entry_row(e);
	return e != NULL;
}

bool aggregate_table_first(const struct aggregate_table *t, struct aggregate_row *out)
{
	struct heap_node *earliest = heap_min(&t->by_start);
	if (!earliest) return false;
	struct list *first = CONTAINER_OF(earliest, struct table_window, by_start)->first;
	*out = table_entry_row(CONTAINER_OF(first, struct table_entry, link));
	return true;
}

bool aggregate_table_take_changed(struct aggregate_table *t, struct aggregate_row *out)
{
	struct list *link = list_pop_front(&t->changed);
	if (!link) return false;
	t->changed_count--;
	*out = table_entry_row(CONTAINER_OF(link, struct table_entry, link_changed));
	return true;
}

void aggregate_table_walk_start(struct aggregate_table *t)
{
	t->walk = t->all.next;
	t->sets.walk.set = NULL;
}

bool aggregate_table_walk_next(struct aggregate_table *t, struct aggregate_row *out)
{
	buf_clear(&t->counted);
	const struct slice id = distinct_walk_next(&t->sets, &t->counted);
	if (id.n) {
		*out = (struct aggregate_row) { (int64_t)le64_get(id.p), slice_from(id, START_BYTES),
			buf_slice(&t->counted) };
		return true;
	}
	if (t->walk == &t->all) return false;

	const struct table_entry *e = CONTAINER_OF(t->walk, struct table_entry, link);
	*out = table_entry_row(e);
	t->walk = t->walk->next;
	if (t->aggregate->has_distinct) distinct_walk_start(&t->sets, table_entry_id(e));
	return true;
}
