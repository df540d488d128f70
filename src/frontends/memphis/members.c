/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a destroyed consumer was the last member of its group.
 *
 * Every consumer of an SDK subscribes to `$memphis_dls_STATION.GROUP`, and again after each reconnect. These
 * subscriptions are the members: all nodes see them, they end with their connection, and they return after a restart.
 * Two things are missing from them, and are kept in memory for each connection and group, as an attendance:
 *
 *   - A request to destroy has the consumer's name, but not its group. If the name is unknown, after a restart or on
 *     another node, it belongs to the connection's only group on that station. If there are several, all are kept.
 *   - SDKs do not unsubscribe. The server removes the subscriptions when the connection's last member has left.
 *
 * A member has no subscription for a moment after it has joined, and while it reconnects. Only the node at which it
 * joined can tell, so group_removal.c asks all nodes. */
#include "memphis_internal.h"

#define MEMBERS_PREFIX "$memphis_dls_"

enum {
	ATTENDANCES_MAX = 16384,  /* beyond that, the least recently used is forgotten, as in a restart */
	NAMES_MAX = 256,          /* of one attendance; further members count as unnamed */
	GROUPS_INFERRED_MAX = 16, /* subscriptions that are examined for an unknown name */
	CONNECTION_ID_BYTES_MAX = 64,
};

struct attendance {
	struct list link;
	const struct tenant *tenant;
	struct buf connection;   /* the id that the SDK keeps for its lifetime */
	struct buf subject;      /* of the group's subscriptions */
	uint64_t client_id;      /* of the latest request */
	uint64_t missed_ns;      /* when that client was first found to be gone; 0: not yet */
	json_t *names;           /* owned: consumer -> true, or false when it is destroyed */
	size_t present, unnamed; /* members with and without an entry in `names` */
};

static struct attendance *attendance_at(struct list *link) { return CONTAINER_OF(link, struct attendance, link); }

static void attendance_free(struct memphis *m, struct attendance *a)
{
	list_remove(&a->link);
	m->attendance_count--;
	buf_deinit(&a->connection);
	buf_deinit(&a->subject);
	json_decref(a->names);
	mem_free(a);
}

/* The sender of a request, and the station that it names. */
struct visit {
	struct memphis *memphis;
	const struct tenant *tenant;
	struct client *client; /* NULL: it has disconnected */
	struct buf connection, prefix;
};

static struct visit visit_begin(const struct sdk_request *r)
{
	struct visit v = { .memphis = r->tenant->memphis, .tenant = r->tenant };
	v.client = clients_find(v.memphis->parts.clients, r->client_id);
	if (v.client && (v.client->state != CLIENT_OPEN || v.client->session.account != r->tenant->account))
		v.client = NULL;
	struct slice name = v.client ? v.client->connect.name : SLICE_NULL;
	ptrdiff_t colon = slice_find(slice_first(name, CONNECTION_ID_BYTES_MAX), ':');
	if (colon > 0)
		buf_printf(&v.connection, "%.*s:%.*s", (int)colon, (const char *)name.p, SLICE_FMT(sdk_user_name(r)));
	else
		buf_append_u64(&v.connection, r->client_id);
	buf_printf(&v.prefix, MEMBERS_PREFIX "%.*s.", SLICE_FMT(buf_slice(&r->station)));
	return v;
}

static void visit_end(struct visit *v)
{
	buf_deinit(&v->connection);
	buf_deinit(&v->prefix);
}

static bool attendance_is_on_station(const struct attendance *a, const struct visit *v)
{
	return a->tenant == v->tenant && slice_has_prefix(buf_slice(&a->subject), buf_slice(&v->prefix));
}

static bool attendance_is_of(const struct attendance *a, const struct visit *v)
{
	return slice_eq(buf_slice(&a->connection), buf_slice(&v->connection)) && attendance_is_on_station(a, v);
}

void sdk_role_begin(struct sdk_request *r)
{
	struct visit v = visit_begin(r);
	const struct station *s = sdk_partition_station(r->tenant, buf_slice(&r->station), 1);
	if (v.client && s)
		client_roles_note(&v.client->roles,
			&(struct sink_role) { .stream = station_stream_name(s),
				.group = buf_slice(&r->group),
				.stream_id = station_group(s) },
			slice_of_str(sdk_text(r, r->body, "name")), io_now_ns(v.memphis->io));
	visit_end(&v);
}

