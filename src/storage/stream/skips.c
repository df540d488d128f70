/* SPDX-License-Identifier: Apache-2.0 */
/* Skips sequences after a put-back. One entry has the three records of a skip: RECORD_SKIP_TO moves the end, RECORD_SKIPS
 * stores the range and the label, and RECORD_EPOCHS gives the range an epoch, from which copies learn it.
 *
 *   elected ──a label is due──> the skip is proposed ──applied──> leading
 *      └───────────────── none is due ───────────────────────────────┘ */
#include "first_seq.h"
#include "stream_internal.h"

#include <jansson.h>

#include "thebes/json_writer.h"

#define SKIP_RETRY_NS SECONDS(1)
/* Of SKIP_BY_AGE. The lost history may itself have skipped, if this copy was put back before. A count that grows with the
 * age of the copy passes that skip too, as long as the stream stores less than a message in a microsecond. */
#define SKIP_COUNT_BASE 1000000000
enum { SKIP_AGE_NS_PER_SEQ = 1000 };

/* ---- the range of a skip ---- */

bool stream_config_can_skip(const struct stream_config *c)
{
	return !c->is_mirror && !c->frozen_settings && !c->sealed;
}

static bool stream_can_skip(const struct stream *s)
{
	const struct stream_config *c = stream_config_is_applied(s) ? &s->machine.config : &s->catalogue_config;
	return stream_config_can_skip(c) && !c->is_restoring && !s->options.is_internal;
}

static int64_t stream_last_assigned_ns(const struct stream *s)
{
	const struct machine *m = &s->machine;
	const int64_t last_ns = m->last_time_ns > m->skips.skipped_ns ? m->last_time_ns : m->skips.skipped_ns;
	return last_ns ? last_ns : s->options.created_ns;
}

/* The range follows `last_seq`, and is empty if `last` is lower than `first`. */
static struct stream_range skip_range(const struct stream *s, uint64_t last_seq, int64_t count, int64_t since_ns)
{
	ASSERT(skip_count_is_valid(count));
	const int64_t now_ns = io_wall_ns(s->options.io);
	const uint64_t age_ns = since_ns > 0 && since_ns < now_ns ? (uint64_t)(now_ns - since_ns) : 0;
	const uint64_t wanted = count == SKIP_BY_AGE ? SKIP_COUNT_BASE + age_ns / SKIP_AGE_NS_PER_SEQ : (uint64_t)count;
	uint64_t base = last_seq;
	if (wanted && last_seq == 0) base = u64_max(stream_config_first_seq(&s->catalogue_config), 1) - 1;
	base = u64_min(base, STREAM_SEQ_JUMP_MAX);
	return (struct stream_range) { last_seq + 1, base + u64_min(wanted, STREAM_SEQ_JUMP_MAX - base) };
}

static struct epochs skip_epoch(const struct stream *s, struct stream_range range, int64_t time_ns)
{
	const uint64_t id = epoch_id_of_skip(io_random_u64(s->options.io));
	return (struct epochs) { .count = 1, .at = { { id, range.first, time_ns } } };
}

static void skip_log(const struct stream *s, struct stream_range range)
{
	diag_line(s->options.diag, DIAG_INFO, "%s skips the sequences %llu to %llu, which lost messages may have had",
		log_group_label(group_log(s->group)), (unsigned long long)range.first, (unsigned long long)range.last);
}

/* ---- proposing ---- */

/* The caller has made space in the open batch. */
static void skips_add_record(struct stream *s, const struct skip_list *added)
{
	struct buf payload = { 0 };
	struct stream_batch *b = stream_batch_open(s);
	skip_list_encode(&payload, added);
	batch_add(&b->body, &(struct record) { .kind = RECORD_SKIPS, .payload = buf_slice(&payload) });
	b->records++;
	b->has_skips = true;
	buf_deinit(&payload);
}

