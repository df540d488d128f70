/* SPDX-License-Identifier: Apache-2.0 */
/* FUNCTION.TEST runs a stored version, or a source in the request, on one message. It runs on the client's node, in a
 * process of its own, and stores nothing. */
#include "functions.h"

#include <stdlib.h>

#include "thebes/bucket_lookup.h"
#include "thebes/auth_accounts.h"
#include "thebes/json.h"
#include "thebes/api_handlers.h"

enum { INPUTS_BYTES_MAX = 16 * 1024 };

struct trial {
	struct api_extension extension; /* of its request, which owns it */
	struct api_request *request;    /* borrowed */
	struct function_job job;
	struct flow_msg msg;
	struct buf header, payload, bucket;
	char *inputs; /* owned; may be NULL */
	struct local_client client;
	struct worker_log log;
	json_t *answer; /* owned */
};

static struct trial *trial_of(struct function_job *job) { return CONTAINER_OF(job, struct trial, job); }

static void trial_free(struct api_extension *x)
{
	struct trial *t = CONTAINER_OF(x, struct trial, extension);
	function_job_cancel(&t->job);
	function_code_unref(t->job.code);
	local_close(&t->client);
	buf_deinit(&t->header);
	buf_deinit(&t->payload);
	buf_deinit(&t->bucket);
	free(t->inputs);
	worker_log_deinit(&t->log);
	json_decref(t->answer);
	mem_free(t);
}

/* ---- results ---- */

/* A repeated header has an array of values. */
static json_t *headers_new(struct slice block)
{
	json_t *headers = json_object();
	struct slice key, value;
	for (size_t at = 0; header_next(block, &at, &key, &value);) {
		json_t *before = json_object_getn(headers, (const char *)key.p, key.n), *text = json_text_new(value);
		if (!text || slice_find(value, 0) >= 0) {
			json_decref(text);
			continue;
		}
		if (json_is_array(before))
			(void)json_array_append_new(before, text);
		else
			(void)json_object_setn_new(
				headers, (const char *)key.p, key.n, before ? json_pack("[O,o]", before, text) : text);
	}
	return headers;
}

static void trial_on_output(struct function_job *job, size_t index, const struct flow_msg *output)
{
	json_t *text = slice_find(output->payload, 0) >= 0 ? NULL : json_text_new(output->payload);
	struct buf encoded = { 0 };
	(void)index;
	if (!text) base64_encode(&encoded, output->payload);
	(void)json_array_append_new(json_object_get(trial_of(job)->answer, "outputs"),
		json_pack("{s:o,s:o}", text ? "payload" : "payload_base64",
			text ? text : json_text_new(buf_slice(&encoded)), "headers", headers_new(output->header)));
	buf_deinit(&encoded);
}

static void trial_on_failure(struct function_job *job, size_t index, struct slice reason)
{
	(void)index;
	json_field_set(trial_of(job)->answer, "failure", json_text_new(reason));
}

static void trial_on_print(struct function_job *job, struct slice text)
{
	worker_log_add(&trial_of(job)->log, 0, text);
}

static void trial_on_end(struct function_job *job, enum function_end how, const char *why)
{
	struct trial *t = trial_of(job);
	const struct worker_line *line;
	if (!api_function_request_lives(t->request)) return;
	if (how != FUNCTION_DONE) {
		api_refuse(t->request, how == FUNCTION_NOT_LOADED ? JS_FUNCTION_INVALID : JS_FUNCTION_UNAVAILABLE, why);
		return;
	}
	json_t *lines = json_array();
	for (size_t i = 0; (line = worker_log_at(&t->log, i)) != NULL; i++)
		(void)json_array_append_new(lines, json_string(line->text));
	json_field_set(t->answer, "log", lines);
	json_field_set(t->answer, "duration_ns", json_integer((json_int_t)job->busy_ns));
	api_answer_report(t->request, json_incref(t->answer));
}

/* ---- the request ---- */

static bool trial_take_headers(struct trial *t, json_t *headers, struct js_error *e)
{
	const char *key;
	json_t *values;
	bool is_valid = !headers || json_is_object(headers);
	json_object_foreach(headers, key, values)
	{
		size_t count = json_is_array(values) ? json_array_size(values) : 1;
		for (size_t i = 0; i < count && is_valid; i++) {
			const json_t *value = json_is_array(values) ? json_array_get(values, i) : values;
			is_valid = json_is_string(value) &&
				   header_append(&t->header, slice_of_str(key), json_slice(value));
		}
	}
	return is_valid || js_error_set(e, JS_FUNCTION_INVALID, "headers must be an object of names and lines of text");
}