void sdk_role_end(struct sdk_request *r, bool is_member)
{
	struct visit v = visit_begin(r);
	const struct station *s = sdk_partition_station(r->tenant, buf_slice(&r->station), 1);
	if (v.client && s)
		client_roles_end_name(&v.client->roles, station_stream_name(s), is_member,
			slice_of_str(json_string_value(js_json_get(r->body, "name"))), io_now_ns(v.memphis->io));
	visit_end(&v);
}

/* Iterates over the subscriptions of a client that are members of a group: `*at` begins at 0. */
static struct client_sub *member_next(const struct client *c, size_t *at, struct slice prefix)
{
	for (struct client_sub *cs; (cs = map_next(&c->subs, at)) != NULL;)
		if (cs->sub.queue.n && slice_has_prefix(cs->sub.subject, prefix) && subject_is_literal(cs->sub.subject))
			return cs;
	return NULL;
}

static struct attendance *attendance_find(const struct visit *v, struct slice subject)
{
	LIST_EACH (at, &v->memphis->attendances) {
		struct attendance *a = attendance_at(at);
		if (slice_eq(buf_slice(&a->subject), subject) && attendance_is_of(a, v)) return a;
	}
	return NULL;
}

/* The subscriptions that exist before the attendance are members whose names are unknown. */
static struct attendance *attendance_get(const struct visit *v, struct slice subject)
{
	struct memphis *m = v->memphis;
	struct attendance *a = attendance_find(v, subject);
	if (!a) {
		if (m->attendance_count == ATTENDANCES_MAX) attendance_free(m, attendance_at(m->attendances.next));
		a = NEW(struct attendance);
		a->tenant = v->tenant;
		a->names = json_object();
		buf_append_slice(&a->connection, buf_slice(&v->connection));
		buf_append_slice(&a->subject, subject);
		m->attendance_count++;
		const struct client_sub *cs;
		for (size_t at = 0; (cs = member_next(v->client, &at, subject)) != NULL;)
			a->unnamed += cs->sub.subject.n == subject.n;
	}
	list_remove_if_linked(&a->link);
	list_push_back(&m->attendances, &a->link);
	a->client_id = v->client->id;
	a->missed_ns = 0;
	return a;
}

/* Makes room by forgetting a destroyed consumer. */
static bool attendance_has_room(struct attendance *a)
{
	if (json_object_size(a->names) < NAMES_MAX) return true;
	for (void *at = json_object_iter(a->names); at; at = json_object_iter_next(a->names, at))
		if (json_is_false(json_object_iter_value(at)))
			return json_object_del(a->names, json_object_iter_key(at)) == 0;
	return false;
}

void sdk_member_join(struct sdk_request *r, const char *name)
{
	struct visit v = visit_begin(r);
	struct buf subject = { 0 };
	buf_printf(&subject, "%s%s", buf_str(&v.prefix), buf_str(&r->group));
	struct attendance *a = v.client ? attendance_get(&v, buf_slice(&subject)) : NULL;
	if (a && !json_is_true(json_object_get(a->names, name))) {
		bool has_room = attendance_has_room(a);
		if (has_room) json_field_set(a->names, name, json_true());
		*(has_room ? &a->present : &a->unnamed) += 1;
	}
	buf_deinit(&subject);
	visit_end(&v);
}

/* Returns the attendance of the only group in which the connection has unnamed members, or NULL. */
static struct attendance *attendance_infer(const struct visit *v)
{
	struct slice only = SLICE_NULL;
	const struct client_sub *cs;
	unsigned looked_up = 0;
	for (size_t at = 0; (cs = member_next(v->client, &at, buf_slice(&v->prefix))) != NULL;) {
		if (slice_eq(cs->sub.subject, only)) continue;
		if (++looked_up > GROUPS_INFERRED_MAX) return NULL;
		const struct attendance *a = attendance_find(v, cs->sub.subject);
		if (a && a->unnamed == 0) continue;
		if (only.n) return NULL;
		only = cs->sub.subject;
	}
	return only.n ? attendance_get(v, only) : NULL;
}

/* Returns the attendance that the consumer has left. NULL: it is unknown, was destroyed before, or has the same name
 * in several groups, which are all kept. */
