/* SPDX-License-Identifier: Apache-2.0 */
/* Entries, batches and records: decoding returns the encoded values, and rejects changed, truncated and invented
 * data. */
#include "check.h"

#include "thebes/record.h"
#include "thebes/record_verified.h"

#define BYTES(literal)                                                                                                 \
	{                                                                                                              \
		(const uint8_t *)(literal), sizeof(literal) - 1                                                        \
	}

static const struct record records[] = {
	{ .kind = 1, .seq = 7, .time_ns = 1700000000123456789, .subject = BYTES("a") },
	{ .kind = 2,
		.flags = 3,
		.seq = UINT64_MAX,
		.time_ns = -1,
		.subject = BYTES("orders.new"),
		.headers = BYTES("NATS/1.0\r\nA: b\r\n\r\n"),
		.payload = BYTES("hello, world") },
	{ .kind = 255, .payload = BYTES("12345678"), .lineage = BYTES("producer") },
	{ 0 },
};

static void batch_of(struct buf *b, uint64_t seq_last)
{
	batch_begin(b);
	for (size_t i = 0; i < COUNT_OF(records); i++) batch_add(b, &records[i]);
	batch_end(b, seq_last);
}

/* Creates a complete entry with this body. */
static void entry_of(struct buf *b, struct entry_head *h, struct slice body)
{
	size_t bytes = entry_bytes(body.n);
	uint8_t *p = buf_reserve(b, bytes);
	memset(p, 0, bytes);
	if (body.n) memcpy(p + ENTRY_HEAD_BYTES, body.p, body.n);
	entry_head_encode(h, body, p);
	b->n += bytes;
}

static void assert_record_equal(const struct record *a, const struct record *b)
{
	assert_int_equal(a->kind, b->kind);
	assert_int_equal(a->flags, b->flags);
	assert_int_equal(a->seq, b->seq);
	assert_int_equal(a->time_ns, b->time_ns);
	assert_true(slice_eq(a->subject, b->subject));
	assert_true(slice_eq(a->headers, b->headers));
	assert_true(slice_eq(a->payload, b->payload) && slice_eq(a->lineage, b->lineage));
}

static void batch_comes_back(void **state)
{
	(void)state;
	struct buf b = { 0 };
	batch_of(&b, 99);
	struct batch_head head;
	struct slice rest;
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), OK);
	assert_int_equal(head.record_count, COUNT_OF(records));
	assert_int_equal(head.seq_last, 99);
	struct record r;
	for (size_t i = 0; i < COUNT_OF(records); i++) {
		uint64_t before = rest.n;
		assert_int_equal(record_next(&rest, &r), OK);
		assert_record_equal(&r, &records[i]);
		assert_int_equal(before - rest.n, record_bytes(&records[i]));
	}
	assert_int_equal(record_next(&rest, &r), ERR_EOF);
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), OK);
	records_skip(&rest, 8);
	assert_int_equal(record_next(&rest, &r), OK);
	assert_record_equal(&r, &records[1]);
	buf_deinit(&b);
}

/* Every third record has no sequence, and the sequences of the others are even. */
static void seek_finds_each_record_with_and_without_a_table(void **state)
{
	(void)state;
	static const uint32_t counts[] = { 1, 32, 33, 100, BATCH_RECORDS_MAX };
	for (size_t k = 0; k < COUNT_OF(counts); k++) {
		struct buf b = { 0 };
		struct record_table table = { 0 };
		uint64_t last = 0;
		batch_begin(&b);
		for (uint32_t i = 0; i < counts[k]; i++) {
			if (i % 3 != 2) last += 2;
			batch_add(&b, &(struct record) { .seq = i % 3 != 2 ? last : 0,
					      .payload = slice_of("payload of any length", i % 20) });
		}
		batch_end(&b, last);
		for (uint64_t seq = 1; seq <= last + 1; seq++) {
			struct slice rest;
			struct record r = { 0 };
			assert_int_equal(batch_seek(buf_slice(&b), &table, seq, &rest), OK);
			assert_int_equal(record_next(&rest, &r), seq <= last ? OK : ERR_EOF);
			assert_int_equal(r.seq, seq <= last ? seq + seq % 2 : 0);
		}
		assert_int_equal(table.offsets != NULL, counts[k] > 32);
		record_table_deinit(&table);
		buf_deinit(&b);
	}
}

