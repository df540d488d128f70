/* SPDX-License-Identifier: Apache-2.0 */
/* A journal apart from its store (S28): each wrong directory is refused and changes no file, and the right one opens. */
#include <dirent.h>
#include <sys/stat.h>

#include "log_files.h"

/* The fixture's directory contains the store `store`, and `fast` and `other` for journals. */
struct site {
	struct fixture f;
	struct owner owner;
	char store[100], fast[100], other[100];
};

static void site_path(const struct site *s, const char *name, char out[100])
{
	assert_true(snprintf(out, 100, "%s/%s", s->f.dir, name) < 100);
}

static void site_mkdir(struct site *s, const char *name) { assert_int_equal(mkdir(path_in(&s->f, name), 0700), 0); }

static void site_move(struct site *s, const char *from, const char *to)
{
	char target[100];
	site_path(s, to, target);
	assert_int_equal(rename(path_in(&s->f, from), target), 0);
}

static void site_remove(struct site *s, const char *name)
{
	assert_int_equal(nftw(path_in(&s->f, name), fixture_remove, 16, FTW_DEPTH | FTW_PHYS), 0);
}

/* Returns a checksum of the names and bytes below `from`, except lock files. Copies them to `to` unless that is NULL. */
static uint32_t tree_walk(const char *from, const char *to)
{
	uint32_t sum = 0;
	DIR *dir = opendir(from);
	if (!dir) {
		uint8_t bytes[4096];
		FILE *in = fopen(from, "r"), *out = to ? fopen(to, "w") : NULL;
		assert_non_null(in);
		for (size_t n; (n = fread(bytes, 1, sizeof bytes, in)) > 0;) {
			sum = crc32c(sum, bytes, n);
			if (out) assert_int_equal(fwrite(bytes, 1, n, out), n);
		}
		assert_int_equal(fclose(in), 0);
		if (out) assert_int_equal(fclose(out), 0);
		return sum;
	}
	if (to) assert_int_equal(mkdir(to, 0700), 0);
	for (struct dirent *e; (e = readdir(dir)) != NULL;) {
		struct buf a = { 0 }, b = { 0 };
		if (e->d_name[0] == '.' || strcmp(e->d_name, "lock") == 0) continue;
		buf_printf(&a, "%s/%s", from, e->d_name);
		if (to) buf_printf(&b, "%s/%s", to, e->d_name);
		sum += crc32c(tree_walk(buf_str(&a), to ? buf_str(&b) : NULL), e->d_name, strlen(e->d_name));
		buf_deinit(&a);
		buf_deinit(&b);
	}
	assert_int_equal(closedir(dir), 0);
	return sum;
}

static void site_copy(struct site *s, const char *from, const char *to)
{
	char target[100];
	site_path(s, to, target);
	(void)tree_walk(path_in(&s->f, from), target);
}

static void site_swap(struct site *s, const char *a, const char *b)
{
	site_move(s, a, "swapped");
	site_move(s, b, a);
	site_move(s, "swapped", b);
}

static void site_init(struct site *s)
{
	fixture_init(&s->f);
	s->f.is_quiet = true;
	site_path(s, "store", s->store);
	site_path(s, "fast", s->fast);
	site_path(s, "other", s->other);
	site_mkdir(s, "store");
	site_mkdir(s, "fast");
	site_mkdir(s, "other");
	s->f.options.dir = s->store;
	s->f.options.journal_dir = s->fast;
}

/* Creates the store with ten entries of group 1, which only the journal has, and closes it. */
static void site_fill(struct site *s)
{
	fixture_open(&s->f);
	owner_make(&s->owner, &s->f, 1);
	owner_append_now(&s->owner, 10, 100);
	fixture_close(&s->f);
}

/* Appends ten more, in two blocks, and leaves the log open. */
static void site_append(struct site *s, unsigned checkpoint_count)
{
	fixture_open(&s->f);
	owner_attach(&s->owner, &s->f, 1);
	owner_append_now(&s->owner, 5, 100);
	owner_append_now(&s->owner, 5, 100);
	owner_apply(&s->owner);
	for (unsigned i = 0; i < checkpoint_count; i++) checkpoints(&s->f);
}

