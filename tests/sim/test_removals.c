/* SPDX-License-Identifier: Apache-2.0 */
/* A removal that takes a while overlaps with publishes and other removals, and must spare what has to stay. */
#include "sim/node/node_fixture.h"

#include "thebes/stream/propose.h"

#define INFO "$JS.API.STREAM.INFO.S"
#define PURGE "$JS.API.STREAM.PURGE.S"
#define UPDATE "$JS.API.STREAM.UPDATE.S"
#define CONFIG(more) "{\"name\":\"S\",\"subjects\":[\"s.>\"]" more "}"
#define MARKERS                                                                                                        \
	",\"max_msgs_per_subject\":1,\"allow_msg_ttl\":true,\"allow_rollup_hdrs\":true,"                               \
	"\"subject_delete_marker_ttl\":1000000000"

static struct bed bed;

static int story_open(void **state)
{
	(void)state;
	bed_open_with_slots(&bed, 8);
	return 0;
}

static int story_close(void **state)
{
	(void)state;
	bed_close(&bed);
	return 0;
}

static void reply_ignore(struct peer_call *c, const struct wire_op *op) { (void)c, (void)op; }

static void send_with_header(const char *subject, const char *header, const char *payload)
{
	(void)peer_call(&bed.p, slice_of_str(subject), slice_of_str(header), slice_of_str(payload), SECONDS(4),
		reply_ignore, 0);
}

/* Stores `count` messages on the subjects s.0, s.1 … in turn. */
static void fill(unsigned count, unsigned subjects)
{
	char subject[20];
	for (unsigned i = 0; i < count; i++) {
		(void)snprintf(subject, sizeof subject, "s.%u", i % subjects);
		if (i % 500 == 499 || i == count - 1)
			bed_publish(&bed, subject);
		else
			peer_publish(&bed.p, slice_of_str(subject), SLICE("x"));
	}
}

static void expect_msgs(uint64_t count, uint64_t first_seq)
{
	sim_run_for(bed.w.s, SECONDS(1));
	assert_int_equal(bed_number(&bed, INFO, "messages"), count);
	assert_int_equal(bed_number(&bed, INFO, "first_seq"), first_seq);
}

static struct stream *bed_stream(void)
{
	return station_stream(stations_find(&server_node(&bed.w)->jetstream.stations, SLICE("$G"), SLICE("S")));
}

static bool has_removed_any(void *arg)
{
	(void)arg;
	return !stream_is_live(bed_stream(), 1);
}

static void run_until_first_removal(void) { assert_true(sim_run_until(bed.w.s, has_removed_any, NULL, SECONDS(4))); }

/* ---- delete markers ---- */

/* Replaces a value at each of many moments around its expiry, one second after it was stored. */
static void replace_expiring_values(const char *header)
{
	for (uint64_t early_us = 0; early_us < 4000; early_us += 50) {
		struct stream_state stored;
		send_with_header("s.key", header, "old");
		sim_run_for(bed.w.s, MILLIS(500));
		stream_state(bed_stream(), &stored);
		int64_t age_ns = io_wall_ns(sim_node_io(bed.w.n)) - stored.last_time_ns;
		sim_run_for(bed.w.s, SECONDS(1) - (uint64_t)age_ns - early_us * 1000);
		bed_ask_for(&bed, "s.key", "new", "\"seq\":");
		sim_run_for(bed.w.s, MILLIS(200));
		bed_ask_for(&bed, "$JS.API.STREAM.MSG.GET.S", "{\"last_by_subj\":\"s.key\"}", "\"data\":\"bmV3\"");
	}
}

static void marker_for_a_ttl_spares_a_value_in_flight(void **state)
{
	(void)state;
	bed_make(&bed, MARKERS, NULL);
	replace_expiring_values("NATS/1.0\r\nNats-TTL: 1s\r\n\r\n");
}

static void marker_for_max_age_spares_a_value_in_flight(void **state)
{
	(void)state;
	bed_make(&bed, MARKERS ",\"max_age\":1000000000", NULL);
	replace_expiring_values("");
}

/* ---- roll-ups and max_msgs_per_subject, for messages whose size the index does not have ---- */

/* Proposes a roll-up of s.0 and ten more messages, which are applied together. */
static void rollup_with_events(void)
{
	struct stream_publish m = { .subject = SLICE("s.0"), .rollup = STREAM_ROLLUP_SUBJECT };
	uint64_t seq;
	for (unsigned i = 0; i < 11; i++, m.rollup = STREAM_ROLLUP_NONE)
		assert_int_equal(stream_propose_msg(bed_stream(), &m, NULL, &seq), OK);
	bed_publish(&bed, "s.1");
}

