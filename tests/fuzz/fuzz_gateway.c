/* SPDX-License-Identifier: Apache-2.0 */
/* A malicious cluster at the other end of a gateway, inbound or outbound, and a correct cluster that subscribes to
 * everything. For any input, in any pieces, both receive well-formed lines, and the correct one only answers to its own
 * account. At the end there is no session, no subscription and no charged memory.
 * Input: a byte for the mode, then pieces, each after a byte with its length. */
#include "fake_io.h"
#include "gateway_internal.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { MODE_OUTBOUND = 1, MODE_LOGGED_IN = 2, MODE_SMALL = 4, MODE_THEBES = 8 };
#define INFO_OF(name, more) "INFO {\"gateway\":\"" name "\",\"gateway_iom\":true,\"gateway_nrp\":true" more "}\r\n"

struct bed {
	struct fake_io fake;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct conf conf;
	struct conf_leaf_url url;
	struct conf_gateway_remote remotes[2];
	struct wire_info info;
	struct io_addr route_addr;
	uint64_t id_last;
	struct gateways *gateways;
	struct fake_stream hostile, correct;
	struct sink sink;
	struct sub sub;
};

/* Asks what the API asks, and answers. */
static bool responder_deliver(struct sink *sink, struct sub *s, const struct msg *m)
{
	(void)sink;
	if (!m->from || m->reply.n == 0) return true;
	const struct auth_session *session = sink_origin(m->from).session;
	ASSERT(session && session->account == m->account);
	(void)router_publish(s->router,
		&(struct msg) {
			.subject = m->reply, .account = m->account, .audience = sink_audience(m->from, m->reply) });
	return true;
}

static void bed_configure(struct bed *b, uint8_t mode)
{
	b->url = (struct conf_leaf_url) { .host = "127.0.0.1", .path = "", .port = 1 };
	b->remotes[0] = (struct conf_gateway_remote) { .name = "h", .urls = &b->url, .url_count = 1 };
	b->remotes[1] = (struct conf_gateway_remote) { .name = "c", .urls = &b->url, .url_count = 1 };
	b->conf.gateway = (struct conf_gateway) { .listen.host = "127.0.0.1",
		.name = "own",
		.remotes = b->remotes,
		.remote_count = COUNT_OF(b->remotes),
		.ping_max = 1000,
		.auth_timeout_ns = SECONDS(2),
		.ping_interval_ns = SECONDS(5) };
	b->conf.jetstream.enabled = true;
	b->conf.jetstream.domain = "d";
	b->conf.max_payload_bytes = mode & MODE_SMALL ? 64 : 1024 * 1024;
	b->conf.max_pending_bytes = mode & MODE_SMALL ? 4096 : 1024 * 1024;
	b->conf.no_fast_producer_stall = mode & MODE_SMALL; /* so that max_pending closes the connection */
	b->info = (struct wire_info) { .server_id = SLICE("S"), .server_name = SLICE("S"), .version = SLICE("2.9.0") };
}

/* There is nobody to dial. */
static void bed_stop_dialing(struct bed *b)
{
	LIST_EACH (at, &b->gateways->remotes)
		io_timer_stop(&b->fake.io, &CONTAINER_OF(at, struct gateway_remote, link)->redial.timer);
}

static void bed_open(struct bed *b, uint8_t mode)
{
	static const struct sink_ops ops = { .deliver = responder_deliver };
	struct gateway_files files = { .remotes = mem_zalloc(2 * sizeof(struct tls_context *)), .remote_count = 2 };
	fake_init(&b->fake);
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	mem_quota_init(&b->memory, NULL, 0);
	net_init(&b->net, &b->fake.io, &b->diag, SECONDS(10));
	auth_init(&b->auth, &b->fake.io, 1);
	bed_configure(b, mode);
	b->gateways = gateways_new(&(struct gateway_host) { .conf = &b->conf,
					   .net = &b->net,
					   .auth = &b->auth,
					   .memory = &b->memory,
					   .info = &b->info,
					   .id_last = &b->id_last,
					   .route_addr = &b->route_addr,
					   .nodes = auth_account_get(&b->auth, SLICE("$NODES")) },
		&files);
	bed_stop_dialing(b);
	b->sink.ops = &ops;
	b->sub.sink = &b->sink;
	enum err e = router_subscribe(&b->auth.global->router, &b->sub, SLICE(">"), SLICE_NULL);
	ASSERT(e == OK);
	b->hostile.base.io = b->correct.base.io = &b->fake.io;
	handshake_dialed(remotes_find(b->gateways, SLICE("c")), &b->correct.base);
	fake_stream_feed(&b->correct, SLICE(INFO_OF("c", ",\"headers\":true") "RS+ $G >\r\nRS+ $G > q 1\r\n"));
	if (mode & MODE_OUTBOUND)
		handshake_dialed(remotes_find(b->gateways, SLICE("h")), &b->hostile.base);
	else
		handshake_accept(&b->gateways->listener, &b->hostile.base);
	if (!(mode & MODE_LOGGED_IN)) return;
	/* The inbound side has the name of the correct cluster, to which its answers then go. */
	if (mode & MODE_OUTBOUND)
		fake_stream_feed(&b->hostile, SLICE(INFO_OF("h", "") "PONG\r\n"));
	else if (mode & MODE_THEBES)
		fake_stream_feed(
			&b->hostile, SLICE("CONNECT {\"gateway\":\"c\"}\r\n" INFO_OF("c", ",\"thebes\":\"1\"")));
	else
		fake_stream_feed(&b->hostile, SLICE("CONNECT {\"gateway\":\"c\"}\r\n" INFO_OF("c", "")));
}

static void check_output(const struct fake_stream *s)
{
	struct leaf_parser p = { .line_bytes_max = LEAF_LINE_BYTES_MAX, .body_bytes_max = 1 << 21 };
	struct slice left = buf_slice(&s->out);
	while (left.n) {
		struct leaf_op op;
		enum wire_result r = leaf_parse_with_account(&p, left, &op);
		ASSERT(r == WIRE_OP || (s->is_closed && r != WIRE_BAD)); /* output may be incomplete after a close */
		if (r != WIRE_OP) return;
		ASSERT(op.verb > LEAF_UNSUB || slice_eq(op.account, AUTH_ACCOUNT_GLOBAL));
		ASSERT(op.verb != LEAF_MSG || !gateway_subject_is_request(op.subject));
		left = slice_from(left, op.bytes);
	}
}

static void bed_turn(struct bed *b, uint64_t ns)
{
	for (uint64_t step_ns = MILLIS(40), passed_ns = 0; passed_ns <= ns; passed_ns += step_ns) {
		bed_stop_dialing(b);
		fake_pass(&b->fake, u64_min(step_ns, ns - passed_ns));
	}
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
		(void)router_publish(
			&b->auth.global->router, &(struct msg) { .subject = SLICE("a.b"), .account = b->auth.global });
		in = slice_from(in, n + 1);
	}
	bed_turn(b, 0);
	check_output(&b->correct);
	check_output(&b->hostile);
	gateways_close(b->gateways);
	fake_stream_end(&b->hostile);
	fake_stream_end(&b->correct);
	for (int i = 0; i < 4; i++) {
		fake_pass(&b->fake, SECONDS(20));
		net_turn_end(&b->net);
	}
	router_unsubscribe(&b->sub);
	gateways_free(b->gateways);
	mem_quota_deinit(&b->memory);
	net_deinit(&b->net);
	auth_deinit(&b->auth); /* asserts that no router has a sub */
	diag_deinit(&b->diag);
	mem_free(b);
	return 0;
}
