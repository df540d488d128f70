/* SPDX-License-Identifier: Apache-2.0 */
/* install — replaces the content of a group with another complete state and log (S19). They come from a peer, or, when
 * an operator accepts a loss on a single node, from the readable part of the group itself (src/storage/raft/accept_loss.c).
 * Both are written to the directory of a new generation, and take effect with one record of the journal.
 *
 *   begin ──> keep: a checkpoint seals the group's segments, if the new generation continues them (kept_segments.c)
 *        ──> entries, state … (checkpoint pool, chunk by chunk) ──> commit: files synced
 *        ──> INSTALL in the journal: the install takes effect
 *        ──> the next checkpoint moves the state into the state store ──> done
 *
 * A crash before INSTALL leaves an orphaned directory. After a crash that follows INSTALL, the next start finishes the
 * install (recover_installs.c). `done` waits for the checkpoint, so that the owner finds the installed state in
 * log_state. */
#include "kept_segments.h"
#include "log_internal.h"

struct log_install {
	struct list link; /* log.installs */
	struct log *log;
	struct log_group *g;         /* borrowed; NULL once the group was deleted or the install given up */
	struct log_install_req *req; /* borrowed while a request is in progress */
	bool is_working, is_aborted, is_recorded;
	bool is_waiting;   /* the files are durable; INSTALL waits for space in the journal */
	uint64_t seals_to; /* log_install_keep waits for the entries up to here; 0: it does not */
	unsigned seal_checkpoints;
	struct log_kept kept;
	struct io_job job;
	struct pace pace;
	char *dir; /* owned: used by `place` */
	/* used by the worker while a job runs */
	struct segment_place place;
	struct segment_writer writer;
	struct io_file *state; /* owned; NULL before the first chunk of state */
	uint64_t state_bytes, state_unsynced_bytes;
	uint32_t state_crc;
	struct term_ranges terms;
	uint64_t seq_last;
	struct buf chunk; /* owned: the entries or the state that the job adds */
	bool is_made, is_unsynced;
	enum err result;
	/* parameters of the commit */
	uint64_t index, term, conf_index, contiguous_from;
	struct buf conf; /* owned */
};

const char *install_state_path(const struct segment_place *p, struct buf *path)
{
	(void)segment_dir_path(p, path);
	buf_append_str(path, "/state");
	return buf_str(path);
}

enum err install_scan_state(
	struct io *io, const struct segment_place *place, uint64_t bytes, uint32_t crc, struct batch_file *out)
{
	struct buf path = { 0 };
	const enum err e = batch_file_scan(out, io, install_state_path(place, &path), bytes, crc);
	buf_deinit(&path);
	return e;
}

/* ---- on the worker ---- */

/* Begins every job. */
static enum err install_make(struct log_install *i, struct io *io)
{
	pace_work(&i->pace, LOG_WORK_INSTALL);
	if (i->is_made) return OK;
	/* An earlier attempt may have left files, for instance one that a crash ended. */
	enum err e = segment_dir_remove(io, &i->place);
	if (e == OK) e = segment_dir_make(io, &i->place);
	i->is_made = e == OK;
	return e;
}

/* Adds the entry's term. In a hole before the entry, only the term of the last missing entry is known. */
static void install_run(struct log_install *i, const struct entry_head *h, uint64_t last)
{
	if (h->index > last + 1) {
		term_ranges_insert(&i->terms, last + 1, 0);
		if (h->index > 1) term_ranges_insert(&i->terms, h->index - 1, h->prev_term);
	}
	term_ranges_insert(&i->terms, h->index, h->term);
}

static uint64_t install_last_index(const struct log_install *i)
{
	const struct segment_list *l = &i->writer.list;
	return l->count ? l->rows[l->count - 1].last_index : i->kept.index;
}

