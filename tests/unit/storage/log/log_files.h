/* SPDX-License-Identifier: Apache-2.0 */
/* log_files — changes the files of a log_fixture while no log has them open, and checks the state of its groups after a
 * start. */
#ifndef THEBES_TESTS_LOG_FILES_H
#define THEBES_TESTS_LOG_FILES_H

#include "log_fixture.h"
#include "bitflip.h"

static inline const char *path_in(const struct fixture *f, const char *name)
{
	static thread_local char path[200];
	(void)snprintf(path, sizeof path, "%s/%s", f->dir, name);
	return path;
}

/* The place of group 1, first generation. */
#define FIRST_SEGMENT "groups/0000000000000001/00000001/0000000000000001.seg"

static inline bool is_there(const struct fixture *f, const char *name) { return access(path_in(f, name), F_OK) == 0; }

static inline void file_write(const char *path, const char *text)
{
	FILE *out = fopen(path, "w");
	assert_non_null(out);
	assert_true(fputs(text, out) >= 0);
	assert_int_equal(fclose(out), 0);
}

/* Returns the offsets of the blocks in the current use of a slot. */
static inline unsigned blocks_of(const struct fixture *f, const char *slot, long *at, unsigned max)
{
	FILE *file = fopen(path_in(f, slot), "r");
	assert_non_null(file);
	unsigned count = 0;
	uint8_t head[BLOCK_HEAD_BYTES];
	uint64_t number = 0;
	for (long offset = 0; fseek(file, offset, SEEK_SET) == 0 && fread(head, sizeof head, 1, file) == 1;
		offset += BLOCK_ALIGN) {
		if (memcmp(head, "TBLK", 4) != 0 || le64_get(head + 24) != (uint64_t)offset) continue;
		if (le64_get(head + 16) <= number) break;
		number = le64_get(head + 16);
		if (count < max) at[count] = offset;
		count++;
	}
	assert_int_equal(fclose(file), 0);
	return count;
}

/* Flips a bit of the first slot, so many bytes into the block that is the `back`-th from the end. */
static inline void block_flip(const struct fixture *f, unsigned back, long into)
{
	long at[32];
	unsigned count = blocks_of(f, "journal/00", at, COUNT_OF(at));
	assert_in_range(count, back, COUNT_OF(at));
	file_flip(path_in(f, "journal/00"), (uint64_t)(at[count - back] + into), 2);
}

/* Damages the whole block. */
static inline void block_ruin(const struct fixture *f, unsigned back)
{
	for (long at = BLOCK_HEAD_BYTES; at < 700; at += 8) block_flip(f, back, at);
}

static inline bool in_doubt(struct fixture *f, uint64_t id)
{
	struct log_group_info info;
	struct log_group *g = log_group_find(f->log, id);
	assert_non_null(g);
	log_group_info(g, &info);
	assert_int_equal(info.in_doubt, log_group_doubt(g)[0] != '\0');
	return info.in_doubt;
}

static inline uint64_t last_of(struct fixture *f, uint64_t id)
{
	struct log_group_info info;
	log_group_info(log_group_find(f->log, id), &info);
	return info.last_index;
}

struct pause {
	struct io_timer timer;
	struct fixture *f;
};
static inline void after(struct io_timer *t)
{
	struct pause *p = CONTAINER_OF(t, struct pause, timer);
	p->f->done++;
	io_uv_stop(p->f->io);
}

/* Waits until the closing block is written. */
static inline void idle(struct fixture *f)
{
	while (!f->log->journal.is_closing_last || f->log->journal.in_flight) {
		struct pause p = { .timer.fire = after, .f = f };
		io_timer_start(f->io, &p.timer, MILLIS(10));
		run(f);
	}
}

/* For f.at_work, with the owner. Separates the table of the next use from the copies of moved entries. */
static inline void vote_in_a_block_of_its_own(void *arg)
{
	struct owner *o = arg;
	log_vote(o->g, 1, 42, NULL);
	journal_submit(o->f->log);
}

/* Creates two groups and kills the log. Group 1 has 3 entries in three blocks, group 2 has one entry. `closing`: with a
 * closing block at the end. */
static inline void two_groups(struct fixture *f, bool closing)
{
	struct owner a, b;
	fixture_begin(f, &a, 1);
	owner_make(&b, f, 2);
	for (unsigned i = 0; i < 3; i++) owner_append_now(&a, 1, 100);
	owner_append_now(&b, 1, 100);
	if (closing) idle(f);
	kill_quietly(f);
}

/* Does the same and opens the log again after damage to entry 2 of group 1: the group is in doubt, and entry 3 is after
 * the gap. */
static inline void two_groups_with_a_gap(struct fixture *f)
{
	two_groups(f, true);
	/* The blocks are: table, two MAKEs, entries 1 2 3 of group 1, entry of group 2, closing. This is entry 2. */
	block_flip(f, 4, 180);
	fixture_open(f);
	assert_true(in_doubt(f, 1));
	assert_int_equal(last_of(f, 1), 1);
}

/* Flips a bit in the body of this entry, in each copy in the journal. */
static inline void entry_flip_at(const struct fixture *f, uint64_t group, uint64_t index, size_t before_payload)
{
	uint8_t bytes[64 * 1024], want[16];
	unsigned found = 0;
	le64_put(want, body_value(group, index));
	le64_put(want + 8, body_value(group, index));
	for (uint32_t k = 0; k < f->options.slot_count; k++) {
		char name[32];
		(void)snprintf(name, sizeof name, "journal/%02u", k);
		FILE *file = fopen(path_in(f, name), "r");
		assert_non_null(file);
		size_t n = fread(bytes, 1, sizeof bytes, file), at = 0;
		assert_int_equal(fclose(file), 0);
		while (at + sizeof want <= n && memcmp(bytes + at, want, sizeof want) != 0) at++;
		if (at + sizeof want > n) continue;
		file_flip(path_in(f, name), at - before_payload, 2);
		found++;
	}
	assert_true(found > 0);
}

static inline void entry_flip(const struct fixture *f, uint64_t group, uint64_t index)
{
	entry_flip_at(f, group, index, 0);
}

/* Flips a bit in the head of this entry, so that neither its end nor the entries after it in the block can be found. */
static inline void entry_head_flip(const struct fixture *f, uint64_t group, uint64_t index)
{
	entry_flip_at(f, group, index, ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES + RECORD_HEAD_BYTES);
}

#endif
