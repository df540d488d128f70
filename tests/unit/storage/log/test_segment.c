/* SPDX-License-Identifier: Apache-2.0 */
/* Segments on a real disk: entries can be read by index and by sequence, and a rewrite leaves out dead entries. */
#include "segment_fixture.h"
#include "thebes/io_impl.h"

/* ---- writing and reading ---- */

static void entries_come_back(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, 16 * KIB, 1, 40, 1, 500);
	checkpoint_write(f, 16 * KIB, 41, 41, 1, 10);
	checkpoint_write(f, 16 * KIB, 42, 160, 1, 900);
	assert_true(f->list.count > 3);
	for (uint32_t i = 0; i + 1 < f->list.count; i++) {
		assert_int_equal(f->list.rows[i].flags, SEGMENT_SEALED);
		assert_int_equal(f->list.rows[i].last_index + 1, f->list.rows[i + 1].first_index);
		assert_true(f->list.rows[i].bytes <= 16 * KIB);
	}
	assert_int_equal(f->list.rows[f->list.count - 1].flags, 0);
	assert_all_readable(f);
	assert_all_verified(f);
}

static void holes_are_holes(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 3, 60, 3, 200);
	checkpoint_write(f, MIB, 64, 90, 2, 5000);
	assert_all_readable(f);
	assert_all_verified(f);

	/* With `holes` a read skips holes, without it the read stops before the first. */
	struct segment_reader r;
	struct buf got = { 0 };
	uint64_t next = 0;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
	assert_int_equal(segment_read(&r, 1, 65, UINT64_MAX, true, &got, &next), OK);
	assert_int_equal(next, 66);
	struct slice in = buf_slice(&got), body;
	struct entry_head h;
	unsigned count = 0;
	while (entry_next(&in, &h, &body) == OK) assert_int_equal(h.index, f->entries[count++].head.index);
	assert_int_equal(count, 21);
	buf_clear(&got);
	assert_int_equal(segment_read(&r, 66, UINT64_MAX - 1, UINT64_MAX, false, &got, &next), OK);
	assert_int_equal(next, 67);
	assert_int_equal(segment_read(&r, 4, 5, UINT64_MAX, true, &got, &next), OK);
	assert_int_equal(next, 6);
	assert_int_equal(segment_read(&r, 1, 2, 100, false, &got, &next), OK);
	assert_int_equal(next, 1);
	segment_close(&r);
	buf_deinit(&got);
}

static void reads_are_bounded(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 100, 1, 300);
	struct segment_reader r;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
	struct buf got = { 0 };
	uint64_t next = 1, at = 1;
	while (at <= 100) {
		buf_clear(&got);
		assert_int_equal(segment_read(&r, at, 100, 1000, false, &got, &next), OK);
		assert_true(next > at);
		assert_true(got.n <= 1000);
		at = next;
	}
	buf_clear(&got);
	assert_int_equal(segment_read(&r, 5, 100, 1, false, &got, &next), OK);
	assert_int_equal(next, 6);
	segment_close(&r);
	buf_deinit(&got);
}

static void large_entries_come_back(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 8, 1, 700 * KIB);
	assert_true(f->list.count >= 2);
	assert_all_readable(f);
	assert_all_verified(f);
}

/* The .idx has more rows than fit in one page. Lookups read several pages, and none needs a scan. */
static void long_segments_are_searched(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 250, 1, 40);
	checkpoint_write(f, MIB, 251, 500, 1, 40);
	assert_int_equal(f->list.count, 1);
	assert_all_readable(f);
	struct segment_reader r;
	struct buf got = { 0 };
	uint64_t next = 0;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
	for (uint64_t index = 1; index <= 500; index += 7) {
		assert_int_equal(segment_read(&r, 501 - index, 501 - index, 1, false, &got, &next), OK);
		assert_int_equal(segment_read(&r, index, index, 1, false, &got, &next), OK);
	}
	assert_false(r.index_is_bad);
	segment_close(&r);
	buf_deinit(&got);
}

static bool each_count(void *arg, const struct entry_head *h, struct slice entry)
{
	uint64_t *next = arg;
	assert_int_equal(h->index, *next);
	assert_int_equal(entry.n, entry_bytes(h->body_bytes));
	++*next;
	return true;
}

