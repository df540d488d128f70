/* SPDX-License-Identifier: Apache-2.0 */
/* Notices that stored times are ahead of the leader's clock, and bounds the age of such messages. */
#include "stream_internal.h"

#include "thebes/stream/sources.h"

static int64_t clock_monotonic_ns(const struct stream *s) { return (int64_t)io_now_ns(s->options.io); }

static struct age_bound age_bound_now(const struct stream *s)
{
	return (struct age_bound) { s->machine.seqs.last_seq, clock_monotonic_ns(s) };
}

int64_t clock_least_age_ns(const struct stream *s, const struct age_search *search, uint64_t seq)
{
	const struct age_bound *const bounds[] = { &s->clock.turn, &s->clock.ahead, search ? &search->bound : NULL };
	const int64_t now_ns = clock_monotonic_ns(s);
	int64_t since_ns = now_ns;
	for (size_t i = 0; i < COUNT_OF(bounds); i++)
		if (bounds[i] && seq <= bounds[i]->last && bounds[i]->since_ns < since_ns)
			since_ns = bounds[i]->since_ns;
	return now_ns - since_ns;
}

/* ---- the search for a later message ---- */

static void age_search_read_done(struct stream_read *r);

/* Without a later message that is not ahead, the age counts from the start of the search. */
static void age_search_step(struct age_search *q, bool may_read)
{
	const uint64_t from = may_read ? time_probe_next(&q->probe) : 0;
	q->is_running = from != 0;
	if (q->is_running) {
		q->read = (struct stream_read) { .done = age_search_read_done, .from = from, .max_msgs = 1 };
		stream_read_start(q->stream, &q->read);
		return;
	}
	q->bound = q->at_start;
	if (q->probe.seq == 0) return;
	q->bound.last = q->probe.seq - 1;
	if (q->probe.time_ns < q->start_wall_ns) q->bound.since_ns -= q->start_wall_ns - q->probe.time_ns;
}

static void age_search_read_done(struct stream_read *r)
{
	struct age_search *q = CONTAINER_OF(r, struct age_search, read);
	const struct stream *s = q->stream;
	const bool is_readable = r->result == OK || r->result == ERR_NOT_FOUND;
	if (is_readable) time_probe_take(&q->probe, r);
	stream_read_release(r);
	age_search_step(q, is_readable);
	if (!q->is_running && s->applied) s->applied(s->applied_arg);
}

bool age_search_covers(struct stream *s, struct age_search *q, uint64_t seq)
{
	ASSERT(s->leading && seq <= s->machine.seqs.last_seq);
	if (seq > q->bound.last && !q->is_running) {
		q->stream = s;
		q->at_start = age_bound_now(s);
		q->start_wall_ns = io_wall_ns(s->options.io);
		time_probe_init(&q->probe, seq + 1, q->at_start.last + 1, 1, q->start_wall_ns + CLOCK_SLACK_NS);
		age_search_step(q, true);
	}
	return seq <= q->bound.last;
}

void age_search_reset(struct age_search *q)
{
	if (q->is_running) stream_read_cancel(&q->read);
	*q = (struct age_search) { 0 };
}

/* ---- the leader's clock ---- */

uint64_t stream_clock_findings(const struct stream *s) { return s->clock.findings; }

static void clock_note_turn(struct stream *s, int64_t now_ns)
{
	s->clock.turn = age_bound_now(s);
	s->clock.turn_wall_ns = now_ns;
}

void clock_lead(struct stream *s)
{
	struct stream_clock *c = &s->clock;
	age_search_reset(&c->oldest);
	clock_review_reset(s);
	c->turn = c->ahead = c->dead_letters = (struct age_bound) { 0 };
	c->highest_ns = s->machine.time_ns;
	if (s->leading) clock_note_turn(s, io_wall_ns(s->options.io));
}

void clock_turn_end(struct stream *s)
{
	struct stream_clock *c = &s->clock;
	const int64_t now_ns = io_wall_ns(s->options.io);
	ASSERT(s->leading);
	if (time_is_ahead(c->turn_wall_ns, now_ns)) { /* the clock was set back */
		c->ahead = c->turn;
		c->findings++;
		clock_review_reset(s);
	}
	clock_note_turn(s, now_ns);
	if (time_is_ahead(c->highest_ns, now_ns)) {
		c->ahead = c->turn;
		c->findings++;
	}
	c->highest_ns = 0;
	if (c->review.done_to < c->ahead.last) clock_review_continue(s);
}

/* ---- the time up to which a stream is complete ---- */

void stream_note_complete(struct stream *s, int64_t time_ns) { s->complete_ns = time_ns; }

int64_t stream_complete_ns(const struct stream *s, int64_t now_ns)
{
	const struct machine *m = &s->machine;
	if (!m->config.is_mirror && !m->config.frozen_settings) return now_ns;

	const bool is_in_order = !m->config.frozen_settings; /* a region's copy may be in a mixed state */
	const int64_t known_ns = is_in_order && m->last_time_ns > s->complete_ns ? m->last_time_ns : s->complete_ns;
	return known_ns < now_ns ? known_ns : now_ns;
}
