/* SPDX-License-Identifier: Apache-2.0 */
/* Decides whether a request keeps, begins or ends `auto` replicas. */
#include "thebes/stream/replicas.h"

#include "config/config_internal.h"
#include "thebes/js_json.h"
#include "thebes/js_reply.h"

/* ---- as JSON ---- */

bool config_has_auto_replicas(json_t *config) { return config_metadata(config, AUTO_REPLICAS_KEY) != NULL; }

void config_set_auto_replicas(json_t *config, json_int_t count)
{
	json_auto_t *text = json_sprintf("%lld", count);
	json_field_set(config, "num_replicas", json_integer(count));
	config_set_metadata(config, AUTO_REPLICAS_KEY, json_string_value(text));
}

void config_request_auto_replicas(json_t *config) { config_set_metadata(config, AUTO_REPLICAS_KEY, AUTO_REPLICAS_ON); }

/* ---- parsed ---- */

/* Returns the value of the key, owned by the caller, or NULL. */
static json_t *replicas_mark_get(const struct stream_config *c)
{
	if (!c || !c->metadata || !strstr(c->metadata, AUTO_REPLICAS_KEY)) return NULL;
	json_auto_t *metadata = json_loads(c->metadata, 0, NULL);
	return json_incref(json_object_get(metadata, AUTO_REPLICAS_KEY));
}

static void replicas_set(struct stream_config *c, int count, json_t *mark /* borrowed; NULL removes the key */)
{
	json_auto_t *metadata = c->metadata ? json_loads(c->metadata, 0, NULL) : json_object();
	if (mark)
		json_field_set(metadata, AUTO_REPLICAS_KEY, json_incref(mark));
	else
		(void)json_object_del(metadata, AUTO_REPLICAS_KEY);
	mem_free(c->metadata);
	c->metadata = js_metadata_text(metadata);
	c->num_replicas = count;
}

bool stream_config_has_auto_replicas(const struct stream_config *c)
{
	json_auto_t *mark = replicas_mark_get(c);
	return mark != NULL;
}

void stream_config_set_auto_replicas(struct stream_config *c, int count)
{
	json_auto_t *mark = json_sprintf("%d", count);
	replicas_set(c, count, mark);
}

static bool request_is_made_from_reply(struct slice request)
{
	json_auto_t *root = js_json_load(request, &(struct js_error) { 0 });
	return js_json_get(root, JS_EXPECTED_CONFIG) || json_object_get(js_json_get(root, "metadata"), "_nats.level");
}

/* Applications declare their streams at each start, with the one replica that their library fills in. That is no choice
 * of a number, and must not remove replicas. */
static bool request_keeps_auto(const struct stream_config *c, const struct stream_config *current, struct slice request)
{
	return (c->num_replicas == 1 || c->num_replicas == current->num_replicas) &&
	       !request_is_made_from_reply(request);
}

bool stream_config_settle_replicas(
	struct stream_config *c, const struct stream_config *current, struct slice request, bool is_creation)
{
	json_auto_t *sent = replicas_mark_get(c);
	json_auto_t *stored = replicas_mark_get(current);
	if (!sent) {
		if (stored && request_keeps_auto(c, current, request)) replicas_set(c, current->num_replicas, stored);
		return false;
	}

	int64_t chosen = 0;
	const bool is_requested = slice_eq_str(json_slice(sent), AUTO_REPLICAS_ON);
	const bool is_unedited = (slice_to_i64(json_slice(sent), &chosen) == OK && chosen == c->num_replicas) ||
				 (stored && json_string_length(sent) && c->num_replicas == current->num_replicas);
	if (!is_requested && !is_unedited) {
		replicas_set(c, c->num_replicas, NULL);
		return false;
	}
	if (!current) {
		if (is_creation && !is_requested) c->num_replicas = 1; /* it was that of a backup, or of a partition */
		return is_creation;
	}

	const bool raises = c->num_replicas > current->num_replicas && !(is_creation && (is_requested || stored));
	if (raises)
		stream_config_set_auto_replicas(c, c->num_replicas);
	else if (stored || (is_creation && is_requested))
		replicas_set(c, current->num_replicas, stored);
	else
		stream_config_set_auto_replicas(c, current->num_replicas);
	return false;
}
