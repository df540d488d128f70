/* SPDX-License-Identifier: Apache-2.0 */
/* tests/e2e/expressions/test_query.py compares aggregates with SQLite. These are the edges, and the table. */
#include "check.h"
#include "thebes/aggregate.h"

#include <stdio.h>

#define TEXTS(...) ((const struct slice[]) { __VA_ARGS__ })

static struct aggregate *compiled(struct aggregate_spec spec)
{
	struct aggregate_error error;
	struct aggregate *a = aggregate_compile(&spec, &error);
	if (!a) fail_msg("%.*s: %s", SLICE_FMT(error.text), error.at.reason);
	return a;
}

static const char *row_append(struct aggregate *a, struct slice payload, uint64_t seq, struct buf *to)
{
	struct expr_input *in = expr_input_new();
	expr_input_set(in, SLICE("s"), SLICE("NATS/1.0\r\nN: 07\r\n\r\n"), payload);
	const char *problem = aggregate_row_make(a, in, &(struct aggregate_order) { .seq = seq }, to);
	expr_input_free(in);
	return problem;
}

static struct aggregate_row row_of(struct aggregate *a, struct slice bytes)
{
	struct aggregate_row row;
	assert_true(aggregate_row_take(a, &bytes, &row));
	assert_int_equal(bytes.n, 0);
	return row;
}

/* `payloads` has spaces between them. `expected` has the problems, and then the results. */
static void assert_results(struct aggregate_spec spec, const char *payloads, const char *expected)
{
	struct aggregate *a = compiled(spec);
	struct aggregate_table *t = aggregate_table_new(a, 1);
	struct buf bytes = { 0 }, out = { 0 };
	struct aggregate_row row;
	uint64_t seq = 0;
	for (struct slice rest = slice_of_str(payloads); rest.n; buf_clear(&bytes)) {
		struct slice payload = slice_first(rest, (size_t)slice_find(rest, ' '));
		rest = slice_from(rest, payload.n + 1);
		const char *problem = row_append(a, payload, seq++, &bytes);
		if (problem) {
			buf_append_str(&out, problem);
			continue;
		}
		row = row_of(a, buf_slice(&bytes));
		assert_int_equal(aggregate_table_fold(t, &row, INT64_MIN, 100), AGGREGATE_FOLDED);
		for (size_t n = 0; n < bytes.n; n++)
			assert_false(aggregate_row_take(a, &(struct slice) { bytes.p, n }, &row));
	}
	for (; aggregate_table_first(t, &row); aggregate_table_remove(t, row.time_ns, row.key))
		if (!aggregate_result(a, &row, &out)) buf_append_byte(&out, '-');
	assert_string_equal(buf_str(&out), expected);
	assert_int_equal(aggregate_table_usage(t).encoded_bytes + aggregate_table_usage(t).changed, 0);
	buf_deinit(&bytes);
	buf_deinit(&out);
	aggregate_table_free(t);
	aggregate_free(a);
}

