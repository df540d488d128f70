/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.INFO and STATION.LIST: the information of streams, and what their consumers add up to. */
#include "station_operation.h"

#include "thebes/group_state.h"
#include "thebes/job_report.h"

/* ---- the consumers of a stream ---- */

bool part_is_large(const struct station_operation *op, unsigned part)
{
	json_t *info = op->parts[part].info;
	return !info || json_get_count(info, "state.consumer_count") > SMALL_CONSUMERS_MAX / op->part_count;
}

bool part_may_have_groups(const struct operation_part *p)
{
	return !p->info ||
	       (json_get_number(p->info, "state.consumer_count") > 0 && !json_get_flag(p->info, "no_leader"));
}

void part_scan_consumers(
	struct station_operation *op, unsigned part, operation_take_fn *take, operation_answer_fn *done)
{
	const struct list_scan scan = {
		.key = "consumers", .take = take, .done = done, .is_large = part_is_large(op, part)
	};
	operation_scan(op, part, &scan, "CONSUMER.LIST.%s", op->parts[part].stream);
}

void part_permitted_groups_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	op->parts[part].groups.are_listed =
		!operation_tolerate_outage(op, part, answer) && !json_get_field(answer, "error");
}

void part_groups_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	bool is_hidden = reply_is_error(answer, JS_STATION_DENIED) && json_get_flag(op->result, "restricted");
	if (is_hidden || reply_is_error(answer, JS_STREAM_NOT_FOUND)) return; /* or removed since it was listed */
	if (operation_tolerate_outage(op, part, answer))
		(void)json_object_set(p->info, "no_leader", json_true()); /* so that no further call waits for it */
	else if (operation_check(op, answer, "groups"))
		p->groups.are_listed = true;
	else
		json_field_set(op->result, "stream", json_string(p->stream));
}

void part_list_groups(struct station_operation *op, unsigned part, operation_take_fn *take, operation_answer_fn *done)
{
	struct operation_part *p = &op->parts[part];
	if (p->is_unavailable) return;
	if (part_may_have_groups(p))
		part_scan_consumers(op, part, take, done);
	else
		p->groups.are_listed = !json_get_flag(p->info, "no_leader");
}

void part_add_group_name(struct operation_part *p, json_t *name)
{
	if (!p->groups.names) p->groups.names = json_array();
	(void)json_array_append(p->groups.names, name);
}

void part_keep_consumer(struct operation_part *p, json_t *info)
{
	if (!p->consumers) p->consumers = json_array();
	(void)json_array_append(p->consumers, info);
}

/* ---- groups and stages of a stream ---- */

/* "lag" is that of the slowest group. Groups beyond op->page.limit count for it and for the jobs, but get no row. */
static bool group_row_take(struct station_operation *op, unsigned part, json_t *consumer)
{
	struct operation_part *p = &op->parts[part];
	json_t *rows = p->groups.rows, *groups = json_object_get(rows, "groups");
	const json_int_t pending = json_get_number(consumer, "num_pending");
	part_count_jobs(p, consumer);
	if (consumer_is_guard(consumer)) return true;
	if (pending > json_get_number(rows, "lag")) json_field_set(rows, "lag", json_integer(pending));
	if (json_array_size(groups) >= op->page.limit) {
		json_field_set(rows, GROUPS_OMITTED_KEY, json_integer(json_get_number(rows, GROUPS_OMITTED_KEY) + 1));
		return true;
	}

	struct buf name = { 0 };
	consumer_group_print_name(&name, slice_of_str(json_get_text(consumer, "name")));
	(void)json_array_append_new(
		groups, json_pack("{s:s,s:I,s:I}", "group", buf_str(&name), "lag", pending, "unacknowledged",
				(json_int_t)json_get_number(consumer, "num_ack_pending")));
	json_field_set(json_object_get(rows, "group_jobs"), buf_str(&name), job_counts_of_consumer(consumer));
	group_state_raise(
		json_object_get(rows, "group_states"), buf_str(&name), json_get_text(consumer, GROUP_STATE_KEY));
	buf_deinit(&name);
	return true;
}

static void stages_read(struct station_operation *op, unsigned part, json_t *answer)
{
	op->parts[part].stages = json_incref(json_object_get(answer, "stages"));
}

/* Stages have a call of their own, because other servers may refuse the member. */
static void part_add_details(struct station_operation *op, unsigned part)
{
	if (op->parts[part].is_unavailable) return;
	if (json_get_flag(op->request, "groups")) {
		op->parts[part].groups.rows =
			json_pack("{s:[],s:{},s:{},s:i}", "groups", "group_states", "group_jobs", "lag", 0);
		part_list_groups(op, part, group_row_take, part_permitted_groups_listed);
	}
	if (json_get_flag(op->request, "stages"))
		operation_call(op, part, json_pack("{s:b}", "stages", true), stages_read, "STREAM.INFO.%s",
			op->parts[part].stream);
}

