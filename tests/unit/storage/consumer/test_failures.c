/* SPDX-License-Identifier: Apache-2.0 */
/* Dead letters where the order of events matters: resent messages outside the consumer's position, and expiry. */
#include "sim/node/node_fixture.h"

#define ON ",\"metadata\":{\"thebes.dead_letters\":\"on\"}"
#define CONSUMER_INFO "$JS.API.CONSUMER.INFO.S.C"

static uint64_t dead_count(struct bed *b) { return bed_number(b, "$JS.API.DLS.INFO.S", "count"); }

static void ignore_answer(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

static void pull(struct bed *b, unsigned count)
{
	bed_pull(b, "C", "{\"batch\":10,\"expires\":100000000}", count + 1);
	assert_int_equal(b->got_count, count + 1);
	assert_int_equal(b->got[count].status, 408);
}

static void refuse_and_resend(struct bed *b)
{
	bed_open(b);
	bed_make(b, ON, ",\"ack_wait\":1000000000");
	bed_publish(b, "s.a");
	pull(b, 1);
	bed_ask_for(b, b->got[0].reply, "+TERM", "");
	bed_ask_for(b, "$JS.API.DLS.RESEND.S", "{\"id\":1}", "\"success\":true");
}

static void resent_delivery_outlives_its_message_and_a_restart(void **state)
{
	struct bed b;
	(void)state;
	refuse_and_resend(&b);
	pull(&b, 1);
	bed_ask_for(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":1,\"no_erase\":true}", "\"success\":true");
	bed_restart(&b);
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 1);
	sim_run_for(b.w.s, SECONDS(2));
	pull(&b, 1);
	assert_int_equal(b.got[0].count, 2);
	bed_ask_for(&b, "$JS.API.DLS.DROP.S", "{\"id\":1}", "\"success\":true");
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 0);
	bed_close(&b);
}

static void purge_ends_a_resent_delivery(void **state)
{
	struct bed b;
	(void)state;
	refuse_and_resend(&b);
	pull(&b, 1);
	bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.b\"}", "\"purged\":0");
	assert_int_equal(dead_count(&b), 1);
	bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.a\"}", "\"purged\":1");
	bed_kill(&b);
	sim_run_for(b.w.s, SECONDS(2));
	pull(&b, 0);
	assert_int_equal(dead_count(&b), 0);
	bed_close(&b);
}

static void new_consumer_of_the_name_gets_a_resent_message_once(void **state)
{
	struct bed b;
	(void)state;
	refuse_and_resend(&b);
	bed_ask_for(&b, "$JS.API.CONSUMER.DELETE.S.C", "", "\"success\":true");
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}}",
		"\"name\":\"C\"");
	pull(&b, 1);
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 1);
	bed_ask_for(&b, b.got[0].reply, "+ACK", "");
	assert_int_equal(dead_count(&b), 0);
	bed_close(&b);
}

static void resent_message_ahead_of_the_consumer_skips_no_message(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ON ",\"allow_msg_ttl\":true", "");
	bed_publish(&b, "s.a");
	(void)peer_call(
		&b.p, SLICE("s.a"), SLICE("NATS/1.0\r\nNats-TTL: 1\r\n\r\n"), SLICE("x"), SECONDS(1), ignore_answer, 0);
	sim_run_for(b.w.s, SECONDS(3));
	bed_ask_for(&b, "$JS.API.DLS.RESEND.S", "{\"id\":1}", "\"success\":true");
	bed_pull(&b, "C", "{\"batch\":1,\"no_wait\":true}", 1);
	assert_int_equal(b.got[0].seq, 2);
	bed_ask_for(&b, b.got[0].reply, "+ACK", "");
	bed_kill(&b);
	pull(&b, 1);
	assert_int_equal(b.got[0].seq, 1);
	assert_int_equal(dead_count(&b), 0);
	bed_close(&b);
}

