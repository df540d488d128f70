/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.CREATE and STATION.GROW. Partition 1 is created first, and is the model of those that are added later: they get
 * its settings, its schema and its groups. */
#include "station_operation.h"

#include "thebes/auth_creator.h"
#include "thebes/create_only.h"
#include "thebes/js_settings.h"
#include "thebes/station_by_name.h"
#include "thebes/station_queue.h"
#include "thebes/station_settings.h"
#include "thebes/stream/replicas.h"

#define DEAD_LETTERS_KEY "thebes.dead_letters"

static unsigned partitions_wanted(const struct station_operation *op)
{
	return (unsigned)u64_max((uint64_t)json_get_number(op->request, "partitions"), 1);
}

static unsigned partitions_before(const struct station_operation *op)
{
	return (unsigned)json_get_number(op->result, "previous_partitions");
}

static bool station_grows(const struct station_operation *op)
{
	return partitions_before(op) > 0 && partitions_before(op) < partitions_wanted(op);
}

static json_t *first_config(const struct station_operation *op)
{
	return json_object_get(op->parts[0].info ? op->parts[0].info : op->request, "config");
}

static bool ready_count_is_stale(const struct station_operation *op)
{
	return partitions_before(op) > 0 && config_is_by_name(first_config(op)) &&
	       config_ready_partitions(first_config(op)) != op->part_count;
}

/* ---- what exists ---- */

static operation_answer_fn extent_found;

static void extent_find(struct station_operation *op)
{
	struct buf stream = { 0 };
	operation_partition_name(&stream, op, op->part_count + 1);
	operation_call(op, 0, NULL, extent_found, "STREAM.INFO.%s", buf_str(&stream));
	buf_deinit(&stream);
}

/* A user may be allowed to create a station without seeing it. It then counts as new. */
static void extent_found(struct station_operation *op, unsigned item, json_t *answer)
{
	(void)item;
	bool is_found = !json_get_field(answer, "error");
	if (is_found) operation_add_partition(op, op->part_count + 1, answer);
	if (json_get_number(answer, "state.last_seq") || json_get_number(answer, "state.consumer_count"))
		json_field_set(op->result, "was_used", json_true());
	op->has_last_partition =
		reply_is_error(answer, JS_STREAM_NOT_FOUND) && !json_get_field(answer, "later_partition");
	if (is_found && op->part_count < STATION_PARTITIONS_MAX)
		extent_find(op);
	else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND) && op->part_count < partitions_wanted(op))
		operation_remove_parts(op, 0, op->part_count);
}

static void extent_begin(struct station_operation *op)
{
	const char *problem = station_name_problem(slice_of_str(json_get_text(op->request, "station")));
	unsigned known = (unsigned)json_get_number(op->request, "known_partitions");
	if (problem)
		operation_fail(op, JS_STATION_REQUEST, "%s", problem);
	else if (!known)
		extent_find(op);
	for (unsigned number = 1; number <= known && !problem; number++) operation_add_partition(op, number, NULL);
}

static void extent_end(struct station_operation *op)
{
	struct buf name = { 0 }, external = { 0 };
	operation_partition_name(&name, op, 0);
	station_name_external(&external, buf_slice(&name), NULL);
	json_field_set(op->result, "station", json_string(buf_str(&external)));
	json_field_set(op->result, "previous_partitions", json_integer(op->part_count));
	json_field_set(
		op->result, "partitions", json_integer((json_int_t)u64_max(op->part_count, partitions_wanted(op))));
	while (op->part_count < partitions_wanted(op)) operation_add_partition(op, op->part_count + 1, NULL);
	buf_deinit(&name);
	buf_deinit(&external);
}

/* ---- a new station ---- */

static void existing_refuse(struct station_operation *op)
{
	if (operation_is_create_only(op) && partitions_before(op) > 0)
		operation_refuse_existing(op, stream_is_queue(op->parts[0].info) ? "queue" : "station");
}

/* Only one stream may have a subject, so the partition `with_subjects` gets those of the request. */
static json_t *partition_config(const struct station_operation *op, unsigned part, unsigned with_subjects)
{
	const char *stream = op->parts[part].stream;
	json_t *config = json_deep_copy(op->model), *subjects = json_pack("[o]", json_sprintf("%s.>", stream));
	if (part == with_subjects) (void)json_array_extend(subjects, json_object_get(op->request, "subjects"));
	json_field_set(config, "name", json_string(stream));
	json_field_set(config, "subjects", subjects);
	config_set_origins(config, op, part, partitions_wanted(op));
	if (config_is_by_name(json_object_get(op->parts[part].info, "config"))) /* kept, so its subject must be too */
		config_set_metadata(config, BY_NAME_KEY, "on");
	/* A new station has no groups that a partition could lack. One that exists keeps its number. */
	if (config_is_by_name(config) && partitions_before(op) == 0)
		config_set_ready_partitions(config, partitions_wanted(op));
	config_settle_name(config, false);
	return config;
}

