/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the streams and consumers that names mean. `orders` is a station (streams orders$1, orders$2, …) or a stream that
 * a NATS client made. Station names ignore case, stream names do not, so a station `pay` and a stream `PAY` may exist
 * side by side: the exact name wins. The same holds for groups and consumers. */
#include "job.h"

#include "thebes/wire.h"

/* ---- names ---- */

bool name_is_token(const char *name) { return subject_is_literal(slice_of_str(name)) && !strpbrk(name, ".*>"); }

unsigned stream_partition_number(const char *stream)
{
	struct buf name = { 0 };
	unsigned partition;
	station_name_external(&name, slice_of_str(stream), &partition);
	buf_deinit(&name);
	return partition;
}

void consumer_group_print_name(struct buf *to, struct slice consumer)
{
	struct buf external = { 0 }, internal = { 0 };
	station_name_external(&external, consumer, NULL);
	station_name_internal(&internal, buf_slice(&external), 0);
	bool is_ours = !station_name_problem(buf_slice(&external)) && slice_eq(buf_slice(&internal), consumer);
	buf_append_slice(to, is_ours ? buf_slice(&external) : consumer);
	buf_deinit(&external);
	buf_deinit(&internal);
}

/* ---- the station ---- */

static const char *station_requested(const struct station_job *job) { return json_get_text(job->request, "station"); }

static void stream_find(struct station_job *job, unsigned item, job_answer_fn *done, const char *stream)
{
	json_t *body = json_get_flag(job->request, "leaderless") ? json_pack("{s:b}", JS_NO_WAIT, true) : NULL;
	job_call(job, item, body, done, "STREAM.INFO.%s", stream);
}

/* Returns false after failing the job. The error about a stream without a leader becomes information with only the name. */
static bool stream_found_check(struct station_job *job, json_t *answer, const char *stream)
{
	if (!reply_is_error(answer, JS_STREAM_NO_LEADER)) return job_check(job, answer, "find");
	(void)json_object_clear(answer);
	(void)json_object_update_new(answer, leaderless_info_new(stream));
	return true;
}

/* A deletion needs no leader. Returns true if the lookup must be repeated in the form that finds such streams too. It does
 * not begin with that form, because an import or a link may lead to a nats-server, which refuses it. */
static bool lookup_turns_leaderless(struct station_job *job, json_t *answer)
{
	if (job->kind != REQUEST_STATION_DELETE || json_get_flag(job->request, "leaderless")) return false;
	if (!reply_is_error(answer, JS_UNAVAILABLE) && !reply_is_error(answer, JS_STATION_NO_ANSWER)) return false;
	json_field_set(job->request, "leaderless", json_true());
	return true;
}

static job_answer_fn partition_found;

static job_answer_fn partition_answered;

static void partition_find(struct station_job *job, unsigned number)
{
	struct buf stream = { 0 };
	job_partition_name(&stream, job, number);
	if (number <= STATION_PARTITIONS_MAX) stream_find(job, number, partition_answered, buf_str(&stream));
	buf_deinit(&stream);
}

/* Permissions for the name of a station by name end with its last partition, and partition 1 has their number. A change of
 * the station must still know whether a further partition exists. */
static bool lookup_ends_with_name(const struct station_job *job, unsigned number, json_t *answer)
{
	const bool is_for_use = job->kind == REQUEST_STATION_INFO || job->kind == REQUEST_GROUP_INFO ||
				job->kind == REQUEST_GROUP_JOIN || job->kind == REQUEST_QUEUE_INFO;
	const bool is_about_jobs = job->kind == REQUEST_STATION_JOB_GET || job->kind == REQUEST_STATION_CANCEL ||
				   job->kind == REQUEST_STATION_JOB_RETRY || job->kind == REQUEST_STATION_JOB_REMOVE;
	if (!(is_for_use || is_about_jobs) || job->part_count == 0 || !reply_is_error(answer, JS_STATION_DENIED))
		return false;
	json_t *config = json_object_get(job->parts[0].info, "config");
	return config_is_by_name(config) && number > config_ready_partitions(config);
}

/* The answer about a missing partition names the next one that exists. */
static void partition_found(struct station_job *job, unsigned number, json_t *answer)
{
	long long later = json_get_number(answer, "later_partition");
	if (lookup_ends_with_name(job, number, answer)) return;
	if (lookup_turns_leaderless(job, answer)) {
		partition_find(job, number);
	} else if (!reply_is_error(answer, JS_STREAM_NOT_FOUND)) {
		struct buf stream = { 0 };
		job_partition_name(&stream, job, number);
		bool is_found = stream_found_check(job, answer, buf_str(&stream));
		buf_deinit(&stream);
		if (!is_found) return;
		job_add_partition(job, number, answer);
		partition_find(job, number + 1);
	} else if (later > number && later <= STATION_PARTITIONS_MAX) {
		if (!json_get_field(job->result, "missing_partition"))
			json_field_set(job->result, "missing_partition", json_integer(number));
		partition_find(job, (unsigned)later);
	}
}

