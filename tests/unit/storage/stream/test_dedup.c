/* SPDX-License-Identifier: Apache-2.0 */
/* Fingerprints, and the duplicate window against a plain array. */
#include "check.h"

#include "machine.h"

#define TICKS(n) ((uint64_t)(n)*DEDUP_TICK_NS) /* a window keeps such times exactly */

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

static void ghash_by_definition(const uint8_t key[16], struct slice data, uint8_t sum[16])
{
	memset(sum, 0, 16);
	for (size_t i = 0; i < data.n; i++) {
		sum[i % 16] ^= data.p[i];
		if (i % 16 == 15 || i == data.n - 1) field_multiply(sum, key);
	}
	for (unsigned i = 0; i < 8; i++) sum[7 - i] ^= (uint8_t)((uint64_t)data.n * 8 >> 8 * i);
	field_multiply(sum, key);
}

/* Stores contain fingerprints, so no version of Thebes or OpenSSL and no processor may change them. */
static void fingerprints_are_sha256_and_ghash(void **state)
{
	struct payload_hasher hasher = { 0 };
	uint8_t key[16], expected[16];
	(void)state;
	assert_fingerprint(
		fingerprint_of_id(SLICE("abc")), "\xba\x78\x16\xbf\x8f\x01\xcf\xea\x41\x41\x40\xde\x5d\xae\x22\x23");
	for (size_t n = 0; n <= 70000; n += n < 1100 ? 1 : n) {
		uint8_t *payload = mem_alloc(n);
		for (size_t i = 0; i < n; i++) payload[i] = (uint8_t)(print_of(i / 8 + n).low >> i % 8 * 8);
		fingerprint_put(key, print_of(n));
		ghash_by_definition(key, slice_of(payload, n), expected);
		payload_hasher_set_key(&hasher, print_of(n));
		assert_fingerprint(fingerprint_of_payload(&hasher, slice_of(payload, n)), (const char *)expected);
		mem_free(payload);
	}
	payload_hasher_deinit(&hasher);
}

static uint64_t table_slots(const struct dedup *d)
{
	return ((uint64_t)d->table.current.count + d->table.old.count) * DEDUP_BUCKET_SLOTS;
}

/* The window grows, holds its size and shrinks; sequences and times jump beyond what a block can store. */
static void window_agrees_with_an_array(void **state)
{
	enum { KEYS = 30000, STEPS = 120000 };
	const int64_t window_ns = (int64_t)TICKS(10000);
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
		now_ns += (int64_t)TICKS(step < STEPS * 3 / 4 ? prng_below(&random, 2) : 100);
		if (step == STEPS / 4) now_ns += (int64_t)TICKS(1u << 31);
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
	assert_in_range(table_slots(&d), d.count, 12 * d.count);
	dedup_expire(&d, INT64_MAX, SIZE_MAX);
	assert_int_equal(d.count + table_slots(&d), 0);
	dedup_deinit(&d);
	mem_free(newest);
}

/* Its table has several parts, and its blocks lie in slabs. The numbers of its entries pass 2^32. In the end one message
 * arrives where there were ten, then a hundred, and the table shrinks. */
static void large_window_finds_all_its_entries_while_it_moves(void **state)
{
	enum { WINDOW = 300 * 1000, FAST = 4 * WINDOW, SLOW = FAST + WINDOW / 10, STEPS = SLOW + WINDOW / 50 };
	int64_t *time_ns = mem_zalloc((STEPS + 1) * sizeof *time_ns);
	struct dedup d;
	uint64_t slots_max = 0, steps_with_two_tables = 0;
	(void)state;
	dedup_init(&d, 'p', 3);
	d.base = (UINT32_MAX - 2 * WINDOW) >> DEDUP_INDEX_BITS;
	for (uint64_t seq = 1; seq <= STEPS; seq++) {
		time_ns[seq] = time_ns[seq - 1] + (int64_t)TICKS(seq <= FAST ? 1 : seq <= SLOW ? 10 : 100);
		int64_t since_ns = time_ns[seq] - (int64_t)TICKS(WINDOW);
		uint64_t earlier = seq - seq * 7919 % 1000003 % u64_min(seq, seq <= FAST ? 2 * WINDOW : WINDOW / 20);
		struct fingerprint f[] = { { seq, seq }, { earlier, earlier } };
		dedup_index_prefetch(&d, f, COUNT_OF(f));
		assert_int_equal(dedup_find(&d, f[0], since_ns), 0);
		dedup_add(&d, f[0], seq, time_ns[seq]);
		dedup_expire(&d, since_ns, 1);
		assert_int_equal(dedup_find(&d, f[1], since_ns), time_ns[earlier] >= since_ns ? earlier : 0);
		slots_max = u64_max(slots_max, table_slots(&d));
		steps_with_two_tables += d.table.old.count > 0;
		if (seq == FAST) assert_non_null(d.blocks[d.at].slab);
	}
	assert_in_range(slots_max, WINDOW, 6 * WINDOW);
	assert_in_range(steps_with_two_tables, 1000, STEPS / 2);
	assert_in_range(table_slots(&d), d.count, WINDOW / 3);
	dedup_deinit(&d);
	mem_free(time_ns);
}

