/* SPDX-License-Identifier: Apache-2.0 */
/* expr_value — the value of an expression with its type, for callers that store or compare it. */
#ifndef THEBES_EXPR_VALUE_H
#define THEBES_EXPR_VALUE_H

#include "thebes/expr.h"
#include "thebes/json_hints.h"

/* Stored in the rows of aggregates, and in the order in which min and max compare them. */
enum expr_kind {
	EXPR_KIND_NULL,
	EXPR_KIND_BOOLEAN,
	EXPR_KIND_NUMBER,
	EXPR_KIND_TEXT,
	EXPR_KIND_CONTAINER,
};

struct expr_typing {
	enum expr_kind kind;
	enum json_hint hint;
};

/* Records that a value has the wrong type for the caller. Returns the failure, unless the dialect takes it for NULL. */
must_check const char *expr_value_refuse(struct expr_input *in, const char *reason /* static */);
/* Appends a text as it is, nothing for NULL, and any other value as JSON without spaces. The whole `payload` is its
 * JSON value if it has one. With `wants_number`, text without a type is converted, and any other type is wrong. */
must_check const char *expr_value_append(
	const struct expr *x, struct expr_input *in, bool wants_number, struct buf *to, struct expr_typing *typing);
/* Returns the hint of all its values in EXPR_DIALECT_TYPED; HINT_NONE if that depends on the message. */
enum json_hint expr_hint(const struct expr *x);
/* Returns true if its value may be a header or another text without a type, which may stand for a number. */
bool expr_may_be_untyped(const struct expr *x);
bool expr_has_one_type(const struct expr *x);      /* besides NULL, for every message */
bool expr_has_type_of_field(const struct expr *x); /* so each message decides whether it is a text or a number */
bool expr_is_number(struct slice text);            /* in the syntax of JSON */

#endif
