/* SPDX-License-Identifier: Apache-2.0 */
#include "subject_table.h"

#include "prefix_index.h"
#include "subject_order.h"

static_assert(sizeof(struct subject_entry) == 32, "a bucket may have hundreds of millions of keys");

static size_t page_count_of(uint32_t ids) { return ((size_t)ids + SUBJECT_PAGE_IDS - 1) / SUBJECT_PAGE_IDS; }

void subject_table_deinit(struct subject_table *t)
{
	for (size_t i = 0; i < page_count_of(t->id_next); i++) mem_free(t->names[i].p);
	prefix_index_deinit(t);
	subject_order_deinit(t);
	mem_free(t->names);
	mem_free(t->buckets);
	mem_free(t->entries);
	*t = (struct subject_table) { 0 };
}

/* ---- buckets ---- */

static uint32_t highest_bit(uint32_t n) { return 1u << (31 - __builtin_clz(n)); }

static uint32_t *subject_bucket(const struct subject_table *t, uint32_t hash)
{
	uint32_t half = highest_bit(t->id_next), at = hash & (half | (half - 1));
	/* No branch: the processor could not predict it. */
	return &t->buckets[at - half * (at >= t->id_next)];
}

static void subject_bucket_add(struct subject_table *t, uint32_t id)
{
	uint32_t *bucket = subject_bucket(t, t->entries[id].hash);
	t->entries[id].next = *bucket;
	*bucket = id + 1;
}

/* Distributes the entries of a bucket over itself and the newest one. */
static void subject_bucket_split(struct subject_table *t, uint32_t at)
{
	uint32_t link = t->buckets[at];
	t->buckets[at] = 0;
	while (link) {
		uint32_t id = link - 1;
		link = t->entries[id].next;
		subject_bucket_add(t, id);
	}
}

static uint32_t subject_table_hash(const struct subject_table *t, struct slice name)
{
	return (uint32_t)hash_bytes(name.p, name.n, t->seed);
}

static struct subject_entry *subject_bucket_find(const struct subject_table *t, uint32_t hash, struct slice name)
{
	for (uint32_t link = *subject_bucket(t, hash); link; link = t->entries[link - 1].next) {
		struct subject_entry *e = &t->entries[link - 1];
		if (e->hash == hash && slice_eq(subject_table_name(t, e), name)) return e;
	}
	return NULL;
}

struct subject_entry *subject_table_find(const struct subject_table *t, struct slice name)
{
	return t->count ? subject_bucket_find(t, subject_table_hash(t, name), name) : NULL;
}

/* Loads the chains of entries that begin with these links, all at the same time. Overwrites the links. */
static void subject_chains_prefetch(const struct subject_table *t, uint32_t *links, size_t count)
{
	while (count) {
		size_t left = 0;
		for (size_t i = 0; i < count; i++) {
			links[left] = links[i];
			left += links[i] != 0;
		}
		count = left;
		for (size_t i = 0; i < count; i++) __builtin_prefetch(&t->entries[links[i] - 1].next);
		for (size_t i = 0; i < count; i++) links[i] = t->entries[links[i] - 1].next;
		__asm__ volatile(""); /* or the compiler removes the loop, which has no result */
	}
}

void subject_table_prefetch(const struct subject_table *t, const struct slice *names, size_t count)
{
	const uint32_t *buckets[SUBJECT_PREFETCH_MAX];
	uint32_t links[2 * SUBJECT_PREFETCH_MAX];
	ASSERT(count <= SUBJECT_PREFETCH_MAX && t->id_next > 0);
	for (size_t i = 0; i < count; i++) {
		buckets[i] = subject_bucket(t, subject_table_hash(t, names[i]));
		__builtin_prefetch(buckets[i]);
	}
	uint32_t half = highest_bit(t->id_next);
	for (size_t i = 0; i < count; i++) {
		links[2 * i] = *buckets[i];
		links[2 * i + 1] = t->buckets[(t->id_next + i) & (half - 1)]; /* a new id splits this bucket */
	}
	subject_chains_prefetch(t, links, 2 * count);
}

/* ---- names ---- */

/* Moves the live names of a page to a new buffer with `more` free bytes. */
static void subject_names_pack(struct subject_table *t, uint32_t page, uint32_t more)
{
	struct subject_names *names = &t->names[page];
	struct subject_names packed = { mem_alloc(names->live + more), 0, names->live + more, names->live };
	for (uint32_t id = page * SUBJECT_PAGE_IDS; packed.used < packed.live; id++) {
		struct subject_entry *e = &t->entries[id];
		memcpy(packed.p + packed.used, names->p + e->name_at, e->name_bytes);
		e->name_at = packed.used & 0x3fffffff;
		packed.used += e->name_bytes;
	}
	mem_free(names->p);
	*names = packed;
}

