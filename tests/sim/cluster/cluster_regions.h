/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_regions — the two clusters of cluster_sim --regions 1, and the steps of which its parts are made. */
#ifndef THEBES_TESTS_SIM_CLUSTER_REGIONS_H
#define THEBES_TESTS_SIM_CLUSTER_REGIONS_H

#include "sim/cluster/cluster_world.h"

enum { SIDES = 2, KINDS = 3, WORKED_KINDS = 2, MESSAGES_MAX = 8192 };

struct region_stream {
	uint32_t next, oldest; /* the first message that was never sent; the first without a PubAck */
	struct {
		uint64_t seq, done_ns; /* done_ns: its ack was confirmed */
		bool is_in_flight;
	} messages[MESSAGES_MAX];
	uint32_t of_seq[MESSAGES_MAX]; /* message + 1 */
};

struct side {
	struct world *world;
	struct peer admin, publisher, worker;
	bool is_pulling[WORKED_KINDS];
};

struct region_world {
	struct world *w, second;
	struct side sides[SIDES];
	struct region_stream streams[KINDS];
	unsigned primary; /* where most requests go */
	unsigned switch_count;
	bool publishes, works, is_planned, is_asking, may_save, has_promoted;
	struct buf answer;
	struct region_locals *locals; /* NULL until they exist */
	struct large_world *large;    /* NULL in other scenarios */
	uint64_t locals_began_after;  /* a sequence of K */
};

void regions_found(struct region_world *rw, struct world *w);
void regions_run(struct region_world *rw, uint64_t ns, bool with_faults);
void regions_heal(struct region_world *rw);
void regions_cut_link(struct region_world *rw);
/* Stops the clients, and waits until all replicas of both sides are equal. */
void regions_compare(struct region_world *rw);
/* Repeats a request until its answer is no error, and contains both texts. */
void side_request(struct region_world *rw, unsigned side, const char *subject, const char *body, const char *wanted,
	const char *also);
uint64_t side_bytes_sent(const struct region_world *rw, unsigned side); /* to the other one */
void side_await(struct region_world *rw, unsigned side, const char *role);
void side_follow(struct region_world *rw, unsigned side);
void side_create(struct region_world *rw, unsigned side, const char *name, const char *settings);
void side_fill(struct region_world *rw, unsigned side, const char *subject, uint32_t first, uint32_t end);
/* Checks that the stream, or what this side has saved of it, has the messages from 1 up to before `count`. */
void side_check_kept(struct region_world *rw, unsigned side, const char *name, uint32_t count);
/* Returns a hash of the stored messages, and marks their numbers in `found` unless that is NULL. */
uint64_t replica_hash_messages(struct machine *m, const char *name, bool *found);

/* In cluster_region_restores.c. Both sides are equal before and afterwards. */
void regions_restore(struct region_world *rw);
void regions_restore_catalogue(struct region_world *rw);

void large_world_step(struct large_world *lw); /* cluster_large_groups.c */

#endif
