/* SPDX-License-Identifier: Apache-2.0 */
/* sweep — removes messages in the background. The leader must read a message before it removes it, because the
 * record that removes it (DROP) carries its subject and size. A sweep reads some messages, proposes a DROP for those
 * that it selects, and reads on while the DROP is in flight. Its request completes with the last DROP. The purge of one
 * subject whose sizes are in the index, such as an object, reads nothing.
 *
 * A sweep has a range of sequences, and never a number of messages to remove: limits, acks and other sweeps remove
 * messages meanwhile, and the number would then be spent on newer ones. */
#ifndef THEBES_STREAM_SWEEP_H
#define THEBES_STREAM_SWEEP_H

#include "stream_internal.h"

struct sweep {
	struct stream *stream;
	struct stream_req *req;
	char *filter; /* owned: subject pattern; NULL: all subjects */
	struct slice filter_slice;
	uint64_t next, end; /* sequences to read: [next, end) */
	uint64_t removed;
	/* Returns true if the sweep removes the message. NULL: it removes every message that it reads. */
	bool (*selects)(struct sweep *w, const struct stream_msg *m);
	read_candidate_fn *candidate; /* skips messages that `selects` would refuse, unread; may be NULL */
	void *selection;              /* owned: state of `selects` */
	struct buf selected;          /* what `selects` records about messages */
	bool erases;                  /* secure erase: the bytes of the messages leave the disks (S15) */
	bool waits_for_inflight;      /* messages in flight belong to its range, too */
	bool is_awaited;              /* counted in stream.awaited_sweeps */
	struct stream_req inflight_req;
	uint64_t jump_to; /* sequence of the next message after a purge; 0: the next one in order */
	bool reading;
	enum err result;
	struct stream_read read;
	struct buf drop; /* payload of the DROP being built, with `msgs` messages of `bytes` */
	uint64_t msgs, bytes;
	uint64_t work; /* of applying that DROP: the debt of the share while it is in flight */
	unsigned drops_in_flight;
};

/* Makes a sweep over [from, end). An empty filter matches all subjects. */
struct sweep *sweep_new(struct stream *s, struct stream_req *req, struct slice filter, uint64_t from, uint64_t end);
void sweep_step(struct sweep *w);
/* Frees the sweep and completes its request when everything is done, else reads on if there are not too many DROPs
 * in flight. */
void sweep_continue(struct sweep *w);
/* Proposes the DROP being built; `clears`: a record that removes everything instead. For the call that started the
 * sweep: it reports an error later, because a request never completes from inside that call. */
void sweep_propose_first(struct sweep *w, bool clears);
/* Completes a request from a read that finds nothing, for the same reason. */
void sweep_complete_later(struct stream *s, struct stream_req *req, enum err result);

/* purge.c: like stream_purge. Before the request completes, sets *bound to the sequence below which it has purged. */
void purge_start(
	struct stream *s, struct slice filter, uint64_t seq, uint64_t keep, uint64_t *bound, struct stream_req *req);

#endif
