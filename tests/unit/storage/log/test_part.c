/* SPDX-License-Identifier: Apache-2.0 */
/* A part of an entry has the real record of its sequence or is refused, and costs a fraction of the entry. */
#include "segment_fixture.h"

#include "thebes/record_mark.h"

/* NOLINTBEGIN(bugprone-reserved-identifier): the linker names them */
enum err __wrap_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
enum err __real_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got);
/* NOLINTEND(bugprone-reserved-identifier) */

static uint64_t read_count, read_bytes;

enum err __wrap_io_file_read(struct io_file *f, uint64_t at, void *p, size_t n, size_t *got)
{
	read_count++;
	read_bytes += n;
	return __real_io_file_read(f, at, p, n, got);
}

enum { ENTRIES = 8, RECORDS = 100, MSGS = ENTRIES * RECORDS, PAYLOAD_MAX = 16 * 1024 };
enum shape { EQUAL, VARIED, WITH_OTHER_RECORDS, WITH_LARGE_RECORDS, FORGED };

/* Each payload consists of whole records with the sequence of the next message, and with the mark of another batch. */
static void payload_forge(struct buf *payload, uint64_t seq)
{
	struct buf batch = { 0 };
	batch_begin_marked(&batch, 12345);
	for (unsigned i = 0; i < 8; i++)
		batch_add(&batch, &(struct record) { .kind = 1, .seq = seq + 1, .payload = SLICE("forged") });
	buf_append_slice(payload, slice_from(buf_slice(&batch), BATCH_HEAD_BYTES));
	buf_deinit(&batch);
}

static void msg_add(struct fixture *f, struct buf *batch, enum shape shape)
{
	static const uint8_t zeros[PAYLOAD_MAX];
	struct buf payload = { 0 };
	const uint64_t seq = ++f->seq;
	if (shape == WITH_OTHER_RECORDS && prng_below(&f->rng, 3) == 0)
		batch_add(batch, &(struct record) { .kind = 2, .payload = slice_of(zeros, 100) });

	if (shape == FORGED)
		payload_forge(&payload, seq);
	else if (shape == WITH_LARGE_RECORDS && prng_below(&f->rng, 30) == 0)
		buf_append(&payload, zeros, PAYLOAD_MAX);
	else
		buf_append(&payload, zeros, shape == EQUAL ? 600 : prng_below(&f->rng, 1200));
	batch_add(batch,
		&(struct record) { .kind = 1, .seq = seq, .time_ns = (int64_t)seq, .payload = buf_slice(&payload) });
	buf_deinit(&payload);
}

static void segment_make(struct fixture *f, enum shape shape, bool is_marked)
{
	struct segment_writer w;
	writer_begin(f, &w, 64 * MIB);
	for (uint64_t index = 1; index <= ENTRIES; index++) {
		struct buf batch = { 0 }, entry = { 0 };
		batch_begin_marked(&batch, is_marked ? prng_next(&f->rng) : 0);
		for (unsigned i = 0; i < RECORDS; i++) msg_add(f, &batch, shape);
		batch_end(&batch, f->seq);

		struct entry_head h = {
			.kind = ENTRY_COMMAND, .group = 7, .index = index, .term = 1, .seq_last = f->seq
		};
		h.record_count = le32_get(batch.p);
		entry_append(&h, buf_slice(&batch), &entry);
		assert_int_equal(segment_writer_add(&w, &h, buf_slice(&entry)), OK);
		buf_deinit(&batch);
		buf_deinit(&entry);
	}
	writer_end(f, &w);
}

/* The records are real, without a gap, within the part, and end as the head says. */
static void part_check(struct slice entry, uint64_t seq, struct group_seqs part)
{
	struct entry_head h;
	struct batch_head batch;
	struct slice records;
	struct record r;
	uint64_t first = 0, last = 0;
	assert_int_equal(entry_head_decode(entry, &h), OK);
	assert_int_equal(batch_open(slice_from(entry, ENTRY_HEAD_BYTES), &batch, &records), OK);
	while (record_next(&records, &r) == OK) {
		if (r.seq == 0) continue;
		assert_int_equal(r.time_ns, r.seq);
		assert_true(last == 0 || r.seq == last + 1);
		first = first ? first : r.seq;
		last = r.seq;
	}
	assert_int_equal(records.n, 0);
	assert_true(part.first <= first && first <= seq && seq <= last && last <= part.last);
	assert_int_equal(h.seq_last, last);
	assert_int_equal(entry_bytes(h.body_bytes), entry.n);
}

