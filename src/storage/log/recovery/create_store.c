/* SPDX-License-Identifier: Apache-2.0 */
/* create_store — locks a store, creates a new one in an empty directory (S4), and loads its identity. */
#include "recovery/recover.h"

struct found_files {
	bool is_unfinished, has_other, has_state, is_journal_lost;
	unsigned groups;
};

static void create_note_file(void *arg, const char *name, bool is_dir)
{
	struct found_files *f = arg;
	(void)is_dir;
	f->is_journal_lost |= strcmp(name, JOURNAL_LOST_FILE) == 0;
	if (strcmp(name, "birth") == 0)
		f->is_unfinished = true;
	else if (strncmp(name, "state.lmdb", 10) == 0)
		f->has_state = true;
	else if (strcmp(name, "lock") != 0)
		f->has_other = true;
}

static void create_note_group(void *arg, const char *name, bool is_dir)
{
	struct found_files *f = arg;
	(void)name;
	(void)is_dir;
	f->groups++;
}

static enum err create_birth_file(struct recovery *s)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(s->io, recovery_path(s, "birth"), IO_OPEN_WRITE | IO_OPEN_CREATE, &f);
	if (e == OK) e = io_file_sync(f);
	io_file_close(f);
	return e == OK ? io_dir_sync(s->io, s->dir) : e;
}

struct creation_files {
	struct buf names; /* owned: NUL-terminated names, one after the other */
};

static void creation_file(void *arg, const char *name, bool is_dir)
{
	struct creation_files *w = arg;
	if (!is_dir) buf_append(&w->names, name, strlen(name) + 1);
}

/* Deletes the files that an interrupted creation of the store left behind. */
static enum err create_remove_old(struct recovery *s)
{
	struct creation_files w = { 0 };
	enum err e = ok_if(io_dir_list(s->io, recovery_path(s, JOURNAL_FOLDER), creation_file, &w), ERR_NOT_FOUND);
	struct buf path = { 0 };
	for (size_t at = 0; e == OK && at < w.names.n; at += strlen((char *)w.names.p + at) + 1) {
		buf_clear(&path);
		buf_printf(&path, "%s/" JOURNAL_FOLDER "/%s", s->dir, (char *)w.names.p + at);
		e = io_path_unlink(s->io, buf_str(&path));
	}
	static const char *const names[] = { "identity.0", "identity.1" };
	for (size_t i = 0; e == OK && i < COUNT_OF(names); i++)
		e = ok_if(io_path_unlink(s->io, recovery_path(s, names[i])), ERR_NOT_FOUND);
	buf_deinit(&path);
	buf_deinit(&w.names);
	return e;
}

static enum err create_slots(struct recovery *s)
{
	struct journal *j = &s->log->journal;
	enum err e = ok_if(io_dir_make(s->io, s->log->place.dir), ERR_EXISTS);
	if (e == OK) e = ok_if(io_dir_make(s->io, recovery_path(s, "groups")), ERR_EXISTS);
	for (uint32_t k = 0; e == OK && k < j->slot_count; k++) {
		e = io_file_open(s->io, recovery_slot_path(s, k), IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE,
			&j->slots[k].file);
		if (e == OK) e = io_file_allocate(j->slots[k].file, 0, j->slot_bytes);
	}
	if (e == OK) e = recover_summary_open(s);
	/* Sync after all slots have been created: then only the first sync has much to write. */
	for (uint32_t k = 0; e == OK && k < j->slot_count; k++) e = io_file_sync(j->slots[k].file);
	if (e == OK) e = io_dir_sync(s->io, s->log->place.dir);
	return e == OK ? io_dir_sync(s->io, s->dir) : e;
}

static void create_identity(struct log *l)
{
	struct identity *i = &l->identity;
	*i = (struct identity) {
		.counter = 1, .slot_bytes = l->options.slot_bytes, .slot_count = l->options.slot_count
	};
	i->has_journal_apart = l->place.is_apart;
	i->id.format_level = (unsigned)u64_max(l->options.format_level, LOG_FORMAT_LEVEL_MIN);
	io_random(l->io, i->id.store_uuid, sizeof i->id.store_uuid);
	io_random(l->io, i->secret, sizeof i->secret);
	while (i->id.raft_id == 0) i->id.raft_id = io_random_u64(l->io);
	if (l->options.key) log_take_encryption(l, encryption_create(l->io, &l->options, i));
}

/* Syncs the parent directory, so that the store's name survives a power cut, even if another program created the
 * directory. Most errors are ignored: if this process may not read the parent directory, it did not create it. */
static enum err create_sync_parent(struct recovery *s)
{
	const char *slash = strrchr(s->dir, '/');
	buf_clear(&s->path);
	if (slash == s->dir)
		buf_append_str(&s->path, "/");
	else if (slash)
		buf_append(&s->path, s->dir, (size_t)(slash - s->dir));
	else
		buf_append_str(&s->path, ".");
	enum err e = io_dir_sync(s->io, buf_str(&s->path));
	return e == ERR_IO || e == ERR_CRASHED ? e : OK;
}

/* Creates a store. The first block of the journal is written before the identity. A store with an identity and
 * without a block is therefore damaged, never new. */
