/* SPDX-License-Identifier: Apache-2.0 */
/* The leader evicts the oldest finished jobs. Its record names the last one that goes, so a replica needs neither the
 * limits nor a clock (ADR-8). The count and the size are checked in each turn, the age by a timer. */
#include "stream_internal.h"

#include "thebes/raft_memory.h"
#include "thebes/stream/schedules.h"

enum { EVICTED_MAX = 4096 }; /* by one record */
/* An eviction goes this far below the limits, so that not every ack needs another one. */
enum { SLACK_JOBS = 256, SLACK_BYTES = 1024 * 1024 };
/* While the disk or the memory for jobs is full, a job is kept only so long, for the producer that waits for it. */
enum { SHORTAGE_AGE_S = 5 };
/* In a shortage, one record evicts at most this part of the jobs. Another queue may be the largest by then. */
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

/* Returns how many jobs a shortage may evict now. */
static uint64_t finished_early_count_max(const struct stream *s)
{
	const bool must_evict = group_must_evict_jobs_from_disk(s->group) || group_must_evict_jobs(s->group);
	return must_evict ? s->machine.finished.by_seq.count / SHORTAGE_PARTS + 1 : 0;
}

/* Returns the record of the last job that has to go now; 0: none. Counts the jobs that go only for a shortage. */
static uint64_t finished_last_evicted(const struct stream *s, bool is_over_limit, uint64_t *early_count)
{
	const struct finished_table *t = &s->machine.finished;
	const struct stream_config *c = &s->machine.config;
	const int64_t now_ns = io_wall_ns(s->options.io);
	const int64_t age_ns = c->retention == STREAM_LIMITS ? 0 : c->stages.keep_finished_ns;
	const int64_t expired_ns = age_ns ? now_ns - age_ns : INT64_MAX;
	const uint64_t count_max = FINISHED_COUNT_MAX - (is_over_limit ? SLACK_JOBS : 0);
	const uint64_t bytes_max = FINISHED_BYTES_MAX - (is_over_limit ? SLACK_BYTES : 0);
	const uint64_t early_count_max = finished_early_count_max(s);
	uint64_t count = t->by_seq.count, bytes = t->totals.bytes, seq = 0;

	for (unsigned i = 0; i < EVICTED_MAX && count; i++, count--) {
		const struct finished_entry *e = finished_table_next(t, seq + 1);
		ASSERT(e && e->bytes <= bytes);
		if (count <= count_max && bytes <= bytes_max && e->finished_ns > expired_ns) {
			if (i >= early_count_max || e->finished_ns > now_ns - (int64_t)SECONDS(SHORTAGE_AGE_S)) break;
			++*early_count;
		}
		seq = e->seq;
		bytes -= e->bytes;
	}
	ASSERT(count > 0 || bytes == 0);
	return seq;
}

struct early_evictions stream_early_evictions(const struct stream *s) { return s->eviction.early; }

static void eviction_report_early(struct stream *s)
{
	struct stream_eviction *v = &s->eviction;
	const uint64_t now_ns = io_now_ns(s->options.io);
	v->early.count += v->early_in_flight_count;
	v->early.last_ns = io_wall_ns(s->options.io);
	diag_add(s->options.diag, COUNTER_finished_jobs_evicted, v->early_in_flight_count);
	if (v->logged_ns && now_ns - v->logged_ns < SECONDS(EARLY_LOG_PAUSE_S)) return;

	v->logged_ns = now_ns;
	diag_line(s->options.diag, DIAG_WARN,
		"stream %s evicts finished jobs and their results early, because %s: see `thebes doctor`",
		s->machine.config.name,
		v->early.was_disk_full ? "a disk is full" : "it holds the most of a node's memory for jobs");
}

static void eviction_check_after(struct stream *s, uint64_t delay_ns);

static void eviction_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, eviction.req);
	s->eviction.is_in_flight = false;
	s->eviction.is_refused = r->result != OK;
	if (r->result == OK && s->eviction.early_in_flight_count) eviction_report_early(s);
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

static void eviction_propose(struct stream *s, uint64_t seq, uint64_t early_count)
{
	uint8_t payload[SCHEDULE_RECORD_HEAD_BYTES] = { 0 };
	ASSERT(!s->eviction.is_in_flight && finished_table_get(&s->machine.finished, seq));
	le64_put(payload, seq);
	struct record r = { .kind = RECORD_SCHEDULE,
		.flags = MACHINE_FINISHED,
		.time_ns = stream_next_time(s),
		.payload = slice_of(payload, sizeof payload) };
	s->eviction.req = (struct stream_req) { .done = eviction_done };
	s->eviction.early_in_flight_count = early_count;
	if (early_count) s->eviction.early.was_disk_full = group_must_evict_jobs_from_disk(s->group);
	s->eviction.has_more = sorted_map_count_in(&s->machine.finished.by_seq, 1, seq) == EVICTED_MAX;
	s->eviction.is_in_flight = stream_add_record(s, &r, &s->eviction.req, false) == OK;
}

void finished_evict(struct stream *s)
{
	const struct finished_table *t = &s->machine.finished;
	const struct stream_config *c = &s->machine.config;
	struct stream_eviction *v = &s->eviction;
	ASSERT(s->leading && t->by_seq.count > 0);
	if (v->is_in_flight || v->is_refused || !stream_can_evict(s)) return;

	const bool is_over_limit = t->by_seq.count > FINISHED_COUNT_MAX || t->totals.bytes > FINISHED_BYTES_MAX;
	uint64_t early_count = 0;
	const uint64_t seq = is_over_limit || v->is_due ? finished_last_evicted(s, is_over_limit, &early_count) : 0;
	v->is_due = false;
	if (seq) eviction_propose(s, seq, early_count);
	if (io_timer_is_armed(&v->timer)) return;
	eviction_check_after(s,
		u64_min(u64_max((uint64_t)c->stages.keep_finished_ns / 4, MILLIS(CHECK_MS_MIN)), MILLIS(CHECK_MS_MAX)));
}

void finished_evict_stop(struct stream *s)
{
	io_timer_stop(s->options.io, &s->eviction.timer);
	s->eviction.is_refused = false;
}
