/* SPDX-License-Identifier: Apache-2.0 */
/* checkpoint — the worker's part of a checkpoint. It copies entries from the slots to segments and verifies them,
 * syncs the segments, and commits the state store, in this order (S13). It uses only the checkpoint and the files. */
#include "checkpoint/checkpoint.h"

enum { SINGLE_SYNCS_MAX = 8 };

struct segment_range checkpoint_range_join(struct segment_range a, struct segment_range b)
{
	if (!a.from || !b.from) return a.from ? a : b;
	return (struct segment_range) { u64_min(a.from, b.from), u64_max(a.to, b.to) };
}

static void checkpoint_range_add(struct segment_range *range, uint64_t index)
{
	*range = checkpoint_range_join(*range, (struct segment_range) { index, index });
}

/* ---- one group ---- */

struct slice entry_without(const struct seq_set *erase, struct entry_head *h, struct slice entry, struct buf *copy)
{
	struct slice body = slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes);
	if (h->kind != ENTRY_COMMAND || !entry_erasable(body, erase->items, erase->count)) return entry;
	struct buf plain = { 0 };
	buf_clear(copy);
	entry_append(h, batch_plain(NULL, body, &plain), copy);
	const bool any = entry_erase(h, copy->p, copy->n, erase->items, erase->count);
	ASSERT(any);

	if (batch_is_packed(body)) {
		buf_clear(&plain);
		buf_append(&plain, copy->p + ENTRY_HEAD_BYTES, h->body_bytes);
		buf_clear(copy);
		entry_append_packed(h, buf_slice(&plain), copy);
	}
	buf_deinit(&plain);
	return buf_slice(copy);
}

/* S26: the other replicas may have damage in other records of the same entry. Returns ERR_CORRUPT if no record is intact. */
static enum err entry_rescue(const struct fetch *f, const struct checkpoint_group *rg, const struct fetch_item *item,
	struct buf *copy, struct entry_head *h)
{
	buf_clear(copy);
	enum err e = fetch_copy_intact(f, &rg->place, item, copy);
	return e == OK ? entry_head_decode(buf_slice(copy), h) : e;
}

static enum err checkpoint_group_copy(struct checkpoint *r, struct checkpoint_group *rg, struct segment_writer *w)
{
	struct fetch f = { .io = r->job.io, .files = r->files, .slot_count = r->slot_count };
	struct buf erased = { 0 }, rescued = { 0 };
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < rg->copies.count; i++) {
		struct entry_head h;
		struct slice entry;
		const struct fetch_item *item = &rg->copies.items[i];
		/* Without a use, it is a damaged entry in a file of its own. */
		e = item->use ? fetch_entry(&f, rg->id, item, rg->copies.count - i, &h, &entry) : ERR_CORRUPT;
		if (e == ERR_CORRUPT) {
			/* Only this entry is damaged. No state may count it as checkpointed before the doubt is durable
			 * (S7). */
			r->has_found_damage |= !rg->is_in_doubt;
			checkpoint_range_add(&rg->damage.in_copies, item->index);
			array_push(&rg->damage.copies, *item);
			rg->meta.contiguous_from = u64_max(rg->meta.contiguous_from, item->index + 1);
			e = entry_rescue(&f, rg, item, &rescued, &h);
			entry = buf_slice(&rescued);
			if (!rg->is_in_doubt) buf_append_slice(&rg->damage.intact, entry);
		}
		if (e == ERR_CORRUPT) {
			e = OK;
			continue;
		}
		if (e == OK && rg->erase.count) entry = entry_without(&rg->erase, &h, entry, &erased);
		if (e == OK) e = segment_writer_add(w, &h, entry);
		rg->checkpointed_count++;
	}
	buf_deinit(&erased);
	buf_deinit(&rescued);
	buf_deinit(&f.bytes);
	return e;
}

static enum err checkpoint_group_fetch_unapplied(struct checkpoint *r, struct checkpoint_group *rg)
{
	struct fetch f = { .files = r->files, .slot_count = r->slot_count };
	enum err e = OK;
	for (uint32_t i = 0; e == OK && i < rg->unapplied.count; i++) {
		struct entry_head h;
		struct slice entry;
		const struct fetch_item *item = &rg->unapplied.items[i];
		e = fetch_entry(&f, rg->id, item, rg->unapplied.count - i, &h, &entry);
		if (e == ERR_CORRUPT) {
			checkpoint_range_add(&rg->damage.in_unapplied, item->index);
			e = OK;
			continue;
		}
		if (e == OK) buf_append_slice(&rg->moved, entry);
	}
	buf_deinit(&f.bytes);
	return e;
}

