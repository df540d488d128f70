/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_internal — the functions that the files of this module share, by file. */
#ifndef THEBES_CONSUMER_INTERNAL_H
#define THEBES_CONSUMER_INTERNAL_H

#include "lanes.h"
#include "thebes/consumer_pull.h"
#include "thebes/wire.h"

/* sourcing.c */
static inline bool consumer_serves_source(const struct consumer_config *c) { return c->direct || c->sourcing; }
/* Completes the request of a server for a mirror or source, whose names are checked. */
void sourcing_config_adapt(struct consumer_config *c, const struct consumers *consumers);
/* Sets the defaults of ACK_FLOW_CONTROL, and checks it. */
must_check bool flow_acks_config_check(struct consumer_config *c, const struct stream *s, struct js_error *e);
/* ack.c: acknowledges the pending messages up to this sequence. */
void consumer_ack_through(struct consumer *c, uint64_t sseq);
/* stale_acks.c: returns true if the stored time in an ack is not that of the message. `p` may be NULL, or another one. */
bool consumer_ack_is_stale(const struct consumer *c, const struct pending *p, uint64_t sseq, int64_t time_ns);
void consumer_refuse_stale_ack(struct consumer *c, struct slice reply, enum msg_audience audience);

/* Returns true for the consumers that a region copies. Readers create the others again. */
static inline bool consumer_config_is_copied(const struct consumer_config *c)
{
	if (c->is_local) return false;
	return consumer_serves_source(c) ? c->sourcing && c->durable : c->durable || c->ack_policy != ACK_NONE;
}

/* local.c */
#define LOCAL_KEY "thebes_local" /* in the stored configuration */
#define CONSUMER_FROZEN_STATUS "409 Consumer is read-only in this region"
/* Decides whether the requested consumer is local, and whether a frozen stream takes it. `old` may be NULL. */
must_check bool local_config_adapt(struct consumer_config *config, const struct consumers *consumers,
	const struct consumer *old, bool is_of_pump, struct js_error *e);
must_check bool local_config_check(const struct consumer_config *config, struct js_error *e);
bool local_name_is_free(const struct consumers *consumers, struct slice name); /* no other dead letter has it */
/* Call these two before the stream removes the messages, and before the pending ones are freed. */
void locals_on_removed(struct consumers *consumers, uint64_t seq, struct slice subject);
void local_on_purged(struct consumer *c, uint64_t first_seq);
/* For struct stream_consumer_ops. The second renames a local group, and local dead letters, that have the name. */
void locals_on_skipped(void *arg, uint64_t first_seq, uint64_t last_seq);
/* A reset deletes and creates a group in one entry. These two carry its missed messages over. */
void local_on_deleted(const struct consumer *c, uint64_t index);
void local_on_created(struct consumer *c /* may be NULL */, uint64_t index);
void locals_vacate(void *arg, struct slice name);

/* owned.c */
#define OWNED_COPY_ANNOTATION "copied" /* replaces the annotation, which has meaning only in its own region */
bool owned_refuses(const struct consumer *c, struct js_error *e); /* for a pump's, or a frozen one; NULL allowed */
void owned_config_adapt(struct consumer_config *c, const struct consumers *consumers, struct slice annotation);

/* Returns true if only a region changes the consumer: it delivers nothing, and takes no acks. That begins when the
 * catalogue freezes the stream: an ack behind that record would not remove its job. */
static inline bool consumer_is_frozen(const struct consumer *c)
{
	const struct stream *s = c->set->stream;
	return (stream_config(s)->frozen_settings || stream_catalogue_config(s)->frozen_settings) &&
	       consumer_config_is_copied(&c->config);
}

static inline struct heap *pending_due_heap(const struct pending *p) { return &p->consumer->leader.due[p->priority]; }

/* Returns the message whose next delivery has the earliest time, or NULL. */
static inline struct pending *consumer_first_retry(const struct consumer *c)
{
	struct heap_node *first = heap_min(&c->leader.due[0]);
	for (unsigned i = PRIORITY_FIRST; i <= c->leader.priority_max; i++) {
		struct heap_node *node = heap_min(&c->leader.due[i]);
		if (node && (!first || node->key < first->key)) first = node;
	}
	return first ? CONTAINER_OF(first, struct pending, link_by_due) : NULL;
}

static inline bool consumer_has_due_retry(const struct consumer *c)
{
	const struct pending *p = consumer_first_retry(c);
	return p && p->link_by_due.key <= io_now_ns(c->set->io);
}

