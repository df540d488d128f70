/* SPDX-License-Identifier: Apache-2.0 */
/* API requests that read or delete schemas, and the attachment in requests that create or update a stream. */
#include "schemas.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/api_cluster.h"
#include "thebes/api_rights.h"
#include "thebes/auth_requests.h"
#include "thebes/requests/registry.h"

enum { STREAMS_SHOWN_MAX = 1000 };

/* ---- lookups ---- */

static bool is_lower_alnum(uint8_t c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); }

const char *api_schema_name_problem(struct slice name)
{
	if (name.n == 0 || name.n > STREAM_SCHEMA_NAME_MAX) return "a schema name has 1 to 128 characters";
	for (size_t i = 0; i < name.n; i++)
		if (!is_lower_alnum(name.p[i]) && name.p[i] != '_' && name.p[i] != '-' && name.p[i] != '.')
			return "a schema name has only lower-case letters, digits, '_', '-' and '.'";
	if (!is_lower_alnum(name.p[0]) || !is_lower_alnum(name.p[name.n - 1]))
		return "a schema name begins and ends with a letter or a digit";
	return NULL;
}

bool api_schema_name(struct api_request *r, char name[STREAM_SCHEMA_NAME_MAX + 1])
{
	struct buf external = { 0 };
	for (const char *c = r->stream; *c; c++) buf_append_byte(&external, *c == '#' ? '.' : (uint8_t)*c);
	const char *problem = api_schema_name_problem(buf_slice(&external));
	if (!problem) memcpy(name, buf_str(&external), external.n + 1);
	buf_deinit(&external);
	if (problem) api_refuse(r, JS_SCHEMA_NAME, problem);
	return !problem;
}

const struct catalogue_schema *api_schema_find(const struct api_request *r, const char *name)
{
	return catalogue_schema_find(r->api->catalogue, r->account->name, slice_of_str(name));
}

/* Returns the schema that the subject names; NULL if the request is answered. */
static const struct catalogue_schema *schema_of_request(struct api_request *r, char name[STREAM_SCHEMA_NAME_MAX + 1])
{
	if (!api_schema_name(r, name)) return NULL;
	const struct catalogue_schema *schema = api_schema_find(r, name);
	if (!schema) api_refuse(r, JS_SCHEMA_NOT_FOUND, name);
	return schema;
}

void api_schema_refuse_err(struct api_request *r, enum err e)
{
	if (e == ERR_UNKNOWN_OUTCOME || e == ERR_CLOSED)
		api_drop(r); /* the client repeats it: every request about schemas is idempotent */
	else if (e == ERR_TOO_LARGE)
		api_refuse(r, JS_SCHEMA_LIMIT, "it is larger than an entry of the catalogue may be");
	else
		api_refuse_err(r, e);
}

struct attached_search {
	const char *name; /* NULL: any schema */
	ARRAY(struct station *) stations;
};

static bool note_attached(void *arg, struct station *s)
{
	struct attached_search *search = arg;
	const char *attached = api_attachment(s)->name;
	if (search->name ? strcmp(attached, search->name) == 0 : attached[0] != '\0') array_push(&search->stations, s);
	return true;
}

struct station **api_attached_stations(const struct api_request *r, const char *name, size_t *count)
{
	struct attached_search search = { .name = name };
	stations_each(r->api->stations, r->account->name, note_attached, &search);
	*count = search.stations.count;
	return search.stations.items;
}

/* Moves the stations that the sender may see to the front, and returns their number. */
static size_t stations_keep_visible(const struct api_request *r, struct station **stations, size_t count)
{
	struct auth_session viewer;
	size_t kept = 0;
	if (api_sender_remote(r) == AUTH_REMOTE_UNKNOWN) return 0;
	if (r->sender.n == 0) return count;
	if (!auth_session_of_user(&viewer, r->account, buf_slice(&r->sender))) return 0;
	for (size_t i = 0; i < count; i++)
		if (auth_may_see_stream(&viewer, station_stream_name(stations[i]))) stations[kept++] = stations[i];
	auth_session_release(&viewer);
	return kept;
}

