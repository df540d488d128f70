/* SPDX-License-Identifier: Apache-2.0 */
/* The leadership of the store's stream can move at any time, and the state in memory is valid for only one term. So
 * a leader is made for each term, and freed when the term ends or a write fails. This file also has its links to the
 * edges, its limits, and the order of its work. */
#include "leader.h"

#include "thebes/station_status.h"
#include "thebes/stream/memory.h"

#define FAILURE_PAUSE_NS SECONDS(1)
#define UPDATE_PAUSE_NS SECONDS(10)
#define HOLD_NS SECONDS(7)
static_assert(HOLD_NS < MQTT_GRACE_NS, "a hold ends no connection");
enum { DEADLINES_PER_TICK = 10000, SWEPT_PER_TICK = 256 };

struct station *mqtt_leader_station(const struct mqtt_leader *l)
{
	struct station *s = mqtt_account_store(l->account);
	const bool leads = s && station_group(s) == l->store.group && stream_is_leader(station_stream(s)) &&
			   stream_leader_term(station_stream(s)) == l->store.term &&
			   (!l->stores->stations->relay || station_is_trusted(s));
	return leads && !station_listed_config(s)->frozen_settings && !stream_config(station_stream(s))->frozen_settings
		       ? s
		       : NULL;
}

void mqtt_leader_wake(struct mqtt_leader *l)
{
	if (list_is_linked(&l->link_by_due) || l->phase != LEADER_SERVING) return;
	list_push_back(&l->stores->due_leaders, &l->link_by_due);
	io_defer(l->stores->io, &l->stores->task);
}

void mqtt_leader_break(struct mqtt_leader *l, const char *doing, enum err why)
{
	if (l->phase == LEADER_BROKEN) return;
	l->phase = LEADER_BROKEN;
	if (why == ERR_NOT_LEADER || why == ERR_UNKNOWN_OUTCOME || why == ERR_CLOSED) return;
	l->account->leader_pause_ns = io_now_ns(l->stores->io) + FAILURE_PAUSE_NS;
	mqtt_account_warn(l->account, "clients wait, because %s the stream %s has failed: %s. Run `thebes doctor`",
		doing, MQTT_STORE_NAME, err_text(why));
}

/* ---- limits ---- */

static uint64_t leader_budget_share_bytes(const struct mqtt_leader *l)
{
	return stations_budget_bytes(l->stores->stations) / 2;
}

/* The setting alone would let a small node take more than it has, and its successor would have to load all of that. */
uint64_t mqtt_leader_memory_bytes_max(const struct mqtt_leader *l)
{
	const int64_t setting = l->stores->conf->mqtt.memory_bytes_max;
	return u64_min(setting < 0 ? INT64_MAX : (uint64_t)setting, leader_budget_share_bytes(l));
}

/* NATS clients wait for no answer, so only this limits their records that wait for the disk. */
bool mqtt_leader_has_memory(const struct mqtt_leader *l)
{
	const uint64_t limit = mqtt_leader_memory_bytes_max(l);
	return l->totals.memory_bytes < limit &&
	       l->store.unproposed_bytes < limit + (uint64_t)2 * MQTT_UNPROPOSED_BYTES_MAX;
}

bool mqtt_leader_has_storage(struct mqtt_leader *l, size_t bytes)
{
	const struct station *s = mqtt_account_store(l->account);
	enum js_error_id id;
	const bool has_storage = !s || (station_can_store(s, bytes, &id) && !stream_needs_reserve(station_stream(s)));
	l->compaction.is_urgent |= !has_storage;
	return has_storage;
}

