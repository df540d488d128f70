/* SPDX-License-Identifier: Apache-2.0 */
/* The partitions of an aggregate's sources have different leaders, but a window needs the rows of all. So they send
 * their rows to the aggregator, on the leader of the inbox, which is the only writer of the state.
 *
 * Each turn makes one entry: results if any are due, else a piece of a copy, else inputs of one request. A request
 * is answered when everything up to its last input is applied. Progress is only in memory, because the sources keep
 * reporting it. */
#include "store.h"
#include "window.h"

#include "thebes/setbacks.h"

#include "thebes/consumer_status.h"
#include "thebes/station_input.h"
#include "thebes/station_status.h"
#include "thebes/stream/dialect.h"
#include "thebes/wire.h"

#define POLL_NS MILLIS(100)
#define BACKLOG_POLL_NS MILLIS(20)
#define TOTALS_NS SECONDS(1)
#define BACKLOG_BYTES_MAX (64 * MIB)
enum { BACKLOG_MAX = 4 * PUMP_MSGS_MAX, RESULT_WORK = 4 };
enum { AHEAD_SHARE = 8 }; /* partitions that are ahead of the others get one part in so many of the limits */

/* A partition of a source. */
struct window_feed {
	struct list link; /* in flow_aggregator.requests, while it has one */
	uint64_t group;
	uint64_t partition_count; /* that its node knows */
	struct buf stream;
	int64_t progress_ns; /* 0: unknown */
	struct window_request request;
	struct buf reply, inputs;
	size_t at; /* of the next input */
	uint64_t arrived_ns;
	uint64_t awaited_count; /* of applied entries; 0: it has inputs without a verdict */
};

struct flow_aggregator {
	struct list link;     /* in flows.stopped_aggregators */
	struct flow_run *run; /* borrowed, like the next two; NULL: it is stopped */
	struct flows *flows;
	struct io *io;
	struct flow_definition definition;
	struct window_state state;
	struct window_store store;
	uint64_t charged_bytes;
	struct local_client server;
	struct local_sub sub;
	struct map feeds; /* of struct window_feed (owned), by group */
	struct list requests;
	uint64_t listed_revision; /* of the stations */
	uint64_t partition_count;
	struct slice absent_source; /* borrowed from the definition; empty: all exist */
	int64_t progress_ns;        /* the lowest of the feeds */
	uint64_t totals_due_ns;
	int64_t closing_end_ns; /* of the window whose results were taken last */
	uint64_t closing_count; /* of applied entries, from which on those results count as lag */
	uint64_t hops;          /* of the last request */
	struct buf problem;     /* why it waits */
	uint64_t outputs_hash;  /* of the definition */
	struct totals_rewrite {
		bool is_walking;
		struct buf key; /* that was written last */
	} rewrite;
	struct io_timer timer;
};

static int64_t time_min(int64_t a, int64_t b) { return a < b ? a : b; }

static void aggregator_resume(struct flow_aggregator *g, uint64_t delay_ns)
{
	io_timer_start(g->io, &g->timer, delay_ns);
}

/* ---- memory ---- */

static uint64_t flows_state_bytes_max(const struct flows *flows)
{
	return stations_budget_bytes(flows->stations) / 4 * 3;
}

/* A new leader may load more than its budget allows. Charging all of it would refuse the writes that close windows. */
static void aggregator_charge(struct flow_aggregator *g, uint64_t bytes)
{
	struct flows *flows = g->flows;
	struct mem_quota *memory = flows->stations->memory;
	flows->state_bytes += bytes - g->charged_bytes;
	g->charged_bytes = bytes;
	if (!memory) return;
	mem_quota_release_lasting(memory, flows->charged_state_bytes);
	flows->charged_state_bytes = u64_min(flows->state_bytes, flows_state_bytes_max(flows));
	mem_quota_charge_lasting(memory, flows->charged_state_bytes);
}

/* ---- feeds and their progress ---- */

static struct slice window_feed_key(const void *item)
{
	return map_key_u64(&((const struct window_feed *)item)->group);
}