static void empty_batch_is_a_batch(void **state)
{
	(void)state;
	struct buf b = { 0 };
	batch_begin(&b);
	batch_end(&b, 5);
	assert_int_equal(b.n, BATCH_HEAD_BYTES);
	struct batch_head head;
	struct slice rest;
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), OK);
	assert_int_equal(head.record_count, 0);
	assert_int_equal(head.seq_last, 5);
	assert_int_equal(rest.n, 0);
	buf_deinit(&b);
}

static void full_batch_is_a_batch(void **state)
{
	(void)state;
	struct buf b = { 0 };
	batch_begin(&b);
	for (unsigned i = 0; i < BATCH_RECORDS_ATOMIC_MAX; i++) batch_add(&b, &records[1]);
	batch_end(&b, 1);
	struct batch_head head;
	struct slice rest;
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), OK);
	/* One more than allowed, as a peer may claim. */
	buf_append(&b, rest.p, record_bytes(&records[1]));
	le32_put(b.p, BATCH_RECORDS_ATOMIC_MAX + 1);
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), ERR_CORRUPT);
	buf_deinit(&b);
}

/* A record with any flipped bit, or truncated at any place, is rejected. */
static void record_damage_is_seen(void **state)
{
	(void)state;
	for (size_t i = 0; i < COUNT_OF(records); i++) {
		struct buf b = { 0 };
		batch_begin(&b);
		batch_add(&b, &records[i]);
		uint8_t *p = b.p + BATCH_HEAD_BYTES;
		size_t n = b.n - BATCH_HEAD_BYTES;
		struct record r;
		for (size_t bit = 0; bit < n * 8; bit++) {
			p[bit / 8] ^= (uint8_t)(1U << bit % 8);
			struct slice in = slice_of(p, n);
			assert_int_equal(record_next(&in, &r), ERR_CORRUPT);
			assert_ptr_equal(in.p, p);
			p[bit / 8] ^= (uint8_t)(1U << bit % 8);
		}
		for (size_t cut = 1; cut < n; cut++) {
			struct slice in = slice_of(p, cut);
			assert_int_equal(record_next(&in, &r), ERR_CORRUPT);
		}
		buf_deinit(&b);
	}
}

/* Lengths are checked even if the crc is correct, because a peer may have sent them. */
static void padding_of_each_length_is_zeroed_and_checked(void **state)
{
	static const uint8_t ones[8] = { 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff };
	(void)state;
	for (size_t n = 1; n <= sizeof ones; n++) {
		struct buf b = { 0 };
		struct record r;
		memset(buf_reserve(&b, 256), 0xff, 256);
		batch_begin(&b);
		batch_add(&b, &(struct record) { .kind = 1, .payload = slice_of(ones, n) });
		struct slice in = slice_from(buf_slice(&b), BATCH_HEAD_BYTES);
		assert_int_equal(record_next(&in, &r), OK);

		for (size_t at = BATCH_HEAD_BYTES + RECORD_HEAD_BYTES + n; at < b.n; at++) {
			b.p[at] = 1;
			in = slice_from(buf_slice(&b), BATCH_HEAD_BYTES);
			assert_int_equal(record_next_verified(&in, &r), ERR_CORRUPT);
			b.p[at] = 0;
		}
		buf_deinit(&b);
	}
}

static void record_lengths_are_checked(void **state)
{
	(void)state;
	static const struct {
		uint32_t at, value;
	} lies[] = { { 4, 0 }, { 4, 40 }, { 4, 48 }, { 4, 80 }, { 4, UINT32_MAX }, { 10, 0xffff }, { 12, UINT32_MAX },
		{ 32, UINT32_MAX }, { 32, 0 }, { 36, 1 }, { 40, 8 } };
	for (size_t i = 0; i < COUNT_OF(lies); i++) {
		struct buf b = { 0 };
		batch_begin(&b);
		batch_add(&b, &records[1]);
		uint8_t *p = b.p + BATCH_HEAD_BYTES;
		size_t n = b.n - BATCH_HEAD_BYTES;
		if (lies[i].at == 10)
			le16_put(p + 10, (uint16_t)lies[i].value);
		else
			le32_put(p + lies[i].at, lies[i].value);
		le32_put(p, crc32c(0, p + 4, n - 4));
		struct slice in = slice_of(p, n);
		struct record r;
		assert_int_equal(record_next(&in, &r), ERR_CORRUPT);
		buf_deinit(&b);
	}
}

