/* SPDX-License-Identifier: Apache-2.0 */
/* bcrypt is slow by design, so it runs on a worker with copies of its input, a few checks at a time. The newest waiting
 * login is next: clients give up after some seconds and try again, so in the order of arrival, after a restart, each
 * client would be gone before its turn. When too many wait, the oldest is given up, which limits memory during a flood
 * of logins. */
#include "checks.h"

void check_free(struct auth_check *c)
{
	policy_unref(c->policy);
	explicit_bzero(c->text, c->text_bytes);
	mem_free(c);
}

static void check_run(struct io_job *j)
{
	struct auth_check *c = CONTAINER_OF(j, struct auth_check, job);
	c->matches = secret_matches_bcrypt(c->given, c->hash);
}

static enum auth_verdict check_verdict(struct auth_check *c)
{
	struct auth_session *s = c->login->session;
	if (!c->matches || (c->how == AUTH_BY_NAME && !c->user)) return AUTH_DENIED;
	enum auth_verdict v = session_open(c->auth, c->policy, c->user, c->how, c->login);
	if (v == AUTH_PASS) s->is_password_empty = c->given.n == 0;
	/* The configuration or the stored user may have changed during the check. */
	static const struct auth_credentials nobody;
	if (v != AUTH_PASS || auth_session_renew(c->auth, s, &nobody)) return v;
	auth_session_close(s);
	return AUTH_DENIED;
}

static void checks_start(struct auth *a);

static void check_done(struct io_job *j)
{
	struct auth_check *c = CONTAINER_OF(j, struct auth_check, job);
	struct auth_login *l = c->login;
	c->auth->running_count--;
	checks_start(c->auth);
	enum auth_verdict v = l ? check_verdict(c) : AUTH_DENIED;
	if (l) l->check = NULL;
	check_free(c);
	if (l) l->done(l, v);
}

static void checks_start(struct auth *a)
{
	while (a->running_count < AUTH_JOBS_MAX && a->waiting_count > 0) {
		struct auth_check *c = CONTAINER_OF(list_pop_front(&a->waiting), struct auth_check, link);
		a->waiting_count--;
		a->running_count++;
		c->job = (struct io_job) { .run = check_run, .done = check_done };
		io_job_submit(a->io, IO_LANE_CPU, &c->job);
	}
}

static void checks_drop_oldest(struct auth *a)
{
	if (a->waiting_count < AUTH_WAITING_MAX) return;
	struct auth_login *oldest = CONTAINER_OF(a->waiting.prev, struct auth_check, link)->login;
	auth_login_cancel(oldest);
	oldest->done(oldest, AUTH_GIVEN_UP);
}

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

enum auth_verdict check_submit(struct auth_check *c)
{
	struct auth *a = c->auth;
	checks_drop_oldest(a);
	list_push_front(&a->waiting, &c->link);
	a->waiting_count++;
	checks_start(a);
	return AUTH_LATER;
}

void auth_login_cancel(struct auth_login *l)
{
	struct auth_check *c = l->check;
	if (l->wait) wait_free(l->wait);
	if (!c) return;
	l->check = NULL;
	c->login = NULL;
	if (!list_is_linked(&c->link)) return; /* on a worker: check_done frees it */
	list_remove(&c->link);
	if (!c->held_until_ns)
		c->auth->waiting_count--;
	else if (--c->auth->stored.held_count == 0)
		io_timer_stop(c->auth->io, &c->auth->stored.timer);
	check_free(c);
}
