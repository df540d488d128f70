/* SPDX-License-Identifier: Apache-2.0 */
/* The real stream over segments of the default size keeps its messages through compaction, however many sequences a segment
 * spans. */
#include "sim/node/node_fixture.h"

#include "log_internal.h"

#define GET "$JS.API.STREAM.MSG.GET.S"

enum { MESSAGE_BYTES = 1000, BATCH = 50 };

static struct bed bed;

static const struct log_group *bed_log(void)
{
	const struct station *s = stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("S"));
	return group_log(stream_group(station_stream(s)));
}

/* The first half of a payload cannot be compressed. */
static void publish(const char *subject, unsigned count, size_t bytes)
{
	char text[MESSAGE_BYTES + 1] = { 0 };
	for (unsigned i = 0; i < count; i++) {
		for (size_t at = 0; at < bytes; at++)
			text[at] = (char)('a' + (at < bytes / 2 ? sim_below(bed.w.s, 26) : 0));
		if (i % BATCH == BATCH - 1 || i == count - 1)
			bed_ask_for(&bed, subject, text, "\"seq\":");
		else
			peer_publish(&bed.p, slice_of_str(subject), slice_of_str(text));
	}
}

/* Causes several checkpoints, with passes of compaction between them. */
static void compact(void)
{
	bed_ask_for(&bed, "$JS.API.STREAM.CREATE.other", "{\"name\":\"other\",\"max_msgs\":1}", "\"config\":");
	for (unsigned i = 0; i < 5; i++) {
		publish("other", 300, MESSAGE_BYTES);
		sim_run_for(bed.w.s, SECONDS(2));
	}
}

static void expect_readable(uint64_t first, uint64_t step, unsigned count)
{
	char body[40];
	for (unsigned restarts = 0; restarts < 2; restarts++) {
		for (unsigned i = 0; i < count; i++) {
			const unsigned long long seq = first + i * step;
			(void)snprintf(body, sizeof body, "{\"seq\":%llu}", seq);
			bed_ask_for(&bed, GET, body, "\"message\":");
		}
		bed_restart(&bed);
	}
}

static void a_first_segment_at_high_sequences_stays(void **state)
{
	static const struct {
		const char *config, *purge;
		uint64_t first;
	} cases[] = {
		{ ",\"first_seq\":80000000", NULL, 80000000 },
		{ ",\"first_seq\":281474976710656,\"max_msgs\":6000", NULL, UINT64_C(1) << 48 },
		{ ",\"first_seq\":80000000,\"compression\":\"s2\"", NULL, 80000000 },
		{ "", "{\"seq\":5000000000}", 5000000000 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		bed_open(&bed);
		bed_make(&bed, cases[i].config, NULL);
		if (cases[i].purge) bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", cases[i].purge, "\"success\":true");
		publish("s.a", 5000, MESSAGE_BYTES);
		compact();
		expect_readable(cases[i].first, 100, 50);
		bed_close(&bed);
	}
}

/* The stream counts sizes before compression, so its estimate needs the number of messages in the segment. */
static void a_compressed_first_segment_is_not_read_whole_after_a_start(void **state)
{
	(void)state;
	bed_open(&bed);
	bed_make(&bed, ",\"first_seq\":80000000,\"compression\":\"s2\"", NULL);
	publish("s.a", 10000, MESSAGE_BYTES); /* more than a small tail */
	for (unsigned restarts = 0; restarts < 2; restarts++) {
		compact();
		const struct segment_info *first = &bed_log()->segments.rows[0];
		assert_int_equal(first->sparse_below_bytes, 0); /* a plan that was given up would have set it */
		assert_int_equal(first->rewrite, 0);
		assert_in_range(first->seq_before, 80000000 - 100, 80000000);
		bed_restart(&bed);
	}
	bed_close(&bed);
}

enum { SURVIVORS = 100, PER_SURVIVOR = 500 };

/* Puts a message with a subject of its own before each run of those on s.busy. */
static void publish_rare_survivors(void)
{
	char subject[20];
	for (unsigned i = 0; i < SURVIVORS; i++) {
		(void)snprintf(subject, sizeof subject, "s.%u", i);
		publish(subject, 1, 1);
		publish("s.busy", PER_SURVIVOR - 1, 1);
	}
	compact();
}

static void expect_survivors(void)
{
	compact();
	compact();
	const struct segment_info *first = &bed_log()->segments.rows[0];
	assert_true(first->rewrite > 0 && first->bytes < first->seq_last);
	expect_readable(1, PER_SURVIVOR, SURVIVORS);
	bed_close(&bed);
}

static void keys_beside_a_busy_one_stay(void **state)
{
	(void)state;
	bed_open(&bed);
	bed_make(&bed, "", NULL);
	publish_rare_survivors();
	bed_ask_for(&bed, "$JS.API.STREAM.UPDATE.S",
		"{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs_per_subject\":1}", "\"config\":");
	expect_survivors();
}

