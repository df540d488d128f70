/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/leaf_queues.h"

/* Removes as many names from the list as the limits allow, and returns them. */
static struct slice names_take(struct slice *list, size_t count_max, size_t bytes_max)
{
	size_t end = 0;
	for (size_t at = 0, count = 0; at < size_min(list->n, bytes_max) && count < count_max; at++) {
		if (list->p[at] != ' ') continue;
		end = at + 1;
		count++;
	}
	if (end == 0) return SLICE_NULL;
	const struct slice taken = slice_first(*list, end);
	*list = slice_from(*list, end);
	return taken;
}

static size_t names_count(struct slice list)
{
	size_t count = 0;
	while (leaf_word_next(&list).n) count++;
	return count;
}

struct leaf_queues_split leaf_queues_split(struct slice list, bool has_further_lines)
{
	if (list.n <= LEAF_QUEUES_MAX) return (struct leaf_queues_split) { .own = list };
	struct leaf_queues_split split = { .own = names_take(&list, LEAF_QUEUES_MAX, LEAF_QUEUES_LINE_BYTES_MAX) };
	if (has_further_lines)
		split.further = names_take(&list, LEAF_QUEUES_FURTHER_MAX, LEAF_QUEUES_FURTHER_BYTES_MAX);
	split.lost_count = names_count(list);
	return split;
}

/* A name that is too long to share a line has fitted into the line that announced it. */
struct slice leaf_queues_next_line(struct slice *further)
{
	const struct slice names = names_take(further, LEAF_QUEUES_MAX, LEAF_QUEUES_LINE_BYTES_MAX);
	return names.n ? names : names_take(further, 1, SIZE_MAX);
}

enum leaf_queues_verdict leaf_queues_receive(struct leaf_queues *q, struct leaf_op *op)
{
	if (q->count == 0) buf_deinit(&q->names);
	if (slice_eq(op->subject, LEAF_QUEUES_SUBJECT)) {
		if (op->queues.n == 0) return LEAF_QUEUES_KEPT;
		q->count += names_count(op->queues);
		if (q->count > LEAF_QUEUES_FURTHER_MAX || q->names.n + op->queues.n >= LEAF_QUEUES_FURTHER_BYTES_MAX)
			return LEAF_QUEUES_EXCESS;
		buf_append_byte(&q->names, ' ');
		buf_append_slice(&q->names, op->queues);
		return LEAF_QUEUES_KEPT;
	}
	if (q->count == 0) return LEAF_QUEUES_MESSAGE;
	struct buf all = { 0 }; /* a gateway's restrictions stay the first word */
	if (op->queues.n) buf_append_slice(&all, op->queues);
	buf_append_slice(&all, buf_slice(&q->names));
	buf_deinit(&q->names);
	*q = (struct leaf_queues) { .names = all };
	op->queues = buf_slice(&all);
	return LEAF_QUEUES_MESSAGE;
}