static void window_feeds_deinit(struct map *feeds)
{
	struct window_feed *feed;
	for (size_t at = 0; (feed = map_next(feeds, &at)) != NULL;) {
		list_remove_if_linked(&feed->link);
		buf_deinit(&feed->stream);
		buf_deinit(&feed->reply);
		buf_deinit(&feed->inputs);
		mem_free(feed);
	}
	map_deinit(feeds);
}

static void aggregator_list_feeds(struct flow_aggregator *g)
{
	const struct task *t = g->run->task;
	struct map former = g->feeds;
	struct buf names = { 0 };
	g->listed_revision = stations_revision(g->flows->stations, g->flows->catalogue);
	map_init(&g->feeds, former.seed, window_feed_key);
	flow_sources_print(&names, t->stations, t->account, g->definition.fields, NULL);
	for (struct slice rest = buf_slice(&names), name; flow_names_next(&rest, &name);) {
		const uint64_t group = station_group(stations_find(t->stations, t->account, name));
		if (map_get(&g->feeds, map_key_u64(&group))) continue; /* two names lead to it */
		struct window_feed *feed = map_del(&former, map_key_u64(&group));
		if (!feed) {
			feed = NEW(struct window_feed);
			feed->group = group;
			buf_append_slice(&feed->stream, name);
		}
		map_put(&g->feeds, feed);
	}
	g->partition_count = flow_names_count(buf_slice(&names));
	g->absent_source = SLICE_NULL;
	for (size_t i = 0; i < g->definition.from_count; i++)
		if (!flow_layout_of(t->stations, t->account, g->definition.from[i].text).partitions)
			g->absent_source = g->definition.from[i].text;
	window_feeds_deinit(&former);
	buf_deinit(&names);
}

/* Returns the lowest progress, and its stream. A partition that only another node knows so far has none. */
static int64_t aggregator_find_slowest(const struct flow_aggregator *g, struct slice *stream)
{
	const struct window_feed *feed;
	int64_t lowest_ns = g->absent_source.n ? 0 : INT64_MAX;
	*stream = g->absent_source;
	for (size_t at = 0; (feed = map_next(&g->feeds, &at)) != NULL;) {
		const int64_t progress_ns = feed->partition_count > g->partition_count ? 0 : feed->progress_ns;
		if (progress_ns < lowest_ns) *stream = buf_slice(&feed->stream);
		lowest_ns = time_min(lowest_ns, progress_ns);
	}
	return time_min(lowest_ns, io_wall_ns(g->io));
}

/* Returns the end of the earliest open window; INT64_MAX if there is none. */
static int64_t aggregator_oldest_end(const struct flow_aggregator *g)
{
	struct aggregate_row row;
	return aggregate_table_first(g->state.table, &row) ? aggregate_window_end(g->state.aggregate, row.time_ns)
							   : INT64_MAX;
}

/* Returns the progress at which the next window closes, whether or not it has keys. */
static int64_t aggregator_next_bound(const struct flow_aggregator *g)
{
	const struct window_state *s = &g->state;
	if (!s->every_ns) return INT64_MAX;
	if (g->progress_ns <= s->grace_ns) return g->progress_ns + 1;
	const int64_t row_ns = aggregate_row_time(s->aggregate, g->progress_ns - s->grace_ns);
	const int64_t start_ns = aggregate_windows_of(s->aggregate, row_ns).first_ns;
	return aggregate_window_end(s->aggregate, start_ns) + s->grace_ns;
}

/* ---- requests ---- */

static void aggregator_reply(struct flow_aggregator *g, struct slice to, struct slice payload)
{
	(void)local_publish(&g->server, &(struct local_msg) { .subject = to, .payload = payload });
}

static void aggregator_answer(struct flow_aggregator *g, struct slice to, struct slice refusals)
{
	const int64_t end_ns = aggregator_oldest_end(g);
	int64_t wanted_ns = end_ns == INT64_MAX ? end_ns : end_ns + g->state.grace_ns;
	struct buf answer = { 0 };
	if (!list_is_empty(&g->requests)) wanted_ns = time_min(wanted_ns, aggregator_next_bound(g));
	buf_append_le64(&answer, (uint64_t)wanted_ns);
	buf_append_slice(&answer, refusals);
	aggregator_reply(g, to, buf_slice(&answer));
	buf_deinit(&answer);
}

