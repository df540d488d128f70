/* SPDX-License-Identifier: Apache-2.0 */
#include "receiver.h"

static void plain_and_wildcards(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 1);
	struct receiver rx[6] = { 0 };
	static const char *const patterns[] = { "a.b", "a.*", "a.>", ">", "*.b", "a.b" };
	for (size_t i = 0; i < COUNT_OF(rx); i++) receiver_open(&rx[i], &r, patterns[i], "");
	assert_int_equal(send_to(&r, "a.b"), 6);
	assert_int_equal(send_to(&r, "a.c"), 3);
	assert_int_equal(send_to(&r, "a.b.c"), 2);
	assert_int_equal(send_to(&r, "x"), 1);
	assert_int_equal(send_to(&r, "a..b"), 0);
	assert_int_equal(send_to(&r, "a."), 0);
	assert_int_equal(send_to(&r, ""), 0);
	/* Wildcards in a published subject are literal text. */
	assert_int_equal(send_to(&r, "a.*"), 3);
	assert_int_equal(send_to(&r, ">"), 1);
	static const size_t counts[] = { 1, 3, 4, 6, 1, 1 };
	for (size_t i = 0; i < COUNT_OF(rx); i++) assert_int_equal(rx[i].count, counts[i]);
	assert_int_equal(r.stats.in_msgs, 9);
	assert_int_equal(r.stats.in_bytes, 45);
	assert_int_equal(r.stats.out_msgs, 16);
	assert_int_equal(r.stats.out_bytes, 80);
	for (size_t i = 0; i < COUNT_OF(rx); i++) router_unsubscribe(&rx[i].sub);
	router_unsubscribe(&rx[0].sub);
	assert_int_equal(send_to(&r, "a.b"), 0);
	router_deinit(&r);
}

static void bad_subjects(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 1);
	struct receiver rx = { .sink.ops = receiver_ops() };
	rx.sub.sink = &rx.sink;
	static const char *const bad[] = { "", "a..b", ".", "a.>.b", "a b" };
	for (size_t i = 0; i < COUNT_OF(bad); i++) {
		assert_int_equal(router_subscribe(&r, &rx.sub, slice_of_str(bad[i]), SLICE_NULL), ERR_INVALID);
		assert_false(sub_is_active(&rx.sub));
	}
	router_deinit(&r);
}

/* A JetStream delivery is matched on one subject and shows another. */
static void shown_subject(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 1);
	struct receiver rx = { 0 };
	receiver_open(&rx, &r, "_INBOX.x.*", "");
	struct msg m = { .subject = SLICE("orders.new"), .to = SLICE("_INBOX.x.1") };
	assert_int_equal(router_publish(&r, &m), 1);
	assert_true(slice_eq_str(rx.shown, "orders.new"));
	router_unsubscribe(&rx.sub);
	router_deinit(&r);
}

enum { SHARE_CHECKPOINTS = 3000 };

static void queue_shares(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 2);
	struct receiver rx[4] = { 0 };
	/* One group over two patterns, and another group. */
	receiver_open(&rx[0], &r, "a.b", "q");
	receiver_open(&rx[1], &r, "a.b", "q");
	receiver_open(&rx[2], &r, "a.*", "q");
	receiver_open(&rx[3], &r, "a.b", "other");
	for (int i = 0; i < SHARE_CHECKPOINTS; i++) assert_int_equal(send_to(&r, "a.b"), 2);
	assert_int_equal(rx[0].count + rx[1].count + rx[2].count, SHARE_CHECKPOINTS);
	assert_int_equal(rx[3].count, SHARE_CHECKPOINTS);
	for (size_t i = 0; i < 3; i++)
		assert_in_range(rx[i].count, SHARE_CHECKPOINTS / 3 - 150, SHARE_CHECKPOINTS / 3 + 150);
	/* If one member refuses, another receives the message. */
	size_t before = rx[0].count;
	rx[0].refuses = true;
	for (int i = 0; i < 100; i++) assert_int_equal(send_to(&r, "a.b"), 2);
	assert_int_equal(rx[0].count, before);
	rx[1].refuses = rx[2].refuses = true;
	assert_int_equal(send_to(&r, "a.b"), 1);
	for (size_t i = 0; i < 4; i++) router_unsubscribe(&rx[i].sub);
	router_deinit(&r);
}

