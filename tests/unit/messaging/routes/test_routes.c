/* SPDX-License-Identifier: Apache-2.0 */
/* Routes between two nodes of this module in the simulator, and a scripted node that breaks the protocol. */
#include "check.h"
#include "protocol.h"
#include "sim/sim.h"
#include "thebes/cluster.h"

enum { SIDES = 2, PORT = 6222 };

struct side {
	struct sim_node *machine;
	struct diag diag;
	struct mem_quota memory;
	struct net net;
	struct auth auth;
	struct conf conf;
	struct conf_route routes[SIDES];
	struct cluster cluster;
	struct io_turn_hook hook;
	struct buf log;
	char id[8];
	struct buf data[CLUSTER_CHANNELS]; /* received */
	uint64_t data_ns[CLUSTER_CHANNELS];
};
struct bed {
	struct sim *s;
	struct side side[SIDES];
};

/* ---- the fixture ---- */

static void side_turn_end(struct io_turn_hook *h) { net_turn_end(&CONTAINER_OF(h, struct side, hook)->net); }

static void side_log(void *arg, enum diag_level level, const char *line, size_t n)
{
	struct side *x = arg;
	(void)level;
	buf_append(&x->log, line, n);
	buf_append_byte(&x->log, '\n');
}

static void side_on_data(struct cluster *c, struct slice node_id, enum cluster_channel channel, struct slice data)
{
	struct side *x = CONTAINER_OF(c, struct side, cluster);
	assert_int_equal(node_id.n, 2);
	buf_append_slice(&x->data[channel], data);
	x->data_ns[channel] = sim_now_ns(sim_node_sim(x->machine));
}

static void side_open(struct bed *b, unsigned i, unsigned channel_count)
{
	struct side *x = &b->side[i];
	x->machine = sim_node_new(b->s);
	sim_node_boot(x->machine, NULL, NULL);
	struct io *io = sim_node_io(x->machine);
	diag_init(&x->diag, DIAG_INFO, side_log, x);
	mem_quota_init(&x->memory, NULL, 0);
	net_init(&x->net, io, &x->diag, SECONDS(10));
	auth_init(&x->auth, io, 1);
	x->hook.turn_end = side_turn_end;
	io_turn_hook_add(io, &x->hook);
	for (unsigned k = 0; k < SIDES; k++)
		x->routes[k] = (struct conf_route) { .host = k ? "10.0.0.2" : "10.0.0.1", .port = PORT };
	x->conf.cluster.name = "c";
	x->conf.cluster.listen.host = "0.0.0.0";
	x->conf.cluster.routes = x->routes;
	x->conf.cluster.route_count = SIDES;
	x->conf.cluster.user = "u";
	x->conf.cluster.password = "p";
	x->conf.cluster.auth_timeout_ns = SECONDS(2);
	x->conf.cluster.ping_interval_ns = SECONDS(1);
	x->conf.cluster.ping_max = 2;
	x->conf.max_pending_bytes = MIB;
	x->id[0] = 'N';
	x->id[1] = (char)('0' + i);
	const struct cluster_host host = { .conf = &x->conf,
		.net = &x->net,
		.auth = &x->auth,
		.memory = &x->memory,
		.info = { .server_id = slice_of_str(x->id), .server_name = slice_of_str(x->id), .thebes = SLICE("1") },
		.channel_count = channel_count,
		.on_data = side_on_data };
	cluster_init(&x->cluster, &host, NULL);
	assert_int_equal(listener_open(&x->cluster.listener, &x->net, "0.0.0.0", PORT), OK);
	cluster_start(&x->cluster, "0.0.0.0", 4222);
}

static void side_close(struct bed *b, struct side *x)
{
	cluster_close(&x->cluster);
	sim_run_for(b->s, SECONDS(5));
	net_abort_lingering(&x->net);
	sim_run_for(b->s, SECONDS(1));
	assert_true(cluster_is_closed(&x->cluster));
	io_turn_hook_remove(sim_node_io(x->machine), &x->hook);
	cluster_deinit(&x->cluster);
	auth_deinit(&x->auth);
	net_deinit(&x->net);
	mem_quota_deinit(&x->memory);
	diag_deinit(&x->diag);
	buf_deinit(&x->log);
	for (unsigned i = 0; i < CLUSTER_CHANNELS; i++) buf_deinit(&x->data[i]);
}

