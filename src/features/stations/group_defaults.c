/* SPDX-License-Identifier: Apache-2.0 */
/* JetStream repeats a failed delivery at once and for ever. A group that Thebes creates gets a retry policy instead. It
 * is written to the group, because the defaults of a station would also bind the consumers of NATS clients. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/station_messages.h"
#include "thebes/stream/config.h"

/* Two settings differ from those of Memphis. There is no filter `<stream>.final`, because it would hide the messages of
 * a station's other subjects. Deliveries are unlimited, because a stream may keep no dead letters. */
json_t *consumer_group_defaults(void)
{
	return json_pack("{s:s,s:s,s:i}", "deliver_policy", "all", "ack_policy", "explicit", "max_ack_pending", -1);
}

json_t *group_default_delays_new(void)
{
	static const unsigned delays_s[GROUP_DEFAULT_DELIVERIES - 1] = { 3, 10, 30, 60, 180, 600, 1200, 2400, 3600 };
	json_t *delays = json_array();
	for (size_t i = 0; i < COUNT_OF(delays_s); i++)
		(void)json_array_append_new(delays, json_integer((json_int_t)SECONDS(delays_s[i])));
	return delays;
}

/* A backoff is a schedule of its own. */
static void config_add_delays(json_t *config, json_t *station)
{
	if (json_get_field(station, "default_retry_delay") || json_get_field(config, "backoff")) return;
	struct settings s = { .given = json_pack("{s:o}", "retry_delay", group_default_delays_new()) };
	settings_write(&s, group_settings, config, false);
	settings_deinit(&s);
}

/* Without a DLQ the limit would lose the message. In an ordered group, later messages of its key would overtake it. */
static void config_add_limit(json_t *config, json_t *station)
{
	const bool may_give_up =
		!json_field_is(station, "dead_letters", "off") && !config_metadata(config, GROUP_ORDERED_BY_KEY);
	if (!may_give_up || json_get_number(station, "default_max_deliveries")) return;
	const uint64_t limit = u64_max(GROUP_DEFAULT_DELIVERIES, json_array_size(json_get_field(config, "backoff")));
	json_field_set(config, "max_deliver", json_integer((json_int_t)limit));
}

void group_config_add_retries(json_t *config, json_t *changes, json_t *stream_info)
{
	if (!json_field_is(config, "ack_policy", "explicit")) return;
	json_t *station = station_settings_of(json_object_get(stream_info, "config"), true);
	if (!json_object_get(json_object_get(changes, "metadata"), RETRY_DELAY_KEY)) config_add_delays(config, station);
	if (!json_object_get(changes, "max_deliver")) config_add_limit(config, station);
	json_decref(station);
}
