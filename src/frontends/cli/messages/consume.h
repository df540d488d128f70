/* SPDX-License-Identifier: Apache-2.0 */
/* consume — the state of `thebes consume`, shared by its parts: consume.c pulls messages, consume_print.c prints
 * them, consume_join.c joins the group and reconnects, and supervisor.c runs the commands of --exec (consume_exec.c) and of `thebes work`
 * (work.c). */
#ifndef THEBES_CLI_CONSUME_H
#define THEBES_CLI_CONSUME_H

#include <sys/types.h>

#include "groups/consumer_group.h"

enum { CONSUME_POLL_MS = 200 }; /* the longest wait before signals and deadlines are checked */

struct delivery;

struct partition {
	uint64_t sid;
	uint64_t pull, left; /* number of the open pull request (0: none), and messages that it may still deliver */
	uint64_t opened_ns, first_ns; /* when it was opened, and when its first message came (0: not yet) */
	uint64_t batch, batch_max;
	uint64_t resume_seq; /* without a group: every message before this one is finished */
	int64_t resume_ns;   /* when the last of these was stored; 0: there is none */
	bool has_gap;        /* the command failed for resume_seq, so later messages do not advance it */
	bool is_waiting;     /* the open pull request waits for new messages */
	bool awaits_rate;    /* it has messages, which the rate of the group does not allow yet */
	bool is_dry;         /* no messages at the moment */
	uint64_t full_ns;    /* since when its consumer is at max_ack_pending, in a serial run; 0: it is not */
	/* A partition without a leader gets no pull requests, and has no consumer if it was so from the start. */
	enum { PARTITION_UP, PARTITION_DOWN, PARTITION_BACK /* it has answered, and must be joined */ } leader;
	uint64_t asked_ns; /* when it was last asked for a leader */
};

/* Why the consumers must be looked up again, in ascending order of what is needed. */
enum rejoin {
	REJOIN_NO,
	REJOIN_TO_CHECK,   /* an acknowledgement is not confirmed, as after a reset; or a partition is back */
	REJOIN_IF_CHANGED, /* a request was refused: an error, unless a reset or an election explains it */
	REJOIN_CONNECT,    /* the connection is lost */
};

struct supervisor {
	const struct supervisor_policy *policy; /* NULL: the run has no commands */
	struct list held;                       /* struct held_message (owned), in the order of arrival */
	int signal_fd;
	/* The standard error of all commands that are not detached, so that the processes which they leave behind can still
	 * write. -1: each command has its own pipe. */
	int error_fds[2];
	bool has_succeeded;
};

struct exec_state {
	json_t *failed; /* owned: its keys name the messages whose last command failed; NULL in an endless run */
	bool is_running, is_stop_announced;
};

/* The last acknowledgement for a partition, until it is known whether another one follows at once. */
struct held_ack {
	struct buf reply;
	uint64_t count; /* of those that its confirmation covers; 0: none is held */
};

struct printer {
	struct buf text, replies, messages; /* of the messages that are not written yet */
	ARRAY(struct held_ack) acks;        /* by partition */
	bool has_ended;                     /* by a signal or an error */
};

/* The options of `thebes consume`, or what `thebes work` takes in their place. The texts are borrowed. */
struct consume_options {
	const char *group, *exec, *where;
	uint64_t count;
	bool is_group_given, follow, no_reconnect, no_ack;
};

struct consume_run {
	struct nats_conn *conn;  /* borrowed */
	const struct options *o; /* borrowed */
	struct consume_options own;
	struct consumer_group group;
	struct position position;
	int64_t began_ns;        /* by the clock of a leader */
	struct partition *parts; /* owned, one for each of group.parts */
	/* Where pull requests go: `parts`, or `whole`, for which the server chooses among the partitions. */
	struct partition *sources; /* borrowed */
	struct partition whole;
	unsigned count, source_count, next_part;
	unsigned delivering_count; /* the number of a partition that has delivered, and is not among `parts` */
	struct buf line;
	struct printer printer;
	uint64_t pulls, taken_count, waiting; /* taken: printed, or given to the command; waiting: all `left` */
	uint64_t ack_sid, acks_sent, acks_confirmed, ack_progress_ns;
	uint64_t reset_noticed_ns, refusal_noticed_ns;
	uint64_t ping_ns; /* when the unanswered PING for overdue pull requests was sent; 0: there is none */
	enum rejoin rejoin;
	char rejoin_reason[WHY_BYTES];
	struct supervisor supervisor;
	struct exec_state exec;
	struct worker_state *work;  /* owned; NULL unless `thebes work` has joined its group */
	const char *const *command; /* borrowed: that of `thebes work`, until NULL; NULL for `consume` */
	bool is_temporary;          /* --from, --since or --where without --group: consumers of this run only */
	bool is_serial;             /* fetches one message at a time */
	bool avoids_name;           /* a pull by the station's name has not shown why it got nothing */
	bool is_leaving;            /* messages that still arrive are returned */
	bool has_failed;            /* an error message was printed */
	bool is_unread;             /* the reader of standard output closed the pipe */
};

