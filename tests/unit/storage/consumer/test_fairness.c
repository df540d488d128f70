/* SPDX-License-Identifier: Apache-2.0 */
/* Who gets the next delivery, and at what cost, when there are many keys, many retries, or little memory. */
#include "sim/node/node_fixture.h"

#include "thebes/nak_reason.h"
#include "thebes/priorities.h"

#define PER_KEY "\"thebes.per_key\":\"1\""
#define HOURLY "\"thebes.retry_delay\":\"1h\""
enum { WINDOW = 500, BATCH = 50, BUDGET_BYTES = 8 << 20 };

static struct bed bed;
static unsigned call_count; /* in flight */

/* ---- clients ---- */

static void set_group(const char *queue, const char *metadata)
{
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.CONSUMER.DURABLE.CREATE.%s$1.C", queue);
	buf_printf(&body,
		"{\"stream_name\":\"%s$1\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":600000000000,\"max_ack_pending\":-1,\"metadata\":{%s}}}",
		queue, metadata);
	bed_ask_for(&bed, buf_str(&subject), buf_str(&body), "\"name\":\"C\"");
	buf_deinit(&subject);
	buf_deinit(&body);
}

static void add_queue(const char *queue, const char *priorities, const char *metadata)
{
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.CREATE.%s$1", queue);
	buf_printf(&body, "{\"name\":\"%s$1\",\"subjects\":[\"%s$1.>\"],\"metadata\":{\"" PRIORITIES_KEY "\":\"%s\"}}",
		queue, queue, priorities);
	bed_ask_for(&bed, buf_str(&subject), buf_str(&body), "\"did_create\":true");
	set_group(queue, metadata);
	buf_deinit(&subject);
	buf_deinit(&body);
}

static void on_answer(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	assert_true(op && op->header.n == 0 && !slice_has_prefix(op->payload, SLICE("{\"error\"")));
	call_count--;
}

static bool has_no_calls(void *arg) { return !peer_poll(arg) || call_count == 0; }
static void await_calls(void) { assert_true(sim_run_until(bed.w.s, has_no_calls, &bed.p, SECONDS(30))); }

static void call(const char *subject, const struct buf *header, struct slice payload)
{
	(void)peer_call(&bed.p, slice_of_str(subject), buf_slice(header), payload, SECONDS(20), on_answer, 0);
	if (++call_count == WINDOW) await_calls();
}

/* The client answers the server's pings meanwhile. */
static void pause_clients(uint64_t ns)
{
	for (uint64_t passed_ns = 0; passed_ns < ns; passed_ns += SECONDS(10)) {
		sim_run_for(bed.w.s, SECONDS(10));
		assert_true(peer_poll(&bed.p));
	}
}

struct jobs {
	unsigned count, priority;
	unsigned first_key, key_count, burst; /* the keys take turns, with `burst` jobs each; 0 counts as 1 */
};

static void publish(const char *queue, struct jobs jobs)
{
	static const uint8_t payload[100];
	char subject[32];
	(void)snprintf(subject, sizeof subject, "%s$1.final", queue);
	for (unsigned i = 0; i < jobs.count; i++) {
		struct buf header = { 0 };
		const uint64_t key = jobs.first_key + i / u64_max(jobs.burst, 1) % u64_max(jobs.key_count, 1);
		buf_printf(&header, "NATS/1.0\r\nThebes-Key: %u\r\n" PRIORITY_HEADER ": %u\r\n\r\n", (unsigned)key,
			jobs.priority ? jobs.priority : PRIORITY_DEFAULT);
		call(subject, &header, slice_of(payload, sizeof payload));
		buf_deinit(&header);
	}
	await_calls();
}

/* Returns the number of jobs in bed.got. */
static unsigned fetch(const char *queue, unsigned batch)
{
	char subject[64], body[64];
	(void)snprintf(subject, sizeof subject, "$JS.API.CONSUMER.MSG.NEXT.%s$1.C", queue);
	(void)snprintf(body, sizeof body, "{\"batch\":%u,\"expires\":2000000000}", batch);
	bed_pull_by(&bed, subject, body, batch);
	if (bed.got[bed.got_count - 1].status) bed.got_count--;
	return bed.got_count;
}

