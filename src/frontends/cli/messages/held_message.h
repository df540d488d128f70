/* SPDX-License-Identifier: Apache-2.0 */
/* held_message — a message for which `consume --exec` or `work` runs a command. The payload is the command's standard
 * input, and metadata is in its environment, so no shell parses anything that a producer wrote. */
#ifndef THEBES_CLI_HELD_MESSAGE_H
#define THEBES_CLI_HELD_MESSAGE_H

#include "messages/consume.h"

struct held_message {
	struct list link;
	unsigned part;
	struct buf subject, reply, header, payload;
	struct buf result_path;   /* of a running job of `work`; empty: there is no such file */
	struct delivery delivery; /* borrows from `reply` */
	uint64_t progress_due_ns;
	bool is_stale; /* its consumer was replaced: it gets no reply */
};

/* Copies a delivery into a zeroed message, or over an earlier delivery of the same message. */
void held_set(struct held_message *m, const struct consume_run *t, unsigned part, const struct wire_op *op);
void held_deinit(struct held_message *m); /* also unlinks it */
json_t *held_config(const struct consume_run *t, const struct held_message *m);
/* Appends "message 17 of station orders", with the partition if there are several. */
void held_print(struct buf *to, const struct consume_run *t, const struct held_message *m);
void held_schedule_progress(const struct consume_run *t, struct held_message *m);
/* Returns the delay for the nak of a failure, which may be NAK_NO_DELAY, and appends what happens next. */
uint64_t held_plan_retry(const struct consume_run *t, const struct held_message *m, bool at_once, struct buf *text);

/* Starts `argv`, which is searched in PATH, with `error_fd` as its standard error. A detached command leads a
 * session and a process group of its own, and is killed if this process dies. Returns 0 or an errno. */
must_check int held_start_command(const struct consume_run *t, const struct held_message *m, const char *const *argv,
	int error_fd, bool is_detached, pid_t *child);
/* Returns true for the exit codes with which a shell reports a command that it cannot find or execute. */
bool command_was_not_run(int status);
/* Copies what is readable to standard error, and keeps its end in `tail`. Returns false at the end of the pipe. */
bool command_forward_errors(int fd, struct buf *tail);
/* Appends "exit code 3: " and the end of `tail`, or with a `cause` that in place of the status. */
void command_print_error(struct buf *to, int status, const char *cause /* may be NULL */, struct slice tail);

#endif
