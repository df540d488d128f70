/* SPDX-License-Identifier: Apache-2.0 */
/* Streams on an I/O thread. The peer is the other end of a socket pair, and the filter swaps the case of letters after
 * a handshake of one byte. */
#include <sched.h>
#include <semaphore.h>
#include <sys/socket.h>
#include <unistd.h>

#include "check.h"
#include "thebes/io_uv.h"
#include "uv_net.h"
#include "uv_threads.h"

enum { BIG = 8 * 1024 * 1024, CASE_BIT = 0x20 };

struct filter {
	struct buf in, out;
	sem_t *entered, *gate; /* may be NULL: the handshake posts the first and waits for the second */
};

/* Every event is a letter. */
struct side {
	struct io *io;
	struct io_stream *stream;
	int peer;
	struct buf events, received;
	enum err end;
	char until;      /* the event that ends run() */
	size_t read_max; /* 0: no buffer of its own */
	bool stops_reading, starts_filter;
	struct filter filter;
	uint8_t own[4];
};

static void event(struct side *x, char letter)
{
	buf_append_byte(&x->events, (uint8_t)letter);
	if (letter == x->until) io_uv_stop(x->io);
}

/* Runs the loop until this event has occurred. */
static void run(struct side *x, char until)
{
	x->until = until;
	if (!strchr(buf_str(&x->events), until)) io_uv_run(x->io);
	x->until = 0;
	assert_non_null(strchr(buf_str(&x->events), until));
}

/* ---- the filter ---- */

static size_t move_swapped(struct buf *from, uint8_t *to, size_t capacity)
{
	const size_t n = size_min(from->n, capacity);
	for (size_t i = 0; i < n; i++) to[i] = from->p[i] ^ CASE_BIT;
	if (n) buf_consume(from, n);
	return n;
}

static void filter_feed(void *f, const uint8_t *p, size_t n) { buf_append(&((struct filter *)f)->in, p, n); }
static enum err filter_handshake(void *arg)
{
	struct filter *f = arg;
	if (f->in.n == 0) return ERR_AGAIN;
	if (f->gate) ASSERT(sem_post(f->entered) == 0 && sem_wait(f->gate) == 0);
	const bool is_good = f->in.p[0] == '!';
	buf_consume(&f->in, 1);
	buf_append_str(&f->out, is_good ? "yes" : "no");
	return is_good ? OK : ERR_PARSE;
}
static enum err filter_decode(void *f, uint8_t *to, size_t capacity, size_t *n)
{
	*n = move_swapped(&((struct filter *)f)->in, to, capacity);
	return *n ? OK : ERR_AGAIN;
}
static enum err filter_encode(void *f, struct slice bytes)
{
	buf_append_slice(&((struct filter *)f)->out, bytes);
	return OK;
}
static void filter_finish(void *f) { buf_append_str(&((struct filter *)f)->out, "bye"); }
static size_t filter_take(void *f, uint8_t *to, size_t n) { return move_swapped(&((struct filter *)f)->out, to, n); }
static void filter_trim(void *f) { (void)f; }
static const void *filter_queue_key(const void *f)
{
	(void)f;
	return "one queue";
}
static void side_on_handshake(void *owner) { event(owner, 'h'); }

static const struct io_filter_ops filter_ops = { filter_feed, filter_handshake, filter_decode, filter_encode,
	filter_finish, filter_take, filter_trim, side_on_handshake, filter_queue_key };

/* ---- the owner ---- */

static uint8_t *side_on_alloc(void *owner, size_t *n)
{
	struct side *x = owner;
	*n = x->read_max;
	return x->read_max ? x->own : NULL;
}
static void side_on_read(void *owner, const uint8_t *p, size_t n)
{
	struct side *x = owner;
	buf_append(&x->received, p, n);
	if (x->stops_reading) io_stream_read_stop(x->stream);
	if (x->starts_filter) io_stream_filter(x->stream, &filter_ops, &x->filter);
	x->starts_filter = false;
	event(x, 'r');
}
static void side_on_end(void *owner, enum err why)
{
	((struct side *)owner)->end = why;
	event(owner, 'e');
}
static void side_on_drain(void *owner) { event(owner, 'd'); }
static void side_on_return(void *owner) { event(owner, 'b'); }
static void side_on_close(void *owner) { event(owner, 'x'); }

