/* SPDX-License-Identifier: Apache-2.0 */
/* The number of reads for an answer must not grow with the length of the stream or the number of concurrent
 * requests. */
#include "sim/node/node_fixture.h"
#include "thebes/log.h"
#include "thebes/stream.h"

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
void __wrap_stream_read_start(struct stream *s, struct stream_read *r);
void __real_stream_read_start(struct stream *s, struct stream_read *r);
void __wrap_log_read(struct log_group *g, struct log_read_req *r);
void __real_log_read(struct log_group *g, struct log_read_req *r);
void __wrap_log_read_seq(struct log_group *g, uint64_t seq, struct log_read_req *r);
void __real_log_read_seq(struct log_group *g, uint64_t seq, struct log_read_req *r);
/* NOLINTEND(bugprone-reserved-identifier) */

static unsigned reads, disk_reads;
static struct {
	unsigned after_count;  /* the read by index with this number is held back; 0: none */
	uint64_t seq_max, seq; /* the next read by a sequence up to seq_max is held back; seq: its sequence */
	struct log_group *group;
	struct log_read_req *req;
} delay;

void __wrap_stream_read_start(struct stream *s, struct stream_read *r)
{
	reads++;
	__real_stream_read_start(s, r);
}

void __wrap_log_read(struct log_group *g, struct log_read_req *r)
{
	disk_reads++;
	if (delay.after_count && --delay.after_count == 0) {
		delay.group = g;
		delay.req = r;
		return;
	}
	__real_log_read(g, r);
}
void __wrap_log_read_seq(struct log_group *g, uint64_t seq, struct log_read_req *r)
{
	disk_reads++;
	if (seq <= delay.seq_max) {
		delay.seq_max = 0;
		delay.group = g;
		delay.seq = seq;
		delay.req = r;
		return;
	}
	__real_log_read_seq(g, seq, r);
}

/* ---- deletes ---- */

enum { DELETES = 200 };

static unsigned deleted;
static void answered(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	if (op && memmem(op->payload.p, op->payload.n, "\"success\":true", 14)) deleted++;
}

static bool is_all_deleted(void *arg)
{
	struct bed *b = arg;
	return !peer_poll(&b->p) || deleted == DELETES;
}

/* Each request is answered when the last message of its subject is known again, which may need a read. */
static void many_deletes_read_each_message_once(void **state)
{
	struct bed b;
	char text[40];
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	for (unsigned i = 0; i < 2 * DELETES; i++) {
		(void)snprintf(text, sizeof text, "s.%u", i % DELETES);
		bed_publish(&b, text);
	}
	reads = deleted = 0;
	for (unsigned i = 1; i <= DELETES; i++) {
		(void)snprintf(text, sizeof text, "{\"seq\":%u}", DELETES + i);
		peer_call(&b.p, SLICE("$JS.API.STREAM.MSG.DELETE.S"), SLICE_NULL, slice_of_str(text), SECONDS(60),
			answered, 0);
	}
	assert_true(sim_run_until(b.w.s, is_all_deleted, &b, SECONDS(60)));
	assert_int_equal(deleted, DELETES);
	assert_true(reads < 5 * DELETES); /* four reads for each request, not all messages of the others */
	for (unsigned i = 0; i < DELETES; i += 37) {
		(void)snprintf(text, sizeof text, "{\"last_by_subj\":\"s.%u\"}", i);
		char want[40];
		(void)snprintf(want, sizeof want, "\"seq\":%u,", i + 1);
		bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", text, want);
	}
	bed_close(&b);
}

/* ---- single messages of a long stream ---- */

enum { MESSAGES = 600, EVERY_S = 10, LARGE = 32 * 1024, READS_MAX = 30 };

/* Message n has about the time of the first one plus n times EVERY_S. Every fifth message is deleted. */
static void publish_by_and_by(struct bed *b)
{
	char *large = mem_zalloc(LARGE + 1), text[40];
	memset(large, 'x', LARGE);
	for (unsigned i = 1; i <= MESSAGES; i++) {
		bed_ask_for(b, "s.a", large, "\"seq\":");
		sim_run_for(b->w.s, SECONDS(EVERY_S));
	}
	for (unsigned i = 5; i <= MESSAGES; i += 5) {
		(void)snprintf(text, sizeof text, "{\"seq\":%u}", i);
		bed_ask_for(b, "$JS.API.STREAM.MSG.DELETE.S", text, "\"success\":true");
	}
	mem_free(large);
}

/* The message is looked up, not searched from the last position of another reader: that would need a hundred reads. */
static void get_far_away(struct bed *b)
{
	static const unsigned seqs[] = { 1, 599, 2, 301, 302, 1, 598 };
	for (size_t i = 0; i < COUNT_OF(seqs); i++) {
		char body[40], want[40];
		(void)snprintf(body, sizeof body, "{\"seq\":%u}", seqs[i]);
		(void)snprintf(want, sizeof want, "\"seq\":%u,", seqs[i]);
		disk_reads = 0;
		bed_ask_for(b, "$JS.API.STREAM.MSG.GET.S", body, want);
		if (disk_reads > 2) fail_msg("%u reads for %u", disk_reads, seqs[i]);
	}
}

