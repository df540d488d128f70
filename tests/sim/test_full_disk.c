/* SPDX-License-Identifier: Apache-2.0 */
/* The whole node on a disk that has reached the first mark of free space: queues still drain, and return their
 * space. */
#include <stdio.h>

#include "log_internal.h"
#include "sim/node/node_fixture.h"

enum { JOB_BYTES = 20000, BATCH = 20 };
#define QUEUE ",\"retention\":\"workqueue\""
#define DELAY "NATS/1.0\r\nThebes-Delay: 1m\r\n\r\n"

static struct bed bed;
static char job[JOB_BYTES + 1];

static struct log *bed_log(void) { return server_node(&bed.w)->jetstream.log; }

/* The marks are closer than by default, so that a few jobs exceed the reserve between them. */
static void open_with_reserve(uint64_t bytes)
{
	memset(job, 'x', JOB_BYTES);
	bed_open(&bed);
	bed_log()->options.space_low_bytes = bed_log()->options.space_none_bytes + bytes;
}

/* The client answers PINGs meanwhile. */
static void wait_seconds(unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		sim_run_for(bed.w.s, SECONDS(1));
		assert_true(peer_poll(&bed.p));
	}
}

static void leave_above_first_mark(int64_t bytes)
{
	const uint64_t used = sim_disk_used_bytes(bed.w.n) + bed_log()->uncheckpointed_bytes;
	sim_disk(bed.w.n)->capacity_bytes = used + space_low_mark(bed_log()) + (uint64_t)bytes;
	wait_seconds(6);
}

static void expect_success(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	assert_non_null(op);
	assert_null(memmem(op->payload.p, op->payload.n, "error", 5));
}

static bool all_are_answered(void *arg)
{
	(void)arg;
	return !peer_poll(&bed.p) || list_is_empty(&bed.p.calls);
}

static void send_job(const char *subject, struct slice header)
{
	(void)peer_call(&bed.p, slice_of_str(subject), header, slice_of_str(job), SECONDS(4), expect_success, 0);
	assert_true(sim_run_until(bed.w.s, all_are_answered, NULL, SECONDS(10)));
}

/* Pulls from S, and returns the number of jobs. */
static unsigned work(const char *body, const char *answer)
{
	unsigned count = 0;
	bed_pull(&bed, "C", body, BATCH);
	for (unsigned i = 0; i < bed.got_count; i++) {
		if (bed.got[i].status) continue;
		peer_publish(&bed.p, slice_of_str(bed.got[i].reply), slice_of_str(answer));
		count++;
	}
	sim_run_for(bed.w.s, MILLIS(100));
	return count;
}

static void delayed_jobs_fire_only_for_workers(void **state)
{
	static const char *const pulls[] = { "{\"batch\":20,\"expires\":1000000000}",
		"{\"batch\":20,\"no_wait\":true}" };
	enum { JOBS = 400 };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(pulls); i++) {
		open_with_reserve(12 * MIB);
		bed_make(&bed, QUEUE, "");
		for (unsigned k = 0; k < JOBS; k++) send_job("s.a", SLICE(DELAY));
		leave_above_first_mark(-(int64_t)KIB);

		wait_seconds(70);
		bed_ask_for(&bed, "$JS.API.STREAM.INFO.S", "", "\"messages\":0,");

		unsigned done = 0;
		for (unsigned round = 0; round < JOBS && done < JOBS; round++) done += work(pulls[i], "+ACK");
		assert_int_equal(done, JOBS);
		wait_seconds(10);
		bed_ask_for(&bed, "s.a", "new", "\"seq\":801");
		bed_close(&bed);
	}
}

static void firings_leave_half_of_the_reserve_for_acks(void **state)
{
	enum { JOBS = 400, RESERVE_BYTES = 6 * 1024 * 1024 };
	(void)state;
	open_with_reserve(RESERVE_BYTES);
	bed_make(&bed, QUEUE, ",\"ack_wait\":3600000000000");
	for (unsigned k = 0; k < JOBS; k++) send_job("s.a", SLICE(DELAY));
	leave_above_first_mark(-(int64_t)KIB);
	wait_seconds(70);

	unsigned taken = 0;
	for (unsigned round = 0; round < 40; round++) taken += work("{\"batch\":20,\"expires\":1000000000}", "+WPI");
	assert_in_range(taken * JOB_BYTES, RESERVE_BYTES / 4, RESERVE_BYTES * 3 / 4);
	bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "", "\"success\":true");
	bed_close(&bed);
}

enum { JOBS_PER_QUEUE = 50, QUEUE_BYTES = JOBS_PER_QUEUE * JOB_BYTES };

