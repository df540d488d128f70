/* SPDX-License-Identifier: Apache-2.0 */
/* delivery — the exchange with clients on the leader: pull requests, push, reads, deliveries and acks. */
#ifndef THEBES_CONSUMER_DELIVERY_H
#define THEBES_CONSUMER_DELIVERY_H

#include "consumer_internal.h"
#include "thebes/stream/finished.h"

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

/* ack.c: acknowledges the pending messages up to this sequence. */
void consumer_ack_through(struct consumer *c, uint64_t sseq);
void pending_log_change(struct pending *p); /* puts its state into a record soon */
/* Sets the time of its delivery to now_ns if the two are from different clocks. */
void pending_check_clock(struct pending *p, int64_t now_ns);
/* Ends the delivery as failed, and schedules the next one after delay_ns, which may be 0. */
void pending_retry_after(struct pending *p, uint64_t delay_ns);
/* Ends a pending message, by an ack or after its last delivery. It is freed when its record is applied. */
void consumer_end_pending(struct pending *p);

/* state_log.c */
/* Proposes the content of `unlogged` if it is due, unless consumer_log_is_waiting. */
void consumer_log(struct consumer *c);
void consumer_log_at_once(struct consumer *c);          /* also right after a refusal */
void consumer_log_soon(struct consumer *c);             /* starts log.timer */
bool consumer_log_is_waiting(const struct consumer *c); /* no record can be proposed now */
/* Returns true if so many acks are not stored that new messages have to wait. A restart would repeat all of them. */
bool consumer_has_ack_backlog(const struct consumer *c);

/* double_ack.c */
enum answered { ANSWERED_ACK, ANSWERED_REPORT, ANSWERED_LOST_LEASE };
/* Replies when everything that the consumer has changed so far is applied. `reply` may be empty. */
void double_ack_answer(
	struct consumer *c, uint64_t sseq, enum answered what, struct slice reply, enum msg_audience audience);
void consumer_log_and_answer(
	struct consumer *c);                 /* at the end of the turn: consumer_log, for the waiting answers too */
void double_acks_refuse(struct consumer *c); /* the waiting ones, when leadership ends */
/* Returns true if an earlier leader may have delivered the message without a record. */
bool consumer_has_forgotten(const struct consumer *c, uint64_t sseq);

/* stale_acks.c: returns true if the stored time in an ack is not that of the message. `p` may be NULL, or another one. */
bool consumer_ack_is_stale(const struct consumer *c, const struct pending *p, uint64_t sseq, int64_t time_ns);
void consumer_refuse_stale_ack(struct consumer *c, struct slice reply, enum msg_audience audience);
/* Returns true if a client has made the subject of the ack itself, so that its numbers name no delivery. */
bool pending_ack_is_made_up(const struct pending *p, int64_t time_ns);

/* leases.c */
/* Returns true if the delivery with this count and consumer sequence is superseded. */
bool pending_is_leased_to_other(const struct pending *p, uint64_t count, uint64_t cseq);
uint64_t pending_replicated_cseq(const struct pending *p);  /* for its row in a record */
uint64_t pending_renewed_lease_ns(const struct pending *p); /* what is left of it, with auto_renew */
/* Returns true if that delivery still runs, or has only outlasted its ack wait. */
bool pending_is_held_by(const struct pending *p, uint64_t count, uint64_t cseq);
void pending_release(struct pending *p, uint64_t delay_ns);
must_check bool renewal_config_check(const struct consumer_config *c, struct js_error *e);
void renewal_configure(struct consumer *c);
void consumer_grant_leases(struct consumer *c);             /* and schedules all pending messages */
uint64_t pending_granted_lease_ns(const struct pending *p); /* what is left of that lease */

/* confirm.c */
void request_confirm(struct request *q);
/* Returns true if the request begins to wait for messages that were acknowledged early; it does so once. */
bool request_await_early_acks(struct request *q);
static inline bool is_confirming(const struct confirmation *c) { return group_confirmation_is_waiting(&c->group); }
bool consumer_needs_confirmation(const struct consumer *c);
/* These return false, and wake the consumer later, if the delivery has to wait for a confirmation. */
bool consumer_may_redeliver(struct consumer *c, uint64_t due_ns);
bool consumer_may_deliver_new(struct consumer *c);

