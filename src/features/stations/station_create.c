/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.CREATE and STATION.GROW. Partition 1 is created first, and is the model of those that are added later: they get
 * its settings, its schema and its groups. */
#include "job.h"

#include "thebes/js_settings.h"
#include "thebes/station_by_name.h"

#define DEAD_LETTERS_KEY "thebes.dead_letters"

static unsigned partitions_wanted(const struct station_job *job)
{
	return (unsigned)u64_max((uint64_t)json_get_number(job->request, "partitions"), 1);
}

static unsigned partitions_before(const struct station_job *job)
{
	return (unsigned)json_get_number(job->result, "previous_partitions");
}

static bool station_grows(const struct station_job *job)
{
	return partitions_before(job) > 0 && partitions_before(job) < partitions_wanted(job);
}

static json_t *first_config(const struct station_job *job)
{
	return json_object_get(job->parts[0].info ? job->parts[0].info : job->request, "config");
}

static bool ready_count_is_stale(const struct station_job *job)
{
	return partitions_before(job) > 0 && config_is_by_name(first_config(job)) &&
	       config_ready_partitions(first_config(job)) != job->part_count;
}

/* ---- what exists ---- */

static job_answer_fn extent_found;

static void extent_find(struct station_job *job)
{
	struct buf stream = { 0 };
	job_partition_name(&stream, job, job->part_count + 1);
	job_call(job, 0, NULL, extent_found, "STREAM.INFO.%s", buf_str(&stream));
	buf_deinit(&stream);
}

/* A user may be allowed to create a station without seeing it. It then counts as new. */
static void extent_found(struct station_job *job, unsigned item, json_t *answer)
{
	(void)item;
	bool is_found = !json_get_field(answer, "error");
	if (is_found) job_add_partition(job, job->part_count + 1, answer);
	if (json_get_number(answer, "state.last_seq") || json_get_number(answer, "state.consumer_count"))
		json_field_set(job->result, "was_used", json_true());
	job->has_last_partition =
		reply_is_error(answer, JS_STREAM_NOT_FOUND) && !json_get_field(answer, "later_partition");
	if (is_found && job->part_count < STATION_PARTITIONS_MAX)
		extent_find(job);
	else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND) && job->part_count < partitions_wanted(job))
		job_drop_parts(job);
}

static void extent_begin(struct station_job *job)
{
	const char *problem = station_name_problem(slice_of_str(json_get_text(job->request, "station")));
	unsigned known = (unsigned)json_get_number(job->request, "known_partitions");
	if (problem)
		job_fail(job, JS_STATION_REQUEST, "%s", problem);
	else if (!known)
		extent_find(job);
	for (unsigned number = 1; number <= known && !problem; number++) job_add_partition(job, number, NULL);
}

static void extent_end(struct station_job *job)
{
	struct buf name = { 0 }, external = { 0 };
	job_partition_name(&name, job, 0);
	station_name_external(&external, buf_slice(&name), NULL);
	json_field_set(job->result, "station", json_string(buf_str(&external)));
	json_field_set(job->result, "previous_partitions", json_integer(job->part_count));
	json_field_set(
		job->result, "partitions", json_integer((json_int_t)u64_max(job->part_count, partitions_wanted(job))));
	while (job->part_count < partitions_wanted(job)) job_add_partition(job, job->part_count + 1, NULL);
	buf_deinit(&name);
	buf_deinit(&external);
}

/* ---- a new station ---- */

static json_t *config_default(const struct station_job *job)
{
	const struct station_options o = { .name = slice_of_str(json_get_text(job->request, "station")),
		.partition = 1 };
	struct stream_config c;
	struct js_error e;
	struct buf text = { 0 };
	bool good = station_config(&c, &o, &e);
	ASSERT(good);
	stream_config_print(&text, &c);
	json_t *config = json_loads(buf_str(&text), 0, NULL);
	stream_config_deinit(&c);
	buf_deinit(&text);
	return config;
}

/* Only one stream may have a subject, so the partition `with_subjects` gets those of the request. */
static json_t *partition_config(const struct station_job *job, unsigned part, unsigned with_subjects)
{
	const char *stream = job->parts[part].stream;
	json_t *config = json_deep_copy(job->model), *subjects = json_pack("[o]", json_sprintf("%s.>", stream));
	if (part == with_subjects) (void)json_array_extend(subjects, json_object_get(job->request, "subjects"));
	json_field_set(config, "name", json_string(stream));
	json_field_set(config, "subjects", subjects);
	config_set_origins(config, job, part, partitions_wanted(job));
	if (config_is_by_name(json_object_get(job->parts[part].info, "config"))) /* kept, so its subject must be too */
		config_set_metadata(config, BY_NAME_KEY, "on");
	/* A new station has no groups that a partition could lack. One that exists keeps its number. */
	if (config_is_by_name(config) && partitions_before(job) == 0)
		config_set_ready_partitions(config, partitions_wanted(job));
	config_settle_name(config, false);
	return config;
}