/* Dead letters that are resent to their station can all have one payload. */
static void repeated_fingerprint_takes_one_slot(void **state)
{
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 1);
	for (uint64_t seq = 1; seq <= 50000; seq++) dedup_add(&d, print_of(7), seq, 10);
	assert_int_equal(d.table.used, 1);
	dedup_index_build(&d);
	assert_int_equal(d.table.used, 1);
	assert_int_equal(dedup_find(&d, print_of(7), 0), 50000);
	dedup_deinit(&d);
}

/* A publisher retries one message while the disk is full. */
static void refused_fingerprint_takes_one_slot_however_often_it_returns(void **state)
{
	enum { STORED = 50000 };
	struct dedup d;
	(void)state;
	dedup_init(&d, 'i', 1);
	for (uint64_t seq = 1; seq <= STORED; seq++) dedup_add(&d, print_of(seq), seq, 10);
	dedup_index_build(&d);
	for (unsigned retry = 0; retry < 20000; retry++) {
		assert_int_equal(dedup_find(&d, print_of(0), 0), 0);
		dedup_inflight_add(&d, print_of(0), STORED + 1, 10);
		assert_int_equal(dedup_find(&d, print_of(0), 0), STORED + 1);
		dedup_inflight_take_back(&d, STORED);
		assert_int_equal(d.table.used, STORED + 1);
	}
	dedup_deinit(&d);
}

/* A full disk refuses batches that end in other blocks and slabs than they began in. */
static void large_window_takes_back_across_blocks_and_slabs(void **state)
{
	enum { STORED = 420 * 1000, STEP = 700, REFUSED = 2500 };
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 1);
	for (uint64_t seq = 1; seq <= STORED; seq++) {
		dedup_add(&d, (struct fingerprint) { seq, 1 }, seq, 10);
		if (seq % STEP || seq < STORED / 2) continue;
		for (uint64_t i = 1; i <= REFUSED; i++)
			dedup_inflight_add(&d, (struct fingerprint) { i, 2 }, seq + i, 10);
		assert_int_equal(dedup_find(&d, (struct fingerprint) { REFUSED, 2 }, 0), seq + REFUSED);
		dedup_inflight_take_back(&d, seq);
		assert_int_equal(dedup_find(&d, (struct fingerprint) { 1, 2 }, 0), 0);
		assert_int_equal(d.count, seq);
	}
	assert_non_null(dedup_block_at(&d, dedup_newest_block(&d))->slab);
	for (uint64_t seq = 1; seq <= STORED; seq++)
		assert_int_equal(dedup_find(&d, (struct fingerprint) { seq, 1 }, 0), seq);
	dedup_deinit(&d);
}

/* These have the same bits in the bloom filter and the same slot. */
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

static void blocks_are_restored_only_in_order(void **state)
{
	static const uint8_t value[48] = { 1 };
	struct dedup d;
	(void)state;
	dedup_init(&d, 'p', 1);
	assert_int_equal(dedup_restore(&d, UINT64_MAX, slice_of(value, sizeof value)), ERR_CORRUPT);
	assert_int_equal(dedup_restore(&d, 4, slice_of(value, sizeof value - 1)), ERR_CORRUPT);
	assert_int_equal(dedup_restore(&d, 5, slice_of(value, sizeof value)), OK);
	assert_int_equal(dedup_restore(&d, 7, slice_of(value, sizeof value)), ERR_CORRUPT);
	assert_int_equal(d.count, 1);
	dedup_deinit(&d);
}

/* Restores a capture of the window, which must have the applied messages from `oldest` on and none in flight. */
static void assert_capture_has_applied(
	struct dedup *d, const uint64_t *keys, uint64_t oldest, uint64_t applied, uint64_t last)
{
	struct state_batch batch = { 0 };
	struct slice key, value;
	struct dedup again;
	bool is_put;
	dedup_init(&again, 'p', 6);
	dedup_mark_all(d);
	(void)dirty_set_begin_capture(&d->dirty);
	for (uint64_t number; dirty_set_next(&d->dirty, &number);) dedup_write(d, number, &batch);
	dirty_set_captured(&d->dirty);
	for (struct slice ops = buf_slice(&batch.ops); state_batch_next(&ops, &is_put, &key, &value) == OK;)
		if (is_put) assert_int_equal(dedup_restore(&again, again.block_count, value), OK);
	dedup_index_build(&again);
	assert_int_equal(again.count, d->count - (last - applied));
	for (uint64_t seq = oldest; seq <= last; seq++) {
		uint64_t found = dedup_find(&again, print_of(keys[seq]), 0);
		assert_in_range(found, seq <= applied ? seq : 0, applied);
		assert_true(found == 0 || keys[found] == keys[seq]);
	}
	dedup_deinit(&again);
	state_batch_deinit(&batch);
}

