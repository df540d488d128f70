/* SPDX-License-Identifier: Apache-2.0 */
/* Compares the index with an array of all sequences, under random stores, skips, removals, drops of whole blocks and
 * clears, with captures and restores in between. */
#include "check.h"

#include "seq_index.h"

enum { SEQS = 12000, SUBJECTS = 400 };

struct model {
	uint64_t random, last;
	bool live[SEQS + 1];
	uint32_t subject[SEQS + 1];
	uint64_t bytes[SEQS + 1];
};

static uint64_t below(struct model *m, uint64_t bound)
{
	m->random ^= m->random << 13;
	m->random ^= m->random >> 7;
	m->random ^= m->random << 17;
	return m->random % bound;
}

static uint64_t model_next(const struct model *m, uint64_t from, uint32_t subject)
{
	for (uint64_t seq = from; seq <= m->last; seq++)
		if (m->live[seq] && (subject == UINT32_MAX || m->subject[seq] == subject)) return seq;
	return 0;
}

static bool is_subject(void *arg, uint32_t id) { return id == *(const uint32_t *)arg; }

static void check_slots(const struct model *m, const struct seq_block *k, uint32_t subject)
{
	const struct seq_block_subject *found = seq_block_find(k, subject, &(uint64_t) { 0 });
	const uint64_t start = k->number << SEQ_BLOCK_SHIFT;
	assert_non_null(found);
	assert_true(model_next(m, start, subject) >= start + found->first);
	const uint64_t behind = model_next(m, start + found->last + 1, subject);
	assert_true(behind == 0 || behind >= start + SEQ_BLOCK_SEQS);
	if (!found->is_exact) return;
	assert_int_equal(model_next(m, start, subject), start + found->first);
	assert_int_equal(model_next(m, start + found->last, subject), start + found->last);
}

/* The number of live messages in any range is exact, and so are the bytes of whole blocks. */
static void check_range(struct model *m, const struct seq_index *ix, uint64_t before, uint64_t last)
{
	uint64_t live = 0, bytes = 0, size;
	for (uint64_t seq = before + 1; seq <= last && seq <= m->last; seq++) {
		live += m->live[seq];
		if (m->live[seq]) bytes += m->bytes[seq];
	}
	assert_int_equal(seq_index_live_in(ix, before, last, &size), live);
	assert_int_equal(size == 0, live == 0);
	if (before == 0 && last >= m->last) assert_int_equal(size, bytes);
}

static void check_same(struct model *m, const struct seq_index *ix)
{
	uint64_t live = 0, bytes = 0, first = 0;
	for (uint64_t seq = 1; seq <= m->last; seq++) {
		assert_int_equal(seq_index_is_live(ix, seq), m->live[seq]);
		if (!m->live[seq]) continue;
		if (!first) first = seq;
		live++;
		bytes += m->bytes[seq];
	}
	assert_int_equal(ix->live, live);
	assert_int_equal(ix->bytes, bytes);
	assert_int_equal(ix->last_seq, m->last);
	if (m->last) assert_int_equal(ix->first_seq, first ? first : m->last + 1);
	assert_int_equal(seq_index_deleted_count(ix), live ? m->last - first + 1 - live : 0);
	assert_false(seq_index_is_live(ix, 0));
	assert_false(seq_index_is_live(ix, m->last + 1));
	check_range(m, ix, 0, UINT64_MAX);
	for (int i = 0; i < 20; i++) {
		uint64_t from = below(m, m->last + 2);
		check_range(m, ix, from, from + below(m, 3000));
		assert_int_equal(seq_index_next(ix, from, NULL, NULL), model_next(m, from ? from : 1, UINT32_MAX));
		uint32_t subject = (uint32_t)below(m, SUBJECTS);
		uint64_t number = below(m, (m->last >> SEQ_BLOCK_SHIFT) + 2), count = 0;
		for (uint64_t seq = u64_max(number << SEQ_BLOCK_SHIFT, 1); seq <= m->last; seq++)
			count += m->live[seq] && m->subject[seq] == subject;
		assert_int_equal(seq_index_count(ix, number, is_subject, &subject), count);
		/* a candidate may have another subject, but is never behind the next match */
		uint64_t candidate = seq_index_next(ix, from, is_subject, &subject),
			 wanted = model_next(m, from ? from : 1, subject);
		if (wanted) assert_true(candidate && candidate <= wanted);
		if (wanted) check_slots(m, seq_index_block(ix, wanted >> SEQ_BLOCK_SHIFT), subject);
	}
}