/* More dead letters than one record may add; with and without delete markers. */
static void every_group_gets_every_expired_message(void **state)
{
	enum { GROUPS = 100, MSGS = 90 };
	static const char *const streams[] = { ON ",\"max_age\":100000000000",
		ON ",\"max_age\":100000000000,\"allow_msg_ttl\":true,\"subject_delete_marker_ttl\":3600000000000" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(streams); i++) {
		struct bed b;
		char subject[80], body[160];
		bed_open(&b);
		bed_make(&b, streams[i], NULL);
		for (unsigned k = 0; k < GROUPS; k++) {
			(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.DURABLE.CREATE.S.C%u", k);
			(void)snprintf(body, sizeof body,
				"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C%u\",\"ack_policy\":"
				"\"explicit\"}}",
				k);
			bed_ask_for(&b, subject, body, "\"name\"");
		}
		for (unsigned k = 0; k < MSGS; k++) bed_publish(&b, "s.a");
		bed_stop(&b);
		sim_run_for(b.w.s, SECONDS(101));
		bed_boot(&b);
		sim_run_for(b.w.s, SECONDS(5));
		assert_int_equal(dead_count(&b), GROUPS * MSGS);
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), i); /* the marker */
		bed_close(&b);
	}
}

static void ids_of_expired_messages_do_not_depend_on_updates_of_consumers(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ON ",\"max_msgs\":1", "");
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.D",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"D\",\"ack_policy\":\"explicit\"}}", "\"name\"");
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"max_deliver\":"
		"9}}",
		"\"name\"");
	bed_publish(&b, "s.a");
	bed_publish(&b, "s.a");
	bed_restart(&b);
	bed_publish(&b, "s.a");
	bed_ask_for(&b, "$JS.API.DLS.GET.S", "{\"id\":1}", "\"group\":\"C\"");
	bed_ask_for(&b, "$JS.API.DLS.GET.S", "{\"id\":3}", "\"group\":\"C\"");
	bed_close(&b);
}

static void ack_policy_all_does_not_apply_to_resent_messages(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ON ",\"allow_msg_ttl\":true", NULL);
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"all\"}}", "\"name\"");
	bed_publish(&b, "s.a");
	for (unsigned i = 0; i < 2; i++)
		(void)peer_call(&b.p, SLICE("s.a"), SLICE("NATS/1.0\r\nNats-TTL: 1\r\n\r\n"), SLICE("x"), SECONDS(1),
			ignore_answer, 0);
	bed_publish(&b, "s.a");
	sim_run_for(b.w.s, SECONDS(3));
	bed_ask_for(&b, "$JS.API.DLS.RESEND.S", "{\"id\":1}", "\"success\":true");
	bed_ask_for(&b, "$JS.API.DLS.RESEND.S", "{\"id\":2}", "\"success\":true");
	pull(&b, 4); /* 2 and 3, which are resent, then 1 and 4 */
	bed_ask_for(&b, b.got[1].reply, "+ACK", "");
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 3);
	for (unsigned i = 0; i < 2; i++) { /* the second ack finds no pending message of its sequence */
		bed_ask_for(&b, b.got[3].reply, "+ACK", "");
		assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 1);
		assert_int_equal(dead_count(&b), 1);
	}
	bed_ask_for(&b, b.got[0].reply, "+ACK", "");
	assert_int_equal(dead_count(&b), 0);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(resent_delivery_outlives_its_message_and_a_restart),
		cmocka_unit_test(purge_ends_a_resent_delivery),
		cmocka_unit_test(new_consumer_of_the_name_gets_a_resent_message_once),
		cmocka_unit_test(resent_message_ahead_of_the_consumer_skips_no_message),
		cmocka_unit_test(ids_of_expired_messages_do_not_depend_on_updates_of_consumers),
		cmocka_unit_test(ack_policy_all_does_not_apply_to_resent_messages),
		cmocka_unit_test(every_group_gets_every_expired_message) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
