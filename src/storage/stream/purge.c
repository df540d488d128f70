/* SPDX-License-Identifier: Apache-2.0 */
/* Removes messages on request: one by its sequence (MSG.DELETE), or all that a purge names (STREAM.PURGE). */
#include "sweep.h"

#include "thebes/stream/purge_preview.h"
#include "thebes/wire.h"

void stream_delete_msg(struct stream *s, uint64_t seq, bool erase, struct stream_req *req)
{
	if (diag_fault(s->options.diag, FAULT_bug_delete_not_logged)) {
		req->seq = 1;
		stream_sync(s, req);
		return;
	}
	struct sweep *w = sweep_new(s, req, SLICE_NULL, seq, seq + 1);
	const struct dead_entry *held = sorted_map_get(&s->machine.dead_letters.by_seq, seq);
	w->erases = erase;
	if (erase && held && !stream_is_live(s, seq)) {
		drop_begin(&w->drop, 0);
		drop_add(&w->drop, seq, held->letter.bytes, held->letter.subject);
		w->removed = 1; /* not in `msgs`, which admission subtracts from the stream's messages */
		w->next = w->end;
		sweep_propose_first(w, false);
		return;
	}
	const struct finished_entry *job = erase ? stream_finished_find(s, seq) : NULL;
	if (job && stream_is_live(s, job->last_seq)) { /* another group has not finished it */
		w->next = job->last_seq;
		w->end = job->last_seq + 1;
	} else if (job) {
		drop_begin(&w->drop, 0);
		drop_add(&w->drop, seq, 0, SLICE(""));
		w->removed = 1;
		w->next = w->end;
		sweep_propose_first(w, false);
		return;
	}
	sweep_step(w);
}

uint64_t stream_count_below(const struct stream *s, uint64_t seq)
{
	uint64_t bytes;
	return seq_index_live_in(&s->machine.seqs, 0, seq ? seq - 1 : 0, &bytes);
}

uint64_t stream_first_seq_to_keep(const struct stream *s, uint64_t keep)
{
	const struct seq_index *ix = &s->machine.seqs;
	if (keep >= ix->live) return ix->first_seq;
	uint64_t go = ix->live - keep, seq = ix->first_seq;
	while (go) { /* whole blocks first */
		const struct seq_block *k = seq_index_block_from(ix, seq >> SEQ_BLOCK_SHIFT);
		ASSERT(k != NULL); /* `go` messages follow */
		seq = u64_max(seq, k->number << SEQ_BLOCK_SHIFT);
		bool at_start = (seq & (SEQ_BLOCK_SEQS - 1)) == 0 || seq == ix->first_seq;
		if (at_start && k->live <= go) {
			go -= k->live;
			seq = ((seq >> SEQ_BLOCK_SHIFT) + 1) << SEQ_BLOCK_SHIFT;
			continue;
		}
		go -= seq_index_is_live(ix, seq);
		seq++;
	}
	return seq;
}

/* A purge with a filter that keeps the newest messages. It first finds the sequence of the oldest one that stays:
 *
 *   count matching messages by block, newest first ─> read the block that has that one ─> sweep below its sequence
 *
 * Only messages that were live when the purge began are counted, so a removal meanwhile can only lower the sequence.
 * If the purge ends before the stream does, its last block is read first: that block's count includes later ones. */
struct purge_keep {
	struct stream *stream;
	struct stream_req *req; /* borrowed */
	struct slice filter;    /* into `text` */
	uint64_t *bound;        /* borrowed; may be NULL */
	uint64_t keep, end, last_seq;
	struct stream_subject_scan scan;
	uint64_t block_seq, counted, counted_behind; /* the first sequence of the last block; the count without it */
	struct stream_req block_req;
	size_t seq_count;
	uint64_t seqs[SEQ_BLOCK_SEQS]; /* of the matching messages in that block */
	uint8_t text[];
};

/* Sweeps below `bound`, unless there was an error. Frees `p`. */
static void purge_keep_end(struct purge_keep *p, enum err result, uint64_t bound)
{
	struct stream_req *req = p->req;
	if (p->bound) *p->bound = u64_min(bound, p->end);
	if (result == OK)
		sweep_step(sweep_new(
			p->stream, req, p->filter, p->stream->machine.seqs.first_seq, u64_min(bound, p->end)));
	mem_free(p);
	if (result == OK) return;
	req->result = result;
	req->seq = 0;
	req->done(req);
}

