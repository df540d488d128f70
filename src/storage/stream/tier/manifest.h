/* SPDX-License-Identifier: Apache-2.0 */
/* manifest — the objects of a stream as part of its replicated state (thebes/stream/tier.h). */
#ifndef THEBES_STREAM_MANIFEST_H
#define THEBES_STREAM_MANIFEST_H

#include "dirty_set.h"
#include "thebes/stream/tier.h"

struct machine;

struct manifest {
	struct buf folder;
	struct tier_object *objects; /* owned; their ranges rise and do not overlap */
	size_t count, cap;
	uint64_t uploaded_to, released_to;
	uint32_t erase_count;    /* secure deletes since TIER_BEGIN */
	uint32_t tail_erased_at; /* the number of the last one behind uploaded_to */
	struct dirty_set dirty;  /* by first sequence */
	uint64_t tracked_term, claimed_term;
	struct tier_object announced; /* first is 0: none */
	ARRAY(struct tier_object) retired;
	/* derived; not stored */
	uint64_t object_bytes, released_bytes;
};
void manifest_deinit(struct manifest *t);
const struct tier_object *manifest_object_from(const struct manifest *t, uint64_t seq);
static inline bool manifest_has_released(const struct manifest *t, uint64_t seq)
{
	return t->released_to > 0 && seq <= t->released_to;
}

/* The payload of RECORD_TIER. */
void manifest_record_encode(struct buf *b, enum tier_op op, const struct tier_object *object, struct slice more);
bool manifest_record_is_whole(struct slice payload);
void manifest_apply(struct machine *m, struct slice payload);
void manifest_note_erasure(struct manifest *t, uint64_t seq);
void manifest_note_removal(struct manifest *t, uint64_t seq, uint64_t bytes);
void manifest_count_released(struct machine *m); /* after many messages were removed at once */

/* Writes the keys 'm' and 'mt', and begins the capture of the keys 'n'. */
void manifest_mark_all(struct manifest *t);
void manifest_capture(const struct manifest *t, struct state_batch *batch); /* the values `m` and `mt` */
void manifest_write(const struct manifest *t, uint64_t first, struct state_batch *batch);
must_check enum err manifest_restore_head(struct manifest *t, struct slice value);
must_check enum err manifest_restore_tracking(struct manifest *t, struct slice value);
must_check enum err manifest_restore_object(struct manifest *t, uint64_t first, struct slice value);

#endif
