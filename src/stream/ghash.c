/* SPDX-License-Identifier: Apache-2.0 */
/* Uses the direct functions of OpenSSL: through EVP, each call would cost several times as much. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "ghash.h"

#include <openssl/modes.h>
#ifdef __x86_64__
#include <immintrin.h>
#endif

enum { VECTOR_BLOCKS = 4, VECTOR_BYTES = 64, ROUND_BLOCKS = 32, ROUND_BYTES = 512, POWERS = ROUND_BLOCKS + 1 };

struct ghash {
	GCM128_CONTEXT *openssl; /* owned; NULL: `powers` are used */
	uint8_t key[GHASH_BYTES];
	uint8_t powers[POWERS + VECTOR_BLOCKS - 1][GHASH_BYTES]; /* of the key, falling to the first; then zeros */
};

/* ---- OpenSSL ---- */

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

/* ---- AVX-512 ----
 * With the bytes of each block reversed, GHASH is POLYVAL (RFC 8452, appendix A), whose bits have the processor's order.
 * Each block is multiplied by its own power of the key, so the products are independent and their sum is reduced once. */

#ifdef __x86_64__
#define WITH_VECTORS __attribute__((target("avx512f,avx512bw,vpclmulqdq,bmi2")))

struct products { /* four sums of 256 bits: low + (middle << 64) + (high << 128) */
	__m512i low, middle, high;
};

static bool vector_is_supported(void)
{
	return __builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("vpclmulqdq") &&
	       __builtin_cpu_supports("bmi2");
}

WITH_VECTORS static inline __m128i vector_reversal(void)
{
	return _mm_set_epi64x(0x0001020304050607, 0x08090a0b0c0d0e0f);
}

WITH_VECTORS static inline void products_add(struct products *sum, __m512i blocks, const uint8_t *powers)
{
	__m512i factors = _mm512_loadu_si512(powers);
	sum->low ^= _mm512_clmulepi64_epi128(blocks, factors, 0x00);
	sum->middle ^=
		_mm512_clmulepi64_epi128(blocks, factors, 0x01) ^ _mm512_clmulepi64_epi128(blocks, factors, 0x10);
	sum->high ^= _mm512_clmulepi64_epi128(blocks, factors, 0x11);
}

/* Divides by x^64 modulo the polynomial x^128 + x^127 + x^126 + x^121 + 1. */
WITH_VECTORS static inline __m512i vector_fold(__m512i v)
{
	const __m512i upper_terms = _mm512_set1_epi64((long long)0xc200000000000000u);
	return _mm512_shuffle_epi32(v, _MM_PERM_BADC) ^ _mm512_clmulepi64_epi128(v, upper_terms, 0x00);
}

WITH_VECTORS static inline __m128i products_reduce(const struct products *sum)
{
	__m512i four = sum->high ^ vector_fold(sum->middle ^ vector_fold(sum->low));
	__m256i two = _mm512_castsi512_si256(four) ^ _mm512_extracti64x4_epi64(four, 1);
	return _mm256_castsi256_si128(two) ^ _mm256_extracti128_si256(two, 1);
}

WITH_VECTORS static void vector_init(struct ghash *g)
{
	uint64_t high = __builtin_bswap64(le64_get(g->key)), low = __builtin_bswap64(le64_get(g->key + 8));
	uint64_t carry = high >> 63; /* POLYVAL's key is GHASH's times x */
	le64_put(g->powers[POWERS - 1], low << 1 ^ carry);
	le64_put(g->powers[POWERS - 1] + 8, (high << 1 | low >> 63) ^ carry * 0xc200000000000000u);
	for (size_t i = POWERS - 1; i > 0; i--) {
		struct products sum = { 0 };
		products_add(&sum, _mm512_loadu_si512(g->powers[i]), g->powers[POWERS - 1]);
		_mm_storeu_si128((void *)g->powers[i - 1], products_reduce(&sum));
	}
}

/* Adds up to a round of data, the last block padded with zeros. `hash` is that of the data before. */
WITH_VECTORS static inline void products_add_data(
	struct products *sum, __m128i hash, struct slice data, const uint8_t *powers)
{
	__m512i carried = _mm512_zextsi128_si512(hash), reversal = _mm512_broadcast_i32x4(vector_reversal());
	for (size_t at = 0; at < data.n; at += VECTOR_BYTES, carried = _mm512_setzero_si512()) {
		__mmask64 present = _bzhi_u64(UINT64_MAX, (unsigned)size_min(data.n - at, VECTOR_BYTES));
		__m512i blocks = _mm512_shuffle_epi8(_mm512_maskz_loadu_epi8(present, data.p + at), reversal);
		products_add(sum, blocks ^ carried, powers + at);
	}
}

WITH_VECTORS static void vector_compute(const struct ghash *g, struct slice data, uint8_t out[GHASH_BYTES])
{
	const uint8_t *powers = (const uint8_t *)g->powers, *first_power = powers + (size_t)ROUND_BYTES;
	__m128i hash = _mm_setzero_si128(), length = _mm_set_epi64x((long long)data.n * 8, 0);
	for (; data.n > ROUND_BYTES; data = slice_from(data, ROUND_BYTES)) {
		struct products sum = { 0 };
		products_add_data(&sum, hash, slice_of(data.p, ROUND_BYTES), powers + GHASH_BYTES);
		hash = products_reduce(&sum);
	}
	struct products sum = { 0 };
	products_add_data(&sum, hash, data, first_power - round_up(data.n, GHASH_BYTES));
	products_add(&sum, _mm512_zextsi128_si512(length), first_power);
	_mm_storeu_si128((void *)out, _mm_shuffle_epi8(products_reduce(&sum), vector_reversal()));
}
#endif

struct ghash *ghash_new(const uint8_t key[GHASH_BYTES], enum ghash_method method)
{
	struct ghash *g = NEW(struct ghash);
	memcpy(g->key, key, GHASH_BYTES);
#ifdef __x86_64__
	if (method == GHASH_FASTEST && vector_is_supported()) {
		vector_init(g);
		return g;
	}
#endif
	(void)method;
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
#ifdef __x86_64__
	if (!g->openssl) {
		vector_compute(g, data, out);
		return;
	}
#endif
	openssl_compute(g->openssl, data, out);
}
