/* SPDX-License-Identifier: Apache-2.0 */
/* An account's part of the origin's catalogue: the answers to DESCRIBE, FENCE, SCHEMA and OBJECT. */
#include "controller.h"

#include "thebes/api_secrets.h"
#include "thebes/conf.h"
#include "thebes/flow.h"

/* Loads the state of this side, with the stations that the request names. */
static void region_view_load(struct region_state *view, const struct region_request *q)
{
	region_state_load(view, q->regions->catalogue, q->account);
	buf_clear(&view->stations);
	(void)globs_add(&view->stations, json_object_get(q->body, "stations"));
}

static void streams_describe(struct buf *b, const struct region_request *q, const struct region_state *view)
{
	struct buf settings = { 0 };
	size_t count;
	struct station **all = region_stations(q->regions->stations, q->account, &count);
	json_begin_object(b, "streams");
	for (size_t i = 0; i < count; i++, buf_clear(&settings)) {
		if (!station_is_in_region(q->regions, all[i], view)) continue;
		station_settings_print(&settings, all[i]);
		json_put_text(b, station_settings_now(all[i])->name, buf_slice(&settings));
	}
	json_end_object(b);
	buf_deinit(&settings);
	mem_free(all);
}

uint64_t schema_version_digest(const struct catalogue_schema_version *v)
{
	const struct slice parts[] = { v->text, v->message, v->descriptor };
	uint64_t hash = v->number;
	for (size_t i = 0; i < COUNT_OF(parts); i++)
		if (parts[i].n) hash = hash_bytes(parts[i].p, parts[i].n, hash + i);
	return region_json_digest(hash);
}

static void object_begin_named(struct buf *b, struct slice name)
{
	struct buf key = { 0 };
	buf_append_slice(&key, name);
	json_begin_object(b, buf_str(&key));
	buf_deinit(&key);
}

static void schemas_describe(struct buf *b, const struct region_request *q)
{
	size_t count;
	const struct catalogue_schema **all = catalogue_schemas(q->regions->catalogue, q->account, &count);
	json_begin_object(b, "schemas");
	for (size_t i = 0; i < count; i++) {
		object_begin_named(b, all[i]->name);
		json_put_str(b, "type", schema_type_name(all[i]->type));
		json_put_u64(b, "active", all[i]->active);
		json_begin_array(b, "versions");
		for (uint32_t k = 0; k < all[i]->version_count; k++)
			json_put_u64(b, NULL, schema_version_digest(all[i]->versions[k]));
		json_end_array(b);
		json_end_object(b);
	}
	json_end_object(b);
	mem_free(all);
}

/* A region that ignores `viewer` gets a user without stations, and with a hash that no password has. */
static void viewer_describe(struct buf *b, const struct stored_user *user)
{
	json_put_text(b, "hash", STORED_USER_NO_HASH);
	json_begin_object(b, "viewer");
	json_put_text(b, "hash", user->hash);
	json_put_text(b, "stations", user->view_stations);
	json_put_bool(b, "payloads", user->view == AUTH_VIEW_PAYLOADS);
	json_end_object(b);
}

static void users_describe(struct buf *b, const struct region_request *q)
{
	size_t count;
	const struct stored_user **all = catalogue_users(q->regions->catalogue, q->account, &count);
	json_begin_object(b, "users");
	for (size_t i = 0; i < count; i++) {
		object_begin_named(b, all[i]->name);
		if (all[i]->view)
			viewer_describe(b, all[i]);
		else
			json_put_text(b, "hash", all[i]->hash);
		if (all[i]->id) json_put_u64(b, "id", all[i]->id);
		if (all[i]->subscribe.n) json_put_text(b, "subscribe", all[i]->subscribe);
		json_put_bool(b, "management", !all[i]->is_application);
		json_put_bool(b, "unrestricted", !all[i]->is_restricted);
		json_begin_array(b, "stations");
		/* A list with groups has a member of its own, where every release reads it. */
		const bool has_groups = slice_find(all[i]->stations[STATIONS_READ], '/') >= 0;
		for (size_t k = 0; k < STATION_LISTS; k++)
			json_put_text(b, NULL, k == STATIONS_READ && has_groups ? SLICE("") : all[i]->stations[k]);
		json_end_array(b);
		if (has_groups) json_put_text(b, "read_groups", all[i]->stations[STATIONS_READ]);
		json_end_object(b);
	}
	json_end_object(b);
	mem_free(all);
}

/* ---- definitions ---- */

static bool object_is_offered(const struct regions *all, const struct object *o, const struct region_state *view)
{
	return definition_is_copied(o, buf_slice(&view->stations)) &&
	       sharing_record_get(all->catalogue, view->side, o).sharing != SHARING_OWN;
}

