/* SPDX-License-Identifier: Apache-2.0 */
/* job_report — jobs and their numbers as JSON (docs/use/job-states.md). Part of the module stations.
 *
 * The numbers are an object with a member for each state but "gone". It lacks those that are not known: nats-server does
 * not tell running jobs from retrying ones, and a user may lack the right to see the groups. A stream that keeps
 * finished jobs also has a member for each outcome. */
#ifndef THEBES_JOB_REPORT_H
#define THEBES_JOB_REPORT_H

#include "thebes/job_state.h"
#include "thebes/js_reply.h"
#include "thebes/stream/finished.h"

#define ONLY_JOBS_KEY "thebes_only_jobs"    /* in STREAM.INFO and CONSUMER.LIST: the answer is the numbers of jobs */
#define JOB_COUNTS_KEY "thebes_jobs"        /* in the information of a consumer, if the server itself requests it */
#define JOBS_RUNNABLE_KEY "thebes_runnable" /* likewise */

const char *job_outcome_name(enum job_outcome outcome);
enum job_outcome job_outcome_of_name(struct slice name); /* OUTCOME_COUNT for any other text */

void job_counts_put(struct buf *b, const char *key, const uint64_t counts[JOB_GONE]);
void job_counts_put_finished(struct buf *b, const struct stream *s); /* to its state, if it keeps finished jobs */
json_t *job_counts_of_consumer(json_t *info);
void job_counts_set_finished(json_t *counts, json_t *stream_info);
void job_counts_add(json_t *object, const char *key, json_t *counts /* borrowed; may be NULL */); /* to that member */
/* Appends "3 waiting, 1 running", without the states that have no job. */
void job_counts_print(struct buf *to, json_t *counts);

/* Adds the members that describe the deliveries of a job. */
void job_status_put(struct buf *b, const struct job_status *job);
void job_status_put_error(struct buf *b, const struct job_status *job); /* only for users who may read messages */
/* Returns true if a job of an answer is completed, cancelled or dead. */
bool job_row_has_ended(json_t *row);

#endif
