/* SPDX-License-Identifier: Apache-2.0 */
/* The members and sentences of events. Nothing here may quote a message or a secret. */
#include "recorder.h"

#include "thebes/station_requests.h"

enum { EVENT_LINE_BYTES_MAX = 600 };

json_t *event_key_new(const char *check, struct slice account, struct slice stream, struct slice consumer)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s %.*s %.*s %.*s", check, SLICE_FMT(account), SLICE_FMT(stream), SLICE_FMT(consumer));
	json_t *key = text_to_json(buf_slice(&text));
	buf_deinit(&text);
	return key;
}

json_t *event_of_kind(const char *kind, const char *severity, json_t *key)
{
	ASSERT(timeline_kind_find(slice_of_str(kind)) && key);
	return json_pack("{s:s,s:s,s:o}", "kind", kind, "severity", severity, "key", key);
}

void event_set_line(json_t *event, const char *member, const char *format, ...)
{
	struct buf text = { 0 }, line = { 0 };
	va_list arguments;
	va_start(arguments, format);
	buf_vprintf(&text, format, arguments);
	va_end(arguments);
	buf_append_clean(&line, buf_slice(&text));
	if (line.n > EVENT_LINE_BYTES_MAX) {
		line.n = EVENT_LINE_BYTES_MAX;
		buf_append_str(&line, "...");
	}
	put_text(event, member, buf_slice(&line));
	buf_deinit(&text);
	buf_deinit(&line);
}

/* Sets the text to the name of the flow or group, followed by the predicate. */
static void event_set_sentence(json_t *event, const char *predicate)
{
	const long long partition = json_get_number(event, "partition");
	struct buf text = { 0 };
	if (json_get_field(event, "flow"))
		buf_printf(&text, "flow %s", json_get_text(event, "flow"));
	else
		buf_printf(&text, "group %s of %s %s", json_get_text(event, "group"), partition ? "station" : "stream",
			json_get_text(event, "station"));
	if (partition > 1 || json_get_flag(event, "is_first_of_several"))
		buf_printf(&text, " (partition %lld)", partition);
	event_set_line(event, "text", "%s %s", buf_str(&text), predicate);
	buf_deinit(&text);
}

static const char *event_kind_of_finding(const json_t *finding)
{
	static const char *const kinds[][2] = { { "node_down", "node_down" }, { "disk_full", "disk_full" },
		{ "group_stuck", "group_stalled" }, { "group_unread", "group_stalled" },
		{ "flow_waits", "flow_waiting" } };
	for (size_t i = 0; i < COUNT_OF(kinds); i++)
		if (json_field_is(finding, "check", kinds[i][0])) return kinds[i][1];
	return "problem";
}

static void event_copy_names(json_t *event, const json_t *finding)
{
	static const char *const members[][2] = { { "check", "check" }, { "node", "node" }, { "account", "account" },
		{ "station", "station" }, { "stream", "stream" }, { "partition", "partition" }, { "consumer", "group" },
		{ "flow", "details.flow" }, { "since", "since" } };
	struct buf group = { 0 };
	for (size_t i = 0; i < COUNT_OF(members); i++) {
		json_t *value = json_get_field(finding, members[i][1]);
		if (value) json_field_set(event, members[i][0], json_incref(value));
	}
	consumer_group_print_name(&group, json_get_slice(finding, "group"));
	if (!json_get_field(event, "flow")) put_text_if_any(event, "group", buf_slice(&group));
	buf_deinit(&group);
}

json_t *event_of_finding(const json_t *finding)
{
	json_t *key = json_get_field(finding, "stream") && !json_field_is(finding, "check", "stream_went_back")
			      ? event_key_new(json_get_text(finding, "check"), json_get_slice(finding, "account"),
					json_get_slice(finding, "stream"), json_get_slice(finding, "group"))
			      : json_string(json_get_text(finding, "id"));
	json_t *event = event_of_kind(event_kind_of_finding(finding), json_get_text(finding, "severity"), key);
	const bool is_stall = json_field_is(event, "kind", "group_stalled");
	event_copy_names(event, finding);
	put_true(event, "is_first_of_several", json_get_flag(finding, "is_first_of_several"));
	if (is_stall) event_set_sentence(event, "has stalled");
	event_set_line(event, is_stall ? "reason" : "text", "%s", json_get_text(finding, "summary"));
	if (json_field_is(event, "kind", "flow_waiting"))
		event_set_line(event, "reason", "%s", json_get_text(finding, "details.cause"));
	if (json_get_field(finding, "details.member"))
		event_set_line(event, "reason_without_member", "message %lld was not acknowledged after delivery %lld",
			json_get_number(finding, "details.seq"), json_get_number(finding, "details.deliveries"));
	return event;
}

json_t *event_of_end(const json_t *beginning, const char *outcome)
{
	const struct timeline_kind *kind = timeline_kind_of_end(timeline_kind_find(json_get_slice(beginning, "kind")));
	json_t *event = json_deep_copy(beginning);
	put_str(event, "kind", kind->name);
	put_str(event, "severity", "info");
	if (!json_get_field(event, "since")) put_time(event, "since", json_get_number(beginning, "ns"));
	if (kind->topic != TOPIC_ALERTS) (void)json_object_del(event, "reason");
	(void)json_object_del(event, "reason_without_member");
	if (kind->topic == TOPIC_GROUPS || kind->topic == TOPIC_FLOWS)
		event_set_sentence(event, outcome                      ? outcome
					  : kind->topic == TOPIC_FLOWS ? "no longer waits"
								       : "has recovered");
	else if (kind->topic == TOPIC_NODES)
		event_set_line(
			event, "text", "node %s %s", json_get_text(event, "node"), outcome ? outcome : "is up again");
	else if (kind->topic == TOPIC_DISKS)
		event_set_line(
			event, "text", "the disk of node %s has enough space again", json_get_text(event, "node"));
	else if (kind->topic == TOPIC_ALERTS)
		event_set_line(
			event, "text", "alert %s %s", json_get_text(event, "alert"), outcome ? outcome : "is resolved");
	else
		event_set_line(event, "text", "ended: %s", json_get_text(beginning, "text"));
	return event;
}
