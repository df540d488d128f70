/* SPDX-License-Identifier: Apache-2.0 */
/* Flows between the streams of one node. */
#include "flow_bed.h"

#include <stdio.h>

#include "thebes/consumer_owned.h"
#include "thebes/origins.h"

#define ADD "THEBES.FLOW.ADD.f"
#define SET "THEBES.FLOW.SET.f"
#define INFO "THEBES.FLOW.INFO.f"

static void send_numbers(unsigned first, unsigned last)
{
	char payload[40];
	for (unsigned n = first; n <= last; n++) {
		(void)snprintf(payload, sizeof payload, "{'n':%u}", n);
		send_input(payload);
	}
}

static void invalid_flows_are_refused(void **state)
{
	static const char *const rows[][2] = { { "{}", "it needs from and to" },
		{ "{'from':'S','to':'A'}", "from must be a list" },
		{ "{'from':['S','S'],'to':'A'}", "from has S twice" },
		{ "{'from':['S'],'to':'A','wher':'1'}", "there is no field wher" },
		{ "{'from':['S'],'to':'A','where':'payload.n >'}", "where, column 12" },
		{ "{'from':['S'],'to':'x-{payload.}'}", "to, column" },
		{ "{'from':['S'],'to':'x-{payload.n'}", "without its }" },
		{ "{'from':['S'],'to':'A','else':'B'}", "else needs where" },
		{ "{'from':['S'],'to':'A','set':['n']}", "set, column" },
		{ "{'from':['S'],'to':'A','bucket':'b'}", "need a function" },
		{ "{'from':['S'],'to':'A','start':0}", "start must be" },
		{ "{'from':['S'],'to':'A','subject':'x'}", "does not have the subject x" },
		{ "{'from':['A'],'to':'S'}", "has no subject without wildcards" },
		{ "{'from':['B','A'],'to':'A'}", "its target is also its source" },
		{ "{'from':['A'],'where':'TRUE','to':'B','else':'A'}", "else is also its source" },
		{ "{'from':['S'],'to':'flow~g'}", "names the inbox" },
		{ "{'from':['nowhere'],'to':'A'}", "there is no station nowhere" },
		{ "{'from':['S'],'to':'a b'}", "there is no station a b" }, { "[", "10025" } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(rows); i++) ask(ADD, rows[i][0], rows[i][1]);
	ask("THEBES.FLOW.ADD.a~b", "{'from':['S'],'to':'A'}", "its name must have");
	ask(SET, "{}", "there is no flow f");
	ask(ADD, "{'from':['S'],'to':'A'}", "'state':'running'");
	ask(ADD, "{'from':['S'],'to':'A'}", "exists already");
	ask(SET, "{'to':'B','expected_revision':1}", "another request has changed");
}

static void messages_are_filtered_edited_and_routed(void **state)
{
	(void)state;
	send_numbers(1, 2);
	ask(ADD,
		"{'from':['S'],'where':'payload.n > 1','to':'A','else':'B','set':['payload.m = payload.n * 2'],"
		"'remove':['payload.n'],'key':'payload.n'}",
		"'name':'f'");
	send_numbers(3, 3);
	send_input("text");
	settle();
	expect_payloads("A", "{'m':4} {'m':6} ");
	expect_payloads("B", "{'n':1} ");
	ask("DLS.LIST.S", "", "its condition cannot be computed: the payload is not JSON");
	expect_header("A", 2, "Thebes-Key", "3");
	expect_header("A", 2, FLOW_HOPS_HEADER, "1");
	ask(INFO, "",
		"'lag':0,'dead_letters':1,'missed':0,'read':4,'written':3,'unmatched':1,'dropped':0,'failed':1,'"
		"unreadable':1");
	ask("THEBES.FLOW.TEST", "{'name':'f','count':2,'flow':{'to':'B'}}", "'target':'B','outcome':'written'");
	ask("THEBES.TRACE.JOURNEY.S", "{'seq':3}", "'led_to':[{'via':'flow','station':'A'");
	bed_kill(&bed);
	send_numbers(4, 4);
	settle();
	expect_payloads("A", "{'m':4} {'m':6} {'m':8} ");
}

