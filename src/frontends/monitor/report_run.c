/* SPDX-License-Identifier: Apache-2.0 */
/* Shares the time of a turn among the reports in progress. */
#include "report_run.h"
#include "thebes/backoff.h"
#include "thebes/station.h"

#define REPORT_TURN_NS MILLIS(3)
#define REPORT_PAUSE_MIN_NS MILLIS(1)
#define REPORT_PAUSE_MAX_NS MILLIS(64)
#define REPORT_EARLY_WAIT_NS_MAX SECONDS(1)    /* reports are needed most when the disk does not answer */
#define REPORT_PERMIT_PAUSE_NS_MAX MILLIS(100) /* a slow reader or disk must not hold up the other reports */
enum { REPORT_TURN_BYTES = 192 * 1024 };

struct report_budget {
	struct io *io;
	uint64_t until_ns;
	size_t bytes;
};

static bool budget_is_spent(const struct report_budget *b)
{
	return b->bytes >= REPORT_TURN_BYTES || io_now_precise_ns(b->io) >= b->until_ns;
}

static void run_advance(struct report_run *run, struct report_budget *budget)
{
	struct report *r = &run->report;
	if (!run->is_made) report_begin(run->monitor, run->row, run->params, r);
	run->is_made = true;
	if (r->rest) r->rest->is_waiting = false;
	while (r->rest && !r->rest->is_waiting && !budget_is_spent(budget)) {
		size_t before = r->body.n;
		report_step(run->monitor, r);
		budget->bytes += r->body.n - before;
	}
}

/* The metrics of a single node include every acknowledged message, so a report begins when the early acknowledgements
 * from before its request are applied. A probe of health does not wait. */
static bool run_awaits_early_acks(const struct report_run *run)
{
	const struct stations *stations = run->monitor->store.stations;
	if (run->is_made || !stations || stations->relay || run->row->make == report_healthz) return false;
	return raft_has_early_acks(stations->groups, run->started_ns) && !log_disk_hang(stations->groups->log) &&
	       io_now_precise_ns(run->monitor->io) - run->started_ns < REPORT_EARLY_WAIT_NS_MAX;
}

/* The run may have ended when this returns. */
static void run_serve(struct report_run *run, struct report_budget *budget)
{
	if (run_awaits_early_acks(run)) {
		run->ready_ns = io_now_ns(budget->io) + REPORT_PAUSE_MIN_NS;
		return;
	}

	if (!run->is_blocked) run_advance(run, budget);
	run->is_blocked = !run->flush(run);
	if (!run->is_blocked && !run->report.rest) {
		run->done(run);
		return;
	}
	if (run->is_blocked)
		run->pause_ns = backoff_next(run->pause_ns, REPORT_PAUSE_MIN_NS, REPORT_PAUSE_MAX_NS);
	else
		run->pause_ns = run->report.rest->is_waiting ? REPORT_PAUSE_MIN_NS : 0;
	run->ready_ns = io_now_ns(budget->io) + run->pause_ns;
	run->paused_ns += run->pause_ns;
	if (run->paused_ns > REPORT_PERMIT_PAUSE_NS_MAX) permit_release(&run->permit);
}

/* Returns the first run that is ready, else the one that will be ready first; NULL if there is none. */
static struct report_run *runs_next(struct monitor *m)
{
	struct report_run *next = NULL;
	LIST_EACH (at, &m->runs) {
		struct report_run *run = CONTAINER_OF(at, struct report_run, link);
		if (run->ready_ns <= io_now_ns(m->io)) return run;
		if (!next || run->ready_ns < next->ready_ns) next = run;
	}
	return next;
}

static void runs_on_timer(struct io_timer *t)
{
	struct monitor *m = CONTAINER_OF(t, struct monitor, run_timer);
	struct report_budget budget = { m->io, io_now_precise_ns(m->io) + REPORT_TURN_NS, 0 };
	uint64_t now = io_now_ns(m->io);
	struct report_run *run;
	while ((run = runs_next(m)) != NULL && run->ready_ns <= now && !budget_is_spent(&budget)) {
		list_remove(&run->link);
		list_push_back(&m->runs, &run->link);
		run_serve(run, &budget);
	}
	if (run) io_timer_start(m->io, t, run->ready_ns - u64_min(run->ready_ns, now));
}

static void run_enter(struct permit *permit)
{
	struct report_run *run = CONTAINER_OF(permit, struct report_run, permit);
	struct monitor *m = run->monitor;
	list_push_back(&m->runs, &run->link);
	m->run_timer.fire = runs_on_timer;
	io_timer_start(m->io, &m->run_timer, 0);
}

/* Each kind of report about each account takes its own turns, so that a flood of one does not hold up a scrape. */
static uint64_t run_owner(const struct report_run *run)
{
	const struct slice account =
		json_get_slice(run->params, json_get_field(run->params, "acc") ? "acc" : "account");
	return hash_bytes(account.p, account.n, (uintptr_t)run->row);
}

void report_run_start(struct report_run *run, struct monitor *m, const struct report_row *row, json_t *params)
{
	ASSERT(run->flush && run->done && !run->monitor);
	run->monitor = m;
	run->row = row;
	run->params = params;
	run->started_ns = io_now_precise_ns(m->io);
	run->permit.granted = run_enter;
	if (row->size == REPORT_SMALL || permit_take(&run->permit, &m->run_permits, m->io, run_owner(run)))
		run_enter(&run->permit);
}

void report_run_end(struct report_run *run)
{
	struct monitor *m = run->monitor;
	if (run->report.rest) run->report.rest->free(run->report.rest);
	buf_deinit(&run->report.body);
	json_decref(run->params);
	list_remove_if_linked(&run->link);
	permit_release(&run->permit);
	if (list_is_empty(&m->runs)) io_timer_stop(m->io, &m->run_timer);
}

/* ---- indenting ---- */

enum { INDENT_DEPTH_MAX = 16, INDENT_BYTES_EACH = 2 * INDENT_DEPTH_MAX + 4, INDENT_PIECE_BYTES = 1024 };

static uint8_t *indent_line(uint8_t *to, unsigned depth)
{
	size_t n = 2 * size_min(depth, INDENT_DEPTH_MAX);
	*to++ = '\n';
	memset(to, ' ', n);
	return to + n;
}

static uint8_t *indent_byte(struct json_indenter *s, uint8_t *to, uint8_t c)
{
	if (s->is_in_string) {
		s->is_in_string = s->is_escaped || c != '"';
		s->is_escaped = !s->is_escaped && c == '\\';
		*to = c;
		return to + 1;
	}
	if (c == ' ') return to;
	bool closes = c == '}' || c == ']';
	s->depth -= closes;
	if (closes != s->has_opened) to = indent_line(to, s->depth); /* an empty list stays on its line */
	*to++ = c;
	s->has_opened = c == '{' || c == '[';
	s->depth += s->has_opened;
	s->is_in_string = c == '"';
	if (c == ':') *to++ = ' ';
	return c == ',' ? indent_line(to, s->depth) : to;
}

void json_indent(struct json_indenter *state, struct buf *to, struct slice part)
{
	struct json_indenter s = *state;
	for (; part.n; part = slice_from(part, INDENT_PIECE_BYTES)) {
		struct slice piece = slice_first(part, INDENT_PIECE_BYTES);
		uint8_t *at = buf_reserve(to, piece.n * INDENT_BYTES_EACH);
		for (size_t i = 0; i < piece.n; i++) at = indent_byte(&s, at, piece.p[i]);
		to->n = (size_t)(at - to->p);
	}
	*state = s;
}
