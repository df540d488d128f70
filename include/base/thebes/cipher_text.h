/* SPDX-License-Identifier: Apache-2.0 */
/* cipher_text — keys that people copy between files, forms and password managers. Part of the cipher module. */
#ifndef THEBES_CIPHER_TEXT_H
#define THEBES_CIPHER_TEXT_H

#include "thebes/cipher.h"

/* Appends the key without the bytes that editors add and change: a byte order mark, blanks and line ends. */
static inline void cipher_text_append_bare(struct buf *to, struct slice text)
{
	const struct slice mark = SLICE("\xef\xbb\xbf");
	for (size_t i = slice_has_prefix(text, mark) ? mark.n : 0; i < text.n; i++)
		if (slice_find(SLICE(" \t\r\n"), text.p[i]) < 0) buf_append_byte(to, text.p[i]);
}

static inline size_t cipher_text_bare_bytes(struct slice text)
{
	struct buf bare = { 0 };
	cipher_text_append_bare(&bare, text);
	const size_t n = bare.n;
	if (n) explicit_bzero(bare.p, n);
	buf_deinit(&bare);
	return n;
}

#endif
