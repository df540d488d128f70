/* SPDX-License-Identifier: Apache-2.0 */
/* machine — the replicated state of a stream as plain data: records change it, a capture writes the changes, a
 * restore reads them. It uses no I/O, no clock and no raft: every function has the same result on every replica.
 *
 * Its stored parts, and their keys in the state store, are the rows of state_tables.c. */
#ifndef THEBES_STREAM_MACHINE_H
#define THEBES_STREAM_MACHINE_H

#include "thebes/stream.h"
#include "thebes/stream/epochs.h"
#include "dead_letters/dead_letters_internal.h"
#include "dedup/dedup.h"
#include "erasure_history.h"
#include "lost_ranges.h"
#include "expiries.h"
#include "finished_table.h"
#include "job_ids.h"
#include "origin_table.h"
#include "removal_log.h"
#include "seq_index.h"
#include "skip_list.h"
#include "subjects.h"
#include "tier/manifest.h"

/* ---- records (record.h: kind) ---- */

enum stream_record_kind {
	/* subject, headers (with the message id), payload; flags below. trailer: nothing | the payload's fingerprint |
	 * that and its key */
	RECORD_MSG = 1,
	RECORD_SKIP, /* a sequence without a message (interest retention without a consumer) */
	/* payload: u64 number: blocks below it are removed whole | then per message: u64 seq | u32 bytes | u16
	 * subject n | subject */
	RECORD_DROP,
	RECORD_CLEAR,    /* removes everything up to seq */
	RECORD_CONFIG,   /* payload: JSON */
	RECORD_CONSUMER, /* payload: the consumer module's */
	/* removes everything and skips all sequences up to seq: the next message gets seq + 1 */
	RECORD_JUMP,
	/* The sequences up to seq hold no message: the stream skips them, or its origin or its backup has none. */
	RECORD_SKIP_TO,
	RECORD_REJECTED,     /* a message that only a dead letter keeps; it takes a sequence (dead_letters_apply.c) */
	RECORD_DEAD_LETTERS, /* payload: dead_letters_apply.c */
	RECORD_ORIGIN,       /* payload: origin_table.h. It follows the messages that were written with it */
	RECORD_DELAYED,      /* like RECORD_MSG, but it is kept apart until it is due (schedules.c) */
	RECORD_SCHEDULE,     /* payload: schedules.c. It follows the message that has fired */
	RECORD_TIER,         /* payload: tier/manifest.c */
	RECORD_EPOCHS,       /* payload: epochs.c. It is in the entry that has their first sequences */
	RECORD_SKIPS,        /* payload: skip_list.h */
	RECORD_KIND_END
};
static inline bool record_takes_seq(const struct record *r)
{
	return r->kind == RECORD_MSG || r->kind == RECORD_SKIP || r->kind == RECORD_REJECTED ||
	       r->kind == RECORD_DELAYED;
}

enum machine_msg_flags {            /* record.flags of RECORD_MSG; bits 0 and 1 are record.h's */
	MACHINE_ROLLUP_SUBJECT = 4, /* removes older messages of its subject */
	MACHINE_ROLLUP_ALL = 8,     /* removes everything before it */
	MACHINE_FIRED = 16,         /* a delayed message that is due; also of RECORD_SKIP */
	MACHINE_JOB_ID = 32,        /* claims the id in its headers; also of RECORD_DELAYED and RECORD_REJECTED */
};

/* Returns the fingerprint under which the record's id is remembered, from that of the id. */
static inline struct fingerprint record_id_fingerprint(const struct record *r, struct fingerprint of_id)
{
	return r->flags & MACHINE_FIRED ? fingerprint_of_fired(of_id) : of_id;
}

enum machine_finished_flags {      /* record.flags of RECORD_DELAYED (finished.c) */
	MACHINE_FINISHED_COPY = 4, /* from a backup or a region, which lack its job */
	MACHINE_FINISHED = 64,     /* also of RECORD_SCHEDULE */
};

