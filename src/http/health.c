/* SPDX-License-Identifier: Apache-2.0 */
/* health — /healthz: whether this node works. Parameters, replies and status codes are those of nats-server (spec §4).
 *
 *   accepts clients? ─> (js-server-only ends here) ─> JetStream is on?
 *     ─> (js-enabled-only ends here) ─> all streams work? With our own parameter `ready`: no replica is catching up? */
#include <jansson.h>

#include "page.h"

struct question {
	bool is_enabled_old, is_enabled_only, is_server_only, is_meta_only, is_readiness, has_details;
	struct buf account, stream, consumer; /* owned; empty: all */
};

static bool word_is_one_of(struct slice s, const char *const *words, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (slice_eq_str(s, words[i])) return true;
	return false;
}

/* Parses as Go's strconv.ParseBool does; an empty value is false. */
static bool parse_bool(struct slice s, bool *out)
{
	static const char *const yes[] = { "1", "t", "T", "TRUE", "true", "True" }, *const no[] = { "", "0", "f", "F",
		"FALSE", "false", "False" };
	*out = word_is_one_of(s, yes, COUNT_OF(yes));
	return *out || word_is_one_of(s, no, COUNT_OF(no));
}

/* Returns false after writing an error to the response. */
static bool question_parse(const struct http_request *q, struct question *out, struct http_response *r)
{
	struct {
		const char *name;
		bool *to;
	} flags[] = { { "js-enabled", &out->is_enabled_old }, { "js-enabled-only", &out->is_enabled_only },
		{ "js-server-only", &out->is_server_only }, { "js-meta-only", &out->is_meta_only },
		{ "ready", &out->is_readiness }, { "details", &out->has_details } };
	struct buf value = { 0 };
	bool good = true;
	for (size_t i = 0; good && i < COUNT_OF(flags); i++) {
		if (!http_query_find(q->query, flags[i].name, &value) || parse_bool(buf_slice(&value), flags[i].to))
			continue;
		good = false;
		r->status = 400;
		r->type = HTTP_TYPE_TEXT;
		buf_printf(r->body,
			"Error decoding boolean for '%s': strconv.ParseBool: parsing \"%.*s\": invalid syntax",
			flags[i].name, SLICE_FMT(buf_slice(&value)));
	}
	buf_deinit(&value);
	(void)http_query_find(q->query, "account", &out->account);
	(void)http_query_find(q->query, "stream", &out->stream);
	(void)http_query_find(q->query, "consumer", &out->consumer);
	return good;
}

/* ---- the response ---- */

struct answer {
	struct http_response *response;
	bool has_details;
	json_t *errors; /* owned array: all problems with `details`, else the first */
	uint64_t count;
};

static void health_put(json_t *o, const char *key, struct slice text)
{
	if (text.n) (void)json_object_set_new(o, key, json_stringn_nocheck((const char *)text.p, text.n));
}

static void add_problem(void *to, const struct http_problem *p)
{
	static const char *const types[] = { [HTTP_PROBLEM_CONNECTION] = "CONNECTION",
		[HTTP_PROBLEM_REQUEST] = "BAD_REQUEST",
		[HTTP_PROBLEM_JETSTREAM] = "JETSTREAM",
		[HTTP_PROBLEM_ACCOUNT] = "ACCOUNT",
		[HTTP_PROBLEM_STREAM] = "STREAM",
		[HTTP_PROBLEM_CONSUMER] = "CONSUMER" };
	struct answer *a = to;
	if (a->count++ == 0)
		a->response->status = p->kind == HTTP_PROBLEM_CONNECTION ? 500
				      : p->kind == HTTP_PROBLEM_REQUEST  ? 400
				      : p->is_unknown                    ? 404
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

static int dump(const char *p, size_t n, void *body)
{
	buf_append(body, p, n);
	return 0;
}

static void answer_print(const struct answer *a)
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
	int failed = json_dump_callback(o, dump, a->response->body, JSON_COMPACT | JSON_PRESERVE_ORDER);
	ASSERT(failed == 0);
	json_decref(o);
}

static void check_health(const struct http_view *v, const struct question *q, struct answer *a)
{
	struct http_problem p = { .kind = HTTP_PROBLEM_REQUEST };
	struct http_jetstream js;
	if (q->stream.n && !q->account.n) p.text = "\"account\" must not be empty when checking stream health";
	if (q->consumer.n && !q->stream.n) p.text = "\"stream\" must not be empty when checking consumer health";
	if (!p.text && !v->is_accepting_clients)
		p = (struct http_problem) { .kind = HTTP_PROBLEM_CONNECTION, .text = "not accepting connections" };
	if (p.text) {
		add_problem(a, &p);
		return;
	}
	if (q->is_server_only || !v->conf->jetstream.enabled) return;
	if (!v->jetstream || !v->jetstream(v->jetstream_arg, &js)) {
		add_problem(
			a, &(struct http_problem) { .kind = HTTP_PROBLEM_JETSTREAM, .text = "JetStream not enabled" });
		return;
	}
	if (q->is_enabled_only || q->is_enabled_old || !v->problems) return;
	v->problems(v->problems_arg,
		&(struct http_scope) { buf_slice(&q->account), buf_slice(&q->stream), buf_slice(&q->consumer),
			q->is_meta_only, q->is_readiness },
		add_problem, a);
}

void page_healthz(struct http *h, const struct http_request *q, struct http_response *r)
{
	struct question question = { 0 };
	if (question_parse(q, &question, r)) {
		struct answer a = { .response = r, .has_details = question.has_details, .errors = json_array() };
		check_health(&h->view, &question, &a);
		answer_print(&a);
		json_decref(a.errors);
	}
	buf_deinit(&question.account);
	buf_deinit(&question.stream);
	buf_deinit(&question.consumer);
}
