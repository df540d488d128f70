/* SPDX-License-Identifier: Apache-2.0 */
/* The rows of an aggregate come from several partitions in any order, and the result must not depend on that order.
 * So each merge of two accumulators is associative and commutative. This file also encodes them
 * (aggregate_internal.h). */
#include "aggregate_internal.h"

#include "thebes/base/varint.h"

enum { KINDS_OF_A_HINT = 8, COUNT_HINT_SHIFT = 58 };
#define COUNT_MAX (((uint64_t)1 << COUNT_HINT_SHIFT) - 1) /* of a sum */
#define COUNT_HAS_WIDE ((uint64_t)1 << 63)

/* Refuses a number with more bytes than it needs, so that a row has one encoding. */
static uint64_t row_read_u64(struct row_reader *r, uint64_t max)
{
	const size_t before_bytes = r->rest.n;
	uint64_t value;
	const enum err e = uvarint_take(&r->rest, &value);
	const size_t bytes = before_bytes - r->rest.n;
	if (e == OK && value <= max && bytes == uvarint_put((uint8_t[VARINT_BYTES_MAX]) { 0 }, value)) return value;

	*r = (struct row_reader) { .has_failed = true };
	return 0;
}

void row_write_text(struct buf *to, struct slice text)
{
	uvarint_append(to, text.n);
	buf_append_slice(to, text);
}

struct slice row_read_text(struct row_reader *r)
{
	size_t n = row_read_u64(r, AGGREGATE_ROW_BYTES_MAX);
	if (n > r->rest.n) *r = (struct row_reader) { .has_failed = true };
	struct slice text = slice_first(r->rest, n);
	r->rest = slice_from(r->rest, n);
	return text;
}

static void sum_write(const struct accumulator *c, struct buf *to)
{
	uvarint_append(to, c->count | (uint64_t)c->hint << COUNT_HINT_SHIFT | (c->wide.n ? COUNT_HAS_WIDE : 0));
	for (size_t i = 0; c->count && i < SUM_LIMBS; i++) {
		int64_t limb = c->sum.limbs[i];
		uvarint_append(to, (uint64_t)(limb < 0 ? -2 * limb - 1 : 2 * limb));
	}
	if (c->wide.n) row_write_text(to, c->wide);
}

static void sum_read(struct row_reader *r, struct accumulator *out)
{
	const uint64_t head = row_read_u64(r, UINT64_MAX);
	const uint64_t hint = (head & ~COUNT_HAS_WIDE) >> COUNT_HINT_SHIFT;
	out->count = head & COUNT_MAX;
	if (hint >= HINT_COUNT || (hint && out->count == 0)) {
		*r = (struct row_reader) { .has_failed = true };
		return;
	}
	out->hint = (enum json_hint)hint;
	for (size_t i = 0; out->count && i < SUM_LIMBS; i++) {
		int64_t code = (int64_t)row_read_u64(r, SUM_BASE - 1);
		out->sum.limbs[i] = code % 2 ? -(code + 1) / 2 : code / 2;
	}
	if (out->count && head & COUNT_HAS_WIDE) out->wide = row_read_text(r);
}

static void stddev_write(const struct accumulator *c, struct buf *to)
{
	uvarint_append(to, c->count);
	if (c->count == 0) return;
	row_write_text(to, c->wide);
	row_write_text(to, c->squares);
}

static void stddev_read(struct row_reader *r, struct accumulator *out)
{
	out->count = row_read_u64(r, INT64_MAX);
	if (out->count == 0) return;
	out->wide = row_read_text(r);
	out->squares = row_read_text(r);
}

static void distinct_write(const struct accumulator *c, struct buf *to)
{
	uvarint_append(to, 2 * c->count + (c->text.n > 0));
	if (c->text.n) row_write_text(to, c->text);
}

static void distinct_read(struct row_reader *r, struct accumulator *out)
{
	const uint64_t head = row_read_u64(r, UINT64_MAX);
	out->count = head / 2;
	if (head % 2) out->text = row_read_text(r);
}

static void chosen_write(enum fold_function function, const struct accumulator *c, struct buf *to)
{
	uvarint_append(to, c->kind + (uint64_t)KINDS_OF_A_HINT * c->hint);
	if (c->kind == EXPR_KIND_NULL) return;
	row_write_text(to, c->text);
	if (function < FOLD_FIRST) return;
	uvarint_append(to, (uint64_t)c->order.stored_ns);
	uvarint_append(to, c->order.source);
	uvarint_append(to, c->order.partition);
	uvarint_append(to, c->order.seq);
}

static void chosen_read(enum fold_function function, struct row_reader *r, struct accumulator *out)
{
	const uint64_t head = row_read_u64(r, KINDS_OF_A_HINT * HINT_COUNT - 1), kind = head % KINDS_OF_A_HINT;
	const enum json_hint hint = (enum json_hint)(head / KINDS_OF_A_HINT);
	if (kind > EXPR_KIND_CONTAINER ||
		(hint != HINT_NONE && kind != (hint_is_of_text(hint) ? EXPR_KIND_TEXT : EXPR_KIND_NUMBER))) {
		*r = (struct row_reader) { .has_failed = true };
		return;
	}
	out->kind = (enum expr_kind)kind;
	out->hint = hint;
	if (out->kind == EXPR_KIND_NULL) return;
	out->text = row_read_text(r);
	if (function < FOLD_FIRST) return;
	out->order.stored_ns = (int64_t)row_read_u64(r, UINT64_MAX);
	out->order.source = (uint32_t)row_read_u64(r, UINT32_MAX);
	out->order.partition = (uint32_t)row_read_u64(r, UINT32_MAX);
	out->order.seq = row_read_u64(r, UINT64_MAX);
}

