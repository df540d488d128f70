/* SPDX-License-Identifier: Apache-2.0 */
/* The port, the accounts that use MQTT, and the timer and the task that drive their edges and leaders. */
#include "server.h"

#include "thebes/json_writer.h"
#include "thebes/station_requests.h"

#define TROUBLE_LOG_NS SECONDS(10)
#define DRAIN_NS SECONDS(5)
/* Devices reconnect at once when their store is removed. A restore needs this time to take its name. */
#define CREATION_PAUSE_NS SECONDS(5)
_Static_assert(CREATION_PAUSE_NS < MQTT_GRACE_NS, "clients only wait");

/* ---- accounts ---- */

static struct slice mqtt_account_key(const void *item) { return ((const struct mqtt_account *)item)->account->name; }

struct mqtt_account *mqtt_account_get(struct mqtt_server *m, struct account *account)
{
	struct mqtt_account *a = map_get(&m->accounts, account->name);
	if (a) return a;
	a = NEW(struct mqtt_account);
	*a = (struct mqtt_account) { .server = m, .account = account };
	map_put(&m->accounts, a);
	list_push_back(&m->account_list, &a->link);
	if (!io_timer_is_armed(&m->tick)) io_timer_start(m->io, &m->tick, 0);
	return a;
}

struct station *mqtt_account_store(const struct mqtt_account *a)
{
	return stations_find(a->server->stations, a->account->name, SLICE(MQTT_STORE_NAME));
}

bool mqtt_may_cross(
	const struct mqtt_server *m, const struct account *account, enum cluster_way way, struct slice subject)
{
	const struct relay *relay = m->stations->relay;
	return !relay || cluster_permits_request(relay->peers->cluster, way, account, subject, SLICE_NULL);
}

void mqtt_account_warn(struct mqtt_account *a, const char *format, ...)
{
	const uint64_t now_ns = io_now_ns(a->server->io);
	struct buf text = { 0 };
	va_list ap;
	if (a->trouble_logged_ns && now_ns - a->trouble_logged_ns < TROUBLE_LOG_NS) return;
	a->trouble_logged_ns = now_ns;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	diag_line(a->server->diag, DIAG_WARN, "MQTT in account %.*s: %s", SLICE_FMT(a->account->name), buf_str(&text));
	buf_deinit(&text);
}

unsigned mqtt_account_replicas(const struct mqtt_account *a)
{
	const struct mqtt_server *m = a->server;
	if (m->conf->mqtt.replicas > 0 && m->stations->relay) return (unsigned)m->conf->mqtt.replicas;
	return stations_default_replicas(m->stations, a->account, m->conf);
}

void mqtt_account_request_store(struct mqtt_account *a, struct local_client *client, struct local_call *call,
	const char *verb, unsigned replicas_min)
{
	const struct station *store = mqtt_account_store(a);
	const char *description = store ? station_listed_config(store)->description : NULL; /* may name a backup */
	struct buf subject = { 0 }, body = { 0 };
	buf_printf(&subject, "$JS.API.STREAM.%s." MQTT_STORE_NAME, verb);
	json_begin(&body);
	json_put_str(&body, "name", MQTT_STORE_NAME);
	json_put_str(&body, "description", description ? description : MQTT_STORE_DESCRIPTION);
	json_begin_array(&body, "subjects");
	json_put_str(&body, NULL, MQTT_STORE_SUBJECT);
	json_end_array(&body);
	json_put_u64(&body, "num_replicas", u64_max(replicas_min, mqtt_account_replicas(a)));
	json_end_object(&body);
	call->timeout_ns = SECONDS(3);
	const enum err e = local_request(
		client, call, &(struct local_msg) { .subject = buf_slice(&subject), .payload = buf_slice(&body) });
	ASSERT(e == OK);
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- work ---- */

static void server_on_task(struct io_task *t)
{
	struct mqtt_server *m = CONTAINER_OF(t, struct mqtt_server, task);
	while (!list_is_empty(&m->due_leaders) || !list_is_empty(&m->due_links)) {
		if (list_is_empty(&m->due_leaders))
			mqtt_link_flush(CONTAINER_OF(m->due_links.next, struct mqtt_link, link_by_due));
		else
			mqtt_leader_run_first(m);
	}
}

static void server_on_tick(struct io_timer *t)
{
	struct mqtt_server *m = CONTAINER_OF(t, struct mqtt_server, tick);
	io_timer_start(m->io, t, MQTT_TICK_NS);
	LIST_EACH (at, &m->account_list) {
		struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (mqtt_account_store(a)) a->creation_pause_ns = io_now_ns(m->io) + CREATION_PAUSE_NS;
		mqtt_leader_follow(a);
		if (a->leader) mqtt_leader_tick(a->leader);
		if (a->edge) mqtt_edge_tick(a->edge);
	}
}

struct mqtt_counts mqtt_count(const struct mqtt_server *m)
{
	struct mqtt_counts sum = { 0 };
	if (!m) return sum;
	sum.connections = m->connection_count;
	LIST_EACH (at, &m->account_list) {
		const struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->leader) mqtt_leader_count(a->leader, &sum);
	}
	return sum;
}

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

