/* SPDX-License-Identifier: Apache-2.0 */
/* Connections of other protocols. They share the ids, lists and events of NATS clients. */
#include "client_internal.h"

struct slice client_entry_key(const void *item) { return map_key_u64(&((const struct client_entry *)item)->id); }

void client_entry_facts(const struct client_entry *e, struct client_facts *f)
{
	e->ops->describe(e, f);
	f->id = e->id;
	f->roles = &e->roles;
}

void client_entry_add(struct client_entry *e, struct clients *s, const struct client_entry_ops *ops)
{
	*e = (struct client_entry) { .clients = s, .ops = ops, .id = ++s->id_last };
	client_roles_init(&e->roles, s->entries_by_id.seed);
	list_push_back(&s->entries, &e->link);
	map_put(&s->entries_by_id, e);
	s->stats.total_connections++;
}

void client_entry_report_login(struct client_entry *e)
{
	struct client_facts f;
	ASSERT(!e->has_login);
	e->has_login = true;
	client_entry_facts(e, &f);
	clients_report_event(e->clients, &f, CLIENT_EVENT_CONNECTED);
}

void client_entry_remove(struct client_entry *e, enum close_reason why)
{
	struct client_facts f;
	ASSERT(why != CLOSE_NONE);
	client_entry_facts(e, &f);
	f.reason = why;
	f.stop_wall_ns = io_wall_ns(e->clients->io);
	list_remove(&e->link);
	(void)map_del(&e->clients->entries_by_id, client_entry_key(e));
	clients_note_end(e->clients, f, e->has_login, e->ops->claimed_user(e), &e->roles);
	client_roles_clear(&e->roles);
}

/* ---- connections of all protocols ---- */

size_t clients_open_ids(const struct clients *s, uint64_t *ids)
{
	struct list *client = s->open.next, *entry = s->entries.next;
	size_t count = 0;
	while (client != &s->open || entry != &s->entries) {
		const uint64_t of_client =
			client != &s->open ? CONTAINER_OF(client, struct client, link)->id : UINT64_MAX;
		const uint64_t of_entry =
			entry != &s->entries ? CONTAINER_OF(entry, struct client_entry, link)->id : UINT64_MAX;
		ids[count++] = u64_min(of_client, of_entry);
		if (of_client < of_entry)
			client = client->next;
		else
			entry = entry->next;
	}
	return count;
}

void clients_kick(struct clients *s, uint64_t id, struct slice by)
{
	struct client *c = clients_find(s, id);
	struct client_entry *e = map_get(&s->entries_by_id, map_key_u64(&id));
	ASSERT(c || e);
	if (by.n == 0) by = SLICE("a client");
	if (c)
		client_kick(c, by);
	else
		e->ops->kick(e, by);
}
