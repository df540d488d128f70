/* SPDX-License-Identifier: Apache-2.0 */
/* stream/hold — stops the tasks of a stream's leader that carry messages between streams: its mirror or sources store
 * nothing, and the flows that read it begin no batch. Clients are not affected. While several streams are held, their
 * views fit together (docs/internals/backups.md). */
#ifndef THEBES_STREAM_HOLD_H
#define THEBES_STREAM_HOLD_H

#include "thebes/stream.h"

#define STREAM_HOLD_POLL_NS MILLIS(10) /* a held task looks again after this time */

struct stream_hold { /* the caller's memory */
	struct list link;
	struct stream *stream; /* borrowed; NULL once the hold has ended, which it also does with the leadership */
	bool is_settled;       /* set by the caller: a flow that is still in a batch stands still from now on */
};
void stream_hold_begin(struct stream *s, struct stream_hold *h); /* on the leader */
void stream_hold_end(struct stream_hold *h);                     /* no effect if it has ended */
bool stream_is_held(const struct stream *s);
bool stream_has_settled_hold(const struct stream *s);

#endif
