/* SPDX-License-Identifier: Apache-2.0 */
/* The answer to a ClientHello costs a signature, up to several milliseconds. When all clients reconnect at once, that is
 * more work than fits into their timeouts, and it would stop the established connections. So handshakes get a slice of
 * each turn. The others wait, newest first, and the listeners take turns (lifo.h). A handshake that has been answered
 * never waits again, because its signature would be wasted. I/O threads do the same for their streams (uv_threads.c). */
#include "conn.h"
#include "tls.h"
#include "tls_session.h"

#define HANDSHAKES_SLICE_NS MILLIS(4)
/* A step counts for at least this time. That also ends the slice in the simulator, whose clock stands still. */
#define HANDSHAKE_STEP_MIN_NS (HANDSHAKES_SLICE_NS / 32)

static bool net_has_time_for_handshakes(const struct net *n) { return n->handshakes.spent_ns < HANDSHAKES_SLICE_NS; }

bool tls_queue_admits(struct conn *c)
{
	struct net *n = c->net;
	struct tls *t = c->tls;
	const void *key = session_queue_key(t);
	if (lifo_is_waiting(&t->entry)) return false;
	if (!key || t->has_turn || BIO_ctrl_pending(t->from_peer) == 0) return true;
	if (n->handshakes.waiting.count == 0 && net_has_time_for_handshakes(n)) return true;

	t->waiting_conn = c;
	t->entry.number = ++n->handshakes.arrival_count;
	lifo_add(&n->handshakes.waiting, &t->entry, key);
	conn_pause(c, CONN_PAUSE_HANDSHAKE);
	if (!io_timer_is_armed(&n->handshakes.timer)) io_timer_start(n->io, &n->handshakes.timer, 0);
	return false;
}

void tls_queue_charge(struct conn *c, uint64_t began_ns)
{
	c->tls->has_turn = false;
	c->net->handshakes.spent_ns += u64_max(io_now_precise_ns(c->net->io) - began_ns, HANDSHAKE_STEP_MIN_NS);
}

void tls_queue_leave(struct conn *c) { lifo_remove(&c->tls->entry); }

/* A conn that waits does not read, so it has not noticed that its client has given up. */
static void tls_queue_serve(struct conn *c)
{
	if (io_stream_has_hung_up(c->stream)) {
		c->net->handshakes.spent_ns += HANDSHAKE_STEP_MIN_NS;
		conn_end(c, CONN_END_EOF);
		return;
	}

	c->tls->has_turn = true;
	conn_unpause(c, CONN_PAUSE_HANDSHAKE);
	tls_process(c);
}

/* Serves one conn in any case, because answered handshakes may have used up the slice. */
void tls_queue_timer_fired(struct io_timer *timer)
{
	struct net *n = CONTAINER_OF(timer, struct net, handshakes.timer);
	struct lifo *waiting = &n->handshakes.waiting;
	for (bool has_time = true; has_time && waiting->count; has_time = net_has_time_for_handshakes(n))
		tls_queue_serve(CONTAINER_OF(lifo_take(waiting), struct tls, entry)->waiting_conn);
	if (waiting->count) io_timer_start(n->io, timer, 0);
}
