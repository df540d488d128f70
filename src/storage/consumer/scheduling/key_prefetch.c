/* SPDX-License-Identifier: Apache-2.0 */
/* Keys that were published in bursts are far apart in the log. When they take turns, the cache of reads cannot hold an
 * entry for each, and every job would read a whole one. So a key reads only its own part of an entry, from where
 * its last read has ended, and keeps copies of the messages for its next turns.
 *
 * The window of a read begins small and doubles, so that the first keys do not take the memory of those that the search
 * finds later. */
#include "scheduling/key_backlog.h"
#include "scheduling/scheduling.h"

enum { PREFETCH_BYTES_MIN = 4 * 1024, PREFETCH_BYTES_MAX = 64 * 1024, PREFETCH_MSGS_MAX = 256 };
enum { COPIES_BYTES_MAX = 64 << 20, COPIES_BUDGET_PARTS = 8 }; /* of one consumer */
enum { BURST_DISTANCE_MAX = 8 };                               /* between two messages of a burst */
enum { SPAN_SLACK_BYTES = 1024 };                              /* records differ in size */

struct prefetched {
	size_t bytes; /* with the content of the messages, which follows them */
	uint32_t refs, at, count;
	struct stream_msg msgs[];
};

/* ---- copies ---- */

void prefetched_unref(struct prefetched *p)
{
	if (--p->refs == 0) mem_free(p);
}

void key_prefetch_drop(struct consumer *c, struct key_prefetch *p)
{
	if (!p->copies) return;
	keys_recharge(c, &c->order->prefetched_bytes, p->copies->bytes, 0);
	prefetched_unref(p->copies);
	p->copies = NULL;
}

void key_prefetch_trim(struct consumer *c, struct key_prefetch *p)
{
	const struct prefetched *copies = p->copies;
	if (copies && !seq_set_has(&c->lanes->deferred, copies->msgs[copies->count - 1].seq)) key_prefetch_drop(c, p);
}

static size_t msg_copy_bytes(const struct stream_msg *m)
{
	return sizeof *m + m->subject.n + m->header.n + m->payload.n + m->lineage.n;
}

static struct slice slice_copy_to(uint8_t **to, struct slice s)
{
	if (s.n == 0) return SLICE_NULL;
	const struct slice copy = slice_of(memcpy(*to, s.p, s.n), s.n);
	*to += s.n;
	return copy;
}

static struct prefetched *prefetched_new(const struct stream_msg *const *msgs, uint32_t count, size_t bytes)
{
	struct prefetched *p = mem_alloc(sizeof *p + bytes);
	uint8_t *to = (uint8_t *)(p->msgs + count);
	*p = (struct prefetched) { .bytes = sizeof *p + bytes, .refs = 1, .count = count };
	for (uint32_t i = 0; i < count; i++) {
		struct stream_msg *m = &p->msgs[i];
		*m = *msgs[i];
		m->subject = slice_copy_to(&to, m->subject);
		m->header = slice_copy_to(&to, m->header);
		m->payload = slice_copy_to(&to, m->payload);
		m->lineage = slice_copy_to(&to, m->lineage);
	}
	return p;
}

const struct stream_msg *keys_find_prefetched(struct consumer *c, unsigned lane, struct prefetched **ref)
{
	const struct key_backlog *b = keys_first_ready(c, lane)->backlog;
	const uint64_t seq = b->lanes[lane].first;
	struct prefetched *p = b->prefetch.copies;
	while (p && p->at + 1 < p->count && p->msgs[p->at].seq < seq) p->at++;
	if (!p || p->msgs[p->at].seq != seq) return NULL;

	p->refs++;
	*ref = p;
	return &p->msgs[p->at];
}

/* ---- reads ---- */

/* Returns the size of the copies that the key's next read may leave: at most an equal share of the consumer's. */
static size_t prefetch_window_bytes(const struct consumer *c, const struct key_prefetch *p)
{
	const struct order *o = c->order;
	const size_t most = size_min(COPIES_BYTES_MAX, consumer_budget_bytes(c) / COPIES_BUDGET_PARTS);
	const size_t grown = size_min(size_max((size_t)p->window_bytes * 2, PREFETCH_BYTES_MIN), PREFETCH_BYTES_MAX);
	if (o->prefetched_bytes >= most || !consumer_has_spare_memory(c)) return 0;
	return size_min(grown, most / o->backlog_count);
}

/* Returns the number of sequences, at most `most`, from the first of the queue to the last one of its burst. */
static uint32_t seq_queue_burst_length(const struct seq_queue *q, uint64_t most)
{
	uint64_t last = q->first;
	for (struct seq_cursor at = seq_queue_begin(q); at.seq; seq_cursor_advance(&at)) {
		if (at.seq - last > BURST_DISTANCE_MAX || at.seq - q->first >= most) break;
		last = at.seq;
	}
	return (uint32_t)(last - q->first + 1);
}

void keys_aim_read(struct consumer *c, unsigned lane, struct stream_read *r)
{
	const struct key_backlog *b = keys_first_ready(c, lane)->backlog;
	const struct record_place next = b->prefetch.next_place;
	const size_t window_bytes = prefetch_window_bytes(c, &b->prefetch);
	const uint64_t fitting = window_bytes / (sizeof(struct stream_msg) + next.bytes);
	ASSERT(r->from == b->lanes[lane].first);
	r->max_msgs = seq_queue_burst_length(&b->lanes[lane], u64_min(fitting + 1, PREFETCH_MSGS_MAX));
	r->max_bytes = window_bytes + next.bytes + 1;

	const uint64_t distance = r->from - b->prefetch.next_seq;
	if (next.bytes == 0 || distance >= BURST_DISTANCE_MAX) return;
	const uint64_t span_bytes = (distance + r->max_msgs) * next.bytes + next.bytes / 2 + SPAN_SLACK_BYTES;
	r->place = next;
	r->place.bytes = (uint32_t)u64_min(span_bytes, next.body_bytes - next.offset);
}

void keys_keep_read(struct consumer *c, unsigned lane, const struct stream_read *r)
{
	struct key_backlog *b = keys_first_ready(c, lane)->backlog;
	struct key_prefetch *p = &b->prefetch;
	struct seq_cursor at = seq_queue_begin(&b->lanes[lane]);
	const struct stream_msg *kept[PREFETCH_MSGS_MAX], *last = &r->msgs[0];
	uint32_t count = 0;
	size_t bytes = 0;
	ASSERT(r->count <= PREFETCH_MSGS_MAX && last->seq == at.seq);
	key_prefetch_drop(c, p);
	p->window_bytes = (uint32_t)prefetch_window_bytes(c, p);

	for (const struct stream_msg *m = r->msgs + 1; m < r->msgs + r->count; m++) {
		while (at.seq && at.seq < m->seq) seq_cursor_advance(&at);
		if (at.seq != m->seq) continue;
		if (bytes + msg_copy_bytes(m) > p->window_bytes) break;
		bytes += msg_copy_bytes(m);
		kept[count++] = last = m;
	}
	p->next_seq = last->seq + 1;
	p->next_place = last->place;
	p->next_place.offset += last->place.bytes;
	if (count == 0) return;

	p->copies = prefetched_new(kept, count, bytes);
	keys_recharge(c, &c->order->prefetched_bytes, 0, p->copies->bytes);
}
