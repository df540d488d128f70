/* SPDX-License-Identifier: Apache-2.0 */
/* A request asks for a confirmation before its first changing call, so it has not yet met the permissions of that call.
 * A user who lacks them gets the denial in place of the question. Likewise a user who may not even look the
 * station up learns the permission for the change, and not the one for the lookup, which would not help. */
#include "station_operation.h"

#include "thebes/auth_manage.h"

static const struct changing_call {
	enum station_request request;
	const char *subject; /* the stream follows */
	bool names_group;
	const char *flag; /* of the request, without which there is no such call; may be NULL */
} changing_calls[] = {
	{ REQUEST_STATION_UPDATE, "STREAM.UPDATE", false, NULL },
	{ REQUEST_STATION_PURGE, "STREAM.PURGE", false, NULL },
	{ REQUEST_QUEUE_PURGE, "STREAM.PURGE", false, NULL },
	{ REQUEST_STATION_DELETE, "STREAM.DELETE", false, NULL },
	{ REQUEST_GROUP_UPDATE, "CONSUMER.DURABLE.CREATE", true, NULL },
	{ REQUEST_GROUP_RESET, "CONSUMER.DELETE", true, NULL },
	{ REQUEST_GROUP_RESET, "CONSUMER.DURABLE.CREATE", true, NULL },
	{ REQUEST_GROUP_DELETE, "CONSUMER.DELETE", true, NULL },
	{ REQUEST_DLS_DROP, "DLS.DROP", false, NULL },
	{ REQUEST_DLS_DROP, "STREAM.MSG.DELETE", false, "erase" },
	{ REQUEST_STATION_CANCEL, "THEBES.JOB.CANCEL", false, NULL },
	{ REQUEST_STATION_JOB_REMOVE, "THEBES.JOB.REMOVE", false, NULL },
	{ REQUEST_STATION_CREATE, "STREAM.CREATE", false, NULL },
	/* The sender of a lookup may say what it is for. */
	{ REQUEST_STATION_INFO, "THEBES.SCHEDULE.SET", false, "to_write" },
	{ REQUEST_STATION_INFO, "STREAM.UPDATE", false, "to_manage" },
	/* Its last call is the one for writers, but to get a job is to read. */
	{ REQUEST_STATION_JOB_GET, "THEBES.JOB.GET", false, NULL },
};

static json_t *call_find_denial(
	struct station_operation *op, const struct changing_call *call, denial_fn *deny, void *arg)
{
	struct buf subject = { 0 };
	json_t *denial = NULL;
	for (unsigned i = 0; i < op->part_count && !denial; i++) {
		buf_clear(&subject);
		buf_printf(&subject, "$JS.API.%s.%s", call->subject, op->parts[i].stream);
		if (call->names_group) buf_printf(&subject, ".%s", buf_str(&op->consumer));
		denial = deny(arg, buf_slice(&subject));
	}
	buf_deinit(&subject);
	return denial;
}

/* For a lookup that has found no partition, or no group: takes the names from the request. */
static json_t *call_find_first_denial(
	struct station_operation *op, const struct changing_call *call, denial_fn *deny, void *arg)
{
	const struct slice station = json_get_slice(op->request, "station");
	if (station_name_problem(station) || json_get_flag(op->request, "exact")) return NULL;

	struct buf subject = { 0 };
	buf_printf(&subject, "$JS.API.%s.", call->subject);
	station_name_internal(&subject, station, 1);
	if (call->names_group)
		buf_printf(
			&subject, ".%s", op->consumer.n ? buf_str(&op->consumer) : json_get_text(op->request, "group"));
	json_t *denial = subject_is_literal(buf_slice(&subject)) ? deny(arg, buf_slice(&subject)) : NULL;
	buf_deinit(&subject);
	return denial;
}

/* Only the refusals of station permissions say how to grant one. */
static bool result_advises_on_lookup(json_t *result)
{
	const bool is_lookup = json_field_is(result, "failed_step", "find") ||
			       json_field_is(result, "failed_step", "load") ||
			       json_field_is(result, "failed_step", "get");
	return is_lookup && json_get_field(result, "error.remedy");
}

static void operation_replace_advice(struct station_operation *op, json_t *denial /* taken */)
{
	json_t *error = json_object_get(op->result, "error"), *advice = json_object_get(denial, "error");
	json_field_set(error, "description", json_string(json_get_text(advice, "description")));
	for (const char *const *key = js_cause_details; *key; key++) {
		(void)json_object_del(error, *key);
		(void)json_object_set(error, *key, json_object_get(advice, *key));
	}
	json_decref(denial);
}

static void operation_replace_refusal(struct station_operation *op, json_t *denial /* taken */)
{
	static const char *const of_refusal[] = { "error", "loss", "plan", "would_remove" };
	for (size_t i = 0; i < COUNT_OF(of_refusal); i++) (void)json_object_del(op->result, of_refusal[i]);
	(void)operation_check(op, denial, NULL);
	json_decref(denial);
}

void station_operation_prefer_denial(struct operation *base, denial_fn *deny, void *arg)
{
	struct station_operation *op = CONTAINER_OF(base, struct station_operation, operation);
	ASSERT(op->has_ended);
	const bool is_lookup = result_advises_on_lookup(op->result);
	if (!is_lookup && !reply_is_error(op->result, JS_STATION_LOSS) && !station_result_is_own_refusal(op->result))
		return;

	for (const struct changing_call *c = changing_calls; c < changing_calls + COUNT_OF(changing_calls); c++) {
		if (c->request != op->kind || (c->flag && !json_get_flag(op->request, c->flag))) continue;
		json_t *denial = (is_lookup ? call_find_first_denial : call_find_denial)(op, c, deny, arg);
		if (!denial) continue;
		(is_lookup ? operation_replace_advice : operation_replace_refusal)(op, denial);
		return;
	}
}

void denial_add_right(json_t *error, const struct auth_session *session, struct slice subject)
{
	struct missing_right missing;
	if (!auth_describe_missing_right(session, subject, &missing)) return;
	json_field_set(error, "right", json_string(missing.right));
	json_field_set(error, "station", json_string(buf_str(&missing.station)));
	if (missing.group.n) json_field_set(error, "group", json_string(buf_str(&missing.group)));
	json_field_set(error, "remedy", json_string(buf_str(&missing.remedy)));
	buf_deinit(&missing.station);
	buf_deinit(&missing.group);
	buf_deinit(&missing.remedy);
}

void denial_print_for_user(struct buf *to, struct slice description)
{
	static const struct slice start = SLICE(" (missing right: \""), end = SLICE("\")");
	const uint8_t *at = description.n ? memmem(description.p, description.n, start.p, start.n) : NULL;
	if (!at) {
		buf_append_slice(to, description);
		return;
	}

	const struct slice before = slice_first(description, (size_t)(at - description.p));
	struct slice right = slice_from(description, before.n + start.n);
	if (right.n >= end.n && slice_eq(slice_from(right, right.n - end.n), end)) right.n -= end.n;
	buf_printf(to, "%.*s: this user lacks permission to %.*s", SLICE_FMT(before), SLICE_FMT(right));
}
