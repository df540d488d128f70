/* SPDX-License-Identifier: Apache-2.0 */
/* All sessions of a node: shared state, reload and shutdown. */
#include "client_internal.h"

static struct slice client_id_key(const void *item) { return map_key_u64(&((const struct client *)item)->id); }

/* Updates the fields of INFO that follow from the options. */
static void clients_info_update(struct clients *s)
{
	s->info.max_payload = s->options.max_payload_bytes;
	s->info.headers = !s->options.no_headers;
	s->info.auth_required = auth_is_required(s->auth);
	s->info.tls_required = s->tls && !s->options.allow_non_tls;
	s->info.tls_available = (s->tls && s->options.allow_non_tls) || s->options.tls_by_proxy;
	s->info.tls_verify = s->tls && s->options.tls_verify;
}

void clients_init(struct clients *s, struct net *n, struct auth *a, const struct client_options *o,
	const struct wire_info *info, struct mem_quota *mem_quota)
{
	*s = (struct clients) {
		.net = n, .auth = a, .diag = n->diag, .io = n->io, .mem_quota = mem_quota, .options = *o, .info = *info
	};
	list_init(&s->open);
	list_init(&s->entries);
	list_init(&s->closed);
	list_init(&s->watches);
	map_init(&s->by_id, io_random_u64(n->io), client_id_key);
	map_init(&s->entries_by_id, s->by_id.seed, client_entry_key);
	map_init(&s->closed_by_id, s->by_id.seed, closed_client_key);
	clients_info_update(s);
}

void clients_deinit(struct clients *s)
{
	if (!s->net) return;
	ASSERT(s->count == 0 && list_is_empty(&s->open) && list_is_empty(&s->entries));
	closed_clients_trim(s, 0);
	tls_context_unref(s->tls);
	map_deinit(&s->by_id);
	map_deinit(&s->entries_by_id);
	map_deinit(&s->closed_by_id);
	buf_deinit(&s->line);
	buf_deinit(&s->header);
	*s = (struct clients) { 0 };
}

void clients_set_tls(struct clients *s, struct tls_context *t)
{
	if (t) tls_context_ref(t);
	tls_context_unref(s->tls);
	s->tls = t;
	clients_info_update(s);
}

void clients_set_websocket(struct clients *s, const struct client_websocket_options *o) { s->websocket = *o; }

struct client *clients_find(const struct clients *s, uint64_t id) { return map_get(&s->by_id, map_key_u64(&id)); }

struct client_stats clients_stats(const struct clients *s)
{
	struct client_stats sum = s->stats;
	LIST_EACH (at, &s->open) {
		const struct client *c = CONTAINER_OF(at, struct client, link);
		sum.in_msgs += c->in_msgs;
		sum.in_bytes += c->in_bytes;
		sum.out_msgs += c->out_msgs;
		sum.out_bytes += c->out_bytes;
	}
	LIST_EACH (at, &s->entries) {
		struct client_facts f;
		client_entry_facts(CONTAINER_OF(at, struct client_entry, link), &f);
		sum.in_msgs += f.in_msgs;
		sum.in_bytes += f.in_bytes;
		sum.out_msgs += f.out_msgs;
		sum.out_bytes += f.out_bytes;
	}
	return sum;
}

bool clients_close_one(struct clients *s, enum close_reason why)
{
	struct list *link = list_first(&s->open);
	if (!link) return false;
	client_close_flushed(CONTAINER_OF(link, struct client, link), why);
	return true;
}

void clients_close_all(struct clients *s, enum close_reason why)
{
	while (clients_close_one(s, why)) {}
}

/* ---- reload ---- */

/* Checks a session again after users or permissions changed. */
static void client_renew(struct client *c)
{
	if (c->state == CLIENT_HELLO && !c->is_tls_pending &&
		c->is_login_required != auth_is_required_for(c->clients->auth, client_connection_type(c)))
		client_timer_arm_hello(c);
	if (c->state != CLIENT_OPEN) return; /* auth applies the new rules to a login in progress */
	struct auth_credentials who = client_credentials(c);
	if (!auth_session_renew(c->clients->auth, &c->session, &who)) {
		client_error(c, auth_session_error(&c->session), SLICE_NULL, SLICE_NULL);
		return;
	}
	client_subs_recheck(c);
}

/* Closes a session that has more subscriptions than a lowered limit allows. The server cannot know which of them to
 * drop. */