void accumulator_write(enum fold_function function, const struct accumulator *c, struct buf *to)
{
	switch (function) {
	case FOLD_COUNT: uvarint_append(to, c->count); break;
	case FOLD_DISTINCT: distinct_write(c, to); break;
	case FOLD_SUM:
	case FOLD_AVG: sum_write(c, to); break;
	case FOLD_STDDEV: stddev_write(c, to); break;
	default: chosen_write(function, c, to);
	}
}

void accumulator_read(enum fold_function function, struct row_reader *r, struct accumulator *out)
{
	*out = (struct accumulator) { 0 };
	switch (function) {
	case FOLD_COUNT: out->count = row_read_u64(r, INT64_MAX); break;
	case FOLD_DISTINCT: distinct_read(r, out); break;
	case FOLD_SUM:
	case FOLD_AVG: sum_read(r, out); break;
	case FOLD_STDDEV: stddev_read(r, out); break;
	default: chosen_read(function, r, out);
	}
}

/* Without its Z, a time with whole seconds sorts before those with a fraction. */
static struct slice accumulator_sorted_text(const struct accumulator *c)
{
	return c->hint == HINT_TIME_TEXT && c->text.n ? slice_first(c->text, c->text.n - 1) : c->text;
}

/* A total order: by the place of the message, which min and max do not have, then by value, then by spelling. */
static int accumulator_compare(const struct accumulator *a, const struct accumulator *b)
{
	const struct aggregate_order *x = &a->order, *y = &b->order;
	if (x->stored_ns != y->stored_ns) return x->stored_ns < y->stored_ns ? -1 : 1;
	if (x->source != y->source) return x->source < y->source ? -1 : 1;
	if (x->partition != y->partition) return x->partition < y->partition ? -1 : 1;
	if (x->seq != y->seq) return x->seq < y->seq ? -1 : 1;
	if (a->kind != b->kind) return a->kind < b->kind ? -1 : 1;
	__int128 a_ns, b_ns;
	if (a->kind == EXPR_KIND_NUMBER && a->hint != b->hint && hint_number_to_ns(a->hint, a->text, &a_ns) &&
		hint_number_to_ns(b->hint, b->text, &b_ns)) {
		if (a_ns != b_ns) return a_ns < b_ns ? -1 : 1;
	} else if (a->kind == EXPR_KIND_NUMBER) {
		struct json_decimal left = json_decimal_of(a->text), right = json_decimal_of(b->text);
		int order = json_decimal_compare(&left, &right);
		if (order) return order;
	}
	const int order = slice_cmp(accumulator_sorted_text(a), accumulator_sorted_text(b));
	return order ? order : (int)b->hint - (int)a->hint;
}

/* Only a strict dialect, which flows have from format level 10, writes the mark: earlier versions cannot read it. */
static bool accumulators_mix_types(const struct aggregate *a, enum fold_function function, const struct accumulator *x,
	const struct accumulator *y)
{
	if (!fold_compares(function)) return false;
	if (accumulator_is_mixed(function, x) || accumulator_is_mixed(function, y)) return true;
	const bool have_values = x->kind != EXPR_KIND_NULL && y->kind != EXPR_KIND_NULL;
	return have_values && x->kind != y->kind && expr_dialect_is_strict(a->dialect);
}

bool accumulators_would_mix(const struct aggregate *a, struct slice stored, struct slice added)
{
	struct row_reader l = { .rest = stored }, r = { .rest = added };
	for (size_t i = 0; i < a->call_count; i++) {
		const enum fold_function function = a->calls[i].function;
		struct accumulator x, y;
		accumulator_read(function, &l, &x);
		accumulator_read(function, &r, &y);
		if (!accumulator_is_mixed(function, &x) && accumulators_mix_types(a, function, &x, &y)) return true;
	}
	return false;
}

/* The wide sums of the result may point into `spaces`. Distinct values have become counts by now. */
static void accumulator_merge(enum fold_function function, struct accumulator *to, const struct accumulator *other,
	struct wide_space spaces[2])
{
	if (function < FOLD_MIN) {
		const bool has_sum = function == FOLD_SUM || function == FOLD_AVG;
		if (other->count && to->hint != other->hint) to->hint = to->count ? HINT_NONE : other->hint;
		to->count = u64_min(to->count + other->count, has_sum ? COUNT_MAX : INT64_MAX);
		if (has_sum) sum_add(&to->sum, &other->sum);
		if (other->wide.n) to->wide = wide_merge(to->wide, other->wide, WIDE_SUM_REACH, &spaces[0]);
		if (other->squares.n)
			to->squares = wide_merge(to->squares, other->squares, WIDE_SQUARES_REACH, &spaces[1]);
	} else if (other->kind != EXPR_KIND_NULL) {
		bool keeps_lowest = function == FOLD_MIN || function == FOLD_FIRST;
		if (to->kind == EXPR_KIND_NULL || (accumulator_compare(other, to) < 0) == keeps_lowest) *to = *other;
	}
}

void accumulators_merge(const struct aggregate *a, struct slice left, struct slice right, struct buf *to)
{
	struct row_reader l = { .rest = left }, r = { .rest = right };
	struct wide_space spaces[2];
	for (size_t i = 0; i < a->call_count; i++) {
		enum fold_function function = a->calls[i].function;
		struct accumulator merged, other;
		accumulator_read(function, &l, &merged);
		accumulator_read(function, &r, &other);
		if (accumulators_mix_types(a, function, &merged, &other))
			merged = (struct accumulator) { .kind = EXPR_KIND_CONTAINER, .text = SLICE("[]") };
		else
			accumulator_merge(function, &merged, &other, spaces);
		accumulator_write(function, &merged, to);
	}
	ASSERT(!l.has_failed && !r.has_failed && l.rest.n == 0 && r.rest.n == 0);
}