/* Moves past a new message, which is sent, held or skipped. */
static inline void consumer_take(struct consumer *c, uint64_t seq, uint64_t num_pending)
{
	c->count.num_pending = num_pending - u64_min(num_pending, 1);
	c->count.delivered++;
	if (c->lanes)
		lanes_take(c, seq);
	else
		c->leader.sent_sseq = seq;
}

/* confirm.c */
void request_confirm(struct request *q);
/* Returns true if the request begins to wait for messages that were acknowledged early; it does so once. */
bool request_await_early_acks(struct request *q);
static inline bool is_confirming(const struct confirmation *c) { return group_confirmation_is_waiting(&c->group); }
bool consumer_needs_confirmation(const struct consumer *c);
/* These return false, and wake the consumer later, if the delivery has to wait for a confirmation. */
bool consumer_may_redeliver(struct consumer *c, uint64_t due_ns);
bool consumer_may_deliver_new(struct consumer *c);

/* interest.c */
void interest_init(struct consumers *consumers, uint64_t seed);
void interest_deinit(struct consumers *consumers); /* call it when all consumers are freed */
void interest_begin(struct consumer *c);           /* call it when the filters are set */
void interest_end(struct consumer *c);
typedef bool interest_fn(struct consumer *c, void *arg);
/* Calls `each` for the consumers whose filters match. Stops and returns false when `each` returns false. The order
 * differs between replicas, so applied state must not depend on it. */
bool interest_each(const struct consumers *consumers, struct slice subject, interest_fn *each, void *arg);
/* The same for filter sets. */
typedef bool filter_set_fn(struct filter_set *f, void *arg);
bool interest_each_set(const struct consumers *consumers, struct slice subject, filter_set_fn *each, void *arg);
/* From now on the consumer is visited for each matching message that is stored or removed. */
void interest_watch(struct consumer *c, enum watched_event event);
/* consumers.c */
/* Publishes an advisory about a consumer. event: CREATED or DELETED. */
void consumers_advise_action(struct consumers *consumers, const char *event, const char *action, struct slice name);
struct consumer *consumer_by_id(const struct consumers *consumers, uint32_t id);
bool consumer_matches(const struct consumer *c, struct slice subject);
/* Returns true if the consumer delivers this message, now or later. */
bool consumer_will_deliver(const struct consumer *c, uint64_t seq, struct slice subject);
/* Below this sequence only the messages in `last_per_subject` are delivered. 0: all that match. */
uint64_t consumer_first_new_seq(const struct consumer *c);
void consumer_mark_dirty(struct consumer *c); /* consumers_turn_end visits it */
void consumer_wake(struct consumer *c);       /* requests consumers_turn_end */
void consumer_expire(struct consumer *c);     /* deletes a consumer that was inactive for too long */
/* gap.c */
void consumers_gap(void *arg, bool is_first);
void consumers_gap_inspect(
	void *arg, struct slice body, void (*removed)(void *removed_arg, uint64_t seq), void *removed_arg);
/* Returns true if a lost record may contain the delivery of the message, so that it is delivered again. */
bool gap_keeps(const struct consumer *c, uint64_t seq);
void consumers_gap_range(void *arg, uint64_t *first, uint64_t *last);
void consumers_gap_end(void *arg);
/* Call it before a record is applied, while an operator accepts the loss of records before it. */
void consumers_gap_record(struct consumers *consumers, struct slice body);
void gaps_init(struct consumers *consumers);
void gaps_deinit(struct consumers *consumers);
/* Returns the ack floor, including acks that no record contains yet. */
void consumer_ack_floor(const struct consumer *c, uint64_t *cseq, uint64_t *sseq);
/* stream_events.c */
extern const struct stream_consumer_ops consumer_stream_ops;
/* Returns true if the consumer has not finished this message of a matching subject, as of the applied records. */
bool consumer_needs(const struct consumer *c, uint64_t seq);
/* spans.c */
void consumer_trace_delivery(struct consumer *c, const struct stream_msg *m); /* after note_delivery, with a tracer */
/* Both need p->trace, and do nothing if its span has ended. */
void pending_end_span(struct pending *p, const char *outcome, const char *error /* NULL: none */);
void pending_end_span_late(struct pending *p);
/* failures.c */
const struct dead_letter *consumer_dead_letter(const struct consumer *c, uint64_t sseq); /* NULL */
bool consumer_is_resent(const struct consumer *c, uint64_t sseq);
/* Makes the end of the pending message a dead letter; call consumer_end_pending next. Returns false if the stream keeps
 * no dead letters. An empty reason leaves the last error. */
