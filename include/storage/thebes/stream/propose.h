/* SPDX-License-Identifier: Apache-2.0 */
/* stream/propose — proposes changes of a stream, and reports the state in flight. Leader only. */
#ifndef THEBES_STREAM_PROPOSE_H
#define THEBES_STREAM_PROPOSE_H

#include "thebes/stream/state.h"

/* The caller's memory from the proposal until `done`, which is never called from inside the proposing call. result:
 * OK (applied; seq is set), ERR_NOT_LEADER, ERR_FULL, ERR_NO_SPACE, ERR_UNKNOWN_OUTCOME. */
struct stream_req {
	struct list link;
	void (*done)(struct stream_req *r);
	void (*received)(struct stream_req *r); /* of a record, as in struct proposal; seq is set. May be NULL */
	enum err result;
	uint64_t seq;    /* of the message; after a purge or delete the number of removed messages */
	int64_t time_ns; /* of the message */
};
struct fingerprint { /* of a message id or a payload (src/storage/stream/dedup/fingerprint.h); zeroed: none */
	uint64_t low, high;
};
/* The fingerprints of a message that arrives soon, with what they were computed from. They are used only for the same. */
struct stream_preview {
	struct slice msg_id, payload; /* borrowed until the message is admitted; empty: no fingerprint */
	struct fingerprint id_fingerprint, payload_fingerprint, key;
};
/* Returns the value of the first header Nats-Msg-Id, or else of the first msg-id. Empty: the message has no id. */
struct slice stream_msg_id(struct slice headers);
struct stream_publish {
	struct slice subject, header, payload; /* copied into the batch before the call returns */
	struct slice lineage;                  /* likewise (thebes/lineage.h); may be empty */
	struct slice msg_id;                   /* empty: none. Remembered for duplicate_window */
	enum { STREAM_ROLLUP_NONE, STREAM_ROLLUP_SUBJECT, STREAM_ROLLUP_ALL } rollup;
	bool is_delayed; /* its header says until when (thebes/stream/schedules.h) */
	bool is_fired;   /* a delayed message that is due: its id and payload count from when it was sent */
	bool is_duplicate_of_cancelled; /* its message id is not freed by the cancellation of an earlier job */
	/* Set by stream_duplicate_by_id and stream_duplicate_by_payload. Without the second the payload is not remembered. */
	struct fingerprint id_fingerprint, payload_fingerprint;
	struct fingerprint
		job_fingerprint; /* of the job id in its header, if it claims that (thebes/stream/job_ids.h) */
	const struct stream_preview *preview; /* borrowed; may be NULL */
	/* Only between stream_origin_begin and stream_origin_end, for a mirror. 0: the next sequence, the current time. */
	uint64_t seq;
	int64_t time_ns;
};
/* Assigns the next sequence and a time to the message and adds it to the open batch; *seq is the sequence. With
 * discard old, records later in the same batch enforce the limits. */
must_check enum err stream_propose_msg(
	struct stream *s, const struct stream_publish *m, struct stream_req *r, uint64_t *seq);
/* Begins a series of `count` messages with `bytes` together that share one entry of the log, so that every replica
 * applies all or none. stream_propose_msg does not fail for them. ERR_AGAIN: the log refused earlier proposals, so repeat
 * admission. ERR_TOO_LARGE, ERR_FULL, ERR_NOT_LEADER. */
enum { STREAM_ENTRY_MSGS_MAX = 2000 };
must_check enum err stream_entry_begin(struct stream *s, size_t count, uint64_t bytes);
void stream_entry_end(struct stream *s);
uint64_t stream_entry_bytes_max(const struct stream *s, size_t count);
/* When the last message of a subject expires, a stream with subject_delete_marker_ttl stores a marker in its place.
 * `store` does so with stream_propose_msg. */
void stream_on_marker(struct stream *s, enum err (*store)(void *arg, const struct stream_publish *m), void *arg);
/* Completes r when the open batch is applied. Proposes an empty record if r cannot join that batch. */
must_check enum err stream_propose_barrier(struct stream *s, struct stream_req *r);
/* Proposes a record of the consumer module. Its body is copied, and passed to stream_consumer_ops.apply. r may be
 * NULL. */
must_check enum err stream_propose_consumer(struct stream *s, struct slice body, struct stream_req *r);
/* Proposes the open batch. Returns true if the next two records of the consumer module, whose bodies have `bytes`
 * together, then share one entry, so that every replica applies both or none. Earlier requests may fail in the call. */
must_check bool stream_reserve_for_pair(struct stream *s, size_t bytes);
/* Deletes one message (MSG.DELETE), after reading it if necessary. ERR_NOT_FOUND if it does not exist. `erase`: its
 * bytes leave the disk of every replica some seconds later (S15); r does not wait for that. This also removes its dead
 * letters, even if only they keep the message. */
void stream_delete_msg(struct stream *s, uint64_t seq, bool erase, struct stream_req *r);
/* Purges (ADR-10) messages below `seq` (0: no bound) that match `filter` (empty: all) except the newest `keep` of them.
 * r->seq is their number. A purge without filter and keep, up to a `seq` beyond the end of the stream, gives that
 * sequence to the next message. */
