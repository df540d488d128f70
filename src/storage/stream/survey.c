/* SPDX-License-Identifier: Apache-2.0 */
/* survey — finds the data that would be lost if an operator accepted the loss after damage (stream_accept_loss). It
 * changes nothing.
 *
 * A message is lost if the index has it and it cannot be read. Behind a gap, a sequence that no readable record
 * assigns was assigned by a lost record. It is no loss if a later record removes its message. */
#include "stream_internal.h"

struct survey {
	struct stream *stream;
	struct erasures lost;    /* sequences of lost messages that no later record removes */
	struct erasures removed; /* behind the gap: sequences that a record removed, or that have no message */
	uint64_t at;             /* the messages of the index up to this sequence are done */
	uint64_t last_seq;       /* the highest sequence assigned so far */
	uint64_t cleared_to;     /* behind the gap: everything up to this sequence was removed */
	bool is_past;            /* all applied entries have been read */
	bool has_gap;
	bool is_from_nothing; /* the index is lost: a missing message may have been removed long ago */
	bool is_damaged;      /* … unless an entry in between could not be read */
};

enum { RANGES_MAX = 256 * 1024 };

/* Adds the messages of the index between v->at and `seq`, which were not read, to the lost ones. */
static void index_lost(struct survey *v, uint64_t seq)
{
	const struct seq_index *ix = &v->stream->machine.seqs;
	for (uint64_t at = v->at; (at = seq_index_next(ix, at + 1, NULL, NULL)) != 0 && at < seq;)
		erasures_add(&v->lost, at, at);
	v->at = seq;
}

static void look_at_applied(struct survey *v, const struct record *r)
{
	if (r->kind != RECORD_MSG || r->flags & RECORD_ERASED || r->seq <= v->at) return;
	if (seq_index_is_live(&v->stream->machine.seqs, r->seq)) index_lost(v, r->seq);
}

static void message_finished(void *arg, uint64_t seq)
{
	struct survey *v = arg;
	const struct erasures one = { .items = &(struct erasure) { seq, seq }, .count = 1 };
	if (seq == 0 || seq > v->last_seq) return;
	erasures_subtract(&v->lost, &one);
	erasures_add(&v->removed, seq, seq);
}

static void messages_cleared(struct survey *v, uint64_t to)
{
	const struct erasures all = { .items = &(struct erasure) { 1, to }, .count = 1 };
	if (to <= v->cleared_to) return;
	v->cleared_to = to;
	erasures_subtract(&v->lost, &all);
	erasures_subtract(&v->removed, &all);
}

/* Sequences up to `seq` were assigned, by records that are lost. */
static void sequences_missing(struct survey *v, uint64_t seq)
{
	bool is_lost = !v->is_from_nothing || v->is_damaged;
	if (seq > v->last_seq) erasures_add(is_lost ? &v->lost : &v->removed, v->last_seq + 1, seq);
	v->last_seq = u64_max(v->last_seq, seq);
	v->is_damaged = false;
}

static void look_at_drop(struct survey *v, struct slice in)
{
	struct dropped removed;
	if (in.n < DROP_HEAD_BYTES) return;
	uint64_t number = le64_get(in.p);
	if (number) messages_cleared(v, u64_min((number << SEQ_BLOCK_SHIFT) - 1, v->last_seq));
	for (in = slice_from(in, DROP_HEAD_BYTES); in.n && drop_next(&in, &removed);) message_finished(v, removed.seq);
}

static void look_at_consumer(struct survey *v, struct slice body)
{
	const struct machine *m = &v->stream->machine;
	if (m->consumers && m->consumers->gap_inspect)
		m->consumers->gap_inspect(m->consumers_arg, body, message_finished, v);
}

