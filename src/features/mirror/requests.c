/* SPDX-License-Identifier: Apache-2.0 */
/* Mirrors and sources in requests: their rights, their checks against other streams, and direct gets for an origin. */
#include "protocol.h"

#include <jansson.h>

#include "thebes/auth_delegation.h"
#include "thebes/auth_requests.h"
#include "thebes/mirror.h"
#include "thebes/requests/mirror.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/station_inbox.h"
#include "thebes/stream/sources.h"

/* ---- rights ---- */

bool api_sources_stay_inside(
	const struct stream_config *old, const struct stream_config *c, struct sink *from, struct js_error *e)
{
	for (const struct stream_source *s = c->sources; s < c->sources + c->source_count; s++) {
		if (stream_source_is_kept(old, s)) continue;
		if (s->is_external || s->has_consumer)
			return js_error_set(
				e, JS_SOURCE_DENIED, "permissions on stations do not cover `external` and `consumer`");
		if (!api_may_read(from, SLICE("$JS.API."), slice_of_str(s->name)))
			return js_error_set(e, JS_SOURCE_DENIED, "the user may not read %s", s->name);
	}
	return true;
}

/* A kept source with an owner is checked too, because the update may take it over. */
bool api_sources_check_external(const struct stream_config *old, const struct stream_config *c,
	const struct auth_session *session, struct js_error *e)
{
	for (const struct stream_source *s = c->sources; s < c->sources + c->source_count; s++) {
		const bool is_kept = stream_source_is_kept(old, s);
		if (!s->is_external || (is_kept && !stream_source_find(old, s->id)->owner)) continue;
		if (!is_kept && auth_stays_in_domain(session))
			return js_error_set(e, JS_SOURCE_DENIED,
				"from another cluster, `external` needs a user of Thebes who may publish to every "
				"subject");
		if (source_is_denied_to(session, s))
			return js_error_set(e, JS_SOURCE_DENIED, "the user is denied the consumers of %s at %.200s",
				s->name, s->api_prefix);
	}
	return true;
}

/* ---- checks ---- */

/* Streams that are being written to the catalogue count, so that two requests cannot form a cycle together. */
static const struct stream_config *source_find_config(void *arg, struct slice name)
{
	const struct api_request *r = arg;
	LIST_EACH (node, &r->api->requests) {
		const struct api_request *other = CONTAINER_OF(node, struct api_request, link);
		if (other->in_catalogue && other->account == r->account && slice_eq_str(name, other->config.name))
			return &other->config;
	}
	const struct station *s = stations_find_any(r->api->stations, r->account->name, name);
	return s ? stream_catalogue_config(station_stream(s)) : NULL;
}

static bool request_has_flag(const struct api_request *r, const char *key)
{
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	bool is_set = json_is_true(js_json_get(root, key));
	json_decref(root);
	return is_set;
}

/* A take-over by a user who may not read an origin would change nothing. */
static bool request_check_take_over(struct api_request *r)
{
	if (r->sender.n == 0 || r->config.source_count == 0 || !request_has_flag(r, SOURCES_TAKE_OVER_KEY)) return true;
	for (size_t i = 0; i < r->config.source_count; i++) {
		const struct stream_source *s = &r->config.sources[i];
		struct auth_consumer consumer = { .stream = slice_of_str(s->name) };
		if (s->owner && !s->is_external && !auth_user_may_create(r->account, buf_slice(&r->sender), &consumer))
			return js_error_set(&r->error, JS_SOURCE_DENIED, "the user may not read %s", s->name);
	}
	return true;
}

bool api_check_sources(struct api_request *r, const struct station *s)
{
	const struct source_lookup lookup = { source_find_config, r, r->api->stations->domain };
	for (size_t i = 0; i < r->config.source_count; i++)
		if (stream_name_is_of_inbox(slice_of_str(r->config.sources[i].name)))
			return js_error_set(&r->error, JS_SOURCE_DENIED, "the inbox of a flow cannot be copied");
	for (size_t i = 0; i < r->config.source_count; i++)
		if (stream_name_is_of_mqtt(slice_of_str(r->config.sources[i].name)))
			return js_error_set(&r->error, JS_SOURCE_DENIED, "the store of MQTT cannot be copied");
	bool requested_direct = r->config.mirror_direct;
	if (!sources_check(&r->config, &lookup, &r->error)) return false;
	api_sources_set_owners(r, s ? stream_catalogue_config(station_stream(s)) : NULL);
	if (!request_check_take_over(r)) return false;
	return r->config.mirror_direct == requested_direct || !request_has_flag(r, "pedantic") ||
	       js_error_set(&r->error, JS_PEDANTIC, "origin stream has direct get set, mirror has it disabled");
}

/* ---- direct gets ---- */

struct station *api_direct_stand_in(const struct api_account *a, struct slice stream)
{
	const struct stations *t = a->api->stations;
	if (t->copying.count == 0) return NULL;
	const struct station *s = stations_find(t, a->account->name, stream);
	if (s && (!t->relay || relay_is_local(t->relay, station_group(s)) || relay_leader(t->relay, station_group(s))))
		return NULL;
	a->account->router.stats.work += t->copying.count;
	return mirror_find_direct(t, a->account, stream);
}

bool api_stand_in_is_ready(const struct api_account *a, const struct station *mirror)
{
	struct source_status status;
	source_status_get(a->api->stations, mirror, stream_catalogue_config(station_stream(mirror))->sources, &status);
	return status.has_caught_up && status.error.id != JS_MIRROR_DIVERGED;
}
