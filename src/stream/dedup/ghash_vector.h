/* SPDX-License-Identifier: Apache-2.0 */
/* ghash_vector — GHASH with the vector instructions of x86-64.
 *
 * With the bytes of each block reversed, GHASH is POLYVAL (RFC 8452, appendix A), whose bits have the processor's order.
 * Each block is multiplied by its own power of the key, so the products are independent and their sum is reduced once. */
#ifndef THEBES_STREAM_GHASH_VECTOR_H
#define THEBES_STREAM_GHASH_VECTOR_H

#include "dedup/ghash.h"

enum { GHASH_ROUND_BYTES = 512, GHASH_POWERS = GHASH_ROUND_BYTES / GHASH_BYTES + 1 };

/* They fall to the first power; zeros follow, to the end of the widest vector. */
struct ghash_powers {
	uint8_t of[GHASH_POWERS + 3][GHASH_BYTES];
};

/* These need AVX2 and VPCLMULQDQ; the last one also AVX-512 BW and BMI2. */
void ghash_powers_init(struct ghash_powers *powers, const uint8_t key[GHASH_BYTES]);
void ghash_avx2(const struct ghash_powers *key, struct slice data, uint8_t out[GHASH_BYTES]);
void ghash_avx512(const struct ghash_powers *key, struct slice data, uint8_t out[GHASH_BYTES]);

#endif
