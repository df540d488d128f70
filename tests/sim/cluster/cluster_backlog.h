/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_backlog — a station of one partition with the group `g`, its clients, and a plain model of a priority queue. The
 * clients work at random under faults (cluster_backlog.c), or call by call beside the model (cluster_backlog_model.c).
 *
 *   PRIORITY LOST      each stored job is delivered until it is acknowledged
 *   PRIORITY REPEATED  and not to a pull that is sent after its confirmed ack
 *   PRIORITY FILTER    no job is delivered that the filter excludes
 *   PRIORITY ORDER     no new job overtakes one that should run first
 *   PRIORITY IDLE      no pull ends with "No Messages" while a job could run
 *   PRIORITY COUNT     at rest, the group counts exactly the unfinished jobs, and its ack floor is below them
 *   UNFAIR             retries take no more than their share, and hold up no urgent job of their key
 *   KEY LIMIT          without faults, no key has more running jobs than its limit
 *   KEY ORDER          an ordered group gets no job before the earlier ones of its key have ended */
#ifndef THEBES_TESTS_SIM_CLUSTER_BACKLOG_H
#define THEBES_TESTS_SIM_CLUSTER_BACKLOG_H

#include "sim/cluster/cluster_world.h"

enum { BACKLOG_JOBS_MAX = 4096, BACKLOG_KEYS = 8, BACKLOG_WORKERS = 3 };

struct backlog_job {
	unsigned priority, key; /* key 0: none */
	uint64_t seq;           /* 0: not known */
	bool is_delayed, is_stored, may_be_removed, is_ack_sent, was_refused;
	uint64_t delivered_ns;
	bool is_running;    /* its last delivery has no answer */
	uint64_t answer_ns; /* when a random worker answers; 0: never */
	uint64_t done_ns;   /* when its ack was confirmed; 0: not yet */
	char reply[112];
	bool is_live, is_pending; /* on the leader, as the model last saw */
};

struct backlog_settings {
	bool has_priorities, is_ordered;
	bool is_filtered; /* the group skips every tenth job */
	bool removes_acked;
	bool has_retry_delay;
	unsigned per_key, max_ack_pending, ack_wait_s; /* 0: practically no limit */
	const char *rate;                              /* static; NULL: none */
};

/* What happens beside the random load. */
struct backlog_troubles {
	bool has_faults, has_removals, has_switches;
};

struct backlog {
	struct world *world;
	char stream[24];
	uint64_t base;
	struct backlog_settings settings;
	struct backlog_troubles troubles;
	bool is_random, has_second_group;
	bool has_switched; /* its priorities, so a job may be stored without its level */
	uint64_t purged_below_seq;
	struct backlog_worker {
		struct peer peer;
		bool is_pulling;
	} workers[BACKLOG_WORKERS]; /* the first one also publishes, and makes the calls of the model */
	unsigned call_count;        /* in flight */
	unsigned last_status;       /* of the last pull; 0: none */
	struct backlog_job *last_delivered;
	uint64_t unconfirmed_count; /* jobs that the group still counts, although they may have ended */
	struct backlog_job jobs[BACKLOG_JOBS_MAX];
	unsigned job_count;
};

/* cluster_backlog.c */
struct backlog *backlog_open(struct world *w, const char *station, struct backlog_settings settings);
void backlog_close(struct backlog *b); /* also deletes the station */
void backlog_request(struct backlog *b, const char *api, const char *suffix, const char *body);
void backlog_add_second_group(struct backlog *b);
void backlog_wait(struct backlog *b, uint64_t ns);
void backlog_await_calls(struct backlog *b);
struct backlog_job *backlog_publish(struct backlog *b, unsigned priority, unsigned key);
void backlog_publish_random(struct backlog *b, unsigned count);
void backlog_pull(struct backlog *b, unsigned index, unsigned batch, const char *terms);
void backlog_answer(struct backlog *b, struct backlog_job *job, const char *answer);
void backlog_run_random(struct backlog *b, uint64_t ns, struct backlog_troubles troubles); /* and comes to rest */
void backlog_heal(struct backlog *b, uint64_t rest_ns);
void backlog_resend(struct backlog *b); /* all dead letters */
void backlog_change_leader(struct backlog *b, bool by_crash);

/* cluster_backlog_model.c */
struct consumer *backlog_group_on(const struct backlog *b, const struct machine *m); /* NULL */
struct machine *backlog_await_leader(struct backlog *b);                             /* NULL after a violation */
void backlog_check_delivery(struct backlog *b, const struct backlog_job *job, uint64_t pulled_ns);
void backlog_read_stored(struct backlog *b); /* begins the model after faults */
/* Pulls without waiting. Returns the last delivered job, or NULL. */
struct backlog_job *backlog_fetch(struct backlog *b, unsigned batch);
uint64_t backlog_finish_running(struct backlog *b); /* returns the number of jobs that are left */
void backlog_compare_replicas(struct backlog *b);
void backlog_drain(struct backlog *b, unsigned batch_max);

#endif
