/* SPDX-License-Identifier: Apache-2.0 */
/* Retry delays, last errors, and dead letters at their limits, on the simulator's clock. */
#include "sim/node/node_fixture.h"

#include "thebes/lease_header.h"
#include "thebes/nak_reason.h"

#define LETTERS ",\"metadata\":{\"thebes.dead_letters\":\"on\",\"thebes.dead_letters.expired\":\"off\""
#define HOLDS_ONE LETTERS ",\"thebes.dead_letters.full\":\"hold\",\"thebes.dead_letters.max_count\":\"1\"}"
#define DELAYS(list) ",\"metadata\":{\"thebes.retry_delay\":\"" list "\"}"
#define CONSUMER_INFO "$JS.API.CONSUMER.INFO.S.C"
#define LETTERS_INFO "$JS.API.DLS.INFO.S"

static void ignore_answer(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

static void pull(struct bed *b, unsigned count)
{
	bed_pull(b, "C", "{\"batch\":50,\"expires\":50000000}", count + 1);
	assert_int_equal(b->got_count, count + 1);
	assert_int_equal(b->got[count].status, 408);
}

static void nak(struct bed *b, unsigned index, const char *reason)
{
	struct buf header = { 0 };
	nak_reason_print(&header, slice_of_str(reason));
	(void)peer_call(&b->p, slice_of_str(b->got[index].reply), buf_slice(&header), SLICE("-NAK"), SECONDS(1),
		ignore_answer, 0);
	sim_run_for(b->w.s, MILLIS(100));
	buf_deinit(&header);
}

/* The delay, with its jitter, has begun at most a second ago. */
static void expect_retry_after(struct bed *b, unsigned seconds)
{
	sim_run_for(b->w.s, SECONDS(seconds - 2));
	pull(b, 0);
	sim_run_for(b->w.s, SECONDS(seconds) / 5 + SECONDS(2));
	pull(b, 1);
}

static void delays_follow_naks_and_ack_waits_and_survive_restarts(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, LETTERS "}", ",\"ack_wait\":5000000000,\"max_deliver\":5" DELAYS("10s,20s,40s"));
	bed_publish(&b, "s.a");
	pull(&b, 1);
	nak(&b, 0, "first");
	bed_kill(&b);
	expect_retry_after(&b, 10);
	sim_run_for(b.w.s, SECONDS(5)); /* the ack wait */
	expect_retry_after(&b, 20);
	nak(&b, 0, "no route\nto host");
	bed_restart(&b);
	expect_retry_after(&b, 40);
	bed_ask_for(&b, b.got[0].reply, "-NAK 0s", "");
	pull(&b, 1);
	nak(&b, 0, "");
	bed_ask_for(&b, "$JS.API.DLS.LIST.S", "", "\"reason\":\"no route to host\"");
	bed_close(&b);
}

static void only_a_plain_consumer_waits_for_a_nak_delay_after_the_last_delivery(void **state)
{
	static const struct {
		const char *consumer;
		unsigned dead_count;
	} cases[] = { { ",\"max_deliver\":1", 0 }, { ",\"max_deliver\":1" DELAYS("10s"), 1 },
		{ ",\"max_deliver\":1,\"metadata\":{\"thebes.auto_renew\":\"1h\"}", 1 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, LETTERS "}", cases[i].consumer);
		bed_publish(&b, "s.a");
		pull(&b, 1);
		bed_ask_for(&b, b.got[0].reply, "-NAK 60s", "");
		sim_run_for(b.w.s, SECONDS(1));
		assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), cases[i].dead_count);
		sim_run_for(b.w.s, SECONDS(60));
		assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), 1);
		bed_close(&b);
	}
}

static void progress_extends_the_ack_wait_and_not_the_delay(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, "", ",\"ack_wait\":5000000000" DELAYS("20s"));
	bed_publish(&b, "s.a");
	pull(&b, 1);
	sim_run_for(b.w.s, SECONDS(4));
	bed_ask_for(&b, b.got[0].reply, "+WPI", "");
	bed_restart(&b);
	sim_run_for(b.w.s, SECONDS(5));
	expect_retry_after(&b, 20);
	bed_close(&b);
}

