/* SPDX-License-Identifier: Apache-2.0 */
/* The report of a group: its state, added up over its partitions. op->items has the information of all consumers. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/auth_creator.h"
#include "thebes/group_state.h"
#include "thebes/job_report.h"
#include "thebes/station_settings.h"

/* ---- the oldest message ---- */

static void message_found(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *search = json_array_get(op->items, item), *known = json_object_get(search, "found");
	json_int_t seq = json_get_number(answer, "message.seq");
	if (reply_is_error(answer, JS_NO_MESSAGE)) return;
	if (json_get_field(answer, "error"))
		json_field_set(search, "failure", json_incref(answer));
	else if (!known || seq < json_get_number(known, "seq"))
		json_field_set(search, "found",
			json_pack("{s:I,s:s}", "seq", seq, "time", json_get_text(answer, "message.time")));
}

void message_find(struct station_operation *op, unsigned item, uint64_t seq)
{
	json_t *search = json_array_get(op->items, item), *filters = json_get_field(search, "config.filter_subjects");
	for (size_t i = 0; i == 0 || i < json_array_size(filters); i++) {
		const char *filter = json_array_size(filters) ? json_string_value(json_array_get(filters, i))
							      : json_get_text(search, "config.filter_subject");
		json_t *body = json_pack(
			"{s:I,s:s}", "seq", (json_int_t)seq, "next_by_subj", filter && *filter ? filter : ">");
		operation_call(
			op, item, body, message_found, "STREAM.MSG.GET.%s", json_get_text(search, "stream_name"));
	}
}

/* Returns where the search for the oldest unacknowledged message begins; 0 if there is none. */
static json_int_t oldest_from_seq(json_t *info)
{
	bool is_delivered = json_get_number(info, "num_ack_pending") > 0;
	if (consumer_is_guard(info) || (!is_delivered && json_get_number(info, "num_pending") == 0)) return 0;
	/* an ordered group has moved past the messages that it holds back, and any group may have overtaken some */
	bool is_ordered = config_metadata(json_object_get(info, "config"), GROUP_ORDERED_BY_KEY) != NULL ||
			  json_get_field(info, "thebes_position");
	return json_get_number(info, is_delivered || is_ordered ? "ack_floor.stream_seq" : "delivered.stream_seq") + 1;
}

static void oldest_find(struct station_operation *op, unsigned item)
{
	json_int_t seq = oldest_from_seq(json_array_get(op->items, item));
	if (seq) message_find(op, item, (uint64_t)seq);
}

void items_find_oldest(struct station_operation *op) { operation_each(op, 0, json_array_size(op->items), oldest_find); }

/* Returns the oldest message that the consumer has not acknowledged, delivered or not; JSON's null if there is none. Time
 * and age are missing if the message cannot be read, for instance without the permission. */
static json_t *report_oldest(json_t *info, unsigned partition)
{
	json_t *oldest = json_object_get(info, "failure") ? json_pack("{s:I}", "seq", oldest_from_seq(info))
							  : json_incref(json_object_get(info, "found"));
	if (!oldest) return json_null();
	int64_t now_ns = json_get_time_ns(info, "ts"), age_ns = now_ns - json_get_time_ns(oldest, "time");
	if (now_ns && json_object_get(oldest, "time"))
		json_field_set(oldest, "age", json_integer(age_ns > 0 ? age_ns : 0));
	json_field_set(oldest, "partition", json_integer(partition));
	const bool is_overtaken = json_get_field(info, "thebes_position") &&
				  json_get_number(oldest, "seq") > json_get_number(info, "thebes_position");
	json_field_set(
		oldest, "delivered", json_boolean(json_get_number(info, "num_ack_pending") > 0 && !is_overtaken));
	return oldest;
}

/* ---- one report ---- */

static const struct {
	const char *key, *source;
} report_counters[] = { { "lag", "num_pending" }, { "unacknowledged", "num_ack_pending" },
	{ "deliveries", "delivered.consumer_seq" }, { "redelivered", "num_redelivered" },
	{ "dead_letters", "num_dead_letters" }, { "backlog", "num_pending" }, { "backlog", "num_ack_pending" } };

json_t *group_report_new(const char *station, struct slice consumer, unsigned partition_count)
{
	struct buf name = { 0 };
	consumer_group_print_name(&name, consumer);
	json_t *report = json_pack("{s:s,s:s}", "station", station, "group", buf_str(&name));
	for (size_t i = 0; i < COUNT_OF(report_counters); i++)
		json_field_set(report, report_counters[i].key, json_integer(0));
	json_field_set(report, "runnable", json_integer(0));
	json_field_set(report, "members", json_integer(0));
	json_field_set(report, "oldest_unacknowledged", json_null());
	json_field_set(report, "missing_partitions", json_integer(partition_count));
	json_field_set(report, "partitions", json_array());
	buf_deinit(&name);
	return report;
}

