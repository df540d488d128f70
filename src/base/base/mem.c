/* SPDX-License-Identifier: Apache-2.0 */
/* mem — the allocator that aborts on failure, quotas, pools, arenas. Payload: mem_quota_charge -> pool_get or
 * mem_alloc -> … -> pool_put or mem_free -> mem_quota_release. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "thebes/base/mem.h"

/* ---- the allocator ---- */

[[noreturn]] void mem_abort(size_t n)
{
	(void)fprintf(stderr, "out of memory: %zu bytes of bookkeeping refused by the allocator\n", n);
	abort();
}

void *mem_alloc(size_t n)
{
	void *p = malloc(n ? n : 1);
	if (!p) mem_abort(n);
	return p;
}

/* glibc's calloc bypasses the thread's cache of small blocks, which makes it several times slower than malloc. */
void *mem_zalloc(size_t n)
{
	enum { CACHED_BYTES_MAX = 1024 };
	if (n <= CACHED_BYTES_MAX) {
		void *small = mem_alloc(n);
		__asm__ volatile("" : : "r"(small) : "memory"); /* keeps the compiler from merging both into calloc */
		return memset(small, 0, n);
	}

	void *p = calloc(1, n);
	if (!p) mem_abort(n);
	return p;
}

void *mem_zalloc_aligned(size_t n, size_t alignment)
{
	void *p = aligned_alloc(alignment, n);
	if (!p) mem_abort(n);
	return memset(p, 0, n);
}

void *mem_realloc(void *p, size_t n)
{
	void *q = realloc(p, n ? n : 1);
	if (!q) mem_abort(n);
	return q;
}

void *mem_dup(const void *p, size_t n)
{
	void *q = mem_alloc(n);
	if (n) memcpy(q, p, n);
	return q;
}

char *mem_strdup(const char *s) { return mem_dup(s, strlen(s) + 1); }

/* A message passes many optional parts, and the check costs less than the call. */
void mem_free(void *p)
{
	if (p) free(p);
}

/* ---- mem_quota ---- */

void mem_quota_init(struct mem_quota *quota, struct mem_quota *parent, size_t limit_bytes)
{
	*quota = (struct mem_quota) { .parent = parent, .limit_bytes = limit_bytes };
}

void mem_quota_deinit(struct mem_quota *quota)
{
	ASSERT(mem_quota_total_bytes(quota) == 0);
	quota->parent = NULL;
}

/* The charge comes through `child`, which may be NULL. */
static bool mem_quota_has_space(const struct mem_quota *quota, const struct mem_quota *child, size_t n)
{
	if (n > SIZE_MAX - quota->used_bytes) return false;
	if (quota->limit_bytes == 0) return true;
	const size_t most = mem_quota_used_bytes_max(quota), unshared = quota->used_bytes - quota->shared_bytes;
	if (quota->used_bytes + n <= most) return true;
	if (!child || !child->is_share) return unshared + n <= most / 2;
	const size_t holder_count = (size_t)quota->holder_count + (child->used_bytes == 0);
	return unshared < most && child->used_bytes + n <= (most - unshared) / holder_count;
}

bool mem_quota_charge(struct mem_quota *quota, size_t n)
{
	for (const struct mem_quota *at = quota, *child = NULL; at; child = at, at = at->parent)
		if (!mem_quota_has_space(at, child, n)) return false;
	mem_quota_charge_unchecked(quota, n);
	return true;
}

static void mem_quota_note_peak(struct mem_quota *quota)
{
	if (mem_quota_total_bytes(quota) > quota->peak_bytes) quota->peak_bytes = mem_quota_total_bytes(quota);
}

void mem_quota_charge_unchecked(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		ASSERT(n <= SIZE_MAX - quota->used_bytes);
		if (quota->is_share && quota->parent) {
			quota->parent->shared_bytes += n;
			quota->parent->holder_count += quota->used_bytes == 0 && n > 0;
		}
		quota->used_bytes += n;
		mem_quota_note_peak(quota);
	}
}

void mem_quota_release(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		ASSERT(n <= quota->used_bytes);
		quota->used_bytes -= n;
		if (quota->is_share && quota->parent) {
			quota->parent->shared_bytes -= n;
			quota->parent->holder_count -= quota->used_bytes == 0 && n > 0;
		}
	}
}

bool mem_quota_is_full(const struct mem_quota *quota)
{
	for (const struct mem_quota *child = NULL; quota; child = quota, quota = quota->parent)
		if (quota->limit_bytes && !mem_quota_has_space(quota, child, 1)) return true;
	return false;
}

void mem_quota_move(struct mem_quota *quota, struct mem_quota *parent)
{
	const size_t n = quota->used_bytes;
	ASSERT(quota->lasting_bytes == 0 && quota->cached_bytes == 0);
	mem_quota_release(quota, n);
	quota->parent = parent;
	mem_quota_charge_unchecked(quota, n);
}

void mem_quota_charge_lasting(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		quota->lasting_bytes += n;
		mem_quota_note_peak(quota);
	}
}

