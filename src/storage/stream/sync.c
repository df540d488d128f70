/* SPDX-License-Identifier: Apache-2.0 */
/* stream_sync — completes a request when everything proposed before it is applied and the limits hold. The state
 * read next then includes all acknowledged messages, and none that is about to be removed. */
#include "sweep.h"

/* Completes the request when everything in flight is applied. ERR_NOT_LEADER if this replica lost leadership: it
 * cannot tell then. */
void stream_sync_inflight(struct stream *s, struct stream_req *req)
{
	bool must_wait = s->open || !list_is_empty(&s->inflight.batches);
	if (must_wait && diag_fault(s->options.diag, FAULT_bug_early_acks_unread) && group_early_ack_index(s->group))
		must_wait = false;
	if (must_wait && stream_propose_consumer(s, SLICE_NULL, req) == OK) return;
	sweep_complete_later(s, req, s->leading ? OK : ERR_NOT_LEADER);
}

/* Returns true while the time of the first message is being read from disk. A sync waits for one such read only: if
 * the first message keeps changing, it would wait forever. It never waits for a bucket. */
static bool is_reading_first_time(const struct stream *s)
{
	return s->leading && s->first_reading && !manifest_has_released(&s->machine.manifest, s->first_read.from);
}

static bool all_limits_hold(const struct stream *s)
{
	return !s->leading || (!limits_are_being_enforced(s) && subject_limit_holds(s) && s->awaited_sweeps == 0);
}

void syncs_run(struct stream *s)
{
	if (list_is_empty(&s->syncs) || !all_limits_hold(s) || is_reading_first_time(s)) return;
	struct list now;
	list_init(&now);
	list_splice_back(&now, &s->syncs);
	for (struct list *node; (node = list_pop_front(&now)) != NULL;)
		stream_sync_inflight(s, CONTAINER_OF(node, struct stream_req, link));
}

bool stream_is_synced(const struct stream *s)
{
	return s->leading && !s->open && list_is_empty(&s->inflight.batches) && all_limits_hold(s) &&
	       !limits_are_exceeded(s);
}

void stream_sync(struct stream *s, struct stream_req *req)
{
	bool is_over = limits_are_exceeded(s); /* the end of this turn enforces them */
	if (s->leading) reads_first_time(s);
	if (all_limits_hold(s) && !is_over && !is_reading_first_time(s)) {
		stream_sync_inflight(s, req);
		return;
	}
	list_push_back(&s->syncs, &req->link);
	if (is_over && s->applied) s->applied(s->applied_arg);
}

/* ---- early acknowledgements ---- */

bool stream_has_early_acks(const struct stream *s, uint64_t up_to_ns)
{
	return s->leading && group_has_early_acks(s->group, up_to_ns);
}

bool stream_has_early_removals(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	bool makes_room =
		s->inflight.drops && c->discard == STREAM_DISCARD_OLD && (c->max_msgs > 0 || c->max_bytes > 0);
	return (makes_room || s->inflight.rollup_seq > s->machine.seqs.last_seq) &&
	       stream_has_early_acks(s, UINT64_MAX);
}

void stream_hurry_early_acks(struct stream *s)
{
	if (!s->leading) return;
	if (!s->open && stream_propose_consumer(s, SLICE_NULL, NULL) != OK) return;
	s->open->has_synced_reqs = true;
}

/* ---- linearizable reads ---- */

enum { UNCONFIRMED_MAX = 64 * 1024 }; /* of a leader that is cut off, and has not noticed yet */

struct unconfirmed_sync {
	struct list link; /* in stream.unconfirmed */
	struct group_confirmation confirmation;
	struct stream *stream;
	struct stream_req *req; /* borrowed */
};

static void unconfirmed_free(struct unconfirmed_sync *u)
{
	group_confirmation_cancel(&u->confirmation);
	list_remove(&u->link);
	u->stream->unconfirmed_count--;
	mem_free(u);
}

static void sync_confirmed(struct group_confirmation *c)
{
	struct unconfirmed_sync *u = CONTAINER_OF(c, struct unconfirmed_sync, confirmation);
	struct stream *s = u->stream;
	struct stream_req *req = u->req;
	const bool is_confirmed = s->leading && c->result == OK;
	unconfirmed_free(u);
	if (!is_confirmed) {
		req->result = ERR_NOT_LEADER;
		req->done(req);
		return;
	}
	stream_sync(s, req);
	if (s->open && s->applied) s->applied(s->applied_arg); /* the end of the turn proposes it */
}

void stream_sync_confirmed(struct stream *s, struct stream_req *req)
{
	if (!s->leading || !group_needs_confirmation(s->group)) {
		stream_sync(s, req);
		return;
	}
	if (s->unconfirmed_count == UNCONFIRMED_MAX) {
		sweep_complete_later(s, req, ERR_NOT_LEADER);
		return;
	}
	struct unconfirmed_sync *u = NEW(struct unconfirmed_sync);
	*u = (struct unconfirmed_sync) { .confirmation.done = sync_confirmed, .stream = s, .req = req };
	list_push_back(&s->unconfirmed, &u->link);
	s->unconfirmed_count++;
	group_confirm(s->group, &u->confirmation);
}

void syncs_deinit(struct stream *s)
{
	LIST_EACH_SAFE (node, &s->unconfirmed) unconfirmed_free(CONTAINER_OF(node, struct unconfirmed_sync, link));
}