bool pending_fail(struct pending *p, enum dead_cause cause, struct slice reason);
void pending_set_reason(struct pending *p, struct slice reason);
static inline struct slice pending_last_error(const struct pending *p) { return slice_of(p->reason, p->reason_n); }
/* parked.c */
bool pending_lacks_room(const struct pending *p); /* among the dead letters, for its own */
void pending_park(struct pending *p);
/* Returns true if the refused message has to wait for room. Otherwise call pending_fail. */
must_check bool pending_park_refused(struct pending *p, struct slice reason);
static inline bool pending_is_parked(const struct pending *p) { return p->queue == QUEUE_PARKED; }
struct pending *consumer_next_parked(struct consumer *c);       /* for which there is room; NULL */
bool consumer_is_stopped_by_failures(const struct consumer *c); /* it delivers no new messages until there is room */
void consumers_check_room(struct consumers *consumers);         /* marks the consumers that have waited for it */
void pending_take_room(struct pending *p);
void pending_release_room(struct pending *p);
/* retry.c */
/* Gives a group the defaults of its station. `old` may be NULL. */
void retry_config_adapt(
	struct consumer_config *c, const struct consumers *consumers, const struct consumer *old, struct slice request);
must_check bool retry_config_check(const struct consumer_config *c, struct js_error *e);
void retry_configure(struct consumer *c);                 /* sets c->retry_delays from the configuration */
uint64_t pending_retry_delay_ns(const struct pending *p); /* after its last delivery, with jitter; 0: none */
/* Returns the time of its retry by the wall clock, which may have passed; 0 if it does not wait for one. */
int64_t pending_retry_ns(const struct pending *p);
uint64_t consumer_occupied_count(const struct consumer *c); /* pending messages that count towards max_ack_pending */
void pending_meta_from_dead_letter(struct pending *p);
/* Returns true if the message is not being delivered, and is a dead letter or is about to become one. */
bool consumer_has_failed(const struct consumer *c, uint64_t sseq);
void consumer_ack_failed(struct consumer *c, uint64_t sseq); /* an ack for such a message has arrived */
void consumer_log_late_acks(struct consumer *c);
void consumer_apply_late_acks(struct consumer *c, struct slice acks);
/* Applies the end of a delivery: adds the dead letter, or with DEAD_NONE removes it. */
void consumer_apply_outcome(struct consumer *c, const struct dead_letter *outcome);
const struct dead_letter *consumer_next_resent(struct consumer *c); /* that is not pending yet; NULL */
struct pending *consumer_take_resent(struct consumer *c, const struct dead_letter *l); /* makes it pending and due */
uint64_t consumer_resent_waiting(const struct consumer *c); /* number of those that are not pending yet */
void consumer_dead_letters_print(struct buf *b, const struct consumer *c);
/* For struct stream_consumer_ops. */
void consumers_on_expiring(void *arg, const struct dead_letter *l);
uint64_t consumers_expiring_count(void *arg, uint64_t seq, struct slice subject);
bool consumers_on_resend(void *arg, const struct dead_letter *l);
void consumers_on_resend_ended(void *arg, const struct dead_letter *l);
/* create.c: returns true while the records that replace this consumer (NULL: any) are in flight. */
bool consumers_are_resetting(const struct consumers *consumers, const struct consumer *c);
bool consumer_is_requested(const struct consumer *c); /* a request to create or update it is in progress */
/* Returns true if the deletion waits for a request of a mirror or source for that consumer. One that is removed sends its
 * deletion only once, and a consumer that remained would keep every message. */
bool consumers_defer_delete(struct consumers *consumers, struct slice name, struct consumer_req *r);
/* consumers.c: proposes the record that deletes the consumer. Returns false if it was refused. */
bool consumer_propose_delete(struct consumer *c);
/* state.c */
/* Applies a record of the stream's group: the operation `apply` of struct stream_consumer_ops. */
void consumers_apply(void *arg, uint64_t index, int64_t time_ns, struct slice body);
/* Forgets taken messages that the stream lacks, after a restore or a loss. New ones may get their sequences. */
void consumer_fit_ahead(struct consumer *c);
bool consumer_has_filters_of(const struct consumer *c, const struct consumer_config *config);
/* Append the body of a record for stream_propose_consumer (formats: state.c). */
void record_create(struct buf *b, uint32_t id, int64_t created_ns, uint64_t start_sseq, const struct consumer_config *c,
	const struct seq_set *last_per_subject, uint64_t bound);