static void rollup_spares_itself_and_later_messages(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	fill(30000, 1);
	bed_ask_for(&bed, UPDATE, CONFIG(",\"allow_rollup_hdrs\":true"), "\"allow_rollup_hdrs\":true");
	rollup_with_events();
	rollup_with_events(); /* during the sweep for the first one */
	expect_msgs(13, 30012);
}

static void new_subject_limit_beside_max_age_keeps_the_newest(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	fill(20000, 10);
	sim_run_for(bed.w.s, SECONDS(20));
	fill(30, 10);
	bed_ask_for(&bed, UPDATE,
		CONFIG(",\"max_msgs_per_subject\":2,\"max_age\":15000000000,\"duplicate_window\":1000000000"),
		"\"max_msgs_per_subject\":2");
	expect_msgs(20, 20011);
}

static void purge_done(struct stream_req *r) { assert_int_equal(r->result, OK); }

static void new_subject_limit_beside_a_purge_keeps_the_newest(void **state)
{
	struct stream_req purge = { .done = purge_done };
	(void)state;
	bed_make(&bed, "", NULL);
	fill(30000, 10);
	send_with_header(UPDATE, "", CONFIG(",\"max_msgs_per_subject\":2"));
	run_until_first_removal();
	stream_purge(bed_stream(), SLICE_NULL, 25000, 0, &purge);
	expect_msgs(20, 29981);
}

/* A request of the same client would wait for the first one, and so for the removal. */
static void raised_subject_limit_ends_the_removal(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	fill(50000, 10);
	send_with_header(UPDATE, "", CONFIG(",\"max_msgs_per_subject\":1"));
	run_until_first_removal();
	struct stream_config raised = *stream_config(bed_stream());
	raised.max_msgs_per_subject = 100;
	assert_int_equal(stream_propose_config(bed_stream(), &raised, NULL), OK);
	expect_msgs(1000, 49001);
}

static void subject_limit_holds_for_messages_that_arrive_during_the_removal(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	fill(20000, 10);
	send_with_header(UPDATE, "", CONFIG(",\"max_msgs_per_subject\":500"));
	run_until_first_removal();
	for (unsigned i = 0; i < 20; i++) fill(10, 10);
	expect_msgs(5000, 15201);
}

/* ---- purges ---- */

static void purge_with_keep_beside_another_purge_keeps_the_newest(void **state)
{
	struct stream_req purges[] = { { .done = purge_done }, { .done = purge_done } };
	(void)state;
	bed_make(&bed, "", NULL);
	fill(10000, 2);
	stream_purge(bed_stream(), SLICE_NULL, 5000, 0, &purges[0]);
	stream_purge(bed_stream(), SLICE("s.*"), 0, 1000, &purges[1]);
	expect_msgs(1000, 9001);
}

static void purge_with_keep_counts_only_matching_messages(void **state)
{
	static const struct {
		const char *request, *reply;
		uint64_t msgs, first_seq;
	} steps[] = {
		{ "{\"filter\":\"s.none\",\"keep\":1}", "\"purged\":0", 6000, 1 },
		{ "{\"filter\":\"s.*\",\"keep\":6001}", "\"purged\":0", 6000, 1 },
		{ "{\"filter\":\"s.*\",\"keep\":6000}", "\"purged\":0", 6000, 1 },
		{ "{\"filter\":\"s.0\",\"keep\":2999}", "\"purged\":1}", 5999, 2 },
		{ "{\"filter\":\"s.*\",\"keep\":4977}", "\"purged\":1022", 4977, 1024 }, /* the first of a block */
		{ "{\"filter\":\"s.*\",\"keep\":3953}", "\"purged\":1024", 3953, 2048 },
		{ "{\"filter\":\"s.1\",\"keep\":1}", "\"purged\":1976", 1977, 2049 },
		{ "{\"filter\":\"*.0\",\"keep\":600}", "\"purged\":1376", 601, 4801 },
	};
	(void)state;
	bed_make(&bed, "", NULL);
	fill(6000, 2);
	for (size_t i = 0; i < COUNT_OF(steps); i++) {
		bed_ask_for(&bed, PURGE, steps[i].request, steps[i].reply);
		expect_msgs(steps[i].msgs, steps[i].first_seq);
	}
}

/* So many subjects take several turns to count. */
static void purge_with_keep_spares_messages_that_arrive_during_the_count(void **state)
{
	struct stream_req purge = { .done = purge_done };
	(void)state;
	bed_make(&bed, "", NULL);
	fill(30000, 30000);
	stream_purge(bed_stream(), SLICE("s.*"), 0, 29000, &purge);
	fill(10, 10);
	expect_msgs(29010, 1001);
}

