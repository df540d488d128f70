/* SPDX-License-Identifier: Apache-2.0 */
/* raft_repair — the replicas of this node whose applied entries are damaged (S26). Part of the raft module. */
#ifndef THEBES_RAFT_REPAIR_H
#define THEBES_RAFT_REPAIR_H

#include "thebes/base.h"

struct group;
struct raft_groups;

/* Returns why the last repair of the replica has failed, while no snapshot replaces it; else NULL. Borrowed for the turn. */
const char *group_repair_failure(const struct group *g);

/* Asks another voter to lead, because this replica may not open a file that a reader needs. Repeats that only rarely,
 * because the others may have the same problem. */
void group_on_access_refused(struct group *g);

struct raft_damage {
	uint64_t repairing;    /* replicas whose repair is in progress */
	uint64_t unrepairable; /* replicas whose repair has failed, or that have no other replica */
};
struct raft_damage raft_groups_damage(const struct raft_groups *r);

#endif
