/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to $JS.API, and the fields of their replies. */
#include "command.h"

#include <stdlib.h>
#include <time.h>

#include "thebes/job_reply.h"
#include "thebes/station_loss.h"

static const struct {
	long long code;
	const char *text;
} hints[] = {
#define HINT(code, text) { code, text },
#include "hints.def"
#undef HINT
};

/* ---- fields ---- */

int64_t reply_now_ns(json_t *info)
{
	struct timespec t;
	int64_t ns = json_get_time_ns(info, "ts");
	if (ns) return ns;
	(void)clock_gettime(CLOCK_REALTIME, &t);
	return (int64_t)t.tv_sec * (int64_t)NS_PER_S + t.tv_nsec;
}

void api_message_decode(json_t *message, struct buf *header, struct buf *payload)
{
	(void)base64_decode(header, json_get_slice(message, "hdrs"));
	if (payload) (void)base64_decode(payload, json_get_slice(message, "data"));
}

/* ---- requests ---- */

bool api_failure_is_lack_of_scans(const struct api_failure *failure)
{
	return failure->code == js_error_code(JS_BAD_REQUEST) || failure->code == js_error_code(JS_INVALID_JSON);
}

void api_reason(struct buf *to, json_t *error)
{
	const char *text = json_string_value(json_object_get(error, "description"));
	long long code = json_get_number(error, "err_code");
	denial_print_for_user(to, slice_of_str(text ? text : "no reason given"));
	buf_printf(to, " (%lld)", code);
	for (size_t i = 0; i < COUNT_OF(hints); i++)
		if (hints[i].code == code) buf_printf(to, ": %s", hints[i].text);
}

void api_failure_of(struct api_failure *failure, json_t *error)
{
	struct buf reason = { 0 };
	*failure = (struct api_failure) { 0 };
	if (!error) return;
	api_reason(&reason, error);
	failure->code = (unsigned)json_get_number(error, "err_code");
	if (failure->code == 0) failure->code = API_INVALID_REPLY;
	failure->cause = js_cause_of_json(error);
	(void)snprintf(failure->field, sizeof failure->field, "%s", json_get_text(error, "field"));
	(void)snprintf(failure->right, sizeof failure->right, "%s", json_get_text(error, "right"));
	(void)snprintf(failure->group, sizeof failure->group, "%s", json_get_text(error, "group"));
	(void)snprintf(failure->text, sizeof failure->text, "the server refuses: %s", buf_str(&reason));
	buf_deinit(&reason);
}

/* A node of a cluster may be meant to have no storage, and -js would make it a member. */
static const char *no_storage_text(const struct nats_conn *conn)
{
	if (conn->info.cluster.n == 0) return "the server has no storage: start it with -js (thebes server -js)";
	return "this node has no storage, and no other has answered: check that nodes with -js run, and that "
	       "cluster.permissions allows $JS.API.> and the inboxes";
}

static json_t *api_reply_load(const char *subject, struct slice text)
{
	if (request_returns_jobs(slice_of_str(subject))) return job_reply_load(text);
	return json_loadb((const char *)text.p, text.n, 0, nullptr);
}

json_t *api_exchange(
	struct nats_conn *conn, const struct options *o, json_t *body, struct api_failure *failure, const char *subject)
{
	char *text = body ? json_dumps(body, JSON_COMPACT) : NULL;
	struct buf whole = { 0 };
	struct wire_op op;
	json_t *reply = NULL;
	json_decref(body);
	*failure = (struct api_failure) { 0 };
	buf_printf(&whole, "%s%s", subject[0] == '$' ? "" : "$JS.API.", subject); /* `$`: it has its own prefix */
	if (nats_conn_request(conn, buf_slice(&whole), SLICE_NULL, slice_of_str(text), o->timeout_ns, &op) !=
		NATS_MSG) {
		bool has_reason = conn->is_denied || conn->info.jetstream || conn->channel.fd < 0;
		failure->code = conn->is_denied ? API_DENIED : API_NO_REPLY;
		(void)snprintf(
			failure->text, sizeof failure->text, "%s", has_reason ? conn->why : no_storage_text(conn));
	} else if (reply = api_reply_load(subject, op.payload), !json_is_object(reply)) {
		failure->code = API_INVALID_REPLY;
		(void)snprintf(failure->text, sizeof failure->text, "invalid reply to %s", buf_str(&whole));
		json_decref(reply);
		reply = NULL;
	}
	free(text);
	buf_deinit(&whole);
	return reply;
}

json_t *api_try(struct nats_conn *conn, const struct options *o, json_t *body, struct api_failure *failure,
	const char *subject_fmt, ...)
{
	struct buf subject = { 0 };
	va_list ap;
	va_start(ap, subject_fmt);
	buf_vprintf(&subject, subject_fmt, ap);
	va_end(ap);
	json_t *reply = api_exchange(conn, o, body, failure, buf_str(&subject));
	buf_deinit(&subject);
	if (!json_object_get(reply, "error")) return reply;
	api_failure_of(failure, json_object_get(reply, "error"));
	json_decref(reply);
	return NULL;
}

json_t *api_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body,
	unsigned expected, bool *was_expected)
{
	struct api_failure failure;
	json_t *reply = api_try(conn, o, body, &failure, "%s", subject);
	bool is_expected = !reply && was_expected && failure.code == expected;
	if (was_expected) *was_expected = is_expected;
	if (!reply && !is_expected) (void)cli_fail(o, "%s", failure.text);
	return reply;
}
