/* SPDX-License-Identifier: Apache-2.0 */
/* case_fold — folds and changes the case of letters beyond ASCII, by the Unicode tables of PCRE2. One character stays one
 * character, so `ß` is not `ss`. Part of the module schema. */
#ifndef THEBES_CASE_FOLD_H
#define THEBES_CASE_FOLD_H

#include "thebes/base.h"

enum { CASE_FOLD_BYTE_WORK = 6 }; /* about nanoseconds */

struct case_folder; /* the parts of the tables that were needed so far; one thread at a time */
/* Appends the folded text. ASCII and invalid UTF-8 stay as they are. Makes *folder if it is NULL. */
void case_fold_append(struct case_folder **folder, struct buf *to, struct slice text);
/* The same for a text in lower or upper case, with its ASCII letters too. */
void case_append_lower(struct case_folder **folder, struct buf *to, struct slice text);
void case_append_upper(struct case_folder **folder, struct buf *to, struct slice text);
void case_folder_free(struct case_folder *folder); /* accepts NULL */

static inline bool case_fold_is_needed(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] >= 0x80) return true;
	return false;
}

#endif
