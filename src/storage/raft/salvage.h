/* SPDX-License-Identifier: Apache-2.0 */
/* salvage — collects the content of a damaged replica from all replicas, without a leader (S26). This disk is asked
 * first, and the other members, the *donors*, for what it lacks. The result is a series of entries in order of index:
 *
 *   applied entries   salvage.c: only the messages that are alive in the owner's state, found by their sequences. So a
 *                     donor that is behind cannot bring a deleted message back
 *   later entries     salvage_tail.c: whole, found by their indexes
 *
 * The records of one entry may come from several replicas. A donor's entry counts only if it is provably the one that
 * belongs at its index. A donor that is up is awaited however slow it is. */
#ifndef THEBES_RAFT_SALVAGE_H
#define THEBES_RAFT_SALVAGE_H

#include "group.h"

#include "thebes/pack.h"

/* ---- for the users ---- */

enum { SALVAGES_MAX = 4 }; /* of repairs and inspections on a node; a repair holds a segment in memory */

struct salvage;
struct salvaged {
	struct slice entries; /* borrowed until the next call; empty: the end of the selection */
	bool is_partial;      /* one entry behind the applied ones, which may lack records */
};
typedef void salvage_fn(void *arg, const struct salvaged *found);

struct salvage *salvage_new(struct group *g, salvage_fn *found, void *arg);
/* Frees it, now or when its read ends. `found` is not called any more. Also for NULL. */
void salvage_stop(struct salvage *s);
/* Makes it wait for the donors that are in reach now, even if they go down later. */
void salvage_await_donors(struct salvage *s);
void salvage_select(struct salvage *s, const struct log_span *span); /* of applied entries */
void salvage_select_all(struct salvage *s);
/* Calls `found` once, later, with the next entries of the selection. */
void salvage_next(struct salvage *s);
const struct group_loss *salvage_loss(const struct salvage *s); /* of all selections so far */
bool salvage_met_damage(const struct salvage *s);               /* on this disk, in this selection */
/* Copies salvaged entries without the messages that have died since. */
void salvage_drop_dead(const struct group *g, struct slice entries, struct buf *out);

/* ---- fetch.c: reads entries from this disk, for this replica or another one ---- */

struct fetch_read;
typedef void fetch_fn(void *arg, const struct frame_fetch_result *result);
struct fetch_read *fetch_start(struct group *g, const struct frame_fetch *wanted, fetch_fn *done, void *arg);
void fetch_cancel(struct fetch_read *f);
void fetch_on_frame(struct raft_groups *r, const struct frame *f);

/* ---- salvage.c, salvage_tail.c ---- */

/* This replica, or a donor. */
struct salvage_source {
	uint64_t id;
	uint64_t lacks_until; /* it has nothing for positions below: sequences, or in the tail indexes */
	bool is_awaited;
};

/* An entry that is being put together from records. */
struct entry_builder {
	struct entry_head head; /* index 0: none */
	struct buf batch;
	bool packs; /* a record has come from a packed batch */
};

struct salvage_tail {
	uint64_t index, term;    /* of the last entry that is done */
	uint64_t next_index;     /* the next entry that this disk has behind the missing one; 0: none */
	uint32_t next_prev_term; /* of that entry; 0: unknown */
	struct buf partial;      /* owned: what was found so far of the entry behind `index` */
	bool has_missed;         /* an entry is missing behind the last sequence */
};

struct salvage {
	struct group_op op;
	struct list link; /* in group_repair.salvages */
	salvage_fn *found;
	void *arg;
	struct salvage_source sources[2 * GROUP_MEMBERS_MAX + 1]; /* the first is this replica */
	unsigned source_count;
	struct log_span span;
	uint64_t seq; /* everything up to this sequence is done */
	bool has_tail, is_in_tail, met_damage;
	struct entry_builder entry;
	struct buf plain; /* owned: room for batch_plain */
	struct salvage_tail tail;
	struct buf out; /* owned: entries for `found` */
	bool is_out_partial;
	struct group_loss loss;
	/* the question in flight */
	struct frame_fetch question; /* id 0: none */
	unsigned asked;              /* position in `sources` */
	struct fetch_read *read;     /* owned by the group */
	struct io_timer timer;
};

void salvage_on_frame(struct group *g, struct frame *f);
/* Returns the first source that may have the position, or source_count. */
unsigned salvage_source_for(struct salvage *s, uint64_t position);
/* `source` is the body from which the record has come, as it is stored. */
void entry_builder_add(struct entry_builder *b, const struct entry_head *h, struct slice source, const struct record *r,
	struct buf *out);
void entry_builder_end(struct entry_builder *b, struct buf *out);

enum salvage_step { SALVAGE_ASKS, SALVAGE_GOES_ON, SALVAGE_ENDS };
void salvage_tail_begin(struct salvage *s);
/* Sets s->asked and s->question for SALVAGE_ASKS. */
enum salvage_step salvage_tail_step(struct salvage *s);
void salvage_tail_take(struct salvage *s, const struct frame_fetch_result *result);

#endif
