/* SPDX-License-Identifier: Apache-2.0 */
/* entry_locations — the positions of the entries that are in the journal and in no segment yet. */
#ifndef THEBES_LOG_ENTRY_LOCATIONS_H
#define THEBES_LOG_ENTRY_LOCATIONS_H

#include "journal/block.h"

/* The position of an entry in the journal. Memory contains nothing else of an uncheckpointed entry. */
struct entry_location {
	uint64_t seq_last;
	uint32_t use;         /* 0: the entry is missing (a gap found at start) */
	uint32_t offset_div8; /* offset of the entry in the slot, in units of 8 bytes */
	uint32_t body_bytes;
	uint16_t records; /* saturates */
	uint8_t kind, flags;
};
static_assert(sizeof(struct entry_location) == 24, "memory per uncheckpointed entry");

/* Refs of consecutive indexes. They are removed from the front and the back. */
struct entry_locations {
	struct entry_location *p; /* owned */
	uint32_t head, count, cap;
	uint64_t first; /* index of the first one, also when empty */
};
static inline struct entry_location *locations_at(const struct entry_locations *r, uint64_t index)
{
	ASSERT(index >= r->first && index - r->first < r->count);
	return &r->p[r->head + (index - r->first)];
}
static inline uint64_t location_offset(const struct entry_location *r) { return (uint64_t)r->offset_div8 * 8; }
static inline uint64_t location_bytes(const struct entry_location *r)
{
	return r->use ? entry_bytes(r->body_bytes) : 0;
}
static inline uint64_t location_frame_bytes(const struct entry_location *r)
{
	return r->use ? FRAME_HEAD_BYTES + location_bytes(r) : 0;
}
struct entry_location *locations_push(struct entry_locations *r); /* zeroed */
void locations_drop_front(struct entry_locations *r, uint64_t to /* the last index to remove */);
void locations_truncate(struct entry_locations *r, uint64_t from);
void locations_deinit(struct entry_locations *r);

#endif
