/* SPDX-License-Identifier: Apache-2.0 */
/* held_message — a message for which `consume --exec` or `work` runs a command. The payload is the command's standard
 * input, and metadata is in its environment, so no shell parses anything that a producer wrote. */
#ifndef THEBES_CLI_HELD_MESSAGE_H
#define THEBES_CLI_HELD_MESSAGE_H

#include "messages/consume.h"

/*   waiting ──> running ──the command exits──────────────> answering (only `work`) ──> freed
 *                  └──timeout, lost lease, shutdown──> stopping ──┘ */
enum held_phase { HELD_WAITING, HELD_RUNNING, HELD_STOPPING, HELD_ANSWERING };
enum held_stop { STOP_SHUTDOWN, STOP_TIMEOUT, STOP_LEASE_LOST };

struct held_message {
	struct list link; /* in supervisor.held */
	enum held_phase phase;
	unsigned part;
	struct buf subject, reply, header, payload;
	struct delivery delivery; /* borrows from `reply` */
	uint64_t progress_due_ns;
	uint64_t deadline_ns; /* running: the timeout; stopping: SIGKILL; answering: the next send */
	bool is_stale;        /* its consumer was replaced, or its lease is lost: it gets no reply */

	/* its command */
	pid_t pid;           /* of a detached command also that of its process group */
	uint64_t timeout_ns; /* 0: none */
	enum held_stop stop; /* why it is stopping */
	bool has_exited;
	int status, error_fd;
	struct buf errors; /* the end of its standard error */

	/* only for `work` */
	struct buf result_path, progress_path; /* empty: there is no such file */
	struct buf answer, answer_header;
	uint64_t number;      /* in the reply subjects of its heartbeats, or of its answer */
	uint64_t start_by_ns; /* waiting: a later start needs a lease check; 0: it awaits that */
	unsigned send_count;
};

static inline struct held_message *held_of(struct list *node) { return CONTAINER_OF(node, struct held_message, link); }

struct held_message *held_new(struct consume_run *t); /* appends a waiting one, which needs held_set */
/* Copies a delivery into a new message, or over an earlier delivery of the same message. */
void held_set(struct held_message *m, const struct consume_run *t, unsigned part, const struct wire_op *op);
void held_free(struct held_message *m); /* also unlinks it; no command may run for it */
uint64_t held_count(const struct consume_run *t, enum held_phase first, enum held_phase last);
json_t *held_config(const struct consume_run *t, const struct held_message *m);
/* Appends "message 17 of station orders", with the partition if there are several. */
void held_print(struct buf *to, const struct consume_run *t, const struct held_message *m);
void held_schedule_progress(const struct consume_run *t, struct held_message *m);
/* Returns the delay for the nak of a failure, which may be NAK_NO_DELAY, and appends what happens next. */
uint64_t held_plan_retry(const struct consume_run *t, const struct held_message *m, struct buf *text);
/* Returns the environment of its command, which borrows from `variables`. The caller frees the array. */
char **held_environment_new(const struct consume_run *t, const struct held_message *m, struct buf *variables);

#endif
