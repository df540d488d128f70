/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a snapshot to a replica that entries alone cannot bring up to date, because it is too far behind or damaged
 * (S19).
 *
 *   a worker reads the stored state and its index S → BEGIN(S) → all entries up to S, then the state, in numbered
 *   chunks, some of them in flight → COMMIT → the replica answers DONE → AppendEntries from S + 1 (backfill)
 *
 * BEGIN is an offer: it has a summary of the state. The replica may then answer that it keeps its
 * entries up to an index, and gets only those behind it (S30).
 *
 * One job reads the whole state, because the next commit may reuse its pages. A large state is kept in a spool.
 *
 * Entries above S stay in the log meanwhile (group.keep_from_index), or the replica would be too far behind again.
 * After a break of the link BEGIN is repeated; the replica answers with its position, and the missing chunks are
 * sent again. A chunk that is sent again may differ from the first one with its number, because entries may be gone
 * by now. So nothing is sent again while older copies may still arrive: only the answer to the latest BEGIN gives
 * the position, and that arrives after all of them. */
#include "group.h"

#include "thebes/log_keep.h"
#include "thebes/log_missing.h"
#include "thebes/raft_pace.h"
#include "thebes/state_spool.h"

enum { SNAPSHOTS_MAX = 4, WINDOW_MAX = 16, TRIES_MAX = 8 };
/* A follower that finds no free place asks again with the next heartbeat, and a small snapshot mostly waits for the disk.
 * So small ones have further places; else thousands of small groups would move a few in each heartbeat. */
enum { SMALL_SNAPSHOTS_MAX = 28, SMALL_LOG_BYTES_MAX = 256 * 1024, SMALL_STATE_BYTES_MAX = 64 * 1024 };
/* After a snapshot that the replica has given up, the next one waits a millisecond for each KiB that was sent. */
enum { FAILED_PAUSE_MS_MAX = 60 * 1000 };
enum { POSTPONED_PAUSE_MS = 15 * 1000 }; /* after the replica had no memory for it */
enum { UNSPOOLED_PAUSE_MS = 10 * 1000 }; /* after a state that fitted neither on the disk nor in memory */
#define PACE_PAUSE_MAX_NS SECONDS(1)     /* after one huge entry; well below every time-out */

enum snapshot_send_state {
	SNAPSHOT_READING,
	SNAPSHOT_BEGUN,
	SNAPSHOT_COMPARING,
	SNAPSHOT_SENDING,
	SNAPSHOT_COMMITTING
};

/* Start of a chunk, to return to it. */
struct position {
	uint64_t seq, entry;
	uint32_t piece;
	size_t bytes;
};

struct snapshot_send {
	struct group_op op;
	struct follower *follower; /* NULL: stopped during a job or read */
	enum snapshot_send_state state;
	uint64_t id, seq; /* seq: number of the next chunk */
	uint64_t received_ms;
	uint64_t sent_bytes;
	unsigned tries;
	uint64_t attempt;           /* counts the repetitions of BEGIN */
	struct group_at at;         /* conf borrowed from `at_value` */
	struct buf at_value;        /* owned */
	struct state_pieces pieces; /* owned: the state's chunks; in `spool` if that has a file */
	struct state_batch changes; /* owned */
	struct state_spool spool;   /* owned */
	struct buf fetched;         /* owned: a piece from the spool; empty: none */
	uint32_t fetched_piece;     /* its number */
	uint32_t piece;             /* the next one to send */
	uint64_t entry;             /* next index to read from the log */
	uint64_t message;           /* the last sequence of the entries that were read */
	struct state_batch summary; /* owned; empty: the replica gets everything */
	struct log_kept kept;       /* by the replica */
	uint64_t acked;             /* the replica has stored the chunks below */
	struct position sent[WINDOW_MAX];
	struct log_read_req read;
	bool reading, is_paused;
	uint64_t read_at_ns; /* group_pace: no entries are read before */
	/* for the job alone */
	struct io_job job;
	struct state *store;
	uint64_t group;
	bool (*is_summary_key)(struct slice key); /* NULL: no summary is sent */
	size_t chunk_bytes, unspooled_bytes_max;
	bool job_runs, too_large;
	bool has_small_place, exceeds_small_place;
	enum err job_result, spool_result;
};

