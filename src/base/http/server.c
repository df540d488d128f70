/* SPDX-License-Identifier: Apache-2.0 */
/* HTTP connections; each handles one request after the other. A header block is parsed when it is complete, so that
 * head.c can check it as a whole. Pending responses delay the next request. */
#include "http_internal.h"

#define HTTP_REQUEST_NS SECONDS(10)
#define HTTP_IDLE_NS SECONDS(60)     /* between two requests */
#define HTTP_PAUSE_NS MILLIS(5)      /* while responses are pending */
enum { HTTP_PROGRESS_BYTES = 4096 }; /* of a buffered body renew its time; a trickle must not hold a connection */

static void http_timer_start(struct http_conn *hc, uint64_t ns)
{
	io_timer_start(hc->exchange.http->net->io, &hc->timer, ns);
}
static void http_timer_stop(struct http_conn *hc) { io_timer_stop(hc->exchange.http->net->io, &hc->timer); }

/* ---- parser callbacks: they only set fields ---- */

static int http_on_url(llhttp_t *p, const char *at, size_t n)
{
	struct http_conn *hc = p->data;
	buf_append(&hc->url, at, n);
	return 0;
}

static int http_on_headers_complete(llhttp_t *p)
{
	if (p->method != HTTP_CONNECT) p->upgrade = 0; /* the handler may take an offer to upgrade (RFC 9110 §7.8) */
	return 0;
}

static int http_on_body(llhttp_t *p, const char *at, size_t n)
{
	struct http_conn *hc = p->data;
	hc->body_bytes += n;
	if (hc->body_bytes > hc->body_bytes_max) return HPE_USER;
	if (!hc->refusal && hc->exchange.route->body_bytes_max) buf_append(&hc->body, at, n);
	return 0;
}

static int http_on_complete(llhttp_t *p)
{
	struct http_conn *hc = p->data;
	hc->is_complete = true;
	return HPE_PAUSED; /* one request at a time: the conn keeps later input */
}

static const llhttp_settings_t http_settings = {
	.on_url = http_on_url,
	.on_headers_complete = http_on_headers_complete,
	.on_body = http_on_body,
	.on_message_complete = http_on_complete,
};

/* ---- exchanges ---- */

static void http_body_charge(struct http_conn *hc)
{
	struct mem_quota *memory = hc->exchange.http->memory;
	if (!memory) return;
	mem_quota_release(memory, hc->charged_bytes);
	hc->charged_bytes = hc->body.cap;
	mem_quota_charge_unchecked(memory, hc->charged_bytes);
}

static void http_request_reset(struct http_conn *hc)
{
	llhttp_init(&hc->parser, HTTP_REQUEST, &http_settings);
	hc->parser.data = hc;
	hc->exchange = (struct http_exchange) { .http = hc->exchange.http, .server = hc->exchange.http };
	hc->state = HTTP_IN_HEAD;
	hc->is_complete = hc->is_begun = hc->is_paused = hc->is_chunked = hc->is_expecting = false;
	if (hc->place == HTTP_CLAIMED) http_place_move(hc, HTTP_RESTING);
	hc->refusal = 0;
	hc->body_bytes = 0;
	list_remove_if_linked(&hc->task.link);
	buf_clear(&hc->head);
	buf_clear(&hc->url);
	buf_clear(&hc->reply_headers);
	buf_deinit(&hc->body);
	http_body_charge(hc);
}

void http_exchange_end(struct http_conn *hc, bool keeps_alive)
{
	http_request_reset(hc);
	http_timer_stop(hc);
	if (!keeps_alive) conn_close_flushed(&hc->conn);
	if (!conn_is_open(&hc->conn)) return;
	/* Behind a proxy the next request may be of another account. A large response remains charged to this one. */
	if (conn_pending_bytes_max(&hc->conn) <= CONN_RESERVE_MAX) conn_charge_to(&hc->conn, hc->exchange.http->memory);
	http_timer_start(hc, hc->exchange.http->idle_ns);
	conn_stall(&hc->conn, 0); /* a page may visit every client, so the loop serves others first */
	conn_resume(&hc->conn);
}