void record_update(struct buf *b, uint32_t id, const struct consumer_config *c);
void record_delete(struct buf *b, uint32_t id);
void record_pause(struct buf *b, uint32_t id, int64_t until_ns);
void record_swept(struct buf *b, uint64_t interest_version);
void record_late_acks(struct buf *b, uint32_t id, struct slice acks);
/* Append the chunk's value next (capture.c). */
void record_restore(struct buf *b, uint32_t id, uint32_t chunk, bool is_last);
/* A summary of a record, for code that does not apply it. */
struct record_summary {
	enum { SUMMARY_OTHER, SUMMARY_CREATED, SUMMARY_DELETED, SUMMARY_STATE } kind;
	uint32_t id;
	uint64_t cseq, sseq;   /* created, state: highest delivered sequences */
	bool is_unlogged;      /* created with ack policy none: records name no messages */
	uint64_t highest_sseq; /* state: of the messages that are taken ahead of sseq; 0: none */
	uint32_t deliveries, acks;
	struct slice rest;
};
void record_summary(struct record_summary *l, struct slice body);
struct record_message {
	uint64_t sseq;
	bool is_acked;        /* false: delivered, or max_deliver reached */
	struct slice subject; /* of an ack that may remove the message from the stream */
};
/* Reads the next message that a STATE record names. Returns false after the last one. */
must_check bool record_summary_next(struct record_summary *l, struct record_message *out);
/* Moves entries from `unlogged` into a record, up to its maximum size. */
void record_state(struct buf *b, struct consumer *c);
/* consumer.c */
/* Marks the consumer for the next capture of the state store. */
void consumer_mark_changed(struct consumer *c);
void consumer_mark_if_waiting(struct consumer *c);
uint32_t consumers_new_id(struct consumers *consumers);
/* Creates a consumer without configuration and name. Call consumer_set_config next. */
struct consumer *consumer_make(struct consumers *consumers, uint32_t id);
void consumer_free(struct consumer *c);
/* Fills `name` with letters and digits, and a zero byte at its end. */
void consumer_random_name(struct io *io, char *name, size_t size);
/* Takes over `taken` and leaves it empty. */
void consumer_set_config(struct consumer *c, struct consumer_config *taken);
uint64_t consumer_config_memory_bytes(const struct consumer_config *config); /* an estimate, with its consumer */
/* pending.c */
map_key_fn pending_key;
struct pending *pending_find(const struct consumer *c, uint64_t sseq); /* NULL */
/* There must not be a pending message with this sequence. */
struct pending *pending_add(struct consumer *c, uint64_t sseq, uint64_t cseq, uint32_t count, int64_t time_ns);
void pending_free(struct pending *p);
void pending_free_unlinked(struct pending *p);
void pending_set_subject(struct pending *p, struct slice subject); /* once */
/* Charges the memory of pending messages to the account, and releases it. */
void consumer_charge(struct consumer *c, size_t bytes);
void consumer_release(struct consumer *c, size_t bytes);
/* Returns true if the account holds too much memory for the consumer to make another message pending. */
bool consumer_lacks_memory(const struct consumer *c);
bool consumer_awaits_memory(struct consumer *c); /* it leads, and has such a message */
/* trash.c: has the effect of pending_free for all pending messages, in a constant time. */
void consumer_discard_pending(struct consumer *c);
/* Marks pending messages up to this sequence as delivered by other filters than the current ones, or by unknown
 * ones. */
void pending_mark_off_filter(struct consumer *c, uint64_t sseq);
void consumer_update_floor(struct consumer *c);
/* Returns true if an ack may remove its message from the stream. Its record must contain subject and size of the
 * message then. */
bool consumers_need_msg_meta(const struct consumers *consumers);
/* A row of a pending message, in a record or in the state store, ends with the delay of its redelivery: u32 milliseconds
 * after a time, or 0 for the ordinary ack wait. These end after 49 days. From format level 8 on, a row of the same size
 * follows for a longer delay, a phase or a reason: u64 0 (no sequence) | u64 milliseconds | u16 reason n | u8 phase | u8 0 |
 * u32 excused count | zeros.
 * The reason fills further rows. */
