/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration of a stream: reads it from JSON, fills in defaults, checks it and prints it. One table of fields drives parsing, printing and comparing, so that they agree. */
#include "config/config_internal.h"

#include <jansson.h>
#include <stdlib.h>

#include "thebes/js_json.h"
#include "thebes/js_settings.h"
#include "thebes/json.h"
#include "thebes/state.h"
#include "thebes/stream/sources.h"
#include "thebes/wire.h"

enum { NAME_MAX_BYTES = 255, DESCRIPTION_MAX_BYTES = 4096, REPLICAS_MAX = 5 };
enum { CONFIG_MAX_BYTES = 768 * 1024 }; /* with the names around it, it is one value of the state store */
static_assert((int)CONFIG_MAX_BYTES + 2 * UINT16_MAX < (int)STATE_VALUE_MAX, "a configuration is one value");

/* ---- members with a type of their own ---- */

static const struct js_fields config_fields;

static bool config_bad_type(struct js_error *e, const char *key, const char *expected)
{
	return js_fields_bad_type(e, &config_fields, key, expected);
}

/* In a list or a map, Go's decoder takes null for the empty string. */
static bool is_text_or_null(const json_t *v) { return json_is_string(v) || json_is_null(v); }

static bool subjects_parse(void *config, json_t *v, struct js_error *e)
{
	struct stream_config *c = config;
	size_t n = json_array_size(v);
	if (!json_is_array(v)) return config_bad_type(e, "subjects", "an array of strings");
	c->subjects = mem_zalloc((n + 1) * sizeof *c->subjects);
	for (size_t i = 0; i < n; i++) {
		const char *s = json_string_value(json_array_get(v, i));
		if (!s) return config_bad_type(e, "subjects", "an array of strings");
		c->subjects[c->subject_count++] = mem_strdup(s);
	}
	return true;
}

static bool subjects_is_set(const void *config) { return ((const struct stream_config *)config)->subject_count != 0; }

static void subjects_print(struct buf *b, const void *config)
{
	const struct stream_config *c = config;
	for (size_t i = 0; i < c->subject_count; i++) {
		buf_append_byte(b, i ? ',' : '[');
		json_string_print(b, slice_of_str(c->subjects[i]));
	}
	json_end_array(b);
}

static bool metadata_parse(void *config, json_t *v, struct js_error *e)
{
	char **out = &((struct stream_config *)config)->metadata;
	if (!json_is_object(v)) return config_bad_type(e, "metadata", "an object of strings");
	const char *key;
	json_t *item;
	json_object_foreach(v, key, item)
	{
		if (!is_text_or_null(item)) return config_bad_type(e, "metadata", "an object of strings");
	}
	*out = js_metadata_text(v);
	if (*out && strlen(*out) > METADATA_MAX_BYTES)
		return js_error_set(e, JS_STREAM_CONFIG, "stream metadata exceeds maximum size of 128 KiB");
	return true;
}

static bool metadata_is_set(const void *config) { return ((const struct stream_config *)config)->metadata != NULL; }

static void metadata_print(struct buf *b, const void *config)
{
	buf_append_str(b, ((const struct stream_config *)config)->metadata);
}

/* Stores the text as it is printed, without empty members. */
static bool placement_parse(void *config, json_t *v, struct js_error *e)
{
	const json_t *cluster = js_json_get(v, "cluster"), *tags = js_json_get(v, "tags");
	size_t n = json_array_size(tags);
	if (!json_is_object(v) || (cluster && !json_is_string(cluster)) || (tags && !json_is_array(tags)))
		return config_bad_type(e, "placement", "an object with cluster and tags");
	for (size_t i = 0; i < n; i++)
		if (!is_text_or_null(json_array_get(tags, i)))
			return config_bad_type(e, "placement.tags", "an array of strings");
	struct buf b = { 0 };
	json_begin(&b);
	if (json_string_length(cluster)) json_put_str(&b, "cluster", json_string_value(cluster));
	for (size_t i = 0; i < n; i++) {
		if (i == 0) json_begin_array(&b, "tags");
		json_put_text(&b, NULL, json_slice(json_array_get(tags, i)));
	}
	if (n) json_end_array(&b);
	json_end_object(&b);
	((struct stream_config *)config)->placement = b.n > 2 ? mem_strdup(buf_str(&b)) : NULL;
	buf_deinit(&b);
	return true;
}

