/* SPDX-License-Identifier: Apache-2.0 */
/* The account `bulk` saturates a link of 8 Mbit/s for many seconds. The traffic of `shop` passes that burst, and so
 * does the stream traffic of other connections of `bulk`. The messages of one connection keep their order. */
#include <stdio.h>

#include "check.h"
#include "sim/slow_links_bed.h"

#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"
#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 16MB, slot_count: 4 }\n"
#define ACCOUNTS                                                                                                       \
	"accounts {\n"                                                                                                 \
	"  bulk { jetstream: enabled, users: [{ user: bulk, password: bulk }], exports: [{ service: \"price\" }],\n"   \
	"    imports: [{ service: { account: shop, subject: \"in.>\" } }] }\n"                                         \
	"  shop { jetstream: enabled, users: [{ user: shop, password: shop }], exports: [{ service: \"in.>\" }],\n"    \
	"    imports: [{ service: { account: bulk, subject: \"price\" } }] } }\n"
#define NEVER_NS SECONDS(3600)
#define PROMPT_NS MILLIS(700) /* of a round trip; the network itself holds 130 ms in each direction */

enum { MBIT_8 = 1000 * 1000, FRAME_BYTES = 20 * 1000, BURST_COUNT = 600 };
enum { LEADER, FOLLOWER, OTHER_FOLLOWER, WITHOUT_JETSTREAM };

/* Counts messages that begin with their number. */
struct sequence {
	unsigned count, misplaced_count;
};

static struct peer *connect_as(struct bed *b, unsigned node, const char *user)
{
	struct peer *client = &b->clients[b->client_count];
	peer_init(client, b->sim, b->client_count++, sim_node_host(b->nodes[node].machine));
	client->user = user;
	peer_connect(client);
	bed_run_for(b, MILLIS(100));
	return client;
}

static void sequence_on_message(struct peer_call *call, const struct wire_op *op)
{
	if (!op || op->payload.n < sizeof(uint64_t)) return;
	struct sequence *s = call->a;
	s->misplaced_count += le64_get(op->payload.p) != s->count++;
}

/* The sequence must outlive the subscription, which ends with the test. */
static void follow(struct bed *b, struct peer *client, const char *subject, struct sequence *s)
{
	peer_subscribe(client, slice_of_str(subject), NEVER_NS, sequence_on_message)->a = s;
	bed_run_for(b, MILLIS(200));
}

static void publish_numbered(struct peer *client, const char *subject, unsigned first, unsigned count, size_t bytes)
{
	uint8_t *payload = mem_zalloc(bytes);
	for (unsigned i = first; i < first + count; i++) {
		le64_put(payload, i);
		peer_publish(client, slice_of_str(subject), slice_of(payload, bytes));
	}
	mem_free(payload);
}

static void expect_sequence(struct bed *b, const struct sequence *s, unsigned count)
{
	for (unsigned seconds = 0; seconds < 40 && s->count < count; seconds++) bed_run_for(b, SECONDS(1));
	assert_int_equal(s->count, count);
	assert_int_equal(s->misplaced_count, 0);
}

static void add_consumer(struct bed *b, struct peer *client, const char *name, const char *settings)
{
	char subject[80], config[200];
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.DURABLE.CREATE.jobs.%s", name);
	(void)snprintf(config, sizeof config, "{\"stream_name\":\"jobs\",\"config\":{\"durable_name\":\"%s\",%s}}",
		name, settings);
	assert_true(slice_eq_str(json_text(bed_request(b, client, subject, config), "durable_name"), name));
}

/* Each account has the stream `jobs` with the consumer `w`, which n0 leads. */
static void boot_cluster(struct bed *b, const char *settings)
{
	static const char *const users[] = { "bulk", "shop" };
	for (unsigned i = 0; i < 3; i++)
		bed_boot(b, ROUTES STORE ACCOUNTS "healing { balance_leaders: false }\n%s", settings);
	bed_boot(b, ROUTES ACCOUNTS "%s", settings);
	bed_run_for(b, SECONDS(5));
	for (size_t i = 0; i < COUNT_OF(users); i++) {
		struct peer *client = connect_as(b, LEADER, users[i]);
		bed_add_stream(b, client, "jobs");
		add_consumer(b, client, "w", "\"ack_policy\":\"explicit\"");
	}
}

