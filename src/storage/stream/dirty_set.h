/* SPDX-License-Identifier: Apache-2.0 */
/* dirty_set — the numbered items (subjects by id, blocks of sequences) that the next capture must write. It has
 * three bits for each item: changed since the last capture began; part of the capture in progress, which is not
 * durable yet; still to be written by it.
 *
 * A capture runs over many turns and shows the state at one moment. An item that changes before its turn has come is
 * therefore written first, in its old state, into `early`, which joins the batch with the next slice. So mark an
 * item before you change it. */
#ifndef THEBES_STREAM_DIRTY_SET_H
#define THEBES_STREAM_DIRTY_SET_H

#include "thebes/state.h"

struct dirty_word {
	uint64_t number; /* of 64 items */
	uint64_t changed, taken, left;
};
struct dirty_page {
	struct dirty_word *words; /* owned, in rising order; only words with a marked item */
	size_t count, cap;        /* count is never 0 */
};
/* Memory depends on the number of marked items, not on their distance, and a mark moves at most one page and the
 * array of pages: a backup chooses the numbers and their order. */
struct dirty_set {
	struct dirty_page *pages; /* owned, in rising order */
	size_t page_count, page_cap;
	/* Every item that is still to be written is there or behind it. An insertion only moves words up. */
	size_t page_at, word_at;
	struct state_batch early;
	/* Most marks repeat the last one. That has no effect until a capture begins, which alone clears `changed`. */
	uint64_t last_marked;
	bool has_last_marked;
};
void dirty_set_deinit(struct dirty_set *c);
/* Appends a change of the state store: puts the value under `kind` and the item's number, or deletes it if value.p
 * is NULL. */
void state_change_write(struct state_batch *batch, uint8_t kind, uint64_t n, struct slice value);
/* Marks item `n`; call it before the item is changed, added or removed. Returns true if the capture in progress has
 * not written it yet: then write it now, into c->early. */
bool dirty_set_mark(struct dirty_set *c, uint64_t n);
/* The same, but the capture in progress still writes the item in its turn: keep its old state until then. */
bool dirty_set_mark_keeping(struct dirty_set *c, uint64_t n);
/* Begins a capture of the items that changed since the last durable one. Returns their number. */
size_t dirty_set_begin_capture(struct dirty_set *c);
/* Finds the next item to write; false: all are written. */
must_check bool dirty_set_next(struct dirty_set *c, uint64_t *n);
/* The capture is durable. */
void dirty_set_captured(struct dirty_set *c);
/* Moves the changes that were written early into the batch. */
void state_changes_join(struct state_batch *batch, struct state_batch *early);

#endif
