/* SPDX-License-Identifier: Apache-2.0 */
/* The renewal of leases by a worker's node. The test delivers the jobs, and a second client receives the heartbeats. */
#include "session_fixture.h"
#include "thebes/lease_header.h"

enum { WORKER, LEADER, OBSERVER };
#define TERMS LEASE_HEADER_START "3000 60000\r\n\r\n" /* a renewal each second, for a minute */
#define PULL "PUB $JS.API.CONSUMER.MSG.NEXT.S.C inbox 1\r\n1\r\n"

static void tell(struct bed *b, int peer, const char *text)
{
	say(b, peer, text);
	say(b, peer, "PING\r\n");
	hear(b, peer, "PONG\r\n");
}

static struct client *start_worker(struct bed *b)
{
	(void)join_quietly(b, LEADER);
	tell(b, LEADER, "SUB $JS.ACK.> 1\r\n");
	struct client *worker = join_quietly(b, WORKER);
	tell(b, WORKER, "SUB inbox 1\r\n" PULL);
	return worker;
}

static void deliver_with(struct client *c, unsigned job, const char *header, struct slice payload)
{
	struct buf reply = { 0 };
	buf_printf(&reply, "$JS.ACK.S.C.1.%u.1.1.0", job);
	const struct msg m = { .subject = SLICE("jobs"),
		.to = SLICE("inbox"),
		.reply = buf_slice(&reply),
		.header = slice_of_str(header),
		.payload = payload,
		.account = c->session.account };
	assert_true(router_publish(&m.account->router, &m) > 0);
	net_turn_end(c->clients->net);
	buf_deinit(&reply);
}

static void deliver(struct client *c, unsigned job) { deliver_with(c, job, TERMS, SLICE("work")); }

/* Returns the heartbeats for a job in the next seconds. */
static unsigned renewals_within(struct bed *b, unsigned job, unsigned seconds)
{
	struct buf line = { 0 };
	unsigned count = 0;
	buf_printf(&line, "$JS.ACK.S.C.1.%u.1.1.0 1 ", job);
	sim_run_for(b->sim, MILLIS(10)); /* for the worker's own messages */
	sim_client_consume(b->peer[LEADER], sim_client_received(b->peer[LEADER]).n);
	sim_run_for(b->sim, SECONDS(seconds));

	struct slice got = sim_client_received(b->peer[LEADER]);
	for (const uint8_t *at; got.n && (at = memmem(got.p, got.n, line.p, line.n)) != NULL; count++)
		got = slice_from(got, (size_t)(at - got.p) + line.n);
	buf_deinit(&line);
	return count;
}

static void a_lease_is_renewed_until_the_job_timeout(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	deliver(worker, 1);
	assert_in_range(renewals_within(b, 1, 62), 58, 60);
	assert_int_equal(renewals_within(b, 1, 5), 0);
	assert_null(worker->leases);
	assert_int_equal(worker->session.account->memory.lasting_bytes, 0);
}

static void each_way_to_settle_a_job_ends_its_renewal(void **state)
{
	static const char *const words[] = { "", "+ACK", "+OK", "-NAK", "-NAK thebes_return 5m", "+TERM why", "+NXT" };
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	for (unsigned i = 0; i < COUNT_OF(words); i++) {
		struct buf ack = { 0 };
		deliver(worker, i);
		assert_true(renewals_within(b, i, 3) > 0);
		buf_printf(&ack, "PUB $JS.ACK.S.C.1.%u.1.1.0 %zu\r\n%s\r\n", i, strlen(words[i]), words[i]);
		tell(b, WORKER, buf_str(&ack));
		assert_int_equal(renewals_within(b, i, 3), 0);
		buf_deinit(&ack);
	}
}

static void a_repeated_delivery_has_one_lease_and_acks_may_come_in_any_order(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	for (unsigned job = 1; job <= 3; job++) deliver(worker, job);
	tell(b, WORKER, "PUB $JS.ACK.S.C.1.1.1.1.0 0\r\n\r\nPUB $JS.ACK.S.C.1.3.1.1.0 0\r\n\r\n");
	assert_int_equal(renewals_within(b, 1, 3) + renewals_within(b, 3, 3), 0);
	assert_true(renewals_within(b, 2, 3) > 0);

	tell(b, WORKER, "PUB $JS.ACK.S.C.1.2.1.1.0 0\r\n\r\n");
	assert_int_equal(renewals_within(b, 2, 3), 0);
	deliver(worker, 4);
	deliver(worker, 4);
	tell(b, WORKER, "PUB $JS.ACK.S.C.1.4.1.1.0 0\r\n\r\n");
	assert_int_equal(renewals_within(b, 4, 3), 0);
}

static void a_settled_job_restarts_the_timeout_of_later_jobs_only(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	for (unsigned job = 1; job <= 4; job++) deliver(worker, job);
	sim_run_for(b->sim, SECONDS(50));
	tell(b, WORKER, "PUB $JS.ACK.S.C.1.2.1.1.0 0\r\n\r\n");
	sim_run_for(b->sim, SECONDS(12));

	assert_int_equal(renewals_within(b, 1, 3), 0);
	assert_true(renewals_within(b, 4, 3) > 0);
	sim_run_for(b->sim, SECONDS(45));
	assert_int_equal(renewals_within(b, 4, 3), 0);
}

