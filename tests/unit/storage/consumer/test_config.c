/* SPDX-License-Identifier: Apache-2.0 */
/* Consumer configurations as clients send them: defaults, output, and errors. */
#include "check.h"

#include "consumer_internal.h"

static struct stream_config stream_of(const char *json)
{
	struct stream_config c;
	struct js_error e;
	if (!stream_config_parse(&c, slice_of_str(json), &e)) fail_msg("%s: %s", json, e.text);
	return c;
}

/* Parses the configuration as a request and checks it against the stream. */
static bool config_parse(
	struct consumer_config *c, const char *config, const struct stream_config *s, struct js_error *e)
{
	struct buf json = { 0 };
	struct create_request w;
	*c = (struct consumer_config) { 0 };
	buf_printf(&json, "{\"stream_name\":\"S\",\"config\":%s}", config);
	bool good = create_request_parse(&w, buf_slice(&json), e);
	buf_deinit(&json);
	if (!good) return false;
	mem_free(w.stream_name);
	*c = w.config;
	good = consumer_config_check(c, s, e);
	if (!good) consumer_config_deinit(c);
	return good;
}

#define LIMITS "{\"name\":\"S\",\"subjects\":[\"a.*\",\"b.>\"]}"
#define QUEUE "{\"name\":\"S\",\"subjects\":[\"a.*\",\"b.>\"],\"retention\":\"workqueue\"}"

