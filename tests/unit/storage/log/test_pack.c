/* SPDX-License-Identifier: Apache-2.0 */
#include "check.h"

#include "checkpoint/checkpoint.h"
#include "thebes/pack.h"
#include "thebes/record_verified.h"

enum { FIRST = 1000 };

/* Makes a batch of messages from FIRST on, with a record without a sequence behind every tenth. */
static struct buf batch_of(unsigned count, unsigned step, size_t random_bytes)
{
	struct buf b = { 0 }, payload = { 0 };
	struct prng random;
	prng_init(&random, count);
	batch_begin(&b);
	for (unsigned i = 0; i < count; i++) {
		buf_clear(&payload);
		if (!random_bytes) buf_printf(&payload, "{\"order\":\"secret-%u\",\"state\":\"paid\",%90s}", i, "");
		while (payload.n < random_bytes) buf_append_byte(&payload, (uint8_t)prng_next(&random));
		batch_add(&b, &(struct record) { .kind = 1,
				      .seq = FIRST + (uint64_t)i * step,
				      .time_ns = INT64_C(1700000000000000000) + (i % 7 ? i : -(int64_t)i),
				      .subject = SLICE("orders.new"),
				      .payload = buf_slice(&payload) });
		if (i % 10 == 9) batch_add(&b, &(struct record) { .kind = 4, .flags = 8, .payload = SLICE("ack") });
	}
	batch_end(&b, FIRST + (uint64_t)(count - 1) * step);
	buf_deinit(&payload);
	return b;
}

static struct buf packed_of(const struct buf *plain)
{
	struct buf packed = { 0 };
	(void)batch_pack(NULL, buf_slice(plain), PACK_ALL, &packed);
	return packed;
}

static struct entry_head add_entry(uint64_t index, const struct buf *body, struct buf *entries)
{
	ASSERT(body->p);
	struct entry_head h = { .kind = ENTRY_COMMAND,
		.group = 7,
		.index = index,
		.term = 1,
		.seq_last = le64_get(body->p + 8),
		.record_count = le32_get(body->p) };
	entry_append(&h, buf_slice(body), entries);
	return h;
}

static void expect_round_trip(struct packer *p, struct buf *plain, enum pack_effort effort, bool shrinks)
{
	struct buf packed = { 0 }, room = { 0 };
	assert_int_equal(batch_pack(p, buf_slice(plain), effort, &packed), shrinks);
	assert_true(batch_is_packed(buf_slice(&packed)) && batch_is_whole(buf_slice(&packed)));
	assert_true(packed.n % 8 == 0 && packed.n * PACK_RATIO_MAX >= plain->n);
	assert_true(slice_eq(batch_plain(p, buf_slice(&packed), &room), buf_slice(plain)));
	buf_deinit(&packed);
	buf_deinit(&room);
	buf_deinit(plain);
}

static void unpacking_gives_the_same_bytes(void **state)
{
	static const struct {
		unsigned count, step;
		size_t random_bytes;
		enum pack_effort effort;
		bool shrinks;
	} cases[] = { { 1, 1, 1, PACK_ALL, false }, { 200, 1, 0, PACK_ALL, true }, { 200, 1, 0, PACK_HEADS, false },
		{ 3000, 1000, 0, PACK_ALL, true }, { 200, 1, 128, PACK_ALL, false },
		{ 3, 1, 100000, PACK_ALL, false } };
	struct packer *p = packer_new();
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf plain = batch_of(cases[i].count, cases[i].step, cases[i].random_bytes);
		expect_round_trip(p, &plain, cases[i].effort, cases[i].shrinks);
	}
	packer_free(p);
}

static void extreme_fields_and_ratios_survive(void **state)
{
	static const uint8_t zeros[1 << 20];
	struct buf plain = { 0 };
	(void)state;
	batch_begin(&plain);
	expect_round_trip(NULL, &plain, PACK_ALL, false);

	batch_begin(&plain);
	batch_add(&plain, &(struct record) { 255, 255, UINT64_MAX, INT64_MIN, slice_of(zeros, UINT16_MAX),
				  slice_of(zeros, 70000), slice_of(zeros, sizeof zeros),
				  slice_of(zeros, RECORD_TRAILER_MAX), slice_of(zeros, UINT8_MAX) });
	batch_add(&plain, &(struct record) { .seq = 1, .time_ns = INT64_MAX });
	batch_end(&plain, UINT64_MAX);
	expect_round_trip(NULL, &plain, PACK_ALL, true);
}

