/* SPDX-License-Identifier: Apache-2.0 */
/* The content of the state store after captures: pending messages are in chunks, and chunks without content are
 * deleted. An array replaces the store and receives the changes of each capture. */
#include "check.h"

#include "delivery/acks.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"
#include "sim/sim.h"
#include "thebes/consumer_trash.h"

enum { KEYS_MAX = 64 };

struct bed {
	struct sim *s;
	struct diag diag;
	struct consumers set;
	struct {
		struct buf key, value;
	} kept[KEYS_MAX];
	size_t count;
};

static struct slice no_key(const void *item) { return ((const struct consumer *)item)->name; }

static void consumers_begin(struct bed *b, struct sim_node *n)
{
	b->set = (struct consumers) { .io = sim_node_io(n), .diag = &b->diag, .id_next = 1 };
	map_init(&b->set.by_name, 1, no_key);
	list_init(&b->set.by_id);
	list_init(&b->set.dirty);
	list_init(&b->set.creates);
	interest_init(&b->set, 1);
}

static void consumers_end(struct bed *b)
{
	while (!list_is_empty(&b->set.by_id))
		consumer_free(CONTAINER_OF(b->set.by_id.next, struct consumer, link_by_id));
	map_deinit(&b->set.by_name);
	interest_deinit(&b->set);
	array_deinit(&b->set.deleted);
}

static void change(struct bed *b, bool put, struct slice key, struct slice value)
{
	size_t i = 0;
	while (i < b->count && !slice_eq(buf_slice(&b->kept[i].key), key)) i++;
	if (i == b->count && !put) return;
	if (i == b->count) {
		assert_true(b->count < KEYS_MAX);
		b->kept[b->count].key = b->kept[b->count].value = (struct buf) { 0 };
		buf_append_slice(&b->kept[b->count++].key, key);
	}
	buf_clear(&b->kept[i].value);
	if (put) {
		buf_append_slice(&b->kept[i].value, value);
		return;
	}
	buf_deinit(&b->kept[i].key);
	buf_deinit(&b->kept[i].value);
	b->kept[i] = b->kept[--b->count];
}

/* `is_stored`: the changes reach the store; else the checkpoint failed. */
static void capture(struct bed *b, bool is_stored)
{
	struct state_batch batch = { 0 };
	struct slice key, value;
	bool put;
	consumer_stream_ops.capture(&b->set, &batch, false);
	struct slice in = buf_slice(&batch.ops);
	while (is_stored && in.n) {
		assert_int_equal(state_batch_next(&in, &put, &key, &value), OK);
		change(b, put, key, value);
	}
	if (is_stored) consumer_stream_ops.checkpointed(&b->set);
	state_batch_deinit(&batch);
}

/* In order of keys, as the store returns them. */
static void restore(struct bed *b)
{
	bool is_given[KEYS_MAX] = { 0 };
	for (size_t n = 0; n < b->count; n++) {
		size_t low = KEYS_MAX;
		for (size_t i = 0; i < b->count; i++)
			if (!is_given[i] && (low == KEYS_MAX || slice_cmp(buf_slice(&b->kept[i].key),
									buf_slice(&b->kept[low].key)) < 0))
				low = i;
		is_given[low] = true;
		consumer_stream_ops.restored(&b->set, buf_slice(&b->kept[low].key), buf_slice(&b->kept[low].value));
	}
}

static struct consumer *make(struct bed *b)
{
	struct consumer_config config;
	assert_true(consumer_config_parse_stored(&config, SLICE("{\"name\":\"C\",\"ack_policy\":\"explicit\"}")));
	struct consumer *c = consumer_make(&b->set, 1);
	consumer_set_config(c, &config);
	c->capture.dirty = true;
	return c;
}

static void pend(struct consumer *c, uint64_t from, uint64_t to)
{
	for (uint64_t seq = from; seq <= to; seq++) pending_add(c, seq, seq, 1, 0)->logged = true;
	c->capture.dirty = true;
}

static void settle_all(struct consumer *c)
{
	while (!list_is_empty(&c->pending.by_seq))
		pending_free(CONTAINER_OF(c->pending.by_seq.next, struct pending, link_by_seq));
	c->capture.dirty = true;
}

static void bed_begin(struct bed *b, struct sim_node **n)
{
	*b = (struct bed) { .s = sim_new(1) };
	*n = sim_node_new(b->s);
	sim_node_boot(*n, NULL, NULL);
	diag_init(&b->diag, DIAG_ERROR, NULL, NULL);
	consumers_begin(b, *n);
}

static void bed_end(struct bed *b)
{
	consumers_end(b);
	while (b->count) change(b, false, buf_slice(&b->kept[0].key), SLICE_NULL);
	diag_deinit(&b->diag);
	sim_free(b->s);
}

