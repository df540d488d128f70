/* SPDX-License-Identifier: Apache-2.0 */
/* Deliveries without acks after a restart: an ordinary shutdown preserves all of them, a killed process loses those
 * of the last moment. */
#include "sim/node/node_fixture.h"

enum { MESSAGES = 20, FETCHED = 10 };

#define INFO "$JS.API.CONSUMER.INFO.S.C"
#define A_MOMENT MILLIS(200) /* everything is logged after this time */

static void fetch(struct bed *b, unsigned want)
{
	char body[64];
	(void)snprintf(body, sizeof body, "{\"batch\":%u,\"no_wait\":true}", want);
	bed_pull(b, "C", body, want);
}

/* Delivers ten of twenty messages. */
static void begin(struct bed *b, const char *policy, const char *more)
{
	char config[400];
	bed_open(b);
	bed_make(b, "", NULL);
	(void)snprintf(config, sizeof config,
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"%s\",\"ack_wait\":"
		"5000000000%s}}",
		policy, more);
	bed_ask_for(b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", config, "\"name\":\"C\"");
	for (unsigned i = 0; i < MESSAGES; i++) bed_publish(b, "s.a");
	fetch(b, FETCHED);
	assert_int_equal(b->got_count, FETCHED);
}

static const struct end {
	const char *policy;
	bool is_killed;
	uint64_t after_ns;
} ends[] = {
	{ "none", false, 0 },
	{ "none", true, A_MOMENT },
	{ "explicit", false, 0 },
	{ "explicit", true, A_MOMENT },
	{ "all", false, 0 },
	{ "all", true, A_MOMENT },
};

static void end(struct bed *b, bool is_killed)
{
	if (is_killed)
		bed_kill(b);
	else
		bed_restart(b);
}

static void check_end(const struct end *e)
{
	struct bed b;
	bool has_acks = strcmp(e->policy, "none") != 0;
	begin(&b, e->policy, "");
	sim_run_for(b.w.s, e->after_ns);
	end(&b, e->is_killed);
	bed_ask_for(&b, INFO, "", "\"delivered\":{\"consumer_seq\":10,\"stream_seq\":10");
	assert_int_equal(bed_number(&b, INFO, "num_ack_pending"), has_acks ? FETCHED : 0);
	assert_int_equal(bed_number(&b, INFO, "num_pending"), MESSAGES - FETCHED);
	fetch(&b, 1);
	assert_int_equal(b.got[0].seq, FETCHED + 1);
	sim_run_for(b.w.s, SECONDS(6)); /* redelivery continues with the same count */
	if (has_acks) fetch(&b, 1);
	if (has_acks) assert_int_equal(b.got[0].seq, 1);
	if (has_acks) assert_int_equal(b.got[0].count, 2);
	bed_close(&b);
}

static void deliveries_survive_a_restart(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(ends); i++) check_end(&ends[i]);
}

static void is_confirmed(struct peer_call *c, const struct wire_op *op) { *(bool *)c->a = op && !op->header.n; }

/* The process is killed before the delivery is logged. The message is delivered again, so its double ack must not be
 * confirmed. */
static void double_ack_of_a_lost_delivery_is_not_confirmed(void **state)
{
	struct bed b;
	bool confirmed = false;
	char reply[sizeof b.got[0].reply];
	(void)state;
	begin(&b, "explicit", "");
	memcpy(reply, b.got[0].reply, sizeof reply);
	bed_kill(&b);
	assert_int_equal(bed_number(&b, INFO, "num_pending"), MESSAGES);
	peer_call(&b.p, slice_of_str(reply), SLICE_NULL, SLICE("+ACK"), SECONDS(10), is_confirmed, 0)->a = &confirmed;
	sim_run_for(b.w.s, SECONDS(1));
	fetch(&b, 1); /* also counts the redeliveries */
	assert_int_equal(b.got[0].seq, 1);
	assert_false(confirmed);
	bed_close(&b);
}

static void max_deliver_holds_after_a_restart(void **state)
{
	struct bed b;
	(void)state;
	for (unsigned is_killed = 0; is_killed < 2; is_killed++) {
		begin(&b, "explicit", ",\"max_deliver\":1");
		sim_run_for(b.w.s, is_killed ? A_MOMENT : 0);
		end(&b, is_killed);
		sim_run_for(b.w.s, SECONDS(6));
		fetch(&b, MESSAGES + 1);
		assert_int_equal(b.got_count, MESSAGES - FETCHED + 1); /* and a status */
		assert_int_equal(b.got[0].seq, FETCHED + 1);
		bed_close(&b);
	}
}

