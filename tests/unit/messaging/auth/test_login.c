/* SPDX-License-Identifier: Apache-2.0 */
#include "auth_internal.h"
#include "jobs.h"
#include "thebes/auth_requests.h"
#include "thebes/auth_resume.h"

#include <stdio.h>

#define HASH "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW" /* of "secret", cost 4 */

struct visitor {
	struct auth_login login;
	struct auth_session session;
	enum auth_verdict verdict;
	size_t done_count;
};

static void visitor_done(struct auth_login *l, enum auth_verdict v)
{
	struct visitor *x = CONTAINER_OF(l, struct visitor, login);
	x->verdict = v;
	x->done_count++;
}

static enum auth_verdict visitor_login(
	struct visitor *x, struct auth *a, const char *user, const char *pass, const char *token)
{
	const struct auth_credentials c = {
		.user = slice_of_str(user), .pass = slice_of_str(pass), .token = slice_of_str(token)
	};
	x->login.done = visitor_done;
	return auth_login(a, &x->login, &c, &x->session);
}

static void configure(struct auth *a, const struct auth_conf *c)
{
	struct buf why = { 0 };
	assert_int_equal(auth_configure(a, c, &why), OK);
	assert_int_equal(why.n, 0);
}

struct world {
	struct io io;
	struct auth auth;
};

static void world_open(struct world *w, const struct auth_conf *c)
{
	*w = (struct world) { 0 };
	list_init(&w->io.jobs);
	auth_init(&w->auth, &w->io, 5);
	configure(&w->auth, c);
}

