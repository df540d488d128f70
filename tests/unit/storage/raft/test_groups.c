/* SPDX-License-Identifier: Apache-2.0 */
/* Groups: life cycle, errors of the functions in raft.h, quiescing, early elections, a muted node, poison. */
#include "fixture.h"

static const struct raft_options sleepy = { .quiesce_heartbeats = 3 };

static bool all_asleep(struct fixture *f)
{
	for (unsigned i = 0; i < f->count; i++)
		if (f->node[i].up && !fixture_status(&f->node[i]).is_quiesced) return false;
	return true;
}

/* An idle group sends nothing, and no follower misses its leader. A proposal wakes it up. */
static void test_hibernation(void **state)
{
	struct fixture f;
	(void)state;
	fixture_open_with(&f, 3, 3, NULL, &sleepy);
	struct replica *l = fixture_elect(&f);
	fixture_fill(&f, l, 5);
	assert_true(fixture_until(&f, all_asleep, 5000));
	fixture_run(&f, 10); /* deliver everything in flight */
	uint64_t frames = f.frames, term = fixture_status(l).term;
	fixture_run(&f, 3600 * 1000);
	assert_int_equal(f.frames, frames);
	assert_int_equal(fixture_status(l).term, term);
	assert_true(all_asleep(&f));
	fixture_fill(&f, l, 1);
	assert_true(fixture_until(&f, fixture_all_applied, 1000));
	assert_int_equal(fixture_status(l).term, term);
	assert_true(fixture_until(&f, all_asleep, 5000));
	assert_string_equal(f.oracle.violation, "");
	fixture_close(&f);
}