static bool placement_is_set(const void *config) { return ((const struct stream_config *)config)->placement != NULL; }

static void placement_print(struct buf *b, const void *config)
{
	buf_append_str(b, ((const struct stream_config *)config)->placement);
}

static const struct js_field consumer_limit_rows[] = {
	{ "inactive_threshold", JS_FIELD_I64, false, offsetof(struct stream_config, consumer_inactive_threshold_ns),
		NULL, NULL },
	{ "max_ack_pending", JS_FIELD_I64, false, offsetof(struct stream_config, consumer_max_ack_pending), NULL,
		NULL },
};
static const struct js_fields consumer_limit_fields = { "StreamConsumerLimits", consumer_limit_rows,
	COUNT_OF(consumer_limit_rows) };

static bool consumer_limits_parse(void *config, json_t *v, struct js_error *e)
{
	if (!json_is_object(v)) return config_bad_type(e, "consumer_limits", "an object");
	return js_fields_parse(&consumer_limit_fields, config, v, e);
}

static bool consumer_limits_is_set(const void *config)
{
	const struct stream_config *c = config;
	return c->consumer_inactive_threshold_ns || c->consumer_max_ack_pending;
}

static void consumer_limits_print(struct buf *b, const void *config)
{
	size_t before = b->n;
	js_fields_print(b, &consumer_limit_fields, config);
	buf_append_str(b, b->n == before ? "{}" : "}");
}

/* nats-server takes this policy in any letter case, unlike the others. */
static bool discard_parse(void *config, json_t *v, struct js_error *e)
{
	const bool is_new = slice_eq_nocase(json_slice(v), SLICE("new"));
	((struct stream_config *)config)->discard = is_new ? STREAM_DISCARD_NEW : STREAM_DISCARD_OLD;
	return is_new || slice_eq_nocase(json_slice(v), SLICE("old")) ||
	       js_error_set(e, JS_INVALID_JSON, "can not unmarshal \"%s\" as discard",
		       json_is_string(v) ? json_string_value(v) : "?");
}

static bool discard_is_new(const void *config)
{
	return ((const struct stream_config *)config)->discard == STREAM_DISCARD_NEW;
}

static void discard_print(struct buf *b, const void *config)
{
	buf_append_str(b, discard_is_new(config) ? "\"new\"" : "\"old\"");
}

static const struct js_field_ops discard_ops = { discard_parse, discard_is_new, discard_print };
static const struct js_field_ops consumer_limits_ops = { consumer_limits_parse, consumer_limits_is_set,
	consumer_limits_print };
static const struct js_field_ops subjects_ops = { subjects_parse, subjects_is_set, subjects_print };
static const struct js_field_ops metadata_ops = { metadata_parse, metadata_is_set, metadata_print };
static const struct js_field_ops placement_ops = { placement_parse, placement_is_set, placement_print };

/* ---- the table ---- */

static const char *const retention_names[] = { "limits", "interest", "workqueue", NULL };
static const char *const storage_names[] = { "file", "memory", NULL };
static const char *const compression_names[] = { "none", "s2", NULL };

