/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of a station as the configuration of its streams, and back. Only settings that depend on each other, or
 * have no single place in a configuration, need code here. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/base/values.h"
#include "thebes/js_settings.h"
#include "thebes/station.h"
#include "thebes/station_keys.h"
#include "thebes/station_queue.h"
#include "thebes/stream/replicas.h"
#include "thebes/wire.h"

enum { DEDUP_MS_MIN = 100, DEDUP_HOURS_MAX = 24 }; /* as in station_config */
enum { REPLICAS_SENT_MAX = 100 };                  /* the server refuses far fewer */

#define DEAD_LETTERS_KEY "thebes.dead_letters"
#define EXPIRED_KEY "thebes.dead_letters.expired"

/* ---- retention ---- */

/* The retentions that have a limit, in the order of station_options.retention. Setting and configuration share the key.
 * A station may have several limits; the first of them names its retention. */
static const struct limit {
	const char *retention, *key;
} limits[] = { [STATION_AGE] = { "age", "max_age" },
	[STATION_MESSAGES] = { "messages", "max_msgs" },
	[STATION_BYTES] = { "bytes", "max_bytes" } };

/* Without a retention, the first limit that is given implies one. */
static unsigned retention_of(const struct settings *s)
{
	for (unsigned i = 0; i < COUNT_OF(limits); i++)
		if (json_field_is(s->given, "retention", limits[i].retention)) return i;
	for (unsigned i = 0; i < COUNT_OF(limits) && !settings_have(s, "retention"); i++)
		if (settings_number(s, limits[i].key) > 0) return i;
	return STATION_ACK_BASED;
}

/* Like ack, the retentions key and forever have no limit, and retention_of returns STATION_ACK_BASED for them. */
static bool is_by_key(const struct settings *s) { return json_field_is(s->given, "retention", "key"); }

/* Refuses the settings of the retention key for other stations. */
static bool key_settings_check(struct settings *s, bool has_keys)
{
	for (const struct setting *row = station_settings; row->key && !has_keys; row++)
		if (settings_have(s, row->key) && slice_eq_str(SLICE("key"), row->needs_word))
			return settings_refuse(s, row->key, "%s goes with %s key", settings_name(s, row->key),
				settings_name(s, row->needs));
	return true;
}

/* Refuses the settings of the retention ack for other stations. */
static bool ack_settings_check(struct settings *s, bool has_acks)
{
	const char *key = json_get_flag(s->given, "needs_group")       ? "needs_group"
			  : json_get_number(s->given, "keep_finished") ? "keep_finished"
								       : NULL;
	return has_acks || !key ||
	       settings_refuse(s, key, "%s goes with %s ack", settings_name(s, key), settings_name(s, "retention"));
}

static void config_set_keys(json_t *config, const struct settings *s)
{
	if (!is_by_key(s)) return;
	config_set_metadata(config, RETENTION_KEY, "key");
	json_field_set(config, "retention", json_string("limits"));
	json_field_set(config, "max_msgs_per_subject", json_integer(1));
	json_field_set(config, "allow_msg_ttl", json_true());
}

static bool config_is_by_key(json_t *config)
{
	return slice_eq_str(SLICE("key"), config_metadata(config, RETENTION_KEY));
}

static uint64_t limit_value(const struct settings *s, unsigned retention)
{
	uint64_t value = settings_number(s, limits[retention].key);
	return retention == STATION_AGE ? value / NS_PER_S * NS_PER_S : value;
}

static void config_set_limit(json_t *config, unsigned limit, uint64_t value /* 0: none */)
{
	const json_int_t none = limit == STATION_AGE ? 0 : -1;
	ASSERT(value <= INT64_MAX);
	json_field_set(config, limits[limit].key, json_integer(value ? (json_int_t)value : none));
}

