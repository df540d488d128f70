/* SPDX-License-Identifier: Apache-2.0 */
/* A read or a deletion takes from the disk about what it returns or removes. Each case restarts the node first, so it
 * depends on nothing in memory. */
#include "sim/node/node_fixture.h"

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __wrap_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
enum err __real_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
/* NOLINTEND(bugprone-reserved-identifier) */

static uint64_t read_bytes;

enum err __wrap_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got)
{
	read_bytes += n;
	return __real_io_file_read(f, at, p, n, got);
}

enum { MSGS = 4000, PAYLOAD_BYTES = 1000, BURST = 100 };
enum { SUBJECTS = 500 };        /* in turns: two messages of each in most blocks */
enum { OBJECT_MSGS = 40 };      /* in a row */
enum { LONE_BYTES = 8 * 1024 }; /* for one message, with the rows and heads that lead to it */

#define PLAIN ""
#define PACKED ",\"compression\":\"s2\""

static unsigned subject_in_turns(unsigned seq) { return seq % SUBJECTS; }
static unsigned subject_of_two(unsigned seq) { return seq % 2; }
static unsigned subject_in_a_row(unsigned seq) { return seq / OBJECT_MSGS; }

/* Half of each payload is random, so that packed batches keep about half of their size. */
static void stream_fill(struct bed *b, const char *config, unsigned (*subject_of)(unsigned seq))
{
	char subject[32], payload[PAYLOAD_BYTES + 1] = { 0 };
	struct prng random;
	prng_init(&random, 1);
	memset(payload, 'x', PAYLOAD_BYTES);
	bed_open(b);
	bed_make(b, config, NULL);
	for (unsigned seq = 1; seq <= MSGS; seq++) {
		(void)snprintf(subject, sizeof subject, "s.%u.x", subject_of(seq));
		for (size_t i = 0; i < PAYLOAD_BYTES / 2; i++) payload[i] = (char)('0' + prng_below(&random, 64));
		if (seq % BURST)
			peer_publish(&b->p, slice_of_str(subject), slice_of_str(payload));
		else
			bed_ask_for(b, subject, payload, "\"seq\":");
	}
}

static void measurement_begin(struct bed *b)
{
	bed_restart(b);
	bed_ask_for(b, "$JS.API.STREAM.INFO.S", "", "\"messages\":");
	sim_run_for(b->w.s, SECONDS(1));
	read_bytes = 0;
}

static uint64_t log_read_count(struct bed *b) { return server_node(&b->w)->diag.counter[COUNTER_log_reads]; }

/* Returns the bytes that the node reads to deliver so many messages, whose sequences rise by `step`. */
static uint64_t replay_bytes(struct bed *b, const char *filter, unsigned first, unsigned step, unsigned count)
{
	char config[200];
	measurement_begin(b);
	(void)snprintf(config, sizeof config,
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"filter_"
		"subject\":\"%s\"}}",
		filter);
	bed_ask_for(b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", config, "\"name\":\"C\"");
	bed_pull(b, "C", "{\"batch\":60,\"expires\":1000000000}", BED_GOT_MAX);
	assert_int_equal(b->got_count, count + 1);
	for (unsigned i = 0; i < count; i++) assert_int_equal(b->got[i].seq, first + i * step);

	const uint64_t bytes = read_bytes;
	bed_ask_for(b, "$JS.API.CONSUMER.DELETE.S.C", "", "\"success\":true");
	return bytes;
}

static uint64_t request_bytes(struct bed *b, const char *subject, const char *body, const char *want)
{
	measurement_begin(b);
	bed_ask_for(b, subject, body, want);
	return read_bytes;
}

static void object_costs(const char *config)
{
	enum { BYTES_MAX = 2 * BATCH_BYTES_MAX + OBJECT_MSGS * PAYLOAD_BYTES };
	struct bed b;
	stream_fill(&b, config, subject_in_a_row);
	assert_in_range(replay_bytes(&b, "s.35.x", 35 * OBJECT_MSGS, 1, OBJECT_MSGS), 1, BYTES_MAX);
	assert_in_range(
		request_bytes(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.60.x\"}", "\"purged\":40"), 0, BYTES_MAX);
	bed_close(&b);
}

static void object_is_read_without_its_block(void **state)
{
	(void)state;
	object_costs(",\"allow_rollup_hdrs\":true");
	object_costs(PLAIN);
	object_costs(PACKED);
}

static void subject_whose_sizes_are_known_is_purged_without_a_read(void **state)
{
	struct bed b;
	(void)state;
	stream_fill(&b, ",\"allow_rollup_hdrs\":true", subject_of_two);
	const uint64_t bytes = bed_number(&b, "$JS.API.STREAM.INFO.S", "bytes");
	const char *purge = "$JS.API.STREAM.PURGE.S";
	assert_int_equal(request_bytes(&b, purge, "{\"filter\":\"s.0.x\",\"seq\":1001}", "\"purged\":500"), 0);
	assert_int_equal(request_bytes(&b, purge, "{\"filter\":\"s.0.x\",\"keep\":2}", "\"purged\":1498"), 0);
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"seq\":1,\"next_by_subj\":\"s.0.x\"}", "\"seq\":3998,");
	assert_int_equal(request_bytes(&b, purge, "{\"filter\":\"s.0.x\"}", "\"purged\":2"), 0);
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), MSGS / 2);
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "bytes"), bytes / 2);
	bed_close(&b);
}

