/* SPDX-License-Identifier: Apache-2.0 */
/* healthz — whether this node works. Parameters, replies and status codes are those of nats-server.
 *
 *   accepts clients? ─> on request: leaf remotes are connected? an operator is valid? ─> (js-server-only ends here)
 *     ─> JetStream is on? ─> (js-enabled-only ends here)
 *     ─> all streams work? With our own parameter `ready`: no replica is catching up? */
#include "report.h"

struct health_question {
	bool is_enabled_old, is_enabled_only, is_server_only, has_details;
	bool needs_leaf_remotes, needs_valid_operator;
	struct problem_scope scope;
};

static bool question_parse(const json_t *params, struct health_question *q, struct report *out)
{
	const struct {
		const char *name;
		bool *to;
	} flags[] = { { "js-enabled", &q->is_enabled_old }, { "js-enabled-only", &q->is_enabled_only },
		{ "js-server-only", &q->is_server_only }, { "js-meta-only", &q->scope.is_meta_only },
		{ "leaf-remotes-connected", &q->needs_leaf_remotes }, { "operators-valid", &q->needs_valid_operator },
		{ "ready", &q->scope.is_readiness }, { "details", &q->has_details } };
	for (size_t i = 0; i < COUNT_OF(flags); i++)
		if (!report_flag(params, flags[i].name, flags[i].to, out)) return false;
	q->scope.account = json_get_slice(params, "account");
	q->scope.stream = json_get_slice(params, "stream");
	q->scope.consumer = json_get_slice(params, "consumer");
	return true;
}

/* ---- the response ---- */

struct answer {
	struct report *response;
	bool has_details;
	json_t *errors; /* owned array: all problems with `details`, else the first */
	uint64_t count;
};

static void health_put(json_t *o, const char *key, struct slice text)
{
	if (text.n) put_text(o, key, text);
}

static void add_problem(void *to, const struct problem *p)
{
	static const char *const types[] = { [PROBLEM_CONNECTION] = "CONNECTION",
		[PROBLEM_REQUEST] = "BAD_REQUEST",
		[PROBLEM_JETSTREAM] = "JETSTREAM",
		[PROBLEM_ACCOUNT] = "ACCOUNT",
		[PROBLEM_STREAM] = "STREAM",
		[PROBLEM_CONSUMER] = "CONSUMER" };
	struct answer *a = to;
	if (a->count++ == 0)
		a->response->status = p->kind == PROBLEM_CONNECTION ? 500
				      : p->kind == PROBLEM_REQUEST  ? 400
				      : p->is_unknown               ? 404
								    : 503;
	if (a->count > 1 && !a->has_details) return;
	json_t *o = json_object();
	health_put(o, "type", slice_of_str(types[p->kind]));
	health_put(o, "account", p->account);
	health_put(o, "stream", p->stream);
	health_put(o, "consumer", p->consumer);
	health_put(o, "error", slice_of_str(p->text));
	(void)json_array_append_new(a->errors, o);
}

static json_t *answer_make(const struct answer *a)
{
	json_t *o = json_object();
	bool is_unavailable = a->response->status == 503 || a->response->status == 404;
	health_put(o, "status",
		slice_of_str(a->count == 0                       ? "ok"
			     : is_unavailable && !a->has_details ? "unavailable"
								 : "error"));
	if (a->count && a->has_details) {
		(void)json_object_set(o, "errors", a->errors);
	} else if (a->count) {
		struct buf text = { 0 };
		buf_append_str(&text, json_string_value(json_object_get(json_array_get(a->errors, 0), "error")));
		if (a->count > 1)
			buf_printf(&text, " (and %llu more: ?details=true)", (unsigned long long)a->count - 1);
		health_put(o, "error", buf_slice(&text));
		buf_deinit(&text);
	}
	return o;
}

/* ---- the checks ---- */

/* Clients can still connect, so the status is 503. */
static void add_connection_problem(struct answer *a, struct buf *text)
{
	add_problem(a, &(struct problem) { .kind = PROBLEM_CONNECTION, .text = buf_str(text) });
	a->response->status = 503;
	buf_deinit(text);
}

