/* SPDX-License-Identifier: Apache-2.0 */
/* The state store returns its free pages, also on a full disk, and one intact file exists at every moment. */
#include <fcntl.h>
#include <sys/stat.h>

#include "log_files.h"

enum { VALUE_BYTES = 60 * 1024, MANY = 200, FEW = 5, SMALL_FILE_BYTES = 5 << 20 };

/* ---- LMDB, with a process that dies at a chosen call and a disk that is full ---- */

static struct faults {
	unsigned calls, dies_at; /* counts the moments before and after each call; 0: never */
	char full_while[200];    /* commits of checkpoints lack space while this file exists */
	bool is_full_for_fills;  /* commits to a new file lack space */
	struct state_ops ops;
} faults;

static bool dies(void) { return faults.dies_at && ++faults.calls >= faults.dies_at; }
#define MORTAL(call) (dies() ? ERR_CRASHED : result_unless_dead(call))
static enum err result_unless_dead(enum err e) { return dies() ? ERR_CRASHED : e; }

static enum err mortal_open(struct io *io, const char *path, struct state **out)
{
	enum err e = MORTAL(state_lmdb.open(io, path, out));
	if (*out) (*out)->ops = &faults.ops;
	return e;
}

static enum err mortal_remove(struct io *io, const char *path) { return MORTAL(state_lmdb.remove(io, path)); }

static enum err mortal_commit(struct state *s, const struct state_change *c, unsigned count, struct state_head *head)
{
	if (head->checkpoint ? access(faults.full_while, F_OK) == 0 : faults.is_full_for_fills) return ERR_NO_SPACE;
	return MORTAL(state_lmdb.commit(s, c, count, head));
}

/* ---- an owner whose state is a number of large values ---- */

struct bed {
	struct owner owner; /* first: the log gets its address */
	struct fixture f;
	struct log_group_ops ops;
	unsigned value_count, value_count_max;
};

static struct slice value_key(uint8_t key[9], unsigned i)
{
	key[0] = 'v';
	le64_put(key + 1, __builtin_bswap64(i));
	return slice_of(key, 9);
}

static void bed_capture(void *arg, struct state_batch *batch)
{
	struct bed *b = arg;
	uint8_t key[9], *value = mem_alloc(VALUE_BYTES);
	owner_capture(&b->owner, batch);
	for (unsigned i = 0; i < b->value_count_max; i++) {
		memset(value, (uint8_t)i, VALUE_BYTES);
		if (i < b->value_count)
			state_batch_put(batch, value_key(key, i), slice_of(value, VALUE_BYTES));
		else
			state_batch_del(batch, value_key(key, i));
	}
	mem_free(value);
}

static void bed_attach(struct bed *b)
{
	b->ops = owner_ops;
	b->ops.capture = bed_capture;
	log_group_detach(b->owner.g);
	log_group_attach(b->owner.g, &b->ops, b);
}

static void nap(struct fixture *f)
{
	struct nap n = { .timer.fire = nap_end, .f = f };
	io_timer_start(f->io, &n.timer, MILLIS(1));
	io_uv_run(f->io);
	io_timer_stop(f->io, &n.timer);
}

/* Runs until no job and no checkpoint is left. A loop of rewrites would never end. */
static void settle(struct fixture *f)
{
	log_turn_end(f->log);
	while (!f->has_died && (f->log->state_copy.is_busy || checkpoints_is_busy(f->log))) {
		nap(f);
		log_turn_end(f->log);
	}
}

static void bed_change(struct bed *b, unsigned value_count)
{
	b->value_count = value_count;
	b->value_count_max = (unsigned)u64_max(b->value_count_max, value_count);
	owner_append_now(&b->owner, 1, 100);
	owner_apply(&b->owner);
}

static void bed_store(struct bed *b, unsigned value_count)
{
	bed_change(b, value_count);
	checkpoints(&b->f);
}

static void bed_begin(struct bed *b, unsigned value_count, const char *key)
{
	faults = (struct faults) { .ops = state_lmdb };
	faults.ops.open = mortal_open;
	faults.ops.remove = mortal_remove;
	faults.ops.commit = mortal_commit;
	*b = (struct bed) { 0 };
	fixture_init(&b->f);
	b->f.is_quiet = true;
	b->f.options.state = &faults.ops;
	b->f.options.state_large_bytes = 8 * MIB;
	b->f.options.key = key;
	fixture_open(&b->f);
	owner_make(&b->owner, &b->f, 1);
	bed_attach(b);
	bed_store(b, value_count);
	settle(&b->f);
}

