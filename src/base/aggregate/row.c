/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the row of a message, checks encoded rows, and finds the windows of a time. */
#include "aggregate_internal.h"

static bool row_is_json(struct aggregate *a, struct slice text)
{
	struct schema_error error;
	return json_tape_parse(&a->tape, text, &(struct schema_budget) { INT64_MAX }, &error);
}

/* The value is in a->text. */
static enum expr_kind row_evaluate(struct aggregate *a, const struct expr *x, struct expr_input *in, bool wants_number)
{
	buf_clear(&a->text);
	return expr_value_append(x, in, wants_number, &a->text);
}

/* Seconds have up to 11 digits, milliseconds 14, microseconds 17; longer numbers are nanoseconds. */
static bool row_time_of_number(struct slice number, int64_t *out)
{
	struct json_decimal d = json_decimal_of(number);
	int32_t digits = d.exponent + (d.exponent <= 11 ? 9 : d.exponent <= 14 ? 6 : d.exponent <= 17 ? 3 : 0);
	if (digits > JSON_HEAD_DIGITS) return false;
	for (; digits < JSON_HEAD_DIGITS && d.head; digits++) d.head /= 10;
	*out = d.sign * (int64_t)u64_min(d.head, INT64_MAX);
	return true;
}

static const char *row_make_time(struct aggregate *a, struct expr_input *in, int64_t *time_ns)
{
	if (a->time) {
		if (row_evaluate(a, a->time, in, false) == EXPR_KIND_NULL) return "the time of the message is NULL";
		struct slice text = buf_slice(&a->text);
		if (expr_is_number(text) ? !row_time_of_number(text, time_ns) : time_parse(text, time_ns) != OK)
			return "the time of the message is not a valid time, in RFC 3339 or as a number since 1970";
	}
	bool is_in_range = *time_ns >= -AGGREGATE_TIME_NS_MAX && *time_ns <= AGGREGATE_TIME_NS_MAX;
	return is_in_range ? NULL : "the time of the message is not between the years 1685 and 2254";
}

static const char *row_make_key(struct aggregate *a, struct expr_input *in)
{
	buf_clear(&a->key);
	if (a->key_part_count != 1) buf_append_str(&a->key, a->key_part_count ? "[" : "null");
	for (size_t i = 0; i < a->key_part_count; i++) {
		enum expr_kind kind = row_evaluate(a, a->key_parts[i], in, false);
		struct slice text = buf_slice(&a->text);
		if (kind == EXPR_KIND_CONTAINER) return "the value to group by is an array or an object";
		if (kind == EXPR_KIND_TEXT && !utf8_is_valid(text)) return "the value to group by is not text in UTF-8";
		if (kind == EXPR_KIND_NUMBER)
			number_print_canonical(text, &a->key);
		else
			aggregate_value_print(kind, slice_first(text, AGGREGATE_KEY_BYTES_MAX), &a->key);
		if (a->key_part_count > 1) buf_append_byte(&a->key, i + 1 < a->key_part_count ? ',' : ']');
	}
	return a->key.n > AGGREGATE_KEY_BYTES_MAX ? "the key to group by has more than 1024 bytes" : NULL;
}

static const char *row_make_accumulator(
	struct aggregate *a, const struct aggregate_call *call, struct expr_input *in, struct accumulator *c)
{
	bool is_sum = call->function == FOLD_SUM || call->function == FOLD_AVG;
	if (call->filter && expr_test(call->filter, in) != EXPR_TRUE) return NULL;
	enum expr_kind kind = call->argument ? row_evaluate(a, call->argument, in, is_sum) : EXPR_KIND_BOOLEAN;
	if (kind == EXPR_KIND_NULL) return NULL;
	c->count = 1;
	c->text = buf_slice(&a->text);
	if (is_sum)
		return sum_parse(c->text, &c->sum) ? NULL : "a number to add has more than 36 digits before its point";
	if (call->function == FOLD_COUNT || (call->function < FOLD_FIRST && kind == EXPR_KIND_CONTAINER)) return NULL;
	c->kind = kind;
	return c->text.n > a->value_bytes_max ? "a value of min, max, first or last exceeds its share of 256 KiB"
					      : NULL;
}

