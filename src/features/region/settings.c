/* SPDX-License-Identifier: Apache-2.0 */
/* The two configurations of a stream in a region. The frozen one lacks everything by which a stream adds or removes
 * messages by itself, and keeps the text of the other. */
#include "region_internal.h"

#include <stdlib.h>

#include "thebes/station_inbox.h"
#include "thebes/station_schema.h"
#include "thebes/stream/replicas.h"

enum { SETTINGS_BYTES_MAX = 256 * 1024 }; /* the frozen configuration has them twice, once with escapes */

bool station_is_saved(const struct station *s)
{
	return slice_has_prefix(slice_of_str(station_settings_now(s)->description), SLICE(SAVED_DESCRIPTION));
}

/* The inbox of an aggregate goes with its first source, and any other with its flow. */
static bool globs_match_inbox(struct slice globs, struct slice description)
{
	const struct slice source = inbox_first_source(description);
	return source.n && globs_match_stream(globs, source);
}

bool settings_are_in_region(struct slice name, struct slice settings, struct slice globs)
{
	if (!stream_name_is_of_inbox(name)) return globs_match_stream(globs, name);
	json_t *config = region_json_load(settings);
	const bool matches = globs_match_inbox(globs, json_get_slice(config, "description"));
	json_decref(config);
	return matches;
}

static bool description_is_of_plain_inbox(struct slice description)
{
	return slice_has_prefix(description, SLICE(INBOX_DESCRIPTION)) && inbox_aggregate(description).n == 0;
}

bool station_is_plain_inbox(const struct station *s)
{
	return station_is_inbox(s) && description_is_of_plain_inbox(slice_of_str(station_settings_now(s)->description));
}

bool settings_are_of_plain_inbox(struct slice name, struct slice settings)
{
	json_t *config = stream_name_is_of_inbox(name) ? region_json_load(settings) : NULL;
	const bool are = description_is_of_plain_inbox(json_get_slice(config, "description"));
	json_decref(config);
	return are;
}

bool station_is_in_region(const struct regions *all, const struct station *s, const struct region_state *state)
{
	const struct slice globs = buf_slice(&state->stations);
	if (station_is_plain_inbox(s))
		return station_is_frozen(s) ||
		       inbox_is_shared(all, station_account(s)->name, station_stream_name(s), state);
	if (station_is_inbox(s)) return globs_match_inbox(globs, slice_of_str(station_settings_now(s)->description));
	return !station_is_saved(s) && globs_match_stream(globs, station_stream_name(s));
}

static void settings_print(struct buf *b, const struct stream_config *c)
{
	struct stream_config borrowed = *c;
	const struct slice aggregate = inbox_aggregate(slice_of_str(c->description));
	struct buf unclaimed = { 0 };
	borrowed.revision = 0;
	borrowed.restored = (struct stream_restored) {}; /* it has an index of this region's catalogue */
	if (stream_name_is_of_inbox(slice_of_str(c->name)) &&
		slice_has_prefix(slice_of_str(c->description), SLICE(INBOX_DESCRIPTION))) {
		buf_append_str(&unclaimed, INBOX_UNCLAIMED);
		buf_append_slice(&unclaimed, aggregate);
		buf_append_byte(&unclaimed, 0);
		borrowed.description = (char *)unclaimed.p;
	}
	if (c->frozen_settings)
		buf_append_str(b, c->frozen_settings);
	else
		stream_config_encode(b, &borrowed);
	buf_deinit(&unclaimed);
}

void station_settings_print(struct buf *b, const struct station *s)
{
	struct stream_config config;
	station_config_export(&config, s, station_settings_now(s));
	settings_print(b, &config);
	stream_config_deinit(&config);
}

bool settings_parse_frozen(struct stream_config *out, const struct stream *s)
{
	const char *settings = stream_config(s)->frozen_settings;
	return settings && stream_config_parse(out, slice_of_str(settings), &(struct js_error) { 0 });
}

static void settings_take_local(json_t *config, const struct stream_config *local)
{
	static const char *const tier_keys[] = { "thebes.tier", "thebes.tier.local_max_age",
		"thebes.tier.local_max_bytes" };
	json_t *metadata = region_json_load(slice_of_str(local->metadata));
	json_t *placement = region_json_load(slice_of_str(local->placement));
	for (size_t i = 0; i < COUNT_OF(tier_keys); i++) {
		const char *value = json_string_value(json_object_get(metadata, tier_keys[i]));
		if (value || config_metadata(config, tier_keys[i])) config_set_metadata(config, tier_keys[i], value);
	}
	json_field_set(config, "num_replicas", json_integer(local->num_replicas));
	config_set_metadata(config, AUTO_REPLICAS_KEY, NULL);
	if (stream_config_has_auto_replicas(local)) config_set_auto_replicas(config, local->num_replicas);
	(void)json_object_del(config, "placement");
	if (placement) json_field_set(config, "placement", placement);
	json_decref(metadata);
}

static void settings_freeze(json_t *config, struct slice settings)
{
	static const char *const active[] = { "retention", "max_msgs", "max_bytes", "max_age", "max_msgs_per_subject",
		"discard_new_per_subject", "first_seq", "republish", "subject_delete_marker_ttl", "mirror", "sources",
		"mirror_direct" };
	for (size_t i = 0; i < COUNT_OF(active); i++) (void)json_object_del(config, active[i]);
	json_field_set(config, "thebes_frozen", json_stringn((const char *)settings.p, settings.n));
}

static bool config_from_json(struct stream_config *out, const json_t *config, struct js_error *e)
{
	char *text = json_dumps(config, JSON_COMPACT);
	bool is_valid = stream_config_parse(out, slice_of_str(text), e);
	free(text);
	return is_valid;
}

/* The writable form is always parsed, so that a promotion cannot fail on it. */
bool settings_to_config(struct stream_config *out, struct slice settings, const struct stream_config *local,
	bool is_frozen, struct js_error *e)
{
	json_t *config = settings.n <= SETTINGS_BYTES_MAX ? region_json_load(settings) : NULL;
	if (!config) return js_error_set(e, JS_STREAM_CONFIG, "its settings are invalid, or larger than 256 KiB");
	settings_take_local(config, local);
	bool is_valid = config_from_json(out, config, e);
	if (is_valid && (out->frozen_settings || out->frozen_saves || out->is_restoring)) {
		stream_config_deinit(out);
		is_valid = js_error_set(e, JS_STREAM_CONFIG, "its settings are invalid");
	}
	if (is_valid && is_frozen) {
		struct buf text = { 0 }; /* has each key in one spelling; the parser accepts others, too */
		stream_config_encode(&text, out);
		stream_config_deinit(out);
		json_decref(config);
		config = region_json_load(buf_slice(&text));
		buf_deinit(&text);
		if (!config) return js_error_set(e, JS_STREAM_CONFIG, "its settings are invalid");
		settings_freeze(config, settings);
		is_valid = config_from_json(out, config, e);
	}
	json_decref(config);
	return is_valid;
}