/* Replaces all limits. */
static void config_set_retention(json_t *config, const struct settings *s)
{
	json_field_set(
		config, "retention", json_string(json_field_is(s->given, "retention", "ack") ? "interest" : "limits"));
	for (unsigned i = 0; i < COUNT_OF(limits); i++) config_set_limit(config, i, limit_value(s, i));
}

/* Refuses a limit that is too large, or that would be rounded to none. 0 is valid if `may_be_none`. */
static bool limit_check(struct settings *s, unsigned limit, bool may_be_none)
{
	const char *name = settings_name(s, limits[limit].key), *retention = settings_name(s, "retention");
	const uint64_t value = limit_value(s, limit);
	const bool is_none = settings_have(s, limits[limit].key) && settings_number(s, limits[limit].key) == 0;
	if (value > INT64_MAX) return settings_refuse(s, limits[limit].key, "%s is too large", name);
	if (value > 0 || (is_none && may_be_none)) return true;

	(void)settings_refuse(s, limits[limit].key, "%s %s wants %s%s", retention, limits[limit].retention, name,
		limit == STATION_AGE ? " of a second or more" : "");
	if (is_none) buf_printf(&s->problem, "; %s forever has no limit", retention);
	return false;
}

static bool further_limit_check(struct settings *s, unsigned limit)
{
	const unsigned retention = retention_of(s);
	const char *name = settings_name(s, limits[limit].key), *option = settings_name(s, "retention");
	if (retention == STATION_ACK_BASED && settings_number(s, limits[limit].key) == 0) return true;
	if (retention == STATION_ACK_BASED)
		return settings_refuse(s, limits[limit].key, "%s goes with %s %s, and not with %s", name, option,
			limits[limit].retention, json_get_text(s->given, "retention"));
	if (!settings_have(s, limits[retention].key))
		return settings_refuse(s, limits[limit].key, "%s goes with %s %s, or together with %s", name, option,
			limits[limit].retention, settings_name(s, limits[retention].key));
	return limit_check(s, limit, true);
}

static bool retention_check(struct settings *s)
{
	const unsigned retention = retention_of(s);
	for (unsigned i = 0; i < COUNT_OF(limits); i++)
		if (i != retention && settings_have(s, limits[i].key) && !further_limit_check(s, i)) return false;
	return retention == STATION_ACK_BASED || limit_check(s, retention, false);
}

/* ---- other checks ---- */

static bool subjects_check(struct settings *s)
{
	json_t *subjects = json_object_get(s->given, "subjects");
	for (size_t i = 0; i < json_array_size(subjects); i++) {
		const char *subject = json_string_value(json_array_get(subjects, i));
		if (!utf8_is_valid(slice_of_str(subject)) || !subject_is_valid(slice_of_str(subject)))
			return settings_refuse(s, "subjects",
				"%s: \"%s\" is not a subject: words separated by dots, without blanks",
				settings_name(s, "subjects"), subject);
	}
	return true;
}

static bool replicas_are_number(const struct settings *s)
{
	return json_is_integer(json_object_get(s->given, "replicas"));
}

/* The settings of an answer may be sent back. Their number is then the minimum. */
static bool replicas_are_auto(const struct settings *s)
{
	return json_field_is(s->given, "replicas", AUTO_REPLICAS_WORD) || json_get_flag(s->given, "auto_replicas");
}

static bool bounds_refuse(struct settings *s, const struct setting *row)
{
	void (*print)(struct buf *, uint64_t) = row->type == SETTING_DURATION ? value_print_duration : buf_append_u64;
	if (!row->max) return settings_refuse(s, row->key, "%s is too small or too large", settings_name(s, row->key));
	(void)settings_refuse(s, row->key, "%s is ", settings_name(s, row->key));
	print(&s->problem, (uint64_t)row->min);
	buf_append_str(&s->problem, " to ");
	print(&s->problem, (uint64_t)row->max);
	if (row->zero_word)
		buf_append_str(&s->problem, ", or 0s for no limit");
	else if (row->min && setting_default(row) == 0)
		buf_printf(&s->problem, ", or %s for off", row->fallback);
	return false;
}