/* Groups quiesce without any option: after some heartbeats, or at once if there is no other member. */
static void test_quiesce_by_default(void **state)
{
	static const struct {
		unsigned members, idle_ms_max;
	} cases[] = { { 3, 3000 }, { 1, 100 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct fixture f;
		fixture_open_with(&f, cases[i].members, cases[i].members, NULL, &(struct raft_options) { 0 });
		struct replica *l = fixture_elect(&f);
		for (unsigned round = 0; round < 2; round++) {
			fixture_fill(&f, l, 5);
			assert_true(fixture_until(&f, fixture_all_applied, 1000));
			assert_true(fixture_until(&f, all_asleep, cases[i].idle_ms_max));
		}
		fixture_close(&f);
	}
}

static bool is_led_by_another(struct fixture *f)
{
	struct replica *l = fixture_leader(f);
	return l && l->up && l->chain.leading;
}

/* The link to the leader's node is lost: another replica leads long before the election timeout, quiesced or not. */
static void fail_over(bool is_quiesced)
{
	struct fixture f;
	struct raft_options o = { .quiesce_heartbeats = is_quiesced ? 3 : 1000000, .election_ms = 3000 };
	fixture_open_with(&f, 3, 3, NULL, &o);
	struct replica *l = fixture_elect(&f);
	fixture_fill(&f, l, 5);
	if (is_quiesced)
		assert_true(fixture_until(&f, all_asleep, 5000));
	else
		assert_true(fixture_until(&f, fixture_all_applied, 1000));
	uint64_t id = replica_id(l);
	fixture_stop(&f, l->index);
	for (unsigned i = 0; i < 3; i++)
		if (f.node[i].up) raft_peer_down(&f.node[i].groups, id);
	assert_true(fixture_until(&f, is_led_by_another, 500));
	fixture_fill(&f, fixture_leader(&f), 3);
	assert_string_equal(f.oracle.violation, "");
	fixture_close(&f);
}
static void test_fail_over(void **state) { (void)state, fail_over(false); }
static void test_fail_over_asleep(void **state) { (void)state, fail_over(true); }

/* Returns the milliseconds from the loss of the leader until its successor has applied a proposal. The follower `behind`
 * has missed so many entries, unless it is the leader itself. */
static unsigned fail_over_ms(unsigned leader, unsigned behind, unsigned missed)
{
	struct fixture f;
	struct raft_options o = { .heartbeat_ms = 300, .election_ms = 2500, .tick_ms = 50, .recent_bytes_max = 2048 };
	fixture_open_with(&f, 3, 3, NULL, &o);
	struct replica *l = fixture_elect(&f);
	if (l->index != leader) fixture_change(&f, l, GROUP_TRANSFER, leader + 1);
	fixture_run(&f, 1000);
	l = fixture_elect(&f);
	assert_int_equal(l->index, leader);
	f.cut[leader][behind] = true;
	fixture_fill(&f, l, missed);
	fixture_run(&f, 20);
	fixture_stop(&f, leader);
	for (unsigned i = 0; i < 3; i++)
		if (f.node[i].up) raft_peer_down(&f.node[i].groups, leader + 1);
	struct asked *asked = NULL;
	unsigned ms = 0;
	for (; ms < 10000 && !(asked && asked->done); ms++) {
		if (!asked && is_led_by_another(&f))
			assert_int_equal(fixture_propose(&f, fixture_leader(&f), &asked), OK);
		fixture_run(&f, 1);
	}
	assert_string_equal(f.oracle.violation, "");
	fixture_close(&f);
	return ms;
}

/* The first turn takes 20 ms. No election waits for the turn of the lost leader or of a replica that lacks entries, and
 * the new leader does not wait for a heartbeat to send these entries. */
static void test_fail_over_takes_one_turn(void **state)
{
	static const unsigned missed[] = { 1, 50 }; /* within libraft's memory, and beyond */
	(void)state;
	for (unsigned leader = 0; leader < 3; leader++)
		for (unsigned behind = 0; behind < 3; behind++)
			for (size_t i = 0; i < COUNT_OF(missed); i++)
				assert_in_range(fail_over_ms(leader, behind, missed[i]), 20, 55);
}

/* One replica loses its link, the others still have the leader: it is not deposed. */
static void test_false_alarm(void **state)
{
	struct fixture f;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	struct replica *l = fixture_elect(&f), *other = &f.node[(l->index + 1) % 3];
	fixture_fill(&f, l, 5);
	uint64_t term = fixture_status(l).term;
	raft_peer_down(&other->groups, replica_id(l));
	fixture_run(&f, 300);
	raft_peer_up(&other->groups, replica_id(l));
	fixture_run(&f, 3000);
	assert_true(l->chain.leading);
	assert_int_equal(fixture_status(l).term, term);
	fixture_close(&f);
}

/* S22: a muted replica neither votes nor campaigns. */
static void test_mute(void **state)
{
	struct fixture f;
	(void)state;
	fixture_open_with(&f, 3, 3, NULL, &(struct raft_options) { .quiesce_heartbeats = 1000000, .mute = true });
	fixture_run(&f, 10000);
	assert_null(fixture_leader(&f));
	raft_unmute(&f.node[0].groups);
	fixture_run(&f, 5000);
	assert_null(fixture_leader(&f)); /* one of three */
	raft_unmute(&f.node[1].groups);
	fixture_fill(&f, fixture_elect(&f), 3);
	fixture_close(&f);
}

static void test_door(void **state)
{
	struct fixture f;
	struct group *g = NULL;
	struct chain other = { .oracle = NULL };
	(void)state;
	fixture_open(&f, 1, 1, NULL);
	struct raft_groups *r = &f.node[0].groups;
	(void)fixture_elect(&f);
	const struct group_member good[] = { { 1, GROUP_VOTER } }, twice[] = { { 1, GROUP_VOTER }, { 1, GROUP_VOTER } },
				  none[] = { { 1, GROUP_LEARNER } }, zero[] = { { 0, GROUP_VOTER } };
	assert_int_equal(group_make(r, 1, good, 1, &chain_ops, &other, &g), ERR_EXISTS);
	assert_int_equal(group_make(r, 2, twice, 2, &chain_ops, &other, &g), ERR_INVALID);
	assert_int_equal(group_make(r, 2, none, 1, &chain_ops, &other, &g), ERR_INVALID);
	assert_int_equal(group_make(r, 2, zero, 1, &chain_ops, &other, &g), ERR_INVALID);
	assert_int_equal(group_open(r, 2, &chain_ops, &other, &g), ERR_NOT_FOUND);
	assert_int_equal(group_open(r, 1, &chain_ops, &other, &g), ERR_EXISTS);
	assert_null(raft_group_find(r, 2));
	fixture_close(&f);
}

/* S11: an entry that crashed the process twice stops its group on this node alone. */
static void test_poison(void **state)
{
	struct fixture f;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	struct replica *l = fixture_elect(&f), *victim = &f.node[(l->index + 1) % 3];
	fixture_fill(&f, l, 5);
	struct raft_index_of poison = { 1, fixture_status(l).last + 2 };
	fixture_stop(&f, victim->index);
	f.options.poison = &poison;
	f.options.poison_count = 1;
	fixture_start(&f, victim->index);
	f.options.poison_count = 0;
	fixture_fill(&f, fixture_elect(&f), 6);
	fixture_run(&f, 500);
	struct group_status s = fixture_status(victim);
	assert_int_equal(s.state, GROUP_QUARANTINED);
	assert_int_equal(s.stuck_at, poison.index);
	assert_int_equal(victim->chain.index, poison.index - 1);
	assert_string_not_equal(group_problem(victim->chain.group), "");
	fixture_fill(&f, fixture_leader(&f), 3); /* the other replicas continue */
	assert_string_equal(f.oracle.violation, "");
	fixture_close(&f);
}

static void ignore_proposal(struct proposal *p) { (void)p; }

/* Proposes an entry that is too large for one read together with another one. */
static void propose_large(struct fixture *f, struct replica *r)
{
	static struct proposal p[4];
	static unsigned count;
	struct buf body = { 0 };
	r->seq = u64_max(r->seq, r->chain.seq) + 1;
	chain_body(&body, f->oracle.next_number++, r->seq, 700 * 1024);
	p[count % COUNT_OF(p)] = (struct proposal) { .done = ignore_proposal };
	assert_int_equal(group_propose(r->chain.group, &p[count++ % COUNT_OF(p)], &body, LOG_ADMIT_GROWS), OK);
	log_turn_end(r->log);
	fixture_run(f, 20);
}

/* libraft has to start again while it loads the end of the log, for instance because an install was committed. */
static void test_reopen_while_loading(void **state)
{
	struct fixture f;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	struct replica *l = fixture_elect(&f);
	fixture_fill(&f, l, 3);
	assert_true(fixture_until(&f, fixture_all_applied, 1000));
	struct group *g = l->chain.group;
	fixture_isolate(&f, l->index, true);
	for (unsigned i = 0; i < 3; i++) propose_large(&f, l); /* without a majority they stay unapplied */
	uint64_t last = fixture_status(l).last;
	assert_true(last >= fixture_status(l).applied + 3);
	mem_disk_hold(l->disk, true);
	for (unsigned i = 0; i < 2; i++) {
		instance_reopen(g);
		fixture_run(&f, 50);
		assert_true(lib_is_restarting(g));
	}
	mem_disk_hold(l->disk, false);
	fixture_run(&f, 100);
	assert_int_equal(g->state, GROUP_RUNNING);
	assert_true(lib_is_running(g));
	assert_int_equal(fixture_status(l).last, last);
	fixture_isolate(&f, l->index, false);
	fixture_fill(&f, fixture_elect(&f), 3);
	assert_true(fixture_until(&f, fixture_all_applied, 5000));
	assert_string_equal(f.oracle.violation, "");
	fixture_close(&f);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_hibernation),
		cmocka_unit_test(test_quiesce_by_default),
		cmocka_unit_test(test_fail_over),
		cmocka_unit_test(test_fail_over_asleep),
		cmocka_unit_test(test_fail_over_takes_one_turn),
		cmocka_unit_test(test_false_alarm),
		cmocka_unit_test(test_mute),
		cmocka_unit_test(test_door),
		cmocka_unit_test(test_poison),
		cmocka_unit_test(test_reopen_while_loading),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
