/* SPDX-License-Identifier: Apache-2.0 */
/* Operations against scripts of calls and answers. JSON is written with ' for ". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "thebes/station_requests.h"

#define ERROR(code) "{'error':{'err_code':" #code "}}"
#define NO_STREAM ERROR(10059)
#define NO_CONSUMER ERROR(10014)
#define DENIED ERROR(15601)
#define STREAM(name, config, state) "{'config':{'name':'" name "'" config "},'state':{" state "}}"
#define GROUP(stream, more) "{'name':'g','stream_name':'" stream "','config':{'durable_name':'g'}" more "}"

struct exchange {
	const char *subject, *answer;
	const char *in_body; /* NULL: the body is not checked */
};

static json_t *json_of(const char *text)
{
	char *copy = mem_strdup(text);
	for (char *c = copy; *c; c++)
		if (*c == '\'') *c = '"';
	json_t *value = json_loads(copy, JSON_DECODE_ANY, NULL);
	mem_free(copy);
	assert_non_null(value);
	return value;
}

static void assert_contains(json_t *value, const char *part)
{
	char *text = json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS);
	for (char *c = text; *c; c++)
		if (*c == '"') *c = '\'';
	if (!strstr(text, part)) fail_msg("%s lacks %s", text, part);
	free(text);
}

/* The job must make exactly the calls of the script, which ends with a zeroed row. */
static void operation_expect(
	enum station_request request, const char *body, const struct exchange *script, const char *in_result)
{
	struct operation *op = station_operation_new(request, json_of(body));
	for (; script->subject; script++) {
		struct operation_call *call = operation_next(op);
		assert_string_equal(call ? buf_str(&call->subject) : "no call", script->subject);
		if (script->in_body) assert_contains(call->body, script->in_body);
		assert_null(operation_result(op));
		operation_answer(op, call, script->answer ? json_of(script->answer) : NULL, 0);
	}
	assert_null(operation_next(op));
	assert_contains(operation_result(op), in_result);
	operation_free(op);
}

#define SCRIPT(...) ((const struct exchange[]) { __VA_ARGS__, { 0 } })
#define CALL(subject, answer)                                                                                          \
	{                                                                                                              \
		subject, answer, NULL                                                                                  \
	}
#define FIND_S(config, state)                                                                                          \
	CALL("STREAM.INFO.s$1", STREAM("s$1", config, state)), CALL("STREAM.INFO.s$2", NO_STREAM),                     \
		CALL("STREAM.INFO.s", NO_STREAM)
#define LOAD_G(more)                                                                                                   \
	CALL("CONSUMER.INFO.s$1.g", GROUP("s$1", more)), CALL("CONSUMER.INFO.s$1.g", GROUP("s$1", more)),              \
		CALL("CONSUMER.INFO.s$1.g~reset", NO_CONSUMER)

static void invalid_requests_make_no_call(void **state)
{
	static const char *const bodies[] = { "[]", "{'station':7}", "{'station':'s','dryrun':true}",
		"{'station':'s','dry_run':1}", "{'station':'s','known_partitions':10001}",
		"{'station':'s','known_partitions':-1}" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bodies); i++)
		operation_expect(REQUEST_STATION_DELETE, bodies[i], &(struct exchange) { 0 }, "'err_code':15600");
	operation_expect(REQUEST_STATION_DELETE, "{'station':'s.>'}", &(struct exchange) { 0 }, "'err_code':15603");
}

static void a_missing_partition_hides_no_other(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_INFO, "{'station':'a.b'}",
		SCRIPT(CALL("STREAM.INFO.a#b$1", "{'error':{'err_code':10059},'later_partition':3}"),
			CALL("STREAM.INFO.a#b$3", STREAM("a#b$3", "", "")), CALL("STREAM.INFO.a#b$4", NO_STREAM)),
		"'missing_partition':1,'partitions':[{'config':{'name':'a#b$3'}");
}

static void a_name_with_two_meanings_changes_nothing(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_PURGE, "{'station':'s'}",
		SCRIPT(CALL("STREAM.INFO.s$1", STREAM("s$1", "", "")), CALL("STREAM.INFO.s$2", NO_STREAM),
			CALL("STREAM.INFO.s", STREAM("s", "", ""))),
		"'err_code':15604");
}

