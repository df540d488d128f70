/* SPDX-License-Identifier: Apache-2.0 */
/* Output that has left the lanes cannot be overtaken, neither in the conn nor in the kernel. A fixed limit for it would
 * cost system calls on a fast link, or seconds on a slow one. So the limit follows the rate of the link: it starts
 * small, doubles whenever the link carries it within a period, and otherwise falls to what a period has carried. */
#include "thebes/fair_queue.h"

#include "conn.h"

#define WINDOW_PERIOD_NS MILLIS(50)
enum { WINDOW_BYTES_MIN = 16 * 1024, WINDOW_BYTES_MAX = 2 * 1024 * 1024 };

void send_window_update(struct send_window *w, struct send_window_bounds bounds, uint64_t now_ns, uint64_t sent_bytes)
{
	const uint64_t elapsed_ns = now_ns - w->start_ns, bytes = sent_bytes - w->start_bytes;
	if (elapsed_ns < bounds.period_ns && bytes < w->bytes) return;

	const uint64_t wanted_bytes =
		elapsed_ns < bounds.period_ns
			? 2 * w->bytes
			: (uint64_t)((double)bytes * (double)bounds.period_ns / (double)elapsed_ns);
	w->bytes = u64_min(u64_max(wanted_bytes, bounds.bytes_min), bounds.bytes_max);
	w->start_ns = now_ns;
	w->start_bytes = sent_bytes;
}

/* The kernel's limit moves in powers of two, so a steady link costs no system call. */
static void fair_queue_update_window(struct fair_queue *fq)
{
	struct conn *c = fq->conn;
	const struct send_window_bounds bounds = { WINDOW_PERIOD_NS, WINDOW_BYTES_MIN,
		size_min(WINDOW_BYTES_MAX, c->net->flush_bytes_max) };
	send_window_update(&fq->window, bounds, io_now_ns(c->net->io), c->written_bytes);
	if (fq->window.bytes >= fq->kernel_bytes_max && fq->window.bytes < 2 * fq->kernel_bytes_max) return;

	fq->kernel_bytes_max = (size_t)1 << (63 - __builtin_clzll(fq->window.bytes));
	io_stream_limit_unsent(c->stream, fq->kernel_bytes_max);
}

/* Frames enter the lanes only while a write is pending, so on_drain follows. */
bool fair_queue_may_bypass(struct fair_queue *fq)
{
	struct conn *c = fq->conn;
	if (fq->bytes) return false;
	if (conn_pending_bytes_max(c) < size_min(WINDOW_BYTES_MIN, c->net->flush_bytes_max)) return true;
	fair_queue_update_window(fq);
	if (conn_pending_bytes_max(c) < fq->window.bytes) return true;
	return conn_flush_and_await(c);
}

/* Refills until the kernel refuses output. One window in each turn would limit a fast link when the turns are long. */
void fair_queue_on_drain(struct fair_queue *fq)
{
	struct conn *c = fq->conn;
	while (fq->bytes && conn_flush_and_await(c) && !c->broken) {
		fair_queue_update_window(fq);
		const size_t rest_bytes = fq->bytes - size_min(fq->bytes, fq->window.bytes);
		while (fq->bytes > rest_bytes) fair_queue_send_next(fq);
		conn_flush(c);
	}
}
