/* SPDX-License-Identifier: Apache-2.0 */
/* The part of queue_groups.c that only the consumer module uses. */
#ifndef THEBES_CONSUMER_QUEUE_GROUPS_H
#define THEBES_CONSUMER_QUEUE_GROUPS_H

#include "consumer_state.h"
#include "thebes/consumer_queue.h"

bool consumer_starts_behind(const struct consumer *c, const struct stream_msg *m); /* message.c: by its settings */
/* On the leader: returns true if a group other than `except`, which may be NULL, would get the message. */
bool consumers_find_taker(
	const struct consumers *consumers, const struct stream_msg *m, const struct consumer *except, uint64_t *work);
/* For a message that no consumer needs: returns true if a group is known to have finished it. */
bool consumers_have_finished(const struct consumers *consumers, const struct stream_msg *m);
struct job_range consumers_finished_range(const struct consumers *consumers); /* that function is false outside */
/* On the leader: returns true if this is the ack of an internal reader that must not remove its job. */
bool queue_keeps(const struct pending *p);
bool consumer_config_is_of_group(const struct consumer_config *c); /* as consumer_is_group; `c` has a name */
void consumers_warn_of_further_group(const struct consumers *consumers, const struct consumer_config *config);

#endif