/* Fills the streams q0, q1, … until their jobs are in segments, and then removes all but the last `kept` of each. */
static void fill_and_drain(unsigned queues, unsigned kept)
{
	char name[20], subject[60], body[60];
	for (unsigned i = 0; i < queues; i++) {
		(void)snprintf(name, sizeof name, "q%u", i);
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.CREATE.%s", name);
		(void)snprintf(body, sizeof body, "{\"name\":\"%s\"" QUEUE "}", name);
		bed_ask_for(&bed, subject, body, "\"config\":");
		for (unsigned k = 0; k < JOBS_PER_QUEUE; k++) send_job(name, SLICE_NULL);
	}
	bed_restart(&bed);

	(void)snprintf(body, sizeof body, "{\"seq\":%u}", JOBS_PER_QUEUE + 1 - kept);
	for (unsigned i = 0; i < queues;
		i++) { /* at once: a checkpoint between them would leave too few tails to add up */
		(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.PURGE.q%u", i);
		(void)peer_call(
			&bed.p, slice_of_str(subject), SLICE_NULL, slice_of_str(body), SECONDS(20), expect_success, 0);
	}
	wait_seconds(10);
}

static uint64_t segment_bytes(void)
{
	uint64_t bytes = 0;
	for (uint32_t i = 0; i < bed_log()->groups_count; i++) {
		const struct segment_list *list = &bed_log()->groups[i]->segments;
		for (uint32_t k = 0; k < list->count; k++) bytes += list->rows[k].bytes;
	}
	return bytes;
}

static void many_drained_queues_return_their_space(void **state)
{
	(void)state;
	open_with_reserve(96 * MIB);
	fill_and_drain(20, 0);
	assert_in_range(segment_bytes(), 0, QUEUE_BYTES);

	bed_ask_for(&bed, "q0", "new", "\"seq\":51");
	bed_kill(&bed);
	bed_ask_for(&bed, "$JS.API.STREAM.MSG.GET.q0", "{\"seq\":51}", "\"message\":");
	bed_close(&bed);
}

static void a_few_queues_return_their_space_when_it_is_scarce(void **state)
{
	(void)state;
	for (unsigned kept = 0; kept < 2; kept++) {
		open_with_reserve(96 * MIB);
		fill_and_drain(3, kept);
		assert_in_range(segment_bytes(), 2 * QUEUE_BYTES, 4 * QUEUE_BYTES);

		leave_above_first_mark(-(int64_t)MIB);
		wait_seconds(10);
		assert_in_range(segment_bytes(), 0, QUEUE_BYTES / 4);
		bed_ask_for(&bed, "q0", "new", "\"seq\":51");

		bed_kill(&bed);
		bed_ask_for(&bed, "$JS.API.STREAM.MSG.GET.q2", "{\"seq\":50}", kept ? "\"message\":" : "10037");
		bed_close(&bed);
	}
}

/* Returns the number of messages with a long subject that are accepted. */
static unsigned fill_with_subjects(bool are_distinct)
{
	char subject[1000];
	unsigned count = 0;
	open_with_reserve(MIB);
	bed_log()->options.state_large_bytes = 16 * KIB;
	bed_make(&bed, "", NULL);
	leave_above_first_mark(200 * KIB);
	do {
		wait_seconds(1); /* the free space is measured again */
		(void)snprintf(subject, sizeof subject, "s.%0990u", are_distinct ? count : 0);
	} while (!strstr(bed_ask(&bed, subject, ""), "error") && ++count < 1000);
	bed_close(&bed);
	return count;
}

static void new_keys_count_with_their_space_in_the_state_store(void **state)
{
	(void)state;
	assert_in_range(fill_with_subjects(false), 120, 200);
	assert_in_range(fill_with_subjects(true), 25, 50);
}

/* ---- failing jobs ---- */

enum { FAILING_JOBS = 12000, WINDOW_JOBS = 4096, FAILURE_BATCH = 60, REASON_BYTES = 400 };
#define RETRY_LATER ",\"metadata\":{\"thebes.retry_delay\":\"10m\"}"

static void open_with_small_jobs(unsigned count)
{
	open_with_reserve(32 * MIB);
	bed_log()->options.state_large_bytes = 16 * KIB;
	bed_make(&bed, QUEUE, RETRY_LATER);
	for (unsigned i = 0; i < count; i++) {
		peer_publish(&bed.p, SLICE("s.a"), SLICE("x"));
		if (i % 2000 == 0) wait_seconds(1);
	}
	wait_seconds(2);
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), count);
}

