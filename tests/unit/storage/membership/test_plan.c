/* SPDX-License-Identifier: Apache-2.0 */
/* The planner: the nodes that tags allow, the choice for a new stream, and moves that come to rest. */
#include "check.h"

#include "plan/plan.h"

enum { STREAMS_MAX = 320, ROUNDS_MAX = 2000 };

struct bench {
	struct plan_cluster cluster;
	char tags[PLAN_NODES_MAX][64];
	uint64_t other_bytes[PLAN_NODES_MAX]; /* of the disk, that are no replicas */
	struct plan_stream streams[STREAMS_MAX];
	size_t count;
	struct plan_options options;
	unsigned replica_moves, leader_moves;
	enum plan_reason last_reason;
};

/* Turns blanks into the NULs that end tags. */
static struct slice tags_of(char *to, const char *text)
{
	size_t n = *text ? strlen(text) + 1 : 0;
	for (size_t i = 0; i < n; i++) to[i] = (char)(text[i] == ' ' ? '\0' : text[i]);
	return slice_of(to, n);
}

/* `tags` has those of each node, or is NULL. Each disk has a million bytes. */
static struct bench *bench_new(unsigned node_count, const char *const *tags, const char *unique_tag)
{
	struct bench *b = NEW(struct bench);
	*b = (struct bench) { .cluster = { .node_count = node_count, .unique_tag = slice_of_str(unique_tag) },
		.options = { .replica_moves_max = 2,
			.leader_moves_max = 5,
			.is_calm = true,
			.balances_leaders = true,
			.balances_replicas = true,
			.follows_tags = true } };
	for (unsigned i = 0; i < node_count; i++)
		b->cluster.nodes[i] = (struct plan_node) { .has_known_tags = true,
			.tags = tags_of(b->tags[i], tags ? tags[i] : ""),
			.capacity_bytes = 1000000,
			.disk_free_bytes = 1000000,
			.free_bytes = { 1000000, UINT64_MAX },
			.limit_bytes = { UINT64_MAX, UINT64_MAX } };
	plan_read_tags(&b->cluster);
	return b;
}

static struct plan_need bench_need(const struct bench *b, const char *account, const char *tags)
{
	char list[64];
	struct plan_need need = { 0 };
	plan_match_tags(&b->cluster, slice_of_str(account), tags_of(list, tags), &need);
	return need;
}

static void stream_settle(struct plan_stream *s, uint16_t placed, int leader)
{
	s->placed = s->members = s->voters = s->sound = placed;
	s->leader = leader;
}

static struct plan_stream *bench_add(struct bench *b, unsigned count, uint16_t placed, int leader, uint64_t bytes)
{
	for (; count > 0; count--) {
		struct plan_stream *s = &b->streams[b->count++];
		s->need = bench_need(b, "A", "");
		s->need.stored_bytes = s->copied_bytes = bytes;
		stream_settle(s, placed, leader);
	}
	return &b->streams[b->count - 1];
}

static void bench_count(struct bench *b)
{
	for (int i = 0; i < (int)b->cluster.node_count; i++) {
		struct plan_node *n = &b->cluster.nodes[i];
		uint64_t used = b->other_bytes[i];
		n->replica_count = n->leader_count = 0;
		n->reserved_bytes[STREAM_FILE] = 0;
		for (struct plan_stream *s = b->streams; s < b->streams + b->count; s++) {
			n->leader_count += s->leader == i;
			if (n->state >= PLAN_DOWN) s->sound &= (uint16_t)~node_bit(i);
			if (!nodes_have(s->placed, i)) continue;
			n->replica_count++;
			n->reserved_bytes[STREAM_FILE] += s->need.reserved_bytes;
			used += s->need.stored_bytes;
		}
		n->free_bytes[STREAM_FILE] = n->capacity_bytes - u64_min(used, n->capacity_bytes);
	}
}

static struct plan bench_plan(struct bench *b)
{
	struct plan plan;
	bench_count(b);
	plan_moves(&b->cluster, b->streams, b->count, &b->options, &plan);
	b->options.is_evening_leaders = plan.is_evening_leaders;
	b->options.is_evening_replicas = plan.is_evening_replicas;
	return plan;
}

