/* SPDX-License-Identifier: Apache-2.0 */
/* A provider replaces its keys from time to time, and may be out of reach. So its endpoints and keys are fetched
 * again by a timer, and for an unknown key. A failure keeps those of the last success.
 *
 *   timer, or an unknown key ──> files, on a worker ──> discovery ──> keys ──> the logins that wait */
#include "oidc_internal.h"

#include "thebes/backoff.h"
#include "thebes/base/byte_order_mark.h"
#include "thebes/http_fetch.h"
#include "thebes/oidc_client.h"
#include "thebes/tls_client.h"

#define REQUEST_TIMEOUT_NS SECONDS(10)
#define RETRY_FIRST_NS SECONDS(1)
#define RETRY_NS_MAX SECONDS(30)
#define DEMAND_INTERVAL_NS SECONDS(5) /* anybody can send a token with an unknown key */
enum { DEMANDS_AT_ONCE = 10, FILE_BYTES_MAX = 1024 * 1024 };
enum provider_file { FILE_CA, FILE_TOKEN, FILE_KEYS, FILE_KINDS };

struct provider_files {
	struct io_job job;
	struct oidc *oidc;         /* borrowed */
	struct provider *provider; /* borrowed; NULL: the fetch was dropped */
	bool is_read;
	struct buf paths[FILE_KINDS], texts[FILE_KINDS];
	struct tls_context *tls; /* shared (ref) */
	struct buf problem;      /* the first one of the whole fetch */
};

static void provider_files_free(struct provider_files *f)
{
	for (size_t i = 0; i < FILE_KINDS; i++) {
		buf_deinit(&f->paths[i]);
		buf_deinit(&f->texts[i]);
	}
	tls_context_unref(f->tls);
	buf_deinit(&f->problem);
	mem_free(f);
}

void provider_stop(struct provider *p)
{
	io_timer_stop(p->oidc->net->io, &p->timer);
	if (p->request) http_fetch_cancel(p->request);
	if (p->files) p->files->provider = NULL;
	if (p->files && p->files->is_read) provider_files_free(p->files);
	p->request = NULL;
	p->files = NULL;
}

static void provider_finish(struct provider *p)
{
	const struct conf_oidc_provider *c = p->public.conf;
	struct net *net = p->oidc->net;
	struct slice problem = buf_slice(&p->files->problem);
	if (problem.n) diag_count(net->diag, COUNTER_oidc_fetches_failed);
	if (problem.n && !slice_eq(problem, buf_slice(&p->public.problem)))
		diag_line(net->diag, DIAG_WARN, "Identity provider %s: %.*s; %s", c->name, SLICE_FMT(problem),
			p->keys.count ? "its known keys stay in use" : "its users cannot log in");
	else if (problem.n == 0 && p->public.problem.n)
		diag_line(net->diag, DIAG_INFO, "Identity provider %s answers again", c->name);
	buf_clear(&p->public.problem);
	buf_append_slice(&p->public.problem, problem);
	p->retry_ns = problem.n ? backoff_next(p->retry_ns, RETRY_FIRST_NS, RETRY_NS_MAX) : 0;
	provider_stop(p);
	io_timer_start(net->io, &p->timer, u64_min(p->retry_ns ? p->retry_ns : UINT64_MAX, c->key_refresh_ns));
	oidc_wake_waiters(p);
}

static void provider_note(struct provider *p, const char *problem)
{
	if (p->files->problem.n == 0) buf_append_str(&p->files->problem, problem);
}

/* ---- requests ---- */

static bool urls_have_one_origin(struct slice a, const char *b)
{
	struct http_origin x, y;
	return http_url_origin(a, &x) && http_url_origin(slice_of_str(b), &y) && x.is_secure == y.is_secure &&
	       x.port == y.port && strcmp(x.host, y.host) == 0;
}

struct slice oidc_provider_endpoint(const struct oidc_provider *p, const char *member)
{
	struct slice url = json_get_slice(p->discovery, member);
	struct http_origin origin;
	bool allows_http = p->conf->allow_http || slice_has_prefix(slice_of_str(p->conf->issuer), SLICE("http://")) ||
			   urls_have_one_origin(url, p->conf->internal_url);
	return url.n && http_url_origin(url, &origin) && (origin.is_secure || allows_http) ? url : SLICE_NULL;
}

/* The server's own token goes only to hosts that the operator has named. */
static bool provider_may_get_token(const struct conf_oidc_provider *c, struct slice url)
{
	return slice_eq_str(url, c->jwks_url) || urls_have_one_origin(url, c->issuer) ||
	       urls_have_one_origin(url, c->internal_url);
}

