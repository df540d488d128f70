/* SPDX-License-Identifier: Apache-2.0 */
/* regex — regular expressions (ECMA-262 with the flag u), run by PCRE2 within a work budget. Part of the module schema. */
#ifndef THEBES_REGEX_H
#define THEBES_REGEX_H

#include "thebes/json_tape.h"

enum { REGEX_BYTES_MAX = 4096, REGEX_MATCH_MEMORY_KIB_MAX = 64 * 1024 };

struct regex;         /* immutable */
struct regex_matcher; /* working memory; one thread at a time */

enum regex_result {
	REGEX_NO_MATCH,
	REGEX_MATCH,
	REGEX_UNDECIDED, /* the budget is used up, or the match needs too much memory */
};

/* Returns an owned regex, or NULL: the reason is set, or the budget is used up. `pattern` is valid UTF-8. */
struct regex *regex_new(struct slice pattern, struct schema_budget *budget, struct schema_error *error);
void regex_free(struct regex *regex);

/* Searches `subject`, which is valid UTF-8. Makes *matcher if it is NULL, and frees it if it has grown large. */
enum regex_result regex_search(const struct regex *regex, struct regex_matcher **matcher, struct slice subject,
	bool is_ascii, struct schema_budget *budget);
void regex_matcher_free(struct regex_matcher *matcher); /* accepts NULL */

/* ---- with groups ---- */

enum { REGEX_GROUPS_MAX = 9 }; /* that a match reports */
struct regex *regex_new_capturing(struct slice pattern, struct schema_budget *budget, struct schema_error *error);
struct regex_match {
	struct slice subject; /* valid UTF-8; `p` is not NULL */
	bool is_ascii;
	size_t from;                               /* the start of a character, or the end */
	struct slice groups[REGEX_GROUPS_MAX + 1]; /* the result; 0 is the whole match. p == NULL: it took no part */
};
/* Finds the first match from `from` on. The caller charges one pass over the subject. */
enum regex_result regex_find(const struct regex *regex, struct regex_matcher **matcher, struct regex_match *match,
	struct schema_budget *budget);

#endif
