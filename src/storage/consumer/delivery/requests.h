/* SPDX-License-Identifier: Apache-2.0 */
/* requests — pull requests, and the request that stands for the subscriber of a push consumer. Private to delivery/. */
#ifndef THEBES_CONSUMER_REQUESTS_H
#define THEBES_CONSUMER_REQUESTS_H

#include "delivery/delivery.h"

/* pull.c */
/* Makes a request for `count` messages to `reply`. Call request_enqueue next. */
struct request *request_make(struct consumer *c, struct slice reply, int64_t count);
void request_classify(struct request *q); /* after it has got its terms or a message */
void request_free(struct request *q);     /* without a status */
struct slice request_reply(const struct request *q);
bool request_has_subscriber(const struct request *q); /* that may receive the consumer's deliveries */
struct receiver *receiver_new(struct slice actor);
void consumer_send_status(struct consumer *c, struct reply_to to, struct slice reply, struct slice block);
struct slice consumer_ack_prefix(struct consumer *c); /* borrowed from c */
/* Returns the subjects that stand for every delivery of c to `to`, for questions to the router. */
struct msg consumer_any_delivery(struct consumer *c, struct slice to);
void consumer_end_requests_for_successor(struct consumer *c); /* with "409 Leadership Change" */

/* push.c */
/* Adds or removes the request that stands for the subscriber, as the state allows deliveries. */
void consumer_push_update(struct consumer *c);
/* Notifies a mirror or source if the sequences before this one, which is sent next, have had no message. */
void consumer_push_explain_gap(struct consumer *c, uint64_t seq);
/* Before a delivery: sends the stream's epochs to a mirror or source that may lack the newest one. */
void consumer_push_announce_epochs(struct consumer *c);
/* Accounts for a message that was sent, and may pause deliveries. The request may be freed. */
void consumer_push_sent(struct consumer *c, uint64_t size);
struct sink *consumer_push_sink(const struct consumer *c); /* the publisher of its messages; NULL for pull consumers */
void consumer_push_request_freed(struct consumer *c, const struct request *q);
void consumer_push_check_owner(struct consumer *c);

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
void priority_taken(struct request *q);                 /* the request gets a message: its client may be pinned */
struct slice consumer_pin_id(const struct consumer *c); /* for the header of messages; SLICE_NULL: none */

/* confirm.c */
void request_confirm(struct request *q);
/* Returns true if the request begins to wait for messages that were acknowledged early; it does so once. */
bool request_await_early_acks(struct request *q);
bool consumer_needs_confirmation(const struct consumer *c);
/* These return false, and wake the consumer later, if the delivery has to wait for a confirmation. */
bool consumer_may_redeliver(struct consumer *c, uint64_t due_ns);
bool consumer_may_deliver_new(struct consumer *c);

#endif
