/* SPDX-License-Identifier: Apache-2.0 */
/* backfill — sends entries from the log to a follower that lags behind libraft's memory, as ordinary AppendEntries
 * that are built here: a probe until one fits, then a window of chunks. The follower's libraft stores and
 * acknowledges them as usual. When it is close enough, libraft continues on its own. S14: never sends from below
 * contiguous_from or across a hole; a follower that is further behind gets a snapshot (snapshot_send.c). */
#include "group.h"

struct backfill {
	struct group_op op;
	struct log_read_req read;
	struct follower *follower; /* NULL: stopped during a read */
	uint64_t next;             /* index of the next entry to send */
	uint64_t probed;           /* prev_index of the probe */
	uint64_t received_ms, answered_ms;
	unsigned chunks_in_flight; /* not yet acknowledged */
	bool probing, reading;
};

static void backfill_destroy(struct group_op *a)
{
	struct backfill *b = CONTAINER_OF(a, struct backfill, op);
	buf_deinit(&b->read.entries);
	mem_free(b);
}

void backfill_stop(struct follower *f)
{
	struct backfill *b = f->backfill;
	if (!b) return;
	f->backfill = NULL;
	b->follower = NULL;
	update_keep_from(b->op.g);
	if (b->reading) return; /* backfill_read_done frees it */
	group_op_remove(&b->op);
	backfill_destroy(&b->op);
}

/* Returns true if libraft can continue with the entries in its memory. Until the first entry of the term is stored, G2
 * hides the acknowledgement of the entry before it. If libraft's memory begins there, as after a start, libraft would
 * never send that first entry, so the backfill has to. */
static bool is_close_enough(const struct group *g, const struct follower *f)
{
	uint64_t needed = g->raft.log.snapshot.last_index;
	if (g->raft.last_stored <= needed && g->raft.last_stored < g->role.noop_index) needed = g->role.noop_index;
	return f->acked && f->match >= needed;
}

static void backfill_send_more(struct group *g, struct backfill *b);

static bool backfill_chunk_send(struct group *g, struct backfill *b)
{
	uint64_t prev = b->next - 1, index = b->next;
	struct slice in = buf_slice(&b->read.entries), body;
	struct entry_head head;
	struct frame_out *f = group_frame(g, FRAME_APPEND, b->follower->id);
	frame_append_begin(f, g->raft.current_term, prev, group_term_at(g, prev), g->raft.commit_index);
	while (entry_next(&in, &head, &body) == OK) {
		if (head.index != index && !group_has_bug(g, FAULT_bug_s14_across_hole)) break;
		frame_append_entry(f, head.term, (enum entry_kind)head.kind, body);
		index = group_has_bug(g, FAULT_bug_s14_across_hole) ? head.index + 1 : index + 1;
	}
	frame_end(f);
	if (index == b->next || !group_send(g, b->follower->id, RAFT_TRAFFIC_BULK)) return false;
	diag_count(g->set->diag, COUNTER_raft_backfill_chunks);
	b->probed = prev;
	b->next = index;
	b->chunks_in_flight++;
	return true;
}

static bool is_servable(const struct group *g, uint64_t from)
{
	struct log_group_info info;
	log_group_info(g->log, &info);
	if (group_has_bug(g, FAULT_bug_s14_across_hole)) return from > 0;
	return from >= info.contiguous_from && from >= info.first_index &&
	       (from == 1 || group_term_at(g, from - 1) != 0);
}

static void backfill_read_done(struct log_read_req *req)
{
	struct backfill *b = CONTAINER_OF(req, struct backfill, read);
	struct group *g = b->op.g;
	b->reading = false;
	if (!b->follower || !lib_is_running(g) || !g->role.lib_is_leader) {
		if (b->follower) b->follower->backfill = NULL;
		group_op_remove(&b->op);
		backfill_destroy(&b->op);
		return;
	}
	struct follower *f = b->follower;
	bool moved = req->result == OK && req->from != b->next; /* an answer arrived during the read */
	bool is_deleted = req->result == ERR_COMPACTED || (!moved && !is_servable(g, b->next));
	bool sent = req->result == OK && !moved && !is_deleted && backfill_chunk_send(g, b);
	buf_deinit(&req->entries);
	if (sent || moved) {
		backfill_send_more(g, b);
		return;
	}
	backfill_stop(f);
	if (is_deleted) snapshot_send_start(g, f);
}