void stream_purge(struct stream *s, struct slice filter, uint64_t seq, uint64_t keep, struct stream_req *r);
/* Interest retention: removes the messages that no consumer needs, after a consumer was deleted or changed its
 * filter. Works in the background; OK: all of them are removed. */
void stream_sweep_without_interest(struct stream *s, struct stream_req *r);
must_check enum err stream_propose_config(struct stream *s, const struct stream_config *c, struct stream_req *r);

/* Reserves space in the open batch for the message, or for an empty consumer record (m NULL). Call it between
 * admission and proposal. Returns false if the log refused messages on the way that admission had counted: repeat
 * admission. */
must_check bool stream_reserve_for_publish(struct stream *s, const struct stream_publish *m);

/* The state including everything in flight, for admission (invariant 10). Messages in flight no longer count when
 * leadership is lost. */
uint64_t stream_inflight_last_seq(const struct stream *s);
uint64_t stream_inflight_msgs(const struct stream *s);
uint64_t stream_inflight_bytes(const struct stream *s);
/* Returns the last sequence of a subject, 0 if it has none; *count (may be NULL) is its number of live messages. For
 * a pattern returns the last sequence of all matching subjects; *count is then 0. */
uint64_t stream_inflight_subject(const struct stream *s, struct slice subject, uint64_t *count);
/* Only for a stream with counters: finds the last message of a subject that is in flight; borrowed until the next
 * proposal. ERR_NOT_FOUND: none is in flight. ERR_AGAIN: it can be read when it is applied. */
must_check enum err stream_inflight_last_msg(
	const struct stream *s, struct slice subject, struct slice *header, struct slice *payload);
/* Returns false if interest retention does not store the message: no consumer needs it, and it is acknowledged at
 * once. */
bool stream_would_store(const struct stream *s, struct slice subject);
/* Returns the number of messages that the next message of the subject evicts when it is applied
 * (max_msgs_per_subject), and their size in *bytes. 0 if the subject has more messages than the index knows one by
 * one. */
uint64_t stream_inflight_evicted(const struct stream *s, struct slice subject, uint64_t *bytes);
/* Returns true if the newest message of every matching subject is known (a pattern; empty: all). After the newest
 * message of a subject was removed, its predecessor is unknown until stream_find_last has found it and completed r. */
bool stream_last_is_known(const struct stream *s, struct slice filter);
/* The same without a scan of all subjects: false may mean that only a scan can tell. */
bool stream_last_is_known_cached(const struct stream *s, struct slice filter);
void stream_find_last(struct stream *s, struct slice filter, struct stream_req *r);
/* Returns the sequence of the message, stored or in flight, that had m->msg_id within the duplicate window; 0: none. */
uint64_t stream_duplicate_by_id(const struct stream *s, struct stream_publish *m);
/* The same for m->payload within stream_stages.dedup_content_ns. An empty payload is never a duplicate. */
uint64_t stream_duplicate_by_payload(struct stream *s, struct stream_publish *m);
/* Computes the fingerprints of each msg_id and payload, and loads the memory that these two searches will read. Returns
 * false if the stream needs none. */
enum { STREAM_PREVIEWS_MAX = 64 };
bool stream_preview(struct stream *s, struct stream_preview *const *previews, size_t count);
/* Makes both ignore the messages that are stored now, until the stream is closed. Not replicated: for a single node. */
void stream_forget_duplicates(struct stream *s);
struct slice stream_inflight_last_msg_id(const struct stream *s); /* borrowed for the call */

/* Returns true if proposals queue up in front of the log: publishers should slow down before they are refused
 * (ERR_FULL). */
bool stream_is_behind(const struct stream *s);
/* Returns how much more may be in flight before publishers have to wait; 0 or less if they have to. */
int64_t stream_inflight_room_bytes(const struct stream *s);
/* Returns the time since a proposal last completed, or since the oldest one began if that was later. */
uint64_t stream_inflight_idle_ns(const struct stream *s);
int64_t stream_completed_bytes(const struct stream *s); /* of all its proposals so far */

/* Completes r when everything proposed before is applied, so that the state read next includes every acknowledged
 * message, also those that were acknowledged early. */
void stream_sync(struct stream *s, struct stream_req *r);
/* Does the same when a majority has confirmed that this replica still leads: the state read next also includes everything
 * that any other leader has acknowledged. ERR_NOT_LEADER: not confirmed, even if stream_is_leader still holds. */
void stream_sync_confirmed(struct stream *s, struct stream_req *r);
/* Returns true on a leader for which stream_sync has nothing to wait for. */
bool stream_is_synced(const struct stream *s);

/* Returns true if a message that was proposed up to this time (io_now_precise_ns) is acknowledged early, and not applied. */
bool stream_has_early_acks(const struct stream *s, uint64_t up_to_ns);
/* Returns true if such a message may remove others, which stream_inflight_subject does not see. */
bool stream_has_early_removals(const struct stream *s);
/* Somebody waits for these messages now: their journal block is written without further delay. */
void stream_hurry_early_acks(struct stream *s);

/* Ends the turn: enforces limits and proposes the open batch. Call it before log_turn_end. */
void stream_turn_end(struct stream *s);

#endif
