/* SPDX-License-Identifier: Apache-2.0 */
/* The requests and responses of the HTTP client.
 *
 *   start ──> a channel, idle or new ──> request ──> header block ──> body ──> done
 *     ^                                     │             │
 *     └──── the idle one was closed ────────┴── redirect ─┘ */
#include <time.h>

#include "channel.h"
#include "http_internal.h"
#include "thebes/base/header_names.h"

#define FETCH_TIMEOUT_NS SECONDS(30)
#define FETCH_BODY_WAIT_NS SECONDS(3) /* with needs_only_status */
/* Common servers close an idle connection after 5 seconds. A request that crosses the close has to be repeated. */
#define FETCH_IDLE_NS SECONDS(4)
enum {
	FETCH_BODY_BYTES_MAX = 1024 * 1024,
	FETCH_DROPPED_BYTES_MAX = 16 * 1024 * 1024, /* of a body, with needs_only_status */
	FETCH_SMALL_BYTES = 64 * 1024,
	FETCH_PROGRESS_BYTES = 16 * 1024, /* of a response renew the timeout; a trickle does not */
	FETCH_SAMPLES_PER_TIMEOUT = 8,    /* of the progress of a large request */
};

struct fetch_response {
	llhttp_t parser;
	unsigned status; /* 0 until the first line of the final response has arrived */
	bool is_begun, is_complete;
	bool can_keep; /* the connection, after the complete response */
	struct buf head, body;
	uint64_t dropped_bytes;
};

struct http_fetch {
	struct net *net; /* borrowed */
	http_fetch_fn *done;
	void *arg;
	struct io_timer timer;
	uint64_t timeout_ns, deadline_ns;
	struct io_task start;
	struct http_channel *channel; /* owned; may be NULL */
	bool is_reusing, was_repeated;
	/* the request */
	struct buf method, url, headers, body;
	struct http_url target;   /* borrows from `url` */
	struct tls_context *tls;  /* shared (ref) */
	struct mem_quota *memory; /* borrowed */
	size_t body_bytes_max;
	unsigned redirects_left;
	bool is_trusted, is_direct, is_repeatable, needs_only_status, was_redirected;
	struct fetch_response response;
};

struct slice http_fetch_header(const struct http_fetch_result *r, const char *name)
{
	struct slice lines = r->head;
	return http_head_next(&lines, name);
}

/* Returns seconds since 1970; 0 for an invalid date. */
static int64_t http_date_parse(struct slice value)
{
	char date[32] = "";
	struct tm t = { 0 };
	if (value.n && value.n < sizeof date) memcpy(date, value.p, value.n);
	const char *end = strptime(date, "%a, %d %b %Y %H:%M:%S GMT", &t);
	return end && !*end ? (int64_t)timegm(&t) : 0;
}

uint64_t http_fetch_retry_after_ns(const struct http_fetch_result *r, int64_t wall_ns)
{
	enum { SECONDS_MAX = 365 * 24 * 3600 };
	struct slice value = http_fetch_header(r, "Retry-After"); /* RFC 9110 §10.2.3 */
	uint64_t seconds;
	if (slice_to_u64(value, &seconds) == OK) return SECONDS(u64_min(seconds, SECONDS_MAX));
	int64_t ahead_s = http_date_parse(value) - wall_ns / (int64_t)NS_PER_S;
	return ahead_s > 0 ? SECONDS(u64_min((uint64_t)ahead_s, SECONDS_MAX)) : 0;
}

int64_t http_fetch_date_ns(const struct http_fetch_result *r)
{
	int64_t seconds = http_date_parse(http_fetch_header(r, "Date"));
	return seconds > 0 && seconds < INT64_MAX / (int64_t)NS_PER_S ? seconds * (int64_t)NS_PER_S : 0;
}

static void url_take_origin(const struct http_url *u, struct http_origin *out)
{
	static_assert(sizeof out->host == sizeof u->host, "the host is copied as a whole");
	*out = (struct http_origin) { .is_secure = u->is_secure, .port = u->port };
	memcpy(out->host, u->host, sizeof u->host);
}

