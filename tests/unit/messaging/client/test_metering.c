/* SPDX-License-Identifier: Apache-2.0 */
/* Sessions under a quota, in virtual time. */
#include "session_fixture.h"
#include "thebes/quota_gate.h"
#include "thebes/quota_payer.h"

static int setup_quotas(void **state)
{
	(void)setup(state);
	quotas_init(NEW(struct quotas), &((struct bed *)*state)->auth);
	return 0;
}

static int teardown_quotas(void **state)
{
	struct bed *b = *state;
	struct quotas *all = b->auth.quotas;
	clients_close_all(&b->clients, CLOSE_SERVER_SHUTDOWN);
	quotas_deinit(all);
	mem_free(all);
	return teardown(state);
}

static void quota_set(struct bed *b, enum quota_source by, const char *user, uint64_t msgs, uint64_t bytes)
{
	quotas_put(b->auth.quotas, by, AUTH_ACCOUNT_GLOBAL, slice_of_str(user),
		(struct quota_rates) { .per_s = { msgs, bytes } });
	quotas_commit(b->auth.quotas);
}

static void quota_set_refusing(struct bed *b, uint64_t msgs, uint64_t bytes)
{
	quotas_put(b->auth.quotas, QUOTA_BY_OPERATOR, AUTH_ACCOUNT_GLOBAL, SLICE(""),
		(struct quota_rates) { .per_s = { msgs, bytes }, .refuses = true });
	quotas_commit(b->auth.quotas);
}

static const struct quota *account_quota(const struct bed *b)
{
	return quotas_find(b->auth.quotas, AUTH_ACCOUNT_GLOBAL, SLICE_NULL);
}

static unsigned received_count(const struct bed *b, int peer, const char *text)
{
	const struct slice all = sim_client_received(b->peer[peer]);
	unsigned count = 0;
	for (size_t at = 0; at < all.n; at++) count += slice_has_prefix(slice_from(all, at), slice_of_str(text));
	return count;
}

static uint64_t published(const struct bed *b) { return clients_stats(&b->clients).in_msgs; }

static void say_often(struct bed *b, int peer, unsigned count, const char *text)
{
	struct buf all = { 0 };
	for (unsigned i = 0; i < count; i++) buf_append_str(&all, text);
	sim_client_send(b->peer[peer], buf_slice(&all));
	buf_deinit(&all);
}

static void open_connections_share_a_new_quota_until_it_is_removed(void **state)
{
	struct bed *b = *state;
	struct client *first = join_quietly(b, 0), *second = join_quietly(b, 1);
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	publish_bytes(b, 0, 2000, 100);
	publish_bytes(b, 1, 2000, 10);

	sim_run_for(b->sim, SECONDS(1));
	const uint64_t first_before = first->in_msgs, second_before = second->in_msgs;
	sim_run_for(b->sim, SECONDS(10));
	assert_in_range(published(b), 1190, 1200);
	assert_in_range(first->in_msgs - first_before, 495, 505);
	assert_in_range(second->in_msgs - second_before, 495, 505);
	assert_non_null(quota_gate_slowed_by(first->gate));

	quota_set(b, QUOTA_BY_OPERATOR, "", 0, 0);
	sim_run_for(b->sim, MILLIS(500));
	assert_int_equal(published(b), 4000);
	assert_null(quota_gate_slowed_by(first->gate));
}

static void the_lowest_rate_of_all_sources_and_levels_applies(void **state)
{
	struct bed *b = *state;
	users_set(b, "p");
	struct client *c = join_as(b, 0, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}");
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	quota_set(b, QUOTA_BY_FILE, "a", 0, 5000);
	quota_set(b, QUOTA_BY_ACCOUNT, "a", 1000, 1000000);

	publish_bytes(b, 0, 200, 97); /* 100 bytes with the subject */
	sim_run_for(b->sim, SECONDS(2));
	assert_in_range(published(b), 148, 150);
	assert_true(slice_eq(quota_gate_slowed_by(c->gate)->user, SLICE("a")));

	sim_run_for(b->sim, SECONDS(10));
	publish_bytes(b, 0, 1000, 1);
	sim_run_for(b->sim, SECONDS(2));
	assert_in_range(published(b), 200 + 295, 200 + 300);
	assert_int_equal(quota_gate_slowed_by(c->gate)->user.n, 0);
}

static void a_large_message_waits_in_the_socket(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 0, 100000);
	publish_bytes(b, 0, 1, 1000000);

	sim_run_for(b->sim, MILLIS(8900));
	assert_int_equal(published(b), 0);
	assert_in_range(b->memory.used_bytes, 0, 256 * 1024);
	sim_run_for(b->sim, MILLIS(400));
	assert_int_equal(published(b), 1);
}

