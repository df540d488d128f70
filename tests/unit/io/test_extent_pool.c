/* SPDX-License-Identifier: Apache-2.0 */
/* Extents are usable with or without the worker, and an idle pool keeps none. */
#include "check.h"
#include "sim/sim.h"

#include "thebes/extent_pool.h"

static void use_and_return(struct extent_pool *s, uint8_t *extent)
{
	assert_int_equal((uintptr_t)extent % EXTENT_BYTES, 0);
	assert_true(slice_is_zero(slice_of(extent, EXTENT_BYTES)));
	memset(extent, 1, EXTENT_BYTES);
	extent_pool_put(s, extent);
}

static void pool_fills_after_the_first_use_and_empties_when_idle(void **state)
{
	struct sim *sim = sim_new(1);
	struct sim_node *node = sim_node_new(sim);
	struct extent_pool s;
	(void)state;
	sim_node_boot(node, NULL, NULL);
	extent_pool_init(&s, sim_node_io(node));
	sim_run_for(sim, SECONDS(1));
	assert_int_equal(s.ready_count, 0);
	for (unsigned burst = 1; burst <= 2 * EXTENT_POOL_MAX; burst++) {
		for (unsigned i = 0; i < burst; i++) use_and_return(&s, extent_pool_get(&s));
		assert_false(extent_pool_is_idle(&s));
		sim_run_for(sim, SECONDS(EXTENT_POOL_IDLE_S / 2));
		assert_true(extent_pool_is_idle(&s));
		assert_in_range(s.ready_count, 1, EXTENT_POOL_MAX);
		void *prepared = s.ready[s.ready_count - 1];
		assert_ptr_equal(extent_pool_get(&s), prepared);
		use_and_return(&s, prepared);
		sim_run_for(sim, SECONDS(EXTENT_POOL_IDLE_S / 2));
		assert_int_equal(s.ready_count, EXTENT_POOL_MAX);
		assert_in_range(s.returned_count, 1, EXTENT_POOL_MAX);
	}
	sim_run_for(sim, SECONDS(EXTENT_POOL_IDLE_S));
	use_and_return(&s, extent_pool_get(NULL));
	assert_int_equal(s.ready_count + s.returned_count, 0);
	extent_pool_deinit(&s);
	sim_free(sim);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(pool_fills_after_the_first_use_and_empties_when_idle),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
