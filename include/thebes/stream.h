/* SPDX-License-Identifier: Apache-2.0 */
/* stream — the replicated state machine of a stream: it applies entries to sequence numbers, counters and indexes.
 * Each stream has a raft group. Admission is in station/, delivery in consumer/.
 *
 *   stream_propose_msg ─> [ open batch ] ──stream_turn_end──> group_propose ──committed──> machine_apply ─> req.done
 *
 * The leader puts its decisions into the record: sequence, time, the old messages to remove and their sizes. Applying
 * depends on nothing but state and record, so every replica has the same stream_hash at the same index
 * (docs/internals/ARCHITECTURE.md, invariant 2). Loop thread only.
 *
 * Memory: one block per 1,024 sequences (counts per subject; a bitmap once a message of the block was deleted), one
 * entry per subject, nothing per message.
 *
 * Who removes messages, when (files of src/stream):
 *
 *   reason                                 when                                                    file
 *   max_msgs, max_bytes, max_age           end of a turn of the leader; a timer for max_age        limits.c
 *   time to live (Nats-TTL)                a timer of the leader                                   expire.c
 *   max_msgs_per_subject, roll-up headers  the new message is applied                              machine.c
 *   … messages older than the limit        in the background                                       subject_limits.c
 *   STREAM.PURGE, MSG.DELETE               on request                                              purge.c
 *   acknowledged (work queue, interest)    the ack of the last interested consumer is applied      machine.c
 *   no interest left (interest retention)  after a consumer was deleted or changed its filter      interest.c
 *   secure erase: bytes leave the disk     some seconds after MSG.DELETE                           secure_erase.c
 *   lost by damage                         an operator accepts the loss (thebes station recover)   accept_loss.c
 *
 * Every removal is a record of the group or follows from one, so all replicas remove the same messages. The leader
 * must read a message before it can propose its removal: limits.c keeps the oldest ones in memory, the others use
 * sweep.c. */
#ifndef THEBES_STREAM_H
#define THEBES_STREAM_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/extent_pool.h"
#include "thebes/io.h"
#include "thebes/js_error.h"
#include "thebes/raft.h"
#include "thebes/record.h"
#include "thebes/subject_transform.h"

/* ---- configuration (spec §5.3) ---- */

enum stream_retention { STREAM_LIMITS, STREAM_INTEREST, STREAM_WORKQUEUE };
enum stream_storage { STREAM_FILE, STREAM_MEMORY };
enum stream_compression { STREAM_UNCOMPRESSED, STREAM_S2 /* the name is nats-server's; see src/stream/compress.h */ };
enum stream_discard { STREAM_DISCARD_OLD, STREAM_DISCARD_NEW };

struct stream_mapping {                     /* of subjects */
	char *src, *dest;                   /* owned; dest NULL: there is no mapping */
	struct subject_transform *compiled; /* owned */
};

struct dead_letters_config {                      /* thebes/dead_letters.h */
	int is_on, ignores_expired;               /* booleans */
	int64_t max_age_ns, max_count, max_bytes; /* 0: the default */
	char copy_to[160];                        /* a subject of another stream, or empty */
};

enum { STREAM_SCHEMA_NAME_MAX = 128 };
/* What happens to a message that does not match: it is rejected; rejected and kept as a dead letter; stored. */
enum stream_schema_mode { STREAM_SCHEMA_ENFORCE, STREAM_SCHEMA_DEAD_LETTER, STREAM_SCHEMA_OBSERVE };
extern const char *const stream_schema_mode_names[]; /* ends with NULL */
must_check bool stream_schema_mode_parse(struct slice name, enum stream_schema_mode *mode);
struct stream_schema {
	char name[STREAM_SCHEMA_NAME_MAX + 1]; /* empty: none is attached */
	int64_t version;                       /* the API sets it to the active one */
	enum stream_schema_mode mode;
};
bool stream_schema_equal(const struct stream_schema *a, const struct stream_schema *b);

/* The keys `thebes.*` of the metadata (src/stream/config/config_stages.c). Plain values, which are copied with the struct. */
struct stream_stages {
	struct stream_schema schema;
	struct dead_letters_config dead_letters;
	int64_t dedup_content_ns; /* window in which a payload is stored only once; 0: off */
};

