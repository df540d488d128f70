/* SPDX-License-Identifier: Apache-2.0 */
/* The audit log has no id for a command that spans partitions. Entries count as one change if they agree in everything but
 * the partition and its result. This file names that change for timeline_fold, and writes the sentence of the joined event. */
#include "event_changes.h"

#include "thebes/js_reply.h"
#include "thebes/timeline.h"

enum { PARTITION_RANGES_MAX = 8 };

/* Returns the details of an entry before its result, which differs between partitions. */
static struct slice entry_request_details(const json_t *entry)
{
	const struct slice details = json_get_slice(entry, "details");
	const bool is_purge = json_field_is(entry, "action", "purge");
	if (!is_purge && !json_field_is(entry, "action", "reset")) return details;

	size_t last = details.n;
	while (last >= 2 && !slice_has_prefix(slice_from(details, last - 2), SLICE(", "))) last--;
	if (last < 2) last = 0;
	const bool is_result =
		slice_has_prefix(slice_from(details, last), is_purge ? SLICE("purged ") : SLICE("reset_seq "));
	return is_result ? slice_first(details, last ? last - 2 : 0) : details;
}

static uint64_t entry_purged_count(const json_t *entry)
{
	const char *number = strrchr(json_get_text(entry, "details"), ' ');
	uint64_t count;
	return number && slice_to_u64(slice_of_str(number + 1), &count) == OK ? count : 0;
}

static json_t *entry_change_name(const json_t *entry)
{
	static const char *const members[] = { "action", "kind", "name", "group", "user", "client", "address",
		"outcome" };
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(members); i++) buf_printf(&text, "%s\n", json_get_text(entry, members[i]));
	buf_append_slice(&text, entry_request_details(entry));
	json_t *name = json_text_new(buf_slice(&text));
	buf_deinit(&text);
	return name;
}

static bool entry_is_of_part(const json_t *entry)
{
	return json_get_field(entry, "group") || json_field_is(entry, "kind", "message") ||
	       json_field_is(entry, "kind", "dead-letter");
}

json_t *event_of_change(json_t *entry, struct slice account)
{
	static const char *const members[] = { "group", "partition", "user", "count" };
	json_t *event = json_pack("{s:s,s:s,s:I,s:o*,s:O}", "kind", "change", "severity", "info", "ns",
		(json_int_t)json_get_time_ns(entry, "time"), "account", json_text_new(account), "entry", entry);
	for (size_t i = 0; i < COUNT_OF(members); i++)
		(void)json_object_set(event, members[i], json_get_field(entry, members[i]));
	if (json_field_is(entry, "kind", "flow")) (void)json_object_set(event, "flow", json_get_field(entry, "name"));
	if (entry_is_of_part(entry) || json_field_is(entry, "kind", "station") ||
		json_field_is(entry, "kind", "stream"))
		(void)json_object_set(event, "station", json_get_field(entry, "name"));
	if (json_get_field(entry, "partition")) json_field_set(event, "change", entry_change_name(entry));
	return event;
}

/* ---- sentences ---- */

static long long partitions_at(const json_t *partitions, size_t index)
{
	return json_integer_value(json_array_get(partitions, index));
}

/* Appends " (partitions 1-4, 7)", " (partition 2)", or nothing for the first or only partition. */
static void event_print_partitions(struct buf *to, const json_t *event)
{
	const json_t *partitions = json_get_field(event, "partitions");
	struct buf ranges = { 0 };
	size_t range_count = 0;
	for (size_t first = 0, last = 0; first < json_array_size(partitions); first = ++last) {
		while (partitions_at(partitions, last + 1) == partitions_at(partitions, last) + 1) last++;
		buf_printf(&ranges, "%s%lld", range_count++ ? ", " : "", partitions_at(partitions, first));
		if (last > first) buf_printf(&ranges, "-%lld", partitions_at(partitions, last));
	}

	if (range_count > PARTITION_RANGES_MAX)
		buf_printf(to, " (%zu partitions)", json_array_size(partitions));
	else if (range_count)
		buf_printf(to, " (partitions %s)", buf_str(&ranges));
	else if (json_get_number(event, "partition") > 1)
		buf_printf(to, " (partition %lld)", json_get_number(event, "partition"));
	buf_deinit(&ranges);
}

static void change_print_details(struct buf *to, const json_t *event)
{
	const json_t *entry = json_get_field(event, "entry"), *parts = json_get_field(event, "parts");
	const struct slice all = json_get_slice(entry, "details"), shown = parts ? entry_request_details(entry) : all;
	if (shown.n) buf_printf(to, ": %.*s", SLICE_FMT(shown));
	if (shown.n == all.n || !json_field_is(entry, "action", "purge")) return;

	unsigned long long purged = 0;
	for (size_t i = 0; i < json_array_size(parts); i++)
		purged += entry_purged_count(json_get_field(json_array_get(parts, i), "entry"));
	buf_printf(to, "%s purged %llu", shown.n ? "," : ":", purged);
}

static void change_print(struct buf *to, const json_t *event)
{
	const json_t *entry = json_get_field(event, "entry");
	buf_printf(to, "%s %s", json_get_text(entry, "action"), json_get_text(entry, "kind"));
	if (json_get_field(entry, "group")) buf_printf(to, " %s", json_get_text(entry, "group"));
	if (json_get_field(entry, "name"))
		buf_printf(to, "%s %s", entry_is_of_part(entry) ? " of" : "", json_get_text(entry, "name"));
	event_print_partitions(to, event);
	if (json_get_field(entry, "user")) buf_printf(to, ", by %s", json_get_text(entry, "user"));
	change_print_details(to, event);
	if (json_get_field(entry, "outcome")) buf_append_str(to, " (outcome unknown)");
}

void event_describe(json_t *event)
{
	const json_t *parts = json_get_field(event, "parts");
	if (parts) json_field_set(event, "partitions", json_array());
	for (size_t i = 0; i < json_array_size(parts); i++)
		(void)json_array_append(
			json_get_field(event, "partitions"), json_get_field(json_array_get(parts, i), "partition"));

	struct buf text = { 0 };
	if (json_get_field(event, "entry")) {
		change_print(&text, event);
	} else if (parts) {
		buf_printf(&text, "node %s now leads station %s", json_get_text(event, "node"),
			json_get_text(event, "station"));
		event_print_partitions(&text, event);
	}
	if (text.n) json_field_set(event, "text", json_text_new(buf_slice(&text)));
	buf_deinit(&text);
}

json_t *events_join_partitions(const json_t *events)
{
	for (size_t i = 0; i < json_array_size(events); i++) {
		json_t *event = json_array_get(events, i);
		if (!json_field_is(event, "kind", "leader_changed")) continue;
		json_field_set(event, "change",
			json_sprintf("leader\n%s\n%s\n%s", json_get_text(event, "account"),
				json_get_text(event, "station"), json_get_text(event, "node")));
	}

	return timeline_fold(events);
}
