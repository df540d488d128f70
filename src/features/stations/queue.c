/* SPDX-License-Identifier: Apache-2.0 */
/* A queue is no second kind of station. `queue` stands for plain settings with which no job is lost, and for one group. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/station_queue.h"

static json_t *queue_settings_new(void)
{
	static const unsigned delays_s[] = { 3, 10, 30, 60, 180, 600, 1200, 2400, 3600 };
	json_t *delays = json_array();
	for (size_t i = 0; i < COUNT_OF(delays_s); i++)
		(void)json_array_append_new(delays, json_integer((json_int_t)SECONDS(delays_s[i])));
	return json_pack("{s:s,s:b,s:b,s:I,s:o}", "retention", "ack", "by_name", true, "needs_group", true,
		"default_max_deliveries", (json_int_t)COUNT_OF(delays_s) + 1, "default_retry_delay", delays);
}

bool settings_expand_queue(struct settings *s)
{
	const bool is_queue = json_get_flag(s->given, "queue");
	(void)json_object_del(s->given, "queue");
	if (!is_queue) return true;
	if (settings_have(s, "retention") && !json_field_is(s->given, "retention", "ack"))
		return settings_refuse(s, "a queue keeps each job until it is done, so it takes no other %s than ack",
			settings_name(s, "retention"));

	json_t *plain = queue_settings_new();
	if (!json_field_is(s->given, "dead_letters", "off")) json_field_set(plain, "dls_max_age", json_integer(0));
	if (!settings_have(s, "dead_letters") || json_field_is(s->given, "dead_letters", "failed"))
		json_field_set(plain, "dls_full", json_string("hold"));
	(void)json_object_update_missing(s->given, plain);
	json_decref(plain);
	return true;
}

bool stream_is_queue(json_t *info)
{
	return json_field_is(info, "config.retention", "interest") &&
	       slice_eq_str(SLICE("on"), config_metadata(json_get_field(info, "config"), NEEDS_GROUP_KEY));
}

bool queue_has_group(json_t *info)
{
	const long long others =
		json_get_number(info, "thebes_local_consumers") + json_get_number(info, "thebes_internal_readers");
	return stream_is_queue(info) && json_get_number(info, "state.consumer_count") > others;
}

void queue_print_warning(struct buf *to, const char *station, const char *group)
{
	buf_printf(to,
		"the queue %s had a group already, and each group runs every job. To share the jobs, all workers name "
		"the "
		"same group: `thebes group ls %s` lists them, and `thebes group rm %s %s` removes the new one",
		station, station, station, group);
}
