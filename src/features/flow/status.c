/* SPDX-License-Identifier: Apache-2.0 */
/* The state of a flow on a partition that this node leads, for requests and metrics. */
#include "flow_internal.h"

#include "restored_streams.h"
#include "thebes/base/command_words.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_status.h"
#include "thebes/json_writer.h"
#include "thebes/stream/tier.h"

struct flow_status {
	enum flow_state state;
	struct slice problem;
	struct buf tier_problem; /* empty unless that is the problem */
	struct consumer_status group;
	struct flow_plan plan;      /* with the messages that are missed by now */
	const struct flow_run *run; /* NULL: the task does not run */
	uint64_t missed_count;      /* also of the sources outside, like the next */
	int64_t missed_ns;
};

static struct slice run_problem(const struct flow_run *r)
{
	struct slice problem = r->problem.n ? buf_slice(&r->problem) : aggregator_problem(r->aggregator);
	for (size_t i = 0; i < FLOW_SOURCES_MAX && !problem.n; i++) problem = intake_problem(r->intakes[i]);
	return problem;
}

static bool run_is_beginning(const struct flow_run *r)
{
	if (r->aggregator) return !flow_window_stats_of(r, &(struct flow_window_stats) { 0 });
	for (size_t i = 0; i < FLOW_SOURCES_MAX; i++)
		if (intake_beginning_of(r->intakes[i]) == INTAKE_BEGINS || (r->watches[i] && !r->watches[i]->has_gaps))
			return true;
	return false;
}

static void run_print_unready(struct buf *b, const struct flow_run *r)
{
	json_begin_array(b, "unready_sources");
	for (size_t i = 0; i < r->definition.from_count; i++)
		if (intake_beginning_of(r->intakes[i]) != INTAKE_BEGUN)
			json_put_text(b, NULL, r->definition.from[i].text);
	json_end_array(b);
}

void flow_begin_sources(struct flows *flows, const struct object *object, const struct station *s)
{
	const struct task *t =
		tasks_find(flows->tasks, FLOW_KIND, object->account, object->name, station_stream_name(s));
	struct flow_run *r = t && t->phase == TASK_RUNNING ? t->state : NULL;
	if (!r || !r->is_inbox || !r->pump || !r->definition.is_paused) return;
	for (size_t i = 0; i < r->definition.from_count; i++)
		if (r->watches[i] && !r->intakes[i]) r->intakes[i] = intake_new(r->watches[i]);
}

static void run_print_sources(struct buf *b, const struct flow_run *r, enum flow_detail detail)
{
	json_begin_array(b, "sources");
	for (size_t i = 0; i < FLOW_SOURCES_MAX; i++)
		if (r->watches[i]) source_watch_print(b, r->watches[i], detail);
	json_end_array(b);
}

static void run_print_aggregate(struct buf *b, const struct flow_run *r)
{
	struct flow_window_stats f;
	if (!flow_window_stats_of(r, &f)) return;
	json_begin_object(b, "aggregate");
	json_put_u64(b, "open_keys", f.keys);
	json_put_u64(b, "state_bytes", f.bytes);
	if (f.progress_ns) json_put_time(b, "progress", f.progress_ns);
	if (f.next_close_ns) json_put_time(b, "next_close", f.next_close_ns);
	if (f.slowest.n) json_put_text(b, "waits_for", f.slowest);
	json_end_object(b);
}

static void stat_add(int64_t *sum, int64_t value)
{
	if (value >= 0) *sum = value + (*sum > 0 ? *sum : 0);
}

/* `r` may be NULL. */
static struct flow_backlog run_backlog(const struct flow_run *r)
{
	struct flow_backlog sum = FLOW_BACKLOG_UNKNOWN;
	for (size_t i = 0; r && i < FLOW_SOURCES_MAX; i++) {
		const struct source_watch *w = r->watches[i];
		if (!w) continue;
		const struct source_lag lag = source_watch_lag(w);
		stat_add(&sum.msgs, lag.msgs);
		stat_add(&sum.bytes, lag.bytes);
		stat_add(&sum.held_bytes, lag.held_bytes);
		if ((lag.msgs >= 0 || lag.bytes >= 0) && w->behind_since_ns &&
			(!sum.large_since_ns || w->behind_since_ns < sum.large_since_ns))
			sum.large_since_ns = w->behind_since_ns;
	}
	return sum;
}

struct flow_backlog flow_backlog_of(const struct flows *flows, struct slice name, const struct station *s)
{
	const struct task *t =
		tasks_find(flows->tasks, FLOW_KIND, station_account(s)->name, name, station_stream_name(s));
	return run_backlog(t && t->phase == TASK_RUNNING ? t->state : NULL);
}

bool flow_windows_of(const struct flows *flows, struct slice name, const struct station *s, struct flow_window_stats *f)
{
	const struct task *t =
		tasks_find(flows->tasks, FLOW_KIND, station_account(s)->name, name, station_stream_name(s));
	return flow_window_stats_of(t && t->phase == TASK_RUNNING ? t->state : NULL, f);
}