static void side_open(struct side *x, struct io *io)
{
	static const struct io_stream_ops ops = { .on_alloc = side_on_alloc,
		.on_read = side_on_read,
		.on_end = side_on_end,
		.on_drain = side_on_drain,
		.on_return = side_on_return,
		.on_close = side_on_close };
	int ends[2];
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	*x = (struct side) { .io = io, .peer = ends[0], .stream = uv_net_adopt(uv_io_of(io), ends[1]) };
	io_stream_own(x->stream, &ops, x);
	assert_true(io_stream_offload(x->stream, NULL, NULL));
	io_stream_read_start(x->stream);
}

static void side_close(struct side *x)
{
	if (!strchr(buf_str(&x->events), 'x')) io_stream_close(x->stream);
	run(x, 'x');
	if (x->peer >= 0) assert_int_equal(close(x->peer), 0);
	struct buf *bufs[] = { &x->events, &x->received, &x->filter.in, &x->filter.out };
	for (size_t i = 0; i < COUNT_OF(bufs); i++) buf_deinit(bufs[i]);
}

static void side_write(struct side *x, struct slice bytes)
{
	assert_int_equal(io_stream_write(x->stream, &bytes, 1), IO_PENDING);
}

static void peer_send(const struct side *x, const char *text)
{
	assert_int_equal(send(x->peer, text, strlen(text), 0), strlen(text));
}

static void peer_expect(const struct side *x, const char *text)
{
	char got[32] = "";
	assert_int_equal(recv(x->peer, got, strlen(text), MSG_WAITALL), strlen(text));
	assert_string_equal(got, text);
}

/* ---- tests ---- */

static void only_bytes_that_the_kernel_refused_are_pending(void **state)
{
	struct side x;
	side_open(&x, *state);
	side_write(&x, SLICE("small"));
	assert_int_equal(io_stream_pending_bytes(x.stream), 0);
	assert_true(io_stream_await_write(x.stream, IO_AWAIT_FULLY));
	peer_expect(&x, "small");

	uint8_t *big = mem_zalloc(BIG);
	side_write(&x, slice_of(big, BIG));
	assert_false(io_stream_await_write(x.stream, IO_AWAIT_FULLY));
	assert_in_range(io_stream_pending_bytes(x.stream), 1, BIG - 1);
	assert_int_equal(close(x.peer), 0);
	x.peer = -1;
	run(&x, 'e');
	side_close(&x);
	mem_free(big);
}

static void a_write_is_tried_before_the_close(void **state)
{
	struct side x;
	side_open(&x, *state);
	side_write(&x, SLICE("last words"));
	io_stream_close(x.stream);
	run(&x, 'x');
	assert_string_equal(buf_str(&x.events), "x");
	peer_expect(&x, "last words");
	side_close(&x);
}

static void a_paused_stream_loses_no_input_and_ends_after_it(void **state)
{
	struct side x;
	side_open(&x, *state);
	x.read_max = 3;
	x.stops_reading = true;
	peer_send(&x, "abcdefgh");
	assert_int_equal(shutdown(x.peer, SHUT_WR), 0);
	for (int i = 0; i < 3; i++) {
		run(&x, 'r');
		assert_string_equal(buf_str(&x.events), "r");
		buf_clear(&x.events);
		io_stream_read_start(x.stream);
	}
	run(&x, 'e');
	assert_string_equal(buf_str(&x.received), "abcdefgh");
	assert_int_equal(x.end, ERR_EOF);
	side_close(&x);
}

/* Returns when the thread has read a block that the loop has not taken. */
static void await_read_ahead(const struct side *x)
{
	struct uv_offload *o = stream_of(x->stream)->offload;
	uv_threads_turn_end(uv_io_of(x->io)->threads);
	for (bool is_there = false; !is_there; (void)sched_yield()) {
		uv_thread_lock(o->thread);
		is_there = o->mail.block != NULL;
		uv_thread_unlock(o->thread);
	}
}

