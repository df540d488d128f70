/* SPDX-License-Identifier: Apache-2.0 */
/* GROUP.CREATE, JOIN, UPDATE and DELETE. Each can be repeated after it was interrupted between two partitions. */
#include "job.h"

#include "thebes/station_queue.h"

#include "thebes/js_settings.h"
#include "thebes/stream/config.h"

static const char *const start_keys[] = { "deliver_policy", "opt_start_seq", "opt_start_time", NULL };

/* ---- configurations ---- */

/* Two settings differ from those of Memphis. There is no filter `<stream>.final`, because it would hide the messages of
 * a station's other subjects. Deliveries are unlimited, because a stream may keep no dead letters. */
json_t *consumer_group_defaults(void)
{
	return json_pack("{s:s,s:s,s:i}", "deliver_policy", "all", "ack_policy", "explicit", "max_ack_pending", -1);
}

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

/* Returns a copy with the request's changes, and fails the job if they do not fit. */
static json_t *config_changed(struct station_job *job, json_t *config)
{
	json_t *changed = json_deep_copy(config);
	config_patch(changed, json_object_get(job->request, "changes"));
	json_int_t deliveries = json_get_number(changed, "max_deliver");
	json_int_t delays = (json_int_t)json_array_size(json_object_get(changed, "backoff"));
	if (deliveries > 0 && delays > deliveries) {
		json_field_set(job->result, "delays", json_integer(delays));
		json_field_set(job->result, "max_deliveries", json_integer(deliveries));
		job_fail(job, JS_GROUP_BACKOFF, "%lld", (long long)deliveries);
	}
	return changed;
}

/* JetStream cannot distinguish "no limit" and "no delay" from settings that are left to the station's defaults. */
static json_t *config_for_creation(struct station_job *job, json_t *config)
{
	json_t *changed = config_changed(job, config), *changes = json_object_get(job->request, "changes");
	const bool has_no_limit = json_get_number(changes, "max_deliver") < 0;
	const bool has_no_delay = json_is_null(json_object_get(json_object_get(changes, "metadata"), RETRY_DELAY_KEY));
	struct buf keys = { 0 };
	buf_printf(&keys, "%s%s", has_no_limit ? "max_deliver " : "", has_no_delay ? RETRY_DELAY_KEY : "");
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

void consumer_write(struct station_job *job, unsigned item, const char *stream, const char *name, json_t *config,
	json_t *expected, job_answer_fn *done)
{
	json_field_set(config, "durable_name", json_string(name));
	json_t *body = json_pack("{s:s,s:o,s:s,s:O*}", "stream_name", stream, "config", config, "action",
		expected ? "update" : "create", JS_EXPECTED_CONFIG, expected);
	if (job->kind == REQUEST_GROUP_UPDATE) body = part_confirm(job, item, body);
	job_call(job, item, body, done, "CONSUMER.DURABLE.CREATE.%s.%s", stream, name);
}

static void group_write(struct station_job *job, unsigned part, json_t *config, json_t *expected, job_answer_fn *done)
{
	consumer_write(job, part, job->parts[part].stream, buf_str(&job->consumer), config, expected, done);
}

void group_written(struct station_job *job, unsigned part, json_t *answer)
{
	if (!job_check(job, answer, "write")) return;
	json_decref(job->parts[part].group);
	job->parts[part].group = json_incref(answer);
	job_count_change(job);
}

/* A start beyond the end of a partition would skip future messages. */
void group_check_start(struct station_job *job)
{
	json_int_t seq = json_get_number(job->request, "start.opt_start_seq");
	for (const struct job_part *p = job->parts; p < job->parts + job->part_count; p++) {
		json_int_t last = json_get_number(p->info, "state.last_seq");
		if (!p->info || seq <= last + 1) continue;
		json_field_set(job->result, "stream", json_string(p->stream));
		json_field_set(job->result, "last_seq", json_integer(last));
		job_fail(job, JS_GROUP_START, "%s", p->stream);
		return;
	}
}

/* ---- create ---- */

static void group_compare(struct station_job *job, json_t *existing, bool with_start)
{
	static const char *const settings[] = { "ack_wait", "max_deliver", "backoff", "metadata", NULL };
	json_t *wanted = config_changed(job, existing), *start = json_object_get(job->request, "start");
	if (with_start && start) config_set_start(wanted, start);
	if (!configs_agree(existing, wanted, settings)) job_fail(job, JS_GROUP_EXISTS, "%s", "");
	if (!configs_agree(existing, wanted, start_keys)) job_fail(job, JS_GROUP_OTHER_START, "%s", "");
	json_decref(wanted);
}

/* The consumers that are missing get the settings of one that exists. */
static void group_plan(struct station_job *job)
{
	json_t *existing = NULL;
	bool is_new = false;
	for (unsigned i = 0; i < job->part_count; i++) {
		if (!existing) existing = json_object_get(job->parts[i].group, "config");
		is_new = is_new || !job->parts[i].group;
	}
	json_field_set(job->result, "created", json_boolean(is_new));
	if (existing) group_compare(job, existing, !is_new);
	if (!is_new) return;
	if (!existing && queue_has_group(job->parts[0].info))
		json_field_set(job->result, "is_further_group", json_true());
	group_check_start(job);
	json_t *config = existing ? json_deep_copy(existing) : consumer_group_defaults();
	(void)json_object_del(config, "filter_subject"); /* that of an SDK names another partition */
	config_set_start(config, json_object_get(job->request, "start"));
	job->model = config_for_creation(job, config);
	json_decref(config);
}

static void group_created(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONSUMER_EXISTS) || reply_is_error(answer, JS_CONSUMER_NAME_EXISTS))
		group_call(job, part, NULL, group_written, "CONSUMER.INFO"); /* another client was first */
	else
		group_written(job, part, answer);
}

