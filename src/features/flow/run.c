/* SPDX-License-Identifier: Apache-2.0 */
/* A flow must write each message once, although an attempt may end at any point, and the definition may change
 * before the next one. So the run of a flow on one partition stores its plan before it writes. A round takes the
 * pump's batch, or a part of it, through these phases:
 *
 *   IDLE ─> CHECKING ─> ROUTING ─commit the plan─> LOCATING ─> STEPPING ─commit failures─> WRITING ─> SINKING ─> IDLE
 *              ^──────────┴── the round starts again after a wait, or with another plan ──────┴──────────┘
 *
 * LOCATING reads the positions, and so finds the messages that an earlier attempt has stored. Before the plan
 * changes, a round that only settles routes the whole batch by the old plan, seals those positions, and acknowledges
 * what is stored. On a source of an aggregate, FEEDING replaces all phases after ROUTING, and nothing is ever
 * settled. */
#include "flow_internal.h"

#include "call.h"
#include "restored_streams.h"
#include "thebes/backoff.h"
#include "thebes/consumer_owned.h"
#include "thebes/setbacks.h"
#include "thebes/station_input.h"
#include "thebes/station_overwrites.h"
#include "thebes/stream/hold.h"
#include "thebes/stream/sources.h"
#include "window/window.h"

#define RETRY_MIN_NS MILLIS(100)
#define RETRY_MAX_NS SECONDS(5)

static struct flow_run *run_of(const struct task *t) { return t->state; }

void run_resume(struct flow_run *r, uint64_t delay_ns)
{
	if (!r->is_committing && r->phase != RUN_IDLE) io_timer_start(r->task->stations->io, &r->timer, delay_ns);
}

static void run_enter(struct flow_run *r, enum run_phase to)
{
	ASSERT(to == r->phase + 1 || to <= RUN_CHECKING || (r->phase == RUN_ROUTING && to == RUN_FEEDING));
	r->phase = to;
}

void run_log(const struct flow_run *r, enum diag_level level, const char *event, struct slice text)
{
	const struct task *t = r->task;
	struct buf clean = { 0 };
	buf_append_clean(&clean, text);
	diag_line(t->stations->diag, level, "flow %.*s of account %.*s, stream %.*s %s%s", SLICE_FMT(t->name),
		SLICE_FMT(t->account), SLICE_FMT(t->stream), event, buf_str(&clean));
	buf_deinit(&clean);
}

void run_report(struct flow_run *r, struct buf *problem, struct slice now)
{
	if (slice_eq(buf_slice(problem), now)) return;
	run_log(r, now.n ? DIAG_WARN : DIAG_INFO, now.n ? "waits: " : "runs again", now);
	if (now.n)
		flow_activity_error(r->activity, "waits: %.*s", SLICE_FMT(now));
	else
		flow_activity_log(r->activity, SLICE("runs again"));
	buf_clear(problem);
	buf_append_slice(problem, now);
}

void run_report_trouble(struct flow_run *r, enum flow_trouble trouble, struct slice now)
{
	r->trouble = trouble;
	run_report(r, &r->problem, now);
}

static enum flow_trouble trouble_of_port_error(const struct js_error *e)
{
	if (e->id == JS_FUNCTION_NOT_FOUND || e->id == JS_CONNECTOR_NOT_FOUND) return FLOW_TROUBLE_PORT_MISSING;
	if (e->id == JS_CONNECTOR_DENIED) return FLOW_TROUBLE_USER;
	return e->id == JS_CONNECTOR_MISUSED ? FLOW_TROUBLE_CONNECTOR : FLOW_TROUBLE_STEP;
}

/* Starts the round again later. No writer is at work. */
static void run_wait(struct flow_run *r, enum flow_trouble trouble, struct slice why)
{
	run_report_trouble(r, trouble, why);
	r->retry_ns = backoff_next(r->retry_ns, RETRY_MIN_NS, RETRY_MAX_NS);
	run_enter(r, RUN_CHECKING);
	run_resume(r, r->retry_ns);
}

static void run_settle_next(struct flow_run *r)
{
	destinations_clear(r);
	r->needs_settling = true;
	run_enter(r, RUN_CHECKING);
	run_resume(r, 0);
}

const struct flow_tables *run_tables(struct flow_run *r)
{
	const struct flows *flows = r->flows;
	const uint64_t revision = stations_revision(flows->stations, flows->catalogue) + flows_have_table_rule(flows);
	if (revision == r->tables_revision) return &r->tables;

	const struct object *o = object_find(flows->catalogue, SLICE(FLOW_KIND), r->task->account, r->task->name);
	r->tables_revision = revision;
	if (o && o->revision == r->task->revision) r->tables = flow_tables_of(flows, o); /* else the task ends soon */
	return &r->tables;
}

