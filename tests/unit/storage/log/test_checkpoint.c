/* SPDX-License-Identifier: Apache-2.0 */
#include <sys/stat.h>

#include "log_files.h"

static void append_applied(struct fixture *f, struct owner *o, unsigned count, size_t bytes)
{
	admit(f, count * (bytes + 400));
	owner_append_now(o, count, bytes);
	owner_apply(o);
}

/* Creates one group with several small segments: checkpoints ten entries, so many times. */
static void begin_with_segments(struct fixture *f, struct owner *o, unsigned times)
{
	fixture_init(f);
	f->options.segment_bytes_max = 16 * 1024;
	fixture_open(f);
	owner_make(o, f, 1);
	for (unsigned i = 0; i < times; i++) append_applied(f, o, 10, 1000);
	checkpoints(f);
}

static bool group_dir_exists(const struct fixture *f, uint64_t id)
{
	char name[40];
	(void)snprintf(name, sizeof name, "groups/%016llx", (unsigned long long)id);
	return is_there(f, name);
}

/* S12: a group that applies nothing does not occupy the slots that other groups need. */
static void unapplied_entries_are_moved(void **state)
{
	(void)state;
	struct fixture f;
	struct owner busy, stuck;
	struct log_group_info info;
	fixture_begin(&f, &busy, 1);
	owner_make(&stuck, &f, 2);
	owner_append_now(&stuck, 5, 500);
	for (unsigned i = 0; i < 100; i++) append_applied(&f, &busy, 10, 1000);
	assert_true(f.diag.counter[COUNTER_log_slots_begun] > 12);
	assert_true(f.diag.counter[COUNTER_log_entries_moved] >= 10);
	log_group_info(stuck.g, &info);
	assert_int_equal(info.last_index, 5);
	assert_int_equal(info.state_index, 0);
	assert_int_equal(read_and_check(&stuck, 1, 5), 5);
	fixture_kill(&f);
	fixture_open(&f);
	owner_attach(&stuck, &f, 2);
	log_group_info(stuck.g, &info);
	assert_int_equal(info.last_index, 5);
	assert_int_equal(info.last_term, 1);
	assert_false(info.in_doubt);
	assert_int_equal(read_and_check(&stuck, 1, 5), 5);
	/* They can still be truncated. */
	log_truncate(stuck.g, 3);
	vote_now(&f, stuck.g, 3, 1);
	fixture_kill(&f);
	fixture_open(&f);
	log_group_info(log_group_find(f.log, 2), &info);
	assert_int_equal(info.last_index, 2);
	assert_false(info.in_doubt);
	fixture_end(&f);
}

/* S14: entries that were left out are a hole, and reported as one. */
static void the_dead_are_left_out(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_info info;
	fixture_begin(&f, &o, 1);
	append_applied(&f, &o, 30, 500);
	o.dead_below = 21;
	checkpoints(&f);
	log_group_info(o.g, &info);
	assert_int_equal(info.state_index, 30);
	assert_int_equal(info.contiguous_from, 21);
	assert_int_equal(info.first_index, 21);
	assert_int_equal(f.diag.counter[COUNTER_log_entries_dead], 20);
	assert_int_equal(read_and_check(&o, 1, 30), 10);
	struct read_waiter w = { .req = { .done = read_waiter_done, .from = 5, .to = 30, .bytes_max = 1000 }, .f = &f };
	log_read(o.g, &w.req);
	run(&f);
	assert_int_equal(w.req.result, ERR_COMPACTED);
	fixture_end(&f);
}

/* A checkpoint drops trimmed segments, and the next one unlinks them (S13). */
static void trimmed_segments_go(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct log_group_info info;
	begin_with_segments(&f, &o, 6);
	assert_true(is_there(&f, FIRST_SEGMENT));
	log_trim(o.g, 40);
	checkpoints(&f);
	log_group_info(o.g, &info);
	assert_true(info.first_index > 10 && info.first_index <= 40);
	assert_true(info.contiguous_from >= info.first_index);
	assert_true(is_there(&f, FIRST_SEGMENT));
	checkpoints(&f);
	checkpoints(&f);
	assert_false(is_there(&f, FIRST_SEGMENT));
	uint64_t first = info.first_index;
	assert_int_equal(read_and_check(&o, first, 60), 61 - first);
	fixture_close(&f);
	fixture_open(&f);
	log_group_info(log_group_find(f.log, 1), &info);
	assert_int_equal(info.first_index, first);
	assert_false(info.in_doubt);
	fixture_end(&f);
}