static void remote_queue_members(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 3);
	struct receiver local = { 0 }, far[2] = { 0 };
	far[0].sub.is_remote = far[1].sub.is_remote = true;
	far[0].sub.weight = 1;
	far[1].sub.weight = 3;
	receiver_open(&far[0], &r, "a", "q");
	receiver_open(&far[1], &r, "a", "q");
	for (int i = 0; i < 4000; i++) assert_int_equal(send_to(&r, "a"), 1);
	assert_in_range(far[0].count, 850, 1150);
	router_weight_set(&far[0].sub, 3);
	far[0].count = far[1].count = 0;
	for (int i = 0; i < 4000; i++) assert_int_equal(send_to(&r, "a"), 1);
	assert_in_range(far[0].count, 1850, 2150);
	/* A local member is one of seven, and a shadow is none. */
	struct receiver shadow = { .refuses = true, .sub.role = SUB_SHADOW };
	receiver_open(&local, &r, "a", "q");
	receiver_open(&shadow, &r, "a", "q");
	for (int i = 0; i < 7000; i++) assert_int_equal(send_to(&r, "a"), 1);
	assert_in_range(local.count, 850, 1150);
	local.refuses = true;
	for (int i = 0; i < 100; i++) assert_int_equal(send_to(&r, "a"), 1);
	local.refuses = false;
	far[0].refuses = far[1].refuses = true;
	for (int i = 0; i < 100; i++) assert_int_equal(send_to(&r, "a"), 1);
	router_unsubscribe(&shadow.sub);
	router_unsubscribe(&local.sub);
	router_unsubscribe(&far[0].sub);
	router_unsubscribe(&far[1].sub);
	router_deinit(&r);
}

/* A message from a link is not sent to links, and only to the queue groups that the link names. */
static void from_peer(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 4);
	struct receiver plain = { 0 }, far = { 0 }, q1 = { 0 }, q2 = { 0 }, far_q1 = { 0 };
	far.sub.is_remote = far_q1.sub.is_remote = true;
	receiver_open(&plain, &r, "a", "");
	receiver_open(&far, &r, "a", "");
	receiver_open(&q1, &r, "a", "q1");
	receiver_open(&far_q1, &r, "a", "q1");
	receiver_open(&q2, &r, "a", "q2");
	struct slice queues[] = { SLICE("q1"), SLICE("none") };
	struct msg m = { .subject = SLICE("a"), .flags = MSG_FROM_PEER, .queues = queues, .queue_count = 2 };
	assert_int_equal(router_publish(&r, &m), 2);
	assert_true(plain.count == 1 && q1.count == 1 && q2.count == 0 && far.count == 0 && far_q1.count == 0);
	m.queue_count = 0;
	assert_int_equal(router_publish(&r, &m), 1);
	m.flags = 0;
	assert_int_equal(router_publish(&r, &m), 4);
	struct receiver *all[] = { &plain, &far, &q1, &far_q1, &q2 };
	for (size_t i = 0; i < COUNT_OF(all); i++) router_unsubscribe(&all[i]->sub);
	router_deinit(&r);
}

static void a_group_of_the_server_stays_on_its_node(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 5);
	struct receiver local = {}, far = { .sub.is_remote = true };
	const struct slice queue = SLICE("_nodeliveries_.mqtt");
	receiver_open(&local, &r, "a", "_nodeliveries_.mqtt");
	receiver_open(&far, &r, "a", "_nodeliveries_.mqtt");
	for (int i = 0; i < 100; i++) assert_int_equal(send_to(&r, "a"), 1);
	assert_int_equal(local.count, 100);

	router_unsubscribe(&local.sub);
	const struct msg m = { .subject = SLICE("a"), .flags = MSG_FROM_PEER, .queues = &queue, .queue_count = 1 };
	assert_int_equal(router_publish(&r, &m), 0);
	router_unsubscribe(&far.sub);
	router_deinit(&r);
}

