/* SPDX-License-Identifier: Apache-2.0 */
/* Checkpoints whose captures are spooled, on a simulated disk that is full, fails, or loses power. */
#include "check.h"
#include "checkpoint/checkpoint.h"
#include "sim/sim_state.h"
#include "sim/sim_store.h"

enum { GROUPS = 8, ROWS = 64, SLICE_ROWS = 4, VALUE_BYTES = 100, AFTER_BYTES = 16 * 1024 };
enum { CAPTURE_BYTES = ROWS * (7 + 2 + VALUE_BYTES) };

/* Its state is ROWS values that are filled with its applied index. */
struct owner {
	struct log_group *group;
	unsigned next_row;
};

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct diag diag;
	struct log *log;
	struct io_turn_hook hook;
	struct owner owners[GROUPS];
	const char *key;
	uint64_t held_bytes_max;           /* of all captures, after a turn */
	void (*at_spooling)(struct bed *); /* called once, while a spool is written and a capture is unfinished */
};

static void owner_capture(void *arg, struct state_batch *batch)
{
	(void)batch;
	((struct owner *)arg)->next_row = 0;
}

static bool owner_capture_more(void *arg, struct state_batch *batch)
{
	struct owner *o = arg;
	uint8_t value[VALUE_BYTES];
	memset(value, (int)o->group->applied_index, sizeof value);
	for (unsigned i = 0; i < SLICE_ROWS; i++, o->next_row++) {
		const uint8_t key[] = { 'r', (uint8_t)o->next_row };
		state_batch_put(batch, slice_of(key, sizeof key), slice_of(value, sizeof value));
	}
	return o->next_row == ROWS;
}

static void owner_live(void *arg, const struct log_span *span, struct log_live *out)
{
	(void)arg;
	*out = (struct log_live) { .bytes = span->bytes };
}

static void bed_on_fatal(void *arg, const char *why)
{
	if (sim_node_state(((struct bed *)arg)->node) == SIM_UP) fail_msg("%s", why);
}

static void bed_turn_end(struct io_turn_hook *h)
{
	struct bed *b = CONTAINER_OF(h, struct bed, hook);
	log_turn_end(b->log);
	const struct checkpoint *r = b->log->checkpoints.checkpoint;
	if (!r) return;

	uint64_t held_bytes = 0;
	ARRAY_EACH (rg, &r->groups) held_bytes += (*rg)->batch.ops.n;
	b->held_bytes_max = u64_max(b->held_bytes_max, held_bytes);

	if (!b->at_spooling || !r->spooling.is_writing || !r->examining) return;
	b->at_spooling(b);
	b->at_spooling = NULL;
}

static enum err bed_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	static const struct log_group_ops ops = {
		.capture = owner_capture, .capture_more = owner_capture_more, .live = owner_live
	};
	struct bed *b = arg;
	const struct log_options options = { .dir = "/store",
		.slot_bytes = 64 * KIB,
		.space_low_bytes = MIB,
		.space_none_bytes = MIB,
		.spool_after_bytes = AFTER_BYTES,
		.state = &state_sim,
		.key = b->key,
		.fatal = bed_on_fatal,
		.fatal_arg = b };
	char why[300];
	(void)n;
	assert_int_equal(log_open(io, &b->diag, &options, &b->log, why, sizeof why), OK);

	for (unsigned i = 0; i < GROUPS; i++) {
		struct owner *o = &b->owners[i];
		o->group = log_group_find(b->log, i + 1);
		if (!o->group) assert_int_equal(log_group_create(b->log, i + 1, SLICE("conf"), NULL, &o->group), OK);
		log_group_attach(o->group, &ops, o);
	}
	b->hook = (struct io_turn_hook) { .turn_end = bed_turn_end };
	io_turn_hook_add(io, &b->hook);
	*software = b;
	return OK;
}

static void bed_teardown(void *software) { log_free(((struct bed *)software)->log); }

static void bed_boot(struct bed *b)
{
	static const struct sim_program program = { bed_start, bed_teardown };
	sim_node_boot(b->node, &program, b);
	sim_run_for(b->sim, SECONDS(2));
}

/* Every group applies its first entry, and so has a capture for the next checkpoint. */
static void bed_init(struct bed *b, uint64_t seed, const char *key)
{
	static const uint8_t barrier[8];
	*b = (struct bed) { .sim = sim_new(seed), .key = key };
	diag_init(&b->diag, DIAG_FATAL, NULL, NULL);
	b->node = sim_node_new(b->sim);
	sim_disk(b->node)->stall_ppm = 0;
	bed_boot(b);

	const struct log_entry entry = { ENTRY_BARRIER, 1, slice_of(barrier, sizeof barrier) };
	for (unsigned i = 0; i < GROUPS; i++) log_append(b->owners[i].group, NULL, &entry, 1);
	log_turn_end(b->log);
	sim_run_for(b->sim, SECONDS(1));
	for (unsigned i = 0; i < GROUPS; i++) log_applied(b->owners[i].group, 1, 1, SLICE_NULL, 0);
}

static void bed_deinit(struct bed *b)
{
	sim_free(b->sim);
	diag_deinit(&b->diag);
}

static void bed_checkpoint(struct bed *b)
{
	log_checkpoint_now(b->log, NULL);
	log_turn_end(b->log);
	sim_run_for(b->sim, SECONDS(3));
}

static bool row_count(void *arg, struct slice key, struct slice value)
{
	unsigned *count = arg;
	assert_int_equal(key.p[1], (*count)++);
	assert_true(value.n == VALUE_BYTES && value.p[0] == 1 && value.p[VALUE_BYTES - 1] == 1);
	return true;
}

