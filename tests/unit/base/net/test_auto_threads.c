/* SPDX-License-Identifier: Apache-2.0 */
/* Which conns move to I/O threads, and when they return. The sockets and threads are real. The test invents the load
 * and ends each window itself, so nothing depends on the machine. Each conn echoes its input. */
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "auto_threads.h"
#include "check.h"
#include "thebes/io_impl.h"
#include "thebes/io_uv.h"

enum { PEERS = 3, MEBIBYTE = 1024 * 1024 };

static const struct io_load SATURATED = { .loop_cores = 0.99, .process_cores = 1, .allowed_cores = 4, .idle_cores = 2 };
static const struct io_load RELIEVED = { .loop_cores = 0.4, .thread_cores = 0.7, .allowed_cores = 4 };
static const struct io_load CALM = { .loop_cores = 0.1, .thread_cores = 0.1, .allowed_cores = 4 };

struct bed {
	struct io_ops ops; /* of `io`, with the invented load */
	struct io_load load;
	struct io *io;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct listener listener;
	struct io_turn_hook hook;
	struct io_timer tick;
	struct conn conns[PEERS];
	int peers[PEERS];
	unsigned open_count;
};

static struct io_load bed_load(struct io *io)
{
	return CONTAINER_OF((void *)(uintptr_t)io->ops, struct bed, ops)->load;
}

static size_t echo_on_data(struct conn *c, const uint8_t *p, size_t n)
{
	conn_write(c, slice_of(p, n));
	return n;
}

static void echo_on_end(struct conn *c, enum conn_end why)
{
	(void)c;
	fail_msg("a conn has ended: %d", (int)why);
}

static void echo_on_closed(struct conn *c) { (void)c; }

static void bed_on_accept(struct listener *l, struct io_stream *s)
{
	static const struct conn_ops ops = {
		.on_data = echo_on_data, .on_end = echo_on_end, .on_closed = echo_on_closed
	};
	struct bed *b = CONTAINER_OF(l, struct bed, listener);
	conn_open(&b->conns[b->open_count++], &b->net, s, &ops, &b->memory);
}

static void bed_turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	net_turn_end(&b->net);
	if (b->net.auto_threads) io_timer_start(b->io, &b->net.auto_threads->timer, SECONDS(3600));
}

static void bed_on_tick(struct io_timer *t) { io_uv_stop(CONTAINER_OF(t, struct bed, tick)->io); }

/* Handles the events that have arrived. */
static void bed_poll(struct bed *b)
{
	io_timer_start(b->io, &b->tick, MILLIS(1));
	io_uv_run(b->io);
}

static void bed_open(struct bed *b, double cores, double cores_max, size_t budget_bytes)
{
	*b = (struct bed) { .load.allowed_cores = cores, .hook.turn_end = bed_turn_end, .tick.fire = bed_on_tick };
	assert_int_equal(io_uv_new(&b->io), OK);
	b->ops = *b->io->ops;
	b->ops.load_since_last = bed_load;
	b->io->ops = &b->ops;
	diag_init(&b->diag, DIAG_INFO, NULL, NULL);
	mem_quota_init(&b->memory, NULL, budget_bytes);
	net_init(&b->net, b->io, &b->diag, SECONDS(600));
	net_use_threads_on_demand(&b->net, cores_max, &b->memory);
	io_turn_hook_add(b->io, &b->hook);

	struct io_addr bound;
	b->listener = (struct listener) { .on_accept = bed_on_accept, .what = "test" };
	assert_int_equal(listener_open(&b->listener, &b->net, "127.0.0.1", 0), OK);
	listener_addr(&b->listener, &bound);
	const struct sockaddr_in to = {
		.sin_family = AF_INET, .sin_port = htons(bound.port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)
	};
	for (unsigned i = 0; i < PEERS; i++) {
		const int fd = socket(AF_INET, SOCK_STREAM, 0);
		ASSERT(fd >= 0);
		assert_int_equal(connect(fd, (const struct sockaddr *)&to, sizeof to), 0);
		b->peers[i] = fd;
		while (b->open_count == i) bed_poll(b);
	}
}

