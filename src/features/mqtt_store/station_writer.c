/* SPDX-License-Identifier: Apache-2.0 */
/* A message with QoS 1 or 2 must reach its station exactly once, although the station and the store are two streams.
 * So the store is a transactional outbox: the message is first committed there as an outbox entry, and then written
 * with its id as the position of an origin (thebes/origins.h). When the station has that position, the subscribers
 * get the message, and the publisher its answer.
 *
 *   entry, committed ──write──┬─ stored ──> subscribers, answer
 *                             └─ refused ──> its end, committed ──> a dead letter, if the station keeps them ──> answer
 *
 * Later messages of its topic pass the outbox too, also with QoS 0, so that all take effect in the order of their
 * arrival. A will, the removal of a retained message and a message with QoS 0 reach the subscribers even if the
 * station refuses. */
#include "leader.h"

#include <jansson.h>

#include "thebes/js_json.h"
#include "thebes/json.h"
#include "thebes/origins.h"

#define ANSWER_WAIT_NS SECONDS(2)
#define RETRY_NS MILLIS(100)
enum { WRITE_BYTES = 256 * 1024, QOS0_BYTES_MAX = 16 * 1024 * 1024, OUTBOX_ENTRY_COST_BYTES = 256 };

/* A topic that has outbox entries. */
struct pending_topic {
	uint64_t hash;
	struct mqtt_writer *writer; /* borrowed */
	uint64_t outbox_count;
	uint64_t held_ns; /* the time of the last pass that has left one of them waiting (writer_skip_station) */
};

struct mqtt_writer {
	struct list link;
	struct mqtt_leader *leader; /* borrowed */
	struct buf station;
	struct list outbox;  /* of mqtt_message.link, by id */
	uint64_t position;   /* as the station has last reported it */
	uint64_t last_id;    /* of the last write */
	uint64_t offered_id; /* no later outbox entry can be in the station */
	uint64_t dropped_id; /* the station has accepted the outbox entries up to it without storing them */
	size_t output_count, output_count_max; /* of the last write, and of the next one */
	uint64_t acknowledged_count;           /* outbox entries with QoS 1 or 2 */
	uint64_t qos0_bytes;                   /* of the others */
	bool has_found_station;
	uint64_t pause_until_ns, silent_since_ns;
	struct local_call call;
	struct {                              /* nothing behind this message is written until its end is committed */
		struct mqtt_message *message; /* shared (ref); NULL: none */
		uint64_t batch;
		struct mqtt_requester requester;
		struct js_error error;
	} refused;
};

static struct mqtt_message *writer_first(const struct mqtt_writer *w)
{
	return list_is_empty(&w->outbox) ? NULL : CONTAINER_OF(w->outbox.next, struct mqtt_message, link);
}

static struct station *writer_station(const struct mqtt_writer *w)
{
	return stations_find(w->leader->stores->stations, w->leader->account->account->name, buf_slice(&w->station));
}

static struct mqtt_writer *writer_get(struct mqtt_leader *l, struct slice station)
{
	LIST_EACH (at, &l->writers) {
		struct mqtt_writer *w = CONTAINER_OF(at, struct mqtt_writer, link);
		if (slice_eq(buf_slice(&w->station), station)) return w;
	}
	struct mqtt_writer *w = NEW(struct mqtt_writer);
	*w = (struct mqtt_writer) {
		.leader = l, .output_count_max = ORIGIN_OUTPUTS_MAX, .call.timeout_ns = ANSWER_WAIT_NS
	};
	buf_append_slice(&w->station, station);
	list_init(&w->outbox);
	list_push_back(&l->writers, &w->link);
	return w;
}

static bool writer_is_silent(const struct mqtt_writer *w)
{
	return w->silent_since_ns && io_now_ns(w->leader->stores->io) - w->silent_since_ns >= MQTT_GRACE_NS;
}

bool mqtt_writer_is_working(struct mqtt_leader *l, struct slice station)
{
	const struct mqtt_writer *w = writer_get(l, station);
	return !writer_first(w) || !writer_is_silent(w);
}

bool mqtt_writer_has_room_for_qos0(struct mqtt_leader *l, struct slice station)
{
	return writer_get(l, station)->qos0_bytes < QOS0_BYTES_MAX;
}

/* ---- topics ---- */

static struct slice pending_topic_key(const void *item)
{
	return map_key_u64(&((const struct pending_topic *)item)->hash);
}

