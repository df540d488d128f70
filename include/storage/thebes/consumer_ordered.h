/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_ordered — the "ordered consumers" of NATS clients, which also serve watchers of buckets. The client keeps the
 * position, and creates the consumer again when it is lost. */
#ifndef THEBES_CONSUMER_ORDERED_H
#define THEBES_CONSUMER_ORDERED_H

#include "thebes/consumer.h"

/* Returns true for an ephemeral consumer in memory without acks, on which no message of its stream depends. */
bool consumer_is_disposable(const struct consumer *c);

#endif
