/* SPDX-License-Identifier: Apache-2.0 */
/* log_group — a group of the log: its position, its entries outside the segments, and its doubts. */
#ifndef THEBES_LOG_LOG_GROUP_H
#define THEBES_LOG_LOG_GROUP_H

#include "encode.h"
#include "entry_locations.h"
#include "missing.h"
#include "recovery/partial.h"

enum {                           /* reasons why a group is in doubt (S7) */
	DOUBT_VOTE = 1,          /* a vote may be missing */
	DOUBT_ENTRIES = 2,       /* entries may be missing or stale */
	DOUBT_RECORDED = 4,      /* a DOUBT record or a table contains the doubt: only DOUBT_END clears it */
	DOUBT_STATE = 8,         /* its applied state is lost */
	DOUBT_CHECKPOINTED = 16, /* only in a DOUBT record: all entries in doubt were checkpointed then */
	DOUBT_ENDLESS = 32,      /* only in a DOUBT record: the end of the log may be lost too */
	DOUBT_APPLIED_ONLY = 64, /* only in a DOUBT record: see is_only_applied_damaged */
};

/* The reason of log_doubt_lost_end. A DOUBT record has the text, and a table the flag TABLE_OLDER_COPY. */
#define DOUBT_OLDER_COPY_REASON "the store is an older copy, and lacks what was stored after the copy was made"

/* Facts about a group that only the replay of the journal uses, at start (recovery/replay_entries.c). */
struct group_replay {
	bool is_in_journal; /* the journal mentions the group */
	bool has_make;      /* its MAKE was read, so the journal contains all its later records */
	/* the lowest entry that does not continue the entry before it (0: none), the term that the entry before it must
	 * have, and the lowest of further such entries */
	uint64_t mismatch;
	uint32_t mismatch_term;
	uint64_t mismatch_next;
	/* the log is proven up to here if all its entries are found, some of them as moved entries */
	uint64_t proof_index;
	/* the journal contains an open doubt about the entries from here on; 0: it does not */
	uint64_t recorded_doubt_from;
	bool has_new_doubt;                  /* this start itself found entries in doubt, beside the recorded doubt */
	struct segment_range maybe_replaced; /* entries that a lost record may have replaced; to 0: none */
	/* the part of these that an earlier start, which recorded the doubt, counted as missing. It judged them by the
	 * state that it had */
	struct segment_range recorded_missing;
	bool is_last_seq_unknown;      /* the entries lost last may have had any sequences */
	bool is_recorded_applied_only; /* the last record or table about its doubt says so */
	bool has_unrecorded_cause;     /* this start itself has found a reason for doubt */
};

struct log_group {
	struct log *log; /* borrowed */
	uint64_t id, generation;
	char *label;                     /* owned: log_group_label */
	const struct log_group_ops *ops; /* borrowed, NULL while detached */
	void *owner;

	uint64_t term, vote;
	uint64_t commit_index;
	uint64_t last_index, last_term, last_seq;
	uint64_t durable_index;
	uint64_t touched_block; /* the last block with a record of the group */
	uint64_t marked_use;    /* the last use of the journal whose slot summary contains the group */

	/* the index of the owner's state, from log_applied */
	uint64_t applied_index, applied_term, applied_conf_index;
	struct buf applied_conf; /* owned */

	/* the content of the state store */
	bool is_stored;
	uint64_t state_index, state_term, conf_index;
	struct buf conf; /* owned */
	/* entries up to here are in segments, or were left out as dead */
	uint64_t checkpointed_index, checkpointed_seq;
	uint64_t contiguous_from;
	uint64_t trim_index;          /* entries below it may be dropped */
	struct segment_list segments; /* owned */

	struct entry_locations locations; /* checkpointed_index + 1 .. last_index */
	/* entries behind a gap that damage left: readable until the group is appended to again (S6) */
	struct entry_locations after_gap;
	struct partial_entries partial; /* damaged entries without a location */
	uint64_t after_gap_bytes;       /* size of entries after a gap, as frames: part of unapplied_bytes */
	struct term_ranges terms;       /* terms of all known entries */
	uint64_t uncheckpointed_bytes;  /* of entries in `locations` */
	uint64_t unapplied_bytes;       /* of entries above applied_index, as frames */

