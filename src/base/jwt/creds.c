/* SPDX-License-Identifier: Apache-2.0 */
/* Files of credentials. Tools decorate them in different ways, so a line is recognised by its own form. */
#include "thebes/base/byte_order_mark.h"
#include "thebes/jwt.h"

enum { SEED_TEXT_BYTES = 58 };

static struct slice creds_next_line(struct slice *rest)
{
	ptrdiff_t end = slice_find(*rest, '\n');
	struct slice line = end < 0 ? *rest : slice_first(*rest, (size_t)end);
	*rest = slice_from(*rest, line.n + 1);
	line = slice_without_mark(line); /* several files may be joined */
	while (line.n && line.p[0] <= ' ') line = slice_from(line, 1);
	while (line.n && line.p[line.n - 1] <= ' ') line.n--;
	return line;
}

void creds_parse(struct slice text, struct slice *jwt, struct slice *seed)
{
	*jwt = *seed = SLICE_NULL;
	while (text.n) {
		struct slice line = creds_next_line(&text);
		if (slice_find(line, ' ') >= 0) continue;
		if (jwt->n == 0 && slice_has_prefix(line, JWT_PREFIX)) *jwt = line;
		if (seed->n == 0 && line.n == SEED_TEXT_BYTES && line.p[0] == 'S') *seed = line;
	}
}