/* ---- commits ---- */

static void run_on_committed(struct task *t)
{
	struct flow_run *r = run_of(t);
	r->is_committing = false;
	run_resume(r, 0);
}

/* Gives the pump the plan, with the present counts. */
static void run_set_annotation(struct flow_run *r)
{
	struct buf annotation = { 0 };
	json_decref(r->plan.totals);
	r->plan.totals = flow_activity_totals_new(r->activity);
	plan_print(&annotation, &r->plan);
	pump_set_annotation(r->pump, buf_slice(&annotation));
	buf_deinit(&annotation);
}

/* The phase continues when the failures and the plan are durable. */
static void run_commit(struct flow_run *r)
{
	run_set_annotation(r);
	r->plan.is_changed = false;
	r->is_committing = true;
	io_timer_stop(r->task->stations->io, &r->timer);
	pump_commit(r->pump, run_on_committed);
}

static void run_end_item(struct flow_run *r, const struct flow_item *item)
{
	uint64_t *counts = r->activity->counts;
	bool has_failed = item->failure.n && !item->is_stored;
	if (has_failed)
		flow_activity_error(r->activity, "message %llu is a dead letter: %.*s", (unsigned long long)item->seq,
			SLICE_FMT(item->failure));
	if (item->seq == r->given_up_seq) r->given_up_seq = 0;
	counts[FLOW_COUNT_read] += !r->aggregator; /* a result is no input */
	counts[FLOW_COUNT_failed] += has_failed;
	counts[FLOW_COUNT_unreadable] += item->is_unreadable;
	if (!has_failed) {
		const uint32_t outputs =
			item->is_stored && !r->feeder ? 1 : item->output_count; /* a retry makes none */
		const uint32_t written = item->deletes_key || item->way == WAY_DELETE ? 0 : outputs;
		counts[FLOW_COUNT_written] += written;
		counts[FLOW_COUNT_unmatched] += item->way != WAY_TO;
		counts[FLOW_COUNT_dropped] += item->way == WAY_TO && !item->is_stored && written == 0;
	}
	call_step_forget(&r->step, item->seq);
	pump_end(r->pump, item->index,
		has_failed ? flow_item_reason(&r->batch, item, &r->definition, r->task->name) : SLICE_NULL);
}

static bool item_has_ended(const struct flow_run *r, const struct flow_item *item)
{
	return r->msgs[item->index].has_ended;
}

/* ---- giving up a message ---- */

/* Returns msg_count if the batch lacks the message, or has ended it. */
static size_t run_find_open_msg(const struct flow_run *r, uint64_t seq)
{
	size_t i = 0;
	while (i < r->msg_count && (r->msgs[i].seq != seq || r->msgs[i].has_ended)) i++;
	return i;
}

const char *run_give_up(struct flow_run *r, uint64_t seq, struct slice reason)
{
	if (r->feeder) return "an aggregate never waits for one input: `thebes flow info` shows what it waits for";
	if (r->definition.is_paused) return "the flow is paused: resume it first";
	if (r->phase == RUN_IDLE || run_find_open_msg(r, seq) == r->msg_count)
		return "the flow has not received this message, or has finished it";
	if (r->given_up_seq && r->given_up_seq != seq) return "the flow is still giving up another message";
	r->given_up_seq = seq;
	buf_clear(&r->given_up_reason);
	buf_append_slice(&r->given_up_reason, reason.n ? reason : SLICE("given up by a user"));
	if (r->phase != RUN_STEPPING && r->phase != RUN_SINKING) run_resume(r, 0);
	return NULL;
}

/* Follows a settling, so no target station has the message, and resending it makes no duplicate. */
static void run_end_given_up(struct flow_run *r)
{
	struct flow_item item = { .seq = r->given_up_seq, .index = run_find_open_msg(r, r->given_up_seq) };
	r->given_up_seq = 0;
	if (item.index == r->msg_count) return;
	flow_item_fail(&r->batch, &item, "%s", buf_str(&r->given_up_reason));
	run_end_item(r, &item);
}

/* ---- CHECKING ---- */

/* Returns true if it has added messages to the plan. */
static bool run_note_missed(struct flow_run *r, struct station *s, const struct consumer *c)
{
	const struct pump_msg *m = r->msgs, *end = r->msgs + r->msg_count;
	while (m < end && m->dead_letter_id) m++;
	if (m == end || r->is_inbox) return false; /* the positions in an inbox take sequences */
	uint64_t after = u64_max(r->handled_seq, consumer_ended_seq(c));
	struct flow_range range =
		plan_note_missed(&r->plan, station_stream(s), after, m->seq, io_wall_ns(r->activity->io));
	if (!range.first) return false;
	flow_activity_error(r->activity,
		"missed the messages %llu to %llu, which the station removed before they were handled",
		(unsigned long long)range.first, (unsigned long long)range.last);
	run_log(r, DIAG_WARN, "has ", buf_slice(&r->activity->last_error.text));
	return true;
}

