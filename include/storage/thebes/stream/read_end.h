/* SPDX-License-Identifier: Apache-2.0 */
/* stream/read_end — a read of several messages takes up to a megabyte from the disk, since its reader usually continues.
 * A reader that will not continue sets an end. */
#ifndef THEBES_STREAM_READ_END_H
#define THEBES_STREAM_READ_END_H

#include "thebes/stream/read.h"

/* Call it before the read is started: it ends before this sequence. ERR_NOT_FOUND: there is no such message below it. */
void stream_read_end_at(struct stream *s, struct stream_read *r, uint64_t end);

#endif
