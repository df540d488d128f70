/* SPDX-License-Identifier: Apache-2.0 */
/* The kind "http": a signed request for each message, one after the other. */
#include "webhook_sink.h"

#include <ctype.h>

#include "drivers/postgres_definition.h"
#include "thebes/connector.h"
#include "thebes/http.h"
#include "thebes/webhook.h"

#define CALL_NS SECONDS(1) /* then the flow acknowledges the finished messages */
#define RETRY_AFTER_NS_MAX SECONDS(3600)
enum { TOKEN_BYTES_MAX = 4096, ANSWER_BYTES_MAX = 64 * 1024 };

void hook_set_url(struct hook *h, struct slice path)
{
	struct slice query = slice_of_str(h->link->definition.url), base = http_split(&query, '?');
	buf_clear(&h->url);
	buf_append_slice(&h->url, base);
	if (path.n && base.p[base.n - 1] != '/') buf_append_byte(&h->url, '/');
	buf_append_slice(&h->url, slice_from(path, slice_has_prefix(path, SLICE("/"))));
	if (query.n) buf_printf(&h->url, "?%.*s", SLICE_FMT(query));
}

/* Some servers decode a path before they resolve its dots, and some end a segment at \ or ; too. So the path must stay below
 * the connector's in that reading too. */
static bool hook_compute(const struct flow_parts *parts, struct buf *to, struct buf *why)
{
	struct buf decoded = { 0 };
	for (size_t i = 0; i <= parts->count; i++) {
		struct slice value = i < parts->count ? parts->values[i] : SLICE_NULL;
		buf_append_slice(to, parts->literals[i]);
		buf_append_slice(&decoded, parts->literals[i]);
		for (size_t at = 0; at < value.n; at++) {
			uint8_t c = value.p[at];
			buf_printf(to, c < 0x80 && (isalnum(c) || strchr("-._~", c)) ? "%c" : "%%%02X", c);
			buf_append_byte(&decoded, c == '\\' || c == ';' ? '/' : c);
		}
	}
	bool is_below = path_stays_below(buf_str(&decoded));
	if (!is_below) buf_append_str(why, "a value would give the path a segment . or ..");
	buf_deinit(&decoded);
	return is_below;
}

static bool hook_check(const struct connector_definition *d, struct buf *why)
{
	struct http_origin origin;
	struct buf key = { 0 };
	bool has_key = webhook_key_decode(&key, slice_of_str(d->secret)) && key.n >= WEBHOOK_KEY_BYTES_MIN;
	bool is_path = path_stays_below(d->resource);
	buf_deinit(&key);
	for (const char *at = d->resource; *at; at++)
		is_path = is_path && (isalnum((uint8_t)*at) || strchr("/-._~", *at));
	if (connector_url_is_redacted(d->url))
		buf_append_str(why, "the url is redacted, and is not the one that the server has: give the whole url");
	else if (!http_url_origin(slice_of_str(d->url), &origin))
		buf_append_str(why, "the url of a webhook is ASCII, and has no user: give a login as the token");
	else if (!has_key)
		buf_printf(why, "a webhook needs its signing key as the secret, also with a new url: at least %d bytes",
			WEBHOOK_KEY_BYTES_MIN);
	else if (strlen(d->token) > TOKEN_BYTES_MAX)
		buf_printf(why, "the token of a webhook has at most %d bytes", TOKEN_BYTES_MAX);
	else if (!is_path)
		buf_append_str(
			why, "the path after the colon has letters, digits and / - . _ ~, and no segment . or ..");
	return why->n == 0;
}

/* ---- a request ---- */

/* Also appends the headers of the user's choice. A token with a blank names its own scheme, such as "Basic …". */
static void hook_print_login(struct buf *headers, const struct connector_definition *d)
{
	if (*d->token) buf_printf(headers, "Authorization: %s%s\r\n", strchr(d->token, ' ') ? "" : "Bearer ", d->token);
	buf_append_str(headers, d->headers);
}

/* HTTP allows fewer bytes in a header than NATS does. */
static void hook_print_header(struct buf *headers, const char *prefix, struct slice name, struct slice value)
{
	buf_append_str(headers, prefix);
	for (size_t i = 0; i < name.n; i++)
		buf_append_byte(headers, isalnum(name.p[i]) || name.p[i] == '_' || name.p[i] == '.' ? name.p[i] : '-');
	buf_append_str(headers, ": ");
	bool has_control = false;
	for (size_t i = 0; i < value.n; i++)
		has_control |= (value.p[i] < ' ' && value.p[i] != '\t') || value.p[i] == 0x7f;
	if (has_control)
		flow_bytes_encode(headers, value, false);
	else
		buf_append_slice(headers, value);
	buf_append_str(headers, "\r\n");
}

