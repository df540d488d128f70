/* SPDX-License-Identifier: Apache-2.0 */
/* A client that uses a station by name takes a group for one consumer. Partition 1 decides whether the group exists, and
 * with which settings: it is written first and deleted first, and the other partitions follow it. */
#include "by_name.h"

#include <strings.h>

#include "thebes/station_queue.h"

/* ---- which consumers are groups ---- */

static bool config_has_word(json_t *config, const char *key, const char *word)
{
	return slice_eq_str(json_slice(js_json_get(config, key)), word);
}

const char *consumer_kind_of_one_partition(json_t *config)
{
	const struct slice durable = json_slice(js_json_get(config, "durable_name"));
	if (json_slice(js_json_get(config, "deliver_subject")).n) return "a push consumer";
	if (durable.n == 0) return "an ordered or ephemeral consumer (one without a durable name)";
	if (slice_find(durable, '~') >= 0) return "a consumer with ~ in its name";
	if (json_is_true(js_json_get(config, "direct")) || json_is_true(js_json_get(config, "sourcing")))
		return "the consumer of a mirror or source";
	if (!config_has_word(config, "ack_policy", "explicit")) return "an ack policy other than explicit";
	return json_array_size(js_json_get(config, "priority_groups")) ? "a consumer with priority groups" : NULL;
}

bool consumer_spans_partitions(json_t *info)
{
	json_t *config = group_config_for_partition(info, json_get_text(info, "stream_name"));
	const bool spans = config && !consumer_kind_of_one_partition(config);
	json_decref(config);
	return spans;
}

static void named_consumer_refuse(struct station_operation *op, const char *what)
{
	operation_fail(op, JS_BY_NAME,
		"%s needs one partition of station %.50s. Workers use a durable pull consumer with explicit acks, such "
		"as the durable \"" QUEUE_GROUP "\" of a queue. For one partition only, use the stream %.80s",
		what, json_get_text(op->request, "station"), op->parts[0].stream);
}

/* ---- reading ---- */

static void named_group_set(struct station_operation *op, unsigned part, json_t *info /* may be NULL */)
{
	json_decref(op->parts[part].group);
	op->parts[part].group = json_incref(info);
}

static void named_group_found(struct station_operation *op, unsigned part, json_t *answer)
{
	named_group_set(op, part, NULL);
	if (reply_is_error(answer, JS_CONSUMER_NOT_FOUND) || by_name_tolerate(op, part, answer)) return;
	if (operation_check(op, answer, NULL)) named_group_set(op, part, answer);
}

static void named_group_read(struct station_operation *op, unsigned part)
{
	group_call(op, part, NULL, named_group_found, "CONSUMER.INFO");
}

static void named_groups_read(struct station_operation *op) { operation_each(op, 0, op->part_count, named_group_read); }

static json_t *named_group_any(const struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++)
		if (op->parts[i].group) return op->parts[i].group;
	return NULL;
}

/* Partitions also disagree while a group is being created or deleted. A later look at partition 1 shows which it is, so
 * that a deleted group is not completed. */
static void first_group_read_again(struct station_operation *op)
{
	bool is_lacking = false;
	for (unsigned i = 0; i < op->part_count; i++) is_lacking |= !op->parts[i].group && !op->parts[i].is_unavailable;
	if (is_lacking && named_group_any(op) && !op->parts[0].is_unavailable) named_group_read(op, 0);
}

/* "Not found" would make a client create the group with its defaults, in the place of the settings that are left. */
static void named_group_demand(struct station_operation *op)
{
	const struct operation_part *first = &op->parts[0];
	json_t *group = named_group_any(op);
	const char *kind = group ? consumer_kind_of_one_partition(json_object_get(group, "config")) : NULL;
	if (!group && first->is_unavailable)
		operation_fail_unavailable(op);
	else if (!group)
		operation_fail(op, JS_CONSUMER_NOT_FOUND, "%s", "");
	else if (!first->group && !first->is_unavailable)
		operation_fail(op, JS_BY_NAME,
			"%.80s lacks the group %.80s, which other partitions have: `thebes group add` completes it, "
			"`thebes group rm` removes it",
			first->stream, buf_str(&op->consumer));
	else if (!consumer_spans_partitions(group))
		named_consumer_refuse(op, kind ? kind : "a consumer with a filter");
}