bool http_url_origin(struct slice url, struct http_origin *out)
{
	struct http_url u;
	if (!http_url_parse(url, &u)) return false;
	url_take_origin(&u, out);
	return true;
}

/* ---- the end ---- */

static bool fetch_has_method(const struct http_fetch *f, const char *method)
{
	return slice_eq_str(buf_slice(&f->method), method);
}

/* A request on a used connection may have to be repeated. HEAD tests a server, so it gets a new one. So does a
 * PUT: a first attempt that arrives late could bring back an object that was deleted after the second. */
static bool fetch_can_reuse(const struct http_fetch *f)
{
	return !fetch_has_method(f, "HEAD") &&
	       (f->is_repeatable || fetch_has_method(f, "GET") || fetch_has_method(f, "DELETE"));
}

static bool fetch_is_sending(const struct http_fetch *f)
{
	return conn_pending_bytes_max(http_channel_conn(f->channel)) > 0;
}

static void fetch_release(struct http_fetch *f, uint64_t idle_ns)
{
	if (f->channel) http_channel_release(f->channel, idle_ns);
	f->channel = NULL;
}

void http_fetch_cancel(struct http_fetch *f)
{
	struct buf *owned[] = { &f->method, &f->url, &f->headers, &f->body, &f->response.head, &f->response.body };
	io_timer_stop(f->net->io, &f->timer);
	list_remove_if_linked(&f->start.link);
	fetch_release(f, 0);
	for (size_t i = 0; i < COUNT_OF(owned); i++) buf_deinit(owned[i]);
	tls_context_unref(f->tls);
	mem_free(f);
}

static unsigned fetch_proxy_status(const struct http_fetch *f)
{
	if (!f->channel) return 0;
	return http_channel_is_forwarded(f->channel, nullptr) ? f->response.status
							      : http_channel_proxy_status(f->channel);
}

/* Frees `f`, like all functions that end a request. */
static void fetch_fail(struct http_fetch *f, enum err e, const char *why)
{
	struct buf text = { 0 };
	if (f->target.host[0]) buf_printf(&text, "%s, port %u: ", f->target.host, f->target.port);
	buf_append_str(&text, why);
	f->done(f->arg, &(struct http_fetch_result) { .error = e,
				.why = buf_str(&text),
				.proxy_status = e == ERR_REFUSED ? fetch_proxy_status(f) : 0,
				.was_repeated = f->was_repeated });
	buf_deinit(&text);
	http_fetch_cancel(f);
}

/* Returns how long the connection may wait for another request. */
static uint64_t fetch_idle_ns(const struct http_fetch *f)
{
	const struct fetch_response *r = &f->response;
	struct slice lines = buf_slice(&r->head), hints = http_head_next(&lines, "Keep-Alive");
	const uint8_t *hint = hints.n ? memmem(hints.p, hints.n, "timeout=", strlen("timeout=")) : NULL;
	uint64_t seconds;
	/* A server that has refused a request may not have read its body, and would take it for the next request. */
	if (!r->can_keep || !fetch_can_reuse(f) || fetch_is_sending(f) || (f->body.n && r->status / 100 != 2)) return 0;
	if (!hint) return FETCH_IDLE_NS;
	hints = slice_from(hints, (size_t)(hint - hints.p) + strlen("timeout="));
	if (slice_to_u64(http_split(&hints, ','), &seconds) != OK) return FETCH_IDLE_NS;
	return u64_min(SECONDS(u64_min(seconds, 60)) / 5 * 4, FETCH_IDLE_NS);
}

