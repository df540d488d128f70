/* SPDX-License-Identifier: Apache-2.0 */
/* stream_internal — shared by the files of src/storage/stream: the state machine, its group, the open batch, proposals in
 * flight, the oldest messages for the limits, reads. */
#ifndef THEBES_STREAM_INTERNAL_H
#define THEBES_STREAM_INTERNAL_H

#include "clock.h"
#include "machine.h"
#include "subject_search.h"
#include "thebes/log_pack.h"
#include "thebes/own_headers.h"
#include "thebes/stream/sweeps.h"

/* A batch of records, from the open batch until its proposal is done. */
struct stream_batch {
	struct list link_by_inflight, link_by_deferred;
	struct proposal proposal;
	struct stream *stream;
	struct buf body;
	struct log_pack_req pack; /* if it has packed bytes, these are proposed, and `body` stays */
	struct list reqs;         /* of stream_req, completed with the proposal */
	uint32_t records;
	uint32_t barriers;            /* requests without a record of their own */
	uint64_t seq_last;            /* last sequence that it assigns; 0: none */
	struct buf last_id;           /* the message id of that sequence, once the batch is closed */
	uint64_t msgs, msg_bytes;     /* stored by it */
	uint64_t drops, drop_bytes;   /* removed by it */
	uint64_t dead_letters;        /* that these removals add */
	uint64_t unweighed;           /* messages that evict older ones whose size the index does not have */
	struct buf origins;           /* rows of origin_table.h: the positions that it stores */
	uint32_t new_origins;         /* of which the stream had none */
	ARRAY(uint64_t) ended;        /* the schedules, delayed messages and cancelled jobs that it removes */
	ARRAY(uint64_t) resent;       /* the jobs with an id whose dead letters it resends */
	uint64_t ends_below;          /* and all schedules below this sequence */
	size_t charged;               /* to stream.memory */
	enum log_admission admission; /* that of its most demanding record */
	bool has_epochs, has_skips, has_finished;
	bool has_early_reqs, has_synced_reqs; /* with and without a `received` callback */
};

/* One of the oldest messages of the stream, as limits.c needs it. */
struct oldest_msg {
	uint64_t seq, bytes;
	int64_t time_ns;
	uint32_t n;
	bool is_marker; /* see expiries.h */
	uint8_t subject[];
};
/* The oldest messages in order, from next_seq_to_drop on; read from the log when few are left. */
struct stream_oldest {
	struct oldest_msg **msgs; /* owned ring of owned messages */
	uint32_t at, count, cap;
	bool has_more;             /* the last run stopped early; the next one follows soon */
	bool is_paused;            /* the log has refused a removal: see limits_pause */
	bool has_passed;           /* messages that max_age does not remove were passed over */
	bool reaches_end;          /* it has every message up to inflight.last_seq */
	uint64_t next_seq_to_drop; /* lower messages are removed, or a proposal removes them */
	struct stream_read read;
	bool reading;
	struct io_timer age_timer;
};

/* Positions of recently applied entries, to find a sequence without a read from disk. */
enum { RECENT_MAX = 1024 };
struct recent_entry {
	uint64_t index, seq_before, seq_last;
	struct record_table table;
};

/* Entries that were read from disk (chunk.c). */
struct chunk_cache {
	struct list by_use;    /* of struct chunk, last used at the back */
	struct chunk **by_seq; /* owned array: the same chunks, ascending; their sequences do not overlap */
	uint32_t count, cap;
	size_t bytes;
	uint64_t generation;  /* entries that were read in an earlier one must not be added */
	bool has_frames;      /* of packed entries: a get that reads on behind a chunk would unpack far more */
	uint64_t added_count; /* chunks, since the cache was last cleared */
	struct io_timer idle;
	struct read_ahead *ahead; /* borrowed: the log holds it; NULL: none */
	struct list scattered;    /* the same for the reads of read_ahead_part */
};

/* The body of an entry in memory, and the table of its records. Both are borrowed. */
struct entry_view {
	struct slice body;
	struct record_table *table;
	bool is_verified; /* by the log when it read the entry, so the checksums of its records need no check */
	bool is_in_log;   /* its head precedes the body; else it is a part, of an entry or of a tier */
};

