/* SPDX-License-Identifier: Apache-2.0 */
/* The leader evicts the oldest finished jobs. Its records name them, so a replica needs neither the limits nor a clock
 * (ADR-8). The count and the size are checked in each turn, the age by a timer.
 *
 * Jobs with an id and jobs without one are two classes with limits of their own. One record removes all jobs up to a
 * sequence. A job behind an older one that stays takes a record of its own. */
#include "stream_internal.h"

#include "thebes/base/array.h"
#include "thebes/raft_memory.h"
#include "thebes/stream/schedules.h"

enum { EVICTED_MAX = 4096 }; /* at a time */
/* An eviction goes this far below the limits, so that not every ack needs another one. */
enum { SLACK_JOBS = 256, SLACK_BYTES = 1024 * 1024 };
/* While the disk or the memory for jobs is full, a job is kept only so long, for the producer that waits for it. */
enum { SHORTAGE_AGE_S = 5 };
/* In a shortage, at most this part of the jobs goes at a time. Another queue may be the largest by then. */
enum { SHORTAGE_PARTS = 8 };
enum { CHECK_MS_MIN = 200, CHECK_MS_MAX = 2000, EARLY_LOG_PAUSE_S = 600 };

static bool stream_can_evict(const struct stream *s)
{
	return !s->machine.config.frozen_settings && !s->machine.config.is_restoring;
}

struct job_holding finished_holding(void *stream)
{
	const struct stream *s = stream;
	const struct machine *m = &s->machine;
	const uint64_t count = stream_can_evict(s) ? m->finished.by_seq.count : 0;
	if (machine_job_bytes(m) == 0) return (struct job_holding) { 0 };

	struct slice queue = slice_of_str(m->config.name);
	if (stream_config_is_of_station(&m->config)) queue.n = (size_t)(strrchr(m->config.name, '$') - m->config.name);
	return (struct job_holding) { .account = s->options.account_hash,
		.queue = hash_bytes(queue.p, queue.n, s->options.account_hash),
		.bytes = machine_job_bytes(m),
		.evictable_bytes = count * FINISHED_COST_BYTES + u64_min(count, m->job_ids.count) * JOB_ID_COST_BYTES,
		.disk_bytes = count ? m->finished.totals.bytes : 0 };
}

/* ---- choosing jobs ---- */

struct eviction_plan {
	struct finished_table *table; /* borrowed */
	int64_t now_ns;
	uint64_t through_seq; /* all jobs up to this record go; 0: none */
	ARRAY(uint64_t) later_seqs;
	uint64_t count;                /* of both */
	struct finished_class left[2]; /* what stays of each class */
	struct early_evictions early;
};

/* Takes the oldest job that is left of its class. */
static void eviction_plan_take(struct eviction_plan *p, const struct finished_entry *e)
{
	struct finished_class *left = &p->left[e->has_id];
	ASSERT(left->count > 0 && e->bytes <= left->bytes && e->seq >= left->from_seq);
	left->count--;
	left->bytes -= e->bytes;
	left->from_seq = e->seq + 1;
	p->count++;
	if (finished_table_next(p->table, p->through_seq + 1) == e)
		p->through_seq = e->seq;
	else
		array_push(&p->later_seqs, e->seq);
}

static void eviction_plan_take_early(struct eviction_plan *p, const struct finished_entry *e, enum eviction_cause cause)
{
	eviction_plan_take(p, e);
	p->early.count++;
	if (cause == EVICTION_AT_LIMIT && !e->has_id && e->bytes <= FINISHED_BARE_BYTES) return;
	p->early.last_ns = p->now_ns;
	p->early.cause = cause;
}

static void eviction_plan_expired(struct eviction_plan *p, const struct stream_config *c)
{
	const int64_t age_ns = c->retention == STREAM_LIMITS ? 0 : c->stages.keep_finished_ns;
	const int64_t expired_ns = age_ns ? p->now_ns - age_ns : INT64_MAX;
	while (p->count < EVICTED_MAX) {
		const struct finished_entry *e = finished_table_next(p->table, p->through_seq + 1);
		if (!e || e->finished_ns > expired_ns) return;
		eviction_plan_take(p, e);
	}
}