static const struct js_field config_rows[] = {
	{ "name", JS_FIELD_TEXT, true, offsetof(struct stream_config, name), NULL, NULL },
	{ "description", JS_FIELD_TEXT, false, offsetof(struct stream_config, description), NULL, NULL },
	{ "subjects", JS_FIELD_OTHER, false, 0, NULL, &subjects_ops },
	{ "retention", JS_FIELD_ENUM, true, offsetof(struct stream_config, retention), retention_names, NULL },
	{ "max_consumers", JS_FIELD_I64, true, offsetof(struct stream_config, max_consumers), NULL, NULL },
	{ "max_msgs", JS_FIELD_I64, true, offsetof(struct stream_config, max_msgs), NULL, NULL },
	{ "max_bytes", JS_FIELD_I64, true, offsetof(struct stream_config, max_bytes), NULL, NULL },
	{ "max_age", JS_FIELD_I64, true, offsetof(struct stream_config, max_age_ns), NULL, NULL },
	{ "max_msgs_per_subject", JS_FIELD_I64, true, offsetof(struct stream_config, max_msgs_per_subject), NULL,
		NULL },
	{ "max_msg_size", JS_FIELD_I32, true, offsetof(struct stream_config, max_msg_size), NULL, NULL },
	{ "discard", JS_FIELD_OTHER, true, 0, NULL, &discard_ops },
	{ "storage", JS_FIELD_ENUM, true, offsetof(struct stream_config, storage), storage_names, NULL },
	{ "num_replicas", JS_FIELD_COUNT, true, offsetof(struct stream_config, num_replicas), NULL, NULL },
	{ "no_ack", JS_FIELD_BOOL, false, offsetof(struct stream_config, no_ack), NULL, NULL },
	{ "template_owner", JS_FIELD_TEXT, false, offsetof(struct stream_config, template_owner), NULL, NULL },
	{ "duplicate_window", JS_FIELD_I64, false, offsetof(struct stream_config, duplicate_window_ns), NULL, NULL },
	{ "sealed", JS_FIELD_BOOL, true, offsetof(struct stream_config, sealed), NULL, NULL },
	{ "deny_delete", JS_FIELD_BOOL, true, offsetof(struct stream_config, deny_delete), NULL, NULL },
	{ "deny_purge", JS_FIELD_BOOL, true, offsetof(struct stream_config, deny_purge), NULL, NULL },
	{ "allow_rollup_hdrs", JS_FIELD_BOOL, true, offsetof(struct stream_config, allow_rollup_hdrs), NULL, NULL },
	{ "allow_direct", JS_FIELD_BOOL, true, offsetof(struct stream_config, allow_direct), NULL, NULL },
	{ "discard_new_per_subject", JS_FIELD_BOOL, false, offsetof(struct stream_config, discard_new_per_subject),
		NULL, NULL },
	{ "compression", JS_FIELD_ENUM, true, offsetof(struct stream_config, compression), compression_names, NULL },
	{ "first_seq", JS_FIELD_U64, false, offsetof(struct stream_config, first_seq), NULL, NULL },
	{ "consumer_limits", JS_FIELD_OTHER, true, 0, NULL, &consumer_limits_ops },
	{ "subject_transform", JS_FIELD_OTHER, false, 0, NULL, &config_transform_ops },
	{ "republish", JS_FIELD_OTHER, false, 0, NULL, &config_republish_ops },
	{ "allow_msg_ttl", JS_FIELD_BOOL, true, offsetof(struct stream_config, allow_msg_ttl), NULL, NULL },
	{ "subject_delete_marker_ttl", JS_FIELD_I64, false,
		offsetof(struct stream_config, subject_delete_marker_ttl_ns), NULL, NULL },
	{ "mirror", JS_FIELD_OTHER, false, 0, NULL, &config_mirror_ops },
	{ "sources", JS_FIELD_OTHER, false, 0, NULL, &config_sources_ops },
	{ "allow_msg_counter", JS_FIELD_BOOL, false, offsetof(struct stream_config, allow_msg_counter), NULL, NULL },
	{ "allow_atomic", JS_FIELD_BOOL, false, offsetof(struct stream_config, allow_atomic), NULL, NULL },
	{ "allow_msg_schedules", JS_FIELD_BOOL, false, offsetof(struct stream_config, allow_msg_schedules), NULL,
		NULL },
	{ "allow_batched", JS_FIELD_BOOL, false, offsetof(struct stream_config, allow_batched), NULL, NULL },
	{ "persist_mode", JS_FIELD_OTHER, false, 0, NULL, &config_persist_mode_ops },
	{ "metadata", JS_FIELD_OTHER, false, 0, NULL, &metadata_ops },
	{ "placement", JS_FIELD_OTHER, false, 0, NULL, &placement_ops },
	{ "restoring", JS_FIELD_BOOL, false, offsetof(struct stream_config, is_restoring), NULL, NULL },
	{ "thebes_restored_index", JS_FIELD_U64, false, offsetof(struct stream_config, restored.index), NULL, NULL },
	{ "thebes_restored_backup", JS_FIELD_U64, false, offsetof(struct stream_config, restored.backup), NULL, NULL },
	{ "thebes_frozen", JS_FIELD_TEXT, false, offsetof(struct stream_config, frozen_settings), NULL, NULL },
	{ "thebes_frozen_saves", JS_FIELD_TEXT, false, offsetof(struct stream_config, frozen_saves), NULL, NULL },
	{ "thebes_frozen_from", JS_FIELD_U64, false, offsetof(struct stream_config, frozen_from), NULL, NULL },
	{ "thebes_revision", JS_FIELD_U64, false, offsetof(struct stream_config, revision), NULL, NULL },
	{ "thebes_creator", JS_FIELD_TEXT, false, offsetof(struct stream_config, creator), NULL, NULL },
	{ EARLY_DEFAULT_KEY, JS_FIELD_BOOL, false, offsetof(struct stream_config, is_early_by_default), NULL, NULL },
	{ "mirror_direct", JS_FIELD_BOOL, true, offsetof(struct stream_config, mirror_direct), NULL, NULL },
};
static const struct js_fields config_fields = { "StreamConfig", config_rows, COUNT_OF(config_rows) };