/* Messages in flight by subject. */
struct inflight_msg {
	uint64_t seq, bytes;
	uint32_t evicts; /* number of older messages of its subject that it removes when it is applied */
};
struct inflight_copy {
	uint64_t seq;
	size_t header_n, payload_n;
	uint8_t bytes[];
};
struct inflight_subject {
	uint64_t evicted;           /* messages of the subject, stored or in flight, that those in flight remove */
	struct inflight_msg *msgs;  /* owned, or `only`: in flight, oldest first: msgs[at .. at + count) */
	struct inflight_msg only;   /* the keys of a bucket rarely have more in flight */
	struct inflight_copy *last; /* owned: in a stream with counters the newest message; else NULL */
	uint32_t at, count, cap;
	uint32_t n;
	uint8_t name[];
};

/* Proposals in flight, and the state as it will be when they are applied (inflight.c). */
struct stream_inflight {
	struct list batches;  /* proposed or deferred, and not done */
	struct list deferred; /* those that wait for space in the group, or for packing: proposed in order */
	uint64_t deferred_bytes;
	struct io_timer deferred_timer;
	int64_t completed_bytes;
	uint64_t progress_ns; /* see stream_inflight_idle_ns */
	uint64_t last_seq;
	uint64_t msgs, msg_bytes;
	uint64_t drops, drop_bytes;      /* messages that the batches remove */
	uint64_t dead_letters;           /* that these removals add */
	uint64_t unweighed;              /* messages that evict older ones whose size the index does not have */
	int64_t time_ns;                 /* of the last record */
	struct map subjects;             /* of owned struct inflight_subject */
	struct inflight_subject *recent; /* borrowed of `subjects`, or NULL: that of the last proposed message */
	size_t batch_bytes;              /* of the last batch, which the next one probably needs too */
	struct buf last_id;
	struct job_ids_inflight jobs;
	uint64_t rollup_seq; /* of the last roll-up, in flight or not */
	uint64_t epoch_id;   /* the newest; 0: none. EPOCH_ID_UNKNOWN after the log has refused one */
	bool has_own_epoch;  /* this leader has begun it */
};
enum { EPOCH_ID_UNKNOWN = 2 }; /* ids are odd */

/* Subjects with more messages than max_msgs_per_subject (subject_limits.c). */
struct stream_subject_limit {
	struct list queue;                  /* of struct subject_over_limit */
	struct subject_over_limit *current; /* owned: the subject of the sweep in progress; NULL: all of them */
	struct list refused;                /* of struct subject_over_limit: they wait for `retry_timer` */
	struct io_timer retry_timer;
	struct stream_req req;
	bool is_running;
	bool is_for_all; /* many subjects are over the limit: one sweep handles all */
};

/* Messages that are being removed because they have expired (expire.c). */
struct stream_expire {
	struct expiry *msgs; /* owned: of the next run; NULL until the first one */
	size_t count;
	bool is_running; /* a run is in flight */
	struct stream_req req;
	uint64_t not_before_ns; /* of the next run */
	struct io_timer timer;
	int64_t timer_at_ns; /* the expiry for which it is armed */
};

/* The eviction of finished jobs (finished_evict.c). */
struct stream_eviction {
	struct stream_req req;
	struct io_timer timer;
	bool is_due; /* the timer has fired */
	bool is_in_flight, has_more;
	bool is_refused; /* the next one waits for the timer */
	uint64_t early_in_flight_count;
	struct early_evictions early;
	uint64_t logged_ns; /* of the last line about those; 0: never */
};

/* The backoff for payloads that do not shrink (packing.c), in batches. */
struct stream_packing {
	uint8_t pause_count, pause_left;
};

/* While an operator accepts the loss of damaged data (accept_loss.c). */
struct stream_rebuild {
	struct machine_rebuild *index; /* owned; NULL: none */
	uint64_t lost;                 /* messages */
	bool is_past_gap;              /* entries behind a gap of the log are being applied */
	bool has_gap;                  /* records are missing behind the applied ones */
	int64_t skip_count;            /* stream_skip_in_recovery */
};

