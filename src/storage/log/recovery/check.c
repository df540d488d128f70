/* SPDX-License-Identifier: Apache-2.0 */
/* check — verifies a store that no process has open (`thebes check`). It reads the same data as a start, in the same
 * order and with the same code. Then it reads every segment, which a start does not do. It writes nothing and
 * repairs nothing.
 *
 *   lock ─> identity copies ─> slots ─> state store ─> journal replayed into a temporary log ─> segments ─> findings
 *
 * Therefore it reports a group as damaged if a start would put the group in doubt. It also reports the
 * places of the damage, and the messages that are in an owner's index and in no entry (check_index.h). */
#include <stdio.h>
#include <stdlib.h>

#include "recovery/check_index.h"
#include "recovery/recover.h"

/* One of the two files of the state store. */
struct state_file {
	bool is_there;
	bool is_outdated; /* it does not hold the checkpoint that the journal names */
	struct state_verdict found;
	struct buf metas; /* owned: metas of the groups, each as u64 id | u32 bytes | meta */
};

struct check {
	struct io *io;
	const char *dir, *key;
	const struct state_ops *ops;
	log_finding_fn *each;
	void *arg;
	struct log_check_report *report;
	char *why;
	size_t why_bytes;
	struct log *log;
	const struct log_visitor *look; /* borrowed, may be NULL */
	struct diag diag;               /* logs nothing */
	struct replay replay;
	struct ring_moves moves; /* owned: slots that do not have their final names */
	struct state_file states[STATE_FILES];
	unsigned state_chosen; /* the file that a start would use; STATE_FILES: none */
	bool state_is_lost;    /* a start could use neither file */
	struct buf path;       /* owned */
};

/* ---- findings ---- */

static enum err check_fail(struct check *c, enum err e, const char *fmt, ...) printf_like(3, 4);
static enum err check_fail(struct check *c, enum err e, const char *fmt, ...)
{
	if (e == OK || c->why[0]) return e;
	va_list ap;
	va_start(ap, fmt);
	(void)vsnprintf(c->why, c->why_bytes, fmt, ap);
	va_end(ap);
	return e;
}

static void report_finding(struct check *c, const struct log_finding *f)
{
	if (f->is_damage)
		c->report->damages++;
	else
		c->report->notes++;
	c->each(c->arg, f);
}

static void report_file(struct check *c, bool is_damage, const char *file, uint64_t offset, const char *what)
{
	report_finding(
		c, &(struct log_finding) { .is_damage = is_damage, .file = file, .offset = offset, .what = what });
}

static const char *check_path(struct check *c, const char *name)
{
	buf_clear(&c->path);
	buf_printf(&c->path, "%s/%s", c->dir, name);
	return buf_str(&c->path);
}

static bool check_has_index(const struct check *c, const struct log_group *g)
{
	return c->log->state && c->look->indexes && g->id != c->look->group;
}

/* ---- the directory ---- */

struct directory_listing {
	bool is_unfinished, has_identity, has_any;
};

static void found_each(void *arg, const char *name, bool is_dir)
{
	struct directory_listing *f = arg;
	(void)is_dir;
	if (strcmp(name, "birth") == 0) f->is_unfinished = true;
	if (strncmp(name, "identity.", 9) == 0) f->has_identity = true;
	if (strcmp(name, "lock") != 0) f->has_any = true;
}

static enum err check_dir(struct check *c)
{
	struct directory_listing f = { 0 };
	enum err e = io_dir_list(c->io, c->dir, found_each, &f);
	if (e != OK) return check_fail(c, e, "%s cannot be read: %s", c->dir, err_text(e));
	if (!f.has_any) return check_fail(c, ERR_INVALID, "%s is empty: there is nothing to check", c->dir);
	if (f.is_unfinished)
		return check_fail(c, ERR_INVALID,
			"the creation of the store %s was interrupted: it holds nothing, the next start creates it "
			"again",
			c->dir);
	if (!f.has_identity)
		return check_fail(c, ERR_INVALID,
			"%s has no identity: not a Thebes store, or one that lost both copies of it", c->dir);
	/* A copy of a store may lack the lock file. */
	e = io_file_open(c->io, check_path(c, "lock"), IO_OPEN_READ | IO_OPEN_LOCK, &c->log->lock);
	if (e == ERR_NOT_FOUND) return OK;
	if (e == ERR_LOCKED)
		return check_fail(c, e, "the store %s is in use: stop its server, or check a copy", c->dir);
	return check_fail(c, e, "the store %s cannot be locked: %s", c->dir, err_text(e));
}