/* Carries out plans until one is empty. */
static void bench_settle(struct bench *b)
{
	for (unsigned round = 0;; round++) {
		struct plan plan = bench_plan(b);
		assert_true(round < ROUNDS_MAX && plan.copying_parts < (b->options.replica_moves_max + 1) * MOVE_PARTS);
		assert_true(b->options.small_bytes || plan.copying_count <= b->options.replica_moves_max);
		if (plan.action_count == 0) break;
		for (const struct plan_action *a = plan.actions; a < plan.actions + plan.action_count; a++) {
			struct plan_stream *s = &b->streams[a->stream];
			uint16_t placed =
				a->is_leader ? s->placed : (s->placed & (uint16_t)~node_bit(a->from)) | node_bit(a->to);
			assert_true(b->cluster.nodes[a->to].state == PLAN_READY && !b->cluster.nodes[a->to].is_drained);
			assert_true(a->is_leader || nodes_have(s->need.allowed, a->to));
			assert_int_equal(nodes_count(placed), nodes_count(s->placed));
			stream_settle(s, placed, s->leader == a->from ? a->to : s->leader);
			++*(a->is_leader ? &b->leader_moves : &b->replica_moves);
			if (!a->is_leader) b->last_reason = a->reason;
		}
	}
	bench_count(b);
}

/* ---- tags and new streams ---- */

static void tags_select_nodes(void **state)
{
	static const char *const tags[] = { "az:a ssd", "az:a", "AZ:B ssd", "ssd", "az:c dedicated:T",
		"az:a dedicated:T dedicated:U", "az:c !jetstream" };
	static const struct {
		const char *unique_tag, *account, *tags;
		uint16_t allowed;
		bool spreads;
	} cases[] = {
		{ "", "A", "", 0x0f, false },
		{ "", "A", "SSD", 0x0d, false },
		{ "", "A", "ssd az:a", 0x01, false },
		{ "", "A", "!ssd", 0x02, false },
		{ "", "A", "nvme", 0, false },
		{ "", "A", "dedicated:T", 0, false },
		{ "", "T", "", 0x30, false },
		{ "", "t", "", 0x0f, false },
		{ "", "U", "", 0x20, false },
		{ "", "T", "ssd", 0, false },
		{ "az:", "A", "", 0x07, true },
		{ "az:", "A", "az:a", 0x03, false },
		{ "az:", "A", "!az:a", 0x04, true },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bench *b = bench_new(COUNT_OF(tags), tags, cases[i].unique_tag);
		struct plan_need need = bench_need(b, cases[i].account, cases[i].tags);
		assert_int_equal(need.allowed, cases[i].allowed);
		assert_int_equal(need.spreads, cases[i].spreads);
		mem_free(b);
	}
}

static void new_streams_follow_zones_space_and_reservations(void **state)
{
	struct bench *b = bench_new(4, (const char *const[]) { "z:a", "z:a", "z:b", "z:c" }, "z:");
	struct plan_node *nodes = b->cluster.nodes;
	struct plan_need need = bench_need(b, "A", "");
	const struct plan_choice any = { 0 };
	enum plan_obstacle why;
	(void)state;
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x0d);
	assert_true(plan_choose(&b->cluster, &need, any, 4, &why) == 0 && why == OBSTACLE_ZONES);
	nodes[1].replica_count = 50;
	nodes[0].free_bytes[STREAM_FILE] = 100000;
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x0e);
	nodes[1].state = PLAN_DOWN;
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x0d);
	need.reserved_bytes = 600;
	nodes[3].limit_bytes[STREAM_FILE] = 1000;
	nodes[3].reserved_bytes[STREAM_FILE] = 400;
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x0d);
	nodes[3].reserved_bytes[STREAM_FILE] = 401;
	assert_true(plan_choose(&b->cluster, &need, any, 3, &why) == 0 && why == OBSTACLE_SPACE);
	nodes[3].is_drained = true;
	assert_true(plan_choose(&b->cluster, &need, (struct plan_choice) { .kept = 0x07 }, 4, &why) == 0);
	assert_int_equal(why, OBSTACLE_DRAINED);
	mem_free(b);
}

static void memory_streams_need_the_disk_but_no_file_storage(void **)
{
	struct plan_node node = { .disk_free_bytes = 1000, .free_bytes = { 0, 5000 }, .limit_bytes = { 0, 5000 } };
	const struct plan_need need = { .storage = STREAM_MEMORY, .stored_bytes = 800 };
	assert_true(plan_has_space(&node, &need));
	assert_false(plan_has_space(&node, &(struct plan_need) { .storage = STREAM_FILE }));

	node.disk_free_bytes = 800;
	assert_false(plan_has_space(&node, &need));
	node.disk_free_bytes = 5000;
	node.free_bytes[STREAM_MEMORY] = 800;
	assert_false(plan_has_space(&node, &need));
}

