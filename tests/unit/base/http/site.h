/* SPDX-License-Identifier: Apache-2.0 */
/* site — routes that use every feature of the server, for the unit tests and the fuzzer. */
#ifndef THEBES_TESTS_UNIT_HTTP_SITE_H
#define THEBES_TESTS_UNIT_HTTP_SITE_H

#include "thebes/http.h"

struct site {
	struct http http;
	struct http_exchange *open; /* of /later, /events or /upload */
	unsigned cancel_count;
	uint64_t uploaded_bytes;
	struct conn socket; /* of /socket, which returns what it receives */
};

static struct site *site_of(const struct http_exchange *x) { return CONTAINER_OF(x->http, struct site, http); }

static void site_on_cancel(void *arg)
{
	struct site *s = arg;
	s->open = NULL;
	s->cancel_count++;
}

static void site_later(struct http_exchange *x)
{
	site_of(x)->open = x;
	x->on_cancel = site_on_cancel;
	x->arg = site_of(x);
}

static void site_echo(struct http_exchange *x)
{
	struct buf name = { 0 }, text = { 0 };
	http_param(x, "name", &name);
	http_reply_header(x, "Name", buf_slice(&name));
	buf_printf(&text, "<%.*s|%.*s|%.*s>", SLICE_FMT(x->method), SLICE_FMT(http_header(x, "x-note")),
		SLICE_FMT(x->body));
	http_reply(x, 200, HTTP_TYPE_TEXT, buf_slice(&text));
	buf_deinit(&name);
	buf_deinit(&text);
}

/* Answers with as many bytes as the body has, and a million more. */
static void site_large(struct http_exchange *x)
{
	const size_t bytes = x->body.n + 1000000;
	uint8_t *zeroes = mem_zalloc(bytes);
	http_reply(x, 200, HTTP_TYPE_TEXT, slice_of(zeroes, bytes));
	mem_free(zeroes);
}

static void site_on_upload(struct http_exchange *x, struct slice part, bool is_last)
{
	site_of(x)->uploaded_bytes += part.n;
	if (!is_last && slice_find(part, '!') < 0) return;
	site_of(x)->open = NULL;
	http_reply(x, is_last ? 204 : 409, HTTP_TYPE_TEXT, SLICE_NULL);
}

static void site_upload(struct http_exchange *x)
{
	site_later(x);
	x->on_body = site_on_upload;
}

static void site_events(struct http_exchange *x)
{
	site_later(x);
	http_stream_begin(x, 200, HTTP_TYPE_EVENTS);
}

/* Redirects with the status in the path to the URL in the query. */
static void site_redirect(struct http_exchange *x)
{
	struct buf status = { 0 };
	http_param(x, "status", &status);
	http_reply_header(x, "Location", x->query.n ? x->query : x->path);
	http_reply(x, slice_eq(buf_slice(&status), SLICE("307")) ? 307 : 302, HTTP_TYPE_TEXT, SLICE("moved"));
	buf_deinit(&status);
}

static size_t site_on_data(struct conn *c, const uint8_t *p, size_t n)
{
	conn_write(c, slice_of(p, n));
	return n;
}

static void site_on_end(struct conn *c, enum conn_end why)
{
	(void)c;
	(void)why;
}

static void site_on_closed(struct conn *c) { *c = (struct conn) { 0 }; }

static void site_socket(struct http_exchange *x)
{
	static const struct conn_ops ops = {
		.on_data = site_on_data, .on_end = site_on_end, .on_closed = site_on_closed
	};
	struct conn *to = &site_of(x)->socket;
	bool is_upgraded = http_upgrade_websocket(x, "nats", (struct websocket_options) { 0 }, to, &ops, NULL);
	ASSERT(is_upgraded == conn_is_open(to));
}

static void *site_login(struct http_exchange *x)
{
	return slice_eq(http_header(x, "Authorization"), SLICE("ok")) ? x->http : NULL;
}

static const struct http_file site_files[] = { { "index.html", { (const uint8_t *)"<p>", 3 }, { 0 } },
	{ "a/b.js", { (const uint8_t *)"1;", 2 }, { 0 } }, { 0 } };
static const struct http_route site_routes[] = {
	{ "GET", "/echo/{name}", HTTP_ANYONE, 0, site_echo, NULL, "" },
	{ "POST", "/echo/{name}", HTTP_ANYONE, 10, site_echo, NULL, "" },
	{ "POST", "/own/{name}/x", HTTP_LOGIN, 10, site_echo, NULL, "" },
	{ "PUT", "/upload", HTTP_ANYONE, HTTP_STREAMED, site_upload, NULL, "" },
	{ "GET", "/later", HTTP_ANYONE, 0, site_later, NULL, "" },
	{ "GET", "/events", HTTP_ANYONE, 0, site_events, NULL, "" },
	{ "GET", "/socket", HTTP_ANYONE, 0, site_socket, NULL, "" },
	{ "GET", "/to/{status}", HTTP_ANYONE, 0, site_redirect, NULL, "" },
	{ "POST", "/to/{status}", HTTP_ANYONE, 10, site_redirect, NULL, "" },
	{ "GET", "/files/{file...}", HTTP_ANYONE, 0, http_serve_files, site_files, "" },
	{ "POST", "/large", HTTP_ANYONE, MIB, site_large, NULL, "" },
};
static const struct http_site site_table = {
	.routes = site_routes, .route_count = COUNT_OF(site_routes), .login = site_login
};

#define SITE_HANDSHAKE                                                                                                 \
	"GET /socket HTTP/1.1\r\nHost: x\r\nUpgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\n"                 \
	"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt, nats\r\nSec-WebSocket-Key: "                       \
	"dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"

#endif
