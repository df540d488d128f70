/* SPDX-License-Identifier: Apache-2.0 */
/* A trace has to tell a missed message from a finished one after both have left the stream, and a consumer may miss
 * any number. So it keeps a few ranges of sequences, and the oldest ones lose their precision.
 *
 * Encoding: u64 count | u64 acknowledged count | u64 is an upper bound | (u64 first | u64 last | u64 is exact) … */
#include "state/missed.h"

#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"

#define MISSED_COUNT_KEY "thebes_missed"
#define MISSED_DETAILS_KEY "thebes_missed_details" /* the encoding, in base64 */
enum { MISSED_ROW_BYTES = 24 };                    /* of the head, and of each range */

/* ---- ranges ---- */

static void missed_join_ranges(struct missed_range *ranges, uint32_t *count, uint32_t at)
{
	struct missed_range *low = &ranges[at];
	const struct missed_range high = ranges[at + 1];
	ASSERT(at + 1 < *count && low->first <= high.first);
	low->is_exact = low->is_exact && high.is_exact && high.first - 1 <= low->last;
	low->last = u64_max(low->last, high.last);
	--*count;
	memmove(low + 1, low + 2, (*count - at - 1) * sizeof *low);
}

static bool missed_ranges_belong_together(const struct missed_range *low, const struct missed_range *high)
{
	return high->first <= low->last || (high->first - 1 == low->last && low->is_exact == high->is_exact);
}

void missed_add_range(struct consumer_missed *m, struct missed_range range)
{
	struct missed_range all[MISSED_RANGES_MAX + 1];
	uint32_t count = m->range_count, at = count;
	ASSERT(0 < range.first && range.first <= range.last && count <= MISSED_RANGES_MAX);
	memcpy(all, m->ranges, sizeof m->ranges);
	for (count++; at > 0 && all[at - 1].first > range.first; at--) all[at] = all[at - 1];
	all[at] = range;

	for (at = count - 1; at > 0; at--)
		while (at < count && missed_ranges_belong_together(&all[at - 1], &all[at]))
			missed_join_ranges(all, &count, at - 1);
	if (count > MISSED_RANGES_MAX) missed_join_ranges(all, &count, 0);

	memcpy(m->ranges, all, count * sizeof *all);
	m->range_count = count;
}

const struct missed_range *missed_find_range(const struct consumer_missed *m, uint64_t seq)
{
	for (uint32_t i = 0; i < m->range_count; i++)
		if (m->ranges[i].first <= seq && seq <= m->ranges[i].last) return &m->ranges[i];
	return NULL;
}

/* ---- encodings ---- */

static void missed_append_row(struct buf *b, uint64_t first, uint64_t second, bool flag)
{
	buf_append_le64(b, first);
	buf_append_le64(b, second);
	buf_append_le64(b, flag);
}

void missed_encode(const struct consumer_missed *m, struct buf *b)
{
	missed_append_row(b, m->count, m->acknowledged_count, m->is_upper_bound);
	for (uint32_t i = 0; i < m->range_count; i++)
		missed_append_row(b, m->ranges[i].first, m->ranges[i].last, m->ranges[i].is_exact);
}

bool missed_decode(struct consumer_missed *m, struct slice in)
{
	if (in.n == 0 || in.n % MISSED_ROW_BYTES || in.n / MISSED_ROW_BYTES > 1 + MISSED_RANGES_MAX) return false;
	struct consumer_missed read = { .count = le64_get(in.p),
		.acknowledged_count = le64_get(in.p + 8),
		.is_upper_bound = le64_get(in.p + 16) != 0 };
	if (read.acknowledged_count > read.count) return false;

	for (uint64_t previous = 0; (in = slice_from(in, MISSED_ROW_BYTES)).n;) {
		const struct missed_range range = { le64_get(in.p), le64_get(in.p + 8), le64_get(in.p + 16) != 0 };
		if (range.first <= previous || range.last < range.first) return false;
		read.ranges[read.range_count++] = range;
		previous = range.last;
	}
	*m = read;
	return true;
}

void missed_put_json(struct buf *b, const struct consumer_missed *m)
{
	struct buf bytes = { 0 }, text = { 0 };
	json_put_u64(b, MISSED_COUNT_KEY, m->count);
	if (!missed_has_details(m)) return;

	missed_encode(m, &bytes);
	base64_encode(&text, buf_slice(&bytes));
	json_put_text(b, MISSED_DETAILS_KEY, buf_slice(&text));
	buf_deinit(&bytes);
	buf_deinit(&text);
}

void missed_parse_json(struct consumer_missed *m, json_t *object)
{
	struct buf bytes = { 0 };
	const bool has_details = base64_decode(&bytes, json_slice(js_json_get(object, MISSED_DETAILS_KEY))) &&
				 missed_decode(m, buf_slice(&bytes));
	if (!has_details) *m = (struct consumer_missed) { .count = json_get_count(object, MISSED_COUNT_KEY) };
	buf_deinit(&bytes);
}
