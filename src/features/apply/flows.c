/* SPDX-License-Identifier: Apache-2.0 */
/* Flows. With `start` a flow writes everything again, so only a change of its aggregate sends it. */
#include "apply_internal.h"

#include "thebes/flow.h"
#include "thebes/flow_call.h"
#include "thebes/flow_ports.h"
#include "thebes/station_loss.h"

#define FLOW_WAIT_NS SECONDS(5) /* the server waits until the flow has its groups */

static const struct apply_field flow_fields[] = {
	{ .key = "description" },
	{ .key = "from", .type = APPLY_TEXTS },
	{ .key = "start", .type = APPLY_START, .fallback = "all", .is_uncompared = true },
	{ .key = "where" },
	{ .key = "group_by", .type = APPLY_TEXTS },
	{ .key = "window" },
	{ .key = "every" },
	{ .key = "time_zone" },
	{ .key = "time" },
	{ .key = "grace" },
	{ .key = "max_keys", .type = APPLY_NUMBER },
	{ .key = "select", .type = APPLY_TEXTS },
	{ .key = "having" },
	{ .key = "set", .type = APPLY_TEXTS },
	{ .key = "remove", .type = APPLY_TEXTS },
	{ .key = "call" },
	{ .key = "into" },
	{ .key = "parallel", .type = APPLY_NUMBER },
	{ .key = "function" },
	{ .key = "inputs", .type = APPLY_MAP },
	{ .key = "bucket" },
	{ .key = "to" },
	{ .key = "key" },
	{ .key = "subject" },
	{ .key = "else" },
	{ .key = "as_log", .type = APPLY_FLAG, .fallback = "false" },
	{ .key = "run_as" },
	{ .key = "paused", .type = APPLY_FLAG, .fallback = "false", .is_kept = true },
	{ 0 },
};

/* Returns the target with doubled braces if the stored flow takes those of its connector's resource literally, else NULL. */
static json_t *flow_escaped_target(json_t *stored)
{
	const char *to = json_get_text(stored, "to");
	struct buf text = { 0 };
	if (json_get_flag(stored, "computed") || to[strcspn(to, ":{")] != ':' || !strchr(to, '{')) return NULL;
	for (; *to; to++) {
		buf_append_byte(&text, (uint8_t)*to);
		if (*to == '{' || *to == '}') buf_append_byte(&text, (uint8_t)*to);
	}
	json_t *escaped = json_string(buf_str(&text));
	buf_deinit(&text);
	return escaped;
}

/* Returns the fields as the server would store them. A target that does not change keeps the meaning of its braces. */
static json_t *flow_stored_fields(const struct apply_entry *e, json_t *given)
{
	json_t *fields = flow_fields_merge(NULL, given, 1), *stored = json_get_field(e->server, "definition");
	if (json_equal(json_get_field(given, "to"), json_get_field(stored, "to")) && !json_get_flag(stored, "computed"))
		(void)json_object_del(fields, "computed");
	return fields;
}

static void flow_take(struct apply_operation *op, json_t *item)
{
	struct apply_entry *e = apply_entry_of(op, APPLY_FLOW, NULL, json_get_text(item, "name"));
	apply_entry_found(e, json_incref(json_get_field(item, "definition")), item);
	apply_entry_set_owner_problem(e, json_get_slice(item, "changed_by"), json_get_text(item, OWNER_PROBLEM_KEY));
	json_t *escaped = op->is_export ? flow_escaped_target(json_get_field(item, "definition")) : NULL;
	if (escaped) json_field_set(e->current, "to", escaped);
}

/* The server gives the source of a new copy an option, which the file need not repeat. */
static void flow_keep_snapshot_options(json_t *wanted, const json_t *stored)
{
	for (size_t i = 0; i < json_array_size(wanted); i++) {
		if (!json_string_length(json_array_get(wanted, i))) continue;
		json_t *completed =
			flow_source_with_option(json_slice(json_array_get(wanted, i)), FLOW_SNAPSHOT_OPTION);
		for (size_t k = 0; k < json_array_size(stored); k++)
			if (json_equal(completed, json_array_get(stored, k)))
				(void)json_array_set(wanted, i, completed);
		json_decref(completed);
	}
}

static void flow_settle(struct apply_operation *op, struct apply_entry *e)
{
	struct js_error error;
	json_t *stored = json_get_field(e->server, "definition"), *escaped = flow_escaped_target(stored);
	if (json_equal(escaped, json_get_field(e->wanted, "to")))
		json_field_set(e->wanted, "to", json_incref(json_get_field(stored, "to")));
	json_decref(escaped);
	flow_keep_snapshot_options(json_get_field(e->wanted, "from"), json_get_field(stored, "from"));
	json_t *fields = flow_stored_fields(e, e->wanted);
	if (!flow_check(slice_of_str(e->name), fields, &error)) (void)apply_refuse_error(op, e, &error);
	json_decref(fields);
	apply_flow_pin(op, e);
}

