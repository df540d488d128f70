/* SPDX-License-Identifier: Apache-2.0 */
/* The verdicts about links, from samples in virtual time. */
#include "check.h"
#include "links/watch.h"

struct bed {
	struct link_watch watch;
	struct link_sample sample;
	uint64_t now_ns;
	bool is_absent;
};

static void bed_init(struct bed *b, enum link_type kind)
{
	*b = (struct bed) { .now_ns = SECONDS(1000),
		.sample = { .kind = kind,
			.peer = SLICE("b"),
			.instance = SLICE("1"),
			.start_wall_ns = 1,
			.rtt_ns = MILLIS(1) } };
	link_watch_init(&b->watch, 1);
}

/* In each tick the link sends `sent_bytes`, and keeps the backlog. Returns NULL if it is not listed. */
static const struct link_status *bed_run(struct bed *b, unsigned ticks, uint64_t sent_bytes, uint64_t backlog_bytes)
{
	const struct list *at = NULL;
	for (unsigned i = 0; i < ticks; i++) {
		b->sample.output_bytes += sent_bytes + backlog_bytes - b->sample.pending_bytes;
		b->sample.pending_bytes = backlog_bytes;
		link_watch_begin(&b->watch, b->now_ns += LINK_TICK_NS);
		if (!b->is_absent) link_watch_add(&b->watch, &b->sample);
		link_watch_end(&b->watch, true);
	}
	return link_watch_next(&b->watch, &at);
}

static const struct link_status *bed_wait(struct bed *b, uint64_t ns)
{
	return bed_run(b, (unsigned)(ns / LINK_TICK_NS) + 1, 0, 0);
}

static void only_a_lasting_queue_is_saturation(void **state)
{
	static const struct {
		uint64_t rtt_ms, sent_bytes, backlog_bytes;
		unsigned ticks;
		enum link_state expected;
	} cases[] = {
		{ 1, 200 * KIB, 4 * MIB, 6, LINK_SATURATED },
		{ 1, 0, 4 * MIB, 6, LINK_SATURATED },
		{ 2, 11 * MIB, 512 * KIB, 6, LINK_SATURATED },
		{ 1, 200 * KIB, 4 * MIB, 5, LINK_OK },    /* a burst */
		{ 1, 500 * MIB, 4 * MIB, 100, LINK_OK },  /* fast */
		{ 150, 20 * MIB, 4 * MIB, 100, LINK_OK }, /* long: it is all in flight */
		{ 1, 0, 100, 100, LINK_OK },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_init(&b, LINK_TYPE_ROUTE);
		b.sample.rtt_ns = MILLIS(cases[i].rtt_ms);
		(void)bed_run(&b, 2, 0, 0);
		b.sample.rtt_ns += SECONDS(1) * (cases[i].expected != LINK_OK); /* PINGs wait in the queue too */
		assert_int_equal(link_state(bed_run(&b, cases[i].ticks, cases[i].sent_bytes, cases[i].backlog_bytes)),
			cases[i].expected);
		assert_int_equal(link_state(bed_run(&b, 3, 0, 0)), LINK_OK);
		link_watch_deinit(&b.watch);
	}
}

static void late_pongs_show_saturation_only_beside_input_that_this_node_reads(void **state)
{
	static const struct {
		uint64_t lasting_rtt_ms, input_bytes;
		bool is_paused;
		enum link_state expected;
	} cases[] = {
		{ 2000, MIB, false, LINK_SATURATED },
		{ 600, MIB, false, LINK_OK },
		{ 2000, 100, false, LINK_OK },
		{ 2000, MIB, true, LINK_OK },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_init(&b, LINK_TYPE_LEAF);
		(void)bed_run(&b, 1, 0, 0);
		b.sample.lasting_rtt_ns = MILLIS(cases[i].lasting_rtt_ms);
		b.sample.input_bytes = cases[i].input_bytes;
		b.sample.is_paused = cases[i].is_paused;
		assert_int_equal(link_state(bed_run(&b, 1, 0, 0)), cases[i].expected);
		assert_int_equal(link_state(bed_run(&b, 2, 0, 0)), LINK_OK);
		link_watch_deinit(&b.watch);
	}
}

static void drops_outlive_their_connection_and_are_shown_for_a_minute(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, LINK_TYPE_ROUTE);
	b.sample.dropped_msgs = 7;
	assert_int_equal(link_state(bed_run(&b, 2, 0, 0)), LINK_DROPPING);
	b.sample.start_wall_ns++;
	b.sample.dropped_msgs = 2;
	assert_int_equal(bed_run(&b, 2, 0, 0)->recent_dropped_msgs, 9);

	const struct link_status *l = bed_wait(&b, LINK_DROP_SHOWN_NS);
	assert_int_equal(link_state(l), LINK_OK);
	assert_int_equal(l->dropped_msgs, 9);
	link_watch_deinit(&b.watch);
}

