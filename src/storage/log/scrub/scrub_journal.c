/* SPDX-License-Identifier: Apache-2.0 */
/* scrub_journal — verifies the slots that a start would read. A quiet server keeps messages there for months.
 *
 *   blocks ──all intact──> done
 *      └──damage──> the entries of each group ─┬─ one that is needed is damaged ─> its group is in doubt
 *                                              └─ else checkpoints, until the damaged slot is free
 *
 * Nothing records where a slot's last block ends. The number of the first block in the next slot shows whether a head that
 * cannot be read was that end. */
#include "scrub/scrub.h"
#include "segments/segment_file.h"

enum { ITEM_COST_BYTES = 4096 };                               /* an entry costs at least a sector */
enum { FREEING_CHECKPOINTS_MAX = 4, FREEING_WAITS_MAX = 300 }; /* a full disk must not hold up the pass */

static void journal_job_prepare(struct scrub *s)
{
	struct scrub_journal *j = &s->journal;
	mem_free(j->files);
	j->files = fetch_files(s->log);
	j->slot_count = s->log->journal.slot_count;
}

/* ---- blocks ---- */

/* ERR_NOT_FOUND: there is no head of this use at the offset. */
static enum err block_verify(struct scrub_journal *j, struct io_file *file, struct buf *bytes, struct block_head *h)
{
	buf_clear(bytes);
	enum err e = segment_file_read(file, j->offset, buf_reserve(bytes, BLOCK_ALIGN), BLOCK_ALIGN);
	if (e == OK) e = block_head_decode(&j->key, j->offset, bytes->p, h);
	if (e != OK) return e == ERR_CORRUPT ? ERR_NOT_FOUND : e;
	uint64_t n = block_bytes(h);
	if (n > j->end_offset - j->offset) return ERR_CORRUPT;
	bytes->n = BLOCK_ALIGN;
	if (n > BLOCK_ALIGN)
		e = segment_file_read(
			file, j->offset + BLOCK_ALIGN, buf_reserve(bytes, n - BLOCK_ALIGN), n - BLOCK_ALIGN);
	if (e != OK) return e;
	const uint8_t *body = bytes->p + BLOCK_HEAD_BYTES;
	uint32_t seed = block_seed(&j->key, j->offset);
	size_t lists_bytes = (size_t)block_list_bytes(h->groups_count) + block_list_bytes(h->previous_count);
	bool is_intact = crc32c(seed, body, h->body_bytes) == h->crc_body &&
			 crc32c(seed, body + h->body_bytes, lists_bytes) == h->crc_lists;
	return is_intact ? OK : ERR_CORRUPT;
}

static void blocks_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	struct scrub_journal *j = &s->journal;
	struct io_file *file = j->files[(j->use - 1) % j->slot_count];
	struct buf bytes = { 0 };
	struct block_head h;
	enum err e = j->offset == 0 ? io_file_drop_cache(file) : OK;
	while (e == OK && j->offset < j->end_offset && s->job_bytes < s->slice_bytes) {
		if ((e = block_verify(j, file, &bytes, &h)) != OK) break;
		j->lacks_blocks |= j->number && h.number != j->number;
		j->number = h.number + 1;
		j->offset += block_bytes(&h);
		s->job_bytes += block_bytes(&h);
	}
	j->is_damaged = e == ERR_CORRUPT;
	j->is_at_end = e == ERR_NOT_FOUND || j->offset >= j->end_offset;
	if (e != ERR_CORRUPT && e != ERR_NOT_FOUND) s->job_result = e;
	buf_deinit(&bytes);
}

static uint64_t journal_last_verified_use(const struct scrub *s)
{
	return (s->journal.end_pos - 1) / s->log->journal.slot_bytes;
}

static void blocks_take(struct scrub *s)
{
	struct scrub_journal *j = &s->journal;
	bool ends_early = j->is_at_end &&
			  (j->offset == 0 || (j->use == journal_last_verified_use(s) && j->offset < j->end_offset));
	uint64_t use = j->is_damaged || ends_early ? j->use : j->lacks_blocks ? j->use - 1 : 0;
	j->lacks_blocks = false;
	/* A slot that became free meanwhile may have been overwritten. */
	if (use && use >= s->log->journal.oldest_use) j->damaged_use = use;
	if (!j->is_at_end) return;
	j->use++;
	j->offset = 0;
}

enum scrub_step scrub_blocks_step(struct scrub *s)
{
	struct log *l = s->log;
	struct scrub_journal *j = &s->journal;
	if (!j->end_pos) j->end_pos = l->journal.durable_pos;
	if (j->damaged_use < l->journal.oldest_use) j->damaged_use = 0; /* the slot became free meanwhile */
	if (!j->end_pos || j->damaged_use || log_has_bug(l, FAULT_bug_s27_journal_skipped)) return SCRUB_PHASE_ENDS;
	if (j->use < u64_max(l->journal.oldest_use, 1)) {
		j->use = u64_max(l->journal.oldest_use, 1);
		j->offset = j->number = 0;
	}
	if (j->use > journal_last_verified_use(s)) return SCRUB_PHASE_ENDS;
	j->key = journal_key(l, j->use);
	j->end_offset = u64_min(l->journal.slot_bytes, j->end_pos - journal_pos(l, j->use, 0));
	journal_job_prepare(s);
	return scrub_submit(s, blocks_run, blocks_take);
}