static void place_need(struct apply_operation *op, struct apply_entry *e, const char *key, json_t *place)
{
	struct slice text = slice_of_str(json_string_value(place));
	ptrdiff_t colon = slice_find(text, ':'), brace = slice_find(text, '{');
	struct js_error error;
	if (colon <= 0 || (brace >= 0 && brace < colon)) {
		if (brace < 0) (void)apply_need(op, e, key, APPLY_STATION, text);
		return;
	}
	const struct apply_entry *connector = apply_need(op, e, key, APPLY_CONNECTOR, slice_first(text, (size_t)colon));
	if (!connector || connector->has_problems || e->action == APPLY_KEEP) return;
	const bool is_source = strcmp(key, "from") == 0;
	json_t *fields = flow_stored_fields(e, apply_entry_outcome(e));
	struct buf resource = { 0 };
	if (is_source || strcmp(key, "call") == 0)
		buf_append_slice(&resource, slice_from(text, (size_t)colon + 1));
	else
		flow_sink_resource_print(&resource, fields);
	if (!apply_connector_accepts(connector, is_source, buf_slice(&resource), &error))
		(void)apply_refuse(op, e, key, "%s: %s", key, error.text);
	buf_deinit(&resource);
	json_decref(fields);
}

static void function_need(struct apply_operation *op, struct apply_entry *e, const char *text)
{
	struct slice name = slice_of(text, strcspn(text, "@"));
	const struct apply_entry *function = apply_need(op, e, "function", APPLY_FUNCTION, name);
	if (!function || function->current || !text[name.n] || apply_pin_is_open(text)) return;
	if (json_get_field(function->wanted, "versions"))
		(void)apply_refuse(
			op, e, "function", "function %s is new, so it has only its `versions`", function->name);
	else if (strcmp(text + name.n, "@1") != 0)
		(void)apply_refuse(op, e, "function", "function %s is new, so it has only version 1", function->name);
}

static void flow_refer(struct apply_operation *op, struct apply_entry *e)
{
	json_t *fields = apply_entry_outcome(e), *from = json_object_get(fields, "from");
	for (size_t i = 0; i < json_array_size(from); i++) place_need(op, e, "from", json_array_get(from, i));
	place_need(op, e, "to", json_object_get(fields, "to"));
	place_need(op, e, "else", json_object_get(fields, "else"));
	if (!slice_has_prefix(json_get_slice(fields, "call"), SLICE(FLOW_CALL_NATS ":")))
		place_need(op, e, "call", json_object_get(fields, "call"));
	function_need(op, e, json_get_text(fields, "function"));
	apply_owner_need(op, e);
}

static void flow_note_loss(struct apply_entry *e, const char *effect /* may be NULL */)
{
	if (!effect) return;
	json_t *loss = json_object();
	loss_add_effect(loss, "%s", effect);
	apply_loss_note(e, loss);
}

static void flow_note_removal(const struct apply_operation *op, struct apply_entry *e)
{
	json_t *loss = json_object(), *from = json_object_get(e->current, "from");
	apply_note(e, "with its progress");
	if (flow_aggregates(e->current)) loss_add_effect(loss, LOSS_OF_AGGREGATE);
	for (size_t i = 0; i < json_array_size(from); i++) {
		const char *name = json_string_value(json_array_get(from, i));
		const struct apply_entry *source = name ? apply_find(op, APPLY_STATION, name) : NULL;
		if (source && json_field_is(source->current, "retention", "ack"))
			loss_add_effect(loss, LOSS_OF_BACKLOG);
	}
	apply_loss_note(e, loss);
}

static bool flows_share_route(json_t *a, json_t *b)
{
	json_t *from = json_object_get(a, "from"), *other_from = json_object_get(b, "from");
	for (size_t i = 0; i < json_array_size(from); i++)
		for (size_t k = 0; k < json_array_size(other_from); k++)
			if (json_equal(json_array_get(from, i), json_array_get(other_from, k)))
				return json_equal(json_object_get(a, "to"), json_object_get(b, "to"));
	return false;
}

