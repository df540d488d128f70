/* SPDX-License-Identifier: Apache-2.0 */
/* Clients publish faster than the links between the nodes carry. They must be slowed down: no message is refused,
 * dropped or reordered, no link is cut, and no leader is deposed. */
#include "check.h"
#include "sim/slow_links_bed.h"

#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"
#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 16MB, slot_count: 4 }\n"
#define SMALL_QUEUES "max_pending: 1MB\nmax_payload: 256KB\n"
#define NEVER_NS SECONDS(3600)

enum { CHUNK_BYTES = 128 * 1024, KBIT_500 = 62500, MBIT_8 = 1000 * 1000 };
enum { LEADER, FOLLOWER, OTHER_FOLLOWER, WITHOUT_JETSTREAM };

/* The answers to pipelined publishes, or the messages of a subscription. */
struct tally {
	unsigned sent_count, ok_count, error_count, no_responders_count, misplaced_count;
	uint64_t latency_ns; /* of the last PubAck */
};

static unsigned tally_answer_count(const struct tally *t)
{
	return t->ok_count + t->error_count + t->no_responders_count;
}

static void tally_on_answer(struct peer_call *call, const struct wire_op *op)
{
	if (!op) return;
	struct tally *t = call->a;
	uint64_t seq = 0;
	if (op->payload.n == 0) {
		t->no_responders_count++;
	} else if (json_number(op->payload, "seq", &seq) && seq) {
		t->ok_count++;
		t->misplaced_count += seq != call->n;
		t->latency_ns = sim_now_ns(call->peer->s) - call->sent_ns;
	} else {
		t->error_count++;
	}
}

static void tally_on_message(struct peer_call *call, const struct wire_op *op)
{
	if (!op) return;
	struct tally *t = call->a;
	t->misplaced_count += le64_get(op->payload.p) != t->ok_count++;
}

static struct slice chunk_numbered(uint8_t *chunk, uint64_t number, size_t bytes)
{
	memset(chunk, 'x', bytes);
	le64_put(chunk, number);
	return slice_of(chunk, bytes);
}

static void upload(struct peer *client, const char *subject, struct tally *t, unsigned count, size_t bytes)
{
	uint8_t *chunk = mem_alloc(bytes);
	for (unsigned i = 0; i < count; i++) {
		const struct slice payload = chunk_numbered(chunk, t->sent_count, bytes);
		struct peer_call *call =
			peer_call(client, slice_of_str(subject), SLICE_NULL, payload, NEVER_NS, tally_on_answer, 0);
		call->a = t;
		call->n = ++t->sent_count;
	}
	mem_free(chunk);
}

static void await_answers(struct bed *b, const struct tally *t, unsigned seconds_max)
{
	for (unsigned s = 0; s < seconds_max && tally_answer_count(t) < t->sent_count; s++) bed_run_for(b, SECONDS(1));
}

static void expect_all_in_order(const struct tally *t)
{
	assert_int_equal(t->no_responders_count, 0);
	assert_int_equal(t->error_count, 0);
	assert_int_equal(t->misplaced_count, 0);
	assert_int_equal(t->ok_count, t->sent_count);
}

/* ---- uploads to a replicated stream ---- */

/* Returns a client of the leader of the streams `bulk` and `light`. */
static struct peer *boot_cluster(struct bed *b, const char *settings)
{
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES STORE "healing { balance_leaders: false }\n%s", settings);
	bed_boot(b, ROUTES "%s", settings);
	bed_run_for(b, SECONDS(5));
	struct peer *client = bed_connect(b, LEADER);
	bed_add_stream(b, client, "bulk");
	bed_add_stream(b, client, "light");
	return client;
}

/* Another stream gets a small message each second, from the same node. */
static void expect_upload_to_succeed(struct bed *b, unsigned node, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	struct tally bulk = { 0 }, light = { 0 };
	struct peer *uploader = bed_connect(b, node), *neighbour = bed_connect(b, node);
	const uint64_t election_count = bed_counter_sum(b, COUNTER_raft_elections);
	const uint64_t seconds_max = count * bytes / bytes_per_s * 3 / 2 + 2 * bytes / bytes_per_s + 5;
	bed_limit_links(b, bytes_per_s);

	upload(uploader, "bulk", &bulk, count, bytes);
	for (unsigned s = 0; s < seconds_max && tally_answer_count(&bulk) < count; s++) {
		upload(neighbour, "light", &light, 1, 8);
		bed_run_for(b, SECONDS(1));
	}
	await_answers(b, &light, 30);

	expect_all_in_order(&bulk);
	expect_all_in_order(&light);
	assert_int_equal(bed_counter_sum(b, COUNTER_raft_elections), election_count);
	assert_false(bed_has_logged(b, "does not answer"));
	assert_false(bed_has_logged(b, "is closed"));
}

