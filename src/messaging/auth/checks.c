/* SPDX-License-Identifier: Apache-2.0 */
/* bcrypt is slow by design, so it runs on a worker with copies of its input, a few checks at a time.
 *
 *   login ─> throttle ─> cache ─no result─> queue of the account ─> worker ─> cache ─> verdict
 *              │   ^                        (unknown names share one)
 *              v   │
 *              slowed
 *
 * The queues take turns, and in each the newest login is next (lifo.h). When too many wait, the oldest login of the longest
 * queue is given up.
 *
 * The cache answers at once, so a guesser need not wait for a check to learn that it has missed. Therefore a password
 * counts as a failure when it is first presented, until it proves right, and a slowed login does not reach the cache. A
 * repeated password is no guess and does not count: devices with an old one slow nobody at their address. */
#include "checks.h"

#include "thebes/throttle.h"

#define SLOWED_POLL_NS MILLIS(50)
enum { SLOWED_WAIT_S_MAX = 10 };

struct auth_checks {
	struct auth *auth;  /* borrowed */
	struct lifo queued; /* of auth_check.entry, by account; NULL is the key of unknown names */
	struct lifo slowed; /* one queue, with the key NULL */
	struct io_timer slowed_timer;
	size_t running_count;
	uint64_t arrival_count;
	bool is_serving; /* checks_serve is on the stack */
	struct throttle throttle;
	struct password_cache cache;
};

/* ---- queues ---- */

static struct auth_check *check_at(struct lifo_entry *entry) { return CONTAINER_OF(entry, struct auth_check, entry); }

static bool check_has_unknown_name(const struct auth_check *c) { return c->how == AUTH_BY_NAME && !c->user; }

static const struct account *check_account(const struct auth_check *c)
{
	if (check_has_unknown_name(c)) return NULL;
	return c->user ? c->user->account : c->auth->global;
}

static void check_slow_down(struct auth_check *c)
{
	struct auth_checks *all = c->auth->checks;
	lifo_add(&all->slowed, &c->entry, NULL);
	if (all->slowed.count == 1) io_timer_start(c->auth->io, &all->slowed_timer, SLOWED_POLL_NS);
}

static void check_dequeue(struct auth_check *c)
{
	struct auth_checks *all = c->auth->checks;
	lifo_remove(&c->entry);
	if (all->slowed.count == 0) io_timer_stop(c->auth->io, &all->slowed_timer);
}

static size_t checks_waiting_count(const struct auth_checks *all) { return all->queued.count + all->slowed.count; }

/* ---- one check ---- */

struct auth_check *check_new(struct auth *a, struct auth_login *l, struct slice given, struct slice hash)
{
	size_t text_bytes = given.n + hash.n;
	struct auth_check *c = mem_zalloc(sizeof *c + text_bytes);
	c->auth = a;
	c->login = l;
	c->text_bytes = text_bytes;
	if (given.n) memcpy(c->text, given.p, given.n);
	memcpy(c->text + given.n, hash.p, hash.n);
	c->given = slice_of(c->text, given.n);
	c->hash = slice_of(c->text + given.n, hash.n);
	l->check = c;
	return c;
}

void check_free(struct auth_check *c)
{
	policy_unref(c->policy);
	explicit_bzero(c->text, c->text_bytes);
	mem_free(c);
}

static enum auth_verdict check_open_session(struct auth_check *c)
{
	struct auth_session *s = c->login->session;
	enum auth_verdict v = session_open(c->auth, c->policy, c->user, c->how, c->login);
	if (v == AUTH_PASS) s->is_password_empty = c->given.n == 0;
	/* The configuration or the stored user may have changed during the check. */
	static const struct auth_credentials nobody;
	if (v != AUTH_PASS || auth_session_renew(c->auth, s, &nobody)) return v;
	auth_session_close(s);
	return AUTH_DENIED;
}

/* Frees a check that is in no queue, and returns the verdict of its login. */
static enum auth_verdict check_decide(struct auth_check *c, enum password_state state)
{
	const bool is_right = state == PASSWORD_RIGHT;
	if (is_right && c->is_counted) throttle_forgive(&c->auth->checks->throttle, c->throttle_key);
	const enum auth_verdict v = is_right && c->login ? check_open_session(c) : AUTH_DENIED;
	if (c->login) c->login->check = NULL;
	check_free(c);
	return v;
}