static void bed_open(struct bed *b, unsigned sides, uint64_t seed)
{
	*b = (struct bed) { .s = sim_new(seed) };
	for (unsigned i = 0; i < sides; i++) side_open(b, i, CLUSTER_CHANNELS);
	sim_run_for(b->s, SECONDS(4));
}

static void bed_close(struct bed *b)
{
	for (unsigned i = 0; i < SIDES; i++)
		if (b->side[i].machine) side_close(b, &b->side[i]);
	sim_free(b->s);
}

static bool has_logged(struct side *x, const char *text) { return strstr(buf_str(&x->log), text) != NULL; }

/* ---- two nodes ---- */

static bool send_text(struct side *x, const char *to, enum cluster_channel channel, struct slice text)
{
	return cluster_send(&x->cluster, slice_of_str(to), channel, &text, 1, 64 * MIB);
}

/* Both sides dial at the same time, so every seed decides which connection is a duplicate. */
static void nodes_keep_one_route_for_each_channel(void **state)
{
	(void)state;
	for (uint64_t seed = 0; seed < 30; seed++) {
		struct bed b;
		bed_open(&b, 2, seed);
		for (unsigned i = 0; i < SIDES; i++) {
			assert_int_equal(cluster_node_count(&b.side[i].cluster), 1);
			assert_int_equal(b.side[i].net.conn_count, CLUSTER_CHANNELS);
			assert_false(has_logged(&b.side[i], "is closed"));
		}
		bed_close(&b);
	}
}

static void data_arrives_on_its_channel(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b, 2, 1);
	assert_true(send_text(&b.side[0], "N1", CLUSTER_RAFT, SLICE("vote")));
	assert_true(send_text(&b.side[1], "N0", CLUSTER_BULK, SLICE("snapshot")));
	assert_false(send_text(&b.side[0], "N7", CLUSTER_RAFT, SLICE("nobody")));
	sim_run_for(b.s, SECONDS(1));
	CHECK_BUF(&b.side[1].data[CLUSTER_RAFT], "vote");
	CHECK_BUF(&b.side[0].data[CLUSTER_BULK], "snapshot");
	assert_int_equal(b.side[1].data[CLUSTER_BULK].n, 0);
	bed_close(&b);
}

static void bulk_data_does_not_delay_votes(void **state)
{
	struct bed b;
	enum { CHUNKS = 32 };
	uint8_t *chunk = mem_zalloc(256 * KIB);
	(void)state;
	bed_open(&b, 2, 1);
	sim_net(b.s)->bytes_per_s = 4 * MIB;
	for (unsigned i = 0; i < CHUNKS; i++)
		assert_true(send_text(&b.side[0], "N1", CLUSTER_BULK, slice_of(chunk, 256 * KIB)));
	const struct slice more = SLICE("x");
	assert_false(cluster_send(&b.side[0].cluster, SLICE("N1"), CLUSTER_BULK, &more, 1, MIB));
	uint64_t sent_ns = sim_now_ns(b.s);
	assert_true(send_text(&b.side[0], "N1", CLUSTER_RAFT, SLICE("vote")));
	sim_run_for(b.s, SECONDS(5));
	assert_int_equal(b.side[1].data[CLUSTER_BULK].n, CHUNKS * 256 * KIB);
	assert_true(b.side[1].data_ns[CLUSTER_BULK] - sent_ns > SECONDS(1));
	assert_true(b.side[1].data_ns[CLUSTER_RAFT] - sent_ns < MILLIS(100));
	mem_free(chunk);
	bed_close(&b);
}

/* A machine without power sends no reset: the other side notices missing PONGs. */
static void silent_node_is_left_and_found_again(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b, 2, 1);
	sim_net_isolate(b.s, b.side[0].machine, SIM_CUT_STALL);
	sim_run_for(b.s, SECONDS(6));
	assert_int_equal(cluster_node_count(&b.side[1].cluster), 0);
	assert_true(has_logged(&b.side[1], "Route to node N0 is closed: it does not answer PINGs"));
	sim_net_heal(b.s);
	sim_run_for(b.s, SECONDS(4));
	for (unsigned i = 0; i < SIDES; i++) assert_int_equal(cluster_node_count(&b.side[i].cluster), 1);
	bed_close(&b);
}

static void expect_node_count(struct bed *b, size_t count)
{
	sim_run_for(b->s, SECONDS(10));
	for (unsigned i = 0; i < SIDES; i++) assert_int_equal(cluster_node_count(&b->side[i].cluster), count);
}

