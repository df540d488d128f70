/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "sim/sim.h"
#include "thebes/permits.h"

enum { LOUD_OWNERS = PERMITS_MAX, EACH = 20, QUIET_OWNER = 99 };

struct work {
	struct permit permit;
	bool is_running;
};
struct story {
	struct sim *sim;
	struct io *io;
	struct permit_pool pool;
	struct work loud[LOUD_OWNERS * EACH], quiet;
};

static void work_granted(struct permit *s) { CONTAINER_OF(s, struct work, permit)->is_running = true; }

static void work_start(struct story *s, struct work *w, uint64_t owner)
{
	w->permit.granted = work_granted;
	w->is_running = permit_take(&w->permit, &s->pool, s->io, owner);
}

/* Ends the work that runs, and returns how much that was. */
static unsigned story_end_running(struct story *s)
{
	unsigned count = 0;
	for (struct work *w = s->loud; w < s->loud + COUNT_OF(s->loud); w++) {
		if (w->is_running) permit_release(&w->permit);
		count += w->is_running;
		w->is_running = false;
	}
	sim_run_for(s->sim, MILLIS(1));
	return count;
}

static int setup(void **state)
{
	struct story *s = *state = NEW(struct story);
	s->sim = sim_new(1);
	struct sim_node *node = sim_node_new(s->sim);
	sim_node_boot(node, NULL, NULL);
	s->io = sim_node_io(node);
	return 0;
}

static int teardown(void **state)
{
	struct story *s = *state;
	for (size_t i = 0; i < COUNT_OF(s->loud); i++) permit_release(&s->loud[i].permit);
	permit_release(&s->quiet.permit);
	sim_free(s->sim);
	mem_free(s);
	return 0;
}

static void one_owner_leaves_permits_to_the_others(void **state)
{
	struct story *s = *state;
	for (size_t i = 0; i < EACH; i++) work_start(s, &s->loud[i], 1);
	work_start(s, &s->quiet, QUIET_OWNER);
	assert_true(s->quiet.is_running);
	for (unsigned left = EACH; left; left -= PERMITS_OF_OWNER_MAX)
		assert_int_equal(story_end_running(s), PERMITS_OF_OWNER_MAX);
}

static void a_late_owner_waits_for_one_turn_of_each_other(void **state)
{
	struct story *s = *state;
	for (size_t i = 0; i < COUNT_OF(s->loud); i++) work_start(s, &s->loud[i], i % LOUD_OWNERS);
	work_start(s, &s->quiet, QUIET_OWNER);
	assert_false(s->quiet.is_running);
	assert_int_equal(story_end_running(s), PERMITS_MAX);
	assert_int_equal(story_end_running(s), PERMITS_MAX);
	assert_true(s->quiet.is_running);
}

static void a_permit_that_is_released_before_its_grant_passes_on(void **state)
{
	struct story *s = *state;
	struct work *cancelled = &s->loud[PERMITS_OF_OWNER_MAX], *next = cancelled + 1;
	for (size_t i = 0; i < EACH; i++) work_start(s, &s->loud[i], 1);
	permit_release(&s->loud[0].permit);
	permit_release(&cancelled->permit);
	sim_run_for(s->sim, MILLIS(1));
	assert_false(cancelled->is_running);
	assert_true(next->is_running);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(one_owner_leaves_permits_to_the_others, setup, teardown),
		cmocka_unit_test_setup_teardown(a_late_owner_waits_for_one_turn_of_each_other, setup, teardown),
		cmocka_unit_test_setup_teardown(a_permit_that_is_released_before_its_grant_passes_on, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