static void named_parts_demand(struct station_operation *op)
{
	if (json_get_flag(op->result, "partial")) operation_fail_unavailable(op);
}

/* ---- making the other partitions follow the first ---- */

static operation_item_step named_group_follow;

static bool named_group_has_changed(const struct station_operation *op)
{
	return json_get_flag(op->result, "has_changed");
}

/* A request that changes nothing, such as that of each worker at its start, needs no leader of the other partitions. */
static bool follower_check(struct station_operation *op, unsigned part, json_t *answer)
{
	if (named_group_has_changed(op) || !by_name_tolerate(op, part, answer))
		return operation_check(op, answer, NULL);
	return false;
}

static void follower_read_again(struct station_operation *op, unsigned part, json_t *answer)
{
	const bool is_missing = reply_is_error(answer, JS_CONSUMER_NOT_FOUND);
	if (!is_missing && !follower_check(op, part, answer)) return;
	named_group_set(op, part, is_missing ? NULL : answer);
	named_group_follow(op, part);
}

static void follower_written(struct station_operation *op, unsigned part, json_t *answer)
{
	const bool is_conflict = reply_is_error(answer, JS_CONSUMER_EXISTS) ||
				 reply_is_error(answer, JS_CONSUMER_NAME_EXISTS) ||
				 reply_is_error(answer, JS_CONFIG_CHANGED);
	if (is_conflict && ++op->parts[part].conflict_count < OPERATION_CONFLICTS_MAX)
		group_call(op, part, NULL, follower_read_again, "CONSUMER.INFO");
	else if (follower_check(op, part, answer))
		named_group_set(op, part, answer);
}

/* A sequence means nothing in another partition, which then begins with its first message. A group for new messages that is
 * completed later must still get those since its creation. */
static void follower_set_start(const struct station_operation *op, json_t *config)
{
	json_t *first = op->parts[0].group, *start = json_object_get(first, "config");
	if (json_field_is(start, "deliver_policy", "new") && !json_get_flag(op->result, "is_new")) {
		json_field_set(config, "deliver_policy", json_string("by_start_time"));
		(void)json_object_set(config, "opt_start_time", json_object_get(first, "created"));
	} else if (json_field_is(start, "deliver_policy", "new") ||
		   json_field_is(start, "deliver_policy", "by_start_time")) {
		config_set_start(config, start);
	}
}

/* Creates the consumer if the partition lacks it. A request to create or update also gives it the settings of the first. */
static void named_group_follow(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	json_t *present = json_object_get(p->group, "config");
	if (p->is_unavailable || (present && !op->model)) return;
	json_t *config = group_config_for_partition(op->parts[0].group, p->stream);
	if (config && present)
		config_set_start(config, present);
	else if (config)
		follower_set_start(op, config);
	if (config && !json_equal(config, present))
		consumer_write(
			op, part, p->stream, buf_str(&op->consumer), json_incref(config), present, follower_written);
	json_decref(config);
}

static void named_groups_follow(struct station_operation *op)
{
	if (op->parts[0].group) operation_each(op, 1, op->part_count, named_group_follow);
}

#define NAMED_GROUP_FIND_STEPS named_groups_read, first_group_read_again, named_group_demand, named_groups_follow

operation_step *const by_name_info_steps[] = { NAMED_GROUP_FIND_STEPS, by_name_group_report, NULL };

/* ---- the partitions of a growth ---- */

static operation_step added_partition_find;

static void added_partition_found(struct station_operation *op, unsigned number, json_t *answer)
{
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || !operation_check(op, answer, NULL)) return;
	operation_add_partition(op, number, answer);
	added_partition_find(op);
}

/* A growth lists the groups of partition 1 after it has created its partitions, and this lookup follows the change of
 * partition 1. So one of the two sees the work of the other. */
static void added_partition_find(struct station_operation *op)
{
	if (named_group_has_changed(op) && op->part_count < STATION_PARTITIONS_MAX)
		operation_call(op, op->part_count + 1, NULL, added_partition_found, "STREAM.INFO.%s$%u",
			json_get_text(op->request, "station"), op->part_count + 1);
}

/* ---- create or update ---- */

void member_remove(json_t *object, const char *name)
{
	const char *key;
	json_t *value;
	void *next;
	json_object_foreach_safe(object, next, key, value)
	{
		if (strcasecmp(key, name) == 0) (void)json_object_del(object, key);
	}
}