/* Kills the log, and expects all values after a start. `lost`: a file that is removed meanwhile, or NULL. */
static void bed_restart(struct bed *b, const char *lost)
{
	struct buf value = { 0 };
	uint8_t key[9];
	const uint64_t applied = b->owner.applied;
	fixture_kill(&b->f);
	b->f.has_died = false;
	faults.dies_at = 0;
	if (lost) assert_int_equal(unlink(path_in(&b->f, lost)), 0);
	fixture_open(&b->f);
	assert_false(in_doubt(&b->f, 1));
	owner_attach(&b->owner, &b->f, 1);
	assert_int_equal(b->owner.checkpoint_record, applied);
	for (unsigned i = 0; i < b->value_count_max; i++) {
		enum err e = state_get(log_state(b->f.log), 1, value_key(key, i), &value);
		assert_int_equal(e, i < b->value_count ? OK : ERR_NOT_FOUND);
		assert_true(e != OK || (value.n == VALUE_BYTES && value.p[VALUE_BYTES - 1] == (uint8_t)i));
	}
	buf_deinit(&value);
	bed_attach(b);
	settle(&b->f);
}

/* Returns 0 for a missing file. */
static uint64_t bytes_of(struct bed *b, unsigned which)
{
	struct stat st;
	return stat(path_in(&b->f, state_file_names[which]), &st) == 0 ? (uint64_t)st.st_size : 0;
}

static uint64_t shrink_count(const struct bed *b) { return b->f.diag.counter[COUNTER_log_state_shrinks]; }

/* Expects two files below this size, each of which is enough for a start. */
static void bed_end(struct bed *b, uint64_t bytes_max)
{
	assert_int_equal(log_state_files(b->f.log), 2);
	assert_int_equal(log_state_bytes(b->f.log), bytes_of(b, 0) + bytes_of(b, 1));
	for (unsigned which = 0; which < STATE_FILES; which++) assert_in_range(bytes_of(b, which), 1, bytes_max);
	for (unsigned which = 0; which < STATE_FILES; which++) bed_restart(b, state_file_names[which]);
	fixture_end(&b->f);
}

/* ---- the cases ---- */

static void both_files_shrink_when_most_is_free(void **state)
{
	(void)state;
	static const struct {
		unsigned before, after;
		const char *key;
	} cases[] = { { MANY, FEW, NULL }, { MANY, FEW, "0123456789abcdef0123456789abcdef" },
		{ 4 * MANY, 3 * MANY / 4, NULL } /* more than one commit of a fill */ };
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_begin(&b, cases[i].before, cases[i].key);
		bed_store(&b, cases[i].after);
		settle(&b.f);
		assert_int_equal(shrink_count(&b), 2);
		bed_end(&b, 2 * (uint64_t)cases[i].after * VALUE_BYTES + SMALL_FILE_BYTES);
	}
}

static void a_large_state_is_not_written_again_although_all_of_it_changes(void **state)
{
	(void)state;
	struct bed b;
	bed_begin(&b, MANY, NULL);
	assert_true(bytes_of(&b, 0) < (uint64_t)MANY * VALUE_BYTES + SMALL_FILE_BYTES); /* no reserved blocks remain */
	for (unsigned i = 0; i < 6; i++) bed_store(&b, MANY);
	settle(&b.f);
	assert_int_equal(shrink_count(&b), 0);
	bed_end(&b, 4 * (uint64_t)MANY * VALUE_BYTES);
}

static void fatal_is_noted(void *arg, const char *why)
{
	(void)why;
	((struct fixture *)arg)->has_died = true;
}

/* Leaves two sparse files, and a log that has not begun to shrink them. */
static void bed_begin_sparse(struct bed *b)
{
	bed_begin(b, MANY, NULL);
	b->f.log->options.state_large_bytes = UINT64_MAX;
	bed_store(b, FEW);
	settle(&b->f);
	b->f.log->options.state_large_bytes = b->f.options.state_large_bytes;
	b->f.log->options.fatal = fatal_is_noted;
}

static void a_crash_at_any_step_loses_nothing(void **state)
{
	(void)state;
	unsigned step = 1;
	for (bool has_died = true; has_died; step++) {
		struct bed b;
		bed_begin_sparse(&b);
		faults.dies_at = step;
		settle(&b.f);
		has_died = b.f.has_died;
		bed_restart(&b, NULL);
		bed_end(&b, SMALL_FILE_BYTES);
	}
	assert_true(step > 2 * 2 * 4); /* of each file: remove, open, and two commits */
}

/* Only a checksum shows this damage. */
static void value_damage(struct bed *b, unsigned which)
{
	uint8_t page[4096], marked[64];
	const int fd = open(path_in(&b->f, state_file_names[which]), O_RDWR);
	memset(marked, FEW - 1, sizeof marked);
	for (off_t at = 0; pread(fd, page, sizeof page, at) == sizeof page; at += (off_t)sizeof page)
		if (memcmp(page, marked, sizeof marked) == 0) assert_int_equal(pwrite(fd, "x", 1, at), 1);
	(void)close(fd);
}

