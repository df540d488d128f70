/* SPDX-License-Identifier: Apache-2.0 */
/* Timing of pull requests and acks: the end of requests, heartbeats, redelivery, deletion of
 * ephemeral consumers. The simulation controls the time, so bounds are exact. Only network messages may be late, by
 * up to SLACK. */
#include "sim/node/node_fixture.h"

#define SLACK MILLIS(60) /* for the network */

static uint64_t now(const struct bed *b) { return sim_now_ns(b->w.s); }

static void check_between(uint64_t ns, uint64_t at_least)
{
	if (ns + SLACK / 2 < at_least || ns > at_least + SLACK)
		fail_msg("%.3f s, expected %.3f s", (double)ns / 1e9, (double)at_least / 1e9);
}

/* ---- end of requests ---- */

static const struct ending {
	const char *body;
	unsigned messages; /* of three stored ones */
	const char *line;
	uint64_t after_ns;
} endings[] = {
	{ "{\"batch\":5,\"no_wait\":true}", 3, "404 No Messages", 0 },
	{ "{\"batch\":5,\"expires\":300000000}", 3, "408 Request Timeout", MILLIS(300) },
	{ "{\"batch\":2,\"max_bytes\":100000}", 2, "409 Batch Completed", 0 },
	{ "{\"batch\":5,\"max_bytes\":20}", 0, "409 Message Size Exceeds MaxBytes", 0 },
	{ "{\"batch\":1,\"expires\":300000000,\"idle_heartbeat\":200000000}", 0,
		"400 Bad Request - heartbeat value too large", 0 },
	{ "{\"batch\":1", 0, "400 Bad Request - invalid JSON", 0 },
	{ "{\"batch\":\"1\"}", 0, "400 Bad Request - invalid JSON", 0 },
	{ "{\"batch\":1,\"expires\":1000000000,\"idle_heartbeat\":9223372036854775807}", 0,
		"400 Bad Request - heartbeat value too large", 0 },
	{ "{\"expires\":-5,\"idle_heartbeat\":5}", 0, "400 Bad Request - heartbeat value too large", 0 },
	{ "{\"expires\":-1}", 0, "408 Request Timeout", 0 },
	{ "{\"batch\":5,\"max_bytes\":-1,\"no_wait\":true}", 3, "404 No Messages", 0 },
	{ "{\"batch\":5,\"idle_heartbeat\":-1,\"no_wait\":true}", 3, "404 No Messages", 0 },
	{ "4294967296", 0, "409 Exceeded MaxRequestBatch of 10", 0 },
	{ "{\"batch\":11}", 0, "409 Exceeded MaxRequestBatch of 10", 0 },
	{ "{\"batch\":1,\"expires\":3000000000}", 0, "409 Exceeded MaxRequestExpires of 2s", 0 },
	{ "{\"batch\":1,\"max_bytes\":1000001}", 0, "409 Exceeded MaxRequestMaxBytes of 1000000", 0 },
};