static bool purge_note_seq(struct sweep *w, const struct stream_msg *m)
{
	struct purge_keep *p = CONTAINER_OF(w->req, struct purge_keep, block_req);
	ASSERT(p->seq_count < COUNT_OF(p->seqs));
	p->seqs[p->seq_count++] = m->seq;
	return false;
}

/* Notes the matching messages from p->block_seq up to `end`. */
static void purge_read_block(struct purge_keep *p, uint64_t end, void (*done)(struct stream_req *r))
{
	p->block_req = (struct stream_req) { .done = done };
	struct sweep *w = sweep_new(p->stream, &p->block_req, p->filter, u64_max(p->block_seq, 1), end);
	w->selects = purge_note_seq;
	sweep_step(w);
}

static void purge_block_done(struct stream_req *r)
{
	struct purge_keep *p = CONTAINER_OF(r, struct purge_keep, block_req);
	uint64_t staying = p->keep - p->counted_behind;
	purge_keep_end(p, r->result, staying <= p->seq_count ? p->seqs[p->seq_count - staying] : p->block_seq);
}

static bool purge_count(void *arg, struct slice subject, uint64_t count, uint64_t block_seq, uint64_t last_seq)
{
	struct purge_keep *p = arg;
	(void)subject, (void)last_seq;
	if (u64_max(block_seq, 1) > p->last_seq) return true;
	if (block_seq != p->block_seq) p->counted_behind = p->counted;
	p->block_seq = block_seq;
	p->counted += count;
	return p->counted < p->keep;
}

static void purge_counted(struct stream_subject_scan *scan)
{
	struct purge_keep *p = CONTAINER_OF(scan, struct purge_keep, scan);
	if (scan->result != OK) {
		purge_keep_end(p, scan->result, 0);
	} else if (p->counted < p->keep) {
		sweep_complete_later(p->stream, p->req, OK);
		mem_free(p);
	} else {
		uint64_t end = u64_min(p->block_seq | (SEQ_BLOCK_SEQS - 1), p->last_seq) + 1;
		purge_read_block(p, end, purge_block_done);
	}
}

static void purge_count_start(struct purge_keep *p)
{
	p->scan = (struct stream_subject_scan) { .filters = &p->filter,
		.filter_count = 1,
		.is_by_block = true,
		.each = purge_count,
		.arg = p,
		.done = purge_counted };
	if (stream_subject_scan_start(p->stream, &p->scan)) purge_counted(&p->scan);
}

static void purge_last_block_done(struct stream_req *r)
{
	struct purge_keep *p = CONTAINER_OF(r, struct purge_keep, block_req);
	if (r->result != OK || p->keep <= p->seq_count) {
		purge_block_done(r);
	} else if (p->stream->closing) {
		purge_keep_end(p, ERR_CLOSED, 0);
	} else {
		p->keep -= p->seq_count;
		p->seq_count = 0;
		p->last_seq = u64_max(p->block_seq, 1) - 1;
		p->block_seq = 0;
		purge_count_start(p);
	}
}

/* Removes the matching messages below `end`, except the newest `keep` of them. */
static void purge_keep_newest(
	struct stream *s, struct slice filter, uint64_t end, uint64_t keep, uint64_t *bound, struct stream_req *req)
{
	const struct subject_entry *e = subjects_find(&s->machine.subjects, filter);
	if (subject_is_literal(filter) && (!e || subject_msg_count(e) <= keep)) {
		sweep_complete_later(s, req, OK);
		return;
	}
	if (subject_is_literal(filter) && subject_is_kept(e)) {
		uint64_t count = subject_msg_count(e);
		while (count > keep && subject_kept_at(e, count - 1).seq >= end) count--;
		end = u64_min(end, subject_kept_at(e, count - keep).seq);
		if (bound) *bound = end;
		sweep_step(sweep_new(s, req, filter, s->machine.seqs.first_seq, end));
		return;
	}

