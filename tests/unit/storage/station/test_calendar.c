/* SPDX-License-Identifier: Apache-2.0 */
/* Patterns of schedules, and time zones. Python's zoneinfo gives the same times. */
#include "check.h"

#include "schedules/calendar.h"

/* A file of version 2 without changes, so that its rule decides. */
static bool zone_of_rule(struct time_zone *z, const char *rule)
{
	struct buf file = { 0 };
	for (int block = 0; block < 2; block++) {
		uint8_t head[44 + 6 + 1] = { 'T', 'Z', 'i', 'f', '2', [39] = 1, [43] = 1 };
		buf_append(&file, head, sizeof head);
	}
	buf_printf(&file, "\n%s\n", rule);
	bool is_valid = time_zone_parse(z, buf_slice(&file));
	for (size_t n = 0; n < file.n; n++)
		assert_false(time_zone_parse(&(struct time_zone) { 0 }, slice_first(buf_slice(&file), n)));
	buf_deinit(&file);
	return is_valid;
}

static void assert_times(const struct schedule_pattern *p, const char *rule, const char *times)
{
	struct time_zone z;
	struct buf got = { 0 };
	int64_t at_ns;
	assert_true(zone_of_rule(&z, rule));
	assert_int_equal(time_parse(slice_of(times, strcspn(times, " ")), &at_ns), OK);
	for (time_print(&got, at_ns); got.n < strlen(times); time_print(&got, at_ns)) {
		at_ns = schedule_pattern_next(p, &z, at_ns);
		buf_append_byte(&got, ' ');
	}
	assert_string_equal(buf_str(&got), times);
	buf_deinit(&got);
	time_zone_deinit(&z);
}

#define BERLIN "CET-1CEST,M3.5.0,M10.5.0/3"

