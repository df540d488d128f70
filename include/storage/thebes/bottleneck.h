/* SPDX-License-Identifier: Apache-2.0 */
/* bottleneck — decides whether a disk or a link would limit the load if nothing were packed. Packing relieves it, so its
 * backlog is no answer. Its cost for a byte is measured while it is busy, and compared with the rate of unpacked bytes.
 * Part of the module log. */
#ifndef THEBES_BOTTLENECK_H
#define THEBES_BOTTLENECK_H

#include "thebes/base.h"

enum { BOTTLENECK_TRANSFER_BYTES_MIN = 64 * 1024 }; /* the time of a smaller transfer is mostly latency */

/* Zeroed when new. */
struct bottleneck {
	uint64_t window_ns;            /* when the current window began */
	uint64_t busy_ns, busy_bytes;  /* in it: the transfers that were timed */
	uint64_t plain_bytes;          /* in it: all transfers, unpacked */
	uint64_t previous_ns_per_kib;  /* of the window before; 0: it was not busy */
	uint64_t ns_per_kib, known_ns; /* the cost, and when it was last measured */
	uint64_t limits_until_ns;
};

struct bottleneck_sample {
	uint64_t plain_bytes;
	uint64_t busy_ns, busy_bytes; /* the time that so many stored bytes took, without latency; 0: not known */
};
/* Adds a completed transfer. A device that needs less than `slow_ns_per_byte` does not become the limit, because packing
 * would gain too little. Below half of that it ceases to be. */
void bottleneck_add(struct bottleneck *b, struct bottleneck_sample sample, uint64_t slow_ns_per_byte, uint64_t now_ns);
static inline bool bottleneck_is_limit(const struct bottleneck *b, uint64_t now_ns)
{
	return now_ns < b->limits_until_ns;
}

#endif