/* Two clusters of one node. Only n0 has streams. */
static void boot_gateways(struct bed *b)
{
	for (unsigned i = 0; i < 2; i++)
		bed_boot(b,
			ACCOUNTS "%smax_pending: 4MB\ngateway { name: g%u, port: 7222, "
				 "gateways: [{ name: g%u, url: \"nats://10.0.0.%u:7222\" }] }\n",
			i == 0 ? STORE : "", i, 1 - i, 2 - i);
	bed_run_for(b, SECONDS(5));
	(void)bed_request(b, connect_as(b, 0, "bulk"), "$JS.API.STREAM.CREATE.jobs", "{\"name\":\"jobs\"}");
	bed_run_for(b, SECONDS(1));
}

/* ---- traffic that passes a burst ---- */

struct bursts {
	struct sequence there, back;
	struct peer *publisher;
};

/* Saturates both directions between n0 and the node. */
static void start_bursts(struct bed *b, unsigned node, struct bursts *bursts)
{
	*bursts = (struct bursts) { .publisher = connect_as(b, node, "bulk") };
	struct peer *at_leader = connect_as(b, LEADER, "bulk");
	follow(b, at_leader, "there", &bursts->there);
	follow(b, bursts->publisher, "back", &bursts->back);

	bed_limit_links(b, MBIT_8);
	publish_numbered(bursts->publisher, "there", 0, BURST_COUNT, FRAME_BYTES);
	publish_numbered(at_leader, "back", 0, BURST_COUNT, FRAME_BYTES);
	bed_run_for(b, SECONDS(1));
}

static void finish_bursts(struct bed *b, const struct bursts *bursts)
{
	assert_true(bursts->there.count < BURST_COUNT && bursts->back.count < BURST_COUNT);
	expect_sequence(b, &bursts->there, BURST_COUNT);
	expect_sequence(b, &bursts->back, BURST_COUNT);
}

static struct slice request_promptly(struct bed *b, struct peer *client, const char *subject, const char *payload)
{
	const uint64_t start_ns = sim_now_ns(b->sim);
	const struct slice answer = bed_request(b, client, subject, payload);
	assert_in_range(sim_now_ns(b->sim) - start_ns, 0, PROMPT_NS);
	return answer;
}

static void echo_on_request(struct peer_call *call, const struct wire_op *op)
{
	if (op) peer_publish(call->peer, op->reply, op->payload);
}

static void worker_on_job(struct peer_call *call, const struct wire_op *op)
{
	if (op && slice_eq(op->payload, SLICE("job"))) buf_append_slice(call->a, op->reply);
}

/* The pull subscribes to a new inbox, so interest passes the burst too. */
static void expect_prompt_streams(struct bed *b, struct peer *client)
{
	uint64_t number = 0;
	struct buf ack = { 0 };
	assert_true(json_number(request_promptly(b, client, "jobs", "job"), "seq", &number));
	assert_true(json_number(request_promptly(b, client, "$JS.API.STREAM.INFO.jobs", ""), "messages", &number));

	struct peer_call *pull =
		peer_pull(client, SLICE("$JS.API.CONSUMER.MSG.NEXT.jobs.w"), SLICE("1"), NEVER_NS, worker_on_job);
	pull->a = &ack;
	bed_run_for(b, 2 * PROMPT_NS); /* a node without JetStream first waits for a PING */
	peer_call_end(pull);
	assert_true(ack.n > 0);

	(void)request_promptly(b, client, buf_str(&ack), "+ACK");
	const struct slice info = request_promptly(b, client, "$JS.API.CONSUMER.INFO.jobs.w", "");
	assert_true(json_number(info, "num_ack_pending", &number) && number == 0);
	buf_deinit(&ack);
}

/* The service subscribes during the burst. */
static void expect_prompt_service(struct bed *b, struct peer *server, struct peer *client, const char *subject)
{
	(void)peer_subscribe(server, slice_of_str(subject), NEVER_NS, echo_on_request);
	bed_run_for(b, PROMPT_NS / 2);
	assert_true(slice_eq(request_promptly(b, client, subject, "hello"), SLICE("hello")));
}

static void expect_another_tenant_to_pass(struct bed *b, unsigned node)
{
	struct bursts bursts;
	struct peer *client = connect_as(b, node, "shop"), *server = connect_as(b, LEADER, "shop");
	(void)bed_request(b, client, "$JS.API.INFO", "");
	start_bursts(b, node, &bursts);
	expect_prompt_streams(b, client);
	expect_prompt_service(b, server, client, "echo");
	finish_bursts(b, &bursts);
}

