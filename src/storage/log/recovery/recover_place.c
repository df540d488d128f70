/* SPDX-License-Identifier: Apache-2.0 */
/* recover_place — makes sure that a start uses the journal of its own store, and the newest one (S28).
 *
 * An absent journal looks like lost slots, and an older one like a journal that ends earlier. With two devices both are
 * usually a missing mount or a wrong setting, so the start is refused before it writes to either directory.
 *
 *   recover_place: folder found, locked, verified ─> state store compared ─> recover_place_commit: the identity
 *        ─> records of the start ─> recover_place_finish: markers removed, journal-place written
 *
 * The file `birth` in the folder means that nothing in the folder was ever acknowledged. Only such a folder is emptied. */
#include "recovery/recover.h"
#include "thebes/store_file.h"

#define UNCHANGED ". Nothing was changed. "
#define SEE_LOST "docs/operate/storage.md#a-lost-journal"

/* ---- the content of a folder ---- */

struct folder {
	bool exists, has_journal, is_unfinished;
	unsigned file_count; /* of the journal */
	struct buf *names;   /* borrowed, may be NULL: receives the journal's files, NUL-terminated */
};

static void folder_note(void *arg, const char *name, bool is_dir)
{
	struct folder *f = arg;
	const struct slice s = slice_of_str(name);
	bool is_slot = (s.n == 2 && strspn(name, "0123456789") == 2) || slice_has_prefix(s, SLICE("use-")) ||
		       slice_has_prefix(s, SLICE("new-"));
	if (is_dir) return;
	f->is_unfinished |= strcmp(name, "birth") == 0;
	if (!is_slot && strcmp(name, "current") != 0) return;
	f->has_journal = true;
	f->file_count++;
	if (f->names) buf_append(f->names, name, s.n + 1);
}

static enum err folder_read(struct recovery *s, const char *dir, struct folder *f)
{
	enum err e = io_dir_list(s->io, dir, folder_note, f);
	f->exists = e == OK;
	if (e == ERR_INVALID) return recovery_fail(s, e, "%s is not a directory, and the journal needs one", dir);
	return recovery_fail(s, ok_if(e, ERR_NOT_FOUND), "%s cannot be read: %s", dir, err_text(e));
}

/* The directory of the setting is never created: its absence is the sign of a device that is not mounted. */
static enum err root_require(struct recovery *s)
{
	const struct journal_place *p = &s->log->place;
	struct folder root = { 0 };
	enum err e = folder_read(s, p->root, &root);
	if (e != OK || root.exists) return e;
	return recovery_fail(s, ERR_INVALID,
		"the directory %s for its journal does not exist" UNCHANGED
		"Mount its device, create it, or correct journal.dir",
		p->root);
}

static enum err folder_lock(struct recovery *s)
{
	struct journal_place *p = &s->log->place;
	if (!p->is_apart || p->lock) return OK;
	const unsigned flags = IO_OPEN_LOCK | (s->place.only_reads ? IO_OPEN_READ : IO_OPEN_WRITE | IO_OPEN_CREATE);
	enum err e = io_file_open(s->io, recovery_journal_path(s, "lock"), flags, &p->lock);
	if (e == ERR_NOT_FOUND && s->place.only_reads) return OK;
	if (e == ERR_LOCKED)
		return recovery_fail(s, e,
			"the journal in %s is in use by another process" UNCHANGED
			"Stop that process, or give each server a journal.dir of its own",
			p->dir);
	return recovery_fail(s, e, "the journal in %s cannot be locked: %s", p->dir, err_text(e));
}