static void restored_again(struct bed *b, struct sim_node *n, size_t pendings)
{
	consumers_end(b);
	consumers_begin(b, n);
	restore(b);
	struct consumer *c = consumer_by_id(&b->set, 1);
	assert_non_null(c);
	assert_int_equal(c->pending.map.count, pendings);
}

static void unused_chunks_are_deleted(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	struct consumer *c = make(&b);
	pend(c, 1, 4000);
	capture(&b, true);
	assert_true(b.count > 3);
	settle_all(c);
	capture(&b, false); /* the next capture repeats the changes */
	capture(&b, true);
	assert_int_equal(b.count, 1);
	restored_again(&b, n, 0);
	bed_end(&b);
}

static void restored_chunks_are_deleted_later(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	pend(make(&b), 1, 4000);
	capture(&b, true);
	restored_again(&b, n, 4000);
	struct consumer *c = consumer_by_id(&b.set, 1);
	settle_all(c);
	pend(c, 4001, 4600);
	capture(&b, true);
	restored_again(&b, n, 600);
	bed_end(&b);
}

/* A million subjects do not fit into one value. Unlogged deliveries count too. */
static void last_per_subject_is_stored(void **state)
{
	enum { SUBJECTS = 1000 * 1000, SPARSE = 3000 * 1000 };
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	struct consumer *c = make(&b);
	for (uint64_t seq = 1; seq <= SUBJECTS; seq++) seq_set_add(&c->applied.last_per_subject, seq);
	for (uint64_t seq = SUBJECTS + 1; seq <= SUBJECTS + SPARSE; seq += 17)
		seq_set_add(&c->applied.last_per_subject, seq);
	uint64_t count = c->applied.last_per_subject.count;
	c->leader.sent_sseq = 1000; /* delivered_sseq: none */
	capture(&b, true);
	assert_true(b.count > 2);
	restored_again(&b, n, 0);
	c = consumer_by_id(&b.set, 1);
	assert_int_equal(c->applied.last_per_subject.count, count);
	assert_int_equal(seq_set_next(&c->applied.last_per_subject, c->leader.sent_sseq + 1), 1);
	assert_int_equal(seq_set_next(&c->applied.last_per_subject, SUBJECTS + 2), SUBJECTS + 18);
	seq_set_trim(&c->applied.last_per_subject, SUBJECTS + SPARSE);
	c->capture.dirty = true;
	capture(&b, true);
	assert_int_equal(b.count, 2);
	restored_again(&b, n, 0);
	bed_end(&b);
}

static void interest_version_is_stored(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	b.set.interest_version = 3;
	b.set.interest_swept = 2;
	b.set.interest_dirty = true;
	uint64_t hash = consumer_stream_ops.hash(&b.set);
	capture(&b, false);
	capture(&b, true);
	assert_int_equal(b.count, 1);
	consumers_end(&b);
	consumers_begin(&b, n);
	restore(&b);
	assert_int_equal(b.set.interest_version, 3);
	assert_int_equal(b.set.interest_swept, 2);
	assert_int_equal(consumer_stream_ops.hash(&b.set), hash);
	bed_end(&b);
}

/* Applies a record in which a leader names the first message with this number of deliveries. */
static void apply_delivery(struct bed *b, uint32_t count)
{
	struct bed leader;
	struct sim_node *n;
	struct buf record = { 0 };
	bed_begin(&leader, &n);
	struct consumer *c = make(&leader);
	c->leader.sent_cseq = c->leader.sent_sseq = 1;
	c->pending.redelivered_count = count > 1;
	list_push_back(&c->log.unlogged, &pending_add(c, 1, 1, count, 0)->link_by_log);
	record_state(&record, &(struct buf) { 0 }, c);
	bed_end(&leader);
	consumers_apply(&b->set, 1, 0, buf_slice(&record));
	buf_deinit(&record);
}

/* A former leader has counted deliveries that its successor does not know. */
static void lower_delivery_count_is_no_redelivery(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	struct consumer *c = make(&b);
	pend(c, 1, 1);
	apply_delivery(&b, 2);
	assert_int_equal(c->pending.redelivered_count, 1);
	apply_delivery(&b, 1);
	assert_int_equal(c->pending.redelivered_count, 0);
	bed_end(&b);
}

/* In an ordered group, the successor may know the message only as a held one. */
static void unlogged_last_delivery_becomes_due_again(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	struct consumer *c = make(&b);
	c->config.max_deliver = 1;
	pend(c, 1, 1);
	consumer_reschedule(c);
	assert_int_equal(c->leader.deadlines.count, 1);
	consumer_lead(c, false);
	apply_delivery(&b, 0);
	consumer_reschedule(c);
	assert_int_equal(c->leader.due[0].count, 1);
	settle_all(c);
	assert_int_equal(c->leader.due[0].count, 0);
	bed_end(&b);
}

