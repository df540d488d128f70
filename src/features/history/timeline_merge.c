/* SPDX-License-Identifier: Apache-2.0 */
/* Joins the events of several nodes. Of those that record the same change of a condition, the earliest stays. */
#include <stdlib.h>

#include "thebes/timeline.h"

/* A later beginning may be a new one, after an end that no node has recorded. */
#define SAME_BEGINNING_NS SECONDS(300)

struct timed_event {
	uint64_t time_ns;
	json_t *event; /* borrowed */
};

static int timed_event_compare(const void *a, const void *b)
{
	const struct timed_event *first = a, *second = b;
	return (first->time_ns > second->time_ns) - (first->time_ns < second->time_ns);
}

static bool event_repeats(const json_t *event, const json_t *previous)
{
	const struct timeline_kind *kind = timeline_kind_find(reply_slice(event, "kind"));
	if (!kind || kind->phase == EVENT_HAPPENS || !reply_is(previous, "kind", kind->name)) return false;
	if (kind->phase == EVENT_ENDS) return true;
	if (reply_is(event, "severity", "critical") && !reply_is(previous, "severity", "critical")) return false;
	return json_equal(reply_field(event, "since"), reply_field(previous, "since")) ||
	       reply_count(event, "ns") - reply_count(previous, "ns") < SAME_BEGINNING_NS;
}

json_t *timeline_merge(const json_t *events)
{
	const size_t count = json_array_size(events);
	struct timed_event *sorted = mem_alloc((count + 1) * sizeof *sorted);
	json_t *last_by_key = json_object(), *merged = json_array();
	size_t kept = 0;
	for (size_t i = 0; i < count; i++)
		sorted[i] = (struct timed_event) { reply_count(json_array_get(events, i), "ns"),
			json_array_get(events, i) };
	qsort(sorted, count, sizeof *sorted, timed_event_compare);
	for (size_t i = 0; i < count; i++) {
		json_t *event = sorted[i].event;
		const char *key = reply_text(event, "key");
		if (reply_flag(event, "handed_over") || event_repeats(event, json_object_get(last_by_key, key)))
			continue;
		reply_set(last_by_key, key, json_incref(event));
		sorted[kept++] = sorted[i];
	}
	while (kept) (void)json_array_append(merged, sorted[--kept].event);
	json_decref(last_by_key);
	mem_free(sorted);
	return merged;
}