static void walk_begins_anywhere(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 30, 1, 300);
	struct segment_reader r;
	assert_int_equal(segment_open(&r, f->io, &f->place, &f->list.rows[0]), OK);
	for (uint64_t from = 1; from <= 31; from++) {
		uint64_t next = from;
		assert_int_equal(segment_each(&r, from, each_count, &next), OK);
		assert_int_equal(next, 31);
	}
	segment_close(&r);
}

/* No checkpoint writes into a sector that an earlier one wrote (S2). */
static void checkpoints_keep_to_their_sectors(void **state)
{
	struct fixture *f = *state;
	uint64_t end = 0;
	for (uint64_t i = 1; i <= 10; i++) {
		struct segment_writer w;
		writer_begin(f, &w, MIB);
		struct test_entry *e = entry_make(f, i, 3000);
		assert_int_equal(segment_writer_add(&w, &e->head, buf_slice(&e->bytes)), OK);
		writer_end(f, &w);
		uint64_t begin = f->list.rows[0].bytes - e->bytes.n;
		assert_int_equal(begin, i == 1 ? SEGMENT_HEAD_BYTES : round_up(end, SEGMENT_ALIGN));
		end = f->list.rows[0].bytes;
	}
	assert_all_readable(f);
	assert_all_verified(f);
}

/* A failed checkpoint, or one that the state store lost, leaves bytes and files. The next one overwrites them. */
static void leftovers_are_written_over(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, 8 * KIB, 1, 10, 1, 300);
	unsigned count = f->count;
	uint64_t seq = f->seq;
	struct segment_list before = { 0 };
	segment_list_copy(&before, &f->list);
	checkpoint_write(f, 8 * KIB, 11, 80, 1, 300);
	assert_true(f->list.count > before.count);
	segment_list_deinit(&f->list);
	f->list = before;
	while (f->count > count) {
		buf_deinit(&f->entries[--f->count].bytes);
		f->entries[f->count] = (struct test_entry) { 0 };
	}
	f->seq = seq;
	assert_all_readable(f);
	checkpoint_write(f, 8 * KIB, 11, 60, 2, 300);
	assert_all_readable(f);
	assert_all_verified(f);
}

/* ---- rewriting and cleaning ---- */

static bool keep_odd(void *arg, struct entry_head *h, struct slice *entry)
{
	(void)arg;
	(void)entry;
	return h->index % 2 == 1;
}
static bool keep_none(void *arg, struct entry_head *h, struct slice *entry)
{
	(void)arg;
	(void)entry;
	(void)h;
	return false;
}

static unsigned files_count(struct fixture *f)
{
	struct buf path = { 0 };
	DIR *dir = opendir(segment_dir_path(&f->place, &path));
	assert_non_null(dir);
	unsigned count = 0;
	for (struct dirent *d; (d = readdir(dir)) != NULL;) count += d->d_name[0] != '.';
	assert_int_equal(closedir(dir), 0);
	buf_deinit(&path);
	return count;
}

static void rewriting_leaves_out_the_dead(void **state)
{
	struct fixture *f = *state;
	checkpoint_write(f, MIB, 1, 40, 1, 200);
	struct segment_info out;
	struct segment_range bad;
	assert_int_equal(segment_rewrite(f->io, &f->place, &f->list.rows[0], 1, keep_odd, NULL, &out, &bad), OK);
	assert_int_equal(out.entry_count, 20);
	assert_int_equal(out.first_index, 1);
	assert_int_equal(out.last_index, 39);
	assert_int_equal(out.rewrite, 1);
	assert_int_equal(out.flags, SEGMENT_SEALED);
	/* The old segment remains complete. */
	assert_all_readable(f);
	struct segment_list old = f->list;
	f->list = (struct segment_list) { 0 };
	segment_list_push(&f->list, &out);
	unsigned kept = 0;
	for (unsigned i = 0; i < f->count; i++) {
		struct test_entry e = f->entries[i];
		if (e.head.index % 2 == 1)
			f->entries[kept++] = e;
		else
			buf_deinit(&e.bytes);
	}
	f->count = kept;
	f->seq = f->entries[kept - 1].head.seq_last;
	assert_all_readable(f);
	assert_all_verified(f);

	/* Cleaning keeps the segments in any of the lists. */
	const struct segment_list *lists[] = { &old, &f->list };
	assert_int_equal(files_count(f), 4);
	assert_int_equal(segment_dir_clean(f->io, &f->place, lists, 2), OK);
	assert_int_equal(files_count(f), 4);
	assert_int_equal(segment_dir_clean(f->io, &f->place, lists + 1, 1), OK);
	assert_int_equal(files_count(f), 2);
	assert_all_readable(f);

	assert_int_equal(segment_rewrite(f->io, &f->place, &f->list.rows[0], 1, keep_none, NULL, &out, &bad), OK);
	assert_int_equal(out.entry_count, 0);
	assert_int_equal(files_count(f), 2);
	assert_int_equal(segment_unlink(f->io, &f->place, &f->list.rows[0]), OK);
	assert_int_equal(segment_unlink(f->io, &f->place, &f->list.rows[0]), OK);
	assert_int_equal(files_count(f), 0);
	segment_list_deinit(&old);
}

