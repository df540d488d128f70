/* SPDX-License-Identifier: Apache-2.0 */
/* consumer_copy — consumers as one region sends them to another (docs/internals/regions.md). Part of the module consumer.
 * Leader only. */
#ifndef THEBES_CONSUMER_COPY_H
#define THEBES_CONSUMER_COPY_H

#include "thebes/consumer.h"

/* Returns true if it has a durable name or acks. Of a mirror or source, only a durable consumer is copied. */
bool consumer_is_copied(const struct consumer *c);
bool consumer_belongs_to_source(const struct consumer *c); /* or to a mirror */
bool consumer_has_acks_in_flight(const struct consumer *c);
/* How much of a consumer's state is copied, which must fit into one entry. */
enum consumer_extent {
	EXTENT_WHOLE,
	EXTENT_WITHOUT_REASONS, /* its pending messages lack their last errors */
	EXTENT_REWOUND,         /* it continues behind its ack floor, and so repeats acknowledged messages */
};
/* Appends its settings and its applied state. The copy of an owned consumer gets `note`, which is one line, in place of
 * the annotation. */
void consumer_copy_encode(struct buf *b, const struct consumer *c, struct slice note);
/* The same without the messages, which go in parts (thebes/consumer_parts.h). */
void consumer_copy_encode_head(struct buf *b, const struct consumer *c);
struct slice consumer_copy_note(const struct consumer *c); /* empty unless consumer_awaits_pump */
/* Appends the valid part of a note, which may come from anybody. */
typedef void consumer_note_filter(struct buf *b, struct slice note);

/* Reads the output of consumer_copy_encode into the zeroed `out`, which needs consumer_backup_deinit also after a failure. */
must_check bool consumer_copy_decode(struct consumer_backup *out, struct slice name, struct slice bytes,
	const struct stream_config *s, consumer_note_filter *filter);
uint64_t consumer_copy_highest_seq(const struct consumer_backup *b); /* that the consumer has taken */
/* Takes the messages above `seq` for undelivered. */
void consumer_copy_limit(struct consumer_backup *b, uint64_t seq);
/* Sets the arguments of stream_entry_begin for consumers_replace. Reduces the consumer until it fits into an entry, and
 * returns what is left. */
must_check enum consumer_extent consumer_copy_fit(
	struct consumer_backup *b, const struct stream *s, size_t *count, uint64_t *bytes);
/* Adds the consumer, or replaces the one with its name, inside stream_entry_begin. Its messages must be applied or in
 * flight. Sets b->id. r completes unless there is an error. */
must_check enum err consumers_replace(
	struct consumers *consumers, struct slice name, struct consumer_backup *b, struct stream_req *r);
must_check enum err consumer_copy_delete(struct consumer *c);

struct source_consumers { /* the durable ones of the mirrors and sources in the stream's own account */
	size_t used, unused;
};
/* For a stream whose retention waits for consumers. Counts these, and with `removes_unused` deletes those that have no
 * subscriber and are not new. Deletes the ephemeral ones from the time in which the stream was frozen, so that their
 * mirrors ask for durable ones. */
struct source_consumers consumers_review_sources(struct consumers *consumers, bool removes_unused);

#endif
