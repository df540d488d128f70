/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of schedules and delayed messages, and its records. Both tables are `struct expiries`, in which
 * is_marker stands for stream_schedule.is_unplanned.
 *
 * Replicas compute only times that follow from a record alone. Those of repeating schedules may depend on the time zone
 * database of a machine, so the leader proposes them.
 *
 * RECORD_SCHEDULE: sequence u64 | next firing i64, 0 removes it | subject */
#include "stream_internal.h"

#include <stdlib.h>

#include "thebes/stream/schedules.h"
#include "thebes/wire.h"

enum { UNUSED_LOOKUPS_MAX = 4096 };
#define DELIVER_AT_KEY SLICE(DELIVER_AT_HEADER)

/* ---- headers ---- */

bool header_has_delay(struct slice headers)
{
	return header_get(headers, DELAY_KEY).n > 0 || header_get(headers, DELIVER_AT_KEY).n > 0;
}

bool delay_parse(struct slice headers, int64_t stored_ns, int64_t *at_ns)
{
	struct slice delay = header_get(headers, DELAY_KEY), at = header_get(headers, DELIVER_AT_KEY);
	int64_t ns;
	if (at.n) return delay.n == 0 && time_parse(at, at_ns) == OK && *at_ns != SCHEDULE_NEVER;
	if (duration_parse(delay, &ns) != OK || ns < 0 || stored_ns >= SCHEDULE_NEVER - ns) return false;
	*at_ns = stored_ns + ns;
	if (*at_ns == RECURRING_AT_NS) ++*at_ns; /* the checks saw another time, and could not refuse it */
	return true;
}

uint64_t header_waiting_seq(struct slice headers)
{
	uint64_t seq;
	if (slice_to_u64(header_get(headers, DELAYED_KEY), &seq) != OK) return 0;
	return header_get(headers, SLICE("Nats-Stream-Source")).p ? 0 : seq; /* it has waited in the source's origin */
}

/* Returns the subject of the schedule that the message cancels; empty: none. */
static struct slice header_cancelled_subject(struct slice headers)
{
	bool cancels = headers.n && slice_eq(header_get(headers, SCHEDULE_NEXT_KEY), SLICE("purge"));
	return cancels ? header_get(headers, SCHEDULER_KEY) : SLICE_NULL;
}

/* ---- applying ---- */

/* A schedule is the last message of its subject, because a later one ends it. */
static const struct expiry *schedule_of_subject(const struct machine *m, struct slice subject)
{
	const struct subject_entry *e = m->schedules.count && subject.n ? subjects_find(&m->subjects, subject) : NULL;
	return e ? expiries_find(&m->schedules, subject_last_seq(e)) : NULL;
}

/* A mirror runs no schedule, and removes no message. It follows the firings of its origin, to continue after a promotion. */
static void schedules_follow_origin(struct machine *m, const struct record *r)
{
	const struct expiry *e = r->headers.n ? schedule_of_subject(m, header_get(r->headers, SCHEDULER_KEY)) : NULL;
	int64_t next_ns;
	if (!e) return;
	if (header_cancelled_subject(r->headers).n)
		expiries_remove(&m->schedules, e->seq);
	else if (time_parse(header_get(r->headers, SCHEDULE_NEXT_KEY), &next_ns) == OK)
		expiries_move(&m->schedules, e->seq, next_ns);
}

void schedules_apply_config(struct machine *m)
{
	if (m->schedules.count && !m->config.is_mirror && !m->config.allow_msg_schedules) expiries_clear(&m->schedules);
}

void schedules_apply_cancellation(struct machine *m, const struct record *r)
{
	if (m->config.is_mirror) {
		schedules_follow_origin(m, r);
		return;
	}
	struct slice subject = header_cancelled_subject(r->headers);
	const struct expiry *cancelled = schedule_of_subject(m, subject);
	if (cancelled) machine_remove(m, cancelled->seq, subject, cancelled->bytes);
}

