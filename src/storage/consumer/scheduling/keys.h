/* SPDX-License-Identifier: Apache-2.0 */
/* keys — the leader's table of the keys of a consumer that is ordered by key (order.c), or limits the running messages of a
 * key (per_key.c). A key exists while it has a pending or a deferred message (key_backlog.c). */
#ifndef THEBES_CONSUMER_KEYS_H
#define THEBES_CONSUMER_KEYS_H

#include "consumer_internal.h"

enum { KEY_HEADER_NAME_MAX = 255, RECENT_KEYS = 64 };

struct order_key {
	uint64_t hash;     /* of the key. Two keys with one hash wait for each other, and each keeps its order */
	struct list queue; /* of struct pending; with an order the first, then the held ones by sequence */
	uint32_t pending_count, running_count, blocked_count;
	/* per_key.c: pending messages that are due and wait for a slot, by their `priority` */
	struct heap blocked[PRIORITY_LAST + 1];
	struct key_backlog *backlog; /* owned; NULL: no message is deferred */
	struct list link_by_ready;
	struct list *ready; /* the list of struct order that has link_by_ready; NULL: none */
};

struct order {
	char header[KEY_HEADER_NAME_MAX + 1]; /* the name of the header with the key; empty: the key is the subject */
	uint32_t slots;                       /* so many messages of a key may run; 0: one, and in order */
	bool is_leading;                      /* else the rest is empty */
	struct map keys;                      /* of struct order_key (owned) */
	struct list unread;                   /* of struct pending */
	uint64_t held_count;                  /* pending messages that wait for their key */
	/* Keys that may run a further message, in turn: a blocked one, or else a deferred one of their most urgent lane. */
	struct list unblocked, ready[LANE_COUNT];
	struct list backlogs;
	struct recent_key {
		uint32_t hash, count;
		uint64_t seq; /* the last one: a message that no request takes is read again */
	} recent[RECENT_KEYS];
};

static inline bool keys_are_ready(const struct consumer *c, unsigned lane)
{
	return c->order && !list_is_empty(&c->order->ready[lane]);
}

/* order.c */
void key_update(struct consumer *c, struct order_key *key); /* after each change of the key; may free it */

/* per_key.c */
bool per_key_admits_new(const struct order *o, const struct order_key *key);
void per_key_unlink(struct pending *p);
bool per_key_block(struct pending *p); /* returns true if the due message now waits for a slot */
struct pending *per_key_next_unblocked(const struct consumer *c); /* NULL */
/* Returns true if a retry is due, or has waited for a slot that is now free. */
bool consumer_has_ready_retry(const struct consumer *c);

/* key_backlog.c */
void key_defer(struct consumer *c, struct order_key *key, const struct stream_msg *m);
/* Returns the most urgent lane with a deferred message of the key. Frees an empty backlog, and returns LANE_COUNT. */
unsigned key_backlog_trim(struct consumer *c, struct order_key *key);
uint64_t key_deferred_count(const struct order_key *key); /* may include removed messages */
/* Returns the next message of the lane's ready keys. 0: there is none, or the turn has no further work. */
uint64_t keys_next_deferred(struct consumer *c, unsigned lane);
bool keys_backlogs_are_full(const struct consumer *c);
void keys_drop_backlogs(struct consumer *c);

#endif