static void assert_has(struct site *s, uint64_t count)
{
	fixture_open(&s->f);
	assert_false(in_doubt(&s->f, 1));
	assert_int_equal(last_of(&s->f, 1), count);
	owner_attach(&s->owner, &s->f, 1);
	assert_int_equal(read_and_check(&s->owner, 1, count), count);
	fixture_close(&s->f);
}

static void assert_refused(struct site *s, const char *cause)
{
	const uint32_t before = tree_walk(s->f.dir, NULL);
	for (unsigned start = 0; start < 2; start++) {
		assert_int_equal(fixture_try_open(&s->f), ERR_INVALID);
		if (!strstr(s->f.why, cause)) fail_msg("%s", s->f.why);
		assert_int_equal(tree_walk(s->f.dir, NULL), before);
	}
}

static void a_device_that_is_not_mounted_is_refused(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_remove(&s, "fast");
	assert_refused(&s, "does not exist");
	file_write(path_in(&s.f, "fast"), "");
	assert_refused(&s, "is not a directory");
	site_remove(&s, "fast");
	site_mkdir(&s, "fast");
	site_mkdir(&s, "fast/lost+found");
	site_mkdir(&s, "fast/journal");
	site_mkdir(&s, "fast/journal/lost+found");
	site_fill(&s);
	assert_false(is_there(&s.f, "store/journal"));
	site_move(&s, "fast", "unmounted");
	assert_refused(&s, "does not exist");
	site_mkdir(&s, "fast");
	assert_refused(&s, "its journal is not in");
	site_mkdir(&s, "fast/journal");
	assert_refused(&s, "its journal is not in");
	site_swap(&s, "fast", "unmounted");
	assert_has(&s, 10);
	fixture_deinit(&s.f);
}

static void the_setting_and_the_folder_change_only_together(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	s.f.options.journal_dir = NULL;
	site_fill(&s);
	s.f.options.journal_dir = s.store;
	assert_refused(&s, "outside the store");
	s.f.options.journal_dir = s.fast;
	assert_refused(&s, "the journal is in the store");
	site_copy(&s, "store/journal", "fast/journal");
	assert_refused(&s, "The last start used the one in the store");
	site_remove(&s, "store/journal");
	s.f.options.journal_dir = NULL;
	assert_refused(&s, "If you have moved it, set journal.dir");
	s.f.options.journal_dir = s.fast;
	site_move(&s, "fast/journal/03", "03");
	assert_refused(&s, "Complete the move");
	site_move(&s, "03", "fast/journal/03");
	assert_has(&s, 10);

	s.f.options.journal_dir = NULL;
	assert_refused(&s, "had its journal in");
	s.f.options.journal_dir = s.other;
	assert_refused(&s, s.fast);
	site_move(&s, "fast/journal", "other/journal");
	assert_has(&s, 10);
	site_move(&s, "other/journal", "store/journal");
	s.f.options.journal_dir = NULL;
	assert_has(&s, 10);
	assert_false(is_there(&s.f, "store/" JOURNAL_PLACE_FILE));
	fixture_deinit(&s.f);
}

static void a_link_to_the_journal_is_no_second_journal(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	assert_int_equal(symlink("../fast/journal", path_in(&s.f, "store/journal")), 0);
	assert_has(&s, 10);
	fixture_deinit(&s.f);
}

static void the_journal_of_another_store_is_refused(void **state)
{
	struct site s, second;
	(void)state;
	site_init(&s);
	site_fill(&s);
	site_move(&s, "store", "unmounted");
	site_mkdir(&s, "store");
	assert_refused(&s, "is empty, but");
	file_write(path_in(&s.f, "store/birth"), ""); /* an interrupted creation deletes only its own files */
	assert_refused(&s, "is empty, but");
	s.f.options.journal_dir = s.other;
	site_fill(&s);
	s.f.options.journal_dir = s.fast;
	assert_refused(&s, "belongs to another store");
	file_write(path_in(&s.f, "store/" JOURNAL_LOST_FILE), "");
	assert_refused(&s, "belongs to another store");
	site_swap(&s, "store", "unmounted");

	site_init(&second);
	second.f.options.journal_dir = s.fast;
	fixture_open(&s.f);
	assert_int_equal(fixture_try_open(&second.f), ERR_LOCKED);
	assert_non_null(strstr(second.f.why, "a journal.dir of its own"));
	fixture_close(&s.f);
	assert_has(&s, 10);
	fixture_deinit(&second.f);
	fixture_deinit(&s.f);
}

