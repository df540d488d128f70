/* SPDX-License-Identifier: Apache-2.0 */
/* A node has read its clock at some moment between the question and the last answer. So its offset is known as a range,
 * and a slow node or network is never taken for a wrong clock. The node with the median offset is the reference. */
#include "doctor_clocks.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/base/values.h"
#include "thebes/js_reply.h"

enum { DIFFERENCE_WARNING_MS = 1000, DIFFERENCE_CRITICAL_MS = 60 * 1000 };

struct node_clock {
	json_t *node;            /* borrowed */
	int64_t low_ms, high_ms; /* its offset from the clock of the node that asks */
};

static int by_offset(const void *a, const void *b)
{
	const struct node_clock *x = a, *y = b;
	const int64_t apart = x->low_ms + x->high_ms - y->low_ms - y->high_ms;
	return apart < 0 ? -1 : apart > 0;
}

static void clock_add_finding(const struct node_clock *c, const struct node_clock *reference, int64_t offset_ms)
{
	const char *name = json_get_text(c->node, "node"), *other = json_get_text(reference->node, "node");
	const uint64_t apart_ms = (uint64_t)llabs(offset_ms);
	struct buf apart = { 0 };
	value_print_duration(&apart, SECONDS((apart_ms + 500) / 1000));
	(void)json_array_append_new(json_get_field(c->node, "data.findings"),
		json_pack("{s:o,s:s,s:s,s:s,s:o,s:s,s:{s:I,s:s}}", "id", json_sprintf("clock_differs/%s", name),
			"check", "clock_differs", "severity",
			apart_ms >= DIFFERENCE_CRITICAL_MS ? "critical" : "warning", "node", name, "summary",
			json_sprintf("the clock of node %s is %s %s that of %s", name, buf_str(&apart),
				offset_ms > 0 ? "ahead of" : "behind", other),
			"remedy",
			"synchronise the clocks of all nodes, for instance with NTP. A leader whose clock is ahead "
			"removes "
			"messages and fires schedules too early",
			"details", "offset_ms", (json_int_t)offset_ms, "reference", other));
	buf_deinit(&apart);
}

void doctor_compare_clocks(json_t *nodes, const char *self, int64_t now_ns, uint64_t took_ns)
{
	struct node_clock *clocks = mem_alloc((json_array_size(nodes) + 1) * sizeof *clocks);
	size_t count = 0;
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		const int64_t time_ns = json_get_time_ns(node, "data.now");
		const int64_t low_ms = time_ns / (int64_t)NS_PER_MS - now_ns / (int64_t)NS_PER_MS;
		if (json_field_is(node, "node", self))
			clocks[count++] = (struct node_clock) { node, 0, 0 };
		else if (time_ns)
			clocks[count++] = (struct node_clock) { node, low_ms, low_ms + (int64_t)(took_ns / NS_PER_MS) };
	}
	qsort(clocks, count, sizeof *clocks, by_offset);
	for (size_t i = 0; i < count; i++) {
		const struct node_clock *c = &clocks[i], *reference = &clocks[(count - 1) / 2];
		if (c->low_ms - reference->high_ms > DIFFERENCE_WARNING_MS)
			clock_add_finding(c, reference, c->low_ms - reference->high_ms);
		else if (reference->low_ms - c->high_ms > DIFFERENCE_WARNING_MS)
			clock_add_finding(c, reference, c->high_ms - reference->low_ms);
	}
	mem_free(clocks);
}
