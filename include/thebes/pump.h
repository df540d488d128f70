/* SPDX-License-Identifier: Apache-2.0 */
/* pump — the usual task: it pulls from a durable consumer of the task's stream, has a batch handled, and acknowledges
 * after the effect. Progress, lag and dead letters are those of the consumer. Part of the task module.
 *
 *   pull ──it has every unacknowledged message──> handle ──pump_done, or pump_write──> acknowledge ──confirmed──> pull
 *
 * Messages are handled in order of sequence, at least once; pump_write makes that exactly once. Only resent dead letters
 * come out of order. When the task pauses, the batch is not acknowledged. Loop thread only. */
#ifndef THEBES_PUMP_H
#define THEBES_PUMP_H

#include "thebes/origins.h"
#include "thebes/task.h"

enum { PUMP_MSGS_MAX = 256 };

struct pump;

struct pump_msg {
	uint64_t seq;
	struct slice subject, header, payload;
	uint64_t dead_letter_id; /* 0 unless it is a resent dead letter */
	uint32_t resends;        /* of that dead letter */
};

/* Starts the effect of at least one message, and ends with pump_done, pump_write or task_pause, now or later. The
 * messages are borrowed until then, or until pump_write has ended. */
typedef void pump_handler(struct task *t, struct pump *p, const struct pump_msg *msgs, size_t count);

/* Call it in the task's start. If the consumer is missing, the task's user creates it, for all messages of the stream. One
 * that a feature creates has explicit acks, no max_deliver, and a max_ack_pending of at most PUMP_MSGS_MAX. */
struct pump *pump_new(struct task *t, struct slice consumer, pump_handler *handle);
void pump_free(struct pump *p); /* in the task's stop; NULL allowed */

/* Acknowledges the first `count` messages. With a `refusal`, the next one is terminated for that reason, and becomes a
 * dead letter if the stream keeps them. The others are handled again. At least one message must end. */
void pump_done(struct pump *p, size_t count, const char *refusal);

struct pump_output {
	size_t input; /* index in the batch; outputs are in order of it */
	struct origin_output msg;
};
/* Stores the outputs of the batch in a stream exactly once, then calls pump_done. The consumer's name is the origin. An
 * input whose output the stream refuses for its content is terminated; other refusals pause the task. `generation`
 * begins at 1, and must rise when inputs are to be written again. A resent dead letter is never lost, and is stored once
 * if a crash ends within the duplicate window. Copies the outputs. Needs ORIGINS_FORMAT_LEVEL. */
void pump_write(
	struct pump *p, struct slice stream, uint64_t generation, const struct pump_output *outputs, size_t count);

#endif