static void bed_close(struct bed *b)
{
	listener_close(&b->listener);
	for (unsigned i = 0; i < PEERS; i++) conn_close(&b->conns[i]);
	while (b->net.conn_count) bed_poll(b);
	for (unsigned i = 0; i < PEERS; i++) assert_int_equal(close(b->peers[i]), 0);
	io_turn_hook_remove(b->io, &b->hook);
	net_deinit(&b->net);
	mem_quota_deinit(&b->memory);
	diag_deinit(&b->diag);
	io_uv_free(b->io);
}

static void bed_end_windows(struct bed *b, struct io_load load, unsigned count)
{
	b->load = load;
	while (count--) b->net.auto_threads->timer.fire(&b->net.auto_threads->timer);
}

/* Sends single bytes, and waits for the echo of each: two system calls of the conn. */
static void peer_echo(struct bed *b, unsigned peer, unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		const uint8_t sent = (uint8_t)i;
		uint8_t received;
		assert_int_equal(send(b->peers[peer], &sent, 1, 0), 1);
		while (recv(b->peers[peer], &received, 1, MSG_DONTWAIT) != 1) bed_poll(b);
		assert_int_equal(received, sent);
	}
	while (b->conns[peer].writing) bed_poll(b);
}

enum { ECHOES_OF_LOW_COST = AUTO_THREADS_COST_LOW / AUTO_THREADS_CALL_COST / 2 + 1, WINDOWS_TO_LOW_COST = 4 };

static void bed_move_two(struct bed *b)
{
	bed_end_windows(b, SATURATED, WINDOWS_TO_LOW_COST);
	peer_echo(b, 0, ECHOES_OF_LOW_COST);
	peer_echo(b, 1, ECHOES_OF_LOW_COST);
	assert_true(b->conns[0].is_offloaded && b->conns[1].is_offloaded);
}

/* ---- tests ---- */

static void threads_are_wanted_for_a_saturated_loop_beside_idle_cores(void **state)
{
	(void)state;
	static const struct {
		double loop, threads, process, allowed, idle, quota;
		unsigned wanted;
	} cases[] = {
		{ 0.99, 0, 1.0, 3, 0.95, 0, 1 }, { 0.99, 0, 1.2, 8, 2.8, 0, 3 },
		{ 0.99, 0, 1.2, 64, 60, 0, AUTO_THREADS_MAX },
		{ 0.99, 1.5, 2.6, 8, 1.5, 0, 3 }, /* those that work, and more */
		{ 0.99, 0, 1.0, 2, 1, 0, 0 },     /* two cores */
		{ 0.50, 0, 0.6, 64, 60, 0, 0 },   /* the loop has time */
		{ 0.99, 0, 1.0, 8, 0.3, 0, 0 },   /* other processes use the cores */
		{ 0.99, 0, 1.0, 64, 60, 2.5, 0 }, /* the container's quota */
		{ 0.99, 0, 1.0, 64, 60, 4, 2 },
		{ 0.99, 1.0, 3.9, 64, 60, 4, 0 }, /* the store's threads use the rest of it */
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct io_load load = { .loop_cores = cases[i].loop,
			.thread_cores = cases[i].threads,
			.process_cores = cases[i].process,
			.allowed_cores = cases[i].allowed,
			.idle_cores = cases[i].idle };
		assert_int_equal(net_threads_wanted(&load, cases[i].quota), cases[i].wanted);
	}
}

static void nothing_is_measured_with_two_cores(void **state)
{
	(void)state;
	static const double cores_and_quota[][2] = { { 1, 0 }, { 2, 0 }, { 64, 2 } };
	for (size_t i = 0; i < COUNT_OF(cores_and_quota); i++) {
		struct bed b;
		bed_open(&b, cores_and_quota[i][0], cores_and_quota[i][1], 0);
		peer_echo(&b, 0, 1);
		assert_null(b.net.auto_threads);
		assert_int_equal(io_load(b.io).thread_count, 0);
		bed_close(&b);
	}
}