struct stream_config {
	char *name, *description; /* owned, never NULL */
	char **subjects;          /* owned */
	size_t subject_count;
	enum stream_retention retention;
	enum stream_storage storage;
	enum stream_discard discard;
	enum stream_compression compression;                                            /* of new messages */
	int64_t max_consumers, max_msgs, max_bytes, max_msgs_per_subject, max_msg_size; /* -1 = unlimited */
	int64_t max_age_ns, duplicate_window_ns;                                        /* 0 = none */
	int64_t subject_delete_marker_ttl_ns;                                           /* 0 = no markers */
	uint64_t first_seq; /* of the first message; 0 means 1 */
	/* For consumers: the defaults and the maxima; 0: none. */
	int64_t consumer_inactive_threshold_ns, consumer_max_ack_pending;
	int num_replicas;
	bool no_ack, sealed, deny_delete, deny_purge, discard_new_per_subject, allow_rollup_hdrs, allow_direct;
	bool allow_msg_ttl;              /* the header Nats-TTL of a message says when it expires */
	struct stream_mapping transform; /* subject_transform: of messages before they are stored */
	struct stream_mapping republish; /* of messages after they are stored */
	bool republish_headers_only;
	struct stream_stages stages;
	char *metadata;       /* owned: JSON object text, or NULL */
	char *placement;      /* owned: JSON object text, or NULL; kept and shown */
	char *template_owner; /* owned, or NULL: set at creation only, and never by this server */
	bool is_restoring;    /* a backup is being restored: clients do not see the stream yet */
	/* In a cluster it rises with each update, so that a leader whose catalogue is behind undoes none. Else 0. */
	uint64_t revision;
};
void stream_config_deinit(struct stream_config *c);
void stream_config_copy(struct stream_config *to, const struct stream_config *from);
/* Parses a request of STREAM.CREATE or STREAM.UPDATE, with the types that Go's decoder accepts. Fills in defaults
 * and checks everything that does not depend on other streams (texts §9.1). Fields that this server does not
 * implement and that change the stored messages or their visibility (mirror, sources, …) are
 * refused by name when set. On failure returns false, sets *e and leaves *c empty. */
must_check bool stream_config_parse(struct stream_config *c, struct slice json, struct js_error *e);
/* Parses the same request from a client, where duplicate_window has a maximum (jetstream.limits.duplicate_window, in
 * ns; 0: none). A request without duplicate_window gets at most the maximum. */
must_check bool stream_config_request(
	struct stream_config *c, struct slice json, int64_t duplicate_window_max_ns, struct js_error *e);
/* Sets or removes the attachment in the metadata. Returns false with *e set if the metadata would be too large. */
must_check bool stream_config_set_schema(
	struct stream_config *c, const struct stream_schema *schema, struct js_error *e);
/* Parses a value of the header Nats-TTL: seconds, a duration of Go, or `never` (*seconds is -1). Returns false if it is
 * invalid. */
must_check bool ttl_parse(struct slice value, int64_t *seconds);
/* Appends the JSON object in the form that clients receive (always-present fields first). */
void stream_config_print(struct buf *b, const struct stream_config *c);
/* Appends it as it is stored: with the revision. */
void stream_config_encode(struct buf *b, const struct stream_config *c);
bool stream_config_equal(const struct stream_config *a, const struct stream_config *b); /* ignores the revision */
/* Returns true if an update may change `now` into `next`; else sets *e. */
must_check bool stream_config_can_update(
	const struct stream_config *now, const struct stream_config *next, struct js_error *e);
/* Makes the configuration for the time of a restore: without limits, because they must only count the messages that the
 * backup keeps. */
void stream_config_for_restore(struct stream_config *to, const struct stream_config *from);
/* Returns true if a subject of the stream overlaps the pattern (10065). */
bool stream_config_overlaps(const struct stream_config *c, struct slice subject_pattern);

/* ---- the state machine ---- */

struct stream;

struct stream_state { /* the state of STREAM.INFO; counters as of the applied index */
	uint64_t msgs, bytes, first_seq, last_seq, deleted_count, subject_count;
	int64_t first_time_ns, last_time_ns; /* first: 0 when empty */
	uint64_t consumer_count;
};

/* Returns the size of a message as max_bytes and state.bytes count it (spec §9.2). */
uint64_t stream_msg_bytes(const struct stream_config *c, size_t subject_n, size_t header_n, size_t payload_n);

enum stream_replica {
	STREAM_REPLICA_HERE, /* opened before the loop runs, or made */
	STREAM_REPLICA_LATE, /* the group exists, and is opened while the loop runs */
	STREAM_REPLICA_NONE, /* other nodes store the stream: it has only a configuration here, and no group */
};

