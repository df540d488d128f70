/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the stored gaps and the lag of a source outside at hand, also in a paused flow. While the source reports no lag, a
 * probe measures it: a port of its own, which is closed after each measurement so that it holds nothing in the other system.
 *
 *   read the gaps ─> rest ─the lag is due─> read the position ─> measure ─> rest */
#include "flow_internal.h"

#include "thebes/base/text.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"
#include "thebes/json_writer.h"

#define WATCH_CALL_NS SECONDS(5)
#define WATCH_OPENING_NS MILLIS(10)
#define TICK_NS SECONDS(1)
#define WATCH_BUSY_NS MILLIS(200) /* while the node has too many probes */
#define PROBE_MIN_NS SECONDS(6)   /* a source reports at least every 5 seconds */
#define PROBE_MAX_NS SECONDS(60)
#define LAG_GRACE_NS SECONDS(18) /* for slow probes */
#define LARGE_LAG_BYTES ((int64_t)(16 * MIB))
enum { LARGE_LAG_MSGS = 1000, SILENCE_PER_PROBE = 20 };

static struct io *watch_io(const struct source_watch *w) { return w->probe.io; }
static void watch_rest(struct source_watch *w, uint64_t delay_ns) { io_timer_start(watch_io(w), &w->timer, delay_ns); }

/* ---- messages of the inbox ---- */

bool inbox_get_last(struct local_client *client, struct slice inbox, struct local_call *call, struct buf *subject)
{
	struct buf request = { 0 }, body = { 0 };
	buf_printf(&request, "$JS.API.STREAM.MSG.GET.%.*s", SLICE_FMT(inbox));
	buf_printf(&body, "{\"last_by_subj\":\"%s\"}", buf_str(subject));
	const struct local_msg m = { .subject = buf_slice(&request), .payload = buf_slice(&body) };
	const bool is_sent = local_request(client, call, &m) == OK;
	buf_deinit(&request);
	buf_deinit(&body);
	return is_sent;
}

bool source_watch_get(struct source_watch *w, struct local_call *call, struct buf *subject)
{
	call->timeout_ns = WATCH_CALL_NS;
	return inbox_get_last(&w->client, w->run->task->stream, call, subject);
}

bool source_watch_parse(enum err result, const struct local_msg *answer, struct buf *payload, uint64_t *seq)
{
	json_t *root = result == OK ? js_json_load_reply(answer->payload) : NULL;
	const bool is_known = json_get_field(root, "message")
				      ? base64_decode(payload, json_slice(json_get_field(root, "message.data")))
				      : reply_is_error(root, JS_NO_MESSAGE);
	*seq = (uint64_t)json_get_number(root, "message.seq");
	json_decref(root);
	return is_known;
}

/* ---- gaps ---- */

/* The activity record outlasts the run, so that the count does not fall to 0 while a task starts again. */
static void run_add_up_gaps(struct flow_run *r)
{
	uint64_t count = 0;
	int64_t last_ns = 0;
	for (size_t i = 0; i < FLOW_SOURCES_MAX; i++) {
		const struct source_watch *w = r->watches[i];
		if (!w) continue;
		if (!w->has_gaps) return;
		count += w->gaps.missed_count;
		if (source_gaps_last_ns(&w->gaps) > last_ns) last_ns = source_gaps_last_ns(&w->gaps);
	}
	r->activity->source_missed_count = count;
	r->activity->missed_ns = last_ns;
}

void source_watch_set_gaps(struct source_watch *w, struct slice stored)
{
	source_gaps_deinit(&w->gaps);
	source_gaps_init(&w->gaps, stored);
	w->has_gaps = true;
	w->needs_gaps = false;
	run_add_up_gaps(w->run);
}

void source_watch_reload_gaps(struct source_watch *w) { w->needs_gaps = true; }

/* The intake may have set newer gaps meanwhile. */
static void watch_on_gaps(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct source_watch *w = CONTAINER_OF(call, struct source_watch, call);
	struct buf stored = { 0 };
	uint64_t seq;
	if (w->needs_gaps && source_watch_parse(result, m, &stored, &seq)) source_watch_set_gaps(w, buf_slice(&stored));
	watch_rest(w, w->needs_gaps ? TICK_NS : 0);
	buf_deinit(&stored);
}