/* Web servers commonly refuse more than 8 KiB of headers, and each change of a wide table would become a dead letter. */
static bool header_is_long_definition(struct slice name, struct slice value)
{
	enum { SENT_DEFINITION_BYTES_MAX = 4 * 1024 };
	return value.n > SENT_DEFINITION_BYTES_MAX && slice_eq(name, SLICE(POSTGRES_DEFINITION_HEADER));
}

void hook_print_headers(struct buf *headers, const struct hook *h, const struct flow_msg *m)
{
	const struct connector_definition *d = &h->link->definition;
	struct slice left = m->header, name, value, type = connector_header_find(m->header, "Content-Type");
	hook_print_login(headers, d);
	hook_print_header(
		headers, "", SLICE("Content-Type"), type.n ? type : slice_of_str(connector_option(d, "content_type")));
	hook_print_header(headers, "", SLICE("Idempotency-Key"), m->key);
	hook_print_header(headers, "", SLICE("Thebes-Subject"), m->subject);
	while (connector_header_next(&left, &name, &value)) {
		bool is_trace =
			slice_eq_nocase(name, SLICE("traceparent")) || slice_eq_nocase(name, SLICE("tracestate"));
		if (!slice_eq_nocase(name, SLICE("Content-Type")) && !header_is_long_definition(name, value))
			hook_print_header(headers, is_trace ? "" : "Thebes-Header-", name, value);
	}
	webhook_sign(headers, buf_slice(&h->key), m->key, m->payload, io_wall_ns(h->link->io));
}

struct http_fetch_request hook_request_of(
	const struct hook *h, const char *method, struct slice headers, struct slice body)
{
	const struct link *l = h->link;
	return (struct http_fetch_request) { .method = method,
		.url = buf_slice(&h->url),
		.headers = headers,
		.body = body,
		.tls = l->tls,
		.timeout_ns = SECONDS(connector_option_number(&l->definition, "timeout_s")),
		.body_bytes_max = ANSWER_BYTES_MAX,
		.is_repeatable = true, /* by its Idempotency-Key */
		.needs_only_status = true,
		.memory = l->parts->memory };
}

static void hook_fetch(struct hook *h, const char *method, struct slice headers, struct slice body, http_fetch_fn *done)
{
	const struct http_fetch_request q = hook_request_of(h, method, headers, body);
	h->fetch = http_fetch(h->link->parts->net, &q, done, h);
}

/* ---- writing ---- */

static void hook_send_next(struct hook *h);

static const char *status_hint(unsigned status)
{
	if (status / 100 == 3) return " (redirects are not followed)";
	return status == 401 || status == 403 ? " (check the token and the signing key)" : "";
}

/* The body may be cut inside a character. */
static struct slice answer_text(struct slice body)
{
	enum { CHARACTER_BYTES_MAX = 4 };
	for (size_t cut = 0; cut < (body.n == ANSWER_BYTES_MAX ? CHARACTER_BYTES_MAX : 1); cut++)
		if (utf8_is_valid(slice_first(body, body.n - cut))) return slice_first(body, body.n - cut);
	return SLICE("(no text)");
}

void hook_print_refusal(struct buf *to, const struct hook *h, const struct http_fetch_result *r)
{
	link_print(h->link, to, "HTTP status %u%s%.*s", r->status, r->body.n ? ": " : "",
		SLICE_FMT(answer_text(slice_first(r->body, ANSWER_BYTES_MAX))));
}

void hook_note_problem(struct hook *h, const struct http_fetch_result *r)
{
	struct link *l = h->link;
	if (r->error != OK) {
		if (h->problem.n == 0) buf_append_str(&h->problem, *r->why ? r->why : "no answer");
		return;
	}
	const uint64_t pause_ns = u64_min(http_fetch_retry_after_ns(r, io_wall_ns(l->io)), RETRY_AFTER_NS_MAX);
	l->closed_until_ns = u64_max(l->closed_until_ns, io_now_ns(l->io) + pause_ns);
	if (h->problem.n == 0) buf_printf(&h->problem, "HTTP status %u%s", r->status, status_hint(r->status));
}