static void no_file_is_given_up_beside_a_damaged_one(void **state)
{
	(void)state;
	struct bed b;
	bed_begin_sparse(&b);
	value_damage(&b, 0);
	settle(&b.f);
	assert_non_null(strstr(b.f.said, "/state.lmdb is damaged"));
	bed_end(&b, SMALL_FILE_BYTES);

	bed_begin_sparse(&b);
	for (unsigned which = 0; which < STATE_FILES; which++) value_damage(&b, which);
	settle(&b.f);
	assert_non_null(strstr(b.f.said, "neither file can be verified"));
	assert_true(bytes_of(&b, 0) > SMALL_FILE_BYTES && bytes_of(&b, 1) > SMALL_FILE_BYTES);
	fixture_end(&b.f);
}

static enum err inspect_after_damage(struct io *io, const char *path, struct state_head *head)
{
	const bool is_new_copy = strstr(path, state_file_names[1]) != NULL;
	if (is_new_copy) {
		faults.ops.inspect = state_lmdb.inspect;
		assert_int_equal(truncate(path, 5000), 0);
	}
	return state_lmdb.inspect(io, path, head);
}

static void the_new_file_is_verified_before_the_second_is_given_up(void **state)
{
	(void)state;
	struct bed b;
	bed_begin_sparse(&b);
	faults.ops.inspect = inspect_after_damage;
	settle(&b.f);
	assert_non_null(strstr(b.f.said, "/state-copy.lmdb is damaged"));
	bed_restart(&b, NULL);
	bed_end(&b, SMALL_FILE_BYTES);
}

static void the_copy_makes_room_for_a_commit(void **state)
{
	(void)state;
	struct bed b;
	bed_begin(&b, MANY, NULL);
	(void)snprintf(faults.full_while, sizeof faults.full_while, "%s", path_in(&b.f, state_file_names[1]));
	bed_change(&b, FEW);
	faults.is_full_for_fills = true;
	checkpoints(&b.f);
	settle(&b.f);
	assert_int_equal(log_state_files(b.f.log), 1);
	assert_int_equal(bytes_of(&b, 1), 0); /* an incomplete copy does not stay */
	faults.full_while[0] = '\0';
	faults.is_full_for_fills = false;
	b.f.log->state_copy.retry_ns = 0;
	settle(&b.f);
	bed_end(&b, SMALL_FILE_BYTES);
}

static void admission_keeps_room_for_a_commit_of_a_large_state(void **state)
{
	(void)state;
	struct bed b;
	bed_begin(&b, MANY, NULL);
	struct log *l = b.f.log;
	l->space.free_bytes = (uint64_t)MANY * VALUE_BYTES;
	assert_int_equal(log_admit(l, LOG_ADMIT_GROWS, 100), ERR_NO_SPACE);
	assert_int_equal(log_admit(l, LOG_ADMIT_FREES, 100), OK);
	assert_int_equal(log_space(l).usable_bytes, 0);
	l->space.free_bytes *= 3; /* for the commit, and for its spool */
	assert_int_equal(log_admit(l, LOG_ADMIT_GROWS, 100), OK);
	fixture_end(&b.f);
}

static void a_large_state_does_not_stop_firings(void **state)
{
	(void)state;
	struct bed b;
	bed_begin(&b, MANY, NULL);
	struct log *l = b.f.log;
	l->options.space_low_bytes = 2 * MIB;
	l->space.free_bytes = 2 * MIB;
	assert_int_equal(log_admit(l, LOG_ADMIT_FIRES, 100), OK);
	l->space.free_bytes = MIB;
	assert_int_equal(log_admit(l, LOG_ADMIT_FIRES, 100), ERR_NO_SPACE);
	fixture_end(&b.f);
}

/* No slot fills, and no segment is worth a checkpoint. */
static void deletions_reach_the_state_store_of_an_idle_log(void **state)
{
	(void)state;
	struct bed b;
	struct waiter w;
	bed_begin(&b, MANY, NULL);
	b.f.log->options.space_low_bytes = UINT64_MAX / 2;
	bed_change(&b, FEW);
	b.f.log->state_space.look_ns = 0;
	settle(&b.f);
	bed_end(&b, SMALL_FILE_BYTES);

	bed_begin(&b, MANY, NULL);
	log_group_delete(b.owner.g, wait_on(&w, &b.f));
	run(&b.f);
	b.f.log->state_space.look_ns = 0;
	settle(&b.f);
	assert_true(log_state_bytes(b.f.log) < 2 * (uint64_t)SMALL_FILE_BYTES);
	fixture_end(&b.f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(both_files_shrink_when_most_is_free),
		cmocka_unit_test(a_large_state_is_not_written_again_although_all_of_it_changes),
		cmocka_unit_test(a_crash_at_any_step_loses_nothing),
		cmocka_unit_test(no_file_is_given_up_beside_a_damaged_one),
		cmocka_unit_test(the_new_file_is_verified_before_the_second_is_given_up),
		cmocka_unit_test(the_copy_makes_room_for_a_commit),
		cmocka_unit_test(admission_keeps_room_for_a_commit_of_a_large_state),
		cmocka_unit_test(a_large_state_does_not_stop_firings),
		cmocka_unit_test(deletions_reach_the_state_store_of_an_idle_log),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
