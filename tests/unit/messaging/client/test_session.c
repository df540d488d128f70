/* SPDX-License-Identifier: Apache-2.0 */
/* Sessions: slow logins, reloads, subscriptions, PINGs, and the records of closed sessions. */
#include "session_fixture.h"

/* ---- login ---- */

static void a_silent_client_times_out(void **state)
{
	struct bed *b = *state;
	users_set(b, "secret");
	join(b, 0);
	sim_run_for(b->sim, MILLIS(1500));
	assert_int_equal(sim_client_status(b->peer[0]), OK);
	hear(b, 0, "-ERR 'Authentication Timeout'\r\n");
	hear_the_end(b, 0);
	assert_int_equal(last_reason(b), CLOSE_AUTH_TIMEOUT);
}

static void bcrypt_takes_a_worker_and_keeps_the_order(void **state)
{
	struct bed *b = *state;
	users_set(b, "$2a$04$P/.bd.7unw9Ew7yWJqXsl.f4oNRLQGvadEL2YnqQXbbb.IVQajRdK");
	join(b, 0);
	say(b, 0, "CONNECT {\"verbose\":true,\"user\":\"a\",\"pass\":\"wrong\"}\r\nPUB foo 1\r\nx\r\nPING\r\n");
	hear(b, 0, "-ERR 'Authorization Violation'\r\n");
	hear_the_end(b, 0);
	assert_int_equal(last_reason(b), CLOSE_AUTH_FAILURE);
	assert_int_equal(b->clients.stats.in_msgs, 0);
	/* Disconnects during the check. */
	join(b, 1);
	say(b, 1, "CONNECT {\"verbose\":true,\"user\":\"a\",\"pass\":\"wrong\"}\r\n");
	sim_client_free(b->peer[1]);
	b->peer[1] = NULL;
	sim_run_for(b->sim, SECONDS(5));
	assert_int_equal(b->clients.count, 0);
	assert_true(auth_is_idle(&b->auth));
}

#define HASH_OF_SECRET "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"

static bool is_checking(void *arg)
{
	const struct client *c = clients_find(&((struct bed *)arg)->clients, 1);
	return c && c->state == CLIENT_CHECKING;
}

/* With many logins at once, a check may take longer than the login timeout; and a client that waits for PONG accepts
 * nothing else. */
static void nothing_is_processed_before_the_login_is_decided(void **state)
{
	struct bed *b = *state;
	users_set(b, HASH_OF_SECRET);
	join(b, 0);
	say(b, 0, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"secret\"}\r\nPING\r\n");
	assert_true(sim_run_until(b->sim, is_checking, b, SECONDS(1)));
	assert_false(io_timer_is_armed(&clients_find(&b->clients, 1)->timer));
	users_set(b, HASH_OF_SECRET); /* a reload does not affect it either */
	hear(b, 0, "PONG\r\n");
	hear_within(b, 0, "PING\r\n", SECONDS(3));
}

static void a_changed_password_ends_the_session(void **state)
{
	struct bed *b = *state;
	users_set(b, "one");
	struct client *c = join_as(b, 0, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"one\"}");
	assert_int_equal(c->state, CLIENT_OPEN);
	users_set(b, "one");
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(sim_client_status(b->peer[0]), OK);
	users_set(b, "two");
	hear(b, 0, "-ERR 'Authorization Violation'\r\n");
	hear_the_end(b, 0);
}

/* No login was required, but some clients sent their names. */
static void new_users_keep_matching_sessions(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	struct client *c = join_as(b, 1, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"one\"}");
	join_as(b, 2, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"two\"}");
	users_set(b, "one");
	for (int peer = 0; peer < 3; peer += 2) {
		hear(b, peer, "-ERR 'Authorization Violation'\r\n");
		hear_the_end(b, peer);
	}
	say(b, 1, "PING\r\n");
	hear(b, 1, "PONG\r\n");
	assert_true(slice_eq(auth_session_name(&c->session), SLICE("a")));
	users_set(b, "two"); /* from now on like any user who logged in */
	hear(b, 1, "-ERR 'Authorization Violation'\r\n");
}

