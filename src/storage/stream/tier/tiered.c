/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the manifest of a stream, and proposes its changes. */
#include "stream_internal.h"

#include "thebes/json_writer.h"

uint64_t stream_released_bytes(const struct stream *s)
{
	const struct machine *m = &s->machine;
	return m->seqs.first_seq > m->manifest.released_to ? 0 : u64_min(m->manifest.released_bytes, m->seqs.bytes);
}

void stream_tier_state(const struct stream *s, struct tier_state *out)
{
	const struct manifest *t = &s->machine.manifest;
	*out = (struct tier_state) { .folder = buf_slice(&t->folder),
		.uploaded_to = t->uploaded_to,
		.released_to = t->released_to,
		.object_count = t->count,
		.object_bytes = t->object_bytes,
		.released_bytes = stream_released_bytes(s),
		.erase_count = t->erase_count,
		.tracked_term = t->tracked_term,
		.claimed_term = t->claimed_term,
		.announced = t->announced.first ? &t->announced : NULL,
		.retired = t->retired.items,
		.retired_count = t->retired.count,
		.kept_count = s->leading ? s->tier_kept_count : 0,
		.problem = s->leading ? s->tier_problem : NULL,
		.is_unreadable = s->leading && s->is_tier_unreadable,
		.problem_since_ns = s->tier_problem_since_ns };
}

const struct tier_object *stream_tier_object_from(const struct stream *s, uint64_t seq)
{
	return manifest_object_from(&s->machine.manifest, seq);
}

uint64_t stream_live_in(const struct stream *s, uint64_t first, uint64_t last, uint64_t *bytes)
{
	ASSERT(first > 0);
	return seq_index_live_in(&s->machine.seqs, first - 1, last, bytes);
}

uint64_t stream_stored_bound_in(const struct stream *s, uint64_t first, uint64_t last)
{
	const struct machine *m = &s->machine;
	uint64_t bytes, count = stream_live_in(s, first, last, &bytes);
	const struct expiry *delayed = expiries_next(&m->delayed, first);
	if ((delayed && delayed->seq <= last) || views_pin_in(s, first, last)) return last - first + 1;
	return count + sorted_map_count_in(&m->dead_letters.by_seq, first, last) +
	       sorted_map_count_in(&m->finished.by_seq, first, last);
}

void stream_tier_set_problem(struct stream *s, const char *why, bool is_unreadable)
{
	s->is_tier_unreadable = is_unreadable;
	if (!s->tier_problem) s->tier_problem_since_ns = io_wall_ns(s->options.io);
	mem_free(s->tier_problem);
	s->tier_problem = why ? mem_strdup(why) : NULL;
}

void stream_tier_set_kept(struct stream *s, uint64_t count) { s->tier_kept_count = count; }

void stream_tier_print(struct buf *b, const struct stream *s)
{
	struct tier_state t;
	if (!stream_config_is_tiered(&s->machine.config)) return;
	stream_tier_state(s, &t);
	json_begin_object(b, "tier");
	json_put_str(b, "name", s->machine.config.stages.tier.name);
	json_put_u64(b, "objects", t.object_count);
	json_put_u64(b, "object_bytes", t.object_bytes);
	json_put_u64(b, "tiered_bytes", t.released_bytes);
	json_put_u64(b, "local_bytes", s->machine.seqs.bytes - t.released_bytes);
	json_put_u64(b, "uploaded_seq", t.uploaded_to);
	json_put_u64(b, "tiered_seq", t.released_to);
	if (t.kept_count) json_put_u64(b, "kept_objects", t.kept_count);
	if (t.problem) json_put_str(b, "trouble", t.problem);
	if (t.is_unreadable) json_put_bool(b, "unreadable", true);
	json_end_object(b);
}

