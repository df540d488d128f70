/* SPDX-License-Identifier: Apache-2.0 */
/* The manifest takes only records that fit, notes secure deletes, survives a capture, and outlasts an accepted loss. */
#include "check.h"

#include "machine.h"

static struct record msg_of(uint64_t seq)
{
	return (struct record) { .kind = RECORD_MSG,
		.seq = seq,
		.time_ns = 1,
		.subject = seq % 3 ? SLICE("a") : SLICE("b"),
		.payload = slice_of("0123456", seq % 7) };
}

static void apply(struct machine *m, struct record r)
{
	assert_int_equal(machine_apply(m, 1, &r, &(struct machine_event) { 0 }), OK);
}

static void change(struct machine *m, enum tier_op op, uint64_t first, uint64_t last, uint32_t erase_count)
{
	struct buf payload = { 0 };
	const struct tier_object o = { .first = first, .last = last, .bytes = 10, .erased_at = erase_count };
	manifest_record_encode(&payload, op, &o, op == TIER_BEGIN ? SLICE("lake/") : SLICE_NULL);
	apply(m, (struct record) { .kind = RECORD_TIER, .payload = buf_slice(&payload) });
	buf_deinit(&payload);
}

static void drop(struct machine *m, uint64_t seq, uint8_t flags)
{
	struct buf payload = { 0 };
	const struct record r = msg_of(seq);
	drop_begin(&payload, 0);
	drop_add(&payload, seq, machine_msg_bytes(m, &r), r.subject);
	apply(m, (struct record) { .kind = RECORD_DROP, .flags = flags, .payload = buf_slice(&payload) });
	buf_deinit(&payload);
}

static void fill(struct machine *m, uint64_t count)
{
	struct stream_config c;
	assert_true(stream_config_parse(&c, SLICE("{\"name\":\"S\"}"), &(struct js_error) { 0 }));
	machine_init(m, &c, 1);
	stream_config_deinit(&c);
	for (uint64_t seq = 1; seq <= count; seq++) apply(m, msg_of(seq));
	change(m, TIER_BEGIN, 0, 0, 0);
}

static void gaps_overlaps_and_early_releases_have_no_effect(void **state)
{
	struct machine m;
	(void)state;
	fill(&m, 30);
	change(&m, TIER_ADD, 1, 10, 0);
	change(&m, TIER_ADD, 12, 20, 0);
	change(&m, TIER_ADD, 10, 20, 0);
	change(&m, TIER_ADD, 11, 31, 0);
	change(&m, TIER_REPLACE, 1, 11, 0);
	change(&m, TIER_RELEASE, 1, 20, 0);
	assert_true(m.manifest.count == 1 && m.manifest.objects[0].last == 10 && m.manifest.released_to == 10);
	change(&m, TIER_RELEASE, 1, 5, 0);
	assert_int_equal(m.manifest.released_to, 10);
	machine_deinit(&m);
}

static void object_stays_while_it_has_a_message(void **state)
{
	struct machine m;
	(void)state;
	fill(&m, 6);
	for (uint64_t first = 1; first < 6; first += 2) change(&m, TIER_ADD, first, first + 1, 0);
	for (uint64_t seq = 2; seq <= 5; seq++) drop(&m, seq, 0);
	change(&m, TIER_REMOVE, 1, 6, 0);
	assert_int_equal(m.manifest.count, 3);
	change(&m, TIER_REMOVE, 3, 6, 0);
	assert_true(m.manifest.count == 2 && m.manifest.objects[1].first == 5 && m.manifest.object_bytes == 20);
	machine_deinit(&m);
}

static void secure_delete_during_an_upload_marks_the_object(void **state)
{
	struct machine m;
	(void)state;
	fill(&m, 20);
	drop(&m, 3, MACHINE_DROP_ERASES);
	change(&m, TIER_ADD, 1, 10, 0);
	change(&m, TIER_ADD, 11, 20, 1);
	assert_true(m.manifest.objects[0].erased_at && !m.manifest.objects[1].erased_at);
	drop(&m, 4, MACHINE_DROP_ERASES);
	change(&m, TIER_REPLACE, 1, 10, 1);
	assert_true(m.manifest.objects[0].erased_at);
	drop(&m, 15, MACHINE_DROP_ERASES);
	change(&m, TIER_REPLACE, 1, 10, 2);
	assert_true(!m.manifest.objects[0].erased_at && m.manifest.objects[1].erased_at);
	machine_deinit(&m);
}

