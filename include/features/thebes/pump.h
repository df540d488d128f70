/* SPDX-License-Identifier: Apache-2.0 */
/* pump — the usual task: it pulls from a durable consumer of the task's stream, has a batch handled, and acknowledges
 * after the effect. Progress, lag and dead letters are those of the consumer, which only the pump can use or change
 * (thebes/consumer_owned.h). Part of the task module.
 *
 *   pull ──it has every pending message──> commit ──> handle ──pump_end…, pump_next──> pull, or commit for the rest
 *
 * When a batch is handled, its deliveries and all earlier acks are durable. So only the messages of the batch can have
 * had an effect without an ack, here or on an earlier leader. They come in order of sequence, at least once; with
 * thebes/origin_writer.h that is exactly once. Only resent dead letters come out of order. Loop thread only. */
#ifndef THEBES_PUMP_H
#define THEBES_PUMP_H

#include "thebes/task.h"

enum { PUMP_MSGS_MAX = 4096 };

struct pump;

struct pump_msg {
	uint64_t seq;
	int64_t time_ns; /* when it was stored */
	struct slice subject, header, payload;
	uint64_t dead_letter_id; /* 0 unless it is a resent dead letter */
	uint32_t resends;        /* of that dead letter */
	bool is_new;             /* no earlier pump has got it */
	bool has_ended;          /* by pump_end */
};

/* Starts the effect of at least one message, and ends with pump_next or task_pause, now or later. The messages are
 * borrowed until then. */
typedef void pump_handler(struct task *t, struct pump *p, const struct pump_msg *msgs, size_t count);

struct pump_options {
	struct slice consumer; /* another consumer with this name is replaced */
	pump_handler *handle;  /* NULL: the consumer is created, and nothing is pulled */
	uint64_t epoch;        /* a consumer of another epoch is replaced */
	/* Of a new consumer. Without a start it begins with the stream's first message. */
	struct slice filter;
	uint64_t start_seq;
	int64_t start_ns;
};
/* Call it in the task's start. Copies the options. The consumer is removed when the task's object is gone, or no longer
 * has this stream. */
struct pump *pump_new(struct task *t, const struct pump_options *options);
/* On the stream's leader. Returns false with *e set if the consumer of such a pump would be refused now, and
 * no other pump's consumer is about to make room. */
must_check bool pump_could_open(const struct tasks *tasks, const struct catalogue *catalogue, struct station *s,
	const struct pump_options *options, struct js_error *e);
void pump_free(struct pump *p); /* in the task's stop; NULL allowed */
/* Returns NULL until the consumer exists, and if this node has stopped to lead. Borrowed for the turn. */
struct consumer *pump_consumer(const struct pump *p);
/* Returns false, and appends the subject that is denied, unless the client could read all messages of the stream through
 * such a consumer. The pump checks that for each batch. */
must_check bool pump_may_read(struct local_client *c, struct slice stream, struct slice consumer, struct buf *denied);

/* ---- while a batch is handled ---- */

/* Acknowledges a message. With a `refusal` it becomes a dead letter with that reason. */
void pump_end(struct pump *p, size_t index, struct slice refusal);
/* Calls `then` in a later turn, when the ends so far and the annotation are durable. The batch stays as it is. */
void pump_commit(struct pump *p, void (*then)(struct task *t));
/* Goes on. Messages that have not ended are handled again. */
void pump_next(struct pump *p);

/* Text that is stored with the consumer; empty at first. It is there once pump_consumer has returned a consumer. */
struct slice pump_annotation(const struct pump *p);
struct slice pump_annotation_of(const struct consumer *c); /* as it is stored; empty for other consumers */
/* Appends what a restored consumer stores, so that a pump of the object with this epoch continues with it. */
void pump_annotation_print_first(struct buf *b, const struct object *o, uint64_t epoch);
void pump_set_annotation(
	struct pump *p, struct slice annotation); /* stored by pump_commit or pump_next, after the ends */

#endif
