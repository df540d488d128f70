/* SPDX-License-Identifier: Apache-2.0 */
/* membership_internal — declarations shared by the files of this module.
 *
 *   membership.c  the end of a turn, members, permission to vote    rows.c    stations and replicas for rows
 *   birth.c       founding or joining a cluster                     steer.c   members and leaders of groups
 *   place.c       the members for a new stream                      report.c  readiness and status
 *   release.c     replicas that leave their group (S21a)            survey.c  asks all nodes about their replicas
 *   remove.c      removes a member, moves replicas                  recover.c groups without a majority (S24)
 *   leave.c       a store becomes that of a single node             plan/     where replicas and leaders belong
 *   balance/      moves them there                                  other_history.c  replicas to set aside (S31)
 *   joining.c     numbers for new members */
#ifndef THEBES_MEMBERSHIP_INTERNAL_H
#define THEBES_MEMBERSHIP_INTERNAL_H

#include "thebes/operator.h"

enum { CLUSTER_NODES_MIN = 3 };

/* relay_msg.what of RELAY_MEMBERSHIP. Numbers in payloads are little-endian u64. */
enum member_message {
	MESSAGE_RELEASE_QUESTION, /* flags: group_release.is_superseded */
	MESSAGE_RELEASE,          /* the same flags; number: the index; payload: the term */
	MESSAGE_SURVEY_QUESTION,  /* number: of the survey */
	MESSAGE_SURVEY_ANSWER,    /* the same number; payloads: survey_answer.h */
	MESSAGE_RECOVER,          /* number: the highest term of any replica */
	MESSAGE_INSPECT,          /* only for a replica with REPLICA_UNINSPECTED */
	/* Payloads of the rest: balance/load.h. */
	MESSAGE_PROFILE, /* flags: the sender lacks the receiver's */
	MESSAGE_HOLDS,
	MESSAGE_LOAD_QUESTION, /* number: of the round */
	MESSAGE_LOAD_ANSWER,   /* the same number */
	MESSAGE_HAND_OVER,     /* number: raft id of the successor; flags: enum plan_reason */
	MESSAGE_END,
};

/* Something in progress that membership_free releases: the first field of a block of the heap. */
struct member_op {
	struct list link; /* in membership.ops */
	struct membership *membership;
};

/*   WAITING ──founds or joins──> ADOPTING ──the cluster id is durable──> ADOPTED        a member's store begins here
 *      ^──────────the log closes─────┘ */
enum birth_state { BIRTH_WAITING, BIRTH_ADOPTING, BIRTH_ADOPTED };

/*   STAYING ──membership_leave──> LEAVING ──no leadership is left, or the time is over──> LEFT
 *                                    ^────────────────membership_leave again───────────────┘ */
enum departure { DEPARTURE_STAYING, DEPARTURE_LEAVING, DEPARTURE_LEFT };

struct birth {
	enum birth_state state;
	bool is_forced; /* by operator_init */
	struct log_req adopt;
	uint64_t founders;        /* see struct peer_claims */
	struct buf waits, logged; /* why the node belongs to no cluster yet; the last such line in the log */
	uint64_t log_at_ns;
};

struct joining {
	struct catalogue_req member_req;
	struct operator_req survey_req;
	uint64_t survey_at_ns; /* no survey before; UINT64_MAX: one is open */
	struct buf logged;     /* the last line about a node that cannot join */
};

struct membership {
	/* all borrowed */
	struct io *io;
	struct diag *diag;
	const struct conf *conf;
	struct log *log;
	struct raft_groups *groups;
	struct peers *peers;
	struct relay *relay;
	struct catalogue *catalogue;
	struct stations *stations;

	uint64_t self;
	struct birth birth;
	struct io_timer timer;
	bool is_step_due;         /* the timer is set to fire soon */
	uint64_t changes_seen;    /* of peers and relay */
	uint64_t first_answer_ns; /* when a peer was up for the first time */
	uint64_t ready_ns;        /* since when membership_is_ready holds; 0: it does not */
	bool may_vote;

	bool is_opening;   /* the loop does not run yet */
	bool is_current;   /* the catalogue has everything that was committed before this process began */
	bool needs_resync; /* stations may differ from rows */
	uint64_t resync_at_ns;

	struct joining joining;
	bool is_setting_member;
	uint32_t promised[CATALOGUE_MEMBERS_MAX]; /* replicas of streams that are being created */

	struct map moves;        /* group id -> struct move (owned): changes in progress */
	uint64_t steering_at_ns; /* no pass over all rows before this time */
	bool needs_steering, is_catalogue_yielding;
	bool is_closing;
	enum departure departure;
	uint64_t leave_until_ns;
	bool is_full;    /* the disk has no space for new messages */
	bool is_hanging; /* the disk does not answer */
	struct buf problem;

	struct list ops;        /* of struct member_op (owned) */
	struct list surveys;    /* of struct survey (owned) */
	uint64_t release_at_ns; /* no question about a replica before */
	unsigned moving_row_count;
	struct balance *balance;             /* owned */
	struct other_history *other_history; /* owned */
	uint64_t recorded_commit;            /* of the catalogue, by log_record_commit */
};

/* ---- membership.c ---- */