/* ---- identity ---- */

static enum err check_identity_copy(struct check *c, const char *name, struct identity *out)
{
	struct io_file *f = NULL;
	uint8_t bytes[IDENTITY_FILE_BYTES];
	size_t got = 0;
	enum err e = io_file_open(c->io, check_path(c, name), IO_OPEN_READ, &f);
	if (e == OK) e = io_file_sync(f);
	if (e == OK) e = io_file_drop_cache(f);
	if (e == OK) e = io_file_read(f, 0, bytes, sizeof bytes, &got);
	io_file_close(f);
	if (e == ERR_NOT_FOUND) {
		report_file(c, true, name, 0, "a copy of the identity is missing");
		return ERR_CORRUPT;
	}
	if (e == OK) e = identity_file_decode(slice_of(bytes, got), out);
	if (e == ERR_FORMAT) return check_fail(c, e, "the store is of a higher format level than this binary supports");
	if (e == ERR_CORRUPT || e == ERR_IO) {
		report_file(c, true, name, 0, "a copy of the identity is damaged");
		return ERR_CORRUPT;
	}
	if (e != OK) return check_fail(c, e, "%s/%s cannot be read: %s", c->dir, name, err_text(e));
	c->report->bytes += IDENTITY_BYTES;
	uint8_t whole[IDENTITY_FILE_BYTES];
	identity_file_encode(out, whole);
	if (got < sizeof whole || memcmp(whole, bytes, sizeof whole) != 0)
		report_file(c, false, name, IDENTITY_BYTES, "the zeros behind the identity are damaged");
	return OK;
}

static enum err check_identity(struct check *c)
{
	static const char *const names[] = { "identity.0", "identity.1" };
	struct identity copy[2] = { 0 };
	enum err e[2];
	for (unsigned i = 0; i < 2; i++) {
		e[i] = check_identity_copy(c, names[i], &copy[i]);
		if (e[i] != OK && e[i] != ERR_CORRUPT) return e[i];
	}
	if (e[0] != OK && e[1] != OK) {
		report_file(c, true, NULL, 0, "without an identity neither the journal nor the segments can be read");
		return ERR_CORRUPT;
	}
	unsigned good = e[0] != OK || (e[1] == OK && copy[1].counter > copy[0].counter);
	if (e[0] == OK && e[1] == OK && copy[0].counter != copy[1].counter)
		report_file(c, false, names[!good], 0, "a copy of the identity is older than the other");
	struct log *l = c->log;
	l->identity = copy[good];
	memcpy(l->key.secret, l->identity.secret, sizeof l->key.secret);
	if (l->identity.is_encrypted ? log_unlock(l, c->key) : !c->key) return OK;
	if (!c->key)
		return check_fail(c, ERR_INVALID, "the store %s is encrypted: give its key with --key-file", c->dir);
	return check_fail(c, ERR_INVALID, "the store %s is %s", c->dir,
		l->identity.is_encrypted ? "encrypted with another key" : "not encrypted");
}

/* ---- slots ---- */

/* Finds a journal that lies apart, and refuses a wrong one as a start does. */
static enum err check_place(struct check *c)
{
	struct recovery s = { .log = c->log,
		.io = c->io,
		.dir = c->dir,
		.why = c->why,
		.why_bytes = c->why_bytes,
		.place.only_reads = true };
	enum err e = recover_place(&s);
	c->replay.lacks_blocks = s.replay.lacks_blocks;
	buf_deinit(&s.path);
	return e;
}

