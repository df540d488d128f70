/* SPDX-License-Identifier: Apache-2.0 */
/* What the origin's catalogue has of an account: the answers to DESCRIBE, FENCE and SCHEMA. */
#include "keeper.h"

static void streams_describe(struct buf *b, const struct region_request *q)
{
	struct buf globs = { 0 }, settings = { 0 };
	size_t count;
	struct station **all = region_stations(q->regions->stations, q->account, &count);
	(void)!globs_add(&globs, json_object_get(q->body, "stations"));
	json_begin_object(b, "streams");
	for (size_t i = 0; i < count; i++, buf_clear(&settings)) {
		if (!station_is_in_region(all[i], buf_slice(&globs))) continue;
		settings_print(&settings, station_settings_now(all[i]));
		json_put_text(b, station_settings_now(all[i])->name, buf_slice(&settings));
	}
	json_end_object(b);
	buf_deinit(&globs);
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
		json_put_bool(b, "management", !all[i]->is_application);
		json_put_bool(b, "unrestricted", !all[i]->is_restricted);
		json_begin_array(b, "stations");
		for (size_t k = 0; k < STATION_LISTS; k++) json_put_text(b, NULL, all[i]->stations[k]);
		json_end_array(b);
		json_end_object(b);
	}
	json_end_object(b);
	mem_free(all);
}

/* The content is left out if the request has its digest. */
void region_description_print(struct buf *b, const struct region_request *q, bool is_settled)
{
	struct region_state s;
	struct buf content = { 0 };
	region_state_load(&s, q->regions->catalogue, q->account);
	json_put_str(b, "role", region_role_name(s.role));
	json_put_u64(b, "id", s.id);
	json_put_u64(b, "epoch", s.epoch);
	json_put_u64(b, "fenced_by", s.fenced_by);
	json_put_u64(b, "index", catalogue_index(q->regions->catalogue));
	json_put_bool(b, "settled", is_settled);
	json_put_bool(b, "sends_sources", true);
	streams_describe(&content, q);
	schemas_describe(&content, q);
	users_describe(&content, q);
	uint64_t digest = region_json_digest(hash_bytes(content.p, content.n, 0));
	json_put_u64(b, "digest", digest);
	if (digest != reply_count(q->body, "digest")) buf_append_slice(b, buf_slice(&content));
	buf_deinit(&content);
	region_state_deinit(&s);
}

bool region_schema_print(struct buf *b, const struct region_request *q)
{
	const struct catalogue_schema *schema =
		catalogue_schema_find(q->regions->catalogue, q->account, reply_slice(q->body, "name"));
	uint64_t number = reply_count(q->body, "version");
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
