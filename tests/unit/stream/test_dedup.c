/* SPDX-License-Identifier: Apache-2.0 */
/* Fingerprints, and the duplicate window against a plain array. */
#include "check.h"

#include "machine.h"

static struct fingerprint print_of(uint64_t n) { return fingerprint_of_id(slice_of(&n, sizeof n)); }

static void assert_fingerprint(struct fingerprint f, const char *bytes)
{
	assert_true(fingerprint_eq(f, fingerprint_get((const uint8_t *)bytes)));
}

/* Multiplies in GF(2^128), bit by bit, as NIST SP 800-38D §6.3 defines it. */
static void field_multiply(uint8_t x[16], const uint8_t y[16])
{
	uint8_t z[16] = { 0 }, v[16];
	memcpy(v, y, 16);
	for (unsigned bit = 0; bit < 128; bit++) {
		for (unsigned i = 0; i < 16 && x[bit / 8] >> (7 - bit % 8) & 1; i++) z[i] ^= v[i];
		bool carry = v[15] & 1;
		for (unsigned i = 16; i-- > 0;) v[i] = (uint8_t)(v[i] >> 1 | (i ? v[i - 1] << 7 : 0));
		if (carry) v[0] ^= 0xe1;
	}
	memcpy(x, z, 16);
}

/* Stores contain fingerprints, so no version of Thebes or OpenSSL may change them. */
static void fingerprints_are_sha256_and_ghash(void **state)
{
	struct payload_hasher hasher = { 0 };
	uint8_t payload[600], key[16];
	(void)state;
	assert_fingerprint(
		fingerprint_of_id(SLICE("abc")), "\xba\x78\x16\xbf\x8f\x01\xcf\xea\x41\x41\x40\xde\x5d\xae\x22\x23");
	for (size_t i = 0; i < sizeof payload; i++) payload[i] = (uint8_t)print_of(i).low;
	for (size_t n = 1; n <= sizeof payload; n += 1 + n / 40) {
		uint8_t sum[16] = { 0 };
		fingerprint_put(key, print_of(n / 10));
		for (size_t i = 0; i < n; i++) {
			sum[i % 16] ^= payload[i];
			if (i % 16 == 15 || i == n - 1) field_multiply(sum, key);
		}
		sum[6] ^= (uint8_t)(n * 8 >> 8);
		sum[7] ^= (uint8_t)(n * 8);
		field_multiply(sum, key);
		assert_fingerprint(
			fingerprint_of_payload(&hasher, fingerprint_get(key), slice_of(payload, n)), (const char *)sum);
	}
	payload_hasher_deinit(&hasher);
}

/* The window grows, holds its size and shrinks; sequences and times jump beyond what a block can store. */
static void window_agrees_with_an_array(void **state)
{
	enum { KEYS = 30000, STEPS = 120000 };
	const int64_t window_ns = (int64_t)SECONDS(10);
	struct {
		uint64_t seq;
		int64_t time_ns;
	} *newest = mem_zalloc(KEYS * sizeof *newest);
	struct dedup d;
	struct prng random;
	uint64_t seq = 0, found = 0;
	int64_t now_ns = (int64_t)SECONDS(100);
	(void)state;
	prng_init(&random, 1);
	dedup_init(&d, 'i', 7);
	for (unsigned step = 0; step < STEPS; step++) {
		uint64_t key = prng_below(&random, KEYS);
		now_ns += (int64_t)MILLIS(step < STEPS * 3 / 4 ? prng_below(&random, 2) : 100);
		if (step == STEPS / 4) now_ns += (int64_t)SECONDS(20 * 86400);
		seq += prng_chance(&random, 1, 3000) ? 1u << 25 : 1;
		uint64_t expected = newest[key].time_ns >= now_ns - window_ns ? newest[key].seq : 0;
		assert_int_equal(dedup_find(&d, print_of(key), now_ns - window_ns), expected);
		found += expected != 0;
		if (expected && prng_chance(&random, 9, 10)) continue;
		dedup_add(&d, print_of(key), seq, now_ns);
		newest[key].seq = seq;
		newest[key].time_ns = now_ns;
		dedup_expire(&d, now_ns - window_ns, 1);
	}
	assert_in_range(found, STEPS / 10, STEPS);
	assert_in_range(d.count, 100, 100 + DEDUP_BLOCK_ENTRIES);
	assert_in_range(d.generation_count, 1, 3);
	dedup_expire(&d, INT64_MAX, SIZE_MAX);
	assert_int_equal(d.count + d.generation_count, 0);
	dedup_deinit(&d);
	mem_free(newest);
}

