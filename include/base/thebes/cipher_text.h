/* SPDX-License-Identifier: Apache-2.0 */
/* cipher_text — keys that people copy between files, forms and password managers. Part of the cipher module. */
#ifndef THEBES_CIPHER_TEXT_H
#define THEBES_CIPHER_TEXT_H

#include "thebes/base/byte_order_mark.h"
#include "thebes/cipher.h"

/* Appends the key without the bytes that editors add and change: a byte order mark, blanks and line ends. */
static inline void cipher_text_append_bare(struct buf *to, struct slice text)
{
	text = slice_without_mark(text);
	for (size_t i = 0; i < text.n; i++)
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

/* Returns true for a key such as `$KEY`, `${KEY}` or `{{ .key }}`, which a shell or a template should have replaced. */
bool cipher_text_is_like_variable(struct slice text);

/* Each new key of a store, a backup or a tier is stretched, and its rounds are recorded. */
enum { CIPHER_ROUNDS = 600000, CIPHER_ROUNDS_MAX = 10000000 };
uint32_t cipher_rounds_for_new_keys(void); /* CIPHER_ROUNDS, which take too long for the loop */
/* PBKDF2-HMAC-SHA-256. 0 rounds mean that none are recorded: a text below CIPHER_TEXT_BYTES_STRONG bytes then has
 * CIPHER_ROUNDS, and a longer one has one round. */
void cipher_key_from_text(struct slice text, struct slice salt, uint32_t rounds, struct cipher_key *out);

#endif
