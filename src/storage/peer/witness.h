/* SPDX-License-Identifier: Apache-2.0 */
/* witness — the newest durable block that each peer has reported (S22), and its copy in the file `peers` of the store.
 * The file is written at most once a second. It has two copies, written by turns, so that a crash leaves one:
 *
 *   0 u32 crc over 4..   4 u32 count   8 u64 number of the write   16 count × { u64 raft id, u64 run, u64 block }
 *   2048 count × u64 original block (format level 9)   4088 u64 the label of the last put-back, or 0
 *
 * The row of the store's own id has the position that it was last found to lack.
 *
 * Without a valid copy nothing is remembered. That loses no data: it only hides an older copy of a peer's store. */
#ifndef THEBES_PEER_WITNESS_H
#define THEBES_PEER_WITNESS_H

#include "status.h"

enum { WITNESS_POSITIONS_MAX = 64, WITNESS_COPY_BYTES = 4096 };

struct witness_table {
	uint64_t number, label;
	unsigned count;
	struct durable_position positions[WITNESS_POSITIONS_MAX]; /* the peer that was met last comes last */
};

void witness_table_encode(uint8_t out[WITNESS_COPY_BYTES], const struct witness_table *t);
must_check bool witness_table_decode(struct slice in, struct witness_table *out);

/* Blocking. Forgets the positions from before `label`, unless that is 0. */
struct witness *witness_open(struct io *io, struct diag *diag, const char *dir, uint64_t label);
/* Writes what has changed, then calls closed(arg). */
void witness_close(struct witness *w, void (*closed)(void *arg), void *arg);
void witness_free(struct witness *w);
struct durable_position witness_recall(const struct witness *w, uint64_t id); /* block 0: nothing is remembered */
void witness_note(struct witness *w, const struct durable_position *position);

#endif