static void check_ending(struct bed *b, const struct ending *e)
{
	bed_make(b, "", ",\"max_batch\":10,\"max_expires\":2000000000,\"max_bytes\":1000000");
	for (unsigned i = 0; i < 3; i++) bed_publish(b, "s.a");
	uint64_t from = now(b);
	bed_pull(b, "C", e->body, BED_GOT_MAX);
	if (b->got_count != e->messages + 1)
		fail_msg("%s: %u messages and statuses, the last one %s", e->body, b->got_count,
			b->got_count ? b->got[b->got_count - 1].line : "");
	const struct bed_got *last = &b->got[e->messages];
	if (strcmp(last->line, e->line) != 0) fail_msg("%s ends with %s", e->body, last->line);
	check_between(last->at_ns - from, e->after_ns);
	bed_ask_for(b, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
}

static void requests_end_as_specified(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	for (size_t i = 0; i < COUNT_OF(endings); i++) check_ending(&b, &endings[i]);
	bed_make(&b, "", "");
	bed_pull(&b, "C", "{\"batch\":5,\"no_wait\":true}", BED_GOT_MAX);
	assert_string_equal(b.got[0].line, "404 No Messages");
	for (unsigned i = 0; i < 2; i++) bed_publish(&b, "s.a");
	bed_pull(&b, "C", " 2\r\n", 2); /* as `echo` in a shell sends it */
	assert_int_equal(b.got[1].seq, 2);
	bed_close(&b);
}

static void idle_request_gets_heartbeats(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", "");
	uint64_t from = now(&b);
	bed_pull(&b, "C", "{\"batch\":1,\"expires\":1100000000,\"idle_heartbeat\":250000000}", BED_GOT_MAX);
	assert_int_equal(b.got_count, 5);
	for (unsigned i = 0; i < 4; i++) {
		assert_string_equal(b.got[i].line, "100 Idle Heartbeat");
		check_between(b.got[i].at_ns - from, (i + 1) * MILLIS(250));
	}
	assert_string_equal(b.got[4].line, "408 Request Timeout");
	check_between(b.got[4].at_ns - from, MILLIS(1100));
	bed_close(&b);
}

/* ---- redelivery ---- */

static uint64_t pulled_at(struct bed *b, uint64_t seq, uint64_t count)
{
	bed_pull(b, "C", "{\"batch\":1,\"expires\":5000000000}", 1);
	assert_int_equal(b->got[0].status, 0);
	assert_int_equal(b->got[0].seq, seq);
	assert_int_equal(b->got[0].count, count);
	return b->got[0].at_ns;
}

static void nothing_comes(struct bed *b, const char *expires)
{
	char body[64];
	(void)snprintf(body, sizeof body, "{\"batch\":1,\"expires\":%s}", expires);
	bed_pull(b, "C", body, 1);
	assert_int_equal(b->got[0].status, 408);
}

static void ack_with(struct bed *b, const char *word)
{
	char reply[200];
	(void)snprintf(reply, sizeof reply, "%s", b->got[0].reply);
	bed_ask_for(b, reply, word, "");
}

static void redelivery_follows_backoff(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"backoff\":[200000000,600000000]");
	bed_publish(&b, "s.a");
	uint64_t first = pulled_at(&b, 1, 1), again = pulled_at(&b, 1, 2), third = pulled_at(&b, 1, 3);
	check_between(again - first, MILLIS(200));
	check_between(third - again, MILLIS(600));
	check_between(pulled_at(&b, 1, 4) - third, MILLIS(600)); /* the last backoff step repeats */
	ack_with(&b, "+ACK");
	nothing_comes(&b, "1500000000");
	bed_close(&b);
}

static void naks_and_progress_acks_change_the_ack_wait(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":1000000000");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 1, 1);
	uint64_t at = now(&b);
	ack_with(&b, "-NAK");
	check_between(pulled_at(&b, 1, 2) - at, 0);
	at = now(&b);
	ack_with(&b, "-NAK {\"delay\": 400000000}");
	check_between(pulled_at(&b, 1, 3) - at, MILLIS(400));
	at = now(&b);
	ack_with(&b, "-NAK 300ms");
	check_between(pulled_at(&b, 1, 4) - at, MILLIS(300));
	sim_run_for(b.w.s, MILLIS(800));
	at = now(&b);
	ack_with(&b, "+WPI");
	check_between(pulled_at(&b, 1, 5) - at, MILLIS(1000));
	ack_with(&b, "+TERM");
	nothing_comes(&b, "1500000000");
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 1);
	bed_close(&b);
}

/* A slow client sends a nak for an older delivery of a message. It counts, as in nats-server, whose processNak
 * ignores the delivery count. (node_sim 1864 reported this as an early redelivery.) */
static void nak_of_an_older_delivery_counts(void **state)
{
	struct bed b;
	char first[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":1000000000");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 1, 1);
	(void)snprintf(first, sizeof first, "%s", b.got[0].reply);
	(void)pulled_at(&b, 1, 2);
	uint64_t at = now(&b);
	bed_ask_for(&b, first, "-NAK", "");
	uint64_t third = pulled_at(&b, 1, 3);
	check_between(third - at, 0);
	check_between(pulled_at(&b, 1, 4) - third, MILLIS(1000));
	bed_close(&b);
}