static void partition_one_is_deleted_after_all_others(void **state)
{
	struct operation *op =
		station_operation_new(REQUEST_STATION_DELETE, json_of("{'station':'s','known_partitions':3}"));
	struct operation_call *third = operation_next(op), *second = operation_next(op);
	(void)state;
	assert_string_equal(buf_str(&third->subject), "STREAM.DELETE.s$3");
	assert_null(operation_next(op));
	operation_answer(op, second, json_of(NO_STREAM), 0);
	assert_null(operation_next(op));
	operation_answer(op, third, json_of("{}"), 0);
	assert_string_equal(buf_str(&operation_next(op)->subject), "STREAM.DELETE.s$1");
	operation_free(op); /* with a call in flight */
	operation_expect(REQUEST_STATION_DELETE, "{'station':'s','known_partitions':3}",
		SCRIPT(CALL("STREAM.DELETE.s$3", "{}"), CALL("STREAM.DELETE.s$2", NULL)),
		"'changed_partitions':1,'error':{'cause':'timeout','code':504");
}

static void new_partitions_get_settings_and_groups(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_GROW, "{'station':'s','partitions':2}",
		SCRIPT(CALL("STREAM.INFO.s$1", STREAM("s$1", ",'max_msgs':7,'first_seq':9", "'consumer_count':2")),
			CALL("STREAM.INFO.s$2", NO_STREAM),
			CALL("CONSUMER.LIST.s$1", "{'total':2,'consumers':[{'config':{'name':'temporary'}}]}"),
			{ "CONSUMER.LIST.s$1",
				"{'total':2,'consumers':[{'stream_name':'s$1','config':{'durable_name':'g','filter_"
				"subject':'s$1.x'}}]}",
				"{'offset':1}" },
			{ "STREAM.CREATE.s$2", "{}", "{'max_msgs':7,'name':'s$2','subjects':['s$2.>']}" },
			{ "CONSUMER.DURABLE.CREATE.s$2.g", DENIED, "'filter_subject':'s$2.x'" },
			{ "STREAM.UPDATE.s$1", "{}", "'thebes.by_name.partitions':'2'" }, CALL("STREAM.LIST", DENIED)),
		"{'changed_partitions':1,'lacking_groups':[{'consumer':'g'");
}

#define GROW_S                                                                                                         \
	CALL("STREAM.INFO.s$1", STREAM("s$1", "", "")), CALL("STREAM.INFO.s$2", STREAM("s$2", "", "")),                \
		CALL("STREAM.INFO.s$3", NO_STREAM), CALL("STREAM.CREATE.s$3", "{}"), CALL("STREAM.UPDATE.s$1", "{}")
#define MIRROR(name, origin) STREAM(name, ",'mirror':{'name':'" origin "','opt_start_seq':5}", "")
#define SOURCING(name, sources) STREAM(name, ",'sources':[" sources "]", "")

static void only_copies_of_all_partitions_are_extended(void **state)
{
	static const char *const first = "{'total':7,'streams':[" MIRROR("m$1", "s$1") "," MIRROR("part$1", "s$1") "]}";
	static const char *const second = "{'total':7,'streams':[" MIRROR("m$2", "s$2") "," SOURCING(
		"a$1", "{'name':'s$1'}") "," SOURCING("a$2", "{'name':'s$2'}") "]}";
	static const char *const third =
		"{'total':7,'streams':[" SOURCING("plain", "{'name':'s$1'},{'name':'s$2'}") "," SOURCING(
			"far$1", "{'name':'s$1','external':{}},{'name':'s$2'}") "]}";
	(void)state;
	operation_expect(REQUEST_STATION_GROW, "{'station':'s','partitions':3}",
		SCRIPT(GROW_S, CALL("STREAM.LIST", first),
			{ "STREAM.LIST", second, "{'offset':2,'thebes_copies':true}" }, CALL("STREAM.LIST", third),
			{ "THEBES.STATION.CREATE", DENIED,
				"{'origins':{'mirror':true,'names':['s'],'source':{}},'station':'m'}" },
			{ "STREAM.UPDATE.a$1", "{}", "'sources':[{'name':'s$1'},{'name':'s$3'}]" }),
		"'lacking_copies':[{'error':{'err_code':15601},'station':'m'}]");
	operation_expect(REQUEST_STATION_GROW, "{'station':'s','partitions':3}",
		SCRIPT(GROW_S, CALL("STREAM.LIST", NULL)), "'copies_unknown':true");
}

static void an_update_keeps_a_concurrent_change(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_UPDATE, "{'station':'s','changes':{'max_msgs':5,'metadata':{'a':null}}}",
		SCRIPT(FIND_S(",'metadata':{'a':'1'}", ""), CALL("STREAM.UPDATE.s$1", ERROR(15000)),
			CALL("STREAM.INFO.s$1", STREAM("s$1", ",'metadata':{'a':'1','b':'2'}", "")),
			{ "STREAM.UPDATE.s$1", "{}",
				"{'max_msgs':5,'metadata':{'b':'2'},'name':'s$1','thebes_expected_config':" }),
		"'changed_partitions':1");
}

