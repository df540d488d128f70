/* SPDX-License-Identifier: Apache-2.0 */
/* Starting when a slot, a segment or the state store is missing. */
#include <sys/stat.h>

#include "log_files.h"

static void missing_slot_with_all_groups_loses_them(void **state)
{
	(void)state;
	struct fixture f;
	two_groups(&f, true);
	assert_int_equal(unlink(path_in(&f, "journal/00")), 0);
	fixture_open(&f);
	assert_null(log_group_find(f.log, 1)); /* no record of it remains */
	fixture_end(&f);
}

/* The slot that would have been used next. Only the mark proves that it was not started. */
static void slot_that_was_not_started_may_be_missing(void **state)
{
	(void)state;
	for (int has_mark = 0; has_mark < 2; has_mark++) {
		struct fixture f;
		two_groups(&f, true);
		assert_int_equal(unlink(path_in(&f, "journal/01")), 0);
		if (!has_mark) assert_int_equal(unlink(path_in(&f, "journal/current")), 0);
		fixture_open(&f);
		assert_int_equal(in_doubt(&f, 1), !has_mark);
		assert_int_equal(in_doubt(&f, 2), !has_mark);
		assert_int_equal(last_of(&f, 1), 3);
		fixture_end(&f);
	}
}

static struct log_group *make_now(struct fixture *f, uint64_t id)
{
	struct waiter w;
	struct log_group *g;
	assert_int_equal(log_group_create(f->log, id, SLICE("conf"), wait_on(&w, f), &g), OK);
	run(f);
	return g;
}

/* S7, S18: a lost slot contained the records that created groups. Groups that are created again must not be treated as
 * new. */
static void missing_group_is_created_in_doubt(void **state)
{
	(void)state;
	struct fixture f;
	struct waiter w;
	two_groups(&f, true);
	assert_int_equal(unlink(path_in(&f, "journal/00")), 0);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		assert_null(log_group_find(f.log, 1));
		assert_true(log_may_miss_groups(f.log));
		fixture_close(&f);
	}
	fixture_open(&f);
	(void)make_now(&f, 1);
	assert_true(in_doubt(&f, 1));
	log_groups_restored(f.log, wait_on(&w, &f));
	run(&f);
	assert_false(log_may_miss_groups(f.log));
	(void)make_now(&f, 7);
	assert_false(in_doubt(&f, 7));
	fixture_close(&f);
	fixture_open(&f);
	assert_false(log_may_miss_groups(f.log));
	assert_true(in_doubt(&f, 1));
	assert_false(in_doubt(&f, 7));
	fixture_end(&f);
}

static void unneeded_slot_may_be_missing(void **state)
{
	(void)state;
	struct fixture f;
	two_groups(&f, true);
	assert_int_equal(unlink(path_in(&f, "journal/04")), 0);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	fixture_close(&f);
	struct stat st;
	assert_int_equal(stat(path_in(&f, "journal/04"), &st), 0);
	assert_int_equal(st.st_size, 65536);
	fixture_deinit(&f);
}

static void checkpointed_groups(struct fixture *f)
{
	struct owner a, b;
	fixture_begin(f, &a, 1);
	owner_make(&b, f, 2);
	owner_append_now(&a, 20, 500);
	owner_append_now(&b, 20, 500);
	owner_apply(&a);
	owner_apply(&b);
	checkpoints(f);
	checkpoints(f);
	kill_quietly(f);
}

/* Group 1 is checkpointed. Group 2 has entries only in the newest slot. */
static uint32_t newest_of_group_2(struct fixture *f)
{
	struct owner b;
	checkpointed_groups(f);
	fixture_open(f);
	owner_attach(&b, f, 2);
	owner_append_now(&b, 3, 500);
	uint32_t newest = (uint32_t)(f->log->journal.use - 1) % f->options.slot_count;
	kill_quietly(f);
	return newest;
}

/* Removes each slot in turn. Checkpointed entries need no slot, and the loss of the newest one affects only groups with
 * records in it. */
static void missing_slot_affects_groups_with_records_in_it(void **state)
{
	(void)state;
	for (uint32_t k = 0; k < 6; k++) {
		struct fixture f;
		char name[32];
		uint32_t newest = newest_of_group_2(&f);
		(void)snprintf(name, sizeof name, "journal/%02u", k);
		assert_int_equal(unlink(path_in(&f, name)), 0);
		for (unsigned start = 0; start < 2; start++) {
			fixture_open(&f);
			assert_false(in_doubt(&f, 1));
			assert_int_equal(in_doubt(&f, 2), k == newest);
			assert_false(log_may_miss_groups(f.log));
			assert_int_equal(last_of(&f, 2), k == newest ? 20 : 23);
			fixture_kill(&f);
		}
		fixture_deinit(&f);
	}
}

