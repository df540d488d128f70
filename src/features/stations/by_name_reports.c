/* SPDX-License-Identifier: Apache-2.0 */
/* The information about a station by name and about its groups, in the form that clients know from streams and consumers.
 * Counts are sums. Each partition has its own sequences, so those are 0.
 *
 * A worker asks for this information before it pulls, so one partition without a leader must not fail the request. The
 * answer then names that partition (partial.c). */
#include "by_name.h"

#include "thebes/api_request.h"

void by_name_refuse(struct station_operation *op, const char *what)
{
	operation_fail(op, JS_BY_NAME, "%s needs one partition of station %.80s: use the stream %.80s", what,
		json_get_text(op->request, "station"), op->parts[0].stream);
}

bool by_name_tolerate(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!answer_is_outage(answer) && !(part > 0 && reply_is_error(answer, JS_STREAM_NOT_FOUND))) return false;
	op->parts[part].is_unavailable = true;
	partial_mark(op->result, op->parts[part].stream);
	if (operation_first_available(op) == op->part_count) operation_fail_unavailable(op);
	return true;
}

static void report_finish(struct station_operation *op, json_t *answer /* taken */)
{
	partial_copy(answer, op->result);
	json_field_set(op->result, "answer", answer);
}

static void time_take_later(json_t *to, json_t *from, const char *key)
{
	if (json_get_field(from, key) &&
		(!json_get_field(to, key) || json_get_time_ns(from, key) > json_get_time_ns(to, key)))
		(void)json_object_set(to, key, json_object_get(from, key));
}

/* ---- the station ---- */

static void station_state_add(json_t *sum, json_t *state)
{
	static const char *const counts[] = { "messages", "bytes", NULL };
	const bool is_earlier = json_get_number(sum, "messages") == 0 ||
				json_get_time_ns(state, "first_ts") < json_get_time_ns(sum, "first_ts");
	if (!json_get_field(sum, "first_ts") || (json_get_number(state, "messages") && is_earlier))
		(void)json_object_set(sum, "first_ts", json_object_get(state, "first_ts"));
	if (!json_get_field(sum, "consumer_count"))
		(void)json_object_set(sum, "consumer_count", json_object_get(state, "consumer_count"));
	time_take_later(sum, state, "last_ts");
	members_add_up(sum, state, counts);
	if (json_get_field(state, "scheduled"))
		members_add_up(sum, state, (const char *const[]) { "scheduled", "delayed", NULL });
}

/* Without direct gets, a client that reads by sequence gets a refusal that it can show. */
static void station_config_rename(json_t *config, const struct station_operation *op)
{
	json_t *subjects = json_object_get(config, "subjects"),
	       *own = json_sprintf("%s.>", json_get_text(config, "name"));
	if (json_equal(own, json_array_get(subjects, 0))) (void)json_array_remove(subjects, 0);
	json_field_set(config, "name", json_incref(json_object_get(op->request, "station")));
	json_field_set(config, "allow_direct", json_false());
	if (subjects && op->parts[0].is_unavailable) {
		struct buf name = { 0 };
		station_name_external(&name, json_get_slice(op->request, "station"), NULL);
		(void)json_array_append_new(subjects, json_string(buf_str(&name)));
		buf_deinit(&name);
	}
	json_decref(own);
}

static void station_info_report(struct station_operation *op)
{
	static const char *const shared[] = { "config", "created", "ts", "domain", NULL };
	json_t *state = json_pack("{s:i,s:i}", "first_seq", 0, "last_seq", 0);
	json_t *answer = json_pack("{s:i,s:i,s:i,s:i,s:o}", BY_NAME_MARK, (int)op->part_count, "total", 0, "offset", 0,
		"limit", 0, "state", state);
	members_copy(answer, op->parts[operation_first_available(op)].info, shared);
	station_config_rename(json_object_get(answer, "config"), op);
	for (unsigned i = 0; i < op->part_count; i++)
		if (op->parts[i].info) station_state_add(state, json_object_get(op->parts[i].info, "state"));
	report_finish(op, answer);
}

static void named_stream_found(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!by_name_tolerate(op, part, answer) && operation_check(op, answer, NULL))
		op->parts[part].info = json_incref(answer);
}

static void named_stream_read(struct station_operation *op, unsigned part)
{
	operation_call(op, part, NULL, named_stream_found, "STREAM.INFO.%s", op->parts[part].stream);
}

static void named_streams_read(struct station_operation *op)
{
	json_t *body = json_object_get(op->request, "body");
	if (json_slice(js_json_get(body, "subjects_filter")).n || json_is_true(js_json_get(body, "deleted_details")))
		by_name_refuse(op, "a list of subjects or of deleted messages");
	else
		operation_each(op, 0, op->part_count, named_stream_read);
}

operation_step *const by_name_stream_info_steps[] = { named_streams_read, station_info_report, NULL };
operation_step *const by_name_stream_declare_steps[] = { named_streams_read, station_info_report,
	by_name_stream_declaration_check, NULL };

/* ---- one group ---- */

static void group_config_show_filter(json_t *config, const struct station_operation *op)
{
	struct buf name = { 0 };
	station_name_external(&name, json_get_slice(op->request, "station"), NULL);
	if (!json_object_get(config, "filter_subject") && !json_object_get(config, "filter_subjects"))
		json_field_set(config, "filter_subject", json_string(buf_str(&name)));
	buf_deinit(&name);
}