static void messages_are_lost_only_with_consent(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_UPDATE, "{'station':'s','changes':{'max_msgs':5}}",
		SCRIPT(FIND_S("", "'messages':6")), "'err_code':15605");
	operation_expect(REQUEST_GROUP_RESET,
		"{'station':'s','group':'g','start':{'deliver_policy':'by_start_sequence','opt_start_seq':4}}",
		SCRIPT(FIND_S(",'retention':'interest'", "'last_seq':5"), LOAD_G(",'ack_floor':{'stream_seq':2}"),
			{ "STREAM.MSG.GET.s$1", "{'message':{'seq':3}}", "'seq':3" }),
		"'err_code':15605");
}

static void a_reset_reports_that_its_request_is_denied(void **state)
{
	(void)state;
	operation_expect(REQUEST_GROUP_RESET, "{'station':'s','group':'g','start':{'deliver_policy':'new'}}",
		SCRIPT(FIND_S("", ""), LOAD_G(""),
			{ "THEBES.CONSUMER.RESET.s$1.g", DENIED, "{'deliver_policy':'new'}" }),
		"'failed_step':'unsupported'");
}

static void a_member_joins_a_group_that_it_may_not_change(void **state)
{
	(void)state;
	operation_expect(REQUEST_GROUP_JOIN,
		"{'station':'s','group':'g','known_partitions':2,'changes':{'ack_wait':9},'last_messages':2}",
		SCRIPT(CALL("CONSUMER.INFO.s$1.g", GROUP("s$1", "")), CALL("CONSUMER.DURABLE.CREATE.s$1.g", DENIED),
			CALL("CONSUMER.INFO.s$2.g", NO_CONSUMER),
			CALL("STREAM.INFO.s$2", STREAM("s$2", "", "'last_seq':10")),
			{ "CONSUMER.DURABLE.CREATE.s$2.g", "{}", "'opt_start_seq':9" }),
		"{'changed_partitions':1,'consumer':'g','is_station'");
}

static void a_restricted_user_lists_the_streams_that_it_may_see(void **state)
{
	(void)state;
	operation_expect(REQUEST_STATION_LIST, "{}",
		SCRIPT(CALL("STREAM.LIST", DENIED), CALL("STREAM.NAMES", "{'total':3,'streams':['a$1','b$1']}"),
			CALL("STREAM.INFO.a$1", DENIED), CALL("STREAM.INFO.b$1", STREAM("b$1", "", ""))),
		"{'next_offset':2,'partitions':[{'config':{'name':'b$1'},"
		"'jobs':{'dead':0,'delayed':0,'retrying':0,'running':0,'waiting':0},'state':{}}],'restricted':true}");
}

#define TWO_PARTITIONS "{'station':'s','known_partitions':2,"

static void an_invalid_selection_removes_no_dead_letter(void **state)
{
	static const char *const bodies[] = { TWO_PARTITIONS "'all':false}", TWO_PARTITIONS "'all':true,'ids':[]}",
		TWO_PARTITIONS "'all':true,'limit':1}", TWO_PARTITIONS "'all':true,'dryrun':true}",
		TWO_PARTITIONS "'all':true,'erase':true}", TWO_PARTITIONS "'all':true,'group':'A','consumer':'b'}",
		TWO_PARTITIONS "'ids':['1:1'],'group':'g'}", TWO_PARTITIONS "'ids':['1:1','3:1']}",
		TWO_PARTITIONS "'ids':['1:1',null]}", TWO_PARTITIONS "'ids':['']}", TWO_PARTITIONS "'ids':[1]}" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bodies); i++)
		operation_expect(REQUEST_DLS_DROP, bodies[i], &(struct exchange) { 0 }, "'code':400");
}

static void no_dead_letter_is_tried_after_an_outage(void **state)
{
	(void)state;
	operation_expect(REQUEST_DLS_DROP, TWO_PARTITIONS "'ids':['1:1','2:1','1:2'],'keep_going':true}",
		SCRIPT(CALL("DLS.DROP.s$1", ERROR(15201)), CALL("DLS.DROP.s$2", NULL)), "'err_code':15602},'id':2");
}

static void the_exact_name_of_a_consumer_wins_where_it_has_dead_letters(void **state)
{
	(void)state;
	operation_expect(REQUEST_DLS_DROP, TWO_PARTITIONS "'all':true,'group':'G'}",
		SCRIPT(CALL("DLS.LIST.s$1", "{'total':1}"), CALL("DLS.LIST.s$2", "{'total':0}"),
			{ "DLS.DROP.s$1", "{'job':{'state':'done','total':1}}", "'group':'G'" },
			{ "DLS.DROP.s$2", "{'job':{'state':'running','total':2}}", "'group':'g'" }),
		"'state':'running','total':3");
}

