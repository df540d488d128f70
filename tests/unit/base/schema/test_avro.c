/* SPDX-License-Identifier: Apache-2.0 */
/* Avro through the public functions. */
#include "quoted.h"

#define RECORD(fields) "{'type':'record','name':'R','namespace':'n','fields':[" fields "]}"
#define FIELD(name, type) "{'name':'" name "','type':" type "}"
#define ONE(type) RECORD(FIELD("a", type))
#define ENUM(symbols) "{'type':'enum','name':'E','symbols':" symbols "}"
#define FIXED(size) "{'type':'fixed','name':'F','size':" #size "}"
#define ARRAY_OF(type) "{'type':'array','items':" type "}"
#define DECIMAL(scale) "{'type':'bytes','logicalType':'decimal','precision':9,'scale':" #scale "}"
#define LIST(type) RECORD(FIELD("v", type) "," FIELD("next", "['null','R']"))
#define RUN(kind, cases) quoted_run(SCHEMA_AVRO, kind, cases, COUNT_OF(cases))

static void malformed_schemas_are_refused(void **state)
{
	(void)state;
	static const struct quoted_case cases[] = {
		{ RECORD(FIELD("a", FIXED(1)) "," FIELD("b", "'n.F'") "," FIELD("c", "{'type':'F'}")), NULL, NULL },
		{ ONE("'text'"), NULL, "/fields/0/type: unknown type \"text\"" },
		{ "'record'", NULL, "unknown type" },
		{ "{'type':'record','name':'R'}", NULL, "\"fields\" must be an array" },
		{ "{'type':'array'}", NULL, "\"items\" must be present" },
		{ RECORD(FIELD("a", "'int'") "," FIELD("a", "'int'")), NULL, "\"a\" occurs twice" },
		{ RECORD(FIELD("1a", "'int'")), NULL, "is not a name" },
		{ ONE(RECORD("")), NULL, "already defined" },
		{ ENUM("['A','A']"), NULL, "occurs twice" },
		{ ENUM("['A'],'default':'B'"), NULL, "not one of the symbols" },
		{ FIXED(-1), NULL, "\"size\" must be" },
		{ FIXED(9999999999), NULL, "\"size\" must be" },
		{ "['int',{'type':'int'}]", NULL, "contains int twice" },
		{ "['int',['null']]", NULL, "cannot contain a union" },
		{ ONE("'int','default':'1'"), NULL, "/fields/0/default: invalid default: expected int" },
	};
	RUN(QUOTED_DOCUMENTS, cases);
}

static void binary_datum_is_checked(void **state)
{
	(void)state;
#define BYTES(literal) literal, sizeof(literal) - 1
	static const struct {
		const char *schema, *bytes;
		size_t length;
		const char *expected;
	} cases[] = {
		{ "'null'", BYTES(""), NULL },
		{ "'null'", BYTES("\0"), "1 bytes follow" },
		{ "'boolean'", BYTES("\2"), "neither 0 nor 1" },
		{ "'int'", BYTES("\xff\xff\xff\xff\x0f"), NULL },
		{ "'int'", BYTES("\xff\xff\xff\xff\x1f"), "more than 32 bits" },
		{ "'long'", BYTES("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"), NULL },
		{ "'long'", BYTES("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02"), "more than 64 bits" },
		{ "'long'", BYTES("\x80"), "ends too early" },
		{ "'double'", BYTES("\0\0\0\0"), "ends too early" },
		{ "'bytes'", BYTES("\2\xff"), NULL },
		{ "'bytes'", BYTES("\1"), "negative" },
		{ "'string'", BYTES("\2\xff"), "not valid UTF-8" },
		{ "'string'", BYTES("\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"), "ends too early" },
		{ FIXED(2), BYTES("12"), NULL },
		{ ENUM("['A','B']"), BYTES("\4"), "E has no symbol 2" },
		{ LIST("'int'"), BYTES("\2\2\4\0"), NULL },
		{ LIST("'int'"), BYTES("\2\2\4\1"), "/next/next: union has no branch -1" },
		{ ARRAY_OF("'boolean'"), BYTES("\2\1\3\4\0\1\0"), NULL },
		{ ARRAY_OF("'boolean'"), BYTES("\2\1\3\6\0\1\0"), "announces 3 bytes and has 2" },
		{ ARRAY_OF("'boolean'"), BYTES("\2\1\2\7\0"), "/1: the boolean" },
		{ ARRAY_OF("'null'"), BYTES("\xfe\xff\xff\xff\xff\x01\0"), "more than 4000000 values" },
		{ "{'type':'map','values':'boolean'}", BYTES("\2\2k\7\0"), "/k: the boolean" },
		{ ONE("'R'"), BYTES(""), "more than 128 levels" },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char *text = quoted_json(cases[i].schema);
		struct schema *schema = verdict_compile(SCHEMA_AVRO, text);
		verdict_of_document(
			schema, slice_of(cases[i].bytes, cases[i].length), SCHEMA_BUDGET_LOOP, cases[i].expected);
		schema_free(schema);
		mem_free(text);
	}
}

