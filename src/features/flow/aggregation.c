/* SPDX-License-Identifier: Apache-2.0 */
/* Checks and compiles the fields of a flow that aggregates (docs/use/aggregates.md). */
#include "context.h"

#include "thebes/base/values.h"
#include "thebes/js_json.h"

#define DAY_NS SECONDS(86400)

static const char *const own_keys[] = { FLOW_AGGREGATION_KEYS };

bool flow_aggregates(const json_t *fields) { return json_object_get(fields, "select") != NULL; }

/* Leaves *ns if the field is absent. */
static bool duration_field_parse(const json_t *fields, const char *key, int64_t *ns, struct js_error *e)
{
	const json_t *text = json_object_get(fields, key);
	uint64_t parsed;
	if (!text) return true;
	if (!json_is_string(text) || !value_parse_duration(json_slice(text), &parsed))
		return js_error_set(e, JS_FLOW_INVALID, "%s must be a duration such as 30s, 1h or 7d%s", key,
			strcmp(key, "window") == 0 ? ", or none" : "");
	*ns = (int64_t)u64_min(parsed, INT64_MAX);
	return true;
}

static bool windows_parse(struct flow_aggregation *g, const json_t *fields, struct js_error *e)
{
	static const char *const of_windows[] = { "every", "time", "time_zone", "grace" };
	if (!json_object_get(fields, "window"))
		return js_error_set(
			e, JS_FLOW_INVALID, "select needs a window: a duration such as 1m, or none for running totals");
	if (slice_eq(json_get_slice(fields, "window"), SLICE("none"))) {
		for (size_t i = 0; i < COUNT_OF(of_windows); i++)
			if (json_object_get(fields, of_windows[i]))
				return js_error_set(e, JS_FLOW_INVALID, "%s is not for the window none", of_windows[i]);
		return true;
	}
	g->grace_ns = (int64_t)SECONDS(FLOW_GRACE_SECONDS_DEFAULT);
	if (!duration_field_parse(fields, "window", &g->window_ns, e) ||
		!duration_field_parse(fields, "every", &g->every_ns, e) ||
		!duration_field_parse(fields, "grace", &g->grace_ns, e))
		return false;
	if (g->window_ns == 0) return js_error_set(e, JS_FLOW_INVALID, "window must be longer than 0, or none");
	if (g->every_ns == 0 && json_object_get(fields, "every"))
		return js_error_set(e, JS_FLOW_INVALID, "every must be longer than 0");
	return (uint64_t)g->grace_ns <= FLOW_GRACE_DAYS_MAX * DAY_NS ||
	       js_error_set(e, JS_FLOW_INVALID, "grace must be at most %d days", FLOW_GRACE_DAYS_MAX);
}

static bool text_field_take(const json_t *fields, const char *key, struct slice *out, struct js_error *e)
{
	const json_t *text = json_object_get(fields, key);
	*out = json_slice(text);
	return !text || json_is_string(text) || js_error_set(e, JS_FLOW_INVALID, "%s must be text", key);
}

/* *count is the size of `out` before, and the number of texts afterwards. */
static bool list_field_take(const json_t *fields, const char *key, struct slice *out, size_t *count, struct js_error *e)
{
	const json_t *list = json_object_get(fields, key);
	if (list && (json_array_size(list) == 0 || json_array_size(list) > *count))
		return js_error_set(e, JS_FLOW_INVALID, "%s must be a list of 1 to %zu texts", key, *count);
	*count = json_array_size(list);
	for (size_t i = 0; i < *count; i++) out[i] = json_slice(json_array_get(list, i));
	return true;
}

/* Closing a window cannot wait for a bucket, so such a condition is tested when the result is carried on. Returns NULL for
 * any other. */
