/* SPDX-License-Identifier: Apache-2.0 */
/* The state store has two files. Damage to one of them loses nothing, and without both nothing is deleted. */
#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>

#include "log_files.h"

enum { ENTRIES = 200 };

static bool copy_is_there(const struct fixture *f) { return !f->log->state_copy.is_busy && f->log->state_copy.store; }

static void wait_for_copy(struct fixture *f)
{
	while (!copy_is_there(f)) checkpoints(f);
}

/* Two groups, each with several segments, as after a `kill -9`. */
static void stored_groups(struct fixture *f)
{
	struct owner a, b;
	fixture_begin(f, &a, 1);
	owner_make(&b, f, 2);
	wait_for_copy(f);
	for (unsigned i = 0; i < 4; i++) {
		admit(f, ENTRIES * 600);
		owner_append_now(&a, ENTRIES / 4, 500);
		owner_append_now(&b, ENTRIES / 4, 500);
		owner_apply(&a);
		owner_apply(&b);
		checkpoints(f);
	}
	checkpoints(f);
	kill_quietly(f);
}

static unsigned segments_count(struct fixture *f, uint64_t group)
{
	char path[200];
	unsigned count = 0;
	(void)snprintf(path, sizeof path, "%s/groups/%016llx/00000001", f->dir, (unsigned long long)group);
	DIR *d = opendir(path);
	for (struct dirent *e; d && (e = readdir(d)) != NULL;) count += strstr(e->d_name, ".seg") != NULL;
	if (d) (void)closedir(d);
	return count;
}

static void expect_whole(struct fixture *f)
{
	for (uint64_t id = 1; id <= 2; id++) {
		struct owner o;
		assert_non_null(log_group_find(f->log, id));
		assert_false(in_doubt(f, id));
		owner_attach(&o, f, id);
		assert_int_equal(o.applied, ENTRIES);
		assert_int_equal(read_and_check(&o, 1, ENTRIES), ENTRIES);
		log_group_detach(o.g);
	}
}

static void file_vanish(const char *path) { assert_int_equal(unlink(path), 0); }
static void file_cut(const char *path) { assert_int_equal(truncate(path, 5000), 0); }
static void file_zero_pages(const char *path)
{
	static const uint8_t zeroes[4096];
	struct stat st;
	int fd = open(path, O_WRONLY);
	assert_int_equal(fstat(fd, &st), 0);
	for (off_t at = 8192; at < st.st_size; at += 4096)
		assert_int_equal(pwrite(fd, zeroes, sizeof zeroes, at), sizeof zeroes);
	(void)close(fd);
}

static void damage_to_one_file_costs_nothing(void **state)
{
	(void)state;
	static void (*const damages[])(const char *path) = { file_vanish, file_cut, file_zero_pages };
	for (size_t i = 0; i < COUNT_OF(damages); i++) {
		for (unsigned which = 0; which < STATE_FILES; which++) {
			struct fixture f;
			stored_groups(&f);
			unsigned segments = segments_count(&f, 1);
			assert_true(segments > 1);
			damages[i](path_in(&f, state_file_names[which]));
			for (unsigned start = 0; start < 3; start++) {
				fixture_open(&f);
				expect_whole(&f);
				wait_for_copy(&f);
				fixture_close(&f);
				assert_int_equal(segments_count(&f, 1), segments);
			}
			/* The file was written again, so the other one may be damaged now. */
			assert_int_equal(unlink(path_in(&f, state_file_names[!which])), 0);
			fixture_open(&f);
			expect_whole(&f);
			fixture_end(&f);
		}
	}
}

static void copy_file(const char *from, const char *to)
{
	char command[500];
	(void)snprintf(command, sizeof command, "cp %s %s", from, to);
	assert_int_equal(system(command), 0);
}

static void an_older_file_put_back_costs_nothing(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	char older[100];
	stored_groups(&f);
	(void)snprintf(older, sizeof older, "%s.older", f.dir);
	copy_file(path_in(&f, state_file_names[0]), older);
	fixture_open(&f);
	owner_attach(&o, &f, 1);
	wait_for_copy(&f);
	for (unsigned i = 0; i < 3; i++) {
		owner_append_now(&o, 10, 500);
		owner_apply(&o);
		checkpoints(&f);
	}
	fixture_kill(&f);
	copy_file(older, path_in(&f, state_file_names[0]));
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		assert_false(in_doubt(&f, 1));
		owner_attach(&o, &f, 1);
		assert_int_equal(read_and_check(&o, 1, ENTRIES + 30), ENTRIES + 30);
		log_group_detach(o.g);
		fixture_close(&f);
	}
	assert_int_equal(unlink(older), 0);
	fixture_deinit(&f);
}