static void retries_leave_their_places_to_other_messages_and_wait_for_one(void **state)
{
	static const char *const consumers[] = {
		",\"max_ack_pending\":1" DELAYS("10s"),
		",\"max_ack_pending\":1,\"metadata\":{\"thebes.retry_delay\":\"10s\",\"thebes.ordered_by\":\"subject\"}"
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(consumers); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, "", consumers[i]);
		bed_publish(&b, "s.a");
		bed_publish(&b, "s.b");
		pull(&b, 1);
		nak(&b, 0, "");
		pull(&b, 1);
		const struct bed_got second = b.got[0];
		assert_int_equal(second.seq, 2);
		sim_run_for(b.w.s, SECONDS(15));
		pull(&b, 0);
		bed_ask_for(&b, second.reply, "+ACK", "");
		pull(&b, 1);
		assert_int_equal(b.got[0].seq, 1);
		bed_close(&b);
	}
}

/* The reasons fill several values of the state store. */
static void long_reasons_of_many_messages_survive_a_checkpoint(void **state)
{
	enum { ROUNDS = 12, EACH = 50 };
	char reason[700] = { 0 };
	struct bed b;
	(void)state;
	memset(reason, 'x', sizeof reason - 1);
	bed_open(&b);
	bed_make(&b, "", DELAYS("1h"));
	for (unsigned round = 0; round < ROUNDS; round++) {
		for (unsigned i = 0; i < EACH; i++) bed_publish(&b, "s.a");
		bed_pull(&b, "C", "{\"batch\":50}", EACH);
		for (unsigned i = 0; i < EACH; i++) nak(&b, i, reason);
	}
	bed_restart(&b);
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), ROUNDS * EACH);
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "thebes_occupied"), 0);
	bed_close(&b);
}

static void failed_messages_wait_for_room_among_the_dead_letters(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, HOLDS_ONE, ",\"max_deliver\":1,\"max_ack_pending\":4");
	for (unsigned i = 0; i < 5; i++) bed_publish(&b, "s.a");
	pull(&b, 4);
	const struct bed_got fourth = b.got[3];
	bed_ask_for(&b, b.got[0].reply, "+TERM", "");
	bed_ask_for(&b, b.got[1].reply, "+TERM second", "");
	nak(&b, 2, "third");
	nak(&b, 3, "");
	bed_kill(&b);
	pull(&b, 1);
	bed_ask_for(&b, b.got[0].reply, "+ACK", "");
	bed_ask_for(&b, fourth.reply, "+ACK", "");
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "thebes_parked"), 2);

	bed_ask_for(&b, "$JS.API.DLS.DROP.S", "{\"id\":1}", "\"success\":true");
	sim_run_for(b.w.s, SECONDS(1));
	bed_ask_for(&b, "$JS.API.DLS.GET.S", "{\"id\":2}", "\"reason\":\"second\"");
	bed_ask_for(&b, "$JS.API.DLS.RESEND.S", "{\"id\":2}", "\"success\":true");
	pull(&b, 1);
	bed_ask_for(&b, b.got[0].reply, "+ACK", "");
	sim_run_for(b.w.s, SECONDS(1));
	bed_ask_for(&b, "$JS.API.DLS.GET.S", "{\"id\":3}", "\"reason\":\"third\"");
	assert_int_equal(bed_number(&b, LETTERS_INFO, "discarded"), 0);
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_ack_pending"), 0);
	bed_close(&b);
}

static void message_that_waits_for_room_after_a_timeout_does_not_run_after_a_restart(void **)
{
	static void (*const restarts[])(struct bed *) = { bed_kill, bed_restart };
	for (size_t i = 0; i < COUNT_OF(restarts); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, HOLDS_ONE, ",\"max_deliver\":1,\"ack_wait\":10000000000" DELAYS("1s"));
		for (unsigned k = 0; k < 2; k++) bed_publish(&b, "s.a");
		pull(&b, 2);
		const struct bed_got held = b.got[1];
		sim_run_for(b.w.s, SECONDS(11));
		assert_int_equal(bed_number(&b, CONSUMER_INFO, "thebes_parked"), 1);

		restarts[i](&b);
		bed_ask_for(&b, held.reply, "+WPI", "");
		assert_int_equal(bed_number(&b, CONSUMER_INFO, "thebes_parked"), 1);
		bed_ask_for(&b, "$JS.API.DLS.DROP.S", "{\"id\":1}", "\"success\":true");
		sim_run_for(b.w.s, SECONDS(1));
		bed_ask_for(&b, "$JS.API.DLS.GET.S", "{\"id\":2}", "\"max_deliver");
		bed_close(&b);
	}
}