bool mqtt_leader_has_room(struct mqtt_leader *l, size_t bytes)
{
	const bool has_storage = mqtt_leader_has_storage(l, bytes);
	const struct station *s = raft_is_memory_short(l->stores->stations->groups) ? mqtt_leader_station(l) : NULL;
	struct js_error e;
	if (s && !stream_index_may_grow(station_stream(s), l->totals.memory_bytes, &e)) {
		mqtt_account_warn(l->account, "messages and new sessions are refused: %s", e.text);
		return false;
	}
	if (has_storage && mqtt_leader_has_memory(l)) return true;
	const bool is_budget = mqtt_leader_memory_bytes_max(l) == leader_budget_share_bytes(l);
	const char *memory_limit = is_budget ? "half of memory_budget" : "mqtt.max_memory";
	mqtt_account_warn(l->account, "messages are refused, because %s is reached: see `thebes mqtt ls`",
		has_storage ? memory_limit : "a limit of the disk or of JetStream's storage");
	return false;
}

/* ---- nodes ---- */

struct mqtt_node *mqtt_node_get(struct mqtt_leader *l, uint64_t id)
{
	LIST_EACH (at, &l->nodes)
		if (CONTAINER_OF(at, struct mqtt_node, link)->id == id) return CONTAINER_OF(at, struct mqtt_node, link);
	struct mqtt_node *n = NEW(struct mqtt_node);
	*n = (struct mqtt_node) { .id = id, .connection = { .account = l->account, .sends = CHUNK_TO_EDGE } };
	list_init(&n->resumed);
	list_init(&n->unresumed);
	list_init(&n->blocked);
	list_init(&n->unprobed);
	list_push_back(&l->nodes, &n->link);
	return n;
}

/* Probes end, because a client is not silent while its answer cannot arrive. */
static void leader_unlink(struct mqtt_node *n)
{
	LIST_EACH (at, &n->resumed) {
		struct mqtt_session *s = CONTAINER_OF(at, struct mqtt_session, link_by_node);
		s->is_resumed = false;
		mqtt_queue_on_unlink(s);
		mqtt_suspect_ids_cancel_probe(s);
	}
	ASSERT(n->probed_id_count == 0);
	mqtt_link_close(&n->connection);
	list_splice_back(&n->unresumed, &n->resumed);
	while (list_pop_front(&n->blocked) || list_pop_front(&n->unprobed)) {}
}

static void leader_receive(struct mqtt_leader *l, const struct mqtt_chunk *chunk)
{
	struct mqtt_node *n = mqtt_node_get(l, chunk->node);
	struct mqtt_item frame;
	struct slice left;
	if (chunk->number == 0) {
		leader_unlink(n);
		mqtt_link_open(&n->connection, n->id, chunk->link);
	}
	if (chunk->link != n->connection.id || !mqtt_link_accept(&n->connection, chunk, &left)) {
		if (chunk->link == n->connection.id) leader_unlink(n);
		mqtt_link_refuse(l->account, chunk, CHUNK_REFUSED);
		return;
	}
	n->heard_ns = io_now_ns(l->stores->io);
	while (l->phase == LEADER_SERVING && mqtt_item_take(&left, &frame)) mqtt_request_run(l, n, &frame);
	if (left.n) leader_unlink(n);
	if (list_is_empty(&n->blocked) || mqtt_link_is_congested(&n->connection)) return;
	list_splice_back(&l->ready, &n->blocked);
	mqtt_leader_wake(l);
}

void mqtt_leader_hold(struct mqtt_leader *l)
{
	ASSERT(l->phase == LEADER_SERVING);
	l->hold_until_ns = io_now_ns(l->stores->io) + HOLD_NS;
	LIST_EACH (at, &l->nodes) leader_unlink(CONTAINER_OF(at, struct mqtt_node, link));
}

void mqtt_leader_on_chunk(struct mqtt_account *a, const struct mqtt_chunk *chunk)
{
	struct mqtt_leader *l = a->leader;
	const bool must_wait = l && (l->phase == LEADER_LOADING || io_now_ns(a->stores->io) < l->hold_until_ns);
	if (!must_wait && l && l->phase == LEADER_SERVING && mqtt_leader_station(l))
		leader_receive(l, chunk);
	else
		mqtt_link_refuse(a, chunk, must_wait ? CHUNK_LOADING : CHUNK_REFUSED);
}

