/* SPDX-License-Identifier: Apache-2.0 */
/* dialect — the dialect of new expressions depends on the format level, so that all nodes compute the same values. */
#ifndef THEBES_STREAM_DIALECT_H
#define THEBES_STREAM_DIALECT_H

#include "thebes/log.h"

constexpr unsigned EXPR_CHECKS_FORMAT_LEVEL = 11;

/* Both return nullptr if expressions may have checks and try_ functions (thebes/expr.h), and else the reason. */
static inline const char *log_expr_checks_refusal(const struct log *l)
{
	return log_format_level_refusal(l, EXPR_CHECKS_FORMAT_LEVEL);
}
struct stream;
const char *stream_expr_checks_refusal(const struct stream *s);

#endif