static void a_paused_connection_is_not_stale(void **state)
{
	struct bed *b = *state;
	b->options.ping_interval_ns = SECONDS(1);
	options_set(b);
	struct client *c = join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 0, 100);
	publish_bytes(b, 0, 2, 1000);

	sim_run_for(b->sim, SECONDS(18));
	assert_int_equal(c->state, CLIENT_OPEN);
	assert_int_equal(sim_client_received(b->peer[0]).n, 0);
	hear_the_end(b, 0); /* it does not answer the PINGs that follow its messages */
	assert_int_equal(published(b), 2);
	assert_int_equal(last_reason(b), CLOSE_STALE);
}

static void input_outlives_the_socket_of_its_publisher(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	publish_bytes(b, 0, 1000, 10);
	sim_run_for(b->sim, MILLIS(500));
	sim_client_free(b->peer[0]);
	b->peer[0] = NULL;

	sim_run_for(b->sim, SECONDS(4));
	assert_in_range(published(b), 540, 550);
	sim_run_for(b->sim, SECONDS(5));
	assert_int_equal(published(b), 1000);
	assert_int_equal(b->clients.count, 0);
}

static void new_logins_gain_nothing(void **state)
{
	struct bed *b = *state;
	quota_set(b, QUOTA_BY_OPERATOR, "", 2, 0);
	for (int peer = 0; peer < PEERS; peer++) {
		join(b, peer);
		say(b, peer, "PUB foo 0\r\n\r\n"); /* without CONNECT */
		say_often(b, peer, 10, "CONNECT {\"verbose\":false}\r\nPUB foo 0\r\n\r\n");
	}
	sim_run_for(b->sim, MILLIS(4100));
	assert_int_equal(published(b), 2 + 8);
}

static void acks_and_pulls_are_free_unless_they_can_carry_messages(void **state)
{
	static const struct {
		const char *listener, *message;
		bool is_free;
	} cases[] = {
		{ "other", "PUB $JS.ACK.s.c.1.1.1.1.1 4\r\n+ACK\r\n", true },
		{ "other", "PUB $JS.API.CONSUMER.MSG.NEXT.s.c own 1\r\n1\r\n", true },
		{ "other", "PUB $JS.far.API.CONSUMER.MSG.NEXT.s.c own 1\r\n1\r\n", true },
		{ "other", "PUB _STAN.ack.test.1 1\r\n1\r\n", true },
		{ "other", "PUB $JS.API.CONSUMER.MSG.NEXT.s.c other 1\r\n1\r\n", false },
		{ "$JS.ACK.>", "PUB $JS.ACK.s.c.1.1.1.1.1 4\r\n+ACK\r\n", false },
		{ "$JS.> workers", "PUB $JS.FC.s.c.1 0\r\n\r\n", false },
		{ "other", "HPUB $JS.ACK.s.c.1.1.1.1.1 12 12\r\nNATS/1.0\r\n\r\n\r\n", false },
		{ "other", "PUB $JS.API.DLS.REJECT.s 1\r\n1\r\n", false },
	};
	struct bed *b = *state;
	struct buf line = { 0 };
	join_quietly(b, 1);
	join_as(b, 0, "CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB own 1");
	for (size_t i = 0; i < COUNT_OF(cases); i++, buf_clear(&line)) {
		const uint64_t before = published(b);
		buf_printf(&line, "UNSUB 1\r\nSUB %s 1\r\nPING\r\n", cases[i].listener);
		say(b, 1, buf_str(&line));
		hear(b, 1, "PONG\r\n");
		quota_set(b, QUOTA_BY_OPERATOR, "", 1, 0);

		say_often(b, 0, 50, cases[i].message);
		sim_run_for(b->sim, MILLIS(500));
		assert_int_equal(published(b) - before, cases[i].is_free ? 50 : 1);
		quota_set(b, QUOTA_BY_OPERATOR, "", 0, 0);
		sim_run_for(b->sim, MILLIS(500));
	}
	buf_deinit(&line);
}

static void a_subscriber_of_everything_neither_gets_free_messages_nor_makes_them_count(void **state)
{
	struct bed *b = *state;
	join_as(b, 0, "CONNECT {\"verbose\":false}\r\nSUB own.* 1");
	join_as(b, 1, "CONNECT {\"verbose\":false}\r\nSUB > 1\r\nSUB > workers 2\r\nSUB *.ACK.> 3");
	quota_set(b, QUOTA_BY_OPERATOR, "", 1, 0);
	say_often(
		b, 0, 50, "PUB $JS.ACK.s.c.1.1.1.1.1 4\r\ndata\r\nPUB $JS.API.CONSUMER.MSG.NEXT.s.c own.1 1\r\n1\r\n");
	say(b, 0, "PUB news 0\r\n\r\n");
	sim_run_for(b->sim, MILLIS(500));
	assert_int_equal(published(b), 101);
	assert_int_equal(received_count(b, 1, "MSG $JS"), 0);
	assert_int_equal(received_count(b, 1, "MSG news"), 2);
}