static void ack_wait_survives_a_restart(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":3000000000");
	bed_publish(&b, "s.a");
	bed_publish(&b, "s.a");
	uint64_t first = pulled_at(&b, 1, 1);
	(void)pulled_at(&b, 2, 1);
	ack_with(&b, "+ACK"); /* the record also contains the pending message */
	bed_restart(&b);
	check_between(pulled_at(&b, 1, 2) - first, SECONDS(3));
	bed_close(&b);
}

/* The request of a closed client is larger than the stream, and must not count. */
static void no_wait_pull_ignores_requests_of_closed_clients(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"max_ack_pending\":1");
	for (unsigned i = 0; i < 3; i++) bed_publish(&b, "s.a");
	bed_pull(&b, "C", "{\"batch\":10}", 1);
	assert_int_equal(b.got[0].seq, 1);
	bed_pull(&b, "C", "{\"no_wait\":true,\"expires\":1000000000}", 1);
	assert_string_equal(b.got[0].line, "408 Request Timeout");
	bed_close(&b);
}

static void message_ends_after_max_deliver(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":300000000,\"max_deliver\":2");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 1, 1);
	(void)pulled_at(&b, 1, 2);
	nothing_comes(&b, "2000000000");
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 1);
	bed_restart(&b);
	nothing_comes(&b, "1000000000");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 2, 1);
	bed_close(&b);
}

/* Dead-letter handlers use this advisory. It must be sent even if the only worker has crashed and no client pulls. */
static void max_deliver_advisory_needs_no_pull(void **state)
{
	static const char letters[] =
		"{\"name\":\"D\",\"subjects\":[\"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>\"]}";
	static const char more[] =
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":300000000,\"max_deliver\":1}}";
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_ask_for(&b, "$JS.API.STREAM.CREATE.D", letters, "\"did_create\":true");
	bed_make(&b, "", ",\"ack_wait\":300000000,\"max_deliver\":2");
	for (unsigned i = 0; i < 3; i++) bed_publish(&b, "s.a");
	(void)pulled_at(&b, 1, 1);
	sim_run_for(b.w.s, MILLIS(400));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.D", "messages"), 0); /* one delivery is left */
	(void)pulled_at(&b, 1, 2);
	(void)pulled_at(&b, 2, 1);
	sim_run_for(b.w.s, MILLIS(400));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.D", "messages"), 1);
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 1);
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", more, "\"max_deliver\":1"); /* reached now */
	sim_run_for(b.w.s, MILLIS(400));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.D", "messages"), 2);
	(void)pulled_at(&b, 3, 1);
	bed_restart(&b);
	sim_run_for(b.w.s, MILLIS(400));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.D", "messages"), 3);
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
	bed_close(&b);
}

/* Messages before the start sequence are never delivered, even if the start is beyond the end of the stream. */
static void start_sequence_may_be_beyond_the_end(void **state)
{
	static const char *const retentions[] = { "limits", "interest" };
	struct bed b;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(retentions); i++) {
		char more[60];
		(void)snprintf(more, sizeof more, ",\"retention\":\"%s\"", retentions[i]);
		bed_open(&b);
		bed_make(&b, more, ",\"deliver_policy\":\"by_start_sequence\",\"opt_start_seq\":4");
		for (unsigned seq = 1; seq < 4; seq++) bed_publish(&b, "s.a");
		assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_pending"), 0);
		nothing_comes(&b, "500000000");
		if (i == 1) assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 0);
		bed_restart(&b);
		for (unsigned seq = 4; seq < 6; seq++) bed_publish(&b, "s.a");
		assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_pending"), 2);
		(void)pulled_at(&b, 4, 1);
		(void)pulled_at(&b, 5, 1);
		bed_close(&b);
	}
}

/* Also after an update and a restart, which schedule pending messages again. */
static void longest_ack_wait_does_not_overflow(void **state)
{
	static const char config[] =
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
		"\"ack_wait\":9223372036854775807,\"max_ack_pending\":7}}";
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":9223372036854775807");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 1, 1);
	nothing_comes(&b, "1000000000");
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", config, "\"max_ack_pending\":7");
	nothing_comes(&b, "1000000000");
	bed_restart(&b);
	nothing_comes(&b, "1000000000");
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 1);
	bed_close(&b);
}

