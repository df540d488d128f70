/* SPDX-License-Identifier: Apache-2.0 */
/* One attempt to send a message: waits for the TLS context if it needs one, then makes a request or an SMTP session. A
 * session with XOAUTH2 first requests its own token. */
#include "alert_internal.h"

#include "message.h"
#include "oauth.h"
#include "thebes/base/text.h"
#include "thebes/tls_client.h"

enum { RESPONSE_BYTES_MAX = 1024 * 1024, ERROR_WORD_BYTES_MAX = 48 };

struct alert_delivery {
	struct list link;      /* in alerts.deliveries */
	struct alerts *alerts; /* borrowed */
	struct alert_definition definition;
	json_t *message; /* shared (ref) */
	recipient_set skipped;
	uint64_t timeout_ns, sent_ns;
	attempt_fn *done;
	void *arg;
	struct http_fetch *fetch; /* borrowed while it runs, like `smtp`; neither: it waits for the TLS context */
	struct smtp *smtp;
};

json_t *alert_message_new(const struct alerts *all, struct slice account, struct slice name)
{
	enum { ID_RANDOM_BYTES = 16, NAME_BYTES = 128 };
	uint8_t random[ID_RANDOM_BYTES];
	struct buf id = { 0 }, account_name = { 0 };
	io_random(all->io, random, sizeof random);
	buf_append_str(&id, "msg_");
	hex_encode(&id, slice_of(random, sizeof random));
	buf_append_slice(&account_name, account);
	json_t *data = json_pack("{s:s%,s:o,s:o}", "alert", name.p, name.n, "account",
		alert_text_new(buf_str(&account_name), NAME_BYTES), "sender",
		alert_text_new(all->parts.server_name, NAME_BYTES));
	if (all->parts.membership)
		json_field_set(data, "cluster", alert_text_new(all->parts.conf->cluster.name, NAME_BYTES));
	json_t *message = json_pack(
		"{s:s,s:o,s:o}", "id", buf_str(&id), "timestamp", alert_time_new(io_wall_ns(all->io)), "data", data);
	buf_deinit(&id);
	buf_deinit(&account_name);
	return message;
}

/* ---- the end ---- */

void delivery_cancel(struct alert_delivery *v)
{
	if (v->fetch) http_fetch_cancel(v->fetch);
	if (v->smtp) smtp_cancel(v->smtp);
	list_remove(&v->link);
	alert_definition_deinit(&v->definition);
	json_decref(v->message);
	mem_free(v);
}

static void delivery_finish(struct alert_delivery *v, const struct attempt *a)
{
	attempt_fn *done = v->done;
	void *arg = v->arg;
	diag_count(v->alerts->diag,
		a->outcome == ATTEMPT_ACCEPTED ? COUNTER_alert_messages_sent : COUNTER_alert_attempts_failed);
	delivery_cancel(v);
	done(arg, a);
}

void deliveries_fail(struct alerts *all)
{
	for (struct list *at; (at = list_first(&all->deliveries)) != NULL;)
		delivery_finish(CONTAINER_OF(at, struct alert_delivery, link),
			&(struct attempt) { .outcome = ATTEMPT_TRY_AGAIN, .why = "the server stops" });
}

static void delivery_smtp_done(void *arg, const struct attempt *a)
{
	struct alert_delivery *v = arg;
	v->smtp = NULL;
	delivery_finish(v, a);
}

/* Slack and OAuth explain a refusal with one word of letters and underscores. Other texts may repeat a secret path. */
static void error_word_print(struct buf *why, const struct alert_definition *d, struct slice word)
{
	for (size_t i = 0; i < word.n; i++)
		if ((word.p[i] < 'a' || word.p[i] > 'z') && word.p[i] != '_') return;
	if (word.n == 0 || word.n > ERROR_WORD_BYTES_MAX || (d->url && memmem(d->url, strlen(d->url), word.p, word.n)))
		return;
	buf_append_str(why, " (");
	alert_definition_hide(why, d, word);
	buf_append_byte(why, ')');
}

/* Ends the attempt after a request that has failed, or whose answer is of no use. */
static void delivery_fail(struct alert_delivery *v, const struct http_fetch_result *r)
{
	const struct alert_definition *d = &v->definition;
	const bool is_for_token = d->target == TARGET_EMAIL;
	const struct http_origin *origin = is_for_token ? &d->oauth.origin : &d->origin;
	struct attempt a = { .outcome = ATTEMPT_TRY_AGAIN };
	struct buf why = { 0 }, word = { 0 };
	buf_printf(&why, "%s%s", is_for_token ? "it gets no OAuth token: " : "", r->why);
	if (r->error == OK) {
		if (r->status >= 300 && r->status != 408 && r->status != 429 && r->status < 500)
			a.outcome = ATTEMPT_REFUSED;
		a.retry_after_ns = http_fetch_retry_after_ns(r, io_wall_ns(v->alerts->io));
		buf_printf(&why, "%s, port %u: HTTP status %u", origin->host, origin->port, r->status);
		if (r->status / 100 == 3) buf_append_str(&why, " (redirects are not followed)");
		if (is_for_token) oauth_parse_error(&word, r->body);
		error_word_print(&why, d, d->target == TARGET_SLACK ? r->body : buf_slice(&word));
	}
	a.why = buf_str(&why);
	delivery_finish(v, &a);
	buf_deinit(&why);
	buf_deinit(&word);
}

