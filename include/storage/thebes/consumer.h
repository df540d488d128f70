/* SPDX-License-Identifier: Apache-2.0 */
/* consumer — the consumers of a stream: deliver messages, record acks, and redeliver. All consumers of a
 * stream belong to the stream's group: acks, creations and deletions are records there
 * (RECORD_CONSUMER), so a consumer is as durable as its stream.
 *
 *   CONSUMER.MSG.NEXT ─> consumer_pull ─> [waiting requests] <─ wake ─ the stream applied an entry
 *     └─> stream_read ─> router_publish(to = reply subject of the request, reply = $JS.ACK.…)
 *
 *   $JS.ACK.… ─> consumers_ack ─> [acks of this turn] ─turn end─> stream_propose_consumer
 *     └─applied─> the ack floor moves, a work queue removes the message, a double ack is answered
 *
 * Loop thread only. The leader decides and delivers; applying a record has no other effects. Deliveries are logged
 * with the next ack, or 100 ms later. After a crash or a change of leader the deliveries of the last moment may
 * repeat, but none is skipped. An ordinary shutdown logs all of them. */
#ifndef THEBES_CONSUMER_H
#define THEBES_CONSUMER_H

#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/js_error.h"
#include "thebes/router.h"
#include "thebes/sorted_array.h"
#include "thebes/stream.h"

struct consumers; /* all consumers of one stream */
struct consumer;
struct tracer;

/* Attaches to a stream that was just opened (stream_consumers_set) and restores the consumers from its state store.
 * Calls wake(arg) when consumers_turn_end has work to do at the end of this turn. */
struct consumers *consumers_open(struct io *io, struct diag *diag, struct stream *s, struct account *account,
	void (*wake)(void *arg), void *wake_arg);
/* Begins the shutdown: ends pull requests and proposes the deliveries that no record contains yet. Returns true if
 * the caller must wait for the stream (stream_turn_end, stream_sync) before consumers_stop. */
bool consumers_finish(struct consumers *consumers);
/* Call it before leadership moves on purpose: proposes the deliveries that no record contains yet, and makes no more
 * while it is on. The successor would repeat them. */
void consumers_yield(struct consumers *consumers, bool on);
/* Answers waiting requests: 409 Consumer Deleted if the stream is deleted, else 409 Server Shutdown. Call
 * consumers_free once the stream is closed. */
void consumers_stop(struct consumers *consumers, bool is_deleted);
void consumers_free(struct consumers *consumers);
void consumers_set_tracer(struct consumers *consumers, struct tracer *tracer); /* borrowed; NULL: no spans */
/* Proposes the acks and deliveries of this turn, and delivers messages to waiting requests. Call it at the end of
 * the turn, before stream_turn_end. *work is the cost that delivering may still have in this turn, in about
 * nanoseconds; the function subtracts its own. Returns true if more is left: the next turn must follow at once.
 * Consumers that were not served in this turn are first in the next. */
bool consumers_turn_end(struct consumers *consumers, uint64_t *work);
/* The stream's configuration or interest changed. */
void consumers_stream_changed(struct consumers *consumers);

/* A request that ends in a record. The memory is the caller's until `done`, which is never called from inside the
 * call. If error.id is JS_OK, `consumer` is the created consumer (valid during the callback). If result is
 * ERR_UNKNOWN_OUTCOME, the caller must not answer. */
struct consumer_req {
	void (*done)(struct consumer_req *r);
	enum err result;
	struct js_error error;
	struct consumer *consumer;
	struct slice owner;      /* of a create, borrowed for the call: the user whose rights a push consumer needs */
	struct slice creator;    /* likewise: of a new durable consumer (thebes/auth_creator.h) */
	struct slice annotation; /* likewise: makes it the consumer of a pump (thebes/consumer_owned.h) */
	struct slice worker_of;  /* likewise: the sender's station, if it may not add a further group to a queue */
	uint64_t next_seq;       /* of a create or reset: the end of the stream when it was requested; 0: now */
	bool deleted;            /* of a delete: the consumer existed */
	uint64_t reset_seq;      /* of consumers_rewind: the first sequence that may be delivered */
	struct list link;
	void *work; /* private to src/storage/consumer */
};
/* The request that creates the consumer. */
enum consumer_via {
	CONSUMER_VIA_EPHEMERAL, /* CREATE.<stream> */
	CONSUMER_VIA_DURABLE,   /* DURABLE.CREATE.<stream>.<consumer> */
	CONSUMER_VIA_NAMED,     /* CREATE.<stream>.<consumer>[.<filter>] */
};
/* Creates or updates a consumer. `json` is the whole request ({stream_name, config, action}); `name` and `filter`
 * are from the subject, empty if it had none. Checks everything that nats-server checks. */