static const struct auth_account_conf accounts_ab[] = {
	{ .name = SLICE("A"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
	{ .name = SLICE("B"), .max_connections = 1, .max_subscriptions = -1, .max_payload = -1 },
};
static const struct auth_user_conf users_ab[] = {
	{ .user = SLICE("plain"), .password = SLICE("pw"), .account = SLICE("A") },
	{ .user = SLICE("crypt"), .password = SLICE(HASH), .account = SLICE("B") },
	{ .user = SLICE("open") },
	{ .user = SLICE("sys"), .password = SLICE("s"), .account = SLICE("$SYS") },
};
static const struct auth_conf conf_ab = {
	.users = users_ab, .user_count = 4, .accounts = accounts_ab, .account_count = 2
};

static void credentials_decide_the_login(void **state)
{
	(void)state;
	static const struct auth_user_conf only_system[] = {
		{ .user = SLICE("sys"), .password = SLICE("s"), .account = SLICE("$SYS") }
	};
	static const struct auth_conf nobody = { 0 }, token = { .token = SLICE("tok") },
				      token_hash = { .token = SLICE(HASH) },
				      single = { .user = SLICE("me"), .password = SLICE("pw") },
				      guests = { .users = users_ab,
					      .user_count = 4,
					      .accounts = accounts_ab,
					      .account_count = 2,
					      .no_auth_user = SLICE("plain") },
				      system = { .users = only_system, .user_count = 1, .is_open_to_global = true };
	static const struct {
		const struct auth_conf *conf;
		const char *user, *pass, *token;
		const char *account; /* NULL: denied */
		bool later;
		const char *name;
	} cases[] = {
		{ &nobody, "", "", "", "$G", false, "" },
		{ &nobody, "x", "y", "z", "$G", false, "" },
		{ &token, "", "", "tok", "$G", false, "" },
		{ &token, "", "", "nope", NULL, false, NULL },
		{ &token, "", "", "", NULL, false, NULL },
		{ &token, "tok", "tok", "", NULL, false, NULL },
		{ &token_hash, "", "", "secret", "$G", true, "" },
		{ &token_hash, "", "", "nope", NULL, true, NULL },
		{ &single, "me", "pw", "", "$G", false, "me" },
		{ &single, "me", "pW", "", NULL, false, NULL },
		{ &single, "you", "pw", "", NULL, false, NULL },
		{ &single, "", "", "", NULL, false, NULL },
		{ &conf_ab, "plain", "pw", "", "A", false, "plain" },
		{ &conf_ab, "plain", "", "", NULL, false, NULL },
		{ &conf_ab, "", "pw", "", NULL, true, NULL },
		{ &conf_ab, "", "", "pw", NULL, true, NULL },
		{ &conf_ab, "crypt", "secret", "", "B", true, "crypt" },
		{ &conf_ab, "crypt", "secrets", "", NULL, true, NULL },
		{ &conf_ab, "crypt", HASH, "", NULL, true, NULL },
		{ &conf_ab, "open", "", "", "$G", false, "open" },
		{ &conf_ab, "open", "x", "", NULL, false, NULL },
		{ &conf_ab, "sys", "s", "", "$SYS", false, "sys" },
		/* An unknown user must take as long as a known one: the secret of another user is checked. */
		{ &conf_ab, "nobody", "secret", "", NULL, true, NULL },
		{ &guests, "", "", "", "A", false, "plain" },
		{ &guests, "open", "", "", "$G", false, "open" },
		{ &guests, "plain", "bad", "", NULL, false, NULL },
		{ &guests, "", "x", "", NULL, true, NULL },
		{ &system, "", "", "", "$G", false, "" },
		{ &system, "sys", "s", "", "$SYS", false, "sys" },
		{ &system, "sys", "x", "", NULL, false, NULL },
		{ &system, "x", "", "", NULL, false, NULL },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct world w;
		struct visitor x = { 0 };
		world_open(&w, cases[i].conf);
		enum auth_verdict v = visitor_login(&x, &w.auth, cases[i].user, cases[i].pass, cases[i].token);
		assert_int_equal(v == AUTH_LATER, cases[i].later);
		assert_int_equal(x.done_count, 0);
		if (v == AUTH_LATER) {
			assert_false(auth_is_idle(&w.auth));
			jobs_run_all(&w.io);
			assert_int_equal(x.done_count, 1);
			v = x.verdict;
		}
		assert_int_equal(v, cases[i].account ? AUTH_PASS : AUTH_DENIED);
		assert_int_equal(x.session.account != NULL, cases[i].account != NULL);
		if (cases[i].account) {
			assert_true(slice_eq_str(x.session.account->name, cases[i].account));
			assert_true(slice_eq_str(auth_session_name(&x.session), cases[i].name));
			assert_int_equal(x.session.account->connection_count, 1);
		}
		auth_session_close(&x.session);
		auth_session_close(&x.session);
		auth_deinit(&w.auth);
	}
}

static void full_account(void **state)
{
	(void)state;
	struct world w;
	struct visitor x[3] = { 0 };
	world_open(&w, &conf_ab);
	for (size_t i = 0; i < 2; i++)
		assert_int_equal(visitor_login(&x[i], &w.auth, "crypt", "secret", ""), AUTH_LATER);
	jobs_run_all(&w.io);
	assert_int_equal(x[0].verdict, AUTH_PASS);
	assert_int_equal(x[1].verdict, AUTH_ACCOUNT_FULL);
	auth_session_close(&x[0].session);
	assert_int_equal(visitor_login(&x[2], &w.auth, "crypt", "secret", ""), AUTH_PASS);
	auth_session_close(&x[2].session);
	auth_deinit(&w.auth);
}

enum { FLOOD = AUTH_JOBS_MAX + AUTH_WAITING_MAX };

/* Each number has its own wrong password and address, so that it is neither cached nor slowed. */
static enum auth_verdict visitor_guess(struct visitor *x, struct auth *a, size_t number)
{
	struct io_addr peer = { 0 };
	(void)snprintf(peer.host, sizeof peer.host, "10.0.%zu.%zu", number / 256, number % 256);
	const struct auth_credentials c = { .user = SLICE("crypt"), .pass = slice_of_str(peer.host), .peer = &peer };
	x->login.done = visitor_done;
	return auth_login(a, &x->login, &c, &x->session);
}

/* The newest login goes first, because older clients may have given up. */
static void the_newest_goes_first(void **state)
{
	(void)state;
	struct world w;
	struct visitor x[AUTH_JOBS_MAX + 3] = { 0 };
	world_open(&w, &conf_ab);
	for (size_t i = 0; i < COUNT_OF(x); i++) assert_int_equal(visitor_guess(&x[i], &w.auth, i), AUTH_LATER);
	for (size_t i = 0; i < AUTH_JOBS_MAX; i++) assert_true(jobs_run_one(&w.io));
	for (size_t i = COUNT_OF(x); i-- > AUTH_JOBS_MAX;) {
		assert_int_equal(x[i].done_count, 0);
		assert_true(jobs_run_one(&w.io));
		assert_int_equal(x[i].done_count, 1);
	}
	auth_deinit(&w.auth);
}

/* The number of checks on workers and in the queue is limited. The oldest are given up, and every login gets a
 * result. */
static void excess_logins_are_given_up(void **state)
{
	(void)state;
	struct world w;
	struct visitor *x = mem_zalloc((FLOOD + 3) * sizeof *x);
	world_open(&w, &conf_ab);
	for (size_t i = 0; i < FLOOD; i++) assert_int_equal(visitor_guess(&x[i], &w.auth, i), AUTH_LATER);
	assert_int_equal(w.io.submitted, AUTH_JOBS_MAX);
	size_t oldest = AUTH_JOBS_MAX; /* of the waiting ones */
	assert_int_equal(visitor_login(&x[FLOOD + 1], &w.auth, "crypt", "secret", ""), AUTH_LATER);
	assert_true(x[oldest].done_count == 1 && x[oldest].verdict == AUTH_GIVEN_UP && !x[oldest].login.check);
	assert_int_equal(
		visitor_login(&x[FLOOD], &w.auth, "plain", "pw", ""), AUTH_PASS); /* plain passwords do not wait */
	auth_login_cancel(&x[FLOOD - 1].login);
	auth_login_cancel(&x[FLOOD - 1].login);
	auth_login_cancel(&x[0].login); /* on a worker */
	assert_int_equal(visitor_guess(&x[FLOOD + 2], &w.auth, FLOOD + 2), AUTH_LATER);
	assert_int_equal(x[oldest + 1].done_count, 0); /* a cancelled login frees its place */
	for (size_t i = 1; i < FLOOD - 1; i += 1 + i % 7) auth_login_cancel(&x[i].login);
	size_t left = 0;
	for (size_t i = 0; i < FLOOD; i++) left += x[i].login.check != NULL;
	jobs_run_all(&w.io);
	size_t denied = 0;
	for (size_t i = 0; i < FLOOD; i++) denied += x[i].done_count && x[i].verdict == AUTH_DENIED;
	assert_int_equal(denied, left);
	assert_true(x[FLOOD + 1].done_count == 1 && x[FLOOD + 1].verdict == AUTH_PASS);
	assert_true(auth_is_idle(&w.auth));
	auth_session_close(&x[FLOOD].session);
	auth_session_close(&x[FLOOD + 1].session);
	mem_free(x);
	auth_deinit(&w.auth);
}

/* A session moves to the new policy if it could log in again in the same way. */
static void sessions_move_to_the_new_policy(void **state)
{
	(void)state;
	static const struct slice only_x[] = { SLICE("x") };
	static const struct auth_permissions_conf restricted = { .publish = { .allow = only_x, .allow_count = 1 } };
	static const struct auth_user_conf
		same[] = { { .user = SLICE("u"), .password = SLICE("p"), .permissions = &restricted } },
		new_password[] = { { .user = SLICE("u"), .password = SLICE("q") } },
		elsewhere[] = { { .user = SLICE("u"),
			.password = SLICE("p"),
			.connection_types = 1U << AUTH_CONNECTION_WEBSOCKET } },
		moved[] = { { .user = SLICE("u"), .password = SLICE("p"), .account = SLICE("A") } },
		other[] = { { .user = SLICE("v"), .password = SLICE("p") } };
	static const struct auth_user_conf before[] = { { .user = SLICE("u"), .password = SLICE("p") } };
	static const struct auth_conf nobody = { 0 }, token = { .token = SLICE("t") },
				      token2 = { .token = SLICE("t2") }, by_user = { .users = before, .user_count = 1 },
				      by_same = { .users = same, .user_count = 1 },
				      by_new_password = { .users = new_password, .user_count = 1 },
				      by_moved = { .users = moved,
					      .user_count = 1,
					      .accounts = accounts_ab,
					      .account_count = 2 },
				      by_elsewhere = { .users = elsewhere, .user_count = 1 },
				      by_other = { .users = other, .user_count = 1 },
				      guest = { .users = before, .user_count = 1, .no_auth_user = SLICE("u") },
				      guest_moved = { .users = moved,
					      .user_count = 1,
					      .accounts = accounts_ab,
					      .account_count = 2,
					      .no_auth_user = SLICE("u") };
	static const struct {
		const struct auth_conf *from, *to;
		const char *user, *pass, *token;
		bool stays, restricted;
	} cases[] = {
		{ &by_user, &by_same, "u", "p", "", true, true },
		{ &by_user, &by_user, "u", "p", "", true, false },
		{ &by_user, &by_new_password, "u", "p", "", false, false },
		{ &by_user, &by_moved, "u", "p", "", false, false },
		{ &by_user, &by_other, "u", "p", "", false, false },
		{ &by_user, &by_elsewhere, "u", "p", "", false, false },
		{ &nobody, &by_elsewhere, "u", "p", "", false, false },
		{ &by_user, &nobody, "u", "p", "", true, false },
		{ &nobody, &by_user, "", "", "", false, false },
		{ &nobody, &by_user, "u", "q", "", false, false },
		{ &nobody, &by_user, "v", "p", "", false, false },
		{ &nobody, &by_user, "u", "p", "", true, false },
		{ &nobody, &by_same, "u", "p", "", true, true },
		{ &nobody, &by_moved, "u", "p", "", false, false },
		{ &nobody, &token, "", "", "t", true, false },
		{ &nobody, &token, "", "", "u", false, false },
		{ &nobody, &guest, "u", "q", "", false, false },
		{ &nobody, &nobody, "", "", "", true, false },
		{ &nobody, &guest, "", "", "", true, false },
		{ &guest, &nobody, "", "", "", true, false },
		{ &guest, &guest_moved, "", "", "", false, false },
		{ &guest, &by_user, "", "", "", false, false },
		{ &token, &token, "", "", "t", true, false },
		{ &token, &token2, "", "", "t", false, false },
		{ &token, &nobody, "", "", "t", true, false },
		{ &by_moved, &nobody, "u", "p", "", false, false },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct world w;
		struct visitor x = { 0 };
		world_open(&w, cases[i].from);
		assert_int_equal(visitor_login(&x, &w.auth, cases[i].user, cases[i].pass, cases[i].token), AUTH_PASS);
		const struct auth_credentials who = { .user = slice_of_str(cases[i].user),
			.pass = slice_of_str(cases[i].pass),
			.token = slice_of_str(cases[i].token) };
		assert_true(auth_session_renew(&w.auth, &x.session, &who));
		configure(&w.auth, cases[i].to);
		/* Until it is renewed, the session has the old permissions. */
		assert_true(auth_can_publish(&x.session, SLICE("y"), 0));
		assert_int_equal(auth_session_renew(&w.auth, &x.session, &who), cases[i].stays);
		assert_int_equal(auth_can_publish(&x.session, SLICE("y"), 0), !cases[i].restricted);
		auth_session_close(&x.session);
		auth_deinit(&w.auth);
	}
}

/* The configuration changes during a check: the new one applies. */
static void reload_during_check(void **state)
{
	(void)state;
	static const struct auth_user_conf gone[] = { { .user = SLICE("plain"), .password = SLICE("pw") } };
	static const struct auth_conf without = { .users = gone, .user_count = 1 };
	for (int keeps = 0; keeps < 2; keeps++) {
		struct world w;
		struct visitor x = { 0 };
		world_open(&w, &conf_ab);
		assert_int_equal(visitor_login(&x, &w.auth, "crypt", "secret", ""), AUTH_LATER);
		configure(&w.auth, keeps ? &conf_ab : &without);
		jobs_run_all(&w.io);
		assert_int_equal(x.verdict, keeps ? AUTH_PASS : AUTH_DENIED);
		if (keeps) assert_ptr_equal(x.session.policy, w.auth.policy);
		auth_session_close(&x.session);
		auth_deinit(&w.auth);
	}
}

static bool count_deliver(struct sink *k, struct sub *s, const struct msg *m)
{
	(void)k;
	(void)s;
	(void)m;
	return true;
}

/* Accounts do not receive each other's messages. */
static void isolation(void **state)
{
	(void)state;
	static const struct sink_ops ops = { .deliver = count_deliver };
	struct world w;
	world_open(&w, &conf_ab);
	struct sink sink = { &ops };
	struct sub sub = { .sink = &sink };
	struct msg m = { .subject = SLICE("a") };
	assert_int_equal(
		router_subscribe(&auth_account(&w.auth, SLICE("A"))->router, &sub, SLICE(">"), SLICE_NULL), OK);
	assert_int_equal(router_publish(&auth_account(&w.auth, SLICE("A"))->router, &m), 1);
	assert_int_equal(router_publish(&auth_account(&w.auth, SLICE("B"))->router, &m), 0);
	assert_int_equal(router_publish(&w.auth.global->router, &m), 0);
	assert_int_equal(router_publish(&w.auth.system->router, &m), 0);
	router_unsubscribe(&sub);
	auth_deinit(&w.auth);
}

/* ---- users of certificates ---- */

#define DEVICE "CN=device"
enum {
	MAPS_NATS = 1,
	MAPS_WEBSOCKET = 2,
	MAPS_MQTT = 4,
	MAPS_LEAF = 8,
	MQTT_HAS_GUEST = 16,
	HAS_CALLOUT = 32,
	WEBSOCKET_HAS_USER = 64
};

static struct auth_conf conf_of_ports(unsigned ports)
{
	static const struct auth_user_conf users[] = { { .user = SLICE(DEVICE) }, { .user = SLICE("guest") },
		{ .user = SLICE("ann"), .password = SLICE("pw") } };
	static const struct slice service[] = { SLICE(DEVICE) };
	struct auth_conf c = { .users = users,
		.user_count = COUNT_OF(users),
		.has_memphis_logins = true,
		.has_certificate_users = ports & (MAPS_NATS | MAPS_WEBSOCKET | MAPS_MQTT | MAPS_LEAF),
		.maps_certificates = ports & MAPS_NATS,
		.websocket.maps_certificates = ports & MAPS_WEBSOCKET,
		.mqtt.maps_certificates = ports & MAPS_MQTT };
	if (ports & MQTT_HAS_GUEST) c.mqtt.no_auth_user = SLICE("guest");
	if (ports & WEBSOCKET_HAS_USER) {
		c.websocket.user = SLICE("page");
		c.websocket.password = SLICE("pw");
	}
	if (ports & HAS_CALLOUT)
		c.callout = (struct auth_callout_conf) {
			.issuer = SLICE("issuer"), .account = AUTH_ACCOUNT_GLOBAL, .users = service, .user_count = 1
		};
	return c;
}

static void configure_ports(struct auth *a, unsigned ports)
{
	const struct auth_conf c = conf_of_ports(ports);
	configure(a, &c);
}

static const struct port_case {
	unsigned ports;
	enum auth_connection_type type;
	const char *user, *pass, *certificate;
	bool passes;
} port_cases[] = {
	{ 0, AUTH_CONNECTION_STANDARD, DEVICE, "", NULL, true },
	{ 0, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, true },
	{ MAPS_MQTT, AUTH_CONNECTION_MQTT, DEVICE, "", DEVICE, true },
	{ MAPS_MQTT, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_STANDARD, DEVICE, "", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_STANDARD, DEVICE "$1", "", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_STANDARD, DEVICE, "guess", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_STANDARD, DEVICE, "", DEVICE, false }, /* may be of another authority */
	{ MAPS_MQTT, AUTH_CONNECTION_STANDARD, "ann", "pw", NULL, true },
	{ MAPS_MQTT, AUTH_CONNECTION_WEBSOCKET, DEVICE, "", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_LEAFNODE, DEVICE, "", NULL, false },
	{ MAPS_MQTT, AUTH_CONNECTION_LEAFNODE_WS, DEVICE, "", DEVICE, false },
	{ MAPS_MQTT | HAS_CALLOUT, AUTH_CONNECTION_MQTT, DEVICE, "", DEVICE, true },
	{ MAPS_MQTT | HAS_CALLOUT, AUTH_CONNECTION_STANDARD, DEVICE, "", NULL, false },
	{ MAPS_NATS, AUTH_CONNECTION_STANDARD, DEVICE, "", DEVICE, true },
	{ MAPS_NATS, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, false },
	{ MAPS_NATS, AUTH_CONNECTION_MQTT_WS, DEVICE, "", NULL, false },
	{ MAPS_NATS, AUTH_CONNECTION_WEBSOCKET, DEVICE, "", NULL, false },
	{ MAPS_NATS | MAPS_MQTT, AUTH_CONNECTION_MQTT_WS, DEVICE, "", "CN=other", false },
	{ MAPS_NATS | MQTT_HAS_GUEST, AUTH_CONNECTION_MQTT, "", "", NULL, true },
	{ MAPS_NATS | MQTT_HAS_GUEST, AUTH_CONNECTION_MQTT, "guest", "", NULL, true },
	{ MAPS_NATS | MQTT_HAS_GUEST, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, false },
	{ MAPS_NATS | MQTT_HAS_GUEST, AUTH_CONNECTION_WEBSOCKET, "guest", "", NULL, false },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_WEBSOCKET, DEVICE, "", DEVICE, true },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_STANDARD, DEVICE, "", DEVICE, false },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, false },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_LEAFNODE_WS, DEVICE, "", DEVICE, true },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_LEAFNODE_WS, DEVICE, "", "CN=other", false },
	{ MAPS_WEBSOCKET | MQTT_HAS_GUEST, AUTH_CONNECTION_MQTT_WS, DEVICE, "", DEVICE, true },
	{ MAPS_WEBSOCKET | MQTT_HAS_GUEST, AUTH_CONNECTION_MQTT_WS, DEVICE, "", "CN=other", false },
	{ MAPS_WEBSOCKET, AUTH_CONNECTION_LEAFNODE_WS, "", "", DEVICE, true },
	{ MAPS_NATS, AUTH_CONNECTION_LEAFNODE, "", "", DEVICE, false }, /* of the leaf port's authority */
	{ MAPS_NATS, AUTH_CONNECTION_LEAFNODE_WS, "", "", DEVICE, false },
	{ MAPS_NATS, AUTH_CONNECTION_LEAFNODE, "ann", "pw", "CN=other", true },
	{ MAPS_NATS | MAPS_MQTT, AUTH_CONNECTION_MQTT_WS, "ann", "pw", "CN=other", false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_WEBSOCKET, "page", "pw", NULL, true },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_WEBSOCKET, "page$1", "pw", NULL, true },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_WEBSOCKET, "ann", "pw", NULL, false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_STANDARD, "page", "pw", NULL, false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_MQTT, "page", "pw", NULL, false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_MQTT_WS, "page", "pw", NULL, true },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_MQTT_WS, "ann", "pw", NULL, false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_LEAFNODE_WS, "page", "pw", NULL, false },
	{ WEBSOCKET_HAS_USER, AUTH_CONNECTION_LEAFNODE_WS, "ann", "pw", NULL, true },
	{ MAPS_LEAF, AUTH_CONNECTION_STANDARD, DEVICE, "", NULL, false },
	{ MAPS_LEAF, AUTH_CONNECTION_MQTT, DEVICE, "", NULL, false },
};