/* The successor is created before the removal, so the server cannot notice a renamed flow. */
static void flow_note_renaming(const struct apply_operation *op, struct apply_entry *e)
{
	const char *start = json_get_text(e->wanted, "start");
	if (json_object_get(e->lines, "start") && strcmp(start, "all") != 0 && strcmp(start, "first") != 0) return;
	for (size_t i = 0; i < op->entries.count; i++) {
		const struct apply_entry *other = op->entries.items[i];
		if (other->kind != APPLY_FLOW || other->action != APPLY_REMOVE) continue;
		if (flows_share_route(e->wanted, other->current))
			flow_note_loss(e, "replaces a removed flow, so its target gets all messages a second time");
	}
}

static void flow_verify(struct apply_operation *op, struct apply_entry *e)
{
	if (e->action == APPLY_REMOVE) flow_note_removal(op, e);
	if (e->action == APPLY_CREATE) flow_note_renaming(op, e);
	json_auto_t *start = apply_field_value(apply_field_find(flow_fields, "start"), e->wanted);
	const char *key = e->action == APPLY_UPDATE ? flow_state_difference(e->current, e->wanted) : NULL;
	if (key && flow_aggregates(e->current) != flow_aggregates(e->wanted))
		(void)apply_refuse(op, e, key, "select cannot be added or removed: give the flow another name");
	else if (key && json_object_get(e->lines, "start"))
		flow_note_loss(e, flow_start_effect(e->wanted, start));
	else if (key)
		(void)apply_refuse(op, e, key,
			"a change of %s discards the open windows and totals: give `start: first` to compute all "
			"results again, or `start: new`",
			key);
}

static void flow_written(struct apply_operation *op, struct apply_entry *e, json_t *answer)
{
	const json_t *warnings = json_object_get(answer, "warnings");
	if (json_get_flag(answer, "loss.deletes_keys"))
		(void)apply_refuse(op, e, "to",
			"it %s: give `as_log: true`, or empty the station, or confirm that with `thebes flow %s`",
			json_get_text(answer, "loss.text"), e->action == APPLY_CREATE ? "add" : "set");
	else if (json_get_field(answer, "loss"))
		(void)apply_refuse(op, e, "from", "it %s: give `start: first` to confirm that, or `start: new`",
			json_get_text(answer, "loss.text"));
	else if (apply_check(op, e, answer) && json_field_is(answer, "state", "waiting"))
		apply_warn(op, e, "it waits: %s", json_get_text(answer, "trouble"));
	for (size_t i = 0; i < json_array_size(warnings); i++)
		apply_warn(op, e, "%s", json_string_value(json_array_get(warnings, i)));
	apply_owner_warn(op, e, answer);
}

static void flow_write(struct apply_operation *op, struct apply_entry *e)
{
	bool is_new = e->action == APPLY_CREATE;
	if (apply_pin_is_open(json_get_text(e->wanted, "function"))) apply_flow_pin(op, e);
	json_t *body = is_new ? json_copy(e->wanted)
			      : json_pack("{s:I}", "expected_revision", json_get_number(e->server, "revision"));
	for (const struct apply_field *f = flow_fields; f->key && !is_new; f++) {
		json_t *value = json_object_get(e->wanted, f->key);
		if (apply_entry_changes(e, f->key))
			json_field_set(body, f->key, value ? json_incref(value) : json_null());
	}
	if (!is_new && flow_state_difference(e->current, e->wanted))
		json_field_set(body, "start", apply_field_value(apply_field_find(flow_fields, "start"), e->wanted));
	if (apply_entry_changes(e, APPLY_OWNER_KEY)) /* resuming a flow that is not paused takes it over */
		json_field_set(body, "paused", json_false());
	const bool is_confirmed = json_object_get(e->lines, "start") || json_object_get(e->change, "loss");
	if (!is_confirmed && (is_new || apply_entry_changes(e, "from")))
		json_field_set(body, "as_protected", json_true());
	apply_send(op, e, body, flow_written, "THEBES.FLOW.%s.%s", is_new ? "ADD" : "SET", e->name)->wait_ns =
		FLOW_WAIT_NS;
}

static void flow_remove(struct apply_operation *op, struct apply_entry *e)
{
	apply_send(op, e, NULL, NULL, "THEBES.FLOW.DELETE.%s", e->name)->wait_ns = FLOW_WAIT_NS;
}

const struct apply_kind apply_flows = { .word = "flow",
	.section = "flows",
	.fields = flow_fields,
	.name_problem = apply_token_problem,
	.list_subject = "THEBES.FLOW.LIST",
	.list_key = "flows",
	.take = flow_take,
	.settle = flow_settle,
	.verify = flow_verify,
	.refer = flow_refer,
	.write = flow_write,
	.remove = flow_remove };
