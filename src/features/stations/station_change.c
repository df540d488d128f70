/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.UPDATE, PURGE and DELETE. */
#include "station_operation.h"

#include "thebes/partition_count.h"
#include "thebes/priorities.h"
#include "thebes/stream/sources.h"

/* ---- update ---- */

/* Replaces the subjects, except the one that `produce` and the Memphis SDKs use. */
static void config_set_subjects(json_t *config, json_t *others)
{
	json_t *own = json_sprintf("%s.>", json_get_text(config, "name")), *subjects = json_array();
	if (json_equal(own, json_array_get(json_object_get(config, "subjects"), 0)))
		(void)json_array_append(subjects, own);
	(void)json_array_extend(subjects, others);
	json_field_set(config, "subjects", subjects);
	json_decref(own);
}

/* Without the key, `persist_mode: async` and a plain stream in memory may still have early acknowledgements. */
static void config_keep_synced(json_t *config, json_t *changes, bool is_station)
{
	const json_t *acks = json_object_get(json_object_get(changes, "metadata"), ACKS_KEY);
	const bool may_be_early = json_field_is(config, "persist_mode", "async") ||
				  (!is_station && json_field_is(config, "storage", "memory"));
	if (json_is_null(acks) && may_be_early) config_set_metadata(config, ACKS_KEY, "synced");
}

static json_t *partition_changed_config(const struct station_operation *op, unsigned part)
{
	json_t *config = json_deep_copy(json_object_get(op->parts[part].info, "config"));
	json_t *subjects = json_object_get(op->request, "subjects");
	config_patch(config, json_object_get(op->request, "changes"));
	config_keep_synced(config, json_object_get(op->request, "changes"), op->is_station);
	if (json_get_flag(op->request, "promote")) config_promote(config, op->is_station);
	long long age_ns = json_get_number(config, "max_age");
	if (age_ns > 0 &&
		json_get_number(config, "duplicate_window") > age_ns) /* ids are kept no longer than messages */
		json_field_set(config, "duplicate_window", json_integer(age_ns));
	const char *mode = config_metadata(config, "thebes.schema_mode");
	bool is_checking = config_metadata(config, "thebes.schema") && !(mode && strcmp(mode, "observe") == 0);
	if (is_checking && json_get_field(op->request, "schema_mode"))
		config_set_metadata(config, "thebes.schema_mode", json_get_text(op->request, "schema_mode"));
	if (subjects && part == 0) config_set_subjects(config, subjects);
	const bool was_by_name = config_is_by_name(json_object_get(op->parts[part].info, "config"));
	if (config_is_by_name(config) && !was_by_name)
		config_set_ready_partitions(
			config, (unsigned)u64_max(partition_count_of_json(config),
					stream_partition_number(op->parts[op->part_count - 1].stream)));
	/* `subjects` may name it as an ordinary subject from now on. */
	config_settle_name(config, was_by_name && !subjects);
	return config;
}

static void partition_check_loss(struct station_operation *op, const struct operation_part *p)
{
	const char *station = json_get_text(op->result, "station");
	if (partition_would_remove_messages(p->info, p->config)) loss_note(op, "messages");
	if (!json_get_field(p->config, "mirror") && mirror_is_behind(p->info))
		promotion_refuse(op);
	else if (!json_get_field(p->config, "mirror") && json_get_number(p->info, "mirror.origin_delayed"))
		operation_fail(op, JS_STATION_REQUEST,
			"the origin of %s has delayed messages that are not due, and so not copied. To promote it all "
			"the same, accept the loss (-y, or accept_loss)",
			station);
}

/* Sets the partition's new configuration, and notes or refuses what it would lose. */
static void partition_plan(struct station_operation *op, unsigned part)
{
	struct operation_part *p = &op->parts[part];
	const char *station = json_get_text(op->result, "station");
	json_decref(p->config);
	p->config = partition_changed_config(op, part);
	preview_settings(op, part);
	if (partition_turns_to_ack(p->info, p->config) && json_get_number(p->info, "state.consumer_count") <=
								  json_get_number(p->info, "thebes_local_consumers")) {
		loss_describe(
			operation_loss(op), operation_is_protected(op)); /* apply creates a group first, and goes on */
		operation_fail(op, JS_STATION_NO_GROUP, "%s", station);
	} else if (!json_get_flag(op->request, "accept_loss")) {
		partition_check_loss(op, p);
	}
}

