/* SPDX-License-Identifier: Apache-2.0 */
/* healthz — whether this node works. Parameters, replies and status codes are those of nats-server.
 *
 *   accepts clients? ─> (js-server-only ends here) ─> JetStream is on?
 *     ─> (js-enabled-only ends here) ─> all streams work? With our own parameter `ready`: no replica is catching up? */
#include "report.h"

struct health_question {
	bool is_enabled_old, is_enabled_only, is_server_only, has_details;
	struct problem_scope scope;
};

static bool question_parse(const json_t *params, struct health_question *q, struct report *out)
{
	const struct {
		const char *name;
		bool *to;
	} flags[] = { { "js-enabled", &q->is_enabled_old }, { "js-enabled-only", &q->is_enabled_only },
		{ "js-server-only", &q->is_server_only }, { "js-meta-only", &q->scope.is_meta_only },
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
	if (q->is_server_only || !m->conf->jetstream.enabled) return;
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
