/* SPDX-License-Identifier: Apache-2.0 */
/* A removed flow loses its position, so a successor with any name writes the whole source to the target again. Targets
 * forget their origins, and a connector has none. So each account has one object with the routes that its flows have
 * given up last:
 *
 *   {"routes": [HASH, …]}
 *
 * A hash covers the ids of both streams, so a station that is created again is a new end. A connector or a computed
 * target has its name in place of an id. */
#include "removed_routes.h"

#include "flow_internal.h"

#define REMOVED_ROUTES_KIND "removed_routes"
#define REMOVED_ROUTES_NAME "flows"
constexpr size_t REMOVED_ROUTES_MAX = 1000;

static const char *const target_keys[] = { "to", "else" };

object_check_fn removed_routes_check;
bool removed_routes_check(struct slice, const json_t *fields, struct js_error *e)
{
	return json_is_array(json_object_get(fields, "routes")) ||
	       js_error_set(e, JS_OBJECT_INVALID, "routes must be a list");
}

/* Returns the id of the first stream; 0 for a connector, a computed name or a missing station. */
static uint64_t place_stream_id(const struct flows *flows, struct slice account, struct slice name)
{
	struct buf streams = {};
	struct slice first;
	flow_source_print(&streams, flows->stations, account, name);
	struct slice rest = buf_slice(&streams);
	const uint64_t id =
		flow_names_next(&rest, &first) ? station_group(stations_find(flows->stations, account, first)) : 0;
	buf_deinit(&streams);
	return id;
}

/* Returns 0 unless the source is a station or a stream, and there is a target. */
static json_int_t route_hash(const struct flows *flows, struct slice account, struct slice source, struct slice target)
{
	if (target.n == 0) return 0;
	const uint64_t ids[] = { place_stream_id(flows, account, source), place_stream_id(flows, account, target) };
	if (!ids[0]) return 0;

	const struct flow_place place = flow_place_of(target);
	const struct slice name = ids[1] ? SLICE("") : flow_place_identity(&place);
	return (json_int_t)(hash_bytes(name.p, name.n, hash_bytes(ids, sizeof ids, 0)) >> 11 | 1);
}

static bool routes_list_has(const json_t *list, const json_t *value)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		if (json_equal(json_array_get(list, i), value)) return true;
	return false;
}

/* Returns the routes from the sources of `fields` that `other` lacks, as [hash, source, target]. */
static json_t *routes_of_other_sources_new(
	const struct flows *flows, struct slice account, const json_t *fields, const json_t *other)
{
	const json_t *from = json_object_get(fields, "from");
	json_t *routes = json_array();
	for (size_t i = 0; i < json_array_size(from); i++) {
		json_t *source = json_array_get(from, i);
		if (routes_list_has(json_object_get(other, "from"), source)) continue;
		for (size_t k = 0; k < COUNT_OF(target_keys); k++) {
			json_t *target = json_object_get(fields, target_keys[k]);
			const json_int_t hash = route_hash(flows, account, json_slice(source), json_slice(target));
			if (hash) (void)json_array_append_new(routes, json_pack("[I,O,O]", hash, source, target));
		}
	}
	return routes;
}

static json_t *removed_routes_load(const struct flows *flows, struct slice account)
{
	const struct object *o =
		object_find(flows->catalogue, SLICE(REMOVED_ROUTES_KIND), account, SLICE(REMOVED_ROUTES_NAME));
	return o ? flow_object_fields(o) : json_pack("{s:[]}", "routes");
}

/* A full disk may refuse the record. That must not keep the flow from being removed. */
static void removed_routes_put_done(struct object_req *req) { mem_free(req); }

static void removed_routes_put(const struct flows *flows, struct slice account, const json_t *fields)
{
	struct buf text = {};
	struct object_req *req = NEW(struct object_req);
	const bool is_printed = json_dump_append(&text, fields, JSON_COMPACT);
	ASSERT(is_printed);
	req->done = removed_routes_put_done;
	const struct object_change change = { .kind = SLICE(REMOVED_ROUTES_KIND),
		.account = account,
		.name = SLICE(REMOVED_ROUTES_NAME),
		.json = buf_slice(&text),
		.expected_revision = OBJECT_ANY_REVISION };
	object_put(flows->catalogue, &change, req);
	buf_deinit(&text);
}

void removed_routes_add(const struct flows *flows, const struct object *old, const json_t *next)
{
	json_auto_t *before = flow_object_fields(old);
	json_auto_t *routes = routes_of_other_sources_new(flows, old->account, before, next);
	if (json_array_size(routes) == 0) return;

	json_auto_t *stored = removed_routes_load(flows, old->account);
	json_t *hashes = json_object_get(stored, "routes");
	const size_t known_count = json_array_size(hashes);
	for (size_t i = 0; i < json_array_size(routes); i++) {
		json_t *hash = json_array_get(json_array_get(routes, i), 0);
		if (!routes_list_has(hashes, hash)) (void)json_array_append(hashes, hash);
	}
	if (json_array_size(hashes) == known_count) return;

	while (json_array_size(hashes) > REMOVED_ROUTES_MAX) (void)json_array_remove(hashes, 0);
	removed_routes_put(flows, old->account, stored);
}

void removed_routes_print_effect(struct buf *effect, const struct flows *flows, struct slice account,
	const struct object *old, const json_t *next)
{
	json_auto_t *before = old ? flow_object_fields(old) : nullptr;
	json_auto_t *routes = routes_of_other_sources_new(flows, account, next, before);
	json_auto_t *stored = json_array_size(routes) ? removed_routes_load(flows, account) : nullptr;
	for (size_t i = 0; i < json_array_size(routes); i++) {
		const json_t *route = json_array_get(routes, i);
		if (!routes_list_has(json_object_get(stored, "routes"), json_array_get(route, 0))) continue;
		buf_printf(effect, "reads %s again, so %s gets the messages of an earlier flow a second time",
			json_string_value(json_array_get(route, 1)), json_string_value(json_array_get(route, 2)));
		return;
	}
}
