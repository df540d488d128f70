/* SPDX-License-Identifier: Apache-2.0 */
/* The requests of the connections of one account, and their link to its leader. */
#include "edge.h"

#include <jansson.h>

#include "thebes/js_json.h"
#include "thebes/json.h"

#define IDLE_NS SECONDS(30)                                    /* without connections, until the link closes */
enum { REQUESTS_MAX = 2048, REQUEST_BYTES_MAX = 1024 * 1024 }; /* of a connection, beyond which it is not read */
enum { EDGE_REQUEST_BYTES_MAX = 64 * 1024 * 1024 };

static struct io *edge_io(const struct mqtt_edge *e) { return e->account->stores->io; }

/* ---- requests ---- */

static struct mqtt_request *edge_request_add(
	struct mqtt_connection *c, struct slice frame, enum mqtt_type reply, uint16_t id)
{
	struct mqtt_request *q = mem_alloc(sizeof *q + frame.n);
	*q = (struct mqtt_request) {
		.number = c->last_request, .reply = (uint8_t)reply, .id = id, .frame_bytes = frame.n
	};
	if (frame.n) memcpy(q->frame, frame.p, frame.n);
	list_push_back(&c->requests, &q->link);
	c->request_count++;
	c->request_bytes += frame.n;
	c->edge->request_bytes += frame.n;
	if (c->phase == PHASE_OPEN && (c->request_count >= REQUESTS_MAX || c->request_bytes >= REQUEST_BYTES_MAX))
		conn_hold(&c->conn);
	return q;
}

static struct mqtt_request *edge_request_take_first(struct mqtt_connection *c)
{
	struct mqtt_request *q = CONTAINER_OF(list_pop_front(&c->requests), struct mqtt_request, link);
	c->request_count--;
	c->request_bytes -= q->frame_bytes;
	c->edge->request_bytes -= q->frame_bytes;
	return q;
}

static void edge_request_free(struct mqtt_request *q)
{
	buf_deinit(&q->late_answer);
	mem_free(q);
}

void mqtt_edge_request(struct mqtt_connection *c, struct mqtt_item *frame, enum mqtt_type reply, uint16_t id)
{
	struct buf *encoded = &c->server->frame;
	ASSERT(c->edge && c->phase >= PHASE_JOINING);
	frame->connection = c->id;
	frame->request = ++c->last_request;
	buf_clear(encoded);
	mqtt_item_put(encoded, frame);
	edge_request_add(c, buf_slice(encoded), reply, id)->is_sent = c->edge->is_up;
	if (c->edge->is_up) mqtt_link_put_encoded(&c->edge->link, buf_slice(encoded));
}

void mqtt_edge_answer_here(
	struct mqtt_connection *c, enum mqtt_type reply, uint16_t id, enum mqtt_reason reason, const char *why)
{
	const struct mqtt_item answer = { FRAME_MQTT_ANSWER, .reason = reason, .name = slice_of_str(why) };
	if (list_is_empty(&c->requests)) {
		mqtt_output_answer(c, reply, id, &answer);
		return;
	}
	c->last_request++;
	struct mqtt_request *q = edge_request_add(c, SLICE_NULL, reply, id);
	q->is_answered = true;
	mqtt_item_put(&q->late_answer, &answer);
}

uint64_t mqtt_edge_flags(const struct mqtt_connection *c)
{
	return (c->conn.has_hung_up ? ITEM_HUNG_UP : 0) | (c->terms.is_v5 ? 0 : ITEM_NO_RESPONSES);
}

bool mqtt_edge_is_idle(const struct mqtt_edge *e) { return list_is_empty(&e->members); }

bool mqtt_edge_is_busy(const struct mqtt_edge *e)
{
	return !e->is_up || e->request_bytes > EDGE_REQUEST_BYTES_MAX || mqtt_link_is_congested(&e->link);
}