/* The ack arrives after the last delivery has expired: the message is finished, and no other consumer may get it. */
static const struct late {
	const char *retention, *word;
	bool restarts;
	unsigned left;
} lates[] = {
	{ "workqueue", "+ACK", false, 1 },
	{ "workqueue", "+TERM", false, 1 },
	{ "workqueue", "+ACK", true, 1 },
	{ "interest", "+ACK", false, 1 },
	{ "workqueue", "-NAK", false, 2 },
	{ "limits", "+ACK", false, 2 },
};

static void ack_after_max_deliver_removes_message(void **state)
{
	struct bed b;
	char config[64], late[200];
	(void)state;
	bed_open(&b);
	for (size_t i = 0; i < COUNT_OF(lates); i++) {
		(void)snprintf(config, sizeof config, ",\"retention\":\"%s\"", lates[i].retention);
		bed_make(&b, config, ",\"ack_wait\":300000000,\"max_deliver\":1,\"filter_subject\":\"s.a\"");
		bed_publish(&b, "s.a");
		bed_publish(&b, "s.a");
		(void)pulled_at(&b, 1, 1);
		(void)snprintf(late, sizeof late, "%s", b.got[0].reply);
		(void)pulled_at(&b, 2, 1);
		nothing_comes(&b, "1000000000");
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 2);
		if (lates[i].restarts) bed_restart(&b);
		bed_ask_for(&b, late, lates[i].word, "");
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), lates[i].left);
		bed_ask_for(&b, late, lates[i].word, "");
		nothing_comes(&b, "1000000000");
		assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
		bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"ack_floor\":{\"consumer_seq\":2,\"stream_seq\":2");
		bed_ask_for(&b, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
	}
	bed_close(&b);
}

static void over(struct peer_call *c, const struct wire_op *op)
{
	(void)op;
	peer_call_end(c);
}

/* Sends a pull request without waiting for the answer. */
static void tries_end_now(struct bed *b)
{
	peer_publish(&b->p, slice_of_str(b->got[0].reply), SLICE("-NAK"));
	(void)peer_pull(&b->p, SLICE("$JS.API.CONSUMER.MSG.NEXT.S.C"), SLICE("{\"batch\":1,\"no_wait\":true}"),
		SECONDS(1), over);
}

/* The next request ends the last delivery. The ack arrives before its record is sent, or while the record is in
 * flight. The message must leave the stream if the ack is confirmed. */
static void ack_counts_while_max_deliver_is_logged(void **state)
{
	enum { MOMENTS = 50, APART_NS = 20 * 1000 };
	struct bed b;
	char late[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"retention\":\"workqueue\"", ",\"ack_wait\":300000000,\"max_deliver\":1");
	for (unsigned i = 0; i < MOMENTS; i++) {
		bed_publish(&b, "s.a");
		(void)pulled_at(&b, i + 1, 1);
		(void)snprintf(late, sizeof late, "%s", b.got[0].reply);
		tries_end_now(&b);
		sim_run_for(b.w.s, i * APART_NS);
		bed_ask_for(&b, late, "+ACK", "");
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 0);
	}
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
	bed_close(&b);
}

/* An ack with policy `all` ends its message and those before it, even if its own last delivery has expired or
 * expires now. */
static void late_ack_all_ends_earlier_messages(void **state)
{
	struct bed b;
	char first[200], second[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"retention\":\"interest\"", NULL);
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"all\",\"ack_wait\":"
		"300000000,"
		"\"max_deliver\":1}}",
		"\"name\":\"C\"");
	for (unsigned i = 0; i < 2; i++) {
		bed_publish(&b, "s.a");
		bed_publish(&b, "s.a");
		(void)pulled_at(&b, 2 * i + 1, 1);
		(void)snprintf(first, sizeof first, "%s", b.got[0].reply);
		(void)pulled_at(&b, 2 * i + 2, 1);
		(void)snprintf(second, sizeof second, "%s", b.got[0].reply);
		bed_ask_for(&b, first, "-NAK {\"delay\":60000000000}", "");
		if (i == 0) {
			nothing_comes(&b, "1000000000");
			assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 1);
		} else {
			tries_end_now(&b);
		}
		bed_ask_for(&b, second, "+ACK", "");
		assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 0);
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 0);
	}
	bed_close(&b);
}

