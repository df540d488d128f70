/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the answers to requests, and their advisories. */
#include "thebes/advisory.h"
#include "thebes/api_cluster.h"
#include "thebes/base/inbox_tokens.h"
#include "thebes/local.h"

struct slice api_reply(const struct api_request *r) { return slice_of_str(r->reply); }

/* The receiver's node hides the token of a push consumer's inbox, unless its user may consume. A stream would store it. */
static enum msg_audience answer_audience(const struct api_request *r, struct slice body)
{
	if (r->audience != MSG_FOR_ALL || !slice_has_prefix(slice_of_str(r->type), SLICE("consumer_")))
		return r->audience;

	struct buf room = { 0 };
	const bool has_token = inbox_tokens_hide(body, &room).p != body.p;
	buf_deinit(&room);
	return has_token ? MSG_FOR_CLIENTS : MSG_FOR_ALL;
}

static void api_send(struct api_request *r, struct slice body)
{
	struct msg m = { .subject = api_reply(r),
		.header = buf_slice(&r->answer_header),
		.payload = body,
		.account = r->account,
		.audience = answer_audience(r, body) };
	r->account->router.stats.work += body.n / 8; /* the cost of printing it */
	if (!r->api->closing) (void)router_publish(&r->account->router, &m);
}

static const char audit_subject[] = "ADVISORY.API";

/* Returns true if a request or its answer has users, secrets or messages, or depends on the rights of the sender. */
static bool audit_is_confidential(struct slice request)
{
	static const char *const prefixes[] = { "THEBES.AUDIT.", "THEBES.CLIENTS.", "THEBES.CLUSTER.INVENTORY",
		"THEBES.CLUSTER.SCRUB_", "THEBES.CLUSTER.ACCOUNTS", "THEBES.CLUSTER.SETTINGS",
		"THEBES.CLUSTER.GATEWAYS", "THEBES.CLUSTER.LINKS", "THEBES.DOCTOR", "THEBES.FLOW.", "THEBES.HISTORY.",
		"THEBES.LEAF.", "THEBES.MQTT.", "THEBES.TRACE.", "DLS.GET.", "DLS.LIST.", "THEBES.STATION.DLS_",
		"THEBES.STATION.JOB", "THEBES.JOB.", "SCHEMA.INFO." };
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_has_prefix(request, slice_of_str(prefixes[i]))) return true;
	return request_is_private(request);
}

/* Any subscriber may receive an audit, so that of a confidential request has only its kind. */
static void audit_put_request(struct advisory *a, const struct api_request *r, struct slice response)
{
	struct slice subject = slice_of_str(r->audited), names;
	const char *api = strstr(r->audited, ".API.");
	struct slice request = api ? slice_of_str(api + strlen(".API.")) : SLICE_NULL;
	bool is_confidential = audit_is_confidential(request);
	if (is_confidential && api_row_find(r->api->table, request, &names) != &api_row_unknown && names.n)
		subject.n -= names.n + 1;
	advisory_text(a, "subject", subject);
	if (r->body.n && !is_confidential) advisory_text(a, "request", buf_slice(&r->body));
	advisory_text(a, "response", is_confidential ? SLICE("{}") : response);
}

static void api_audit(struct api_request *r, struct slice response)
{
	struct advisory a;
	if (!r->audited || r->api->closing) return;
	if (!advisory_begin(&a, r->api->io, r->account, "advisory.v1.api_audit", audit_subject)) return;
	advisory_text(&a, "server", slice_of_str(r->api->server_name ? r->api->server_name : ""));
	advisory_client(&a, buf_slice(&r->client));
	audit_put_request(&a, r, response);
	advisory_send(&a);
}

void api_advise_stream(const struct api_request *r, const char *event, const char *action)
{
	struct advisory a;
	if (!advisory_begin(
		    &a, r->api->io, r->account, "advisory.v1.stream_action", "ADVISORY.STREAM.%s.%s", event, r->stream))
		return;
	advisory_text(&a, "stream", slice_of_str(r->stream));
	advisory_text(&a, "action", slice_of_str(action));
	advisory_send(&a);
}

static void answer_print(struct buf *to, const struct api_request *r, struct buf *fields)
{
	json_begin(to);
	json_put_format(to, "type", "io.nats.jetstream.api.v1.%s", r->type);
	if (fields) buf_append_slice(to, buf_slice(fields));
	if (fields) buf_deinit(fields); /* before sending makes another copy */
	json_end_object(to);
}

static void api_finish(struct api_request *r, struct buf *fields, bool is_recorded)
{
	struct buf b = { 0 };
	answer_print(&b, r, fields);
	if (is_recorded) {
		r->api->total++;
		if (!r->api->closing) r->home->total++;
	}
	if (is_recorded) api_change_record(r, buf_slice(&b), false);
	api_send(r, buf_slice(&b));
	if (is_recorded) api_audit(r, buf_slice(&b));
	buf_deinit(&b);
	api_drop(r);
}

void api_answer(struct api_request *r, struct buf *fields) { api_finish(r, fields, true); }

void api_answer_message(struct api_request *r, struct buf *fields) { api_finish(r, fields, false); }

void api_answer_with_bytes(struct api_request *r, struct buf *fields, struct slice bytes)
{
	struct buf b = { 0 };
	answer_print(&b, r, fields);
	buf_append_byte(&b, 0);
	buf_append_slice(&b, bytes);
	api_send(r, buf_slice(&b));
	buf_deinit(&b);
	api_drop(r);
}

