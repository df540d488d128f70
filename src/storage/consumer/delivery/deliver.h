/* SPDX-License-Identifier: Apache-2.0 */
/* deliver — shared by the files that deliver messages on the leader. Private to delivery/.
 *
 *   deliver.c  decides which message is next, or why there is none
 *   reader.c   finds and reads the message
 *   send.c     gives it to a request */
#ifndef THEBES_CONSUMER_DELIVER_H
#define THEBES_CONSUMER_DELIVER_H

#include "delivery/delivery.h"
#include "retention/retention.h"
#include "scheduling/scheduling.h"

static inline bool consumer_has_pending_capacity(const struct consumer *c)
{
	return c->order ? order_has_capacity(c) : consumer_has_place(c);
}

/* Resent dead letters pass a consumer that is stopped, because their acks make room. */
static inline bool consumer_has_ack_capacity(const struct consumer *c)
{
	if (consumer_lacks_memory(c) || consumer_lacks_space(c) || consumer_has_ack_backlog(c)) return false;
	return consumer_has_pending_capacity(c) && !consumer_is_stopped_by_failures(c);
}

/* deliver.c */
uint64_t consumer_available_count(struct consumer *c); /* num_pending, without messages that wait for a busy key */
uint64_t consumer_ready_count(struct consumer *c);     /* an estimate of the new messages that can be delivered now */

/* num_pending.c */
/* Returns true while the first count after the start of leadership is not complete. The first delivery waits for it,
 * so that its num_pending is exact. Later deliveries do not wait, because the number may change faster than it can
 * be counted. */
bool consumer_awaits_count(struct consumer *c);

/* reader.c: each returns true if more may follow at once. */
bool consumer_deliver_new(struct consumer *c);
bool consumer_deliver_pending(struct pending *p); /* only reads one whose key or priority is not known */

/* new_msgs.c */
void new_msgs_reached_end(struct consumer *c); /* nothing is left to deliver */
/* Returns in *seq the first known message that is not delivered yet, and in *count how many known ones to read with it.
 * Returns false if none is known. */
bool new_msgs_first(struct consumer *c, uint64_t *seq, uint32_t *count);

/* where.c */
/* Prepares the filter for deliveries. Returns false while it lacks a schema, or has to wait for an update. */
must_check bool where_is_ready(struct consumer *c);
bool where_awaits_acks(const struct consumer *c); /* too many acks of skipped messages are in flight to read on */
/* These need a filter, and add their cost to *work. They return true if the message does not match, and is finished: the
 * next new one, or a resent dead letter that expired before the filter saw it. */
must_check bool where_skips_new(struct consumer *c, const struct stream_msg *m, uint64_t *work);
must_check bool where_skips_resent(struct pending *p, const struct stream_msg *m, uint64_t *work);
must_check bool consumer_skips_schedule(struct consumer *c, uint64_t seq); /* moves past a schedule of a station */

/* send.c */
enum sent { SENT, NOBODY };
enum sent consumer_send(struct consumer *c, const struct stream_msg *m, struct pending *p);

/* spans.c */
void consumer_trace_delivery(struct consumer *c, const struct stream_msg *m); /* after note_delivery, with a tracer */

#endif
