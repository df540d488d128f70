/* SPDX-License-Identifier: Apache-2.0 */
/* Stored blocks of a duplicate window. One that is accepted can be searched, continued, and written again. */
#include "dedup/dedup_block.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_round_trip(const struct dedup_block *b)
{
	uint8_t value[DEDUP_VALUE_BYTES_MAX];
	struct dedup_block again = { 0 };
	ASSERT(dedup_block_decode(&again, dedup_block_encode(b, value)) == OK && again.count == b->applied);
	ASSERT(memcmp(again.fingerprints, b->fingerprints, (size_t)b->applied * FINGERPRINT_BYTES) == 0);
	for (uint32_t i = 0; i < b->applied; i++) {
		int64_t time_ns = (int64_t)le64_get(dedup_block_fingerprint(b, i));
		ASSERT(dedup_block_seq(&again, i) == dedup_block_seq(b, i));
		ASSERT(dedup_block_is_older(&again, i, time_ns) == dedup_block_is_older(b, i, time_ns));
	}
	dedup_block_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct dedup_block b = { 0 };
	if (dedup_block_decode(&b, slice_of(data, size)) == OK) {
		struct fingerprint f = fingerprint_get(b.fingerprints);
		uint64_t seq = b.first_seq + (uint32_t)f.low;
		if (dedup_block_can_take(&b, seq, (int64_t)f.high)) {
			dedup_block_append(&b, f, seq, (int64_t)f.high);
			ASSERT(dedup_block_seq(&b, b.count - 1u) == seq &&
				!dedup_block_is_older(&b, b.count - 1u, (int64_t)f.high));
			b.applied = (uint16_t)(b.applied + (f.low >> 63));
		}
		fuzz_round_trip(&b);
	}
	dedup_block_deinit(&b);
	return 0;
}
