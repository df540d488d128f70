/* SPDX-License-Identifier: Apache-2.0 */
/* The list of skipped sequences: against a bitmap, at its limits, and as bytes. */
#include "check.h"

#include "skip_list.h"

static void ranges_in_any_order_count_like_a_bitmap(void **state)
{
	struct prng random;
	(void)state;
	prng_init(&random, 1);
	for (unsigned round = 0; round < 200; round++) {
		struct skip_list l = { 0 };
		uint64_t bits = 0;
		for (unsigned step = 0; step < 12; step++) {
			const uint64_t first = 1 + prng_below(&random, 55), last = first + prng_below(&random, 6);
			if (step % 5 == 4) {
				skip_list_cut(&l, last);
				bits &= ((uint64_t)2 << last) - 1;
			} else {
				skip_list_add_range(&l, (struct stream_range) { first, last });
				bits |= ((uint64_t)2 << last) - ((uint64_t)1 << first);
			}
			for (uint64_t seq = 0; seq < 64; seq++)
				assert_int_equal(
					skip_list_count(&l, seq, UINT64_MAX), __builtin_popcountll(bits >> seq));
			assert_int_equal(l.range_count, __builtin_popcountll(bits & ~(bits << 1)));
		}
		skip_list_deinit(&l);
	}
}

static void a_full_list_drops_the_oldest_and_a_cut_off_one_is_refused(void **state)
{
	struct skip_list l = { 0 }, again = { 0 };
	struct buf bytes = { 0 };
	(void)state;
	for (uint64_t label = 1; label <= SKIP_LIST_MAX + 1; label++) {
		struct stream_range range = { label * 10, label * 10 + 4 };
		buf_clear(&bytes);
		skip_list_encode(&bytes, &(struct skip_list) { &label, &range, 1, 1, label == 3 ? 77 : 0 });
		assert_true(skip_list_add_encoded(&l, buf_slice(&bytes)));
	}
	buf_clear(&bytes);
	skip_list_encode(&bytes, &l);
	for (size_t n = 0; n < bytes.n; n++) assert_false(skip_list_add_encoded(&again, slice_of(bytes.p, n)));
	assert_true(skip_list_add_encoded(&again, buf_slice(&bytes)));
	assert_int_equal(again.skipped_ns, 77);
	assert_int_equal(skip_list_count(&again, 1, UINT64_MAX), 5 * SKIP_LIST_MAX);
	assert_int_equal(skip_list_count(&again, 1, 19), 0);
	assert_false(skip_list_has_label(&again, 1));
	assert_true(skip_list_has_label(&again, 2) && skip_list_has_label(&again, SKIP_LIST_MAX + 1));
	skip_list_deinit(&l);
	skip_list_deinit(&again);
	buf_deinit(&bytes);
}

static void a_skip_has_an_epoch_that_no_lost_message_shares(void **state)
{
	const struct epochs lost = { 150, 0, 1, { { 1, 1, 1 } } },
			    now = { 1060, 0, 3, { { 1, 1, 1 }, { epoch_id_of_skip(3), 51, 2 }, { 5, 1051, 3 } } };
	(void)state;
	assert_int_equal(epochs_compare(&lost, &now).shared_seq, 50);
	assert_int_equal(epochs_count_skipped(&now, 1, UINT64_MAX), 1000);
	assert_int_equal(epochs_count_skipped(&now, 1050, 1060), 1);
	assert_int_equal(epochs_count_skipped(&lost, 1, UINT64_MAX), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(ranges_in_any_order_count_like_a_bitmap),
		cmocka_unit_test(a_full_list_drops_the_oldest_and_a_cut_off_one_is_refused),
		cmocka_unit_test(a_skip_has_an_epoch_that_no_lost_message_shares),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
