/* SPDX-License-Identifier: Apache-2.0 */
/* One partition without a leader must not hide the others, and a part must not pass for the whole. So a request that only
 * reads may ask for a partial result, which names the streams that it lacks. */
#include "station_operation.h"

/* ---- the mark ---- */

void partial_mark(json_t *result, const char *stream)
{
	if (!json_object_get(result, "unavailable")) json_field_set(result, "unavailable", json_array());
	json_t *names = json_object_get(result, "unavailable");
	json_field_set(result, "partial", json_true());
	for (size_t i = 0; i < json_array_size(names); i++)
		if (slice_eq_str(json_slice(json_array_get(names, i)), stream)) return;
	(void)json_array_append_new(names, json_string(stream));
}

void partial_copy(json_t *to, json_t *from)
{
	json_t *names = json_object_get(from, "unavailable");
	for (size_t i = 0; i < json_array_size(names); i++)
		if (json_is_string(json_array_get(names, i)))
			partial_mark(to, json_string_value(json_array_get(names, i)));
}

void partial_print_stream(struct buf *to, const char *stream)
{
	if (stream_partition_number(stream) == 0) {
		buf_printf(to, "stream %s", stream);
		return;
	}
	buf_printf(to, "partition %u of station ", stream_partition_number(stream));
	station_name_external(to, slice_of_str(stream), NULL);
	buf_printf(to, " (stream %s)", stream);
}

void partial_print(struct buf *to, json_t *result)
{
	enum { NAMED_MAX = 8 };
	json_t *names = json_object_get(result, "unavailable");
	const size_t count = json_array_size(names);
	for (size_t i = 0; i < count && i < NAMED_MAX; i++) {
		if (i) buf_append_str(to, ", ");
		if (json_is_string(json_array_get(names, i)))
			partial_print_stream(to, json_string_value(json_array_get(names, i)));
	}
	if (count > NAMED_MAX) buf_printf(to, " and %zu more", count - NAMED_MAX);
	buf_append_str(to, count == 1 ? " has no leader" : " have no leader");
}

json_t *infos_first_led(json_t *infos)
{
	for (size_t i = 0; i < json_array_size(infos); i++)
		if (!json_get_flag(json_array_get(infos, i), "no_leader")) return json_array_get(infos, i);
	return json_array_get(infos, 0);
}

/* The web port reports a call that nobody has answered with a status and no code. */
bool answer_is_outage(json_t *answer)
{
	return reply_is_error(answer, JS_UNAVAILABLE) || reply_is_error(answer, JS_STATION_NO_ANSWER) ||
	       (json_get_number(answer, "error.err_code") == 0 && json_get_number(answer, "error.code") >= 503);
}

/* ---- operations ---- */

bool request_may_be_partial(enum station_request request)
{
	return request == REQUEST_STATION_INFO || request == REQUEST_STATION_LIST || request == REQUEST_GROUP_INFO ||
	       request == REQUEST_GROUP_LIST || request == REQUEST_DLS_INFO || request == REQUEST_DLS_LIST ||
	       request == REQUEST_DLS_GET || request == REQUEST_STATION_JOBS || request == REQUEST_QUEUE_LIST ||
	       request == REQUEST_QUEUE_INFO || request == REQUEST_STATION_JOB_GET;
}

json_t *leaderless_info_new(const char *stream)
{
	return json_pack("{s:{s:s},s:b}", "config", "name", stream, "no_leader", true);
}

unsigned operation_first_available(const struct station_operation *op)
{
	unsigned part = 0;
	while (part < op->part_count && op->parts[part].is_unavailable) part++;
	return part;
}

void operation_fail_unavailable(struct station_operation *op)
{
	struct buf text = { 0 };
	partial_print(&text, op->result);
	operation_fail(op, JS_UNAVAILABLE, "%s", buf_str(&text));
	buf_deinit(&text);
}

void operation_leave_out(struct station_operation *op, unsigned part)
{
	ASSERT(request_may_be_partial(op->kind) && json_get_flag(op->request, "partial"));
	op->parts[part].is_unavailable = true;
	partial_mark(op->result, op->parts[part].stream);
	if (json_get_field(op->request, "station") && operation_first_available(op) == op->part_count)
		operation_fail_unavailable(op);
}

bool operation_tolerate_outage(struct station_operation *op, unsigned part, json_t *answer)
{
	const bool tolerates = json_get_flag(op->request, "partial") && answer_is_outage(answer);
	if (tolerates) operation_leave_out(op, part);
	return tolerates;
}