static bool request_has_replicas(const struct station_job *job)
{
	return json_get_field(job->request, "config.num_replicas") != NULL;
}

/* A station that exists keeps its replicas, so that a request can be repeated after the default has changed. */
static void model_choose_replicas(struct station_job *job)
{
	long long present = json_get_number(job->parts[0].info, "config.num_replicas");
	json_field_set(job->model, "num_replicas", json_integer(present ? present : job->default_replicas));
}

static job_item_step partition_create;

static void partition_compared(struct station_job *job, unsigned part, json_t *answer)
{
	/* A station that its user cannot see may be older than the default. */
	if (reply_is_error(answer, JS_STREAM_NAME_EXISTS) && part == 0 && !job->parts[0].info &&
		!request_has_replicas(job) && json_get_number(job->model, "num_replicas") > 1) {
		json_field_set(job->model, "num_replicas", json_integer(1));
		partition_create(job, part);
		return;
	}
	if (reply_is_error(answer, JS_STREAM_NAME_EXISTS))
		json_field_set(json_object_get(answer, "error"), "description",
			json_sprintf("station %s already exists with other settings",
				json_get_text(job->request, "station")));
	if (!job_check(job, answer, "create")) return;
	json_field_set(job->result, "last_partition", json_incref(answer));
	job_check_batches(job, job->model, answer);
}

/* An existing station without dead letters has the same settings, unless the request names them. */
static void partition_created(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STREAM_NAME_EXISTS))
		job_call(job, part, partition_config(job, part, 0), partition_compared, "STREAM.CREATE.%s",
			job->parts[part].stream);
	else
		partition_compared(job, part, answer);
}

static void partition_create(struct station_job *job, unsigned part)
{
	json_t *config = partition_config(job, part, 0);
	const char *marked = config_metadata(config, JS_SETTINGS_MARKER);
	if (!config_metadata(config, DEAD_LETTERS_KEY) && !(marked && strstr(marked, DEAD_LETTERS_KEY " "))) {
		config_set_metadata(config, DEAD_LETTERS_KEY, "on");
		config_set_metadata(config, DEAD_LETTERS_KEY ".expired", "off");
	}
	job_call(job, part, config, partition_created, "STREAM.CREATE.%s", job->parts[part].stream);
}

/* Creating a stream that exists compares its settings. */
static void partitions_create(struct station_job *job)
{
	json_t *config = json_object_get(job->request, "config");
	job->model = config ? json_deep_copy(config) : config_default(job);
	if (!request_has_replicas(job)) model_choose_replicas(job);
	/* A growth by name can be repeated with the same request, which names no setting. */
	const bool repeats_growth = partitions_wanted(job) > 1 && !json_get_flag(job->request, "compare") &&
				    config_is_by_name(json_get_field(job->parts[0].info, "config"));
	const bool resumes_growth = (ready_count_is_stale(job) || repeats_growth) && job->parts[0].info;
	if (resumes_growth)
		json_field_set(job->result, "last_partition", json_incref(job->parts[partitions_before(job) - 1].info));
	if (!station_grows(job) && !resumes_growth)
		job_each(job, 0, partitions_wanted(job), partition_create);
	else if (json_get_flag(job->request, "compare"))
		job_each(job, 0, partitions_before(job), partition_create);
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

/* The item is an index of job->items, which name partition and group. A user who may only write adds the partition
 * without its groups. */
static void group_copied(struct station_job *job, unsigned item, json_t *answer)
{
	json_t *error = json_object_get(answer, "error"), *copy = json_array_get(job->items, item);
	if (!error || reply_is_error(answer, JS_CONSUMER_EXISTS) || reply_is_error(answer, JS_CONSUMER_NAME_EXISTS))
		return;
	if (!json_get_field(job->result, "lacking_groups")) json_field_set(job->result, "lacking_groups", json_array());
	json_field_set(copy, "error", json_incref(error));
	(void)json_array_append(json_get_field(job->result, "lacking_groups"), copy);
	if (!reply_is_error(answer, JS_STATION_DENIED)) (void)job_check(job, answer, "groups");
}

static void group_copy(struct station_job *job, const char *stream, json_t *consumer)
{
	const char *name = json_get_text(consumer, "config.durable_name");
	json_t *config = group_config_for_partition(consumer, stream);
	if (!config) return;
	consumer_write(job, (unsigned)json_array_size(job->items), stream, name, config, NULL, group_copied);
	(void)json_array_append_new(job->items, json_pack("{s:s,s:s}", "stream", stream, "consumer", name));
}

static void partition_complete(struct station_job *job, unsigned part)
{
	json_t *consumers = job->parts[0].consumers;
	for (size_t i = 0; i < json_array_size(consumers); i++)
		group_copy(job, job->parts[part].stream, json_array_get(consumers, i));
}

static void groups_listed(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_STATION_DENIED))
		json_field_set(job->result, "groups_denied", json_true());
	else if (job_check(job, answer, "list"))
		job->parts[part].consumers = json_incref(json_object_get(answer, "consumers"));
}

