/* SPDX-License-Identifier: Apache-2.0 */
/* reserve — for the only writer of a stream whose messages also record acknowledgements and removals. On a full disk
 * it refuses growth itself, and stores the rest in the space that is kept for such work. */
#ifndef THEBES_STREAM_RESERVE_H
#define THEBES_STREAM_RESERVE_H

#include "thebes/stream/propose.h"

/* Returns true on the leader if the largest entry would be refused for lack of disk space. */
bool stream_needs_reserve(const struct stream *s);
/* As stream_entry_begin for one message, which is admitted as LOG_ADMIT_FIRES. */
must_check enum err stream_entry_begin_in_reserve(struct stream *s, uint64_t bytes);

#endif