static enum err create_store(struct recovery *s)
{
	struct log *l = s->log;
	enum err e = recover_place_create(s);
	if (e == OK) e = create_sync_parent(s);
	if (e == OK) e = create_birth_file(s);
	if (e == OK) e = create_remove_old(s);
	if (e != OK) return recovery_fail(s, e, "cannot be made: %s", err_text(e));
	create_identity(l);
	memcpy(l->key.secret, l->identity.secret, sizeof l->key.secret);
	journal_init(l);
	e = create_slots(s);
	if (e == OK) e = journal_write_now(l);
	if (l->place.is_apart)
		e = recovery_fail(s, e, "the journal cannot be made in %s: %s", l->place.dir, err_text(e));
	if (e == OK) e = identity_store(l->io, s->dir, &l->identity);
	if (e == OK) e = io_path_unlink(s->io, recovery_path(s, "birth"));
	if (e == OK) e = io_dir_sync(s->io, s->dir);
	journal_deinit(l);
	l->journal = (struct journal) { 0 };
	list_init(&l->journal.ready);
	if (e == OK)
		diag_line(l->diag, DIAG_INFO, "log store %s is new: %u slots of %llu KiB", s->dir,
			l->identity.slot_count, (unsigned long long)(l->identity.slot_bytes / KIB));
	return recovery_fail(s, e, "cannot be made: %s", err_text(e));
}

/* Without the right key everything would look damaged, so this comes before the first write. */
static enum err recover_key(struct recovery *s, bool *has_previous_key)
{
	struct log *l = s->log;
	const struct log_options *o = &l->options;
	const char *setting = o->key_setting ? o->key_setting : "jetstream.key";
	if (l->encryption || (!l->identity.is_encrypted && !o->key)) return OK;
	if (!l->identity.is_encrypted)
		return recovery_fail(s, ERR_INVALID,
			"is not encrypted, but %s is set. Nothing was changed. To convert the store, see: thebes "
			"encrypt --help",
			setting);
	if (!o->key)
		return recovery_fail(s, ERR_INVALID, "is encrypted, but %s is not set. Nothing was changed", setting);
	if (log_unlock(l, o->key)) return OK;
	*has_previous_key = log_unlock(l, o->previous_key);
	if (*has_previous_key) return OK;
	return recovery_fail(s, ERR_INVALID, "is encrypted with another key than %s%s. Nothing was changed", setting,
		o->previous_key ? " and prev_key" : "");
}

/* Both copies of the identity must be intact, so that a power cut leaves one with either key. */
static enum err recover_rotate_key(struct recovery *s)
{
	struct log *l = s->log;
	l->identity.counter++;
	identity_wrap_key(&l->identity, s->io, l->options.key, &l->encryption->key);
	enum err e = identity_store(s->io, s->dir, &l->identity);
	if (e == OK) diag_line(l->diag, DIAG_INFO, "log store %s has the new key: prev_key can be removed", s->dir);
	return recovery_fail(s, e, "the new key cannot be stored; keep both keys: %s", err_text(e));
}

static enum err recover_load_identity(struct recovery *s)
{
	struct log *l = s->log;
	bool has_previous_key = false, is_repaired = false;
	int stale;
	enum err e = identity_find(s->io, s->dir, &l->identity, &stale);
	if (e == OK) e = raise_check(s);
	if (e == OK) e = recover_key(s, &has_previous_key);
	if (e == OK) e = recover_place(s);
	if (e == OK && stale >= 0) {
		e = identity_store_copy(s->io, s->dir, (unsigned)stale, &l->identity);
		is_repaired = e == OK;
	}
	if (is_repaired)
		diag_line(l->diag, DIAG_WARN, "log store %s: one copy of the identity was bad and has been rewritten",
			s->dir);
	if (e == OK) e = raise_store(s);
	return e == OK && has_previous_key ? recover_rotate_key(s) : e;
}

enum err recover_identity(struct recovery *s)
{
	struct log *l = s->log;
	struct found_files f = { 0 };
	enum err e = io_dir_list(s->io, s->dir, create_note_file, &f);
	if (e != OK) return recovery_fail(s, e, "cannot be read: %s", err_text(e));
	if (f.is_unfinished) {
		e = ok_if(io_dir_list(s->io, recovery_path(s, "groups"), create_note_group, &f), ERR_NOT_FOUND);
		if (e != OK) return recovery_fail(s, e, "cannot be read: %s", err_text(e));
		if (f.has_state || f.groups)
			return recovery_fail(s, ERR_CORRUPT,
				"holds data beside the file `birth`, which only a store without any has; "
				"restore it from a copy, or wipe it and let its peers refill it");
		e = create_store(s);
	} else if (!f.has_other && !f.has_state) {
		e = create_store(s);
	}
	if (e != OK) return e;
	s->place.is_given_up = f.is_journal_lost && !l->options.finds_journal;
	e = recover_load_identity(s);
	if (e == ERR_NOT_FOUND)
		return recovery_fail(s, ERR_INVALID,
			"is not empty and has no identity: not a Thebes store, or one that was damaged");
	if (e == ERR_FORMAT)
		return recovery_fail(
			s, e, "is of a higher format level than this binary supports: start a newer version");
	if (e == ERR_CORRUPT)
		return recovery_fail(s, e,
			"both copies of the identity are damaged; restore them from a copy, or wipe the store and "
			"let its peers refill it");
	memcpy(l->key.secret, l->identity.secret, sizeof l->key.secret);
	l->key.is_unseeded = log_has_bug(l, FAULT_bug_s3_unseeded);
	return recovery_fail(s, e, "the identity cannot be read: %s", err_text(e));
}

enum err recover_lock(struct recovery *s)
{
	enum err e = ok_if(io_dir_make(s->io, s->dir), ERR_EXISTS);
	if (e != OK) return recovery_fail(s, e, "the directory cannot be made: %s", err_text(e));
	e = io_file_open(s->io, recovery_path(s, "lock"), IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_LOCK, &s->log->lock);
	if (e == ERR_LOCKED) return recovery_fail(s, e, "is in use by another process");
	return recovery_fail(s, e, "cannot be locked: %s", err_text(e));
}
