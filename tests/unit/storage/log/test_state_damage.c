/* SPDX-License-Identifier: Apache-2.0 */
/* The state store on LMDB, with its file truncated and changed at every place. A file that passes the check contains
 * the last state or the previous one, and can be used. Steps that may crash run in child processes. */
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "state_fixture.h"

/* ---- damage ---- */

static void file_read(const char *path, struct buf *out)
{
	int fd = open(path, O_RDONLY);
	assert_true(fd >= 0);
	struct stat st;
	assert_int_equal(fstat(fd, &st), 0);
	buf_clear(out);
	assert_int_equal(read(fd, buf_reserve(out, (size_t)st.st_size), (size_t)st.st_size), st.st_size);
	out->n = (size_t)st.st_size;
	assert_int_equal(close(fd), 0);
}

static void file_write(const char *path, struct slice bytes)
{
	int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
	assert_true(fd >= 0);
	assert_int_equal(write(fd, bytes.p, bytes.n), bytes.n);
	assert_int_equal(close(fd), 0);
}

enum outcome { FOUND, HARMLESS, ONE_BACK, MISSED };

/* Runs in a child process: opens the file as a start does. A file that passes the check must contain the last state or
 * the previous one, and further checkpoints must succeed. */
static enum outcome outcome_of(struct fixture *f, const struct model *before)
{
	struct state_head head;
	enum err e = state_lmdb.check(f->io, f->other, &head);
	if (e == ERR_CORRUPT) return FOUND;
	if (e != OK) return MISSED;
	struct model *m = NEW(struct model);
	*m = head.checkpoint == f->model.checkpoint ? f->model : *before;
	enum outcome outcome = head.checkpoint == f->model.checkpoint ? HARMLESS : ONE_BACK;
	struct state *s;
	if (state_lmdb.open(f->io, f->other, &s) != OK) return MISSED;
	if (!model_equals(m, s)) return MISSED;
	struct prng rng = f->rng;
	for (unsigned i = 0; i < 3 && outcome != MISSED; i++) {
		struct model_checkpoint r;
		uint64_t sum = 0;
		model_checkpoint_draw(m, &rng, 3000, &r);
		if (model_commit(&r, m->checkpoint, s, &sum) != OK || !model_equals(m, s)) outcome = MISSED;
		model_checkpoint_deinit(&r);
	}
	state_lmdb.close(s);
	if (outcome != MISSED && state_lmdb.check(f->io, f->other, &head) != OK) outcome = MISSED;
	mem_free(m);
	return outcome;
}

static enum outcome outcome_in_child(struct fixture *f, const struct model *before, struct slice bytes)
{
	file_write(f->other, bytes);
	(void)fflush(stdout);
	pid_t pid = fork();
	assert_true(pid >= 0);
	if (pid == 0) {
		(void)signal(SIGSEGV, SIG_DFL);
		(void)signal(SIGABRT, SIG_DFL);
		_exit(10 + (int)outcome_of(f, before));
	}
	int status;
	assert_int_equal(waitpid(pid, &status, 0), pid);
	return WIFEXITED(status) && WEXITSTATUS(status) >= 10 ? (enum outcome)(WEXITSTATUS(status) - 10) : MISSED;
}

/* Creates a file with several levels, overflow pages and free pages, and the model of the previous checkpoint. */
static void file_make(struct fixture *f, struct model *before, struct buf *bytes)
{
	struct state *s;
	assert_int_equal(state_lmdb.open(f->io, f->path, &s), OK);
	checkpoints_run(f, s, 4, 5000);
	*before = f->model;
	checkpoints_run(f, s, 1, 5000);
	state_lmdb.close(s);
	/* Removes the space that is reserved after the last page, which contains no data. */
	struct state_walk walked;
	int fd = open(f->path, O_RDONLY);
	assert_true(fd >= 0);
	state_walk_file(fd, &walked);
	assert_int_equal(close(fd), 0);
	assert_int_equal(walked.result, OK);
	file_read(f->path, bytes);
	assert_true(walked.pages * walked.page_bytes <= bytes->n);
	bytes->n = walked.pages * walked.page_bytes;
}

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || defined(IS_EMULATED)
enum { IS_FORK_SLOW = 1 };
#else
enum { IS_FORK_SLOW = 0 };
#endif