/* Returns NULL if the consumer has no subject filter, or that of the Memphis SDKs. */
static json_t *consumer_subject_filters_new(json_t *info)
{
	struct slice stream = slice_of_str(json_get_text(info, "stream_name"));
	struct slice filter = slice_of_str(json_get_text(info, "config.filter_subject"));
	bool is_of_sdk = slice_has_prefix(filter, stream) && slice_eq(slice_from(filter, stream.n), SLICE(".final"));
	if (filter.n && !is_of_sdk) return json_pack("[O]", json_get_field(info, "config.filter_subject"));
	return json_copy(json_get_field(info, "config.filter_subjects"));
}

/* Returns true if a NATS client has made the consumer in a way that the settings of a group cannot describe. */
static bool consumer_is_custom(json_t *info)
{
	json_t *filters = consumer_subject_filters_new(info);
	const bool has_filters = filters != NULL;
	json_decref(filters);
	return has_filters || json_get_field(info, "config.deliver_subject") ||
	       !json_field_is(info, "config.ack_policy", "explicit");
}

static void report_add_settings(json_t *report, json_t *info)
{
	json_t *backoff = json_get_field(info, "config.backoff");
	long long deliveries = json_get_number(info, "config.max_deliver");
	settings_read(report, group_settings, json_object_get(info, "config"));
	json_field_set(report, "max_deliveries", json_integer(deliveries > 0 ? deliveries : 0));
	json_field_set(report, "backoff", backoff ? json_incref(backoff) : json_array());
	if (!json_get_field(info, "config.durable_name")) json_field_set(report, "temporary", json_true());
	if (consumer_is_custom(info)) json_field_set(report, "custom", json_true());
	if (json_is_true(json_object_get(info, "paused"))) json_field_set(report, "paused", json_true());
	if (json_get_flag(info, "paused") && !json_field_is(info, "config.pause_until", GROUP_PAUSED_FOR_EVER))
		json_field_set(report, "paused_until", json_incref(json_get_field(info, "config.pause_until")));
	if (json_get_flag(info, "suspended")) json_field_set(report, "suspended", json_true());
}

void report_add_subject_filters(json_t *report, json_t *info)
{
	json_t *filters = consumer_subject_filters_new(info);
	if (filters && !json_object_get(report, "filter_subjects"))
		json_field_set(report, "filter_subjects", json_array());
	if (filters) (void)json_array_extend(json_object_get(report, "filter_subjects"), filters);
	json_decref(filters);
}

static void report_add_runnable(json_t *report, long long count)
{
	json_field_set(report, "runnable", json_integer(json_get_number(report, "runnable") + count));
}

static void report_add_missed(json_t *report, json_t *info)
{
	const long long count = json_get_number(info, "num_missed");
	if (!json_get_field(info, "num_missed")) return;
	json_field_set(report, "missed", json_integer(json_get_number(report, "missed") + count));
	json_field_set(report, "missed_unacknowledged",
		json_integer(json_get_number(report, "missed_unacknowledged") + count -
			     json_get_number(info, "thebes_missed_acknowledged")));
	if (json_get_flag(info, "thebes_missed_upper_bound")) json_field_set(report, "missed_upper_bound", json_true());
}