/* Forgets a connection for which the leader has no session, or will soon have none. It may be freed. */
static void edge_drop(struct mqtt_connection *c, enum mqtt_reason why)
{
	while (!list_is_empty(&c->requests)) edge_request_free(edge_request_take_first(c));
	(void)map_del(&c->edge->by_id, map_key_u64(&c->id));
	list_remove(&c->link_by_edge);
	c->edge = NULL;
	mqtt_connection_end(c, why, NULL);
	mqtt_connection_free_if_done(c);
}

static void edge_drop_all(struct mqtt_edge *e, enum mqtt_reason why)
{
	while (!list_is_empty(&e->members))
		edge_drop(CONTAINER_OF(e->members.next, struct mqtt_connection, link_by_edge), why);
}

/* Closing a slowed connection would drop the publishes that wait for its quota. The leader sends a CLOSE for each frame that
 * needs the session. */
static void edge_on_close(struct mqtt_connection *c, enum mqtt_reason why)
{
	const bool may_have_input = c->phase == PHASE_OPEN && c->conn.was_throttled;
	if (!may_have_input || (why != MQTT_TAKEN_OVER && why != MQTT_UNAVAILABLE)) {
		edge_drop(c, why);
		return;
	}
	if (c->has_lost_session) return;

	while (!list_is_empty(&c->requests)) edge_request_free(edge_request_take_first(c));
	conn_resume(&c->conn);
	mqtt_connection_lose_session(c, why);
}

/* Packets are answered in the order of their arrival. */
static void edge_on_answer(struct mqtt_connection *c, const struct mqtt_item *answer)
{
	struct mqtt_request *q = NULL;
	for (struct list *at = c->requests.next; at != &c->requests && !(q && q->number == answer->request);
		at = at->next)
		q = CONTAINER_OF(at, struct mqtt_request, link);
	if (!q || q->number != answer->request || q->is_answered) return;
	q->is_answered = true;
	if (&q->link != c->requests.next) mqtt_item_put(&q->late_answer, answer);
	while (!list_is_empty(&c->requests) && CONTAINER_OF(c->requests.next, struct mqtt_request, link)->is_answered) {
		struct mqtt_item late;
		q = edge_request_take_first(c);
		struct slice kept = buf_slice(&q->late_answer);
		if (q->reply) mqtt_output_answer(c, q->reply, q->id, mqtt_item_take(&kept, &late) ? &late : answer);
		edge_request_free(q);
	}
	if (c->phase == PHASE_ENDED && list_is_empty(&c->requests))
		edge_drop(c, MQTT_SUCCESS);
	else if (c->phase == PHASE_OPEN && c->conn.paused & CONN_PAUSE_HELD && c->request_count < REQUESTS_MAX / 2 &&
		 c->request_bytes < REQUEST_BYTES_MAX / 2)
		conn_resume(&c->conn);
}

/* ---- the link ---- */

static void edge_unlink(struct mqtt_edge *e)
{
	mqtt_link_close(&e->link);
	e->is_up = false;
}

/* Marks a request that may have had its effect over an earlier link. */
static void edge_repeat(struct mqtt_edge *e, struct mqtt_request *q)
{
	struct slice encoded = slice_of(q->frame, q->frame_bytes);
	struct mqtt_item frame;
	const bool is_valid = mqtt_item_take(&encoded, &frame);
	ASSERT(is_valid);
	if (q->is_sent) frame.flags |= ITEM_DUPLICATE;
	q->is_sent = true;
	mqtt_link_put(&e->link, &frame);
}

/* The counts are totals, so a lost report or a new leader loses nothing. */
static void edge_report_traffic(struct mqtt_edge *e)
{
	const uint64_t packets = e->traffic[TRAFFIC_PACKETS_IN] + e->traffic[TRAFFIC_PACKETS_OUT];
	uint8_t counts[TRAFFIC_KINDS * 8];
	if (!e->is_up || packets == e->reported_packets) return;

	e->reported_packets = packets;
	for (size_t i = 0; i < TRAFFIC_KINDS; i++) le64_put(counts + 8 * i, e->traffic[i]);
	mqtt_link_put(&e->link, &(struct mqtt_item) { FRAME_MQTT_TRAFFIC, .payload = slice_of(counts, sizeof counts) });
}