static void batch_shape_is_checked(void **state)
{
	(void)state;
	struct buf b = { 0 };
	batch_of(&b, 1);
	struct batch_head head;
	struct slice rest;
	for (size_t cut = 0; cut < b.n; cut++)
		assert_int_equal(batch_open(slice_of(b.p, cut), &head, &rest), ERR_CORRUPT);
	for (uint32_t count = 0; count < 8; count++) {
		le32_put(b.p, count);
		assert_int_equal(
			batch_open(buf_slice(&b), &head, &rest), count == COUNT_OF(records) ? OK : ERR_CORRUPT);
	}
	le32_put(b.p, COUNT_OF(records));
	le32_put(b.p + 4, 1);
	assert_int_equal(batch_open(buf_slice(&b), &head, &rest), ERR_CORRUPT);
	buf_deinit(&b);
}

static void entries_come_back(void **state)
{
	(void)state;
	struct buf body = { 0 }, b = { 0 };
	batch_of(&body, 12);
	struct entry_head in[] = {
		{ .kind = ENTRY_COMMAND,
			.group = 1,
			.index = 2,
			.term = 3,
			.commit = 4,
			.seq_last = 12,
			.record_count = 4 },
		{ .kind = ENTRY_BARRIER, .group = UINT64_MAX, .index = UINT64_MAX, .term = UINT64_MAX, .commit = 9 },
		{ .kind = ENTRY_CHANGE, .group = 1, .index = 4, .term = 3 },
		{ .kind = 200, .group = 1, .index = 5 }, /* unknown kinds are decoded too (S11) */
	};
	struct slice bodies[] = { buf_slice(&body), SLICE_NULL, SLICE("12345"), SLICE("12345678") };
	for (size_t i = 0; i < COUNT_OF(in); i++) entry_of(&b, &in[i], bodies[i]);
	struct slice rest = buf_slice(&b), got;
	struct entry_head h;
	for (size_t i = 0; i < COUNT_OF(in); i++) {
		assert_int_equal(entry_next(&rest, &h, &got), OK);
		/* except the padding before `group` */
		size_t group = offsetof(struct entry_head, group);
		assert_memory_equal(&h, &in[i], offsetof(struct entry_head, flags) + sizeof h.flags);
		assert_memory_equal(&h.group, &in[i].group,
			offsetof(struct entry_head, record_count) + sizeof h.record_count - group);
		assert_true(slice_eq(got, bodies[i]));
	}
	assert_int_equal(entry_next(&rest, &h, &got), ERR_EOF);
	buf_deinit(&body);
	buf_deinit(&b);
}

static void entry_damage_is_seen(void **state)
{
	(void)state;
	struct buf b = { 0 };
	struct entry_head h = { .kind = ENTRY_COMMAND, .group = 1, .index = 2, .term = 3, .commit = 4 };
	entry_of(&b, &h, SLICE("thirteen byte"));
	struct slice body;
	for (size_t bit = 0; bit < b.n * 8; bit++) {
		b.p[bit / 8] ^= (uint8_t)(1U << bit % 8);
		struct slice in = buf_slice(&b);
		assert_int_equal(entry_next(&in, &h, &body), ERR_CORRUPT);
		assert_int_equal(in.n, b.n);
		b.p[bit / 8] ^= (uint8_t)(1U << bit % 8);
	}
	for (size_t cut = 0; cut < b.n; cut++) {
		struct slice in = slice_of(b.p, cut);
		assert_int_equal(entry_next(&in, &h, &body), cut ? ERR_AGAIN : ERR_EOF);
	}
	buf_deinit(&b);
}

