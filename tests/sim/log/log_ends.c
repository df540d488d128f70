/* SPDX-License-Identifier: Apache-2.0 */
/* log_ends — counts in which step a process ended and from which condition the next one started, to prove that the
 * histories cover the difficult cases. It reads the fields of the log and the disk. */
#include "sim/log/log_sim.h"
#include "checkpoint/checkpoint.h"
#include "sim/sim_store.h"

/* ---- in which step of a checkpoint ---- */

struct unsynced {
	struct world *w;
	bool is_there;
};

/* Does the disk hold less of the file than its cache? */
static void segment_compare(void *arg, const char *path, uint64_t bytes)
{
	struct unsynced *u = arg;
	const char *dot = strrchr(path, '.');
	size_t have = 0, safe = 0;
	struct buf cached = { 0 }, device = { 0 };
	if (u->is_there || bytes == 0 || !dot || strcmp(dot, ".seg") != 0) return;
	struct sim_node *n = u->w->node;
	enum err e = sim_disk_read(n, path, 0, buf_reserve(&cached, bytes), bytes, false, &have);
	if (e == OK) e = sim_disk_read(n, path, 0, buf_reserve(&device, bytes), bytes, true, &safe);
	u->is_there = e != OK || have != safe || memcmp(cached.p, device.p, have) != 0;
	buf_deinit(&cached);
	buf_deinit(&device);
}

static bool segments_are_unsynced(struct world *w)
{
	struct unsynced u = { .w = w };
	sim_disk_each(w->node, "/store/groups", segment_compare, &u);
	return u.is_there;
}

/* Returns true if a power loss can no longer destroy the block in flight. It is not acknowledged yet. */
static bool in_flight_is_safe(const struct actor *a)
{
	const struct block *b = a->log->journal.in_flight;
	char path[64];
	size_t got = 0;
	if (!b) return false;
	struct buf device = { 0 };
	slot_path(a->world, (uint32_t)((b->use - 1) % a->log->journal.slot_count), path, sizeof path);
	enum err e =
		sim_store_read(a->world->node, path, b->offset, buf_reserve(&device, b->bytes), b->bytes, true, &got);
	bool is_safe = e == OK && got == b->bytes && memcmp(device.p, b->p, b->bytes) == 0;
	buf_deinit(&device);
	return is_safe;
}

static const char *work_step(const struct actor *a)
{
	const struct log *l = a->log;
	const struct checkpoint *r = l->checkpoints.checkpoint;
	struct state_head head = { 0 };
	if (l->state->ops->head(l->state, &head) == OK && head.checkpoint == r->number)
		return "crash in a checkpoint: state committed, CHECKPOINT not durable";
	/* checkpoint.c: the head is filled in when all segments are synced. */
	if (r->head.checkpoint == r->number) return "crash in a checkpoint: segments synced, state not committed";
	return segments_are_unsynced(a->world) ? "crash in a checkpoint: segments written, not synced"
					       : "crash in a checkpoint: before a segment is written";
}

static const char *checkpoint_step(const struct actor *a)
{
	const struct checkpoints *t = &a->log->checkpoints;
	switch (t->phase) {
	case CHECKPOINT_IDLE: return "crash outside of a checkpoint";
	case CHECKPOINT_EXAMINE: return "crash in a checkpoint: asking";
	case CHECKPOINT_SYNC: return "crash in a checkpoint: waiting for the journal";
	case CHECKPOINT_WORK: return work_step(a);
	case CHECKPOINT_RECORD: break;
	}
	const struct block *b = a->log->journal.in_flight;
	return b && b->flags & BLOCK_CHECKPOINT && in_flight_is_safe(a)
		       ? "crash in a checkpoint: CHECKPOINT durable, slots not free"
		       : "crash in a checkpoint: state committed, CHECKPOINT not durable";
}

/* ---- a table under way ---- */

static void table_note(struct actor *a)
{
	const struct block *b = a->log->journal.in_flight;
	struct flown_table *f = &a->world->table;
	if (!b || !(b->flags & BLOCK_TABLE)) return;
	buf_clear(&f->bytes);
	buf_append(&f->bytes, b->p, b->bytes);
	f->slot = (uint32_t)((b->use - 1) % a->log->journal.slot_count);
}

/* How much of the table that flew when the process ended has arrived? */
static void table_look(struct world *w)
{
	struct flown_table *f = &w->table;
	enum { SECTOR = 512 };
	char path[64];
	size_t got = 0, same = 0, all = 0;
	if (f->bytes.n == 0) return;
	struct buf now = { 0 };
	slot_path(w, f->slot, path, sizeof path);
	enum err e = sim_disk_read(w->node, path, 0, buf_reserve(&now, f->bytes.n), f->bytes.n, false, &got);
	for (size_t at = 0; e == OK && at + SECTOR <= got; at += SECTOR, all++)
		same += memcmp(now.p + at, f->bytes.p + at, SECTOR) == 0;
	if (same && same < all) world_count(w, "torn table");
	buf_deinit(&now);
	buf_clear(&f->bytes);
}

/* ---- public functions ---- */

void ends_count(struct actor *a)
{
	struct world *w = a->world;
	if (a->is_over) return;
	world_count(w, checkpoint_step(a));
	for (unsigned i = 0; i < w->groups_count; i++)
		if (a->owners[i].refill) world_count(w, "crash in an install");
	if (a->log->state_copy.is_busy && a->log->state_copy.kind != STATE_JOB_ATTACH)
		world_count(w, "crash while a state file shrinks");
	table_note(a);
}

void ends_boot(struct world *w) { table_look(w); }

void ends_truncate(struct owner *o, uint64_t from)
{
	struct world *w = o->actor->world;
	const struct log_group *g = o->g;
	const struct journal *j = &o->actor->log->journal;
	struct trunc_place *t = &w->trunc[o->at];
	if (from > g->last_index || from < g->locations.first) return;
	uint64_t use = locations_at(&g->locations, from)->use;
	/* The record may yet open the next slot; then it is one more. */
	if (use == 0 || use >= j->use) return;
	world_count(w, "log truncate across a slot");
	*t = (struct trunc_place) { use, j->use };
}

void ends_start(struct actor *a)
{
	struct world *w = a->world;
	const struct checkpoints *t = &a->log->checkpoints;
	if (t->stored_checkpoint < t->recorded.checkpoint) world_count(w, "start with the state one back");
	for (unsigned i = 0; i < w->groups_count; i++) {
		struct trunc_place *p = &w->trunc[i];
		if (!p->entry_use) continue;
		if (t->checkpointed_use >= p->entry_use || !log_group_find(a->log, w->groups[i].id))
			*p = (struct trunc_place) { 0 };
		else if (p->trunc_use <= a->log->journal.use)
			world_count(w, "start over a truncation across a slot");
	}
}