static void another_tenant_passes_a_burst(void **state)
{
	boot_cluster(*state, "");
	expect_another_tenant_to_pass(*state, FOLLOWER);
}

static void another_tenant_passes_a_burst_whose_publisher_is_paused(void **state)
{
	boot_cluster(*state, "max_pending: 2MB\n");
	expect_another_tenant_to_pass(*state, FOLLOWER);
}

static void another_tenant_passes_a_burst_at_a_node_without_jetstream(void **state)
{
	boot_cluster(*state, "");
	expect_another_tenant_to_pass(*state, WITHOUT_JETSTREAM);
}

static void another_tenant_passes_a_burst_on_a_bridged_route(void **state)
{
	struct bed *b = *state;
	boot_cluster(b, "");
	sim_net_cut(b->sim, b->nodes[LEADER].machine, b->nodes[FOLLOWER].machine, SIM_CUT_RESET);
	sim_net_cut(b->sim, b->nodes[FOLLOWER].machine, b->nodes[LEADER].machine, SIM_CUT_RESET);
	bed_run_for(b, SECONDS(6));
	assert_true(bed_has_logged(b, "carries the route"));
	bed_add_stream(b, connect_as(b, LEADER, "shop"), "jobs");

	struct bursts bursts;
	struct peer *client = connect_as(b, FOLLOWER, "shop");
	uint64_t seq = 0;
	start_bursts(b, FOLLOWER, &bursts);
	const uint64_t start_ns = sim_now_ns(b->sim);
	assert_true(json_number(bed_request(b, client, "jobs", "job"), "seq", &seq));
	assert_in_range(sim_now_ns(b->sim) - start_ns, 0, 3 * PROMPT_NS);
	finish_bursts(b, &bursts);
}

static void stream_traffic_passes_the_burst_of_its_own_tenant(void **state)
{
	struct bed *b = *state;
	struct bursts bursts;
	boot_cluster(b, "max_pending: 8MB\n");
	struct peer *client = connect_as(b, FOLLOWER, "bulk");
	start_bursts(b, FOLLOWER, &bursts);
	expect_prompt_streams(b, client);
	finish_bursts(b, &bursts);
}

static void an_importer_passes_the_burst_of_the_exporter(void **state)
{
	struct bed *b = *state;
	struct sequence burst = { 0 };
	boot_cluster(b, "");
	struct peer *client = connect_as(b, FOLLOWER, "shop"), *server = connect_as(b, LEADER, "bulk");
	follow(b, server, "there", &burst);
	bed_limit_links(b, MBIT_8);
	publish_numbered(connect_as(b, FOLLOWER, "bulk"), "there", 0, BURST_COUNT, FRAME_BYTES);

	expect_prompt_service(b, server, client, "price");
	expect_sequence(b, &burst, BURST_COUNT);
}

static void an_exporter_passes_the_burst_of_an_importer(void **state)
{
	struct bed *b = *state;
	struct sequence burst = { 0 };
	boot_cluster(b, "");
	struct peer *client = connect_as(b, FOLLOWER, "shop"), *server = connect_as(b, LEADER, "shop");
	follow(b, server, "in.frames", &burst);
	bed_limit_links(b, MBIT_8);
	publish_numbered(connect_as(b, FOLLOWER, "bulk"), "in.frames", 0, BURST_COUNT, FRAME_BYTES);

	expect_prompt_service(b, server, client, "echo");
	expect_sequence(b, &burst, BURST_COUNT);
}

static void another_tenant_passes_a_burst_of_deliveries(void **state)
{
	struct bed *b = *state;
	struct sequence deliveries = { 0 };
	boot_cluster(b, "max_pending: 4MB\n");
	struct peer *client = connect_as(b, FOLLOWER, "shop"), *owner = connect_as(b, LEADER, "bulk");
	publish_numbered(owner, "jobs", 0, BURST_COUNT, FRAME_BYTES);
	follow(b, connect_as(b, FOLLOWER, "bulk"), "pushed", &deliveries);
	bed_run_for(b, SECONDS(2));

	bed_limit_links(b, MBIT_8);
	add_consumer(b, owner, "p", "\"ack_policy\":\"none\",\"deliver_subject\":\"pushed\"");
	bed_run_for(b, SECONDS(2));
	expect_prompt_streams(b, client);
	assert_true(deliveries.count < BURST_COUNT);
	expect_sequence(b, &deliveries, BURST_COUNT);
}

