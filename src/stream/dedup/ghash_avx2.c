/* SPDX-License-Identifier: Apache-2.0 */
/* GHASH of two blocks at a time, and the powers of its key. */
#include "dedup/ghash_vector.h"

#ifdef __x86_64__
#include <immintrin.h>

#define WITH_VECTORS __attribute__((target("avx2,pclmul,vpclmulqdq")))

enum { VECTOR_BYTES = 32 };

struct products { /* two sums of 256 bits: low + (middle << 64) + (high << 128) */
	__m256i low, middle, high;
};

WITH_VECTORS static inline __m256i vector_load(const uint8_t *p) { return _mm256_loadu_si256((const void *)p); }

WITH_VECTORS static inline __m256i vector_reverse_blocks(__m256i v)
{
	return _mm256_shuffle_epi8(
		v, _mm256_broadcastsi128_si256(_mm_set_epi64x(0x0001020304050607, 0x08090a0b0c0d0e0f)));
}

WITH_VECTORS static inline void products_add(struct products *sum, __m256i blocks, const uint8_t *powers)
{
	__m256i factors = vector_load(powers);
	sum->low ^= _mm256_clmulepi64_epi128(blocks, factors, 0x00);
	sum->middle ^=
		_mm256_clmulepi64_epi128(blocks, factors, 0x01) ^ _mm256_clmulepi64_epi128(blocks, factors, 0x10);
	sum->high ^= _mm256_clmulepi64_epi128(blocks, factors, 0x11);
}

/* Divides by x^64 modulo the polynomial x^128 + x^127 + x^126 + x^121 + 1. */
WITH_VECTORS static inline __m256i vector_fold(__m256i v)
{
	const __m256i upper_terms = _mm256_set1_epi64x((long long)0xc200000000000000u);
	return _mm256_shuffle_epi32(v, _MM_SHUFFLE(1, 0, 3, 2)) ^ _mm256_clmulepi64_epi128(v, upper_terms, 0x00);
}

/* Returns the result in the first block, and zeros in the second. */
WITH_VECTORS static inline __m256i products_reduce(const struct products *sum)
{
	__m256i two = sum->high ^ vector_fold(sum->middle ^ vector_fold(sum->low));
	return _mm256_zextsi128_si256(_mm256_castsi256_si128(two) ^ _mm256_extracti128_si256(two, 1));
}

WITH_VECTORS void ghash_powers_init(struct ghash_powers *powers, const uint8_t key[GHASH_BYTES])
{
	uint64_t high = __builtin_bswap64(le64_get(key)), low = __builtin_bswap64(le64_get(key + 8));
	uint64_t carry = high >> 63; /* POLYVAL's key is GHASH's times x */
	uint8_t *all = (uint8_t *)powers->of, *first = all + (size_t)GHASH_ROUND_BYTES;
	memset(powers, 0, sizeof *powers);
	le64_put(first, low << 1 ^ carry);
	le64_put(first + 8, (high << 1 | low >> 63) ^ carry * 0xc200000000000000u);
	for (uint8_t *power = first; power > all; power -= GHASH_BYTES) {
		struct products sum = { 0 };
		products_add(&sum, vector_load(power), first);
		_mm_storeu_si128((void *)(power - GHASH_BYTES), _mm256_castsi256_si128(products_reduce(&sum)));
	}
}

/* Adds up to a round of data, the last block padded with zeros. `hash` is that of the data before. */
WITH_VECTORS static inline void products_add_data(
	struct products *sum, __m256i hash, struct slice data, const uint8_t *powers)
{
	size_t at = 0;
	for (; at + VECTOR_BYTES <= data.n; at += VECTOR_BYTES, hash = _mm256_setzero_si256())
		products_add(sum, vector_reverse_blocks(vector_load(data.p + at)) ^ hash, powers + at);
	if (at == data.n) return;
	uint8_t padded[VECTOR_BYTES] = { 0 };
	memcpy(padded, data.p + at, data.n - at);
	products_add(sum, vector_reverse_blocks(vector_load(padded)) ^ hash, powers + at);
}

WITH_VECTORS void ghash_avx2(const struct ghash_powers *key, struct slice data, uint8_t out[GHASH_BYTES])
{
	const uint8_t *powers = (const uint8_t *)key->of, *first_power = powers + (size_t)GHASH_ROUND_BYTES;
	__m256i hash = _mm256_setzero_si256();
	const __m256i length = _mm256_set_epi64x(0, 0, 0, (long long)data.n * 8), key_itself = vector_load(first_power);
	for (; data.n > GHASH_ROUND_BYTES; data = slice_from(data, GHASH_ROUND_BYTES)) {
		struct products sum = { 0 };
		products_add_data(&sum, hash, slice_of(data.p, GHASH_ROUND_BYTES), powers + GHASH_BYTES);
		hash = products_reduce(&sum);
	}
	/* The block with the length has only an upper half. */
	struct products sum = { .middle = _mm256_clmulepi64_epi128(length, key_itself, 0x00),
		.high = _mm256_clmulepi64_epi128(length, key_itself, 0x10) };
	products_add_data(&sum, hash, data, first_power - round_up(data.n, GHASH_BYTES));
	_mm_storeu_si128((void *)out, _mm256_castsi256_si128(vector_reverse_blocks(products_reduce(&sum))));
}
#endif
