/* SPDX-License-Identifier: Apache-2.0 */
/* What the PostgreSQL sink decides without a server: the statements and parameters of messages, and the causes of errors. */
#include "check.h"
#include "drivers/postgres_sink.h"

enum { HAS_ID = 1, IGNORES = 2, CHANGES = 4, TOMBSTONE = 8 };

struct row_case {
	const char *key;
	unsigned flags;
	const char *text;   /* the payload, or the key of a tombstone */
	int action;         /* -1: it is refused */
	const char *result; /* the two parameters, or the reason */
};

static void row_check(const struct row_case *c, const char *sql)
{
	struct postgres_column columns[] = {
		{ SLICE("id"), "id", "integer", .is_unique = true },
		{ SLICE("sum"), "sum", "numeric", .is_generated = true },
		{ SLICE("a\"b"), "\"a\"\"b\"", "text", .is_required = true },
		{ SLICE("j"), "j", "jsonb", .base = BASE_JSONB },
		{ SLICE("thebes_id"), "thebes_id", "text", .is_unique = true },
	};
	struct postgres_table table = { "s.t", columns, 4 + (c->flags & HAS_ID), .is_ordinary = true };
	struct postgres_planner planner;
	struct postgres_row row;
	struct buf result = { 0 }, header = { 0 };
	struct flow_msg msg = { .key = SLICE("f:1:2:0"), .is_tombstone = c->flags & TOMBSTONE };
	if (msg.is_tombstone) buf_printf(&header, "NATS/1.0\r\nThebes-Key: %s\r\n\r\n", c->text);
	msg.header = buf_slice(&header);
	msg.payload = slice_of_str(msg.is_tombstone ? "" : c->text);
	postgres_planner_init(&planner);
	planner.ignores_unknown = c->flags & IGNORES;
	planner.takes_changes = c->flags & CHANGES;
	planner.deletes_tombstones = true;
	postgres_table_sort(&table);
	const bool is_planned = postgres_table_set_key(&table, slice_of_str(c->key), &result) &&
				postgres_row_plan(&planner, &table, &msg, &row, &result);
	if (is_planned) buf_printf(&result, "%.*s %.*s", SLICE_FMT(row.new_values), SLICE_FMT(row.old_values));
	CHECK_BUF(&result, c->result);
	assert_int_equal(is_planned ? (int)row.statement->shape->action : -1, c->action);
	if (is_planned && sql) assert_string_equal(row.statement->steps[0], sql);
	postgres_planner_deinit(&planner);
	buf_deinit(&result);
	buf_deinit(&header);
}

static void a_statement_has_only_the_tables_own_names(void **state)
{
	(void)state;
	row_check(&(struct row_case) { "id", IGNORES, "{\"id\":1,\"a\\\"b\":\"'); --\",\"j\":2,\"x) --\":2,\"sum\":3}",
			  ACTION_UPSERT, "{\"a\\\"b\":\"'); --\",\"id\":1,\"j\":\"2\"} {}" },
		"INSERT INTO s.t AS t (\"a\"\"b\", id, j) OVERRIDING SYSTEM VALUE SELECT r.\"a\"\"b\", r.id, "
		"r.j::jsonb "
		"FROM "
		"pg_catalog.json_to_record($1::json) AS r(\"a\"\"b\" text, id integer, j text) ON CONFLICT (id) DO "
		"UPDATE "
		"SET \"a\"\"b\" = excluded.\"a\"\"b\", j = excluded.j");
}

