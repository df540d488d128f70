/* SPDX-License-Identifier: Apache-2.0 */
/* lane_label — the place of a frame in the backlog of a link that carries many accounts (thebes/fair_queue.h). */
#ifndef THEBES_BASE_LANE_LABEL_H
#define THEBES_BASE_LANE_LABEL_H

#include <stdint.h>

struct lane_account;

/* Embedded in an account, and zeroed. It must outlive its frames. */
struct lane_owner {
	struct lane_account *first; /* borrowed: one for each link at which it is part of a backlog */
};

enum lane_kind {
	LANE_STREAM,   /* publishes to streams, requests to the API, acks, and what the server sends */
	LANE_STORED,   /* the same, for a copy of a stored message: see fair_queue_note_stored */
	LANE_INTEREST, /* the same, for a change of subscriptions: see lane_label.after */
	LANE_CORE,
};

/* Determines the place of a frame. Zeroed: the server sends it, for no account. */
struct lane_label {
	struct lane_owner *owner; /* borrowed: the sender's account, on whose share it travels */
	struct lane_owner *after; /* borrowed, or NULL: another account, whose earlier interest precedes it */
	uint64_t sender;          /* the frames of one sender keep their order; 0: the server */
	uint64_t stream;          /* the publishers of one stream share a small limit; 0: none */
	enum lane_kind kind;
	bool is_after_all; /* the earlier interest of every account precedes it */
};

#endif