static void answer_with(const char *verb, struct slice reason)
{
	struct buf header = { 0 };
	nak_reason_print(&header, reason);
	for (unsigned i = 0; i < bed.got_count; i++) call(bed.got[i].reply, &header, slice_of_str(verb));
	await_calls();
	buf_deinit(&header);
}

static void answer(const char *verb) { answer_with(verb, SLICE_NULL); }

/* Answers jobs until `most` are done, or none comes. Returns their number. */
static unsigned work(const char *queue, unsigned most, const char *verb)
{
	unsigned count = 0;
	for (; count < most && fetch(queue, (unsigned)u64_min(BATCH, most - count)); count += bed.got_count)
		answer(verb);
	return count;
}

/* Finishes jobs up to this one. Returns its position among them, from 1 on. */
static unsigned work_until(uint64_t seq, unsigned batch)
{
	for (unsigned count = 0;; count += bed.got_count) {
		assert_true(fetch("q", batch));
		answer("+ACK");
		for (unsigned i = 0; i < bed.got_count; i++)
			if (bed.got[i].seq == seq) return count + i + 1;
	}
}

/* ---- keys ---- */

static void a_newcomer_waits_for_one_round_of_many_keys(void **state)
{
	enum { KEYS = 1000, JOBS = 12 * KEYS };
	(void)state;
	bed_open(&bed);
	add_queue("q", "off", PER_KEY);
	publish("q", (struct jobs) { JOBS, .key_count = KEYS });
	publish("q", (struct jobs) { 1, .first_key = KEYS });
	assert_in_range(work_until(JOBS + 1, 10), KEYS, KEYS + KEYS / 10);

	publish("q", (struct jobs) { 1, .first_key = KEYS + 1 });
	bed_kill(&bed);
	assert_in_range(work_until(JOBS + 2, 10), 1, KEYS + KEYS / 10);
	bed_close(&bed);
}

static void a_newcomer_overtakes_many_ordered_keys(void **state)
{
	enum { KEYS = 200, JOBS = 20000 };
	(void)state;
	bed_open(&bed);
	add_queue("q", "off", "\"thebes.ordered_by\":\"header:Thebes-Key\"");
	publish("q", (struct jobs) { JOBS, .key_count = KEYS });
	publish("q", (struct jobs) { 1, .first_key = KEYS });
	assert_in_range(work_until(JOBS + 1, 10), KEYS, 16 * KEYS);
	bed_close(&bed);
}

static uint64_t log_read_count(void) { return server_node(&bed.w)->diag.counter[COUNTER_log_reads]; }

/* With 100 keys, an entry for each does not fit into the cache of reads. */
static void reads_for_a_job_do_not_grow_with_a_backlog_of_bursts(void **state)
{
	enum { BURST = 400 };
	(void)state;
	for (unsigned keys = 10; keys <= 100; keys *= 10) {
		uint64_t last_seq[100] = { 0 };
		unsigned count = 0;
		bed_open(&bed);
		server_node(&bed.w)->memory.limit_bytes = BUDGET_BYTES;
		add_queue("q", "off", PER_KEY);
		publish("q", (struct jobs) { keys * BURST, .key_count = keys, .burst = BURST });

		const uint64_t before = log_read_count();
		for (; fetch("q", 10); answer("+ACK")) {
			for (const struct bed_got *job = bed.got; job < bed.got + bed.got_count; job++, count++) {
				const uint64_t key = (job->seq - 1) / BURST;
				assert_int_equal(job->seq, last_seq[key] ? last_seq[key] + 1 : key * BURST + 1);
				last_seq[key] = job->seq;
			}
		}
		print_message("%u keys: %u reads for %u jobs\n", keys, (unsigned)(log_read_count() - before), count);
		assert_int_equal(count, keys * BURST);
		assert_in_range(log_read_count() - before, 0, count / 10);
		assert_int_equal(server_node(&bed.w)->memory.lasting_bytes, 0);
		bed_close(&bed);
	}
}

