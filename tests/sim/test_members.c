/* SPDX-License-Identifier: Apache-2.0 */
/* Clusters of up to 16 whole nodes: the catalogue's voters follow the zones, and a full cluster replaces its nodes.
 * Sets of nodes are bits of their indexes, which differ from their numbers in the catalogue. */
#include <stdio.h>

#include "check.h"
#include "sim/slow_links_bed.h"
#include "thebes/balance.h"

#define SETTINGS                                                                                                       \
	"cluster { name: c, listen: 6222, authorization { user: c, password: p },\n"                                   \
	"  routes: [\"10.0.0.1:6222\", \"10.0.0.2:6222\", \"10.0.0.3:6222\"] }\n"                                      \
	"journal { slot_size: 1MB, slot_count: 4 }\nmax_payload: 64KB\n"                                               \
	"healing { delay: \"1s\", rebuild_after: \"%s\", balance_leaders: false, balance_replicas: false }\n"          \
	"server_tags: [\"zone:%c\", \"%s\"]\njetstream { store_dir: \"data\", %s }\n"
#define SPREAD "unique_tag: \"zone:\""
enum { WAIT_S = 60 };

/* ---- nodes ---- */

static bool node_runs(const struct bed *b, unsigned i) { return sim_node_state(b->nodes[i].machine) != SIM_DOWN; }
static uint64_t node_id(const struct bed *b, unsigned i) { return b->nodes[i].node.jetstream.stations.self; }

/* The others see a failure. A crash would leak the node's memory in this process. */
static void node_kill(struct bed *b, unsigned i)
{
	sim_net_isolate(b->sim, b->nodes[i].machine, SIM_CUT_RESET);
	bed_stop(b, i);
	for (unsigned tries = 0; tries < 10 * WAIT_S && node_runs(b, i); tries++) bed_run_for(b, MILLIS(100));
	assert_false(node_runs(b, i));
	sim_net_heal(b->sim);
}

static void node_await_ready(struct bed *b, unsigned i)
{
	for (unsigned tries = 0; tries < 10 * WAIT_S && !bed_is_ready(b, i); tries++) bed_run_for(b, MILLIS(100));
	if (!bed_is_ready(b, i)) fail_msg("n%u is not ready: %s", i, buf_str(&b->nodes[i].log));
}

static void node_add(struct bed *b, char zone, const char *tag)
{
	bed_boot(b, SETTINGS, "1h", zone, tag, SPREAD);
	node_await_ready(b, b->node_count - 1);
}

/* The nodes join in order, so the first of them would vote if zones did not count. */
static void nodes_start(struct bed *b, const char *zones, const char *rebuild_after, const char *jetstream)
{
	for (unsigned i = 0; zones[i]; i++) {
		bed_boot(b, SETTINGS, rebuild_after, zones[i], "any", jetstream);
		if (i >= 2) node_await_ready(b, i);
	}
	bed_run_for(b, SECONDS(2));
}

static void node_reconfigure(struct bed *b, unsigned i, char zone, const char *tag)
{
	struct buf *conf = &b->nodes[i].conf;
	node_kill(b, i);
	buf_clear(conf);
	buf_printf(conf, "server_name: n%u\n" SETTINGS, i, "1h", zone, tag, SPREAD);
	bed_run_for(b, SECONDS(1));
	bed_restart(b, i);
	node_await_ready(b, i);
}

/* Repeats the request until its answer contains `wanted`. */
static void request_until(struct bed *b, const char *subject, const char *payload, const char *wanted)
{
	for (unsigned tries = 0; tries < 2 * WAIT_S; tries++) {
		(void)bed_request(b, &b->clients[0], subject, payload);
		if (strstr(buf_str(&b->answer), wanted)) return;
		bed_run_for(b, MILLIS(500));
	}
	fail_msg("%s %s: %s", subject, payload, buf_str(&b->answer));
}

static void request_about(struct bed *b, const char *subject, unsigned node, const char *wanted)
{
	char body[32];
	(void)snprintf(body, sizeof body, "{\"peer\":\"n%u\"}", node);
	request_until(b, subject, body, wanted);
}

