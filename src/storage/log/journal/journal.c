/* SPDX-License-Identifier: Apache-2.0 */
/* journal — collects entries of all groups in one open block. journal_write.c writes the block with one sync, and then
 * completes the requests that wait for it.
 *
 *   journal_add … ──> open ──(full)──> waiting ──┐
 *                     └──(end of turn)───────────┴──> in flight: pwritev + fdatasync on a worker ──> done in order
 *
 * The position of a block is fixed when it is opened: behind the previous block, or at the start of the next
 * slot. A slot begins with a table of the groups as of the previous block. The position of an entry and the checksum of
 * its frame are therefore known as soon as the entry is added. */
#include "log_internal.h"

enum {
	BLOCK_BYTES_TARGET = 4 * 1024 * 1024,
	LIST_GROUPS_MAX = 4096,
};

struct block_key journal_key(const struct log *l, uint64_t use)
{
	struct block_key k = l->key;
	k.use = use;
	return k;
}

static void block_touch(struct block *b, struct log_group *g)
{
	if (!g) {
		if (b->touches_store) return;
		b->touches_store = true;
	} else {
		if (g->touched_block == b->number) return;
		g->touched_block = b->number;
	}
	if (b->touched_count == b->touched_cap) {
		b->touched_cap = b->touched_cap ? b->touched_cap * 2 : 8;
		b->touched = mem_realloc(b->touched, b->touched_cap * sizeof *b->touched);
		b->touched_ids = mem_realloc(b->touched_ids, b->touched_cap * sizeof *b->touched_ids);
	}
	b->touched[b->touched_count] = g;
	b->touched_ids[b->touched_count++] = g ? g->id : 0;
}

/* Reserves a frame for an entry of `bytes` in the open block. Returns the place of the entry, behind the frame's
 * head. */
static uint8_t *block_take(struct block *b, uint64_t bytes)
{
	ASSERT(b->n + FRAME_HEAD_BYTES + bytes <= b->frames_max);
	uint8_t *p = b->p + b->n + FRAME_HEAD_BYTES;
	b->n += FRAME_HEAD_BYTES + (uint32_t)bytes;
	return p;
}

static void block_seal_frame(
	const struct log *l, const struct block *b, const uint8_t *entry, uint64_t bytes, bool is_moved)
{
	struct block_key k = journal_key(l, b->use);
	uint64_t at = (uint64_t)(entry - b->p) - FRAME_HEAD_BYTES;
	frame_encode(&k, b->offset + at, entry, (uint32_t)bytes, is_moved, b->p + at);
}

static void table_row_of(const struct log_group *g, struct table_row *row)
{
	*row = (struct table_row) {
		.id = g->id,
		.generation = g->generation,
		.term = g->term,
		.vote = g->vote,
		.commit = g->commit_index,
		.last_index = g->last_index,
		.last_term = g->last_term,
		.checkpointed_index = g->checkpointed_index,
		.conf_index = g->applied_conf_index,
		.seq_last = g->doubt ? u64_max(g->seq_bound, g->last_seq) : g->last_seq,
		.flags = (g->doubt ? TABLE_IN_DOUBT : 0u) | (g->doubt && g->is_end_lost ? TABLE_ENDLESS : 0u) |
			 (log_group_has_only_applied_damage(g) ? TABLE_APPLIED_ONLY : 0u),
		.doubt_from = g->doubt_from,
	};
	if (log_group_is_older_copy(g)) row->flags |= TABLE_OLDER_COPY;
}

/* Adds the first frame of a use: the table of the groups as of the previous block (S4, S7, S8). */
static void block_put_table(struct log *l, struct block *b)
{
	uint64_t bytes = table_bytes(l->groups_count) - FRAME_HEAD_BYTES;
	uint8_t *entry = block_take(b, bytes), *body = entry + ENTRY_HEAD_BYTES;
	struct table_head head = {
		.checkpoint_record = l->checkpoints.recorded,
		.next_block = b->number,
		.recover_count_bytes = l->groups_count,
		.flags = l->lacks_groups ? TABLE_LACKS_GROUPS : 0,
	};
	table_head_encode(&head, body);
	for (uint32_t i = 0; i < l->groups_count; i++) {
		struct table_row row;
		table_row_of(l->groups[i], &row);
		table_row_encode(&row, body + TABLE_HEAD_BYTES + (size_t)i * TABLE_ROW_BYTES);
	}
	struct entry_head h = { .kind = ENTRY_TABLE };
	entry_head_encode(&h, slice_of(body, bytes - ENTRY_HEAD_BYTES), entry);
	block_seal_frame(l, b, entry, bytes, false);
	b->flags |= BLOCK_TABLE;
	diag_count(l->diag, COUNTER_log_slots_begun);
}

