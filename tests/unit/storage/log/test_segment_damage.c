/* SPDX-License-Identifier: Apache-2.0 */
/* Damaged segments: every truncated, changed or zeroed part is detected, and undamaged entries can still be read. */
#include "segment_fixture.h"

/* Checks the effect of a flipped bit in byte `at` of the segment. Entries that do not contain the byte can be read, and
 * the damaged one is rejected. A hole beside the damage may be rejected too, because nothing proves that it is a
 * hole. */
static void assert_only_touched_is_refused(struct fixture *f, uint64_t at)
{
	struct buf got = { 0 };
	uint64_t last = f->entries[f->count - 1].head.index;
	for (uint64_t i = 1; i <= last; i++) {
		const struct test_entry *want = entry_from(f, i);
		buf_clear(&got);
		enum err e = read_one(f, i, &got, NULL);
		if (want->head.index != i) {
			assert_true(e == ERR_COMPACTED || e == ERR_CORRUPT);
			continue;
		}
		if (e == OK) {
			assert_true(slice_eq(buf_slice(&got), buf_slice(&want->bytes)));
			continue;
		}
		assert_int_equal(e, ERR_CORRUPT);
		/* If the entry is rejected, the flipped bit must be in it. */
		uint64_t begin = SEGMENT_HEAD_BYTES;
		for (unsigned k = 0; k < f->count && f->entries[k].head.index < i; k++) begin += f->entries[k].bytes.n;
		assert_true(begin <= at && at < begin + want->bytes.n);
	}
	buf_deinit(&got);
}

static void flips_of_a_segment(struct fixture *f)
{
	struct buf path = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	file_path(f, s, SEGMENT_FILE_SEG, &path);
	for (uint64_t at = 0; at < s->bytes; at++) {
		unsigned bit = (unsigned)prng_below(&f->rng, 8);
		file_flip(buf_str(&path), at, bit);
		assert_only_touched_is_refused(f, at);
		assert_true(verify_count(f, s) > 0);
		file_flip(buf_str(&path), at, bit);
	}
	assert_all_readable(f);
	assert_all_verified(f);
	buf_deinit(&path);
}

static void every_flip_of_a_tail_is_found(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 14, 1, 60);
	flips_of_a_segment(f);
}

static void every_flip_of_a_sealed_segment_is_found(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 2, 24, 2, 60);
	tail_seal(f);
	assert_int_equal(f->list.rows[0].flags, SEGMENT_SEALED);
	flips_of_a_segment(f);
}

/* Damage to the zeros between two checkpoints does not affect any entry, neither now nor when the .idx is written
 * again. */
static void flips_between_checkpoints_are_harmless(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 6, 1, 60);
	uint64_t end = f->list.rows[0].bytes;
	checkpoint_write(f, MIB, 7, 12, 1, 60);
	tail_seal(f);
	struct buf path = { 0 }, got = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	file_path(f, s, SEGMENT_FILE_SEG, &path);
	assert_true(end + 80 < SEGMENT_ALIGN);
	for (uint64_t at = end; at < end + 80; at++) {
		struct segment_range bad;
		file_flip(buf_str(&path), at, at % 8);
		for (uint64_t i = 1; i <= s->last_index; i++) {
			buf_clear(&got);
			assert_int_equal(read_one(f, i, &got, NULL), OK);
			assert_true(slice_eq(buf_slice(&got), buf_slice(&entry_from(f, i)->bytes)));
		}
		assert_int_equal(verify_count(f, s), 1);
		assert_int_equal(segment_index_rebuild(f->io, &f->place, s, &bad), OK);
		file_flip(buf_str(&path), at, at % 8);
	}
	assert_all_readable(f);
	assert_all_verified(f);
	buf_deinit(&path);
	buf_deinit(&got);
}

static void file_zero(const char *path, uint64_t from, uint64_t to)
{
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	assert_true(fd >= 0);
	for (; from < to; from++) assert_int_equal(pwrite(fd, "", 1, (off_t)from), 1);
	assert_int_equal(close(fd), 0);
}

static void damage_range(void *arg, const struct segment_damage *d)
{
	if (d->range.from) *(struct segment_range *)arg = d->range;
}

