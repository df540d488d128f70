/* SPDX-License-Identifier: Apache-2.0 */
/* The whole node while its log refuses batches: a retry waits, and no answer counts on a refused record. */
#include <stdio.h>

#include "sim/node/node_fixture.h"
#include "thebes/consumer_copy.h"
#include "thebes/origins.h"
#include "thebes/record.h"
#include "thebes/stream/sources.h"
#include "thebes/tracing.h"

enum { ALWAYS = 5000 }; /* so many refusals fail the test: an endless loop would only time out */
#define ATOMIC "NATS/1.0\r\nNats-Batch-Sequence: 1\r\nNats-Batch-Commit: 1\r\nNats-Batch-Id: "
#define INFO "$JS.API.STREAM.INFO.S"

static struct bed bed;
static struct refusals {
	enum err error;
	enum log_admission up_to;
	bool spares_catalogue;
	unsigned spared_count; /* the first batches pass */
	unsigned count, count_max;
} refusals;
static struct buf answers;
static const char *span_outcome;

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __real_group_propose(struct group *g, struct proposal *p, struct buf *body, enum log_admission what);
enum err __wrap_group_propose(struct group *g, struct proposal *p, struct buf *body, enum log_admission what);
void __wrap_tracer_add(struct tracer *t, const struct span *span);

enum err __wrap_group_propose(struct group *g, struct proposal *p, struct buf *body, enum log_admission what)
{
	const bool is_spared = refusals.spares_catalogue && !p->can_be_deferred;
	if (is_spared || what > refusals.up_to || refusals.count == refusals.count_max)
		return __real_group_propose(g, p, body, what);
	if (refusals.spared_count) {
		refusals.spared_count--;
		return __real_group_propose(g, p, body, what);
	}
	assert_true(++refusals.count < ALWAYS);
	return refusals.error;
}

void __wrap_tracer_add(struct tracer *t, const struct span *span)
{
	(void)t;
	span_outcome = span->outcome;
}
/* NOLINTEND(bugprone-reserved-identifier) */

/* LOG_ADMIT_GROWS is a disk below the first mark, and LOG_ADMIT_FREES one below the second. */
static void refuse(enum log_admission up_to, unsigned count)
{
	refusals = (struct refusals) {
		.error = ERR_NO_SPACE, .up_to = up_to, .spares_catalogue = true, .count_max = count
	};
}

static void refuse_nothing(void) { refusals = (struct refusals) { 0 }; }

static struct jetstream *bed_jetstream(void) { return &server_node(&bed.w)->jetstream; }
static struct station *bed_station(void)
{
	return stations_find(&bed_jetstream()->stations, AUTH_ACCOUNT_GLOBAL, SLICE("S"));
}

static void wait_seconds(unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		sim_run_for(bed.w.s, SECONDS(1));
		assert_true(peer_poll(&bed.p));
	}
}

static void note_answer(struct peer_call *c, const struct wire_op *op)
{
	(void)c;
	assert_non_null(op);
	buf_append_slice(&answers, op->payload);
}

static void send_msg(const char *subject, const char *header)
{
	(void)peer_call(&bed.p, slice_of_str(subject), slice_of_str(header), SLICE("x"), SECONDS(4), note_answer, 0);
}

static bool all_are_answered(void *arg)
{
	(void)arg;
	return !peer_poll(&bed.p) || list_is_empty(&bed.p.calls);
}

/* Returns the answers since the last call, joined. */
static const char *await_answers(void)
{
	buf_clear(&answers);
	assert_true(sim_run_until(bed.w.s, all_are_answered, NULL, SECONDS(10)));
	return buf_str(&answers);
}

static void store_msgs(unsigned count, const char *subject, const char *header)
{
	for (unsigned i = 0; i < count; i++) send_msg(subject, header);
	assert_null(strstr(await_answers(), "error"));
}

/* From the first refusal on, records that grow the stream and other records get separate batches. */
static void pass_first_mark(void)
{
	refuse(LOG_ADMIT_GROWS, ALWAYS);
	bed_ask_for(&bed, "s.a", "x", "10047");
}

static int open_node(void **state)
{
	(void)state;
	refuse_nothing();
	bed_open(&bed);
	return 0;
}

static int close_node(void **state)
{
	(void)state;
	refuse_nothing();
	bed_close(&bed);
	buf_deinit(&answers);
	return 0;
}

/* ---- retries ---- */