static void subject_names_add(struct subject_table *t, uint32_t id, struct slice name)
{
	uint32_t page = id / SUBJECT_PAGE_IDS, n = (uint32_t)name.n;
	struct subject_names *names = &t->names[page];
	if (!names->p) { /* a new page probably needs as much space as the one before */
		uint32_t cap = (uint32_t)u64_max(n, page ? t->names[page - 1].live : 0);
		*names = (struct subject_names) { .p = mem_alloc(cap), .cap = cap };
	}
	if (n > names->cap - names->used) subject_names_pack(t, page, n + names->live / 2);
	memcpy(names->p + names->used, name.p, n);
	t->entries[id].name_at = names->used & 0x3fffffff;
	t->entries[id].name_bytes = (uint16_t)n;
	names->used += n;
	names->live += n;
	t->name_bytes += n;
}

/* ---- adding and removing ---- */

/* Adds a free id and its bucket. Memory behind id_next is not touched, so that the kernel does not provide it yet. */
static void subject_table_extend(struct subject_table *t)
{
	uint32_t id = t->id_next, page = id / SUBJECT_PAGE_IDS;
	if (id == t->id_cap) {
		t->id_cap = (uint32_t)u64_min(u64_max(4, (uint64_t)id * 2), UINT32_MAX);
		t->entries = mem_realloc(t->entries, t->id_cap * sizeof *t->entries);
		t->buckets = mem_realloc(t->buckets, t->id_cap * sizeof *t->buckets);
		t->names = mem_realloc(t->names, page_count_of(t->id_cap) * sizeof *t->names);
	}
	if (id % SUBJECT_PAGE_IDS == 0) {
		t->names[page] = (struct subject_names) { 0 };
		/* Where subjects are only added, the page before needs no more space. */
		if (page && t->names[page - 1].cap > t->names[page - 1].live) subject_names_pack(t, page - 1, 0);
	}
	t->entries[id] = (struct subject_entry) { 0 };
	t->buckets[id] = 0;
	t->id_next++;
	if (id) subject_bucket_split(t, id - highest_bit(id));
}

struct subject_entry *subject_table_load(struct subject_table *t, struct slice name, uint32_t id)
{
	ASSERT(name.n > 0 && name.n <= UINT16_MAX && id < UINT32_MAX && !subject_table_at(t, id));
	while (t->id_next <= id) subject_table_extend(t);
	t->entries[id].hash = subject_table_hash(t, name);
	subject_names_add(t, id, name);
	t->count++;
	return &t->entries[id];
}

struct subject_entry *subject_table_add(struct subject_table *t, struct slice name, uint32_t id)
{
	struct subject_entry *e = subject_table_load(t, name, id);
	subject_bucket_add(t, id);
	prefix_index_on_added(t, id);
	if (t->runs) subject_order_on_added(t, id);
	return e;
}

/* Returns the two bits of a hash in its word of a Bloom filter. The low bits of the hash select the word. */
static uint64_t subject_filter_bits(uint32_t hash) { return 1ULL << (hash >> 26) | 1ULL << (hash >> 20 & 63); }

/* A search for each name would wait for the other entries of its bucket, which are far apart in memory. So only a name
 * that passes a Bloom filter of the earlier ones is searched: about one in a hundred. */
bool subject_table_index(struct subject_table *t)
{
	enum { IDS_PER_WORD_MIN = 4, PREFETCHED_IDS = 32 };
	const uint32_t word_count = highest_bit(t->id_next / IDS_PER_WORD_MIN | 1);
	uint64_t *filter = mem_zalloc(word_count * sizeof *filter);

	bool is_unique = true;
	for (uint32_t id = 0; is_unique && id < t->id_next; id++) {
		if (t->id_next - id > PREFETCHED_IDS) {
			const uint32_t later = t->entries[id + PREFETCHED_IDS].hash;
			__builtin_prefetch(subject_bucket(t, later));
			__builtin_prefetch(&filter[later & (word_count - 1)]);
		}
		const struct subject_entry *e = subject_table_at(t, id);
		if (!e) continue;

		uint64_t *word = &filter[e->hash & (word_count - 1)], bits = subject_filter_bits(e->hash);
		if ((*word & bits) == bits) is_unique = !subject_bucket_find(t, e->hash, subject_table_name(t, e));
		*word |= bits;
		subject_bucket_add(t, id);
	}
	mem_free(filter);
	prefix_index_extend(t);
	return is_unique;
}

void subject_table_remove(struct subject_table *t, struct subject_entry *e)
{
	uint32_t id = subject_table_id(t, e), *link = subject_bucket(t, e->hash);
	struct subject_names *names = &t->names[id / SUBJECT_PAGE_IDS];
	if (t->runs) subject_order_on_removing(t, id);
	while (*link != id + 1) link = &t->entries[*link - 1].next;
	*link = e->next;
	names->live -= e->name_bytes;
	t->name_bytes -= e->name_bytes;
	if (names->live == 0) {
		mem_free(names->p);
		*names = (struct subject_names) { 0 };
	}
	*e = (struct subject_entry) { 0 };
	t->count--;
	prefix_index_on_removed(t, id);
}