/* The skip for the label of a put-back (skips.c). */
struct stream_skip {
	struct stream_req req;
	struct io_timer timer;
	bool is_proposed;
};

struct stream {
	struct stream_options options;
	struct machine machine;
	struct erasures erasing;               /* being erased by the log now */
	uint64_t erasures_reported;            /* outstanding ones in the counters */
	bool is_unloaded;                      /* the machine is empty, until that of a snapshot is loaded */
	uint64_t dead_letters_before_shortage; /* their count when no node was short of memory, or at the load */
	uint64_t noted_state_bytes;            /* as last given to log_note_state_size, or as loaded */
	uint64_t counted_job_bytes;            /* its part of raft_groups.job_bytes */
	struct stream_config catalogue_config; /* may be newer than machine.config */
	struct mem_quota memory;               /* of batches, until they are applied */
	struct group *group;
	uint64_t term;
	int64_t leader_since_ns;
	uint64_t inherited_seq; /* the last one that this leader has not assigned itself */
	bool is_elected;        /* its group leads. `leading` follows: stream_prepare_leading */
	bool leading, closing, config_proposed;
	bool is_batch_held;              /* the next records join the open batch, whatever its size (origins.c) */
	bool is_journal_pressed;         /* the journal was filling up when the last batch was proposed */
	bool is_out_of_space;            /* the log refuses growth: records that free space get batches of their own */
	uint64_t out_of_space_logged_ns; /* last log line about it; 0: never */
	uint64_t refusals;               /* counts refused batches: a decision that counted on one of them is void */
	void (*applied)(void *arg);
	void *applied_arg;
	void (*closed)(void *arg);
	void *closed_arg;

	struct stream_batch *open;      /* being filled, or NULL */
	enum log_admission held_growth; /* with is_batch_held: how the held records that grow the stream are admitted */
	uint64_t held_after_seq;        /* with is_batch_held: the last sequence before the held records */
	struct payload_hasher hasher;
	struct stream_inflight inflight;
	struct stream_packing packing;
	struct stream_req config_req;
	struct io_timer config_timer;
	uint64_t forgotten_seq; /* no message is a duplicate of one up to this sequence */

	struct {
		uint64_t settings_hash;
		bool has_job_ids, checks_job_ids;
	} thawed; /* of the frozen settings that were last parsed (job_ids_leader.c) */

	struct stream_clock clock;
	struct stream_oldest oldest;
	struct stream_subject_limit subject_limit;
	struct stream_expire expire;
	struct stream_eviction eviction;
	struct tombstone_removal *tombstones; /* owned; NULL unless it has led with retention by key */
	struct dead_letters_leader dead_leader;
	enum err (*store_marker)(void *arg, const struct stream_publish *m); /* NULL: stream_propose_msg */
	void *store_marker_arg;
	struct stream_rebuild rebuild;
	struct stream_skip skip;
	struct list syncs;       /* of stream_req: they wait until the limits hold */
	unsigned awaited_sweeps; /* interest sweeps over few messages: stream_sync waits for them */
	struct list unconfirmed; /* of struct unconfirmed_sync (owned) */
	size_t unconfirmed_count;

	struct {
		struct recent_entry *entries; /* owned ring, grows up to RECENT_MAX */
		uint32_t at, count, cap;
	} recent;
	struct list reads; /* of stream_read in progress */
	struct chunk_cache chunks;
	struct stream_read first_read; /* reads the time of the first message when it is unknown */
	bool first_reading;
	struct list finds;         /* of struct find_last */
	stream_narrow_fn *narrow;  /* may be NULL */
	struct list subject_scans; /* of struct stream_subject_scan */
	struct list views, holds;  /* of struct stream_view; of struct stream_hold */
	int64_t complete_ns;       /* stream_note_complete */
	char *tier_problem;        /* owned; NULL: none */
	int64_t tier_problem_since_ns;
	bool is_tier_unreadable;
	uint64_t tier_kept_count;
	struct fair_step free_step;  /* queued while removed subjects have to be freed */
	struct io_timer close_timer; /* for a stream without a group */
};

