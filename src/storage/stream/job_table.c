/* SPDX-License-Identifier: Apache-2.0 */
#include "job_table.h"

enum { PAGE_ENTRIES_MIN = 4, PAGE_ENTRIES_MAX = 128, BLOCK_SHIFT = 8 };
enum { SHARD_BITS = 6, SHARD_COUNT = 1 << SHARD_BITS, SHARD_SLOTS_MIN = 4 };
enum { SHARD_LOAD_MIN_PERCENT = 45, SHARD_LOAD_NEW_PERCENT = 60, SHARD_LOAD_MAX_PERCENT = 85 };

struct job_page {
	uint64_t bound;            /* its key: UINT64_MAX for the page that takes new entries */
	struct job_entry *entries; /* owned */
	uint32_t count, cap;       /* count is never 0 */
};

struct __attribute__((packed, aligned(4))) job_slot {
	uint64_t seq; /* 0: free */
	uint32_t hash;
};

struct job_shard {
	struct job_slot *slots; /* owned; linear probing */
	uint32_t count, cap;
};

/* ---- pages ---- */

/* Returns the index of the first entry from `seq` on. */
static uint32_t job_page_find(const struct job_page *page, uint64_t seq)
{
	uint32_t low = 0, high = page->count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (page->entries[middle].seq < seq)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static struct job_page *job_page_after(const struct job_table *t, const struct job_page *page)
{
	return page->bound == UINT64_MAX ? NULL : sorted_map_next(&t->pages, page->bound + 1);
}

/* Moves the entries to a new allocation, because shrinking in place leaves holes that no full page fits. */
static void job_page_resize(struct job_page *page, uint32_t cap)
{
	struct job_entry *entries = mem_alloc(cap * sizeof *entries);
	if (page->count) memcpy(entries, page->entries, page->count * sizeof *entries);
	mem_free(page->entries);
	page->entries = entries;
	page->cap = cap;
}

static void job_page_free(struct job_table *t, struct job_page *page)
{
	sorted_map_del(&t->pages, page->bound);
	mem_free(page->entries);
	mem_free(page);
}

/* Joins a page with its successor if both are small. */
static void job_page_join(struct job_table *t, struct job_page *page)
{
	struct job_page *next = job_page_after(t, page);
	if (!next || page->count + next->count > PAGE_ENTRIES_MAX / 2) return;

	job_page_resize(next, page->count + next->count);
	memmove(next->entries + page->count, next->entries, next->count * sizeof *next->entries);
	memcpy(next->entries, page->entries, page->count * sizeof *next->entries);
	next->count += page->count;
	job_page_free(t, page);
}

/* A page that shrinks after its predecessor has shrunk must join that one too. */
static struct job_page *job_page_before(const struct job_table *t, const struct job_page *page)
{
	return sorted_map_previous(&t->pages, page->bound - 1);
}

static void job_pages_append(struct job_table *t, const struct job_entry *e)
{
	struct job_page *page = sorted_map_get(&t->pages, UINT64_MAX);
	if (page && page->count == PAGE_ENTRIES_MAX) {
		page->bound = page->entries[page->count - 1].seq;
		sorted_map_put(&t->pages, page->bound, page);
		page = NULL;
	}
	if (!page) {
		page = NEW(struct job_page);
		page->bound = UINT64_MAX;
		sorted_map_put(&t->pages, page->bound, page);
	}

	ASSERT(page->count == 0 || page->entries[page->count - 1].seq < e->seq);
	if (page->count == page->cap)
		job_page_resize(page, (uint32_t)u64_min(PAGE_ENTRIES_MAX, u64_max(PAGE_ENTRIES_MIN, page->cap * 4ull)));
	page->entries[page->count++] = *e;
}

static void job_pages_remove(struct job_table *t, uint64_t seq)
{
	struct job_page *page = sorted_map_next(&t->pages, seq);
	const uint32_t at = job_page_find(page, seq);
	if (--page->count == 0) {
		job_page_free(t, page);
		return;
	}
	memmove(page->entries + at, page->entries + at + 1, (page->count - at) * sizeof *page->entries);
	if (page->bound == UINT64_MAX || page->count >= page->cap - page->cap / 5) return;

	job_page_resize(page, page->count);
	if (page->count > PAGE_ENTRIES_MAX / 2) return;
	struct job_page *before = job_page_before(t, page);
	job_page_join(t, before && before->count + page->count <= PAGE_ENTRIES_MAX / 2 ? before : page);
}

const struct job_entry *job_table_next(const struct job_table *t, uint64_t from)
{
	const struct job_page *page = t->count ? sorted_map_next(&t->pages, from) : NULL;
	if (!page) return NULL;
	const uint32_t at = job_page_find(page, from);
	if (at < page->count) return &page->entries[at];
	page = job_page_after(t, page);
	return page ? page->entries : NULL;
}

const struct job_entry *job_table_get(const struct job_table *t, uint64_t seq)
{
	const struct job_entry *e = job_table_next(t, seq);
	return e && e->seq == seq ? e : NULL;
}

uint64_t job_table_skip(const struct job_table *t, uint64_t from, uint64_t count)
{
	const struct job_page *page = sorted_map_next(&t->pages, from);
	for (; page && count > page->count; page = job_page_after(t, page)) count -= page->count;
	return page ? page->bound : UINT64_MAX;
}

/* ---- shards ---- */

static struct job_shard *job_shard_of(const struct job_table *t, uint64_t hash)
{
	return &t->shards[hash >> (64 - SHARD_BITS)];
}

static uint32_t job_shard_home(const struct job_shard *shard, uint32_t hash)
{
	return (uint32_t)((uint64_t)hash * shard->cap >> 32);
}

static uint32_t job_shard_step(const struct job_shard *shard, uint32_t at) { return at + 1 < shard->cap ? at + 1 : 0; }

static void job_shard_put(struct job_shard *shard, struct job_slot slot)
{
	uint32_t at = job_shard_home(shard, slot.hash);
	while (shard->slots[at].seq) at = job_shard_step(shard, at);
	shard->slots[at] = slot;
	shard->count++;
}

static void job_shard_resize(struct job_shard *shard, uint64_t count)
{
	const struct job_shard old = *shard;
	const uint32_t cap = (uint32_t)u64_max(SHARD_SLOTS_MIN, count * 100 / SHARD_LOAD_NEW_PERCENT);
	*shard = (struct job_shard) { .slots = mem_zalloc(cap * sizeof *shard->slots), .cap = cap };
	for (uint32_t i = 0; i < old.cap; i++)
		if (old.slots[i].seq) job_shard_put(shard, old.slots[i]);
	mem_free(old.slots);
}

static void job_shard_add(struct job_shard *shard, struct job_slot slot)
{
	const uint64_t count = shard->count + 1ull;
	if (count * 100 > (uint64_t)shard->cap * SHARD_LOAD_MAX_PERCENT) job_shard_resize(shard, count);
	job_shard_put(shard, slot);
}

/* Moves later slots back into the gap, so that no search needs a tombstone. */
static void job_shard_remove(struct job_shard *shard, const struct job_slot *slot)
{
	uint32_t gap = (uint32_t)(slot - shard->slots);
	for (uint32_t at = job_shard_step(shard, gap); shard->slots[at].seq; at = job_shard_step(shard, at)) {
		const uint32_t home = job_shard_home(shard, shard->slots[at].hash);
		const bool stays = gap < at ? gap < home && home <= at : gap < home || home <= at;
		if (stays) continue;
		shard->slots[gap] = shard->slots[at];
		gap = at;
	}
	shard->slots[gap].seq = 0;

	shard->count--;
	if (shard->cap > SHARD_SLOTS_MIN && shard->count * 100ull < (uint64_t)shard->cap * SHARD_LOAD_MIN_PERCENT)
		job_shard_resize(shard, shard->count);
}

static struct job_slot *job_slot_find(const struct job_table *t, struct fingerprint id)
{
	const uint64_t hash = fingerprint_hash(id, t->seed);
	const struct job_shard *shard = t->shards ? job_shard_of(t, hash) : NULL;
	if (!shard || shard->count == 0) return NULL;

	for (uint32_t at = job_shard_home(shard, (uint32_t)hash); shard->slots[at].seq;
		at = job_shard_step(shard, at)) {
		struct job_slot *slot = &shard->slots[at];
		if (slot->hash == (uint32_t)hash && fingerprint_eq(job_table_get(t, slot->seq)->id, id)) return slot;
	}
	return NULL;
}

static void job_shards_free(struct job_table *t)
{
	for (size_t i = 0; t->shards && i < SHARD_COUNT; i++) mem_free(t->shards[i].slots);
	mem_free(t->shards);
	t->shards = NULL;
}

uint64_t job_table_newest(const struct job_table *t, struct fingerprint id)
{
	const struct job_slot *slot = job_slot_find(t, id);
	return slot ? slot->seq : 0;
}

/* ---- reused ids ---- */

static struct slice reused_id_key(const void *item)
{
	const struct reused_id *r = item;
	return slice_of(&r->id, sizeof r->id);
}

struct reused_id *job_table_reused(const struct job_table *t, struct fingerprint id)
{
	return t->reused.count ? map_get(&t->reused, slice_of(&id, sizeof id)) : NULL;
}

static void reused_id_add(struct job_table *t, struct fingerprint id, uint64_t seq)
{
	struct reused_id *r = job_table_reused(t, id);
	if (!r) {
		r = NEW(struct reused_id);
		r->id = id;
		(void)map_put(&t->reused, r);
	}
	buf_append_le64(&r->older, seq);
}

static void reused_id_free(struct reused_id *r)
{
	buf_deinit(&r->older);
	mem_free(r);
}

static void reused_id_remove(struct job_table *t, struct reused_id *r, uint64_t seq)
{
	size_t low = 0, high = r->older.n / sizeof seq - 1;
	while (low < high) {
		const size_t middle = low + (high - low) / 2;
		if (le64_get(r->older.p + middle * sizeof seq) < seq)
			low = middle + 1;
		else
			high = middle;
	}

	uint8_t *at = r->older.p + low * sizeof seq;
	ASSERT(le64_get(at) == seq);
	r->older.n -= sizeof seq;
	memmove(at, at + sizeof seq, r->older.n - low * sizeof seq);
	if (r->older.n == 0) reused_id_free(map_del(&t->reused, reused_id_key(r)));
}

/* ---- the table ---- */

void job_table_init(struct job_table *t, uint64_t seed)
{
	*t = (struct job_table) { .seed = seed };
	map_init(&t->reused, seed, reused_id_key);
}

void job_table_deinit(struct job_table *t)
{
	struct job_page *page;
	struct reused_id *r;
	while ((page = sorted_map_previous(&t->pages, UINT64_MAX)) != NULL) job_page_free(t, page);
	for (size_t i = 0; (r = map_next(&t->reused, &i)) != NULL;) reused_id_free(r);
	sorted_map_deinit(&t->pages);
	map_deinit(&t->reused);
	job_shards_free(t);
	dirty_set_deinit(&t->dirty);
	job_table_init(t, t->seed);
}

static void job_table_touch(struct job_table *t, uint64_t seq)
{
	if (dirty_set_mark(&t->dirty, seq >> BLOCK_SHIFT)) job_table_write(t, seq >> BLOCK_SHIFT, &t->dirty.early);
}

static void job_table_insert(struct job_table *t, uint64_t seq, struct fingerprint id)
{
	struct job_slot *slot = job_slot_find(t, id);
	const uint64_t hash = fingerprint_hash(id, t->seed);
	ASSERT(seq > 0 && seq < UINT64_MAX);
	if (!t->shards) t->shards = mem_zalloc(SHARD_COUNT * sizeof *t->shards);
	if (slot) {
		reused_id_add(t, id, slot->seq);
		slot->seq = seq;
	} else {
		job_shard_add(job_shard_of(t, hash), (struct job_slot) { seq, (uint32_t)hash });
	}

	job_pages_append(t, &(struct job_entry) { seq, id });
	t->count++;
	t->hash += fingerprint_hash(id, seq);
}

void job_table_add(struct job_table *t, uint64_t seq, struct fingerprint id)
{
	job_table_touch(t, seq);
	job_table_insert(t, seq, id);
}

void job_table_remove(struct job_table *t, uint64_t seq)
{
	const struct job_entry *e = job_table_get(t, seq);
	if (!e) return;
	const struct fingerprint id = e->id;
	job_table_touch(t, seq);

	struct job_slot *slot = job_slot_find(t, id);
	struct reused_id *reused = job_table_reused(t, id);
	if (!reused) {
		job_shard_remove(job_shard_of(t, fingerprint_hash(id, t->seed)), slot);
	} else if (slot->seq == seq) {
		slot->seq = reused_id_previous_seq(reused);
		reused_id_remove(t, reused, slot->seq);
	} else {
		reused_id_remove(t, reused, seq);
	}

	job_pages_remove(t, seq);
	t->hash -= fingerprint_hash(id, seq);
	if (--t->count == 0) job_shards_free(t);
}

/* ---- captures: a block is {place in the block u8, fingerprint}… ---- */

enum { STORED_ENTRY_BYTES = 1 + FINGERPRINT_BYTES };

void job_table_mark_all(struct job_table *t)
{
	for (const struct job_entry *e = job_table_next(t, 0); e;) {
		const uint64_t number = e->seq >> BLOCK_SHIFT;
		(void)dirty_set_mark(&t->dirty, number);
		e = number < UINT64_MAX >> BLOCK_SHIFT ? job_table_next(t, (number + 1) << BLOCK_SHIFT) : NULL;
	}
}

void job_table_write(const struct job_table *t, uint64_t number, struct state_batch *batch)
{
	uint8_t value[STORED_ENTRY_BYTES << BLOCK_SHIFT];
	size_t n = 0;
	const struct job_page *page = sorted_map_next(&t->pages, number << BLOCK_SHIFT);
	for (; page; page = job_page_after(t, page)) {
		uint32_t at = job_page_find(page, number << BLOCK_SHIFT);
		for (; at < page->count && page->entries[at].seq >> BLOCK_SHIFT == number; at++) {
			value[n] = (uint8_t)page->entries[at].seq;
			fingerprint_put(value + n + 1, page->entries[at].id);
			n += STORED_ENTRY_BYTES;
		}
		if (at < page->count) break;
	}
	state_change_write(batch, JOB_TABLE_KEY, number, n ? slice_of(value, n) : SLICE_NULL);
}

enum err job_table_restore(struct job_table *t, uint64_t number, struct slice value)
{
	if (value.n == 0 || value.n % STORED_ENTRY_BYTES || number > UINT64_MAX >> BLOCK_SHIFT) return ERR_CORRUPT;
	if (job_table_next(t, number << BLOCK_SHIFT)) return ERR_CORRUPT;

	for (uint64_t last_seq = 0; value.n; value = slice_from(value, STORED_ENTRY_BYTES)) {
		const uint64_t seq = number << BLOCK_SHIFT | value.p[0];
		if (seq <= last_seq || seq == UINT64_MAX) return ERR_CORRUPT;
		job_table_insert(t, seq, fingerprint_get(value.p + 1));
		last_seq = seq;
	}
	return OK;
}
