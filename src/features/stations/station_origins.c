/* SPDX-License-Identifier: Apache-2.0 */
/* Stations that mirror or source other stations and streams: finds the partitions of the origins, and gives each partition
 * of the station its part of them. The member "origins" of a request is { "mirror": boolean, "names": [], "source": {} },
 * where "source" has the members that every source of a stream gets besides its name. With "takes_limits", a new mirror
 * gets the limits of its origin. */
#include "station_operation.h"
#include "settings.h"

/* ---- settings ---- */

static const char *const limit_keys[] = { "max_age", "max_msgs", "max_bytes" };

/* A tier is there to keep messages, so it decides too. */
static bool settings_decide_retention(const struct settings *s)
{
	for (size_t i = 0; i < COUNT_OF(limit_keys); i++)
		if (settings_have(s, limit_keys[i])) return true;
	return settings_have(s, "retention") || *json_get_text(s->given, "tier");
}

bool origins_settings_add(struct settings *s, json_t *request)
{
	static const char *const details[] = { "origin_domain", "origin_api", "origin_filter", "origin_seq" };
	bool is_mirror = settings_have(s, "mirror"), has_origins = is_mirror || settings_have(s, "sources");
	const char *mirror = settings_name(s, "mirror"), *sources = settings_name(s, "sources");
	for (size_t i = 0; i < COUNT_OF(details); i++)
		if (!has_origins && settings_have(s, details[i]))
			return settings_refuse(
				s, details[i], "%s goes with %s or %s", settings_name(s, details[i]), mirror, sources);
	if (!has_origins) return true;
	if (is_mirror && (settings_have(s, "sources") || settings_have(s, "subjects")))
		return settings_refuse(
			s, "subjects", "a mirror has neither %s nor %s", sources, settings_name(s, "subjects"));
	if (settings_have(s, "origin_domain") && settings_have(s, "origin_api"))
		return settings_refuse(s, "origin_domain", "give either %s or %s", settings_name(s, "origin_domain"),
			settings_name(s, "origin_api"));
	json_t *source = json_object();
	json_t *api = settings_have(s, "origin_domain")
			      ? json_sprintf("$JS.%s.API", json_get_text(s->given, "origin_domain"))
			      : json_incref(json_object_get(s->given, "origin_api"));
	if (api) json_field_set(source, "external", json_pack("{s:o}", "api", api));
	(void)json_object_set(source, "filter_subject", json_object_get(s->given, "origin_filter"));
	(void)json_object_set(source, "opt_start_seq", json_object_get(s->given, "origin_seq"));
	json_t *names = is_mirror ? json_pack("[O]", json_object_get(s->given, "mirror"))
				  : json_incref(json_object_get(s->given, "sources"));
	json_field_set(
		request, "origins", json_pack("{s:b,s:o,s:o}", "mirror", is_mirror, "names", names, "source", source));
	if (is_mirror && !api && !settings_decide_retention(s))
		json_field_set(json_object_get(request, "origins"), "takes_limits", json_true());
	return api || !json_get_field(s->given, "origin_domain") ||
	       settings_refuse(s, "origin_domain", "%s is not UTF-8", settings_name(s, "origin_domain"));
}

/* ---- the streams of the origins ---- */

/* Appends the partitions of the station with this name to "streams", or else the stream. Returns false if there is neither. */
static bool origin_add_streams(json_t *streams, const char *name, json_t *existing)
{
	struct buf stream = { 0 };
	size_t before = json_array_size(streams);
	for (unsigned number = 1; number <= STATION_PARTITIONS_MAX; number++) {
		buf_clear(&stream);
		station_name_internal(&stream, slice_of_str(name), number);
		if (!json_object_get(existing, buf_str(&stream))) break;
		(void)json_array_append_new(streams, json_string(buf_str(&stream)));
	}
	if (json_array_size(streams) == before && json_object_get(existing, name))
		(void)json_array_append_new(streams, json_string(name));
	buf_deinit(&stream);
	return json_array_size(streams) > before;
}

static bool origin_name_take(struct station_operation *op, unsigned item, json_t *name)
{
	(void)item;
	(void)json_object_set_new(op->list.names, json_string_value(name), json_true());
	return true;
}

static void origins_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *origins = json_object_get(op->request, "origins"), *names = json_object_get(origins, "names");
	(void)item;
	if (!operation_check(op, answer, "origins")) return;
	json_t *streams = json_array();
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		if (!name || !origin_add_streams(streams, name, op->list.names))
			operation_fail(op, JS_STATION_NOT_FOUND, "%s", name ? name : "");
	}
	json_field_set(origins, "streams", streams);
}