static void patterns_fire_at_these_times(void **state)
{
	static const struct {
		const char *pattern, *rule, *times; /* the first time is the start */
	} cases[] = {
		{ "@every 90s", "", "2030-01-01T00:00:00.6Z 2030-01-01T00:01:31Z 2030-01-01T00:03:01Z" },
		{ "@weekly", "", "2030-01-01T00:00:00Z 2030-01-06T00:00:00Z 2030-01-13T00:00:00Z" },
		{ "50/5 59 23 31 DEC ?", "",
			"2030-01-01T00:00:00Z 2030-12-31T23:59:50Z 2030-12-31T23:59:55Z 2031-12-31T23:59:50Z" },
		{ "0 0 0 29 2 *", "", "2029-01-01T00:00:00Z 2032-02-29T00:00:00Z 2036-02-29T00:00:00Z" },
		{ "0 0 0 2 * fri", "", "2030-01-01T00:00:00Z 2030-01-02T00:00:00Z 2030-01-04T00:00:00Z" },
		{ "0 0 9-17/4,1 * * mon-tue", "",
			"2030-01-01T10:00:00Z 2030-01-01T13:00:00Z 2030-01-01T17:00:00Z 2030-01-07T01:00:00Z" },
		{ "0 30 2 * * *", BERLIN, "2030-03-30T00:00:00Z 2030-03-30T01:30:00Z 2030-04-01T00:30:00Z" },
		{ "0 30 2 * * *", BERLIN,
			"2030-10-26T12:00:00Z 2030-10-27T00:30:00Z 2030-10-27T01:30:00Z 2030-10-28T01:30:00Z" },
		{ "@daily", "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
			"2030-04-06T00:00:00Z 2030-04-06T13:00:00Z 2030-04-07T13:30:00Z" },
		{ "@daily", "EST5EDT,0/0,J365/25", "2030-12-30T12:00:00Z 2030-12-31T04:00:00Z 2031-01-01T04:00:00Z" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct schedule_pattern p;
		assert_true(schedule_pattern_parse(&p, slice_of_str(cases[i].pattern)));
		assert_times(&p, cases[i].rule, cases[i].times);
	}
}

static void crontabs_fire_at_these_times(void **state)
{
	static const struct {
		const char *pattern, *rule, *times; /* the first time is the start */
	} cases[] = {
		{ "*/20 9 * * SAT-sun", "",
			"2030-01-05T09:30:00Z 2030-01-05T09:40:00Z 2030-01-06T09:00:00Z 2030-01-06T09:20:00Z" },
		{ "0 0 * * 7", "", "2030-01-01T00:00:00Z 2030-01-06T00:00:00Z" },
		{ "0 0 2 * fri", "", "2030-01-01T00:00:00Z 2030-01-02T00:00:00Z 2030-01-04T00:00:00Z" },
		{ "0 0 */2 * fri", "", "2030-01-01T00:00:00Z 2030-01-11T00:00:00Z 2030-01-25T00:00:00Z" },
		{ "15,30 2 * * *", BERLIN, "2030-03-30T12:00:00Z 2030-03-31T01:00:00Z 2030-04-01T00:15:00Z" },
		{ "30 2 * * *", BERLIN, "2030-10-26T12:00:00Z 2030-10-27T00:30:00Z 2030-10-28T01:30:00Z" },
		{ "30 2 * * *", BERLIN, "2030-10-27T01:10:00Z 2030-10-28T01:30:00Z" },
		{ "@hourly", BERLIN, "2030-10-26T23:30:00Z 2030-10-27T00:00:00Z 2030-10-27T01:00:00Z" },
		{ "*/30 2 * * *", BERLIN, "2030-03-30T12:00:00Z 2030-04-01T00:00:00Z" },
		{ "@daily", "<-04>4<-03>,M9.1.6/24,M4.1.6/24",
			"2030-09-07T12:00:00Z 2030-09-08T04:00:00Z 2030-09-09T03:00:00Z" },
	};
	static const char *const invalid[] = { "", "* * * *", "* * * * * *", "@reboot", "@at 2030-01-01T00:00:00Z",
		"60 * * * *", "*/90 * * * *", "*/0 * * * *", "1,,2 * * * *", "1, * * * *", "*-5 * * * *",
		"* 22-2 * * *", "* * 0 * *", "* * L * *", "* * * 13 *", "* * * * 8", "* * * * mon#1" };
	struct schedule_pattern p;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_null(crontab_parse(&p, slice_of_str(cases[i].pattern)));
		assert_times(&p, cases[i].rule, cases[i].times);
	}
	for (size_t i = 0; i < COUNT_OF(invalid); i++)
		if (!crontab_parse(&p, slice_of_str(invalid[i]))) fail_msg("accepted: %s", invalid[i]);
}

static void invalid_texts_are_refused(void **state)
{
	static const char *const patterns[] = { "", "@at", "@every 1", "@often", "* * * * *", "* * * * * * *",
		"* * 24 * * *", "* * * 0 * *", "* * * * * 7", "5-4 * * * * *", "*/0 * * * * *", "1-2-3 * * * * *",
		", * * * * *", "jan * * * * *" };
	static const char *const rules[] = { "CET", "CET-1CEST", "CET-1CEST,M13.1.0,M1.1.0", "CET-25", "<+1-1" };
	static const char *const names[] = { "", "/etc/passwd", "../a", "a//b", "a b" };
	struct schedule_pattern p;
	struct time_zone z;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(patterns); i++)
		if (schedule_pattern_parse(&p, slice_of_str(patterns[i]))) fail_msg("accepted: %s", patterns[i]);
	for (size_t i = 0; i < COUNT_OF(rules); i++) assert_false(zone_of_rule(&z, rules[i]));
	for (size_t i = 0; i < COUNT_OF(names); i++) assert_false(time_zone_name_is_valid(slice_of_str(names[i])));
	assert_true(time_zone_name_is_valid(SLICE("America/Port-au-Prince")) &&
		    time_zone_name_is_valid(SLICE("Etc/GMT+5")));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(patterns_fire_at_these_times),
		cmocka_unit_test(crontabs_fire_at_these_times),
		cmocka_unit_test(invalid_texts_are_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