static void leader_watch_node(struct mqtt_leader *l, struct mqtt_node *n)
{
	const uint64_t now_ns = io_now_ns(l->stores->io);
	if (n->connection.id && !mqtt_link_tick(&n->connection)) leader_unlink(n);
	if (n->heard_ns == 0 || n->connection.id) n->heard_ns = now_ns;
	if (now_ns - n->heard_ns >= MQTT_GRACE_NS) mqtt_node_detach_unresumed(l, n);
}

/* ---- work ---- */

static void leader_serve_unprobed(struct mqtt_leader *l, struct mqtt_node *n)
{
	while (l->phase == LEADER_SERVING && mqtt_node_can_probe(n) && !list_is_empty(&n->unprobed))
		mqtt_queue_serve(l, CONTAINER_OF(list_pop_front(&n->unprobed), struct mqtt_session, link_by_wait));
}

/* Sessions get room for a probe in the order of their arrival, and wait for one read at a time. */
static void leader_serve_sessions(struct mqtt_leader *l)
{
	LIST_EACH (at, &l->nodes) leader_serve_unprobed(l, CONTAINER_OF(at, struct mqtt_node, link));
	for (struct list *at; l->phase == LEADER_SERVING;) {
		at = l->store.is_reading ? NULL : list_pop_front(&l->unread);
		if (!at) at = list_pop_front(&l->ready);
		if (!at) return;
		mqtt_queue_serve(l, CONTAINER_OF(at, struct mqtt_session, link_by_wait));
	}
}

void mqtt_leader_run_first(struct mqtt_stores *m)
{
	struct mqtt_leader *l = CONTAINER_OF(list_pop_front(&m->due_leaders), struct mqtt_leader, link_by_due);
	if (l->phase == LEADER_SERVING) mqtt_writers_run(l);
	if (l->phase == LEADER_SERVING) mqtt_compaction_step(l);
	mqtt_jobs_run(l);
	leader_serve_sessions(l);
	if (l->phase == LEADER_SERVING) mqtt_store_flush(l);
}

static void leader_sweep(struct mqtt_leader *l)
{
	const uint64_t now_ms = mqtt_now_ms(l);
	struct heap_node *first;
	mqtt_sessions_follow_limits(l);
	for (unsigned i = 0; i < DEADLINES_PER_TICK && (first = heap_min(&l->deadlines)) && first->key <= now_ms; i++)
		(void)mqtt_session_follow_clock(l, CONTAINER_OF(first, struct mqtt_session, link_by_deadline));
	for (size_t i = 0; i < size_min(SWEPT_PER_TICK, l->by_number.count) && !list_is_empty(&l->sessions); i++) {
		struct list *at = list_pop_front(&l->sessions);
		list_push_back(&l->sessions, at);
		mqtt_queue_sweep(l, CONTAINER_OF(at, struct mqtt_session, link));
	}
	mqtt_retained_sweep(l);
}

static void leader_updated(struct local_call *call, enum err result, const struct local_msg *answer)
{
	(void)call, (void)result, (void)answer; /* the configuration shows the result, and the request is repeated */
}

/* Nodes may have different settings for a while, so the number only rises. */
static void leader_add_replicas(struct mqtt_leader *l, const struct station *s)
{
	const uint64_t now_ns = io_now_ns(l->stores->io);
	const unsigned present = (unsigned)station_listed_config(s)->num_replicas;
	if (now_ns < l->update_ns || local_call_is_pending(&l->update)) return;
	l->update_ns = now_ns + UPDATE_PAUSE_NS;
	if (mqtt_account_replicas(l->account) > present)
		mqtt_account_request_store(l->account, &l->client, &l->update, "UPDATE", present);
}

