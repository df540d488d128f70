/* SPDX-License-Identifier: Apache-2.0 */
/* Leaf connections, gateways, mirrors and regions on links that are slow, or whose other end vanishes. */
#include <stdio.h>

#include "check.h"
#include "sim/slow_links_bed.h"

#define NEVER_NS SECONDS(3600)
#define JOURNAL "journal { slot_size: 16MB, slot_count: 4 }\n"
#define JETSTREAM(domain) JOURNAL "jetstream { store_dir: data, domain: " domain " }\n"
#define HUB "leafnodes { port: 7422 }\n"
#define SPOKE "leafnodes { remotes: [{ url: \"nats://10.0.0.1:7422\" }] }\n"
#define GATEWAY "gateway { name: g%u, port: 7222, gateways: [{ name: g%u, url: \"nats://10.0.0.%u:7222\" }] }\n"
#define REGION JOURNAL "jetstream { store_dir: data }\noutbound_allow: [\"10.0.0.0/24\"]\n" HUB
#define IMPATIENT "max_pending: 1MB\nmax_payload: 256KB\nping_interval: \"2s\"\n"
#define PATIENT "write_deadline: \"2m\"\n"
#define TENANTS                                                                                                        \
	"max_pending: 2MB\nno_auth_user: good\naccounts { GOOD { users: [{ user: good, password: p }] }\n"             \
	"BAD { users: [{ user: bad, password: p }] } }\n"

enum { KBIT_500 = 62500, MBIT_2 = 250000, MBIT_10 = 1250000 };

static void boot_gateways(struct bed *b, const char *conf)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(b, "%s" GATEWAY, conf, i, 1 - i, 2 - i);
}

static void count_message(struct peer_call *call, const struct wire_op *op) { call->n += op != NULL; }

static void publish_zeroes(struct peer *client, const char *subject, unsigned count, size_t bytes)
{
	uint8_t *zeroes = mem_zalloc(bytes);
	for (unsigned i = 0; i < count; i++) peer_publish(client, slice_of_str(subject), slice_of(zeroes, bytes));
	mem_free(zeroes);
}

static bool node_has_logged(struct bed *b, unsigned node, const char *text)
{
	return strstr(buf_str(&b->nodes[node].log), text) != NULL;
}

static bool answer_has(struct slice answer, const char *text)
{
	return memmem(answer.p, answer.n, text, strlen(text)) != NULL;
}

/* ---- vanished and slow peers ---- */

static void expect_only_silence_to_cut(struct bed *b)
{
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, 1);
	struct peer_call *received = peer_subscribe(subscriber, SLICE("x"), NEVER_NS, count_message);
	bed_run_for(b, SECONDS(1));

	bed_limit_links(b, KBIT_500 / 4);
	publish_zeroes(publisher, "x", 1, 1000000);
	bed_run_for(b, SECONDS(90));
	assert_int_equal(received->n, 1);
	assert_false(bed_has_logged(b, "closed"));

	sim_net_isolate(b->sim, b->nodes[0].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(21));
	assert_true(node_has_logged(b, 0, "closed") && node_has_logged(b, 1, "closed"));

	sim_net_heal(b->sim);
	bed_run_for(b, SECONDS(15));
	publish_zeroes(publisher, "x", 1, 1);
	bed_run_for(b, SECONDS(1));
	assert_int_equal(received->n, 2);
}

static void only_silence_cuts_a_leaf_connection(void **state)
{
	bed_boot(*state, HUB);
	bed_boot(*state, SPOKE);
	expect_only_silence_to_cut(*state);
}

static void only_silence_cuts_a_gateway(void **state)
{
	boot_gateways(*state, "");
	expect_only_silence_to_cut(*state);
}

/* Both publishers are paused for longer than their PINGs allow, and each server has to keep reading the other. */
static void expect_opposite_bursts_to_pass(struct bed *b)
{
	static const char *const subjects[] = { "east", "west" };
	struct peer *clients[2];
	struct peer_call *received[2];
	bed_run_for(b, SECONDS(5));
	for (unsigned i = 0; i < 2; i++) {
		clients[i] = bed_connect(b, i);
		received[i] = peer_subscribe(clients[i], slice_of_str(subjects[i]), NEVER_NS, count_message);
	}
	bed_run_for(b, SECONDS(1));

	bed_limit_links(b, KBIT_500);
	for (unsigned i = 0; i < 2; i++) publish_zeroes(clients[i], subjects[1 - i], 200, 10000);
	bed_run_for(b, SECONDS(45));
	for (unsigned i = 0; i < 2; i++) assert_int_equal(received[i]->n, 200);
}