static void invalid_configs_are_refused(void **state)
{
	static const struct {
		const char *stream, *config;
		unsigned code;
		const char *text; /* or NULL */
	} cases[] = {
		{ LIMITS, "1", 10025, NULL },
		{ LIMITS, "{\"ack_wait\":\"1s\"}", 10025, NULL },
		{ LIMITS, "{\"deliver_policy\":\"some\"}", 10025, NULL },
		{ LIMITS, "{\"name\":\"a\\u0000\"}", 10025, NULL },
		{ LIMITS, "{\"opt_start_time\":\"yesterday\",\"deliver_policy\":\"by_start_time\"}", 10025, NULL },
		{ LIMITS, "{\"ack_wait\":-1}", 10183, NULL },
		{ LIMITS, "{\"backoff\":[-1]}", 10184, NULL },
		{ LIMITS, "{\"rate_limit_bps\":5}", 10086, NULL },
		{ LIMITS, "{\"flow_control\":true}", 10089, NULL },
		{ LIMITS, "{\"idle_heartbeat\":1000000000}", 10088, NULL },
		{ LIMITS, "{\"num_replicas\":3}", 10074, NULL },
		{ LIMITS, "{\"num_replicas\":-3}", 10133, NULL },
		{ LIMITS, "{\"filter_subject\":\"a..b\"}", 10052, "invalid subject" },
		{ LIMITS, "{\"filter_subject\":\"a.1\",\"filter_subjects\":[\"a.2\"]}", 10136, NULL },
		{ LIMITS, "{\"filter_subjects\":[\"a.*\",\"a.2\"]}", 10138, NULL },
		{ LIMITS, "{\"filter_subjects\":[\"a.2\",\"a.*\"]}", 10138, NULL },
		{ LIMITS, "{\"filter_subjects\":[\"a.2\",\"a.2\"]}", 10138, NULL },
		{ LIMITS, "{\"filter_subjects\":[\"\"]}", 10139, NULL },
		{ LIMITS, "{\"deliver_policy\":\"by_start_sequence\"}", 10094,
			"consumer delivery policy is deliver by start sequence, but optional start sequence is not "
			"set" },
		{ LIMITS, "{\"deliver_policy\":\"all\",\"opt_start_seq\":4}", 10094,
			"consumer delivery policy is deliver all, but optional start sequence is also set" },
		{ LIMITS, "{\"deliver_policy\":\"new\",\"opt_start_time\":\"2024-01-01T00:00:00Z\"}", 10094,
			"consumer delivery policy is deliver new, but optional start time is also set" },
		{ LIMITS, "{\"deliver_policy\":\"last_per_subject\"}", 10094,
			"consumer delivery policy is deliver last per subject, but optional filter subject is not "
			"set" },
		{ LIMITS, "{\"ack_policy\":\"explicit\",\"backoff\":[1,2,3],\"max_deliver\":2}", 10116, NULL },
		{ LIMITS, "{\"opt_start_time\":\"\",\"deliver_policy\":\"all\"}", 10025, NULL },
		{ LIMITS, "{\"num_replicas\":3000000000}", 10074, NULL },
		{ LIMITS, "{\"num_replicas\":-3000000000}", 10133, NULL },
		{ LIMITS, "{\"sample_freq\":\"x%\"}", 10095,
			"failed to parse consumer sampling configuration: strconv.Atoi: parsing \"x\": invalid "
			"syntax" },
		{ LIMITS, "{\"pause_until\":\"tomorrow\"}", 10025, NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\"}", 10159, NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\",\"priority_groups\":[\"\"]}", 10161, NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\",\"priority_groups\":[\"a.b\"]}", 10162, NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\",\"priority_groups\":[\"12345678901234567\"]}", 10162,
			NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\",\"priority_groups\":[\"a\"],\"deliver_subject\":\"d\"}",
			10178, NULL },
		{ LIMITS, "{\"priority_policy\":\"overflow\",\"priority_groups\":[1]}", 10025, NULL },
		{ LIMITS, "{\"priority_groups\":[\"a\"]}", 10196, NULL },
		{ LIMITS, "{\"priority_timeout\":5}", 10197, NULL },
		{ QUEUE, "{}", 10084, NULL },
		{ QUEUE, "{\"ack_policy\":\"all\"}", 10098, NULL },
		{ QUEUE, "{\"ack_policy\":\"explicit\",\"deliver_policy\":\"new\"}", 10101, NULL },
		{ QUEUE, "{\"ack_policy\":\"explicit\",\"deliver_policy\":\"new\",\"filter_subject\":\"c\"}", 10101,
			NULL },
		{ QUEUE, "{\"filter_subject\":\"c\"}", 10084, NULL },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct stream_config s = stream_of(cases[i].stream);
		struct consumer_config c;
		struct js_error e = { 0 };
		if (config_parse(&c, cases[i].config, &s, &e)) fail_msg("accepted: %s", cases[i].config);
		if (js_error_code(e.id) != cases[i].code || (cases[i].text && strcmp(e.text, cases[i].text) != 0))
			fail_msg("%s: %u %s", cases[i].config, js_error_code(e.id), e.text);
		stream_config_deinit(&s);
	}
}

/* A configuration must fit into one value of the state store. */
static void oversized_config_is_refused(void **state)
{
	static const struct {
		const char *format;
		int digits;
		unsigned code; /* 0: valid */
	} cases[] = { { "{\"metadata\":{\"a\":\"%0*d\"}}", 130000, 0 },
		{ "{\"metadata\":{\"a\":\"%0*d\"}}", 140000, 10135 }, { "{\"sample_freq\":\"%0*d\"}", 800000, 10012 } };
	struct stream_config s = stream_of(LIMITS);
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf json = { 0 };
		struct consumer_config c;
		struct js_error e = { 0 };
		buf_printf(&json, cases[i].format, cases[i].digits, 0);
		assert_int_equal(config_parse(&c, buf_str(&json), &s, &e), cases[i].code == 0);
		if (cases[i].code) assert_int_equal(js_error_code(e.id), cases[i].code);
		consumer_config_deinit(&c);
		buf_deinit(&json);
	}
	stream_config_deinit(&s);
}