/* Answers a failed DIRECT.GET with a status. */
static void fail_direct(struct api_request *r)
{
	struct buf b = { 0 };
	const char *status = r->error.id == JS_NO_MESSAGE       ? "404 Message Not Found"
			     : r->error.id == JS_STATION_DENIED ? "403 Permissions Violation"
			     : r->error.id == JS_INVALID_JSON   ? "408 Malformed Request"
			     : r->error.id != JS_BAD_REQUEST    ? NULL
			     : r->body.n                        ? "408 Bad Request"
								: "408 Empty Request";
	if (status) {
		buf_printf(&b, "NATS/1.0 %s\r\n\r\n", status);
	} else {
		buf_printf(&b, "NATS/1.0 500 %s\r\n\r\n", r->error.text);
	}
	struct msg m = {
		.subject = api_reply(r), .header = buf_slice(&b), .account = r->account, .audience = r->audience
	};
	if (!r->api->closing) (void)router_publish(&r->account->router, &m);
	buf_deinit(&b);
	api_drop(r);
}

bool api_answer_has_cause(const struct api_request *r)
{
	static const char *const own[] = { "THEBES.", "DLS.", "SCHEMA.", "USER." };
	for (size_t i = 0; i < COUNT_OF(own); i++)
		if (r->row && slice_has_prefix(slice_of_str(r->row->subject), slice_of_str(own[i]))) return true;
	return slice_has_prefix(api_reply(r), SLICE(LOCAL_INBOX_PREFIX));
}

void api_fail(struct api_request *r)
{
	if (r->is_direct) {
		if (!api_replica_get_pass_on(r)) fail_direct(r);
		return;
	}
	struct buf b = { 0 };
	if (r->error.id != JS_SCHEMA_UNCONFIRMED) r->change.is_settled = true; /* that change is saved */
	r->api->errors++;
	if (!r->api->closing) r->home->errors++;
	json_begin_object(&b, "error");
	json_put_u64(&b, "code", js_error_http(r->error.id));
	json_put_u64(&b, "err_code", js_error_code(r->error.id));
	json_put_str(&b, "description", r->error.text);
	if (api_answer_has_cause(r)) js_error_print_cause(&b, &r->error);
	json_end_object(&b);
	if (r->reports_later_partition && r->error.id == JS_STREAM_NOT_FOUND) api_later_partition_print(&b, r);
	api_answer(r, &b);
}

void api_refuse(struct api_request *r, enum js_error_id id, const char *text)
{
	(void)(text ? js_error_set(&r->error, id, "%s", text) : js_error_set(&r->error, id, NULL));
	api_fail(r);
}

void api_refuse_for(struct api_request *r, enum js_error_id id, enum js_cause cause, const char *text)
{
	(void)js_error_set_cause(&r->error, id, cause, "%s", text);
	api_fail(r);
}

/* Answers a request with an unknown outcome if the stream is deleted or read-only by now. Else there is no answer,
 * and the client retries. */
static void answer_unknown_outcome(struct api_request *r)
{
	bool was_there = r->stream && !r->did_create;
	const struct station *s =
		was_there ? stations_find(r->api->stations, r->account->name, slice_of_str(r->stream)) : NULL;
	const char *doubt = s ? stream_doubt(station_stream(s)) : NULL;
	if (was_there && !s && !r->api->closing)
		api_refuse(r, JS_STREAM_NOT_FOUND, NULL);
	else if (doubt && !r->api->closing)
		api_refuse(r, JS_STORE_FAILED, doubt);
	else
		api_drop(r);
}

void api_refuse_err(struct api_request *r, enum err e)
{
	if (e == ERR_UNKNOWN_OUTCOME) api_change_record(r, SLICE_NULL, true);
	switch (e) {
	case ERR_UNKNOWN_OUTCOME:
	case ERR_CLOSED: answer_unknown_outcome(r); return;
	case ERR_NO_SPACE: api_refuse(r, JS_STORAGE_RESOURCES, NULL); return;
	case ERR_FULL: api_refuse(r, JS_INSUFFICIENT_RESOURCES, NULL); return;
	case ERR_DOUBT: api_refuse(r, JS_STORE_FAILED, catalogue_doubt(r->api->catalogue)); return;
	default: api_refuse(r, JS_UNAVAILABLE, NULL); return;
	}
}

void api_refuse_closed(struct api_request *r)
{
	if (r->api->closing)
		api_drop(r);
	else
		api_refuse(r, JS_UNAVAILABLE, "the stream was deleted or moved during the read");
}

void api_time_print(struct buf *b, int64_t ns)
{
	buf_append_byte(b, '"');
	if (ns) {
		time_print(b, ns);
	} else {
		buf_append_str(b, "0001-01-01T00:00:00Z");
	}
	buf_append_byte(b, '"');
}

void api_message_print(struct buf *b, const struct stream_msg *m, bool with_header)
{
	json_begin_object(b, "message");
	json_put_text(b, "subject", m->subject);
	json_put_u64(b, "seq", m->seq);
	if (with_header && m->header.n) json_put_base64(b, "hdrs", m->header);
	if (m->payload.n) json_put_base64(b, "data", m->payload);
	json_key(b, "time");
	api_time_print(b, m->time_ns);
	json_end_object(b);
}