static bool finished_class_is_over_limit(const struct finished_class *class)
{
	return class->count > FINISHED_COUNT_MAX || class->bytes > FINISHED_BYTES_MAX;
}

static void eviction_plan_excess(struct eviction_plan *p, bool has_id)
{
	const struct finished_class *left = &p->left[has_id];
	if (!finished_class_is_over_limit(left)) return;
	while (p->count < EVICTED_MAX &&
		(left->count > FINISHED_COUNT_MAX - SLACK_JOBS || left->bytes > FINISHED_BYTES_MAX - SLACK_BYTES))
		eviction_plan_take_early(
			p, finished_table_next_of(p->table, has_id, left->from_seq), EVICTION_AT_LIMIT);
}

/* Returns the oldest job that is left, of either class. */
static const struct finished_entry *eviction_plan_oldest(const struct eviction_plan *p, uint64_t from)
{
	const struct finished_entry *e = finished_table_next(p->table, u64_max(from, p->through_seq + 1));
	while (e && e->seq < p->left[e->has_id].from_seq) e = finished_table_next(p->table, e->seq + 1);
	return e;
}

/* Jobs with an id are spared while the others hold enough to relieve the shortage. */
static void eviction_plan_shortage(struct eviction_plan *p, enum eviction_cause cause)
{
	const struct finished_class *without_id = &p->left[false], *with_id = &p->left[true];
	const uint64_t count = without_id->count + with_id->count;
	const uint64_t count_max = u64_min(p->count + count / SHORTAGE_PARTS + 1, EVICTED_MAX);
	const bool spares_ids = cause == EVICTION_FOR_DISK ? without_id->bytes * SHORTAGE_PARTS > with_id->bytes
							   : without_id->count * SHORTAGE_PARTS > with_id->count;
	for (uint64_t from = 0; p->count < count_max;) {
		const struct finished_entry *e = spares_ids
							 ? finished_table_next_of(p->table, false, without_id->from_seq)
							 : eviction_plan_oldest(p, from);
		if (!e || e->finished_ns > p->now_ns - (int64_t)SECONDS(SHORTAGE_AGE_S)) return;
		from = e->seq + 1;
		eviction_plan_take_early(p, e, cause);
	}
}

static struct eviction_plan eviction_plan_of(struct stream *s)
{
	struct finished_table *t = &s->machine.finished;
	struct eviction_plan p = {
		.table = t, .now_ns = io_wall_ns(s->options.io), .left = { t->classes[false], t->classes[true] }
	};
	eviction_plan_expired(&p, &s->machine.config);
	eviction_plan_excess(&p, false);
	eviction_plan_excess(&p, true);
	if (group_must_evict_jobs_from_disk(s->group))
		eviction_plan_shortage(&p, EVICTION_FOR_DISK);
	else if (group_must_evict_jobs(s->group))
		eviction_plan_shortage(&p, EVICTION_FOR_MEMORY);
	return p;
}

/* ---- reporting ---- */

struct early_evictions stream_early_evictions(const struct stream *s) { return s->eviction.early; }

const char *eviction_cause_text(enum eviction_cause cause)
{
	return cause == EVICTION_FOR_DISK     ? "a disk was full"
	       : cause == EVICTION_FOR_MEMORY ? "it held the most of a node's memory for jobs"
					      : "a partition reached its limit of finished jobs";
}

