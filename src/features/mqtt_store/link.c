/* SPDX-License-Identifier: Apache-2.0 */
/* Carries frames between an edge and a leader. Chunks travel over the relay, which no client can read or write. Each begins
 * with the number of bytes that its sender has received, which limits those in flight. */
#include "leader.h"

#include "thebes/auth_accounts.h"

#define HEARTBEAT_NS SECONDS(1)
#define SILENCE_NS SECONDS(5)
enum {
	CHUNK_HEAD_BYTES = 8,
	CHUNK_BYTES = 32 * 1024,
	REPORT_BYTES = 256 * 1024,
	IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024
};

static void chunk_dispatch(struct mqtt_account *a, const struct mqtt_chunk *chunk)
{
	if (chunk->kind == CHUNK_TO_LEADER)
		mqtt_leader_on_chunk(a, chunk);
	else if (a->edge)
		a->stores->edge_ops->on_chunk(a->edge, chunk);
}

/* Returns false if the chunk is lost. */
static bool chunk_send(struct mqtt_account *a, uint64_t node, struct mqtt_chunk chunk)
{
	struct stations *stations = a->stores->stations;
	chunk.node = stations->self;
	if (node == stations->self) {
		chunk_dispatch(a, &chunk);
		return true;
	}
	return relay_send_to(stations->relay, node,
		&(struct relay_msg) { .kind = RELAY_MQTT,
			.what = (uint8_t)chunk.kind,
			.group = chunk.link,
			.number = chunk.number,
			.account = a->account->name,
			.payload = chunk.bytes });
}

static void chunk_on_relayed(void *arg, const struct relay_msg *m)
{
	struct mqtt_stores *stores = arg;
	struct mqtt_account *a = map_get(&stores->accounts, m->account);
	if (a && m->what <= CHUNK_LOADING && m->group && m->from)
		chunk_dispatch(a, &(struct mqtt_chunk) { m->what, m->from, m->group, m->number, m->payload });
}

void mqtt_links_serve(struct mqtt_stores *m, bool on)
{
	struct relay *relay = m->stations->relay;
	if (relay) relay->handlers[RELAY_MQTT] = (struct relay_handler) { on ? chunk_on_relayed : NULL, NULL, m };
}

void mqtt_link_refuse(struct mqtt_account *a, const struct mqtt_chunk *chunk, enum mqtt_chunk_kind why)
{
	(void)chunk_send(a, chunk->node, (struct mqtt_chunk) { .kind = why, .link = chunk->link });
}

/* ---- sending ---- */

static void link_mark_due(struct mqtt_link *k)
{
	struct mqtt_stores *m = k->account->stores;
	if (k->out.n == 0) buf_append_le64(&k->out, 0);
	if (list_is_linked(&k->link_by_due)) return;
	list_push_back(&m->due_links, &k->link_by_due);
	io_defer(m->io, &m->task);
}

void mqtt_link_open(struct mqtt_link *k, uint64_t node, uint64_t id)
{
	ASSERT(k->id == 0 && id != 0);
	*k = (struct mqtt_link) { .account = k->account, .sends = k->sends, .id = id, .node = node };
	k->heard_ns = io_now_ns(k->account->stores->io);
	link_mark_due(k);
}

void mqtt_link_close(struct mqtt_link *k)
{
	list_remove_if_linked(&k->link_by_due);
	buf_deinit(&k->out);
	k->id = 0;
}

void mqtt_link_flush(struct mqtt_link *k)
{
	struct buf out = k->out;
	const uint64_t id = k->id;
	list_remove_if_linked(&k->link_by_due);
	if (out.n == 0) return;
	k->out = (struct buf) { 0 };
	k->body = 0;
	k->sent_bytes += out.n - CHUNK_HEAD_BYTES;
	k->sent_ns = io_now_ns(k->account->stores->io);
	k->reported_bytes = k->received_bytes;
	le64_put(out.p, k->received_bytes);
	const struct mqtt_chunk chunk = {
		.kind = k->sends, .link = id, .number = k->sent_count++, .bytes = buf_slice(&out)
	};
	if (!k->has_failed && !chunk_send(k->account, k->node, chunk)) k->has_failed = true;
	buf_deinit(&out);
}

/* Returns false if the link is closed. */
static bool link_make_room(struct mqtt_link *k)
{
	if (k->id == 0) return false;
	if (k->out.n > CHUNK_BYTES && k->node != k->account->stores->stations->self) {
		const uint64_t body = k->body; /* the edge keeps it beyond the chunk */
		mqtt_link_flush(k);
		k->body = body;
	}
	link_mark_due(k);
	return true;
}

void mqtt_link_put(struct mqtt_link *k, const struct mqtt_item *frame)
{
	if (link_make_room(k)) mqtt_item_put(&k->out, frame);
}

void mqtt_link_put_encoded(struct mqtt_link *k, struct slice frame)
{
	if (link_make_room(k)) buf_append_slice(&k->out, frame);
}

uint64_t mqtt_link_total_bytes(const struct mqtt_link *k)
{
	return k->sent_bytes + (k->out.n ? k->out.n - CHUNK_HEAD_BYTES : 0);
}

bool mqtt_link_is_congested(const struct mqtt_link *k)
{
	return k->has_failed || k->sent_bytes + k->out.n - k->confirmed_bytes > IN_FLIGHT_BYTES_MAX;
}

/* ---- receiving ---- */

bool mqtt_link_accept(struct mqtt_link *k, const struct mqtt_chunk *chunk, struct slice *frames)
{
	if (k->has_failed || chunk->number != k->received_count || chunk->bytes.n < CHUNK_HEAD_BYTES) return false;
	*frames = slice_from(chunk->bytes, CHUNK_HEAD_BYTES);
	k->received_count++;
	k->received_bytes += frames->n;
	k->confirmed_bytes = u64_min(le64_get(chunk->bytes.p), k->sent_bytes);
	k->heard_ns = io_now_ns(k->account->stores->io);
	if (k->received_bytes - k->reported_bytes >= REPORT_BYTES) link_mark_due(k);
	return true;
}

bool mqtt_link_tick(struct mqtt_link *k)
{
	const struct mqtt_stores *m = k->account->stores;
	const uint64_t now_ns = io_now_ns(m->io);
	if (k->node == m->stations->self) k->heard_ns = now_ns; /* a long turn is no silence */
	if (now_ns - k->sent_ns >= HEARTBEAT_NS) link_mark_due(k);
	return !k->has_failed && now_ns - k->heard_ns < (k->received_count ? SILENCE_NS : HEARTBEAT_NS);
}