/* All acks come at once, so that no pass of compaction sees a part of them. */
static void jobs_that_wait_in_a_work_queue_stay(void **state)
{
	char body[30];
	struct buf acks = { 0 };
	(void)state;
	bed_open(&bed);
	bed_make(&bed, ",\"retention\":\"workqueue\"", ",\"ack_wait\":3600000000000,\"max_ack_pending\":-1");
	publish_rare_survivors();
	(void)snprintf(body, sizeof body, "{\"batch\":%d}", BATCH);
	for (unsigned i = 0; i < SURVIVORS * PER_SURVIVOR / BATCH; i++) {
		bed_pull(&bed, "C", body, BATCH);
		for (unsigned k = 0; k < BATCH; k++)
			if (bed.got[k].seq % PER_SURVIVOR != 1)
				buf_append(&acks, bed.got[k].reply, strlen(bed.got[k].reply) + 1);
	}
	for (size_t at = 0; at < acks.n; at += strlen((const char *)acks.p + at) + 1)
		peer_publish(&bed.p, slice_of_str((const char *)acks.p + at), SLICE("+ACK"));
	buf_deinit(&acks);
	expect_survivors();
}

static void ignore_answer(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	(void)op;
}

static void a_few_delayed_messages_do_not_keep_a_whole_segment(void **state)
{
	enum { DELAYED_IN_ROW = 45, BUSY_IN_ROW = 200, BUSY_BYTES = 250 };
	(void)state;
	bed_open(&bed);
	bed_make(&bed, "", NULL);
	for (unsigned i = 0; i < SURVIVORS; i++) {
		for (unsigned k = 0; k < DELAYED_IN_ROW; k++)
			(void)peer_call(&bed.p, SLICE("s.later"), SLICE("NATS/1.0\r\nThebes-Delay: 1h\r\n\r\n"),
				SLICE("x"), SECONDS(1), ignore_answer, 0);
		publish("s.busy", BUSY_IN_ROW, BUSY_BYTES);
	}
	compact();
	bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "{\"filter\":\"s.busy\"}", "\"success\":true");
	compact();
	compact();
	struct log_group_info info;
	log_group_info(bed_log(), &info);
	assert_in_range(info.stored_bytes, 1, SURVIVORS * BUSY_IN_ROW * BUSY_BYTES / 2);
	sim_run_for(bed.w.s, SECONDS(3700));
	bed_restart(&bed);
	bed_ask_for(&bed, "$JS.API.STREAM.INFO.S", "", "\"messages\":4500,");
	bed_close(&bed);
}

static void expect_stored_at_most(uint64_t bytes)
{
	struct log_group_info info;
	compact();
	compact();
	log_group_info(bed_log(), &info);
	assert_in_range(info.stored_bytes, 1, bytes);
}

static void send_with_header(const char *subject, const char *header, size_t bytes)
{
	struct buf payload = {};
	while (payload.n < bytes) buf_append_byte(&payload, (uint8_t)sim_below(bed.w.s, 256));
	(void)peer_call(
		&bed.p, slice_of_str(subject), slice_of_str(header), buf_slice(&payload), SECONDS(1), ignore_answer, 0);
	buf_deinit(&payload);
}

static void many_small_delayed_messages_do_not_keep_large_removed_ones(void **)
{
	enum { LARGE_COUNT = 300, LARGE_BYTES = 20'000 };
	for (unsigned restarts = 0; restarts < 2; restarts++) {
		bed_open(&bed);
		bed_make(&bed, "", nullptr);
		for (unsigned i = 0; i < LARGE_COUNT; i++) {
			send_with_header("s.large", "", LARGE_BYTES);
			for (unsigned k = 0; k < 2; k++)
				send_with_header("s.later", "NATS/1.0\r\nThebes-Delay: 1h\r\n\r\n", 1);
			sim_run_for(bed.w.s, MILLIS(50));
		}
		compact();
		if (restarts) bed_restart(&bed);
		bed_ask_for(&bed, "$JS.API.STREAM.PURGE.S", "", "\"purged\":300");
		expect_stored_at_most(LARGE_COUNT * LARGE_BYTES / 10);

		sim_run_for(bed.w.s, SECONDS(3700));
		bed_restart(&bed);
		bed_ask_for(&bed, "$JS.API.STREAM.INFO.S", "", "\"messages\":600,");
		bed_close(&bed);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_first_segment_at_high_sequences_stays),
		cmocka_unit_test(a_compressed_first_segment_is_not_read_whole_after_a_start),
		cmocka_unit_test(keys_beside_a_busy_one_stay),
		cmocka_unit_test(a_few_delayed_messages_do_not_keep_a_whole_segment),
		cmocka_unit_test(many_small_delayed_messages_do_not_keep_large_removed_ones),
		cmocka_unit_test(jobs_that_wait_in_a_work_queue_stay),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
