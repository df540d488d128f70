/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_state — a consumer has a configuration, replicated state (delivered, pending, floor) and state that
 * only the leader has (waiting requests, deadlines). A pending message is one object for both: `logged` means that
 * an applied record contains the delivery, and `status` is what the message waits for (state/pending_status.h).
 *
 * Asserted invariants:
 * - The map and the list of `pending` have the same messages, the list in rising order. The counters follow them.
 * - A new delivery is not taken yet, and fits its request. An ending message is neither due nor delivered.
 * - The end of leadership leaves nothing ending, unlogged, due or held, unless the stream is deleted.
 * - At most one of each is in flight: a read of each kind, a sweep, a request of flow control.
 * - In a count, is_known, is_reading and is_walking exclude each other.
 * - A consumer is freed without requests, reads and timers.
 * The order of floors and delivered sequences is not asserted, because records and backups set them. */
#ifndef THEBES_CONSUMER_STATE_H
#define THEBES_CONSUMER_STATE_H

#include "state/ahead.h"
#include "state/pending_map.h"
#include "state/pending_status.h"
#include "consumer_config.h"
#include "thebes/consumer_status.h"
#include "thebes/dead_letters.h"
#include "thebes/sorted_array.h"
#include "thebes/state.h"
#include "thebes/subject_index.h"
#include "thebes/tracing.h"

/* The connection that sent a pull request. The request shares it with the messages that it received. */
struct receiver {
	uint64_t refs;
	size_t actor_n;
	uint8_t actor[]; /* thebes/lineage.h */
};
static inline void receiver_unref(struct receiver *r)
{
	if (r && --r->refs == 0) mem_free(r);
}

struct delivery_trace { /* spans.c: the last delivery of a message with a sampled traceparent */
	struct trace_context inside;
	int64_t sent_ns, ended_ns; /* ended_ns 0: a client has the message */
	uint32_t count;
};
struct reported_progress { /* job_progress.c */
	uint64_t cseq;     /* lease_cseq and count of the delivery that it is about */
	uint32_t count;
	uint16_t n;
	uint8_t text[];
};

struct completion { /* completions.c: what the record of a finished job has beyond its struct pending */
	uint64_t first_seq;
	uint32_t attempts, result_n;
	uint16_t id_n;
	uint8_t name_n;
	bool is_result_dropped;
	uint8_t text[]; /* the id, the name and the result */
};
struct pending {
	struct list link_by_seq;      /* pending messages of the consumer, by ascending sequence */
	struct list link_by_log;      /* in unlogged: for the next record; or in awaiting_meta */
	struct heap_node link_by_due; /* leader: in the heap of its status */
	struct list link_by_key;      /* order.c, leader: in the queue of `key`, or among those with an unread key */
	struct order_key *key;
	struct consumer *consumer;
	struct receiver *receiver; /* shared (ref): of the last delivery; NULL: not known */
	uint64_t sseq;
	uint64_t cseq;         /* of the first delivery; with auto_renew, of the latest one in an applied record */
	uint64_t lease_cseq;   /* leases.c: of the last delivery, if this leader has sent it; else 0 */
	int64_t time_ns;       /* of the last delivery */
	int64_t first_time_ns; /* of the first one that this replica knows */
	int64_t stored_ns;     /* the time of its message; 0: this replica has not delivered it */
	int64_t due_ns;        /* wall clock: the retry, or the end of an extended ack wait; 0: the ordinary one */

	/* pending_status.c */
	uint32_t count; /* number of deliveries */
	enum pending_phase phase;
	enum pending_ending ending; /* while it is ending */
	enum dead_cause failure;    /* while it is ending: its record adds a dead letter */
	enum job_state state;       /* follows from the others */
	enum pending_status status;
	bool is_first_run; /* running, with the count 1 */

