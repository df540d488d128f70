/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/cipher.h"

#include <limits.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "thebes/cipher_text.h"

enum { SECTOR_BLOCKS = CIPHER_SECTOR_BYTES / CIPHER_BLOCK_BYTES };
static_assert(sizeof(struct cipher_xts_key) == (size_t)2 * CIPHER_KEY_BYTES, "OpenSSL takes both halves as one key");

/* With valid arguments OpenSSL fails only for lack of memory. */
static void cipher_require(int result) { ASSERT(result == 1); }

static int cipher_length(size_t n)
{
	ASSERT(n <= INT_MAX);
	return (int)n;
}

static EVP_CIPHER_CTX *cipher_context_new(const EVP_CIPHER *cipher, const void *key, bool encrypts)
{
	EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
	ASSERT(context);
	cipher_require(EVP_CipherInit_ex(context, cipher, NULL, key, NULL, encrypts));
	return context;
}

static void cipher_update(EVP_CIPHER_CTX *context, uint8_t *out, struct slice in)
{
	int n;
	if (in.n) cipher_require(EVP_CipherUpdate(context, out, &n, in.p, cipher_length(in.n)));
}

/* ---- keys ---- */

struct slice cipher_text_of_file(struct slice content)
{
	if (content.n > CIPHER_TEXT_BYTES_MAX) return SLICE_NULL;
	while (content.n && (content.p[content.n - 1] == '\n' || content.p[content.n - 1] == '\r')) content.n--;
	return cipher_text_bare_bytes(content) && !memchr(content.p, 0, content.n) ? content : SLICE_NULL;
}

void cipher_key_from_text(struct slice text, struct slice salt, uint32_t rounds, struct cipher_key *out)
{
	ASSERT(rounds <= CIPHER_ROUNDS_MAX);
	if (rounds == 0) rounds = text.n < CIPHER_TEXT_BYTES_STRONG ? CIPHER_ROUNDS : 1;
	cipher_require(PKCS5_PBKDF2_HMAC((const char *)text.p, cipher_length(text.n), salt.p, cipher_length(salt.n),
		(int)rounds, EVP_sha256(), CIPHER_KEY_BYTES, out->bytes));
}

void cipher_key_derive(const struct cipher_key *key, struct slice label, struct cipher_key *out)
{
	cipher_require(HMAC(EVP_sha256(), key->bytes, CIPHER_KEY_BYTES, label.p, label.n, out->bytes, NULL) != NULL);
}

void cipher_key_wipe(struct cipher_key *key) { OPENSSL_cleanse(key, sizeof *key); }

/* ---- values ---- */

struct cipher_gcm {
	EVP_CIPHER_CTX *context; /* owned */
};

struct cipher_gcm *cipher_gcm_new(const struct cipher_key *key)
{
	struct cipher_gcm *g = NEW(struct cipher_gcm);
	g->context = cipher_context_new(EVP_aes_256_gcm(), key, true);
	return g;
}

void cipher_gcm_free(struct cipher_gcm *g)
{
	if (g) EVP_CIPHER_CTX_free(g->context);
	mem_free(g);
}

void cipher_gcm_seal(struct cipher_gcm *g, const uint8_t nonce[CIPHER_NONCE_BYTES], struct slice context,
	struct slice plain, struct buf *to)
{
	uint8_t *out = buf_reserve(to, plain.n + CIPHER_OVERHEAD_BYTES), *tag = out + CIPHER_NONCE_BYTES + plain.n;
	int n;
	memcpy(out, nonce, CIPHER_NONCE_BYTES);
	cipher_require(EVP_EncryptInit_ex(g->context, NULL, NULL, NULL, nonce));
	cipher_update(g->context, NULL, context);
	cipher_update(g->context, out + CIPHER_NONCE_BYTES, plain);
	cipher_require(EVP_EncryptFinal_ex(g->context, tag, &n));
	cipher_require(EVP_CIPHER_CTX_ctrl(g->context, EVP_CTRL_AEAD_GET_TAG, CIPHER_TAG_BYTES, tag));
	to->n += plain.n + CIPHER_OVERHEAD_BYTES;
}

bool cipher_gcm_open(struct cipher_gcm *g, struct slice context, struct slice sealed, struct buf *to)
{
	if (sealed.n < CIPHER_OVERHEAD_BYTES || sealed.n > INT_MAX) return false;
	const struct slice body = slice_of(sealed.p + CIPHER_NONCE_BYTES, sealed.n - CIPHER_OVERHEAD_BYTES);
	uint8_t tag[CIPHER_TAG_BYTES], *out = buf_reserve(to, body.n + 1);
	int n;
	memcpy(tag, body.p + body.n, sizeof tag);
	cipher_require(EVP_DecryptInit_ex(g->context, NULL, NULL, NULL, sealed.p));
	cipher_update(g->context, NULL, context);
	cipher_update(g->context, out, body);
	cipher_require(EVP_CIPHER_CTX_ctrl(g->context, EVP_CTRL_AEAD_SET_TAG, sizeof tag, tag));
	if (EVP_DecryptFinal_ex(g->context, out + body.n, &n) != 1) return false;
	to->n += body.n;
	return true;
}

/* ---- sectors ---- */

static void xts_run_sector(EVP_CIPHER_CTX *context, uint64_t sector, struct slice in, uint8_t *out)
{
	uint8_t tweak[CIPHER_BLOCK_BYTES] = { 0 };
	ASSERT(in.n % CIPHER_BLOCK_BYTES == 0);
	le64_put(tweak, sector);
	cipher_require(EVP_CipherInit_ex(context, NULL, NULL, NULL, tweak, -1));
	cipher_update(context, out, in);
}

void cipher_xts_encrypt_copy(const struct cipher_xts_key *key, uint64_t sector, struct slice plain, uint8_t *to)
{
	EVP_CIPHER_CTX *context = cipher_context_new(EVP_aes_256_xts(), key, true);
	for (size_t at = 0; at < plain.n; at += CIPHER_SECTOR_BYTES)
		xts_run_sector(context, sector++, slice_of(plain.p + at, size_min(CIPHER_SECTOR_BYTES, plain.n - at)),
			to + at);
	EVP_CIPHER_CTX_free(context);
}

void cipher_xts_encrypt(const struct cipher_xts_key *key, uint64_t sector, uint8_t *p, size_t n)
{
	cipher_xts_encrypt_copy(key, sector, slice_of(p, n), p);
}

static void xts_decrypt_sector(EVP_CIPHER_CTX *context, uint64_t sector, uint8_t *p, size_t n)
{
	uint16_t zeros[SECTOR_BLOCKS];
	size_t count = 0;
	if (p[0] == 0 && memcmp(p, p + 1, n - 1) == 0) return;
	for (size_t at = 0; at < n; at += CIPHER_BLOCK_BYTES)
		if (le64_get(p + at) == 0 && le64_get(p + at + 8) == 0) zeros[count++] = (uint16_t)at;
	xts_run_sector(context, sector, slice_of(p, n), p);
	for (size_t i = 0; i < count; i++) memset(p + zeros[i], 0, CIPHER_BLOCK_BYTES);
}

void cipher_xts_decrypt(const struct cipher_xts_key *key, uint64_t sector, uint8_t *p, size_t n)
{
	EVP_CIPHER_CTX *context = cipher_context_new(EVP_aes_256_xts(), key, false);
	for (size_t at = 0; at < n; at += CIPHER_SECTOR_BYTES)
		xts_decrypt_sector(context, sector++, p + at, size_min(CIPHER_SECTOR_BYTES, n - at));
	EVP_CIPHER_CTX_free(context);
}
