/* SPDX-License-Identifier: Apache-2.0 */
/* Early acknowledgements: when a proposal is notified before it is durable, and when not. */
#include "fixture.h"

enum { PAYLOAD_BYTES = 100 };

struct early {
	struct proposal proposal;
	unsigned received_count;
	bool is_done;
};

static void early_received(struct proposal *p)
{
	struct early *e = CONTAINER_OF(p, struct early, proposal);
	assert_false(e->is_done);
	e->received_count++;
}

static void early_done(struct proposal *p) { CONTAINER_OF(p, struct early, proposal)->is_done = true; }

static void early_propose(struct fixture *f, struct replica *r, struct early *e)
{
	struct buf body = { 0 };
	*e = (struct early) { .proposal = { .done = early_done, .received = early_received } };
	r->seq = u64_max(r->seq, r->chain.seq) + 1;
	chain_body(&body, f->oracle.next_number++, r->seq, PAYLOAD_BYTES);
	assert_int_equal(group_propose(r->chain.group, &e->proposal, &body, LOG_ADMIT_GROWS), OK);
	log_turn_end(r->log);
	fixture_run(f, 20);
}

static void disks_hold(struct fixture *f, bool hold)
{
	for (unsigned i = 0; i < f->count; i++) mem_disk_hold(f->node[i].disk, hold);
}

static struct replica *group_open_with_held_disks(struct fixture *f, unsigned count, struct raft_options options)
{
	fixture_open_with(f, count, count, NULL, &options);
	struct replica *leader = fixture_elect(f);
	fixture_fill(f, leader, 1);
	fixture_run(f, 100);
	disks_hold(f, true);
	return leader;
}

static void group_release_disks_and_close(struct fixture *f, const struct early *last)
{
	disks_hold(f, false);
	fixture_run(f, 200);
	assert_true(last->is_done);
	fixture_close(f);
}

static void test_a_majority_in_memory_is_enough(void **state)
{
	(void)state;
	for (unsigned count = 1; count <= 5; count += 2) {
		struct fixture f;
		struct early e;
		struct replica *leader = group_open_with_held_disks(&f, count, (struct raft_options) { 0 });
		early_propose(&f, leader, &e);
		assert_int_equal(e.received_count, 1);
		assert_false(e.is_done);
		assert_int_equal(group_early_ack_index(leader->chain.group), e.proposal.index);
		assert_true(raft_has_early_acks(&leader->groups, e.proposal.proposed_ns));
		assert_false(raft_has_early_acks(&leader->groups, e.proposal.proposed_ns - 1));

		disks_hold(&f, false);
		fixture_run(&f, 200);
		assert_true(e.is_done && e.proposal.result == OK && e.received_count == 1);
		assert_int_equal(group_early_ack_index(leader->chain.group), 0);
		assert_false(raft_has_early_acks(&leader->groups, UINT64_MAX));
		fixture_close(&f);
	}
}

static void test_a_minority_is_not_enough(void **state)
{
	struct fixture f;
	struct early e;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 5, (struct raft_options) { 0 });
	for (unsigned i = 1; i <= 3; i++) f.cut[leader->index][(leader->index + i) % 5] = true;
	early_propose(&f, leader, &e);
	assert_int_equal(e.received_count, 0);

	memset(f.cut, 0, sizeof f.cut);
	disks_hold(&f, false);
	fixture_run(&f, 2000);
	group_release_disks_and_close(&f, &e);
}

static void test_a_follower_reports_only_entries_that_its_log_has_admitted(void **state)
{
	struct fixture f;
	struct early e;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 3, (struct raft_options) { 0 });
	for (unsigned i = 1; i <= 2; i++)
		mem_disk_admits(f.node[(leader->index + i) % 3].disk, ERR_NO_SPACE, ERR_NO_SPACE, OK);
	early_propose(&f, leader, &e);
	assert_int_equal(e.received_count, 0);

	for (unsigned i = 0; i < 3; i++) mem_disk_admits(f.node[i].disk, OK, OK, OK);
	disks_hold(&f, false);
	fixture_run(&f, 2000);
	group_release_disks_and_close(&f, &e);
}

static void test_replies_wait_beyond_the_limit_of_bytes(void **state)
{
	struct fixture f;
	struct early e[8];
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 1, (struct raft_options) { .early_bytes_max = 600 });
	for (size_t i = 0; i < COUNT_OF(e); i++) early_propose(&f, leader, &e[i]);

	const size_t fitting = 600 / e[0].proposal.bytes;
	assert_in_range(fitting, 1, COUNT_OF(e) - 1);
	for (size_t i = 0; i < COUNT_OF(e); i++) assert_int_equal(e[i].received_count, i < fitting);
	assert_int_equal(leader->diag.counter[COUNTER_early_acks_paused], 1);
	group_release_disks_and_close(&f, &e[COUNT_OF(e) - 1]);
}