static void snapshot_send_destroy(struct group_op *a)
{
	struct snapshot_send *f = CONTAINER_OF(a, struct snapshot_send, op);
	buf_deinit(&f->at_value);
	state_pieces_deinit(&f->pieces);
	state_batch_deinit(&f->changes);
	state_spool_close(&f->spool);
	buf_deinit(&f->fetched);
	state_batch_deinit(&f->summary);
	buf_deinit(&f->read.entries);
	mem_free(f);
}

static void snapshot_send_submit(
	struct snapshot_send *f, enum io_pool pool, void (*run)(struct io_job *job), void (*done)(struct io_job *job))
{
	f->job = (struct io_job) { .run = run, .done = done };
	f->job_runs = true;
	io_job_submit(f->op.g->set->io, pool, &f->job);
}

static unsigned *snapshot_place_count(struct group *g, const struct snapshot_send *f)
{
	return f->has_small_place ? &g->set->small_snapshot_send_count : &g->set->snapshot_send_count;
}

static void snapshot_send_free(struct snapshot_send *f);

static void snapshot_close_run(struct io_job *job)
{
	state_spool_close(&CONTAINER_OF(job, struct snapshot_send, job)->spool);
}

static void snapshot_close_done(struct io_job *job)
{
	snapshot_send_free(CONTAINER_OF(job, struct snapshot_send, job));
}

/* A worker closes the spool first, which frees its blocks. */
static void snapshot_send_free(struct snapshot_send *f)
{
	struct group *g = f->op.g;
	if (f->spool.file && !g->set->dead) {
		snapshot_send_submit(f, IO_POOL_DISK, snapshot_close_run, snapshot_close_done);
		return;
	}
	--*snapshot_place_count(g, f);
	group_op_remove(&f->op);
	snapshot_send_destroy(&f->op);
}

/* Finds the lowest entry that a follower will need after its snapshot. */
void update_keep_from(struct group *g)
{
	g->keep_from_index = 0;
	LIST_EACH (l, &g->role.followers) {
		const struct follower *p = CONTAINER_OF(l, struct follower, link);
		uint64_t index = p->snapshot_send ? p->snapshot_send->at.index : p->backfill ? p->match : 0;
		if (index && (!g->keep_from_index || index < g->keep_from_index)) g->keep_from_index = index;
	}
}

/* While a batch is applied, the log learns of it only at the end: a trim from inside waits until then. Entries above
 * keep_from_index stay. While the log is being replaced, the owner's state may not belong to it. */
void trim_step(struct group *g)
{
	if (g->snapshot_receive || g->accept) return;
	uint64_t index = u64_min(g->trim_index, g->reported + 1);
	if (index && !g->is_deleted)
		log_trim(g->log, g->keep_from_index ? u64_min(index, g->keep_from_index + 1) : index);
}

void group_trim(struct group *g, uint64_t index)
{
	g->trim_index = u64_max(g->trim_index, index);
	trim_step(g);
}

void snapshot_send_stop(struct follower *p)
{
	struct snapshot_send *f = p->snapshot_send;
	if (!f) return;
	struct group *g = f->op.g;
	p->snapshot_send = NULL;
	f->follower = NULL;
	catchup_window_leave(p);
	update_keep_from(g);
	if (!f->reading && !f->job_runs) snapshot_send_free(f);
}

/* ---- reading the state, on a worker ---- */

static bool snapshot_state_spool(struct snapshot_send *f)
{
	f->spool_result = state_spool_write(&f->spool, f->job.io, &f->changes, f->chunk_bytes, &f->pieces);
	return f->spool_result == OK;
}

static bool snapshot_collect_value(void *arg, struct slice key, struct slice value)
{
	struct snapshot_send *f = arg;
	state_batch_put(&f->changes, key, value);
	if (slice_eq(key, group_at_key)) buf_append_slice(&f->at_value, value);
	if (f->is_summary_key && f->is_summary_key(key)) state_batch_put(&f->summary, key, value);

	f->exceeds_small_place = f->has_small_place && f->changes.ops.n > SMALL_STATE_BYTES_MAX;
	if (f->exceeds_small_place) return false;
	if (f->spool_result == OK) return f->changes.ops.n <= f->spool.after_bytes || snapshot_state_spool(f);
	f->too_large = f->changes.ops.n > f->unspooled_bytes_max;
	return !f->too_large;
}