static void aggregates_have_exact_values(void **state)
{
	static const char *const cases[][3] = { { "count(*)", "1 null x", "3" }, { "COUNT(payload)", "1 null {}", "2" },
		{ "sum(payload)", "0.1 0.2 null \"5\" true", "0.3" }, { "sum(payload)", "null", "null" },
		{ "sum(payload)", "1e35 1e-36 -1e35", "1e-36" }, { "sum(payload)", "-0.5 0.5 0e99 1e-99", "1e-99" },
		{ "sum(payload)", "1e300 1.5 -1e300", "1.5" }, { "sum(payload)", "1e308 1e308 1e-400", "2e308" },
		{ "sum(payload)", "1 -1e-50", "1" }, { "sum(payload)", "-1.5e-40 -1e-41", "-16e-41" },
		{ "avg(payload)", "1e40 0 0", "333333333333333333e22" }, { "avg(payload)", "1e-40 3e-40", "2e-40" },
		{ "stddev(payload)", "1 2 3 null \"4\"", "1" }, { "stddev(payload)", "5", "null" },
		{ "stddev(payload)", "0.1 0.1 0.10", "0" }, { "stddev(payload)", "0 -1", "0.707106781186548" },
		{ "stddev(payload)", "1712238412889623551 1712238412889623553 1712238412889623555", "2" },
		{ "stddev(payload)", "1e300 2e300 3e300", "1e300" },
		{ "stddev(payload)", "1e-301 2e-301 3e-301", "1e-301" },
		{ "count(DISTINCT payload)", "1 1.0 1e0 \"1\" null [1] [1] true", "4" },
		{ "count(DISTINCT payload) FILTER (WHERE payload > 1) * 10 + count(distinct payload)", "1 2 2", "12" },
		{ "max(payload) > min(payload)", "1 2", "true" }, { "CAST(avg(payload) AS INT)", "1 2", "2" },
		{ "sum(payload)", "9e35 9e35 -1", "1799999999999999999999999999999999999" },
		{ "sum(payload)", "-0.001 -1200", "-1200.001" }, { "sum(header.N)", "1 1", "14" },
		{ "avg(payload)", "1 2 null", "1.5" }, { "avg(payload)", "-2 0 0", "-0.666666666666666667" },
		{ "avg(payload)", "1e-36 0 0", "333333333333333333e-54" }, { "avg(payload)", "3 -1e-30 0", "1" },
		{ "min(payload)", "10 9.50 \"1\" [] null", "9.50" }, { "max(payload)", "10 \"a\" \"B\" true", "\"a\"" },
		{ "first(payload)", "null {\"a\":[1,{}],\"b\":\"\\n\"} 2", "{\"a\":[1,{}],\"b\":\"\\n\"}" },
		{ "last(payload)", "1 text null", "\"text\"" }, { "last(payload.last)", "{\"last\":false} x", "false" },
		{ "count(*) filter (where payload <> ')')", "1 ) 2", "2" },
		{ "round(100 * count(*) FILTER (WHERE payload > 1) / count(*), 1)", "1 2 3", "66.7" },
		{ "coalesce(sum(payload), 0) || ' sum('", "x", "\"0 sum(\"" } };
	char select[200], expected[200];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		(void)snprintf(select, sizeof select, "v = %s", cases[i][0]);
		(void)snprintf(expected, sizeof expected, "{\"v\":%s}", cases[i][2]);
		assert_results((struct aggregate_spec) { TEXTS(slice_of_str(select)), .select_count = 1 }, cases[i][1],
			expected);
	}
	assert_results((struct aggregate_spec) { TEXTS(SLICE("sum(payload)")), .select_count = 1 }, "1e309 1",
		"a number to add is too large: it is beyond the range of doubles{\"sum(payload)\":1}");
}

static void a_value_that_cannot_be_computed_refuses_its_message(void **state)
{
	char select[1100];
	(void)state;
	(void)snprintf(select, sizeof select, "v = min(-1%0999d)", 0);
	assert_results((struct aggregate_spec) { TEXTS(slice_of_str(select)), .select_count = 1 }, "1",
		"a number is too long");
	assert_results(
		(struct aggregate_spec) { TEXTS(SLICE("v = sum(coalesce(sqrt(payload), 0))")), .select_count = 1 },
		"4 -1 x", "sqrt() needs a number that is not negative{\"v\":2}");
	assert_results((struct aggregate_spec) { TEXTS(SLICE("v = count(*) FILTER (WHERE ln(payload) > 0)")),
			       .select_count = 1 },
		"0 2", "ln() needs a number above 0{\"v\":1}");
	assert_results((struct aggregate_spec) { TEXTS(SLICE("v = ln(sum(payload))"), SLICE("w = 1 + count(*)")),
			       .select_count = 2 },
		"0", "{\"v\":null,\"w\":2}");
}

