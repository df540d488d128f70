/* SPDX-License-Identifier: Apache-2.0 */
/* poison — records the entries that crashed the process while being applied (S11), in a small file of the store
 * directory (docs/internals/storage.md#poison). After two crashes an entry is not applied again: its group stops, and
 * the others continue.
 *
 *   a crash ─> poison_note: one row written and synced
 *   a start ─> poison_open ─> raft_options.poison ─> groups opened ─> poison_prune */
#ifndef THEBES_POISON_H
#define THEBES_POISON_H

#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/raft.h"

enum {
	POISON_TWICE = 2, /* crashes that make an entry poisonous */
	POISON_ROWS = 128,
	POISON_ROW_BYTES = 32,
	POISON_FILE_BYTES = POISON_ROWS * POISON_ROW_BYTES,
};

struct poison;
/* Reads or creates dir/poison. Blocking, before the loop runs. It cannot fail: damaged rows are ignored, and if the
 * file cannot be written, nothing is recorded; both are logged. `store`: the uuid of the store, 16 bytes; rows of
 * another store count as damaged. */
struct poison *poison_open(struct io *io, struct diag *diag, const char *dir, const uint8_t *store);
/* Returns the entries that must not be applied. Borrowed until poison_prune or poison_free. */
const struct raft_index_of *poison_entries(const struct poison *p, unsigned *count);
/* Counts a crash while applying this entry; durable when it returns. Async-signal-safe. */
void poison_note(struct poison *p, const struct raft_index_of *at);
/* Call after the groups were opened. Drops the entries for which `place` returns NULL, because they are applied or
 * their group was deleted. Logs the places of the remaining poisonous ones. Blocking, before the loop runs. */
typedef const char *poison_place_fn(void *arg, const struct raft_index_of *at);
void poison_prune(struct poison *p, poison_place_fn *place, void *arg);
void poison_free(struct poison *p); /* NULL allowed */

#endif
