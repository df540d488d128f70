/* SPDX-License-Identifier: Apache-2.0 */
/* skip_list — the skipped sequences of a stream, and the labels for which it has skipped, as plain data. The payload of a
 * RECORD_SKIPS adds to the list, and the value `gs` of the state store is all of it:
 *
 *   i64 time of the last skip, or 0 | u32 labels | u32 ranges | labels × u64 | ranges × { u64 first | u64 last } */
#ifndef THEBES_STREAM_SKIP_LIST_H
#define THEBES_STREAM_SKIP_LIST_H

#include "thebes/stream/skips.h"

enum { SKIP_LIST_MAX = 64 }; /* of labels, and of ranges. The oldest ones are dropped */
enum { SKIP_LIST_HEAD_BYTES = 16, SKIP_RANGE_BYTES = 16 };

/* Zeroed: empty. */
struct skip_list {
	uint64_t *labels;            /* owned: oldest first */
	struct stream_range *ranges; /* owned: rising, not touching */
	uint32_t label_count, range_count;
	int64_t skipped_ns;
};
void skip_list_deinit(struct skip_list *l);
bool skip_list_has_label(const struct skip_list *l, uint64_t label);
void skip_list_add_range(struct skip_list *l, struct stream_range range);
void skip_list_cut(struct skip_list *l, uint64_t last_seq); /* drops the sequences above it */
uint64_t skip_list_count(const struct skip_list *l, uint64_t first, uint64_t last);

void skip_list_encode(struct buf *b, const struct skip_list *l);
bool skip_list_is_whole(struct slice bytes);
bool skip_list_add_encoded(struct skip_list *l, struct slice bytes); /* false: they are invalid, and nothing is added */

#endif