void stream_config_deinit(struct stream_config *c)
{
	mem_free(c->name);
	mem_free(c->description);
	for (size_t i = 0; i < c->subject_count; i++) mem_free(c->subjects[i]);
	mem_free(c->subjects);
	mem_free(c->metadata);
	mem_free(c->placement);
	mem_free(c->template_owner);
	mem_free(c->creator);
	mem_free(c->frozen_settings);
	mem_free(c->frozen_saves);
	config_subjects_deinit(c);
	config_sources_deinit(c);
	*c = (struct stream_config) { 0 };
}

static char *config_dup_or_null(const char *s) { return s ? mem_strdup(s) : NULL; }

void stream_config_copy(struct stream_config *to, const struct stream_config *from)
{
	*to = *from;
	to->name = mem_strdup(from->name ? from->name : "");
	to->description = config_dup_or_null(from->description);
	to->metadata = config_dup_or_null(from->metadata);
	to->placement = config_dup_or_null(from->placement);
	to->template_owner = config_dup_or_null(from->template_owner);
	to->creator = config_dup_or_null(from->creator);
	to->frozen_settings = config_dup_or_null(from->frozen_settings);
	to->frozen_saves = config_dup_or_null(from->frozen_saves);
	to->subjects = mem_alloc((from->subject_count + 1) * sizeof *to->subjects);
	for (size_t i = 0; i < from->subject_count; i++) to->subjects[i] = mem_strdup(from->subjects[i]);
	config_subjects_copy(to, from);
	config_sources_copy(to, from);
}

/* ---- checking ---- */

