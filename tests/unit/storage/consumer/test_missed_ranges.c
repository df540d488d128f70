/* SPDX-License-Identifier: Apache-2.0 */
/* The ranges of missed sequences, against a plain set. */
#include "check.h"

#include "state/missed.h"

enum { SEQ_END = 40 };

static void ranges_keep_every_sequence_and_claim_no_other(void **state)
{
	(void)state;
	for (uint64_t step = 1; step < SEQ_END; step++) {
		struct consumer_missed m = { 0 }, again;
		bool is_missed[SEQ_END + 1] = { false };
		for (uint64_t i = 0; i < SEQ_END; i++) {
			const uint64_t seq = i * step % SEQ_END + 1;
			struct buf bytes = { 0 };
			if (is_missed[seq]) continue;
			is_missed[seq] = true;
			missed_add_range(&m, (struct missed_range) { seq, seq, true });
			missed_encode(&m, &bytes);
			assert_true(missed_decode(&again, buf_slice(&bytes)));
			assert_false(missed_decode(&again, slice_first(buf_slice(&bytes), bytes.n - 1)));
			buf_deinit(&bytes);

			for (uint64_t at = 1; at <= SEQ_END; at++) {
				const struct missed_range *range = missed_find_range(&again, at);
				assert_true(is_missed[at] ? range != NULL : !range || !range->is_exact);
			}
		}
		if (step == 1) assert_true(m.range_count == 1 && m.ranges[0].is_exact);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(ranges_keep_every_sequence_and_claim_no_other) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
