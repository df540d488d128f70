/* SPDX-License-Identifier: Apache-2.0 */
/* Aggregating flows on one node. */
#include "flow_bed.h"

#define ADD "THEBES.FLOW.ADD.f"
#define SET "THEBES.FLOW.SET.f"
#define INFO "THEBES.FLOW.INFO.f"
#define COUNTS "{'to':'A','select':['n = count(*)'],'group_by':['payload.k'],"
#define TOTALS COUNTS "'from':['S'],'window':'none'"
#define HOURS COUNTS "'window':'1h','remove':['payload.window_start','payload.window_end']"
#define HOUR_NS ((int64_t)SECONDS(3600))

static void clock_move(int hours) { sim_node_wall_jump(bed.w.n, hours * HOUR_NS); }
static void clock_begin_hour(void)
{
	sim_node_wall_jump(bed.w.n, HOUR_NS - io_wall_ns(server_node(&bed.w)->io) % HOUR_NS);
}

static void send_and_close(const char *payload)
{
	send_input(payload);
	clock_move(1);
	settle();
}

static void a_key_beyond_the_limit_counts_once_when_it_is_resent(void **state)
{
	(void)state;
	ask(ADD, TOTALS ",'max_keys':1}", "'state':'running'");
	send_input("{'k':1}");
	send_input("{'k':2}");
	settle();
	ask("DLS.RESEND.S", "{'all':true}", "dls_resend_response");
	settle();
	ask(INFO, "", "'over_limit':2");
	ask(SET, "{'max_keys':2}", "'state':'running'");
	ask("DLS.RESEND.S", "{'all':true}", "dls_resend_response");
	settle();
	bed_kill(&bed);
	send_input("{'k':2}");
	settle();
	expect_payloads("A", "{'key':1,'n':1} {'key':2,'n':1} {'key':2,'n':2} ");
	expect_header("A", 3, "Thebes-Key", "2");
}

static void a_clock_that_was_ahead_closes_only_the_windows_that_it_has_written(void **state)
{
	(void)state;
	clock_begin_hour();
	ask(ADD, HOURS ",'from':['S']}", "'state':'running'");
	send_and_close("{'k':0}");
	clock_move(1000);
	for (int i = 0; i < 40; i++) send_and_close("{'k':1}");
	clock_move(-1041);
	bed_restart(&bed);
	ask("STREAM.PURGE.A", "", "'purged':41");
	send_and_close("{'k':2}");
	send_and_close("{'k':3}");
	send_and_close("{'k':4}");
	ask("DLS.LIST.S", "", "its window is closed already");
	expect_payloads("A", "{'key':3,'n':1} {'key':4,'n':1} ");
}

static void a_replay_needs_no_more_keys_than_one_window_has(void **state)
{
	(void)state;
	clock_begin_hour();
	settle();
	for (int i = 0; i < 3; i++) {
		send_input("{'k':1}");
		bed_ask_for(&bed, "to.B", "{\"k\":1}", "\"seq\"");
		clock_move(1);
	}
	ask(ADD, HOURS ",'from':['S','B'],'max_keys':1}", "'state':'running'");
	settle();
	expect_payloads("A", "{'key':1,'n':2} {'key':1,'n':2} {'key':1,'n':2} ");
}

static void the_log_is_replaced_by_copies_that_survive_a_kill(void **state)
{
	(void)state;
	ask(ADD, TOTALS ",'having':'payload.n > 199'}", "'state':'running'");
	for (int i = 1; i <= 200; i++) {
		send_input("{'k':1}");
		run_for(MILLIS(300));
		if (i % 70 == 0) bed_kill(&bed);
	}
	settle();
	expect_payloads("A", "{'key':1,'n':200} ");
	assert_true(bed_number(&bed, "$JS.API.STREAM.INFO.flow~f", "first_seq") > 100);
}

static void a_lost_state_is_reported_as_missed_messages(void **state)
{
	(void)state;
	ask(ADD, TOTALS "}", "'state':'running'");
	send_input("{'k':1}");
	send_input("{'k':1}");
	settle();
	ask("STREAM.DELETE.flow~f", "", "success");
	settle();
	ask(INFO, "", "which its results lack");
	bed_restart(&bed);
	settle();
	ask(INFO, "", "'missed':2");
}

static void deletion_done(struct stream_req *r) { assert_int_equal(r->result, OK); }

static void a_log_with_a_gap_stops_the_flow_until_it_gets_a_start(void **state)
{
	(void)state;
	ask(ADD, TOTALS "}", "'state':'running'");
	send_input("{'k':1}");
	settle();
	struct station *inbox = stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("flow~f"));
	struct stream_req deletion = { .done = deletion_done };
	stream_delete_msg(station_stream(inbox), 1, false, &deletion);
	settle();
	bed_restart(&bed);
	send_input("{'k':1}");
	settle();
	ask("THEBES.FLOW.LOGS.f", "", "its state is damaged");
	ask(SET, "{'start':'all'}", "'name':'f'");
	settle();
	expect_payloads("A", "{'key':1,'n':1} {'key':1,'n':2} ");
}