/* A new station has `auto` replicas unless the request has a number. An existing one keeps its replicas if the request
 * omits them, and is otherwise compared. */
static void model_choose_replicas(struct station_operation *op)
{
	json_t *existing = json_object_get(op->parts[0].info, "config");
	const json_int_t present = json_get_number(existing, "num_replicas");
	const bool has_number = json_get_field(op->request, "config.num_replicas") != NULL;
	if (!existing) {
		if (!has_number) config_request_auto_replicas(op->model);
	} else if (!has_number && config_has_auto_replicas(op->model)) {
		config_set_auto_replicas(op->model, present);
	} else {
		if (!has_number) json_field_set(op->model, "num_replicas", json_integer(present));
		config_set_metadata(op->model, AUTO_REPLICAS_KEY, config_metadata(existing, AUTO_REPLICAS_KEY));
	}
}

static void partition_compared(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (reply_is_error(answer, JS_STREAM_NAME_EXISTS))
		json_field_set(json_object_get(answer, "error"), "description",
			json_sprintf("station %s already exists with other settings",
				json_get_text(op->request, "station")));
	const bool differs = reply_is_error(answer, JS_STREAM_NAME_EXISTS) || reply_is_error(answer, JS_STREAM_CONFIG);
	if (differs && op->parts[0].info)
		json_field_set(op->result, "existing", station_retention_of(first_config(op)));
	else if (reply_is_error(answer, JS_STREAM_NAME_EXISTS))
		json_field_set(op->result, "existing", json_object());
	if (!operation_check(op, answer, "create")) return;
	json_field_set(op->result, "last_partition", json_incref(answer));
	operation_check_batches(op, op->model, answer);
}

/* An existing station without dead letters has the same settings, unless the request names them. */
static void partition_created(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_is_create_only(op) && reply_is_error(answer, JS_OBJECT_REVISION))
		operation_refuse_existing(op, "station");
	else if (reply_is_error(answer, JS_STREAM_NAME_EXISTS))
		operation_call(op, part, partition_config(op, part, 0), partition_compared, "STREAM.CREATE.%s",
			op->parts[part].stream);
	else
		partition_compared(op, part, answer);
}

static void partition_create(struct station_operation *op, unsigned part)
{
	json_t *config = partition_config(op, part, 0);
	const char *marked = config_metadata(config, JS_SETTINGS_MARKER);
	if (!config_metadata(config, DEAD_LETTERS_KEY) && !(marked && strstr(marked, DEAD_LETTERS_KEY " "))) {
		config_set_metadata(config, DEAD_LETTERS_KEY, "on");
		config_set_metadata(config, DEAD_LETTERS_KEY ".expired", "off");
	}
	if (part == 0 && partitions_before(op) == 0) config_set_ready_partitions(config, partitions_wanted(op));
	if (part == 0 && operation_is_create_only(op)) json_field_set(config, JS_CREATE_ONLY, json_true());
	operation_call(op, part, config, partition_created, "STREAM.CREATE.%s", op->parts[part].stream);
}

/* Creating a stream that exists compares its settings. */
static void partitions_create(struct station_operation *op)
{
	json_t *config = json_object_get(op->request, "config");
	op->model = config ? json_deep_copy(config) : station_implicit_config(json_get_text(op->request, "station"));
	model_choose_replicas(op);
	/* A growth by name can be repeated with the same request, which names no setting. */
	const bool repeats_growth = partitions_wanted(op) > 1 && !json_get_flag(op->request, "compare") &&
				    config_is_by_name(json_get_field(op->parts[0].info, "config"));
	const bool resumes_growth = (ready_count_is_stale(op) || repeats_growth) && op->parts[0].info;
	if (resumes_growth)
		json_field_set(op->result, "last_partition", json_incref(op->parts[partitions_before(op) - 1].info));
	if (operation_is_create_only(op))
		partition_create(op, 0);
	else if (!station_grows(op) && !resumes_growth)
		operation_each(op, 0, partitions_wanted(op), partition_create);
	else if (json_get_flag(op->request, "compare"))
		operation_each(op, 0, partitions_before(op), partition_create);
}

