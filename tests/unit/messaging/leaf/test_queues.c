/* SPDX-License-Identifier: Apache-2.0 */
/* The queue groups of a message arrive whole over several lines, or the rest is counted. */
#include "check.h"
#include "thebes/leaf_queues.h"

static struct buf names_new(size_t count, int length)
{
	struct buf list = { 0 };
	for (size_t i = 0; i < count; i++) buf_printf(&list, "%0*zu ", length, i);
	return list;
}

/* Passes one line through the encoder and the parser. `line` keeps the bytes of *op. */
static enum leaf_queues_verdict carry(
	struct leaf_queues *q, struct slice subject, struct slice names, struct buf *line, struct leaf_op *op)
{
	const struct leaf_msg m = { .subject = subject, .queues = names };
	struct leaf_parser parser = { .line_bytes_max = LEAF_LINE_BYTES_MAX };
	buf_clear(line);
	line->n = leaf_msg_encode(buf_reserve(line, leaf_line_bytes_max(&m)), &m);
	assert_int_equal(leaf_parse(&parser, buf_slice(line), op), WIRE_OP);
	return leaf_queues_receive(q, op);
}

static void each_name_arrives_in_order_or_is_counted(void **state)
{
	static const struct {
		size_t count;
		int length;
		bool has_further_lines;
		size_t lost_count;
	} cases[] = { { 1, 1, false, 0 }, { 1024, 4, false, 0 }, { 1025, 4, false, 1 }, { 1025, 4, true, 0 },
		{ 3, 65000, true, 0 }, { 3, 65000, false, 3 }, { 17408, 5, true, 0 }, { 17410, 5, true, 2 },
		{ 4200, 1023, true, 73 } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct buf list = names_new(cases[i].count, cases[i].length), line = { 0 };
		struct leaf_queues_split split = leaf_queues_split(buf_slice(&list), cases[i].has_further_lines);
		struct leaf_queues q = { 0 };
		struct leaf_op op;
		assert_int_equal(split.lost_count, cases[i].lost_count);
		while (split.further.n)
			assert_int_equal(
				carry(&q, LEAF_QUEUES_SUBJECT, leaf_queues_next_line(&split.further), &line, &op),
				LEAF_QUEUES_KEPT);
		assert_int_equal(carry(&q, SLICE("jobs"), split.own, &line, &op), LEAF_QUEUES_MESSAGE);
		struct slice sent = buf_slice(&list);
		for (size_t k = 0; k < cases[i].count - cases[i].lost_count; k++)
			assert_true(slice_eq(leaf_word_next(&op.queues), leaf_word_next(&sent)));
		assert_int_equal(leaf_word_next(&op.queues).n, 0);
		assert_int_equal(carry(&q, SLICE("next"), SLICE_NULL, &line, &op), LEAF_QUEUES_MESSAGE);
		assert_true(op.queues.n == 0 && !q.names.p);
		buf_deinit(&list);
		buf_deinit(&line);
	}
}

static void a_sender_beyond_the_limit_is_refused(void **state)
{
	struct buf list = names_new(LEAF_QUEUES_MAX, 4), line = { 0 };
	struct leaf_queues q = { 0 };
	struct leaf_op op;
	(void)state;
	for (size_t i = 0; i < LEAF_QUEUES_FURTHER_MAX / LEAF_QUEUES_MAX; i++)
		assert_int_equal(carry(&q, LEAF_QUEUES_SUBJECT, buf_slice(&list), &line, &op), LEAF_QUEUES_KEPT);
	assert_int_equal(carry(&q, LEAF_QUEUES_SUBJECT, SLICE("more "), &line, &op), LEAF_QUEUES_EXCESS);
	buf_deinit(&q.names);
	buf_deinit(&list);
	buf_deinit(&line);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_name_arrives_in_order_or_is_counted),
		cmocka_unit_test(a_sender_beyond_the_limit_is_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
