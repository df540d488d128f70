/* SPDX-License-Identifier: Apache-2.0 */
/* The whole node while its log refuses the records of a consumer: it keeps answering, confirms only what is stored, and
 * loses no job. */
#include "sim/node/node_fixture.h"
#include "sim/refusals.h"

enum { JOBS_MAX = 6000, BATCH = 60 };
#define QUEUE ",\"retention\":\"workqueue\""
#define PULL "{\"batch\":60,\"no_wait\":true}"
#define PULL_WAITING "{\"batch\":60,\"expires\":100000000}"
#define INFO "$JS.API.CONSUMER.INFO.S.C"
#define LONG_NAK "-NAK 1h"

struct job {
	const char *answer; /* NULL: none was sent */
	bool is_confirmed, is_refused, is_delivered_again;
};

static struct bed bed;
static struct job jobs[JOBS_MAX + 1];

static struct diag *bed_diag(void) { return &server_node(&bed.w)->diag; }

static void wait_for(uint64_t ns)
{
	sim_run_for(bed.w.s, ns);
	assert_true(peer_poll(&bed.p));
}

static void open_with_jobs(unsigned count, const char *consumer)
{
	memset(jobs, 0, sizeof jobs);
	bed_open(&bed);
	bed_make(&bed, QUEUE, consumer);
	for (unsigned i = 0; i < count; i++) peer_publish(&bed.p, SLICE("s.a"), SLICE("x"));
	wait_for(SECONDS(1));
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), count);
}

static void job_on_reply(struct peer_call *c, const struct wire_op *op)
{
	struct job *job = c->a;
	job->is_confirmed = op && op->header.n == 0;
	job->is_refused = op && op->header.n && header_status(op->header, NULL) == 503;
}

static void job_answer(const struct bed_got *got, const char *answer, bool is_double)
{
	struct job *job = &jobs[got->seq];
	job->answer = answer;
	if (is_double)
		peer_call(
			&bed.p, slice_of_str(got->reply), SLICE_NULL, slice_of_str(answer), SECONDS(4), job_on_reply, 0)
			->a = job;
	else
		peer_publish(&bed.p, slice_of_str(got->reply), slice_of_str(answer));
}

/* Acknowledges every job that it gets, and returns their number. */
static unsigned work(void)
{
	unsigned count = 0;
	do {
		bed_pull(&bed, "C", PULL_WAITING, BATCH);
		for (const struct bed_got *got = bed.got; got < bed.got + bed.got_count && !got->status;
			got++, count++) {
			jobs[got->seq].is_delivered_again = jobs[got->seq].answer != NULL;
			peer_publish(&bed.p, slice_of_str(got->reply), SLICE("+ACK"));
		}
	} while (!bed.got[0].status);
	return count;
}

static void refused_acks_pause_deliveries_and_are_stored_later(void **state)
{
	(void)state;
	open_with_jobs(JOBS_MAX, "");
	const uint64_t capacity_bytes = sim_disk(bed.w.n)->capacity_bytes;
	sim_disk(bed.w.n)->capacity_bytes = sim_disk_used_bytes(bed.w.n) + 16 * MIB;
	wait_for(SECONDS(6));

	const unsigned before = work();
	assert_in_range(before, 4096, 4096 + 2 * BATCH);
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), JOBS_MAX);
	bed_ask_for(&bed, INFO, "", "\"thebes_awaits_space\":true");

	sim_disk(bed.w.n)->capacity_bytes = capacity_bytes;
	wait_for(SECONDS(1));
	assert_int_equal(work(), JOBS_MAX - before);
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), 0);
	bed_close(&bed);
}

/* Answers two of three jobs of one batch, each of which gets a record and a batch of its own. */
static void answer_a_batch(bool are_double)
{
	static const char *const answers[] = { "+ACK", LONG_NAK, "" };
	bed_pull(&bed, "C", PULL, BATCH);
	assert_int_equal(bed.got_count, BATCH);
	for (unsigned i = BATCH; i-- > 0;) {
		const char *answer = answers[i % COUNT_OF(answers)];
		jobs[bed.got[i].seq].answer = answer;
		if (answer[0]) job_answer(&bed.got[i], answer, are_double);
	}
}