/* ---- inboxes of flows ---- */

#define FLOW_ADD "$JS.API.THEBES.FLOW.ADD."
#define FLOW_REMOVE "$JS.API.THEBES.FLOW.DELETE."
#define TOTALS(more) "{\"from\":[\"S\"],\"to\":\"T\",\"select\":[\"n = count(*)\"],\"window\":\"none\"" more "}"
#define ROTTEN "the rotten one"

static void file_rot(void *arg, const char *path, uint64_t bytes)
{
	struct buf all = { 0 };
	size_t got = 0;
	(void)arg;
	assert_int_equal(sim_disk_read(bed.w.n, path, 0, buf_reserve(&all, bytes + 1), bytes, false, &got), OK);
	for (const uint8_t *at = all.p; (at = memmem(at, got - (size_t)(at - all.p), ROTTEN, strlen(ROTTEN))); at++)
		assert_int_equal(sim_disk_flip(bed.w.n, path, (uint64_t)(at - all.p), 0), OK);
	buf_deinit(&all);
}

static void expect_inbox(const char *flow, const char *want)
{
	char subject[60];
	(void)snprintf(subject, sizeof subject, "$JS.API.STREAM.INFO.flow~%s", flow);
	sim_run_for(bed.w.s, SECONDS(5));
	bed_ask_for(&bed, subject, "", want);
}

static void inbox_stays_when_the_catalogue_has_lost_its_flow(void **state)
{
	(void)state;
	bed_make(&bed, "", NULL);
	bed_ask_for(&bed, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"t\"]}", "\"did_create\":true");
	bed_ask_for(&bed, FLOW_ADD "intact", TOTALS(""), "\"state\":\"running\"");
	sim_run_for(bed.w.s, SECONDS(2)); /* later changes of the catalogue stay in the journal */
	bed_ask_for(&bed, FLOW_ADD "lost", TOTALS(",\"where\":\"subject <> '" ROTTEN "'\""), "\"state\":\"running\"");
	bed_ask_for(&bed, "s.a", "{}", "\"seq\":1");
	sim_run_for(bed.w.s, MILLIS(500));
	uint64_t stored = bed_number(&bed, "$JS.API.STREAM.INFO.flow~lost", "messages");
	assert_true(stored > 0);
	bed_stop(&bed);
	sim_disk_each(bed.w.n, ".", file_rot, NULL);
	bed_boot(&bed);
	bed_ask_for(&bed, "$JS.API.THEBES.CATALOGUE.RECOVER", "{\"accept_loss\":true}", "\"success\":true");
	bed_restart(&bed);
	bed_ask_for(&bed, "$JS.API.THEBES.FLOW.INFO.lost", "", "\"error\"");
	expect_inbox("lost", "\"state\"");

	/* A flow that a user deletes takes its inbox with it, as ever. */
	bed_ask_for(&bed, FLOW_REMOVE "intact", "{\"accept_loss\":true}", "\"success\":true");
	expect_inbox("intact", "stream not found");

	/* A new flow of the lost one's name waits until the operator has deleted the inbox. */
	bed_ask_for(&bed, FLOW_ADD "lost", TOTALS(""), "\"name\":\"lost\"");
	sim_run_for(bed.w.s, SECONDS(5));
	assert_int_equal(bed_number(&bed, "$JS.API.STREAM.INFO.flow~lost", "messages"), stored);
	bed_ask_for(&bed, "$JS.API.STREAM.DELETE.flow~lost", "", "\"success\":true");
	expect_inbox("lost", "\"state\"");
	bed_ask_for(&bed, "$JS.API.THEBES.FLOW.INFO.lost", "", "\"state\":\"running\"");
}

#define STORY(name) cmocka_unit_test_setup_teardown(name, story_open, story_close)

int main(void)
{
	const struct CMUnitTest tests[] = {
		STORY(marker_for_a_ttl_spares_a_value_in_flight),
		STORY(marker_for_max_age_spares_a_value_in_flight),
		STORY(rollup_spares_itself_and_later_messages),
		STORY(new_subject_limit_beside_max_age_keeps_the_newest),
		STORY(new_subject_limit_beside_a_purge_keeps_the_newest),
		STORY(raised_subject_limit_ends_the_removal),
		STORY(subject_limit_holds_for_messages_that_arrive_during_the_removal),
		STORY(purge_with_keep_beside_another_purge_keeps_the_newest),
		STORY(purge_with_keep_counts_only_matching_messages),
		STORY(purge_with_keep_spares_messages_that_arrive_during_the_count),
		STORY(inbox_stays_when_the_catalogue_has_lost_its_flow),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