static void http_exchange_cancel(struct http_conn *hc)
{
	struct http_exchange x = hc->exchange;
	http_request_reset(hc);
	http_timer_stop(hc);
	if (x.on_cancel) x.on_cancel(x.arg);
}

void http_conn_drop(struct http_conn *hc)
{
	http_place_move(hc, HTTP_NOWHERE);
	http_exchange_cancel(hc);
	conn_close(&hc->conn);
}

/* Answers input that is no valid request, and closes the connection. */
static void http_refuse(struct http_conn *hc, unsigned status, const char *why)
{
	struct buf text = { 0 };
	bool has_responded = hc->state == HTTP_IN_STREAM;
	const struct http_site *site = hc->exchange.server->site;
	const struct http_route *route = hc->exchange.route;
	buf_printf(&text, "%u %s: %s\n", status, http_status_text(status), why);
	http_exchange_cancel(hc);
	if (has_responded) {
		conn_close(&hc->conn);
	} else if (site->reject) {
		hc->state = HTTP_IN_HANDLER;
		hc->exchange.route = route;
		site->reject(&hc->exchange, status, why);
	} else {
		hc->state = HTTP_IN_HANDLER;
		http_reply(&hc->exchange, status, HTTP_TYPE_TEXT, buf_slice(&text));
	}
	buf_deinit(&text);
}

static void http_request_ready(struct http_conn *hc)
{
	hc->state = HTTP_READY;
	hc->exchange.body = buf_slice(&hc->body);
	http_place_move(hc, hc->place); /* a connection that is in use gives way last */
	http_timer_stop(hc);
	conn_hold(&hc->conn);
	io_defer(hc->conn.net->io, &hc->task);
}

static void http_on_task(struct io_task *t)
{
	struct http_conn *hc = CONTAINER_OF(t, struct http_conn, task);
	ASSERT(hc->state == HTTP_READY);
	struct net *net = hc->conn.net;
	if (net_turn_is_full(net, false)) {
		http_timer_start(hc, 0);
		return;
	}

	const uint64_t began_ns = io_now_precise_ns(net->io);
	hc->state = HTTP_IN_HANDLER;
	http_route_run(hc);
	net->input_ns += io_now_precise_ns(net->io) - began_ns;
	if (hc->state == HTTP_IN_HEAD) return;
	if (hc->is_complete && hc->exchange.server->site->notices_close) conn_resume(&hc->conn);
	if (hc->body_bytes_max != HTTP_STREAMED) return;
	ASSERT(hc->exchange.on_body);
	if (hc->is_complete)
		hc->exchange.on_body(&hc->exchange, SLICE_NULL, true);
	else
		http_body_pause(&hc->exchange, hc->is_paused);
}

static void http_ask_for_body(struct http_conn *hc)
{
	if (hc->is_expecting && hc->state != HTTP_IN_STREAM)
		conn_write(&hc->conn, SLICE("HTTP/1.1 100 Continue\r\n\r\n"));
	hc->is_expecting = false;
}

uint64_t http_body_announced_bytes(struct http_exchange *x)
{
	const struct http_conn *hc = http_conn_of(x);
	return hc->parser.flags & F_CHUNKED ? 0 : hc->parser.content_length;
}

void http_body_pause(struct http_exchange *x, bool is_paused)
{
	struct http_conn *hc = http_conn_of(x);
	ASSERT(hc->state >= HTTP_IN_HANDLER && hc->body_bytes_max == HTTP_STREAMED);
	hc->is_paused = is_paused;
	if (hc->is_complete) return;
	if (is_paused) {
		http_timer_stop(hc);
		conn_hold(&hc->conn);
	} else {
		http_ask_for_body(hc);
		http_timer_start(hc, hc->exchange.http->request_ns);
		conn_resume(&hc->conn);
	}
}

/* ---- input ---- */

