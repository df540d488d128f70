/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue — the streams of each account, with configuration and raft group. It is a state machine over a group of its
 * own (id CATALOGUE_GROUP), with one voter on a single node. A stream exists when its row is committed. In a cluster the
 * catalogue also lists the members, and each row names those that have a replica.
 *
 *   catalogue_stream_create ──> group_propose ──committed──> row ──> ops.added (makes the stream's group) ──> req.done
 *
 * The catalogue assigns group ids. They rise and are never reused (S18). Loop thread only; catalogue_open blocks. */
#ifndef THEBES_CATALOGUE_H
#define THEBES_CATALOGUE_H

#include "thebes/base.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/raft.h"
#include "thebes/stream.h"

/* A cluster has up to 15 nodes, and a 16th while it replaces one of them. */
enum { CATALOGUE_GROUP = 1, CATALOGUE_MEMBERS_MAX = GROUP_MEMBERS_MAX, CATALOGUE_REPLICAS_MAX = 5 };
enum { CATALOGUE_NAME_BYTES_MAX = 256 };

struct catalogue;

/* The nodes of a cluster, in the order in which they joined. A member keeps its number and name; it gets a new raft id
 * when its disk is replaced (S21). A removed member stays in the list until another node takes its number. */
struct catalogue_members {
	unsigned count; /* 0 on a single node */
	struct catalogue_member {
		uint64_t id;
		char name[CATALOGUE_NAME_BYTES_MAX + 1];
		bool is_removed;
	} at[CATALOGUE_MEMBERS_MAX];
};

struct catalogue_placement {
	uint16_t members;     /* a bit for the number of each member with a replica; 0: made by a single node */
	unsigned first_count; /* raft ids of the first voters of the group; they never change */
	uint64_t first[CATALOGUE_REPLICAS_MAX];
};

/* The streams of a single node stay on it when it founds a cluster: it is member 0. */
static inline uint16_t catalogue_placed_on(const struct catalogue_placement *p) { return p->members ? p->members : 1; }

/* A row of the catalogue; borrowed until the row changes or is removed. */
struct catalogue_stream {
	uint64_t group;
	int64_t created_ns;
	struct slice account, name;
	struct slice config; /* JSON, as stream_config_encode writes it */
	struct catalogue_placement placement;
};

struct catalogue_ops {
	/* Called while a change is applied on this node, after catalogue_open. `removed` gets the row before it is
	 * removed. */
	void (*added)(void *arg, const struct catalogue_stream *row);
	void (*changed)(void *arg, const struct catalogue_stream *row);
	void (*removed)(void *arg, const struct catalogue_stream *row);
	/* The stream was reset: it has the new, empty group of the row. old_group is deleted. */
	void (*reset)(void *arg, const struct catalogue_stream *row, uint64_t old_group);
	void (*lead)(void *arg, bool leading);
	void (*members)(void *arg);  /* the members have changed */
	void (*schemas)(void *arg);  /* a schema has changed (catalogue_schemas.h) */
	void (*users)(void *arg);    /* a user has changed (catalogue_users.h) */
	void (*replaced)(void *arg); /* a snapshot from a peer has replaced all rows and members */
};
/* Opens the catalogue: restores its group, or makes it in a new store, with `self` as the only voter. Blocking: call
 * it before the loop runs. catalogue_each then lists the rows; `ops` are called for later changes. In a cluster `self` is 0, and a new
 * store has no group until catalogue_make. */
must_check enum err catalogue_open(struct raft_groups *groups, struct io *io, struct diag *diag, uint64_t self,
	const struct catalogue_ops *ops, void *arg, struct catalogue **out);
/* Makes the group: with `founder` as its only voter, or (0) empty, for the leader to add it. Errors of group_make. */
must_check enum err catalogue_make(struct catalogue *catalogue, uint64_t founder);
void catalogue_close(struct catalogue *catalogue, void (*closed)(void *arg), void *arg); /* call catalogue_free then */
void catalogue_free(struct catalogue *catalogue);

bool catalogue_is_leader(const struct catalogue *catalogue);
/* Returns the reason, one sentence, if the catalogue is read-only because no other replica has the damaged data
 * (S7), else NULL. */
const char *catalogue_doubt(const struct catalogue *catalogue);
/* Returns true if the catalogue is read-only and nothing is lost: it stopped at an entry that cannot be applied here
 * (S11). */
bool catalogue_is_stopped(const struct catalogue *catalogue);
/* Returns true if rows were ever given up after damage (catalogue_accept_loss): a group without a row may then be a
 * stream. */
bool catalogue_lost_rows(const struct catalogue *catalogue);
/* An operator accepts the loss (group_accept_loss). Streams whose rows are found again are served after the next
 * start. */
must_check enum err catalogue_accept_loss(struct catalogue *catalogue, struct group_accept_loss *a);
/* Called for each row in order of (account, name); return false to stop. It must not change the catalogue. */
typedef bool catalogue_each_fn(void *arg, const struct catalogue_stream *row);
void catalogue_each(const struct catalogue *catalogue, catalogue_each_fn *each, void *arg);
/* NULL: none */
const struct catalogue_stream *catalogue_find(
	const struct catalogue *catalogue, struct slice account, struct slice name);
const struct catalogue_members *catalogue_members(const struct catalogue *catalogue);
uint64_t catalogue_index(const struct catalogue *catalogue); /* every change up to this entry is applied */
struct catalogue_checkpoint {
	uint64_t pending_count, pending_bytes; /* the entries that are only in the journal */
	int64_t wall_ns;                       /* of the last checkpoint since the start; 0: none */
	uint64_t duration_ns;
};
struct catalogue_checkpoint catalogue_checkpoint(const struct catalogue *catalogue);
uint64_t catalogue_hash(const struct catalogue *catalogue);
uint64_t catalogue_next_group(const struct catalogue *catalogue); /* lower ids were assigned */

/* The caller's memory until `done`, which is never called from inside the request. result: OK (committed and
 * applied), ERR_EXISTS, ERR_NOT_FOUND (both decided when the entry is applied), ERR_NOT_LEADER, ERR_DOUBT
 * (catalogue_doubt has the reason), ERR_BUSY (in a cluster, an update while the row is being changed), ERR_FULL, ERR_NO_SPACE, ERR_UNKNOWN_OUTCOME. */
struct catalogue_req {
	struct list link;
	void (*done)(struct catalogue_req *r);
	enum err result;
	uint64_t group;
	uint64_t revision; /* of the object after a request about one (objects.h) */
	uint16_t members;  /* in, to create or update a stream of a cluster: as in catalogue_placement */
};
/* Returns true if, in a cluster, a request about this group is in flight; for 0, one about members or several rows. An
 * update replaces the whole row, so it must be made from the result of the one before. */
bool catalogue_row_is_changing(const struct catalogue *catalogue, uint64_t group);
/* Sets the member with this number, which is at most the number of members. */
void catalogue_member_set(
	struct catalogue *catalogue, unsigned number, const struct catalogue_member *member, struct catalogue_req *r);
/* Forgets all members, and places every stream on the store with this raft id, which becomes a single node. */
void catalogue_leave(struct catalogue *catalogue, uint64_t self, struct catalogue_req *r);
void catalogue_stream_create(
	struct catalogue *catalogue, struct slice account, const struct stream_config *config, struct catalogue_req *r);
void catalogue_stream_update(
	struct catalogue *catalogue, struct slice account, const struct stream_config *config, struct catalogue_req *r);
/* Gives the stream a new group and a new time of creation. It keeps its configuration and loses everything else. For
 * streams in memory after a start (S24). */
void catalogue_stream_reset(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r);
void catalogue_stream_delete(
	struct catalogue *catalogue, struct slice account, struct slice name, struct catalogue_req *r);

/* ---- offline (log_visitor) ---- */

/* Names the streams of groups, from the catalogue of a store that no server has open. */
struct catalogue_names {
	struct map by_group; /* private */
};
void catalogue_names_init(struct catalogue_names *names);
void catalogue_names_deinit(struct catalogue_names *names);
/* Callbacks for log_visitor of CATALOGUE_GROUP; arg is the struct. */
bool catalogue_names_value(void *arg, struct slice key, struct slice value);
void catalogue_names_command(void *arg, struct slice body);
/* Returns the stream's name, and its account; borrowed from `names`. NULL: the group is no stream, or its row is
 * lost. */
const char *catalogue_names_find(const struct catalogue_names *names, uint64_t group, const char **account);

#endif
