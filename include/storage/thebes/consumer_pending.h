/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_pending — the messages that a consumer has delivered, until their acks are applied. Part of the consumer
 * module; the leader also counts deliveries that are not logged yet. */
#ifndef THEBES_CONSUMER_PENDING_H
#define THEBES_CONSUMER_PENDING_H

#include "thebes/consumer.h"
#include "thebes/job_state.h"

size_t consumer_pending_count(const struct consumer *c);
bool consumer_is_pending(const struct consumer *c, uint64_t seq);
/* Returns the state of an unfinished job in the group that has come furthest with it; JOB_DEAD if only a full DLQ
 * keeps it from ending. */
enum job_state consumers_unfinished_state(struct consumers *consumers, uint64_t seq);
/* Returns true if a group has received the ack of the job or has given it up, and that is not applied yet. */
bool consumers_are_ending_job(struct consumers *consumers, uint64_t seq);

#endif