/* Proposes an entry of its own, which the log admits also when the disk is nearly full. The caller has flushed. */
static void skip_propose(struct stream *s, uint64_t label, struct stream_range range, struct stream_req *req)
{
	ASSERT(s->is_elected && !s->open && range.first == s->inflight.last_seq + 1);
	struct skip_list added = { .labels = &label, .label_count = label != 0, .ranges = &range };
	struct stream_batch *b = stream_batch_open(s);
	if (range.first <= range.last) {
		added.range_count = 1;
		added.skipped_ns = io_wall_ns(s->options.io);
		const struct epochs epoch = skip_epoch(s, range, added.skipped_ns);
		batch_add(&b->body, &(struct record) { .kind = RECORD_SKIP_TO, .seq = range.last });
		b->records++;
		s->inflight.last_seq = b->seq_last = range.last;
		if (!diag_fault(s->options.diag, FAULT_bug_skip_keeps_epoch)) stream_add_epochs(s, &epoch, 0);
		s->inflight.has_own_epoch = false;
		skip_log(s, range);
	}
	skips_add_record(s, &added);
	list_push_back(&b->reqs, &req->link);
	b->has_synced_reqs = true;
	stream_flush(s);
}

/* ---- the label ---- */

bool stream_is_skip_due(const struct stream *s)
{
	const struct put_back *p = s->options.put_back;
	return p && p->label && s->options.group < p->next_group && !skip_list_has_label(&s->machine.skips, p->label);
}

static void skip_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, skip.req);
	s->skip.is_proposed = false;
	if (s->is_elected) io_timer_start(s->options.io, &s->skip.timer, r->result == OK ? 0 : SKIP_RETRY_NS);
}

/* A stream that cannot skip records the label too. Otherwise it would skip when it is promoted. */
void stream_skip_timer_fired(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, skip.timer);
	if (!s->is_elected || s->skip.is_proposed) return;
	if (stream_awaits_config(s) || !stream_is_skip_due(s)) {
		stream_prepare_leading(s);
		return;
	}
	stream_flush(s);
	if (s->open || !s->is_elected) { /* a refused request has proposed again */
		stream_on_put_back(s);
		return;
	}
	const struct put_back *p = s->options.put_back;
	const int64_t count = stream_can_skip(s) ? p->skip_count : 0;
	s->skip.is_proposed = true;
	s->skip.req = (struct stream_req) { .done = skip_done };
	skip_propose(s, p->label, skip_range(s, s->inflight.last_seq, count, stream_last_assigned_ns(s)), &s->skip.req);
}

void stream_on_put_back(struct stream *s)
{
	if (s->is_elected && stream_is_skip_due(s)) io_timer_start(s->options.io, &s->skip.timer, 0);
}

uint64_t stream_put_back_label(const struct stream *s)
{
	const struct skip_list *l = &s->machine.skips;
	return l->label_count ? l->labels[l->label_count - 1] : 0;
}

/* ---- restores and recoveries ---- */

enum err stream_restore_skip_ahead(struct stream *s, int64_t count, int64_t saved_ns, struct stream_req *r)
{
	stream_flush(s);
	if (!s->leading || s->open) return ERR_NOT_LEADER;
	skip_propose(s, 0, skip_range(s, s->inflight.last_seq, count, saved_ns), r);
	return OK;
}

void stream_skip_in_recovery(struct stream *s, int64_t count) { s->rebuild.skip_count = count; }

void rebuild_skip(struct stream *s)
{
	struct machine *m = &s->machine;
	const int64_t count = stream_can_skip(s) ? s->rebuild.skip_count : 0;
	const struct stream_range range = skip_range(s, m->seqs.last_seq, count, stream_last_assigned_ns(s));
	s->rebuild.skip_count = 0;
	if (range.first > range.last) return;
	m->skips.skipped_ns = io_wall_ns(s->options.io);
	skip_list_add_range(&m->skips, range);
	epochs_add(&m->epochs, skip_epoch(s, range, m->skips.skipped_ns).at[0]);
	seq_index_skip_to(&m->seqs, range.last);
	skip_log(s, range);
}

/* ---- the skips of another stream ---- */