static void capture_shows_the_manifest_of_its_begin(void **state)
{
	struct machine m;
	struct manifest back = { 0 };
	struct state_batch batch = { 0 };
	struct slice key, value;
	uint64_t work = UINT64_MAX;
	bool put;
	(void)state;
	fill(&m, 30);
	change(&m, TIER_ADD, 1, 10, 0);
	change(&m, TIER_RELEASE, 1, 10, 0);
	machine_capture(&m, &batch, false);
	drop(&m, 3, MACHINE_DROP_ERASES);
	change(&m, TIER_ADD, 11, 20, 0);
	assert_true(machine_capture_more(&m, &batch, &work));
	for (struct slice in = buf_slice(&batch.ops); state_batch_next(&in, &put, &key, &value) == OK;) {
		if (key.p[0] == 'm') assert_int_equal(manifest_restore_head(&back, value), OK);
		if (key.p[0] == 'n') assert_int_equal(manifest_restore_object(&back, key.p[8], value), OK);
	}
	assert_true(back.count == 1 && back.released_to == 10 && back.uploaded_to == 10 && !back.objects[0].erased_at);
	assert_string_equal(buf_str(&back.folder), "lake/");
	manifest_deinit(&back);
	state_batch_deinit(&batch);
	machine_deinit(&m);
}

static void object_is_named_from_its_announcement_until_it_is_forgotten(void **state)
{
	struct machine m;
	(void)state;
	fill(&m, 4);
	m.manifest.tracked_term = 1;
	change(&m, TIER_ANNOUNCE, 1, 1, 0);
	change(&m, TIER_ABANDON, 1, 1, 0);
	assert_true(m.manifest.retired.count == 1 && tier_object_is_abandoned(&m.manifest.retired.items[0]));
	change(&m, TIER_ANNOUNCE, 1, 3, 0); /* its outcome is lost with damaged records */
	change(&m, TIER_ANNOUNCE, 1, 2, 0);
	change(&m, TIER_ADD, 1, 2, 0);
	assert_true(m.manifest.retired.count == 1 && m.manifest.announced.first == 0);
	drop(&m, 1, 0);
	drop(&m, 2, 0);
	change(&m, TIER_REMOVE, 1, 2, 0);
	change(&m, TIER_FORGET, 1, 1, 0);
	assert_true(m.manifest.retired.count == 1 && m.manifest.retired.items[0].last == 2);
	machine_deinit(&m);
}

/* Returns the number of lost messages. Afterwards every message that is left must be removable. */
static uint64_t rebuild_without(uint64_t unreadable)
{
	struct machine m;
	struct machine_rebuild v;
	fill(&m, 4000);
	drop(&m, 7, 0);
	change(&m, TIER_ADD, 1, 2500, 0);
	change(&m, TIER_RELEASE, 1, 2500, 0);
	machine_rebuild_init(&v, 1);
	machine_rebuild_released(&m, &v);
	for (uint64_t seq = 2400; seq <= 4000; seq++) {
		const struct record r = msg_of(seq);
		if (seq != unreadable) machine_rebuild_msg(&m, &v, &r);
	}
	uint64_t lost = machine_rebuilt(&m, &v);
	machine_rebuild_deinit(&v);
	assert_int_equal(m.seqs.live, 3999 - lost);
	assert_true(seq_index_is_live(&m.seqs, 2047) && seq_index_is_live(&m.seqs, 2501));
	assert_false(seq_index_is_live(&m.seqs, 7) || seq_index_is_live(&m.seqs, unreadable));
	for (uint64_t seq = 1; seq <= 4000; seq++) drop(&m, seq, 0);
	assert_true(m.seqs.live == 0 && m.seqs.bytes == 0 && m.subjects.table.count == 0);
	machine_deinit(&m);
	return lost;
}

static void accepted_loss_keeps_the_messages_in_the_tier(void **state)
{
	(void)state;
	assert_int_equal(rebuild_without(0), 0);
	assert_int_equal(rebuild_without(3500), 1);
	assert_int_equal(rebuild_without(2600), 1 + 2500 - 2047); /* the block in which the tier ends */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(gaps_overlaps_and_early_releases_have_no_effect),
		cmocka_unit_test(object_stays_while_it_has_a_message),
		cmocka_unit_test(secure_delete_during_an_upload_marks_the_object),
		cmocka_unit_test(capture_shows_the_manifest_of_its_begin),
		cmocka_unit_test(object_is_named_from_its_announcement_until_it_is_forgotten),
		cmocka_unit_test(accepted_loss_keeps_the_messages_in_the_tier),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
