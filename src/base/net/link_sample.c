/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/link_sample.h"

#define LASTING_NS SECONDS(6)

void round_trip_on_ping(struct round_trip *t, uint64_t now_ns)
{
	t->in_flight++;
	if (t->due) return;
	t->due = t->in_flight;
	t->sent_ns = now_ns;
}

void round_trip_on_pong(struct round_trip *t, uint64_t now_ns)
{
	if (t->in_flight == 0) return;
	t->in_flight--;
	if (t->due == 0 || --t->due > 0) return;
	t->previous_ns = t->last_ns;
	t->last_ns = u64_max(now_ns - t->sent_ns, 1);
}

uint64_t round_trip_ns(const struct round_trip *t, uint64_t now_ns)
{
	return u64_max(t->last_ns, t->due ? now_ns - t->sent_ns : 0);
}

uint64_t round_trip_lasting_ns(const struct round_trip *t, uint64_t now_ns)
{
	const uint64_t age_ns = t->due ? now_ns - t->sent_ns : 0;
	return age_ns >= LASTING_NS ? age_ns : u64_min(t->last_ns, u64_max(t->previous_ns, age_ns));
}

void link_sample_set_round_trip(struct link_sample *s, const struct round_trip *t, struct io *io)
{
	const uint64_t now_ns = t->due ? io_now_precise_ns(io) : 0;
	s->rtt_ns = round_trip_ns(t, now_ns);
	s->lasting_rtt_ns = round_trip_lasting_ns(t, now_ns);
}

void link_sample_set_conn(struct link_sample *s, const struct conn *c)
{
	s->conn = c;
	s->input_bytes = c->read_bytes;
	s->is_paused = c->paused != 0;
	s->output_bytes = c->written_bytes + conn_pending_bytes_max(c);
	s->pending_bytes = conn_pending_bytes(c);
}

uint64_t conn_unsent_bytes(const struct conn *c)
{
	return conn_pending_bytes(c) + (conn_is_open(c) ? io_stream_unacked_bytes(c->stream) : 0);
}

uint64_t conn_estimate_lost_msgs(const struct conn *c, uint64_t lost_bytes, uint64_t out_msgs)
{
	const uint64_t all_bytes = u64_max(c->written_bytes + conn_pending_bytes_max(c), 1);
	return u64_max((uint64_t)((double)out_msgs * (double)lost_bytes / (double)all_bytes), 1);
}