/* A rewrite leaves out dead records. The others are unchanged, and the entry is valid. */
static void a_thinned_entry_is_an_entry(void **state)
{
	(void)state;
	struct buf body = { 0 }, b = { 0 }, thin = { 0 };
	struct slice rest, got, in;
	struct batch_head batch;
	struct record r;
	static const uint64_t live[] = { 3, 11, 13 };
	batch_begin(&body);
	batch_add(&body, &(struct record) { .kind = 5, .payload = SLICE("of no sequence") });
	for (uint64_t seq = 10; seq < 14; seq++)
		batch_add(&body,
			&(struct record) { .kind = 1, .seq = seq, .subject = SLICE("a"), .payload = SLICE("text") });
	batch_end(&body, 13);
	struct entry_head h = {
		.kind = ENTRY_COMMAND, .group = 1, .index = 2, .term = 3, .seq_last = 13, .record_count = 5
	};
	entry_of(&b, &h, buf_slice(&body));
	rest = entry_thin(&h, buf_slice(&b), live, COUNT_OF(live), &thin);
	assert_true(rest.n < b.n && rest.n % 8 == 0);
	assert_int_equal(rest.n, entry_bytes(h.body_bytes));
	assert_int_equal(entry_next(&rest, &h, &got), OK);
	assert_int_equal(rest.n, 0);
	assert_int_equal(h.index, 2);
	assert_int_equal(h.seq_last, 13);
	assert_int_equal(h.record_count, 2);
	assert_int_equal(batch_open(got, &batch, &in), OK);
	assert_int_equal(batch.record_count, 2);
	assert_int_equal(batch.seq_last, 13);
	assert_int_equal(record_next(&in, &r), OK);
	assert_int_equal(r.seq, 11);
	assert_int_equal(record_next(&in, &r), OK);
	assert_int_equal(r.seq, 13);
	assert_true(slice_eq(r.payload, SLICE("text")));
	assert_int_equal(record_next(&in, &r), ERR_EOF);
	buf_deinit(&body);
	buf_deinit(&b);
	buf_deinit(&thin);
}

static void reserved_fields_are_checked(void **state)
{
	(void)state;
	static const size_t reserved[] = { 13, 14, 15 };
	for (size_t i = 0; i < COUNT_OF(reserved); i++) {
		struct buf b = { 0 };
		struct entry_head h = { .kind = ENTRY_BARRIER, .group = 1, .index = 2, .term = 3 };
		entry_of(&b, &h, SLICE_NULL);
		b.p[reserved[i]] = 1;
		le32_put(b.p, crc32c(0, b.p + 4, ENTRY_HEAD_BYTES - 4));
		assert_int_equal(entry_head_decode(buf_slice(&b), &h), ERR_CORRUPT);
		buf_deinit(&b);
	}
}

enum { INTACT_COUNT = 8, INTACT_BYTES = 300 };

/* Creates an entry with several messages, with sequences from 11 on. Returns the offsets of the records. */
static void messages_of(struct buf *entry, struct entry_head *h, size_t at[INTACT_COUNT + 1])
{
	struct buf b = { 0 };
	uint8_t payload[INTACT_BYTES];
	batch_begin(&b);
	for (unsigned i = 0; i < INTACT_COUNT; i++) {
		memset(payload, 'a' + (int)i, sizeof payload);
		at[i] = ENTRY_HEAD_BYTES + b.n;
		batch_add(&b, &(struct record) { .kind = 1,
				      .seq = 11 + i,
				      .subject = SLICE("s"),
				      .payload = slice_of(payload, sizeof payload) });
	}
	at[INTACT_COUNT] = ENTRY_HEAD_BYTES + b.n;
	batch_end(&b, 10 + INTACT_COUNT);
	*h = (struct entry_head) { .kind = ENTRY_COMMAND,
		.group = 2,
		.index = 9,
		.term = 1,
		.seq_last = 10 + INTACT_COUNT,
		.record_count = INTACT_COUNT };
	entry_of(entry, h, buf_slice(&b));
	buf_deinit(&b);
}