#define PROTECTED ",'metadata':{'thebes.protect':'on'}"
#define AGED(state)                                                                                                    \
	"{'ts':'2030-01-01T10:00:00Z','config':{'name':'s'},'state':{'first_ts':'2030-01-01T01:00:00Z'," state "}}"
#define HOURLY "{'station':'s','exact':true,'changes':{'max_age':3600000000000}}"

static void a_lower_age_counts_the_older_messages_exactly_or_not_at_all(void **state)
{
	const struct exchange first_kept = { "STREAM.MSG.GET.s", "{'message':{'seq':8}}", "2030-01-01T09:00:00" };
	(void)state;
	operation_expect(REQUEST_STATION_UPDATE, HOURLY,
		SCRIPT(CALL("STREAM.INFO.s", AGED("'messages':8,'first_seq':3,'last_seq':10")), first_kept),
		"'text':'removes 5 messages; keeps messages only for 1h'");
	operation_expect(REQUEST_STATION_UPDATE, HOURLY,
		SCRIPT(CALL("STREAM.INFO.s", AGED("'messages':6,'first_seq':3,'last_seq':10")), first_kept,
			CALL("STREAM.INFO.s", AGED("'messages':6,'first_seq':3,'last_seq':10,'deleted':[4,9]"))),
		"'messages':4");
	operation_expect(REQUEST_STATION_UPDATE, HOURLY,
		SCRIPT(CALL("STREAM.INFO.s", AGED("'messages':6,'first_seq':3,'last_seq':10")), first_kept,
			CALL("STREAM.INFO.s", AGED("'messages':6,'first_seq':3,'last_seq':10,'deleted':[4]"))),
		"'messages':null");
	operation_expect(REQUEST_STATION_UPDATE, HOURLY,
		SCRIPT(CALL("STREAM.INFO.s", AGED("'messages':8,'first_seq':3,'last_seq':10")),
			CALL("STREAM.MSG.GET.s", DENIED)),
		"removes an unknown number of messages");
}

static void a_protected_stream_is_deleted_only_with_a_confirmation(void **state)
{
	const struct exchange found = CALL("STREAM.INFO.s", STREAM("s", PROTECTED, "'messages':2"));
	const struct exchange deleted = { "STREAM.DELETE.s", "{'success':true}", "'thebes_accept_loss':true" };
	const struct exchange flows = CALL("THEBES.FLOW.LIST", "{'flows':[{'name':'f','definition':{'to':'s'}}]}");
	(void)state;
	operation_expect(
		REQUEST_STATION_DELETE, "{'station':'s','exact':true}", SCRIPT(found, flows), "'err_code':15630");
	operation_expect(REQUEST_STATION_DELETE, "{'station':'s','exact':true,'accept_loss':true,'dry_run':true}",
		SCRIPT(found, flows), "removes 2 messages; stops the flow f");
	operation_expect(REQUEST_STATION_DELETE, "{'station':'s','exact':true,'accept_loss':true}",
		SCRIPT(found, deleted), "'changed_partitions':1");
	operation_expect(REQUEST_STATION_DELETE, "{'station':'s','exact':true,'accept_loss':true}",
		SCRIPT(CALL("STREAM.INFO.s", ERROR(15607)), CALL("STREAM.DELETE.s", ERROR(15630)), deleted),
		"'changed_partitions':1");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(invalid_requests_make_no_call),
		cmocka_unit_test(a_missing_partition_hides_no_other),
		cmocka_unit_test(a_name_with_two_meanings_changes_nothing),
		cmocka_unit_test(partition_one_is_deleted_after_all_others),
		cmocka_unit_test(new_partitions_get_settings_and_groups),
		cmocka_unit_test(only_copies_of_all_partitions_are_extended),
		cmocka_unit_test(an_update_keeps_a_concurrent_change),
		cmocka_unit_test(messages_are_lost_only_with_consent),
		cmocka_unit_test(a_reset_reports_that_its_request_is_denied),
		cmocka_unit_test(a_member_joins_a_group_that_it_may_not_change),
		cmocka_unit_test(a_restricted_user_lists_the_streams_that_it_may_see),
		cmocka_unit_test(an_invalid_selection_removes_no_dead_letter),
		cmocka_unit_test(no_dead_letter_is_tried_after_an_outage),
		cmocka_unit_test(the_exact_name_of_a_consumer_wins_where_it_has_dead_letters),
		cmocka_unit_test(a_lower_age_counts_the_older_messages_exactly_or_not_at_all),
		cmocka_unit_test(a_protected_stream_is_deleted_only_with_a_confirmation),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