static bool lookup_has_found_leaderless(const struct station_job *job)
{
	for (unsigned i = 0; i < job->part_count; i++)
		if (json_get_flag(job->parts[i].info, "no_leader")) return true;
	return false;
}

/* An outage does not show whether the partition exists. So a lookup that accepts a partial result repeats the call in the
 * form that does. It has waited for an election by then, and does not wait again for the other partitions.
 *
 * While the catalogue has no leader either, nobody confirms the end of the station. A result that is partial anyway ends at
 * the first partition that this node does not have. */
static void partition_answered(struct station_job *job, unsigned number, json_t *answer)
{
	const bool is_outage = json_get_flag(job->request, "partial") && answer_is_outage(answer);
	if (is_outage && job->repeated_partition != number) {
		job->repeated_partition = number;
		json_field_set(job->request, "leaderless", json_true());
		partition_find(job, number);
	} else if (!is_outage || !reply_is_error(answer, JS_UNAVAILABLE) || !lookup_has_found_leaderless(job)) {
		partition_found(job, number, answer);
	}
}

void station_find_partitions(struct station_job *job)
{
	unsigned known = (unsigned)json_get_number(job->request, "known_partitions");
	if (!*station_requested(job)) job_fail(job, JS_STATION_NOT_FOUND, "%s", "");
	if (json_get_flag(job->request, "exact") || station_name_problem(slice_of_str(station_requested(job)))) return;
	for (unsigned number = 1; number <= known; number++) job_add_partition(job, number, NULL);
	if (!known) partition_find(job, 1);
}