enum machine_drop_flags {          /* record.flags of RECORD_DROP */
	MACHINE_DROP_ERASES = 4,   /* erase the messages that it names (S15) */
	MACHINE_DROP_EXPIRES = 8,  /* they become dead letters of the consumers that have not acknowledged them */
	MACHINE_DROP_CANCELS = 16, /* their delays and resent dead letters end too (cancel.c) */
	MACHINE_DROP_FREES = 32,   /* their ids and payloads may be stored again */
	MACHINE_DROP_MISSES = 64,  /* groups that have not acknowledged them count them as missed */
};

enum { MACHINE_EPOCHS_REPLACE = 4 }; /* record.flags of RECORD_EPOCHS: the earlier ones are dropped */

/* ---- messages to erase from the disk of this replica (S15; erasures.c) ---- */

struct erasure { /* sequences first..last; live messages among them are not erased */
	uint64_t first, last;
};
/* A longer list joins neighbouring ranges, which also erases removed messages between them. */
enum { ERASURES_MAX = 16 * 1024 };
struct erasures {
	ARRAY(struct erasure); /* in rising order, not touching */
	uint32_t max;
};
void erasures_deinit(struct erasures *e);
void erasures_add(struct erasures *e, uint64_t first, uint64_t last);
/* Removes the ranges in `removed`. */
void erasures_subtract(struct erasures *e, const struct erasures *removed);
void erasures_copy(struct erasures *to, const struct erasures *from); /* replaces the content of `to` */
uint64_t erasures_total(const struct erasures *e);
/* Returns the lowest sequence >= seq in the list; 0: none. */
uint64_t erasures_next(const struct erasures *e, uint64_t seq);
void erasures_capture(const struct erasures *e, struct state_batch *batch); /* as the value `e` */
must_check enum err erasures_restore(struct erasures *e /* empty */, struct slice value);

/* ---- the state ---- */

struct machine {
	struct stream_config config;
	bool config_dirty, config_captured, config_changed;
	struct seq_index seqs;
	struct subjects subjects;
	struct dedup ids, payloads;
	struct fingerprint payload_key; /* zeroed until the first payload is remembered */
	struct expiries freed;          /* sequences whose entries in these windows do not count (cancel.c) */
	/* By sequence: keys 'd', which the next capture deletes. `ids` has their content. */
	struct dirty_set level1_ids;
	struct expiries expiries, schedules, delayed;
	ARRAY(uint64_t) recurring; /* the sequences of `delayed` that are recurring jobs, rising; derived */
	struct finished_table finished;
	struct sorted_map waiters; /* by sequence: of struct job_waiter (borrowed); neither stored nor in the hash */
	struct dead_letters dead_letters;
	struct job_table job_ids;
	struct origin_table origins;
	struct epochs epochs; /* without their end */
	bool epochs_dirty, epochs_captured;
	struct skip_list skips;
	struct manifest manifest;
	struct erasures erasures; /* in the state store, not in the hash: each replica finishes at its own time */
	bool erasures_dirty, erasures_captured;
	struct erasure_history erasure_history; /* not in the hash: replicas begin it at different entries */
	struct buf lost_ranges;                 /* owned; not in the hash either */
	/* No message from this sequence on has been removed; 0: not known. Not in the hash. */
	uint64_t intact_from;
	bool stores_intact_from;
	struct removal_log removals; /* neither stored nor in the hash */
	struct buf last_msg_id;
	int64_t time_ns; /* the highest of all records */
	int64_t first_time_ns, last_time_ns;
	uint64_t hash;                               /* chain over all applied records */
	uint64_t index;                              /* of the last applied entry */
	const struct stream_consumer_ops *consumers; /* NULL until stream_consumers_set */
	void *consumers_arg;
};
void machine_init(struct machine *m, const struct stream_config *config, uint64_t seed);
void machine_deinit(struct machine *m);
/* Moves the content of `from`; `from` is empty afterwards and needs no deinit. */
void machine_move(struct machine *to, struct machine *from);
/* Returns OK if the record can be applied after the earlier records of its entry. *last_seq: begin with the
 * machine's; each call updates it. ERR_CORRUPT: poison (S11); then apply nothing of the entry. */
