/* SPDX-License-Identifier: Apache-2.0 */
/* acks — answers deliveries, and waits until the leaders have confirmed that. */
#ifndef THEBES_WEB_ACKS_H
#define THEBES_WEB_ACKS_H

#include "messages/partitions.h"

/* Appends the handle of a delivery: the index of its partition, the five numbers at the end of its reply subject, and a
 * checksum of the names of stream and consumer. It has no subject, so it cannot name another one. */
void handle_print(struct buf *to, unsigned index, struct slice reply);

struct ack {
	struct local_call call;
	struct acks *all; /* borrowed */
	struct buf subject;
	unsigned status; /* 200: confirmed */
};

/* The first member of the state of its call. */
struct acks {
	ARRAY(struct ack);
	struct buf payload; /* such as "+ACK" */
	struct buf header;
	/* private */
	struct web_call *call; /* borrowed */
	size_t pending_count;
	bool is_repeat;
	web_handler_fn *then;
};
struct buf *acks_add(struct acks *a); /* returns the place for the reply subject */
/* Calls `then` when each has a status. */
void acks_send(struct acks *a, struct web_call *c, web_handler_fn *then);
void acks_deinit(struct acks *a);

/* Returns a duration of a body, which is a text or nanoseconds; 0 if it is absent. Ends the call if it is invalid. */
uint64_t member_duration_ns(struct web_call *c, const char *name, uint64_t max_ns);
/* Does partitions_find for a route that acknowledges for {group} of {station}. */
must_check bool acks_find_station(struct partitions *station, struct web_call *c);

#endif
