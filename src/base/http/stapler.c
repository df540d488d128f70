/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/stapler.h"

#include "thebes/backoff.h"
#include "thebes/base/text.h"
#include "thebes/http_fetch.h"
#include "thebes/ocsp.h"
#include "thebes/tls_client.h"

#define FETCH_NS SECONDS(5)
#define RETRY_FIRST_NS MILLIS(500)
#define RETRY_NS_MAX SECONDS(30)
enum { REFRESH_S_MAX = 24 * 3600, REDIRECTS_MAX = 3 };

struct stapler {
	struct net *net;         /* borrowed */
	struct list watches;     /* of struct status_watch (owned) */
	struct buf responders;   /* each followed by a NUL */
	struct tls_context *tls; /* shared (ref); NULL until a responder has https */
	struct buf text;
};

/* One certificate. */
struct status_watch {
	struct list link;
	struct stapler *stapler;     /* borrowed */
	struct tls_context *context; /* shared (ref) */
	size_t index;
	const char *title;
	struct buf responders, request;
	struct ocsp_staple *staple; /* owned; NULL: it has never had a status */
	struct ocsp_status status;
	/* the round of requests */
	struct http_fetch *fetch; /* borrowed while one is in flight */
	size_t responder_at;
	bool uses_get;
	uint64_t failure_count; /* rounds since the last status */
	struct buf why;         /* of the last failure */
	struct io_timer timer;
};

static int64_t watch_now_s(const struct status_watch *w) { return io_wall_ns(w->stapler->net->io) / (int64_t)NS_PER_S; }

static const char *watch_verdict(const struct status_watch *w)
{
	return w->status.verdict == OCSP_GOOD ? "good" : w->status.verdict == OCSP_REVOKED ? "revoked" : "unknown";
}

/* ---- responses ---- */

/* Returns the reason why the response is not used, or NULL. An older one could hide a revocation. */
static const char *watch_take(struct status_watch *w, struct slice response)
{
	struct net *n = w->stapler->net;
	struct ocsp_status status;
	int64_t now_s = watch_now_s(w);
	const char *why = ocsp_response_check(w->context, w->index, response, now_s, &status);
	if (why) return why;
	if (w->staple && status.from_s < w->status.from_s) return "the response is older than the last one";
	struct ocsp_staple *old = w->staple;
	w->staple = ocsp_staple_add(n, w->context, w->index, response, status.until_s);
	ocsp_staple_remove(old);
	w->status = status;
	w->failure_count = 0;
	uint64_t left_s = u64_min((uint64_t)(status.until_s - now_s), 2 * (uint64_t)REFRESH_S_MAX);
	io_timer_start(n->io, &w->timer, SECONDS(left_s) / 2);
	diag_line(n->diag, status.verdict == OCSP_GOOD ? DIAG_INFO : DIAG_ERROR,
		"The OCSP status of the certificate of %s is %s, for %lld s", w->title, watch_verdict(w),
		(long long)(status.until_s - now_s));
	return NULL;
}

static void watch_round_failed(struct status_watch *w)
{
	struct net *n = w->stapler->net;
	int64_t left_s = w->staple ? w->status.until_s - watch_now_s(w) : 0;
	uint64_t pause_ns = backoff_delay(w->failure_count++, RETRY_FIRST_NS, RETRY_NS_MAX);
	diag_count(n->diag, COUNTER_ocsp_fetches_failed);
	if (left_s > 0)
		diag_line(n->diag, DIAG_WARN,
			"No new OCSP status for the certificate of %s: %s. The last one ends in %lld s", w->title,
			buf_str(&w->why), (long long)left_s);
	else
		diag_line(n->diag, DIAG_ERROR,
			"No OCSP status for the certificate of %s: %s. Its handshakes fail until there is one",
			w->title, buf_str(&w->why));
	io_timer_start(n->io, &w->timer, pause_ns);
}

/* ---- requests ---- */

static void watch_ask(struct status_watch *w);

static void watch_fetch_done(void *arg, const struct http_fetch_result *r)
{
	struct status_watch *w = arg;
	w->fetch = NULL;
	buf_clear(&w->why);
	if (r->error != OK) {
		buf_append_str(&w->why, r->why);
	} else if (r->status != 200) {
		buf_printf(&w->why, "the responder answers with the status %u", r->status);
	} else {
		const char *why = watch_take(w, r->body);
		if (!why) return;
		buf_append_str(&w->why, why);
	}
	w->uses_get = !w->uses_get && r->error == OK && r->status != 200;
	if (!w->uses_get) w->responder_at += strlen((const char *)w->responders.p + w->responder_at) + 1;
	watch_ask(w);
}

/* RFC 6960, appendix A.1 */
static void url_append_request(struct buf *url, struct slice request)
{
	struct buf text = { 0 };
	base64_encode(&text, request);
	if (url->n && url->p[url->n - 1] != '/') buf_append_byte(url, '/');
	for (size_t i = 0; i < text.n; i++) buf_printf(url, strchr("+/=", text.p[i]) ? "%%%02X" : "%c", text.p[i]);
	buf_deinit(&text);
}

