/* SPDX-License-Identifier: Apache-2.0 */
/* Receives a snapshot from the leader (S19).
 *
 *   BEGIN → a new generation of the log, which may keep the old entries (S30) → chunks in order, each answered when stored → COMMIT → libraft is closed, so
 *   that it acknowledges no entry that is about to be void → INSTALL durable → the owner frees its state → a worker
 *   loads the new one → the owner takes it → libraft starts with it → DONE
 *
 * Until COMMIT the replica is an ordinary follower. It accepts nothing from a leader of an old term. */
#include "group.h"

#include "thebes/log_keep.h"

struct chunk {
	struct list link;
	uint64_t seq;
	enum frame_chunk what; /* 0: this is COMMIT */
	struct buf bytes;
};

enum receive_state { RECEIVE_CHUNKS, RECEIVE_COMMITTING, RECEIVE_LOADING, RECEIVE_CANCELLED };

struct snapshot_receive {
	struct group_op op;
	struct log_install *log; /* owned until committed or failed */
	enum receive_state state;
	uint64_t from, term, id, index, index_term, conf_index;
	struct buf conf;
	struct state_batch changes;        /* owned: of the owner, to the received state */
	uint64_t attempt;                  /* of the last BEGIN */
	uint64_t next;                     /* number of the chunk to store next */
	uint64_t arrived;                  /* number of the next chunk to arrive */
	uint64_t last_entry;               /* index of the last entry that was stored */
	uint64_t entry_bytes, state_bytes; /* stored so far */
	struct list chunks;                /* arrived, not yet stored */
	struct log_install_req req;
	uint64_t received_ms;
	uint64_t awaited_until_ms;       /* after COMMIT: the leader is asked to wait until then */
	bool is_sealing, stores_changes; /* the request in progress is not about a chunk */
	bool busy;                       /* a request or a job is in progress */
	/* for the job alone */
	struct io_job job;
	const struct group_ops *ops; /* the owner's: `load` does not get the owner */
	struct group_load load;
	struct buf term_starts; /* owned: the history of the loaded state */
	enum err job_result;
};

enum { CHUNKS_MAX = 16 };
/* A large state takes longer to commit and load than a leader waits for a silent replica. The leader would then drop the
 * entries that follow the snapshot. It must not keep them for a replica that is slower than this. */
enum { STATE_BYTES_PER_MS = 1024 };
/* Entries up to this size are stored even on a full disk, because such a snapshot may be what frees its space. */
#define SMALL_SNAPSHOT_BYTES (4 * MIB)

static void chunks_free(struct snapshot_receive *i)
{
	struct list *l;
	while ((l = list_pop_front(&i->chunks))) {
		struct chunk *c = CONTAINER_OF(l, struct chunk, link);
		buf_deinit(&c->bytes);
		mem_free(c);
	}
}

static void snapshot_receive_destroy(struct group_op *a)
{
	struct snapshot_receive *i = CONTAINER_OF(a, struct snapshot_receive, op);
	chunks_free(i);
	if (i->ops) i->ops->drop(&i->load);
	buf_deinit(&i->conf);
	buf_deinit(&i->term_starts);
	state_batch_deinit(&i->changes);
	mem_free(i);
}

/* Cancels the snapshot here; a log request in progress frees it when it completes. */
static void snapshot_receive_end(struct snapshot_receive *i)
{
	struct group *g = i->op.g;
	g->snapshot_receive = NULL;
	g->doubt.frozen_until_ms = 0;
	i->state = RECEIVE_CANCELLED;
	if (i->busy) return;
	if (i->log) log_install_abort(i->log);
	i->log = NULL;
	group_op_remove(&i->op);
	snapshot_receive_destroy(&i->op);
}

void snapshot_receive_stop(struct group *g)
{
	if (g->snapshot_receive) snapshot_receive_end(g->snapshot_receive);
}

static void snapshot_receive_reply(struct group *g, uint64_t to, uint64_t term, uint64_t id, enum frame_answer what,
	uint64_t seq, uint64_t index, uint64_t attempt)
{
	if (!to) return; /* snapshot_receive_empty */
	struct frame_out *o = group_frame(g, FRAME_INSTALL_ANSWER, to);
	frame_u64(o, term);
	frame_u64(o, id);
	frame_u64(o, seq);
	frame_u64(o, index);
	frame_u64(o, attempt);
	frame_u64(o, what);
	frame_end(o);
	(void)group_send(g, to, RAFT_TRAFFIC_FRAMES);
}

/* ---- storing ---- */