/* Returns the number of the member with this raft id or name, or -1. */
int member_by_id(const struct membership *m, uint64_t id);
int member_by_name(const struct membership *m, const char *name);
uint16_t members_removed(const struct membership *m);       /* as bits */
bool member_is_up(const struct membership *m, uint64_t id); /* true for this node */
/* Returns zeroed memory that begins with a struct member_op. */
void *member_op_new(struct membership *m, size_t bytes);
void member_op_free(struct member_op *p);
bool membership_is_placed_here(const struct membership *m, const struct catalogue_stream *row);
/* Returns false if this node has no replica of the catalogue yet. */
bool membership_catalogue_status(const struct membership *m, struct group_status *out);
/* Makes the leaders of this node compare their groups with the catalogue soon. */
void membership_step_soon(struct membership *m);
bool membership_is_ready(const struct membership *m);
static inline bool membership_is_leaving(const struct membership *m) { return m->departure != DEPARTURE_STAYING; }
void departure_enter(struct membership *m, enum departure to); /* the only function that changes it */

/* ---- birth.c ---- */

enum peer_purpose birth_purpose(const struct membership *m);
bool node_is_listed(const struct membership *m, const char *name); /* in cluster.members, or that is not set */
void birth_init(struct membership *m);
bool birth_is_over(const struct membership *m); /* the store belongs to a cluster, and has the catalogue's group */
void birth_step(struct membership *m);

/* ---- joining.c ---- */

void joining_step(struct membership *m);

/* ---- rows.c ---- */

/* Makes the stations and groups of this node equal to the rows, as far as the catalogue can be trusted. */
void rows_resync(struct membership *m);
void row_sync(struct membership *m, const struct catalogue_stream *row);

/* ---- other_history.c ---- */

must_check enum err other_history_open(struct membership *m); /* blocks; errors of store_file_read */
void other_history_free(struct membership *m);
void other_history_step(struct membership *m);
/* Closes the stations that only the catalogue of another history had. */
void other_history_fence(struct membership *m);
/* Returns true if the catalogue of another history had this id. Its data must not be deleted before it is saved. */
bool group_is_unverified(const struct membership *m, uint64_t group);
/* Returns true if, besides, the catalogue does not have that stream now. Its group must not be opened or made. */
bool group_is_foreign(const struct membership *m, uint64_t group);
bool membership_has_unverified_groups(const struct membership *m);
/* Returns true if the superseded sole voter of the row is unverified. It is then set aside, and deleted. */
bool other_history_takes_superseded(struct membership *m, const struct catalogue_stream *row);

/* ---- place.c ---- */

bool member_disk_hangs(const struct membership *m, uint64_t id);
bool member_is_ready(const struct membership *m, uint64_t id);
/* Returns the members of the row with others in the place of the `leaving` ones; 0 if there are too few. */
uint16_t place_without(struct membership *m, const struct catalogue_stream *row, uint16_t leaving);
/* Returns NULL if other members, up or not, suit the replicas of the `leaving` ones; else the reason. */
const char *place_obstacle(const struct membership *m, const struct catalogue_stream *row, uint16_t leaving);

/* ---- balance/ ---- */

void balance_open(struct membership *m);
void balance_close(struct membership *m);
void balance_free(struct membership *m);
void balance_step(struct membership *m);
void balance_on_members(struct membership *m);
/* Returns the members that should vote in the catalogue, as bits. */
uint16_t members_voting(const struct membership *m);
/* Returns true if there are zones, and no vote is missing: at most, one has to move from a running member to another. */
bool catalogue_votes_only_move(const struct membership *m);
/* On the leader of the catalogue: returns false while a record is being written that may change these voters. */
bool members_voting_is_final(const struct membership *m);
void balance_on_profile(struct membership *m, const struct relay_msg *in);
void balance_on_holds(struct membership *m, const struct relay_msg *in);
void balance_on_load_question(struct membership *m, const struct relay_msg *in);
void balance_on_load_answer(struct membership *m, const struct relay_msg *in);
void balance_on_hand_over(struct membership *m, const struct relay_msg *in);

/* ---- release.c ---- */

/* Returns true if the store may be an older copy, in which the replica is still the sole voter of a group that has other
 * replicas now (S22). `row` is NULL for the catalogue. */
bool replica_may_be_superseded(
	const struct membership *m, const struct catalogue_stream *row, const struct group_status *s);
/* Vacates the replicas that this node should not have. Returns true if any is left. */
bool release_step(struct membership *m);
void release_on_question(struct membership *m, const struct relay_msg *in);
void release_on_answer(struct membership *m, const struct relay_msg *in);

/* ---- remove.c, recover.c ---- */

/* On the leader of the catalogue: places the replicas of removed members elsewhere. Returns true if any is left. */
bool remove_step(struct membership *m);
/* Proposes the row with r->members. Errors that are returned: ERR_BUSY, ERR_CORRUPT. After OK, r completes. */
must_check enum err row_propose_members(
	struct membership *m, const struct catalogue_stream *row, struct catalogue_req *r);
void recover_on_order(struct membership *m, const struct relay_msg *in);
void recover_on_inspect(struct membership *m, const struct relay_msg *in);

/* ---- steer.c ---- */

void steer_init(struct membership *m);
void steer_deinit(struct membership *m);
/* On the leader: returns true if the member is up, undamaged and close behind. */
bool member_is_sound(const struct membership *m, const struct group_status *s, const struct group_member_status *is);
/* Starts the next change in each group that this node leads. Returns true if any is unfinished. */
bool steer_step(struct membership *m);
must_check enum err steer_step_down(struct membership *m, uint64_t group, struct slice preferred, bool is_urgent);
void steer_start_transfers(struct membership *m); /* of leadership, if they are due */

/* ---- space.c ---- */

void space_turn_end(struct membership *m);
/* Returns true if this leader's disk is full, and it has begun to hand the group over. */
bool space_hands_over(struct membership *m, uint64_t group, const struct group_status *s);

#endif
