/* SPDX-License-Identifier: Apache-2.0 */
/* fingerprint — 128 bits that stand for a message id or a payload. Two messages with one fingerprint are duplicates, so
 * a publisher must not be able to match the fingerprint of another message.
 *
 *   message id   SHA-256, cut to 128 bits. It needs no key, so each replica computes it from the record's headers.
 *   payload      GHASH (NIST SP 800-38D) under a secret key of the stream; several times faster. Two payloads of up to n
 *                bytes collide with a probability of at most (n / 16 + 2) / 2^128, whoever chose them.
 *
 * GHASH is linear: the key follows from a payload and its fingerprint. Never show one to a client. */
#ifndef THEBES_STREAM_FINGERPRINT_H
#define THEBES_STREAM_FINGERPRINT_H

#include "thebes/stream.h"

enum { FINGERPRINT_BYTES = 16 };

static inline bool fingerprint_eq(struct fingerprint a, struct fingerprint b)
{
	return a.low == b.low && a.high == b.high;
}
static inline bool fingerprint_is_set(struct fingerprint f) { return f.low || f.high; }
static inline struct fingerprint fingerprint_get(const uint8_t *p)
{
	return (struct fingerprint) { le64_get(p), le64_get(p + 8) };
}
static inline void fingerprint_put(uint8_t *p, struct fingerprint f)
{
	le64_put(p, f.low);
	__asm__("" ::: "memory"); /* else GCC joins the halves on the stack, and that load waits for both stores */
	le64_put(p + 8, f.high);
}
/* Returns a hash for tables in memory. The seed keeps a publisher from choosing the places of its ids. */
static inline uint64_t fingerprint_hash(struct fingerprint f, uint64_t seed)
{
	uint64_t h = (f.low ^ seed) * 0x9e3779b97f4a7c15u;
	h = (h ^ h >> 32 ^ f.high) * 0xd6e8feb86659fd93u;
	return h ^ h >> 32;
}

struct fingerprint fingerprint_of_id(struct slice id);
/* A delayed message is remembered under this one when it is due. A cancellation looks for it, and a publish does not. */
static inline struct fingerprint fingerprint_of_fired(struct fingerprint of_id)
{
	return (struct fingerprint) { ~of_id.low, of_id.high };
}

struct payload_hasher {               /* zeroed when new */
	struct gcm128_context *ghash; /* owned, of OpenSSL; NULL: there is no key yet */
	struct fingerprint key;
};
void payload_hasher_set_key(struct payload_hasher *h, struct fingerprint key);
struct fingerprint fingerprint_of_payload(const struct payload_hasher *h, struct slice payload);
void payload_hasher_deinit(struct payload_hasher *h);

#endif
