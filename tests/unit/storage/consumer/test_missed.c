/* SPDX-License-Identifier: Apache-2.0 */
/* A durable consumer counts the messages that retention removes before its ack. */
#include "sim/node/node_fixture.h"

#define INFO "$JS.API.CONSUMER.INFO.S.C"

static void every_limit_counts_unread_and_pending_messages_of_the_filter(void **state)
{
	static const char *const limits[] = { ",\"max_age\":5000000000,\"duplicate_window\":1000000000",
		",\"max_msgs\":6", ",\"max_bytes\":400" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, limits[i], ",\"filter_subject\":\"s.a\"");
		for (unsigned k = 0; k < 5; k++) bed_publish(&b, k == 2 ? "s.b" : "s.a");
		bed_pull(&b, "C", "{\"batch\":2}", 2);
		bed_ask_for(&b, b.got[1].reply, "+ACK", "");
		for (unsigned k = 0; k < 20; k++) bed_publish(&b, "s.b");
		sim_run_for(b.w.s, SECONDS(10));
		assert_int_equal(bed_number(&b, INFO, "num_missed"), 3);

		bed_kill(&b);
		bed_ask_for(&b, "$JS.API.THEBES.CONSUMER.ACK_MISSED.S.C", "", "\"missed\":3");
		bed_restart(&b);
		assert_int_equal(bed_number(&b, INFO, "num_missed"), 3);
		assert_int_equal(bed_number(&b, INFO, "thebes_missed_acknowledged"), 3);
		assert_null(strstr(bed_ask(&b, INFO, ""), "upper_bound"));
		bed_close(&b);
	}
}

static void replaced_and_purged_messages_are_not_missed(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"max_msgs_per_subject\":1", "");
	for (unsigned k = 0; k < 3; k++) bed_publish(&b, "s.a");
	bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "", "\"purged\":1");
	assert_null(strstr(bed_ask(&b, INFO, ""), "num_missed"));
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_limit_counts_unread_and_pending_messages_of_the_filter),
		cmocka_unit_test(replaced_and_purged_messages_are_not_missed),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