/* An ack cannot end a message that the consumer never delivered. */
static void ack_of_an_undelivered_message_is_ignored(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"retention\":\"workqueue\"", ",\"filter_subject\":\"s.a\"");
	bed_publish(&b, "s.b");
	bed_publish(&b, "s.a");
	bed_publish(&b, "s.a");
	(void)pulled_at(&b, 2, 1);
	bed_ask_for(&b, "$JS.ACK.S.C.1.1.1.1.0", "+ACK", "");              /* another subject */
	peer_publish(&b.p, SLICE("$JS.ACK.S.C.1.3.2.1.0"), SLICE("+ACK")); /* not delivered yet */
	peer_publish(&b.p, SLICE("$JS.ACK.S.C.1.1.18446744073709551615.1.0"), SLICE("+ACK"));
	sim_run_for(b.w.s, SECONDS(1));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 3);
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.C", "", "\"delivered\":{\"consumer_seq\":1,\"stream_seq\":2");
	bed_close(&b);
}

/* A consumer with last_per_subject needs only the last old message of each subject. The stream must not keep the
 * others for it once another consumer has acknowledged them. */
static void last_per_subject_does_not_keep_older_messages(void **state)
{
	static const char newest[] =
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"L\",\"ack_policy\":\"explicit\","
		"\"deliver_policy\":\"last_per_subject\",\"filter_subject\":\"s.>\"}}";
	static const char *const subjects[] = { "s.a", "s.b", "s.b", "s.a", "s.c", "s.a" };
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, ",\"retention\":\"interest\"", "");
	for (size_t i = 0; i < COUNT_OF(subjects); i++) bed_publish(&b, subjects[i]);
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.L", newest, "\"num_pending\":3");
	bed_pull(&b, "C", "{\"batch\":6}", 6);
	for (unsigned i = 0; i < b.got_count; i++) peer_publish(&b.p, slice_of_str(b.got[i].reply), SLICE("+ACK"));
	sim_run_for(b.w.s, SECONDS(1));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 3);
	bed_pull(&b, "L", "{\"batch\":3}", 3);
	for (unsigned i = 0; i < b.got_count; i++) peer_publish(&b.p, slice_of_str(b.got[i].reply), SLICE("+ACK"));
	sim_run_for(b.w.s, SECONDS(1));
	assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), 0);
	bed_close(&b);
}

static void max_ack_pending_limits_deliveries(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"max_ack_pending\":3");
	for (unsigned i = 0; i < 6; i++) bed_publish(&b, "s.a");
	bed_pull(&b, "C", "{\"batch\":10,\"expires\":300000000}", BED_GOT_MAX);
	assert_int_equal(b.got_count, 4);
	assert_int_equal(b.got[3].status, 408);
	ack_with(&b, "+ACK");
	(void)pulled_at(&b, 4, 1);
	bed_close(&b);
}

/* The first two messages are a minute apart. The second one is deleted during the wait for it. */
static void replay_skips_a_deleted_message(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", NULL);
	bed_publish(&b, "s.a");
	sim_run_for(b.w.s, SECONDS(60));
	bed_publish(&b, "s.a");
	bed_ask_for(&b, "$JS.API.CONSUMER.DURABLE.CREATE.S.C",
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"replay_"
		"policy\":"
		"\"original\"}}",
		"\"name\":\"C\"");
	(void)pulled_at(&b, 1, 1);
	nothing_comes(&b, "1000000000");
	bed_ask_for(&b, "$JS.API.STREAM.MSG.DELETE.S", "{\"seq\":2}", "\"success\":true");
	uint64_t at = now(&b);
	bed_publish(&b, "s.a");
	check_between(pulled_at(&b, 3, 1) - at, 0);
	bed_close(&b);
}

