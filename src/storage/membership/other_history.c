/* SPDX-License-Identifier: Apache-2.0 */
/* other_history — sets aside what this node has of another history than its cluster (S31), one replica at a time.
 *
 *   a stream       its messages behind the fork are saved ─> its leader replaces it
 *   the catalogue  its rows are saved ─> they become the former rows ─> its leader replaces it
 *   a former row   that the new catalogue lacks: its station is closed ─> all messages are saved ─> its group is deleted
 *
 * Streams wait for a current catalogue, because only that shows whether their leader has the same stream. */
#include "former_rows.h"
#include "set_aside.h"
#include "thebes/log_history.h"
#include "thebes/raft_history.h"
#include "thebes/store_file.h"

#define SAVE_AGAIN_NS SECONDS(5)
#define COUNT_FILES_NS SECONDS(1)

struct other_history {
	struct membership *membership;
	struct former_rows former;
	bool is_busy; /* one of the next three is in progress */
	struct set_aside saving;
	struct log_req deletion;
	struct io_job job;
	uint64_t save_at_ns, count_at_ns;
	unsigned file_count;
	bool deletes_group;      /* when it is saved */
	bool releases_catalogue; /* when the job has stored the former rows */
	/* for the job alone */
	struct buf encoded;
	enum err job_result;
	unsigned counted;
};

/* ---- former rows ---- */

static const struct catalogue_stream *former_row_successor(const struct membership *m, const struct former_row *r)
{
	const struct catalogue_stream *row = catalogue_find(m->catalogue, buf_slice(&r->account), buf_slice(&r->name));
	return row && row->group == r->group && row->created_ns == r->created_ns ? row : NULL;
}

bool group_is_unverified(const struct membership *m, uint64_t group)
{
	return former_rows_find(&m->other_history->former, group) != NULL;
}

bool group_is_foreign(const struct membership *m, uint64_t group)
{
	const struct former_row *r = former_rows_find(&m->other_history->former, group);
	return r && (r->is_superseded || !former_row_successor(m, r));
}

bool membership_has_unverified_groups(const struct membership *m) { return m->other_history->former.count > 0; }

bool other_history_takes_superseded(struct membership *m, const struct catalogue_stream *row)
{
	struct former_row *r = former_rows_find(&m->other_history->former, row->group);
	if (!r || r->is_settled) return false;
	r->is_superseded = true;
	row_sync(m, row);
	return true;
}

void other_history_fence(struct membership *m)
{
	const struct former_rows *former = &m->other_history->former;
	for (size_t i = 0; i < former->count; i++) {
		struct former_row *r = &former->items[i];
		if (r->is_fenced || former_row_successor(m, r)) continue;
		const struct catalogue_stream row = former_row_view(r);
		const struct station *s = stations_find_any(m->stations, row.account, row.name);
		if (s && station_group(s) == r->group) stations_drop(m->stations, &row);
		r->is_fenced = true;
	}
}

static bool former_note_row(void *arg, const struct catalogue_stream *row)
{
	former_rows_add(arg, row);
	return true;
}

static void former_collect(struct other_history *h)
{
	const struct membership *m = h->membership;
	if (diag_fault(m->diag, FAULT_bug_s31_group_ids_trusted)) return;
	catalogue_each(m->catalogue, former_note_row, &h->former);
	for (struct log_group *lg = log_group_after(m->log, CATALOGUE_GROUP); lg;
		lg = log_group_after(m->log, log_group_id(lg)))
		former_rows_add(&h->former, &(struct catalogue_stream) { .group = log_group_id(lg) });
	for (size_t i = 0; i < h->former.count; i++)
		h->former.items[i].is_fenced = h->former.items[i].is_settled = false;
}

/* ---- jobs ---- */

