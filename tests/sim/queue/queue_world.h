/* SPDX-License-Identifier: Apache-2.0 */
/* queue_sim — applies random operations to a queue on one or three nodes and to its model, and compares them.
 *
 *   queue_sim.c     draws the settings, and runs a seed
 *   queue_ops.c     the operations of producers, workers, operators and leaders
 *   queue_checks.c  compares the deliveries, `job get` and the counts with the model
 *   queue_world.c   nodes, connections, requests and the history
 *   queue_model.c   the model */
#ifndef THEBES_TESTS_SIM_QUEUE_WORLD_H
#define THEBES_TESTS_SIM_QUEUE_WORLD_H

#include "sim/queue/queue_model.h"
#include "sim/slow_links_bed.h"
#include "thebes/json.h"

#define STATION_API "$JS.API.THEBES.STATION."
#define RESULT_FORMAT "%u.90" /* a double would not keep these digits */
constexpr unsigned WORKER_COUNT = 3;
constexpr unsigned ARRIVALS_MAX = 32;
constexpr unsigned ACK_SUBJECT_BYTES = 160;

/* A connection. The operator, who is also the producer, has one too. */
struct queue_client {
	struct world *world;
	struct peer peer;
	struct peer_call *inbox; /* the subscription of its pulls */
	unsigned node, connection;
	unsigned wanted; /* jobs that its pull still waits for */
	int64_t pull_ends_ms;
};

/* A delivery that a worker has received. */
struct receipt {
	struct queue_client *worker; /* nullptr once it will not reply any more */
	char ack_subject[ACK_SUBJECT_BYTES];
	unsigned job, attempt;
	uint64_t seq, order;
};

struct world {
	struct bed bed;
	struct model model;
	struct queue_client admin, workers[WORKER_COUNT];
	unsigned connection_count;
	struct model_status checked[MODEL_JOBS_MAX]; /* at the last `job get` */
	uint64_t seqs[MODEL_JOBS_MAX];               /* of the model's jobs */
	struct receipt receipts[MODEL_LEASES_MAX];   /* of the model's leases */
	struct receipt arrivals[ARRIVALS_MAX];       /* the model has not seen them yet */
	unsigned arrival_count;
	int64_t owed_since_ms; /* a worker waits for a job that is due; 0: no */
	/* The answer to the last request. */
	bool is_answered;
	unsigned status; /* of its header; 0: none */
	struct buf answer;
	json_t *json; /* owned; nullptr if it is no JSON */
	struct buf history;
	bool is_traced;
};

/* queue_world.c */
void world_boot(struct world *w, unsigned node_count, const char *bug);
int64_t world_now_ms(const struct world *w);
unsigned world_draw(struct world *w, unsigned bound);
/* Runs the nodes and the connections, but not the model. */
void world_run(struct world *w, int64_t ms);
void world_note(struct world *w, const char *format, ...) printf_like(2, 3);
/* Prints the seed, the history and the mismatch, and ends the process. */
[[noreturn]] void world_fail(struct world *w, const char *format, ...) printf_like(2, 3);
/* Sends a request without waiting. `headers` has whole lines. */
void world_send(struct queue_client *from, const char *subject, const char *headers, const char *body);
/* Waits for the answer. Returns false if there is none, or it has an error. */
bool world_await(struct world *w);
/* Sends a request of the operator, and waits for the answer. */
bool world_ask(struct world *w, const char *subject, const char *body_format, ...) printf_like(3, 4);
bool world_names_by_id(const struct world *w, const struct model_job *job);
/* Returns the fields by which a request names the job, until the next call with that buffer. */
const char *world_job_address(const struct world *w, const struct model_job *job, char (*text)[64]);
void worker_connect(struct queue_client *worker);
void worker_close(struct queue_client *worker, bool is_orderly);
void worker_pull(struct queue_client *worker, unsigned count, int64_t expires_ms);
bool world_has_pull(const struct world *w);

/* queue_checks.c */
/* Runs the nodes and the model for at least this time, and until the model is settled. */
void checks_run(struct world *w, int64_t ms);
void checks_compare(struct world *w);
/* Lets the model learn which unstored changes a crash has taken back. */
void checks_recover(struct world *w, int64_t crash_ms);

/* queue_ops.c */
void ops_run_one(struct world *w);

#endif