static void a_get_unpacks_only_its_frame(void **state)
{
	struct buf plain = batch_of(1000, 2, 0), packed = packed_of(&plain), frame = { 0 };
	(void)state;
	for (uint64_t seq = FIRST; seq < FIRST + 1998; seq += 13) {
		struct batch_head head;
		struct slice records;
		struct record r;
		buf_clear(&frame);
		assert_int_equal(batch_unpack(NULL, buf_slice(&packed), seq, &frame), OK);
		assert_true(frame.n < PACK_FRAME_BYTES + 256);
		assert_int_equal(batch_open(buf_slice(&frame), &head, &records), OK);
		records_skip(&records, seq);
		assert_int_equal(record_next_verified(&records, &r), OK);
		assert_int_equal(r.seq, seq + seq % 2);
		assert_true(r.seq <= head.seq_last && head.seq_last < seq + 800);
	}
	buf_deinit(&plain);
	buf_deinit(&packed);
	buf_deinit(&frame);
}

static void a_cut_batch_is_refused(void **state)
{
	struct buf plain = batch_of(300, 1, 20), packed = packed_of(&plain), out = { 0 };
	(void)state;
	for (size_t n = BATCH_HEAD_BYTES; n < packed.n; n++) {
		assert_false(batch_is_whole(slice_of(packed.p, n)));
		assert_int_equal(batch_unpack(NULL, slice_of(packed.p, n), 0, &out), ERR_CORRUPT);
		assert_int_equal(out.n, 0);
	}
	buf_deinit(&plain);
	buf_deinit(&packed);
	buf_deinit(&out);
}

static void a_read_is_limited_by_its_unpacked_size(void **state)
{
	struct buf plain = batch_of(200, 1, 0), packed = packed_of(&plain), entries = { 0 }, wanted = { 0 };
	struct unpacked_entries result;
	(void)state;
	for (uint64_t index = 1; index <= 10; index++) (void)add_entry(index, index == 2 ? &plain : &packed, &entries);
	for (uint64_t index = 1; index <= 3; index++) (void)add_entry(index, &plain, &wanted);
	assert_true(entries.n < wanted.n);

	assert_int_equal(entries_unpack(NULL, &entries, 0, wanted.n + 100, &result), OK);
	assert_int_equal(entries.n, wanted.n);
	for (uint64_t index = 1; index <= 3; index++) {
		struct entry_head h;
		struct buf body = { 0 };
		const struct slice entry = slice_from(buf_slice(&entries), (index - 1) * entry_bytes(plain.n));
		assert_true(entry_head_decode(entry, &h) == OK && h.index == index);
		buf_append(&body, entry.p + ENTRY_HEAD_BYTES, h.body_bytes);
		batch_compute_crcs(&body);
		assert_true(slice_eq(buf_slice(&body), buf_slice(&plain)));
		buf_deinit(&body);
	}
	assert_int_equal(result.next_index, 4);
	buf_deinit(&plain);
	buf_deinit(&packed);
	buf_deinit(&entries);
	buf_deinit(&wanted);
}

static void note_gap(void *arg, const struct entry_gap *gap) { buf_append(arg, gap, sizeof *gap); }