static void other_history_idle(struct other_history *h, enum err e, const char *what)
{
	struct membership *m = h->membership;
	h->is_busy = false;
	if (m->is_closing) return;
	if (e != OK) {
		diag_line(m->diag, DIAG_ERROR,
			"JetStream: %s of another history cannot be set aside in %s (%s); it is tried again", what,
			log_dir(m->log), err_text(e));
		h->save_at_ns = io_now_ns(m->io) + SAVE_AGAIN_NS;
	}
	membership_step_soon(m);
}

static void other_history_start_job(
	struct other_history *h, void (*run)(struct io_job *), void (*done)(struct io_job *))
{
	h->is_busy = true;
	h->job = (struct io_job) { .run = run, .done = done };
	log_file_job(h->membership->log, &h->job);
}

static void former_store_run(struct io_job *job)
{
	struct other_history *h = CONTAINER_OF(job, struct other_history, job);
	const char *dir = log_dir(h->membership->log);
	h->job_result = h->encoded.n ? store_file_write(job->io, dir, FORMER_ROWS_FILE, buf_slice(&h->encoded))
				     : store_file_remove(job->io, dir, FORMER_ROWS_FILE);
}

static void former_store_done(struct io_job *job)
{
	struct other_history *h = CONTAINER_OF(job, struct other_history, job);
	struct membership *m = h->membership;
	struct group *catalogue = raft_group_find(m->groups, CATALOGUE_GROUP);
	buf_deinit(&h->encoded);
	if (h->job_result == OK && !m->is_closing) {
		former_rows_drop_settled(&h->former);
		m->needs_resync = true;
		m->resync_at_ns = 0;
	}
	if (h->job_result == OK && !m->is_closing && h->releases_catalogue) {
		/* The other history may have deleted streams that the cluster still has (S22). */
		log_suspect_missing_groups(m->log, NULL);
		group_on_set_aside(catalogue);
	}
	other_history_idle(h, h->job_result, "the list of streams");
	log_file_job_done(m->log);
}

static void former_store(struct other_history *h, bool releases_catalogue)
{
	h->releases_catalogue = releases_catalogue;
	former_rows_encode(&h->former, &h->encoded);
	other_history_start_job(h, former_store_run, former_store_done);
}

static void files_count_run(struct io_job *job)
{
	struct other_history *h = CONTAINER_OF(job, struct other_history, job);
	h->counted = log_set_aside_count(job->io, log_dir(h->membership->log));
}

static void files_count_done(struct io_job *job)
{
	struct other_history *h = CONTAINER_OF(job, struct other_history, job);
	h->file_count = h->counted;
	h->count_at_ns = io_now_ns(job->io) + COUNT_FILES_NS;
	h->is_busy = false;
	log_file_job_done(h->membership->log);
}

unsigned membership_set_aside_count(const struct membership *m) { return m->other_history->file_count; }

/* ---- saving ---- */

static void foreign_group_deleted(struct log_req *req)
{
	other_history_idle(CONTAINER_OF(req, struct other_history, deletion), OK, NULL);
}

static void saving_log(const struct membership *m, const struct set_aside *a)
{
	if (a->group == CATALOGUE_GROUP)
		diag_line(m->diag, DIAG_WARN, "JetStream: the catalogue of another history is set aside in %s",
			(const char *)a->path.p);
	else
		diag_line(m->diag, DIAG_WARN,
			"JetStream: %llu messages of another history of stream %.*s are set aside in %s",
			(unsigned long long)a->count, SLICE_FMT(buf_slice(&a->stream)), (const char *)a->path.p);
}

static void saving_done(struct set_aside *a)
{
	struct other_history *h = CONTAINER_OF(a, struct other_history, saving);
	struct membership *m = h->membership;
	if (a->result != OK) {
		other_history_idle(h, a->result, "a replica");
		return;
	}
	struct group *g = raft_group_find(m->groups, a->group);
	struct log_group *lg = log_group_find(m->log, a->group);
	if (a->count) saving_log(m, a);
	h->file_count += a->count > 0;
	if (a->group == CATALOGUE_GROUP) {
		former_collect(h);
		former_store(h, true);
	} else if (h->deletes_group && lg && !g && group_is_foreign(m, a->group)) {
		h->deletion = (struct log_req) { .done = foreign_group_deleted };
		log_group_delete(lg, &h->deletion);
	} else {
		if (g && !h->deletes_group) group_on_set_aside(g);
		other_history_idle(h, OK, NULL);
	}
}