	unsigned doubt; /* DOUBT_… */
	uint64_t doubt_from;
	bool is_end_lost; /* the doubt extends beyond `damaged`, to an unknown end */
	/* from the DOUBT record, at start: no later entry is lost, as far as is known; 0: no such limit */
	uint64_t recorded_doubt_to;
	uint64_t seq_bound; /* in doubt: no higher sequence can have been acknowledged */
	char *doubt_reason; /* owned, NULL if not in doubt */
	/* in doubt: nothing but applied entries is damaged, so the replica has forgotten no promise */
	bool is_only_applied_damaged;
	bool is_repair_stored; /* a checkpoint has stored the last log_repair_begin */

	struct segment_range damaged; /* checkpointed entries that are known to be damaged or missing */
	uint32_t unpack_ratio; /* plain to stored bytes in the last read that unpacks: sizes the next one; 0: none */
	struct missing missing;

	uint64_t generation_tried;      /* the highest generation that ever had a directory */
	struct log_install *install;    /* borrowed, while one is under way */
	bool is_committing;             /* log_install_commit is under way: nothing may be appended */
	bool is_installed;              /* INSTALL is recorded, and the state store does not contain it yet */
	uint64_t installed_state_bytes; /* of the file `state` of the install */
	uint32_t installed_state_crc;
	struct group_replay replay;
	bool has_marks;       /* the next checkpoint drops or seals segments of the group (compact.c) */
	bool needs_seal;      /* an install waits until all applied entries are in sealed segments (S30) */
	bool erase_requested; /* S15: the owner has requested erasing */
	bool is_erasing;      /* S15: erasing has begun after the request */
	bool erase_failed;    /* S15: some records could not be erased */
	bool erase_pending;   /* S15: the owner was detached before erasing was done */
	uint32_t epoch; /* raised when the plan of a read becomes invalid: by a checkpoint, install or truncation */
	/* raised when entries that a read may have returned become void: by an install or truncation, or when
	 * entries after a gap are dropped */
	uint32_t cuts;
};
static inline bool log_group_is_in_doubt(const struct log_group *g) { return g->doubt != 0; }
void log_group_set_in_doubt(struct log_group *g, unsigned why, uint64_t from, const char *fmt, ...) printf_like(4, 5);
/* Records a newly found doubt, so that the next start has it even if the damage is not found again. */
void log_group_record_doubt(struct log_group *g);
/* Returns true if the doubt is not recorded yet, or if its record covers only checkpointed entries and more is in
 * doubt. */
bool log_group_has_unrecorded_doubt(const struct log_group *g);
/* Returns true if only applied entries of the group are damaged. */
bool log_group_has_only_applied_damage(const struct log_group *g);
/* Records that groups with unknown ids may be missing (log_may_miss_groups). */
void log_record_missing_groups(struct log *l);
/* Puts the group in doubt after a read or a copy found that checkpointed entries are damaged. */
void log_group_damaged(struct log_group *g, struct segment_range bad, const char *what);
/* Does the same whatever these entries held. `why` is the whole reason. */
void log_group_lacks(struct log_group *g, struct segment_range bad, const char *why);
/* Puts the group in doubt after a checkpoint found that the state of an install is damaged. */
void log_group_lost_state(struct log_group *g);
void log_group_place(const struct log_group *g, struct segment_place *out);
/* Entries above the applied index and entries after a gap are counted as unapplied: they cannot be checkpointed, and
 * must be moved before their slot can be reused (S12). These functions add an entry to the counts of unapplied bytes,
 * or subtract it. The counts exist for each group, for each slot and for the log. */
void log_group_add_unapplied(struct log_group *g, const struct entry_location *r);
void log_group_remove_unapplied(struct log_group *g, const struct entry_location *r);
void log_group_clear_unapplied(struct log_group *g);
static inline bool log_group_is_unapplied(const struct log_group *g, uint64_t index)
{
	return index > u64_max(g->applied_index, g->checkpointed_index);
}
void log_group_truncate(struct log_group *g, uint64_t from);
/* Returns the last entry that can still be read, whole or in part, also behind a gap. */
uint64_t log_group_last_readable(const struct log_group *g);
/* Returns true if the segment held no messages. All that it recorded is then in the group's state. */
bool log_group_can_lose_segment(const struct log_group *g, const struct segment_info *info);
/* Logs that such a segment is lost, and marks its row for log_group_forget_lost_segments. */
void log_group_lose_segment(struct log_group *g, const struct segment_info *info, const char *what);
/* Removes the marked rows, so that nothing is appended to these segments. */
void log_group_forget_lost_segments(struct log_group *g);
/* Returns the last sequence up to `index`, judged by the entries that exist. Sequences of entries that damage took
 * are not included. */
uint64_t log_group_seq_at(const struct log_group *g, uint64_t index);

#endif