	bool logged;
	bool changed;              /* delivered or delayed since the last applied record */
	bool has_nak;              /* leader: the worker of the last delivery has given it up */
	bool is_released;          /* leader: by a release or snooze, which has taken the delivery back */
	bool has_slot, is_blocked; /* per_key.c: as it is counted */
	struct record_place place; /* leader: of its message at the last delivery, for the read of the next one */
	uint32_t bytes;
	uint16_t subject_n;
	uint8_t priority;             /* 0: there are none, or this replica has not read the message */
	bool knows_job : 1;           /* completions.c: its message was read for the record of the finished job */
	bool completes : 1;           /* while it is ending: the job gets that record */
	bool is_pooled : 1;           /* its memory is from consumer_trash.spare */
	uint8_t *subject;             /* owned; only where an ack removes the message from the stream */
	struct delivery_trace *trace; /* owned; may be NULL */
	/* job_problems.c */
	uint32_t excused_count;      /* `count` at the last nak with a delay */
	struct list link_by_silence; /* leader */
	int64_t silent_since_ns;
	struct completion *completion;      /* owned; NULL: the job has no id, name or result, and was not delayed */
	struct reported_progress *progress; /* owned; may be NULL */
	/* failures.c */
	uint8_t *reason; /* owned: the last error */
	uint16_t reason_n;
	bool takes_room; /* counts in failing_count */
	bool is_resent;  /* it began as a resent dead letter, so it is no position of the consumer */
	/* leases.c */
	uint8_t abandoned_count; /* deliveries that this node has excused as the leader */
};

/* Of the leader's term (confirm.c). */
struct confirmation {
	struct group_confirmation group;
	uint64_t asked_ns;
};

struct request {
	struct list link_by_turn; /* waiting requests of the consumer, next first */
	struct list link_by_haste, link_by_fill;
	struct io_timer expiry, heartbeat;
	struct consumer *consumer;
	int64_t left, bytes_left; /* bytes_left -1: no limit */
	uint64_t heartbeat_ns;
	bool no_wait, delivered_any;
	bool ends_if_full;                /* with no_wait: it does not wait for acks to make room either */
	bool is_now, is_probe;            /* see struct pull_request */
	bool is_by_name;                  /* consumer_pull_by_name */
	struct confirmation confirmation; /* it gets nothing before */
	/* priority_groups.c */
	bool has_group;
	int priority; /* the lowest is first */
	int64_t min_pending, min_ack_pending;
	uint64_t pin;               /* number of the pin whose id the request has; 0: it has none */
	char *owner;                /* owned: the user who sent it; may be NULL */
	struct receiver *receiver;  /* shared (ref); may be NULL */
	const struct sink *from;    /* compared only: the connection may be closed */
	enum msg_audience audience; /* of messages to `reply` */
	uint32_t reply_n;
	uint8_t reply[];
};

struct push;     /* push.c */
struct coverage; /* coverage.c */

struct pin {         /* the client that gets all messages (priority_groups.c) */
	char id[23]; /* empty: none */
	uint64_t number;
	int64_t since_ns;
	struct io_timer timer; /* ends the pin */
};

struct stored_keys { /* number of keys of one kind in the state store: in the last capture, and at most */
	uint32_t captured, stored;
};

/* Consumers with the same filters (interest.c). */
enum watched_event { EVENT_STORED, EVENT_REMOVED, EVENT_COUNT };
struct filter_set {
	struct buf key;             /* the filters */
	struct interest *interests; /* owned */
	size_t interest_count;
	bool filters_cross; /* a message may match several filters */
	struct list consumers;
	struct list watching[EVENT_COUNT]; /* consumers that are visited when a message is stored or removed */
	/* Number of matching messages that were stored and removed under this leader, and the highest removed one. */
	uint64_t stored, removed, removed_max_seq;
};

/* Messages that were stored since the consumer reached the end of the stream, so that it need not search for them
 * (new_msgs.c). */
enum { NEW_MSGS_MAX = 16 };
struct new_msgs {
	bool is_complete; /* all matching messages from scanned_to on are in seqs */
	uint32_t head, count;
	uint64_t seqs[NEW_MSGS_MAX];
};

