/* SPDX-License-Identifier: Apache-2.0 */
/* The kernel's memory for streams whose peers do not read, or that are not read, with real sockets. */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include "check.h"
#include "thebes/io_uv.h"
#include "uv_net.h"

enum { PAIR_COUNT = 64, WRITE_BYTES = 1024 * 1024, SOFT_BYTES = 256 * 1024 };

struct pair {
	struct io_stream *stream;
	int peer;
	size_t sent_bytes, received_bytes;
	enum err end;
};

struct bed {
	struct io *io;
	struct io_listener *listener;
	struct pair pairs[PAIR_COUNT];
	unsigned count;
	uint8_t zeroes[WRITE_BYTES];
};

static void pair_on_read(void *owner, const uint8_t *p, size_t n)
{
	(void)p;
	((struct pair *)owner)->received_bytes += n;
}

static void pair_on_end(void *owner, enum err why) { ((struct pair *)owner)->end = why; }

static void pair_on_close(void *owner) { (void)owner; }

static void bed_on_accept(void *owner, struct io_stream *s)
{
	static const struct io_stream_ops ops = {
		.on_read = pair_on_read, .on_end = pair_on_end, .on_close = pair_on_close
	};
	struct bed *b = owner;
	struct pair *p = &b->pairs[b->count++];
	p->stream = s;
	io_stream_own(s, &ops, p);
	io_stream_read_start(s);
}

static void bed_turn(const struct bed *b) { uv_loop_iterate(uv_io_of(b->io), UV_RUN_NOWAIT); }
static struct uv_buffers *bed_buffers(const struct bed *b) { return &uv_io_of(b->io)->buffers; }

static void bed_limit(const struct bed *b, uint64_t soft_bytes, uint64_t hard_bytes)
{
	(void)io_sockets_limit(b->io, (struct io_socket_limits) { soft_bytes, hard_bytes });
}

static int pair_fd(const struct pair *p)
{
	uv_os_fd_t fd;
	assert_int_equal(uv_fileno((uv_handle_t *)&stream_of(p->stream)->tcp, &fd), 0);
	return fd;
}

static uint32_t pair_kernel_figure(const struct pair *p, unsigned which)
{
	uint32_t info[SK_MEMINFO_VARS];
	socklen_t bytes = sizeof info;
	assert_int_equal(getsockopt(pair_fd(p), SOL_SOCKET, SO_MEMINFO, info, &bytes), 0);
	return info[which];
}

static uint64_t bed_kernel_bytes(const struct bed *b, unsigned which)
{
	uint64_t bytes = 0;
	for (unsigned i = 0; i < PAIR_COUNT; i++) bytes += pair_kernel_figure(&b->pairs[i], which);
	return bytes;
}

/* The send buffer is as large as after a period of fast output. */
static void pair_block_output(const struct bed *b, const struct pair *p)
{
	const int buffer_bytes = 200 * 1024;
	assert_int_equal(setsockopt(pair_fd(p), SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof buffer_bytes), 0);
	const struct slice bytes = slice_of(b->zeroes, WRITE_BYTES);
	assert_int_equal(io_stream_write(p->stream, &bytes, 1), IO_PENDING);
}

static void pair_block_input(const struct bed *b, struct pair *p)
{
	io_stream_read_stop(p->stream);
	for (ssize_t n; (n = send(p->peer, b->zeroes, WRITE_BYTES, MSG_DONTWAIT)) > 0;) p->sent_bytes += (size_t)n;
	assert_int_equal(errno, EAGAIN);
}

/* Without the limit each stream takes about 400 KiB. */
static void stalled_readers_get_small_buffers_within_one_turn(void **state)
{
	struct bed *b = *state;
	bed_limit(b, SOFT_BYTES, UINT64_MAX);
	for (unsigned i = 0; i < PAIR_COUNT; i++) pair_block_output(b, &b->pairs[i]);
	assert_in_range(bed_kernel_bytes(b, SK_MEMINFO_WMEM_QUEUED), 1, 128 * KIB * PAIR_COUNT);
}

static void buffers_keep_their_size_below_the_soft_limit(void **state)
{
	struct bed *b = *state;
	bed_limit(b, 32 * MIB, UINT64_MAX);
	for (unsigned i = 0; i < 8; i++) pair_block_output(b, &b->pairs[i]);
	while (bed_buffers(b)->output.bytes == 0) bed_turn(b);
	pair_block_output(b, &b->pairs[8]);
	assert_true(pair_kernel_figure(&b->pairs[8], SK_MEMINFO_WMEM_QUEUED) > 256 * KIB);
}

