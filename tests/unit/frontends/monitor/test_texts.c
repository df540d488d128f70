/* SPDX-License-Identifier: Apache-2.0 */
/* The text format of Prometheus, and the pure parts of the doctor. */
#include "check.h"
#include "doctor/checkup.h"
#include "prometheus/text.h"

static void label_values_stay_text(void **state)
{
	(void)state;
	static const char *const cases[][2] = { { "", "m -1.5\n" }, { "a\"b\\", "m{l=\"a\\\"b\\\\\"} -1.5\n" },
		{ "\n\xc3\xbc\xff", "m{l=\"\\\\x0a\xc3\xbc\\\\xff\"} -1.5\n" },
		{ "\xc2\x9b\xe2\x82", "m{l=\"\\\\xc2\\\\x9b\\\\xe2\\\\x82\"} -1.5\n" } };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf labels = { 0 }, line = { 0 };
		prometheus_label(&labels, SLICE("l"), slice_of_str(cases[i][0]));
		prometheus_sample(&line, SLICE("m"), SLICE_NULL, buf_slice(&labels), -1.5);
		assert_string_equal(buf_str(&line), cases[i][1]);
		buf_deinit(&labels);
		buf_deinit(&line);
	}
}

static void buckets_are_cumulative_and_in_seconds(void **state)
{
	(void)state;
	static const char *const lines[] = { "h_bucket{le=\"0.000524288\"} 0\n", "h_bucket{le=\"0.001048576\"} 1\n",
		"h_bucket{le=\"0.002097152\"} 2\n", "h_bucket{le=\"17.179869184\"} 2\n", "h_bucket{le=\"+Inf\"} 3\n",
		"h_sum 60.002097152\n", "h_count 3\n" };
	struct histogram h = { 0 };
	struct buf text = { 0 };
	histogram_add(&h, (1 << 20) - 1);
	histogram_add(&h, (1 << 20) + 1);
	histogram_add(&h, SECONDS(60));
	prometheus_histogram(&text, SLICE("h"), SLICE_NULL, &h);
	for (size_t i = 0; i < COUNT_OF(lines); i++) assert_non_null(strstr(buf_str(&text), lines[i]));
	buf_deinit(&text);
}

static void addresses_have_a_reach(void **state)
{
	(void)state;
	static const struct {
		const char *host;
		enum reach reach;
	} cases[] = { { "127.0.0.2", REACH_MACHINE }, { "::1", REACH_MACHINE }, { "10.1.2.3", REACH_PRIVATE },
		{ "fd00::1", REACH_PRIVATE }, { "172.32.0.1", REACH_PUBLIC }, { "2001:db8::1", REACH_PUBLIC },
		{ "0.0.0.0", REACH_PUBLIC }, { "::", REACH_PUBLIC } };
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_int_equal(address_reach(cases[i].host), cases[i].reach);
}

static void durations_have_at_most_two_units(void **state)
{
	(void)state;
	static const struct {
		uint64_t ms;
		const char *text;
	} cases[] = { { 250, "250ms" }, { 61500, "1m1s" }, { 3601000, "1h" }, { 90061000, "1d1h" } };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf text = { 0 };
		finding_print_duration(&text, MILLIS(cases[i].ms));
		assert_string_equal(buf_str(&text), cases[i].text);
		buf_deinit(&text);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(label_values_stay_text),
		cmocka_unit_test(buckets_are_cumulative_and_in_seconds), cmocka_unit_test(addresses_have_a_reach),
		cmocka_unit_test(durations_have_at_most_two_units) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