/* ---- the attachment in a stream's configuration ---- */

bool api_resolve_schema(const struct api *a, const struct account *account, struct stream_config *c, struct js_error *e)
{
	struct stream_schema attached = c->stages.schema;
	const struct station *s = stations_find(a->stations, account->name, slice_of_str(c->name));
	const bool has_had_schema =
		s && (api_attachment(s)->name[0] ||
			     stream_config_has_schema_history(stream_catalogue_config(station_stream(s))));
	if (!has_had_schema && (!c->metadata || !strstr(c->metadata, "\"thebes.schema"))) return true;
	if (attached.name[0]) {
		const struct catalogue_schema *schema =
			catalogue_schema_find(a->catalogue, account->name, slice_of_str(attached.name));
		/* Until level 11: a node of 0.7.0 searches this text. */
		if (!schema)
			return js_error_set_cause(e, JS_STREAM_CONFIG, CAUSE_UNKNOWN_SCHEMA,
				"metadata thebes.schema names the schema %s, which does not exist: add it first with "
				"thebes schema add, or remove the key",
				attached.name);
		attached.version = schema->active;
	}
	return stations_attach_schema(a->stations, account->name, c, &attached, io_wall_ns(a->io), e);
}

/* ---- list and info ---- */

static void schema_summary_print(struct buf *b, const struct catalogue_schema *schema)
{
	json_put_text(b, "name", schema->name);
	json_put_str(b, "schema_type", schema_type_name(schema->type));
	json_put_u64(b, "active_version", schema->active);
	json_put_u64(b, "latest_version", catalogue_schema_next_number(schema) - 1);
	json_key(b, "created");
	api_time_print(b, schema->versions[0]->created_ns);
}

static int schema_has_name(const void *name, const void *item)
{
	return slice_cmp(slice_of_str(name), (*(const struct catalogue_schema *const *)item)->name);
}

/* All schemas of an account fit into one answer. */
void api_schema_list(struct api_request *r)
{
	size_t count, attached_count;
	const struct catalogue_schema **schemas = catalogue_schemas(r->api->catalogue, r->account->name, &count);
	struct station **attached = api_attached_stations(r, NULL, &attached_count);
	size_t *stream_counts = mem_zalloc((count + 1) * sizeof *stream_counts);
	for (size_t i = 0; i < attached_count; i++) {
		const struct catalogue_schema **found = bsearch(api_attachment(attached[i])->name, schemas, count,
			sizeof(struct catalogue_schema *), schema_has_name);
		if (found) stream_counts[found - schemas]++;
	}
	struct buf b = { 0 };
	json_put_u64(&b, "total", count);
	json_begin_array(&b, "schemas");
	for (size_t i = 0; i < count; i++) {
		json_begin_object(&b, NULL);
		schema_summary_print(&b, schemas[i]);
		json_put_u64(&b, "stream_count", stream_counts[i]);
		json_end_object(&b);
	}
	json_end_array(&b);
	mem_free(stream_counts);
	mem_free(attached);
	mem_free(schemas);
	api_answer(r, &b);
}

static void schema_versions_print(struct buf *b, const struct catalogue_schema *schema)
{
	json_begin_array(b, "versions");
	for (uint32_t i = 0; i < schema->version_count; i++) {
		const struct catalogue_schema_version *v = schema->versions[i];
		json_begin_object(b, NULL);
		json_put_u64(b, "version", v->number);
		json_put_u64(b, "bytes", v->text.n);
		json_key(b, "created");
		api_time_print(b, v->created_ns);
		json_end_object(b);
	}
	json_end_array(b);
}

