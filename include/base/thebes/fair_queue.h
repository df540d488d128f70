/* SPDX-License-Identifier: Apache-2.0 */
/* fair_queue — the backlog of a link that carries many accounts. In one FIFO, the burst of an account would delay all
 * others. So a slow link gets only a short send window of output. Further frames wait here, and the accounts share the
 * link equally by bytes. Part of the module net.
 *
 *   fair_queue_add ─> account ─┬─ stream lane ─┬─> fair_queue_send_next ─> send window ─> kernel
 *                              └─ core lane ───┘
 *
 * Within an account, a frame of the stream lane may overtake the core messages of other senders. Nothing else changes
 * its order there. See docs/internals/backpressure.md. Loop thread only. */
#ifndef THEBES_FAIR_QUEUE_H
#define THEBES_FAIR_QUEUE_H

#include "thebes/base.h"
#include "thebes/base/lane_label.h"
#include "thebes/congestion.h"

struct conn;
struct fair_queue;

struct fair_queue_ops {
	/* Passes a frame to the link. Must not add frames. NULL: it is written to fair_queue.conn. */
	void (*send)(struct fair_queue *fq, struct slice frame, uint64_t stream);
	/* Returns the backlog above which only light accounts go on without waiting. */
	uint64_t (*mark_bytes)(const struct fair_queue *fq);
	/* Returns the time since the link's last progress. NULL: that of fair_queue.conn. */
	uint64_t (*idle_ns)(const struct fair_queue *fq);
	enum congestion_kind kind;
};

/* The output that a link may have in front of the lanes: about what it carries in one period. Zeroed at first. */
struct send_window {
	size_t bytes;
	uint64_t start_ns, start_bytes; /* of the current period */
};
struct send_window_bounds {
	uint64_t period_ns;
	size_t bytes_min, bytes_max;
};
/* `sent_bytes` counts all that the link has carried. */
void send_window_update(struct send_window *w, struct send_window_bounds bounds, uint64_t now_ns, uint64_t sent_bytes);

struct fair_queue {
	size_t bytes; /* read only: of the waiting frames */
	struct send_window window;
	/* private */
	const struct fair_queue_ops *ops; /* borrowed, static */
	struct conn *conn;                /* borrowed; NULL: the link has no connection of its own */
	struct mem_quota memory;
	struct lane_owner server;
	struct heap accounts;  /* of struct lane_account (owned), by the bytes that they have been served */
	struct list all;       /* the same */
	struct list barriers;  /* of struct lane_barrier (owned) */
	uint64_t served_bytes; /* by the account that was last, before its frame; a new one starts near it */
	uint64_t seed, last_number;
	size_t frame_count, stream_lane_bytes;
	size_t kernel_bytes_max; /* as set on the conn's socket; 0: not set */
};

/* The waiting frames count as pending output of `conn`. They are charged to `memory`, which may be NULL. */
void fair_queue_init(struct fair_queue *fq, const struct fair_queue_ops *ops, struct conn *conn,
	struct mem_quota *memory, uint64_t seed);
void fair_queue_clear(struct fair_queue *fq); /* drops all frames and resumes their senders; it needs no other deinit */

/* Queues a frame: `head` and then the `parts`, copied. Returns true if it has joined the stream lane. */
bool fair_queue_add(struct fair_queue *fq, const struct lane_label *label, struct slice head, const struct slice *parts,
	unsigned count);
void fair_queue_send_next(struct fair_queue *fq); /* a frame must be waiting */
void fair_queue_send_all(struct fair_queue *fq);  /* for a link that closes after its output */
/* A stream of `owner` on this node stores a message of the sender, whose account is `publisher`. Later frames of
 * LANE_STORED may be copies of it, so they follow the sender's core messages on every link. */
void fair_queue_note_stored(const struct lane_owner *owner, struct lane_owner *publisher, uint64_t sender);

/* Returns the queue for which the sender of such frames should wait, or NULL. Valid until the next frame is sent. */
struct congestion *fair_queue_congestion(struct fair_queue *fq, const struct lane_label *label);
/* Returns true if the lane of such a frame stays within its part of a small reserve with `bytes` more. Such a lane is
 * not the cause of a backlog, so the limits of the link do not apply to it. */
bool fair_queue_is_light(struct fair_queue *fq, const struct lane_label *label, size_t bytes);
/* Returns true if the account's consumers should pause, because more than `bytes_max` wait and it is not light. */
bool fair_queue_pauses_deliveries(struct fair_queue *fq, struct lane_owner *owner, uint64_t bytes_max);

/* ---- with a conn, which must be open ---- */

/* Returns true if the next frame may be written to the conn. Otherwise it belongs into the lanes. */
bool fair_queue_may_bypass(struct fair_queue *fq);
/* Refills the conn. For conn_ops.on_drain. */
void fair_queue_on_drain(struct fair_queue *fq);

#endif
