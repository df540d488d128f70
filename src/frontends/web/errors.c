/* SPDX-License-Identifier: Apache-2.0 */
/* Errors as HTTP statuses and JSON. */
#include "web_internal.h"

#include "thebes/auth_requests.h"
#include "thebes/auth_resume.h"
#include "thebes/station_loss.h"

unsigned web_status_of(const json_t *error) { return js_cause_status(js_cause_of_json(error)); }

json_t *web_error_new(unsigned status, unsigned code, struct slice message, const json_t *source)
{
	struct buf text = {};
	json_string_print(&text, message); /* replaces bytes that are not UTF-8 */
	json_t *error = json_pack("{s:i}", "status", (int)status);
	if (code) json_field_set(error, "code", json_integer(code));
	const enum js_cause known = source ? js_cause_of_json(source) : js_cause_of_code(code, status);
	json_field_set(error, "cause", json_string(js_cause_name(js_cause_of_status(status, known))));
	json_field_set(
		error, "message", json_loadb((const char *)text.p, text.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, nullptr));
	for (const char *const *key = js_cause_details; *key; key++)
		(void)json_object_set(error, *key, json_object_get(source, *key));
	buf_deinit(&text);
	return error;
}

void web_error_print(struct buf *to, unsigned status, unsigned code, struct slice message, const json_t *source)
{
	json_t *error = web_error_new(status, code, message, source);
	json_key(to, "error");
	(void)json_dump_append(to, error, JSON_COMPACT);
	json_decref(error);
}

static void error_print_member(struct buf *body, const json_t *from, const char *key)
{
	const json_t *value = json_object_get(from, key);
	if (!value) return;
	json_key(body, key);
	(void)json_dump_append(body, value, JSON_COMPACT | JSON_ENCODE_ANY);
}

static void error_print(struct web_call *c, struct buf *body, unsigned *status, unsigned code, struct slice message,
	const json_t *source, const json_t *preview /* has "loss" and "plan"; may be NULL */)
{
	if (c->print_error) {
		c->print_error(c, body, status, message);
		return;
	}
	json_begin(body);
	if (c->route && c->route->is_gateway) {
		json_put_text(body, "message", *status == 401 ? SLICE("Unauthorized") : message);
	} else {
		web_error_print(body, *status, code, message, source);
		error_print_member(body, preview, "loss");
		error_print_member(body, preview, "plan");
	}
	json_end_object(body);
}

/* A browser answers the challenge Basic with a dialog of its own, and keeps the password until it is closed. */
static void error_add_headers(struct web_call *c, unsigned status)
{
	char seconds[U64_TEXT_MAX];
	const uint64_t limited_s = call_of(c)->retry_after_s ? call_of(c)->retry_after_s : WEB_RETRY_AFTER_S;
	if (status == 429 || status == 503)
		web_reply_header(c, "Retry-After", slice_of(seconds, u64_text(seconds, status == 429 ? limited_s : 1)));
	if (status != 401) return;
	bool is_browser = web_header(c, CONSOLE_HEADER).p || web_header(c, "Sec-Fetch-Mode").p ||
			  slice_has_prefix(web_header(c, "User-Agent"), SLICE("Mozilla/"));
	if (!is_browser && !auth_has_token(c->parts->auth))
		web_reply_header(c, "WWW-Authenticate", SLICE("Basic realm=\"Thebes\", charset=\"UTF-8\""));
	web_reply_header(c, "WWW-Authenticate", SLICE("Bearer realm=\"Thebes\""));
}

static void error_send(struct web_call *c, unsigned status, unsigned code, struct slice message, const json_t *source,
	const json_t *preview)
{
	struct call *k = call_of(c);
	struct http_exchange *x = c->exchange;
	struct buf body = { 0 }, text = { 0 };
	if (status == 403 && c->client.authority == LOCAL_ENDED) status = 401;
	denial_print_for_user(&text, message);
	if (x) error_print(c, &body, &status, code, buf_slice(&text), source, preview);
	buf_deinit(&text);
	if (k->state == CALL_WAITING) {
		error_add_headers(c, status);
		web_reply_text(c, status, buf_slice(&body));
	} else if (k->state == CALL_EVENTS && web_event(c, "error", SLICE_NULL, buf_slice(&body))) {
		web_stream_end(c);
	} else {
		call_end(k);
		if (x) http_stream_abort(x);
	}
	buf_deinit(&body);
}

