/* SPDX-License-Identifier: Apache-2.0 */
/* The write deadline. The server chooses the size of a write, so its duration does not tell a slow peer from a stuck
 * one. The deadline therefore counts from the last byte that the peer has accepted. The kernel reports no event for
 * that, so a blocked write is sampled a few times a second. A write that completes sooner costs no system call. */
#include "conn.h"

#include "thebes/congestion.h"

#define SAMPLE_INTERVAL_NS MILLIS(250)
#define NO_SAMPLE SIZE_MAX

static uint64_t conn_age_ns(const struct conn *c, uint64_t since_ns)
{
	return conn_is_backed_up(c) ? io_now_ns(c->net->io) - since_ns : 0;
}

uint64_t conn_blocked_ns(const struct conn *c) { return conn_age_ns(c, c->write.started_ns); }
uint64_t conn_idle_ns(const struct conn *c) { return conn_age_ns(c, c->write.progress_ns); }

bool conn_is_backed_up(const struct conn *c)
{
	return c->state != CONN_CLOSING && c->writing && (!c->is_offloaded || io_stream_pending_bytes(c->stream) > 0);
}

bool conn_is_draining(const struct conn *c) { return conn_is_backed_up(c) && conn_idle_ns(c) < CONGESTION_STALL_NS; }

bool conn_check_progress(struct conn *c)
{
	const uint64_t passed_bytes = c->written_bytes + c->in_flight_bytes, before_bytes = c->accepted_bytes;
	if (c->state != CONN_OPEN || passed_bytes == before_bytes) return false;

	const size_t pending_bytes = c->writing ? io_stream_pending_bytes(c->stream) : 0;
	const size_t backlog_bytes = pending_bytes + io_stream_unacked_bytes(c->stream);
	c->accepted_bytes = passed_bytes - u64_min(passed_bytes, backlog_bytes);
	return c->accepted_bytes > before_bytes && backlog_bytes + c->out_bytes >= NET_BACKLOG_BYTES_MIN;
}

bool conn_check_life(struct conn *c)
{
	const bool has_progress = conn_check_progress(c), has_read = c->has_read;
	c->has_read = false;
	return has_read || has_progress || conn_is_draining(c) || (c->paused & ~CONN_PAUSE_STALL);
}

static void conn_schedule_sample(struct conn *c)
{
	struct net *n = c->net;
	const uint64_t delay_ns = u64_min(SAMPLE_INTERVAL_NS, n->write_deadline_ns / 4 + 1);
	c->write.sample_due_ns = io_now_ns(n->io) + delay_ns;
	list_push_back(&n->blocked, &c->link_by_blocked);
	if (!io_timer_is_armed(&n->blocked_timer)) io_timer_start(n->io, &n->blocked_timer, delay_ns);
}

void conn_start_deadline(struct conn *c)
{
	c->write.started_ns = c->write.progress_ns = io_now_ns(c->net->io);
	c->write.sampled_bytes = NO_SAMPLE;
	if (!c->ops->has_no_deadline || c->state != CONN_OPEN) conn_schedule_sample(c);
}

static void conn_sample_progress(struct conn *c)
{
	const size_t bytes = io_stream_pending_bytes(c->stream) + io_stream_unacked_bytes(c->stream);
	if (c->write.sampled_bytes != NO_SAMPLE && bytes != c->write.sampled_bytes)
		c->write.progress_ns = io_now_ns(c->net->io);
	c->write.sampled_bytes = bytes;
}

static bool conn_is_overdue(const struct conn *c)
{
	const bool owes_whole_write = c->ops->owes_whole_writes && c->ops->owes_whole_writes(c);
	if (!owes_whole_write && c->ops->is_excused && c->ops->is_excused(c)) return false;
	return (owes_whole_write ? conn_blocked_ns(c) : conn_idle_ns(c)) >= c->net->write_deadline_ns;
}

void net_blocked_timer_fired(struct io_timer *t)
{
	struct net *n = CONTAINER_OF(t, struct net, blocked_timer);
	const uint64_t now = io_now_ns(n->io);
	for (struct list *link; (link = list_first(&n->blocked)) != NULL;) {
		struct conn *c = CONTAINER_OF(link, struct conn, link_by_blocked);
		if (c->write.sample_due_ns > now) {
			io_timer_start(n->io, t, c->write.sample_due_ns - now);
			return;
		}

		ASSERT(c->writing);
		list_remove(link);
		conn_sample_progress(c);
		if (conn_is_overdue(c))
			conn_end(c, CONN_END_DEADLINE);
		else
			conn_schedule_sample(c);
	}
}
