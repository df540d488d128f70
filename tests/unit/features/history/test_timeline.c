/* SPDX-License-Identifier: Apache-2.0 */
/* The limits, pages and file of the timeline, and the merging of several. */
#include "check.h"
#include "thebes/timeline.h"

static json_t *event_at(json_int_t ns, const char *kind, const char *account, int object)
{
	return json_pack("{s:I,s:s,s:s,s:o,s:o}", "ns", ns, "kind", kind, "account", account, "key",
		json_sprintf("%s %d", account, object), "text", json_sprintf("%200d", object));
}

static unsigned add(struct timeline *t, json_int_t ns, const char *kind, const char *account, int object)
{
	json_t *event = event_at(ns, kind, account, object);
	unsigned dropped = timeline_add(t, event, NULL);
	json_decref(event);
	return dropped;
}

/* Follows all pages. */
static size_t count_before(const struct timeline *t, json_int_t until_ns, const char *account)
{
	size_t count = 0;
	while (until_ns) {
		json_t *query = json_pack("{s:I,s:i,s:s}", "until", until_ns, "topics", 0xffff, "account", account);
		json_t *page = timeline_page(t, query);
		count += json_array_size(json_get_field(page, "events"));
		until_ns = json_get_number(page, "horizon");
		json_decref(page);
		json_decref(query);
	}
	return count;
}

static void storm_displaces_neither_other_topics_nor_other_accounts(void **state)
{
	(void)state;
	struct timeline *t = timeline_new(1);
	struct buf file = { 0 };
	unsigned dropped = add(t, 1, "node_down", "", 0) + add(t, 2, "group_stalled", "loud", 0) +
			   add(t, 3, "leader_changed", "quiet", 0);
	for (int i = 1; i <= 10000; i++) dropped += add(t, 10 + i / 3, "leader_changed", "loud", i);
	assert_true(dropped > 0);
	assert_int_equal(count_before(t, 100, ""), 3);
	assert_int_equal(count_before(t, INT64_MAX, "quiet"), 2);
	assert_int_equal(count_before(t, INT64_MAX, ""), 10003 - dropped);
	timeline_encode(t, &file);
	assert_true(file.n <= TIMELINE_BYTES_MAX);
	buf_deinit(&file);
	timeline_free(t);
}

static void flapping_keeps_its_first_and_last_events_until_they_expire(void **state)
{
	(void)state;
	struct timeline *t = timeline_new(1);
	for (int i = 1; i <= 1000; i++) (void)add(t, i, i % 2 ? "flow_waiting" : "flow_resumed", "a", 0);
	assert_int_equal(count_before(t, 17, ""), 16);
	timeline_expire(t, (int64_t)TIMELINE_AGE_MAX_NS + 953);
	assert_int_equal(count_before(t, INT64_MAX, ""), 48);
	timeline_free(t);
}

static void damaged_file_yields_the_events_before_the_damage(void **state)
{
	(void)state;
	struct timeline *t = timeline_new(1);
	struct buf file = { 0 };
	for (int i = 1; i <= 3; i++) (void)add(t, i, "repair", "", i);
	assert_int_equal(add(t, 4, "unheard_of", "", 4), 1);
	timeline_encode(t, &file);
	timeline_free(t);
	for (size_t at = 0; at < file.n; at++) {
		t = timeline_new(2);
		file.p[at] ^= 1;
		timeline_decode(t, buf_slice(&file));
		file.p[at] ^= 1;
		assert_int_equal(count_before(t, INT64_MAX, ""), at / (file.n / 3));
		timeline_free(t);
	}
	buf_deinit(&file);
}

static void outage_seen_by_two_nodes_is_one_and_the_next_is_another(void **state)
{
	(void)state;
	static const json_int_t seen[] = { 10, 21, 30, 11, 20, 31 }, kept[] = { 30, 20, 10 };
	json_t *events = json_array();
	for (size_t i = 0; i < COUNT_OF(seen); i++)
		(void)json_array_append_new(events, event_at(seen[i], i % 3 == 1 ? "node_up" : "node_down", "", 0));
	json_t *merged = timeline_merge(events);
	assert_int_equal(json_array_size(merged), COUNT_OF(kept));
	for (size_t i = 0; i < COUNT_OF(kept); i++)
		assert_int_equal(json_get_number(json_array_get(merged, i), "ns"), kept[i]);
	json_decref(merged);
	json_decref(events);
}

static void reader_gets_each_event_once_in_pages(void **state)
{
	(void)state;
	struct timeline *t = timeline_new(1);
	json_t *events = json_array();
	uint64_t serial = 0;
	for (int i = 1; i <= 600; i++) (void)add(t, 1000 - i, "repair", "", i);
	assert_true(timeline_read_after(t, &serial, events));
	assert_false(timeline_read_after(t, &serial, events));
	(void)add(t, 1, "repair", "", 601);
	assert_false(timeline_read_after(t, &serial, events));
	assert_false(timeline_read_after(t, &serial, events));
	assert_int_equal(json_array_size(events), 601);
	json_decref(events);
	timeline_free(t);
}

static void partitions_are_joined_until_one_repeats_or_time_passes(void **state)
{
	(void)state;
	static const struct {
		int second, partition;
		const char *change;
	} seen[] = { { 50, 2, "a" }, { 49, 1, "b" }, { 48, 3, "a" }, { 47, 1, "a" }, { 46, 2, "a" }, { 30, 1, "a" },
		{ 29, 0, "a" } };
	static const size_t part_counts[] = { 3, 0, 0, 0, 0 };
	json_t *events = json_array();
	for (size_t i = 0; i < COUNT_OF(seen); i++)
		(void)json_array_append_new(
			events, json_pack("{s:I,s:i,s:s}", "ns", (json_int_t)SECONDS(seen[i].second), "partition",
					seen[i].partition, "change", seen[i].change));

	json_t *folded = timeline_fold(events), *first = json_array_get(folded, 0);
	assert_int_equal(json_array_size(folded), COUNT_OF(part_counts));
	for (size_t i = 0; i < COUNT_OF(part_counts); i++)
		assert_int_equal(json_array_size(json_get_field(json_array_get(folded, i), "parts")), part_counts[i]);
	assert_int_equal(json_get_number(first, "partition"), 1);
	assert_int_equal(json_get_number(first, "ns"), SECONDS(50));
	assert_int_equal(json_get_number(first, "first_ns"), SECONDS(47));
	json_decref(folded);
	json_decref(events);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(storm_displaces_neither_other_topics_nor_other_accounts),
		cmocka_unit_test(flapping_keeps_its_first_and_last_events_until_they_expire),
		cmocka_unit_test(damaged_file_yields_the_events_before_the_damage),
		cmocka_unit_test(reader_gets_each_event_once_in_pages),
		cmocka_unit_test(partitions_are_joined_until_one_repeats_or_time_passes),
		cmocka_unit_test(outage_seen_by_two_nodes_is_one_and_the_next_is_another) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