static bool each_any(void *arg, const struct entry_head *h, struct slice entry)
{
	(void)h, (void)entry;
	++*(unsigned *)arg;
	return true;
}

static void zeroed_sixth_is_missed(struct fixture *f, const struct segment_info *s)
{
	struct segment_reader r;
	struct segment_range bad = { 0 };
	struct buf got = { 0 };
	uint64_t next = 0;
	unsigned count = 0;
	assert_int_equal(segment_open(&r, f->io, &f->place, s), OK);
	assert_int_equal(segment_verify(&r, damage_range, &bad), OK);
	assert_true(bad.from <= 6 && bad.to >= 6);
	assert_int_equal(segment_read(&r, 1, 9, UINT64_MAX, true, &got, &next), OK);
	assert_int_equal(next, 6);
	assert_int_equal(segment_each(&r, 0, each_any, &count), ERR_CORRUPT);
	assert_true(r.bad.from == 6 && count == 5);
	segment_close(&r);
	buf_deinit(&got);
}

/* A checkpoint ends with zeros. If the entries that follow are dead, nothing is reported as missing, with and without
 * the .idx. */
static void holes_between_checkpoints_are_holes(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 3, 1, 60);
	checkpoint_write(f, MIB, 7, 9, 1, 60);
	tail_seal(f);
	struct buf path = { 0 }, got = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	file_path(f, s, SEGMENT_FILE_IDX, &path);
	for (unsigned i = 0; i < 2; i++) {
		struct segment_reader r;
		struct segment_range bad = { 0 };
		uint64_t next = 0;
		unsigned count = 0;
		buf_clear(&got);
		assert_int_equal(segment_open(&r, f->io, &f->place, s), OK);
		assert_int_equal(segment_verify(&r, damage_range, &bad), OK);
		assert_int_equal(bad.from, 0);
		assert_int_equal(segment_read(&r, 1, 9, UINT64_MAX, true, &got, &next), OK);
		assert_int_equal(segment_read(&r, next, 9, UINT64_MAX, true, &got, &next), OK);
		assert_int_equal(next, 10);
		assert_int_equal(segment_each(&r, 0, each_any, &count), OK);
		assert_int_equal(count, 6);
		segment_close(&r);
		assert_int_equal(read_one(f, 5, &got, NULL), ERR_COMPACTED);
		if (i == 0) assert_int_equal(unlink(buf_str(&path)), 0);
	}
	assert_int_equal(segment_index_rebuild(f->io, &f->place, s, &(struct segment_range) { 0 }), OK);
	buf_deinit(&path);
	buf_deinit(&got);
}

/* Zeroes in place of the last entry of a checkpoint look like the end of the checkpoint. They are detected as damage to
 * that entry. */
static void zeroes_over_an_entry_are_damage(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 3, 1, 60);
	checkpoint_write(f, MIB, 4, 6, 1, 60);
	uint64_t end = f->list.rows[0].bytes, last = entry_from(f, 6)->bytes.n;
	checkpoint_write(f, MIB, 7, 9, 1, 60);
	tail_seal(f);
	struct buf path = { 0 }, got = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	struct segment_range bad = { 0 };
	file_path(f, s, SEGMENT_FILE_SEG, &path);
	file_zero(buf_str(&path), end - last, round_up(end, SEGMENT_ALIGN));
	zeroed_sixth_is_missed(f, s);
	for (uint64_t i = 1; i <= 9; i++) {
		buf_clear(&got);
		assert_int_equal(read_one(f, i, &got, NULL), i == 6 ? ERR_CORRUPT : OK);
	}
	assert_int_equal(segment_index_rebuild(f->io, &f->place, s, &bad), ERR_CORRUPT);
	assert_true(bad.from == 6 && bad.to == 6);
	/* The result without the .idx is the same. */
	file_path(f, s, SEGMENT_FILE_IDX, &path);
	assert_int_equal(unlink(buf_str(&path)), 0);
	zeroed_sixth_is_missed(f, s);
	for (uint64_t i = 1; i <= 9; i++) {
		buf_clear(&got);
		assert_int_equal(read_one(f, i, &got, NULL), i == 6 ? ERR_CORRUPT : OK);
	}
	buf_deinit(&path);
	buf_deinit(&got);
}

