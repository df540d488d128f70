/* SPDX-License-Identifier: Apache-2.0 */
/* Asks one source after the other, and collects the live messages of applied entries.
 *
 *   the next live sequence ─> the first source that may have it ─> its entries from there on ─> the records that are
 *   wanted, as far as none is missing ─> … ─> no source has it: the message is lost */
#include "salvage.h"

enum { LOSSES_PER_STEP = 4096, RETRY_MS = 200 };

const struct group_loss *salvage_loss(const struct salvage *s) { return &s->loss; }
bool salvage_met_damage(const struct salvage *s) { return s->met_damage; }

/* ---- entries from records ---- */

void entry_builder_end(struct entry_builder *b, struct buf *out)
{
	if (b->head.index == 0) return;
	batch_end(&b->batch, b->head.seq_last);
	if (b->packs)
		entry_append_packed(&b->head, buf_slice(&b->batch), out);
	else
		entry_append(&b->head, buf_slice(&b->batch), out);
	b->head.index = 0;
	buf_clear(&b->batch);
}

void entry_builder_add(struct entry_builder *b, const struct entry_head *h, struct slice source, const struct record *r,
	struct buf *out)
{
	if (b->head.index != h->index) {
		entry_builder_end(b, out);
		b->head = *h;
		b->head.record_count = 0;
		b->packs = false;
		batch_begin(&b->batch);
	}
	batch_add(&b->batch, r);
	b->packs |= batch_is_packed(source);
	b->head.record_count++;
}

/* ---- live messages ---- */

static uint64_t live_next(const struct group *g, uint64_t from, uint64_t to)
{
	if (group_has_bug(g, FAULT_bug_s26_dead_taken)) return from <= to ? from : 0;
	return g->ops->live_next && from <= to ? g->ops->live_next(g->owner, from, to) : 0;
}

void salvage_drop_dead(const struct group *g, struct slice entries, struct buf *out)
{
	struct entry_builder builder = { 0 };
	struct entry_head h;
	struct batch_head batch;
	struct slice body, records;
	struct buf plain = { 0 };
	struct record r;
	while (entry_next(&entries, &h, &body) == OK &&
		batch_open(batch_plain(NULL, body, &plain), &batch, &records) == OK)
		while (record_next(&records, &r) == OK)
			if (live_next(g, r.seq, r.seq)) entry_builder_add(&builder, &h, body, &r, out);
	entry_builder_end(&builder, out);
	buf_deinit(&builder.batch);
	buf_deinit(&plain);
}

/* An entry of another term at the same index was never committed, and may have other messages under the same sequences.
 * Partial entries have only the low half of their term. */
static bool entry_belongs(const struct salvage *s, const struct entry_head *h, uint64_t applied)
{
	const struct group *g = s->op.g;
	uint64_t term = log_term_at(g->log, h->index);
	if (h->group != g->id || h->index < u64_max(s->span.first, s->entry.head.index) || h->index > s->span.last)
		return false;
	if (h->seq_last > s->span.seq_last) return false;
	return term ? (uint32_t)term == (uint32_t)h->term : h->index <= applied;
}

/* Takes the wanted records of one entry. Returns false at the first one that it lacks. */
static bool messages_take_entry(struct salvage *s, const struct entry_head *h, struct slice body, uint64_t *wanted)
{
	struct batch_head batch;
	struct slice records;
	struct record r;
	if (h->kind != ENTRY_COMMAND)
		records = SLICE_NULL;
	else if (batch_open(batch_plain(NULL, body, &s->plain), &batch, &records) != OK)
		return false;
	while (*wanted && record_next(&records, &r) == OK) {
		if (r.seq < *wanted || r.flags & RECORD_ERASED) continue;
		if (r.seq > *wanted) {
			s->sources[s->asked].lacks_until = r.seq;
			return false;
		}
		entry_builder_add(&s->entry, h, body, &r, &s->out);
		s->seq = r.seq;
		*wanted = live_next(s->op.g, s->seq + 1, s->span.seq_last);
	}
	if (*wanted && *wanted <= h->seq_last) s->sources[s->asked].lacks_until = h->seq_last + 1;
	return *wanted > h->seq_last;
}