static bool trial_take_inputs(struct trial *t, json_t *inputs, struct js_error *e)
{
	const char *key;
	json_t *value;
	bool is_valid = !inputs || json_is_object(inputs);
	json_object_foreach(inputs, key, value) is_valid = is_valid && json_is_string(value);
	if (inputs && is_valid) t->inputs = json_dumps(inputs, JSON_COMPACT);
	t->job.inputs = slice_of_str(t->inputs);
	return (is_valid && t->job.inputs.n <= INPUTS_BYTES_MAX) ||
	       js_error_set(e, JS_FUNCTION_INVALID, "inputs must be an object of texts, of at most %d bytes",
		       INPUTS_BYTES_MAX);
}

static bool trial_take_bucket(struct trial *t, struct slice bucket, struct js_error *e)
{
	struct api_request *r = t->request;
	if (bucket.n == 0) return true;
	if (r->session)
		local_open(&t->client, r->api->stations->locals, r->session);
	else if (!local_open_as_user(&t->client, r->api->stations->locals, r->account, buf_slice(&r->sender)))
		return js_error_set(e, JS_OBJECT_DENIED, "a user of the account");
	buf_append_slice(&t->bucket, bucket);
	t->job.bucket = buf_slice(&t->bucket);
	t->job.client = &t->client;
	return bucket_check(&t->client, bucket, JS_FUNCTION_INVALID, e);
}

static bool trial_take_body(struct trial *t, json_t *root, struct js_error *e)
{
	const struct api_request *r = t->request;
	struct slice source = SLICE_NULL, language = SLICE_NULL, payload = SLICE_NULL, encoded = SLICE_NULL,
		     bucket = SLICE_NULL;
	struct slice name = slice_of_str(r->stream);
	uint64_t version = 0;
	bool only_loads = false;
	const struct js_param params[] = { { "source", JS_TEXT, &source }, { "language", JS_TEXT, &language },
		{ "version", JS_U64, &version }, { "payload", JS_TEXT, &payload },
		{ "payload_base64", JS_TEXT, &encoded }, { "bucket", JS_TEXT, &bucket },
		{ "load_only", JS_BOOL, &only_loads } };
	if (!js_json_params(root, params, COUNT_OF(params), e)) return false;
	if (only_loads) t->job.count = 0;
	buf_append_slice(&t->payload, payload);
	if (encoded.n && (payload.n || !base64_decode(&t->payload, encoded)))
		return js_error_set(e, JS_FUNCTION_INVALID, "payload_base64 must be base64, and replaces payload");
	t->job.code = source.p ? function_code_new(r->account->name, name, language, source, e)
			       : function_code_load(r->api->catalogue, r->account->name, name, version, e);
	return t->job.code && trial_take_headers(t, js_json_get(root, "headers"), e) &&
	       trial_take_inputs(t, js_json_get(root, "inputs"), e) && trial_take_bucket(t, bucket, e);
}

void api_function_test(struct api_request *r)
{
	static const struct function_job_ops ops = { trial_on_output, trial_on_failure, trial_on_print, trial_on_end };
	struct trial *t = NEW(struct trial);
	*t = (struct trial) {
		.extension.free = trial_free, .request = r, .job = { .ops = &ops, .msgs = &t->msg, .count = 1 }
	};
	r->extension = &t->extension;
	int64_t bytes_max = r->session ? auth_session_max_payload(r->session) : r->account->max_payload;
	t->job.msg_bytes_max = bytes_max < 0 ? SIZE_MAX : (size_t)bytes_max;
	json_t *root = js_json_load_with_text(r->body.n ? buf_slice(&r->body) : SLICE("{}"), &r->error);
	bool is_valid = root && trial_take_body(t, root, &r->error);
	json_decref(root);
	buf_deinit(&r->body);
	if (!is_valid || !function_job_start(functions_of_api(r->api), &t->job, &r->error)) {
		api_fail(r);
		return;
	}
	t->msg = (struct flow_msg) { .header = buf_slice(&t->header), .payload = buf_slice(&t->payload) };
	t->answer = json_pack("{s:s,s:I,s:s,s:[]}", "name", r->stream, "version", (json_int_t)t->job.code->version,
		"node", r->api->server_name, "outputs");
}