static bool entries_are_ours(const struct group *g, struct snapshot_receive *i, struct slice entries)
{
	struct entry_head head;
	struct slice body;
	enum err e;
	while ((e = entry_next(&entries, &head, &body)) == OK) {
		bool known = head.kind >= ENTRY_COMMAND && head.kind <= ENTRY_CHANGE;
		if (!known || head.group != g->id || head.index <= i->last_entry || head.index > i->index) return false;
		i->last_entry = head.index;
	}
	return e == ERR_EOF;
}

static bool changes_are_whole(struct slice changes)
{
	bool put;
	struct slice key, value;
	enum err e;
	while ((e = state_batch_next(&changes, &put, &key, &value)) == OK)
		if (!put || key.n == 0 || key.n > STATE_KEY_MAX || value.n > STATE_VALUE_MAX) return false;
	return e == ERR_EOF;
}

static void snapshot_receive_abort(struct snapshot_receive *i, const char *why)
{
	struct group *g = i->op.g;
	diag_line(g->set->diag, DIAG_WARN, "raft %s: refill from=%llx given up: %s", log_group_label(g->log),
		(unsigned long long)i->from, why);
	snapshot_receive_reply(g, i->from, i->term, i->id, FRAME_ANSWER_NO, i->next, g->last, 0);
	snapshot_receive_end(i);
}

static void snapshot_receive_step(struct snapshot_receive *i);
static void snapshot_receive_commit(struct snapshot_receive *i);

static void snapshot_receive_fail(struct snapshot_receive *i, enum err e)
{
	progress_set_lacks_space(i->op.g, e == ERR_NO_SPACE);
	snapshot_receive_abort(i, err_text(e));
}

/* Returns the snapshot of a completed request, or NULL if it has ended. */
static struct snapshot_receive *snapshot_receive_after(struct log_install_req *req)
{
	struct snapshot_receive *i = CONTAINER_OF(req, struct snapshot_receive, req);
	i->busy = i->is_sealing = i->stores_changes = false;
	if (req->result != OK) i->log = NULL; /* the log has freed it after the error */
	if (i->state == RECEIVE_CANCELLED)
		snapshot_receive_end(i);
	else if (req->result != OK)
		snapshot_receive_fail(i, req->result);
	else
		return i;
	return NULL;
}

/* Answers the last BEGIN. An answer without its number only keeps the leader waiting. */
static void snapshot_receive_reply_position(struct snapshot_receive *i)
{
	const struct log_kept kept = log_install_kept(i->log);
	if (kept.index && i->arrived == 1)
		snapshot_receive_reply(
			i->op.g, i->from, i->term, i->id, FRAME_ANSWER_KEPT, kept.seq, kept.index, i->attempt);
	else
		snapshot_receive_reply(i->op.g, i->from, i->term, i->id, FRAME_ANSWER_NEXT, i->arrived, 0,
			i->is_sealing ? 0 : i->attempt);
}

static void snapshot_kept_sealed(struct log_install_req *req)
{
	struct snapshot_receive *i = snapshot_receive_after(req);
	if (!i) return;
	i->last_entry = log_install_kept(i->log).index;
	snapshot_receive_reply_position(i);
}

static void snapshot_changes_stored(struct log_install_req *req)
{
	struct snapshot_receive *i = snapshot_receive_after(req);
	if (i) snapshot_receive_step(i);
}

static void snapshot_chunk_stored(struct log_install_req *req)
{
	struct snapshot_receive *i = snapshot_receive_after(req);
	if (!i) return;
	i->next++;
	snapshot_receive_reply(i->op.g, i->from, i->term, i->id, FRAME_ANSWER_NEXT, i->next, 0, 0);
	snapshot_receive_step(i);
}

/* The owner's changes follow the whole state, so that they replace its values. */
static void snapshot_store_changes(struct snapshot_receive *i)
{
	i->busy = i->stores_changes = true;
	i->req = (struct log_install_req) { .done = snapshot_changes_stored };
	log_install_state(i->log, buf_slice(&i->changes.ops), &i->req);
	state_batch_deinit(&i->changes);
}