static struct pending_topic *pending_topic_find(const struct mqtt_leader *l, uint64_t hash)
{
	return map_get(&l->pending_topics, map_key_u64(&hash));
}

struct slice mqtt_pending_station(const struct mqtt_leader *l, struct slice subject)
{
	const struct pending_topic *t =
		l->pending_topics.count ? pending_topic_find(l, mqtt_topic_hash(l, subject)) : NULL;
	return t ? buf_slice(&t->writer->station) : SLICE_NULL;
}

static void pending_topic_add_outbox_entry(struct mqtt_writer *w, uint64_t hash)
{
	struct pending_topic *t = pending_topic_find(w->leader, hash);
	if (!t) {
		t = NEW(struct pending_topic);
		t->hash = hash;
		map_put(&w->leader->pending_topics, t);
	}
	t->writer = w;
	t->outbox_count++;
}

static void pending_topic_remove_outbox_entry(struct mqtt_leader *l, uint64_t hash)
{
	struct pending_topic *t = pending_topic_find(l, hash);
	ASSERT(t && t->outbox_count > 0);
	t->outbox_count--;
	if (t->outbox_count == 0) mem_free(map_del(&l->pending_topics, pending_topic_key(t)));
}

/* ---- outbox entries ---- */

void mqtt_outbox_entry_record(struct mqtt_leader *l, const struct mqtt_message *m)
{
	const struct mqtt_outbox_entry *i = m->outbox_entry;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_OUTBOX_ENTRY, .message = m->id,
					.name = buf_slice(&i->writer->station), .session = i->session, .id = i->id });
}

/* A compaction may have copied an older outbox entry behind a newer one. */
void mqtt_outbox_entry_add(
	struct mqtt_leader *l, struct mqtt_message *m, struct slice station, uint64_t session, uint16_t id)
{
	struct mqtt_writer *w = writer_get(l, station);
	struct list *next = &w->outbox;
	ASSERT(m->seq && !m->outbox_entry);
	m->outbox_entry = NEW(struct mqtt_outbox_entry);
	*m->outbox_entry = (struct mqtt_outbox_entry) {
		.writer = w, .session = session, .id = id, .qos0_bytes = m->qos ? 0 : OUTBOX_ENTRY_COST_BYTES + m->bytes
	};
	m->refs++;
	pending_topic_add_outbox_entry(w, m->topic);
	w->acknowledged_count += m->qos > 0;
	w->qos0_bytes += m->outbox_entry->qos0_bytes;
	l->will_outbox_count += session == 0;
	if (l->phase == LEADER_LOADING) w->offered_id = u64_max(w->offered_id, m->id);

	while (next->prev != &w->outbox && CONTAINER_OF(next->prev, struct mqtt_message, link)->id > m->id)
		next = next->prev;
	list_insert_before(next, &m->link);
	mqtt_outbox_entry_record(l, m);
	m->outbox_entry->batch = l->store.last_batch;
}

void mqtt_outbox_entry_remove(struct mqtt_leader *l, struct mqtt_message *m)
{
	struct mqtt_writer *w = m->outbox_entry->writer;
	(void)mqtt_store_put(l, &(struct mqtt_item) { RECORD_MQTT_FINISHED, .message = m->id });
	pending_topic_remove_outbox_entry(l, m->topic);
	w->acknowledged_count -= m->outbox_entry->qos0_bytes == 0;
	w->qos0_bytes -= m->outbox_entry->qos0_bytes;
	l->will_outbox_count -= m->outbox_entry->session == 0;

	list_remove(&m->link);
	mem_free(m->outbox_entry);
	m->outbox_entry = NULL;
	mqtt_message_unref(l, m);
}

struct mqtt_message *mqtt_outbox_entry_find(const struct mqtt_leader *l, uint64_t session, uint16_t id)
{
	LIST_EACH (each, &l->writers)
		LIST_EACH (at, &CONTAINER_OF(each, struct mqtt_writer, link)->outbox) {
			struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_message, link);
			if (m->outbox_entry->session == session && m->outbox_entry->id == id) return m;
		}
	return NULL;
}

