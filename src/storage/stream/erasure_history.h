/* SPDX-License-Identifier: Apache-2.0 */
/* erasure_history — the latest secure deletes of a stream, with the entries that made them. A replica that gets a snapshot
 * never applies these entries, and the leader's list of erasures has only those that it has not finished (S15). */
#ifndef THEBES_STREAM_ERASURE_HISTORY_H
#define THEBES_STREAM_ERASURE_HISTORY_H

#include "thebes/state.h"

enum { ERASURE_HISTORY_MIN = 4096 /* so many of the latest are kept */ };
#define ERASURE_HISTORY_KEY "eh"

/* Zeroed, it is that of a new stream. */
struct erasure_history {
	uint64_t after_index; /* it has all secure deletes of later entries */
	struct buf rows;      /* owned: { u64 index, u64 sequence }, by index */
	bool is_captured, is_stored;
};
void erasure_history_deinit(struct erasure_history *h);
void erasure_history_add(struct erasure_history *h, uint64_t index, uint64_t seq);
/* Empties the history, because the secure deletes up to that entry are not known. */
void erasure_history_begin_after(struct erasure_history *h, uint64_t index);
struct erasures;
/* Adds the sequences that entries behind `index` have deleted. Returns false if the history may lack some. */
bool erasure_history_since(const struct erasure_history *h, uint64_t index, struct erasures *out);

void erasure_history_capture(struct erasure_history *h, struct state_batch *batch);
void erasure_history_checkpointed(struct erasure_history *h);
must_check enum err erasure_history_restore(struct erasure_history *h, struct slice value);

#endif