static void report_add_partition(json_t *report, json_t *info)
{
	const char *stream = json_get_text(info, "stream_name");
	unsigned partition = stream_partition_number(stream);
	json_t *row = json_pack("{s:i,s:s}", "partition", (int)partition, "stream", stream);
	report_add_subject_filters(report, info);
	for (size_t i = 0; i < COUNT_OF(report_counters); i++) {
		const char *key = report_counters[i].key;
		long long count = json_get_number(info, report_counters[i].source);
		json_field_set(row, key, json_integer(json_get_number(row, key) + count));
		json_field_set(report, key, json_integer(json_get_number(report, key) + count));
	}
	report_add_runnable(report, json_get_field(info, JOBS_RUNNABLE_KEY) ? json_get_number(info, JOBS_RUNNABLE_KEY)
									    : json_get_number(row, "backlog"));
	json_field_set(row, "jobs", job_counts_of_consumer(info));
	job_counts_add(report, "jobs", json_object_get(row, "jobs"));
	if (json_get_field(info, "thebes_waiting_for_key"))
		json_field_set(report, "waiting_for_key",
			json_integer(json_get_number(report, "waiting_for_key") +
				     json_get_number(info, "thebes_waiting_for_key")));
	if (json_get_field(info, "num_unevaluated"))
		json_field_set(report, "unevaluated",
			json_integer(
				json_get_number(report, "unevaluated") + json_get_number(info, "num_unevaluated")));
	if (json_get_flag(info, "thebes_local")) json_field_set(report, "local", json_true());
	if (json_get_field(info, CREATOR_KEY) && json_array_size(json_object_get(report, "partitions")) == 0)
		json_field_set(report, "creator", json_incref(json_get_field(info, CREATOR_KEY)));
	report_add_missed(report, info);
	/* a member waits on every partition, so members are not added up */
	long long members = json_get_number(info, "num_waiting") + json_is_true(json_object_get(info, "push_bound"));
	json_field_set(row, "members", json_integer(members));
	if (members > json_get_number(report, "members")) json_field_set(report, "members", json_integer(members));
	group_state_raise(row, "state", json_get_text(info, GROUP_STATE_KEY));
	group_state_raise(report, "state", json_get_text(row, "state"));
	json_field_set(row, "delivered_seq", json_integer(json_get_number(info, "delivered.stream_seq")));
	json_t *oldest = report_oldest(info, partition), *known = json_object_get(report, "oldest_unacknowledged");
	json_field_set(row, "oldest_unacknowledged", oldest);
	if (json_is_null(known) ||
		(json_get_field(oldest, "time") && json_get_time_ns(oldest, "time") < json_get_time_ns(known, "time")))
		json_field_set(report, "oldest_unacknowledged", json_incref(oldest));
	json_field_set(report, "missing_partitions", json_integer(json_get_number(report, "missing_partitions") - 1));
	(void)json_array_append_new(json_object_get(report, "partitions"), row);
	report_add_settings(report, info);
}

/* Whether the partition has the group is not known, so it does not count as missing. */
void group_report_add_unavailable(json_t *report, const char *stream)
{
	const unsigned partition = stream_partition_number(stream);
	json_t *rows = json_object_get(report, "partitions");
	size_t at = 0;
	partial_mark(report, stream);
	while (at < json_array_size(rows) && json_get_number(json_array_get(rows, at), "partition") < partition) at++;
	if (json_field_is(json_array_get(rows, at), "stream", stream))
		return; /* its leader has answered before it failed */

	json_t *row = json_pack("{s:i,s:s,s:b,s:s,s:i,s:i,s:n}", "partition", (int)partition, "stream", stream,
		"no_leader", true, "state", group_state_name(GROUP_UNKNOWN), "members", 0, "delivered_seq", 0,
		"oldest_unacknowledged");
	for (size_t i = 0; i < COUNT_OF(report_counters); i++)
		json_field_set(row, report_counters[i].key, json_integer(0));
	(void)json_array_insert_new(rows, at, row);
	report_add_runnable(report, 1); /* an autoscaler must not stop the last worker for lack of an answer */
	group_state_raise(report, "state", group_state_name(GROUP_UNKNOWN));
	json_field_set(report, "missing_partitions", json_integer(json_get_number(report, "missing_partitions") - 1));
}

void group_report_add(json_t *report, json_t *info)
{
	if (!consumer_is_guard(info))
		report_add_partition(report, info);
	else if (!json_object_get(report, "reset"))
		guard_note_reset(report, info);
}

void group_report_begin(struct station_operation *op)
{
	(void)json_array_clear(op->items);
	for (unsigned i = 0; i < op->part_count; i++) {
		(void)json_array_append(op->items, op->parts[i].group);
		(void)json_array_append(op->items, op->parts[i].guard);
	}
	items_find_oldest(op);
}

void group_channel_print(struct buf *to, const char *stream, const char *consumer)
{
	size_t n = stream_partition_number(stream) ? (size_t)(strrchr(stream, '$') - stream) : strlen(stream);
	buf_printf(to, "$GROUP.%.*s.%s", (int)n, stream, consumer);
}

void group_report_end(struct station_operation *op)
{
	json_t *report =
		group_report_new(json_get_text(op->result, "station"), buf_slice(&op->consumer), op->part_count);
	for (size_t i = 0; i < json_array_size(op->items); i++) group_report_add(report, json_array_get(op->items, i));
	for (unsigned i = 0; i < op->part_count; i++)
		if (op->parts[i].is_unavailable) group_report_add_unavailable(report, op->parts[i].stream);
	struct buf channel = { 0 };
	group_channel_print(&channel, op->parts[0].stream, buf_str(&op->consumer));
	json_field_set(report, "channel", json_string(buf_str(&channel)));
	buf_deinit(&channel);
	json_field_set(op->result, "group", report);
}

operation_step *const group_info_steps[] = { STATION_FIND_STEPS(to_read), group_find_name, group_load_to_show,
	group_demand, group_report_begin, group_report_end, operation_add_clients, group_findings_begin,
	group_findings_end, NULL };