static bool bounds_check(struct settings *s)
{
	if (settings_have(s, "replicas") && !replicas_are_number(s) &&
		!json_field_is(s->given, "replicas", AUTO_REPLICAS_WORD))
		return settings_refuse(
			s, "replicas", "%s is a number, or " AUTO_REPLICAS_WORD, settings_name(s, "replicas"));
	for (const struct setting *row = station_settings; row->key; row++) {
		if (!setting_is_numeric(row) || !(row->min || row->max) || row->only_server_checks) continue;
		uint64_t number = settings_number(s, row->key);
		bool is_within = number >= (uint64_t)row->min && number <= (uint64_t)setting_max(row);
		if (!is_within && number != setting_default(row) && !(row->zero_word && number == 0))
			return bounds_refuse(s, row);
	}
	return true;
}

/* ---- the configuration ---- */

/* Like the names of stations, those of schemas ignore case. An empty one detaches the schema. */
static void config_set_schema(json_t *config, const struct settings *s)
{
	struct buf token = { 0 }, name = { 0 };
	station_name_internal(&token, slice_of_str(json_get_text(s->given, "schema")), 0);
	station_name_external(&name, buf_slice(&token), NULL);
	if (settings_have(s, "schema")) config_set_metadata(config, "thebes.schema", buf_str(&name));
	if (settings_have(s, "schema_mode") && (name.n || !settings_have(s, "schema")))
		config_set_metadata(config, "thebes.schema_mode", json_get_text(s->given, "schema_mode"));
	buf_deinit(&token);
	buf_deinit(&name);
}

static void config_set_batches(json_t *config, const struct settings *s)
{
	bool is_all = json_field_is(s->given, "batches", "all");
	if (!settings_have(s, "batches")) return;
	json_field_set(config, "allow_atomic", json_boolean(is_all || json_field_is(s->given, "batches", "atomic")));
	json_field_set(config, "allow_batched", json_boolean(is_all || json_field_is(s->given, "batches", "fast")));
}

static void config_set_stages(json_t *config, const struct settings *s, bool is_change)
{
	settings_write(s, station_settings, config, is_change);
	if (settings_have(s, "dead_letters") && !json_field_is(s->given, "dead_letters", "off"))
		config_set_metadata(config, DEAD_LETTERS_KEY, "on");
	if (json_field_is(s->given, "dead_letters", "failed")) config_set_metadata(config, EXPIRED_KEY, "off");
	config_set_schema(config, s);
	config_set_batches(config, s);
	config_set_keys(config, s);
}

/* ---- a new station ---- */

bool station_settings_are_given(const struct settings *s)
{
	for (const struct setting *row = station_settings; row->key; row++)
		if (row->change != SETTING_GROWS && settings_have(s, row->key)) return true;
	return settings_have(s, "promote") || settings_have(s, "take_over");
}

/* The server keeps the settings that a request leaves out, unless the marker lists them. */
static void config_mark_given(json_t *config, const struct settings *s)
{
	struct buf keys = { 0 };
	if (settings_have(s, "dead_letters")) buf_append_str(&keys, DEAD_LETTERS_KEY " " EXPIRED_KEY " ");
	if (settings_have(s, "acks")) buf_append_str(&keys, ACKS_KEY " ");
	static const char *const with_off[] = { "default_max_deliveries", "default_retry_delay", "dls_full", "protect",
		"needs_group" };
	for (size_t i = 0; i < COUNT_OF(with_off); i++)
		if (settings_have(s, with_off[i])) buf_printf(&keys, "%s ", setting_find(with_off[i])->metadata);
	if (settings_have(s, "dedup_content")) buf_append_str(&keys, setting_find("dedup_content")->metadata);
	if (keys.n) config_set_metadata(config, JS_SETTINGS_MARKER, buf_str(&keys));
	buf_deinit(&keys);
}