static void a_node_that_refuses_memory_streams_only_rebuilds_them(void **)
{
	struct bench *b = bench_new(4, nullptr, "");
	struct plan_node *nodes = b->cluster.nodes;
	enum plan_obstacle why;
	for (int i = 0; i < 20; i++) bench_add(b, 1, 0x0e, 1 + i % 3, 100)->need.storage = STREAM_MEMORY;
	const struct plan_need *need = &b->streams[0].need;
	nodes[0].refuses_memory_streams = true;

	assert_int_equal(plan_choose(&b->cluster, need, (struct plan_choice) { .is_optional = true }, 4, &why), 0);
	assert_int_equal(why, OBSTACLE_MEMORY_REFUSED);
	assert_int_equal(plan_choose(&b->cluster, need, (struct plan_choice) {}, 3, &why), 0x0e);
	bench_settle(b);
	assert_int_equal(nodes[0].replica_count, 0);

	nodes[3].state = PLAN_ABSENT;
	bench_settle(b);
	assert_int_equal(nodes[0].replica_count, 20);
	mem_free(b);
}

static void a_node_of_unknown_zone_is_chosen_last(void **state)
{
	struct bench *b = bench_new(4, (const char *const[]) { "", "z:a", "z:b", "z:c" }, "z:");
	struct plan_node *nodes = b->cluster.nodes;
	const struct plan_choice any = { 0 };
	enum plan_obstacle why;
	(void)state;
	nodes[0].has_known_tags = false;
	nodes[3].replica_count = 50;
	plan_read_tags(&b->cluster);
	struct plan_need need = bench_need(b, "A", "");
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x0e);
	assert_int_equal(plan_choose(&b->cluster, &need, any, 4, &why), 0x0f);
	nodes[3].state = PLAN_DOWN;
	assert_int_equal(plan_choose(&b->cluster, &need, any, 3, &why), 0x07);
	mem_free(b);
}

/* ---- moves ---- */

static void leaders_become_even_with_the_fewest_moves(void **state)
{
	struct bench *b = bench_new(3, NULL, "");
	(void)state;
	bench_add(b, 200, 7, 0, 0);
	bench_add(b, 100, 7, 1, 0);
	assert_int_equal(bench_plan(b).action_count, b->options.leader_moves_max);
	bench_settle(b);
	for (int i = 0; i < 3; i++) assert_int_equal(b->cluster.nodes[i].leader_count, 100);
	assert_true(b->leader_moves == 100 && b->replica_moves == 0);
	mem_free(b);
}