static void look_behind_gap(struct survey *v, const struct record *r)
{
	switch ((enum stream_record_kind)r->kind) {
	case RECORD_MSG:
	case RECORD_SKIP:
	case RECORD_REJECTED:
	case RECORD_DELAYED:
		if (r->seq <= v->last_seq) return;
		sequences_missing(v, r->seq - 1);
		v->last_seq = r->seq;
		if (r->flags & MACHINE_ROLLUP_ALL) messages_cleared(v, r->seq - 1);
		if (r->kind != RECORD_MSG || r->flags & RECORD_ERASED) message_finished(v, r->seq);
		break;
	case RECORD_DROP: look_at_drop(v, r->payload); break;
	case RECORD_JUMP:
		v->last_seq = u64_max(v->last_seq, r->seq);
		messages_cleared(v, v->last_seq);
		break;
	case RECORD_SKIP_TO: v->last_seq = u64_max(v->last_seq, r->seq); break;
	case RECORD_CLEAR: messages_cleared(v, v->last_seq); break;
	case RECORD_CONSUMER: look_at_consumer(v, r->payload); break;
	case RECORD_CONFIG:
	case RECORD_DEAD_LETTERS:
	case RECORD_ORIGIN:
	case RECORD_SCHEDULE:
	case RECORD_TIER:
	case RECORD_EPOCHS:
	case RECORD_SKIPS:
	case RECORD_KIND_END: break;
	}
}

/* A loss in the block in which the tier ends takes that block's messages in the tier (tier/tiered_rebuild.c). */
static void edge_lost(struct survey *v)
{
	const struct machine *m = &v->stream->machine;
	uint64_t to = m->manifest.released_to, lost = erasures_next(&v->lost, to + 1);
	if (to == 0 || lost == 0 || lost >> SEQ_BLOCK_SHIFT != to >> SEQ_BLOCK_SHIFT) return;
	for (uint64_t seq = to - to % SEQ_BLOCK_SEQS; seq <= to; seq++)
		if (seq_index_is_live(&m->seqs, seq)) erasures_add(&v->lost, seq, seq);
}

static void survey_end_applied(struct survey *v)
{
	if (v->is_past) return;
	v->is_past = true;
	index_lost(v, v->last_seq + 1);
	edge_lost(v);
}

static void survey_on_command(void *arg, uint64_t index, struct slice body, bool is_applied)
{
	struct survey *v = arg;
	struct batch_head head;
	struct slice records;
	struct record r;
	(void)index;
	if (batch_open(body, &head, &records) != OK) return;
	if (!is_applied) survey_end_applied(v);
	while (record_next(&records, &r) == OK) {
		if (is_applied)
			look_at_applied(v, &r);
		else
			look_behind_gap(v, &r);
	}
	if (!is_applied) sequences_missing(v, head.seq_last);
}

static void survey_on_gap(void *arg)
{
	struct survey *v = arg;
	const struct machine *m = &v->stream->machine;
	survey_end_applied(v);
	if (m->consumers && m->consumers->gap) m->consumers->gap(m->consumers_arg, !v->has_gap);
	v->has_gap = true;
}

static void survey_on_damage(void *arg) { ((struct survey *)arg)->is_damaged = true; }

/* ---- the result ---- */

static uint64_t overlap(const struct erasures *e, uint64_t first, uint64_t last)
{
	uint64_t n = 0;
	for (uint32_t i = 0; i < e->count; i++) {
		uint64_t from = u64_max(first, e->items[i].first), to = u64_min(last, e->items[i].last);
		if (from <= to) n += to - from + 1;
	}
	return n;
}

/* Returns the number of messages in the range that exist after all readable entries are applied. */
static uint64_t count_kept(const struct survey *v, uint64_t first, uint64_t last)
{
	const struct seq_index *ix = &v->stream->machine.seqs;
	first = u64_max(first, v->cleared_to + 1);
	last = u64_min(last, v->last_seq);
	if (first > last) return 0;
	uint64_t n = last > ix->last_seq ? last - u64_max(ix->last_seq, first - 1) : 0, taken = 0;
	n += seq_index_live_in(ix, first - 1, last, &(uint64_t) { 0 });
	/* a message removed behind the gap may have been removed before */
	for (uint32_t i = 0; i < v->removed.count; i++)
		for (uint64_t seq = u64_max(v->removed.items[i].first, first);
			seq <= u64_min(v->removed.items[i].last, last); seq++)
			taken += seq > ix->last_seq || seq_index_is_live(ix, seq);
	taken += overlap(&v->lost, first, last);
	return n - u64_min(n, taken);
}

