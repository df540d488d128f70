/* SPDX-License-Identifier: Apache-2.0 */
/* Answers of the API directly after a restart. */
#include "sim/node/node_fixture.h"
#include "thebes/consumer.h"

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
struct sorted_array __wrap_consumers_in_order(const struct consumers *c);
struct sorted_array __real_consumers_in_order(const struct consumers *c);
/* NOLINTEND(bugprone-reserved-identifier) */

/* After a restart the time of the first message must be read from disk. The first request waits for it. */
static void first_time_is_known_after_a_restart(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (unsigned i = 0; i < 20; i++) bed_publish(&b, "s.a");
	bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", "{\"seq\":7}", "\"purged\":6");
	struct sim_disk *disk = sim_disk(b.w.n);
	disk->delay_min_ns = disk->delay_max_ns = MILLIS(20);
	for (unsigned round = 0; round < 2; round++) {
		round ? bed_restart(&b) : bed_kill(&b);
		const char *answer = bed_ask(&b, "$JS.API.STREAM.INFO.S", "");
		assert_non_null(strstr(answer, "\"first_seq\":7"));
		assert_null(strstr(answer, "0001-01-01"));
	}
	bed_close(&b);
}

/* A purge up to a sequence beyond the end sets the next sequence, also a distant one, and after a restart. */
static void purge_may_go_beyond_the_end(void **state)
{
	static const struct {
		const char *body, *answer, *first, *next;
	} rows[] = {
		{ "{\"seq\":4}", "\"purged\":3", "\"first_seq\":4", "\"seq\":4" },
		{ "{\"seq\":100}", "\"purged\":1", "\"first_seq\":100,", "\"seq\":100}" },
		{ "{\"seq\":5000000,\"filter\":\">\"}", "\"purged\":1", "\"first_seq\":5000000,", "\"seq\":5000000}" },
		{ "{\"seq\":9223372036854775808}", "\"purged\":1", "\"first_seq\":9223372036854775808,",
			"\"seq\":9223372036854775808}" },
	};
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", "");
	for (unsigned i = 0; i < 3; i++) bed_publish(&b, "s.a");
	for (size_t i = 0; i < COUNT_OF(rows); i++) {
		bed_ask_for(&b, "$JS.API.STREAM.PURGE.S", rows[i].body, rows[i].answer);
		bed_ask_for(&b, "$JS.API.STREAM.INFO.S", "", rows[i].first);
		bed_kill(&b);
		bed_ask_for(&b, "$JS.API.STREAM.INFO.S", "", rows[i].first);
		bed_ask_for(&b, "s.b", "x", rows[i].next);
		bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"num_pending\":1");
		bed_restart(&b);
		bed_ask_for(&b, "$JS.API.STREAM.INFO.S", "", rows[i].first);
	}
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"seq\":9223372036854775808}", "\"subject\":\"s.b\"");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"seq\":18446744073709551615}", "10037");
	bed_close(&b);
}

static unsigned looks; /* calls that visit all consumers */
struct sorted_array __wrap_consumers_in_order(const struct consumers *c)
{
	looks++;
	return __real_consumers_in_order(c);
}

/* Each consumer reads from disk to count its messages. The list must not visit all consumers again for each of them. */
static void list_waits_for_all_counts_at_once(void **state)
{
	enum { CONSUMERS = 40 };
	struct bed b;
	char subject[80], body[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (unsigned i = 0; i < CONSUMERS; i++) {
		(void)snprintf(subject, sizeof subject, "s.%u", i);
		bed_publish(&b, subject);
		(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.DURABLE.CREATE.S.C%u", i);
		(void)snprintf(body, sizeof body,
			"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C%u\",\"ack_policy\":\"explicit\","
			"\"filter_subject\":\"s.%u\"}}",
			i, i);
		bed_ask_for(&b, subject, body, "\"num_pending\":1");
	}
	for (unsigned i = 0; i < CONSUMERS; i++) { /* each position is between messages of others */
		(void)snprintf(subject, sizeof subject, "s.%u", i);
		bed_publish(&b, subject);
		(void)snprintf(subject, sizeof subject, "C%u", i);
		bed_pull(&b, subject, "1", 1);
	}
	bed_restart(&b);
	looks = 0;
	const char *answer = bed_ask(&b, "$JS.API.CONSUMER.LIST.S", "");
	for (unsigned i = 0; i < CONSUMERS; i++, answer++) {
		answer = strstr(answer, "\"num_pending\":");
		assert_non_null(answer);
		assert_int_equal(strncmp(answer, "\"num_pending\":1", 15), 0);
	}
	assert_in_range(looks, 2, 5);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(first_time_is_known_after_a_restart),
		cmocka_unit_test(purge_may_go_beyond_the_end),
		cmocka_unit_test(list_waits_for_all_counts_at_once),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