enum err stream_propose_tier(
	struct stream *s, enum tier_op op, const struct tier_object *object, struct slice more, struct stream_req *req)
{
	struct buf payload = { 0 };
	manifest_record_encode(&payload, op, object, more);
	ASSERT(manifest_record_is_whole(buf_slice(&payload)));
	struct record r = { .kind = RECORD_TIER, .time_ns = stream_next_time(s), .payload = buf_slice(&payload) };
	enum err e = stream_add_record(s, &r, req, false); /* it frees space, so a full disk admits it */
	buf_deinit(&payload);
	return e;
}

void tier_part_unref(struct tier_part *p)
{
	if (--p->refs > 0) return;
	buf_deinit(&p->body);
	record_table_deinit(&p->table);
	mem_free(p);
}

/* ---- retention ---- */

bool tiered_oldest_is_released(const struct stream *s)
{
	const struct machine *m = &s->machine;
	return manifest_has_released(&m->manifest, u64_max(m->seqs.first_seq, s->oldest.next_seq_to_drop));
}

int64_t tiered_first_time_ns(const struct stream *s)
{
	const struct tier_object *o = stream_tier_object_from(s, s->machine.seqs.first_seq);
	return o && o->first <= s->machine.seqs.first_seq ? o->first_time_ns : 0;
}

/* Each object of the block counts, because a later one may have been stored while a clock was behind. */
static bool block_is_expired(const struct stream *s, uint64_t last_seq, int64_t now_ns)
{
	const struct tier_object *o = stream_tier_object_from(s, u64_max(last_seq + 1 - SEQ_BLOCK_SEQS, 1));
	int64_t age_ns = s->machine.config.max_age_ns;
	for (; age_ns && o && now_ns > o->last_time_ns && now_ns - o->last_time_ns >= age_ns;
		o = stream_tier_object_from(s, o->last + 1))
		if (o->last >= last_seq) return true;
	return false;
}

/* Returns true if each message of the block is removed before the limits hold again. */
static bool block_is_over_limits(const struct stream *s, uint64_t msgs_behind, uint64_t bytes_behind)
{
	const struct stream_config *c = &s->machine.config;
	if (c->discard != STREAM_DISCARD_OLD || !subject_limit_holds(s)) return false;
	return (c->max_msgs > 0 && msgs_behind >= (uint64_t)c->max_msgs) ||
	       (c->max_bytes > 0 && bytes_behind >= (uint64_t)c->max_bytes);
}

enum { BLOCKS_DROPPED_MAX = 16 * 1024 }; /* by one record */

void tiered_drop_blocks(struct stream *s, int64_t now_ns)
{
	const struct machine *m = &s->machine;
	if (!tiered_oldest_is_released(s) || s->inflight.drops || m->config.allow_msg_ttl ||
		dead_letters_expiry_flag(s))
		return;
	uint64_t msgs = 0, bytes = 0, number = m->seqs.first_seq >> SEQ_BLOCK_SHIFT;
	uint64_t all_msgs = m->seqs.live, all_bytes = m->seqs.bytes;
	if (diag_fault(s->options.diag, FAULT_bug_tier_counted_twice)) all_msgs *= 2;
	const struct seq_block *k;
	for (unsigned i = 0; i < BLOCKS_DROPPED_MAX && (k = seq_index_block_from(&m->seqs, number)) != NULL; i++) {
		uint64_t last = k->number << SEQ_BLOCK_SHIFT | (SEQ_BLOCK_SEQS - 1);
		if (last > m->manifest.released_to || last >= m->seqs.last_seq) break;
		if (!block_is_over_limits(s, all_msgs - msgs - k->live, all_bytes - bytes - k->bytes) &&
			!block_is_expired(s, last, now_ns))
			break;
		msgs += k->live;
		bytes += k->bytes;
		number = k->number + 1;
	}
	if (msgs == 0) return;
	struct buf drop = { 0 };
	drop_begin(&drop, number);
	bool is_proposed = stream_propose_drop(s, buf_slice(&drop), limits_drop_flags(s), msgs, bytes, NULL) == OK;
	buf_deinit(&drop);
	if (is_proposed) limits_continue_at(s, number << SEQ_BLOCK_SHIFT);
}
