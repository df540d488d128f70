/* SPDX-License-Identifier: Apache-2.0 */
/* Password checks take turns by account, are not repeated, and slow down guesses. */
#include "checks.h"
#include "jobs.h"
#include "thebes/throttle.h"

#include <stdio.h>

#define HASH "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"       /* of "secret", cost 4 */
#define OTHER_HASH "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrX" /* of nothing known */

enum { VISITORS_MAX = AUTH_WAITING_MAX + 16 };

struct visitor {
	struct auth_login login;
	struct auth_session session;
	enum auth_verdict verdict;
};
struct world {
	struct io io;
	struct auth auth;
	size_t count;
	struct visitor visitors[VISITORS_MAX];
};

static void visitor_done(struct auth_login *l, enum auth_verdict v)
{
	struct visitor *x = CONTAINER_OF(l, struct visitor, login);
	assert_int_equal(x->verdict, AUTH_LATER);
	x->verdict = v;
}

static void world_configure(struct world *w, struct slice hash_of_ann)
{
	static const struct auth_account_conf accounts[] = {
		{ .name = SLICE("calm"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
		{ .name = SLICE("loud"), .max_connections = -1, .max_subscriptions = -1, .max_payload = -1 },
	};
	const struct auth_user_conf users[] = {
		{ .user = SLICE("ann"), .password = hash_of_ann, .account = SLICE("calm") },
		{ .user = SLICE("device"), .password = SLICE(HASH), .account = SLICE("loud") },
	};
	const struct auth_conf conf = { .users = users, .user_count = 2, .accounts = accounts, .account_count = 2 };
	struct buf why = { 0 };
	assert_int_equal(auth_configure(&w->auth, &conf, &why), OK);
}

static int setup(void **state)
{
	struct world *w = *state = NEW(struct world);
	list_init(&w->io.jobs);
	auth_init(&w->auth, &w->io, 5);
	world_configure(w, SLICE(HASH));
	return 0;
}

static int teardown(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < w->count; i++) {
		auth_login_cancel(&w->visitors[i].login);
		auth_session_close(&w->visitors[i].session);
	}
	jobs_run_all(&w->io);
	assert_null(w->io.timer);
	auth_deinit(&w->auth);
	mem_free(w);
	return 0;
}

static struct visitor *visit(struct world *w, const char *user, const char *password, size_t address)
{
	struct visitor *x = &w->visitors[w->count++];
	struct io_addr peer = { 0 };
	assert_true(w->count <= VISITORS_MAX);
	(void)snprintf(peer.host, sizeof peer.host, "10.0.%zu.%zu", address / 256, address % 256);
	const struct auth_credentials c = { .user = slice_of_str(user), .pass = slice_of_str(password), .peer = &peer };
	x->login.done = visitor_done;
	x->verdict = auth_login(&w->auth, &x->login, &c, &x->session);
	return x;
}

/* Presents a password that nobody has presented before. */
static struct visitor *guess(struct world *w, const char *user, size_t address)
{
	char password[32];
	(void)snprintf(password, sizeof password, "guess %zu", w->count);
	return visit(w, user, password, address);
}

/* Each login has its own password and address. */
static void flood(struct world *w, const char *user, size_t count)
{
	for (size_t i = 0; i < count; i++) assert_int_equal(guess(w, user, w->count + 1)->verdict, AUTH_LATER);
}

static size_t jobs_until_decided(struct world *w, const struct visitor *x)
{
	size_t count = 0;
	for (; x->verdict == AUTH_LATER; count++) assert_true(jobs_run_one(&w->io));
	return count;
}

static void accounts_and_unknown_names_take_turns(void **state)
{
	struct world *w = *state;
	flood(w, "device", 20);
	flood(w, "nobody", 20);
	const struct visitor *ann = visit(w, "ann", "secret", 0);
	flood(w, "device", 20);
	flood(w, "somebody", 20);
	assert_int_equal(jobs_until_decided(w, ann), AUTH_JOBS_MAX + 3);
	assert_int_equal(ann->verdict, AUTH_PASS);
}

static void the_account_with_the_most_gives_way(void **state)
{
	struct world *w = *state;
	flood(w, "device", AUTH_JOBS_MAX);
	const struct visitor *ann = visit(w, "ann", "secret", 0);
	flood(w, "device", AUTH_WAITING_MAX + 1);
	assert_int_equal(ann[1].verdict, AUTH_GIVEN_UP);
	assert_int_equal(ann[2].verdict, AUTH_GIVEN_UP);
	assert_int_equal(ann[3].verdict, AUTH_LATER);
	(void)jobs_until_decided(w, ann);
	assert_int_equal(ann->verdict, AUTH_PASS);
}

static void a_password_is_hashed_once_until_it_changes(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 50; i++) (void)visit(w, "ann", "secret", 0);
	jobs_run_all(&w->io);
	assert_int_equal(visit(w, "ann", "secret", 7)->verdict, AUTH_PASS);
	for (size_t i = 0; i < w->count; i++) assert_int_equal(w->visitors[i].verdict, AUTH_PASS);
	assert_int_equal(w->io.submitted, AUTH_JOBS_MAX);

	const struct visitor *other_user = visit(w, "nobody", "secret", 0);
	world_configure(w, SLICE(OTHER_HASH));
	const struct visitor *too_late = visit(w, "ann", "secret", 0);
	jobs_run_all(&w->io);
	assert_int_equal(other_user->verdict, AUTH_DENIED);
	assert_int_equal(too_late->verdict, AUTH_DENIED);
	assert_int_equal(visit(w, "nobody", "secret", 0)->verdict, AUTH_DENIED);
}