/* Returns true if an idle source has acknowledged messages that the state lacks. Its report is then an empty batch. */
static bool aggregator_finds_gap(struct flow_aggregator *g, const struct window_feed *feed, struct window_batch *batch)
{
	if (g->store.phase != STORE_LOGGING) return false;
	const struct window_source *source = window_source_of(&g->state, buf_slice(&feed->stream));
	batch->generation = source->generation;
	return batch->ended_seq > source->cursors[0].position;
}

/* A request replaces the one before it, whose sender has given up or will ask again. */
static void aggregator_on_request(struct local_sub *sub, const struct local_msg *m)
{
	struct flow_aggregator *g = CONTAINER_OF(sub, struct flow_aggregator, sub);
	struct slice inputs = m->payload;
	struct window_request request;
	if (!task_station(g->run->task) || !m->reply.n || !window_request_take(&inputs, &request)) return;
	if (!map_get(&g->feeds, map_key_u64(&request.group))) aggregator_list_feeds(g);
	struct window_feed *feed = map_get(&g->feeds, map_key_u64(&request.group));
	if (!feed) return;
	feed->partition_count = request.partition_count;
	aggregator_resume(g, 0);
	if (inputs.n == 0) {
		feed->progress_ns = time_min(request.progress_ns, request.clock_ns);
		if (!aggregator_finds_gap(g, feed, &request.batch)) {
			aggregator_answer(g, m->reply, SLICE_NULL);
			return;
		}
	}
	feed->request = request;
	feed->arrived_ns = io_now_ns(g->io);
	feed->at = feed->awaited_count = 0;
	buf_clear(&feed->reply);
	buf_append_slice(&feed->reply, m->reply);
	buf_clear(&feed->inputs);
	buf_append_slice(&feed->inputs, inputs);
	list_remove_if_linked(&feed->link);
	list_push_back(&g->requests, &feed->link);
}

/* The node is short of memory. The timer subscribes again. */
static void aggregator_on_sub_end(struct local_sub *sub, enum err why)
{
	(void)sub;
	(void)why;
}

static void aggregator_subscribe(struct flow_aggregator *g)
{
	struct buf subject = { 0 };
	buf_printf(&subject, AGGREGATOR_SUBJECT, (unsigned long long)g->run->source);
	enum err e = local_subscribe(&g->server, &g->sub, buf_slice(&subject), SLICE_NULL);
	ASSERT(e == OK);
	buf_deinit(&subject);
}

static void aggregator_end_requests(struct flow_aggregator *g)
{
	LIST_EACH_SAFE (at, &g->requests) {
		struct window_feed *feed = CONTAINER_OF(at, struct window_feed, link);
		const bool is_done = feed->awaited_count && feed->awaited_count <= g->store.applied_count;
		if (!is_done && io_now_ns(g->io) - feed->arrived_ns < AGGREGATOR_ANSWER_NS) continue;
		list_remove(at);
		buf_deinit(&feed->inputs);
		if (!is_done) {
			aggregator_reply(g, buf_slice(&feed->reply), SLICE_NULL);
			continue;
		}
		const struct window_source *source = window_source_of(&g->state, buf_slice(&feed->stream));
		aggregator_answer(g, buf_slice(&feed->reply),
			buf_slice(&source->cursors[feed->request.batch.is_resent].refusals));
	}
}

/* ---- folding ---- */

/* From here on, an input waits until the windows before its stored time are closed. Otherwise a partition that is ahead
 * would fill the table, and those behind it would get the dead letters. */
static bool aggregator_is_crowded(const struct flow_aggregator *g)
{
	return aggregate_table_usage(g->state.table).entries >= g->definition.aggregation.max_keys / AHEAD_SHARE ||
	       g->flows->state_bytes >= stations_budget_bytes(g->flows->stations) / 2 / AHEAD_SHARE;
}