static void next_ack_is_answered_with_a_message(void **state)
{
	struct bed b;
	char reply[200];
	(void)state;
	bed_open(&b);
	bed_make(&b, "", "");
	bed_publish(&b, "s.a");
	bed_publish(&b, "s.b");
	(void)pulled_at(&b, 1, 1);
	(void)snprintf(reply, sizeof reply, "%s", b.got[0].reply);
	bed_pull_by(&b, reply, "+NXT", 1); /* a message on the reply subject of the ack */
	assert_int_equal(b.got[0].seq, 2);
	assert_int_equal(bed_number(&b, "$JS.API.CONSUMER.INFO.S.C", "num_ack_pending"), 1);
	bed_close(&b);
}

/* ---- deletion of ephemeral consumers ---- */

static const char *const make_ephemeral = "{\"stream_name\":\"S\",\"config\":{\"name\":\"E\",\"ack_policy\":"
					  "\"explicit\",\"inactive_threshold\":1000000000}}";

static void idle_ephemeral_consumer_is_deleted(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", "");
	bed_ask_for(&b, "$JS.API.CONSUMER.CREATE.S.E", make_ephemeral, "\"name\":\"E\"");
	for (unsigned i = 0; i < 5; i++) { /* a request restarts the idle time */
		sim_run_for(b.w.s, MILLIS(700));
		bed_pull(&b, "E", "{\"batch\":1,\"no_wait\":true}", 1);
		assert_int_equal(b.got[0].status, 404);
	}
	bed_pull(&b, "E", "{\"batch\":1,\"expires\":3000000000}", 1); /* a waiting request too */
	assert_int_equal(b.got[0].status, 408);
	bed_publish(&b, "s.a");
	bed_pull(&b, "E", "{\"batch\":1}", 1);
	sim_run_for(b.w.s, SECONDS(20)); /* the consumer is active until the ack wait ends, or longer after +WPI */
	ack_with(&b, "+WPI");
	sim_run_for(b.w.s, SECONDS(20));
	ack_with(&b, "+ACK");
	sim_run_for(b.w.s, MILLIS(800));
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.E", "", "\"name\":\"E\"");
	sim_run_for(b.w.s, MILLIS(400));
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.E", "", "\"err_code\":10014");
	bed_ask_for(&b, "$JS.API.CONSUMER.CREATE.S.E", make_ephemeral, "\"name\":\"E\"");
	bed_restart(&b); /* restarts the idle time */
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.E", "", "\"name\":\"E\"");
	sim_run_for(b.w.s, MILLIS(1500));
	bed_ask_for(&b, "$JS.API.CONSUMER.INFO.S.E", "", "\"err_code\":10014");
	bed_restart(&b);
	bed_ask_for(&b, "$JS.API.CONSUMER.NAMES.S", "", "\"consumers\":[\"C\"]"); /* the durable consumer remains */
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(requests_end_as_specified),
		cmocka_unit_test(idle_request_gets_heartbeats),
		cmocka_unit_test(redelivery_follows_backoff),
		cmocka_unit_test(naks_and_progress_acks_change_the_ack_wait),
		cmocka_unit_test(nak_of_an_older_delivery_counts),
		cmocka_unit_test(ack_wait_survives_a_restart),
		cmocka_unit_test(no_wait_pull_ignores_requests_of_closed_clients),
		cmocka_unit_test(message_ends_after_max_deliver),
		cmocka_unit_test(max_deliver_advisory_needs_no_pull),
		cmocka_unit_test(start_sequence_may_be_beyond_the_end),
		cmocka_unit_test(longest_ack_wait_does_not_overflow),
		cmocka_unit_test(ack_after_max_deliver_removes_message),
		cmocka_unit_test(ack_counts_while_max_deliver_is_logged),
		cmocka_unit_test(late_ack_all_ends_earlier_messages),
		cmocka_unit_test(ack_of_an_undelivered_message_is_ignored),
		cmocka_unit_test(last_per_subject_does_not_keep_older_messages),
		cmocka_unit_test(max_ack_pending_limits_deliveries),
		cmocka_unit_test(replay_skips_a_deleted_message),
		cmocka_unit_test(next_ack_is_answered_with_a_message),
		cmocka_unit_test(idle_ephemeral_consumer_is_deleted),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