struct stream_options {
	struct io *io;
	struct diag *diag;
	struct raft_groups *groups;
	uint64_t group; /* id: the name of the stream on disk and on links */
	/* First voters of a new group. NULL: the group exists, the log found it at start. */
	const struct group_member *make_members;
	unsigned make_member_count;
	enum stream_replica replica;
	bool config_is_logged; /* the first command of the group is a configuration, so that replicas begin alike */
	int64_t created_ns;
	bool keeps_config; /* keep the applied configuration where the catalogue has another one */
	/* Borrowed. Accounts for proposals in flight and for cached reads. A proposal that grows the stream is
	 * refused (ERR_FULL) when the quota is used up. NULL: no accounting. */
	struct mem_quota *memory;
	struct extent_pool *extents; /* borrowed; for large duplicate windows. May be NULL */
	void *user;                  /* argument of attach */
	/* Called once the stream exists, before anything is restored or applied: call stream_consumers_set here. May
	 * be NULL. */
	void (*attach)(void *user, struct stream *s);
};
/* Opens the stream over its group. Reads the applied state (blocking: call it before the loop runs, or when nothing
 * is stored yet) and lets the group apply the rest. `config` is copied; it is the configuration of the catalogue.
 * When the group has another one, the leader proposes this one. */
must_check enum err stream_open(
	const struct stream_options *o, const struct stream_config *config, struct stream **out);
/* Closes the stream: requests in flight complete with ERR_UNKNOWN_OUTCOME, reads with ERR_CLOSED, then closed(arg)
 * is called; call stream_free after it. `is_deleted`: the stream is deleted for good (S18). */
void stream_close(struct stream *s, bool is_deleted, void (*closed)(void *arg), void *arg);
void stream_free(struct stream *s);

/* Borrowed until the next configuration is applied. */
const struct stream_config *stream_config(const struct stream *s);
void stream_state(const struct stream *s, struct stream_state *out);
int64_t stream_created_ns(const struct stream *s);
struct group *stream_group(const struct stream *s);  /* NULL: STREAM_REPLICA_NONE */
uint64_t stream_leader_term(const struct stream *s); /* 0: this replica does not lead */
bool stream_is_leader(const struct stream *s);       /* true only after the no-op of its own term is applied */
/* Returns the reason, one sentence with group and range, if the stream is read-only: no other replica has the
 * damaged data (S7), or none can apply the entry at which the group stopped (S11). Intact messages can be read,
 * nothing can be proposed. NULL: the stream is not read-only. */
const char *stream_doubt(const struct stream *s);
/* Returns the same reason if it may be why the message is not found, else NULL. seq 0: the newest message. */
const char *stream_doubt_about(const struct stream *s, uint64_t seq);
uint64_t stream_hash(const struct stream *s); /* of the applied state */

/* Records a new configuration of the catalogue; the leader proposes it to the group. */
void stream_set_catalogue_config(struct stream *s, const struct stream_config *c);
const struct stream_config *stream_catalogue_config(const struct stream *s); /* borrowed until the next one is set */
/* Returns true if the catalogue's configuration is applied. */
bool stream_config_is_applied(const struct stream *s);
/* Returns true once after a configuration was applied. */
bool stream_take_config_changed(struct stream *s);
/* `applied` is called when something was applied, or when a timer or a read has proposed something: consumers and
 * waiting requests then run at the end of the turn, which calls stream_turn_end. */
void stream_on_applied(struct stream *s, void (*applied)(void *arg), void *arg);

/* An operator accepts the loss of damaged data (group_accept_loss): the stream continues with the intact messages.
 * Lost sequences are absent and not reused. If stream_accept_loss returns an error, nothing happens and `done` is
 * not called; errors as of group_accept_loss. */
struct stream_accept_loss {
	void (*done)(struct stream_accept_loss *a);
	enum err result;
	uint64_t lost;     /* messages that the index had; the number of messages in a gap of the log is unknown */
	uint64_t next_seq; /* sequence of the next message */
	struct stream *stream;
	struct group_accept_loss group;
};
must_check enum err stream_accept_loss(struct stream *s, struct stream_accept_loss *a);