must_check enum err machine_check(const struct record *r, uint64_t *last_seq);
/* Applies one record and adds it to the hash. ERR_CORRUPT: poison (S11). */
struct machine_event { /* the effect of a record, for the leader */
	enum stream_record_kind kind;
	uint64_t seq, removed;
};
must_check enum err machine_apply(struct machine *m, uint64_t index, const struct record *r, struct machine_event *ev);
/* Returns the size of a message as limits and counts have it, before compression. */
uint64_t machine_msg_bytes(const struct machine *m, const struct record *r);
/* Notes when the message expires, if it says so and the stream allows it. */
void machine_note_expiry(const struct machine *m, struct expiries *x, const struct record *r, uint32_t subject);
/* Returns true if the index has the size of each message of a subject (subject_kept_at): then the oldest can be
 * removed without a read. */
bool machine_keeps(const struct machine *m);
/* Removes a message. `bytes`: its size according to the record. Does nothing if the message does not exist or
 * differs. */
void machine_remove(struct machine *m, uint64_t seq, struct slice subject, uint64_t bytes);
/* Returns the lowest sequence in [from, to] that is removed and has to be erased; 0: none. */
uint64_t machine_erase_next(const struct machine *m, uint64_t from, uint64_t to);
/* The log has erased these messages. */
void machine_erased(struct machine *m, const struct erasures *removed);

/* ---- an operator accepts the loss of damaged data (group_accept_loss) ---- */

/* Compares the blocks with the subjects, after both were loaded or rebuilt. Returns false if a subject is missing. Sets
 * has_wrong_bounds, because version 0.1 may have stored a last sequence that is too low. */
must_check bool machine_check_subjects(struct machine *m);

/* The index, rebuilt from the messages that are left. */
struct machine_rebuild {
	struct seq_index seqs;
	struct subjects subjects;
	struct expiries expiries;
	struct sorted_map held; /* the readable messages that are held (machine_holds) */
	uint64_t edge_last;     /* the blocks up to this sequence are copied (tier/tiered_rebuild.c); 0: none */
	struct rebuild_edge_msg {
		uint32_t subject;
		uint64_t bytes;
	} * edge; /* owned: the readable messages of the last copied block, by their position in it; NULL: none */
};
void machine_rebuild_init(struct machine_rebuild *v, uint64_t seed);
void machine_rebuild_deinit(struct machine_rebuild *v);
/* Adds a message that is left, in order of sequence; ignores those that the machine has removed. */
void machine_rebuild_msg(const struct machine *m, struct machine_rebuild *v, const struct record *r);
/* For messages in a tier: the first before any message, the second for those up to edge_last, the third at the end. */
void machine_rebuild_released(const struct machine *m, struct machine_rebuild *v);
void machine_rebuild_edge_msg(const struct machine *m, struct machine_rebuild *v, const struct record *r);
void machine_rebuild_edge_end(const struct machine *m, struct machine_rebuild *v);
/* Replaces the machine's index. Live messages that were not added are lost. Returns their number. */
uint64_t machine_rebuilt(struct machine *m, struct machine_rebuild *v);

/* ---- epochs.c ---- */

bool epochs_record_is_whole(struct slice payload);
void machine_apply_epochs(struct machine *m, const struct record *r);
void machine_forget_epochs(struct machine *m);

/* ---- schedules.c ---- */

