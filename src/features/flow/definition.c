/* SPDX-License-Identifier: Apache-2.0 */
/* Checks and compiles the fields of a flow (docs/use/flows.md). */
#include "definition.h"

#include "call.h"
#include "thebes/expr_field.h"
#include "thebes/flow_tables.h"
#include "thebes/js_json.h"
#include "thebes/own_headers.h"
#include "thebes/wire.h"

enum { INPUTS_MAX = 64 };

bool flow_text_is_line(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < ' ' || text.p[i] == 0x7f) return false;
	return text.n > 0 && text.n <= FLOW_TEXT_BYTES_MAX;
}

static bool line_parse(const json_t *value, const char *key, struct slice *out, struct js_error *e)
{
	*out = json_slice(value);
	return !value || flow_text_is_line(*out) ||
	       js_error_set(e, JS_FLOW_INVALID, "%s must be one line of 1 to %d bytes", key, FLOW_TEXT_BYTES_MAX);
}

static bool place_parse(struct flow_place *p, const char *key, const json_t *value, struct js_error *e)
{
	struct slice text;
	if (!line_parse(value, key, &text, e)) return false;
	*p = flow_place_of(text);
	if (slice_has_prefix(text, SLICE(FLOW_PREFIX)))
		return js_error_set(e, JS_FLOW_INVALID, "%s names the inbox of a flow", key);
	return p->connector.n || flow_template_compile(&p->name, key, text, e);
}

/* Without the field `computed`, braces in the resource of a connector are literal, as they were before format level 6. */
static bool target_parse(struct flow_definition *d, struct js_error *e)
{
	const json_t *computed = json_object_get(d->fields, "computed");
	if (computed && !json_is_boolean(computed))
		return js_error_set(e, JS_FLOW_INVALID, "computed must be true or false");
	return place_parse(&d->to, "to", json_object_get(d->fields, "to"), e) &&
	       (!d->to.connector.n || !json_is_true(computed) || flow_resource_compile(&d->to, "to", e));
}

/* ---- the fields ---- */

static bool sources_parse(struct flow_definition *d, const json_t *from, struct js_error *e)
{
	if (from && (json_array_size(from) == 0 || json_array_size(from) > FLOW_SOURCES_MAX))
		return js_error_set(e, JS_FLOW_INVALID, "from must be a list of 1 to %d sources", FLOW_SOURCES_MAX);
	while (d->from_count < json_array_size(from)) {
		const json_t *value = json_array_get(from, d->from_count);
		struct flow_place *p = &d->from[d->from_count++];
		if (!place_parse(p, "from", value, e)) return false;
		if (p->name.value_count) return js_error_set(e, JS_FLOW_INVALID, "from cannot have expressions");
		for (const struct flow_place *other = d->from; other < p; other++)
			if (slice_eq(flow_place_identity(other), flow_place_identity(p)))
				return js_error_set(
					e, JS_FLOW_INVALID, "from has %.*s twice", SLICE_FMT(flow_place_identity(p)));
	}
	return true;
}

static bool expression_parse(
	struct expr **out, const json_t *fields, const char *key, enum expr_use use, struct js_error *e)
{
	const json_t *text = json_object_get(fields, key);
	struct expr_error error;
	if (!text) return true;
	if (!json_is_string(text)) return js_error_set(e, JS_FLOW_INVALID, "%s must be text", key);
	*out = expr_compile(json_slice(text), use | EXPR_WITH_LOOKUPS, &error);
	return *out || flow_expression_refuse(e, key, &error);
}

static bool edits_parse(struct flow_definition *d, const char *key, enum expr_edit_kind kind, struct js_error *e)
{
	const json_t *list = json_object_get(d->fields, key);
	struct expr_error error;
	if (list && !json_is_array(list)) return js_error_set(e, JS_FLOW_INVALID, "%s must be a list", key);
	for (size_t i = 0; i < json_array_size(list); i++) {
		if (!d->edits) d->edits = expr_edits_new();
		if (!expr_edits_add(d->edits, kind, json_slice(json_array_get(list, i)), &error))
			return flow_expression_refuse(e, key, &error);
	}
	return true;
}

static bool step_parse(struct flow_definition *d, struct js_error *e)
{
	json_t *inputs = json_object_get(d->fields, "inputs"), *value;
	const char *key;
	bool are_texts = !inputs || (json_is_object(inputs) && json_object_size(inputs) <= INPUTS_MAX);
	json_object_foreach(inputs, key, value) are_texts &= json_is_string(value);
	d->inputs = inputs;
	if (!are_texts)
		return js_error_set(e, JS_FLOW_INVALID, "inputs must be an object of up to %d texts", INPUTS_MAX);
	if (!line_parse(json_object_get(d->fields, "function"), "function", &d->function, e) ||
		!line_parse(json_object_get(d->fields, "bucket"), "bucket", &d->bucket, e))
		return false;
	return d->function.n || (!d->bucket.n && json_object_size(inputs) == 0) ||
	       js_error_set(e, JS_FLOW_INVALID, "inputs and bucket need a function");
}

