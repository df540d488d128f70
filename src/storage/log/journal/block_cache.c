/* SPDX-License-Identifier: Apache-2.0 */
/* block_cache — the buffers of recent blocks. Blocks that are not durable yet stay in memory; durable ones are kept up
 * to a limit, because followers and consumers mostly read the newest entries. */
#include "log_internal.h"

static struct block *recent_at(const struct journal *j, uint32_t i) { return j->recent[j->recent_head + i]; }

void block_cache_add(struct journal *j, struct block *b)
{
	if (j->recent_head + j->recent_count == j->recent_cap) {
		if (j->recent_head > j->recent_count) {
			memmove(j->recent, j->recent + j->recent_head, j->recent_count * sizeof(struct block *));
			j->recent_head = 0;
		} else {
			j->recent_cap = j->recent_cap ? j->recent_cap * 2 : 16;
			j->recent = mem_realloc(j->recent, j->recent_cap * sizeof(struct block *));
		}
	}
	j->recent[j->recent_head + j->recent_count++] = b;
	j->recent_bytes += b->cap;
}

static void block_free(struct block *b)
{
	mem_free(b->p);
	mem_free(b->touched);
	mem_free(b->touched_ids);
	mem_free(b->summary);
	mem_free(b);
}

void block_take_buffer(struct journal *j, struct block *b, uint64_t bytes)
{
	ASSERT(bytes <= UINT32_MAX);
	if (j->spare && j->spare_cap >= bytes) {
		b->p = j->spare;
		b->cap = j->spare_cap;
		j->spare = NULL;
		return;
	}
	b->p = mem_alloc(bytes);
	b->cap = (uint32_t)bytes;
}

/* Moves a durable block that fills at most half of its buffer to a buffer of its exact size. The large buffer is kept
 * for the next open block, unless there is a spare one already. */
static void block_shrink(struct journal *j, struct block *b)
{
	if (b->cap < 2 * b->bytes) return;
	uint8_t *exact = mem_dup(b->p, b->bytes);
	if (!j->spare) {
		j->spare = b->p;
		j->spare_cap = b->cap;
	} else {
		mem_free(b->p);
	}
	j->recent_bytes -= b->cap - b->bytes;
	b->p = exact;
	b->cap = b->bytes;
}

void block_cache_trim(struct log *l)
{
	struct journal *j = &l->journal;
	for (uint32_t i = j->recent_count; i-- > 0;) {
		struct block *b = recent_at(j, i);
		if (!b->is_durable) continue;
		if (b->cap < 2 * b->bytes) break; /* older blocks are shrunk already */
		block_shrink(j, b);
	}
	while (j->recent_count && recent_at(j, 0)->is_durable) {
		struct block *b = recent_at(j, 0);
		bool is_erased = b->use <= j->forget_use;
		if (!is_erased && j->recent_bytes <= l->options.cache_bytes_max) break;
		if (is_erased) memset(b->p, 0, b->cap);
		j->recent_head++;
		j->recent_count--;
		j->recent_bytes -= b->cap;
		if (!j->spare && b->cap > BLOCK_CAP_MIN) {
			j->spare = b->p;
			j->spare_cap = b->cap;
			b->p = NULL;
		}
		block_free(b);
	}
}

uint64_t log_write_buffer_bytes(const struct log *l)
{
	const struct journal *j = &l->journal;
	uint64_t bytes = j->spare ? j->spare_cap : 0;
	for (uint32_t i = j->recent_count; i-- > 0 && !recent_at(j, i)->is_durable;) bytes += recent_at(j, i)->cap;
	return bytes;
}

bool journal_view(const struct log *l, const struct entry_location *r, struct slice *entry)
{
	const struct journal *j = &l->journal;
	uint64_t pos = journal_pos(l, r->use, location_offset(r));
	/* Find the first block that begins behind the entry. */
	uint32_t low = 0, high = j->recent_count;
	while (low < high) {
		uint32_t mid = low + (high - low) / 2;
		const struct block *b = recent_at(j, mid);
		if (journal_pos(l, b->use, b->offset) <= pos)
			low = mid + 1;
		else
			high = mid;
	}
	if (low == 0) return false;
	const struct block *b = recent_at(j, low - 1);
	if (b->use != r->use) return false;
	uint64_t at = location_offset(r) - b->offset;
	ASSERT(at >= BLOCK_HEAD_BYTES + FRAME_HEAD_BYTES && at + location_bytes(r) <= b->n);
	*entry = slice_of(b->p + at, location_bytes(r));
	return true;
}

void journal_forget_group(struct log *l, const struct log_group *g)
{
	struct journal *j = &l->journal;
	for (uint32_t i = j->recent_count; i-- > 0;) {
		struct block *b = recent_at(j, i);
		if (b->is_durable) break;
		for (uint32_t k = 0; k < b->touched_count; k++)
			if (b->touched[k] == g) b->touched[k] = NULL;
	}
}

void block_cache_deinit(struct journal *j)
{
	for (uint32_t i = 0; i < j->recent_count; i++) block_free(recent_at(j, i));
	mem_free(j->recent);
	mem_free(j->spare);
}