static void test_replies_wait_beyond_the_limit_of_age_and_then_resume(void **state)
{
	struct fixture f;
	struct early first, soon, late, after;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 3, (struct raft_options) { .early_age_ms_max = 100 });
	early_propose(&f, leader, &first);
	early_propose(&f, leader, &soon);
	fixture_run(&f, 100);
	early_propose(&f, leader, &late);
	assert_true(first.received_count && soon.received_count && !late.received_count);

	disks_hold(&f, false);
	fixture_run(&f, 100);
	assert_true(late.is_done);
	disks_hold(&f, true);
	early_propose(&f, leader, &after);
	assert_int_equal(after.received_count, 1);
	group_release_disks_and_close(&f, &after);
}

static void test_no_reply_is_early_during_a_change_of_members(void **state)
{
	struct fixture f;
	struct early e;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 3, (struct raft_options) { 0 });
	fixture_begin_change(&f, leader, GROUP_DEMOTE, replica_id(&f.node[(leader->index + 1) % 3]));
	fixture_run(&f, 20);
	early_propose(&f, leader, &e);
	assert_int_equal(e.received_count, 0);
	group_release_disks_and_close(&f, &e);
}

static bool forbids_marks(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f;
	(void)from;
	(void)to;
	assert_int_not_equal(frame->kind, FRAME_RECEIVED);
	assert_false(frame->kind == FRAME_APPEND && frame->append.needs_received);
	return false;
}

static void test_synced_proposals_ask_for_no_receipt(void **state)
{
	struct fixture f;
	struct early e;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 3, (struct raft_options) { 0 });
	f.drop = forbids_marks;
	assert_int_equal(fixture_propose(&f, leader, NULL), OK);
	fixture_run(&f, 20);

	f.drop = NULL;
	early_propose(&f, leader, &e);
	assert_int_equal(e.received_count, 1);
	group_release_disks_and_close(&f, &e);
}

struct read {
	struct group_confirmation confirmation;
	bool is_done;
};

static void read_done(struct group_confirmation *c) { CONTAINER_OF(c, struct read, confirmation)->is_done = true; }

static void test_a_confirmation_can_wait_for_early_acknowledgements(void **state)
{
	(void)state;
	for (unsigned count = 1; count <= 3; count += 2) {
		struct fixture f;
		struct early e;
		struct read plain = { .confirmation.done = read_done }, including = plain;
		including.confirmation.includes_early_acks = true;
		struct replica *leader = group_open_with_held_disks(&f, count, (struct raft_options) { 0 });
		early_propose(&f, leader, &e);
		group_confirm(leader->chain.group, &plain.confirmation);
		group_confirm(leader->chain.group, &including.confirmation);
		fixture_run(&f, 400);
		assert_true(plain.is_done && !including.is_done);
		assert_int_equal(fixture_status(leader).last, e.proposal.index); /* no barrier */

		disks_hold(&f, false);
		fixture_run(&f, 100);
		assert_true(including.is_done && including.confirmation.result == OK);
		group_release_disks_and_close(&f, &e);
	}
}

static void test_a_report_of_entries_that_do_not_exist_is_dropped(void **state)
{
	struct fixture f;
	struct frame_out out = { 0 };
	struct early e;
	(void)state;
	struct replica *leader = group_open_with_held_disks(&f, 3, (struct raft_options) { 0 });
	const uint64_t follower = replica_id(&f.node[(leader->index + 1) % 3]);
	const struct group_status status = fixture_status(leader);
	frame_begin(&out, FRAME_RECEIVED, group_id(leader->chain.group), follower, replica_id(leader));
	frame_u64(&out, status.term);
	frame_u64(&out, status.last + 1);
	frame_end(&out);
	assert_int_equal(fixture_inject(&f, leader, follower, &out), OK);
	assert_int_equal(leader->diag.counter[COUNTER_raft_frames_alarmed], 1);

	fixture_isolate(&f, leader->index, true);
	early_propose(&f, leader, &e);
	assert_int_equal(e.received_count, 0);
	fixture_isolate(&f, leader->index, false);
	disks_hold(&f, false);
	fixture_run(&f, 2000);
	frame_out_deinit(&out);
	group_release_disks_and_close(&f, &e);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_majority_in_memory_is_enough),
		cmocka_unit_test(test_a_minority_is_not_enough),
		cmocka_unit_test(test_a_follower_reports_only_entries_that_its_log_has_admitted),
		cmocka_unit_test(test_replies_wait_beyond_the_limit_of_bytes),
		cmocka_unit_test(test_replies_wait_beyond_the_limit_of_age_and_then_resume),
		cmocka_unit_test(test_no_reply_is_early_during_a_change_of_members),
		cmocka_unit_test(test_synced_proposals_ask_for_no_receipt),
		cmocka_unit_test(test_a_confirmation_can_wait_for_early_acknowledgements),
		cmocka_unit_test(test_a_report_of_entries_that_do_not_exist_is_dropped),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