static void snapshot_receive_step(struct snapshot_receive *i)
{
	struct group *g = i->op.g;
	struct list *l = list_first(&i->chunks);
	if (!l || i->busy || i->state != RECEIVE_CHUNKS) return;
	struct chunk *c = CONTAINER_OF(l, struct chunk, link);
	if (c->what == 0 && i->changes.ops.n) {
		snapshot_store_changes(i);
		return;
	}
	if (c->what == 0) {
		snapshot_receive_commit(i);
		return;
	}
	bool whole = c->what == FRAME_CHUNK_ENTRIES ? entries_are_ours(g, i, buf_slice(&c->bytes))
						    : changes_are_whole(buf_slice(&c->bytes));
	if (!whole) {
		snapshot_receive_abort(i, "a chunk is malformed");
		return;
	}
	if (c->what == FRAME_CHUNK_ENTRIES) i->entry_bytes += c->bytes.n;
	if (c->what == FRAME_CHUNK_STATE) i->state_bytes += c->bytes.n;
	/* S16: like appended entries, a snapshot leaves the space that checkpoints need. */
	if (i->entry_bytes > SMALL_SNAPSHOT_BYTES &&
		log_admit(g->set->log, LOG_ADMIT_FREES, c->bytes.n) == ERR_NO_SPACE) {
		snapshot_receive_fail(i, ERR_NO_SPACE);
		return;
	}
	if (!room_admit_state(g, i->state_bytes)) {
		snapshot_receive_fail(i, ERR_NO_MEMORY);
		return;
	}
	i->busy = true;
	i->req = (struct log_install_req) { .done = snapshot_chunk_stored };
	if (c->what == FRAME_CHUNK_ENTRIES)
		log_install_entries(i->log, buf_slice(&c->bytes), &i->req);
	else
		log_install_state(i->log, buf_slice(&c->bytes), &i->req);
	list_remove(&c->link);
	buf_deinit(&c->bytes);
	mem_free(c);
}

/* ---- committing ---- */

/* On a worker: do not touch the group or its owner, which continue on the loop. */
static void load_run(struct io_job *job)
{
	struct snapshot_receive *i = CONTAINER_OF(job, struct snapshot_receive, job);
	i->job_result = i->ops->load(&i->load);
	history_load(&i->load, &i->term_starts);
}

static void load_done(struct io_job *job)
{
	struct snapshot_receive *i = CONTAINER_OF(job, struct snapshot_receive, job);
	struct group *g = i->op.g;
	i->busy = false;
	if (i->state == RECEIVE_CANCELLED) {
		snapshot_receive_end(i);
		return;
	}
	g->applied = g->reported = i->index;
	g->applied_term = i->index_term;
	g->last = i->index;
	g->committed = group_is_diverged(g) ? i->index : u64_max(g->committed, i->index);
	history_replace(g, &i->term_starts);
	group_set_conf(g, buf_slice(&i->conf), i->conf_index);
	buf_deinit(&g->tail);
	uint64_t from = i->from, term = i->term, id = i->id, index = i->index;
	enum err e = i->job_result;
	if (e == OK) e = g->ops->take(g->owner, &i->load);
	snapshot_receive_end(i);
	if (e != OK) {
		group_stop(g, GROUP_BROKEN, "%s is out of service, the state that a peer sent cannot be loaded: %s",
			log_group_label(g->log), err_text(e));
		return;
	}
	group_log_attach(g);
	g->doubt.has_gap = g->is_conf_vacant;
	g->doubt.snapshot_index_min = 0;
	g->repair.unchecked_from = 0;
	doubt_refresh(g);
	if (from) diag_count(g->set->diag, COUNTER_raft_installs);
	/* Writes of the old generation may still be in progress. instance_reopen waits for them, and then loads the
	 * log. */
	instance_reopen(g);
	snapshot_receive_reply(g, from, term, id, FRAME_ANSWER_DONE, 0, index, 0);
}

static void snapshot_receive_committed(struct log_install_req *req)
{
	struct snapshot_receive *i = CONTAINER_OF(req, struct snapshot_receive, req);
	struct group *g = i->op.g;
	i->busy = false;
	i->log = NULL;
	if (i->state == RECEIVE_CANCELLED) {
		snapshot_receive_end(i);
		return;
	}
	if (req->result != OK) {
		snapshot_receive_fail(i, req->result);
		if (g->state == GROUP_RUNNING) instance_reopen(g); /* from the old state */
		return;
	}
	/* Until the owner has the new state, it cannot judge the entries in the log. */
	log_group_detach(g->log);
	g->trim_index = 0;
	if (g->ops->unload) g->ops->unload(g->owner);
	diag_add(g->set->diag, COUNTER_raft_install_state_bytes, i->state_bytes);
	i->state = RECEIVE_LOADING;
	i->busy = true;
	i->ops = g->ops;
	i->load =
		(struct group_load) { log_state(g->set->log), g->id, i->index, io_random_u64(g->set->io), NULL, false };
	if (conf_is_vacant(buf_slice(&i->conf))) i->load.index = 0;
	i->job = (struct io_job) { .run = load_run, .done = load_done };
	io_job_submit(g->set->io, IO_POOL_CHECKPOINT, &i->job);
}