static void messages_take(struct salvage *s, const struct frame_fetch_result *result)
{
	struct salvage_source *source = &s->sources[s->asked];
	struct slice in = result->entries, body;
	struct entry_head h;
	uint64_t wanted = live_next(s->op.g, s->seq + 1, s->span.seq_last);
	/* The answer begins with the first entry that reaches the sequence. So it shows a long gap at once. */
	if (entry_head_decode(in, &h) == OK && h.index > s->span.last) source->lacks_until = UINT64_MAX;
	while (wanted && entry_next(&in, &h, &body) == OK) {
		if (h.seq_last < wanted) continue;
		if (!entry_belongs(s, &h, result->applied) || !messages_take_entry(s, &h, body, &wanted)) break;
	}
	if (wanted && wanted <= s->question.seq) source->lacks_until = u64_max(source->lacks_until, wanted + 1);
	if (result->what == FRAME_FETCHED_NOTHING) source->lacks_until = UINT64_MAX;
	s->met_damage |= s->asked > 0 || result->what != FRAME_FETCHED_WHOLE;
}

unsigned salvage_source_for(struct salvage *s, uint64_t position)
{
	unsigned i = 0;
	for (; i < s->source_count; i++) {
		const struct salvage_source *source = &s->sources[i];
		if (source->lacks_until > position) continue;
		if (i == 0 || source->is_awaited || set_peer_is_in_reach(s->op.g->set, source->id)) break;
	}
	return i;
}

static void sources_reset(struct salvage *s)
{
	for (unsigned i = 0; i < s->source_count; i++) s->sources[i].lacks_until = 0;
}

static enum salvage_step messages_step(struct salvage *s)
{
	for (unsigned i = 0; i < LOSSES_PER_STEP; i++) {
		uint64_t wanted = live_next(s->op.g, s->seq + 1, s->span.seq_last);
		if (wanted == 0) {
			entry_builder_end(&s->entry, &s->out);
			s->loss.last_seq = s->seq;
			if (!s->has_tail) return SALVAGE_ENDS;
			sources_reset(s);
			salvage_tail_begin(s);
			return SALVAGE_GOES_ON;
		}
		s->asked = salvage_source_for(s, wanted);
		s->question = (struct frame_fetch) { .seq = wanted, .to = s->span.last };
		if (s->asked < s->source_count) return SALVAGE_ASKS;
		group_loss_add(&s->loss, wanted, wanted);
		s->seq = wanted;
	}
	return SALVAGE_GOES_ON;
}

/* ---- asking ---- */

static void salvage_wait(struct salvage *s, uint64_t ms) { io_timer_start(s->op.g->set->io, &s->timer, MILLIS(ms)); }

/* The other donors go first from now on. */
static void salvage_ask_donor_last(struct salvage *s)
{
	const struct salvage_source asked = s->sources[s->asked];
	ASSERT(s->asked > 0);
	for (unsigned i = s->asked; i + 1 < s->source_count; i++) s->sources[i] = s->sources[i + 1];
	s->sources[s->source_count - 1] = asked;
}

static void salvage_answered(void *arg, const struct frame_fetch_result *result)
{
	struct salvage *s = arg;
	s->read = NULL;
	s->question.id = 0;
	if (result->what == FRAME_FETCHED_LATER) {
		if (s->asked > 0) salvage_ask_donor_last(s); /* it may be unable to open its file for long */
		salvage_wait(s, RETRY_MS);
		return;
	}
	if (s->is_in_tail)
		salvage_tail_take(s, result);
	else
		messages_take(s, result);
	salvage_wait(s, 0);
}

void salvage_on_frame(struct group *g, struct frame *f)
{
	LIST_EACH (l, &g->repair.salvages) {
		struct salvage *s = CONTAINER_OF(l, struct salvage, link);
		if (!s->question.id || s->question.id != f->fetch_result.id || s->read) continue;
		diag_add(g->set->diag, COUNTER_raft_repair_bytes, f->fetch_result.entries.n);
		if (s->sources[s->asked].id == f->from) salvage_answered(s, &f->fetch_result);
		return;
	}
}

