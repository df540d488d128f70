/* SPDX-License-Identifier: Apache-2.0 */
/* plan — decides where replicas and leaders belong. Pure functions over a model of the cluster; sets of nodes are bits of
 * their numbers in the catalogue.
 *
 *   tags.c    the nodes that a stream may use, and the zones      choose.c  the nodes for further replicas
 *   moves.c   the next moves of replicas and leaders              voters.c  the voters of the catalogue */
#ifndef THEBES_MEMBERSHIP_PLAN_H
#define THEBES_MEMBERSHIP_PLAN_H

#include "thebes/catalogue.h"

enum { PLAN_NODES_MAX = CATALOGUE_MEMBERS_MAX, PLAN_STORAGES = 2, PLAN_NO_NODE = -1 };

/* In the order in which nodes get new replicas. */
enum plan_state {
	PLAN_READY,
	PLAN_UNREADY, /* it is starting or stopping */
	PLAN_DOWN,    /* or its disk hangs */
	PLAN_ABSENT,  /* down for longer than healing.rebuild_after */
};

struct plan_node {
	enum plan_state state;
	bool is_removed, is_drained, is_full;
	bool is_unlisted; /* cluster.members is set, and omits it */
	bool has_known_tags;
	bool refuses_memory_streams;            /* new ones (thebes/memory_streams.h) */
	struct slice tags;                      /* borrowed; each is followed by a NUL */
	uint64_t capacity_bytes;                /* for files; 0: not known */
	uint64_t disk_free_bytes;               /* whatever max_file_store allows */
	uint64_t free_bytes[PLAN_STORAGES];     /* by enum stream_storage, like the next two */
	uint64_t limit_bytes[PLAN_STORAGES];    /* UINT64_MAX: none */
	uint64_t reserved_bytes[PLAN_STORAGES]; /* the max_bytes of its replicas */
	unsigned replica_count, leader_count;
	uint16_t zone; /* set by plan_read_tags: the other nodes of its zone */
};

struct plan_cluster {
	unsigned node_count;
	struct plan_node nodes[PLAN_NODES_MAX];
	struct slice unique_tag;              /* borrowed; empty: there are no zones */
	uint16_t dedicated, closed, zoneless; /* set by plan_read_tags; closed: with the tag !jetstream */
};

/* What a stream demands of its nodes. */
struct plan_need {
	uint16_t allowed; /* by tags */
	bool spreads;     /* over zones */
	enum stream_storage storage;
	uint64_t reserved_bytes, stored_bytes;
};

/* Why a replica has no place: the test that the last candidates failed. */
enum plan_obstacle {
	OBSTACLE_NONE,
	OBSTACLE_NODES,
	OBSTACLE_DRAINED,
	OBSTACLE_TAGS,
	OBSTACLE_ZONES,
	OBSTACLE_SPACE,
	OBSTACLE_MEMORY_REFUSED,
	OBSTACLE_OFFLINE,
	OBSTACLE_NO_LEADER,
	OBSTACLE_DAMAGED,
};
const char *plan_obstacle_text(enum plan_obstacle obstacle);

static inline bool nodes_have(unsigned nodes, int number) { return number >= 0 && nodes >> number & 1; }
static inline uint16_t node_bit(int number) { return (uint16_t)(1u << number); }
static inline unsigned nodes_count(unsigned nodes) { return (unsigned)__builtin_popcount(nodes); }

/* ---- tags.c ---- */

/* Takes the first tag from a list in which each is followed by a NUL. Returns false at the end. */
bool tags_next(struct slice *tags, struct slice *tag);
void plan_read_tags(struct plan_cluster *c);
struct slice plan_zone_tag(const struct plan_cluster *c, int number); /* empty: the node has none */
/* Sets `allowed` and `spreads` for a stream of the account with these placement tags. */
void plan_match_tags(const struct plan_cluster *c, struct slice account, struct slice tags, struct plan_need *need);

/* ---- choose.c ---- */

/* Returns how full the node is with so many bytes more (or fewer), in thousandths; 0 if that is not known. */
unsigned plan_fill(const struct plan_node *n, int64_t more_bytes);
/* Returns true if the node has the limits and the free space for a replica. */
bool plan_has_space(const struct plan_node *n, const struct plan_need *need);

/* Returns the nodes to which no sole replica is moved unasked: the unlisted ones, which may have joined by mistake and
 * vanish again. Returns none if the operator's tags, drains and removals leave the stream no listed node. */
uint16_t plan_strays(const struct plan_cluster *c, const struct plan_need *need);