static void snapshot_state_collect(struct snapshot_send *f)
{
	state_spool_close(&f->spool);
	state_pieces_deinit(&f->pieces);
	state_batch_deinit(&f->changes);
	state_batch_deinit(&f->summary);
	buf_clear(&f->at_value);
	f->job_result = state_group_each(f->store, f->group, SLICE_NULL, SLICE_NULL, snapshot_collect_value, f);
}

static void snapshot_state_run(struct io_job *job)
{
	struct snapshot_send *f = CONTAINER_OF(job, struct snapshot_send, job);
	snapshot_state_collect(f);
	if (f->spool.file && f->spool_result == OK) (void)snapshot_state_spool(f);
	if (f->spool_result != OK) snapshot_state_collect(f); /* into memory */
	if (!f->spool.file) (void)state_pieces_add(&f->pieces, 0, buf_slice(&f->changes.ops), f->chunk_bytes);
}

static void snapshot_send_postpone(struct group *g, struct snapshot_send *f)
{
	diag_line(g->set->diag, DIAG_WARN,
		"raft %s: replica %llx cannot catch up: the state that it needs has more than %zu MiB, and cannot be "
		"written to a temporary file in %s: %s. This is tried again every %d s",
		log_group_label(g->log), (unsigned long long)f->follower->id, f->unspooled_bytes_max / (size_t)MIB,
		f->spool.dir, err_text(f->spool_result), UNSPOOLED_PAUSE_MS / 1000);
	f->follower->snapshot_after_ms = set_now_ms(g->set) + UNSPOOLED_PAUSE_MS;
}

static void begin_send(struct group *g, struct snapshot_send *f);

static void snapshot_state_done(struct io_job *job)
{
	struct snapshot_send *f = CONTAINER_OF(job, struct snapshot_send, job);
	struct group *g = f->op.g;
	f->job_runs = false;
	diag_add(g->set->diag, COUNTER_log_spooled_bytes, f->spool.bytes);
	if (!f->follower) {
		snapshot_send_free(f);
		return;
	}
	if (f->too_large) snapshot_send_postpone(g, f);
	bool usable = f->job_result == OK && !f->too_large && !f->exceeds_small_place &&
		      group_at_decode(buf_slice(&f->at_value), &f->at) && f->at.index > 0;
	if (!usable || !lib_is_running(g) || !g->role.lib_is_leader) {
		/* There is no checkpoint yet, no readable one, or no place for its size: the follower asks again. */
		snapshot_send_stop(f->follower);
		return;
	}
	update_keep_from(g);
	begin_send(g, f);
}

void snapshot_send_start(struct group *g, struct follower *p)
{
	const bool needs_small_place = g->set->snapshot_send_count >= SNAPSHOTS_MAX;
	if (p->snapshot_send || (needs_small_place && g->set->small_snapshot_send_count >= SMALL_SNAPSHOTS_MAX)) return;
	/* The follower asks again with each heartbeat. */
	if (set_now_ms(g->set) < p->snapshot_after_ms || g->comparison.is_reading) return;
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (needs_small_place && info.stored_bytes > SMALL_LOG_BYTES_MAX) return;
	/* There is no checkpoint yet, or it does not reach the entries that a damaged follower has acknowledged. The
	 * follower asks again with the next heartbeat. */
	const uint64_t acknowledged = u64_max(p->match, p->hint);
	const bool too_old = (p->needs_snapshot && info.state_index < acknowledged) ||
			     (p->fit == FIT_DOUBTFUL && info.state_index <= acknowledged && acknowledged < g->reported);
	if (info.state_index == 0 || too_old) {
		log_checkpoint_now(g->set->log, NULL);
		return;
	}
	struct snapshot_send *f = NEW(struct snapshot_send);
	f->follower = p;
	p->snapshot_send = f;
	f->has_small_place = needs_small_place;
	++*snapshot_place_count(g, f);
	/* the state that is read may be later, never earlier; later entries stay from now on */
	f->at.index = info.state_index;
	f->received_ms = set_now_ms(g->set);
	f->store = log_state(g->set->log);
	f->group = g->id;
	f->is_summary_key = g->ops->is_summary_key;
	f->spool = log_spool(g->set->log);
	f->chunk_bytes = g->set->options.chunk_bytes_max;
	f->unspooled_bytes_max = g->set->options.received_bytes_max;
	group_op_add(g, &f->op, snapshot_send_destroy);
	update_keep_from(g);
	diag_count(g->set->diag, COUNTER_raft_refills);
	snapshot_send_submit(f, IO_POOL_CHECKPOINT, snapshot_state_run, snapshot_state_done);
}