void consumers_create(struct consumers *consumers, enum consumer_via via, struct slice name, struct slice filter,
	struct slice json, struct consumer_req *r);
/* Limits of the account, in addition to the stream's configuration; -1: no limit. */
void consumers_limit(struct consumers *consumers, int64_t max_consumers, int64_t default_max_consumers,
	int64_t max_ack_pending, int64_t max_request_batch);
/* Returns true if the existing consumers respect the consumer limits of a new stream configuration, else false with *e
 * set. */
must_check bool consumers_fit_limits(
	const struct consumers *consumers, const struct stream_config *next, struct js_error *e);
void consumers_delete(struct consumers *consumers, struct slice name, struct consumer_req *r);
/* Replaces a consumer by one with the same settings and no progress, in one entry of the log. `json` has the new
 * deliver_policy (all, new, by_start_sequence, by_start_time), and opt_start_seq or opt_start_time. Fails with
 * JS_CONFIG_CHANGED while another change of the consumer is in flight. */
void consumers_reset(struct consumers *consumers, struct slice name, struct slice json, struct consumer_req *r);
/* Does the same, but keeps the settings and the waiting pull requests (CONSUMER.RESET). Deliveries continue at `seq`; with
 * 0 behind the ack floor. */
void consumers_rewind(struct consumers *consumers, struct slice name, uint64_t seq, struct consumer_req *r);
/* Pauses deliveries until then; 0 or a past time resumes them. */
void consumers_pause(struct consumers *consumers, struct slice name, int64_t until_ns, struct consumer_req *r);
/* Ends the pin of a client, so that the next request gets it. Returns false if the consumer has no such group. */
must_check bool consumer_unpin(struct consumer *c, struct slice group);
bool priority_group_is_valid(struct slice group);
struct consumer *consumers_find(const struct consumers *consumers, struct slice name); /* NULL */
typedef bool consumer_each_fn(void *arg, struct consumer *c); /* in order of name; false stops */
void consumers_each(const struct consumers *consumers, consumer_each_fn *each, void *arg);
/* Returns the same consumers; borrowed until one is added, changed or removed. */
struct sorted_array consumers_in_order(const struct consumers *consumers);
struct slice consumer_name(const struct consumer *c);
/* Waits until num_pending is counted. `done` is never called from inside the call. */
struct num_pending_waiter {
	void (*done)(struct num_pending_waiter *w, struct consumer *c /* NULL: the consumer was deleted */);
	struct list link; /* private to src/storage/consumer */
};
/* Proposes the acks of this turn now, so that the state after stream_sync includes them. */
void consumer_log_acks(struct consumer *c);
bool consumer_is_counted(struct consumer *c);
/* Returns true for the consumer of a mirror or source, also for one that a user has created for it. */
bool consumer_feeds_source(const struct consumer *c);
void consumer_when_counted(struct consumer *c, struct num_pending_waiter *w);
/* Appends the ConsumerInfo object, without its braces. */
void consumer_info_print(struct buf *b, struct consumer *c);
void consumer_state_print(struct buf *b, struct consumer *c, bool with_config); /* the same */

/* Appends the consumer as a backup of the stream contains it: `{"config":…,"state":…}`. */
void consumer_backup_print(struct buf *b, const struct consumer *c);

