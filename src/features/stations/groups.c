/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.CREATE, JOIN, UPDATE and DELETE. Each can be repeated after it was interrupted between two partitions. */
#include "station_operation.h"

#include "thebes/auth_creator.h"
#include "thebes/create_only.h"
#include "thebes/station_queue.h"

#include "thebes/js_settings.h"
#include "thebes/stream/config.h"

static const char *const start_keys[] = { "deliver_policy", "opt_start_seq", "opt_start_time", NULL };

/* ---- configurations ---- */

void config_set_start(json_t *config, json_t *start)
{
	for (const char *const *key = start_keys; *key; key++) {
		json_t *value = json_object_get(start, *key);
		if (value)
			json_field_set(config, *key, json_incref(value));
		else if (key == start_keys)
			json_field_set(config, *key, json_string("all"));
		else
			(void)json_object_del(config, *key);
	}
}

/* Returns a copy with the request's changes, and fails the operation if they do not fit. */
static json_t *config_changed(struct station_operation *op, json_t *config)
{
	json_t *changed = json_deep_copy(config);
	config_patch(changed, json_object_get(op->request, "changes"));
	json_int_t deliveries = json_get_number(changed, "max_deliver");
	json_int_t delays = (json_int_t)json_array_size(json_object_get(changed, "backoff"));
	if (deliveries > 0 && delays > deliveries) {
		json_field_set(op->result, "delays", json_integer(delays));
		json_field_set(op->result, "max_deliveries", json_integer(deliveries));
		operation_fail(op, JS_GROUP_BACKOFF, "%lld", (long long)deliveries);
	}
	return changed;
}

/* JetStream cannot distinguish "no limit", "no delay" and "no renewal" from settings that are left to the defaults. */
static json_t *config_for_creation(struct station_operation *op, json_t *config)
{
	json_t *changed = config_changed(op, config), *changes = json_object_get(op->request, "changes");
	json_t *metadata = json_object_get(changes, "metadata");
	struct buf keys = { 0 };
	if (json_get_number(changes, "max_deliver") < 0) buf_append_str(&keys, "max_deliver ");
	if (json_is_null(json_object_get(metadata, AUTO_RENEW_KEY))) buf_append_str(&keys, AUTO_RENEW_KEY " ");
	if (json_is_null(json_object_get(metadata, RETRY_DELAY_KEY))) buf_append_str(&keys, RETRY_DELAY_KEY);
	if (keys.n) config_set_metadata(changed, JS_SETTINGS_MARKER, buf_str(&keys));
	buf_deinit(&keys);
	return changed;
}

static bool configs_agree(json_t *a, json_t *b, const char *const *keys)
{
	for (; *keys; keys++) {
		json_t *x = json_object_get(a, *keys), *y = json_object_get(b, *keys);
		if ((x || y) && !json_equal(x, y)) return false;
	}
	return true;
}

static bool operation_is_of_worker(const struct station_operation *op)
{
	return op->kind == REQUEST_GROUP_JOIN || json_get_flag(op->request, "as_worker");
}

/* A worker only completes a group that exists. For that reason it writes the first partition before the others. */
static bool operation_may_add_group(const struct station_operation *op, unsigned part)
{
	bool exists = part > 0;
	if (!operation_is_of_worker(op)) return true;
	for (unsigned i = 0; i < op->part_count; i++) exists |= op->parts[i].group != NULL;
	return exists;
}

/* Returns the information of the group on the first partition, if it is known. */
static json_t *first_consumer_find(const struct station_operation *op, const char *name)
{
	const struct operation_part *first = &op->parts[0];
	for (size_t i = 0; i < json_array_size(first->consumers); i++)
		if (json_field_is(json_array_get(first->consumers, i), "name", name))
			return json_array_get(first->consumers, i);
	return json_field_is(first->group, "name", name) ? first->group : NULL;
}

