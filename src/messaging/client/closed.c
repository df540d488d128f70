/* SPDX-License-Identifier: Apache-2.0 */
/* The facts of connections, for monitoring. Ended ones are kept newest first, at most max_closed. */
#include "client_internal.h"

void client_facts_of(const struct client *c, struct client_facts *f)
{
	*f = (struct client_facts) { .id = c->id,
		.peer = c->peer,
		.start_wall_ns = c->start_wall_ns,
		.stop_wall_ns = c->state == CLIENT_CLOSED ? io_wall_ns(c->clients->io) : 0,
		.last_in_ns = c->last_in_ns,
		.reason = c->reason,
		.in_msgs = c->in_msgs,
		.in_bytes = c->in_bytes,
		.out_msgs = c->out_msgs,
		.out_bytes = c->out_bytes,
		.stalls = c->stalls,
		.rtt_ns = c->rtt_ns,
		.pending_bytes = conn_pending_bytes(&c->conn),
		.sub_count = c->subs.count,
		.name = c->connect.name,
		.lang = c->connect.lang,
		.version = c->connect.version,
		.user = auth_session_name(&c->session),
		.account = c->session.account,
		.is_websocket = c->conn.websocket != NULL,
		.roles = &c->roles,
		.has_hung_up = c->conn.has_hung_up,
		.slowed_by = quota_gate_slowed_by(c->gate) };
	conn_tls_names(&c->conn, &f->tls_version, &f->tls_cipher);
}

bool clients_facts(const struct clients *s, uint64_t id, struct client_facts *f)
{
	const struct client *c = clients_find(s, id);
	const struct client_entry *entry = c ? NULL : map_get(&s->entries_by_id, map_key_u64(&id));
	const struct client_closed *ended = c || entry ? NULL : map_get(&s->closed_by_id, map_key_u64(&id));
	if (entry) client_entry_facts(entry, f);
	if (c) client_facts_of(c, f);
	if (ended) *f = ended->facts;
	return c || entry || ended;
}

void clients_report_event(struct clients *s, const struct client_facts *f, enum client_event e)
{
	LIST_EACH (at, &s->watches) {
		struct client_watch *w = CONTAINER_OF(at, struct client_watch, link);
		w->on_event(w, f, e);
	}
}

struct slice closed_client_key(const void *item)
{
	return map_key_u64(&((const struct client_closed *)item)->facts.id);
}

static void closed_clients_add(struct clients *s, struct client_facts f, struct client_roles *roles)
{
	if (s->options.max_closed <= 0) return;
	struct client_closed *ended =
		mem_zalloc(sizeof *ended + f.name.n + f.lang.n + f.version.n + f.user.n + f.mqtt_client.n);
	struct slice *texts[] = { &f.name, &f.lang, &f.version, &f.user, &f.mqtt_client };
	char *at = ended->text;
	for (size_t i = 0; i < COUNT_OF(texts); at += texts[i++]->n) {
		if (texts[i]->n) memcpy(at, texts[i]->p, texts[i]->n);
		*texts[i] = slice_of(at, texts[i]->n);
	}
	client_roles_init(&ended->roles, 0);
	if (roles) client_roles_retire(&ended->roles, roles);
	ended->facts = f;
	ended->facts.roles = &ended->roles;
	ended->facts.slowed_by = NULL;
	ended->facts.has_hung_up = false;
	list_push_front(&s->closed, &ended->link);
	map_put(&s->closed_by_id, ended);
	s->closed_count++;
	closed_clients_trim(s, (uint64_t)s->options.max_closed);
}

void clients_note_end(
	struct clients *s, struct client_facts f, bool had_login, struct slice claimed_user, struct client_roles *roles)
{
	struct client_facts refused = f;
	if (!f.account) refused.user = claimed_user;
	if (had_login)
		clients_report_event(s, &f, CLIENT_EVENT_DISCONNECTED);
	else if (f.reason == CLOSE_AUTH_FAILURE || f.reason == CLOSE_AUTH_TIMEOUT)
		clients_report_event(s, &refused, CLIENT_EVENT_LOGIN_FAILED);
	s->stats.in_msgs += f.in_msgs;
	s->stats.in_bytes += f.in_bytes;
	s->stats.out_msgs += f.out_msgs;
	s->stats.out_bytes += f.out_bytes;
	closed_clients_add(s, f, roles);
}

static void closed_client_free(struct clients *s, struct client_closed *ended)
{
	list_remove(&ended->link);
	(void)map_del(&s->closed_by_id, closed_client_key(ended));
	client_roles_clear(&ended->roles);
	mem_free(ended);
	s->closed_count--;
}

void closed_clients_trim(struct clients *s, uint64_t keep)
{
	while (s->closed_count > keep) closed_client_free(s, CONTAINER_OF(s->closed.prev, struct client_closed, link));
}

void clients_forget_closed_of(struct clients *s, const struct account *account)
{
	LIST_EACH_SAFE (at, &s->closed) {
		struct client_closed *ended = CONTAINER_OF(at, struct client_closed, link);
		if (ended->facts.account == account) closed_client_free(s, ended);
	}
}