/* The report is complete without its clients, so an error is ignored. */
static void clients_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	(void)json_object_del(answer, "type");
	if (json_get_field(answer, "clients")) json_field_set(op->result, "clients", json_incref(answer));
}

void operation_add_clients(struct station_operation *op)
{
	enum { LEFT_SHOWN = 5 }; /* of each node */
	if (!json_get_flag(op->request, "clients")) return;
	operation_call(op, 0,
		json_pack("{s:s,s:s,s:s,s:i}", "stream", op->parts[0].stream, "group", buf_str(&op->consumer), "role",
			op->consumer.n ? "member" : "producer", "left", LEFT_SHOWN),
		clients_listed, "THEBES.CLIENTS.LIST");
}

static void parts_add_details(struct station_operation *op) { operation_each(op, 0, op->part_count, part_add_details); }

static void parts_report(struct station_operation *op)
{
	json_t *infos = json_array();
	for (struct operation_part *p = op->parts; p && p < op->parts + op->part_count; p++) {
		if (!p->info) continue;
		if (p->is_unavailable) json_field_set(p->info, "no_leader", json_true());
		if (p->groups.are_listed) (void)json_object_update(p->info, p->groups.rows);
		if (!p->is_unavailable && !json_get_flag(p->info, "no_leader"))
			json_field_set(p->info, "jobs", part_job_counts_new(p));
		if (p->stages) json_field_set(p->info, "stages", json_incref(p->stages));
		(void)json_array_append(infos, p->info);
	}
	json_field_set(op->result, "partitions", infos);
}

static void partitions_share_rows(struct station_operation *op)
{
	op->page.limit = u64_max(ANSWER_ROWS_MAX / op->part_count, 1);
}

/* ---- only the numbers of jobs ---- */

static operation_answer_fn group_jobs_counted;

static void jobs_count_call(struct station_operation *op, unsigned number, operation_answer_fn *done)
{
	struct buf stream = { 0 };
	operation_partition_name(&stream, op, number);
	operation_call(op, number, json_pack("{s:b}", ONLY_JOBS_KEY, true), done, "%s.%s",
		done == group_jobs_counted ? "CONSUMER.LIST" : "STREAM.INFO", buf_str(&stream));
	buf_deinit(&stream);
}

/* After an answer without the numbers, the steps of the whole report follow. They handle all errors, and other servers. */
static void jobs_counted(struct station_operation *op, unsigned number, json_t *answer)
{
	const uint64_t later = json_get_count(answer, "later_partition");
	if (!json_is_object(json_object_get(answer, "jobs")) || (later && later != number + 1) ||
		later > STATION_PARTITIONS_MAX) {
		(void)json_object_del(op->result, "partitions");
		return;
	}

	json_t *partition = json_object();
	(void)json_object_set(partition, "jobs", json_object_get(answer, "jobs"));
	(void)json_array_append_new(json_object_get(op->result, "partitions"), partition);
	if (later)
		jobs_count_call(op, number + 1, group_jobs_counted);
	else
		operation_finish(op);
}

static void group_jobs_counted(struct station_operation *op, unsigned number, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED))
		jobs_count_call(op, number, jobs_counted);
	else
		jobs_counted(op, number, answer);
}

/* A name with capitals may mean a plain stream. */
static void station_count_jobs(struct station_operation *op)
{
	const char *name = json_get_text(op->request, "station");
	if (!json_get_flag(op->request, "only_jobs") || json_get_flag(op->request, "exact")) return;
	if (station_name_problem(slice_of_str(name)) || strpbrk(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")) return;
	json_field_set(op->result, "partitions", json_array());
	jobs_count_call(op, 1, group_jobs_counted);
}

operation_step *const station_info_steps[] = { station_count_jobs, STATION_FIND_STEPS(to_read), partitions_share_rows,
	parts_add_details, parts_report, operation_add_clients, NULL };

/* ---- all streams ---- */

static void station_list_begin(struct station_operation *op)
{
	op->list.position = json_get_count(op->request, "offset");
	op->page.limit = ANSWER_ROWS_MAX;
}

/* The page ends before the stream whose groups no longer fit. */
static void station_list_end_page(struct station_operation *op)
{
	uint64_t row_count = 0;
	unsigned end = 0;
	for (; end < op->part_count; end++) {
		row_count += json_get_count(op->parts[end].info, "state.consumer_count");
		if (end > 0 && row_count > ANSWER_ROWS_MAX && json_get_flag(op->request, "groups")) break;
	}

	const uint64_t next = end < op->part_count ? op->parts[end].position : op->list.position;
	if (end < op->part_count || op->list.has_more)
		json_field_set(op->result, "next_offset", json_integer((json_int_t)next));
	operation_remove_parts(op, end, op->part_count);
}

operation_step *const station_list_steps[] = { station_list_begin, STREAMS_BATCH_STEPS, station_list_end_page,
	parts_name_leaderless, parts_add_details, parts_report, NULL };
