/* SPDX-License-Identifier: Apache-2.0 */
/* One pass at the end of each tick, in slices:
 *
 *   IDLE ──the tick ends──> WALKING: streams and groups ──> RECORDING: streams ──> flows, the node, a save ──> IDLE
 *
 * A stream has metrics of its groups, which may wait for the disk, so it is recorded after the walk. */
#include "thebes/history_sampler.h"

#include "station_walk.h"
#include "thebes/flow.h"
#include "thebes/io_threads.h"
#include "thebes/log_space.h"
#include "thebes/station_requests.h"

#define SLICE_NS MILLIS(1)
#define DISK_WAIT_NS MILLIS(5)
enum { SAVE_PASSES = 5 };

struct stream_sample {
	uint64_t group;
	struct buf key;
	struct history_sample sample;
};

struct history_sampler {
	struct monitor *monitor; /* owns this */
	struct history *history; /* owned */
	enum { SAMPLER_IDLE, SAMPLER_WALKING, SAMPLER_RECORDING, SAMPLER_CLOSED } phase;
	struct io_timer timer;
	uint64_t interval_ns, tick, pass_count;
	struct pass_start {
		uint64_t ns;
		int64_t wall_ns;
	} current, previous;
	struct station_walk walk;
	ARRAY(struct stream_sample) streams;
	struct buf key;
	struct histogram commits; /* as of the previous pass */
};

/* ---- keys ---- */

/* Sets the group and the incarnation. Returns false if the object does not exist. */
static bool history_key_identify(const struct monitor *m, struct history_key *key)
{
	if (key->kind == HISTORY_NODE) return true;
	const struct catalogue_stream *row = catalogue_find(m->store.catalogue, key->account, key->stream);
	if (!row) return false;
	key->group = row->group;
	key->incarnation = (uint64_t)row->created_ns;
	/* The streams of a stored account come back when its name is added again; their history does not. */
	const struct object *account =
		object_find(m->store.catalogue, SLICE("account"), m->auth->system->name, key->account);
	if (account) key->incarnation ^= account->first_revision << 32;
	if (key->kind != HISTORY_FLOW) return true;
	const struct object *flow = object_find(m->store.catalogue, SLICE(FLOW_KIND), key->account, key->name);
	if (flow) key->incarnation ^= flow->first_revision;
	return flow != NULL;
}

bool history_key_is_current(const struct monitor *m, const struct history_key *key)
{
	struct history_key now = *key;
	return history_key_identify(m, &now) && now.group == key->group && now.incarnation == key->incarnation;
}

/* After a restart, the catalogue may not have reached a stream or flow yet. A removed flow expires instead. */
static bool history_key_is_gone(const void *monitor, const struct history_key *key)
{
	const struct monitor *m = monitor;
	if (key->kind == HISTORY_NODE || key->group >= catalogue_next_group(m->store.catalogue)) return false;
	const struct catalogue_stream *row = catalogue_find(m->store.catalogue, key->account, key->stream);
	return !row || row->group != key->group;
}

/* Returns the key in s->key; empty if the object is being removed. */
static struct slice sampler_key(
	struct history_sampler *s, enum history_kind kind, const struct station *station, struct slice name)
{
	struct history_key key = { .kind = kind, .name = name };
	if (station) key.account = station_account(station)->name;
	if (station) key.stream = station_stream_name(station);
	buf_clear(&s->key);
	if (history_key_identify(s->monitor, &key)) history_key_append(&s->key, &key);
	return buf_slice(&s->key);
}

/* ---- samples ---- */

static struct history_sample sampler_begin_sample(const struct history_sampler *s, int64_t created_ns)
{
	bool is_new = created_ns > s->previous.wall_ns && created_ns <= io_wall_ns(s->monitor->io);
	return (struct history_sample) {
		.tick = s->tick, .at_ns = io_now_ns(s->monitor->io), .zero_ns = is_new ? s->previous.ns : 0
	};
}

static void sampler_record(struct history_sampler *s, struct slice key, const struct history_sample *sample)
{
	if (key.n) history_record(s->history, key, sample);
}

