/* SPDX-License-Identifier: Apache-2.0 */
/* journal_capacity — how many bytes the journal can still take: in the current slot, and in free slots. */
#include "log_internal.h"

uint64_t table_bytes(uint64_t groups_count)
{
	return FRAME_HEAD_BYTES + entry_bytes(TABLE_HEAD_BYTES + groups_count * TABLE_ROW_BYTES);
}

uint32_t journal_free_slots(const struct log *l)
{
	const struct journal *j = &l->journal;
	uint64_t held = j->use + 1 - j->oldest_use;
	ASSERT(held >= 1 && (held <= j->slot_count || l->is_dead));
	return held < j->slot_count ? j->slot_count - (uint32_t)held : 0;
}

uint64_t journal_list_max(const struct log *l)
{
	return u64_min(l->journal.list_groups_max, (uint64_t)l->groups_count + LIST_GROUPS_MORE);
}

uint64_t journal_lists_bytes_max(const struct log *l)
{
	return journal_list_max(l) * 8 + block_list_bytes(l->journal.previous_count);
}

/* Returns the part of a slot that may be unavailable to entries: its table, and a rest at its end that is too short for
 * the next entry. */
static uint64_t slot_overhead(const struct log *l)
{
	return table_bytes(l->groups_count + 1) + l->options.entry_bytes_max + 2 * journal_list_max(l) * 8 +
	       BLOCK_ALIGN;
}

/* Returns the end of the space that is assigned in the current use. */
uint64_t journal_end(const struct journal *j)
{
	const struct block *b = j->open_block;
	return b ? b->offset + b->n + (uint64_t)b->list_max * 8 + block_list_bytes(j->previous_count) : j->next_at;
}

uint64_t journal_count_saved(struct journal *j, uint64_t use, struct slice body)
{
	if (!batch_is_packed(body)) return 0;
	const uint64_t bytes = batch_plain_bytes(body) - body.n;
	j->saved_bytes = (j->saved_use == use ? j->saved_bytes : 0) + bytes;
	j->saved_use = use;
	return bytes;
}

uint64_t journal_plain_bytes(const struct journal *j)
{
	return journal_end(j) + (j->saved_use == j->use ? j->saved_bytes : 0);
}

/* Returns the most space that the frames and `more_blocks` small blocks take. */
static uint64_t journal_blocks_bytes_max(const struct log *l, uint64_t frames_bytes, unsigned more_blocks)
{
	const struct journal *j = &l->journal;
	uint64_t at_once = j->block_bytes_target,
		 heads = BLOCK_HEAD_BYTES + journal_lists_bytes_max(l) + journal_list_max(l) * 8;
	/* Two neighbouring blocks contain more than fits into one, or they would be one block. */
	uint64_t bytes = frames_bytes <= at_once
				 ? round_up(heads + frames_bytes, BLOCK_ALIGN)
				 : frames_bytes + (1 + 2 * frames_bytes / at_once) * (heads + BLOCK_ALIGN);
	return bytes + more_blocks * round_up(heads, BLOCK_ALIGN);
}

bool journal_fits_in_slot(const struct log *l, uint64_t frames_bytes, unsigned more_blocks)
{
	const struct journal *j = &l->journal;
	uint64_t table = j->next_at == 0 && !j->open_block ? table_bytes(l->groups_count) : 0;
	return journal_end(j) + table + journal_blocks_bytes_max(l, frames_bytes, more_blocks) <= j->slot_bytes;
}

bool journal_fits_in_free_slot(const struct log *l, uint64_t frames_bytes, unsigned more_blocks)
{
	const uint64_t table =
		round_up(BLOCK_HEAD_BYTES + journal_lists_bytes_max(l) + table_bytes(l->groups_count + 1), BLOCK_ALIGN);
	return journal_free_slots(l) > 0 &&
	       table + journal_blocks_bytes_max(l, frames_bytes, more_blocks) <= l->journal.slot_bytes;
}

/* Returns how many bytes can be written into the rest of the current slot and `slots` further slots. */
static uint64_t journal_space(const struct log *l, uint64_t slots)
{
	const struct journal *j = &l->journal;
	uint64_t overhead = slot_overhead(l);
	return saturating_sub(j->slot_bytes, journal_end(j) + overhead) +
	       slots * saturating_sub(j->slot_bytes, overhead);
}

bool journal_has_space(const struct log *l, uint64_t bytes, uint32_t slots_kept)
{
	uint32_t free_slots = journal_free_slots(l);
	return free_slots >= slots_kept && bytes + BLOCK_ALIGN <= journal_space(l, free_slots - slots_kept);
}

bool journal_will_have_space(const struct log *l, uint64_t bytes, uint64_t use)
{
	const struct journal *j = &l->journal;
	return bytes + BLOCK_ALIGN <= journal_space(l, journal_free_slots(l) + saturating_sub(use + 1, j->oldest_use));
}

void journal_free_to(struct log *l, uint64_t use)
{
	struct journal *j = &l->journal;
	/* S4: the slot before the current one is never reused. Its table is needed if the current slot is damaged. */
	use = u64_min(use, saturating_sub(j->use, 2));
	if (use >= j->use) use = j->use - 1;
	if (use + 1 > j->oldest_use) {
		diag_add(l->diag, COUNTER_log_slots_freed, use + 1 - j->oldest_use);
		j->oldest_use = use + 1;
	}
}

uint64_t journal_last_use(const struct log *l)
{
	const struct journal *j = &l->journal;
	uint64_t table = round_up(BLOCK_HEAD_BYTES + table_bytes(l->groups_count), BLOCK_ALIGN);
	return journal_end(j) > table ? j->use : j->use - 1;
}
