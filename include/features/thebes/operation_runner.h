/* SPDX-License-Identifier: Apache-2.0 */
/* operation_runner — sends the calls of an operation through a local client, and so with the rights of its user.
 * Each step of the operation has its own turn of the loop. Part of the module stations. */
#ifndef THEBES_OPERATION_RUNNER_H
#define THEBES_OPERATION_RUNNER_H

#include "thebes/local.h"
#include "thebes/operation.h"

struct operation_runner;
struct operation_runner_ops {
	unsigned calls_max;       /* in flight at a time */
	size_t subject_bytes_max; /* a longer one fails with ERR_INVALID; 0: no limit */
	/* Returns the answer for the operation. `m` is NULL unless `result` is OK. */
	json_t *(*read_answer)(
		struct operation_runner *r, struct slice subject, enum err result, const struct local_msg *m);
	/* Runs after each step, before its call is sent. False leaves the operation unfinished. May be NULL. */
	bool (*on_step)(struct operation_runner *r);
	/* May free the runner and the operation, from which `result` is borrowed. */
	void (*done)(struct operation_runner *r, json_t *result);
};

/* The caller's memory, zeroed except for the first fields. It can be used again. */
struct operation_runner {
	const struct operation_runner_ops *ops;
	struct io *io;                      /* borrowed */
	struct local_client *client;        /* borrowed */
	uint64_t timeout_ns, repeat_for_ns; /* of each call, as in struct local_call */
	/* private */
	struct operation *op; /* borrowed; NULL: it is not running */
	struct list calls;
	unsigned call_count;
	struct io_timer timer;
};

/* Borrows `op` until `done` or operation_runner_stop. No callback runs before this returns. */
void operation_runner_start(struct operation_runner *r, struct operation *op);
void operation_runner_stop(struct operation_runner *r); /* no callback follows; does nothing unless it is running */

#endif