static void watch_ask(struct status_watch *w)
{
	struct stapler *s = w->stapler;
	struct buf url = { 0 };
	if (w->responder_at >= w->responders.n) {
		watch_round_failed(w);
		return;
	}
	buf_append_str(&url, (const char *)w->responders.p + w->responder_at);
	if (!s->tls && slice_has_prefix(buf_slice(&url), SLICE("https:")))
		s->tls = tls_client_context_new(SLICE_NULL, NULL, &w->why);
	if (w->uses_get) url_append_request(&url, buf_slice(&w->request));
	const struct http_fetch_request q = { .method = w->uses_get ? "GET" : "POST",
		.url = buf_slice(&url),
		.headers = w->uses_get ? SLICE_NULL : SLICE("Content-Type: application/ocsp-request\r\n"),
		.body = w->uses_get ? SLICE_NULL : buf_slice(&w->request),
		.tls = s->tls,
		.timeout_ns = FETCH_NS,
		.body_bytes_max = OCSP_RESPONSE_BYTES_MAX,
		.redirects_max = REDIRECTS_MAX,
		.is_trusted = true,
		.is_repeatable = true };
	w->fetch = http_fetch(s->net, &q, watch_fetch_done, w);
	buf_deinit(&url);
}

static void watch_begin_round(struct io_timer *t)
{
	struct status_watch *w = CONTAINER_OF(t, struct status_watch, timer);
	w->responder_at = 0;
	w->uses_get = false;
	watch_ask(w);
}

/* ---- the stapler ---- */

struct stapler *stapler_new(struct net *n, struct tls_names responders)
{
	struct stapler *s = NEW(struct stapler);
	s->net = n;
	list_init(&s->watches);
	for (size_t i = 0; i < responders.count; i++)
		buf_append(&s->responders, responders.at[i], strlen(responders.at[i]) + 1);
	return s;
}

void stapler_add(struct stapler *s, struct tls_context *t, const char *title)
{
	for (size_t i = 0; i < ocsp_certificate_count(t); i++) {
		struct status_watch *w = NEW(struct status_watch);
		*w = (struct status_watch) { .stapler = s,
			.context = tls_context_ref(t),
			.index = i,
			.title = title,
			.timer.fire = watch_begin_round };
		list_push_back(&s->watches, &w->link);
		if (s->responders.n)
			buf_append_slice(&w->responders, buf_slice(&s->responders));
		else
			ocsp_responders_append(&w->responders, t, i);
		if (w->responders.n == 0) buf_append_str(&w->why, "it names no responder, and ocsp.url is not set");
		ocsp_request_append(&w->request, t, i);
		(void)watch_take(w, ocsp_staple_find(s->net, t, i));
		io_timer_start(s->net->io, &w->timer, 0);
	}
}

void stapler_free(struct stapler *s)
{
	if (!s) return;
	for (struct list *at; (at = list_pop_front(&s->watches)) != NULL;) {
		struct status_watch *w = CONTAINER_OF(at, struct status_watch, link);
		if (w->fetch) http_fetch_cancel(w->fetch);
		io_timer_stop(s->net->io, &w->timer);
		ocsp_staple_remove(w->staple);
		tls_context_unref(w->context);
		buf_deinit(&w->responders);
		buf_deinit(&w->request);
		buf_deinit(&w->why);
		mem_free(w);
	}
	tls_context_unref(s->tls);
	buf_deinit(&s->responders);
	buf_deinit(&s->text);
	mem_free(s);
}

bool stapler_has_tried_all(const struct stapler *s)
{
	if (!s) return true;
	LIST_EACH (at, &s->watches) {
		const struct status_watch *w = CONTAINER_OF(at, struct status_watch, link);
		if (!w->staple && w->failure_count == 0) return false;
	}
	return true;
}

const char *stapler_missing(struct stapler *s)
{
	if (!s) return NULL;
	LIST_EACH (at, &s->watches) {
		struct status_watch *w = CONTAINER_OF(at, struct status_watch, link);
		if (w->staple && w->status.until_s > watch_now_s(w)) continue;
		buf_clear(&s->text);
		buf_printf(&s->text, "the certificate of %s has no current OCSP status%s%s", w->title,
			w->why.n ? ": " : "", buf_str(&w->why));
		return buf_str(&s->text);
	}
	return NULL;
}

const char *stapler_rejection(struct stapler *s)
{
	if (!s) return NULL;
	LIST_EACH (at, &s->watches) {
		const struct status_watch *w = CONTAINER_OF(at, struct status_watch, link);
		if (!w->staple || w->status.verdict == OCSP_GOOD) continue;
		buf_clear(&s->text);
		buf_printf(&s->text, "the OCSP status of the certificate of %s is %s", w->title, watch_verdict(w));
		return buf_str(&s->text);
	}
	return NULL;
}