/* Of several create-only requests, only the one that has created partition 1 gets here. */
static void later_partitions_create(struct station_operation *op)
{
	if (operation_is_create_only(op)) operation_each(op, 1, partitions_wanted(op), partition_create);
}

/* ---- the groups of a new partition ---- */

/* Moves a filter from the subjects of the stream `from` to those of `to`. Returns false if it names other subjects,
 * which only partition 1 receives. */
static bool filter_move(json_t *filter, const char *from, const char *to)
{
	const char *text = json_string_value(filter);
	size_t n = strlen(from);
	if (!text || !*text || *text == '*' || *text == '>') return true;
	if (strncmp(text, from, n) != 0 || text[n] != '.') return false;
	struct buf moved = { 0 };
	buf_printf(&moved, "%s%s", to, text + n);
	(void)json_string_set(filter, buf_str(&moved));
	buf_deinit(&moved);
	return true;
}

json_t *group_config_for_partition(json_t *consumer, const char *stream)
{
	const char *name = json_get_text(consumer, "config.durable_name"),
		   *from = json_get_text(consumer, "stream_name");
	if (!*name || strstr(name, GUARD_SUFFIX) || *json_get_text(consumer, "config.deliver_subject")) return NULL;
	if (slice_has_prefix(slice_of_str(name), SLICE("flow~"))) return NULL; /* the flow creates its own */
	json_t *config = json_deep_copy(json_object_get(consumer, "config"));
	json_t *filters = json_object_get(config, "filter_subjects");
	bool receives =
		json_array_size(filters) == 0 && filter_move(json_object_get(config, "filter_subject"), from, stream);
	for (size_t i = 0; i < json_array_size(filters); i++)
		receives |= filter_move(json_array_get(filters, i), from, stream);
	config_set_start(config, NULL);
	if (receives) return config;
	json_decref(config);
	return NULL;
}

/* The item is an index of op->items, which name partition and group. A user who may only write adds the partition
 * without its groups. */
static void group_copied(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *error = json_object_get(answer, "error"), *copy = json_array_get(op->items, item);
	if (!error || reply_is_error(answer, JS_CONSUMER_EXISTS) || reply_is_error(answer, JS_CONSUMER_NAME_EXISTS))
		return;
	if (!json_get_field(op->result, "lacking_groups")) json_field_set(op->result, "lacking_groups", json_array());
	json_field_set(copy, "error", json_incref(error));
	(void)json_array_append(json_get_field(op->result, "lacking_groups"), copy);
	if (!reply_is_error(answer, JS_STATION_DENIED)) (void)operation_check(op, answer, "groups");
}

static void group_copy(struct station_operation *op, const char *stream, json_t *consumer)
{
	const char *name = json_get_text(consumer, "config.durable_name");
	json_t *config = group_config_for_partition(consumer, stream);
	if (!config) return;
	consumer_write(op, (unsigned)json_array_size(op->items), stream, name, config, NULL, group_copied);
	(void)json_array_append_new(op->items, json_pack("{s:s,s:s}", "stream", stream, "consumer", name));
}

static void partition_complete(struct station_operation *op, unsigned part)
{
	json_t *consumers = op->parts[0].consumers;
	for (size_t i = 0; i < json_array_size(consumers); i++)
		group_copy(op, op->parts[part].stream, json_array_get(consumers, i));
}

static bool consumer_is_keyed(json_t *info)
{
	json_t *config = json_object_get(info, "config");
	return config_metadata(config, GROUP_ORDERED_BY_KEY) || config_metadata(config, "thebes.per_key");
}

/* Keeps only the members that a copy needs, and only of the consumers that matter to a growth. */
static bool growing_group_take(struct station_operation *op, unsigned part, json_t *info)
{
	json_t *config = group_config_for_partition(info, op->parts[part].stream), *kept = json_object();
	members_copy(kept, info, (const char *const[]) { "stream_name", "name", "config", CREATOR_KEY, NULL });
	if (slice_has_prefix(json_get_slice(info, "name"), SLICE("flow~"))) op->has_flows = true;
	if (config || consumer_is_keyed(info)) part_keep_consumer(&op->parts[part], kept);
	json_decref(config);
	json_decref(kept);
	return true;
}

static void groups_listed(struct station_operation *op, unsigned part, json_t *answer)
{
	(void)part;
	if (reply_is_error(answer, JS_STATION_DENIED))
		json_field_set(op->result, "groups_denied", json_true());
	else
		(void)operation_check(op, answer, "list");
}