static void redirects_are_for_the_group_alone_and_end(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 6);
	struct receiver plain = {}, local = { .refuses = true }, far = { .sub.is_remote = true };
	const struct slice queue = SLICE("q");
	struct msg m = { .subject = SLICE("a"), .flags = MSG_FROM_PEER, .queues = &queue, .queue_count = 1 };
	receiver_open(&plain, &r, "a", "");
	receiver_open(&far, &r, "a", "q");
	for (; m.redirect_count <= ROUTER_REDIRECTS_MAX; m.redirect_count++) (void)router_publish(&r, &m);
	assert_int_equal(plain.count, 1);
	assert_int_equal(far.count, ROUTER_REDIRECTS_MAX);

	far.count = 0;
	receiver_open(&local, &r, "a", "q");
	for (m.redirect_count = 0; m.redirect_count < 3; m.redirect_count++) (void)router_publish(&r, &m);
	assert_int_equal(far.count, 1);

	struct receiver *all[] = { &plain, &local, &far };
	for (size_t i = 0; i < COUNT_OF(all); i++) router_unsubscribe(&all[i]->sub);
	router_deinit(&r);
}

static void ignore_choice(struct sink *, const struct msg *) {}

static void a_link_without_the_mark_gets_no_redirect_beside_a_plain_subscriber(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 7);
	struct receiver hub = { .sub = { .is_remote = true, .leaf = SUB_HUB } };
	struct sub plain = { .sink = &hub.sink, .is_remote = true, .leaf = SUB_HUB };
	const struct slice queue = SLICE("q");
	const struct msg m = { .subject = SLICE("a"), .flags = MSG_FROM_PEER, .queues = &queue, .queue_count = 1 };
	const struct sink_ops ops = { .deliver = receiver_deliver, .chosen = ignore_choice };
	receiver_open(&hub, &r, "a", "q");
	hub.sink.ops = &ops;
	assert_int_equal(router_publish(&r, &m), 1);

	assert_int_equal(router_subscribe(&r, &plain, SLICE("a"), SLICE_NULL), OK);
	assert_int_equal(router_publish(&r, &m), 0);

	router_unsubscribe(&plain);
	router_unsubscribe(&hub.sub);
	router_deinit(&r);
}

static void questions(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 5);
	struct receiver a = { 0 }, b = { 0 };
	receiver_open(&a, &r, "_INBOX.x.*", "");
	receiver_open(&b, &r, "jobs", "q");
	assert_true(router_has_interest(&r, SLICE("_INBOX.x.1"), SLICE_NULL));
	assert_false(router_has_interest(&r, SLICE("_INBOX.y.1"), SLICE_NULL));
	assert_true(router_has_interest(&r, SLICE("jobs"), SLICE_NULL));
	assert_true(router_has_interest(&r, SLICE("jobs"), SLICE("q")));
	assert_false(router_has_interest(&r, SLICE("jobs"), SLICE("p")));
	assert_false(router_has_interest(&r, SLICE("_INBOX.x.1"), SLICE("q")));
	assert_ptr_equal(router_find(&r, &a.sink, SLICE("_INBOX.x.1")), &a.sub);
	assert_null(router_find(&r, &b.sink, SLICE("_INBOX.x.1")));
	assert_null(router_find(&r, &b.sink, SLICE("jobs"))); /* queue subs do not count */
	router_unsubscribe(&a.sub);
	assert_false(router_has_interest(&r, SLICE("_INBOX.x.1"), SLICE_NULL));
	router_unsubscribe(&b.sub);
	router_deinit(&r);
}

/* ---- inside deliver ---- */

struct crowd {
	struct router r;
	struct receiver *rx[8]; /* owned; NULL once freed */
};

static void free_everybody(struct receiver *rx, const struct msg *m)
{
	(void)m;
	struct crowd *c = rx->arg;
	for (size_t i = 0; i < COUNT_OF(c->rx); i++) {
		router_unsubscribe(&c->rx[i]->sub);
		if (c->rx[i] == rx) continue; /* still running: the test frees it */
		mem_free(c->rx[i]);
		c->rx[i] = NULL;
	}
}

/* The first receiver removes and frees all others: none of them is used afterwards. */
static void all_receivers_may_be_freed_in_deliver(void **state)
{
	(void)state;
	for (int with_queue = 0; with_queue < 2; with_queue++) {
		struct crowd c = { 0 };
		router_init(&c.r, 6);
		for (size_t i = 0; i < COUNT_OF(c.rx); i++) {
			c.rx[i] = NEW(struct receiver);
			c.rx[i]->inside = free_everybody;
			c.rx[i]->arg = &c;
			receiver_open(c.rx[i], &c.r, i % 2 ? "a.*" : "a.b", with_queue && i % 3 ? "q" : "");
		}
		assert_int_equal(send_to(&c.r, "a.b"), 1);
		assert_int_equal(send_to(&c.r, "a.b"), 0);
		for (size_t i = 0; i < COUNT_OF(c.rx); i++) mem_free(c.rx[i]);
		router_deinit(&c.r);
	}
}