/* Returns the configuration of partition 1. */
static json_t *station_new_config(struct settings *s, const char *station)
{
	json_t *given = json_object_get(s->given, "subjects");
	const uint64_t age_ns = limit_value(s, STATION_AGE);
	struct slice *subjects = mem_alloc((json_array_size(given) + 1) * sizeof *subjects);
	const struct station_options o = { .name = slice_of_str(station),
		.partition = 1,
		.retention = age_ns ? STATION_AGE : STATION_ACK_BASED, /* only to bound the duplicate window */
		.retention_value = (int64_t)(age_ns / NS_PER_S),
		.idempotency_window_ms = (int64_t)(settings_number(s, "dedup") / NS_PER_MS),
		.storage = json_field_is(s->given, "storage", "memory") ? STREAM_MEMORY : STREAM_FILE,
		.replicas = (int)u64_min(settings_number(s, "replicas"), REPLICAS_SENT_MAX),
		.subjects = subjects,
		.subject_count = json_array_size(given) };
	for (size_t i = 0; i < o.subject_count; i++)
		subjects[i] = slice_of_str(json_string_value(json_array_get(given, i)));
	struct stream_config c;
	struct js_error e;
	struct buf text = { 0 };
	bool good = station_config(&c, &o, &e);
	mem_free(subjects);
	if (!good) {
		(void)settings_refuse(s, e.field, "%s", e.text);
		return NULL;
	}
	stream_config_print(&text, &c);
	json_t *config = json_loadb((const char *)text.p, text.n, 0, NULL);
	buf_deinit(&text);
	stream_config_deinit(&c);
	if (!replicas_are_number(s)) (void)json_object_del(config, "num_replicas"); /* the server chooses */
	if (replicas_are_auto(s)) config_request_auto_replicas(config);
	config_set_retention(config, s);
	config_set_stages(config, s, false);
	config_mark_given(config, s);
	return config;
}

/* A message that expires cannot wait for room in the DLQ. */
static void settings_exclude_hold(struct settings *s)
{
	if (json_field_is(s->given, "dead_letters", "all") && !settings_have(s, "dls_full"))
		json_field_set(s->given, "dls_full", json_string("discard"));
}

/* The retention is left to retention_of, since a limit or the origin of a mirror can imply another. */
static void settings_give_defaults(struct settings *s)
{
	settings_exclude_hold(s);
	for (const struct setting *row = station_settings; row->key; row++) {
		const bool applies = !row->needs_word || json_field_is(s->given, row->needs, row->needs_word);
		if (row->change == SETTING_KEPT && row->metadata && applies) settings_give_default(s, row->key);
	}
}

/* Returns the configuration of partition 1. The caller's settings remain those that the user has named. */
static json_t *station_config_with_defaults(struct settings *s, const char *station)
{
	json_t *named = s->given;
	s->given = json_copy(named);
	if (!s->existing) settings_give_defaults(s);
	json_t *config = station_new_config(s, station);
	json_decref(s->given);
	s->given = named;
	return config;
}

json_t *station_implicit_config(const char *station)
{
	struct settings s = { .given = json_pack("{s:b}", "protect", false) };
	json_t *config = station_config_with_defaults(&s, station);
	(void)json_object_del(json_object_get(config, "metadata"), JS_SETTINGS_MARKER);
	settings_deinit(&s);
	return config;
}

static bool settings_complete(struct settings *s)
{
	json_t *named = json_copy(s->given);
	const bool good = settings_expand_queue(s);
	if (good && s->existing) station_settings_keep(s->given, named, s->existing);
	json_decref(named);
	return good;
}

