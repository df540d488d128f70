/* SPDX-License-Identifier: Apache-2.0 */
/* A block of a duplicate window, and its two formats in the state store. */
#include "check.h"

#include "dedup/dedup_block.h"

struct entry {
	uint64_t seq;
	int64_t time_ns;
};

/* An entry is never forgotten early, and at most a tick late. */
static void assert_entries(const struct dedup_block *b, const struct entry *entries, uint32_t count)
{
	assert_int_equal(b->count, count);
	for (uint32_t i = 0; i < count; i++) {
		assert_int_equal(fingerprint_get(dedup_block_fingerprint(b, i)).low, entries[i].seq);
		assert_int_equal(dedup_block_seq(b, i), entries[i].seq);
		assert_false(dedup_block_is_older(b, i, entries[i].time_ns));
		assert_true(dedup_block_is_older(b, i, entries[i].time_ns + DEDUP_TICK_NS));
	}
}

static void assert_value_has_entries(struct slice value, const struct entry *entries, uint32_t count)
{
	struct dedup_block b = { 0 };
	assert_int_equal(dedup_block_decode(&b, value), OK);
	assert_entries(&b, entries, count);
	dedup_block_deinit(&b);
}

/* Writes the applied entries as format levels 2 and 3 stored them. */
static struct slice encode_level2(const struct dedup_block *b, uint8_t out[DEDUP_VALUE_BYTES_MAX])
{
	uint8_t *entry = out + 24;
	le64_put(out, b->first_seq);
	le64_put(out + 8, (uint64_t)b->first_time_ns);
	le64_put(out + 16, (uint64_t)b->first_time_ns + (uint64_t)b->ticks_max * DEDUP_TICK_NS);
	for (uint32_t i = 0; i < b->applied; i++, entry += FINGERPRINT_BYTES + 8) {
		const uint64_t us = dedup_block_ticks(b, i) * DEDUP_TICK_NS / NS_PER_US;
		memcpy(entry, dedup_block_fingerprint(b, i), FINGERPRINT_BYTES);
		le64_put(entry + FINGERPRINT_BYTES, us << 24 | (dedup_block_seq(b, i) - b->first_seq));
	}
	return slice_of(out, (size_t)(entry - out));
}

static void entries_survive_appends_removals_and_both_formats(void **state)
{
	struct entry entries[DEDUP_BLOCK_ENTRIES];
	uint8_t value[DEDUP_VALUE_BYTES_MAX];
	(void)state;
	for (unsigned seed = 0; seed < 60; seed++) {
		struct prng random;
		struct entry next = { 77, 123456789 };
		struct dedup_block b = { .first_seq = next.seq, .first_time_ns = next.time_ns };
		prng_init(&random, seed);
		while (dedup_block_can_take(&b, next.seq, next.time_ns)) {
			entries[b.count] = next;
			dedup_block_append(&b, (struct fingerprint) { next.seq, 1 }, next.seq, next.time_ns);
			if (b.applied == 0 || prng_chance(&random, 1, 50)) b.applied = b.count;
			while (b.count > b.applied && prng_chance(&random, 1, 4)) dedup_block_remove_last(&b);
			next = entries[b.count - 1];
			next.seq +=
				1 + (prng_chance(&random, seed % 3, 2 + seed % 7) ? prng_below(&random, 1u << seed % 20)
										  : 0);
			next.time_ns += (int64_t)prng_below(&random, (uint64_t)1 << seed % 48);
		}
		assert_entries(&b, entries, b.count);
		assert_value_has_entries(dedup_block_encode(&b, value), entries, b.applied);
		assert_value_has_entries(encode_level2(&b, value), entries, b.applied);
		dedup_block_deinit(&b);
	}
}

static void busy_block_fits_into_four_pages(void **state)
{
	enum { PAGE_BYTES = 4096, PAGE_HEAD_AND_CRC_BYTES = 20, MESSAGES_PER_S = 25000 };
	struct dedup_block b = { .first_seq = 1 };
	uint8_t value[DEDUP_VALUE_BYTES_MAX];
	(void)state;
	for (; b.count < DEDUP_BLOCK_ENTRIES; b.applied++)
		dedup_block_append(
			&b, (struct fingerprint) { 0 }, 1 + b.count, (int64_t)SECONDS(b.count) / MESSAGES_PER_S);
	assert_in_range(dedup_block_encode(&b, value).n, 3 * PAGE_BYTES, 4 * PAGE_BYTES - PAGE_HEAD_AND_CRC_BYTES);
	dedup_block_deinit(&b);
}

