/* SPDX-License-Identifier: Apache-2.0 */
/* waits — logins by JWT that wait: for the resolver, the file of a time zone, a provider's keys, or the authorization service. Each
 * has a copy of its credentials and a timer, from which it is decided again. */
#include "auth_internal.h"

#define HOLD_NS SECONDS(2)
enum { ANSWER_BYTES_MAX = 2 * JWT_USER_BYTES_MAX };

struct auth_wait {
	struct list link;         /* in auth.trust.waits */
	struct auth *auth;        /* borrowed */
	struct auth_login *login; /* borrowed */
	struct io_timer timer;
	uint64_t held_until_ns;            /* 0: it has not been held */
	char awaited[NKEY_TEXT_BYTES + 1]; /* the account or provider for which it is held */
	enum { WAIT_HELD, WAIT_ASKED, WAIT_ANSWERED } state;
	struct auth_question question; /* unless it is WAIT_HELD */
	struct jwt sentinel;
	struct buf answer;
	struct auth_credentials who; /* into text and peer */
	struct io_addr peer;
	size_t text_bytes;
	uint8_t text[];
};

void wait_free(struct auth_wait *w)
{
	struct auth *a = w->auth;
	if (w->state != WAIT_HELD && a->callout) a->callout->forget(a->callout, &w->question);
	w->login->wait = NULL;
	io_timer_stop(a->io, &w->timer);
	list_remove(&w->link);
	a->trust.wait_count--;
	jwt_deinit(&w->sentinel);
	buf_deinit(&w->answer);
	explicit_bzero(w->text, w->text_bytes);
	mem_free(w);
}

static void wait_timer_fired(struct io_timer *t)
{
	struct auth_wait *w = CONTAINER_OF(t, struct auth_wait, timer);
	struct auth_login *l = w->login;
	enum auth_verdict v = AUTH_DENIED;
	if (w->state == WAIT_ASKED) l->why = "the authorization service has not answered in time";
	if (w->state == WAIT_HELD) l->why = NULL;
	if (w->state == WAIT_HELD && !auth_has_operator(w->auth))
		(void)oidc_login(w->auth, l, &w->who, &v);
	else if (w->state == WAIT_HELD)
		v = jwt_login(w->auth, l, &w->who);
	else if (w->state == WAIT_ANSWERED)
		v = callout_login(l, &w->question, buf_slice(&w->answer));
	if (v == AUTH_LATER) return;
	wait_free(w);
	l->done(l, v);
}

static struct auth_wait *wait_new(struct auth *a, struct auth_login *l, const struct auth_credentials *c)
{
	struct auth_credentials who = *c;
	struct slice *const texts[] = { &who.user, &who.pass, &who.token, &who.certificate, &who.nkey, &who.jwt,
		&who.signature, &who.nonce, &who.name, &who.lang, &who.version };
	size_t bytes = 0;
	for (size_t i = 0; i < COUNT_OF(texts); i++) bytes += texts[i]->n;
	struct auth_wait *w = mem_zalloc(sizeof *w + bytes);
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		if (texts[i]->n) memcpy(w->text + w->text_bytes, texts[i]->p, texts[i]->n);
		texts[i]->p = w->text + w->text_bytes;
		w->text_bytes += texts[i]->n;
	}
	if (c->peer) w->peer = *c->peer;
	who.peer = &w->peer;
	w->who = who;
	w->auth = a;
	w->login = l;
	w->timer.fire = wait_timer_fired;
	list_push_back(&a->trust.waits, &w->link);
	a->trust.wait_count++;
	return w;
}

/* Anybody can make a login that is held, so those may take only a part of the places. */
bool wait_hold(struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct slice account)
{
	uint64_t now_ns = io_now_ns(a->io);
	if (!l->wait && a->trust.wait_count >= AUTH_WAITING_MAX) return false;
	if (!l->wait) l->wait = wait_new(a, l, c);
	struct auth_wait *w = l->wait;
	if (!w->held_until_ns) w->held_until_ns = now_ns + HOLD_NS;
	if (now_ns >= w->held_until_ns) return false;
	ASSERT(account.n < sizeof w->awaited);
	memset(w->awaited, 0, sizeof w->awaited);
	if (account.n) memcpy(w->awaited, account.p, account.n);
	io_timer_start(a->io, &w->timer, w->held_until_ns - now_ns);
	return true;
}

void waits_wake(struct auth *a, struct slice account)
{
	LIST_EACH (at, &a->trust.waits) {
		struct auth_wait *w = CONTAINER_OF(at, struct auth_wait, link);
		if (w->state != WAIT_ASKED && (account.n == 0 || slice_eq_str(account, w->awaited)))
			io_timer_start(a->io, &w->timer, 0);
	}
}

enum auth_verdict wait_ask(
	struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct account *account)
{
	uint8_t random[NKEY_BYTES];
	const char *why;
	if (!a->callout) return AUTH_UNAVAILABLE;
	if (!l->wait && a->trust.wait_count >= AUTH_CALLOUTS_MAX) return AUTH_GIVEN_UP;
	if (!l->wait) l->wait = wait_new(a, l, c);
	struct auth_wait *w = l->wait;
	bool has_sentinel = auth_has_operator(a) && jwt_read_payload(&w->sentinel, jwt_payload(w->who.jwt), &why);
	w->state = WAIT_ASKED;
	w->held_until_ns = 0;
	w->question = (struct auth_question) { .account = account,
		.issuer = has_sentinel ? account->name : a->policy->callout.issuer,
		.who = &w->who,
		.sentinel = &w->sentinel,
		.timeout_ns = a->policy->callout.timeout_ns };
	io_random(a->io, random, sizeof random);
	nkey_print(w->question.user_key, NKEY_USER, random);
	io_timer_start(a->io, &w->timer, w->question.timeout_ns);
	a->callout->ask(a->callout, &w->question);
	w->question.issuer = SLICE_NULL; /* a reload may free it */
	return AUTH_LATER;
}

void auth_question_answer(struct auth_question *q, struct slice answer)
{
	struct auth_wait *w = CONTAINER_OF(q, struct auth_wait, question);
	if (w->state != WAIT_ASKED) return;
	w->state = WAIT_ANSWERED;
	buf_append_slice(&w->answer, slice_first(answer, ANSWER_BYTES_MAX));
	io_timer_start(w->auth->io, &w->timer, 0);
}