json_t *station_settings_to_create(struct settings *s, const char *station)
{
	uint64_t partitions = settings_number(s, "partitions");
	bool good = settings_complete(s) && settings_parse(s, station_settings) && bounds_check(s) &&
		    retention_check(s) && ack_settings_check(s, json_field_is(s->given, "retention", "ack")) &&
		    subjects_check(s) && key_settings_check(s, is_by_key(s));
	json_t *config = good ? station_config_with_defaults(s, station) : NULL,
	       *subjects = json_object_get(s->given, "subjects");
	if (!config) return NULL;
	struct buf count = { 0 };
	buf_append_u64(&count, partitions);
	if (is_by_key(s)) config_set_metadata(config, KEY_PARTITIONS_KEY, buf_str(&count));
	buf_deinit(&count);
	json_t *request = json_pack("{s:s,s:I,s:o,s:o,s:b}", "station", station, "partitions", (json_int_t)partitions,
		"config", config, "subjects", subjects ? json_incref(subjects) : json_array(), "compare",
		station_settings_are_given(s));
	if (origins_settings_add(s, request)) return request;
	json_decref(request);
	return NULL;
}

/* ---- a change ---- */

bool station_settings_check_change(struct settings *s)
{
	if (!settings_parse(s, station_settings)) return false;
	if (settings_number(s, "dedup") > SECONDS(DEDUP_HOURS_MAX * 3600))
		return settings_refuse(s, "dedup", "%s is at most %dh", settings_name(s, "dedup"), DEDUP_HOURS_MAX);
	return bounds_check(s) && subjects_check(s) && (!settings_have(s, "retention") || retention_check(s));
}

/* Returns true if the configuration has a limit after the given ones are changed. */
static bool config_keeps_a_limit(json_t *config, const struct settings *s)
{
	for (unsigned i = 0; i < COUNT_OF(limits); i++)
		if (settings_have(s, limits[i].key) ? limit_value(s, i) > 0
						    : json_get_number(config, limits[i].key) > 0)
			return true;
	return false;
}

/* A station with retention ack or key has a limit only if a NATS client has set it. */
static bool partition_check_limit(struct settings *s, unsigned limit, json_t *config, const char *label)
{
	const bool takes_limits = json_field_is(config, "retention", "limits") && !config_is_by_key(config);
	if (!limit_check(s, limit, config_keeps_a_limit(config, s))) return false;
	if (takes_limits || json_get_number(config, limits[limit].key) > 0) return true;
	return settings_refuse(s, limits[limit].key,
		"%s goes with %s %s, which %s does not have: give both to change it",
		settings_name(s, limits[limit].key), settings_name(s, "retention"), limits[limit].retention, label);
}

/* Adds, changes or removes the given limits, and keeps the others. A plain stream has no `infos`, and takes any limit. */
static bool changes_set_limits(json_t *changes, struct settings *s, json_t *infos, const char *label)
{
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		if (!settings_have(s, limits[i].key)) continue;
		if (!limit_check(s, i, true)) return false;
		for (size_t part = 0; part < json_array_size(infos); part++)
			if (!partition_check_limit(s, i, json_get_field(json_array_get(infos, part), "config"), label))
				return false;
		config_set_limit(changes, i, limit_value(s, i));
	}
	return true;
}

/* `needs_group` begins and ends with the retention ack of a station. A plain stream has no `infos`. */
static void settings_follow_retention(struct settings *s, json_t *infos)
{
	if (!settings_have(s, "retention") || settings_have(s, "needs_group") || !infos) return;
	if (!json_field_is(s->given, "retention", "ack"))
		json_field_set(s->given, "needs_group", json_false());
	else if (!json_field_is(json_array_get(infos, json_array_size(infos) - 1), "config.retention", "interest"))
		settings_give_default(s, "needs_group");
}

