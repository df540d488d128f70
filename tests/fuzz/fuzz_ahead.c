/* SPDX-License-Identifier: Apache-2.0 */
/* The messages that a consumer has taken ahead of its position, as a backup or another region sends them; and a rate. */
#include "state/ahead.h"
#include "thebes/consumer_rate.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_round_trip(const struct ahead *a)
{
	struct ahead copy = { 0 };
	struct buf part = { 0 };
	for (uint64_t at = 0; ahead_encode(a, &part, &at, 1); buf_clear(&part)) {
		const enum err e = ahead_decode(&copy, buf_slice(&part));
		ASSERT(e == OK);
	}
	ASSERT(copy.highest_sseq == a->highest_sseq && copy.taken.count == a->taken.count);
	for (uint64_t seq = 0; (seq = seq_set_next(&a->taken, seq + 1)) != 0;)
		ASSERT(ahead_has(&copy, seq) && seq_set_mask(&copy.taken, seq - seq % 64) >> seq % 64 & 1);
	ahead_deinit(&copy);
	buf_deinit(&part);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct ahead a = { 0 };
	ASSERT(group_rate_interval_ns(slice_of(data, size)) <= SECONDS(3600));
	if (ahead_decode(&a, slice_of(data, size)) == OK) {
		const uint64_t position = a.lane_sseq[0], last = u64_max(position, a.lane_sseq[1]);
		const uint64_t between = seq_set_count(&a.taken, position + 1) - seq_set_count(&a.taken, last + 1);
		check_round_trip(&a);
		ahead_limit(&a, last);
		ahead_advance(&a, position);
		ASSERT(a.taken.count == between);
		check_round_trip(&a);
	}
	ahead_deinit(&a);
	return 0;
}