void consumer_write(struct station_operation *op, unsigned item, const char *stream, const char *name, json_t *config,
	json_t *expected, operation_answer_fn *done)
{
	json_field_set(config, "durable_name", json_string(name));
	json_t *body = json_pack("{s:s,s:o,s:s,s:O*}", "stream_name", stream, "config", config, "action",
		expected ? "update" : "create", JS_EXPECTED_CONFIG, expected);
	const bool may_be_queue = !op->parts[0].info || stream_is_queue(op->parts[0].info);
	if (!expected && may_be_queue && operation_may_add_group(op, item))
		json_field_set(body, JS_ADD_GROUP, json_true());
	json_t *first = expected ? NULL : first_consumer_find(op, name);
	if (first) json_field_set(body, CREATOR_OF_COPY_KEY, json_string(json_get_text(first, CREATOR_KEY)));
	if (item == 0 && op->kind == REQUEST_GROUP_CREATE && operation_is_create_only(op))
		json_field_set(body, JS_CREATE_ONLY, json_true());
	if (op->kind == REQUEST_GROUP_UPDATE) body = part_confirm(op, item, body);
	operation_call(op, item, body, done, "CONSUMER.DURABLE.CREATE.%s.%s", stream, name);
}

static void group_write(
	struct station_operation *op, unsigned part, json_t *config, json_t *expected, operation_answer_fn *done)
{
	consumer_write(op, part, op->parts[part].stream, buf_str(&op->consumer), config, expected, done);
}

void group_written(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "write")) return;
	json_decref(op->parts[part].group);
	op->parts[part].group = json_incref(answer);
	operation_count_change(op);
}

/* A start beyond the end of a partition would skip future messages. */
void group_check_start(struct station_operation *op)
{
	json_int_t seq = json_get_number(op->request, "start.opt_start_seq");
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++) {
		json_int_t last = json_get_number(p->info, "state.last_seq");
		if (!p->info || seq <= last + 1) continue;
		json_field_set(op->result, "stream", json_string(p->stream));
		json_field_set(op->result, "last_seq", json_integer(last));
		operation_fail(op, JS_GROUP_START, "%s", p->stream);
		return;
	}
}

/* ---- create ---- */

static void group_compare(struct station_operation *op, json_t *existing, bool with_start)
{
	static const char *const settings[] = { "ack_wait", "max_deliver", "backoff", "metadata", NULL };
	json_t *wanted = config_changed(op, existing), *start = json_object_get(op->request, "start");
	if (with_start && start) config_set_start(wanted, start);
	if (!configs_agree(existing, wanted, settings)) operation_fail(op, JS_GROUP_EXISTS, "%s", "");
	if (!configs_agree(existing, wanted, start_keys)) operation_fail(op, JS_GROUP_OTHER_START, "%s", "");
	json_decref(wanted);
}

/* The consumers that are missing get the settings of one that exists. */
static void group_plan(struct station_operation *op)
{
	json_t *existing = NULL;
	bool is_new = false;
	for (unsigned i = 0; i < op->part_count; i++) {
		if (!existing) existing = json_object_get(op->parts[i].group, "config");
		is_new = is_new || !op->parts[i].group;
	}
	if (existing && operation_is_create_only(op)) {
		operation_refuse_existing(op, "group");
		return;
	}
	json_field_set(op->result, "created", json_boolean(is_new));
	if (existing) group_compare(op, existing, !is_new);
	if (!is_new) return;
	if (!existing && queue_has_group(op->parts[0].info))
		json_field_set(op->result, "is_further_group", json_true());
	group_check_start(op);
	json_t *config = existing ? json_deep_copy(existing) : consumer_group_defaults();
	(void)json_object_del(config, "filter_subject"); /* that of an SDK names another partition */
	config_set_start(config, json_object_get(op->request, "start"));
	op->model = config_for_creation(op, config);
	if (!existing && !op->is_on_nats_server)
		group_config_add_retries(op->model, json_object_get(op->request, "changes"), op->parts[0].info);
	json_decref(config);
}

static void group_created(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_is_create_only(op) && reply_is_error(answer, JS_OBJECT_REVISION))
		operation_refuse_existing(op, "group");
	else if (reply_is_error(answer, JS_CONSUMER_EXISTS) || reply_is_error(answer, JS_CONSUMER_NAME_EXISTS))
		group_call(op, part, NULL, group_written, "CONSUMER.INFO"); /* another client was first */
	else
		group_written(op, part, answer);
}