static bool filter_means_all(const struct station_operation *op, json_t *filter)
{
	struct buf name = { 0 };
	station_name_external(&name, json_get_slice(op->request, "station"), NULL);
	const struct slice text = json_slice(filter);
	const bool is_all = !filter || (json_is_string(filter) && text.n == 0) || slice_eq(text, SLICE(">")) ||
			    slice_eq(text, buf_slice(&name));
	buf_deinit(&name);
	return is_all;
}

/* Clients send the subject by which they have found the stream as a filter. Messages are stored under the subjects of the
 * partitions, so it would match none. */
static bool named_filters_remove(struct station_operation *op, json_t *config)
{
	json_t *filters = js_json_get(config, "filter_subjects");
	bool means_all = filter_means_all(op, json_object_get(op->request, "filter")) &&
			 filter_means_all(op, js_json_get(config, "filter_subject")) &&
			 (!filters || json_is_array(filters));
	for (size_t i = 0; i < json_array_size(filters); i++)
		means_all = means_all && filter_means_all(op, json_array_get(filters, i));
	if (json_array_size(filters)) (void)json_object_set(op->request, "filter_subjects", filters);
	member_remove(config, "filter_subject");
	member_remove(config, "filter_subjects");
	return means_all;
}

/* A consumer with only a name is ephemeral, but Watermill joins its groups in this way. That works if the group exists. */
static void named_consumer_make_durable(struct station_operation *op, json_t *config)
{
	if (op->consumer.n == 0 || json_slice(js_json_get(config, "durable_name")).n ||
		json_integer_value(js_json_get(config, "inactive_threshold")) > 0)
		return;
	member_remove(config, "durable_name");
	json_field_set(config, "durable_name", json_string_nocheck(buf_str(&op->consumer)));
	json_field_set(op->request, "must_exist", json_true());
}

static void named_creation_check(struct station_operation *op)
{
	json_t *body = json_object_get(op->request, "body"), *config = js_json_get(body, "config");
	if (json_is_object(config)) named_consumer_make_durable(op, config);
	const char *kind = consumer_kind_of_one_partition(config);
	if (!json_is_object(config))
		operation_fail(op, JS_CONSUMER_CONFIG_REQUIRED, "%s", "");
	else if (!json_equal(js_json_get(body, "stream_name"), json_object_get(op->request, "station")))
		operation_fail(op, JS_STREAM_NAME_MISMATCH, "%s", "");
	else if (kind || op->consumer.n == 0)
		named_consumer_refuse(op, kind ? kind : "an ephemeral consumer");
	else if (!named_filters_remove(op, config))
		named_consumer_refuse(op, "a filter other than the station's name");
	if (!json_is_object(config)) return;
	member_remove(body, "stream_name");
	json_field_set(body, "stream_name", json_string(op->parts[0].stream));
}

/* An update may repeat the start that a reset has given the group. */
static bool named_start_is_refused(const struct station_operation *op, json_t *config)
{
	static const char *const policies[] = { "by_start_sequence", "last", "last_per_subject" };
	for (size_t i = 0; i < COUNT_OF(policies) && !op->parts[0].group; i++)
		if (config_has_word(config, "deliver_policy", policies[i])) return true;
	return false;
}

static void usual_group_found(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (reply_is_error(answer, JS_CONSUMER_NOT_FOUND) || !operation_check(op, answer, NULL)) return;
	operation_fail(op, JS_BY_NAME,
		"station %.80s has the group " QUEUE_GROUP ", which would keep every job: set durable=\"" QUEUE_GROUP
		"\". To run each job in both groups, create %s with `thebes group add`",
		json_get_text(op->request, "station"), buf_str(&op->consumer));
}

/* taskiq has a default name for its durable, so its user has not asked for a second group. */
static void new_group_check(struct station_operation *op)
{
	const char *station = json_get_text(op->request, "station"), *name = buf_str(&op->consumer);
	if (op->parts[0].group || op->parts[0].is_unavailable) return;
	if (json_get_flag(op->request, "must_exist"))
		operation_fail(op, JS_BY_NAME,
			"a consumer without a durable name can only join an existing group of station %.40s. Use the "
			"durable \"" QUEUE_GROUP "\" of a queue, or create the queue with `--group %.70s`. For one "
			"partition only, use the stream %.42s",
			station, name, op->parts[0].stream);
	else if (strcmp(name, "taskiq_durable") == 0)
		operation_call(op, 0, NULL, usual_group_found, "CONSUMER.INFO.%s." QUEUE_GROUP, op->parts[0].stream);
}

