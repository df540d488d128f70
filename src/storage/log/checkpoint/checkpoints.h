/* SPDX-License-Identifier: Apache-2.0 */
/* checkpoints — functions and state of the checkpoints that the rest of the log uses. checkpoint.h has the data of one
 * checkpoint. */
#ifndef THEBES_LOG_CHECKPOINTS_H
#define THEBES_LOG_CHECKPOINTS_H

#include "checkpoint/deferral.h"
#include "log_group.h"

enum checkpoint_phase {
	CHECKPOINT_IDLE,
	CHECKPOINT_EXAMINE, /* finds dead entries, captures state */
	CHECKPOINT_SYNC,    /* waits until the journal is durable up to the captured state */
	CHECKPOINT_WORK,    /* a worker writes segments and state */
	CHECKPOINT_RECORD,  /* waits until CHECKPOINT is durable */
};
/* A pass over the segments (compact.c). */
struct compact {
	struct io_timer rest; /* until the next pass */
	bool is_passing, repeats_pass, needs_checkpoint;
	uint64_t number; /* of the journal's last block when the pass began */
	uint64_t begun_ns;
	uint64_t group, index;    /* the segment examined last */
	uint64_t gain;            /* bytes that the next checkpoints free */
	uint64_t flushed_bytes;   /* applied and in the journal when a pass last requested a checkpoint for them */
	uint64_t dead_tail_bytes; /* in the small tails without live messages that this pass has found */
	bool is_space_scarce;     /* when the pass began: small gains count too */
	bool takes_small_tails;
	uint32_t examined_count;
};
struct checkpoint;
struct checkpoints {
	enum checkpoint_phase phase;
	struct checkpoint *checkpoint;          /* owned, while one is under way */
	struct checkpoint_record recorded;      /* the last CHECKPOINT in the journal */
	uint64_t stored_checkpoint, stored_sum; /* the content of the state store */
	uint64_t checkpointed_use;              /* last use of the journal that was checkpointed */
	uint64_t checkpoint_next;               /* numbers are never used twice */
	struct io_timer step;                   /* runs the next slice of work */
	struct io_timer retry;                  /* after a failed checkpoint (S16) */
	bool lacked_space;                      /* was the cause of that failure */
	bool avoids_spool;                      /* until a checkpoint succeeds: its spool may have been the cause */
	bool is_stopped;                        /* both files of the state store are damaged */
	bool is_requested;
	uint64_t requested_number; /* the block that must be durable before the requested checkpoint begins */
	/* of log_req.link: requests of log_checkpoint_now, completed with the next checkpoint that begins */
	struct list requests;
	bool has_orphans; /* a start found orphaned segments: a checkpoint is started to unlink them */
	/* checkpoints that are still needed to unlink trimmed segments; they are started while disk space is low */
	unsigned unlinks_pending;
	struct unlink_job *unlink_job; /* owned, while it runs */
	struct list pending_unlinks;   /* of struct pending_unlink.link: files of groups, and segments, to unlink */
	/* None of them is ripe before this block is durable, or a checkpoint after this one. A block 0: not known. */
	uint64_t unlinks_await_block, unlinks_await_checkpoint;
	bool is_recorded_durable;
	/* consecutive checkpoints that had to move entries, with no other activity in the journal */
	unsigned moves_in_row;
	struct rewrite_plan *rewrite; /* owned, or NULL */
	struct compact compact;
	struct deferral deferral;
};
void checkpoints_init(struct log *l);
void checkpoints_deinit(struct log *l);
/* Starts a checkpoint if one is due, or continues the current one. Called at the end of every turn. */
void checkpoints_step(struct log *l);
bool checkpoints_is_busy(const struct log *l);
/* Returns true if more than half of the space for clients is in use, or at most one slot is free. */
bool checkpoints_lack_slots(const struct log *l);
/* Drops the group's data from the checkpoint in progress. Called when the group is removed. */
void checkpoints_forget_group(struct log *l, struct log_group *g);
/* Stops calling the owner's functions. Called when the owner is detached. */
void checkpoints_forget_owner(struct log *l, struct log_group *g);
/* Notes that an owner needs fewer entries than before (log_trim). */
void checkpoints_trimmed(struct log *l);
/* Adds CHECKPOINT to the journal. */
void checkpoints_record(struct log *l, const struct checkpoint_record *s);
/* Fills in the group's value for the state store from memory. *out is zeroed; the caller calls group_meta_deinit. */
void checkpoints_meta(const struct log_group *g, struct group_meta *out);

/* ---- unlinking files (unlink_queue.c) ---- */

/* Unlinks a group's files when the block is durable: those of one generation, or (0) all, and then drops its state
 * with the next checkpoint. */
void checkpoints_unlink_later(struct log *l, uint64_t id, uint64_t generation, uint64_t after_block);
/* Does the same with all files of the group's present generation, except the segments that the next one keeps (S30). Call it
 * before the group gets that list. */
void checkpoints_unlink_later_replaced(
	const struct log_group *g, const struct segment_list *next, uint64_t after_block);
/* Unlinks the files of an earlier generation that the group's list lacks, when the checkpoint after this one is recorded. */
void checkpoints_unlink_later_earlier(const struct log_group *g, uint64_t generation, uint64_t checkpoint);
/* Unlinks a segment to which this checkpoint's meta no longer refers, when the following checkpoint is recorded
 * (S13). */