void web_fail(struct web_call *c, unsigned status, const char *format, ...)
{
	struct buf message = { 0 };
	va_list ap;
	va_start(ap, format);
	buf_vprintf(&message, format, ap);
	va_end(ap);
	error_send(c, status, 0, buf_slice(&message), nullptr, nullptr);
	buf_deinit(&message);
}

void web_fail_field(struct web_call *c, const char *field, struct slice message)
{
	json_t *source = json_pack("{s:s*}", "field", field);
	error_send(c, 400, 0, message, source, nullptr);
	json_decref(source);
}

bool web_fail_missing_right(struct web_call *c, struct slice subject)
{
	struct buf message = {};
	buf_append_str(&message, "the user is not allowed to ");
	const bool is_named = auth_missing_right(&c->client.session, subject, &message);
	if (is_named) {
		json_t *source = json_object();
		denial_add_right(source, &c->client.session, subject);
		error_send(c, 403, 0, buf_slice(&message), source, nullptr);
		json_decref(source);
	}
	buf_deinit(&message);
	return is_named;
}

void web_fail_js(struct web_call *c, const struct js_error *e)
{
	json_t *error = js_error_json_new(e);
	error_send(c, web_status_of(error), js_error_code(e->id), slice_of_str(e->text), error, nullptr);
	json_decref(error);
}

bool web_fail_answer(struct web_call *c, json_t *answer)
{
	json_t *error = json_object_get(answer, "error");
	if (!json_is_object(error)) return false;
	unsigned code = (unsigned)json_get_number(error, "err_code");
	struct slice text = slice_of_str(json_get_text(error, "description"));
	const bool is_about_loss =
		reply_is_error(answer, JS_STATION_LOSS) || reply_is_error(answer, JS_STATION_PROTECTED);
	error_send(c, web_status_of(error), code, text, error, is_about_loss ? answer : NULL);
	return true;
}

unsigned local_error_describe(struct web_call *c, enum err e, struct slice subject, struct buf *message)
{
	enum { SUBJECT_SHOWN_BYTES = 256 };
	struct slice user = auth_session_name(&c->client.session), shown = slice_first(subject, SUBJECT_SHOWN_BYTES);
	if (e == ERR_DENIED) {
		buf_printf(message, user.n ? "user %.*s " : "the user%.*s ", SLICE_FMT(user));
		local_denial_print(message, &c->client, subject);
		return c->client.authority == LOCAL_ENDED ? 401 : 403;
	}
	if (e == ERR_INVALID) {
		buf_printf(message, "a name or subject is invalid: \"%.*s\"", SLICE_FMT(shown));
		return 400;
	}
	if (e == ERR_TOO_LARGE) {
		buf_append_str(message, "the message is larger than the server's max_payload");
		return 413;
	}
	if (e == ERR_TIMEOUT) {
		buf_printf(message, "no answer to %.*s in time, so the outcome is unknown", SLICE_FMT(shown));
		return 504;
	}
	if (e == ERR_NOT_FOUND && c->client.account->is_system && slice_has_prefix(subject, SLICE("$JS."))) {
		buf_append_str(message, "the system account stores nothing: log in as a user of another account");
		return 403;
	}
	if (e != ERR_NOT_FOUND)
		buf_printf(message, "%.*s: %s", SLICE_FMT(shown), err_text(e));
	else if (!c->parts->monitor->store.api && slice_has_prefix(subject, SLICE("$JS.")))
		buf_append_str(message, "this server stores nothing: start it with -js");
	else
		buf_printf(message, "nobody answers %.*s", SLICE_FMT(shown));
	return 503;
}

void web_fail_local(struct web_call *c, enum err e, struct slice subject)
{
	struct buf message = { 0 };
	unsigned status = local_error_describe(c, e, subject, &message);
	json_t *source = json_object();
	if (e == ERR_DENIED && status == 403) denial_add_right(source, &c->client.session, subject);
	error_send(c, status, 0, buf_slice(&message), source, nullptr);
	json_decref(source);
	buf_deinit(&message);
}
