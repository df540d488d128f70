/* SPDX-License-Identifier: Apache-2.0 */
/* GHASH of four blocks at a time. */
#include "dedup/ghash_vector.h"

#ifdef __x86_64__
#include <immintrin.h>

#define WITH_VECTORS __attribute__((target("avx512f,avx512bw,vpclmulqdq,bmi2")))

enum { VECTOR_BYTES = 64 };

struct products { /* four sums of 256 bits: low + (middle << 64) + (high << 128) */
	__m512i low, middle, high;
};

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

WITH_VECTORS void ghash_avx512(const struct ghash_powers *key, struct slice data, uint8_t out[GHASH_BYTES])
{
	const uint8_t *powers = (const uint8_t *)key->of, *first_power = powers + (size_t)GHASH_ROUND_BYTES;
	__m128i hash = _mm_setzero_si128(), length = _mm_set_epi64x((long long)data.n * 8, 0);
	for (; data.n > GHASH_ROUND_BYTES; data = slice_from(data, GHASH_ROUND_BYTES)) {
		struct products sum = { 0 };
		products_add_data(&sum, hash, slice_of(data.p, GHASH_ROUND_BYTES), powers + GHASH_BYTES);
		hash = products_reduce(&sum);
	}
	struct products sum = { 0 };
	products_add_data(&sum, hash, data, first_power - round_up(data.n, GHASH_BYTES));
	products_add(&sum, _mm512_zextsi128_si512(length), first_power);
	_mm_storeu_si128((void *)out, _mm_shuffle_epi8(products_reduce(&sum), vector_reversal()));
}
#endif
