/* SPDX-License-Identifier: Apache-2.0 */
/* lifecycle — how the module's root starts, stops and drives the deliveries of a consumer. */
#ifndef THEBES_CONSUMER_LIFECYCLE_H
#define THEBES_CONSUMER_LIFECYCLE_H

#include "consumer_internal.h"

/* ---- configuration ---- */

must_check bool renewal_config_check(const struct consumer_config *c, struct js_error *e);
void renewal_configure(struct consumer *c);
/* Returns true if the user may create the consumer as it is, or if the name is empty. */
bool consumer_is_allowed_to(const struct consumer *c, struct slice user);
/* Begins the time of inactivity again, also of a push consumer: a client has received the answer to its creation. */
void consumer_renew(struct consumer *c);
void consumer_restart_idle_timer(struct consumer *c);
void consumer_redeliver_all(struct consumer *c);                 /* all pending messages, at once */
void consumer_apply_pause(struct consumer *c, int64_t until_ns); /* applies a PAUSE record */
void consumer_advise_pause(const struct consumer *c);

/* ---- leadership begins ---- */

void consumer_grant_leases(struct consumer *c); /* and schedules all pending messages */
void consumer_push_begin(struct consumer *c);   /* starts delivering, if it is a push consumer; call it on the leader */
void consumer_resume_later(struct consumer *c); /* starts the timer that ends the pause; call it on the leader */

/* ---- leadership ends ---- */

void consumer_push_end(struct consumer *c);
void pin_end(struct consumer *c, const char *reason); /* reason NULL: without an advisory */
void consumer_end_requests_without_leader(struct consumer *c);
void double_acks_refuse(struct consumer *c); /* the waiting ones */
void consumer_stop_lookup(struct consumer *c);
void held_acks_drop(struct consumer *c);
void consumer_count_end(
	struct consumer *c, bool is_deleted); /* calls the waiters: with the best known number, or with NULL */
void pending_forget_completion(struct pending *p);

/* ---- the end of a turn, in this order ---- */

/* Counts again at the end of the turn, if requests wait for a count that was stopped. */
void consumer_count_turn(struct consumer *c);
/* Delivers messages and subtracts the cost from *work. Returns true if more could be delivered. */
bool consumer_deliver(struct consumer *c, uint64_t *work);
void consumer_lookup_meta(struct consumer *c);    /* reads the messages of awaiting_meta */
void consumer_log_and_answer(struct consumer *c); /* consumer_log, for the waiting answers too */

/* ---- records, and events of the stream ---- */

void consumer_log_at_once(struct consumer *c); /* consumer_log, also right after a refusal */
/* Sets the time of its delivery to now_ns if the two are from different clocks. */
void pending_check_clock(struct pending *p, int64_t now_ns);
void new_msgs_stored(struct consumer *c, uint64_t seq); /* one that matches */
void consumer_count_catch_up(struct consumer *c);       /* adds what was stored since the last call to num_pending */
void consumer_count_stored(struct consumer *c, uint64_t seq, struct slice subject); /* one that matches */
void consumer_count_removed(struct consumer *c, uint64_t seq, struct slice subject);

/* ---- waiting requests ---- */

void consumer_end_requests(struct consumer *c, const char *status); /* ends all waiting requests */
void consumer_end_requests_by_name(
	struct consumer *c);                     /* with "409 Leadership Change": those of consumer_pull_by_name */
void consumer_drop_requests(struct consumer *c); /* without a status */
void consumer_hand_over_requests(struct consumer *c);
void consumer_take_over_requests(struct consumer *c);

/* ---- the consumer's info ---- */

bool consumer_push_is_suspended(const struct consumer *c); /* its owner has lost the right to it */
void consumer_pause_print(struct buf *b, const struct consumer *c);
void priority_print(struct buf *b, const struct consumer *c);

#endif