/* Finds the start by binary search. */
static void start_at_a_time(struct bed *b, int64_t from)
{
	/* Start times as a number of messages. The next message that exists is the first; beyond the end, new
	 * messages are. */
	static const unsigned starts[] = { 0, 1, 2, 4, 5, 123, 299, 300, 301, 598, 599, 600, 700 };
	for (size_t i = 0; i < COUNT_OF(starts); i++) {
		char body[300], want[60];
		struct buf time = { 0 };
		unsigned first = starts[i] + 1;
		if (first % 5 == 0) first++;
		time_print(&time, from + (int64_t)starts[i] * (int64_t)SECONDS(EVERY_S) - (int64_t)SECONDS(1));
		(void)snprintf(body, sizeof body,
			"{\"stream_name\":\"S\",\"config\":{\"name\":\"T%zu\",\"ack_policy\":\"explicit\","
			"\"deliver_policy\":\"by_start_time\",\"opt_start_time\":\"%s\"}}",
			i, buf_str(&time));
		(void)snprintf(want, sizeof want, "\"delivered\":{\"consumer_seq\":0,\"stream_seq\":%u}",
			first > MESSAGES ? MESSAGES : first - 1);
		disk_reads = 0;
		bed_ask_for(b, "$JS.API.CONSUMER.CREATE.S", body, want);
		if (disk_reads > READS_MAX) fail_msg("%u reads for %s", disk_reads, body);
		buf_deinit(&time);
	}
}

static void long_stream_is_searched_not_scanned(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	int64_t from = io_wall_ns(sim_node_io(b.w.n));
	publish_by_and_by(&b);
	bed_restart(&b); /* so that nothing is in memory */
	get_far_away(&b);
	start_at_a_time(&b, from);
	bed_close(&b);
}

/* ---- scans ---- */

enum { SCANNED = 200, BATCH = 4 };

/* Pulls a batch, and returns true if it had to wait for the disk. */
static bool pull_waits(struct bed *b, unsigned first)
{
	reads = 0;
	bed_pull(b, "C", "{\"batch\":4}", BATCH);
	assert_int_equal(b->got_count, BATCH);
	for (unsigned i = 0; i < BATCH; i++) assert_int_equal(b->got[i].seq, first + i);
	return reads > 0;
}

static void scan_stream_open(struct bed *b)
{
	char *large = mem_zalloc(LARGE + 1);
	memset(large, 'x', LARGE);
	bed_open(b);
	bed_make(b, "", "");
	for (unsigned i = 1; i <= SCANNED; i++) bed_ask_for(b, "s.a", large, "\"seq\":");
	bed_restart(b); /* so that nothing is in memory */
	mem_free(large);
}

/* Only the first reads are needed to recognise a scan. */
static void scan_finds_its_next_chunk_in_memory(void **state)
{
	struct bed b;
	unsigned wait_count = 0;
	(void)state;
	scan_stream_open(&b);
	disk_reads = 0;
	for (unsigned first = 1; first <= SCANNED; first += BATCH) {
		wait_count += pull_waits(&b, first);
		sim_run_for(b.w.s, MILLIS(100));
	}
	assert_in_range(wait_count, 1, 2);
	const uint64_t mib = (uint64_t)SCANNED * LARGE / MIB;
	assert_in_range(disk_reads, mib, mib + 4); /* nothing is read twice */
	bed_close(&b);
}

/* Pulls until the first read ahead has begun, which is held back. Returns the next sequence. */
static unsigned scan_until_read_ahead(struct bed *b)
{
	unsigned first = 1;
	scan_stream_open(b);
	delay.req = NULL;
	delay.after_count = 2; /* the first one continues the entry that was found by its sequence */
	for (; !delay.req; first += BATCH) (void)pull_waits(b, first);
	return first;
}

static void delay_end(struct io_timer *t)
{
	(void)t;
	__real_log_read(delay.group, delay.req);
}

static void fast_scan_takes_the_read_ahead_over(void **state)
{
	struct bed b;
	struct io_timer timer = { .fire = delay_end };
	(void)state;
	unsigned first = scan_until_read_ahead(&b);
	io_timer_start(sim_node_io(b.w.n), &timer, SECONDS(2));
	disk_reads = 0;
	while (!pull_waits(&b, first)) first += BATCH;
	assert_false(io_timer_is_armed(&timer));
	assert_int_equal(disk_reads, 1); /* the next read ahead */
	bed_close(&b);
}