/* A backup may have one message from a wrong clock. */
static void times_may_fall(void **state)
{
	const int64_t second = (int64_t)SECONDS(1), late = 86400 * second;
	const struct entry entries[] = { { 1, second }, { 2, late }, { 3, 2 * second }, { 4, 3 * second } };
	struct dedup_block b = { .first_seq = 1, .first_time_ns = second };
	uint8_t value[DEDUP_VALUE_BYTES_MAX];
	(void)state;
	for (const struct entry *e = entries; b.applied < COUNT_OF(entries); e++, b.applied++)
		dedup_block_append(&b, (struct fingerprint) { e->seq, 1 }, e->seq, e->time_ns);
	for (unsigned is_old = 0; is_old <= 1; is_old++) {
		struct dedup_block again = { 0 };
		const struct slice stored = is_old ? encode_level2(&b, value) : dedup_block_encode(&b, value);
		assert_int_equal(dedup_block_decode(&again, stored), OK);
		assert_entries(&again, entries, COUNT_OF(entries));
		assert_false(dedup_block_has_ended(&again, late));
		assert_true(dedup_block_has_ended(&again, late + DEDUP_TICK_NS));
		dedup_block_deinit(&again);
	}
	dedup_block_deinit(&b);
}

static struct slice value_of_words(uint8_t *out, const uint64_t *words, size_t count)
{
	for (size_t i = 0; i < count; i++) le64_put(out + 8 * i, words[i]);
	return slice_of(out, 8 * count);
}

/* As docs/reference/formats.md#duplicate-windows describes them. */
static const struct entry three[] = { { 10, 500 }, { 11, 500 }, { 20, 500 + 2 * DEDUP_TICK_NS } };
static const uint64_t level2_words[] = { 10, 500, 500 + 2 * DEDUP_TICK_NS, 10, 7, 0, 11, 7, 1, 20, 7,
	(uint64_t)2048 << 24 | 10 };
static const uint64_t level4_words[] = { 0, 10, 500, 3, 10, 7, 11, 7, 20, 7, 0, (uint64_t)2 << 34 | 10 << 10 | 2 };
enum { WORDS = COUNT_OF(level4_words) };

static void formats_are_as_documented(void **state)
{
	uint8_t level2[8 * WORDS], level4[8 * WORDS], written[DEDUP_VALUE_BYTES_MAX];
	struct slice values[] = { value_of_words(level2, level2_words, WORDS),
		value_of_words(level4, level4_words, WORDS) };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(values); i++) {
		struct dedup_block b = { 0 };
		assert_int_equal(dedup_block_decode(&b, values[i]), OK);
		assert_entries(&b, three, COUNT_OF(three));
		assert_true(slice_eq(encode_level2(&b, written), values[0]));
		assert_true(slice_eq(dedup_block_encode(&b, written), values[1]));
		dedup_block_deinit(&b);
	}
}

static void assert_refused(struct slice value)
{
	struct dedup_block b = { 0 };
	assert_int_equal(dedup_block_decode(&b, value), ERR_CORRUPT);
	dedup_block_deinit(&b);
}

static void malformed_values_are_refused(void **state)
{
	static const uint8_t level2[24 * (DEDUP_BLOCK_ENTRIES_MAX + 2)] = { 1 };
	static const size_t sizes[] = { 0, 23, 24, 47, 49, sizeof level2 };
	static const struct {
		size_t at;
		uint64_t word;
	} changes[] = { { 3, 0 }, { 3, 1 }, { 3, 4 }, { 3, (uint64_t)1 << 60 | 3 }, { 10, 1 << 10 | 1 }, { 11, 0 },
		{ 11, 3 << 10 | 3 }, { 1, 0 } };
	uint8_t value[8 * WORDS];
	(void)state;
	for (size_t i = 0; i < COUNT_OF(sizes); i++) assert_refused(slice_of(level2, sizes[i]));
	for (size_t n = 0; n < sizeof value; n++)
		if (n != sizeof value - 8) assert_refused(slice_first(value_of_words(value, level4_words, WORDS), n));
	for (size_t i = 0; i < COUNT_OF(changes); i++) {
		(void)value_of_words(value, level4_words, WORDS);
		le64_put(value + 8 * changes[i].at, changes[i].word);
		assert_refused(slice_of(value, sizeof value));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(entries_survive_appends_removals_and_both_formats),
		cmocka_unit_test(busy_block_fits_into_four_pages),
		cmocka_unit_test(times_may_fall),
		cmocka_unit_test(formats_are_as_documented),
		cmocka_unit_test(malformed_values_are_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
