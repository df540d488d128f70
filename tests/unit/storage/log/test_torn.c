/* SPDX-License-Identifier: Apache-2.0 */
/* Starting with a torn or damaged journal (S6): which entries are cut off, and which groups are in doubt until when
 * (S7). */
#include "log_files.h"
#include "thebes/io_impl.h"

static void the_last_block_torn_is_cut(void **state)
{
	(void)state;
	struct fixture f;
	two_groups(&f, false);
	block_flip(&f, 1, 100);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	assert_false(
		in_doubt(&f, 2)); /* this damage cannot be distinguished from a crash (docs/internals/storage.md) */
	assert_int_equal(last_of(&f, 1), 3);
	assert_int_equal(last_of(&f, 2), 0);
	assert_non_null(strstr(f.said, "its last block is not whole")); /* so it is at least logged */
	fixture_end(&f);
}

static void with_a_closing_block_it_is_damage(void **state)
{
	(void)state;
	struct fixture f;
	two_groups(&f, true);
	block_flip(&f, 2, BLOCK_HEAD_BYTES + FRAME_HEAD_BYTES); /* an entry's head */
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	assert_true(in_doubt(&f, 2));
	assert_non_null(strstr(log_group_doubt(log_group_find(f.log, 2)), "damaged"));
	fixture_kill(&f);
	fixture_open(&f); /* the doubt is recorded */
	assert_false(in_doubt(&f, 1));
	assert_true(in_doubt(&f, 2));
	/* the last entries of the damaged block are not known: no sequence that fits into the journal may be assigned
	 * again */
	struct log_group_info lost;
	log_group_info(log_group_find(f.log, 2), &lost);
	assert_int_equal(lost.lost_from, 1);
	assert_int_equal(lost.lost_to, 0);
	uint64_t ring = (uint64_t)f.log->journal.slot_count * f.log->journal.slot_bytes;
	assert_in_range(lost.seq_bound, ring / RECORD_HEAD_BYTES, ring / RECORD_HEAD_BYTES + 10);
	doubt_end_now(&f, log_group_find(f.log, 2), 7, 42);
	fixture_kill(&f);
	fixture_open(&f);
	assert_false(in_doubt(&f, 2));
	struct log_group_info info;
	log_group_info(log_group_find(f.log, 2), &info);
	assert_int_equal(info.term, 7);
	assert_int_equal(info.vote, 42);
	fixture_end(&f);
}

/* The heads of the entries are undamaged and show the end of the log. */
static void a_damaged_body_leaves_the_end_known(void **state)
{
	(void)state;
	struct fixture f;
	struct log_group_info info;
	two_groups(&f, true);
	block_flip(&f, 2, 200);
	for (unsigned start = 0; start < 2; start++) {
		fixture_open(&f);
		assert_false(in_doubt(&f, 1));
		log_group_info(log_group_find(f.log, 2), &info);
		assert_true(info.in_doubt);
		assert_int_equal(info.lost_from, 1);
		assert_int_equal(info.lost_to, 1);
		assert_in_range(info.seq_bound, 1, 10);
		fixture_kill(&f);
	}
	fixture_deinit(&f);
}

/* The DOUBT_END record is damaged. The table of the next use, which was written after it, shows that the group is not
 * in doubt. */
static void a_later_table_knows_that_a_doubt_has_ended(void **state)
{
	(void)state;
	struct fixture f;
	two_groups(&f, true);
	block_flip(&f, 2, 200);
	fixture_open(&f);
	assert_true(in_doubt(&f, 2));
	doubt_end_now(&f, log_group_find(f.log, 2), 7, 42);
	long at[32];
	unsigned count = blocks_of(&f, "journal/00", at, COUNT_OF(at));
	checkpoints(&f); /* begins the next use */
	assert_int_equal(f.log->journal.use, 2);
	fixture_kill(&f);
	file_flip(path_in(&f, "journal/00"), at[count - 1] + BLOCK_HEAD_BYTES + 20, 2);
	fixture_open(&f);
	assert_false(in_doubt(&f, 2));
	fixture_end(&f);
}

/* A start cuts off a torn block and continues in the next slot. If the first block there is damaged, the entries that
 * were cut off must not return: they were never acknowledged, and the group may have reported the end of its log to
 * other nodes since. */
