/* SPDX-License-Identifier: Apache-2.0 */
/* Sends the rows of one source partition to the aggregator, one request at a time, until each has a verdict. While the
 * partition has nothing to read, it reports its progress instead. */
#include "state.h"
#include "window.h"

#include "thebes/backoff.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_status.h"
#include "thebes/stream/sources.h"

#define FEEDER_CALL_NS (2 * AGGREGATOR_ANSWER_NS)
#define FEEDER_RETRY_MIN_NS MILLIS(10)
#define FEEDER_RETRY_MAX_NS MILLIS(500)
#define PROBLEM_NS SECONDS(5) /* an election is no problem */
#define REPORT_NS MILLIS(200)
#define TOTALS_REPORT_NS SECONDS(2)  /* they need no progress, but a report also shows what the state lacks */
enum { REQUEST_BYTES = 512 * 1024 }; /* and one row */

/* An empty record in the source's log. Messages behind it have later times, also under the next leader. It cannot be
 * cancelled, so it may outlive its feeder. */
struct feeder_heartbeat {
	struct flow_feeder *feeder; /* borrowed; NULL: it is freed */
	struct stream_req req;
	int64_t time_ns;
};

struct flow_feeder {
	struct flow_run *run; /* borrowed, like the next */
	struct io *io;
	struct local_client server; /* the pump checks the rights of the flow's user */
	struct aggregate_order order;
	uint64_t revision;                                      /* of the flow */
	uint64_t listed_revision, inbox_group, partition_count; /* the last two as of that revision of the stations */
	size_t done, sent;                                      /* items of the round */
	struct local_call call, report;
	uint64_t retry_ns, failing_since_ns;
	int64_t progress_ns, wanted_ns;
	bool has_worked;                    /* since the timer has last fired */
	struct feeder_heartbeat *heartbeat; /* owned by its request; may be NULL */
	struct io_timer timer;
};

static void feeder_follow_catalogue(struct flow_feeder *f)
{
	const struct flow_run *r = f->run;
	const struct task *t = r->task;
	struct buf names = { 0 };
	if (f->inbox_group && f->listed_revision == stations_revision(r->flows->stations, r->flows->catalogue)) return;
	const struct object *o = object_find(r->flows->catalogue, SLICE(FLOW_KIND), t->account, t->name);
	const struct station *inbox = stations_find(t->stations, t->account, buf_slice(&r->group));
	f->listed_revision = stations_revision(r->flows->stations, r->flows->catalogue);
	f->inbox_group =
		o && o->revision == f->revision && inbox && flow_inbox_is_of(inbox, o) ? station_group(inbox) : 0;
	flow_sources_print(&names, t->stations, t->account, r->definition.fields, NULL);
	f->partition_count = flow_names_count(buf_slice(&names));
	buf_deinit(&names);
}

static struct window_request feeder_request(const struct flow_feeder *f)
{
	return (struct window_request) { .group = f->run->source,
		.partition_count = f->partition_count,
		.clock_ns = io_wall_ns(f->io),
		.progress_ns = f->progress_ns };
}

/* Frees the body. */
static void feeder_send(struct flow_feeder *f, struct local_call *call, struct buf *body)
{
	struct buf subject = { 0 };
	buf_printf(&subject, AGGREGATOR_SUBJECT, (unsigned long long)f->inbox_group);
	const struct local_msg m = { .subject = buf_slice(&subject), .payload = buf_slice(body) };
	enum err e = local_request(&f->server, call, &m);
	ASSERT(e == OK);
	buf_deinit(&subject);
	buf_deinit(body);
}

/* Returns false if it is no answer with verdicts. Leaves the refusals. */
static bool feeder_take_answer(struct flow_feeder *f, struct slice *answer)
{
	uint64_t wanted_ns;
	if (!window_words_take(answer, &wanted_ns, 1) || answer->n % REFUSAL_BYTES) return false;
	f->wanted_ns = (int64_t)wanted_ns;
	return true;
}

/* ---- rows ---- */

static void feeder_retry(struct flow_feeder *f, const char *problem)
{
	struct flow_run *r = f->run;
	if (!problem || !f->failing_since_ns) f->failing_since_ns = problem ? io_now_ns(f->io) : 0;
	if (!problem || io_now_ns(f->io) - f->failing_since_ns >= PROBLEM_NS)
		run_report_trouble(r, FLOW_TROUBLE_STEP, slice_of_str(problem));
	f->retry_ns = backoff_next(problem ? f->retry_ns : 0, FEEDER_RETRY_MIN_NS, FEEDER_RETRY_MAX_NS);
	run_resume(r, f->retry_ns);
}