static void http_refuse_body(struct http_conn *hc)
{
	struct buf why = { 0 };
	buf_printf(&why, "the body is larger than %llu bytes", (unsigned long long)hc->body_bytes_max);
	http_refuse(hc, 413, buf_str(&why));
	buf_deinit(&why);
}

/* Feeds the parser and returns the bytes consumed. Refuses invalid input. */
static size_t http_feed(struct http_conn *hc, struct slice in)
{
	llhttp_errno_t e = llhttp_execute(&hc->parser, (const char *)in.p, in.n);
	if (e == HPE_OK) return in.n;
	if (e == HPE_PAUSED) return (size_t)((const uint8_t *)llhttp_get_error_pos(&hc->parser) - in.p);
	if (e == HPE_USER)
		http_refuse_body(hc);
	else
		http_refuse(hc, 400, llhttp_get_error_reason(&hc->parser));
	return in.n;
}

static bool http_body_is_large(const struct http_conn *hc)
{
	uint64_t bytes_max = hc->exchange.server->site->buffered_bytes_max;
	return bytes_max && hc->body_bytes_max > bytes_max &&
	       ((hc->parser.flags & F_CHUNKED) || hc->parser.content_length > bytes_max || hc->is_expecting);
}

/* Decides what happens to the body. A client that waits with Expect is refused before it sends one. */
static void http_request_begin(struct http_conn *hc, bool is_1_1)
{
	hc->is_expecting =
		is_1_1 && !hc->is_complete && http_header_has(&hc->exchange, "Expect", SLICE("100-continue"));
	http_route_choose(hc);
	uint64_t limit = hc->refusal ? 0 : hc->exchange.route->body_bytes_max;
	hc->body_bytes_max = limit ? limit : HTTP_IGNORED_BYTES_MAX;
	hc->state = HTTP_IN_BODY;
	bool is_too_large = hc->parser.content_length > hc->body_bytes_max;
	if (limit && !is_too_large && http_body_is_large(hc)) limit = hc->body_bytes_max = HTTP_STREAMED;
	hc->exchange.is_streamed = limit == HTTP_STREAMED;
	if (hc->refusal && (hc->is_expecting || (is_too_large && hc->refusal == 401))) {
		http_request_ready(hc);
	} else if (is_too_large) {
		http_refuse_body(hc);
	} else {
		if (limit != HTTP_STREAMED) http_ask_for_body(hc);
		if (hc->is_complete || limit == HTTP_STREAMED) http_request_ready(hc);
	}
}

/* Parses a complete header block; returns 0 if it is incomplete. */
static size_t http_read_head(struct http_conn *hc, struct slice in)
{
	/* Some clients send an empty line after a body (RFC 9112 §2.2). */
	if (slice_has_prefix(in, SLICE("\r\n"))) return 2;
	struct slice limited = slice_first(in, HTTP_BLOCK_BYTES_MAX + 1),
		     head = slice_first(in, http_head_bytes(limited));
	const char *fault = http_head_size_fault(head.n ? head : limited);
	if (fault) http_refuse(hc, 431, fault);
	if (fault || head.n == 0) return 0;
	fault = http_head_line_fault(head);
	hc->body_bytes_max = 0;
	size_t used = fault ? head.n : http_feed(hc, head);
	if (!conn_is_open(&hc->conn)) return used;
	buf_append_slice(&hc->head, head);
	bool is_1_1 = hc->parser.http_major == 1 && hc->parser.http_minor == 1;
	if (!fault) fault = http_head_repetition_fault(head, is_1_1);
	if (!fault && hc->parser.upgrade) fault = "no protocol to upgrade to";
	if (fault)
		http_refuse(hc, 400, fault);
	else
		http_request_begin(hc, is_1_1);
	return used;
}

