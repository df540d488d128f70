/* SPDX-License-Identifier: Apache-2.0 */
/* js_cause — the causes of errors (causes.def), by which code decides. The text of an error is only for people. Part of
 * the stream module. */
#ifndef THEBES_JS_CAUSE_H
#define THEBES_JS_CAUSE_H

#include "thebes/base.h"

struct json_t;

enum js_cause : uint8_t {
	CAUSE_NONE,
#define CAUSE(id, name, status, meaning) CAUSE_##id,
#include "thebes/causes.def"
#undef CAUSE
	CAUSE_COUNT
};

const char *js_cause_name(enum js_cause cause);
const char *js_cause_meaning(enum js_cause cause);
unsigned js_cause_status(enum js_cause cause); /* of HTTP */
/* Returns `known` if it has this HTTP status, else the general cause of the status. */
enum js_cause js_cause_of_status(unsigned status, enum js_cause known);
/* Returns the default cause of an error with this `err_code` and `code`. */
enum js_cause js_cause_of_code(unsigned err_code, unsigned js_status);
/* Returns the cause of an answer's member "error": the one that it names, else the default. CAUSE_NONE for nullptr. */
enum js_cause js_cause_of_json(const struct json_t *error);

/* The members of an error that go with "cause". Ends with nullptr. */
extern const char *const js_cause_details[];

#endif