/* Returns the reads until the first job of a key that has come after all others. */
static uint64_t reads_to_reach_a_newcomer(const char *priorities, struct jobs backlog)
{
	bed_open(&bed);
	server_node(&bed.w)->memory.limit_bytes = BUDGET_BYTES;
	add_queue("q", priorities, PER_KEY);
	publish("q", backlog);
	publish("q", (struct jobs) { 1, .first_key = backlog.key_count });

	const uint64_t before = log_read_count();
	assert_in_range(work_until(backlog.count + 1, 1), backlog.key_count, 2 * backlog.key_count + 2);
	const uint64_t count = log_read_count() - before;
	print_message("%u reads to pass %u jobs\n", (unsigned)count, backlog.count);

	bed_ask_for(&bed, "$JS.API.STREAM.PURGE.q$1", "", "\"success\":true");
	assert_int_equal(server_node(&bed.w)->memory.lasting_bytes, 0);
	bed_close(&bed);
	return count;
}

static void the_search_for_keys_does_not_read_the_backlog(void **state)
{
	enum { KEYS = 2, JOBS = 60000, READS_MAX = 3 * (KEYS + 1) };
	(void)state;
	const struct jobs bursts = { JOBS, .key_count = KEYS, .burst = JOBS / KEYS };
	const struct jobs mixed = { JOBS, .key_count = KEYS, .burst = 10 };
	assert_in_range(reads_to_reach_a_newcomer("on", bursts), 1, READS_MAX);
	assert_in_range(reads_to_reach_a_newcomer("off", mixed), 1, READS_MAX);
}

static void the_search_reads_the_keys_that_the_memory_does_not_hold(void **state)
{
	enum { KEYS = 2, BURST = 2, RUNS_MAX = 16384, JOBS = RUNS_MAX * BURST + 10000 }; /* with BUDGET_BYTES */
	(void)state;
	const struct jobs mixed = { JOBS, .key_count = KEYS, .burst = BURST };
	assert_in_range(reads_to_reach_a_newcomer("off", mixed), 5, 12); /* a read has thousands of jobs */
}

/* ---- retries ---- */

static void an_urgent_job_passes_the_retries_of_its_key(void **state)
{
	enum { RETRIES = 1001 };
	(void)state;
	bed_open(&bed);
	add_queue("q", "on", PER_KEY);
	publish("q", (struct jobs) { RETRIES + 1, .priority = 5 });
	assert_int_equal(work("q", RETRIES + 1, "-NAK 1h"), RETRIES);
	publish("q", (struct jobs) { 1, .priority = 1 });
	assert_int_equal(work_until(RETRIES + 2, 1), 1);

	pause_clients(SECONDS(3600));
	assert_int_equal(fetch("q", 2), 1); /* the other retries now wait for the slot */
	publish("q", (struct jobs) { 3, .priority = 1 });
	answer("+ACK");
	assert_int_equal(work_until(RETRIES + 5, 1), 3);
	bed_close(&bed);
}

/* The ack of a new job would also acknowledge the retries that it has overtaken. */
static void retries_go_first_with_the_ack_policy_all(void **state)
{
	enum { FAILED = 10 };
	(void)state;
	bed_open(&bed);
	bed_ask_for(&bed, "$JS.API.STREAM.CREATE.q$1", "{\"name\":\"q$1\",\"subjects\":[\"q$1.>\"]}", "did_create");
	bed_ask_for(&bed, "$JS.API.CONSUMER.DURABLE.CREATE.q$1.C",
		"{\"stream_name\":\"q$1\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"all\","
		"\"metadata\":{\"thebes.rate\":\"1000/s\"}}}",
		"\"name\":\"C\"");
	publish("q", (struct jobs) { .count = 100 });
	assert_int_equal(fetch("q", FAILED), FAILED);
	answer("-NAK");

	assert_int_equal(fetch("q", FAILED), FAILED);
	for (unsigned i = 0; i < FAILED; i++) assert_int_equal(bed.got[i].seq, i + 1);
	bed_close(&bed);
}