static void aggregator_add(struct flow_aggregator *g, struct window_folding *f, struct window_input *in)
{
	const struct flows *flows = g->flows;
	if (in->encoded.n > g->store.piece_bytes) in->verdict = VERDICT_LARGE;
	if (window_input_would_mix(&g->state, in) && !log_expr_checks_refusal(flows->stations->groups->log))
		in->verdict = VERDICT_MIXED;
	if (in->verdict == VERDICT_FOLDED && flows->state_bytes >= flows_state_bytes_max(flows))
		in->verdict = VERDICT_MEMORY; /* the values of a key can grow too */
	if (flows->state_bytes >= stations_budget_bytes(flows->stations) / 2)
		window_folding_add(f, in, 0, VERDICT_MEMORY);
	else
		window_folding_add(f, in, g->definition.aggregation.max_keys, VERDICT_KEYS);
}

static void aggregator_log_mismatch(
	struct flow_aggregator *g, const struct window_feed *feed, uint64_t count, const char *what)
{
	if (count == 0) return;
	flow_activity_error(g->run->activity, "a state that differs from %.*s by up to %llu messages, which %s",
		SLICE_FMT(buf_slice(&feed->stream)), (unsigned long long)count, what);
	run_log(g->run, DIAG_WARN, "has ", buf_slice(&g->run->activity->last_error.text));
}

static struct epochs_match window_feed_match_epochs(const struct window_feed *feed, const struct window_source *source)
{
	struct epochs own = source->epochs;
	own.last_seq = source->cursors[0].position;
	return epochs_compare(&own, &feed->request.epochs);
}

/* A message in order was added. `before_seq` was the position until then. */
static void aggregator_note_epochs(
	struct flow_aggregator *g, const struct window_feed *feed, const struct window_folding *f, uint64_t before_seq)
{
	const struct task *t = g->run->task;
	const bool is_outdated = f->source->epochs.count && f->source->epochs_generation != f->source->generation;
	struct epochs read = f->source->epochs;
	read.last_seq = before_seq;
	if (is_outdated || !epochs_have_same_list(&f->source->epochs, &feed->request.epochs)) {
		f->source->epochs = feed->request.epochs;
		f->source->epochs_generation = f->source->generation;
		g->store.moved = f->source;
	}
	const struct station *s =
		f->rewound_count ? stations_find(t->stations, t->account, buf_slice(&feed->stream)) : NULL;
	if (s && f->rewound_count <= before_seq)
		setback_report(s, (struct setback) { .reader = SETBACK_FLOW,
					  .other = t->name,
					  .shared_seq = before_seq - f->rewound_count,
					  .last_seq = before_seq,
					  .skipped_count = epochs_count_skipped(
						  &read, before_seq - f->rewound_count + 1, before_seq),
					  .is_estimate = !f->match.is_proven });
}

/* Returns false if the request has to wait for other partitions. */
static bool aggregator_fold_request(struct flow_aggregator *g, struct window_feed *feed)
{
	struct window_folding f = { .state = &g->state,
		.source = window_source_of(&g->state, buf_slice(&feed->stream)),
		.changes = &g->store.changes,
		.batch = feed->request.batch };
	const int64_t now_ns = io_wall_ns(g->io), bound_ns = aggregator_next_bound(g), before_ns = feed->progress_ns;
	const uint64_t work_end = g->state.work + WINDOW_TURN_WORK, missed_count = g->state.missed_count;
	const size_t first = feed->at;
	struct slice rest = slice_from(buf_slice(&feed->inputs), feed->at);
	struct window_input in;
	bool has_added = false;
	if (f.source->group != feed->group) window_store_read_epochs(&g->store, f.source, feed->group);
	window_folding_begin(&f, now_ns);
	const uint64_t before_seq = f.source->cursors[0].position;
	f.match = window_feed_match_epochs(feed, f.source);
	while (g->state.work < work_end && !window_store_is_full(&g->store) &&
		window_input_take(g->state.aggregate, &rest, &in)) {
		if (!f.batch.is_resent) feed->progress_ns = time_min(in.stored_ns, feed->request.clock_ns);
		if (!window_folding_has(&f, &in) ||
			diag_fault(g->flows->stations->diag, FAULT_bug_window_folds_repeats)) {
			const bool is_ahead = !f.batch.is_resent && time_min(feed->progress_ns, now_ns) >= bound_ns;
			if (is_ahead && in.verdict == VERDICT_FOLDED && aggregator_is_crowded(g)) break;
			aggregator_add(g, &f, &in);
			has_added = true;
			if (in.verdict == VERDICT_FOLDED) g->hops = feed->request.hops;
		}
		feed->at = feed->inputs.n - rest.n;
	}
	window_folding_end(&f);
	if (has_added && !f.batch.is_resent) aggregator_note_epochs(g, feed, &f, before_seq);
	aggregator_log_mismatch(g, feed, g->state.missed_count - missed_count, "its results lack");
	aggregator_log_mismatch(g, feed, f.rewound_count, "its results include, and the source no longer has");
	if (feed->at == feed->inputs.n) feed->awaited_count = g->store.proposed_count + f.is_changed;
	return f.is_changed || feed->at > first || feed->progress_ns != before_ns;
}