static void opposite_bursts_cross_a_leaf_connection(void **state)
{
	bed_boot(*state, IMPATIENT HUB);
	bed_boot(*state, IMPATIENT SPOKE);
	expect_opposite_bursts_to_pass(*state);
}

static void opposite_bursts_cross_a_gateway(void **state)
{
	boot_gateways(*state, IMPATIENT);
	expect_opposite_bursts_to_pass(*state);
}

static void a_client_is_not_stale_in_the_middle_of_a_message(void **state)
{
	struct bed *b = *state;
	bed_boot(b, "ping_interval: \"1s\"\n");
	bed_run_for(b, SECONDS(5));
	struct peer *subscriber = bed_connect(b, 0);
	struct peer_call *received = peer_subscribe(subscriber, SLICE("x"), NEVER_NS, count_message);
	struct sim_client *slow = sim_client_new(b->sim, sim_node_host(b->nodes[0].machine), PEER_PORT);
	sim_client_send(slow, SLICE("CONNECT {\"verbose\":false}\r\nPUB x 20\r\n"));
	for (unsigned i = 0; i < 20; i++) {
		bed_run_for(b, MILLIS(500));
		sim_client_send(slow, SLICE("y"));
	}

	sim_client_send(slow, SLICE("\r\n"));
	bed_run_for(b, SECONDS(1));
	assert_int_equal(received->n, 1);
}

static void a_quota_cuts_no_spoke_of_a_hub_with_rare_pings(void **state)
{
	struct bed *b = *state;
	bed_boot(b, "authorization { max_msgs_per_sec: 20 }\nleafnodes { port: 7422, ping_interval: \"10m\" }\n");
	bed_boot(b, "ping_max: 1\n" SPOKE);
	bed_run_for(b, SECONDS(5));
	struct peer *subscriber = bed_connect(b, 0), *publisher = bed_connect(b, 1);
	struct peer_call *received = peer_subscribe(subscriber, SLICE("x"), NEVER_NS, count_message);
	bed_run_for(b, SECONDS(1));

	publish_zeroes(publisher, "x", 1000, 1);
	bed_run_for(b, SECONDS(60));
	assert_int_equal(received->n, 1000);
	assert_false(bed_has_logged(b, "closed"));
}

/* The spoke accepts bytes and never answers. Returns the seconds until the hub closes the connection. */
static unsigned silent_spoke_lasts_s(const char *conf, const char *members, unsigned message_count)
{
	void *state;
	char greeting[160];
	unsigned seconds = 0;
	assert_int_equal(bed_setup(&state), 0);
	struct bed *b = state;
	bed_boot(b, "%s", conf);
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0);
	struct sim_client *spoke = sim_client_new(b->sim, sim_node_host(b->nodes[0].machine), 7422);
	(void)snprintf(greeting, sizeof greeting, "CONNECT {\"name\":\"s\"%s}\r\nLS+ x\r\n", members);
	sim_client_send(spoke, slice_of_str(greeting));
	bed_run_for(b, MILLIS(500));

	publish_zeroes(publisher, "x", message_count, 1);
	for (; seconds < 600 && !bed_has_logged(b, "Stale Connection"); seconds++) bed_run_for(b, SECONDS(1));
	assert_int_equal(bed_teardown(&state), 0);
	return seconds;
}

