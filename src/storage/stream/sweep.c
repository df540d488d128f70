/* SPDX-License-Identifier: Apache-2.0 */
#include "sweep.h"

#include "thebes/stream/read_end.h"
#include "thebes/stream/schedules.h"
#include "thebes/wire.h"

enum { SWEEP_MSGS = 256, SWEEP_DROP_BYTES = 48 * 1024, SWEEP_DROPS_IN_FLIGHT_MAX = 16 };
enum { DROP_MSG_WORK = 500 }; /* about nanoseconds, to apply the removal of one message */

/* A DROP in flight. */
struct sweep_drop {
	struct stream_req req;
	struct sweep *sweep;
	uint64_t msgs, debt;
};

static void sweep_wait_for_inflight(struct sweep *w);

void sweep_continue(struct sweep *w)
{
	bool done = w->result != OK || w->next >= w->end;
	if (w->reading || (done && w->drops_in_flight)) return;
	if (!done) {
		if (w->drops_in_flight < SWEEP_DROPS_IN_FLIGHT_MAX) sweep_step(w);
		return;
	}
	struct stream *s = w->stream;
	struct stream_req *req = w->req;
	uint64_t removed = w->removed;
	enum err result = w->result;
	if (w->is_awaited && --s->awaited_sweeps == 0 && !list_is_empty(&s->syncs) && s->applied)
		s->applied(s->applied_arg);
	buf_deinit(&w->drop);
	buf_deinit(&w->selected);
	mem_free(w->filter);
	mem_free(w->selection);
	mem_free(w);
	if (!req) return;
	req->result = result;
	req->seq = removed;
	req->done(req);
}

static void sweep_drop_done(struct stream_req *r)
{
	struct sweep_drop *d = CONTAINER_OF(r, struct sweep_drop, req);
	struct sweep *w = d->sweep;
	if (r->result == OK) {
		w->removed += d->msgs;
	} else if (w->result == OK) {
		w->result = r->result;
	}
	step_share_repay(w->stream->options.share, d->debt);
	w->drops_in_flight--;
	mem_free(d);
	sweep_continue(w);
}

/* Proposes the DROP being built; `clears`: a record that removes everything instead. */
static void sweep_propose(struct sweep *w, bool clears)
{
	struct sweep_drop *d = NEW(struct sweep_drop);
	*d = (struct sweep_drop) { .req.done = sweep_drop_done, .sweep = w, .msgs = w->msgs, .debt = w->work };
	step_share_owe(w->stream->options.share, d->debt);
	uint8_t flags = w->erases ? MACHINE_DROP_ERASES : 0;
	w->drops_in_flight++;
	enum err e = w->jump_to ? stream_propose_jump(w->stream, w->jump_to, &d->req)
		     : clears   ? stream_propose_clear(w->stream, &d->req)
			      : stream_propose_drop(w->stream, buf_slice(&w->drop), flags, w->msgs, w->bytes, &d->req);
	w->msgs = w->bytes = w->work = 0;
	buf_clear(&w->drop);
	if (e == OK) return;
	step_share_repay(w->stream->options.share, d->debt);
	w->result = e;
	w->drops_in_flight--;
	mem_free(d);
}

/* A delayed message is on the disk twice. */
static void sweep_erase_waiting_copy(struct sweep *w, const struct stream_msg *m)
{
	const uint64_t seq = machine_waiting_seq(&w->stream->machine, m);
	if (seq) drop_add(&w->drop, seq, 0, m->subject);
}

static void sweep_add(struct sweep *w, uint64_t seq, uint64_t bytes, struct slice subject)
{
	drop_add(&w->drop, seq, bytes, subject);
	w->msgs++;
	w->bytes += bytes;
	w->work += DROP_MSG_WORK;
}

static void sweep_collect_removals(struct sweep *w)
{
	struct stream *s = w->stream;
	struct stream_read *r = &w->read;
	if (w->drop.n == 0) drop_begin(&w->drop, 0);
	for (uint32_t i = 0; i < r->count && w->drop.n < SWEEP_DROP_BYTES; i++) {
		const struct stream_msg *m = &r->msgs[i];
		if (m->seq >= w->end) break;
		w->next = m->seq + 1;
		if (w->selects && !w->selects(w, m)) continue;
		uint64_t bytes = stream_msg_bytes(&s->machine.config, m->subject.n, m->header.n, m->payload.n);
		if (w->erases && m->header.n) sweep_erase_waiting_copy(w, m);
		sweep_add(w, m->seq, bytes, m->subject);
	}
}

