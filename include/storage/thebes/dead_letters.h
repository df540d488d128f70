/* SPDX-License-Identifier: Apache-2.0 */
/* dead_letters — the messages of a stream that failed (docs/use/dead-letters.md). A dead letter is part of the stream's
 * replicated state and names its message by sequence. The log keeps that message, also when it has left the stream.
 *
 *   delivery limit, +TERM, expiry ─> dead ──resend to the group──> resent ──ack, purge──> gone
 *   schema violation ──────────────────^ ^────────fails again────────┘
 *   any state ── late ack, drop, resend to the station, policy, secure erase ──> gone
 *
 * This header belongs to the module stream. Causes are in consumer.h and station.h. Loop thread only. */
#ifndef THEBES_DEAD_LETTERS_H
#define THEBES_DEAD_LETTERS_H

#include "thebes/stream.h"

enum dead_cause {         /* the values are stored */
	DEAD_NONE,        /* in a filter: any cause */
	DEAD_MAX_DELIVER, /* the last delivery was not acknowledged */
	DEAD_REFUSED,     /* +TERM */
	DEAD_SCHEMA,      /* the message never entered the stream */
	DEAD_EXPIRED,     /* the stream's limits or a time to live removed the message before the ack */
	DEAD_CAUSE_COUNT
};
const char *dead_cause_name(enum dead_cause cause);

enum {
	DEAD_REASON_BYTES_MAX = 512, /* a longer reason is cut */
	DEAD_LETTER_IDS_MAX = 1024,  /* in one request */
};

/* The dead letters of local groups (thebes/consumer_local.h) have ids and orders above this number, which JavaScript keeps
 * exact. They have a policy of their own, and no region copies them. */
#define DEAD_LOCAL_BASE UINT64_C(1000000000000000)
static inline bool dead_id_is_local(uint64_t id) { return id >= DEAD_LOCAL_BASE; }
#define DEAD_RESTORED_ID_MAX (DEAD_LOCAL_BASE / 2) /* also of an order, and of local ones above their base */
static inline bool dead_id_is_restorable(uint64_t id, uint64_t order)
{
	const uint64_t base = dead_id_is_local(id) ? DEAD_LOCAL_BASE : 0;
	return id - base <= DEAD_RESTORED_ID_MAX && order - base <= DEAD_RESTORED_ID_MAX;
}

/* Where the last requested copy of a dead letter was stored. */
struct dead_copy {
	uint64_t group, seq; /* group: of the other stream; 0: there is no copy */
};

/* Borrowed until the next record is applied. Read the message with stream_read.is_exact. */
struct dead_letter {
	uint64_t id;  /* from 1, not reused in a stream */
	uint64_t seq; /* of the message */
	enum dead_cause cause;
	int64_t time_ns;   /* of the failure */
	int64_t resent_ns; /* 0: it does not wait for the ack of its group */
	uint32_t deliveries, resends;
	uint32_t bytes;                      /* of the message, as stream_msg_bytes */
	struct slice group, subject, reason; /* group: the consumer's name; empty with DEAD_SCHEMA */
	struct dead_copy copy;
	bool is_id_reused; /* a later job has claimed its job id */
};

struct dead_letter_filter { /* zeroed: all */
	struct slice group;
	enum dead_cause cause;
};

enum dead_job_action { DEAD_JOB_TO_GROUP, DEAD_JOB_TO_STATION, DEAD_JOB_DROP, DEAD_JOB_ACTION_COUNT };
enum dead_job_state { DEAD_JOB_NONE, DEAD_JOB_RUNNING, DEAD_JOB_DONE, DEAD_JOB_CANCELLED, DEAD_JOB_STATE_COUNT };
/* Resends or drops the dead letters that existed at its start. A stream has one job at a time, and keeps the last. */
struct dead_job {
	uint64_t number;
	enum dead_job_state state;
	enum dead_job_action action;
	struct dead_letter_filter filter;
	uint64_t next_id, last_id;
	uint64_t total, done, skipped; /* skipped: they stay, because their group is missing or the station refused */
	int64_t started_ns, ended_ns;
};

struct dead_letters_state {
	uint64_t count, bytes;
	uint64_t last_id;
	uint64_t discarded;   /* by the policy, ever */
	int64_t discarded_ns; /* the last time, also of a local group; 0: never, or not known */
	uint64_t copied_id;   /* those up to this id were copied to the subject of copy_to */
	struct dead_job job;
	struct dead_local_state {
		uint64_t count, bytes; /* are part of those above */
		uint64_t last;         /* the last id or order, less DEAD_LOCAL_BASE */
		uint64_t discarded;
	} local;
};

struct dead_letters_policy {
	int64_t max_age_ns; /* 0: no limit */
	uint64_t max_count, max_bytes;
	bool holds; /* these two limits discard nothing, except of local groups */
};
/* Returns the policy of a stream, with the defaults. */
struct dead_letters_policy dead_letters_policy(const struct stream_config *c);

/* Returns true if the policy holds, and has no room for another dead letter beside `in_flight` ones. */
bool dead_letters_are_full(const struct stream *s, uint64_t in_flight);
struct slice dead_reason_cut(struct slice reason); /* bounds a stored one; new ones pass error_text_fit */

/* ---- inspecting, on every replica ---- */