static void backfill_send_more(struct group *g, struct backfill *b)
{
	if (b->reading) return;
	struct follower *f = b->follower;
	if (is_close_enough(g, f)) {
		f->fit = FIT_ASSUMED;
		backfill_stop(f);
		return;
	}
	if (!room_admit_backfill(g, f)) {
		backfill_stop(f);
		snapshot_send_start(g, f);
		return;
	}
	if (b->next > g->last || b->chunks_in_flight >= (b->probing ? 1 : g->set->options.chunk_window)) return;
	b->reading = true;
	b->read = (struct log_read_req) {
		.done = backfill_read_done, .from = b->next, .to = g->last, .bytes_max = g->set->options.chunk_bytes_max
	};
	b->read.holes = group_has_bug(g, FAULT_bug_s14_across_hole);
	log_read(g->log, &b->read);
}

void catchup_start(struct group *g, struct follower *f)
{
	if (f->backfill || f->snapshot_send) return;
	uint64_t from = u64_min(u64_max(f->hint, f->match) + 1, g->last);
	if (f->needs_snapshot || !is_servable(g, from) || !room_admit_backfill(g, f)) {
		snapshot_send_start(g, f);
		return;
	}
	struct backfill *b = NEW(struct backfill);
	b->follower = f;
	b->next = from;
	b->probing = true;
	b->received_ms = b->answered_ms = set_now_ms(g->set);
	f->backfill = b;
	group_op_add(g, &b->op, backfill_destroy);
	update_keep_from(g);
	diag_count(g->set->diag, COUNTER_raft_backfills);
	backfill_send_more(g, b);
}

void backfill_acked(struct follower *f, uint64_t last)
{
	struct backfill *b = f->backfill;
	if (!b) return;
	struct group *g = b->op.g;
	b->probing = false;
	b->received_ms = b->answered_ms = set_now_ms(g->set);
	if (b->chunks_in_flight) b->chunks_in_flight--;
	if (b->next <= last) b->next = last + 1;
	update_keep_from(g);
	backfill_send_more(g, b);
}

/* Only the answer to the latest probe counts. Others are outdated, and each would start another probe. */
void backfill_rejected(struct follower *f, uint64_t rejected)
{
	struct backfill *b = f->backfill;
	if (!b || (b->probing && rejected != b->probed)) return;
	struct group *g = b->op.g;
	if (!b->probing && rejected > b->next) return; /* the answer to a heartbeat of libraft */
	uint64_t from = u64_max(u64_min(rejected, f->hint + 1), f->match + 1);
	b->received_ms = b->answered_ms = set_now_ms(g->set);
	b->chunks_in_flight = 0;
	b->probing = true;
	b->next = from;
	if (is_servable(g, from)) {
		backfill_send_more(g, b);
		return;
	}
	backfill_stop(f);
	snapshot_send_start(g, f);
}

/* Sends again when chunks or answers were lost. */
void backfill_tick(struct group *g, struct follower *f)
{
	struct backfill *b = f->backfill;
	uint64_t now = set_now_ms(g->set);
	if (!b || b->reading || now - b->received_ms < 3 * (uint64_t)g->set->options.heartbeat_ms) return;
	if (now - b->answered_ms > 4 * (uint64_t)g->set->options.election_ms) {
		/* libraft starts a new one when the follower answers; an unreachable follower costs no memory */
		backfill_stop(f);
		return;
	}
	b->received_ms = now;
	b->probing = true;
	b->chunks_in_flight = 0;
	b->next = f->match + 1 > b->next ? f->match + 1 : u64_max(f->match + 1, u64_min(b->next, f->hint + 1));
	if (is_servable(g, b->next)) {
		backfill_send_more(g, b);
		return;
	}
	backfill_stop(f);
	snapshot_send_start(g, f);
}
