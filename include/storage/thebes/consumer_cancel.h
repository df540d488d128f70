/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_cancel — the consumers' part in cancelling a message. Part of the consumer module. Leader only. */
#ifndef THEBES_CONSUMER_CANCEL_H
#define THEBES_CONSUMER_CANCEL_H

#include "thebes/consumer.h"

/* No consumer delivers the message until each of these calls has had its release. */
void consumers_withhold(struct consumers *consumers, uint64_t seq);
void consumers_release(struct consumers *consumers, uint64_t seq);

#endif
