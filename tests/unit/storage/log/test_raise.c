/* SPDX-License-Identifier: Apache-2.0 */
/* The raise of an earlier version's store on the simulated disk, with a power cut at each of its file calls. */
#include "check.h"
#include "log_internal.h"
#include "sim/sim_state.h"
#include "sim/sim_store.h"
#include "thebes/cipher_text.h"
#include "thebes/log_past.h"

struct bed {
	struct sim *sim;
	struct sim_node *node;
	struct log_options options;
	unsigned old_level; /* not 0: the next start leaves a store of this level behind */
	bool is_member;
	enum log_origin origin; /* before the last start */
	struct identity identity;
	struct cipher_key store_key;
	enum err result;
};

static void bed_on_fatal(void *arg, const char *why) { (void)arg, (void)why; }
static void bed_teardown(void *software) { (void)software; }

/* Versions up to 0.3 did not stretch the operator's key. */
static void identity_wrap_unstretched(struct identity *i, const char *text, const struct cipher_key *store_key)
{
	const uint8_t nonce[CIPHER_NONCE_BYTES] = { 1 };
	struct cipher_key key;
	struct buf sealed = { 0 };
	i->key_rounds = 0;
	cipher_key_from_text(slice_of_str(text), slice_of(i->wrapped_key, CIPHER_SALT_BYTES), 0, &key);

	struct cipher_gcm *gcm = cipher_gcm_new(&key);
	cipher_gcm_seal(gcm, nonce, slice_of(i->id.store_uuid, 16), slice_of(store_key, sizeof *store_key), &sealed);
	memcpy(i->wrapped_key + CIPHER_SALT_BYTES, sealed.p, sealed.n);
	cipher_gcm_free(gcm);
	buf_deinit(&sealed);
}

static void bed_age_store(struct bed *b, struct log *l)
{
	l->identity.id.format_level = b->old_level;
	l->identity.id.cluster_uuid[0] = b->is_member;
	if (l->encryption) identity_wrap_unstretched(&l->identity, b->options.key, &l->encryption->key);
	assert_int_equal(identity_store(l->io, b->options.dir, &l->identity), OK);
	b->old_level = 0;
}

static enum err bed_start(void *arg, struct sim_node *n, struct io *io, void **software)
{
	struct bed *b = arg;
	struct diag diag;
	struct log *l;
	char why[400];
	(void)n, (void)software;
	diag_init(&diag, DIAG_FATAL, NULL, NULL);
	b->origin = log_origin(io, b->options.dir);
	b->result = log_open(io, &diag, &b->options, &l, why, sizeof why);

	if (l && b->old_level) bed_age_store(b, l);
	if (l) b->identity = l->identity;
	if (l && l->encryption) b->store_key = l->encryption->key;
	log_free(l);
	diag_deinit(&diag);
	return ERR_CLOSED;
}

static enum err bed_open(struct bed *b)
{
	static const struct sim_program program = { bed_start, bed_teardown };
	sim_node_boot(b->node, &program, b);
	sim_run_for(b->sim, SECONDS(60));
	sim_disk_crash_clear(b->node);
	sim_node_crash(b->node, SIM_POWER);
	return b->result;
}

static void bed_init(struct bed *b, uint64_t seed, unsigned level, const char *key, bool is_member)
{
	*b = (struct bed) { .sim = sim_new(seed),
		.old_level = level,
		.is_member = is_member,
		.options = { .dir = "/store",
			.slot_bytes = 32 * KIB,
			.slot_count = 4,
			.key = key,
			.state = &state_sim,
			.fatal = bed_on_fatal } };
	b->node = sim_node_new(b->sim);
	sim_disk(b->node)->ruin_ppm = 500000;
	assert_int_equal(bed_open(b), OK);
	assert_int_equal(b->origin, LOG_ORIGIN_NEW);
}

static void each_level_is_raised_and_only_level_5_is_remembered(void **state)
{
	(void)state;
	for (unsigned level = 1; level <= LOG_FORMAT_LEVEL_MIN; level++) {
		struct bed b;
		bed_init(&b, level, level, NULL, false);
		assert_int_equal(bed_open(&b), OK);
		assert_int_equal(b.origin, level < LOG_FORMAT_LEVEL_MIN ? LOG_ORIGIN_OLD : LOG_ORIGIN_NEW);

		assert_int_equal(bed_open(&b), OK);
		assert_int_equal(b.origin, LOG_ORIGIN_NEW);
		assert_int_equal(b.identity.id.format_level, LOG_FORMAT_LEVEL_MIN);
		assert_int_equal(b.identity.has_left_level_5, level == 5);
		sim_free(b.sim);
	}
}

static void a_member_is_raised_only_after_its_peers_were_asked(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, 1, LOG_FORMAT_LEVEL_MIN - 1, NULL, true);
	assert_int_equal(bed_open(&b), ERR_INVALID);

	b.options.may_raise_member = true;
	assert_int_equal(bed_open(&b), OK);
	assert_int_equal(b.origin, LOG_ORIGIN_OLD);

	b.options.may_raise_member = false;
	assert_int_equal(bed_open(&b), OK);
	assert_int_equal(b.origin, LOG_ORIGIN_SETTLED);
	sim_free(b.sim);
}

static void a_wrong_key_leaves_the_level(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, 1, 6, SIM_STORE_KEY, false);
	b.options.key = SIM_STORE_OTHER_KEY;
	assert_int_equal(bed_open(&b), ERR_INVALID);

	b.options.previous_key = SIM_STORE_KEY;
	assert_int_equal(bed_open(&b), OK);
	assert_int_equal(b.origin, LOG_ORIGIN_OLD);

	b.options.previous_key = NULL;
	assert_int_equal(bed_open(&b), OK);
	sim_free(b.sim);
}

static void a_raise_survives_a_power_cut_at_each_call_also_with_a_damaged_identity(void **state)
{
	static const char *const damaged[] = { NULL, "/store/identity.0", "/store/identity.1" };
	(void)state;
	for (unsigned kind = 0; kind < 9; kind++) {
		uint64_t call = 0;
		for (enum err e = ERR_CRASHED; e != OK;) {
			struct bed b;
			bed_init(&b, (uint64_t)kind * 1000 + ++call, 5, SIM_STORE_KEY, false);
			const struct bed before = b;
			if (damaged[kind / 3])
				assert_int_equal(sim_disk_flip(b.node, damaged[kind / 3], call % 80, 0), OK);
			sim_disk_crash_at(b.node, call, (enum sim_when)(kind % 3), SIM_POWER);
			e = bed_open(&b);
			assert_int_equal(bed_open(&b), OK);

			assert_int_equal(sim_disk_remove(b.node, damaged[1 + call % 2]), OK);
			assert_int_equal(bed_open(&b), OK);
			assert_int_equal(b.origin, LOG_ORIGIN_NEW);
			assert_true(b.identity.has_left_level_5);
			assert_int_equal(b.identity.key_rounds, cipher_rounds_for_new_keys());
			assert_int_equal(b.identity.id.raft_id, before.identity.id.raft_id);
			assert_memory_equal(&b.store_key, &before.store_key, sizeof b.store_key);
			sim_free(b.sim);
		}
		assert_true(call > 20);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_level_is_raised_and_only_level_5_is_remembered),
		cmocka_unit_test(a_member_is_raised_only_after_its_peers_were_asked),
		cmocka_unit_test(a_wrong_key_leaves_the_level),
		cmocka_unit_test(a_raise_survives_a_power_cut_at_each_call_also_with_a_damaged_identity),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