static struct expr *having_compile_with_lookups(const json_t *fields)
{
	struct expr *x = expr_compile(json_slice(json_object_get(fields, "having")), EXPR_CONDITION | EXPR_WITH_LOOKUPS,
		&(struct expr_error) { 0 });
	if (expr_needs(x) & EXPR_NEEDS_LOOKUPS) return x;
	expr_free(x);
	return NULL;
}

static bool selects_compile(struct flow_aggregation *g, const json_t *fields, struct js_error *e)
{
	struct slice selects[AGGREGATE_SELECTS_MAX], group_by[AGGREGATE_KEY_PARTS_MAX];
	struct aggregate_spec spec = { .selects = selects,
		.select_count = COUNT_OF(selects),
		.group_by = group_by,
		.group_by_count = COUNT_OF(group_by),
		.window_ns = g->window_ns,
		.every_ns = g->every_ns,
		.dialect = flow_dialect_of(fields),
		.allows_lookups = true };
	struct aggregate_error error;
	if (!list_field_take(fields, "select", selects, &spec.select_count, e) ||
		!list_field_take(fields, "group_by", group_by, &spec.group_by_count, e) ||
		!text_field_take(fields, "time", &spec.time, e) ||
		!text_field_take(fields, "time_zone", &spec.time_zone, e) ||
		!text_field_take(fields, "having", &spec.having, e))
		return false;
	g->having = having_compile_with_lookups(fields);
	g->has_time = spec.time.n > 0;
	g->aggregate = aggregate_compile(&spec, &error);
	if (g->aggregate) return true;
	struct buf text = { 0 };
	aggregate_error_print(&text, &error);
	(void)js_error_set(e, JS_FLOW_INVALID, "%s", buf_str(&text));
	buf_deinit(&text);
	return false;
}

bool flow_aggregation_parse(struct flow_aggregation *g, const json_t *fields, struct js_error *e)
{
	if (!flow_aggregates(fields)) {
		for (size_t i = 0; i < COUNT_OF(own_keys); i++)
			if (json_object_get(fields, own_keys[i]))
				return js_error_set(e, JS_FLOW_INVALID, "%s needs select", own_keys[i]);
		return true;
	}
	if (json_object_get(fields, "else"))
		return js_error_set(
			e, JS_FLOW_INVALID, "a flow with select has no else: add another flow for the rest");
	if (flow_has_outside_source(fields))
		return js_error_set(e, JS_FLOW_INVALID,
			"select reads only stations and streams: copy the connector's messages to one with another "
			"flow");
	const json_t *max_keys = json_object_get(fields, "max_keys");
	g->max_keys = FLOW_KEYS_DEFAULT;
	if (max_keys && (!js_json_u64(max_keys, &g->max_keys) || g->max_keys == 0 || g->max_keys > FLOW_KEYS_MAX))
		return js_error_set(e, JS_FLOW_INVALID, "max_keys must be a number from 1 to %d", FLOW_KEYS_MAX);
	return windows_parse(g, fields, e) && selects_compile(g, fields, e);
}

/* ---- the two halves ---- */

json_t *flow_fields_of_inputs(const json_t *fields)
{
	static const char *const of_results[] = { "to", "computed", "key", "subject", "set", "remove", "function",
		"inputs", "bucket", "call", "into", "parallel" };
	json_t *half = json_deep_copy(fields);
	for (size_t i = 0; i < COUNT_OF(of_results); i++) (void)json_object_del(half, of_results[i]);
	return half;
}

json_t *flow_fields_of_results(const json_t *fields)
{
	static const char *const of_inputs[] = { "where", FLOW_AGGREGATION_KEYS };
	json_t *half = json_deep_copy(fields);
	for (size_t i = 0; i < COUNT_OF(of_inputs); i++) (void)json_object_del(half, of_inputs[i]);
	struct expr *having = having_compile_with_lookups(fields);
	if (having) (void)json_object_set(half, "where", json_object_get(fields, "having"));
	expr_free(having);
	return half;
}