/* Writes entries until a single checkpoint has copied them. `older` is the first file as it was before that checkpoint.
 * Returns the number of entries. */
static uint64_t checkpoints_one_checkpoint(struct fixture *f, struct owner *o, const char *older)
{
	struct checkpoints *t = &f->log->checkpoints;
	for (unsigned i = 0; i < 100; i++) {
		uint64_t checkpoint = t->recorded.checkpoint;
		bool is_idle = t->phase == CHECKPOINT_IDLE;
		if (is_idle) copy_file(path_in(f, state_file_names[0]), older);
		owner_append_now(o, 1, 500);
		owner_apply(o);
		checkpoints(f);
		if (is_idle && t->recorded.checkpoint == checkpoint + 1 && t->phase == CHECKPOINT_IDLE)
			return o->applied;
	}
	fail_msg("no checkpoint ran alone");
	return 0;
}

/* A crash while the first file is written again leaves it incomplete. Files that only the older checkpoint needs may
 * have undetected damage. */
static void a_file_one_checkpoint_back_is_used_only_without_a_newer_one(void **state)
{
	(void)state;
	for (unsigned has_newer = 0; has_newer < 2; has_newer++) {
		struct fixture f;
		struct owner o;
		char older[100];
		fixture_begin(&f, &o, 1);
		wait_for_copy(&f);
		(void)snprintf(older, sizeof older, "%s.older", f.dir);
		uint64_t last = checkpoints_one_checkpoint(&f, &o, older);
		fixture_kill(&f);
		copy_file(older, path_in(&f, state_file_names[0]));
		if (!has_newer) assert_int_equal(unlink(path_in(&f, state_file_names[1])), 0);
		fixture_open(&f);
		assert_int_equal(f.log->state_copy.used, has_newer);
		assert_false(in_doubt(&f, 1));
		owner_attach(&o, &f, 1);
		assert_int_equal(read_and_check(&o, 1, last), last);
		assert_int_equal(unlink(older), 0);
		fixture_end(&f);
	}
}

static void without_both_files_no_segment_is_deleted(void **state)
{
	(void)state;
	struct fixture f;
	stored_groups(&f);
	unsigned segments = segments_count(&f, 1);
	for (unsigned which = 0; which < STATE_FILES; which++)
		assert_int_equal(unlink(path_in(&f, state_file_names[which])), 0);
	for (unsigned start = 0; start < 4; start++) {
		fixture_open(&f);
		assert_true(in_doubt(&f, 1) && in_doubt(&f, 2));
		checkpoints(&f);
		checkpoints(&f);
		fixture_close(&f);
		assert_int_equal(segments_count(&f, 1), segments);
	}
	fixture_deinit(&f);
}

/* ---- damage while the log runs ---- */

static void file_cut_to_one_page(const char *path) { assert_int_equal(truncate(path, 4096), 0); }

static void append_and_checkpoint(struct fixture *f, struct owner *o, unsigned count)
{
	struct waiter w;
	admit(f, (uint64_t)count * 600);
	owner_append_now(o, count, 500);
	owner_apply(o);
	log_checkpoint_now(f->log, wait_on(&w, f));
	run(f);
	assert_false(f->has_died);
}

/* The file in use is damaged: the checkpoint goes to the copy, and the damaged file is written again. */
static void a_running_log_continues_with_the_undamaged_file(void **state)
{
	(void)state;
	static void (*const damages[])(const char *path) = { file_cut, file_cut_to_one_page, file_zero_pages };
	for (size_t i = 0; i < COUNT_OF(damages); i++) {
		struct fixture f;
		struct owner o;
		fixture_begin(&f, &o, 1);
		f.is_quiet = true;
		for (unsigned round = 0; round < 4; round++) {
			unsigned used = f.log->state_copy.used;
			append_and_checkpoint(&f, &o, 50);
			wait_for_copy(&f);
			f.said[0] = '\0';
			assert_int_equal(log_state_files(f.log), 2);
			damages[i](path_in(&f, state_file_names[used]));
			append_and_checkpoint(&f, &o, 50);
			assert_int_equal(f.log->state_copy.used, !used);
			assert_non_null(strstr(f.said, state_file_names[used]));
		}
		wait_for_copy(&f);
		assert_int_equal(log_state_files(f.log), 2);
		/* Both files are complete: each of them is enough for a start. */
		kill_quietly(&f);
		for (unsigned which = 0; which < STATE_FILES; which++) {
			assert_int_equal(unlink(path_in(&f, state_file_names[which])), 0);
			fixture_open(&f);
			assert_false(in_doubt(&f, 1));
			owner_attach(&o, &f, 1);
			assert_int_equal(o.applied, 400);
			assert_int_equal(read_and_check(&o, 1, 400), 400);
			wait_for_copy(&f);
			fixture_close(&f);
		}
		fixture_deinit(&f);
	}
}