/* A source with retention by key resends only current values: see item_refuse_replaced. */
static bool resend_may_overwrite(const struct station *source, uint64_t letter_id)
{
	return source &&
	       (station_listed_config(source)->stages.keys.is_on || station_overwrite_is_confirmed(source, letter_id));
}

static void run_add_item(struct flow_run *r, size_t index, uint64_t position)
{
	const struct pump_msg *m = &r->msgs[index];
	struct flow_item *item = flow_batch_add(&r->batch, m->seq,
		(struct flow_msg) { .subject = m->subject, .header = m->header, .payload = m->payload });
	flow_item_note_source(item, task_station(r->task));
	item->time_ns = m->time_ns;
	item->stream = r->task->stream;
	item->index = index;
	item->position = position;
	item->is_resent = m->dead_letter_id != 0;
	item->may_be_stale = item->is_resent && !resend_may_overwrite(task_station(r->task), m->dead_letter_id);
	item->is_needed = !item->is_resent && run_applies_changes(r);
}

/* Adds the resent dead letters that the plan lists. Returns true if the batch has any others. */
static bool run_add_resent(struct flow_run *r)
{
	bool has_others = false;
	for (size_t i = 0; i < r->msg_count; i++) {
		if (!r->msgs[i].dead_letter_id || r->msgs[i].has_ended) continue;
		uint64_t position = plan_resent_position(&r->plan, &r->msgs[i]);
		if (position) run_add_item(r, i, position);
		has_others |= !position;
	}
	return has_others;
}

/* Resent dead letters have rounds of their own, which come first. */
static void run_choose_items(struct flow_run *r)
{
	flow_batch_reset(&r->batch);
	if (run_add_resent(r) && r->batch.count == 0 && !r->is_settling) {
		plan_list_resent(&r->plan, r->msgs, r->msg_count, io_wall_ns(r->task->stations->io));
		(void)run_add_resent(r);
	}
	if (r->batch.count > 0 && !r->is_settling) return;
	for (size_t i = 0; i < r->msg_count; i++)
		if (!r->msgs[i].dead_letter_id && !r->msgs[i].has_ended) run_add_item(r, i, r->msgs[i].seq);
}

/* The time makes the generation higher than those of earlier flows with this name. */
static void run_renew_plan(struct flow_run *r)
{
	destinations_clear(r);
	plan_renew(&r->plan, &r->definition, r->definition.dialect,
		u64_max(r->generation_min, (uint64_t)io_wall_ns(r->task->stations->io) / 1000));
	r->needs_settling = r->is_settling = false;
}

static bool run_has_ended_msgs(const struct flow_run *r)
{
	for (size_t i = 0; i < r->msg_count; i++)
		if (r->msgs[i].has_ended) return true;
	return false;
}

static void run_finish(struct flow_run *r)
{
	run_enter(r, RUN_IDLE);
	io_timer_stop(r->task->stations->io, &r->timer);
	flow_batch_reset(&r->batch);
	if (!r->plan.is_changed) run_set_annotation(r); /* a changed plan needs a commit */
	pump_next(r->pump);
}

/* Returns false if the run waits. Unmatched inputs wait for a missing target too, in which they may have to delete keys. */
static bool run_check_tables(struct flow_run *r)
{
	const struct flow_tables *t = run_tables(r);
	struct buf why = {};
	if (!t->is_enforced) return true;

	if (t->refusal && !t->is_refused_per_message) {
		buf_printf(&why, "%s" TABLE_AS_LOG_ADVICE, t->refusal);
		run_wait(r, FLOW_TROUBLE_KEYS, buf_slice(&why));
	} else if (t->lacks_target && !r->feeder) {
		buf_printf(&why, "there is no station or stream %.*s", SLICE_FMT(r->definition.to.text));
		run_wait(r, FLOW_TROUBLE_TARGET_MISSING, buf_slice(&why));
	}
	const bool may_run = why.n == 0;
	buf_deinit(&why);
	return may_run;
}