static const uint8_t store_ids[SIDES][CLUSTER_ID_BYTES] = { { 1 }, { 2 } };

static void nodes_of_different_clusters_keep_no_route(void **state)
{
	(void)state;
	for (uint64_t seed = 0; seed < 10; seed++) {
		struct bed b;
		bed_open(&b, 2, seed);
		cluster_set_store(&b.side[0].cluster, store_ids[0], false);
		expect_node_count(&b, 1);
		assert_int_equal(b.side[1].cluster.affiliation.kind, AFFILIATION_BORROWED);

		cluster_set_store(&b.side[1].cluster, store_ids[1], false);
		expect_node_count(&b, 0);
		assert_true(has_logged(&b.side[1], "node N0 is refused: its store belongs to another cluster"));

		/* Further attempts open no route, and log nothing. */
		for (unsigned i = 0; i < SIDES; i++) buf_clear(&b.side[i].log);
		expect_node_count(&b, 0);
		for (unsigned i = 0; i < SIDES; i++) assert_int_equal(b.side[i].log.n, 0);
		bed_close(&b);
	}
}

static void borrowed_id_ends_with_the_routes_to_its_stores(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b, 2, 1);
	cluster_set_store(&b.side[0].cluster, store_ids[0], false);
	expect_node_count(&b, 1);
	sim_net_isolate(b.s, b.side[0].machine, SIM_CUT_STALL);
	expect_node_count(&b, 0);
	assert_int_equal(b.side[1].cluster.affiliation.kind, AFFILIATION_NONE);
	sim_net_heal(b.s);
	bed_close(&b);
}

static void store_of_a_resolver_shares_routes_with_one_for_streams(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b, 2, 1);
	for (unsigned i = 0; i < SIDES; i++) cluster_set_store(&b.side[i].cluster, store_ids[i], i == 0);
	expect_node_count(&b, 1);
	bed_close(&b);
}

/* ---- a scripted node ---- */

static void frame_append(struct buf *to, enum route_frame_kind kind, struct slice body)
{
	route_frame_header(buf_reserve(to, FRAME_HEADER_BYTES), kind, &body, 1);
	to->n += FRAME_HEADER_BYTES;
	if (body.n) buf_append_slice(to, body);
}

/* Connects as node `id` and sends HELLO with this range of versions. */
static struct sim_client *join_offering(struct bed *b, const char *id, uint16_t oldest, uint16_t version)
{
	struct sim_client *c = sim_client_new(b->s, sim_node_host(b->side[0].machine), PORT);
	struct buf out = { 0 }, body = { 0 };
	const struct route_hello h = { .cluster = SLICE("c"),
		.node_id = slice_of_str(id),
		.node_name = slice_of_str(id),
		.user = SLICE("u"),
		.password = SLICE("p"),
		.port = 1 };
	route_hello_append(&body, &h);
	le16_put(body.p, version);
	le16_put(body.p + 2, oldest);
	buf_append_slice(&out, PROTOCOL_PREAMBLE);
	frame_append(&out, ROUTE_HELLO, buf_slice(&body));
	sim_client_send(c, buf_slice(&out));
	sim_run_for(b->s, MILLIS(500));
	struct slice in = sim_client_received(c);
	assert_true(slice_has_prefix(in, SLICE("INFO ")));
	sim_client_consume(c, (size_t)slice_find(in, '\n') + 1);
	buf_deinit(&out);
	buf_deinit(&body);
	return c;
}

static struct sim_client *join(struct bed *b, const char *id, uint16_t version)
{
	return join_offering(b, id, version, version);
}

/* Returns the kind of the first received frame, 0 if there is none. */
static unsigned first_frame(const struct sim_client *c, struct slice *body)
{
	struct route_frame f;
	if (route_frame_parse(sim_client_received(c), MIB, &f) != FRAME_COMPLETE) return 0;
	*body = f.body;
	return f.kind;
}

