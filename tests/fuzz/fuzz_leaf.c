/* SPDX-License-Identifier: Apache-2.0 */
/* A malicious server at the other end of a leaf connection, accepted or dialed, and a correct spoke that subscribes to
 * everything. For any input, in any pieces, the correct one receives well-formed lines and no reserved subject. At the
 * end there is no session, no subscription and no charged memory.
 * Input: a byte for the mode, then pieces, each after a byte with its length. */
#include "fake_io.h"
#include "leaf_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MODE_DIALED = 1, MODE_WEBSOCKET = 2, MODE_LOGGED_IN = 4, MODE_SMALL = 8, MODE_CLUSTER = 16 };

struct bed {
	struct fake_io fake;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct conf conf;
	struct conf_leaf_url url;
	struct conf_leaf_remote remote;
	struct wire_info info;
	uint64_t id_last;
	struct leafs *leafs;
	struct fake_stream hostile, listener;
};

static void bed_configure(struct bed *b, uint8_t mode)
{
	b->url = (struct conf_leaf_url) { .host = "hub", .path = "", .port = 1, .is_websocket = mode & MODE_WEBSOCKET };
	b->remote = (struct conf_leaf_remote) { .urls = &b->url,
		.url_count = 1,
		.is_disabled = true, /* the test hands it a stream */
		.first_info_timeout_ns = SECONDS(2) };
	b->conf.leaf = (struct conf_leaf) { .listen.host = "",
		.remotes = &b->remote,
		.remote_count = 1,
		.auth_timeout_ns = SECONDS(2),
		.reconnect_ns = SECONDS(1000000) };
	b->conf.cluster.name = "own";
	b->conf.cluster.listen.is_on = mode & MODE_CLUSTER;
	b->conf.jetstream.enabled = true;
	b->conf.jetstream.domain = "d";
	b->conf.max_subscriptions = mode & MODE_SMALL ? 4 : 0;
	b->conf.max_payload_bytes = mode & MODE_SMALL ? 64 : 1024 * 1024;
	b->conf.max_pending_bytes = mode & MODE_SMALL ? 4096 : 1024 * 1024;
	b->conf.no_fast_producer_stall = mode & MODE_SMALL; /* so that max_pending closes the connection */
	b->conf.ping_interval_ns = SECONDS(120);
	b->conf.ping_max = 2;
}

static struct leaf_files files_new(void)
{
	struct leaf_files files = { .remotes = NEW(struct leaf_remote_files), .remote_count = 1 };
	struct buf why = { 0 };
	enum tls_part part;
	enum err e = tls_context_new(&files.remotes->tls, &(struct tls_options) { .is_client = true }, &part, &why);
	ASSERT(e == OK);
	return files;
}

static void bed_accept(struct bed *b, struct fake_stream *s)
{
	b->leafs->listener.inner = (struct io_listener *)(void *)b; /* only compared with NULL */
	accept_stream(&b->leafs->listener, &s->base);
	b->leafs->listener.inner = NULL;
}

static void bed_open(struct bed *b, uint8_t mode)
{
	struct leaf_files files = files_new();
	fake_init(&b->fake);
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	mem_quota_init(&b->memory, NULL, 0);
	net_init(&b->net, &b->fake.io, &b->diag, SECONDS(10));
	auth_init(&b->auth, &b->fake.io, 1);
	auth_set_memory(&b->auth, &b->memory);
	bed_configure(b, mode);
	b->info = (struct wire_info) { .server_id = SLICE("S"), .server_name = SLICE("S"), .version = SLICE("2.9.0") };
	b->leafs = leafs_new(&(struct leaf_host) { .conf = &b->conf,
				     .net = &b->net,
				     .auth = &b->auth,
				     .memory = &b->memory,
				     .info = &b->info,
				     .id_last = &b->id_last },
		&files);
	b->hostile.base.io = b->listener.base.io = &b->fake.io;
	bed_accept(b, &b->listener);
	fake_stream_feed(&b->listener, SLICE("CONNECT {\"name\":\"l\",\"headers\":true}\r\nLS+ >\r\nLS+ > q 1\r\n"));
	if (mode & MODE_DIALED)
		solicit_start(b->leafs->remotes[0], &b->hostile.base);
	else
		bed_accept(b, &b->hostile);
	if (mode & MODE_LOGGED_IN)
		fake_stream_feed(&b->hostile,
			mode & MODE_DIALED ? SLICE("INFO {\"client_id\":1,\"info_on_connect\":true}\r\nPONG\r\n")
					   : SLICE("CONNECT {\"name\":\"h\",\"cluster\":\"h\",\"headers\":true}\r\n"));
}

static void check_output(const struct fake_stream *s)
{
	struct leaf_parser p = { .line_bytes_max = LEAF_LINE_BYTES_MAX, .body_bytes_max = 1 << 21 };
	struct slice left = buf_slice(&s->out);
	while (left.n) {
		struct leaf_op op;
		enum wire_result r = leaf_parse(&p, left, &op);
		ASSERT(r == WIRE_OP || (s->is_closed && r != WIRE_BAD)); /* output may be incomplete after a close */
		if (r != WIRE_OP) return;
		ASSERT(op.verb > LEAF_UNSUB || !leaf_subject_is_local(op.subject, false));
		left = slice_from(left, op.bytes);
	}
}

static void bed_turn(struct bed *b, uint64_t ns)
{
	struct leaf_remote *remote = b->leafs->remote_count ? b->leafs->remotes[0] : NULL;
	if (remote) io_timer_stop(&b->fake.io, &remote->redial.timer); /* there is nobody to dial */
	fake_pass(&b->fake, ns);
	net_turn_end(&b->net);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size == 0) return 0;
	struct bed *b = NEW(struct bed);
	struct slice in = slice_of(data + 1, size - 1);
	bed_open(b, data[0]);
	while (in.n) {
		size_t n = size_min(in.p[0], in.n - 1);
		if (n) fake_stream_feed(&b->hostile, slice_first(slice_from(in, 1), n));
		bed_turn(b, n ? MILLIS(6) : SECONDS(1));
		in = slice_from(in, n + 1);
	}
	bed_turn(b, 0);
	check_output(&b->listener);
	leafs_close(b->leafs);
	fake_stream_end(&b->hostile);
	fake_stream_end(&b->listener);
	for (int i = 0; i < 4; i++) bed_turn(b, SECONDS(20));
	leafs_free(b->leafs);
	ASSERT(b->auth.global->router.sub_count == 0);
	mem_quota_deinit(&b->memory);
	net_deinit(&b->net);
	auth_deinit(&b->auth);
	diag_deinit(&b->diag);
	mem_free(b);
	return 0;
}
