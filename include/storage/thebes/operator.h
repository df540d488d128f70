/* SPDX-License-Identifier: Apache-2.0 */
/* operator — the changes of a cluster that only an operator may decide. Part of the module membership.
 *
 *   init      founds a cluster although founders are missing (S23)
 *   remove    takes a member out of the cluster; its replicas move to the others
 *   recover   continues groups that have lost their majority, from the best replica that is left (S24); or one
 *             damaged stream, for its account
 *   leave     turns the store of a member into that of a single node; no server runs
 *
 * Loop thread only. */
#ifndef THEBES_OPERATOR_H
#define THEBES_OPERATOR_H

#include "thebes/membership.h"
#include "thebes/raft.h"

/* Returns false, with the reason, if this node cannot found a cluster with the nodes that are connected. Else the
 * founding has begun. */
must_check bool operator_init(struct membership *m, struct buf *why);

/* `done` is called once, possibly before the request has returned. With OK, `text` has JSON fields, each behind a comma.
 * With ERR_INVALID it is a sentence with the reason. ERR_NOT_FOUND: no such member. After other errors the request can be
 * repeated. The text is borrowed for the call. */
struct operator_req {
	void (*done)(struct operator_req *r, enum err e, struct buf *text);
	int64_t skip_count; /* private, of operator_recover */
};
/* On the leader of the catalogue. Repeat it until the field `remaining`, the groups that still have the member, is 0. */
enum removal_kind {
	REMOVE_REPLACED, /* only if the other nodes can take its place */
	REMOVE_LOST,     /* if it is down, its groups may also keep it until a new node joins */
};
void operator_remove(struct membership *m, const char *name, enum removal_kind kind, struct operator_req *r);
/* On any node. The field `groups` lists those that cannot elect a leader. With `accepts_loss` their recovery begins,
 * and the recovered streams skip `skip_count` sequences (thebes/stream/skips.h). */
void operator_recover(struct membership *m, bool accepts_loss, int64_t skip_count, struct operator_req *r);

/* ---- one stream with several replicas, for its account ---- */

enum stream_verdict {
	STREAM_VERDICT_IN_SERVICE,  /* it has a leader. The text is empty, or describes a damaged replica */
	STREAM_VERDICT_WORKING,     /* a repair, an inspection or a recovery runs: repeat the survey */
	STREAM_VERDICT_PENDING,     /* repeat the survey for a limited time. The text is the reason to give up */
	STREAM_VERDICT_ELSEWHERE,   /* only `node` can recover it */
	STREAM_VERDICT_RECOVERABLE, /* this node can, and gives up nothing committed but `loss` */
};
struct stream_recovery {
	struct operator_req req;
	uint64_t group;
	/* results */
	enum stream_verdict verdict;
	uint64_t node; /* a raft id */
	uint64_t term; /* the highest of all replicas */
	struct group_loss loss;
};
/* Asks all nodes about the stream, and changes nothing. With OK it has set the results, and the text is a sentence. */
void operator_survey_stream(struct membership *m, struct stream_recovery *r);
/* Call it in the completion of a survey with STREAM_VERDICT_RECOVERABLE. After OK, r->req completes later, with `loss`
 * set again. Errors as of group_recover_alone, and ERR_NOT_LEADER if the stream has a leader by now. */
must_check enum err operator_recover_stream(struct membership *m, struct stream_recovery *r);

/* ---- offline ---- */

struct leave_options {
	const char *dir; /* of the store */
	const struct state_ops *state;
	bool accepts_loss; /* false: only reports */
	/* Called for each stream. is_kept: this store has a replica, which ends with last_seq. */
	void (*stream)(void *arg, const struct catalogue_stream *row, bool is_kept, uint64_t last_seq);
	/* Called once, from a timer; the loop has nothing left to do then. `why` is empty after a success. */
	void (*done)(void *arg, const char *why);
	void *arg;
	const char *key; /* NULL: the store is not encrypted */
	/* NULL: the journal is in the store. It is never looked up, because a copy of a store names the original's. */
	const char *journal_dir;
};
/* Opens the store, blocking, and continues when the loop runs. The options are borrowed until `done`. */
void operator_leave(struct io *io, struct diag *diag, const struct leave_options *options);
/* Returns true if operator_leave has begun to change the store, and did not finish. */
bool operator_leave_is_unfinished(const struct log *log);

#endif