static void stream_add(struct bed *b, const char *name, unsigned replicas, const char *tag)
{
	char subject[64], body[128];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
	(void)snprintf(body, sizeof body, "{\"name\":\"%s\",\"num_replicas\":%u,\"placement\":{\"tags\":[\"%s\"]}}",
		name, replicas, tag);
	request_until(b, subject, body, "\"config\"");
	request_until(b, name, "kept", "\"seq\"");
}

static void stream_has_its_message(struct bed *b, const char *name)
{
	char subject[64];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.MSG.GET.%s", name);
	request_until(b, subject, "{\"seq\":1}", "a2VwdA==");
}

/* ---- the catalogue ---- */

static const struct jetstream *catalogue_leader(struct bed *b)
{
	for (unsigned tries = 0; tries < 10 * WAIT_S; tries++) {
		for (unsigned i = 0; i < b->node_count; i++) {
			const struct jetstream *js = &b->nodes[i].node.jetstream;
			if (node_runs(b, i) && js->membership && catalogue_is_leader(js->catalogue)) return js;
		}
		bed_run_for(b, MILLIS(100));
	}
	fail_msg("the catalogue has no leader");
	return NULL;
}

static unsigned member_node(const struct catalogue_member *member)
{
	uint64_t index = 0;
	assert_int_equal(slice_to_u64(slice_of_str(member->name + 1), &index), OK);
	return (unsigned)index;
}

static unsigned voters_now(struct bed *b)
{
	const struct jetstream *js = catalogue_leader(b);
	const struct catalogue_members *members = catalogue_members(js->catalogue);
	struct group_status s;
	unsigned voters = 0;
	group_status(raft_group_find(&js->groups, CATALOGUE_GROUP), &s);
	for (const struct group_member_status *is = s.member; is < s.member + s.member_count; is++)
		for (const struct catalogue_member *at = members->at; at < members->at + members->count; at++)
			if (at->id == is->id && is->role == GROUP_VOTER) voters |= 1u << member_node(at);
	return voters;
}

/* Returns how many more voters may fail. */
static int voters_spare(const struct bed *b, unsigned voters)
{
	int up = 0;
	for (unsigned i = 0; i < b->node_count; i++) up += voters >> i & 1 && node_runs(b, i);
	return up - (__builtin_popcount(voters) / 2 + 1);
}

/* Returns the voters when they have not changed for some seconds. No step may cost fault tolerance. */
static unsigned voters_settle(struct bed *b, int spare_min)
{
	unsigned voters = 0, change_count = 0;
	for (unsigned calm_ms = 0; calm_ms < 6000; calm_ms += 20) {
		const unsigned now = voters_now(b);
		assert_true(voters_spare(b, now) >= spare_min);
		if (now != voters) {
			assert_true(++change_count <= 6);
			calm_ms = 0;
		}
		voters = now;
		bed_run_for(b, MILLIS(20));
	}
	return voters;
}

/* Returns the zones of the voters in order, such as "aabbc"; valid until the next call. */
static const char *voter_zones(const char *zones, unsigned voters)
{
	static char text[BED_NODES_MAX + 1];
	unsigned n = 0;
	for (int zone = 'a'; zone <= 'z'; zone++)
		for (unsigned i = 0; zones[i]; i++)
			if (zones[i] == zone && voters >> i & 1) text[n++] = zones[i];
	text[n] = '\0';
	return text;
}

static bool has_critical_zone(struct bed *b, struct critical_zone *zone)
{
	return balance_find_critical_zone(catalogue_leader(b)->membership, zone);
}

/* ---- zones ---- */

static void the_catalogue_survives_each_zone(void **state)
{
	static const struct {
		const char *zones, *voters;
	} cases[] = { { "aabc", "abc" }, { "aaabc", "abc" }, { "aaabbc", "aabbc" }, { "aaabbbccc", "aabbc" } };
	(void)state;
	for (size_t k = 0; k < COUNT_OF(cases); k++) {
		const char *zones = cases[k].zones;
		void *fixture;
		assert_int_equal(bed_setup(&fixture), 0);
		struct bed *b = fixture;
		nodes_start(b, zones, "1h", SPREAD);
		const unsigned voters = voters_now(b);
		assert_string_equal(voter_zones(zones, voters), cases[k].voters);
		assert_false(has_critical_zone(b, &(struct critical_zone) { 0 }));

		for (int zone = 'a'; zone <= 'c'; zone++) {
			for (unsigned i = 0; zones[i]; i++)
				if (zones[i] == zone) node_kill(b, i);
			assert_int_equal(voters_settle(b, 0), voters);
			for (unsigned i = 0; zones[i]; i++)
				if (zones[i] != zone) assert_true(bed_is_ready(b, i));
			for (unsigned i = 0; zones[i]; i++)
				if (zones[i] == zone) bed_restart(b, i);
			for (unsigned i = 0; zones[i]; i++) node_await_ready(b, i);
		}
		assert_int_equal(bed_teardown(&fixture), 0);
	}
}

