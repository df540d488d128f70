/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP API of Memphis: logins, and the way from an HTTP request to a chain of steps. A login is
 * that of a NATS client, with the same permissions. Its token is random, and valid on this node until it restarts. */
#include "memphis_internal.h"

#define LOGIN_LIFE_NS SECONDS(15 * 60)
enum { USER_LOGINS_MAX = 64, TOKEN_BYTES = 48, BODY_BYTES_MAX = 64 * 1024, STATUS_SHOWABLE = 406 };

static struct memphis *web_memphis(const struct http_exchange *x)
{
	return CONTAINER_OF(x->http, struct memphis, http);
}

struct web_login {
	struct list link; /* in memphis.logins, oldest first */
	char token[TOKEN_BYTES + 1];
	struct auth_session user; /* a copy */
	uint64_t until_ns;
};

/* Takes over `body`. */
static void web_respond(struct http_exchange *x, unsigned status, json_t *body)
{
	struct buf text = { 0 };
	sdk_json_append(&text, body);
	http_reply(x, status, HTTP_TYPE_JSON, buf_slice(&text));
	buf_deinit(&text);
}

static void web_refuse(struct http_exchange *x, unsigned status, struct slice message)
{
	web_respond(x, status, json_pack("{s:o}", "message", sdk_json_text(message)));
}

/* ---- logins ---- */

static void login_free(struct web_login *l)
{
	list_remove(&l->link);
	auth_session_release(&l->user);
	mem_free(l);
}

/* Frees expired logins, and the user's oldest one at the limit. Valid logins of other users stay. */
static void logins_trim(struct memphis *m, const struct auth_session *user)
{
	struct web_login *oldest = NULL;
	size_t count = 0;
	uint64_t now_ns = io_now_ns(m->io);
	LIST_EACH_SAFE (at, &m->logins) {
		struct web_login *l = CONTAINER_OF(at, struct web_login, link);
		if (now_ns >= l->until_ns) {
			login_free(l);
		} else if (slice_eq(auth_session_name(&l->user), auth_session_name(user))) {
			if (!oldest) oldest = l;
			count++;
		}
	}
	if (count >= USER_LOGINS_MAX) login_free(oldest);
}

static struct web_login *login_new(struct memphis *m, const struct auth_session *user)
{
	logins_trim(m, user);
	struct web_login *l = NEW(struct web_login);
	io_random(m->io, l->token, TOKEN_BYTES);
	for (size_t i = 0; i < TOKEN_BYTES; i++) l->token[i] = "0123456789abcdef"[l->token[i] & 15];
	auth_session_copy(&l->user, user);
	l->until_ns = io_now_ns(m->io) + LOGIN_LIFE_NS;
	list_push_back(&m->logins, &l->link);
	return l;
}

/* A reload or a change of its user applies to a login as to a connection: it has the new permissions, or ends with its password. */
static struct web_login *login_find(struct memphis *m, struct slice authorization)
{
	static const struct auth_credentials nobody;
	if (!slice_eq_nocase(slice_first(authorization, 7), SLICE("Bearer "))) return NULL;
	struct slice token = slice_from(authorization, 7);
	LIST_EACH (at, &m->logins) {
		struct web_login *l = CONTAINER_OF(at, struct web_login, link);
		if (token.n != TOKEN_BYTES || !auth_secret_equals(token, slice_of_str(l->token))) continue;
		if (io_now_ns(m->io) < l->until_ns && auth_session_renew(m->parts.clients->auth, &l->user, &nobody))
			return l;
		login_free(l);
		break;
	}
	return NULL;
}

struct login_attempt {
	struct auth_login check;
	struct auth_session session;
	struct memphis *memphis;
	struct http_exchange *exchange;
	struct io_addr peer;
	size_t user_n;
	char user[]; /* as it was given */
};

static void attempt_cancel(void *arg)
{
	struct login_attempt *a = arg;
	auth_login_cancel(&a->check);
	mem_free(a);
}

static void attempt_decided(struct auth_login *check, enum auth_verdict verdict)
{
	struct login_attempt *a = CONTAINER_OF(check, struct login_attempt, check);
	if (verdict == AUTH_PASS) auth_session_describe(&a->session, SLICE("HTTP API of Memphis"), &a->peer);
	if (verdict == AUTH_DENIED)
		auth_report_denial(a->memphis->parts.clients->auth, slice_of(a->user, a->user_n), &a->peer);
	if (verdict == AUTH_PASS && !a->session.account->is_system) {
		const struct web_login *l = login_new(a->memphis, &a->session);
		web_respond(a->exchange, 200,
			json_pack("{s:s,s:I,s:o,s:s}", "jwt", l->token, "expires_in",
				(json_int_t)(LOGIN_LIFE_NS / NS_PER_MS), "username",
				sdk_json_text(sdk_name_without_tenant(auth_session_name(&l->user))), "user_type",
				auth_session_is_management(&l->user) ? "management" : "application"));
	} else if (verdict == AUTH_UNAVAILABLE) {
		web_refuse(a->exchange, 503, SLICE("this node cannot check the login yet: try again"));
	} else {
		diag_line(
			a->memphis->parts.clients->diag, DIAG_ERROR, "authentication error in the HTTP API of Memphis");
		web_refuse(a->exchange, 401, SLICE("Unauthorized"));
	}
	auth_session_close(&a->session);
	mem_free(a);
}