static void fetch_succeed(struct http_fetch *f)
{
	struct fetch_response *r = &f->response;
	if (r->status == 407 && http_channel_is_forwarded(f->channel, NULL)) {
		fetch_fail(f, ERR_REFUSED,
			"the proxy refuses the request with HTTP status 407 (check the login in its URL)");
		return;
	}
	/* A server may accept a request first, and read its body afterwards. */
	if (r->status / 100 == 2 && fetch_is_sending(f)) conn_close_flushed(http_channel_conn(f->channel));
	fetch_release(f, fetch_idle_ns(f));
	f->done(f->arg, &(struct http_fetch_result) { .why = "",
				.status = r->status,
				.head = buf_slice(&r->head),
				.body = buf_slice(&r->body),
				.body_owner = &r->body,
				.was_repeated = f->was_repeated });
	http_fetch_cancel(f);
}

static bool fetch_has_enough(const struct http_fetch *f) { return f->needs_only_status && f->response.status; }

/* Ends a request whose response will not become complete. */
static void fetch_break(struct http_fetch *f, enum err e, const char *why)
{
	if (fetch_has_enough(f))
		fetch_succeed(f);
	else
		fetch_fail(f, e, why);
}

static void fetch_set_timer(struct http_fetch *f, uint64_t delay_ns_max)
{
	uint64_t now_ns = io_now_ns(f->net->io);
	if (f->headers.n + f->body.n >= NET_BACKLOG_BYTES_MIN && !fetch_has_enough(f))
		delay_ns_max = u64_min(delay_ns_max, f->timeout_ns / FETCH_SAMPLES_PER_TIMEOUT + 1);
	io_timer_start(f->net->io, &f->timer, u64_min(f->deadline_ns - u64_min(now_ns, f->deadline_ns), delay_ns_max));
}

static void fetch_renew_deadline(struct http_fetch *f) { f->deadline_ns = io_now_ns(f->net->io) + f->timeout_ns; }

static void fetch_on_timer(struct io_timer *t)
{
	struct http_fetch *f = CONTAINER_OF(t, struct http_fetch, timer);
	if (f->channel && conn_check_progress(http_channel_conn(f->channel))) fetch_renew_deadline(f);
	if (fetch_has_enough(f) && (f->response.status / 100 != 2 || !fetch_is_sending(f)))
		fetch_succeed(f);
	else if (io_now_ns(f->net->io) < f->deadline_ns)
		fetch_set_timer(f, fetch_has_enough(f) ? FETCH_BODY_WAIT_NS : UINT64_MAX);
	else
		fetch_fail(f, ERR_TIMEOUT, "no complete response in time");
}

/* ---- another attempt ---- */

static void fetch_restart(struct http_fetch *f)
{
	fetch_release(f, 0);
	f->response.status = 0;
	fetch_set_timer(f, UINT64_MAX);
	io_defer(f->net->io, &f->start);
}

/* The server has closed an idle connection while the request was on its way, or has failed while handling the request. A
 * client cannot tell which (RFC 9112 §9.3.1). */
static void fetch_repeat(struct http_fetch *f)
{
	diag_count(f->net->diag, COUNTER_http_requests_repeated);
	f->was_repeated = true;
	fetch_restart(f);
}

static bool url_has_same_origin(const struct http_url *a, const struct http_url *b)
{
	return a->is_secure == b->is_secure && a->port == b->port && strcmp(a->host, b->host) == 0;
}

static void fetch_leave_origin(struct http_fetch *f)
{
	struct buf kept = { 0 };
	struct slice lines = buf_slice(&f->headers), type = http_head_next(&lines, "Content-Type");
	if (type.p) buf_printf(&kept, "Content-Type: %.*s\r\n", SLICE_FMT(type));
	buf_deinit(&f->headers);
	f->headers = kept;
	f->is_trusted = false;
}