static void totals_that_feed_themselves_end_in_a_dead_letter(void **state)
{
	(void)state;
	ask(ADD, COUNTS "'from':['S','A'],'where':'true','window':'none'}", "'state':'running'");
	send_input("{}");
	run_for(SECONDS(30));
	ask("DLS.LIST.A", "", "form a cycle");
}

static void no_stream_stores_the_requests_of_sources(void **state)
{
	(void)state;
	ask("STREAM.CREATE.C", "{'name':'C','subjects':['_GR_.flow.*']}", "did_create");
	ask(ADD, COUNTS "'from':['B'],'window':'none'}", "'state':'running'");
	bed_ask_for(&bed, "to.B", "{\"k\":1}", "\"seq\"");
	settle();
	expect_payloads("A", "{'key':1,'n':1} ");
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.C", "last_seq"), 0);
}

static void different_keys_have_different_headers(void **state)
{
	static const char *const keys[][2] = { { "42", "42" }, { "'42'", "\"42\"" }, { "true", "true" },
		{ "'true'", "\"true\"" }, { "''", "\"\"" }, { "'a '", "\"a \"" }, { "' a'", "\" a\"" }, { "'a'", "a" },
		{ "'null'", "\"null\"" }, { "'[1,2]'", "\"[1,2]\"" }, { "'[a]'", "[a]" }, { "'007'", "007" },
		{ "'\\'42\\''", "\\\"42\\\"" } };
	struct buf payload = { 0 };
	(void)state;
	ask(ADD, TOTALS "}", "'state':'running'");
	for (size_t i = 0; i < COUNT_OF(keys); i++, buf_clear(&payload)) {
		buf_printf(&payload, "{'k':%s}", keys[i][0]);
		send_input(buf_str(&payload));
		settle();
		expect_header("A", i + 1, "Thebes-Key", keys[i][1]);
	}
	buf_deinit(&payload);
}

static void a_message_that_is_late_for_one_of_its_windows_counts_as_late(void **state)
{
	(void)state;
	clock_begin_hour();
	run_for(SECONDS(10));
	ask(ADD,
		COUNTS "'from':['S'],'window':'2h','every':'1h','time':'stored_time - payload.age',"
		       "'remove':['payload.window_start','payload.window_end']}",
		"'state':'running'");
	send_input("{'k':1,'age':0}");
	send_input("{'k':2,'age':60}");
	send_input("{'k':3,'age':7200}");
	settle();
	ask(INFO, "", "'failed':1,'unreadable':0,'late':2");
	clock_move(2);
	settle();
	expect_payloads("A", "{'key':1,'n':1} {'key':2,'n':1} {'key':1,'n':1} ");
}

static void a_window_waits_for_disk_space_without_a_restart(void **state)
{
	const uint64_t capacity_bytes = sim_disk(bed.w.n)->capacity_bytes;
	(void)state;
	clock_begin_hour();
	ask(ADD, HOURS ",'from':['S']}", "'state':'running'");
	send_input("{'k':1}");
	settle();
	sim_disk(bed.w.n)->capacity_bytes = sim_disk_used_bytes(bed.w.n) + 150 * MIB;
	run_for(SECONDS(10));
	clock_move(1);
	settle();
	for (int i = 0; i < 10; i++) {
		run_for(MILLIS(300));
		ask(INFO, "", "'trouble':'the disk has no space for its state'");
	}

	sim_disk(bed.w.n)->capacity_bytes = capacity_bytes;
	settle();
	ask(INFO, "", "'state':'running'");
	expect_payloads("A", "{'key':1,'n':1} ");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(a_key_beyond_the_limit_counts_once_when_it_is_resent),
		STORY(a_clock_that_was_ahead_closes_only_the_windows_that_it_has_written),
		STORY(a_replay_needs_no_more_keys_than_one_window_has),
		STORY(the_log_is_replaced_by_copies_that_survive_a_kill),
		STORY(a_lost_state_is_reported_as_missed_messages),
		STORY(a_log_with_a_gap_stops_the_flow_until_it_gets_a_start),
		STORY(totals_that_feed_themselves_end_in_a_dead_letter),
		STORY(no_stream_stores_the_requests_of_sources),
		STORY(different_keys_have_different_headers),
		STORY(a_message_that_is_late_for_one_of_its_windows_counts_as_late),
		STORY(a_window_waits_for_disk_space_without_a_restart),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
