/* SPDX-License-Identifier: Apache-2.0 */
/* js_error — the errors that the JetStream API returns, in one list. */
#ifndef THEBES_JS_ERROR_H
#define THEBES_JS_ERROR_H

#include "thebes/base.h"
#include "thebes/js_cause.h"

enum js_error_id {
	JS_OK,
#define JS_ERROR(name, code, http, text) JS_##name,
#include "thebes/js_error.def"
#undef JS_ERROR
	JS_ERROR_COUNT
};

enum { JS_ERROR_NAME_BYTES = 129 };

struct js_error {
	enum js_error_id id; /* JS_OK: none */
	enum js_cause cause; /* CAUSE_NONE: the default of the id */
	const char *field;   /* static; the key of the setting that is refused, or nullptr */
	const char *right;   /* static; the missing permission, or nullptr. Only with it are the two names valid */
	char station[JS_ERROR_NAME_BYTES], group[JS_ERROR_NAME_BYTES];
	char text[400]; /* the description with its argument filled in */
};
/* Sets the error; `arg` replaces the {…} of its text (printf-like; NULL when it has none). Returns false, so that a check can
 * `return js_error_set(…)`. */
bool js_error_set(struct js_error *e, enum js_error_id id, const char *arg_fmt, ...) printf_like(3, 4);
/* The same, with a more exact cause than the default of the id. */
bool js_error_set_cause(struct js_error *e, enum js_error_id id, enum js_cause cause, const char *arg_fmt, ...)
	printf_like(4, 5);
/* The same, for an error about a setting. */
bool js_error_set_field(struct js_error *e, enum js_error_id id, const char *field, const char *arg_fmt, ...)
	printf_like(4, 5);
/* Adds the missing permission to an error that is set. The names are those in subjects; the group may be empty. */
void js_error_add_right(struct js_error *e, const char *right, struct slice station, struct slice group);
/* Returns the text without a lead such as "invalid flow: ". */
const char *js_error_reason(const struct js_error *e);
/* Appends "cause" and its details to an open JSON object. Answers to JetStream clients must not have them. */
void js_error_print_cause(struct buf *to, const struct js_error *e);
struct json_t *js_error_json_new(
	const struct js_error *e);           /* returns the member "error" of an answer, with its cause */
unsigned js_error_code(enum js_error_id id); /* 10059 */
unsigned js_error_http(enum js_error_id id); /* 404 */

#endif