static void tenant_costs(const char *config, uint64_t msg_bytes_max)
{
	enum { COUNT = MSGS / SUBJECTS };
	struct bed b;
	stream_fill(&b, config, subject_in_turns);
	assert_in_range(replay_bytes(&b, "s.300.x", 300, SUBJECTS, COUNT), 1, COUNT * msg_bytes_max);
	assert_in_range(replay_bytes(&b, "*.301.*", 301, SUBJECTS, COUNT), 1, COUNT * msg_bytes_max);
	assert_in_range(request_bytes(&b, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.302.>\"}", "\"purged\":8"), 1,
		COUNT * msg_bytes_max);
	bed_close(&b);
}

static void sparse_filter_reads_only_its_messages(void **state)
{
	(void)state;
	tenant_costs(PLAIN, LONE_BYTES);
	tenant_costs(PACKED, BATCH_BYTES_MAX);
}

static void get(struct bed *b, unsigned seq)
{
	char body[40], want[40];
	(void)snprintf(body, sizeof body, "{\"seq\":%u}", seq);
	(void)snprintf(want, sizeof want, "\"seq\":%u,", seq);
	bed_ask_for(b, "$JS.API.STREAM.MSG.GET.S", body, want);
}

static void gets_read_alone_unless_they_follow_each_other(void **state)
{
	enum { GETS = 30, FOLLOWING = 500 };
	struct bed b;
	(void)state;
	stream_fill(&b, PLAIN, subject_in_turns);
	measurement_begin(&b);
	for (unsigned i = 1; i <= GETS; i++) get(&b, i * 131);
	assert_in_range(read_bytes, 1, GETS * LONE_BYTES);

	measurement_begin(&b);
	const uint64_t count_before = log_read_count(&b);
	for (unsigned seq = 1000; seq < 1000 + FOLLOWING; seq++) get(&b, seq);
	assert_in_range(log_read_count(&b) - count_before, 1, FOLLOWING / 40);
	bed_close(&b);
}

static void deleting_the_newest_message_reads_only_that(void **state)
{
	struct bed b;
	(void)state;
	stream_fill(&b, PLAIN, subject_in_turns);
	assert_in_range(
		request_bytes(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":3700,\"no_erase\":true}", "\"success\""), 1,
		LONE_BYTES);
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"s.200.x\"}", "\"seq\":3200,");
	bed_close(&b);
}

/* Returns the reads of the log for the contents of 100 jobs. */
static uint64_t job_list_read_count(struct bed *b, unsigned step)
{
	struct buf body = { 0 };
	for (unsigned i = 0; i < 100; i++) buf_printf(&body, "%s%u", i ? "," : "{\"seqs\":[", 100 + i * step);
	buf_append_str(&body, "]}");

	measurement_begin(b);
	const uint64_t before = log_read_count(b);
	bed_ask_for(b, "$JS.API.THEBES.JOB.LIST.S", buf_str(&body), "\"seq\":100,");
	buf_deinit(&body);
	return log_read_count(b) - before;
}

static void listed_jobs_share_reads_only_if_they_are_neighbours(void **state)
{
	struct bed b;
	(void)state;
	stream_fill(&b, PLAIN, subject_in_turns);
	assert_in_range(job_list_read_count(&b, 1), 1, 10);
	(void)job_list_read_count(&b, 30);
	assert_in_range(read_bytes, 1, 100 * LONE_BYTES);
	bed_close(&b);
}

/* The block knows only a bound for the slot of the predecessor, here one that is far too high. */
static void predecessor_in_the_same_block_is_found(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, PLAIN, NULL);
	for (unsigned seq = 1; seq <= 200; seq++) bed_publish(&b, seq == 3 || seq == 9 || seq == 190 ? "s.a" : "s.b");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":190,\"no_erase\":true}", "\"success\"");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"s.a\"}", "\"seq\":9,");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":9,\"no_erase\":true}", "\"success\"");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"*.a\"}", "\"seq\":3,");
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(object_is_read_without_its_block),
		cmocka_unit_test(subject_whose_sizes_are_known_is_purged_without_a_read),
		cmocka_unit_test(sparse_filter_reads_only_its_messages),
		cmocka_unit_test(gets_read_alone_unless_they_follow_each_other),
		cmocka_unit_test(listed_jobs_share_reads_only_if_they_are_neighbours),
		cmocka_unit_test(deleting_the_newest_message_reads_only_that),
		cmocka_unit_test(predecessor_in_the_same_block_is_found),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