static unsigned bed_stored_rows(struct bed *b, uint64_t group)
{
	unsigned count = 0;
	assert_int_equal(state_group_each(log_state(b->log), group, SLICE_NULL, SLICE_NULL, row_count, &count), OK);
	return count;
}

static void bed_expect_stored(struct bed *b, uint64_t failed_count)
{
	assert_int_equal(b->diag.counter[COUNTER_log_rounds], 1);
	assert_int_equal(b->diag.counter[COUNTER_log_rounds_failed], failed_count);
	for (unsigned i = 0; i < GROUPS; i++) assert_int_equal(bed_stored_rows(b, i + 1), ROWS);
	assert_int_equal(log_state_files(b->log), 2);
}

static bool bed_has_spool_name(struct bed *b)
{
	uint64_t bytes;
	return sim_disk_size(b->node, "/store/spool", &bytes) == OK;
}

static void captures_that_are_large_in_sum_leave_the_memory(void **state)
{
	(void)state;
	for (unsigned has_key = 0; has_key < 2; has_key++) {
		struct bed b;
		bed_init(&b, 1, has_key ? SIM_STORE_KEY : NULL);
		const struct state *copy = b.log->state_copy.store;
		bed_checkpoint(&b);

		bed_expect_stored(&b, 0);
		assert_in_range(b.held_bytes_max, AFTER_BYTES, AFTER_BYTES + CAPTURE_BYTES / ROWS * 2 * SLICE_ROWS);
		assert_true(b.diag.counter[COUNTER_log_spooled_bytes] >= GROUPS * CAPTURE_BYTES - AFTER_BYTES);
		assert_false(bed_has_spool_name(&b));
		/* A copy with another sum would have been written again. */
		assert_true(b.log->state_copy.store == copy && b.log->state_space.fresh_files == 0);
		bed_deinit(&b);
	}
}

static void spool_leaves_the_space_below_the_second_mark(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, 1, NULL);
	sim_disk(b.node)->capacity_bytes = sim_disk_used_bytes(b.node) + MIB;
	bed_checkpoint(&b);

	bed_expect_stored(&b, 0);
	assert_int_equal(b.diag.counter[COUNTER_log_spooled_bytes], 0);
	bed_deinit(&b);
}

static void checkpoint_succeeds_although_its_spool_fails(void **state)
{
	static const struct {
		enum sim_call call;
		const char *path;
		unsigned skip, count;
		enum err e;
		unsigned failed_count;
	} cases[] = {
		{ SIM_CALL_OPEN, "spool", 0, 100, ERR_FILES, 0 },
		{ SIM_CALL_WRITE, "spool", 0, 100, ERR_NO_SPACE, 0 },
		{ SIM_CALL_WRITE, "spool", 4, 100, ERR_IO, 0 },
		{ SIM_CALL_READ, "spool", 2, 100, ERR_IO, 1 },
		{ SIM_CALL_WRITE, "state.lmdb", 0, 1, ERR_NO_SPACE, 1 },
	};
	(void)state;
	for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
		struct bed b;
		const size_t k = i / 2;
		bed_init(&b, 1, i % 2 ? SIM_STORE_KEY : NULL);
		sim_disk_fail(b.node, cases[k].call, cases[k].path, cases[k].skip, cases[k].count, cases[k].e);
		bed_checkpoint(&b);

		bed_expect_stored(&b, cases[k].failed_count);
		assert_true(b.diag.counter[COUNTER_log_spooled_bytes] <= (uint64_t)GROUPS * CAPTURE_BYTES);
		assert_false(b.log->checkpoints.avoids_spool);
		bed_deinit(&b);
	}
}

static void bed_delete_examined(struct bed *b) { log_group_delete(b->log->checkpoints.checkpoint->examining->g, NULL); }

static void group_is_deleted_while_its_capture_is_spooled(void **state)
{
	struct bed b;
	unsigned rows = 0;
	(void)state;
	bed_init(&b, 1, NULL);
	b.at_spooling = bed_delete_examined;
	bed_checkpoint(&b);

	for (unsigned i = 0; i < GROUPS; i++) rows += bed_stored_rows(&b, i + 1);
	assert_int_equal(rows, (GROUPS - 1) * ROWS);
	bed_deinit(&b);
}

static void crash_at_any_call_leaves_all_or_nothing_and_no_spool(void **state)
{
	unsigned left_count = 0;
	bool has_crashed = true;
	(void)state;
	for (uint64_t call = 1; has_crashed; call++) {
		struct bed b;
		bed_init(&b, call, call % 3 ? NULL : SIM_STORE_KEY);
		sim_disk_crash_at(b.node, call, SIM_AFTER, call % 2 ? SIM_POWER : SIM_KILL);
		bed_checkpoint(&b);
		has_crashed = sim_node_state(b.node) != SIM_UP;
		left_count += bed_has_spool_name(&b);

		if (has_crashed) bed_boot(&b);
		assert_false(bed_has_spool_name(&b));
		for (unsigned i = 0; i < GROUPS; i++)
			assert_int_equal(bed_stored_rows(&b, i + 1), b.owners[0].group->state_index * ROWS);
		bed_deinit(&b);
	}
	assert_true(left_count > 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(captures_that_are_large_in_sum_leave_the_memory),
		cmocka_unit_test(spool_leaves_the_space_below_the_second_mark),
		cmocka_unit_test(checkpoint_succeeds_although_its_spool_fails),
		cmocka_unit_test(group_is_deleted_while_its_capture_is_spooled),
		cmocka_unit_test(crash_at_any_call_leaves_all_or_nothing_and_no_spool),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
