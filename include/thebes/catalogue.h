/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue — the streams of each account, with configuration and raft group. It is a state machine over a group of its
 * own (id CATALOGUE_GROUP), with one voter on a single node. A stream exists when its row is committed.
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

enum { CATALOGUE_GROUP = 1 };

struct catalogue;

/* A row of the catalogue; borrowed until the row changes or is removed. */
struct catalogue_stream {
	uint64_t group;
	int64_t created_ns;
	struct slice account, name;
	struct slice config; /* JSON, as stream_config_print writes it */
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
};
/* Opens the catalogue: restores its group, or makes it in a new store, with `self` as the only voter. Blocking: call
 * it before the loop runs. catalogue_each then lists the rows; `ops` are called for later changes. */
must_check enum err catalogue_open(struct raft_groups *groups, struct io *io, struct diag *diag, uint64_t self,
	const struct catalogue_ops *ops, void *arg, struct catalogue **out);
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
uint64_t catalogue_hash(const struct catalogue *catalogue);
uint64_t catalogue_next_group(const struct catalogue *catalogue); /* lower ids were assigned */

/* The caller's memory until `done`, which is never called from inside the request. result: OK (committed and
 * applied), ERR_EXISTS, ERR_NOT_FOUND (both decided when the entry is applied), ERR_NOT_LEADER, ERR_DOUBT
 * (catalogue_doubt has the reason), ERR_FULL, ERR_NO_SPACE, ERR_UNKNOWN_OUTCOME. */
struct catalogue_req {
	struct list link;
	void (*done)(struct catalogue_req *r);
	enum err result;
	uint64_t group;
};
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
