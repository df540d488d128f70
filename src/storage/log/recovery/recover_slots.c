/* SPDX-License-Identifier: Apache-2.0 */
/* recover_slots — opens the files of the journal at start (S4, S5), and restores missing and short ones. */
#include "recovery/recover.h"
#include "segments/segment_file.h"

enum err recover_summary_open(struct recovery *s)
{
	struct io_file **file = &s->log->journal.summary_file;
	const unsigned flags = IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE;
	uint64_t bytes = 0;
	enum err e = io_file_open(s->io, recovery_journal_path(s, "current"), flags, file);
	if (e == ERR_INVALID) { /* a directory has this name */
		e = segment_set_aside(s->io, recovery_journal_path(s, "current"));
		if (e == OK) e = io_file_open(s->io, recovery_journal_path(s, "current"), flags, file);
	}
	if (e == OK) e = io_file_size(*file, &bytes);
	/* Allocate the block of a new file now, so that it can be written when the disk is full. */
	if (e == OK && bytes == 0) e = ok_if(io_file_allocate(*file, 0, SUMMARY_BYTES), ERR_NO_SPACE);
	return e;
}

/* Reads journal/current from the disk, after a sync and without the cache (S5). */
static enum err summary_load(struct recovery *s)
{
	struct log *l = s->log;
	enum err e = recover_summary_open(s);
	if (e == OK) e = io_file_sync(l->journal.summary_file);
	if (e == OK) e = io_file_drop_cache(l->journal.summary_file);
	return e == OK ? summary_read(&l->key, l->journal.summary_file, &s->replay.summary) : e;
}

static enum err slot_open(struct recovery *s, uint32_t k)
{
	struct log *l = s->log;
	struct slot *slot = &l->journal.slots[k];
	struct slot_state *state = &s->replay.slots[k];
	enum err e = io_file_open(s->io, recovery_slot_path(s, k), IO_OPEN_READ | IO_OPEN_WRITE, &slot->file);
	if (e == ERR_NOT_FOUND) {
		state->is_missing = true;
		return io_file_open(
			s->io, recovery_slot_path(s, k), IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &slot->file);
	}
	if (e == OK) e = io_file_size(slot->file, &state->bytes);
	state->is_short = e == OK && state->bytes < l->journal.slot_bytes;
	if (e == OK && !log_has_bug(l, FAULT_bug_s5_believe_cache)) {
		e = io_file_sync(slot->file);
		if (e == OK) e = io_file_drop_cache(slot->file);
	}
	return e == OK ? io_file_data_end(slot->file, &state->data_end) : e;
}

enum err recover_slots(struct recovery *s)
{
	struct log *l = s->log;
	enum err e = ok_if(io_dir_make(s->io, recovery_path(s, "groups")), ERR_EXISTS);
	if (e == OK) e = summary_load(s);
	/* S5 applies to names too: files that an earlier process created and did not sync are durable only now. */
	if (e == OK) e = io_dir_sync(s->io, s->log->place.dir);
	if (e == OK) e = io_dir_sync(s->io, s->dir);
	if (e == OK && l->place.is_apart) e = io_dir_sync(s->io, l->place.root);
	for (uint32_t k = 0; e == OK && k < l->journal.slot_count; k++) e = slot_open(s, k);
	return recovery_fail(s, e, "the journal cannot be opened: %s: %s", buf_str(&s->path), err_text(e));
}

static bool has_lost(const struct recovery *s)
{
	for (uint32_t i = 0; i < s->log->groups_count; i++)
		if (s->log->groups[i]->doubt) return true;
	return s->log->lacks_groups;
}

static void slot_log_damage(const struct recovery *s, uint32_t k)
{
	const struct slot_state *state = &s->replay.slots[k];
	const char *what = state->is_missing ? "was missing" : "was too short";
	if (state->is_needed && has_lost(s))
		diag_line(s->log->diag, DIAG_ERROR,
			"the file %s/%02u %s: its content is lost, and the affected streams are read-only",
			s->log->place.dir, k, what);
	else
		diag_line(s->log->diag, DIAG_WARN, "the file %s/%02u %s and is created again: nothing in it was needed",
			s->log->place.dir, k, what);
}

/* Restores the size of missing and short slots. Runs after replay, which detects missing parts by the size, and
 * after the doubts are recorded: otherwise a crash could leave a slot that looks complete, and no record of the
 * loss. */
enum err recover_slot_sizes(struct recovery *s)
{
	struct log *l = s->log;
	enum err e = OK;
	bool any = false;
	for (uint32_t k = 0; e == OK && k < l->journal.slot_count; k++) {
		const struct slot_state *state = &s->replay.slots[k];
		if (!state->is_missing && !state->is_short) continue;
		slot_log_damage(s, k);
		struct io_file *f = l->journal.slots[k].file;
		uint64_t have; /* includes the records that this start wrote: they must stay */
		e = io_file_size(f, &have);
		if (e == OK && have < l->journal.slot_bytes)
			e = io_file_allocate(f, have, l->journal.slot_bytes - have);
		if (e == OK) e = io_file_sync(f);
		/* The slot stays short, and the journal extends it block by block. It must not do that ahead of
		 * doubts that still wait for space. */
		if (e == ERR_NO_SPACE) {
			l->journal.slots[k].is_short = !l->journal.is_stalled || !has_lost(s);
			diag_line(l->diag, DIAG_WARN,
				"the disk of %s is full: %s/%02u stays too short, and publishes are refused when the "
				"journal reaches its end. Free some space",
				l->place.root, l->place.dir, k);
			e = OK;
		}
		any = true;
	}
	if (e == OK && any) e = io_dir_sync(s->io, s->log->place.dir);
	return recovery_fail(s, e, "a slot of the journal cannot be created again: %s", err_text(e));
}