/* Restarts twice: the second start restores the delay from the state store, or from the log again. */
static void nak_delay_survives_a_restart(void **state)
{
	struct bed b;
	(void)state;
	for (unsigned is_killed = 0; is_killed < 2; is_killed++) {
		begin(&b, "explicit", "");
		peer_publish(&b.p, slice_of_str(b.got[0].reply), SLICE("-NAK {\"delay\":30000000000}"));
		peer_publish(&b.p, slice_of_str(b.got[1].reply), SLICE("+ACK"));
		uint64_t from = sim_now_ns(b.w.s);
		sim_run_for(b.w.s, A_MOMENT);
		end(&b, is_killed);
		end(&b, is_killed);
		bed_pull(&b, "C", "{\"batch\":19,\"expires\":25000000000}", 19);
		for (unsigned i = 0; i < b.got_count; i++) assert_true(b.got[i].status || b.got[i].seq > 2);
		bed_pull(&b, "C", "{\"batch\":1,\"expires\":25000000000}", 1);
		while (b.got[0].seq != 1) bed_pull(&b, "C", "{\"batch\":1,\"expires\":25000000000}", 1);
		assert_in_range(b.got[0].at_ns - from, SECONDS(30) - MILLIS(1), SECONDS(31));
		assert_int_equal(b.got[0].count, 2);
		bed_close(&b);
	}
}

#define DAYS(n) SECONDS((uint64_t)(n)*86400)

static void restart_later(struct bed *b, bool is_killed, unsigned days)
{
	sim_node_wall_jump(b->w.n, (int64_t)DAYS(days));
	end(b, is_killed);
}

/* Of a nak, and of progress with such an ack wait. The short and the endless delay have their rows beside them. */
static void delay_of_90_days_survives_a_restart(void **state)
{
	struct bed b;
	(void)state;
	for (unsigned is_killed = 0; is_killed < 2; is_killed++) {
		bed_open(&b);
		bed_make(&b, "", NULL);
		bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
			"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
			"\"ack_wait\":7776000000000000}}",
			"\"name\":\"C\"");
		for (unsigned i = 0; i < 4; i++) bed_publish(&b, "s.a");
		fetch(&b, 4);
		peer_publish(&b.p, slice_of_str(b.got[0].reply), SLICE("-NAK {\"delay\":7776000000000000}"));
		peer_publish(&b.p, slice_of_str(b.got[1].reply), SLICE("-NAK 240h"));
		peer_publish(&b.p, slice_of_str(b.got[2].reply), SLICE("-NAK {\"delay\":18446744073709551615}"));
		peer_publish(&b.p, slice_of_str(b.got[3].reply), SLICE("+WPI"));
		sim_run_for(b.w.s, A_MOMENT);
		end(&b, is_killed);
		restart_later(&b, is_killed, 89);
		fetch(&b, 4);
		assert_int_equal(b.got_count, 2); /* with a status */
		assert_int_equal(b.got[0].seq, 2);
		bed_ask_for(&b, b.got[0].reply, "+ACK", "");
		restart_later(&b, is_killed, 2);
		fetch(&b, 4);
		assert_int_equal(b.got_count, 3);
		assert_int_equal(b.got[0].seq, 1);
		assert_int_equal(b.got[1].seq, 4);
		bed_close(&b);
	}
}

/* A progress ack (+WPI) counts after a restart too. */
static void progress_ack_survives_a_restart(void **state)
{
	struct bed b;
	(void)state;
	begin(&b, "explicit", "");
	sim_run_for(b.w.s, SECONDS(4));
	peer_publish(&b.p, slice_of_str(b.got[0].reply), SLICE("+WPI"));
	sim_run_for(b.w.s, A_MOMENT);
	bed_kill(&b);
	sim_run_for(b.w.s, SECONDS(2));
	bed_pull(&b, "C", "{\"batch\":9,\"no_wait\":true}", 9);
	for (unsigned i = 0; i < b.got_count; i++) assert_int_equal(b.got[i].seq, i + 2);
	bed_close(&b);
}

/* A pending message may no longer match the filter of its consumer. When it leaves the stream it must not stay
 * pending, whether it was restored or delivered. */
static void removed_messages_are_not_pending(void **state)
{
	static const char other[] =
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":5000000000,\"filter_subject\":\"s.b\"}}";
	enum { AT_ONCE, KILLED, ENDED, WAYS };
	(void)state;
	for (unsigned way = 0; way < WAYS; way++) {
		struct bed b;
		begin(&b, "explicit", ",\"filter_subject\":\"s.a\"");
		bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", other, "\"num_ack_pending\":10");
		if (way == KILLED) sim_run_for(b.w.s, A_MOMENT);
		if (way != AT_ONCE) end(&b, way == KILLED);
		bed_ask_for(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":3}", "\"success\":true");
		assert_int_equal(bed_number(&b, INFO, "num_ack_pending"), FETCHED - 1);
		bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.a\"}", "\"success\":true");
		assert_int_equal(bed_number(&b, INFO, "num_ack_pending"), 0);
		bed_publish(&b, "s.b");
		fetch(&b, 1);
		assert_int_equal(b.got[0].seq, MESSAGES + 1);
		bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.b\"}", "\"success\":true");
		assert_int_equal(bed_number(&b, INFO, "num_ack_pending"), 0);
		bed_close(&b);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(deliveries_survive_a_restart),
		cmocka_unit_test(double_ack_of_a_lost_delivery_is_not_confirmed),
		cmocka_unit_test(max_deliver_holds_after_a_restart),
		cmocka_unit_test(nak_delay_survives_a_restart),
		cmocka_unit_test(delay_of_90_days_survives_a_restart),
		cmocka_unit_test(progress_ack_survives_a_restart),
		cmocka_unit_test(removed_messages_are_not_pending),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