static void saving_start(
	struct other_history *h, const struct catalogue_stream *row, uint64_t shared_index, bool deletes_group)
{
	h->is_busy = true;
	h->deletes_group = deletes_group;
	set_aside_stream(&h->saving, h->membership, row, shared_index);
}

/* ---- steps ---- */

static bool former_row_may_be_superseded(const struct membership *m, const struct former_row *r)
{
	const struct group *g = raft_group_find(m->groups, r->group);
	struct group_status s = { 0 };
	if (g) group_status(g, &s);
	return g && (s.state == GROUP_OPENING || replica_may_be_superseded(m, former_row_successor(m, r), &s));
}

static void former_step(struct other_history *h)
{
	const struct membership *m = h->membership;
	bool has_settled = false;
	for (size_t i = 0; i < h->former.count && !h->is_busy; i++) {
		struct former_row *r = &h->former.items[i];
		const struct catalogue_stream row = former_row_view(r);
		if (!group_is_foreign(m, r->group))
			r->is_settled = !former_row_may_be_superseded(m, r);
		else if (!log_group_find(m->log, r->group))
			r->is_settled = true;
		else if (!raft_group_find(m->groups, r->group))
			saving_start(h, &row, 0, true);
		has_settled |= r->is_settled;
	}
	if (has_settled && !h->is_busy) former_store(h, false);
}

static bool diverged_row_start(void *arg, const struct catalogue_stream *row)
{
	struct other_history *h = arg;
	const struct group *g = raft_group_find(h->membership->groups, row->group);
	uint64_t shared_index;
	if (g && group_awaits_set_aside(g, &shared_index)) saving_start(h, row, shared_index, false);
	return !h->is_busy;
}

void other_history_step(struct membership *m)
{
	struct other_history *h = m->other_history;
	const struct group *catalogue = raft_group_find(m->groups, CATALOGUE_GROUP);
	const uint64_t now = io_now_ns(m->io);
	uint64_t shared_index;
	if (h->is_busy || now < h->save_at_ns) return;
	if (catalogue && group_awaits_set_aside(catalogue, &shared_index)) {
		h->is_busy = true;
		set_aside_catalogue(&h->saving, m);
	} else if (m->is_current) {
		former_step(h);
		if (!h->is_busy && m->groups->unsaved_count) catalogue_each(m->catalogue, diverged_row_start, h);
	}
	/* An operator removes the files. */
	if (!h->is_busy && h->file_count && now >= h->count_at_ns)
		other_history_start_job(h, files_count_run, files_count_done);
}

/* ---- life ---- */

enum err other_history_open(struct membership *m)
{
	struct other_history *h = m->other_history = NEW(struct other_history);
	struct buf stored = { 0 };
	*h = (struct other_history) { .membership = m, .saving.done = saving_done };
	h->file_count = log_set_aside_count(m->io, log_dir(m->log));
	enum err e = store_file_read(m->io, log_dir(m->log), FORMER_ROWS_FILE, &stored);
	if (e == OK && !former_rows_decode(&h->former, buf_slice(&stored))) e = ERR_CORRUPT;
	buf_deinit(&stored);
	other_history_fence(m);
	return e == ERR_NOT_FOUND ? OK : e;
}

void other_history_free(struct membership *m)
{
	struct other_history *h = m->other_history;
	former_rows_deinit(&h->former);
	set_aside_deinit(&h->saving);
	buf_deinit(&h->encoded);
	mem_free(h);
}