struct pending_note {
	int64_t due_ns;
	enum pending_phase phase;
	struct slice reason; /* borrowed */
	uint32_t excused_count;
};
struct pending_note pending_note_of(const struct pending *p);
void pending_set_note(struct pending *p, const struct pending_note *note); /* does not schedule it */
void consumer_backup_set_note(struct consumer_backup *b, struct consumer_backup_msg *m, struct pending_note note);
/* Ends the row with the delay after since_ns. Returns the number of rows, with the first one. */
uint32_t pending_note_append(
	struct buf *b, const struct consumers *consumers, struct pending_note note, int64_t since_ns, size_t row_bytes);
/* Advances *rows, at most `count` of them, past those of one message. Returns their number. */
uint32_t pending_note_take(
	struct slice *rows, size_t count, size_t row_bytes, int64_t since_ns, struct pending_note *out);
seq_set_mask_fn live_mask_of; /* its argument is a struct stream */
/* capture.c: operations of struct stream_consumer_ops for the state store */
void consumers_capture(struct consumers *consumers, struct state_batch *batch, bool all);
void consumers_checkpointed(struct consumers *consumers);
void consumers_restore(struct consumers *consumers, struct slice key, struct slice value);
/* Restores one chunk of a consumer. Returns the consumer, or NULL if the value is invalid or the name is taken. With
 * `is_record` a local group gives way. */
struct consumer *consumers_restore_chunk(
	struct consumers *consumers, uint32_t id, uint32_t chunk, struct slice value, bool is_record);
/* leadership.c: begins or ends leadership. At its end, state that no record contains is discarded, and requests are dropped
 * without an answer. */
void consumer_lead(struct consumer *c, bool leading);
/* deliver.c */
/* Delivers messages and subtracts the cost from *work. Returns true if more could be delivered. */
bool consumer_deliver(struct consumer *c, uint64_t *work);
uint64_t consumer_available_count(struct consumer *c); /* num_pending, without messages that wait for a busy key */
uint64_t consumer_ready_count(struct consumer *c);     /* an estimate of the new messages that can be delivered now */
/* reader.c */
void consumer_stop_reading(struct consumer *c); /* the read borrows the filters */
/* redelivery.c */
void consumer_retry_later(struct consumer *c); /* delivers again in a few seconds */
/* Schedules the redelivery after delay_ns; 0: after the ack wait. */
void consumer_schedule(struct pending *p, uint64_t delay_ns);
void pending_set_priority(struct pending *p, struct slice subject); /* of one that lacks it */
void consumer_unschedule(struct pending *p);
/* Schedules the redelivery of all pending messages: after their ack wait, counted from the last delivery, or at the
 * time that a client requested. Call it when leadership begins or the ack wait changes. */
void consumer_reschedule(struct consumer *c);
void pending_reschedule(struct pending *p); /* the same for one; a message that was never delivered is due at once */
uint64_t consumer_ack_wait_ns(const struct consumer *c, uint32_t count); /* the wait after delivery number `count` */
bool pending_is_on_last_delivery(const struct pending *p);
/* Returns true if a message is due for redelivery. */
bool consumer_has_due(struct consumer *c);
/* new_msgs.c */
void new_msgs_forget(struct consumer *c);               /* the next delivery searches the stream from sent_sseq on */
void new_msgs_reached_end(struct consumer *c);          /* nothing is left to deliver */
void new_msgs_stored(struct consumer *c, uint64_t seq); /* one that matches */
/* Returns in *seq the first known message that is not delivered yet, and in *count how many known ones to read with it.
 * Returns false if none is known. */