static void stream_is_deleted_during_a_read_ahead(void **state)
{
	struct bed b;
	(void)state;
	(void)scan_until_read_ahead(&b);
	bed_ask_for(&b, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
	sim_run_for(b.w.s, SECONDS(1));
	delay.req->result = ERR_CLOSED;
	delay.req->done(delay.req);
	bed_make(&b, "", "");
	bed_close(&b);
}

static bool is_refused;
static void get_answered(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	is_refused = op && memmem(op->payload.p, op->payload.n, "deleted or moved", 16);
}

static void get_is_answered_if_its_stream_is_deleted_during_the_read(void **state)
{
	struct bed b;
	(void)state;
	scan_stream_open(&b);
	delay.req = NULL;
	delay.seq_max = 5;
	peer_call(&b.p, SLICE("$JS.API.STREAM.MSG.GET.S"), SLICE_NULL, SLICE("{\"seq\":5}"), SECONDS(60), get_answered,
		0);
	bed_ask_for(&b, "$JS.API.STREAM.INFO.S", "", "\"messages\"");
	assert_non_null(delay.req);
	bed_ask_for(&b, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
	sim_run_for(b.w.s, SECONDS(1));
	delay.req->result = ERR_CLOSED;
	delay.req->done(delay.req);
	bed_make(&b, "", "");
	assert_true(is_refused);
	bed_close(&b);
}

static void delete_start(struct bed *b, const char *body)
{
	peer_call(
		&b->p, SLICE("$JS.API.STREAM.MSG.DELETE.S"), SLICE_NULL, slice_of_str(body), SECONDS(60), answered, 0);
	sim_run_for(b->w.s, SECONDS(1));
}

/* Deletes the last message of s.a. The search for the one before it waits for its read of sequence 1: after the removal of
 * sequence 3, the block does not know the last slot. */
static void held_search_open(struct bed *b)
{
	bed_open(b);
	bed_make(b, "", NULL);
	for (unsigned seq = 1; seq <= 1100; seq++) bed_publish(b, seq <= 3 || seq == 1100 ? "s.a" : "s.b");
	delete_start(b, "{\"seq\":3,\"no_erase\":true}");
	delete_start(b, "{\"seq\":2,\"no_erase\":true}");
	bed_restart(b);
	delay.req = NULL;
	delay.seq_max = 1;
	delete_start(b, "{\"seq\":1100,\"no_erase\":true}");
	assert_non_null(delay.req);
}

/* Afterwards 1101 is the last message of s.a, which only a search can tell. */
static void store_two_and_delete_one(struct bed *b)
{
	bed_publish(b, "s.a");
	bed_publish(b, "s.a");
	delete_start(b, "{\"seq\":1102,\"no_erase\":true}");
	bed_ask_for(b, "$JS.API.STREAM.INFO.S", "", "\"messages\":1098,");
}

static void search_for_the_last_message_does_not_hide_newer_ones(void **state)
{
	struct bed b;
	(void)state;
	held_search_open(&b);
	store_two_and_delete_one(&b);
	__real_log_read_seq(delay.group, delay.seq, delay.req);
	bed_ask_for(&b, "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"s.a\"}", "\"seq\":1101,");
	bed_close(&b);
}

static void consumer_of_last_messages_gets_one_that_is_stored_during_its_search(void **state)
{
	struct bed b;
	(void)state;
	held_search_open(&b);
	struct log_read_req *read_of_delete = delay.req;
	delay.seq_max = 1;
	peer_call(&b.p, SLICE("$JS.API.CONSUMER.DURABLE.CREATE.S.L"), SLICE_NULL,
		SLICE("{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"L\",\"ack_policy\":\"explicit\","
		      "\"deliver_policy\":\"last_per_subject\",\"filter_subject\":\"*.a\"}}"),
		SECONDS(60), answered, 0);
	sim_run_for(b.w.s, SECONDS(1));
	assert_ptr_not_equal(delay.req, read_of_delete);
	store_two_and_delete_one(&b);
	__real_log_read_seq(delay.group, delay.seq, delay.req);
	sim_run_for(b.w.s, SECONDS(1));
	__real_log_read_seq(delay.group, delay.seq, read_of_delete);
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.L", "", "\"num_pending\":1,");
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(many_deletes_read_each_message_once),
		cmocka_unit_test(long_stream_is_searched_not_scanned),
		cmocka_unit_test(scan_finds_its_next_chunk_in_memory),
		cmocka_unit_test(fast_scan_takes_the_read_ahead_over),
		cmocka_unit_test(stream_is_deleted_during_a_read_ahead),
		cmocka_unit_test(get_is_answered_if_its_stream_is_deleted_during_the_read),
		cmocka_unit_test(search_for_the_last_message_does_not_hide_newer_ones),
		cmocka_unit_test(consumer_of_last_messages_gets_one_that_is_stored_during_its_search) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