static void message_that_its_filter_fails_on_waits_for_room_too(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, HOLDS_ONE,
		",\"metadata\":{\"thebes.where\":\"ln(length(subject) - 3) > 0\",\"thebes.ordered_by\":\"subject\"}");
	for (unsigned i = 0; i < 3; i++) bed_publish(&b, "s.a");
	pull(&b, 0);
	bed_restart(&b);
	pull(&b, 0);
	for (unsigned id = 1; id <= 3; id++) {
		char body[16];
		assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), 1);
		(void)snprintf(body, sizeof body, "{\"id\":%u}", id);
		bed_ask_for(&b, "$JS.API.DLS.DROP.S", body, "\"success\":true");
		pull(&b, 0);
	}
	assert_int_equal(bed_number(&b, CONSUMER_INFO, "num_pending"), 0);
	bed_close(&b);
}

static void dead_letters_without_an_age_limit_stay(void **state)
{
	struct bed b;
	(void)state;
	bed_open(&b);
	bed_make(&b, LETTERS ",\"thebes.dead_letters.max_age\":\"none\"}", "");
	bed_publish(&b, "s.a");
	pull(&b, 1);
	bed_ask_for(&b, b.got[0].reply, "+TERM", "");
	bed_stop(&b);
	sim_run_for(b.w.s, SECONDS(30 * 86400));
	bed_boot(&b);
	sim_run_for(b.w.s, SECONDS(2));
	assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), 1);
	bed_close(&b);
}

#define RENEWS ",\"ack_wait\":10000000000,\"metadata\":{\"thebes.auto_renew\":\"1h\"}"

/* A job is fetched by a connection that ends, and is abandoned. */
static void abandoned_delivery_is_no_attempt_unless_a_worker_reports_on_it(void **)
{
	static const struct {
		const char *group, *report;
		void (*restart)(struct bed *);
		bool returns_at_once;
		unsigned next_count; /* 0: the job is dead */
	} cases[] = {
		{ RENEWS, .next_count = 1 },
		{ RENEWS, .restart = bed_kill, .next_count = 1 },
		{ RENEWS, .restart = bed_restart, .next_count = 1 },
		{ RENEWS ",\"max_deliver\":2", .next_count = 1 },
		{ RENEWS ",\"max_deliver\":1", .next_count = 0 },
		{ ",\"ack_wait\":10000000000", .next_count = 2 },
		{ RENEWS, "+WPI", .next_count = 2 },
		{ RENEWS, "+WPI", bed_kill, .next_count = 2 },
		{ RENEWS, "-NAK", .returns_at_once = true, .next_count = 2 },
		{ RENEWS, "-NAK thebes_return", .returns_at_once = true, .next_count = 1 },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, LETTERS "}", cases[i].group);
		bed_publish(&b, "s.a");
		pull(&b, 1);
		const struct bed_got job = b.got[0];
		sim_run_for(b.w.s, SECONDS(1));
		bed_restart(&b); /* ends the renewal */
		bed_ask_for(&b, job.reply, ACK_ABANDON, "");
		if (cases[i].restart) cases[i].restart(&b);
		if (cases[i].report) bed_ask_for(&b, job.reply, cases[i].report, "");

		if (!cases[i].returns_at_once) {
			pull(&b, 0);
			sim_run_for(b.w.s, SECONDS(11));
		}
		pull(&b, cases[i].next_count > 0);
		assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), cases[i].next_count == 0);
		if (cases[i].next_count) {
			assert_int_equal(b.got[0].count, cases[i].next_count);
			sim_run_for(b.w.s, SECONDS(1));
			bed_restart(&b);
			sim_run_for(b.w.s, SECONDS(11));
			pull(&b, 1); /* the next timeout counts */
			assert_int_equal(b.got[0].count, cases[i].next_count + 1);
		}
		bed_close(&b);
	}
}