static void an_older_copy_of_the_journal_is_refused(void **state)
{
	(void)state;
	for (unsigned checkpoint_count = 0; checkpoint_count < 4; checkpoint_count++) {
		struct site s;
		site_init(&s);
		site_fill(&s);
		site_copy(&s, "fast", "old");
		site_append(&s, checkpoint_count);
		fixture_close(&s.f);
		site_swap(&s, "fast", "old");
		assert_refused(&s, "is an older copy");
		site_move(&s, "fast/journal", "store/journal");
		s.f.options.journal_dir = NULL;
		assert_refused(&s, "is an older copy");
		site_swap(&s, "store/journal", "old/journal");
		assert_has(&s, 20);
		fixture_deinit(&s.f);
	}
}

static void an_older_copy_of_the_journal_is_refused_after_a_kill(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	site_copy(&s, "fast", "old");
	site_append(&s, 0);
	while (s.f.log->place.is_writing || s.f.log->place.block != s.f.log->journal.durable_number) {
		struct pause p = { .timer.fire = after, .f = &s.f };
		io_timer_start(s.f.io, &p.timer, MILLIS(10));
		run(&s.f);
	}
	fixture_kill(&s.f);
	site_swap(&s, "fast", "old");
	assert_refused(&s, "is an older copy");
	fixture_deinit(&s.f);
}

/* The journal completes a store that is at most one checkpoint older. */
static void an_older_copy_of_the_store_is_completed_or_refused(void **state)
{
	(void)state;
	for (unsigned checkpoint_count = 0; checkpoint_count < 4; checkpoint_count++) {
		struct site s;
		site_init(&s);
		site_fill(&s);
		site_copy(&s, "store", "old");
		site_append(&s, checkpoint_count);
		const uint64_t checkpoint = s.f.log->checkpoints.stored_checkpoint;
		fixture_close(&s.f);
		site_swap(&s, "store", "old");
		if (checkpoint > 1) {
			assert_refused(&s, "the store is an older copy");
			site_swap(&s, "store", "old");
		}
		assert_has(&s, 20);
		fixture_deinit(&s.f);
	}
}

static void a_lost_journal_is_given_up_once_and_never_accepted_again(void **state)
{
	(void)state;
	for (unsigned has_device = 0; has_device < 2; has_device++) {
		struct site s;
		site_init(&s);
		site_fill(&s);
		site_append(&s, 2);
		fixture_close(&s.f);
		file_write(path_in(&s.f, "store/" JOURNAL_LOST_FILE), "");
		assert_has(&s, 20);
		site_move(&s, "fast/journal", "other/journal");
		assert_refused(&s, "its journal is not in");

		file_write(path_in(&s.f, "store/" JOURNAL_LOST_FILE), "");
		if (!has_device) s.f.options.journal_dir = NULL;
		for (unsigned start = 0; start < 2; start++) {
			fixture_open(&s.f);
			assert_true(in_doubt(&s.f, 1) && log_may_miss_groups(s.f.log));
			assert_int_equal(last_of(&s.f, 1), 20);
			fixture_close(&s.f);
		}
		site_remove(&s, has_device ? "fast/journal" : "store/journal");
		s.f.options.journal_dir = s.other;
		assert_refused(&s, "belongs to another store");
		fixture_deinit(&s.f);
	}
}

static void an_older_copy_with_a_short_slot_is_in_doubt(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	site_copy(&s, "fast", "old");
	site_append(&s, 0);
	fixture_close(&s.f);
	site_swap(&s, "fast", "old");
	assert_int_equal(truncate(path_in(&s.f, "fast/journal/00"), (off_t)s.f.options.slot_bytes - 4096), 0);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&s.f);
		assert_true(in_doubt(&s.f, 1));
		fixture_kill(&s.f);
	}
	fixture_deinit(&s.f);
}

static void damage_to_the_right_journal_is_a_doubt_and_no_refusal(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	site_remove(&s, "store/" JOURNAL_PLACE_FILE);
	assert_has(&s, 10);
	site_remove(&s, "fast/journal/00");
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&s.f);
		assert_true(log_may_miss_groups(s.f.log));
		fixture_kill(&s.f);
	}
	fixture_deinit(&s.f);
}