/* Makes the folder empty and marks it with `birth`. ERR_EXISTS, without a message: it contains a journal. */
static enum err folder_claim(struct recovery *s)
{
	const struct journal_place *p = &s->log->place;
	struct buf names = { 0 };
	struct folder f = { .names = &names };
	struct io_file *birth = NULL;
	enum err e = ok_if(io_dir_make(s->io, p->dir), ERR_EXISTS);
	if (e == OK) e = folder_lock(s);
	if (e == OK) e = folder_read(s, p->dir, &f);
	if (e == OK && f.has_journal && !f.is_unfinished) e = ERR_EXISTS;
	if (e == OK) e = io_file_open(s->io, recovery_journal_path(s, "birth"), IO_OPEN_WRITE | IO_OPEN_CREATE, &birth);
	if (e == OK) e = io_file_sync(birth);
	io_file_close(birth);
	if (e == OK) e = io_dir_sync(s->io, p->dir);
	for (size_t at = 0; e == OK && at < names.n; at += strlen((char *)names.p + at) + 1)
		e = io_path_unlink(s->io, recovery_journal_path(s, (char *)names.p + at));
	if (e == OK) e = io_dir_sync(s->io, p->root);
	buf_deinit(&names);
	return e == ERR_EXISTS ? e : recovery_fail(s, e, "the journal cannot be made in %s: %s", p->dir, err_text(e));
}

enum err recover_place_create(struct recovery *s)
{
	const struct journal_place *p = &s->log->place;
	if (!p->is_apart) return OK;
	enum err e = root_require(s);
	if (e == OK) e = folder_claim(s);
	if (e != ERR_EXISTS) return e;
	return recovery_fail(s, ERR_INVALID,
		"is empty, but %s contains a journal" UNCHANGED
		"Mount the store's device, or correct store_dir or journal.dir. For a new store, remove that folder",
		p->dir);
}

/* ---- the journal belongs to this store, and is its newest ---- */

/* A read-only view of the journal, before the start creates or renames any of its files. */
struct probe {
	struct log log;
	struct replay replay;
	bool is_incomplete; /* a slot is missing or short */
};

static enum err probe_open_slot(struct recovery *s, struct probe *p, const struct ring_moves *moves, uint32_t k)
{
	struct io_file **file = &p->log.journal.slots[k].file;
	struct slot_state *state = &p->replay.slots[k];
	const char *path = recovery_slot_path(s, k);
	for (uint32_t i = 0; i < moves->count; i++)
		if (moves->items[i].to == k) path = recovery_journal_path(s, moves->items[i].from);
	enum err e = io_file_open(s->io, path, IO_OPEN_READ, file);
	state->is_missing = e == ERR_NOT_FOUND;
	if (e == OK) e = io_file_size(*file, &state->bytes);
	if (e == OK) e = io_file_data_end(*file, &state->data_end);
	state->is_short = e == OK && state->bytes < p->log.journal.slot_bytes;
	p->is_incomplete |= state->is_missing || state->is_short;
	return ok_if(e, ERR_NOT_FOUND);
}

static enum err probe_open(struct recovery *s, struct probe *p)
{
	const struct log *l = s->log;
	struct ring_moves moves;
	struct io_file *summary = NULL;
	p->log.io = l->io;
	p->log.diag = l->diag;
	p->log.identity = l->identity;
	p->log.options.entry_bytes_max = l->identity.slot_bytes / 4;
	memcpy(p->log.key.secret, l->identity.secret, sizeof p->log.key.secret);
	journal_init(&p->log);
	p->replay.log = &p->log;
	p->replay.slots = mem_zalloc(l->identity.slot_count * sizeof *p->replay.slots);
	enum err e = ring_plan(l, &moves);
	for (uint32_t k = 0; e == OK && k < l->identity.slot_count; k++) e = probe_open_slot(s, p, &moves, k);
	array_deinit(&moves);
	if (e == OK) {
		e = io_file_open(s->io, recovery_journal_path(s, "current"), IO_OPEN_READ, &summary);
		if (e == OK) e = summary_read(&p->log.key, summary, &p->replay.summary);
		if (segment_is_lost(e)) e = OK;
	}
	io_file_close(summary);
	return e == OK ? replay_scan(&p->replay) : e;
}