/* Encodes and decodes everything, as a capture and a restore do. */
static void reload(struct seq_index *ix, bool with_slots)
{
	struct seq_index again;
	struct buf b = { 0 };
	seq_index_init(&again);
	const struct seq_block *k;
	for (uint64_t n = 0; (k = seq_index_block_from(ix, n)) != NULL; n++) {
		n = k->number;
		buf_clear(&b);
		seq_block_encode(&b, k);
		/* Below format level 10, a subject was stored with its count alone. */
		for (uint32_t i = 0; !with_slots && i < k->subject_count; i++)
			le32_put(b.p + 24 + (size_t)i * 8 + 4, seq_block_subjects(k)[i].count);
		assert_int_equal(seq_index_decode_block(&again, n, buf_slice(&b)), OK);
		assert_int_equal(seq_index_decode_block(&again, n, buf_slice(&b)), ERR_CORRUPT); /* twice */
	}
	seq_index_restore(&again, ix->first_seq, ix->last_seq);
	buf_deinit(&b);
	seq_index_deinit(ix);
	*ix = again;
}

static void dropped(void *arg, uint32_t subject, uint32_t count) { ((uint64_t *)arg)[subject] += count; }

static void drop(struct model *m, struct seq_index *ix, uint64_t number)
{
	uint64_t heard[SUBJECTS] = { 0 }, want[SUBJECTS] = { 0 };
	for (uint64_t seq = 1; seq < number << SEQ_BLOCK_SHIFT && seq <= m->last; seq++) {
		if (m->live[seq]) want[m->subject[seq]]++;
		m->live[seq] = false;
	}
	seq_index_drop_blocks(ix, number, dropped, heard);
	assert_memory_equal(heard, want, sizeof heard);
}

static void step(struct model *m, struct seq_index *ix, unsigned *did)
{
	uint64_t what = below(m, 1000), seq = below(m, m->last + 1);
	if (what < 600) {
		uint64_t next = m->last + 1;
		uint32_t subject = (uint32_t)below(m, below(m, 2) ? SUBJECTS : 20);
		uint64_t bytes = 30 + below(m, 1000);
		uint64_t previous = m->last;
		while (previous && !(m->live[previous] && m->subject[previous] == subject)) previous--;
		seq_index_store_after(ix, next, subject, bytes, previous);
		m->live[next] = true;
		m->subject[next] = subject;
		m->bytes[next] = bytes;
		m->last = next;
	} else if (what < 620) {
		seq_index_skip(ix, ++m->last);
	} else if (what < 980) {
		if (what < 800) seq = ix->first_seq; /* from the front, as limits.c does */
		if (seq == 0 || seq > m->last || !m->live[seq]) return;
		seq_index_remove(ix, seq, m->subject[seq], m->bytes[seq]);
		m->live[seq] = false;
		did[1]++;
	} else if (what < 990) {
		drop(m, ix, (seq >> SEQ_BLOCK_SHIFT));
		did[2]++;
	} else if (what == 990 && below(m, 8) == 0) {
		seq_index_clear(ix);
		memset(m->live, 0, sizeof m->live);
		did[3]++;
	}
}

static void behaves_like_an_array(void **state)
{
	unsigned did[4] = { 0 };
	(void)state;
	for (uint64_t seed = 1; seed <= 12; seed++) {
		struct model *m = NEW(struct model);
		struct seq_index ix;
		m->random = seed * 0x9e3779b97f4a7c15u;
		seq_index_init(&ix);
		for (unsigned n = 0; m->last < SEQS; n++) {
			step(m, &ix, did);
			if (n % 1500 == 0) check_same(m, &ix);
			if (n % 2500 == 0) reload(&ix, seed % 3 != 0);
		}
		check_same(m, &ix);
		seq_index_deinit(&ix);
		mem_free(m);
	}
	assert_true(did[1] > 10000 && did[2] > 100 && did[3] > 5);
}

static void damaged_blocks_are_refused(void **state)
{
	struct seq_index ix, to;
	struct buf b = { 0 };
	(void)state;
	seq_index_init(&ix);
	for (uint64_t seq = 1; seq < 10; seq++) seq_index_store(&ix, seq, (uint32_t)seq % 3, 40);
	seq_index_remove(&ix, 4, 1, 40);
	seq_block_encode(&b, seq_index_block(&ix, 0));
	for (size_t n = 0; n < b.n; n++) {
		seq_index_init(&to);
		assert_int_equal(seq_index_decode_block(&to, 0, slice_of(b.p, n)), ERR_CORRUPT);
		seq_index_deinit(&to);
	}
	static const size_t heads[] = { 0, 4, 16, 20,
		28 }; /* live, assigned, subjects, bitmap, a count: impossible values */
	for (size_t i = 0; i < COUNT_OF(heads); i++) {
		uint32_t was = le32_get(b.p + heads[i]);
		le32_put(b.p + heads[i], 4000);
		seq_index_init(&to);
		assert_int_equal(seq_index_decode_block(&to, 0, buf_slice(&b)), ERR_CORRUPT);
		seq_index_deinit(&to);
		le32_put(b.p + heads[i], was);
	}
	buf_deinit(&b);
	seq_index_deinit(&ix);
}