/* A member that unsubscribes during deliver and refuses does not stop the search. */
static bool leave_and_refuse(struct sink *k, struct sub *s, const struct msg *m)
{
	(void)k;
	(void)m;
	router_unsubscribe(s);
	return false;
}

static void a_leaving_member_does_not_stop_the_search(void **state)
{
	(void)state;
	static const struct sink_ops leaving = { .deliver = leave_and_refuse };
	struct router r;
	router_init(&r, 7);
	for (int checkpoint = 0; checkpoint < 50; checkpoint++) {
		struct receiver stays = { 0 };
		struct sink sink = { &leaving };
		struct sub subs[3] = { { .sink = &sink }, { .sink = &sink }, { .sink = &sink } };
		for (size_t i = 0; i < 3; i++)
			assert_int_equal(router_subscribe(&r, &subs[i], SLICE("a"), SLICE("q")), OK);
		receiver_open(&stays, &r, "a", "q");
		assert_int_equal(send_to(&r, "a"), 1);
		assert_int_equal(stays.count, 1);
		for (size_t i = 0; i < 3; i++) router_unsubscribe(&subs[i]);
		router_unsubscribe(&stays.sub);
	}
	router_deinit(&r);
}

struct change {
	struct router r;
	struct receiver first, second, newcomer;
};

/* The second receiver, next in order, is removed. A new one must not get its slot during the delivery. */
static void replace_second(struct receiver *rx, const struct msg *m)
{
	(void)m;
	struct change *c = rx->arg;
	rx->inside = NULL;
	router_unsubscribe(&c->second.sub);
	receiver_open(&c->newcomer, &c->r, "a", "");
}

static void a_new_sub_gets_the_next_message(void **state)
{
	(void)state;
	struct change c = { .first.inside = replace_second };
	router_init(&c.r, 8);
	c.first.arg = &c;
	receiver_open(&c.first, &c.r, "a", "");
	receiver_open(&c.second, &c.r, "a", "");
	assert_int_equal(send_to(&c.r, "a"), 1);
	assert_int_equal(c.newcomer.count, 0);
	assert_int_equal(send_to(&c.r, "a"), 2);
	assert_int_equal(c.newcomer.count, 1);
	assert_int_equal(c.second.count, 0);
	router_unsubscribe(&c.first.sub);
	router_unsubscribe(&c.newcomer.sub);
	router_deinit(&c.r);
}

static void publish_again(struct receiver *rx, const struct msg *m) { router_publish(rx->arg, m); }

static void loops_are_cut(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 9);
	struct receiver rx = { .inside = publish_again, .arg = &r };
	receiver_open(&rx, &r, "a", "");
	assert_int_equal(send_to(&r, "a"), 1);
	assert_int_equal(rx.count, ROUTER_DEPTH_MAX);
	assert_int_equal(r.stats.loops_cut, 1);
	router_unsubscribe(&rx.sub);
	router_deinit(&r);
}

/* The cost of a message does not grow with the members that do not get it. */
static void a_large_queue_group_costs_one_copy(void **state)
{
	(void)state;
	enum { MEMBERS = 100000, MSGS = 1000 };
	struct router r;
	router_init(&r, 11);
	struct receiver *rx = mem_zalloc(MEMBERS * sizeof *rx);
	for (size_t i = 0; i < MEMBERS; i++) receiver_open(&rx[i], &r, "a", "q");
	for (size_t i = 0; i < MSGS; i++) assert_int_equal(send_to(&r, "a"), 1);
	assert_int_equal(r.stats.cache_misses, 1);
	assert_in_range(r.stats.work, MSGS, 3 * MSGS);
	for (size_t i = 0; i < MEMBERS; i++) router_unsubscribe(&rx[i].sub);
	mem_free(rx);
	router_deinit(&r);
}

/* ---- cache ---- */