static size_t http_read_body(struct http_conn *hc, struct slice in)
{
	const uint64_t steps_before = hc->body_bytes / HTTP_PROGRESS_BYTES;
	size_t used = http_feed(hc, in);
	http_body_charge(hc);
	if (hc->state == HTTP_IN_BODY && hc->body_bytes / HTTP_PROGRESS_BYTES > steps_before)
		http_timer_start(hc, hc->exchange.http->request_ns);
	if (hc->state == HTTP_IN_BODY && hc->is_complete) http_request_ready(hc);
	if (hc->state < HTTP_IN_HANDLER) return used;
	struct buf part = hc->body;
	hc->body = (struct buf) { 0 };
	if (hc->is_complete) {
		http_timer_stop(hc);
		if (hc->state == HTTP_IN_HANDLER && !hc->exchange.server->site->notices_close) conn_hold(&hc->conn);
	} else {
		http_timer_start(hc, hc->exchange.http->request_ns);
	}
	if (part.n || hc->is_complete) hc->exchange.on_body(&hc->exchange, buf_slice(&part), hc->is_complete);
	buf_deinit(&part);
	return used;
}

static size_t http_on_data(struct conn *c, const uint8_t *p, size_t n)
{
	struct http_conn *hc = CONTAINER_OF(c, struct http_conn, conn);
	size_t used = 0, took = 1;
	while (used < n && took && conn_is_open(c) && !c->paused) {
		struct slice in = slice_of(p + used, n - used);
		took = 0;
		if (hc->is_complete)
			conn_hold(c); /* the next request waits for the end of the response */
		else if (hc->state != HTTP_IN_HEAD)
			took = http_read_body(hc, in);
		else if (conn_pending_bytes(c) > HTTP_PENDING_BYTES_MAX)
			conn_stall(c, HTTP_PAUSE_NS);
		else
			took = http_read_head(hc, in);
		used += took;
	}
	bool is_unfinished = hc->state == HTTP_IN_BODY || (hc->state == HTTP_IN_HEAD && used < n);
	if (conn_is_open(c) && !c->paused && !hc->is_begun && is_unfinished) {
		hc->is_begun = true;
		http_timer_start(hc, hc->exchange.http->request_ns);
	}
	return used;
}

/* ---- lifecycle ---- */

void http_conn_free(struct http_conn *hc)
{
	ASSERT(hc->conn.state == CONN_CLOSED);
	http_place_move(hc, HTTP_NOWHERE);
	http_exchange_cancel(hc);
	list_remove_if_linked(&hc->link);
	hc->exchange.http->count--;
	buf_deinit(&hc->head);
	buf_deinit(&hc->url);
	buf_deinit(&hc->reply_headers);
	mem_free(hc);
}

static void http_on_end(struct conn *c, enum conn_end why)
{
	if (why == CONN_END_TLS) conn_log_refusal(c, "TLS handshake error");
	http_exchange_cancel(CONTAINER_OF(c, struct http_conn, conn));
}

static void http_on_closed(struct conn *c) { http_conn_free(CONTAINER_OF(c, struct http_conn, conn)); }

static void http_timed_out(struct io_timer *t)
{
	struct http_conn *hc = CONTAINER_OF(t, struct http_conn, timer);
	if (hc->state == HTTP_READY)
		io_defer(hc->conn.net->io, &hc->task);
	else if (hc->is_begun || hc->state != HTTP_IN_HEAD)
		http_refuse(hc, 408, "the request took too long");
	else if (conn_check_progress(&hc->conn) || conn_is_backed_up(&hc->conn))
		http_timer_start(hc, hc->exchange.http->idle_ns); /* the write deadline watches the last response */
	else
		conn_close(&hc->conn);
}

static void http_conn_open(struct http *h, struct io_stream *s, struct tls_context *tls)
{
	static const struct conn_ops ops = {
		.on_data = http_on_data, .on_end = http_on_end, .on_closed = http_on_closed
	};
	struct http_conn *hc = NEW(struct http_conn);
	hc->exchange.http = h;
	hc->timer.fire = http_timed_out;
	hc->task.run = http_on_task;
	h->count++;
	list_push_back(&h->open, &hc->link);
	http_place_move(hc, HTTP_STRANGER);
	http_request_reset(hc);
	conn_open(&hc->conn, h->net, s, &ops, h->memory);
	if (tls) conn_secure(&hc->conn, tls);
	http_timer_start(hc, hc->exchange.http->request_ns);
}