static void part_create(struct station_operation *op, unsigned part)
{
	if (!op->parts[part].group) group_write(op, part, json_deep_copy(op->model), NULL, group_created);
}

static void first_part_create(struct station_operation *op)
{
	if (operation_is_of_worker(op) || operation_is_create_only(op)) part_create(op, 0);
}

static void parts_create(struct station_operation *op) { operation_each(op, 0, op->part_count, part_create); }

static operation_answer_fn later_partition_found;

static void later_partition_find(struct station_operation *op)
{
	const unsigned number = stream_partition_number(op->parts[op->part_count - 1].stream) + 1;
	struct buf stream = { 0 };
	operation_partition_name(&stream, op, number);
	if (number <= STATION_PARTITIONS_MAX)
		operation_call(op, number, NULL, later_partition_found, "STREAM.INFO.%s", buf_str(&stream));
	buf_deinit(&stream);
}

static void later_partition_found(struct station_operation *op, unsigned number, json_t *answer)
{
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || !operation_check(op, answer, "find")) return;
	json_t *config = json_deep_copy(json_object_get(op->parts[0].group, "config"));
	(void)json_object_del(config, "filter_subject"); /* that of an SDK names another partition */
	config_set_start(config, NULL);
	operation_add_partition(op, number, answer);
	group_write(op, op->part_count - 1, config, NULL, group_created);
	later_partition_find(op);
}

/* A region gives a new partition the local groups that exist by then, and so does the growth of a station by name with all
 * groups. Either may have created one since this operation counted them. */
static void group_extend(struct station_operation *op)
{
	const bool is_by_name = config_is_by_name(json_object_get(op->parts[0].info, "config"));
	if (op->is_station && op->parts[0].info && op->parts[0].group &&
		(is_by_name || json_get_flag(op->parts[0].group, "thebes_local")) &&
		json_get_number(op->result, "changed_partitions"))
		later_partition_find(op);
}

operation_step *const group_create_steps[] = { STATION_FIND_STEPS(to_read), group_set_name, group_load,
	group_refuse_guard, group_plan, first_part_create, parts_create, group_extend, group_report_begin,
	group_report_end, NULL };

/* ---- join: a member declares its group at each start ---- */

/* If another request has created or changed the group meanwhile, the member joins it as it is. */
static void join_created(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_EXISTS) && !reply_is_error(answer, JS_CONFIG_CHANGED))
		group_written(op, part, answer);
}

/* So does a member that may not change the group. */
static void join_updated(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_STATION_DENIED)) join_created(op, part, answer);
}

static void join_create(struct station_operation *op, unsigned part, json_t *start)
{
	json_t *config = consumer_group_defaults();
	config_patch(config, json_object_get(op->request, "config"));
	config_set_start(config, start);
	group_write(op, part, config_for_creation(op, config), NULL, join_created);
	json_decref(config);
}

static void join_create_near_end(struct station_operation *op, unsigned part, json_t *answer)
{
	const uint64_t count = json_get_count(op->request, "last_messages");
	json_int_t skipped = (json_int_t)state_json_seq_before_last(json_object_get(answer, "state"), count);
	if (!operation_check(op, answer, "load")) return;
	json_t *start = json_pack("{s:s,s:I}", "deliver_policy", "by_start_sequence", "opt_start_seq", skipped + 1);
	join_create(op, part, skipped > 0 ? start : NULL);
	json_decref(start);
}

/* The retry delays of an operator are kept. */
static void join_update(struct station_operation *op, unsigned part, json_t *config)
{
	if (json_object_get(config, "backoff")) return;
	json_t *changed = config_changed(op, config);
	if (!json_equal(changed, config)) group_write(op, part, json_incref(changed), config, join_updated);
	json_decref(changed);
}

static void join_found(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND)) {
		if (operation_check(op, answer, "load")) join_update(op, part, json_object_get(answer, "config"));
	} else if (json_get_number(op->request, "last_messages") > 0) {
		operation_call(op, part, NULL, join_create_near_end, "STREAM.INFO.%s", op->parts[part].stream);
	} else {
		join_create(op, part, json_object_get(op->request, "start"));
	}
}

static void part_join(struct station_operation *op, unsigned part)
{
	group_call(op, part, NULL, join_found, "CONSUMER.INFO");
}