static void groups_list(struct station_operation *op)
{
	if ((station_grows(op) || op->only_grows) && json_get_number(op->parts[0].info, "state.consumer_count") > 0)
		part_scan_consumers(op, 0, growing_group_take, groups_listed);
}

/* ---- job ids and keys: more partitions move them, so none may be in use, and none may be added meanwhile ---- */

static bool station_lists_keyed_group(const struct station_operation *op)
{
	for (size_t i = 0; i < json_array_size(op->parts[0].consumers); i++)
		if (consumer_is_keyed(json_array_get(op->parts[0].consumers, i))) return true;
	return false;
}

static unsigned partitions_to_pause(const struct station_operation *op)
{
	json_t *config = first_config(op);
	const bool raises_ready_count = ready_count_is_stale(op) && config_ready_partitions(config) < op->part_count;
	const bool has_jobs =
		json_field_is(config, "retention", "interest") || station_lists_keyed_group(op) || op->has_flows;
	if (!has_jobs || json_get_field(config, "mirror") || json_get_flag(op->result, "is_repair")) return 0;
	return station_grows(op) || raises_ready_count ? partitions_before(op) : 0;
}

/* nats-server lacks the request, and a user may lack the permission. That matters only for a partition with ids,
 * or with messages for a group with keys. */
static void job_ids_paused(struct station_operation *op, unsigned part, json_t *answer)
{
	const bool is_unknown =
		json_get_field(answer, "error") && json_get_number(op->parts[part].info, "state.job_ids");
	if (json_get_flag(answer, "taken") || is_unknown) json_field_set(op->result, "has_job_ids", json_true());

	const bool may_have_keys = !json_get_field(answer, "keyed") && station_lists_keyed_group(op) &&
				   json_get_number(op->parts[part].info, "state.messages");
	if (json_get_flag(answer, "keyed") || may_have_keys) json_field_set(op->result, "has_keyed_jobs", json_true());
}

static void partition_pause_job_ids(struct station_operation *op, unsigned part)
{
	operation_call(op, part, json_pack("{s:i}", "partitions", (int)op->part_count), job_ids_paused,
		"THEBES.JOB.PAUSE_IDS.%s", op->parts[part].stream);
}

static void partition_resume_job_ids(struct station_operation *op, unsigned part)
{
	operation_call(op, part, json_pack("{s:i}", "partitions", 0), job_ids_paused, "THEBES.JOB.PAUSE_IDS.%s",
		op->parts[part].stream);
}

static bool job_ids_block_growth(const struct station_operation *op)
{
	return (json_get_flag(op->result, "has_job_ids") || json_get_flag(op->result, "has_keyed_jobs")) &&
	       !json_get_flag(op->request, "force");
}

static void job_ids_pause(struct station_operation *op)
{
	operation_each(op, 0, partitions_to_pause(op), partition_pause_job_ids);
}

static void job_ids_resume(struct station_operation *op)
{
	if (job_ids_block_growth(op)) operation_each(op, 0, partitions_to_pause(op), partition_resume_job_ids);
}

static void job_ids_refuse(struct station_operation *op)
{
	const enum js_error_id id =
		json_get_flag(op->result, "has_job_ids") ? JS_JOB_IDS_BLOCK_GROWTH : JS_KEYS_BLOCK_GROWTH;
	if (job_ids_block_growth(op)) operation_fail(op, id, "%s", json_get_text(op->result, "station"));
}

#define JOB_ID_STEPS job_ids_pause, job_ids_resume, job_ids_refuse

/* ---- further partitions ---- */

/* With known partitions, the sender has not looked behind a gap, so a partition may exist with other settings. */
static void partition_added(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!op->parts[0].info && reply_is_error(answer, JS_STREAM_NAME_EXISTS)) return;
	if (!operation_check(op, answer, "grow")) {
		json_field_set(op->result, "stream", json_string(op->parts[part].stream));
		return;
	}
	operation_count_change(op);
	json_field_set(op->result, "last_partition", json_incref(answer));
	const size_t copies_before = json_array_size(op->items);
	partition_complete(op, part);
	/* The command line would otherwise advise to create a first group. */
	if (json_get_field(answer, "state"))
		json_field_set(json_get_field(answer, "state"), "consumer_count",
			json_integer(json_get_number(answer, "state.consumer_count") +
				     (json_int_t)(json_array_size(op->items) - copies_before)));
}

static void partition_add(struct station_operation *op, unsigned part)
{
	unsigned with_subjects = op->only_grows ? partitions_wanted(op) - 1 : 0;
	operation_call(op, part, partition_config(op, part, with_subjects), partition_added, "STREAM.CREATE.%s",
		op->parts[part].stream);
}