struct stream_range { /* sequences */
	uint64_t first, last;
};
/* Finds the data that stream_accept_loss would give up. It reads everything that is left and changes nothing. */
struct stream_survey {
	/* this struct is the caller's memory until then; then call stream_survey_deinit */
	void (*done)(struct stream_survey *v);
	enum err result;
	/* Number of messages that are stored, not removed, and unreadable. `ranges` has their sequences in rising
	 * order. */
	uint64_t lost;
	struct stream_range *ranges; /* owned */
	uint32_t range_count;
	/* Set if is_end_unknown: an unknown number of messages after this sequence may be lost, too. */
	uint64_t known_to;
	bool is_end_unknown;
	/* Messages that are delivered again, because the records of their acks may be lost: their number and range. */
	uint64_t again, again_first, again_last;
	uint64_t kept;         /* messages that stay */
	bool has_lost_records; /* entries of the log are missing, so a deletion may be undone */
	/* private */
	struct stream *stream;
	struct survey *work;
	struct group_accept_loss group;
};
/* Errors as of stream_accept_loss: nothing happens, and `done` is not called. */
must_check enum err stream_survey(struct stream *s, struct stream_survey *v);
void stream_survey_deinit(struct stream_survey *v);

/* ---- proposing (leader only) ---- */

/* The caller's memory from the proposal until `done`, which is never called from inside the proposing call. result:
 * OK (applied; seq is set), ERR_NOT_LEADER, ERR_FULL, ERR_NO_SPACE, ERR_UNKNOWN_OUTCOME. */
struct stream_req {
	struct list link;
	void (*done)(struct stream_req *r);
	enum err result;
	uint64_t seq;    /* of the message; after a purge or delete the number of removed messages */
	int64_t time_ns; /* of the message */
};
struct fingerprint { /* of a message id or a payload (src/stream/dedup/fingerprint.h); zeroed: none */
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
	struct slice msg_id;                   /* empty: none. Remembered for duplicate_window */
	enum { STREAM_ROLLUP_NONE, STREAM_ROLLUP_SUBJECT, STREAM_ROLLUP_ALL } rollup;
	/* Set by stream_duplicate_by_id and stream_duplicate_by_payload. Without the second the payload is not remembered. */
	struct fingerprint id_fingerprint, payload_fingerprint;
	const struct stream_preview *preview; /* borrowed; may be NULL */
};
/* Assigns the next sequence and a time to the message and adds it to the open batch; *seq is the sequence. With
 * discard old, records later in the same batch enforce the limits. */
must_check enum err stream_propose_msg(
	struct stream *s, const struct stream_publish *m, struct stream_req *r, uint64_t *seq);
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
/* Purges (ADR-10) messages below `seq` (0: no bound) that match `filter` (empty: all) except the newest `keep`.
 * r->seq is their number. A purge without filter and keep, up to a `seq` beyond the end of the stream, gives that
 * sequence to the next message. */
void stream_purge(struct stream *s, struct slice filter, uint64_t seq, uint64_t keep, struct stream_req *r);
/* Interest retention: removes the messages that no consumer needs, after a consumer was deleted or changed its
 * filter. Works in the background; OK: all of them are removed. */
void stream_sweep_without_interest(struct stream *s, struct stream_req *r);
must_check enum err stream_propose_config(struct stream *s, const struct stream_config *c, struct stream_req *r);

/* ---- restoring a backup into an empty stream, before clients see it (restore.c) ---- */

/* Stores a message with the sequence and time that it had. Skips the sequences between the last one and its own.
 * *last_seq is the stream's last sequence as the caller knows it; the call updates it. r (may be NULL) completes as with stream_propose_msg. ERR_INVALID: the
 * sequence does not follow. ERR_NO_SPACE and ERR_CLOSED: the log refused an earlier message, so the restore has failed.
 * ERR_FULL: try again when earlier messages are applied. */
struct stream_msg;
must_check enum err stream_restore_msg(
	struct stream *s, uint64_t *last_seq, const struct stream_msg *m, struct stream_req *r);
/* Skips the sequences up to `to`. Errors as above. */
must_check enum err stream_restore_skip(struct stream *s, uint64_t *last_seq, uint64_t to, struct stream_req *r);
struct stream_removed {
	uint64_t first, last; /* sequences */
};
/* Removes the messages in these ranges, which rise, do not overlap, and are borrowed until r is done. */
void stream_restore_remove(struct stream *s, const struct stream_removed *ranges, size_t count, struct stream_req *r);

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

/* Completes r when everything proposed before is applied, so that the state read next includes every acknowledged
 * message. */
void stream_sync(struct stream *s, struct stream_req *r);
/* Does the same when a majority has confirmed that this replica still leads: the state read next also includes everything
 * that any other leader has acknowledged. ERR_FULL: too many requests wait for that. */