static struct history_sample sampler_sample_group(const struct history_sampler *s, const struct consumer_status *g)
{
	struct history_sample sample = sampler_begin_sample(s, g->created_ns);
	int64_t now_ns = io_wall_ns(s->monitor->io), stored_ns = g->oldest.time_ns;
	sample.values[HISTORY_LAG] = g->unread;
	sample.values[HISTORY_DEAD_LETTERS] = g->dead_letters;
	if (consumer_status_lag(g) && stored_ns < now_ns)
		sample.values[HISTORY_LATENCY] =
			stored_ns > 0 ? (uint64_t)(now_ns - stored_ns) / 1000 : HISTORY_UNKNOWN;
	return sample;
}

/* Returns NULL if the stream was replaced during the walk. */
static uint64_t *sampler_stream_values(struct history_sampler *s, const struct station *station)
{
	struct stream_sample *all = s->streams.items;
	for (size_t i = s->streams.count; i-- > 0;)
		if (all[i].group == station_group(station)) return all[i].sample.values;
	return NULL;
}

static void sampler_on_group(struct station_walk *w, const struct walk_item *item)
{
	struct history_sampler *s = CONTAINER_OF(w, struct history_sampler, walk);
	const struct consumer_status *g = item->group;
	struct slice name = consumer_name(item->consumer), suffix = SLICE(GUARD_SUFFIX);
	bool is_guard = name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
	uint64_t *of_stream = sampler_stream_values(s, item->station);
	if (!g->is_durable || is_guard || !item->stream->is_leader || !of_stream) return;
	struct history_sample sample = sampler_sample_group(s, g);
	sample.values[HISTORY_OUT] = g->delivered_cseq;
	sample.values[HISTORY_UNACKNOWLEDGED] = g->unacknowledged;
	sample.values[HISTORY_REDELIVERED] = g->redelivered;
	sampler_record(s, sampler_key(s, HISTORY_GROUP, item->station, name), &sample);
	of_stream[HISTORY_OUT] += g->delivered_cseq;
	of_stream[HISTORY_LAG] = u64_max(of_stream[HISTORY_LAG], sample.values[HISTORY_LAG]);
	of_stream[HISTORY_LATENCY] = u64_max(of_stream[HISTORY_LATENCY], sample.values[HISTORY_LATENCY]);
}

/* The walk would download the oldest message of a group from the tier. */
static void sampler_visit_tiered_groups(struct station_walk *w, struct walk_item item)
{
	struct consumer_status status;
	item.group = &status;
	for (uint64_t cursor = 0; (item.consumer = consumers_next(station_consumers(item.station), &cursor)) != NULL;) {
		(void)consumer_status(item.consumer, false, &status);
		sampler_on_group(w, &item);
	}
}

/* Returns a time before which the stream had stored nothing; 0 if its sequences may come from elsewhere. */
static int64_t stream_unused_until_ns(const struct walk_item *item)
{
	const struct stream_state *state = &item->stream->state;
	const struct stream_config *config = item->stream->config;
	const int64_t created_ns = stream_created_ns(station_stream(item->station));
	if (state->last_seq == 0) return created_ns;
	if (state->first_seq == 1) return state->first_time_ns;
	const bool is_copy = config->is_mirror || config->frozen_settings || state->last_time_ns < created_ns;
	return is_copy || config->first_seq > 1 ? 0 : created_ns;
}

static bool sampler_on_station(struct station_walk *w, const struct walk_item *item)
{
	struct history_sampler *s = CONTAINER_OF(w, struct history_sampler, walk);
	const struct stream_state *state = &item->stream->state;
	if (!item->stream->is_leader || station_is_restoring(item->station)) return false;
	struct stream_sample one = { .group = station_group(item->station),
		.sample = sampler_begin_sample(s, stream_unused_until_ns(item)) };
	one.sample.values[HISTORY_IN] = state->last_seq - state->skipped_count;
	one.sample.values[HISTORY_MESSAGES] = state->msgs;
	one.sample.values[HISTORY_BYTES] = state->bytes;
	one.sample.values[HISTORY_DEAD_LETTERS] = item->stream->dead_letters->count;
	buf_append_slice(&one.key, sampler_key(s, HISTORY_STREAM, item->station, SLICE_NULL));
	array_push(&s->streams, one);
	if (item->stream->tier.released_bytes == 0) return true;
	sampler_visit_tiered_groups(w, *item);
	return false;
}

