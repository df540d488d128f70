/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_retry — the consumers' part in running failed jobs now. Part of the consumer module. Leader only.
 *
 * `group` is the name of one consumer, or empty for all that have jobs of their own. */
#ifndef THEBES_CONSUMER_RETRY_H
#define THEBES_CONSUMER_RETRY_H

#include "thebes/job_state.h"

/* Retrying jobs that were made due, and whose records may still be in flight. */
struct retry_batch {
	struct buf marks; /* owned; private */
	uint64_t count;
	uint64_t skipped_count; /* they have no attempt left */
};

/* Consumers by rising id, and in each the sequences up to `last`. So a walk ends although jobs fail again. */
struct retry_walk {
	uint64_t consumer_id, from, last;
	uint64_t resent_ns; /* leaves out the dead letters that were resent from this time on; 0: none */
};
/* Makes a limited number of retrying jobs due, and advances the walk. Returns false after its last job. */
bool consumers_retry_next(
	struct consumers *consumers, struct slice group, struct retry_walk *walk, struct retry_batch *b);
/* Makes one job due wherever it is retrying. Returns its state in another consumer that has delivered it, or JOB_GONE.
 * JOB_DEAD is a job without a dead letter. */
enum job_state consumers_retry_job(
	struct consumers *consumers, struct slice group, uint64_t seq, struct retry_batch *b);
/* Takes the jobs whose new time is applied out of the batch, and returns their number. Logs the others again. */
uint64_t consumers_confirm_retries(struct consumers *consumers, struct retry_batch *b);

/* Returns the number of dead jobs that have no dead letter, because dead letters are off or full. */
uint64_t consumers_dead_without_letter_count(const struct consumers *consumers, struct slice group);

#endif
