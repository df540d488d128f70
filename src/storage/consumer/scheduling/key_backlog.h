/* SPDX-License-Identifier: Apache-2.0 */
/* key_backlog — the deferred messages of one key, for key_backlog.c and key_prefetch.c. */
#ifndef THEBES_CONSUMER_KEY_BACKLOG_H
#define THEBES_CONSUMER_KEY_BACKLOG_H

#include "scheduling/keys.h"
#include "thebes/base/varint.h"

/* Rising sequences. */
struct seq_queue {
	uint64_t first, last; /* first 0: it is empty */
	struct buf distances; /* of those after the first, from `at` on */
	size_t at;
};

struct seq_cursor {
	uint64_t seq; /* 0: behind the last one */
	struct slice rest;
};

static inline struct seq_cursor seq_queue_begin(const struct seq_queue *q)
{
	return (struct seq_cursor) { q->first, slice_from(buf_slice(&q->distances), q->at) };
}

static inline void seq_cursor_advance(struct seq_cursor *at)
{
	uint64_t distance;
	at->seq = uvarint_take(&at->rest, &distance) == OK ? at->seq + distance : 0;
}

struct key_prefetch {
	struct prefetched *copies; /* shared (ref); may be NULL */
	uint32_t window_bytes;     /* of the last read */
	/* Where the records from next_seq on begin. `bytes` is the size of the key's last record; 0: not known. */
	struct record_place next_place;
	uint64_t next_seq;
};

struct key_backlog {
	struct list link; /* in order.backlogs */
	struct order_key *key;
	uint64_t count;
	size_t charged_bytes;
	struct seq_queue lanes[LANE_COUNT];
	struct key_prefetch prefetch;
};

/* key_backlog.c: replaces a charge, in *total and in the lasting memory of the account. */
void keys_recharge(struct consumer *c, size_t *total, size_t old_bytes, size_t new_bytes);

/* key_prefetch.c */
void key_prefetch_drop(struct consumer *c, struct key_prefetch *p);
void key_prefetch_trim(struct consumer *c, struct key_prefetch *p); /* drops copies that are no longer deferred */

#endif
