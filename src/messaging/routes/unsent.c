/* SPDX-License-Identifier: Apache-2.0 */
/* unsent — estimates the messages that would be lost if a route closed now. A route with a backlog of core messages gets
 * more time before a bridge replaces it, because nobody repeats them. A backlog that is lost counts as dropped. */
#include "cluster_internal.h"

enum {
	KEPT_CORE_BYTES_MIN = 256 * 1024, /* more than light traffic adds during the silence */
	KEPT_TICKS_MAX = 32, /* 8 s: TCP doubles its pauses, so it may resume that late after a break of 4 s */
};

/* Removes what the other side has acknowledged. Returns the bytes of all frames that it has not. */
static uint64_t unsent_trim(struct route *r)
{
	struct route_unsent *u = &r->unsent;
	const uint64_t bytes = route_is_bridged(r) ? route_pending_bytes(r) : conn_unsent_bytes(&r->conn);
	if (bytes < u->bytes) {
		const double share = (double)bytes / (double)u->bytes;
		u->msgs *= share;
		u->core_bytes = (uint64_t)((double)u->core_bytes * share);
		u->bytes = bytes;
	}
	return bytes;
}

void unsent_tick(struct route *r)
{
	struct route_unsent *u = &r->unsent;
	if (r->state != ROUTE_OPEN || r->channel != CLUSTER_MESSAGES || u->bytes == 0) return;

	const int64_t acked_bytes = (int64_t)r->written_bytes - (int64_t)unsent_trim(r);
	const bool has_progress = acked_bytes > u->acked_bytes || u->bytes == 0;
	u->stalled_ticks = has_progress ? 0 : u->stalled_ticks + 1;
	u->acked_bytes = acked_bytes;
}

bool unsent_keeps_route(const struct route *r)
{
	return !route_is_bridged(r) && r->unsent.core_bytes >= KEPT_CORE_BYTES_MIN &&
	       r->unsent.stalled_ticks < KEPT_TICKS_MAX;
}

void unsent_count_as_dropped(struct route *r)
{
	struct cluster *c = r->cluster;
	if (r->channel != CLUSTER_MESSAGES || !c->is_open) return; /* a shutdown still writes the backlog */
	(void)unsent_trim(r);
	if (r->unsent.bytes < LINK_LOSS_BYTES_MIN) return;

	const struct link_sample loss = { .kind = LINK_TYPE_ROUTE,
		.peer = slice_of_str(r->node_name),
		.dropped_msgs = u64_max((uint64_t)r->unsent.msgs, 1) };
	c->stats.dropped_msgs += loss.dropped_msgs;
	diag_line(c->diag, DIAG_WARN, "About %llu messages to node %s are dropped with its route",
		(unsigned long long)loss.dropped_msgs, r->node_name);
	if (c->host.on_loss) c->host.on_loss(c, &loss);
}