/* ---- sending ---- */

/* Returns to the first chunk, which begins behind the entries that the replica keeps. */
static void snapshot_send_rewind(struct group *g, struct snapshot_send *f, struct log_kept kept)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	f->seq = f->acked = 1;
	f->piece = 0;
	f->kept = kept;
	f->entry = u64_max(info.first_index, kept.index + 1);
	f->message = kept.seq;
}

static void snapshot_send_restart(struct group *g, struct snapshot_send *f)
{
	f->id = io_random_u64(g->set->io);
	snapshot_send_rewind(g, f, (struct log_kept) { 0 });
}

static void begin_send(struct group *g, struct snapshot_send *f)
{
	const struct slice summary = buf_slice(&f->summary.ops);
	if (f->id == 0) snapshot_send_restart(g, f);
	struct frame_out *o = group_frame(g, summary.n ? FRAME_INSTALL_OFFER : FRAME_INSTALL_BEGIN, f->follower->id);
	frame_u64(o, g->raft.current_term);
	frame_u64(o, f->id);
	frame_u64(o, f->at.index);
	frame_u64(o, f->at.term);
	frame_u64(o, f->at.conf_index);
	frame_u64(o, ++f->attempt);
	if (summary.n) {
		frame_u32(o, (uint32_t)summary.n);
		frame_part(o, summary);
	}
	frame_part(o, f->at.conf);
	frame_end(o);
	f->state = SNAPSHOT_BEGUN;
	f->received_ms = set_now_ms(g->set);
	(void)group_send(g, f->follower->id, RAFT_TRAFFIC_BULK);
}

static bool snapshot_chunk_send(struct group *g, struct snapshot_send *f, enum frame_chunk what, struct slice bytes)
{
	struct frame_out *o = group_frame(g, FRAME_INSTALL_CHUNK, f->follower->id);
	frame_u64(o, g->raft.current_term);
	frame_u64(o, f->id);
	frame_u64(o, f->seq);
	frame_u64(o, what);
	frame_part(o, bytes);
	frame_end(o);
	f->sent_bytes += bytes.n;
	f->sent[f->seq % WINDOW_MAX] = (struct position) { f->seq, f->entry, f->piece, bytes.n };
	return group_send(g, f->follower->id, RAFT_TRAFFIC_BULK);
}

static bool window_is_full(const struct group *g, const struct snapshot_send *f)
{
	return f->seq - f->acked >= u64_min(g->set->options.chunk_window, WINDOW_MAX);
}

static void commit_send(struct group *g, struct snapshot_send *f)
{
	struct frame_out *o = group_frame(g, FRAME_INSTALL_COMMIT, f->follower->id);
	frame_u64(o, g->raft.current_term);
	frame_u64(o, f->id);
	frame_u64(o, f->seq);
	frame_end(o);
	f->state = SNAPSHOT_COMMITTING;
	(void)group_send(g, f->follower->id, RAFT_TRAFFIC_BULK);
}

void group_pace(struct group *g, uint64_t bytes_per_s) { g->pace_bytes_per_s = bytes_per_s; }

/* A pause ends with a tick, so the time that was lost by that is credited. */
static void pace_count(const struct group *g, struct snapshot_send *f, size_t bytes)
{
	bool is_learner = false;
	for (unsigned i = 0; i < g->raft.configuration.n; i++) {
		const struct raft_server *s = &g->raft.configuration.servers[i];
		is_learner |= s->id == f->follower->id && s->role != RAFT_VOTER;
	}
	if (!is_learner || !g->pace_bytes_per_s) return;
	uint64_t now = io_now_ns(g->set->io), credit_ns = u64_min(now, MILLIS(g->set->options.tick_ms));
	f->read_at_ns = u64_max(f->read_at_ns, now - credit_ns) +
			u64_min(bytes * SECONDS(1) / g->pace_bytes_per_s, PACE_PAUSE_MAX_NS);
}