struct slot_name {
	char text[40];
};
/* Returns the present name of the slot's file. */
static struct slot_name slot_name(const struct check *c, uint32_t k)
{
	struct slot_name n;
	(void)snprintf(n.text, sizeof n.text, "journal/%02u", k);
	for (uint32_t i = 0; i < c->moves.count; i++)
		if (c->moves.items[i].to == k)
			(void)snprintf(n.text, sizeof n.text, "journal/%s", c->moves.items[i].from);
	return n;
}

static enum err check_slot(struct check *c, uint32_t k)
{
	struct log *l = c->log;
	struct slot_state *state = &c->replay.slots[k];
	struct slot_name name = slot_name(c, k);
	const char *path = journal_file_path(l, name.text + strlen(JOURNAL_FOLDER "/"), &c->path);
	enum err e = io_file_open(c->io, path, IO_OPEN_READ, &l->journal.slots[k].file);
	if (e == ERR_NOT_FOUND) {
		state->is_missing = true;
		return OK;
	}
	if (e == OK) e = io_file_size(l->journal.slots[k].file, &state->bytes);
	if (e == OK) e = io_file_sync(l->journal.slots[k].file);
	if (e == OK) e = io_file_drop_cache(l->journal.slots[k].file);
	if (e == OK) e = io_file_data_end(l->journal.slots[k].file, &state->data_end);
	state->is_short = e == OK && state->bytes < l->journal.slot_bytes;
	return check_fail(c, e, "%s cannot be read: %s", path, err_text(e));
}

static enum err check_summary(struct check *c)
{
	struct io_file *f = NULL;
	enum err e = io_file_open(c->io, journal_file_path(c->log, "current", &c->path), IO_OPEN_READ, &f);
	if (e == OK) e = summary_read(&c->log->key, f, &c->replay.summary);
	io_file_close(f);
	return segment_is_lost(e) ? OK : e;
}

static enum err check_slots(struct check *c)
{
	c->log->options.entry_bytes_max = c->log->identity.slot_bytes / 4;
	journal_init(c->log);
	c->replay.log = c->log;
	c->replay.slots = mem_zalloc(c->log->journal.slot_count * sizeof *c->replay.slots);
	enum err e = check_summary(c);
	if (e == OK) e = ring_plan(c->log, &c->moves);
	if (c->moves.count)
		report_file(c, false, "journal", 0,
			"a change of the number of slots was interrupted; the next start finishes it");
	for (uint32_t k = 0; e == OK && k < c->log->journal.slot_count; k++) e = check_slot(c, k);
	return e;
}

/* Reports missing and short slots. Called after replay, which determines whether a slot held needed data. The groups
 * that lost data are reported separately. */
static void report_slots(struct check *c)
{
	for (uint32_t k = 0; k < c->log->journal.slot_count; k++) {
		const struct slot_state *state = &c->replay.slots[k];
		struct slot_name name = slot_name(c, k);
		if (!state->is_missing && !state->is_short) continue;
		report_file(c, state->is_needed, name.text, state->bytes,
			state->is_missing ? "the slot is missing" : "the slot is too short");
	}
}

/* ---- state store ---- */

static bool meta_note(void *arg, uint64_t id, struct slice meta)
{
	struct state_file *f = arg;
	buf_append_le64(&f->metas, id);
	buf_append_le32(&f->metas, (uint32_t)meta.n);
	buf_append_slice(&f->metas, meta);
	return true;
}

static bool check_lose_state(void *arg, uint64_t id, struct slice meta, struct buf *out)
{
	(void)arg, (void)id;
	return recover_lose_state(meta, out);
}

static enum err check_state(struct check *c)
{
	for (unsigned i = 0; i < STATE_FILES; i++) {
		struct state_file *f = &c->states[i];
		const char *path = check_path(c, state_file_names[i]);
		enum err e = c->ops->verify(c->io, path, meta_note, check_lose_state, f, &f->found);
		if (e == ERR_NOT_FOUND) continue;
		if (e != OK)
			return check_fail(c, e, "%s/%s cannot be read: %s", c->dir, state_file_names[i], err_text(e));
		f->is_there = true;
		c->report->bytes += f->found.bytes;
		c->report->values = u64_max(c->report->values, f->found.values);
	}
	return OK;
}