/* is_crowded: the process has few descriptors left. */
static void http_admit(struct http *h, struct io_stream *s, struct tls_context *tls, bool is_crowded)
{
	const bool may_use_reserve = h->listener.is_for_operators && h->count < net_operator_conns_max(h->net);
	const bool needs_room = (is_crowded && !may_use_reserve) || http_places_are_full(&h->places);
	if (needs_room && !http_places_make_room(&h->places))
		io_stream_close(s);
	else
		http_conn_open(h, s, tls);
}

static void http_on_accept(struct listener *l, struct io_stream *s)
{
	struct http *h = CONTAINER_OF(l, struct http, listener);
	http_admit(h, s, h->tls, false);
}

static void http_on_crowded(struct listener *l, struct io_stream *s)
{
	struct http *h = CONTAINER_OF(l, struct http, listener);
	http_admit(h, s, h->tls, true);
}

static void http_on_plain_accept(struct listener *l, struct io_stream *s)
{
	http_admit(CONTAINER_OF(l, struct http, plain_listener), s, NULL, false);
}

static void http_on_plain_crowded(struct listener *l, struct io_stream *s)
{
	http_admit(CONTAINER_OF(l, struct http, plain_listener), s, NULL, true);
}

void http_init(struct http *h, struct net *n, const struct http_site *site, const char *base_path)
{
	*h = (struct http) { .net = n, .site = site, .base_path = mem_strdup(base_path) };
	h->request_ns = HTTP_REQUEST_NS;
	h->idle_ns = HTTP_IDLE_NS;
	h->requests = mem_zalloc(site->route_count * sizeof *h->requests);
	h->listener = (struct listener) { .on_accept = http_on_accept, .on_refuse = http_on_crowded, .what = "http" };
	list_init(&h->open);
	http_places_init(&h->places);
}

void http_deinit(struct http *h)
{
	ASSERT(h->count == 0);
	tls_context_unref(h->tls);
	mem_free(h->base_path);
	mem_free(h->requests);
	*h = (struct http) { 0 };
}

void http_set_tls(struct http *h, struct tls_context *t)
{
	struct tls_context *old = h->tls;
	h->tls = t ? tls_context_ref(t) : NULL;
	tls_context_unref(old);
}

enum err http_open(struct http *h, const char *host, uint16_t port)
{
	enum err e = listener_open(&h->listener, h->net, host, port);
	if (e == OK) listener_addr(&h->listener, &h->addr);
	return e;
}

enum err http_open_plain(struct http *h, const char *host, uint16_t port)
{
	h->plain_listener = (struct listener) { .on_accept = http_on_plain_accept,
		.on_refuse = http_on_plain_crowded,
		.what = "http",
		.is_for_operators = h->listener.is_for_operators };
	enum err e = listener_open(&h->plain_listener, h->net, host, port);
	if (e == OK) listener_addr(&h->plain_listener, &h->plain_addr);
	return e;
}

void http_close(struct http *h)
{
	listener_close(&h->plain_listener);
	listener_close(&h->listener);
	LIST_EACH (at, &h->open) http_conn_drop(CONTAINER_OF(at, struct http_conn, link));
}

void http_peer(struct http_exchange *x, struct io_addr *out)
{
	struct http_conn *hc = http_conn_of(x);
	if (!hc->peer.host[0] && hc->conn.stream) io_stream_peer(hc->conn.stream, &hc->peer);
	*out = hc->peer;
}

uint8_t *http_connection_note(struct http_exchange *x) { return http_conn_of(x)->note; }

struct buf http_body_take(struct http_exchange *x)
{
	struct http_conn *hc = http_conn_of(x);
	struct buf body = hc->body;
	hc->body = (struct buf) { 0 };
	return body;
}