static void edge_resume(struct mqtt_edge *e)
{
	e->reported_packets = 0;
	e->is_up = true;
	e->down_since_ns = 0;
	LIST_EACH (at, &e->members) {
		struct mqtt_connection *c = CONTAINER_OF(at, struct mqtt_connection, link_by_edge);
		c->unreported = 0; /* the leader counts anew on each link */
		const struct mqtt_request *first =
			list_is_empty(&c->requests) ? NULL : CONTAINER_OF(c->requests.next, struct mqtt_request, link);
		if (!c->has_lost_session && (!first || first->reply != MQTT_CONNACK))
			mqtt_link_put(&e->link,
				&(struct mqtt_item) { FRAME_MQTT_RESUME, .connection = c->id, .position = c->position,
					.window = c->terms.window, .flags = mqtt_edge_flags(c) });
		LIST_EACH (each, &c->requests) {
			struct mqtt_request *q = CONTAINER_OF(each, struct mqtt_request, link);
			if (!q->is_answered) edge_repeat(e, q);
		}
	}
	mqtt_link_put(&e->link, &(struct mqtt_item) { .kind = FRAME_MQTT_SYNCED });
}

static void edge_keep_body(struct mqtt_edge *e, struct slice encoded)
{
	buf_clear(&e->body_bytes);
	buf_append_slice(&e->body_bytes, encoded);
	encoded = buf_slice(&e->body_bytes);
	const bool is_valid = mqtt_item_take(&encoded, &e->body);
	ASSERT(is_valid);
	buf_clear(&e->topic);
	mqtt_topic_print(&e->topic, e->body.subject);
}

static void edge_on_frame(struct mqtt_edge *e, const struct mqtt_item *frame)
{
	struct mqtt_connection *c = map_get(&e->by_id, map_key_u64(&frame->connection));
	if (c && frame->kind == FRAME_MQTT_ANSWER) edge_on_answer(c, frame);
	if (c && frame->kind == FRAME_MQTT_DELIVER) mqtt_output_delivery(c, frame);
	if (c && frame->kind == FRAME_MQTT_PROBE) mqtt_output_probe(c, frame);
	if (c && frame->kind == FRAME_MQTT_CLOSE) edge_on_close(c, (enum mqtt_reason)(uint8_t)frame->reason);
}

void mqtt_edge_on_chunk(struct mqtt_edge *e, const struct mqtt_chunk *chunk)
{
	struct mqtt_item frame;
	struct slice left;
	if (chunk->link != e->link.id) return;
	if (chunk->kind == CHUNK_LOADING) e->down_since_ns = 0;
	if (chunk->kind != CHUNK_TO_EDGE || !mqtt_link_accept(&e->link, chunk, &left)) {
		edge_unlink(e);
		return;
	}
	if (!e->is_up) edge_resume(e);
	for (struct slice before = left; mqtt_item_take(&left, &frame); before = left) {
		if (frame.kind == FRAME_MQTT_BODY)
			edge_keep_body(e, slice_first(before, before.n - left.n));
		else
			edge_on_frame(e, &frame);
	}
	if (left.n) edge_unlink(e);
}

/* ---- finding the leader ---- */

static void edge_store_created(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct mqtt_edge *e = CONTAINER_OF(call, struct mqtt_edge, creation);
	json_t *reply = result == OK && answer->payload.n ? js_json_load_reply(answer->payload) : NULL;
	const uint64_t code = json_get_count(reply, "error.err_code");
	if (code && code != js_error_code(JS_STREAM_NAME_EXISTS) && code != js_error_code(JS_UNAVAILABLE)) {
		mqtt_account_warn(e->account, "clients are refused, because the stream %s cannot be created: %.*s",
			MQTT_STORE_NAME, SLICE_FMT(json_get_slice(reply, "error.description")));
		edge_drop_all(e, MQTT_UNAVAILABLE);
	}
	json_decref(reply);
}

static uint64_t edge_find_leader(const struct mqtt_edge *e, const struct station *store)
{
	const struct stations *stations = e->account->stores->stations;
	if (!store) return 0;
	return stations->relay ? relay_leader(stations->relay, station_group(store)) : stations->self;
}