static void fetch_redirect(struct http_fetch *f, struct slice location)
{
	struct buf url = { 0 };
	struct http_url next;
	http_url_resolve(&url, &f->target, location);
	if (f->redirects_left == 0) {
		fetch_fail(f, ERR_LIMIT, "too many redirects");
	} else if (!http_url_parse(buf_slice(&url), &next)) {
		fetch_fail(f, ERR_PARSE, "the redirect has no valid URL");
	} else if (f->target.is_secure && !next.is_secure) {
		fetch_fail(f, ERR_DENIED, "a redirect from https to http is not followed");
	} else {
		unsigned status = f->response.status;
		if (status == 303 ? !fetch_has_method(f, "HEAD") : status < 303 && fetch_has_method(f, "POST")) {
			buf_clear(&f->method); /* RFC 9110 §15.4 */
			buf_append_str(&f->method, "GET");
			buf_deinit(&f->body);
		}
		if (!url_has_same_origin(&f->target, &next)) fetch_leave_origin(f);
		struct buf old = f->url;
		f->url = url;
		url = old;
		f->target = next;
		f->redirects_left--;
		f->was_redirected = true;
		fetch_restart(f);
	}
	buf_deinit(&url);
}

/* ---- the response ---- */

static int fetch_on_headers_complete(llhttp_t *p)
{
	const struct http_fetch *f = p->data;
	return fetch_has_method(f, "HEAD") || p->status_code == 204 || p->status_code == 304; /* 1: no body follows */
}

static int fetch_on_body(llhttp_t *p, const char *at, size_t n)
{
	struct http_fetch *f = p->data;
	struct fetch_response *r = &f->response;
	size_t kept = size_min(n, f->body_bytes_max - r->body.n);
	if (kept < n && !f->needs_only_status) return HPE_USER;
	if ((r->body.n + kept) / FETCH_PROGRESS_BYTES > r->body.n / FETCH_PROGRESS_BYTES) fetch_renew_deadline(f);
	buf_append(&r->body, at, kept);
	r->dropped_bytes += n - kept;
	return r->dropped_bytes > FETCH_DROPPED_BYTES_MAX && !fetch_is_sending(f) ? HPE_USER : 0;
}

static int fetch_on_complete(llhttp_t *p)
{
	struct fetch_response *r = &((struct http_fetch *)p->data)->response;
	/* Some servers send the body that they have announced, although the response must have none. */
	bool may_get_body = p->flags & F_SKIPBODY && (p->content_length > 0 || p->flags & F_CHUNKED);
	r->is_complete = true;
	r->can_keep = llhttp_should_keep_alive(p) && !may_get_body;
	return HPE_PAUSED;
}

static void fetch_response_reset(struct http_fetch *f)
{
	static const llhttp_settings_t settings = { .on_headers_complete = fetch_on_headers_complete,
		.on_body = fetch_on_body,
		.on_message_complete = fetch_on_complete };
	struct fetch_response *r = &f->response;
	buf_clear(&r->head);
	buf_clear(&r->body);
	*r = (struct fetch_response) { .head = r->head, .body = r->body };
	llhttp_init(&r->parser, HTTP_RESPONSE, &settings);
	r->parser.data = f;
}

/* Returns false if the request has ended. */
static bool fetch_feed(struct http_fetch *f, struct slice in)
{
	struct fetch_response *r = &f->response;
	llhttp_errno_t e = llhttp_execute(&r->parser, (const char *)in.p, in.n);
	if (e == HPE_PAUSED && llhttp_get_error_pos(&r->parser) != (const char *)in.p + in.n) r->can_keep = false;
	if (e == HPE_OK || e == HPE_PAUSED) return true;
	if (e == HPE_USER)
		fetch_break(f, ERR_TOO_LARGE, "the response is larger than the limit");
	else
		fetch_break(f, ERR_PARSE, "the response is not valid HTTP");
	return false;
}

