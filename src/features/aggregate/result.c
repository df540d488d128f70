/* SPDX-License-Identifier: Apache-2.0 */
/* A select may compute with several aggregates, as in `sum(a) / count(*)`, so it is evaluated only for a finished
 * entry. This file prints the values of the calls, evaluates the selects over them, and prints the result as JSON. */
#include "aggregate_internal.h"

#include "thebes/json_writer.h"
#include "thebes/wire.h"

enum { RESULT_WORK = 500, RESULT_CALL_WORK = 300, RESULT_BYTE_WORK = 4 };

void aggregate_value_print(enum expr_kind kind, struct slice text, struct buf *to)
{
	if (kind == EXPR_KIND_TEXT)
		json_string_print(to, text);
	else
		buf_append_slice(to, kind == EXPR_KIND_NULL ? SLICE("null") : text);
}

/* Returns the reason of a failure; the field is null then. The result begins at `start`. */
must_check static const char *result_put_value(
	struct aggregate *a, const struct aggregate_select *s, struct expr_input *in, struct buf *to, size_t start)
{
	struct expr_typing typing;
	buf_clear(&a->text);
	const char *failure = expr_value_append(s->value, in, false, &a->text, &typing);
	json_key(to, s->name);
	json_hints_add(&a->result_hints, to->n - start, typing.hint);
	aggregate_value_print(typing.kind, buf_slice(&a->text), to);
	return failure;
}

const char *aggregate_plain_result(struct aggregate *a, struct expr_input *in, struct buf *to)
{
	const size_t start = to->n;
	const char *failure = NULL;
	ASSERT(a->is_plain);
	buf_clear(&a->result_hints);
	json_begin(to);
	for (size_t i = 0; i < a->select_count && !failure; i++)
		failure = result_put_value(a, &a->selects[i], in, to, start);
	json_end_object(to);
	if (failure) to->n = start;
	return failure;
}

static void result_print_call(enum fold_function function, const struct accumulator *c, struct buf *to)
{
	const uint64_t divisor = function == FOLD_AVG ? c->count : 1;
	if (function == FOLD_COUNT || function == FOLD_DISTINCT)
		buf_append_u64(to, c->count);
	else if (c->count == 0 || (function == FOLD_STDDEV && c->count == 1))
		aggregate_value_print(c->kind, c->text, to);
	else if (function == FOLD_STDDEV)
		wide_print_stddev(c->wide, c->squares, c->count, to);
	else if (c->wide.n)
		wide_print_quotient(c->wide, &c->sum, divisor, to);
	else
		sum_print_quotient(&c->sum, divisor, to);
}

/* Adds the hints of a key that begins at `start`. A row has none for its key, so these are the ones that its expressions
 * always give. */
static void result_hint_key(struct aggregate *a, struct slice key, size_t start, struct buf *hints)
{
	struct schema_error error;
	bool has_hints = false;
	for (size_t i = 0; i < a->key_part_count; i++) has_hints |= expr_hint(a->key_parts[i]) != HINT_NONE;
	if (!has_hints || !json_tape_parse(&a->tape, key, &(struct schema_budget) { INT64_MAX }, &error)) return;

	const size_t first = a->key_part_count > 1;
	for (size_t i = 0; i < a->key_part_count && first + i < a->tape.count; i++) {
		const struct json_value *part = &a->tape.values[first + i];
		const enum json_hint hint = expr_hint(a->key_parts[i]);
		if (!json_value_is(part, hint_is_of_text(hint) ? KINDS_STRING : KINDS_NUMBER)) continue;
		const size_t offset = (uintptr_t)part->text - (uintptr_t)key.p - hint_is_of_text(hint);
		if (offset < key.n) json_hints_add(hints, start + offset, hint);
	}
}

/* Prints the array that selects read into a->values. The value of call i lies between bounds[i] and bounds[i + 1]. */
static void result_print_calls(struct aggregate *a, const struct aggregate_row *row, size_t *bounds)
{
	struct row_reader r = { .rest = row->accumulators };
	struct buf *to = &a->values;
	buf_clear(to);
	buf_clear(&a->value_hints);
	buf_append_byte(to, '[');
	result_hint_key(a, row->key, to->n, &a->value_hints);
	buf_append_slice(to, row->key);
	for (size_t i = 0; i < a->call_count; i++) {
		enum fold_function function = a->calls[i].function;
		struct accumulator c;
		accumulator_read(function, &r, &c);
		if (accumulator_is_mixed(function, &c)) {
			a->result_problem = "min and max cannot compare values of different types";
			c = (struct accumulator) { 0 };
		}
		bounds[i] = to->n;
		buf_append_byte(to, ',');
		json_hints_add(&a->value_hints, to->n, c.hint);
		result_print_call(function, &c, to);
	}
	ASSERT(!r.has_failed);
	bounds[a->call_count] = to->n;
	json_end_array(to);
}

