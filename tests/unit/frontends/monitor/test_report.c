/* SPDX-License-Identifier: Apache-2.0 */
/* Reports and metrics of a node without JetStream, called as functions. cluster_sim reads the pages of complete nodes. */
#include "check.h"
#include "report_run.h"

static void health_follows_its_parameters(void **state)
{
	(void)state;
	static const struct {
		const char *params;
		bool is_accepting;
		unsigned status;
		const char *body;
	} cases[] = {
		{ "{\"js-server-only\":true}", true, 200, "{\"status\":\"ok\"}" },
		{ "{\"js-server-only\":\"T\"}", true, 200, "{\"status\":\"ok\"}" },
		{ "{}", true, 503, "{\"status\":\"unavailable\",\"error\":\"JetStream not enabled\"}" },
		{ "{}", false, 500, "{\"status\":\"error\",\"error\":\"not accepting connections\"}" },
		{ "{\"ready\":\"x\"}", true, 400,
			"Error decoding boolean for 'ready': strconv.ParseBool: parsing \"x\": invalid syntax" },
	};
	const struct conf conf = { .jetstream.enabled = true };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct monitor m = { .conf = &conf, .is_accepting_clients = cases[i].is_accepting };
		json_t *params = json_loads(cases[i].params, 0, NULL);
		struct report r;
		monitor_report(&m, SLICE("healthz"), params, &r);
		assert_int_equal(r.status, cases[i].status);
		assert_string_equal(buf_str(&r.body), cases[i].body);
		buf_deinit(&r.body);
		json_decref(params);
	}
}

static void lists_are_paged(void **state)
{
	(void)state;
	static const struct {
		const char *params;
		uint64_t first, count;
	} cases[] = { { "{}", 0, REPORT_PAGE_MAX }, { "{\"offset\":\"5\",\"limit\":2}", 5, 2 },
		{ "{\"offset\":1990,\"limit\":99999}", 1990, 10 }, { "{\"limit\":-1}", 0, 0 },
		{ "{\"offset\":\"x\"}", 0, 0 } };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		json_t *params = json_loads(cases[i].params, 0, NULL);
		struct report r = { 0 };
		struct report_page page;
		uint64_t count = 0;
		bool is_valid = report_page_init(&page, params, &r);
		for (uint64_t k = 0; is_valid && k < 2000; k++)
			if (report_page_takes(&page)) assert_int_equal(k, cases[i].first + count++);
		assert_int_equal(count, cases[i].count);
		assert_int_equal(r.status, count ? 0 : 400);
		buf_deinit(&r.body);
		json_decref(params);
	}
}

static void fields_are_valid_json(void **state)
{
	(void)state;
	json_t *o = json_object();
	put_text(o, "a", SLICE("x\xff"));
	put_uptime(o, "b", 0);
	put_uptime(o, "c", 3600 * (int64_t)NS_PER_S);
	put_uptime(o, "d", (31536000 + 61) * (int64_t)NS_PER_S);
	char text[100] = "";
	assert_true(json_dumpb(o, text, sizeof text - 1, JSON_COMPACT) > 0);
	assert_string_equal(text, "{\"a\":\"x\xef\xbf\xbd\",\"b\":\"0s\",\"c\":\"1h0m0s\",\"d\":\"1y0d0h1m1s\"}");
	json_decref(o);
}

static void text_is_indented_like_jansson_wherever_it_is_cut(void **state)
{
	(void)state;
	const struct slice text = SLICE("{\"a\": [],\"b\\\\\":{},\"c\":[{\"d\":\"{\\\", :[\"},[1,2]],\"e\":null}");
	json_t *value = json_loadb((const char *)text.p, text.n, 0, NULL);
	char expected[200] = "";
	assert_true(json_dumpb(value, expected, sizeof expected - 1, JSON_INDENT(2)) > 0);
	for (size_t cut = 0; cut <= text.n; cut++) {
		struct json_indenter indenter = { 0 };
		struct buf out = { 0 };
		json_indent(&indenter, &out, slice_first(text, cut));
		json_indent(&indenter, &out, slice_from(text, cut));
		assert_string_equal(buf_str(&out), expected);
		buf_deinit(&out);
	}
	json_decref(value);
}

static void collect(void *values, const struct metric_sample *s) { put_u64(values, s->name, s->value); }

static void metrics_of_jetstream_are_skipped_without_it(void **state)
{
	(void)state;
	struct clients clients = { .open_count = 0 };
	const struct diag diag = { .counter[COUNTER_turns] = 7 };
	const struct mem_quota memory = { .limit_bytes = 9 };
	struct auth auth = { .oidc = NULL };
	const struct monitor m = { .diag = &diag,
		.memory = &memory,
		.memory_use = &(struct memory_use) { 0 },
		.clients = &clients,
		.auth = &auth };
	json_t *values = json_object();
	list_init(&auth.account_list);
	list_init(&clients.open);
	list_init(&clients.entries);
	metrics_each(&m, METRICS_ALL, collect, values);
	assert_int_equal(json_integer_value(json_object_get(values, "turns")), 7);
	assert_int_equal(json_integer_value(json_object_get(values, "memory_budget")), 9);
	assert_non_null(json_object_get(values, "in_msgs"));
	assert_null(json_object_get(values, "stations"));
	json_decref(values);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(health_follows_its_parameters),
		cmocka_unit_test(lists_are_paged), cmocka_unit_test(fields_are_valid_json),
		cmocka_unit_test(text_is_indented_like_jansson_wherever_it_is_cut),
		cmocka_unit_test(metrics_of_jetstream_are_skipped_without_it) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
