/* SPDX-License-Identifier: Apache-2.0 */
/* parts — the codec of thebes/consumer_parts.h, and those who follow the changes of a large consumer:
 *
 *   parts.c           encodes, compares and applies parts
 *   capture_blocks.c  checkpoints write only the blocks of pending messages that have changed
 *   view.c            backups read the state of one moment
 *   delta.c           regions get the changes since their cursor */
#ifndef THEBES_CONSUMER_PARTS_INTERNAL_H
#define THEBES_CONSUMER_PARTS_INTERNAL_H

#include "state/state.h"
#include "thebes/consumer_parts.h"

/* parts.c */
enum { PENDING_ROW_BYTES = 32 };
/* Appends a pending message as the state store and parts have it. Returns the number of rows. */
uint32_t pending_row_append(struct buf *b, const struct pending *p);
uint64_t pending_row_seq(struct slice rows);
/* Advances *rows past one message. Unless `c` is NULL or has that message, adds it and returns it; else NULL. */
struct pending *pending_row_take(struct slice *rows, struct consumer *c);

struct part_source {
	struct consumer *consumer;
	const struct seq_set *given_up, *ahead; /* borrowed: those of the consumer, or earlier ones */
};
struct part_source part_source_of(struct consumer *c);
uint64_t part_next_seq(const struct part_source *s, uint64_t from); /* that has any state; 0: none */
/* Returns the end of the longest range from `first` on that fits into a part, at most `last`. */
uint64_t part_end(const struct part_source *s, uint64_t first, uint64_t last);
/* Appends the part that begins at `first`, and returns its end. */
uint64_t part_append(struct buf *b, const struct part_source *s, uint64_t first, uint64_t last);
/* For a range that fits into a part. Replicas have the same digest, although their times differ a little. */
uint64_t part_digest(const struct part_source *s, uint64_t first, uint64_t last);
uint64_t consumer_finished_seq(const struct consumer *c); /* see struct consumer_delta */
/* Applies a PARTS record. Returns false if it is invalid. */
must_check bool consumer_take_parts(struct consumer *c, struct slice record);

/* capture_blocks.c */
/* Begins a capture of the pending messages in blocks. Returns false if they are captured whole instead. */
must_check bool capture_blocks_begin(struct consumer *c, struct state_batch *batch, bool all);
void capture_blocks_checkpointed(struct consumer *c);
void capture_blocks_restore(struct consumer *c, uint32_t chunk, struct slice rows);
void capture_blocks_note(struct consumer *c, uint64_t seq);
void capture_blocks_end(struct consumer *c); /* finishes its capture; the next one writes everything */
void capture_blocks_free(struct consumer *c);
/* capture.c */
void capture_chunk_write(struct state_batch *batch, const struct consumer *c, uint32_t chunk, struct slice value);

/* view.c */
void views_note(struct consumer *c, uint64_t seq);
void views_detach(struct consumer *c); /* those that have not read everything fail */

/* delta.c */
void change_log_note(struct consumer *c, uint64_t seq);
void change_log_free(struct consumer *c);

/* Call it before an applied record changes what the consumer has about this message. */
static inline void consumer_note_change(struct consumer *c, uint64_t seq)
{
	if (c->capture.blocks) capture_blocks_note(c, seq);
	if (c->views) views_note(c, seq);
	if (c->change_log) change_log_note(c, seq);
}

/* The same for any number of messages. */
static inline void consumer_note_all_changed(struct consumer *c)
{
	capture_blocks_end(c);
	views_detach(c);
	change_log_free(c);
}

#endif