void stream_sync_confirmed(struct stream *s, struct stream_req *r);
/* Returns true on a leader for which stream_sync has nothing to wait for. */
bool stream_is_synced(const struct stream *s);

/* Ends the turn: enforces limits and proposes the open batch. Call it before log_turn_end. */
void stream_turn_end(struct stream *s);

/* ---- reading ---- */

enum { STREAM_BLOCK_SEQS = 1024 }; /* sequences are indexed in blocks that begin at multiples of it */
/* Counts live messages with sequence >= from whose subject matches, exactly and in steps, for num_pending. The
 * caller adjusts the count for messages that are stored or removed between two steps, where stream_count_is_past
 * returns true. After a purge it starts again. */
struct stream_counter {
	uint64_t n, bound; /* n: counted so far; bound: the result is at most this */
	/* private */
	const struct slice *filters; /* borrowed until stream_count_end: patterns, count 0 = all */
	size_t filter_count;
	bool by_subject, is_done;
	uint64_t from, next;       /* next: id of a subject, or number of a block */
	uint64_t incarnation_next; /* subjects with a lower incarnation are in the memo */
	uint8_t *memo;             /* owned: per subject id 0, or 1 + whether it matches; NULL: not remembered */
	uint32_t memo_ids;
};
/* ERR_AGAIN: an exact count needs a read of the block with `from`: that block is not counted, the others are. */
must_check enum err stream_count_begin(const struct stream *s, struct stream_counter *c, const struct slice *filters,
	size_t filter_count, uint64_t from);
/* Counts on; returns true at the end. *work as in stream_next_candidate. */
must_check bool stream_count_more(const struct stream *s, struct stream_counter *c, uint64_t *work);
/* Returns true if the counter has passed this message of a matching subject. Call it before the message is removed,
 * or after it is stored. */
bool stream_count_is_past(const struct stream *s, const struct stream_counter *c, uint64_t seq, struct slice subject);
void stream_count_end(struct stream_counter *c);
/* Returns the lowest live sequence >= from that may match (its block has a matching subject); 0: none. *work is the
 * budget of the search in about nanoseconds; the search subtracts its cost. With the budget at 0 the result is the
 * sequence that the search has reached: nothing below it matches. */
uint64_t stream_next_candidate(
	const struct stream *s, const struct slice *filters, size_t filter_count, uint64_t from, uint64_t *work);
bool stream_is_live(const struct stream *s, uint64_t seq);
/* Returns a bit for each of the 64 sequences from `first`, a multiple of 64: 1 if it is live. */
uint64_t stream_live_mask(const struct stream *s, uint64_t first);
/* Called for each matching subject, in no particular order; return false to stop. A subject that is added or removed
 * during a scan is seen once or not at all. */
typedef bool stream_subject_fn(
	void *arg, struct slice subject, uint64_t count, uint64_t first_seq_hint, uint64_t last_seq);
void stream_subjects(
	const struct stream *s, const struct slice *filters, size_t filter_count, stream_subject_fn *each, void *arg);
struct stream_subject_scan {
	const struct slice *filters; /* in: borrowed until the scan ends */
	size_t filter_count;
	stream_subject_fn *each;
	void *arg;
	void (*done)(struct stream_subject_scan *w);
	enum err result; /* OK; ERR_CLOSED: the stream closes */
	/* private */
	struct list link;
	struct stream *stream;
	struct io_timer rest;
	uint32_t next;
	uint64_t incarnation_next;
};
/* Scans subjects over several turns. Returns true if the scan ended at once; `done` is then not called. */
must_check bool stream_subject_scan_start(struct stream *s, struct stream_subject_scan *w);
/* Reads live, matching messages from sequence `from` on, in order: up to max_msgs or max_bytes, at least one. Slices
 * in `msgs` are valid until stream_read_release, or until `done` returns if released there. */