static void a_message_has_an_action_and_parameters(void **state)
{
	static const struct row_case cases[] = {
		{ "", 0, " { \"id\" : 1.10 , \"j\" : [ \"]\\\"\" ] } ", ACTION_INSERT,
			"{\"id\":1.10,\"j\":\"[ \\\"]\\\\\\\"\\\" ]\"} {}" },
		{ "id", 0, "{\"id\":1,\"j\":null}", ACTION_MERGE, "{\"id\":1,\"j\":null} {}" },
		{ "", HAS_ID, "{\"id\":1,\"thebes_id\":\"x\"}", ACTION_INSERT_ONCE,
			"{\"id\":1,\"thebes_id\":\"f:1:2:0\"} {}" },
		{ "", 0, "{\"id\":1,\"x\\n\":2}", -1, "table s.t has no column x\\x0a" },
		{ "", IGNORES, "{\"x\":2}", -1, "the payload has no field for a column of table s.t" },
		{ "id,a\"b", 0, "{\"id\":1}", -1, "the payload has no field a\"b, which is part of the key" },
		{ "id,none", 0, "{\"id\":1}", -1, "table s.t has no column none" },
		{ "", 0, "[1]", -1, "the payload is not a JSON object" },
		{ "", 0, "", -1, "the payload is not a JSON object" },

		{ "id", TOMBSTONE, "7", ACTION_DELETE, "{} {\"id\":\"7\"}" },
		{ "id", TOMBSTONE, "[\"s\",\"t\",{\"id\":7}]", ACTION_DELETE, "{} {\"id\":7}" },
		{ "id,j", TOMBSTONE, "{\"id\":7}", -1,
			"the tombstone's key is not a JSON object with the columns of the key" },

		{ "id", CHANGES, "{\"op\":\"read\",\"new\":{\"id\":1,\"j\":null},\"json_nulls\":[\"j\"]}",
			ACTION_UPSERT, "{\"id\":1,\"j\":\"null\"} {}" },
		{ "", CHANGES, "{\"op\":\"insert\",\"new\":{\"j\":\"[1]\"},\"json_texts\":[\"j\"]}", ACTION_INSERT,
			"{\"j\":\"[1]\"} {}" },
		{ "id", CHANGES, "{\"op\":\"update\",\"new\":{\"id\":1},\"unchanged\":[\"j\"]}", ACTION_PATCH,
			"{\"id\":1} {}" },
		{ "id", CHANGES, "{\"op\":\"update\",\"new\":{\"id\":2},\"old\":{\"id\":1}}", ACTION_REKEY,
			"{\"id\":2} {\"id\":1}" },
		{ "", CHANGES, "{\"op\":\"update\",\"new\":{\"id\":2},\"old\":{\"id\":1}}", ACTION_REPLACE,
			"{\"id\":2} {\"id\":1}" },
		{ "id", CHANGES, "{\"op\":\"delete\",\"old\":{\"id\":1,\"j\":2}}", ACTION_DELETE, "{} {\"id\":1}" },
		{ "", CHANGES, "{\"op\":\"delete\",\"old\":{\"j\":null},\"old_json_nulls\":[\"j\"]}", ACTION_REMOVE,
			"{} {\"j\":\"null\"}" },
		{ "id,j", CHANGES, "{\"op\":\"delete\",\"old\":{\"id\":1}}", -1,
			"the old values of the change do not identify a row" },
		{ "id,j", CHANGES, "{\"op\":\"delete\",\"may_match_others\":true,\"old\":{\"id\":1}}", ACTION_REMOVE,
			"{} {\"id\":1}" },
		{ "id", CHANGES, "{\"op\":\"delete\",\"may_match_others\":true,\"old\":{}}", -1,
			"PostgreSQL has sent no old values of the row. " POSTGRES_FULL_ADVICE },
		{ "id", CHANGES, "{\"op\":\"update\",\"new\":{\"id\":null,\"j\":2},\"old\":{\"id\":null,\"j\":1}}",
			ACTION_REPLACE, "{\"id\":null,\"j\":\"2\"} {\"id\":null,\"j\":\"1\"}" },
		{ "id", CHANGES, "{\"op\":\"insert\",\"superseded\":true,\"new\":{\"id\":1},\"unchanged\":[\"j\"]}",
			ACTION_UPSERT, "{\"id\":1} {}" },
		{ "id", CHANGES | IGNORES, "{\"op\":\"insert\",\"new\":{\"id\":1},\"unchanged\":[\"other\"]}",
			ACTION_UPSERT, "{\"id\":1} {}" },
		{ "id", CHANGES, "{\"op\":\"update\",\"lsn\":\"0/1\",\"new\":{\"id\":null}}", -1,
			"PostgreSQL has sent no old values of the row, and its key has NULL. " POSTGRES_FULL_ADVICE },
		{ "id", CHANGES, "{\"op\":\"truncate\"}", ACTION_TRUNCATE, "{} {}" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) row_check(&cases[i], NULL);
}

static void a_tombstone_finds_a_key_with_null(void **state)
{
	(void)state;
	row_check(&(struct row_case) { "id,j", TOMBSTONE, "{\"id\":1,\"j\":null}", ACTION_DELETE,
			  "{} {\"id\":1,\"j\":null}" },
		"DELETE FROM ONLY s.t t USING pg_catalog.json_to_record($2::json) AS o(id integer, j text) "
		"WHERE t.id = o.id AND t.j IS NOT DISTINCT FROM NULL");
}

static void only_known_problems_make_a_flow_wait(void **state)
{
	static const struct {
		struct sink_error error;
		enum sink_cause cause;
	} cases[] = {
		{ { NULL, NULL, NULL, NULL }, CAUSE_DATABASE },
		{ { "FATAL", "XX000", NULL, NULL }, CAUSE_DATABASE },
		{ { "ERROR", "XX000", "get_val", NULL }, CAUSE_UNCERTAIN },
		{ { "ERROR", "XX001", "ReadBuffer_common", NULL }, CAUSE_DATABASE },
		{ { "ERROR", "53100", "mdextend", NULL }, CAUSE_DATABASE },
		{ { "ERROR", "53100", "exec_stmt_raise", "PL/pgSQL function f() line 1 at RAISE" }, CAUSE_UNCERTAIN },
		{ { "ERROR", "22P02", NULL, NULL }, CAUSE_ROW },
		{ { "ERROR", "2200H", "nextval_internal", NULL }, CAUSE_DATABASE },
		{ { "ERROR", "42P01", "parserOpenTable", "PL/pgSQL function f() line 1 at PERFORM" }, CAUSE_ACCESS },
		{ { "ERROR", "42P01", "parserOpenTable", "PL/pgSQL function f() line 1 at EXECUTE" }, CAUSE_UNCERTAIN },
		{ { "ERROR", "57014", "ProcessInterrupts", NULL }, CAUSE_TIME },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(sink_error_cause(&cases[i].error), cases[i].cause);
}

static void stamps_separate_repeats_from_new_changes(void **state)
{
	/* source, timeline, session, commit, LSN, row, sequence, output */
	static const struct stamp last = { 1, 1, 50, 60, 700, 3, 20, 0 };
	static const struct {
		struct stamp stamp;
		enum stamp_order order;
	} cases[] = {
		{ { 1, 1, 50, 55, 600, 9, 12, 0 }, STAMP_REPEAT }, /* from a backup */
		{ { 1, 1, 90, 60, 700, 3, 25, 0 }, STAMP_REPEAT }, /* read again */
		{ { 1, 1, 90, 60, 700, 3, 25, 1 }, STAMP_NEW },    /* its second output */
		{ { 1, 1, 90, 60, 700, 4, 12, 0 }, STAMP_NEW },    /* after a restore of Thebes */
		{ { 1, 1, 90, 95, 300, 1, 21, 0 }, STAMP_NEW },    /* after a restore of PostgreSQL */
		{ { 1, 1, 50, 59, 800, 1, 21, 0 }, STAMP_NEW },    /* a concurrent commit */
		{ { 1, 1, 50, 60, 700, 3, 21, 0 }, STAMP_NEW },    /* a second output of an earlier flow */
		{ { 2, 1, 90, 55, 600, 1, 21, 0 }, STAMP_NEW },    /* of another source */
		{ { 1, 1, 40, 45, 500, 1, 21, 0 }, STAMP_LATE },   /* resent by an earlier flow */
		{ { 1, 2, 90, 58, 650, 1, 21, 0 }, STAMP_LATE },   /* of a promoted server */
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct stamps stamps = { 1, { last } };
		assert_int_equal(stamps_add(&stamps, cases[i].stamp), cases[i].order);
	}
	struct stamps many = { 0 };
	for (uint64_t i = 0; i <= STAMPS_MAX; i++)
		assert_int_equal(stamps_add(&many, (struct stamp) { .source = i }), STAMP_NEW);
	assert_int_equal(stamps_add(&many, (struct stamp) { .source = 1 }), STAMP_REPEAT);
	assert_int_equal(stamps_add(&many, (struct stamp) { .source = 0 }), STAMP_NEW);
}

static void a_narrower_type_changes_only_the_values_that_it_cannot_hold(void **state)
{
	static const struct {
		const char *rounding, *fitting, *changed;
	} cases[] = {
		{ "fraction 2", "-1200.2500", "0.001" },
		{ "fraction 2", "1.234e+1", "1e-05" },
		{ "fraction 0", "2026-01-01 10:00:00+00", "2026-01-01 10:00:00.5+00" },
		{ "fraction 1", "{1.5,NULL,NaN}", "{1.5,1.25}" },
		{ "length 2", "\xc3\xa4\xc3\xb6", "ab " },
		{ "real 0", "0.1", "16777217" },
		{ "real 0", "-0", "1e+300" },
		{ "double 0", "0.30000000000000004", "9007199254740993" },
		{ "date 0", "2026-01-31 00:00:00+00", "2026-01-31 00:00:01" },
	};
	struct rounding rounding;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_true(rounding_parse(slice_of_str(cases[i].rounding), &rounding));
		assert_false(rounding_changes(rounding, slice_of_str(cases[i].fitting)));
		assert_true(rounding_changes(rounding, slice_of_str(cases[i].changed)));
	}
	assert_false(rounding_parse(SLICE("fraction"), &rounding));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(stamps_separate_repeats_from_new_changes),
		cmocka_unit_test(a_statement_has_only_the_tables_own_names),
		cmocka_unit_test(a_message_has_an_action_and_parameters),
		cmocka_unit_test(a_narrower_type_changes_only_the_values_that_it_cannot_hold),
		cmocka_unit_test(a_tombstone_finds_a_key_with_null),
		cmocka_unit_test(only_known_problems_make_a_flow_wait),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