static bool aggregator_fold(struct flow_aggregator *g)
{
	LIST_EACH (at, &g->requests) {
		struct window_feed *feed = CONTAINER_OF(at, struct window_feed, link);
		if (!feed->awaited_count && aggregator_fold_request(g, feed)) return true;
	}
	return false;
}

/* ---- results ---- */

static bool aggregator_has_due_result(const struct flow_aggregator *g)
{
	const struct window_state *s = &g->state;
	if (!s->every_ns) return aggregate_table_usage(s->table).changed && io_now_ns(g->io) >= g->totals_due_ns;
	const int64_t end_ns = aggregator_oldest_end(g);
	return end_ns != INT64_MAX &&
	       ((g->progress_ns && end_ns <= g->progress_ns - s->grace_ns) || window_is_closed(s, end_ns));
}

/* A target that takes nothing stops the results, and so the sources, which keep their messages. */
static bool aggregator_has_backlog(const struct flow_aggregator *g, const struct station *inbox)
{
	struct consumer *c = pump_consumer(g->run->pump);
	struct consumer_status group;
	struct stream_state stored;
	if (!c) return true;
	consumer_counts(c, &group);
	stream_state(station_stream(inbox), &stored);
	const uint64_t lag = consumer_status_lag(&group);
	return lag >= BACKLOG_MAX || (lag && stored.bytes > g->store.cost + BACKLOG_BYTES_MAX);
}

/* An incomplete result becomes a dead letter. So does the note that replaces a result which no entry can hold. */
static void aggregator_add_result(struct flow_aggregator *g, struct buf *header, struct slice key, struct slice result)
{
	char hops[U64_TEXT_MAX];
	if (result.n == 0 && !flow_tables_keep_keys(&g->run->tables)) return; /* it fails `having` */
	buf_clear(header);
	flow_result_add_key(header, key, &g->definition);
	if (g->hops) (void)header_append(header, SLICE(FLOW_HOPS_HEADER), slice_of(hops, u64_text(hops, g->hops)));
	if (result.n == 0) {
		flow_result_mark_filtered(header);
	} else if (result.n > g->store.piece_bytes) {
		(void)header_append(header, SLICE(FLOW_ERROR_HEADER), SLICE("the result is too large to be stored"));
		result = SLICE_NULL;
	} else {
		flow_result_describe(header, g->state.aggregate);
	}
	window_store_add_result(&g->store, buf_slice(header), result);
}

static void aggregator_emit(struct flow_aggregator *g)
{
	struct window_taking taking = { 0 };
	struct buf result = { 0 }, key = { 0 }, header = { 0 };
	const uint64_t work_end = g->state.work + WINDOW_TURN_WORK / RESULT_WORK;
	g->closing_end_ns = aggregator_oldest_end(g);
	g->closing_count = g->store.proposed_count + 1;
	while (g->state.work < work_end && !window_store_is_full(&g->store) && aggregator_has_due_result(g) &&
		window_take(&g->state, &taking, &result, &key)) {
		g->run->activity->counts[FLOW_COUNT_unreadable] += aggregate_result_warning(g->state.aggregate) != NULL;
		aggregator_add_result(g, &header, buf_slice(&key), buf_slice(&result));
		buf_clear(&result);
		buf_clear(&key);
	}
	window_taking_end(&taking, &g->store.changes);
	if (!aggregator_has_due_result(g)) g->totals_due_ns = io_now_ns(g->io) + TOTALS_NS;
	buf_deinit(&result);
	buf_deinit(&key);
	buf_deinit(&header);
}