static void a_spoke_that_has_left_is_listed_only_for_its_loss(void **state)
{
	struct bed b;
	(void)state;
	bed_init(&b, LINK_TYPE_LEAF);
	(void)bed_run(&b, 1, 0, 0);
	b.is_absent = true;
	assert_null(bed_run(&b, 1, 0, 0));
	b.sample.dropped_msgs = 5;
	link_watch_add_loss(&b.watch, &b.sample);
	assert_int_equal(link_state(bed_run(&b, 1, 0, 0)), LINK_DROPPING);
	assert_null(bed_wait(&b, LINK_MEMORY_NS));
	assert_int_equal(b.watch.by_key.count, 0);
	link_watch_deinit(&b.watch);
}

static void reconnects_are_flapping_unless_the_other_side_restarts(void **state)
{
	static const struct {
		enum link_type kind;
		bool restarts;
		unsigned count;
		enum link_state expected;
	} cases[] = {
		{ LINK_TYPE_ROUTE, false, 2, LINK_OK },
		{ LINK_TYPE_ROUTE, false, 3, LINK_FLAPPING },
		{ LINK_TYPE_ROUTE, true, 20, LINK_OK },
		{ LINK_TYPE_GATEWAY, true, 5, LINK_OK },
		{ LINK_TYPE_GATEWAY, true, 6, LINK_FLAPPING },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct bed b;
		bed_init(&b, cases[i].kind);
		const struct link_status *l = bed_run(&b, 1, 0, 0);
		for (unsigned k = 0; k < cases[i].count; k++) {
			b.sample.start_wall_ns++;
			if (cases[i].restarts) b.sample.instance = k % 2 ? SLICE("1") : SLICE("2");
			l = bed_run(&b, 5, 0, 0);
		}
		assert_int_equal(link_state(l), cases[i].expected);
		assert_int_equal(link_state(bed_wait(&b, LINK_FLAP_SHOWN_NS)), LINK_OK);
		link_watch_deinit(&b.watch);
	}
}

static void links_that_have_left_are_bounded_and_those_in_trouble_stay(void **state)
{
	struct link_watch w;
	size_t dropping_count = 0;
	const struct link_status *l;
	(void)state;
	link_watch_init(&w, 1);
	for (uint64_t i = 0; i < LINKS_ABSENT_MAX + 100; i++) {
		char name[U64_TEXT_MAX + 1];
		link_watch_begin(&w, SECONDS(1));
		link_watch_add(&w, &(struct link_sample) { .kind = LINK_TYPE_LEAF,
					   .peer = slice_of(name, u64_text(name, i)),
					   .dropped_msgs = i == 0 || i == LINKS_ABSENT_MAX + 50 });
		link_watch_end(&w, false);
	}
	assert_int_equal(w.by_key.count, LINKS_ABSENT_MAX + 1);
	for (const struct list *at = NULL; (l = link_watch_next(&w, &at)) != NULL;) dropping_count += l->is_dropping;
	assert_int_equal(dropping_count, 2);
	link_watch_deinit(&w);
}

static void remotes_with_the_same_address_are_two_links(void **state)
{
	struct link_watch w;
	const struct list *at = NULL;
	(void)state;
	link_watch_init(&w, 1);
	link_watch_begin(&w, SECONDS(1));
	for (size_t i = 0; i < 2; i++)
		link_watch_add(&w, &(struct link_sample) { .kind = LINK_TYPE_LEAF,
					   .address = SLICE("hub:7422"),
					   .remote_index = i,
					   .is_down = i == 1 });
	link_watch_end(&w, false);

	assert_int_equal(link_state(link_watch_next(&w, &at)), LINK_OK);
	assert_int_equal(link_state(link_watch_next(&w, &at)), LINK_DOWN);
	link_watch_deinit(&w);
}

static void a_round_trip_is_measured_while_further_pings_wait(void **state)
{
	struct round_trip t = { 0 };
	(void)state;
	round_trip_on_pong(&t, 5); /* of the handshake */
	assert_int_equal(round_trip_ns(&t, 5), 0);
	round_trip_on_ping(&t, 10);
	round_trip_on_ping(&t, 20);
	assert_int_equal(round_trip_ns(&t, 24), 14);
	round_trip_on_pong(&t, 25);
	round_trip_on_ping(&t, 30);
	round_trip_on_pong(&t, 31);
	assert_int_equal(round_trip_ns(&t, 31), 15);
	assert_int_equal(round_trip_lasting_ns(&t, 31), 1);
	assert_int_equal(round_trip_lasting_ns(&t, 60), 15);
	round_trip_on_pong(&t, 32);
	assert_int_equal(round_trip_ns(&t, 99), 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_lasting_queue_is_saturation),
		cmocka_unit_test(late_pongs_show_saturation_only_beside_input_that_this_node_reads),
		cmocka_unit_test(drops_outlive_their_connection_and_are_shown_for_a_minute),
		cmocka_unit_test(a_spoke_that_has_left_is_listed_only_for_its_loss),
		cmocka_unit_test(reconnects_are_flapping_unless_the_other_side_restarts),
		cmocka_unit_test(links_that_have_left_are_bounded_and_those_in_trouble_stay),
		cmocka_unit_test(remotes_with_the_same_address_are_two_links),
		cmocka_unit_test(a_round_trip_is_measured_while_further_pings_wait),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