void mqtt_leader_tick(struct mqtt_leader *l)
{
	const struct station *s = mqtt_leader_station(l);
	if (s && l->phase == LEADER_SETTLING && stream_is_synced(station_stream(s))) mqtt_load_start(l);
	if (!s || l->phase != LEADER_SERVING) return;
	LIST_EACH (at, &l->nodes) leader_watch_node(l, CONTAINER_OF(at, struct mqtt_node, link));
	leader_sweep(l);
	mqtt_suspect_ids_tick(l);
	mqtt_rollback_tick(l);
	mqtt_broker_topics_tick(l);
	leader_add_replicas(l, s);
	mqtt_compaction_consider(l);
	mqtt_leader_wake(l);
}

bool mqtt_leader_has_pending_wills(const struct mqtt_leader *l)
{
	return l->phase == LEADER_SERVING && (l->will_outbox_count || l->will_batch > l->store.committed);
}

void mqtt_leader_count(const struct mqtt_leader *l, struct mqtt_store_counts *sum)
{
	sum->sessions += l->by_number.count;
	sum->queued += l->totals.queued;
	sum->retained += l->totals.retained;
	sum->memory_bytes += l->totals.memory_bytes;
}

/* ---- life ---- */

/* The edge has checked the subject, so imports and gateways take the message. Its user is not known here. */
static struct sink_origin leader_origin(struct sink *sink)
{
	(void)sink;
	return (struct sink_origin) { .kind = SENDER_UNKNOWN };
}

static struct mqtt_leader *leader_new(struct mqtt_account *a, const struct station *s)
{
	static const struct sink_ops ops = { .origin = leader_origin };
	struct mqtt_leader *l = NEW(struct mqtt_leader);
	*l = (struct mqtt_leader) {
		.account = a, .stores = a->stores, .sink = { &ops }, .update.done = leader_updated
	};
	struct list *const lists[] = { &l->nodes, &l->stored, &l->ready, &l->uncommitted, &l->unread, &l->probing,
		&l->jobs, &l->compaction.sessions };
	for (size_t i = 0; i < COUNT_OF(lists); i++) list_init(lists[i]);
	mqtt_store_init(l, s);
	mqtt_sessions_init(l);
	mqtt_filters_init(l);
	mqtt_retained_init(l);
	mqtt_writers_init(l);
	local_open_as_server(&l->client, l->stores->stations->locals, a->account);
	return l;
}

void mqtt_leader_free(struct mqtt_leader *l)
{
	if (!l) return;
	l->phase = LEADER_BROKEN;
	list_remove_if_linked(&l->link_by_due);
	mqtt_jobs_abort(l);
	mqtt_compaction_stop(l);
	mqtt_writers_free(l);
	local_close(&l->client);
	mqtt_store_deinit(l);
	mqtt_loader_free(l);
	mqtt_sessions_deinit(l);
	mqtt_filters_deinit(l);
	mqtt_retained_deinit(l);
	for (struct list *at; (at = list_pop_front(&l->nodes)) != NULL;) {
		mqtt_link_close(&CONTAINER_OF(at, struct mqtt_node, link)->connection);
		mem_free(CONTAINER_OF(at, struct mqtt_node, link));
	}
	ASSERT(list_is_empty(&l->stored) && list_is_empty(&l->probing));
	ASSERT(!l->totals.memory_bytes && !l->totals.stored_bytes && !l->totals.queued && !l->totals.retained);
	array_deinit(&l->receivers);
	buf_deinit(&l->ids);
	buf_deinit(&l->scratch);
	mem_free(l);
}

void mqtt_leader_follow(struct mqtt_account *a)
{
	if (a->leader && (a->leader->phase == LEADER_BROKEN || !mqtt_leader_station(a->leader))) {
		mqtt_leader_free(a->leader);
		a->leader = NULL;
	}
	const struct station *s = a->leader ? NULL : mqtt_account_store(a);
	if (!s || !stream_is_leader(station_stream(s)) || station_listed_config(s)->frozen_settings) return;
	if (io_now_ns(a->stores->io) >= a->leader_pause_ns) a->leader = leader_new(a, s);
}
