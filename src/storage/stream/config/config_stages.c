/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of a stream that only Thebes has. They are keys `thebes.*` of its metadata, because every NATS client
 * can set these. js_settings.c keeps them in an update. The metadata stays as it is; stream_config.stages is derived from it. */
#include "config/config_internal.h"

#include <jansson.h>

#include "thebes/setting_table.h"

/* The keys that are not the value of a row of station_settings.def. */
static const struct setting other_keys[] = {
	{ .type = SETTING_NUMBER,
		.min = 1,
		.max = UINT32_MAX,
		IN_METADATA("thebes.schema_version", schema.version,
			"a number; the server sets it to the active version") },
	{ .type = SETTING_FLAG, IN_METADATA("thebes.dead_letters", dead_letters.is_on, "on or off") },
	{ .type = SETTING_WORD,
		.value = "on|off",
		IN_METADATA("thebes.dead_letters.expired", dead_letters.ignores_expired, "on or off") },
	{ .type = SETTING_TEXT,
		.max = 159,
		IN_METADATA("thebes.dead_letters.copy_to", dead_letters.copy_to, "a subject of up to 159 bytes") },
	{ .type = SETTING_WORD, .value = "off|key", IN_METADATA("thebes.retention", keys.is_on, "key or off") },
	{ .type = SETTING_NUMBER,
		.min = 1,
		.max = 10000,
		IN_METADATA(
			"thebes.retention.partitions", keys.partitions, "the number of partitions of the station") },
	{ .type = SETTING_NUMBER,
		.min = 1,
		.max = 10000,
		IN_METADATA(
			"thebes.by_name.partitions", by_name.partitions, "the number of partitions of the station") },
};

static const struct setting *stage_key_find(const char *key)
{
	for (const struct setting *row = station_settings; row->key; row++)
		if (row->metadata && strcmp(key, row->metadata) == 0) return row;
	for (size_t i = 0; i < COUNT_OF(other_keys); i++)
		if (strcmp(key, other_keys[i].metadata) == 0) return &other_keys[i];
	return NULL;
}

static bool stage_word_parse(struct slice words, struct slice value, void *field)
{
	struct slice word;
	for (int i = 0; setting_next_word(&words, &word); i++) {
		if (!slice_eq(value, word)) continue;
		memcpy(field, &i, sizeof i);
		return true;
	}
	return false;
}

bool retry_delays_parse(struct slice text, struct retry_delays *out)
{
	struct retry_delays delays = { 0 };
	for (bool has_more = text.n > 0; has_more;) {
		const ptrdiff_t comma = slice_find(text, ',');
		const struct slice item = comma < 0 ? text : slice_first(text, (size_t)comma);
		int64_t ns;
		if (delays.count == RETRY_DELAYS_MAX || duration_parse(item, &ns) != OK ||
			(uint64_t)ns > RETRY_DELAY_MAX_NS)
			return false;
		delays.ns[delays.count++] = ns;
		has_more = comma >= 0;
		text = slice_from(text, item.n + 1);
	}
	*out = delays;
	return true;
}

void retry_delays_print(struct buf *b, const struct retry_delays *delays)
{
	for (size_t i = 0; i < delays->count; i++) {
		if (i) buf_append_byte(b, ',');
		duration_print(b, delays->ns[i]);
	}
}

/* Returns false, and leaves the field as it is, if the value is invalid. */
static bool stage_key_parse(const struct setting *row, struct slice value, struct stream_stages *stages)
{
	void *field = (char *)stages + row->offset;
	int64_t n = 0;
	ASSERT(row->expected); /* IN_METADATA has set the offset */
	switch (row->type) {
	case SETTING_FLAG: return stage_word_parse(SLICE("off|on"), value, field);
	case SETTING_WORD: return stage_word_parse(slice_of_str(row->value), value, field);
	case SETTING_TEXT:
		if ((int64_t)value.n > row->max) return false;
		if (value.n) memcpy(field, value.p, value.n);
		return true;
	case SETTING_DURATION: /* 0 keeps the default */
		if (slice_eq(value, SLICE("0"))) return true;
		if (row->zero_word && slice_eq_str(value, row->zero_word)) {
			memcpy(field, &n, sizeof n);
			return true;
		}
		if (duration_parse(value, &n) != OK) return false;
		if (n == 0) return true;
		break;
	case SETTING_NUMBER:
	case SETTING_SIZE:
		if (slice_to_i64(value, &n) != OK) return false;
		break;
	case SETTING_DURATIONS: return retry_delays_parse(value, field);
	case SETTING_TEXTS: UNREACHABLE();
	}
	if (n < (row->metadata_min ? row->metadata_min : row->min) || n > setting_max(row)) return false;
	memcpy(field, &n, sizeof n);
	return true;
}

static bool stage_key_read(struct stream_stages *stages, const char *key, struct slice value, struct js_error *e)
{
	const struct setting *row = stage_key_find(key);
	if (!row)
		return js_error_set(e, JS_STREAM_CONFIG,
			"metadata %.100s is not a setting of this server; keys that begin with thebes. are reserved",
			key);
	return stage_key_parse(row, value, stages) ||
	       js_error_set_field(e, JS_STREAM_CONFIG, row->key, "metadata %s must be %s", key, row->expected);
}

static void stages_set_defaults(struct stream_stages *stages)
{
	*stages = (struct stream_stages) { 0 };
	for (const struct setting *row = station_settings; row->key; row++) {
		if (!row->metadata || !setting_is_numeric(row)) continue;
		uint64_t number = setting_absent_number(row);
		memcpy((char *)stages + row->offset, &number, sizeof number);
	}
}

bool config_stages_parse(struct stream_config *c, struct js_error *e)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : NULL, *value;
	const char *key;
	bool are_valid = true;
	stages_set_defaults(&c->stages);
	c->stages.has_acks = json_object_get(metadata, ACKS_KEY) != NULL;
	json_object_foreach(metadata, key, value)
	{
		if (!slice_has_prefix(slice_of_str(key), SLICE("thebes."))) continue;
		if (!stage_key_read(&c->stages, key, slice_of_str(json_string_value(value)), e)) are_valid = false;
	}
	json_decref(metadata);
	return are_valid;
}
