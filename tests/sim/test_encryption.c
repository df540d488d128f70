/* SPDX-License-Identifier: Apache-2.0 */
/* An encrypted store on the simulated disk: power cuts at every file call of a rotation, and the values of the state. */
#include "check.h"
#include "log_internal.h"
#include "sim/sim_state.h"
#include "sim/sim_store.h"
#include "thebes/store_file.h"

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct log_options options;
	void (*act)(struct log *l); /* may be NULL */
	struct cipher_key store_key;
	enum err result;
};

static void bed_on_fatal(void *arg, const char *why) { (void)arg, (void)why; }
static void bed_teardown(void *software) { (void)software; }

static enum err bed_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	struct bed *b = arg;
	struct diag diag;
	struct log *l;
	char why[300];
	(void)n, (void)software;
	diag_init(&diag, DIAG_FATAL, NULL, NULL);
	b->result = log_open(io, &diag, &b->options, &l, why, sizeof why);
	if (l) b->store_key = l->encryption->key;
	if (l && b->act) b->act(l);
	log_free(l);
	diag_deinit(&diag);
	return ERR_CLOSED;
}

static enum err bed_open(struct bed *b, const char *key, const char *previous_key)
{
	static const struct sim_program program = { bed_start, bed_teardown };
	b->options.key = key;
	b->options.previous_key = previous_key;
	sim_node_boot(b->node, &program, b);
	sim_run_for(b->sim, SECONDS(60));
	sim_disk_crash_clear(b->node);
	sim_node_crash(b->node, SIM_POWER);
	return b->result;
}

static void bed_init(struct bed *b, uint64_t seed, void (*act)(struct log *l))
{
	*b = (struct bed) { .sim = sim_new(seed),
		.act = act,
		.options = { .dir = "/store",
			.slot_bytes = 32 * KIB,
			.slot_count = 4,
			.state = &state_sim,
			.fatal = bed_on_fatal } };
	b->node = sim_node_new(b->sim);
	sim_disk(b->node)->ruin_ppm = 500000;
	assert_int_equal(bed_open(b, SIM_STORE_KEY, NULL), OK);
}

static void a_rotation_survives_a_power_cut_at_each_call_also_with_a_damaged_identity(void **state)
{
	static const char *const damaged[] = { NULL, "/store/identity.0", "/store/identity.1" };
	(void)state;
	for (unsigned kind = 0; kind < 9; kind++) {
		uint64_t call = 0;
		for (enum err e = ERR_CRASHED; e != OK;) {
			struct bed b;
			bed_init(&b, (uint64_t)kind * 1000 + ++call, NULL);
			const struct cipher_key before = b.store_key;
			if (damaged[kind / 3])
				assert_int_equal(
					sim_disk_flip(b.node, damaged[kind / 3], IDENTITY_BYTES + call % 80, 0), OK);
			sim_disk_crash_at(b.node, call, (enum sim_when)(kind % 3), SIM_POWER);
			e = bed_open(&b, SIM_STORE_OTHER_KEY, SIM_STORE_KEY);
			assert_int_equal(bed_open(&b, SIM_STORE_OTHER_KEY, SIM_STORE_KEY), OK);
			assert_int_equal(sim_disk_remove(b.node, damaged[1 + call % 2]), OK);
			assert_int_equal(bed_open(&b, SIM_STORE_KEY, NULL), ERR_INVALID);
			assert_int_equal(bed_open(&b, SIM_STORE_OTHER_KEY, NULL), OK);
			assert_memory_equal(&b.store_key, &before, sizeof before);
			sim_free(b.sim);
		}
		assert_true(call > 20);
	}
}

static void batch_commit(struct log *l, struct state_batch *batch, struct encryption *encryption)
{
	struct state_change change = { .group = 1, .batch = buf_slice(&batch->ops) };
	struct state_batch sealed = { 0 };
	encryption_seal_changes(encryption, &change, 1, &sealed);
	assert_int_equal(l->state->ops->commit(l->state, &change, 1, &(struct state_head) { .checkpoint = 1 }), OK);
	state_batch_deinit(&sealed);
	state_batch_deinit(batch);
}

static bool note_value(void *arg, struct slice key, struct slice value)
{
	buf_printf(arg, "%.*s=%zu ", (int)size_min(key.n, 8), (const char *)key.p, value.n);
	return true;
}

static void store_values(struct log *l)
{
	struct state_batch batch = { 0 };
	struct buf seen = { 0 };
	uint8_t *large = memset(mem_alloc(STATE_VALUE_MAX), 'x', STATE_VALUE_MAX);
	state_batch_put(&batch, slice_of(large, STATE_KEY_MAX), slice_of(large, STATE_VALUE_MAX));
	state_batch_put(&batch, SLICE("b2"), SLICE_NULL);
	state_batch_put(&batch, SLICE("b1"), SLICE("planted"));
	state_batch_put(&batch, SLICE("uplanted"), SLICE("hash"));
	state_batch_put(&batch, SLICE("ugone"), SLICE("hash"));
	state_batch_del(&batch, SLICE("ugone"));
	batch_commit(l, &batch, l->encryption);
	assert_int_equal(state_group_each(log_state(l), 1, SLICE_NULL, SLICE_NULL, note_value, &seen), OK);
	CHECK_BUF(&seen, "b1=7 b2=0 uplanted=4 xxxxxxxx=1048576 ");
	assert_int_equal(state_get(log_state(l), 1, SLICE("uplanted"), &seen), OK);
	CHECK_BUF(&seen, "hash");

	assert_int_equal(state_get(l->state, 1, SLICE("b1"), &seen), OK);
	state_batch_put(&batch, SLICE("b2"), buf_slice(&seen));
	batch_commit(l, &batch, NULL);
	assert_int_equal(state_get(log_state(l), 1, SLICE("b2"), &seen), ERR_CORRUPT);

	assert_int_equal(store_file_write(l->io, "/store", "any-other-file", SLICE("planted")), OK);
	assert_int_equal(store_file_read(l->io, "/store", "any-other-file", &seen), OK);
	CHECK_BUF(&seen, "planted");
	buf_deinit(&seen);
	mem_free(large);
}

static void assert_unreadable(void *node, const char *path, uint64_t bytes)
{
	uint8_t *content = mem_alloc(bytes + 1);
	size_t got;
	assert_int_equal(sim_disk_read(node, path, 0, content, bytes, true, &got), OK);
	assert_null(memmem(content, got, "planted", 7));
	assert_null(memmem(content, got, "xxxxxxx", 7));
	mem_free(content);
}

static void values_names_and_unlisted_files_are_hidden_and_come_back(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, 1, store_values);
	sim_disk_each(b.node, "/store", assert_unreadable, b.node);
	sim_free(b.sim);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_rotation_survives_a_power_cut_at_each_call_also_with_a_damaged_identity),
		cmocka_unit_test(values_names_and_unlisted_files_are_hidden_and_come_back),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
