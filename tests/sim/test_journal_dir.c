/* SPDX-License-Identifier: Apache-2.0 */
/* A journal apart from its store, on the simulated disk: a crash at every file call of the creation, of the first start
 * after a move, and of the start that gives a lost journal up. */
#include <stdio.h>

#include "check.h"
#include "log_internal.h"
#include "sim/sim_state.h"
#include "sim/sim_store.h"

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct log_options options;
	void (*by_operator)(struct io *io); /* runs instead of the log */
	bool writes;                        /* a group and its vote */
	enum err result;
	uint64_t term;
	bool may_miss_groups;
};

static void bed_on_fatal(void *arg, const char *why) { (void)arg, (void)why; }
static void bed_teardown(void *software) { (void)software; }

static void bed_use(struct bed *b, struct log *l)
{
	struct log_group *g = log_group_find(l, 1);
	if (b->writes) {
		assert_int_equal(log_group_create(l, 1, SLICE("conf"), NULL, &g), OK);
		log_vote(g, 7, 1, NULL);
		assert_int_equal(journal_write_now(l), OK);
	}
	b->term = g ? g->term : 0;
	b->may_miss_groups = log_may_miss_groups(l);
}

static enum err bed_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	struct bed *b = arg;
	struct diag diag;
	struct log *l = NULL;
	char why[600];
	(void)n, (void)software;
	diag_init(&diag, DIAG_FATAL, NULL, NULL);
	if (b->by_operator)
		b->by_operator(io);
	else
		b->result = log_open(io, &diag, &b->options, &l, why, sizeof why);
	if (l) bed_use(b, l);
	log_free(l);
	diag_deinit(&diag);
	return ERR_CLOSED;
}

static enum err bed_run(struct bed *b, void (*by_operator)(struct io *io), enum sim_crash end)
{
	static const struct sim_program program = { bed_start, bed_teardown };
	b->by_operator = by_operator;
	sim_node_boot(b->node, &program, b);
	sim_run_for(b->sim, SECONDS(60));
	sim_disk_crash_clear(b->node);
	sim_node_crash(b->node, end);
	return b->result;
}

static void mount_device(struct io *io)
{
	assert_int_equal(io_dir_make(io, SIM_JOURNAL_DIR), OK);
	assert_int_equal(io_dir_sync(io, "/"), OK);
}

static void journal_move_files(struct io *io, const char *from, const char *to)
{
	static const char *const names[] = { "00", "01", "02", "03", "current" };
	char folders[2][32], paths[2][64];
	for (unsigned k = 0; k < 2; k++) (void)snprintf(folders[k], sizeof folders[k], "%s/journal", k ? to : from);
	assert_int_equal(io_dir_make(io, folders[1]), OK);
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		for (unsigned k = 0; k < 2; k++)
			(void)snprintf(paths[k], sizeof paths[k], "%s/journal/%s", k ? to : from, names[i]);
		assert_int_equal(io_path_rename(io, paths[0], paths[1]), OK);
	}
	for (unsigned k = 0; k < 2; k++) assert_int_equal(io_dir_sync(io, folders[k]), OK);
	assert_int_equal(io_dir_sync(io, to), OK);
}

static void move_out(struct io *io) { journal_move_files(io, "/store", SIM_JOURNAL_DIR); }
static void move_back(struct io *io) { journal_move_files(io, SIM_JOURNAL_DIR, "/store"); }

static void give_up(struct io *io)
{
	struct io_file *f = NULL;
	assert_int_equal(io_file_open(io, "/store/" JOURNAL_LOST_FILE, IO_OPEN_WRITE | IO_OPEN_CREATE, &f), OK);
	io_file_close(f);
	assert_int_equal(io_dir_sync(io, "/store"), OK);
}

enum story { CREATION, MOVE_OUT, MOVE_BACK, LOSS };

static void bed_init(struct bed *b, uint64_t seed, enum story story)
{
	*b = (struct bed) { .sim = sim_new(seed),
		.options = { .dir = "/store",
			.journal_dir = story == MOVE_OUT ? NULL : SIM_JOURNAL_DIR,
			.key = seed % 2 ? SIM_STORE_KEY : NULL,
			.slot_bytes = 32 * KIB,
			.slot_count = 4,
			.state = &state_sim,
			.fatal = bed_on_fatal } };
	b->node = sim_node_new(b->sim);
	(void)bed_run(b, mount_device, SIM_POWER);
	if (story == CREATION) return;
	b->writes = true;
	assert_int_equal(bed_run(b, NULL, SIM_POWER), OK);
	b->writes = false;
	if (story == LOSS) assert_int_equal(sim_disk_remove(b->node, SIM_JOURNAL_DIR "/journal"), OK);
	(void)bed_run(b, story == LOSS ? give_up : story == MOVE_OUT ? move_out : move_back, SIM_POWER);
	b->options.journal_dir = story == MOVE_BACK ? NULL : SIM_JOURNAL_DIR;
}

static void crash_at_each_call(enum story story)
{
	for (unsigned kind = 0; kind < 4; kind++) {
		const enum sim_crash how = kind < 3 ? SIM_POWER : SIM_KILL;
		uint64_t call = 0, bytes;
		for (enum err e = ERR_CRASHED; e != OK;) {
			struct bed b;
			bed_init(&b, (uint64_t)kind * 1001 + ++call, story);
			sim_disk_crash_at(b.node, call, (enum sim_when)kind, how);
			e = bed_run(&b, NULL, how);
			for (unsigned start = 0; start < 2; start++) {
				assert_int_equal(bed_run(&b, NULL, SIM_POWER), OK);
				assert_int_equal(b.term, story == MOVE_OUT || story == MOVE_BACK ? 7 : 0);
				assert_int_equal(b.may_miss_groups, story == LOSS);
			}
			assert_int_equal(
				sim_disk_size(b.node, SIM_JOURNAL_DIR "/journal/birth", &bytes), ERR_NOT_FOUND);
			assert_int_equal(sim_disk_size(b.node, "/store/" JOURNAL_LOST_FILE, &bytes), ERR_NOT_FOUND);
			b.options.journal_dir = b.options.journal_dir ? NULL : SIM_JOURNAL_DIR;
			assert_int_equal(bed_run(&b, NULL, SIM_POWER), ERR_INVALID);
			sim_free(b.sim);
		}
		assert_true(call > 40);
	}
}

static void a_creation_survives_a_crash_at_each_call(void **state)
{
	(void)state;
	crash_at_each_call(CREATION);
}

static void the_start_after_a_move_survives_a_crash_at_each_call(void **state)
{
	(void)state;
	crash_at_each_call(MOVE_OUT);
	crash_at_each_call(MOVE_BACK);
}

static void a_loss_is_recorded_whatever_call_crashes(void **state)
{
	(void)state;
	crash_at_each_call(LOSS);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_creation_survives_a_crash_at_each_call),
		cmocka_unit_test(the_start_after_a_move_survives_a_crash_at_each_call),
		cmocka_unit_test(a_loss_is_recorded_whatever_call_crashes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
