/* SPDX-License-Identifier: Apache-2.0 */
/* Chunks of older entries that were read from disk, cached for some seconds. A client that reads a stream from its
 * start finds the next messages in memory, instead of one read from disk for a few messages each. Reads of single
 * messages, as in a key-value bucket, find the entries that earlier ones have loaded.
 *
 * The chunks of all streams share one limit, and the least recently used one is evicted first. Beyond CHUNKS_FEW, a
 * stream keeps only those that were used recently and that no scan has passed. */
#include "stream_internal.h"

#include "thebes/record_verified.h"

enum { CHUNKS_FEW = 4, CHUNKS_MAX = 16 * 1024, CACHE_BYTES_MAX = 64 * 1024 * 1024, CHUNK_IDLE_S = 5 };
enum { READ_BYTES_MIN = 16 * 1024 };
enum { READERS_MAX = 32 }; /* that are recognised as reading neighbours, if they take turns */

struct chunk_entry {
	uint64_t seq_before, seq_last;
	uint32_t offset; /* of the entry in `entries` */
	struct record_table table;
};
struct chunk {
	struct list link;          /* in by_use */
	struct list link_by_node;  /* in all->by_use */
	struct read_cache *all;    /* borrowed */
	struct chunk_cache *cache; /* borrowed; NULL: dropped, and freed with the last reference */
	unsigned refs;             /* reads whose messages point into the chunk */
	bool is_passed;            /* a scan has continued behind it */
	bool is_sequel;            /* it continues an earlier chunk, and no scan has used it yet */
	bool is_part;              /* of one plain entry */
	struct mem_quota *memory;  /* borrowed; NULL: no accounting */
	size_t charged;
	uint64_t used_ns;
	uint64_t used_at; /* the added_count of the cache then */
	struct buf entries;
	struct chunk_entry *at; /* owned */
	uint32_t count, cap;
	uint64_t index_next; /* raft index behind the last entry; 0: it has only a part, or a frame of a packed one */
};

static void entry_chunk_free(struct chunk *c)
{
	mem_quota_release_cached(c->memory, c->charged);
	for (uint32_t i = 0; i < c->count; i++) record_table_deinit(&c->at[i].table);
	buf_deinit(&c->entries);
	mem_free(c->at);
	mem_free(c);
}

static uint64_t chunk_seq_last(const struct chunk *c) { return c->at[c->count - 1].seq_last; }