static void server_on_store(void *arg, struct account *account) { (void)mqtt_account_get(arg, account); }

static bool server_note_store(void *arg, struct station *s)
{
	if (stream_name_is_of_mqtt(station_stream_name(s))) server_on_store(arg, station_account(s));
	return true;
}

struct mqtt_server *mqtt_new(const struct mqtt_parts *parts)
{
	struct mqtt_server *m = NEW(struct mqtt_server);
	*m = (struct mqtt_server) { .conf = parts->conf,
		.clients = parts->clients,
		.stations = parts->stations,
		.catalogue = parts->catalogue,
		.io = parts->stations->io,
		.diag = parts->stations->diag,
		.seed = parts->stations->auth->seed,
		.started_ns = io_now_ns(parts->stations->io),
		.task.run = server_on_task,
		.tick.fire = server_on_tick };
	map_init(&m->accounts, m->seed, mqtt_account_key);
	list_init(&m->account_list);
	list_init(&m->connections);
	list_init(&m->due_links);
	list_init(&m->due_leaders);
	m->stations->on_mqtt_store = server_on_store;
	m->stations->on_mqtt_store_arg = m;
	stations_each(m->stations, SLICE_NULL, server_note_store, m);
	mqtt_links_serve(m, true);
	return m;
}

static void server_stop(struct mqtt_server *m)
{
	m->is_closed = true;
	m->stations->on_mqtt_store = NULL;
	mqtt_links_serve(m, false);
	for (struct list *at; (at = list_pop_front(&m->account_list)) != NULL;) {
		struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		mqtt_edge_free(a->edge);
		mqtt_leader_free(a->leader);
		(void)map_del(&m->accounts, a->account->name);
		mem_free(a);
	}
	io_timer_stop(m->io, &m->tick);
	list_remove_if_linked(&m->task.link);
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
	LIST_EACH (at, &m->account_list) {
		const struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->edge && !mqtt_edge_is_idle(a->edge)) return false;
		if (a->leader && mqtt_leader_has_pending_wills(a->leader)) return false;
	}
	return true;
}

void mqtt_close(struct mqtt_server *m)
{
	if (!m || m->is_closed) return;
	mqtt_drain(m);
	server_on_task(&m->task); /* the last deliveries leave the node */
	server_stop(m);
}

void mqtt_free(struct mqtt_server *m)
{
	if (!m) return;
	if (!m->is_closed) server_stop(m);
	tls_context_unref(m->tls);
	map_deinit(&m->accounts);
	buf_deinit(&m->subject);
	buf_deinit(&m->properties);
	buf_deinit(&m->packet);
	buf_deinit(&m->frame);
	mem_free(m);
}