static void check_finish(struct auth_check *c, enum password_state state)
{
	struct auth_login *l = c->login;
	const enum auth_verdict v = check_decide(c, state);
	if (l) l->done(l, v);
}

static void check_finish_hashed(struct auth_check *c)
{
	const enum password_state state = c->matches ? PASSWORD_RIGHT : PASSWORD_WRONG;
	password_cache_put(&c->auth->checks->cache, c->digest, state);
	check_finish(c, state);
}

static void check_give_up(struct auth_check *c)
{
	struct auth_login *l = c->login;
	auth_login_cancel(l);
	l->done(l, AUTH_GIVEN_UP);
}

/* ---- the workers ---- */

static bool password_is_decided(enum password_state state)
{
	return state == PASSWORD_RIGHT || state == PASSWORD_WRONG;
}

static void checks_serve(struct auth_checks *all);

static void check_run(struct io_job *j)
{
	struct auth_check *c = CONTAINER_OF(j, struct auth_check, job);
	c->matches = secret_matches_bcrypt(c->given, c->hash) && !check_has_unknown_name(c);
}

/* A denial waits for the place that its login would have had with an unknown name. Otherwise, during a flood of such names,
 * a quick denial would show that a user exists. */
static void check_done(struct io_job *j)
{
	struct auth_check *c = CONTAINER_OF(j, struct auth_check, job);
	struct auth_checks *all = c->auth->checks;
	const struct lifo_entry *newest = lifo_newest(&all->queued, NULL);
	c->is_hashed = true;
	if (c->matches || check_has_unknown_name(c) || !newest || newest->number < c->entry.number)
		check_finish_hashed(c);
	else if (c->login)
		lifo_add(&all->queued, &c->entry, NULL);
	else
		check_free(c);
	all->running_count--;
	checks_serve(all);
}

/* Afterwards all workers are busy, or only slowed checks wait. A check that needs no worker uses up no turn. */
static void checks_serve(struct auth_checks *all)
{
	if (all->is_serving) return;
	all->is_serving = true;
	while (all->running_count < AUTH_JOBS_MAX && all->queued.count) {
		struct auth_check *c = check_at(lifo_next(&all->queued));
		const enum password_state state = password_cache_get(&all->cache, c->digest);
		if (c->is_hashed || password_is_decided(state))
			lifo_remove(&c->entry);
		else
			(void)lifo_take(&all->queued);
		if (c->is_hashed) {
			check_finish_hashed(c);
		} else if (password_is_decided(state)) {
			check_finish(c, state);
		} else {
			all->running_count++;
			c->job = (struct io_job) { .run = check_run, .done = check_done };
			io_job_submit(all->auth->io, IO_POOL_CPU, &c->job);
		}
	}
	all->is_serving = false;
}

/* ---- admission ---- */

static void checks_make_room(struct auth_checks *all)
{
	if (checks_waiting_count(all) < AUTH_WAITING_MAX) return;
	size_t count;
	struct lifo_entry *oldest = lifo_oldest_of_longest(&all->queued, &count);
	if (count <= all->slowed.count) oldest = lifo_oldest_of_longest(&all->slowed, &count);
	check_give_up(check_at(oldest));
}

static bool check_is_slowed(const struct auth_check *c)
{
	return throttle_refuses(&c->auth->checks->throttle, c->throttle_key, io_now_ns(c->auth->io));
}

/* For a check that is not slowed. Returns AUTH_LATER if it is queued; checks_serve must follow. Otherwise it is freed. */
static enum auth_verdict check_admit(struct auth_check *c)
{
	struct auth_checks *all = c->auth->checks;
	const enum password_state state = password_cache_get(&all->cache, c->digest);
	if (password_is_decided(state)) return check_decide(c, state);
	if (state == PASSWORD_NEW) {
		password_cache_put(&all->cache, c->digest, PASSWORD_TRIED);
		throttle_count_failure(&all->throttle, c->throttle_key, io_now_ns(c->auth->io));
		c->is_counted = c->login->is_counted = true;
	}
	lifo_add(&all->queued, &c->entry, check_account(c));
	return AUTH_LATER;
}

