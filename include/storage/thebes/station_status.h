/* SPDX-License-Identifier: Apache-2.0 */
/* station_status — the state of a station as numbers, for metrics and checks. Part of the station module. Loop thread only. */
#ifndef THEBES_STATION_STATUS_H
#define THEBES_STATION_STATUS_H

#include "thebes/station.h"

/* Pointers are borrowed until the turn ends. */
struct station_status {
	const struct stream_config *config;
	struct stream_state state; /* of the replica on this node */
	struct tier_state tier;
	const struct dead_letters_state *dead_letters;
	uint64_t memory_bytes;                /* see stream_memory_bytes */
	uint64_t rejected, schema_violations; /* since the start of this node, while it was the leader */
	uint64_t violated_ns;         /* io_now_ns of the last violation, also one that an SDK has reported; 0: none */
	uint64_t ignored_priority_ns; /* the same for the last job with a priority in a queue without priorities */
	const char *doubt;            /* see stream_doubt */
	bool is_being_repaired;       /* the replica on this node is damaged, and others have its data */
	bool has_replica, has_leader, is_leader;
	const char *leader; /* the name of its node; "" on a single node, and without a leader */
	/* The other replicas; only the leader has them. */
	unsigned follower_count;
	struct station_follower {
		const char *name; /* of the node */
		uint64_t lag;     /* committed entries that it lacks */
		bool is_up;
		bool is_refilling; /* it gets old entries or a snapshot, or does not vote yet */
	} followers[CATALOGUE_MEMBERS_MAX];
};
void station_status(const struct station *s, struct station_status *out);
/* Returns the messages that are stored in 1,000 seconds, at the rate between two calls that are a second or more apart; 0
 * before that. It costs a publish nothing. */
uint64_t station_sample_rate(struct station *s, uint64_t last_seq);
/* Returns the node's memory budget without its reduction in a shortage, for limits that must not follow a passing one. */
uint64_t stations_budget_bytes(const struct stations *t);

/* Like stations_each for all accounts, oldest first. */
void stations_each_by_age(const struct stations *t, station_each_fn *each, void *arg);
/* Returns the bytes that a stream reserves with max_bytes: with a tier only the local part. */
uint64_t station_config_reserved_bytes(const struct stream_config *c);
/* Returns the bytes of messages that the account has on this node. */
uint64_t stations_used_bytes(const struct stations *t, const struct account *account, enum stream_storage storage);

/* As stations_can_store, with the limits of the account alone. */
bool stations_account_can_store(
	struct stations *t, const struct account *account, const struct stream_config *c, uint64_t bytes);

#endif
