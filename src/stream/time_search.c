/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the first message from a time on by binary search, because the time rises with the sequence. */
#include "stream_internal.h"

static void time_search_read_done(struct stream_read *r);

/* Reads the first message of the upper half. Returns true if the search has ended instead. */
static bool time_search_step(struct stream_time_search *q)
{
	if (q->low >= q->high) return true;
	q->read = (struct stream_read) {
		.done = time_search_read_done, .from = q->low + (q->high - q->low) / 2, .max_msgs = 1
	};
	stream_read_start(q->stream, &q->read);
	return false;
}

static void time_search_read_done(struct stream_read *r)
{
	struct stream_time_search *q = CONTAINER_OF(r, struct stream_time_search, read);
	enum err e = r->result;
	uint64_t seq = e == OK && r->msgs[0].seq < q->high ? r->msgs[0].seq : 0;
	if (seq && r->msgs[0].time_ns < q->time_ns) {
		q->low = seq + 1;
	} else {
		q->high = r->from;
		if (seq) q->seq = seq;
	}
	stream_read_release(r);
	if (e != OK && e != ERR_NOT_FOUND) q->result = e; /* an unreadable message may be the one that is searched */
	if (q->result != OK || time_search_step(q)) q->done(q);
}

bool stream_time_search_start(struct stream *s, struct stream_time_search *q)
{
	q->stream = s;
	q->result = OK;
	q->low = u64_max(s->machine.seqs.first_seq, 1);
	q->seq = q->high = s->machine.seqs.last_seq + 1;
	return time_search_step(q);
}