/* ---- the lag ---- */

/* Probes become rarer in a long wait, because each is a process and a login. */
static uint64_t watch_probe_interval_ns(const struct source_watch *w)
{
	const uint64_t silence_ns = io_now_ns(watch_io(w)) - w->reported_ns;
	return u64_min(u64_max(silence_ns / SILENCE_PER_PROBE, PROBE_MIN_NS), PROBE_MAX_NS);
}

static int64_t stat_bounded(int64_t value)
{
	return value < 0 ? -1 : value < SOURCE_STAT_MAX ? value : SOURCE_STAT_MAX;
}

void flow_source_set_lag(struct flow_port *port, struct source_lag lag)
{
	struct source_watch *w = port->owner->watch;
	const uint64_t now_ns = io_now_ns(watch_io(w));
	const bool is_large = lag.msgs >= LARGE_LAG_MSGS || lag.bytes >= LARGE_LAG_BYTES;
	if (port->owner != &w->probe) {
		w->reported_ns = now_ns;
		w->next_probe_ns = now_ns + PROBE_MIN_NS;
	}
	w->lag = (struct source_lag) { stat_bounded(lag.msgs), stat_bounded(lag.bytes), stat_bounded(lag.held_bytes) };
	w->measured_ns = io_wall_ns(watch_io(w));
	w->lag_ends_ns = now_ns + 2 * watch_probe_interval_ns(w) + LAG_GRACE_NS; /* one probe may fail */
	if (!is_large || !w->behind_since_ns) w->behind_since_ns = is_large ? w->measured_ns : 0;
}

struct source_lag source_watch_lag(const struct source_watch *w)
{
	return io_now_ns(watch_io(w)) < w->lag_ends_ns ? w->lag : (struct source_lag) { -1, -1, -1 };
}

static void watch_close_probe(struct source_watch *w)
{
	port_close(&w->probe);
	w->run->flows->probe_count -= w->is_probing;
	w->is_probing = false;
}

static void watch_end_probe(struct flow_port_owner *o)
{
	struct source_watch *w = o->watch;
	watch_close_probe(w);
	w->next_probe_ns = io_now_ns(watch_io(w)) + watch_probe_interval_ns(w);
	watch_rest(w, TICK_NS);
}

static void watch_on_position(struct local_call *call, enum err result, const struct local_msg *m)
{
	struct source_watch *w = CONTAINER_OF(call, struct source_watch, call);
	struct buf position = { 0 };
	struct js_error ignored; /* the intake reports it */
	uint64_t seq;
	if (source_watch_parse(result, m, &position, &seq) && port_check(&w->probe, &ignored)) {
		port_open(&w->probe);
		w->probe.outcome = PORT_BUSY;
		w->run->flows->source->measure(&w->probe.port, buf_slice(&position));
	} else {
		watch_end_probe(&w->probe);
	}
	buf_deinit(&position);
}

static void watch_start_probe(struct source_watch *w)
{
	const struct flow_port *port = &w->probe.port;
	if (w->run->flows->probe_count == SOURCE_PROBES_MAX) {
		watch_rest(w, WATCH_BUSY_NS);
		return;
	}
	w->run->flows->probe_count++;
	w->is_probing = true;
	struct flow_source_facts facts = source_facts_of(w->run->flows, port->account, port->flow, w->place);
	w->call = (struct local_call) { .done = watch_on_position };
	if (!facts.can_measure || !source_watch_get(w, &w->call, &w->position_subject)) watch_end_probe(&w->probe);
	source_facts_deinit(&facts);
}

/* A backup does not have the origin, so a restored flow connects to nothing while it is paused. */
static bool watch_may_connect(const struct source_watch *w, const struct station *inbox)
{
	return !w->run->definition.is_paused ||
	       stream_origin(station_stream(inbox), (struct origin) { buf_slice(&w->origin), 0 }).generation > 0;
}

