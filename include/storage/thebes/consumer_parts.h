/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_parts — the state of a large consumer in pieces, for backups and regions (docs/internals/group-state.md). Part
 * of the module consumer.
 *
 * The state is a head (configuration and positions) and parts. A part replaces the state of one range of sequences, so
 * it may be empty, and applying it twice changes nothing. */
#ifndef THEBES_CONSUMER_PARTS_H
#define THEBES_CONSUMER_PARTS_H

#include "thebes/consumer.h"

enum { CONSUMER_PART_BYTES_MAX = 48 * 1024 };

/* ---- storing parts ---- */

bool consumer_parts_are_valid(struct slice parts);
/* Removes valid parts from the front of *parts and returns them: as many as fit into one record. Sets *last_seq to the
 * end of the last one's range. */
struct slice consumer_parts_cut(struct slice *parts, uint64_t *last_seq);

struct consumer_parts_record {
	uint32_t id;
	uint64_t position; /* of the consumer from which the parts are */
	uint64_t reached;  /* with these parts, the state is complete up to this sequence; 0: unknown */
	struct slice parts;
};
/* The messages and dead letters of the parts must be applied or in flight. `r` may be NULL. */
must_check enum err consumers_propose_parts(
	struct consumers *consumers, const struct consumer_parts_record *record, struct stream_req *r);
/* Proposes a consumer of a backup without its messages, and sets b->id. It does not run before consumers_restore_backup,
 * which follows its parts. */
must_check enum err consumers_restore_head(
	struct consumers *consumers, struct consumer_backup *b, struct stream_req *r);
/* Gives the consumer b->id the configuration of `b`, and perhaps its positions. It keeps its messages. */
must_check enum err consumers_replace_head(
	struct consumers *consumers, const struct consumer_backup *b, bool has_positions);
bool consumer_has_config_text(const struct consumer *c, struct slice json); /* as in struct consumer_backup */
uint64_t consumer_top_seq(const struct consumer *c);                        /* no later message has any state */

/* ---- backups ---- */

/* The consumers of one backup share the memory of its restore. Zeroed, there are none yet. */
struct consumer_backup_total {
	uint64_t rows, bytes;
};
/* Does consumer_backup_print, unless the result would be too large for a restore. Returns false then. */
must_check bool consumer_backup_print_whole(
	struct buf *b, const struct consumer *c, size_t bytes_max, struct consumer_backup_total *total);
/* The same without the messages. A reader that ignores the parts continues behind the ack floor. */
void consumer_backup_print_head(struct buf *b, const struct consumer *c);

/* The applied state that a consumer had at one moment, for a reader that takes long. */
struct consumer_view;
struct consumer_view *consumer_view_open(struct consumer *c); /* NULL: the consumer has too many */
void consumer_view_close(struct consumer_view *v);            /* also after its consumer is gone */
/* Appends the next parts, about `bytes`. They must be applied in this order. ERR_EOF: none is left. ERR_CLOSED: the
 * consumer is gone, or has lost all its messages at once, as by a purge. */
must_check enum err consumer_view_next(struct consumer_view *v, struct buf *parts, size_t bytes);

/* ---- regions ---- */

/* A copy has the origin's state up to the sequence `frontier`, except for the changes from `number` on. */
struct consumer_cursor {
	uint64_t log_id; /* of the origin's log of changes; 0: the copy has no cursor */
	uint64_t number, frontier;
};

enum consumer_delta_flag {
	DELTA_IS_FROM_START = 1,   /* it does not depend on what the copy has */
	DELTA_HAS_ALL_CHANGES = 2, /* up to the frontier, the copy then has the origin's present state */
	DELTA_IS_COMPLETE = 4,     /* and the origin has nothing beyond the frontier */
};
/* The next parts for a copy. */
struct consumer_delta {
	uint64_t flags;
	struct consumer_cursor cursor; /* of the copy, after it has stored them */
	uint64_t finished_seq;         /* no message up to this one is pending or given up */
	struct slice changed;          /* parts up to the old frontier, in any order */
	struct slice scanned;          /* parts beyond it, in rising order */
};

uint64_t consumer_parts_bytes(const struct consumer *c); /* an estimate for all of them */
bool consumer_cursor_is_valid(const struct consumer *c, struct consumer_cursor cursor);
/* On the origin's leader. Appends about `bytes` to `parts`, from which the result borrows. `digests` are the copy's.
 * With 0 bytes the result has only finished_seq. */
struct consumer_delta consumer_delta_make(
	struct consumer *c, struct consumer_cursor cursor, struct slice digests, size_t bytes, struct buf *parts);
/* On the copy. Appends up to `count` pairs of u64: the end of a range beyond the frontier, and its digest. */
void consumer_digests_append(struct buf *b, struct consumer *c, uint64_t frontier, size_t count);
/* On the copy. Returns the id of `own`, which may be NULL, if parts can turn it into the consumer with this head; else 0. */
uint32_t consumer_id_for_parts(const struct consumer *own, const struct consumer_backup *head);

#endif
