/* SPDX-License-Identifier: Apache-2.0 */
/* Bursts of core messages that exceed max_pending: from many publishers, across two links, and during an outage. */
#include "check.h"
#include "sim/slow_links_bed.h"

#define SMALL_QUEUES "max_pending: 4MB\n"
#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\"] }\n"
#define HUB "leafnodes { port: 7422, no_advertise: true }\n"
#define SPOKE "leafnodes { remotes: [{ url: \"nats://10.0.0.2:7422\" }] }\n"
#define GATEWAY "gateway { name: %s, port: 7222, gateways: [{ name: %s, url: \"nats://10.0.0.%u:7222\" }] }\n"
#define NEVER_NS SECONDS(3600)

enum { MESSAGE_BYTES = 200000, MB_PER_S = 1000 * 1000 };
enum { BEYOND_HARD_LIMIT_COUNT = 450 }; /* of a leaf connection with SMALL_QUEUES */
enum { FAR_NODE, HUB_NODE, SPOKE_NODE };

static void count_message(struct peer_call *call, const struct wire_op *op) { call->n += op != NULL; }

static struct peer_call *subscribe_at(struct bed *b, unsigned node, const char *subject)
{
	bed_run_for(b, SECONDS(5));
	struct peer_call *received =
		peer_subscribe(bed_connect(b, node), slice_of_str(subject), NEVER_NS, count_message);
	bed_run_for(b, SECONDS(1));
	return received;
}

static struct peer *publish_at(struct bed *b, unsigned node, const char *subject, unsigned count)
{
	struct peer *publisher = bed_connect(b, node);
	uint8_t *zeroes = mem_zalloc(MESSAGE_BYTES);
	for (unsigned i = 0; i < count; i++)
		peer_publish(publisher, slice_of_str(subject), slice_of(zeroes, MESSAGE_BYTES));
	mem_free(zeroes);
	return publisher;
}

static void limit_path(struct bed *b, unsigned from, unsigned to, uint64_t bytes_per_s)
{
	sim_path(b->nodes[from].machine, b->nodes[to].machine)->bytes_per_s = bytes_per_s;
}

static void expect_to_arrive(struct bed *b, struct peer_call *received, unsigned count, unsigned seconds_max)
{
	for (unsigned s = 0; s < seconds_max && received->n < count; s++) bed_run_for(b, SECONDS(1));
	assert_int_equal(received->n, count);
	assert_false(bed_has_logged(b, "Slow Consumer"));
	peer_call_end(received);
}

/* ---- one link, from n0 to n1 ---- */

static void boot_leaf(struct bed *b, const char *settings)
{
	bed_boot(b, "%s" SPOKE, settings);
	bed_boot(b, "%s" HUB, settings);
}

static void boot_gateways(struct bed *b, const char *settings)
{
	bed_boot(b, "%s" GATEWAY, settings, "a", "b", 2U);
	bed_boot(b, "%s" GATEWAY, settings, "b", "a", 1U);
}

static void expect_many_publishers_to_pass(struct bed *b)
{
	enum { PUBLISHER_COUNT = 36, EACH_COUNT = 2 };
	struct peer_call *received = subscribe_at(b, 1, "x");
	limit_path(b, 0, 1, MB_PER_S / 2);
	for (unsigned i = 0; i < PUBLISHER_COUNT; i++) (void)publish_at(b, 0, "x", EACH_COUNT);
	expect_to_arrive(b, received, PUBLISHER_COUNT * EACH_COUNT, 40);
}

static void many_publishers_do_not_close_a_leaf_connection(void **state)
{
	boot_leaf(*state, SMALL_QUEUES);
	expect_many_publishers_to_pass(*state);
}

static void many_publishers_do_not_close_a_gateway(void **state)
{
	boot_gateways(*state, SMALL_QUEUES);
	expect_many_publishers_to_pass(*state);
}

static void expect_outage_to_lose_nothing(struct bed *b)
{
	struct peer_call *received = subscribe_at(b, 1, "x");
	limit_path(b, 0, 1, 4 * (uint64_t)MB_PER_S);
	(void)publish_at(b, 0, "x", BEYOND_HARD_LIMIT_COUNT);
	bed_run_for(b, SECONDS(1));

	sim_node_pause(b->nodes[1].machine, SECONDS(4));
	expect_to_arrive(b, received, BEYOND_HARD_LIMIT_COUNT, 35);
}

static void a_short_outage_of_a_route_loses_nothing(void **state)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(*state, ROUTES);
	expect_outage_to_lose_nothing(*state);
}

