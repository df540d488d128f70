/* SPDX-License-Identifier: Apache-2.0 */
/* schema_read, for documents of other versions and for Avro in JSON. */
#include "quoted.h"
#include "thebes/schema_read.h"

#define BYTES(literal) literal, sizeof(literal) - 1
#define PROTO(fields) "syntax = 'proto3'; message M { " fields " }"
#define RECORD(fields) "{'type':'record','name':'R','fields':[" fields "]}"
#define FIELD(name, type) "{'name':'" name "','type':" type "}"
#define ENUM(symbols, more) "{'type':'enum','name':'E','symbols':[" symbols "]" more "}"
#define DECIMAL "{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}"
#define A_B RECORD(FIELD("a", "'int'") "," FIELD("b", "'int'"))
#define B_A RECORD(FIELD("b", "'int'") "," FIELD("a", "'int'"))

enum { EARLIER_NS = 10, CHANGE_NS = 20 };

struct read_case {
	const char *written, *active; /* `written` may be NULL */
	const char *bytes;
	size_t length;
	const char *expected;
};

static struct schema *compile(enum schema_type type, const char *quoted)
{
	char *text = quoted_json(quoted);
	struct schema *schema = verdict_compile(type, text);
	mem_free(text);
	return schema;
}

/* `expected` is NULL for a document that cannot be read. */
static void expect_read(const struct schema *schema, struct slice document, int64_t stored_ns, const char *expected)
{
	struct schema_scratch *scratch = schema_scratch_new();
	struct schema_error error;
	struct buf out = { 0 };
	char *wanted = quoted_json(expected ? expected : "");
	assert_int_equal(schema_read(schema, scratch, document, stored_ns, SCHEMA_BUDGET_LOOP, &out, NULL, &error),
		expected ? SCHEMA_VALID : SCHEMA_INVALID);
	assert_string_equal(buf_str(&out), wanted);
	mem_free(wanted);
	buf_deinit(&out);
	schema_scratch_free(scratch);
}

static void cases_run(enum schema_type type, const struct read_case *cases, size_t count)
{
	for (const struct read_case *row = cases; row < cases + count; row++) {
		struct schema *schema = compile(type, row->active);
		char *document = row->length ? NULL : quoted_json(row->bytes);
		if (row->written) schema_add_period(schema, 0, compile(type, row->written));
		schema_add_period(schema, CHANGE_NS, NULL);
		expect_read(schema, document ? slice_of_str(document) : slice_of(row->bytes, row->length), EARLIER_NS,
			row->expected);
		mem_free(document);
		schema_free(schema);
	}
}

static void avro_is_resolved_from_the_version_of_its_time(void **state)
{
	static const struct read_case cases[] = {
		{ ENUM("'NEW','PAID'", ""), ENUM("'NEW','CANCELLED','PAID'", ""), BYTES("\x02"), "'PAID'" },
		{ ENUM("'NEW','PAID'", ""), ENUM("'NEW','OTHER'", ",'default':'OTHER'"), BYTES("\x02"), "'OTHER'" },
		{ A_B, B_A, BYTES("\x02\x04"), "{'b':2,'a':1}" },
		{ A_B, RECORD(FIELD("a", "'int'") "," FIELD("c", "'int','default':0")), BYTES("\x02\x04"),
			"{'a':1,'c':0}" },
		{ "['null','int']", "['int','null']", BYTES("\x00"), "null" },
		{ "'float'", "'double'", BYTES("\x00\x00\xc0\x3f"), "1.5" },
		{ "'bytes'", "'string'", BYTES("\x04hi"), "'hi'" },
		{ "'string'", "'bytes'", BYTES("\x04hi"), "'aGk='" },
		{ RECORD(""), RECORD(FIELD("d", DECIMAL ",'default':'\\u0004\\u00ce'")), "{}", 0, "{'d':12.30}" },
	};
	(void)state;
	cases_run(SCHEMA_AVRO, cases, COUNT_OF(cases));
}