static struct auth_credentials credentials_of_case(const struct port_case *c)
{
	return (struct auth_credentials) { .user = slice_of_str(c->user),
		.pass = slice_of_str(c->pass),
		.certificate = c->certificate ? slice_of(c->certificate, strlen(c->certificate) + 1) : SLICE_NULL,
		.connection_type = c->type };
}

static void a_user_without_a_secret_needs_its_certificate_at_every_port(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(port_cases); i++) {
		const struct auth_conf conf = conf_of_ports(port_cases[i].ports);
		const struct auth_credentials who = credentials_of_case(&port_cases[i]);
		struct world w;
		struct visitor x = { 0 };
		world_open(&w, &conf);
		if (auth_login(&w.auth, &x.login, &who, &x.session) != (port_cases[i].passes ? AUTH_PASS : AUTH_DENIED))
			fail_msg("case %zu", i);
		auth_session_close(&x.session);
		auth_deinit(&w.auth);
	}
}

/* The first configuration has no users, or has them without a map. */
static void a_reload_that_adds_a_map_decides_like_a_login(void **state)
{
	(void)state;
	for (size_t i = 0; i < 2 * COUNT_OF(port_cases); i++) {
		const struct port_case *c = &port_cases[i / 2];
		const struct auth_conf first = i % 2 ? conf_of_ports(c->ports & (MQTT_HAS_GUEST | WEBSOCKET_HAS_USER))
						     : (struct auth_conf) { 0 };
		const struct auth_credentials who = credentials_of_case(c);
		struct world w;
		struct visitor x = { 0 };
		world_open(&w, &first);
		/* Without a map, a certificate alone opens no session that could be renewed. */
		bool had_no_way_in = auth_login(&w.auth, &x.login, &who, &x.session) != AUTH_PASS && !*c->user;
		configure_ports(&w.auth, c->ports);
		if (auth_session_renew(&w.auth, &x.session, &who) != (c->passes && !had_no_way_in))
			fail_msg("case %zu, first %zu", i / 2, i % 2);
		auth_session_close(&x.session);
		auth_deinit(&w.auth);
	}
}