static void entries_run(struct io_job *job)
{
	struct log_install *i = CONTAINER_OF(job, struct log_install, job);
	i->result = install_make(i, job->io);
	struct slice in = buf_slice(&i->chunk);
	while (i->result == OK && in.n) {
		struct entry_head h;
		struct slice body, entry = in;
		enum err e = entry_next(&in, &h, &body);
		uint64_t last = install_last_index(i);
		if (e != OK || h.group != i->place.group || h.index <= last || h.kind == 0 || h.kind >= ENTRY_VOTE) {
			i->result = ERR_CORRUPT;
			return;
		}
		install_run(i, &h, last);
		i->seq_last = u64_max(i->seq_last, h.seq_last);
		i->result = segment_writer_add(&i->writer, &h, slice_first(entry, entry_bytes(h.body_bytes)));
	}
}

static void state_run(struct io_job *job)
{
	struct log_install *i = CONTAINER_OF(job, struct log_install, job);
	struct slice in = buf_slice(&i->chunk), key, value;
	bool put;
	enum err e;
	while ((e = state_batch_next(&in, &put, &key, &value)) == OK) continue;
	i->result = e == ERR_EOF ? install_make(i, job->io) : ERR_CORRUPT;
	if (i->result == OK && !i->state) {
		struct buf path = { 0 };
		i->result = io_file_open(job->io, install_state_path(&i->place, &path),
			IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_TRUNCATE, &i->state);
		buf_deinit(&path);
	}
	for (struct slice rest = buf_slice(&i->chunk); i->result == OK && rest.n;) {
		struct slice v = slice_first(rest, (size_t)u64_min(rest.n, pace_piece_bytes(&i->pace)));
		i->result = io_file_write(i->state, i->state_bytes, &v, 1);
		i->state_bytes += v.n;
		i->state_crc = crc32c(i->state_crc, v.p, v.n);
		i->state_unsynced_bytes += v.n;
		if (i->result == OK) i->result = pace_sync(&i->pace, i->state, &i->state_unsynced_bytes);
		rest = slice_from(rest, v.n);
	}
}

static void install_commit_run(struct io_job *job)
{
	struct log_install *i = CONTAINER_OF(job, struct log_install, job);
	struct buf path = { 0 };
	i->result = install_make(i, job->io);
	if (!i->is_unsynced) {
		if (i->result == OK) i->result = segment_writer_sync(&i->writer);
		if (i->result == OK && i->state) i->result = io_file_sync(i->state);
		if (i->result == OK) i->result = io_dir_sync(job->io, segment_dir_path(&i->place, &path));
	}
	buf_deinit(&path);
}

/* ---- on the loop ---- */

static void install_free(struct log_install *i)
{
	list_remove_if_linked(&i->link);
	if (i->g) install_abort_group(i->g);
	segment_writer_deinit(&i->writer);
	term_ranges_deinit(&i->terms);
	io_file_close(i->state);
	buf_deinit(&i->chunk);
	buf_deinit(&i->conf);
	mem_free(i->dir);
	mem_free(i);
}

/* Frees the install. Its files are unlinked later, unless INSTALL is in the journal. */
static void install_discard(struct log_install *i)
{
	if (!i->is_recorded) checkpoints_unlink_later(i->log, i->place.group, i->place.generation, 0);
	install_free(i);
}

static void install_answer(struct log_install *i, enum err e)
{
	struct log_install_req *req = i->req;
	i->req = NULL;
	bool has_ended = e != OK || i->is_recorded;
	if (has_ended && i->is_recorded)
		install_free(i);
	else if (has_ended)
		install_discard(i);
	if (!req) return;
	req->result = e;
	req->done(req);
}

enum err log_install_begin(struct log_group *g, struct log_install **out)
{
	struct log *l = g->log;
	*out = NULL;
	ASSERT(!l->is_closing);
	if (g->install || g->is_installed) return ERR_BUSY;
	struct log_install *i = NEW(struct log_install);
	i->log = l;
	i->g = g;
	i->dir = mem_strdup(l->options.dir);
	log_group_place(g, &i->place);
	i->place.dir = i->dir;
	i->place.pace = &i->pace;
	g->generation_tried = u64_max(g->generation_tried, g->generation) + 1;
	i->place.generation = g->generation_tried;
	struct segment_list none = { 0 };
	segment_writer_init(&i->writer, l->io, &i->place, l->options.segment_bytes_max, &none);
	list_push_back(&l->installs, &i->link);
	g->install = i;
	*out = i;
	return OK;
}