static void silence_is_allowed_by_the_settings_and_behind_messages(void **state)
{
	static const char thebes[] = ",\"thebes\":\"0.7.0\"";
	static const struct {
		const char *conf, *members;
		unsigned message_count, expected_s;
	} cases[] = {
		{ HUB, thebes, 10, 10 },
		{ HUB, "", 0, 10 }, /* a nats-server */
		{ HUB, "", 10, 240 },
		{ "ping_max: 1\n" HUB, thebes, 0, 10 },
		{ "ping_interval: 0\n" HUB, thebes, 0, 10 },
		{ "ping_interval: \"42s\"\n" HUB, thebes, 0, 84 },
		{ "ping_interval: \"42s\"\nleafnodes { port: 7422, ping_interval: \"2s\" }\n", thebes, 0, 4 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_in_range(silent_spoke_lasts_s(cases[i].conf, cases[i].members, cases[i].message_count),
			cases[i].expected_s, cases[i].expected_s + 2);
}

static void expect_stale_close_to_count_drops(struct bed *b)
{
	uint64_t dropped_msgs = 0;
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0);
	(void)peer_subscribe(bed_connect(b, 1), SLICE("x"), NEVER_NS, count_message);
	bed_limit_links(b, KBIT_500);
	bed_run_for(b, SECONDS(1));

	publish_zeroes(publisher, "x", 100, 100000);
	bed_run_for(b, SECONDS(2));
	sim_net_isolate(b->sim, b->nodes[1].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(30));
	const struct slice links = bed_request(b, publisher, "$JS.API.THEBES.CLUSTER.LINKS", "");
	assert_true(json_number(links, "dropped_msgs", &dropped_msgs));
	assert_in_range(dropped_msgs, 50, 100);
}

static void a_stale_leaf_connection_counts_its_backlog_as_dropped(void **state)
{
	bed_boot(*state, PATIENT JETSTREAM("hub") HUB);
	bed_boot(*state, SPOKE);
	expect_stale_close_to_count_drops(*state);
}

static void a_stale_gateway_counts_its_backlog_as_dropped(void **state)
{
	boot_gateways(*state, PATIENT JOURNAL "jetstream { store_dir: data }\n");
	expect_stale_close_to_count_drops(*state);
}

/* ---- a stuck subscriber ---- */

static struct sim_client *bad_tenant_connect(struct bed *b, unsigned node)
{
	struct sim_client *c = sim_client_new(b->sim, sim_node_host(b->nodes[node].machine), PEER_PORT);
	sim_client_send(c, SLICE("CONNECT {\"verbose\":false,\"user\":\"bad\",\"pass\":\"p\"}\r\n"));
	return c;
}

/* One tenant floods its stuck subscriber at the last node. Each message of the other must pass at once. */
static void expect_stuck_subscriber_to_harm_nobody(struct bed *b)
{
	enum { ROUNDS = 60, BYTES = 100000 };
	const unsigned last = b->node_count - 1;
	bed_run_for(b, SECONDS(5));
	struct peer *publisher = bed_connect(b, 0), *subscriber = bed_connect(b, last);
	struct peer_call *received = peer_subscribe(subscriber, SLICE("x"), NEVER_NS, count_message);
	struct sim_client *flooder = bad_tenant_connect(b, 0), *stuck = bad_tenant_connect(b, last);
	sim_client_send(stuck, SLICE("SUB x 1\r\n"));
	bed_run_for(b, SECONDS(1));
	sim_client_read(stuck, false);
	bed_limit_links(b, 0);

	uint8_t *zeroes = mem_zalloc(BYTES);
	for (unsigned round = 1; round <= ROUNDS; round++) {
		sim_client_send(flooder, SLICE("PUB x 100000\r\n"));
		sim_client_send(flooder, slice_of(zeroes, BYTES));
		sim_client_send(flooder, SLICE("\r\n"));
		publish_zeroes(publisher, "x", 1, 1);
		bed_run_for(b, MILLIS(300));
		assert_int_equal(received->n, round);
	}
	mem_free(zeroes);

	assert_true(node_has_logged(b, last, "Slow Consumer Detected"));
	assert_false(bed_has_logged(b, "Leafnode connection closed") || bed_has_logged(b, "Gateway connection"));
	assert_int_equal(sim_client_status(flooder), OK);
}

static void a_stuck_subscriber_harms_nobody(void **state)
{
	bed_boot(*state, TENANTS);
	expect_stuck_subscriber_to_harm_nobody(*state);
}

static void a_stuck_subscriber_behind_a_leaf_connection_harms_nobody(void **state)
{
	bed_boot(*state, TENANTS HUB);
	bed_boot(*state, TENANTS "leafnodes { remotes: [{ url: \"nats://good:p@10.0.0.1:7422\", account: GOOD },\n"
				 "{ url: \"nats://bad:p@10.0.0.1:7422\", account: BAD }] }\n");
	expect_stuck_subscriber_to_harm_nobody(*state);
}

static void a_stuck_subscriber_behind_a_gateway_harms_nobody(void **state)
{
	boot_gateways(*state, TENANTS);
	expect_stuck_subscriber_to_harm_nobody(*state);
}

/* ---- mirrors ---- */

static void stream_create(struct bed *b, struct peer *client, const char *name, bool is_mirror)
{
	char subject[80], mirror[80] = "", config[160];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	if (is_mirror)
		(void)snprintf(mirror, sizeof mirror,
			",\"mirror\":{\"name\":\"%s\",\"external\":{\"api\":\"$JS.hub.API\"}}", name);
	(void)snprintf(config, sizeof config, "{\"name\":\"%s\"%s}", name, mirror);
	assert_non_null(json_text(bed_request(b, client, subject, config), "created").p);
}

static uint64_t stream_last_seq(struct bed *b, struct peer *client, const char *name)
{
	char subject[80];
	uint64_t seq = 0;
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.%s", name);
	return json_number(bed_request(b, client, subject, ""), "last_seq", &seq) ? seq : 0;
}

static void origin_fill(struct bed *b, struct peer *client, const char *name, unsigned count, size_t bytes)
{
	stream_create(b, client, name, false);
	publish_zeroes(client, name, count, bytes);
	for (unsigned i = 0; i < 100 && stream_last_seq(b, client, name) < count; i++) bed_run_for(b, SECONDS(1));
}

/* The mirrors begin ten seconds after each other. Together they must use 85 % of the link. */
static void expect_mirrors_to_fill_link(
	struct bed *b, unsigned mirror_count, unsigned count, size_t bytes, uint64_t bytes_per_s)
{
	static const char *const names[] = { "a", "b", "c", "d" };
	bed_boot(b, JETSTREAM("hub") HUB);
	bed_boot(b, JETSTREAM("spoke") SPOKE);
	bed_run_for(b, SECONDS(5));
	struct peer *hub = bed_connect(b, 0), *spoke = bed_connect(b, 1);
	for (unsigned i = 0; i < mirror_count; i++) origin_fill(b, hub, names[i], count, bytes);

	bed_limit_links(b, bytes_per_s);
	const uint64_t end_ns = sim_now_ns(b->sim) + SECONDS(bytes * count * mirror_count * 100 / 85 / bytes_per_s);
	for (unsigned i = 0; i < mirror_count; i++) {
		stream_create(b, spoke, names[i], true);
		bed_run_for(b, SECONDS(10));
	}
	bed_run_for(b, end_ns - sim_now_ns(b->sim));

	for (unsigned i = 0; i < mirror_count; i++) assert_int_equal(stream_last_seq(b, spoke, names[i]), count);
	assert_false(
		bed_has_logged(b, "$JS.FC") || bed_has_logged(b, "heartbeats") || bed_has_logged(b, "permissions"));
}

static void a_mirror_gets_messages_that_take_long(void **state)
{
	expect_mirrors_to_fill_link(*state, 1, 4, 1000000, KBIT_500);
}

static void a_mirror_discards_nothing_of_a_long_backlog(void **state)
{
	expect_mirrors_to_fill_link(*state, 1, 400, 100000, MBIT_10);
}

static void mirrors_share_a_slow_link(void **state) { expect_mirrors_to_fill_link(*state, 4, 80, 100000, MBIT_2); }

static void a_mirror_replaces_a_lost_consumer_soon(void **state)
{
	struct bed *b = *state;
	bed_boot(b, JETSTREAM("hub") HUB);
	bed_boot(b, JETSTREAM("spoke") SPOKE);
	bed_run_for(b, SECONDS(5));
	struct peer *hub = bed_connect(b, 0), *spoke = bed_connect(b, 1);
	origin_fill(b, hub, "a", 1, 1);
	stream_create(b, spoke, "a", true);
	bed_run_for(b, SECONDS(3));

	sim_net_isolate(b->sim, b->nodes[0].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(60));
	assert_true(bed_has_logged(b, "nothing is copied"));
	publish_zeroes(hub, "a", 1, 1);
	sim_net_heal(b->sim);
	bed_run_for(b, SECONDS(10));
	assert_int_equal(stream_last_seq(b, spoke, "a"), 2);
}

static void origin_keep_busy(struct bed *b, struct peer *hub, unsigned seconds)
{
	for (unsigned i = 0; i < 5 * seconds; i++) {
		publish_zeroes(hub, "a", 1, 1);
		bed_run_for(b, MILLIS(200));
	}
}

static void a_mirror_of_a_busy_origin_reports_each_outage_as_soon_as_the_first(void **state)
{
	struct bed *b = *state;
	bed_boot(b, JETSTREAM("hub") HUB);
	bed_boot(b, JETSTREAM("spoke") SPOKE);
	bed_run_for(b, SECONDS(5));
	struct peer *hub = bed_connect(b, 0), *spoke = bed_connect(b, 1);
	origin_fill(b, hub, "a", 1, 1);
	stream_create(b, spoke, "a", true);

	for (unsigned outage = 0; outage < 6; outage++) {
		origin_keep_busy(b, hub, 60);
		assert_false(answer_has(bed_request(b, spoke, "$JS.API.STREAM.INFO.a", ""), "\"error\""));
		sim_net_isolate(b->sim, b->nodes[0].machine, SIM_CUT_STALL);
		origin_keep_busy(b, hub, 30);
		assert_true(answer_has(bed_request(b, spoke, "$JS.API.STREAM.INFO.a", ""), "\"error\""));
		sim_net_heal(b->sim);
	}
}

/* ---- regions ---- */

static struct slice region_status(struct bed *b, struct peer *client)
{
	return bed_request(b, client, "$JS.API.THEBES.REGION.STATUS", "");
}

/* Returns a client of the copy, which has begun to fetch messages that take 16 s each. */
static struct peer *region_follow_slowly(struct bed *b)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(b, REGION);
	bed_run_for(b, SECONDS(5));
	struct peer *origin = bed_connect(b, 0), *copy = bed_connect(b, 1);
	origin_fill(b, origin, "a", 4, 1000000);
	bed_limit_links(b, KBIT_500);
	(void)bed_request(b, copy, "$JS.API.THEBES.REGION.FOLLOW", "{\"url\":\"nats-leaf://10.0.0.1:7422\"}");
	bed_run_for(b, SECONDS(10));
	assert_true(answer_has(region_status(b, copy), "\"connected\":true"));
	return copy;
}

