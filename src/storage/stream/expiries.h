/* SPDX-License-Identifier: Apache-2.0 */
/* expiries — the messages of a stream that have a time to live (header Nats-TTL), in blocks of 256 sequences. Each has
 * its subject and size, so the leader can remove it without reading it. Each block has the time before which nothing in
 * it expires, so a search skips most blocks. Messages without the header take no memory. schedules.c uses the
 * same table for the times at which messages fire, and cancel.c as a set of sequences. */
#ifndef THEBES_STREAM_EXPIRIES_H
#define THEBES_STREAM_EXPIRIES_H

#include "dirty_set.h"

#define EXPIRY_NEVER INT64_MAX

struct expiry {
	uint64_t seq;
	int64_t at_ns;    /* EXPIRY_NEVER: max_age does not remove the message either */
	uint32_t subject; /* id */
	uint32_t bytes : 31;
	uint32_t is_marker : 1; /* the message says that its subject was deleted: it leaves no further marker */
};
struct expiry_block {
	uint64_t number;        /* seq >> EXPIRY_BLOCK_SHIFT */
	int64_t next_at_ns;     /* nothing expires earlier; maybe nothing at this time either */
	struct expiry *entries; /* owned, by sequence */
	uint32_t count, cap;
	uint64_t bytes; /* of all entries */
};
enum { EXPIRY_BLOCK_SHIFT = 8 };
struct expiries {
	struct expiry_block *blocks; /* owned, by number; blocks without entries are removed later */
	size_t block_count, block_cap, empty_count;
	uint64_t count, bytes;
	uint8_t key;            /* the first byte of its keys in the state store */
	size_t turn;            /* the block with which expiries_due_in_turn begins */
	int64_t next_at_ns;     /* as in a block; 0: unknown */
	struct dirty_set dirty; /* by block number */
};

void expiries_deinit(struct expiries *x);
/* Adds an entry; its sequence is higher than all others. */
void expiries_add(struct expiries *x, const struct expiry *e);
/* Adds an entry that never expires, for any sequence that has none. */
void expiries_insert(struct expiries *x, uint64_t seq);
/* A message was removed, or all below a sequence were, or all. */
void expiries_remove(struct expiries *x, uint64_t seq);
void expiries_remove_below(struct expiries *x, uint64_t seq);
void expiries_clear(struct expiries *x);
void expiries_move(struct expiries *x, uint64_t seq, int64_t at_ns); /* of an entry that exists; clears is_marker */
/* Return the entry of a sequence, or the first one from it on; NULL: none. Borrowed until the next change. */
const struct expiry *expiries_find(const struct expiries *x, uint64_t seq);
const struct expiry *expiries_next(const struct expiries *x, uint64_t from);
/* Returns the number of entries with sequences in [first, last], and sets the sum of their sizes. */
uint64_t expiries_count_in(const struct expiries *x, uint64_t first, uint64_t last, uint64_t *bytes);
/* Returns true if the message stays even when it is older than max_age. */
bool expiries_has_exempt(const struct expiries *x, uint64_t seq);
/* Copies entries that have expired to `out`, at most `max`. Returns their number, and sets next_at_ns if it is lower than
 * `max`. */
size_t expiries_due(struct expiries *x, int64_t now_ns, struct expiry *out, size_t max);
/* The same, but it continues where the last call has stopped. */
size_t expiries_due_in_turn(struct expiries *x, int64_t now_ns, struct expiry *out, size_t max);

/* Returns true if the message deletes its subject, for clients of key-value stores. */
bool header_is_marker(struct slice headers);

/* For captures. */
void expiries_mark_all(struct expiries *x);
/* Appends the block as a change of the state store; also if it is empty. */
void expiries_write(const struct expiries *x, uint64_t number, struct state_batch *batch);
/* Restores a block, in order of their numbers. ERR_CORRUPT. */
must_check enum err expiries_restore(struct expiries *x, uint64_t number, struct slice value);

#endif
