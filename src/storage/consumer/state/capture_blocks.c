/* SPDX-License-Identifier: Apache-2.0 */
/* A checkpoint must not write a million waiting retries because one job has finished. So each block of 64 sequences of a
 * large consumer has a chunk of its own in the state store (capture.c), and a capture writes only those that changed.
 *
 *   clean ──a change──> changed ──a capture begins──> due ──its turn──> written ──the checkpoint is durable──> clean
 *
 * A capture runs over many turns and shows the state at its begin. So a due block is written before it changes, into
 * `early_capture`. A key has no room for the number of a block, so each block takes a free chunk, and keeps it until its
 * deletion is durable. */
#include "state/capture.h"
#include "state/parts.h"

enum { BLOCK_SEQS = 64 };
enum { BLOCKS_FROM_COUNT = 4096, BLOCKS_UNTIL_COUNT = 1024 };      /* of pending messages; fewer are written whole */
enum { BLOCK_WORK = 500, ROW_WORK = 20, TURN_WORK = 1000 * 1000 }; /* about nanoseconds */

struct stored_block {
	struct list link; /* not linked: clean */
	uint64_t number;  /* sequence / BLOCK_SEQS */
	uint32_t chunk;   /* 0: it has none yet */
	bool is_due;
	bool is_empty; /* when it was last written */
};

struct stored_blocks {
	struct consumer *consumer;   /* borrowed */
	struct list link;            /* in consumers.capturing, while some may be due */
	struct sorted_map by_number; /* of struct stored_block (owned) */
	struct list changed, due, written;
	ARRAY(uint32_t) free_chunks;
	uint32_t chunk_end; /* none from this one on was ever taken */
	bool is_invalid;    /* the restored chunks are no blocks */
};

static struct stored_blocks *stored_blocks_new(struct consumer *c)
{
	struct stored_blocks *all = NEW(struct stored_blocks);
	*all = (struct stored_blocks) { .consumer = c, .chunk_end = 1 };
	list_init(&all->changed);
	list_init(&all->due);
	list_init(&all->written);
	return all;
}

void capture_blocks_free(struct consumer *c)
{
	struct stored_blocks *all = c->capture.blocks;
	if (!all) return;
	for (struct stored_block *k = sorted_map_next(&all->by_number, 0); k;) {
		const uint64_t number = k->number;
		mem_free(k);
		k = sorted_map_next(&all->by_number, number + 1);
	}

	sorted_map_deinit(&all->by_number);
	array_deinit(&all->free_chunks);
	list_remove_if_linked(&all->link);
	mem_free(all);
	c->capture.blocks = NULL;
}

static struct stored_block *stored_block_of(struct stored_blocks *all, uint64_t seq)
{
	struct stored_block *k = sorted_map_get(&all->by_number, seq / BLOCK_SEQS);
	if (k) return k;
	k = NEW(struct stored_block);
	k->number = seq / BLOCK_SEQS;
	sorted_map_put(&all->by_number, k->number, k);
	return k;
}

static void stored_block_move(struct stored_block *k, struct list *to)
{
	list_remove_if_linked(&k->link);
	list_push_back(to, &k->link);
	k->is_due = false;
}

/* ---- writing ---- */

static uint32_t stored_blocks_take_chunk(struct stored_blocks *all)
{
	struct stored_keys *keys = &all->consumer->capture.chunks;
	if (all->free_chunks.count) return all->free_chunks.items[--all->free_chunks.count];
	keys->captured = ++all->chunk_end;
	keys->stored = (uint32_t)u64_max(keys->stored, all->chunk_end);
	return all->chunk_end - 1;
}

/* Returns the work. */
static uint64_t stored_block_write(struct stored_blocks *all, struct stored_block *k, struct state_batch *batch)
{
	struct consumer *c = all->consumer;
	const uint64_t first = k->number * BLOCK_SEQS;
	struct buf rows = { 0 };
	uint64_t row_count = 0;
	ASSERT(k->is_due);
	for (uint64_t mask = seq_set_mask(pending_index(c), first); mask; mask &= mask - 1) {
		const struct pending *p = pending_find(c, first + (uint64_t)__builtin_ctzll(mask));
		if (p->logged) row_count += pending_row_append(&rows, p);
	}

	k->is_empty = row_count == 0;
	if (!k->is_empty && !k->chunk) k->chunk = stored_blocks_take_chunk(all);
	if (k->chunk) capture_chunk_write(batch, c, k->chunk, k->is_empty ? SLICE_NULL : buf_slice(&rows));
	stored_block_move(k, &all->written);
	buf_deinit(&rows);
	if (diag_fault(c->set->diag, FAULT_small_groups_in_parts)) return TURN_WORK;
	return BLOCK_WORK + row_count * ROW_WORK;
}

void capture_blocks_note(struct consumer *c, uint64_t seq)
{
	struct stored_blocks *all = c->capture.blocks;
	struct stored_block *k = stored_block_of(all, seq);
	if (k->is_due) (void)stored_block_write(all, k, &c->set->early_capture);
	stored_block_move(k, &all->changed);
}