static bool check_name(const struct stream_config *c, struct js_error *e)
{
	size_t n = c->name ? strlen(c->name) : 0;
	if (n == 0 || strpbrk(c->name, " .*>\t\r\n\f"))
		return js_error_set(
			e, JS_STREAM_CONFIG, "stream name is required and can not contain '.', '*', '>', '\\', '/'");
	if (strpbrk(c->name, "/\\")) return js_error_set(e, JS_STREAM_NAME_SEPARATORS, NULL);
	if (n > NAME_MAX_BYTES)
		return js_error_set(e, JS_STREAM_CONFIG, "stream name is too long, maximum allowed is 255");
	if (c->description && strlen(c->description) > DESCRIPTION_MAX_BYTES)
		return js_error_set(e, JS_STREAM_CONFIG, "stream description is too long, maximum allowed is 4096");
	return true;
}

static bool check_subjects(const struct stream_config *c, struct js_error *e)
{
	for (size_t i = 0; i < c->subject_count; i++) {
		struct slice s = slice_of_str(c->subjects[i]);
		if (!subject_is_valid(s)) return js_error_set(e, JS_STREAM_CONFIG, "invalid subject");
		if (slice_eq(s, SLICE(">")) && !c->no_ack)
			return js_error_set(e, JS_STREAM_CONFIG, "capturing all subjects requires no-ack to be true");
		if (!c->no_ack &&
			(subject_overlaps(s, SLICE("$JS.>")) || subject_overlaps(s, SLICE("$JSC.>")) ||
				subject_overlaps(s, SLICE("$NRG.>"))) &&
			!subject_is_subset(s, SLICE("$JS.EVENT.>")))
			return js_error_set(e, JS_STREAM_CONFIG,
				"subjects that overlap with jetstream api require no-ack to be true");
		if (!c->no_ack && subject_overlaps(s, SLICE("$SYS.>")) &&
			!subject_is_subset(s, SLICE("$SYS.ACCOUNT.>")))
			return js_error_set(
				e, JS_STREAM_CONFIG, "subjects that overlap with system api require no-ack to be true");
	}
	return true;
}

static bool check_subjects_apart(const struct stream_config *c, struct js_error *e)
{
	size_t pair[2];
	struct slice *subjects = mem_alloc((c->subject_count + 1) * sizeof *subjects);
	for (size_t i = 0; i < c->subject_count; i++) subjects[i] = slice_of_str(c->subjects[i]);
	bool overlap = subjects_overlap(subjects, c->subject_count, pair);
	mem_free(subjects);
	if (!overlap) return true;
	const char *one = c->subjects[pair[0]], *other = c->subjects[pair[1]];
	if (strcmp(one, other) == 0)
		return js_error_set_field(e, JS_STREAM_CONFIG, "subjects", "duplicate subjects detected");
	return js_error_set_field(e, JS_STREAM_CONFIG, "subjects", "subject \"%s\" overlaps with \"%s\"", one, other);
}

/* Sets the duplicate window of a request without one. */
static bool default_window(struct stream_config *c, int64_t window_max_ns, bool is_pedantic, struct js_error *e)
{
	int64_t window = (int64_t)SECONDS(120);
	if (window_max_ns && window_max_ns < window) {
		if (is_pedantic)
			return config_refuse_adjusting(e, "duplicate window limits are higher than current limits");
		window = window_max_ns;
	}
	if (c->max_age_ns && c->max_age_ns < window) {
		if (is_pedantic) return config_refuse_adjusting(e, "duplicate window cannot be bigger than max age");
		window = c->max_age_ns;
	}
	c->duplicate_window_ns = window;
	return true;
}