static void provider_get(struct provider *p, struct slice url, http_fetch_fn *done)
{
	struct buf headers = { 0 };
	const char *token = buf_str(&p->files->texts[FILE_TOKEN]);
	buf_append_str(&headers, "Accept: application/json, application/jwk-set+json\r\n");
	if (*token && provider_may_get_token(p->public.conf, url))
		buf_printf(&headers, "Authorization: Bearer %.*s\r\n", (int)strcspn(token, " \r\n"), token);
	const struct http_fetch_request q = { .method = "GET",
		.url = url,
		.headers = buf_slice(&headers),
		.tls = p->public.tls,
		.timeout_ns = REQUEST_TIMEOUT_NS,
		.redirects_max = 3,
		.is_trusted = true };
	p->request = http_fetch(p->oidc->net, &q, done, p);
	buf_deinit(&headers);
}

static bool provider_take_status(struct provider *p, const char *what, const struct http_fetch_result *r)
{
	struct buf *problem = &p->files->problem;
	p->request = NULL;
	if (r->error == OK && r->status == 200) return true;
	if (problem->n) return false;
	buf_printf(problem, "%s cannot be fetched: %s", what, r->why);
	if (r->error == OK) buf_printf(problem, "status %u", r->status);
	if (r->status == 401 || r->status == 403)
		buf_append_str(problem, " (Kubernetes needs token_file and jwks_url)");
	return false;
}

/* An empty set withdraws all keys. */
static void provider_take_keys(struct provider *p, struct slice text)
{
	struct jws_keys keys;
	if (!jws_keys_parse(&keys, text)) {
		provider_note(p, "its keys are no JSON web key set of at most 256 keys");
		return;
	}
	provider_note_withdrawn(p, &keys);
	jws_keys_deinit(&p->keys);
	p->keys = keys;
	p->public.key_count = keys.count;
	p->public.fetched_ns = io_wall_ns(p->oidc->net->io);
	if (keys.count == 0) provider_note(p, "it has no key for " JWS_ALGORITHMS "; RSA needs 2048 bits");
}

static void provider_keys_done(void *arg, const struct http_fetch_result *r)
{
	if (provider_take_status(arg, "its keys", r)) provider_take_keys(arg, r->body);
	provider_finish(arg);
}

static void provider_fetch_keys(struct provider *p)
{
	const struct conf_oidc_provider *c = p->public.conf;
	struct slice url = c->jwks_url ? slice_of_str(c->jwks_url) : oidc_provider_endpoint(&p->public, "jwks_uri");
	if (!c->jwks_file && url.n) {
		provider_get(p, url, provider_keys_done);
		return;
	}
	if (!c->jwks_file) provider_note(p, "its discovery document has no jwks_uri with https");
	provider_finish(p);
}

static struct slice url_without_last_slash(const char *url)
{
	const struct slice text = slice_of_str(url);
	return text.n && text.p[text.n - 1] == '/' ? slice_first(text, text.n - 1) : text;
}

/* Returns the scheme, the host and the port of a URL with http or https. */
static struct slice url_start(const char *url)
{
	const size_t scheme_bytes = strcspn(url, ":") + strlen("://");
	return slice_of(url, scheme_bytes + strcspn(url + scheme_bytes, "/?"));
}

/* Moves an endpoint from one address of the provider to the other. Not every provider has its endpoints below the path of
 * its issuer. */
static void discovery_move(json_t *document, const char *member, const char *from, const char *to)
{
	const char *url = json_get_text(document, member);
	const struct slice base = url_without_last_slash(from);
	if (!urls_have_one_origin(slice_of_str(url), from)) return;
	const bool is_below = slice_has_prefix(slice_of_str(url), base) && url[base.n] == '/';
	const struct slice start = is_below ? url_without_last_slash(to) : url_start(to);
	json_field_set(document, member,
		json_sprintf("%.*s%s", SLICE_FMT(start), url + (is_below ? base.n : url_start(url).n)));
}

/* Browsers use the issuer's address, and this server the internal one, whichever the document names. */
static void discovery_use_internal_url(json_t *document, const struct conf_oidc_provider *c)
{
	discovery_move(document, "authorization_endpoint", c->internal_url, c->issuer);
	(void)json_object_set(document, OIDC_ASSERTION_AUDIENCE_KEY, json_object_get(document, "token_endpoint"));
	discovery_move(document, "token_endpoint", c->issuer, c->internal_url);
	discovery_move(document, "jwks_uri", c->issuer, c->internal_url);
}

/* OpenID Connect Discovery §4.3. Some providers derive the issuer in the document from the address of the request. */
static void provider_take_discovery(struct provider *p, struct slice text)
{
	json_t *document = text.n ? json_loadb((const char *)text.p, text.n, 0, NULL) : NULL;
	struct slice issuer = json_get_slice(document, "issuer");
	struct buf *problem = &p->files->problem;
	const struct conf_oidc_provider *c = p->public.conf;
	const bool is_internal = c->internal_url && slice_eq(url_without_last_slash(json_get_text(document, "issuer")),
							    url_without_last_slash(c->internal_url));
	if (slice_eq_str(issuer, c->issuer) || is_internal) {
		if (c->internal_url) discovery_use_internal_url(document, c);
		json_decref(p->public.discovery);
		p->public.discovery = document;
		return;
	}
	if (issuer.n == 0 || issuer.n > OIDC_NAME_BYTES_MAX) provider_note(p, "its discovery document names no issuer");
	if (problem->n == 0) {
		buf_append_str(problem, "`issuer` must be exactly that of its discovery document, ");
		buf_append_clean(problem, issuer);
	}
	json_decref(document);
}