void stream_copy_skips(struct stream *s, const struct epochs *of_origin, uint64_t last_seq)
{
	struct skip_list added = { 0 };
	ASSERT(s->is_batch_held);
	if (s->open && s->open->has_skips) return;
	for (uint64_t i = 0; i < of_origin->count; i++) {
		struct stream_range range = { of_origin->at[i].first_seq, u64_min(last_seq, ORIGIN_SEQ_MAX) };
		if (i + 1 < of_origin->count) range.last = u64_min(range.last, of_origin->at[i + 1].first_seq - 1);
		if (epoch_is_skip(&of_origin->at[i]) && range.first <= range.last &&
			skip_list_count(&s->machine.skips, range.first, range.last) <= range.last - range.first)
			skip_list_add_range(&added, range);
	}
	if (added.range_count) skips_add_record(s, &added);
	skip_list_deinit(&added);
}

static bool skip_list_parse(struct skip_list *out, const json_t *pairs)
{
	for (size_t i = 0; i < json_array_size(pairs); i++) {
		const json_t *pair = json_array_get(pairs, i);
		const json_int_t first = json_integer_value(json_array_get(pair, 0)),
				 last = json_integer_value(json_array_get(pair, 1));
		if (first <= 0 || first > last) return false;
		skip_list_add_range(out, (struct stream_range) { (uint64_t)first, (uint64_t)last });
	}
	return true;
}

enum err stream_restore_skips(struct stream *s, const json_t *state)
{
	struct skip_list saved = { 0 };
	enum err e = skip_list_parse(&saved, json_object_get(state, SKIPS_STATE_KEY)) ? OK : ERR_CORRUPT;
	if (e == OK && saved.range_count) {
		e = stream_entry_begin(s, 0, (uint64_t)saved.range_count * SKIP_RANGE_BYTES);
		if (e == OK) skips_add_record(s, &saved);
		if (e == OK) stream_entry_end(s);
	}
	skip_list_deinit(&saved);
	return e;
}

uint64_t state_json_skipped_count(const json_t *state)
{
	struct skip_list l = { 0 };
	(void)skip_list_parse(&l, json_object_get(state, SKIPS_STATE_KEY));
	const uint64_t count = skip_list_count(&l, 1, UINT64_MAX);
	skip_list_deinit(&l);
	return count;
}

uint64_t state_json_seq_before_last(const json_t *state, uint64_t count)
{
	struct skip_list l = { 0 };
	uint64_t seq = (uint64_t)json_integer_value(json_object_get(state, "last_seq"));
	(void)skip_list_parse(&l, json_object_get(state, SKIPS_STATE_KEY));
	for (uint32_t i = l.range_count; i-- > 0 && l.ranges[i].last <= seq && seq - l.ranges[i].last <= count;) {
		count -= seq - l.ranges[i].last;
		seq = l.ranges[i].first - 1;
	}
	skip_list_deinit(&l);
	return seq - u64_min(seq, count);
}

/* ---- reading. A copy may have ranges that it has not reached yet ---- */

uint64_t stream_skipped_in(const struct stream *s, uint64_t first, uint64_t last)
{
	return skip_list_count(&s->machine.skips, first, last);
}

struct stream_range stream_next_skip(const struct stream *s, uint64_t seq)
{
	const struct skip_list *l = &s->machine.skips;
	for (uint32_t i = 0; i < l->range_count; i++)
		if (l->ranges[i].last >= seq) return l->ranges[i];
	return (struct stream_range) { 0 };
}

uint64_t stream_last_unskipped(const struct stream *s, uint64_t seq)
{
	const struct stream_range skip = stream_next_skip(s, seq);
	return skip.first && skip.first <= seq ? skip.first - 1 : seq;
}

void stream_put_skips(struct buf *b, const struct stream *s)
{
	const struct skip_list *l = &s->machine.skips;
	const uint64_t last_seq = s->machine.seqs.last_seq;
	if (l->range_count == 0 || l->ranges[0].first > last_seq) return;
	json_begin_array(b, SKIPS_STATE_KEY);
	for (uint32_t i = 0; i < l->range_count && l->ranges[i].first <= last_seq; i++)
		buf_printf(b, "%s[%llu,%llu]", i ? "," : "", (unsigned long long)l->ranges[i].first,
			(unsigned long long)u64_min(l->ranges[i].last, last_seq));
	json_end_array(b);
}