struct look {
	struct io_timer timer;
	struct fixture *f;
	const char *name;
	unsigned left;
};

static void look_again(struct io_timer *t)
{
	struct look *x = CONTAINER_OF(t, struct look, timer);
	if (!is_there(x->f, x->name) || --x->left == 0)
		io_uv_stop(x->f->io);
	else
		io_timer_start(x->f->io, t, MILLIS(10));
}

/* S16: after a purge on a full disk no client may write, so no slot fills. The space is freed nevertheless. */
static void purge_frees_space_on_a_full_disk(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	begin_with_segments(&f, &o, 6);
	assert_true(is_there(&f, FIRST_SEGMENT));
	f.log->options.space_low_bytes = UINT64_MAX / 2;
	owner_append_now(&o, 1, 100); /* the purge */
	owner_apply(&o);
	assert_true(f.log->space.is_known);
	assert_int_equal(log_admit(f.log, LOG_ADMIT_GROWS, 100), ERR_NO_SPACE);
	log_trim(o.g, 61);
	log_turn_end(f.log);
	struct look x = { .timer.fire = look_again, .f = &f, .name = FIRST_SEGMENT, .left = 3000 };
	io_timer_start(f.io, &x.timer, MILLIS(10));
	io_uv_run(f.io);
	assert_true(x.left > 0);
	uint64_t checkpoint_count = f.diag.counter[COUNTER_log_rounds];
	/* Then no more checkpoints begin, even if the disk stays low on space. */
	x.name = "";
	x.left = 60;
	io_timer_start(f.io, &x.timer, MILLIS(10));
	io_uv_run(f.io);
	assert_in_range(f.diag.counter[COUNTER_log_rounds], checkpoint_count, checkpoint_count + 1);
	assert_int_equal(read_and_check(&o, 61, 61), 1);
	fixture_end(&f);
}

/* S16: the last measurement is above the limit, but leaves no room for the request. So nothing is written. */
static void freed_space_is_noticed_without_a_write(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct nap nap = { .timer.fire = nap_end, .f = &f };
	fixture_begin(&f, &o, 1);
	struct space *s = &f.log->space;
	s->free_bytes = f.log->options.space_low_bytes + 100;
	s->asked_number = journal_last_number(f.log);
	s->asked_ns = io_now_ns(f.io) - SECONDS(5);
	assert_int_equal(log_admit(f.log, LOG_ADMIT_GROWS, 1000), ERR_NO_SPACE);
	space_step(f.log);
	assert_true(s->is_asking);
	while (s->is_asking) {
		io_timer_start(f.io, &nap.timer, MILLIS(1));
		io_uv_run(f.io);
		io_timer_stop(f.io, &nap.timer);
	}
	assert_int_equal(log_admit(f.log, LOG_ADMIT_GROWS, 1000), OK);
	fixture_end(&f);
}

/* S18: a deleted group does not return, and its files are deleted too. */
static void groups_go(void **state)
{
	(void)state;
	struct fixture f;
	struct owner a, b;
	struct waiter w;
	fixture_begin(&f, &a, 1);
	owner_make(&b, &f, 2);
	append_applied(&f, &a, 10, 500);
	append_applied(&f, &b, 10, 500);
	checkpoints(&f);
	assert_true(group_dir_exists(&f, 1));
	log_group_delete(a.g, wait_on(&w, &f));
	assert_null(log_group_find(f.log, 1));
	run(&f);
	fixture_kill(&f);
	fixture_open(&f);
	assert_null(log_group_find(f.log, 1));
	owner_attach(&b, &f, 2);
	checkpoints(&f);
	checkpoints(&f);
	fixture_close(&f);
	assert_false(group_dir_exists(&f, 1));
	assert_true(group_dir_exists(&f, 2));
	fixture_open(&f);
	assert_null(log_group_find(f.log, 1));
	struct buf value = { 0 };
	assert_int_equal(state_get(log_state(f.log), 1, SLICE("sum"), &value), ERR_NOT_FOUND);
	assert_int_equal(state_get(log_state(f.log), 2, SLICE("sum"), &value), OK);
	buf_deinit(&value);
	fixture_end(&f);
}