/* Return the lowest and the highest message of the range that stays; there is at least one. */
static uint64_t first_kept(const struct survey *v, uint64_t first, uint64_t last)
{
	for (uint64_t to = last; first < to;) {
		uint64_t middle = first + (to - first) / 2;
		if (count_kept(v, first, middle))
			to = middle;
		else
			first = middle + 1;
	}
	return first;
}

static uint64_t last_kept(const struct survey *v, uint64_t first, uint64_t last)
{
	for (uint64_t from = first; from < last;) {
		uint64_t middle = last - (last - from) / 2;
		if (count_kept(v, middle, last))
			from = middle;
		else
			last = middle - 1;
	}
	return last;
}

static void set_end(struct survey *v, struct stream_survey *out)
{
	struct log_group_info info;
	log_group_info(group_log(v->stream->group), &info);
	out->known_to = v->last_seq;
	if (info.lost_from && !info.lost_to && !v->is_from_nothing)
		survey_on_gap(v); /* the log ends before the lost entries */
	if (info.seq_bound > v->last_seq && info.lost_to) sequences_missing(v, info.seq_bound);
	/* An interrupted restore lacks the rest of its backup. */
	bool may_be_partial = v->stream->machine.config.is_restoring && v->stream->catalogue_config.is_restoring;
	out->is_end_unknown = may_be_partial || (info.seq_bound > v->last_seq && info.lost_to == 0);
}

/* Returns the range of messages that may be delivered again. */
static struct stream_range delivered_range(const struct survey *v)
{
	const struct machine *m = &v->stream->machine;
	struct stream_range r = { 0 };
	if (v->has_gap && m->consumers && m->consumers->gap_range)
		m->consumers->gap_range(m->consumers_arg, &r.first, &r.last);
	if (v->is_from_nothing) r = (struct stream_range) { 1, UINT64_MAX };
	r.last = u64_min(r.last, v->last_seq);
	return r;
}

static void survey_complete(struct survey *v, struct stream_survey *out)
{
	survey_end_applied(v);
	set_end(v, out);
	out->lost = erasures_total(&v->lost);
	out->range_count = (unsigned)v->lost.count;
	out->ranges = mem_alloc((v->lost.count + 1) * sizeof *out->ranges);
	for (uint32_t i = 0; i < v->lost.count; i++)
		out->ranges[i] = (struct stream_range) { v->lost.items[i].first, v->lost.items[i].last };
	out->kept = count_kept(v, 1, v->last_seq);
	out->has_lost_records = v->has_gap || v->is_from_nothing;
	struct stream_range again = delivered_range(v);
	out->again = again.first ? count_kept(v, again.first, again.last) : 0;
	if (!out->again) return;
	out->again_first = first_kept(v, again.first, again.last);
	out->again_last = last_kept(v, again.first, again.last);
}

static void surveyed(struct group_accept_loss *g)
{
	struct stream_survey *out = CONTAINER_OF(g, struct stream_survey, group);
	struct survey *v = out->work;
	out->result = g->result;
	if (g->result == OK)
		survey_complete(v, out);
	else
		(void)delivered_range(v);
	erasures_deinit(&v->lost);
	erasures_deinit(&v->removed);
	mem_free(v);
	out->work = NULL;
	out->done(out);
}

enum err stream_survey(struct stream *s, struct stream_survey *out)
{
	static const struct group_survey_ops ops = {
		.command = survey_on_command, .gap = survey_on_gap, .damage = survey_on_damage
	};
	struct log_group_info info;
	log_group_info(group_log(s->group), &info);
	struct survey *v = NEW(struct survey);
	*v = (struct survey) { .stream = s,
		.lost.max = RANGES_MAX,
		.removed.max = RANGES_MAX,
		.at = s->machine.manifest.released_to,
		.last_seq = s->machine.seqs.last_seq,
		.is_from_nothing = info.state_lost };
	out->stream = s;
	out->work = v;
	out->group = (struct group_accept_loss) { .done = surveyed };
	enum err e = group_survey(s->group, &ops, v, &out->group);
	if (e == OK) return OK;
	mem_free(v);
	out->work = NULL;
	return e;
}

void stream_survey_deinit(struct stream_survey *v)
{
	mem_free(v->ranges);
	v->ranges = NULL;
	v->range_count = 0;
}
