/* SPDX-License-Identifier: Apache-2.0 */
/* Uses the direct functions of OpenSSL: through EVP, each call would cost more than hashing a small message. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "fingerprint.h"

#include <openssl/modes.h>
#include <openssl/sha.h>

struct fingerprint fingerprint_of_id(struct slice id)
{
	SHA256_CTX sha;
	uint8_t digest[SHA256_DIGEST_LENGTH];
	bool good = SHA256_Init(&sha) && SHA256_Update(&sha, id.p, id.n) && SHA256_Final(digest, &sha);
	ASSERT(good);
	return fingerprint_get(digest);
}

/* Takes the place of GCM's cipher. GCM derives the key of GHASH from a block of zeros, and a mask for the result from
 * a counter block. The key is random already, and a result that stays secret needs no mask. */
static void ghash_key_block(const unsigned char in[16], unsigned char out[16], const void *key)
{
	bool is_counter = in[15] != 0;
	fingerprint_put(out, is_counter ? (struct fingerprint) { 0 } : *(const struct fingerprint *)key);
}

struct fingerprint fingerprint_of_payload(struct payload_hasher *h, struct fingerprint key, struct slice payload)
{
	static const uint8_t nonce[12] = { 0 };
	uint8_t tag[FINGERPRINT_BYTES];
	if (!h->ghash || !fingerprint_eq(h->key, key)) {
		payload_hasher_deinit(h);
		h->key = key;
		h->ghash = CRYPTO_gcm128_new(&h->key, ghash_key_block);
		ASSERT(h->ghash != NULL);
	}
	CRYPTO_gcm128_setiv(h->ghash, nonce, sizeof nonce);
	int failed = CRYPTO_gcm128_aad(h->ghash, payload.p, payload.n);
	ASSERT(!failed);
	CRYPTO_gcm128_tag(h->ghash, tag, sizeof tag);
	return fingerprint_get(tag);
}

void payload_hasher_deinit(struct payload_hasher *h)
{
	if (h->ghash) CRYPTO_gcm128_release(h->ghash);
	*h = (struct payload_hasher) { 0 };
}