static void check_forget_groups(struct log *l)
{
	for (uint32_t i = 0; i < l->groups_count; i++) log_group_free(l->groups[i]);
	l->groups_count = 0;
}

/* ---- journal ---- */

static void journal_damaged(void *arg, uint64_t use, uint64_t from, uint64_t to)
{
	struct check *c = arg;
	struct slot_name name = slot_name(c, (uint32_t)((use - 1) % c->log->journal.slot_count));
	report_file(c, true, name.text, from, from == to ? "blocks before this one are lost" : "blocks are damaged");
}

static enum err check_replay(struct check *c, const struct state_head *head)
{
	replay_pass_checkpointed(&c->replay, head);
	enum err e = replay_run(&c->replay);
	return check_fail(
		c, e, "the journal of %s cannot be read: %s", c->dir, c->replay.why[0] ? c->replay.why : err_text(e));
}

static bool check_load_groups(struct check *c, struct slice metas)
{
	while (metas.n) {
		uint32_t bytes = le32_get(metas.p + 8);
		if (!recover_group(c->log, le64_get(metas.p), slice_first(slice_from(metas, 12), bytes))) return false;
		metas = slice_from(metas, 12 + (size_t)bytes);
	}
	return true;
}

/* Replays the journal onto the content of a file of the state store (NULL: onto an empty one). *fits is true if the
 * two agree. */
static enum err state_try(struct check *c, struct state_file *f, bool *fits)
{
	struct replay *r = &c->replay;
	*fits = false;
	check_forget_groups(c->log);
	checkpoints_forget_unlinks(c->log);
	if (f && !check_load_groups(c, buf_slice(&f->metas))) {
		f->found.is_damaged = f->found.is_unreadable = true;
		(void)snprintf(f->found.why, sizeof f->found.why, "its data of a group is invalid");
		return OK;
	}
	const struct state_head head = f ? f->found.head : (struct state_head) { 0 };
	enum err e = check_replay(c, &head);
	r->damaged = NULL; /* report each damaged place only once */
	*fits = e == OK && recover_state_agrees(r, &head);
	if (f) f->is_outdated = !*fits;
	return e;
}

/* Finds the file that a start would use (recover_state.c): the first undamaged one with the current checkpoint, else
 * one that is one checkpoint back, else one from which damaged values can be removed. Stores STATE_FILES if there is
 * none. */
static enum err state_choose(struct check *c, unsigned *chosen)
{
	enum { CURRENT, BACK, REPAIRED, PASSES };
	for (unsigned pass = CURRENT; pass < PASSES; pass++) {
		for (*chosen = 0; *chosen < STATE_FILES; ++*chosen) {
			struct state_file *f = &c->states[*chosen];
			bool fits;
			if (!f->is_there || f->found.is_unreadable || f->found.is_damaged != (pass == REPAIRED))
				continue;
			enum err e = state_try(c, f, &fits);
			bool is_back = f->found.head.checkpoint < c->replay.checkpoint_record.checkpoint;
			if (e != OK || (fits && (!is_back || pass != CURRENT))) return e;
		}
	}
	bool fits;
	enum err e = state_try(c, NULL, &fits);
	/* An empty state store matches the journal if nothing had been checkpointed. Nothing is lost then. */
	c->state_is_lost = e == OK && !fits;
	return e;
}

/* Returns the fault of a file of the state store, or NULL. A missing or outdated copy counts as damage only if the
 * state is lost. Otherwise the next start writes the copy. */
static const char *state_fault(const struct check *c, unsigned which, unsigned chosen, bool *is_damage)
{
	const struct state_file *f = &c->states[which];
	*is_damage = true;
	if (f->is_there && f->found.is_damaged) return f->found.why;
	const bool is_copy = which > 0 && !c->state_is_lost;
	*is_damage = !is_copy;
	if (!f->is_there && (c->state_is_lost || chosen < STATE_FILES))
		return is_copy ? "the copy of the state store is missing: the next start writes it"
			       : "the state store is missing";
	if (f->is_there && f->is_outdated)
		return is_copy ? "the copy of the state store is outdated: the next start writes it again"
			       : "the state store does not hold the checkpoint that the journal names";
	if ((is_copy && which != chosen) || f->found.head.checkpoint >= c->replay.checkpoint_record.checkpoint)
		return NULL;
	*is_damage = false;
	return "the state store is one checkpoint older; the journal has the rest";
}

