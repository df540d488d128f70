/* SPDX-License-Identifier: Apache-2.0 */
/* ghash — GHASH (NIST SP 800-38D) of one string, as GCM computes it for additional data. */
#ifndef THEBES_STREAM_GHASH_H
#define THEBES_STREAM_GHASH_H

#include "thebes/base.h"

enum { GHASH_BYTES = 16 };

/* From slow to fast: the calls of OpenSSL cost more than hashing a small message. All give the same result. */
enum ghash_method { GHASH_OPENSSL, GHASH_AVX2, GHASH_AVX512 };
/* The processor also has all slower methods. */
enum ghash_method ghash_fastest_method(void);

struct ghash;
struct ghash *ghash_new(const uint8_t key[GHASH_BYTES], enum ghash_method method);
void ghash_free(struct ghash *g); /* g may be NULL */
void ghash_compute(struct ghash *g, struct slice data, uint8_t out[GHASH_BYTES]);

#endif