bool flow_row_is_late(const struct flow_aggregation *g, int64_t time_ns, int64_t stored_ns)
{
	const int64_t first_ns = aggregate_windows_of(g->aggregate, time_ns).first_ns;
	return aggregate_window_end(g->aggregate, first_ns) <= stored_ns - g->grace_ns;
}

const char *flow_row_time_problem(const struct flow_aggregation *g, int64_t time_ns, int64_t stored_ns)
{
	if (!g->has_time) return NULL;
	const int64_t real_ns = aggregate_real_time(g->aggregate, time_ns);
	if (real_ns > stored_ns && (uint64_t)real_ns - (uint64_t)stored_ns > SECONDS(60) * FLOW_AHEAD_MINUTES_MAX)
		return "it is from the future: its time is more than an hour after it was stored";
	const struct aggregate_windows w = aggregate_windows_of(g->aggregate, time_ns);
	ASSERT(w.count > 0);
	const int64_t end_ns = aggregate_window_end(g->aggregate, w.first_ns + (w.count - 1) * w.every_ns);
	return end_ns <= stored_ns - g->grace_ns ? "it is late: it was stored after the end of its window and the grace"
						 : NULL;
}

/* ---- changes ---- */

/* Both have passed flow_check, or will be refused by it. */
const char *flow_state_difference(const json_t *before, const json_t *after)
{
	static const char *const keys[] = { "select", "group_by", "time", "time_zone", "from" };
	if (!flow_aggregates(before) && !flow_aggregates(after)) return NULL;
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		const json_t *a = json_object_get(before, keys[i]);
		const json_t *b = json_object_get(after, keys[i]);
		if ((a || b) && !json_equal(a, b)) return keys[i];
	}
	struct flow_aggregation a = { 0 }, b = { 0 };
	struct js_error ignored;
	if (!windows_parse(&a, before, &ignored) || !windows_parse(&b, after, &ignored)) return NULL;
	if (a.window_ns != b.window_ns) return "window";
	if (a.every_ns != b.every_ns) return "every";
	return a.grace_ns != b.grace_ns ? "grace" : NULL;
}

uint64_t flow_state_hash(const json_t *fields)
{
	struct flow_aggregation g = { 0 };
	struct js_error ignored;
	struct buf text = { 0 };
	if (!flow_aggregates(fields) || !windows_parse(&g, fields, &ignored)) return 0;
	json_t *parts = json_pack("[O?,O?,O?,O?,I,I,I]", json_object_get(fields, "select"),
		json_object_get(fields, "group_by"), json_object_get(fields, "time"), json_object_get(fields, "from"),
		(json_int_t)g.window_ns, (json_int_t)g.every_ns, (json_int_t)g.grace_ns);
	if (json_object_get(fields, "time_zone")) (void)json_array_append(parts, json_object_get(fields, "time_zone"));
	const bool is_printed = json_dump_append(&text, parts, JSON_COMPACT);
	ASSERT(is_printed);
	const uint64_t hash = hash_bytes(text.p, text.n, 0);
	json_decref(parts);
	buf_deinit(&text);
	return hash;
}

bool flow_aggregation_allows(const json_t *fields, const struct object *old, struct js_error *e)
{
	if (!old) return true;
	json_t *before = flow_object_fields(old);
	const bool starts_again = !slice_eq(json_get_slice(before, "since"), json_get_slice(fields, "since"));
	const char *changed = starts_again ? NULL : flow_state_difference(before, fields);
	const bool changes_kind = flow_aggregates(before) != flow_aggregates(fields);
	json_decref(before);
	if (changes_kind)
		return js_error_set(e, JS_FLOW_INVALID, "select cannot be added or removed: add another flow");
	return !changed || js_error_set(e, JS_FLOW_INVALID,
				   "a change of %s needs a start, because it discards the open windows and totals: "
				   "first computes all results again, new only those from now on",
				   changed);
}
