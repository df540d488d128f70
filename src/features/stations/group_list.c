/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.LIST. The information of a consumer takes a hundred times the memory of its name. So the groups of a page are
 * chosen by counts and names, and only theirs is kept, of one partition at a time.
 *
 *   the next station ─> its names, unless all its groups fit ─> choose ─> list a partition ─> add it to the reports ─┐
 *          ^─────────────────────────────────────────────────────────────────────^───────────────────────────────────┘
 *
 * The parts list.first to list.end - 1 are the station. `list.reports` has its reports by the name of the consumer, and
 * null for a chosen group that no partition has shown yet. */
#include "station_operation.h"

#include <stdlib.h>

enum { GROUP_PAGE_DEFAULT = 500 };

/* ---- names ---- */

/* Returns the name of the group's consumer, also for that of its guard. */
static struct slice group_name_of(const char *consumer)
{
	const struct slice name = slice_of_str(consumer), suffix = SLICE(GUARD_SUFFIX);
	const bool is_guard = name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
	return is_guard ? slice_first(name, name.n - suffix.n) : name;
}

static json_t *member_named(json_t *object, struct slice name)
{
	return json_object_getn(object, (const char *)name.p, name.n);
}

static bool group_name_take(struct station_operation *op, unsigned part, json_t *entry)
{
	(void)part;
	const char *name = json_is_string(entry) ? json_string_value(entry) : json_get_text(entry, "name");
	if (*name) (void)json_object_set_new_nocheck(op->list.names, name, json_true());
	return true;
}

/* An allow list may have only CONSUMER.LIST. */
static void group_names_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED))
		part_scan_consumers(op, part, group_name_take, part_groups_listed);
	else
		part_groups_listed(op, part, answer);
}

static void part_list_group_names(struct station_operation *op, unsigned part)
{
	const struct list_scan scan = { .key = "consumers",
		.take = group_name_take,
		.done = group_names_listed,
		.is_large = part_is_large(op, part) };
	if (part_may_have_groups(&op->parts[part]))
		operation_scan(op, part, &scan, "CONSUMER.NAMES.%s", op->parts[part].stream);
}

/* ---- the choice ---- */

static operation_step group_list_next_station, group_list_next_part;

static void group_list_finish(struct station_operation *op)
{
	if (op->page.next.n) json_field_set(op->result, "next", page_next_new(&op->page));
	if (json_get_field(op->request, "station") && json_get_field(op->request, "limit")) {
		json_field_set(op->result, "total", json_integer((json_int_t)op->page.total));
		json_field_set(op->result, "limit", json_integer((json_int_t)op->page.limit));
	}
	operation_finish(op);
}

/* Returns an upper bound of the station's groups. */
static uint64_t station_consumer_count(const struct station_operation *op)
{
	uint64_t count = 0;
	for (const struct operation_part *p = op->parts + op->list.first; p < op->parts + op->list.end; p++)
		count += p->info ? json_get_count(p->info, "state.consumer_count") : INT32_MAX;
	return count;
}

static void group_list_next_station(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	if (list->first == op->part_count) {
		group_list_finish(op);
		return;
	}
	list->end = json_get_field(op->request, "station") ? op->part_count : parts_station_end(op, list->first);
	list->part = list->first;

	const bool skips = list_begins_inside(op, list->first) || json_get_count(op->request, "offset");
	const bool fits = !skips && op->page.count + station_consumer_count(op) <= op->page.limit;
	if (!fits && op->page.count > 0) {
		list_end_page(op, list->first, "");
		group_list_finish(op);
		return;
	}
	list->reports = json_object();
	if (fits) return;
	list->names = json_object();
	operation_each(op, list->first, list->end, part_list_group_names);
}