	struct purge_keep *p = mem_zalloc(sizeof *p + filter.n);
	p->stream = s;
	p->req = req;
	p->filter = slice_of(memcpy(p->text, filter.p, filter.n), filter.n);
	p->bound = bound;
	p->keep = keep;
	p->end = end;
	p->last_seq = s->machine.seqs.last_seq;
	if (end > p->last_seq) {
		purge_count_start(p);
		return;
	}
	p->block_seq = end >> SEQ_BLOCK_SHIFT << SEQ_BLOCK_SHIFT;
	purge_read_block(p, end, purge_last_block_done);
}

/* About nanoseconds, to apply the removal of whole blocks: a subject in a block; a subject that ends; one record. */
enum { BLOCK_SUBJECT_WORK = 20, LAST_SUBJECT_WORK = 250, PURGE_STEP_WORK = 2 * FAIR_DEBT_MAX };

/* Returns the work of removing the first blocks below *bound. Lowers *bound to the end of a block if that is too much. */
static uint64_t purge_blocks_work(const struct stream *s, uint64_t *bound)
{
	const uint64_t subject_count = s->machine.subjects.table.id_next, end = *bound >> SEQ_BLOCK_SHIFT;
	uint64_t work = 0, count = 0;
	const struct seq_block *k = seq_index_block_from(&s->machine.seqs, 0);
	for (; k && k->number < end; k = seq_index_block_from(&s->machine.seqs, k->number + 1)) {
		if (work >= PURGE_STEP_WORK) {
			*bound = k->number << SEQ_BLOCK_SHIFT;
			break;
		}
		count += k->subject_count;
		work = count * BLOCK_SUBJECT_WORK + u64_min(count, subject_count) * LAST_SUBJECT_WORK;
	}
	return work;
}

/* Returns true if one record can remove everything, without a look at any block. */
static bool purge_may_clear(const struct stream *s, uint64_t bound)
{
	return bound > s->machine.seqs.last_seq && list_is_empty(&s->inflight.batches) && !s->open;
}

/* Removes everything below the sequence `bound`, and all whole blocks with one record. */
static void purge_blocks_below(struct stream *s, uint64_t bound, struct stream_req *req)
{
	const struct seq_index *ix = &s->machine.seqs;
	if (ix->live == 0 || bound <= ix->first_seq) {
		sweep_complete_later(s, req, OK);
		return;
	}
	if (purge_may_clear(s, bound)) {
		struct sweep *w = sweep_new(s, req, SLICE_NULL, 1, 1);
		w->msgs = ix->live;
		sweep_propose_first(w, true);
		return;
	}
	/* Whole blocks go by block number, the other messages one by one. A bound beyond the end means the end. */
	bound = u64_min(bound, ix->last_seq + 1);
	uint64_t number = u64_min(bound, ix->last_seq) >> SEQ_BLOCK_SHIFT, bytes;
	struct sweep *w = sweep_new(s, req, SLICE_NULL, u64_max(ix->first_seq, number << SEQ_BLOCK_SHIFT), bound);
	const uint64_t whole = number ? seq_index_live_in(ix, 0, (number << SEQ_BLOCK_SHIFT) - 1, &bytes) : 0;
	if (whole == 0) {
		sweep_step(w);
		return;
	}
	drop_begin(&w->drop, number);
	w->msgs = whole;
	w->work = purge_blocks_work(s, &bound);
	sweep_propose_first(w, false);
}

/* Consumers that keep some of their pending messages end the others one by one. If these are many, or the subjects of
 * the blocks are, the leader divides the purge into steps of whole blocks, and proposes each when the one before is applied. */
struct purge_steps {
	struct stream *stream;
	struct stream_req *req; /* borrowed */
	struct stream_req step;
	struct stream_read wait;
	uint64_t bound, step_bound, removed;
};