static void run_check(struct flow_run *r)
{
	struct station *s = task_station(r->task);
	const struct consumer *c = pump_consumer(r->pump);
	struct js_error e;
	if (!c) return;              /* the task ends soon */
	if (run_has_ended_msgs(r)) { /* a round was given up after some failures */
		run_finish(r);
		return;
	}
	if (r->msgs[r->msg_count - 1].seq >= ORIGIN_SEALED) {
		task_pause(r->task, "the sequences of the stream are too high");
		return;
	}
	if (run_restore_problem(r).n) {
		run_wait(r, FLOW_TROUBLE_RESTORED, run_restore_problem(r));
		return;
	}
	if (run_note_missed(r, s, c)) { /* the round may wait long before it stores the plan */
		/* After a restore the source may have them again. A later generation keeps them from counting as stored. */
		r->needs_settling |= !r->feeder && r->plan.generation;
		run_commit(r);
		return;
	}
	if (!port_check(&r->step, &e) || !port_check(&r->sink, &e)) {
		run_wait(r, trouble_of_port_error(&e), slice_of_str(e.text));
		return;
	}
	if (!run_check_tables(r)) return;
	if (r->sink.port.name.n && !sink_keys_init(&r->keys, r->flows, s)) {
		run_wait(r, FLOW_TROUBLE_STEP, SLICE("the catalogue has not yet stored the end of the upgrade"));
		return;
	}
	bool skips_settling =
		r->needs_settling && diag_fault(r->task->stations->diag, FAULT_bug_flow_replans_unsettled);
	if (r->plan.generation == 0 || skips_settling) run_renew_plan(r);
	const bool has_old_dialect = !r->feeder && r->plan.dialect != r->definition.dialect;
	if ((r->given_up_seq || has_old_dialect) && !r->needs_settling) {
		run_settle_next(r);
		return;
	}
	r->is_settling = r->needs_settling;
	ASSERT(r->is_settling || !has_old_dialect); /* nothing is written in an old dialect */
	flow_definition_deinit(&r->settled_route);
	if (r->is_settling && !flow_definition_init(&r->settled_route, r->plan.route, &e)) {
		task_pause(r->task, "its earlier definition cannot be read: %s", e.text);
		return;
	}
	r->round++;
	stream_epochs(station_stream(s), &r->epochs);
	run_choose_items(r);
	if (!r->feeder) flow_batch_set_tables(&r->batch, &r->tables);
	r->batch.forgets_tombstones =
		r->batch.table_rule && diag_fault(r->task->stations->diag, FAULT_bug_filter_keeps_key);
	if (r->is_settling) r->settled_route.dialect = r->plan.dialect;
	if (!r->is_settling) port_find_rules(&r->sink, &r->batch);
	if (r->is_settling) choices_replay(r);
	if (r->feeder) feeder_begin(r->feeder);
	run_enter(r, RUN_ROUTING);
	run_resume(r, 0);
}

/* ---- ROUTING and LOCATING ---- */

static void run_route(struct flow_run *r)
{
	struct buf why = { 0 };
	if (!flow_batch_route(&r->batch, r->is_settling ? &r->settled_route : &r->definition)) {
		if (r->batch.context.problem.n)
			run_wait(r, FLOW_TROUBLE_STEP, buf_slice(&r->batch.context.problem));
		else if (!r->batch.context.is_waiting)
			run_resume(r, 0);
		return;
	}
	if (!r->feeder && !r->is_settling && run_has_moved_key(r, &why)) {
		run_wait(r, FLOW_TROUBLE_KEYS, buf_slice(&why));
		buf_deinit(&why);
		return;
	}
	enum placing placing = r->feeder ? PLACING_DONE : destinations_place(r, &why);
	if (placing == PLACING_WAITS) run_wait(r, r->trouble, buf_slice(&why));
	if (placing == PLACING_NEEDS_PLAN) run_settle_next(r);
	buf_deinit(&why);
	if (placing != PLACING_DONE) return;
	if (r->plan.stored) r->used.count = 0; /* it has the positions, which the restored targets lack */
	for (size_t i = 0; i < r->used.count; i++) {
		struct origin_writer *w = &r->used.items[i]->writer;
		if (r->is_settling)
			origin_writer_seal(w);
		else if (!origin_writer_knows_position(w))
			origin_writer_run(w);
	}
	run_enter(r, r->feeder ? RUN_FEEDING : RUN_LOCATING);
	if (r->plan.is_changed)
		run_commit(r);
	else
		run_resume(r, 0);
}

