/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the set with an array of flags. */
#include "check.h"

#include "state/seq_set.h"

enum { FIRST = 60000, LAST = 400000, SEQS = LAST + 1 };

static uint64_t next(uint64_t *x)
{
	*x ^= *x << 13, *x ^= *x >> 7, *x ^= *x << 17;
	return *x;
}

static void check_equal(const struct seq_set *s, const bool *in, uint64_t *x)
{
	uint64_t n = 0, last = 0;
	for (uint64_t seq = SEQS; seq-- > 0;) {
		n += in[seq];
		if (in[seq]) last = seq;
		if (next(x) % 1000) continue;
		assert_int_equal(seq_set_has(s, seq), in[seq]);
		assert_int_equal(seq_set_count(s, seq), n);
		assert_int_equal(seq_set_next(s, seq), last);
	}
	assert_int_equal(s->count, n);
	assert_int_equal(seq_set_next(s, LAST + 1), 0);
	assert_int_equal(seq_set_next(s, UINT64_MAX), 0);
}

static void again(struct seq_set *s, size_t bytes_max)
{
	struct seq_set back = { 0 };
	struct buf b = { 0 };
	uint64_t first = 0;
	assert_true(seq_set_encode(s, &b, &first, bytes_max));
	assert_int_equal(seq_set_decode(&back, slice_first(buf_slice(&b), b.n - 1)), ERR_CORRUPT);
	seq_set_deinit(&back); /* frees what a failed decode left */
	buf_clear(&b);
	for (uint64_t at = 0; seq_set_encode(s, &b, &at, bytes_max); buf_clear(&b))
		assert_int_equal(seq_set_decode(&back, buf_slice(&b)), OK);
	buf_deinit(&b);
	seq_set_deinit(s);
	*s = back;
}

static uint64_t mask(const void *arg, uint64_t first)
{
	const bool *in = arg;
	uint64_t bits = 0;
	assert_int_equal(first % 64, 0);
	for (uint64_t i = 0; i < 64 && first + i < SEQS; i++) bits |= (uint64_t)in[first + i] << i;
	return bits;
}

static void behaves_like_an_array(void **state)
{
	(void)state;
	bool *in = mem_zalloc(SEQS), *stay = mem_zalloc(SEQS);
	uint64_t x = 88172645463325252u;
	for (unsigned density = 0; density < 3; density++) {
		struct seq_set s = { 0 };
		memset(in, 0, SEQS);
		for (uint64_t n = density == 0 ? 300 : density == 1 ? 30000 : 400000; n > 0; n--) {
			uint64_t seq = FIRST + next(&x) % (density == 1 && n % 2 ? 9000 : LAST - FIRST + 1);
			seq_set_add(&s, seq);
			in[seq] = true;
		}
		check_equal(&s, in, &x);
		for (uint64_t n = 0; n < 100000; n++) {
			uint64_t seq = next(&x) % SEQS;
			seq_set_remove(&s, seq);
			in[seq] = false;
		}
		check_equal(&s, in, &x);
		again(&s, density == 1 ? 1 : 20000);
		check_equal(&s, in, &x);
		for (uint64_t seq = 0; seq < SEQS; seq++) stay[seq] = next(&x) % 3 == 0;
		seq_set_keep(&s, mask, stay);
		for (uint64_t seq = 0; seq < SEQS; seq++) in[seq] &= stay[seq];
		check_equal(&s, in, &x);
		seq_set_trim(&s, 200000);
		assert_int_equal(seq_set_next(&s, 0), seq_set_next(&s, 200000 >> 16 << 16));
		for (uint64_t seq = 0; seq < 200000 >> 16 << 16; seq++) in[seq] = false;
		again(&s, SIZE_MAX);
		check_equal(&s, in, &x);
		seq_set_trim(&s, UINT64_MAX);
		assert_int_equal(s.count, 0);
		seq_set_deinit(&s);
	}
	mem_free(in);
	mem_free(stay);
}

static void empty_set_needs_no_memory(void **state)
{
	(void)state;
	struct seq_set s = { 0 };
	struct buf b = { 0 };
	uint64_t at = 0;
	assert_int_equal(seq_set_next(&s, 1), 0);
	assert_int_equal(seq_set_count(&s, 0), 0);
	assert_false(seq_set_has(&s, 5));
	assert_false(seq_set_encode(&s, &b, &at, SIZE_MAX));
	seq_set_remove(&s, 5);
	seq_set_trim(&s, 5);
	assert_int_equal(seq_set_decode(&s, SLICE_NULL), ERR_CORRUPT);
	seq_set_deinit(&s);
}

/* In any order and far apart, as messages reach max_deliver. */
static void growing_set_accepts_any_sequence(void **state)
{
	static const uint64_t some[] = { 70000, 3, 1000000, 69999, 3, 140000, (uint64_t)1 << 62 };
	(void)state;
	struct seq_set s = { 0 };
	for (size_t i = 0; i < COUNT_OF(some); i++) seq_set_add(&s, some[i]);
	assert_int_equal(s.count, COUNT_OF(some) - 1);
	for (size_t i = 0; i < COUNT_OF(some); i++) assert_true(seq_set_has(&s, some[i]));
	assert_int_equal(seq_set_next(&s, 0), 3);
	assert_int_equal(seq_set_next(&s, 70001), 140000);
	again(&s, 1);
	assert_int_equal(s.count, COUNT_OF(some) - 1);
	seq_set_trim(&s, 1000000);
	seq_set_add(&s, 5);
	assert_int_equal(seq_set_next(&s, 0), 5);
	assert_int_equal(seq_set_count(&s, 6), 2);
	for (uint64_t seq; (seq = seq_set_next(&s, 0)) != 0;) seq_set_remove(&s, seq);
	seq_set_add(&s, (uint64_t)1 << 60);
	assert_int_equal(seq_set_next(&s, 0), (uint64_t)1 << 60);
	assert_int_equal(s.chunks.count, 1);
	seq_set_deinit(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(behaves_like_an_array),
		cmocka_unit_test(empty_set_needs_no_memory),
		cmocka_unit_test(growing_set_accepts_any_sequence),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