#define WHERE_KEY "thebes.where"  /* in the metadata */
struct where {                    /* the filter (where.c) */
	struct expr *condition;   /* owned; NULL: there is no filter */
	struct expr_input *input; /* owned, with `condition` */
	uint64_t skipped_in_a_row;
	bool awaits_schema; /* or an update of another group (where_is_ready) */
	/* Skipped messages that could not be evaluated: as the leader counts them, and as in applied records. */
	uint64_t unevaluated_count, logged_unevaluated_count;
};

/* The state that applied records define. Every replica has the same, and a capture stores it. */
struct consumer_applied {
	uint64_t delivered_cseq, delivered_sseq;
	struct ahead ahead; /* of delivered_sseq */
	uint64_t floor_cseq, floor_sseq;
	uint64_t ended_sseq;           /* consumer_ended_seq; 0 without an annotation */
	struct consumer_missed missed; /* misses.c */
	/* Its start or an earlier filter may have left out the messages before this one. Replicas may differ, but none has
	 * too low a value (coverage.c). */
	uint64_t covered_from_sseq;
	/* Deliver policy last_per_subject: the messages below last_per_subject_bound that are delivered. All exist. */
	struct seq_set last_per_subject;
	uint64_t last_per_subject_bound; /* messages from here on are new */
	struct seq_set given_up;         /* messages with ENDING_GIVEN_UP */
	bool rewinds_after_gap;          /* gap.c: delivers the messages behind a gap again */
};

struct consumer_capture { /* capture.c */
	bool dirty, captured;
	bool is_converting;           /* no checkpoint with its blocks is durable yet */
	struct stored_blocks *blocks; /* owned; NULL: its pending messages are written whole (capture_blocks.c) */
	struct stored_keys chunks, last_per_subject_parts, given_up_parts, ahead_parts;
};

/* The pending messages (pending.c). Those with `logged` are replicated state. */
struct pending_set {
	struct pending_map map; /* owns them */
	struct list by_seq;
	size_t bytes;         /* their memory, as charged to the account */
	uint64_t row_bytes;   /* their size in the state store; an estimate */
	struct seq_set index; /* their sequences; empty until pending_index is called */
	uint64_t by_state[JOB_GONE + 1];
	uint64_t ending_count, redelivered_count, resent_count;
	uint64_t first_run_count; /* running ones in their first delivery */
	uint64_t failing_count;   /* ending messages whose record adds a dead letter */
	/* Those up to this sequence may not match the current filters. While there are any, each removal from the stream is
	 * checked against this consumer too. */
	uint64_t off_filter_max_seq;
};

/* The leader's deliveries and requests. On a follower the sent sequences equal the applied ones. */
struct consumer_leader {
	uint64_t sent_cseq, sent_sseq;
	int64_t active_ns, acked_ns, refused_ns; /* the last delivery, ack and nak under this leader */
	uint64_t pulled_ns;                      /* the last valid pull request, on the monotonic clock; 0: none */
	uint64_t work;                           /* cost that is left in this turn */
	struct list waiting;                     /* of struct request */
	struct list hasty;                       /* those of them that end when nothing more can be delivered */
	struct list partly_filled;               /* those of them that have got a message */
	size_t waiting_count;
	uint64_t sweep_ns;             /* see pulls_claim_sweep */
	const struct sink *claimed_by; /* with an annotation: the only one that may pull; compared only */
	struct pin pin;
	struct heap due[PRIORITY_LAST + 1]; /* to deliver again, by their `priority` */
	unsigned priority_max;              /* the heaps above it are empty */
	struct heap deadlines;              /* running ones and last deliveries: they fail without a request */
	struct heap parked;                 /* failed for good: wait for room among the dead letters */
	struct list silent;                 /* job_problems.c */
	uint64_t resent_from;               /* failures.c: resent dead letters below this sequence are pending */
	uint64_t folded_sseq;               /* coverage_begin_folding; 0: it has not happened */
	uint64_t leases_granted_ns;         /* leases.c, on the monotonic clock */
	struct io_timer due_timer, idle_timer, pause_timer;
	bool was_frozen; /* consumer_is_serving */
	bool deleting;
	bool is_rewinding;    /* with `deleting`: the next record creates its successor, which gets the pull requests */
	bool is_in_batch;     /* consumer_set_in_batch */
	bool is_congested;    /* a request was passed over, because the link to its node is full */
	bool awaits_memory;   /* consumer_awaits_memory, at the end of the last delivery */
	bool awaits_cancel;   /* its next message is withheld (cancel.c) */
	bool has_taken_parts; /* consumer_settle_parts is due */
	bool new_is_stuck;    /* the next new message is too large or unreadable, so retries do not wait for it */
	unsigned retry_debt;  /* retry_turns.c: first deliveries that are owed for recent retries */
	/* memory_share.c: first deliveries that have failed since the last ack, and the time of the last one */
	uint64_t failures_in_a_row, failed_ns;
	/* full_disk.c */
	enum log_admission disk_admits; /* as of the last call of consumer_deliver */
	uint64_t failure_debt, debt_raised_ns;
	bool awaits_space; /* consumer_awaits_space, at the end of the last delivery */
	/* confirm.c */
	struct confirmation confirmation;
	uint64_t confirmed_ns; /* this replica still led at that time */
	bool was_blocked;      /* new messages had to wait, and no confirmation has followed */
};

