/* SPDX-License-Identifier: Apache-2.0 */
/* inbox_tokens — hides the random part of reply subjects. A user who knows it can receive or forge the replies of
 * another user, so logs, reports, advisories and traces pass inbox_tokens_hide (docs/operate/permissions.md). */
#ifndef THEBES_BASE_INBOX_TOKENS_H
#define THEBES_BASE_INBOX_TOKENS_H

#include "thebes/base/slice.h"

/* Replaces what follows the prefix of each reply subject, except a wildcard at its end: `_INBOX.abc.*` becomes
 * `_INBOX.REDACTED.*`. The text may be a subject, a sentence or JSON, which stays valid.
 * Returns `text` if it has no token. Otherwise the result replaces the content of `room`, which must not hold `text`. */
struct slice inbox_tokens_hide(struct slice text, struct buf *room);

/* The same in place, for the bytes of `text` from `start` on. */
void inbox_tokens_hide_from(struct buf *text, size_t start);

#endif