static void a_heartbeat_of_the_worker_restarts_the_timeout(void **state)
{
	struct bed *b = *state;
	deliver(start_worker(b), 1);
	sim_run_for(b->sim, SECONDS(50));
	tell(b, WORKER, "PUB $JS.ACK.S.C.1.1.1.1.0 4\r\n+WPI\r\n");
	sim_run_for(b->sim, SECONDS(50));
	assert_true(renewals_within(b, 1, 3) > 0);
}

static void a_shorter_ack_wait_is_renewed_in_time_beside_a_longer_one(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	deliver_with(worker, 1, LEASE_HEADER_START "30000 600000\r\n\r\n", SLICE("work"));
	deliver(worker, 2);
	assert_true(renewals_within(b, 2, 2) > 0);
	assert_in_range(renewals_within(b, 1, 30), 2, 3);
}

static void an_observer_renews_nothing(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b), *observer = join_quietly(b, OBSERVER);
	tell(b, OBSERVER, "SUB > 1\r\n" PULL);
	deliver(worker, 1);
	client_close(worker, CLOSE_CLIENT);
	assert_int_equal(renewals_within(b, 1, 5), 0);
	assert_null(observer->leases);
}

static void a_blocked_worker_stays_connected_only_while_it_has_a_lease(void **state)
{
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	b->options.ping_interval_ns = SECONDS(5);
	options_set(b);
	client_close(clients_find(&b->clients, worker->id - 1), CLOSE_CLIENT);
	deliver(worker, 1);

	sim_run_for(b->sim, SECONDS(55));
	assert_int_equal(b->clients.open_count, 1);
	sim_run_for(b->sim, SECONDS(30));
	assert_int_equal(b->clients.open_count, 0);
	assert_int_equal(last_reason(b), CLOSE_STALE);
}

static void many_leases_are_all_renewed(void **state)
{
	enum { JOBS = 1500 }; /* more than one turn visits */
	struct bed *b = *state;
	struct client *worker = start_worker(b);
	for (unsigned job = 1; job <= JOBS; job++) deliver(worker, job);
	assert_true(renewals_within(b, 1, 2) > 0);
	assert_true(renewals_within(b, JOBS, 2) > 0);
}

/* Job 1 is settled, and 2 to 4 are not. Returns the jobs that the node abandons at the end, as bits. */
static unsigned abandoned_jobs(struct bed *b, const char *last_words, bool is_closed_by_worker)
{
	struct client *worker = start_worker(b);
	for (unsigned job = 1; job <= 4; job++) deliver(worker, job);
	tell(b, WORKER, "SUB other 2\r\nPUB $JS.ACK.S.C.1.1.1.1.0 0\r\n\r\n");
	tell(b, WORKER, last_words);
	if (!is_closed_by_worker) client_close(worker, CLOSE_KICKED);
	sim_client_free(b->peer[WORKER]);
	b->peer[WORKER] = nullptr;
	sim_run_for(b->sim, MILLIS(100));

	const struct slice got = sim_client_received(b->peer[LEADER]);
	unsigned jobs = 0;
	for (unsigned job = 1; job <= 4; job++) {
		struct buf line = {};
		buf_printf(&line, "$JS.ACK.S.C.1.%u.1.1.0 1 %zu\r\n" ACK_ABANDON, job, strlen(ACK_ABANDON));
		if (memmem(got.p, got.n, line.p, line.n)) jobs |= 1U << job;
		buf_deinit(&line);
	}
	return jobs;
}

static void unsubscribe_and_close_abandons_all_jobs_but_the_oldest(void **state)
{
	assert_int_equal(abandoned_jobs(*state, "UNSUB 1\r\n", true), 1U << 3 | 1U << 4);
}

static void a_close_with_the_inbox_still_subscribed_abandons_nothing(void **state)
{
	assert_int_equal(abandoned_jobs(*state, "UNSUB 2\r\n", true), 0);
}

static void a_close_by_the_server_abandons_nothing(void **state)
{
	assert_int_equal(abandoned_jobs(*state, "UNSUB 1\r\n", false), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_lease_is_renewed_until_the_job_timeout, setup, teardown),
		cmocka_unit_test_setup_teardown(each_way_to_settle_a_job_ends_its_renewal, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_repeated_delivery_has_one_lease_and_acks_may_come_in_any_order, setup, teardown),
		cmocka_unit_test_setup_teardown(a_settled_job_restarts_the_timeout_of_later_jobs_only, setup, teardown),
		cmocka_unit_test_setup_teardown(a_heartbeat_of_the_worker_restarts_the_timeout, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_shorter_ack_wait_is_renewed_in_time_beside_a_longer_one, setup, teardown),
		cmocka_unit_test_setup_teardown(an_observer_renews_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_blocked_worker_stays_connected_only_while_it_has_a_lease, setup, teardown),
		cmocka_unit_test_setup_teardown(
			unsubscribe_and_close_abandons_all_jobs_but_the_oldest, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_close_with_the_inbox_still_subscribed_abandons_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(a_close_by_the_server_abandons_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(many_leases_are_all_renewed, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
