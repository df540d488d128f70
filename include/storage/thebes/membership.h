/* SPDX-License-Identifier: Apache-2.0 */
/* membership — which nodes form the cluster, and which of them have a replica of each stream. The catalogue records
 * both; this module makes the stations and the raft groups of its node follow the catalogue.
 *
 *   no cluster ──found or join (S23)──> member ──> the catalogue's leader records name and raft id (S21)
 *   a row ──> a station on every node, a replica on those that the row names
 *   the leader of each group ──> adds missing members, promotes them when they have caught up, removes the others
 *   a replica that its group has removed ──> vacant: its data is deleted (S21a)
 *
 * Loop thread only; membership_open blocks. */
#ifndef THEBES_MEMBERSHIP_H
#define THEBES_MEMBERSHIP_H

#include "thebes/catalogue.h"
#include "thebes/conf.h"
#include "thebes/relay.h"
#include "thebes/station.h"

/* All borrowed. */
struct membership_parts {
	const struct conf *conf;
	struct relay *relay;
	struct catalogue *catalogue;
	struct stations *stations;
};

struct membership;

/* Opens a station for each row of the catalogue. ERR_INVALID with a sentence in `why`: the store is that of a member
 * with another name; *out is set then, too. */
must_check enum err membership_open(
	const struct membership_parts *parts, struct membership **out, char *why, size_t why_bytes);
/* Starts nothing more. Call membership_free when the groups and the log are closed. */
void membership_close(struct membership *m);
void membership_free(struct membership *m); /* NULL is allowed */
/* Call it at the end of every turn, before stations_turn_end. */
void membership_turn_end(struct membership *m);

/* Events of the catalogue: see struct catalogue_ops. */
void membership_on_row(struct membership *m, const struct catalogue_stream *row); /* added, changed or reset */
void membership_on_row_removed(struct membership *m, const struct catalogue_stream *row);
void membership_on_catalogue(struct membership *m); /* members changed, or everything was replaced */

/* Returns true if the catalogue of this node has everything that was committed before the node started. */
bool membership_is_current(const struct membership *m);
bool membership_is_removed(const struct membership *m); /* an operator has removed this node */

/* A stream that is created or updated. All is borrowed for the call. */
struct place_request {
	struct slice account;
	const struct stream_config *config;
	uint16_t placed; /* members that have a replica already, and keep it */
	/* By member: the max_bytes of other streams with the same storage that are on their way into the catalogue. */
	uint64_t coming_bytes[CATALOGUE_MEMBERS_MAX];
};
/* Chooses the members for the replicas, as bits (docs/operate/placement.md). Returns 0 with *e set if too few suit the stream or
 * have the space that it reserves, or if no majority of the replicas would be up. */
uint16_t membership_place(struct membership *m, const struct place_request *q, struct js_error *e);

/* Chooses the members that keep their replica when a stream gets fewer: its leader, then those that are ready. Returns 0
 * if the stream has no leader in reach, because it is not known then which replicas have its messages. */
uint16_t membership_keep(const struct membership *m, const struct catalogue_stream *row, unsigned replicas);
/* Moves the replica of the named member to another one. Errors that are returned: ERR_NOT_FOUND (it has no replica),
 * ERR_NOT_LEADER (the stream has no leader in reach), ERR_LIMIT (no other member can take it), ERR_BUSY. After OK, r completes. */
must_check enum err membership_move_replica(
	struct membership *m, const struct catalogue_stream *row, const char *name, struct catalogue_req *r);

/* Moves the leadership of a group that this node leads to another voter: the `preferred` one if it is
 * ready (empty: any), as soon as it has caught up. ERR_NOT_FOUND: no other voter is ready. ERR_NOT_LEADER, ERR_BUSY. */
must_check enum err membership_step_down(struct membership *m, uint64_t group, struct slice preferred);
/* Does so for all groups, now and later, because the node is about to stop. */
void membership_leave(struct membership *m);
/* Returns true when no leadership is left that another node could take, or two seconds after membership_leave. */
bool membership_has_left(const struct membership *m);

/* Returns the number of files in which this node has set aside data of another history (S31). */
unsigned membership_set_aside_count(const struct membership *m);

/* Return the reason why the node, or its replica of a stream, is not ready; NULL if it is. Borrowed until the next
 * call. */
const char *membership_problem(struct membership *m);
const char *membership_stream_problem(struct membership *m, const struct catalogue_stream *row);
/* Returns true if this node's replica of the stream is behind, and will catch up without an operator or another node's
 * return. membership_stream_problem describes it then. */
bool membership_stream_is_catching_up(const struct membership *m, const struct catalogue_stream *row);
/* Returns true if a leader has seen this node lag ever since its start. */
bool membership_still_lags(const struct membership *m);
/* Appends `,"cluster":{…}` with the members as this node sees them. */
void membership_print(struct buf *b, struct membership *m);

#endif
