/* SPDX-License-Identifier: Apache-2.0 */
/* checkpoint — the data of one checkpoint. The loop prepares it (checkpoints.c), and the worker carries it out
 * (checkpoint.c). The worker uses copies of the loop's data. The loop reads the results when the job is done. */
#ifndef THEBES_LOG_CHECKPOINT_H
#define THEBES_LOG_CHECKPOINT_H

#include "log_internal.h"

/* Sequences in ascending order. */
struct seq_set {
	ARRAY(uint64_t);
};
/* Adds the sequences in (before, last] whose records the owner has to erase (S15). */
void seq_set_add_erasable(struct seq_set *set, const struct log_group *g, uint64_t before, uint64_t last);
/* Returns the entry as it is to be stored: `entry` itself, or a copy in `copy` without the records in `erase`. The
 * entry must have been verified. */
struct slice entry_without(const struct seq_set *erase, struct entry_head *h, struct slice entry, struct buf *copy);

/* The damage that the worker has found in one group. A range is cleared when its damage turns out to be dead. */
struct checkpoint_damage {
	struct segment_range in_copies, in_unapplied, in_segment;
	struct fetch_items copies;    /* the damaged ones */
	struct buf intact;            /* owned: these entries with only their intact records */
	struct segment_survey survey; /* owned: of the segment with `in_segment` */
};

struct checkpoint_group {
	struct log_group *g; /* borrowed, used only by the loop; NULL once the group was deleted or installed */
	bool is_notified;    /* the same owner is still attached */
	uint64_t id;
	struct segment_place place;
	struct fetch_items copies;    /* entries to copy to segments, in order of index */
	struct fetch_items unapplied; /* entries that are not applied: they move to the head of the journal (S12) */
	uint64_t hole_to;             /* some entries below this index were left out */
	bool is_captured;             /* the capture has begun; the entries are not examined again */
	bool is_installed, needs_dir;
	bool seals_tail;      /* the last segment is sealed, full or not */
	bool seals_copies;    /* so is the segment with the last copied entry */
	bool is_in_doubt;     /* the group was in doubt when its state was captured */
	bool is_state_bad;    /* set by the worker: the installed state is damaged */
	uint64_t state_bytes; /* S19: of the state file of an install */
	uint32_t state_crc;
	struct state_batch batch;        /* owned: the captured state behind that in `file` */
	struct batch_file file;          /* owned: the spooled part of the capture, or the installed state */
	struct group_meta meta;          /* owned: the new metadata; the worker completes its segments */
	struct segment_list dropped;     /* owned: segments that are no longer in `meta` */
	struct checkpoint_damage damage; /* owned: found by the worker */
	struct segment_list list;        /* owned, the worker's result: the new segments */
	struct buf moved;                /* owned, the worker's result: the entries of `unapplied` */
	struct buf meta_bytes;           /* owned, used only by the worker */
	uint64_t checkpointed_count;
	struct rewrite_plan *rewrite; /* owned, or NULL */
	struct seq_set erase;         /* owned: sequences to erase from the entries in `copies` (S15) */
};

struct capture_spool {
	struct state_spool spool;
	uint64_t held_bytes;    /* in memory, of the groups that are examined */
	uint64_t counted_bytes; /* of the spool, in the node's counter */
	bool is_allowed;
	bool is_writing; /* a job uses the spool, the list of groups, and their `batch` and `file` */
	enum err result;
};

struct checkpoint {
	struct io_job job;
	struct pace pace;
	struct log *log;
	uint64_t number, use, begun_ns;
	uint64_t moves_bytes; /* upper limit for the bytes of moved entries, determined at the beginning */
	uint64_t sync_number; /* the block that must be durable before the worker begins */
	/* progress of checkpoint_examine */
	uint64_t cursor_id, cursor_index;
	struct checkpoint_group *examining; /* borrowed: the group that the last slice did not finish */
	uint64_t examining_to;
	uint64_t dead_count;
	ARRAY(struct checkpoint_group *) groups; /* owned */
	struct capture_spool spooling;
	/* for the worker */
	char *groups_dir;       /* owned */
	bool syncs_tree;        /* one sync for the remaining files of the checkpoint */
	struct io_file **files; /* owned array of borrowed files: the slots */
	uint32_t slot_count;
	struct state *state;
	struct encryption *encryption; /* borrowed; may be NULL */
	struct state_copy *state_copy; /* borrowed from the log; during the job only the checkpoint pool uses it */
	uint64_t segment_bytes_max;
	ARRAY(uint64_t) drops; /* groups whose state is deleted */
	struct state_head head;
	enum err result;
	bool is_state_failure;
	bool has_found_damage; /* in a group that was not in doubt; nothing was committed */
	/* recording */
	struct log_req recorded;
	struct list reqs; /* of log_req.link */
};
/* examine.c: continues to examine the groups where the last slice ended. Returns true if all groups are finished. */
bool checkpoint_examine(struct checkpoint *r);
/* Excludes the group from the checkpoint if the last slice did not finish it. It is examined again if it still
 * exists. */
