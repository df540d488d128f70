/* SPDX-License-Identifier: Apache-2.0 */
/* The dead letters of a stream as part of its state machine (machine.h).
 *
 *   dead_letters.c          the table and its indexes
 *   dead_letters_apply.c    records, and their formats
 *   dead_letters_capture.c  values in the state store
 *   dead_letters_propose.c  the leader: requests, the policy, jobs
 *   dead_letters_purge.c    resent ones in a purge */
#ifndef THEBES_STREAM_DEAD_LETTERS_INTERNAL_H
#define THEBES_STREAM_DEAD_LETTERS_INTERNAL_H

#include "thebes/dead_letters.h"
#include "dirty_set.h"
#include "thebes/base/sorted_map.h"

struct dead_group { /* exists while it has dead letters */
	uint64_t count, local_count, by_cause[DEAD_CAUSE_COUNT];
	uint64_t highest_id;              /* may be that of a removed one */
	struct sorted_map by_seq, resent; /* of struct dead_entry, both by sequence */
	size_t n;
	uint8_t name[];
};

struct dead_entry {
	struct dead_letter letter; /* its slices point into `text` and into the group */
	uint64_t order;            /* rises with the time of the last failure or resend */
	struct dead_group *group;
	struct dead_entry *next_of_seq, *prev_of_seq; /* of other groups */
	uint8_t text[];
};

/* When there are too many, expired messages are discarded first. A group that stands still produces any number of
 * them, and they must not displace the failures of other groups. */
enum dead_rank { RANK_EXPIRED, RANK_FAILED, RANK_COUNT };

struct dead_letters {
	struct dead_letters_state state;
	uint64_t by_cause[DEAD_CAUSE_COUNT], local_by_cause[DEAD_CAUSE_COUNT]; /* the first includes the second */
	uint64_t last_order;
	uint64_t text_bytes;      /* of all subjects and reasons */
	bool stores_discard_time; /* a record had DEAD_POLICY_MARK */
	uint64_t hash;            /* sum over all entries */
	struct sorted_map by_id;  /* of struct dead_entry (owned) */
	struct sorted_map by_seq; /* the first entry of each message */
	struct sorted_map by_order[RANK_COUNT], local_by_order;
	struct map groups;              /* of struct dead_group (owned) */
	struct buf job_group;           /* state.job.filter.group */
	struct dirty_set dirty;         /* by id */
	dead_backup_fn *before_removal; /* also before a change; NULL while the stream has no view */
	void *before_removal_arg;
};

/* dead_letters.c */
void dead_letters_init(struct dead_letters *d, uint64_t seed);
void dead_letters_deinit(struct dead_letters *d);
/* Adds a copy of `l`, or replaces the entry with its id. `l` may point into that entry. */
void dead_letters_put(struct dead_letters *d, const struct dead_letter *l, uint64_t order);
void dead_letters_remove(struct dead_letters *d, struct dead_entry *e);
struct dead_entry *dead_entry_find(const struct dead_letters *d, struct slice group, uint64_t seq); /* NULL */
bool dead_letter_matches(const struct dead_letter *l, const struct dead_letter_filter *f);
int64_t dead_letter_age_from_ns(const struct dead_letter *l);
struct dead_entry *dead_letters_oldest(const struct dead_letters *d); /* NULL; never a local one */
/* Returns the next local dead letter that the policy discards, or NULL. */
struct dead_entry *dead_letters_local_excess(
	const struct dead_letters *d, int64_t kept_from_ns, uint64_t max_count, uint64_t max_bytes);
/* Returns the lowest sequence >= from that a dead letter names; 0: none. */
uint64_t dead_letters_next_seq(const struct dead_letters *d, uint64_t from);

/* dead_letters_apply.c */
struct machine;
enum dead_op { /* the values are stored */
	DEAD_OP_DROP = 1,
	DEAD_OP_RESEND,
	DEAD_OP_MOVED,
	DEAD_OP_REASON,
	DEAD_OP_TRIM,
	DEAD_OP_JOB_START,
	DEAD_OP_JOB_STEP,
	DEAD_OP_JOB_CANCEL,
	DEAD_OP_COPIED,
	DEAD_OP_RESTORE,
	DEAD_OP_RESTORE_COUNTERS,
	DEAD_OP_COPY_STORED,
	DEAD_OP_REPLACE,
	DEAD_OP_END
};
enum { DEAD_STEP_MAX = 1024 }; /* dead letters that one record examines */
/* Builds the payload of a RECORD_DEAD_LETTERS. */
void dead_record_encode(struct buf *b, enum dead_op op, const uint64_t *numbers, size_t count, struct slice text);
#define DEAD_POLICY_MARK "p"    /* the text of a TRIM or DROP of the policy; old entries lack it */
#define DEAD_LIVE_ONLY_MARK "l" /* the text of a RESEND or JOB_STEP that skips removed messages */
bool dead_record_is_whole(struct slice payload);
void dead_letters_apply(struct machine *m, const struct record *r);
/* Splits the headers of a RECORD_REJECTED. Returns false if they are invalid. */
must_check bool rejected_split(struct slice headers, struct slice *reason, struct slice *original);
void dead_letters_apply_rejected(struct machine *m, const struct record *r);
/* Removes all dead letters of a message that is erased or lost. */
void dead_letters_forget_message(struct machine *m, uint64_t seq);
void dead_letters_forget_resent(struct machine *m, uint64_t seq); /* only those that wait for their group */

/* dead_letters_capture.c */
void dead_letter_encode(struct buf *b, const struct dead_letter *l, uint64_t order);           /* its value */
void dead_letters_write(const struct dead_letters *d, uint64_t id, struct state_batch *batch); /* also if it is gone */
void dead_letters_mark_all(struct dead_letters *d);
void dead_letters_capture(const struct dead_letters *d, struct state_batch *batch); /* the values `j`, `jd` and `jl` */
must_check enum err dead_letters_restore_head(struct dead_letters *d, struct slice value);
must_check enum err dead_letters_restore_discard_time(struct dead_letters *d, struct slice value);
must_check enum err dead_letters_restore_local_head(struct dead_letters *d, struct slice value);
must_check enum err dead_letters_restore(struct dead_letters *d, uint64_t id, struct slice value);

/* dead_letters_propose.c */
struct dead_letters_leader {
	struct stream_req req; /* of the last record of the policy or the job */
	bool is_in_flight;
	struct io_timer timer;
	int64_t timer_at_ns;    /* the end of the age for which it is armed */
	uint64_t not_before_ns; /* after a refused record */
};
void dead_letters_turn_end(struct stream *s); /* enforces the policy and continues the job */
/* One message may become a dead letter of each consumer. The leader counts them before it proposes a DROP, so that
 * applying it does not take long. */
enum { DEAD_EXPIRING_MAX = 8192 }; /* in flight */
uint64_t dead_letters_expiring_count(const struct stream *s, uint64_t seq, struct slice subject);
/* Returns the flag of a DROP record that turns unacknowledged messages into dead letters, or 0. */
uint8_t dead_letters_expiry_flag(const struct stream *s);
/* Returns true if the message must not expire now, because there is no memory for its dead letters. */
bool dead_letters_postpone_expiry(const struct stream *s, uint64_t seq, struct slice subject);

#endif