static void json_of_the_memphis_sdks_is_checked(void **state)
{
	(void)state;
	static const struct quoted_case cases[] = {
		{ ONE("'int'"), "{'a':2147483647,'other':1}", NULL },
		{ ONE("'int'"), "{'a':2147483648}", "/a: 2147483648 is out of the range of int" },
		{ ONE("'long'"), "{'a':-9223372036854775808}", NULL },
		{ ONE("'long'"), "{'a':9223372036854775808}", "out of the range" },
		{ ONE("'long'"), "{'a':1.5}", "expected long, found number" },
		{ ONE("'float'"), "{'a':1}", NULL },
		{ ONE("'int'"), "{'b':1}", "the field \"a\" is missing" },
		{ ONE("'int'"), "{'a':1,}", "invalid JSON" },
		{ ONE("'int','default':1"), "{}", NULL },
		{ ONE("['int','null']"), "{}", NULL },
		{ LIST("'int'"), "{'v':1,'next':{'v':2,'next':{'n.R':{'v':3,'next':null}}}}", NULL },
		{ LIST("'int'"), "{'v':1,'next':{'v':'2'}}", "/next/v: expected int, found string" },
		{ ONE("['null','string']"), "{'a':{'string':'x'}}", NULL },
		{ ONE("['null','string']"), "{'a':{'string':1}}", "/a/string: expected string" },
		{ ONE("['null','string']"), "{'a':1}", "matches no branch" },
		{ ONE(ARRAY_OF(ENUM("['A']"))), "{'a':['A','B']}", "/a/1: the string is not a symbol of n.E" },
		{ ONE("{'type':'map','values':'null'}"), "{'a':{'k':0}}", "/a/k: " },
		{ ONE("'bytes'"), "{'a':{'type':'Buffer','data':[0,255]}}", NULL },
		{ ONE("'bytes'"), "{'a':{'type':'Buffer','data':[256]}}", "expected bytes" },
		{ ONE(ARRAY_OF(FIXED(2))), "{'a':['a\\u00ff','AAE=',[0,1]]}", NULL },
		{ ONE(FIXED(2)), "{'a':'abc'}", "expected the 2 bytes of n.F" },
		{ ONE("['null',{'type':'long','logicalType':'timestamp-millis'}]"),
			"{'a':{'long.timestamp-millis':'2024-05-01T10:00:00.5Z'}}", NULL },
		{ ONE("{'type':'int','logicalType':'date'}"), "{'a':'yesterday'}", "RFC 3339" },
		/* These 19 bytes are also the binary encoding of -62 and a string of 17 bytes. */
		{ RECORD(FIELD("a", "'int'") "," FIELD("b", "'string'")), "{'a':'not an int!'}", "/a: expected int" },
	};
	RUN(QUOTED_DOCUMENTS, cases);
}

static void new_version_must_read_old_data(void **state)
{
	(void)state;
	static const struct quoted_case cases[] = {
		{ LIST("'int'"), LIST("'double'"), NULL },
		{ LIST("'long'"), LIST("'int'"), "/v: long cannot be read as int" },
		{ "'string'", "['null','bytes']", NULL },
		{ "['null','int']", "'int'", "null cannot be read as int" },
		{ "['null','int']", "['long','string']", "no branch for null" },
		{ ONE("'int'"), RECORD(FIELD("b", "'int','default':0")), NULL },
		{ ONE("'int'"), RECORD(FIELD("b", "['null','int']")), "/b: the field is new and has no default" },
		{ ONE("'int'"), RECORD(FIELD("b", "'int','aliases':['a']")), NULL },
		{ RECORD(""), "{'type':'record','name':'S','fields':[]}", "n.R cannot be read as S" },
		{ RECORD(""), "{'type':'record','name':'S','aliases':['n.R'],'fields':[]}", NULL },
		{ ENUM("['A','B']"), ENUM("['C','B','A']"), NULL },
		{ ENUM("['A','B']"), ENUM("['A']"), "lost the symbol B" },
		{ ENUM("['A','B']"), ENUM("['A'],'default':'A'"), NULL },
		{ ARRAY_OF(FIXED(1)), ARRAY_OF(FIXED(2)), "changes from 1 to 2" },
		{ DECIMAL(2), DECIMAL(3), "scale" },
	};
	RUN(QUOTED_VERSIONS, cases);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(malformed_schemas_are_refused),
		cmocka_unit_test(binary_datum_is_checked),
		cmocka_unit_test(json_of_the_memphis_sdks_is_checked),
		cmocka_unit_test(new_version_must_read_old_data),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
