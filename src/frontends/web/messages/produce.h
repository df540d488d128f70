/* SPDX-License-Identifier: Apache-2.0 */
/* produce — stores the messages of a batch in a station, in their order, and collects an outcome for each. */
#ifndef THEBES_WEB_PRODUCE_H
#define THEBES_WEB_PRODUCE_H

#include "messages/batch.h"
#include "messages/decode.h"
#include "messages/partitions.h"

struct produce_outcome {
	struct local_call call;
	struct produce *produce; /* borrowed */
	struct batch_span subject;
	unsigned partition;  /* its number */
	unsigned status;     /* 200: stored; 0: not sent, or not answered yet */
	unsigned code;       /* of the JetStream error */
	enum js_cause cause; /* of that error */
	bool is_duplicate;
	uint64_t seq;
	char *value;   /* owned: of a counter; NULL: none */
	json_t *job;   /* owned: the PubAck, if it has the outcome of if_exists */
	char *problem; /* owned; NULL unless it has failed */
};

struct produce {
	struct web_call *call; /* borrowed; it owns this */
	struct web_batch batch;
	struct partitions station;
	/* Sends no message before the previous one is stored, except for the first `checked_count`. */
	bool stops_at_failure;
	size_t checked_count;
	struct web_decoder checker;       /* for the caller, to find that count */
	struct produce_outcome *outcomes; /* owned: one for each message */
	size_t sent_count, answered_count, failed_count;
	/* private */
	bool *is_used; /* owned: for each partition, whether it gets a message */
	size_t in_flight_bytes;
	bool has_stopped;
	web_handler_fn *then;
};
/* Makes the state of the call. The caller fills the batch. */
struct produce *produce_new(struct web_call *c);
/* Parses the body into the batch. Returns false if it has ended the call. */
must_check bool produce_parse(struct produce *p, enum batch_format format);
/* Sends the batch to the station of the path, and calls `then` when each message has an outcome. Ends the call, and
 * stores nothing, if the station or one of the messages is not acceptable. */
void produce_start(struct produce *p, web_handler_fn *then);
const struct produce_outcome *produce_first_failure(const struct produce *p); /* NULL: all are stored */
web_handler_fn produce_single_answer; /* replies with the outcome of the only message */
/* Ends the call if no body could make it store a message. */
void produce_check_right(struct web_call *c);
/* The print_error of the gateway's routes that produce. */
void gateway_error_print(struct web_call *c, struct buf *body, unsigned *status, struct slice message);

#endif
