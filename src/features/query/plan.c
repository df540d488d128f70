/* SPDX-License-Identifier: Apache-2.0 */
/* Compiles the members of a request that decide what is computed. */
#include "query_internal.h"

#include "thebes/base/values.h"
#include "thebes/bucket_format.h"

bool query_stream_is_bucket(const char *stream)
{
	return slice_has_prefix(slice_of_str(stream), slice_of_str(store_stream_prefix(STORE_BUCKET)));
}

json_t *query_plan_fields_new(json_t *request)
{
	static const char *const keys[] = { "select", "group_by", "where", "having", "time", "window", "every",
		"time_zone", "since", "until" };
	json_t *fields = json_object();
	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		json_t *value = json_object_get(request, keys[i]);
		if (json_array_size(value) || json_string_length(value))
			json_field_set(fields, keys[i], json_incref(value));
	}
	if (json_get_flag(request, "as_log")) json_field_set(fields, "as_log", json_true());
	bool groups = json_get_field(fields, "group_by") || json_get_field(fields, "window");
	if (!json_get_field(fields, "select"))
		json_field_set(fields, "select",
			groups ? json_pack("[s]", "n = count(*)") : json_pack("[ss]", "subject", "payload"));
	return fields;
}

/* `out` has room for one more text than aggregate_compile accepts. */
static size_t plan_read_texts(json_t *list, struct slice *out, size_t capacity)
{
	size_t count = size_min(json_array_size(list), capacity);
	for (size_t i = 0; i < count; i++) out[i] = json_slice(json_array_get(list, i));
	return count;
}

static bool plan_read_duration(json_t *fields, const char *key, int64_t *out, struct buf *problem)
{
	uint64_t ns;
	if (!json_get_field(fields, key) || json_field_is(fields, key, "none")) return true;
	if (!value_parse_duration(json_get_slice(fields, key), &ns) || ns == 0) {
		buf_printf(problem, "%s: expected a duration such as 90s, 1h or 7d", key);
		return false;
	}
	*out = (int64_t)u64_min(ns, INT64_MAX);
	return true;
}

static bool plan_read_time(json_t *fields, const char *key, int64_t *out, struct buf *problem)
{
	if (!json_get_field(fields, key) || js_json_time(json_get_field(fields, key), out)) return true;
	buf_printf(problem, "%s: expected an RFC 3339 time", key);
	return false;
}

bool query_plan_init(struct query_plan *plan, json_t *fields, struct buf *problem)
{
	struct slice selects[AGGREGATE_SELECTS_MAX + 1], keys[AGGREGATE_KEY_PARTS_MAX + 1],
		where = json_get_slice(fields, "where");
	struct aggregate_error error = { .field = "where", .text = where };
	struct aggregate_spec spec = { .selects = selects,
		.select_count = plan_read_texts(json_get_field(fields, "select"), selects, COUNT_OF(selects)),
		.group_by = keys,
		.group_by_count = plan_read_texts(json_get_field(fields, "group_by"), keys, COUNT_OF(keys)),
		.time = json_get_slice(fields, "time"),
		.time_zone = json_get_slice(fields, "time_zone"),
		.having = json_get_slice(fields, "having"),
		.dialect = EXPR_DIALECT_CHECKED,
		.allows_plain = true };
	*plan = (struct query_plan) { .since_ns = INT64_MIN, .until_ns = INT64_MAX };
	if (!plan_read_duration(fields, "window", &spec.window_ns, problem) ||
		!plan_read_duration(fields, "every", &spec.every_ns, problem) ||
		!plan_read_time(fields, "since", &plan->since_ns, problem) ||
		!plan_read_time(fields, "until", &plan->until_ns, problem))
		return false;
	if (plan->until_ns < plan->since_ns) {
		buf_append_str(problem, "until is before since");
		return false;
	}
	plan->is_log = json_get_flag(fields, "as_log");
	plan->has_key = spec.group_by_count > 0;
	plan->has_windows = spec.window_ns > 0;
	plan->overlaps = spec.every_ns > 0 && spec.every_ns < spec.window_ns;
	if (where.n) plan->where = expr_compile(where, EXPR_CONDITION, &error.at);
	if (plan->where || !where.n) plan->aggregate = aggregate_compile(&spec, &error);
	if (!plan->aggregate) aggregate_error_print(problem, &error);
	return plan->aggregate != NULL;
}

void query_plan_deinit(struct query_plan *plan)
{
	aggregate_free(plan->aggregate);
	expr_free(plan->where);
}
