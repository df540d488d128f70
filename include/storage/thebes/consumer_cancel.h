/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_cancel — the consumers' part in cancelling a message. Part of the consumer module. Leader only. */
#ifndef THEBES_CONSUMER_CANCEL_H
#define THEBES_CONSUMER_CANCEL_H

#include "thebes/consumer.h"

/* Temporary consumers without acks only watch, so they do not count. */
struct job_progress {
	bool is_delivered; /* to any consumer; also if one is past it, and has not kept why */
	bool is_open;      /* it is waiting, running or retrying in any consumer */
	bool is_processed; /* any consumer has received it, and has finished it or given up */
	uint32_t attempts; /* the most of any consumer */
};
struct job_progress consumers_job_progress(struct consumers *consumers, const struct stream_msg *m);

/* No consumer delivers the message until each of these calls has had its release. */
void consumers_withhold(struct consumers *consumers, uint64_t seq);
void consumers_release(struct consumers *consumers, uint64_t seq);

#endif