/* Verifies the state that an install received. If it is damaged, the group loses its state, and the checkpoint
 * continues. */
static enum err checkpoint_group_scan_state(struct io *io, struct checkpoint_group *rg)
{
	enum err e = install_scan_state(io, &rg->place, rg->state_bytes, rg->state_crc, &rg->file);
	if (e != ERR_CORRUPT && !segment_is_lost(e)) return e;
	rg->is_state_bad = true;
	group_meta_lose_state(&rg->meta);
	return OK;
}

static enum err checkpoint_group_rewrite(struct checkpoint *r, struct checkpoint_group *rg)
{
	rg->rewrite->place.pace = &r->pace;
	pace_work(&r->pace, LOG_WORK_COMPACTION);
	enum err e = rewrite_apply(r->job.io, rg->rewrite, &rg->meta.segments);
	pace_work(&r->pace, LOG_WORK_CHECKPOINT);
	return e;
}

/* Records the damage that the writer has found. Damage in more than one segment is reported without a survey. */
static enum err checkpoint_group_survey(struct checkpoint_group *rg, const struct segment_writer *w)
{
	const uint32_t at = segment_list_find(&w->list, w->bad.to);
	rg->damage.in_segment = w->bad;
	if (rg->is_in_doubt || at == w->list.count || w->list.rows[at].first_index > w->bad.from) return OK;
	return segment_survey(w->io, &rg->place, &w->list.rows[at], &rg->damage.survey);
}

static enum err checkpoint_group_run(struct checkpoint *r, struct checkpoint_group *rg)
{
	struct io *io = r->job.io;
	enum err e = OK;
	rg->place.pace = &r->pace;
	if (rg->needs_dir && rg->copies.count)
		e = r->syncs_tree ? segment_dir_make_unsynced(io, &rg->place) : segment_dir_make(io, &rg->place);
	if (e == OK && rg->is_installed) e = checkpoint_group_scan_state(io, rg);
	if (e == OK && rg->rewrite) e = checkpoint_group_rewrite(r, rg);
	if (e != OK) return e;
	struct segment_writer w;
	/* The list of segments must fit into one value of the state store, so a long list gets larger segments. */
	uint64_t bytes_max = r->segment_bytes_max << u64_min(rg->meta.segments.count / 4096, 16);
	segment_writer_init(&w, io, &rg->place, bytes_max, &rg->meta.segments);
	w.defers_sync = r->syncs_tree;
	if (rg->seals_tail) e = segment_writer_seal(&w);
	if (e == OK && rg->copies.count) e = checkpoint_group_copy(r, rg, &w);
	if (e == OK && rg->copies.count) e = segment_writer_sync(&w);
	if (e == OK && rg->seals_copies) e = segment_writer_seal(&w);
	if (e == OK && w.bad.from) e = checkpoint_group_survey(rg, &w);
	if (e == OK) segment_list_copy(&rg->list, &w.list);
	segment_writer_deinit(&w);
	return e == OK ? checkpoint_group_fetch_unapplied(r, rg) : e;
}

/* ---- the state store ---- */

static struct state_change checkpoint_group_change(struct checkpoint *r, struct checkpoint_group *rg)
{
	segment_list_deinit(&rg->meta.segments);
	segment_list_copy(&rg->meta.segments, &rg->list);
	group_meta_encode(&rg->meta, &rg->meta_bytes);
	return (struct state_change) {
		.group = rg->id,
		.drop = rg->is_installed,
		.meta = buf_slice(&rg->meta_bytes),
		.source = batch_file_source(&rg->file, r->job.io, r->encryption, rg->id),
		.batch = buf_slice(&rg->batch.ops),
	};
}

