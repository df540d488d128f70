/* SPDX-License-Identifier: Apache-2.0 */
/* Rates and means of series, their records, and the limit of memory. */
#include "check.h"

#include "series/series.h"
#include "thebes/history_file.h"
#include "thebes/json.h"

enum { START = 900000, WEEK_TICKS = 60480 }; /* START begins a step of each level */

static bool is_never(const void *arg, const struct history_key *key) { return arg == key; }

static struct history_series *sample(
	struct history_table *t, uint64_t stream, uint64_t tick, uint64_t stored, uint64_t lag)
{
	struct buf key = { 0 };
	history_key_append(&key, &(struct history_key) { .kind = HISTORY_STREAM, .group = stream });
	const struct history_sample s = { .tick = tick,
		.at_ns = SECONDS(10 * t->pass),
		.values = { [HISTORY_IN] = stored, [HISTORY_LAG] = lag, [HISTORY_LATENCY] = 1000 * lag } };
	history_table_record(t, buf_slice(&key), &s);
	struct history_series *series = map_get(&t->by_key, buf_slice(&key));
	buf_deinit(&key);
	return series;
}

static struct history_series *pass(struct history_table *t, uint64_t tick, uint64_t stored, uint64_t lag)
{
	struct history_series *series = sample(t, 1, tick, stored, lag);
	history_table_end_pass(t, tick, is_never, NULL);
	return series;
}

static void expect_minutes(const struct history_table *tables, size_t count, const char *part)
{
	struct history_sum sum;
	struct buf text = { 0 };
	json_t *range = json_pack("{s:i,s:i,s:i}", "level", 1, "first_step", START / 6, "last_tick", START + 11);
	assert_true(history_sum_init(&sum, range));
	for (size_t i = 0; i < count; i++)
		LIST_EACH (at, &tables[i].all)
			history_sum_add_recording(&sum, CONTAINER_OF(at, struct history_series, link)->recording, ~0U);
	history_sum_put_metrics(&text, &sum, HISTORY_STREAM);
	if (!strstr(buf_str(&text), part)) fail_msg("%s lacks %s", buf_str(&text), part);
	history_sum_deinit(&sum);
	buf_deinit(&text);
	json_decref(range);
}