/* Another job may be the oldest of each connection that a poison job brings down. */
static void job_that_is_always_abandoned_becomes_a_dead_letter(void **)
{
	enum { FREE_STOPS = 50, ATTEMPTS = 2 };
	struct bed b;
	bed_open_with_slots(&b, 64);
	bed_make(&b, LETTERS "}", RENEWS ",\"max_deliver\":2");
	bed_publish(&b, "s.a");

	for (unsigned stop = 0; stop < FREE_STOPS + ATTEMPTS; stop++) {
		pull(&b, 1);
		const struct bed_got job = b.got[0];
		assert_int_equal(job.count, stop <= FREE_STOPS ? 1 : 2);
		peer_close(&b.p); /* ends the renewal */
		peer_connect(&b.p);
		sim_run_for(b.w.s, SECONDS(1));
		bed_ask_for(&b, job.reply, ACK_ABANDON, "");
		sim_run_for(b.w.s, SECONDS(11));
	}
	assert_int_equal(bed_number(&b, LETTERS_INFO, "count"), 1);
	bed_close(&b);
}

static void count_delivery(struct peer_call *c, const struct wire_op *op) { *(unsigned *)c->a += op && op->reply.n; }

/* The ack wait is over, and the worker's late report arrives while the message is read from the disk. */
static void report_during_the_read_of_a_retry_stops_its_delivery(void **)
{
	static const char *const reports[] = { nullptr, "+TERM", "-NAK 1m", "+WPI", "-NAK thebes_return 1m" };
	constexpr uint64_t READ_NS = MILLIS(200);
	unsigned delivered[COUNT_OF(reports)] = {};
	for (size_t i = 0; i < COUNT_OF(reports); i++) {
		struct bed b;
		bed_open(&b);
		bed_make(&b, HOLDS_ONE, ",\"ack_wait\":10000000000");
		for (unsigned k = 0; k < 2; k++) bed_publish(&b, "s.a");
		pull(&b, 2);
		const struct bed_got job = b.got[0];
		bed_ask_for(&b, b.got[1].reply, "+TERM", ""); /* fills the DLQ */
		bed_restart(&b);                              /* empties the cache */
		sim_run_for(b.w.s, SECONDS(11));

		sim_disk(b.w.n)->delay_min_ns = sim_disk(b.w.n)->delay_max_ns = READ_NS;
		struct peer_call *call = peer_pull(&b.p, SLICE("$JS.API.CONSUMER.MSG.NEXT.S.C"),
			SLICE("{\"batch\":1,\"expires\":4000000000}"), SECONDS(5), count_delivery);
		call->a = &delivered[i];
		sim_run_for(b.w.s, READ_NS / 4);
		assert_true(peer_poll(&b.p));
		assert_int_equal(delivered[i], 0);
		if (reports[i]) peer_publish(&b.p, slice_of_str(job.reply), slice_of_str(reports[i]));
		sim_run_for(b.w.s, SECONDS(6));
		assert_true(peer_poll(&b.p));

		sim_disk(b.w.n)->delay_min_ns = sim_disk(b.w.n)->delay_max_ns = MILLIS(1);
		bed_close(&b);
	}
	const unsigned expected[COUNT_OF(reports)] = { 1 };
	assert_memory_equal(delivered, expected, sizeof expected);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(delays_follow_naks_and_ack_waits_and_survive_restarts),
		cmocka_unit_test(only_a_plain_consumer_waits_for_a_nak_delay_after_the_last_delivery),
		cmocka_unit_test(progress_extends_the_ack_wait_and_not_the_delay),
		cmocka_unit_test(retries_leave_their_places_to_other_messages_and_wait_for_one),
		cmocka_unit_test(long_reasons_of_many_messages_survive_a_checkpoint),
		cmocka_unit_test(failed_messages_wait_for_room_among_the_dead_letters),
		cmocka_unit_test(message_that_waits_for_room_after_a_timeout_does_not_run_after_a_restart),
		cmocka_unit_test(abandoned_delivery_is_no_attempt_unless_a_worker_reports_on_it),
		cmocka_unit_test(job_that_is_always_abandoned_becomes_a_dead_letter),
		cmocka_unit_test(report_during_the_read_of_a_retry_stops_its_delivery),
		cmocka_unit_test(message_that_its_filter_fails_on_waits_for_room_too),
		cmocka_unit_test(dead_letters_without_an_age_limit_stay) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