void capture_blocks_end(struct consumer *c)
{
	struct stored_blocks *all = c->capture.blocks;
	for (struct list *at; all && (at = list_first(&all->due)) != NULL;)
		(void)stored_block_write(all, CONTAINER_OF(at, struct stored_block, link), &c->set->early_capture);
	capture_blocks_free(c);
}

static bool consumer_needs_blocks(const struct consumer *c)
{
	if (diag_fault(c->set->diag, FAULT_small_groups_in_parts)) return c->pending.map.count > 1;
	return c->pending.map.count >= (c->capture.blocks ? BLOCKS_UNTIL_COUNT : BLOCKS_FROM_COUNT);
}

/* The chunks of the earlier layout are deleted in the same capture, and in each later one until one is durable. */
static void capture_blocks_convert(struct consumer *c)
{
	const struct seq_set *index = pending_index(c);
	c->capture.blocks = stored_blocks_new(c);
	c->capture.is_converting = true;
	for (uint64_t seq = seq_set_next(index, 1); seq;) {
		stored_block_move(stored_block_of(c->capture.blocks, seq), &c->capture.blocks->changed);
		const uint64_t next = (seq / BLOCK_SEQS + 1) * BLOCK_SEQS;
		seq = next ? seq_set_next(index, next) : 0;
	}
}

bool capture_blocks_begin(struct consumer *c, struct state_batch *batch, bool all)
{
	const bool needs_blocks = consumer_needs_blocks(c);
	if (!needs_blocks || all || c->capture.is_converting || (c->capture.blocks && c->capture.blocks->is_invalid))
		capture_blocks_free(c);
	c->capture.is_converting = false;
	if (!needs_blocks) return false;

	if (!c->capture.blocks) {
		for (uint32_t i = 1; i < c->capture.chunks.stored; i++) capture_chunk_write(batch, c, i, SLICE_NULL);
		capture_blocks_convert(c);
	}

	struct stored_blocks *blocks = c->capture.blocks;
	list_splice_back(&blocks->due, &blocks->written); /* of an aborted capture */
	list_splice_back(&blocks->due, &blocks->changed);
	LIST_EACH (at, &blocks->due) CONTAINER_OF(at, struct stored_block, link)->is_due = true;
	if (!list_is_linked(&blocks->link)) list_push_back(&c->set->capturing, &blocks->link);
	c->capture.chunks.captured = blocks->chunk_end;
	c->capture.chunks.stored = (uint32_t)u64_max(c->capture.chunks.stored, blocks->chunk_end);
	return true;
}

bool consumers_capture_more(void *arg, struct state_batch *batch, uint64_t *work)
{
	struct consumers *consumers = arg;
	buf_append_slice(&batch->ops, buf_slice(&consumers->early_capture.ops));
	batch->count += consumers->early_capture.count;
	state_batch_deinit(&consumers->early_capture);

	for (struct list *first; (first = list_first(&consumers->capturing)) != NULL; list_remove(first)) {
		struct stored_blocks *all = CONTAINER_OF(first, struct stored_blocks, link);
		for (struct list *at; (at = list_first(&all->due)) != NULL;) {
			if (*work == 0) return false;
			struct stored_block *k = CONTAINER_OF(at, struct stored_block, link);
			const uint64_t spent = stored_block_write(all, k, batch);
			*work -= u64_min(*work, spent);
		}
	}
	return true;
}

void capture_blocks_checkpointed(struct consumer *c)
{
	struct stored_blocks *all = c->capture.blocks;
	c->capture.is_converting = false;
	for (struct list *at; all && (at = list_pop_front(&all->written)) != NULL;) {
		struct stored_block *k = CONTAINER_OF(at, struct stored_block, link);
		ASSERT(!k->is_due && (k->is_empty || k->chunk));
		if (!k->is_empty) continue;
		if (k->chunk) array_push(&all->free_chunks, k->chunk);
		sorted_map_del(&all->by_number, k->number);
		mem_free(k);
	}
}

/* ---- restoring: chunks come in rising order ---- */

void capture_blocks_restore(struct consumer *c, uint32_t chunk, struct slice rows)
{
	const bool head_has_rows = !c->capture.blocks && c->pending.map.count > 0;
	if (head_has_rows || rows.n < PENDING_ROW_BYTES) return;
	if (!c->capture.blocks) c->capture.blocks = stored_blocks_new(c);

	struct stored_blocks *all = c->capture.blocks;
	struct stored_block *k = stored_block_of(all, pending_row_seq(rows));
	all->is_invalid |= k->chunk != 0 || chunk < all->chunk_end;
	for (; rows.n >= PENDING_ROW_BYTES; (void)pending_row_take(&rows, NULL))
		all->is_invalid |= pending_row_seq(rows) / BLOCK_SEQS != k->number;

	k->chunk = chunk;
	while (all->chunk_end < chunk) array_push(&all->free_chunks, all->chunk_end++);
	all->chunk_end = (uint32_t)u64_max(all->chunk_end, (uint64_t)chunk + 1);
}