static void cache_is_bounded_and_true(void **state)
{
	(void)state;
	struct router r;
	router_init(&r, 10);
	struct receiver all = { 0 }, inbox = { 0 };
	receiver_open(&all, &r, "s.>", "");
	char subject[32];
	for (int checkpoint = 0; checkpoint < 2; checkpoint++)
		for (int i = 0; i < 20000; i++) {
			(void)snprintf(subject, sizeof subject, "s.%d.x", i);
			assert_int_equal(send_to(&r, subject), 1);
		}
	assert_true(r.stats.cache_evictions > 10000);
	assert_true(r.cache_sets == ROUTER_CACHE_SETS_MAX);
	/* Frequent subjects stay cached while inboxes are added and removed. */
	send_to(&r, "s.hot");
	uint64_t misses = r.stats.cache_misses;
	for (int i = 0; i < 100; i++) {
		(void)snprintf(subject, sizeof subject, "_INBOX.%d.*", i);
		receiver_open(&inbox, &r, subject, "");
		assert_int_equal(send_to(&r, "s.hot"), 1);
		router_unsubscribe(&inbox.sub);
	}
	/* The hundred and two prefixes share a thousand counters: a collision costs only a miss. */
	assert_true(r.stats.cache_misses - misses < 5);
	router_unsubscribe(&all.sub);
	assert_int_equal(send_to(&r, "s.hot"), 0);
	router_deinit(&r);
}

static void only_patterns_that_match_events_are_counted(void **state)
{
	static const struct {
		const char *pattern;
		size_t count;
	} cases[] = { { ">", 1 }, { "*.*.*", 1 }, { "$JS.>", 1 }, { "$JS.EVENT.ADVISORY.CONSUMER.*.*.billing", 1 },
		{ "$JS.EVENT.ADVISORY.API", 1 }, { "*.*", 0 }, { "$JS.EVENT", 0 }, { "$JS.API.>", 0 }, { "a.>", 0 } };
	struct router r;
	(void)state;
	router_init(&r, 1);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct receiver rx[2] = { 0 };
		receiver_open(&rx[0], &r, cases[i].pattern, "");
		receiver_open(&rx[1], &r, cases[i].pattern, "queue");
		router_unsubscribe(&rx[0].sub);
		assert_int_equal(r.event_pattern_count, cases[i].count);
		router_unsubscribe(&rx[1].sub);
		assert_int_equal(r.event_pattern_count, 0);
	}
	router_deinit(&r);
}

static void a_queue_group_is_one_receiver_in_the_fanout(void **state)
{
	struct router r;
	struct receiver rx[3] = { 0 };
	struct router_fanout sum = { 0 };
	(void)state;
	router_init(&r, 1);
	for (size_t i = 0; i < COUNT_OF(rx); i++) receiver_open(&rx[i], &r, i ? "a.b" : "a.*", i ? "queue" : "");
	assert_int_equal(send_to(&r, "a.b") + send_to(&r, "a.c"), 3);
	router_fanout_add(&r, &sum);
	assert_true(sum.entry_count == 2 && sum.receiver_count == 3 && sum.receivers_max == 2);
	for (size_t i = 0; i < COUNT_OF(rx); i++) router_unsubscribe(&rx[i].sub);
	router_deinit(&r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(plain_and_wildcards),
		cmocka_unit_test(bad_subjects),
		cmocka_unit_test(shown_subject),
		cmocka_unit_test(queue_shares),
		cmocka_unit_test(a_large_queue_group_costs_one_copy),
		cmocka_unit_test(remote_queue_members),
		cmocka_unit_test(from_peer),
		cmocka_unit_test(a_group_of_the_server_stays_on_its_node),
		cmocka_unit_test(redirects_are_for_the_group_alone_and_end),
		cmocka_unit_test(a_link_without_the_mark_gets_no_redirect_beside_a_plain_subscriber),
		cmocka_unit_test(questions),
		cmocka_unit_test(all_receivers_may_be_freed_in_deliver),
		cmocka_unit_test(a_leaving_member_does_not_stop_the_search),
		cmocka_unit_test(a_new_sub_gets_the_next_message),
		cmocka_unit_test(loops_are_cut),
		cmocka_unit_test(cache_is_bounded_and_true),
		cmocka_unit_test(only_patterns_that_match_events_are_counted),
		cmocka_unit_test(a_queue_group_is_one_receiver_in_the_fanout),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
