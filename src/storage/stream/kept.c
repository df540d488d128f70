/* SPDX-License-Identifier: Apache-2.0 */
/* kept — answers the log's questions about the messages that it has to keep: live ones, dead letters, delayed messages,
 * finished jobs and those that a view pins, unless a tier has released them.
 *
 * Whether something is kept is answered exactly, because the log deletes by it. Sizes only schedule rewrites (S25).
 * They are the sums of the records' own sizes, and are estimated only for compression, and within a block of the index. */
#include "stream_internal.h"

/* ---- exact answers ---- */

static uint64_t kept_on_disk_from(const struct stream *s, uint64_t from)
{
	return u64_max(from, s->machine.manifest.released_to + 1);
}

static bool kept_is_delayed(const struct stream *s, uint64_t seq)
{
	const struct expiry *e = expiries_next(&s->machine.delayed, seq);
	return e && e->seq == seq;
}

/* Returns the lowest sequence >= from whose message the state keeps on the disk; 0: none. */
static uint64_t kept_next_of_state(const struct stream *s, uint64_t from)
{
	from = kept_on_disk_from(s, from);
	if (diag_fault(s->options.diag, FAULT_bug_dead_letter_compacted))
		return seq_index_next(&s->machine.seqs, from, NULL, NULL);
	uint64_t seq = stream_next_stored(s, from);
	while (seq && diag_fault(s->options.diag, FAULT_bug_s29_delayed_discarded) && kept_is_delayed(s, seq))
		seq = stream_next_stored(s, seq + 1);
	return seq;
}

static bool kept_is_pinned(const struct stream *s, uint64_t seq_before, uint64_t seq_last)
{
	return views_pin_in(s, kept_on_disk_from(s, seq_before + 1), seq_last);
}

/* Returns true if nothing in (seq_before, seq_last] is kept. */
static bool kept_is_none(const struct stream *s, uint64_t seq_before, uint64_t seq_last)
{
	if (seq_last <= seq_before) return true;
	uint64_t next = kept_next_of_state(s, seq_before + 1);
	return (next == 0 || next > seq_last) && !kept_is_pinned(s, seq_before, seq_last);
}

/* The state covers the records that are no messages. */
bool kept_entry_is_dead(void *owner, const struct entry_head *e, uint64_t seq_before)
{
	return kept_is_none(owner, seq_before, e->seq_last);
}

/* A repair does not wait for pinned messages, which the other replicas need not have. */
uint64_t kept_next(void *owner, uint64_t from, uint64_t to)
{
	const struct stream *s = owner;
	uint64_t seq = kept_next_of_state(s, from);
	if (diag_fault(s->options.diag, FAULT_bug_s29_rewrite_keeps_only_live))
		seq = seq_index_next(&s->machine.seqs, kept_on_disk_from(s, from), NULL, NULL);
	uint64_t pinned = views_next_pinned(s, kept_on_disk_from(s, from));
	if (pinned && (seq == 0 || pinned < seq) && !*log_group_doubt(group_log(s->group))) seq = pinned;
	return seq <= to ? seq : 0;
}

bool kept_indexed_run(void *owner, uint64_t from, uint64_t to, struct group_seqs *run)
{
	const struct stream *s = owner;
	const struct seq_index *ix = &s->machine.seqs;
	const uint64_t first = seq_index_next(ix, kept_on_disk_from(s, from), NULL, NULL);
	if (first == 0 || first > to) return false;
	uint64_t word = first - first % 64, unused = ~seq_index_mask(ix, word) & UINT64_MAX << first % 64;
	while (unused == 0 && to - word >= 64) unused = ~seq_index_mask(ix, word += 64);
	*run = (struct group_seqs) { first, unused ? u64_min(to, word + (uint64_t)__builtin_ctzll(unused) - 1) : to };
	return true;
}

/* ---- sizes ---- */

/* Returns about the size that a rewrite gives to `msgs` records of the span, which have `bytes` before compression. */
static uint64_t kept_record_bytes(const struct stream *s, const struct log_span *span, uint64_t msgs, uint64_t bytes)
{
	const struct stream_config *config = &s->machine.config;
	const uint64_t heads = u64_min(msgs, span->entries) * (ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES);
	const uint64_t stored = bytes + heads;
	if (config->compression == STREAM_UNCOMPRESSED && !span->has_packed && stored / 2 <= span->bytes) return stored;
	/* The stream counts sizes before compression, so the average of the segment may be closer. The span may have far more
	 * sequences than records. */
	const uint64_t record_bytes =
		span->bytes - u64_min(span->bytes, span->entries * (ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES));
	const uint64_t average = record_bytes / u64_max(span->seq_last - span->seq_before - span->seqs_skipped, 1);
	const uint64_t least = span->has_packed ? stored / PACK_RATIO_MAX : msgs * RECORD_HEAD_BYTES;
	return u64_min(stored, u64_max(msgs * average, least) + heads);
}

