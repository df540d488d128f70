/* SPDX-License-Identifier: Apache-2.0 */
/* A reader may declare and update its groups. To reset or remove a group or a temporary consumer, it must have created it,
 * or manage the station. The subject does not show the creator, so the leader decides. */
#include "jetstream_internal.h"

#include <jansson.h>

#include "thebes/api_rights.h"
#include "thebes/auth_manage.h"
#include "thebes/auth_principal.h"
#include "thebes/consumer_message.h"
#include "thebes/consumer_owned.h"
#include "thebes/consumer_queue.h"
#include "thebes/json.h"

#define TEMPORARY_DEFAULT_THRESHOLD_NS SECONDS(5)

/* A temporary consumer without a creator is from before the upgrade or from a backup, and may be the sender's. So may one
 * whose creator has no name, if the sender would not be recorded either. */
static bool sender_manages_group(const struct api_request *r, const struct consumer *c)
{
	const struct slice creator = consumer_creator(c), sender = api_sender_as_creator(r);
	if (creator.n == 0) return !consumer_is_durable(c);
	return sender.n ? slice_eq(creator, sender) : !consumer_is_durable(c) && principal_name(creator).n == 0;
}

/* Returns true if the group would expire, or do so sooner. The sole group of a queue loses no job by that. */
static bool update_lets_group_expire(struct station *s, const struct consumer *c, const json_t *next)
{
	const struct stream_config *stream = station_listed_config(s);
	const bool is_temporary = json_slice(js_json_get(next, "durable_name")).n == 0;
	if (is_temporary && consumer_is_durable(c)) return true;
	if (consumer_is_durable(c) && stream_config_is_for_jobs(stream) &&
		consumers_group_count(station_consumers(s)) == 1)
		return false;

	struct buf settings = { 0 };
	consumer_settings_print(&settings, c);
	json_t *now = js_json_load_reply(buf_slice(&settings));
	const double now_ns = json_number_value(js_json_get(now, "inactive_threshold"));
	double next_ns = json_number_value(js_json_get(next, "inactive_threshold"));
	if (is_temporary && next_ns <= 0 && stream->consumer_inactive_threshold_ns <= 0)
		next_ns = (double)TEMPORARY_DEFAULT_THRESHOLD_NS;
	json_decref(now);
	buf_deinit(&settings);
	return next_ns > 0 && (now_ns <= 0 || next_ns < now_ns);
}

static bool declaration_is_allowed(struct api_request *r, struct station *s)
{
	json_t *root = js_json_load(buf_slice(&r->body), &(struct js_error) { 0 });
	const json_t *config = js_json_get(root, "config");
	const struct slice name =
		r->consumer ? slice_of_str(r->consumer) : auth_consumer_of_request(SLICE_NULL, config).name;
	const struct consumer *c = config && name.n ? consumers_find(station_consumers(s), name) : NULL;
	const bool is_allowed = !c || sender_manages_group(r, c) || !update_lets_group_expire(s, c, config) ||
				api_deny_manage_to_sender(r, "letting the group expire:", name);
	json_decref(root);
	return is_allowed;
}

static bool removal_is_allowed(struct api_request *r, struct station *s)
{
	const struct slice name = slice_of_str(r->consumer);
	const struct consumer *c = consumers_find(station_consumers(s), name);
	return !c || sender_manages_group(r, c) || api_deny_manage_to_sender(r, "group", name);
}

bool api_group_rights_refuse(struct api_request *r)
{
	if (!(r->rights & RELAY_LIMITED) || !strstr(r->row->subject, "CONSUMER.")) return false;
	struct station *s = stations_find(r->api->stations, r->account->name, slice_of_str(r->stream));
	if (!s || (r->row->links == LINKS_CONSUMER ? declaration_is_allowed : removal_is_allowed)(r, s)) return false;
	api_fail(r);
	return true;
}