static bool check_ages(struct stream_config *c, int64_t window_max_ns, bool is_pedantic, struct js_error *e)
{
	const int64_t least = (int64_t)MILLIS(100);
	if (c->max_age_ns < 0) return js_error_set_field(e, JS_STREAM_CONFIG, "max_age", "max age can not be negative");
	if (c->max_age_ns && c->max_age_ns < least)
		return js_error_set_field(e, JS_STREAM_CONFIG, "max_age", "max age needs to be >= 100ms");
	if (c->duplicate_window_ns < 0)
		return js_error_set_field(e, JS_STREAM_CONFIG, "dedup", "duplicates window can not be negative");
	if (c->duplicate_window_ns == 0 && c->source_count) return true; /* its origins have refused duplicates */
	if (c->duplicate_window_ns == 0 && !default_window(c, window_max_ns, is_pedantic, e)) return false;
	if (c->max_age_ns && c->duplicate_window_ns > c->max_age_ns)
		return js_error_set_field(
			e, JS_STREAM_CONFIG, "dedup", "duplicates window can not be larger then max age");
	if (window_max_ns && c->duplicate_window_ns > window_max_ns) {
		struct buf max = { 0 };
		duration_print(&max, window_max_ns);
		(void)js_error_set_field(e, JS_STREAM_CONFIG, "dedup",
			"duplicates window can not be larger then server limit of %s", buf_str(&max));
		buf_deinit(&max);
		return false;
	}
	if (c->duplicate_window_ns < least)
		return js_error_set_field(e, JS_STREAM_CONFIG, "dedup", "duplicates window needs to be >= 100ms");
	return true;
}

static bool check_policies(struct stream_config *c, struct js_error *e)
{
	if (c->num_replicas < 0) return js_error_set(e, JS_REPLICAS_NEGATIVE, NULL);
	if (c->num_replicas == 0) c->num_replicas = 1;
	if (c->num_replicas > REPLICAS_MAX)
		return js_error_set_field(e, JS_STREAM_CONFIG, "replicas", "maximum replicas is 5");
	if (c->discard_new_per_subject && c->discard != STREAM_DISCARD_NEW)
		return js_error_set(
			e, JS_STREAM_CONFIG, "discard new per subject requires discard new policy to be set");
	if (c->discard_new_per_subject && c->max_msgs_per_subject <= 0)
		return js_error_set(e, JS_STREAM_CONFIG, "discard new per subject requires max msgs per subject > 0");
	if (c->deny_purge && c->allow_rollup_hdrs)
		return js_error_set(e, JS_STREAM_CONFIG, "roll-ups require the purge permission");
	if (c->sealed) {
		c->max_age_ns = 0;
		c->discard = STREAM_DISCARD_NEW;
		c->deny_delete = c->deny_purge = true;
		c->allow_rollup_hdrs = false;
	}
	return true;
}

/* Markers for subjects whose last message expires. They expire themselves, and replace older messages. */
static bool check_markers(struct stream_config *c, bool is_pedantic, struct js_error *e)
{
	if (c->subject_delete_marker_ttl_ns < 0)
		return js_error_set(e, JS_STREAM_CONFIG, "subject delete marker TTL must not be negative");
	if (c->subject_delete_marker_ttl_ns == 0) return true;
	if (c->subject_delete_marker_ttl_ns < (int64_t)NS_PER_S)
		return js_error_set(e, JS_STREAM_CONFIG, "subject delete marker TTL must be at least 1 second");
	if (is_pedantic && !c->allow_msg_ttl)
		return js_error_set(
			e, JS_STREAM_CONFIG, "subject delete marker cannot be set if message TTLs are disabled");
	if (is_pedantic && !c->allow_rollup_hdrs)
		return js_error_set(
			e, JS_STREAM_CONFIG, "subject delete marker cannot be set if roll-ups are disabled");
	if (!c->allow_rollup_hdrs) c->deny_purge = false;
	c->allow_msg_ttl = c->allow_rollup_hdrs = true;
	return true;
}

/* Sets limits that are no limits to -1. */
static bool normalize_limits(struct stream_config *c, bool is_pedantic, struct js_error *e)
{
	const struct {
		const char *key;
		int64_t *limit;
	} limits[] = { { "max_msgs", &c->max_msgs }, { "max_msgs_per_subject", &c->max_msgs_per_subject },
		{ "max_bytes", &c->max_bytes }, { "max_msg_size", &c->max_msg_size },
		{ "max_consumers", &c->max_consumers } };
	for (size_t i = 0; i < COUNT_OF(limits); i++) {
		if (is_pedantic && *limits[i].limit < -1)
			return js_error_set(e, JS_PEDANTIC, "%s must be set to -1", limits[i].key);
		if (*limits[i].limit <= 0) *limits[i].limit = -1;
	}
	return true;
}