static void printed(const char *config, const char *want)
{
	struct stream_config s = stream_of(LIMITS);
	struct consumer_config c, again;
	struct js_error e = { 0 };
	struct buf b = { 0 };
	if (!config_parse(&c, config, &s, &e)) fail_msg("%s: %s", config, e.text);
	consumer_config_print(&b, &c);
	assert_string_equal(buf_str(&b), want);
	assert_true(consumer_config_parse_stored(&again, buf_slice(&b)));
	assert_true(consumer_config_equal(&c, &again));
	consumer_config_deinit(&again);
	consumer_config_copy(&again, &c);
	assert_true(consumer_config_equal(&c, &again));
	consumer_config_deinit(&again);
	consumer_config_deinit(&c);
	stream_config_deinit(&s);
	buf_deinit(&b);
}

static void defaults_and_round_trip(void **state)
{
	(void)state;
	printed("{\"durable_name\":\"d\",\"ack_policy\":\"explicit\"}",
		"{\"durable_name\":\"d\",\"deliver_policy\":\"all\",\"ack_policy\":\"explicit\",\"ack_wait\":"
		"30000000000,"
		"\"max_deliver\":-1,\"replay_policy\":\"instant\",\"max_waiting\":512,\"max_ack_pending\":1000,\"num_"
		"replicas\":0}");
	printed("{}",
		"{\"deliver_policy\":\"all\",\"ack_policy\":\"none\",\"max_deliver\":-1,\"replay_policy\":\"instant\","
		"\"max_waiting\":512,\"inactive_threshold\":5000000000,\"num_replicas\":0}");
	printed("{\"durable_name\":\"d\",\"ack_policy\":\"all\",\"backoff\":[300000000,700000000],\"max_deliver\":3,"
		"\"filter_subjects\":[\"a.1\",\"b.x\"],\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"2024-"
		"01-01T00:00:00.5Z\","
		"\"metadata\":{\"k\":\"v\"}}",
		"{\"durable_name\":\"d\",\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"2024-01-01T00:00:00."
		"5Z\","
		"\"ack_policy\":\"all\",\"ack_wait\":300000000,\"max_deliver\":3,\"backoff\":[300000000,700000000],"
		"\"filter_subjects\":[\"a.1\",\"b.x\"],\"replay_policy\":\"instant\",\"max_waiting\":512,\"max_ack_"
		"pending\":1000,"
		"\"num_replicas\":0,\"metadata\":{\"k\":\"v\"}}");
}

/* Times beyond those of all messages, and filters that overlap without containing each other. */
static void extreme_times_and_overlapping_filters(void **state)
{
	(void)state;
	static const char *const times[] = { "0001-01-01T00:00:00Z", "9999-12-31T23:59:59.999999999Z" };
	for (size_t i = 0; i < COUNT_OF(times); i++) {
		struct buf in = { 0 }, out = { 0 };
		buf_printf(&in,
			"{\"durable_name\":\"d\",\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"%s\","
			"\"filter_subjects\":[\"b.*.c\",\"b.d.*\"]}",
			times[i]);
		buf_printf(&out,
			"{\"durable_name\":\"d\",\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"%s\","
			"\"ack_policy\":\"none\",\"max_deliver\":-1,\"filter_subjects\":[\"b.*.c\",\"b.d.*\"],"
			"\"replay_policy\":\"instant\",\"max_waiting\":512,\"num_replicas\":0}",
			times[i]);
		printed(buf_str(&in), buf_str(&out));
		buf_deinit(&in);
		buf_deinit(&out);
	}
}

/* A filter outside the stream's subjects, which can be changed later, and a sample frequency above 100 %. */
static void filter_outside_the_stream_is_allowed(void **state)
{
	(void)state;
	printed("{\"durable_name\":\"d\",\"filter_subject\":\"c\",\"sample_freq\":\"101%\"}",
		"{\"durable_name\":\"d\",\"deliver_policy\":\"all\",\"ack_policy\":\"none\",\"max_deliver\":-1,"
		"\"filter_subject\":\"c\",\"replay_policy\":\"instant\",\"sample_freq\":\"101%\",\"max_waiting\":512,"
		"\"num_replicas\":0}");
}

