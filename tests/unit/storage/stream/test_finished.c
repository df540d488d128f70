/* SPDX-License-Identifier: Apache-2.0 */
/* The histories of finished jobs in the state machine: races, reused ids, eviction, secure deletes and copies. */
#include "check.h"

#include "stream_internal.h"

#define ID SLICE("welcome-7")

static void apply(struct machine *m, struct record r)
{
	if (record_takes_seq(&r)) r.seq = m->seqs.last_seq + 1;
	r.time_ns = m->time_ns + 1;
	assert_int_equal(machine_apply(m, 1, &r, &(struct machine_event) { 0 }), OK);
}

static int machine_setup(void **state)
{
	struct stream_config config;
	struct machine *m = *state = NEW(struct machine);
	assert_true(stream_config_parse(
		&config, SLICE("{\"name\":\"S\",\"retention\":\"interest\"}"), &(struct js_error) { 0 }));
	machine_init(m, &config, 1);
	stream_config_deinit(&config);
	seq_index_skip_to(&m->seqs, (uint64_t)1 << 40);
	return 0;
}

static int machine_teardown(void **state)
{
	machine_deinit(*state);
	mem_free(*state);
	return 0;
}

static uint64_t job_add(struct machine *m)
{
	apply(m, (struct record) { .kind = RECORD_MSG,
			 .flags = MACHINE_JOB_ID,
			 .subject = SLICE("s"),
			 .headers = SLICE("NATS/1.0\r\n" JOB_ID_HEADER ": welcome-7\r\n\r\n") });
	return m->seqs.last_seq;
}

static void job_drop(struct machine *m, uint64_t seq, uint8_t flags)
{
	struct buf drop = { 0 };
	drop_begin(&drop, 0);
	drop_add(&drop, seq, 1, SLICE("s"));
	apply(m, (struct record) { .kind = RECORD_DROP, .flags = flags, .payload = buf_slice(&drop) });
	buf_deinit(&drop);
}

static uint64_t record_add(struct machine *m, struct finished_job job, uint8_t flags)
{
	struct buf list = { 0 };
	job.id = ID;
	if (job.first_seq == 0) job.first_seq = job.last_seq;
	finished_job_append(&list, &job);
	struct slice rest = buf_slice(&list);
	apply(m, (struct record) { .kind = RECORD_DELAYED,
			 .flags = MACHINE_FINISHED | flags,
			 .subject = FINISHED_SUBJECT,
			 .payload = finished_list_take(&rest, &(struct slice) { 0 }) });
	buf_deinit(&list);
	return m->seqs.last_seq;
}

static uint64_t job_finish(struct machine *m, uint64_t seq, enum job_outcome outcome)
{
	const uint64_t record_seq = record_add(m, (struct finished_job) { .last_seq = seq, .outcome = outcome }, 0);
	job_drop(m, seq, 0);
	return record_seq;
}

static uint64_t id_holder(const struct machine *m) { return job_ids_find(m, fingerprint_of_id(ID)).seq; }

static void first_outcome_stays(void **state)
{
	struct machine *m = *state;
	const uint64_t job = job_add(m), first = job_finish(m, job, OUTCOME_CANCELLED);
	const uint64_t second = job_finish(m, job, OUTCOME_COMPLETED);
	assert_int_equal(finished_table_find(&m->finished, job)->outcome, OUTCOME_CANCELLED);
	assert_int_equal(id_holder(m), first);
	assert_true(machine_holds(m, first));
	assert_false(machine_holds(m, second));
	assert_int_equal(m->seqs.live + m->delayed.count, 0);
}

static void removed_job_gets_no_record(void **state)
{
	struct machine *m = *state;
	const uint64_t job = job_add(m);
	apply(m, (struct record) { .kind = RECORD_CLEAR });
	(void)job_finish(m, job, OUTCOME_COMPLETED);
	assert_null(finished_table_find(&m->finished, job));
	assert_int_equal(id_holder(m), 0);
}

static void reused_id_replaces_finished_job(void **state)
{
	struct machine *m = *state;
	const uint64_t former = job_add(m);
	(void)job_finish(m, former, OUTCOME_COMPLETED);
	const uint64_t job = job_add(m);
	assert_null(finished_table_find(&m->finished, former));
	assert_int_equal(id_holder(m), job);
}

