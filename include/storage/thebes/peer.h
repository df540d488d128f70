/* SPDX-License-Identifier: Apache-2.0 */
/* peer — the other nodes with a store, by raft id. Turns the routes of the cluster module into the links of the raft
 * module, and lets raft frames pass only between stores of the same cluster.
 *
 *   route opens ─> STATUS in both directions ─> same cluster, own store checked (S22) ─> greeted: frames pass
 *                                                                                          ├─ up
 *                                                                                          └─ silent for 2.5 s: down
 *
 * Each pair of nodes exchanges a STATUS four times a second, however many groups it shares. It contains the number of
 * the sender's last durable journal block. The receiver remembers that number, also on its disk, and returns it after
 * the sender has restarted. A store that starts with a lower number is an older copy of itself: its replicas are put
 * in doubt. Loop thread only; peers_open blocks. */
#ifndef THEBES_PEER_H
#define THEBES_PEER_H

#include "thebes/cluster.h"
#include "thebes/log.h"
#include "thebes/raft.h"

/* The first byte of the data on a route. */
enum peer_frame_kind {
	PEER_STATUS = 1,
	PEER_LEADER,      /* of the relay module */
	PEER_MESSAGE,     /* of the relay module */
	PEER_PROXY = 'P', /* of the proxy module, which gets it without this one */
	PEER_RAFT = 'T',  /* the first byte of every frame of the raft module */
};

/* What the owner of `struct peers` announces about its node. */
struct peer_claims {
	/* What its store is for; unknown until its owner has claimed it. */
	enum peer_purpose { PEER_PURPOSE_UNKNOWN, PEER_PURPOSE_STREAMS, PEER_PURPOSE_RESOLVER } purpose;
	bool has_catalogue;                 /* without a cluster: the store was used by a single node */
	bool is_ready;                      /* it votes, and its catalogue is current */
	bool is_leaving;                    /* it is about to stop */
	bool is_full;                       /* its disk has no space for new messages */
	bool admits_firings;                /* it is full, but has space for due jobs (LOG_ADMIT_FIRES) */
	bool is_hanging;                    /* its disk does not answer */
	bool is_stuck;                      /* a replica cannot catch up, because its disk has no space for that */
	enum memory_pressure memory;        /* as measured */
	enum job_share job_share;           /* of its memory, which job ids take */
	struct largest_queue largest_queue; /* unless job_share is JOB_SHARE_FREE */
	uint64_t founders;                  /* hash of the nodes with which it would found a cluster (S23); 0: none */
	uint64_t catalogue_index;           /* applied */
};

/* Format levels (S20): that of a node's store, and the highest one that its binary can read. */
struct peer_levels {
	uint8_t store, binary;
	bool is_new_store; /* it belongs to no cluster yet */
};
/* Returns false if the data of a route is no STATUS. */
must_check bool peer_levels_read(struct slice data, struct peer_levels *out);
/* Returns true for a member whose cluster has not finished its upgrade to the oldest supported version. */
bool peer_levels_are_unfinished(struct peer_levels levels);

struct peer_node {
	struct list link;     /* in peers.nodes */
	char *node_id, *name; /* owned */
	uint64_t id;          /* raft id; 0: no STATUS yet */
	uint8_t cluster[16];  /* zero: it belongs to none */
	struct peer_claims claims;
	struct peer_levels levels;
	bool is_up; /* greeted, and not silent */
	uint64_t heard_ns;
	/* private */
	bool has_checked_us, is_greeted, is_refused, is_closed, has_logged_level;
	unsigned silent_ticks;
	bool sees_us_lag;
	uint64_t sent_block;
	uint8_t sent_level;
};

/* The receiver of PEER_LEADER and PEER_MESSAGE. */
struct peers_listener {
	void (*greeted)(void *arg, const struct peer_node *p);
	void (*closed)(void *arg, const struct peer_node *p);
	void (*interrupted)(void *arg, const struct peer_node *p); /* the route of its messages has closed */
	bool (*frame)(void *arg, const struct peer_node *p, struct slice frame); /* false: malformed */
	void *arg;
};