static bool config_finish(struct stream_config *c, int64_t window_max_ns, bool is_pedantic, struct js_error *e)
{
	if (!normalize_limits(c, is_pedantic, e) || !check_name(c, e) || !config_sources_finish(c, e)) return false;
	if (c->subject_count == 0 && c->source_count == 0 && !c->frozen_settings) {
		mem_free(c->subjects);
		c->subjects = mem_zalloc(2 * sizeof *c->subjects);
		c->subjects[c->subject_count++] = mem_strdup(c->name);
	}
	return check_subjects(c, e) && check_subjects_apart(c, e) && config_publishing_finish(c, is_pedantic, e) &&
	       check_markers(c, is_pedantic, e) && check_policies(c, e) &&
	       check_ages(c, window_max_ns, is_pedantic, e) && config_subjects_finish(c, is_pedantic, e);
}

static bool config_parse(struct stream_config *c, struct slice json, int64_t window_max_ns, struct js_error *e)
{
	*c = (struct stream_config) { 0 };
	json_t *root = js_json_load(json, e);
	if (!root) return false;
	bool is_pedantic = false; /* refuses values that the server would adjust */
	const struct js_param pedantic = { "pedantic", JS_BOOL, &is_pedantic };
	bool good = js_json_params(root, &pedantic, 1, e);
	good = good && js_fields_parse(&config_fields, c, root, e);
	json_decref(root);
	good = good && config_finish(c, window_max_ns, is_pedantic, e);
	if (!good) stream_config_deinit(c);
	return good;
}

/* ---- printing ---- */

static struct stream_config config_without_revision(const struct stream_config *c)
{
	struct stream_config borrowed = *c;
	borrowed.revision = 0;
	borrowed.hides_owners = true;
	borrowed.creator = NULL;
	borrowed.restored = (struct stream_restored) {};
	borrowed.is_early_by_default = false;
	return borrowed;
}

const struct stream_config *stream_config_shown(const struct stream_config *c, struct stream_config *thawed)
{
	if (!c->frozen_settings ||
		!stream_config_parse(thawed, slice_of_str(c->frozen_settings), &(struct js_error) { 0 }))
		return c;
	thawed->num_replicas = c->num_replicas;
	return thawed;
}

void stream_config_print(struct buf *b, const struct stream_config *c)
{
	struct stream_config thawed = { 0 };
	struct stream_config shown = config_without_revision(stream_config_shown(c, &thawed));
	stream_config_encode(b, &shown);
	stream_config_deinit(&thawed);
}

void stream_config_encode(struct buf *b, const struct stream_config *c)
{
	js_fields_print(b, &config_fields, c);
	json_end_object(b);
}

bool stream_config_parse(struct stream_config *c, struct slice json, struct js_error *e)
{
	struct js_error ignored; /* a stored configuration may be older than the meaning of a key */
	if (!config_parse(c, json, 0, e)) return false;
	(void)config_stages_parse(c, &ignored);
	if (!c->stages.schema.name[0] || !c->stages.schema.version) c->stages.schema = (struct stream_schema) { 0 };
	return true;
}

