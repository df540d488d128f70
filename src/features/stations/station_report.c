/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.INFO, STATION.LIST and GROUP.LIST: the information of streams, and their consumers. */
#include "station_operation.h"

#include "thebes/group_state.h"
#include "thebes/internal_streams.h"
#include "thebes/job_report.h"

/* ---- groups and stages of a stream ---- */

static void consumers_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_tolerate_outage(op, part, answer) && !json_get_field(answer, "error"))
		op->parts[part].consumers = json_incref(json_object_get(answer, "consumers"));
}

static void consumers_list(struct station_operation *op, unsigned part, operation_answer_fn *done)
{
	struct operation_part *p = &op->parts[part];
	if (p->info && json_get_number(p->info, "state.consumer_count") == 0)
		p->consumers = json_array();
	else
		operation_call_pages(op, part, "consumers", done, "CONSUMER.LIST.%s", p->stream);
}

static void stages_read(struct station_operation *op, unsigned part, json_t *answer)
{
	op->parts[part].stages = json_incref(json_object_get(answer, "stages"));
}

/* Stages have a call of their own, because other servers may refuse the member. */
static void part_add_details(struct station_operation *op, unsigned part)
{
	if (op->parts[part].is_unavailable) return;
	if (json_get_flag(op->request, "groups")) consumers_list(op, part, consumers_listed);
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

/* Sets "groups", "group_states", "group_jobs" and "lag", that of the slowest one. */
static void info_set_groups(json_t *info, json_t *consumers)
{
	json_t *groups = json_array(), *states = json_object(), *jobs = json_object();
	json_int_t lag = 0;
	for (size_t i = 0; i < json_array_size(consumers); i++) {
		json_t *consumer = json_array_get(consumers, i);
		json_int_t pending = json_get_number(consumer, "num_pending");
		struct buf name = { 0 };
		if (consumer_is_guard(consumer)) continue;
		consumer_group_print_name(&name, slice_of_str(json_get_text(consumer, "name")));
		(void)json_array_append_new(
			groups, json_pack("{s:s,s:I,s:I}", "group", buf_str(&name), "lag", pending, "unacknowledged",
					(json_int_t)json_get_number(consumer, "num_ack_pending")));
		json_field_set(jobs, buf_str(&name), job_counts_of_consumer(consumer));
		group_state_raise(states, buf_str(&name), json_get_text(consumer, GROUP_STATE_KEY));
		if (pending > lag) lag = pending;
		buf_deinit(&name);
	}
	json_field_set(info, "groups", groups);
	json_field_set(info, "group_states", states);
	json_field_set(info, "group_jobs", jobs);
	json_field_set(info, "lag", json_integer(lag));
}

static void parts_report(struct station_operation *op)
{
	json_t *infos = json_array();
	for (struct operation_part *p = op->parts; p && p < op->parts + op->part_count; p++) {
		if (!p->info) continue;
		if (p->is_unavailable) json_field_set(p->info, "no_leader", json_true());
		if (p->consumers) info_set_groups(p->info, p->consumers);
		if (!p->is_unavailable && !json_get_flag(p->info, "no_leader"))
			json_field_set(p->info, "jobs", job_counts_of_stream(p->info, p->consumers));
		if (p->stages) json_field_set(p->info, "stages", json_incref(p->stages));
		(void)json_array_append(infos, p->info);
	}
	json_field_set(op->result, "partitions", infos);
}

operation_step *const station_info_steps[] = { STATION_FIND_STEPS(to_read), parts_add_details, parts_report,
	operation_add_clients, NULL };

/* ---- all streams ---- */

static void page_note(struct station_operation *op, json_t *page)
{
	json_int_t count = (json_int_t)json_array_size(json_object_get(page, "streams"));
	json_int_t next = json_get_number(op->request, "offset") + count;
	if (count > 0 && next < json_get_number(page, "total"))
		json_field_set(op->result, "next_offset", json_integer(next));
	if (json_object_get(page, "doubt"))
		json_field_set(op->result, "doubt", json_incref(json_object_get(page, "doubt")));
}

static json_t *page_request(const struct station_operation *op)
{
	return json_pack("{s:I}", "offset", (json_int_t)json_get_number(op->request, "offset"));
}

/* op->model has the refusal of STREAM.LIST, which stays the error if the names are denied too. */
static void names_listed(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	if (!operation_check(op, reply_is_error(answer, JS_STATION_DENIED) ? op->model : answer, "list")) return;
	page_note(op, answer);
	json_field_set(op->result, "restricted", json_true());
	(void)json_array_extend(op->items, json_object_get(answer, "streams"));
}

static bool info_is_of_internal(const json_t *info)
{
	return stream_is_internal(json_get_slice(info, "config.name"), json_get_slice(info, "config.description"));
}

/* Without a leader, the information lacks the messages and consumers. */
static void stream_list_add(struct station_operation *op, json_t *info)
{
	if (info_is_of_internal(info)) return;
	struct operation_part *part = operation_add_part(op, json_get_text(info, "config.name"), info);
	if (!json_get_field(info, "cluster") || json_get_field(info, "cluster.leader")) return;
	part->is_unavailable = true;
	if (!json_get_field(op->result, "unavailable")) json_field_set(op->result, "unavailable", json_array());
	(void)json_array_append(json_object_get(op->result, "unavailable"), json_get_field(info, "config.name"));
}

static void streams_listed(struct station_operation *op, unsigned is_all, json_t *answer)
{
	json_t *infos = json_object_get(answer, "streams");
	if (reply_is_error(answer, JS_STATION_DENIED)) {
		op->model = json_incref(answer);
		if (is_all)
			operation_call_pages(op, 0, "streams", names_listed, "STREAM.NAMES");
		else
			operation_call(op, 0, page_request(op), names_listed, "STREAM.NAMES");
	} else if (operation_check(op, answer, "list")) {
		page_note(op, answer);
		for (size_t i = 0; i < json_array_size(infos); i++) stream_list_add(op, json_array_get(infos, i));
	}
}

static void permitted_stream_read(struct station_operation *op, unsigned item, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED) || reply_is_error(answer, JS_STREAM_NOT_FOUND)) return;
	const char *stream = json_string_value(json_array_get(op->items, item));
	if (json_get_flag(op->request, "partial") && reply_is_error(answer, JS_UNAVAILABLE)) {
		operation_add_part(op, stream, NULL)->info = leaderless_info_new(stream);
		operation_leave_out(op, op->part_count - 1);
	} else if (operation_check(op, answer, "list") && !info_is_of_internal(answer)) {
		(void)operation_add_part(op, stream, answer);
	}
}