const char *aggregate_row_make(
	struct aggregate *a, struct expr_input *in, const struct aggregate_order *order, struct buf *to)
{
	int64_t time_ns = order->stored_ns;
	ASSERT(!a->is_plain);
	const char *problem = row_make_time(a, in, &time_ns);
	if (!problem) problem = row_make_key(a, in);
	buf_clear(&a->values);
	for (size_t i = 0; i < a->call_count && !problem; i++) {
		struct accumulator c = { .order = *order };
		problem = row_make_accumulator(a, &a->calls[i], in, &c);
		if (!problem) accumulator_write(a->calls[i].function, &c, &a->values);
	}
	if (expr_input_failure(in)) return expr_input_failure(in); /* its NULL would be skipped */
	if (!problem)
		aggregate_row_encode(
			&(struct aggregate_row) { time_ns, buf_slice(&a->key), buf_slice(&a->values) }, to);
	return problem;
}

void aggregate_row_encode(const struct aggregate_row *row, struct buf *to)
{
	buf_append_le64(to, (uint64_t)row->time_ns);
	row_write_text(to, row->key);
	row_write_text(to, row->accumulators);
}

static bool row_has_valid_accumulators(struct aggregate *a, const struct aggregate_row *row)
{
	struct row_reader r = { .rest = row->accumulators };
	for (size_t i = 0; i < a->call_count; i++) {
		struct accumulator c;
		accumulator_read(a->calls[i].function, &r, &c);
		if (r.has_failed || c.text.n > a->value_bytes_max) return false;
		if (c.kind == EXPR_KIND_NUMBER && !expr_is_number(c.text)) return false;
		if ((c.kind == EXPR_KIND_BOOLEAN || c.kind == EXPR_KIND_CONTAINER) && !row_is_json(a, c.text))
			return false;
	}
	return r.rest.n == 0;
}

bool aggregate_row_take(struct aggregate *a, struct slice *bytes, struct aggregate_row *out)
{
	if (bytes->n < sizeof(int64_t)) return false;
	struct row_reader r = { .rest = slice_from(*bytes, sizeof(int64_t)) };
	out->time_ns = (int64_t)le64_get(bytes->p);
	out->key = row_read_text(&r);
	out->accumulators = row_read_text(&r);
	if (r.has_failed || out->time_ns < -AGGREGATE_TIME_NS_MAX - a->window_ns ||
		out->time_ns > AGGREGATE_TIME_NS_MAX || out->key.n > AGGREGATE_KEY_BYTES_MAX ||
		!row_is_json(a, out->key) || !row_has_valid_accumulators(a, out))
		return false;
	*bytes = r.rest;
	return true;
}

struct aggregate_row aggregate_row_empty(const struct aggregate *a)
{
	static const uint8_t zeros[AGGREGATE_CALLS_MAX] = { 0 };
	return (struct aggregate_row) { .key = SLICE("null"), .accumulators = slice_of(zeros, a->call_count) };
}

struct aggregate_windows aggregate_windows_of(const struct aggregate *a, int64_t time_ns)
{
	if (a->window_ns == 0) return (struct aggregate_windows) { .count = 1 };
	int64_t into_last = time_ns % a->every_ns;
	if (into_last < 0) into_last += a->every_ns;
	int64_t earlier = (a->window_ns - 1 - into_last) / a->every_ns;
	return (struct aggregate_windows) { time_ns - into_last - earlier * a->every_ns, a->every_ns,
		(uint32_t)earlier + 1 };
}

int64_t aggregate_window_end(const struct aggregate *a, int64_t start_ns)
{
	return a->window_ns ? start_ns + a->window_ns : INT64_MAX;
}
