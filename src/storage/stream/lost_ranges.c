/* SPDX-License-Identifier: Apache-2.0 */
/* The value `el` of the state store is machine.lost_ranges: `u64 first, u64 last` for each range. */
#include "stream_internal.h"

#include "thebes/stream/frozen.h"

/* A copy saves everything from its first lost message on, so the lowest ranges of one loss are enough. */
enum { LOST_RANGE_BYTES = 16, LOST_UNREADABLE_MAX = LOST_RANGES_MAX / 4 };

static void lost_ranges_add(struct machine *m, uint64_t first, uint64_t last)
{
	if (m->lost_ranges.n / LOST_RANGE_BYTES >= LOST_RANGES_MAX) buf_consume(&m->lost_ranges, LOST_RANGE_BYTES);
	buf_append_le64(&m->lost_ranges, first);
	buf_append_le64(&m->lost_ranges, last);
}

void lost_ranges_add_unreadable(struct machine *m, const struct machine_rebuild *v)
{
	uint64_t live = seq_index_next(&m->seqs, 1, NULL, NULL), held = machine_next_held(m, 1);
	bool is_in_range = false;
	for (size_t count = 0; (live || held) && (is_in_range || count < LOST_UNREADABLE_MAX);) {
		const uint64_t seq = live && held ? u64_min(live, held) : live | held;
		const bool is_lost = !seq_index_is_live(&v->seqs, seq) && !sorted_map_get(&v->held, seq);
		if (is_lost && is_in_range) {
			le64_put(m->lost_ranges.p + m->lost_ranges.n - 8, seq);
		} else if (is_lost) {
			lost_ranges_add(m, seq, seq);
			count++;
		}
		is_in_range = is_lost;
		if (live == seq) live = seq_index_next(&m->seqs, seq + 1, NULL, NULL);
		if (held == seq) held = machine_next_held(m, seq + 1);
	}
}

void lost_ranges_skip_to(struct machine *m, uint64_t last)
{
	if (last > m->seqs.last_seq) lost_ranges_add(m, m->seqs.last_seq + 1, last);
	seq_index_skip_to(&m->seqs, last);
}

void lost_ranges_capture(const struct machine *m, struct state_batch *batch)
{
	if (m->lost_ranges.n) state_batch_put(batch, SLICE(LOST_RANGES_KEY), buf_slice(&m->lost_ranges));
}

enum err lost_ranges_restore(struct machine *m, struct slice value)
{
	if (value.n % LOST_RANGE_BYTES) return ERR_CORRUPT;
	buf_clear(&m->lost_ranges);
	buf_append_slice(&m->lost_ranges, value);
	return OK;
}

struct slice stream_lost_ranges(const struct stream *s) { return buf_slice(&s->machine.lost_ranges); }
