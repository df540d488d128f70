/* SPDX-License-Identifier: Apache-2.0 */
/* Purged subjects do not add up while entries are applied without a turn of the loop between them. */
#include <stdio.h>

#include "check.h"
#include "sim/sim.h"

#include "stream_internal.h"
#include "thebes/stream/offline.h"

enum { ROUND_SUBJECTS = 50 * 1000, BATCH_RECORDS = 250 };

struct bed {
	struct sim *sim;
	struct diag diag;
	struct fair_steps steps;
	struct step_share share;
	struct stream *stream;
};

static int bed_setup(void **state)
{
	struct bed *b = *state = NEW(struct bed);
	b->sim = sim_new(1);
	struct sim_node *n = sim_node_new(b->sim);
	sim_node_boot(n, NULL, NULL);
	fair_steps_init(&b->steps, sim_node_io(n));
	step_share_init(&b->share, &b->steps);

	const struct stream_options options = {
		.io = sim_node_io(n), .diag = &b->diag, .replica = STREAM_REPLICA_NONE, .share = &b->share
	};
	return stream_open(&options, &(struct stream_config) { 0 }, &b->stream) != OK;
}

static int bed_teardown(void **state)
{
	struct bed *b = *state;
	b->stream->group = NULL;
	stream_free(b->stream);
	fair_steps_deinit(&b->steps);
	sim_free(b->sim);
	mem_free(b);
	return 0;
}

static void apply_batch(struct stream *s, struct buf *batch, uint64_t seq_last)
{
	batch_end(batch, seq_last);
	assert_true(stream_offline_apply(s, s->machine.index + 1, buf_slice(batch)));
	buf_deinit(batch);
}

static void add_subjects(struct stream *s, unsigned count)
{
	for (unsigned done = 0; done < count; done += BATCH_RECORDS) {
		struct buf batch = { 0 };
		uint64_t seq = s->machine.seqs.last_seq;
		batch_begin(&batch);
		for (unsigned i = 0; i < BATCH_RECORDS; i++) {
			char subject[32];
			(void)snprintf(subject, sizeof subject, "s.%llu", (unsigned long long)++seq);
			const struct record r = { .kind = RECORD_MSG, .seq = seq, .subject = slice_of_str(subject) };
			batch_add(&batch, &r);
		}
		apply_batch(s, &batch, seq);
	}
}

static void purge(struct stream *s)
{
	struct buf batch = { 0 };
	batch_begin(&batch);
	batch_add(&batch, &(struct record) { .kind = RECORD_CLEAR });
	apply_batch(s, &batch, s->machine.seqs.last_seq);
	assert_int_equal(s->machine.subjects.table.count, 0);
}

static void a_replay_frees_purged_subjects_at_once(void **state)
{
	struct stream *s = ((struct bed *)*state)->stream;
	add_subjects(s, ROUND_SUBJECTS);
	purge(s);
	assert_null(s->machine.subjects.to_free);
}

static void a_running_stream_frees_them_faster_than_it_adds_others(void **state)
{
	struct stream *s = ((struct bed *)*state)->stream;
	s->group = *state; /* applying only tests whether there is one */
	add_subjects(s, ROUND_SUBJECTS);
	purge(s);
	assert_non_null(s->machine.subjects.to_free);

	add_subjects(s, ROUND_SUBJECTS / 20);
	assert_null(s->machine.subjects.to_free);
}

static void a_purge_during_a_capture_copies_no_subjects(void **state)
{
	struct stream *s = ((struct bed *)*state)->stream;
	struct state_batch batch = { 0 };
	add_subjects(s, ROUND_SUBJECTS);
	machine_capture(&s->machine, &batch, false);
	purge(s);
	assert_int_equal(s->machine.subjects.dirty.early.count, 0);
	add_subjects(s, BATCH_RECORDS);
	purge(s);
	assert_true(machine_capture_more(&s->machine, &batch, &(uint64_t) { UINT64_MAX }));
	assert_null(s->machine.subjects.to_capture);

	struct subjects restored;
	struct slice changes = buf_slice(&batch.ops), key, value;
	subjects_init(&restored, 1);
	for (bool put; state_batch_next(&changes, &put, &key, &value) == OK;) {
		if (key.n != 9 || key.p[0] != 's') continue;
		assert_true(put);
		assert_int_equal(
			subjects_restore(&restored, (uint32_t)__builtin_bswap64(le64_get(key.p + 1)), value), OK);
	}
	assert_int_equal(subjects_restored(&restored), OK);
	assert_int_equal(restored.table.count, ROUND_SUBJECTS);
	assert_non_null(subjects_find(&restored, SLICE("s.1")));
	subjects_deinit(&restored);
	state_batch_deinit(&batch);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, bed_setup, bed_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(a_replay_frees_purged_subjects_at_once),
		CASE(a_running_stream_frees_them_faster_than_it_adds_others),
		CASE(a_purge_during_a_capture_copies_no_subjects),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