/* origins.c: returns the position after all proposals, and sets *note to its note. */
struct origin_position stream_origin_inflight(const struct stream *s, struct origin origin, struct origin_note *note);
/* Adds a record with the position. Errors as of stream_add_record. */
must_check enum err stream_add_origin(struct stream *s, struct origin origin, struct origin_position at,
	const struct origin_note *note, struct stream_req *req);
/* epochs.c */
enum { EPOCHS_RECORD_BYTES_MAX = RECORD_HEAD_BYTES + EPOCHS_BYTES_MAX + 8 };
/* Adds an epoch of this leader to the open batch, from the next sequence on. */
void stream_begin_epoch(struct stream *s, int64_t time_ns);
void stream_add_epochs(struct stream *s, const struct epochs *added, uint8_t flags); /* the open batch has space */
/* skips.c */
/* Of a copy: every second epoch of its origin may be a skip. */
enum { SKIPS_RECORD_BYTES_MAX = RECORD_HEAD_BYTES + SKIP_LIST_HEAD_BYTES + EPOCHS_MAX / 2 * SKIP_RANGE_BYTES };
bool stream_is_skip_due(const struct stream *s);
void stream_skip_timer_fired(struct io_timer *t);
void rebuild_skip(struct stream *s); /* changes the state that a recovery captures */
/* stream.c */
bool stream_awaits_config(const struct stream *s); /* it is elected, and its log has no configuration yet */
void stream_prepare_leading(struct stream *s);     /* takes the next step from the election to `leading` */
void stream_capture_begin(struct stream *s, struct state_batch *batch, bool all); /* as machine_capture */
/* former_sources.c: proposes the records that precede the configuration `next`. */
must_check enum err stream_keep_former_sources(struct stream *s, const struct stream_config *next);

/* propose.c */
struct stream_batch *stream_batch_open(struct stream *s);
/* Adds a record to the open batch, which is made if there is none. Proposes a full batch at once. */
must_check enum err stream_add_record(struct stream *s, struct record *r, struct stream_req *req, bool grows);
/* The same for a configuration and the records that precede it, which an elected replica may add before it leads. */
must_check enum err stream_add_config_record(struct stream *s, struct record *r, struct stream_req *req);
/* Keeps the next `count` messages, and a record of an origin, in one batch (origins.c). */
must_check enum err stream_batch_hold(struct stream *s, size_t count, uint64_t bytes, enum log_admission growth);
/* Proposes the open batch, if there is one. If the log refuses it, its requests complete with the error, and its
 * effect on the state in flight is undone. */
void stream_flush(struct stream *s);
void stream_deferred_init(struct stream *s);
/* Proposes deferred batches as long as the group has space. */
void stream_propose_deferred(struct stream *s);
/* Reserves space for a DROP of messages in flight. Returns false if the log refused some of these messages on the
 * way. */
must_check bool stream_reserve_for_drop(struct stream *s, size_t bytes);
must_check enum err stream_propose_drop(
	struct stream *s, struct slice drop, uint8_t flags, uint64_t msgs, uint64_t bytes, struct stream_req *req);
/* Removes every message that exists when the record is applied. */
must_check enum err stream_propose_clear(struct stream *s, struct stream_req *req);
/* Removes everything, including messages in flight, and assigns `next` to the next message. `next` must be beyond
 * all assigned sequences. */
must_check enum err stream_propose_jump(struct stream *s, uint64_t next, struct stream_req *req);
/* Skips the sequences before the configured first one, if the stream has never had a message. */
void stream_propose_first_seq(struct stream *s);
/* The highest sequence to which a purge or a configuration may skip: sequences must not run out. */
#define STREAM_SEQ_JUMP_MAX (UINT64_MAX - UINT32_MAX)
/* A message of this leader, or its whole batch at `index`, was applied and is no longer in flight. */
void stream_inflight_record_applied(struct stream *s, const struct record *r);
void stream_inflight_batch_applied(struct stream *s, uint64_t index);
/* Returns the wall-clock time for the next record. It rises from record to record, unless the last one is ahead of the
 * clock by more than CLOCK_SLACK_NS. */