static void crash_after_refusals_loses_no_job_and_repeats_no_confirmed_one(void **state)
{
	(void)state;
	for (unsigned round = 0; round < 4 * REFUSAL_PATTERN_COUNT; round++) {
		const unsigned variant = round / REFUSAL_PATTERN_COUNT;
		open_with_jobs(BATCH, ",\"ack_wait\":2000000000,\"metadata\":{\"thebes.retry_delay\":\"1ms\"}");
		refusals_begin(bed_diag(), round);
		answer_a_batch(variant % 2);
		wait_for(MILLIS(variant / 2 ? 300 : 15));

		bed_kill(&bed);
		wait_for(SECONDS(3));
		(void)work();
		uint64_t delayed_count = 0;
		for (const struct job *job = jobs + 1; job <= jobs + BATCH; job++) {
			if (job->is_confirmed) assert_false(job->is_delivered_again);
			if (!job->answer[0]) assert_true(job->is_delivered_again);
			delayed_count += strcmp(job->answer, LONG_NAK) == 0 && !job->is_delivered_again;
		}
		assert_int_equal(bed_number(&bed, INFO, "num_ack_pending"), delayed_count);
		assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), delayed_count);
		bed_close(&bed);
	}
}

static void every_double_ack_is_answered_and_stored_when_refusals_end(void **state)
{
	(void)state;
	for (unsigned pattern = 0; pattern < REFUSAL_PATTERN_COUNT; pattern++) {
		open_with_jobs(BATCH, ",\"ack_wait\":60000000000");
		refusals_begin(bed_diag(), pattern);
		answer_a_batch(true);
		wait_for(SECONDS(1));
		for (const struct job *job = jobs + 1; job <= jobs + BATCH; job++)
			assert_true(!job->answer[0] || job->is_confirmed || job->is_refused);

		refusals_end(bed_diag());
		wait_for(SECONDS(1));
		bed_kill(&bed);
		wait_for(SECONDS(61));
		assert_int_equal(work(), BATCH / 3);
		assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), BATCH / 3);
		bed_close(&bed);
	}
}

static void lasting_refusal_is_retried_twice_a_second(void **state)
{
	(void)state;
	open_with_jobs(1, "");
	refusals_begin(bed_diag(), 0);
	assert_int_equal(work(), 1);
	wait_for(SECONDS(2));

	const struct failpoint *attempts = &bed_diag()->fault[FAULT_proposals_refused];
	const uint64_t before = attempts->seen;
	wait_for(SECONDS(10));
	assert_in_range(attempts->seen - before, 15, 25);

	refusals_end(bed_diag());
	wait_for(MILLIS(600));
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.S", "messages"), 0);
	bed_close(&bed);
}

static void on_read(struct peer_call *c, const struct wire_op *op)
{
	*(bool *)c->a = op && json_text(op->payload, "data").p;
}

static void read_succeeds_in_the_turn_of_a_refused_publish(void **state)
{
	bool has_read = false;
	(void)state;
	open_with_jobs(1, "");
	refusals_begin(bed_diag(), 0);
	for (unsigned i = 0; i < 20; i++) {
		peer_publish(&bed.p, SLICE("s.a"), SLICE("x"));
		struct peer_call *get = peer_call(&bed.p, SLICE("$JS.API.STREAM.MSG.GET.S"), SLICE_NULL,
			SLICE("{\"seq\":1}"), SECONDS(4), on_read, 0);
		get->a = &has_read;
		wait_for(MILLIS(100));
		assert_true(has_read);
	}
	refusals_end(bed_diag());
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(refused_acks_pause_deliveries_and_are_stored_later),
		cmocka_unit_test(crash_after_refusals_loses_no_job_and_repeats_no_confirmed_one),
		cmocka_unit_test(every_double_ack_is_answered_and_stored_when_refusals_end),
		cmocka_unit_test(lasting_refusal_is_retried_twice_a_second),
		cmocka_unit_test(read_succeeds_in_the_turn_of_a_refused_publish),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