static void acks_without_deliveries_count(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 1, 0);
	say_often(b, 0, 2000, "PUB $JS.ACK.s.c.1.1.1.1.1 0\r\n\r\n");
	sim_run_for(b->sim, MILLIS(500));
	assert_int_equal(published(b), 1001);
}

static void a_new_login_gets_no_further_free_acks(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 1, 0);
	for (int login = 0; login < 3; login++) {
		say_often(b, 0, 900, "PUB $JS.ACK.s.c.1.1.1.1.1 0\r\n\r\n");
		say(b, 0, "CONNECT {\"verbose\":false}\r\n");
	}
	sim_run_for(b->sim, MILLIS(500));
	assert_int_equal(published(b), 1001);
}

static void the_reply_subject_counts(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 0, 100);
	say_often(b, 0, 100, "PUB a 123456789 0\r\n\r\n");
	sim_run_for(b->sim, MILLIS(550));
	assert_in_range(published(b), 14, 15);
}

static void a_lifted_quota_drains_its_connections(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "", 10, 0);
	publish_bytes(b, 0, 2000, 1000);
	sim_run_for(b->sim, SECONDS(1));

	quotas_lift(b->auth.quotas);
	const uint64_t lifted_ns = sim_now_ns(b->sim);
	while (!quotas_are_drained(b->auth.quotas)) assert_true(sim_step(b->sim));
	assert_int_equal(published(b), 2000);
	assert_true(sim_now_ns(b->sim) - lifted_ns < SECONDS(2));
}

static void requests_get_their_part_beside_a_connection(void **state)
{
	struct bed *b = *state;
	struct client *c = join_quietly(b, 0);
	uint64_t admitted = 0;
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	publish_bytes(b, 0, 5000, 1);
	sim_run_for(b->sim, SECONDS(1));

	for (int i = 0; i < 2000; i++) {
		admitted += quota_admit_request(&c->session, 1, 1).ns == 0;
		sim_run_for(b->sim, MILLIS(5));
	}
	assert_in_range(admitted, 490, 515);
	assert_in_range(published(b), 690, 710);

	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(quota_admit_request(&c->session, 500, 1).ns, 0);
	assert_in_range(quota_admit_request(&c->session, 1, 1).ns, SECONDS(5), SECONDS(10));
}

static void a_payer_is_freed_when_its_debt_is_paid(void **state)
{
	struct bed *b = *state;
	const struct auth_session *s = &(struct auth_session) { .account = b->auth.global };
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	assert_int_equal(quota_admit_request(s, 10000, 1).ns, 0);
	sim_run_for(b->sim, SECONDS(98));
	assert_in_range(quota_admit_request(s, 1, 1).ns, MILLIS(900), MILLIS(1100));
	sim_run_for(b->sim, SECONDS(15));
	assert_int_equal(account_quota(b)->payers[PAYER_OF_REQUESTS].count, 0);
}

static void a_large_request_holds_back_only_its_own_user(void **state)
{
	struct bed *b = *state;
	users_set(b, "p");
	const struct auth_session *s =
		&join_as(b, 0, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}")->session;
	const struct auth_session other = { .account = s->account };
	quota_set(b, QUOTA_BY_OPERATOR, "", 0, 1000);
	assert_int_equal(quota_admit_request(s, 1, 101000).ns, 0);
	assert_int_equal(quota_admit_request(s, 1, 1).ns, SECONDS(100));

	unsigned admitted = 0;
	for (int i = 0; i < 3000; i++) {
		admitted += quota_admit_request(&other, 1, 10).ns == 0;
		sim_run_for(b->sim, MILLIS(10));
	}
	assert_in_range(admitted, 1480, 1530);
	assert_true(quota_admit_request(s, 1, 1).ns > SECONDS(80));
}

static void schedules_get_the_share_of_one_connection(void **state)
{
	struct bed *b = *state;
	const struct account *account = join_quietly(b, 0)->session.account;
	unsigned of_user = 0, of_others = 0;
	quota_set(b, QUOTA_BY_OPERATOR, "", 100, 0);
	quota_set(b, QUOTA_BY_OPERATOR, "a", 10, 0);
	publish_bytes(b, 0, 5000, 1);
	sim_run_for(b->sim, SECONDS(1));

	for (int run = 0; run < 100; run++) {
		while (quota_admit_firing(account, SLICE("a"), 1).ns == 0) of_user++;
		while (quota_admit_firing(account, SLICE_NULL, 1).ns == 0) of_others++;
		sim_run_for(b->sim, MILLIS(100));
	}
	assert_in_range(of_user, 100, 111);
	assert_in_range(of_user + of_others, 480, 515);
	assert_in_range(published(b), 690, 720);
}

