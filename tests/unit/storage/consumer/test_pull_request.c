/* SPDX-License-Identifier: Apache-2.0 */
/* The bodies of pull requests. Plain objects have a parser of their own, which must agree with jansson. */
#include <jansson.h>
#include <stdlib.h>

#include "thebes/consumer_pull.h"
#include "check.h"

static void outcome_print(struct buf *out, struct slice body)
{
	struct pull_request p;
	uint8_t *exact = mem_dup(body.p, body.n); /* so that the sanitizer sees a read behind it */
	const char *status = pull_request_parse(&p, slice_of(exact, body.n));
	const int64_t values[] = { p.batch, p.expires_ns, p.max_bytes, p.heartbeat_ns, p.no_wait,
		p.priority.is_object };
	buf_clear(out);
	buf_append_str(out, status ? status : "ok");
	for (size_t i = 0; i < COUNT_OF(values) && !status; i++) buf_printf(out, " %lld", (long long)values[i]);
	pull_request_deinit(&p);
	mem_free(exact);
}

static void *allocation_fail(size_t n)
{
	fail_msg("jansson allocates %zu bytes", n);
	return NULL;
}

static void usual_pulls_need_no_jansson(void **state)
{
	struct buf out = { 0 };
	(void)state;
	json_set_alloc_funcs(allocation_fail, free);
	outcome_print(&out, SLICE("{\"expires\":30000000000,\"batch\":100,\"idle_heartbeat\":15000000000}"));
	CHECK_BUF(&out, "ok 100 30000000000 0 15000000000 0 1");
	outcome_print(&out, SLICE("{\"batch\": 7, \"max_bytes\": 0, \"no_wait\": true}"));
	CHECK_BUF(&out, "ok 7 0 0 0 1 1");
	json_set_alloc_funcs(malloc, free);
	buf_deinit(&out);
}

/* Makes the text behind the opening brace. Half of the texts have a wrong byte, or end early. */
static void members_make(struct buf *text, struct prng *r)
{
	static const char *const keys[] = { "batch", "expires", "max_bytes", "no_wait", "Batch", "bat", "group", "" };
	static const char *const values[] = { "0", "7", " 25", "999999999999999999", "9223372036854775807",
		"9223372036854775808", "07", "-1", "1e3", "1.0", "true", " false", "null", "\"a\"" };
	static const char bytes[] = "{}\":, \\0";
	buf_clear(text);
	for (uint64_t left = 1 + prng_below(r, 3); left > 0; left--) {
		buf_printf(text, "\"%s\":", keys[prng_below(r, COUNT_OF(keys))]);
		buf_printf(text, "%s%c", values[prng_below(r, COUNT_OF(values))], left > 1 ? ',' : '}');
	}
	ASSERT(text->p);
	const uint64_t at = prng_below(r, text->n), damage = prng_below(r, 4);
	if (damage == 0) text->p[at] = (uint8_t)bytes[prng_below(r, sizeof bytes)];
	if (damage == 1) text->n = at;
}

/* No plain object has a tab. */
static void both_parsers_agree(void **state)
{
	struct buf members = { 0 }, body = { 0 }, outcomes[2] = { 0 };
	struct prng r;
	size_t valid_count = 0;
	(void)state;
	prng_init(&r, 1);
	for (unsigned round = 0; round < 20000; round++) {
		members_make(&members, &r);
		for (size_t i = 0; i < COUNT_OF(outcomes); i++) {
			buf_clear(&body);
			buf_append_str(&body, i ? "{\t" : "{");
			buf_append_slice(&body, buf_slice(&members));
			outcome_print(&outcomes[i], buf_slice(&body));
		}
		assert_string_equal(buf_str(&outcomes[0]), buf_str(&outcomes[1]));
		valid_count += slice_has_prefix(buf_slice(&outcomes[0]), SLICE("ok"));
	}
	assert_in_range(valid_count, 2000, 18000);
	buf_deinit(&members);
	buf_deinit(&body);
	buf_deinit(&outcomes[0]);
	buf_deinit(&outcomes[1]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(both_parsers_agree),
		cmocka_unit_test(usual_pulls_need_no_jansson),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