static enum err probe_judge(struct recovery *s, struct probe *p)
{
	const char *dir = s->log->place.dir;
	struct replay *r = &p->replay;
	/* The checksums of blocks and of the slot summary are seeded with the store's secret (S3). */
	if (!r->newest && !r->summary.use)
		return recovery_fail(s, ERR_INVALID,
			"the journal in %s belongs to another store, or cannot be read at all" UNCHANGED
			"Correct journal.dir or store_dir. If this store's journal is lost, see " SEE_LOST,
			dir);
	if (p->is_incomplete && s->place.has_moved)
		return recovery_fail(s, ERR_INVALID,
			"the journal has moved to %s, and files of it are missing or too short" UNCHANGED
			"Complete the move",
			dir);
	/* Damage to the last block counts as a torn end, as it does for a journal in the store. */
	bool is_behind = s->place.block > 1 && !replay_has_block(r, s->place.block - 1);
	s->replay.lacks_blocks = is_behind;
	if (r->error != OK || !is_behind || replay_end_is_damaged(r)) return r->error;
	return recovery_fail(s, ERR_INVALID,
		"the journal in %s is an older copy, or has lost its end: it lacks block %llu" UNCHANGED
		"Put the newest journal there. If that is lost, see " SEE_LOST,
		dir, (unsigned long long)s->place.block);
}

static enum err folder_verify(struct recovery *s)
{
	struct probe *p = NEW(struct probe);
	enum err e = probe_open(s, p);
	if (e == OK) e = probe_judge(s, p);
	e = recovery_fail(s, e, "the journal in %s cannot be read: %s", s->log->place.dir,
		p->replay.why[0] ? p->replay.why : err_text(e));
	replay_deinit(&p->replay);
	journal_deinit(&p->log);
	mem_free(p);
	return e;
}

/* ---- which folder ---- */

/* Returns true if the store's own folder is a link to the locked one, or a second mount of it. */
static bool folder_is_also_inside(struct recovery *s)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(s->io, recovery_path(s, JOURNAL_FOLDER "/lock"), IO_OPEN_READ | IO_OPEN_LOCK, &f);
	io_file_close(f);
	return e == ERR_LOCKED;
}

static enum err refuse_inside(struct recovery *s, const struct folder *inside, const struct folder *apart)
{
	const struct log *l = s->log;
	const bool was_apart = l->identity.has_journal_apart;
	if (!apart->has_journal)
		return recovery_fail(s, ERR_INVALID,
			"journal.dir is set, but the journal is in the store" UNCHANGED
			"Remove the setting, or move the journal: mv %s/" JOURNAL_FOLDER " %s/",
			s->dir, l->place.root);
	/* Between two devices, mv copies all files and then deletes the originals. */
	if (was_apart ? apart->file_count < inside->file_count : inside->file_count < apart->file_count)
		return recovery_fail(s, ERR_INVALID,
			"has a folder " JOURNAL_FOLDER ", and %s contains a journal too" UNCHANGED
			"The one %s the store lacks files. If a move was interrupted, keep the one %s the store, %s",
			l->place.dir, was_apart ? "outside" : "in", was_apart ? "in" : "outside",
			was_apart ? "move the other one away, and remove journal.dir" : "and move the other one away");
	return recovery_fail(s, ERR_INVALID,
		"has a folder " JOURNAL_FOLDER ", and %s contains a journal too" UNCHANGED
		"The last start used %s. Put that one at %s, and move the other one away",
		l->place.dir, was_apart ? "one outside the store" : "the one in the store", l->place.dir);
}

static enum err refuse_absent(struct recovery *s, struct buf *last_root)
{
	const struct log *l = s->log;
	const struct journal_place *p = &l->place;
	if (l->identity.has_journal_apart && !p->is_apart && l->options.journal_flag)
		return recovery_fail(s, ERR_INVALID,
			"has its journal in %s" UNCHANGED "Name the journal of this very store with %s",
			last_root->n ? buf_str(last_root) : "another directory", l->options.journal_flag);
	if (p->is_apart && l->options.journal_flag)
		return recovery_fail(s, ERR_INVALID,
			"its journal is not in %s" UNCHANGED
			"Give %s the directory that contains the folder " JOURNAL_FOLDER ", as journal.dir does",
			p->dir, l->options.journal_flag);
	if (l->identity.has_journal_apart && s->place.has_moved)
		return recovery_fail(s, ERR_INVALID,
			"had its journal in %s, and there is none in %s" UNCHANGED
			"Set journal.dir as it was, or move the folder " JOURNAL_FOLDER
			". If it is lost, see " SEE_LOST,
			last_root->n ? buf_str(last_root) : "another directory", p->root);
	return recovery_fail(s, ERR_INVALID, "its journal is not in %s" UNCHANGED "%s. If it is lost, see " SEE_LOST,
		p->dir,
		p->is_apart ? "Mount its device, or correct journal.dir" : "If you have moved it, set journal.dir");
}

