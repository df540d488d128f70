/* SPDX-License-Identifier: Apache-2.0 */
/* stream/clock — stored times that are ahead of the clock, because a leader's clock was wrong, or because a mirror or a
 * restore has brought them (docs/internals/clocks.md). */
#ifndef THEBES_STREAM_CLOCK_H
#define THEBES_STREAM_CLOCK_H

#include "thebes/base.h"

/* Over a step back of at most this, or a change to a leader whose clock is so much behind, times continue to rise. */
#define CLOCK_SLACK_NS ((int64_t)SECONDS(2))

static inline bool time_is_ahead(int64_t time_ns, int64_t now_ns)
{
	return time_ns > now_ns && (uint64_t)time_ns - (uint64_t)now_ns > (uint64_t)CLOCK_SLACK_NS;
}

struct stream;
/* Returns how often this replica, as the leader, has found that stored times may be ahead of its clock. */
uint64_t stream_clock_findings(const struct stream *s);

#endif
