/* SPDX-License-Identifier: Apache-2.0 */
/* Files against an empty server: what is refused and where, the order of changes, and a change that fails. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "thebes/apply.h"

static bool reference_read(void *owner, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	bool exists = strcmp(r->name, "MISSING") != 0;
	(void)owner;
	buf_append_str(exists ? text : problem, exists ? "geheim-0123456789\nsecond line" : "it is missing");
	return exists;
}

/* Answers every list with nothing, and refuses the request with the subject `refused`. Appends the subjects to `sent`. */
static json_t *apply_run(struct operation *op, const char *refused, struct buf *sent)
{
	json_t *nothing = json_loads("{\"partitions\":[],\"schemas\":[],\"functions\":[],\"connectors\":[],\"flows\":[]"
				     ",\"objects\":[],\"users\":[]}",
		0, NULL);
	json_t *refusal = json_loads("{\"error\":{\"code\":400,\"description\":\"no\"}}", 0, NULL);
	while (!operation_result(op)) {
		struct operation_call *call = operation_next(op);
		if (!call) continue;
		if (sent) buf_printf(sent, "%s %s\n", buf_str(&call->subject), json_get_text(call->body, "station"));
		operation_answer(
			op, call, json_incref(slice_eq_str(buf_slice(&call->subject), refused) ? refusal : nothing), 0);
	}
	json_decref(nothing);
	json_decref(refusal);
	return operation_result(op);
}

static struct operation *apply_new(const char *text)
{
	return apply_operation_new(slice_of_str(text), &(struct apply_options) { .read = reference_read });
}

static void assert_refused(const char *text, long long line, const char *part)
{
	struct operation *op = apply_new(text);
	json_t *first = json_array_get(json_get_field(apply_run(op, NULL, NULL), "problems"), 0);
	const char *message = json_get_text(first, "message");
	if (!strstr(message, part) || strstr(message, "geheim") || json_get_number(first, "line") != line)
		fail_msg("%.200s\ngives %lld: %s", text, json_get_number(first, "line"), message);
	operation_free(op);
}

