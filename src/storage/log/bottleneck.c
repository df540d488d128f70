/* SPDX-License-Identifier: Apache-2.0 */
/* bottleneck — measures in windows of at least 100 ms. docs/internals/storage.md#when-a-batch-is-packed has the rules. */
#include "thebes/bottleneck.h"

#define BOTTLENECK_WINDOW_NS MILLIS(100)
#define BOTTLENECK_HOLD_NS MILLIS(500)   /* bridges the pauses of a load */
#define BOTTLENECK_MEMORY_NS SECONDS(10) /* then a cost is measured again, with plain batches if need be */

/* A single stall proves nothing, so the cost is the lower one of two busy windows in a row. */
static void bottleneck_measure(struct bottleneck *b, uint64_t window_ns, uint64_t now_ns)
{
	const bool is_busy = b->busy_bytes && b->busy_ns >= window_ns / 4;
	const uint64_t ns_per_kib = is_busy ? b->busy_ns * KIB / b->busy_bytes : 0;
	if (ns_per_kib && b->previous_ns_per_kib) {
		b->ns_per_kib = u64_min(ns_per_kib, b->previous_ns_per_kib);
		b->known_ns = now_ns;
	}
	if (now_ns - b->known_ns > BOTTLENECK_MEMORY_NS) b->ns_per_kib = 0;
	b->previous_ns_per_kib = ns_per_kib;
}

void bottleneck_add(struct bottleneck *b, struct bottleneck_sample sample, uint64_t slow_ns_per_byte, uint64_t now_ns)
{
	b->plain_bytes += sample.plain_bytes;
	b->busy_ns += sample.busy_ns;
	b->busy_bytes += sample.busy_bytes;
	const uint64_t window_ns = now_ns - b->window_ns;
	if (window_ns < BOTTLENECK_WINDOW_NS) return;

	bottleneck_measure(b, window_ns, now_ns);
	/* A relieved device is cheaper: the journal shares the disk with smaller checkpoints. */
	const bool is_slow = b->ns_per_kib >= slow_ns_per_byte * KIB / (bottleneck_is_limit(b, now_ns) ? 2 : 1);
	if (is_slow && b->plain_bytes / KIB * b->ns_per_kib >= window_ns / 2)
		b->limits_until_ns = now_ns + BOTTLENECK_HOLD_NS + window_ns;
	b->window_ns = now_ns;
	b->plain_bytes = b->busy_ns = b->busy_bytes = 0;
}