static void another_tenant_passes_a_burst_of_subscriptions(void **state)
{
	struct bed *b = *state;
	struct buf lines = { 0 };
	boot_cluster(b, "");
	struct peer *client = connect_as(b, FOLLOWER, "shop"), *subscriber = connect_as(b, FOLLOWER, "bulk");
	for (unsigned i = 0; i < 4000; i++) buf_printf(&lines, "SUB s.%01000u 9\r\nUNSUB 9\r\n", i);
	bed_limit_links(b, MBIT_8);
	sim_client_send(subscriber->c, buf_slice(&lines));
	buf_deinit(&lines);
	bed_run_for(b, SECONDS(1));
	expect_prompt_streams(b, client);
}

static void only_the_publisher_of_the_burst_is_paused(void **state)
{
	struct bed *b = *state;
	struct bursts bursts;
	struct sequence light = { 0 };
	boot_cluster(b, "max_pending: 8MB\n");
	struct peer *client = connect_as(b, FOLLOWER, "shop");
	follow(b, connect_as(b, LEADER, "shop"), "light", &light);
	start_bursts(b, FOLLOWER, &bursts);

	for (unsigned i = 0; i < 20; i++) {
		publish_numbered(client, "light", i, 1, FRAME_BYTES);
		bed_run_for(b, MILLIS(100));
		assert_in_range(b->nodes[FOLLOWER].node.net.waiting_count, 0, 1);
	}
	bed_run_for(b, PROMPT_NS);
	assert_int_equal(light.count, 20);
	assert_true(sim_client_is_sending(bursts.publisher->c));
	finish_bursts(b, &bursts);
}

static void only_the_messages_of_the_burst_are_dropped(void **state)
{
	struct bed *b = *state;
	struct bursts bursts;
	struct sequence light = { 0 };
	boot_cluster(b, "max_pending: 4MB\nno_fast_producer_stall: true\n");
	struct peer *client = connect_as(b, FOLLOWER, "shop");
	follow(b, connect_as(b, LEADER, "shop"), "light", &light);
	start_bursts(b, FOLLOWER, &bursts);

	for (unsigned i = 0; i < 10; i++) {
		publish_numbered(bursts.publisher, "there", 0, 20, FRAME_BYTES);
		bed_run_for(b, MILLIS(20));
		publish_numbered(client, "light", i, 1, 2 * (size_t)FRAME_BYTES);
		bed_run_for(b, MILLIS(200));
	}
	expect_sequence(b, &light, 10);
	assert_true(b->nodes[FOLLOWER].node.cluster.stats.dropped_msgs > 0);
}

static void other_traffic_passes_a_burst_on_a_gateway(void **state)
{
	struct bed *b = *state;
	struct bursts bursts;
	uint64_t seq = 0;
	boot_gateways(b);
	struct peer *client = connect_as(b, 1, "shop"), *server = connect_as(b, 0, "shop");
	struct peer *of_bulk = connect_as(b, 1, "bulk");
	start_bursts(b, 1, &bursts);
	expect_prompt_service(b, server, client, "echo");
	assert_true(json_number(request_promptly(b, of_bulk, "jobs", "job"), "seq", &seq));
	finish_bursts(b, &bursts);
}

/* ---- the order of one connection ---- */

static void on_ordered_job(struct peer_call *call, const struct wire_op *op)
{
	if (!op || op->payload.n < sizeof(uint64_t)) return;
	const struct sequence *frames = call->b;
	((struct sequence *)call->a)->misplaced_count += frames->count < (le64_get(op->payload.p) + 1) * 10;
	sequence_on_message(call, op);
}

/* A connection publishes a job after each ten core messages. Its subscriber gets no job before those messages. */
static void expect_jobs_to_follow_frames_into(struct bed *b, unsigned publisher_node, unsigned subscriber_node,
	const char *account, const char *frame_subject, const char *job_subject)
{
	enum { JOB_COUNT = 20 };
	struct sequence frames = { 0 }, jobs = { 0 };
	struct peer *publisher = connect_as(b, publisher_node, "bulk");
	struct peer *subscriber = connect_as(b, subscriber_node, account);
	struct peer_call *pushed = peer_subscribe(subscriber, SLICE("pushed"), NEVER_NS, on_ordered_job);
	pushed->a = &jobs;
	pushed->b = &frames;
	follow(b, subscriber, frame_subject, &frames);
	add_consumer(b, connect_as(b, LEADER, account), "p", "\"ack_policy\":\"none\",\"deliver_subject\":\"pushed\"");

	bed_limit_links(b, MBIT_8);
	for (unsigned i = 0; i < JOB_COUNT; i++) {
		publish_numbered(publisher, frame_subject, i * 10, 10, FRAME_BYTES);
		publish_numbered(publisher, job_subject, i, 1, 8);
	}
	expect_sequence(b, &jobs, JOB_COUNT);
	expect_sequence(b, &frames, JOB_COUNT * 10);
}

