/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.QUEUE_LIST and QUEUE_INFO. The report of a queue adds up its partitions. It counts the jobs of one group:
 * `workers`, or else the first by name. Further groups run the same jobs again, so they are only named. */
#include "station_operation.h"
#include "settings.h"

#include "thebes/job_report.h"
#include "thebes/station_inbox.h"
#include "thebes/station_queue.h"

/* ---- the groups ---- */

static bool consumer_runs_jobs(json_t *info)
{
	return consumer_has_jobs_of_station(info) && !json_get_flag(info, "thebes_local") &&
	       !slice_has_prefix(json_get_slice(info, "name"), SLICE(INBOX_NAME_PREFIX));
}

/* Consumers come in order of name, so this keeps the two that may be chosen. */
static bool queue_group_take(struct station_operation *op, unsigned part, json_t *info)
{
	struct operation_part *p = &op->parts[part];
	part_count_jobs(p, info);
	if (!consumer_runs_jobs(info)) return true;
	if (!p->consumers || json_field_is(info, "name", QUEUE_GROUP)) part_keep_consumer(p, info);
	part_add_group_name(p, json_object_get(info, "name"));
	return true;
}

/* A user who may only write gets a report without the numbers of the group. */
static void workers_read(struct station_operation *op, unsigned part, json_t *answer)
{
	part_permitted_groups_listed(op, part, answer);
	if (op->parts[part].groups.are_listed) (void)queue_group_take(op, part, answer);
}

static void groups_read(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED))
		operation_call(op, part, NULL, workers_read, "CONSUMER.INFO.%s." QUEUE_GROUP, op->parts[part].stream);
	else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND) && !operation_tolerate_outage(op, part, answer))
		op->parts[part].groups.are_listed = operation_check(op, answer, "groups");
}

static void part_read_groups(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	if (!p->is_unavailable && stream_is_queue(p->info))
		part_scan_consumers(op, part, queue_group_take, groups_read);
}

static void parts_read_groups(struct station_operation *op) { operation_each(op, 0, op->part_count, part_read_groups); }

/* Returns the name of the consumer whose jobs are counted, borrowed from the parts; NULL if none is known. Adds the
 * names of all groups to `all`. */
static const char *queue_choose_group(const struct operation_part *parts, size_t count, json_t *all)
{
	const char *chosen = NULL;
	for (const struct operation_part *p = parts; p < parts + count; p++) {
		for (size_t i = 0; i < json_array_size(p->groups.names); i++) {
			const char *name = json_string_value(json_array_get(p->groups.names, i));
			if (!name) continue;
			json_field_set(all, name, json_true());
			if (!chosen || strcmp(name, chosen) < 0) chosen = name;
		}
	}
	return json_object_get(all, QUEUE_GROUP) ? QUEUE_GROUP : chosen;
}

static json_t *part_consumer(const struct operation_part *p, const char *name /* may be NULL */)
{
	for (size_t i = 0; name && i < json_array_size(p->consumers); i++)
		if (json_field_is(json_array_get(p->consumers, i), "name", name))
			return json_array_get(p->consumers, i);
	return NULL;
}

static json_t *group_name_new(const char *consumer)
{
	struct buf text = { 0 };
	consumer_group_print_name(&text, slice_of_str(consumer));
	json_t *name = json_string(buf_str(&text));
	buf_deinit(&text);
	return name;
}

/* ---- one report ---- */

static void queue_report_count(json_t *report, const char *key, long long count)
{
	json_field_set(report, key, json_integer(json_get_number(report, key) + count));
}

/* The dead letters of all groups count, because `thebes dlq ls` lists them all. */
static void queue_report_add_partition(
	json_t *report, const struct operation_part *p, json_t *consumer /* may be NULL */)
{
	json_t *counts = part_job_counts_new(p), *own = job_counts_of_consumer(consumer);
	for (enum job_state state = JOB_WAITING; consumer && state < JOB_DEAD; state++)
		if (json_object_set(counts, job_state_name(state), json_object_get(own, job_state_name(state))) != 0)
			(void)json_object_del(counts, job_state_name(state));
	job_counts_set_finished(counts, p->info);
	job_counts_add(report, "jobs", counts);
	json_decref(counts);
	json_decref(own);

	queue_report_count(report, "recurring", json_get_number(p->info, "state.recurring"));
	queue_report_count(report, "bytes", json_get_number(p->info, "state.bytes"));
	if (json_get_field(p->info, "state.finished_jobs.evicted_early"))
		queue_report_count(
			report, "evicted_early", json_get_number(p->info, "state.finished_jobs.evicted_early"));
	if (json_get_field(p->info, "doubt")) json_field_set(report, "damaged", json_true());
	if (consumer) report_add_subject_filters(report, consumer);
	if (!json_get_flag(consumer, "paused")) return;
	json_field_set(report, "paused", json_true());
	if (!json_field_is(consumer, "config.pause_until", GROUP_PAUSED_FOR_EVER))
		(void)json_object_set(report, "paused_until", json_get_field(consumer, "config.pause_until"));
}

/* Returns the first information that has the settings. That of a partition without a leader may lack them. */
static json_t *queue_first_info(const struct operation_part *parts, size_t count)
{
	for (const struct operation_part *p = parts; p < parts + count; p++)
		if (json_get_field(p->info, "config.retention")) return p->info;
	return NULL;
}