bool log_install_keep(struct log_install *i, struct log_install_req *r)
{
	struct log_group *g = i->g;
	ASSERT(g && !i->req && !i->is_made && !i->is_working && r->done);
	if (g->applied_index == 0 || !kept_segments_are_worth_it(g)) return false;
	i->req = r;
	i->seals_to = g->applied_index;
	return true;
}

struct log_kept log_install_kept(const struct log_install *i) { return i->kept; }

/* Requests checkpoints until the segments are sealed; a crowded journal may leave some entries out. Returns true if it has
 * completed the request. While checkpoints fail, the install could not take effect either. */
static bool install_keep_step(struct log_install *i)
{
	enum { SEAL_CHECKPOINTS_MAX = 3 };
	struct log_group *g = i->g;
	struct log *l = i->log;
	enum err e = OK;
	g->needs_seal = !g->doubt && !kept_segments_are_sealed(g, i->seals_to);
	if (g->needs_seal && (l->is_closing || l->checkpoints.is_stopped)) e = ERR_CLOSED;
	if (g->needs_seal && io_timer_is_armed(&l->checkpoints.retry))
		e = l->checkpoints.lacked_space ? ERR_NO_SPACE : ERR_BUSY;
	if (g->needs_seal && e == OK && checkpoints_is_busy(l)) return false;
	if (g->needs_seal && e == OK && i->seal_checkpoints++ < SEAL_CHECKPOINTS_MAX) {
		log_checkpoint_now(l, NULL);
		return false;
	}
	g->needs_seal = false;
	if (!g->doubt) i->kept = kept_segments_end(g, i->seals_to);
	if (i->kept.index) {
		term_ranges_copy(&i->terms, &g->terms);
		term_ranges_truncate(&i->terms, i->kept.index + 1);
	}
	i->seq_last = i->kept.seq;
	i->seals_to = 0;
	install_answer(i, e);
	return true;
}

static void install_done(struct io_job *job);

static void install_work(struct log_install *i, struct log_install_req *req, void (*run)(struct io_job *j))
{
	ASSERT(!i->req && !i->is_working && !i->is_aborted && req->done);
	i->req = req;
	i->is_working = true;
	i->job = (struct io_job) { .run = run, .done = install_done };
	pace_init(&i->pace, i->log);
	log_job(i->log, IO_POOL_CHECKPOINT, &i->job);
}

void log_install_entries(struct log_install *i, struct slice entries, struct log_install_req *r)
{
	buf_clear(&i->chunk);
	buf_append_slice(&i->chunk, entries);
	/* An install can fill the disk between two measurements. */
	i->log->space.free_bytes = saturating_sub(i->log->space.free_bytes, entries.n);
	install_work(i, r, entries_run);
}

void log_install_state(struct log_install *i, struct slice batch, struct log_install_req *r)
{
	buf_clear(&i->chunk);
	buf_append_slice(&i->chunk, batch);
	i->log->space.free_bytes = saturating_sub(i->log->space.free_bytes, batch.n);
	install_work(i, r, state_run);
}

void log_install_commit(struct log_install *i, uint64_t index, uint64_t term, struct slice conf, uint64_t conf_index,
	uint64_t contiguous_from, struct log_install_req *r)
{
	ASSERT(index > 0 && term > 0 && contiguous_from <= index + 1);
	i->index = index;
	i->term = term;
	i->conf_index = conf_index;
	i->contiguous_from = contiguous_from;
	buf_append_slice(&i->conf, conf);
	if (i->g) i->g->is_committing = true;
	i->is_unsynced = log_has_bug(i->log, FAULT_bug_s19_install_unsynced);
	install_work(i, r, install_commit_run);
}