static void equal_values_share_a_key(void **state)
{
	struct aggregate_spec spec = { TEXTS(SLICE("n = count(*)"), SLICE("\"a b\" = payload [1]")), 1,
		TEXTS(SLICE("payload[0]"), SLICE("payload[1]")), 1, .having = SLICE("payload.n > 1") };
	(void)state;
	assert_results(spec, "[1.0] [\"1\"] [1e0] [] [null] [{}]",
		"the value to group by is an array or an object{\"key\":1,\"n\":2}-{\"key\":null,\"n\":2}");
	spec.select_count = spec.group_by_count = 2;
	assert_results(spec, "[-0,\"a\"] [0,\"\\u0061\"]", "{\"key\":[0,\"a\"],\"n\":2,\"a b\":\"a\"}");
}

static void times_choose_windows(void **state)
{
	(void)state;
	assert_results((struct aggregate_spec) { TEXTS(SLICE("n = count(*)")), 1, .time = SLICE("payload"),
			       .window_ns = SECONDS(60) },
		"1700000040 1700000099.999 1700000040000 1700000040000000 17000000400e8 2023-11-14T23:14:00+01:00 -1 "
		"null",
		"the time of the message is NULL"
		"{\"window_start\":\"1969-12-31T23:59:00Z\",\"window_end\":\"1970-01-01T00:00:00Z\",\"n\":1}"
		"{\"window_start\":\"2023-11-14T22:14:00Z\",\"window_end\":\"2023-11-14T22:15:00Z\",\"n\":6}");
}

static void times_may_be_written_as_by_postgresql(void **state)
{
	(void)state;
	assert_results((struct aggregate_spec) { TEXTS(SLICE("n = count(*)")), 1,
			       .time = SLICE("replace(payload, '_', ' ')"), .window_ns = SECONDS(60) },
		"2026-03-01_00:00:30.123456+00 2026-03-01_00:00:59 2026-03-01 2026-03-01_05:30:00+05:30 infinity",
		"the time of the message is not a valid time, such as 2026-03-01T14:30:00Z or a number since 1970"
		"{\"window_start\":\"2026-03-01T00:00:00Z\",\"window_end\":\"2026-03-01T00:01:00Z\",\"n\":4}");
}

static void days_in_a_zone_have_23_to_25_hours(void **state)
{
	struct aggregate_spec spec = { TEXTS(SLICE("n = count(*)")), 1, .time = SLICE("payload"),
		.window_ns = SECONDS(86400), .time_zone = SLICE("Europe/Berlin") };
	struct aggregate_error error;
	(void)state;
	assert_results(spec,
		"2026-03-28T23:00:00Z 2026-03-29T21:59:59Z 2026-03-29T22:00:00Z "
		"2026-10-24T22:00:00Z 2026-10-25T22:59:59Z 2026-10-25T23:59:59 2026-10-25",
		"{\"window_start\":\"2026-03-29T00:00:00+01:00\",\"window_end\":\"2026-03-30T00:00:00+02:00\",\"n\":2}"
		"{\"window_start\":\"2026-03-30T00:00:00+02:00\",\"window_end\":\"2026-03-31T00:00:00+02:00\",\"n\":1}"
		"{\"window_start\":\"2026-10-25T00:00:00+02:00\",\"window_end\":\"2026-10-26T00:00:00+01:00\",\"n\":"
		"4}");

	spec.every_ns = SECONDS(3600);
	assert_null(aggregate_compile(&spec, &error));
	assert_non_null(strstr(error.at.reason, "whole days"));
	spec.time_zone = SLICE("Europe/Atlantis");
	assert_null(aggregate_compile(&spec, &error));
	assert_non_null(strstr(error.at.reason, "expected a time zone"));
}

