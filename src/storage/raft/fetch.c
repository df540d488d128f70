/* SPDX-License-Identifier: Apache-2.0 */
/* fetch — reads whatever this disk has from a sequence or an index on, for a salvage of this replica or of another one.
 * Any replica answers, also a damaged one and one without a leader. The receiver decides what it can use. */
#include "salvage.h"

enum { FETCHES_MAX = 2 * GROUP_MEMBERS_MAX }; /* for other replicas of a group, while the disk is slow */

struct fetch_read {
	struct group_op op;
	struct frame_fetch wanted;
	fetch_fn *done; /* NULL: cancelled */
	void *arg;
	uint64_t peer; /* 0: for this replica */
	struct log_read_req read;
	struct buf entries; /* owned: the entry that was found by its sequence */
};

static void fetch_destroy(struct group_op *op)
{
	struct fetch_read *f = CONTAINER_OF(op, struct fetch_read, op);
	buf_deinit(&f->read.entries);
	buf_deinit(&f->entries);
	mem_free(f);
}

static void fetch_end(struct fetch_read *f, enum frame_fetched what)
{
	struct group *g = f->op.g;
	const struct frame_fetch_result result = { f->wanted.id, g->applied, what, buf_slice(&f->entries) };
	if (f->peer) g->repair.fetch_count--;
	if (f->done && g->state != GROUP_CLOSING) f->done(f->arg, &result);
	group_op_remove(&f->op);
	fetch_destroy(&f->op);
}

static enum frame_fetched fetched_of(const struct log_read_req *r)
{
	switch (r->result) {
	case OK: return r->is_partial ? FRAME_FETCHED_PARTIAL : FRAME_FETCHED_WHOLE;
	case ERR_CORRUPT:
	case ERR_COMPACTED: return FRAME_FETCHED_DAMAGE;
	case ERR_NOT_FOUND: return FRAME_FETCHED_NOTHING;
	default: return FRAME_FETCHED_LATER;
	}
}

static void fetch_followers_read(struct log_read_req *r)
{
	struct fetch_read *f = CONTAINER_OF(r, struct fetch_read, read);
	if (r->result == OK) buf_append_slice(&f->entries, buf_slice(&r->entries));
	fetch_end(f, FRAME_FETCHED_WHOLE);
}

static void fetch_first_read(struct log_read_req *r)
{
	struct fetch_read *f = CONTAINER_OF(r, struct fetch_read, read);
	struct group *g = f->op.g;
	enum frame_fetched what = fetched_of(r);
	uint64_t next = r->next, bytes_max = r->bytes_max;
	f->entries = r->entries;
	r->entries = (struct buf) { 0 };
	bool has_followers = f->wanted.seq && what == FRAME_FETCHED_WHOLE && next && next <= f->wanted.to;
	if (!has_followers || f->entries.n >= bytes_max || !f->done || g->state == GROUP_CLOSING) {
		fetch_end(f, what);
		return;
	}
	f->read = (struct log_read_req) {
		.done = fetch_followers_read, .from = next, .to = f->wanted.to, .bytes_max = bytes_max, .holes = true
	};
	log_read(g->log, &f->read);
}

struct fetch_read *fetch_start(struct group *g, const struct frame_fetch *wanted, fetch_fn *done, void *arg)
{
	struct fetch_read *f = NEW(struct fetch_read);
	*f = (struct fetch_read) { .wanted = *wanted, .done = done, .arg = arg };
	f->read = (struct log_read_req) { .done = fetch_first_read,
		.from = wanted->from,
		.to = wanted->seq ? UINT64_MAX : wanted->to,
		.bytes_max = g->set->options.chunk_bytes_max,
		.holes = true,
		.allows_partial = true };
	group_op_add(g, &f->op, fetch_destroy);
	if (wanted->seq)
		log_read_seq(g->log, wanted->seq, &f->read);
	else
		log_read(g->log, &f->read);
	return f;
}

void fetch_cancel(struct fetch_read *f) { f->done = NULL; }

/* ---- for another replica ---- */

static void fetch_result_send(
	struct raft_groups *r, uint64_t group, uint64_t to, const struct frame_fetch_result *result)
{
	frame_begin(r->out, FRAME_FETCH_RESULT, group, r->options.self, to);
	frame_u64(r->out, result->id);
	frame_u64(r->out, result->applied);
	frame_u64(r->out, result->what);
	frame_part(r->out, result->entries);
	frame_end(r->out);
	(void)r->links.send(r->links.arg, to, r->out->parts, r->out->count, RAFT_TRAFFIC_BULK);
}

static void fetch_answer(void *arg, const struct frame_fetch_result *result)
{
	const struct fetch_read *f = arg;
	fetch_result_send(f->op.g->set, f->op.g->id, f->peer, result);
}

void fetch_on_frame(struct raft_groups *r, const struct frame *frame)
{
	struct group *g = raft_group_find(r, frame->group);
	struct frame_fetch_result refusal = { .id = frame->fetch.id, .what = FRAME_FETCHED_NOTHING };
	if (r->closing) return;
	/* A sole voter may be an older copy, with a history of its own (S22). */
	const bool may_give = g && !group_is_sole_voter(g) && !group_is_diverged(g);
	if (may_give && g->repair.fetch_count < FETCHES_MAX) {
		struct fetch_read *f = fetch_start(g, &frame->fetch, fetch_answer, NULL);
		f->arg = f;
		f->peer = frame->from;
		g->repair.fetch_count++;
		return;
	}
	if (may_give) refusal.what = FRAME_FETCHED_LATER;
	fetch_result_send(r, frame->group, frame->from, &refusal);
}