/* spans.c */
void consumer_trace_delivery(struct consumer *c, const struct stream_msg *m); /* after note_delivery, with a tracer */
/* Both need p->trace, and do nothing if its span has ended. */
void pending_end_span(struct pending *p, const char *outcome, const char *error /* NULL: none */);
void pending_end_span_late(struct pending *p);

/* deliver.c */
/* Delivers messages and subtracts the cost from *work. Returns true if more could be delivered. */
bool consumer_deliver(struct consumer *c, uint64_t *work);
uint64_t consumer_available_count(struct consumer *c); /* num_pending, without messages that wait for a busy key */
uint64_t consumer_ready_count(struct consumer *c);     /* an estimate of the new messages that can be delivered now */

/* reader.c */
void consumer_stop_reading(struct consumer *c); /* the read borrows the filters */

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
void request_classify(struct request *q); /* after it has got its terms or a message */
void consumer_end_partly_filled_requests(struct consumer *c);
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

/* priority_groups.c */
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

/* where.c */
must_check bool where_config_check(const struct consumer_config *c, const struct stream_config *s, struct js_error *e);
void where_configure(struct consumer *c); /* sets c->where from the configuration */
void where_free(struct consumer *c);
/* These need a filter, and add their cost to *work. They return true if the message does not match, and is finished: the
 * next new one, or a resent dead letter that expired before the filter saw it. */
must_check bool where_skips_new(struct consumer *c, const struct stream_msg *m, uint64_t *work);
must_check bool where_skips_resent(struct pending *p, const struct stream_msg *m, uint64_t *work);
must_check bool consumer_skips_schedule(struct consumer *c, uint64_t seq); /* moves past a schedule of a station */
/* Prepares the filter for the current callback. Returns false while it cannot read their fields. */
must_check bool where_bind(struct consumer *c);
must_check bool where_is_ready(struct consumer *c); /* the same for deliveries, which may have to wait for an update */
bool where_is_kept(const struct consumer *c, const struct consumer_config *next);
/* Returns false only if the consumer's filter would skip the message. Adds the cost to *work. */
bool where_may_match(struct consumer *c, const struct stream_msg *m, uint64_t *work);
/* Evaluates the filter without counting the message. */
bool where_test(struct consumer *c, const struct stream_msg *m, bool if_unknown, uint64_t *work);
bool where_surely_matches(struct consumer *c, const struct stream_msg *m); /* false if it cannot be evaluated */
/* For any condition. The first returns false while the schema is missing. The second returns `if_unknown` if the condition
 * cannot be evaluated, and adds the cost to *work. */
must_check bool condition_bind(
	const struct consumers *consumers, const struct expr *condition, struct expr_input *input);
bool condition_test(const struct consumer *c, const struct expr *condition, struct expr_input *input,
	const struct stream_msg *m, bool if_unknown, uint64_t *work);
bool where_awaits_acks(const struct consumer *c); /* too many acks of skipped messages are in flight to read on */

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

/* completions.c */
bool consumer_records_outcomes(const struct consumer *c); /* its acks complete the jobs of the station */
static inline bool consumer_completes_jobs(const struct consumer *c)
{
	return stream_config(c->set->stream)->stages.keep_finished_ns && consumer_records_outcomes(c);
}
void pending_note_job(struct pending *p, const struct stream_msg *m);
void pending_forget_completion(struct pending *p);             /* when the leadership ends */
void pending_complete(struct pending *p, struct slice header); /* of the ack; call consumer_end_pending next */
/* For the late ack of a message that consumer_has_failed: returns it as an open pending message, or NULL. */
struct pending *consumer_reopen_failed(struct consumer *c, uint64_t sseq, uint64_t cseq);
size_t pending_completion_bytes(const struct pending *p);               /* of memory */
size_t pending_outcome_bytes(const struct pending *p);                  /* in an entry, at most */
void pending_append_outcome(struct buf *list, const struct pending *p); /* if it has one */

#endif