static enum aggregate_folded number_fold(
	struct aggregate *a, struct aggregate_table *t, unsigned n, uint64_t entries_max)
{
	char text[U64_TEXT_MAX];
	struct buf bytes = { 0 };
	assert_null(row_append(a, slice_of(text, u64_text(text, n)), n, &bytes));
	const struct aggregate_row row = row_of(a, buf_slice(&bytes));
	const enum aggregate_folded folded = aggregate_table_fold(t, &row, INT64_MIN, entries_max);
	buf_deinit(&bytes);
	return folded;
}

static void distinct_values_are_charged_and_survive_a_copy(void **state)
{
	enum { VALUES = 5000 }; /* the set is split */
	struct aggregate *a =
		compiled((struct aggregate_spec) { TEXTS(SLICE("n = count(*)"), SLICE("d = count(DISTINCT payload)"),
							   SLICE("e = count(DISTINCT payload % 10)")),
			.select_count = 3 });
	struct aggregate_table *t = aggregate_table_new(a, 1), *copy = aggregate_table_new(a, 2);
	struct aggregate_row row;
	struct buf bytes = { 0 };
	(void)state;
	for (unsigned n = 0; n < VALUES; n++) assert_int_equal(number_fold(a, t, n, 1), AGGREGATE_FOLDED);
	assert_in_range(aggregate_table_usage(t).memory_bytes, 16 * VALUES, 64 * VALUES);

	for (aggregate_table_walk_start(t); aggregate_table_walk_next(t, &row); buf_clear(&bytes)) {
		aggregate_row_encode(&row, &bytes);
		row = row_of(a, buf_slice(&bytes));
		assert_true(aggregate_table_load(copy, &row));
	}
	assert_int_equal(aggregate_table_usage(copy).encoded_bytes, aggregate_table_usage(t).encoded_bytes);

	/* Without room for a key, known values are still counted. */
	for (unsigned n = 0; n < VALUES; n++) assert_int_equal(number_fold(a, copy, n, 0), AGGREGATE_FOLDED);
	assert_int_equal(number_fold(a, copy, VALUES, 0), AGGREGATE_FULL);
	assert_int_equal(number_fold(a, copy, VALUES, 1), AGGREGATE_FOLDED);
	assert_true(aggregate_table_first(copy, &row) && aggregate_result(a, &row, &bytes));
	assert_string_equal(buf_str(&bytes), "{\"n\":10001,\"d\":5001,\"e\":10}");

	aggregate_table_remove(copy, row.time_ns, row.key);
	assert_int_equal(aggregate_table_usage(copy).encoded_bytes, 0);
	assert_in_range(aggregate_table_usage(copy).memory_bytes, 0, 1024);
	buf_deinit(&bytes);
	aggregate_table_free(t);
	aggregate_table_free(copy);
	aggregate_free(a);
}

