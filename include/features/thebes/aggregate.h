/* SPDX-License-Identifier: Apache-2.0 */
/* aggregate — SELECT, GROUP BY and HAVING over messages, in windows of time. Pure functions.
 *
 *   spec ──> aggregate_compile ──> struct aggregate
 *   message ──> aggregate_row_make ──> row ──> aggregate_table_fold ──> entry ──> aggregate_result ──> JSON
 *
 * A row has a key, a time, and the accumulators of one or more messages. Folding merges accumulators, and its result
 * does not depend on the order of the rows. An entry of a table is encoded as a row too, whose time is the start of its
 * window. Encoded rows carry their length, so they can follow each other. Times are nanoseconds since 1970.
 *
 * Days in a time zone differ in length. So rows and the starts of windows have *row times*, in which each local day is 24
 * hours that begin at midnight UTC. A stored row then stays in its window when the rules of the zone change. Without a
 * zone a row time is the time itself. */
#ifndef THEBES_AGGREGATE_H
#define THEBES_AGGREGATE_H

#include "thebes/expr.h"

enum {
	AGGREGATE_SELECTS_MAX = 64,
	AGGREGATE_CALLS_MAX = 64, /* of count, sum and so on, in all selects */
	AGGREGATE_KEY_PARTS_MAX = 16,
	AGGREGATE_KEY_BYTES_MAX = 1024,
	AGGREGATE_VALUES_BYTES_MAX = 256 * 1024, /* in equal shares for the calls of min, max, first and last */
	AGGREGATE_ROW_BYTES_MAX = AGGREGATE_VALUES_BYTES_MAX + 72 * 1024, /* encoded */
	AGGREGATE_OVERLAP_MAX = 100,                                      /* windows that contain one message */
	AGGREGATE_WINDOW_DAYS_MAX = 366,
};

/* Empty texts are absent. */
struct aggregate_spec {
	/* "n = count(*) FILTER (WHERE payload.paid)", "mean = round(avg(payload.total), 2)" */
	const struct slice *selects;
	size_t select_count;
	const struct slice *group_by; /* each may be a list with commas; the key of several expressions is an array */
	size_t group_by_count;
	struct slice time;         /* RFC 3339, or a number since 1970; absent: the stored time */
	struct slice having;       /* a condition whose payload is the result */
	int64_t window_ns;         /* 0: one window that never ends */
	int64_t every_ns;          /* between the starts of windows; 0: window_ns */
	struct slice time_zone;    /* in which days begin, and of a `time` without an offset; absent: UTC */
	enum expr_dialect dialect; /* of folds and results. Rows have that of their input */
	bool allows_plain;         /* selects without any aggregate are accepted: see aggregate_is_plain */
	bool allows_lookups;       /* in the expressions that aggregate_expression returns */
};
struct aggregate_error {
	const char *field; /* "select", "group_by", "time", "having", "window", "every" or "time_zone" */
	struct slice text; /* borrowed from the spec: the text that `at` refers to; empty if there is no place */
	struct expr_error at;
};
/* Appends one line: "select 'n = cont(*)': column 5: unknown function". */
void aggregate_error_print(struct buf *to, const struct aggregate_error *error);

struct aggregate; /* has scratch memory, so most functions change it */
/* Returns NULL and fills `error` if the spec is invalid. The result does not refer to the spec. */
struct aggregate *aggregate_compile(const struct aggregate_spec *spec, struct aggregate_error *error);
void aggregate_free(struct aggregate *a); /* accepts NULL */
/* Return the name of a select (empty after the last), and an expression that reads messages (NULL after the last). */
struct slice aggregate_name(const struct aggregate *a, size_t index);
const struct expr *aggregate_expression(const struct aggregate *a, size_t index);
unsigned aggregate_needs(const struct aggregate *a); /* of all its expressions; see expr_needs */
/* Returns true for count(DISTINCT …). A table keeps such values beside its entries, and only a walk returns them. */
bool aggregate_has_distinct(const struct aggregate *a);

/* Plain selects have no rows: each message gives one JSON object. Returns NULL, or why nothing was appended. */
bool aggregate_is_plain(const struct aggregate *a);
must_check const char *aggregate_plain_result(struct aggregate *a, struct expr_input *in, struct buf *to);

/* ---- rows ---- */

/* The place of a message for first and last, compared in this order. */
struct aggregate_order {
	int64_t stored_ns;
	uint32_t source, partition;
	uint64_t seq;
};
struct aggregate_row {
	int64_t time_ns;  /* a row time */
	struct slice key; /* borrowed: JSON; null without group_by */
	struct slice accumulators;
};
/* Appends the encoded row of the input's message. Returns NULL, or why nothing was appended (static memory): no valid
 * time, a key or value beyond its limit, a value that cannot be computed. */
must_check const char *aggregate_row_make(
	struct aggregate *a, struct expr_input *in, const struct aggregate_order *order, struct buf *to);