static void install_encode(const struct log_install *i, const struct segment_list *segments, struct buf *body)
{
	struct install_body b = {
		.generation = i->place.generation,
		.contiguous_from = i->contiguous_from,
		.conf_index = i->conf_index,
		.seq_last = i->seq_last,
		.state_bytes = i->state_bytes,
		.state_crc = i->state_crc,
		.conf = buf_slice(&i->conf),
	};
	segment_list_copy(&b.segments, segments);
	term_ranges_copy(&b.terms, &i->terms);
	install_body_encode(&b, body);
	install_body_deinit(&b);
}

static void install_record(struct log_install *i, struct slice body)
{
	struct entry_head h = { .kind = ENTRY_INSTALL, .group = i->g->id, .index = i->index, .term = i->term };
	(void)journal_add(i->log, i->g, &h, body);
	i->is_recorded = true;
	diag_count(i->log->diag, COUNTER_log_installs);
	diag_trace(i->log->diag, "log install", i->g->id, i->place.generation, i->index);
}

/* Replaces the group's content in memory with that of the install, as the INSTALL record does on disk. */
static void install_switch(struct log_install *i, const struct segment_list *segments)
{
	struct log_group *g = i->g;
	struct log *l = i->log;
	log_group_clear_unapplied(g);
	l->uncheckpointed_bytes -= g->uncheckpointed_bytes;
	g->uncheckpointed_bytes = 0;
	checkpoints_unlink_later_replaced(g, segments, journal_last_number(l));
	checkpoints_forget_group(l, g);
	g->generation = i->place.generation;
	g->is_installed = true;
	g->log->has_no_installed = false;
	g->installed_state_bytes = i->state_bytes;
	g->installed_state_crc = i->state_crc;
	locations_deinit(&g->locations);
	locations_deinit(&g->after_gap);
	g->locations.first = i->index + 1;
	g->checkpointed_index = g->last_index = g->durable_index = i->index;
	g->checkpointed_seq = g->last_seq = i->seq_last;
	g->last_term = i->term;
	g->state_index = g->applied_index = i->index;
	g->state_term = g->applied_term = i->term;
	g->commit_index = i->index; /* lower than before in a replica of another history (S31) */
	g->contiguous_from = u64_max(i->contiguous_from, 1);
	g->conf_index = g->applied_conf_index = i->conf_index;
	buf_clear(&g->conf);
	buf_append_slice(&g->conf, buf_slice(&i->conf));
	buf_clear(&g->applied_conf);
	buf_append_slice(&g->applied_conf, buf_slice(&i->conf));
	segment_list_deinit(&g->segments);
	segment_list_copy(&g->segments, segments);
	for (uint32_t k = 0; k < segments->count && segments->rows[k].generation; k++)
		diag_add(l->diag, COUNTER_log_install_kept_bytes, segments->rows[k].bytes);
	term_ranges_deinit(&g->terms);
	term_ranges_copy(&g->terms, &i->terms);
	g->damaged = (struct segment_range) { 0 };
	missing_forget(g);
	g->missing.is_watched = false;
	g->is_end_lost = g->is_only_applied_damaged = false;
	g->recorded_doubt_to = 0;
	if (g->doubt) g->doubt_from = i->index + 1; /* until the doubt ends, it covers no installed entry */
	g->trim_index = 0;
	g->epoch++;
	g->cuts++;
}

/* S8: adds INSTALL to the journal, or waits until a checkpoint has made space. INSTALL may use the reserve, but not
 * the space that is needed to free the next slot. Returns false if the install has failed. */
