/* SPDX-License-Identifier: Apache-2.0 */
/* aggregate_internal — an encoded row is: time (8 bytes), key, accumulators; both with their length before them. Lengths
 * and counts are varints. There is one accumulator for each call:
 *
 *   count         count
 *   sum, avg      count; unless it is 0, the limbs of the sum. With bit 63 of the count, a wide sum follows.
 *                 Its bits from 58 on have the hint that all terms share
 *   stddev        count; unless it is 0, the wide sums of the numbers and of their squares
 *   distinct      twice the count of an entry; with 1 added, the length and the fingerprints of values follow
 *   min, max      kind + 8 × hint; unless it is NULL, length and text. An empty array stands for mixed types
 *   first, last   the same, and then stored time, source, partition and sequence */
#ifndef THEBES_AGGREGATE_INTERNAL_H
#define THEBES_AGGREGATE_INTERNAL_H

#include "thebes/aggregate.h"
#include "thebes/expr_time.h"
#include "thebes/expr_value.h"
#include "thebes/json_tape.h"

/* The years 1685 to 2254, which leaves room for the longest window at both ends. */
#define AGGREGATE_TIME_NS_MAX INT64_C(9000000000000000000)

/* Those before FOLD_MIN have a count, and the others a value. */
enum fold_function {
	FOLD_COUNT,
	FOLD_DISTINCT,
	FOLD_SUM,
	FOLD_AVG,
	FOLD_STDDEV,
	FOLD_MIN,
	FOLD_MAX,
	FOLD_FIRST,
	FOLD_LAST
};

static inline bool fold_compares(enum fold_function function) { return function == FOLD_MIN || function == FOLD_MAX; }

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
	struct time_zone zone;
	bool is_plain, has_zone, has_distinct;
	bool may_mix_types;                              /* it has a min or max whose type depends on the message */
	enum expr_use value_use, filter_use;             /* of the expressions that read messages */
	struct slice key_texts[AGGREGATE_KEY_PARTS_MAX]; /* borrowed from the spec, while it is compiled */
	enum expr_dialect dialect;
	uint64_t result_work;
	const char *result_problem, *result_warning; /* static */
	struct buf result_hints;
	/* Scratch memory. */
	struct expr_input *input; /* owned */
	struct buf text, key, values, value_hints, canonical;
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
/* Returns false, with *out 0, if the number has more than 36 digits before or behind its point. */
must_check bool sum_parse(struct slice number, struct sum *out);
void sum_add(struct sum *to, const struct sum *other);
void sum_print_quotient(const struct sum *s, uint64_t divisor, struct buf *to);
/* Prints equal numbers alike: 1.0 and 1e0 as 1. */
void number_print_canonical(struct slice number, struct buf *to);

/* Writes the d->digit_count digits of a number, as characters. */
void digits_of_number(struct slice number, const struct json_decimal *d, char *out);
/* Prints 0.LEADING × 10^point / divisor with up to 36 digits. `leading` has SUM_LEADING_DIGITS characters. */
enum { SUM_LEADING_DIGITS = 54 };
void digits_print_quotient(bool is_negative, const char *leading, int point, uint64_t divisor, struct buf *to);

/* ---- wide.c: exact sums over the whole range of doubles. An encoded one is empty for 0 ---- */

/* Positions count limbs of nine digits from the point, to both sides. */
enum { WIDE_SUM_REACH = 40, WIDE_SQUARES_REACH = 2 * WIDE_SUM_REACH };
struct wide_space {
	uint8_t bytes[1 + sizeof(int32_t) * 2 * WIDE_SQUARES_REACH];
};
/* Encodes a number, and its square unless `square` is NULL. Drops the digits behind the 360th decimal place. Returns
 * false from 10^309 on. The results point into `spaces`. */
must_check bool wide_encode_number(
	struct slice number, struct wide_space spaces[2], struct slice *value, struct slice *square);
bool wide_is_valid(struct slice encoded, int reach);
struct slice wide_merge(struct slice a, struct slice b, int reach, struct wide_space *space);
void wide_print_quotient(struct slice encoded, const struct sum *more, uint64_t divisor, struct buf *to);
void wide_print_stddev(struct slice sum, struct slice squares, uint64_t count /* at least 2 */, struct buf *to);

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
	struct slice wide, squares; /* borrowed. For sum and avg, `wide` has the terms that do not fit `sum` */
	enum expr_kind kind;
	enum json_hint hint;
	struct slice text; /* borrowed: as from expr_value_append, or the fingerprints of distinct values */
	struct aggregate_order order;
};
/* Returns true if min or max has met values of different types, which have no order. */
static inline bool accumulator_is_mixed(enum fold_function function, const struct accumulator *c)
{
	return fold_compares(function) && c->kind == EXPR_KIND_CONTAINER;
}
void accumulator_write(enum fold_function function, const struct accumulator *c, struct buf *to);
void accumulator_read(enum fold_function function, struct row_reader *r, struct accumulator *out);
/* Both are valid. */
void accumulators_merge(const struct aggregate *a, struct slice left, struct slice right, struct buf *to);
bool accumulators_would_mix(
	const struct aggregate *a, struct slice stored, struct slice added); /* for the first time */

/* ---- distinct.c: the values of count(DISTINCT …), as one set for each entry of a table ---- */

enum { FINGERPRINT_BYTES = 16 };
/* Equal values of one call have equal fingerprints. Numbers are in their canonical form. */
void fingerprint_make(size_t call, enum expr_kind kind, struct slice text, uint8_t out[FINGERPRINT_BYTES]);

struct distinct_sets {
	const struct aggregate *aggregate; /* borrowed */
	struct map by_id;                  /* owns its items */
	uint64_t memory_bytes, value_count;
	struct {
		const struct distinct_set *set; /* borrowed; NULL: it has ended */
		size_t shard, slot;
	} walk;
};
/* An id is that of the entry. The accumulators are valid. */
void distinct_sets_init(struct distinct_sets *d, const struct aggregate *a, uint64_t seed);
void distinct_sets_deinit(struct distinct_sets *d);
/* Adds the values of the accumulators, and appends these without them, but with the counts of those that were new.
 * Returns false if they have no value. */
bool distinct_sets_add(struct distinct_sets *d, struct slice id, struct slice accumulators, struct buf *to);
bool distinct_sets_have(const struct distinct_sets *d, struct slice id, struct slice accumulators); /* all values */
void distinct_sets_remove(struct distinct_sets *d, struct slice id);
void distinct_walk_start(struct distinct_sets *d, struct slice id);
/* Appends accumulators that have only the next values, and returns the id. It is empty after the last values. */
struct slice distinct_walk_next(struct distinct_sets *d, struct buf *to);

/* ---- result.c ---- */

void aggregate_value_print(enum expr_kind kind, struct slice text, struct buf *to); /* as JSON */

#endif