/* Tests only one in so many places if a fork is slow. 1 in a full run. */
static size_t thrift(void) { return IS_FORK_SLOW && !getenv("THEBES_TEST_FULL") ? 8 : 1; }

static void every_cut_is_found(void **state)
{
	struct fixture *f = *state;
	struct model before;
	struct buf bytes = { 0 };
	file_make(f, &before, &bytes);
	unsigned seen[4] = { 0 };
	/* The file may be truncated after the last page that the newer meta page refers to. Truncation before it is
	 * detected. */
	for (size_t n = 0; n < bytes.n; n += 512 * thrift())
		seen[outcome_in_child(f, &before, slice_first(buf_slice(&bytes), n))]++;
	assert_int_equal(seen[MISSED], 0);
	assert_true(seen[FOUND] > bytes.n / 512 / thrift() / 2);
	print_message("cuts: found %u, harmless %u, one checkpoint back %u of %zu bytes\n", seen[FOUND], seen[HARMLESS],
		seen[ONE_BACK], bytes.n);
	buf_deinit(&bytes);
}

static void every_flip_is_found_or_harmless(void **state)
{
	struct fixture *f = *state;
	struct model before;
	struct buf bytes = { 0 };
	file_make(f, &before, &bytes);
	unsigned seen[4] = { 0 };
	/* Damages every byte of meta pages and page heads, and one in `stride` of the other bytes. */
	size_t stride = !getenv("THEBES_TEST_FULL") ? 1021 * thrift() : IS_FORK_SLOW ? 61 : 1;
	size_t part = 0, parts = 1; /* THEBES_DAMAGE_PART=k/n: every n-th byte, from the k-th */
	char *given = getenv("THEBES_DAMAGE_PART");
	if (given) part = strtoul(given, &given, 10);
	if (given && *given == '/') parts = strtoul(given + 1, NULL, 10);
	assert_true(part < parts);
	for (size_t at = part; at < bytes.n; at += parts) {
		bool is_head = at < 8192 ? at % 4096 < 160 : at % 4096 < 16 && at / 4096 % thrift() == 0;
		if (!is_head && (at + at / 4096) % stride) continue;
		unsigned bit = (unsigned)prng_below(&f->rng, 8);
		bytes.p[at] ^= (uint8_t)(1U << bit);
		enum outcome o = outcome_in_child(f, &before, buf_slice(&bytes));
		if (o == MISSED)
			print_message("missed: byte %zu (page %zu, %zu) bit %u\n", at, at / 4096, at % 4096, bit);
		seen[o]++;
		bytes.p[at] ^= (uint8_t)(1U << bit);
	}
	assert_int_equal(seen[MISSED], 0);
	assert_true(seen[FOUND] > 0 && seen[HARMLESS] > 0 && seen[ONE_BACK] > 0);
	print_message("flips: found %u, harmless %u, one checkpoint back %u of %zu bytes\n", seen[FOUND],
		seen[HARMLESS], seen[ONE_BACK], bytes.n);
	buf_deinit(&bytes);
}

/* A sector of the newer meta page was damaged during its write. The previous checkpoint is available. */
static void ruined_meta_page_is_one_checkpoint_back(void **state)
{
	struct fixture *f = *state;
	struct model before;
	struct buf bytes = { 0 };
	file_make(f, &before, &bytes);
	unsigned seen[4] = { 0 };
	for (size_t page = 0; page < 2; page++) {
		uint8_t kept[4096];
		memcpy(kept, bytes.p + page * 4096, sizeof kept);
		for (size_t i = 0; i < 4096; i++) bytes.p[page * 4096 + i] = (uint8_t)prng_next(&f->rng);
		seen[outcome_in_child(f, &before, buf_slice(&bytes))]++;
		memcpy(bytes.p + page * 4096, kept, sizeof kept);
	}
	assert_int_equal(seen[ONE_BACK], 1);
	assert_int_equal(seen[HARMLESS], 1);
	buf_deinit(&bytes);
}

