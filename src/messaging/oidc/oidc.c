/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the providers follow the configuration, and serves logins and checks. */
#include "oidc_internal.h"

#define CHECK_WAIT_NS SECONDS(4)
enum { TOKEN_WORK = 2000 }; /* of a signature, in units of net.work */

struct oidc_check {
	struct list link;  /* in oidc.checks */
	struct oidc *oidc; /* borrowed */
	struct io_timer timer;
	uint64_t until_ns; /* 0: it has not run yet */
	struct buf token;
	oidc_check_fn *done;
	void *arg;
};

/* ---- checks ---- */

static enum oidc_verdict oidc_judge_login(
	struct auth_oidc *public, struct slice token, bool may_fetch, struct oidc_identity *who, const char **why)
{
	struct oidc *o = CONTAINER_OF(public, struct oidc, public);
	const struct oidc_result r = oidc_judge(o, token, may_fetch);
	o->net->work += TOKEN_WORK + token.n / 8;
	if (r.verdict != OIDC_FETCHING)
		diag_count(o->net->diag,
			r.verdict == OIDC_ACCEPTED ? COUNTER_oidc_tokens_accepted : COUNTER_oidc_tokens_refused);
	*who = r.who;
	*why = r.why;
	return r.verdict;
}

void oidc_check_cancel(struct oidc_check *c)
{
	io_timer_stop(c->oidc->net->io, &c->timer);
	list_remove(&c->link);
	if (c->token.n) explicit_bzero(c->token.p, c->token.n);
	buf_deinit(&c->token);
	mem_free(c);
}

static void oidc_check_run(struct io_timer *t)
{
	struct oidc_check *c = CONTAINER_OF(t, struct oidc_check, timer);
	struct io *io = c->oidc->net->io;
	uint64_t now_ns = io_now_ns(io);
	struct oidc_result r = oidc_judge(c->oidc, buf_slice(&c->token), c->until_ns == 0);
	if (c->until_ns == 0) c->until_ns = now_ns + CHECK_WAIT_NS;
	if (r.verdict == OIDC_FETCHING && now_ns < c->until_ns) {
		io_timer_start(io, t, c->until_ns - now_ns);
		return;
	}
	if (r.verdict == OIDC_FETCHING) r.verdict = OIDC_UNAVAILABLE;
	c->done(c->arg, &r);
	oidc_check_cancel(c);
}

struct oidc_check *oidc_check_start(struct oidc *o, struct slice token, oidc_check_fn *done, void *arg)
{
	struct oidc_check *c = NEW(struct oidc_check);
	*c = (struct oidc_check) { .oidc = o, .timer.fire = oidc_check_run, .done = done, .arg = arg };
	buf_append_slice(&c->token, slice_first(token, OIDC_TOKEN_BYTES_MAX + 1));
	list_push_back(&o->checks, &c->link);
	o->net->work += TOKEN_WORK;
	io_timer_start(o->net->io, &c->timer, 0);
	return c;
}

void oidc_wake_waiters(const struct provider *p)
{
	struct oidc *o = p->oidc;
	auth_oidc_keys_arrived(o->auth, slice_of_str(p->public.conf->name));
	LIST_EACH (at, &o->checks) io_timer_start(o->net->io, &CONTAINER_OF(at, struct oidc_check, link)->timer, 0);
}

/* ---- providers ---- */

const struct oidc_provider *oidc_provider_at(const struct oidc *o, size_t index)
{
	if (!o) return NULL;
	LIST_EACH (at, &o->providers)
		if (index-- == 0) return &CONTAINER_OF(at, struct provider, link)->public;
	return NULL;
}

const struct oidc_provider *oidc_provider_find(const struct oidc *o, struct slice name)
{
	const struct oidc_provider *p;
	for (size_t i = 0; (p = oidc_provider_at(o, i)) != NULL; i++)
		if (slice_eq_str(name, p->conf->name)) break;
	return p;
}

static void provider_free_conditions(struct provider *p)
{
	for (size_t i = 0; p->conditions && p->conditions[i]; i++) expr_free(p->conditions[i]);
	mem_free(p->conditions);
}

static void provider_configure(struct provider *p, const struct conf_oidc_provider *c)
{
	struct expr_error error;
	provider_free_conditions(p);
	p->public.conf = c;
	p->conditions = mem_zalloc((c->role_count + 1) * sizeof(struct expr *));
	for (size_t i = 0; i < c->role_count; i++) {
		p->conditions[i] = expr_compile(slice_of_str(c->roles[i].when), EXPR_CONDITION, &error);
		ASSERT(p->conditions[i]); /* conf has checked it */
	}
}

static void providers_free(struct list *providers)
{
	for (struct list *at; (at = list_pop_front(providers)) != NULL;) {
		struct provider *p = CONTAINER_OF(at, struct provider, link);
		provider_stop(p);
		provider_free_conditions(p);
		jws_keys_deinit(&p->keys);
		buf_deinit(&p->withdrawn);
		buf_deinit(&p->unconfirmed);
		json_decref(p->public.discovery);
		tls_context_unref(p->public.tls);
		buf_deinit(&p->public.problem);
		mem_free(p);
	}
}

/* Returns the provider that has its keys from the same source, or a new one. */
static struct provider *providers_take(struct list *providers, const struct conf_oidc_provider *c)
{
	LIST_EACH (at, providers) {
		struct provider *p = CONTAINER_OF(at, struct provider, link);
		const struct conf_oidc_provider *old = p->public.conf;
		if (strcmp(old->issuer, c->issuer) != 0 || !slice_eq_str(slice_of_str(old->jwks_url), c->jwks_url) ||
			!slice_eq_str(slice_of_str(old->jwks_file), c->jwks_file))
			continue;
		list_remove(at);
		return p;
	}
	return NEW(struct provider);
}

void oidc_reload(struct oidc *o)
{
	struct list old;
	ASSERT(!o->is_closed);
	list_init(&old);
	list_splice_back(&old, &o->providers);
	for (size_t i = 0; i < o->conf->oidc.provider_count; i++) {
		struct provider *p = providers_take(&old, &o->conf->oidc.providers[i]);
		p->oidc = o;
		list_push_back(&o->providers, &p->link);
		provider_configure(p, &o->conf->oidc.providers[i]);
		provider_restart(p);
	}
	providers_free(&old);
}

/* ---- life ---- */

struct oidc *oidc_new(struct auth *auth, struct net *net, const struct conf *conf)
{
	struct oidc *o = NEW(struct oidc);
	*o = (struct oidc) { .public = { .judge = oidc_judge_login, .key_state = oidc_key_state },
		.auth = auth,
		.net = net,
		.conf = conf,
		.input = expr_input_new() };
	list_init(&o->providers);
	list_init(&o->checks);
	auth->oidc = &o->public;
	oidc_reload(o);
	return o;
}

struct oidc *oidc_of(const struct auth *auth)
{
	return auth->oidc ? CONTAINER_OF(auth->oidc, struct oidc, public) : NULL;
}

void oidc_close(struct oidc *o)
{
	if (!o) return;
	o->is_closed = true;
	LIST_EACH (at, &o->providers) provider_stop(CONTAINER_OF(at, struct provider, link));
}

bool oidc_is_closed(const struct oidc *o) { return !o || o->job_count == 0; }

void oidc_free(struct oidc *o)
{
	if (!o) return;
	ASSERT(o->job_count == 0 && list_is_empty(&o->checks));
	o->auth->oidc = NULL;
	providers_free(&o->providers);
	jws_deinit(&o->token);
	buf_deinit(&o->why);
	expr_input_free(o->input);
	mem_free(o);
}
