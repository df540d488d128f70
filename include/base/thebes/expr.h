/* SPDX-License-Identifier: Apache-2.0 */
/* expr — SQL expressions over the subject, the headers and the payload of a message (docs/use/expressions.md), and
 * edits of payload and headers. Pure functions: the result depends only on the text and the input.
 *
 *   text ──> expr_compile ──> struct expr ─┐
 *                                          ├──> expr_test, expr_text, expr_edits_apply
 *   message ──> expr_input_set ────────────┘
 *
 * An input parses its payload when an expression first reads it, and at most once.
 *
 * An evaluation has three outcomes: a value, NULL, or a failure. NULL means that there is no value; a failure, that
 * there may be one which cannot be computed. Each function that evaluates returns the reason of a failure (static
 * memory), or NULL. After a failure, all further evaluations of that message fail too. */
#ifndef THEBES_EXPR_H
#define THEBES_EXPR_H

#include "thebes/base.h"

enum {
	EXPR_TEXT_BYTES_MAX = 4096,
	EXPR_DEPTH_MAX = 32, /* nested parentheses, calls and prefix operators */
	EXPR_EDITS_MAX = 64,
	/* Work for all expressions of one message. A unit is about a nanosecond. */
	EXPR_WORK_MAX = 10 * 1000 * 1000,
	EXPR_REASON_BYTES = 160,
	EXPR_LOOKUPS_MAX = 100, /* different keys for one message */
};

struct expr_error {
	uint32_t offset; /* bytes before the place of the error */
	uint32_t column; /* characters before it, plus 1 */
	char reason[EXPR_REASON_BYTES];
};
/* Appends one line: "column 17: expected a value, found AND". */
void expr_error_print(struct buf *to, const struct expr_error *error);
/* Appends two indented lines: the text around the error, and a caret under its place. */
void expr_error_print_place(struct buf *to, struct slice text, const struct expr_error *error);

/* A condition is refused if it can never be true or false ("1 + 2"). lookup() is refused unless
 * EXPR_WITH_LOOKUPS is added to the use. */
enum expr_use { EXPR_CONDITION = 0, EXPR_VALUE = 1, EXPR_WITH_LOOKUPS = 2 };

struct expr;
/* Returns NULL and fills `error` if the text is invalid. The result does not refer to the text. */
struct expr *expr_compile(struct slice text, enum expr_use use, struct expr_error *error);
void expr_free(struct expr *x); /* accepts NULL */

enum {
	EXPR_NEEDS_FIELDS = 1,
	EXPR_NEEDS_LOOKUPS = 2,
	EXPR_NEEDS_PLATFORM = 4,  /* libm, time zones or Unicode's cases, so another node may have another result */
	EXPR_NEEDS_CASES = 8,     /* an ILIKE whose pattern may go beyond ASCII */
	EXPR_NEEDS_ATTEMPTS = 16, /* a try_ function. Until level 11: the previous release cannot compile it */
};
unsigned expr_needs(const struct expr *x); /* 0 for NULL */
/* Returns the bucket of a call of lookup(), borrowed from the expression; empty after the last one. */
struct slice expr_bucket(const struct expr *x, size_t index);

/* One message, and the memory for evaluating it, which is reused for the next message. */
struct expr_input;
struct expr_input *expr_input_new(void);
void expr_input_free(struct expr_input *in); /* accepts NULL */
/* Borrows the slices until the next call, and renews the budget. `header` is a whole block, or empty. */
void expr_input_set(struct expr_input *in, struct slice subject, struct slice header, struct slice payload);
void expr_input_take_texts_as_arrays(struct expr_input *in); /* from now on ANY and ALL take a text as one item */
void expr_input_set_time(struct expr_input *in, int64_t stored_ns); /* after expr_input_set; 0: unknown */
/* After expr_input_set: copies the hints of a payload that is JSON (thebes/json_hints.h). */
void expr_input_set_hints(struct expr_input *in, struct slice hints);

/* A stored expression keeps its dialect (docs/internals/flows.md#dialects). With *checks*, an invalid argument, such as an
 * unreadable time or a divisor of 0, is not NULL, and lower and upper know the letters beyond ASCII. */
enum expr_dialect {
	EXPR_DIALECT_LENIENT, /* the default: a wrong type or a field of an unreadable payload is NULL */
	EXPR_DIALECT_SEARCH,  /* lenient with checks: an invalid argument counts as a wrong type */
	EXPR_DIALECT_STRICT, /* a wrong type and an unreadable payload fail, unless another operand decides the condition */
	EXPR_DIALECT_CHECKED, /* strict with checks: an invalid argument is a failure */
	EXPR_DIALECT_TYPED,   /* lenient, and ILIKE folds only ASCII */
	EXPR_DIALECT_DOUBLES, /* no value has a hint, so a time is a plain number or text */
	EXPR_DIALECT_EXACT, /* no doubles and no named time zones either. Each failure but the end of the budget is NULL */
};
static inline bool expr_dialect_has_doubles(enum expr_dialect dialect) { return dialect != EXPR_DIALECT_EXACT; }
static inline bool expr_dialect_has_hints(enum expr_dialect dialect) { return dialect < EXPR_DIALECT_DOUBLES; }
static inline bool expr_dialect_is_strict(enum expr_dialect dialect)
{
	return dialect == EXPR_DIALECT_STRICT || dialect == EXPR_DIALECT_CHECKED;
}
void expr_input_set_dialect(struct expr_input *in, enum expr_dialect dialect); /* for the following messages too */
bool expr_input_has_checks(const struct expr_input *in);                       /* in its dialect */

