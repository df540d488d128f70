/* SPDX-License-Identifier: Apache-2.0 */
/* Push consumers in the simulated node, whose time is exact except for the network. */
#include "sim/node/node_fixture.h"

#define SLACK MILLIS(60) /* for the network */

static uint64_t now(const struct bed *b) { return sim_now_ns(b->w.s); }

static void check_between(uint64_t ns, uint64_t at_least)
{
	if (ns + SLACK / 2 < at_least || ns > at_least + SLACK)
		fail_msg("%.3f s, expected %.3f s", (double)ns / 1e9, (double)at_least / 1e9);
}

/* Creates or updates consumer C, which delivers to the inbox of the next call of `receive`. */
static void deliver_to_next(struct bed *b, const char *config)
{
	char json[500];
	(void)snprintf(json, sizeof json,
		"{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"deliver_subject\":\"_PULL.0.%llu\"%s}}",
		(unsigned long long)b->p.next_token + 1, config);
	bed_ask_for(b, "$JS.API.CONSUMER.CREATE.S.C", json, "\"name\":\"C\"");
}

/* Subscribes, publishes a message to `subject`, and receives `count` deliveries or statuses. */
static void receive(struct bed *b, const char *subject, unsigned count)
{
	bed_pull_by(b, subject, "x", count + 1);
	unsigned ack = 0;
	while (ack < count && (b->got[ack].reply[0] || b->got[ack].status)) ack++; /* the PubAck of the message */
	memmove(&b->got[ack], &b->got[ack + 1], (count - ack) * sizeof b->got[0]);
}

static void messages_come_while_there_is_a_subscriber(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (unsigned i = 0; i < 3; i++) bed_publish(&b, "s.a");
	deliver_to_next(&b, ",\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000");
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"num_pending\":3");
	assert_null(strstr(buf_str(&b.answer), "push_bound"));
	deliver_to_next(&b, ",\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000");
	uint64_t from = now(&b);
	receive(&b, "s.b", 8);
	for (unsigned i = 0; i < 8; i++) {
		assert_int_equal(b.got[i].seq, i % 4 + 1);
		assert_int_equal(b.got[i].count, i / 4 + 1);
		check_between(b.got[i].at_ns - from, i / 4 * SECONDS(1));
	}
	bed_close(&b);
}

static void idle_subscriber_gets_heartbeats(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	deliver_to_next(&b, ",\"filter_subject\":\"s.a\",\"idle_heartbeat\":250000000,\"flow_control\":true");
	receive(&b, "s.b", 4);
	for (unsigned i = 1; i < 4; i++) {
		assert_string_equal(b.got[i].line, "100 Idle Heartbeat");
		check_between(b.got[i].at_ns - b.got[i - 1].at_ns, MILLIS(250));
	}
	bed_close(&b);
}

static void unused_ephemeral_consumer_is_deleted(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	deliver_to_next(&b, ",\"idle_heartbeat\":3000000000,\"inactive_threshold\":1000000000");
	receive(&b, "s.a", 3); /* a message and two heartbeats: it lives longer than its threshold */
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"name\":\"C\"");
	sim_run_for(b.w.s, MILLIS(800));
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"name\":\"C\"");
	sim_run_for(b.w.s, MILLIS(400));
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "10014");
	bed_close(&b);
}

static void rate_limit_spreads_messages(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (unsigned i = 0; i < 9; i++) bed_publish(&b, "s.a");
	deliver_to_next(&b, ",\"rate_limit_bps\":4000"); /* a delivery of about 50 bytes: ten in a second */
	receive(&b, "s.a", 10);
	uint64_t took = b.got[9].at_ns - b.got[0].at_ns;
	if (took < MILLIS(700) || took > MILLIS(1400)) fail_msg("10 messages in %.3f s", (double)took / 1e9);
	bed_close(&b);
}

static void rate_limit_is_reached_by_a_busy_server(void **)
{
	constexpr unsigned COUNT = 30;
	uint64_t took_ns[2];
	for (unsigned is_busy = 0; is_busy < 2; is_busy++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, "", nullptr);
		for (unsigned i = 1; i < COUNT; i++) bed_publish(&b, "s.a");
		deliver_to_next(&b, ",\"rate_limit_bps\":8000"); /* about twenty in a second */
		sim_node_turn_delay(b.w.n, is_busy ? MILLIS(60) : 0);
		receive(&b, "s.a", COUNT);
		took_ns[is_busy] = b.got[COUNT - 1].at_ns - b.got[0].at_ns;
		bed_close(&b);
	}
	assert_in_range(took_ns[1], took_ns[0] - MILLIS(150), took_ns[0] + MILLIS(150));
}

static void a_new_deliver_subject_gets_pending_messages_at_once(void **state)
{
	static const char config[] = ",\"durable_name\":\"C\",\"ack_policy\":\"explicit\"";
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	deliver_to_next(&b, config);
	receive(&b, "s.a", 1);
	bed_restart(&b);
	deliver_to_next(&b, config);
	uint64_t from = now(&b);
	receive(&b, "s.a", 2);
	check_between(b.got[1].at_ns - from, 0);
	assert_int_equal(b.got[0].seq + b.got[1].seq, 3);
	bed_close(&b);
}

static const struct refusal {
	const char *config, *error;
} refusals[] = {
	{ "\"deliver_subject\":\"d.*\"", "10079" },
	{ "\"deliver_subject\":\"d..x\"", "10112" },
	{ "\"deliver_subject\":\"d\",\"max_waiting\":5", "10080" },
	{ "\"deliver_subject\":\"s.x\"", "10081" },
	{ "\"deliver_subject\":\"d\",\"max_ack_pending\":5", "10082" },
	{ "\"deliver_subject\":\"d\",\"idle_heartbeat\":99000000", "10083" },
	{ "\"deliver_subject\":\"d\",\"flow_control\":true", "10108" },
	{ "\"deliver_subject\":\"d\",\"direct\":true,\"durable_name\":\"C\"", "10091" },
	{ "\"rate_limit_bps\":5", "10086" },
	{ "\"idle_heartbeat\":500000000", "10088" },
	{ "\"flow_control\":true", "10089" },
	{ "\"direct\":true", "10090" },
};

static void invalid_configurations_are_refused(void **state)
{
	struct bed b;
	char json[300];
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (size_t i = 0; i < COUNT_OF(refusals); i++) {
		(void)snprintf(json, sizeof json, "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",%s}}",
			refusals[i].config);
		bed_ask_for(&b, "$JS.API.CONSUMER.CREATE.S.C", json, refusals[i].error);
	}
	deliver_to_next(&b, "");
	bed_ask_for(&b, "$JS.API.CONSUMER.MSG.NEXT.S.C", "", "409");
	bed_ask_for(&b, "$JS.API.CONSUMER.CREATE.S.C", "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\"}}",
		"can not update push consumer to pull based");
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(messages_come_while_there_is_a_subscriber),
		cmocka_unit_test(idle_subscriber_gets_heartbeats),
		cmocka_unit_test(unused_ephemeral_consumer_is_deleted),
		cmocka_unit_test(rate_limit_spreads_messages),
		cmocka_unit_test(rate_limit_is_reached_by_a_busy_server),
		cmocka_unit_test(a_new_deliver_subject_gets_pending_messages_at_once),
		cmocka_unit_test(invalid_configurations_are_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