static void groups_list(struct station_job *job)
{
	if ((station_grows(job) || job->only_grows) && json_get_number(job->parts[0].info, "state.consumer_count") > 0)
		job_call_pages(job, 0, "consumers", groups_listed, "CONSUMER.LIST.%s", job->parts[0].stream);
}

/* ---- job ids: more partitions move them, so none may be taken, and none may be added meanwhile ---- */

static unsigned partitions_to_pause(const struct station_job *job)
{
	json_t *config = first_config(job);
	const bool raises_ready_count = ready_count_is_stale(job) && config_ready_partitions(config) < job->part_count;
	const bool has_ids = json_field_is(config, "retention", "interest") && !json_get_field(config, "mirror");
	return has_ids && (station_grows(job) || raises_ready_count) ? partitions_before(job) : 0;
}

/* nats-server lacks the request, and a user may lack the permission. That matters only for a partition with ids. */
static void job_ids_paused(struct station_job *job, unsigned part, json_t *answer)
{
	const bool is_unknown =
		json_get_field(answer, "error") && json_get_number(job->parts[part].info, "state.job_ids");
	if (json_get_flag(answer, "taken") || is_unknown) json_field_set(job->result, "has_job_ids", json_true());
}

static void partition_pause_job_ids(struct station_job *job, unsigned part)
{
	job_call(job, part, json_pack("{s:i}", "partitions", (int)job->part_count), job_ids_paused,
		"THEBES.JOB.PAUSE_IDS.%s", job->parts[part].stream);
}

static void partition_resume_job_ids(struct station_job *job, unsigned part)
{
	job_call(job, part, json_pack("{s:i}", "partitions", 0), job_ids_paused, "THEBES.JOB.PAUSE_IDS.%s",
		job->parts[part].stream);
}

static bool job_ids_block_growth(const struct station_job *job)
{
	return json_get_flag(job->result, "has_job_ids") && !json_get_flag(job->request, "force");
}

static void job_ids_pause(struct station_job *job)
{
	job_each(job, 0, partitions_to_pause(job), partition_pause_job_ids);
}

static void job_ids_resume(struct station_job *job)
{
	if (job_ids_block_growth(job)) job_each(job, 0, partitions_to_pause(job), partition_resume_job_ids);
}

static void job_ids_refuse(struct station_job *job)
{
	if (job_ids_block_growth(job))
		job_fail(job, JS_JOB_IDS_BLOCK_GROWTH, "%s", json_get_text(job->result, "station"));
}

#define JOB_ID_STEPS job_ids_pause, job_ids_resume, job_ids_refuse

/* ---- further partitions ---- */

/* With known partitions, the sender has not looked behind a gap, so a partition may exist with other settings. */
static void partition_added(struct station_job *job, unsigned part, json_t *answer)
{
	if (!job->parts[0].info && reply_is_error(answer, JS_STREAM_NAME_EXISTS)) return;
	if (!job_check(job, answer, "grow")) {
		json_field_set(job->result, "stream", json_string(job->parts[part].stream));
		return;
	}
	job_count_change(job);
	json_field_set(job->result, "last_partition", json_incref(answer));
	const size_t copies_before = json_array_size(job->items);
	partition_complete(job, part);
	/* The command line would otherwise advise to create a first group. */
	if (json_get_field(answer, "state"))
		json_field_set(json_get_field(answer, "state"), "consumer_count",
			json_integer(json_get_number(answer, "state.consumer_count") +
				     (json_int_t)(json_array_size(job->items) - copies_before)));
}

static void partition_add(struct station_job *job, unsigned part)
{
	unsigned with_subjects = job->only_grows ? partitions_wanted(job) - 1 : 0;
	job_call(job, part, partition_config(job, part, with_subjects), partition_added, "STREAM.CREATE.%s",
		job->parts[part].stream);
}