static enum err checkpoint_commit(struct checkpoint *r)
{
	uint32_t count = (uint32_t)(r->groups.count + r->drops.count);
	struct state_change *changes = mem_zalloc((count + 1) * sizeof *changes);
	for (uint32_t i = 0; i < r->groups.count; i++) changes[i] = checkpoint_group_change(r, r->groups.items[i]);
	for (uint32_t i = 0; i < r->drops.count; i++)
		changes[r->groups.count + i] = (struct state_change) { .group = r->drops.items[i], .drop = true };
	struct state_batch sealed = { 0 };
	encryption_seal_changes(r->encryption, changes, count, &sealed);
	struct state_commit commit = { changes, count, { .checkpoint = r->number }, &r->pace };
	enum err e = state_copy_commit(r->state_copy, r->job.io, r->state, &commit);
	r->head = commit.head;
	state_batch_deinit(&sealed);
	mem_free(changes);
	return e;
}

/* Writes and syncs the segments of all groups. For many files one sync of the file system is cheaper than a sync of each.
 * But the journal then waits for all unwritten data, also that of other programs. So only a hurried checkpoint uses it. */
static enum err checkpoint_write_segments(struct checkpoint *r)
{
	struct io *io = r->job.io;
	uint32_t files_left = 0;
	enum err e = OK;
	for (uint32_t i = 0; i < r->groups.count; i++) files_left += r->groups.items[i]->copies.count > 0;
	for (uint32_t i = 0; e == OK && i < r->groups.count; i++) {
		if (!r->syncs_tree && files_left > SINGLE_SYNCS_MAX && pace_is_hurried(&r->pace))
			r->syncs_tree = io_tree_watch(io, r->groups_dir) == OK;
		files_left -= r->groups.items[i]->copies.count > 0;
		e = checkpoint_group_run(r, r->groups.items[i]);
	}
	if (e != OK || !r->syncs_tree) return e;
	pace_work(&r->pace, LOG_WORK_TREE_SYNC);
	return io_tree_sync(io, r->groups_dir);
}

static void checkpoint_finish(struct checkpoint *r)
{
	/* S32: segments are written by path. The open state store must not refer to files in another folder. */
	if (r->result == OK && !file_watch_finds_store(r->log)) {
		r->result = ERR_NOT_FOUND;
		r->has_found_damage = false;
	}
	if (r->result == OK && r->has_found_damage) return; /* the loop judges it first */
	if (r->result == OK) {
		r->result = checkpoint_commit(r);
		r->is_state_failure = r->result != OK;
	}
	/* Captures may be large and take time to free, so the worker frees them, not the loop. */
	for (uint32_t i = 0; i < r->groups.count; i++) state_batch_deinit(&r->groups.items[i]->batch);
	state_spool_close(&r->spooling.spool);
}

void checkpoint_run(struct io_job *job)
{
	struct checkpoint *r = CONTAINER_OF(job, struct checkpoint, job);
	pace_work(&r->pace, LOG_WORK_CHECKPOINT);
	r->result = file_watch_finds_store(r->log) ? checkpoint_write_segments(r) : ERR_NOT_FOUND;
	checkpoint_finish(r);
}

void checkpoint_run_commit(struct io_job *job)
{
	struct checkpoint *r = CONTAINER_OF(job, struct checkpoint, job);
	pace_work(&r->pace, LOG_WORK_CHECKPOINT);
	checkpoint_finish(r);
}

/* ---- memory ---- */

void checkpoint_group_free(struct checkpoint_group *rg)
{
	array_deinit(&rg->copies);
	array_deinit(&rg->unapplied);
	state_batch_deinit(&rg->batch);
	group_meta_deinit(&rg->meta);
	segment_list_deinit(&rg->dropped);
	segment_list_deinit(&rg->list);
	buf_deinit(&rg->moved);
	buf_deinit(&rg->meta_bytes);
	batch_file_deinit(&rg->file);
	rewrite_plan_free(rg->rewrite);
	array_deinit(&rg->erase);
	array_deinit(&rg->damage.copies);
	buf_deinit(&rg->damage.intact);
	segment_survey_deinit(&rg->damage.survey);
	mem_free(rg);
}

void checkpoint_free(struct checkpoint *r)
{
	if (!r) return;
	for (uint32_t i = 0; i < r->groups.count; i++) checkpoint_group_free(r->groups.items[i]);
	state_spool_close(&r->spooling.spool);
	array_deinit(&r->groups);
	mem_free(r->files);
	mem_free(r->groups_dir);
	array_deinit(&r->drops);
	mem_free(r);
}