/* Moves on to the next slot if a block with `frame_bytes` does not fit into the current one. Returns false if all slots
 * are in use, which is a fatal error of the log. */
static bool journal_fit(struct log *l, uint64_t frame_bytes)
{
	struct journal *j = &l->journal;
	uint64_t need = BLOCK_HEAD_BYTES + frame_bytes + journal_lists_bytes_max(l);
	uint64_t table = table_bytes(l->groups_count);
	if (j->next_at && j->next_at + need > j->slot_bytes) {
		j->use++;
		j->next_at = 0;
	}
	ASSERT(table + need <= j->slot_bytes || l->is_dead);
	if (j->use < j->oldest_use + j->slot_count) return true;
	log_fail_stop(l,
		"journal: all %u slots are in use and the reserve is spent; checkpoints cannot keep up or have failed",
		j->slot_count);
	return false;
}

static void block_begin(struct log *l, uint64_t frame_bytes)
{
	struct journal *j = &l->journal;
	ASSERT(!j->open_block);
	bool fits = journal_fit(l, frame_bytes);
	uint64_t table = j->next_at == 0 ? table_bytes(l->groups_count) : 0;
	uint64_t lists = journal_lists_bytes_max(l);
	uint64_t frames = BLOCK_HEAD_BYTES + table + u64_max(frame_bytes, j->block_bytes_target);
	/* Blocks occupy whole sectors, so frames may fill the last one. */
	frames = round_up(frames + lists, BLOCK_ALIGN) - lists;
	if (fits) frames = u64_min(frames, j->slot_bytes - j->next_at - lists);
	struct block *b = NEW(struct block);
	b->number = j->next_number++;
	b->use = j->use;
	b->offset = j->next_at;
	b->n = BLOCK_HEAD_BYTES;
	b->frames_max = (uint32_t)frames;
	b->list_max = (uint32_t)journal_list_max(l);
	list_init(&b->reqs);
	block_take_buffer(j, b, round_up(frames + lists, BLOCK_ALIGN));
	block_cache_add(j, b);
	j->open_block = b;
	if (table) block_put_table(l, b);
}

void journal_seal(struct log *l)
{
	struct journal *j = &l->journal;
	struct block *b = j->open_block;
	ASSERT(b && b->bytes == 0);
	b->body_bytes = b->n - BLOCK_HEAD_BYTES;
	b->groups_count = b->touched_count > b->list_max ? BLOCK_GROUPS_ALL : b->touched_count;
	b->previous_count = j->previous_count;
	uint32_t own = block_list_bytes(b->groups_count), previous = block_list_bytes(b->previous_count);
	uint64_t end = b->n + own + previous;
	uint64_t bytes = round_up(end, j->align);
	ASSERT(bytes <= b->cap && b->offset + bytes <= j->slot_bytes);
	uint8_t *at = b->p + b->n;
	for (uint32_t i = 0; own && i < b->groups_count; i++, at += 8) le64_put(at, b->touched_ids[i]);
	for (uint32_t i = 0; previous && i < b->previous_count; i++, at += 8) le64_put(at, j->previous_ids[i]);
	memset(at, 0, (size_t)(bytes - end));
	b->bytes = (uint32_t)bytes;

	if (summary_take(&j->summary, b)) {
		b->summary = mem_alloc(SUMMARY_BYTES);
		summary_encode(&l->key, &j->summary, b->summary);
	}
	mem_free(j->previous_ids);
	j->previous_ids = b->touched_ids;
	j->previous_count = b->groups_count;
	b->touched_ids = NULL;
	j->next_at = b->offset + bytes;
	j->is_closing_last = (b->flags & BLOCK_CLOSING) != 0;
	j->open_block = NULL;
	list_push_back(&j->waiting, &b->link_by_order);
}