bool new_msgs_first(struct consumer *c, uint64_t *seq, uint32_t *count);
/* pull.c */
void request_free(struct request *q); /* without a status */
struct receiver *receiver_new(struct slice actor);
/* Makes a request for `count` messages to `reply`. Call request_enqueue next. */
struct request *request_make(struct consumer *c, struct slice reply, int64_t count);
void consumer_send_status(struct consumer *c, struct reply_to to, struct slice reply, struct slice block);
/* Ends the request with a status. with_pending: it contains the number of messages and bytes that are left. */
void request_end(struct request *q, const char *status, bool with_pending);
struct slice request_reply(const struct request *q);
struct slice consumer_ack_prefix(struct consumer *c); /* borrowed from c */
/* Returns the subjects that stand for every delivery of c to `to`, for questions to the router. */
struct msg consumer_any_delivery(struct consumer *c, struct slice to);
bool request_has_subscriber(const struct request *q); /* that may receive the consumer's deliveries */
void consumer_hand_over_requests(struct consumer *c);
void consumer_take_over_requests(struct consumer *c);
void consumer_end_requests(struct consumer *c, const char *status); /* ends all waiting requests */
void consumer_end_requests_for_successor(struct consumer *c);       /* with "409 Leadership Change" */
void consumer_end_requests_by_name(struct consumer *c);             /* the same for those of consumer_pull_by_name */
void consumer_restart_idle_timer(struct consumer *c);
/* Begins the time of inactivity again, also of a push consumer: a client has received the answer to its creation. */
void consumer_renew(struct consumer *c);
void consumer_drop_dead_requests(struct consumer *c); /* requests whose reply subject has no subscriber */
/* push.c */
void consumer_push_begin(struct consumer *c); /* starts delivering, if it is a push consumer; call it on the leader */
void consumer_push_end(struct consumer *c);
/* Adds or removes the request that stands for the subscriber, as the state allows deliveries. */
void consumer_push_update(struct consumer *c);
/* Notifies a mirror or source if the sequences before this one, which is sent next, have had no message. */
void consumer_push_explain_gap(struct consumer *c, uint64_t seq);
/* Before a delivery: sends the stream's epochs to a mirror or source that may lack the newest one. */
void consumer_push_announce_epochs(struct consumer *c);
/* Accounts for a message that was sent, and may pause deliveries. The request may be freed. */
void consumer_push_sent(struct consumer *c, uint64_t size);
bool consumer_push_is_bound(const struct consumer *c);     /* the deliver subject has a subscriber */
struct sink *consumer_push_sink(const struct consumer *c); /* the publisher of its messages; NULL for pull consumers */
void consumer_push_request_freed(struct consumer *c, const struct request *q);
void consumer_push_check_owner(struct consumer *c);
/* Returns true if the user may create the consumer as it is, or if the name is empty. */
bool consumer_is_allowed_to(const struct consumer *c, struct slice user);
bool consumer_push_is_suspended(const struct consumer *c); /* its owner has lost the right to it */
void consumer_redeliver_all(struct consumer *c);           /* all pending messages, at once */
/* priority.c */
/* Returns the status of a request that the policy does not accept, or NULL. Extends the pin if the request has its id. */
const char *priority_check(struct consumer *c, const struct pull_priority *p);
void priority_set(struct request *q, const struct pull_priority *p);
void request_enqueue(struct request *q); /* behind the waiting requests, or behind those of the same priority */
enum priority_turn {
	TURN_NOW,
	TURN_LATER, /* when the request's conditions are met */
	TURN_NEVER, /* the request has the id of an earlier pin */
};
enum priority_turn priority_turn_of(struct request *q);
/* Returns true unless all waiting requests have their turn later. */
bool consumer_has_turn(const struct consumer *c);
void priority_taken(struct request *q);                 /* the request gets a message: its client may be pinned */
struct slice consumer_pin_id(const struct consumer *c); /* for the header of messages; SLICE_NULL: none */
void pin_end(struct consumer *c, const char *reason);   /* reason NULL: without an advisory */
void priority_print(struct buf *b, const struct consumer *c);
/* order.c */
must_check bool order_config_check(const struct consumer_config *c, struct js_error *e);
void order_configure(struct consumer *c); /* sets c->order from the configuration; call consumer_reschedule next */
void order_free(struct consumer *c);
void order_lead(struct consumer *c, bool leading); /* forgets all keys; a leader reads them again */
void order_add(struct pending *p);                 /* a new pending message; its key is unread */
void order_remove(struct pending *p);              /* needs c->order; the next message of the key becomes due */
/* For consumer_discard_pending: the keys then belong to their messages, and the last one of a key frees it. */
void order_forget_keys(struct consumer *c);
void order_release_key(struct pending *p);
bool order_is_unread(const struct pending *p);
/* Returns a message that must be read before anything is delivered, or NULL. */
struct pending *order_first_unread(const struct consumer *c);
void order_place(struct pending *p, const struct stream_msg *m); /* reads the key of an unread message */
void order_pass_parked(struct pending *p);   /* lets a resent dead letter pass the parked first message of p's key */
bool order_is_held(const struct pending *p); /* behind another message of its key */
/* Needs c->order. Returns true if the next new message must not be sent now: the consumer has then moved past it. */
must_check bool order_hold_new(struct consumer *c, const struct stream_msg *m);
bool order_has_capacity(const struct consumer *c); /* needs c->order; for a new message, sent or held */
/* Returns true if a held message may become due without any action of a client. */
bool order_may_deliver_soon(const struct consumer *c);
/* Ends partly filled pull requests while messages are held: their clients may acknowledge only after the batch. */
void order_end_blocked_requests(struct consumer *c);
uint64_t order_held_count(const struct consumer *c);
uint64_t order_count_behind(const struct pending *p);   /* 0 unless it is the first of an ordered key */
uint64_t order_waiting_count(const struct consumer *c); /* held and deferred messages */
bool order_can_hold(const struct consumer *c);
bool order_is_full(const struct consumer *c); /* no more messages can be held, and none deferred */
void per_key_recount(struct pending *p);      /* per_key.c: for pending_recount; needs p->key */
/* settings.c. `key` is that of a row of group_settings.def. */
struct json_t *consumer_setting_new(const struct consumer_config *c, const char *key); /* NULL: it is absent */
bool consumer_setting_is_set(const struct consumer_config *c, const char *key);
must_check bool consumer_settings_check_keys(const struct consumer_config *c, struct js_error *e);
/* Checks a request against the format level and the stream's priorities. `old` may be NULL. */
must_check bool consumer_settings_check_stream(
	const struct consumer_config *c, const struct stream *s, const struct consumer *old, struct js_error *e);
