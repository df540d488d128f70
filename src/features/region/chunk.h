/* SPDX-License-Identifier: Apache-2.0 */
/* chunk — the request READ and its answer. Pure functions; the other side's bytes are not trusted.
 *
 *   both     u8 magic | u64 × the fields of its head | item …
 *   item     u8 kind | u32 n | n bytes
 *
 * docs/internals/regions.md#chunks describes what they carry. */
#ifndef THEBES_REGION_CHUNK_H
#define THEBES_REGION_CHUNK_H

#include "thebes/consumer_copy.h"
#include "thebes/consumer_parts.h"
#include "thebes/mirror_backup.h"
#include "thebes/old_keys.h"
#include "thebes/stream/finished.h"
#include "thebes/stream/frozen.h"

/* Up to `copied_through` the stream has the messages of the writer `copied`, and up to `last` those of `own`. */
struct history {
	uint64_t own, last, copied, copied_through;
};

#define READ_WAIT_MAX_NS SECONDS(1) /* see read_head.seen_index */

enum read_flag {
	READ_CHECKS_TIME = 1, /* asks for the time of the message `after` */
	READ_SAVES = 2,       /* of this account, for messages that only it has */
	READ_ASKS_LOST = 32,  /* for ITEM_LOST */
	/* All requests of a copy have all these bits. Until level 11: an origin of 0.7.0 refuses a copy without them. */
	READ_IS_SUPPORTED = 4 | 8 | 16 | 64 | 512 | 1024 | 2048,
};
struct read_head {
	uint64_t id, epoch, flags;
	uint64_t after;       /* the last sequence of the copy */
	uint64_t after_order; /* it has the dead letters up to this order */
	uint64_t seen_index;  /* the answer waits while this is the applied index of the origin */
	uint64_t bytes_max;
};

enum chunk_flag {
	CHUNK_IS_FINAL = 1,     /* the origin is fenced, and nothing is in flight */
	CHUNK_HAS_LETTERS = 2,  /* all that have changed. Without it a chunk has no removals and no consumers */
	CHUNK_IS_SUPPORTED = 4, /* in each answer to READ_IS_SUPPORTED. Until level 11: a copy of 0.7.0 demands it */
	CHUNK_ASKS_READER = 8,  /* for ITEM_READER: the origin keeps tombstones for the copy */
};
struct chunk_head {
	uint64_t flags, index;
	uint64_t after, through;     /* the chunk has the sequences above the first, up to the second */
	uint64_t after_time_ns;      /* 0: not known */
	uint64_t first_seq, end_seq; /* of the origin, after the read */
	uint64_t lag, order;
	struct history history;
	uint64_t counts[SET_COUNT];
	uint64_t letters_last_id, letters_discarded, letters_copied_id;
};

static inline bool chunk_lists_consumers(const struct chunk_head *h)
{
	return (h->flags & CHUNK_HAS_LETTERS) && h->through >= h->history.last;
}

enum item_kind {
	ITEM_LIVE = 1, /* a message */
	ITEM_DELAYED,
	ITEM_HELD, /* by dead letters, which precede it */
	ITEM_ID,   /* of a removed message */
	ITEM_LETTER,
	ITEM_CONSUMER,
	ITEM_WORDS,              /* the members of a set in a range */
	ITEM_WINDOW,             /* of a request: digests of ranges of a set */
	ITEM_KNOWN,              /* of a request: digests of consumers */
	ITEM_REMOVED,            /* members of a set that were removed since the request's cursor */
	ITEM_SOURCE,             /* a row of the state of a mirror or source, or that of the old keys */
	ITEM_CURSOR,             /* of a chunk, and of the next request */
	ITEM_HISTORY,            /* of a chunk. In a request it asks for the times around the copy's last one */
	ITEM_SOURCE_WITH_EPOCHS, /* only in bytes: it is read and written as ITEM_SOURCE */
	ITEM_LOST,               /* ranges of sequences that the origin has given up as lost */
	ITEM_FREED,              /* sequences of cancelled jobs, whose ids may be used again */
	/* The next number is reserved. */
	ITEM_GROUP_PARTS = ITEM_FREED + 2, /* in place of ITEM_CONSUMER: the head of a large one, and its next parts */
	ITEM_GROUP_CURSOR, /* of a request, after a chunk had such an item: what the copy has of that consumer */
	ITEM_READER,       /* of a request, after CHUNK_ASKS_READER */
	ITEM_KIND_END
};
/* A place in the removals that a leader of the origin has recorded (stream_removals_watch). */
struct removals_cursor {
	uint64_t term, number;
	uint64_t waited_ns; /* of a chunk: from the arrival of the request to this place */
};
struct chunk_history {
	uint64_t group;          /* region_stream_id of the origin */
	int64_t leader_since_ns; /* differs after a start or an election */
	/* On request: the origin's first message that is later than the copy's last one, or its next sequence; and the message
	 * before that, or 0. */
	uint64_t newer_seq, older_seq;
	struct epochs epochs;
};
/* The copy and its own groups need no message up to passed_seq. */
struct region_reader {
	uint64_t side, passed_seq;
};
/* The slices are borrowed. */
struct item {
	enum item_kind kind;
	struct stream_msg msg;
	struct remembered_id id;
	struct dead_letter letter;
	uint64_t order;    /* of the letter */
	uint64_t digest;   /* of the consumer; 0: it did not fit */
	struct slice name; /* of the consumer */
	enum copy_set set; /* of words and windows, with the range in words of 64 members */
	uint64_t from, end;
	struct slice bytes; /* the consumer, if the request lacks its digest; pairs of u64; u64; a history */
	struct removals_cursor cursor;
	struct consumer_delta
		delta; /* of the parts of a group, whose head is in `bytes`; only the cursor in a request */
	struct mirror_row source;
	struct region_reader reader;
};
#define SET_WORDS_END (UINT64_MAX / 64 + 1)
enum { ITEM_PAIR_BYTES = 16 };

static inline bool item_is_consumer(const struct item *t)
{
	return t->kind == ITEM_CONSUMER || t->kind == ITEM_GROUP_PARTS;
}

void read_head_append(struct buf *b, const struct read_head *h);
void chunk_head_append(struct buf *b, const struct chunk_head *h);
void item_append(struct buf *b, const struct item *item);
/* Both check all items too, and leave them in *in. */
must_check bool read_open(struct slice *in, struct read_head *out);
must_check bool chunk_open(struct slice *in, struct chunk_head *out);
/* Returns false at the end, or at an invalid item. */
must_check bool item_next(struct slice *in, struct item *out);
uint64_t item_seq(const struct item *item);              /* that it takes; 0: none */
uint64_t item_bytes(const struct item *item);            /* of its record, without the overhead that every record has */
struct removals_cursor chunk_cursor(struct slice items); /* zeroed: they have none */
void chunk_history_append(struct buf *b, const struct chunk_history *h); /* as an item */
must_check bool chunk_history_find(struct slice items, struct chunk_history *out);
/* Returns true for a message of an atomic batch other than its last. */
bool header_leaves_batch_open(struct slice header);

#endif
