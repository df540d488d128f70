/* SPDX-License-Identifier: Apache-2.0 */
/* Deliveries that are stored before they are sent: the last attempt, and any with max_ack_pending 1. */
#include "sim/node/node_fixture.h"

#define INFO "$JS.API.CONSUMER.INFO.S.C"
#define NEXT "$JS.API.CONSUMER.MSG.NEXT.S.C"
#define ONCE ",\"max_deliver\":1"
#define SLOW_SYNC_NS MILLIS(400)

static struct bed bed;

static void begin(const char *policy, const char *more, unsigned count)
{
	char config[400];
	bed_open_with_slots(&bed, 64);
	bed_make(&bed, ",\"metadata\":{\"thebes.dead_letters\":\"on\"}", nullptr);
	(void)snprintf(config, sizeof config,
		"{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"%s\"%s}}", policy, more);
	bed_ask_for(&bed, "$JS.API.CONSUMER.DURABLE.CREATE.S.C", config, "\"name\":\"C\"");
	for (unsigned i = 0; i < count; i++) bed_publish(&bed, "s.a");
}

static void set_sync_time(uint64_t ns)
{
	sim_disk(bed.w.n)->sync_delay_min_ns = sim_disk(bed.w.n)->sync_delay_max_ns = ns;
}

/* Returns the number of messages, without the status. */
static unsigned fetch(unsigned batch)
{
	char body[64];
	(void)snprintf(body, sizeof body, "{\"batch\":%u,\"expires\":50000000}", batch);
	bed_pull(&bed, "C", body, batch);
	return bed.got_count - (bed.got[bed.got_count - 1].status != 0);
}

static void cut_power(void)
{
	peer_close(&bed.p);
	sim_node_crash(bed.w.n, SIM_POWER);
	sim_run_for(bed.w.s, MILLIS(100));
	set_sync_time(MILLIS(1));
	bed_boot(&bed);
}

/* Appends d for a delivery, and f for a request of flow control. */
static void note_kind(struct peer_call *c, const struct wire_op *op)
{
	if (op && op->reply.n) buf_append_byte(c->a, slice_has_prefix(op->reply, SLICE("$JS.FC.")) ? 'f' : 'd');
}

static void ignore(struct peer_call *, const struct wire_op *) {}

/* Returns while the record of the deliveries is being synced. */
static struct peer_call *begin_slow_pull(const char *body)
{
	set_sync_time(SLOW_SYNC_NS);
	struct peer_call *call = peer_pull(&bed.p, SLICE(NEXT), slice_of_str(body), SECONDS(20), ignore);
	sim_run_for(bed.w.s, SLOW_SYNC_NS / 4);
	return call;
}

static void a_power_failure_repeats_no_delivery_that_a_limit_depends_on(void **)
{
	static const char *const policies[] = { "explicit", "all" }, *const limits[] = { ONCE,
		",\"max_ack_pending\":1" };
	for (unsigned i = 0; i < 4; i++) {
		begin(policies[i / 2], limits[i % 2], 1);
		assert_int_equal(fetch(1), 1);
		cut_power();
		assert_int_equal(fetch(1), 0);
		assert_int_equal(bed_number(&bed, INFO, "num_ack_pending"), 1);
		bed_close(&bed);
	}
}

static void only_the_last_attempt_waits_for_the_disk(void **)
{
	begin("explicit", ",\"max_deliver\":2", 1);
	set_sync_time(SLOW_SYNC_NS);
	uint64_t from_ns = sim_now_ns(bed.w.s);
	assert_int_equal(fetch(1), 1);
	assert_true(bed.got[0].at_ns - from_ns < SLOW_SYNC_NS / 4);

	peer_publish(&bed.p, slice_of_str(bed.got[0].reply), SLICE("-NAK"));
	from_ns = sim_now_ns(bed.w.s);
	assert_int_equal(fetch(1), 1);
	assert_int_equal(bed.got[0].count, 2);
	assert_true(bed.got[0].at_ns - from_ns >= SLOW_SYNC_NS);
	cut_power();
	assert_int_equal(bed_number(&bed, INFO, "num_redelivered"), 1);
	bed_close(&bed);
}

static void a_consumer_without_acks_does_not_wait(void **)
{
	begin("none", ONCE, 1);
	set_sync_time(SLOW_SYNC_NS);
	const uint64_t from_ns = sim_now_ns(bed.w.s);
	assert_int_equal(fetch(1), 1);
	assert_true(bed.got[0].at_ns - from_ns < SLOW_SYNC_NS / 4);
	set_sync_time(MILLIS(1));
	bed_close(&bed);
}

static void first_attempts_and_the_status_keep_their_place_behind_a_last_attempt(void **)
{
	begin("explicit", ",\"max_deliver\":2", 3);
	assert_int_equal(fetch(1), 1);
	bed_ask_for(&bed, bed.got[0].reply, "-NAK", "");
	set_sync_time(SLOW_SYNC_NS);
	assert_int_equal(fetch(5), 3); /* the request expires before the sync ends */
	for (unsigned i = 0; i < 3; i++) assert_int_equal(bed.got[i].seq, i + 1);
	assert_int_equal(bed.got[3].status, 408);
	set_sync_time(MILLIS(1));
	bed_close(&bed);
}