static void incompatible_version_gets_the_reason(void **state)
{
	struct bed b;
	struct slice body;
	struct route_refuse refused;
	(void)state;
	bed_open(&b, 1, 1);
	struct sim_client *c = join(&b, "N5", PROTOCOL_VERSION + 1);
	assert_int_equal(first_frame(c, &body), ROUTE_REFUSE);
	assert_true(route_refuse_decode(body, &refused));
	assert_true(
		slice_has_prefix(refused.text, SLICE("incompatible versions: one node speaks 7 to 7, the other 6")));
	assert_int_equal(sim_client_status(c), ERR_EOF);
	assert_true(has_logged(&b.side[0], "to the cluster port is closed: incompatible versions"));
	sim_client_free(c);
	bed_close(&b);
}

static void an_earlier_version_learns_both_ways_to_upgrade(void **state)
{
	struct bed b;
	struct slice body;
	struct route_refuse refused;
	(void)state;
	bed_open(&b, 1, 1);
	for (uint16_t version = 5; version <= 6; version++) { /* as 0.5.0 and 0.6.0 */
		struct sim_client *c = join_offering(&b, "N5", 1, version);
		assert_int_equal(first_frame(c, &body), ROUTE_REFUSE);
		assert_true(route_refuse_decode(body, &refused));
		assert_true(slice_eq_str(refused.text, "node N5 runs a version before 0.7.0. " CLUSTER_UPGRADE_WAYS));
		sim_client_free(c);
	}
	assert_true(has_logged(&b.side[0], "runs a version before 0.7.0"));
	bed_close(&b);
}

