/* SPDX-License-Identifier: Apache-2.0 */
/* Sizes, durations and points in time as users type them. */
#include "check.h"

#include <stdlib.h>
#include <time.h>

#include "output.h"

#define HOURS(n) SECONDS((n)*3600)

static void sizes_have_decimal_and_binary_units(void **state)
{
	static const struct {
		const char *text;
		uint64_t bytes;
	} good[] = { { "0", 0 }, { "512", 512 }, { "7B", 7 }, { "2k", 2000 }, { "1KB", 1000 }, { "64KiB", 65536 },
		{ "1G", 1000000000 }, { "1gb", 1000000000 }, { "1Gi", GIB }, { "1.5 GiB", 3 * GIB / 2 },
		{ "2T", 2000000000000 }, { "18446744073709551615", UINT64_MAX } };
	static const char *const bad[] = { "", "G", "1X", "1GG", "1iB", "-1", "1.5", "1.G", "1,5G", "1.2.3G", "1 ",
		"99999999TiB" };
	uint64_t bytes;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(good); i++) {
		assert_true(value_parse_size(slice_of_str(good[i].text), &bytes));
		assert_int_equal(bytes, good[i].bytes);
	}
	for (size_t i = 0; i < COUNT_OF(bad); i++) assert_false(value_parse_size(slice_of_str(bad[i]), &bytes));
}

static void durations_have_days_and_weeks(void **state)
{
	static const struct {
		const char *text, *printed;
		uint64_t ns;
	} good[] = { { "0", "0s", 0 }, { "1500ms", "1.5s", MILLIS(1500) }, { "90m", "1h30m", SECONDS(5400) },
		{ "1d", "1d", HOURS(24) }, { "1.5d", "1d12h", HOURS(36) },
		{ "2w1d1s", "15d1s", HOURS(360) + SECONDS(1) } };
	static const char *const bad[] = { "", "d", "1", "1d2", "-1s", "-1d", "1d-1h", "1y", "1day", "20000w",
		"15000w15000w" };
	uint64_t ns;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(good); i++) {
		struct buf text = { 0 };
		assert_true(value_parse_duration(slice_of_str(good[i].text), &ns));
		assert_int_equal(ns, good[i].ns);
		value_print_duration(&text, ns);
		assert_string_equal(buf_str(&text), good[i].printed);
		buf_deinit(&text);
	}
	for (size_t i = 0; i < COUNT_OF(bad); i++) assert_false(value_parse_duration(slice_of_str(bad[i]), &ns));
}

static void times_without_an_offset_are_local(void **state)
{
	static const struct {
		const char *text;
		uint64_t ns;
	} good[] = { { "1d", HOURS(76) }, { "1970-01-02T00:00:00Z", HOURS(24) }, { "1970-01-02", HOURS(22) },
		{ "1970-01-02 03:00", HOURS(25) }, { "1970-01-02T03:00:05", HOURS(25) + SECONDS(5) } };
	static const char *const bad[] = { "", "17", "yesterday", "2026-02-30", "01/02/2026", "2026-01-01 25:00",
		"9999-01-01" };
	int64_t ns;
	(void)state;
	assert_int_equal(setenv("TZ", "EET-2", 1), 0);
	tzset();
	for (size_t i = 0; i < COUNT_OF(good); i++) {
		assert_true(value_parse_time(good[i].text, (int64_t)HOURS(100), &ns));
		assert_int_equal(ns, good[i].ns);
	}
	for (size_t i = 0; i < COUNT_OF(bad); i++) assert_false(value_parse_time(bad[i], 0, &ns));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(sizes_have_decimal_and_binary_units),
		cmocka_unit_test(durations_have_days_and_weeks), cmocka_unit_test(times_without_an_offset_are_local) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