static void watch_on_timer(struct io_timer *timer)
{
	struct source_watch *w = CONTAINER_OF(timer, struct source_watch, timer);
	const struct station *inbox = task_station(w->run->task);
	if (!inbox) return;                 /* the task ends soon */
	if (!pump_consumer(w->run->pump)) { /* the entries of earlier leaders may not be applied yet */
		watch_rest(w, WATCH_OPENING_NS);
	} else if (w->needs_gaps) {
		w->call = (struct local_call) { .done = watch_on_gaps };
		if (!source_watch_get(w, &w->call, &w->gaps_subject)) watch_rest(w, TICK_NS);
	} else if (io_now_ns(watch_io(w)) >= w->next_probe_ns && watch_may_connect(w, inbox)) {
		watch_start_probe(w);
	} else {
		watch_rest(w, TICK_NS);
	}
}

/* ---- the status ---- */

static void watch_print_gaps(struct buf *b, const struct source_gaps *g, enum flow_detail detail)
{
	json_put_u64(b, "missed", g->missed_count);
	json_begin_array(b, "gaps");
	for (size_t i = 0; i < json_array_size(g->list); i++) {
		json_t *gap = json_array_get(g->list, i);
		json_begin_object(b, NULL);
		json_put_time(b, "time", json_get_number(gap, "time_ns"));
		if (json_get_number(gap, "count") > 0) json_put_i64(b, "count", json_get_number(gap, "count"));
		if (detail >= FLOW_DETAIL_ERRORS) /* it may quote a message */
			json_put_text(b, "reason", json_get_slice(gap, "reason"));
		json_end_object(b);
	}
	json_end_array(b);
}

void source_watch_print(struct buf *b, const struct source_watch *w, enum flow_detail detail)
{
	const struct source_lag lag = source_watch_lag(w);
	json_begin_object(b, NULL);
	json_put_text(b, "source", w->place->text);
	if (lag.msgs >= 0) json_put_i64(b, "source_lag", lag.msgs);
	if (lag.bytes >= 0) json_put_i64(b, "source_lag_bytes", lag.bytes);
	if (lag.held_bytes >= 0) json_put_i64(b, "held_bytes", lag.held_bytes);
	if (w->measured_ns) json_put_time(b, "measured", w->measured_ns);
	if (w->has_gaps) watch_print_gaps(b, &w->gaps, detail);
	json_end_object(b);
}

/* ---- life ---- */

static void watch_on_log(struct flow_port_owner *o, struct slice line)
{
	flow_activity_log(o->watch->run->activity, line);
}

uint64_t source_names_print(
	struct buf *origin, struct buf *position_subject, struct slice inbox, const struct flow_place *source)
{
	const struct slice identity = flow_place_identity(source); /* so that other options keep the position */
	const unsigned long long id = hash_bytes(identity.p, identity.n, 0);
	buf_printf(origin, "source %016llx", id);
	buf_printf(position_subject, "%.*s.position.%016llx", SLICE_FMT(inbox), id);
	return id;
}

struct source_watch *source_watch_new(struct flow_run *r, const struct flow_place *source)
{
	struct task *t = r->task;
	struct source_watch *w = NEW(struct source_watch);
	const uint64_t now_ns = io_now_ns(t->stations->io);
	*w = (struct source_watch) { .run = r,
		.place = source,
		.needs_gaps = true,
		.reported_ns = now_ns,
		.next_probe_ns = now_ns + (r->definition.is_paused ? 0 : PROBE_MIN_NS),
		.probe = { .io = t->stations->io, .ended = watch_end_probe, .log = watch_on_log, .watch = w },
		.timer.fire = watch_on_timer };
	local_open_as_server(&w->client, t->stations->locals, t->client.account);
	port_init_connector(&w->probe, r->flows, source, true);
	port_bind(&w->probe, &t->client, t->name);
	const unsigned long long id = source_names_print(&w->origin, &w->position_subject, t->stream, source);
	buf_printf(&w->gaps_subject, "%.*s.gaps.%016llx", SLICE_FMT(t->stream), id);
	watch_rest(w, 0);
	return w;
}

void source_watch_free(struct source_watch *w)
{
	if (!w) return;
	watch_close_probe(w);
	local_close(&w->client);
	io_timer_stop(watch_io(w), &w->timer);
	source_gaps_deinit(&w->gaps);
	buf_deinit(&w->origin);
	buf_deinit(&w->position_subject);
	buf_deinit(&w->gaps_subject);
	mem_free(w);
}
