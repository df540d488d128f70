/* SPDX-License-Identifier: Apache-2.0 */
/* On an I/O thread every write is pending at first, which must not make a fast peer look slow. The socket and the
 * thread are real. The loop learns of a completed write only when the test lets it poll. */
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "check.h"
#include "thebes/fair_queue.h"
#include "thebes/io_impl.h"
#include "thebes/io_uv.h"
#include "thebes/net.h"

constexpr size_t WINDOW_BYTES = 1024;
constexpr unsigned WINDOW_COUNT = 6;
constexpr size_t MEMORY_BYTES = MIB;
constexpr uint64_t WRITE_DEADLINE_NS = SECONDS(3600);

struct bed {
	struct io_ops ops; /* of `io`, with a clock that the test advances */
	const struct io_ops *real_ops;
	uint64_t skipped_ns;
	struct io *io;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct listener listener;
	struct io_turn_hook hook;
	struct io_timer tick;
	struct conn conn;
	struct fair_queue queue;
	int peer;
	bool writes_credits; /* like a route that receives messages: output waits behind each write */
};

static uint64_t bed_now_ns(struct io *io)
{
	const struct bed *b = CONTAINER_OF((void *)(uintptr_t)io->ops, struct bed, ops);
	return b->real_ops->now_ns(io) + b->skipped_ns;
}

static size_t link_on_data(struct conn *, const uint8_t *, size_t n) { return n; }
static void link_on_end(struct conn *, enum conn_end) {}
static void link_on_drain(struct conn *c) { fair_queue_on_drain(&CONTAINER_OF(c, struct bed, conn)->queue); }
static void link_on_closed(struct conn *) {}
static uint64_t link_mark_bytes(const struct fair_queue *) { return MEMORY_BYTES; }

static void bed_on_accept(struct listener *l, struct io_stream *s)
{
	static const struct conn_ops conn_ops = {
		.on_data = link_on_data, .on_end = link_on_end, .on_drain = link_on_drain, .on_closed = link_on_closed
	};
	static const struct fair_queue_ops queue_ops = { .mark_bytes = link_mark_bytes, .kind = CONGESTION_OF_ROUTE };
	struct bed *b = CONTAINER_OF(l, struct bed, listener);
	conn_open(&b->conn, &b->net, s, &conn_ops, &b->memory);
	fair_queue_init(&b->queue, &queue_ops, &b->conn, nullptr, 1);
}

static void bed_turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	net_turn_end(&b->net);
	if (b->writes_credits && b->conn.out_bytes == 0) conn_write(&b->conn, SLICE("credit"));
}

static void bed_on_tick(struct io_timer *t) { io_uv_stop(CONTAINER_OF(t, struct bed, tick)->io); }

/* Handles the events that have arrived. */
static void bed_poll(struct bed *b)
{
	io_timer_start(b->io, &b->tick, 0);
	io_uv_run(b->io);
}

static int bed_setup(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	*b = (struct bed) { .hook.turn_end = bed_turn_end, .tick.fire = bed_on_tick };
	assert_int_equal(io_uv_new(&b->io), OK);
	assert_int_equal(io_threads_use(b->io, 1), OK);
	b->real_ops = b->io->ops;
	b->ops = *b->real_ops;
	b->ops.now_ns = bed_now_ns;
	b->ops.stream_limit_unsent = nullptr; /* so the kernel accepts a few windows in any case */
	b->io->ops = &b->ops;

	diag_init(&b->diag, DIAG_INFO, nullptr, nullptr);
	mem_quota_init(&b->memory, nullptr, MEMORY_BYTES);
	net_init(&b->net, b->io, &b->diag, WRITE_DEADLINE_NS);
	b->net.flush_bytes_max = WINDOW_BYTES;
	io_turn_hook_add(b->io, &b->hook);

	struct io_addr bound;
	b->listener = (struct listener) { .on_accept = bed_on_accept, .what = "test" };
	assert_int_equal(listener_open(&b->listener, &b->net, "127.0.0.1", 0), OK);
	listener_addr(&b->listener, &bound);
	const struct sockaddr_in to = {
		.sin_family = AF_INET, .sin_port = htons(bound.port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)
	};
	const int fd = socket(AF_INET, SOCK_STREAM, 0);
	ASSERT(fd >= 0);
	assert_int_equal(connect(fd, (const struct sockaddr *)&to, sizeof to), 0);
	b->peer = fd;
	while (!conn_is_open(&b->conn)) bed_poll(b);
	assert_true(b->conn.is_offloaded);
	return 0;
}

