/* SPDX-License-Identifier: Apache-2.0 */
/* byte_order_mark — the three bytes with which some editors begin a file in UTF-8. */
#ifndef THEBES_BASE_BYTE_ORDER_MARK_H
#define THEBES_BASE_BYTE_ORDER_MARK_H

#include "thebes/base.h"

static inline struct slice slice_without_mark(struct slice text)
{
	const struct slice mark = SLICE("\xef\xbb\xbf");
	return slice_has_prefix(text, mark) ? slice_from(text, mark.n) : text;
}

static inline void buf_drop_mark(struct buf *text)
{
	const struct slice rest = slice_without_mark(buf_slice(text));
	if (rest.n < text->n) buf_consume(text, text->n - rest.n);
}

#endif