/* Returns the position in by_seq of the first chunk that ends at seq or later. */
static uint32_t cache_position(const struct chunk_cache *cache, uint64_t seq)
{
	uint32_t low = 0, high = cache->count;
	while (low < high) {
		uint32_t mid = (low + high) / 2;
		if (chunk_seq_last(cache->by_seq[mid]) < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static struct chunk *cache_oldest(const struct chunk_cache *cache)
{
	return CONTAINER_OF(cache->by_use.next, struct chunk, link);
}

static void chunk_drop(struct chunk *c)
{
	struct chunk_cache *cache = c->cache;
	ASSERT(cache != NULL);
	uint32_t at = cache_position(cache, chunk_seq_last(c));
	while (cache->by_seq[at] != c) at++;
	memmove(cache->by_seq + at, cache->by_seq + at + 1, (--cache->count - at) * sizeof(struct chunk *));
	cache->bytes -= c->charged;
	list_remove(&c->link);
	c->all->bytes -= c->charged;
	c->all->stream_count -= cache->count == 0;
	list_remove(&c->link_by_node);
	c->cache = NULL;
	if (c->refs == 0) entry_chunk_free(c);
}

/* ---- the limit of the node ---- */

void read_cache_init(struct read_cache *all)
{
	*all = (struct read_cache) { 0 };
	list_init(&all->by_use);
}

/* Returns what the other charges leave of the budget, less an eighth into which they can grow until the next trim. */
static size_t read_cache_spare_bytes(const struct read_cache *all)
{
	const struct mem_quota *m = all->memory;
	if (!m || m->limit_bytes == 0) return SIZE_MAX;
	const size_t most = m->limit_bytes - m->limit_bytes / 8;
	return most - size_min(most, m->used_bytes + m->lasting_bytes);
}

static size_t read_cache_bytes_max(const struct read_cache *all)
{
	const size_t spare_bytes = read_cache_spare_bytes(all);
	return spare_bytes == SIZE_MAX ? SIZE_MAX : size_min(spare_bytes, all->memory->limit_bytes / 4);
}

/* One entry may exceed the limit. It stays while the budget can spare it, or each of its messages would cost a read. */
static void read_cache_evict(struct read_cache *all, size_t added_bytes)
{
	while (all->bytes && all->bytes + added_bytes > read_cache_bytes_max(all)) {
		struct chunk *oldest = CONTAINER_OF(all->by_use.next, struct chunk, link_by_node);
		const bool is_alone = added_bytes == 0 && oldest->charged == all->bytes;
		if (is_alone && all->bytes <= read_cache_spare_bytes(all)) return;
		chunk_drop(oldest);
	}
}

void read_cache_trim(struct read_cache *all) { read_cache_evict(all, 0); }

/* With chunks of the full size, many streams would evict each other's before their readers have used them. */
size_t chunks_read_bytes(const struct stream *s, size_t wanted_bytes)
{
	const struct read_cache *all = s->options.read_cache;
	const size_t stream_count = all->stream_count + (s->chunks.count == 0);
	return size_min(wanted_bytes, size_max(read_cache_bytes_max(all) / stream_count / CHUNKS_FEW, READ_BYTES_MIN));
}

/* ---- the chunks of one stream ---- */

static void chunks_idle_fire(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, chunks.idle);
	chunks_clear(s);
}

void chunks_init(struct stream *s)
{
	list_init(&s->chunks.by_use);
	list_init(&s->chunks.scattered);
	s->chunks.idle.fire = chunks_idle_fire;
}

void chunks_clear(struct stream *s)
{
	struct chunk_cache *cache = &s->chunks;
	read_ahead_cancel(s);
	while (cache->count) chunk_drop(cache->by_seq[cache->count - 1]);
	mem_free(cache->by_seq);
	cache->by_seq = NULL;
	cache->cap = 0;
	cache->has_frames = false;
	cache->added_count = 0;
}

void chunks_invalidate(struct stream *s)
{
	s->chunks.generation++;
	chunks_clear(s);
}

void chunks_deinit(struct stream *s)
{
	io_timer_stop(s->options.io, &s->chunks.idle);
	chunks_clear(s);
}

/* Returns the sequence before the first message of a body, which the body's head does not have. */
static uint64_t seq_before(struct slice body, uint64_t seq_last)
{
	struct batch_head head;
	struct slice records;
	struct record r;
	if (batch_open(body, &head, &records) != OK) return seq_last;
	while (record_next_verified(&records, &r) == OK)
		if (record_takes_seq(&r)) return r.seq - 1;
	return seq_last;
}

static void note_entry(struct chunk *c, const struct entry_head *head, struct slice body, uint32_t offset)
{
	if (c->count == c->cap) {
		c->cap = c->cap ? c->cap * 2 : 8;
		c->at = mem_realloc(c->at, c->cap * sizeof *c->at);
	}
	uint64_t before = c->count                      ? c->at[c->count - 1].seq_last
			  : head->kind == ENTRY_COMMAND ? seq_before(body, head->seq_last)
							: head->seq_last;
	c->at[c->count++] = (struct chunk_entry) { .seq_before = before, .seq_last = head->seq_last, .offset = offset };
	c->index_next = head->index + 1;
}

static bool cache_has_space(const struct chunk_cache *cache, const struct chunk *c)
{
	if (cache->count < CHUNKS_FEW) return true;
	const struct chunk *oldest = cache_oldest(cache);
	if (oldest->is_passed || c->used_ns - oldest->used_ns > SECONDS(CHUNK_IDLE_S)) return false;
	return cache->count < CHUNKS_MAX && cache->bytes + c->charged <= CACHE_BYTES_MAX;
}

/* Adds the chunk in the place of those that have some of its sequences. It may exceed the limit until the next trim,
 * because a read is waiting for it. */
static void cache_insert(struct chunk_cache *cache, struct chunk *c)
{
	uint32_t at = cache_position(cache, c->at[0].seq_before + 1);
	while (at < cache->count && cache->by_seq[at]->at[0].seq_before < chunk_seq_last(c))
		chunk_drop(cache->by_seq[at]);
	while (!cache_has_space(cache, c)) chunk_drop(cache_oldest(cache));
	read_cache_evict(c->all, c->charged);
	if (cache->count == cache->cap) {
		cache->cap = cache->cap ? cache->cap * 2 : CHUNKS_FEW;
		cache->by_seq = mem_realloc(cache->by_seq, cache->cap * sizeof(struct chunk *));
	}
	/* Chunks without messages follow the one with messages that ends at the same sequence. */
	bool is_empty = c->at[0].seq_before == chunk_seq_last(c);
	at = cache_position(cache, chunk_seq_last(c) + is_empty);
	memmove(cache->by_seq + at + 1, cache->by_seq + at, (cache->count++ - at) * sizeof(struct chunk *));
	cache->by_seq[at] = c;
	cache->bytes += c->charged;
	list_push_back(&cache->by_use, &c->link);
	c->cache = cache;

	c->all->bytes += c->charged;
	c->all->stream_count += cache->count == 1;
	list_push_back(&c->all->by_use, &c->link_by_node);
}

/* Decodes only the heads: the log has verified the bodies that come from the disk. */
static bool note_entries(struct chunk *c)
{
	struct entry_head head;
	for (struct slice in = buf_slice(&c->entries); in.n; in = slice_from(in, entry_bytes(head.body_bytes))) {
		if (entry_head_decode(in, &head) != OK || entry_bytes(head.body_bytes) > in.n) return false;
		note_entry(
			c, &head, slice_of(in.p + ENTRY_HEAD_BYTES, head.body_bytes), (uint32_t)(c->entries.n - in.n));
	}
	return c->count > 0;
}

enum err chunks_add(struct stream *s, struct log_read_req *read, bool is_sequel)
{
	struct chunk *c = NEW(struct chunk);
	c->all = s->options.read_cache;
	c->memory = s->options.memory;
	c->used_ns = io_now_ns(s->options.io);
	c->used_at = ++s->chunks.added_count;
	c->is_sequel = is_sequel;
	c->is_part = read->is_part;
	c->entries = read->entries;
	read->entries = (struct buf) { 0 };
	if (!note_entries(c)) {
		entry_chunk_free(c);
		return ERR_CORRUPT;
	}
	if (read->next == 0) {
		c->index_next = 0;
		s->chunks.has_frames |= !read->is_part;
	}
	c->charged = sizeof *c + c->entries.cap + c->cap * sizeof *c->at;
	/* Retention reads the oldest messages before it removes them. */
	while (s->chunks.count > CHUNKS_FEW && chunk_seq_last(s->chunks.by_seq[0]) < s->machine.seqs.first_seq)
		chunk_drop(s->chunks.by_seq[0]);
	cache_insert(&s->chunks, c);
	mem_quota_charge_cached(c->memory, c->charged);
	return OK;
}

static struct chunk_entry *entry_of(struct chunk *c, uint64_t seq)
{
	uint32_t low = 0, high = c->count;
	while (low < high) {
		uint32_t mid = (low + high) / 2;
		if (seq > c->at[mid].seq_last) {
			low = mid + 1;
		} else if (seq <= c->at[mid].seq_before) {
			high = mid;
		} else {
			return &c->at[mid];
		}
	}
	return NULL;
}

struct chunk *chunks_find(struct stream *s, uint64_t seq, struct entry_view *entry)
{
	struct chunk_cache *cache = &s->chunks;
	uint32_t position = cache_position(cache, seq);
	struct chunk *c = position < cache->count ? cache->by_seq[position] : NULL;
	struct chunk_entry *at = c ? entry_of(c, seq) : NULL;
	if (!at) return NULL;
	const uint8_t *p = c->entries.p + at->offset;
	/* body_bytes; verified when the chunk was added */
	*entry = (struct entry_view) { slice_of(p + ENTRY_HEAD_BYTES, le32_get(p + 8)), &at->table, true, !c->is_part };
	c->used_ns = io_now_ns(s->options.io);
	c->used_at = cache->added_count;
	list_remove(&c->link);
	list_push_back(&cache->by_use, &c->link);
	list_remove(&c->link_by_node);
	list_push_back(&c->all->by_use, &c->link_by_node);
	io_timer_start(s->options.io, &cache->idle, SECONDS(CHUNK_IDLE_S));
	return c;
}

uint64_t chunks_continue(struct stream *s, uint64_t seq, uint64_t distance, bool is_scan)
{
	uint32_t position = cache_position(&s->chunks, seq);
	struct chunk *c = position ? s->chunks.by_seq[position - 1] : NULL;
	if (!is_scan && s->chunks.has_frames) return 0;
	if (!c || seq - chunk_seq_last(c) > distance) return 0;
	c->is_passed |= is_scan;
	return c->index_next;
}

/* As many misses as the stream has full batches are taken as a sign of many more. */
static bool cache_should_hold_all(const struct stream *s)
{
	const uint64_t bytes = s->machine.seqs.bytes + s->machine.seqs.live * RECORD_HEAD_BYTES / 2;
	const uint64_t bytes_max = u64_min(CACHE_BYTES_MAX, read_cache_bytes_max(s->options.read_cache));
	return bytes <= u64_min(bytes_max, s->chunks.added_count * BATCH_BYTES_MAX);
}

bool chunks_expect_neighbours(const struct stream *s, uint64_t seq, uint64_t distance)
{
	const struct chunk_cache *cache = &s->chunks;
	const uint32_t position = cache_position(cache, seq);
	for (uint32_t i = position - (position > 0); i <= position && i < cache->count; i++) {
		const struct chunk *c = cache->by_seq[i];
		const bool is_near =
			i < position ? seq - chunk_seq_last(c) <= distance : c->at[0].seq_before - seq < distance;
		if (is_near && cache->added_count - c->used_at < READERS_MAX) return true;
	}
	return cache_should_hold_all(s);
}

void chunk_note_scan(struct stream *s, struct chunk *c, const struct read_wants *wants)
{
	if (!c->is_sequel) return;
	c->is_sequel = false;
	uint64_t next = stream_next_stored(s, chunk_seq_last(c) + 1);
	const bool is_crowded = chunks_read_bytes(s, SCAN_BYTES) < SCAN_BYTES;
	if (next == 0 || is_crowded || manifest_has_released(&s->machine.manifest, next)) return;
	uint32_t position = cache_position(&s->chunks, next);
	if (position < s->chunks.count && entry_of(s->chunks.by_seq[position], next)) return;
	const uint64_t index = chunks_continue(s, next, SEQ_BLOCK_SEQS, true);
	const uint64_t bytes = index ? read_run_from(s, wants, next).bytes : 0;
	if (bytes) read_ahead_start(s, index, bytes);
}

void chunk_ref(struct chunk *c) { c->refs++; }

void chunk_unref(struct chunk *c)
{
	ASSERT(c->refs > 0);
	if (--c->refs == 0 && !c->cache) entry_chunk_free(c);
}