/* Removes the last sample of a stream. Returns false if none is left. */
static bool sampler_pop_stream(struct history_sampler *s, bool is_recorded)
{
	if (s->streams.count == 0) return false;
	struct stream_sample one = s->streams.items[--s->streams.count];
	if (is_recorded) sampler_record(s, buf_slice(&one.key), &one.sample);
	buf_deinit(&one.key);
	return true;
}

static void sampler_on_flow(void *sampler, const struct flow_stats *f)
{
	struct history_sampler *s = sampler;
	struct station *station = stations_find(s->monitor->store.stations, f->account, f->stream);
	struct consumer_status status;
	buf_clear(&s->key);
	buf_printf(&s->key, FLOW_PREFIX "%.*s", SLICE_FMT(f->name));
	struct consumer *group = consumers_find(station_consumers(station), buf_slice(&s->key));
	if (!group) return;
	(void)consumer_status(group, false, &status); /* the walk has read its oldest message */
	struct history_sample sample = sampler_sample_group(s, &status);
	sample.values[HISTORY_LAG] = f->lag;
	sample.values[HISTORY_IN] = f->counts[FLOW_COUNT_read];
	sample.values[HISTORY_OUT] = f->counts[FLOW_COUNT_written];
	sampler_record(s, sampler_key(s, HISTORY_FLOW, station, f->name), &sample);
}

/* Returns the 99th percentile of the commits since the previous call, in microseconds. */
static uint64_t sampler_commit_latency(struct history_sampler *s)
{
	const struct histogram *all = s->monitor->diag->histogram[HISTOGRAM_raft_commit];
	if (!all || all->count == s->commits.count) return HISTORY_UNKNOWN;
	struct histogram recent = *all;
	recent.count -= s->commits.count;
	for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) recent.bucket[i] -= s->commits.bucket[i];
	s->commits = *all;
	return histogram_quantile(&recent, 0.99) / 1000;
}

static void sampler_record_node(struct history_sampler *s)
{
	const struct monitor *m = s->monitor;
	struct history_sample sample = sampler_begin_sample(s, 0);
	struct client_stats clients = clients_stats(m->clients);
	struct log_space space = log_space(m->store.log);
	struct process_usage usage = { 0 };
	if (m->usage) m->usage(m->usage_arg, &usage);
	sample.values[HISTORY_IN] = clients.in_msgs;
	sample.values[HISTORY_OUT] = clients.out_msgs;
	sample.values[HISTORY_CPU] = io_load(m->io).cpu_ns;
	sample.values[HISTORY_LATENCY] = sampler_commit_latency(s);
	sample.values[HISTORY_CLIENTS] = clients_connection_count(m->clients);
	sample.values[HISTORY_MEMORY] = usage.memory_bytes;
	sample.values[HISTORY_DISK_USED] = space.total_bytes - u64_min(space.total_bytes, space.free_bytes);
	sample.values[HISTORY_DISK_FREE] = space.free_bytes;
	sampler_record(s, sampler_key(s, HISTORY_NODE, NULL, SLICE_NULL), &sample);
}

/* ---- passes ---- */

static uint64_t sampler_wall_ns(const struct history_sampler *s)
{
	int64_t ns = io_wall_ns(s->monitor->io);
	return ns > 0 ? (uint64_t)ns : 0;
}

static void sampler_await_tick(struct history_sampler *s)
{
	s->phase = SAMPLER_IDLE;
	io_timer_start(s->monitor->io, &s->timer, s->interval_ns - sampler_wall_ns(s) % s->interval_ns + MILLIS(1));
}

/* Leaves the reserve of the store alone, and most of the space that messages may still take. */
static void sampler_save(struct history_sampler *s)
{
	struct log_space space = log_space(s->monitor->store.log);
	history_save(s->history, space.total_bytes ? space.usable_bytes / 4 : UINT64_MAX);
}