/* Truncated by one byte, or to the written part: nothing is lost. */
static void slot_truncated_after_its_blocks_is_repaired(void **state)
{
	(void)state;
	for (uint32_t k = 0; k < 6; k++) {
		for (unsigned by = 0; by < 2; by++) {
			struct fixture f;
			struct owner a, b;
			char name[32];
			struct stat st;
			(void)newest_of_group_2(&f);
			(void)snprintf(name, sizeof name, "journal/%02u", k);
			assert_int_equal(truncate(path_in(&f, name), by ? 60 * 1024 : 64 * 1024 - 1), 0);
			fixture_open(&f);
			assert_false(in_doubt(&f, 1) || in_doubt(&f, 2));
			owner_attach(&a, &f, 1);
			owner_attach(&b, &f, 2);
			assert_int_equal(read_and_check(&a, 1, 20), 20);
			assert_int_equal(read_and_check(&b, 1, 23), 23);
			assert_int_equal(stat(path_in(&f, name), &st), 0);
			assert_int_equal(st.st_size, 64 * 1024);
			fixture_end(&f);
		}
	}
}

/* No successor is left that proves that the block was durable. */
static void slot_truncated_behind_a_damaged_block_is_a_loss(void **state)
{
	(void)state;
	for (long into = 0; into <= BLOCK_HEAD_BYTES; into += 4) {
		struct fixture f;
		long at[32];
		two_groups(&f, true);
		unsigned count = blocks_of(&f, "journal/00", at, COUNT_OF(at));
		block_flip(&f, 4, into);
		assert_int_equal(truncate(path_in(&f, "journal/00"), at[count - 3]), 0);
		fixture_open(&f);
		assert_true(in_doubt(&f, 1) && in_doubt(&f, 2));
		fixture_end(&f);
	}
}

static void missing_segment_puts_its_group_in_doubt(void **state)
{
	(void)state;
	struct fixture f;
	struct log_group_info info;
	checkpointed_groups(&f);
	assert_int_equal(unlink(path_in(&f, FIRST_SEGMENT)), 0);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_false(in_doubt(&f, 2));
	log_group_info(log_group_find(f.log, 1), &info);
	assert_int_equal(info.damaged_from, 1);
	assert_int_equal(info.damaged_to, 20);
	assert_int_equal(info.contiguous_from, 21);
	assert_int_equal(info.state_index, 20);
	fixture_end(&f);
}

/* The journal has a record of the first doubt behind the place that is damaged later. */
static void older_doubt_does_not_commit_replaced_entries(void **state)
{
	(void)state;
	struct fixture f;
	struct owner a;
	struct waiter w;
	struct log_group_info info;
	struct buf body = { 0 };
	checkpointed_groups(&f);
	fixture_open(&f);
	owner_attach(&a, &f, 1);
	owner_append_now(&a, 1, 100);
	const uint64_t index = last_of(&f, 1);
	log_truncate(a.g, index);
	body_of(&body, 9, index, 100);
	log_append(a.g, wait_on(&w, &f), &(struct log_entry) { ENTRY_COMMAND, 2, buf_slice(&body) }, 1);
	run(&f);
	log_commit(a.g, index);
	owner_append_now(&a, 1, 100);
	kill_quietly(&f);
	assert_int_equal(unlink(path_in(&f, FIRST_SEGMENT)), 0);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	kill_quietly(&f);

	/* Takes the truncation and the entry that replaced the first one. */
	const size_t heads = ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES + RECORD_HEAD_BYTES;
	entry_flip_at(&f, 9, index, heads);
	entry_flip_at(&f, 9, index, heads + FRAME_HEAD_BYTES + ENTRY_HEAD_BYTES);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		log_group_info(log_group_find(f.log, 1), &info);
		assert_true(info.in_doubt);
		assert_int_equal(log_term_at(log_group_find(f.log, 1), index), 1);
		assert_in_range(info.commit_index, 0, index - 1);
		kill_quietly(&f);
	}
	buf_deinit(&body);
	fixture_deinit(&f);
}