static void figures_keep_three_digits(void **state)
{
	static const uint64_t cases[][2] = { { 0, 0 }, { 999, 999 }, { 1004, 1000 }, { 9996, 10000 },
		{ 1236000, 1240000 }, { UINT64_MAX, HISTORY_UNKNOWN } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal((uint64_t)metric_decode(metric_encode((double)cases[i][0])), cases[i][1]);
}

static void leaders_within_a_step_give_a_mean_and_partitions_a_sum(void **state)
{
	struct history_table nodes[3];
	(void)state;
	for (size_t i = 0; i < 3; i++) history_table_init(&nodes[i], 1, MIB);
	for (uint64_t i = 0; i < 4; i++) {
		(void)pass(&nodes[0], START - 1 + i, 5000 + 25 * i, 10);
		(void)pass(&nodes[1], START + 2 + i, 5075 + 25 * i, 30);
	}
	for (uint64_t i = 0; i < 7; i++) (void)pass(&nodes[2], START - 1 + i, 0, 7);
	expect_minutes(nodes, 2, "\"in_rate\":[2.5,null],\"out_rate\":[0,null],\"lag\":[20,null]");
	expect_minutes(nodes, 3, "\"lag\":[27,null]");
	expect_minutes(nodes, 3, "\"latency_ms\":[30,null],\"partitions\":[2,null]");
	for (size_t i = 0; i < 3; i++) history_table_deinit(&nodes[i]);
}

static void records_restore_more_than_a_week_with_a_clock_that_was_set_back(void **state)
{
	struct history_table live, loaded;
	struct buf file = { 0 }, again = { 0 };
	struct history_series *s = NULL;
	struct prng random;
	(void)state;
	prng_init(&random, 1);
	history_table_init(&live, 1, MIB);
	history_table_init(&loaded, 1, MIB);
	for (uint64_t i = 1, tick = START; i <= WEEK_TICKS + 1000; i++, tick++) {
		if (i == WEEK_TICKS + 503) tick -= 100;
		s = pass(&live, tick, 100 * i, prng_below(&random, 50));
		if (i >= WEEK_TICKS && i % 5 == 0) series_record_append(&file, s, i == WEEK_TICKS);
	}
	for (struct slice rest = buf_slice(&file), body; history_block_next(&rest, &body);)
		assert_true(series_record_load(&loaded, body));
	for (size_t i = 0; i < HISTORY_LEVELS; i++)
		assert_int_equal(s->recording->tracks[i].count, history_levels[i].step_count);
	buf_clear(&file);
	series_record_append(&file, s, true);
	series_record_append(&again, CONTAINER_OF(loaded.all.next, struct history_series, link), true);
	assert_true(slice_eq(buf_slice(&file), buf_slice(&again)));
	assert_in_range(history_table_bytes(&live), 1, 10 * KIB);
	buf_deinit(&file);
	buf_deinit(&again);
	history_table_deinit(&live);
	history_table_deinit(&loaded);
}

static void the_busiest_series_stay_within_the_limit_and_expire_after_a_week(void **state)
{
	struct history_table t;
	struct history_series *all[100];
	(void)state;
	history_table_init(&t, 1, 64 * KIB);
	for (uint64_t i = 0; i < 600; i++) {
		for (uint64_t k = 0; k < COUNT_OF(all); k++) all[k] = sample(&t, k, START + i, k * i * i, 0);
		history_table_end_pass(&t, START + i, is_never, NULL);
		assert_in_range(history_table_bytes(&t), 1, 64 * KIB);
	}
	assert_true(t.omitted_count > 50 && !all[10]->recording && all[99]->recording->tracks[1].count > 90);
	for (uint64_t i = 0; i < 6; i++) history_table_end_pass(&t, START + 600 + WEEK_TICKS, is_never, NULL);
	assert_int_equal(history_table_bytes(&t), 0);
	history_table_deinit(&t);
}

/* Brings the copy up to date, and returns the size of the transfer. */
static size_t copy_update(struct recording **copy, const struct recording *r)
{
	struct buf news = { 0 }, expected = { 0 }, found = { 0 };
	recording_encode_after(r, *copy ? (*copy)->tracks[0].last.step : 0, &news);
	assert_true(recording_decode(copy, buf_slice(&news)));
	recording_encode(r, &expected);
	recording_encode(*copy, &found);
	assert_true(slice_eq(buf_slice(&found), buf_slice(&expected)));

	const size_t bytes = news.n;
	buf_deinit(&news);
	buf_deinit(&expected);
	buf_deinit(&found);
	return bytes;
}

static void copy_gets_only_new_samples_unless_it_has_missed_some_or_the_clock_was_set_back(void **state)
{
	(void)state;
	static const struct {
		uint64_t first, count;
		bool is_whole;
	} runs[] = { { 0, 200, true }, { 200, 1, false }, { 201, 0, false }, { 250, 3, false }, { 253, 400, true },
		{ 600, 2, true }, { 602, 2, false } };
	struct recording *r = NEW(struct recording), *copy = NULL;
	for (size_t i = 0; i < COUNT_OF(runs); i++) {
		for (uint64_t tick = runs[i].first; tick < runs[i].first + runs[i].count; tick++)
			recording_add(r, &(struct track_point) { START + tick, { { 1, 0 } }, { (uint16_t)tick } });
		assert_int_equal(copy_update(&copy, r) > 50, runs[i].is_whole);
	}
	recording_free(copy);
	recording_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(figures_keep_three_digits),
		cmocka_unit_test(leaders_within_a_step_give_a_mean_and_partitions_a_sum),
		cmocka_unit_test(records_restore_more_than_a_week_with_a_clock_that_was_set_back),
		cmocka_unit_test(copy_gets_only_new_samples_unless_it_has_missed_some_or_the_clock_was_set_back),
		cmocka_unit_test(the_busiest_series_stay_within_the_limit_and_expire_after_a_week),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