static void pause_and_priority_are_printed(void **state)
{
	(void)state;
	printed("{\"durable_name\":\"d\",\"pause_until\":\"2030-01-01T00:00:00Z\",\"priority_policy\":\"pinned_"
		"client\","
		"\"priority_groups\":[\"a\",\"b\"]}",
		"{\"durable_name\":\"d\",\"deliver_policy\":\"all\",\"ack_policy\":\"none\",\"max_deliver\":-1,"
		"\"replay_policy\":\"instant\",\"max_waiting\":512,\"num_replicas\":0,"
		"\"pause_until\":\"2030-01-01T00:00:00Z\",\"priority_groups\":[\"a\",\"b\"],"
		"\"priority_policy\":\"pinned_client\",\"priority_timeout\":120000000000}");
}

/* Options that clients always send with empty values. */
static void empty_options_are_accepted(void **state)
{
	(void)state;
	printed("{\"durable_name\":\"d\",\"pause_until\":\"0001-01-01T00:00:00Z\",\"priority_policy\":\"none\","
		"\"deliver_subject\":\"\","
		"\"priority_groups\":[],\"flow_control\":false,\"rate_limit_bps\":0,\"rate_limit\":5,\"deliver_"
		"policy\":\"by_start_time\","
		"\"opt_start_time\":\"1970-01-01T00:00:00Z\"}",
		"{\"durable_name\":\"d\",\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"1970-01-01T00:00:"
		"00Z\","
		"\"ack_policy\":\"none\",\"max_deliver\":-1,\"replay_policy\":\"instant\",\"max_waiting\":512,\"num_"
		"replicas\":0}");
}

static void updates(void **state)
{
	static const struct {
		const char *now, *next, *text; /* NULL: allowed */
	} cases[] = {
		{ "{\"ack_policy\":\"explicit\"}",
			"{\"ack_policy\":\"explicit\",\"ack_wait\":5000000000,\"max_deliver\":3,\"filter_subject\":\"a."
			"1\","
			"\"description\":\"x\",\"max_ack_pending\":7}",
			NULL },
		{ "{\"ack_policy\":\"explicit\"}", "{\"ack_policy\":\"all\"}", "ack policy can not be updated" },
		{ "{\"deliver_policy\":\"all\"}", "{\"deliver_policy\":\"new\"}", "deliver policy can not be updated" },
		{ "{\"deliver_policy\":\"by_start_sequence\",\"opt_start_seq\":1}",
			"{\"deliver_policy\":\"by_start_sequence\",\"opt_start_seq\":2}",
			"start sequence can not be updated" },
		{ "{\"replay_policy\":\"instant\"}", "{\"replay_policy\":\"original\"}",
			"replay policy can not be updated" },
		{ "{\"max_waiting\":1}", "{\"max_waiting\":2}", "max waiting can not be updated" },
	};
	struct stream_config s = stream_of(LIMITS);
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct consumer_config now, next;
		struct js_error e = { 0 };
		assert_true(config_parse(&now, cases[i].now, &s, &e));
		assert_true(config_parse(&next, cases[i].next, &s, &e));
		assert_int_equal(consumer_config_can_update(&now, &next, false, &e), cases[i].text == NULL);
		if (cases[i].text) assert_string_equal(e.text, cases[i].text);
		consumer_config_deinit(&now);
		consumer_config_deinit(&next);
	}
	stream_config_deinit(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(invalid_configs_are_refused),
		cmocka_unit_test(oversized_config_is_refused),
		cmocka_unit_test(defaults_and_round_trip),
		cmocka_unit_test(extreme_times_and_overlapping_filters),
		cmocka_unit_test(filter_outside_the_stream_is_allowed),
		cmocka_unit_test(pause_and_priority_are_printed),
		cmocka_unit_test(empty_options_are_accepted),
		cmocka_unit_test(updates),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
