/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.RESET. The leader of each partition replaces the consumer in one entry of its log (THEBES.CONSUMER.RESET), so the
 * group is never missing, and its settings and messages need no protection. A repeat completes an interrupted reset. */
#include "station_operation.h"

#include "thebes/api_rights.h"

#include "thebes/base/command_words.h"
#include "thebes/consumer_message.h"
#include "thebes/group_state.h"

/* ---- the way back ---- */

static json_t *part_undo_new(const struct station_operation *op, const struct operation_part *p, json_int_t seq)
{
	const bool is_whole = op->is_station && op->part_count == 1;
	struct buf words = { 0 }, group = { 0 }, options = { 0 };
	consumer_group_print_name(&group, buf_slice(&op->consumer));
	words_append_name(&words, is_whole ? json_get_text(op->result, "station") : p->stream);
	words_append_name(&words, buf_str(&group));
	buf_printf(&options, "--from %lld%s -y", seq, json_get_flag(op->request, "exact") ? " --exact" : "");
	json_t *command = json_sprintf("thebes group reset %s %s", WORDS_AND(buf_str(&words), buf_str(&options)));
	buf_deinit(&words);
	buf_deinit(&group);
	buf_deinit(&options);
	return command;
}

/* Adds the position that the group has on the partition before the reset to "previous". */
static void part_note_previous(struct station_operation *op, const struct operation_part *p, json_int_t seq)
{
	if (!json_get_field(op->result, "previous")) json_field_set(op->result, "previous", json_array());
	(void)json_array_append_new(json_get_field(op->result, "previous"),
		json_pack("{s:i,s:s,s:I,s:o}", "partition", (int)stream_partition_number(p->stream), "stream",
			p->stream, "from", seq, "command", part_undo_new(op, p, seq)));
}

static json_int_t part_position(const struct operation_part *p)
{
	return p->group ? json_get_number(p->group, "ack_floor.stream_seq") + 1 : 0;
}

/* ---- checks ---- */

/* Returns the settings of the group on a partition; NULL if it has none there. Those in a guard come first, because an
 * SDK may have created the missing group with its defaults. */
static json_t *part_read_settings(const struct operation_part *p)
{
	json_t *saved = json_loads(json_get_text(p->guard, "config.metadata." GUARD_SETTINGS), 0, NULL);
	if (json_is_object(saved)) return saved;
	json_decref(saved);
	return json_deep_copy(json_object_get(p->group, "config"));
}

/* A reset to the end skips only the messages that its preview has counted. */
static void part_bound_start(struct operation_part *p)
{
	if (!json_field_is(p->config, "deliver_policy", "new")) return;
	json_field_set(p->config, "deliver_policy", json_string("by_start_sequence"));
	json_field_set(p->config, "opt_start_seq", json_integer(p->previewed_seq + 1));
}

static void reset_plan(struct station_operation *op)
{
	json_t *fallback = NULL;
	for (unsigned i = 0; i < op->part_count && !fallback; i++) fallback = part_read_settings(&op->parts[i]);
	if (fallback && !json_object_get(fallback, "durable_name"))
		operation_fail(op, JS_GROUP_TEMPORARY, "%s", buf_str(&op->consumer));
	if (!fallback) fallback = consumer_group_defaults();
	for (struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		p->config = part_read_settings(p);
		if (!p->config) p->config = json_deep_copy(fallback);
		config_set_start(p->config, json_object_get(op->request, "start"));
		if (operation_has_plan(op)) part_bound_start(p);
		(void)json_array_append_new(
			op->items, json_pack("{s:s,s:O}", "stream_name", p->stream, "config", p->config));
	}
	json_decref(fallback);
	if (json_field_is(op->parts[0].info, "config.retention", "workqueue"))
		operation_fail(op, JS_GROUP_WORK_QUEUE, "%s", op->parts[0].stream);
	group_check_start(op);
}

static void reset_check_request(struct station_operation *op)
{
	static const char *const policies[] = { "all", "new", "by_start_sequence", "by_start_time" };
	bool is_valid = false;
	for (size_t i = 0; i < COUNT_OF(policies); i++)
		is_valid |= json_field_is(op->request, "start.deliver_policy", policies[i]);
	if (!is_valid)
		operation_fail(op, JS_STATION_REQUEST,
			"\"start\" needs the \"deliver_policy\" all, new, by_start_sequence or by_start_time");
	if (json_get_field(op->request, "known_partitions")) /* the checks need the state of the streams */
		operation_fail(op, JS_STATION_REQUEST, "a reset takes no \"known_partitions\"");
}

static void reset_refuse_loss(struct station_operation *op)
{
	if (json_object_get(op->result, "error")) return;
	preview_group_reset(op);
	plan_note(op);
	const char *station = json_get_text(op->result, "station");
	operation_fail(op, JS_STATION_LOSS, "%s", station);
	if (reply_is_error(op->result, JS_STATION_LOSS) && !json_object_get(operation_loss(op), "messages"))
		json_field_set(json_get_field(op->result, "error"), "description",
			json_sprintf("the request would skip jobs of %s, and lacks accept_loss", station));
}