/* `since` is the time at which `start` was given. So "new" means the same on each partition, whenever its group is made. */
static bool start_parse(struct flow_definition *d, struct js_error *e)
{
	const json_t *start = json_object_get(d->fields, "start"), *since = json_object_get(d->fields, "since");
	if (since && !js_json_time(since, &d->since_ns))
		return js_error_set(e, JS_FLOW_INVALID, "since must be a time");
	if (!start || slice_eq(json_slice(start), SLICE("all"))) return true;
	if (slice_eq(json_slice(start), SLICE("new"))) {
		d->start_ns = d->since_ns;
		return since || js_error_set(e, JS_FLOW_INVALID, "the start \"new\" needs since");
	}
	bool is_valid = json_is_integer(start)
				? js_json_u64(start, &d->start_seq) && d->start_seq > 0
				: js_json_time(start, &d->start_ns) && d->start_ns > 0 && d->start_ns < INT64_MAX;
	return is_valid || js_error_set(e, JS_FLOW_INVALID, "start must be all, new, a sequence or an RFC 3339 time");
}

static bool subject_parse(struct flow_definition *d, struct js_error *e)
{
	struct slice text;
	if (!line_parse(json_object_get(d->fields, "subject"), "subject", &text, e) ||
		!flow_template_compile(&d->subject, "subject", text, e))
		return false;
	d->has_subject = text.n > 0;
	if (d->has_subject && d->to.connector.n)
		return js_error_set(e, JS_FLOW_INVALID, "subject is for a stream, not for a connector");
	return !d->has_subject || d->subject.value_count || (subject_is_valid(text) && subject_is_literal(text)) ||
	       js_error_set(e, JS_FLOW_INVALID, "subject is invalid, or has wildcards");
}

static bool keys_are_known(json_t *fields, struct js_error *e)
{
	static const char *const known[] = { "from", "where", "to", "else", "key", "subject", "set", "remove",
		"function", "inputs", "bucket", "call", "into", "parallel", "start", "since", "paused", "description",
		FLOW_NAMING_KEY, FLOW_CHECKED_KEY, FLOW_AGGREGATION_KEYS, "computed", "run_as", FLOW_AS_LOG_KEY };
	const char *key;
	json_t *value;
	json_object_foreach(fields, key, value)
	{
		size_t i = 0;
		while (i < COUNT_OF(known) && strcmp(known[i], key) != 0) i++;
		if (i == COUNT_OF(known)) return js_error_set(e, JS_FLOW_INVALID, "there is no field %.60s", key);
	}
	return true;
}

bool flow_definition_init(struct flow_definition *d, const json_t *fields, struct js_error *e)
{
	const json_t *paused = json_object_get(fields, "paused");
	struct slice description;
	*d = (struct flow_definition) { .fields = json_deep_copy(fields), .is_paused = json_is_true(paused) };
	if (!json_is_object(fields)) return js_error_set(e, JS_FLOW_INVALID, "it must be a JSON object");
	if (paused && !json_is_boolean(paused)) return js_error_set(e, JS_FLOW_INVALID, "paused must be true or false");
	const json_t *as_log = json_object_get(fields, FLOW_AS_LOG_KEY);
	if (as_log && !json_is_boolean(as_log)) return js_error_set(e, JS_FLOW_INVALID, "as_log must be true or false");
	const json_t *naming = json_object_get(fields, FLOW_NAMING_KEY);
	if (naming && !json_is_object(naming)) return js_error_set(e, JS_FLOW_INVALID, "naming must be an object");
	d->has_distinct_keys = json_is_true(json_object_get(naming, FLOW_DISTINCT_KEYS_KEY));
	d->dialect = flow_dialect_of(fields);
	fields = d->fields;
	if (!keys_are_known(d->fields, e) || !sources_parse(d, json_object_get(fields, "from"), e) ||
		!target_parse(d, e) || !place_parse(&d->otherwise, "else", json_object_get(fields, "else"), e) ||
		!expression_parse(&d->where, fields, "where", EXPR_CONDITION, e) ||
		!expression_parse(&d->key, fields, "key", EXPR_VALUE, e) || !edits_parse(d, "set", EXPR_SET, e) ||
		!edits_parse(d, "remove", EXPR_REMOVE, e) || !subject_parse(d, e) || !call_definition_parse(d, e) ||
		!step_parse(d, e) || !start_parse(d, e) || !flow_aggregation_parse(&d->aggregation, fields, e) ||
		!line_parse(json_object_get(fields, "description"), "description", &description, e))
		return false;
	d->sets_job_id = expr_edits_set_header(d->edits, SLICE(JOB_ID_HEADER));
	if (d->otherwise.text.n && !d->where) return js_error_set(e, JS_FLOW_INVALID, "else needs where");
	return !d->otherwise.connector.n || js_error_set(e, JS_FLOW_INVALID, "else must be a station or a stream");
}

