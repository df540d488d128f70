/* SPDX-License-Identifier: Apache-2.0 */
/* The table of job ids: compared with a plain array under random changes, through captures, and its memory. */
#include "check.h"

#include <malloc.h>

#include "job_table.h"

enum { JOBS = 20000, IDS = 3000, BYTES_PER_ID_MAX = 64 };
#define HIGH_SEQ (UINT64_MAX - ((uint64_t)1 << 40))

static struct fingerprint id_of(uint64_t number) { return fingerprint_of_id(slice_of(&number, sizeof number)); }

static void expect_same_as(const struct job_table *t, const uint64_t *ids, uint64_t count, uint64_t step)
{
	static uint64_t newest[IDS + 1], previous[IDS + 1];
	const struct job_entry *e = job_table_next(t, 0);
	memset(newest, 0, sizeof newest);
	memset(previous, 0, sizeof previous);
	for (uint64_t i = 0; i < count; i++) {
		const uint64_t seq = HIGH_SEQ + i * step;
		assert_int_equal(job_table_get(t, seq) != NULL, ids[i] != 0);
		if (ids[i] == 0) continue;
		assert_true(e && e->seq == seq && fingerprint_eq(e->id, id_of(ids[i])));
		e = job_table_next(t, seq + 1);
		previous[ids[i]] = newest[ids[i]];
		newest[ids[i]] = seq;
	}
	assert_null(e);

	for (uint64_t id = 1; id <= IDS; id++) {
		const struct reused_id *reused = job_table_reused(t, id_of(id));
		assert_int_equal(job_table_newest(t, id_of(id)), newest[id]);
		assert_int_equal(reused ? reused_id_previous_seq(reused) : 0, previous[id]);
	}
}

static void restore_from(struct job_table *copy, struct job_table *t)
{
	uint64_t number;
	job_table_mark_all(t);
	(void)dirty_set_begin_capture(&t->dirty);
	while (dirty_set_next(&t->dirty, &number)) {
		struct state_batch batch = { 0 };
		struct slice ops, key, value;
		bool is_put;
		job_table_write(t, number, &batch);
		ops = buf_slice(&batch.ops);
		assert_int_equal(state_batch_next(&ops, &is_put, &key, &value), OK);
		if (is_put) assert_int_equal(job_table_restore(copy, number, value), OK);
		state_batch_deinit(&batch);
	}
	dirty_set_captured(&t->dirty);
}

static void same_as_an_array(void **state)
{
	static uint64_t ids[JOBS]; /* 0: none */
	static const uint64_t steps[] = { 1, 77, 100000 };
	struct prng r;
	(void)state;
	prng_init(&r, 5);
	for (size_t k = 0; k < COUNT_OF(steps); k++) {
		struct job_table t, copy;
		job_table_init(&t, k);
		for (uint64_t i = 0; i < JOBS; i++) {
			ids[i] = 1 + prng_below(&r, IDS);
			job_table_add(&t, HIGH_SEQ + i * steps[k], id_of(ids[i]));
			for (uint64_t n = prng_below(&r, i / 5000 % 2 ? 12 : 2); n; n--) {
				const uint64_t gone = prng_below(&r, i + 1);
				job_table_remove(&t, HIGH_SEQ + gone * steps[k]);
				ids[gone] = 0;
			}
			if (i % 2000 == 0) expect_same_as(&t, ids, i + 1, steps[k]);
		}

		job_table_init(&copy, 99);
		restore_from(&copy, &t);
		expect_same_as(&copy, ids, JOBS, steps[k]);
		assert_int_equal(copy.hash, t.hash);
		for (uint64_t i = 0; i < JOBS; i++) job_table_remove(&t, HIGH_SEQ + i * steps[k]);
		assert_true(t.count == 0 && t.hash == 0 && t.pages.count == 0 && t.reused.count == 0 && !t.shards);
		job_table_deinit(&t);
		job_table_deinit(&copy);
	}
}

static void damaged_blocks_are_refused(void **state)
{
	uint8_t value[34] = { [0] = 5, [17] = 5 };
	struct job_table t;
	(void)state;
	job_table_init(&t, 1);
	assert_int_equal(job_table_restore(&t, 1, slice_of(value, 0)), ERR_CORRUPT);
	assert_int_equal(job_table_restore(&t, 1, slice_of(value, 18)), ERR_CORRUPT);
	assert_int_equal(job_table_restore(&t, UINT64_MAX, slice_of(value, 17)), ERR_CORRUPT);
	assert_int_equal(job_table_restore(&t, 0, slice_of(value + 1, 17)), ERR_CORRUPT); /* sequence 0 */
	assert_int_equal(job_table_restore(&t, 2, slice_of(value, 34)), ERR_CORRUPT);     /* one sequence twice */
	assert_int_equal(job_table_restore(&t, 1, slice_of(value, 17)), ERR_CORRUPT);     /* out of order */
	job_table_deinit(&t);
}

static size_t heap_bytes(void)
{
	const struct mallinfo2 heap = mallinfo2();
	return heap.uordblks + heap.hblkhd;
}

/* Sanitizers have a heap of their own, so this measures nothing under them. */
static void expect_small(struct job_table *t, size_t before_bytes, size_t *worst_bytes)
{
	dirty_set_deinit(&t->dirty); /* as after a checkpoint */
	t->dirty = (struct dirty_set) { 0 };
	*worst_bytes = size_max(*worst_bytes, (heap_bytes() - size_min(heap_bytes(), before_bytes)) / t->count);
	assert_true(*worst_bytes <= BYTES_PER_ID_MAX);
}

static void an_id_takes_at_most_64_bytes_also_as_a_rare_survivor(void **state)
{
	enum { COUNT = 400000, STEP = 1000, STRIDE = 7919, SAMPLE_EVERY = 5000 };
	const size_t before_bytes = heap_bytes();
	size_t growing_bytes = 0, shrinking_bytes = 0;
	struct job_table t;
	(void)state;
	job_table_init(&t, 1);
	for (uint64_t i = 0; i < COUNT; i++) {
		job_table_add(&t, HIGH_SEQ + i * STEP, id_of(i));
		if (t.count % SAMPLE_EVERY == 0) expect_small(&t, before_bytes, &growing_bytes);
	}
	for (uint64_t i = 0; t.count > (size_t)4 * SAMPLE_EVERY; i++) {
		job_table_remove(&t, HIGH_SEQ + i * STRIDE % COUNT * STEP);
		if (t.count % SAMPLE_EVERY == 0) expect_small(&t, before_bytes, &shrinking_bytes);
	}
	print_message(
		"bytes for an id, at most: %zu while growing, %zu while shrinking\n", growing_bytes, shrinking_bytes);
	job_table_deinit(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(same_as_an_array),
		cmocka_unit_test(damaged_blocks_are_refused),
		cmocka_unit_test(an_id_takes_at_most_64_bytes_also_as_a_rare_survivor) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
