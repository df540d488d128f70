/* SPDX-License-Identifier: Apache-2.0 */
/* Confirmations of the leader's term, and the frames that have no term. */
#include "fixture.h"

struct read {
	struct group_confirmation confirmation;
	bool is_done;
};

static void read_done(struct group_confirmation *c) { CONTAINER_OF(c, struct read, confirmation)->is_done = true; }

static void read_begin(struct read *r, struct replica *at)
{
	*r = (struct read) { .confirmation.done = read_done };
	group_confirm(at->chain.group, &r->confirmation);
}

static bool all_quiesced(struct fixture *f)
{
	for (unsigned i = 0; i < f->count; i++)
		if (!fixture_status(&f->node[i]).is_quiesced) return false;
	return true;
}

static void test_one_round_writes_nothing_and_wakes_nobody(void **state)
{
	struct fixture f;
	struct read reads[3];
	(void)state;
	fixture_open_with(&f, 3, 3, NULL, &(struct raft_options) { .quiesce_heartbeats = 3 });
	struct replica *l = fixture_elect(&f);
	assert_true(fixture_until(&f, all_quiesced, 5000));
	fixture_run(&f, 10);
	uint64_t frames = f.frames, last = fixture_status(l).last;
	for (size_t i = 0; i < COUNT_OF(reads); i++) read_begin(&reads[i], l);
	group_confirmation_cancel(&reads[1].confirmation);
	fixture_run(&f, 1000);
	assert_true(reads[0].is_done && !reads[1].is_done && reads[2].is_done);
	assert_int_equal(reads[0].confirmation.result, OK);
	assert_int_equal(f.frames, frames + 4);
	assert_int_equal(fixture_status(l).last, last);
	assert_true(all_quiesced(&f));
	fixture_close(&f);
}

static bool drops_all_but_rounds(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	unsigned old = f->count - 1;
	return (from == old || to == old) && frame->kind != FRAME_CONFIRM && frame->kind != FRAME_CONFIRM_RESULT;
}

static void test_a_replaced_leader_is_not_confirmed(void **state)
{
	struct fixture f;
	struct read r;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	(void)fixture_elect(&f);
	struct replica *old = &f.node[2];
	fixture_run(&f, 100);
	assert_true(fixture_status(old).leading || fixture_campaign(&f, 2));
	fixture_run(&f, 100);
	assert_true(fixture_until(&f, fixture_all_applied, 1000));
	f.drop = drops_all_but_rounds;
	assert_true(fixture_campaign(&f, 1));
	fixture_run(&f, 50);
	assert_true(fixture_status(old).leading && fixture_status(&f.node[1]).leading);
	read_begin(&r, old);
	fixture_run(&f, 20);
	assert_true(r.is_done && !fixture_status(old).leading);
	assert_int_equal(r.confirmation.result, ERR_NOT_LEADER);
	fixture_close(&f);
}

static bool drops_rounds(struct fixture *f, const struct frame *frame, unsigned from, unsigned to)
{
	(void)f, (void)from, (void)to;
	return frame->kind == FRAME_CONFIRM;
}

static void test_a_commit_counts_as_a_round(void **state)
{
	struct fixture f;
	struct read r;
	struct asked *earlier;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	struct replica *l = fixture_elect(&f);
	f.drop = drops_rounds;
	assert_int_equal(fixture_propose(&f, l, &earlier), OK);
	read_begin(&r, l);
	while (!earlier->done) fixture_run(&f, 1);
	assert_false(r.is_done);
	fixture_fill(&f, l, 1);
	assert_true(r.is_done);
	assert_int_equal(r.confirmation.result, OK);
	fixture_close(&f);
}

static bool is_never_connected(void *arg, uint64_t peer)
{
	(void)arg, (void)peer;
	return false;
}

static void test_a_barrier_replaces_a_round_that_reaches_nobody(void **state)
{
	struct fixture f;
	struct read r;
	(void)state;
	fixture_open(&f, 3, 3, NULL);
	struct replica *l = fixture_elect(&f);
	uint64_t last = fixture_status(l).last;
	l->groups.links.is_connected = is_never_connected;
	read_begin(&r, l);
	fixture_run(&f, 50);
	assert_true(r.is_done);
	assert_int_equal(r.confirmation.result, OK);
	assert_int_equal(fixture_status(l).last, last + 1);
	fixture_close(&f);
}

static enum err fields_decode(enum frame_kind kind, uint64_t group, const uint64_t *fields, size_t count)
{
	struct frame_out o = { 0 };
	struct frame f;
	const char *why;
	frame_begin(&o, kind, group, 1, 2);
	for (size_t i = 0; i < count; i++) frame_u64(&o, fields[i]);
	frame_end(&o);
	enum err e = frame_decode(o.parts[0], &f, &why);
	frame_out_deinit(&o);
	return e;
}

static void test_frames_without_a_term(void **state)
{
	static const struct {
		enum frame_kind kind;
		enum err result;
		uint64_t group, count, fields[4];
	} cases[] = {
		{ FRAME_CONFIRM, OK, 0, 3, { 9, 7, 2 } },
		{ FRAME_CONFIRM, ERR_DENIED, 0, 2, { 9, 7 } },
		{ FRAME_CONFIRM_RESULT, ERR_DENIED, 7, 3, { 9, 7, 2 } },
		{ FRAME_FETCH, OK, 7, 4, { 9, 100, 0, 50 } },
		{ FRAME_FETCH, ERR_DENIED, 7, 4, { 9, 100, 3, 50 } },
		{ FRAME_FETCH, ERR_DENIED, 7, 4, { 9, 0, 3, UINT64_MAX } },
		{ FRAME_FETCH_RESULT, OK, 7, 4, { 9, 50, FRAME_FETCHED_WHOLE, 1 } },
		{ FRAME_FETCH_RESULT, ERR_DENIED, 7, 4, { 9, 50, FRAME_FETCHED_NOTHING, 1 } },
		{ FRAME_FETCH_RESULT, ERR_DENIED, 7, 3, { 9, 50, 0 } },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(
			fields_decode(cases[i].kind, cases[i].group, cases[i].fields, cases[i].count), cases[i].result);
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_one_round_writes_nothing_and_wakes_nobody),
		cmocka_unit_test(test_a_replaced_leader_is_not_confirmed),
		cmocka_unit_test(test_a_commit_counts_as_a_round),
		cmocka_unit_test(test_a_barrier_replaces_a_round_that_reaches_nobody),
		cmocka_unit_test(test_frames_without_a_term),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