/* Older versions refuse a level above their own, also that of a store with a low level. */
static void the_level_in_the_identity_shows_a_journal_apart(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	for (unsigned is_back = 0; is_back < 2; is_back++) {
		uint8_t head[8];
		FILE *file = fopen(path_in(&s.f, "store/identity.0"), "r");
		assert_int_equal(fread(head, sizeof head, 1, file), 1);
		assert_int_equal(fclose(file), 0);
		assert_int_equal(le32_get(head + 4), LOG_FORMAT_LEVEL_MIN | (is_back ? 0 : 0x20000));
		if (!is_back) site_move(&s, "fast/journal", "store/journal");
		s.f.options.journal_dir = NULL;
		assert_has(&s, 10);
	}
	fixture_deinit(&s.f);
}

static void an_interrupted_growth_is_finished_apart(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	site_fill(&s);
	site_move(&s, "fast/journal/00", "fast/journal/use-1");
	file_write(path_in(&s.f, "fast/journal/new-0"), "");
	assert_has(&s, 10);
	assert_true(is_there(&s.f, "fast/journal/00") && !is_there(&s.f, "fast/journal/new-0"));
	fixture_deinit(&s.f);
}

static void a_copy_from_before_a_move_is_refused_after_a_kill(void **state)
{
	(void)state;
	for (unsigned was_inside = 0; was_inside < 2; was_inside++) {
		struct site s;
		site_init(&s);
		const char *first = was_inside ? NULL : s.fast, *folder = was_inside ? "store/journal" : "fast/journal";
		s.f.options.journal_dir = first;
		site_fill(&s);
		site_copy(&s, folder, "other/journal");
		site_move(&s, folder, "old");
		s.f.options.journal_dir = s.other;
		fixture_open(&s.f);
		site_copy(&s, "store/" JOURNAL_PLACE_FILE, "place");
		owner_attach(&s.owner, &s.f, 1);
		owner_append_now(&s.owner, 10, 100);
		fixture_kill(&s.f);
		site_move(&s, "place", "store/" JOURNAL_PLACE_FILE); /* the kill came within a second of the start */
		site_move(&s, "old", folder);
		s.f.options.journal_dir = first;
		assert_refused(&s, "is an older copy");
		site_remove(&s, folder);
		s.f.options.journal_dir = s.other;
		assert_has(&s, 20);
		fixture_deinit(&s.f);
	}
}

static void an_interrupted_move_names_the_complete_copy(void **state)
{
	struct site s;
	(void)state;
	site_init(&s);
	s.f.options.journal_dir = NULL;
	site_fill(&s);
	s.f.options.journal_dir = s.fast;
	site_copy(&s, "store/journal", "fast/journal");
	site_move(&s, "fast/journal/00", "00");
	assert_refused(&s, "The last start used the one in the store. Put that one");
	site_move(&s, "00", "fast/journal/00");
	site_remove(&s, "store/journal/00");
	assert_refused(&s, "keep the one outside the store");
	site_remove(&s, "store/journal");
	assert_has(&s, 10);

	site_copy(&s, "fast/journal", "store/journal");
	site_remove(&s, "fast/journal/00");
	assert_refused(&s, "keep the one in the store");
	site_remove(&s, "fast/journal");
	s.f.options.journal_dir = NULL;
	assert_has(&s, 10);
	fixture_deinit(&s.f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_device_that_is_not_mounted_is_refused),
		cmocka_unit_test(the_setting_and_the_folder_change_only_together),
		cmocka_unit_test(a_link_to_the_journal_is_no_second_journal),
		cmocka_unit_test(the_journal_of_another_store_is_refused),
		cmocka_unit_test(an_older_copy_of_the_journal_is_refused),
		cmocka_unit_test(an_older_copy_of_the_journal_is_refused_after_a_kill),
		cmocka_unit_test(an_older_copy_of_the_store_is_completed_or_refused),
		cmocka_unit_test(a_lost_journal_is_given_up_once_and_never_accepted_again),
		cmocka_unit_test(an_older_copy_with_a_short_slot_is_in_doubt),
		cmocka_unit_test(damage_to_the_right_journal_is_a_doubt_and_no_refusal),
		cmocka_unit_test(the_level_in_the_identity_shows_a_journal_apart),
		cmocka_unit_test(an_interrupted_growth_is_finished_apart),
		cmocka_unit_test(a_copy_from_before_a_move_is_refused_after_a_kill),
		cmocka_unit_test(an_interrupted_move_names_the_complete_copy),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