void checkpoints_unlink_later_segment(
	struct log *l, const struct log_group *g, const struct segment_info *s, uint64_t checkpoint);
/* Unlinks the file `state` of an install, after this checkpoint moved it to the state store. */
void checkpoints_unlink_later_state(struct log *l, const struct log_group *g, uint64_t checkpoint);
void checkpoints_forget_unlinks(struct log *l);
/* Returns true if orphaned segments may still exist. Such a file may have the name that a rewrite gives to its own file, so
 * it is unlinked first. */
bool unlink_has_orphans(const struct log *l);
void unlink_step(struct log *l);
void unlink_deinit(struct log *l);
struct pending_unlink {
	struct list link; /* checkpoints.pending_unlinks */
	uint64_t group, generation;
	uint64_t after_block, after_checkpoint;
	uint64_t dropped_in; /* the checkpoint that drops the group from the state store */
	bool needs_drop, needs_unlink, is_busy;
	/* UNLINK_FILES waits for a block, the others for a checkpoint. */
	enum unlink_kind { UNLINK_FILES, UNLINK_EARLIER_FILES, UNLINK_SEGMENT, UNLINK_STATE } kind;
	struct segment_info segment;
	struct segment_list kept; /* owned: the segments that stay in a directory whose files are unlinked */
};

/* ---- rewriting segments (rewrite.c) ---- */

void rewrite_step(struct log *l);
void rewrite_deinit(struct log *l);
/* Plans to rewrite these adjacent segments as one, without dead entries. There must be no other plan. */
void rewrite_begin(struct log *l, struct log_group *g, uint32_t at, uint32_t count);
/* Reads the first entries of a segment, for compact_take_sample. There must be no other plan. */
void rewrite_sample(struct log *l, struct log_group *g, uint32_t at);
/* Plans to rewrite one segment without the damage in its survey, which must be dead. There must be no other plan. */
void rewrite_without_damage(struct log_group *g, uint32_t at, const struct segment_survey *s);
/* Returns true if a plan for the group is complete and waits for a checkpoint; g NULL: for any group. */
bool rewrite_is_ready(const struct log *l, const struct log_group *g);
void rewrite_forget_group(struct log *l, const struct log_group *g);

/* Begins to search one segment for records to erase. erase.is_passed is set once it contains none. Returns false if
 * there is another plan, or the log is closing. */
must_check bool rewrite_erase(struct log *l, struct log_group *g, uint32_t at);

/* ---- finding segments in which little is alive (compact.c) ---- */

void compact_init(struct log *l);
void compact_deinit(struct log *l);
/* Continues as far as possible. Called by checkpoints_step. */
void compact_step(struct log *l);
/* Returns true if the last pass found enough to free for a checkpoint of its own, or the state store awaits one. */
bool compact_needs_checkpoint(const struct log *l);
/* Returns true if nothing is alive in the group's segment at this position, in the owner's current state. */
bool compact_is_dead(const struct log_group *g, uint32_t at);
/* Records that a plan found `live_bytes` alive in a segment, far more than the owner's estimate. The segment is then not
 * read again before the estimate has fallen in proportion. */
void compact_correct_estimate(struct log_group *g, const struct segment_info *planned, uint64_t live_bytes);
/* Returns true if the segment still grows, and a checkpoint is to seal it before it appends any entries. */
bool compact_seals_tail(const struct log_group *g, uint32_t at, bool appends);

/* ---- erasing (secure_erase.c) ---- */

enum erase_phase {
	ERASE_IDLE,
	/* checkpoints the entries of the journal, without the records to erase */
	ERASE_ENTRIES,
	ERASE_SEGMENTS,  /* rewrites, one by one, the segments that contain records to erase */
	ERASE_RING,      /* waits until the old segments are unlinked, and every slot was free and zeroed */
	ERASE_ABANDONED, /* removes the data of failed checkpoints from the groups' directories */
};
struct erase {
	enum erase_phase phase;
	struct io_timer begin;          /* erasing was requested, and begins when this fires */
	struct io_timer retry;          /* during erasing: tries again after a step that could not continue */
	bool sweeps;                    /* requested by erase_sweep: no owner is notified when it is done */
	uint64_t last_use;              /* all journal records to erase are in uses up to this one */
	uint64_t group, seq;            /* current position in the segments */
	uint64_t seq_next;              /* where to continue after the segment that is being examined */
	bool is_passed;                 /* that segment contains no more records to erase */
	bool is_failed;                 /* that segment is damaged */
	uint64_t checkpoints_requested; /* checkpoints requested since the last one that freed a slot */
	uint64_t oldest_use;            /* journal.oldest_use at that time */
	uint64_t begun_ns, ended_ns, lasted_ns;
	uint32_t slots_zeroed, segments_written;
	struct abandoned_data_job *abandoned_job; /* under way */
};
void erase_init(struct log *l);
void erase_deinit(struct log *l);
/* Continues as far as possible. Called by checkpoints_step. */
void erase_step(struct log *l);
void erase_forget_owner(struct log_group *g);
/* Starts erasing for a group that is removed before its erasing was done: its segments are unlinked, and its
 * records in the journal are zeroed. */
void erase_sweep(struct log *l);
/* Removes from the group's directory the data of checkpoints that never took effect (abandoned_data.c). Call it only
 * while no checkpoint is running. When it ends it calls checkpoints_step, with g->erase_failed set if it failed. */
void abandoned_data_begin(struct log *l, struct log_group *g);
void abandoned_data_deinit(struct log *l);

#endif
