/* SPDX-License-Identifier: Apache-2.0 */
/* stream/consumers — the consumer module's part of the state machine of a stream. */
#ifndef THEBES_STREAM_CONSUMERS_H
#define THEBES_STREAM_CONSUMERS_H

#include "thebes/stream/state.h"

struct dead_letter;
struct stream_msg;
/* The consumer module's part of the state machine. All functions are called while applying, capturing or restoring,
 * on every replica. */
struct stream_consumer_ops {
	void (*reset)(void *arg); /* forget everything; a restore follows */
	void (*apply)(void *arg, uint64_t index, int64_t time_ns, struct slice body);
	/* A message was stored or removed. The slices are borrowed. */
	void (*stored)(void *arg, uint64_t seq, struct slice subject, struct slice header);
	void (*removed)(void *arg, uint64_t seq, struct slice subject);
	void (*purged)(void *arg, uint64_t first_seq); /* everything below first_seq was removed at once */
	/* Returns the highest sequence up to first_seq for which `purged` is quick. May be NULL. */
	uint64_t (*purge_bound)(void *arg, uint64_t first_seq);
	/* Interest retention: returns true if a consumer needs the message that is being stored. */
	bool (*has_interest)(void *arg, uint64_t seq, struct slice subject);
	/* The same for the consumers that the leader is still creating. May be NULL. */
	bool (*will_have_interest)(void *arg, uint64_t seq, struct slice subject);
	/* Interest retention: returns true if a sweep may remove the stored message. */
	bool (*may_remove)(void *arg, const struct stream_msg *m);
	void (*interest)(void *arg);                                     /* the retention was changed to interest */
	void (*capture)(void *arg, struct state_batch *batch, bool all); /* keys begin with 'k' */
	/* Continues the capture, and subtracts from *work. Returns true if it is complete. May be NULL. */
	bool (*capture_more)(void *arg, struct state_batch *batch, uint64_t *work);
	void (*checkpointed)(void *arg); /* the last capture is durable */
	void (*restored)(void *arg, struct slice key, struct slice value);
	void (*lead)(void *arg, bool leading);
	uint64_t (*hash)(void *arg);
	uint64_t (*count)(void *arg);
	uint64_t (*memory_bytes)(void *arg); /* an estimate; may be NULL */
	uint64_t (*row_bytes)(void *arg);    /* of their pending messages in the state store; the same */
	/* A limit or a time to live is about to remove the message: adds `l` for each consumer that still needs it. */
	void (*expiring)(void *arg, const struct dead_letter *l);
	uint64_t (*expiring_count)(void *arg, uint64_t seq, struct slice subject); /* of these consumers */
	/* Retention is about to remove the live messages from `first` to `last`, and leaves no dead letters. Each of
	 * these sequences has a message with that subject; if it is empty, they are all from the stream's first one
	 * on. May be NULL. */
	void (*missing)(void *arg, uint64_t first, uint64_t last, struct slice subject);
	/* Returns true if a group has given up the live message, and no other one still needs it. `subject` is empty if it is
	 * not known. May be NULL. */
	bool (*is_given_up)(void *arg, uint64_t seq, struct slice subject);
	/* The dead letter is about to be resent. Returns false if its group cannot receive it. */
	bool (*resend)(void *arg, const struct dead_letter *l);
	void (*resend_ended)(void *arg, const struct dead_letter *l); /* a resent one is about to be removed */
	/* For local groups; both may be NULL. `skipped`: these sequences get no live message, because the origin removed them
	 * before they were copied, or because interest retention drops them at once. `vacate`: a group of the origin needs
	 * this name. */
	void (*skipped)(void *arg, uint64_t first_seq, uint64_t last_seq);
	void (*vacate)(void *arg, struct slice name);
	/* Used after damage, when an operator accepts or examines the loss of records. `gap`: records
	 * are missing before the next one; is_first: it is the first gap. `gap_inspect` reads the next record without
	 * applying it, and calls `removed` for each message that the record removes. `gap_range` ends that: messages
	 * between these sequences were delivered and may be delivered again (both 0: none). `gap_end`: everything is
	 * applied; messages that may have been delivered, and whose ack may be lost, have to be delivered again. Set
	 * all or none. */
	void (*gap)(void *arg, bool is_first);
	void (*gap_inspect)(
		void *arg, struct slice body, void (*removed)(void *removed_arg, uint64_t seq), void *removed_arg);
	void (*gap_range)(void *arg, uint64_t *first, uint64_t *last);
	void (*gap_end)(void *arg);
};
void stream_consumers_set(struct stream *s, const struct stream_consumer_ops *ops, void *arg);
/* Removes a message while a consumer record is applied: the last interested consumer has acknowledged it (work
 * queue, interest). The leader put subject and size into the record. */
void stream_apply_remove(struct stream *s, uint64_t seq, struct slice subject, uint64_t bytes);

#endif
