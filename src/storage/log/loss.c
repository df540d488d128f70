/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/loss.h"

enum { SHORT_RANGES_MAX = 5 };

void group_loss_add(struct group_loss *loss, uint64_t first, uint64_t last)
{
	unsigned n = loss->range_count;
	ASSERT(first <= last);
	loss->count += last - first + 1;
	if (n && (loss->ranges[n - 1].last + 1 == first || n == GROUP_LOSS_RANGES_MAX))
		loss->ranges[n - 1].last = last;
	else
		loss->ranges[loss->range_count++] = (struct group_seqs) { first, last };
}

static void loss_ranges_print(struct buf *b, const struct group_seqs *ranges, unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		buf_printf(b, "%s%llu", i ? ", " : "", (unsigned long long)ranges[i].first);
		if (ranges[i].last > ranges[i].first) buf_printf(b, " to %llu", (unsigned long long)ranges[i].last);
	}
}

void group_loss_print(struct buf *b, const struct group_loss *loss)
{
	loss_ranges_print(b, loss->ranges, loss->range_count);
}

void group_loss_print_short(struct buf *b, const struct group_loss *loss)
{
	const char *plural = loss->count == 1 ? "" : "s";
	buf_printf(b, "%llu message%s (sequence%s ", (unsigned long long)loss->count, plural, plural);
	loss_ranges_print(b, loss->ranges, (unsigned)u64_min(loss->range_count, SHORT_RANGES_MAX));
	if (loss->range_count > SHORT_RANGES_MAX)
		buf_printf(b, ", and more up to %llu", (unsigned long long)loss->ranges[loss->range_count - 1].last);
	buf_append_byte(b, ')');
}
