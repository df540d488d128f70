/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_queue — a station with `needs_group` accepts only messages that a group would get. Part of the consumer module. */
#ifndef THEBES_CONSUMER_QUEUE_H
#define THEBES_CONSUMER_QUEUE_H

#include "thebes/consumer.h"
#include "thebes/stream/read.h"

/* Returns true for a work queue, whose jobs are to run once. Every station with retention ack needs a group by default,
 * but its groups are subscribers. */
static inline bool stream_config_is_for_jobs(const struct stream_config *c)
{
	return c->retention == STREAM_INTEREST && c->stages.needs_group && c->stages.by_name.is_on;
}

/* On the leader. Returns true also if the station needs no group. Adds the cost of the groups' filters to *work. */
bool consumers_would_take(const struct consumers *consumers, const struct stream_msg *m, uint64_t *work);
/* On the leader: returns the sequence of the oldest message of a queue if no group will get it; else 0. */
uint64_t consumers_first_unclaimed(const struct consumers *consumers);
/* Returns true if a queue stores jobs that the subject filters of all its groups exclude. Puts one such subject into the
 * empty `subject`. */
bool consumers_find_hidden_subject(const struct consumers *consumers, struct buf *subject);
uint64_t consumers_group_count(const struct consumers *consumers);
const struct consumer *consumers_first_group(const struct consumers *consumers); /* the oldest; NULL: none */
/* Returns the number of flows and mirrors that read a queue; 0 for other streams. They are no groups. */
uint64_t consumers_internal_reader_count(const struct consumers *consumers);
/* On the leader: describes the groups that order or limit their jobs by key, and those of the flows that `is_keyed_flow`
 * selects by name. */
struct keyed_groups {
	bool exist, have_unfinished_jobs; /* also delayed jobs, and those in flight */
};
struct keyed_groups consumers_keyed_groups(
	const struct consumers *consumers, bool (*is_keyed_flow)(void *arg, struct slice flow), void *arg);

/* Returns true for a durable consumer that runs jobs: not that of a flow or a mirror, and no local one. It is the
 * same on all replicas. */
bool consumer_is_group(const struct consumer *c);

#endif
