/* SPDX-License-Identifier: Apache-2.0 */
/* The store of MQTT is the one stream that is never missing for long: the first device that reconnects creates a new one. So
 * a restore has to replace it. It does that unasked only if the new store has nothing but the sessions of such devices,
 * their statuses and deliveries in flight. After the removal, the server leaves the name free for a few seconds. */
#include "backup.h"

#include "thebes/mqtt_store_name.h"

#define RESTORED_WORDS "MQTT sessions and messages, restored from "
#define RECONNECT_NS SECONDS(60) /* a device that is away for longer may not come back to subscribe again */

/* The store's messages cannot be read, and are compacted. So only its description shows from which backup it comes. */
void mqtt_store_describe(json_t *saved)
{
	json_field_set(json_object_get(saved, "config"), "description",
		json_sprintf(RESTORED_WORDS "the store of %s at sequence %lld", json_get_text(saved, "created"),
			json_get_number(saved, "state.last_seq")));
}

bool mqtt_store_is_copy_of(json_t *info, json_t *saved)
{
	return json_field_is(info, "config.description", json_get_text(saved, "config.description"));
}

/* Returns false with t->failure set if the store has anything that its devices do not make again. Otherwise its leader
 * acknowledges nothing for a few seconds, in which the caller removes the store. */
static bool mqtt_store_is_expendable(struct transfer *t, json_t *info)
{
	json_t *away =
		transfer_request(t, json_pack("{s:I,s:b}", "offline_for", (json_int_t)RECONNECT_NS, "dry_run", true),
			"THEBES.MQTT.PRUNE." MQTT_STORE_NAME);
	if (!away) return false;

	const bool is_restored = slice_has_prefix(json_get_slice(info, "config.description"), SLICE(RESTORED_WORDS));
	const bool may_remove = !is_restored && json_get_number(away, "sessions") == 0;
	json_t *all = transfer_request(t, json_pack("{s:i,s:b}", "limit", 1, "prepare_removal", may_remove),
		"THEBES.MQTT.LIST." MQTT_STORE_NAME);
	const bool is_expendable = json_get_flag(all, "expendable");
	if (all && !is_expendable)
		(void)transfer_fail(t,
			"the server has another one, with sessions: %lld, queued messages: %lld, retained messages: "
			"%lld. "
			"It stays as it is; --replace-mqtt discards it",
			json_get_number(all, "total"), json_get_number(all, "queued"),
			json_get_number(all, "retained"));
	json_decref(all);
	json_decref(away);
	return is_expendable;
}

/* The check of the store comes last, because devices keep changing it. */
bool mqtt_store_may_replace(struct transfer *t, json_t *info, json_t *saved)
{
	struct progress progress = t->progress;
	const bool is_readable = saved_stream_verify(&t->location, saved, &progress);
	if (!is_readable) return transfer_fail(t, "%s", buf_str(&t->location.why));
	return option_flag(t->options, "replace-mqtt") || mqtt_store_is_expendable(t, info);
}
