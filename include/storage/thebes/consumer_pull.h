/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_pull — the terms of a pull request, and what a consumer offers to a dispatcher, which serves one pull from
 * several partitions (docs/internals/dispatcher.md). Part of the consumer module. Loop thread only. */
#ifndef THEBES_CONSUMER_PULL_H
#define THEBES_CONSUMER_PULL_H

#include "thebes/consumer.h"

#define PULL_STATUS_NO_MESSAGES "404 No Messages"
#define PULL_STATUS_TIMEOUT "408 Request Timeout"
#define PULL_STATUS_FULL "409 Exceeded MaxAckPending"
#define PULL_STATUS_TOO_LARGE "409 Message Size Exceeds MaxBytes"
#define PULL_STATUS_TOO_MANY "409 Exceeded MaxWaiting"
#define PULL_STATUS_COMPLETED "409 Batch Completed"
#define PULL_STATUS_DELETED "409 Consumer Deleted"
#define PULL_STATUS_REVOKED "409 Permission Revoked"
#define PULL_STATUS_SHUTDOWN "409 Server Shutdown"
#define PULL_STATUS_READY "409 Messages Ready"       /* ends a probe */
#define PULL_STATUS_WITHHELD "409 Messages Withheld" /* ends a pull with `thebes_now`: they exist, but must wait */

/* In each status of a probe: the members of struct pull_limits in their order, with blanks between them. */
#define PULL_LIMITS_HEADER "Thebes-Limits"
#define PULL_READY_HEADER "Thebes-Ready" /* with PULL_STATUS_READY: about how many messages can be delivered */
/* In each status of a probe or of a pull with `thebes_now`: the pending count, as in an ack subject. */
#define PULL_PENDING_HEADER "Thebes-Pending"

/* In a station by name, the default of max_waiting stands for the higher limit. */
enum { PULL_WAITING_DEFAULT = 512, PULL_WAITING_BY_NAME = 16384 };

/* Returns true if the waiting pulls may be searched for those without a subscriber. Many pulls are searched only once a
 * second, or each of their workers would cause a search. */
static inline bool pulls_claim_sweep(uint64_t *next_ns, size_t count, uint64_t now_ns)
{
	if (count <= PULL_WAITING_DEFAULT) return true;
	if (now_ns < *next_ns) return false;
	*next_ns = now_ns + NS_PER_S;
	return true;
}

/* Releases a job, so that its delivery is no attempt. A delay may follow, as after a NAK. */
#define ACK_RETURN "-NAK thebes_return"

struct pull_priority {    /* the members of a pull request about its priority */
	bool is_object;   /* the request is a JSON object */
	char *group, *id; /* owned */
	int64_t min_pending, min_ack_pending, priority;
};

struct pull_request {
	int64_t batch, expires_ns, max_bytes, heartbeat_ns; /* all but the first: 0 is none */
	int64_t partition_count;                            /* LOCAL_PULL_PARTITIONS; only a dispatcher reads it */
	bool no_wait;
	bool ends_if_full; /* `thebes_end_if_full`, with no_wait: it does not wait for acks to make room either */
	bool is_now;       /* `thebes_now`: it takes what can be delivered, and waits for nothing else */
	bool is_probe;     /* `thebes_probe`: it takes nothing, and ends when a message can be delivered */
	struct pull_priority priority;
};
/* Returns NULL, or the status of an invalid request. Call pull_request_deinit in both cases. */
must_check const char *pull_request_parse(struct pull_request *p, struct slice body);
void pull_request_deinit(struct pull_request *p);

struct pull_limits { /* of a consumer; 0: none */
	int64_t batch, expires_ns, bytes, waiting;
};
enum { PULL_REFUSAL_BYTES = 128 };
/* Returns true, and sets the status, if the request asks for more than the limits allow. */
bool pull_request_exceeds(const struct pull_request *p, struct pull_limits limits, char status[PULL_REFUSAL_BYTES]);

/* Like consumer_pull, for a valid request that names the station of which the stream is the only partition. It ends
 * with "409 Leadership Change" when that is no longer so, and its client then pulls again. */
void consumer_pull_by_name(struct consumer *c, const struct pull_request *terms, struct slice reply, struct sink *from);

#endif
