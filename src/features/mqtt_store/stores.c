/* SPDX-License-Identifier: Apache-2.0 */
/* Any node may come to lead the store of an account, and any node may have its connections. So each node keeps a
 * list of the accounts that use MQTT, and one timer and one task drive their leaders, edges and links. */
#include "leader.h"

#include "thebes/api.h"
#include "thebes/json_writer.h"
#include "thebes/station_requests.h"
#include "thebes/stream/replicas.h"

#define WARNING_PAUSE_NS SECONDS(10)
/* Devices reconnect at once when their store is removed. A restore needs this time to take its name. */
#define CREATION_PAUSE_NS SECONDS(5)
static_assert(CREATION_PAUSE_NS < MQTT_GRACE_NS, "clients only wait");

/* ---- accounts ---- */

static struct slice mqtt_account_key(const void *item) { return ((const struct mqtt_account *)item)->account->name; }

struct mqtt_account *mqtt_account_get(struct mqtt_stores *m, struct account *account)
{
	struct mqtt_account *a = map_get(&m->accounts, account->name);
	if (a) return a;
	a = NEW(struct mqtt_account);
	*a = (struct mqtt_account) { .stores = m, .account = account };
	map_put(&m->accounts, a);
	list_push_back(&m->account_list, &a->link);
	if (!io_timer_is_armed(&m->tick)) io_timer_start(m->io, &m->tick, 0);
	return a;
}

struct station *mqtt_account_store(const struct mqtt_account *a)
{
	return stations_find(a->stores->stations, a->account->name, SLICE(MQTT_STORE_NAME));
}

bool mqtt_may_cross(
	const struct mqtt_stores *m, const struct account *account, enum cluster_way way, struct slice subject)
{
	const struct relay *relay = m->stations->relay;
	return !relay || cluster_permits_request(relay->peers->cluster, way, account, subject, SLICE_NULL);
}

void mqtt_account_warn(struct mqtt_account *a, const char *format, ...)
{
	const uint64_t now_ns = io_now_ns(a->stores->io);
	struct buf text = { 0 };
	va_list ap;
	if (a->warned_ns && now_ns - a->warned_ns < WARNING_PAUSE_NS) return;
	a->warned_ns = now_ns;
	va_start(ap, format);
	buf_vprintf(&text, format, ap);
	va_end(ap);
	diag_line(a->stores->diag, DIAG_WARN, "MQTT in account %.*s: %s", SLICE_FMT(a->account->name), buf_str(&text));
	buf_deinit(&text);
}

unsigned mqtt_account_replicas(const struct mqtt_account *a)
{
	const struct mqtt_stores *m = a->stores;
	return m->conf->mqtt.replicas > 0 && m->stations->relay ? (unsigned)m->conf->mqtt.replicas : 0;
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
	if (!mqtt_account_replicas(a)) json_put_raw(&body, "metadata", SLICE(AUTO_REPLICAS_METADATA));
	json_end_object(&body);
	call->timeout_ns = SECONDS(3);
	const enum err e = local_request(
		client, call, &(struct local_msg) { .subject = buf_slice(&subject), .payload = buf_slice(&body) });
	ASSERT(e == OK);
	buf_deinit(&subject);
	buf_deinit(&body);
}

/* ---- work ---- */

static void stores_on_task(struct io_task *t)
{
	struct mqtt_stores *m = CONTAINER_OF(t, struct mqtt_stores, task);
	while (!list_is_empty(&m->due_leaders) || !list_is_empty(&m->due_links)) {
		if (list_is_empty(&m->due_leaders))
			mqtt_link_flush(CONTAINER_OF(m->due_links.next, struct mqtt_link, link_by_due));
		else
			mqtt_leader_run_first(m);
	}
}

static void stores_on_tick(struct io_timer *t)
{
	struct mqtt_stores *m = CONTAINER_OF(t, struct mqtt_stores, tick);
	io_timer_start(m->io, t, MQTT_TICK_NS);
	LIST_EACH (at, &m->account_list) {
		struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (mqtt_account_store(a)) a->creation_pause_ns = io_now_ns(m->io) + CREATION_PAUSE_NS;
		mqtt_leader_follow(a);
		if (a->leader) mqtt_leader_tick(a->leader);
		if (a->edge) m->edge_ops->tick(a->edge);
	}
}

struct mqtt_store_counts mqtt_stores_count(const struct mqtt_stores *m)
{
	struct mqtt_store_counts sum = { 0 };
	LIST_EACH (at, &m->account_list) {
		const struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->leader) mqtt_leader_count(a->leader, &sum);
	}
	return sum;
}

bool mqtt_stores_have_pending_wills(const struct mqtt_stores *m)
{
	LIST_EACH (at, &m->account_list) {
		const struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->leader && mqtt_leader_has_pending_wills(a->leader)) return true;
	}
	return false;
}

/* ---- life ---- */

static void stores_on_store(void *arg, struct account *account) { (void)mqtt_account_get(arg, account); }

static bool stores_note_store(void *arg, struct station *s)
{
	if (stream_name_is_of_mqtt(station_stream_name(s))) stores_on_store(arg, station_account(s));
	return true;
}

void mqtt_stores_init(struct mqtt_stores *m, const struct mqtt_stores_parts *parts)
{
	*m = (struct mqtt_stores) { .edge_ops = parts->edge_ops,
		.conf = parts->conf,
		.clients = parts->clients,
		.stations = parts->stations,
		.catalogue = parts->catalogue,
		.io = parts->stations->io,
		.diag = parts->stations->diag,
		.seed = parts->stations->auth->seed,
		.started_ns = io_now_ns(parts->stations->io),
		.task.run = stores_on_task,
		.tick.fire = stores_on_tick };
	map_init(&m->accounts, m->seed, mqtt_account_key);
	list_init(&m->account_list);
	list_init(&m->due_links);
	list_init(&m->due_leaders);

	m->stations->on_mqtt_store = stores_on_store;
	m->stations->on_mqtt_store_arg = m;
	stations_each(m->stations, SLICE_NULL, stores_note_store, m);
	mqtt_links_serve(m, true);
}

static void stores_stop(struct mqtt_stores *m)
{
	m->is_closed = true;
	m->stations->on_mqtt_store = NULL;
	mqtt_links_serve(m, false);
	for (struct list *at; (at = list_pop_front(&m->account_list)) != NULL;) {
		struct mqtt_account *a = CONTAINER_OF(at, struct mqtt_account, link);
		if (a->edge) m->edge_ops->free(a->edge);
		mqtt_leader_free(a->leader);
		(void)map_del(&m->accounts, a->account->name);
		mem_free(a);
	}
	io_timer_stop(m->io, &m->tick);
	list_remove_if_linked(&m->task.link);
}

void mqtt_stores_close(struct mqtt_stores *m)
{
	ASSERT(!m->is_closed);
	stores_on_task(&m->task); /* the last deliveries leave the node */
	stores_stop(m);
}

void mqtt_stores_deinit(struct mqtt_stores *m)
{
	if (!m->is_closed) stores_stop(m);
	map_deinit(&m->accounts);
}

static const struct api_key mqtt_stores_api_key = { "mqtt_store" };
void mqtt_stores_attach(struct mqtt_stores *m, struct api *api) { api_attach(api, &mqtt_stores_api_key, m); }
struct mqtt_stores *mqtt_stores_of_api(const struct api *api) { return api_attached(api, &mqtt_stores_api_key); }