static void atomic_batch_is_answered_while_the_first_sequence_is_refused(void **state)
{
	(void)state;
	refuse(LOG_ADMIT_FREES, ALWAYS);
	(void)peer_call(&bed.p, SLICE("$JS.API.STREAM.CREATE.S"), SLICE_NULL,
		SLICE("{\"name\":\"S\",\"subjects\":[\"s.>\"],\"first_seq\":100,\"allow_atomic\":true}"), SECONDS(9),
		note_answer, 0);
	(void)await_answers();
	send_msg("s.a", ATOMIC "a\r\n\r\n");
	assert_non_null(strstr(await_answers(), "10047"));

	refuse_nothing();
	send_msg("s.a", ATOMIC "b\r\n\r\n");
	assert_non_null(strstr(await_answers(), "\"seq\":100,"));
}

static void refused_put_back_waits_for_a_later_turn(void **state)
{
	struct put_backs *p = &bed_jetstream()->put_backs;
	(void)state;
	refusals = (struct refusals) { .error = ERR_NOT_LEADER, .up_to = LOG_ADMIT_GROWS, .count_max = ALWAYS };
	p->own.label = 1;
	p->is_stored = false;
	bed_ask_for(&bed, "$JS.API.INFO", "", "\"streams\":0");
	assert_int_equal(refusals.count, 1);

	refuse_nothing();
	wait_seconds(3);
	assert_true(p->is_stored);
}

/* The requests cause turns, and the removal must not be repeated in each. */
static void expect_expiry_to_wait_for_space(void)
{
	refuse(LOG_ADMIT_FREES, ALWAYS);
	wait_seconds(5);
	for (unsigned i = 0; i < 200; i++) bed_ask_for(&bed, "$JS.API.INFO", "", "\"streams\":1");
	assert_in_range(refusals.count, 1, 100);

	refuse_nothing();
	wait_seconds(3);
	assert_int_equal(bed_number(&bed, INFO, "messages"), 0);
}

static void refused_removal_by_age_waits(void **state)
{
	char subject[200];
	(void)state;
	(void)snprintf(subject, sizeof subject, "s.%0190u", 0); /* they exceed one record */
	bed_make(&bed, ",\"max_age\":3000000000", NULL);
	store_msgs(600, subject, "");
	expect_expiry_to_wait_for_space();
}

static void refused_removal_by_ttl_waits(void **state)
{
	(void)state;
	bed_make(&bed, ",\"allow_msg_ttl\":true", NULL);
	store_msgs(1100, "s.a", "NATS/1.0\r\nNats-TTL: 3s\r\n\r\n");
	expect_expiry_to_wait_for_space();
}

static void refused_publishes_do_not_delay_removal_by_age(void **state)
{
	(void)state;
	bed_make(&bed, ",\"max_age\":1000000000", NULL);
	store_msgs(10, "s.a", "");
	pass_first_mark();
	for (unsigned i = 0; i < 200; i++) {
		bed_ask_for(&bed, "s.a", "x", "10047");
		sim_run_for(bed.w.s, MILLIS(10));
	}
	assert_int_equal(bed_number(&bed, INFO, "messages"), 0);
}

static void refused_rollup_is_repeated(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	store_msgs(5, "s.a", ""); /* the index does not list them, so the roll-up needs a sweep */
	bed_ask_for(&bed, "$JS.API.STREAM.UPDATE.S",
		"{\"name\":\"S\",\"subjects\":[\"s.>\"],\"allow_rollup_hdrs\":true}", "\"config\":");
	refuse(LOG_ADMIT_FREES, ALWAYS);
	refusals.spared_count = 1;
	store_msgs(1, "s.a", "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n");
	wait_seconds(3);
	assert_in_range(refusals.count, 1, 10);
	assert_int_equal(bed_number(&bed, INFO, "messages"), 6);

	refuse_nothing();
	wait_seconds(2);
	assert_int_equal(bed_number(&bed, INFO, "messages"), 1);
}

static void refused_removal_for_a_lowered_subject_limit_is_repeated(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	store_msgs(5, "s.a", "");
	refuse(LOG_ADMIT_FREES, ALWAYS);
	refusals.spared_count = 1;
	(void)bed_ask(
		&bed, "$JS.API.STREAM.UPDATE.S", "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs_per_subject\":2}");
	assert_int_equal(bed_number(&bed, INFO, "messages"), 5);

	refuse_nothing();
	wait_seconds(2);
	assert_int_equal(bed_number(&bed, INFO, "messages"), 2);
}

