/* SPDX-License-Identifier: Apache-2.0 */
/* cipher — OpenSSL's ciphers for stored data: derivation of keys, AES-256-GCM for values, AES-256-XTS for sectors.
 * Any thread may call the functions, but only one at a time may use an object. Salts and nonces come from the caller. */
#ifndef THEBES_CIPHER_H
#define THEBES_CIPHER_H

#include "thebes/base.h"

enum {
	CIPHER_KEY_BYTES = 32,
	CIPHER_SALT_BYTES = 16,
	CIPHER_NONCE_BYTES = 12,
	CIPHER_TAG_BYTES = 16,
	CIPHER_OVERHEAD_BYTES = CIPHER_NONCE_BYTES + CIPHER_TAG_BYTES,
	CIPHER_BLOCK_BYTES = 16,
	CIPHER_SECTOR_BYTES = 4096,
	CIPHER_TEXT_BYTES_STRONG = 32,
	CIPHER_TEXT_BYTES_MAX = 4096,
};

/* ---- keys ---- */

struct cipher_key {
	uint8_t bytes[CIPHER_KEY_BYTES];
};
/* Returns the operator's key in the content of a key file: all but the line ends after it. Empty if there is none, or if it
 * has a NUL or more than CIPHER_TEXT_BYTES_MAX bytes. */
struct slice cipher_text_of_file(struct slice content);
/* HMAC-SHA-256: an independent key for each label. */
void cipher_key_derive(const struct cipher_key *key, struct slice label, struct cipher_key *out);
void cipher_key_wipe(struct cipher_key *key);

/* ---- values: nonce | ciphertext | tag ---- */

struct cipher_gcm;
struct cipher_gcm *cipher_gcm_new(const struct cipher_key *key);
void cipher_gcm_free(struct cipher_gcm *g); /* NULL allowed */
/* Appends plain.n + CIPHER_OVERHEAD_BYTES bytes. A nonce must never be used twice with one key. `context` is authenticated,
 * and not stored. */
void cipher_gcm_seal(struct cipher_gcm *g, const uint8_t nonce[CIPHER_NONCE_BYTES], struct slice context,
	struct slice plain, struct buf *to);
/* Appends the plain bytes. Returns false, and appends nothing, for another key, another context or changed bytes. */
must_check bool cipher_gcm_open(struct cipher_gcm *g, struct slice context, struct slice sealed, struct buf *to);

/* ---- sectors: the length stays, and damage spreads only within its block ---- */

struct cipher_xts_key {
	struct cipher_key data, tweak; /* they must differ */
};
/* All work on a multiple of CIPHER_BLOCK_BYTES, which begin with the sector of that number; in place, except the copy. */
void cipher_xts_encrypt(const struct cipher_xts_key *key, uint64_t sector, uint8_t *p, size_t n);
void cipher_xts_encrypt_copy(const struct cipher_xts_key *key, uint64_t sector, struct slice plain, uint8_t *to);
/* A block of zeros stays zeros, so that a hole of a file reads as it does without encryption. */
void cipher_xts_decrypt(const struct cipher_xts_key *key, uint64_t sector, uint8_t *p, size_t n);

#endif