static void a_filter_gets_what_was_read_ahead_and_follows_plain_output(void **state)
{
	struct side x;
	side_open(&x, *state);
	x.read_max = 2;
	x.stops_reading = true;
	peer_send(&x, "go!one");
	run(&x, 'r');
	peer_send(&x, "two");
	await_read_ahead(&x);
	peer_send(&x, "three");
	assert_int_equal(shutdown(x.peer, SHUT_WR), 0);

	side_write(&x, SLICE("info"));
	io_stream_filter(x.stream, &filter_ops, &x.filter);
	x.stops_reading = false;
	io_stream_read_start(x.stream);
	run(&x, 'e');
	assert_string_equal(buf_str(&x.received), "goONETWOTHREE");
	assert_memory_equal(x.events.p, "rdhr", 4);

	buf_clear(&x.events);
	side_write(&x, SLICE("data"));
	run(&x, 'd');
	buf_clear(&x.events);
	assert_int_equal(io_stream_end_filter(x.stream), IO_PENDING);
	run(&x, 'd');
	peer_expect(&x, "infoYESDATABYE");
	side_close(&x);
}

static void a_failed_handshake_is_answered_and_delivers_nothing(void **state)
{
	struct side x;
	side_open(&x, *state);
	x.read_max = 2;
	x.starts_filter = true;
	peer_send(&x, "go?secret");
	run(&x, 'e');
	assert_string_equal(buf_str(&x.events), "re");
	assert_int_equal(x.end, ERR_PARSE);
	peer_expect(&x, "NO");
	side_close(&x);
}

static void a_slow_handshake_does_not_hold_the_loop(void **state)
{
	struct side slow, other;
	sem_t entered, gate;
	assert_true(sem_init(&entered, 0, 0) == 0 && sem_init(&gate, 0, 0) == 0);
	side_open(&slow, *state);
	side_open(&other, *state);
	slow.filter = (struct filter) { .entered = &entered, .gate = &gate };
	io_stream_filter(slow.stream, &filter_ops, &slow.filter);
	peer_send(&slow, "!");
	uv_threads_turn_end(uv_io_of(slow.io)->threads);
	assert_int_equal(sem_wait(&entered), 0);

	side_write(&other, SLICE("later"));
	assert_false(io_stream_await_write(other.stream, IO_AWAIT_BRIEFLY));
	assert_int_equal(io_stream_pending_bytes(other.stream), 0);
	io_stream_close(slow.stream);
	uv_loop_iterate(uv_io_of(slow.io), UV_RUN_NOWAIT);
	assert_int_equal(slow.events.n, 0); /* the filter is still in use */

	assert_int_equal(sem_post(&gate), 0);
	run(&other, 'd');
	peer_expect(&other, "later");
	side_close(&slow);
	side_close(&other);
}

/* The input is there before the filters start, and the thread is busy until all have their mail. */
static void the_newest_handshake_is_next(void **state)
{
	struct side slow, older, newer;
	sem_t entered, gate;
	assert_true(sem_init(&entered, 0, 0) == 0 && sem_init(&gate, 0, 0) == 0);
	struct side *sides[] = { &slow, &older, &newer };
	for (size_t i = 0; i < COUNT_OF(sides); i++) {
		side_open(sides[i], *state);
		sides[i]->filter = (struct filter) { .entered = &entered, .gate = &gate };
		filter_feed(&sides[i]->filter, (const uint8_t *)"!", 1);
		io_stream_filter(sides[i]->stream, &filter_ops, &sides[i]->filter);
		uv_threads_turn_end(uv_io_of(*state)->threads);
		if (i == 0) assert_int_equal(sem_wait(&entered), 0);
	}

	for (int i = 0; i < 2; i++) assert_true(sem_post(&gate) == 0 && sem_wait(&entered) == 0);
	char byte;
	const bool is_newer_answered = recv(newer.peer, &byte, 1, MSG_DONTWAIT) == 1;
	assert_int_equal(sem_post(&gate), 0);
	assert_true(is_newer_answered);
	peer_expect(&older, "YES");
	for (size_t i = 0; i < COUNT_OF(sides); i++) side_close(sides[i]);
}