/* Returns the index that a snapshot for a damaged replica must reach: everything that it acknowledged. Uncommitted
 * entries behind a hole are never truncated, so there only committed ones count. */
static uint64_t needed_up_to(const struct group *g)
{
	struct log_group_info info;
	if (!g->doubt.has_gap) return g->last;
	log_group_info(g->log, &info);
	return u64_max(info.commit_index, g->doubt.snapshot_index_min);
}

/* Returns true if a snapshot up to that entry is useless: the log has the entry, and so everything before it; or the
 * replica is damaged, and has acknowledged later entries. */
static bool has_entry_of(const struct group *g, uint64_t index, uint64_t term)
{
	if (group_is_diverged(g)) return false;
	if (g->doubt.awaits_snapshot) return index < needed_up_to(g);
	return index <= g->applied || group_term_at(g, index) == term;
}

static void snapshot_receive_commit(struct snapshot_receive *i)
{
	struct group *g = i->op.g;
	struct log_install *log = i->log;
	if (has_entry_of(g, i->index, i->index_term)) {
		/* the replica has acknowledged later entries than the snapshot has */
		snapshot_receive_abort(i, "entries were faster");
		return;
	}
	i->state = RECEIVE_COMMITTING;
	i->awaited_until_ms = set_now_ms(g->set) + i->state_bytes / STATE_BYTES_PER_MS;
	i->busy = true;
	i->req = (struct log_install_req) { .done = snapshot_receive_committed };
	chunks_free(i);
	if (group_has_bug(g, FAULT_bug_s19_early_answer)) {
		snapshot_receive_reply(g, i->from, i->term, i->id, FRAME_ANSWER_DONE, 0, i->index, 0);
	} else {
		instance_stop(g);
		lib_set_state(g, LIB_STOPPED); /* also if it was about to start again */
	}
	log_install_commit(log, i->index, i->index_term, buf_slice(&i->conf), i->conf_index, i->index + 1, &i->req);
}

void snapshot_receive_empty(
	struct group *g, struct log_install *install, uint64_t index, uint64_t term, struct slice conf)
{
	repair_stop(g);
	struct snapshot_receive *i = g->snapshot_receive = NEW(struct snapshot_receive);
	*i = (struct snapshot_receive) { .log = install,
		.state = RECEIVE_COMMITTING,
		.index = index,
		.index_term = term,
		.conf_index = index,
		.req.done = snapshot_receive_committed,
		.busy = true };
	buf_append_slice(&i->conf, conf);
	list_init(&i->chunks);
	group_op_add(g, &i->op, snapshot_receive_destroy);
	log_install_commit(install, index, term, conf, index, index + 1, &i->req);
}

/* ---- frames ---- */

static bool is_current(struct group *g, const struct frame *f)
{
	return lib_is_running(g) && raft_state(&g->raft) == RAFT_FOLLOWER && f->term == g->raft.current_term &&
	       group_leader(g) == f->from;
}

/* Drops the chunks that wait: the leader sends them again, perhaps with other content. */
static void on_begin_again(struct snapshot_receive *i, uint64_t attempt)
{
	i->received_ms = set_now_ms(i->op.g->set);
	if (i->received_ms < i->awaited_until_ms)
		snapshot_receive_reply(i->op.g, i->from, i->term, i->id, FRAME_ANSWER_NEXT, 0, 0, 0);
	if (i->state != RECEIVE_CHUNKS) return;
	i->attempt = attempt;
	i->arrived = i->next + (i->busy && !i->is_sealing && !i->stores_changes);
	chunks_free(i);
	snapshot_receive_reply_position(i);
}

/* S30 */
static void snapshot_receive_keep(struct snapshot_receive *i, struct slice summary)
{
	struct group *g = i->op.g;
	if (summary.n == 0 || !g->ops->compare_summary || group_is_diverged(g)) return;
	if (!g->ops->compare_summary(g->owner, summary, g->applied, &i->changes)) return;
	if (g->in_doubt || g->doubt.awaits_snapshot) return;
	i->req = (struct log_install_req) { .done = snapshot_kept_sealed };
	i->busy = i->is_sealing = log_install_keep(i->log, &i->req);
}