struct stream_msg {
	uint64_t seq;
	int64_t time_ns;
	struct slice subject, header, payload;
};
struct stream_read {
	struct list link;
	void (*done)(struct stream_read *r); /* never from inside stream_read_start */
	uint64_t from;                       /* in */
	bool has_from;                       /* in: the message `from` is live and matches, so nothing is searched */
	bool is_exact;  /* in: only the message `from`, even if only a dead letter keeps it; max_msgs is 1 */
	bool with_dead; /* in: also messages that only a dead letter keeps; there are no filters */
	const struct slice *filters; /* in: patterns, borrowed until done; count 0 = all */
	size_t filter_count;
	uint32_t max_msgs; /* in: 1..256 */
	uint64_t max_bytes;
	enum err result;         /* OK; ERR_NOT_FOUND: no such message now; ERR_CORRUPT; ERR_CLOSED */
	struct stream_msg *msgs; /* out */
	uint32_t count;
	uint64_t next; /* out: continue from here; every lower sequence was returned, is not live, or did not match */
	void *work;    /* private */
};
void stream_read_start(struct stream *s, struct stream_read *r);
void stream_read_release(struct stream_read *r);
/* Cancels a read; `done` is not called. */
void stream_read_cancel(struct stream_read *r);
/* Reads at once if everything needed is in memory; else ERR_AGAIN: use stream_read_start. */
must_check enum err stream_read_now(struct stream *s, struct stream_read *r);

struct stream_time_search {
	int64_t time_ns; /* in */
	void (*done)(struct stream_time_search *q);
	enum err result; /* OK, or the error of a read */
	uint64_t seq;    /* the first message that is not older than time_ns; without one, the next sequence */
	/* private */
	struct stream *stream;
	struct stream_read read;
	uint64_t low, high; /* messages below low are older, those from high on are not */
};
/* Returns true if the search ended at once; `done` is then not called. */
must_check bool stream_time_search_start(struct stream *s, struct stream_time_search *q);

/* ---- consumers ---- */

struct dead_letter;
/* The consumer module's part of the state machine. All functions are called while applying, capturing or restoring,
 * on every replica. */
struct stream_consumer_ops {
	void (*reset)(void *arg); /* forget everything; a restore follows */
	void (*apply)(void *arg, uint64_t index, int64_t time_ns, struct slice body);
	/* A message was stored or removed. `subject` is borrowed. */
	void (*stored)(void *arg, uint64_t seq, struct slice subject);
	void (*removed)(void *arg, uint64_t seq, struct slice subject);
	void (*purged)(void *arg, uint64_t first_seq); /* everything below first_seq was removed at once */
	/* Interest retention: returns true if a consumer needs the message that is being stored. */
	bool (*has_interest)(void *arg, uint64_t seq, struct slice subject);
	/* Interest retention: returns true if a sweep may remove the stored message. */
	bool (*may_remove)(void *arg, uint64_t seq, struct slice subject);
	void (*interest)(void *arg);                                     /* the retention was changed to interest */
	void (*capture)(void *arg, struct state_batch *batch, bool all); /* keys begin with 'k' */
	void (*checkpointed)(void *arg);                                 /* the last capture is durable */
	void (*restored)(void *arg, struct slice key, struct slice value);
	void (*lead)(void *arg, bool leading);
	uint64_t (*hash)(void *arg);
	uint64_t (*count)(void *arg);
	/* A limit or a time to live is about to remove the message: adds `l` for each consumer that still needs it. */
	void (*expiring)(void *arg, const struct dead_letter *l);
	uint64_t (*expiring_count)(void *arg, uint64_t seq, struct slice subject); /* of these consumers */
	/* The dead letter is about to be resent. Returns false if its group cannot receive it. */
	bool (*resend)(void *arg, const struct dead_letter *l);
	void (*resend_ended)(void *arg, const struct dead_letter *l); /* a resent one is about to be removed */
	/* Used after damage, when an operator accepts or examines the loss of records. `gap`: records
	 * are missing before the next one; is_first: it is the first gap. `gap_inspect` reads the next record without
	 * applying it, and calls `removed` for each message that the record removes. `gap_range` ends that: messages
	 * between these sequences were delivered and may be delivered again (both 0: none). `gap_end`: everything is
	 * applied; messages that may have been delivered, and whose ack may be lost, have to be delivered again. Set
	 * all or none. */
	void (*gap)(void *arg, bool is_first);
	void (*gap_inspect)(
		void *arg, struct slice body, void (*removed)(void *removed_arg, uint64_t seq), void *removed_arg);
	void (*gap_range)(void *arg, uint64_t *first, uint64_t *last);
	void (*gap_end)(void *arg);
};
void stream_consumers_set(struct stream *s, const struct stream_consumer_ops *ops, void *arg);
/* Removes a message while a consumer record is applied: the last interested consumer has acknowledged it (work
 * queue, interest). The leader put subject and size into the record. */
void stream_apply_remove(struct stream *s, uint64_t seq, struct slice subject, uint64_t bytes);

#endif