/* Returns true if no writer is at work. Otherwise the run is resumed when one changes, or starts again with a new plan. */
static bool run_writers_rest(struct flow_run *r)
{
	bool rest = true, is_outdated = false;
	const struct origin_writer *waiting = NULL;
	for (size_t i = 0; i < r->used.count; i++) {
		const struct origin_writer *w = &r->used.items[i]->writer;
		r->generation_min = u64_max(r->generation_min, w->later_generation + 1);
		is_outdated |= w->state == WRITER_OUTDATED && !r->is_settling;
		rest &= w->state == WRITER_IDLE || w->state == WRITER_OUTDATED;
		if (w->state == WRITER_WAITING && !waiting) waiting = w;
	}
	if (is_outdated || (waiting && r->given_up_seq && !r->is_settling)) {
		run_settle_next(r);
		return false;
	}
	if (waiting) {
		struct buf why = { 0 };
		buf_printf(&why, "it cannot write to %.*s: %s", SLICE_FMT(buf_slice(&waiting->stream)),
			waiting->error.text);
		run_report_trouble(r, FLOW_TROUBLE_TARGET_REFUSES, buf_slice(&why));
		buf_deinit(&why);
	}
	return rest;
}

/* The pump makes the acks durable before the new plan. The other messages are then certainly not stored. */
static void run_end_settling(struct flow_run *r)
{
	if (r->given_up_seq) run_report(r, &r->problem, SLICE_NULL); /* no other message may be left to end the wait */
	for (size_t i = 0; i < r->batch.count; i++)
		if (r->batch.items[i].is_stored) run_end_item(r, &r->batch.items[i]);
	if (r->given_up_seq) run_end_given_up(r);
	run_renew_plan(r);
	run_enter(r, RUN_CHECKING);
	run_commit(r);
}

static void run_report_setback(const struct flow_run *r, const struct origin_writer *w, uint64_t shared_seq)
{
	setback_report(task_station(r->task), (struct setback) { .reader = SETBACK_FLOW,
						      .other = r->task->name,
						      .shared_seq = shared_seq,
						      .last_seq = u64_max(w->lost_seq, w->position),
						      .is_estimate = w->unproven_ns != 0 || !w->lost_seq });
}

/* Without a common epoch, a target cannot have a message that is later than its position. That of format level 6 has no
 * time, but no target has a message that no run has written, unless a mirror has got it a second time. */
static bool item_is_false_repeat(const struct flow_run *r, const struct flow_item *item, const struct stream *source)
{
	const int64_t unproven_ns = item_writer(item)->unproven_ns;
	if (unproven_ns > 1) return item->time_ns > unproven_ns;
	const bool lacks_epochs = unproven_ns && r->epochs.count == EPOCHS_MAX;
	return lacks_epochs && !stream_config(source)->is_mirror && r->msgs[item->index].is_new &&
	       item->seq > r->queued_seq;
}

/* Returns true if it has taken back `is_stored` of some items. Only another generation can store them. */
static bool run_find_setbacks(struct flow_run *r, const struct stream *source)
{
	struct flow_item *item = r->batch.items, *const end = item + r->batch.count;
	while (item < end && !(item->is_stored && !item->is_resent && item_is_false_repeat(r, item, source))) item++;
	const bool has_false_repeat = item < end;
	if (has_false_repeat) run_report_setback(r, item_writer(item), item->seq - 1);
	if (has_false_repeat && item_writer(item)->unproven_ns <= 1)
		item = r->batch.items; /* earlier ones may be new too */
	for (; item < end; item++) item->is_stored &= item->is_resent;
	for (size_t i = 0; i < r->used.count; i++) {
		struct origin_writer *w = &r->used.items[i]->writer;
		if (w->lost_seq) run_report_setback(r, w, w->shared_seq);
		w->lost_seq = 0;
	}
	return has_false_repeat;
}

static uint64_t run_target_position(const struct flow_run *r, const struct flow_item *item)
{
	return r->plan.stored ? plan_stored_position(&r->plan, buf_slice(&item->destination->stream), item->is_resent)
			      : item_writer(item)->position;
}

static void run_locate(struct flow_run *r)
{
	bool acks_early = r->is_settling && diag_fault(r->task->stations->diag, FAULT_bug_flow_acks_early);
	if (!acks_early && !run_writers_rest(r)) return;
	for (size_t i = 0; i < r->batch.count; i++) {
		struct flow_item *item = &r->batch.items[i];
		item->is_stored = item->destination && (acks_early || item->position <= run_target_position(r, item));
	}
	const struct station *source = task_station(r->task);
	if (!source) return; /* the task ends soon */
	if (!acks_early && run_find_setbacks(r, station_stream(source)) && !r->is_settling) {
		run_settle_next(r);
		return;
	}
	if (r->is_settling) {
		run_end_settling(r);
		return;
	}
	run_enter(r, RUN_STEPPING);
	r->step.outcome = PORT_IDLE;
	if (!port_run_step(&r->step, &r->batch)) run_resume(r, 0);
}

/* ---- STEPPING, WRITING and SINKING ---- */