static void result_put_bound(const struct aggregate *a, const char *name, int64_t row_time_ns, struct buf *to)
{
	if (!a->has_zone) {
		json_put_time(to, name, row_time_ns);
		return;
	}
	json_put_raw(to, name, SLICE("\""));
	expr_time_print(to, aggregate_real_time(a, row_time_ns), &a->zone);
	buf_append_byte(to, '"');
}

/* Keeps the first problem, and the work. A failure would spread to the following selects, so the input starts again. */
static void result_note_evaluation(struct aggregate *a, const char *failure, struct slice payload)
{
	if (!a->result_problem) a->result_problem = failure ? failure : expr_input_problem(a->input);
	if (!a->result_warning) a->result_warning = expr_input_warning(a->input);
	if (!failure || expr_input_work(a->input) >= EXPR_WORK_MAX || a->result_work >= EXPR_WORK_MAX) return;
	a->result_work += expr_input_work(a->input);
	expr_input_set(a->input, SLICE_NULL, SLICE_NULL, payload);
	expr_input_set_hints(a->input, buf_slice(&a->value_hints));
}

static void result_put_selects(struct aggregate *a, const struct aggregate_row *row, struct buf *to, size_t start)
{
	size_t bounds[AGGREGATE_CALLS_MAX + 1];
	a->result_problem = a->result_warning = NULL;
	result_print_calls(a, row, bounds);
	const struct slice values = buf_slice(&a->values);
	a->result_work = RESULT_WORK + RESULT_CALL_WORK * a->call_count + RESULT_BYTE_WORK * values.n;

	expr_input_set(a->input, SLICE_NULL, SLICE_NULL, values);
	expr_input_set_hints(a->input, buf_slice(&a->value_hints));
	for (const struct aggregate_select *s = a->selects; s < a->selects + a->select_count; s++) {
		if (s->value) {
			result_note_evaluation(a, result_put_value(a, s, a->input, to, start), values);
			continue;
		}
		const size_t from = bounds[s->call] + 1, end = bounds[s->call + 1];
		json_key(to, s->name);
		json_hints_copy(&a->result_hints, buf_slice(&a->value_hints), from, end, to->n - start);
		buf_append_slice(to, slice_from(slice_first(values, end), from));
	}
	a->result_work += expr_input_work(a->input);
}

bool aggregate_result(struct aggregate *a, const struct aggregate_row *row, struct buf *to)
{
	const size_t start = to->n;
	ASSERT(!a->is_plain);
	json_begin(to);
	buf_clear(&a->result_hints);
	if (a->key_part_count) {
		json_put_raw(to, "key", row->key);
		result_hint_key(a, row->key, to->n - row->key.n - start, &a->result_hints);
	}
	if (a->window_ns) {
		result_put_bound(a, "window_start", row->time_ns, to);
		result_put_bound(a, "window_end", row->time_ns + a->window_ns, to);
	}
	result_put_selects(a, row, to, start);
	json_end_object(to);
	if (!a->having || expr_needs(a->having) & EXPR_NEEDS_LOOKUPS) return true;

	enum expr_truth truth;
	expr_input_set(a->input, SLICE_NULL, SLICE_NULL, slice_from(buf_slice(to), start));
	expr_input_set_hints(a->input, buf_slice(&a->result_hints));
	result_note_evaluation(a, expr_test(a->having, a->input, &truth), SLICE_NULL);
	a->result_work += expr_input_work(a->input);
	if (truth == EXPR_TRUE || a->result_problem) return true;
	to->n = start;
	return false;
}

uint64_t aggregate_result_work(const struct aggregate *a) { return a->result_work; }
const char *aggregate_result_problem(const struct aggregate *a) { return a->result_problem; }
const char *aggregate_result_warning(const struct aggregate *a) { return a->result_warning; }
struct slice aggregate_result_hints(const struct aggregate *a) { return buf_slice(&a->result_hints); }