static void a_refusing_quota_answers_each_excess_message_and_the_ping(void **state)
{
	struct bed *b = *state;
	join_as(b, 0, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB own 1");
	quota_set_refusing(b, 100, 0);
	say_often(b, 0, 1000, "PUB a 0\r\n\r\n");
	say_often(b, 0, 10, "PUB a own 0\r\n\r\nPUB a foreign 0\r\n\r\n");
	say(b, 0, "PING\r\n");
	sim_run_for(b->sim, MILLIS(100));

	const unsigned errors =
		received_count(b, 0, "-ERR 'Permissions Violation for Publish to \"a\" (quota exceeded)'");
	const unsigned statuses = received_count(b, 0, "NATS/1.0 503 Quota Exceeded");
	assert_int_equal(received_count(b, 0, "PONG"), 1);
	assert_in_range(published(b), 110, 115);
	assert_in_range(statuses, 8, 10);
	assert_int_equal(published(b) + errors + statuses, 1020);
	assert_int_equal(account_quota(b)->refusal_count, errors + statuses);
}

static void a_refusing_quota_leaves_a_quiet_connection_its_share(void **state)
{
	struct bed *b = *state;
	const struct client *loud = join_quietly(b, 0), *quiet = join_quietly(b, 1);
	quota_set_refusing(b, 100, 0);
	for (int i = 0; i < 200; i++) {
		say_often(b, 0, 50, "PUB a 0\r\n\r\n");
		say(b, 1, "PUB a 0\r\n\r\n");
		sim_run_for(b->sim, MILLIS(50));
	}
	assert_int_equal(quiet->in_msgs, 200);
	assert_in_range(loud->in_msgs, 850, 915);
}

static void new_connections_get_no_further_credit(void **state)
{
	struct bed *b = *state;
	quota_set_refusing(b, 0, 100);
	for (int i = 0; i < 5; i++) {
		join_quietly(b, 0);
		publish_bytes(b, 0, 2, 20000);
		sim_run_for(b->sim, MILLIS(100));
		sim_client_free(b->peer[0]);
		b->peer[0] = NULL;
		sim_run_for(b->sim, SECONDS(5));
	}
	assert_int_equal(published(b), 1);
	assert_int_equal(account_quota(b)->refusal_count, 9);
}

static void parts_of_a_whole_wait_for_a_refusing_quota(void **state)
{
	struct bed *b = *state;
	join_as(b, 0, "CONNECT {\"verbose\":false,\"headers\":true}");
	quota_set_refusing(b, 10, 0);
	say_often(b, 0, 10,
		"PUB $O.b.C.1 0\r\n\r\nPUB $JS.API.INFO 0\r\n\r\nPUB a in.1.10.ok.1.0.$FI 0\r\n\r\n"
		"HPUB a 30 30\r\nNATS/1.0\r\nNats-Batch-Id: 1\r\n\r\n\r\n");
	sim_run_for(b->sim, SECONDS(1));
	assert_in_range(published(b), 19, 20);
	sim_run_for(b->sim, SECONDS(3));
	assert_int_equal(published(b), 40);
	assert_int_equal(account_quota(b)->refusal_count, 0);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup_quotas, teardown_quotas)
	const struct CMUnitTest tests[] = {
		CASE(open_connections_share_a_new_quota_until_it_is_removed),
		CASE(the_lowest_rate_of_all_sources_and_levels_applies),
		CASE(a_large_message_waits_in_the_socket),
		CASE(a_paused_connection_is_not_stale),
		CASE(input_outlives_the_socket_of_its_publisher),
		CASE(new_logins_gain_nothing),
		CASE(acks_and_pulls_are_free_unless_they_can_carry_messages),
		CASE(acks_without_deliveries_count),
		CASE(a_new_login_gets_no_further_free_acks),
		CASE(the_reply_subject_counts),
		CASE(a_lifted_quota_drains_its_connections),
		CASE(requests_get_their_part_beside_a_connection),
		CASE(a_payer_is_freed_when_its_debt_is_paid),
		CASE(a_large_request_holds_back_only_its_own_user),
		CASE(schedules_get_the_share_of_one_connection),
		CASE(a_subscriber_of_everything_neither_gets_free_messages_nor_makes_them_count),
		CASE(a_refusing_quota_answers_each_excess_message_and_the_ping),
		CASE(a_refusing_quota_leaves_a_quiet_connection_its_share),
		CASE(new_connections_get_no_further_credit),
		CASE(parts_of_a_whole_wait_for_a_refusing_quota),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
