/* SPDX-License-Identifier: Apache-2.0 */
/* tests/e2e/expressions compares generated expressions with SQLite. These are the cases that it cannot decide. */
#include "check.h"
#include "thebes/expr.h"

#define HEADER "NATS/1.0\r\nType: new\r\nCount: 007\r\nRetry: True\r\nType: second\r\n\r\n"
#define PAYLOAD                                                                                                        \
	"{\"id\":1712238412889623553,\"total\":100.50,\"name\":\"Zo\\u00eb\",\"none\":null,\"paid\":true,\"n\":\"5\"," \
	"\"a b\":1,\"tags\":[\"x\",\"y\"],\"empty\":[],\"customer\":{\"country\":\"DE\"},"                             \
	"\"items\":[{\"n\":1,\"sizes\":[1,2]},{\"n\":3,\"sizes\":[3]}]}"

static struct expr *compiled(const char *text, enum expr_use use)
{
	struct expr_error error;
	struct expr *x = expr_compile(slice_of_str(text), use, &error);
	if (!x) fail_msg("%s: column %u: %s", text, error.column, error.reason);
	return x;
}

static enum expr_truth truth_of(const struct expr *x, struct expr_input *in)
{
	enum expr_truth truth;
	assert_null(expr_test(x, in, &truth));
	return truth;
}

static void values_are_as_documented(void **state)
{
	static const char *const cases[][2] = { { "payload.id = 1712238412889623553", "true" },
		{ "payload.id = 1712238412889623552", "false" }, { "payload.id + 1", "1712238412889623554" },
		{ "payload.total", "100.50" }, { "payload.total = 1.005e2", "true" }, { "0.1 + 0.2", "0.3" },
		{ "7 / 2", "3.5" }, { "2 / 3", "0.666666666666666667" }, { "1 / 0", "NULL" }, { "-7 % 3", "-1" },
		{ "5.5 % 2", "1.5" }, { "1 - 2 * 3", "-5" }, { "- payload.total", "-100.5" }, { "1e30 * 10", "1e31" },
		{ "1e-30 / 4", "25e-32" }, { "1e-3 * 1", "0.001" }, { "1e40 + 1", "1e40" },
		{ "1e9000 * 1e9000", "FAILS" }, { "payload.id * payload.id * payload.id", "5019872744432512e39" },
		{ "round(2.5)", "3" }, { "round(-2.345, 2)", "-2.35" }, { "round(1250, -2)", "1300" },
		{ "round(0.05)", "0" }, { "floor(-0.001)", "-1" }, { "ceil(0.001)", "1" }, { "abs(-1.50)", "1.50" },
		{ "payload.n > 1", "NULL" }, { "number(payload.n) > 1", "true" }, { "payload.paid", "true" },
		{ "payload.paid = 1", "NULL" }, { "payload.paid = TRUE", "true" },
		{ "payload.customer = 'DE'", "NULL" }, { "payload.customer", "NULL" }, { "payload.name.x", "NULL" },
		{ "payload['a b'] + payload.\"a b\"", "2" }, { "payload.tags[-1]", "y" }, { "payload.tags[2]", "NULL" },
		{ "payload.none IS NULL AND exists(payload.none) AND NOT exists(payload.other)", "true" },
		{ "(payload.other > 1) IS NOT TRUE", "true" }, { "header['Type']", "new" }, { "header.type", "NULL" },
		{ "header['Count'] = 7", "true" }, { "header['Count'] = '7'", "false" }, { "header.Count + 1", "8" },
		{ "header['Type'] > 1", "NULL" }, { "header['Retry'] AND header['Retry'] = TRUE", "true" },
		{ "number('-007.5')", "-7.5" }, { "number('+1')", "1" }, { "number('--1')", "NULL" },
		{ "token(subject, 2) || '-' || token(subject, -1)", "eu-42" }, { "token(subject, 3) > 5", "true" },
		{ "token(subject, 4)", "NULL" }, { "matches(subject, 'orders.*.>')", "true" },
		{ "'y' = ANY(payload.tags)", "true" }, { "'y' = ALL(payload.tags)", "false" },
		{ "1 = ANY(payload.tags)", "NULL" }, { "1 = ANY(payload.empty)", "false" },
		{ "1 = ALL(payload.empty)", "true" }, { "1 = ANY(payload.other)", "NULL" },
		{ "ALL(i IN payload.items WHERE i.n = ANY(i.sizes))", "true" },
		{ "ANY(i IN payload.items WHERE ALL(s IN i.sizes WHERE s > i.n))", "false" },
		{ "ANY(i IN payload.items WHERE ANY(s IN i.sizes WHERE s = 2) AND i.n = 1)", "true" },
		{ "length(payload.name) || length(payload.tags) || octet_length(payload.name)", "324" },
		{ "payload.name LIKE 'Zo_'", "true" }, { "payload.name LIKE 'zo_'", "false" },
		{ "payload.name ILIKE 'zO%'", "true" }, { "payload LIKE '%\"DE\"%'", "true" },
		{ "'it''s' || text(TRUE)", "it'strue" }, { "case when false then 1 end", "NULL" } };
	struct expr_input *in = expr_input_new();
	struct buf text = { 0 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct expr *x = compiled(cases[i][0], EXPR_VALUE);
		expr_input_set(in, SLICE("orders.eu.42"), SLICE(HEADER), SLICE(PAYLOAD));
		buf_clear(&text);
		bool has_text;
		const char *failure = expr_text(x, in, &text, &has_text);
		const char *got = failure ? "FAILS" : has_text ? buf_str(&text) : "NULL";
		if (strcmp(got, cases[i][1]) != 0) fail_msg("%s is %s, not %s", cases[i][0], got, cases[i][1]);
		expr_free(x);
	}
	buf_deinit(&text);
	expr_input_free(in);
}