static void client_trim_subs(struct client *c)
{
	if (c->state != CLIENT_OPEN || (int64_t)c->subs.count <= client_subs_max(c)) return;
	client_error(c, WIRE_ERROR_SUBSCRIPTIONS, SLICE_NULL, SLICE_NULL);
	client_close_flushed(c, CLOSE_MAX_SUBSCRIPTIONS);
}

static void clients_trim(struct clients *s)
{
	while (clients_counted(s) > s->options.max_connections && clients_counted(s) > 0) {
		struct list *newest = s->open.prev;
		while (CONTAINER_OF(newest, struct client, link)->session.is_uncounted) newest = newest->prev;
		client_error(CONTAINER_OF(newest, struct client, link), WIRE_ERROR_CONNECTIONS, SLICE_NULL, SLICE_NULL);
	}
}

/* The same for accounts with a lowered limit. */
static void clients_trim_accounts(struct clients *s)
{
	for (struct list *at = s->open.prev, *next; at != &s->open; at = next) {
		struct client *c = CONTAINER_OF(at, struct client, link);
		const struct account *a = c->session.account;
		next = at->prev;
		if (c->session.is_uncounted) continue;
		if (a && a->max_connections >= 0 && a->connection_count > (uint64_t)a->max_connections)
			client_error(c, WIRE_ERROR_ACCOUNT_CONNECTIONS, SLICE_NULL, SLICE_NULL);
	}
}

enum client_ports { PORT_PLAIN = 1, PORT_WEBSOCKET = 2, PORTS_ALL = PORT_PLAIN | PORT_WEBSOCKET };

/* A client that has not sent its first PING gets the new INFO after that. */
static void clients_notify(struct clients *s, enum client_ports ports)
{
	LIST_EACH (at, &s->open) {
		struct client *c = CONTAINER_OF(at, struct client, link);
		if (!(ports & (c->conn.websocket ? PORT_WEBSOCKET : PORT_PLAIN))) continue;
		if (c->state == CLIENT_OPEN && c->connect.protocol >= 1 && c->pong_seen) client_send_info(c);
	}
}

void clients_reload(struct clients *s, const struct client_options *o, bool auth_changed)
{
	bool notify = o->max_payload_bytes != s->options.max_payload_bytes;
	s->options = *o;
	clients_info_update(s);
	LIST_EACH_SAFE (at, &s->open) {
		struct client *c = CONTAINER_OF(at, struct client, link);
		if (auth_changed) client_renew(c);
		client_trim_subs(c);
		if (c->state == CLIENT_CLOSED) continue;
		client_parser_arm(c);
	}
	if (notify) clients_notify(s, PORTS_ALL);
	clients_trim(s);
	if (auth_changed) clients_trim_accounts(s);
	closed_clients_trim(s, o->max_closed > 0 ? (uint64_t)o->max_closed : 0);
}

void clients_check_stored_users(struct clients *s)
{
	LIST_EACH_SAFE (at, &s->open) {
		struct client *c = CONTAINER_OF(at, struct client, link);
		if (c->state != CLIENT_OPEN) continue;
		if (!auth_session_is_stored(&c->session) && !auth_session_is_dynamic(&c->session)) continue;
		struct auth_credentials who = client_credentials(c);
		uintptr_t address = (uintptr_t)c->session.policy; /* a successor is made before this one is freed */
		if (!auth_session_renew(s->auth, &c->session, &who))
			client_error(c, auth_session_error(&c->session), SLICE_NULL, SLICE_NULL);
		else if ((uintptr_t)c->session.policy != address)
			client_subs_recheck(c);
		client_trim_subs(c);
		if (c->state == CLIENT_OPEN) client_parser_arm(c);
	}
	clients_trim_accounts(s);
}

void clients_announce_ldm(struct clients *s)
{
	s->info.ldm = true;
	clients_notify(s, PORTS_ALL);
}

void clients_set_websocket_urls(struct clients *s, const struct slice *urls, size_t count, bool notify)
{
	s->websocket_urls = urls;
	s->websocket_url_count = count;
	if (notify) clients_notify(s, PORT_WEBSOCKET);
}

void clients_set_urls(struct clients *s, const struct slice *urls, size_t count, bool notify)
{
	s->info.connect_urls = urls;
	s->info.connect_url_count = count;
	if (notify) clients_notify(s, PORT_PLAIN);
}