static void part_create(struct station_job *job, unsigned part)
{
	if (!job->parts[part].group) group_write(job, part, json_deep_copy(job->model), NULL, group_created);
}

static void parts_create(struct station_job *job) { job_each(job, 0, job->part_count, part_create); }

static job_answer_fn later_partition_found;

static void later_partition_find(struct station_job *job)
{
	const unsigned number = stream_partition_number(job->parts[job->part_count - 1].stream) + 1;
	struct buf stream = { 0 };
	job_partition_name(&stream, job, number);
	if (number <= STATION_PARTITIONS_MAX)
		job_call(job, number, NULL, later_partition_found, "STREAM.INFO.%s", buf_str(&stream));
	buf_deinit(&stream);
}

static void later_partition_found(struct station_job *job, unsigned number, json_t *answer)
{
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || !job_check(job, answer, "find")) return;
	json_t *config = json_deep_copy(json_object_get(job->parts[0].group, "config"));
	(void)json_object_del(config, "filter_subject"); /* that of an SDK names another partition */
	config_set_start(config, NULL);
	job_add_partition(job, number, answer);
	group_write(job, job->part_count - 1, config, NULL, group_created);
	later_partition_find(job);
}

/* A region gives a new partition the local groups that exist by then, and so does the growth of a station by name with all
 * groups. Either may have created one since this job counted them. */
static void group_extend(struct station_job *job)
{
	const bool is_by_name = config_is_by_name(json_object_get(job->parts[0].info, "config"));
	if (job->is_station && job->parts[0].info && job->parts[0].group &&
		(is_by_name || json_get_flag(job->parts[0].group, "thebes_local")) &&
		json_get_number(job->result, "changed_partitions"))
		later_partition_find(job);
}

job_step *const group_create_steps[] = { STATION_FIND_STEPS(to_read), group_set_name, group_load, group_refuse_guard,
	group_plan, parts_create, group_extend, group_report_begin, group_report_end, NULL };

/* ---- join: a member declares its group at each start ---- */

/* If another request has created or changed the group meanwhile, the member joins it as it is. */
static void join_created(struct station_job *job, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_EXISTS) && !reply_is_error(answer, JS_CONFIG_CHANGED))
		group_written(job, part, answer);
}

/* So does a member that may not change the group. */
static void join_updated(struct station_job *job, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_STATION_DENIED)) join_created(job, part, answer);
}

static void join_create(struct station_job *job, unsigned part, json_t *start)
{
	json_t *config = consumer_group_defaults();
	config_patch(config, json_object_get(job->request, "config"));
	config_set_start(config, start);
	group_write(job, part, config_for_creation(job, config), NULL, join_created);
	json_decref(config);
}

static void join_create_near_end(struct station_job *job, unsigned part, json_t *answer)
{
	const uint64_t count = json_get_count(job->request, "last_messages");
	json_int_t skipped = (json_int_t)state_json_seq_before_last(json_object_get(answer, "state"), count);
	if (!job_check(job, answer, "load")) return;
	json_t *start = json_pack("{s:s,s:I}", "deliver_policy", "by_start_sequence", "opt_start_seq", skipped + 1);
	join_create(job, part, skipped > 0 ? start : NULL);
	json_decref(start);
}

/* The retry delays of an operator are kept. */
static void join_update(struct station_job *job, unsigned part, json_t *config)
{
	if (json_object_get(config, "backoff")) return;
	json_t *changed = config_changed(job, config);
	if (!json_equal(changed, config)) group_write(job, part, json_incref(changed), config, join_updated);
	json_decref(changed);
}