static bool sampler_begin_pass(struct history_sampler *s)
{
	static const struct station_walk_ops ops = { .on_station = sampler_on_station, .on_group = sampler_on_group };
	uint64_t running_tick = sampler_wall_ns(s) / s->interval_ns;
	if (!history_status(s->history).is_loaded || running_tick < 2 || running_tick == s->tick + 1) return false;
	s->tick = running_tick - 1;
	s->previous = s->current;
	s->current = (struct pass_start) { io_now_ns(s->monitor->io), io_wall_ns(s->monitor->io) };
	/* The first pass also stands for a whole step, in which nothing was stored before the start. */
	if (s->pass_count == 0) s->previous.ns = s->current.ns > s->interval_ns ? s->current.ns - s->interval_ns : 1;
	station_walk_init(&s->walk, s->monitor, &ops);
	s->phase = SAMPLER_WALKING;
	return true;
}

static void sampler_end_pass(struct history_sampler *s)
{
	array_deinit(&s->streams);
	flows_each(flows_of_api(s->monitor->store.api), sampler_on_flow, s);
	sampler_record_node(s);
	history_end_pass(s->history, s->tick, history_key_is_gone, s->monitor);
	if (++s->pass_count % SAVE_PASSES == 0) sampler_save(s);
	sampler_await_tick(s);
}

static void sampler_on_timer(struct io_timer *t)
{
	struct history_sampler *s = CONTAINER_OF(t, struct history_sampler, timer);
	struct io *io = s->monitor->io;
	enum walk_progress progress = WALK_CONTINUES;
	ASSERT(s->phase != SAMPLER_CLOSED && s->monitor->store.api);
	if (s->phase == SAMPLER_IDLE && !sampler_begin_pass(s)) {
		sampler_await_tick(s);
		return;
	}
	uint64_t until_ns = io_now_precise_ns(io) + SLICE_NS;
	do {
		if (s->phase == SAMPLER_WALKING) {
			progress = station_walk_step(&s->walk);
			if (progress != WALK_DONE) continue;
			station_walk_deinit(&s->walk);
			s->phase = SAMPLER_RECORDING;
		} else if (!sampler_pop_stream(s, true)) {
			sampler_end_pass(s);
			return;
		}
	} while (progress != WALK_WAITS && io_now_precise_ns(io) < until_ns);
	io_timer_start(io, t, progress == WALK_WAITS ? DISK_WAIT_NS : 0);
}

/* ---- opening and closing ---- */

void history_sampler_open(struct monitor *m, struct diag *diag)
{
	const struct conf *c = m->conf;
	if (!c->history.enabled || !m->store.api || c->trust.has_own_store) return;
	const struct history_options options = { .store_dir = c->jetstream.store_dir,
		.interval_ns = c->history.interval_ns / MILLIS(1) * MILLIS(1),
		.memory_bytes_max = c->history.memory_bytes_max,
		.disk_bytes_max = c->history.disk_bytes_max };
	struct history_sampler *s = m->sampler = NEW(struct history_sampler);
	s->monitor = m;
	s->history = history_open(m->io, diag, &options);
	s->interval_ns = options.interval_ns;
	s->timer.fire = sampler_on_timer;
	s->current.wall_ns = io_wall_ns(m->io);
	sampler_await_tick(s);
}

void history_sampler_close(struct monitor *m)
{
	struct history_sampler *s = m->sampler;
	if (!s || s->phase == SAMPLER_CLOSED) return;
	s->phase = SAMPLER_CLOSED;
	io_timer_stop(m->io, &s->timer);
	if (m->store.log) sampler_save(s);
}

void history_sampler_free(struct monitor *m)
{
	struct history_sampler *s = m->sampler;
	if (!s) return;
	io_timer_stop(m->io, &s->timer);
	station_walk_deinit(&s->walk);
	while (s->streams.count) (void)sampler_pop_stream(s, false);
	history_free(s->history);
	array_deinit(&s->streams);
	buf_deinit(&s->key);
	mem_free(s);
	m->sampler = NULL;
}

struct history_status history_sampler_status(const struct monitor *m)
{
	return m->sampler ? history_status(m->sampler->history) : (struct history_status) { 0 };
}

const struct history *history_sampler_history(const struct monitor *m, uint64_t interval_ns)
{
	return m->sampler && m->sampler->interval_ns == interval_ns ? m->sampler->history : NULL;
}