static void eviction_warn(struct stream *s, struct early_evictions early)
{
	struct stream_eviction *v = &s->eviction;
	const uint64_t now_ns = io_now_ns(s->options.io);
	v->early.last_ns = early.last_ns;
	v->early.cause = early.cause;
	if (v->logged_ns && now_ns - v->logged_ns < SECONDS(EARLY_LOG_PAUSE_S)) return;

	v->logged_ns = now_ns;
	diag_line(s->options.diag, DIAG_WARN,
		"stream %s evicts finished jobs and their results early, because %s: see `thebes doctor`",
		s->machine.config.name, eviction_cause_text(v->early.cause));
}

/* ---- proposing ---- */

static void eviction_check_after(struct stream *s, uint64_t delay_ns);

static void eviction_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, eviction.req);
	s->eviction.is_in_flight = false;
	s->eviction.is_refused = r->result != OK;
	if (r->result == OK) {
		s->eviction.early.count += s->eviction.early_in_flight_count;
		diag_add(s->options.diag, COUNTER_finished_jobs_evicted, s->eviction.early_in_flight_count);
	}
	if (s->leading) eviction_check_after(s, r->result == OK && s->eviction.has_more ? 0 : MILLIS(CHECK_MS_MIN));
}

static void eviction_on_timer(struct io_timer *t)
{
	struct stream *s = CONTAINER_OF(t, struct stream, eviction.timer);
	s->eviction.is_due = true;
	s->eviction.is_refused = false;
	if (s->leading && s->applied) s->applied(s->applied_arg);
}

static void eviction_check_after(struct stream *s, uint64_t delay_ns)
{
	s->eviction.timer.fire = eviction_on_timer;
	io_timer_start(s->options.io, &s->eviction.timer, delay_ns);
}

static bool eviction_add_record(struct stream *s, uint64_t seq, uint8_t flags, bool is_last)
{
	uint8_t payload[SCHEDULE_RECORD_HEAD_BYTES] = {};
	le64_put(payload, seq);
	struct record r = { .kind = RECORD_SCHEDULE,
		.flags = flags,
		.time_ns = stream_next_time(s),
		.payload = slice_of(payload, sizeof payload) };
	return stream_add_record(s, &r, is_last ? &s->eviction.req : nullptr, false) == OK;
}

static void eviction_propose(struct stream *s)
{
	struct stream_eviction *v = &s->eviction;
	struct eviction_plan p = eviction_plan_of(s);
	ASSERT(!v->is_in_flight);
	if (p.count == 0) return;

	v->req = (struct stream_req) { .done = eviction_done };
	v->early_in_flight_count = p.early.count;
	v->has_more = p.count == EVICTED_MAX;
	const size_t later_count = p.later_seqs.count;
	bool is_added = !p.through_seq || eviction_add_record(s, p.through_seq, MACHINE_FINISHED, later_count == 0);
	for (size_t i = 0; is_added && i < later_count; i++)
		is_added = eviction_add_record(s, p.later_seqs.items[i], 0, i + 1 == later_count);
	v->is_in_flight = is_added;
	if (is_added && p.early.last_ns) eviction_warn(s, p.early);
	array_deinit(&p.later_seqs);
}

void finished_evict(struct stream *s)
{
	const struct finished_table *t = &s->machine.finished;
	const struct stream_config *c = &s->machine.config;
	struct stream_eviction *v = &s->eviction;
	ASSERT(s->leading && t->by_seq.count > 0);
	if (v->is_in_flight || v->is_refused || !stream_can_evict(s)) return;

	const bool is_needed = v->is_due || finished_class_is_over_limit(&t->classes[false]) ||
			       finished_class_is_over_limit(&t->classes[true]);
	v->is_due = false;
	if (is_needed) eviction_propose(s);
	if (io_timer_is_armed(&v->timer)) return;
	eviction_check_after(s,
		u64_min(u64_max((uint64_t)c->stages.keep_finished_ns / 4, MILLIS(CHECK_MS_MIN)), MILLIS(CHECK_MS_MAX)));
}

void finished_evict_stop(struct stream *s)
{
	io_timer_stop(s->options.io, &s->eviction.timer);
	s->eviction.is_refused = false;
}