static void partition_read(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "update")) return;
	json_decref(op->parts[part].info);
	op->parts[part].info = json_incref(answer);
	partition_plan(op, part);
}

static void partition_prepare(struct station_operation *op, unsigned part)
{
	if (op->parts[part].info)
		partition_plan(op, part);
	else
		operation_call(op, part, NULL, partition_read, "STREAM.INFO.%s", op->parts[part].stream);
}

static operation_item_step partition_update;

static void partition_read_again(struct station_operation *op, unsigned part, json_t *answer)
{
	partition_read(op, part, answer);
	operation_refuse_unconfirmed(op);
	loss_refuse(op);
	operation_end_preview(op);
	partition_update(op, part); /* a failed operation sends no call */
}

static void partition_updated(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && !operation_has_plan(op) &&
		++p->conflict_count < OPERATION_CONFLICTS_MAX) {
		operation_call_again(op, part, partition_read_again, "STREAM.INFO.%s", p->stream);
	} else if (operation_check(op, answer, "update")) {
		operation_count_change(op);
		if (part == 0) json_field_set(op->result, "config", json_incref(p->config));
		operation_check_batches(op, p->config, answer);
	}
}

static void partition_update(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	json_t *body = json_copy(p->config);
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(json_object_get(p->info, "config")));
	if (json_get_flag(op->request, "take_over")) json_field_set(body, SOURCES_TAKE_OVER_KEY, json_true());
	operation_call(op, part, part_confirm(op, part, body), partition_updated, "STREAM.UPDATE.%s", p->stream);
}

static void partitions_plan(struct station_operation *op) { operation_each(op, 0, op->part_count, partition_prepare); }

void update_consumers_checked(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	(void)operation_check(op, answer, "update");
}

static bool priority_consumer_check(struct station_operation *op, unsigned part, json_t *info)
{
	struct js_error e;
	char *config = json_dumps(json_object_get(info, "config"), JSON_COMPACT);
	const bool is_valid = priorities_consumer_check(op->parts[part].stream, slice_of_str(config), &e);
	if (!is_valid) operation_fail(op, JS_STATION_REQUEST, "%s", e.text);
	free(config);
	return is_valid;
}

/* The node that updates a stream may have no replica of it, and a refusal should leave every partition as it is. */
static void partition_check_priorities(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	if (config_has_priorities(p->config) && !config_has_priorities(json_object_get(p->info, "config")) &&
		json_get_number(p->info, "state.consumer_count"))
		part_scan_consumers(op, part, priority_consumer_check, update_consumers_checked);
}

static void partitions_check_priorities(struct station_operation *op)
{
	operation_each(op, 0, op->part_count, partition_check_priorities);
}

static void partitions_update(struct station_operation *op) { operation_each(op, 0, op->part_count, partition_update); }

operation_step *const station_update_steps[] = { STATION_FIND_STEPS(to_change), plan_check, plan_note,
	mirror_check_partitions, mirrors_confirm, partitions_plan, preview_removed_messages, preview_finished_jobs,
	loss_check_dead_letters, loss_list_groups, loss_add_given_up, plan_bind_loss, operation_refuse_unconfirmed,
	loss_refuse, name_check_consumers, partitions_check_priorities, operation_end_preview, partitions_update,
	NULL };

/* ---- purge and delete ---- */

static void partition_emptied(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "remove")) return;
	operation_count_change(op);
	if (op->is_station) json_field_set(answer, "station", json_incref(json_object_get(op->result, "station")));
	json_field_set(answer, "stream", json_string(op->parts[part].stream));
	(void)json_array_insert(op->items, 0, answer);
	json_field_set(op->result, "partitions", json_incref(op->items));
}

