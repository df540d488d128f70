/* SPDX-License-Identifier: Apache-2.0 */
/* Applies and exports a file. Its references are looked up in the request, never on the server. */
#include "manage.h"

#include "thebes/apply.h"
#include "thebes/station_loss.h"

enum { SMALL_FILE_BYTES_MAX = 16 * 1024 }; /* the entries of a file take many times its size */

static bool reference_read(void *owner, const struct apply_reference *r, struct buf *text, struct buf *problem)
{
	const struct web_call *c = owner;
	const char *member = r->is_file ? "files" : "env";
	const char *given = json_string_value(json_object_get(json_object_get(c->json, member), r->name));
	if (!given) {
		buf_printf(problem, "the request lacks %.200s in \"%s\": the server reads no %s", r->name, member,
			r->is_file ? "file" : "environment variable");
		return false;
	}
	if (strncmp(given, "\xef\xbb\xbf", 3) == 0) given += 3;
	for (; *given; given++)
		if (*given != '\r' || given[1] != '\n') buf_append_byte(text, *given == '\r' ? '\n' : (uint8_t)*given);
	return true;
}

static struct operation *apply_operation_of(const struct web_call *c) { return *(struct operation **)c->state; }
static void apply_state_deinit(void *state) { operation_free(*(struct operation **)state); }

/* The answer has the usual error beside the plan. */
static void result_refuse(struct web_call *c, json_t *result, unsigned status, json_t *message /* taken */)
{
	json_t *answer = json_copy(result);
	(void)json_object_del(answer, "cause");
	json_field_set(answer, "error", web_error_new(status, 0, json_slice(message), json_get_field(result, "cause")));
	json_decref(message);
	web_reply_status(c, status, answer);
}

static void problems_reply(struct web_call *c, json_t *result)
{
	json_t *first = json_array_get(json_get_field(result, "problems"), 0), *cause = json_get_field(result, "cause");
	const char *message = json_get_text(first, "message");
	unsigned status = cause ? web_status_of(cause) : 400;
	result_refuse(c, result, status,
		json_get_field(first, "line") ? json_sprintf("line %lld: %s", json_get_number(first, "line"), message)
					      : json_string(message));
}

/* Returns true unless the plan removes something that the caller has not seen and accepted. */
static bool removals_are_confirmed(struct web_call *c, json_t *plan)
{
	json_t *changes = json_get_field(plan, "changes"), *only = json_get_field(c->json, "only_remove"),
	       *names = json_object();
	bool is_confirmed = true;
	for (size_t i = 0; i < json_array_size(only); i++)
		json_field_set(names, json_string_value(json_array_get(only, i)), json_true());
	for (size_t i = 0; only && is_confirmed && i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i);
		json_t *name = json_sprintf("%s %s", json_get_text(change, "kind"), json_get_text(change, "name"));
		is_confirmed =
			!json_field_is(change, "action", "remove") || json_object_get(names, json_string_value(name));
		if (!is_confirmed)
			result_refuse(c, plan, 409,
				json_sprintf("%s would be removed too: nothing was changed", json_string_value(name)));
		json_decref(name);
	}
	json_decref(names);
	return is_confirmed;
}

static bool losses_are_confirmed(struct web_call *c, json_t *plan)
{
	json_t *change = json_get_flag(c->json, "accept_loss") ? NULL : apply_plan_find_loss(plan);
	if (!change) return true;
	const bool is_protected = json_get_flag(change, "loss.is_protected");
	json_t *answer = json_copy(plan);
	json_t *message = json_sprintf("%s %s%s the file %s. To confirm it, give accept_loss; nothing was changed",
		json_get_text(change, "kind"), json_get_text(change, "name"), is_protected ? " is protected, and" : ":",
		json_get_text(change, "loss.text"));
	const unsigned code = js_error_code(is_protected ? JS_STATION_PROTECTED : JS_STATION_LOSS);
	json_field_set(answer, "error", web_error_new(409, code, json_slice(message), nullptr));
	json_decref(message);
	if (is_protected) diag_count(c->parts->diag, COUNTER_protection_refusals);
	web_reply_status(c, 409, answer);
	return false;
}

static bool plan_is_expected(struct web_call *c, json_t *plan)
{
	json_t *expected = json_object_get(c->json, "expected_plan");
	if (!expected || json_equal(expected, json_object_get(plan, "plan"))) return true;
	result_refuse(c, plan, 409,
		json_string("the server has changed since the preview, so nothing was applied: review the new plan"));
	return false;
}

static web_answer_fn apply_done;
static const struct web_operation_ops web_apply_ops = { .done = apply_done };

static void apply_planned(struct web_call *c, json_t *result)
{
	json_t *plan = json_copy(result);
	json_field_set(plan, "plan", apply_plan_revision_new(result));
	if (json_get_flag(c->json, "dry_run")) {
		web_reply(c, json_incref(plan));
	} else if (plan_is_expected(c, plan) && removals_are_confirmed(c, plan) && losses_are_confirmed(c, plan)) {
		apply_proceed(apply_operation_of(c));
		web_run(c, apply_operation_of(c), &web_apply_ops);
	}
	json_decref(plan);
}

/* The text may have megabytes, for which jansson takes several times as long. */
static void export_reply(struct web_call *c, json_t *result)
{
	struct buf answer = { 0 };
	json_begin(&answer);
	json_put_text(&answer, "text", json_get_slice(result, "text"));
	(void)json_object_del(result, "text");
	buf_append_str(&answer, ",\"warnings\":");
	web_json_append(&answer, json_incref(json_get_field(result, "warnings")));
	json_end_object(&answer);
	web_reply_text(c, 200, buf_slice(&answer));
	buf_deinit(&answer);
}

static void apply_done(struct web_call *c, json_t *result)
{
	if (json_array_size(json_get_field(result, "problems"))) {
		problems_reply(c, result);
	} else if (json_get_field(result, "text")) {
		export_reply(c, result);
	} else if (json_get_flag(result, "applied")) {
		web_reply(c, json_incref(result));
	} else {
		apply_planned(c, result);
	}
}

static void apply_begin(struct web_call *c, struct operation *op)
{
	*(struct operation **)web_state(c, sizeof(struct operation *), apply_state_deinit) = op;
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_run(c, op, &web_apply_ops);
}

static void apply_file_begin(struct web_call *c)
{
	const struct apply_options options = { .prunes = json_get_flag(c->json, "prune"),
		.updates_secrets = json_get_flag(c->json, "update_secrets"),
		.caller = auth_session_name(&c->client.session),
		.read = reference_read,
		.owner = c };
	apply_begin(c, apply_operation_new(slice_of_str(json_get_text(c->json, "text")), &options));
}

void rest_apply(struct web_call *c)
{
	if (json_get_slice(c->json, "text").n > SMALL_FILE_BYTES_MAX)
		web_when_permitted(c, apply_file_begin);
	else
		apply_file_begin(c);
}

void rest_export(struct web_call *c)
{
	apply_begin(c, apply_operation_new_export(
			       &(struct apply_options) { .caller = auth_session_name(&c->client.session) }));
}