static void late_ack_of_dead_job_claims_no_reused_id(void **state)
{
	struct machine *m = *state;
	const uint64_t dead = job_add(m);
	dead_letters_apply_failure(&m->dead_letters,
		&(struct dead_letter) {
			.seq = dead, .cause = DEAD_REFUSED, .group = SLICE("g"), .subject = SLICE("s") });
	job_drop(m, dead, 0);
	const uint64_t record = job_finish(m, job_add(m), OUTCOME_COMPLETED);
	(void)job_finish(m, dead, OUTCOME_COMPLETED);
	assert_non_null(finished_table_find(&m->finished, dead));
	assert_int_equal(id_holder(m), record);
}

static void copy_gives_id_to_newest_job(void **state)
{
	struct machine *m = *state;
	(void)record_add(m, (struct finished_job) { .last_seq = 1 }, MACHINE_FINISHED_COPY);
	const uint64_t newest = record_add(m, (struct finished_job) { .last_seq = 3 }, MACHINE_FINISHED_COPY);
	(void)record_add(m, (struct finished_job) { .last_seq = 2 }, MACHINE_FINISHED_COPY);
	assert_int_equal(id_holder(m), newest);
}

static void purge_leaves_finished_job_and_eviction_frees_its_id(void **state)
{
	struct machine *m = *state;
	uint8_t payload[SCHEDULE_RECORD_HEAD_BYTES] = { 0 };
	const uint64_t record = job_finish(m, job_add(m), OUTCOME_COMPLETED);
	apply(m, (struct record) { .kind = RECORD_CLEAR });
	assert_int_equal(id_holder(m), record);

	le64_put(payload, record);
	apply(m, (struct record) { .kind = RECORD_SCHEDULE,
			 .flags = MACHINE_FINISHED,
			 .payload = slice_of(payload, sizeof payload) });
	assert_int_equal(id_holder(m) + m->finished.totals.bytes + machine_next_held(m, 1), 0);
}

static void secure_delete_of_any_sequence_erases_all_three(void **state)
{
	struct machine *m = *state;
	for (size_t i = 0; i < 3; i++) {
		apply(m, (struct record) { .kind = RECORD_SKIP });
		const uint64_t first = m->seqs.last_seq, last = job_add(m);
		const uint64_t seqs[] = { first, last,
			record_add(m, (struct finished_job) { .first_seq = first, .last_seq = last }, 0) };
		job_drop(m, last, 0);
		job_drop(m, seqs[i], MACHINE_DROP_ERASES);
		for (size_t k = 0; k < 3; k++) assert_int_equal(machine_erase_next(m, seqs[k], seqs[k]), seqs[k]);
		assert_int_equal(id_holder(m), 0);
	}
}

static void result_behind_secure_delete_is_erased(void **state)
{
	struct machine *m = *state;
	const uint64_t job = job_add(m);
	job_drop(m, job, MACHINE_DROP_ERASES);
	const uint64_t record = job_finish(m, job, OUTCOME_COMPLETED);
	assert_int_equal(machine_erase_next(m, record, record), record);
}

static void accepted_loss_frees_id_of_unreadable_record(void **state)
{
	struct machine *m = *state;
	struct machine_rebuild readable;
	(void)job_finish(m, job_add(m), OUTCOME_COMPLETED);
	machine_rebuild_init(&readable, 1);
	assert_int_equal(machine_rebuilt(m, &readable), 0);
	assert_int_equal(id_holder(m) + m->finished.by_seq.count, 0);
	machine_rebuild_deinit(&readable);
}

static void job_with_an_id_has_its_own_class(void **state)
{
	struct machine *m = *state;
	const uint64_t dead = job_add(m), later = job_add(m);
	const uint64_t without_id = job_finish(m, dead, OUTCOME_COMPLETED);
	const uint64_t with_id = job_finish(m, later, OUTCOME_COMPLETED);
	assert_int_equal(finished_table_next_of(&m->finished, false, 0)->seq, without_id);
	assert_int_equal(finished_table_next_of(&m->finished, true, 0)->seq, with_id);
	assert_null(finished_table_next_of(&m->finished, false, without_id + 1));

	finished_remove(m, with_id);
	assert_null(finished_table_next_of(&m->finished, true, 0));
	assert_int_equal(m->finished.classes[false].bytes, m->finished.totals.bytes);
}

