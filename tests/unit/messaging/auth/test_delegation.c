/* SPDX-License-Identifier: Apache-2.0 */
#include "auth_internal.h"
#include "check.h"
#include "jobs.h"

#include "thebes/auth_receive.h"
#include "thebes/auth_sender.h"

static void rights_on_stations_confine_a_body_for_another_domain(void **state)
{
	struct slice read[] = { SLICE("jobs"), SLICE("KV_b") }, write[] = { SLICE("own") };
	const struct permissions p = { .publish_allow.is_set = true,
		.subscribe_allow.is_set = true,
		.stations = { [STATIONS_READ] = { read, 2 }, [STATIONS_WRITE] = { write, 1 } },
		.has_station_rights = true };
	static const struct {
		const char *request, *body;
		bool is_allowed;
	} cases[] = {
		{ "STREAM.CREATE.own$1", "{\"subjects\":[\"own$1.>\"],\"sources\":[{\"name\":\"jobs$1\"}]}", true },
		{ "STREAM.CREATE.own$1", "{\"Subjects\":[\"payroll\"]}", false },
		{ "STREAM.CREATE.own$1", "{\"mirror\":{\"name\":\"secret$1\"}}", false },
		{ "STREAM.CREATE.own$1", "{\"mirror\":{\"name\":\"KV_b\"}}", false },
		{ "STREAM.CREATE.own$1", "{\"mirror\":{\"name\":\"jobs$1\",\"external\":{}}}", false },
		{ "STREAM.UPDATE.own$1", "{\"subject_transform\":{\"dest\":\"payroll\"}}", false },
		{ "STREAM.UPDATE.own$1", "{\"subjects\":[\"\xff\"]}", false },
		{ "CONSUMER.CREATE.jobs$1", "{\"config\":{\"deliver_subject\":\"_INBOX.mine\"}}", true },
		{ "CONSUMER.CREATE.jobs$1", "{\"config\":{\"deliver_subject\":\"payroll\"}}", false },
		{ "DLS.COPY.jobs$1", "{\"subject\":\"own$1.final\",\"follow_key\":true}", true },
		{ "DLS.COPY.jobs$1", "{\"subject\":\"jobs$1.final\"}", false },
		{ "STREAM.MSG.GET.jobs$1", "{\"seq\":1}", true },
		{ "STREAM.MSG.GET.KV_b", "{\"seq\":1}", false },
		{ "DIRECT.GET.KV_b.$KV.b.key", "", true },
		{ "STREAM.INFO.KV_b", "{\"subjects_filter\":\">\"}", false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf subject = { 0 }, target = { 0 };
		buf_printf(&subject, "$JS.API.%s", cases[i].request);
		buf_printf(&target, "$JS.far.API.%s", cases[i].request);
		const struct link_request q = link_request_of(&p, buf_slice(&subject), buf_slice(&target));
		if (link_request_allows_body(&q, slice_of_str(cases[i].body)) != cases[i].is_allowed)
			fail_msg("%s %s", cases[i].request, cases[i].body);
		buf_deinit(&subject);
		buf_deinit(&target);
	}
}

static void only_requests_have_a_rule(void **state)
{
	static const struct {
		const char *subject;
		enum links_rule rule;
	} cases[] = {
		{ "$JS.far.API.THEBES.OF_A_LATER_VERSION", LINKS_MANAGEMENT },
		{ "$JS.far.API.STREAM.PURGE.mqtt~store", LINKS_MANAGEMENT },
		{ "$JS.far.API.$KV.b.key", LINKS_SUBJECT },
		{ "shop.THEBES.TAG.LIST", LINKS_MANAGEMENT },
		{ "shop.API.STREAM.CREATE.S", LINKS_CONFIG },
		{ "shop.API.USER.LIST", LINKS_SUBJECT },
		{ "shop.STREAM.CREATE.S", LINKS_SUBJECT },
		{ "weather.THEBES.today", LINKS_SUBJECT },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct slice subject = slice_of_str(cases[i].subject);
		assert_int_equal(link_request_of(NULL, subject, subject).rule, cases[i].rule);
	}
}

static void a_sender_is_refused_unless_somebody_vouches_for_it(void **state)
{
	static const char *const others[] = { "", "_sys_.", "_sys_.r", "_sys_.e", "_sys_.z", "m" };
	struct auth_session link = { 0 };
	(void)state;
	assert_false(sender_is_management(sink_origin(NULL)));
	assert_false(sender_is_management((struct sink_origin) { .kind = SENDER_RELAYED }));
	for (size_t i = 0; i < COUNT_OF(others); i++) {
		auth_session_take_mark(&link, slice_of_str(others[i]), SLICE("far"));
		assert_false(sender_is_management(auth_session_origin(&link)));
	}
	auth_session_take_mark(&link, SLICE("_sys_.m616e6e"), SLICE("far"));
	assert_true(sender_is_management(auth_session_origin(&link)));
	assert_true(slice_eq(lineage_decode(auth_session_origin(&link).actor).user, SLICE("ann@far")));
}

static void one_guard_must_allow_the_station(void **state)
{
	const struct msg delivery = { .to = SLICE("_INBOX.a"), .reply = SLICE("$JS.ACK.orders$1.c.") };
	(void)state;
	assert_true(auth_guards_allow(SLICE("!ord* * \n orders \n "), &delivery));
	assert_false(auth_guards_allow(SLICE("!ord* * \n jobs \n "), &delivery));
	assert_false(auth_guards_allow(SLICE("\n "), &delivery));
	assert_true(auth_guards_allow(SLICE("\n "), &(struct msg) { .subject = SLICE("_INBOX.a") }));
}

static void each_link_on_the_way_must_allow_the_station_too(void **state)
{
	const struct msg delivery = { .to = SLICE("_INBOX.a"), .reply = SLICE("$JS.ACK.orders$1.c.") };
	static const struct {
		const char *guard, *guards;
		size_t bytes_max;
		bool is_allowed;
	} cases[] = {
		{ "", "", 100, true },
		{ "jobs \n ", "", 100, false },
		{ "", "jobs \n ", 100, false },
		{ "* \n ", "jobs \n orders \n ", 100, true },
		{ "* \n ", "jobs \n !ord* * \n ", 100, false },
		{ "jobs \n ", "jobs \n orders \n ", 100, false },
		{ "orders \n ", "jobs & orders \n * & ord* \n ", 100, true },
		{ "* \n ", "orders", 100, true }, /* without its end */
		{ "* \n ", "jobs \n ", 5, true },
		{ "jobs \n ", "orders \n ", 5, false },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf both = { 0 };
		auth_guards_restrict(
			slice_of_str(cases[i].guard), slice_of_str(cases[i].guards), cases[i].bytes_max, &both);
		if (auth_guards_allow(buf_slice(&both), &delivery) != cases[i].is_allowed) fail_msg("case %zu", i);
		buf_deinit(&both);
	}
}

static void a_deny_entry_refuses_the_origin_of_a_source(void **state)
{
#define FAR "\"external\":{\"api\":\"$JS.far.API\"}"
	static const struct {
		const char *deny, *body;
		bool is_allowed;
	} cases[] = {
		{ "$JS.far.API.>", "{\"mirror\":{\"name\":\"S\"," FAR "}}", false },
		{ "$JS.far.API.>", "{\"Sources\":[{\"name\":\"T\"},{\"name\":\"S\"," FAR "}]}", false },
		{ "$JS.far.API.>", "{\"mirror\":{\"name\":\"S\"}}", true },
		{ "$JS.near.API.>", "{\"mirror\":{\"name\":\"S\"," FAR "}}", true },
		{ "$JS.far.API.STREAM.DELETE.*", "{\"mirror\":{\"name\":\"S\"," FAR "}}", true },
		{ "$JS.far.API.CONSUMER.CREATE.S.>", "{\"mirror\":{\"name\":\"S\"," FAR "}}", false },
		{ "$JS.far.API.CONSUMER.CREATE.S.>", "{\"mirror\":{\"name\":\"T\"," FAR "}}", true },
		{ "$JS.far.API.CONSUMER.CREATE.S", "{\"mirror\":{\"name\":\"S\",\"filter_subject\":\"a\"," FAR "}}",
			false },
		{ "$JS.far.API.CONSUMER.CREATE.S.*.a", "{\"mirror\":{\"name\":\"S\",\"filter_subject\":\"b\"," FAR "}}",
			true },
		{ "$JS.far.API.CONSUMER.CREATE.S.*.a",
			"{\"mirror\":{\"name\":\"S\",\"subject_transforms\":[{\"src\":\"a\"}]," FAR "}}", false },
		{ "$JS.far.API.CONSUMER.RESET.>", "{\"mirror\":{\"name\":\"S\",\"consumer\":{\"name\":\"c\"}," FAR "}}",
			false },
	};
#undef FAR
	const struct slice subject = SLICE("$JS.hub.API.STREAM.CREATE.M");
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct pattern entry = { .subject = slice_of_str(cases[i].deny) };
		const struct permissions p = { .publish_deny = { .at = &entry, .count = 1, .is_set = true } };
		const struct link_request q = link_request_of(&p, subject, subject);
		if (link_request_allows_body(&q, slice_of_str(cases[i].body)) != cases[i].is_allowed)
			fail_msg("%s %s", cases[i].deny, cases[i].body);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(rights_on_stations_confine_a_body_for_another_domain),
		cmocka_unit_test(only_requests_have_a_rule),
		cmocka_unit_test(a_sender_is_refused_unless_somebody_vouches_for_it),
		cmocka_unit_test(one_guard_must_allow_the_station),
		cmocka_unit_test(each_link_on_the_way_must_allow_the_station_too),
		cmocka_unit_test(a_deny_entry_refuses_the_origin_of_a_source),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
