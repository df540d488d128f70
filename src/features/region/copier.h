/* SPDX-License-Identifier: Apache-2.0 */
/* copier — the task on the leader of a frozen stream. Each round asks the origin for a chunk, and adds it to an update.
 *
 *   IDLE ──> SYNCING ──> ASKING ──the update is complete──> ORDERING ──> STORING ──> IDLE
 *                          ├──it needs more chunks──> IDLE
 *                          └──the stream has messages of another history──> DIVERGED, until the controller replaces it
 *
 * Any failure leads to IDLE. The update survives those of the link. */
#ifndef THEBES_REGION_COPIER_H
#define THEBES_REGION_COPIER_H

#include "update.h"

enum copier_phase { COPIER_IDLE, COPIER_SYNCING, COPIER_ASKING, COPIER_ORDERING, COPIER_STORING, COPIER_DIVERGED };

/* The search for the members of a set that the origin has removed. */
struct copier_search {
	uint64_t word, next_word; /* of the next window, and of the one after it */
	bool differs, has_ended;  /* has_ended: a pass over the whole set has, under this leader of the origin */
};

struct copier {
	struct task *task;        /* borrowed */
	struct region_link *link; /* shared (ref); may be NULL */
	struct region_state state;
	enum copier_phase phase;
	struct io_timer timer;
	struct region_call call;
	struct local_call local_call; /* when it saves messages */
	struct copier_sync *sync;     /* owned until it is done; may be NULL */
	struct update *update;        /* owned; may be NULL */
	struct update_plan plan;      /* from ORDERING on */
	struct {
		struct local_call call;
		struct buf mirrored; /* the name of the stream whose copy has to reach `seq` first */
		uint64_t seq;
		int64_t since_ns;
		bool may_store;
	} order;
	struct copy_position position;
	struct copier_search searches[SET_COUNT];
	struct removals_cursor cursor; /* zeroed: before the first chunk, and after a failure */
	struct buf known;              /* the digests of the consumers that equal the origin's */
	struct buf group_cursors;      /* ITEM_GROUP_CURSOR for those that come in parts */
	uint64_t seen_index, bytes_max;
	int64_t asked_wall_ns;
	struct chunk_history origin; /* of the last answer */
	bool has_checked_time;
	bool asks_for_times; /* see copier_match */
	bool reports_reader; /* the last chunk had CHUNK_ASKS_READER */
	bool has_letters;    /* of this leader of the origin: it may have given their orders to others */
	bool reaches_origin; /* the update that is being stored makes the copy equal to the origin */
	/* for its status */
	uint64_t lag, origin_last;
	uint64_t end_stored_ns; /* when origin_last was last stored without an update */
	uint64_t common;        /* with DIVERGED: the last sequence that the origin has too */
	uint64_t failures, answered_ns;
	bool has_progressed;     /* it has stored or kept a chunk */
	bool is_current;         /* the copy has the state of the last answer */
	bool is_drained;         /* and the origin is fenced */
	bool is_outrun;          /* the origin has replaced its messages faster than they came */
	bool is_origin_outdated; /* as its last answer shows */
	struct buf problem;
};

/* copier.c */
void copier_start(struct task *t, const struct object *object);
void copier_stop(struct task *t);

/* copier_history.c */
struct copier_match {
	uint64_t shared_seq;
	bool is_proven;      /* by an epoch */
	bool is_same_stream; /* the origin is not one that was created again */
	bool needs_times;    /* the result holds only after the origin has searched for the copy's last time */
};
struct copier_match copier_match_history(const struct copier *c, const struct stream *s, const struct chunk_head *h);
/* Returns the sequence before the copy's first message that the origin has lost by damage; UINT64_MAX: it has none. */
uint64_t copier_seq_before_loss(const struct stream *s, struct slice items);
/* Returns true if the origin is only shorter than the copy, and will get the same messages again. */
bool copier_awaits_mirror(const struct stream *s, const struct chunk_head *h, struct copier_match match);
bool chunk_has_other_time(const struct chunk_head *h, int64_t own_ns); /* for the message `after` */

/* copier_order.c */
void copier_order_begin(struct copier *c, const struct stream *s);
bool copier_order_allows(struct copier *c); /* false: the copier's timer fires when it is worth asking again */

/* copier_plan.c */
enum copier_choice { COPIER_COLLECTS, COPIER_STORES, COPIER_DISCARDS };
/* Decides on the update after a chunk was added. Sets *plan with COPIER_STORES. */
enum copier_choice copier_plan(struct copier *c, struct stream *s, struct update_plan *plan);

#endif