static void snapshot_send_more(struct group *g, struct snapshot_send *f);

/* ---- the entries that the replica keeps ---- */

/* The summary proves that the replica's messages are ours. It does not prove that they have our indexes: a store that was put
 * back, or a copy of another stream, may have numbered its entries differently. The replica gets everything then. */
static void snapshot_send_all(struct group *g, struct snapshot_send *f)
{
	diag_line(g->set->diag, DIAG_INFO,
		"raft %s: the entries of replica %llx are of another history, it gets all of them again",
		log_group_label(g->log), (unsigned long long)f->follower->id);
	state_batch_deinit(&f->summary);
	snapshot_send_restart(g, f);
	begin_send(g, f);
}

/* Returns true if entries behind the kept ones begin before the last kept message. */
static bool snapshot_repeats_kept(const struct snapshot_send *f, struct slice entries)
{
	struct entry_head h;
	return entry_head_decode(entries, &h) == OK && h.seq_last < f->kept.seq;
}

/* Continues if the first message that the replica lacks is behind its entries. */
static void first_lacking_done(struct log_read_req *req)
{
	struct snapshot_send *f = CONTAINER_OF(req, struct snapshot_send, read);
	struct group *g = f->op.g;
	struct entry_head h;
	const bool is_behind = req->result == ERR_NOT_FOUND ||
			       (entry_head_decode(buf_slice(&req->entries), &h) == OK && h.index > f->kept.index);
	f->reading = false;
	buf_deinit(&req->entries);
	if (!f->follower) {
		snapshot_send_free(f);
	} else if (!lib_is_running(g) || !g->role.lib_is_leader || (req->result != OK && !is_behind)) {
		snapshot_send_stop(f->follower);
	} else if (!is_behind) {
		snapshot_send_all(g, f);
	} else {
		f->state = SNAPSHOT_SENDING;
		snapshot_send_more(g, f);
	}
}

static void snapshot_send_behind(struct group *g, struct snapshot_send *f, struct log_kept kept)
{
	if (f->reading || f->job_runs || f->summary.ops.n == 0) return; /* the tick repeats BEGIN */
	if (kept.index > f->at.index) {
		snapshot_send_all(g, f);
		return;
	}
	snapshot_send_rewind(g, f, kept);
	f->state = SNAPSHOT_COMPARING;
	f->reading = true;
	f->read = (struct log_read_req) { .done = first_lacking_done };
	log_read_seq(g->log, kept.seq + 1, &f->read);
}

/* ---- chunks and answers ---- */

static void snapshot_fetch_run(struct io_job *job)
{
	struct snapshot_send *f = CONTAINER_OF(job, struct snapshot_send, job);
	f->job_result = state_piece_read(f->spool.file, &f->pieces.items[f->fetched_piece], &f->fetched);
}

static void snapshot_fetch_done(struct io_job *job)
{
	struct snapshot_send *f = CONTAINER_OF(job, struct snapshot_send, job);
	struct group *g = f->op.g;
	f->job_runs = false;
	if (!f->follower) {
		snapshot_send_free(f);
		return;
	}

	if (f->job_result != OK)
		diag_line(g->set->diag, DIAG_WARN,
			"raft %s: the snapshot for replica %llx begins again, its temporary file cannot be read: %s",
			log_group_label(g->log), (unsigned long long)f->follower->id, err_text(f->job_result));
	if (f->job_result != OK || !lib_is_running(g) || !g->role.lib_is_leader)
		snapshot_send_stop(f->follower);
	else
		snapshot_send_more(g, f);
}

/* Returns the next chunk of the state, or nothing if a job has to read it first. */
static struct slice snapshot_state_chunk(struct snapshot_send *f)
{
	const struct state_piece *piece = &f->pieces.items[f->piece];
	if (!f->spool.file) return slice_of(f->changes.ops.p + piece->at, piece->bytes);
	if (f->fetched.n && f->fetched_piece == f->piece) return buf_slice(&f->fetched);

