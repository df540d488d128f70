/* SPDX-License-Identifier: Apache-2.0 */
/* Compares lists of epochs: chosen cases, and drawn histories against their messages. */
#include "check.h"

#include "thebes/stream/epochs.h"

enum { A = 1, B = 3, C = 5 };

static void histories_share_up_to_the_end_of_their_newest_common_epoch(void **state)
{
	static const struct {
		struct epochs a, b;
		struct epochs_match match;
	} cases[] = {
		{ { 150, 0, 2, { { A, 1, 1 }, { B, 51, 2 } } }, { 50, 0, 1, { { A, 1, 1 } } }, { 50, true, false } },
		{ { 150, 0, 2, { { A, 1, 1 }, { B, 51, 2 } } }, { 51, 0, 2, { { A, 1, 1 }, { C, 51, 3 } } },
			{ 50, true, true } },
		{ { 150, 0, 1, { { A, 1, 1 } } }, { 200, 0, 2, { { A, 1, 1 }, { C, 51, 3 } } }, { 50, true, true } },
		/* an epoch behind a reader's position does not count */
		{ { 50, 0, 2, { { A, 1, 1 }, { B, 51, 2 } } }, { 90, 0, 2, { { A, 1, 1 }, { C, 51, 3 } } },
			{ 50, true, false } },
		/* a copy from before the upgrade */
		{ { 150, 0, 1, { { B, 101, 2 } } }, { 130, 0, 1, { { C, 51, 3 } } }, { 50, false, true } },
		/* a position from before the upgrade, whose last message is older than the epoch, and one that is not */
		{ { 150, 2, 0, { { 0 } } }, { 130, 0, 1, { { C, 51, 3 } } }, { 50, false, true } },
		{ { 100, 4, 0, { { 0 } } }, { 130, 0, 1, { { C, 51, 3 } } }, { 100, false, false } },
		/* a position from before the list */
		{ { 20, 0, 1, { { A, 1, 1 } } }, { 130, 0, 1, { { C, 51, 3 } } }, { 20, false, false } },
	};
	(void)state;
	for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
		const struct epochs *a = &cases[i / 2].a, *b = &cases[i / 2].b;
		const struct epochs_match match = i % 2 ? epochs_compare(a, b) : epochs_compare(b, a);
		assert_int_equal(match.shared_seq, cases[i / 2].match.shared_seq);
		assert_int_equal(match.is_proven, cases[i / 2].match.is_proven);
		assert_int_equal(match.has_diverged, cases[i / 2].match.has_diverged);
	}
}

static void a_stamp_moves_only_a_position_of_another_history(void **state)
{
	const int64_t ms = (int64_t)MILLIS(1);
	const struct epochs e = { 200, 0, 2, { { A, 21, 10 * ms }, { C, 51, 30 * ms } } };
	static const struct {
		uint64_t position, stamp, checked;
	} cases[] = {
		{ 151, 10, 51 },  /* its epoch went on in the lost history */
		{ 151, 20, 51 },  /* its epoch is lost */
		{ 301, 40, 201 }, /* likewise, and no message is newer */
		{ 15, 5, 15 },
		{ 21, 5, 21 }, /* its epoch is older than the list */
		{ 151, 0, 151 },
		{ 151, UINT64_MAX, 151 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(epochs_check_position(&e, cases[i].position, cases[i].stamp), cases[i].checked);
	for (uint64_t position = 0; position <= 202; position++)
		assert_int_equal(epochs_check_position(&e, position, epochs_stamp_of(&e, position)), position);
	assert_int_equal(epochs_stamp_of(&e, 51), 10);
	assert_int_equal(epochs_stamp_of(&e, 52), 30);
}

enum { SEQS_MAX = 200, COPIES = 4 };

struct drawn_stream {
	struct epochs epochs;
	uint64_t messages[SEQS_MAX + 1];
};

static uint64_t messages_shared(const struct drawn_stream *a, const struct drawn_stream *b)
{
	uint64_t seq = 0;
	while (seq < u64_min(a->epochs.last_seq, b->epochs.last_seq) && a->messages[seq + 1] == b->messages[seq + 1])
		seq++;
	return seq;
}

/* Each copy is started, and written to, or is replaced by an earlier state of another one. */
static void a_proof_is_exact_and_a_bound_is_never_too_low(void **state)
{
	unsigned proof_count = 0, bound_count = 0;
	(void)state;
	for (uint64_t seed = 1; seed <= 200; seed++) {
		struct drawn_stream copies[COPIES] = { 0 };
		struct prng random;
		prng_init(&random, seed);
		for (uint64_t step = 1; step <= 150; step++) {
			struct drawn_stream *s = &copies[prng_next(&random) % COPIES];
			if (prng_next(&random) % 12 == 0) {
				*s = copies[prng_next(&random) % COPIES];
				epochs_cut(&s->epochs, s->epochs.last_seq - (s->epochs.last_seq > 0));
			} else {
				epochs_add(&s->epochs, (struct epoch) { step, s->epochs.last_seq + 1, (int64_t)step });
				for (uint64_t n = 1 + prng_next(&random) % 2; n && s->epochs.last_seq < SEQS_MAX; n--)
					s->messages[++s->epochs.last_seq] = step;
			}
			const struct epochs_match match = epochs_compare(&copies[0].epochs, &copies[1].epochs);
			const uint64_t shared = messages_shared(&copies[0], &copies[1]);
			assert_true(match.is_proven ? match.shared_seq == shared : match.shared_seq >= shared);
			proof_count += match.is_proven && match.has_diverged;
			bound_count += !match.is_proven && shared > 0;
		}
	}
	assert_true(proof_count > 100 && bound_count > 100);
}

static void the_text_gives_the_list_back_and_damage_is_refused(void **state)
{
	struct epochs e = { .last_seq = 99, .last_ns = 7 }, back;
	struct buf text = { 0 };
	(void)state;
	for (uint64_t i = 1; i <= EPOCHS_MAX + 3; i++) epochs_add(&e, (struct epoch) { i, 2 * i, (int64_t)i });
	assert_int_equal(e.at[0].id, 4);
	epochs_print(&text, &e);
	assert_true(epochs_parse(buf_slice(&text), &back));
	assert_memory_equal(&e, &back, sizeof e);
	assert_false(epochs_parse(slice_first(buf_slice(&text), text.n - 4), &back));
	buf_clear(&text);
	e.at[1].first_seq = e.at[0].first_seq;
	epochs_print(&text, &e);
	assert_false(epochs_parse(buf_slice(&text), &back));
	assert_int_equal(back.count, 0);
	buf_deinit(&text);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(histories_share_up_to_the_end_of_their_newest_common_epoch),
		cmocka_unit_test(a_stamp_moves_only_a_position_of_another_history),
		cmocka_unit_test(a_proof_is_exact_and_a_bound_is_never_too_low),
		cmocka_unit_test(the_text_gives_the_list_back_and_damage_is_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