int64_t stream_next_time(struct stream *s);
/* Leadership begins or ends: requests that were not proposed yet complete with ERR_NOT_LEADER, and nothing counts as
 * in flight. */
void stream_inflight_reset(struct stream *s);

/* packing.c */
bool packing_is_wanted(struct stream *s, struct stream_batch *b); /* of a batch that has just ended */
void packing_start(struct stream *s, struct stream_batch *b);     /* it is deferred, and then proposed */
/* Returns the plain form of the entry that is being applied, as batch_plain does. */
struct slice packing_plain_body(struct stream *s, uint64_t index, uint64_t term, struct slice body, struct buf *room);

/* subject_limits.c */
void subject_limit_check_msg(struct stream *s, const struct record *r); /* after a message was applied */
void subject_limit_check_all(struct stream *s);                         /* after the limit may have changed */
void subject_limit_enforce(struct stream *s); /* at the end of the turn: one subject at a time */
void subject_limit_reset(struct stream *s);
/* Returns true if no subject has too many messages, including those in flight. */
bool subject_limit_holds(const struct stream *s);

/* last_by_subject.c */
void finds_cancel_all(struct stream *s); /* of stream_find_last: ERR_CLOSED */

/* limits.c */
void limits_init(struct stream *s);
void limits_deinit(struct stream *s);
void limits_pause(struct stream *s);               /* after the log has refused a removal */
uint8_t limits_drop_flags(const struct stream *s); /* of a DROP by which retention removes messages */
void limits_reset(struct stream *s);               /* forgets the oldest messages; they are read again when needed */
void limits_continue_at(struct stream *s, uint64_t seq); /* a proposal removes everything below seq */
/* A message was added to the open batch. */
void limits_add_proposed(
	struct stream *s, uint64_t seq, uint64_t bytes, int64_t time_ns, const struct stream_publish *m);
void limits_enforce(struct stream *s); /* enforces the limits as far as the oldest messages are known */
/* Returns true while the oldest messages are being read because they must be removed. New messages are then not
 * proposed before the DROP that makes space for them. */
bool limits_wait_for_read(const struct stream *s);
bool limits_are_being_enforced(const struct stream *s); /* the limits will be enforced soon */
bool limits_are_exceeded(const struct stream *s);       /* the end of the turn enforces them */
/* Returns the time of the first message; 0: not known. */
int64_t limits_first_time_ns(const struct stream *s);

/* tier/tiered.c */
/* Returns true if the next message that a limit removes is only in the bucket. Nothing may wait for its read. */
bool tiered_oldest_is_released(const struct stream *s);
int64_t tiered_first_time_ns(const struct stream *s); /* of the object with the first message; 0: there is none */
/* Proposes the removal of whole blocks in the bucket that are beyond the limits, which needs no read. */
void tiered_drop_blocks(struct stream *s, int64_t now_ns);

/* expire.c */
void expire_init(struct stream *s);
void expire_deinit(struct stream *s);
void expire_run(struct stream *s); /* at the end of the turn: removes messages whose time to live is over */
/* Adds a message that max_age removes to the next run, which leaves a marker if it was the last one of its subject.
 * Returns false if the caller has to wait until the run in flight is applied: `applied` is called then. */
must_check bool expire_add(struct stream *s, const struct expiry *e);
void expire_propose(struct stream *s); /* proposes the removal of the added messages */

/* tombstones.c */
void tombstones_reset(struct stream *s); /* leadership begins or ends */
void tombstones_deinit(struct stream *s);

/* schedules.c */
#define DELAY_KEY SLICE(DELAY_HEADER)
/* Notes which schedules a record removes that is added to the batch. */
void schedules_note_record(struct stream_batch *b, const struct record *r);

/* finished.c, finished_evict.c */
/* Adds the records of a list, and holds their batch for one more record of `other_bytes`, until stream_entry_end. */
must_check enum err finished_entry_begin(struct stream *s, struct slice list, size_t other_bytes);
void finished_evict(struct stream *s); /* at the end of a turn, on a leader with finished jobs */
void finished_evict_stop(struct stream *s);
struct job_holding finished_holding(void *stream); /* for struct group_ops */