/* A group may be deleted, detached or truncated while a checkpoint is running. */
/* Unlinking thousands of files may take minutes. The next start continues it. */
static void a_close_does_not_wait_for_all_files_to_go(void **state)
{
	(void)state;
	struct fixture f;
	struct owner a, b;
	fixture_begin(&f, &a, 1);
	owner_make(&b, &f, 2);
	append_applied(&f, &a, 10, 500);
	append_applied(&f, &b, 10, 500);
	checkpoints(&f);
	log_group_delete(a.g, NULL);
	log_close(f.log, fixture_closed, &f);
	f.log->closing_ns = 0; /* it takes long already */
	io_uv_run(f.io);
	io_uv_free(f.io);
	assert_true(group_dir_exists(&f, 1));
	fixture_open(&f);
	owner_attach(&b, &f, 2);
	checkpoints(&f);
	fixture_close(&f);
	assert_false(group_dir_exists(&f, 1));
	assert_true(group_dir_exists(&f, 2));
	fixture_open(&f);
	fixture_end(&f);
}

static void checkpoints_and_life_cross(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o[6];
	fixture_init(&f);
	fixture_open(&f);
	for (unsigned i = 0; i < COUNT_OF(o); i++) {
		owner_make(&o[i], &f, i + 1);
		append_applied(&f, &o[i], 10, 400);
	}
	struct waiter checkpoint_record;
	log_checkpoint_now(f.log, wait_on(&checkpoint_record, &f));
	for (unsigned step = 0; f.log->checkpoints.phase == CHECKPOINT_IDLE && step < 100; step++) {
		vote_now(&f, o[0].g, step + 1, 0);
	}
	assert_int_not_equal(f.log->checkpoints.phase, CHECKPOINT_IDLE);
	log_group_delete(o[1].g, NULL);
	log_group_detach(o[2].g);
	struct log_group_info info;
	owner_append(&o[3], 3, 100, NULL);
	log_truncate(o[3].g, 12);
	log_group_info(o[3].g, &info);
	assert_int_equal(info.last_index, 11);
	unsigned before = f.done;
	while (f.done == before || f.log->checkpoints.phase != CHECKPOINT_IDLE) io_uv_run(f.io);
	assert_int_equal(o[2].checkpoint_record, 0); /* it was not notified any more */
	assert_int_equal(o[4].checkpoint_record, 10);
	fixture_kill(&f);
	fixture_open(&f);
	assert_null(log_group_find(f.log, 2));
	for (unsigned i = 0; i < COUNT_OF(o); i++) {
		if (i == 1) continue;
		owner_attach(&o[i], &f, i + 1);
		assert_int_equal(read_and_check(&o[i], 1, 10), 10);
	}
	fixture_end(&f);
}

/* A stream is deleted while the worker writes a checkpoint with its group. The checkpoint continues, and the files are
 * unlinked after it. */
static void group_is_deleted_while_its_checkpoint_is_written(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o[3];
	struct waiter checkpoint_record, gone;
	char dir[128];
	struct stat st;
	fixture_init(&f);
	fixture_open(&f);
	for (unsigned i = 0; i < COUNT_OF(o); i++) {
		owner_make(&o[i], &f, i + 1);
		append_applied(&f, &o[i], 10, 400);
	}
	log_checkpoint_now(f.log, wait_on(&checkpoint_record, &f));
	log_turn_end(f.log);
	f.until_work = f.log->checkpoints.phase != CHECKPOINT_WORK;
	if (f.until_work) run(&f);
	assert_int_equal(f.log->checkpoints.phase, CHECKPOINT_WORK);
	log_group_delete(o[1].g, wait_on(&gone, &f));
	unsigned before = f.done;
	while ((f.done < before + 2 || f.log->checkpoints.phase != CHECKPOINT_IDLE) && !f.has_died) io_uv_run(f.io);
	assert_false(f.has_died);
	assert_int_equal(o[0].checkpoint_record, 10);
	assert_int_equal(o[2].checkpoint_record, 10);
	/* The next checkpoint drops its state. Its files are unlinked by then. */
	checkpoints(&f);
	fixture_close(&f);
	(void)snprintf(dir, sizeof dir, "%s/groups/%016x", f.dir, 2);
	assert_int_equal(stat(dir, &st), -1);
	fixture_open(&f);
	assert_null(log_group_find(f.log, 2));
	owner_attach(&o[0], &f, 1);
	assert_int_equal(read_and_check(&o[0], 1, 10), 10);
	fixture_end(&f);
}