static void a_stream_returns_to_the_loop_and_moves_again_with_its_filter(void **state)
{
	struct side x;
	side_open(&x, *state);
	io_stream_recall(x.stream);
	run(&x, 'b');
	peer_send(&x, "loop");
	run(&x, 'r');
	assert_int_equal(io_stream_write(x.stream, &SLICE("direct"), 1), IO_WRITTEN);
	peer_expect(&x, "direct");

	buf_clear(&x.events);
	filter_feed(&x.filter, (const uint8_t *)"left", 4);
	assert_true(io_stream_offload(x.stream, &filter_ops, &x.filter));
	run(&x, 'r');
	side_write(&x, SLICE("data"));
	run(&x, 'd');
	peer_expect(&x, "DATA");
	assert_string_equal(buf_str(&x.events), "rd"); /* no handshake */
	assert_string_equal(buf_str(&x.received), "loopLEFT");
	side_close(&x);
}

/* Returns when the thread has answered the recall, before the loop has seen that. */
static enum uv_recall_state await_recall(const struct side *x)
{
	struct uv_offload *o = stream_of(x->stream)->offload;
	enum uv_recall_state recall = UV_RECALL_REQUESTED;
	io_stream_recall(x->stream);
	uv_threads_turn_end(uv_io_of(x->io)->threads);
	for (; recall == UV_RECALL_REQUESTED; (void)sched_yield()) {
		uv_thread_lock(o->thread);
		recall = o->mail.recall;
		uv_thread_unlock(o->thread);
	}
	return recall;
}

static void a_write_or_a_close_cancels_a_recall(void **state)
{
	struct side x;
	side_open(&x, *state);
	assert_int_equal(await_recall(&x), UV_RECALL_PARKED);
	side_write(&x, SLICE("late"));
	run(&x, 'd');
	peer_expect(&x, "late");
	peer_send(&x, "watched again");
	run(&x, 'r');

	assert_int_equal(await_recall(&x), UV_RECALL_PARKED);
	io_stream_close(x.stream);
	run(&x, 'x');
	assert_string_equal(buf_str(&x.events), "drx");
	side_close(&x);
}

static void a_stream_with_input_that_was_read_ahead_does_not_return(void **state)
{
	struct side x;
	side_open(&x, *state);
	io_stream_read_stop(x.stream);
	peer_send(&x, "ahead");
	await_read_ahead(&x);
	assert_int_equal(await_recall(&x), UV_RECALL_NONE);

	io_stream_read_start(x.stream);
	run(&x, 'r');
	io_stream_recall(x.stream);
	run(&x, 'b');
	assert_string_equal(buf_str(&x.received), "ahead");
	side_close(&x);
}

static int setup(void **state)
{
	struct io *io;
	if (io_uv_new(&io) != OK) return 1;
	*state = io;
	return io_threads_use(io, 1) != OK;
}

static int teardown(void **state)
{
	io_uv_free(*state);
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(only_bytes_that_the_kernel_refused_are_pending, setup, teardown),
		cmocka_unit_test_setup_teardown(a_write_is_tried_before_the_close, setup, teardown),
		cmocka_unit_test_setup_teardown(a_paused_stream_loses_no_input_and_ends_after_it, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_filter_gets_what_was_read_ahead_and_follows_plain_output, setup, teardown),
		cmocka_unit_test_setup_teardown(a_failed_handshake_is_answered_and_delivers_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(a_slow_handshake_does_not_hold_the_loop, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_stream_returns_to_the_loop_and_moves_again_with_its_filter, setup, teardown),
		cmocka_unit_test_setup_teardown(a_write_or_a_close_cancels_a_recall, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_stream_with_input_that_was_read_ahead_does_not_return, setup, teardown),
		cmocka_unit_test_setup_teardown(the_newest_handshake_is_next, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
