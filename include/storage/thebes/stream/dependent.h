/* SPDX-License-Identifier: Apache-2.0 */
/* dependent — for a record whose request also reports on the records before it. A proposal that starts a new batch
 * proposes the open one first, and the log may refuse that batch and still accept the new one. */
#ifndef THEBES_STREAM_DEPENDENT_H
#define THEBES_STREAM_DEPENDENT_H

#include "thebes/stream/propose.h"

/* Makes space for a record that does not grow the stream, and for the finished jobs that go with it (finished.h; may be
 * empty). A barrier has no payload. OK: the record is applied only if those of the open batch are. ERR_NO_SPACE,
 * ERR_FULL: the log has refused these, and their requests are complete. */
must_check enum err stream_reserve_for_dependent(struct stream *s, struct slice finished, size_t payload_bytes);

#endif