static void expect_jobs_to_follow_frames(struct bed *b, unsigned publisher_node, unsigned subscriber_node)
{
	expect_jobs_to_follow_frames_into(b, publisher_node, subscriber_node, "bulk", "frames", "jobs");
}

static void a_relayed_publish_follows_the_core_messages_of_its_connection(void **state)
{
	boot_cluster(*state, "");
	expect_jobs_to_follow_frames(*state, FOLLOWER, LEADER);
}

static void a_delivery_follows_the_core_messages_of_its_publisher(void **state)
{
	boot_cluster(*state, "");
	expect_jobs_to_follow_frames(*state, LEADER, FOLLOWER);
}

static void a_gateway_keeps_the_order_of_a_connection(void **state)
{
	boot_gateways(*state);
	expect_jobs_to_follow_frames(*state, 1, 0);
}

static void a_delivery_follows_the_core_messages_of_its_publisher_in_another_account(void **state)
{
	struct bed *b = *state;
	boot_cluster(b, "");
	(void)bed_request(b, connect_as(b, LEADER, "shop"), "$JS.API.STREAM.UPDATE.jobs",
		"{\"name\":\"jobs\",\"num_replicas\":3,\"subjects\":[\"in.jobs\"]}");
	expect_jobs_to_follow_frames_into(b, LEADER, FOLLOWER, "shop", "in.frames", "in.jobs");
}

static void a_request_follows_the_core_messages_of_its_connection(void **state)
{
	struct bed *b = *state;
	struct sequence frames = { 0 };
	boot_cluster(b, "");
	struct peer *client = connect_as(b, FOLLOWER, "bulk");
	follow(b, connect_as(b, LEADER, "bulk"), "frames", &frames);
	bed_limit_links(b, MBIT_8);
	publish_numbered(client, "frames", 0, 100, FRAME_BYTES);
	assert_true(bed_request(b, client, "$JS.API.STREAM.INFO.jobs", "").n > 0);
	assert_int_equal(frames.count, 100);
}

static void a_connection_keeps_its_order_across_an_import(void **state)
{
	struct bed *b = *state;
	struct sequence frames = { 0 };
	boot_cluster(b, "");
	struct peer *client = connect_as(b, FOLLOWER, "bulk");
	(void)peer_subscribe(connect_as(b, LEADER, "shop"), SLICE("in.echo"), NEVER_NS, echo_on_request);
	follow(b, connect_as(b, LEADER, "bulk"), "frames", &frames);
	bed_limit_links(b, MBIT_8);
	publish_numbered(client, "frames", 0, 100, FRAME_BYTES);
	assert_true(slice_eq(bed_request(b, client, "in.echo", "hello"), SLICE("hello")));
	assert_int_equal(frames.count, 100);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(another_tenant_passes_a_burst),
		CASE(another_tenant_passes_a_burst_whose_publisher_is_paused),
		CASE(another_tenant_passes_a_burst_at_a_node_without_jetstream),
		CASE(another_tenant_passes_a_burst_on_a_bridged_route),
		CASE(stream_traffic_passes_the_burst_of_its_own_tenant),
		CASE(an_importer_passes_the_burst_of_the_exporter),
		CASE(an_exporter_passes_the_burst_of_an_importer),
		CASE(another_tenant_passes_a_burst_of_deliveries),
		CASE(another_tenant_passes_a_burst_of_subscriptions),
		CASE(only_the_publisher_of_the_burst_is_paused),
		CASE(only_the_messages_of_the_burst_are_dropped),
		CASE(other_traffic_passes_a_burst_on_a_gateway),
		CASE(a_relayed_publish_follows_the_core_messages_of_its_connection),
		CASE(a_delivery_follows_the_core_messages_of_its_publisher),
		CASE(a_delivery_follows_the_core_messages_of_its_publisher_in_another_account),
		CASE(a_gateway_keeps_the_order_of_a_connection),
		CASE(a_request_follows_the_core_messages_of_its_connection),
		CASE(a_connection_keeps_its_order_across_an_import),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
