/* SPDX-License-Identifier: Apache-2.0 */
/* protocol — the protobuf messages of NATS Streaming, and the names of channels. Pure functions. */
#ifndef THEBES_STAN_PROTOCOL_H
#define THEBES_STAN_PROTOCOL_H

#include "thebes/base.h"

/* The numbers travel between nodes. */
enum stan_verb {
	STAN_CONNECT,
	STAN_PING,
	STAN_PUBLISH,
	STAN_SUBSCRIBE,
	STAN_UNSUBSCRIBE,
	STAN_SUBSCRIPTION_CLOSE,
	STAN_CLOSE,
	STAN_ACK,
	STAN_HEARTBEAT, /* a client's answer */
	STAN_ENVELOPE,  /* one of the others, on its way to the leader */
	STAN_VERB_COUNT
};

enum stan_start { START_NEW_ONLY, START_LAST_RECEIVED, START_TIME_DELTA, START_SEQUENCE, START_FIRST };

/* The fields of all requests. The slices point into the decoded bytes. */
struct stan_request {
	struct slice client_id, conn_id, channel, inbox, guid, reply, data, queue, durable, ignored;
	struct slice user, token; /* of an envelope, whose `data` is the request. token: the end of its subject */
	uint64_t seq;
	int64_t start_delta_ns;
	int32_t protocol, ping_interval, ping_max, max_in_flight, ack_wait_s, start;
	int32_t verb, shares_subject; /* of an envelope */
};
/* Returns false for malformed bytes; *out then has the fields before them. Unknown fields are skipped. */
must_check bool stan_decode(enum stan_verb verb, struct slice bytes, struct stan_request *out);
/* Returns the old server's error for a decoded request that is invalid whatever the state is, or NULL. */
const char *stan_request_problem(enum stan_verb verb, const struct stan_request *q);
const char *stan_malformed_text(enum stan_verb verb); /* NULL: such a request gets no reply */

/* These append a field, unless it is empty or 0. */
void stan_put_text(struct buf *b, unsigned field, struct slice text);
void stan_put_number(struct buf *b, unsigned field, uint64_t number);
/* Appends the reply that has only an error. */
void stan_put_error(struct buf *b, enum stan_verb verb, struct slice error);
void stan_put_envelope(struct buf *b, const struct stan_request *envelope);

bool stan_channel_is_valid(struct slice channel);
bool stan_inbox_is_valid(struct slice inbox);
/* Appends the stream of a valid channel: `orders#eu$1`. A name that no station can have gets a hash: `Orders:EU` is
 * `orders-eu-9962…$1`. Stored data depends on these names. */
void stan_stream_name(struct buf *to, struct slice channel);
/* Appends a name for a consumer that is different for each kind, owner and name, and begins with a readable form. */
void stan_consumer_name(struct buf *to, char kind, struct slice owner, struct slice name);

#define STAN_ALREADY_REGISTERED "stan: clientID already registered"
#define STAN_INVALID_PUBLISH "stan: invalid publish request"
#define STAN_UNKNOWN_CLIENT "stan: unknown clientID"
#define STAN_TOO_MANY_SUBS "too many subscriptions per channel"
#define STAN_BUSY "stan: too many requests are in progress: try again"

#endif
