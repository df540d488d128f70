/* SPDX-License-Identifier: Apache-2.0 */
/* reserve — for writers whose records also contain acknowledgements and removals. On a full disk they limit their growth
 * themselves, and store the rest in the space that is kept for such work. */
#ifndef THEBES_STREAM_RESERVE_H
#define THEBES_STREAM_RESERVE_H

#include "thebes/stream/propose.h"

/* Returns true on the leader if the largest entry would be refused for lack of disk space. */
bool stream_needs_reserve(const struct stream *s);
/* Tells how much of the reserve is left: see group_disk_admits. */
enum log_admission stream_disk_admits(const struct stream *s);
/* As stream_entry_begin for one message, which is admitted as LOG_ADMIT_FIRES. */
must_check enum err stream_entry_begin_in_reserve(struct stream *s, uint64_t bytes);

#endif