/* The same for messages that the stream counts as `bytes`. */
static uint64_t kept_stored_bytes(const struct stream *s, const struct log_span *span, uint64_t msgs, uint64_t bytes)
{
	const uint64_t content = bytes - u64_min(bytes, msgs * stream_msg_bytes(&s->machine.config, 0, 0, 0));
	return kept_record_bytes(s, span, msgs, content + msgs * RECORD_HEAD_BYTES);
}

static uint64_t kept_delayed_bytes(const struct stream *s, const struct log_span *span, uint64_t before)
{
	uint64_t bytes;
	const uint64_t count = expiries_count_in(&s->machine.delayed, before + 1, span->seq_last, &bytes);
	return kept_stored_bytes(s, span, count, bytes);
}

static uint64_t dead_entry_bytes(const void *entry) { return ((const struct dead_entry *)entry)->letter.bytes; }

static uint64_t kept_dead_letter_bytes(const struct stream *s, const struct log_span *span, uint64_t before)
{
	const struct sorted_map *by_seq = &s->machine.dead_letters.by_seq;
	return kept_stored_bytes(s, span, sorted_map_count_in(by_seq, before + 1, span->seq_last),
		sorted_map_sum_in(by_seq, before + 1, span->seq_last, dead_entry_bytes));
}

static uint64_t finished_entry_bytes(const void *entry) { return ((const struct finished_entry *)entry)->bytes; }

static uint64_t kept_finished_bytes(const struct stream *s, const struct log_span *span, uint64_t before)
{
	const struct sorted_map *by_seq = &s->machine.finished.by_seq;
	return kept_record_bytes(s, span, sorted_map_count_in(by_seq, before + 1, span->seq_last),
		sorted_map_sum_in(by_seq, before + 1, span->seq_last, finished_entry_bytes));
}

/* The planted bug: the estimate of version 0.4.0, whose division gives 0 once a segment has fewer bytes than sequences. */
static bool kept_estimate_is_zero(const struct stream *s, const struct log_span *span, uint64_t msgs, uint64_t bytes)
{
	const uint64_t heads = u64_min(msgs, span->entries) * (ENTRY_HEAD_BYTES + BATCH_HEAD_BYTES);
	const bool is_too_high = bytes + msgs * RECORD_HEAD_BYTES + heads > span->bytes;
	return (s->machine.config.compression != STREAM_UNCOMPRESSED || is_too_high) &&
	       span->bytes / (span->seq_last - span->seq_before + 1) == 0;
}

void kept_in_span(void *owner, const struct log_span *span, struct log_live *out)
{
	const struct stream *s = owner;
	const struct seq_index *ix = &s->machine.seqs;
	*out = (struct log_live) { .is_dead = kept_is_none(s, span->seq_before, span->seq_last) };
	if (out->is_dead) return;
	if (kept_is_pinned(s, span->seq_before, span->seq_last)) { /* the segment waits until the view has passed it */
		out->bytes = span->bytes;
		return;
	}
	const uint64_t before = kept_on_disk_from(s, span->seq_before + 1) - 1;
	uint64_t bytes, msgs = seq_index_live_in(ix, before, span->seq_last, &bytes);
	const uint64_t never_live_bytes = kept_delayed_bytes(s, span, before) + kept_finished_bytes(s, span, before);
	const uint64_t letter_bytes = kept_dead_letter_bytes(s, span, before);
	/* The message of a dead letter may be live too. A rewrite corrects a size that is too low, but one that is too
	 * high would keep the space. */
	const uint64_t msg_bytes = u64_max(kept_stored_bytes(s, span, msgs, bytes), letter_bytes);
	out->bytes = u64_min(msg_bytes + never_live_bytes, span->bytes);
	if (diag_fault(s->options.diag, FAULT_bug_s29_estimate_drops))
		out->is_dead = never_live_bytes + letter_bytes == 0 && kept_estimate_is_zero(s, span, msgs, bytes);
	/* Limits and work queues remove the oldest messages first: nearly all messages behind the first one are live. */
	const uint64_t first = kept_on_disk_from(s, ix->first_seq);
	out->is_draining = msgs > 0 && first > span->seq_before && msgs >= (span->seq_last - first + 1) / 2;
}

bool kept_backlog(void *owner, uint64_t *bytes)
{
	const struct stream *s = owner;
	*bytes = s->machine.seqs.bytes;
	return s->machine.config.retention != STREAM_LIMITS;
}