static enum err place_find(struct recovery *s, struct buf *last_root)
{
	struct log *l = s->log;
	const struct journal_place *p = &l->place;
	const bool was_apart = l->identity.has_journal_apart;
	struct folder inside = { 0 }, apart = { 0 };
	enum err e = folder_read(s, recovery_path(s, JOURNAL_FOLDER), &inside);
	if (e != OK) return e;
	if (l->options.finds_journal && last_root->n && !inside.has_journal) journal_place_set(l, buf_str(last_root));
	s->place.has_moved = was_apart != p->is_apart || (last_root->n && !slice_eq_str(buf_slice(last_root), p->root));
	if (p->is_apart) e = root_require(s);
	if (e == OK && p->is_apart) e = folder_read(s, p->dir, &apart);
	if (e == OK && apart.exists) e = folder_lock(s);
	if (e != OK) return e;
	if (p->is_apart && inside.has_journal && !inside.is_unfinished && !folder_is_also_inside(s))
		return refuse_inside(s, &inside, &apart);
	const struct folder *f = p->is_apart ? &apart : &inside;
	s->place.is_unfinished = f->is_unfinished;
	s->place.begins_anew = s->place.is_given_up && (!f->has_journal || f->is_unfinished);
	if (s->place.begins_anew) return OK;
	if (!f->has_journal) return refuse_absent(s, last_root);
	return was_apart || p->is_apart ? folder_verify(s) : OK;
}

enum err recover_place(struct recovery *s)
{
	struct buf last_root = { 0 };
	enum err e = s->log->identity.has_journal_apart ? journal_place_read(s->log, &s->place.block, &last_root) : OK;
	/* Without the file, only an older copy of the journal passes unnoticed. The start writes it again. */
	if (e == ERR_NOT_FOUND || e == ERR_CORRUPT || e == ERR_IO) e = OK;
	e = recovery_fail(s, e, JOURNAL_PLACE_FILE " cannot be read: %s", err_text(e));
	if (e == OK) e = place_find(s, &last_root);
	buf_deinit(&last_root);
	return e;
}

enum err recover_place_refuse_state(struct recovery *s, uint64_t checkpoint)
{
	const uint64_t named = s->replay.checkpoint_record.checkpoint;
	if (!s->place.block && !s->place.has_moved) return OK;
	return recovery_fail(s, ERR_INVALID,
		"has checkpoint %llu, and the journal in %s has %s%llu: %s is an older copy" UNCHANGED
		"Put the newest one back. If that is lost, see " SEE_LOST,
		(unsigned long long)checkpoint, s->log->place.dir, checkpoint == named ? "another checkpoint " : "",
		(unsigned long long)named, checkpoint > named ? "the journal" : "the store");
}

/* ---- the start is accepted ---- */

enum err recover_place_forget(struct recovery *s)
{
	if (!s->place.block) return OK;
	s->place.block = 0;
	enum err e = store_file_remove(s->io, s->dir, JOURNAL_PLACE_FILE);
	return recovery_fail(s, e, JOURNAL_PLACE_FILE " cannot be removed: %s", err_text(e));
}

/* The missing slots of the empty journal put all groups in doubt. With a new secret no start accepts the old journal
 * again, which lacks the votes and entries from now on. */
enum err recover_place_replace(struct recovery *s)
{
	struct log *l = s->log;
	if (!s->place.begins_anew) return OK;
	enum err e = folder_claim(s);
	if (e == OK) e = recover_place_forget(s);
	if (e != OK) return e;
	diag_line(l->diag, DIAG_ERROR,
		"log store %s: the journal is given up, and a new one begins in %s: every stream is in doubt", s->dir,
		l->place.dir);
	s->place.is_unfinished = true;
	s->place.has_moved = false;
	l->identity.counter++;
	io_random(s->io, l->identity.secret, sizeof l->identity.secret);
	memcpy(l->key.secret, l->identity.secret, sizeof l->key.secret);
	e = identity_store(s->io, s->dir, &l->identity);
	return recovery_fail(s, e, "the identity cannot be written: %s", err_text(e));
}