	f->fetched_piece = f->piece;
	snapshot_send_submit(f, IO_POOL_DISK, snapshot_fetch_run, snapshot_fetch_done);
	return SLICE_NULL;
}

/* Sends entries [from, S]; entries without live messages may be missing. */
static void entries_done(struct log_read_req *req)
{
	struct snapshot_send *f = CONTAINER_OF(req, struct snapshot_send, read);
	struct group *g = f->op.g;
	/* S26: the follower may have the last copy of a message that is missing here. A doubt ends the snapshot. */
	bool is_next = f->follower && f->state == SNAPSHOT_SENDING && req->from == f->entry && req->result == OK;
	bool has_missing = is_next && log_missing_compare(g->log, &f->message, buf_slice(&req->entries));
	f->reading = false;
	if (!f->follower) {
		snapshot_send_free(f);
		return;
	}
	if (has_missing || !lib_is_running(g) || !g->role.lib_is_leader ||
		(req->result != OK && req->result != ERR_COMPACTED && req->result != ERR_NOT_FOUND)) {
		snapshot_send_stop(f->follower);
		return;
	}
	bool current = f->state == SNAPSHOT_SENDING && req->from == f->entry;
	if (current && req->result == OK && snapshot_repeats_kept(f, buf_slice(&req->entries))) {
		snapshot_send_all(g, f);
	} else if (current && req->result == OK && req->entries.n) {
		bool is_sent = snapshot_chunk_send(g, f, FRAME_CHUNK_ENTRIES, buf_slice(&req->entries));
		pace_count(g, f, req->entries.n);
		buf_deinit(&req->entries);
		if (!is_sent) return; /* the tick repeats BEGIN */
		f->seq++;
		f->entry = req->next;
	} else if (current) {
		struct log_group_info info;
		log_group_info(g->log, &info);
		/* The first entries were dropped during the read; behind S there is nothing to send. */
		f->entry = req->result == OK && req->next > f->entry ? req->next
			   : info.first_index > f->entry             ? info.first_index
								     : f->at.index + 1;
	}
	buf_deinit(&req->entries);
	snapshot_send_more(g, f);
}

static void snapshot_update_window(const struct group *g, const struct snapshot_send *f)
{
	size_t bytes = f->reading ? g->set->options.chunk_bytes_max : 0;
	for (uint64_t seq = f->acked; seq < f->seq; seq++) bytes += f->sent[seq % WINDOW_MAX].bytes;
	catchup_window_hold(f->follower, bytes);
}

static void snapshot_send_more(struct group *g, struct snapshot_send *f)
{
	snapshot_update_window(g, f);
	while (f->state == SNAPSHOT_SENDING && !f->reading && !f->job_runs && !window_is_full(g, f)) {
		if (f->entry <= f->at.index) {
			f->is_paused = io_now_ns(g->set->io) < f->read_at_ns;
			if (f->is_paused || !catchup_window_admit(f->follower)) return;
			f->reading = true;
			snapshot_update_window(g, f);
			f->read = (struct log_read_req) { .done = entries_done,
				.from = f->entry,
				.to = f->at.index,
				.bytes_max = g->set->options.chunk_bytes_max,
				.holes = true };
			log_read(g->log, &f->read);
			return;
		}
		if (f->piece == f->pieces.count) {
			if (f->acked == f->seq) commit_send(g, f);
			return;
		}
		const struct slice chunk = snapshot_state_chunk(f);
		if (chunk.n == 0 || !catchup_window_admit(f->follower)) return;
		if (!snapshot_chunk_send(g, f, FRAME_CHUNK_STATE, chunk)) return; /* the tick repeats BEGIN */
		f->seq++;
		f->piece++;
		snapshot_update_window(g, f);
	}
}

void snapshot_send_resume(struct follower *p) { snapshot_send_more(p->group, p->snapshot_send); }

