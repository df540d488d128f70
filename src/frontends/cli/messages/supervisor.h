/* SPDX-License-Identifier: Apache-2.0 */
/* supervisor — starts, stops and reaps the commands of held messages, and forwards their standard error. A policy
 * gives their exit codes a meaning, and answers the server: consume_exec.c has one, and work.c the other. */
#ifndef THEBES_CLI_SUPERVISOR_H
#define THEBES_CLI_SUPERVISOR_H

#include "messages/held_message.h"

enum { COMMANDS_MAX = 1000 };               /* that run at a time */
#define SUPERVISOR_KILL_AFTER_NS SECONDS(2) /* from SIGTERM to SIGKILL */

enum command_outcome {
	COMMAND_SUCCEEDED,
	COMMAND_FAILED,
	COMMAND_FAILED_PERMANENTLY,
	COMMAND_SNOOZED,
	COMMAND_UNUSABLE, /* the exit code 126 or 127 of a shell, and no command has succeeded yet */
	COMMAND_STOPPED,  /* its exit code does not show whether it has done its job */
};

struct supervisor_policy {
	int permanent_code, snooze_code; /* exit codes; 0: there is none */
	/* Frees the message, or moves it to HELD_ANSWERING. */
	void (*on_exit)(struct consume_run *t, struct held_message *m, enum command_outcome outcome);
	/* If set, commands are detached: each leads a session and a process group, and is killed if this process dies.
	 * Otherwise Ctrl-C reaches them too, and stop_signal reports it. */
	void (*on_stop_signal)(struct consume_run *t);
};

static inline uint64_t time_after(uint64_t span_ns) { return clock_ns() + u64_min(span_ns, INT64_MAX); }

void supervisor_open(struct consume_run *t, const struct supervisor_policy *policy); /* a failure fails the run */
void supervisor_close(struct consume_run *t);                                        /* no message may be held */
/* Starts `argv`, which is searched in PATH, for a waiting message. Returns 0 or an errno. */
must_check int supervisor_start(struct consume_run *t, struct held_message *m, const char *const *argv);
void supervisor_stop(struct held_message *m, enum held_stop why); /* a detached command that is running */
void supervisor_advance(struct consume_run *t); /* handles signals, output, timeouts and the ends of commands */
/* Waits until supervisor_advance has work. If `is_online`, also until the server sends data, or a heartbeat or an
 * answer is due. */
void supervisor_wait(struct consume_run *t, bool is_online, uint64_t ms_max);
/* Appends "exit code 3: " and the end of `tail`, or with a `cause` that in place of the status. */
void command_print_error(struct buf *to, int status, const char *cause /* may be NULL */, struct slice tail);

#endif