struct witness;

/* By value in its owner, zeroed before peers_open. */
struct peers {
	struct io *io;              /* borrowed */
	struct diag *diag;          /* borrowed */
	struct cluster *cluster;    /* borrowed; it may be opened later */
	struct log *log;            /* borrowed */
	struct raft_groups *groups; /* borrowed; they may be initialised later */
	struct peers_listener listener;
	struct list nodes; /* of struct peer_node (owned) */
	uint64_t changes;  /* rises when a node comes or goes, or claims something new except for its index */
	/* private */
	struct peer_claims claims;
	struct witness *witness; /* owned */
	uint64_t run;            /* random: tells this process from earlier ones */
	uint64_t start_block;
	uint64_t original_block; /* as in struct durable_position */
	uint64_t original_run;   /* in which a peer has seen that block; 0: not found by this process */
	uint32_t label_digest;
	struct log_req doubt_req;
	bool is_restored, is_recording_doubt, has_unrecorded_doubt, is_closing;
	unsigned current_ticks; /* in a row, in which no peer saw this node lag; stays at CURRENT_TICKS */
	struct io_timer tick, reap;
};

/* Reads what this node remembers of its peers from the store's directory. It forgets all that if `label` names a new
 * put-back (thebes/put_back.h), because their stores have gone back too. */
void peers_open(struct peers *peers, struct io *io, struct diag *diag, struct cluster *cluster, struct log *log,
	struct raft_groups *groups, const char *dir, uint64_t label);
/* Passes no more frames, writes what it remembers, then calls closed(arg). */
void peers_close(struct peers *peers, void (*closed)(void *arg), void *arg);
void peers_deinit(struct peers *peers); /* also for a zeroed one */

/* Events of the cluster module: see struct cluster_host. */
void peers_on_route(
	struct peers *peers, struct slice node_id, struct slice name, enum cluster_channel channel, bool is_open);
void peers_on_data(struct peers *peers, struct slice node_id, struct slice data);
/* raft_links.send; arg is the struct peers. */
bool peers_send_raft(void *arg, uint64_t id, const struct slice *parts, unsigned count, enum raft_traffic traffic);
/* raft_links.is_connected */
bool peers_is_connected(void *arg, uint64_t id);
/* raft_links.is_saturated */
bool peers_is_saturated(void *arg, uint64_t id, enum raft_traffic traffic);
/* Returns true if a leader sees this node lag, and it has never been current since its start. */
bool peers_see_us_catch_up(const struct peers *peers);
uint64_t peers_longest_rtt_ns(const struct peers *peers);
/* raft_links.room */
struct raft_room peers_room(void *arg, uint64_t id);
/* Returns true if raft frames are backed up for a node that is reading them: replication is slow, but not stuck. */
bool peers_are_draining(const struct peers *peers);

/* Announces the claims at once if they have changed. */
void peers_claim(struct peers *peers, const struct peer_claims *claims);
/* The store has joined a cluster (log_adopt_cluster). */
void peers_on_joined(struct peers *peers);

/* Returns true if a peer remembers a newer state of this store (S22). */
static inline bool peers_found_store_older(const struct peers *peers) { return peers->is_restored; }

/* Returns the greeted node with this raft id, or NULL. Borrowed until the turn ends. */
const struct peer_node *peers_find(const struct peers *peers, uint64_t id);
static inline bool peers_is_up(const struct peers *peers, uint64_t id)
{
	const struct peer_node *p = peers_find(peers, id);
	return p && p->is_up;
}
/* Sends a frame to a greeted node. Returns false if there is no route, or more than `pending_max` bytes wait for it. */
bool peers_send(struct peers *peers, uint64_t id, enum cluster_channel channel, const struct slice *parts,
	unsigned count, size_t pending_max);

#endif