static void salvage_ask(struct salvage *s)
{
	struct group *g = s->op.g;
	struct raft_groups *r = g->set;
	uint64_t donor = s->sources[s->asked].id;
	s->question.id = io_random_u64(r->io) | 1;
	if (s->asked == 0) {
		s->read = fetch_start(g, &s->question, salvage_answered, s);
		return;
	}
	struct frame_out *o = group_frame(g, FRAME_FETCH, donor);
	frame_u64(o, s->question.id);
	frame_u64(o, s->question.seq);
	frame_u64(o, s->question.from);
	frame_u64(o, s->question.to);
	frame_end(o);
	bool is_sent = r->links.send(r->links.arg, donor, o->parts, o->count, RAFT_TRAFFIC_FRAMES);
	salvage_wait(s, is_sent ? r->options.election_ms : RETRY_MS);
}

static void salvage_run(struct io_timer *t)
{
	struct salvage *s = CONTAINER_OF(t, struct salvage, timer);
	enum salvage_step step = SALVAGE_GOES_ON;
	if (s->question.id) salvage_ask_donor_last(s);
	s->question.id = 0;
	if (s->out.n == 0) step = s->is_in_tail ? salvage_tail_step(s) : messages_step(s);
	if (s->out.n || step == SALVAGE_ENDS)
		s->found(s->arg, &(struct salvaged) { buf_slice(&s->out), s->is_out_partial });
	else if (step == SALVAGE_ASKS)
		salvage_ask(s);
	else
		salvage_wait(s, 0);
}

void salvage_next(struct salvage *s)
{
	buf_clear(&s->out);
	s->is_out_partial = false;
	salvage_wait(s, 0);
}

/* ---- life ---- */

void salvage_select(struct salvage *s, const struct log_span *span)
{
	s->entry.head.index = 0; /* the last selection may have been left before its end */
	buf_clear(&s->entry.batch);
	s->span = *span;
	s->seq = span->seq_before;
	s->has_tail = s->is_in_tail = s->met_damage = false;
	sources_reset(s);
}

void salvage_select_all(struct salvage *s)
{
	salvage_select(s, &(struct log_span) { .first = 1, .last = s->op.g->applied, .seq_last = UINT64_MAX - 1 });
	s->has_tail = true;
}

static void salvage_add_source(struct salvage *s, uint64_t id)
{
	for (unsigned i = 0; i < s->source_count; i++)
		if (s->sources[i].id == id) return;
	if (s->source_count && group_has_bug(s->op.g, FAULT_bug_s26_no_donors)) return;
	if (s->source_count < COUNT_OF(s->sources)) s->sources[s->source_count++].id = id;
}

void salvage_await_donors(struct salvage *s)
{
	for (unsigned i = 1; i < s->source_count; i++)
		s->sources[i].is_awaited = set_peer_is_in_reach(s->op.g->set, s->sources[i].id);
}

static void salvage_destroy(struct group_op *op)
{
	struct salvage *s = CONTAINER_OF(op, struct salvage, op);
	io_timer_stop(op->g->set->io, &s->timer);
	list_remove(&s->link);
	buf_deinit(&s->entry.batch);
	buf_deinit(&s->tail.partial);
	buf_deinit(&s->plain);
	buf_deinit(&s->out);
	op->g->set->salvage_count--;
	mem_free(s);
}

struct salvage *salvage_new(struct group *g, salvage_fn *found, void *arg)
{
	struct salvage *s = NEW(struct salvage);
	struct members m = { 0 };
	*s = (struct salvage) { .found = found, .arg = arg, .timer.fire = salvage_run };
	group_op_add(g, &s->op, salvage_destroy);
	list_push_back(&g->repair.salvages, &s->link);
	g->set->salvage_count++;
	salvage_add_source(s, g->set->options.self);
	if (members_decode(buf_slice(&g->conf), &m) != OK) m.count = 0;
	for (unsigned i = 0; i < m.count; i++) salvage_add_source(s, m.at[i].id);
	for (unsigned i = 0; lib_is_running(g) && i < g->raft.configuration.n; i++)
		salvage_add_source(s, g->raft.configuration.servers[i].id);
	return s;
}

void salvage_stop(struct salvage *s)
{
	if (!s) return;
	if (s->read) fetch_cancel(s->read);
	group_op_remove(&s->op);
	salvage_destroy(&s->op);
}