/* A client that has sent nothing yet gets the new rules, in both directions. */
static void added_and_removed_users_change_the_login_timeout(void **state)
{
	struct bed *b = *state;
	join(b, 0);
	sim_run_for(b->sim, SECONDS(10));
	users_set(b, "one");
	hear_within(b, 0, "-ERR 'Authentication Timeout'\r\n", MILLIS(2100));
	join(b, 1);
	struct auth_conf nobody = { 0 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &nobody, &why), OK);
	clients_reload(&b->clients, &b->options, true);
	sim_run_for(b->sim, SECONDS(10));
	say(b, 1, "PING\r\n");
	hear(b, 1, "PONG\r\n");
	buf_deinit(&why);
}

/* A session with more subscriptions than the new limit is closed; one just within the limit stays. */
static void a_lower_subscription_limit_closes_sessions_above_it(void **state)
{
	struct bed *b = *state;
	for (int peer = 0; peer < 2; peer++)
		join_as(b, peer, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}");
	say(b, 0, "SUB x 1\r\nSUB y 2\r\nSUB z 3\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	say(b, 1, "SUB x 1\r\nSUB y 2\r\nPING\r\n");
	hear(b, 1, "PONG\r\n");
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p") } };
	struct auth_account_conf accounts[] = {
		{ .name = AUTH_ACCOUNT_GLOBAL, .max_connections = -1, .max_subscriptions = 2, .max_payload = -1 }
	};
	struct auth_conf conf = { .users = users, .user_count = 1, .accounts = accounts, .account_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	clients_reload(&b->clients, &b->options, true);
	net_turn_end(&b->net);
	hear(b, 0, "-ERR 'maximum subscriptions exceeded'\r\n");
	hear_the_end(b, 0);
	assert_int_equal(last_reason(b), CLOSE_MAX_SUBSCRIPTIONS);
	say(b, 1, "PING\r\n");
	hear(b, 1, "PONG\r\n");
}

static void a_lower_account_limit_closes_the_newest_sessions(void **state)
{
	struct bed *b = *state;
	for (int peer = 0; peer < 3; peer++)
		join_as(b, peer, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}");
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p") } };
	struct auth_account_conf accounts[] = {
		{ .name = AUTH_ACCOUNT_GLOBAL, .max_connections = 1, .max_subscriptions = -1, .max_payload = -1 }
	};
	struct auth_conf conf = { .users = users, .user_count = 1, .accounts = accounts, .account_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	clients_reload(&b->clients, &b->options, true);
	net_turn_end(&b->net);
	for (int peer = 1; peer < 3; peer++) {
		hear(b, peer, "-ERR 'maximum account active connections exceeded'\r\n");
		hear_the_end(b, peer);
		assert_int_equal(last_reason(b), CLOSE_MAX_ACCOUNT_CONNECTIONS);
	}
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	buf_deinit(&why);
}

static void limits_of_an_account_are_below_the_servers(void **state)
{
	struct bed *b = *state;
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p") } };
	struct auth_account_conf accounts[] = {
		{ .name = AUTH_ACCOUNT_GLOBAL, .max_connections = -1, .max_subscriptions = 1, .max_payload = 10 }
	};
	struct auth_conf conf = { .users = users, .user_count = 1, .accounts = accounts, .account_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	join_as(b, 0, "CONNECT {\"verbose\":true,\"user\":\"a\",\"pass\":\"p\"}");
	say(b, 0, "SUB x 1\r\nSUB x 2\r\nPUB y 10\r\n0123456789\r\nPUB y 11\r\n");
	hear(b, 0, "+OK\r\n-ERR 'maximum subscriptions exceeded'\r\n+OK\r\n-ERR 'Maximum Payload Violation'\r\n");
	hear_the_end(b, 0);
	buf_deinit(&why);
}

/* A stream delivers a message to a reply subject, and shows the subject under which it was stored. Both must be
 * allowed, for every subscription. */
static void a_redirected_message_is_denied_by_both_of_its_subjects(void **state)
{
	struct bed *b = *state;
	const struct slice any = SLICE(">"), denied = SLICE("denied");
	struct auth_permissions_conf may = {
		.subscribe = { .allow = &any, .allow_count = 1, .deny = &denied, .deny_count = 1 }
	};
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p"), .permissions = &may } };
	struct auth_conf conf = { .users = users, .user_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	join_as(b, 0, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}");
	say(b, 0, "SUB in.box 1\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	struct msg out = { .subject = SLICE("denied"), .to = SLICE("in.box") };
	assert_int_equal(router_publish(&b->auth.global->router, &out),
		1); /* as nats-server does while no subscription is filtered */
	say(b, 0, "SUB * 2\r\nPING\r\n");
	hear(b, 0, "MSG denied 1 0\r\n\r\nPONG\r\n");
	assert_int_equal(router_publish(&b->auth.global->router, &out), 0);
	out = (struct msg) { .subject = SLICE("shown"), .to = SLICE("in.box") };
	assert_int_equal(router_publish(&b->auth.global->router, &out), 1);
	out = (struct msg) { .subject = SLICE("shown"), .to = denied };
	assert_int_equal(router_publish(&b->auth.global->router, &out), 0);
	buf_deinit(&why);
}

/* Deliveries by the server itself, such as redeliveries, may come when no client has sent anything for long. */
static void the_response_time_begins_with_the_request(void **state)
{
	struct bed *b = *state;
	struct auth_permissions_conf may = { .allow_responses = true, .responses_expires_ns = SECONDS(1) };
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p"), .permissions = &may } };
	struct auth_conf conf = { .users = users, .user_count = 1 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	join_as(b, 0, "CONNECT {\"verbose\":false,\"pedantic\":false,\"user\":\"a\",\"pass\":\"p\"}");
	say(b, 0, "SUB q 1\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	sim_run_for(b->sim, MILLIS(1500));
	struct msg m = { .subject = SLICE("q"), .reply = SLICE("r"), .payload = SLICE("x") };
	assert_int_equal(router_publish(&b->auth.global->router, &m), 1);
	net_turn_end(&b->net);
	hear(b, 0, "MSG q 1 r 1\r\nx\r\n");
	say(b, 0, "PUB r 1\r\ny\r\nPUB r 1\r\ny\r\n");
	hear(b, 0, "-ERR 'Permissions Violation for Publish to \"r\"'\r\n"); /* one reply is allowed */
	sim_run_for(b->sim, MILLIS(100));
	assert_int_equal(sim_client_received(b->peer[0]).n, 0);
	buf_deinit(&why);
}

/* ---- subscriptions ---- */

static void many_subscriptions_are_removed_in_several_turns(void **state)
{
	struct bed *b = *state;
	enum { SUBS = 10000 };
	struct router *r = &b->auth.global->router;
	struct client *c = join_quietly(b, 0);
	struct buf all = { 0 };
	for (int i = 0; i < SUBS; i++) buf_printf(&all, "SUB a.%d.* %d\r\nSUB b q %d\r\n", i, i, i + SUBS);
	buf_append_str(&all, "PING\r\n");
	sim_client_send(b->peer[0], buf_slice(&all));
	hear_within(b, 0, "PONG\r\n", SECONDS(30));
	assert_int_equal(r->sub_count, 2 * SUBS);
	client_close(c, CLOSE_KICKED);
	assert_in_range(r->sub_count, SUBS, 2 * SUBS - 1);
	struct msg m = { .subject = SLICE("b") };
	assert_int_equal(router_publish(r, &m), 0);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(r->sub_count, 0);
	assert_int_equal(b->clients.count, 0);
	buf_deinit(&all);
}

static void a_new_connect_keeps_subscriptions(void **state)
{
	struct bed *b = *state;
	struct client *c = join_quietly(b, 0);
	say(b, 0, "SUB a 1\r\nSUB b.* q 2\r\nPING\r\n");
	hear(b, 0, "PONG\r\n");
	assert_int_equal(c->subs.count, 2);
	assert_int_equal(b->auth.global->router.sub_count, 2);
	say(b, 0, "CONNECT {}\r\nPUB a 1\r\nx\r\nPING\r\n");
	hear(b, 0, "MSG a 1 1\r\nx\r\nPONG\r\n");
	assert_int_equal(c->subs.count, 2);
	assert_int_equal(b->auth.global->router.sub_count, 2);
	assert_int_equal(b->auth.global->connection_count, 1);
}

struct leaving {
	struct io_turn_hook hook;
	const struct router *router;
	size_t last, most; /* subscriptions removed in a turn */
};

static void leaving_turn_end(struct io_turn_hook *h)
{
	struct leaving *l = CONTAINER_OF(h, struct leaving, hook);
	size_t now = l->router->sub_count;
	if (now < l->last && l->last - now > l->most) l->most = l->last - now;
	l->last = now;
}

/* Users a and b, each in its own account; without b, account B has no users. */
static void accounts_set(struct bed *b, bool has_b)
{
	struct auth_user_conf users[] = { { .user = SLICE("a"), .password = SLICE("p"), .account = SLICE("A") },
		{ .user = SLICE("b"), .password = SLICE("p"), .account = SLICE("B") } };
	struct auth_account_conf accounts[] = {
		{ .name = SLICE("A"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
		{ .name = SLICE("B"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 }
	};
	struct auth_conf conf = {
		.users = users, .user_count = has_b ? 2 : 1, .accounts = accounts, .account_count = 2
	};
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&b->auth, &conf, &why), OK);
	clients_reload(&b->clients, &b->options, true);
	net_turn_end(&b->net);
	buf_deinit(&why);
}

static bool has_begun_to_leave(void *arg)
{
	const struct leaving *l = arg;
	return l->most > 0;
}

static void subscriptions_of_the_old_account_are_removed_in_several_turns(void **state)
{
	enum { SUBS = 20000, SUBS_A_TURN = 6000 };
	struct bed *b = *state;
	struct buf all = { 0 };
	accounts_set(b, true);
	struct router *r = &auth_account(&b->auth, SLICE("A"))->router;
	for (int i = 0; i < SUBS; i++) buf_printf(&all, "SUB a.%d.* %d\r\n", i, i);
	for (int peer = 0; peer < 3; peer++) {
		join_as(b, peer, "CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}");
		sim_client_send(b->peer[peer], buf_slice(&all));
		say(b, peer, "PING\r\n");
		hear_within(b, peer, "PONG\r\n", SECONDS(30));
		struct leaving l = { .hook.turn_end = leaving_turn_end, .router = r, .last = r->sub_count };
		io_turn_hook_add(b->io, &l.hook);
		say(b, peer, "CONNECT {\"user\":\"b\"}\r\nSUB a.1.* 1\r\nPUB a.1.x 1\r\nx\r\nPING\r\n");
		assert_true(sim_run_until(b->sim, has_begun_to_leave, &l, SECONDS(1)));
		struct msg m = { .subject = SLICE("a.19999.x") };
		assert_int_equal(router_publish(r, &m), 0);
		if (peer == 1) accounts_set(b, false); /* its login becomes invalid before it is complete */
		if (peer == 2) sim_client_free(b->peer[peer]), b->peer[peer] = NULL;
		if (peer == 0)
			hear(b, peer, "MSG a.1.x 1 1\r\nx\r\nPONG\r\n"), hear_within(b, peer, "PING\r\n", SECONDS(3));
		if (peer == 1) hear(b, peer, "-ERR 'Authorization Violation'\r\n");
		sim_run_for(b->sim, SECONDS(1));
		assert_int_equal(r->sub_count, 0);
		assert_in_range(l.most, 1, SUBS_A_TURN);
		io_turn_hook_remove(b->io, &l.hook);
		accounts_set(b, true);
	}
	assert_int_equal(b->clients.count, 0);
	buf_deinit(&all);
}

static void the_last_message_of_a_limited_subscription_ends_it(void **state)
{
	struct bed *b = *state;
	struct client *c = join_quietly(b, 0);
	say(b, 0, "SUB foo 1\r\nSUB foo 2\r\nUNSUB 1 1\r\nUNSUB 2 2\r\n");
	publish_bytes(b, 0, 3, 1);
	say(b, 0, "PING\r\n");
	hear(b, 0, "PONG\r\n");
	assert_int_equal(c->out_msgs, 3);
	assert_int_equal(c->subs.count, 0);
}

/* ---- PING ---- */

static void the_first_ping_comes_soon(void **state)
{
	struct bed *b = *state;
	struct client *c = join_quietly(b, 0);
	uint64_t from = sim_now_ns(b->sim);
	hear_within(b, 0, "PING\r\n", SECONDS(3));
	uint64_t took = sim_now_ns(b->sim) - from;
	assert_in_range(took, MILLIS(1900), MILLIS(2500));
	assert_int_equal(c->pings_out, 1);
	say(b, 0, "PONG\r\n");
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(c->pings_out, 0);
	assert_in_range(c->rtt_ns, 1, MILLIS(100));
}

static void only_idle_clients_get_pings(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	hear_within(b, 0, "PING\r\n", SECONDS(3));
	say(b, 0, "PONG\r\n");
	for (int i = 0; i < 10; i++) { /* it sends something once a minute: no PING in ten minutes */
		sim_run_for(b->sim, SECONDS(60));
		say(b, 0, "PUB x 0\r\n\r\n");
	}
	assert_int_equal(sim_client_received(b->peer[0]).n, 0);
	hear_within(b, 0, "PING\r\n", SECONDS(241));
	for (int i = 0; i < 3; i++) { /* then every time: a PONG does not count as activity */
		say(b, 0, "PONG\r\n");
		hear_within(b, 0, "PING\r\n", SECONDS(121));
	}
}

static void a_client_without_pongs_is_stale(void **state)
{
	struct bed *b = *state;
	join_quietly(b, 0);
	uint64_t from = sim_now_ns(b->sim);
	hear_within(b, 0, "PING\r\n", SECONDS(3));
	hear_within(b, 0, "PING\r\n", SECONDS(121));
	hear_within(b, 0, "-ERR 'Stale Connection'\r\n", SECONDS(121));
	assert_in_range(sim_now_ns(b->sim) - from, SECONDS(241), SECONDS(243));
	hear_the_end(b, 0);
	assert_int_equal(last_reason(b), CLOSE_STALE);
	assert_int_equal(b->clients.stats.stale, 1);
}

/* ---- all sessions ---- */

static void closed_sessions_are_kept_up_to_a_limit(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < 5; i++) {
		join_as(b, 0, "CONNECT {\"verbose\":false,\"name\":\"joe\",\"lang\":\"c\"}");
		say(b, 0, "PUB foo 5\r\nhello\r\n");
		say(b, 0, "FOO\r\n");
		hear_the_end(b, 0);
		sim_client_free(b->peer[0]);
		b->peer[0] = NULL;
	}
	assert_int_equal(b->clients.closed_count, 3);
	const struct client_facts *last =
		&CONTAINER_OF(list_first(&b->clients.closed), struct client_closed, link)->facts;
	assert_int_equal(last->id, 5);
	assert_int_equal(last->reason, CLOSE_PARSE_ERROR);
	assert_string_equal(close_reason_text(last->reason), "Parse Error");
	assert_true(slice_eq_str(last->name, "joe"));
	assert_true(slice_eq_str(last->lang, "c"));
	assert_int_equal(last->in_bytes, 5);
	struct client_stats sum = clients_stats(&b->clients);
	assert_int_equal(sum.in_msgs, 5);
	assert_int_equal(sum.total_connections, 5);
	b->options.max_closed = 1;
	options_set(b);
	assert_int_equal(b->clients.closed_count, 1);
}

static void a_lower_connection_limit_closes_the_newest(void **state)
{
	struct bed *b = *state;
	for (int i = 0; i < 3; i++) join_quietly(b, i);
	b->options.max_connections = 2;
	options_set(b);
	hear(b, 2, "-ERR 'maximum connections exceeded'\r\n");
	hear_the_end(b, 2);
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(b->clients.count, 2);
	assert_int_equal(sim_client_status(b->peer[0]), OK);
}

static void clients_are_notified_of_a_new_max_payload(void **state)
{
	struct bed *b = *state;
	join_as(b, 0, "CONNECT {\"verbose\":false,\"protocol\":1}");
	join_as(b, 1, "CONNECT {\"verbose\":false,\"protocol\":0}");
	join(b, 2); /* it treats everything before its first PONG as the reply to its CONNECT */
	say(b, 2, "CONNECT {\"verbose\":false,\"protocol\":1}\r\n");
	sim_run_for(b->sim, MILLIS(100));
	b->options.max_payload_bytes = 1000;
	options_set(b);
	hear(b, 0, "\"max_payload\":1000,");
	sim_run_for(b->sim, SECONDS(1));
	for (int peer = 1; peer < 3; peer++) assert_int_equal(sim_client_received(b->peer[peer]).n, 0);
}

static void clients_are_notified_of_lame_duck_mode(void **state)
{
	struct bed *b = *state;
	join_as(b, 0, "CONNECT {\"verbose\":false,\"protocol\":1}");
	join_as(b, 1, "CONNECT {\"verbose\":false,\"protocol\":0}");
	clients_announce_ldm(&b->clients);
	net_turn_end(&b->net);
	hear(b, 0, "\"ldm\":true");
	sim_run_for(b->sim, SECONDS(1));
	assert_int_equal(sim_client_received(b->peer[1]).n, 0);
	assert_true(clients_close_one(&b->clients, CLOSE_SERVER_SHUTDOWN));
	hear_the_end(b, 0);
	assert_true(clients_close_one(&b->clients, CLOSE_SERVER_SHUTDOWN));
	assert_false(clients_close_one(&b->clients, CLOSE_SERVER_SHUTDOWN));
	hear_the_end(b, 1);
}

static void a_session_is_small(void **state)
{
	(void)state;
	assert_in_range(sizeof(struct client), 1, 1592);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(a_silent_client_times_out, setup, teardown),
		cmocka_unit_test_setup_teardown(bcrypt_takes_a_worker_and_keeps_the_order, setup, teardown),
		cmocka_unit_test_setup_teardown(nothing_is_processed_before_the_login_is_decided, setup, teardown),
		cmocka_unit_test_setup_teardown(a_changed_password_ends_the_session, setup, teardown),
		cmocka_unit_test_setup_teardown(new_users_keep_matching_sessions, setup, teardown),
		cmocka_unit_test_setup_teardown(added_and_removed_users_change_the_login_timeout, setup, teardown),
		cmocka_unit_test_setup_teardown(a_lower_subscription_limit_closes_sessions_above_it, setup, teardown),
		cmocka_unit_test_setup_teardown(a_lower_account_limit_closes_the_newest_sessions, setup, teardown),
		cmocka_unit_test_setup_teardown(limits_of_an_account_are_below_the_servers, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_redirected_message_is_denied_by_both_of_its_subjects, setup, teardown),
		cmocka_unit_test_setup_teardown(the_response_time_begins_with_the_request, setup, teardown),
		cmocka_unit_test_setup_teardown(many_subscriptions_are_removed_in_several_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(a_new_connect_keeps_subscriptions, setup, teardown),
		cmocka_unit_test_setup_teardown(
			subscriptions_of_the_old_account_are_removed_in_several_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(the_last_message_of_a_limited_subscription_ends_it, setup, teardown),
		cmocka_unit_test_setup_teardown(the_first_ping_comes_soon, setup, teardown),
		cmocka_unit_test_setup_teardown(only_idle_clients_get_pings, setup, teardown),
		cmocka_unit_test_setup_teardown(a_client_without_pongs_is_stale, setup, teardown),
		cmocka_unit_test_setup_teardown(closed_sessions_are_kept_up_to_a_limit, setup, teardown),
		cmocka_unit_test_setup_teardown(a_lower_connection_limit_closes_the_newest, setup, teardown),
		cmocka_unit_test_setup_teardown(clients_are_notified_of_a_new_max_payload, setup, teardown),
		cmocka_unit_test_setup_teardown(clients_are_notified_of_lame_duck_mode, setup, teardown),
		cmocka_unit_test(a_session_is_small),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