static operation_step first_group_write;

static void first_group_found_again(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, NULL)) return;
	named_group_set(op, part, answer);
	first_group_write(op);
}

static void first_group_written(struct station_operation *op, unsigned part, json_t *answer)
{
	json_t *before = json_object_get(op->parts[part].group, "config");
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++op->parts[part].conflict_count < OPERATION_CONFLICTS_MAX) {
		operation_call_again(op, part, first_group_found_again, "CONSUMER.INFO.%s.%s", op->parts[part].stream,
			buf_str(&op->consumer));
		return;
	}
	if (reply_is_error(answer, JS_CONSUMER_EXISTS))
		operation_fail(op, JS_CONSUMER_EXISTS, "%s",
			"leave the settings out to join the group as it is, or change them with `thebes group set`");
	if (!operation_check(op, answer, NULL)) return;
	json_field_set(op->result, "is_new", json_boolean(!before));
	json_field_set(op->result, "has_changed", json_boolean(!json_equal(before, json_object_get(answer, "config"))));
	op->model = json_incref(json_object_get(answer, "config"));
	named_group_set(op, part, answer);
}

/* Partition 1 applies the action and the defaults, and finds the mistakes. A new group begins only if it can reach all
 * partitions. */
static void first_group_write(struct station_operation *op)
{
	json_t *body = json_object_get(op->request, "body"), *group = op->parts[0].group;
	const char *verb = json_get_text(op->request, "verb");
	if (named_start_is_refused(op, js_json_get(body, "config")))
		named_consumer_refuse(op, "a start at a sequence or at the last message");
	else if (!group && json_get_flag(op->result, "partial"))
		operation_fail_unavailable(op);
	else if (group && consumer_spans_partitions(group))
		group_call(op, 0, by_name_group_declaration_new(body, json_object_get(group, "config")),
			first_group_written, verb);
	else if (json_get_flag(op->request, "must_exist"))
		named_consumer_refuse(op, "an ephemeral consumer");
	else
		group_call(op, 0, json_incref(body), first_group_written, verb);
}

static void named_change_confirm(struct station_operation *op)
{
	if (named_group_has_changed(op)) named_parts_demand(op);
}

operation_step *const by_name_create_steps[] = { named_creation_check, named_groups_read, new_group_check,
	first_group_write, added_partition_find, named_groups_follow, named_change_confirm, by_name_group_report,
	NULL };

/* ---- delete ---- */

static void named_group_deleted(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND)) (void)operation_check(op, answer, NULL);
}

static void named_group_delete(struct station_operation *op, unsigned part)
{
	group_call(op, part, json_incref(json_object_get(op->request, "body")), named_group_deleted, "CONSUMER.DELETE");
}

static void first_group_delete(struct station_operation *op)
{
	json_field_set(op->result, "has_changed", json_true());
	json_field_set(op->result, "answer", json_pack("{s:b}", "success", true));
	if (named_group_any(op))
		named_group_delete(op, 0);
	else
		operation_fail(op, JS_CONSUMER_NOT_FOUND, "%s", "");
}

static void other_groups_delete(struct station_operation *op)
{
	operation_each(op, 1, op->part_count, named_group_delete);
}

operation_step *const by_name_delete_steps[] = { named_groups_read, named_parts_demand, first_group_delete,
	added_partition_find, other_groups_delete, NULL };

/* ---- pause ---- */

static void named_group_paused(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_check(op, answer, NULL) || part > 0) return;
	(void)json_object_del(answer, "type");
	json_field_set(op->result, "answer", json_incref(answer));
}

static void named_group_pause(struct station_operation *op, unsigned part)
{
	group_call(op, part, json_incref(json_object_get(op->request, "body")), named_group_paused, "CONSUMER.PAUSE");
}

static void named_groups_pause(struct station_operation *op)
{
	operation_each(op, 0, op->part_count, named_group_pause);
}

operation_step *const by_name_pause_steps[] = { NAMED_GROUP_FIND_STEPS, named_parts_demand, named_groups_pause, NULL };