static json_t *group_sum_new(const struct station_operation *op, json_t *first)
{
	static const char *const shared[] = { "name", "created", "config", "paused", "pause_remaining", "ts", NULL };
	json_t *sum = json_pack("{s:O,s:{s:i,s:i},s:{s:i,s:i},s:i}", "stream_name",
		json_object_get(op->request, "station"), "delivered", "consumer_seq", 0, "stream_seq", 0, "ack_floor",
		"consumer_seq", 0, "stream_seq", 0, "num_waiting", 0);
	json_t *of_sdk = json_sprintf("%s.final", json_get_text(first, "stream_name"));
	members_copy(sum, first, shared);
	if (json_equal(of_sdk, json_get_field(sum, "config.filter_subject")))
		(void)json_object_del(json_object_get(sum, "config"), "filter_subject");
	json_decref(of_sdk);
	if (json_get_flag(op->request, "shows_filter")) group_config_show_filter(json_object_get(sum, "config"), op);
	return sum;
}

/* A pull by name waits at every partition, so those are not added up. */
static void group_sum_add(json_t *sum, json_t *info)
{
	static const char *const counts[] = { "num_ack_pending", "num_redelivered", "num_pending", NULL };
	members_add_up(sum, info, counts);
	if (json_get_number(info, "num_waiting") > json_get_number(sum, "num_waiting"))
		(void)json_object_set(sum, "num_waiting", json_object_get(info, "num_waiting"));
	time_take_later(json_object_get(sum, "delivered"), json_object_get(info, "delivered"), "last_active");
	time_take_later(json_object_get(sum, "ack_floor"), json_object_get(info, "ack_floor"), "last_active");
}

void by_name_group_report(struct station_operation *op)
{
	json_t *sum = NULL;
	for (unsigned i = 0; i < op->part_count; i++) {
		if (!op->parts[i].group) continue;
		if (!sum) sum = group_sum_new(op, op->parts[i].group);
		group_sum_add(sum, op->parts[i].group);
	}
	ASSERT(sum);
	/* The Go client takes an answer without its filters for that of a server which ignores them. */
	json_t *filters = json_object_get(op->request, "filter_subjects");
	if (filters) {
		(void)json_object_del(json_object_get(sum, "config"), "filter_subject");
		(void)json_object_set(json_object_get(sum, "config"), "filter_subjects", filters);
	}
	report_finish(op, sum);
}

/* ---- all groups ---- */

/* The first partition with a leader decides which groups are on the page. op->items has their entries, and list.reports
 * the same by name. */

static bool named_list_has_names(const struct station_operation *op)
{
	return json_field_is(op->request, "verb", "CONSUMER.NAMES");
}

static uint64_t named_list_offset(const struct station_operation *op)
{
	const json_int_t offset = json_integer_value(js_json_get(json_object_get(op->request, "body"), "offset"));
	return offset < 0 ? 0 : (uint64_t)offset;
}

static void named_consumers_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!by_name_tolerate(op, part, answer)) (void)operation_check(op, answer, NULL);
}

static bool named_group_choose(struct station_operation *op, unsigned part, json_t *info)
{
	(void)part;
	if (!consumer_spans_partitions(info) || op->page.total++ < named_list_offset(op)) return true;
	if (json_array_size(op->items) == op->page.limit) return true;
	if (named_list_has_names(op)) {
		(void)json_array_append(op->items, json_object_get(info, "name"));
		return true;
	}

	json_t *sum = group_sum_new(op, info);
	group_sum_add(sum, info);
	if (json_array_size(op->items) == 0) op->list.from_offset = op->scan_position;
	json_field_set(op->list.reports, json_get_text(info, "name"), json_incref(sum));
	(void)json_array_append_new(op->items, sum);
	return true;
}

static void named_groups_choose(struct station_operation *op)
{
	op->page.limit = named_list_has_names(op) ? NAMES_LIMIT : LIST_LIMIT;
	op->page.total = 0;
	(void)json_array_clear(op->items);
	json_decref(op->list.reports);
	op->list.reports = json_object();
	op->list.part = operation_first_available(op);
	part_scan_consumers(op, op->list.part, named_group_choose, named_consumers_listed);
}

static void named_groups_check_choice(struct station_operation *op)
{
	if (op->parts[op->list.part].is_unavailable) operation_repeat_from(op, named_groups_choose);
}

static bool named_group_add(struct station_operation *op, unsigned part, json_t *info)
{
	json_t *sum = json_object_get(op->list.reports, json_get_text(info, "name"));
	json_t *last = json_array_get(op->items, json_array_size(op->items) - 1);
	(void)part;
	if (sum) group_sum_add(sum, info);
	return strcmp(json_get_text(info, "name"), json_get_text(last, "name")) < 0;
}

static void named_part_add_groups(struct station_operation *op, unsigned part)
{
	const struct list_scan scan = { .key = "consumers",
		.take = named_group_add,
		.done = named_consumers_listed,
		.from = json_get_slice(json_array_get(op->items, 0), "name"),
		.offset = op->list.from_offset,
		.is_large = op->page.total * op->part_count > SMALL_CONSUMERS_MAX };
	operation_scan(op, part, &scan, "CONSUMER.LIST.%s", op->parts[part].stream);
}

static void named_parts_add_groups(struct station_operation *op)
{
	operation_each(op, op->list.part + 1, op->part_count, named_part_add_groups);
}

static void named_groups_report(struct station_operation *op)
{
	report_finish(op, json_pack("{s:I,s:I,s:I,s:O}", "total", (json_int_t)op->page.total, "offset",
				  (json_int_t)u64_min(named_list_offset(op), op->page.total), "limit",
				  (json_int_t)op->page.limit, "consumers", op->items));
}

operation_step *const by_name_names_steps[] = { named_groups_choose, named_groups_check_choice, named_groups_report,
	NULL };
operation_step *const by_name_list_steps[] = { named_groups_choose, named_groups_check_choice, named_parts_add_groups,
	named_groups_report, NULL };