static void the_busiest_conn_moves_first_and_only_while_the_loop_is_saturated(void **state)
{
	(void)state;
	struct bed b;
	bed_open(&b, 4, 0, 0);
	bed_end_windows(&b, CALM, WINDOWS_TO_LOW_COST);
	peer_echo(&b, 0, 2 * ECHOES_OF_LOW_COST);
	assert_int_equal(io_load(b.io).thread_count, 0);

	bed_end_windows(&b, SATURATED, WINDOWS_TO_LOW_COST - 1);
	peer_echo(&b, 0, 2 * ECHOES_OF_LOW_COST);
	peer_echo(&b, 1, ECHOES_OF_LOW_COST);
	assert_true(b.conns[0].is_offloaded && !b.conns[1].is_offloaded);
	assert_int_equal(io_load(b.io).thread_count, 2);

	bed_end_windows(&b, RELIEVED, 1);
	peer_echo(&b, 1, 2 * ECHOES_OF_LOW_COST);
	assert_false(b.conns[1].is_offloaded);

	bed_end_windows(&b, SATURATED, WINDOWS_TO_LOW_COST);
	peer_echo(&b, 1, 1);
	peer_echo(&b, 2, 1);
	assert_true(b.conns[1].is_offloaded && !b.conns[2].is_offloaded);
	bed_close(&b);
}

static void full_threads_get_no_further_conn(void **state)
{
	(void)state;
	struct bed b;
	bed_open(&b, 4, 0, 0);
	bed_move_two(&b);

	struct io_load full = SATURATED;
	full.thread_cores = 1.9;
	full.process_cores = 2.9;
	bed_end_windows(&b, full, 1);
	peer_echo(&b, 2, 2 * ECHOES_OF_LOW_COST);
	assert_false(b.conns[2].is_offloaded);
	bed_close(&b);
}

static void an_idle_conn_returns_and_the_others_when_the_load_ends(void **state)
{
	(void)state;
	struct bed b;
	bed_open(&b, 4, 0, 0);
	bed_move_two(&b);
	assert_true(b.memory.used_bytes >= 2 * (size_t)IO_THREAD_BYTES_MAX);

	while (b.conns[1].is_offloaded) {
		peer_echo(&b, 0, 1);
		bed_end_windows(&b, RELIEVED, 1);
	}
	assert_true(b.conns[0].is_offloaded);

	while (b.conns[0].is_offloaded) {
		peer_echo(&b, 0, 1);
		bed_end_windows(&b, CALM, 1);
		bed_poll(&b);
	}
	bed_end_windows(&b, CALM, 1);
	assert_int_equal(b.net.auto_threads->memory.used_bytes, 0);
	for (unsigned i = 0; i < PEERS; i++) peer_echo(&b, i, 1);
	bed_close(&b);
}

static void a_small_budget_allows_fewer_threads(void **state)
{
	(void)state;
	static const struct {
		size_t budget_mib;
		unsigned threads;
	} cases[] = { { 32, 0 }, { 64, 1 }, { 128, 2 } };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_open(&b, 4, 0, cases[i].budget_mib * MEBIBYTE);
		bed_end_windows(&b, SATURATED, WINDOWS_TO_LOW_COST);
		assert_int_equal(io_load(b.io).thread_count, cases[i].threads);
		assert_true(b.memory.used_bytes <= b.memory.limit_bytes / 4);
		bed_close(&b);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(threads_are_wanted_for_a_saturated_loop_beside_idle_cores),
		cmocka_unit_test(nothing_is_measured_with_two_cores),
		cmocka_unit_test(the_busiest_conn_moves_first_and_only_while_the_loop_is_saturated),
		cmocka_unit_test(full_threads_get_no_further_conn),
		cmocka_unit_test(an_idle_conn_returns_and_the_others_when_the_load_ends),
		cmocka_unit_test(a_small_budget_allows_fewer_threads),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
