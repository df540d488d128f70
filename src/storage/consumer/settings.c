/* SPDX-License-Identifier: Apache-2.0 */
/* The settings of a consumer that only Thebes has. They are keys `thebes.*` of its metadata, with rows in
 * group_settings.def. */
#include "retention/queue_groups.h"
#include "scheduling/scheduling.h"

#include "thebes/consumer_queue.h"
#include "thebes/js_fields.h"
#include "thebes/js_settings.h"
#include "thebes/json.h"
#include "thebes/queue_defaults.h"
#include "thebes/setting_table.h"

json_t *consumer_setting_new(const struct consumer_config *c, const char *key)
{
	const char *member = c->metadata ? setting_find(key)->metadata : NULL;
	if (!member || !strstr(c->metadata, member)) return NULL;
	json_t *metadata = json_loads(c->metadata, 0, NULL), *value = json_incref(json_object_get(metadata, member));
	json_decref(metadata);
	return value;
}

bool consumer_setting_is_set(const struct consumer_config *c, const char *key)
{
	json_t *value = consumer_setting_new(c, key);
	const bool is_set = json_string_length(value) > 0;
	json_decref(value);
	return is_set;
}

static bool is_key_of_setting(const char *key)
{
	for (const struct setting *row = group_settings; row->key; row++)
		if (row->metadata && strcmp(row->metadata, key) == 0) return true;
	return false;
}

bool consumer_settings_check_keys(const struct consumer_config *c, struct js_error *e)
{
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : NULL, *value;
	const char *key;
	bool is_valid = true;
	json_object_foreach(metadata, key, value)
	{
		if (slice_has_prefix(slice_of_str(key), SLICE("thebes.")) && !is_key_of_setting(key))
			is_valid = js_error_set(e, JS_CONSUMER_CREATE,
				"metadata %.100s is not a setting of this server; keys that begin with thebes. are "
				"reserved",
				key);
	}
	json_decref(metadata);
	return is_valid;
}

bool consumer_settings_check_stream(const struct consumer_config *c, const struct stream *s, struct js_error *e)
{
	return !(stream_config(s)->stages.has_priorities || stream_catalogue_config(s)->stages.has_priorities) ||
	       consumer_config_allows_priorities(c, stream_config(s)->name, JS_CONSUMER_CREATE, e);
}

/* ---- the job timeout of a queue's groups ---- */

/* Returns NULL if the model renews no leases. */
static json_t *queue_timeout_new(const struct consumer *model /* may be NULL */)
{
	if (model) return consumer_setting_new(&model->config, "auto_renew");

	struct buf text = {};
	duration_print(&text, (int64_t)QUEUE_AUTO_RENEW_NS);
	json_t *timeout = json_string(buf_str(&text));
	buf_deinit(&text);
	return timeout;
}

/* The workers of a queue send no heartbeats, whichever interface has created their group. So a new group gets the job
 * timeout of `workers`. Clients send their request again at each start, so an existing group is its own model. */
void queue_timeout_inherit(
	struct consumer_config *c, struct consumers *consumers, const struct consumer *old, struct slice request)
{
	const bool can_renew = !c->deliver_subject && c->ack_policy == ACK_EXPLICIT && consumer_config_is_of_group(c);
	if (!can_renew || !stream_config_is_for_jobs(stream_config(consumers->stream))) return;
	if (js_settings_are_named(request, AUTO_RENEW_KEY)) return;

	json_t *timeout = queue_timeout_new(old ? old : consumers_find(consumers, SLICE(QUEUE_GROUP)));
	if (!timeout) return;
	json_t *metadata = c->metadata ? json_loads(c->metadata, 0, nullptr) : json_object();
	(void)json_object_set_new(metadata, AUTO_RENEW_KEY, timeout);
	mem_free(c->metadata);
	c->metadata = js_metadata_text(metadata);
	json_decref(metadata);
}