/* Every third delay is long, so the rows of the chunks differ in number. */
static void long_delays_are_stored(void **state)
{
	enum { PENDINGS = 1200 };
	const int64_t long_ns = (int64_t)SECONDS((uint64_t)90 * 86400), short_ns = (int64_t)SECONDS(5);
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	struct consumer *c = make(&b);
	pend(c, 1, PENDINGS);
	for (uint64_t seq = 1; seq <= PENDINGS; seq++) pending_find(c, seq)->due_ns = seq % 3 == 2 ? long_ns : short_ns;

	capture(&b, true);
	restored_again(&b, n, PENDINGS);
	for (uint64_t seq = 1; seq <= PENDINGS; seq++)
		assert_int_equal(
			pending_find(consumer_by_id(&b.set, 1), seq)->due_ns, seq % 3 == 2 ? long_ns : short_ns);
	bed_end(&b);
}

static size_t trash_count(const struct consumer_trash *t)
{
	size_t count = 0;
	LIST_EACH (node, &t->pendings) count++;
	return count;
}

static void purge_and_deletion_free_their_messages_in_later_turns(void **state)
{
	enum { PENDINGS = 30000 };
	struct bed b;
	struct sim_node *n;
	struct consumer_trash trash;
	(void)state;
	bed_begin(&b, &n);
	consumer_trash_init(&trash, b.set.io);
	consumers_set_trash(&b.set, &trash);
	struct consumer *c = make(&b);
	pend(c, 1, PENDINGS);
	consumer_reschedule(c);
	assert_in_range(consumer_stream_ops.purge_bound(&b.set, PENDINGS), 1000, PENDINGS / 3);
	assert_int_equal(consumer_stream_ops.purge_bound(&b.set, PENDINGS + 1), PENDINGS + 1);

	consumer_stream_ops.purged(&b.set, PENDINGS + 1);
	assert_int_equal(c->pending.map.count + c->leader.due[0].count, 0);
	assert_int_equal(c->applied.floor_sseq, PENDINGS);
	pend(c, PENDINGS + 1, PENDINGS + 100);
	assert_int_equal(trash_count(&trash), PENDINGS - 100); /* each new message frees an old one */
	consumer_free(c);
	assert_int_equal(trash_count(&trash), PENDINGS);
	sim_run_for(b.s, MILLIS(1));
	assert_in_range(trash_count(&trash), 1, PENDINGS - 1);
	sim_run_for(b.s, SECONDS(1));
	assert_int_equal(trash_count(&trash), 0);
	consumer_trash_deinit(&trash);
	bed_end(&b);
}

/* The keys of an ordered consumer leave with their messages, and are freed with the last one. */
static void purged_messages_hold_no_key(void **state)
{
	struct bed b;
	struct sim_node *n;
	struct consumer_trash trash;
	struct consumer_config config;
	(void)state;
	bed_begin(&b, &n);
	consumer_trash_init(&trash, b.set.io);
	consumers_set_trash(&b.set, &trash);
	struct consumer *c = make(&b);
	assert_true(consumer_config_parse_stored(&config, SLICE("{\"name\":\"C\",\"ack_policy\":\"explicit\","
								"\"metadata\":{\"thebes.ordered_by\":\"subject\"}}")));
	consumer_set_config(c, &config);
	order_lead(c, true);
	for (uint64_t first = 1; first < 20; first += 10) {
		pend(c, first, first + 9); /* the key of the last one stays unread */
		for (uint64_t seq = first; seq < first + 9; seq++)
			order_place(pending_find(c, seq),
				&(struct stream_msg) { .seq = seq, .subject = slice_of_str(seq % 2 ? "a" : "b") });
		assert_int_equal(order_held_count(c), 7);
		consumer_stream_ops.purged(&b.set, first + 10);
		assert_int_equal(order_held_count(c), 0);
		assert_null(order_first_unread(c));
	}
	consumer_free(c);
	consumer_trash_deinit(&trash);
	bed_end(&b);
}

static void ids_begin_again_behind_those_in_use(void **state)
{
	struct bed b;
	struct sim_node *n;
	(void)state;
	bed_begin(&b, &n);
	assert_int_equal(make(&b)->id, 1);
	b.set.id_next = UINT32_MAX;
	assert_int_equal(consumers_new_id(&b.set), UINT32_MAX);
	assert_int_equal(consumers_new_id(&b.set), 2);
	bed_end(&b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(unused_chunks_are_deleted),
		cmocka_unit_test(restored_chunks_are_deleted_later),
		cmocka_unit_test(last_per_subject_is_stored),
		cmocka_unit_test(interest_version_is_stored),
		cmocka_unit_test(lower_delivery_count_is_no_redelivery),
		cmocka_unit_test(unlogged_last_delivery_becomes_due_again),
		cmocka_unit_test(long_delays_are_stored),
		cmocka_unit_test(purge_and_deletion_free_their_messages_in_later_turns),
		cmocka_unit_test(purged_messages_hold_no_key),
		cmocka_unit_test(ids_begin_again_behind_those_in_use),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
