/* SPDX-License-Identifier: Apache-2.0 */
/* The map of pending messages finds each one at any distance from the others, and returns the memory of its ring. */
#include "check.h"

#include "consumer_state.h"

enum { PENDING_COUNT = 6000 };

static void fill_and_empty(uint64_t stride, uint64_t removal_step)
{
	struct pending *all = mem_zalloc(PENDING_COUNT * sizeof *all);
	struct pending_map m;
	pending_map_init(&m, 1);
	for (uint64_t i = 0; i < PENDING_COUNT; i++) {
		all[i].sseq = 1 + i * stride;
		assert_null(pending_map_get(&m, all[i].sseq));
		pending_map_add(&m, &all[i]);
	}
	const size_t full_slot_count = m.slot_count;

	for (uint64_t i = 0; i < PENDING_COUNT; i++) {
		const struct pending *p = &all[i * removal_step % PENDING_COUNT];
		assert_int_equal(m.count, PENDING_COUNT - i);
		assert_ptr_equal(pending_map_get(&m, p->sseq), p);
		pending_map_remove(&m, p);
		assert_null(pending_map_get(&m, p->sseq));
	}
	assert_true(m.slot_count < full_slot_count / 100);
	pending_map_clear(&m);
	mem_free(all);
}

static void messages_are_found_at_any_stride_and_in_any_order(void **state)
{
	(void)state;
	static const uint64_t strides[] = { 1, 3, 16, 4096 }, removal_steps[] = { 1, 1009, PENDING_COUNT - 1 };
	for (size_t i = 0; i < COUNT_OF(strides); i++)
		for (size_t k = 0; k < COUNT_OF(removal_steps); k++) fill_and_empty(strides[i], removal_steps[k]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(messages_are_found_at_any_stride_and_in_any_order),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
