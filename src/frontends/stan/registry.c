/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the objects of clients on every node, so that a publish is checked without asking the leader. */
#include "stan_internal.h"

#include "thebes/auth_principal.h"
#include "thebes/base/text.h"

bool stan_object_check(struct slice name, const json_t *fields, struct js_error *e)
{
	(void)name;
	return json_is_string(json_object_get(fields, "inbox")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "inbox is missing");
}

json_t *stan_object_fields(const struct object *o) { return json_loadb((const char *)o->json.p, o->json.n, 0, NULL); }

/* With the user in the key, nobody can use or displace the client of another user. */
void registration_key_print(struct buf *to, struct slice user, struct slice client_id, struct slice conn_id)
{
	buf_append_le32(to, (uint32_t)principal_name(user).n);
	buf_append_slice(to, principal_name(user));
	buf_append_byte(to, conn_id.n ? 'c' : 'i');
	buf_append_slice(to, conn_id.n ? conn_id : client_id);
}

static struct slice registration_key(const void *item) { return buf_slice(&((const struct registration *)item)->key); }

static void registration_free(struct registration *r)
{
	if (!r) return;
	buf_deinit(&r->key);
	buf_deinit(&r->client_id);
	mem_free(r);
}

static void registry_change_key(struct stan_account *a, const struct object *o, struct slice conn_id, bool adds)
{
	struct registration *r = NEW(struct registration);
	registration_key_print(&r->key, o->changed_by, o->name, conn_id);
	buf_append_slice(&r->client_id, o->name);
	if (adds) {
		registration_free(map_put(&a->registrations, r));
		return;
	}
	const struct registration *known = map_get(&a->registrations, buf_slice(&r->key));
	if (known && slice_eq(buf_slice(&known->client_id), o->name))
		registration_free(map_del(&a->registrations, buf_slice(&r->key)));
	registration_free(r);
}

static void registry_change(struct stan_account *a, const struct object *o, bool adds)
{
	json_t *fields = stan_object_fields(o);
	struct buf conn_id = { 0 };
	registry_change_key(a, o, SLICE_NULL, adds);
	if (hex_decode(&conn_id, stan_json_text(fields, "conn_id")) && conn_id.n)
		registry_change_key(a, o, buf_slice(&conn_id), adds);
	buf_deinit(&conn_id);
	json_decref(fields);
}

static void registry_note(struct stan *s, uint64_t *count, const struct object *before, const struct object *after)
{
	*count = *count + (after != NULL) - (before != NULL);
	s->has_followed |= !catalogue_is_leader(s->parts.catalogue);
}

static void registry_on_client(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct stan *s = CONTAINER_OF(w, struct stan, client_watch);
	struct stan_account *a = map_get(&s->accounts, after ? after->account : before->account);
	registry_note(s, &s->counts.clients, before, after);
	if (a && before) registry_change(a, before, false);
	if (a && after) registry_change(a, after, true);
}

static void registry_on_subscription(struct object_watch *w, const struct object *before, const struct object *after)
{
	struct stan *s = CONTAINER_OF(w, struct stan, subscription_watch);
	registry_note(s, &s->counts.subscriptions, before, after);
}

static uint64_t registry_watch(struct stan *s, struct object_watch *w)
{
	size_t count;
	object_watch(s->parts.catalogue, w);
	mem_free(objects_list(s->parts.catalogue, slice_of_str(w->kind), SLICE_NULL, &count));
	return count;
}

void registry_open(struct stan *s)
{
	s->client_watch = (struct object_watch) { .kind = STAN_CLIENT_KIND, .changed = registry_on_client };
	s->subscription_watch =
		(struct object_watch) { .kind = STAN_SUBSCRIPTION_KIND, .changed = registry_on_subscription };
	s->counts.clients = registry_watch(s, &s->client_watch);
	s->counts.subscriptions = registry_watch(s, &s->subscription_watch);
}

void registry_load(struct stan_account *a)
{
	size_t count;
	const struct object **all =
		objects_list(a->stan->parts.catalogue, SLICE(STAN_CLIENT_KIND), a->account->name, &count);
	map_init(&a->registrations, a->stan->seed, registration_key);
	for (size_t i = 0; i < count; i++) registry_change(a, all[i], true);
	mem_free(all);
}

void registry_clear(struct stan_account *a)
{
	struct registration *r;
	for (size_t i = 0; (r = map_next(&a->registrations, &i)) != NULL;) registration_free(r);
	map_deinit(&a->registrations);
}