static void delivery_fetch_done(void *arg, const struct http_fetch_result *r)
{
	struct alert_delivery *v = arg;
	v->fetch = NULL;
	if (r->error == OK && r->status / 100 == 2)
		delivery_finish(v, &(struct attempt) { .outcome = ATTEMPT_ACCEPTED, .why = "" });
	else
		delivery_fail(v, r);
}

/* ---- sending ---- */

static void delivery_send_mail(struct alert_delivery *v)
{
	struct alerts *all = v->alerts;
	struct buf mail = { 0 };
	uint64_t left_ns = v->timeout_ns - u64_min(io_now_ns(all->io) - v->sent_ns, v->timeout_ns);
	message_print_mail(&mail, v->message, &v->definition);
	v->smtp = smtp_send(all->parts.net, &v->definition, all->tls.context, buf_slice(&mail), v->skipped, left_ns,
		delivery_smtp_done, v);
	buf_deinit(&mail);
}

static void delivery_token_done(void *arg, const struct http_fetch_result *r)
{
	struct alert_delivery *v = arg;
	v->fetch = NULL;
	if (r->error == OK && r->status == 200 && oauth_parse_token(&v->definition.oauth.access_token, r->body))
		delivery_send_mail(v);
	else
		delivery_fail(v, r);
}

static void delivery_send(struct alert_delivery *v)
{
	const struct alert_definition *d = &v->definition;
	const bool is_for_token = d->target == TARGET_EMAIL;
	struct alerts *all = v->alerts;
	struct buf headers = { 0 }, body = { 0 };
	v->sent_ns = io_now_ns(all->io);
	if (d->target == TARGET_EMAIL && !*d->oauth.token_url) {
		delivery_send_mail(v);
		return;
	}
	buf_printf(&headers, "Content-Type: application/%s\r\n", is_for_token ? "x-www-form-urlencoded" : "json");
	if (is_for_token)
		oauth_print_request(&body, d);
	else if (d->target == TARGET_SLACK)
		message_print_slack(&body, v->message);
	else if (d->target == TARGET_TEAMS)
		message_print_teams(&body, v->message);
	else if (d->target == TARGET_PAGERDUTY)
		message_print_pagerduty(&body, v->message, d->routing_key);
	else
		message_print_webhook(&headers, &body, v->message, buf_slice(&d->signing_key), io_wall_ns(all->io));
	const struct http_fetch_request q = { .method = "POST",
		.url = slice_of_str(is_for_token ? d->oauth.token_url : d->url),
		.headers = buf_slice(&headers),
		.body = buf_slice(&body),
		.tls = all->tls.context,
		.timeout_ns = v->timeout_ns,
		.body_bytes_max = RESPONSE_BYTES_MAX,
		.needs_only_status = !is_for_token };
	v->fetch = http_fetch(all->parts.net, &q, is_for_token ? delivery_token_done : delivery_fetch_done, v);
	buf_deinit(&headers);
	buf_deinit(&body);
}

static void tls_load_run(struct io_job *job)
{
	struct alerts *all = CONTAINER_OF(job, struct alerts, tls.job);
	struct buf why = { 0 };
	all->tls.loaded = tls_client_context_new(SLICE_NULL, NULL, &why);
	buf_deinit(&why);
}

static struct alert_delivery *deliveries_first_waiting(const struct alerts *all)
{
	LIST_EACH (at, &all->deliveries) {
		struct alert_delivery *v = CONTAINER_OF(at, struct alert_delivery, link);
		if (!v->fetch && !v->smtp) return v;
	}
	return NULL;
}

static void tls_load_done(struct io_job *job)
{
	struct alerts *all = CONTAINER_OF(job, struct alerts, tls.job);
	const struct attempt failure = { .outcome = ATTEMPT_TRY_AGAIN,
		.why = "the system's certificate authorities cannot be loaded" };
	all->tls.context = all->tls.loaded;
	all->tls.loaded = NULL;
	for (struct alert_delivery *v; (v = deliveries_first_waiting(all)) != NULL;) {
		if (all->tls.context)
			delivery_send(v);
		else
			delivery_finish(v, &failure);
	}
	all->tls.is_loading = false;
}

struct alert_delivery *delivery_start(struct alerts *all, const struct alert_definition *d, json_t *message,
	recipient_set skipped, uint64_t timeout_ns, attempt_fn *done, void *arg)
{
	struct js_error e;
	struct alert_delivery *v = NEW(struct alert_delivery);
	*v = (struct alert_delivery) { .alerts = all,
		.message = json_incref(message),
		.skipped = skipped,
		.timeout_ns = timeout_ns,
		.done = done,
		.arg = arg };
	bool is_valid = alert_definition_parse(&v->definition, json_incref(d->fields), &e);
	ASSERT(is_valid && !all->is_closed);
	list_push_back(&all->deliveries, &v->link);
	if (all->tls.context || !d->origin.is_secure) {
		delivery_send(v);
	} else if (!all->tls.is_loading) {
		all->tls.is_loading = true;
		all->tls.job = (struct io_job) { .run = tls_load_run, .done = tls_load_done };
		io_job_submit(all->io, IO_POOL_CPU, &all->tls.job);
	}
	return v;
}