/* priorities.c */
bool filters_cover_lanes(const struct consumer_config *c, const char *stream);
must_check bool consumer_config_allows_priorities(
	const struct consumer_config *c, const char *stream, enum js_error_id id, struct js_error *e);
/* rate.c */
must_check bool rate_config_check(const struct consumer_config *c, struct js_error *e);
void rate_configure(struct consumer *c);
void rate_lead(struct consumer *c);
void rate_allow_first(struct consumer *c); /* the next delivery need not wait */
void rate_count_partitions(struct consumers *all);
/* These need a rate. */
uint64_t rate_wait_ns(const struct consumer *c); /* until the next delivery */
void rate_charge(struct consumer *c);
void rate_end_requests(struct consumer *c); /* those that must not wait for the next delivery */
static inline bool consumer_awaits_rate(const struct consumer *c) { return c->rate.interval_ns && rate_wait_ns(c); }
/* where.c */
must_check bool where_config_check(const struct consumer_config *c, const struct stream_config *s, struct js_error *e);
must_check bool where_level_check(const struct consumer_config *c, const struct stream *s, struct js_error *e);
void where_configure(struct consumer *c); /* sets c->where from the configuration */
void where_free(struct consumer *c);
/* These need a filter, and add their cost to *work. They return true if the message does not match, and is finished: the
 * next new one, or a resent dead letter that expired before the filter saw it. */
must_check bool where_skips_new(struct consumer *c, const struct stream_msg *m, uint64_t *work);
must_check bool where_skips_resent(struct pending *p, const struct stream_msg *m, uint64_t *work);
must_check bool consumer_skips_schedule(struct consumer *c, uint64_t seq); /* moves past a schedule of a station */
/* Prepares the filter for the current callback. Returns false while it cannot read their fields. */
must_check bool where_bind(struct consumer *c);
bool where_is_kept(const struct consumer *c, const struct consumer_config *next);
/* Returns false only if the consumer's filter would skip the message. Adds the cost to *work. */
bool where_may_match(struct consumer *c, const struct stream_msg *m, uint64_t *work);
bool where_surely_matches(struct consumer *c, const struct stream_msg *m); /* false if it cannot be evaluated */
bool where_awaits_acks(const struct consumer *c); /* too many acks of skipped messages are in flight to read on */
/* job_state.c */
void pending_recount(struct pending *p); /* call it after each change of its count, phase, queue or end */
struct job_status pending_job(const struct pending *p);
int64_t pending_progress_ns(const struct pending *p); /* of the last report in this delivery; 0: none, or not running */
void consumer_count_jobs(const struct consumer *c, struct consumer_status *s); /* needs `unread` and `dead_letters` */
/* job_problems.c */
void pending_await_answer(struct pending *p, int64_t since_ns); /* it was delivered */
void pending_on_progress(struct pending *p);
void pending_on_nak(struct pending *p, bool has_delay);
void consumer_await_answers(struct consumer *c); /* call it when leadership begins */
/* status.c */
void consumer_forget_oldest(struct consumer *c); /* its read borrows the filters */
/* pause.c */
bool consumer_is_paused(const struct consumer *c);
void consumer_advise_pause(const struct consumer *c);
void consumer_resume_later(struct consumer *c); /* starts the timer that ends the pause; call it on the leader */
void consumer_apply_pause(struct consumer *c, int64_t until_ns); /* applies a PAUSE record */
void consumer_pause_print(struct buf *b, const struct consumer *c);
/* num_pending.c */
uint64_t consumer_num_pending(struct consumer *c); /* an upper bound while counting */
/* Visits the consumer for each matching message that is stored or removed, as long as it needs that. Call it when a
 * request, a pending message or a count begins. */