static void report_state(struct check *c, unsigned chosen)
{
	bool is_damage, any_damage = false;
	for (unsigned i = 0; i < STATE_FILES; i++) {
		const char *fault = state_fault(c, i, chosen, &is_damage);
		if (fault) report_file(c, is_damage, state_file_names[i], c->states[i].found.offset, fault);
		any_damage |= fault && is_damage;
	}
	if (any_damage && chosen < STATE_FILES && !c->states[chosen].found.is_damaged)
		report_file(c, false, state_file_names[chosen], 0,
			"holds the same as the damaged file: nothing is lost, and the next start writes that again");
}

static enum err check_journal(struct check *c)
{
	struct replay *r = &c->replay;
	enum err e = replay_scan(r);
	if (e != OK)
		return check_fail(
			c, e, "the journal of %s cannot be read: %s", c->dir, r->why[0] ? r->why : err_text(e));
	r->damaged = journal_damaged;
	r->damaged_arg = c;
	e = state_choose(c, &c->state_chosen);
	if (e == OK) report_state(c, c->state_chosen);
	return e;
}

static void report_torn(struct check *c)
{
	struct replay_place torn;
	if (!replay_is_torn(&c->replay, &torn)) return;
	struct slot_name name = slot_name(c, torn.slot);
	report_file(c, false, name.text, torn.at,
		"the journal ends in a block that is not whole, as a crash or a power cut leaves it; the next start "
		"cuts it off");
}

static void report_gaps(struct check *c, const struct log_group *g, const struct entry_locations *locations)
{
	uint64_t from = 0;
	for (uint32_t i = 0; i <= locations->count; i++) {
		uint64_t index = locations->first + i;
		bool is_gap = i < locations->count && locations_at(locations, index)->use == 0;
		if (is_gap && !from) from = index;
		if (is_gap || !from) continue;
		report_finding(c, &(struct log_finding) { .is_damage = true,
					  .group = g->id,
					  .from = from,
					  .to = index - 1,
					  .what = "entries are missing in the journal" });
		from = 0;
	}
}

static void report_doubt(struct check *c, const struct log_group *g)
{
	report_finding(c, &(struct log_finding) { .is_damage = true,
				  .group = g->id,
				  .from = g->doubt ? g->doubt_from : 1,
				  .to = UINT64_MAX,
				  .what = g->doubt_reason ? g->doubt_reason
					  : g->doubt      ? "it was damaged before"
							  : "its state is lost with the state store" });
}

/* Returns true if the group's doubt is judged after its segments and its index (check_group). */
static bool check_defers_doubt(const struct check *c, const struct log_group *g)
{
	return check_has_index(c, g) && !g->is_installed && recover_doubt_is_refutable(g);
}

static void report_doubts(struct check *c)
{
	struct log *l = c->log;
	if (c->replay.all_are_in_doubt) report_file(c, true, NULL, 0, "damage of the journal may concern any stream");
	for (uint32_t i = 0; i < l->groups_count; i++) {
		const struct log_group *g = l->groups[i];
		report_gaps(c, g, &g->locations);
		report_gaps(c, g, &g->after_gap);
		bool is_lost = g->doubt || c->state_is_lost;
		if (is_lost && !check_defers_doubt(c, g)) report_doubt(c, g);
	}
}

/* ---- segments ---- */

struct segment_check {
	struct check *c;
	const struct log_group *g;
	const struct segment_place *place;
	const struct segment_info *info;
	struct index_check *index;
};

