/* SPDX-License-Identifier: Apache-2.0 */
/* The order in which a fair queue sends its frames, whom it pauses, and its memory. */
#include "check.h"
#include "thebes/fair_queue.h"

enum { MARK_BYTES = 1024 * 1024, OWNER_COUNT = 5000, FRAMES_MAX = 20000, PADDING_BYTES = 100 * 1000 };

struct link {
	struct fair_queue queue;
	struct mem_quota memory;
	struct lane_owner owners[OWNER_COUNT];
	struct lane_label labels[FRAMES_MAX]; /* by the number of the frame */
	unsigned places[FRAMES_MAX];          /* from 1; 0: it is not sent yet */
	unsigned added_count, sent_count;
	size_t sent_bytes[OWNER_COUNT];
	uint8_t padding[PADDING_BYTES];
};

static void link_send(struct fair_queue *q, struct slice frame, uint64_t stream)
{
	struct link *l = CONTAINER_OF(q, struct link, queue);
	const uint32_t number = le32_get(frame.p);
	assert_int_equal(stream, l->labels[number].stream);
	assert_int_equal(l->places[number], 0);
	l->places[number] = ++l->sent_count;
	if (l->labels[number].owner) l->sent_bytes[l->labels[number].owner - l->owners] += frame.n;
}

static uint64_t link_mark_bytes(const struct fair_queue *q)
{
	(void)q;
	return MARK_BYTES;
}

static uint64_t link_idle_ns(const struct fair_queue *q)
{
	(void)q;
	return 0;
}

static int link_setup(void **state)
{
	static const struct fair_queue_ops ops = { link_send, link_mark_bytes, link_idle_ns, CONGESTION_OF_ROUTE };
	struct link *l = *state = NEW(struct link);
	mem_quota_init(&l->memory, NULL, 0);
	fair_queue_init(&l->queue, &ops, NULL, &l->memory, 1);
	return 0;
}

static int link_teardown(void **state)
{
	struct link *l = *state;
	fair_queue_clear(&l->queue);
	assert_int_equal(l->memory.used_bytes, 0);
	for (unsigned i = 0; i < OWNER_COUNT; i++) assert_null(l->owners[i].first);
	mem_free(l);
	return 0;
}

/* Returns the number of the frame. */
static unsigned add(struct link *l, struct lane_label label, size_t bytes)
{
	uint8_t head[4];
	const struct slice padding = slice_of(l->padding, bytes - sizeof head);
	assert_in_range(l->added_count, 0, FRAMES_MAX - 1);
	le32_put(head, l->added_count);
	l->labels[l->added_count] = label;
	(void)fair_queue_add(&l->queue, &label, slice_of(head, sizeof head), &padding, 1);
	return l->added_count++;
}

static struct lane_label label_of(struct link *l, unsigned owner, uint64_t sender, enum lane_kind kind)
{
	return (struct lane_label) { .owner = &l->owners[owner], .sender = sender, .kind = kind };
}

static void add_burst(struct link *l, struct lane_label label, unsigned count)
{
	for (unsigned i = 0; i < count; i++) (void)add(l, label, PADDING_BYTES);
}

/* ---- order ---- */

static void a_light_account_is_next_among_many_bursts(void **state)
{
	struct link *l = *state;
	for (unsigned i = 1; i <= 20; i++) add_burst(l, label_of(l, i, i, LANE_CORE), 5);
	for (unsigned i = 0; i < 20; i++) fair_queue_send_next(&l->queue);
	for (unsigned round = 0; round < 3; round++) {
		for (unsigned i = 0; i < 7; i++) fair_queue_send_next(&l->queue);
		const unsigned light = add(l, label_of(l, 0, 99, LANE_CORE), 100);
		fair_queue_send_next(&l->queue);
		assert_int_equal(l->places[light], l->sent_count);
	}
}

static void accounts_share_by_bytes_even_if_one_keeps_returning(void **state)
{
	struct link *l = *state;
	for (unsigned i = 0; i < 5000; i++) (void)add(l, label_of(l, 0, 1, LANE_CORE), 1000);
	while (l->sent_bytes[0] < 4000000) {
		if (l->places[l->added_count - 1] || l->added_count == 5000)
			add_burst(l, label_of(l, 1, 2, LANE_CORE), 1);
		fair_queue_send_next(&l->queue);
	}
	assert_in_range(l->sent_bytes[1], 3500000, 4500000);
}

