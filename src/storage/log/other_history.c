/* SPDX-License-Identifier: Apache-2.0 */
/* other_history — a cluster whose disks were put back assigns the ids of groups a second time, and keeps the lost messages in
 * files (S31). */
#include "thebes/log_history.h"

#include "encryption/encryption.h"
#include "log_internal.h"

/* ---- ids of groups ---- */

enum err log_record_commit(struct log_group *g)
{
	ASSERT(!log_group_is_in_doubt(g) && !g->log->is_closing);
	const enum err e = log_admit(g->log, LOG_ADMIT_GROWS, entry_bytes(0));
	if (e != OK || g->log->is_dead) return e;
	struct entry_head h = {
		.kind = ENTRY_VOTE, .group = g->id, .index = g->vote, .term = g->term, .commit = g->commit_index
	};
	(void)journal_add(g->log, g, &h, SLICE_NULL);
	return OK;
}

struct deleted_group {
	uint64_t id, use; /* of the journal, with its GONE */
};

/* One more use covers a state store that is a checkpoint older (S13). */
static bool deleted_group_is_forgotten(const struct log *l, const struct deleted_group *d)
{
	return l->journal.oldest_use > d->use + 1;
}

void log_note_deleted_group(struct log *l, uint64_t id, uint64_t use)
{
	size_t forgotten = 0;
	while (forgotten < l->deleted_groups.count &&
		deleted_group_is_forgotten(l, &l->deleted_groups.items[forgotten]))
		forgotten++;
	array_remove(&l->deleted_groups, 0, forgotten);
	array_push(&l->deleted_groups, (struct deleted_group) { id, use });
	l->deleted_id_max = u64_max(l->deleted_id_max, id);
}

bool log_prepare_group_id(struct log *l, uint64_t id)
{
	bool is_free = true;
	if (id > l->deleted_id_max) return true;
	ARRAY_EACH (d, &l->deleted_groups) is_free &= d->id != id || deleted_group_is_forgotten(l, d);
	LIST_EACH (at, &l->checkpoints.pending_unlinks)
		is_free &= CONTAINER_OF(at, struct pending_unlink, link)->group != id;
	if (!is_free) log_checkpoint_now(l, NULL);
	return is_free;
}

/* ---- files ---- */

void log_file_job(struct log *l, struct io_job *job)
{
	ASSERT(!l->is_closing);
	log_job(l, IO_POOL_CHECKPOINT, job);
}

void log_file_job_done(struct log *l) { log_job_done(l); }

static void set_aside_note_name(void *arg, const char *name, bool is_dir)
{
	const char *suffix = strrchr(name, '.');
	if (!is_dir && suffix && strcmp(suffix, LOG_SET_ASIDE_SUFFIX) == 0) buf_append(arg, name, strlen(name) + 1);
}

/* Appends the names of the complete files, each with its NUL. */
static enum err set_aside_list(struct io *io, const char *dir, struct buf *names)
{
	struct buf folder = { 0 };
	buf_printf(&folder, "%s/" LOG_SET_ASIDE_FOLDER, dir);
	const enum err e = io_dir_list(io, buf_str(&folder), set_aside_note_name, names);
	buf_deinit(&folder);
	return e == ERR_NOT_FOUND ? OK : e;
}

unsigned log_set_aside_count(struct io *io, const char *dir)
{
	struct buf names = { 0 };
	unsigned count = 0;
	(void)set_aside_list(io, dir, &names);
	for (size_t i = 0; i < names.n; i++) count += names.p[i] == 0;
	buf_deinit(&names);
	return count;
}

static enum err set_aside_read_file(
	struct io *io, const char *dir, const char *name, void (*each)(void *arg, struct slice bytes), void *arg)
{
	struct buf path = { 0 };
	struct io_file *f = NULL;
	uint8_t *piece = mem_alloc(MIB);
	size_t got = MIB;
	buf_printf(&path, "%s/" LOG_SET_ASIDE_FOLDER "/%s", dir, name);
	enum err e = io_file_open(io, buf_str(&path), IO_OPEN_READ, &f);
	for (uint64_t at = 0; e == OK && got == MIB; at += got) {
		e = io_file_read(f, at, piece, MIB, &got);
		if (e == OK) each(arg, slice_of(piece, got));
	}
	io_file_close(f);
	mem_free(piece);
	buf_deinit(&path);
	return e;
}

enum err log_set_aside_read(
	struct io *io, const char *dir, const char *key, void (*each)(void *arg, struct slice bytes), void *arg)
{
	struct log *l = NEW(struct log); /* only holds the key */
	struct buf names = { 0 };
	int stale_copy;
	l->io = io;
	l->options.dir = dir;
	enum err e = identity_find(io, dir, &l->identity, &stale_copy);
	if (e == OK && l->identity.is_encrypted && !log_unlock(l, key)) e = ERR_DENIED;
	if (e == OK) e = set_aside_list(io, dir, &names);
	for (size_t at = 0; e == OK && at < names.n; at += strlen((const char *)names.p + at) + 1)
		e = set_aside_read_file(io, dir, (const char *)names.p + at, each, arg);
	if (l->encryption) io_layer_set(io, NULL);
	encryption_free(l->encryption);
	buf_deinit(&names);
	mem_free(l);
	return e;
}
