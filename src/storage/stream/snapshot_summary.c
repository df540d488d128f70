/* SPDX-License-Identifier: Apache-2.0 */
/* snapshot_summary — decides whether a replica may keep its messages when it gets a snapshot (S30). The leader sends a few
 * values of its state first: the header, the epochs, the list of erasures, and their history.
 *
 * The replica keeps its messages if the epochs prove that they are the leader's, and if it learns of every secure delete that
 * it has missed. */
#include "stream_internal.h"

struct snapshot_summary {
	struct epochs epochs;
	struct erasures erasures;
	struct erasure_history history;
	bool is_valid;
};

bool snapshot_summary_has_key(struct slice key)
{
	return slice_eq(key, SLICE("e")) || slice_eq(key, SLICE(ERASURE_HISTORY_KEY)) || slice_eq(key, SLICE("g")) ||
	       slice_eq(key, SLICE("h"));
}

/* The values come in order of their keys, so the epochs precede their end. */
static bool snapshot_summary_take(struct snapshot_summary *s, struct slice key, struct slice value)
{
	if (slice_eq(key, SLICE("e"))) return erasures_restore(&s->erasures, value) == OK;
	if (slice_eq(key, SLICE(ERASURE_HISTORY_KEY))) return erasure_history_restore(&s->history, value) == OK;
	if (slice_eq(key, SLICE("g"))) return epochs_take(&value, &s->epochs);
	if (slice_eq(key, SLICE("h"))) s->epochs.last_seq = machine_header_last_seq(value);
	return true;
}

static void snapshot_summary_init(struct snapshot_summary *s, struct slice changes)
{
	struct slice key, value;
	bool put;
	*s = (struct snapshot_summary) { .history.after_index = UINT64_MAX, .is_valid = true };
	while (s->is_valid && state_batch_next(&changes, &put, &key, &value) == OK)
		s->is_valid = snapshot_summary_take(s, key, value);
}

static bool snapshot_summary_continues(const struct snapshot_summary *summary, const struct stream *s)
{
	struct epochs own;
	if (diag_fault(s->options.diag, FAULT_bug_s30_any_history_kept)) return true;
	stream_epochs(s, &own);
	const struct epochs_match match = epochs_compare(&own, &summary->epochs);
	return match.is_proven && match.shared_seq >= own.last_seq;
}

/* The journal has the messages of this replica too, so the erasures are added also if no segment is kept. */
bool snapshot_summary_compare(void *owner, struct slice values, uint64_t applied, struct state_batch *changes)
{
	const struct stream *s = owner;
	const struct erasures *own = &s->machine.erasures;
	struct snapshot_summary summary;
	snapshot_summary_init(&summary, values);
	bool can_keep = false;
	if (summary.is_valid && applied > 0) {
		can_keep = erasure_history_since(&summary.history, applied, &summary.erasures) &&
			   snapshot_summary_continues(&summary, s);
		for (uint32_t i = 0; i < own->count; i++)
			erasures_add(&summary.erasures, own->items[i].first, own->items[i].last);
		if (summary.erasures.count && !diag_fault(s->options.diag, FAULT_bug_s30_erasures_missed))
			erasures_capture(&summary.erasures, changes);
	}
	erasures_deinit(&summary.erasures);
	erasure_history_deinit(&summary.history);
	return can_keep;
}