static void torn_entries_do_not_return(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	long at[32];
	fixture_begin(&f, &o, 1);
	owner_append_now(&o, 3, 100);
	owner_append_now(&o, 3, 2000);
	fixture_kill(&f);
	block_flip(&f, 1, 5000); /* the third entry of the block; the two before it are undamaged */
	fixture_open(&f);
	assert_int_equal(last_of(&f, 1), 3);
	checkpoints(&f); /* begins the next use */
	assert_int_equal(f.log->journal.use, 2);
	vote_now(&f, log_group_find(f.log, 1), 3, 6);
	fixture_kill(&f);
	assert_true(blocks_of(&f, "journal/01", at, COUNT_OF(at)) > 1);
	file_flip(path_in(&f, "journal/01"), at[0] + 20, 2);
	fixture_open(&f);
	assert_int_equal(last_of(&f, 1), 3);
	fixture_end(&f);
}

static void append_in(struct owner *o, uint64_t term, unsigned count, struct waiter *w)
{
	struct log_group_info info;
	struct buf b = { 0 };
	for (unsigned i = 0; i < count; i++) {
		log_group_info(o->g, &info);
		body_of(&b, log_group_id(o->g), info.last_index + 1, 100);
		struct log_entry e = { ENTRY_COMMAND, term, buf_slice(&b) };
		log_append(o->g, i + 1 == count ? wait_on(w, o->f) : NULL, &e, 1);
	}
	buf_deinit(&b);
	run(o->f);
}

/* An entry that replaced another one is lost. A truncation after it contains its term, so the replaced entry is not
 * accepted in its place. */
static void a_replaced_entry_does_not_come_back(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	fixture_begin(&f, &o, 1);
	append_in(&o, 1, 3, &w);
	log_truncate(o.g, 3);
	append_in(&o, 2, 2, &w);
	log_truncate(o.g, 4);
	vote_now(&f, o.g, 3, 6);
	fixture_kill(&f);
	block_ruin(&f, 2);
	f.is_quiet = true;
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 2);
	fixture_end(&f);
}

/* After the end of a doubt, an earlier block in which entries were replaced is damaged. The older entries with these
 * indexes are neither those with which the doubt ended nor those that were committed since. */
static void the_end_of_a_doubt_does_not_hide_a_later_loss(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	struct log_group_info info;
	fixture_begin(&f, &o, 1);
	append_in(&o, 1, 3, &w);
	log_truncate(o.g, 2);
	append_in(&o, 2, 2, &w);
	doubt_end_now(&f, o.g, 3, 42);
	log_commit(o.g, 3);
	append_in(&o, 3, 1, &w);
	fixture_kill(&f);
	block_ruin(&f, 3);
	f.is_quiet = true;
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	log_group_info(log_group_find(f.log, 1), &info);
	assert_int_equal(info.last_index, 2);
	assert_int_equal(info.commit_index, 0);
	fixture_end(&f);
}

/* Any bit in the head of a block in the middle is damaged. The list in the next block contains its groups. */
static void a_bad_head_is_named_by_its_successor(void **state)
{
	(void)state;
	for (long byte = 0; byte < BLOCK_HEAD_BYTES; byte += 3) {
		struct fixture f;
		two_groups(&f, true);
		block_flip(&f, 2, byte);
		fixture_open(&f);
		assert_false(in_doubt(&f, 1));
		assert_true(in_doubt(&f, 2));
		assert_int_equal(last_of(&f, 1), 3);
		assert_int_equal(last_of(&f, 2), 1); /* the entry itself is undamaged, and kept */
		fixture_end(&f);
	}
}

/* Later records prove that a group is complete: an entry that contains the term of the entry before it, and a vote. */
static void later_records_end_the_doubt_of_a_start(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	long at[32];
	fixture_begin(&f, &o, 1);
	vote_now(&f, o.g, 1, 5);
	unsigned before = blocks_of(&f, "journal/00", at, COUNT_OF(at));
	owner_append_now(&o, 1, 100);
	vote_now(&f, o.g, 2, 6);
	kill_quietly(&f);
	/* The vote of term 1 is damaged. The vote of term 2 and the entry follow it. */
	file_flip(path_in(&f, "journal/00"), at[before - 1] + 90, 2);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 1);
	fixture_end(&f);
}

