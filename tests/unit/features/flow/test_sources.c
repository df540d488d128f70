/* SPDX-License-Identifier: Apache-2.0 */
/* Gaps, lag and long waits of a source outside. Its messages are the numbers from `first` to `last`. */
#include "flow_bed.h"

#include <stdio.h>

#include "thebes/flow_ports.h"

#define ADD "THEBES.FLOW.ADD.f"
#define SET "THEBES.FLOW.SET.f"
#define INFO "THEBES.FLOW.INFO.f"

static struct {
	uint64_t first, last, next, confirmed;
	unsigned connection_count, probe_count, open_count;
	bool fails_at_gap, has_missed, is_down, hangs;
	struct flow_port *reading; /* the source has nothing for this read */
} outside;

static bool source_check(const struct flow_port *port, struct js_error *e)
{
	(void)port;
	(void)e;
	return true;
}

static void source_open(struct flow_port *port)
{
	(void)port;
	outside.open_count++;
}

static void source_close(struct flow_port *port)
{
	outside.open_count--;
	if (outside.reading == port) outside.reading = NULL;
}

static uint64_t position_parse(struct slice position)
{
	uint64_t number = 0;
	assert_true(position.n == 0 || slice_to_u64(position, &number) == OK);
	return number;
}

static void source_seek(struct flow_port *port, struct slice position)
{
	(void)port;
	outside.next = position_parse(position) + 1;
	outside.has_missed = false;
	outside.connection_count++;
}

/* Fills whole batches, which leave no room for a gap in their entry. */
static void source_read(struct flow_port *port, size_t bytes_max)
{
	char texts[FLOW_SOURCE_MSGS_MAX][U64_TEXT_MAX];
	struct flow_msg msgs[FLOW_SOURCE_MSGS_MAX];
	size_t count = 0;
	(void)bytes_max;
	outside.reading = NULL;
	if (outside.next < outside.first) {
		flow_source_missed(port, outside.first - outside.next, SLICE("removed"), !outside.has_missed);
		outside.has_missed = !outside.fails_at_gap;
		if (outside.fails_at_gap) {
			flow_port_wait(port, "it fails");
			return;
		}
		outside.next = outside.first;
	}
	for (; count < COUNT_OF(msgs) && outside.next <= outside.last; count++)
		msgs[count] =
			(struct flow_msg) { .payload = slice_of(texts[count], u64_text(texts[count], outside.next++)) };
	if (count)
		flow_source_batch(port, msgs, count, msgs[count - 1].payload);
	else
		outside.reading = port;
}

static void source_synced(struct flow_port *port, struct slice position)
{
	(void)port;
	assert_true(position_parse(position) > outside.confirmed);
	outside.confirmed = position_parse(position);
}

static void source_describe(const struct flow_port *port, struct flow_source_facts *out)
{
	(void)port;
	out->can_measure = true;
}

static void source_measure(struct flow_port *port, struct slice position)
{
	outside.probe_count++;
	if (outside.hangs) return;
	if (outside.is_down) {
		flow_port_wait(port, "down");
		return;
	}
	const int64_t msgs = (int64_t)(outside.last - position_parse(position));
	flow_source_set_lag(port, (struct source_lag) { msgs, -1, msgs * (int64_t)MIB });
	flow_port_done(port);
}

static void source_offer(uint64_t first, uint64_t last)
{
	outside.first = first;
	outside.last = last;
	if (outside.reading) source_read(outside.reading, 1);
}

static void source_connect(void)
{
	static const struct flow_source_ops source = { { source_check, source_open, source_close }, source_seek,
		source_read, source_synced, source_describe, source_measure };
	outside.reading = NULL;
	outside.open_count = 0;
	flows_set_connectors(bed_flows(), &source, NULL, NULL);
	flows_set_inspector(bed_flows(), NULL);
}

static void source_begin(const char *flow)
{
	memset(&outside, 0, sizeof outside);
	source_connect();
	ask(ADD, flow, "'stream':'flow~f'");
	settle();
}

static void crash(void)
{
	bed_kill(&bed);
	source_connect();
	settle();
}

static void expect_count(uint64_t count)
{
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.A", "messages"), count);
}

static void a_gap_that_is_found_again_counts_once(void **state)
{
	(void)state;
	source_begin("{'from':['test:topic'],'to':'A'}");
	outside.fails_at_gap = true;
	source_offer(4, 200);
	settle();
	ask(INFO, "", "'dead_letters':0,'missed':3,");
	const uint64_t last_seq = bed_number(&bed, "$JS.API.STREAM.INFO.flow~f", "last_seq");
	crash();
	ask(INFO, "", "'dead_letters':0,'missed':3,");
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.flow~f", "last_seq"), last_seq);
	outside.first = 6;
	outside.fails_at_gap = false;
	crash();
	expect_count(195);
	ask(INFO, "", "'dead_letters':0,'missed':5,");

	ask(SET, "{'paused':true}", "'state':'paused'");
	source_offer(206, 210);
	crash();
	ask(INFO, "", "'count':5,'reason':'removed'}]");
	ask(INFO, "", "'last_missed':'");
	ask(SET, "{'paused':false}", "'name':'f'");
	settle();
	expect_count(200);
	ask(INFO, "", "'dead_letters':0,'missed':10,");
}

