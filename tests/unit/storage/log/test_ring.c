/* SPDX-License-Identifier: Apache-2.0 */
/* The entries of a damaged group stay in the journal until an operator decides about them. The other groups
 * continue. */
#include "log_files.h"

enum { SLOTS = 4 };

/* Fills the journal with entries of group 1, without checkpoints. Then damages its second entry: the others are after a
 * gap. */
static void fill_with_entries_after_a_gap(struct fixture *f, const char *key)
{
	struct owner a, b;
	fixture_init(f);
	f->options.slot_count = SLOTS;
	f->options.key = key;
	fixture_open(f);
	owner_make(&a, f, 1);
	owner_make(&b, f, 2);
	owner_append_now(&a, 1, 100);
	owner_append_now(&b, 1, 100);
	owner_apply(&a);
	owner_apply(&b);
	checkpoints(f);
	checkpoints(f);
	io_timer_start(f->io, &f->log->checkpoints.retry, SECONDS(1000)); /* until then no checkpoint begins */
	while (log_admit(f->log, LOG_ADMIT_GROWS, 4100) == OK) {
		owner_append_now(&a, 1, 3800);
		owner_apply(&a);
	}
	io_timer_stop(f->io, &f->log->checkpoints.retry);
	const struct entry_location second = *locations_at(&a.g->locations, 2);
	char slot[32];
	kill_quietly(f);
	(void)snprintf(slot, sizeof slot, "journal/%02u", (unsigned)((second.use - 1) % SLOTS));
	file_flip(path_in(f, slot), (size_t)second.offset_div8 * 8 + 1000, 2);
}

static bool is_admitted_soon(struct fixture *f, uint64_t bytes)
{
	for (unsigned i = 0; i < 6000; i++) {
		if (log_admit(f->log, LOG_ADMIT_GROWS, bytes) == OK) return true;
		struct pause p = { .timer.fire = after, .f = f };
		io_timer_start(f->io, &p.timer, MILLIS(10));
		run(f);
	}
	return false;
}

/* Appends enough to reuse all slots several times. */
static void go_on(struct fixture *f, struct owner *b)
{
	owner_attach(b, f, 2);
	for (unsigned i = 0; i < 200; i++) {
		assert_true(is_admitted_soon(f, 4200));
		owner_append_now(b, 1, 4000);
		owner_apply(b);
	}
}

static void continue_beside_entries_after_a_gap(const char *key)
{
	struct fixture f;
	struct owner b;
	struct log_group_info info;
	uint64_t last_readable_index = 0;
	fill_with_entries_after_a_gap(&f, key);
	for (unsigned start = 0; start < 3; start++) {
		fixture_open(&f);
		assert_true(in_doubt(&f, 1));
		assert_false(in_doubt(&f, 2));
		assert_int_equal(last_of(&f, 2), 1 + 200 * start);
		log_group_info(log_group_find(f.log, 1), &info);
		if (start == 0) last_readable_index = info.last_readable_index;
		assert_int_equal(info.last_readable_index, last_readable_index);
		assert_true(log_group_find(f.log, 1)->after_gap_bytes > f.options.slot_bytes);
		struct owner a = { .f = &f, .g = log_group_find(f.log, 1) };
		assert_int_equal(read_and_check(&a, 3, last_readable_index), last_readable_index - 2);
		go_on(&f, &b);
		assert_in_range(f.log->journal.slot_count, SLOTS + 1, 3 * SLOTS);
		fixture_kill(&f);
	}
	fixture_deinit(&f);
}

static void other_groups_continue_beside_entries_after_a_gap(void **state)
{
	(void)state;
	continue_beside_entries_after_a_gap(NULL);
	continue_beside_entries_after_a_gap("renamed slots are read with this key");
}

/* A crash while slots are renamed from their names by use to the final ones, before and after the new count is
 * stored. */
static void a_change_that_was_interrupted_is_finished(void **state)
{
	(void)state;
	struct fixture f;
	struct owner b;
	fixture_init(&f);
	f.options.slot_count = SLOTS;
	fixture_open(&f);
	owner_make(&b, &f, 2);
	fixture_kill(&f);
	for (uint32_t count = SLOTS; count < SLOTS + 3; count++) {
		struct identity i;
		bool repaired;
		fixture_open(&f);
		go_on(&f, &b);
		uint64_t use = f.log->journal.use, last = last_of(&f, 2);
		uint32_t had = f.log->journal.slot_count;
		kill_quietly(&f);
		for (uint64_t u = use; u > use - had; u--) {
			char from[32], to[40], path[200];
			(void)snprintf(from, sizeof from, "journal/%02u", (unsigned)((u - 1) % had));
			(void)snprintf(to, sizeof to, "journal/use-%llu", (unsigned long long)u);
			strcpy(path, path_in(&f, from));
			/* Leaves one slot unrenamed. Only with the first count is its position certain to be correct
			 * either way. */
			if (count == SLOTS && u == use) continue;
			assert_int_equal(rename(path, path_in(&f, to)), 0);
		}
		struct io *io;
		assert_int_equal(io_uv_new(&io), OK);
		assert_int_equal(identity_load(io, f.dir, &i, &repaired), OK);
		i.counter++;
		i.slot_count = count;
		assert_int_equal(identity_store(io, f.dir, &i), OK);
		io_uv_free(io);
		file_write(path_in(&f, "journal/new-0"), "");
		fixture_open(&f);
		assert_int_equal(f.log->journal.slot_count, count);
		assert_false(is_there(&f, "journal/new-0"));
		assert_false(in_doubt(&f, 2));
		assert_int_equal(last_of(&f, 2), last);
		fixture_kill(&f);
	}
	fixture_deinit(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(other_groups_continue_beside_entries_after_a_gap),
		cmocka_unit_test(a_change_that_was_interrupted_is_finished),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