/* ---- writing all totals again ----
 * A table would keep the outputs of an earlier definition for the keys that change no more. Nothing is folded meanwhile, and
 * another leader begins again. */

static uint64_t aggregator_wanted_hash(const struct flow_aggregator *g)
{
	return flow_tables_keep_keys(&g->run->tables) ? g->outputs_hash : 0;
}

/* Adds the results of one entry. Returns true after the last key. */
static bool aggregator_rewrite_keys(struct flow_aggregator *g)
{
	struct totals_rewrite *rewrite = &g->rewrite;
	struct buf result = {}, header = {};
	struct aggregate_row row;
	bool is_first = !rewrite->is_walking;
	if (is_first) aggregate_table_walk_start(g->state.table);
	rewrite->is_walking = true;

	for (unsigned i = 0; i < WINDOW_TURN_WORK / RESULT_WORK && !window_store_is_full(&g->store); i++) {
		rewrite->is_walking = aggregate_table_walk_next(g->state.table, &row);
		if (!rewrite->is_walking) break;
		if (!is_first && slice_eq(row.key, buf_slice(&rewrite->key))) continue; /* its distinct values */
		is_first = false;
		buf_clear(&rewrite->key);
		buf_append_slice(&rewrite->key, row.key);
		buf_clear(&result);
		(void)aggregate_result(g->state.aggregate, &row, &result);
		aggregator_add_result(g, &header, row.key, buf_slice(&result));
	}
	buf_deinit(&result);
	buf_deinit(&header);
	return !rewrite->is_walking;
}

static void aggregator_rewrite(struct flow_aggregator *g)
{
	const uint64_t hash = aggregator_wanted_hash(g);
	window_set_written_hash(&g->state, hash && aggregator_rewrite_keys(g) ? hash : 0, &g->store.changes);
}

/* ---- the timer ---- */

static void aggregator_work(struct flow_aggregator *g, struct station *inbox)
{
	struct slice slowest;
	if (g->listed_revision != stations_revision(g->flows->stations, g->flows->catalogue)) aggregator_list_feeds(g);
	g->progress_ns = aggregator_find_slowest(g, &slowest);
	g->rewrite.is_walking &= flow_tables_keep_keys(run_tables(g->run));
	const bool needs_rewrite = window_written_hash(&g->state) != aggregator_wanted_hash(g);
	if (!needs_rewrite && !aggregator_has_due_result(g)) {
		if (!window_store_compact(&g->store) && !aggregator_fold(g)) return;
	} else if (aggregator_has_backlog(g, inbox)) {
		aggregator_resume(g, BACKLOG_POLL_NS);
		return;
	} else if (needs_rewrite) {
		aggregator_rewrite(g);
	} else {
		aggregator_emit(g);
	}
	if (window_store_run(&g->store, inbox)) aggregator_resume(g, 0);
}

static void aggregator_pause(struct flow_aggregator *g)
{
	if (g->store.failure == ERR_CORRUPT)
		task_pause(g->run->task, "its state is damaged or incomplete: give the flow a new start");
	else
		task_pause(g->run->task, "its state cannot be stored or read: %s", err_text(g->store.failure));
}

/* On a node that has stopped to lead it does nothing, and the task ends soon. */
static void aggregator_on_timer(struct io_timer *timer)
{
	struct flow_aggregator *g = CONTAINER_OF(timer, struct flow_aggregator, timer);
	struct station *inbox = task_station(g->run->task);
	aggregator_resume(g, POLL_NS);
	if (!inbox) return;
	if (g->store.phase == STORE_FAILED) {
		aggregator_pause(g);
		return;
	}
	if (!local_sub_is_active(&g->sub)) aggregator_subscribe(g);
	if (window_store_run(&g->store, inbox) && !g->definition.is_paused) aggregator_work(g, inbox);
	run_report(
		g->run, &g->problem, g->store.lacks_space ? SLICE("the disk has no space for its state") : SLICE_NULL);
	aggregator_end_requests(g);
	aggregator_charge(g, aggregate_table_usage(g->state.table).memory_bytes);
	g->run->activity->source_missed_count = g->state.missed_count;
	g->run->activity->missed_ns = g->state.missed_ns;
}