/* The verdict on an earlier attempt holds, even if the expressions have another result by now. */
static void feeder_judge(struct flow_feeder *f, struct flow_item *item, unsigned verdict)
{
	static const char *const reasons[VERDICT_KINDS] = {
		[VERDICT_FAILED] = "its expressions have failed in an earlier attempt",
		[VERDICT_CLOSED] = "it is late: its window is closed already",
		[VERDICT_KEYS] = "the flow has too many open keys: raise max_keys (--max-keys)",
		[VERDICT_MEMORY] =
			"the open keys and distinct values of flows take too much memory: raise memory_budget",
		[VERDICT_LARGE] = "its selected values are too large to be stored",
		[VERDICT_MIXED] = AGGREGATE_MIXED_REASON,
	};
	uint64_t *counts = f->run->activity->counts;
	if (verdict != VERDICT_FAILED) item->failure = SLICE_NULL;
	if (verdict < VERDICT_KINDS && reasons[verdict]) flow_item_fail(&f->run->batch, item, "%s", reasons[verdict]);
	item->is_stored = !item->failure.n && !item->is_tombstone;
	counts[FLOW_COUNT_late] += verdict == VERDICT_CLOSED || (item->is_late && verdict <= VERDICT_FAILED);
	counts[FLOW_COUNT_over_limit] += verdict == VERDICT_KEYS || verdict == VERDICT_MEMORY;
	if (!item->is_resent && item->time_ns > 0) f->progress_ns = item->time_ns;
}

static void feeder_call_done(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_feeder *f = CONTAINER_OF(call, struct flow_feeder, call);
	struct slice refusals = result == OK ? m->payload : SLICE_NULL;
	if (!feeder_take_answer(f, &refusals)) {
		feeder_retry(f, result == OK && !m->status ? NULL : "its inbox has no leader that answers");
		return;
	}
	for (; f->done < f->sent; f->done++) {
		struct flow_item *item = &f->run->batch.items[f->done];
		while (refusals.n && le64_get(refusals.p) < item->position)
			refusals = slice_from(refusals, REFUSAL_BYTES);
		const bool is_refused = refusals.n && le64_get(refusals.p) == item->position;
		feeder_judge(f, item, is_refused ? refusals.p[REFUSAL_BYTES - 1] : VERDICT_FOLDED);
	}
	f->retry_ns = f->failing_since_ns = 0;
	f->has_worked = true;
	run_resume(f->run, 0);
}

/* Before its first ack a group has the sequence before its start. */
static uint64_t group_ended_seq(struct consumer *c)
{
	struct consumer_status group;
	consumer_counts(c, &group);
	return group.floor_cseq ? consumer_ended_seq(c) : 0;
}

/* The pump has made the ends of all earlier messages durable. */
static struct window_batch feeder_batch(const struct flow_feeder *f, struct consumer *c)
{
	const struct flow_item *first = f->run->batch.items;
	return (struct window_batch) { .generation = f->run->plan.generation,
		.floor = first->position,
		.ended_seq = first->is_resent ? 0 : u64_min(group_ended_seq(c), first->seq - 1),
		.is_resent = first->is_resent };
}

static void feeder_send_rows(struct flow_feeder *f, struct consumer *c)
{
	const struct flow_batch *b = &f->run->batch;
	struct window_request request = feeder_request(f);
	struct buf body = { 0 };
	request.batch = feeder_batch(f, c);
	request.epochs = f->run->epochs;
	for (size_t i = 0; i < b->count; i++)
		if (b->items[i].row.n) request.hops = u64_max(request.hops, b->items[i].hops);
	window_request_encode(&body, &request);
	for (f->sent = f->done; f->sent < b->count && body.n < REQUEST_BYTES; f->sent++) {
		const struct flow_item *item = &b->items[f->sent];
		const struct window_input in = { .position = item->position,
			.stored_ns = item->time_ns,
			.verdict = item->failure.n ? VERDICT_FAILED
				   : item->row.n   ? VERDICT_FOLDED
						   : VERDICT_SKIPPED,
			.encoded = item->row };
		window_input_encode(&body, &in);
	}
	feeder_send(f, &f->call, &body);
}

void feeder_begin(struct flow_feeder *f)
{
	ASSERT(!local_call_is_pending(&f->call));
	f->done = f->sent = 0;
	f->run->batch.order = &f->order;
}

bool feeder_run(struct flow_feeder *f)
{
	const struct flow_run *r = f->run;
	struct consumer *c = pump_consumer(r->pump);
	if (f->done == r->batch.count) return true;
	if (!c || local_call_is_pending(&f->call)) return false;
	feeder_follow_catalogue(f);
	if (f->inbox_group)
		feeder_send_rows(f, c);
	else if (stations_find(r->task->stations, r->task->account, buf_slice(&r->group)))
		feeder_retry(f, "its inbox has the state of another aggregate: define the flow as in the other region, "
				"or delete that stream");
	else
		feeder_retry(f, "its inbox does not exist yet");
	return false;
}