static void report_segment(const struct segment_check *s, const struct segment_damage *d)
{
	struct buf path = { 0 };
	const char *full = segment_path(s->place, s->info, d->file, &path);
	report_finding(s->c, &(struct log_finding) { .is_damage = d->range.from != 0,
				     .group = s->g->id,
				     .from = d->range.from,
				     .to = d->range.to,
				     .file = full + strlen(s->c->dir) + 1,
				     .offset = d->offset,
				     .what = d->what });
	buf_deinit(&path);
}

static void segment_damaged(void *arg, const struct segment_damage *d) { report_segment(arg, d); }

static void segment_check_gap(void *arg, const struct entry_gap *gap)
{
	const struct segment_check *s = arg;
	index_check_gap(s->index, gap);
}

static enum err segment_check(struct check *c, const struct log_group *g, const struct segment_place *place,
	const struct segment_info *info, struct index_check *index)
{
	struct segment_check s = { c, g, place, info, index };
	struct segment_verification verification = { .each_gap = segment_check_gap };
	struct segment_reader r;
	enum err e = segment_open(&r, c->io, place, info);
	if (e == OK) e = segment_verify_part(&r, &verification, UINT64_MAX, segment_damaged, &s);
	if (e == ERR_CORRUPT || e == ERR_NOT_FOUND) {
		const char *what = e == ERR_NOT_FOUND ? "the segment is missing" : "the file is another segment's";
		report_segment(&s, &(struct segment_damage) { .range = r.bad, .file = SEGMENT_FILE_SEG, .what = what });
		e = OK;
	}
	segment_close(&r);
	index_check_segment_end(index, info);
	c->report->segments++;
	c->report->bytes += info->bytes;
	const char *path = segment_path(place, info, SEGMENT_FILE_SEG, &c->path);
	return check_fail(c, e, "%s cannot be read: %s", path, err_text(e));
}

/* Verifies the state of an install that no checkpoint has moved to the state store yet (S19). */
static enum err check_installed(struct check *c, const struct log_group *g, const struct segment_place *place)
{
	struct batch_file file = { 0 };
	struct buf path = { 0 };
	enum err e = install_scan_state(c->io, place, g->installed_state_bytes, g->installed_state_crc, &file);
	batch_file_deinit(&file);
	if (e == OK) c->report->bytes += g->installed_state_bytes;
	if (e == ERR_CORRUPT || e == ERR_NOT_FOUND || e == ERR_IO) {
		report_finding(c, &(struct log_finding) { .is_damage = true,
					  .group = g->id,
					  .file = install_state_path(place, &path) + strlen(c->dir) + 1,
					  .what = "the state that came with an install is damaged" });
		e = OK;
	}
	buf_deinit(&path);
	return check_fail(c, e, "an install of group %llu cannot be read: %s", (unsigned long long)g->id, err_text(e));
}

/* ---- the content of one group, for the caller ---- */

/* Opens the file of the state store that a start would use, unless it is damaged: LMDB may crash on it then. */
static enum err check_open_state(struct check *c)
{
	if (!c->look || c->state_chosen == STATE_FILES || c->states[c->state_chosen].found.is_damaged) return OK;
	const char *path = check_path(c, state_file_names[c->state_chosen]);
	enum err e = c->ops->open(c->io, path, &c->log->state);
	return check_fail(c, e, "%s cannot be read: %s", path, err_text(e));
}

static bool show_command(void *arg, const struct entry_head *h, struct slice entry)
{
	const struct check *c = arg;
	if (h->kind == ENTRY_COMMAND)
		c->look->command(c->look->arg, slice_of(entry.p + ENTRY_HEAD_BYTES, h->body_bytes));
	return true;
}

/* Passes the values and commands of the requested group to the caller. */
static void show_group(struct check *c)
{
	struct log_group *g = c->look ? log_group_find(c->log, c->look->group) : NULL;
	if (!g) return;
	if (c->log->state)
		(void)state_group_each(log_state(c->log), g->id, SLICE_NULL, SLICE_NULL, c->look->value, c->look->arg);
	(void)check_each_entry(g, g->state_index + 1, g->last_index, show_command, c);
}

/* ---- the groups ---- */