/* Messages that the run holds in memory are not missed, even if the stream has removed them. A flow that waits or is paused
 * stores the gap only when it continues, so the activity record has the time for alerts. */
static void status_add_missed(
	struct flow_status *status, struct station *s, const struct consumer *c, struct flow_activity *activity)
{
	const struct flow_run *r = status->run;
	uint64_t after = consumer_ended_seq(c);
	if (r) after = u64_max(after, r->phase == RUN_IDLE ? r->handled_seq : r->msgs[r->msg_count - 1].seq);
	const int64_t now_ns = io_wall_ns(activity->io);
	struct flow_range range = plan_note_missed(&status->plan, station_stream(s), after, UINT64_MAX, now_ns);
	if (!range.first) return;
	if (range.last != activity->missed_through) activity->missed_ns = now_ns;
	activity->missed_through = range.last;
	status->plan.missed_ns = activity->missed_ns;
}

/* Decides the state for all views. A paused flow keeps its problem, but does not count as waiting. */
static enum flow_state status_judge(const struct flow_status *status, const struct object *flow, bool is_open)
{
	if (status->problem.n) {
		json_t *fields = flow_object_fields(flow);
		const bool is_paused = json_is_true(json_object_get(fields, "paused"));
		json_decref(fields);
		return is_paused ? FLOW_STATE_PAUSED : FLOW_STATE_WAITING;
	}
	if (!is_open || run_is_beginning(status->run)) return FLOW_STATE_STARTING;
	return status->run->definition.is_paused ? FLOW_STATE_PAUSED : FLOW_STATE_RUNNING;
}

bool group_awaits_tier(const struct consumer_status *group, const struct stream *stream)
{
	struct tier_state tier;
	if (!group->unreadable_seq) return false;
	stream_tier_state(stream, &tier);
	const struct tier_object *object = stream_tier_object_from(stream, group->unreadable_seq);
	return object && object->first <= group->unreadable_seq && group->unreadable_seq <= tier.released_to;
}

/* The pull of the flow only stays unanswered, so its task has no problem to report. */
static void status_check_tier(struct flow_status *status, const struct stream *stream)
{
	if (!group_awaits_tier(&status->group, stream)) return;
	const struct stream_config *config = stream_config(stream);
	struct buf *text = &status->tier_problem;
	struct tier_state tier;
	stream_tier_state(stream, &tier);
	buf_printf(text, "it cannot read message %llu of stream %s from the tier",
		(unsigned long long)status->group.unreadable_seq, config->name);
	if (tier.problem) buf_printf(text, " (%s)", tier.problem);
	buf_append_str(text, ". `thebes tier test ");
	struct buf word = { 0 };
	words_append_name(&word, config->stages.tier.name);
	buf_printf(text,
		"%s` tries the bucket, and the flow continues when that has the object again. If the object is lost "
		"for good, "
		"give its messages up: see \"When objects are missing\" in docs/operate/tiering.md",
		buf_str(&word));
	buf_deinit(&word);
	status->problem = buf_slice(text);
}

static void status_check_stop(struct flow_status *status, const struct stream *stream)
{
	if (status->group.is_stopped)
		status->problem = SLICE("one of its messages has failed, and the DLQ of its source is full. Resend or "
					"remove dead letters, or raise the limit: `thebes doctor` has the commands");
	else
		status_check_tier(status, stream);
}

static void status_deinit(struct flow_status *status)
{
	plan_deinit(&status->plan);
	buf_deinit(&status->tier_problem);
}

/* The caller calls status_deinit. */
static void status_take(struct flow_status *status, const struct flows *flows, const struct object *flow,
	struct flow_activity *activity, struct station *s)
{
	const struct slice name = activity->name, stream = station_stream_name(s);
	const struct task *t = tasks_find(flows->tasks, FLOW_KIND, station_account(s)->name, name, stream);
	const struct flow_run *r = t && t->phase == TASK_RUNNING ? t->state : NULL;
	struct buf group = { 0 };
	buf_printf(&group, FLOW_PREFIX "%.*s", SLICE_FMT(name));
	struct consumer *c = consumers_find(station_consumers(s), buf_slice(&group));
	*status = (struct flow_status) { .run = r, .problem = r ? run_problem(r) : SLICE_NULL };
	if (r && run_restore_problem(t->state).n) status->problem = run_restore_problem(t->state);
	bool is_open = r && r->pump && pump_consumer(r->pump);
	if (t && !status->problem.n && !(is_open && r->definition.is_paused)) status->problem = buf_slice(&t->problem);
	if (c) consumer_counts(c, &status->group);
	if (is_open && !status->problem.n && !r->definition.is_paused) status_check_stop(status, station_stream(s));
	status->state = t && t->is_on_standby ? FLOW_STATE_PAUSED : status_judge(status, flow, is_open);
	plan_init(&status->plan, c ? pump_annotation_of(c) : SLICE_NULL);
	flow_activity_resume(activity, status->plan.totals);
	const bool is_inbox = slice_eq(stream, buf_slice(&group));
	if (c && consumer_annotation(c).n && !is_inbox) status_add_missed(status, s, c, activity);
	status->missed_count = is_inbox ? activity->source_missed_count : status->plan.missed_count;
	status->missed_ns = is_inbox ? activity->missed_ns : status->plan.missed_ns;
	buf_deinit(&group);
}