enum err recover_place_commit(struct recovery *s)
{
	struct log *l = s->log;
	/* After damage the journal continues with lower numbers, which must not look like an older copy. */
	enum err e = l->journal.durable_number < s->place.block ? recover_place_forget(s) : OK;
	if (e == OK && l->identity.has_journal_apart != l->place.is_apart) {
		l->identity.counter++;
		l->identity.has_journal_apart = l->place.is_apart;
		e = identity_store(s->io, s->dir, &l->identity);
		if (e == OK) e = store_file_remove(s->io, s->dir, JOURNAL_PLACE_FILE);
	}
	if (e == OK && s->place.has_moved)
		diag_line(l->diag, DIAG_INFO, "log store %s: the journal has moved to %s", s->dir, l->place.dir);
	return recovery_fail(s, e, "the place of the journal cannot be stored: %s", err_text(e));
}

/* Two file systems practically never have the same size and the same free space. Another writer may come between the
 * two queries, so they are repeated. */
static bool place_shares_device(struct recovery *s)
{
	for (unsigned attempt = 0; attempt < 8; attempt++) {
		uint64_t free_bytes[2], total_bytes[2];
		if (io_space(s->io, s->dir, &free_bytes[0], &total_bytes[0]) != OK ||
			io_space(s->io, s->log->place.dir, &free_bytes[1], &total_bytes[1]) != OK)
			return false;
		if (total_bytes[0] == total_bytes[1] && free_bytes[0] == free_bytes[1]) return true;
	}
	return false;
}

static enum err marker_remove(struct recovery *s, const char *dir, const char *name)
{
	buf_clear(&s->path);
	buf_printf(&s->path, "%s/%s", dir, name);
	enum err e = io_path_unlink(s->io, buf_str(&s->path));
	if (e == OK) e = io_dir_sync(s->io, dir);
	return recovery_fail(s, e, "%s/%s cannot be removed: %s", dir, name, err_text(e));
}

/* A copy that stayed at the last place must lack blocks that JOURNAL_PLACE_FILE names, before anything is acknowledged.
 * One block is not enough: the loss of the last one counts as a torn end. */
static enum err place_outdate_copies(struct recovery *s)
{
	enum { BLOCK_COUNT = 2 };
	struct log *l = s->log;
	enum err e = OK;
	if (!s->place.has_moved) return OK;
	while (e == OK && l->place.added_blocks < BLOCK_COUNT && log_admit(l, LOG_ADMIT_FREES, BLOCK_ALIGN) == OK) {
		e = recover_write(l);
		if (!l->journal.is_stalled) l->place.added_blocks++;
	}
	return recovery_fail(s, e, "the journal cannot be written: %s", err_text(e));
}

enum err recover_place_finish(struct recovery *s)
{
	struct log *l = s->log;
	if (s->place.begins_anew && l->journal.is_stalled)
		return recovery_fail(
			s, ERR_NO_SPACE, "the new journal in %s cannot be written: its disk is full", l->place.dir);
	l->place.store_file_system = io_file_system(s->io, s->dir);
	l->place.journal_file_system = io_file_system(s->io, l->place.dir);
	/* The operator's file goes also if the journal was there: it must not give up a journal at some later start. */
	enum err e = s->place.is_given_up ? marker_remove(s, s->dir, JOURNAL_LOST_FILE) : OK;
	if (e == OK && s->place.is_unfinished) e = marker_remove(s, l->place.dir, "birth");
	if (e == OK && l->place.is_apart) e = place_outdate_copies(s);
	if (e != OK || !l->place.is_apart) return e;
	l->place.shares_device = place_shares_device(s);
	l->place.block = l->journal.durable_number;
	/* A stalled journal lacks the records of this start. A full disk must not keep the store closed (S16). */
	e = l->journal.is_stalled ? OK : ok_if(journal_place_write_now(l), ERR_NO_SPACE);
	return recovery_fail(s, e, JOURNAL_PLACE_FILE " cannot be written: %s", err_text(e));
}