static void rewriting_damage_is_refused(void **state)
{
	struct fixture *f = *state;
	struct buf path = { 0 };
	checkpoint_write(f, MIB, 1, 40, 1, 200);
	file_path(f, &f->list.rows[0], SEGMENT_FILE_SEG, &path);
	file_flip(buf_str(&path), f->list.rows[0].bytes - 20, 0);
	struct segment_info out;
	struct segment_range bad;
	assert_int_equal(
		segment_rewrite(f->io, &f->place, &f->list.rows[0], 1, keep_odd, NULL, &out, &bad), ERR_CORRUPT);
	assert_int_equal(bad.from, 40);
	assert_int_equal(files_count(f), 2);
	buf_deinit(&path);
}

static void infos_are_checked(void **state)
{
	(void)state;
	struct segment_info s = { .first_index = 10,
		.last_index = 20,
		.bytes = 64 + 64 * 3,
		.seq_last = 99,
		.flags = SEGMENT_SEALED,
		.entry_count = 3,
		.live_bytes = 100,
		.term_last = 4,
		.rewrite = 2,
		.generation = 7 },
			    got;
	uint8_t bytes[SEGMENT_INFO_BYTES];
	segment_info_encode(&s, bytes);
	assert_int_equal(segment_info_decode(bytes, &got), OK);
	assert_memory_equal(&got, &s, offsetof(struct segment_info, generation) + sizeof s.generation);
	static const struct {
		size_t at;
		uint32_t value;
	} lies[] = { { 0, 0 }, { 0, 21 }, { 16, 248 }, { 16, 260 }, { 32, 2 }, { 36, 0 }, { 36, 12 }, { 32, 0 } };
	for (size_t i = 0; i < COUNT_OF(lies); i++) {
		segment_info_encode(&s, bytes);
		le32_put(bytes + lies[i].at, lies[i].value);
		assert_int_equal(segment_info_decode(bytes, &got), ERR_CORRUPT);
	}
}

static const struct io_ops *real_ops;
static unsigned groups_list_count;

static enum err count_dir_list(struct io *io, const char *path, io_dir_each_fn *each, void *arg)
{
	const size_t n = strlen(path), end = strlen("/groups");
	groups_list_count += n > end && strcmp(path + n - end, "/groups") == 0;
	return real_ops->dir_list(io, path, each, arg);
}

/* Otherwise a checkpoint with n new groups reads n * n names. */
static void directory_is_made_without_reading_those_of_other_groups(void **state)
{
	struct fixture *f = *state;
	real_ops = f->io->ops;
	struct io_ops ops = *real_ops;
	ops.dir_list = count_dir_list;
	f->io->ops = &ops;
	groups_list_count = 0;
	for (unsigned round = 0; round < 2; round++) assert_int_equal(segment_dir_make(f->io, &f->place), OK);
	assert_int_equal(groups_list_count, 0);
	f->io->ops = real_ops;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(entries_come_back),
		TEST(holes_are_holes),
		TEST(reads_are_bounded),
		TEST(large_entries_come_back),
		TEST(long_segments_are_searched),
		TEST(walk_begins_anywhere),
		TEST(checkpoints_keep_to_their_sectors),
		TEST(leftovers_are_written_over),
		TEST(rewriting_leaves_out_the_dead),
		TEST(rewriting_damage_is_refused),
		TEST(directory_is_made_without_reading_those_of_other_groups),
		cmocka_unit_test(infos_are_checked),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