static void permitted_stream_find(struct station_operation *op, unsigned item)
{
	const char *name = json_string_value(json_array_get(op->items, item));
	if (name) operation_call(op, item, NULL, permitted_stream_read, "STREAM.INFO.%s", name);
}

void permitted_streams_find(struct station_operation *op)
{
	operation_each(op, 0, json_array_size(op->items), permitted_stream_find);
}

static void streams_list_page(struct station_operation *op)
{
	operation_call(op, false, page_request(op), streams_listed, "STREAM.LIST");
}

operation_step *const station_list_steps[] = { streams_list_page, permitted_streams_find, parts_add_details,
	parts_report, NULL };

/* ---- the groups of one station, or of all ---- */

static void group_consumers_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	bool is_hidden = reply_is_error(answer, JS_STATION_DENIED) && json_get_flag(op->result, "restricted");
	if (is_hidden || reply_is_error(answer, JS_STREAM_NOT_FOUND)) return; /* or removed since it was listed */
	if (operation_tolerate_outage(op, part, answer)) return;
	if (operation_check(op, answer, "groups"))
		consumers_listed(op, part, answer);
	else
		json_field_set(op->result, "stream", json_string(op->parts[part].stream));
}

static void part_list_groups(struct station_operation *op, unsigned part)
{
	if (!json_get_flag(op->parts[part].info, "no_leader")) consumers_list(op, part, group_consumers_listed);
}
void parts_list_groups(struct station_operation *op) { operation_each(op, 0, op->part_count, part_list_groups); }

static void part_list_permitted_groups(struct station_operation *op, unsigned part)
{
	if (!op->parts[part].is_unavailable) consumers_list(op, part, consumers_listed);
}

void parts_list_permitted_groups(struct station_operation *op)
{
	operation_each(op, 0, op->part_count, part_list_permitted_groups);
}

void streams_list_all(struct station_operation *op)
{
	operation_call_pages(op, true, "streams", streams_listed, "STREAM.LIST");
}

static void group_list_choose(struct station_operation *op)
{
	static operation_step *const of_one[] = { STATION_FIND_STEPS(to_read), parts_list_groups, group_reports_begin,
		group_reports_end, NULL };
	static operation_step *const of_all[] = { STREAMS_LIST_STEPS, parts_list_groups, group_reports_begin,
		group_reports_end, NULL };
	op->steps = json_get_field(op->request, "station") ? of_one : of_all;
}

operation_step *const group_list_steps[] = { group_list_choose, NULL };