/* No digest of the secrets leaves the server. With a new backup_key a copy fetches them again. */
static void object_version_print(struct buf *b, const struct regions *all, const struct object *o, uint64_t side)
{
	const bool is_sealed = o->secrets.n && all->api->conf && all->api->conf->backup_key;
	const uint64_t words[] = { side, o->revision, (uint64_t)o->changed_ns, is_sealed };
	json_put_u64(b, "version", region_json_digest(hash_bytes(words, sizeof words, 0)));
	json_put_bool(b, "shared", sharing_record_get(all->catalogue, side, o).sharing == SHARING_SHARED);
}

static void objects_describe(struct buf *b, const struct region_request *q, const struct region_state *view)
{
	json_begin_object(b, "objects");
	for (const char *const *kind = copied_kinds; *kind; kind++) {
		size_t count;
		const struct object **all =
			objects_list(q->regions->catalogue, slice_of_str(*kind), q->account, &count);
		json_begin_object(b, *kind);
		for (size_t i = 0; i < count; i++) {
			if (!object_is_offered(q->regions, all[i], view)) continue;
			object_begin_named(b, all[i]->name);
			object_version_print(b, q->regions, all[i], view->side);
			json_end_object(b);
		}
		json_end_object(b);
		mem_free(all);
	}
	json_end_object(b);
}

const struct object *region_offered_object(const struct region_request *q, uint64_t *side, struct js_error *e)
{
	struct region_state view;
	const struct object *o = object_find(
		q->regions->catalogue, json_get_slice(q->body, "kind"), q->account, json_get_slice(q->body, "name"));
	region_view_load(&view, q);
	*side = view.side;
	const bool is_offered = region_check_id(q, &view, e) &&
				((o && !region_role_copies(view.role) && object_is_offered(q->regions, o, &view)) ||
					js_error_set(e, JS_REGION_REFUSED, "this region shares no such definition"));
	region_state_deinit(&view);
	return is_offered ? o : NULL;
}

void region_object_print(struct buf *b, const struct regions *all, const struct object *o, uint64_t side)
{
	json_t *fields = region_json_load(o->json), *secrets = region_json_load(o->secrets);
	struct buf text = { 0 };
	if (slice_eq(o->kind, SLICE(FLOW_KIND))) flow_naming_pin(fields, o);
	(void)json_dump_append(&text, fields, JSON_COMPACT);
	json_put_text(b, "kind", o->kind);
	json_put_text(b, "name", o->name);
	json_put_text(b, "owner", o->changed_by);
	json_put_raw(b, "fields", buf_slice(&text));
	object_version_print(b, all, o, side);
	json_begin_array(b, "secrets");
	for (void *at = json_object_iter(secrets); at; at = json_object_iter_next(secrets, at))
		json_put_str(b, NULL, json_object_iter_key(at));
	json_end_array(b);
	api_sealed_secrets_print(b, all->api, o);
	buf_deinit(&text);
	json_decref(fields);
	json_decref(secrets);
}

/* ---- the whole ---- */

/* The content is left out if the request has its digest. */
void region_description_print(struct buf *b, const struct region_request *q, bool is_settled)
{
	struct region_state s;
	struct buf content = { 0 };
	region_view_load(&s, q);
	json_put_text(b, "name", region_own_name(q->regions));
	json_put_str(b, "role", region_role_name(s.role));
	json_put_u64(b, "id", s.id);
	json_put_u64(b, "side", s.side);
	json_put_u64(b, "epoch", s.epoch);
	json_put_u64(b, "fenced_by", s.fenced_by);
	json_put_u64(b, "index", catalogue_index(q->regions->catalogue));
	json_put_bool(b, "settled", is_settled);
	deletions_describe(b, q);
	streams_describe(&content, q, &s);
	schemas_describe(&content, q);
	users_describe(&content, q);
	objects_describe(&content, q, &s);
	uint64_t digest = region_json_digest(hash_bytes(content.p, content.n, 0));
	json_put_u64(b, "digest", digest);
	if (digest != json_get_count(q->body, "digest")) buf_append_slice(b, buf_slice(&content));
	buf_deinit(&content);
	region_state_deinit(&s);
}

bool region_schema_print(struct buf *b, const struct region_request *q)
{
	const struct catalogue_schema *schema =
		catalogue_schema_find(q->regions->catalogue, q->account, json_get_slice(q->body, "name"));
	uint64_t number = json_get_count(q->body, "version");
	const struct catalogue_schema_version *v =
		schema && number <= UINT32_MAX ? catalogue_schema_version(schema, (uint32_t)number) : NULL;
	if (!v) return false;
	json_put_text(b, "name", schema->name);
	json_put_str(b, "schema_type", schema_type_name(schema->type));
	json_put_u64(b, "version", number);
	json_put_base64(b, "text", v->text);
	json_put_base64(b, "message", v->message);
	json_put_base64(b, "descriptor", v->descriptor);
	return true;
}