static void small_replicas_share_a_move(void **state)
{
	static const struct {
		unsigned empty_count;
		uint64_t other_bytes;
		unsigned moved_count;
	} cases[] = { { 200, 0, 2 * MOVE_PARTS }, { 0, 99, 16 }, { 0, 800, 2 }, { 0, 5000, 2 }, { 1, 5000, 1 + 2 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bench *b = bench_new(4, NULL, "");
		b->options.small_bytes = 800;
		b->options.leader_moves_max = 0;
		b->cluster.nodes[0].is_drained = true;
		if (cases[i].empty_count) bench_add(b, cases[i].empty_count, 7, 1, 0);
		bench_add(b, 100, 7, 1, cases[i].other_bytes);
		const struct plan first = bench_plan(b);
		assert_int_equal(first.action_count, cases[i].moved_count);

		for (unsigned k = 0; k < first.action_count; k++) b->streams[first.actions[k].stream].placed = 0x0e;
		assert_int_equal(bench_plan(b).action_count, 0); /* while they are being copied */
		mem_free(b);
	}
}

static void many_moves_in_a_plan_do_not_overshoot(void **state)
{
	struct bench *b = bench_new(5, NULL, "");
	(void)state;
	b->options.small_bytes = 800;
	bench_add(b, 300, 7, 0, 0);
	assert_int_equal(bench_plan(b).copying_count, 2 * MOVE_PARTS);
	bench_settle(b);
	for (int i = 0; i < 5; i++) assert_int_equal(b->cluster.nodes[i].replica_count, 180);
	assert_int_equal(b->replica_moves, 2 * 180);
	mem_free(b);
}

static void small_held_or_recent_imbalances_stay(void **state)
{
	struct bench *b = bench_new(3, NULL, "");
	(void)state;
	bench_add(b, 3, 7, 0, 0);
	assert_int_equal(bench_plan(b).action_count, 0);
	bench_add(b, 9, 7, 0, 0);
	b->options.is_calm = false;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->options.is_calm = true;
	b->options.balances_leaders = false;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->options.balances_leaders = true;
	for (size_t i = 0; i < 10; i++) b->streams[i].is_held = true;
	bench_settle(b);
	assert_true(b->leader_moves == 2 && b->streams[10].leader != 0 && b->streams[11].leader != 0);
	mem_free(b);
}

static void a_new_node_gets_its_share_unless_another_is_down(void **state)
{
	struct bench *b = bench_new(5, NULL, "");
	(void)state;
	bench_add(b, 20, 7, 0, 100);
	b->cluster.nodes[4].state = PLAN_DOWN;
	b->options.balances_leaders = false;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->cluster.nodes[4].state = PLAN_READY;
	bench_settle(b);
	for (int i = 0; i < 5; i++) assert_int_equal(b->cluster.nodes[i].replica_count, 12);
	assert_int_equal(b->replica_moves, 24);
	mem_free(b);
}

static void moves_in_progress_count_and_a_stalled_one_returns(void **state)
{
	struct bench *b = bench_new(5, NULL, "");
	(void)state;
	bench_add(b, 20, 7, 0, 100);
	b->options.balances_leaders = false;
	for (size_t i = 0; i < 2; i++) b->streams[i].placed = 0x0b, b->streams[i].members = 0x0f;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->cluster.nodes[3].is_full = true;
	struct plan plan = bench_plan(b);
	assert_true(plan.action_count == 2 && plan.actions[0].reason == REASON_STALLED);
	assert_true(plan.actions[0].from == 3 && plan.actions[0].to == 2);
	mem_free(b);
}

static void only_streams_with_a_majority_are_rebuilt(void **state)
{
	struct bench *b = bench_new(4, NULL, "");
	(void)state;
	const struct plan_stream *three = bench_add(b, 1, 7, 1, 100), *two = bench_add(b, 1, 3, 1, 100);
	const struct plan_stream *only = bench_add(b, 1, 1, PLAN_NO_NODE, 100), *four = bench_add(b, 1, 15, 1, 100);
	b->cluster.nodes[0].state = PLAN_DOWN;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->cluster.nodes[0].state = PLAN_ABSENT;
	b->options.is_calm = false;
	bench_settle(b);
	assert_true(three->placed == 14 && three->problem.reason == REASON_NONE && b->last_reason == REASON_ABSENT);
	assert_true(two->placed == 3 && two->problem.obstacle == OBSTACLE_NO_LEADER);
	assert_true(only->placed == 1 && only->problem.obstacle == OBSTACLE_NO_LEADER);
	assert_true(four->placed == 15 && four->problem.obstacle == OBSTACLE_NODES && four->problem.node == 0);
	mem_free(b);
}

static void a_drain_overrides_holds_and_switches(void **state)
{
	struct bench *b = bench_new(4, NULL, "");
	(void)state;
	bench_add(b, 3, 7, 0, 100)->is_held = true;
	bench_add(b, 1, 1, 0, 100);
	const struct plan_stream *four = bench_add(b, 1, 15, 0, 100);
	b->options = (struct plan_options) { .replica_moves_max = 1, .leader_moves_max = 1 };
	b->cluster.nodes[0].is_drained = true;
	bench_settle(b);
	assert_true(b->cluster.nodes[0].replica_count == 1 && b->cluster.nodes[0].leader_count == 0);
	assert_int_equal(four->problem.reason, REASON_DRAINED);
	mem_free(b);
}

static void sole_replicas_avoid_an_unlisted_node_while_a_listed_one_is_left(void **state)
{
	struct bench *b = bench_new(4, NULL, "");
	struct plan_node *nodes = b->cluster.nodes;
	(void)state;
	nodes[3].is_unlisted = true;
	for (int i = 0; i < 3; i++) bench_add(b, 6, node_bit(i), i, 100);
	bench_settle(b);
	assert_int_equal(b->replica_moves, 0);

	nodes[0].is_drained = true;
	nodes[1].state = nodes[2].state = PLAN_UNREADY;
	assert_int_equal(bench_plan(b).action_count, 0);
	nodes[1].state = nodes[2].state = PLAN_READY;
	bench_settle(b);
	assert_true(nodes[0].replica_count == 0 && nodes[3].replica_count == 0);

	const struct plan_stream *replicated = bench_add(b, 1, 0x07, 1, 100);
	bench_settle(b);
	assert_true(replicated->placed == 0x0e && nodes[3].replica_count == 1);

	nodes[1].is_drained = nodes[2].is_drained = true;
	bench_settle(b);
	assert_int_equal(nodes[3].replica_count, 19);
	mem_free(b);
}

static void replicas_leave_a_shared_zone_and_the_machines_of_others(void **state)
{
	struct bench *b = bench_new(5, (const char *const[]) { "z:a", "z:a", "z:b", "z:c", "z:c dedicated:T" }, "z:");
	(void)state;
	const struct plan_stream *twice = bench_add(b, 1, 0x07, 0, 100), *stranger = bench_add(b, 1, 0x15, 0, 100);
	b->options.follows_tags = false;
	assert_int_equal(bench_plan(b).action_count, 0);
	b->options.follows_tags = true;
	bench_settle(b);
	assert_true(twice->placed == 0x0d && stranger->placed == 0x0d && b->replica_moves == 2);
	mem_free(b);
}

static void a_crowded_node_gives_replicas_and_gets_none_back(void **state)
{
	struct bench *b = bench_new(3, NULL, "");
	(void)state;
	bench_add(b, 9, 1, 0, 100000);
	bench_add(b, 9, 2, 1, 10);
	bench_add(b, 9, 4, 2, 10);
	bench_settle(b);
	assert_true(plan_fill(&b->cluster.nodes[0], 0) <= 700 && b->replica_moves <= 6);
	mem_free(b);
}

/* Random clusters: every plan ends, and leaves no zone with two replicas that it could have separated. */
static void every_cluster_comes_to_rest(void **state)
{
	static const char *const zones[] = { "z:a", "z:b", "z:c", "z:a", "z:b", "z:c", "z:a", "z:d" };
	uint64_t random = 1;
	(void)state;
#define BELOW(n) ((unsigned)((random = random * 6364136223846793005u + 1442695040888963407u) >> 33) % (n))
	for (unsigned seed = 0; seed < 300; seed++) {
		unsigned node_count = 3 + BELOW(6);
		struct bench *b = bench_new(node_count, zones, seed % 2 ? "z:" : "");
		for (unsigned i = 0; i < node_count; i++) b->other_bytes[i] = BELOW(700000);
		for (unsigned count = BELOW(40); count > 0; count--) {
			int leader = (int)BELOW(node_count);
			uint16_t placed = node_bit(leader);
			while (count % 3 && nodes_count(placed) < 3) placed |= node_bit((int)BELOW(node_count));
			bench_add(b, 1, placed, leader, BELOW(2) ? BELOW(40000) : 0);
		}
		b->cluster.nodes[BELOW(node_count)].is_drained = seed % 3 == 0;
		bench_settle(b);
		for (const struct plan_stream *s = b->streams; s < b->streams + b->count; s++)
			for (int i = 0; i < (int)node_count; i++)
				if (nodes_have(s->placed, i) &&
					(b->cluster.nodes[i].is_drained || b->cluster.nodes[i].zone & s->placed))
					assert_int_not_equal(s->problem.obstacle, OBSTACLE_NONE);
		mem_free(b);
	}
#undef BELOW
}

/* A letter is a node in that zone, a capital one is drained, and `-` has no zone. */
static struct bench *bench_of_zones(const char *zones)
{
	char texts[PLAN_NODES_MAX][4] = { { 0 } };
	const char *tags[PLAN_NODES_MAX] = { 0 };
	const unsigned count = (unsigned)strlen(zones);
	for (unsigned i = 0; i < count; i++) {
		if (zones[i] != '-') memcpy(texts[i], (const char[]) { 'z', ':', zones[i] }, 3);
		tags[i] = texts[i];
	}

	struct bench *b = bench_new(count, tags, "z:");
	for (unsigned i = 0; i < count; i++) b->cluster.nodes[i].is_drained = zones[i] >= 'A' && zones[i] <= 'Z';
	return b;
}

static void voters_are_spread_over_zones(void **state)
{
	static const struct {
		const char *zones, *voters;
		uint16_t absent;
	} cases[] = {
		{ "----", "vvv.", 0 },
		{ "-------", "v.vvvv.", 1 << 1 },
		{ "aaaaaa", "vvvvv.", 0 },
		{ "aaabbb", "vvvvv.", 0 },
		{ "aabc", "v.vv", 0 },
		{ "aab-", "v.vv", 0 },
		{ "aaabc", "v..vv", 0 },
		{ "aaa--", "vvvvv", 0 },
		{ "aaabb-", "vv.vvv", 0 },
		{ "--aabbc", "..vvvvv", 0 },
		{ "aaabcde", "v..vvvv", 0 },
		{ "Aaabbbccc", ".vvvv.v..", 0 },
		{ "aabbc", "v.v.v", 1 << 1 },
		{ "aaabbbc", "vvvvv..", 1 << 6 },
		{ "aaaaabbbbbccccc", "vv...vv...v....", 0 },
	};
	(void)state;
	for (size_t k = 0; k < COUNT_OF(cases); k++) {
		struct bench *b = bench_of_zones(cases[k].zones);
		char voters[PLAN_NODES_MAX + 1] = { 0 };
		for (int i = 0; cases[k].zones[i]; i++)
			if (nodes_have(cases[k].absent, i)) b->cluster.nodes[i].state = PLAN_ABSENT;
		const uint16_t chosen = plan_voters(&b->cluster);
		for (int i = 0; cases[k].zones[i]; i++) voters[i] = nodes_have(chosen, i) ? 'v' : '.';
		assert_string_equal(voters, cases[k].voters);
		mem_free(b);
	}
}

/* Tries all sizes of up to four zones, with the nodes of each zone in a row. */
static void with_three_zones_none_has_half_of_the_votes(void **state)
{
	(void)state;
	for (unsigned sizes = 0; sizes < 1 << 16; sizes++) {
		char zones[64] = { 0 };
		unsigned count = 0, zone_count = 0;
		for (unsigned zone = 0; zone < 4; zone++) {
			const unsigned size = sizes >> 4 * zone & 15;
			memset(zones + count, (int)('a' + zone), size);
			count += size;
			zone_count += size > 0;
		}
		if (count < 3 || count > PLAN_NODES_MAX) continue;

		struct bench *b = bench_of_zones(zones);
		const uint16_t voters = plan_voters(&b->cluster);
		unsigned votes[4] = { 0 }, most = 0;
		for (int i = 0; zones[i]; i++)
			if (nodes_have(voters, i) && ++votes[zones[i] - 'a'] > most) most++;
		assert_true(nodes_count(voters) == 3 || nodes_count(voters) == 5);
		assert_int_equal(2 * most < nodes_count(voters), zone_count >= 3);
		assert_int_equal(plan_critical_zone(&b->cluster, voters) == 0, zone_count >= 3);
		assert_int_equal(plan_zone_count(&b->cluster), zone_count);
		mem_free(b);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(tags_select_nodes),
		cmocka_unit_test(new_streams_follow_zones_space_and_reservations),
		cmocka_unit_test(memory_streams_need_the_disk_but_no_file_storage),
		cmocka_unit_test(a_node_that_refuses_memory_streams_only_rebuilds_them),
		cmocka_unit_test(a_node_of_unknown_zone_is_chosen_last),
		cmocka_unit_test(leaders_become_even_with_the_fewest_moves),
		cmocka_unit_test(small_replicas_share_a_move),
		cmocka_unit_test(many_moves_in_a_plan_do_not_overshoot),
		cmocka_unit_test(small_held_or_recent_imbalances_stay),
		cmocka_unit_test(a_new_node_gets_its_share_unless_another_is_down),
		cmocka_unit_test(moves_in_progress_count_and_a_stalled_one_returns),
		cmocka_unit_test(only_streams_with_a_majority_are_rebuilt),
		cmocka_unit_test(a_drain_overrides_holds_and_switches),
		cmocka_unit_test(sole_replicas_avoid_an_unlisted_node_while_a_listed_one_is_left),
		cmocka_unit_test(replicas_leave_a_shared_zone_and_the_machines_of_others),
		cmocka_unit_test(a_crowded_node_gives_replicas_and_gets_none_back),
		cmocka_unit_test(every_cluster_comes_to_rest),
		cmocka_unit_test(voters_are_spread_over_zones),
		cmocka_unit_test(with_three_zones_none_has_half_of_the_votes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