static void malformed_frames_close_the_route(void **state)
{
	static const struct {
		enum route_frame_kind kind;
		const char *why;
	} cases[] = {
		{ ROUTE_MESSAGE, "it sent a malformed frame" },
		{ ROUTE_INTEREST, "it sent a malformed frame" },
		{ ROUTE_NODE, "it sent a malformed frame" },
		{ ROUTE_HELLO, "it sent a frame that is not expected now" },
		{ 0, "it sent a frame of an unknown kind" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		struct slice body;
		struct buf out = { 0 };
		bed_open(&b, 1, 1);
		struct sim_client *c = join(&b, "N5", PROTOCOL_VERSION);
		assert_int_equal(first_frame(c, &body), ROUTE_HELLO);
		assert_int_equal(cluster_node_count(&b.side[0].cluster), 1);
		frame_append(&out, cases[i].kind, SLICE("nonsense"));
		sim_client_send(c, buf_slice(&out));
		sim_run_for(b.s, MILLIS(500));
		assert_int_equal(cluster_node_count(&b.side[0].cluster), 0);
		assert_true(has_logged(&b.side[0], cases[i].why));
		sim_client_free(c);
		buf_deinit(&out);
		bed_close(&b);
	}
}

/* Consumes all received frames, and returns the number of redirected messages among them. */
static unsigned redirects_take(struct sim_client *c)
{
	unsigned count = 0;
	struct buf queues = {};
	for (struct route_frame f; route_frame_parse(sim_client_received(c), MIB, &f) == FRAME_COMPLETE;) {
		struct route_message m;
		count += f.kind == ROUTE_MESSAGE && route_message_decode(f.body, &m, &queues) && m.redirect_count == 1;
		sim_client_consume(c, f.bytes);
	}
	buf_deinit(&queues);
	return count;
}

/* A node that does not know redirects would close the route. */
static void only_a_node_that_announces_them_gets_redirects(void **state)
{
	const struct slice queue = SLICE("q"), account = SLICE("A"), subject = SLICE("a");
	(void)state;
	for (uint8_t features = 0; features <= ROUTE_TAKES_REDIRECTS; features++) {
		struct bed b;
		struct buf body = {}, out = {};
		bed_open(&b, 1, 1);
		struct sim_client *c = join(&b, "N5", PROTOCOL_VERSION);
		frame_append(&out, ROUTE_PING, slice_of(&features, features ? 1 : 0));
		route_interest_append(
			&body, &(struct route_interest) {
				       .count = 1, .account = account, .subject = subject, .queue = queue });
		frame_append(&out, ROUTE_INTEREST, buf_slice(&body));
		buf_clear(&body);
		route_message_append(
			&body, &(struct route_message) {
				       .account = account, .subject = subject, .queues = &queue, .queue_count = 1 });
		frame_append(&out, ROUTE_MESSAGE, buf_slice(&body));

		sim_client_send(c, buf_slice(&out));
		sim_run_for(b.s, MILLIS(500));

		assert_int_equal(redirects_take(c), features ? 1 : 0);
		assert_int_equal(cluster_node_count(&b.side[0].cluster), 1);
		sim_client_free(c);
		buf_deinit(&body);
		buf_deinit(&out);
		bed_close(&b);
	}
}

/* Operations of a client are no frames, also when they follow the preamble. */
static void client_cannot_reach_a_route(void **state)
{
	static const char *const inputs[] = { "CONNECT {}\r\nPING\r\n", "PUB a 0\r\n\r\n", "\x16\x03\x01",
		"GET / HTTP/1.1\r\n\r\n", "\r\n" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(inputs); i++) {
		struct bed b;
		bed_open(&b, 1, 1);
		struct sim_client *c = sim_client_new(b.s, sim_node_host(b.side[0].machine), PORT);
		sim_client_send(c, slice_of_str(inputs[i]));
		sim_run_for(b.s, SECONDS(1));
		assert_int_equal(sim_client_status(c), ERR_EOF);
		assert_true(has_logged(&b.side[0], "to the cluster port is closed: "));
		assert_int_equal(cluster_node_count(&b.side[0].cluster), 0);
		sim_client_free(c);
		bed_close(&b);
	}
}

/* The node lost its connection, and this side has not noticed: it must not keep the node out. */
static void dead_route_gives_way_to_a_new_one(void **state)
{
	struct bed b;
	struct slice body;
	(void)state;
	bed_open(&b, 1, 1);
	b.side[0].conf.cluster.ping_interval_ns = SECONDS(3600);
	struct sim_client *dead = join(&b, "N5", PROTOCOL_VERSION); /* answers no PING */
	struct sim_client *second = join(&b, "N5", PROTOCOL_VERSION);
	assert_int_equal(first_frame(second, &body), ROUTE_REFUSE);
	sim_run_for(b.s, SECONDS(3));
	struct sim_client *third = join(&b, "N5", PROTOCOL_VERSION);
	assert_int_equal(first_frame(third, &body), ROUTE_HELLO);
	assert_int_equal(sim_client_status(dead), ERR_EOF);
	sim_client_free(dead);
	sim_client_free(second);
	sim_client_free(third);
	bed_close(&b);
}

/* The bridged route would replace its own carrier, and closes with it. */
static void route_that_a_node_bridges_to_itself_does_not_open(void **state)
{
	struct bed b;
	struct buf body = { 0 }, out = { 0 };
	uint8_t head[BRIDGE_HEAD_BYTES_MAX];
	const struct route_bridge open = {
		.op = BRIDGE_OPEN, .is_forwarded = true, .node_id = SLICE("N5"), .session = 1, .kind = ROUTE_HELLO
	};
	const struct route_hello h = {
		.cluster = SLICE("c"), .node_id = SLICE("N5"), .node_name = SLICE("N5"), .port = 1
	};
	(void)state;
	bed_open(&b, 1, 1);
	struct sim_client *c = join(&b, "N5", PROTOCOL_VERSION);
	buf_append_slice(&body, route_bridge_encode(head, &open));
	route_hello_append(&body, &h);
	frame_append(&out, ROUTE_BRIDGE, buf_slice(&body));
	sim_client_send(c, buf_slice(&out));
	sim_run_for(b.s, MILLIS(500));
	assert_true(has_logged(&b.side[0], "it is silent"));
	assert_int_equal(cluster_node_count(&b.side[0].cluster), 0);
	sim_client_free(c);
	buf_deinit(&body);
	buf_deinit(&out);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(nodes_keep_one_route_for_each_channel),
		cmocka_unit_test(data_arrives_on_its_channel),
		cmocka_unit_test(bulk_data_does_not_delay_votes),
		cmocka_unit_test(silent_node_is_left_and_found_again),
		cmocka_unit_test(nodes_of_different_clusters_keep_no_route),
		cmocka_unit_test(borrowed_id_ends_with_the_routes_to_its_stores),
		cmocka_unit_test(store_of_a_resolver_shares_routes_with_one_for_streams),
		cmocka_unit_test(incompatible_version_gets_the_reason),
		cmocka_unit_test(an_earlier_version_learns_both_ways_to_upgrade),
		cmocka_unit_test(malformed_frames_close_the_route),
		cmocka_unit_test(only_a_node_that_announces_them_gets_redirects),
		cmocka_unit_test(client_cannot_reach_a_route),
		cmocka_unit_test(dead_route_gives_way_to_a_new_one),
		cmocka_unit_test(route_that_a_node_bridges_to_itself_does_not_open),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
