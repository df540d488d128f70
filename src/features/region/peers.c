/* SPDX-License-Identifier: Apache-2.0 */
/* The origin's list of its copies. Each reports on itself in its calls. regions.peers has an object for each account, and
 * in that one for each side. */
#include "region_internal.h"

#include "thebes/api.h"
#include "thebes/conf.h"

#define PEER_CONNECTED_NS SECONDS(10)
#define KEPT_NS SECONDS(24 * 3600)
enum { PEER_NAME_BYTES_MAX = 128 };

struct slice region_own_name(const struct regions *all)
{
	const char *cluster = all->api->conf ? all->api->conf->cluster.name : NULL;
	return slice_of_str(all->membership && cluster ? cluster : all->server_name);
}

json_t *peers_of(const struct regions *all, struct slice account)
{
	return json_object_getn(all->peers, (const char *)account.p, account.n);
}

static void peers_drop_oldest(json_t *peers)
{
	const char *side, *oldest = NULL;
	json_t *peer;
	json_object_foreach(peers, side, peer)
	{
		if (!oldest ||
			json_get_count(peer, "seen_ns") < json_get_count(json_object_get(peers, oldest), "seen_ns"))
			oldest = side;
	}
	(void)json_object_del(peers, oldest);
}

void peers_note_call(struct regions *all, const struct region_request *q)
{
	static const char *const metrics[] = { "id", "side", "epoch", "confirmed", "lag_messages", "lag_ms",
		"local_groups" };
	const struct slice name = json_get_slice(q->body, "name");
	char side[U64_TEXT_MAX + 1] = { 0 };
	if (!json_get_count(q->body, "id")) return;
	(void)u64_text(side, json_get_count(q->body, "side"));
	if (!peers_of(all, q->account))
		(void)json_object_setn_new_nocheck(all->peers, (const char *)q->account.p, q->account.n, json_object());
	json_t *peers = peers_of(all, q->account), *peer = json_object();
	if (!json_object_get(peers, side) && json_object_size(peers) == REGION_PEERS_MAX) peers_drop_oldest(peers);
	if (name.n && name.n <= PEER_NAME_BYTES_MAX)
		(void)json_object_set(peer, "name", json_object_get(q->body, "name"));
	for (size_t i = 0; i < COUNT_OF(metrics); i++)
		if (json_is_integer(json_object_get(q->body, metrics[i])))
			json_field_set(peer, metrics[i], json_integer((json_int_t)json_get_count(q->body, metrics[i])));
	json_field_set(peer, "lag_unknown", json_boolean(json_get_flag(q->body, "lag_unknown")));
	json_field_set(peer, "writable", json_boolean(json_get_flag(q->body, "writable")));
	json_field_set(peer, "seen_ns", json_integer((json_int_t)io_now_ns(all->stations->io)));
	json_field_set(peers, side, peer);
}

bool peer_is_copy(const json_t *peer, const struct region_state *s)
{
	return json_get_count(peer, "id") == s->id && !json_get_flag(peer, "writable");
}

static uint64_t peer_silence_ns(const struct regions *all, const json_t *peer)
{
	return io_now_ns(all->stations->io) - json_get_count(peer, "seen_ns");
}

/* A region with a higher epoch copies nothing from this one. */
uint64_t peers_silence_ns(const struct regions *all, struct slice account, const struct region_state *s, uint64_t side)
{
	uint64_t ns = UINT64_MAX;
	const char *key;
	json_t *peer;
	json_object_foreach(peers_of(all, account), key, peer)
	{
		if (peer_is_copy(peer, s) && json_get_count(peer, "epoch") <= s->epoch &&
			(!side || json_get_count(peer, "side") == side))
			ns = u64_min(ns, peer_silence_ns(all, peer));
	}
	return ns;
}

bool peers_have_rival(const struct regions *all, struct slice account, const struct region_state *s)
{
	const char *key;
	json_t *peer;
	json_object_foreach(peers_of(all, account), key, peer)
	{
		if (json_get_flag(peer, "writable") && json_get_count(peer, "id") == s->id &&
			json_get_count(peer, "epoch") == s->epoch && peer_silence_ns(all, peer) < PEER_CONNECTED_NS)
			return true;
	}
	return false;
}

void peers_status_print(struct buf *b, const struct regions *all, struct slice account)
{
	struct io *io = all->stations->io;
	struct region_state s;
	const char *side;
	json_t *peer;
	region_state_load(&s, all->catalogue, account);
	json_begin_array(b, "copies");
	json_object_foreach(peers_of(all, account), side, peer)
	{
		const uint64_t silent_ns = peer_silence_ns(all, peer);
		if (s.role != REGION_PRIMARY || !peer_is_copy(peer, &s) || silent_ns > KEPT_NS) continue;
		json_begin_object(b, NULL);
		if (json_get_field(peer, "name")) json_put_text(b, "name", json_get_slice(peer, "name"));
		json_put_bool(b, "connected", silent_ns < PEER_CONNECTED_NS);
		json_put_time(b, "last_contact", io_wall_ns(io) - (int64_t)silent_ns);
		if (json_get_field(peer, "lag_ms")) {
			json_put_u64(b, "lag_messages", json_get_count(peer, "lag_messages"));
			if (json_get_flag(peer, "lag_unknown") || silent_ns >= PEER_CONNECTED_NS)
				json_put_bool(b, "lag_unknown", true);
			json_put_double(b, "lag_seconds", (double)json_get_count(peer, "lag_ms") / 1000);
			json_put_u64(b, "local_groups", json_get_count(peer, "local_groups"));
		}
		json_end_object(b);
	}
	json_end_array(b);
	region_state_deinit(&s);
}