/* Consumes one header block, if it is complete. Returns false if the request has ended, or has left its channel. */
static bool fetch_read_head(struct http_fetch *f, struct slice *in)
{
	struct fetch_response *r = &f->response;
	struct slice head = slice_first(*in, http_head_bytes(slice_first(*in, HTTP_BLOCK_BYTES_MAX))), lines = head;
	unsigned status = http_head_status(*in);
	if (status == 408 && f->is_reusing) { /* some servers end an idle connection with it */
		fetch_repeat(f);
		return false;
	}
	if (status >= 200 && !r->status) {
		r->status = status;
		if (f->needs_only_status) fetch_set_timer(f, FETCH_BODY_WAIT_NS);
	}
	if (head.n == 0 && in->n < HTTP_BLOCK_BYTES_MAX) return true;
	if (head.n == 0 || status == 0) {
		fetch_break(f, head.n ? ERR_PARSE : ERR_TOO_LARGE,
			head.n ? "the response is not valid HTTP" : "the header block is larger than 64 KiB");
		return false;
	}
	*in = slice_from(*in, head.n);
	buf_append_slice(&r->head, head);
	if (!fetch_feed(f, head)) return false;
	struct slice location = http_head_next(&lines, "Location");
	bool is_redirect = (status >= 301 && status <= 303) || status == 307 || status == 308;
	if (is_redirect && location.p && (f->redirects_left || f->was_redirected)) {
		fetch_redirect(f, location);
		return false;
	}
	if (status < 200) fetch_response_reset(f); /* an interim response */
	return true;
}

static size_t fetch_on_data(void *owner, struct slice all)
{
	struct http_fetch *f = owner;
	struct fetch_response *r = &f->response;
	struct slice in = all;
	for (size_t before = 0; r->head.n == 0 && in.n != before;) {
		before = in.n;
		if (!fetch_read_head(f, &in)) return all.n;
	}
	r->is_begun = true;
	if (r->head.n && in.n) {
		if (r->is_complete)
			r->can_keep = false;
		else if (!fetch_feed(f, in))
			return all.n;
		in.n = 0;
	}
	if (r->is_complete)
		fetch_succeed(f);
	else if (r->body.n + r->dropped_bytes < FETCH_SMALL_BYTES)
		io_stream_acknowledge(http_channel_conn(f->channel)->stream);
	return all.n - in.n;
}

static void fetch_on_end(void *owner, enum err e, const char *why)
{
	struct http_fetch *f = owner;
	struct fetch_response *r = &f->response;
	if (e == ERR_EOF && r->head.n) (void)llhttp_finish(&r->parser); /* a body without a length ends here */
	r->can_keep = false;
	if (r->is_complete)
		fetch_succeed(f);
	else if (f->is_reusing && !r->is_begun)
		fetch_repeat(f);
	else
		fetch_break(f, e == ERR_EOF ? ERR_RESET : e, why);
}

/* ---- the request ---- */

static bool fetch_has_header(const struct http_fetch *f, const char *name)
{
	for (struct slice lines = buf_slice(&f->headers); lines.n;) {
		struct slice line = http_split(&lines, '\n');
		if (slice_eq_nocase(http_split(&line, ':'), slice_of_str(name))) return true;
	}
	return false;
}

static void fetch_write(void *owner)
{
	struct http_fetch *f = owner;
	const struct http_url *u = &f->target;
	struct conn *c = http_channel_conn(f->channel);
	struct buf head = { 0 }, for_proxy = { 0 };
	buf_printf(&head, "%s ", buf_str(&f->method));
	if (http_channel_is_forwarded(f->channel, &for_proxy))
		buf_printf(&head, "http://%.*s", SLICE_FMT(u->authority));
	buf_printf(&head, "%.*s%s%.*s HTTP/1.1\r\nHost: %.*s\r\n%s", SLICE_FMT(u->path.n ? u->path : SLICE("/")),
		u->query.n ? "?" : "", SLICE_FMT(u->query), SLICE_FMT(u->authority), buf_str(&for_proxy));
	if (!fetch_has_header(f, "User-Agent")) buf_append_str(&head, "User-Agent: thebes/" THEBES_VERSION "\r\n");
	if (!fetch_can_reuse(f)) buf_append_str(&head, "Connection: close\r\n");
	if (f->body.n || (!fetch_has_method(f, "GET") && !fetch_has_method(f, "HEAD")))
		buf_printf(&head, "Content-Length: %zu\r\n", f->body.n);
	buf_printf(&head, "%.*s\r\n", SLICE_FMT(buf_slice(&f->headers)));
	(void)conn_check_progress(c); /* a handshake or an earlier request is no progress of this one */
	conn_write(c, buf_slice(&head));
	conn_write(c, buf_slice(&f->body));
	buf_deinit(&head);
	buf_deinit(&for_proxy);
	diag_count(f->net->diag, COUNTER_http_requests_sent);
}