static bool install_try(struct log_install *i)
{
	struct buf body = { 0 };
	struct segment_list segments = { 0 };
	if (!kept_segments_list(i->g, i->kept, &segments)) {
		segment_list_deinit(&segments);
		install_answer(i, ERR_AGAIN);
		return false;
	}
	for (uint32_t k = 0; k < i->writer.list.count; k++) segment_list_push(&segments, &i->writer.list.rows[k]);
	install_encode(i, &segments, &body);
	i->is_waiting = log_admit(i->log, LOG_ADMIT_RESERVED, entry_bytes(body.n)) != OK;
	if (i->is_waiting) i->log->checkpoints.moves_in_row = 0; /* INSTALL needs the space that checkpoints free */
	if (i->is_waiting && i->log->is_closing) install_abort_group(i->g);
	if (!i->is_waiting) {
		install_record(i, buf_slice(&body));
		install_switch(i, &segments);
	}
	segment_list_deinit(&segments);
	buf_deinit(&body);
	return true; /* the next checkpoint completes the request (install_checkpointed) */
}

static void install_written(struct log_install *i)
{
	uint64_t last = install_last_index(i);
	if (last > i->index) {
		install_answer(i, ERR_CORRUPT); /* the last entry is after the index of the state */
		return;
	}
	if (last < i->index) {
		if (last + 1 < i->index) term_ranges_insert(&i->terms, last + 1, 0);
		term_ranges_insert(&i->terms, i->index, i->term);
	}
	(void)install_try(i);
}

static bool is_install_error(enum err e)
{
	/* Its directory has changed its owner, or was removed meanwhile. */
	bool is_name = e == ERR_ACCESS || (segment_is_lost(e) && e != ERR_IO);
	return e == OK || is_name || e == ERR_CORRUPT || e == ERR_NO_SPACE || e == ERR_FILES || e == ERR_NO_MEMORY;
}

static void install_done(struct io_job *job)
{
	struct log_install *i = CONTAINER_OF(job, struct log_install, job);
	struct log *l = i->log;
	bool is_commit = job->run == install_commit_run;
	pace_end(&i->pace);
	i->is_working = false;
	obstacle_note(l, i->result);
	if (!l->is_dead) {
		if (is_commit && !is_install_error(i->result))
			log_fail_stop(l, "install: files were not made durable: %s", err_text(i->result)); /* S17 */
		else if (i->is_aborted)
			install_discard(i);
		else if (!i->g)
			install_answer(i, ERR_CLOSED);
		else if (i->result == OK && is_commit)
			install_written(i);
		else
			install_answer(i, i->result);
	}
	log_job_done(l);
}

/* Completes the install when the checkpoint that contains its state is durable. */
void install_checkpointed(struct log_group *g, enum err e)
{
	if (g->install && g->install->is_recorded) install_answer(g->install, e);
}

void log_install_abort(struct log_install *i)
{
	ASSERT(!i->is_aborted);
	i->req = NULL;
	if (i->is_working) {
		i->is_aborted = true;
		if (i->g) install_abort_group(i->g);
		return;
	}
	/* A recorded install cannot be aborted: the checkpoint finishes it, and `done` is not called. */
	if (i->is_recorded && i->g) return;
	install_discard(i);
}

void install_abort_group(struct log_group *g)
{
	struct log_install *i = g->install;
	if (!i) return;
	i->g = NULL;
	g->install = NULL;
	g->is_committing = g->needs_seal = false;
}

void install_abandon_all(struct log *l)
{
	LIST_EACH (node, &l->installs) {
		struct log_install *i = CONTAINER_OF(node, struct log_install, link);
		if (i->g) install_abort_group(i->g);
	}
}

/* Returns true if it has completed a request. */
static bool install_continue(struct log_install *i)
{
	if (i->g && i->seals_to) return install_keep_step(i);
	if (i->g && i->is_waiting && !install_try(i)) return true;
	/* Requests for deleted groups are completed here, not inside the call that deleted the group. */
	if (i->g || i->is_working || !i->req) return false;
	install_answer(i, ERR_CLOSED);
	return true;
}

void install_step(struct log *l)
{
	struct list *node = l->installs.next;
	/* A callback may have changed the list. */
	while (node != &l->installs)
		node = install_continue(CONTAINER_OF(node, struct log_install, link)) ? l->installs.next : node->next;
}

void install_deinit(struct log *l)
{
	while (!list_is_empty(&l->installs))
		install_free(CONTAINER_OF(list_first(&l->installs), struct log_install, link));
}