static void avro_in_json_is_read_like_binary_avro(void **state)
{
	static const struct read_case cases[] = {
		{ NULL, "['null','string']", "{'string':'a'}", 0, "'a'" },
		{ NULL, "['null','string']", "'a'", 0, "'a'" },
		{ NULL, "[{'type':'map','values':'string'},'string']", "{'string':'a'}", 0, "'a'" },
		{ NULL, "{'type':'array','items':['null'," A_B "]}", "[null,{'R':{'b':2,'a':1}}]", 0,
			"[null,{'a':1,'b':2}]" },
		{ NULL, "{'type':'map','values':['null','long']}", "{'x':{'long':5},'y':null}", 0, "{'x':5,'y':null}" },
		{ NULL, "'bytes'", "'\\u0000\\u00ff'", 0, "'AP8='" },
		{ NULL, "'bytes'", "{'type':'Buffer','data':[0,255]}", 0, "'AP8='" },
		{ NULL, "{'type':'fixed','name':'F','size':2}", "'AP8='", 0, "'AP8='" },
		{ NULL, DECIMAL, "'\\u00fb'", 0, "-0.05" },
		{ NULL, DECIMAL, "'123/10'", 0, "'123/10'" },
		{ NULL, RECORD(FIELD("a", "'int','default':7") "," FIELD("n", "['null','int']")), "{'other':[1]}", 0,
			"{'a':7,'other':[1]}" },
		{ A_B, RECORD(FIELD("c", "'long','aliases':['a']")), "{'a':1,'b':2}", 0, "{'c':1}" },
		{ NULL, RECORD(FIELD("c", "'long','aliases':['a'],'default':0")), "{'a':1}", 0, "{'c':1,'a':1}" },
		{ NULL, RECORD(FIELD("r", "'R','default':{}")), "{'x':1}", 0, NULL },
	};
	(void)state;
	cases_run(SCHEMA_AVRO, cases, COUNT_OF(cases));
}

static void protobuf_has_the_active_names_unless_a_meaning_has_changed(void **state)
{
	static const struct read_case cases[] = {
		{ PROTO("int32 a = 1;"), PROTO("int64 b = 1; bool c = 2;"), BYTES("\x08\x05"), "{'b':5,'c':false}" },
		{ PROTO("int32 a = 1; int32 b = 2;"), PROTO("int32 b = 1; int32 a = 2;"), BYTES("\x08\x05"),
			"{'a':5,'b':0}" },
		{ PROTO("enum E { NEW = 0; PAID = 1; } E e = 1;"),
			PROTO("enum E { NEW = 0; GONE = 1; PAID = 2; } E e = 1;"), BYTES("\x08\x01"), "{'e':'PAID'}" },
		{ PROTO("int64 a = 1;"), PROTO("int32 a = 1;"), BYTES("\x08\x80\x80\x80\x80\x10"), "{'a':4294967296}" },
		{ PROTO("sint32 a = 1;"), PROTO("int32 a = 1;"), BYTES("\x08\x01"), "{'a':-1}" },
	};
	(void)state;
	cases_run(SCHEMA_PROTOBUF, cases, COUNT_OF(cases));
}

static void the_time_of_a_document_chooses_its_period(void **state)
{
	const struct slice document = SLICE("\x02\x04");
	struct schema *schema = compile(SCHEMA_AVRO, A_B);
	(void)state;
	schema_add_lost_period(schema, 0);
	schema_add_period(schema, 10, compile(SCHEMA_AVRO, B_A));
	schema_add_period(schema, 20, compile(SCHEMA_AVRO, RECORD(FIELD("a", "'int'"))));
	schema_add_period(schema, 30, NULL);

	expect_read(schema, document, 9, NULL);
	expect_read(schema, document, 10, "{'a':2,'b':1}");
	expect_read(schema, document, 19, "{'a':2,'b':1}");
	expect_read(schema, document, 30, "{'a':1,'b':2}");
	expect_read(schema, document, 0, "{'a':1,'b':2}");
	expect_read(schema, document, 20, "{'a':1,'b':2}"); /* it does not match the version of its period */
	expect_read(schema, SLICE("\x02"), 30, "{'a':1}");  /* the leader has not applied the change yet */
	schema_free(schema);
}

static void versions_with_the_same_bytes_for_other_values_are_found(void **state)
{
	static const struct {
		const char *older, *newer;
		bool may_misread;
	} cases[] = {
		{ A_B, B_A, true },
		{ ENUM("'A','B'", ""), ENUM("'A','C','B'", ""), true },
		{ "['null','int']", "['int','null']", true },
		{ "'int'", "'double'", true },
		{ ENUM("'A','B'", ""), ENUM("'A','B','C'", ""), false },
		{ A_B, RECORD(FIELD("a", "'long'")), false },
		{ RECORD(FIELD("x", "'int'")),
			RECORD(FIELD("a", "'int','aliases':['x']") "," FIELD("b", "'int','default':0")), false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct schema *older = compile(SCHEMA_AVRO, cases[i].older),
			      *newer = compile(SCHEMA_AVRO, cases[i].newer);
		assert_int_equal(schema_may_misread(older, newer), cases[i].may_misread);
		schema_free(older);
		schema_free(newer);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(avro_is_resolved_from_the_version_of_its_time),
		cmocka_unit_test(avro_in_json_is_read_like_binary_avro),
		cmocka_unit_test(protobuf_has_the_active_names_unless_a_meaning_has_changed),
		cmocka_unit_test(the_time_of_a_document_chooses_its_period),
		cmocka_unit_test(versions_with_the_same_bytes_for_other_values_are_found),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
