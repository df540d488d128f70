/* SPDX-License-Identifier: Apache-2.0 */
/* The port: its routes, the files of the console, and requests that have no route. */
#include "web_internal.h"

#define WEB_HEADERS                                                                                                    \
	"Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "     \
	"font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "           \
	"require-trusted-types-for 'script'\r\n"                                                                       \
	"X-Content-Type-Options: nosniff\r\n"                                                                          \
	"X-Frame-Options: DENY\r\n"                                                                                    \
	"Referrer-Policy: same-origin\r\n"                                                                             \
	"Cross-Origin-Resource-Policy: same-origin\r\n"

static struct web *web_of(const struct http_exchange *x) { return CONTAINER_OF(x->http, struct web, http); }

static void port_serve_route(struct http_exchange *x) { call_start(web_of(x), x); }

static void port_reject(struct http_exchange *x, unsigned status, const char *why)
{
	web_fail(&call_new(web_of(x), x, x->route ? x->route->data : NULL)->public, status, "%s", why);
}

/* The console's relative URLs need the slash after the prefix. The location is relative, for any proxy before it. */
static bool port_redirects_prefix(struct http_exchange *x)
{
	struct buf location = { 0 };
	if (!x->http->base_path[0] || !slice_eq_str(x->path, x->http->base_path)) return false;
	buf_printf(&location, ".%s/", strrchr(x->http->base_path, '/'));
	http_reply_header(x, "Location", buf_slice(&location));
	http_reply(x, 302, HTTP_TYPE_TEXT, SLICE_NULL);
	buf_deinit(&location);
	return true;
}

/* The files are the same for everybody, so they need no check of the request. */
static void port_refuse(struct http_exchange *x, unsigned status)
{
	bool is_get = slice_eq(x->method, SLICE("GET")) || slice_eq(x->method, SLICE("HEAD"));
	if (status == 405) {
		if (!guard_answer_preflight(web_of(x), x)) port_reject(x, 405, "this path does not have that method");
	} else if (!is_get ||
		   !(port_redirects_prefix(x) || http_reply_file(x, web_console_files, slice_from(x->path, 1)))) {
		port_reject(x, 404, "there is no such route; /api/v1/openapi.json lists the routes");
	}
}

static struct http_route port_route_of(const struct web_route *r)
{
	ASSERT(r->body_bytes_max <= WEB_BODY_BYTES || (r->right != WEB_RIGHT_UNSTATED && !r->is_public));
	return (struct http_route) { .method = r->method,
		.pattern = r->pattern,
		.login = HTTP_ANYONE, /* the call checks it, which may take time */
		.body_bytes_max = r->body == WEB_BODY_STREAMED ? HTTP_STREAMED : r->body_bytes_max,
		.handler = port_serve_route,
		.data = r,
		.summary = r->summary };
}

/* Routes are searched in this order: the frequent ones first, and `dead-letters/info` before `dead-letters/{id}`. */
enum route_rank { RANK_MESSAGES, RANK_ENDS_WITH_WORD, RANK_ENDS_WITH_PARAMETER, RANK_COUNT };

static enum route_rank route_rank_of(const struct web_route *r)
{
	if (r->is_gateway || strcmp(r->topic, "messages") == 0) return RANK_MESSAGES;
	return r->pattern[strlen(r->pattern) - 1] == '}' ? RANK_ENDS_WITH_PARAMETER : RANK_ENDS_WITH_WORD;
}

/* Memphis's gateway also serves its paths with a slash at the end. Those routes follow the others, and own their patterns. */
static size_t port_make_routes(struct web *w)
{
	size_t count = 0;
	w->routes = mem_alloc(2 * web_route_count * sizeof *w->routes);
	for (enum route_rank rank = 0; rank < RANK_COUNT; rank++)
		for (size_t i = 0; i < web_route_count; i++)
			if (route_rank_of(&web_routes[i]) == rank) w->routes[count++] = port_route_of(&web_routes[i]);
	for (size_t i = 0; i < web_route_count; i++) {
		if (!web_routes[i].is_gateway) continue;
		struct buf pattern = { 0 };
		buf_printf(&pattern, "%s/", web_routes[i].pattern);
		w->routes[count] = port_route_of(&web_routes[i]);
		w->routes[count++].pattern = mem_strdup(buf_str(&pattern));
		buf_deinit(&pattern);
	}
	return count;
}

struct web *web_new(const struct web_parts *parts)
{
	struct web *w = NEW(struct web);
	w->parts = *parts;
	list_init(&w->calls);
	fair_init(&w->streams);
	fair_init(&w->bodies);
	logins_init(w);
	revocations_open(w);
	size_t route_count = port_make_routes(w);
	w->site = (struct http_site) { .routes = w->routes,
		.route_count = route_count,
		.headers = WEB_HEADERS,
		.refuse = port_refuse,
		.reject = port_reject,
		.is_base_optional = true,
		.notices_close = true,
		.buffered_bytes_max = WEB_BODY_BYTES };
	http_init(&w->http, parts->net, &w->site, parts->conf->web.path_prefix);
	w->http.memory = parts->memory;
	w->http.listener.is_for_operators = true;
	w->http.idle_ns = parts->conf->web.idle_timeout_ns;
	return w;
}

struct http *web_port(struct web *w) { return &w->http; }

void web_reload(struct web *w)
{
	logins_clear(w);
	w->http.idle_ns = w->parts.conf->web.idle_timeout_ns;
}

void web_close(struct web *w)
{
	http_close(&w->http);
	calls_close(w);
	revocations_close(w);
}

bool web_is_closed(const struct web *w) { return http_is_closed(&w->http); }

void web_free(struct web *w)
{
	if (!w) return;
	web_close(w);
	http_deinit(&w->http);
	logins_deinit(w);
	revocations_deinit(w);
	schemas_deinit(w);
	buf_deinit(&w->document);
	for (size_t i = web_route_count; i < w->site.route_count; i++)
		mem_free((void *)(uintptr_t)w->routes[i].pattern); /* NOLINT(performance-no-int-to-ptr) */
	mem_free(w->routes);
	mem_free(w);
}