static void errors_have_a_place(void **state)
{
	static const char *const cases[][2] = { { "", "column 1: expected a value, found the end" },
		{ "payload.a > AND 1", "column 13: expected a value, found AND" },
		{ "'é' = 'é' 1", "column 11: expected an operator or the end, found 1" },
		{ "payload.order-id = 1",
			"column 15: a hyphen subtracts; write ['order-id'] in place of the dot and that name" },
		{ "header.X-Trace-Id = 'a'",
			"column 10: a hyphen subtracts; write ['X-Trace-Id'] in place of the dot and that name" },
		{ "1-total > 1", "column 3: unknown name; write payload.total for a field, or 'total' for text" },
		{ "total > 1", "column 1: unknown name; write payload.total for a field, or 'total' for text" },
		{ "subject = \"a\"", "column 11: expected text in single quotes, found \"a\"" },
		{ "subject = 'a", "column 11: the quote is not closed" },
		{ "subject > 5", "column 11: expected text, found a number" },
		{ "1 + 2", "column 1: expected a condition, found a number" },
		{ "payload.a = NULL", "column 13: a comparison with NULL is never true; write IS NULL" },
		{ "payload.a = 01", "column 13: invalid number; write it like 12, 0.5 or 1e6" },
		{ "(payload.a", "column 11: expected ), found the end" },
		{ "sin(1) > 0", "column 1: unknown function" },
		{ "MOD(1, 2) > 0", "column 1: unknown function; write a % b" },
		{ "stored_time - '2026-03-01' > 0",
			"column 15: expected a number, found text; for a time, put it into parse_time()" },
		{ "header['a b']", "column 7: expected the name of a header, as in header['Type']" },
		{ "subject = '\xff'", "column 12: a byte that is not text in UTF-8" },
		{ "((((((((((((((((((((((((((((((((((1", "column 34: nested more than 32 levels deep" } };
	struct expr_error error;
	struct buf text = { 0 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		assert_null(expr_compile(slice_of_str(cases[i][0]), EXPR_CONDITION, &error));
		buf_clear(&text);
		expr_error_print(&text, &error);
		assert_string_equal(buf_str(&text), cases[i][1]);
	}
	assert_null(expr_compile(SLICE("'é' >\n)"), EXPR_CONDITION, &error));
	buf_clear(&text);
	expr_error_print_place(&text, SLICE("'é' >\n)"), &error);
	assert_string_equal(buf_str(&text), "  'é' > )\n        ^\n");
	for (buf_clear(&text); text.n <= EXPR_TEXT_BYTES_MAX;) {
		buf_append_str(&text, "1+");
		assert_null(expr_compile(buf_slice(&text), EXPR_VALUE, &error));
		if (text.n == 1000) assert_string_equal(error.reason, "more than 200 operators depend on each other");
	}
	assert_string_equal(error.reason, "an expression has at most 4096 bytes");
	buf_deinit(&text);
}