static void stream_traffic_passes_only_the_burst_of_another_sender(void **state)
{
	struct link *l = *state;
	add_burst(l, label_of(l, 0, 1, LANE_CORE), 10);
	const unsigned own = add(l, label_of(l, 0, 1, LANE_STREAM), 100);
	const unsigned other = add(l, label_of(l, 0, 2, LANE_STREAM), 100);
	fair_queue_send_all(&l->queue);
	assert_int_equal(l->places[other], 1);
	assert_int_equal(l->places[own], 12);
}

static void a_delivery_follows_the_core_messages_of_its_publisher(void **state)
{
	struct link *l = *state;
	add_burst(l, label_of(l, 0, 1, LANE_CORE), 10);
	fair_queue_note_stored(&l->owners[0], &l->owners[0], 2);
	const unsigned of_other = add(l, label_of(l, 0, 0, LANE_STORED), 100);
	fair_queue_note_stored(&l->owners[0], &l->owners[0], 1);
	const unsigned puback = add(l, label_of(l, 0, 0, LANE_STREAM), 100);
	const unsigned of_own = add(l, label_of(l, 0, 0, LANE_STORED), 100);
	const unsigned status = add(l, label_of(l, 0, 0, LANE_STREAM), 100);
	fair_queue_send_all(&l->queue);
	assert_in_range(l->places[of_other], 1, 3);
	assert_in_range(l->places[puback], 1, 3);
	assert_int_equal(l->places[of_own], 13);
	assert_int_equal(l->places[status], 14);
}

static void a_delivery_follows_the_burst_of_an_importer_that_its_subscriber_can_receive(void **state)
{
	enum { EXPORTER, IMPORTER, BURST_COUNT = 10 };
	static const struct {
		bool is_burst_imported, is_delivery_imported, follows;
	} cases[] = { { false, false, false }, { false, true, true }, { true, false, true } };
	struct link *l = *state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct lane_label burst = label_of(l, IMPORTER, 1, LANE_CORE),
				  copy = label_of(l, EXPORTER, 0, LANE_STORED);
		if (cases[i].is_burst_imported) burst.after = &l->owners[EXPORTER];
		if (cases[i].is_delivery_imported) copy.after = &l->owners[IMPORTER];
		const unsigned start = l->sent_count;

		add_burst(l, burst, BURST_COUNT);
		fair_queue_note_stored(&l->owners[EXPORTER], &l->owners[IMPORTER], 1);
		const unsigned delivery = add(l, copy, 100);
		const unsigned request = add(l, label_of(l, EXPORTER, 2, LANE_STREAM), 100);
		add_burst(l, burst, BURST_COUNT);
		fair_queue_send_all(&l->queue);

		const unsigned first = cases[i].follows ? BURST_COUNT + 1 : 1;
		assert_in_range(l->places[delivery] - start, first, first + 2);
		assert_in_range(l->places[request] - start, 1, 3);
	}
}

static bool must_precede(const struct lane_label *earlier, const struct lane_label *later)
{
	if (earlier->kind == LANE_INTEREST)
		return later->is_after_all || later->after == earlier->owner || later->owner == earlier->owner;
	if (earlier->owner != later->owner || later->kind == LANE_INTEREST) return false;
	return earlier->sender == later->sender || later->kind == LANE_CORE;
}

static void random_traffic_keeps_every_promised_order(void **state)
{
	enum { COUNT = 4000, OWNERS = 4 };
	struct link *l = *state;
	uint64_t random = 0;
	while (l->added_count < COUNT) {
		random = hash_bytes(&random, sizeof random, 1);
		const uint8_t *dice = (const uint8_t *)&random;
		struct lane_label label = label_of(l, dice[0] % OWNERS, dice[1] % 8, (enum lane_kind)(dice[2] % 4));
		label.stream = dice[3] % 3;
		label.after = dice[4] < 64 ? &l->owners[dice[4] % OWNERS] : NULL;
		label.is_after_all = dice[4] > 250;
		(void)add(l, label, 4 + (size_t)dice[5] * dice[5]);
		if (dice[6] < 8) fair_queue_note_stored(&l->owners[dice[6] % OWNERS], label.owner, label.sender);
		for (unsigned i = dice[7] < 16 ? dice[7] * 2 : 0; i > 0 && l->queue.bytes; i--)
			fair_queue_send_next(&l->queue);
	}
	fair_queue_send_all(&l->queue);

	unsigned overtaken_count = 0;
	assert_int_equal(l->sent_count, COUNT);
	for (unsigned later = 0; later < COUNT; later++)
		for (unsigned earlier = 0; earlier < later; earlier++) {
			if (l->places[earlier] < l->places[later]) continue;
			assert_false(must_precede(&l->labels[earlier], &l->labels[later]));
			overtaken_count++;
		}
	assert_true(overtaken_count > COUNT);
}