static void hook_write_done(void *arg, const struct http_fetch_result *r)
{
	struct hook *h = arg;
	struct link *l = h->link;
	unsigned class = r->status / 100;
	h->fetch = NULL;
	if (r->was_repeated && r->error == OK)
		link_log(l,
			"the receiver closed a connection without an answer, so it may have got the message %.*s twice",
			SLICE_FMT(h->msgs[l->done_count].key));
	if (r->error != OK || (class != 2 && !flow_status_refuses_message(r->status, l->definition.is_computed))) {
		hook_note_problem(h, r);
		link_fail(l, "%s", buf_str(&h->problem));
		return;
	}
	if (class == 4) {
		struct buf reason = { 0 };
		hook_print_refusal(&reason, h, r);
		link_reject(l, l->done_count, "%s", buf_str(&reason));
		buf_deinit(&reason);
	}
	l->done_count++;
	hook_send_next(h);
}

static void hook_send_next(struct hook *h)
{
	struct link *l = h->link;
	struct buf headers = { 0 };
	while (!h->fetch && l->done_count < h->count &&
		(l->done_count == 0 || io_now_ns(l->io) - h->began_ns < CALL_NS)) {
		const struct flow_msg *m = &h->msgs[l->done_count];
		buf_clear(&headers);
		hook_print_headers(&headers, h, m);
		hook_set_url(h, connector_resource(&l->definition, m));
		if (headers.n > HOOK_HEADERS_BYTES_MAX)
			link_reject(l, l->done_count++, "its headers have more than %d bytes as HTTP",
				HOOK_HEADERS_BYTES_MAX);
		else if (l->definition.is_computed && h->url.n > HTTP_URL_BYTES_MAX)
			link_reject(l, l->done_count++, "its URL has more than %d bytes", HTTP_URL_BYTES_MAX);
		else
			hook_fetch(h, connector_option(&l->definition, "method"), buf_slice(&headers), m->payload,
				hook_write_done);
	}
	buf_deinit(&headers);
	if (!h->fetch) link_written(l, l->done_count);
}

static void hook_write(struct link *l, const struct flow_msg *msgs, size_t count)
{
	struct hook *h = l->state;
	h->msgs = msgs;
	h->count = count;
	h->began_ns = io_now_ns(l->io);
	hook_send_next(h);
}

/* ---- the test: HEAD, so that the receiver takes nothing for a message ---- */

static void hook_test_done(void *arg, const struct http_fetch_result *r)
{
	struct hook *h = arg;
	h->fetch = NULL;
	if (r->error != OK) {
		link_fail(h->link, "%s", r->why);
	} else if (r->status / 100 == 3 || r->status == 401 || r->status == 407 ||
		   (r->status >= 500 && r->status != 501)) {
		link_fail(h->link, "HTTP status %u%s", r->status, status_hint(r->status));
	} else {
		link_log(h->link, "the server answers a HEAD request with status %u%s", r->status,
			r->status >= 400 ? ", so the test cannot show that it accepts the login and the path" : "");
		link_passed(h->link);
	}
}

static void hook_test(struct link *l)
{
	struct hook *h = l->state;
	struct buf headers = { 0 };
	hook_set_url(h, slice_of_str(l->definition.resource));
	hook_print_login(&headers, &l->definition);
	webhook_sign(&headers, buf_slice(&h->key), SLICE("test"), SLICE(""), io_wall_ns(l->io));
	hook_fetch(h, "HEAD", buf_slice(&headers), SLICE_NULL, hook_test_done);
	buf_deinit(&headers);
}

static void hook_open(struct link *l)
{
	struct hook *h = l->state = NEW(struct hook);
	h->link = l;
	list_init(&h->calls);
	bool has_key = webhook_key_decode(&h->key, slice_of_str(l->definition.secret));
	ASSERT(has_key);
}

static void hook_close(struct link *l)
{
	struct hook *h = l->state;
	if (h->fetch) http_fetch_cancel(h->fetch);
	hook_cancel_calls(h);
	buf_deinit(&h->problem);
	buf_deinit(&h->url);
	buf_deinit(&h->key);
	mem_free(h);
}

static const struct connector_scheme hook_schemes[] = { { "https", 443, true }, { "http", 80, false }, { 0 } };
static const struct connector_option hook_options[] = {
	{ "method", "POST", "the method of the requests", .choices = "POST PUT" },
	{ "content_type", "application/json", "for messages without a header Content-Type", .is_per_flow = true },
	{ "timeout_s", "30", "seconds for one request", .min = 1, .max = 300 },
	{ 0 },
};
static const struct link_ops hook_ops = {
	.open = hook_open, .close = hook_close, .test = hook_test, .write = hook_write, .ask = hook_ask
};
const struct connector_kind http_kind = { .name = "http",
	.schemes = hook_schemes,
	.options = hook_options,
	.sink_resource = "path",
	.has_token = true,
	.has_headers = true,
	.has_own_query = true,
	.check = hook_check,
	.compute = hook_compute,
	.link = &hook_ops };