/* Each node becomes ready while the others still have the old configuration. */
static void a_rolling_restart_brings_zones_to_a_cluster(void **state)
{
	struct bed *b = *state;
	const char *zones = "aaabbbc";
	nodes_start(b, zones, "1h", "");
	assert_int_equal(voters_now(b), 0x1f);
	for (unsigned i = b->node_count; i-- > 0;) node_reconfigure(b, i, zones[i], "any");
	assert_string_equal(voter_zones(zones, voters_settle(b, 2)), "aabbc");

	node_reconfigure(b, 6, 'a', "any");
	node_reconfigure(b, 2, 'c', "any");
	assert_string_equal(voter_zones("aacbbba", voters_settle(b, 2)), "aabbc");
}

static void votes_follow_drains_removals_and_absences(void **state)
{
	struct bed *b = *state;
	const char *zones = "aaabbbccc";
	nodes_start(b, zones, "15s", SPREAD);
	bed_connect(b, 8);
	request_about(b, "$JS.API.THEBES.CLUSTER.DRAIN", 0, "\"drained\":true");
	assert_int_equal(voters_settle(b, 2), 1 << 1 | 1 << 2 | 1 << 3 | 1 << 4 | 1 << 6);

	request_about(b, "$JS.API.SERVER.REMOVE", 6, "success");
	assert_int_equal(voters_settle(b, 2), 1 << 1 | 1 << 2 | 1 << 3 | 1 << 4 | 1 << 7);

	node_kill(b, 3);
	assert_true(voters_settle(b, 1) >> 3 & 1);
	bed_run_for(b, SECONDS(15));
	assert_int_equal(voters_settle(b, 2), 1 << 1 | 1 << 2 | 1 << 4 | 1 << 5 | 1 << 7);
}

static void no_vote_moves_while_its_move_cannot_end(void **state)
{
	struct bed *b = *state;
	nodes_start(b, "aaabbbc", "1h", SPREAD);
	bed_connect(b, 6);
	const unsigned voters = voters_now(b);
	node_kill(b, 5);
	bed_run_for(b, SECONDS(4));
	request_about(b, "$JS.API.THEBES.CLUSTER.DRAIN", 3, "\"drained\":true");
	request_about(b, "$JS.API.THEBES.CLUSTER.DRAIN", 0, "\"drained\":true");
	assert_int_equal(voters_settle(b, 2), voters); /* with n2, zone a would have half of the votes */
	assert_true(bed_is_ready(b, 2));

	bed_restart(b, 5);
	assert_int_equal(voters_settle(b, 2), 1 << 1 | 1 << 2 | 1 << 4 | 1 << 5 | 1 << 6);
}

static void a_zone_with_the_majority_is_named_if_there_are_three(void **state)
{
	struct bed *b = *state;
	struct critical_zone zone;
	nodes_start(b, "aab", "1h", SPREAD);
	assert_false(has_critical_zone(b, &zone));

	node_add(b, 'c', "any");
	bed_connect(b, 0);
	request_about(b, "$JS.API.THEBES.CLUSTER.DRAIN", 3, "\"drained\":true");
	assert_int_equal(voters_settle(b, 1), 7);
	assert_true(has_critical_zone(b, &zone) && slice_eq(zone.tag, SLICE("zone:a")));
	assert_true(zone.zone_voter_count == 2 && zone.voter_count == 3);
}

/* ---- a full cluster ---- */

static unsigned stream_nodes(struct bed *b, const char *name)
{
	const struct catalogue *catalogue = catalogue_leader(b)->catalogue;
	const struct catalogue_members *members = catalogue_members(catalogue);
	const struct catalogue_stream *row = catalogue_find(catalogue, SLICE("$G"), slice_of_str(name));
	unsigned nodes = 0;
	for (unsigned i = 0; i < members->count; i++)
		if (row->placement.members >> i & 1) nodes |= 1u << member_node(&members->at[i]);
	return nodes;
}