/* Entries 1 to 4, each in its own block, are in a segment and in the journal. */
static void four_checkpointed(struct fixture *f, struct owner *o)
{
	fixture_begin(f, o, 1);
	for (unsigned i = 0; i < 4; i++) owner_append_now(o, 1, 100);
	owner_apply(o);
	checkpoints(f);
	assert_int_equal(o->g->checkpointed_index, 4);
}

/* Checkpointed entries are in segments. A gap in their copies in the journal is not a gap in the log, and later entries
 * prove that the group is complete. */
static void gap_in_checkpointed_entries_is_harmless(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	four_checkpointed(&f, &o);
	owner_append_now(&o, 1, 100);
	kill_quietly(&f);
	/* Table, MAKE, entries 1 2 3 4. */
	block_flip(&f, 3, 180);
	fixture_open(&f);
	assert_int_equal(f.log->checkpoints.recorded.use_before, 0); /* so that use was read */
	assert_false(in_doubt(&f, 1));
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, 5), 5);
	fixture_end(&f);
}

/* An entry in the middle is lost. The log ends before it, and the entries after it stay readable. */
static void entries_after_a_gap_stay_readable(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	two_groups_with_a_gap(&f);
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, 3), 2);
	/* New entries continue at the end of the log. */
	owner_append_now(&o, 1, 100);
	assert_int_equal(last_of(&f, 1), 2);
	assert_int_equal(read_and_check(&o, 1, 2), 2);
	fixture_kill(&f);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 2);
	fixture_end(&f);
}

/* S13: the copy of a moved entry and the table of its use are damaged. To find another table, the previous use is read,
 * which still contains the entry. But that slot is already free. */
static void entries_in_a_free_slot_are_lost(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	fixture_begin(&f, &o, 1);
	owner_append_now(&o, 3, 100);
	f.at_work = vote_in_a_block_of_its_own;
	f.at_work_arg = &o;
	checkpoints(&f);
	/* Writes the record of a checkpoint that only frees the slots of the previous one. */
	struct checkpoint_record next = f.log->checkpoints.recorded;
	assert_int_equal(next.use, 1);
	next.use_before = next.use;
	checkpoints_record(f.log, &next);
	owner_append_now(&o, 1, 100);
	const struct entry_location copy = *locations_at(&o.g->locations, 2);
	assert_int_equal(copy.use, 2);
	kill_quietly(&f);
	file_flip(path_in(&f, "journal/01"), BLOCK_HEAD_BYTES + 100, 0);
	file_flip(path_in(&f, "journal/01"), location_offset(&copy) + ENTRY_HEAD_BYTES + 100, 0);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 1);
	fixture_end(&f);
}

/* Checkpointed entries are in their segment. Damage to their copies in the journal loses neither them nor later
 * entries. */
static void lost_copy_of_a_checkpointed_entry_is_harmless(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	four_checkpointed(&f, &o);
	for (unsigned i = 0; i < 2; i++) owner_append_now(&o, 1, 100);
	kill_quietly(&f);
	entry_flip(&f, 1, 2);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, 6), 6);
	fixture_end(&f);
}

/* Creates a store and kills the log. Entry 1 is checkpointed. 2, 3 and 4 are in one block of the journal, and the state
 * is that of one of them. */
static void state_ahead_of_segments(struct fixture *f, uint64_t state_index)
{
	struct owner o;
	struct waiter checkpoint_record;
	fixture_begin(f, &o, 1);
	owner_append(&o, 1, 100, NULL);
	log_checkpoint_now(f->log, wait_on(&checkpoint_record, f));
	log_turn_end(f->log); /* the next use begins; the checkpoint waits for the entry */
	assert_int_equal(f->log->journal.use, 2);
	owner_append(&o, 3, 100, NULL);
	owner_apply_to(&o, state_index);
	run(f);
	assert_int_equal(o.g->checkpointed_index, 1);
	assert_int_equal(o.g->state_index, state_index);
	kill_quietly(f);
}

/* The state contains the term of its last entry. An entry of that term that the state covers is the committed one. */
static void entries_that_the_state_confirms_are_kept(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_info info;
	state_ahead_of_segments(&f, 3);
	entry_flip(&f, 1, 3);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, 4), 3);
	log_group_info(o.g, &info);
	assert_int_equal(info.damaged_from, 3);
	assert_int_equal(info.damaged_to, 3);
	fixture_end(&f);
}

/* Damage to entries that the state covers has a known end. If the end of the log is lost too, its last index is unknown
 * to all later starts. */