/* The leader's changes that are in no record yet (state_log.c). */
enum log_phase { LOG_OPEN, LOG_BACKING_OFF, LOG_RETRY_DUE };
struct consumer_log {
	struct list unlogged;
	enum log_phase phase;
	uint64_t retry_ms;                      /* the last delay after a refusal; 0: a record was applied since */
	uint32_t inflight_count, refusal_count; /* of its records */
	uint64_t proposed_cseq;                 /* highest cseq in a proposed record */
	struct io_timer timer;                  /* runs while a delivery is not in a record */
	bool is_due;                            /* write `unlogged` into a record at the end of this turn */
	bool has_unlogged_skips;                /* the position has advanced without a delivery */
	bool has_unlogged_coverage;             /* coverage.c */
	bool is_proposing;                      /* the callbacks of a refusal must not propose meanwhile */
	bool is_congested;                      /* the last refusal was ERR_FULL */
	struct buf late_acks; /* failures.c: u64 sequences whose dead letters the next record removes */
	struct list answers;  /* double_ack.c: of struct ack_answer (owned) */
	uint32_t answer_count;
	/* ack_lookup.c: acks that wait until the subject and size of their message are read */
	struct list awaiting_meta; /* of struct pending */
	struct stream_read meta_read;
	struct io_timer meta_timer;
	bool is_reading_meta;
	/* ack_owner.c: acks that wait until the stored time of their message is read */
	struct list held_acks; /* of struct held_ack (owned) */
	size_t held_ack_bytes;
};

/* The leader's read of the next messages (reader.c). */
struct consumer_reader {
	struct stream_read read;
	bool is_reading;     /* from the disk */
	uint64_t scanned_to; /* nothing to deliver below it but new_msgs, whatever the index says */
	unsigned lane;       /* of the read, if the consumer has lanes */
	bool is_deferred;    /* it reads a message that has waited for its key */
	/* Of the pending message, when its read began. */
	enum pending_status again_status;
	uint64_t again_due_ns;
	struct new_msgs new_msgs;
	struct {
		uint64_t seq, near_seqs; /* of the last one; the distance up to which the next one is its neighbour */
		uint32_t near_count;     /* neighbours in a row */
	} retries;                       /* reads of pending messages */
	uint64_t unreadable_seq;         /* where the last read has failed; 0: it has not */
	int64_t unreadable_since_ns;
};

