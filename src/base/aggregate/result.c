/* SPDX-License-Identifier: Apache-2.0 */
/* Prints results as JSON. */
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

void aggregate_key_print(struct slice key, struct buf *to)
{
	if (key.n >= 2 && key.p[0] == '"')
		buf_append(to, key.p + 1, key.n - 2);
	else if (!slice_eq(key, SLICE("null")))
		buf_append_slice(to, key);
}

static void result_put_value(
	struct aggregate *a, const struct aggregate_select *s, struct expr_input *in, struct buf *to)
{
	buf_clear(&a->text);
	enum expr_kind kind = expr_value_append(s->value, in, false, &a->text);
	json_key(to, s->name);
	aggregate_value_print(kind, buf_slice(&a->text), to);
}

const char *aggregate_plain_result(struct aggregate *a, struct expr_input *in, struct buf *to)
{
	size_t start = to->n;
	ASSERT(a->is_plain);
	json_begin(to);
	for (size_t i = 0; i < a->select_count; i++) result_put_value(a, &a->selects[i], in, to);
	json_end_object(to);
	const char *problem = expr_input_work(in) >= EXPR_WORK_MAX ? expr_input_problem(in) : NULL;
	if (problem) to->n = start;
	return problem;
}

/* Prints the array that selects read into a->values. The value of call i lies between bounds[i] and bounds[i + 1]. */
static void result_print_calls(struct aggregate *a, const struct aggregate_row *row, size_t *bounds)
{
	struct row_reader r = { .rest = row->accumulators };
	struct buf *to = &a->values;
	buf_clear(to);
	buf_append_byte(to, '[');
	buf_append_slice(to, row->key);
	for (size_t i = 0; i < a->call_count; i++) {
		enum fold_function function = a->calls[i].function;
		struct accumulator c;
		accumulator_read(function, &r, &c);
		bounds[i] = to->n;
		buf_append_byte(to, ',');
		if (function == FOLD_COUNT)
			buf_append_u64(to, c.count);
		else if (c.count)
			sum_print_quotient(&c.sum, function == FOLD_AVG ? c.count : 1, to);
		else
			aggregate_value_print(c.kind, c.text, to);
	}
	ASSERT(!r.has_failed);
	bounds[a->call_count] = to->n;
	json_end_array(to);
}

bool aggregate_result(struct aggregate *a, const struct aggregate_row *row, struct buf *to)
{
	size_t start = to->n, bounds[AGGREGATE_CALLS_MAX + 1];
	ASSERT(!a->is_plain);
	result_print_calls(a, row, bounds);
	struct slice values = buf_slice(&a->values);
	expr_input_set(a->input, SLICE_NULL, SLICE_NULL, values);
	json_begin(to);
	if (a->key_part_count) json_put_raw(to, "key", row->key);
	if (a->window_ns) {
		json_put_time(to, "window_start", row->time_ns);
		json_put_time(to, "window_end", aggregate_window_end(a, row->time_ns));
	}
	for (const struct aggregate_select *s = a->selects; s < a->selects + a->select_count; s++) {
		if (s->value)
			result_put_value(a, s, a->input, to);
		else
			json_put_raw(
				to, s->name, slice_from(slice_first(values, bounds[s->call + 1]), bounds[s->call] + 1));
	}
	json_end_object(to);
	a->result_work = RESULT_WORK + RESULT_CALL_WORK * a->call_count + RESULT_BYTE_WORK * values.n +
			 expr_input_work(a->input);
	a->result_problem = expr_input_problem(a->input);
	if (!a->having || expr_needs(a->having) & EXPR_NEEDS_LOOKUPS) return true;
	expr_input_set(a->input, SLICE_NULL, SLICE_NULL, slice_from(buf_slice(to), start));
	bool matches = expr_test(a->having, a->input) == EXPR_TRUE;
	a->result_work += expr_input_work(a->input);
	if (!a->result_problem) a->result_problem = expr_input_problem(a->input);
	if (matches || a->result_problem) return true;
	to->n = start;
	return false;
}

uint64_t aggregate_result_work(const struct aggregate *a) { return a->result_work; }
const char *aggregate_result_problem(const struct aggregate *a) { return a->result_problem; }
