/* SPDX-License-Identifier: Apache-2.0 */
/* One incident leaves several events: one on each node that sees it, and one for each partition that it changes. The
 * first kind is reduced to the earliest event, and the second is joined into one. */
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
	const struct timeline_kind *kind = timeline_kind_find(json_get_slice(event, "kind"));
	if (!kind || kind->phase == EVENT_HAPPENS || !json_field_is(previous, "kind", kind->name)) return false;
	if (kind->phase == EVENT_ENDS) return true;
	if (json_field_is(event, "severity", "critical") && !json_field_is(previous, "severity", "critical"))
		return false;
	return json_equal(json_get_field(event, "since"), json_get_field(previous, "since")) ||
	       json_get_count(event, "ns") - json_get_count(previous, "ns") < SAME_BEGINNING_NS;
}

json_t *timeline_merge(const json_t *events)
{
	const size_t count = json_array_size(events);
	struct timed_event *sorted = mem_alloc((count + 1) * sizeof *sorted);
	json_t *last_by_key = json_object(), *merged = json_array();
	size_t kept = 0;
	for (size_t i = 0; i < count; i++)
		sorted[i] = (struct timed_event) { json_get_count(json_array_get(events, i), "ns"),
			json_array_get(events, i) };
	qsort(sorted, count, sizeof *sorted, timed_event_compare);
	for (size_t i = 0; i < count; i++) {
		json_t *event = sorted[i].event;
		const char *key = json_get_text(event, "key");
		if (json_get_flag(event, "handed_over") || event_repeats(event, json_object_get(last_by_key, key)))
			continue;
		json_field_set(last_by_key, key, json_incref(event));
		sorted[kept++] = sorted[i];
	}
	while (kept) (void)json_array_append(merged, sorted[--kept].event);
	json_decref(last_by_key);
	mem_free(sorted);
	return merged;
}

/* ---- the partitions of a station ---- */

/* Returns the index in "parts" for a further event, or -1 if that belongs to another change. */
static ptrdiff_t fold_find_place(const json_t *fold, const json_t *event)
{
	const json_t *parts = json_get_field(fold, "parts");
	const uint64_t partition = json_get_count(event, "partition");
	if (!fold || json_get_count(fold, "first_ns") - json_get_count(event, "ns") > TIMELINE_FOLD_NS) return -1;

	size_t low = 0;
	for (size_t high = json_array_size(parts); low < high;) {
		const size_t middle = (low + high) / 2;
		if (json_get_count(json_array_get(parts, middle), "partition") < partition)
			low = middle + 1;
		else
			high = middle;
	}
	return json_get_count(json_array_get(parts, low), "partition") == partition ? -1 : (ptrdiff_t)low;
}

static json_t *fold_to_event(json_t *fold)
{
	json_t *parts = json_get_field(fold, "parts"), *lowest = json_array_get(parts, 0);
	if (json_array_size(parts) == 1) return json_incref(lowest);
	json_t *event = json_copy(lowest);
	(void)json_object_update(event, fold);
	return event;
}

json_t *timeline_fold(const json_t *events)
{
	json_t *folds = json_array(), *open_by_change = json_object(), *folded = json_array();
	for (size_t i = 0; i < json_array_size(events); i++) {
		json_t *event = json_array_get(events, i);
		const char *change = json_get_count(event, "partition") ? json_get_text(event, "change") : "";
		json_t *fold = json_object_get(open_by_change, change);
		const ptrdiff_t place = fold_find_place(fold, event);
		if (place >= 0) {
			(void)json_array_insert(json_get_field(fold, "parts"), (size_t)place, event);
		} else {
			fold = json_pack("{s:I,s:[O]}", "ns", json_get_number(event, "ns"), "parts", event);
			(void)json_array_append_new(folds, fold);
			if (*change) json_field_set(open_by_change, change, json_incref(fold));
		}
		json_field_set(fold, "first_ns", json_integer(json_get_number(event, "ns")));
	}

	for (size_t i = 0; i < json_array_size(folds); i++)
		(void)json_array_append_new(folded, fold_to_event(json_array_get(folds, i)));
	json_decref(open_by_change);
	json_decref(folds);
	return folded;
}
