/* SPDX-License-Identifier: Apache-2.0 */
/* kept_segments — selects the segments that an install takes over from the generation before it (S30). */
#ifndef THEBES_LOG_KEPT_SEGMENTS_H
#define THEBES_LOG_KEPT_SEGMENTS_H

#include "log_group.h"
#include "thebes/log_keep.h"

/* Returns true if the group is intact, and has enough to keep for the price of a checkpoint. */
bool kept_segments_are_worth_it(const struct log_group *g);
/* Returns true if the entries up to `index` are in sealed segments. */
bool kept_segments_are_sealed(const struct log_group *g, uint64_t index);
/* Returns the end of the last sealed segment that has no entry behind `index`. */
struct log_kept kept_segments_end(const struct log_group *g, uint64_t index);
/* Adds the group's present segments up to `end` to an empty list, as rows for the next generation. Returns false if they
 * cannot be kept any more. */
must_check bool kept_segments_list(const struct log_group *g, struct log_kept end, struct segment_list *out);

#endif
