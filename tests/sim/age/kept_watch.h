/* SPDX-License-Identifier: Apache-2.0 */
/* kept_watch — the oracle of S29. The stream's own index decides what the log may discard, so it cannot check that decision.
 * Whenever the segments of a replica change, a watch reads their files, and a simulator's model names the messages that must
 * be kept. Each of them that has been checkpointed must be in a file.
 *
 * This covers drops, rewrites, entries that a checkpoint leaves out, installs and starts. A replica in doubt is not checked,
 * nor are the sequences of a damaged file. */
#ifndef THEBES_TESTS_SIM_KEPT_WATCH_H
#define THEBES_TESTS_SIM_KEPT_WATCH_H

#include "sim/sim.h"

struct stream;
struct watched_segment;

/* Watches one replica. A zeroed watch has seen nothing. */
struct kept_watch {
	uint64_t group, generation, epoch, checkpointed_index; /* of the log's group, at the last check */
	struct watched_segment *segments;                      /* owned */
	uint32_t count;
};

struct kept_check {
	const struct kept_watch *watch;
	uint64_t checkpointed_seq;
	uint64_t last_seq;        /* of the replica's log */
	bool has_snapshot;        /* else no message after last_seq has made a limit remove one */
	uint64_t missing_seq;     /* the first kept message that no segment has; 0: none */
	const char *missing_kind; /* static */
};
/* Calls kept_expect for each message that no request and no limit can have removed so far. */
typedef void kept_model_fn(void *model, struct kept_check *c);
/* kind: static, such as "a dead letter". */
void kept_expect(struct kept_check *c, uint64_t seq, const char *kind);

/* Checks the replica `s` on this machine if its segments have changed, and counts the changes. `s` is NULL while there is
 * none. Appends a sentence to `violation` if a message is missing. */
void kept_watch_step(struct kept_watch *w, struct sim_node *n, const struct stream *s, kept_model_fn *each_kept,
	void *model, struct buf *violation);
void kept_watch_deinit(struct kept_watch *w);

#endif