/* The message is pinned. */
static void outbox_entry_finish(struct mqtt_leader *l, struct mqtt_message *m, bool is_stationed)
{
	const struct mqtt_outbox_entry outbox_entry = *m->outbox_entry;
	m->refs++;
	m->is_stationed = is_stationed;
	mqtt_outbox_entry_remove(l, m);
	(void)mqtt_publish_finish(l, m, outbox_entry.session);
	mqtt_store_answer(l, outbox_entry.requester, (struct mqtt_item) { 0 });
	mqtt_message_unref(l, m);
}

/* ---- refusals ---- */

/* Returns true if only a refusal can end the pinned message. Nobody repeats a will or a message with QoS 0, and no schema
 * accepts the empty payload that removes a retained message. */
static bool outbox_entry_needs_station(struct mqtt_leader *l, const struct mqtt_message *m)
{
	struct mqtt_item record;
	const bool is_viewed = m->pinned && mqtt_message_view(l, m, &record);
	ASSERT(is_viewed);
	return m->qos && m->outbox_entry->session && !(m->is_retained && record.payload.n == 0);
}

static bool writer_makes_dead_letter(const struct mqtt_writer *w, const struct js_error *e)
{
	const struct station *s = writer_station(w);
	return s && e->id == JS_SCHEMA_VIOLATION &&
	       station_listed_config(s)->stages.schema.mode == STREAM_SCHEMA_DEAD_LETTER;
}

/* A station that keeps dead letters gets the message once more, from the router. */
static void writer_pass_by(struct mqtt_writer *w, struct mqtt_message *m, const struct js_error *e)
{
	if (m->outbox_entry->session == 0)
		mqtt_account_warn(w->leader->account,
			"a will is sent to subscribers, but is not stored in the stream %.*s: %s",
			SLICE_FMT(buf_slice(&w->station)), e->text);
	outbox_entry_finish(w->leader, m, !writer_makes_dead_letter(w, e));
}

static void writer_refuse(struct mqtt_writer *w, struct mqtt_message *m, const struct js_error *e)
{
	struct mqtt_leader *l = w->leader;
	struct mqtt_session *s = mqtt_session_find(l, m->outbox_entry->session);
	if (!outbox_entry_needs_station(l, m)) {
		writer_pass_by(w, m, e);
		return;
	}
	if (s && m->outbox_entry->id) mqtt_received_remove(l, s, m->outbox_entry->id);
	diag_count(l->stores->diag, COUNTER_mqtt_refused);
	m->refs++;
	w->refused.message = m;
	w->refused.requester = m->outbox_entry->requester;
	w->refused.error = *e;
	mqtt_outbox_entry_remove(l, m);
	w->refused.batch = l->store.last_batch;
}

static void writer_answer_refusal(struct mqtt_writer *w, bool is_dead_letter)
{
	const struct js_error *e = &w->refused.error;
	const bool is_limit = e->id == JS_STORE_FAILED || e->id == JS_STORAGE_RESOURCES ||
			      e->id == JS_MEMORY_RESOURCES || e->id == JS_ACCOUNT_RESOURCES ||
			      e->id == JS_MESSAGE_TOO_LARGE;
	mqtt_store_answer(w->leader, w->refused.requester,
		(struct mqtt_item) { .reason = e->id == JS_SCHEMA_VIOLATION ? MQTT_PAYLOAD_INVALID
					       : is_limit                   ? MQTT_QUOTA_EXCEEDED
									    : MQTT_IMPLEMENTATION_ERROR,
			.flags = is_dead_letter ? ITEM_DEAD_LETTER : 0,
			.name = slice_of_str(e->text) });
	mqtt_message_unref(w->leader, w->refused.message);
	w->refused.message = NULL;
}

static void writer_dead_letter_done(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct mqtt_writer *w = CONTAINER_OF(call, struct mqtt_writer, call);
	json_t *reply = result == OK && answer->payload.n ? js_json_load_reply(answer->payload) : NULL;
	writer_answer_refusal(w, json_get_count(reply, "seq") != 0);
	json_decref(reply);
	mqtt_leader_wake(w->leader);
}

/* The write of an origin makes no dead letter, so the message is published once more, as by a NATS client. */
static void writer_report_refusal(struct mqtt_writer *w)
{
	struct mqtt_leader *l = w->leader;
	struct station *s = writer_station(w);
	struct mqtt_item record;
	struct buf header = { 0 };
	if (!writer_makes_dead_letter(w, &w->refused.error) || !mqtt_message_view(l, w->refused.message, &record)) {
		writer_answer_refusal(w, false);
		return;
	}
	mqtt_publish_header(l, &header, &record);
	w->call.done = writer_dead_letter_done;
	station_publish(s,
		&(struct msg) { .subject = record.subject,
			.header = buf_slice(&header),
			.payload = record.payload,
			.account = l->account->account },
		local_expect(&l->client, &w->call));
	buf_deinit(&header);
}

