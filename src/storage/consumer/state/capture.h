/* SPDX-License-Identifier: Apache-2.0 */
/* capture — consumers in the state store. capture.c has the format. */
#ifndef THEBES_CONSUMER_CAPTURE_H
#define THEBES_CONSUMER_CAPTURE_H

#include "state/state.h"

enum { PENDING_CHUNK = 512 }; /* messages in a chunk */
/* The first chunks of the sets. */
#define CHUNK_LAST_PER_SUBJECT ((uint32_t)1 << 31)
#define CHUNK_GIVEN_UP (CHUNK_LAST_PER_SUBJECT | (uint32_t)1 << 30)
#define CHUNK_AHEAD (CHUNK_GIVEN_UP | (uint32_t)1 << 29)

/* ---- writing: operations of struct stream_consumer_ops ---- */

void consumers_capture(struct consumers *consumers, struct state_batch *batch, bool all);
must_check bool consumers_capture_more(void *arg, struct state_batch *batch, uint64_t *work); /* capture_blocks.c */
void consumers_checkpointed(struct consumers *consumers);

/* Appends the end of chunk 0. `covered_from_sseq` is NULL unless the consumer is that of a queue. */
void stored_head_append_end(
	struct buf *b, bool is_local, const struct consumer_missed *missed, const uint64_t *covered_from_sseq);

/* ---- reading. With `is_record`, the value is from a RESTORE record ---- */

must_check bool capture_key_parse(struct slice key, uint32_t *id, uint32_t *chunk);
void interest_restore(struct consumers *consumers, struct slice value); /* of the id 0 */

/* The first chunk, which has everything but further pending messages and sets. */
struct stored_head {
	struct slice value, json, rows, last_word;
	struct consumer_missed missed;
	struct slice ahead;            /* of a NEW_HEAD record that has positions; else empty */
	struct consumer_config config; /* owned */
};
/* These return false if the bytes are invalid; nothing has to be freed then. */
must_check bool stored_head_parse(struct stored_head *h, struct slice value);
must_check bool stored_head_parse_record(struct stored_head *h, struct slice record); /* NEW_HEAD */

/* Gives a new consumer everything but the configuration. */
void consumer_restore_head(struct consumer *c, const struct stored_head *h, bool is_record);
void consumer_restore_chunk(struct consumer *c, uint32_t chunk, struct slice value, bool is_record); /* a later one */
void consumer_replace_positions(struct consumer *c, const struct stored_head *h); /* if the record has any */

#endif
