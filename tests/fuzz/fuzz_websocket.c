/* SPDX-License-Identifier: Apache-2.0 */
/* Frames between a client and a server, with masks and compression. The first byte chooses the options. Then come pieces,
 * each after a byte with its length: data that one side writes, or with RAW bytes that it receives. Data arrives unchanged,
 * however the reader pauses; anything else ends the conn or is taken, and no memory is leaked. */
#include "fake_io.h"
#include "thebes/net.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { RAW = 1, UNMASKED = 2, COMPRESSED = 4, TO_CLIENT = 8, PAUSES = 16, REPEATS = 32, LONG_REPEAT = 700 };

struct side {
	struct conn conn;
	struct fake_stream stream;
	struct buf got;
	bool pauses;
};

struct bed {
	struct fake_io fake;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct side reader, writer;
};

static size_t side_on_data(struct conn *c, const uint8_t *p, size_t n)
{
	struct side *s = CONTAINER_OF(c, struct side, conn);
	buf_append(&s->got, p, n);
	if (s->pauses) conn_hold(c);
	return n;
}

static void side_on_end(struct conn *c, enum conn_end why)
{
	(void)c;
	ASSERT(why == CONN_END_EOF);
}

static void side_on_closed(struct conn *c) { (void)c; }

static void side_open(struct bed *b, struct side *s, unsigned flags, bool is_client)
{
	static const struct conn_ops ops = {
		.on_data = side_on_data, .on_end = side_on_end, .on_closed = side_on_closed
	};
	s->stream.base.io = &b->fake.io;
	s->pauses = flags & PAUSES;
	conn_open(&s->conn, &b->net, &s->stream.base, &ops, &b->memory);
	conn_start_websocket(&s->conn, (struct websocket_options) { is_client, flags & UNMASKED, flags & COMPRESSED });
}

static void side_close(struct bed *b, struct side *s)
{
	conn_close(&s->conn);
	fake_stream_end(&s->stream);
	fake_pass(&b->fake, 0);
	buf_deinit(&s->got);
}

static void bed_feed(struct bed *b, struct slice bytes)
{
	for (; bytes.n && conn_is_open(&b->reader.conn); bytes = slice_from(bytes, size_min(bytes.n, 997))) {
		fake_stream_feed(&b->reader.stream, slice_first(bytes, 997));
		while (conn_is_open(&b->reader.conn) && b->reader.conn.paused) {
			conn_resume(&b->reader.conn);
			fake_pass(&b->fake, MILLIS(1));
		}
	}
	net_turn_end(&b->net);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size == 0) return 0;
	unsigned flags = data[0];
	struct buf sent = { 0 };
	struct bed *b = NEW(struct bed);
	fake_init(&b->fake);
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	mem_quota_init(&b->memory, NULL, 0);
	net_init(&b->net, &b->fake.io, &b->diag, SECONDS(10));
	side_open(b, &b->reader, flags, flags & TO_CLIENT);
	side_open(b, &b->writer, flags, !(flags & TO_CLIENT));
	for (struct slice in = slice_of(data + 1, size - 1); in.n;) {
		struct slice piece = slice_first(slice_from(in, 1), in.p[0]);
		in = slice_from(in, piece.n + 1);
		if (flags & RAW) {
			bed_feed(b, piece);
			continue;
		}
		for (unsigned i = flags & REPEATS && sent.n == 0 ? LONG_REPEAT : 1; i > 0; i--) {
			conn_write(&b->writer.conn, piece);
			buf_append_slice(&sent, piece);
		}
		net_turn_end(&b->net);
		bed_feed(b, buf_slice(&b->writer.stream.out));
		buf_clear(&b->writer.stream.out);
	}
	ASSERT(flags & RAW || slice_eq(buf_slice(&sent), buf_slice(&b->reader.got)));
	side_close(b, &b->reader);
	side_close(b, &b->writer);
	net_deinit(&b->net);
	mem_quota_deinit(&b->memory);
	diag_deinit(&b->diag);
	buf_deinit(&sent);
	mem_free(b);
	return 0;
}
