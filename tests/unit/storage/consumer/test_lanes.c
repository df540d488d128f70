/* SPDX-License-Identifier: Apache-2.0 */
/* Priorities, limits for each key, and rates, on the simulator's clock. */
#include "sim/node/node_fixture.h"

#include "thebes/priorities.h"

#define BASE_SEQ UINT64_C(8589934590) /* the jobs of a test cross 2^33 */
#define NEXT "$JS.API.CONSUMER.MSG.NEXT.q$1.C"
#define INFO "$JS.API.CONSUMER.INFO.q$1.C"

static void set_group(struct bed *b, const char *filter, const char *metadata)
{
	struct buf body = { 0 };
	buf_printf(&body,
		"{\"stream_name\":\"q$1\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":600000000000,\"filter_subject\":\"%s\",\"metadata\":{%s}}}",
		filter, metadata);
	bed_ask_for(b, "$JS.API.CONSUMER.DURABLE.CREATE.q$1.C", buf_str(&body), "\"name\":\"C\"");
	buf_deinit(&body);
}

static void open_queue(struct bed *b, const char *priorities, const char *metadata)
{
	struct buf body = { 0 };
	bed_open(b);
	buf_printf(&body,
		"{\"name\":\"q$1\",\"subjects\":[\"q$1.>\"],\"first_seq\":%llu,\"metadata\":{\"" PRIORITIES_KEY
		"\":\"%s\"}}",
		(unsigned long long)BASE_SEQ + 1, priorities);
	bed_ask_for(b, "$JS.API.STREAM.CREATE.q$1", buf_str(&body), "\"did_create\":true");
	set_group(b, "", metadata);
	buf_deinit(&body);
}

static void on_puback(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	assert_true(op && slice_has_prefix(op->payload, SLICE("{\"stream\"")));
}

/* Each job is a key and a priority, such as "a3 b1". The key is also the end of its subject. */
static void publish(struct bed *b, const char *jobs)
{
	for (size_t at = 0; at < strlen(jobs); at += 3) {
		struct buf header = { 0 };
		char subject[] = "q$1._";
		subject[4] = jobs[at];
		assert_true(header_append(&header, SLICE("Thebes-Key"), slice_of(jobs + at, 1)));
		assert_true(header_append(&header, SLICE(PRIORITY_HEADER), slice_of(jobs + at + 1, 1)));
		(void)peer_call(
			&b->p, slice_of_str(subject), buf_slice(&header), SLICE("job"), SECONDS(5), on_puback, 0);
		buf_deinit(&header);
	}
	sim_run_for(b->w.s, MILLIS(200));
}

/* Expects all jobs that can be delivered, by their numbers. */
static void expect(struct bed *b, const char *numbers)
{
	struct buf got = { 0 };
	bed_pull_by(b, NEXT, "{\"batch\":50,\"expires\":500000000}", 50);
	for (unsigned i = 0; i < b->got_count && !b->got[i].status; i++)
		buf_printf(&got, "%s%u", i ? " " : "", (unsigned)(b->got[i].seq - BASE_SEQ));
	assert_string_equal(buf_str(&got), numbers);
	buf_deinit(&got);
}

static void answer(struct bed *b, uint64_t number, const char *verb)
{
	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.ACK.q$1.C.1.%llu.1.1.0", (unsigned long long)BASE_SEQ + number);
	bed_ask_for(b, buf_str(&subject), verb, "");
	buf_deinit(&subject);
}

static uint64_t finish_next(struct bed *b)
{
	bed_pull_by(b, NEXT, "1", 1);
	answer(b, b->got[0].seq - BASE_SEQ, "+ACK");
	return b->got[0].seq - BASE_SEQ;
}

static void the_floor_stays_behind_overtaken_jobs(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "on", "");
	publish(&b, "a5 a3 a1 a4 a2 a1");
	assert_int_equal(finish_next(&b), 3);
	bed_kill(&b);
	assert_int_equal(finish_next(&b), 6);
	bed_restart(&b);
	assert_int_equal(bed_number(&b, INFO, "num_pending"), 4);
	assert_int_equal(bed_number(&b, INFO, "thebes_position"), BASE_SEQ);
	expect(&b, "5 2 4 1");
	assert_null(strstr(bed_ask(&b, INFO, ""), "thebes_position"));
	bed_close(&b);
}

static void due_retries_alternate_with_more_urgent_jobs(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "on", "");
	publish(&b, "a3 a3 a3");
	expect(&b, "1 2 3");
	for (unsigned number = 1; number <= 3; number++) answer(&b, number, "-NAK");
	publish(&b, "a3 a1 a1");
	expect(&b, "5 1 6 2 3 4");
	bed_close(&b);
}