static void a_lost_end_is_told_beside_a_gap(void **state)
{
	(void)state;
	struct fixture f;
	struct log_group_info info;
	state_ahead_of_segments(&f, 3);
	entry_flip(&f, 1, 2);
	entry_head_flip(&f, 1, 4);
	for (unsigned start = 0; start < 3; start++) {
		fixture_open(&f);
		log_group_info(log_group_find(f.log, 1), &info);
		assert_int_equal(info.damaged_from, 2);
		assert_int_equal(info.damaged_to, 2);
		assert_int_equal(info.lost_from, 2);
		assert_int_equal(info.lost_to, 0);
		fixture_kill(&f);
	}
	fixture_deinit(&f);
}

/* Lost entries after the last existing one do not count for its last sequence. Otherwise a barrier that follows would
 * have a sequence above those of later messages. */
static void sequences_continue_after_the_last_existing_entry(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_info info;
	state_ahead_of_segments(&f, 2);
	entry_flip(&f, 1, 2);
	fixture_open(&f);
	assert_true(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 2);
	owner_attach(&o, &f, 1);
	log_group_info(o.g, &info);
	assert_true(info.seq_bound >= 4); /* all of them may have been acknowledged */
	for (unsigned i = 0; i < 2; i++) {
		struct log_entry e = { ENTRY_BARRIER, 1, SLICE_NULL };
		struct slice entry, body;
		struct entry_head h;
		log_append(o.g, NULL, &e, 1);
		assert_int_equal(log_view(o.g, 3, &entry), OK);
		assert_int_equal(entry_next(&entry, &h, &body), OK);
		assert_int_equal(h.seq_last, 1);
		log_truncate(o.g, 3);
	}
	fixture_end(&f);
}

/* S8: an append to the group drops its entries after the gap. They therefore reduce the space of other groups, but not
 * that of their own group. */
static void entries_after_a_gap_do_not_block_their_group(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	enum { BIG = 6000 };
	fixture_init(&f);
	f.options.slot_bytes = 32 * 1024;
	f.options.slot_count = 4;
	fixture_open(&f);
	owner_make(&o, &f, 1);
	owner_append_now(&o, 2, 100);
	while (log_admit(f.log, LOG_ADMIT_GROWS, BIG + KIB) == OK) owner_append_now(&o, 1, BIG);
	assert_int_equal(o.g->checkpointed_index, 0); /* nothing is applied */
	kill_quietly(&f);
	entry_flip(&f, 1, 2);
	fixture_open(&f);
	owner_attach(&o, &f, 1);
	assert_int_equal(last_of(&f, 1), 1);
	assert_true(o.g->after_gap_bytes > 2 * BIG);
	uint64_t bytes = BIG;
	while (log_admit(f.log, LOG_ADMIT_GROWS, bytes) == OK) bytes += KIB;
	assert_int_equal(log_admit(f.log, LOG_ADMIT_GROWS, bytes), ERR_FULL);
	assert_int_equal(log_group_admit(o.g, LOG_ADMIT_GROWS, bytes), OK);
	owner_append(&o, 1, BIG, &w);
	assert_int_equal(o.g->after_gap_bytes, 0);
	assert_in_range(f.log->unapplied_bytes, BIG, BIG + KIB);
	run(&f);
	assert_int_equal(last_of(&f, 1), 2);
	fixture_end(&f);
}

/* S7: the leader had no entries after the gap. The next start does not report the entries that were lost there as
 * missing again. */
static void a_doubt_ends_with_the_log_it_had(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	two_groups_with_a_gap(&f);
	owner_attach(&o, &f, 1);
	doubt_end_now(&f, o.g, 7, 42);
	checkpoints(&f); /* entries after the gap are not moved */
	fixture_kill(&f);
	fixture_open(&f);
	assert_false(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 1);
	owner_attach(&o, &f, 1);
	assert_int_equal(read_and_check(&o, 1, 1), 1);
	fixture_end(&f);
}

/* A read is in progress when the doubt ends. Entries after the gap are then void, like truncated entries. */
static void a_read_gives_nothing_that_went_with_the_doubt(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	two_groups_with_a_gap(&f);
	owner_attach(&o, &f, 1);
	struct read_waiter r = {
		.req = { .done = read_waiter_done, .from = 1, .to = 3, .bytes_max = 10000, .holes = true }, .f = &f
	};
	unsigned before = f.done;
	log_read(o.g, &r.req);
	log_doubt_end(o.g, 7, 42, wait_on(&w, &f));
	while (f.done < before + 2) run(&f);
	struct slice in = buf_slice(&r.req.entries), body;
	struct entry_head h;
	assert_int_equal(r.req.result, OK);
	assert_int_equal(entry_next(&in, &h, &body), OK);
	assert_int_equal(h.index, 1);
	assert_int_equal(in.n, 0);
	buf_deinit(&r.req.entries);
	fixture_end(&f);
}

