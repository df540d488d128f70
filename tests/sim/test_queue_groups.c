/* SPDX-License-Identifier: Apache-2.0 */
/* Queue groups over several nodes: each member gets its share, and members that leave lose no message. */
#include <stdio.h>

#include "check.h"
#include "sim/slow_links_bed.h"

#define ROUTES                                                                                                         \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"
#define STORE "jetstream { store_dir: \"data\" }\njournal { slot_size: 1MB, slot_count: 4 }\n"
#define HUB "leafnodes { port: 7422, no_advertise: true }\n"
#define SPOKE "leafnodes { remotes: [{ url: \"nats://10.0.0.%u:7422\" }] }\n"
#define GATEWAY "gateway { name: %s, port: 7222, gateways: [{ name: %s, url: \"nats://10.0.0.%u:7222\" }] }\n"
#define NEVER_NS SECONDS(3600)

constexpr unsigned MESSAGE_COUNT = 1200;
constexpr unsigned OUTSIDE = 3; /* the server beside a cluster of three */

/* How often each message has arrived. Several subscriptions may share one. */
struct tally {
	uint8_t copies[MESSAGE_COUNT];
};

static void tally_message(struct peer_call *call, const struct wire_op *op)
{
	uint64_t number;
	if (!op) return;
	assert_int_equal(slice_to_u64(op->payload, &number), OK);
	assert_in_range(number, 0, MESSAGE_COUNT - 1);
	((struct tally *)call->a)->copies[number]++;
	call->n++;
}

static struct peer_call *subscribe(struct bed *b, unsigned node, const char *subject_and_queue, struct tally *tally)
{
	struct peer_call *call =
		peer_subscribe(bed_connect(b, node), slice_of_str(subject_and_queue), NEVER_NS, tally_message);
	call->a = tally;
	return call;
}

static struct peer_call *join(struct bed *b, unsigned node, struct tally *group)
{
	return subscribe(b, node, "work service", group);
}

/* The member leaves after its first message, when the rest of its share is on the way. */
static void join_for_one_message(struct bed *b, unsigned node, struct tally *group)
{
	const struct peer_call *member = join(b, node, group);
	char line[40];
	(void)snprintf(line, sizeof line, "UNSUB %llu 1\r\n", (unsigned long long)member->token);
	sim_client_send(member->peer->c, slice_of_str(line));
}

static void publish_burst(struct bed *b, unsigned node)
{
	struct peer *publisher = bed_connect(b, node);
	char numbers[MESSAGE_COUNT][8];
	struct slice payloads[MESSAGE_COUNT];
	for (unsigned i = 0; i < MESSAGE_COUNT; i++) {
		(void)snprintf(numbers[i], sizeof numbers[i], "%u", i);
		payloads[i] = slice_of_str(numbers[i]);
	}

	peer_publish_together(publisher, SLICE("work"), payloads, MESSAGE_COUNT);
	bed_run_for(b, SECONDS(2));
}

static void expect_each_once(const struct tally *tally)
{
	for (unsigned i = 0; i < MESSAGE_COUNT; i++) assert_int_equal(tally->copies[i], 1);
}

/* The tallies end with the test, and the subscriptions after it. */
static void clients_close(struct bed *b)
{
	for (unsigned i = 0; i < b->client_count; i++) peer_close(&b->clients[i]);
	assert_false(bed_has_logged(b, "malformed"));
}

/* ---- topologies ---- */

static void boot_cluster(struct bed *b, unsigned count)
{
	for (unsigned i = 0; i < count; i++) bed_boot(b, ROUTES);
	bed_run_for(b, SECONDS(5));
}

static void boot_hubs_and_a_spoke(struct bed *b)
{
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES HUB);
	bed_boot(b, SPOKE, 1U);
	bed_run_for(b, SECONDS(5));
}

static void boot_spokes_and_a_hub(struct bed *b)
{
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES SPOKE, 1 + OUTSIDE);
	bed_boot(b, HUB);
	bed_run_for(b, SECONDS(5));
}

static void boot_gateways(struct bed *b)
{
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES GATEWAY, "c", "far", 1 + OUTSIDE);
	bed_boot(b, GATEWAY, "far", "c", 1U);
	bed_run_for(b, SECONDS(5));
}

/* ---- shares ---- */

static void expect_equal_shares(struct bed *b, unsigned publisher)
{
	static const unsigned nodes[] = { 0, 1, 1, 1, 2, 2 };
	struct tally group = {};
	const struct peer_call *members[COUNT_OF(nodes)];
	for (size_t i = 0; i < COUNT_OF(nodes); i++) members[i] = join(b, nodes[i], &group);

	publish_burst(b, publisher);

	expect_each_once(&group);
	for (size_t i = 0; i < COUNT_OF(nodes); i++) assert_in_range(members[i]->n, 130, 270); /* over five sigma */
	clients_close(b);
}

