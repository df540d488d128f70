/* SPDX-License-Identifier: Apache-2.0 */
/* The ports of a flow, with a step, a sink and a source that the test controls. */
#include "flow_bed.h"

#include <stdio.h>

#include "thebes/flow_ports.h"

#define ADD "THEBES.FLOW.ADD.f"
#define INFO "THEBES.FLOW.INFO.f"

static struct {
	bool waits, is_gone;
	unsigned open_count;
	struct buf keys;               /* of the last write, whole */
	struct buf written;            /* by the sink: sequence:output=payload */
	uint64_t available, confirmed; /* of the source, whose messages are the numbers from 1 */
	uint64_t next;
	struct flow_port *reading; /* the source has nothing for this read */
} outside;

static bool port_check(const struct flow_port *port, struct js_error *e)
{
	return (slice_eq(port->name, SLICE("test")) && !outside.is_gone) ||
	       js_error_set(e, JS_FLOW_INVALID, "unknown port");
}

static void port_open(struct flow_port *port)
{
	(void)port;
	outside.open_count++;
}

static void port_close(struct flow_port *port)
{
	outside.open_count--;
	if (outside.reading == port) outside.reading = NULL;
}

/* A digit gives so many outputs; anything else fails. It handles two messages in a call. */
static void step_run(struct flow_port *port, const struct flow_msg *msgs, size_t count)
{
	count = size_min(count, 2);
	for (size_t i = 0; i < count; i++) {
		uint64_t outputs;
		if (slice_to_u64(msgs[i].payload, &outputs) != OK) {
			flow_port_log(port, SLICE("a line of the step"));
			flow_port_fail(port, i, SLICE("no number"));
			continue;
		}
		for (uint64_t k = 0; k < outputs; k++)
			flow_step_output(port, i, &(struct flow_msg) { .payload = msgs[i].payload });
	}
	if (outside.waits)
		flow_port_wait(port, "not now");
	else
		flow_port_done_until(port, count);
}

static void sink_write(struct flow_port *port, const struct flow_msg *msgs, size_t count)
{
	buf_clear(&outside.written);
	buf_clear(&outside.keys);
	for (size_t i = 0; i < count; i++) {
		struct slice key = msgs[i].key;
		for (unsigned k = 0; k < 2; k++) key = slice_from(key, (size_t)slice_find(key, ':') + 1);
		const struct slice seq = slice_first(key, (size_t)slice_find(key, ':'));
		buf_printf(&outside.keys, "%.*s ", SLICE_FMT(msgs[i].key));
		if (slice_eq(msgs[i].payload, SLICE("3"))) flow_port_fail(port, i, SLICE("no three"));
		buf_printf(&outside.written, "%.*s:%c=%.*s ", SLICE_FMT(seq), key.p[key.n - 1],
			SLICE_FMT(msgs[i].payload));
	}
	if (outside.waits)
		flow_port_wait(port, "down");
	else
		flow_port_done(port);
}

static void source_seek(struct flow_port *port, struct slice position)
{
	(void)port;
	outside.next = 0;
	assert_true(position.n == 0 || slice_to_u64(position, &outside.next) == OK);
	assert_true(outside.next >= outside.confirmed);
	outside.next++;
}

static void source_read(struct flow_port *port, size_t bytes_max)
{
	char texts[3][U64_TEXT_MAX];
	struct flow_msg msgs[3];
	size_t count = 0;
	assert_true(bytes_max > 0);
	for (; count < COUNT_OF(msgs) && outside.next <= outside.available; count++)
		msgs[count] =
			(struct flow_msg) { .payload = slice_of(texts[count], u64_text(texts[count], outside.next++)) };
	outside.reading = count ? NULL : port;
	if (count) flow_source_batch(port, msgs, count, msgs[count - 1].payload);
}

static void source_synced(struct flow_port *port, struct slice position)
{
	uint64_t before = outside.confirmed;
	(void)port;
	assert_int_equal(slice_to_u64(position, &outside.confirmed), OK);
	assert_true(outside.confirmed > before);
}

static void source_offer(uint64_t available)
{
	outside.available = available;
	if (outside.reading) source_read(outside.reading, 1);
}