static struct attendance *member_remove(const struct visit *v, const char *name)
{
	struct attendance *a = NULL;
	bool is_known = false;
	LIST_EACH (at, &v->memphis->attendances) {
		if (!attendance_is_of(attendance_at(at), v)) continue;
		const json_t *is_present = json_object_get(attendance_at(at)->names, name);
		is_known |= is_present != NULL;
		if (json_is_true(is_present) && a) return NULL;
		if (json_is_true(is_present)) a = attendance_at(at);
	}
	if (!is_known) a = attendance_infer(v);
	if (!a) return NULL;
	*(is_known ? &a->present : &a->unnamed) -= 1;
	if (is_known || attendance_has_room(a)) json_field_set(a->names, name, json_false());
	return a;
}

/* Collects first, because the map of subscriptions must not change during an iteration. */
static void member_subs_drop(struct client *c, struct slice subject)
{
	struct buf sids = { 0 };
	struct client_sub *cs;
	for (size_t at = 0; (cs = member_next(c, &at, subject)) != NULL;) {
		if (cs->sub.subject.n != subject.n) continue;
		buf_append(&sids, cs->sid, cs->sid_bytes);
		buf_append_byte(&sids, ' ');
	}
	for (struct slice left = buf_slice(&sids); left.n && c->state == CLIENT_OPEN;) {
		struct slice sid = slice_first(left, (size_t)slice_find(left, ' '));
		cs = map_get(&c->subs, sid);
		if (cs) client_sub_drop(c, cs);
		left = slice_from(left, sid.n + 1);
	}
	buf_deinit(&sids);
}

void sdk_group_subject_print(struct buf *b, const struct sdk_request *r)
{
	buf_printf(b, MEMBERS_PREFIX "%.*s.%.*s", SLICE_FMT(buf_slice(&r->station)), SLICE_FMT(buf_slice(&r->group)));
}

bool sdk_group_has_subject(const struct sdk_request *r, struct slice subject)
{
	struct buf own = { 0 };
	sdk_group_subject_print(&own, r);
	bool is_equal = slice_eq(buf_slice(&own), subject);
	buf_deinit(&own);
	return is_equal;
}

/* A member whose connection has closed may have ended without a request, or may be reconnecting. */
static enum sdk_presence attendance_presence(struct memphis *m, struct attendance *a)
{
	if (a->present + a->unnamed == 0) return SDK_ABSENT;
	if (clients_find(m->parts.clients, a->client_id)) return SDK_PRESENT;
	if (!a->missed_ns) a->missed_ns = io_now_ns(m->io);
	return io_now_ns(m->io) - a->missed_ns < SDK_RECONNECT_NS ? SDK_RECONNECTING : SDK_ABSENT;
}

enum sdk_presence sdk_presence(const struct tenant *t, struct slice subject, struct slice leaver)
{
	enum sdk_presence highest = SDK_ABSENT;
	LIST_EACH (at, &t->memphis->requests) {
		const struct sdk_request *r = CONTAINER_OF(at, struct sdk_request, link);
		if (r->is_joining && r->tenant == t && sdk_group_has_subject(r, subject)) return SDK_PRESENT;
	}
	LIST_EACH (at, &t->memphis->attendances) {
		struct attendance *a = attendance_at(at);
		if (a->tenant != t || !slice_eq(buf_slice(&a->subject), subject)) continue;
		enum sdk_presence presence = attendance_presence(t->memphis, a);
		if (presence == SDK_RECONNECTING && slice_eq(buf_slice(&a->connection), leaver)) continue;
		if (presence > highest) highest = presence;
	}
	return highest;
}

enum sdk_departure sdk_member_leave(struct sdk_request *r, const char *name)
{
	struct visit v = visit_begin(r);
	struct attendance *a = v.client ? member_remove(&v, name) : NULL;
	enum sdk_departure departure = a ? SDK_MEMBER_LEFT : SDK_MEMBER_UNKNOWN;
	if (a) buf_append_slice(&r->group, slice_from(buf_slice(&a->subject), v.prefix.n));
	if (a && a->present + a->unnamed == 0) {
		member_subs_drop(v.client, buf_slice(&a->subject));
		buf_append_slice(&r->connection, buf_slice(&v.connection));
		/* Subscriptions of other nodes prove nothing yet: their members may be leaving at the same time. */
		if (sdk_presence(v.tenant, buf_slice(&a->subject), buf_slice(&v.connection)) != SDK_PRESENT)
			departure = SDK_MEMBER_MAY_BE_LAST;
	}
	visit_end(&v);
	return departure;
}

void sdk_members_free(struct memphis *m)
{
	LIST_EACH_SAFE (at, &m->attendances) attendance_free(m, attendance_at(at));
}