/* Without an undamaged file no checkpoint is possible. Entries are served, and appended until the journal is full. */
static void a_running_log_serves_entries_without_both_files(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	fixture_begin(&f, &o, 1);
	f.is_quiet = true;
	/* The journal still has all entries since the checkpoint before the last one. */
	for (unsigned i = 0; i < 5; i++) append_and_checkpoint(&f, &o, 10);
	wait_for_copy(&f);
	for (unsigned which = 0; which < STATE_FILES; which++) file_cut(path_in(&f, state_file_names[which]));
	uint64_t count = 50;
	for (; log_admit(f.log, LOG_ADMIT_GROWS, 600) == OK; count++) {
		owner_append_now(&o, 1, 500);
		owner_apply(&o);
	}
	/* The journal may be full before the first checkpoint has ended. */
	while (log_state_files(f.log) != 0 && !f.has_died) {
		struct pause p = { .timer.fire = after, .f = &f };
		io_timer_start(f.io, &p.timer, MILLIS(10));
		run(&f);
	}
	assert_false(f.has_died);
	assert_true(count > 100);
	assert_non_null(strstr(f.said, "both damaged"));
	assert_int_equal(read_and_check(&o, 1, count), count);
	fixture_close(&f);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		assert_true(in_doubt(&f, 1));
		fixture_close(&f);
	}
	fixture_deinit(&f);
}

/* Flips a bit in each copy of the text. */
static void file_flip_text(const char *path, struct slice text)
{
	struct stat st;
	int fd = open(path, O_RDWR);
	assert_int_equal(fstat(fd, &st), 0);
	size_t bytes = (size_t)st.st_size;
	uint8_t *all = mem_alloc(bytes);
	assert_int_equal(pread(fd, all, bytes, 0), bytes);
	for (size_t at = 0; at + text.n <= bytes; at++) all[at] ^= memcmp(all + at, text.p, text.n) == 0;
	assert_int_equal(pwrite(fd, all, bytes, 0), bytes);
	mem_free(all);
	(void)close(fd);
}

/* Leaves the file as a crash does between a commit and its record in the journal. */
static void file_commit_once_more(const char *path)
{
	struct io *io;
	struct state *s;
	struct state_head head;
	assert_int_equal(io_uv_new(&io), OK);
	assert_int_equal(state_lmdb.open(io, path, &s), OK);
	assert_int_equal(s->ops->head(s, &head), OK);
	head.checkpoint++;
	assert_int_equal(s->ops->commit(s, NULL, 0, &head), OK);
	s->ops->close(s);
	io_uv_free(io);
}

static void a_value_damaged_in_both_files_costs_one_group_its_state(void **state)
{
	static const char *const files[] = { "state.lmdb", "state-copy.lmdb" };
	const struct slice marker = SLICE("<marker>");
	(void)state;
	for (int is_ahead = 0; is_ahead < 2; is_ahead++) {
		struct fixture f;
		struct owner a, b;
		fixture_begin(&f, &a, 1);
		owner_make(&b, &f, 2);
		wait_for_copy(&f);
		for (unsigned i = 0; i < 4; i++) { /* until the journal cannot rebuild the state */
			admit(&f, ENTRIES * 600);
			owner_append_now(&a, ENTRIES / 4, 500);
			owner_append_now(&b, ENTRIES / 4, 500);
			owner_apply(&a);
			owner_apply(&b);
			a.sum = le64_get(marker.p);
			checkpoints(&f);
		}
		kill_quietly(&f);
		for (size_t i = 0; i < COUNT_OF(files); i++) {
			if (is_ahead) file_commit_once_more(path_in(&f, files[i]));
			file_flip_text(path_in(&f, files[i]), marker);
		}
		fixture_open(&f);
		assert_true(in_doubt(&f, 1));
		assert_false(in_doubt(&f, 2));
		fixture_end(&f);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(damage_to_one_file_costs_nothing),
		cmocka_unit_test(an_older_file_put_back_costs_nothing),
		cmocka_unit_test(a_file_one_checkpoint_back_is_used_only_without_a_newer_one),
		cmocka_unit_test(a_value_damaged_in_both_files_costs_one_group_its_state),
		cmocka_unit_test(without_both_files_no_segment_is_deleted),
		cmocka_unit_test(a_running_log_continues_with_the_undamaged_file),
		cmocka_unit_test(a_running_log_serves_entries_without_both_files),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