bool stream_config_request(struct stream_config *c, struct slice json, int64_t window_max_ns, struct js_error *e)
{
	struct buf b = { 0 };
	if (!config_parse(c, json, window_max_ns, e)) return false;
	bool is_frozen = c->frozen_settings || c->frozen_saves || c->frozen_from;
	if (is_frozen) (void)js_error_set(e, JS_STREAM_CONFIG, "only the server sets thebes_frozen");
	if (is_frozen || !config_stages_parse(c, e)) {
		stream_config_deinit(c);
		return false;
	}
	c->is_restoring = false; /* clients cannot set these */
	c->is_early_by_default = false;
	c->revision = 0;
	c->restored = (struct stream_restored) {};
	mem_free(c->creator);
	c->creator = NULL;
	for (size_t i = 0; i < c->source_count; i++) {
		mem_free(c->sources[i].owner);
		c->sources[i].owner = NULL;
	}
	stream_config_print(&b, c);
	bool fits = b.n <= CONFIG_MAX_BYTES;
	buf_deinit(&b);
	if (fits) return true;
	stream_config_deinit(c);
	return js_error_set(e, JS_STREAM_CONFIG, "stream configuration exceeds maximum size of 768 KiB");
}

void stream_config_for_restore(struct stream_config *to, const struct stream_config *from)
{
	stream_config_copy(to, from);
	to->max_msgs = to->max_bytes = to->max_msgs_per_subject = -1;
	to->max_age_ns = 0;
	to->discard_new_per_subject = false; /* needs max_msgs_per_subject */
	to->is_restoring = true;
}

/* ---- comparing ---- */

bool stream_config_equal(const struct stream_config *a, const struct stream_config *b)
{
	struct stream_config x = config_without_revision(a), y = config_without_revision(b);
	x.sources = config_sources_in_utc(a);
	y.sources = config_sources_in_utc(b);
	const bool is_equal = js_fields_equal(&config_fields, &x, &y);
	mem_free(x.sources);
	mem_free(y.sources);
	return is_equal;
}

bool stream_config_can_update(const struct stream_config *now, const struct stream_config *next, struct js_error *e)
{
	const struct {
		bool broken;
		const char *text;
	} rules[] = {
		{ strcmp(now->name, next->name) != 0, "stream configuration name must match original" },
		{ now->storage != next->storage, "stream configuration update can not change storage type" },
		{ now->retention != next->retention &&
				(now->retention == STREAM_WORKQUEUE || next->retention == STREAM_WORKQUEUE),
			"stream configuration update can not change retention policy to/from workqueue" },
		{ now->sealed && !next->sealed, "stream configuration update can not unseal a sealed stream" },
		{ now->deny_delete && !next->deny_delete,
			"stream configuration update can not cancel deny message deletes" },
		{ now->deny_purge && !next->deny_purge, "stream configuration update can not cancel deny purge" },
		{ now->allow_msg_ttl && !next->allow_msg_ttl, "message TTL status can not be disabled" },
		{ now->allow_msg_counter != next->allow_msg_counter && !stream_config_is_moving(now),
			"stream configuration update can not change message counter setting" },
		{ now->allow_msg_schedules && !next->allow_msg_schedules, "message schedules can not be disabled" },
		{ now->is_persist_async != next->is_persist_async,
			"stream configuration update can not change persist mode" },
		{ next->template_owner != NULL, "stream configuration update can not be owned by a template" },
	};
	for (size_t i = 0; i < COUNT_OF(rules); i++)
		if (rules[i].broken) return js_error_set(e, JS_STREAM_CONFIG, "%s", rules[i].text);
	return !next->is_mirror || stream_config_is_moving(now) || config_mirrors_are_equal(now, next) ||
	       js_error_set(e, JS_MIRROR_UPDATE, NULL);
}

bool stream_config_overlaps(const struct stream_config *c, struct slice subject_pattern)
{
	for (size_t i = 0; i < c->subject_count; i++)
		if (subject_overlaps(slice_of_str(c->subjects[i]), subject_pattern)) return true;
	return false;
}

uint64_t stream_msg_bytes(const struct stream_config *c, size_t subject_n, size_t header_n, size_t payload_n)
{
	if (c->storage == STREAM_MEMORY) return 16 + subject_n + header_n + payload_n;
	return 30 + subject_n + payload_n + (header_n ? header_n + 4 : 0);
}
