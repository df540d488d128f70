/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses the partition of a message. A key is hashed with MurmurHash3 (x86, 32 bits) by Austin Appleby, and the seed of
 * the Memphis SDKs. */
#include "thebes/station_messages.h"

#include "thebes/wire.h"

enum { SEED = 31 };

static uint32_t murmur_rotate(uint32_t v, unsigned n) { return v << n | v >> (32 - n); }
static uint32_t murmur_scramble(uint32_t word) { return murmur_rotate(word * 0xcc9e2d51u, 15) * 0x1b873593u; }

unsigned partition_of_key(struct slice key, unsigned partition_count)
{
	uint32_t h = SEED, rest = 0;
	size_t at = 0;
	for (; at + 4 <= key.n; at += 4)
		h = murmur_rotate(h ^ murmur_scramble(le32_get(key.p + at)), 13) * 5 + 0xe6546b64u;
	for (size_t i = key.n; i > at; i--) rest = rest << 8 | key.p[i - 1];
	h ^= murmur_scramble(rest) ^ (uint32_t)key.n;
	h = (h ^ h >> 16) * 0x85ebca6bu;
	h = (h ^ h >> 13) * 0xc2b2ae35u;
	return (h ^ h >> 16) % partition_count;
}

static bool is_blank(uint8_t c) { return c == ' ' || c == '\t'; }

bool message_key_is_valid(struct slice key) { return key.n && !is_blank(key.p[0]) && !is_blank(key.p[key.n - 1]); }

/* A partition orders only its own messages and recognises only its own payloads, so equal ones must meet in one. */
unsigned partition_choose(struct partition_choice station, struct slice key, struct slice payload, uint64_t turn)
{
	if (station.partition_count == 1) return 0;
	if (key.n) return partition_of_key(key, station.partition_count);
	if (station.dedups_content && payload.n) return partition_of_key(payload, station.partition_count);
	return (unsigned)(turn % station.partition_count);
}

bool partition_subject_print(struct buf *to, const char *stream, const char *first_subject)
{
	struct slice name = slice_of_str(stream), first = slice_of_str(first_subject);
	if (slice_has_prefix(first, name) && slice_eq(slice_from(first, name.n), SLICE(".>"))) {
		buf_append_slice(to, name);
		buf_append_str(to, ".final");
		return true;
	}
	if (!subject_is_literal(first)) return false;
	buf_append_slice(to, first);
	return true;
}
