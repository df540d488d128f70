/* SPDX-License-Identifier: Apache-2.0 */
/* segment_fixture — the entries of a group in memory, and segments in a real directory that must contain the same
 * entries. */
#ifndef THEBES_TESTS_SEGMENT_FIXTURE_H
#define THEBES_TESTS_SEGMENT_FIXTURE_H

#include "bitflip.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "segments/segment_file.h"
#include "thebes/io_uv.h"

/* ---- a group's entries, in memory and in a directory ---- */

enum { ENTRIES_MAX = 512 };
struct fixture {
	struct io *io;
	char dir[64];
	struct segment_place place;
	struct segment_list list;
	struct test_entry {
		struct entry_head head;
		struct buf bytes;
	} entries[ENTRIES_MAX];
	unsigned count;
	uint64_t seq;
	struct prng rng;
};

static inline int setup(void **state)
{
	struct fixture *f = NEW(struct fixture);
	strcpy(f->dir, "/tmp/thebes-segment-XXXXXX");
	assert_non_null(mkdtemp(f->dir));
	assert_int_equal(io_uv_new(&f->io), OK);
	struct buf path = { 0 };
	buf_printf(&path, "%s/groups", f->dir);
	assert_int_equal(io_dir_make(f->io, buf_str(&path)), OK);
	buf_deinit(&path);
	f->place = (struct segment_place) { f->dir, 7, 1, 0x1122334455667788, NULL };
	prng_init(&f->rng, 42);
	*state = f;
	return 0;
}

static inline int teardown(void **state)
{
	struct fixture *f = *state;
	struct buf path = { 0 };
	assert_int_equal(segment_dir_remove(f->io, &(struct segment_place) { f->dir, 7, 0, 0, NULL }), OK);
	buf_printf(&path, "%s/groups", f->dir);
	assert_int_equal(io_dir_remove(f->io, buf_str(&path)), OK);
	assert_int_equal(io_dir_remove(f->io, f->dir), OK);
	buf_deinit(&path);
	for (unsigned i = 0; i < f->count; i++) buf_deinit(&f->entries[i].bytes);
	segment_list_deinit(&f->list);
	io_uv_free(f->io);
	mem_free(f);
	return 0;
}

/* Creates the entry with this index and a body of random length below body_max. */
static inline struct test_entry *entry_make(struct fixture *f, uint64_t index, size_t body_max)
{
	assert_true(f->count < ENTRIES_MAX);
	struct test_entry *e = &f->entries[f->count++];
	size_t n = prng_below(&f->rng, body_max);
	uint64_t records = prng_below(&f->rng, 3);
	f->seq += records;
	e->head = (struct entry_head) { .kind = ENTRY_COMMAND,
		.group = 7,
		.index = index,
		.term = 1 + index / 10,
		.commit = index - 1,
		.seq_last = f->seq,
		.record_count = (uint32_t)records };
	uint8_t *p = buf_reserve(&e->bytes, entry_bytes(n));
	memset(p, 0, entry_bytes(n));
	for (size_t i = 0; i < n; i++) p[ENTRY_HEAD_BYTES + i] = (uint8_t)prng_next(&f->rng);
	entry_head_encode(&e->head, slice_of(p + ENTRY_HEAD_BYTES, n), p);
	e->bytes.n = entry_bytes(n);
	return e;
}

static inline void writer_begin(struct fixture *f, struct segment_writer *w, uint64_t bytes_max)
{
	segment_writer_init(w, f->io, &f->place, bytes_max, &f->list);
}

static inline void writer_end(struct fixture *f, struct segment_writer *w)
{
	assert_int_equal(segment_writer_sync(w), OK);
	segment_list_deinit(&f->list);
	segment_list_copy(&f->list, &w->list);
	segment_writer_deinit(w);
}

static inline void tail_seal(struct fixture *f)
{
	struct segment_writer w;
	writer_begin(f, &w, MIB);
	assert_int_equal(segment_writer_seal(&w), OK);
	writer_end(f, &w);
}