/* Pages that were allocated and freed in one transaction are not written. */
static void a_file_may_end_before_its_last_page(void **state)
{
	struct fixture *f = *state;
	struct model before;
	struct buf bytes = { 0 };
	file_make(f, &before, &bytes);
	for (size_t page = 0; page < 2; page++) {
		uint8_t *last_page = bytes.p + page * 4096 + 16 + 120;
		le64_put(last_page, bytes.n / 4096 + 3);
	}
	assert_int_equal(outcome_in_child(f, &before, buf_slice(&bytes)), HARMLESS);
	buf_deinit(&bytes);
}

/* Commits values of small and large sizes. The later commits have the lower keys, so that the walk jumps in the file. */
static void large_file_make(struct fixture *f, unsigned commit_count, unsigned values_per_commit)
{
	static uint8_t value[20000];
	struct state *s;
	assert_int_equal(state_lmdb.open(f->io, f->path, &s), OK);
	for (unsigned commit = 1; commit <= commit_count; commit++) {
		struct state_batch batch = { 0 };
		for (unsigned i = 0; i < values_per_commit; i++) {
			const uint8_t key[] = { (uint8_t)(commit_count - commit), (uint8_t)(i >> 8), (uint8_t)i };
			memset(value, (int)i, sizeof value);
			state_batch_put(
				&batch, slice_of(key, sizeof key), slice_of(value, i % 16 ? 300 : sizeof value));
		}
		struct state_change change = { .group = 1, .meta = SLICE("meta"), .batch = buf_slice(&batch.ops) };
		assert_int_equal(s->ops->commit(s, &change, 1, &(struct state_head) { .checkpoint = commit }), OK);
		state_batch_deinit(&batch);
	}
	state_lmdb.close(s);
}

/* The walk reads ranges of 1 MiB, and a large value may lie in two of them. */
static void damage_is_found_on_both_sides_of_each_range_boundary(void **state)
{
	enum { COMMITS = 4, VALUES = 1000, PAGE_BYTES = 4096 };
	struct fixture *f = *state;
	struct state_walk whole, walked;
	if (sysconf(_SC_PAGESIZE) != PAGE_BYTES) skip();
	large_file_make(f, COMMITS, VALUES);
	int fd = open(f->path, O_RDWR);
	state_walk_file(fd, &whole);
	assert_int_equal(whole.result, OK);
	assert_int_equal(whole.head.checkpoint, COMMITS);
	assert_int_equal(whole.values, COMMITS * VALUES + 2); /* the head and the meta */
	assert_true(whole.pages * PAGE_BYTES > 5 * MIB);

	for (uint64_t boundary = MIB; boundary < whole.pages * PAGE_BYTES; boundary += MIB) {
		for (uint64_t at = boundary - PAGE_BYTES; at <= boundary; at += PAGE_BYTES) {
			uint8_t byte;
			assert_int_equal(pread(fd, &byte, 1, (off_t)at), 1);
			assert_int_equal(pwrite(fd, &(uint8_t) { byte ^ 1 }, 1, (off_t)at), 1);
			state_walk_file(fd, &walked);
			assert_true(walked.result != OK || walked.head.checkpoint == COMMITS - 1);
			assert_int_equal(pwrite(fd, &byte, 1, (off_t)at), 1);
		}
	}
	assert_int_equal(close(fd), 0);
}

/* ---- single values ---- */

struct lost {
	uint64_t groups[MODEL_GROUPS];
	unsigned count;
};

static bool lose(void *arg, uint64_t group, struct slice meta, struct buf *out)
{
	struct lost *l = arg;
	l->groups[l->count++] = group;
	buf_append_slice(out, meta);
	return true;
}