static void a_short_outage_of_a_leaf_connection_loses_nothing(void **state)
{
	boot_leaf(*state, SMALL_QUEUES);
	expect_outage_to_lose_nothing(*state);
}

/* ---- two links ---- */

static void boot_chain(struct bed *b)
{
	for (unsigned i = 0; i < 2; i++) bed_boot(b, SMALL_QUEUES ROUTES HUB);
	bed_boot(b, SMALL_QUEUES SPOKE);
}

static void a_slow_leaf_connection_pauses_a_publisher_behind_a_route(void **state)
{
	struct bed *b = *state;
	boot_chain(b);
	struct peer_call *received = subscribe_at(b, SPOKE_NODE, "x");
	limit_path(b, HUB_NODE, SPOKE_NODE, 2 * (uint64_t)MB_PER_S);
	(void)publish_at(b, FAR_NODE, "x", BEYOND_HARD_LIMIT_COUNT);
	expect_to_arrive(b, received, BEYOND_HARD_LIMIT_COUNT, 55);
}

static void a_slow_leaf_connection_does_not_pause_other_subjects_of_a_route(void **state)
{
	struct bed *b = *state;
	boot_chain(b);
	struct peer_call *slow = subscribe_at(b, SPOKE_NODE, "x"), *fast = subscribe_at(b, HUB_NODE, "y");
	limit_path(b, HUB_NODE, SPOKE_NODE, MB_PER_S / 4);
	/* A route is always read. At full speed, a delay of 15 ms would make the subscriber a slow consumer. */
	limit_path(b, FAR_NODE, HUB_NODE, 20 * (uint64_t)MB_PER_S);
	const struct peer *paused = publish_at(b, FAR_NODE, "x", 200);
	bed_run_for(b, SECONDS(3));

	(void)publish_at(b, FAR_NODE, "y", 50);
	expect_to_arrive(b, fast, 50, 2);
	assert_true(sim_client_is_sending(paused->c));
	peer_call_end(slow);
}

static void expect_release_after_freezing(struct bed *b, unsigned node)
{
	boot_chain(b);
	struct peer_call *received = subscribe_at(b, SPOKE_NODE, "x");
	limit_path(b, HUB_NODE, SPOKE_NODE, MB_PER_S / 4);
	const struct peer *publisher = publish_at(b, FAR_NODE, "x", 200);
	bed_run_for(b, SECONDS(3));
	assert_true(sim_client_is_sending(publisher->c));

	sim_node_pause(b->nodes[node].machine, SECONDS(9));
	bed_run_for(b, SECONDS(8));
	assert_false(sim_client_is_sending(publisher->c));
	bed_run_for(b, SECONDS(2));
	peer_call_end(received);
}

static void a_frozen_spoke_releases_a_publisher_behind_a_route(void **state)
{
	expect_release_after_freezing(*state, SPOKE_NODE);
}

static void a_frozen_node_releases_the_publishers_that_it_holds(void **state)
{
	expect_release_after_freezing(*state, HUB_NODE);
}

static void expect_slow_route_to_pause_the_third_node(struct bed *b)
{
	enum { COUNT = 100 };
	struct peer_call *received = subscribe_at(b, FAR_NODE, "x");
	limit_path(b, HUB_NODE, FAR_NODE, MB_PER_S);
	(void)publish_at(b, SPOKE_NODE, "x", COUNT);
	expect_to_arrive(b, received, COUNT, 30);
}

static void a_slow_route_pauses_a_leaf_connection(void **state)
{
	boot_chain(*state);
	expect_slow_route_to_pause_the_third_node(*state);
}

static void a_slow_route_pauses_a_gateway(void **state)
{
	bed_boot(*state, SMALL_QUEUES ROUTES);
	bed_boot(*state, SMALL_QUEUES ROUTES GATEWAY, "c", "far", 3U);
	bed_boot(*state, SMALL_QUEUES GATEWAY, "far", "c", 2U);
	expect_slow_route_to_pause_the_third_node(*state);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(many_publishers_do_not_close_a_leaf_connection),
		CASE(many_publishers_do_not_close_a_gateway),
		CASE(a_short_outage_of_a_route_loses_nothing),
		CASE(a_short_outage_of_a_leaf_connection_loses_nothing),
		CASE(a_slow_leaf_connection_pauses_a_publisher_behind_a_route),
		CASE(a_slow_leaf_connection_does_not_pause_other_subjects_of_a_route),
		CASE(a_frozen_spoke_releases_a_publisher_behind_a_route),
		CASE(a_frozen_node_releases_the_publishers_that_it_holds),
		CASE(a_slow_route_pauses_a_leaf_connection),
		CASE(a_slow_route_pauses_a_gateway),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