static void a_flow_starts_where_it_is_told_and_again_with_a_new_start(void **state)
{
	(void)state;
	send_numbers(1, 2);
	run_for(MILLIS(10));
	ask(ADD, "{'from':['S'],'to':'A','start':'new'}", "running");
	send_numbers(3, 3);
	settle();
	ask(SET, "{'description':'no new start'}", "running");
	ask(SET, "{'start':2}", "running");
	settle();
	expect_payloads("A", "{'n':3} {'n':2} {'n':3} ");
	ask("THEBES.FLOW.DELETE.f", "", "success");
	ask(ADD, "{'from':['S'],'to':'A'}", "running");
	settle();
	expect_payloads("A", "{'n':3} {'n':2} {'n':3} {'n':1} {'n':2} {'n':3} ");
}

static void a_field_chooses_the_target_and_dead_letters_are_resent_once(void **state)
{
	(void)state;
	target_make("C", ",'max_msg_size':60");
	ask(ADD, "{'from':['S'],'to':'{payload.t}'}", "running");
	send_input("{'t':'A'}");
	send_input("{'t':'D'}");
	send_input("{}");
	send_input("{'t':'C','long':'                                        '}");
	send_input("{'t':'C'}");
	settle();
	ask("DLS.LIST.S", "", "there is no station or stream D");
	ask("DLS.LIST.S", "", "has no value for this message");
	ask("THEBES.FLOW.LOGS.f", "", "message 4 is a dead letter: C has refused it");
	expect_payloads("C", "{'t':'C'} ");
	target_make("D", "");
	ask("DLS.RESEND.S", "{'all':true}", "dls_resend_response");
	settle();
	expect_payloads("D", "{'t':'D'} ");
	ask(INFO, "", "'lag':0,'dead_letters':2");
	ask(SET, "{'to':'B'}", "running");
	ask("DLS.RESEND.S", "{'all':true}", "dls_resend_response");
	settle();
	expect_payloads("B", "{} {'t':'C','long':'                                        '} ");
	ask(INFO, "", "'lag':0,'dead_letters':0");
}

static void a_full_target_makes_it_wait_and_a_change_neither_loses_nor_doubles(void **state)
{
	(void)state;
	target_make("C", ",'max_msgs':1,'discard':'new'");
	bed_ask_for(&bed, "to.C", "full", "\"seq\":1");
	send_numbers(1, 4);
	ask(ADD, "{'from':['S'],'where':'payload.n % 2 = 0','to':'A','else':'C'}", "'name':'f'");
	settle();
	ask(INFO, "", "'trouble':'it cannot write to C: ");
	ask(INFO, "", "'lag':4");
	expect_payloads("A", "{'n':2} {'n':4} ");
	bed_kill(&bed);
	settle();
	ask(SET, "{'where':'payload.n < 3','else':'B'}", "'name':'f'");
	settle();
	expect_payloads("A", "{'n':2} {'n':4} {'n':1} ");
	expect_payloads("B", "{'n':3} ");
	ask(INFO, "", "'state':'running','lag':0");
}

/* Replaces a text in the stored plan of the paused flow. */
static void plan_replace(const char *text, const char *replacement)
{
	struct station *s = stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("S"));
	struct consumer *c = consumers_find(station_consumers(s), SLICE("flow~f"));
	const struct slice plan = consumer_annotation(c);
	const uint8_t *found = memmem(plan.p, plan.n, text, strlen(text));
	assert_non_null(found);

	struct buf changed = { 0 };
	const size_t at = (size_t)(found - plan.p);
	buf_printf(&changed, "%.*s%s%.*s", SLICE_FMT(slice_first(plan, at)), replacement,
		SLICE_FMT(slice_from(plan, at + strlen(text))));
	assert_int_equal(consumer_propose_annotation(c, buf_slice(&changed)), OK);
	station_mark_dirty(s);
	settle();
	buf_deinit(&changed);
}

/* The condition is true today, but not in a plan without the `marks`. That plan has stored message 1 in B, and waits
 * with message 2 for C. */
