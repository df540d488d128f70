/* SPDX-License-Identifier: Apache-2.0 */
/* Files of the store are deleted under a running node (S32). */
#include "sim/node/node_fixture.h"

#include "thebes/log_scrub.h"

#define STORE "data/jetstream"
enum { MESSAGE_COUNT = 60 }; /* so many that some are in segments */

static void bed_fill(struct bed *b)
{
	char text[16 * KIB] = "";
	memset(text, 'x', sizeof text - 1);
	bed_open(b);
	bed_make(b, "", NULL);
	for (unsigned i = 0; i < MESSAGE_COUNT; i++) bed_ask_for(b, "s.a", text, "\"seq\":");
	sim_run_for(b->w.s, SECONDS(3));
}

static void a_node_without_its_store_stops_within_seconds(void **state)
{
	struct bed b;
	(void)state;
	bed_fill(&b);
	assert_int_equal(sim_disk_remove(b.w.n, "data"), OK);
	sim_run_for(b.w.s, SECONDS(3));
	assert_int_equal(b.w.deaths, 1);

	peer_close(&b.p);
	bed_boot(&b);
	bed_close(&b);
}

static void deleted_files_that_are_still_open_lose_nothing(void **state)
{
	static const char *const cases[][5] = {
		{ STORE "/journal" },
		{ STORE "/journal/00", STORE "/journal/01", STORE "/journal/02", STORE "/journal/03" },
		{ STORE "/state.lmdb.0", STORE "/state.lmdb.1", STORE "/state-copy.lmdb.0",
			STORE "/state-copy.lmdb.1" },
		{ STORE "/identity.0", STORE "/identity.1", STORE "/lock" },
		{ STORE "/lock" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_fill(&b);
		for (const char *const *path = cases[i]; *path; path++)
			assert_int_equal(sim_disk_remove(b.w.n, *path), OK);
		bed_publish(&b, "s.a");
		sim_run_for(b.w.s, SECONDS(15));
		bed_publish(&b, "s.a");

		bed_kill(&b);
		bed_publish(&b, "s.a");
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), MESSAGE_COUNT + 3);
		assert_int_equal(b.w.deaths, 0);
		bed_close(&b);
	}
}

static bool has_scrubbed(void *log) { return log_scrub_status(log).last.ended_wall_ns != 0; }

/* The node is killed before the watch of its files acts, so only the scrub can have saved the messages. */
static void the_scrub_finds_and_replaces_a_deleted_journal(void **state)
{
	static const char *const cases[][5] = {
		{ STORE "/journal" },
		{ STORE "/journal/00", STORE "/journal/01", STORE "/journal/02", STORE "/journal/03" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_fill(&b);
		struct log *log = server_node(&b.w)->jetstream.log;
		log_scrub_configure(log, &(struct log_scrub_options) { .repairs = true, .rate_bytes = GIB });
		for (const char *const *path = cases[i]; *path; path++)
			assert_int_equal(sim_disk_remove(b.w.n, *path), OK);

		assert_true(log_scrub_start(log));
		bed_publish(&b, "s.a");
		assert_true(sim_run_until(b.w.s, has_scrubbed, log, SECONDS(1)));
		assert_true(log_scrub_status(log).last.findings > 0);
		assert_non_null(strstr(b.w.words, "of the journal is missing, but the server still has it open"));
		bed_publish(&b, "s.a");
		assert_null(strstr(b.w.words, "were deleted while the server ran"));

		bed_kill(&b);
		bed_publish(&b, "s.a");
		assert_int_equal(bed_number(&b, "$JS.API.STREAM.INFO.S", "messages"), MESSAGE_COUNT + 3);
		bed_close(&b);
	}
}

static void a_node_stops_if_it_cannot_write_its_journal_again(void **state)
{
	struct bed b;
	(void)state;
	bed_fill(&b);
	assert_int_equal(sim_disk_remove(b.w.n, STORE "/journal"), OK);
	sim_disk_fail(b.w.n, SIM_CALL_DIR_MAKE, "journal", 0, 1000, ERR_ACCESS);
	sim_run_for(b.w.s, SECONDS(11));
	assert_int_equal(b.w.deaths, 1);

	peer_close(&b.p);
	sim_disk_fail_clear(b.w.n);
	sim_disk_wipe(b.w.n);
	bed_boot(&b);
	bed_close(&b);
}

static void a_stream_without_its_segments_refuses_messages(void **state)
{
	struct bed b;
	(void)state;
	bed_fill(&b);
	assert_int_equal(sim_disk_remove(b.w.n, STORE "/groups"), OK);
	sim_run_for(b.w.s, SECONDS(3));
	bed_ask_for(&b, "s.a", "late", "10077");
	bed_close(&b);
}

static void a_slow_disk_is_no_loss(void **state)
{
	struct bed b;
	(void)state;
	bed_fill(&b);
	const struct sim_disk usual = *sim_disk(b.w.n);
	sim_disk(b.w.n)->sync_delay_min_ns = sim_disk(b.w.n)->sync_delay_max_ns = SECONDS(1);
	for (unsigned i = 0; i < 20; i++) bed_publish(&b, "s.a");

	*sim_disk(b.w.n) = usual;
	assert_int_equal(b.w.deaths, 0);
	bed_close(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_node_without_its_store_stops_within_seconds),
		cmocka_unit_test(deleted_files_that_are_still_open_lose_nothing),
		cmocka_unit_test(the_scrub_finds_and_replaces_a_deleted_journal),
		cmocka_unit_test(a_node_stops_if_it_cannot_write_its_journal_again),
		cmocka_unit_test(a_stream_without_its_segments_refuses_messages),
		cmocka_unit_test(a_slow_disk_is_no_loss),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