/* Returns the time with which the target refuses a resent dead letter whose key has a newer value; 0: it takes it. */
static int64_t run_resent_time_ns(const struct flow_run *r, const struct flow_item *item)
{
	if (!item->is_resent) return 0;
	const struct station *source = task_station(r->task);
	if (source && station_overwrite_is_confirmed(source, r->msgs[item->index].dead_letter_id)) return 0;
	return item->time_ns > 0 ? item->time_ns : 1;
}

static void run_queue_outputs(struct flow_run *r, struct flow_item *item)
{
	flow_item_complete(&r->batch, item, &r->definition);
	for (uint32_t k = 0; item->destination && !item->failure.n && k < item->output_count; k++) {
		const struct flow_msg *m = &r->batch.outputs.items[item->first_output + k];
		const struct origin_output output = {
			.subject = item->subject.n ? item->subject : buf_slice(&item->destination->subject),
			.header = m->header,
			.payload = m->payload,
			.seq = item->seq,
			.time_ns = run_resent_time_ns(r, item)
		};
		origin_writer_add(item_writer(item), item->position, &output);
		r->queued_seq = u64_max(r->queued_seq, item->seq);
	}
}

/* Later changes of its row would overtake a dead letter. So the batch ends before such a failure, and the flow waits when it
 * is the first message. Returns true then. */
static bool run_wait_at_failure(struct flow_run *r)
{
	for (size_t i = 0; i < r->batch.count; i++) {
		const struct flow_item *item = &r->batch.items[i];
		if (!item->is_needed || !item->failure.n || item->is_stored || item->way == WAY_ELSE) continue;
		if (i > 0) {
			r->batch.count = i;
			return false;
		}

		struct buf why = {};
		buf_printf(&why,
			"message %llu fails, and later changes must not overtake it: %.*s. " FLOW_GIVE_UP_ADVICE,
			(unsigned long long)item->seq, SLICE_FMT(item->failure));
		run_wait(r, FLOW_TROUBLE_STEP, buf_slice(&why));
		buf_deinit(&why);
		return true;
	}
	return false;
}

/* A failure must be durable before a position passes its message, which would then count as stored. */
static void run_after_step(struct flow_run *r)
{
	bool has_failures = false;
	if (r->step.outcome == PORT_BUSY) return;
	if (r->step.outcome == PORT_WAITS) {
		run_wait(r, r->step.port.trouble, buf_slice(&r->step.reason));
		return;
	}
	if (run_wait_at_failure(r)) return;
	flow_activity_sample(r->activity);
	for (size_t i = 0; i < r->batch.count; i++) {
		struct flow_item *item = &r->batch.items[i];
		if (flow_item_is_open(item)) run_queue_outputs(r, item);
		if (!item->failure.n || item->is_stored) continue;
		run_end_item(r, item);
		has_failures = true;
	}
	for (size_t i = 0; i < r->used.count; i++) r->used.items[i]->may_run = true;
	run_enter(r, RUN_WRITING);
	if (has_failures)
		run_commit(r);
	else
		run_resume(r, 0);
}

/* Returns false if the refusal is not about the message: the target has got more partitions, which moves job ids. */
static bool run_end_refused(struct flow_run *r, struct flow_writer *w)
{
	struct flow_item *item = r->batch.items;
	while (item->position != w->writer.refused) item++;
	ASSERT(item < r->batch.items + r->batch.count && item_writer(item) == &w->writer);
	if (w->writer.error.id == JS_JOB_ID_MISROUTED && destinations_are_outdated(r, item)) return false;

	flow_item_fail(&r->batch, item, "%s has refused it: %s", buf_str(&w->writer.stream), w->writer.error.text);
	run_end_item(r, item);
	w->may_run = true;
	return true;
}

static void run_write(struct flow_run *r)
{
	bool has_refusals = false;
	for (size_t i = 0; i < r->used.count; i++) {
		struct flow_writer *w = r->used.items[i];
		if (w->may_run) {
			w->may_run = false;
			origin_writer_run(&w->writer);
		} else if (w->writer.state == WRITER_REFUSED) {
			if (run_end_refused(r, w)) {
				has_refusals = true;
			} else if (!has_refusals) { /* else it is handled after their commit */
				run_settle_next(r);
				return;
			}
		}
	}
	if (has_refusals) {
		run_commit(r);
		return;
	}
	if (!run_writers_rest(r)) return;
	run_enter(r, RUN_SINKING);
	r->sink.outcome = PORT_IDLE;
	if (!port_write_sink(&r->sink, &r->batch, &r->keys)) run_resume(r, 0);
}

