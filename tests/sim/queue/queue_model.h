/* SPDX-License-Identifier: Apache-2.0 */
/* queue_model — a work queue with one partition and one group, as docs/use/queues.md and the pages that it links
 * describe it. It includes nothing of the server. Change it only together with the manual.
 *
 * The manual gives most times as a range, so each timer is a window. While a window is open, the model cannot tell a
 * job's state, and `model_is_settled` is false. Call an operation only while it is true. */
#ifndef THEBES_TESTS_SIM_QUEUE_MODEL_H
#define THEBES_TESTS_SIM_QUEUE_MODEL_H

#include <stdint.h>

constexpr unsigned MODEL_JOBS_MAX = 128;
constexpr unsigned MODEL_LEASES_MAX = 1024;
constexpr unsigned MODEL_DELAYS_MAX = 9;
constexpr int64_t MODEL_SLACK_MS = 200; /* for the network, the disk and the steps of the test */

enum model_state {
	MODEL_UNKNOWN, /* removed, or finished and not retained */
	MODEL_DELAYED,
	MODEL_WAITING,
	MODEL_RUNNING,
	MODEL_RETRYING,
	MODEL_DEAD,
	MODEL_COMPLETED,
	MODEL_CANCELLED,
	MODEL_STATE_COUNT,
};
enum model_if_exists { MODEL_FAIL, MODEL_KEEP, MODEL_REPLACE };
enum model_verb { MODEL_ACK, MODEL_NAK, MODEL_TERM, MODEL_RELEASE, MODEL_HEARTBEAT };

struct model_window {
	int64_t from_ms, to_ms;
};

struct model_settings {
	int64_t ack_wait_ms, job_timeout_ms; /* job timeout 0: no lease renewal */
	int64_t retry_delay_ms[MODEL_DELAYS_MAX];
	unsigned retry_delay_count, max_deliveries, dead_letters_max;
	unsigned per_key; /* 0: no limit */
	bool has_priorities, keeps_finished;
};

/* A producer's request. Ids and keys are numbers, and 0 is none. */
struct model_add {
	unsigned id, key, priority;
	int64_t delay_ms;
	enum model_if_exists if_exists;
};

/* A worker's reply to a delivery. */
struct model_reply {
	enum model_verb verb;
	int64_t delay_ms; /* of a nak or a release; negative: none */
	unsigned value;   /* the result of an ack, or the progress of a heartbeat; 0: none */
};

/* The part of a job that a crash can take back. */
struct model_status {
	enum model_state state;
	unsigned attempts, result, progress;
	/* When a delayed or retrying job is due, the ack wait of a running one ends, or a waiting one was queued. */
	struct model_window due;
	struct model_lease *lease; /* the last delivery of a running or retrying job, unless it was released */
	bool was_delivered, is_redriven, is_returned, is_refused, has_dead_letter;
};

struct model_job {
	struct model_add add;
	int64_t added_ms;
	bool has_id, has_message_id; /* a lookup or a repeated publish finds the job by them */
	struct model_status status;
	struct model_status stored; /* what a crash before `unstored_until_ms` may leave */
	int64_t unstored_until_ms;
};

/* A delivery, also after it has lost its job. */
struct model_lease {
	struct model_job *job;
	unsigned connection;
	struct model_window renewed; /* the expiry that the server's renewal gives it */
	bool is_open;                /* it is being renewed */
	bool has_nak, has_new_leader;
	bool is_uncounted; /* its expiry returns the attempt */
};

struct model {
	struct model_settings settings;
	int64_t now_ms;
	bool is_paused;
	bool may_alternate;     /* the last delivery was a first attempt */
	unsigned last_priority; /* of that delivery */
	struct model_job jobs[MODEL_JOBS_MAX];
	struct model_lease leases[MODEL_LEASES_MAX];
	unsigned job_count, lease_count;
};

const char *model_state_name(enum model_state state);

/* ---- time ---- */

/* Fires the timers whose windows have closed. */
void model_advance(struct model *m, int64_t now_ms);
/* Returns true if no window opens within `span_ms`. Those of retries count only while a worker waits for a job. */
bool model_is_settled(const struct model *m, int64_t span_ms, bool has_pull);

/* ---- producers and operators ---- */

/* Returns "added", "replaced", "kept" or "exists". The first two append a job. */
const char *model_add(struct model *m, struct model_add add);
/* Returns true if a publish with the job's message id is certain to be a duplicate. */
bool model_is_duplicate(const struct model *m, const struct model_job *job);
/* Returns true if the job is removed. */
bool model_cancel(struct model *m, struct model_job *job);
/* Ends a delay or a backoff, or redrives a dead letter. Returns false if the job is not retried. */
bool model_retry(struct model *m, struct model_job *job);
void model_drop_dead_letter(struct model_job *job);
void model_purge(struct model *m);
/* Returns the unfinished or held job that has this id, or nullptr. */
const struct model_job *model_id_owner(const struct model *m, unsigned id);
unsigned model_count(const struct model *m, enum model_state state);
bool model_is_held(const struct model_job *job); /* dead, but not in the DLQ */
/* Returns true if the DLQ has room. The manual does not say which dead job then moves there first. */
bool model_has_dlq_room(const struct model *m);

/* ---- workers ---- */

/* Returns a job that a waiting worker must get now, and ahead of `before` if that is given; or nullptr. */
const struct model_job *model_owed_job(const struct model *m, const struct model_job *before);
/* Returns the rule that forbids this delivery, or nullptr after it has appended a lease. */
const char *model_deliver(struct model *m, struct model_job *job, unsigned attempt, unsigned connection);
/* Returns true if the lease still owned its job, and so the reply has an effect. */
bool model_reply(struct model *m, struct model_lease *lease, struct model_reply reply);
/* `is_orderly`: the worker has unsubscribed first. */
void model_disconnect(struct model *m, unsigned connection, bool is_orderly);

/* ---- leaders ---- */

/* Marks the job's next change as one that a crash may take back. */
void model_doubt(const struct model *m, struct model_job *job);
/* Accepts the state and attempts that a job has after a crash, if they are those of its stored status. */
void model_recover(struct model_job *job, int64_t crash_ms, enum model_state state, unsigned attempts);
/* A new leader has begun within this window, and no timer has fired before it. */
void model_change_leader(struct model *m, struct model_window began);

#endif
