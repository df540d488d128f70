/* SPDX-License-Identifier: Apache-2.0 */
/* Uses the direct functions of OpenSSL: through EVP, each call would cost more than hashing a small message. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "dedup/fingerprint.h"

#include <openssl/sha.h>

struct fingerprint fingerprint_of_id(struct slice id)
{
	SHA256_CTX sha;
	uint8_t digest[SHA256_DIGEST_LENGTH];
	bool good = SHA256_Init(&sha) && SHA256_Update(&sha, id.p, id.n) && SHA256_Final(digest, &sha);
	ASSERT(good);
	return fingerprint_get(digest);
}

void payload_hasher_set_key(struct payload_hasher *h, struct fingerprint key)
{
	uint8_t bytes[FINGERPRINT_BYTES];
	ghash_free(h->ghash);
	fingerprint_put(bytes, key);
	*h = (struct payload_hasher) { ghash_new(bytes, ghash_fastest_method()), key };
}

struct fingerprint fingerprint_of_payload(const struct payload_hasher *h, struct slice payload)
{
	uint8_t bytes[FINGERPRINT_BYTES];
	ghash_compute(h->ghash, payload, bytes);
	return fingerprint_get(bytes);
}

void payload_hasher_deinit(struct payload_hasher *h)
{
	ghash_free(h->ghash);
	*h = (struct payload_hasher) { 0 };
}