static void every_flip_of_an_index_is_harmless(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 20, 2, 60);
	checkpoint_write(f, MIB, 22, 23, 1, 60);
	tail_seal(f);
	struct buf path = { 0 }, got = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	file_path(f, s, SEGMENT_FILE_IDX, &path);
	for (uint64_t at = 0; at < segment_row_at(s->entry_count); at++) {
		file_flip(buf_str(&path), at, at % 8);
		for (uint64_t i = 1; i <= s->last_index; i++) {
			buf_clear(&got);
			const struct test_entry *want = entry_from(f, i);
			enum err e = read_one(f, i, &got, NULL);
			assert_int_equal(e, want->head.index == i ? OK : ERR_COMPACTED);
			if (e == OK) assert_true(slice_eq(buf_slice(&got), buf_slice(&want->bytes)));
		}
		assert_true(verify_count(f, s) > 0);
		struct segment_range bad;
		if (at % 16 == 0) {
			assert_int_equal(segment_index_rebuild(f->io, &f->place, s, &bad), OK);
			assert_all_readable(f);
		} else {
			file_flip(buf_str(&path), at, at % 8);
		}
	}
	assert_all_verified(f);
	buf_deinit(&path);
	buf_deinit(&got);
}

static void cuts_are_found(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 30, 1, 200);
	struct buf seg = { 0 }, idx = { 0 };
	const struct segment_info *s = &f->list.rows[0];
	file_path(f, s, SEGMENT_FILE_SEG, &seg);
	file_path(f, s, SEGMENT_FILE_IDX, &idx);
	/* With a truncated index, of any length, reads are slower and still correct. */
	for (uint64_t n = segment_row_at(s->entry_count); n-- > 0;) {
		assert_int_equal(truncate(buf_str(&idx), (off_t)n), 0);
		struct buf got = { 0 };
		assert_int_equal(read_one(f, 30, &got, NULL), OK);
		assert_true(slice_eq(buf_slice(&got), buf_slice(&f->entries[29].bytes)));
		assert_true(verify_count(f, s) > 0);
		buf_deinit(&got);
	}
	/* The next checkpoint repairs it. */
	checkpoint_write(f, MIB, 31, 40, 1, 200);
	assert_all_readable(f);
	assert_all_verified(f);
	s = &f->list.rows[0];
	for (uint64_t n = s->bytes; n-- > 0; n -= n % 13 < n ? n % 13 : 0) {
		struct segment_reader r;
		assert_int_equal(truncate(buf_str(&seg), (off_t)n), 0);
		/* Entries before the end of a truncated segment can be read. Those after it are reported as damaged. */
		assert_int_equal(segment_open(&r, f->io, &f->place, s), OK);
		struct buf got = { 0 };
		uint64_t next = 0, at = 1;
		while (segment_read(&r, at, 40, 1, false, &got, &next) == OK) at = next;
		assert_int_equal(r.bad.from, at);
		assert_int_equal(r.bad.to, 40);
		assert_true(got.n + SEGMENT_HEAD_BYTES <= n || at == 1);
		assert_true(at <= 40);
		buf_deinit(&got);
		segment_close(&r);
	}
	buf_deinit(&seg);
	buf_deinit(&idx);
}

static void lost_collect(void *arg, const struct segment_info *s, const char *what)
{
	buf_printf(arg, "%llu %s;", (unsigned long long)s->first_index, what);
}