/* ---- writes ---- */

/* Finishes the outbox entries that need no station, except those behind one of their topic that does. */
static void writer_skip_station(struct mqtt_writer *w)
{
	struct mqtt_leader *l = w->leader;
	const uint64_t now_ns = io_now_ns(l->stores->io);
	LIST_EACH_SAFE (at, &w->outbox) {
		struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_message, link);
		struct pending_topic *t = pending_topic_find(l, m->topic);
		if (t->held_ns == now_ns) continue;
		const bool is_pinned = mqtt_message_pin(l, m);
		if (!is_pinned) return;
		if (outbox_entry_needs_station(l, m))
			t->held_ns = now_ns;
		else
			writer_pass_by(w, m, &(struct js_error) { .id = JS_UNAVAILABLE, .text = "it has no leader" });
	}
}

/* An earlier silence has ended if nothing was written since. */
static void writer_pause(struct mqtt_writer *w)
{
	const uint64_t now_ns = io_now_ns(w->leader->stores->io);
	if (!w->silent_since_ns || now_ns >= w->pause_until_ns + MQTT_GRACE_NS) w->silent_since_ns = now_ns;
	w->pause_until_ns = now_ns + RETRY_NS;
	if (writer_is_silent(w)) writer_skip_station(w);
}

/* The messages of the write are the first outbox entries. A station that refuses their sum names none of them, so the next write is
 * shorter. So it is if the refused message goes on to the subscribers, which get the earlier ones first. */
static void writer_on_refusal(struct mqtt_writer *w, const struct origin_answer *a)
{
	struct list *at = w->outbox.next;
	if (a->refused_output < 0 && w->output_count > 1) {
		w->output_count_max = w->output_count / 2;
		return;
	}

	size_t index = 0;
	for (; (int)index < a->refused_output && index + 1 < w->output_count; index++) at = at->next;
	struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_message, link);
	if (!m->pinned) return;
	if (index > 0 && !outbox_entry_needs_station(w->leader, m))
		w->output_count_max = index;
	else
		writer_refuse(w, m, &a->error);
}

/* Without `needs_group`, a station with retention ack and no group drops a message of a NATS client too, and confirms it. */
static bool writer_may_drop(struct mqtt_writer *w)
{
	const struct station *s = writer_station(w);
	return s && !station_listed_config(s)->stages.needs_group;
}

static void writer_on_answer(struct mqtt_writer *w, const struct origin_answer *a)
{
	const enum js_error_id id = a->error.id;
	if (id == JS_UNAVAILABLE || id == JS_INSUFFICIENT_RESOURCES || id == JS_STREAM_NOT_FOUND) {
		writer_pause(w);
		return;
	}

	w->silent_since_ns = 0;
	if (id == JS_OK) w->output_count_max = size_min(2 * w->output_count_max, ORIGIN_OUTPUTS_MAX);
	if (id == JS_OK || id == JS_ORIGIN_POSITION)
		w->position = a->stored.position;
	else if (id == JS_STATION_NO_GROUP && writer_may_drop(w))
		w->dropped_id = w->last_id;
	else
		writer_on_refusal(w, a);
}

static void writer_write_done(struct local_call *call, enum err result, const struct local_msg *answer)
{
	struct mqtt_writer *w = CONTAINER_OF(call, struct mqtt_writer, call);
	struct origin_answer parsed;
	if (w->leader->phase != LEADER_SERVING) return;
	if (result == OK && answer->payload.n && origin_answer_parse(answer->payload, &parsed))
		writer_on_answer(w, &parsed);
	else
		writer_pause(w);
	mqtt_leader_wake(w->leader);
}