/* ---- consume.c ---- */

/* Runs `consume`, or with a `command` (until NULL) `work`. Returns an exit code. */
must_check int consume_main(
	struct nats_conn *conn, const struct options *o, struct consume_options own, const char *const *command);
/* Returns true once the run must not wait for the server any more. A worker still does while it drains. */
bool consume_is_stopped(const struct consume_run *t);
/* Sends an answer to a delivery. The server's confirmation reaches work_on_reply with `number`. */
void consume_request(
	struct consume_run *t, struct slice reply, struct slice header, struct slice payload, uint64_t number);
/* Prints the first error of the run, and ends the run. */
void consume_fail(struct consume_run *t, const char *fmt, ...) printf_like(2, 3);
/* Returns a message that was not worked on, without the retry delay of its group. */
void consume_return(struct consume_run *t, struct slice reply);
/* Sends "-NAK", "+WPI" or the like, without a confirmation. */
void consume_reply(struct consume_run *t, struct slice reply, const char *verb);

/* ---- consume_print.c ---- */

/* Adds a message to the next write, and counts it as taken. Returns false if the output has ended. */
must_check bool consume_print(struct consume_run *t, unsigned part, const struct wire_op *op, const struct delivery *d);
/* Writes the added messages. Acknowledges those that standard output has taken, and returns the others. */
void consume_write(struct consume_run *t);
/* Acknowledges a message, and records that it is finished. Without --exec, consume_send_acks must follow. */
void consume_ack(struct consume_run *t, unsigned part, struct slice reply, const struct delivery *d);
void consume_send_acks(struct consume_run *t);
void printer_deinit(struct printer *printer);

/* ---- consume_join.c ---- */

/* Finds or creates the consumers. Returns false after an error message, or after a signal. */
must_check bool consume_join(struct consume_run *t);
/* Finds the consumers again, after connecting if t->rejoin requires it. Returns like consume_join. */
must_check bool consume_rejoin(struct consume_run *t);
/* Returns true if the server serves this user's pulls by the name of the station, and all partitions are joined. */
bool consume_can_pull_by_name(struct consume_run *t);
/* Returns false after an error message. */
must_check bool consume_check_explicit_acks(struct consume_run *t, const char *for_what);
struct slice consume_station_stream(const struct consume_run *t); /* `orders#eu`; borrowed */
bool consume_may_reconnect(const struct consume_run *t);
/* Returns the information of a consumer of the run, borrowed; NULL before the first one is joined. */
json_t *consume_first_info(const struct consume_run *t);
json_t *consume_lack_new(const struct consume_run *t); /* marked with the partitions that are down (partial_mark) */
void consume_leave(struct consume_run *t);             /* deletes temporary consumers */

/* ---- consume_exec.c ---- */

must_check bool exec_open(struct consume_run *t); /* returns false after an error message */
/* Waits for the running command, returns the other messages, and frees everything but `failed`. */
void exec_close(struct consume_run *t);
/* Forgets the messages of a partition whose consumer was replaced. A running command continues. */
void exec_forget(struct consume_run *t, unsigned part);
/* Handles the end of the command, starts the next one if `may_start`, and keeps the held messages in progress. */
void exec_advance(struct consume_run *t, bool may_start);

/* ---- work.c ---- */

must_check bool work_open(struct consume_run *t); /* sets t->work; returns false after an error message */
void work_close(struct consume_run *t);           /* waits until no command runs any more */
uint64_t work_free_slots(const struct consume_run *t);
must_check bool work_hold(struct consume_run *t, unsigned part, const struct wire_op *op); /* false: return the job */
void work_forget(struct consume_run *t, unsigned part); /* stops the jobs of a consumer that was replaced */
void work_on_reply(struct consume_run *t, uint64_t number, struct slice header);
void work_on_rejoin(struct consume_run *t);
/* Handles signals, deadlines and the ends of commands. Uses the connection only if `is_online`. */
void work_advance(struct consume_run *t, bool is_online);
bool work_has_ended(const struct consume_run *t);

#endif