void flow_definition_deinit(struct flow_definition *d)
{
	for (size_t i = 0; i < d->from_count; i++) flow_place_deinit(&d->from[i]);
	flow_place_deinit(&d->to);
	flow_place_deinit(&d->otherwise);
	flow_template_deinit(&d->subject);
	expr_free(d->where);
	expr_free(d->key);
	expr_free(d->aggregation.having);
	expr_free(d->call.into);
	expr_edits_free(d->edits);
	aggregate_free(d->aggregation.aggregate);
	json_decref(d->fields);
	*d = (struct flow_definition) { 0 };
}

json_t *flow_definition_route(const struct flow_definition *d)
{
	return json_pack("{s:O*,s:O*,s:O*,s:O*}", "where", json_object_get(d->fields, "where"), "to",
		json_object_get(d->fields, "to"), "else", json_object_get(d->fields, "else"), "key",
		json_object_get(d->fields, "key"));
}

void flow_sink_resource_print(struct buf *to, const json_t *fields)
{
	struct flow_definition d;
	struct js_error e;
	if (flow_definition_init(&d, fields, &e)) buf_append_slice(to, d.to.resource);
	flow_definition_deinit(&d);
}

json_t *flow_object_fields(const struct object *o) { return json_loadb((const char *)o->json.p, o->json.n, 0, NULL); }

static bool name_is_valid(struct slice name)
{
	for (size_t i = 0; i < name.n; i++) {
		uint8_t c = name.p[i];
		if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') && c != '-' &&
			c != '_')
			return false;
	}
	return name.n > 0 && name.n <= FLOW_NAME_BYTES_MAX;
}

bool flow_check(struct slice name, const json_t *fields, struct js_error *e)
{
	struct flow_definition d;
	if (!name_is_valid(name))
		return js_error_set(
			e, JS_FLOW_INVALID, "its name must have 1 to %d letters, digits, - and _", FLOW_NAME_BYTES_MAX);
	bool is_valid = flow_definition_init(&d, fields, e) &&
			((d.from_count && d.to.text.n) || js_error_set(e, JS_FLOW_INVALID, "it needs from and to"));
	flow_definition_deinit(&d);
	return is_valid;
}

static bool value_is_nothing(const json_t *value)
{
	return json_is_null(value) || json_is_false(value) || (json_is_string(value) && !json_string_length(value)) ||
	       (json_is_array(value) && !json_array_size(value)) || (json_is_object(value) && !json_object_size(value));
}

json_t *flow_fields_merge(const struct object *old, const json_t *change, int64_t now_ns)
{
	json_t *fields = old ? flow_object_fields(old) : json_object(), *copy = json_deep_copy(change), *value;
	const char *key;
	const json_t *to = json_object_get(copy, "to");
	(void)json_object_del(copy, "since");
	(void)json_object_del(copy, FLOW_NAMING_KEY);
	(void)json_object_del(copy, FLOW_CHECKED_KEY);
	if (to && !json_equal(to, json_object_get(fields, "to")) && !json_object_get(copy, "computed"))
		(void)json_object_set_new(copy, "computed", json_true());
	if (value_is_nothing(json_object_get(copy, "call"))) {
		(void)json_object_del(fields, "into");
		(void)json_object_del(fields, "parallel");
	}
	json_object_foreach(copy, key, value)
	{
		if (value_is_nothing(value))
			(void)json_object_del(fields, key);
		else
			(void)json_object_set(fields, key, value);
	}
	if (json_is_true(json_object_get(fields, "computed")) &&
		slice_find(flow_place_of(json_get_slice(fields, "to")).resource, '{') < 0)
		(void)json_object_del(fields, "computed");
	const json_t *start = json_object_get(copy, "start");
	if (start && slice_eq(json_slice(start), SLICE("first"))) /* the stored form is "all" */
		(void)json_object_set_new(fields, "start", json_string("all"));
	if (start && !value_is_nothing(start)) {
		struct buf time = { 0 };
		js_json_time_print(&time, now_ns);
		(void)json_object_set_new(fields, "since", json_stringn((const char *)time.p + 1, time.n - 2));
		buf_deinit(&time);
	}
	json_decref(copy);
	return fields;
}