/* Continues with chunk `seq`, or starts again under a new id if that is too far back. */
static void resume_from(struct group *g, struct snapshot_send *f, uint64_t seq)
{
	const struct position *p = &f->sent[seq % WINDOW_MAX];
	if (seq == 1) { /* a replica that has begun again may keep nothing now */
		snapshot_send_rewind(g, f, (struct log_kept) { 0 });
	} else if (seq < f->seq && p->seq == seq) {
		f->entry = p->entry;
		f->piece = p->piece;
		f->seq = f->acked = seq;
	} else if (seq != f->seq) {
		snapshot_send_restart(g, f);
		begin_send(g, f);
		return;
	}
	f->acked = seq;
	f->state = SNAPSHOT_SENDING;
	snapshot_send_more(g, f);
}

/* The next snapshot has to show a purge that has happened meanwhile. */
static void snapshot_send_pause_for_memory(struct group *g, struct follower *p)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	p->snapshot_after_ms = set_now_ms(g->set) + POSTPONED_PAUSE_MS;
	if (info.state_index < g->reported) log_checkpoint_now(g->set->log, NULL);
}

void snapshot_send_answer(struct follower *p, const struct frame_install_answer *a)
{
	struct snapshot_send *f = p->snapshot_send;
	if (!f || f->state == SNAPSHOT_READING || a->snapshot_id != f->id) return;
	struct group *g = f->op.g;
	f->received_ms = set_now_ms(g->set);
	f->tries = 0;
	if (a->answer == FRAME_ANSWER_NEXT && f->state == SNAPSHOT_BEGUN) {
		if (a->attempt == f->attempt) resume_from(g, f, a->seq);
	} else if (a->answer == FRAME_ANSWER_KEPT && f->state == SNAPSHOT_BEGUN) {
		if (a->attempt == f->attempt) snapshot_send_behind(g, f, (struct log_kept) { a->index, a->seq });
	} else if (a->answer == FRAME_ANSWER_NEXT && !a->attempt && a->seq > f->acked && a->seq <= f->seq) {
		f->acked = a->seq;
		catchup_window_note_progress(p);
		snapshot_send_more(g, f);
	} else if (a->answer == FRAME_ANSWER_NO || a->answer == FRAME_ANSWER_DONE) {
		p->hint = a->index;
		const bool whole = a->answer == FRAME_ANSWER_DONE;
		if (whole) {
			p->needs_snapshot = false;
			p->fit = FIT_PROVEN;
		}
		/* It has given up, for example because its disk is full. A refusal of BEGIN has no number of a chunk. */
		if (!whole && (f->state != SNAPSHOT_BEGUN || a->seq))
			p->snapshot_after_ms = f->received_ms + g->set->options.election_ms +
					       u64_min(f->sent_bytes / KIB, FAILED_PAUSE_MS_MAX);
		if (!whole && a->attempt) snapshot_send_pause_for_memory(g, p);
		uint64_t keep_from_index = g->keep_from_index;
		snapshot_send_stop(p);
		pipeline_reset(p);
		/* A follower that has every entry would refuse the next snapshot too, without end. */
		if (p->needs_snapshot || !p->acked || p->match < g->last) catchup_start(g, p);
		/* Until the follower acknowledges an entry, keep the old limit: the new one is not known. */
		if (whole && p->backfill && (!g->keep_from_index || keep_from_index < g->keep_from_index))
			g->keep_from_index = keep_from_index;
	}
}

enum { SILENT_ELECTIONS = 16 }; /* then the progress of other groups no longer explains the silence of a replica */

void snapshot_send_tick(struct group *g, struct follower *p)
{
	struct snapshot_send *f = p->snapshot_send;
	uint64_t now = set_now_ms(g->set);
	if (f && f->is_paused) {
		f->is_paused = false;
		snapshot_send_more(g, f);
	}
	if (!f || f->job_runs || f->reading || now - f->received_ms < 2 * (uint64_t)g->set->options.election_ms) return;
	const bool is_silent = now - u64_max(p->answered_ms, f->received_ms) >
			       SILENT_ELECTIONS * (uint64_t)g->set->options.election_ms;
	const bool is_delayed = is_silent ? set_link_is_saturated(g->set, p->id, RAFT_TRAFFIC_BULK)
					  : catchup_window_is_moving(p, f->received_ms);
	if (!is_delayed && ++f->tries > TRIES_MAX) {
		snapshot_send_stop(p);
		return;
	}
	begin_send(g, f);
}
