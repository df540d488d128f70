/* SPDX-License-Identifier: Apache-2.0 */
/* The MQTT port of a node, and its planned stop. */
#include "server.h"

#include "thebes/api.h"

#define DRAIN_NS SECONDS(5)

/* ---- the port ---- */

static void server_on_accept(struct listener *l, struct io_stream *stream)
{
	mqtt_connection_accept(CONTAINER_OF(l, struct mqtt_server, listener), stream);
}

enum err mqtt_listen(struct mqtt_server *m, const char *host, uint16_t port)
{
	m->listener = (struct listener) { .on_accept = server_on_accept, .what = "MQTT" };
	return listener_open(&m->listener, m->clients->net, host, port);
}

void mqtt_stop_listening(struct mqtt_server *m)
{
	if (m) listener_close(&m->listener);
}

bool mqtt_address(const struct mqtt_server *m, struct io_addr *out)
{
	if (!m || !listener_is_open(&m->listener)) return false;
	listener_addr(&m->listener, out);
	return true;
}

void mqtt_reload(struct mqtt_server *m, struct tls_context *tls)
{
	if (!m) return;
	if (tls) { /* a port with TLS never becomes a plain one */
		tls_context_unref(m->tls);
		m->tls = tls_context_ref(tls);
	}
	mqtt_check_users(m);
}

/* ---- life ---- */

struct mqtt_server *mqtt_new(const struct mqtt_parts *parts)
{
	static const struct mqtt_edge_ops edge_ops = { mqtt_edge_on_chunk, mqtt_edge_tick, mqtt_edge_free };
	struct mqtt_server *m = NEW(struct mqtt_server);
	*m = (struct mqtt_server) { .conf = parts->conf,
		.clients = parts->clients,
		.stations = parts->stations,
		.io = parts->stations->io,
		.diag = parts->stations->diag };
	list_init(&m->connections);
	mqtt_stores_init(&m->stores, &(struct mqtt_stores_parts) { parts->conf, parts->clients, parts->stations,
					     parts->catalogue, &edge_ops });
	return m;
}

static const struct api_key mqtt_api_key = { "mqtt" };
struct mqtt_server *mqtt_of_api(const struct api *api) { return api_attached(api, &mqtt_api_key); }

void mqtt_attach(struct mqtt_server *m, struct api *api)
{
	api_attach(api, &mqtt_api_key, m);
	mqtt_stores_attach(m ? &m->stores : NULL, api);
}

struct mqtt_counts mqtt_count(const struct mqtt_server *m)
{
	if (!m) return (struct mqtt_counts) { 0 };
	const struct mqtt_store_counts led = mqtt_stores_count(&m->stores);
	return (struct mqtt_counts) { m->connection_count, led.sessions, led.queued, led.retained, led.memory_bytes };
}

void mqtt_drain(struct mqtt_server *m)
{
	if (!m || m->drain_until_ns) return;
	m->drain_until_ns = io_now_ns(m->io) + DRAIN_NS;
	mqtt_stop_listening(m);
	mqtt_connections_end(m);
}

bool mqtt_is_drained(const struct mqtt_server *m)
{
	if (!m || io_now_ns(m->io) >= m->drain_until_ns) return true;
	LIST_EACH (at, &m->stores.account_list) {
		const struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->edge && !mqtt_edge_is_idle(a->edge)) return false;
	}
	return !mqtt_stores_have_pending_wills(&m->stores);
}

void mqtt_close(struct mqtt_server *m)
{
	if (!m || m->stores.is_closed) return;
	mqtt_drain(m);
	mqtt_stores_close(&m->stores);
}

void mqtt_free(struct mqtt_server *m)
{
	if (!m) return;
	mqtt_stores_deinit(&m->stores);
	tls_context_unref(m->tls);
	buf_deinit(&m->subject);
	buf_deinit(&m->properties);
	buf_deinit(&m->packet);
	buf_deinit(&m->frame);
	mem_free(m);
}