static void partitions_add(struct station_operation *op)
{
	static const char *const of_first_only[] = { "subject_transform", "republish", "first_seq" };
	json_t *first = op->parts[0].info ? op->parts[0].info : op->request;
	if (!station_grows(op)) return;
	if (!json_object_get(first, "config")) {
		operation_fail(op, JS_STATION_REQUEST, "\"known_partitions\" needs \"config\"");
		return;
	}
	if (json_get_field(first, "config.mirror") && !json_get_flag(op->request, "origins.mirror")) {
		operation_fail(op, JS_STATION_REQUEST, "a mirror has as many partitions as its origin");
		return;
	}
	json_decref(op->model);
	op->model = json_deep_copy(json_object_get(first, "config"));
	for (size_t i = 0; i < COUNT_OF(of_first_only); i++) (void)json_object_del(op->model, of_first_only[i]);
	operation_each(op, partitions_before(op), partitions_wanted(op), partition_add);
}

/* An interrupted growth may have left partitions without their groups. */
static void partitions_complete(struct station_operation *op)
{
	operation_each(op, 1, partitions_before(op), partition_complete);
}

/* ---- the partitions of a station by name ---- */

/* Messages for the name go only to partitions that have all groups, since retention ack would drop them elsewhere. So
 * their number is raised last, also when this request only repeats an interrupted one. */

/* A group that is created after this list finds the new partitions by itself. */
static void ready_groups_list(struct station_operation *op)
{
	if (!ready_count_is_stale(op)) return;
	json_decref(op->parts[0].consumers);
	op->parts[0].consumers = NULL;
	part_scan_consumers(op, 0, growing_group_take, groups_listed);
}

static void ready_groups_complete(struct station_operation *op)
{
	if (ready_count_is_stale(op) && !json_get_field(op->result, "lacking_groups"))
		operation_each(op, config_ready_partitions(first_config(op)), op->part_count, partition_complete);
}

static operation_answer_fn ready_count_written;

static void ready_count_write(struct station_operation *op, json_t *expected)
{
	json_t *body = json_deep_copy(expected);
	config_set_ready_partitions(body, op->part_count);
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(expected));
	operation_call(op, 0, body, ready_count_written, "STREAM.UPDATE.%s", op->parts[0].stream);
}

/* A higher number is that of a concurrent growth. */
static void ready_count_read(struct station_operation *op, unsigned part, json_t *answer)
{
	json_t *config = json_object_get(answer, "config");
	(void)part;
	if (operation_check(op, answer, "by_name") && config_is_by_name(config) &&
		config_ready_partitions(config) < op->part_count)
		ready_count_write(op, config);
}

static void ready_count_written(struct station_operation *op, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++op->parts[part].conflict_count < OPERATION_CONFLICTS_MAX)
		operation_call_again(op, part, ready_count_read, "STREAM.INFO.%s", op->parts[part].stream);
	else
		(void)operation_check(op, answer, "by_name");
}

static void ready_count_update(struct station_operation *op)
{
	if (!ready_count_is_stale(op)) return;
	const unsigned ready = config_ready_partitions(first_config(op));
	const bool may_lack_groups =
		json_get_field(op->result, "lacking_groups") || json_get_flag(op->result, "groups_denied");
	if (ready < op->part_count && may_lack_groups)
		json_field_set(op->result, "by_name_partitions", json_integer(ready));
	else if (ready < op->part_count)
		operation_call(op, 0, NULL, ready_count_read, "STREAM.INFO.%s", op->parts[0].stream);
}

#define READY_COUNT_STEPS ready_groups_list, ready_groups_complete, ready_count_update, count_update

static void growth_check(struct station_operation *op)
{
	op->only_grows = true;
	if (partitions_before(op) == 0)
		operation_fail(op, JS_STATION_NOT_FOUND, "%s", json_get_text(op->request, "station"));
}

operation_step *const station_create_steps[] = { origins_find, origins_set_partitions, origins_take_limits,
	extent_begin, extent_end, existing_refuse, count_check, partitions_create, later_partitions_create, groups_list,
	JOB_ID_STEPS, partitions_add, READY_COUNT_STEPS, copies_find, copies_extend, NULL };
operation_step *const station_grow_steps[] = { extent_begin, extent_end, growth_check, count_check, groups_list,
	JOB_ID_STEPS, partitions_complete, partitions_add, READY_COUNT_STEPS, copies_find, copies_extend, NULL };
