/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.GIVE_UP: ends the deliveries of one unacknowledged message, which becomes a dead letter.
 *
 *   is it unacknowledged? ─> are dead letters on? ─> DLS.REFUSE ─> poll until its record is applied
 *
 * A flow ends its messages itself, so FLOW.GIVE_UP replaces the first three steps. */
#include "station_operation.h"

#include "thebes/station_dead_letters.h"

enum { GIVE_UP_POLLS_MAX = 100 };

static json_t *give_up_body_new(const struct station_operation *op, const char *flag)
{
	const char *reason = json_get_text(op->request, "reason");
	return json_pack("{s:I,s:s,s:b,s:b}", "seq", json_get_number(op->result, "seq"), "reason",
		*reason ? reason : "given up by a user", "accept_loss", json_get_flag(op->request, "accept_loss"), flag,
		true);
}

static const char *give_up_outcome(const struct station_operation *op, json_t *answer)
{
	if (json_field_is(answer, "state", "dead_letter")) return "dead_letter";
	return json_get_flag(op->result, "keeps_dead_letters") ? "finished" : "dropped";
}

static void give_up_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "write")) return;
	bool is_open = json_field_is(answer, "state", "pending") || json_field_is(answer, "state", "resent");
	if (is_open && op->parts[part].conflict_count++ < GIVE_UP_POLLS_MAX) {
		group_call(op, part, give_up_body_new(op, "poll"), give_up_answered, "DLS.REFUSE");
		operation_delay_last_call(op);
	} else if (is_open ||
		   json_field_is(answer, "state", "skipped")) { /* skipped: a new leader has not delivered it yet */
		operation_fail(op, JS_STATION_NO_ANSWER, "DLS.REFUSE");
		json_field_set(json_get_field(op->result, "error"), "description",
			json_string("the station has not confirmed that the message is given up: try again"));
	} else {
		json_field_set(op->result, "outcome", json_string(give_up_outcome(op, answer)));
	}
}

static void give_up_check_loss(struct station_operation *op, unsigned part, json_t *info)
{
	if (!operation_check(op, info, "load")) return;
	json_field_set(op->result, "keeps_dead_letters", json_boolean(json_get_flag(info, "enabled")));
	if (json_get_flag(info, "enabled") || json_get_flag(op->request, "accept_loss")) {
		group_call(op, part, give_up_body_new(op, "give_up"), give_up_answered, "DLS.REFUSE");
		return;
	}
	operation_fail(op, JS_STATION_LOSS, "%s", json_get_text(op->result, "station"));
	json_field_set(json_get_field(op->result, "error"), "description",
		json_string("the station keeps no dead letters, so the message could not be resent to the group"));
}

static void give_up_check_held(struct station_operation *op, unsigned part, json_t *page)
{
	if (!operation_check(op, page, "load")) return;
	if (json_get_number(json_array_get(json_get_field(page, "messages"), 0), "seq") ==
		json_get_number(op->result, "seq"))
		operation_call(op, part, NULL, give_up_check_loss, "DLS.INFO.%s", op->parts[part].stream);
	else
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "the group has not received message %s, or has finished it",
			json_get_text(op->request, "message"));
}

static void give_up_begin(struct station_operation *op)
{
	struct station_ref ref;
	const char *message = json_get_text(op->request, "message");
	json_t *infos = operation_part_names_new(op);
	bool is_valid = station_ref_parse(infos, message + (*message == '@'), &ref);
	json_decref(infos);
	if (!is_valid) {
		operation_fail(op, JS_DEAD_LETTER_REQUEST,
			"\"%.100s\" is not a sequence; with several partitions give PARTITION:SEQUENCE", message);
		return;
	}
	json_field_set(op->result, "partition", json_integer(stream_partition_number(op->parts[ref.part].stream)));
	json_field_set(op->result, "seq", json_integer((json_int_t)ref.id));
	if (slice_has_prefix(buf_slice(&op->consumer), SLICE("flow~"))) {
		json_field_set(op->result, "keeps_dead_letters", json_true());
		group_call(op, ref.part,
			json_pack(
				"{s:I,s:s}", "seq", (json_int_t)ref.id, "reason", json_get_text(op->request, "reason")),
			give_up_answered, "THEBES.FLOW.GIVE_UP");
		return;
	}
	group_call(op, ref.part, json_pack("{s:I,s:i}", "from", (json_int_t)ref.id, "limit", 1), give_up_check_held,
		"THEBES.CONSUMER.UNACKNOWLEDGED");
}

operation_step *const group_give_up_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, group_load,
	group_demand, group_refuse_guard, give_up_begin, NULL };
