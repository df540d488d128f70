/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.QUEUE_PURGE: a purge that also removes delayed jobs, as in SQS and BullMQ. They go first, so that one which
 * becomes due meanwhile is purged with the others. Dead letters and recurring jobs stay, and with "keep" the
 * delayed jobs too. */
#include "station_operation.h"

static void preview_delayed(struct station_operation *op)
{
	if (purge_keeps(op)) purge_note_kept_delayed(op);
	for (unsigned i = 0; i < op->part_count && !purge_keeps(op); i++)
		loss_add(operation_loss(op), "delayed_messages", json_get_number(op->parts[i].info, "state.delayed"));
}

static void delayed_count(struct station_operation *op, json_int_t count)
{
	json_field_set(op->result, "delayed", json_integer(json_get_number(op->result, "delayed") + count));
}

/* Later jobs stay, so the request ends while producers go on. */
static json_int_t delayed_last_seq(const struct station_operation *op, const struct operation_part *p)
{
	return operation_has_plan(op) ? p->previewed_seq : json_get_number(p->info, "state.last_seq");
}

static operation_answer_fn delayed_listed;

static void delayed_list(struct station_operation *op, unsigned part, json_int_t from)
{
	if (from > delayed_last_seq(op, &op->parts[part])) return;
	operation_call(op, part, json_pack("{s:I,s:i}", "from", from, "limit", CANCEL_SEQS_MAX), delayed_listed,
		"THEBES.SCHEDULE.LIST.%s", op->parts[part].stream);
}

/* The list begins at the same place again, which confirms that the page is gone. A page of which nothing
 * could be cancelled has fired, or is about to. */
static void delayed_page_cancelled(struct station_operation *op, unsigned part, json_t *answer)
{
	const struct operation_part *p = &op->parts[part];
	json_t *seqs = json_object_get(p->config, "seqs");
	const size_t count = json_array_size(seqs);
	ASSERT(count > 0);
	if (reply_is_error(answer, JS_SCHEDULE_NOT_FOUND)) {
		delayed_list(op, part, json_integer_value(json_array_get(seqs, count - 1)) + 1);
	} else if (operation_check(op, answer, "delayed")) {
		delayed_count(op, json_get_number(answer, "cancelled"));
		delayed_list(op, part, json_integer_value(json_array_get(seqs, 0)));
	}
}

static void delayed_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	if (!operation_check(op, answer, "delayed")) return;

	json_t *entries = json_object_get(answer, "schedules"), *seqs = json_array();
	for (size_t i = 0; i < json_array_size(entries); i++) {
		json_t *entry = json_array_get(entries, i);
		const bool is_earlier = json_get_number(entry, "seq") <= delayed_last_seq(op, p);
		if (is_earlier && json_field_is(entry, "kind", "delayed"))
			(void)json_array_append(seqs, json_object_get(entry, "seq"));
	}
	json_decref(p->config);
	p->config = json_pack("{s:o}", "seqs", seqs);

	if (json_array_size(seqs))
		operation_call(op, part, part_confirm(op, part, json_copy(p->config)), delayed_page_cancelled,
			"THEBES.SCHEDULE.CANCEL.%s", p->stream);
	else if (json_get_number(answer, "next"))
		delayed_list(op, part, json_get_number(answer, "next"));
}

static void part_cancel_delayed(struct station_operation *op, unsigned part)
{
	if (json_get_number(op->parts[part].info, "state.delayed")) delayed_list(op, part, 1);
}

static void parts_cancel_delayed(struct station_operation *op)
{
	ASSERT(!json_get_flag(op->request, "dry_run") && !json_get_field(op->result, "error"));
	json_field_set(op->result, "delayed", json_integer(0));
	if (!purge_keeps(op)) operation_each(op, 0, op->part_count, part_cancel_delayed);
}

static void queue_purge_report(struct station_operation *op)
{
	json_int_t purged = json_get_number(op->result, "delayed"), dead = 0, recurring = 0;
	for (unsigned i = 0; i < op->part_count; i++) {
		purged += json_get_number(json_array_get(op->items, i), "purged");
		dead += json_get_number(op->parts[i].info, "state.num_dead_letters");
		recurring += json_get_number(op->parts[i].info, "state.recurring");
	}
	json_field_set(op->result, "queue",
		json_pack("{s:s,s:I,s:I,s:{s:O*,s:I,s:I}}", "queue", json_get_text(op->result, "station"), "purged",
			purged, "delayed", json_get_number(op->result, "delayed"), "kept", "delayed",
			json_get_field(op->result, "kept.delayed"), "dead", dead, "recurring", recurring));
}

operation_step *const queue_purge_steps[] = { STATION_FIND_STEPS(to_change), queue_demand, plan_check,
	purge_find_bounds, preview_purge, preview_kept_letters, plan_note, preview_delayed,
	operation_refuse_unconfirmed, operation_end_preview, parts_cancel_delayed, partitions_purge, queue_purge_report,
	NULL };
