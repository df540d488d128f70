/* SPDX-License-Identifier: Apache-2.0 */
/* A message is read on the leader of its partition, and may be aggregated on another node. So it is reduced to a row
 * there: its time, its key, and an accumulator for each call. An encoded row comes from the network or the disk, and
 * is checked before it is used. */
#include "aggregate_internal.h"

static bool row_is_json(struct aggregate *a, struct slice text)
{
	struct schema_error error;
	return json_tape_parse(&a->tape, text, &(struct schema_budget) { INT64_MAX }, &error);
}

/* The value is in a->text. Returns the reason of a failure. */
must_check static const char *row_evaluate(
	struct aggregate *a, const struct expr *x, struct expr_input *in, bool wants_number, struct expr_typing *typing)
{
	buf_clear(&a->text);
	return expr_value_append(x, in, wants_number, &a->text, typing);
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

static const char invalid_time[] =
	"the time of the message is not a valid time, such as 2026-03-01T14:30:00Z or a number since 1970";

static const char *row_read_time(struct aggregate *a, struct expr_input *in, __int128 *time_ns)
{
	struct expr_typing typing;
	const char *failure = row_evaluate(a, a->time, in, false, &typing);
	if (failure) return failure;
	if (typing.kind == EXPR_KIND_NULL) return "the time of the message is NULL";

	const struct slice text = buf_slice(&a->text);
	int64_t ns = 0;
	const bool is_number = expr_is_number(text);
	if (expr_input_has_checks(in) && !hint_is_time(typing.hint) && expr_time_is_basic_date(text))
		return expr_time_parse_basic_date(text, &a->zone, time_ns) ? nullptr : invalid_time;
	if (is_number && hint_is_time(typing.hint) && expr_time_of_number(text, typing.hint, time_ns)) return NULL;
	if (is_number ? hint_is_time(typing.hint) || !row_time_of_number(text, &ns)
		      : !expr_time_parse(text, &a->zone, time_ns))
		return invalid_time;
	if (is_number) *time_ns = ns;
	return NULL;
}

/* *time_ns is the stored time before, and the row time afterwards. */
static const char *row_make_time(struct aggregate *a, struct expr_input *in, int64_t *time_ns)
{
	const int64_t bound_ns = AGGREGATE_TIME_NS_MAX - (a->has_zone ? (int64_t)SECONDS(2 * DAY_S) : 0);
	__int128 ns = *time_ns;
	const char *problem = a->time ? row_read_time(a, in, &ns) : NULL;
	if (problem) return problem;
	if (ns < -bound_ns || ns > bound_ns) return "the time of the message is not between the years 1685 and 2254";

	*time_ns = aggregate_row_time(a, (int64_t)ns);
	return NULL;
}

static const char *row_make_key(struct aggregate *a, struct expr_input *in)
{
	buf_clear(&a->key);
	if (a->key_part_count != 1) buf_append_str(&a->key, a->key_part_count ? "[" : "null");
	for (size_t i = 0; i < a->key_part_count; i++) {
		struct expr_typing typing;
		const char *failure = row_evaluate(a, a->key_parts[i], in, false, &typing);
		if (failure) return failure;

		const enum expr_kind kind = typing.kind;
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

/* What an accumulator of one message points into. */
union row_space {
	struct wide_space wides[2];
	uint8_t fingerprint[FINGERPRINT_BYTES];
};

static const char *row_make_term(enum fold_function function, struct accumulator *c, union row_space *space)
{
	if (function != FOLD_STDDEV && sum_parse(c->text, &c->sum)) return NULL;
	const bool fits =
		wide_encode_number(c->text, space->wides, &c->wide, function == FOLD_STDDEV ? &c->squares : NULL);
	return fits ? NULL : "a number to add is too large: it is beyond the range of doubles";
}

static void row_make_fingerprint(
	struct aggregate *a, size_t call, enum expr_kind kind, struct accumulator *c, union row_space *space)
{
	if (kind == EXPR_KIND_NUMBER) {
		buf_clear(&a->canonical);
		number_print_canonical(c->text, &a->canonical);
		c->text = buf_slice(&a->canonical);
	}
	fingerprint_make(call, kind, c->text, space->fingerprint);
	*c = (struct accumulator) { .text = slice_of(space->fingerprint, FINGERPRINT_BYTES) };
}

/* As texts, "9" would be above "10". As the first value of a key, "7" would also shut out all numbers. */
static bool row_text_may_be_number(const struct aggregate_call *call, const struct expr_input *in, struct slice text)
{
	return expr_input_has_checks(in) && expr_has_type_of_field(call->argument) && expr_is_number(text);
}

static const char *row_make_accumulator(
	struct aggregate *a, size_t index, struct expr_input *in, struct accumulator *c, union row_space *space)
{
	const struct aggregate_call *call = &a->calls[index];
	const bool is_sum = call->function >= FOLD_SUM && call->function < FOLD_MIN;
	enum expr_truth truth = EXPR_TRUE;
	struct expr_typing typing = { EXPR_KIND_BOOLEAN, HINT_NONE };
	const char *failure = call->filter ? expr_test(call->filter, in, &truth) : NULL;
	if (truth == EXPR_TRUE && call->argument) failure = row_evaluate(a, call->argument, in, is_sum, &typing);
	const enum expr_kind kind = typing.kind;
	if (truth != EXPR_TRUE || kind == EXPR_KIND_NULL) return failure;
	ASSERT(!failure);

	c->count = 1;
	c->text = buf_slice(&a->text);
	const bool keeps_unit = call->function == FOLD_AVG ? hint_is_span(typing.hint) || hint_is_time(typing.hint)
							   : call->function == FOLD_SUM && hint_is_span(typing.hint);
	if (keeps_unit) c->hint = typing.hint;
	if (is_sum) return row_make_term(call->function, c, space);
	if (call->function == FOLD_DISTINCT) row_make_fingerprint(a, index, kind, c, space);
	if (call->function < FOLD_MIN) return NULL;
	if (call->function < FOLD_FIRST && kind == EXPR_KIND_CONTAINER)
		return expr_value_refuse(in, "min and max cannot compare an array or an object");
	if (call->function < FOLD_FIRST && kind == EXPR_KIND_TEXT && row_text_may_be_number(call, in, c->text))
		return expr_value_refuse(in, "min or max has a number in quotes: cast the value to NUMERIC or TEXT");

	c->kind = kind;
	c->hint = typing.hint;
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
		union row_space space;
		problem = row_make_accumulator(a, i, in, &c, &space);
		if (!problem) accumulator_write(a->calls[i].function, &c, &a->values);
	}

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
		if (a->calls[i].function == FOLD_DISTINCT && c.text.n % FINGERPRINT_BYTES) return false;
		if (c.wide.n && !wide_is_valid(c.wide, WIDE_SUM_REACH)) return false;
		if (c.squares.n && !wide_is_valid(c.squares, WIDE_SQUARES_REACH)) return false;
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