/* ---- records that count on earlier ones ---- */

static void atomic_batch_is_no_duplicate_of_a_refused_one(void **state)
{
	(void)state;
	bed_make(&bed, ",\"allow_atomic\":true", NULL);
	pass_first_mark();
	for (unsigned i = 0; i < 20; i++) send_msg("s.a", ATOMIC "a\r\nNats-Msg-Id: 1\r\n\r\n");
	assert_null(strstr(await_answers(), "duplicate"));
}

static void span_of_a_refused_message_has_failed(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	pass_first_mark();
	stations_set_tracer(&bed_jetstream()->stations, (struct tracer *)(void *)&bed);
	send_msg("s.a", "NATS/1.0\r\ntraceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\r\n\r\n");
	wait_seconds(1);
	stations_set_tracer(&bed_jetstream()->stations, NULL);
	assert_string_equal(span_outcome, "failed");
}

static void cancellation_fails_if_its_first_batch_is_refused(void **state)
{
	enum { JOBS = BATCH_RECORDS_MAX + 10 };
	struct buf body = { 0 };
	(void)state;
	bed_make(&bed, "", NULL);
	store_msgs(JOBS, "s.a", "NATS/1.0\r\nThebes-Delay: 1h\r\n\r\n");
	for (unsigned seq = 1; seq <= JOBS; seq++) buf_printf(&body, "%s%u", seq == 1 ? "{\"seqs\":[" : ",", seq);
	buf_append_str(&body, "]}");

	refuse(LOG_ADMIT_FREES, 1);
	bed_ask_for(&bed, "$JS.API.THEBES.SCHEDULE.CANCEL.S", buf_str(&body), "\"error\"");
	bed_ask_for(&bed, "$JS.API.THEBES.SCHEDULE.CANCEL.S", buf_str(&body), "\"cancelled\":266");
	buf_deinit(&body);
}

static void restore_of_a_consumer_fails_if_its_head_is_refused(void **state)
{
	static char config[] = "{\"name\":\"C\",\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}";
	static struct stream_req req;
	(void)state;
	bed_make(&bed, "", NULL);
	for (unsigned i = 1; i < BATCH_RECORDS_MAX; i++)
		assert_int_equal(stream_propose_consumer(station_stream(bed_station()), SLICE_NULL, NULL), OK);

	refuse(LOG_ADMIT_FREES, 1);
	const struct consumer_backup backup = { .config = config };
	assert_int_equal(consumers_restore_backup(station_consumers(bed_station()), &backup, &req), ERR_NO_SPACE);
}

static void fill_batch(struct stream_req *last)
{
	struct stream *s = station_stream(bed_station());
	const struct stream_publish m = { .subject = SLICE("s.a") };
	/* The first message after a refusal begins an epoch, which is a record too. */
	for (unsigned i = 2; i <= BATCH_RECORDS_MAX; i++)
		assert_int_equal(
			stream_propose_msg(s, &m, i == BATCH_RECORDS_MAX ? last : NULL, &(uint64_t) { 0 }), OK);
}

/* As errors do whose reply subjects belong to the stream. */
static void fill_next_batch(struct stream_req *r)
{
	(void)r;
	fill_batch(NULL);
}

static void rejected_message_leaves_no_gap_after_two_refusals(void **state)
{
	static struct stream_req last = { .done = fill_next_batch }, rejected;
	(void)state;
	bed_make(&bed, "", NULL);
	fill_batch(&last);

	refuse(LOG_ADMIT_GROWS, 2);
	const struct stream_publish m = { .subject = SLICE("s.a") };
	assert_int_equal(dead_letters_propose_rejected(station_stream(bed_station()), &m, SLICE("why"), &rejected), OK);
	assert_int_equal(refusals.count, 2);
	assert_int_equal(rejected.seq, 1);
}

