/* SPDX-License-Identifier: Apache-2.0 */
/* A queue is no second kind of station. `queue` stands for plain settings with which no job is lost, and for one group. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/base/values.h"
#include "thebes/station_queue.h"

#define QUEUE_KEEP_FINISHED_NS SECONDS(24 * 3600)

/* ---- a new queue ---- */

bool settings_expand_queue(struct settings *s)
{
	const bool is_queue = json_get_flag(s->given, "queue");
	(void)json_object_del(s->given, "queue");
	if (!is_queue) return true;
	if (settings_have(s, "retention") && !json_field_is(s->given, "retention", "ack"))
		return settings_refuse(s, "retention",
			"a queue keeps each job until it is done, so it takes no other %s than ack",
			settings_name(s, "retention"));

	/* The retry policy is the station's, so that it also binds the workers that NATS clients declare. */
	json_t *plain = json_pack("{s:s,s:b,s:b,s:I,s:i,s:o}", "retention", "ack", "by_name", true, "needs_group", true,
		"keep_finished", (json_int_t)QUEUE_KEEP_FINISHED_NS, "default_max_deliveries", GROUP_DEFAULT_DELIVERIES,
		"default_retry_delay", group_default_delays_new());
	if (json_field_is(s->given, "dead_letters", "off")) /* the limit would lose the job */
		(void)json_object_del(plain, "default_max_deliveries");
	(void)json_object_update_missing(s->given, plain);
	json_decref(plain);
	return true;
}

/* The group would refuse such a backoff, but only after the station has been created. */
json_t *queue_group_changes(struct settings *s)
{
	const uint64_t deliveries = json_get_count(s->given, "max_deliveries");
	if (deliveries == 0 || json_array_size(json_object_get(s->given, "backoff")) <= deliveries)
		return group_settings_changes(s);
	(void)settings_refuse(s, "backoff", "%s has more delays than %s", settings_name(s, "backoff"),
		settings_name(s, "max_deliveries"));
	return NULL;
}

bool queue_complete_changes(json_t *changes, json_t *creation)
{
	if (queue_has_group(json_object_get(creation, "last_partition"))) return false;
	if (json_object_get(json_object_get(changes, "metadata"), setting_find("auto_renew")->metadata)) return true;
	struct settings s = { .given = json_pack("{s:I}", "auto_renew", (json_int_t)QUEUE_AUTO_RENEW_NS) };
	settings_write(&s, group_settings, changes, false);
	settings_deinit(&s);
	return true;
}

static void queue_report_defaults(struct station_operation *op)
{
	json_field_set(op->result, "settings",
		json_pack("{s:b,s:I,s:I}", "protect", true, "auto_renew", (json_int_t)QUEUE_AUTO_RENEW_NS,
			"keep_finished", (json_int_t)QUEUE_KEEP_FINISHED_NS));
}

operation_step *const queue_defaults_steps[] = { queue_report_defaults, NULL };

/* ---- a queue that exists ---- */

bool settings_are_of_queue(json_t *settings)
{
	return json_field_is(settings, "retention", "ack") && json_get_flag(settings, "needs_group");
}

bool stream_is_queue(json_t *info)
{
	return json_field_is(info, "config.retention", "interest") &&
	       slice_eq_str(SLICE("on"), config_metadata(json_get_field(info, "config"), NEEDS_GROUP_KEY));
}

bool stream_is_for_jobs(json_t *info)
{
	return stream_is_queue(info) && config_is_by_name(json_get_field(info, "config"));
}

bool queue_has_group(json_t *info)
{
	const long long others =
		json_get_number(info, "thebes_local_consumers") + json_get_number(info, "thebes_internal_readers");
	return stream_is_for_jobs(info) && json_get_number(info, "state.consumer_count") > others;
}

void queue_print_warning(struct buf *to, const char *station, const char *group)
{
	buf_printf(to,
		"the queue %s had a group already, and each group runs every job. To share the jobs, all workers name "
		"the "
		"same group: `thebes group ls %s` lists them, and `thebes group rm %s %s` removes the new one",
		station, station, station, group);
}

json_t *queue_warning_of_timeout(json_t *report)
{
	const uint64_t timeout_ns = json_get_count(report, "settings.auto_renew");
	const uint64_t wait_ns = json_get_count(report, "settings.ack_wait");
	const char *name = json_get_text(report, "queue");
	struct buf text = { 0 };
	if (timeout_ns == 0 || timeout_ns >= wait_ns) return NULL;

	buf_printf(&text, "queue %s stops each job after ", name);
	value_print_duration(&text, timeout_ns);
	buf_append_str(&text, ", which is less than its ack wait of ");
	value_print_duration(&text, wait_ns);
	json_t *warning =
		json_sprintf("%s: --auto-renew is the job timeout, not an interval. To allow longer jobs, run "
			     "`thebes queue set %s --auto-renew TIME`",
			buf_str(&text), name);
	buf_deinit(&text);
	return warning;
}
