/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the requests with a column AUDIT into entries of the audit log, on the node that has made the change. */
#include <jansson.h>
#include <stdlib.h>

#include "thebes/audit.h"
#include "thebes/auth_principal.h"
#include "thebes/auth_requests.h"
#include "thebes/base/inbox_tokens.h"
#include "thebes/consumer_message.h"
#include "thebes/js_reply.h"
#include "thebes/objects.h"
#include "thebes/requests/audit.h"
#include "thebes/station_requests.h"

/* ---- details ---- */

static void details_add_value(struct buf *details, const json_t *value)
{
	char *text = value && !json_is_string(value) ? json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY) : NULL;
	const size_t start = details->n;
	buf_append_str(details, text ? text : value ? json_string_value(value) : "none");
	inbox_tokens_hide_from(details, start);
	free(text);
}

static void details_add_key(struct buf *details, const char *prefix, const char *key)
{
	buf_printf(details, "%s%s%s", details->n ? ", " : "", prefix, key);
}

static void details_add_members(struct buf *details, const json_t *object, const char *keys)
{
	struct buf key = { 0 };
	while (*keys) {
		size_t n = strcspn(keys, " ");
		buf_clear(&key);
		buf_append(&key, keys, n);
		keys += n + (keys[n] == ' ');
		const json_t *value = js_json_get(object, buf_str(&key));
		if (!value) continue;
		details_add_key(details, "", buf_str(&key));
		buf_append_byte(details, ' ');
		details_add_value(details, value);
	}
	buf_deinit(&key);
}

/* Descriptions and the metadata of applications may hold anything, so only their keys are named. */
static void details_add_difference(
	struct buf *details, const char *key, const json_t *before, const json_t *after, bool is_metadata)
{
	bool is_setting =
		is_metadata ? slice_has_prefix(slice_of_str(key), SLICE("thebes.")) : strcmp(key, "description") != 0;
	if (json_equal(before, after) || details->n > AUDIT_DETAILS_BYTES_MAX) return;
	details_add_key(details, is_metadata && !is_setting ? "metadata " : "", key);
	if (!is_setting) return;
	buf_append_byte(details, ' ');
	details_add_value(details, before);
	buf_append_str(details, " -> ");
	details_add_value(details, after);
}

static void details_add_differences(struct buf *details, json_t *before, json_t *after, bool is_metadata)
{
	const char *key;
	json_t *value;
	json_object_foreach(after, key, value)
	{
		if (is_metadata || strcmp(key, "metadata") != 0)
			details_add_difference(details, key, json_object_get(before, key), value, is_metadata);
	}
	json_object_foreach(before, key, value)
	{
		if ((is_metadata || strcmp(key, "metadata") != 0) && !json_object_get(after, key))
			details_add_difference(details, key, value, NULL, is_metadata);
	}
}

static void change_compare(struct api_request *r, struct slice before_text, struct slice after_text)
{
	json_t *before = js_json_load_reply(before_text), *after = js_json_load_reply(after_text);
	struct buf *details = &r->change.details;
	details_add_differences(details, before, after, false);
	details_add_differences(details, json_object_get(before, "metadata"), json_object_get(after, "metadata"), true);
	r->change.action = "change";
	r->change.is_settled = details->n == 0;
	json_decref(before);
	json_decref(after);
}

void api_change_compare_stream(struct api_request *r, const struct stream_config *current)
{
	struct buf before = { 0 }, after = { 0 };
	if (!audit_of_api(r->api)) return;
	stream_config_print(&before, current);
	stream_config_print(&after, &r->config);
	change_compare(r, buf_slice(&before), buf_slice(&after));
	buf_deinit(&before);
	buf_deinit(&after);
}

/* Clients create temporary consumers for each read, and durable ones again at each start. */
void api_change_before_consumer(struct api_request *r, const struct station *s)
{
	const struct consumer *c = consumers_find(station_consumers(s), slice_of_str(r->consumer));
	r->change.is_settled = !r->consumer || (c && !consumer_is_durable(c));
	if (c && audit_of_api(r->api)) consumer_settings_print(&r->change.settings, c);
}

void api_change_after_consumer(struct api_request *r, const struct consumer *c)
{
	struct buf after = { 0 };
	if (!consumer_is_durable(c)) r->change.is_settled = true;
	if (!r->change.is_settled && r->change.settings.n) {
		consumer_settings_print(&after, c);
		change_compare(r, buf_slice(&r->change.settings), buf_slice(&after));
	}
	audit_record_request(r, SLICE_NULL, false);
	buf_deinit(&after);
}

/* ---- entries ---- */

static void event_name_stream(struct audit_event *event, struct buf *name, const struct api_request *r, bool is_whole)
{
	struct buf first = { 0 };
	station_name_external(name, slice_of_str(r->stream), &event->partition);
	station_name_internal(&first, buf_slice(name), 1);
	bool is_station = event->partition ||
			  (is_whole && !catalogue_find(r->api->catalogue, r->account->name, slice_of_str(r->stream)) &&
				  catalogue_find(r->api->catalogue, r->account->name, buf_slice(&first)));
	event->kind = is_station ? "station" : "stream";
	event->name = is_station ? buf_slice(name) : slice_of_str(r->stream);
	buf_deinit(&first);
}