static void ports_connect(void)
{
	static const struct flow_step_ops step = { { port_check, port_open, port_close }, step_run };
	static const struct flow_sink_ops sink = { { port_check, port_open, port_close }, sink_write, NULL };
	static const struct flow_source_ops source = { { port_check, port_open, port_close }, source_seek, source_read,
		source_synced, NULL, NULL };
	flows_set_step(bed_flows(), &step, NULL);
	flows_set_connectors(bed_flows(), &source, &sink, NULL);
	flows_set_inspector(bed_flows(), NULL);
}

static void ports_begin(void)
{
	buf_deinit(&outside.keys);
	buf_deinit(&outside.written);
	memset(&outside, 0, sizeof outside);
	ports_connect();
}

static void send_inputs(const char *payloads)
{
	for (; *payloads; payloads++) send_input((const char[]) { *payloads, 0 });
}

static void a_step_drops_multiplies_fails_and_waits(void **state)
{
	(void)state;
	ports_begin();
	send_inputs("10x21");
	send_input("101");
	ask(ADD, "{'from':['S'],'to':'A','function':'other'}", "unknown port");
	outside.waits = true;
	ask(ADD, "{'from':['S'],'to':'A','function':'test'}", "'name':'f'");
	settle();
	ask(INFO, "", "function test: not now");
	expect_payloads("A", "");
	outside.waits = false;
	settle();
	expect_payloads("A", "1 2 2 1 ");
	ask(INFO, "", "'lag':0,'dead_letters':2,'missed':0,'read':6,'written':4,'unmatched':0,'dropped':1,'failed':2");
	ask("DLS.LIST.S", "", "function test: no number");
	ask("DLS.LIST.S", "", "more than 100 outputs");
	ask("THEBES.FLOW.LOGS.f", "", "a line of the step");
	ask("THEBES.FLOW.TEST", "{'name':'f','seq':2}", "'outcome':'dropped'");
	outside.is_gone = true;
	send_inputs("1");
	settle();
	ask(INFO, "", "'state':'waiting','lag':1");
	ask("THEBES.FLOW.DELETE.f", "", "success");
	settle();
	assert_int_equal(outside.open_count, 0);
}

static void a_sink_gets_the_same_keys_after_a_wait_and_a_crash(void **state)
{
	(void)state;
	ports_begin();
	outside.waits = true;
	send_inputs("1234");
	ask(ADD, "{'from':['S'],'where':'payload <> 2','to':'test:table','else':'B'}", "'name':'f'");
	settle();
	CHECK_BUF(&outside.written, "1:0=1 3:0=3 4:0=4 ");
	ask(INFO, "", "connector test: down");
	struct buf first_keys = outside.keys;
	outside.keys = (struct buf) { 0 };
	outside.waits = false;
	bed_kill(&bed);
	ports_connect();
	settle();
	CHECK_BUF(&outside.keys, buf_str(&first_keys));
	expect_payloads("B", "2 ");
	ask("DLS.LIST.S", "", "connector test: no three");
	ask(INFO, "", "'state':'running','lag':0,'dead_letters':1");
	buf_deinit(&first_keys);
	buf_deinit(&outside.keys);
	buf_deinit(&outside.written);
}

static void a_source_arrives_exactly_once_through_crashes(void **state)
{
	struct buf odd = { 0 }, even = { 0 };
	(void)state;
	ports_begin();
	ask(ADD, "{'from':['test:topic'],'where':'payload % 2 = 1','to':'A','else':'B'}", "'stream':'flow~f'");
	for (uint64_t round = 1; round <= 12; round++) {
		source_offer(20 * round);
		run_for(MILLIS(round * round));
		bed_kill(&bed);
		outside.reading = NULL;
		ports_connect();
		run_for(MILLIS(round % 2 ? 2000 : 20));
	}
	settle();
	assert_int_equal(outside.next, outside.available + 1);
	source_offer(outside.available + 1);
	settle();
	assert_int_equal(outside.confirmed, outside.available);
	for (unsigned n = 1; n <= outside.available; n++) buf_printf(n % 2 ? &odd : &even, "%u ", n);
	expect_payloads("A", buf_str(&odd));
	expect_payloads("B", buf_str(&even));
	expect_payloads("flow~f", "241 ");
	ask("THEBES.FLOW.DELETE.f", "", "success");
	settle();
	ask("STREAM.INFO.flow~f", "", "stream not found");
	buf_deinit(&odd);
	buf_deinit(&even);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(a_step_drops_multiplies_fails_and_waits),
		STORY(a_sink_gets_the_same_keys_after_a_wait_and_a_crash),
		STORY(a_source_arrives_exactly_once_through_crashes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
