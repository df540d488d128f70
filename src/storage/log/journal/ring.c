/* SPDX-License-Identifier: Apache-2.0 */
/* ring — adds slots to the journal at start if damaged groups occupy too many of them.
 *
 * Entries behind a gap in a damaged group stay in the journal until an operator accepts the loss (S6). Checkpoints
 * move these entries out of old slots (S12). When the entries fill half of the journal, nothing can move any more:
 * no checkpoint begins, and all other groups are refused. log_open then adds slots, once, and the undamaged
 * groups continue.
 *
 *   create journal/new-N ─> rename slots to journal/use-U ─> store the new count in the identity ─> final names
 *
 * The log is then opened again, and recover_ring gives the files their final names, according to the slot count in the
 * identity. This also works after a crash, or if there was no space for new slots. */
#include <stdio.h>
#include <stdlib.h>

#include "recovery/recover.h"

enum { RING_SPARE = 5 }; /* slots beyond those for the entries that cannot leave */

static const char *ring_new_path(const char *dir, uint32_t i, struct buf *out)
{
	buf_clear(out);
	buf_printf(out, "%s/new-%u", dir, i);
	return buf_str(out);
}

/* ---- final names ---- */

struct ring_names {
	ARRAY(uint64_t) uses;
	bool is_there[LOG_SLOTS_MAX]; /* by slot number */
	bool is_new[LOG_SLOTS_MAX];   /* by the N of journal/new-N */
};

static bool number_parse(const char *name, const char *prefix, uint64_t max, uint64_t *out)
{
	size_t n = strlen(prefix);
	if (strncmp(name, prefix, n) != 0 || name[n] < '0' || name[n] > '9') return false;
	char *end;
	*out = strtoull(name + n, &end, 10);
	return *end == '\0' && *out <= max;
}

static void ring_name(void *arg, const char *name, bool is_dir)
{
	struct ring_names *r = arg;
	uint64_t n;
	if (is_dir) return;
	if (number_parse(name, "use-", UINT32_MAX, &n) && n)
		array_push(&r->uses, n);
	else if (number_parse(name, "new-", LOG_SLOTS_MAX - 1, &n))
		r->is_new[n] = true;
	else if (number_parse(name, "", LOG_SLOTS_MAX - 1, &n))
		r->is_there[n] = true;
}

static void ring_move(struct ring_moves *m, const char *prefix, uint64_t number, uint32_t to)
{
	struct ring_move *move = array_add(m);
	(void)snprintf(move->from, sizeof move->from, "%s%llu", prefix, (unsigned long long)number);
	move->to = to;
}

enum err ring_plan(const struct log *l, struct ring_moves *out)
{
	const uint32_t count = l->identity.slot_count;
	struct ring_names r = { 0 };
	*out = (struct ring_moves) { 0 };
	enum err e = ok_if(io_dir_list(l->io, l->place.dir, ring_name, &r), ERR_NOT_FOUND);
	for (size_t i = 0; e == OK && i < r.uses.count; i++) {
		uint64_t use = r.uses.items[i];
		uint32_t k = (uint32_t)((use - 1) % count);
		ring_move(out, "use-", use, k);
		r.is_there[k] = true;
	}
	/* New slots get the numbers that are free. */
	for (uint32_t i = 0, k = 0; e == OK && i < LOG_SLOTS_MAX; i++) {
		if (!r.is_new[i]) continue;
		while (k < count && r.is_there[k]) k++;
		ring_move(out, "new-", i, k < count ? k++ : RING_DELETED);
	}
	array_deinit(&r.uses);
	return e;
}

static enum err ring_finish(const struct log *l)
{
	struct io *io = l->io;
	struct ring_moves moves;
	struct buf from = { 0 }, to = { 0 };
	enum err e = ring_plan(l, &moves);
	for (uint32_t i = 0; e == OK && i < moves.count; i++) {
		const struct ring_move *m = &moves.items[i];
		const char *path = journal_file_path(l, m->from, &from);
		e = m->to == RING_DELETED ? io_path_unlink(io, path)
					  : io_path_rename(io, path, journal_slot_path(l, m->to, &to));
	}
	if (e == OK && moves.count) e = io_dir_sync(io, l->place.dir);
	array_deinit(&moves);
	buf_deinit(&from);
	buf_deinit(&to);
	return e;
}

enum err recover_ring(struct recovery *s)
{
	return recovery_fail(
		s, ring_finish(s->log), "the journal, whose slots were being renamed, cannot be put in order");
}

/* ---- more slots ---- */

/* Returns the bytes of entries that no checkpoint can copy to segments: entries behind a gap, and entries of groups
 * whose state is lost. */
static uint64_t ring_held_bytes(const struct log *l)
{
	uint64_t bytes = 0;
	for (uint32_t i = 0; i < l->groups_count; i++) {
		const struct log_group *g = l->groups[i];
		bytes += g->doubt & DOUBT_STATE ? g->unapplied_bytes : g->after_gap_bytes;
	}
	return bytes;
}

uint32_t ring_wanted(const struct log *l)
{
	uint64_t held = ring_held_bytes(l), slot = l->identity.slot_bytes;
	if (held <= slot / 4) return l->identity.slot_count;
	uint64_t count = RING_SPARE + (2 * held + slot - 1) / slot;
	return (uint32_t)u64_max(l->identity.slot_count, u64_min(count, LOG_SLOTS_MAX));
}

static enum err slot_make(struct io *io, const char *path, uint64_t bytes)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(io, path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e == OK) e = io_file_allocate(f, 0, bytes);
	if (e == OK) e = io_file_sync(f);
	io_file_close(f);
	return e;
}

/* Renames each slot after its last use. The number of the use determines the final name for any slot count. */
static enum err ring_name_uses(const struct log *l)
{
	uint32_t count = l->identity.slot_count;
	uint64_t use = l->journal.use, lowest = use >= count ? use - count + 1 : 1;
	struct buf from = { 0 }, to = { 0 };
	char name[32];
	enum err e = OK;
	for (; e == OK && use >= lowest; use--) {
		(void)snprintf(name, sizeof name, "use-%llu", (unsigned long long)use);
		e = io_path_rename(l->io, journal_slot_path(l, (uint32_t)((use - 1) % count), &from),
			journal_file_path(l, name, &to));
	}
	if (e == OK) e = io_dir_sync(l->io, l->place.dir);
	buf_deinit(&from);
	buf_deinit(&to);
	return e;
}

enum err ring_grow(struct log *l, uint32_t count)
{
	struct identity i = l->identity;
	struct buf path = { 0 };
	enum err e = OK;
	for (uint32_t k = 0; e == OK && k < count - i.slot_count; k++)
		e = slot_make(l->io, ring_new_path(l->place.dir, k, &path), i.slot_bytes);
	buf_deinit(&path);
	if (e == OK) e = ring_name_uses(l);
	i.counter++;
	i.slot_count = count;
	return e == OK ? identity_store(l->io, l->options.dir, &i) : e;
}