static void paused_streams_get_small_buffers_and_lose_nothing(void **state)
{
	struct bed *b = *state;
	struct pair *last = &b->pairs[PAIR_COUNT - 1];
	const uint32_t usual_bytes = pair_kernel_figure(last, SK_MEMINFO_RCVBUF);
	bed_limit(b, SOFT_BYTES, UINT64_MAX);
	for (unsigned i = 0; i < PAIR_COUNT / 4; i++) pair_block_input(b, &b->pairs[i]);
	while (pair_kernel_figure(last, SK_MEMINFO_RCVBUF) >= usual_bytes) bed_turn(b);
	pair_block_input(b, last);
	assert_true(pair_kernel_figure(last, SK_MEMINFO_RMEM_ALLOC) < usual_bytes / 2);

	/* It is the only one that is read, so it gets its buffer back while the others stay paused. */
	io_stream_read_start(last->stream);
	while (last->received_bytes < last->sent_bytes || pair_kernel_figure(last, SK_MEMINFO_RCVBUF) < usual_bytes) {
		const ssize_t n = pair_kernel_figure(last, SK_MEMINFO_RCVBUF) < usual_bytes
					  ? send(last->peer, b->zeroes, 4096, MSG_DONTWAIT)
					  : 0;
		if (n > 0) last->sent_bytes += (size_t)n;
		bed_turn(b);
	}
	assert_true(bed_buffers(b)->input.is_tight);
}

static void the_hard_limit_resets_stalled_readers_but_no_exempt_stream(void **state)
{
	struct bed *b = *state;
	struct pair *exempt = &b->pairs[0], *publisher = &b->pairs[1], *idle = &b->pairs[2];
	bed_limit(b, 64 * MIB, UINT64_MAX);
	io_stream_exempt(exempt->stream);
	pair_block_output(b, exempt);
	pair_block_input(b, publisher);
	for (unsigned i = 3; i < PAIR_COUNT; i++) pair_block_output(b, &b->pairs[i]);
	for (unsigned i = 3; i < PAIR_COUNT; i++)
		while (!stream_of(b->pairs[i].stream)->buffers.is_stuck) bed_turn(b);

	const uint64_t hard_bytes = 128 * KIB * PAIR_COUNT;
	bed_limit(b, 64 * MIB, hard_bytes);
	while (bed_kernel_bytes(b, SK_MEMINFO_WMEM_QUEUED) > hard_bytes) bed_turn(b);
	bed_turn(b);
	unsigned reset_count = 0;
	for (unsigned i = 3; i < PAIR_COUNT; i++) reset_count += b->pairs[i].end == ERR_NO_MEMORY;
	assert_in_range(reset_count, 1, PAIR_COUNT - 8);
	assert_true(exempt->end == OK && publisher->end == OK && idle->end == OK);
}

static void a_stalled_reader_leaves_no_output_behind_when_it_is_closed(void **state)
{
	struct bed *b = *state;
	struct pair *p = &b->pairs[0];
	bed_limit(b, SOFT_BYTES, UINT64_MAX);
	for (unsigned i = 0; i < PAIR_COUNT; i++) pair_block_output(b, &b->pairs[i]);
	io_stream_close(p->stream);
	p->stream = NULL;

	ssize_t n;
	while ((n = recv(p->peer, b->zeroes, WRITE_BYTES, 0)) > 0) {}
	assert_true(n < 0 && errno == ECONNRESET);
}

/* The peers have the segment size of Ethernet, and small buffers. */
static int setup(void **state)
{
	static const struct io_listener_ops ops = { .on_accept = bed_on_accept };
	const int segment_bytes = 1448, buffer_bytes = 32 * 1024;
	struct bed *b = *state = NEW(struct bed);
	struct io_addr bound;
	assert_int_equal(io_uv_new(&b->io), OK);
	assert_int_equal(io_listen(b->io, "127.0.0.1", 0, PAIR_COUNT, &ops, b, &b->listener), OK);
	io_listener_addr(b->listener, &bound);
	const struct sockaddr_in to = {
		.sin_family = AF_INET, .sin_port = htons(bound.port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)
	};
	for (unsigned i = 0; i < PAIR_COUNT; i++) {
		const int fd = b->pairs[i].peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
		ASSERT(fd >= 0);
		assert_int_equal(setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, &segment_bytes, sizeof segment_bytes), 0);
		assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &buffer_bytes, sizeof buffer_bytes), 0);
		assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &buffer_bytes, sizeof buffer_bytes), 0);
		assert_int_equal(connect(fd, (const struct sockaddr *)&to, sizeof to), 0);
		while (b->count <= i) bed_turn(b);
	}
	return 0;
}

static int teardown(void **state)
{
	struct bed *b = *state;
	for (unsigned i = 0; i < PAIR_COUNT; i++) {
		if (b->pairs[i].stream) io_stream_close(b->pairs[i].stream);
		assert_int_equal(close(b->pairs[i].peer), 0);
	}
	const struct uv_buffers *all = bed_buffers(b);
	assert_int_equal(all->output.bytes + all->input.bytes + all->recent_read_bytes + all->active_count, 0);
	io_listener_close(b->listener);
	io_uv_free(b->io);
	mem_free(b);
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(stalled_readers_get_small_buffers_within_one_turn, setup, teardown),
		cmocka_unit_test_setup_teardown(buffers_keep_their_size_below_the_soft_limit, setup, teardown),
		cmocka_unit_test_setup_teardown(paused_streams_get_small_buffers_and_lose_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(
			the_hard_limit_resets_stalled_readers_but_no_exempt_stream, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_stalled_reader_leaves_no_output_behind_when_it_is_closed, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