static void a_map_ends_tokens_and_copies_without_a_certificate_but_no_stored_work(void **state)
{
	(void)state;
	const struct auth_credentials by_name = { .user = SLICE(DEVICE) };
	const struct auth_credentials by_certificate = { .certificate = SLICE(DEVICE "\0"),
		.connection_type = AUTH_CONNECTION_MQTT };
	struct auth_session of_name, of_token, of_certificate, of_work;
	struct visitor x = { 0 };
	struct world w;
	world_open(&w, &(struct auth_conf) { 0 });
	configure_ports(&w.auth, 0);
	assert_int_equal(auth_login(&w.auth, &x.login, &by_name, &x.session), AUTH_PASS);
	auth_session_copy(&of_name, &x.session);
	auth_session_close(&x.session);
	assert_int_equal(auth_session_resume(&w.auth, AUTH_BY_NAME, SLICE(DEVICE), &of_token), AUTH_PASS);

	configure_ports(&w.auth, MAPS_MQTT);
	assert_false(auth_session_renew_copy(&of_name));
	assert_false(auth_session_renew_copy(&of_token));
	auth_session_release(&of_name);
	auth_session_release(&of_token);
	assert_int_equal(auth_session_resume(&w.auth, AUTH_BY_NAME, SLICE(DEVICE), &of_token), AUTH_DENIED);
	assert_int_equal(auth_login(&w.auth, &x.login, &by_certificate, &x.session), AUTH_PASS);
	auth_session_copy(&of_certificate, &x.session);
	auth_session_close(&x.session);
	assert_true(auth_session_of_user(&of_work, w.auth.global, SLICE(DEVICE)));

	configure_ports(&w.auth, MAPS_MQTT);
	assert_true(auth_session_renew_copy(&of_certificate));
	assert_true(auth_session_renew_copy(&of_work));
	auth_session_release(&of_certificate);
	auth_session_release(&of_work);
	auth_deinit(&w.auth);
}