bool journal_rotate(struct log *l)
{
	struct journal *j = &l->journal;
	uint64_t table = round_up(BLOCK_HEAD_BYTES + table_bytes(l->groups_count), BLOCK_ALIGN);
	if (journal_end(j) <= table || journal_free_slots(l) < 2) return false;
	if (j->open_block) journal_seal(l);
	j->use++;
	j->next_at = 0;
	return true;
}

struct block *journal_open_block(struct log *l, uint64_t frame_bytes)
{
	struct journal *j = &l->journal;
	if (j->open_block && j->open_block->n + frame_bytes > j->open_block->frames_max) journal_seal(l);
	if (!j->open_block) block_begin(l, frame_bytes);
	return j->open_block;
}

static struct entry_location location_of(const struct block *b, const uint8_t *entry, const struct entry_head *h)
{
	uint64_t at = b->offset + (uint64_t)(entry - b->p);
	ASSERT(at % 8 == 0 && at / 8 <= UINT32_MAX && b->use <= UINT32_MAX);
	return (struct entry_location) {
		.seq_last = h->seq_last,
		.use = (uint32_t)b->use,
		.offset_div8 = (uint32_t)(at / 8),
		.body_bytes = h->body_bytes,
		.records = (uint16_t)u64_min(h->record_count, UINT16_MAX),
		.kind = h->kind,
	};
}

struct entry_location journal_add(struct log *l, struct log_group *g, struct entry_head *h, struct slice body)
{
	ASSERT(h->kind > 0 && h->kind < ENTRY_KIND_END);
	ASSERT(h->group == (g ? g->id : 0));
	if (h->kind != ENTRY_CHECKPOINT) l->checkpoints.moves_in_row = 0;
	uint64_t bytes = entry_bytes(body.n);
	struct block *b = journal_open_block(l, FRAME_HEAD_BYTES + bytes);
	uint8_t *entry = block_take(b, bytes), *to = entry + ENTRY_HEAD_BYTES;
	if (body.n) memcpy(to, body.p, body.n);
	memset(to + body.n, 0, (size_t)(bytes - ENTRY_HEAD_BYTES - body.n));
	entry_head_encode(h, slice_of(to, body.n), entry);
	block_seal_frame(l, b, entry, bytes, false);
	block_touch(b, g);
	b->record_count += h->record_count;
	if (h->kind == ENTRY_CHECKPOINT) b->flags |= BLOCK_CHECKPOINT;
	return location_of(b, entry, h);
}

struct entry_location journal_move(struct log *l, struct log_group *g, const struct entry_head *h, struct slice bytes)
{
	ASSERT(h->group == g->id && bytes.n == entry_bytes(h->body_bytes));
	struct block *b = journal_open_block(l, FRAME_HEAD_BYTES + bytes.n);
	uint8_t *entry = block_take(b, bytes.n);
	memcpy(entry, bytes.p, bytes.n);
	block_seal_frame(l, b, entry, bytes.n, true);
	block_touch(b, g);
	return location_of(b, entry, h);
}

/* ---- end of a turn, init and deinit ---- */

void journal_turn_end(struct log *l)
{
	journal_submit(l);
	zero_step(l);
	block_cache_trim(l);
}

void journal_init(struct log *l)
{
	struct journal *j = &l->journal;
	j->slot_count = l->identity.slot_count;
	j->slot_bytes = l->identity.slot_bytes;
	j->slots = mem_zalloc(j->slot_count * sizeof *j->slots);
	j->align = log_has_bug(l, FAULT_bug_s2_shared_sector) ? 64 : BLOCK_ALIGN;
	uint64_t target = u64_max(j->slot_bytes / 8, u64_min(j->slot_bytes / 2, BLOCK_CAP_MIN));
	j->block_bytes_target = u64_min(BLOCK_BYTES_TARGET, round_up(target, BLOCK_ALIGN));
	j->list_groups_max = u64_min(LIST_GROUPS_MAX, j->slot_bytes / 256);
	j->next_number = 1;
	j->oldest_use = 1;
	j->use = 1;
	journal_write_init(j);
}

void journal_deinit(struct log *l)
{
	struct journal *j = &l->journal;
	journal_write_deinit(l);
	block_cache_deinit(j);
	mem_free(j->previous_ids);
	for (uint32_t i = 0; j->slots && i < j->slot_count; i++) {
		io_file_close(j->slots[i].file);
		io_file_close(j->slots[i].old_file);
	}
	mem_free(j->slots);
	io_file_close(j->summary_file);
}
