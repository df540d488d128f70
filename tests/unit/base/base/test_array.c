/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

struct point {
	int x, y;
};
struct points {
	ARRAY(struct point);
};

static void a_zeroed_array_is_empty(void **)
{
	struct points points = {};
	ARRAY_EACH (point, &points) fail();
	array_remove(&points, 0, 0);
	array_deinit(&points);
	assert_null(points.items);
}

static void items_keep_their_order(void **)
{
	ARRAY(int) numbers = {};
	for (int i = 1; i <= 5; i++) assert_int_equal(*array_push(&numbers, i), i);
	array_insert(&numbers, 0, 10);
	array_insert(&numbers, numbers.count, 11);
	assert_int_equal(*array_insert(&numbers, 2, 12), 12);
	array_remove(&numbers, 3, 3);

	const int expected[] = { 10, 1, 12, 5, 11 };
	size_t seen = 0;
	ARRAY_EACH (number, &numbers) assert_int_equal(*number, expected[seen++]);
	assert_int_equal(seen, COUNT_OF(expected));
	array_deinit(&numbers);
	assert_int_equal(numbers.count + numbers.capacity, 0);
}

static void an_added_item_is_zeroed_also_in_a_used_place(void **)
{
	struct points points = {};
	array_push(&points, (struct point) { .x = 1, .y = 2 });
	points.count = 0;

	const struct point *point = array_add(&points);
	assert_true(point == points.items && !point->x && !point->y);
	array_deinit(&points);
}

static void an_own_item_can_be_added_while_the_array_moves(void **)
{
	struct points points = {};
	array_push(&points, { .x = 7 });
	for (int i = 0; i < 500; i++) {
		array_push(&points, points.items[0]);
		array_insert(&points, 0, points.items[points.count - 1]);
	}

	ARRAY_EACH (point, &points) assert_int_equal(point->x, 7);
	assert_int_equal(points.count, 1001);
	assert_int_equal(points.capacity, 1024);
	array_deinit(&points);
}

static void reserved_room_is_filled_without_a_move(void **)
{
	ARRAY(const char *) names = {};
	array_reserve(&names, 100);
	const void *before = names.items;
	for (int i = 0; i < 100; i++) array_push(&names, "name");

	assert_ptr_equal(names.items, before);
	assert_int_equal(names.capacity, 100);
	array_deinit(&names);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_zeroed_array_is_empty),
		cmocka_unit_test(items_keep_their_order),
		cmocka_unit_test(an_added_item_is_zeroed_also_in_a_used_place),
		cmocka_unit_test(an_own_item_can_be_added_while_the_array_moves),
		cmocka_unit_test(reserved_room_is_filled_without_a_move),
	};
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