/* On a server with a token, the token is the password. */
static void web_log_in(struct http_exchange *x)
{
	struct memphis *m = web_memphis(x);
	struct auth_credentials who = { 0 };
	const struct js_param params[] = { { "username", JS_TEXT, &who.user }, { "password", JS_TEXT, &who.pass } };
	struct js_error why;
	json_t *body = js_json_load(x->body, &why);
	if (body && js_json_params(body, params, COUNT_OF(params), &why) && who.user.n) {
		struct login_attempt *a = mem_alloc(sizeof *a + who.user.n);
		*a = (struct login_attempt) { .check.done = attempt_decided, .memphis = m, .exchange = x };
		http_peer(x, &a->peer);
		a->user_n = who.user.n;
		memcpy(a->user, who.user.p, who.user.n);
		x->on_cancel = attempt_cancel;
		x->arg = a;
		who.token = who.pass;
		enum auth_verdict verdict = auth_login(m->parts.clients->auth, &a->check, &who, &a->session);
		if (verdict != AUTH_LATER) attempt_decided(&a->check, verdict);
	} else {
		web_refuse(x, 400, SLICE("the body must be a JSON object with username and password"));
	}
	json_decref(body);
}

void web_logins_free(struct memphis *m)
{
	LIST_EACH_SAFE (at, &m->logins) login_free(CONTAINER_OF(at, struct web_login, link));
}

/* ---- requests ---- */

/* A change that has begun is completed without its client. */
static void web_request_cancel(void *arg) { ((struct sdk_request *)arg)->exchange = NULL; }

static void web_request_reply(struct sdk_request *r)
{
	if (!r->exchange) return;
	if (sdk_has_failed(r))
		web_refuse(r->exchange, STATUS_SHOWABLE, buf_slice(&r->error));
	else
		http_reply(r->exchange, 200, HTTP_TYPE_JSON, r->answer.n ? buf_slice(&r->answer) : SLICE("{}"));
}

static void web_query_as_body(struct buf *body, struct slice query)
{
	static const struct {
		const char *key;
		bool is_number;
	} keys[] = { { "station_name", false }, { "schema_name", false }, { "is_dls", false }, { "message_id", true },
		{ "message_seq", true }, { "partition_number", true } };
	json_t *object = json_object();
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		struct buf value = { 0 };
		int64_t number;
		if (http_query_find(query, keys[i].key, &value))
			sdk_json_set(object, keys[i].key,
				keys[i].is_number && slice_to_i64(buf_slice(&value), &number) == OK
					? json_integer(number)
					: sdk_json_text(buf_slice(&value)));
		buf_deinit(&value);
	}
	sdk_json_append(body, object);
}

struct web_steps {
	sdk_step *first;
};

static void web_request_start(struct http_exchange *x)
{
	const struct web_login *l = x->user;
	const struct web_steps *steps = x->route->data;
	struct tenant *t = tenant_find(web_memphis(x), l->user.account);
	struct buf query = { 0 };
	struct sdk_request *r = sdk_request_new(t, &l->user, web_request_reply);
	r->exchange = x;
	x->on_cancel = web_request_cancel;
	x->arg = r;
	if (strcmp(x->route->method, "GET") == 0) web_query_as_body(&query, x->query);
	sdk_request_start(r, query.n ? buf_slice(&query) : x->body, BODY_BYTES_MAX, steps->first);
	buf_deinit(&query);
}

/* ---- the port ---- */

static void web_status(struct http_exchange *x) { web_respond(x, 200, json_string("Ok")); }

static void *web_find_login(struct http_exchange *x)
{
	struct web_login *l = login_find(web_memphis(x), http_header(x, "Authorization"));
	return l && !l->user.account->is_system && tenant_find(web_memphis(x), l->user.account) ? l : NULL;
}

static void web_refuse_call(struct http_exchange *x, unsigned status)
{
	if (status == 401)
		web_refuse(x, 401, SLICE("Unauthorized"));
	else
		web_refuse(x, 404, SLICE("Thebes does not have this call of Memphis; docs/memphis.md lists its calls"));
}

static const struct http_route web_routes[] = {
#define STEPS(first)                                                                                                   \
	web_request_start, .data = &(const struct web_steps) { first }
#define MEMPHIS(method, pattern, login, body_bytes_max, handler_, summary_)                                            \
	{ method, pattern, login, body_bytes_max, .handler = handler_,                                                 \
		.summary = (summary_) }, /* NOLINT(bugprone-macro-parentheses) */
#include "thebes/routes.def"
};

void web_init(struct memphis *m)
{
	static const struct http_site site = { .routes = web_routes,
		.route_count = COUNT_OF(web_routes),
		.login = web_find_login,
		.refuse = web_refuse_call };
	http_init(&m->http, m->parts.clients->net, &site, "");
}

enum err memphis_listen(struct memphis *m, const char *host, uint16_t port) { return http_open(&m->http, host, port); }

const struct io_addr *memphis_http_addr(const struct memphis *m)
{
	return m && listener_is_open(&m->http.listener) ? &m->http.addr : NULL;
}