void mem_quota_release_lasting(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		ASSERT(n <= quota->lasting_bytes);
		quota->lasting_bytes -= n;
	}
}

void mem_quota_charge_cached(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		quota->cached_bytes += n;
		mem_quota_note_peak(quota);
	}
}

void mem_quota_release_cached(struct mem_quota *quota, size_t n)
{
	for (; quota; quota = quota->parent) {
		ASSERT(n <= quota->cached_bytes);
		quota->cached_bytes -= n;
	}
}

/* Lasting memory cannot be taken back, so with equal parts each newcomer would exceed the limit further. Instead a share
 * may hold twice as much as remains free (a dynamic threshold): alone it gets half of the limit, the largest share stops
 * first, and the sum stays below the maximum. Only a small part is given beyond that, so that no share gets nothing. */
bool mem_quota_is_full_of_lasting(const struct mem_quota *share)
{
	enum { GUARANTEED_PARTS = 256 };
	const struct mem_quota *all = share->parent;
	if (!all || all->limit_bytes == 0 || share->lasting_bytes < all->limit_bytes / GUARANTEED_PARTS) return false;
	return all->lasting_bytes + share->lasting_bytes / 2 >= mem_quota_lasting_bytes_max(all);
}

/* ---- pool ---- */

void pool_init(struct pool *p, size_t size, size_t keep)
{
	ASSERT(size > 0);
	*p = (struct pool) { .size = size < sizeof(void *) ? sizeof(void *) : size, .keep = keep };
}

void pool_deinit(struct pool *p)
{
	ASSERT(p->live_count == 0);
	while (p->free_head) {
		void *object = p->free_head;
		memcpy(&p->free_head, object, sizeof p->free_head);
		mem_free(object);
	}
	p->free_count = 0;
}

void *pool_get(struct pool *p)
{
	ASSERT(p->size > 0);
	p->live_count++;
	if (!p->free_head) return mem_zalloc(p->size);
	void *object = p->free_head;
	memcpy(&p->free_head, object, sizeof p->free_head);
	__builtin_prefetch(p->free_head); /* it was freed thousands of objects ago, and has left the cache */
	p->free_count--;
	return memset(object, 0, p->size);
}

void pool_put(struct pool *p, void *object)
{
	ASSERT(object != NULL);
	ASSERT(p->live_count > 0);
	p->live_count--;
	if (p->free_count >= p->keep) {
		mem_free(object);
		return;
	}
	memcpy(object, &p->free_head, sizeof p->free_head);
	p->free_head = object;
	p->free_count++;
}

/* ---- arena ---- */

enum { ARENA_ALIGN = 16, ARENA_CHUNK_BYTES_MIN = 1024, ARENA_CHUNK_BYTES_MAX = 64 * 1024 };

struct arena_chunk {
	alignas(ARENA_ALIGN) struct arena_chunk *next; /* owned */
	size_t used, cap;
};
static_assert(sizeof(struct arena_chunk) % ARENA_ALIGN == 0, "memory behind the header is aligned");

void arena_init(struct arena *a, size_t limit_bytes) { *a = (struct arena) { .limit_bytes = limit_bytes }; }

void arena_deinit(struct arena *a)
{
	while (a->head) {
		struct arena_chunk *chunk = a->head;
		a->head = chunk->next;
		mem_free(chunk);
	}
	a->used_bytes = 0;
}

/* Chunks double with the bytes in use, so small arenas stay small and large ones need few allocations. */
static struct arena_chunk *arena_grow(struct arena *a, size_t n)
{
	size_t cap = ARENA_CHUNK_BYTES_MIN;
	while (cap < ARENA_CHUNK_BYTES_MAX && cap < a->used_bytes) cap *= 2;
	if (cap < n) cap = n;
	struct arena_chunk *chunk = mem_alloc(sizeof *chunk + cap);
	*chunk = (struct arena_chunk) { .next = a->head, .cap = cap };
	a->head = chunk;
	return chunk;
}

void *arena_alloc(struct arena *a, size_t n)
{
	if (n > SIZE_MAX / 2) return NULL;
	n = (n + ARENA_ALIGN - 1) / ARENA_ALIGN * ARENA_ALIGN;
	if (a->limit_bytes && n > a->limit_bytes - a->used_bytes) return NULL;
	struct arena_chunk *chunk = a->head;
	if (!chunk || n > chunk->cap - chunk->used) chunk = arena_grow(a, n);
	void *p = (char *)(chunk + 1) + chunk->used;
	chunk->used += n;
	a->used_bytes += n;
	ASSERT(a->limit_bytes == 0 || a->used_bytes <= a->limit_bytes);
	return p;
}

char *arena_strndup(struct arena *a, const void *p, size_t n)
{
	if (n == SIZE_MAX) return NULL;
	char *s = arena_alloc(a, n + 1);
	if (!s) return NULL;
	if (n) memcpy(s, p, n);
	s[n] = '\0';
	return s;
}