/* Returns the number of outputs, which is at least one, and sets the position of the last. */
static size_t writer_collect(
	struct mqtt_writer *w, struct origin_output *outputs, struct buf *headers, uint64_t *position)
{
	struct mqtt_leader *l = w->leader;
	const size_t bytes_max = size_min(WRITE_BYTES, l->stores->stations->groups->options.entry_bytes_max / 4);
	size_t count = 0, bytes = 0;
	LIST_EACH (at, &w->outbox) {
		struct mqtt_message *m = CONTAINER_OF(at, struct mqtt_message, link);
		struct mqtt_item record;
		bytes += m->bytes;
		if (count == w->output_count_max || (count && bytes > bytes_max) ||
			m->outbox_entry->batch > l->store.committed)
			break;
		if (!mqtt_message_pin(l, m) || !mqtt_message_view(l, m, &record)) break;
		mqtt_publish_header(l, &headers[count], &record);
		outputs[count] = (struct origin_output) {
			.subject = record.subject, .header = buf_slice(&headers[count]), .payload = record.payload
		};
		*position = m->id;
		count++;
	}
	return count;
}

static void writer_write(struct mqtt_writer *w, struct station *s, const struct station *store)
{
	struct mqtt_leader *l = w->leader;
	struct origin_output outputs[ORIGIN_OUTPUTS_MAX];
	struct buf headers[ORIGIN_OUTPUTS_MAX] = { 0 };
	struct origin_answer refusal = { .refused_output = -1 };
	struct origin_request request = { .op = ORIGIN_WRITE,
		.origin = { SLICE(MQTT_STORE_NAME),
			l->store.group ^ (uint64_t)stream_created_ns(station_stream(store)) },
		.to.generation = 1,
		.predecessor = w->position,
		.outputs = outputs };
	request.output_count = writer_collect(w, outputs, headers, &request.to.position);
	w->output_count = request.output_count;
	w->last_id = request.to.position;
	w->offered_id = u64_max(w->offered_id, w->last_id);
	w->has_found_station = true;
	w->call.done = writer_write_done;
	if (!station_origin_send(
		    s, &l->client.sink, &request, local_expect(&l->client, &w->call).subject, &refusal.error)) {
		local_call_cancel(&w->call);
		writer_on_answer(w, &refusal);
	}
	for (size_t i = 0; i < request.output_count; i++) buf_deinit(&headers[i]);
}

/* Returns false if the writer has to wait. */
static bool writer_step(struct mqtt_writer *w)
{
	struct mqtt_leader *l = w->leader;
	struct mqtt_message *m = writer_first(w);
	if (local_call_is_pending(&w->call) || w->refused.batch > l->store.committed) return false;
	if (w->refused.message) {
		writer_report_refusal(w);
		return true;
	}
	if (!m || m->outbox_entry->batch > l->store.committed || !mqtt_message_pin(l, m)) return false;
	if (m->id <= u64_max(w->position, w->dropped_id)) {
		outbox_entry_finish(l, m, true);
		return true;
	}
	if (w->acknowledged_count == 0 && m->id > w->offered_id) {
		outbox_entry_finish(
			l, m, false); /* only QoS 0 is left, which returns to its usual way through the router */
		return true;
	}

	struct station *s = writer_station(w), *store = mqtt_leader_station(l);
	if (!store || io_now_ns(l->stores->io) < w->pause_until_ns) return false;
	if (s)
		writer_write(w, s, store);
	else if (w->has_found_station || writer_is_silent(w))
		writer_refuse(w, m,
			&(struct js_error) {
				.id = JS_STREAM_NOT_FOUND, .text = "the station of this topic was removed" });
	else
		writer_pause(w); /* this node's catalogue may be behind */
	return true;
}

void mqtt_writers_run(struct mqtt_leader *l)
{
	LIST_EACH (at, &l->writers)
		while (l->phase == LEADER_SERVING && writer_step(CONTAINER_OF(at, struct mqtt_writer, link))) {}
}

void mqtt_writers_init(struct mqtt_leader *l)
{
	list_init(&l->writers);
	map_init(&l->pending_topics, l->stores->seed, pending_topic_key);
}

void mqtt_writers_free(struct mqtt_leader *l)
{
	for (struct list *at; (at = list_pop_front(&l->writers)) != NULL;) {
		struct mqtt_writer *w = CONTAINER_OF(at, struct mqtt_writer, link);
		local_call_cancel(&w->call);
		while (writer_first(w)) mqtt_outbox_entry_remove(l, writer_first(w));
		mqtt_message_unref(l, w->refused.message);
		buf_deinit(&w->station);
		mem_free(w);
	}
	ASSERT(l->pending_topics.count == 0 && l->will_outbox_count == 0);
	map_deinit(&l->pending_topics);
}