static void directory_is_compared(void **state)
{
	struct fixture *f = *state;
	struct buf said = { 0 }, path = { 0 };
	checkpoint_write(f, 4 * KIB, 1, 20, 1, 1000);
	assert_true(f->list.count >= 3);
	assert_int_equal(segment_dir_compare(f->io, &f->place, &f->list, lost_collect, &said, &path), OK);
	assert_int_equal(said.n, 0);
	file_path(f, &f->list.rows[1], SEGMENT_FILE_SEG, &path);
	assert_int_equal(truncate(buf_str(&path), (off_t)f->list.rows[1].bytes - 1), 0);
	file_path(f, &f->list.rows[0], SEGMENT_FILE_SEG, &path);
	assert_int_equal(unlink(buf_str(&path)), 0);
	assert_int_equal(segment_dir_compare(f->io, &f->place, &f->list, lost_collect, &said, &path), OK);
	char want[128];
	(void)snprintf(
		want, sizeof want, "1 is missing;%llu is too short;", (unsigned long long)f->list.rows[1].first_index);
	CHECK_BUF(&said, want);
	struct segment_reader r;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), ERR_NOT_FOUND);
	segment_close(&r);
	buf_deinit(&said);
	buf_deinit(&path);
}

/* A damaged or missing last segment does not stop the group. It is closed and reported as damaged, and new entries are
 * written to a new segment. */
static void writer_continues_after_damage(void **state)
{
	struct fixture *f = *state;
	struct buf path = { 0 }, got = { 0 };
	checkpoint_write(f, MIB, 1, 10, 1, 100);
	file_path(f, &f->list.rows[0], SEGMENT_FILE_SEG, &path);
	assert_int_equal(unlink(buf_str(&path)), 0);
	struct segment_writer w;
	struct test_entry *e = entry_make(f, 11, 100);
	writer_begin(f, &w, MIB);
	assert_int_equal(segment_writer_add(&w, &e->head, buf_slice(&e->bytes)), OK);
	assert_int_equal(w.bad.from, 1);
	assert_int_equal(w.bad.to, 10);
	writer_end(f, &w);
	assert_int_equal(f->list.count, 2);
	assert_int_equal(read_one(f, 11, &got, NULL), OK);

	/* Damage in the middle of the last segment is found when it is sealed. The other entries stay readable. */
	checkpoint_write(f, MIB, 12, 30, 1, 100);
	file_path(f, &f->list.rows[1], SEGMENT_FILE_SEG, &path);
	file_flip(buf_str(&path), f->list.rows[1].bytes - 20, 3);
	writer_begin(f, &w, MIB);
	assert_int_equal(segment_writer_seal(&w), OK);
	assert_int_equal(w.bad.from, 30);
	assert_int_equal(w.bad.to, 30);
	writer_end(f, &w);
	assert_int_equal(f->list.rows[1].flags, SEGMENT_SEALED);
	assert_int_equal(read_one(f, 30, &got, NULL), ERR_CORRUPT);
	assert_int_equal(read_one(f, 29, &got, NULL), OK);
	buf_deinit(&path);
	buf_deinit(&got);
}

static void foreign_files_are_refused(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 10, 1, 100);
	struct segment_reader r;
	struct segment_place other = f->place;
	other.store++;
	assert_int_equal(segment_open(&r, f->io, &other, &f->list.rows[0]), ERR_CORRUPT);
	segment_close(&r);
	/* A higher format level is reported as such (S20). */
	struct buf path = { 0 };
	file_path(f, &f->list.rows[0], SEGMENT_FILE_SEG, &path);
	uint8_t head[SEGMENT_HEAD_BYTES];
	FILE *file = fopen(buf_str(&path), "r+b");
	assert_int_equal(fread(head, 1, sizeof head, file), sizeof head);
	le32_put(head + 4, SEGMENT_LEVEL + 1);
	le32_put(head + 60, crc32c(0, head, 60));
	rewind(file);
	assert_int_equal(fwrite(head, 1, sizeof head, file), sizeof head);
	assert_int_equal(fclose(file), 0);
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), ERR_FORMAT);
	segment_close(&r);
	buf_deinit(&path);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(every_flip_of_a_tail_is_found),
		TEST(every_flip_of_a_sealed_segment_is_found),
		TEST(flips_between_checkpoints_are_harmless),
		TEST(zeroes_over_an_entry_are_damage),
		TEST(holes_between_checkpoints_are_holes),
		TEST(every_flip_of_an_index_is_harmless),
		TEST(cuts_are_found),
		TEST(directory_is_compared),
		TEST(writer_continues_after_damage),
		TEST(foreign_files_are_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
