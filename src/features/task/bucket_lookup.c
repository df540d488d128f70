/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the value of a key in a bucket as a NATS client does, with the rights of a local client: by a direct get, or by
 * STREAM.MSG.GET if the bucket or the permissions do not allow that. */
#include <jansson.h>

#include "thebes/bucket_lookup.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"
#include "thebes/wire.h"

#define LOOKUP_TIMEOUT_NS SECONDS(2)

static void request_subject_print(struct buf *to, struct slice bucket, struct slice key, bool is_direct)
{
	buf_clear(to);
	buf_printf(to, "$JS.API.%s.KV_%.*s", is_direct ? "DIRECT.GET" : "STREAM.MSG.GET", SLICE_FMT(bucket));
	if (is_direct) buf_printf(to, ".$KV.%.*s.%.*s", SLICE_FMT(bucket), SLICE_FMT(key));
}

bool bucket_check(struct local_client *client, struct slice bucket, enum js_error_id invalid, struct js_error *e)
{
	struct buf subject = { 0 };
	bool may_read = false;
	if (!store_name_is_valid(bucket))
		return js_error_set(e, invalid, "the name of a bucket has letters, digits, '_' and '-'");
	for (int is_direct = 0; is_direct <= 1 && !may_read; is_direct++) {
		request_subject_print(&subject, bucket, SLICE("key"), is_direct);
		may_read = local_may_publish(client, buf_slice(&subject));
	}
	buf_deinit(&subject);
	return may_read ||
	       js_error_set(e, JS_OBJECT_DENIED, "the permission to read the bucket %.*s", SLICE_FMT(bucket));
}

void bucket_lookup_cancel(struct bucket_lookup *l)
{
	local_call_cancel(&l->call);
	buf_deinit(&l->key);
}

static void lookup_fail(struct bucket_lookup *l, const char *why)
{
	struct buf problem = { 0 };
	buf_printf(&problem, "the bucket %.*s cannot be read: %s", SLICE_FMT(l->bucket), why);
	l->done(l, NULL, buf_str(&problem));
	buf_deinit(&problem);
}

static void lookup_found(struct bucket_lookup *l, struct slice header, struct slice value)
{
	l->done(l, bucket_entry_removal(header) ? NULL : &value, NULL);
}

static void lookup_take_json(struct bucket_lookup *l, struct slice answer)
{
	json_t *root = js_json_load_reply(answer);
	const json_t *message = json_object_get(root, "message"), *error = json_object_get(root, "error");
	json_int_t code = json_integer_value(json_object_get(error, "err_code"));
	const char *description = json_string_value(json_object_get(error, "description"));
	struct buf header = { 0 }, value = { 0 };
	if (message) {
		(void)base64_decode(&header, slice_of_str(json_string_value(json_object_get(message, "hdrs"))));
		(void)base64_decode(&value, slice_of_str(json_string_value(json_object_get(message, "data"))));
		lookup_found(l, buf_slice(&header), buf_slice(&value));
	} else if (code == js_error_code(JS_NO_MESSAGE)) {
		l->done(l, NULL, NULL);
	} else if (code == js_error_code(JS_STREAM_NOT_FOUND)) {
		lookup_fail(l, "it does not exist");
	} else {
		lookup_fail(l, description ? description : "it has no leader");
	}
	buf_deinit(&header);
	buf_deinit(&value);
	json_decref(root);
}

static enum err lookup_send(struct bucket_lookup *l, bool is_direct)
{
	struct buf subject = { 0 }, body = { 0 };
	request_subject_print(&subject, l->bucket, buf_slice(&l->key), is_direct);
	if (!is_direct) {
		json_begin(&body);
		json_put_format(&body, "last_by_subj", "$KV.%.*s.%.*s", SLICE_FMT(l->bucket), SLICE_FMT(l->key));
		json_end_object(&body);
	}
	l->is_direct = is_direct;
	const struct local_msg request = { .subject = buf_slice(&subject), .payload = buf_slice(&body) };
	enum err e = local_request(l->client, &l->call, &request);
	buf_deinit(&subject);
	buf_deinit(&body);
	return e;
}

static void lookup_call_done(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct bucket_lookup *l = CONTAINER_OF(call, struct bucket_lookup, call);
	if (result != OK)
		lookup_fail(l, err_text(result));
	else if (!l->is_direct)
		lookup_take_json(l, answer->payload);
	else if (answer->status == 0)
		lookup_found(l, answer->header, answer->payload);
	else if (answer->status == 404)
		l->done(l, NULL, NULL);
	else if (lookup_send(l, false) != OK)
		lookup_fail(l, "it does not answer direct gets");
}

void bucket_lookup_start(struct bucket_lookup *l, struct local_client *client, struct slice bucket, struct slice key)
{
	ASSERT(!local_call_is_pending(&l->call));
	if (!bucket_key_is_valid(key)) {
		l->done(l, NULL, NULL); /* no client can store such a key */
		return;
	}
	l->client = client;
	l->bucket = bucket;
	l->call = (struct local_call) { .done = lookup_call_done, .timeout_ns = LOOKUP_TIMEOUT_NS };
	buf_clear(&l->key);
	buf_append_slice(&l->key, key);
	enum err e = lookup_send(l, true);
	if (e != OK) e = lookup_send(l, false);
	if (e != OK) lookup_fail(l, err_text(e));
}
