/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"
#include "thebes/base/varint.h"

#define NINE_FULL_BYTES "\xff\xff\xff\xff\xff\xff\xff\xff\xff"

static void numbers_have_the_encoding_of_go(void **state)
{
	(void)state;
	const struct {
		uint64_t value;
		struct slice bytes;
	} cases[] = {
		{ 0, SLICE("\x00") },
		{ 127, SLICE("\x7f") },
		{ 300, SLICE("\xac\x02") },
		{ UINT64_MAX, SLICE(NINE_FULL_BYTES "\x01") },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf b = { 0 };
		uvarint_append(&b, cases[i].value);
		assert_true(slice_eq(buf_slice(&b), cases[i].bytes));

		struct slice left = buf_slice(&b);
		uint64_t value;
		assert_int_equal(uvarint_take(&left, &value), OK);
		assert_int_equal(value, cases[i].value);
		assert_int_equal(left.n, 0);
		buf_deinit(&b);
	}
}

static void invalid_numbers_leave_the_input(void **state)
{
	(void)state;
	const struct {
		struct slice bytes;
		enum err result;
		bool can_truncate;
	} cases[] = {
		{ SLICE(""), ERR_AGAIN, false },
		{ SLICE(NINE_FULL_BYTES), ERR_AGAIN, false },
		{ SLICE(NINE_FULL_BYTES "\x02"), ERR_CORRUPT, true },
		{ SLICE(NINE_FULL_BYTES "\x80"), ERR_CORRUPT, false },
		{ SLICE(NINE_FULL_BYTES "\x80\x00"), ERR_CORRUPT, false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct slice left = cases[i].bytes;
		uint64_t value;
		assert_int_equal(uvarint_take(&left, &value), cases[i].result);
		assert_int_equal(left.n, cases[i].bytes.n);
		assert_int_equal(uvarint_take_truncating(&left, VARINT_BYTES_MAX, &value), cases[i].can_truncate);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(numbers_have_the_encoding_of_go),
		cmocka_unit_test(invalid_numbers_leave_the_input),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