static void partitions_add(struct station_job *job)
{
	static const char *const of_first_only[] = { "subject_transform", "republish", "first_seq" };
	json_t *first = job->parts[0].info ? job->parts[0].info : job->request;
	if (!station_grows(job)) return;
	if (!json_object_get(first, "config")) {
		job_fail(job, JS_STATION_REQUEST, "\"known_partitions\" needs \"config\"");
		return;
	}
	if (json_get_field(first, "config.mirror") && !json_get_flag(job->request, "origins.mirror")) {
		job_fail(job, JS_STATION_REQUEST, "a mirror has as many partitions as its origin");
		return;
	}
	json_decref(job->model);
	job->model = json_deep_copy(json_object_get(first, "config"));
	for (size_t i = 0; i < COUNT_OF(of_first_only); i++) (void)json_object_del(job->model, of_first_only[i]);
	job_each(job, partitions_before(job), partitions_wanted(job), partition_add);
}

/* An interrupted growth may have left partitions without their groups. */
static void partitions_complete(struct station_job *job)
{
	job_each(job, 1, partitions_before(job), partition_complete);
}

/* ---- the partitions of a station by name ---- */

/* Messages for the name go only to partitions that have all groups, since retention ack would drop them elsewhere. So
 * their number is raised last, also when this request only repeats an interrupted one. */

/* A group that is created after this list finds the new partitions by itself. */
static void ready_groups_list(struct station_job *job)
{
	if (!ready_count_is_stale(job)) return;
	json_decref(job->parts[0].consumers);
	job->parts[0].consumers = NULL;
	job_call_pages(job, 0, "consumers", groups_listed, "CONSUMER.LIST.%s", job->parts[0].stream);
}

static void ready_groups_complete(struct station_job *job)
{
	if (ready_count_is_stale(job) && !json_get_field(job->result, "lacking_groups"))
		job_each(job, config_ready_partitions(first_config(job)), job->part_count, partition_complete);
}

static job_answer_fn ready_count_written;

static void ready_count_write(struct station_job *job, json_t *expected)
{
	json_t *body = json_deep_copy(expected);
	config_set_ready_partitions(body, job->part_count);
	json_field_set(body, JS_EXPECTED_CONFIG, json_incref(expected));
	job_call(job, 0, body, ready_count_written, "STREAM.UPDATE.%s", job->parts[0].stream);
}

/* A higher number is that of a concurrent growth. */
static void ready_count_read(struct station_job *job, unsigned part, json_t *answer)
{
	json_t *config = json_object_get(answer, "config");
	(void)part;
	if (job_check(job, answer, "by_name") && config_is_by_name(config) &&
		config_ready_partitions(config) < job->part_count)
		ready_count_write(job, config);
}

static void ready_count_written(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONFIG_CHANGED) && ++job->parts[part].conflict_count < JOB_CONFLICTS_MAX)
		job_call_again(job, part, ready_count_read, "STREAM.INFO.%s", job->parts[part].stream);
	else
		(void)job_check(job, answer, "by_name");
}

/* The number falls only if a creation has failed half-way, or the last partitions were deleted. */
static void ready_count_update(struct station_job *job)
{
	if (!ready_count_is_stale(job)) return;
	const unsigned ready = config_ready_partitions(first_config(job));
	const bool may_lack_groups =
		json_get_field(job->result, "lacking_groups") || json_get_flag(job->result, "groups_denied");
	if (ready < job->part_count && may_lack_groups)
		json_field_set(job->result, "by_name_partitions", json_integer(ready));
	else if (ready > job->part_count && job->has_last_partition)
		ready_count_write(job, first_config(job));
	else
		job_call(job, 0, NULL, ready_count_read, "STREAM.INFO.%s", job->parts[0].stream);
}

#define READY_COUNT_STEPS ready_groups_list, ready_groups_complete, ready_count_update

static void growth_check(struct station_job *job)
{
	job->only_grows = true;
	if (partitions_before(job) == 0)
		job_fail(job, JS_STATION_NOT_FOUND, "%s", json_get_text(job->request, "station"));
}

job_step *const station_create_steps[] = { origins_find, origins_set_partitions, extent_begin, extent_end,
	partitions_create, JOB_ID_STEPS, groups_list, partitions_add, READY_COUNT_STEPS, copies_find, copies_extend,
	NULL };
job_step *const station_grow_steps[] = { extent_begin, extent_end, growth_check, JOB_ID_STEPS, groups_list,
	partitions_complete, partitions_add, READY_COUNT_STEPS, copies_find, copies_extend, NULL };