static void fetch_connect(struct http_fetch *f)
{
	static const struct http_channel_ops ops = {
		.on_ready = fetch_write, .on_data = fetch_on_data, .on_end = fetch_on_end
	};
	struct http_channel_request q = { .tls = f->target.is_secure ? f->tls : NULL,
		.memory = f->memory,
		.is_trusted = f->is_trusted,
		.is_direct = f->is_direct };
	url_take_origin(&f->target, &q.origin);
	fetch_response_reset(f);
	if (fetch_can_reuse(f) && !f->was_repeated) f->channel = http_channel_take(f->net, &q, &ops, f);
	f->is_reusing = f->channel != NULL;
	if (f->is_reusing)
		fetch_write(f);
	else
		f->channel = http_channel_open(f->net, &q, &ops, f);
}

/* Refuses lines that would change where the request ends, or whom it is for. */
static bool headers_are_valid(struct slice lines)
{
	static const char *const own[] = { "Host", "Connection", "Content-Length", "Transfer-Encoding", "Upgrade" };
	if (lines.n > HTTP_HEAD_BYTES_MAX || (lines.n && lines.p[lines.n - 1] != '\n')) return false;
	while (lines.n) {
		struct slice value = http_split(&lines, '\n'), name = http_split(&value, ':');
		if (!header_name_is_token(name) || value.n == 0 || value.p[value.n - 1] != '\r') return false;
		for (size_t i = 0; i + 1 < value.n; i++)
			if (value.p[i] < ' ' && value.p[i] != '\t') return false;
		for (size_t i = 0; i < COUNT_OF(own); i++)
			if (slice_eq_nocase(name, slice_of_str(own[i]))) return false;
	}
	return true;
}

static void fetch_start(struct io_task *t)
{
	struct http_fetch *f = CONTAINER_OF(t, struct http_fetch, start);
	if (!http_url_parse(buf_slice(&f->url), &f->target)) {
		f->target.host[0] = '\0';
		fetch_fail(f, ERR_INVALID, "expected a URL with http:// or https://, a host, and no user or spaces");
	} else if (!header_name_is_token(buf_slice(&f->method)) || !headers_are_valid(buf_slice(&f->headers))) {
		fetch_fail(f, ERR_INVALID, "the method or a header is invalid");
	} else if (f->target.is_secure && !f->tls) {
		fetch_fail(f, ERR_INVALID, "https is not available for this request");
	} else {
		fetch_connect(f);
	}
}

struct http_fetch *http_fetch(struct net *n, const struct http_fetch_request *q, http_fetch_fn *done, void *arg)
{
	struct http_fetch *f = NEW(struct http_fetch);
	*f = (struct http_fetch) { .net = n,
		.done = done,
		.arg = arg,
		.timer.fire = fetch_on_timer,
		.start.run = fetch_start,
		.tls = q->tls ? tls_context_ref(q->tls) : NULL,
		.memory = q->memory,
		.body_bytes_max = q->body_bytes_max ? q->body_bytes_max : FETCH_BODY_BYTES_MAX,
		.redirects_left = q->redirects_max,
		.timeout_ns = q->timeout_ns ? q->timeout_ns : FETCH_TIMEOUT_NS,
		.is_trusted = q->is_trusted,
		.is_direct = q->is_direct,
		.is_repeatable = q->is_repeatable,
		.needs_only_status = q->needs_only_status };
	buf_append_str(&f->method, q->method);
	buf_append_slice(&f->url, q->url);
	buf_append_slice(&f->headers, q->headers);
	buf_append_slice(&f->body, q->body);
	fetch_renew_deadline(f);
	fetch_set_timer(f, UINT64_MAX);
	io_defer(n->io, &f->start);
	return f;
}