/* ---- entries ---- */

static void scrub_entries_run(struct io_job *job)
{
	struct scrub *s = CONTAINER_OF(job, struct scrub, job);
	struct scrub_journal *j = &s->journal;
	struct fetch f = { .files = j->files, .slot_count = j->slot_count };
	const struct segment_place place = { .group = j->group };
	uint32_t damaged_count = 0;
	buf_clear(&j->intact);
	for (uint32_t i = 0; i < j->fetches.count && s->job_result == OK; i++) {
		struct entry_head h;
		struct slice entry;
		enum err e = fetch_entry(&f, j->group, &j->fetches.items[i], j->fetches.count - i, &h, &entry);
		s->job_bytes += entry_bytes(j->fetches.items[i].body_bytes);
		if (e == ERR_CORRUPT) {
			e = fetch_copy_intact(&f, &place, &j->fetches.items[i], &j->intact);
			j->fetches.items[damaged_count++] = j->fetches.items[i];
		}
		if (e != ERR_CORRUPT) s->job_result = e;
	}
	j->fetches.count = damaged_count;
	buf_deinit(&f.bytes);
}

/* Returns the location of the entry, unless it has left the place that was read. */
static const struct entry_location *item_location(const struct log_group *g, const struct fetch_item *item)
{
	if (item->index <= g->checkpointed_index || item->index > g->last_index) return NULL;
	const struct entry_location *location = locations_at(&g->locations, item->index);
	return location->use == item->use && location->offset_div8 == item->offset_div8 ? location : NULL;
}

static void entries_take(struct scrub *s)
{
	struct scrub_journal *j = &s->journal;
	for (uint32_t i = 0; i < j->fetches.count; i++) {
		struct log_group *g = log_group_find(s->log, j->group);
		uint64_t index = j->fetches.items[i].index;
		const struct entry_location *location =
			g && scrub_can_judge(g) ? item_location(g, &j->fetches.items[i]) : NULL;
		if (!location || damage_in_journal_is_dead(g, index, buf_slice(&j->intact))) continue;
		j->has_damaged_entry = true;
		scrub_doubt(s, g, (struct segment_range) { index, index }, "the journal");
	}
}

/* Adds the next entries of the group to the job. */
static void entries_plan(struct scrub *s, const struct log_group *g)
{
	struct scrub_journal *j = &s->journal;
	uint64_t cost = 0;
	if (!j->group_last) j->group_last = g->durable_index;
	j->index = u64_max(j->index, g->checkpointed_index);
	while (j->index < u64_min(j->group_last, g->durable_index) && cost < s->slice_bytes) {
		const struct entry_location *location = locations_at(&g->locations, ++j->index);
		if (!location->use) continue;
		fetch_items_push(&j->fetches, j->index, location);
		cost += u64_max(location_bytes(location), ITEM_COST_BYTES);
	}
}

/* A slot is free after the checkpoint that follows the one that copies it, and when two more have begun (S4, S13). */
static enum scrub_step slot_free_step(struct scrub *s)
{
	struct scrub_journal *j = &s->journal;
	if (j->waits++ == FREEING_WAITS_MAX) return SCRUB_PHASE_ENDS;
	if (checkpoints_is_busy(s->log)) return SCRUB_WAITS;
	if (j->checkpoints++ == FREEING_CHECKPOINTS_MAX) return SCRUB_PHASE_ENDS;
	log_checkpoint_now(s->log, NULL);
	return SCRUB_WAITS;
}

enum scrub_step scrub_entries_step(struct scrub *s)
{
	struct log *l = s->log;
	struct scrub_journal *j = &s->journal;
	if (!j->damaged_use || j->damaged_use < l->journal.oldest_use) return SCRUB_PHASE_ENDS;
	if (j->has_read_entries) return slot_free_step(s);
	j->fetches.count = 0;
	for (const struct log_group *g; (g = log_group_after(l, saturating_sub(j->group, 1))) != NULL; j->group++) {
		if (g->id != j->group) j->index = j->group_last = 0;
		j->group = g->id;
		if (scrub_can_judge(g)) entries_plan(s, g);
		if (j->fetches.count) {
			journal_job_prepare(s);
			return scrub_submit(s, scrub_entries_run, entries_take);
		}
		j->index = j->group_last = 0;
	}
	/* After damage to an entry, the repair or recovery of its group requests the checkpoint. */
	j->has_read_entries = true;
	if (!j->has_damaged_entry &&
		scrub_report(s, "Checkpoints make the slot unnecessary, nothing is lost",
			"slot %llu of the journal is %s",
			(unsigned long long)((j->damaged_use - 1) % l->journal.slot_count),
			j->damaged_use == s->files.missing_use ? "missing, but the server still has it open"
							       : "damaged outside of the messages that are stored"))
		return slot_free_step(s);
	return SCRUB_PHASE_ENDS;
}