/* The stored state covers the entry that replaced another one. The second start no longer sees that a slot was lost. */
static void lost_slot_does_not_bring_replaced_entries_back(void **state)
{
	(void)state;
	struct fixture f;
	struct owner a;
	struct log_group_info info;
	struct buf body = { 0 };
	char slot[16];
	fixture_begin(&f, &a, 1);
	owner_append_now(&a, 5, 500);
	owner_apply(&a);
	owner_append_now(&a, 1, 500);
	const uint64_t index = last_of(&f, 1);
	assert_true(journal_rotate(f.log));
	log_truncate(a.g, index);
	body_of(&body, 9, index, 100);
	log_append(a.g, NULL, &(struct log_entry) { ENTRY_COMMAND, 2, buf_slice(&body) }, 1);
	owner_append(&a, 1, 100, NULL);
	log_applied(a.g, index + 1, 2, SLICE_NULL, 0);
	struct nap nap = { .timer.fire = nap_end, .f = &f };
	do {
		log_turn_end(f.log);
		io_timer_start(f.io, &nap.timer, MILLIS(1));
		io_uv_run(f.io);
		io_timer_stop(f.io, &nap.timer);
		log_group_info(a.g, &info);
	} while (info.state_index <= index);
	assert_int_equal(info.checkpointed_index, index - 1);
	(void)snprintf(slot, sizeof slot, "journal/%02u", (unsigned)(f.log->journal.use - 1));
	kill_quietly(&f);
	assert_int_equal(unlink(path_in(&f, slot)), 0);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		log_group_info(log_group_find(f.log, 1), &info);
		assert_int_equal(info.damaged_from, index);
		kill_quietly(&f);
	}
	buf_deinit(&body);
	fixture_deinit(&f);
}

static void state_store_unlink(struct fixture *f)
{
	for (unsigned i = 0; i < STATE_FILES; i++) (void)unlink(path_in(f, state_file_names[i]));
}

static void missing_state_store_puts_all_groups_in_doubt(void **state)
{
	(void)state;
	struct fixture f;
	checkpointed_groups(&f);
	state_store_unlink(&f);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_true(in_doubt(&f, 2));
	fixture_kill(&f);
	fixture_open(&f); /* a new one exists now; the loss of the old one stays recorded */
	assert_true(in_doubt(&f, 1));
	assert_true(in_doubt(&f, 2));
	fixture_end(&f);
}

/* The effects of a lost state store end with the doubt, even if the next start precedes the next checkpoint. */
static void a_state_store_is_lost_only_once(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	checkpointed_groups(&f);
	fixture_open(&f);
	owner_make(&o, &f, 3);
	fixture_kill(&f);
	state_store_unlink(&f);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1) && in_doubt(&f, 2) && in_doubt(&f, 3));
	doubt_end_now(&f, log_group_find(f.log, 3), 7, 42);
	fixture_kill(&f);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1) && in_doubt(&f, 2));
	assert_false(in_doubt(&f, 3));
	fixture_end(&f);
}

/* ---- a state store that cannot be checked is not damaged ---- */

static enum err check_is_killed(struct io *io, const char *path, struct state_head *head)
{
	(void)io;
	(void)path;
	(void)head;
	return ERR_HELPER;
}

static void a_start_whose_check_is_killed_is_refused_and_changes_nothing(void **state)
{
	(void)state;
	struct fixture f;
	struct state_ops killed = state_lmdb;
	killed.check = check_is_killed;
	checkpointed_groups(&f);
	f.options.state = &killed;
	assert_int_equal(fixture_try_open(&f), ERR_HELPER);
	assert_non_null(strstr(f.why, "nothing was changed"));
	assert_false(is_there(&f, "state.lmdb.damaged-1"));
	f.options.state = &state_lmdb;
	fixture_open(&f);
	assert_false(in_doubt(&f, 1) || in_doubt(&f, 2));
	assert_int_equal(last_of(&f, 1), 20);
	fixture_end(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(missing_slot_with_all_groups_loses_them),
		cmocka_unit_test(slot_that_was_not_started_may_be_missing),
		cmocka_unit_test(missing_slot_affects_groups_with_records_in_it),
		cmocka_unit_test(slot_truncated_after_its_blocks_is_repaired),
		cmocka_unit_test(slot_truncated_behind_a_damaged_block_is_a_loss),
		cmocka_unit_test(older_doubt_does_not_commit_replaced_entries),
		cmocka_unit_test(lost_slot_does_not_bring_replaced_entries_back),
		cmocka_unit_test(missing_group_is_created_in_doubt),
		cmocka_unit_test(unneeded_slot_may_be_missing),
		cmocka_unit_test(missing_segment_puts_its_group_in_doubt),
		cmocka_unit_test(missing_state_store_puts_all_groups_in_doubt),
		cmocka_unit_test(a_state_store_is_lost_only_once),
		cmocka_unit_test(a_start_whose_check_is_killed_is_refused_and_changes_nothing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