static void first_part_join(struct station_operation *op) { part_join(op, 0); }
static void other_parts_join(struct station_operation *op) { operation_each(op, 1, op->part_count, part_join); }

operation_step *const group_join_steps[] = { STATION_FIND_STEPS(to_read), group_set_name, first_part_join,
	other_parts_join, group_extend, NULL };

/* ---- update ---- */

static operation_item_step part_update;

static void group_read_again(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, "write")) return;
	json_decref(op->parts[part].group);
	op->parts[part].group = json_incref(answer);
	part_update(op, part);
}

static void group_updated(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++op->parts[part].conflict_count < OPERATION_CONFLICTS_MAX)
		group_call(op, part, NULL, group_read_again, "CONSUMER.INFO");
	else
		group_written(op, part, answer);
}

static void part_update(struct station_operation *op, unsigned part)
{
	json_t *config = json_object_get(op->parts[part].group, "config");
	if (!config) return;
	if (json_object_get(config, "durable_name"))
		group_write(op, part, config_changed(op, config), config, group_updated);
	else
		operation_fail(op, JS_GROUP_TEMPORARY, "%s", buf_str(&op->consumer));
}

static void parts_update(struct station_operation *op) { operation_each(op, 0, op->part_count, part_update); }

operation_step *const group_update_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, group_load, group_demand,
	group_refuse_guard, preview_group_update, operation_refuse_unprotected, operation_end_preview, parts_update,
	group_report_begin, group_report_end, NULL };

/* ---- delete ---- */

static void guard_deleted(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND)) (void)operation_check(op, answer, "remove");
}

static operation_item_step part_delete;

static void part_delete_again(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)answer;
	part_delete(op, part);
}

static void group_deleted(struct station_operation *op, unsigned part, json_t *answer)
{
	struct operation_part *p = &op->parts[part];
	const char *name = buf_str(&op->consumer);
	bool is_gone = reply_is_error(answer, JS_CONSUMER_NOT_FOUND) || reply_is_error(answer, JS_STREAM_NOT_FOUND);
	if (reply_is_error(answer, JS_CONFIG_CHANGED) &&
		++p->conflict_count < OPERATION_CONFLICTS_MAX) { /* by a reset */
		operation_call_again(op, part, part_delete_again, "CONSUMER.INFO.%s.%s", p->stream, name);
	} else if (is_gone || operation_check(op, answer, "remove")) {
		operation_count_change(op);
		if (p->guard)
			operation_call(op, part, part_confirm(op, part, NULL), guard_deleted,
				"CONSUMER.DELETE.%s.%s" GUARD_SUFFIX, p->stream, name);
	}
}

static void part_delete(struct station_operation *op, unsigned part)
{
	group_call(op, part, part_confirm(op, part, NULL), group_deleted, "CONSUMER.DELETE");
}

static void parts_delete(struct station_operation *op) { operation_each(op, 0, op->part_count, part_delete); }

static void removal_check(struct station_operation *op)
{
	const struct operation_part *first = &op->parts[0];
	json_t *guard = NULL;
	for (unsigned i = 0; i < op->part_count && !guard; i++) guard = op->parts[i].guard;
	if (json_get_flag(guard, "push_bound")) group_refuse_guard(op);
	const long long awaited = json_get_number(first->info, "state.consumer_count") -
				  json_get_number(first->info, "thebes_local_consumers");
	bool is_last =
		awaited <= (first->group && !json_get_flag(first->group, "thebes_local")) + (first->guard != NULL);
	json_field_set(op->result, "is_last_group", json_boolean(is_last));
}

/* With known partitions the request needs no other right than that to delete. */
static void removal_choose(struct station_operation *op)
{
	static operation_step *const unchecked[] = { parts_delete, NULL };
	if (!op->parts[0].info && !json_get_flag(op->request, "dry_run") && !operation_has_plan(op))
		op->steps = unchecked;
}

operation_step *const group_delete_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, removal_choose,
	group_load, group_demand, removal_check, preview_group_deletion, plan_check, plan_note, plan_bind_loss,
	operation_refuse_unconfirmed, operation_end_preview, parts_delete, NULL };