static void retries_keep_their_level_under_a_new_leader(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "on", "\"thebes.retry_delay\":\"1s\"");
	publish(&b, "a5 a4 a1");
	expect(&b, "3 2 1");
	for (unsigned number = 1; number <= 3; number++) answer(&b, number, "-NAK");
	bed_kill(&b);
	sim_run_for(b.w.s, SECONDS(5));
	expect(&b, "3 2 1");
	bed_close(&b);
}

static void retries_keep_their_level_while_they_wait_for_a_slot(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "on", "\"thebes.per_key\":\"1\"");
	publish(&b, "a1 a4 a5");
	expect(&b, "1");
	answer(&b, 1, "-NAK 20s");
	expect(&b, "2");
	answer(&b, 2, "-NAK 10s");
	expect(&b, "3");
	sim_run_for(b.w.s, SECONDS(30));
	expect(&b, "");
	answer(&b, 3, "+ACK");
	expect(&b, "1");
	bed_close(&b);
}

static void a_late_nak_leaves_the_slot_to_the_next_attempt(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "off", "\"thebes.per_key\":\"1\"");
	publish(&b, "a3 a3");
	expect(&b, "1");
	answer(&b, 1, "-NAK");
	expect(&b, "1");
	answer(&b, 1, "-NAK 1h");
	expect(&b, "");
	bed_close(&b);
}

static void only_running_jobs_take_the_slots_of_a_key(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "on", "\"thebes.per_key\":\"2\",\"thebes.retry_delay\":\"10s\"");
	publish(&b, "a3 a3 a3 a3 b5");
	expect(&b, "1 2 5");
	publish(&b, "a1");
	expect(&b, "");
	answer(&b, 1, "-NAK");
	expect(&b, "6");
	sim_run_for(b.w.s, SECONDS(15));
	expect(&b, "");
	bed_kill(&b);
	expect(&b, "");
	answer(&b, 2, "+ACK");
	expect(&b, "1");
	answer(&b, 6, "+ACK");
	answer(&b, 1, "+TERM");
	expect(&b, "3 4");
	bed_close(&b);
}

static void one_worker_reaches_a_key_behind_a_backlog(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "off", "\"thebes.per_key\":\"5\"");
	for (unsigned i = 0; i < 200; i++) publish(&b, "a3");
	publish(&b, "b3");
	unsigned before = 0;
	while (finish_next(&b) != 201) before++;
	assert_int_equal(before, 1);
	for (unsigned number = before + 1; number <= 200; number++) assert_int_equal(finish_next(&b), number);
	expect(&b, "");
	bed_close(&b);
}

static void a_new_filter_keeps_the_count_above_the_waiting_jobs(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "off", "\"thebes.per_key\":\"1\"");
	publish(&b, "a3 a3 b3 c3");
	expect(&b, "1 3 4");
	set_group(&b, "q$1.a", "\"thebes.per_key\":\"1\"");
	assert_int_equal(bed_number(&b, INFO, "num_pending"), 1);
	answer(&b, 1, "+ACK");
	expect(&b, "2");
	assert_int_equal(bed_number(&b, INFO, "num_pending"), 0);
	bed_close(&b);
}

static void a_rate_spaces_first_deliveries_and_retries(void **state)
{
	struct bed b;
	(void)state;
	open_queue(&b, "off", "\"thebes.rate\":\"6/m\"");
	publish(&b, "a3 a3 a3");
	expect(&b, "1");
	const uint64_t first_ns = b.got[0].at_ns;
	answer(&b, 1, "-NAK");
	assert_int_equal(finish_next(&b), 1);
	assert_in_range(b.got[0].at_ns - first_ns, MILLIS(9900), MILLIS(10100));
	sim_run_for(b.w.s, SECONDS(50));
	expect(&b, "2");
	bed_pull_by(&b, NEXT, "{\"batch\":1,\"no_wait\":true}", 1);
	assert_int_equal(b.got[0].status, 408);
	bed_restart(&b);
	expect(&b, "");
	set_group(&b, "", "\"thebes.rate\":\"\"");
	expect(&b, "3");
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_floor_stays_behind_overtaken_jobs),
		cmocka_unit_test(due_retries_alternate_with_more_urgent_jobs),
		cmocka_unit_test(retries_keep_their_level_under_a_new_leader),
		cmocka_unit_test(retries_keep_their_level_while_they_wait_for_a_slot),
		cmocka_unit_test(a_late_nak_leaves_the_slot_to_the_next_attempt),
		cmocka_unit_test(only_running_jobs_take_the_slots_of_a_key),
		cmocka_unit_test(one_worker_reaches_a_key_behind_a_backlog),
		cmocka_unit_test(a_new_filter_keeps_the_count_above_the_waiting_jobs),
		cmocka_unit_test(a_rate_spaces_first_deliveries_and_retries),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
