/* SPDX-License-Identifier: Apache-2.0 */
/* lease_header — how a consumer and a worker's node communicate about leases (docs/internals/leases.md). Part of the
 * wire module.
 *
 * A delivery whose lease is renewed has this header as its first line, so any other delivery costs one comparison:
 *
 *   Thebes-Lease: <ack wait in ms> <job timeout in ms> */
#ifndef THEBES_LEASE_HEADER_H
#define THEBES_LEASE_HEADER_H

#include "thebes/base.h"

#define LEASE_HEADER "Thebes-Lease"
#define LEASE_HEADER_START "NATS/1.0\r\n" LEASE_HEADER ": "

/* The heartbeat of a worker's node. Unlike that of a worker, it never restarts a job that may have failed. The
 * ack wait of the delivery follows as a duration, because the group's may have been lowered since. */
#define ACK_RENEW "+WPI thebes_renew"

/* From a worker's node: the worker has unsubscribed and closed its connection, and has probably not started the job. If
 * the lease ends without another report, the delivery is no attempt. A leader that does not know the word ignores it. */
#define ACK_ABANDON "+ABANDON"

/* A worker that sends this value of the header with a report gets the status if the lease is no longer its own. */
#define LEASE_CHECK "check"
#define LEASE_LOST_STATUS "409 Lease Lost"

/* With a worker's heartbeat: how far its job is, as one line of JSON or other text. A longer value is ignored. */
#define PROGRESS_HEADER "Thebes-Progress"
enum { PROGRESS_BYTES_MAX = 512 };

struct lease_terms {
	uint64_t ack_wait_ns, timeout_ns;
};

static inline bool header_has_lease(struct slice block) { return slice_has_prefix(block, SLICE(LEASE_HEADER_START)); }
/* Writes a block with only this header into the empty `to`. */
void lease_header_print(struct buf *to, struct lease_terms terms);
/* Returns the length of the block up to the end of the header's line; 0 if it does not begin with a valid one. */
size_t lease_header_parse(struct slice block, struct lease_terms *out);
/* Returns a block with the header of `lease`, which is from lease_header_print or empty, and the other headers of
 * `stored`. If that is neither of the two, it is built in the empty `out`. */
struct slice header_with_lease(struct slice stored, struct slice lease, struct buf *out);
bool header_asks_for_lease_check(struct slice block);
/* Appends the progress in the header of a heartbeat, if there is one, to the header block for the leader. */
void progress_header_relay(struct buf *to, struct slice block);

#endif
