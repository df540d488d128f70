/* SPDX-License-Identifier: Apache-2.0 */
/* publisher — the `write` of a sink whose broker answers each message by itself, and may refuse some for a while.
 *
 * It sends a window of messages, and waits for their answers. The window begins with one message and doubles; after a
 * refusal it is one again. Messages in flight and confirmed ones are remembered while the flow waits. So a wait repeats only
 * the refused message, and keeps its connection. */
#ifndef THEBES_CONNECTOR_PUBLISHER_H
#define THEBES_CONNECTOR_PUBLISHER_H

#include "support.h"
#include "thebes/base/map.h"

enum publisher_answer {
	PUBLISHER_OPEN,
	PUBLISHER_TAKEN,
	PUBLISHER_REFUSED,  /* it is sent again */
	PUBLISHER_REJECTED, /* it becomes a dead letter */
};

/* Both return false after driver_fail. */
struct publisher_ops {
	/* Sends a message, and sets the id that its answer will have. Sets `why` instead if it can never be sent. */
	bool (*send)(struct driver *d, const struct flow_msg *msg, uint64_t *id, struct buf *why);
	/* Waits up to `wait_ms` for answers, and reports them with publisher_answer. */
	bool (*receive)(struct driver *d, int wait_ms);
};

struct publisher {
	const struct publisher_ops *ops;
	size_t window_max;   /* the driver may lower it */
	struct buf obstacle; /* set by the driver while the broker has announced that it will not answer */
	/* private */
	ARRAY(struct publisher_entry) flight; /* the last window */
	size_t first_open, window;
	struct map taken; /* of owned struct publisher_key: confirmed messages that the flow may write again */
	struct buf refusal;
	uint64_t answered_ms, progress_ms, refused_ms, stalled_ms;
};

void publisher_init(struct publisher *publisher, const struct publisher_ops *ops);
must_check bool publisher_write(
	struct publisher *publisher, struct driver *d, const struct flow_msg *msgs, size_t count);

/* Answers the open message with this id, if there is one. */
void publisher_answer(struct publisher *publisher, uint64_t id, enum publisher_answer answer, struct slice reason);
/* Answers all open messages up to this id. */
void publisher_answer_until(
	struct publisher *publisher, uint64_t id, enum publisher_answer answer, struct slice reason);
uint64_t publisher_id_of(
	const struct publisher *publisher, struct slice key); /* of an open message; 0 if there is none */
bool publisher_has_open(const struct publisher *publisher);
/* Returns true if one message was sent alone and is open, so that it is the cause of an error that names no message. */
bool publisher_has_lone_message(const struct publisher *publisher);

#endif