static int bed_teardown(void **state)
{
	struct bed *b = *state;
	b->skipped_ns = 0;
	listener_close(&b->listener);
	fair_queue_clear(&b->queue);
	conn_close(&b->conn);
	while (b->net.conn_count) bed_poll(b);
	assert_int_equal(close(b->peer), 0);

	io_turn_hook_remove(b->io, &b->hook);
	net_deinit(&b->net);
	mem_quota_deinit(&b->memory);
	diag_deinit(&b->diag);
	io_uv_free(b->io);
	mem_free(b);
	return 0;
}

static struct slice frame(void)
{
	static const uint8_t bytes[WINDOW_BYTES] = {};
	return slice_of(bytes, sizeof bytes);
}

static void bed_queue_frames(struct bed *b, unsigned count)
{
	while (count--)
		(void)fair_queue_add(&b->queue, &(struct lane_label) { .kind = LANE_CORE }, frame(), nullptr, 0);
}

/* ---- tests ---- */

static void one_completed_write_empties_the_lanes_although_output_waits_behind_it(void **state)
{
	struct bed *b = *state;
	conn_write(&b->conn, SLICE("credit"));
	b->writes_credits = true;
	bed_turn_end(&b->hook);
	bed_queue_frames(b, WINDOW_COUNT);

	while (b->conn.written_bytes == 0) bed_poll(b);
	assert_int_equal(b->queue.bytes, 0);
}

static void frames_bypass_the_lanes_while_the_kernel_accepts_them(void **state)
{
	struct bed *b = *state;
	b->net.flush_bytes_max = MEMORY_BYTES; /* so the first window is full before the conn writes by itself */
	while (b->conn.written_bytes == 0) {
		assert_true(fair_queue_may_bypass(&b->queue));
		conn_write(&b->conn, frame());
	}
}

static void frames_wait_in_the_lanes_until_a_slow_peer_reads(void **state)
{
	struct bed *b = *state;
	size_t unread_bytes = WINDOW_COUNT * WINDOW_BYTES;
	for (; fair_queue_may_bypass(&b->queue); unread_bytes += WINDOW_BYTES) conn_write(&b->conn, frame());
	assert_in_range(conn_pending_bytes_max(&b->conn), 1, WINDOW_BYTES);
	bed_queue_frames(b, WINDOW_COUNT);

	while (unread_bytes) {
		uint8_t bytes[64 * 1024];
		const ssize_t n = recv(b->peer, bytes, sizeof bytes, MSG_DONTWAIT);
		if (n > 0) unread_bytes -= (size_t)n;
		bed_poll(b);
	}
	assert_int_equal(b->queue.bytes, 0);
}

static void a_pause_of_the_loop_does_not_count_against_the_write_deadline(void **state)
{
	struct bed *b = *state;
	conn_write(&b->conn, SLICE("accepted"));
	net_turn_end(&b->net);
	assert_true(b->conn.writing);

	b->skipped_ns = WRITE_DEADLINE_NS;
	assert_int_equal(conn_idle_ns(&b->conn), 0);
	b->net.blocked_timer.fire(&b->net.blocked_timer);
	assert_true(conn_is_open(&b->conn));
}

static enum io_write busy_thread_write(struct io_stream *, const struct slice *, unsigned) { return IO_PENDING; }
static bool busy_thread_await_write(struct io_stream *, enum io_await) { return false; }

static void output_that_the_thread_has_not_tried_is_not_reclaimed(void **state)
{
	struct bed *b = *state;
	b->ops.stream_write = busy_thread_write;
	b->ops.stream_await_write = busy_thread_await_write;
	while (conn_pending_bytes_max(&b->conn) <= MEMORY_BYTES) conn_write(&b->conn, frame());
	assert_int_equal(send(b->peer, "x", 1, 0), 1);
	while (!b->conn.paused) bed_poll(b);

	b->skipped_ns = SECONDS(1);
	b->net.memory_timer.fire(&b->net.memory_timer);
	assert_true(conn_is_open(&b->conn));
}

#define ON_BED(test) cmocka_unit_test_setup_teardown(test, bed_setup, bed_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		ON_BED(one_completed_write_empties_the_lanes_although_output_waits_behind_it),
		ON_BED(frames_bypass_the_lanes_while_the_kernel_accepts_them),
		ON_BED(frames_wait_in_the_lanes_until_a_slow_peer_reads),
		ON_BED(a_pause_of_the_loop_does_not_count_against_the_write_deadline),
		ON_BED(output_that_the_thread_has_not_tried_is_not_reclaimed),
	};
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
