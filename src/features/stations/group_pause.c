/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.PAUSE: stops the deliveries of a group until a time. Without one, it resumes them. */
#include "station_operation.h"

static void part_paused(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_check(op, answer, "write")) group_call(op, part, NULL, group_written, "CONSUMER.INFO");
}

static void part_pause(struct station_operation *op, unsigned part)
{
	if (!op->parts[part].group) return;
	json_t *body = json_pack("{s:O*}", "pause_until", json_object_get(op->request, "until"));
	group_call(op, part, body, part_paused, "CONSUMER.PAUSE");
}

static void parts_pause(struct station_operation *op) { operation_each(op, 0, op->part_count, part_pause); }

operation_step *const group_pause_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, group_load, group_demand,
	group_refuse_guard, parts_pause, group_report_begin, group_report_end, NULL };