void checkpoint_drop_unfinished(struct checkpoint *r, const struct log_group *g);
/* capture_spool.c: the examination continues when the job that this starts is done. */
bool capture_spool_is_due(const struct checkpoint *r);
void capture_spool_start(struct checkpoint *r);
/* checkpoint.c */
void checkpoint_run(struct io_job *job);
/* Commits a checkpoint that has stopped at has_found_damage. Its segments have the intact records already. */
void checkpoint_run_commit(struct io_job *job);
struct segment_range checkpoint_range_join(struct segment_range a, struct segment_range b);
void checkpoint_free(struct checkpoint *r);
void checkpoint_group_free(struct checkpoint_group *rg);

/* ---- rewriting segments without dead entries (rewrite.c) ---- */

/* One entry of the segments to rewrite. The plan is made between checkpoints, and the next checkpoint applies it. */
struct rewrite_row {
	uint64_t index, seq_last, term;
	uint32_t body_bytes;
	uint16_t records;
	uint8_t kind;
	bool is_dead;
	bool is_thinned; /* only its messages in the plan's `live` are kept */
	bool is_erased;  /* contains records to erase */
};
struct rewrite_plan {
	struct io_job job;
	struct pace pace; /* of the job that makes the plan */
	struct log *log;
	/* borrowed, used only by the loop; NULL once the group was deleted, installed or detached */
	struct log_group *g;
	struct segment_place place;
	char *dir;                   /* owned: used by `place` */
	struct segment_list from;    /* owned: the adjacent segments to replace */
	struct segment_info written; /* the segment that replaces them */
	uint64_t seq_before;
	struct rewrite_row *rows; /* owned */
	uint32_t count, cap;
	uint32_t asked, dead_count, at;
	uint64_t dead_bytes, bytes;
	struct segment_range bad;
	enum err result;
	bool is_reading, is_ready;
	bool is_sample;      /* it only reads the first entries, and rewrites nothing */
	struct seq_set live; /* owned: live messages of the thinned rows */
	/* S15: the plan was made to erase the records in `erase`, if the segment contains any */
	bool erases;
	struct seq_set erase; /* owned */
	uint32_t erase_count; /* rows that contain such records */
	struct buf entry;     /* owned: used only by the worker */
	/* S26: the plan replaces `span` by `repaired`, and reads no segment. `from` is set when a checkpoint takes it */
	bool repairs;
	struct log_span span;
	struct buf repaired; /* owned */
	/* S27: the plan was made to get rid of damage. It does not read the dead damage in `left_out` */
	bool drops_damage;
	struct segment_survey left_out; /* owned */
	struct segment_survey found;    /* owned: of the segment in which the worker has found `bad` */
};
void rewrite_plan_free(struct rewrite_plan *p);
/* Returns a plan for `count` segments from position `at`, owned by the caller. */
struct rewrite_plan *rewrite_plan_new(struct log *l, struct log_group *g, uint32_t at, uint32_t count);
/* compact.c: notes where the sequences of the sampled segment begin. */
void compact_take_sample(const struct rewrite_plan *p);
/* repair.c: sets p->from to the segments in p->span. Returns false if one of them reaches beyond it. */
bool repair_find_segments(struct rewrite_plan *p, const struct segment_list *list);
/* Returns the plan for this group, now owned by the caller. Returns NULL if no plan is complete or its segments are
 * no longer in the list. */
struct rewrite_plan *rewrite_take(struct log *l, const struct log_group *g, const struct segment_list *list);
/* Returns the index after the last entry that the plan leaves out or shortens, or 0. */
uint64_t rewrite_hole_to(const struct rewrite_plan *p);
/* Judges the damage that the worker has found, and passes the result of a plan that erases records to secure_erase.c. Called
 * after the worker's part of the checkpoint. */
void rewrite_outcome(struct log *l, const struct rewrite_plan *p);
/* Writes the new segment and puts it in the place of the old ones in the list. Runs on the checkpoint worker. */
must_check enum err rewrite_apply(struct io *io, struct rewrite_plan *p, struct segment_list *list);

#endif
