/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "sim/sim.h"
#include "thebes/operation_runner.h"

enum { CALL_COUNT = 3 };

/* An operation that goes on after errors, on a node whose permits are all held. */
struct story {
	struct sim *sim;
	struct permit_pool pool;
	struct permit held[PERMITS_MAX];
	struct local_client client;
	struct operation_runner runner;
	struct operation op;
	struct operation_call call;
	unsigned refused_count;
	bool is_done;
};

static struct story *story_of(struct operation *op) { return CONTAINER_OF(op, struct story, op); }

static struct operation_call *story_next(struct operation *op)
{
	return story_of(op)->refused_count < CALL_COUNT ? &story_of(op)->call : NULL;
}

static void story_answer(struct operation *op, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	(void)call;
	(void)now_ns;
	assert_true(reply_is_error(answer, JS_INSUFFICIENT_RESOURCES));
	story_of(op)->refused_count++;
	json_decref(answer);
}

static json_t *story_result(struct operation *op) { return story_next(op) ? NULL : json_true(); }

static void story_done(struct operation_runner *r, json_t *result)
{
	(void)result;
	CONTAINER_OF(r, struct story, runner)->is_done = true;
}

static void holder_granted(struct permit *p) { fail_msg("permit %p has waited", (void *)p); }

static int setup(void **state)
{
	static const struct operation_ops ops = { .next = story_next, .answer = story_answer, .result = story_result };
	static const struct operation_runner_ops runner_ops = { .calls_max = 1, .done = story_done };
	struct story *s = *state = NEW(struct story);
	s->sim = sim_new(1);
	struct sim_node *node = sim_node_new(s->sim);
	sim_node_boot(node, NULL, NULL);
	struct io *io = sim_node_io(node);

	for (unsigned i = 0; i < PERMITS_MAX; i++) {
		s->held[i].granted = holder_granted;
		assert_true(permit_take(&s->held[i], &s->pool, io, i + 1));
	}
	s->op.ops = &ops;
	s->call.is_large = true;
	s->runner =
		(struct operation_runner) { .ops = &runner_ops, .io = io, .client = &s->client, .permits = &s->pool };
	operation_runner_start(&s->runner, &s->op);
	return 0;
}

static int teardown(void **state)
{
	struct story *s = *state;
	operation_runner_stop(&s->runner);
	for (unsigned i = 0; i < PERMITS_MAX; i++) permit_release(&s->held[i]);
	sim_free(s->sim);
	mem_free(s);
	return 0;
}

static void large_calls_are_refused_after_one_wait_for_a_permit(void **state)
{
	struct story *s = *state;
	sim_run_for(s->sim, SECONDS(29));
	assert_int_equal(s->refused_count, 0);
	sim_run_for(s->sim, SECONDS(2));
	assert_int_equal(s->refused_count, CALL_COUNT);
	assert_true(s->is_done);
}

static void a_stopped_operation_is_not_refused(void **state)
{
	struct story *s = *state;
	sim_run_for(s->sim, SECONDS(1));
	operation_runner_stop(&s->runner);
	sim_run_for(s->sim, SECONDS(60));
	assert_int_equal(s->refused_count, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(large_calls_are_refused_after_one_wait_for_a_permit, setup, teardown),
		cmocka_unit_test_setup_teardown(a_stopped_operation_is_not_refused, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