/* A restore puts a quota as an object, whose name is a digest. */
static void event_name_quota_object(struct audit_event *event, struct buf *name, const struct api_request *r)
{
	const struct object *o = object_find(r->api->catalogue, SLICE("quota"), r->account->name, event->name);
	if (!o) return;
	json_t *fields = js_json_load_reply(o->json);
	const struct slice named = json_get_slice(fields, json_get_field(fields, "user") ? "user" : "account");
	buf_append_slice(name, named.n ? named : r->account->name);
	event->name = buf_slice(name);
	json_decref(fields);
}

/* `name` and `group` are empty buffers for the event. */
static void event_name_target(struct audit_event *event, enum change_target target, const struct api_request *r,
	json_t *request, json_t *answer, struct buf *name, struct buf *group)
{
	static const char *const kinds[] = { [CHANGE_OF_GROUP] = "group",
		[CHANGE_OF_MESSAGE] = "message",
		[CHANGE_OF_DEAD_LETTER] = "dead-letter",
		[CHANGE_OF_SCHEMA] = "schema",
		[CHANGE_OF_FUNCTION] = "function",
		[CHANGE_OF_FLOW] = "flow",
		[CHANGE_OF_TAG] = "tag",
		[CHANGE_OF_TIER] = "tier",
		[CHANGE_OF_USER] = "user",
		[CHANGE_OF_NODE] = "node",
		[CHANGE_OF_CLUSTER] = "cluster",
		[CHANGE_OF_REGION] = "region",
		[CHANGE_OF_CLIENT] = "client",
		[CHANGE_OF_QUOTA] = "quota",
		[CHANGE_OF_ACCOUNT] = "account" };
	switch (target) {
	case CHANGE_OF_GROUP:
		consumer_group_print_name(group, slice_of_str(r->consumer));
		event->group = buf_slice(group);
		event_name_stream(event, name, r, false);
		break;
	case CHANGE_OF_STREAM:
	case CHANGE_OF_STATION:
	case CHANGE_OF_MESSAGE:
	case CHANGE_OF_DEAD_LETTER: event_name_stream(event, name, r, target == CHANGE_OF_STATION); break;
	case CHANGE_OF_SCHEMA:
		station_name_external(name, slice_of_str(r->stream), NULL);
		event->name = buf_slice(name);
		break;
	case CHANGE_OF_FLOW:
	case CHANGE_OF_TAG:
	case CHANGE_OF_TIER:
	case CHANGE_OF_ACCOUNT:
	case CHANGE_OF_FUNCTION: event->name = slice_of_str(r->stream); break;
	case CHANGE_OF_USER: event->name = slice_of_str(json_get_text(answer, "name")); break;
	case CHANGE_OF_QUOTA:
		event->name = json_get_slice(answer, json_get_field(answer, "user") ? "user" : "account");
		break;
	case CHANGE_OF_OBJECT:
		event->kind = r->stream;
		event->name = slice_of_str(r->consumer);
		if (strcmp(r->stream, kinds[CHANGE_OF_QUOTA]) == 0) event_name_quota_object(event, name, r);
		break;
	case CHANGE_OF_NODE: event->name = slice_of_str(json_string_value(js_json_get(request, "peer"))); break;
	case CHANGE_OF_CLUSTER:
	case CHANGE_OF_REGION:
	case CHANGE_OF_CLIENT: break;
	}
	if (kinds[target]) event->kind = kinds[target];
}

static json_t *change_load(struct slice text, bool is_needed)
{
	return is_needed && text.n ? js_json_load(text, &(struct js_error) { 0 }) : NULL;
}

/* Buckets and object stores purge by subject whenever an application deletes something. */
static enum audit_section change_section(
	const struct api_request *r, const struct change_row *row, const json_t *request)
{
	struct slice stream = slice_of_str(r->stream);
	bool is_bucket = slice_has_prefix(stream, SLICE("KV_")) || slice_has_prefix(stream, SLICE("OBJ_"));
	bool is_use = row->kind == CHANGE_IS_USE || (row->target == CHANGE_OF_STREAM && is_bucket &&
							    json_string_length(js_json_get(request, "filter")));
	struct slice user = lineage_decode(buf_slice(&r->change.actor)).user;
	if (r->rights & RELAY_BY_MANAGEMENT ||
		(!(r->rights & RELAY_FOR_REMOTE_USER) && !auth_needs_principal(r->account, user) &&
			auth_user_is_management(r->account, user)))
		return is_use ? AUDIT_USE : AUDIT_SETUP;
	return is_use ? AUDIT_OTHERS_USE : AUDIT_OTHERS_SETUP;
}

void audit_record_request(struct api_request *r, struct slice answer_text, bool is_outcome_unknown)
{
	const struct change_row *row = audit_of_api(r->api) && !r->change.is_settled ? r->row->audit : NULL;
	if (!row) return;
	r->change.is_settled = true;
	json_t *request = change_load(buf_slice(&r->body), *row->of_request || row->target == CHANGE_OF_NODE);
	json_t *answer = change_load(answer_text, *row->of_answer || row->target == CHANGE_OF_USER);
	struct buf name = { 0 }, group = { 0 };
	details_add_members(&r->change.details, request, row->of_request);
	details_add_members(&r->change.details, answer, row->of_answer);
	struct audit_event event = { .account = r->account->name,
		.section = change_section(r, row, request),
		.action = r->change.action ? r->change.action : row->action,
		.details = buf_slice(&r->change.details),
		.actor = buf_slice(&r->change.actor),
		.is_outcome_unknown = is_outcome_unknown };
	event_name_target(&event, row->target, r, request, answer, &name, &group);
	audit_record(audit_of_api(r->api), &event);
	buf_deinit(&name);
	buf_deinit(&group);
	json_decref(request);
	json_decref(answer);
}