/* S7, S18: a GONE record that is not durable has no effect. The group exists again, with its doubt. */
static void doubt_remains_if_the_deletion_is_lost(void **state)
{
	(void)state;
	struct fixture f;
	struct waiter w;
	two_groups_with_a_gap(&f);
	log_group_delete(log_group_find(f.log, 1), NULL);
	assert_null(log_group_find(f.log, 1));
	fixture_kill(&f);
	fixture_open(&f);
	assert_non_null(log_group_find(f.log, 1));
	assert_true(in_doubt(&f, 1));
	assert_int_equal(last_of(&f, 1), 1);
	assert_false(in_doubt(&f, 2));
	log_group_delete(log_group_find(f.log, 1), wait_on(&w, &f));
	run(&f);
	fixture_kill(&f);
	fixture_open(&f);
	assert_null(log_group_find(f.log, 1));
	assert_false(in_doubt(&f, 2));
	fixture_end(&f);
}

/* A file system that stores zeroes as holes reports an end of data that is before the end of the last block. */
static enum err data_end_is_early(struct io_file *f, uint64_t *bytes)
{
	enum err e = io_file_size(f, bytes);
	for (bool is_zero = true; e == OK && is_zero && *bytes; *bytes -= BLOCK_ALIGN) {
		uint8_t p[BLOCK_ALIGN];
		size_t got = 0;
		e = io_file_read(f, *bytes - BLOCK_ALIGN, p, sizeof p, &got);
		for (size_t i = 0; i < got; i++) is_zero = is_zero && p[i] == 0;
	}
	return e;
}

static void a_block_may_end_in_a_hole(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	fixture_begin(&f, &o, 1);
	owner_append_now(&o, 1, 6000);
	fixture_kill(&f);
	assert_int_equal(io_uv_new(&f.io), OK);
	const struct io_ops *real = f.io->ops;
	struct io_ops ops = *real;
	ops.file_data_end = data_end_is_early;
	f.io->ops = &ops;
	assert_int_equal(log_open(f.io, &f.diag, &f.options, &f.log, f.why, sizeof f.why), OK);
	f.io->ops = real;
	assert_int_equal(last_of(&f, 1), 1);
	assert_false(in_doubt(&f, 1));
	log_free(f.log);
	io_uv_free(f.io);
	fixture_deinit(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_last_block_torn_is_cut),
		cmocka_unit_test(with_a_closing_block_it_is_damage),
		cmocka_unit_test(a_damaged_body_leaves_the_end_known),
		cmocka_unit_test(a_later_table_knows_that_a_doubt_has_ended),
		cmocka_unit_test(torn_entries_do_not_return),
		cmocka_unit_test(a_replaced_entry_does_not_come_back),
		cmocka_unit_test(the_end_of_a_doubt_does_not_hide_a_later_loss),
		cmocka_unit_test(a_bad_head_is_named_by_its_successor),
		cmocka_unit_test(later_records_end_the_doubt_of_a_start),
		cmocka_unit_test(gap_in_checkpointed_entries_is_harmless),
		cmocka_unit_test(entries_after_a_gap_stay_readable),
		cmocka_unit_test(entries_in_a_free_slot_are_lost),
		cmocka_unit_test(lost_copy_of_a_checkpointed_entry_is_harmless),
		cmocka_unit_test(entries_that_the_state_confirms_are_kept),
		cmocka_unit_test(a_lost_end_is_told_beside_a_gap),
		cmocka_unit_test(sequences_continue_after_the_last_existing_entry),
		cmocka_unit_test(entries_after_a_gap_do_not_block_their_group),
		cmocka_unit_test(a_doubt_ends_with_the_log_it_had),
		cmocka_unit_test(a_read_gives_nothing_that_went_with_the_doubt),
		cmocka_unit_test(doubt_remains_if_the_deletion_is_lost),
		cmocka_unit_test(a_block_may_end_in_a_hole),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