static void the_ack_wait_begins_when_the_delivery_is_sent(void **)
{
	begin("explicit", ONCE ",\"ack_wait\":200000000", 1);
	set_sync_time(SLOW_SYNC_NS);
	assert_int_equal(fetch(1), 1);
	set_sync_time(MILLIS(1));
	sim_run_for(bed.w.s, MILLIS(150));
	assert_int_equal(bed_number(&bed, INFO, "num_ack_pending"), 1);
	sim_run_for(bed.w.s, MILLIS(100));
	assert_int_equal(bed_number(&bed, INFO, "num_ack_pending"), 0);
	bed_close(&bed);
}

static void a_stored_delivery_that_was_never_sent_becomes_a_dead_letter(void **)
{
	begin("explicit", ONCE ",\"ack_wait\":1000000000", 1);
	(void)begin_slow_pull("{\"batch\":1}");
	set_sync_time(MILLIS(1));
	bed_kill(&bed); /* the written record survives in the page cache */
	sim_run_for(bed.w.s, SECONDS(2));
	assert_int_equal(fetch(1), 0);
	bed_ask_for(&bed, INFO, "", "\"num_dead_letters\":1");
	bed_close(&bed);
}

static void an_unsent_delivery_costs_no_attempt_if_the_worker_or_the_server_stops(void **)
{
	for (unsigned is_server = 0; is_server < 2; is_server++) {
		begin("explicit", ONCE, 2);
		struct peer_call *call = begin_slow_pull("{\"batch\":2}");
		set_sync_time(MILLIS(1));
		if (is_server) {
			bed_restart(&bed);
		} else {
			peer_call_end(call);
			peer_close(&bed.p);
			sim_run_for(bed.w.s, SECONDS(1));
			peer_connect(&bed.p);
			sim_run_for(bed.w.s, MILLIS(100));
			assert_true(peer_poll(&bed.p));
		}
		assert_int_equal(fetch(2), 2);
		assert_true(bed.got[0].seq == 1 && bed.got[0].count == 1 && bed.got[1].count == 1);
		bed_close(&bed);
	}
}

static void a_full_outbox_stops_deliveries_but_ends_no_request(void **)
{
	enum { JOBS = 60, JOB_BYTES = 60000, OUTBOX_JOBS = 35 };
	static char job[JOB_BYTES + 1];
	memset(job, 'x', JOB_BYTES);
	begin("explicit", ONCE, 0);
	for (unsigned i = 0; i < JOBS; i++) bed_ask_for(&bed, "s.a", job, "\"seq\":");

	set_sync_time(SLOW_SYNC_NS);
	bed_pull(&bed, "C", "{\"batch\":60,\"no_wait\":true}", JOBS);
	assert_int_equal(bed.got_count, JOBS);
	for (unsigned i = 0; i < JOBS; i++) assert_int_equal(bed.got[i].seq, i + 1);
	assert_true(bed.got[OUTBOX_JOBS].at_ns - bed.got[0].at_ns >= SLOW_SYNC_NS);
	set_sync_time(MILLIS(1));
	bed_close(&bed);
}

static void a_request_for_flow_control_follows_the_deliveries_that_it_confirms(void **)
{
	enum { JOBS = 20, JOB_BYTES = 60000, HALF_WINDOW_JOBS = 18 };
	static char job[JOB_BYTES + 1];
	char push[200];
	memset(job, 'x', JOB_BYTES);
	begin("explicit", "", 0);
	for (unsigned i = 0; i < JOBS; i++) bed_ask_for(&bed, "s.a", job, "\"seq\":");
	(void)snprintf(push, sizeof push,
		"{\"stream_name\":\"S\",\"config\":{\"name\":\"P\",\"deliver_subject\":\"_PULL.0.%llu\",\"ack_policy\":"
		"\"all\",\"flow_control\":true,\"idle_heartbeat\":5000000000" ONCE "}}",
		(unsigned long long)bed.p.next_token + 1);
	bed_ask_for(&bed, "$JS.API.CONSUMER.CREATE.S.P", push, "\"name\":\"P\"");

	struct buf order = {};
	peer_pull(&bed.p, SLICE("s.b"), SLICE("x"), SECONDS(20), note_kind)->a = &order;
	for (unsigned i = 0; i < 20; i++) {
		sim_run_for(bed.w.s, MILLIS(100));
		assert_true(peer_poll(&bed.p));
	}
	assert_int_equal(order.n, JOBS + 2);
	assert_int_equal(slice_find(buf_slice(&order), 'f'), HALF_WINDOW_JOBS);
	bed_close(&bed);
	buf_deinit(&order);
}

static void deleting_the_stream_frees_the_outbox(void **)
{
	begin("explicit", ONCE, 2);
	(void)begin_slow_pull("{\"batch\":2}");
	set_sync_time(MILLIS(1));
	bed_ask_for(&bed, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
	bed_close(&bed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_power_failure_repeats_no_delivery_that_a_limit_depends_on),
		cmocka_unit_test(only_the_last_attempt_waits_for_the_disk),
		cmocka_unit_test(a_consumer_without_acks_does_not_wait),
		cmocka_unit_test(first_attempts_and_the_status_keep_their_place_behind_a_last_attempt),
		cmocka_unit_test(the_ack_wait_begins_when_the_delivery_is_sent),
		cmocka_unit_test(a_stored_delivery_that_was_never_sent_becomes_a_dead_letter),
		cmocka_unit_test(an_unsent_delivery_costs_no_attempt_if_the_worker_or_the_server_stops),
		cmocka_unit_test(a_full_outbox_stops_deliveries_but_ends_no_request),
		cmocka_unit_test(a_request_for_flow_control_follows_the_deliveries_that_it_confirms),
		cmocka_unit_test(deleting_the_stream_frees_the_outbox),
	};
	return cmocka_run_group_tests(tests, nullptr, nullptr);
}