/* Without a leader, the information does not show that a partition is protected. */
static void partition_deleted(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	const bool lacks_confirmation =
		reply_is_error(answer, JS_STATION_PROTECTED) && json_get_flag(op->request, "accept_loss");
	if (lacks_confirmation && p->conflict_count++ == 0)
		operation_call(op, part, json_pack("{s:b}", JS_ACCEPT_LOSS, true), partition_deleted,
			"STREAM.DELETE.%s", p->stream);
	else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND))
		partition_emptied(op, part, answer);
}

/* A purge of the oldest messages leaves all resent dead letters, which are new work with an old sequence. */
static json_t *partition_purge_bounds(const struct station_operation *op, const struct operation_part *p)
{
	json_t *body = json_pack("{s:I}", "seq", purge_keeps(op) ? p->first_kept_seq : p->previewed_seq + 1);
	if (json_get_number(p->info, "state.num_dead_letters"))
		json_field_set(body, "resent_until", json_time_new(purge_keeps(op) ? 1 : op->previewed_ns));
	return body;
}

/* nats-server takes a purge below sequence 1 for a purge of everything, so none is sent. */
static void partition_skip_purge(struct station_operation *op, unsigned part)
{
	json_t *answer = json_pack("{s:b,s:i}", "success", true, "purged", 0);
	partition_emptied(op, part, answer);
	json_decref(answer);
}

/* Both count from the last partition. */
static void partition_purge(struct station_operation *op, unsigned item)
{
	unsigned part = op->part_count - 1 - item;
	const struct operation_part *p = &op->parts[part];
	if (purge_keeps(op) ? part_keeps_all(p) : operation_has_plan(op) && p->previewed_seq == 0) {
		partition_skip_purge(op, part);
		return;
	}
	json_t *body = operation_has_plan(op) || purge_keeps(op) ? partition_purge_bounds(op, p) : NULL;
	operation_call(op, part, part_confirm(op, part, body), partition_emptied, "STREAM.PURGE.%s", p->stream);
}

/* `thebes move` takes the messages out of a work queue as it copies them. */
static void deletion_check_move(struct station_operation *op)
{
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		json_t *config = json_object_get(p->info, "config");
		const bool is_moving = json_get_field(config, "mirror") && config_metadata(config, MOVING_KEY);
		if (!is_moving || !json_field_is(config, "retention", "workqueue")) continue;
		if (json_get_number(p->info, "state.messages") == 0) continue;
		operation_fail(op, JS_STATION_REQUEST,
			"%.70s has the only copy of the messages that it took from the old work queue: finish the move "
			"with `thebes move switch`, or discard them with `thebes station purge` first",
			p->stream);
		return;
	}
}

static void partition_delete(struct station_operation *op, unsigned item)
{
	unsigned part = op->part_count - 1 - item;
	operation_call(
		op, part, part_confirm(op, part, NULL), partition_deleted, "STREAM.DELETE.%s", op->parts[part].stream);
}

void partitions_purge(struct station_operation *op) { operation_each(op, 0, op->part_count, partition_purge); }
static void partitions_delete_rest(struct station_operation *op)
{
	operation_each(op, 0, op->part_count - 1, partition_delete);
}
/* After all others, so that the name still finds a station whose removal was interrupted. */
static void partitions_delete_first(struct station_operation *op) { partition_delete(op, op->part_count - 1); }

operation_step *const station_purge_steps[] = { STATION_FIND_STEPS(to_change), plan_check, purge_find_bounds,
	preview_purge, preview_kept_letters, plan_note, purge_note_kept_delayed, operation_refuse_unconfirmed,
	operation_end_preview, partitions_purge, NULL };
operation_step *const station_delete_steps[] = { STATION_FIND_STEPS(to_change), plan_check, deletion_check_move,
	preview_deletion, plan_note, plan_bind_loss, operation_refuse_unconfirmed, operation_end_preview, count_keep,
	partitions_delete_rest, partitions_delete_first, NULL };