/* The name of an origin elsewhere is that of a stream. */
void origins_find(struct station_operation *op)
{
	json_t *origins = json_object_get(op->request, "origins");
	const struct list_scan scan = { .key = "streams", .take = origin_name_take, .done = origins_listed };
	if (json_get_field(origins, "source.external")) {
		(void)json_object_set(origins, "streams", json_object_get(origins, "names"));
	} else if (origins) {
		op->list.names = json_object();
		operation_scan(op, 0, &scan, "STREAM.NAMES");
	}
}

void origins_set_partitions(struct station_operation *op)
{
	json_int_t count = (json_int_t)json_array_size(json_get_field(op->request, "origins.streams"));
	if (!json_get_flag(op->request, "origins.mirror")) return;
	if (count == 0 || count > STATION_PARTITIONS_MAX || json_get_number(op->request, "partitions") > count)
		operation_fail(op, JS_STATION_REQUEST, "a mirror has as many partitions as its origin");
	else
		json_field_set(op->request, "partitions", json_integer(count));
}

/* A user may be allowed to copy a stream without seeing its settings. The mirror then has no limit. */
static void origin_limits_read(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *config = json_object_get(op->request, "config"), *origin = json_object_get(answer, "config");
	(void)item;
	if (reply_is_error(answer, JS_STATION_DENIED) || !operation_check(op, answer, "origins")) return;

	for (size_t i = 0; i < COUNT_OF(limit_keys); i++)
		(void)json_object_set(config, limit_keys[i], json_object_get(origin, limit_keys[i]));
	const long long age_ns = json_get_number(config, "max_age");
	if (age_ns > 0 && json_get_number(config, "duplicate_window") > age_ns)
		json_field_set(config, "duplicate_window", json_integer(age_ns));
}

void origins_take_limits(struct station_operation *op)
{
	const char *first = json_string_value(json_array_get(json_get_field(op->request, "origins.streams"), 0));
	if (first && json_get_flag(op->request, "origins.takes_limits") && json_get_field(op->request, "config"))
		operation_call(op, 0, NULL, origin_limits_read, "STREAM.INFO.%s", first);
}

/* ---- one partition ---- */

static json_t *origin_source_new(const struct station_operation *op, json_t *stream)
{
	json_t *given = json_get_field(op->request, "origins.source");
	json_t *source = json_is_object(given) ? json_deep_copy(given) : json_object();
	(void)json_object_set(source, "name", stream);
	return source;
}

/* The Memphis SDKs read the subjects of their own partition, so a mirror moves those of the origin's there. */
static void config_set_mirror(json_t *config, json_t *source)
{
	const char *origin = json_get_text(source, "name");
	unsigned partition;
	struct buf name = { 0 };
	station_name_external(&name, slice_of_str(origin), &partition);
	if (partition)
		json_field_set(config, "subject_transform",
			json_pack("{s:o,s:o}", "src", json_sprintf("%s.>", origin), "dest",
				json_sprintf("%s.>", json_get_text(config, "name"))));
	json_field_set(config, "mirror", source);
	(void)json_object_del(config, "subjects");
	buf_deinit(&name);
}

void config_set_origins(json_t *config, const struct station_operation *op, unsigned part, unsigned part_count)
{
	json_t *streams = json_get_field(op->request, "origins.streams");
	bool is_added = part >= (unsigned)json_get_number(op->result, "previous_partitions") &&
			json_get_number(op->result, "previous_partitions") > 0;
	if (is_added) (void)json_object_del(config, "sources"); /* the other partitions have them */
	if (json_get_flag(op->request, "origins.mirror")) {
		config_set_mirror(config, origin_source_new(op, json_array_get(streams, part)));
	} else if (streams && !is_added) {
		json_t *sources = json_array();
		for (size_t i = part; i < json_array_size(streams); i += part_count)
			(void)json_array_append_new(sources, origin_source_new(op, json_array_get(streams, i)));
		json_field_set(config, "sources", sources);
	}
}

/* ---- promotion ---- */

void config_promote(json_t *config, bool is_station)
{
	if (!json_get_field(config, "mirror")) return;
	json_t *own = json_sprintf("%s.>", json_get_text(config, "name"));
	if (is_station && json_equal(own, json_get_field(config, "subject_transform.dest")))
		(void)json_object_del(config, "subject_transform");
	if (is_station) json_field_set(config, "subjects", json_pack("[O]", own));
	(void)json_object_del(config, "mirror");
	(void)json_object_del(config, "mirror_direct");
	json_decref(own);
}
