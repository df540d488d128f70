/* SPDX-License-Identifier: Apache-2.0 */
/* Interest retention: removes messages that no consumer needs any more, after a consumer was deleted or changed its
 * filter. The same for the jobs of a work queue that waited for a mirror or source. Messages that the consumer module
 * knows to be needed are not read. */
#include "sweep.h"

#include "thebes/stream/schedules.h"
#include "thebes/stream/sources.h"

/* A sweep over at most this many messages ends soon: stream_sync waits for it. */
enum { AWAITED_MSGS = 100 * 1000 };

static bool has_no_interest(struct sweep *w, const struct stream_msg *m)
{
	const struct machine *k = &w->stream->machine;
	if (stream_is_station_schedule(w->stream, m->seq)) return false;
	return !k->consumers || k->consumers->may_remove(k->consumers_arg, m);
}

/* ---- choosing the messages to read ---- */

void stream_narrow_set(struct stream *s, stream_narrow_fn *narrow) { s->narrow = narrow; }

bool stream_block_subjects(const struct stream *s, uint64_t seq, stream_block_subject_fn *each, void *arg)
{
	const struct subjects *t = &s->machine.subjects;
	const struct seq_block *k = seq_index_block(&s->machine.seqs, seq >> SEQ_BLOCK_SHIFT);
	const struct seq_block_subject *subjects = seq_block_subjects(k);
	for (uint32_t i = 0; i < k->subject_count; i++)
		if (!each(arg, subjects_name(t, subjects_by_id(t, subjects[i].id)), subjects[i].count)) return false;
	return true;
}

/* A message that is skipped was needed at that moment. The ack or the deletion that ends this need removes it, or starts
 * another sweep. */
struct narrowed_block {
	uint64_t checked_first, checked_end;
	uint64_t first, end; /* the checked messages that have to be read */
};

static void narrowed_block_set(struct narrowed_block *b, const struct stream *s, uint64_t seq, uint64_t *work)
{
	const struct seq_index *ix = &s->machine.seqs;
	b->first = b->checked_first = seq_index_next(ix, seq & ~(uint64_t)(SEQ_BLOCK_SEQS - 1), NULL, NULL);
	b->end = b->checked_end = u64_min(seq | (SEQ_BLOCK_SEQS - 1), ix->last_seq) + 1;
	spend(work, LOOK_WORK + s->narrow(s->machine.consumers_arg, &b->first, &b->end));
}

static uint64_t sweep_next_unproven(struct stream_read *r, uint64_t from, uint64_t *work)
{
	struct sweep *w = CONTAINER_OF(r, struct sweep, read);
	struct narrowed_block *b = w->selection;
	for (;;) {
		const uint64_t seq = seq_index_next(&w->stream->machine.seqs, from, NULL, NULL);
		if (seq == 0 || seq >= w->end) return 0;
		if (seq < b->checked_first || seq >= b->checked_end) { /* it goes back when a DROP is full */
			if (*work == 0) return seq;
			narrowed_block_set(b, w->stream, seq, work);
		}
		if (seq >= b->first && seq < b->end) return seq;
		from = seq < b->first ? b->first : b->checked_end;
	}
}

static struct sweep *sweep_new_without_interest(struct stream *s, struct stream_req *req, uint64_t from, uint64_t end)
{
	struct sweep *w = sweep_new(s, req, SLICE_NULL, from, end);
	w->selects = has_no_interest;
	if (!s->narrow) return w;
	w->candidate = sweep_next_unproven;
	w->selection = NEW(struct narrowed_block);
	return w;
}

/* ---- sweeps ---- */

void stream_sweep_without_interest(struct stream *s, struct stream_req *req)
{
	bool is_empty = s->machine.seqs.live == 0 && s->inflight.last_seq == s->machine.seqs.last_seq;
	if (!s->leading || is_empty || s->machine.config.retention != STREAM_INTEREST) {
		sweep_complete_later(s, req, s->leading ? OK : ERR_NOT_LEADER);
		return;
	}
	struct sweep *w =
		sweep_new_without_interest(s, req, u64_max(s->machine.seqs.first_seq, 1), s->inflight.last_seq + 1);
	w->is_awaited = s->machine.seqs.live <= AWAITED_MSGS;
	s->awaited_sweeps += w->is_awaited;
	/* A message in flight was admitted for a consumer that may have lost interest by the time the message is
	 * stored. */
	w->waits_for_inflight = s->inflight.last_seq > s->machine.seqs.last_seq;
	sweep_step(w);
}

void stream_sweep_jobs(struct stream *s, uint64_t first, uint64_t end, struct stream_req *req)
{
	first = u64_max(first, s->machine.seqs.first_seq);
	if (!s->leading || first >= end) {
		sweep_complete_later(s, req, s->leading ? OK : ERR_NOT_LEADER);
		return;
	}
	sweep_step(sweep_new_without_interest(s, req, first, end));
}

bool stream_reserve_for_pair(struct stream *s, size_t bytes)
{
	const struct record empty = { .kind = RECORD_CONSUMER };
	stream_flush(s);
	uint64_t most = u64_min(BATCH_BYTES_MAX, s->options.groups->options.entry_bytes_max);
	return s->leading && !s->open &&
	       bytes + 2 * record_bytes(&empty) <= most - most / 8; /* the batch has a header */
}