/* Works until a pull is empty. One job in `period` fails with a long reason; 0: none. Returns the number of jobs. */
static unsigned work_and_fail(unsigned period)
{
	char nak[REASON_BYTES + 30];
	unsigned count = 0;
	(void)snprintf(nak, sizeof nak, "-NAK {\"reason\":\"%.*s\"}", REASON_BYTES, job);
	do {
		bed_pull(&bed, "C", "{\"batch\":60,\"expires\":50000000}", FAILURE_BATCH);
		for (const struct bed_got *got = bed.got; got < bed.got + bed.got_count && !got->status; got++) {
			const bool fails = period && count % period == period - 1;
			peer_publish(&bed.p, slice_of_str(got->reply), fails ? slice_of_str(nak) : SLICE("+ACK"));
			count++;
		}
	} while (!bed.got[0].status);
	return count;
}

static void outage_stops_new_jobs_until_a_probe_succeeds(void **state)
{
	(void)state;
	open_with_small_jobs(FAILING_JOBS);
	leave_above_first_mark(-(int64_t)MIB);

	assert_int_equal(work_and_fail(1), WINDOW_JOBS);
	bed_ask_for(&bed, "$JS.API.CONSUMER.INFO.S.C", "", "\"thebes_awaits_space\":true");
	wait_seconds(1);
	assert_int_equal(work_and_fail(1), 1);

	wait_seconds(1);
	assert_int_equal(work_and_fail(0), FAILING_JOBS - WINDOW_JOBS - 1);
	bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "", "\"purged\":4097");
	bed_close(&bed);
}

static void queue_drains_although_a_third_of_its_jobs_fail(void **state)
{
	(void)state;
	open_with_small_jobs(FAILING_JOBS);
	leave_above_first_mark(-(int64_t)MIB);
	assert_int_equal(work_and_fail(3), FAILING_JOBS);
	bed_close(&bed);
}

static void queue_drains_although_each_delivery_is_stored_first(void **)
{
	static const char *const limits[] = { ",\"max_deliver\":1", ",\"max_ack_pending\":1" };
	enum { JOBS = 300, RESERVE_BYTES = 6 * 1024 * 1024 };
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		open_with_reserve(RESERVE_BYTES);
		bed_make(&bed, QUEUE, limits[i]);
		for (unsigned k = 0; k < JOBS; k++) send_job("s.a", SLICE_NULL);
		leave_above_first_mark(-(int64_t)RESERVE_BYTES * 3 / 4);
		bed_ask_for(&bed, "s.a", "new", "\"error\":");

		unsigned done = 0;
		for (unsigned round = 0; round < JOBS && done < JOBS; round++)
			done += work("{\"batch\":20,\"expires\":50000000}", "+ACK");
		assert_int_equal(done, JOBS);
		wait_seconds(10);
		bed_ask_for(&bed, "s.a", "new", "\"seq\":301");
		bed_close(&bed);
	}
}

static void lower_half_of_the_reserve_allows_only_rare_failures(void **state)
{
	(void)state;
	open_with_small_jobs(FAILING_JOBS);
	leave_above_first_mark(-(int64_t)(20 * MIB));
	const unsigned count = work_and_fail(2);
	assert_in_range(count, 1000, 2000);
	wait_seconds(30);
	assert_int_equal(work_and_fail(0), 0);

	wait_seconds(31);
	assert_int_equal(work_and_fail(20), FAILING_JOBS - count);
	bed_close(&bed);
}

static void failures_count_with_their_space_in_the_state_store(void **state)
{
	enum { JOBS = 240 }; /* too few for a checkpoint */
	(void)state;
	open_with_small_jobs(JOBS);
	const uint64_t before_bytes = space_low_mark(bed_log());
	assert_int_equal(work_and_fail(1), JOBS);
	for (unsigned i = 0; i < 16; i++) bed_publish(&bed, "s.a"); /* not every entry updates the estimate */
	assert_true(space_low_mark(bed_log()) >= before_bytes + 4 * (uint64_t)JOBS * REASON_BYTES);
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(delayed_jobs_fire_only_for_workers),
		cmocka_unit_test(new_keys_count_with_their_space_in_the_state_store),
		cmocka_unit_test(firings_leave_half_of_the_reserve_for_acks),
		cmocka_unit_test(outage_stops_new_jobs_until_a_probe_succeeds),
		cmocka_unit_test(queue_drains_although_a_third_of_its_jobs_fail),
		cmocka_unit_test(queue_drains_although_each_delivery_is_stored_first),
		cmocka_unit_test(lower_half_of_the_reserve_allows_only_rare_failures),
		cmocka_unit_test(failures_count_with_their_space_in_the_state_store),
		cmocka_unit_test(many_drained_queues_return_their_space),
		cmocka_unit_test(a_few_queues_return_their_space_when_it_is_scarce),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
