/* SPDX-License-Identifier: Apache-2.0 */
/* An interest stream keeps a message that reached max_deliver, whatever other consumers do, so that the failure can
 * be examined. It is removed when it is acknowledged late or deleted, or when the consumer is deleted. */
#include "sim/node/node_fixture.h"

#define CREATE "$JS.API.CONSUMER.DURABLE.CREATE.S."
#define CONFIG(name, more)                                                                                             \
	"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"" name "\",\"ack_policy\":\"explicit\"" more "}}"

static uint64_t messages(struct bed *b) { return bed_number(b, "$JS.API.STREAM.INFO.S", "messages"); }

static void pull_messages(struct bed *b, const char *consumer, unsigned count, char reply[200])
{
	bed_pull(b, consumer, "{\"batch\":10,\"expires\":100000000}", count);
	assert_int_equal(b->got_count, count);
	assert_int_equal(b->got[0].seq, 1);
	(void)snprintf(reply, 200, "%s", b->got[0].reply);
}

/* Two messages. `billing` (C) reaches max_deliver for the first one and acknowledges the second; `audit` (B) has
 * acknowledged neither. */
static void give_up(struct bed *b, const char *stream, char late[200])
{
	bed_open(b);
	bed_make(b, stream, ",\"ack_wait\":300000000,\"max_deliver\":1");
	bed_ask_for(b, CREATE "B", CONFIG("B", ""), "\"name\":\"B\"");
	bed_publish(b, "s.a");
	bed_publish(b, "s.a");
	pull_messages(b, "C", 2, late);
	bed_ask_for(b, b->got[1].reply, "+ACK", "");
	bed_pull(b, "C", "{\"batch\":1,\"expires\":1000000000}", 1);
	assert_int_equal(b->got[0].status, 408);
}

static void acked_by_all_others(struct bed *b)
{
	char reply[200], second[200];
	pull_messages(b, "B", 2, reply);
	(void)snprintf(second, sizeof second, "%s", b->got[1].reply);
	bed_ask_for(b, reply, "+ACK", "");
	bed_ask_for(b, second, "+ACK", "");
}

static void acked_after_a_stop(struct bed *b)
{
	bed_restart(b);
	acked_by_all_others(b);
}

static void acked_after_a_crash(struct bed *b)
{
	bed_kill(b);
	acked_by_all_others(b);
}

static void other_consumer_deleted(struct bed *b)
{
	bed_ask_for(b, "$JS.API.CONSUMER.DELETE.S.B", "", "\"success\":true");
	sim_run_for(b->w.s, SECONDS(2));
}

static void consumers_updated(struct bed *b)
{
	acked_by_all_others(b);
	bed_ask_for(b, CREATE "C", CONFIG("C", ",\"max_deliver\":5"), "\"max_deliver\":5");
	sim_run_for(b->w.s, SECONDS(2));
}

static void (*const others[])(struct bed *b) = { acked_by_all_others, acked_after_a_stop, acked_after_a_crash,
	other_consumer_deleted, consumers_updated };

static void message_after_max_deliver_stays(void **state)
{
	char late[200];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(others); i++) {
		struct bed b;
		give_up(&b, ",\"retention\":\"interest\"", late);
		others[i](&b);
		assert_int_equal(messages(&b), 1);
		bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"seq\":1}", "\"seq\":1");
		bed_restart(&b);
		assert_int_equal(messages(&b), 1);
		bed_close(&b);
	}
}

static void acked_late(struct bed *b, const char *late) { bed_ask_for(b, late, "+ACK", ""); }

static void acked_late_after_a_start(struct bed *b, const char *late)
{
	bed_restart(b);
	bed_ask_for(b, late, "+ACK", "");
}

static void terminated_late(struct bed *b, const char *late) { bed_ask_for(b, late, "+TERM", ""); }

static void its_consumer_deleted(struct bed *b, const char *late)
{
	(void)late;
	bed_ask_for(b, "$JS.API.CONSUMER.DELETE.S.C", "", "\"success\":true");
	sim_run_for(b->w.s, SECONDS(2));
}

static void its_subject_left_out(struct bed *b, const char *late)
{
	(void)late;
	bed_ask_for(b, CREATE "C", CONFIG("C", ",\"max_deliver\":1,\"filter_subject\":\"s.b\""), "\"s.b\"");
	sim_run_for(b->w.s, SECONDS(2));
}

static void (*const ends[])(struct bed *b, const char *late) = { acked_late, acked_late_after_a_start, terminated_late,
	its_consumer_deleted, its_subject_left_out };

static void late_ack_removes_message(void **state)
{
	char late[200];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(ends); i++) {
		struct bed b;
		give_up(&b, ",\"retention\":\"interest\"", late);
		acked_by_all_others(&b);
		assert_int_equal(messages(&b), 1);
		ends[i](&b, late);
		assert_int_equal(messages(&b), 0);
		bed_close(&b);
	}
}

/* Both consumers reached max_deliver: the message remains until both have acknowledged it. */
static void message_stays_until_all_consumers_acked(void **state)
{
	struct bed b;
	char first[200], second[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"retention\":\"interest\"", ",\"ack_wait\":300000000,\"max_deliver\":1");
	bed_ask_for(&b, CREATE "B", CONFIG("B", ",\"ack_wait\":300000000,\"max_deliver\":1"), "\"name\":\"B\"");
	bed_publish(&b, "s.a");
	pull_messages(&b, "C", 1, first);
	pull_messages(&b, "B", 1, second);
	sim_run_for(b.w.s, SECONDS(1));
	bed_pull(&b, "C", "{\"no_wait\":true}", 1);
	bed_pull(&b, "B", "{\"no_wait\":true}", 1);
	bed_ask_for(&b, first, "+ACK", "");
	assert_int_equal(messages(&b), 1);
	bed_ask_for(&b, second, "+ACK", "");
	assert_int_equal(messages(&b), 0);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(message_after_max_deliver_stays),
		cmocka_unit_test(late_ack_removes_message),
		cmocka_unit_test(message_stays_until_all_consumers_acked),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
