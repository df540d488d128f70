/* SPDX-License-Identifier: Apache-2.0 */
/* The table of messages with a time to live, compared with a plain array under random changes. test_machine.c tests its
 * captures. */
#include "check.h"

#include "expiries.h"
#include "thebes/stream.h"

enum { SEQS = 6000 };

static void same_as_an_array(void **state)
{
	static int64_t at[SEQS + 1]; /* by sequence; 0: none */
	static struct expiry due[SEQS];
	struct expiries x = { 0 };
	struct prng r;
	uint64_t live = 0;
	(void)state;
	prng_init(&r, 3);
	for (uint64_t seq = 1; seq <= SEQS; seq++) {
		if (prng_below(&r, 10) < 7) {
			at[seq] = prng_below(&r, 20) ? 1 + (int64_t)prng_below(&r, 1000) : EXPIRY_NEVER;
			expiries_add(&x, &(struct expiry) { .seq = seq, .at_ns = at[seq] });
			live++;
		}
		for (uint64_t n = prng_below(&r, 3); n; n--) {
			uint64_t gone = 1 + prng_below(&r, seq);
			expiries_remove(&x, gone);
			live -= at[gone] != 0;
			at[gone] = 0;
		}
		if (prng_below(&r, 500) == 0) {
			uint64_t below = prng_below(&r, seq);
			expiries_remove_below(&x, below);
			for (uint64_t i = 1; i < below; i++) {
				live -= at[i] != 0;
				at[i] = 0;
			}
		}
		assert_int_equal(x.count, live);
		if (seq % 100) continue;
		int64_t now = (int64_t)prng_below(&r, 1100), next = EXPIRY_NEVER;
		size_t n = expiries_due(&x, now, due, SEQS), i = 0;
		for (uint64_t s = 1; s <= seq; s++) {
			assert_int_equal(expiries_has_exempt(&x, s), at[s] == EXPIRY_NEVER);
			if (at[s] && at[s] < next) next = at[s];
			if (at[s] && at[s] <= now) assert_int_equal(due[i++].seq, s);
		}
		assert_int_equal(n, i);
		assert_true(x.next_at_ns <= next);
		if (n) assert_int_equal(x.next_at_ns, next);
	}
	expiries_clear(&x);
	assert_int_equal(expiries_due(&x, EXPIRY_NEVER, due, SEQS), 0);
	expiries_deinit(&x);
}

static void times_to_live(void **state)
{
	static const struct {
		const char *text;
		int64_t seconds; /* 0: invalid */
	} cases[] = { { "1", 1 }, { "1s", 1 }, { "1m30s", 90 }, { "1.9s", 1 }, { "never", -1 }, { "Never", -1 },
		{ "0", 0 }, { "", 0 }, { "-5", 0 }, { "999ms", 0 }, { "1d", 86400 }, { "99999999999999999999", 0 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		int64_t seconds;
		assert_int_equal(ttl_parse(slice_of_str(cases[i].text), &seconds), cases[i].seconds != 0);
		if (cases[i].seconds) assert_int_equal(seconds, cases[i].seconds);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(same_as_an_array), cmocka_unit_test(times_to_live) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
