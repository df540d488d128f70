/* SPDX-License-Identifier: Apache-2.0 */
/* operation_runner — sends the calls of an operation through a local client, and so with the rights of its user.
 * Each step of the operation is a fair step of the account, or has its own turn of the loop.
 * Part of the module stations. */
#ifndef THEBES_OPERATION_RUNNER_H
#define THEBES_OPERATION_RUNNER_H

#include "thebes/fair_steps.h"
#include "thebes/local.h"
#include "thebes/operation.h"
#include "thebes/permits.h"

#define PERMIT_WAIT_NS_MAX SECONDS(30) /* by then, most callers have given up */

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
	struct step_share *share;           /* borrowed; NULL: each step has a turn */
	struct permit_pool *permits;        /* borrowed; the first large call waits for one. May be NULL */
	/* private */
	struct operation *op; /* borrowed; NULL: it is not running */
	struct list calls;
	unsigned call_count;
	struct operation_call *large; /* borrowed: waits for the permit, or is in flight; NULL: none */
	bool is_large_sent;
	bool is_refused; /* it has waited too long for the permit, so all large calls fail */
	struct permit permit;
	struct io_timer patience; /* ends the wait for the permit */
	struct fair_step step;
	struct io_timer timer;
};

/* Borrows `op` until `done` or operation_runner_stop. No callback runs before this returns. */
void operation_runner_start(struct operation_runner *r, struct operation *op);
/* No callback follows. Releases the permit, which a further operation keeps otherwise, so it must follow `done` too. */
void operation_runner_stop(struct operation_runner *r);

#endif
