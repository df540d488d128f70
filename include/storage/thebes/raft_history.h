/* SPDX-License-Identifier: Apache-2.0 */
/* raft_history — replicas of another history (S31). When the disks of a cluster are put back from copies of different
 * moments, the older copies may continue without the newest one. That replica then has committed entries which its group
 * never had. It stops, waits until these entries are saved elsewhere, and is then replaced by a snapshot. Part of the raft
 * module. */
#ifndef THEBES_RAFT_HISTORY_H
#define THEBES_RAFT_HISTORY_H

#include "thebes/raft.h"

/* Returns true if the replica is of another history, and waits for group_on_set_aside. Its entries up to *shared_index are
 * known to be those of the leader too. */
bool group_awaits_set_aside(const struct group *g, uint64_t *shared_index);
/* Lets the leader replace the replica. No effect if it does not wait for that. */
void group_on_set_aside(struct group *g);

#endif