/* ---- limits ---- */

static void only_the_lane_of_a_burst_is_congested(void **state)
{
	struct link *l = *state;
	const struct lane_label burst = label_of(l, 0, 1, LANE_CORE), own = label_of(l, 0, 2, LANE_STREAM);
	const struct lane_label other = label_of(l, 1, 3, LANE_CORE);
	add_burst(l, burst, 10);
	assert_null(fair_queue_congestion(&l->queue, &burst));

	add_burst(l, burst, 1);
	(void)add(l, own, 20000);
	(void)add(l, other, 20000);
	assert_non_null(fair_queue_congestion(&l->queue, &burst));
	assert_null(fair_queue_congestion(&l->queue, &own));
	assert_null(fair_queue_congestion(&l->queue, &other));
	assert_false(fair_queue_pauses_deliveries(&l->queue, own.owner, MARK_BYTES));

	(void)add(l, own, 20000);
	assert_true(fair_queue_pauses_deliveries(&l->queue, own.owner, MARK_BYTES));
	assert_false(fair_queue_pauses_deliveries(&l->queue, other.owner, MARK_BYTES));
}

static void an_upload_congests_only_its_own_stream(void **state)
{
	struct link *l = *state;
	struct lane_label upload = label_of(l, 0, 1, LANE_STREAM), other = upload;
	upload.stream = 1;
	other.stream = 65;
	add_burst(l, upload, 6);
	(void)add(l, other, 100);
	assert_non_null(fair_queue_congestion(&l->queue, &upload));
	assert_null(fair_queue_congestion(&l->queue, &other));
}

static void light_lanes_of_5000_accounts_stay_within_the_mark(void **state)
{
	struct link *l = *state;
	for (unsigned i = 0; i < OWNER_COUNT; i++) {
		const struct lane_label label = label_of(l, i, i + 1, LANE_CORE);
		while (fair_queue_is_light(&l->queue, &label, 200)) (void)add(l, label, 200);
	}
	assert_true(l->added_count > 1000);
	assert_in_range(l->memory.used_bytes, l->queue.bytes, MARK_BYTES);
}

static void large_deliveries_of_5000_accounts_have_a_common_bound(void **state)
{
	struct link *l = *state;
	for (unsigned i = 0; i < OWNER_COUNT; i++)
		if (!fair_queue_pauses_deliveries(&l->queue, &l->owners[i], MARK_BYTES))
			add_burst(l, label_of(l, i, 0, LANE_STORED), 1);
	assert_in_range(l->memory.used_bytes, MARK_BYTES, 2 * MARK_BYTES);
}

static void the_send_window_follows_the_rate(void **state)
{
	const struct send_window_bounds bounds = { MILLIS(50), 16 * KIB, 2 * MIB };
	static const uint64_t bytes_each_ms[] = { 100, 1000000, 10000, 100 };
	struct send_window window = { 0 };
	uint64_t now_ns = SECONDS(1), sent_bytes = 0;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bytes_each_ms); i++) {
		for (unsigned ms = 0; ms < 200; ms++)
			send_window_update(&window, bounds, now_ns += MILLIS(1), sent_bytes += bytes_each_ms[i]);
		const uint64_t bytes = u64_min(u64_max(50 * bytes_each_ms[i], bounds.bytes_min), bounds.bytes_max);
		assert_in_range(window.bytes, bytes, 2 * bytes);
	}
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, link_setup, link_teardown)
	const struct CMUnitTest tests[] = {
		CASE(a_light_account_is_next_among_many_bursts),
		CASE(accounts_share_by_bytes_even_if_one_keeps_returning),
		CASE(stream_traffic_passes_only_the_burst_of_another_sender),
		CASE(a_delivery_follows_the_core_messages_of_its_publisher),
		CASE(a_delivery_follows_the_burst_of_an_importer_that_its_subscriber_can_receive),
		CASE(random_traffic_keeps_every_promised_order),
		CASE(only_the_lane_of_a_burst_is_congested),
		CASE(an_upload_congests_only_its_own_stream),
		CASE(light_lanes_of_5000_accounts_stay_within_the_mark),
		CASE(large_deliveries_of_5000_accounts_have_a_common_bound),
		cmocka_unit_test(the_send_window_follows_the_rate),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
