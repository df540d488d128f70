/* SPDX-License-Identifier: Apache-2.0 */
/* The leader evicts the oldest finished jobs. Its record names the last one that goes, so a replica needs neither the
 * limits nor a clock (ADR-8). The count and the size are checked in each turn, the age by a timer. */
#include "stream_internal.h"

enum { EVICTED_MAX = 4096 }; /* by one record */
/* An eviction goes this far below the limits, so that not every ack needs another one. */
enum { SLACK_JOBS = 256, SLACK_BYTES = 1024 * 1024 };
/* While the disk or the memory for jobs is full, a job is kept only so long, for the producer that waits for it. */
enum { SHORTAGE_AGE_S = 5 };
enum { CHECK_MS_MIN = 200, CHECK_MS_MAX = 2000 };

static bool stream_is_short_of_room(const struct stream *s)
{
	return group_lacks_space(s->group) || stream_job_share(s) >= JOB_SHARE_TIGHT;
}

static int64_t finished_age_max_ns(const struct stream *s)
{
	const struct stream_config *c = &s->machine.config;
	const uint64_t age_ns = c->retention == STREAM_LIMITS ? 0 : (uint64_t)c->stages.keep_finished_ns;
	return (int64_t)(stream_is_short_of_room(s) ? u64_min(age_ns, SECONDS(SHORTAGE_AGE_S)) : age_ns);
}

/* Returns the record of the last job that has to go now; 0: none. */
static uint64_t finished_last_evicted(const struct stream *s, bool is_over_limit)
{
	const struct finished_table *t = &s->machine.finished;
	const int64_t age_ns = finished_age_max_ns(s);
	const int64_t expired_ns = age_ns ? io_wall_ns(s->options.io) - age_ns : INT64_MAX;
	const uint64_t count_max = FINISHED_COUNT_MAX - (is_over_limit ? SLACK_JOBS : 0);
	const uint64_t bytes_max = FINISHED_BYTES_MAX - (is_over_limit ? SLACK_BYTES : 0);
	uint64_t count = t->by_seq.count, bytes = t->totals.bytes, seq = 0;

	for (unsigned i = 0; i < EVICTED_MAX && count; i++, count--) {
		const struct finished_entry *e = finished_table_next(t, seq + 1);
		ASSERT(e && e->bytes <= bytes);
		if (count <= count_max && bytes <= bytes_max && e->finished_ns > expired_ns) break;
		seq = e->seq;
		bytes -= e->bytes;
	}
	ASSERT(count > 0 || bytes == 0);
	return seq;
}

static void eviction_check_after(struct stream *s, uint64_t delay_ns);

static void eviction_done(struct stream_req *r)
{
	struct stream *s = CONTAINER_OF(r, struct stream, eviction.req);
	s->eviction.is_in_flight = false;
	s->eviction.is_refused = r->result != OK;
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

static void eviction_propose(struct stream *s, uint64_t seq)
{
	uint8_t payload[SCHEDULE_RECORD_HEAD_BYTES] = { 0 };
	ASSERT(!s->eviction.is_in_flight && finished_table_get(&s->machine.finished, seq));
	le64_put(payload, seq);
	struct record r = { .kind = RECORD_SCHEDULE,
		.flags = MACHINE_FINISHED,
		.time_ns = stream_next_time(s),
		.payload = slice_of(payload, sizeof payload) };
	s->eviction.req = (struct stream_req) { .done = eviction_done };
	s->eviction.has_more = sorted_map_count_in(&s->machine.finished.by_seq, 1, seq) == EVICTED_MAX;
	s->eviction.is_in_flight = stream_add_record(s, &r, &s->eviction.req, false) == OK;
}

void finished_evict(struct stream *s)
{
	const struct finished_table *t = &s->machine.finished;
	const struct stream_config *c = &s->machine.config;
	struct stream_eviction *v = &s->eviction;
	ASSERT(s->leading && t->by_seq.count > 0);
	if (v->is_in_flight || v->is_refused || c->frozen_settings || c->is_restoring) return;

	const bool is_over_limit = t->by_seq.count > FINISHED_COUNT_MAX || t->totals.bytes > FINISHED_BYTES_MAX;
	const uint64_t seq = is_over_limit || v->is_due ? finished_last_evicted(s, is_over_limit) : 0;
	v->is_due = false;
	if (seq) eviction_propose(s, seq);
	if (io_timer_is_armed(&v->timer)) return;
	eviction_check_after(s,
		u64_min(u64_max((uint64_t)c->stages.keep_finished_ns / 4, MILLIS(CHECK_MS_MIN)), MILLIS(CHECK_MS_MAX)));
}

void finished_evict_stop(struct stream *s)
{
	io_timer_stop(s->options.io, &s->eviction.timer);
	s->eviction.is_refused = false;
}