/* view.c */
uint64_t views_next_pinned(const struct stream *s, uint64_t from); /* 0: none */
bool views_pin_in(const struct stream *s, uint64_t first, uint64_t last);
void views_note_erasures(struct stream *s, struct slice drop); /* before a DROP that erases is applied */
void views_lose_all(struct stream *s);

/* hold.c */
void holds_end_all(struct stream *s);

/* subject_scan.c */
void subject_scans_cancel_all(struct stream *s);

/* inflight.c */
void inflight_clear(struct stream *s);
/* Removes the messages of a batch that the log refused. Newest batch first. */
void inflight_remove_batch(struct stream *s, struct stream_batch *b);
/* Takes the counts of a batch that is applied or refused out of the counts in flight. */
void inflight_subtract(struct stream *s, const struct stream_batch *b);
/* Counts messages that the open batch removes. */
void inflight_add_drops(struct stream *s, uint64_t msgs, uint64_t bytes);
void inflight_add_dead_letters(struct stream *s, uint64_t count);
void inflight_add_subject(struct stream *s, const struct stream_publish *m, uint64_t seq, uint64_t bytes);

/* duplicates.c */
/* Sets m->payload_fingerprint if the stream remembers payloads. */
void duplicates_fingerprint_payload(struct stream *s, struct stream_publish *m);
/* Returns the trailer for the record of the message, in `out`. */
struct slice duplicates_trailer(
	const struct stream *s, const struct stream_publish *m, uint8_t out[RECORD_TRAILER_MAX]);
void duplicates_add_proposed(struct stream *s, const struct stream_publish *m, const struct record *r);
/* Forgets the messages after inflight.last_seq, which the log has refused. */
void duplicates_take_back(struct stream *s);
/* Frees large tables when no message is in flight. */
void duplicates_release_idle(struct stream *s);

/* sync.c */
void syncs_run(struct stream *s); /* completes waiting requests of stream_sync */
void syncs_deinit(struct stream *s);
/* Completes the request when everything in flight is applied. */
void stream_sync_inflight(struct stream *s, struct stream_req *req);

/* kept.c: for group_ops */
bool kept_entry_is_dead(void *owner, const struct entry_head *e, uint64_t seq_before);
void kept_in_span(void *owner, const struct log_span *span, struct log_live *out);
bool kept_backlog(void *owner, uint64_t *bytes);
uint64_t kept_next(void *owner, uint64_t from, uint64_t to);
bool kept_indexed_run(void *owner, uint64_t from, uint64_t to, struct group_seqs *run);

/* secure_erase.c */
void secure_erase_count(struct stream *s); /* updates the counters */
void secure_erase_added(struct stream *s); /* a record added messages to erase */
/* For group_ops. */
uint64_t secure_erase_next(void *owner, uint64_t from, uint64_t to);
void secure_erase_begin(void *owner);
void secure_erase_done(void *owner);

/* snapshot_summary.c: for group_ops */
bool snapshot_summary_has_key(struct slice key);
bool snapshot_summary_compare(void *owner, struct slice values, uint64_t applied, struct state_batch *changes);

/* read_plan.c */
enum { SCAN_BYTES = 1024 * 1024 }; /* of one read from disk for a reader of many messages in a row */
struct read_wants {                /* the messages that a scan will ask for */
	const struct slice *filters;
	size_t filter_count;
	uint64_t end;  /* none from this sequence on; 0: no limit */
	bool is_blind; /* filters do not describe them, so any message may be wanted */
};
struct read_run {
	uint64_t last, bytes; /* bytes: an estimate; SCAN_BYTES if the run is longer */
};
/* Returns the wanted messages from `from` on that follow each other so closely that one read should take them all. */
struct read_run read_run_from(struct stream *s, const struct read_wants *wants, uint64_t from);
/* Sets what *q reads for the message r->next. q->from stays 0 if its entry has to be found by the sequence. After a read
 * that lacked the message, `is_retry` asks for exactly that entry. May start reads for a scan's next messages. */
void read_plan_make(struct stream *s, const struct stream_read *r, const struct read_wants *wants, bool is_retry,
	struct log_read_req *q);