/* Messages are proposed, applied, refused, or replaced by those of another leader; fingerprints repeat, and expire. */
static void messages_in_flight_agree_with_a_search_of_the_log(void **state)
{
	enum { KEYS = 3000, STEPS = 40000, WINDOW = 2500 };
	uint64_t *keys = mem_alloc((STEPS + 1) * sizeof *keys), applied = 0, last = 0, found_in_flight = 0;
	uint64_t in_flight_max = 0;
	struct dedup d;
	struct prng random;
	(void)state;
	prng_init(&random, 2);
	dedup_init(&d, 'p', 5);
	for (unsigned step = 0; step < STEPS; step++) {
		uint64_t key = prng_below(&random, KEYS), oldest = applied - u64_min(applied, WINDOW), newest = last;
		while (newest > oldest && keys[newest] != key) newest--;
		assert_int_equal(
			dedup_find(&d, print_of(key), (int64_t)TICKS(oldest + 1)), newest > oldest ? newest : 0);
		found_in_flight += newest > applied;
		if (prng_chance(&random, 1, 2000)) {
			last = applied + prng_below(&random, last - applied + 1);
			dedup_inflight_take_back(&d, last);
		} else if (prng_chance(&random, 1, 4000)) {
			last = ++applied;
			keys[last] = KEYS + step;
			dedup_add(&d, print_of(keys[last]), last, (int64_t)TICKS(last));
		} else {
			keys[++last] = key;
			dedup_inflight_add(&d, print_of(key), last, (int64_t)TICKS(last));
			in_flight_max = u64_max(in_flight_max, last - applied);
		}
		for (uint64_t n = prng_chance(&random, 1, 100) ? 100 : 0; n && applied < last; n--) {
			applied++;
			dedup_add(&d, print_of(keys[applied]), applied, (int64_t)TICKS(applied));
			dedup_expire(&d, (int64_t)TICKS(applied - u64_min(applied, WINDOW)), 1);
		}
		assert_int_equal(d.inflight.count, last - applied);
		if (step % 1000 == 999)
			assert_capture_has_applied(&d, keys, applied - u64_min(applied, WINDOW) + 1, applied, last);
	}
	assert_in_range(d.inflight.cap, in_flight_max, 2 * in_flight_max);
	assert_in_range(found_in_flight, STEPS / 100, STEPS);
	dedup_deinit(&d);
	mem_free(keys);
}

/* One entry a second, of which those of an early hour have times that are a year ahead. */
static void blocks_that_are_ahead_hold_back_no_later_ones(void **state)
{
	const int64_t second_ns = (int64_t)SECONDS(1), window_ns = 120 * second_ns, year_ns = 31536000 * second_ns;
	struct dedup d;
	(void)state;
	dedup_init(&d, 'i', 1);
	for (uint64_t seq = 1; seq <= 20000; seq++) {
		const struct fingerprint f = { seq, seq };
		int64_t now_ns = year_ns + (int64_t)seq * second_ns + (seq > 100 && seq <= 3700 ? year_ns : 0);
		dedup_add(&d, f, seq, now_ns);
		dedup_advance(&d, now_ns, window_ns, 1);
		assert_int_equal(dedup_find(&d, f, now_ns - window_ns), seq);
		assert_true(d.block_count <= 3);
	}
	dedup_deinit(&d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(blocks_that_are_ahead_hold_back_no_later_ones),
		cmocka_unit_test(fingerprints_are_sha256_and_ghash),
		cmocka_unit_test(window_agrees_with_an_array),
		cmocka_unit_test(large_window_finds_all_its_entries_while_it_moves),
		cmocka_unit_test(repeated_fingerprint_takes_one_slot),
		cmocka_unit_test(refused_fingerprint_takes_one_slot_however_often_it_returns),
		cmocka_unit_test(large_window_takes_back_across_blocks_and_slabs),
		cmocka_unit_test(false_positive_of_the_filter_is_no_duplicate),
		cmocka_unit_test(lost_messages_are_forgotten),
		cmocka_unit_test(blocks_are_restored_only_in_order),
		cmocka_unit_test(messages_in_flight_agree_with_a_search_of_the_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