void consumer_watch(struct consumer *c);
void consumer_count_catch_up(struct consumer *c);  /* adds what was stored since the last call to num_pending */
void consumer_pending_changed(struct consumer *c); /* the next use counts again */
/* Returns true while the first count after the start of leadership is not complete. The first delivery waits for it,
 * so that its num_pending is exact. Later deliveries do not wait, because the number may change faster than it can
 * be counted. */
bool consumer_awaits_count(struct consumer *c);
/* Counts again at the end of the turn, if requests wait for a count that was stopped. */
void consumer_count_turn(struct consumer *c);
void consumer_count_stored(struct consumer *c, uint64_t seq, struct slice subject); /* one that matches */
void consumer_count_removed(struct consumer *c, uint64_t seq, struct slice subject);
void consumer_count_end(
	struct consumer *c, bool is_deleted); /* calls the waiters: with the best known number, or with NULL */
/* ack_lookup.c: subject and size of an acknowledged message, where its record needs them */
bool pending_lacks_msg_meta(const struct pending *p);
void pending_set_msg_meta(struct pending *p, const struct stream_msg *m);
void consumer_lookup_meta(struct consumer *c); /* at the end of the turn: reads the messages of awaiting_meta */
void consumer_stop_lookup(struct consumer *c);
/* work_queue.c */
enum { KEPT_FAILURES_FORMAT_LEVEL = 6 };
/* Returns true if the job stays in its work queue after this ack, because another consumer has not finished it. */
bool work_queue_keeps(const struct pending *p);
bool consumer_awaits_job(const struct consumer *c, uint64_t seq); /* of a matching subject */
bool work_queue_may_release(const struct consumers *consumers, uint64_t seq, struct slice subject);
/* Call these two while the record is applied, and the third when leadership begins or ends. */
void work_queue_on_deleted(const struct consumer *c);
void work_queue_on_created(const struct consumer *c);
void work_queue_lead(struct consumers *consumers);
/* sweep_range.c: a stream_narrow_fn */
uint64_t consumers_narrow_sweep(void *arg, uint64_t *first, uint64_t *end);
/* interest_sweep.c */
void consumers_interest_shrank(struct consumers *consumers);                /* by a deletion or new filters */
void consumers_sweep_finished(struct consumers *consumers);                 /* finished messages remain */
void consumers_apply_swept(struct consumers *consumers, struct slice body); /* applies a SWEPT record */
void consumers_sweep(struct consumers *consumers);                          /* starts a sweep if one is needed */
void consumers_stop_sweep(struct consumers *consumers);
/* The value of interest_version and interest_swept in the state store. */
void interest_capture(struct consumers *consumers, struct state_batch *batch, struct slice key, bool all);
void interest_checkpointed(struct consumers *consumers);
void interest_restore(struct consumers *consumers, struct slice v);
/* ack.c */
/* Proposes the content of `unlogged` at the end of the turn, if it is due. */
void consumer_log(struct consumer *c);
/* Returns true if a delivery, delay or ack is in no record. */
bool consumer_is_behind(const struct consumer *c);
void consumer_log_soon(struct consumer *c); /* starts log.timer */
void pending_log_change(struct pending *p); /* puts its state into a record soon */
/* Sets the time of its delivery to now_ns if the two are from different clocks. */
void pending_check_clock(struct pending *p, int64_t now_ns);
/* Ends the delivery as failed, and schedules the next one after delay_ns, which may be 0. */
void pending_retry_after(struct pending *p, uint64_t delay_ns);
/* Ends a pending message, by an ack or after its last delivery. It is freed when its record is applied. */
void consumer_end_pending(struct pending *p);

#endif
