/* SPDX-License-Identifier: Apache-2.0 */
/* kept_segments — a replica that is behind has most of the entries of a snapshot already. An install keeps its sealed
 * segments up to one index, and receives only the entries behind it.
 *
 * Only that index is fixed while the install runs. Compaction and secure deletes continue in the old generation, and the
 * segments are listed when INSTALL is written. What these have removed is dead in the installed state too. */
#include "kept_segments.h"

#include "log_internal.h"

enum { PART_WORTH_KEEPING = 64 }; /* of a full segment */

bool kept_segments_are_worth_it(const struct log_group *g)
{
	const struct log *l = g->log;
	struct log_group_info info;
	log_group_info(g, &info);
	return !g->doubt && g->generation <= UINT32_MAX &&
	       info.stored_bytes >= l->options.segment_bytes_max / PART_WORTH_KEEPING;
}

bool kept_segments_are_sealed(const struct log_group *g, uint64_t index)
{
	const struct segment_list *l = &g->segments;
	const struct segment_info *tail = l->count ? &l->rows[l->count - 1] : NULL;
	return g->checkpointed_index >= index && (!tail || tail->flags & SEGMENT_SEALED || tail->first_index > index);
}

struct log_kept kept_segments_end(const struct log_group *g, uint64_t index)
{
	uint32_t count = segment_list_find(&g->segments, index + 1);
	if (count && !(g->segments.rows[count - 1].flags & SEGMENT_SEALED)) count--;
	if (count == 0) return (struct log_kept) { 0 };
	const struct segment_info *last = &g->segments.rows[count - 1];
	ASSERT(last->flags & SEGMENT_SEALED);
	return (struct log_kept) { last->last_index, last->seq_last };
}

bool kept_segments_list(const struct log_group *g, struct log_kept end, struct segment_list *out)
{
	if (end.index == 0) return true;
	if (g->doubt) return false; /* the install would end the record of the damage (S26) */
	for (uint32_t i = 0; i < g->segments.count && g->segments.rows[i].first_index <= end.index; i++) {
		struct segment_info s = g->segments.rows[i];
		if (s.last_index > end.index) return false; /* a rewrite has joined it with a later one */
		ASSERT(s.flags & SEGMENT_SEALED);
		s.generation = (uint32_t)segment_generation(g->generation, &s);
		segment_list_push(out, &s);
	}
	return true;
}