/* Has "group": null if the queue has no group, and lacks the member if the user may not see the groups. */
static json_t *queue_report_new(const struct operation_part *parts, size_t count)
{
	struct buf name = { 0 };
	json_t *all = json_object(), *others = json_array(), *flag;
	const char *chosen = queue_choose_group(parts, count, all), *other;
	station_name_external(&name, slice_of_str(parts[0].stream), NULL);
	json_t *report = json_pack("{s:s,s:b,s:I,s:I,s:i,s:i,s:o}", "queue", buf_str(&name), "paused", false,
		"partitions", (json_int_t)count, "replicas",
		json_get_number(queue_first_info(parts, count), "config.num_replicas"), "recurring", 0, "bytes", 0,
		"other_groups", others);

	json_object_foreach(all, other, flag)
	{
		if (strcmp(other, chosen) != 0) (void)json_array_append_new(others, group_name_new(other));
	}
	for (const struct operation_part *p = parts; p < parts + count; p++) {
		if (p->groups.are_listed)
			json_field_set(report, "group", chosen ? group_name_new(chosen) : json_null());
		if (p->is_unavailable)
			partial_mark(report, p->stream);
		else
			queue_report_add_partition(report, p, part_consumer(p, chosen));
	}
	if (!json_object_get(report, "jobs")) json_field_set(report, "jobs", json_object());

	json_decref(all);
	buf_deinit(&name);
	return report;
}

/* ---- all queues ---- */

/* Keeps the parts of the queues on the page. With a limit, the other batches are read too, for the total. */
static void batch_keep_queues(struct station_operation *op)
{
	struct operation_list *list = &op->list;
	const uint64_t offset = json_get_count(op->request, "offset");
	while (list->first < list->end) {
		const struct operation_part *parts = &op->parts[list->first];
		const unsigned count = parts_station_end(op, list->first) - list->first;
		const bool is_queue =
			stream_partition_number(parts->stream) && stream_is_queue(queue_first_info(parts, count));
		if (is_queue && op->page.total++ >= offset && (!op->page.limit || op->page.count < op->page.limit)) {
			op->page.count++;
			list->first += count;
		} else {
			operation_remove_parts(op, list->first, list->first + count);
			list->end -= count;
		}
	}
	if (list->has_more && (op->page.limit || op->page.count == 0)) operation_repeat_from(op, batch_list_streams);
}

static void queues_report(struct station_operation *op)
{
	json_t *reports = json_array();
	for (unsigned first = 0, end; first < op->part_count; first = end) {
		end = parts_station_end(op, first);
		json_t *report = queue_report_new(&op->parts[first], end - first);
		partial_copy(op->result, report);
		(void)json_array_append_new(reports, report);
	}
	json_field_set(op->result, "queues", reports);

	if (op->page.next.n) json_field_set(op->result, "next", page_next_new(&op->page));
	if (!op->page.limit) return;
	json_field_set(op->result, "total", json_integer((json_int_t)op->page.total));
	json_field_set(op->result, "limit", json_integer((json_int_t)op->page.limit));
}

/* A station that is no queue does not make the list partial. One whose settings are unknown does. */
operation_step *const queue_list_steps[] = { list_check_request, STATIONS_BATCH_STEPS, batch_keep_queues,
	batch_end_page, parts_read_groups, queues_report, NULL };

/* ---- one queue ---- */

void queue_demand(struct station_operation *op)
{
	if (!op->is_station || !stream_is_queue(queue_first_info(op->parts, op->part_count)))
		operation_fail(op, JS_QUEUE_IS_STATION, "%s", json_get_text(op->result, "station"));
}

static void workers_choose(struct station_operation *op)
{
	json_t *all = json_object();
	const char *chosen = queue_choose_group(op->parts, op->part_count, all);
	buf_append_str(&op->consumer, chosen ? chosen : QUEUE_GROUP);
	for (unsigned i = 0; i < op->part_count; i++)
		op->parts[i].group = json_incref(part_consumer(&op->parts[i], chosen));
	json_decref(all);
}

static json_t *queue_settings_of(const struct station_operation *op, json_t *group)
{
	json_t *all = station_settings_of(json_object_get(queue_first_info(op->parts, op->part_count), "config"), true);
	json_t *settings = json_object();
	json_field_set(all, "partitions", json_integer(op->part_count));
	for (const struct setting *row = station_settings; row->key; row++)
		if (setting_is_for_queues(row))
			(void)json_object_set(settings, row->key, json_object_get(all, row->key));
	(void)json_object_set(settings, "auto_replicas", json_object_get(all, "auto_replicas"));
	for (const struct setting *row = group_settings; row->key; row++)
		(void)json_object_set(settings, row->key, json_object_get(group, row->key));
	json_decref(all);
	return settings;
}

static void queue_report(struct station_operation *op)
{
	json_t *report = queue_report_new(op->parts, op->part_count), *group = json_object_get(op->result, "group");
	/* A user who may not see the group is not shown its members either. */
	json_t *clients = json_object_get(report, "group") ? json_get_field(op->result, "clients.clients") : NULL;
	json_field_set(report, "settings", queue_settings_of(op, group));
	(void)json_object_set(report, "oldest_age", json_get_field(group, "oldest_unacknowledged.age"));
	if (clients) queue_report_count(report, "workers", 0);
	for (size_t i = 0; i < json_array_size(clients); i++)
		queue_report_count(report, "workers", json_get_flag(json_array_get(clients, i), "connected"));

	(void)json_object_del(op->result, "group");
	(void)json_object_del(op->result, "clients");
	json_field_set(op->result, "queue", report);
}

operation_step *const queue_info_steps[] = { STATION_FIND_STEPS(to_read), queue_demand, parts_read_groups,
	workers_choose, group_report_begin, group_report_end, operation_add_clients, queue_report, NULL };