/* The port needs no login, so the URLs have no user and password. */
static void check_leaf_remotes(const struct monitor *m, struct answer *a)
{
	struct leaf_remote_facts f;
	for (size_t i = 0; leafs_remote(m->leafs, i, &f); i++) {
		if (f.is_connected || f.conf->is_disabled) continue;
		struct buf text = { 0 };
		buf_printf(
			&text, "leafnode remote for account \"%s\" (urls=[", f.conf->account ? f.conf->account : "$G");
		for (const struct conf_leaf_url *url = f.conf->urls; url < f.conf->urls + f.conf->url_count; url++) {
			if (url > f.conf->urls) buf_append_byte(&text, ' ');
			buf_printf(&text, strchr(url->host, ':') ? "\"[%s]:%u\"" : "\"%s:%u\"", url->host, url->port);
		}
		buf_append_str(&text, "]) is not connected");
		add_connection_problem(a, &text);
	}
}

/* One valid operator is enough. Names the one that expired last, or else the one that becomes valid first. */
static void check_operators(const struct monitor *m, struct answer *a)
{
	const struct conf_trust *trust = &m->conf->trust;
	const struct conf_operator *expired = NULL, *early = NULL;
	const int64_t now_s = io_wall_ns(m->io) / (int64_t)NS_PER_S;
	for (size_t i = 0; i < trust->operator_count; i++) {
		const struct conf_operator *o = &trust->operators[i];
		const bool has_expired = o->expires_s > 0 && now_s >= o->expires_s;
		if (!has_expired && o->not_before_s <= now_s) return;
		if (has_expired && (!expired || o->expires_s > expired->expires_s)) expired = o;
		if (!has_expired && (!early || o->not_before_s < early->not_before_s)) early = o;
	}
	if (!expired && !early) return;

	struct buf text = { 0 };
	const int64_t at_s = expired ? expired->expires_s : early->not_before_s;
	buf_printf(&text, "trusted operator \"%s\" JWT %s ", expired ? expired->key : early->key,
		expired ? "expired at" : "is not valid before");
	time_print(&text, (int64_t)(u64_min((uint64_t)at_s, INT64_MAX / NS_PER_S) * NS_PER_S));
	add_connection_problem(a, &text);
}

static void check_health(const struct monitor *m, const struct health_question *q, struct answer *a)
{
	struct problem p = { .kind = PROBLEM_REQUEST };
	if (q->scope.stream.n && !q->scope.account.n)
		p.text = "\"account\" must not be empty when checking stream health";
	if (q->scope.consumer.n && !q->scope.stream.n)
		p.text = "\"stream\" must not be empty when checking consumer health";
	if (!p.text && !m->is_accepting_clients)
		p = (struct problem) { .kind = PROBLEM_CONNECTION, .text = "not accepting connections" };
	const char *missing_status = p.text ? NULL : stapler_missing(m->stapler);
	if (missing_status) p = (struct problem) { .kind = PROBLEM_CONNECTION, .text = missing_status };
	if (p.text) {
		add_problem(a, &p);
		return;
	}

	if (q->needs_leaf_remotes) check_leaf_remotes(m, a);
	if (q->needs_valid_operator && a->count == 0) check_operators(m, a);
	if (a->count || q->is_server_only || !m->conf->jetstream.enabled) return;
	if (!m->store.api) {
		add_problem(a, &(struct problem) { .kind = PROBLEM_JETSTREAM, .text = "JetStream not enabled" });
		return;
	}
	if (!q->is_enabled_only && !q->is_enabled_old) problems_each(m, &q->scope, add_problem, a);
}

json_t *report_healthz(const struct monitor *m, const json_t *params, struct report *out)
{
	struct health_question question = { 0 };
	if (!question_parse(params, &question, out)) return NULL;
	struct answer a = { .response = out, .has_details = question.has_details, .errors = json_array() };
	check_health(m, &question, &a);
	json_t *o = answer_make(&a);
	json_decref(a.errors);
	return o;
}