/* Returns the newest slowed check that need not wait any longer, or NULL. */
static struct auth_check *checks_find_due(struct auth_checks *all)
{
	const uint64_t now_ns = io_now_ns(all->auth->io);
	for (struct lifo_entry *at = lifo_newest(&all->slowed, NULL); at; at = lifo_older(at)) {
		struct auth_check *c = check_at(at);
		if (!check_is_slowed(c) || now_ns - c->arrived_ns >= SECONDS(SLOWED_WAIT_S_MAX)) return c;
	}
	return NULL;
}

/* Each search begins anew, because the `done` of one login may cancel another. */
static void checks_on_slowed_timer(struct io_timer *t)
{
	struct auth_checks *all = CONTAINER_OF(t, struct auth_checks, slowed_timer);
	for (struct auth_check *c; (c = checks_find_due(all)) != NULL;) {
		struct auth_login *l = c->login;
		if (check_is_slowed(c)) {
			check_give_up(c);
			continue;
		}
		check_dequeue(c);
		const enum auth_verdict v = check_admit(c);
		if (v == AUTH_LATER)
			checks_serve(all);
		else
			l->done(l, v);
	}
	if (all->slowed.count) io_timer_start(all->auth->io, t, SLOWED_POLL_NS);
}

enum auth_verdict check_submit(struct auth_check *c, struct slice name)
{
	struct auth_checks *all = c->auth->checks;
	if (c->how != AUTH_BY_NAME) name = SLICE_NULL;
	c->entry.number = ++all->arrival_count;
	c->arrived_ns = io_now_ns(c->auth->io);
	c->throttle_key = throttle_key_at(c->login->address_key, stored_user_name(c->user ? c->user->name : name));
	/* The decoy is the hash of a user, whose name may be unknown only at this port. The two must not share a result. */
	password_cache_digest(&all->cache, name, c->given, check_has_unknown_name(c) ? SLICE_NULL : c->hash, c->digest);
	const bool is_slowed = check_is_slowed(c);
	if (is_slowed || !password_is_decided(password_cache_get(&all->cache, c->digest))) checks_make_room(all);
	if (is_slowed) check_slow_down(c);
	const enum auth_verdict v = is_slowed ? AUTH_LATER : check_admit(c);
	checks_serve(all);
	return v;
}

void auth_login_cancel(struct auth_login *l)
{
	struct auth_check *c = l->check;
	if (l->wait) wait_free(l->wait);
	if (!c) return;
	l->check = NULL;
	c->login = NULL;
	if (!lifo_is_waiting(&c->entry) && !list_is_linked(&c->link)) return; /* on a worker: check_done frees it */
	if (lifo_is_waiting(&c->entry)) {
		check_dequeue(c);
	} else {
		list_remove(&c->link);
		if (--c->auth->stored.held_count == 0) io_timer_stop(c->auth->io, &c->auth->stored.timer);
	}
	check_free(c);
}

/* ---- life ---- */

struct auth_checks *checks_new(struct auth *a)
{
	struct auth_checks *all = NEW(struct auth_checks);
	*all = (struct auth_checks) {
		.auth = a, .slowed_timer.fire = checks_on_slowed_timer, .throttle.seed = a->seed
	};
	lifo_init(&all->queued);
	lifo_init(&all->slowed);
	password_cache_init(&all->cache, a->io, a->seed);
	return all;
}

void checks_free(struct auth_checks *all)
{
	ASSERT(checks_waiting_count(all) == 0 && all->running_count == 0);
	throttle_deinit(&all->throttle);
	password_cache_deinit(&all->cache);
	mem_free(all);
}

bool checks_are_running(const struct auth_checks *all) { return all->running_count > 0; }

void checks_note_peer(struct auth_checks *all, struct auth_login *l, const struct io_addr *peer)
{
	l->address_key = throttle_address_key(&all->throttle, peer ? slice_of_str(peer->host) : SLICE_NULL);
	l->is_counted = false;
}

struct throttle *auth_throttle(const struct auth *a) { return &a->checks->throttle; }
