/* SPDX-License-Identifier: Apache-2.0 */
/* balance_internal — the state of placement and balancing (thebes/balance.h), and what its files share.
 *
 *   profiles.c  tags and space of each node, and who is absent     records.c  the same in the catalogue, and drains
 *   holds.c     streams that a user has moved                      rounds.c   collects loads, plans, and acts
 *   drain.c     the operator's request                             status.c   log lines, the report, metrics
 *   auto_replicas.c  raises the replicas of streams that have `auto`       voters.c   the voters of the catalogue */
#ifndef THEBES_MEMBERSHIP_BALANCE_INTERNAL_H
#define THEBES_MEMBERSHIP_BALANCE_INTERNAL_H

#include "../membership_internal.h"
#include "load.h"
#include "thebes/balance.h"
#include "thebes/objects.h"

enum { RECENT_ACTIONS_MAX = 64, LISTED_STREAMS_MAX = 256 };

/* What this node knows about a member, by its number. */
struct balance_member {
	uint64_t id;        /* raft id of the store that the next fields are about */
	struct buf profile; /* encoded; empty: none has arrived */
	bool is_profile_sent, are_holds_sent;
	uint64_t down_ns;       /* how long it has been down while the catalogue had a leader */
	struct buf stored_tags; /* of its record */
};

/* A stream in the report. */
struct balance_note {
	char *account, *stream; /* owned; NULL: unused */
	int64_t wall_ns;
	struct plan_action action;   /* of a move in progress only `from` and `to`, which may be PLAN_NO_NODE */
	enum plan_obstacle obstacle; /* of a replica without a place */
	uint64_t stored_bytes;
};
struct balance_notes {
	ARRAY(struct balance_note);
};

struct balance {
	struct balance_member members[PLAN_NODES_MAX];
	uint64_t run, stepped_ns;
	struct buf profile; /* of this node, as last announced */
	uint64_t profile_at_ns, repeat_at_ns;
	uint16_t ready;         /* members, at the last step */
	uint64_t calm_since_ns; /* the last change of `ready`, or of tags */

	struct object_watch watch;
	bool are_records_stale, is_writing_record, has_logged_record_error;
	uint16_t drained, absent;     /* members, by their records */
	struct buf stored_unique_tag; /* of the first record that has one */
	struct object_req record_req;
	uint64_t record_at_ns;

	struct map holds; /* group id -> struct hold (owned) */

	struct balance_round {
		uint64_t number; /* 0: none is open */
		uint64_t at_ns;  /* when the next one begins, or the open one ends */
		uint16_t awaited;
		ARRAY(struct group_load_report) loads;
		uint64_t leaders_at_ns; /* no leader moves before */
		bool is_evening_leaders, is_evening_replicas, is_wanted;
		bool has_planned; /* since this node leads the catalogue */
	} round;

	/* Results of the last round, on the leader of the catalogue. */
	struct balance_notes moving, unplaced;
	struct balance_totals totals;
	struct balance_note recent[RECENT_ACTIONS_MAX];
	uint64_t recent_count; /* ever */
};

/* ---- place.c ---- */

/* Describes the members with the replicas and reservations of all rows, but no leaders. Borrows tags until the turn ends. */
void place_model(const struct membership *m, struct plan_cluster *out);
void place_count_leaders(const struct membership *m, struct plan_cluster *c); /* visits all rows */
struct plan_need place_need(const struct plan_cluster *c, struct slice account, const struct stream_config *config);
/* Returns the configuration in the row, or NULL if this node has no station for it. */
const struct stream_config *row_config(const struct membership *m, const struct catalogue_stream *row);

/* ---- profiles.c ---- */

void profiles_step(struct membership *m);
/* Returns false if the member has announced nothing to this process. */
bool member_profile(const struct membership *m, unsigned number, struct node_profile *out);
enum plan_state member_state(const struct membership *m, unsigned number);
/* Returns false if the member is not up, or the message is lost. */
bool balance_send(struct membership *m, unsigned number, struct relay_msg message);

/* ---- records.c ---- */

void records_open(struct membership *m);
void records_read(struct membership *m); /* if they have changed */
void records_step(struct membership *m); /* on the leader of the catalogue */
/* Writes the member's record as it should be, with this drain. Returns false if nothing has to change; else r completes. */
bool record_write(struct membership *m, unsigned number, bool is_drained, struct object_req *r);

/* ---- holds.c ---- */

void holds_init(struct membership *m);
void holds_deinit(struct membership *m);
bool holds_have(const struct membership *m, uint64_t group);
bool holds_send(struct membership *m, unsigned number); /* false: lost */

/* ---- auto_replicas.c ---- */

/* Gives more replicas to streams that can have them now, with the moves that the plan has left. Returns the number of
 * these streams. */
unsigned auto_replicas_raise(struct membership *m, struct plan_cluster *c, const struct plan_stream *streams,
	size_t count, const struct plan_options *o, struct plan *plan);

/* ---- rounds.c ---- */

void round_soon(struct membership *m);

/* ---- status.c ---- */

void balance_note_clear(struct balance_note *note);
struct balance_note balance_note_of(
	const struct membership *m, const struct catalogue_stream *row, struct plan_action a);
/* Logs and counts an action, and takes the note. */
void status_add_action(struct membership *m, struct balance_note note);
/* Replaces the results of the last round. Logs the replicas that have no place. */
void status_set_round(struct membership *m, const struct plan_stream *streams, size_t count);
void status_deinit(struct membership *m);

#endif
