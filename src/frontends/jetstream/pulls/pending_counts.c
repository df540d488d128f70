/* SPDX-License-Identifier: Apache-2.0 */
/* The last number of an ack subject tells a worker how many messages still wait, and a draining one stops at 0.
 * A dispatcher replaces that of the partition by the sum of the counts that it has last received from each.
 *
 * A sum above 0 may be out of date. A sum of 0 must not be: it needs a count of each partition from a request that was
 * sent after the pull came, or a watch that has had the time to answer. So a new pull that may take the last known
 * message waits for those counts, at most for COUNT_WAIT_NS. Without them, its last delivery has the count 1. */
#include "pulls/dispatcher.h"

#define COUNT_WAIT_NS DISPATCHER_TICK_NS

void part_set_pending(struct dispatcher *d, const struct sub_pull *s, uint64_t pending)
{
	struct dispatcher_part *part = &d->parts[s->index];
	pending = u64_min(pending, INT64_MAX / STATION_PARTITIONS_MAX);
	ASSERT(d->pending >= part->pending);
	d->pending = d->pending - part->pending + pending;
	part->pending = pending;
	part->counted = u64_max(part->counted, s->number);
}

static uint64_t client_pull_age_ns(const struct client_pull *p)
{
	return io_now_ns(dispatcher_io(p->dispatcher)) - p->arrival_ns;
}

bool part_needs_count(const struct dispatcher *d, const struct dispatcher_part *part)
{
	return part->has_leader && !part_has_failed(part) && part->pending == 0 && part->counted < d->count_from;
}

bool pulls_await_counts(struct dispatcher *d, const struct client_pull *oldest, uint64_t credit)
{
	const uint64_t age_ns = client_pull_age_ns(oldest);
	if (d->fixed_count || d->part_count == 1 || age_ns >= COUNT_WAIT_NS) return false;

	bool lacks_count = false, has_unknown = false, has_retries = false;
	d->count_from = oldest->arrival + 1;
	for (const struct dispatcher_part *part = d->parts; part < d->parts + d->part_count; part++) {
		credit += part->lent;
		lacks_count |= part_needs_count(d, part);
		has_retries |= part->ready && part->pending == 0; /* no count tells which of them is the last */
		has_unknown |= part->has_leader && part->state == PART_UNKNOWN;
	}

	const bool waits = lacks_count && !has_retries && (has_unknown || d->pending <= credit);
	if (waits)
		dispatcher_tick_within(d, COUNT_WAIT_NS - age_ns);
	else
		d->count_from = 0;
	return waits;
}

static bool part_is_known_empty(const struct dispatcher_part *part, const struct client_pull *p)
{
	if (!part->exists || part->state == PART_MISSING) return true;
	if (!part->has_leader || part->state != PART_SERVING) return false;
	return part->counted > p->arrival || (part->watch && !part->poll && client_pull_age_ns(p) >= COUNT_WAIT_NS);
}

struct slice delivery_count_all(
	const struct dispatcher *d, const struct sub_pull *s, struct slice ack_subject, char text[ACK_SUBJECT_BYTES])
{
	uint64_t pending = d->pending;
	for (unsigned i = 0; i < d->part_count && pending == 0; i++)
		pending = i != s->index && !part_is_known_empty(&d->parts[i], s->pull);
	if (d->fixed_count || pending == d->parts[s->index].pending) return ack_subject;

	size_t n = ack_subject.n;
	while (n && ack_subject.p[n - 1] != '.') n--;
	if (n + U64_TEXT_MAX > ACK_SUBJECT_BYTES) return ack_subject;
	memcpy(text, ack_subject.p, n);
	return slice_of(text, n + u64_text(text + n, pending));
}
