/* SPDX-License-Identifier: Apache-2.0 */
/* protocol — what a feed and its origin send each other. Pure functions; the origin's bytes are not trusted. */
#ifndef THEBES_MIRROR_PROTOCOL_H
#define THEBES_MIRROR_PROTOCOL_H

#include "thebes/stream/epochs.h"
#include "thebes/stream/sources.h"

#define SOURCE_HEARTBEAT_NS SECONDS(1)
enum { SOURCE_CONSUMER_BYTES_MAX = 255 };

/* nats-server applies a stream's `consumer_limits` to the consumers of mirrors too. These are learned from its refusals. */
struct source_limits {
	bool has_ack_limit;  /* its default for max_ack_pending is invalid without acks */
	bool has_idle_limit; /* its inactive_threshold is shorter than ours */
};

/* A request for a consumer. It starts at start_seq, else at start_time_ns, else at the first message. */
struct source_request {
	struct slice consumer, deliver_subject;
	uint64_t start_seq;
	int64_t start_time_ns;
	struct source_limits limits;
	uint64_t answer_delay_ns; /* the consumer may have no subscriber for so long, while the answer is on its way */
	bool is_sourcing; /* asks for a durable consumer with acks if the origin is a work queue or an interest stream */
};
/* Appends the subject of an API request to the origin, such as `CONSUMER.DELETE`, up to the stream's name. */
void source_api_subject_print(struct buf *b, const struct stream_source *source, const char *request);
struct auth_session;
/* Returns true if a deny entry of the user refuses the request of source_request_print to another domain or account. */
bool source_is_denied_to(const struct auth_session *session, const struct stream_source *source);
void source_request_print(
	struct buf *subject, struct buf *body, const struct stream_source *source, const struct source_request *q);

struct source_answer {
	unsigned error_code; /* 0: the consumer exists */
	struct js_error error;
	char consumer[SOURCE_CONSUMER_BYTES_MAX + 1];
	uint64_t start_seq, pending;
	uint64_t identity;    /* differs for a recreated stream; 0: the origin sends none */
	struct epochs epochs; /* zeroed: likewise */
	bool is_unused;       /* the origin has stored no message yet */
	bool has_acks, is_sourcing;
	bool is_for_request; /* it has the expected deliver subject */
};
/* Returns false if the message is no answer about a consumer. */
must_check bool source_answer_parse(
	struct slice header, struct slice payload, struct slice deliver_subject, struct source_answer *out);

struct source_delivery {
	struct slice consumer; /* borrowed */
	uint64_t seq, consumer_seq, pending;
	int64_t time_ns;
};
/* Parses the reply subject of a delivery, with or without domain and account. */
must_check bool source_delivery_parse(struct slice reply, struct source_delivery *out);

/* Appends a message's header without the lines that were conditions of its publish. `mark` is empty for a mirror; else it
 * replaces the value of Nats-Stream-Source. */
void source_header_print(struct buf *b, struct slice header, struct slice mark);
/* Splits the value of Nats-Stream-Source (stream_source_print_label and stream_source_print_filters). */
must_check bool source_mark_parse(struct slice mark, struct slice *label, uint64_t *seq, struct slice *filters);

#endif
