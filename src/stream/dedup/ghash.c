/* SPDX-License-Identifier: Apache-2.0 */
/* Uses the direct functions of OpenSSL: through EVP, each call would cost several times as much. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "dedup/ghash_vector.h"

#include <openssl/modes.h>

struct ghash {
	enum ghash_method method;
	GCM128_CONTEXT *openssl; /* owned; only for GHASH_OPENSSL */
	uint8_t key[GHASH_BYTES];
	struct ghash_powers powers; /* for the other methods */
};

/* Takes the place of GCM's cipher. GCM derives the key of GHASH from a block of zeros, and a mask for the result from
 * a counter block. Here the key is given, and the mask is zero. */
static void openssl_key_block(const unsigned char in[16], unsigned char out[16], const void *key)
{
	bool is_counter = in[15] != 0;
	if (is_counter)
		memset(out, 0, GHASH_BYTES);
	else
		memcpy(out, key, GHASH_BYTES);
}

static void openssl_compute(GCM128_CONTEXT *context, struct slice data, uint8_t out[GHASH_BYTES])
{
	static const uint8_t nonce[12] = { 0 };
	CRYPTO_gcm128_setiv(context, nonce, sizeof nonce);
	int failed = CRYPTO_gcm128_aad(context, data.p, data.n);
	ASSERT(!failed);
	CRYPTO_gcm128_tag(context, out, GHASH_BYTES);
}

enum ghash_method ghash_fastest_method(void)
{
#ifdef __x86_64__
	if (__builtin_cpu_supports("avx2") && __builtin_cpu_supports("vpclmulqdq"))
		return __builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("bmi2") ? GHASH_AVX512 : GHASH_AVX2;
#endif
	return GHASH_OPENSSL;
}

struct ghash *ghash_new(const uint8_t key[GHASH_BYTES], enum ghash_method method)
{
	ASSERT(method <= ghash_fastest_method());
	struct ghash *g = NEW(struct ghash);
	g->method = method;
#ifdef __x86_64__
	if (method != GHASH_OPENSSL) {
		ghash_powers_init(&g->powers, key);
		return g;
	}
#endif
	memcpy(g->key, key, GHASH_BYTES);
	g->openssl = CRYPTO_gcm128_new(g->key, openssl_key_block);
	ASSERT(g->openssl != NULL);
	return g;
}

void ghash_free(struct ghash *g)
{
	if (g && g->openssl) CRYPTO_gcm128_release(g->openssl);
	mem_free(g);
}

void ghash_compute(struct ghash *g, struct slice data, uint8_t out[GHASH_BYTES])
{
	switch (g->method) {
#ifdef __x86_64__
	case GHASH_AVX512: ghash_avx512(&g->powers, data, out); break;
	case GHASH_AVX2: ghash_avx2(&g->powers, data, out); break;
#endif
	default: openssl_compute(g->openssl, data, out);
	}
}
