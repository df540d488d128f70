/* SPDX-License-Identifier: Apache-2.0 */
/* jobs — names jobs, waits for them, and prints them. */
#ifndef THEBES_CLI_JOBS_H
#define THEBES_CLI_JOBS_H

#include "stations/stations.h"

/* ---- job_name.c: an argument JOB is an id, or `@` and a sequence ---- */

/* Sends a request about the job, and returns like station_request. `body` is taken. */
json_t *job_request(struct nats_conn *conn, const struct options *o, enum station_request request, const char *word,
	json_t *body, struct api_failure *failure);
void job_print_sequence(struct buf *to, json_t *job, bool has_partitions);     /* of a job in an answer: 42, or 2:42 */
void job_print_name(struct buf *to, json_t *job, bool has_partitions);         /* as the argument JOB takes it */
void job_print_unknown(const struct station_found *station, const char *word); /* a line on standard output */

/* ---- job_get.c ---- */

/* Waits for the job with this id and PubAck as --wait says, and prints it. Returns the exit code. */
int job_await_added(struct nats_conn *conn, const struct options *o, json_t *ack);

/* ---- jobs.c: lines of a report, whose labels have `width` characters ---- */

void job_print_time(struct buf *to, json_t *job);
void job_print_worker(struct buf *to, json_t *job);
void jobs_output_json(json_t *jobs);                     /* a reply with jobs, or one job */
bool job_print_progress(struct buf *to, json_t *job);    /* returns false if it has none */
bool job_print_result(struct buf *to, json_t *job);      /* as JSON. Returns false if the answer has none */
void jobs_print_remark(struct buf *row, json_t *counts); /* ends a row of a list, unless all jobs are waiting */
void jobs_show_counts(json_t *counts, int width);
/* Prints the first running and retrying jobs of the station in the first argument. `group` may be NULL. */
void jobs_show_active(struct nats_conn *conn, const struct options *o, const char *group, json_t *counts, int width,
	bool has_partitions);

#endif
