/* SPDX-License-Identifier: Apache-2.0 */
/* The calls of registry.h. Each is a request to $JS.API.SCHEMA, so it reaches the leader like that of a client. */
#include "thebes/registry.h"

#include <jansson.h>
#include <stdio.h>

#include "inbox.h"

#define ANSWER_WAIT_NS SECONDS(15)

struct registry_pending {
	struct registry_call *call; /* borrowed */
	struct api *api;            /* borrowed */
	struct api_inbox inbox;
	struct io_timer timer; /* completes the call: at once after its answer */
};

static bool is_lower_alnum(uint8_t c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); }

const char *registry_name_problem(struct slice name)
{
	if (name.n == 0 || name.n > STREAM_SCHEMA_NAME_MAX) return "a schema name has 1 to 128 characters";
	for (size_t i = 0; i < name.n; i++)
		if (!is_lower_alnum(name.p[i]) && name.p[i] != '_' && name.p[i] != '-' && name.p[i] != '.')
			return "a schema name has only lower-case letters, digits, '_', '-' and '.'";
	if (!is_lower_alnum(name.p[0]) || !is_lower_alnum(name.p[name.n - 1]))
		return "a schema name begins and ends with a letter or a digit";
	return NULL;
}

void registry_call_cancel(struct registry_call *call)
{
	struct registry_pending *pending = call->pending;
	if (!pending) return;
	api_inbox_close(&pending->inbox);
	io_timer_stop(pending->api->io, &pending->timer);
	mem_free(pending);
	call->pending = NULL;
}

static void registry_timer_fire(struct io_timer *t)
{
	struct registry_call *call = CONTAINER_OF(t, struct registry_pending, timer)->call;
	registry_call_cancel(call);
	call->done(call);
}

static void registry_error_read(struct js_error *e, const json_t *error)
{
	static const enum js_error_id known[] = { JS_SCHEMA_NOT_FOUND, JS_SCHEMA_VERSION_NOT_FOUND, JS_SCHEMA_NAME,
		JS_SCHEMA_INVALID, JS_SCHEMA_TYPE_DIFFERS, JS_SCHEMA_INCOMPATIBLE, JS_SCHEMA_ATTACHED, JS_SCHEMA_LIMIT,
		JS_SCHEMA_UNCONFIRMED, JS_STREAM_NOT_FOUND };
	const char *text = json_string_value(js_json_get(error, "description"));
	e->id = error ? JS_UNAVAILABLE : JS_OK;
	(void)snprintf(e->text, sizeof e->text, "%s", text ? text : "");
	for (size_t i = 0; i < COUNT_OF(known); i++)
		if (json_integer_value(js_json_get(error, "err_code")) == js_error_code(known[i])) e->id = known[i];
}

static void registry_on_answer(struct api_inbox *inbox, uint64_t number, struct slice body)
{
	struct registry_pending *pending = CONTAINER_OF(inbox, struct registry_pending, inbox);
	struct registry_call *call = pending->call;
	struct js_error ignored;
	json_t *root = body.n ? js_json_load(body, &ignored) : NULL;
	(void)number;
	if (root) registry_error_read(&call->error, js_json_get(root, "error"));
	call->version = (uint32_t)json_integer_value(js_json_get(root, "version"));
	call->did_create = json_is_true(js_json_get(root, "did_create"));
	json_decref(root);
	api_inbox_close(inbox);
	io_timer_start(pending->api->io, &pending->timer, 0);
}

/* Begins the call, so that it completes in the next turn with the error that the caller sets. */
static struct registry_pending *registry_call_begin(struct api *a, struct registry_call *call)
{
	struct registry_pending *pending = NEW(struct registry_pending);
	*pending = (struct registry_pending) { .call = call, .api = a, .timer.fire = registry_timer_fire };
	*call = (struct registry_call) { .done = call->done, .pending = pending };
	io_timer_start(a->io, &pending->timer, 0);
	return pending;
}

/* Returns false if the call is refused. */
static bool registry_check_name(struct api *a, struct slice name, struct registry_call *call)
{
	const char *problem = registry_name_problem(name);
	if (!problem) return true;
	(void)registry_call_begin(a, call);
	return js_error_set(&call->error, JS_SCHEMA_NAME, "%s", problem);
}

/* Frees `body`. */
static void registry_request(struct api *a, struct account *account, const char *verb, struct slice name,
	struct buf *body, struct registry_call *call)
{
	struct registry_pending *pending = registry_call_begin(a, call);
	struct api_account *home = map_get(&a->by_account, account->name);
	struct buf subject = { 0 }, reply = { 0 };
	buf_printf(&subject, "$JS.API.SCHEMA.%s.", verb);
	for (size_t i = 0; i < name.n; i++) buf_append_byte(&subject, name.p[i] == '.' ? '#' : name.p[i]);
	bool is_valid = subject_is_valid(buf_slice(&subject));
	(void)js_error_set(&call->error, is_valid ? JS_UNAVAILABLE : JS_STREAM_NOT_FOUND, NULL);
	if (home && is_valid) {
		io_timer_start(a->io, &pending->timer, ANSWER_WAIT_NS);
		api_inbox_open(&pending->inbox, a, account, registry_on_answer);
		api_inbox_subject(&pending->inbox, 0, &reply);
		const struct msg m = { .subject = buf_slice(&subject),
			.reply = buf_slice(&reply),
			.payload = buf_slice(body),
			.from = &pending->inbox.sink,
			.account = account };
		(void)api_handle_request(home, SLICE("$JS.API.").n, &m);
	}
	buf_deinit(&subject);
	buf_deinit(&reply);
	buf_deinit(body);
}

void registry_add(struct api *a, struct account *account, const struct registry_version *v, struct registry_call *call)
{
	struct buf body = { 0 };
	if (!registry_check_name(a, v->name, call)) return;
	buf_printf(&body, "{\"schema_type\":\"%s\",\"skip_compatibility\":%s,\"activate\":%s,\"message\":",
		schema_type_name(v->type), v->skip_compatibility ? "true" : "false", v->activate ? "true" : "false");
	json_string_print(&body, v->message);
	buf_append_str(&body, ",\"content\":");
	json_string_print(&body, slice_first(v->text, SCHEMA_TEXT_BYTES_MAX + 4)); /* longer ones are refused alike */
	buf_append_byte(&body, '}');
	registry_request(a, account, "ADD", v->name, &body, call);
}

void registry_activate(
	struct api *a, struct account *account, struct slice name, uint32_t version, struct registry_call *call)
{
	struct buf body = { 0 };
	if (!registry_check_name(a, name, call)) return;
	buf_printf(&body, "{\"version\":%u}", version);
	registry_request(a, account, "ACTIVATE", name, &body, call);
}

void registry_delete(struct api *a, struct account *account, struct slice name, struct registry_call *call)
{
	if (registry_check_name(a, name, call)) registry_request(a, account, "DELETE", name, &(struct buf) { 0 }, call);
}

void registry_attach(struct api *a, struct account *account, struct slice station, struct slice name,
	enum stream_schema_mode mode, struct registry_call *call)
{
	struct buf body = { 0 };
	if (!registry_check_name(a, name, call)) return;
	buf_printf(&body, "{\"schema\":\"%.*s\",\"mode\":\"%s\"}", SLICE_FMT(name), stream_schema_mode_names[mode]);
	registry_request(a, account, "ATTACH", station, &body, call);
}

void registry_detach(struct api *a, struct account *account, struct slice station, struct registry_call *call)
{
	registry_request(a, account, "DETACH", station, &(struct buf) { 0 }, call);
}
