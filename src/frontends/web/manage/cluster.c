/* SPDX-License-Identifier: Apache-2.0 */
/* The state of the cluster, and the map. Both add a second answer to the inventory, if the user may have it. */
#include "manage.h"

enum { PRODUCER_PAGES_MAX = 8, PRODUCERS_LEFT_MAX = 256 };

/* ---- the cluster ---- */

static void cluster_add_members(json_t *nodes, json_t *members)
{
	static const char *const facts[] = { "ready", "voter", "disk_hangs", NULL };
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *member = json_array_get(members, i);
		size_t at = 0;
		while (at < json_array_size(nodes) &&
			!json_field_is(json_array_get(nodes, at), "name", json_get_text(member, "name")))
			at++;
		if (at < json_array_size(nodes))
			members_copy(json_array_get(nodes, at), member, facts);
		else
			(void)json_array_append(nodes, member);
	}
}

static void cluster_show(struct web_call *c, json_t *answer, size_t tag)
{
	static const char *const of_overview[] = { "is_cluster", "node", "nodes", "degraded", "disk_full", NULL };
	static const char *const of_cluster[] = { "name", "node", "leader", "trouble", "broken_links", NULL };
	static const char *const of_answer[] = { "format", NULL };
	json_t *overview = work_of(c)->found, *cluster = json_object_get(answer, "cluster");
	(void)tag;
	if (!cluster && web_fail_answer(c, overview)) return;
	json_t *report =
		json_pack("{s:b,s:[],s:b,s:b}", "is_cluster", true, "nodes", "degraded", false, "disk_full", false);
	members_copy(report, overview, of_overview);
	members_copy(report, cluster, of_cluster);
	members_copy(report, answer, of_answer);
	cluster_add_members(json_object_get(report, "nodes"), json_object_get(cluster, "members"));
	if (json_get_field(cluster, "trouble")) json_field_set(report, "degraded", json_true());
	web_reply(c, report);
}

/* A node that has not joined a cluster yet has no inventory, but it can name what it waits for. */
static void cluster_inventory_done(struct web_call *c, json_t *overview, size_t tag)
{
	work_of(c)->found = json_incref(overview);
	c->timeout_ns = WEB_TIMEOUT_NS;
	if (json_is_false(json_object_get(overview, "is_cluster")))
		cluster_show(c, NULL, tag);
	else
		web_api_try(c, cluster_show, tag, NULL, "THEBES.CLUSTER.INFO");
}

void rest_cluster_status(struct web_call *c)
{
	web_api_try(c, cluster_inventory_done, 0, json_pack("{s:s}", "view", "overview"), "THEBES.CLUSTER.INVENTORY");
}

/* ---- the map: `target` has an object for each of its stations, with the producers by user and name ---- */

static void map_add_producer(struct station_work *w, json_t *client)
{
	static const char *const names[] = { "station", "name", "user", NULL };
	json_t *producers = json_object_get(w->target, json_get_text(client, "station"));
	struct buf key = { 0 };
	if (!producers) return;
	buf_printf(&key, "%s %s", json_get_text(client, "user"), json_get_text(client, "name"));
	json_t *producer = json_object_get(producers, buf_str(&key));
	if (!producer) {
		producer = json_object();
		members_copy(producer, client, names);
		json_field_set(producers, buf_str(&key), json_incref(producer));
		(void)json_array_append_new(w->results, producer);
	}
	json_int_t count = json_get_number(producer, "connections") + json_get_flag(client, "connected");
	json_field_set(producer, "connections", json_integer(count));
	json_field_set(producer, "connected", json_boolean(count > 0));
	buf_deinit(&key);
}

static web_outcome_fn map_add_producers;

static void map_list_producers(struct web_call *c, json_t *from, size_t page)
{
	web_api_try(c, map_add_producers, page,
		json_pack("{s:s,s:i,s:O*}", "role", "producer", "left", PRODUCERS_LEFT_MAX, "from", from),
		"THEBES.CLIENTS.LIST");
}

static void map_add_producers(struct web_call *c, json_t *answer, size_t page)
{
	struct station_work *w = c->state;
	json_t *clients = json_object_get(answer, "clients"), *next = json_object_get(answer, "next");
	for (size_t i = 0; i < json_array_size(clients); i++) map_add_producer(w, json_array_get(clients, i));
	if (next && page < PRODUCER_PAGES_MAX) {
		map_list_producers(c, next, page + 1);
		return;
	}
	if (next || !clients) json_field_set(w->found, "is_complete", json_false());
	(void)json_object_set(w->found, "producers", w->results);
	web_reply(c, json_incref(w->found));
}

static void map_inventory_done(struct web_call *c, json_t *map)
{
	struct station_work *w = work_of(c);
	json_t *stations = json_object_get(map, "stations");
	w->found = json_incref(map);
	w->target = json_object();
	for (size_t i = 0; i < json_array_size(stations); i++)
		json_field_set(w->target, json_get_text(json_array_get(stations, i), "station"), json_object());
	c->timeout_ns = WEB_TIMEOUT_NS;
	map_list_producers(c, NULL, 1);
}

void rest_map(struct web_call *c)
{
	json_t *body = call_members(c);
	json_field_set(body, "view", json_string("map"));
	web_api(c, map_inventory_done, body, "THEBES.CLUSTER.INVENTORY");
}