static void expect_old_plan_to_settle(const char *marks, const char *condition)
{
	struct buf where = { 0 }, change = { 0 };
	target_make("C", ",'max_msgs':1,'discard':'new'");
	bed_ask_for(&bed, "to.C", "full", "\"seq\":1");
	send_numbers(1, 2);
	ask(ADD, "{'from':['S'],'where':'payload.n = 2','to':'C','else':'B'}", "'name':'f'");
	settle();
	ask(SET, "{'paused':true}", "'state':'paused'");
	buf_printf(&where, "payload.n = 2 OR %s", condition);
	plan_replace("payload.n = 2", buf_str(&where));
	plan_replace(",\"checked\":true", "");
	if (marks) plan_replace(marks, "");
	ask(INFO, "", "'lag':2");

	ask("STREAM.UPDATE.C", "{'name':'C','subjects':['to.C']}", "'max_msgs':-1");
	buf_printf(&change, "{\"paused\":false,\"where\":\"%s\"}", buf_str(&where));
	bed_ask_for(&bed, "$JS.API." SET, buf_str(&change), "\"name\":\"f\"");
	send_numbers(3, 3);
	settle();
	expect_payloads("B", "{'n':1} ");
	expect_payloads("C", "full {'n':2} {'n':3} ");
	ask(INFO, "", "'lag':0,'dead_letters':0");
	buf_deinit(&where);
	buf_deinit(&change);
}

static void a_plan_without_doubles_is_settled_in_its_dialect(void **state)
{
	(void)state;
	expect_old_plan_to_settle(",\"doubles\":true,\"types\":true,\"strict\":true",
		"1.2345678901234567 * 1.2345678901234567 * 1.2345678901234567 > 1");
}

static void a_plan_without_type_hints_is_settled_in_its_dialect(void **state)
{
	(void)state;
	expect_old_plan_to_settle(
		",\"types\":true,\"strict\":true", "CAST(truncate_time('9999-12-31', 'month') AS DATE) > '2100'");
}

static void a_plan_that_takes_invalid_arguments_for_null_is_settled_in_its_dialect(void **)
{
	expect_old_plan_to_settle(nullptr, "1 / (payload.n - 1) = 0.5");
}

/* Message 1 has the wrong type for the condition. It is stored, so it must not become a dead letter too. */
static void a_plan_that_takes_wrong_types_for_null_is_settled_in_its_dialect(void **state)
{
	(void)state;
	expect_old_plan_to_settle(",\"strict\":true", "payload.n = 3 OR payload.n = 'one'");
}

static void waiting_flows_hold_a_share_of_the_memory_budget(void **state)
{
	enum { FLOWS = 8, MSGS = 100, MSG_BYTES = 10000, LARGE_BYTES = 50000 };
	static char payload[LARGE_BYTES + 1];
	struct mem_quota *memory = &server_node(&bed.w)->memory;
	char subject[40];
	(void)state;
	target_make("C", ",'max_msgs':1,'discard':'new'");
	bed_ask_for(&bed, "to.C", "full", "\"seq\":1");
	memset(payload, 'x', MSG_BYTES);
	for (unsigned i = 0; i < MSGS; i++) send_input(payload);
	memory->limit_bytes = 2 * MIB;
	for (unsigned i = 0; i < FLOWS; i++) {
		(void)snprintf(subject, sizeof subject, ADD "%u", i);
		ask(subject, "{'from':['S'],'to':'C'}", "'name':'f");
	}
	settle();
	assert_in_range(memory->used_bytes, FLOWS * MSG_BYTES, MIB);

	memset(payload, 'x', LARGE_BYTES); /* more than the share of a flow */
	send_input(payload);
	send_input("last");
	ask("STREAM.UPDATE.C", "{'name':'C','subjects':['to.C']}", "'max_msgs':-1");
	settle();
	settle();
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.C", "messages"), 1 + FLOWS * (MSGS + 2));
}

static void a_target_that_is_gone_makes_it_wait(void **state)
{
	(void)state;
	ask(ADD, "{'from':['S'],'to':'A'}", "running");
	send_numbers(1, 1);
	settle();
	ask("STREAM.DELETE.A", "", "success");
	send_numbers(2, 3);
	settle();
	ask(INFO, "", "there is no station or stream A");
	target_make("A", "");
	settle();
	expect_payloads("A", "{'n':2} {'n':3} ");
}