/* Asks for each message with so many neighbours on both sides. Returns how often the part was refused. */
static unsigned parts_read(struct fixture *f, uint64_t neighbours)
{
	struct segment_reader r;
	unsigned refused_count = 0;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
	read_bytes = 0;
	for (uint64_t seq = 1; seq <= MSGS; seq++) {
		const struct group_seqs part = { seq - u64_min(seq, neighbours), seq + neighbours };
		struct buf out = { 0 };
		if (segment_read_part(&r, seq, part, &out))
			part_check(buf_slice(&out), seq, part);
		else
			refused_count++;
		buf_deinit(&out);
	}
	segment_close(&r);
	return refused_count;
}

static void parts_cost(struct fixture *f, enum shape shape, unsigned refused_max, uint64_t bytes_max)
{
	segment_make(f, shape, true);
	assert_in_range(parts_read(f, 0), 0, refused_max);
	assert_in_range(read_bytes / MSGS, 1, bytes_max);
	assert_in_range(parts_read(f, 3), 0, refused_max);
}

static void equal_records_need_one_probe(void **state) { parts_cost(*state, EQUAL, 0, 2048); }
static void varied_records_are_found(void **state) { parts_cost(*state, VARIED, MSGS / 100, 8192); }
static void records_without_a_sequence_are_passed(void **state)
{
	parts_cost(*state, WITH_OTHER_RECORDS, MSGS / 100, 8192);
}
static void large_records_are_passed(void **state) { parts_cost(*state, WITH_LARGE_RECORDS, MSGS / 10, 32768); }
static void payloads_that_look_like_records_are_not_returned(void **state) { parts_cost(*state, FORGED, 0, 2048); }

static void batch_without_a_mark_is_refused(void **state)
{
	segment_make(*state, FORGED, false);
	assert_int_equal(parts_read(*state, 0), MSGS);
}

static void damaged_record_is_refused(void **state)
{
	struct fixture *f = *state;
	struct buf path = { 0 };
	segment_make(f, EQUAL, true);
	const int fd = open(segment_path(&f->place, &f->list.rows[0], SEGMENT_FILE_SEG, &path), O_WRONLY);
	assert_true(fd >= 0);
	const off_t in_second_payload = SEGMENT_HEAD_BYTES + ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES + 1000;
	assert_int_equal(pwrite(fd, "x", 1, in_second_payload), 1);
	assert_int_equal(close(fd), 0);
	assert_int_equal(parts_read(f, 0), 1);
	buf_deinit(&path);
}

static void search_among_even_rows_needs_few_reads(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, ENTRIES_MAX, 1, 100);
	uint64_t total_count = 0;
	for (uint64_t index = 1; index <= ENTRIES_MAX; index++) {
		struct segment_reader r;
		uint32_t k;
		assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
		read_count = 0;
		assert_int_equal(segment_reader_search(&r, false, index, &k), OK);
		assert_int_equal(k, index - 1);
		total_count += read_count;
		segment_close(&r);
	}
	assert_in_range(total_count, 1, 3 * ENTRIES_MAX); /* halving needs six each */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(equal_records_need_one_probe, setup, teardown),
		cmocka_unit_test_setup_teardown(varied_records_are_found, setup, teardown),
		cmocka_unit_test_setup_teardown(records_without_a_sequence_are_passed, setup, teardown),
		cmocka_unit_test_setup_teardown(large_records_are_passed, setup, teardown),
		cmocka_unit_test_setup_teardown(payloads_that_look_like_records_are_not_returned, setup, teardown),
		cmocka_unit_test_setup_teardown(batch_without_a_mark_is_refused, setup, teardown),
		cmocka_unit_test_setup_teardown(damaged_record_is_refused, setup, teardown),
		cmocka_unit_test_setup_teardown(search_among_even_rows_needs_few_reads, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