static bool is_lost(const struct lost *l, uint64_t group)
{
	for (unsigned i = 0; i < l->count; i++)
		if (l->groups[i] == group) return true;
	return false;
}

/* Checks that groups that were not reported have all their values, and that the remaining values of the others are
 * correct. */
static bool equals_but_for(const struct model *m, struct state *s, const struct lost *l)
{
	struct buf want = { 0 }, have = { 0 };
	unsigned missing = 0;
	bool is_same = true;
	for (unsigned g = 0; g < MODEL_GROUPS && is_same; g++) {
		for (unsigned k = 1; k <= MODEL_KEYS && is_same; k++) {
			uint8_t key[STATE_KEY_MAX];
			enum err e = state_get(s, model_group(g), model_key(k, key), &have);
			if (m->rows[g][k].version == 0 || e != OK) {
				bool may_miss = m->rows[g][k].version == 0 || is_lost(l, model_group(g));
				is_same = e == ERR_NOT_FOUND && may_miss;
				missing += m->rows[g][k].version != 0;
				continue;
			}
			model_value_make(&m->rows[g][k], &want);
			is_same = slice_eq(buf_slice(&want), buf_slice(&have));
		}
	}
	buf_deinit(&want);
	buf_deinit(&have);
	return is_same && missing == 1;
}

/* Runs in a child process. FOUND: more than one value may be lost, and the file cannot be repaired. */
static enum outcome repair_outcome_of(struct fixture *f)
{
	struct state_head head;
	struct lost lost = { 0 };
	struct state *s;
	if (state_lmdb.check(f->io, f->other, &head) != ERR_CORRUPT) return HARMLESS;
	enum err e = state_lmdb.repair(f->io, f->other, UINT64_MAX, lose, &lost);
	if (e == ERR_CORRUPT) return FOUND;
	if (e != OK || lost.count != 1 || state_lmdb.check(f->io, f->other, &head) != OK) return MISSED;
	if (head.checkpoint != f->model.checkpoint + 1 || state_lmdb.open(f->io, f->other, &s) != OK) return MISSED;
	bool is_right = equals_but_for(&f->model, s, &lost);
	state_lmdb.close(s);
	return is_right ? ONE_BACK : MISSED;
}

static void a_damaged_value_costs_its_group_alone(void **state)
{
	struct fixture *f = *state;
	struct model before;
	struct buf bytes = { 0 };
	file_make(f, &before, &bytes);
	unsigned seen[4] = { 0 };
	size_t stride = (getenv("THEBES_TEST_FULL") ? 61 : 509) * thrift();
	for (size_t at = 8192; at < bytes.n; at += stride) {
		bytes.p[at] ^= 4;
		file_write(f->other, buf_slice(&bytes));
		(void)fflush(stdout);
		pid_t pid = fork();
		assert_true(pid >= 0);
		if (pid == 0) _exit(10 + (int)repair_outcome_of(f));
		int status;
		assert_int_equal(waitpid(pid, &status, 0), pid);
		enum outcome o = WIFEXITED(status) && WEXITSTATUS(status) >= 10
					 ? (enum outcome)(WEXITSTATUS(status) - 10)
					 : MISSED;
		if (o == MISSED) print_message("missed: byte %zu (page %zu, %zu)\n", at, at / 4096, at % 4096);
		seen[o]++;
		bytes.p[at] ^= 4;
	}
	assert_int_equal(seen[MISSED], 0);
	assert_true(seen[ONE_BACK] > seen[FOUND] / 2);
	print_message("values: repaired %u, more than a value %u, harmless or one checkpoint back %u\n", seen[ONE_BACK],
		seen[FOUND], seen[HARMLESS]);
	buf_deinit(&bytes);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(every_cut_is_found),
		TEST(every_flip_is_found_or_harmless),
		TEST(ruined_meta_page_is_one_checkpoint_back),
		TEST(a_file_may_end_before_its_last_page),
		TEST(damage_is_found_on_both_sides_of_each_range_boundary),
		TEST(a_damaged_value_costs_its_group_alone),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