/* Returns true for a station that is named in lower case, the form in which stations are shown. */
static bool station_is_named_exactly(const struct station_job *job)
{
	return job->part_count > 0 && !strpbrk(station_requested(job), "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
}

static void plain_stream_found(struct station_job *job, unsigned item, json_t *answer)
{
	if (lookup_turns_leaderless(job, answer)) {
		stream_find(job, item, plain_stream_found, station_requested(job));
		return;
	}
	if (reply_is_error(answer, JS_STREAM_NOT_FOUND) || json_get_field(answer, BY_NAME_MARK)) return;
	if (!stream_found_check(job, answer, station_requested(job))) return;
	if (station_is_named_exactly(job)) {
		json_field_set(job->result, "stream", json_string(job->parts[0].stream));
		job_fail(job, JS_STATION_AMBIGUOUS, "%s", station_requested(job));
		return;
	}
	(void)json_object_del(job->result, "missing_partition");
	job_drop_parts(job);
	(void)job_add_part(job, station_requested(job), answer);
	job->is_station = false;
}

void station_find_to_change(struct station_job *job)
{
	job->is_station = job->part_count > 0;
	if (name_is_token(station_requested(job)) && !json_get_number(job->request, "known_partitions"))
		stream_find(job, 0, plain_stream_found, station_requested(job));
}

void station_find_to_read(struct station_job *job)
{
	job->is_station = true;
	if (!station_is_named_exactly(job) || json_get_flag(job->request, "unambiguous")) station_find_to_change(job);
}

void station_find_end(struct station_job *job)
{
	struct buf name = { 0 };
	if (job->part_count == 0) {
		job_fail(job, JS_STATION_NOT_FOUND, "%s", station_requested(job));
		return;
	}
	if (job->is_station)
		station_name_external(&name, slice_of_str(job->parts[0].stream), NULL);
	else
		buf_append_str(&name, job->parts[0].stream);
	json_field_set(job->result, "station", json_string(buf_str(&name)));
	json_field_set(job->result, "is_station", json_boolean(job->is_station));
	buf_deinit(&name);

	for (unsigned i = 0; i < job->part_count && json_get_flag(job->request, "partial"); i++)
		if (json_get_flag(job->parts[i].info, "no_leader")) job_leave_out(job, i);
}

/* ---- the group ---- */

static const char *group_requested(const struct station_job *job) { return json_get_text(job->request, "group"); }

static bool group_has_known_partitions(const struct station_job *job) { return !job->parts[0].info; }

void group_call(struct station_job *job, unsigned part, json_t *body, job_answer_fn *done, const char *request)
{
	job_call(job, part, body, done, "%s.%s.%s", request, job->parts[part].stream, buf_str(&job->consumer));
}

static void guard_call(struct station_job *job, unsigned part, const char *name, job_answer_fn *done)
{
	job_call(job, part, NULL, done, "CONSUMER.INFO.%s.%s" GUARD_SUFFIX, job->parts[part].stream, name);
}

bool consumer_is_guard(json_t *info)
{
	struct slice name = slice_of_str(json_get_text(info, "name")), suffix = SLICE(GUARD_SUFFIX);
	return name.n > suffix.n && slice_eq(slice_from(name, name.n - suffix.n), suffix);
}

void group_set_name(struct station_job *job)
{
	struct slice name = slice_of_str(group_requested(job));
	if (job->consumer.n == 0 && station_name_problem(name)) {
		job_fail(job, JS_GROUP_NAME, "%.150s", group_requested(job));
		return;
	}
	if (job->consumer.n == 0) station_name_internal(&job->consumer, name, 0);
	json_field_set(job->result, "consumer", json_string(buf_str(&job->consumer)));
}

static void exact_guard_found(struct station_job *job, unsigned part, json_t *answer)
{
	(void)part;
	if (!json_get_field(answer, "error")) buf_append_str(&job->consumer, group_requested(job));
	group_set_name(job);
}

static void exact_consumer_found(struct station_job *job, unsigned part, json_t *answer)
{
	if (reply_is_error(answer, JS_CONSUMER_NOT_FOUND))
		guard_call(job, part, group_requested(job), exact_guard_found);
	else
		exact_guard_found(job, part, answer);
}

/* NATS clients may use names that a group cannot have, such as `Billing`. */
void group_find_name(struct station_job *job)
{
	const char *name = group_requested(job);
	const unsigned part = job_first_available(job);
	if (name_is_token(name) && !strstr(name, GUARD_SUFFIX) && !group_has_known_partitions(job))
		job_call(job, part, NULL, exact_consumer_found, "CONSUMER.INFO.%s.%s", job->parts[part].stream, name);
	else
		group_set_name(job);
}

static void guard_loaded(struct station_job *job, unsigned part, json_t *answer)
{
	if (!reply_is_error(answer, JS_CONSUMER_NOT_FOUND) && job_check(job, answer, "load"))
		job->parts[part].guard = json_incref(answer);
}

/* Without the right to see the guard, a report only lacks a remark. */
static void guard_loaded_to_show(struct station_job *job, unsigned part, json_t *answer)
{
	if (job_tolerate_outage(job, part, answer)) return;
	if (!job->parts[part].group || !reply_is_error(answer, JS_STATION_DENIED)) guard_loaded(job, part, answer);
}

static void group_take(struct station_job *job, unsigned part, json_t *answer, job_answer_fn *on_guard)
{
	bool is_missing = reply_is_error(answer, JS_CONSUMER_NOT_FOUND);
	if (!is_missing && !job_check(job, answer, "load")) return;
	if (!is_missing) job->parts[part].group = json_incref(answer);
	guard_call(job, part, buf_str(&job->consumer), on_guard);
}

static void group_loaded(struct station_job *job, unsigned part, json_t *answer)
{
	group_take(job, part, answer, guard_loaded);
}

static void group_loaded_to_show(struct station_job *job, unsigned part, json_t *answer)
{
	if (!job_tolerate_outage(job, part, answer)) group_take(job, part, answer, guard_loaded_to_show);
}

static void part_load(struct station_job *job, unsigned part)
{
	group_call(job, part, NULL, group_loaded, "CONSUMER.INFO");
}

static void part_load_to_show(struct station_job *job, unsigned part)
{
	if (!job->parts[part].is_unavailable) group_call(job, part, NULL, group_loaded_to_show, "CONSUMER.INFO");
}

void group_load(struct station_job *job) { job_each(job, 0, job->part_count, part_load); }
void group_load_to_show(struct station_job *job) { job_each(job, 0, job->part_count, part_load_to_show); }

void group_demand(struct station_job *job)
{
	for (unsigned i = 0; i < job->part_count; i++)
		if (job->parts[i].group || job->parts[i].guard) return;
	if (json_get_flag(job->result, "partial"))
		job_fail_unavailable(job); /* the group may be there */
	else
		job_fail(job, JS_GROUP_NOT_FOUND, "%s", group_requested(job));
}

void job_reset_note(json_t *to, json_t *guard)
{
	json_field_set(to, "reset",
		json_pack("{s:b,s:s}", "running", json_get_flag(guard, "push_bound"), "position",
			json_get_text(guard, "config.metadata." GUARD_POSITION)));
}

void group_refuse_guard(struct station_job *job)
{
	for (unsigned i = 0; i < job->part_count; i++) {
		if (!job->parts[i].guard) continue;
		job_reset_note(job->result, job->parts[i].guard);
		job_fail(job, JS_GROUP_GUARDED, "%s", group_requested(job));
		return;
	}
}