/* Returns true if the store has another leader by now, or was removed or replaced. */
static bool edge_has_stale_link(const struct mqtt_edge *e)
{
	const struct station *store = mqtt_account_store(e->account);
	return e->link.id &&
	       (!store || station_group(store) != e->store_group || e->link.node != edge_find_leader(e, store));
}

static void edge_connect(struct mqtt_edge *e)
{
	const struct station *store = mqtt_account_store(e->account);
	const uint64_t leader = edge_find_leader(e, store);
	if (store && station_listed_config(store)->frozen_settings) {
		mqtt_account_warn(e->account, "clients are refused: it is a read-only copy of a region");
		edge_drop_all(e, MQTT_UNAVAILABLE);
	} else if (leader) {
		e->store_group = station_group(store);
		mqtt_link_open(&e->link, leader, io_random_u64(edge_io(e)) | 1);
	} else if (!store && !local_call_is_pending(&e->creation) &&
		   io_now_ns(edge_io(e)) >= e->account->creation_pause_ns) {
		mqtt_account_request_store(e->account, &e->client, &e->creation, "CREATE", 1);
	}
}

void mqtt_edge_tick(struct mqtt_edge *e)
{
	const uint64_t now_ns = io_now_ns(edge_io(e));
	if (!list_is_empty(&e->members)) e->used_ns = now_ns;
	if (e->link.id && (!mqtt_link_tick(&e->link) || now_ns - e->used_ns > IDLE_NS || edge_has_stale_link(e)))
		edge_unlink(e);
	edge_report_traffic(e);
	if (e->is_up || list_is_empty(&e->members)) {
		e->down_since_ns = 0;
		return;
	}
	if (!e->down_since_ns) e->down_since_ns = now_ns;
	if (now_ns - e->down_since_ns >= MQTT_GRACE_NS) {
		mqtt_account_warn(e->account,
			"connections are closed, because the stream %s has no leader in reach: "
			"run `thebes doctor`",
			MQTT_STORE_NAME);
		edge_drop_all(e, MQTT_UNAVAILABLE);
	} else if (!e->link.id) {
		edge_connect(e);
	}
}

/* ---- life ---- */

static struct slice edge_member_key(const void *item)
{
	return map_key_u64(&((const struct mqtt_connection *)item)->id);
}

static struct mqtt_edge *edge_new(struct mqtt_account *a)
{
	struct mqtt_edge *e = NEW(struct mqtt_edge);
	*e = (struct mqtt_edge) {
		.account = a, .link = { .account = a, .sends = CHUNK_TO_LEADER }, .creation.done = edge_store_created
	};
	list_init(&e->members);
	map_init(&e->by_id, a->stores->seed, edge_member_key);
	local_open_as_server(&e->client, a->stores->stations->locals, a->account);
	return e;
}

void mqtt_edge_join(struct mqtt_connection *c)
{
	struct mqtt_server *m = c->server;
	struct mqtt_account *a = mqtt_account_get(&m->stores, c->session.account);
	if (!a->edge) a->edge = edge_new(a);
	if (!m->last_connection) m->last_connection = io_random_u64(m->io) >> 1;
	c->id = ++m->last_connection;
	c->edge = a->edge;

	/* The next leader would refuse a CONNECT that was sent over such a link, because it may have had its effect. */
	if (edge_has_stale_link(c->edge)) edge_unlink(c->edge);
	if (!c->edge->link.id && list_is_empty(&c->edge->members)) io_timer_start(m->io, &m->stores.tick, 0);
	list_push_back(&c->edge->members, &c->link_by_edge);
	map_put(&c->edge->by_id, c);
}

void mqtt_edge_free(struct mqtt_edge *e)
{
	edge_drop_all(e, MQTT_SHUTTING_DOWN);
	ASSERT(e->request_bytes == 0 && e->by_id.count == 0);
	mqtt_link_close(&e->link);
	local_close(&e->client);
	map_deinit(&e->by_id);
	buf_deinit(&e->body_bytes);
	buf_deinit(&e->topic);
	mem_free(e);
}