enum pending_phase {      /* of the last delivery of a pending message; the values are stored */
	DELIVERY_RUNNING, /* within its ack wait, or never delivered */
	DELIVERY_FAILED,  /* by a nak, or the end of the ack wait in a group with retry delays */
	DELIVERY_REFUSED, /* by +TERM, while the dead letters were full */
	DELIVERY_PHASE_COUNT
};
/* The messages that were removed before the consumer's ack was stored. Zeroed, there are none. */
enum { MISSED_RANGES_MAX = 6 };
struct consumer_missed {
	uint64_t count, acknowledged_count; /* the second: by an operator */
	bool is_upper_bound;                /* `count` may include messages that the consumer did not need */
	uint32_t range_count;
	struct missed_range {
		uint64_t first, last;
		bool is_exact;       /* it has missed each of them */
	} ranges[MISSED_RANGES_MAX]; /* ascending and disjoint */
};
struct consumer_backup_msg {
	uint64_t sseq, cseq; /* cseq 0: not pending any more, it reached max_deliver */
	int64_t time_ns;     /* of the last delivery */
	uint32_t redelivered;
	enum pending_phase phase;
	int64_t due_ns;             /* of the retry; 0: none */
	size_t reason_at, reason_n; /* in consumer_backup.reasons */
};
/* A consumer of a backup, until its stream is restored. Zeroed, it is empty. */
struct consumer_backup {
	struct list link;
	char *config; /* owned: JSON */
	int64_t created_ns;
	uint64_t delivered_cseq, delivered_sseq, floor_cseq, floor_sseq;
	uint32_t id; /* of a consumer that an earlier record of the same entry deletes; 0: a new one */
	bool is_owned;
	bool has_parts; /* its messages come in parts (thebes/consumer_parts.h), not in `msgs` */
	bool is_local;  /* thebes/consumer_local.h */
	struct consumer_missed missed;
	struct consumer_backup_msg *msgs; /* owned, in rising order of sseq */
	size_t msg_count, msg_cap;
	struct buf reasons;
	struct ahead *ahead; /* owned: the messages that it has taken ahead of its position; may be NULL */
};
void consumer_backup_deinit(struct consumer_backup *b);
/* Sets `config` from the JSON object that a backup contains. Returns false with *e set if this server does not support
 * the consumer. */
must_check bool consumer_backup_set_config(struct consumer_backup *b, struct slice name, struct slice json,
	const struct stream_config *s, struct js_error *e);
/* Makes it the consumer of a pump (consumer_owned.h). Call it after `config` is set. */
void consumer_backup_set_annotation(struct consumer_backup *b, const char *annotation);
/* Adds a pending message with cseq and time, or only its redeliveries; both in any order. */
void consumer_backup_add(struct consumer_backup *b, const struct consumer_backup_msg *m);
/* Sorts the messages, and joins the entries of each. Call it after the last consumer_backup_add. */
void consumer_backup_finish(struct consumer_backup *b);
/* Parses what consumer_backup_print writes. */
must_check bool consumer_backup_parse(struct consumer_backup *b, struct slice name, struct slice json,
	const struct stream_config *s, struct js_error *e);
/* Adds the consumer to a stream whose messages are restored. r completes with its last record. On an error r does not
 * complete, and some records may be proposed. */
must_check enum err consumers_restore_backup(
	struct consumers *consumers, const struct consumer_backup *b, struct stream_req *r);

/* Handles a pull request. Messages and statuses go to `reply`; `from` is the client. A body that cannot
 * be read is answered with 400. */
void consumer_pull(struct consumer *c, struct slice body, struct slice reply, struct sink *from);
/* Ends the waiting requests of a connection (NULL: of all) with 409 Server Shutdown, so that clients need not wait
 * for their time-out. */
void consumers_end_pulls(struct consumers *consumers, const struct sink *from);
/* Ends the waiting requests, and suspends the push consumers, whose owners have lost the right to them. A push consumer
 * resumes when its owner has the right again. */
void consumers_check_owners(struct consumers *consumers);
/* Answers a pull request with status 409 and a reason, because the stream cannot deliver. */
void consumer_refuse(struct consumer *c, const char *why, struct slice reply, struct sink *from);
/* Handles an ack. `tokens` follow `$JS.ACK.<stream>.<consumer>.` (delivered, sseq, cseq, ts, pending); `reply` is
 * that of a double ack, or empty. Ignores acks that make no sense, as nats-server does. Returns false if the
 * consumer does not exist. */
bool consumers_ack(struct consumers *consumers, struct slice consumer, struct slice tokens, struct slice payload,
	struct slice reply, struct sink *from);

/* Refuses a pending message like `+TERM reason`, or sets the reason if the message has failed already. Returns false if
 * it does not become a dead letter: this node does not lead, dead letters are off, or the message is not pending. */
bool consumer_refuse_message(struct consumer *c, uint64_t sseq, struct slice reason);
/* Returns true if dead letters can be resent to the consumer: it acknowledges messages. */
bool consumer_takes_resends(const struct consumer *c);

/* Handles the answer of a push consumer's subscriber to a request for flow control. `subject` is the whole subject; `header` may acknowledge messages. */
void consumers_flow_control(
	struct consumers *consumers, struct slice consumer, struct slice subject, struct slice header);

#endif