/* chunk.c: entries that were read from disk, cached for a short time */
struct chunk;
void chunks_init(struct stream *s);
void chunks_deinit(struct stream *s);
void chunks_clear(struct stream *s);
void chunks_invalidate(struct stream *s); /* the same, because the log has other contents now */
/* Takes the entries of a read that unpacks. is_sequel: they continue an earlier chunk. ERR_CORRUPT. */
must_check enum err chunks_add(struct stream *s, struct log_read_req *read, bool is_sequel);
/* Returns the chunk with seq, and its entry; NULL: none. Borrowed until the cache is trimmed or any stream adds a chunk, or while
 * referenced. */
struct chunk *chunks_find(struct stream *s, uint64_t seq, struct entry_view *entry);
/* Returns the raft index at which a read soon reaches seq, because a chunk ends at most `distance` before it; 0: none.
 * is_scan: the reader goes through the messages in order, and does not need that chunk again. */
uint64_t chunks_continue(struct stream *s, uint64_t seq, uint64_t distance, bool is_scan);
/* Returns true if the neighbours of a missing message will probably be read soon: a chunk at most `distance` away was just
 * used, or the stream is read so often that all of it should be cached. */
bool chunks_expect_neighbours(const struct stream *s, uint64_t seq, uint64_t distance);
/* Returns how many of `wanted_bytes` a read from disk should take, so that the chunks of all streams fit the cache. */
size_t chunks_read_bytes(const struct stream *s, size_t wanted_bytes);
/* A scan uses the chunk. If it has come from the chunk before, the next one is read ahead. */
void chunk_note_scan(struct stream *s, struct chunk *c, const struct read_wants *wants);
void chunk_ref(struct chunk *c);
void chunk_unref(struct chunk *c);

/* read_ahead.c */
void read_ahead_start(struct stream *s, uint64_t index, uint64_t bytes); /* only if the entry is not in memory */
/* Starts *q for the entry of a sequence. Its result goes to the cache. */
void read_ahead_part(struct stream *s, uint64_t seq, const struct log_read_req *q);
/* Returns true if the read in flight begins at q->from. It then completes q, as log_read would. */
must_check bool read_ahead_take(struct stream *s, struct log_read_req *q);
void read_ahead_cancel(struct stream *s);

/* accept_loss.c: group operations while an operator accepts the loss of damaged data */
void rebuild_add_entry(struct stream *s, struct slice body); /* a readable entry, in order */
void rebuild_done(struct stream *s);                         /* after the last one: rebuilds the index */
/* Applies an entry from behind the gap. Returns false if that is impossible. */
bool rebuild_apply_after_gap(struct stream *s, uint64_t index, struct slice body);
/* Captures the whole state after the last entry. Sequences up to seq_bound were assigned. */
void rebuild_capture(struct stream *s, uint64_t index, uint64_t seq_bound, struct state_batch *batch);
void rebuild_free(struct stream *s);
void rebuild_gap(struct stream *s); /* entries are missing before the next one */

/* read.c */
bool filters_match(const struct slice *filters, size_t count, struct slice subject); /* count 0: true */
/* Returns like stream_next_candidate, for a reader that chooses its messages by other means than filters. */
typedef uint64_t read_candidate_fn(struct stream_read *r, uint64_t from, uint64_t *work);
/* For sweeps: the read waits while the share owes too much. `candidate` may be NULL. */
void stream_read_chosen_start(struct stream *s, struct stream_read *r, read_candidate_fn *candidate);
bool reads_have_in_memory(struct stream *s, uint64_t seq); /* a message that is not released to a tier */
void reads_init(struct stream *s);
void reads_deinit(struct stream *s);
void reads_forget_entries(struct stream *s); /* those of reads_note_entry */
/* The entry at `index` was applied; it has the sequences after seq_before, up to seq_last. */
void reads_note_entry(struct stream *s, uint64_t index, uint64_t seq_before, uint64_t seq_last);
/* Reads the time of the first message if a removal left it unknown. */
void reads_first_time(struct stream *s);
void reads_cancel_all(struct stream *s, enum err why);

#endif