/* The number of unread messages (num_pending.c). */
struct consumer_count {
	/* Matching messages that are not taken, when the filter set had counted this many stored and removed ones. */
	uint64_t num_pending, stored_seen, removed_seen;
	bool is_known;
	bool has_taken;              /* the number includes messages that earlier filters have taken ahead */
	bool is_reading, is_walking; /* the first block from disk; through the index */
	bool is_ahead;               /* at the last count, the stream had not reached sent_sseq yet */
	bool is_first;               /* of this leader: deliveries wait for it */
	bool is_unannounced; /* the answer to its creation, or the first one of this leader, needs the next count */
	struct stream_read read;
	struct stream_counter counter;
	struct fair_step step;          /* queued while it is walking */
	uint64_t from, next, sent_sseq; /* sent_sseq: that of the leader at the start */
	uint64_t found, besides, delivered, removed;
	struct list waiters; /* of struct num_pending_waiter */
};

/* Replay policy original. A time of 0 is not set. */
struct consumer_replay {
	int64_t time_ns, sent_ns; /* publish and delivery time of the last new message */
	uint64_t due_ns;          /* of the next one */
	bool has_caught_up;       /* since leadership began: no more replay */
};

struct consumer_rate {        /* rate.c */
	uint64_t interval_ns; /* between two deliveries of the whole group; 0: no limit */
	int64_t last_ns;      /* leader: the time at which the last delivery was allowed, by io_now_ns */
};

struct consumer {
	struct consumers *set;
	uint32_t id;
	int64_t created_ns;
	struct consumer_config config;
	/* derived from the configuration */
	struct slice name;
	uint64_t memory_bytes;
	struct slice *filters;             /* owned slices over config.filters */
	struct filter_set *filter_set;     /* NULL: no configuration yet */
	struct indexed_subject *claimed;   /* owned: its part of claims.filters */
	struct buf ack_prefix;             /* `$JS.ACK.<stream>.<consumer>.`, made on first use */
	struct retry_delays *retry_delays; /* owned; NULL: none */
	struct buf lease_header;           /* of its deliveries; empty: their leases are not renewed */
	struct push *push;                 /* owned; NULL for pull consumers */
	struct order *order;               /* owned; NULL unless its messages have keys (keys.h) */
	struct coverage *coverage;         /* owned; NULL unless it is a group of a queue */
	struct where where;
	struct consumer_rate rate;

	struct consumer_applied applied;
	struct consumer_capture capture;
	struct consumer_view *views;   /* borrowed: the first one of its backups (view.c); may be NULL */
	struct change_log *change_log; /* owned; NULL unless it leads, and a region copies it in parts (delta.c) */
	struct pending_set pending;
	struct consumer_leader leader;
	struct consumer_log log;
	struct consumer_reader reader;
	struct consumer_count count;
	struct consumer_replay replay;
	struct lanes *lanes;       /* owned; NULL unless it leads, and may take messages out of their order (lanes.h) */
	struct outbox *outbox;     /* owned; NULL unless a delivery waits for its record (outbox.h) */
	struct oldest_msg *oldest; /* owned; NULL until status.c needs it */

	struct list link_by_id, link_by_filter_set, link_by_event[EVENT_COUNT], link_by_off_filter;
	struct list link_by_dirty; /* in consumers.dirty: delivers or logs at the end of the turn */
};

struct ack_answer { /* a double ack that waits for its record */
	struct stream_req req;
	struct stream_req *waiter; /* borrowed: completes instead of a reply; may be NULL */
	struct consumers *set;
	uint64_t lead;              /* value of consumers.lead */
	uint64_t sseq;              /* the acknowledged message */
	uint32_t id;                /* of the consumer */
	uint32_t refusal_count;     /* that of the consumer before the record was proposed */
	bool is_ack;                /* not a nak or term: it leaves no dead letter */
	bool leaves_open;           /* a nak or a report of progress: a later end of the message is not its own */
	bool is_lost;               /* the worker has asked about its lease, and no longer has it */
	enum msg_audience audience; /* of the answer */
	uint32_t reply_n;
	uint8_t reply[];
};

struct deleted_consumer { /* its keys have to be deleted from the state store */
	uint32_t id, chunks, last_per_subject_parts, given_up_parts, ahead_parts;
};