/* Returns one bit for each remaining sequence, beginning with the first. */
static unsigned intact_mask(const struct entry_head *h, struct slice body)
{
	struct buf out = { 0 };
	struct entry_head head;
	struct slice in, records_in;
	struct batch_head batch;
	struct record r;
	unsigned mask = 0;
	if (entry_copy_intact(h, body, &out)) {
		in = buf_slice(&out);
		assert_int_equal(entry_next(&in, &head, &body), OK);
		assert_int_equal(in.n, 0);
		assert_int_equal(head.index, h->index);
		assert_int_equal(head.seq_last, h->seq_last);
		assert_int_equal(batch_open(body, &batch, &records_in), OK);
		while (record_next(&records_in, &r) == OK) {
			assert_int_equal(r.payload.n, INTACT_BYTES);
			assert_int_equal(r.payload.p[0], 'a' + (int)(r.seq - 11));
			mask |= 1U << (r.seq - 11);
		}
	}
	buf_deinit(&out);
	return mask;
}

static void damage_to_a_record_leaves_the_others(void **state)
{
	(void)state;
	struct buf entry = { 0 };
	struct entry_head h;
	size_t at[INTACT_COUNT + 1];
	messages_of(&entry, &h, at);
	for (size_t k = at[0]; k < at[INTACT_COUNT]; k += 3) {
		unsigned hit = 0;
		while (k >= at[hit + 1]) hit++;
		entry.p[k] ^= (uint8_t)(1U << k % 8);
		assert_int_equal(
			intact_mask(&h, slice_from(buf_slice(&entry), ENTRY_HEAD_BYTES)), 0xffU & ~(1U << hit));
		entry.p[k] ^= (uint8_t)(1U << k % 8);
	}
	/* Zeroes over the end of one record, a whole one, and the head of the next. */
	memset(entry.p + at[2] + 200, 0, at[4] + 20 - (at[2] + 200));
	assert_int_equal(intact_mask(&h, slice_from(buf_slice(&entry), ENTRY_HEAD_BYTES)), 0xffU & ~(4U | 8U | 16U));
	buf_deinit(&entry);
}

/* Only records that follow each other to the end of the entry are accepted, because a payload may look like a
 * record. */
static void a_payload_is_no_record(void **state)
{
	(void)state;
	struct buf inner = { 0 }, b = { 0 }, entry = { 0 };
	struct entry_head h = { .kind = ENTRY_COMMAND, .group = 2, .index = 9, .term = 1, .seq_last = 12 };
	batch_begin(&inner);
	batch_add(&inner,
		&(struct record) { .kind = 1, .seq = 11, .subject = SLICE("forged"), .payload = SLICE("12345678") });
	buf_append(&inner, "more of the payload", 19);
	batch_begin(&b);
	batch_add(&b,
		&(struct record) { .kind = 1, .seq = 11, .payload = slice_from(buf_slice(&inner), BATCH_HEAD_BYTES) });
	batch_add(&b, &(struct record) { .kind = 1, .seq = 12, .payload = SLICE("the other one") });
	batch_end(&b, 12);
	entry_of(&entry, &h, buf_slice(&b));
	memset(entry.p + ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES, 0, 16); /* the length of the first record is damaged */
	struct buf out = { 0 };
	assert_true(entry_copy_intact(&h, slice_from(buf_slice(&entry), ENTRY_HEAD_BYTES), &out));
	struct slice in = slice_from(buf_slice(&out), ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES);
	struct record r;
	assert_int_equal(record_next(&in, &r), OK);
	assert_int_equal(r.seq, 12);
	assert_int_equal(in.n, 0);
	buf_deinit(&inner);
	buf_deinit(&b);
	buf_deinit(&entry);
	buf_deinit(&out);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(damage_to_a_record_leaves_the_others),
		cmocka_unit_test(a_payload_is_no_record),
		cmocka_unit_test(batch_comes_back),
		cmocka_unit_test(seek_finds_each_record_with_and_without_a_table),
		cmocka_unit_test(empty_batch_is_a_batch),
		cmocka_unit_test(full_batch_is_a_batch),
		cmocka_unit_test(record_damage_is_seen),
		cmocka_unit_test(padding_of_each_length_is_zeroed_and_checked),
		cmocka_unit_test(record_lengths_are_checked),
		cmocka_unit_test(batch_shape_is_checked),
		cmocka_unit_test(entries_come_back),
		cmocka_unit_test(entry_damage_is_seen),
		cmocka_unit_test(a_thinned_entry_is_an_entry),
		cmocka_unit_test(reserved_fields_are_checked),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