static void sweep_read_done(struct stream_read *r)
{
	struct sweep *w = CONTAINER_OF(r, struct sweep, read);
	w->reading = false;
	if (r->result == OK && w->result == OK) {
		bool past = r->msgs[0].seq >= w->end;
		uint64_t next = r->next, before = w->next;
		sweep_collect_removals(w);
		if (past) {
			w->next = w->end;
		} else if (w->next == before) {
			w->next = next;
		}
	} else if (r->result == ERR_NOT_FOUND && w->waits_for_inflight) {
		w->next = u64_max(w->next, r->next);
		sweep_wait_for_inflight(w);
	} else if (r->result == ERR_NOT_FOUND) {
		w->next = w->end;
	} else if (w->result == OK) {
		w->result = r->result;
	}
	stream_read_release(r);
	if (w->result == OK && w->msgs) sweep_propose(w, false);
	sweep_continue(w);
}

/* Returns the subject of the sweep if the index has all that its DROPs need; else NULL. */
static const struct subject_entry *sweep_indexed_subject(const struct sweep *w)
{
	if (!w->filter || w->selects || w->erases || !subject_is_literal(w->filter_slice)) return NULL;
	const struct subject_entry *e = subjects_find(&w->stream->machine.subjects, w->filter_slice);
	return e && subject_is_kept(e) ? e : NULL;
}

static void sweep_collect_indexed(struct sweep *w, const struct subject_entry *e)
{
	if (w->drop.n == 0) drop_begin(&w->drop, 0);
	while (w->next < w->end && w->msgs < SWEEP_MSGS && w->drop.n < SWEEP_DROP_BYTES) {
		const struct subject_kept m = subject_kept_next(e, w->next);
		const bool is_in_range = m.seq && m.seq < w->end;
		if (is_in_range) sweep_add(w, m.seq, m.bytes, w->filter_slice);
		w->next = is_in_range ? m.seq + 1 : w->end;
	}
}

/* The subject may have changed during the wait. The next step reads then. */
static void sweep_wait_done(struct stream_read *r)
{
	struct sweep *w = CONTAINER_OF(r, struct sweep, read);
	w->reading = false;
	if (r->result != ERR_NOT_FOUND && w->result == OK) w->result = r->result;
	stream_read_release(r);

	const struct subject_entry *e = w->result == OK ? sweep_indexed_subject(w) : NULL;
	if (e) sweep_collect_indexed(w, e);
	if (e && w->msgs) sweep_propose(w, false);
	sweep_continue(w);
}

static void sweep_read_start(struct sweep *w)
{
	w->reading = true;
	stream_read_chosen_start(w->stream, &w->read, w->candidate);
}

void sweep_step(struct sweep *w)
{
	w->read = (struct stream_read) {
		.done = sweep_read_done, .from = w->next, .max_msgs = SWEEP_MSGS, .max_bytes = 256 * KIB
	};
	if (w->filter) {
		w->read.filters = &w->filter_slice;
		w->read.filter_count = 1;
	}
	if (sweep_indexed_subject(w)) { /* a read that finds nothing waits for the turn of the account */
		w->read.done = sweep_wait_done;
		w->read.from = UINT64_MAX;
	}
	stream_read_end_at(w->stream, &w->read, w->end);
	sweep_read_start(w);
}

struct sweep *sweep_new(struct stream *s, struct stream_req *req, struct slice filter, uint64_t from, uint64_t end)
{
	struct sweep *w = NEW(struct sweep);
	w->stream = s;
	w->req = req;
	w->next = from;
	w->end = end;
	if (filter.n) {
		w->filter = mem_zalloc(filter.n + 1);
		memcpy(w->filter, filter.p, filter.n);
		w->filter_slice = slice_of(w->filter, filter.n);
	}
	return w;
}

void sweep_complete_later(struct stream *s, struct stream_req *req, enum err result)
{
	struct sweep *w = sweep_new(s, req, SLICE_NULL, 1, 1);
	w->result = result;
	w->read = (struct stream_read) { .done = sweep_read_done, .from = s->machine.seqs.last_seq + 1, .max_msgs = 1 };
	sweep_read_start(w);
}

static void sweep_inflight_done(struct stream_req *r)
{
	struct sweep *w = CONTAINER_OF(r, struct sweep, inflight_req);
	w->reading = false;
	if (w->result == OK) w->result = r->result;
	sweep_continue(w);
}

static void sweep_wait_for_inflight(struct sweep *w)
{
	w->waits_for_inflight = false;
	w->reading = true;
	w->inflight_req = (struct stream_req) { .done = sweep_inflight_done };
	stream_sync_inflight(w->stream, &w->inflight_req);
}

void sweep_propose_first(struct sweep *w, bool clears)
{
	sweep_propose(w, clears);
	if (w->result == OK && w->next < w->end) {
		sweep_continue(w);
	} else if (w->result != OK) {
		w->read = (struct stream_read) {
			.done = sweep_read_done, .from = w->stream->machine.seqs.last_seq + 1, .max_msgs = 1
		};
		sweep_read_start(w);
	}
}
