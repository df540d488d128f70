/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_rate — the rate of a group's deliveries. Part of the consumer module. */
#ifndef THEBES_CONSUMER_RATE_H
#define THEBES_CONSUMER_RATE_H

#include "thebes/consumer.h"

#define GROUP_RATE_FORM "a number from 1 to 1000000 with /s, /m or /h, such as 100/s"
uint64_t group_rate_interval_ns(struct slice text); /* between two deliveries; 0: the text is invalid */

/* `count` gets the wake_arg of consumers_open and its previous result, or 0. It returns the number of partitions that share
 * a rate. */
void consumers_set_partition_source(struct consumers *consumers, unsigned (*count)(void *arg, unsigned previous));

#endif
