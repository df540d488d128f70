/* SPDX-License-Identifier: Apache-2.0 */
/* pending_status — the state machine of a pending message. Only pending_status.c assigns `status`, `count`, `phase`,
 * `ending`, `failure` and `state`, and puts a message into a heap (scripts/check-rules).
 *
 * Records store the count and the phase of the last delivery. The status is what the message waits for on this replica.
 * A follower leaves it UNSCHEDULED, and a new leader derives the status from the stored part (pending_reschedule).
 *
 *   UNSCHEDULED ── its key is busy ──> HELD ── its turn ──┐
 *        │                                                v
 *        │ delivery  ┌── timeout, release ─────────────> DUE ──────┬──> KEY_BLOCKED ──┐
 *        v           │                                             │                  v
 *     RUNNING ───────┼── nak, snooze ──────────────> BACKING_OFF ──┴── delivery ──> RUNNING
 *                    │
 *                    ├── nak of the last attempt ──> EXHAUSTED ──┐
 *                    ├── its timeout, or a term ─────────────────┼── the DLQ is full ──> PARKED
 *                    │                                           v                         │
 *                    └── ack ────────────────────────────────> ENDING <── there is room ───┘
 *
 * These are the usual moves. The table in pending_status.c also has those after late reports and changed settings. */
#ifndef THEBES_CONSUMER_PENDING_STATUS_H
#define THEBES_CONSUMER_PENDING_STATUS_H

#include "thebes/consumer.h"
#include "thebes/dead_letters.h"

enum pending_status : uint8_t {
	PENDING_UNSCHEDULED, /* no timer: it is new, on a follower, or with a pump, which asks for redeliveries itself */
	PENDING_HELD,        /* behind another message of its ordered key (order.c) */
	PENDING_DUE,         /* waits for a pull request */
	PENDING_BACKING_OFF, /* has failed: waits for the time of its retry, then for a pull request */
	PENDING_KEY_BLOCKED, /* is due, and waits for a slot and the turn of its key (per_key.c) */
	PENDING_RUNNING,     /* a worker has it until the end of its ack wait */
	PENDING_EXHAUSTED,   /* its last attempt has failed: it ends after the delay of the nak */
	PENDING_PARKED,      /* has failed for good, and waits for room among the dead letters (parked.c) */
	PENDING_ENDING,      /* the record of its end is proposed, or will be. Applying it frees the message */
	PENDING_STATUS_COUNT
};

enum pending_ending {    /* how a pending message ends; the values are stored in records */
	ENDING_ACKED,    /* acknowledged, or a dead letter: the message may leave the stream */
	ENDING_GIVEN_UP, /* delivered max_deliver times: the stream keeps it until it is acknowledged or removed */
	ENDING_VOID,     /* nothing to end: the message left the stream, or was never delivered by this consumer */
};

struct pending;

/* Adds a new message to the counters of its consumer, and removes an unscheduled or ending one from them. */
void pending_status_init(struct pending *p, uint32_t count);
void pending_status_deinit(struct pending *p);

/* Changes the status, the heap and all counters. `due_ns` is the key in the new heap, if the status has one. It does not
 * start the consumer's timer. */
void pending_move(struct pending *p, enum pending_status to, uint64_t due_ns);
/* Moves the message to ENDING, or changes its end. With a failure, the record adds a dead letter. */
void pending_set_end(struct pending *p, enum pending_ending ending, enum dead_cause failure);
/* Takes an end back, because a late ack replaces it or its record is discarded. */
void pending_reopen(struct pending *p);

/* These change the stored part. On a leader, the move that fits it must follow. */
void pending_set_count(struct pending *p, uint32_t count);
void pending_set_phase(struct pending *p, enum pending_phase phase);

/* Sets the priority, and moves the message to the heap for it. */
void pending_move_to_priority(struct pending *p, uint8_t priority);

#endif
