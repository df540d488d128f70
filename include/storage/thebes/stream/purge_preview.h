/* SPDX-License-Identifier: Apache-2.0 */
/* stream/purge_preview — what a purge of the oldest messages would remove. */
#ifndef THEBES_STREAM_PURGE_PREVIEW_H
#define THEBES_STREAM_PURGE_PREVIEW_H

#include "thebes/stream/state.h"

/* Returns the lowest sequence with exactly `keep` live messages at or above it; the first one if there are fewer. */
uint64_t stream_first_seq_to_keep(const struct stream *s, uint64_t keep);
uint64_t stream_count_below(const struct stream *s, uint64_t seq); /* of live messages */

#endif