enum { SCHEDULE_RECORD_HEAD_BYTES = 16 };
void schedules_apply_msg(struct machine *m, const struct record *r); /* before the index has the message */
void schedules_apply_cancellation(struct machine *m, const struct record *r);
void schedules_apply_config(struct machine *m);
void schedules_apply_delayed(struct machine *m, const struct record *r);
void schedules_remove_delayed(struct machine *m, uint64_t seq); /* if there is one */
must_check enum err schedules_restore_delayed(struct machine *m, uint64_t number, struct slice value); /* a block */
bool schedule_needs_no_interest(const struct stream_config *c, struct slice headers); /* of a message to be stored */
bool schedule_record_is_whole(struct slice payload);
void schedules_apply(struct machine *m, const struct record *r);
void schedules_remove_lost(struct machine *m, const struct machine_rebuild *v);
/* Returns true if the log has to keep the message although it may not be live: for a dead letter, until it is due,
 * or as a finished job. */
bool machine_holds(const struct machine *m, uint64_t seq);
uint64_t machine_next_held(const struct machine *m, uint64_t from); /* 0: none */
/* Both return the sequence that a delayed message had before it fired; 0: it is none. */
uint64_t header_waiting_seq(struct slice headers);
uint64_t machine_waiting_seq(const struct machine *m, const struct stream_msg *fired);

/* ---- cancel.c ---- */

void cancel_apply(struct machine *m, uint64_t seq, uint8_t flags); /* after a RECORD_DROP has removed the message */
void cancel_trim_freed(struct machine *m); /* forgets the sequences that have left both duplicate windows */

/* ---- finished.c, finished_record.c, job_waiters.c ---- */

#define FINISHED_SUBJECT SLICE("$THEBES.FINISHED")
must_check bool finished_payload_parse(struct slice payload, struct finished_job *out);
struct slice finished_list_take(struct slice *list, struct slice *name); /* the next payload of finished_job_append */
/* Returns false if the record does not count. Sets *job_seq in any case. */
must_check bool finished_apply(struct machine *m, const struct record *r, uint64_t *job_seq);
void finished_remove(struct machine *m, uint64_t seq); /* of the record, if there is one */
void finished_remove_through(struct machine *m, uint64_t seq);
void finished_remove_lost(struct machine *m, const struct machine_rebuild *v);
void job_waiters_wake_in(struct sorted_map *waiters, uint64_t first, uint64_t last);
static inline void job_waiters_wake(struct sorted_map *waiters, uint64_t seq)
{
	if (waiters->count) job_waiters_wake_in(waiters, seq, seq);
}

/* ---- capture.c ---- */

void machine_tables_init(struct machine *m /* zeroed */, uint64_t seed);
void machine_tables_deinit(struct machine *m);
/* Begins a capture of the current state: of all changes since the last durable capture, or of everything. Records
 * may be applied before it is complete. */
void machine_capture(struct machine *m, struct state_batch *batch, bool all);
/* Continues the capture within the budget *work (about nanoseconds), and subtracts its cost. Returns true if the
 * batch is complete. */
must_check bool machine_capture_more(struct machine *m, struct state_batch *batch, uint64_t *work);
/* The last capture is durable. */
void machine_checkpointed(struct machine *m);
/* Restores one value of the state store. Begin with an empty machine, and pass the values in order of their keys.
 * ERR_CORRUPT. */
must_check enum err machine_restore(struct machine *m, struct slice key, struct slice value);
uint64_t machine_header_last_seq(struct slice value);    /* of the value `h`; 0 if it is invalid */
must_check enum err machine_restored(struct machine *m); /* after the last value: checks that they are consistent */

/* Builds the payload of a RECORD_DROP: drop_begin, then drop_add for each message. */
void drop_begin(struct buf *b, uint64_t blocks_below);
void drop_add(struct buf *b, uint64_t seq, uint64_t bytes, struct slice subject);
enum { DROP_HEAD_BYTES = 8 }; /* u64: blocks below this number are removed whole */
struct dropped {
	uint64_t seq;
	uint32_t bytes;
	struct slice subject; /* points into the payload */
};
/* Reads the next message behind the head and advances *in. Returns false if the payload is cut off. */
bool drop_next(struct slice *in, struct dropped *out);

#endif