void flow_status_print(
	struct buf *b, struct flows *flows, const struct object *object, struct station *s, enum flow_detail detail)
{
	static const char *const names[] = { [FLOW_STATE_RUNNING] = "running",
		[FLOW_STATE_PAUSED] = "paused",
		[FLOW_STATE_STARTING] = "starting",
		[FLOW_STATE_WAITING] = "waiting" };
	const struct task *t =
		tasks_find(flows->tasks, FLOW_KIND, object->account, object->name, station_stream_name(s));
	struct flow_activity *activity = flow_activity_of(flows, object, station_stream_name(s));
	struct flow_status status;
	status_take(&status, flows, object, activity, s);
	json_put_str(b, "state", names[status.state]);
	json_put_u64(b, "revision", t ? t->revision : 0);
	if (status.problem.n)
		json_put_text(b, "trouble",
			detail >= FLOW_DETAIL_ERRORS
				? status.problem
				: SLICE("the reason is shown only to users who may change the flow"));
	const struct flow_run *r = status.run;
	if (r && r->is_inbox) run_print_unready(b, r);
	if (r && r->is_inbox) run_print_sources(b, r, detail);
	run_print_aggregate(b, r);
	json_put_u64(b, "lag", consumer_status_lag(&status.group));
	json_put_u64(b, "position", status.group.floor_sseq);
	json_put_u64(b, "dead_letters", status.group.dead_letters);
	json_put_u64(b, "missed", status.missed_count);
	json_begin_array(b, "missed_ranges");
	for (size_t i = 0; i < json_array_size(status.plan.ranges); i++) {
		const json_t *range = json_array_get(status.plan.ranges, i);
		json_begin_object(b, NULL);
		json_put_i64(b, "first", json_integer_value(json_array_get(range, 0)));
		json_put_i64(b, "last", json_integer_value(json_array_get(range, 1)));
		json_end_object(b);
	}
	json_end_array(b);
	if (status.missed_ns) json_put_time(b, "last_missed", status.missed_ns);
	flow_activity_print(b, activity, detail);
	status_deinit(&status);
}

enum flow_state flow_state_of(struct flows *flows, struct slice name, struct station *s, int64_t *since_ns)
{
	const struct object *o = object_find(flows->catalogue, SLICE(FLOW_KIND), station_account(s)->name, name);
	struct flow_status status;
	if (!o) return FLOW_STATE_STARTING;
	struct flow_activity *activity = flow_activity_of(flows, o, station_stream_name(s));
	status_take(&status, flows, o, activity, s);
	*since_ns = status.tier_problem.n ? status.group.unreadable_since_ns : activity->last_error.time_ns;
	if (status.run && status.run->restores.problem.n) *since_ns = 0; /* this wait does not end by itself */
	status_deinit(&status);
	return status.state;
}

void flows_each(struct flows *flows, void (*each)(void *arg, const struct flow_stats *f), void *arg)
{
	struct flow_activity *activity;
	for (size_t at = 0; flows && (activity = map_next(&flows->activities, &at)) != NULL;) {
		const struct object *o =
			object_find(flows->catalogue, SLICE(FLOW_KIND), activity->account, activity->name);
		struct station *s = stations_find(flows->stations, activity->account, activity->stream);
		struct flow_status status;
		if (!o || o->first_revision != activity->first_revision || !s || !stream_is_leader(station_stream(s)))
			continue;
		status_take(&status, flows, o, activity, s);
		struct flow_window_stats window = { 0 };
		const bool has_state = flow_window_stats_of(status.run, &window);
		const int64_t overdue_ns = window.next_close_ns ? io_wall_ns(activity->io) - window.next_close_ns : 0;
		const struct flow_stats stats = { .account = activity->account,
			.name = activity->name,
			.stream = activity->stream,
			.counts = activity->counts,
			.lag = consumer_status_lag(&status.group),
			.missed = status.missed_count,
			.open_keys = window.keys,
			.state_bytes = window.bytes,
			.overdue_ns = overdue_ns > 0 ? (uint64_t)overdue_ns : 0,
			.has_state = has_state,
			.backlog = run_backlog(status.run),
			.is_waiting = status.state == FLOW_STATE_WAITING,
			.is_paused = status.state == FLOW_STATE_PAUSED };
		each(arg, &stats);
		status_deinit(&status);
	}
}
