/* SPDX-License-Identifier: Apache-2.0 */
/* HighwayHash by J. Alakuijala, B. Cox and J. Wassenberg (arXiv:1612.06257). The names follow the paper. */
#include "highway_hash.h"

enum { PACKET = 32, WORDS = 4 };

struct hash_state {
	uint64_t v0[WORDS], v1[WORDS], mul0[WORDS], mul1[WORDS];
};

static uint64_t rotate_32(uint64_t v) { return v >> 32 | v << 32; }

static void state_init(struct hash_state *s, const uint8_t key[32])
{
	static const uint64_t init0[WORDS] = { 0xdbe6d5d5fe4cce2f, 0xa4093822299f31d0, 0x13198a2e03707344,
		0x243f6a8885a308d3 };
	static const uint64_t init1[WORDS] = { 0x3bd39e10cb0ef593, 0xc0acf169b5f18a8c, 0xbe5466cf34e90c6c,
		0x452821e638d01377 };
	for (size_t i = 0; i < WORDS; i++) {
		uint64_t k = le64_get(key + 8 * i);
		s->mul0[i] = init0[i];
		s->mul1[i] = init1[i];
		s->v0[i] = init0[i] ^ k;
		s->v1[i] = init1[i] ^ rotate_32(k);
	}
}

static uint64_t masked(uint64_t v, unsigned byte) { return v & (uint64_t)0xff << (8 * byte); }

static void zipper_merge_add(uint64_t v1, uint64_t v0, uint64_t *add1, uint64_t *add0)
{
	*add0 += (masked(v0, 3) + masked(v1, 4)) >> 24 | (masked(v0, 5) + masked(v1, 6)) >> 16 | masked(v0, 2) |
		 masked(v0, 1) << 32 | masked(v1, 7) >> 8 | v0 << 56;
	*add1 += (masked(v1, 3) + masked(v0, 4)) >> 24 | masked(v1, 2) | masked(v1, 5) >> 16 | masked(v1, 1) << 24 |
		 masked(v0, 6) >> 8 | masked(v1, 0) << 48 | masked(v0, 7);
}

static void update(struct hash_state *s, const uint64_t words[WORDS])
{
	for (size_t i = 0; i < WORDS; i++) {
		s->v1[i] += s->mul0[i] + words[i];
		s->mul0[i] ^= (s->v1[i] & UINT32_MAX) * (s->v0[i] >> 32);
		s->v0[i] += s->mul1[i];
		s->mul1[i] ^= (s->v0[i] & UINT32_MAX) * (s->v1[i] >> 32);
	}
	zipper_merge_add(s->v1[1], s->v1[0], &s->v0[1], &s->v0[0]);
	zipper_merge_add(s->v1[3], s->v1[2], &s->v0[3], &s->v0[2]);
	zipper_merge_add(s->v0[1], s->v0[0], &s->v1[1], &s->v1[0]);
	zipper_merge_add(s->v0[3], s->v0[2], &s->v1[3], &s->v1[2]);
}

static void update_packet(struct hash_state *s, const uint8_t *p)
{
	uint64_t words[WORDS];
	for (size_t i = 0; i < WORDS; i++) words[i] = le64_get(p + 8 * i);
	update(s, words);
}

static uint32_t rotate_left(uint32_t v, unsigned n) { return n ? v << n | v >> (32 - n) : v; }

/* The last 1 to 31 bytes. */
static void update_rest(struct hash_state *s, const uint8_t *p, size_t n)
{
	uint8_t packet[PACKET] = { 0 };
	size_t whole = n & ~(size_t)3, few = n & 3;
	for (size_t i = 0; i < WORDS; i++) {
		s->v0[i] += ((uint64_t)n << 32) + n;
		s->v1[i] = (uint64_t)rotate_left((uint32_t)(s->v1[i] >> 32), (unsigned)n) << 32 |
			   rotate_left((uint32_t)s->v1[i], (unsigned)n);
	}
	memcpy(packet, p, whole);
	if (n & 16) {
		for (size_t i = 0; i < 4; i++) packet[28 + i] = p[n - 4 + i];
	} else if (few) {
		packet[16] = p[whole];
		packet[17] = p[whole + (few >> 1)];
		packet[18] = p[n - 1];
	}
	update_packet(s, packet);
}

static uint64_t finish(struct hash_state *s)
{
	for (int i = 0; i < 4; i++) {
		const uint64_t permuted[WORDS] = { rotate_32(s->v0[2]), rotate_32(s->v0[3]), rotate_32(s->v0[0]),
			rotate_32(s->v0[1]) };
		update(s, permuted);
	}
	return s->v0[0] + s->v1[0] + s->mul0[0] + s->mul1[0];
}

uint64_t highway_hash(const uint8_t key[32], const struct slice *parts, size_t count)
{
	struct hash_state s;
	uint8_t packet[PACKET];
	size_t n = 0;
	state_init(&s, key);
	for (size_t i = 0; i < count; i++) {
		struct slice in = parts[i];
		while (in.n) {
			if (n == 0 && in.n >= PACKET) { /* whole packets need no copy */
				update_packet(&s, in.p);
				in = slice_from(in, PACKET);
				continue;
			}
			size_t more = size_min(in.n, PACKET - n);
			memcpy(packet + n, in.p, more);
			in = slice_from(in, more);
			n += more;
			if (n < PACKET) continue;
			update_packet(&s, packet);
			n = 0;
		}
	}
	if (n) update_rest(&s, packet, n);
	return finish(&s);
}
