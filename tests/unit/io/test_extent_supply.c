/* SPDX-License-Identifier: Apache-2.0 */
/* Extents are usable with or without the worker, and an idle supply keeps none. */
#include "check.h"
#include "sim/sim.h"

#include "thebes/extent_supply.h"

static void use_and_return(struct extent_supply *s, uint8_t *extent)
{
	assert_int_equal((uintptr_t)extent % EXTENT_BYTES, 0);
	assert_true(slice_is_zero(slice_of(extent, EXTENT_BYTES)));
	memset(extent, 1, EXTENT_BYTES);
	extent_supply_return(s, extent);
}

static void supply_fills_after_the_first_use_and_empties_when_idle(void **state)
{
	struct sim *sim = sim_new(1);
	struct sim_node *node = sim_node_new(sim);
	struct extent_supply s;
	(void)state;
	sim_node_boot(node, NULL, NULL);
	extent_supply_init(&s, sim_node_io(node));
	sim_run_for(sim, SECONDS(1));
	assert_int_equal(s.ready_count, 0);
	for (unsigned burst = 1; burst <= 2 * EXTENT_SUPPLY_MAX; burst++) {
		for (unsigned i = 0; i < burst; i++) use_and_return(&s, extent_supply_take(&s));
		assert_false(extent_supply_is_idle(&s));
		sim_run_for(sim, SECONDS(EXTENT_SUPPLY_IDLE_S / 2));
		assert_true(extent_supply_is_idle(&s));
		assert_in_range(s.ready_count, 1, EXTENT_SUPPLY_MAX);
		void *prepared = s.ready[s.ready_count - 1];
		assert_ptr_equal(extent_supply_take(&s), prepared);
		use_and_return(&s, prepared);
		sim_run_for(sim, SECONDS(EXTENT_SUPPLY_IDLE_S / 2));
		assert_int_equal(s.ready_count, EXTENT_SUPPLY_MAX);
		assert_in_range(s.returned_count, 1, EXTENT_SUPPLY_MAX);
	}
	sim_run_for(sim, SECONDS(EXTENT_SUPPLY_IDLE_S));
	use_and_return(&s, extent_supply_take(NULL));
	assert_int_equal(s.ready_count + s.returned_count, 0);
	extent_supply_deinit(&s);
	sim_free(sim);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(supply_fills_after_the_first_use_and_empties_when_idle),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