static void run_after_sink(struct flow_run *r)
{
	if (r->sink.outcome == PORT_BUSY) return;
	if (r->sink.outcome == PORT_WAITS) {
		run_wait(r, r->sink.port.trouble, buf_slice(&r->sink.reason));
		return;
	}
	for (size_t i = 0; i < r->batch.count; i++) {
		const struct flow_item *item = &r->batch.items[i];
		if (!item_has_ended(r, item)) run_end_item(r, item);
		if (!item->is_resent) r->handled_seq = u64_max(r->handled_seq, item->seq);
	}
	run_report(r, &r->problem, SLICE_NULL);
	r->retry_ns = 0;
	run_finish(r);
}

static void run_feed(struct flow_run *r)
{
	if (!feeder_run(r->feeder)) return;
	flow_activity_sample(r->activity);
	run_after_sink(r);
}

static void run_on_timer(struct io_timer *timer)
{
	static void (*const phases[])(struct flow_run * r) = { [RUN_CHECKING] = run_check,
		[RUN_ROUTING] = run_route,
		[RUN_LOCATING] = run_locate,
		[RUN_STEPPING] = run_after_step,
		[RUN_WRITING] = run_write,
		[RUN_SINKING] = run_after_sink,
		[RUN_FEEDING] = run_feed };
	struct flow_run *r = CONTAINER_OF(timer, struct flow_run, timer);
	ASSERT(r->phase != RUN_IDLE && !r->is_committing);
	const struct station *source = task_station(r->task);
	/* A backup reads the plan, the acks and the positions at different moments. */
	if (source && stream_has_settled_hold(station_stream(source)))
		run_resume(r, STREAM_HOLD_POLL_NS);
	else
		phases[r->phase](r);
}

static void run_handle(struct task *t, struct pump *p, const struct pump_msg *msgs, size_t count)
{
	struct flow_run *r = run_of(t);
	if (!r->plan.route) {
		plan_init(&r->plan, pump_annotation(p));
		flow_activity_resume(r->activity, r->plan.totals);
		r->needs_settling = !r->feeder && (r->plan.stored || !plan_has_route(&r->plan, &r->definition));
	}
	r->msgs = msgs;
	r->msg_count = count;
	task_set_in_batch(t, !r->feeder); /* an aggregator recognises repeated rows */
	run_enter(r, RUN_CHECKING);
	run_check(r);
}

/* ---- life ---- */

static void run_on_step_end(struct flow_port_owner *o) { run_resume(CONTAINER_OF(o, struct flow_run, step), 0); }
static void run_on_sink_end(struct flow_port_owner *o) { run_resume(CONTAINER_OF(o, struct flow_run, sink), 0); }

static void run_on_step_log(struct flow_port_owner *o, struct slice line)
{
	flow_activity_log(CONTAINER_OF(o, struct flow_run, step)->activity, line);
}

static void run_on_sink_log(struct flow_port_owner *o, struct slice line)
{
	flow_activity_log(CONTAINER_OF(o, struct flow_run, sink)->activity, line);
}

static void run_init_ports(struct flow_run *r)
{
	struct task *t = r->task;
	const struct flow_definition *d = &r->definition;
	r->step = (struct flow_port_owner) { .io = t->stations->io, .ended = run_on_step_end, .log = run_on_step_log };
	r->sink = (struct flow_port_owner) { .io = t->stations->io, .ended = run_on_sink_end, .log = run_on_sink_log };
	port_init_step(&r->step, r->flows, d);
	port_init_connector(&r->sink, r->flows, &d->to, false);
	port_bind(&r->step, &t->client, t->name);
	r->step.run = r;
	r->step.port.flow_revision = t->revision;
	port_bind(&r->sink, &t->client, t->name);
	for (size_t i = 0; r->is_inbox && i < d->from_count; i++) {
		if (!d->from[i].connector.n) continue;
		r->watches[i] = source_watch_new(r, &d->from[i]);
		if (!d->is_paused) r->intakes[i] = intake_new(r->watches[i]);
	}
}

/* A new `since` makes the groups start again. The inbox is a work queue, which has only what is still to do. */
uint64_t flow_epoch(const struct object *o, const struct flow_definition *d, bool is_inbox)
{
	return o->first_revision + (is_inbox ? 0 : (uint64_t)d->since_ns + flow_state_hash(d->fields));
}

/* The start is about the partitions that existed when it was given. A restored one has messages from before that. An
 * earlier time may apply to the others too, because it skips none of their own messages. */
static bool start_applies_to(struct flow_start start, const struct stream *s)
{
	struct stream_state state;
	if (!start.since_ns || stream_created_ns(s) <= start.since_ns ||
		(!start.start_seq && start.start_ns <= start.since_ns))
		return true;
	stream_state(s, &state);
	return state.first_time_ns && state.first_time_ns < start.since_ns;
}

/* A group that is created under a later leader replaces one that the source has lost, and the source may have lost the
 * message of the start with it. So no message that is stored after `since` is skipped. A mirror gets the same ones again. */