/* A restored or mirrored schedule may have fired many times since it was stored, so it continues from the time of the
 * restore or promotion. */
void schedules_apply_msg(struct machine *m, const struct record *r)
{
	const struct expiry *replaced = schedule_of_subject(m, r->subject);
	if (replaced) expiries_remove(&m->schedules, replaced->seq);
	struct slice pattern = r->headers.n ? header_get(r->headers, SCHEDULE_KEY) : SLICE_NULL;
	if (pattern.n == 0) return;
	struct expiry e = { .seq = r->seq, .bytes = (uint32_t)machine_msg_bytes(m, r) & INT32_MAX };
	if (!slice_has_prefix(pattern, SLICE("@at ")) || time_parse(slice_from(pattern, 4), &e.at_ns) != OK) {
		e.at_ns = m->config.is_restoring || m->config.is_mirror || m->config.frozen_settings ? 0 : r->time_ns;
		e.is_marker = true;
	}
	expiries_add(&m->schedules, &e);
}

/* Returns the index in machine.recurring of the first sequence from `from` on, or its end. */
static size_t recurring_index(const struct machine *m, uint64_t from)
{
	size_t low = 0, high = m->recurring.count;
	while (low < high) {
		const size_t mid = low + (high - low) / 2;
		if (m->recurring.items[mid] < from)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

static void delayed_remove(struct machine *m, uint64_t seq)
{
	const size_t at = recurring_index(m, seq);
	expiries_remove(&m->delayed, seq);
	job_ids_release(m, seq);
	if (at == m->recurring.count || m->recurring.items[at] != seq) return;
	array_remove(&m->recurring, at, 1);
}

enum err schedules_restore_delayed(struct machine *m, uint64_t number, struct slice value)
{
	const enum err result = expiries_restore(&m->delayed, number, value);
	if (result != OK) return result;
	const struct expiry_block *block = &m->delayed.blocks[m->delayed.block_count - 1];
	for (uint32_t i = 0; i < block->count; i++)
		if (block->entries[i].at_ns == RECURRING_AT_NS) array_push(&m->recurring, block->entries[i].seq);
	return OK;
}

void schedules_apply_delayed(struct machine *m, const struct record *r)
{
	struct expiry e = { .seq = r->seq, .bytes = (uint32_t)machine_msg_bytes(m, r) & INT32_MAX };
	if (!delay_parse(r->headers, r->time_ns, &e.at_ns)) e.at_ns = r->time_ns;
	expiries_add(&m->delayed, &e);
	if (e.at_ns == RECURRING_AT_NS) array_push(&m->recurring, e.seq);
}

void schedules_remove_delayed(struct machine *m, uint64_t seq)
{
	if (finished_table_get(&m->finished, seq)) {
		finished_remove(m, seq);
		return;
	}
	removal_log_note(&m->removals, SET_DELAYED, seq, m->time_ns);
	job_waiters_wake(&m->waiters, seq);
	delayed_remove(m, seq);
}

bool schedule_record_is_whole(struct slice payload) { return payload.n >= SCHEDULE_RECORD_HEAD_BYTES; }

void schedules_apply(struct machine *m, const struct record *r)
{
	const struct slice payload = r->payload;
	if (!schedule_record_is_whole(payload)) return;
	uint64_t seq = le64_get(payload.p);
	int64_t next_ns = (int64_t)le64_get(payload.p + 8);
	const struct expiry *e = expiries_find(&m->schedules, seq);
	if (r->flags & MACHINE_FINISHED)
		finished_remove_through(m, seq);
	else if (!e)
		schedules_remove_delayed(m, seq);
	else if (next_ns)
		expiries_move(&m->schedules, seq, next_ns);
	else
		machine_remove(m, seq, slice_from(payload, SCHEDULE_RECORD_HEAD_BYTES), e->bytes);
}

void schedules_remove_lost(struct machine *m, const struct machine_rebuild *v)
{
	const struct expiry *e;
	m->intact_from = 0;
	for (uint64_t seq = 0; (e = expiries_next(&m->schedules, seq + 1)) != NULL;) {
		seq = e->seq;
		if (!seq_index_is_live(&v->seqs, seq)) expiries_remove(&m->schedules, seq);
	}
	for (uint64_t seq = 0; (e = expiries_next(&m->delayed, seq + 1)) != NULL;) {
		seq = e->seq;
		if (!sorted_map_get(&v->held, seq)) delayed_remove(m, seq);
	}
}

bool machine_holds(const struct machine *m, uint64_t seq)
{
	return dead_letters_hold(&m->dead_letters, seq) || expiries_find(&m->delayed, seq) ||
	       finished_table_get(&m->finished, seq);
}

/* Earlier versions stored the header of a client too, so it can name only what has left the stream. */
uint64_t machine_waiting_seq(const struct machine *m, const struct stream_msg *fired)
{
	const uint64_t seq = header_waiting_seq(fired->header);
	return seq >= fired->seq || seq_index_is_live(&m->seqs, seq) || machine_holds(m, seq) ? 0 : seq;
}

uint64_t machine_next_held(const struct machine *m, uint64_t from)
{
	uint64_t dead = dead_letters_next_seq(&m->dead_letters, from);
	const struct expiry *delayed = expiries_next(&m->delayed, from);
	const struct finished_entry *finished = finished_table_next(&m->finished, from);
	const uint64_t held = delayed && (dead == 0 || delayed->seq < dead) ? delayed->seq : dead;
	return finished && (held == 0 || finished->seq < held) ? finished->seq : held;
}

/* ---- queries ---- */

static bool schedules_can_fire(const struct machine *m) { return m->schedules.count && !m->config.is_mirror; }

static bool schedule_copy(const struct expiry *e, bool is_delayed, struct stream_schedule *out)
{
	if (e && out) *out = (struct stream_schedule) { e->seq, e->at_ns, is_delayed, e->is_marker };
	return e != NULL;
}

bool stream_schedule_find(const struct stream *s, uint64_t seq, struct stream_schedule *out)
{
	return (schedules_can_fire(&s->machine) &&
		       schedule_copy(expiries_find(&s->machine.schedules, seq), false, out)) ||
	       schedule_copy(expiries_find(&s->machine.delayed, seq), true, out);
}

bool stream_schedule_next(const struct stream *s, uint64_t from, struct stream_schedule *out)
{
	const struct expiry *schedule =
		schedules_can_fire(&s->machine) ? expiries_next(&s->machine.schedules, from) : NULL;
	const struct expiry *delayed = expiries_next(&s->machine.delayed, from);
	bool is_delayed = delayed && (!schedule || delayed->seq < schedule->seq);
	if (!schedule_copy(is_delayed ? delayed : schedule, is_delayed, out)) return false;
	const struct expiry *early = is_delayed ? expiries_find(&s->clock.review.delayed, delayed->seq) : NULL;
	if (early) out->at_ns = io_wall_ns(s->options.io) + (early->at_ns - (int64_t)io_now_ns(s->options.io));
	return true;
}

int64_t stream_schedules_next_ns(const struct stream *s)
{
	const struct machine *m = &s->machine;
	int64_t next_ns = schedules_can_fire(m) ? m->schedules.next_at_ns : SCHEDULE_NEVER;
	if (m->delayed.count == 0) return next_ns;
	int64_t delayed_ns = clock_review_next_ns(s, &m->delayed, &s->clock.review.delayed, io_wall_ns(s->options.io));
	return delayed_ns < next_ns ? delayed_ns : next_ns;
}

static int by_time_and_seq(const void *a, const void *b)
{
	const struct stream_schedule *x = a, *y = b;
	if (x->at_ns != y->at_ns) return x->at_ns < y->at_ns ? -1 : 1;
	return x->seq < y->seq ? -1 : x->seq > y->seq;
}

/* Each table gets half of `max` at least. Repeating schedules take turns, because the same ones are due again and again. */
size_t stream_schedules_due(struct stream *s, int64_t now_ns, struct stream_schedule *out, size_t max)
{
	struct machine *m = &s->machine;
	struct expiry *due = mem_alloc(max * sizeof *due);
	size_t delayed = clock_review_due(
		s, &m->delayed, &s->clock.review.delayed, now_ns, due, m->schedules.count ? max / 2 : max);
	size_t count = delayed;
	if (schedules_can_fire(m)) count += expiries_due_in_turn(&m->schedules, now_ns, due + delayed, max - delayed);
	for (size_t i = 0; i < count; i++) (void)schedule_copy(&due[i], i < delayed, &out[i]);
	mem_free(due);
	qsort(out, count, sizeof *out, by_time_and_seq);
	return count;
}

uint64_t stream_delayed_bytes(const struct stream *s) { return s->machine.delayed.bytes; }
uint64_t stream_delayed_count(const struct stream *s) { return s->machine.delayed.count; }
uint64_t stream_recurring_count(const struct stream *s) { return s->machine.recurring.count; }

uint64_t stream_recurring_next(const struct stream *s, uint64_t from)
{
	const size_t at = recurring_index(&s->machine, from);
	return at < s->machine.recurring.count ? s->machine.recurring.items[at] : 0;
}

bool stream_config_is_of_station(const struct stream_config *c)
{
	const char *dollar = strrchr(c->name, '$');
	uint64_t partition;
	return dollar && slice_to_u64(slice_of_str(dollar + 1), &partition) == OK && partition > 0;
}

bool stream_is_station_schedule(const struct stream *s, uint64_t seq)
{
	const struct machine *m = &s->machine;
	return schedules_can_fire(m) && expiries_find(&m->schedules, seq) && stream_config_is_of_station(&m->config);
}

uint64_t stream_station_schedules_after(const struct stream *s, uint64_t seq)
{
	enum { COUNTED_MAX = 1000 };
	const struct machine *m = &s->machine;
	uint64_t count = 0;
	if (!schedules_can_fire(m) || !stream_config_is_of_station(&m->config)) return 0;
	const struct expiry *e = expiries_next(&m->schedules, seq + 1);
	if (e == expiries_next(&m->schedules, 1)) return m->schedules.count;
	for (; e && count < COUNTED_MAX; count++) e = expiries_next(&m->schedules, e->seq + 1);
	return count;
}

bool schedule_needs_no_interest(const struct stream_config *c, struct slice headers)
{
	return c->allow_msg_schedules && header_get(headers, SCHEDULE_KEY).n && stream_config_is_of_station(c);
}

static bool seq_is_never_live(const struct machine *m, uint64_t seq)
{
	return expiries_find(&m->delayed, seq) || finished_table_get(&m->finished, seq);
}

uint64_t stream_unused_from(const struct stream *s, uint64_t first, uint64_t last)
{
	const struct machine *m = &s->machine;
	uint64_t from = m->intact_from ? u64_min(u64_max(m->intact_from, first), last + 1) : last + 1;
	for (unsigned i = 0; i < UNUSED_LOOKUPS_MAX && from > first && seq_is_never_live(m, from - 1); i++) from--;
	return from;
}

/* ---- records in flight ---- */

static void batch_note_drop(struct stream_batch *b, struct slice payload)
{
	struct dropped msg;
	b->ends_below = u64_max(b->ends_below, le64_get(payload.p) << SEQ_BLOCK_SHIFT);
	for (struct slice in = slice_from(payload, DROP_HEAD_BYTES); drop_next(&in, &msg);)
		if (msg.seq > b->stream->machine.seqs.last_seq || stream_schedule_find(b->stream, msg.seq, NULL))
			array_push(&b->ended, msg.seq);
}

void schedules_note_record(struct stream_batch *b, const struct record *r)
{
	const struct stream *s = b->stream;
	bool is_msg = r->kind == RECORD_MSG || r->kind == RECORD_SKIP;
	struct slice cancelled = is_msg ? header_cancelled_subject(r->headers) : SLICE_NULL;
	if (cancelled.n && subject_is_literal(cancelled))
		array_push(&b->ended, stream_inflight_subject(s, cancelled, NULL));
	if (r->kind == RECORD_DROP) batch_note_drop(b, r->payload);
	if (r->kind == RECORD_CLEAR || r->kind == RECORD_JUMP || (is_msg && r->flags & MACHINE_ROLLUP_ALL))
		b->ends_below = s->inflight.last_seq + 1;
}

static bool batch_ends_schedule(const struct stream_batch *b, uint64_t seq, bool is_delayed)
{
	ARRAY_EACH (ended, &b->ended)
		if (*ended == seq) return true;
	return !is_delayed && seq < b->ends_below;
}

bool stream_schedule_is_ending(const struct stream *s, uint64_t seq)
{
	bool is_delayed = expiries_find(&s->machine.delayed, seq) != NULL;
	LIST_EACH (node, &s->inflight.batches)
		if (batch_ends_schedule(CONTAINER_OF(node, struct stream_batch, link_by_inflight), seq, is_delayed))
			return true;
	return s->open && batch_ends_schedule(s->open, seq, is_delayed);
}

/* ---- proposing ---- */

bool stream_lacks_space(const struct stream *s) { return s->is_out_of_space && group_lacks_space(s->group); }

enum err stream_schedule_begin(struct stream *s, const struct stream_publish *m, size_t subject_n, bool uses_reserve)
{
	size_t bytes = m->subject.n + m->header.n + m->payload.n + m->lineage.n + 2 + DEAD_REASON_BYTES_MAX;
	bytes += SCHEDULE_RECORD_HEAD_BYTES + subject_n;
	return stream_batch_hold(s, 1, bytes, uses_reserve ? LOG_ADMIT_FIRES : LOG_ADMIT_GROWS);
}

void stream_schedule_end(struct stream *s) { s->is_batch_held = false; }

enum err stream_propose_schedule(
	struct stream *s, uint64_t seq, struct slice subject, int64_t next_ns, struct stream_req *req)
{
	struct buf payload = { 0 };
	buf_append_le64(&payload, seq);
	buf_append_le64(&payload, (uint64_t)next_ns);
	buf_append_slice(&payload, subject);
	struct record r = { .kind = RECORD_SCHEDULE, .time_ns = stream_next_time(s), .payload = buf_slice(&payload) };
	enum err e = stream_add_record(s, &r, req, false);
	buf_deinit(&payload);
	if (e != OK || next_ns) return e;
	const struct expiry *live = expiries_find(&s->machine.schedules, seq);
	if (live) inflight_add_drops(s, 1, live->bytes);
	array_push(&s->open->ended, seq);
	return OK;
}

enum err stream_propose_recurring(struct stream *s, struct slice record, uint64_t replaced, struct stream_req *req)
{
	const struct stream_publish m = { .subject = SLICE("$THEBES.RECURRING"),
		.header = SLICE("NATS/1.0\r\nThebes-Deliver-At: 2262-01-01T00:00:00.000000001Z\r\n\r\n"),
		.payload = record,
		.is_delayed = true };
	uint64_t seq;
	ASSERT(record.n || replaced);
	enum err e = stream_entry_begin(s, 2, m.subject.n + m.header.n + record.n + SCHEDULE_RECORD_HEAD_BYTES);
	if (e != OK) return e;
	if (record.n) e = stream_propose_msg(s, &m, replaced ? NULL : req, &seq);
	if (e == OK && replaced) e = stream_propose_schedule(s, replaced, SLICE_NULL, 0, req);
	stream_entry_end(s);
	return e;
}
