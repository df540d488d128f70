/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP API of Memphis: logins, and the way from an HTTP request to a chain of steps. A login is
 * that of a NATS client, with the same permissions. Its token is one of the module web. */
#include "memphis_internal.h"

#include "thebes/auth_receive.h"

#define LOGIN_LIFE_NS SECONDS(15 * 60)
enum { BODY_BYTES_MAX = 64 * 1024, STATUS_SHOWABLE = 406 };

static struct memphis *web_memphis(const struct http_exchange *x)
{
	return CONTAINER_OF(x->server, struct memphis, http);
}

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

struct login_attempt {
	struct web_attempt check;
	struct memphis *memphis;
	struct http_exchange *exchange;
};

static void attempt_cancel(void *arg)
{
	struct login_attempt *a = arg;
	web_attempt_cancel(&a->check);
	mem_free(a);
}

static void attempt_accept(struct login_attempt *a, const struct auth_session *user)
{
	struct buf token = { 0 };
	uint64_t life_ns = web_token_life_ns(a->memphis->parts.web, user, LOGIN_LIFE_NS);
	if (web_token_issue(a->memphis->parts.web, user, WEB_TOKEN_ACCESS, life_ns, &token))
		web_respond(a->exchange, 200,
			json_pack("{s:s,s:I,s:o,s:s}", "jwt", buf_str(&token), "expires_in",
				(json_int_t)(life_ns / NS_PER_MS), "username",
				sdk_json_text(sdk_name_without_tenant(auth_session_name(user))), "user_type",
				auth_session_is_management(user) ? "management" : "application"));
	else
		web_refuse(a->exchange, 503, SLICE("this node cannot check the login yet: try again"));
	buf_deinit(&token);
}

static void attempt_done(struct web_attempt *check, const struct auth_session *user, unsigned status, const char *why)
{
	struct login_attempt *a = CONTAINER_OF(check, struct login_attempt, check);
	if (user && !user->account->is_system) {
		attempt_accept(a, user);
	} else if (!user && status != 401) {
		web_refuse(a->exchange, status, slice_of_str(why));
	} else {
		diag_line(
			a->memphis->parts.clients->diag, DIAG_ERROR, "authentication error in the HTTP API of Memphis");
		web_refuse(a->exchange, 401, SLICE("Unauthorized"));
	}
	mem_free(a);
}

static void sdk_log_in(struct http_exchange *x)
{
	struct slice user = SLICE_NULL, password = SLICE_NULL;
	const struct js_param params[] = { { "username", JS_TEXT, &user }, { "password", JS_TEXT, &password } };
	struct js_error why;
	json_t *body = js_json_load(x->body, &why);
	if (body && js_json_params(body, params, COUNT_OF(params), &why) && user.n) {
		struct login_attempt *a = NEW(struct login_attempt);
		*a = (struct login_attempt) { .check.done = attempt_done, .memphis = web_memphis(x), .exchange = x };
		x->on_cancel = attempt_cancel;
		x->arg = a;
		web_attempt_start(a->memphis->parts.web, &a->check, x, user, password);
	} else {
		web_refuse(x, 400, SLICE("the body must be a JSON object with username and password"));
	}
	json_decref(body);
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
			json_field_set(object, keys[i].key,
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
	const struct auth_session *user = x->user;
	if (auth_receives_nothing(user)) { /* some calls read the catalogue without the local client */
		web_refuse(x, 403, SLICE("the user " AUTH_RECEIVES_NOTHING));
		return;
	}
	if (!http_claim(x, user->account->name, &user->account->memory)) {
		web_refuse(x, 429, SLICE(HTTP_CLAIM_REFUSAL));
		return;
	}
	const struct web_steps *steps = x->route->data;
	struct tenant *t = tenant_find(web_memphis(x), user->account);
	struct buf query = { 0 };
	struct sdk_request *r = sdk_request_new(t, user, web_request_reply);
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
	struct auth_session *user = web_bearer_session(web_memphis(x)->parts.web, x);
	return user && !user->account->is_system && tenant_find(web_memphis(x), user->account) ? user : NULL;
}

static void web_refuse_call(struct http_exchange *x, unsigned status)
{
	if (status == 401)
		web_refuse(x, 401, SLICE("Unauthorized"));
	else
		web_refuse(x, 404,
			SLICE("Thebes does not have this call of Memphis; docs/use/memphis.md lists its calls"));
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

enum err memphis_listen(struct memphis *m, const char *host, uint16_t port)
{
	enum err e = http_open(&m->http, host, port);
	if (e == OK) m->port = &m->http;
	return e;
}

void memphis_share_port(struct memphis *m, struct http *port)
{
	port->guest = &m->http;
	m->port = port;
}

const struct http *memphis_port(const struct memphis *m) { return m ? m->port : NULL; }