static void payload_is_parsed_once_and_only_if_it_is_read(void **state)
{
	struct expr *by_subject = compiled("subject = 'a' OR payload.id > 0", EXPR_CONDITION);
	struct expr_input *in = expr_input_new();
	(void)state;
	expr_input_set(in, SLICE("a"), SLICE_NULL, SLICE("{broken"));
	assert_int_equal(truth_of(by_subject, in), EXPR_TRUE);
	assert_null(expr_input_problem(in));
	expr_input_set(in, SLICE("b"), SLICE_NULL, SLICE("{broken"));
	assert_int_equal(truth_of(by_subject, in), EXPR_UNKNOWN);
	assert_string_equal(expr_input_problem(in), "the payload is not JSON");
	expr_input_set(in, SLICE("b"), SLICE_NULL, SLICE(PAYLOAD));
	assert_int_equal(truth_of(by_subject, in), EXPR_TRUE);
	uint64_t first = expr_input_work(in);
	assert_int_equal(truth_of(by_subject, in), EXPR_TRUE);
	assert_true(expr_input_work(in) - first < first / 3);
	expr_input_free(in);
	expr_free(by_subject);
}

static void a_dense_document_leaves_work_for_its_fields(void **state)
{
	struct expr_input *in = expr_input_new();
	struct expr *x = compiled("payload.kind = 'big'", EXPR_CONDITION);
	struct buf document = { 0 };
	enum expr_truth truth;
	(void)state;
	buf_append_str(&document, "{\"kind\":\"big\",\"members\":{\"k\":0");
	for (int i = 0; document.n < 1000 * 1000; i++) buf_printf(&document, ",\"%x\":1", i);
	buf_append_str(&document, "}}");

	expr_input_set(in, SLICE("a"), SLICE_NULL, buf_slice(&document));
	assert_null(expr_test(x, in, &truth));
	assert_int_equal(truth, EXPR_TRUE);

	expr_input_set_dialect(in, EXPR_DIALECT_EXACT);
	expr_input_set(in, SLICE("a"), SLICE_NULL, buf_slice(&document));
	assert_non_null(expr_test(x, in, &truth));
	buf_deinit(&document);
	expr_free(x);
	expr_input_free(in);
}

static void costly_expressions_end_with_the_budget(void **state)
{
	static const char *const cases[] = { "payload NOT LIKE '%' || substr(payload, 2, 5000) || 'x'",
		"ALL(a IN payload WHERE ALL(b IN payload WHERE a = b)) IS NULL",
		"replace(payload, '1', payload) IS NULL" };
	struct expr_input *in = expr_input_new();
	struct buf ones = { 0 };
	(void)state;
	for (buf_append_str(&ones, "[1"); ones.n < 20000;) buf_append_str(&ones, ",1");
	buf_append_byte(&ones, ']');
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct expr *x = compiled(cases[i], EXPR_CONDITION);
		expr_input_set(in, SLICE("a"), SLICE_NULL, buf_slice(&ones));
		enum expr_truth truth;
		assert_string_equal(expr_test(x, in, &truth), "the message needs more work than expressions may use");
		assert_int_equal(truth, EXPR_UNKNOWN);
		assert_int_equal(expr_input_work(in), EXPR_WORK_MAX);
		expr_free(x);
	}
	buf_deinit(&ones);
	expr_input_free(in);
}