/* Such a window has several generations, and its blocks lie in slabs. */
static void large_window_finds_all_its_entries_while_it_moves(void **state)
{
	enum { WINDOW = 150 * 1000, STEPS = 5 * WINDOW };
	struct dedup d;
	size_t generations_max = 0;
	(void)state;
	dedup_init(&d, 'p', 3);
	for (uint64_t seq = 1; seq <= STEPS; seq++) {
		int64_t now_ns = (int64_t)MILLIS(seq), since_ns = now_ns - (int64_t)MILLIS(WINDOW);
		uint64_t earlier = 1 + seq * 7919 % 1000003 % seq;
		struct fingerprint f[] = { { seq, seq }, { earlier, earlier } };
		dedup_index_prefetch_find(&d, f, COUNT_OF(f));
		assert_int_equal(dedup_find(&d, f[0], since_ns), 0);
		dedup_add(&d, f[0], seq, now_ns);
		dedup_expire(&d, since_ns, 1);
		assert_int_equal(dedup_find(&d, f[1], since_ns), earlier + WINDOW >= seq ? earlier : 0);
		generations_max = size_max(generations_max, d.generation_count);
	}
	assert_int_equal(generations_max, 2);
	assert_non_null(d.blocks[d.at].slab);
	dedup_deinit(&d);
}

/* These have the same bits in the bloom filter and the same slot, in every generation. */
static void false_positive_of_the_filter_is_no_duplicate(void **state)
{
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 0);
	uint64_t mixed = 0x9e3779b97f4a7c15u;
	struct fingerprint stored = { 0, 5 }, other = { 1, 5 ^ mixed ^ mixed >> 32 };
	assert_int_equal(fingerprint_hash(stored, 0), fingerprint_hash(other, 0));
	dedup_add(&d, stored, 1, 10);
	assert_int_equal(dedup_find(&d, other, 0), 0);
	assert_int_equal(dedup_find(&d, stored, 0), 1);
	dedup_deinit(&d);
}

static bool is_even(const void *arg, uint64_t seq)
{
	(void)arg;
	return seq % 2 == 0;
}

static void lost_messages_are_forgotten(void **state)
{
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 1);
	for (uint64_t seq = 1; seq <= 3000; seq++) dedup_add(&d, print_of(seq), seq, 10);
	dedup_forget(&d, is_even, NULL);
	for (uint64_t seq = 1; seq <= 3000; seq++)
		assert_int_equal(dedup_find(&d, print_of(seq), 0), seq % 2 ? seq : 0);
	dedup_deinit(&d);
}

static void malformed_blocks_are_refused(void **state)
{
	static const uint8_t zeros[(DEDUP_BLOCK_ENTRIES + 2) * DEDUP_ENTRY_BYTES];
	static const size_t sizes[] = { 0, 23, 24, 47, 49, sizeof zeros };
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 1);
	for (size_t i = 0; i < COUNT_OF(sizes); i++)
		assert_int_equal(dedup_restore(&d, 5, slice_of(zeros, sizes[i])), ERR_CORRUPT);
	assert_int_equal(dedup_restore(&d, UINT64_MAX, slice_of(zeros, 48)), ERR_CORRUPT);
	assert_int_equal(dedup_restore(&d, 5, slice_of(zeros, 48)), OK);
	assert_int_equal(dedup_restore(&d, 7, slice_of(zeros, 48)), ERR_CORRUPT);
	dedup_deinit(&d);
}

static void in_flight_are_those_neither_applied_nor_refused(void **state)
{
	enum { COUNT = 5000, AHEAD = 300 };
	struct dedup_inflight t = { .seed = 1 };
	(void)state;
	for (uint64_t seq = 1; seq <= COUNT; seq++) {
		uint64_t applied = seq - u64_min(seq, AHEAD);
		dedup_inflight_add(&t, print_of(seq), seq, applied);
		assert_int_equal(dedup_inflight_find(&t, print_of(applied + 1), applied), applied + 1);
		assert_int_equal(dedup_inflight_find(&t, print_of(applied), applied), 0);
	}
	assert_in_range(t.cap, AHEAD, 2 * AHEAD);
	dedup_inflight_take_back(&t, COUNT - 10);
	assert_int_equal(dedup_inflight_find(&t, print_of(COUNT - 10), COUNT - AHEAD), COUNT - 10);
	assert_int_equal(dedup_inflight_find(&t, print_of(COUNT - 9), COUNT - AHEAD), 0);
	for (uint64_t seq = COUNT - 9; seq <= COUNT; seq++) /* other messages get the sequences */
		dedup_inflight_add(&t, print_of(COUNT + seq), seq, COUNT - AHEAD);
	for (uint64_t seq = COUNT - AHEAD + 1; seq <= COUNT; seq++) {
		bool is_replaced = seq > COUNT - 10;
		assert_int_equal(dedup_inflight_find(&t, print_of(seq), COUNT - AHEAD), is_replaced ? 0 : seq);
		assert_int_equal(dedup_inflight_find(&t, print_of(COUNT + seq), COUNT - AHEAD), is_replaced ? seq : 0);
	}
	dedup_inflight_clear(&t);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(fingerprints_are_sha256_and_ghash),
		cmocka_unit_test(window_agrees_with_an_array),
		cmocka_unit_test(large_window_finds_all_its_entries_while_it_moves),
		cmocka_unit_test(false_positive_of_the_filter_is_no_duplicate),
		cmocka_unit_test(lost_messages_are_forgotten),
		cmocka_unit_test(malformed_blocks_are_refused),
		cmocka_unit_test(in_flight_are_those_neither_applied_nor_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