static void join_found(struct station_job *job, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND)) {
		if (job_check(job, answer, "load")) join_update(job, part, json_object_get(answer, "config"));
	} else if (json_get_number(job->request, "last_messages") > 0) {
		job_call(job, part, NULL, join_create_near_end, "STREAM.INFO.%s", job->parts[part].stream);
	} else {
		join_create(job, part, json_object_get(job->request, "start"));
	}
}

static void part_join(struct station_job *job, unsigned part)
{
	group_call(job, part, NULL, join_found, "CONSUMER.INFO");
}
static void parts_join(struct station_job *job) { job_each(job, 0, job->part_count, part_join); }

job_step *const group_join_steps[] = { STATION_FIND_STEPS(to_read), group_set_name, parts_join, group_extend, NULL };

/* ---- update ---- */

static job_item_step part_update;

static void group_read_again(struct station_job *job, unsigned part, json_t *answer)
{
	if (!job_check(job, answer, "write")) return;
	json_decref(job->parts[part].group);
	job->parts[part].group = json_incref(answer);
	part_update(job, part);
}

static void group_updated(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++job->parts[part].conflict_count < JOB_CONFLICTS_MAX)
		group_call(job, part, NULL, group_read_again, "CONSUMER.INFO");
	else
		group_written(job, part, answer);
}

static void part_update(struct station_job *job, unsigned part)
{
	json_t *config = json_object_get(job->parts[part].group, "config");
	if (!config) return;
	if (json_object_get(config, "durable_name"))
		group_write(job, part, config_changed(job, config), config, group_updated);
	else
		job_fail(job, JS_GROUP_TEMPORARY, "%s", buf_str(&job->consumer));
}

static void parts_update(struct station_job *job) { job_each(job, 0, job->part_count, part_update); }

job_step *const group_update_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, group_load, group_demand,
	group_refuse_guard, preview_group_update, job_end_preview, parts_update, group_report_begin, group_report_end,
	NULL };

/* ---- delete ---- */

static void guard_deleted(struct station_job *job, unsigned part, json_t *answer)
{
	(void)part;
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND)) (void)job_check(job, answer, "remove");
}

static job_item_step part_delete;

static void part_delete_again(struct station_job *job, unsigned part, json_t *answer)
{
	(void)answer;
	part_delete(job, part);
}

static void group_deleted(struct station_job *job, unsigned part, json_t *answer)
{
	struct job_part *p = &job->parts[part];
	const char *name = buf_str(&job->consumer);
	bool is_gone = reply_is_error(answer, JS_CONSUMER_NOT_FOUND) || reply_is_error(answer, JS_STREAM_NOT_FOUND);
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++p->conflict_count < JOB_CONFLICTS_MAX) { /* by a reset */
		job_call_again(job, part, part_delete_again, "CONSUMER.INFO.%s.%s", p->stream, name);
	} else if (is_gone || job_check(job, answer, "remove")) {
		job_count_change(job);
		if (p->guard)
			job_call(job, part, part_confirm(job, part, NULL), guard_deleted,
				"CONSUMER.DELETE.%s.%s" GUARD_SUFFIX, p->stream, name);
	}
}

static void part_delete(struct station_job *job, unsigned part)
{
	group_call(job, part, part_confirm(job, part, NULL), group_deleted, "CONSUMER.DELETE");
}

static void parts_delete(struct station_job *job) { job_each(job, 0, job->part_count, part_delete); }

static void removal_check(struct station_job *job)
{
	const struct job_part *first = &job->parts[0];
	json_t *guard = NULL;
	for (unsigned i = 0; i < job->part_count && !guard; i++) guard = job->parts[i].guard;
	if (json_get_flag(guard, "push_bound")) group_refuse_guard(job);
	const long long awaited = json_get_number(first->info, "state.consumer_count") -
				  json_get_number(first->info, "thebes_local_consumers");
	bool is_last =
		awaited <= (first->group && !json_get_flag(first->group, "thebes_local")) + (first->guard != NULL);
	json_field_set(job->result, "is_last_group", json_boolean(is_last));
}

/* With known partitions the request needs no other right than that to delete. */
static void removal_choose(struct station_job *job)
{
	static job_step *const unchecked[] = { parts_delete, NULL };
	if (!job->parts[0].info && !json_get_flag(job->request, "dry_run")) job->steps = unchecked;
}

job_step *const group_delete_steps[] = { STATION_FIND_STEPS(to_change), group_find_name, removal_choose, group_load,
	group_demand, removal_check, preview_group_deletion, job_refuse_protected, job_end_preview, parts_delete,
	NULL };