static void removed_source_does_not_keep_a_refused_position(void **state)
{
	(void)state;
	bed_make(&bed, ",\"sources\":[{\"name\":\"O\"}]", NULL);
	pass_first_mark();
	struct stream *s = station_stream(bed_station());
	const uint64_t id = stream_config(s)->sources[0].id;
	const struct origin_request write = {
		.op = ORIGIN_WRITE, .mode = ORIGIN_COPIES, .origin = { SOURCE_ORIGIN_NAME, id }, .to = { 1, 5 }
	};
	assert_int_equal(stream_origin_begin(s, 0, 0), OK);
	stream_origin_end(s, &write, NULL);

	struct stream_config without = *stream_config(s);
	without.source_count = 0;
	assert_int_equal(stream_propose_config(s, &without, NULL), OK);
	assert_int_equal(bed_number(&bed, INFO, "messages"), 0);
	assert_int_equal(stream_origin(s, (struct origin) { FORMER_SOURCE_ORIGIN_NAME, id }).position, 0);
}

static void rollup_without_interest_is_refused_as_a_whole(void **state)
{
	(void)state;
	bed_make(&bed, ",\"retention\":\"interest\",\"allow_rollup_hdrs\":true", NULL);
	pass_first_mark();
	send_msg("s.a", "NATS/1.0\r\nNats-Rollup: all\r\n\r\n");
	assert_non_null(strstr(await_answers(), "10047"));
}

static void message_does_not_precede_a_refused_first_sequence(void **state)
{
	static const char large[BATCH_BYTES_MAX];
	const struct stream_publish m = { .subject = SLICE("s.a"), .payload = slice_of(large, sizeof large) };
	uint64_t seq = 0;
	(void)state;
	refuse(LOG_ADMIT_FREES, ALWAYS);
	(void)bed_ask(&bed, "$JS.API.STREAM.CREATE.S", "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"first_seq\":100}");

	refuse(LOG_ADMIT_FREES, 1);
	assert_int_equal(stream_propose_msg(station_stream(bed_station()), &m, NULL, &seq), ERR_NO_SPACE);
	bed_ask_for(&bed, "s.a", "x", "\"seq\":100");
}

static void refusal_of_a_message_fails_if_its_record_is_refused(void **state)
{
	(void)state;
	bed_make(&bed, ",\"metadata\":{\"thebes.dead_letters\":\"on\"}", "");
	bed_publish(&bed, "s.a");
	bed_pull(&bed, "C", "1", 1);
	wait_seconds(1);

	refuse(LOG_ADMIT_FREES, ALWAYS);
	bed_ask_for(&bed, "$JS.API.DLS.REFUSE.S.C", "{\"seq\":1}", "10047");
}

/* ---- stopping ---- */

static void last_deliveries_are_logged_although_the_journal_is_full_at_the_stop(void **state)
{
	(void)state;
	bed_make(&bed, "", "");
	bed_publish(&bed, "s.a");
	refuse(LOG_ADMIT_FREES, ALWAYS);
	refusals.error = ERR_FULL;
	bed_pull(&bed, "C", "1", 1);
	assert_int_equal(bed.got_count, 1);

	refusals.count_max = refusals.count + 10;
	bed_stop(&bed);
	refuse_nothing();
	bed_boot(&bed);
	assert_int_equal(bed_number(&bed, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 1);
}

int main(void)
{
#define NODE_TEST(name) cmocka_unit_test_setup_teardown(name, open_node, close_node)
	const struct CMUnitTest tests[] = {
		NODE_TEST(atomic_batch_is_answered_while_the_first_sequence_is_refused),
		NODE_TEST(refused_put_back_waits_for_a_later_turn),
		NODE_TEST(refused_removal_by_age_waits),
		NODE_TEST(refused_removal_by_ttl_waits),
		NODE_TEST(refused_publishes_do_not_delay_removal_by_age),
		NODE_TEST(refused_rollup_is_repeated),
		NODE_TEST(refused_removal_for_a_lowered_subject_limit_is_repeated),
		NODE_TEST(atomic_batch_is_no_duplicate_of_a_refused_one),
		NODE_TEST(span_of_a_refused_message_has_failed),
		NODE_TEST(cancellation_fails_if_its_first_batch_is_refused),
		NODE_TEST(restore_of_a_consumer_fails_if_its_head_is_refused),
		NODE_TEST(rejected_message_leaves_no_gap_after_two_refusals),
		NODE_TEST(removed_source_does_not_keep_a_refused_position),
		NODE_TEST(rollup_without_interest_is_refused_as_a_whole),
		NODE_TEST(message_does_not_precede_a_refused_first_sequence),
		NODE_TEST(refusal_of_a_message_fails_if_its_record_is_refused),
		NODE_TEST(last_deliveries_are_logged_although_the_journal_is_full_at_the_stop),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
