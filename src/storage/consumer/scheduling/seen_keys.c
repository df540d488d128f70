/* SPDX-License-Identifier: Apache-2.0 */
/* Counts the messages of each key that the search has met, in four bytes for a slot: a part of the key's hash, and the
 * count. A backlog with a key for each message must not fill the memory, so a full table begins again. */
#include "scheduling/keys.h"

enum { COUNT_BITS = 5, COUNT_MASK = (1 << COUNT_BITS) - 1 };
enum { SEEN_SIZE_MIN = 64, SEEN_KEYS_MAX = 256 * 1024 }; /* at most half of the slots are used */

static_assert((int)SEEN_COUNT_MAX <= (int)COUNT_MASK, "a slot has room for the count");

static uint32_t *seen_keys_slot(const struct seen_keys *s, uint32_t tag)
{
	uint32_t at = tag & (s->size - 1);
	while (s->slots[at] && s->slots[at] >> COUNT_BITS != tag) at = (at + 1) & (s->size - 1);
	return &s->slots[at];
}

static void seen_keys_grow(struct seen_keys *s)
{
	const struct seen_keys old = *s;
	s->size = old.size ? old.size * 2 : SEEN_SIZE_MIN;
	s->slots = mem_zalloc(seen_keys_bytes(s));
	for (uint32_t i = 0; i < old.size; i++)
		if (old.slots[i]) *seen_keys_slot(s, old.slots[i] >> COUNT_BITS) = old.slots[i];
	mem_free(old.slots);
}

void seen_keys_deinit(struct seen_keys *s)
{
	mem_free(s->slots);
	*s = (struct seen_keys) { 0 };
}

unsigned seen_keys_add(struct seen_keys *s, uint64_t hash, uint64_t seq)
{
	if (s->count == SEEN_KEYS_MAX) seen_keys_deinit(s);
	if (seen_keys_is_full(s)) seen_keys_grow(s);

	const uint32_t tag = (uint32_t)(hash >> (32 + COUNT_BITS));
	uint32_t *slot = seen_keys_slot(s, tag);
	if (*slot == 0) {
		*slot = tag << COUNT_BITS | 1;
		s->count++;
	} else if (seq != s->last_seq && (*slot & COUNT_MASK) < SEEN_COUNT_MAX) {
		(*slot)++; /* a message that no request has taken is read again, and counts once */
	}
	s->last_seq = seq;
	return *slot & COUNT_MASK;
}