static void mistakes_are_named_with_their_line(void **state)
{
	static const struct {
		const char *text;
		long long line;
		const char *part;
	} cases[] = {
		{ "", 0, "the file is empty" },
		{ "# nothing\n---\n", 0, "the file is empty" },
		{ "- a", 1, "must be a mapping with sections" },
		{ "stations:\n\ta:\n", 2, "indent with spaces" },
		{ "stations:\n  a: \x01\n", 2, "control characters" },
		{ "flows:\n  f:\n    to: hook:\n", 3, "in quotes" },
		{ "users:\n  u:\n    read: [*]\n", 3, "begins with * in quotes" },
		{ "stations:\n  a:\n    max_age:\xc2\xa0"
		  "7d\n    lineage: true\n",
			4, "no-break space" },
		{ "```yaml\nstations: {}\n```\n", 1, "remove the lines with" },
		{ "stations: !all", 1, "tags are not supported" },
		{ "station: {}", 1, "did you mean stations?" },
		{ "groups: {}", 1, "a field of their station" },
		{ "stations:\n- name: a\n", 1, "no dashes" },
		{ "stations:\n  a:\n  a:\n", 3, "a is given twice" },
		{ "stations: {a: }\n---\nstations: {A: }\n", 3, "first in line 1" },
		{ "stations:\n  a b:\n", 2, "no name of a station" },
		{ "stations:\n  a:\n    max-age: 1h\n", 3,
			"station a: there is no field max-age: did you mean max_age?" },
		{ "stations:\n  a:\n    max_age: 60\n", 3, "max_age must be a duration" },
		{ "stations:\n  a:\n    lineage: yes\n", 3, "true or false" },
		{ "stations:\n  a:\n    partitions: 99999999999999999999\n", 3, "whole number" },
		{ "stations:\n  a:\n    retention: age\n", 3, "retention age wants max_age" },
		{ "stations:\n  a:\n    schema: s\n", 3, "there is no schema s" },
		{ "stations:\n  a: {subjects: x.>}\n  b: {subjects: x.y}\n", 3, "x.y overlaps with x.> of station a" },
		{ "stations:\n  a: {mirror: b}\n  b: {mirror: a}\n", 2, "form a cycle" },
		{ "stations:\n  a:\n    groups:\n      g:\n        where: 1 +\n", 5, "group a/g: where" },
		{ "stations:\n  a:\n    groups:\n      g: {from: 7}\n", 4, "beyond the end" },
		{ "users:\n  u:\n    read:\n", 3, "read has no value" },
		{ "users:\n  u:\n    password: geheim-123\n", 3, "never written into the file" },
		{ "users:\n  u:\n    password: {env: MISSING}\n", 3, "user u: password: it is missing" },
		{ "users:\n  u:\n", 2, "needs a password" },
		{ "connectors:\n  c:\n    url: redis://u:geheim@h\n", 3, "has a password" },
		{ "functions:\n  f:\n    source: x\n", 2, "needs its language" },
		{ "flows:\n  f:\n    to: {payload.a}\n", 3, "begins with { in quotes" },
		{ "stations: {a: }\nconnectors: {c: {url: 'http://h', secret: {env: K}}}\nflows:\n  f: {from: 'c:x', "
		  "to: a}\n",
			4, "flow f: from:" },
		{ "x-a: &a {<<: *a}\nstations: *a\n", 1, "merges mappings" },
		{ "stations: [[[[[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]]]]", 1, "nested" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) assert_refused(cases[i].text, cases[i].line, cases[i].part);
}

static void aliases_cannot_multiply_the_work(void **state)
{
	struct buf text = { 0 };
	(void)state;
	buf_printf(&text, "x-flow: &f {description: %0100000d}\nflows:\n", 0);
	for (int i = 0; i < 1000; i++) buf_printf(&text, "  f%d: *f\n", i);
	assert_refused(buf_str(&text), 0, "more than 16 MiB");
	buf_deinit(&text);
}

static void changes_follow_their_dependencies_and_end_at_a_failure(void **state)
{
	struct operation *op =
		apply_new("x-kept: &kept {max_age: 7d}\n"
			  "users: {u: {password: {env: P}}}\n"
			  "flows: {f: {from: a, to: c, function: fn}}\n"
			  "functions: {fn: {source: {file: fn.py}}}\n"
			  "stations: {a: {mirror: B}, b: {mirror: c}, c: {<<: *kept, schema: s, groups: {g: }}}\n"
			  "schemas: {s: {content: '{}'}}\n");
	struct buf sent = { 0 };
	(void)state;
	json_t *changes = json_get_field(apply_run(op, NULL, NULL), "changes");
	assert_int_equal(json_array_size(changes), 8);
	assert_string_equal(
		json_get_text(json_array_get(json_get_field(json_array_get(changes, 1), "fields"), 1), "after"), "7d");
	apply_proceed(op);
	assert_false(json_get_flag(apply_run(op, "THEBES.FLOW.ADD.f", &sent), "applied"));
	assert_string_equal(buf_str(&sent),
		"SCHEMA.ADD.s \nTHEBES.STATION.CREATE c\nTHEBES.STATION.CREATE b\n"
		"THEBES.STATION.CREATE a\nTHEBES.GROUP.CREATE c\nTHEBES.FUNCTION.ADD.fn \nTHEBES.FLOW.ADD.f \n");
	assert_string_equal(json_get_text(json_array_get(changes, 5), "state"), "done");
	assert_string_equal(json_get_text(json_array_get(changes, 6), "state"), "failed");
	assert_string_equal(json_get_text(json_array_get(changes, 7), "state"), "planned");
	operation_free(op);
	buf_deinit(&sent);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(mistakes_are_named_with_their_line),
		cmocka_unit_test(aliases_cannot_multiply_the_work),
		cmocka_unit_test(changes_follow_their_dependencies_and_end_at_a_failure) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