/* Where the following messages come from. Zeroed: unknown. */
struct schema;
struct expr_source {
	struct slice name;           /* is copied */
	const struct schema *schema; /* borrowed while expressions are evaluated: protobuf, Avro or NULL */
	bool has_tombstones;         /* an empty payload is no document */
};
void expr_input_set_source(struct expr_input *in, const struct expr_source *source);

/* Sets *value for EXPR_KEY_FOUND; it is borrowed until the next message. EXPR_KEY_UNREAD uses up the budget, so that no
 * result comes of it. */
enum expr_key_state { EXPR_KEY_FOUND, EXPR_KEY_ABSENT, EXPR_KEY_UNREAD };
typedef enum expr_key_state expr_lookup_fn(void *arg, struct slice bucket, struct slice key, struct slice *value);
void expr_input_set_lookup(struct expr_input *in, expr_lookup_fn *lookup, void *arg); /* NULL: all keys are unread */

/* Returns the work done since expr_input_set. */
uint64_t expr_input_work(const struct expr_input *in);
/* Returns why the fields that an evaluation since expr_input_set has read were NULL ("the payload is not JSON"); else
 * NULL. A field that is absent is no problem. Static memory. */
const char *expr_input_problem(const struct expr_input *in);
/* Returns that problem, or else why an operand had the wrong type; else NULL. In a strict dialect it returns them only
 * if an evaluation has failed for them. Static memory. */
const char *expr_input_warning(const struct expr_input *in);
/* Returns true if an evaluation since expr_input_set has found a header only in its other spelling. */
bool expr_input_has_read_alias(const struct expr_input *in);
bool expr_input_folds_unicode(const struct expr_input *in); /* in its dialect */
/* Returns true if an ILIKE since expr_input_set has matched only because it folds letters beyond ASCII. */
bool expr_input_has_folded_unicode(const struct expr_input *in);

enum expr_truth { EXPR_FALSE, EXPR_TRUE, EXPR_UNKNOWN };
/* Only EXPR_TRUE is a match. After a failure *truth is EXPR_UNKNOWN. */
must_check const char *expr_test(const struct expr *x, struct expr_input *in, enum expr_truth *truth);
/* Appends the value as text: a string without quotes, a number of the payload as it is written there, true or false.
 * Clears *has_text and appends nothing for NULL, and after a failure. An array or an object has the wrong type. */
must_check const char *expr_text(const struct expr *x, struct expr_input *in, struct buf *to, bool *has_text);

/* Evaluates an expression or an edit for the sake of its lookups. Returns false if it stopped at an unread key; the
 * budget is then not used up. */
must_check bool expr_dry_run(const struct expr *x, struct expr_input *in, enum expr_truth *truth);

/* A list of edits. All values are computed from the unedited message; the edits are then applied in their order.
 *   EXPR_SET     "payload.total = payload.price * payload.count", "header['Region'] = upper(payload.region)"
 *   EXPR_REMOVE  "payload.card.number", "header['Authorization']" */
enum expr_edit_kind { EXPR_SET, EXPR_REMOVE };
struct expr_edits;
struct expr_edits *expr_edits_new(void);
void expr_edits_free(struct expr_edits *edits); /* accepts NULL */
must_check bool expr_edits_add(
	struct expr_edits *edits, enum expr_edit_kind kind, struct slice text, struct expr_error *error);
/* Returns an edit for expr_needs, expr_bucket and expr_dry_run; NULL after the last one. Accepts NULL. */
const struct expr *expr_edits_at(const struct expr_edits *edits, size_t index);

struct expr_edited {
	struct slice header, payload; /* borrowed from the message or the input, until the input is used again */
	struct slice hints;           /* of the payload; borrowed like it */
	const char *problem;          /* why the edits failed; static memory */
};
/* Bytes that no edit names stay as they are. Returns false if a value fails, or if an edit is impossible, such as a field
 * of a payload that is not JSON. The edit of a field turns protobuf and Avro into JSON. The input still refers to the unedited message
 * afterwards. */
must_check bool expr_edits_apply(const struct expr_edits *edits, struct expr_input *in, struct expr_edited *out);
/* The same with only the edits of headers. */
must_check bool expr_edits_apply_to_headers(
	const struct expr_edits *edits, struct expr_input *in, struct expr_edited *out);

#endif