static void errors_name_their_place(void **state)
{
	static const char *const cases[][3] = { { "n = summ(payload.a)", "", "column 5: unknown function" },
		{ "é = sum(payload.a +)", "", "column 20: expected a value" },
		{ "n = sum(1", "", "column 10: expected )" }, { "n = sum(*)", "", "column 9: expected a value" },
		{ "n = sum(DISTINCT 1)", "", "column 9: only count takes DISTINCT" },
		{ "n = count(DISTINCT)", "", "column 19: expected a value" },
		{ "n = sum(max(1))", "", "column 9: an aggregate cannot" },
		{ "n = count(*) + subject", "", "column 16: expected a number" },
		{ "n = count(*) + payload.b", "", "column 16: a result has many messages" },
		{ "n = count(*) FILTER (1)", "", "column 21: write it like" },
		{ "count(*) AS n", "", "column 10: the name" },
		{ "key = count(*)", "", "column 1: the result has a field" }, { "", "", "select: expected a value" },
		{ "n = count(*)", "payload.m > 1", "having 'payload.m > 1': column 9: no select" },
		{ "n = count(*)", "count(*) > 1", "column 1: aggregates belong" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct aggregate_spec spec = { TEXTS(slice_of_str(cases[i][0])), 1, TEXTS(SLICE("payload.a")), 1,
			.having = slice_of_str(cases[i][1]) };
		struct aggregate_error error;
		struct buf text = { 0 };
		assert_null(aggregate_compile(&spec, &error));
		aggregate_error_print(&text, &error);
		if (!strstr(buf_str(&text), cases[i][2])) fail_msg("%s", buf_str(&text));
		buf_deinit(&text);
	}
}

/* Payloads are [key, second, value]. Windows of 5 s begin every 2 s. */
static struct aggregate *compiled_overlapping(void)
{
	return compiled((struct aggregate_spec) {
		TEXTS(SLICE("n = count(*)"), SLICE("sum(payload[2])"), SLICE("avg(payload[2])"),
			SLICE("min(payload[2])"), SLICE("max(payload[2])"), SLICE("first(payload[2])"),
			SLICE("last(payload[2])"), SLICE("stddev(payload[2])"), SLICE("sum(payload[2] * payload[2])")),
		9, TEXTS(SLICE("payload[0]")), 1, SLICE("payload[1]"), .window_ns = SECONDS(5),
		.every_ns = SECONDS(2) });
}

static void late_rows_and_keys_beyond_the_limit_change_nothing(void **state)
{
	struct aggregate *a = compiled_overlapping();
	struct aggregate_table *t = aggregate_table_new(a, 1);
	struct buf bytes = { 0 };
	(void)state;
	assert_null(row_append(a, SLICE("[1,4]"), 1, &bytes));
	struct aggregate_row row = row_of(a, buf_slice(&bytes));
	assert_int_equal(aggregate_table_fold(t, &row, SECONDS(9), 9), AGGREGATE_LATE);
	assert_int_equal(aggregate_table_fold(t, &row, 0, 2), AGGREGATE_FULL);
	assert_int_equal(aggregate_table_usage(t).entries, 0);
	assert_int_equal(aggregate_table_fold(t, &row, SECONDS(5), 2), AGGREGATE_FOLDED);
	assert_int_equal(aggregate_table_fold(t, &row, SECONDS(5), 1), AGGREGATE_FOLDED);
	row.time_ns++;
	assert_false(aggregate_table_load(t, &row));
	assert_int_equal(aggregate_table_usage(t).entries, 2);
	buf_deinit(&bytes);
	aggregate_table_free(t);
	aggregate_free(a);
}

enum { MODEL_ROWS = 200, MODEL_KEYS = 4, MODEL_SECONDS = 20 };
enum { ORDERED, SHUFFLED, REPLICA, MODEL_TABLES };
struct model {
	struct prng random;
	struct aggregate *a;
	struct aggregate_table *tables[MODEL_TABLES];
	struct buf rows[MODEL_ROWS];
	unsigned counts[MODEL_KEYS][MODEL_SECONDS];
};

static void model_fold(struct model *m, size_t table, size_t index)
{
	struct aggregate_row row = row_of(m->a, buf_slice(&m->rows[index]));
	assert_int_equal(aggregate_table_fold(m->tables[table], &row, INT64_MIN, UINT64_MAX), AGGREGATE_FOLDED);
}

/* Folds each new row into ORDERED, and gives it a random place. */
static void model_make_rows(struct model *m)
{
	for (size_t i = 0; i < MODEL_ROWS; i++) {
		int key = (int)prng_below(&m->random, MODEL_KEYS), second = (int)prng_below(&m->random, MODEL_SECONDS);
		int size = (int)prng_below(&m->random, 60), digits = (int)prng_below(&m->random, 2001) - 1000;
		size_t place = prng_below(&m->random, i + 1);
		struct buf payload = { 0 };
		buf_printf(&payload, "[%d,%d,", key, second);
		if (size % 5 == 0)
			buf_printf(&payload, "\"%*d\"]", size * 20, digits);
		else
			buf_printf(&payload, size % 5 == 1 ? "null,%d,%d]" : "%de%d]", digits, size - 30);
		m->counts[key][second]++;
		m->rows[i] = m->rows[place];
		m->rows[place] = (struct buf) { 0 };
		assert_null(row_append(m->a, buf_slice(&payload), i, &m->rows[place]));
		model_fold(m, ORDERED, place);
		buf_deinit(&payload);
	}
}

/* REPLICA gets a walk that begins late, and the changes from then on. */
static void model_fold_shuffled(struct model *m)
{
	const size_t walk_from = MODEL_ROWS - 30;
	struct aggregate_table **t = m->tables;
	struct aggregate_row row;
	for (size_t i = 0; i < MODEL_ROWS; i++) {
		model_fold(m, SHUFFLED, i);
		if (i == walk_from) aggregate_table_walk_start(t[SHUFFLED]);
		if (aggregate_table_walk_next(t[SHUFFLED], &row)) assert_true(aggregate_table_load(t[REPLICA], &row));
		if (i + 1 < MODEL_ROWS && !prng_chance(&m->random, 1, 10)) continue;
		while (aggregate_table_take_changed(t[SHUFFLED], &row))
			if (i >= walk_from) assert_true(aggregate_table_load(t[REPLICA], &row));
	}
	while (aggregate_table_walk_next(t[SHUFFLED], &row)) assert_true(aggregate_table_load(t[REPLICA], &row));
}

static bool model_agrees(struct model *m, int key, int start)
{
	struct aggregate_row ordered = { 0 }, row = { 0 };
	unsigned count = 0;
	for (int s = start < 0 ? 0 : start; s < start + 5 && s < MODEL_SECONDS; s++) count += m->counts[key][s];
	for (size_t i = 0; i < MODEL_TABLES; i++) {
		bool is_found =
			aggregate_table_find(m->tables[i], start * (int64_t)NS_PER_S, slice_of(&"0123"[key], 1), &row);
		if (i == ORDERED) ordered = row;
		if ((is_found ? row.accumulators.p[0] : 0u) != count ||
			!slice_eq(row.accumulators, ordered.accumulators))
			return false;
	}
	return true;
}

static void entries_depend_neither_on_order_nor_on_copies(void **state)
{
	(void)state;
	for (unsigned seed = 1; seed <= 20; seed++) {
		struct model m = { .a = compiled_overlapping() };
		prng_init(&m.random, seed);
		for (size_t i = 0; i < MODEL_TABLES; i++) m.tables[i] = aggregate_table_new(m.a, i);
		model_make_rows(&m);
		model_fold_shuffled(&m);
		for (int key = 0; key < MODEL_KEYS; key++)
			for (int start = -6; start <= MODEL_SECONDS; start += 2)
				if (!model_agrees(&m, key, start))
					fail_msg("seed %u, key %d, window %d", seed, key, start);
		for (size_t i = 0; i < MODEL_ROWS; i++) buf_deinit(&m.rows[i]);
		for (size_t i = 0; i < MODEL_TABLES; i++) aggregate_table_free(m.tables[i]);
		aggregate_free(m.a);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(aggregates_have_exact_values),
		cmocka_unit_test(a_value_that_cannot_be_computed_refuses_its_message),
		cmocka_unit_test(equal_values_share_a_key), cmocka_unit_test(times_choose_windows),
		cmocka_unit_test(times_may_be_written_as_by_postgresql),
		cmocka_unit_test(days_in_a_zone_have_23_to_25_hours),
		cmocka_unit_test(distinct_values_are_charged_and_survive_a_copy),
		cmocka_unit_test(errors_name_their_place),
		cmocka_unit_test(late_rows_and_keys_beyond_the_limit_change_nothing),
		cmocka_unit_test(entries_depend_neither_on_order_nor_on_copies) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