static uint64_t start_seq_in_present_history(struct flow_start start, const struct stream *s)
{
	struct epochs epochs;
	if (!start.since_ns || stream_leader_since_ns(s) <= start.since_ns || stream_config(s)->is_mirror)
		return start.start_seq;
	stream_epochs(s, &epochs);
	return u64_min(start.start_seq, epochs_first_seq_after(&epochs, start.since_ns));
}

void flow_start_apply(struct pump_options *options, struct flow_start start, const struct station *s)
{
	if (!start_applies_to(start, station_stream(s))) return;
	options->start_seq = start_seq_in_present_history(start, station_stream(s));
	options->start_ns = start.start_ns;
}

static void run_open_pump(struct flow_run *r, const struct object *o)
{
	const struct flow_definition *d = &r->definition;
	struct buf filter = { 0 };
	struct pump_options options = { .consumer = buf_slice(&r->group),
		.handle = d->is_paused ? NULL : run_handle,
		.epoch = flow_epoch(o, d, r->is_inbox) };
	if (r->is_inbox) {
		buf_printf(&filter, "%.*s.in", SLICE_FMT(options.consumer));
		options.filter = buf_slice(&filter);
	} else {
		flow_start_apply(&options, (struct flow_start) { d->start_seq, d->start_ns, d->since_ns },
			task_station(r->task));
	}
	r->sink.epoch = r->is_inbox ? 0 : (uint32_t)d->since_ns; /* unlike the revision, this survives a restore */
	r->pump = pump_new(r->task, &options);
	buf_deinit(&filter);
}

/* Leaves the run of an aggregate with its half of the definition. Returns false with *e set. */
static bool run_open_aggregate(struct flow_run *r, const struct object *o, struct js_error *e)
{
	if (!r->definition.aggregation.aggregate) return true;
	json_t *half = (r->is_inbox ? flow_fields_of_results : flow_fields_of_inputs)(r->definition.fields);
	if (r->is_inbox) r->keys.windows = flow_windows_id(&r->definition);
	if (r->is_inbox) r->aggregator = aggregator_new(r, &r->definition);
	flow_definition_deinit(&r->definition);
	const bool is_valid = flow_definition_init(&r->definition, half, e);
	json_decref(half);
	if (is_valid && !r->is_inbox) r->feeder = feeder_new(r, o);
	return is_valid;
}

void run_start(struct task *t, const struct object *o)
{
	struct flow_run *r = run_of(t);
	struct buf external = { 0 };
	struct js_error e;
	r->task = t;
	r->flows = flows_of(t->kind);
	r->activity = flow_activity_of(r->flows, o, t->stream);
	r->restores.accepted = flow_restores_accepted(r->flows, o);
	r->timer.fire = run_on_timer;
	flow_context_bind(&r->batch.context, t->stations, &t->client, &r->timer);
	r->source = station_group(task_station(t));
	buf_printf(&r->group, FLOW_PREFIX "%.*s", SLICE_FMT(t->name));
	r->is_inbox = slice_eq(t->stream, buf_slice(&r->group));
	station_name_external(&external, t->stream, &r->partition);
	r->partition -= r->partition > 0;
	buf_deinit(&external);
	destinations_init(r);
	json_t *fields = flow_object_fields(o);
	bool is_valid = flow_definition_init(&r->definition, fields, &e) && run_open_aggregate(r, o, &e);
	json_decref(fields);
	if (!is_valid) {
		task_pause(t, "%s", e.text);
		return;
	}
	r->tables = flow_tables_of(r->flows, o);
	run_init_ports(r);
	run_open_pump(r, o);
}

void run_stop(struct task *t)
{
	struct flow_run *r = run_of(t);
	if (t->phase == TASK_PAUSED) flow_activity_error(r->activity, "waits: %.*s", SLICE_FMT(buf_slice(&t->problem)));
	io_timer_stop(t->stations->io, &r->timer);
	for (size_t i = 0; i < FLOW_SOURCES_MAX; i++) {
		intake_free(r->intakes[i]);
		source_watch_free(r->watches[i]);
	}
	feeder_free(r->feeder);
	aggregator_stop(r->aggregator);
	port_close(&r->step);
	port_close(&r->sink);
	destinations_clear(r);
	pump_free(r->pump);
	plan_deinit(&r->plan);
	flow_batch_deinit(&r->batch);
	flow_definition_deinit(&r->definition);
	flow_definition_deinit(&r->settled_route);
	buf_deinit(&r->group);
	buf_deinit(&r->problem);
	buf_deinit(&r->restores.problem);
	buf_deinit(&r->given_up_reason);
	buf_deinit(&r->keys.skips);
	array_deinit(&r->used);
}
