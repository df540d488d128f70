/* SPDX-License-Identifier: Apache-2.0 */
/* aggregate_internal — an encoded row is: time (8 bytes), key, accumulators; both with their length before them. Lengths
 * and counts are varints. There is one accumulator for each call:
 *
 *   count         count
 *   sum, avg      count; unless it is 0, the limbs of the sum
 *   min, max      kind; unless it is NULL, length and text
 *   first, last   the same, and then stored time, source, partition and sequence */
#ifndef THEBES_AGGREGATE_INTERNAL_H
#define THEBES_AGGREGATE_INTERNAL_H

#include "thebes/aggregate.h"
#include "thebes/expr_value.h"
#include "thebes/json_tape.h"

/* The years 1685 to 2254, which leaves room for the longest window at both ends. */
#define AGGREGATE_TIME_NS_MAX INT64_C(9000000000000000000)

enum fold_function { FOLD_COUNT, FOLD_SUM, FOLD_AVG, FOLD_MIN, FOLD_MAX, FOLD_FIRST, FOLD_LAST };

struct aggregate_call {
	enum fold_function function;
	struct expr *argument, *filter; /* owned; NULL for count(*), and without FILTER */
};

struct aggregate_select {
	char *name; /* owned */
	/* Owned. A plain select reads the message. Any other reads the array [key, value of call 0, of call 1, …], or is
	 * NULL and has the value of `call`. */
	struct expr *value;
	size_t call;
};

struct aggregate {
	struct aggregate_select selects[AGGREGATE_SELECTS_MAX];
	struct aggregate_call calls[AGGREGATE_CALLS_MAX];
	struct expr *key_parts[AGGREGATE_KEY_PARTS_MAX], *time, *having; /* owned; the last two may be NULL */
	size_t select_count, call_count, key_part_count, value_bytes_max;
	int64_t window_ns, every_ns;
	bool is_plain;
	enum expr_use value_use, filter_use;             /* of the expressions that read messages */
	struct slice key_texts[AGGREGATE_KEY_PARTS_MAX]; /* borrowed from the spec, while it is compiled */
	uint64_t result_work;
	const char *result_problem; /* static */
	/* Scratch memory. */
	struct expr_input *input; /* owned */
	struct buf text, key, values;
	struct json_tape tape;
};

/* ---- compile.c, select.c: these return false or NULL after they have filled the error ---- */

bool aggregate_fail(struct aggregate_error *error, size_t offset, const char *format, ...) printf_like(3, 4);
/* Compiles the bytes [start, end) of error->text. */
struct expr *aggregate_compile_part(struct aggregate_error *error, size_t start, size_t end, enum expr_use use);
/* Returns the length of the first expression of a list with commas. */
size_t select_item_bytes(struct slice list);
bool select_has_aggregate(struct slice text);
/* Adds the select in error->text. */
must_check bool select_add(struct aggregate *a, struct aggregate_error *error);
/* Refuses a condition in error->text that reads something which no result has. */
must_check bool having_check(const struct aggregate *a, struct aggregate_error *error);

/* ---- sum.c ---- */

enum { SUM_LIMBS = 5 };
#define SUM_BASE INT64_C(1000000000000000000)
/* The sum of limbs[i] × SUM_BASE^(i - 2). Each limb is in [-SUM_BASE / 2, SUM_BASE / 2), so a value has one form. */
struct sum {
	int64_t limbs[SUM_LIMBS];
};
/* Drops the digits behind the 36th decimal place. Returns false from 10^36 on. */
must_check bool sum_parse(struct slice number, struct sum *out);
void sum_add(struct sum *to, const struct sum *other);
void sum_print_quotient(const struct sum *s, uint64_t divisor, struct buf *to);
/* Prints equal numbers alike: 1.0 and 1e0 as 1. */
void number_print_canonical(struct slice number, struct buf *to);

/* ---- accumulator.c ---- */

/* Reads zeros and empty texts after a failure. */
struct row_reader {
	struct slice rest;
	bool has_failed;
};
struct slice row_read_text(struct row_reader *r);
void row_write_text(struct buf *to, struct slice text);

/* A zeroed one is empty. */
struct accumulator {
	uint64_t count;
	struct sum sum;
	enum expr_kind kind;
	struct slice text; /* borrowed; as from expr_value_append */
	struct aggregate_order order;
};
void accumulator_write(enum fold_function function, const struct accumulator *c, struct buf *to);
void accumulator_read(enum fold_function function, struct row_reader *r, struct accumulator *out);
/* Both are valid. */
void accumulators_merge(const struct aggregate *a, struct slice left, struct slice right, struct buf *to);

/* ---- result.c ---- */

void aggregate_value_print(enum expr_kind kind, struct slice text, struct buf *to); /* as JSON */

#endif
