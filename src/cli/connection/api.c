/* SPDX-License-Identifier: Apache-2.0 */
/* Requests to $JS.API, and the fields of their replies. */
#include "cli_internal.h"

#include <stdlib.h>
#include <time.h>

#include "thebes/js_json.h"

static const struct {
	long long code;
	const char *text;
} hints[] = {
#define HINT(code, text) { code, text },
#include "hints.def"
#undef HINT
};

/* ---- fields ---- */

json_t *reply_field(json_t *reply, const char *path)
{
	for (;;) {
		size_t n = strcspn(path, ".");
		reply = json_object_getn(reply, path, n);
		if (!path[n]) return reply;
		path += n + 1;
	}
}

long long reply_number(json_t *reply, const char *path) { return json_integer_value(reply_field(reply, path)); }

const char *reply_text(json_t *reply, const char *path)
{
	const char *text = json_string_value(reply_field(reply, path));
	return text ? text : "";
}

bool reply_is(json_t *reply, const char *path, const char *text) { return strcmp(reply_text(reply, path), text) == 0; }

int64_t reply_time_ns(json_t *reply, const char *path)
{
	int64_t ns;
	return time_parse(slice_of_str(reply_text(reply, path)), &ns) == OK ? ns : 0;
}

int64_t reply_now_ns(json_t *info)
{
	struct timespec t;
	int64_t ns = reply_time_ns(info, "ts");
	if (ns) return ns;
	(void)clock_gettime(CLOCK_REALTIME, &t);
	return (int64_t)t.tv_sec * (int64_t)NS_PER_S + t.tv_nsec;
}

const char *config_metadata(json_t *config, const char *key)
{
	return json_string_value(json_object_get(json_object_get(config, "metadata"), key));
}

void config_set_metadata(json_t *config, const char *key, const char *value)
{
	if (value && !json_is_object(json_object_get(config, "metadata"))) reply_set(config, "metadata", json_object());
	if (value)
		reply_set(json_object_get(config, "metadata"), key, json_string(value));
	else
		(void)json_object_del(json_object_get(config, "metadata"), key);
}

void reply_set(json_t *object, const char *key, json_t *value) { (void)json_object_set_new(object, key, value); }

/* ---- requests ---- */

void api_reason(struct buf *to, json_t *error)
{
	const char *text = json_string_value(json_object_get(error, "description"));
	long long code = reply_number(error, "err_code");
	buf_printf(to, "%s (%lld)", text ? text : "no reason given", code);
	for (size_t i = 0; i < COUNT_OF(hints); i++)
		if (hints[i].code == code) buf_printf(to, ": %s", hints[i].text);
}

void api_expect_config(const struct nats_conn *conn, json_t *body, json_t *expected)
{
	if (conn->info.thebes.n) reply_set(body, JS_EXPECTED_CONFIG, json_incref(expected));
}

/* Returns the reply, or NULL with *failure set. */
static json_t *api_parse_reply(const struct wire_op *op, struct slice subject, struct api_failure *failure)
{
	json_t *reply = json_loadb((const char *)op->payload.p, op->payload.n, 0, NULL);
	json_t *error = json_object_get(reply, "error");
	if (json_is_object(reply) && !error) return reply;
	if (error) {
		struct buf reason = { 0 };
		api_reason(&reason, error);
		failure->code = (unsigned)reply_number(error, "err_code");
		failure->later_partition = (unsigned)reply_number(reply, "later_partition");
		(void)snprintf(failure->text, sizeof failure->text, "the server refuses: %s", buf_str(&reason));
		buf_deinit(&reason);
	} else {
		(void)snprintf(failure->text, sizeof failure->text, "invalid reply to %.*s", SLICE_FMT(subject));
	}
	if (failure->code == 0) failure->code = API_INVALID_REPLY;
	json_decref(reply);
	return NULL;
}

json_t *api_try(struct nats_conn *conn, const struct options *o, json_t *body, struct api_failure *failure,
	const char *subject_fmt, ...)
{
	char *text = body ? json_dumps(body, JSON_COMPACT) : NULL;
	struct buf subject = { 0 };
	struct wire_op op;
	json_t *reply = NULL;
	va_list ap;
	json_decref(body);
	*failure = (struct api_failure) { 0 };
	buf_append_str(&subject, "$JS.API.");
	va_start(ap, subject_fmt);
	buf_vprintf(&subject, subject_fmt, ap);
	va_end(ap);
	if (nats_conn_request(conn, buf_slice(&subject), SLICE_NULL, slice_of_str(text), o->timeout_ns, &op) ==
		NATS_MSG) {
		reply = api_parse_reply(&op, buf_slice(&subject), failure);
	} else {
		bool has_storage = conn->info.jetstream || conn->channel.fd < 0;
		failure->code = conn->is_denied ? API_DENIED : API_NO_REPLY;
		(void)snprintf(failure->text, sizeof failure->text, "%s",
			has_storage ? conn->why : "the server has no storage: start it with -js (thebes server -js)");
	}
	free(text);
	buf_deinit(&subject);
	return reply;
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

/* Returns all pages of $JS.API.`subject`, whose items are in the member `key`. */
static json_t *api_list_pages(struct nats_conn *conn, const struct options *o, const char *subject, const char *key,
	struct api_failure *failure)
{
	json_t *all = json_pack("{s:[]}", key), *items = json_object_get(all, key);
	for (bool has_more = true; has_more;) {
		json_t *body = json_pack("{s:I}", "offset", (json_int_t)json_array_size(items));
		json_t *page = api_try(conn, o, body, failure, "%s", subject);
		if (!page) {
			json_decref(all);
			return NULL;
		}
		json_t *got = json_object_get(page, key), *doubt = json_object_get(page, "doubt");
		(void)json_array_extend(items, got);
		if (doubt) (void)json_object_set(all, "doubt", doubt);
		has_more = json_array_size(got) && (long long)json_array_size(items) < reply_number(page, "total");
		json_decref(page);
	}
	return all;
}

/* Lists the streams that a user without the permission for STREAM.LIST may see. *failure has that refusal, and keeps
 * it if the names are denied too. */
static json_t *api_list_permitted(struct nats_conn *conn, const struct options *o, struct api_failure *failure)
{
	struct api_failure f;
	json_t *all = api_list_pages(conn, o, "STREAM.NAMES", "streams", &f), *infos = json_array();
	json_t *names = json_object_get(all, "streams");
	if (!all && f.code == API_DENIED) f = *failure;
	for (size_t i = 0; i < json_array_size(names) && !f.code; i++) {
		const char *name = json_string_value(json_array_get(names, i));
		json_t *info = name ? api_try(conn, o, NULL, &f, "STREAM.INFO.%s", name) : NULL;
		if (info) (void)json_array_append_new(infos, info);
		if (f.code == API_DENIED || f.code == API_STREAM_NOT_FOUND) f.code = 0;
	}
	reply_set(all, "streams", infos);
	reply_set(all, "restricted", json_true());
	*failure = f;
	if (!f.code) return all;
	json_decref(all);
	return NULL;
}

json_t *api_list(struct nats_conn *conn, const struct options *o, const char *stream, struct api_failure *failure)
{
	struct buf subject = { 0 };
	if (stream) buf_printf(&subject, "CONSUMER.LIST.%s", stream);
	json_t *all = stream ? api_list_pages(conn, o, buf_str(&subject), "consumers", failure)
			     : api_list_pages(conn, o, "STREAM.LIST", "streams", failure);
	buf_deinit(&subject);
	return !stream && failure->code == API_DENIED ? api_list_permitted(conn, o, failure) : all;
}