/* ---- the progress of a quiet partition ---- */

static bool feeder_is_idle(const struct flow_feeder *f)
{
	struct consumer *c = f->run->phase == RUN_IDLE ? pump_consumer(f->run->pump) : NULL;
	struct consumer_status group;
	if (!c) return false;
	consumer_counts(c, &group);
	return consumer_status_lag(&group) == 0;
}

static void feeder_report(struct flow_feeder *f)
{
	struct buf body = { 0 };
	feeder_follow_catalogue(f);
	if (!f->inbox_group) return;
	struct window_request request = feeder_request(f);
	request.batch.ended_seq = group_ended_seq(pump_consumer(f->run->pump));
	window_request_encode(&body, &request);
	local_call_cancel(&f->report);
	feeder_send(f, &f->report, &body);
}

/* Everything before the heartbeat is applied by now, and counts as lag unless it has a verdict. */
static void feeder_heartbeat_done(struct stream_req *req)
{
	struct feeder_heartbeat *heartbeat = CONTAINER_OF(req, struct feeder_heartbeat, req);
	struct flow_feeder *f = heartbeat->feeder;
	if (f) f->heartbeat = NULL;
	if (f && req->result == OK && feeder_is_idle(f)) {
		f->progress_ns = heartbeat->time_ns;
		feeder_report(f);
	}
	mem_free(heartbeat);
}

/* A heartbeat costs a commit, so it is made only when the aggregator waits for one. A mirror that has nothing to read may still
 * get messages with old times. */
static void feeder_report_done(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct flow_feeder *f = CONTAINER_OF(call, struct flow_feeder, report);
	struct slice answer = result == OK ? m->payload : SLICE_NULL;
	if (!feeder_take_answer(f, &answer) || f->wanted_ns <= f->progress_ns || f->heartbeat || !feeder_is_idle(f))
		return;
	struct station *s = task_station(f->run->task);
	const int64_t complete_ns = stream_complete_ns(station_stream(s), io_wall_ns(f->io));
	if (f->wanted_ns > complete_ns) return;

	f->heartbeat = NEW(struct feeder_heartbeat);
	*f->heartbeat = (struct feeder_heartbeat) { f, { .done = feeder_heartbeat_done }, complete_ns };
	if (stream_propose_consumer(station_stream(s), SLICE_NULL, &f->heartbeat->req) != OK) {
		mem_free(f->heartbeat);
		f->heartbeat = NULL;
	}
	station_mark_dirty(s);
}

static void feeder_on_timer(struct io_timer *timer)
{
	struct flow_feeder *f = CONTAINER_OF(timer, struct flow_feeder, timer);
	io_timer_start(f->io, timer, f->run->definition.aggregation.window_ns ? REPORT_NS : TOTALS_REPORT_NS);
	if (f->progress_ns > io_wall_ns(f->io)) f->progress_ns = 0; /* it would follow the clock without heartbeats */
	if (!f->has_worked && !local_call_is_pending(&f->report) && feeder_is_idle(f)) feeder_report(f);
	f->has_worked = false;
}

/* ---- life ---- */

static uint32_t run_source_index(const struct flow_run *r)
{
	struct buf partition = { 0 };
	uint32_t i = 0;
	for (; i < r->definition.from_count; i++, buf_clear(&partition)) {
		const struct slice name = r->definition.from[i].text;
		station_name_internal(&partition, name, r->partition + 1);
		if (slice_eq(name, r->task->stream) || slice_eq(buf_slice(&partition), r->task->stream)) break;
	}
	buf_deinit(&partition);
	return i;
}

struct flow_feeder *feeder_new(struct flow_run *r, const struct object *o)
{
	struct flow_feeder *f = NEW(struct flow_feeder);
	*f = (struct flow_feeder) { .run = r,
		.io = r->task->stations->io,
		.order = { .source = run_source_index(r), .partition = r->partition },
		.revision = o->revision,
		.call = { .done = feeder_call_done, .timeout_ns = FEEDER_CALL_NS },
		.report = { .done = feeder_report_done, .timeout_ns = FEEDER_CALL_NS },
		.timer.fire = feeder_on_timer };
	local_open_as_server(&f->server, r->task->stations->locals, r->task->client.account);
	if (!r->definition.is_paused) io_timer_start(f->io, &f->timer, REPORT_NS);
	return f;
}

void feeder_free(struct flow_feeder *f)
{
	if (!f) return;
	if (f->heartbeat) f->heartbeat->feeder = NULL;
	io_timer_stop(f->io, &f->timer);
	local_close(&f->server);
	mem_free(f);
}