static void schema_streams_print(struct buf *b, const struct api_request *r, const char *name)
{
	size_t count;
	struct station **attached = api_attached_stations(r, name, &count);
	count = stations_keep_visible(r, attached, count);
	json_put_u64(b, "stream_count", count);
	json_begin_array(b, "streams");
	for (size_t i = 0; i < count && i < STREAMS_SHOWN_MAX; i++) {
		const struct stream_schema *attachment = api_attachment(attached[i]);
		json_begin_object(b, NULL);
		json_put_text(b, "name", station_stream_name(attached[i]));
		json_put_u64(b, "version", attachment->version);
		json_put_str(b, "mode", stream_schema_mode_names[attachment->mode]);
		json_end_object(b);
	}
	json_end_array(b);
	mem_free(attached);
}

/* Reads the member `version` of the body; 0 if there is none. Returns false if the request is answered. */
static bool schema_version_param(struct api_request *r, const struct catalogue_schema *schema, uint32_t *version)
{
	uint64_t number = 0;
	const struct js_param params[] = { { "version", JS_U64, &number } };
	json_t *root;
	if (!api_body(r, params, COUNT_OF(params), &root)) return false;
	json_decref(root);
	*version = (uint32_t)number;
	if (number == 0 || (number == *version && catalogue_schema_version(schema, *version))) return true;
	(void)js_error_set(&r->error, JS_SCHEMA_VERSION_NOT_FOUND, "%.*s has no version %llu; the latest is %u",
		SLICE_FMT(schema->name), (unsigned long long)number, catalogue_schema_next_number(schema) - 1);
	api_fail(r);
	return false;
}

void api_schema_info(struct api_request *r)
{
	char name[STREAM_SCHEMA_NAME_MAX + 1];
	uint32_t number;
	const struct catalogue_schema *schema = schema_of_request(r, name);
	if (!schema || !schema_version_param(r, schema, &number)) return;
	const struct catalogue_schema_version *v = catalogue_schema_version(schema, number ? number : schema->active);
	struct buf b = { 0 };
	schema_summary_print(&b, schema);
	schema_versions_print(&b, schema);
	schema_streams_print(&b, r, name);
	json_put_u64(&b, "version", v->number);
	if (v->message.n) json_put_text(&b, "message", v->message);
	json_put_text(&b, "content", v->text);
	schema_texts_charge(r->api->stations, SCHEMA_TEXT_API, b.n);
	api_answer(r, &b);
}

/* ---- activate and delete ---- */

void api_schema_activate(struct api_request *r)
{
	char name[STREAM_SCHEMA_NAME_MAX + 1];
	uint32_t number;
	const struct catalogue_schema *schema = schema_of_request(r, name);
	if (!schema || !schema_version_param(r, schema, &number)) return;
	if (number)
		api_schema_roll_out(r, name, number, &(struct buf) { 0 });
	else
		api_refuse(r, JS_BAD_REQUEST, "version is required, a number from 1");
}

static void schema_answer_deleted(struct api_request *r)
{
	struct buf b = { 0 };
	json_put_bool(&b, "success", true);
	api_answer(r, &b);
}

static void schema_delete_done(struct catalogue_req *q)
{
	struct api_request *r = CONTAINER_OF(q, struct api_request, catalogue_req);
	if (q->result == OK)
		api_after_spread(r, schema_answer_deleted);
	else
		api_schema_refuse_err(r, q->result);
}

void api_schema_delete(struct api_request *r)
{
	char name[STREAM_SCHEMA_NAME_MAX + 1];
	size_t count;
	if (!schema_of_request(r, name)) return;
	struct station **attached = api_attached_stations(r, name, &count);
	if (count) {
		struct buf station = { 0 };
		if (stations_keep_visible(r, attached, count))
			station_name_external(&station, station_stream_name(attached[0]), NULL);
		else
			buf_append_str(&station, "a station that the user may not see");
		(void)js_error_set(&r->error, JS_SCHEMA_ATTACHED, "%s is attached to %.128s", name, buf_str(&station));
		buf_deinit(&station);
		api_fail(r);
	} else {
		r->catalogue_req = (struct catalogue_req) { .done = schema_delete_done };
		catalogue_schema_delete(r->api->catalogue, r->account->name, slice_of_str(name), &r->catalogue_req);
	}
	mem_free(attached);
}
