/* SPDX-License-Identifier: Apache-2.0 */
/* balance — the leader of the catalogue keeps replicas and leaders where they belong (docs/operate/self-healing.md). Part of the
 * module membership. It only changes rows and requests hand-overs; the leaders of the groups do the rest.
 *
 *   each node announces its tags and space ─┐
 *   each leader reports its groups ─────────┼─> plan_moves ─> a row with another member, or a hand-over
 *   the catalogue has rows and drains ──────┘
 *
 * Loop thread only. */
#ifndef THEBES_BALANCE_H
#define THEBES_BALANCE_H

#include "thebes/operator.h"

/* A user has moved the leader or a replica of the group: no node balances it for healing.manual_hold. */
void balance_hold(struct membership *m, uint64_t group);

/* On the leader of the catalogue: begins to empty the node, lets it have replicas again, or changes nothing. Poll until the
 * field `remaining` is 0; `blocked` of these replicas have no place. */
enum drain_request { DRAIN_BEGIN, DRAIN_UNDO, DRAIN_POLL };
void balance_drain(struct membership *m, const char *name, enum drain_request request, struct operator_req *r);

/* Appends the fields of THEBES.CLUSTER.BALANCE. With an account only its streams, and nothing about the nodes. */
void balance_print(struct buf *b, const struct membership *m, struct slice account);

/* A zone whose loss would leave the catalogue without a majority, although the cluster has three zones or more. */
struct critical_zone {
	struct slice tag; /* borrowed until the turn ends */
	unsigned zone_voter_count, voter_count;
};
/* Returns false if there is none, or this node does not lead the catalogue. */
bool balance_find_critical_zone(const struct membership *m, struct critical_zone *out);

/* Of the last round; zero unless this node leads the catalogue. */
struct balance_totals {
	uint64_t moving_count;   /* streams with a replica that is being moved or filled */
	uint64_t unplaced_count; /* streams with a replica that has to leave its node, and cannot */
};
struct balance_totals balance_totals(const struct membership *m); /* NULL is allowed */

#endif
