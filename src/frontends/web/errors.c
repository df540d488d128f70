/* SPDX-License-Identifier: Apache-2.0 */
/* Errors as HTTP statuses and JSON. */
#include "web_internal.h"

#include "thebes/auth_resume.h"
#include "thebes/station_loss.h"

#define OPERATORS_ONLY "only users of the system account"

/* The JetStream API has the status 500 for many mistakes of the caller, and 400 for conflicts. */
static const struct {
	enum js_error_id id;
	unsigned status;
} js_statuses[] = {
	{ JS_NOT_ENABLED_FOR_ACCOUNT, 403 },
	{ JS_SEQUENCE_NOT_FOUND, 404 },
	{ JS_CONSUMER_MISSING, 404 },
	{ JS_STREAM_NAME_EXISTS, 409 },
	{ JS_SUBJECT_OVERLAP, 409 },
	{ JS_CONSUMER_NAME_EXISTS, 409 },
	{ JS_CONSUMER_EXISTS, 409 },
	{ JS_CONSUMER_EXISTS_ACTIVE, 409 },
	{ JS_LAST_SEQUENCE_WRONG, 409 },
	{ JS_LAST_MSG_ID_WRONG, 409 },
	{ JS_SCHEMA_ATTACHED, 409 },
	{ JS_SCHEMA_INCOMPATIBLE, 409 },
	{ JS_SCHEMA_TYPE_DIFFERS, 409 },
	{ JS_CLUSTER_REQUIRED, 409 },
	{ JS_PEER_REMAP, 409 },
	{ JS_MESSAGE_TOO_LARGE, 413 },
	{ JS_HEADER_TOO_LARGE, 413 },
	{ JS_STORAGE_RESOURCES, 507 },
	{ JS_MEMORY_RESOURCES, 507 },
};

unsigned web_status_of(unsigned err_code, unsigned js_status, struct slice description)
{
	for (size_t i = 0; i < COUNT_OF(js_statuses); i++)
		if (js_error_code(js_statuses[i].id) == err_code) return js_statuses[i].status;
	/* Of these two errors, only the text has the cause. */
	if (err_code == js_error_code(JS_BAD_REQUEST) && description.n &&
		memmem(description.p, description.n, OPERATORS_ONLY, strlen(OPERATORS_ONLY)))
		return 403;
	if (err_code == js_error_code(JS_STORE_FAILED)) {
		if (slice_has_prefix(description, SLICE("maximum "))) return 507;
		if (slice_has_prefix(description, SLICE("the disk is too full"))) return 507;
		if (slice_has_prefix(description, SLICE("no consumer is interested"))) return 409;
	}
	return js_status == 500 || js_status < 400 || js_status > 599 ? 400 : js_status;
}

static void error_print_member(struct buf *body, const json_t *from, const char *key)
{
	const json_t *value = json_object_get(from, key);
	if (!value) return;
	json_key(body, key);
	(void)json_dump_append(body, value, JSON_COMPACT | JSON_ENCODE_ANY);
}

static void error_print(struct web_call *c, struct buf *body, unsigned *status, unsigned code, struct slice message,
	const json_t *preview /* has "loss" and "plan"; may be NULL */)
{
	if (c->print_error) {
		c->print_error(c, body, status, message);
		return;
	}
	json_begin(body);
	if (c->route && c->route->is_gateway) {
		json_put_text(body, "message", *status == 401 ? SLICE("Unauthorized") : message);
	} else {
		json_begin_object(body, "error");
		json_put_u64(body, "status", *status);
		if (code) json_put_u64(body, "code", code);
		json_put_text(body, "message", message);
		json_end_object(body);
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

static void error_send(struct web_call *c, unsigned status, unsigned code, struct slice message, const json_t *preview)
{
	struct call *k = call_of(c);
	struct http_exchange *x = c->exchange;
	struct buf body = { 0 }, text = { 0 };
	if (status == 403 && c->client.authority == LOCAL_ENDED) status = 401;
	denial_print_for_user(&text, message);
	if (x) error_print(c, &body, &status, code, buf_slice(&text), preview);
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
	error_send(c, status, 0, buf_slice(&message), NULL);
	buf_deinit(&message);
}

void web_fail_js(struct web_call *c, const struct js_error *e)
{
	struct slice text = slice_of_str(e->text);
	error_send(
		c, web_status_of(js_error_code(e->id), js_error_http(e->id), text), js_error_code(e->id), text, NULL);
}

bool web_fail_answer(struct web_call *c, json_t *answer)
{
	json_t *error = json_object_get(answer, "error");
	if (!json_is_object(error)) return false;
	unsigned code = (unsigned)json_get_number(error, "err_code");
	struct slice text = slice_of_str(json_get_text(error, "description"));
	const bool is_about_loss =
		reply_is_error(answer, JS_STATION_LOSS) || reply_is_error(answer, JS_STATION_PROTECTED);
	error_send(c, web_status_of(code, (unsigned)json_get_number(error, "code"), text), code, text,
		is_about_loss ? answer : NULL);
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
	error_send(c, status, 0, buf_slice(&message), NULL);
	buf_deinit(&message);
}
