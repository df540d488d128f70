/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_status — the progress of a consumer as numbers, for metrics and checks. Part of the consumer module. Loop thread
 * only. */
#ifndef THEBES_CONSUMER_STATUS_H
#define THEBES_CONSUMER_STATUS_H

#include "thebes/job_state.h"

/* Slices are borrowed until the turn ends. A follower has only the replicated part: `unread`, `waiting`, `jobs` and `oldest` are 0. */
struct consumer_status {
	struct slice description, deliver_subject;
	uint64_t delivered_cseq, delivered_sseq, floor_cseq, floor_sseq;
	uint64_t unread, unacknowledged, redelivered, dead_letters;
	uint64_t unevaluated;           /* skipped, because the filter could not be evaluated */
	uint64_t missed;                /* removed before its ack */
	uint64_t missed_unacknowledged; /* of those: no operator has acknowledged their loss */
	bool is_missed_upper_bound;
	uint64_t parked;                            /* failed for good, and held until the dead letters have room */
	uint64_t waiting;                           /* pull requests */
	int64_t created_ns, delivered_ns, acked_ns; /* the last two: the latest under this leader, or 0 */
	int64_t ack_wait_ns;
	uint64_t jobs[JOB_GONE]; /* by state */
	int64_t refused_ns;      /* the latest NAK under this leader, or 0 */
	bool has_due_retry;
	uint64_t waiting_for_key; /* as far as the leader has read */
	uint64_t ahead;           /* stored messages that it has taken ahead of its position */
	bool awaits_rate;         /* the rate allows no delivery at present */
	uint64_t unreadable_seq;  /* where the last read for a delivery has failed; 0: it has not */
	int64_t unreadable_since_ns;
	bool is_durable, is_paused;
	bool has_receiver;  /* a pull request waits, or the deliver subject has a subscriber */
	bool is_full;       /* max_ack_pending allows no further delivery */
	bool is_stopped;    /* it delivers no new messages until the dead letters have room */
	bool awaits_memory; /* it has unread messages, but the unacknowledged ones of its account take too much memory */
	bool awaits_space;  /* the same, but the disk is full, and its messages fail or their acks are refused */
	/* The lowest message that is unread or unacknowledged. */
	struct consumer_oldest {
		uint64_t seq;    /* 0: there is none, or it is not known */
		int64_t time_ns; /* when it was stored; 0: not known */
		uint32_t deliveries;
		int64_t first_delivery_ns, last_delivery_ns;
		struct slice member; /* that pulled it last, as lineage.h encodes a client; empty: not known */
	} oldest;
};
/* Returns false if `unread` is only an upper bound so far, or if the oldest message is on the disk. With `may_read` that
 * message is read then, and a later call returns true. */
bool consumer_status(struct consumer *c, bool may_read, struct consumer_status *out);
uint64_t consumers_parked_count(const struct consumers *consumers);    /* the sum of `parked` */
void consumer_counts(struct consumer *c, struct consumer_status *out); /* the same without `oldest`; reads no message */
/* Returns the number of jobs that run, or could run now: without delayed ones, and retries that are not due. */
uint64_t consumer_runnable_count(const struct consumer *c, const struct consumer_status *s);
static inline uint64_t consumer_status_lag(const struct consumer_status *s) { return s->unread + s->unacknowledged; }

/* Acknowledges the loss of all messages that the consumer has missed so far. Completes r as consumers_pause does. */
void consumers_acknowledge_missed(struct consumers *consumers, struct slice name, struct consumer_req *r);

/* Returns the user with whose rights a push consumer delivers; empty if there is none. */
struct slice consumer_push_owner(const struct consumer *c, bool *is_suspended);

/* Returns true if a worker asks for messages of a consumer that has no unread ones. For the leader. */
bool consumers_have_idle_worker(const struct consumers *consumers);

/* Returns the consumers one by one, oldest first, then NULL. *cursor is 0 at first, and stays valid whatever happens to
 * the consumers. */
struct consumer *consumers_next(const struct consumers *consumers, uint64_t *cursor);

#endif