static void an_upload_at_a_follower_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, FOLLOWER, MBIT_8, 96, CHUNK_BYTES);
}

static void an_upload_at_the_leader_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "memory_budget: 32MB\n");
	expect_upload_to_succeed(*state, LEADER, MBIT_8, 160, CHUNK_BYTES);
}

static void an_upload_delays_other_streams_only_briefly(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 }, light = { 0 };
	struct peer *uploader = boot_cluster(b, ""), *neighbour = bed_connect(b, LEADER);
	bed_limit_links(b, MBIT_8);
	upload(uploader, "bulk", &bulk, 144, CHUNK_BYTES);
	bed_run_for(b, SECONDS(10));

	upload(neighbour, "light", &light, 1, 8);
	await_answers(b, &light, 10);
	expect_all_in_order(&light);
	assert_in_range(light.latency_ns, 0, MILLIS(1500));
	assert_true(bulk.ok_count < bulk.sent_count);
}

static void an_upload_at_a_node_without_jetstream_is_slowed_down(void **state)
{
	(void)boot_cluster(*state, "max_pending: 4MB\n");
	expect_upload_to_succeed(*state, WITHOUT_JETSTREAM, MBIT_8, 64, CHUNK_BYTES);
}

static void a_node_without_jetstream_keeps_its_slow_upstream(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, WITHOUT_JETSTREAM, KBIT_500, 16, CHUNK_BYTES);
}

static void an_upload_at_a_follower_survives_500_kbit(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, FOLLOWER, KBIT_500, 24, CHUNK_BYTES);
}

static void a_message_may_take_longer_than_an_election(void **state)
{
	(void)boot_cluster(*state, "");
	expect_upload_to_succeed(*state, LEADER, KBIT_500, 1, 1000000);
}

static void a_leader_that_vanishes_from_a_saturated_link_is_replaced(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 };
	struct peer *uploader = boot_cluster(b, ""), *other = bed_connect(b, FOLLOWER);
	bed_limit_links(b, KBIT_500);
	upload(uploader, "bulk", &bulk, 16, CHUNK_BYTES);
	bed_run_for(b, SECONDS(5));

	sim_net_isolate(b->sim, b->nodes[LEADER].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(4));
	uint64_t seq = 0;
	assert_true(json_number(bed_request(b, other, "light", "x"), "seq", &seq));
	assert_int_equal(seq, 1);
}

/* ---- refusals ---- */

static void only_a_missing_leader_is_answered_with_no_responders(void **state)
{
	struct bed *b = *state;
	struct tally bulk = { 0 };
	(void)boot_cluster(b, "");
	struct peer *client = bed_connect(b, FOLLOWER);
	sim_net_isolate(b->sim, b->nodes[FOLLOWER].machine, SIM_CUT_RESET);
	sim_net_reset(b->sim, b->nodes[FOLLOWER].machine, b->nodes[LEADER].machine);
	bed_run_for(b, SECONDS(5));

	upload(client, "bulk", &bulk, 16, CHUNK_BYTES);
	await_answers(b, &bulk, 6);
	assert_int_equal(bulk.no_responders_count, 16);
}

/* A client would repeat a chunk that got "no responders", behind the chunks that the next leader has stored. */
static void a_change_of_leader_never_invites_a_retry_of_a_chunk(void **state)
{
	struct bed *b = *state;
	struct tally chunks = { 0 };
	struct peer *admin = boot_cluster(b, ""), *uploader = bed_connect(b, FOLLOWER);
	bed_add_stream(b, admin, "OBJ_files");
	bed_limit_links(b, MBIT_8);
	upload(uploader, "OBJ_files", &chunks, 48, CHUNK_BYTES);
	bed_run_for(b, SECONDS(2));

	(void)bed_request(
		b, admin, "$JS.API.STREAM.LEADER.STEPDOWN.OBJ_files", "{\"placement\":{\"preferred\":\"n2\"}}");
	await_answers(b, &chunks, 20);
	assert_int_equal(chunks.no_responders_count, 0);
	assert_true(chunks.misplaced_count > 0 && chunks.error_count > 0);
}