static void a_switch_waits_for_a_slow_origin(void **state)
{
	struct bed *b = *state;
	struct peer *copy = region_follow_slowly(b);
	(void)bed_request(b, copy, "$JS.API.THEBES.REGION.PROMOTE", "{\"wait_ms\":10000}");
	bed_run_for(b, SECONDS(120));

	const struct slice status = region_status(b, copy);
	assert_true(answer_has(status, "\"role\":\"primary\""));
	assert_false(answer_has(status, "\"unplanned\":true"));
	assert_int_equal(stream_last_seq(b, copy, "a"), 4);
}

static void a_switch_is_given_up_if_the_origin_vanishes_in_a_message(void **state)
{
	struct bed *b = *state;
	struct peer *copy = region_follow_slowly(b);
	sim_net_isolate(b->sim, b->nodes[0].machine, SIM_CUT_STALL);
	(void)bed_request(b, copy, "$JS.API.THEBES.REGION.PROMOTE", "{\"wait_ms\":10000}");
	bed_run_for(b, SECONDS(25));

	assert_true(answer_has(region_status(b, copy), "\"role\":\"following\""));
	assert_true(node_has_logged(b, 0, "closed") && node_has_logged(b, 1, "closed"));
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(only_silence_cuts_a_leaf_connection),
		CASE(only_silence_cuts_a_gateway),
		CASE(opposite_bursts_cross_a_leaf_connection),
		CASE(opposite_bursts_cross_a_gateway),
		CASE(a_client_is_not_stale_in_the_middle_of_a_message),
		CASE(a_quota_cuts_no_spoke_of_a_hub_with_rare_pings),
		cmocka_unit_test(silence_is_allowed_by_the_settings_and_behind_messages),
		CASE(a_stale_leaf_connection_counts_its_backlog_as_dropped),
		CASE(a_stale_gateway_counts_its_backlog_as_dropped),
		CASE(a_stuck_subscriber_harms_nobody),
		CASE(a_stuck_subscriber_behind_a_leaf_connection_harms_nobody),
		CASE(a_stuck_subscriber_behind_a_gateway_harms_nobody),
		CASE(a_mirror_gets_messages_that_take_long),
		CASE(a_mirror_discards_nothing_of_a_long_backlog),
		CASE(mirrors_share_a_slow_link),
		CASE(a_mirror_replaces_a_lost_consumer_soon),
		CASE(a_mirror_of_a_busy_origin_reports_each_outage_as_soon_as_the_first),
		CASE(a_switch_waits_for_a_slow_origin),
		CASE(a_switch_is_given_up_if_the_origin_vanishes_in_a_message),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
