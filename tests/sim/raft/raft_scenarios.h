/* SPDX-License-Identifier: Apache-2.0 */
/* raft_scenarios — histories that a planted bug of raft needs and that are rare in random runs. A scenario reads the
 * state of the replicas, and decides which machine is cut off, restarted or damaged, and when. Everything else is as in
 * any run. Links may reject any frame (raft.h: as if it were lost), so a scenario may do so too. A scenario without its
 * bug must pass: the oracle is the same. */
#ifndef THEBES_TESTS_SIM_RAFT_SCENARIOS_H
#define THEBES_TESTS_SIM_RAFT_SCENARIOS_H

#include "frame.h"
#include "sim/raft/raft_node.h"

enum raft_scenario_kind {
	SCENARIO_NONE,
	SCENARIO_FIGURE_8,   /* a majority stores an old entry, and another leader has a newer one in its place */
	SCENARIO_OLD_TAIL,   /* the end of a deposed leader's log differs from the entries that a new leader counts */
	SCENARIO_TRANSFERS,  /* two transfers arrive at the same time */
	SCENARIO_SLOW_WRITE, /* a configuration is still being written when its replica loses its leader */
	SCENARIO_PIPELINE,   /* proposals without a pause */
	SCENARIO_OPEN_CONF,  /* a configuration that never commits, a checkpoint, and a crash */
	SCENARIO_LONG_TAIL,  /* a long divergent end of the log behind a slow link */
	SCENARIO_NO_ANSWERS, /* links reject replies */
	SCENARIO_RESENT,     /* entries that libraft soon drops from memory are sent again and again */
	/* terms rise while the machine with the longest log is away, and the machine that raised them is in doubt */
	SCENARIO_TERMS,
	SCENARIO_UNLISTED, /* the group needs a voter that has not received its promotion yet */
	/* a voter that lacks entries campaigns, and does not request votes from the replica that has them */
	SCENARIO_STALE,
	/* the only machine with the acknowledged entries was sent its own demotion, and the sender lost it */
	SCENARIO_DEMOTED,
	SCENARIO_POISON,  /* one replica does not know the kind of an entry, and is restarted after it */
	SCENARIO_SLOTS,   /* entries that fit only into the leader's slots */
	SCENARIO_FORGETS, /* entries that a majority acknowledged are damaged on one of these machines */
	SCENARIO_SHORT,   /* a follower returns without entries that it acknowledged in this very term */
};

struct raft_scenario {
	void (*open)(struct raft_world *w); /* before machines are created; may be NULL */
	void (*step)(struct raft_world *w); /* every millisecond; may be NULL */
	bool (*passes)(struct raft_world *w, unsigned from, unsigned to, const struct frame *f); /* may be NULL */
	unsigned seconds;
};
const struct raft_scenario *raft_scenario_of(unsigned kind); /* NULL for SCENARIO_NONE */
/* Links call it for each frame. Returns false if the frame is rejected. */
bool raft_scenario_passes(
	struct raft_world *w, unsigned from, uint64_t peer, const struct slice *parts, unsigned count);

#endif