/* With retention ack, a message that the group skips is removed unless another group needs it. With "as_protected",
 * skipping an unread message needs a confirmation on every station. */
static void part_find_needed(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	const bool removes = json_field_is(p->info, "config.retention", "interest");
	const bool may_lose = removes || (json_get_flag(op->request, "as_protected") && part_has_unread(p));
	if (!may_lose || json_field_is(p->config, "deliver_policy", "all")) return;
	bool is_future = json_get_time_ns(p->config, "opt_start_time") > json_get_time_ns(p->info, "ts");
	if (is_future || json_field_is(p->config, "deliver_policy", "new")) { /* also what is stored during the reset */
		reset_refuse_loss(op);
		return;
	}
	if (!removes) {
		const bool has_pending = json_get_number(p->group, "num_ack_pending") > 0;
		message_find(op, part,
			json_get_count(p->group, has_pending ? "ack_floor.stream_seq" : "delivered.stream_seq") + 1);
		return;
	}
	/* Messages that used up their deliveries are kept, although they are below the floor. */
	bool has_floor = !p->guard && json_get_number(p->config, "max_deliver") <= 0;
	message_find(op, part, (has_floor ? (uint64_t)json_get_number(p->group, "ack_floor.stream_seq") : 0) + 1);
}

static void parts_find_needed(struct station_operation *op)
{
	if (!json_get_flag(op->request, "accept_loss")) operation_each(op, 0, op->part_count, part_find_needed);
}

static void reset_check_loss(struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++) {
		json_t *search = json_array_get(op->items, i), *needed = json_object_get(search, "found");
		json_t *config = op->parts[i].config;
		if (!operation_check(op, json_object_get(search, "failure"), "check") || !needed) continue;
		if (json_get_number(needed, "seq") < json_get_number(config, "opt_start_seq") ||
			json_get_time_ns(needed, "time") < json_get_time_ns(config, "opt_start_time"))
			reset_refuse_loss(op);
	}
}

/* A dry run returns what a reset with guards needs. */
static void reset_end_dry_run(struct station_operation *op)
{
	if (!json_get_flag(op->request, "dry_run")) return;
	json_t *plan = json_array();
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		(void)json_array_append_new(plan, json_pack("{s:s,s:O,s:O*,s:O*}", "stream", p->stream, "config",
							  p->config, "group", p->group, "guard", p->guard));
		if (p->group && !p->guard) part_note_previous(op, p, part_position(p));
	}
	json_field_set(op->result, "partitions", plan);
	operation_finish(op);
}

/* ---- the reset ---- */

static operation_item_step part_reset;

static void part_reset_again(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_check(op, answer, "write")) part_reset(op, part);
}

/* A reset with guards would be refused too, and leave its guard behind. */
static bool answer_denies_group(json_t *answer)
{
	if (json_get_field(answer, "error.cause"))
		return js_cause_of_json(json_get_field(answer, "error")) == CAUSE_NOT_OWNER;
	/* Until level 11: a leader of 0.7.0 names no cause. */
	return slice_has_prefix(json_get_slice(answer, "error.description"), SLICE(API_GROUP_DENIAL));
}

/* The user's allow list may lack the subject. */
static void part_was_reset(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	bool is_conflict = reply_is_error(answer, JS_CONFIG_CHANGED) || reply_is_error(answer, JS_CONSUMER_EXISTS);
	const json_int_t previous = json_get_field(answer, GROUP_PREVIOUS_KEY)
					    ? json_get_number(answer, GROUP_PREVIOUS_KEY)
					    : part_position(p);
	if (previous && json_get_field(answer, "config")) part_note_previous(op, p, previous);
	if (is_conflict && ++p->conflict_count < OPERATION_CONFLICTS_MAX)
		operation_call_again(
			op, part, part_reset_again, "CONSUMER.INFO.%s.%s", p->stream, buf_str(&op->consumer));
	else if (reply_is_error(answer, JS_STATION_DENIED) && !answer_denies_group(answer))
		(void)operation_check(op, answer, "unsupported");
	else
		group_written(op, part, answer);
}

static void part_reset(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	json_t *start = json_object();
	config_set_start(start, p->config);
	if (config_is_protected(json_object_get(p->info, "config"))) /* reset_check_loss has passed */
		json_field_set(start, JS_ACCEPT_LOSS, json_true());
	if (p->group || p->conflict_count > 0)
		group_call(op, part, json_incref(start), part_was_reset, "THEBES.CONSUMER.RESET");
	else
		consumer_write(
			op, part, p->stream, buf_str(&op->consumer), json_deep_copy(p->config), NULL, part_was_reset);
	json_decref(start);
}

static void parts_reset(struct station_operation *op) { operation_each(op, 0, op->part_count, part_reset); }

operation_step *const group_reset_steps[] = { reset_check_request, STATION_FIND_STEPS(to_change), group_find_name,
	group_load, group_demand, plan_check, reset_plan, parts_find_needed, reset_check_loss, reset_end_dry_run,
	group_refuse_guard, parts_reset, group_report_begin, group_report_end, NULL };