struct plan_choice {
	uint16_t kept;      /* have a replica, and keep it */
	uint16_t excluded;  /* get none */
	uint16_t preferred; /* go before others in the same state */
	bool needs_ready;   /* only a node that can be filled now */
	bool is_optional;   /* for a new stream or for balance: no existing stream needs the replica */
};
/* Returns OBSTACLE_NONE if the node can take one more replica. */
enum plan_obstacle plan_node_obstacle(
	const struct plan_cluster *c, int number, const struct plan_need *need, struct plan_choice choice);
/* Returns the nodes that can take one more replica. If there is none, sets *why. */
uint16_t plan_candidates(
	const struct plan_cluster *c, const struct plan_need *need, struct plan_choice choice, enum plan_obstacle *why);
/* Returns choice.kept and the best further nodes, `count` in all; 0 with *why set if there are too few. */
uint16_t plan_choose(const struct plan_cluster *c, const struct plan_need *need, struct plan_choice choice,
	unsigned count, enum plan_obstacle *why);

/* ---- voters.c ---- */

uint16_t plan_voters(const struct plan_cluster *c);
/* Returns the voters of a zone without which these voters have no majority, or 0. Absent nodes count as lost. */
uint16_t plan_critical_zone(const struct plan_cluster *c, uint16_t voters);
unsigned plan_zone_count(const struct plan_cluster *c); /* with a node that is not removed */

/* ---- moves.c ---- */

/* Why a replica or a leader moves; the urgent reasons first. */
enum plan_reason {
	REASON_NONE,
	REASON_ABSENT,
	REASON_DRAINED,
	REASON_STALLED, /* the target of a move is down or full */
	REASON_TAGS,
	REASON_ZONE,
	REASON_SPACE,
	REASON_COUNT,
};

struct plan_stream {
	const struct catalogue_stream *row; /* borrowed; for the caller */
	struct plan_need need;
	uint64_t copied_bytes;           /* for a new replica: the messages and the state */
	uint16_t placed;                 /* by its row */
	bool is_held;                    /* a user has moved it: it is not balanced */
	int leader;                      /* PLAN_NO_NODE: none has reported, and the next three are 0 */
	uint16_t members, voters, sound; /* of its group; sound: up, undamaged and close behind the leader */
	/* Set by plan_moves if a replica has to leave its node, and cannot. */
	struct plan_problem {
		enum plan_reason reason;
		enum plan_obstacle obstacle;
		int node;
	} problem;
	bool has_action; /* private */
};

struct plan_action {
	size_t stream;  /* index */
	bool is_leader; /* else a replica */
	enum plan_reason reason;
	int from, to;
	unsigned from_load, to_load; /* before the move: counts, or with REASON_SPACE thousandths of the space */
};

struct plan_options {
	unsigned replica_moves_max; /* with those in progress */
	uint64_t small_bytes;       /* a replica below this counts as a part of a move; 0: none does */
	unsigned leader_moves_max;
	bool is_calm; /* no node has come, gone or changed its tags for a while */
	bool balances_leaders, balances_replicas, follows_tags;
	/* From the last plan. An imbalance is left alone until it is large, and is then removed completely. */
	bool is_evening_leaders, is_evening_replicas;
	bool has_bug_no_leader, has_bug_zones; /* planted, for the simulator */
};

/* Most of the time of a small move is waiting for the next round, so many of them share the place of one large move. */
enum { MOVE_PARTS = 64 };
/* Returns the parts of a move that one replica of the stream takes: 1 to MOVE_PARTS. */
unsigned plan_move_parts(const struct plan_options *o, const struct plan_stream *s);

enum { PLAN_REPLICA_ACTIONS_MAX = 256, PLAN_LEADER_ACTIONS_MAX = 64 };
enum { PLAN_ACTIONS_MAX = PLAN_REPLICA_ACTIONS_MAX + PLAN_LEADER_ACTIONS_MAX };
struct plan {
	struct plan_action actions[PLAN_ACTIONS_MAX]; /* at most one for each stream */
	unsigned action_count;
	unsigned copying_count; /* replicas that are being filled, with those of `actions` */
	unsigned copying_parts; /* the same in plan_move_parts */
	bool is_evening_leaders, is_evening_replicas;
};
/* Plans the next moves. The counts and reserved bytes of the nodes must include the streams; on return they are as after
 * the moves. */
void plan_moves(struct plan_cluster *c, struct plan_stream *streams, size_t stream_count, const struct plan_options *o,
	struct plan *out);
/* Counts further replicas of the stream on the nodes `added`, in the model and in the plan. */
void plan_add_replicas(struct plan_cluster *c, const struct plan_stream *s, uint16_t added,
	const struct plan_options *o, struct plan *plan);
bool plan_can_copy(const struct plan *plan, const struct plan_options *o); /* one more replica */

#endif