static void a_job_that_fits_no_request_does_not_stop_the_retries(void **state)
{
	enum { FAILED = 10 };
	static const uint8_t large[5000];
	unsigned retried = 0;
	(void)state;
	bed_open(&bed);
	add_queue("q", "off", "\"thebes.retry_delay\":\"1ms\"");
	publish("q", (struct jobs) { .count = FAILED });
	call("q$1.final", &(struct buf) { 0 }, slice_of(large, sizeof large));
	assert_int_equal(work("q", FAILED, "-NAK"), FAILED);
	sim_run_for(bed.w.s, SECONDS(1));

	for (unsigned i = 0; i <= FAILED; i++) {
		bed_pull_by(&bed, "$JS.API.CONSUMER.MSG.NEXT.q$1.C", "{\"batch\":1,\"max_bytes\":1000}", 1);
		retried += !bed.got[0].status;
	}
	assert_int_equal(retried, FAILED);
	bed_close(&bed);
}

static void a_failing_key_gets_no_more_than_its_share(void **state)
{
	enum { KEYS = 10, DELIVERIES = 400 };
	static const struct {
		const char *metadata;
		unsigned failing_min, failing_max;
	} cases[] = {
		{ PER_KEY ",\"thebes.rate\":\"100/s\"", DELIVERIES / KEYS - 5, DELIVERIES / KEYS + 10 },
		{ PER_KEY, DELIVERIES / KEYS - 5, DELIVERIES / KEYS + 10 },
		{ "\"thebes.rate\":\"100/s\"", DELIVERIES / 4, DELIVERIES / 3 + 5 },
		{ "\"thebes.retry_delay\":\"1ms\"", DELIVERIES / 4, DELIVERIES / 3 + 5 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		unsigned failing = 0;
		bed_open(&bed);
		add_queue("q", "off", cases[i].metadata);
		publish("q", (struct jobs) { 1000, .key_count = KEYS });
		for (unsigned n = 0; n < DELIVERIES; n++) {
			assert_true(fetch("q", 1));
			const bool fails = bed.got[0].seq % KEYS == 1;
			failing += fails;
			answer(fails ? "-NAK" : "+ACK");
		}
		assert_in_range(failing, cases[i].failing_min, cases[i].failing_max);
		bed_close(&bed);
	}
}

static void a_new_limit_applies_to_waiting_retries(void **state)
{
	(void)state;
	bed_open(&bed);
	add_queue("q", "off", PER_KEY);
	publish("q", (struct jobs) { .count = 6 });
	assert_int_equal(work("q", 5, "-NAK 1m"), 5);
	pause_clients(SECONDS(61));
	assert_int_equal(fetch("q", 10), 1);
	set_group("q", "\"thebes.per_key\":\"3\"");
	assert_int_equal(fetch("q", 10), 2);
	set_group("q", PER_KEY);
	answer("+ACK");
	assert_int_equal(fetch("q", 10), 0);
	bed_close(&bed);
}

static void many_retries_keep_the_limit_of_their_keys_after_a_restart(void **state)
{
	enum { KEYS = 50, RETRIES = 12000 };
	(void)state;
	bed_open(&bed);
	add_queue("q", "off", PER_KEY);
	publish("q", (struct jobs) { RETRIES, .key_count = KEYS });
	assert_int_equal(work("q", RETRIES, "-NAK 1h"), RETRIES);
	bed_restart(&bed);
	publish("q", (struct jobs) { 1, .first_key = KEYS });
	assert_int_equal(work_until(RETRIES + 1, 1), 1);

	pause_clients(SECONDS(3600));
	assert_int_equal(work("q", RETRIES - 2 * KEYS, "+ACK"), RETRIES - 2 * KEYS);
	assert_in_range(fetch("q", KEYS + 10), 1, KEYS);
	answer("+ACK");
	const unsigned left = 2 * KEYS - bed.got_count;
	assert_int_equal(work("q", RETRIES, "+ACK"), left);
	bed_close(&bed);
}

/* ---- memory ---- */

static size_t lasting_bytes(void) { return server_node(&bed.w)->memory.lasting_bytes; }

static void fill_memory_with_retries(const char *verb)
{
	enum { JOBS = 20000 };
	bed_open(&bed);
	server_node(&bed.w)->memory.limit_bytes = BUDGET_BYTES;
	add_queue("q", "off", HOURLY);
	publish("q", (struct jobs) { .count = JOBS });
	assert_in_range(work("q", JOBS, verb), JOBS / 2, JOBS - 2000);
	assert_in_range(lasting_bytes(), BUDGET_BYTES / 2, BUDGET_BYTES / 2 + 4096);
}

static void a_failing_queue_leaves_memory_to_a_healthy_one(void **state)
{
	(void)state;
	fill_memory_with_retries("-NAK");
	add_queue("healthy", "off", HOURLY);
	publish("healthy", (struct jobs) { .count = 1000 });
	assert_int_equal(work("healthy", 10, "-NAK"), 10);
	assert_int_equal(fetch("healthy", BATCH), BATCH);
	answer("+ACK");

	/* Beyond its reserve, it runs eight jobs at a time. */
	for (unsigned i = 0; i < 250; i++) assert_int_equal(work("healthy", 1, "-NAK") + work("healthy", 1, "+ACK"), 2);
	assert_int_equal(fetch("healthy", BATCH), 8);
	bed_close(&bed);
}

static void a_failing_queue_goes_on_when_its_jobs_succeed(void **state)
{
	(void)state;
	fill_memory_with_retries("-NAK");
	sim_run_for(bed.w.s, SECONDS(15));
	assert_int_equal(work("q", 100, "-NAK"), 1);
	sim_run_for(bed.w.s, SECONDS(15));
	assert_int_equal(work("q", 100, "+ACK"), 100);

	while (work("q", 7, "-NAK") && work("q", 1, "+ACK")) continue;
	assert_in_range(lasting_bytes(), BUDGET_BYTES / 16 * 9, BUDGET_BYTES / 16 * 9 + 4096);
	bed_close(&bed);
}

static void late_reasons_stay_within_the_reserve(void **state)
{
	uint8_t reason[500];
	(void)state;
	memset(reason, 'x', sizeof reason);
	fill_memory_with_retries("-NAK 5m");
	pause_clients(SECONDS(300));
	while (fetch("q", BATCH)) answer_with("-NAK", slice_of(reason, sizeof reason));
	assert_in_range(lasting_bytes(), BUDGET_BYTES / 16 * 9, BUDGET_BYTES / 16 * 10);
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_newcomer_waits_for_one_round_of_many_keys),
		cmocka_unit_test(a_newcomer_overtakes_many_ordered_keys),
		cmocka_unit_test(reads_for_a_job_do_not_grow_with_a_backlog_of_bursts),
		cmocka_unit_test(the_search_for_keys_does_not_read_the_backlog),
		cmocka_unit_test(the_search_reads_the_keys_that_the_memory_does_not_hold),
		cmocka_unit_test(an_urgent_job_passes_the_retries_of_its_key),
		cmocka_unit_test(retries_go_first_with_the_ack_policy_all),
		cmocka_unit_test(a_job_that_fits_no_request_does_not_stop_the_retries),
		cmocka_unit_test(a_failing_key_gets_no_more_than_its_share),
		cmocka_unit_test(a_new_limit_applies_to_waiting_retries),
		cmocka_unit_test(many_retries_keep_the_limit_of_their_keys_after_a_restart),
		cmocka_unit_test(a_failing_queue_leaves_memory_to_a_healthy_one),
		cmocka_unit_test(a_failing_queue_goes_on_when_its_jobs_succeed),
		cmocka_unit_test(late_reasons_stay_within_the_reserve),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
