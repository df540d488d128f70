/* SPDX-License-Identifier: Apache-2.0 */
/* catalogue_internal — the state that catalogue.c applies, and the requests in flight of requests.c. */
#ifndef THEBES_CATALOGUE_INTERNAL_H
#define THEBES_CATALOGUE_INTERNAL_H

#include "object_table.h"
#include "row.h"
#include "schemas.h"
#include "users.h"

#include "thebes/sorted_array.h"

struct row {
	struct catalogue_stream pub;
	char *account, *name, *config; /* owned */
	struct buf key;                /* account, NUL, name */
	enum { ROW_NEW, ROW_CAPTURED, ROW_STORED } where;
};

enum { OBJECT_KINDS_MAX = 64 };

struct catalogue_objects {
	struct object_table *table;                        /* owned */
	const struct object_kind *kinds[OBJECT_KINDS_MAX]; /* borrowed */
	size_t kind_count;
	struct list watches;                   /* of struct object_watch (borrowed) */
	size_t inflight_count, inflight_bytes; /* that the puts in flight add */
};

/* An operator's request to accept a loss (accept_loss.c). */
struct catalogue_loss {
	struct group_accept_loss *request; /* borrowed; NULL: none is in progress */
	struct group_accept_loss own;
	struct catalogue *reloaded; /* owned: gets the stored state and the entries after a failure; else NULL */
	uint64_t index_before;      /* of the state that a failure restores */
};

struct catalogue {
	struct raft_groups *groups;
	struct io *io;
	struct diag *diag;
	const struct catalogue_ops *ops;
	void *arg;
	struct group *group;
	struct map rows;           /* of owned struct row, by key */
	struct sorted_array order; /* the same rows */
	struct list requests;      /* of catalogue_call in flight */
	struct catalogue_members members;
	struct schema_table *schemas; /* owned */
	struct user_table *users;     /* owned */
	struct catalogue_objects objects;
	uint64_t users_revision;
	uint64_t next_group, hash, index;
	ARRAY(uint64_t) deleted_groups; /* groups whose key must be deleted from the state store */
	size_t deleted_captured;
	enum err applied_result;   /* of the last applied record, for its request */
	uint64_t applied_revision; /* likewise, of an object */
	bool leading, serving;
	bool is_replicated;     /* part of a cluster */
	struct io_task closing; /* without a group */
	bool lost_rows;         /* rows were lost: a group without a row may be a stream */
	bool has_left;          /* the state store may still have members */
	struct catalogue_loss loss;
	uint64_t captured_ns;
	struct catalogue_checkpoint checkpoint; /* without its pending entries */
	void (*closed)(void *arg);
	void *closed_arg;
};

struct catalogue_call {
	struct list link;
	struct catalogue *catalogue;
	struct proposal proposal;
	struct catalogue_req *req;
	enum err result;
	struct io_task task;
};

/* Proposes the records in `body`, which batch_begin has begun, and frees it. The result is that of the last record,
 * or `refused` if that is not OK. */
void catalogue_propose_batch(struct catalogue *catalogue, struct buf *body, enum log_admission what,
	struct catalogue_req *req, enum err refused);
/* Appends the configuration with a new revision. */
void catalogue_config_encode(struct buf *json, const struct catalogue *catalogue, const struct stream_config *config,
	const struct catalogue_stream *old);

#endif