static void location_flip(const struct fixture *f, const struct entry_location *location)
{
	char name[32];
	(void)snprintf(name, sizeof name, "journal/%02u", (location->use - 1) % f->options.slot_count);
	file_flip(path_in(f, name), location_offset(location) + ENTRY_HEAD_BYTES + 100, 0);
}

static enum err commit_and_fail(struct state *s, const struct state_change *c, unsigned count, struct state_head *head)
{
	enum err e = state_lmdb.commit(s, c, count, head);
	return e == OK ? ERR_IO : e;
}

static void fatal_stops(void *arg, const char *why)
{
	struct fixture *f = arg;
	fixture_fatal(f, why);
	io_uv_stop(f->io);
}

/* The reason for a doubt names the place of the damage: here a segment that was truncated before the next checkpoint appends to it. */
static void the_reason_for_a_doubt_names_the_segment(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct segment_place place;
	struct buf path = { 0 };
	fixture_init(&f);
	fixture_open(&f);
	owner_make(&o, &f, 1);
	append_applied(&f, &o, 10, 1000);
	checkpoints(&f);
	assert_int_equal(o.g->segments.count, 1);
	log_group_place(o.g, &place);
	assert_int_equal(truncate(segment_path(&place, &o.g->segments.rows[0], SEGMENT_FILE_SEG, &path), 4096), 0);
	append_applied(&f, &o, 1, 1000);
	checkpoints(&f);
	assert_non_null(strstr(log_group_doubt(o.g), "damaged in a segment"));
	buf_deinit(&path);
	fixture_end(&f);
}

/* S7: an entry cannot be read when it has to be checkpointed, and the process dies between the commit of the state without it and the record
 * of the checkpoint. The next start reads the entry's slot without an error, and must still have the doubt. */
static void a_doubt_is_durable_before_the_state_is(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	struct log_group_info info;
	struct state_ops fails = state_lmdb;
	fails.commit = commit_and_fail;
	fixture_init(&f);
	f.options.fatal = fatal_stops;
	fixture_open(&f);
	owner_make(&o, &f, 1);
	append_applied(&f, &o, 10, 1000);
	const struct entry_location third = *locations_at(&o.g->locations, 3);
	location_flip(&f, &third);
	fixture_await_state(&f);
	f.log->state->ops = &fails;
	log_checkpoint_now(f.log, wait_on(&w, &f));
	run(&f);
	assert_true(f.has_died);
	assert_true(o.was_doubted);
	fixture_kill(&f);
	f.has_died = false;
	location_flip(&f, &third);
	fixture_open(&f);
	owner_attach(&o, &f, 1);
	log_group_info(o.g, &info);
	assert_int_equal(info.state_index, 10);
	assert_true(info.in_doubt);
	assert_int_equal(info.contiguous_from, 4);
	assert_int_equal(read_and_check(&o, 1, 10), 9);
	fixture_end(&f);
}

/* S13: the process ends repeatedly between the commit of the state and the record of its checkpoint. Each start records
 * that checkpoint and must free slots with it, or these records would fill the journal. */