/* Large records in one segment must not make the small ones of another segment look large. */
static void segment_counts_only_the_sizes_of_its_own_records(void **state)
{
	const struct machine *model = *state;
	struct diag *diag = NEW(struct diag);
	constexpr uint64_t COUNT = 1000;
	enum { SMALL_BYTES = 100, LARGE_BYTES = 30'000 };
	enum { DELAYED, DEAD, FINISHED, KIND_COUNT };
	for (int kind = 0; kind < KIND_COUNT; kind++) {
		struct stream *s = NEW(struct stream);
		struct machine *m = &s->machine;
		machine_init(m, &model->config, 1);
		list_init(&s->views);
		s->options.diag = diag;
		for (uint64_t n = 1; n <= 2 * COUNT; n++) {
			const uint64_t seq = 2 * n;
			const uint32_t bytes = n <= COUNT ? SMALL_BYTES : LARGE_BYTES;
			const struct finished_entry entry = {
				.seq = seq, .first_seq = seq - 1, .last_seq = seq - 1, .bytes = bytes
			};
			const struct dead_letter letter = {
				.id = n, .seq = seq, .bytes = bytes, .group = SLICE("g"), .subject = SLICE("s")
			};
			if (kind == DELAYED)
				expiries_add(&m->delayed, &(struct expiry) { .seq = seq, .bytes = bytes & INT32_MAX });
			if (kind == DEAD) dead_letters_put(&m->dead_letters, &letter, n);
			if (kind == FINISHED) assert_true(finished_table_add(&m->finished, &entry));
		}

		struct log_live live;
		struct log_span span = { .seq_last = 2 * COUNT, .entries = 1, .bytes = 64 * MIB };
		kept_in_span(s, &span, &live);
		assert_false(live.is_dead);
		assert_in_range(live.bytes, COUNT * SMALL_BYTES, 2 * COUNT * SMALL_BYTES);
		span.seq_before = 2 * COUNT;
		span.seq_last = 4 * COUNT;
		kept_in_span(s, &span, &live);
		assert_in_range(live.bytes, COUNT * LARGE_BYTES, COUNT * (LARGE_BYTES + SMALL_BYTES));
		machine_deinit(m);
		mem_free(s);
	}
	mem_free(diag);
}

static void result_is_any_json_value(void **state)
{
	static const struct {
		const char *text;
		bool is_valid;
	} cases[] = { { "{\"a\":[1]}", true }, { "null", true }, { "\"\\u0000\"", true },
		{ "123456789012345678901234", true }, { "", false }, { "done", false }, { "{} {}", false },
		{ "\"\xff\"", false } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++)
		assert_int_equal(result_is_valid(slice_of_str(cases[i].text)), cases[i].is_valid);
}

#define MACHINE_TEST(name) cmocka_unit_test_setup_teardown(name, machine_setup, machine_teardown)

int main(void)
{
	const struct CMUnitTest tests[] = { MACHINE_TEST(first_outcome_stays), MACHINE_TEST(removed_job_gets_no_record),
		MACHINE_TEST(reused_id_replaces_finished_job), MACHINE_TEST(late_ack_of_dead_job_claims_no_reused_id),
		MACHINE_TEST(copy_gives_id_to_newest_job),
		MACHINE_TEST(purge_leaves_finished_job_and_eviction_frees_its_id),
		MACHINE_TEST(secure_delete_of_any_sequence_erases_all_three),
		MACHINE_TEST(result_behind_secure_delete_is_erased),
		MACHINE_TEST(accepted_loss_frees_id_of_unreadable_record),
		MACHINE_TEST(job_with_an_id_has_its_own_class),
		MACHINE_TEST(segment_counts_only_the_sizes_of_its_own_records),
		cmocka_unit_test(result_is_any_json_value) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
