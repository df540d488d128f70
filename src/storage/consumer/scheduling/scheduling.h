/* SPDX-License-Identifier: Apache-2.0 */
/* scheduling — when a message may be delivered: ack waits, retry delays, priorities, keys and rates. */
#ifndef THEBES_CONSUMER_SCHEDULING_H
#define THEBES_CONSUMER_SCHEDULING_H

#include "consumer_internal.h"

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

/* With retry delays only running messages count towards max_ack_pending, so a retry needs a place too. */
static inline bool consumer_has_place(const struct consumer *c)
{
	return c->config.ack_policy == ACK_NONE || c->config.max_ack_pending < 0 ||
	       diag_fault(c->set->diag, FAULT_bug_max_ack_pending_ignored) ||
	       consumer_occupied_count(c) < (uint64_t)c->config.max_ack_pending;
}

static inline bool consumer_has_place_for_retry(const struct consumer *c)
{
	return !c->retry_delays || consumer_has_place(c);
}

/* redelivery.c */
enum { RETRY_S = 5 };
void consumer_arm_due(struct consumer *c);
bool pending_set_due(struct pending *p, uint64_t delay_ns, bool is_ack_wait);
void consumer_end_ack_waits(struct consumer *c);
struct pending *consumer_next_due(struct consumer *c);
void consumer_retry_later(struct consumer *c); /* delivers again in RETRY_S seconds */
/* Schedules the redelivery after delay_ns; 0: after the ack wait. */
void consumer_schedule(struct pending *p, uint64_t delay_ns);
void pending_set_priority(struct pending *p, struct slice subject); /* of one that lacks it */
void pending_make_due(struct pending *p, uint64_t due_ns);          /* queues it for a delivery from that time on */
/* Takes it out of its heap. A held or ending message keeps its status. */
static inline void pending_unschedule(struct pending *p)
{
	if (heap_is_linked(&p->link_by_due)) pending_move(p, PENDING_UNSCHEDULED, 0);
}
/* Schedules the redelivery of all pending messages: after their ack wait, counted from the last delivery, or at the
 * time that a client requested. Call it when the ack wait changes. */
void consumer_reschedule(struct consumer *c);
void pending_reschedule(struct pending *p); /* the same for one; a message that was never delivered is due at once */
uint64_t consumer_ack_wait_ns(const struct consumer *c, uint32_t count); /* the wait after delivery number `count` */
bool pending_is_on_last_delivery(const struct pending *p);
/* Returns the most urgent message that is due and not held, or NULL. It may still have to wait for its key. */
struct pending *consumer_peek_due(const struct consumer *c);
/* Returns true if a message is due for redelivery. */
bool consumer_has_due(struct consumer *c);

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
void order_place(struct pending *p, const struct stream_msg *m);       /* reads the key of an unread message */
void order_on_delivery(struct pending *p, const struct stream_msg *m); /* its key has had its turn */
void order_pass_parked(struct pending *p);   /* lets a resent dead letter pass the parked first message of p's key */
bool order_is_held(const struct pending *p); /* behind another message of its key */
/* Needs c->order. Returns true if the next new message must not be sent now: the consumer has then moved past it. */
must_check bool order_hold_new(struct consumer *c, const struct stream_msg *m);
/* These need c->order and c->lanes. The first notes the key of a message that is being stored. The second defers a
 * message with that key; it returns false if the message has to be read instead. */
void order_note_key(struct consumer *c, unsigned lane, const struct stream_msg *m);
must_check bool order_defer_unread(struct consumer *c, uint64_t seq, uint64_t hash);
bool order_has_capacity(const struct consumer *c); /* needs c->order; for a new message, sent or held */
/* Returns true if a held message may become due without any action of a client. */
bool order_may_deliver_soon(const struct consumer *c);
/* Ends partly filled pull requests while messages are held: their clients may acknowledge only after the batch. */
void order_end_blocked_requests(struct consumer *c);
uint64_t order_held_count(const struct consumer *c);
uint64_t order_undelivered_count(const struct consumer *c, const struct pending *sent); /* besides `sent`, or NULL */
uint64_t order_count_behind(const struct pending *p);   /* 0 unless it is the first of an ordered key */
uint64_t order_waiting_count(const struct consumer *c); /* held and deferred messages */
bool order_can_hold(const struct consumer *c);
bool order_is_full(const struct consumer *c); /* no more messages can be held, and none deferred */
void per_key_recount(struct pending *p);      /* per_key.c: after each change; needs p->key */

/* retry_turns.c */
/* Returns true if the due message goes before the new ones of this lane, which is the most urgent with any. */
bool retry_has_turn(const struct pending *p, unsigned lane);
bool retries_take_turns(const struct consumer *c);         /* false: due messages precede new ones of their priority */
uint64_t retry_turns_read_limit(const struct consumer *c); /* of new messages, before a due one has its turn again */
void retry_turns_on_delivery(const struct pending *p);

/* memory_share.c */
/* Returns true if the account holds too much memory for the consumer to make a new message pending. */
bool consumer_lacks_memory(const struct consumer *c);
bool consumer_lacks_memory_for_resent(const struct consumer *c);
bool consumer_awaits_memory(struct consumer *c);                 /* it leads, and has such a message */
bool consumer_is_under_pressure(const struct consumer *c);       /* its account holds its share of the memory budget */
bool consumer_has_spare_memory(const struct consumer *c);        /* its account is far from that */
size_t consumer_budget_bytes(const struct consumer *c);          /* of the node; SIZE_MAX: no limit */
void memory_share_on_outcome(const struct pending *p);           /* it has been running, and has another state now */
void pending_fit_reason(struct pending *p, struct slice reason); /* sets it, shortened if memory or space is short */

/* full_disk.c */
void full_disk_update(struct consumer *c);           /* call it before deliveries */
void full_disk_on_outcome(const struct pending *p);  /* it has been running, and has another state now */
bool consumer_lacks_space(const struct consumer *c); /* for a new message that might fail */
bool consumer_awaits_space(struct consumer *c);      /* it leads, and a full disk holds its new messages back */
size_t pending_reason_bytes_max(const struct pending *p);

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

#endif