struct job_range { /* the sequences from `first` up to `end` - 1 */
	uint64_t first, end;
};
struct job_release { /* work_queue.c: jobs that may have waited only for a deleted consumer. It is not replicated */
	struct job_range deleted, due, running;
	uint64_t deleted_name_hash;
	struct stream_req req;
	struct io_timer timer;
};

struct consumers {
	struct io *io;
	struct diag *diag;
	struct stream *stream;
	struct dead_letters *dead_letters; /* borrowed of the stream; NULL: it has none */
	struct tracer *tracer;             /* borrowed; NULL: no spans are exported */
	struct consumer_trash *trash;      /* borrowed; may be NULL */
	struct account *account;
	struct map by_name;         /* struct consumer (owned) */
	struct sorted_array listed; /* the same by name, without direct consumers */
	struct list by_id;
	uint64_t direct_count, owned_count, source_count, local_count; /* of by_name */
	uint64_t memory_bytes;                                         /* the same; an estimate */
	uint64_t row_bytes;                                            /* the sum of their pending sets */
	uint64_t closed_to_local_until_ns;
	struct {
		uint64_t index, name_hash;
		struct consumer_missed missed;
	} last_deleted; /* of the groups that have missed messages, with the entry of its deletion */
	/* interest.c: struct consumer by id; filter sets by their filters, and filters by their literal beginning (owned) */
	struct map by_number, filter_sets, heads;
	/* Borrowed from `heads`, or NULL: that of the filters without a literal beginning, which every message needs. */
	const struct interest_head *empty_head;
	struct list off_filter; /* consumers with pending messages that their filters may not match */
	struct list dirty;
	struct list creates;                                  /* struct consumer_req in progress */
	struct claims {                                       /* claims.c */
		struct map by_name;                           /* struct claim (borrowed) */
		struct list all;                              /* the same */
		struct subject_index filters, coming_filters; /* of a work queue: of its consumers, and of claims */
		bool has_filters;                             /* `filters` is maintained */
		uint64_t deletion_count, reset_count;         /* requests in progress */
	} claims;
	struct list handed_over; /* of struct request: between the two records of a rewind */
	struct map gaps;         /* gap.c: of struct gap (owned) */
	uint32_t id_next;
	uint64_t lead; /* number of leadership changes */
	ARRAY(struct deleted_consumer) deleted;
	size_t deleted_captured;
	struct list capturing;            /* capture_blocks.c: of struct stored_blocks */
	struct state_batch early_capture; /* blocks that were written before their turn */
	/* interest_sweep.c, interest retention: number of times that interest ended, and the number that the last
	 * complete sweep covered (replicated) */
	uint64_t interest_version, interest_swept;
	bool only_finished; /* the next sweep removes only messages that a consumer has finished */
	bool interest_dirty, interest_captured;
	/* leader: a sweep or its record is in progress, and the version that it covers */
	enum { SWEEP_NONE, SWEEP_RUNNING, SWEEP_LOGGING } sweep;
	uint64_t sweep_version;
	struct stream_req sweep_req;
	struct io_timer sweep_timer; /* starts a failed sweep again */
	struct job_release release;
	void (*wake)(void *arg);
	bool (*bind_filter)(void *arg, struct expr_input *in);                 /* may be NULL */
	const char *(*resend_refusal)(void *arg, const struct dead_letter *l); /* may be NULL */
	unsigned (*count_partitions)(void *arg, unsigned previous);            /* may be NULL */
	unsigned partition_count;                                              /* its last result */
	struct sorted_map withheld; /* cancel.c: by sequence, the number of requests (owned) */
	void *wake_arg;
	int64_t max_consumers, max_ack_pending, max_request_batch; /* of the account; <= 0: no limit */
	int64_t default_max_consumers; /* if neither the stream nor the account has a limit */
	uint64_t failing_count;        /* the sum of all consumers */
	bool awaits_room;              /* a consumer waits for room among the dead letters */
	bool leading, stopped;
	bool is_yielding; /* set by consumers_yield */
	bool is_deleted;  /* with `stopped`: the stream is deleted, so the consumers never lead again */
};

#endif
