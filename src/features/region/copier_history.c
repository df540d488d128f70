/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the last sequence that a copy shares with its origin. Their epochs decide. Where they have none in common, as with
 * messages from before format level 7, the writers do, and the stored times: a writer that was put back keeps its id. */
#include "copier.h"

bool chunk_has_other_time(const struct chunk_head *h, int64_t own_ns)
{
	return h->after_time_ns && own_ns && (uint64_t)own_ns != h->after_time_ns;
}

static struct copier_match match_by_times(
	const struct copier *c, const struct stream *s, const struct chunk_head *h, const struct epochs *own)
{
	const struct history writers = history_get(s);
	const struct chunk_history *theirs = &c->origin;
	const bool can_compare = h->after == own->last_seq && h->after_time_ns && stream_is_live(s, own->last_seq);
	const bool has_other_time = can_compare && chunk_has_other_time(h, own->last_ns);
	struct copier_match match = { .shared_seq = history_common(&writers, &h->history),
		.is_same_stream = writers.copied == h->history.own || writers.own == h->history.copied };
	if (can_compare && !has_other_time) return (struct copier_match) { .shared_seq = own->last_seq };
	if (match.shared_seq == 0) return match;
	match.needs_times = !c->has_checked_time && !theirs->newer_seq;
	const bool is_shorter = writers.copied == h->history.own && h->history.last < writers.copied_through;
	const bool has_newer = own->last_ns && theirs->newer_seq && theirs->newer_seq <= match.shared_seq;
	if (has_newer || is_shorter)
		match.shared_seq = u64_min(match.shared_seq, theirs->older_seq);
	else if (has_other_time && match.shared_seq == own->last_seq)
		match.shared_seq = 0;
	return match;
}

struct copier_match copier_match_history(const struct copier *c, const struct stream *s, const struct chunk_head *h)
{
	struct diag *diag = c->task->stations->diag;
	struct epochs own;
	stream_epochs(s, &own);
	if (diag_fault(diag, FAULT_bug_region_origin_by_name))
		return (struct copier_match) { .shared_seq = own.last_seq };
	struct epochs_match epochs = epochs_compare(&own, &c->origin.epochs);
	if (epochs.is_proven && diag_fault(diag, FAULT_bug_epochs_end_ignored))
		epochs.shared_seq = u64_min(own.last_seq, c->origin.epochs.last_seq);
	if (epochs.is_proven)
		return (struct copier_match) {
			.shared_seq = epochs.shared_seq, .is_proven = true, .is_same_stream = true
		};
	struct copier_match match = match_by_times(c, s, h, &own);
	if (own.count && c->origin.epochs.count) match.shared_seq = u64_min(match.shared_seq, epochs.shared_seq);
	return match;
}

uint64_t copier_seq_before_loss(const struct stream *s, struct slice items)
{
	uint64_t before = UINT64_MAX;
	for (struct item item; item_next(&items, &item);)
		for (size_t at = 0; item.kind == ITEM_LOST && at < item.bytes.n; at += ITEM_PAIR_BYTES) {
			const uint64_t seq = stream_next_stored(s, u64_max(le64_get(item.bytes.p + at), 1));
			if (seq && seq <= le64_get(item.bytes.p + at + 8)) before = u64_min(before, seq - 1);
		}
	return before;
}

/* A mirror that was put back copies the same messages again, unless its region is fenced. */
bool copier_awaits_mirror(const struct stream *s, const struct chunk_head *h, struct copier_match match)
{
	struct stream_config config;
	if (!match.is_same_stream || match.shared_seq != h->history.last || (h->flags & CHUNK_IS_FINAL) ||
		!settings_parse_frozen(&config, s))
		return false;
	const bool is_mirror = config.is_mirror;
	stream_config_deinit(&config);
	return is_mirror;
}
