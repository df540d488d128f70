/* SPDX-License-Identifier: Apache-2.0 */
/* The array against a table with a place for each key. */
#include "check.h"

#include "thebes/io.h"
#include "thebes/sorted_array.h"

enum { KEYS = 300, STEPS = 3000 };

struct item {
	char key[8];
};

static struct slice item_key(const void *item) { return slice_of_str(((const struct item *)item)->key); }

static void array_check(const struct sorted_array *a, struct item *const *present)
{
	size_t at = 0;
	for (size_t i = 0; i < KEYS; i++) {
		if (!present[i]) continue;
		assert_int_equal(sorted_array_position(a, item_key, item_key(present[i])), at);
		assert_ptr_equal(a->items[at++], present[i]);
	}
	assert_int_equal(a->count, at);
}

static void keeps_the_last_item_of_each_key_in_order(void **state)
{
	struct item twins[KEYS][2], *present[KEYS] = { 0 };
	struct sorted_array a = { 0 };
	struct prng random;
	(void)state;
	prng_init(&random, 1);
	for (unsigned i = 0; i < 2 * KEYS; i++)
		(void)snprintf(twins[i / 2][i % 2].key, sizeof twins[0][0].key, "%03u", i / 2);

	for (unsigned step = 0; step < STEPS; step++) {
		const size_t key = prng_below(&random, KEYS);
		struct item *item = &twins[key][prng_below(&random, 2)];
		if (prng_chance(&random, 1, 2)) {
			sorted_array_put(&a, item_key, item);
			present[key] = item;
		} else {
			sorted_array_del(&a, item_key, item);
			if (present[key] == item) present[key] = NULL;
		}
		if (step % 50 == 0) array_check(&a, present);
	}

	struct map all;
	map_init(&all, 1, item_key);
	for (size_t i = 0; i < KEYS; i++)
		if (present[i]) (void)map_put(&all, present[i]);
	sorted_array_fill(&a, &all);
	array_check(&a, present);
	map_deinit(&all);
	sorted_array_deinit(&a);
}

static void finds_the_keys_with_a_prefix(void **state)
{
	static const struct {
		const char *prefix;
		size_t first, count;
	} cases[] = { { "", 0, 5 }, { "a", 0, 1 }, { "b", 1, 3 }, { "bb", 2, 2 }, { "ba", 0, 0 }, { "c", 4, 1 },
		{ "d", 0, 0 } };
	struct item items[] = { { "a" }, { "b" }, { "bb" }, { "bb\xff" }, { "c" } };
	struct sorted_array a = { 0 };
	(void)state;
	assert_int_equal(sorted_array_with_prefix(&a, item_key, SLICE("a")).count, 0);
	for (size_t i = 0; i < COUNT_OF(items); i++) sorted_array_put(&a, item_key, &items[i]);

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct sorted_array part = sorted_array_with_prefix(&a, item_key, slice_of_str(cases[i].prefix));
		assert_int_equal(part.count, cases[i].count);
		if (part.count) assert_ptr_equal(part.items[0], &items[cases[i].first]);
	}
	sorted_array_deinit(&a);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(keeps_the_last_item_of_each_key_in_order),
		cmocka_unit_test(finds_the_keys_with_a_prefix),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