void aggregate_row_encode(const struct aggregate_row *row, struct buf *to);
/* Takes one row off the front of untrusted bytes. Returns false unless it is a valid row of this aggregate. */
must_check bool aggregate_row_take(struct aggregate *a, struct slice *bytes, struct aggregate_row *out);
/* Returns the row of no messages: counts are 0, all else is NULL. */
struct aggregate_row aggregate_row_empty(const struct aggregate *a);

int64_t aggregate_row_time(const struct aggregate *a, int64_t time_ns);
/* The inverse. For the 25th hour of a day it returns the beginning of that hour. */
int64_t aggregate_real_time(const struct aggregate *a, int64_t row_time_ns);

/* The windows that contain a row time begin at first_ns + i * every_ns. Without windows there is one, at 0. */
struct aggregate_windows {
	int64_t first_ns, every_ns;
	uint32_t count;
};
struct aggregate_windows aggregate_windows_of(const struct aggregate *a, int64_t time_ns);
int64_t aggregate_window_end(const struct aggregate *a, int64_t start_ns); /* a real time; INT64_MAX without windows */

/* Appends the JSON of an entry's row: key (with group_by), window_start and window_end (with windows), and the selects.
 * Returns false and appends nothing if `having` is not true, unless the result has a problem. A `having` with lookup() is
 * left to the caller. */
must_check bool aggregate_result(struct aggregate *a, const struct aggregate_row *row, struct buf *to);
/* Of the last result: its work, in about nanoseconds; and the failure of a select or of `having`, which is NULL in it. */
uint64_t aggregate_result_work(const struct aggregate *a);
const char *aggregate_result_problem(const struct aggregate *a);
/* Also of the last result: its expr_input_warning; and its hints
 * (thebes/json_hints.h), borrowed until the next one. */
const char *aggregate_result_warning(const struct aggregate *a);
struct slice aggregate_result_hints(const struct aggregate *a);

/* ---- the table: an entry for each window and key ----
 * Rows that it returns are borrowed until the next fold, load or remove. Each call takes a short time, except
 * aggregate_table_free: empty a large table in steps first. */

struct aggregate_table;
/* Borrows `a`. No order below depends on the seed, which is for the hashes. */
struct aggregate_table *aggregate_table_new(struct aggregate *a, uint64_t seed);
void aggregate_table_free(struct aggregate_table *t); /* accepts NULL */
struct aggregate_usage {
	uint64_t entries, windows, changed;
	uint64_t memory_bytes, encoded_bytes; /* encoded_bytes: of a full copy */
};
struct aggregate_usage aggregate_table_usage(const struct aggregate_table *t);

enum aggregate_folded { AGGREGATE_FOLDED, AGGREGATE_LATE, AGGREGATE_FULL };
/* Folds a row into those of its windows that end after `closed_ns` (INT64_MIN: all), and marks the entries as changed.
 * Changes nothing if there is no such window (LATE), or if new entries would make more than `entries_max` (FULL).
 * With an `entries_max` of 0, a new distinct value is FULL too. */
must_check enum aggregate_folded aggregate_table_fold(
	struct aggregate_table *t, const struct aggregate_row *row, int64_t closed_ns, uint64_t entries_max);
/* Returns true if that fold would give a min or max values of different types, after which its key has no result. */
bool aggregate_table_would_mix(struct aggregate_table *t, const struct aggregate_row *row, int64_t closed_ns);
#define AGGREGATE_MIXED_REASON "its value for min or max has another type than the earlier values of its key"
/* Takes a row of a walk: adds or replaces an entry without marking it, or adds distinct values to one. Returns false if
 * the row's time is not the start of a window, or if the values have no entry. */
must_check bool aggregate_table_load(struct aggregate_table *t, const struct aggregate_row *row);
void aggregate_table_remove(struct aggregate_table *t, int64_t start_ns, struct slice key); /* if it is there */

/* These return false if there is no such entry. */
must_check bool aggregate_table_find(
	struct aggregate_table *t, int64_t start_ns, struct slice key, struct aggregate_row *out);
/* The oldest entry of the earliest window. It stays until it is removed. */
must_check bool aggregate_table_first(const struct aggregate_table *t, struct aggregate_row *out);
/* The entry that has been marked as changed for the longest time; it then counts as unchanged. */
must_check bool aggregate_table_take_changed(struct aggregate_table *t, struct aggregate_row *out);
/* A walk returns each entry that exists from its start to its end once, and perhaps newer ones. The table may change
 * between the steps. There is one walk at a time. Rows with the distinct values of an entry follow it, and are complete
 * only if nothing is folded meanwhile. */
void aggregate_table_walk_start(struct aggregate_table *t);
must_check bool aggregate_table_walk_next(struct aggregate_table *t, struct aggregate_row *out);

#endif
