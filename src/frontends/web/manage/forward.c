/* SPDX-License-Identifier: Apache-2.0 */
/* Serves each FORWARD_ROUTE of operations.def, and turns parameters into members of requests. */
#include "manage.h"

#include "thebes/base/values.h"
#include "thebes/station.h"

/* The column TO of a route that is one request. The request's body has the route's parameters, and the members of its body. */
struct forward {
	const char *subject;   /* a token in braces is that parameter: {schema}, or a P_TOKEN */
	const char *rename[2]; /* a parameter, and its name in the request; without that it is left out */
	const char *fixed;     /* a JSON object with further members */
	bool confirms_loss;    /* without accept_loss, the request gets "as_protected" */
	bool pages_answer;     /* `then` uses search, offset and limit, so the request lacks them */
	uint64_t timeout_ns;   /* 0: the default */
	web_answer_fn *then;   /* NULL: the answer is the reply */
};

static json_t *param_value(const struct web_call *c, const struct web_param *p)
{
	if (p->type == WEB_NUMBER || p->type == WEB_DURATION)
		return json_integer((json_int_t)u64_min(web_number(c, p->name), INT64_MAX));
	return p->type == WEB_FLAG ? json_boolean(web_flag(c, p->name)) : json_string(web_text(c, p->name));
}

json_t *call_members(const struct web_call *c)
{
	json_t *members = c->json ? json_copy(c->json) : json_object();
	for (const struct web_param *p = c->route->params; p && p->name; p++)
		if (web_has(c, p->name) || p->fallback) json_field_set(members, p->name, param_value(c, p));
	return members;
}

bool schema_token_print(struct web_call *c, struct buf *token, const char *name)
{
	if (station_name_problem(slice_of_str(name))) {
		web_fail(c, 400,
			"\"%s\" is not a schema name: use 1 to 128 letters, digits, '_', '-' and '.', with a letter or "
			"a "
			"digit at both ends",
			name);
		return false;
	}
	station_name_internal(token, slice_of_str(name), 0);
	return true;
}

/* Moves the parameters that the form names from `members` to the subject. Returns false if it has ended the call. */
static bool forward_print_subject(struct web_call *c, struct buf *subject, const char *form, json_t *members)
{
	struct slice token;
	for (size_t at = 0; subject_next(slice_of_str(form), &at, &token);) {
		char name[32];
		if (subject->n) buf_append_byte(subject, '.');
		if (token.p[0] != '{') {
			buf_append_slice(subject, token);
			continue;
		}
		(void)snprintf(name, sizeof name, "%.*s", (int)token.n - 2, (const char *)token.p + 1);
		(void)json_object_del(members, name);
		if (strcmp(name, "schema") != 0)
			buf_append_str(subject, web_text(c, name));
		else if (!schema_token_print(c, subject, web_text(c, name)))
			return false;
	}
	return true;
}

/* Some requests refuse a body, even an empty object. */
static json_t *forward_body(const struct web_call *c, const struct forward *row, json_t *body /* taken */)
{
	static const char *const paging[] = { "search", "offset", "limit" };
	if (row->fixed) (void)json_object_update_new(body, json_loads(row->fixed, 0, NULL));
	if (row->confirms_loss && !json_get_flag(body, "accept_loss"))
		json_field_set(body, "as_protected", json_true());
	if (row->rename[0]) {
		if (row->rename[1]) (void)json_object_set(body, row->rename[1], json_object_get(body, row->rename[0]));
		(void)json_object_del(body, row->rename[0]);
	}
	for (size_t i = 0; row->pages_answer && i < COUNT_OF(paging); i++) (void)json_object_del(body, paging[i]);
	if (json_object_size(body) || c->json) return body;
	json_decref(body);
	return NULL;
}

static void forward_send(struct web_call *c, const struct forward *row)
{
	struct buf subject = { 0 };
	json_t *members = call_members(c);
	if (row->timeout_ns) c->timeout_ns = row->timeout_ns;
	if (forward_print_subject(c, &subject, row->subject, members))
		web_api(c, row->then, forward_body(c, row, members), "%s", buf_str(&subject));
	else
		json_decref(members);
	buf_deinit(&subject);
}

#define TO(...) .subject = __VA_ARGS__
#define PATIENT .timeout_ns = MANAGE_TIMEOUT_NS
#define FORWARD_ROUTE(name, tag, method, pattern, summary, to, ...)                                                    \
	static const struct forward forward_##name = { to };                                                           \
	void rest_##name(struct web_call *c) { forward_send(c, &forward_##name); }
#include "thebes/operations.def"

/* ---- for the other routes ---- */

bool call_parse_time(struct web_call *c, const char *key, const char *text, int64_t *unix_ns)
{
	uint64_t ago_ns;
	if (value_parse_duration(slice_of_str(text), &ago_ns)) {
		*unix_ns = io_wall_ns(c->parts->io) - (int64_t)ago_ns;
		return true;
	}
	if (time_parse(slice_of_str(text), unix_ns) == OK) return true;
	web_fail(c, 400, "%s: \"%s\" is not a duration such as 24h or 7d, or a time such as 2026-03-01T14:30:00Z", key,
		text);
	return false;
}

static json_t *page_reply_new(const struct web_call *c, const char *key, json_t *page /* taken */, uint64_t total)
{
	return json_pack("{s:I,s:I,s:I,s:o}", "total", (json_int_t)total, "offset",
		(json_int_t)u64_min(web_number(c, "offset"), total), "limit", (json_int_t)web_number(c, "limit"), key,
		page);
}

void call_reply_page(struct web_call *c, const char *key, json_t *items)
{
	size_t total = json_array_size(items), first = (size_t)u64_min(web_number(c, "offset"), total);
	uint64_t limit = web_number(c, "limit");
	json_t *page = json_array();
	for (size_t i = first; i < total && i - first < limit; i++)
		(void)json_array_append(page, json_array_get(items, i));
	web_reply(c, page_reply_new(c, key, page, total));
}

void call_reply_answered_page(struct web_call *c, const char *key, json_t *answer)
{
	json_t *reply =
		page_reply_new(c, key, json_incref(json_object_get(answer, key)), json_get_count(answer, "total"));
	(void)json_object_set(reply, "limit", json_object_get(answer, "limit"));
	partial_copy(reply, answer);
	web_reply(c, reply);
}

json_t *consumer_name_new(const char *group)
{
	struct buf consumer = { 0 };
	if (name_is_token(group)) return json_string(group);
	station_name_internal(&consumer, slice_of_str(group), 0);
	json_t *name = json_string(buf_str(&consumer));
	buf_deinit(&consumer);
	return name;
}