static void an_old_password_does_not_slow_the_new_one_at_its_address(void **state)
{
	struct world *w = *state;
	for (size_t i = 0; i < 100; i++) (void)visit(w, "device", "old", 0);
	jobs_run_all(&w->io);
	for (size_t i = 0; i < 100; i++) assert_int_equal(visit(w, "device", "old", 0)->verdict, AUTH_DENIED);
	assert_int_equal(jobs_until_decided(w, visit(w, "device", "secret", 0)), 1);
	assert_int_equal(w->visitors[w->count - 1].verdict, AUTH_PASS);
	assert_int_equal(w->io.submitted, AUTH_JOBS_MAX + 1);
}

static void guesses_are_slowed_even_if_they_hang_up(void **state)
{
	struct world *w = *state;
	(void)jobs_until_decided(w, visit(w, "ann", "secret", 0));
	for (size_t i = 0; i < THROTTLE_FREE_FAILURES; i++) auth_login_cancel(&guess(w, "ann", 0)->login);
	jobs_run_all(&w->io);
	const size_t submitted = w->io.submitted;
	const struct visitor *wrong = guess(w, "ann", 0), *right = visit(w, "ann", "secret", 0);
	assert_int_equal(right->verdict, AUTH_LATER);
	assert_int_equal(visit(w, "ann", "secret", 1)->verdict, AUTH_PASS);
	while (right->verdict == AUTH_LATER) {
		assert_int_equal(w->io.submitted, submitted);
		timer_run(&w->io);
	}
	assert_int_equal(right->verdict, AUTH_PASS);
	assert_int_equal(w->io.now_ns, THROTTLE_INTERVAL_NS);
	jobs_run_all(&w->io);
	assert_int_equal(wrong->verdict, AUTH_DENIED);
}

static void slowed_logins_do_not_wait_for_ever(void **state)
{
	struct world *w = *state;
	size_t given_up_count = 0;
	for (size_t i = 0; i < THROTTLE_FREE_FAILURES + 25; i++) (void)guess(w, "nobody", 0);
	while (w->io.timer) timer_run(&w->io);
	jobs_run_all(&w->io);
	for (size_t i = 0; i < w->count; i++) given_up_count += w->visitors[i].verdict == AUTH_GIVEN_UP;
	assert_int_equal(w->io.submitted, THROTTLE_FREE_FAILURES + 5);
	assert_int_equal(given_up_count, 20);
}

static void a_flood_of_unknown_names_does_not_show_which_name_exists(void **state)
{
	struct world *w = *state;
	flood(w, "nobody", AUTH_JOBS_MAX);
	const struct visitor *known = guess(w, "ann", 0);
	flood(w, "nobody", 20);
	assert_in_range(jobs_until_decided(w, known), 20, 20 + AUTH_JOBS_MAX + 1);
	assert_int_equal(known->verdict, AUTH_DENIED);
}

static void wrong_passwords_do_not_displace_right_ones(void **state)
{
	struct world *w = *state;
	struct password_cache cache;
	uint8_t digest[PASSWORD_DIGEST_BYTES] = { 0 };
	password_cache_init(&cache, &w->io, 1);
	for (uint32_t i = 0; i < PASSWORDS_CACHED_MAX + 2; i++) {
		le32_put(digest, i);
		password_cache_put(&cache, digest, i ? PASSWORD_WRONG : PASSWORD_RIGHT);
	}
	const enum password_state expected[] = { PASSWORD_RIGHT, PASSWORD_NEW, PASSWORD_WRONG };
	for (uint32_t i = 0; i < COUNT_OF(expected); i++) {
		le32_put(digest, i);
		assert_int_equal(password_cache_get(&cache, digest), expected[i]);
	}
	password_cache_deinit(&cache);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(accounts_and_unknown_names_take_turns, setup, teardown),
		cmocka_unit_test_setup_teardown(the_account_with_the_most_gives_way, setup, teardown),
		cmocka_unit_test_setup_teardown(a_password_is_hashed_once_until_it_changes, setup, teardown),
		cmocka_unit_test_setup_teardown(
			an_old_password_does_not_slow_the_new_one_at_its_address, setup, teardown),
		cmocka_unit_test_setup_teardown(guesses_are_slowed_even_if_they_hang_up, setup, teardown),
		cmocka_unit_test_setup_teardown(slowed_logins_do_not_wait_for_ever, setup, teardown),
		cmocka_unit_test_setup_teardown(
			a_flood_of_unknown_names_does_not_show_which_name_exists, setup, teardown),
		cmocka_unit_test_setup_teardown(wrong_passwords_do_not_displace_right_ones, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