struct dead_letters *stream_dead_letters(struct stream *s); /* borrowed for the life of the stream */
const struct dead_letters_state *dead_letters_state(const struct dead_letters *d);
uint64_t dead_letters_count(const struct dead_letters *d, const struct dead_letter_filter *f);
uint64_t dead_letters_resent_count(const struct dead_letters *d, struct slice group);
/* Returns the time from which the age of the oldest dead letter counts, also of a local one; 0: there is none. */
int64_t dead_letters_oldest_ns(const struct dead_letters *d);
uint64_t dead_letters_local_count(const struct dead_letters *d, struct slice group);
const struct dead_letter *dead_letters_get(const struct dead_letters *d, uint64_t id);                       /* NULL */
const struct dead_letter *dead_letters_find(const struct dead_letters *d, struct slice group, uint64_t seq); /* NULL */
bool dead_letters_hold(const struct dead_letters *d, uint64_t seq); /* a dead letter names this message */
/* Passes up to `max` matching dead letters to `each`, by rising id from `from` on. Examines a limited number. Returns
 * the id with which to continue; 0: there are no more. */
typedef void dead_letter_fn(void *arg, const struct dead_letter *l);
uint64_t dead_letters_list(const struct dead_letters *d, const struct dead_letter_filter *f, uint64_t from, size_t max,
	dead_letter_fn *each, void *arg);

/* ---- proposing, on the leader: errors and r (may be NULL) as with stream_propose_msg ---- */

/* Both ignore ids that do not exist. A resend also ignores dead letters whose group does not exist. */
must_check enum err dead_letters_drop(struct stream *s, const uint64_t *ids, size_t count, struct stream_req *r);
must_check enum err dead_letters_resend(struct stream *s, const uint64_t *ids, size_t count, struct stream_req *r);
struct dead_job_scope {
	struct dead_letter_filter filter;
	bool is_local;   /* the dead letters of a local group, which the other jobs leave out */
	uint64_t end_id; /* those from this id on stay; 0: no bound */
};
/* Has no effect if a job is running by then. Otherwise the job's started_ns equals r->time_ns. */
must_check enum err dead_job_start(
	struct stream *s, enum dead_job_action action, const struct dead_job_scope *scope, struct stream_req *r);
must_check enum err dead_job_cancel(struct stream *s, struct stream_req *r);

/* Returns the number of messages that have left the stream, and that a purge removes as resent dead letters. Visits each
 * resent dead letter. */
uint64_t stream_resent_message_count(const struct stream *s);
/* Like stream_purge, and also drops and counts the resent dead letters whose sequence and subject the purge names,
 * unless they were resent after the given time. */
void stream_purge_with_resent(struct stream *s, struct slice filter, uint64_t seq, uint64_t keep,
	int64_t resent_until_ns, struct stream_req *r);

/* Sets l->copy, unless the dead letter is gone or has failed again by then. */
must_check enum err dead_letters_propose_copy(struct stream *s, const struct dead_letter *l, struct stream_req *r);

/* ---- backups; errors as with stream_restore_msg ---- */

/* Passes each dead letter of a message to `each`. order: its place in the order in which the policy discards. */
typedef void dead_backup_fn(void *arg, const struct dead_letter *l, uint64_t order);
void dead_letters_each_of_message(const struct dead_letters *d, uint64_t seq, dead_backup_fn *each, void *arg);
/* Restores last_id, discarded and copied_id. */
must_check enum err dead_letters_restore_counters(struct stream *s, const struct dead_letters_state *state);
/* Restores a dead letter. Call it before its message is restored. */
must_check enum err dead_letters_restore_letter(struct stream *s, const struct dead_letter *l, uint64_t order);
/* As stream_restore_msg, for a message that only its dead letters keep. */
must_check enum err dead_letters_restore_message(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *r);

/* ---- for the module station ---- */

/* Stores a message only as a dead letter (DEAD_SCHEMA). It takes a sequence, r->seq, which consumers skip. */
must_check enum err dead_letters_propose_rejected(
	struct stream *s, const struct stream_publish *m, struct slice reason, struct stream_req *r);
/* Reserves space for a message and for the removal of its dead letter. Result as of stream_reserve_for_publish. */
must_check bool dead_letters_reserve_move(struct stream *s, const struct stream_publish *m);
/* Removes a dead letter in the entry of the message that was just proposed. job: its number; 0: none. */
void dead_letters_propose_moved(struct stream *s, uint64_t id, uint64_t job, struct stream_req *r);
must_check enum err dead_letters_propose_copied(struct stream *s, uint64_t id); /* raises copied_id */
/* Advances a job with DEAD_JOB_TO_STATION to this id. */
must_check enum err dead_job_advance(struct stream *s, uint64_t next_id, uint64_t skipped, struct stream_req *r);

/* ---- for the module consumer ---- */

/* Returns the resent dead letter of the group with the lowest sequence >= from, or NULL. */
const struct dead_letter *dead_letters_next_resent(const struct dead_letters *d, struct slice group, uint64_t from);
/* Replaces the reason of the group's dead letter for this message, if there is one by then. */
must_check enum err dead_letters_propose_reason(
	struct stream *s, struct slice group, uint64_t seq, struct slice reason);
/* While a record is applied: adds a dead letter (ignores id, resent_ns and resends), or renews the one that the group
 * has for this message. */
void dead_letters_apply_failure(struct dead_letters *d, const struct dead_letter *l);
void dead_letters_apply_local_failure(struct dead_letters *d, const struct dead_letter *l);
/* While a record is applied: gives the local dead letters of a group to the name `to`, which has none. */
void dead_letters_rename_local(struct dead_letters *d, struct slice from, struct slice to);
/* While a record is applied: removes the group's dead letter for this message, if there is one. */
void dead_letters_apply_ack(struct dead_letters *d, struct slice group, uint64_t seq);

#endif