static void node_waits_to_join(struct bed *b, const char *reason)
{
	const unsigned waiting = b->node_count - 1;
	for (unsigned tries = 0; tries < WAIT_S && !bed_has_logged(b, reason); tries++) bed_run_for(b, SECONDS(1));
	assert_true(bed_has_logged(b, reason));
	const struct catalogue_members *members = catalogue_members(catalogue_leader(b)->catalogue);
	for (unsigned i = 0; i < members->count; i++) assert_int_not_equal(members->at[i].id, node_id(b, waiting));
}

/* No other node suits the streams of the nodes that are replaced. */
static void a_cluster_of_15_replaces_a_live_and_a_dead_node(void **state)
{
	struct bed *b = *state;
	nodes_start(b, "aaaaaaabbbbbb", "1h", SPREAD);
	node_add(b, 'c', "any");
	node_add(b, 'b', "ssd");
	bed_connect(b, 2);
	stream_add(b, "ONE", 1, "ssd");
	stream_add(b, "THREE", 3, "any");

	node_add(b, 'b', "ssd");
	request_about(b, "$JS.API.SERVER.REMOVE", 14, "\"remaining\":0");
	assert_int_equal(stream_nodes(b, "ONE"), 1 << 15);

	char lost[48];
	(void)snprintf(lost, sizeof lost, "{\"peer_id\":\"%016llx\"}", (unsigned long long)node_id(b, 13));
	node_kill(b, 13);
	request_until(b, "$JS.API.SERVER.REMOVE", lost, "success");
	bed_boot(b, SETTINGS, "1h", 'c', "any", SPREAD);
	node_waits_to_join(b, "the removed node n14 still runs");
	assert_true(stream_nodes(b, "THREE") >> 13 & 1);

	node_kill(b, 14);
	node_await_ready(b, 16);
	request_about(b, "$JS.API.SERVER.REMOVE", 13, "\"remaining\":0");
	assert_true(stream_nodes(b, "THREE") >> 16 & 1);
	assert_string_equal(voter_zones("aaaaaaabbbbbbcbbc", voters_settle(b, 1)), "aabbc");
	stream_has_its_message(b, "ONE");
	stream_has_its_message(b, "THREE");
}

/* The row has left the removed node, but the only copy of the messages has not. */
static void a_number_is_not_reused_while_a_stream_needs_its_node(void **state)
{
	struct bed *b = *state;
	nodes_start(b, "aaaaabbbbbcccc", "1h", SPREAD);
	node_add(b, 'c', "ssd");
	bed_connect(b, 2);
	stream_add(b, "ONE", 1, "ssd");
	node_add(b, 'c', "ssd");
	bed_boot(b, SETTINGS, "1h", 'c', "any", SPREAD);
	node_waits_to_join(b, "all 16 places for members are taken, and none is removed");

	sim_net_isolate(b->sim, b->nodes[14].machine, SIM_CUT_STALL);
	request_about(b, "$JS.API.SERVER.REMOVE", 14, "");
	node_kill(b, 14);
	node_waits_to_join(b, "stream ONE of account $G may still need the removed node n14");
	assert_int_equal(stream_nodes(b, "ONE"), 1 << 15);

	bed_restart(b, 14);
	request_about(b, "$JS.API.SERVER.REMOVE", 14, "\"remaining\":0");
	node_kill(b, 14);
	node_await_ready(b, 16);
	stream_has_its_message(b, "ONE");

	/* The catalogue's group has no room for a second store of a voter. */
	node_kill(b, 0);
	sim_disk_wipe(b->nodes[0].machine);
	bed_restart(b, 0);
	node_await_ready(b, 0);
	assert_true(voters_settle(b, 2) & 1);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_catalogue_survives_each_zone),
		TEST(a_rolling_restart_brings_zones_to_a_cluster),
		TEST(votes_follow_drains_removals_and_absences),
		TEST(no_vote_moves_while_its_move_cannot_end),
		TEST(a_zone_with_the_majority_is_named_if_there_are_three),
		TEST(a_cluster_of_15_replaces_a_live_and_a_dead_node),
		TEST(a_number_is_not_reused_while_a_stream_needs_its_node),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