static int text_compare(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Returns the sorted keys, which are borrowed, in an array that the caller frees. */
static const char **names_sort(json_t *names)
{
	const char **sorted = mem_alloc((json_object_size(names) + 1) * sizeof *sorted);
	size_t count = 0;
	for (void *at = json_object_iter(names); at; at = json_object_iter_next(names, at))
		sorted[count++] = json_object_iter_key(at);
	qsort(sorted, count, sizeof *sorted, text_compare);
	return sorted;
}

/* Sets list.from and list.until to the range of consumers that the chosen groups and their guards have. */
static void group_list_choose(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	if (!list->names) return;
	const char **names = names_sort(list->names), *last = NULL;
	const char *after = list_begins_inside(op, list->first) ? buf_str(&list->after) : "";
	uint64_t skip_count = json_get_count(op->request, "offset");
	const uint64_t limit = u64_min(op->page.limit, u64_max(ANSWER_ROWS_MAX / (list->end - list->first), 1));
	bool has_more = false;

	for (size_t i = 0; i < json_object_size(list->names); i++) {
		const struct slice group = group_name_of(names[i]);
		const bool is_second = names[i][group.n] && member_named(list->names, group); /* a group's guard */
		op->page.total += !is_second;
		if (is_second || strcmp(names[i], after) <= 0) {
			if (member_named(list->reports, group)) list->until = names[i];
		} else if (skip_count) {
			skip_count--;
		} else if (json_object_size(list->reports) < limit) {
			if (!last) list->from = names[i];
			if (!last) list->from_offset = i;
			(void)json_object_setn_new_nocheck(list->reports, names[i], group.n, json_null());
			list->until = last = names[i];
		} else {
			has_more = true;
		}
	}

	if (has_more) {
		list_end_page(op, list->first, last);
		operation_remove_parts(op, list->end, op->part_count);
		op->page.limit = limit;
	}
	mem_free(names);
}

/* ---- the reports ---- */

static bool chosen_consumer_take(struct station_operation *op, unsigned part, json_t *info)
{
	const struct operation_list *list = &op->list;
	const char *name = json_get_text(info, "name");
	(void)part;
	if (!list->names || member_named(list->reports, group_name_of(name))) (void)json_array_append(op->items, info);
	return !list->names || strcmp(name, list->until) < 0;
}

static void group_list_next_part(struct station_operation *op)
{
	const struct operation_list *list = &op->list;
	const struct list_scan scan = { .key = "consumers",
		.take = chosen_consumer_take,
		.done = part_groups_listed,
		.offset = list->from_offset,
		.from = slice_of_str(list->from),
		.is_large = part_is_large(op, list->part) };
	(void)json_array_clear(op->items);
	if (part_may_have_groups(&op->parts[list->part]) && (!list->names || list->from))
		operation_scan(op, list->part, &scan, "CONSUMER.LIST.%s", op->parts[list->part].stream);
}

static void station_print_name(struct buf *to, const struct station_operation *op)
{
	const char *stream = op->parts[op->list.first].stream;
	const bool is_one_stream = json_get_field(op->request, "station") && !op->is_station;
	if (!is_one_stream && stream_partition_number(stream))
		station_name_external(to, slice_of_str(stream), NULL);
	else
		buf_append_str(to, stream);
}

static void group_list_add_part(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	struct buf station = { 0 };
	station_print_name(&station, op);
	for (size_t i = 0; i < json_array_size(op->items); i++) {
		json_t *info = json_array_get(op->items, i);
		const struct slice name = group_name_of(json_get_text(info, "name"));
		json_t *report = member_named(list->reports, name);
		if (!json_is_object(report)) {
			report = group_report_new(buf_str(&station), name, list->end - list->first);
			(void)json_object_setn_new_nocheck(list->reports, (const char *)name.p, name.n, report);
		}
		group_report_add(report, info);
	}
	buf_deinit(&station);
	(void)json_array_clear(op->items);
	if (++list->part < list->end) operation_repeat_from(op, group_list_next_part);
}

static void group_list_add_station(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	const char *name;
	json_t *report;
	json_object_foreach(list->reports, name, report)
	{
		if (!json_is_object(report)) continue; /* it was removed meanwhile */
		for (const struct operation_part *p = op->parts + list->first; p < op->parts + list->end; p++)
			if (p->is_unavailable) group_report_add_unavailable(report, p->stream);
		(void)json_array_append(json_object_get(op->result, "groups"), report);
		op->page.total += !list->names;
		op->page.count += list->end - list->first; /* in rows */
	}

	json_decref(list->reports);
	json_decref(list->names);
	list->reports = list->names = NULL;
	list->from = list->until = NULL;
	list->from_offset = 0;
	list->first = list->end;
	operation_repeat_from(op, group_list_next_station);
}

/* ---- the request ---- */

static void group_list_begin(struct station_operation *op)
{
	if (!op->page.limit) op->page.limit = GROUP_PAGE_DEFAULT;
	json_field_set(op->result, "groups", json_array());
}

#define GROUP_PAGE_STEPS                                                                                               \
	group_list_begin, group_list_next_station, group_list_choose, group_list_next_part, items_find_oldest,         \
		group_list_add_part, group_list_add_station, NULL

static void group_list_choose_steps(struct station_operation *op)
{
	static operation_step *const of_one[] = { STATION_FIND_STEPS(to_read), GROUP_PAGE_STEPS };
	static operation_step *const of_all[] = { STATIONS_BATCH_STEPS, batch_end_page, parts_name_leaderless,
		GROUP_PAGE_STEPS };
	const bool has_station = json_get_field(op->request, "station") != NULL;
	if (!has_station && json_get_count(op->request, "offset"))
		operation_fail(op, JS_STATION_REQUEST, "an offset above 0 needs a station: use cursor");
	op->steps = has_station ? of_one : of_all;
}

operation_step *const group_list_steps[] = { list_check_request, group_list_choose_steps, NULL };