/* ---- core messages ---- */

/* Publishes a burst at n0 for a subscriber at n1, and returns what has arrived after the time that the link needs. */
static struct tally burst(struct bed *b, uint64_t bytes_per_s, unsigned count, size_t bytes)
{
	struct tally t = { .sent_count = count };
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, 1);
	struct peer_call *subscription = peer_subscribe(subscriber, SLICE("frames"), NEVER_NS, tally_on_message);
	subscription->a = &t;
	bed_run_for(b, SECONDS(1));

	uint8_t *chunk = mem_alloc(bytes);
	bed_limit_links(b, bytes_per_s);
	for (unsigned i = 0; i < count; i++) peer_publish(publisher, SLICE("frames"), chunk_numbered(chunk, i, bytes));
	mem_free(chunk);
	await_answers(b, &t, (unsigned)(count * bytes / bytes_per_s * 5 / 4 + 5));
	peer_call_end(subscription);
	return t;
}

static void expect_burst_to_arrive(struct bed *b)
{
	const struct tally t = burst(b, KBIT_500, 300, 10000);
	expect_all_in_order(&t);
	assert_false(bed_has_logged(b, "is closed"));
}

static void a_burst_crosses_a_slow_route(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, SMALL_QUEUES ROUTES);
	expect_burst_to_arrive(*state);
}

static void a_burst_crosses_a_slow_leaf_connection(void **state)
{
	bed_boot(*state,
		SMALL_QUEUES "ping_interval: \"3s\"\nleafnodes { remotes: [{ url: \"nats://10.0.0.2:7422\" }] }\n");
	bed_boot(*state, SMALL_QUEUES "leafnodes { port: 7422 }\n");
	expect_burst_to_arrive(*state);
}

static void a_burst_crosses_a_slow_gateway(void **state)
{
	for (unsigned i = 0; i < 2; i++)
		bed_boot(*state,
			SMALL_QUEUES "gateway { name: g%u, port: 7222, gateways: [{ name: g%u, url: "
				     "\"nats://10.0.0.%u:7222\" }] }\n",
			i, 1 - i, 2 - i);
	expect_burst_to_arrive(*state);
}

static void no_fast_producer_stall_drops_instead(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, SMALL_QUEUES ROUTES "no_fast_producer_stall: true\n");
	const struct tally t = burst(*state, KBIT_500, 300, 10000);
	assert_in_range(t.ok_count, 100, 150);
}

static void a_stalled_route_releases_its_publishers_without_denying_the_responder(void **state)
{
	struct bed *b = *state;
	struct tally requests = { 0 };
	for (unsigned i = 0; i < 2; i++) bed_boot(b, SMALL_QUEUES ROUTES);
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, 1);
	sim_client_send(subscriber->c, SLICE("SUB service workers 9\r\n"));
	bed_run_for(b, SECONDS(1));

	sim_net_cut(b->sim, b->nodes[0].machine, b->nodes[1].machine, SIM_CUT_STALL);
	upload(publisher, "service", &requests, 300, 10000);
	bed_run_for(b, SECONDS(1));
	assert_true(sim_client_is_sending(publisher->c));

	bed_run_for(b, SECONDS(2));
	assert_false(sim_client_is_sending(publisher->c));
	assert_true(b->nodes[0].node.cluster.stats.dropped_msgs > 0);
	assert_int_equal(requests.no_responders_count, 0);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(an_upload_at_a_follower_is_slowed_down),
		CASE(an_upload_at_the_leader_is_slowed_down),
		CASE(an_upload_delays_other_streams_only_briefly),
		CASE(an_upload_at_a_node_without_jetstream_is_slowed_down),
		CASE(a_node_without_jetstream_keeps_its_slow_upstream),
		CASE(an_upload_at_a_follower_survives_500_kbit),
		CASE(a_message_may_take_longer_than_an_election),
		CASE(a_leader_that_vanishes_from_a_saturated_link_is_replaced),
		CASE(only_a_missing_leader_is_answered_with_no_responders),
		CASE(a_change_of_leader_never_invites_a_retry_of_a_chunk),
		CASE(a_burst_crosses_a_slow_route),
		CASE(a_burst_crosses_a_slow_leaf_connection),
		CASE(a_burst_crosses_a_slow_gateway),
		CASE(no_fast_producer_stall_drops_instead),
		CASE(a_stalled_route_releases_its_publishers_without_denying_the_responder),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
