/* SPDX-License-Identifier: Apache-2.0 */
/* operation — a request in progress that takes several calls of the JetStream API (docs/internals/station-requests.md):
 * a request about a station, `apply`, or a query. A row of operations.def only declares a request.
 *
 * An operation does no I/O. A runner sends its calls with the rights of the request's sender, so a request can do
 * exactly what its sender can do by hand.
 *
 *   operation_next ─call─> the runner sends it ─> operation_answer ─> operation_result
 *          ^─────────────────────────────────────────────┘ */
#ifndef THEBES_OPERATION_H
#define THEBES_OPERATION_H

#include "thebes/js_reply.h"

struct operation_call {
	struct buf subject; /* after `$JS.API.` */
	json_t *body;       /* owned by the call; NULL: empty */
	uint64_t delay_ns;  /* the runner should wait so long before it sends the call */
	uint64_t wait_ns;   /* the time that the server may need beyond that of an ordinary request */
	bool is_large;      /* its answer, and what the operation keeps from then on, may take megabytes */
};

struct operation {
	const struct operation_ops *ops;
};
struct operation_ops {
	struct operation_call *(*next)(struct operation *op);
	void (*answer)(struct operation *op, struct operation_call *call, json_t *answer, uint64_t now_ns);
	json_t *(*result)(struct operation *op);
	void (*free)(struct operation *op);
};

/* Does a small part of the work, and returns a call to send, borrowed until its answer. Returns NULL if the operation
 * has ended, waits for answers, or has more work to do first. Only an operation about a station may be asked for a
 * further call while one is in flight. */
static inline struct operation_call *operation_next(struct operation *op) { return op->ops->next(op); }

/* Takes over `answer`. A call that was denied or not answered gets a station_error_new. `now_ns` is monotonic. */
static inline void operation_answer(struct operation *op, struct operation_call *call, json_t *answer, uint64_t now_ns)
{
	op->ops->answer(op, call, answer, now_ns);
}

/* Returns the result, borrowed from the operation; NULL until that has ended. */
static inline json_t *operation_result(struct operation *op) { return op->ops->result(op); }

/* Also frees the calls in flight. Accepts NULL. */
static inline void operation_free(struct operation *op)
{
	if (op) op->ops->free(op);
}

#endif
