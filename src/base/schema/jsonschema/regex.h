/* SPDX-License-Identifier: Apache-2.0 */
/* regex — the translation of a pattern of ECMA-262 for PCRE2. */
#ifndef THEBES_SCHEMA_REGEX_H
#define THEBES_SCHEMA_REGEX_H

#include "schema_impl.h"
#include "thebes/regex.h"

/* A pattern in the syntax of PCRE2. */
struct regex_translation {
	struct buf text;
	bool has_backreference, is_capturing;
	size_t caseless_range_count; /* ranges that may go beyond ASCII, after (?i) */
};
/* Fills a zeroed translation; the caller frees its text, also after a failure. */
bool regex_translate(struct slice pattern, struct regex_translation *out, struct schema_error *error);

#endif