static void report_missing(struct check *c, const struct log_group *g, const struct group_loss *loss)
{
	struct buf what = { 0 };
	if (loss->count == 0) return;
	missing_print(&what, loss);
	report_finding(c,
		&(struct log_finding) { .is_damage = true, .group = g->id, .missing = loss, .what = buf_str(&what) });
	buf_deinit(&what);
}

static enum err check_group(struct check *c, struct log_group *g)
{
	struct segment_place place;
	struct index_check index = { 0 };
	const bool has_deferred_doubt = check_defers_doubt(c, g);
	const uint64_t damages_before = c->report->damages;
	log_group_place(g, &place);
	enum err e = g->is_installed ? check_installed(c, g, &place) : OK;
	if (check_has_index(c, g) && !index_check_begin(&index, g, c->look->indexes))
		report_finding(
			c, &(struct log_finding) {
				   .is_damage = true, .group = g->id, .what = "its stored state cannot be loaded" });
	for (uint32_t k = 0; e == OK && k < g->segments.count; k++)
		e = segment_check(c, g, &place, &g->segments.rows[k], &index);
	const struct group_loss loss = index_check_end(&index);
	if (e == OK) report_missing(c, g, &loss);
	if (e != OK || !has_deferred_doubt) return e;

	if (c->report->damages > damages_before)
		report_doubt(c, g);
	else
		report_finding(c, &(struct log_finding) { .group = g->id,
					  .what = "it was marked as damaged, but its files verify: the server removes "
						  "the mark after its next start" });
	return OK;
}

static enum err check_groups(struct check *c)
{
	struct log *l = c->log;
	replay_finish(&c->replay);
	enum err e = check_open_state(c);
	if (e != OK) return e;
	show_group(c);
	c->report->bytes += c->replay.good_bytes;
	report_slots(c);
	report_doubts(c);
	report_torn(c);
	for (uint32_t i = 0; e == OK && i < l->groups_count; i++) e = check_group(c, l->groups[i]);
	c->report->groups = l->groups_count;
	if (l->state) c->ops->close(l->state);
	l->state = NULL;
	return e;
}

/* ---- the order of the steps ---- */

static struct log *log_to_throw_away(struct check *c)
{
	struct log *l = NEW(struct log);
	l->io = c->io;
	l->diag = &c->diag;
	l->options.dir = mem_strdup(c->dir);
	l->options.state = c->ops;
	l->options.finds_journal = true;
	journal_place_set(l, NULL);
	list_init(&l->reads);
	list_init(&l->installs);
	list_init(&l->journal.ready);
	checkpoints_init(l);
	return l;
}

enum err log_check(struct io *io, const char *dir, const char *key, const struct state_ops *state,
	const struct log_visitor *look, log_finding_fn *each, void *arg, struct log_check_report *report, char *why,
	size_t why_bytes)
{
	static enum err (*const steps[])(struct check * c) = { check_dir, check_identity, check_place, check_slots,
		check_state, check_journal, check_groups };
	ASSERT(why_bytes > 0 && state->verify);
	*report = (struct log_check_report) { 0 };
	why[0] = '\0';
	struct check *c = NEW(struct check);
	*c = (struct check) { .io = io,
		.dir = dir,
		.key = key,
		.ops = state,
		.look = look,
		.each = each,
		.arg = arg,
		.report = report,
		.why = why,
		.why_bytes = why_bytes };
	diag_init(&c->diag, DIAG_FATAL, NULL, NULL);
	c->log = log_to_throw_away(c);
	const enum err obstacle = obstacle_check(c->log, true, why, why_bytes);
	enum err e = obstacle;
	for (size_t i = 0; e == OK && i < COUNT_OF(steps); i++) e = steps[i](c);
	if (obstacle == OK) obstacle_explain(c->log, true, e, why, why_bytes);
	if (e == OK && report->damages) e = ERR_CORRUPT;
	replay_deinit(&c->replay);
	log_free(c->log);
	diag_deinit(&c->diag);
	buf_deinit(&c->path);
	array_deinit(&c->moves);
	for (unsigned i = 0; i < STATE_FILES; i++) buf_deinit(&c->states[i].metas);
	mem_free(c);
	return e;
}