/* Writes one checkpoint: entries [from, to] in steps of `step`. Steps above 1 leave holes. */
static inline void checkpoint_write(
	struct fixture *f, uint64_t bytes_max, uint64_t from, uint64_t to, uint64_t step, size_t body_max)
{
	struct segment_writer w;
	writer_begin(f, &w, bytes_max);
	for (uint64_t i = from; i <= to; i += step) {
		struct test_entry *e = entry_make(f, i, body_max);
		assert_int_equal(segment_writer_add(&w, &e->head, buf_slice(&e->bytes)), OK);
	}
	assert_int_equal(w.bad.from, 0);
	writer_end(f, &w);
}

/* Returns the first entry of the fixture with this index or a higher one, or NULL. */
static inline const struct test_entry *entry_from(const struct fixture *f, uint64_t index)
{
	for (unsigned i = 0; i < f->count; i++)
		if (f->entries[i].head.index >= index) return &f->entries[i];
	return NULL;
}

static inline const struct test_entry *entry_from_seq(const struct fixture *f, uint64_t seq)
{
	for (unsigned i = 0; i < f->count; i++)
		if (f->entries[i].head.seq_last >= seq) return &f->entries[i];
	return NULL;
}

/* Reads the entry with this index. ERR_COMPACTED: it is in a hole. */
static inline enum err read_one(struct fixture *f, uint64_t index, struct buf *out, bool *index_is_bad)
{
	struct segment_reader r;
	uint32_t at = segment_list_find(&f->list, index);
	if (at == f->list.count) return ERR_COMPACTED;
	uint64_t next = 0;
	enum err e = segment_open(&r, f->io, &f->place, &f->list.rows[at]);
	if (e == OK) e = segment_read(&r, index, index, 1, false, out, &next);
	if (e == OK && next == index) e = ERR_COMPACTED;
	if (e == ERR_CORRUPT) assert_true(r.bad.from <= index && index <= r.bad.to);
	if (index_is_bad) *index_is_bad = r.index_is_bad;
	segment_close(&r);
	return e;
}

/* Checks that reads by index and by sequence return the fixture's entries, and that the rows of the .idx are used. */
static inline void assert_all_readable(struct fixture *f)
{
	struct buf got = { 0 };
	uint64_t last = f->entries[f->count - 1].head.index;
	for (uint64_t i = 1; i <= last; i++) {
		const struct test_entry *want = entry_from(f, i);
		bool index_is_bad;
		buf_clear(&got);
		enum err e = read_one(f, i, &got, &index_is_bad);
		assert_false(index_is_bad);
		assert_int_equal(e, want->head.index == i ? OK : ERR_COMPACTED);
		if (e == OK) assert_true(slice_eq(buf_slice(&got), buf_slice(&want->bytes)));
	}
	for (uint64_t seq = 1; seq <= f->seq; seq++) {
		struct segment_reader r;
		buf_clear(&got);
		assert_int_equal(
			segment_open(&r, f->io, &f->place, &f->list.rows[segment_list_find_seq(&f->list, seq)]), OK);
		assert_int_equal(segment_read_seq(&r, seq, &got), OK);
		assert_false(r.index_is_bad);
		assert_true(slice_eq(buf_slice(&got), buf_slice(&entry_from_seq(f, seq)->bytes)));
		segment_close(&r);
	}
	buf_deinit(&got);
}

static inline void damage_count(void *arg, const struct segment_damage *d)
{
	assert_non_null(d->what);
	++*(unsigned *)arg;
}

static inline unsigned verify_count(struct fixture *f, const struct segment_info *s)
{
	struct segment_reader r;
	unsigned said = 0;
	assert_int_equal(segment_open(&r, f->io, &f->place, s), OK);
	assert_int_equal(segment_verify(&r, damage_count, &said), OK);
	segment_close(&r);
	return said;
}

static inline void assert_all_verified(struct fixture *f)
{
	for (uint32_t i = 0; i < f->list.count; i++) assert_int_equal(verify_count(f, &f->list.rows[i]), 0);
}

static inline void file_path(struct fixture *f, const struct segment_info *s, enum segment_file kind, struct buf *out)
{
	(void)segment_path(&f->place, s, kind, out);
}

#endif