static void checkpoints_that_starts_record_give_slots_back(void **state)
{
	(void)state;
	struct fixture f;
	struct owner o;
	struct waiter w;
	struct log_group_info info;
	struct state_ops fails = state_lmdb;
	fails.commit = commit_and_fail;
	fixture_init(&f);
	f.options.fatal = fatal_stops;
	f.options.slot_bytes = LOG_SLOT_BYTES_MIN;
	f.options.slot_count = LOG_SLOTS_MIN;
	f.options.entry_bytes_max = 0;
	fixture_open(&f);
	owner_make(&o, &f, 1);
	append_applied(&f, &o, 5, 1000);
	for (unsigned i = 0; i < LOG_SLOTS_MIN * LOG_SLOT_BYTES_MIN / BLOCK_ALIGN; i++) {
		fixture_await_state(&f);
		f.log->state->ops = &fails;
		log_checkpoint_now(f.log, wait_on(&w, &f));
		run(&f);
		assert_true(f.has_died);
		fixture_kill(&f);
		f.has_died = false;
		fixture_open(&f);
		assert_false(f.has_died);
		owner_attach(&o, &f, 1);
	}
	log_group_info(o.g, &info);
	assert_int_equal(info.state_index, 5);
	assert_int_equal(read_and_check(&o, 1, 5), 5);
	fixture_end(&f);
}

enum { SLICES = 5 };
struct slow_owner {
	struct owner owner;
	uint64_t sum, index; /* when the capture began */
	unsigned slice, begun;
};

static void slow_capture(void *arg, struct state_batch *b)
{
	struct slow_owner *s = CONTAINER_OF((struct owner *)arg, struct slow_owner, owner);
	(void)b;
	s->sum = s->owner.sum;
	s->index = s->owner.applied;
	s->slice = 0;
	s->begun++;
}

/* Entries are appended and applied between its slices. */
static bool slow_capture_more(void *arg, struct state_batch *b)
{
	struct slow_owner *s = CONTAINER_OF((struct owner *)arg, struct slow_owner, owner);
	assert_int_equal(b->count, s->slice);
	assert_int_equal(s->owner.f->log->checkpoints.phase, CHECKPOINT_EXAMINE);
	uint8_t value[16], key = (uint8_t)('a' + s->slice);
	le64_put(value, s->sum);
	le64_put(value + 8, s->index);
	state_batch_put(b, ++s->slice == SLICES ? SLICE("sum") : slice_of(&key, 1), slice_of(value, sizeof value));
	owner_append(&s->owner, 1, 100, NULL);
	owner_apply(&s->owner);
	return s->slice == SLICES;
}

/* A state that is captured in slices is that of the index at which the capture began. */
static void a_capture_takes_its_turns(void **state)
{
	(void)state;
	struct fixture f;
	struct slow_owner s = { 0 };
	struct log_group_info info;
	fixture_begin(&f, &s.owner, 1);
	struct log_group_ops ops = owner_ops;
	ops.capture = slow_capture;
	ops.capture_more = slow_capture_more;
	log_group_detach(s.owner.g);
	log_group_attach(s.owner.g, &ops, &s.owner);
	append_applied(&f, &s.owner, 10, 500);
	checkpoints(&f);
	log_group_info(s.owner.g, &info);
	assert_int_equal(s.begun, 1);
	assert_int_equal(s.slice, SLICES);
	assert_int_equal(info.state_index, 10);
	assert_int_equal(s.owner.checkpoint_record, 10);
	assert_int_equal(info.last_index, 10 + SLICES);
	fixture_kill(&f);
	fixture_open(&f);
	uint64_t sum = s.owner.sum;
	owner_attach(&s.owner, &f, 1); /* from index 10 on: the entries of the journal */
	owner_apply(&s.owner);
	assert_int_equal(s.owner.sum, sum);
	fixture_end(&f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(unapplied_entries_are_moved),
		cmocka_unit_test(the_dead_are_left_out),
		cmocka_unit_test(trimmed_segments_go),
		cmocka_unit_test(purge_frees_space_on_a_full_disk),
		cmocka_unit_test(freed_space_is_noticed_without_a_write),
		cmocka_unit_test(groups_go),
		cmocka_unit_test(a_close_does_not_wait_for_all_files_to_go),
		cmocka_unit_test(checkpoints_and_life_cross),
		cmocka_unit_test(group_is_deleted_while_its_checkpoint_is_written),
		cmocka_unit_test(a_capture_takes_its_turns),
		cmocka_unit_test(the_reason_for_a_doubt_names_the_segment),
		cmocka_unit_test(a_doubt_is_durable_before_the_state_is),
		cmocka_unit_test(checkpoints_that_starts_record_give_slots_back),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
