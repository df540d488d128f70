/* SPDX-License-Identifier: Apache-2.0 */
/* job_state — a job is a message as one group sees it (docs/use/job-states.md). Counts, lists, traces and the state of a
 * group all take its state from here. Part of the consumer module. Leader and loop thread only.
 *
 *   delayed ──due──> waiting ──delivery──> running ──ack──> gone
 *                       ^                   │  ^  └──+TERM, or the last attempt fails──> dead
 *                       │    NAK, ack wait  v  │ delivery                                  │
 *                       │                 retrying                                         │
 *                       └──────────────────────────────resend──────────────────────────────┘ */
#ifndef THEBES_JOB_STATE_H
#define THEBES_JOB_STATE_H

#include "thebes/consumer.h"

enum job_state { JOB_DELAYED, JOB_WAITING, JOB_RUNNING, JOB_RETRYING, JOB_DEAD, JOB_GONE };
const char *job_state_name(enum job_state state);
enum job_state job_state_of_name(struct slice name); /* JOB_GONE for any other text */

/* Times are those of the wall clock, and 0 if there is none. Slices are borrowed until the turn ends. */
struct job_status {
	enum job_state state;
	uint64_t seq;
	uint32_t deliveries;
	int64_t first_delivery_ns, last_delivery_ns;
	int64_t progress_ns;      /* running: the last report of its worker */
	int64_t due_ns;           /* delayed, retrying; it has passed if no worker has been free since */
	int64_t problem_since_ns; /* of a job in job_problems */
	struct slice member;      /* that got it last, as lineage.h encodes a client; empty: not known */
	struct slice last_error;  /* may quote the message */
	struct slice progress;    /* running: as its worker has reported it last; any text */
	uint64_t held_count;      /* later jobs with its key, which wait for its end */
};
/* `m` is NULL if the message is no longer stored. */
struct job_status consumer_job(const struct consumer *c, uint64_t seq, const struct stream_msg *m);
/* Returns the job as the group `preferred` has it, or else the oldest group that has it, whose name it sets. An ack or a
 * failure that ends the job counts only when it is applied. A job that no group has reached is waiting. */
struct job_status consumers_job(
	const struct consumers *consumers, struct slice preferred, const struct stream_msg *m, struct slice *group);

typedef bool job_status_fn(void *arg, const struct job_status *job); /* false ends the walk */
/* Visits the jobs that were delivered and await their ack, by rising sequence. */
void consumer_each_unacknowledged(const struct consumer *c, uint64_t from, job_status_fn *each, void *arg);
/* Visits up to `max` jobs in this state by rising sequence, and examines a limited number. Returns the sequence with which
 * to continue; 0: there are no more. Leaves out the jobs that other tables list: delayed, unread and dead-letter ones. */
uint64_t consumer_each_job(
	struct consumer *c, enum job_state state, uint64_t from, uint64_t max, job_status_fn *each, void *arg);
/* Sets `from` and the filters of a read, so that it continues with the messages that the consumer has not reached. The
 * filters are borrowed until the turn ends. */
void consumer_aim_at_unread(const struct consumer *c, struct stream_read *r);

/* Returns true if a job has reported progress or has run for `span_ns`, and its ack wait has not ended. Works on every
 * replica, and examines a limited number. */
bool consumer_has_long_job(const struct consumer *c, uint64_t span_ns);

enum { JOB_FAILING_DELIVERIES = 3 };
#define JOB_STALL_TIMEOUT_NS SECONDS(60)
#define JOB_BLOCKING_NS SECONDS(10)
/* A job that reports progress, or waits for its retry, is none of these. Each has the sequence 0 if there is none. */
struct job_problems {
	struct job_status
		failing; /* delivered JOB_FAILING_DELIVERIES times, and no worker has asked for a pause between */
	struct job_status hanging;  /* no worker has answered for the stall time-out */
	struct job_status blocking; /* holds back its key, and has failed or been silent for JOB_BLOCKING_NS */
};
/* `stall_timeout_ns` 0: JOB_STALL_TIMEOUT_NS, or the ack wait if that is longer. Examines only the jobs that are silent longest. */
void consumer_find_problems(struct consumer *c, uint64_t stall_timeout_ns, struct job_problems *out);

#endif