struct slice aggregator_problem(const struct flow_aggregator *g) { return g ? buf_slice(&g->problem) : SLICE_NULL; }

bool flow_window_stats_of(const struct flow_run *r, struct flow_window_stats *f)
{
	const struct flow_aggregator *g = r ? r->aggregator : NULL;
	if (!g || g->store.phase < STORE_LOGGING) return false;
	const struct window_state *s = &g->state;
	const struct aggregate_usage usage = aggregate_table_usage(s->table);
	*f = (struct flow_window_stats) { .keys = usage.entries, .bytes = usage.memory_bytes };
	f->keys_max = g->definition.aggregation.max_keys;
	const bool is_closing = g->store.applied_count < g->closing_count;
	if (!s->every_ns || (usage.entries == 0 && !is_closing)) return true;
	f->next_close_ns = (is_closing ? g->closing_end_ns : aggregator_oldest_end(g)) + s->grace_ns;
	f->progress_ns = aggregator_find_slowest(g, &f->slowest);
	return true;
}

/* ---- life ---- */

struct flow_aggregator *aggregator_new(struct flow_run *r, struct flow_definition *d)
{
	struct stations *stations = r->task->stations;
	struct flow_aggregator *g = NEW(struct flow_aggregator);
	*g = (struct flow_aggregator) { .run = r,
		.flows = r->flows,
		.io = stations->io,
		.definition = *d,
		.outputs_hash = flow_outputs_hash(d->fields),
		.store = { .task = r->task, .state = &g->state, .timer = &g->timer },
		.sub = { .on_msg = aggregator_on_request, .on_end = aggregator_on_sub_end },
		.totals_due_ns = io_now_ns(stations->io) + TOTALS_NS,
		.timer.fire = aggregator_on_timer };
	window_state_init(&g->state, d->aggregation.aggregate, d->aggregation.grace_ns, stations->auth->seed);
	*d = (struct flow_definition) { 0 };
	map_init(&g->feeds, stations->auth->seed, window_feed_key);
	list_init(&g->requests);
	aggregator_list_feeds(g);
	local_open_as_server(&g->server, stations->locals, r->task->client.account);
	window_store_open(&g->store);
	return g;
}

static void aggregator_free(struct flow_aggregator *g)
{
	list_remove(&g->link);
	io_timer_stop(g->io, &g->timer);
	window_state_deinit(&g->state);
	flow_definition_deinit(&g->definition);
	buf_deinit(&g->problem);
	buf_deinit(&g->rewrite.key);
	mem_free(g);
}

static void aggregator_drain(struct io_timer *timer)
{
	struct flow_aggregator *g = CONTAINER_OF(timer, struct flow_aggregator, timer);
	struct aggregate_row row;
	for (unsigned i = 0; i < 2 * WINDOW_TURN_WORK; i++) {
		if (!aggregate_table_first(g->state.table, &row)) {
			aggregator_free(g);
			return;
		}
		aggregate_table_remove(g->state.table, row.time_ns, row.key);
	}
	aggregator_resume(g, 0);
}

void aggregator_stop(struct flow_aggregator *g)
{
	if (!g) return;
	LIST_EACH (at, &g->requests)
		aggregator_reply(g, buf_slice(&CONTAINER_OF(at, struct window_feed, link)->reply), SLICE_NULL);
	local_close(&g->server);
	window_store_close(&g->store);
	window_feeds_deinit(&g->feeds);
	aggregator_charge(g, 0);
	g->run = NULL;
	g->timer.fire = aggregator_drain;
	list_push_back(&g->flows->stopped_aggregators, &g->link);
	aggregator_resume(g, 0);
}

void aggregators_free_stopped(struct flows *flows)
{
	LIST_EACH_SAFE (at, &flows->stopped_aggregators)
		aggregator_free(CONTAINER_OF(at, struct flow_aggregator, link));
	ASSERT(flows->state_bytes == 0);
}