/* At MQTT the certificate names nobody, so the password is checked against the decoy, which is this user's hash. */
static void a_cached_result_counts_only_where_its_user_does(void **state)
{
	(void)state;
	struct auth_conf conf = conf_ab;
	conf.mqtt.maps_certificates = true;
	for (size_t first = 0; first < 2; first++) {
		struct world w;
		world_open(&w, &conf);
		for (size_t i = first; i < first + 4; i++) {
			const struct auth_credentials who = { .user = SLICE("crypt"),
				.pass = SLICE("secret"),
				.certificate = SLICE("CN=other\0"),
				.connection_type = i % 2 ? AUTH_CONNECTION_MQTT : AUTH_CONNECTION_STANDARD };
			struct visitor x = { .login.done = visitor_done };
			x.verdict = auth_login(&w.auth, &x.login, &who, &x.session);
			jobs_run_all(&w.io);
			assert_int_equal(x.verdict, i % 2 ? AUTH_DENIED : AUTH_PASS);
			auth_session_close(&x.session);
		}
		auth_deinit(&w.auth);
	}
}

static void a_single_user_needs_no_certificate(void **state)
{
	(void)state;
	struct world w;
	struct visitor x = { 0 };
	world_open(&w, &(struct auth_conf) { .user = SLICE("me"), .has_certificate_users = true });
	assert_int_equal(visitor_login(&x, &w.auth, "me", "", ""), AUTH_PASS);
	auth_session_close(&x.session);
	auth_deinit(&w.auth);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(credentials_decide_the_login),
		cmocka_unit_test(full_account),
		cmocka_unit_test(the_newest_goes_first),
		cmocka_unit_test(excess_logins_are_given_up),
		cmocka_unit_test(sessions_move_to_the_new_policy),
		cmocka_unit_test(reload_during_check),
		cmocka_unit_test(isolation),
		cmocka_unit_test(a_user_without_a_secret_needs_its_certificate_at_every_port),
		cmocka_unit_test(a_reload_that_adds_a_map_decides_like_a_login),
		cmocka_unit_test(a_map_ends_tokens_and_copies_without_a_certificate_but_no_stored_work),
		cmocka_unit_test(a_cached_result_counts_only_where_its_user_does),
		cmocka_unit_test(a_single_user_needs_no_certificate),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
