/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of a stream that NATS 2.12 and 2.14 added: batches, counters, schedules and persist_mode. */
#include "config/config_internal.h"

#include <jansson.h>

/* ---- persist_mode ---- */

static bool persist_mode_parse(void *config, json_t *v, struct js_error *e)
{
	const char *name = json_is_string(v) ? json_string_value(v) : "?";
	bool is_async = strcmp(name, "async") == 0;
	((struct stream_config *)config)->is_persist_async = is_async;
	return is_async || !name[0] || strcmp(name, "default") == 0 ||
	       js_error_set(e, JS_INVALID_JSON, "can not unmarshal \"%s\" as persist_mode", name);
}

static bool persist_mode_is_set(const void *config) { return ((const struct stream_config *)config)->is_persist_async; }

static void persist_mode_print(struct buf *b, const void *config)
{
	(void)config;
	buf_append_str(b, "\"async\"");
}

const struct js_field_ops config_persist_mode_ops = { persist_mode_parse, persist_mode_is_set, persist_mode_print };

/* ---- checks ---- */

bool config_publishing_finish(struct stream_config *c, bool is_pedantic, struct js_error *e)
{
	const bool counts = c->allow_msg_counter, schedules = c->allow_msg_schedules, is_async = c->is_persist_async;
	const bool discards_new = c->discard == STREAM_DISCARD_NEW && !c->sealed; /* sealing sets that policy */
	const struct {
		bool is_broken;
		enum js_error_id id;
		const char *text;
	} rules[] = {
		{ counts && discards_new, JS_STREAM_CONFIG, "counter stream cannot use discard new" },
		{ counts && (c->allow_msg_ttl || c->subject_delete_marker_ttl_ns > 0), JS_STREAM_CONFIG,
			"counter stream cannot use message TTLs" },
		{ counts && schedules, JS_STREAM_CONFIG, "counter stream cannot use message schedules" },
		{ counts && c->retention != STREAM_LIMITS, JS_STREAM_CONFIG,
			"counter stream can only use limits retention" },
		{ schedules && discards_new, JS_STREAM_CONFIG, "message scheduling cannot use discard new" },
		{ schedules && is_pedantic && !c->allow_rollup_hdrs && !c->sealed, JS_STREAM_CONFIG,
			"message scheduling cannot be set if roll-ups are disabled" },
		{ is_async && c->storage != STREAM_FILE, JS_STREAM_CONFIG,
			"async persist mode is only supported on file storage" },
		{ is_async && c->num_replicas > 1, JS_STREAM_CONFIG,
			"async persist mode is not supported on replicated streams" },
		{ is_async && c->allow_atomic, JS_STREAM_CONFIG,
			"async persist mode is not supported with atomic batch publish" },
		{ c->is_mirror && counts, JS_MIRROR_WITH_COUNTERS, "" },
		{ c->is_mirror && c->allow_atomic, JS_MIRROR_WITH_ATOMIC, "" },
		{ c->is_mirror && c->allow_batched, JS_MIRROR_WITH_BATCHED, "" },
		{ c->is_mirror && schedules, JS_MIRROR_WITH_SCHEDULES, "" },
		{ c->source_count && schedules, JS_SOURCE_WITH_SCHEDULES, "" },
	};
	for (size_t i = 0; i < COUNT_OF(rules); i++)
		if (rules[i].is_broken)
			return js_error_set(e, rules[i].id, rules[i].text[0] ? "%s" : NULL, rules[i].text);
	if (schedules && !c->allow_rollup_hdrs) { /* a schedule replaces the older one of its subject */
		c->allow_rollup_hdrs = true;
		c->deny_purge = false;
	}
	return true;
}

unsigned stream_config_api_level(const struct stream_config *c)
{
	if (c->allow_batched) return 4;
	if (c->allow_atomic || c->allow_msg_counter || c->allow_msg_schedules || c->is_persist_async) return 2;
	return c->allow_msg_ttl ? 1 : 0;
}