static void lost_sequences_are_skipped(void **state)
{
	struct seq_index ix;
	(void)state;
	seq_index_init(&ix);
	seq_index_skip_to(&ix, 5000); /* nothing is live: takes no time */
	assert_int_equal(ix.first_seq, 5001);
	assert_int_equal(ix.last_seq, 5000);
	seq_index_store(&ix, 5001, 0, 10);
	seq_index_skip_to(&ix, 9000);
	seq_index_skip_to(&ix, 100); /* not backwards */
	assert_int_equal(ix.last_seq, 9000);
	seq_index_store(&ix, 9001, 1, 20);
	assert_int_equal(ix.live, 2);
	assert_int_equal(ix.bytes, 30);
	assert_int_equal(seq_index_next(&ix, 5002, NULL, NULL), 9001);
	assert_false(seq_index_is_live(&ix, 5000) || seq_index_is_live(&ix, 9000));
	assert_int_equal(seq_index_deleted_count(&ix), 3999);
	seq_index_skip_to(&ix, UINT32_MAX); /* whole blocks at a time */
	seq_index_store(&ix, (uint64_t)UINT32_MAX + 1, 1, 20);
	assert_int_equal(seq_index_next(&ix, 9002, NULL, NULL), (uint64_t)UINT32_MAX + 1);
	assert_int_equal(seq_index_deleted_count(&ix), (uint64_t)UINT32_MAX + 1 - 5001 + 1 - 3);
	seq_index_deinit(&ix);
}

static void gaps_take_no_memory_and_no_time(void **state)
{
	enum { COUNT = 100 };
	const uint64_t gap = ((uint64_t)1 << 50) + 77;
	struct seq_index ix;
	uint64_t bytes;
	(void)state;
	seq_index_init(&ix);
	for (uint64_t i = 1; i <= COUNT; i++) {
		seq_index_skip_to(&ix, i * gap - 1);
		seq_index_store(&ix, i * gap, 1, 10);
	}
	assert_true(ix.cap <= (size_t)4 * COUNT);
	reload(&ix, true);
	for (uint64_t i = 2; i <= COUNT; i++) {
		uint64_t between = (i * gap - gap / 2) >> SEQ_BLOCK_SHIFT;
		assert_int_equal(seq_index_next(&ix, (i - 1) * gap + 1, NULL, NULL), i * gap);
		assert_int_equal(seq_index_live_in(&ix, gap, i * gap, &bytes), i - 1);
		assert_int_equal(seq_index_count(&ix, between, NULL, NULL), COUNT - i + 1);
		assert_null(seq_index_block(&ix, between));
		assert_int_equal(seq_index_block_from(&ix, between)->number, i * gap >> SEQ_BLOCK_SHIFT);
		assert_int_equal(seq_index_block_until(&ix, between)->number, (i - 1) * gap >> SEQ_BLOCK_SHIFT);
	}
	seq_index_remove(&ix, 2 * gap, 1, 10);
	seq_index_remove(&ix, gap, 1, 10);
	assert_int_equal(ix.first_seq, 3 * gap);
	seq_index_deinit(&ix);
}

/* As in a bucket with one old key, and one that is updated all the time. */
static void removed_blocks_behind_an_old_message_take_no_memory(void **state)
{
	(void)state;
	struct seq_index ix;
	seq_index_init(&ix);
	seq_index_store(&ix, 1, 0, 10);
	seq_index_store(&ix, 2, 1, 10);
	for (uint64_t seq = 2; seq < (uint64_t)10000 * SEQ_BLOCK_SEQS; seq += SEQ_BLOCK_SEQS) {
		seq_index_skip_to(&ix, seq + SEQ_BLOCK_SEQS - 1);
		seq_index_store(&ix, seq + SEQ_BLOCK_SEQS, 1, 10);
		seq_index_remove(&ix, seq, 1, 10);
		assert_int_equal(seq_index_next(&ix, 2, NULL, NULL), ix.last_seq);
	}
	assert_true(seq_index_is_live(&ix, 1));
	assert_in_range(ix.cap, 2, 16);
	seq_index_deinit(&ix);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(behaves_like_an_array),
		cmocka_unit_test(damaged_blocks_are_refused),
		cmocka_unit_test(lost_sequences_are_skipped),
		cmocka_unit_test(gaps_take_no_memory_and_no_time),
		cmocka_unit_test(removed_blocks_behind_an_old_message_take_no_memory),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
