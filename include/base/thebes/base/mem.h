/* SPDX-License-Identifier: Apache-2.0 */
/* mem — two kinds of memory. Internal data: mem_alloc never returns NULL; it reports and aborts. Payload: a mem_quota
 * must allow it first, and a refusal is normal back-pressure.
 *
 *   mem_quota (node) <── mem_quota (account) <── mem_quota (connection)      charges every ancestor, or none
 *
 * One account must not stop the others by filling the node's quota. So the quota of an account is a share, and a full
 * quota still has space for:
 * - a share that holds less than an equal part of the memory that is left for shares;
 * - charges outside of all shares, such as logins, while these hold less than half of the memory.
 *
 * Lasting memory, such as unacknowledged deliveries, is freed only by further input. So it is counted apart, and always
 * leaves a quarter of the limit to the other charges.
 *
 * Cached memory is counted apart too. It makes no charge fail: its owner evicts it when the other charges grow. */
#ifndef THEBES_BASE_MEM_H
#define THEBES_BASE_MEM_H

#include <stddef.h>
#include <stdint.h>

#include "thebes/base/assert.h"

/* Returns n bytes, uninitialised; mem_zalloc zeroes them. Never NULL. Free with mem_free. */
void *mem_alloc(size_t n) __attribute__((malloc, returns_nonnull));
void *mem_zalloc(size_t n) __attribute__((malloc, returns_nonnull));
void *mem_zalloc_aligned(size_t n, size_t alignment) __attribute__((malloc, returns_nonnull)); /* it divides n */
void *mem_realloc(void *p, size_t n) __attribute__((returns_nonnull));
void *mem_dup(const void *p, size_t n) __attribute__((returns_nonnull));
char *mem_strdup(const char *s) __attribute__((returns_nonnull));
void mem_free(void *p);
/* Reports that the system has refused n bytes, and aborts. */
[[noreturn]] void mem_abort(size_t n);

#define NEW(type) ((type *)mem_zalloc(sizeof(type)))

/* Bytes in use and their limit. The parent is borrowed and must outlive the child. */
struct mem_quota {
	struct mem_quota *parent; /* borrowed, NULL at the root */
	size_t used_bytes, lasting_bytes, cached_bytes;
	size_t peak_bytes;     /* of their sum */
	size_t limit_bytes;    /* 0 = unlimited */
	size_t shared_bytes;   /* the part of used_bytes that its shares hold */
	unsigned holder_count; /* its shares whose used_bytes are not 0 */
	bool is_share;         /* of its parent; set while it is empty */
};
void mem_quota_init(struct mem_quota *quota, struct mem_quota *parent, size_t limit_bytes);
/* Asserts that everything was released. */
void mem_quota_deinit(struct mem_quota *quota);
/* Charges n bytes here and in every ancestor. Returns false and charges nothing if one of them would exceed its
 * limit. */
must_check bool mem_quota_charge(struct mem_quota *quota, size_t n);
/* Charges without a check: for data that was already read and cannot be refused. */
void mem_quota_charge_unchecked(struct mem_quota *quota, size_t n);
void mem_quota_release(struct mem_quota *quota, size_t n);
/* Returns true if it would refuse any charge. */
bool mem_quota_is_full(const struct mem_quota *quota);
/* Moves the quota with its charges to another parent. It must have no lasting or cached memory. */
void mem_quota_move(struct mem_quota *quota, struct mem_quota *parent);

void mem_quota_charge_lasting(struct mem_quota *quota, size_t n);
void mem_quota_release_lasting(struct mem_quota *quota, size_t n);
/* Returns true if a share should take no more lasting memory. */
bool mem_quota_is_full_of_lasting(const struct mem_quota *share);
void mem_quota_charge_cached(struct mem_quota *quota, size_t n);
void mem_quota_release_cached(struct mem_quota *quota, size_t n);
static inline size_t mem_quota_total_bytes(const struct mem_quota *q)
{
	return q->used_bytes + q->lasting_bytes + q->cached_bytes;
}
static inline size_t mem_quota_lasting_bytes_max(const struct mem_quota *q) { return q->limit_bytes / 4 * 3; }
/* Returns the part of the limit that lasting memory leaves for used_bytes. */
static inline size_t mem_quota_used_bytes_max(const struct mem_quota *q)
{
	const size_t most = mem_quota_lasting_bytes_max(q);
	return q->limit_bytes - (q->lasting_bytes < most ? q->lasting_bytes : most);
}

/* Objects of one size, recycled through a free list, which keeps at most `keep` of them. */
struct pool {
	size_t size, free_count, keep, live_count;
	void *free_head; /* owned: the first word of a free object points to the next */
};
void pool_init(struct pool *p, size_t size, size_t keep);
void pool_deinit(struct pool *p);                                /* asserts that no object is live */
void *pool_get(struct pool *p) __attribute__((returns_nonnull)); /* zeroed */
void pool_put(struct pool *p, void *object);

/* Memory that is freed together. */
struct arena_chunk;
struct arena {
	struct arena_chunk *head; /* owned */
	size_t used_bytes, limit_bytes;
};
void arena_init(struct arena *a, size_t limit_bytes /* 0 = unlimited */);
void arena_deinit(struct arena *a);
/* Returns 16-byte aligned, uninitialised memory; NULL only if limit_bytes would be exceeded. */
void *arena_alloc(struct arena *a, size_t n);
char *arena_strndup(struct arena *a, const void *p, size_t n); /* NUL-terminated; NULL as above */

#endif
