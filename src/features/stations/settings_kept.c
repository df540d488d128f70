/* SPDX-License-Identifier: Apache-2.0 */
/* A default that replaces the retention, replicas, retry policy or DLQ settings of an existing object can lose messages.
 * So a declaration that omits one of these keeps the object's value. */
#include "station_operation.h"
#include "settings.h"

static const struct {
	const char *retention, *key;
} kept_limits[] = { { "age", "max_age" }, { "messages", "max_msgs" }, { "bytes", "max_bytes" } };

static const struct kept_setting {
	const char *key;
	const char *retention; /* without which it does not apply; NULL: any */
} kept_of_station[] = { { "replicas", NULL }, { "needs_group", "ack" }, { "keep_finished", "ack" },
	{ "tombstone_age", "key" }, { "default_max_deliveries", NULL }, { "default_retry_delay", NULL },
	{ "dead_letters", NULL }, { "dls_max_age", NULL }, { "dls_max_count", NULL }, { "dls_max_bytes", NULL },
	{ "dls_full", NULL } };

static const char *const kept_of_group[] = { "max_deliveries", "retry_delay", "backoff" };

static bool kept_setting_applies(const struct kept_setting *row, json_t *settings)
{
	return !row->retention || json_field_is(settings, "retention", row->retention);
}

bool setting_is_kept(const char *key, json_t *settings)
{
	for (size_t i = 0; i < COUNT_OF(kept_of_station); i++)
		if (strcmp(key, kept_of_station[i].key) == 0)
			return kept_setting_applies(&kept_of_station[i], settings);
	for (size_t i = 0; i < COUNT_OF(kept_of_group); i++)
		if (strcmp(key, kept_of_group[i]) == 0) return true;
	return strcmp(key, "retention") == 0;
}

static void setting_keep(json_t *wanted, json_t *named, json_t *existing, const char *key)
{
	if (json_object_get(named, key)) return;
	(void)json_object_del(wanted, key);
	(void)json_object_set(wanted, key, json_object_get(existing, key));
}

/* A limit that is named decides the retention. The limits that NATS clients add to ack or key cannot be declared. */
static void retention_keep(json_t *wanted, json_t *named, json_t *existing)
{
	for (size_t i = 0; i < COUNT_OF(kept_limits); i++)
		if (json_object_get(named, kept_limits[i].key)) return;
	const bool is_named = json_object_get(named, "retention") != NULL;
	const bool has_limits =
		!json_field_is(existing, "retention", "ack") && !json_field_is(existing, "retention", "key");

	setting_keep(wanted, named, existing, "retention");
	for (size_t i = 0; i < COUNT_OF(kept_limits); i++)
		if (is_named ? json_field_is(wanted, "retention", kept_limits[i].retention) : has_limits)
			setting_keep(wanted, named, existing, kept_limits[i].key);
}

void station_settings_keep(json_t *wanted, json_t *named, json_t *existing)
{
	const bool declares_queue = json_object_get(wanted, "needs_group") && !json_object_get(named, "needs_group");
	const bool implies_ack = json_object_get(wanted, "retention") && !json_object_get(named, "retention");
	const bool is_queue = json_field_is(existing, "retention", "ack") && json_get_flag(existing, "needs_group");
	/* A station that becomes a queue gets the settings of one. `existing` is empty if the user may not see it. */
	const bool becomes_queue = (declares_queue || implies_ack) && !is_queue;
	if (becomes_queue && json_object_size(existing)) {
		struct settings s = { .given = wanted };
		settings_give_default(&s, "dls_max_age");
		settings_give_default(&s, "dls_full");
	}
	json_t *decided = json_copy(becomes_queue ? wanted : named);

	retention_keep(wanted, decided, existing);
	for (const struct kept_setting *row = kept_of_station; row < kept_of_station + COUNT_OF(kept_of_station); row++)
		if (kept_setting_applies(row, wanted)) setting_keep(wanted, decided, existing, row->key);
	if (json_field_is(wanted, "dead_letters", "all") && !json_object_get(named, "dls_full"))
		json_field_set(wanted, "dls_full", json_string("discard")); /* `all` excludes `hold` */
	json_decref(decided);
}

void group_settings_keep(json_t *wanted, json_t *named, json_t *existing)
{
	for (size_t i = 0; i < COUNT_OF(kept_of_group); i++) setting_keep(wanted, named, existing, kept_of_group[i]);
	if (json_object_get(named, "ack_wait") && !json_object_get(named, "backoff"))
		(void)json_object_del(wanted, "backoff"); /* which sets the ack wait too */
}

/* STREAM.CREATE itself keeps the settings in the metadata that a request omits, and STATION.CREATE the replicas. */
json_t *station_retention_of(json_t *config)
{
	json_t *all = station_settings_of(config, true);
	json_t *retention = json_pack("{s:O,s:O*}", "retention", json_object_get(all, "retention"), "needs_group",
		json_object_get(all, "needs_group"));
	for (size_t i = 0; i < COUNT_OF(kept_limits); i++)
		(void)json_object_set(retention, kept_limits[i].key, json_object_get(all, kept_limits[i].key));
	json_decref(all);
	return retention;
}