bool station_settings_to_update(struct settings *s, json_t *infos, const char *label, json_t *body)
{
	json_t *changes = json_pack("{s:{}}", "metadata");
	json_field_set(body, "changes", changes);
	bool has_keys = config_is_by_key(json_get_field(json_array_get(infos, 0), "config"));
	if (settings_have(s, "retention") && has_keys != is_by_key(s))
		return settings_refuse(s, "retention", "%s key can be set only for a new station, and not changed",
			settings_name(s, "retention"));
	const bool has_acks = settings_have(s, "retention") ? json_field_is(s->given, "retention", "ack")
							    : !infos || json_field_is(json_array_get(infos, 0),
										"config.retention", "interest");
	if (!key_settings_check(s, has_keys) || !ack_settings_check(s, has_acks)) return false;
	settings_follow_retention(s, infos);
	settings_exclude_hold(s);
	if (settings_have(s, "retention"))
		config_set_retention(changes, s);
	else if (!changes_set_limits(changes, s, infos, label))
		return false;
	if (settings_have(s, "dedup"))
		json_field_set(changes, "duplicate_window",
			json_integer((json_int_t)u64_max(settings_number(s, "dedup"), MILLIS(DEDUP_MS_MIN))));
	if (replicas_are_auto(s)) config_request_auto_replicas(changes);
	if (settings_have(s, "replicas")) changes_remove_unset(changes, AUTO_REPLICAS_KEY);
	if (replicas_are_number(s))
		json_field_set(changes, "num_replicas",
			json_integer((json_int_t)u64_min(settings_number(s, "replicas"), REPLICAS_SENT_MAX)));
	config_set_stages(changes, s, true);
	if (settings_have(s, "dead_letters")) {
		changes_remove_unset(changes, DEAD_LETTERS_KEY);
		changes_remove_unset(changes, EXPIRED_KEY);
	}
	if (json_get_flag(s->given, "take_over")) json_field_set(body, "take_over", json_true());
	if (json_get_flag(s->given, "promote")) json_field_set(body, "promote", json_true());
	if (settings_have(s, "subjects"))
		json_field_set(body, "subjects", json_incref(json_object_get(s->given, "subjects")));
	return true;
}

/* ---- the settings of an existing station ---- */

static void settings_add_stages(json_t *settings, json_t *config)
{
	bool is_on = slice_eq_str(SLICE("on"), config_metadata(config, DEAD_LETTERS_KEY));
	bool is_failed = slice_eq_str(SLICE("off"), config_metadata(config, EXPIRED_KEY));
	json_field_set(settings, "dead_letters", json_string(!is_on ? "off" : is_failed ? "failed" : "all"));
	settings_read(settings, station_settings, config);
	if (!json_get_field(settings, "schema")) json_field_set(settings, "schema", json_string(""));
}

json_t *station_settings_of(json_t *config, bool is_station)
{
	json_t *settings = json_pack("{s:[]}", "subjects");
	json_t *subjects = json_object_get(config, "subjects"),
	       *own = json_sprintf("%s.>", json_get_text(config, "name"));
	const char *retention = config_is_by_key(config)                       ? "key"
				: json_field_is(config, "retention", "limits") ? NULL
									       : "ack";
	for (unsigned i = 0; i < COUNT_OF(limits); i++) {
		long long value = json_get_number(config, limits[i].key);
		if (value > 0) json_field_set(settings, limits[i].key, json_integer(value));
		if (value > 0 && !retention) retention = limits[i].retention;
	}
	json_field_set(settings, "retention", json_string(retention ? retention : "forever"));
	for (size_t i = 0; i < json_array_size(subjects); i++)
		if (i > 0 || !is_station || !json_equal(own, json_array_get(subjects, i)))
			(void)json_array_append(json_object_get(settings, "subjects"), json_array_get(subjects, i));
	if (config_is_by_name(config))
		subjects_remove_name(json_object_get(settings, "subjects"), json_get_text(config, "name"));
	settings_add_stages(settings, config);
	if (config_has_auto_replicas(config)) json_field_set(settings, "auto_replicas", json_true());
	bool is_atomic = json_get_flag(config, "allow_atomic"), is_fast = json_get_flag(config, "allow_batched");
	if (is_atomic || is_fast)
		json_field_set(settings, "batches", json_string(!is_fast ? "atomic" : is_atomic ? "all" : "fast"));
	json_decref(own);
	return settings;
}
