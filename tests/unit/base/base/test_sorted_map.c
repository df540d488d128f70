/* SPDX-License-Identifier: Apache-2.0 */
/* A sorted map against an array, while it grows and shrinks by many pages. */
#include "check.h"

#include "thebes/base/sorted_map.h"

enum { KEYS = 3000 };

static uint64_t size_of_item(const void *item) { return (uintptr_t)item % 1000; }

static void compare(const struct sorted_map *m, bool *has, struct prng *random)
{
	uint64_t first = prng_next(random) % KEYS, last = prng_next(random) % KEYS, count = 0, all = 0;
	uint64_t sum = 0, total = 0;
	void *next = NULL;
	for (uint64_t key = KEYS; key-- > 0;) {
		if (has[key]) next = &has[key];
		all += has[key];
		count += has[key] && key >= first && key <= last;
		total += has[key] ? size_of_item(&has[key]) : 0;
		sum += has[key] && key >= first && key <= last ? size_of_item(&has[key]) : 0;
		assert_ptr_equal(sorted_map_get(m, key), has[key] ? &has[key] : NULL);
		assert_ptr_equal(sorted_map_next(m, key), next);
	}
	assert_int_equal(sorted_map_count_in(m, first, last), count);
	assert_int_equal(sorted_map_count_in(m, 0, UINT64_MAX), all);
	assert_int_equal(sorted_map_sum_in(m, first, last, size_of_item), sum);
	assert_int_equal(sorted_map_sum_in(m, 0, UINT64_MAX, size_of_item), total);
	assert_int_equal(m->count, all);
	assert_true(m->page_count <= all / 32 + 1);
}

static void agrees_with_an_array(void **state)
{
	static const unsigned put_percent[] = { 100, 50, 5, 90, 0 };
	struct sorted_map m = { 0 };
	struct prng random;
	bool has[KEYS] = { false };
	(void)state;
	prng_init(&random, 1);
	for (size_t phase = 0; phase < COUNT_OF(put_percent); phase++) {
		for (unsigned i = 0; i < 4 * KEYS; i++) {
			uint64_t key = phase == 0 ? i * 2 % KEYS : prng_next(&random) % KEYS;
			has[key] = prng_next(&random) % 100 < put_percent[phase];
			if (has[key])
				sorted_map_put(&m, key, &has[key]);
			else
				sorted_map_del(&m, key);
			if (i % 500 < 3) compare(&m, has, &random);
		}
	}
	sorted_map_deinit(&m);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(agrees_with_an_array) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
