/* SPDX-License-Identifier: Apache-2.0 */
/* keys — the leader's table of the keys of a consumer that is ordered by key (order.c), or limits the running messages of a
 * key (per_key.c). A key exists while it has a pending or a deferred message (key_backlog.c). */
#ifndef THEBES_CONSUMER_KEYS_H
#define THEBES_CONSUMER_KEYS_H

#include "consumer_internal.h"

enum { KEY_HEADER_NAME_MAX = 255 };
enum { SEEN_COUNT_MAX = 16 };

/* The place of a key in a list of struct order. */
struct key_turn {
	struct list link;
	struct list *list; /* NULL: none */
	uint64_t number;   /* rises over all lists: of two keys, the one with the lower number has waited longer */
};

struct order_key {
	uint64_t hash;     /* of the key. Two keys with one hash wait for each other, and each keeps its order */
	struct list queue; /* of struct pending; with an order the first, then the held ones by sequence */
	uint32_t pending_count, pending_by_priority[PRIORITY_LAST + 1];
	/* per_key.c: pending messages that are due and wait for a slot or for the key's turn, by their `priority` */
	struct heap blocked[PRIORITY_LAST + 1];
	uint32_t running_count, blocked_count, held_count; /* held: the blocked ones, while no slot is free */
	struct key_backlog *backlog;                       /* owned; NULL: no message is deferred */
	struct key_turn ready, unblocked;
};

/* How often the search has met each key (seen_keys.c). Zeroed, it is empty. */
struct seen_keys {
	uint32_t *slots; /* owned */
	uint32_t size, count;
	uint64_t last_seq;
};

/* The keys of a lane's unread messages, as far as they were noted (key_runs.c). Zeroed, it is empty. */
struct key_runs {
	struct key_run *ring; /* owned */
	uint32_t head, count, capacity;
};

struct order {
	char header[KEY_HEADER_NAME_MAX + 1]; /* the name of the header with the key; empty: the key is the subject */
	uint32_t slots;                       /* so many messages of a key may run; 0: one, and in order */
	bool is_leading;                      /* else the rest is empty */
	struct map keys;                      /* of struct order_key (owned) */
	struct list unread;                   /* of struct pending */
	struct list unread_retries;           /* the same, but each is read only when it is due */
	uint64_t held_count;                  /* pending messages that wait for their key */
	/* Keys that may run a further message, in turn: by the priority of their most urgent blocked one, and by the lane
	 * of their most urgent deferred one. A key may be in both, and each delivery moves it to the back of both. */
	struct list unblocked[PRIORITY_LAST + 1], ready[LANE_COUNT];
	uint64_t turn_count;
	struct list backlogs;
	size_t backlog_count;
	struct seen_keys seen;
	struct key_runs runs[LANE_COUNT];
	/* As charged to the account: the backlogs with `seen`, their prefetched messages, and the runs. */
	size_t backlog_bytes, prefetched_bytes, run_bytes;
};

static inline bool keys_are_ready(const struct consumer *c, unsigned lane)
{
	return c->order && !list_is_empty(&c->order->ready[lane]);
}

static inline struct order_key *keys_first_ready(const struct consumer *c, unsigned lane)
{
	ASSERT(keys_are_ready(c, lane));
	return CONTAINER_OF(c->order->ready[lane].next, struct order_key, ready.link);
}

static inline bool consumer_limits_keys(const struct consumer *c) { return c->order && c->order->slots; }

/* order.c */
void key_update(struct consumer *c, struct order_key *key); /* after each change of the key; may free it */

/* per_key.c */
bool per_key_admits_new(const struct order *o, const struct order_key *key, unsigned lane);
/* Counts the key's held messages. Returns the list of `unblocked` to which the key belongs, or NULL. */
struct list *per_key_update(struct order *o, struct order_key *key);
void per_key_unlink(struct pending *p);
void per_key_on_priority(struct pending *p); /* it had none before; needs p->key */
bool per_key_enqueue(struct pending *p);     /* returns true if the due message now waits for the turn of its key */
bool per_key_block(struct pending *p);       /* the same, but only if the key has no free slot */
struct pending *per_key_next_unblocked(const struct consumer *c); /* NULL */
/* Returns true if a retry is due, or has waited for a slot that is now free. */
bool consumer_has_ready_retry(const struct consumer *c);

/* seen_keys.c */
/* Returns the number of the key's messages with this one, up to SEEN_COUNT_MAX. It is too low after a table has filled
 * up, and rarely too high. */
unsigned seen_keys_add(struct seen_keys *s, uint64_t hash, uint64_t seq);
void seen_keys_deinit(struct seen_keys *s); /* leaves it empty */
static inline bool seen_keys_is_full(const struct seen_keys *s) { return s->count == s->size / 2; }
static inline size_t seen_keys_bytes(const struct seen_keys *s) { return s->size * sizeof *s->slots; }

/* key_runs.c */
void key_runs_add(struct consumer *c, unsigned lane, uint64_t seq, uint64_t hash); /* if the memory allows it */
/* Returns true if the key of this message was noted. Forgets the lane's earlier messages. */
bool key_runs_find(struct consumer *c, unsigned lane, uint64_t seq, uint64_t *hash);
void key_runs_trim(struct consumer *c); /* forgets the messages that the lanes have passed */
void key_runs_drop(struct consumer *c);

/* key_backlog.c */
/* Returns true if the search defers this message although its key is not busy. */
bool keys_note_seen(struct consumer *c, uint64_t hash, uint64_t seq);
void key_defer(struct consumer *c, struct order_key *key, const struct stream_msg *m);
/* Returns the most urgent lane with a deferred message of the key. Frees an empty backlog, and returns LANE_COUNT. */
unsigned key_backlog_trim(struct consumer *c, struct order_key *key);
uint64_t key_deferred_count(const struct order_key *key); /* may include removed messages */
/* Returns the next message of the lane's ready keys. 0: there is none, or the turn has no further work. */
uint64_t keys_next_deferred(struct consumer *c, unsigned lane);
bool keys_backlogs_are_full(const struct consumer *c);
void keys_drop_caches_under_pressure(struct consumer *c);
void keys_drop_backlogs(struct consumer *c);

/* key_prefetch.c. These concern the message that keys_next_deferred has returned. */
struct prefetched;
/* Returns its copy, which is valid until prefetched_unref(*ref); NULL: it has to be read. */
const struct stream_msg *keys_find_prefetched(struct consumer *c, unsigned lane, struct prefetched **ref);
void prefetched_unref(struct prefetched *p);
void keys_aim_read(struct consumer *c, unsigned lane, struct stream_read *r);        /* sets its limits and place */
void keys_keep_read(struct consumer *c, unsigned lane, const struct stream_read *r); /* before the delivery */

#endif
