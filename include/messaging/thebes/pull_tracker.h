/* SPDX-License-Identifier: Apache-2.0 */
/* pull_tracker — a pull request waits in the memory of one leader. If that leader or the way to it is lost, the client's
 * connection stays up, and nobody answers. So whoever sends a pull to another server records it here, and ends it with
 * "409 Leadership Change", on which clients pull again. The pull itself is never sent again: it may be partly served.
 *
 *   pull_tracker_add ─> waiting ─ pull_tracker_lose ─> lost ─ `can_serve` ─> one status for the inbox
 *                         └─ served, ended by a status, expired, or without a subscriber ─> forgotten
 *
 * The pulls of one inbox share an entry, because nats.go asks for a whole batch at each such status. Deliveries and statuses
 * count as they pass this node's router. Where they take another way, an inbox may get a status for a served pull.
 * Loop thread only. */
#ifndef THEBES_PULL_TRACKER_H
#define THEBES_PULL_TRACKER_H

#include "thebes/io.h"
#include "thebes/router.h"

#define PULL_LEADERSHIP_CHANGE "409 Leadership Change"
/* Beyond these a pull is sent without an entry. */
#define PULL_TRACKER_BYTES_MAX (64 * MIB)
#define PULL_TRACKER_ACCOUNT_BYTES_MAX (8 * MIB)

/* Where a pull was sent. The owner of the tracker chooses the numbers. */
struct pull_way {
	uint64_t link, group;
};

struct pull_tracker;
/* Returns true if a new pull to this subject would reach a server. Must not change the tracker. */
typedef bool pull_can_serve_fn(
	struct pull_tracker *tracker, uint64_t group, struct router *router, struct slice subject);

/* By value in its owner, which ends before the accounts. */
struct pull_tracker {
	size_t bytes; /* of all entries */
	/* private */
	struct io *io; /* borrowed */
	pull_can_serve_fn *can_serve;
	struct map ways;           /* of struct way_entries (owned) */
	struct list waiting, lost; /* of struct pull_entry (owned) */
	struct io_timer timer;
	uint64_t lost_ns; /* the time of the last loss */
};

void pull_tracker_init(struct pull_tracker *tracker, struct io *io, uint64_t seed, pull_can_serve_fn *can_serve);
void pull_tracker_deinit(struct pull_tracker *tracker); /* sends nothing; also for a zeroed one */
/* Records m if it is a pull request, or an ack with `+NXT`. */
void pull_tracker_add(struct pull_tracker *tracker, struct pull_way way, const struct msg *m);
/* These two publish nothing before they return. */
void pull_tracker_lose(struct pull_tracker *tracker, struct pull_way way);
void pull_tracker_lose_link(struct pull_tracker *tracker, uint64_t link);

pull_can_serve_fn pull_can_serve_outside; /* for leaf connections and gateways */

#endif