static void members_share_the_messages_of_their_cluster(void **state)
{
	boot_cluster(*state, 3);
	expect_equal_shares(*state, 0);
}

static void members_share_the_messages_of_a_spoke(void **state)
{
	boot_hubs_and_a_spoke(*state);
	expect_equal_shares(*state, OUTSIDE);
}

static void members_share_the_messages_of_a_hub(void **state)
{
	boot_spokes_and_a_hub(*state);
	expect_equal_shares(*state, OUTSIDE);
}

static void members_share_the_messages_of_a_gateway(void **state)
{
	boot_gateways(*state);
	expect_equal_shares(*state, OUTSIDE);
}

/* ---- members that leave ---- */

/* Each server also has a plain subscriber, and a group whose member stays. */
static void expect_leaving_to_lose_nothing(struct bed *b, unsigned publisher, unsigned lasting, unsigned leaving_nodes)
{
	struct tally group = {}, other_group = {}, plain[BED_NODES_MAX] = {};
	(void)join(b, lasting, &group);
	for (unsigned i = 0; i < b->node_count; i++) {
		if (leaving_nodes & 1U << i) join_for_one_message(b, i, &group);
		(void)subscribe(b, i, "work other", &other_group);
		(void)subscribe(b, i, "work", &plain[i]);
	}

	publish_burst(b, publisher);

	expect_each_once(&group);
	expect_each_once(&other_group);
	for (unsigned i = 0; i < b->node_count; i++) expect_each_once(&plain[i]);
	clients_close(b);
}

static void a_third_node_takes_the_share_of_a_member_that_has_left(void **state)
{
	boot_cluster(*state, 3);
	expect_leaving_to_lose_nothing(*state, 0, 1, 1U << 2);
}

static void members_of_four_nodes_may_leave_at_once(void **state)
{
	boot_cluster(*state, 5);
	expect_leaving_to_lose_nothing(*state, 0, 0, 0b11110);
}

static void a_member_may_leave_under_the_messages_of_a_spoke(void **state)
{
	boot_hubs_and_a_spoke(*state);
	expect_leaving_to_lose_nothing(*state, OUTSIDE, 1, 0b101);
}

static void a_member_may_leave_under_the_messages_of_a_hub(void **state)
{
	boot_spokes_and_a_hub(*state);
	expect_leaving_to_lose_nothing(*state, OUTSIDE, 1, 0b101);
}

static void a_member_may_leave_under_the_messages_of_a_gateway(void **state)
{
	boot_gateways(*state);
	expect_leaving_to_lose_nothing(*state, OUTSIDE, 1, 0b101);
}

static void a_member_may_leave_behind_a_bridged_route(void **state)
{
	struct bed *b = *state;
	for (unsigned i = 0; i < 3; i++) bed_boot(b, ROUTES STORE);
	bed_run_for(b, SECONDS(5));
	sim_net_cut(b->sim, b->nodes[0].machine, b->nodes[2].machine, SIM_CUT_STALL);
	sim_net_cut(b->sim, b->nodes[2].machine, b->nodes[0].machine, SIM_CUT_STALL);
	bed_run_for(b, SECONDS(15));
	assert_true(bed_has_logged(b, "carries the route"));

	expect_leaving_to_lose_nothing(b, 0, 0, 1U << 2);
}

/* The last member of the cluster leaves, and another one is outside, beside a plain subscriber. */
static void expect_member_outside_to_take_over(struct bed *b)
{
	struct tally group = {}, plain = {};
	(void)join(b, OUTSIDE, &group);
	join_for_one_message(b, 2, &group);
	(void)subscribe(b, OUTSIDE, "work", &plain);

	publish_burst(b, 1);

	expect_each_once(&group);
	expect_each_once(&plain);
	clients_close(b);
}

static void a_member_behind_a_spoke_takes_over(void **state)
{
	boot_hubs_and_a_spoke(*state);
	expect_member_outside_to_take_over(*state);
}

static void a_member_behind_a_hub_takes_over(void **state)
{
	boot_spokes_and_a_hub(*state);
	expect_member_outside_to_take_over(*state);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		CASE(members_share_the_messages_of_their_cluster),
		CASE(members_share_the_messages_of_a_spoke),
		CASE(members_share_the_messages_of_a_hub),
		CASE(members_share_the_messages_of_a_gateway),
		CASE(a_third_node_takes_the_share_of_a_member_that_has_left),
		CASE(members_of_four_nodes_may_leave_at_once),
		CASE(a_member_may_leave_under_the_messages_of_a_spoke),
		CASE(a_member_may_leave_under_the_messages_of_a_hub),
		CASE(a_member_may_leave_under_the_messages_of_a_gateway),
		CASE(a_member_may_leave_behind_a_bridged_route),
		CASE(a_member_behind_a_spoke_takes_over),
		CASE(a_member_behind_a_hub_takes_over),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