static void gaps_are_those_of_the_plain_form(void **state)
{
	(void)state;
	for (unsigned step = 1; step <= 2; step++) {
		struct buf bodies[2] = { batch_of(50, step, 0) }, gaps[2] = { 0 };
		bodies[1] = packed_of(&bodies[0]);
		for (unsigned i = 0; i < 2; i++) {
			struct buf entry = { 0 };
			uint64_t seq = FIRST - 10;
			const struct entry_head h = add_entry(1, &bodies[i], &entry);
			entry_each_gap(&h, buf_slice(&entry), &seq, note_gap, &gaps[i]);
			assert_int_equal(seq, h.seq_last);
			buf_deinit(&entry);
			buf_deinit(&bodies[i]);
		}
		assert_int_equal(gaps[1].n, (step == 1 ? 1 : 50) * sizeof(struct entry_gap));
		assert_true(slice_eq(buf_slice(&gaps[0]), buf_slice(&gaps[1])));
		buf_deinit(&gaps[0]);
		buf_deinit(&gaps[1]);
	}
}

static bool entry_has_text(struct slice entry, const char *text)
{
	struct buf room = { 0 };
	struct entry_head h;
	struct slice body;
	assert_int_equal(entry_next(&entry, &h, &body), OK);
	body = batch_plain(NULL, body, &room);
	const bool has_text = memmem(body.p, body.n, text, strlen(text)) != NULL;
	buf_deinit(&room);
	return has_text;
}

static void erased_and_thinned_entries_stay_packed(void **state)
{
	uint64_t seqs[] = { FIRST + 5, FIRST + 77, FIRST + 78, FIRST + 199 };
	struct buf plain = batch_of(200, 1, 0), packed = packed_of(&plain), entry = { 0 }, out = { 0 };
	const struct entry_head head = add_entry(1, &packed, &entry);
	struct entry_head h = head;
	(void)state;
	assert_false(entry_erasable(buf_slice(&packed), (uint64_t[]) { FIRST - 1, FIRST + 200 }, 2));
	const struct slice erased = entry_without(
		&(struct seq_set) { .items = seqs, .count = COUNT_OF(seqs) }, &h, buf_slice(&entry), &out);
	assert_true(entry_is_packed(erased) && erased.n < plain.n / 4);
	assert_true(entry_has_text(erased, "secret-76\"") && !entry_has_text(erased, "secret-77\""));
	assert_false(entry_erasable(slice_from(erased, ENTRY_HEAD_BYTES), seqs, COUNT_OF(seqs)));

	h = head;
	const struct slice thinned = entry_thin(&h, buf_slice(&entry), seqs, COUNT_OF(seqs), &out);
	assert_true(entry_is_packed(thinned) && h.record_count == COUNT_OF(seqs) && h.seq_last == head.seq_last);
	assert_true(!entry_has_text(thinned, "secret-76\"") && entry_has_text(thinned, "secret-77\""));
	buf_deinit(&plain);
	buf_deinit(&packed);
	buf_deinit(&entry);
	buf_deinit(&out);
}

/* The payload is stored as it is, aligned and at the end, where the search for intact records would find it. */
static void no_record_is_salvaged_from_a_payload(void **state)
{
	struct buf inner = batch_of(1, 1, 6), out = { 0 };
	(void)state;
	for (size_t shift = 0; shift < 8; shift++) {
		struct buf plain = { 0 }, packed = { 0 };
		batch_begin(&plain);
		batch_add(&plain,
			&(struct record) {
				.seq = FIRST, .subject = slice_of(inner.p, shift), .payload = buf_slice(&inner) });
		batch_end(&plain, FIRST);
		(void)batch_pack(NULL, buf_slice(&plain), PACK_HEADS, &packed);
		const struct entry_head h = { .kind = ENTRY_COMMAND, .seq_last = FIRST };
		assert_false(entry_copy_intact(&h, buf_slice(&packed), &out));
		buf_deinit(&plain);
		buf_deinit(&packed);
	}
	buf_deinit(&inner);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(unpacking_gives_the_same_bytes),
		cmocka_unit_test(extreme_fields_and_ratios_survive), cmocka_unit_test(a_get_unpacks_only_its_frame),
		cmocka_unit_test(a_cut_batch_is_refused), cmocka_unit_test(a_read_is_limited_by_its_unpacked_size),
		cmocka_unit_test(gaps_are_those_of_the_plain_form),
		cmocka_unit_test(erased_and_thinned_entries_stay_packed),
		cmocka_unit_test(no_record_is_salvaged_from_a_payload) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
