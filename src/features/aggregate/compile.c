/* SPDX-License-Identifier: Apache-2.0 */
/* Checks a spec, and compiles its expressions. */
#include "aggregate_internal.h"

#include <stdio.h>

enum { SHOWN_BYTES = 80 };

bool aggregate_fail(struct aggregate_error *error, size_t offset, const char *format, ...)
{
	va_list arguments;
	offset = size_min(offset, error->text.n);
	error->at.offset = (uint32_t)offset;
	error->at.column = 1;
	for (size_t i = 0; i < offset; i++) error->at.column += (error->text.p[i] & 0xc0) != 0x80;
	va_start(arguments, format);
	(void)vsnprintf(error->at.reason, sizeof error->at.reason, format, arguments);
	va_end(arguments);
	return false;
}

void aggregate_error_print(struct buf *to, const struct aggregate_error *error)
{
	size_t shown = size_min(error->text.n, SHOWN_BYTES);
	if (shown == 0) {
		buf_printf(to, "%s: %s", error->field, error->at.reason);
		return;
	}
	while (shown > 0 && !utf8_is_valid(slice_first(error->text, shown))) shown--;
	buf_printf(to, "%s '", error->field);
	buf_append_clean(to, slice_first(error->text, shown));
	buf_append_str(to, shown < error->text.n ? "...': " : "': ");
	expr_error_print(to, &error->at);
}

struct expr *aggregate_compile_part(struct aggregate_error *error, size_t start, size_t end, enum expr_use use)
{
	struct expr_error inner;
	struct expr *x = expr_compile(slice_from(slice_first(error->text, end), start), use, &inner);
	if (!x) (void)aggregate_fail(error, start + inner.offset, "%s", inner.reason);
	return x;
}

static struct aggregate_error *error_about(struct aggregate_error *error, const char *field, struct slice text)
{
	*error = (struct aggregate_error) { .field = field, .text = text };
	return error;
}

static bool compile_field(struct aggregate_error *error, enum expr_use use, struct expr **out)
{
	*out = aggregate_compile_part(error, 0, error->text.n, use);
	if (*out || !select_has_aggregate(error->text)) return *out != NULL;
	return aggregate_fail(error, error->at.offset, "aggregates belong into a select%s",
		!(use & EXPR_VALUE) ? "; with 'n = count(*)', write payload.n here" : "");
}

static bool compile_windows(struct aggregate *a, const struct aggregate_spec *spec, struct aggregate_error *error)
{
	const int64_t shortest = (int64_t)MILLIS(1), longest = (int64_t)SECONDS(AGGREGATE_WINDOW_DAYS_MAX * 24 * 3600);
	a->window_ns = spec->window_ns;
	a->every_ns = spec->every_ns ? spec->every_ns : spec->window_ns;
	if (a->window_ns == 0 && (spec->every_ns || spec->time.n))
		return aggregate_fail(
			error_about(error, spec->time.n ? "time" : "every", SLICE_NULL), 0, "needs a window");
	if (a->window_ns == 0) return true;
	if (a->window_ns < shortest || a->window_ns > longest)
		return aggregate_fail(error_about(error, "window", SLICE_NULL), 0, "must be between 1 ms and %d days",
			AGGREGATE_WINDOW_DAYS_MAX);
	error_about(error, "every", SLICE_NULL);
	if (a->every_ns < shortest || a->every_ns > a->window_ns)
		return aggregate_fail(error, 0, "must be between 1 ms and the length of the window");
	if (a->every_ns * AGGREGATE_OVERLAP_MAX < a->window_ns)
		return aggregate_fail(error, 0, "is too short: at most %d windows may overlap", AGGREGATE_OVERLAP_MAX);
	return true;
}

/* A shorter window would be ambiguous in the hour that the clocks repeat. */
static bool compile_zone(struct aggregate *a, const struct aggregate_spec *spec, struct aggregate_error *error)
{
	const int64_t day_ns = (int64_t)SECONDS(DAY_S);
	if (spec->time_zone.n == 0) return true;
	if (!expr_zone_init(&a->zone, spec->time_zone))
		return aggregate_fail(
			error_about(error, "time_zone", spec->time_zone), 0, "expected %s", expr_zone_expected);
	a->has_zone = true;

	if (a->window_ns && a->window_ns % day_ns == 0 && a->every_ns % day_ns == 0) return true;
	return aggregate_fail(error_about(error, "time_zone", SLICE_NULL), 0,
		"needs windows of whole days, such as 1d; for others, group by truncate_time() with the zone");
}

static bool compile_key_part(struct aggregate *a, struct aggregate_error *error)
{
	if (a->key_part_count == AGGREGATE_KEY_PARTS_MAX)
		return aggregate_fail(error, 0, "at most %d expressions are allowed", AGGREGATE_KEY_PARTS_MAX);
	a->key_texts[a->key_part_count] = error->text;
	return compile_field(error, a->value_use, &a->key_parts[a->key_part_count++]);
}