static void provider_discovery_done(void *arg, const struct http_fetch_result *r)
{
	if (provider_take_status(arg, "its discovery document", r)) provider_take_discovery(arg, r->body);
	provider_fetch_keys(arg);
}

static void provider_discover(struct provider *p)
{
	struct buf url = { 0 };
	const struct conf_oidc_provider *c = p->public.conf;
	buf_append_slice(&url, url_without_last_slash(c->internal_url ? c->internal_url : c->issuer));
	buf_append_str(&url, "/.well-known/openid-configuration");
	provider_get(p, buf_slice(&url), provider_discovery_done);
	buf_deinit(&url);
}

/* ---- files ---- */

/* Kubernetes replaces these files while the process runs, so each fetch reads them. */
static void provider_files_run(struct io_job *job)
{
	struct provider_files *f = CONTAINER_OF(job, struct provider_files, job);
	for (size_t i = 0; i < FILE_KINDS && f->problem.n == 0; i++) {
		struct io_file *file = NULL;
		struct buf *text = &f->texts[i];
		if (f->paths[i].n == 0) continue;
		enum err e = io_file_open(job->io, buf_str(&f->paths[i]), IO_OPEN_READ, &file);
		if (e == OK) e = io_file_read(file, 0, buf_reserve(text, FILE_BYTES_MAX), FILE_BYTES_MAX, &text->n);
		io_file_close(file);
		if (e != OK || text->n == 0 || text->n == FILE_BYTES_MAX)
			buf_printf(&f->problem, "%s cannot be read: %s", buf_str(&f->paths[i]),
				e == OK ? "it is empty, or not below 1 MiB" : err_text(e));
		buf_drop_mark(text);
	}
	if (f->problem.n == 0 && !f->tls)
		f->tls = tls_client_context_new(buf_slice(&f->texts[FILE_CA]), NULL, &f->problem);
}

static void provider_files_done(struct io_job *job)
{
	struct provider_files *f = CONTAINER_OF(job, struct provider_files, job);
	struct provider *p = f->provider;
	f->oidc->job_count--;
	f->is_read = true;
	if (!p) {
		provider_files_free(f);
	} else if (f->problem.n) {
		provider_finish(p);
	} else {
		tls_context_unref(p->public.tls);
		p->public.tls = tls_context_ref(f->tls);
		if (p->public.conf->jwks_file) provider_take_keys(p, buf_slice(&f->texts[FILE_KEYS]));
		(p->skips_discovery ? provider_fetch_keys : provider_discover)(p);
	}
}

/* ---- starting ---- */

/* A login that waits needs only the keys, unless the last fetch has failed. */
static void provider_fetch(struct provider *p, bool is_for_login)
{
	const struct conf_oidc_provider *c = p->public.conf;
	const char *const paths[FILE_KINDS] = { c->ca_file, c->token_file, c->jwks_file };
	bool is_brief = is_for_login && p->public.tls && p->public.problem.n == 0;
	provider_stop(p);
	p->skips_discovery = is_brief || !conf_oidc_needs_discovery(c);
	p->files = NEW(struct provider_files);
	*p->files = (struct provider_files) { .job = { .run = provider_files_run, .done = provider_files_done },
		.oidc = p->oidc,
		.provider = p,
		.tls = is_brief ? tls_context_ref(p->public.tls) : NULL };
	for (size_t i = 0; i < FILE_KINDS; i++) buf_append_slice(&p->files->paths[i], slice_of_str(paths[i]));
	p->oidc->job_count++;
	io_job_submit(p->oidc->net->io, IO_POOL_CPU, &p->files->job);
}

static void provider_timer_fired(struct io_timer *t) { provider_fetch(CONTAINER_OF(t, struct provider, timer), false); }

void provider_restart(struct provider *p)
{
	p->timer.fire = provider_timer_fired;
	provider_fetch(p, false);
}

void provider_demand_keys(struct provider *p)
{
	uint64_t now_ns = io_now_ns(p->oidc->net->io);
	uint64_t paid_ns = u64_max(p->demands_paid_ns, now_ns) + DEMAND_INTERVAL_NS;
	if (p->files || p->oidc->is_closed || paid_ns > now_ns + DEMANDS_AT_ONCE * DEMAND_INTERVAL_NS) return;
	p->demands_paid_ns = paid_ns;
	provider_fetch(p, true);
}
