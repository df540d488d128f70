/* SPDX-License-Identifier: Apache-2.0 */
/* stream_sync — completes a request when everything proposed before it is applied and the limits hold. The state
 * read next then includes all acknowledged messages, and none that is about to be removed. */
#include "sweep.h"

/* Completes the request when everything in flight is applied. ERR_NOT_LEADER if this replica lost leadership: it
 * cannot tell then. */
void stream_sync_inflight(struct stream *s, struct stream_req *req)
{
	if ((s->open || !list_is_empty(&s->inflight.batches)) && stream_propose_consumer(s, SLICE_NULL, req) == OK)
		return;
	sweep_complete_later(s, req, s->leading ? OK : ERR_NOT_LEADER);
}

/* Returns true while the time of the first message is being read from disk. A sync waits for one such read only: if
 * the first message keeps changing, it would wait forever. */
static bool is_reading_first_time(const struct stream *s) { return s->leading && s->first_reading; }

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