static void only_the_last_gaps_are_listed_and_all_are_counted(void **state)
{
	(void)state;
	source_begin("{'from':['test:topic'],'to':'A'}");
	for (uint64_t n = 1; n <= 30; n++) {
		source_offer(3 * n, 3 * n);
		run_for(MILLIS(n * n));
	}
	crash();
	expect_count(30);
	ask(INFO, "", "'missed':60,'gaps':[");
}

static void inbox_limit(const char *limit)
{
	char config[400];
	const char *description = strstr(bed_ask(&bed, "$JS.API.STREAM.INFO.flow~f", ""), "\"description\":\"");
	assert_non_null(description);
	description += strlen("\"description\":\"");
	(void)snprintf(config, sizeof config,
		"{'name':'flow~f','description':'%.*s','subjects':['flow~f.>'],'retention':'workqueue',"
		"'allow_rollup_hdrs':true,'discard':'new'%s}",
		(int)strcspn(description, "\""), description, limit);
	ask("STREAM.UPDATE.flow~f", config, "'config'");
}

static void a_source_keeps_its_connection_while_the_inbox_refuses(void **state)
{
	(void)state;
	source_begin("{'from':['test:topic'],'to':'A'}");
	inbox_limit(",'max_msgs':10");
	source_offer(3, 5000);
	for (unsigned i = 0; i < 10; i++) settle();
	ask(INFO, "", "it cannot write to its inbox");
	ask(INFO, "", "'source_lag':5000");
	assert_int_equal(outside.confirmed, 0);
	inbox_limit("");
	settle();
	settle();
	ask(INFO, "", "'state':'running','lag':0,'dead_letters':0,'missed':2,");
	expect_count(4998);
	assert_int_equal(outside.confirmed, 5000);
	assert_int_equal(outside.connection_count, 1);
}

static void probes_measure_a_paused_flow_and_become_rarer(void **state)
{
	(void)state;
	source_begin("{'from':['test:topic'],'to':'A','paused':true}");
	source_offer(1, 2000);
	crash();
	ask(INFO, "", "'source_lag':2000,'held_bytes':2097152000");
	ask("THEBES.DOCTOR", "", "its replication slot holds 2.0 GiB of WAL");
	assert_int_equal(outside.connection_count, 0);
	for (unsigned i = 0; i < 200; i++) settle();
	assert_in_range(outside.probe_count, 20, 80);
	assert_int_equal(outside.open_count, 0);
	outside.is_down = true;
	for (unsigned i = 0; i < 25; i++) settle();
	ask(INFO, "", "{'source':'test:topic','measured':");
	outside.is_down = false;
	ask(SET, "{'paused':false}", "'name':'f'");
	settle();
	settle();
	ask(INFO, "", "'source_lag':0,'held_bytes':0");
}

static void a_node_has_few_probes_at_a_time(void **state)
{
	(void)state;
	memset(&outside, 0, sizeof outside);
	outside.hangs = true;
	source_connect();
	ask(ADD, "{'from':['c:a','c:b','c:c','c:d','c:e','c:f','c:g','c:h','c:i'],'to':'A','paused':true}",
		"'name':'f'");
	settle();
	assert_int_equal(outside.open_count, 8);
	outside.hangs = false;
	ask(SET, "{'description':'starts again'}", "'name':'f'");
	settle();
	ask(INFO, "", "{'source':'c:i','source_lag':0,");
}

static void a_gap_in_a_station_has_a_time_before_and_after_it_is_stored(void **state)
{
	(void)state;
	ask(ADD, "{'from':['S'],'to':'A','paused':true}", "'state':'paused'");
	send_input("1");
	ask("STREAM.PURGE.S", "", "success");
	ask(INFO, "", "'last_missed':'");
	ask(SET, "{'paused':false}", "running");
	send_input("2");
	settle();
	crash();
	ask(INFO, "", "'missed_ranges':[{'first':1,'last':1}],'last_missed':'");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(a_gap_that_is_found_again_counts_once),
		STORY(only_the_last_gaps_are_listed_and_all_are_counted),
		STORY(a_source_keeps_its_connection_while_the_inbox_refuses),
		STORY(probes_measure_a_paused_flow_and_become_rarer),
		STORY(a_node_has_few_probes_at_a_time),
		STORY(a_gap_in_a_station_has_a_time_before_and_after_it_is_stored),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