/* `list` has edits between semicolons. */
static void assert_edited(const char *list, const char *before, const char *after)
{
	struct expr_edits *edits = expr_edits_new();
	struct expr_input *in = expr_input_new();
	struct expr_error error;
	struct expr_edited out;
	for (struct slice rest = slice_of_str(list), edit; rest.n; rest = slice_from(rest, edit.n + 1)) {
		edit = slice_first(rest, (size_t)slice_find(rest, ';'));
		assert_true(expr_edits_add(edits, slice_find(edit, '=') < 0 ? EXPR_REMOVE : EXPR_SET, edit, &error));
	}
	bool is_header = list[0] == 'h';
	expr_input_set(in, SLICE("s"), is_header ? slice_of_str(before) : SLICE_NULL,
		is_header ? SLICE("{\"a\":\"x\\ny\"}") : slice_of_str(before));
	struct slice got = !expr_edits_apply(edits, in, &out) ? slice_of_str(out.problem)
			   : is_header                        ? out.header
							      : out.payload;
	if (!slice_eq_str(got, after)) fail_msg("%s on %s gives %.*s", list, before, SLICE_FMT(got));
	expr_input_free(in);
	expr_edits_free(edits);
}

static void edits_leave_other_bytes_as_they_are(void **state)
{
	static const char *const cases[][3] = { { "payload.a = 2", " { \"a\" : 1 , \"b\": 1.0E+2 } ",
							" { \"a\" : 2 , \"b\": 1.0E+2 } " },
		{ "payload.c.d = 'x\"'", "{\"a\":\"}\\\"\" }", "{\"a\":\"}\\\"\",\"c\":{\"d\":\"x\\\"\"} }" },
		{ "payload.a.b = subject", "{\"a\":null}", "{\"a\":{\"b\":\"s\"}}" },
		{ "payload.a = payload.x", "{}", "{\"a\":null}" },
		{ "payload.a = payload.b;payload.b = payload.a", "{\"a\":[[],{}],\"b\":{\"c\": [1.10]}}",
			"{\"a\":{\"c\": [1.10]},\"b\":[[],{}]}" },
		{ "payload.a = 1", "{\"\\u0061\":0}", "{\"\\u0061\":1}" },
		{ "payload[-1] = TRUE;payload[0]", "[1, 2, 3]", "[2, true]" },
		{ "payload.b", "{\"a\":1, \"b\":2 }", "{\"a\":1 }" },
		{ "payload.a.b", "{\"a\":{\"b\":[]}}", "{\"a\":{}}" },
		{ "payload.x;payload.a.b;payload[1]", "{\"a\":1}", "{\"a\":1}" },
		{ "payload = payload.a", "{\"a\":{\"b\":1}}", "{\"b\":1}" },
		{ "payload = upper(payload)", "text", "TEXT" }, { "payload", "text", "" },
		{ "payload.a", "text", "the payload is not JSON" },
		{ "payload.a = coalesce(sqrt(-1), 0)", "{}", "sqrt() needs a number that is not negative" },
		{ "payload.a.b = 1", "{\"a\":1}", "a field to set is inside a value of another type" },
		{ "payload[1] = 1", "[0]", "an index to set is outside its array" },
		{ "header.A = 1 + 1", "", "NATS/1.0\r\nA: 2\r\n\r\n" },
		{ "header.A = header.B", "NATS/1.0\r\nA: 1\r\nB:  b\r\nA: 2\r\n\r\n",
			"NATS/1.0\r\nB:  b\r\nA: b\r\n\r\n" },
		{ "header.A", "NATS/1.0\r\nA: 1\r\n\r\n", "" }, { "header.A = payload.x", "", "" },
		{ "header.A = payload.a", "", "the value of a header has a line break" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_edited(cases[i][0], cases[i][1], cases[i][2]);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(values_are_as_documented),
		cmocka_unit_test(errors_have_a_place), cmocka_unit_test(payload_is_parsed_once_and_only_if_it_is_read),
		cmocka_unit_test(costly_expressions_end_with_the_budget),
		cmocka_unit_test(a_dense_document_leaves_work_for_its_fields),
		cmocka_unit_test(edits_leave_other_bytes_as_they_are) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
