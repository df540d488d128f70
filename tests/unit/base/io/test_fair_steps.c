/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "sim/sim.h"
#include "thebes/fair_steps.h"

enum { LOUD_COUNT = 50, SMALL_WORK = FAIR_STEP_WORK / 10 };

struct job {
	struct fair_step step;
	struct story *story;
	struct step_share *share;
	uint64_t work, debt; /* of each step */
	unsigned left_count;
};
struct story {
	struct sim *sim;
	struct io_turn_hook hook;
	struct fair_steps steps;
	struct step_share loud, quiet;
	struct job loud_jobs[LOUD_COUNT], quiet_job;
	uint64_t loud_work, turn_work, turn_work_max;
};

static void job_run(struct fair_step *step)
{
	struct job *j = CONTAINER_OF(step, struct job, step);
	step_share_spend(j->share, j->work);
	step_share_owe(j->share, j->debt);
	j->story->turn_work += j->work;
	if (j->share == &j->story->loud) j->story->loud_work += j->work;
	if (--j->left_count) fair_step_queue(j->share, step);
}

static void job_start(struct story *s, struct job *j, uint64_t work, unsigned count)
{
	*j = (struct job) { .step.run = job_run,
		.story = s,
		.share = j == &s->quiet_job ? &s->quiet : &s->loud,
		.work = work,
		.left_count = count };
	fair_step_queue(j->share, &j->step);
}

static void on_turn_end(struct io_turn_hook *h)
{
	struct story *s = CONTAINER_OF(h, struct story, hook);
	s->turn_work_max = u64_max(s->turn_work_max, s->turn_work);
	s->turn_work = 0;
}

static int setup(void **state)
{
	struct story *s = *state = NEW(struct story);
	s->sim = sim_new(1);
	struct sim_node *node = sim_node_new(s->sim);
	sim_node_boot(node, NULL, NULL);
	s->hook.turn_end = on_turn_end;
	io_turn_hook_add(sim_node_io(node), &s->hook);
	fair_steps_init(&s->steps, sim_node_io(node));
	step_share_init(&s->loud, &s->steps);
	step_share_init(&s->quiet, &s->steps);
	return 0;
}

static int teardown(void **state)
{
	struct story *s = *state;
	fair_steps_deinit(&s->steps);
	sim_free(s->sim);
	mem_free(s);
	return 0;
}

static void fifty_jobs_get_the_time_of_one_however_long_their_steps_are(void **state)
{
	struct story *s = *state;
	for (unsigned i = 0; i < LOUD_COUNT; i++) job_start(s, &s->loud_jobs[i], FAIR_STEP_WORK, 10);
	while (s->loud_work < MILLIS(100)) assert_true(sim_step(s->sim)); /* the idle share saves nothing up */
	s->loud_work = 0;
	job_start(s, &s->quiet_job, SMALL_WORK, 200);
	while (s->quiet_job.left_count) assert_true(sim_step(s->sim));
	assert_in_range(s->loud_work, MILLIS(18), MILLIS(22));
	sim_run_for(s->sim, SECONDS(10));
	for (unsigned i = 0; i < LOUD_COUNT; i++) assert_int_equal(s->loud_jobs[i].left_count, 0);
	assert_in_range(s->turn_work_max, FAIR_STEP_WORK, MILLIS(FAIR_SLICE_MS_MIN) + FAIR_STEP_WORK);
}

static void work_at_once_is_limited_for_all_callers_of_a_turn(void **state)
{
	struct story *s = *state;
	const uint64_t first = step_share_allowance(&s->loud);
	uint64_t sum = 0;
	for (unsigned i = 0; i < LOUD_COUNT; i++) {
		const uint64_t work = step_share_allowance(&s->loud);
		assert_true(work > 0);
		step_share_spend(&s->loud, work);
		sum += work;
	}
	assert_in_range(sum, first, MILLIS(2));
	sim_run_for(s->sim, MILLIS(1));
	assert_int_equal(step_share_allowance(&s->loud), first);
}

static void debt_blocks_only_the_steps_of_its_share_that_add_to_it(void **state)
{
	struct story *s = *state;
	struct job *purge = &s->loud_jobs[0], *scan = &s->loud_jobs[1], *cancelled = &s->loud_jobs[2];
	job_start(s, purge, SMALL_WORK, 10);
	job_start(s, scan, SMALL_WORK, 10);
	job_start(s, cancelled, SMALL_WORK, 10);
	job_start(s, &s->quiet_job, SMALL_WORK, 10);
	purge->debt = FAIR_DEBT_MAX / 2;
	purge->step.adds_debt = cancelled->step.adds_debt = s->quiet_job.step.adds_debt = true;
	sim_run_for(s->sim, SECONDS(1));
	assert_int_equal(purge->left_count, 8);
	assert_int_equal(scan->left_count + s->quiet_job.left_count, 0);
	fair_step_cancel(&cancelled->step);
	step_share_repay(&s->loud, purge->debt);
	sim_run_for(s->sim, SECONDS(1));
	assert_int_equal(purge->left_count, 7);
	assert_int_equal(cancelled->left_count, 9);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			fifty_jobs_get_the_time_of_one_however_long_their_steps_are, setup, teardown),
		cmocka_unit_test_setup_teardown(work_at_once_is_limited_for_all_callers_of_a_turn, setup, teardown),
		cmocka_unit_test_setup_teardown(
			debt_blocks_only_the_steps_of_its_share_that_add_to_it, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
