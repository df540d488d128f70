/* SPDX-License-Identifier: Apache-2.0 */
/* expr_reads — which parts of a message an expression of thebes/expr.h depends on. Pure functions. */
#ifndef THEBES_EXPR_READS_H
#define THEBES_EXPR_READS_H

#include "thebes/expr.h"

/* Returns true if it reads only these top-level fields, these headers and the name of the source. Both lists end with
 * nullptr. */
bool expr_reads_only(const struct expr *x, const char *const *fields, const char *const *headers);

#endif