static void retention_that_overtakes_it_is_reported(void **state)
{
	(void)state;
	ask(ADD, "{'from':['S'],'to':'A'}", "running");
	send_numbers(1, 1);
	settle();
	ask(SET, "{'paused':true}", "'state':'paused'");
	ask("STREAM.UPDATE.S", "{'name':'S','subjects':['s.>'],'max_msgs':2}", "config");
	send_numbers(2, 6);
	ask(INFO, "", "'missed_ranges':[{'first':2,'last':4}]");
	ask(SET, "{'paused':false}", "running");
	settle();
	ask("THEBES.FLOW.LOGS.f", "", "missed the messages 2 to 4");
	send_numbers(7, 7);
	settle();
	bed_restart(&bed);
	settle();
	ask(INFO, "", "'missed':3,'missed_ranges':[{'first':2,'last':4}]");
	expect_payloads("A", "{'n':1} {'n':5} {'n':6} {'n':7} ");
}

static void a_cycle_ends_in_a_dead_letter(void **state)
{
	(void)state;
	ask(ADD, "{'from':['A'],'to':'B'}", "running");
	ask("THEBES.FLOW.ADD.g", "{'from':['B'],'to':'A'}", "running");
	bed_ask_for(&bed, "to.A", "x", "\"seq\":1");
	settle();
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.B", "last_seq"), FLOW_HOPS_MAX / 2);
	ask("DLS.LIST.A", "", "form a cycle");
}

/* The names differ only in case, so all lead to one station. */
static void more_targets_than_a_plan_holds_are_served(void **state)
{
	struct buf wanted = { 0 };
	(void)state;
	ask("STREAM.CREATE.stations$1", "{'name':'stations$1','subjects':['stations$1.>']}", "did_create");
	for (unsigned n = 0; n < 140; n++) {
		char payload[] = "stations";
		for (unsigned bit = 0; bit < 8; bit++) payload[bit] ^= (char)((n >> bit & 1) << 5);
		send_input(payload);
		buf_printf(&wanted, "%s ", payload);
	}
	ask(ADD, "{'from':['S'],'to':'{payload}'}", "'name':'f'");
	settle();
	expect_payloads("stations$1", buf_str(&wanted));
	ask(INFO, "", "'lag':0,'dead_letters':0,'missed':0,'read':140,'written':140");
	buf_deinit(&wanted);
}

static void its_group_and_its_origins_end_with_it(void **state)
{
	struct origin origin;
	(void)state;
	const struct stream *target =
		station_stream(stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("A")));
	ask(ADD, "{'from':['S'],'to':'A'}", "running");
	send_numbers(1, 1);
	settle();
	bed_pull(&bed, "flow~f", "1", 1);
	assert_int_equal(bed.got[0].status, 409);
	ask(SET, "{'from':['B']}", "running");
	settle();
	ask("CONSUMER.INFO.S.flow~f", "", "consumer not found");
	ask("THEBES.FLOW.DELETE.f", "", "success");
	settle();
	ask("CONSUMER.INFO.B.flow~f", "", "consumer not found");
	assert_true(stream_origin_at(target, 0, &origin));
	for (unsigned i = 0; i < 10; i++) run_for(SECONDS(30));
	assert_false(stream_origin_at(target, 0, &origin));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(invalid_flows_are_refused),
		STORY(messages_are_filtered_edited_and_routed),
		STORY(a_flow_starts_where_it_is_told_and_again_with_a_new_start),
		STORY(a_field_chooses_the_target_and_dead_letters_are_resent_once),
		STORY(a_full_target_makes_it_wait_and_a_change_neither_loses_nor_doubles),
		STORY(a_plan_without_doubles_is_settled_in_its_dialect),
		STORY(a_plan_that_takes_wrong_types_for_null_is_settled_in_its_dialect),
		STORY(a_plan_that_takes_invalid_arguments_for_null_is_settled_in_its_dialect),
		STORY(a_plan_without_type_hints_is_settled_in_its_dialect),
		STORY(waiting_flows_hold_a_share_of_the_memory_budget),
		STORY(a_target_that_is_gone_makes_it_wait),
		STORY(retention_that_overtakes_it_is_reported),
		STORY(a_cycle_ends_in_a_dead_letter),
		STORY(more_targets_than_a_plan_holds_are_served),
		STORY(its_group_and_its_origins_end_with_it),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