static bool compile_key(struct aggregate *a, const struct aggregate_spec *spec, struct aggregate_error *error)
{
	for (size_t i = 0; i < spec->group_by_count; i++) {
		for (size_t at = 0, n; at <= spec->group_by[i].n; at += n + 1) {
			struct slice rest = slice_from(spec->group_by[i], at);
			n = select_item_bytes(rest);
			if (!compile_key_part(a, error_about(error, "group_by", slice_first(rest, n)))) return false;
		}
	}
	return true;
}

static bool compile_selects(struct aggregate *a, const struct aggregate_spec *spec, struct aggregate_error *error)
{
	size_t value_count = 0;
	error_about(error, "select", SLICE_NULL);
	if (spec->select_count == 0) return aggregate_fail(error, 0, "at least one is needed, such as 'n = count(*)'");
	if (spec->select_count > AGGREGATE_SELECTS_MAX)
		return aggregate_fail(error, 0, "at most %d are allowed", AGGREGATE_SELECTS_MAX);
	a->is_plain = spec->allows_plain && !spec->group_by_count && !spec->window_ns && !spec->having.n;
	for (size_t i = 0; i < spec->select_count; i++)
		a->is_plain &= !select_has_aggregate(slice_first(spec->selects[i], EXPR_TEXT_BYTES_MAX));
	for (size_t i = 0; i < spec->select_count; i++)
		if (!select_add(a, error_about(error, "select", spec->selects[i]))) return false;
	for (size_t i = 0; i < a->call_count; i++) value_count += a->calls[i].function >= FOLD_MIN;
	a->value_bytes_max = AGGREGATE_VALUES_BYTES_MAX / size_max(value_count, 1);
	return true;
}

struct aggregate *aggregate_compile(const struct aggregate_spec *spec, struct aggregate_error *error)
{
	struct aggregate *a = NEW(struct aggregate);
	a->input = expr_input_new();
	a->dialect = spec->dialect;
	expr_input_set_dialect(a->input, spec->dialect);
	a->value_use = spec->allows_lookups ? EXPR_VALUE | EXPR_WITH_LOOKUPS : EXPR_VALUE;
	a->filter_use = spec->allows_lookups ? EXPR_CONDITION | EXPR_WITH_LOOKUPS : EXPR_CONDITION;
	if (compile_windows(a, spec, error) && compile_zone(a, spec, error) && compile_key(a, spec, error) &&
		compile_selects(a, spec, error) &&
		(!spec->time.n || compile_field(error_about(error, "time", spec->time), a->value_use, &a->time)) &&
		(!spec->having.n ||
			compile_field(error_about(error, "having", spec->having), a->filter_use, &a->having)) &&
		having_check(a, error_about(error, "having", spec->having)))
		return a;
	aggregate_free(a);
	return NULL;
}

void aggregate_free(struct aggregate *a)
{
	if (!a) return;
	for (size_t i = 0; i < a->select_count; i++) {
		mem_free(a->selects[i].name);
		expr_free(a->selects[i].value);
	}
	for (size_t i = 0; i < a->call_count; i++) {
		expr_free(a->calls[i].argument);
		expr_free(a->calls[i].filter);
	}
	for (size_t i = 0; i < a->key_part_count; i++) expr_free(a->key_parts[i]);
	expr_free(a->time);
	expr_free(a->having);
	expr_input_free(a->input);
	buf_deinit(&a->text);
	buf_deinit(&a->key);
	buf_deinit(&a->values);
	buf_deinit(&a->value_hints);
	buf_deinit(&a->result_hints);
	buf_deinit(&a->canonical);
	time_zone_deinit(&a->zone);
	json_tape_deinit(&a->tape);
	mem_free(a);
}

bool aggregate_is_plain(const struct aggregate *a) { return a->is_plain; }

bool aggregate_has_distinct(const struct aggregate *a) { return a->has_distinct; }

unsigned aggregate_needs(const struct aggregate *a)
{
	unsigned needs = expr_needs(a->having);
	const struct expr *x;
	for (size_t i = 0; (x = aggregate_expression(a, i)) != nullptr; i++) needs |= expr_needs(x);
	for (size_t i = 0; i < a->select_count; i++) needs |= expr_needs(a->selects[i].value);
	return needs;
}

struct slice aggregate_name(const struct aggregate *a, size_t index)
{
	return index < a->select_count ? slice_of_str(a->selects[index].name) : SLICE_NULL;
}

const struct expr *aggregate_expression(const struct aggregate *a, size_t index)
{
	if (a->is_plain) return index < a->select_count ? a->selects[index].value : NULL;
	if (index < a->key_part_count) return a->key_parts[index];
	size_t position = a->key_part_count;
	for (size_t i = 0; i < a->call_count; i++) {
		if (a->calls[i].argument && position++ == index) return a->calls[i].argument;
		if (a->calls[i].filter && position++ == index) return a->calls[i].filter;
	}
	return position == index ? a->time : NULL;
}
