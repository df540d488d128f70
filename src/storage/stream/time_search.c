/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the first message from a time on by binary search. Times rise with the sequence, except where a clock was wrong:
 * a time that is ahead of the clock, or below that of an earlier message, does not show on which side the result is. The
 * next message with a plausible time decides then. */
#include "stream_internal.h"

/* ---- the next message with a plausible time ---- */

void time_probe_init(struct time_probe *p, uint64_t from, uint64_t end, int64_t min_ns, int64_t max_ns)
{
	*p = (struct time_probe) { .low = from, .high = end, .stride = 1, .min_ns = min_ns, .max_ns = max_ns };
}

/* The steps double until they have passed the implausible messages, and then halve. */
uint64_t time_probe_next(const struct time_probe *p)
{
	if (p->low >= p->high) return 0;
	return p->low + u64_min(p->stride - 1, (p->high - p->low) / 2);
}

void time_probe_take(struct time_probe *p, const struct stream_read *r)
{
	const struct stream_msg *m = r->result == OK && r->msgs[0].seq < p->high ? &r->msgs[0] : NULL;
	if (m && (m->time_ns < p->min_ns || m->time_ns > p->max_ns)) {
		p->low = m->seq + 1;
		if (p->stride <= UINT64_MAX / 2) p->stride *= 2;
		return;
	}
	p->high = r->from;
	if (!m) return;
	p->seq = m->seq;
	p->time_ns = m->time_ns;
}

/* ---- the search ---- */

static void time_search_read_done(struct stream_read *r);

/* Reads the next message of the probe, or the first one of the upper half. Returns true if the search has ended
 * instead. */
static bool time_search_step(struct stream_time_search *q)
{
	if (q->low >= q->high) return true;
	q->read = (struct stream_read) { .done = time_search_read_done,
		.from = q->doubted_seq ? time_probe_next(&q->probe) : q->low + (q->high - q->low) / 2,
		.max_msgs = 1 };
	stream_read_start(q->stream, &q->read);
	return false;
}

static void time_search_note_earlier(struct stream_time_search *q, int64_t time_ns)
{
	if (time_ns <= q->probe.max_ns && time_ns > q->probe.min_ns + CLOCK_SLACK_NS)
		q->probe.min_ns = time_ns - CLOCK_SLACK_NS;
}

/* Continues behind the message if it is older, else before the middle. */
static void time_search_divide(struct stream_time_search *q, uint64_t seq, int64_t time_ns)
{
	if (seq && time_ns < q->time_ns) {
		q->older_seq = seq;
		q->low = seq + 1;
		time_search_note_earlier(q, time_ns);
		return;
	}
	q->high = q->low + (q->high - q->low) / 2;
	if (seq) q->seq = seq;
}

/* A message that is ahead is older than the plausible one behind it, and may be newer than all before it. */
static void time_search_end_probe(struct stream_time_search *q)
{
	const struct time_probe *p = &q->probe;
	const bool is_older = p->seq && p->time_ns < q->time_ns;
	if (q->doubted_ns > p->max_ns && !is_older)
		time_search_divide(q, q->doubted_seq, q->doubted_ns);
	else
		time_search_divide(q, p->seq, p->time_ns);
	q->doubted_seq = 0;
}

static void time_search_take(struct stream_time_search *q, const struct stream_read *r)
{
	struct time_probe *p = &q->probe;
	const struct stream_msg *m = r->result == OK && r->msgs[0].seq < q->high ? &r->msgs[0] : NULL;
	if (q->doubted_seq) {
		time_probe_take(p, r);
	} else if (m && (m->time_ns < p->min_ns || m->time_ns > p->max_ns)) {
		q->doubted_seq = m->seq;
		q->doubted_ns = m->time_ns;
		time_probe_init(p, m->seq + 1, q->high, p->min_ns, p->max_ns);
	} else {
		time_search_divide(q, m ? m->seq : 0, m ? m->time_ns : 0);
	}
	if (q->doubted_seq && time_probe_next(p) == 0) time_search_end_probe(q);
}

static void time_search_read_done(struct stream_read *r)
{
	struct stream_time_search *q = CONTAINER_OF(r, struct stream_time_search, read);
	if (r->result == OK || r->result == ERR_NOT_FOUND)
		time_search_take(q, r);
	else
		q->result = r->result; /* an unreadable message may be the one that is searched */
	stream_read_release(r);
	if (q->result != OK || time_search_step(q)) q->done(q);
}

bool stream_time_search_start(struct stream *s, struct stream_time_search *q)
{
	q->stream = s;
	q->result = OK;
	q->low = u64_max(s->machine.seqs.first_seq, 1);
	q->seq = q->high = s->machine.seqs.last_seq + 1;
	q->doubted_seq = q->older_seq = 0;
	q->probe = (struct time_probe) { .max_ns = io_wall_ns(s->options.io) + CLOCK_SLACK_NS };
	time_search_note_earlier(q, s->machine.first_time_ns);
	return time_search_step(q);
}