static uint64_t purge_step_bound(const struct stream *s, uint64_t bound)
{
	const struct machine *m = &s->machine;
	if (!purge_may_clear(s, bound)) (void)purge_blocks_work(s, &bound);
	if (!m->consumers || !m->consumers->purge_bound || m->seqs.live == 0) return bound;
	/* While other records are in flight, the last block stays until its messages are read. */
	const bool may_clear = purge_may_clear(s, bound);
	const uint64_t at_once = may_clear ? bound : u64_min(bound, m->seqs.last_seq) / SEQ_BLOCK_SEQS * SEQ_BLOCK_SEQS;
	const uint64_t quick = u64_min(m->consumers->purge_bound(m->consumers_arg, at_once),
		job_table_skip(&m->job_ids, m->seqs.first_seq, JOB_IDS_PER_STEP));
	const uint64_t block_end = (u64_max(quick, m->seqs.first_seq) | (SEQ_BLOCK_SEQS - 1)) + 1;
	return quick < at_once && block_end < at_once ? block_end : bound;
}

static void purge_step_propose(struct purge_steps *p)
{
	p->step_bound = purge_step_bound(p->stream, p->bound);
	purge_blocks_below(p->stream, p->step_bound, &p->step);
}

static void purge_wait_done(struct stream_read *r)
{
	struct purge_steps *p = CONTAINER_OF(r, struct purge_steps, wait);
	stream_read_release(r);
	if (r->result != ERR_CLOSED) {
		purge_step_propose(p);
		return;
	}
	p->step.result = ERR_CLOSED;
	p->step.seq = 0;
	p->step.done(&p->step);
}

/* While the account has too many removals in flight, it waits as sweeps do: with a read, here one that finds nothing. */
static void purge_step(struct purge_steps *p)
{
	struct stream *s = p->stream;
	if (!step_share_owes_too_much(s->options.share) || purge_may_clear(s, p->bound) || s->closing) {
		purge_step_propose(p);
		return;
	}
	p->wait = (struct stream_read) { .done = purge_wait_done, .from = UINT64_MAX, .max_msgs = 2 };
	stream_read_chosen_start(s, &p->wait, NULL);
}

static void purge_step_done(struct stream_req *r)
{
	struct purge_steps *p = CONTAINER_OF(r, struct purge_steps, step);
	struct stream_req *req = p->req;
	p->removed += r->seq;
	if (r->result == OK && p->step_bound < p->bound) {
		purge_step(p);
		return;
	}
	req->result = r->result;
	req->seq = p->removed;
	mem_free(p);
	req->done(req);
}

static void purge_below(struct stream *s, uint64_t bound, struct stream_req *req)
{
	struct purge_steps *p = NEW(struct purge_steps);
	*p = (struct purge_steps) { .stream = s,
		.req = req,
		.step.done = purge_step_done,
		.bound = u64_min(bound, s->machine.seqs.last_seq + 1) };
	purge_step(p);
}

/* A purge up to a sequence beyond the stream's end gives that sequence to the next message, as nats-server does. */
static void purge_and_jump(struct stream *s, uint64_t next, struct stream_req *req)
{
	struct sweep *w = sweep_new(s, req, SLICE_NULL, 1, 1);
	w->msgs = stream_inflight_msgs(s);
	w->jump_to = next;
	sweep_propose_first(w, true);
}

void purge_start(
	struct stream *s, struct slice filter, uint64_t seq, uint64_t keep, uint64_t *bound, struct stream_req *req)
{
	const struct seq_index *ix = &s->machine.seqs;
	const uint64_t end = seq ? u64_min(seq, ix->last_seq + 1) : ix->last_seq + 1;
	if (bound) *bound = keep ? 0 : end;
	if (filter.n && !slice_eq(filter, SLICE(">"))) {
		if (keep)
			purge_keep_newest(s, filter, end, keep, bound, req);
		else
			sweep_step(sweep_new(s, req, filter, ix->first_seq, end));
		return;
	}

	if (keep) keep += u64_min(ix->live - stream_count_below(s, end), UINT64_MAX - keep); /* the later ones */
	const uint64_t kept_from = keep ? stream_first_seq_to_keep(s, keep) : 0;
	if (bound && keep && keep <= ix->live) *bound = kept_from;
	uint64_t next = u64_min(seq, STREAM_SEQ_JUMP_MAX);
	if (!keep && s->leading && next > s->inflight.last_seq + 1)
		purge_and_jump(s, next, req);
	else
		purge_below(s, keep ? kept_from : end, req);
}

void stream_purge(struct stream *s, struct slice filter, uint64_t seq, uint64_t keep, struct stream_req *req)
{
	purge_start(s, filter, seq, keep, NULL, req);
}