static void on_begin(struct group *g, const struct frame *f)
{
	const struct frame_install_begin *b = &f->install_begin;
	struct snapshot_receive *i = g->snapshot_receive;
	if (i && i->id == b->snapshot_id && i->from == f->from && i->term == f->term) {
		on_begin_again(i, b->attempt);
		return;
	}
	if (!is_current(g, f) || g->history.divergence == DIVERGENCE_FOUND) return;
	if (doubt_skips_conf(g, b->conf, b->index) || has_entry_of(g, b->index, b->index_term)) {
		/* A damaged replica accepts no entries until the leader's checkpoint has reached that index. */
		if (g->doubt.awaits_snapshot)
			g->doubt.frozen_until_ms = set_now_ms(g->set) + 4 * (uint64_t)g->set->options.election_ms;
		snapshot_receive_reply(g, f->from, f->term, b->snapshot_id, FRAME_ANSWER_NO, 0, needed_up_to(g), 0);
		return;
	}
	if (i && i->state != RECEIVE_CHUNKS) return;
	if (room_postpones_snapshot(g)) {
		snapshot_receive_reply(g, f->from, f->term, b->snapshot_id, FRAME_ANSWER_NO, 1, g->last, b->attempt);
		return;
	}
	if (i) snapshot_receive_end(i);
	if (g->doubt.awaits_snapshot) g->doubt.frozen_until_ms = UINT64_MAX; /* until the snapshot ends */
	i = NEW(struct snapshot_receive);
	enum err e = log_install_begin(g->log, &i->log);
	if (e != OK) {
		mem_free(i);
		return; /* an earlier one is still being freed: the leader tries again */
	}
	repair_stop(g);
	i->from = f->from;
	i->term = f->term;
	i->id = b->snapshot_id;
	i->index = b->index;
	i->index_term = b->index_term;
	i->conf_index = b->conf_index;
	buf_append_slice(&i->conf, b->conf);
	i->next = i->arrived = 1;
	i->received_ms = set_now_ms(g->set);
	list_init(&i->chunks);
	group_op_add(g, &i->op, snapshot_receive_destroy);
	g->snapshot_receive = i;
	i->attempt = b->attempt;
	progress_on_snapshot(g, b->index);
	snapshot_receive_keep(i, b->summary);
	snapshot_receive_reply_position(i);
}

static void snapshot_store_chunk(struct snapshot_receive *i, uint64_t seq, enum frame_chunk what, struct slice bytes)
{
	if (i->state != RECEIVE_CHUNKS || i->is_sealing || seq != i->arrived)
		return; /* lost or repeated: the leader asks for the position */
	struct chunk *c = NEW(struct chunk);
	c->seq = seq;
	c->what = what;
	buf_append_slice(&c->bytes, bytes);
	list_push_back(&i->chunks, &c->link);
	i->arrived++;
	snapshot_receive_step(i);
}

void snapshot_receive_frame(struct group *g, const struct frame *f)
{
	struct snapshot_receive *i = g->snapshot_receive;
	if (frame_begins_install(f)) {
		on_begin(g, f);
		return;
	}
	uint64_t id = f->kind == FRAME_INSTALL_CHUNK ? f->install_chunk.snapshot_id : f->install_commit.snapshot_id;
	if (!i || i->id != id || i->from != f->from || i->term != f->term) return;
	if (i->state == RECEIVE_CHUNKS && !is_current(g, f)) {
		snapshot_receive_end(i);
		return;
	}
	i->received_ms = set_now_ms(g->set);
	if (f->kind == FRAME_INSTALL_COMMIT)
		snapshot_store_chunk(i, f->install_commit.seq, (enum frame_chunk)0, SLICE_NULL);
	else if (f->install_chunk.bytes.n && i->arrived - i->next < CHUNKS_MAX)
		snapshot_store_chunk(i, f->install_chunk.seq, f->install_chunk.what, f->install_chunk.bytes);
}

/* Cancels the snapshot if the leader is silent or has changed. */
void snapshot_receive_tick(struct group *g)
{
	struct snapshot_receive *i = g->snapshot_receive;
	if (i->state != RECEIVE_CHUNKS) return;
	if (set_link_is_saturated(g->set, i->from, RAFT_TRAFFIC_BULK)) i->received_ms = set_now_ms(g->set);
	bool silent = set_now_ms(g->set) - i->received_ms > 16 * (uint64_t)g->set->options.election_ms;
	bool deposed = lib_is_running(g) && g->raft.current_term != i->term;
	if (silent || deposed) snapshot_receive_end(i);
}
