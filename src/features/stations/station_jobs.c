/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOBS: a page of the jobs of a station. The list consists of sections, one for each state, consumer and partition
 * that has such jobs, in this order. Delayed jobs and dead letters belong to the stream, so their sections have no consumer.
 * So do finished jobs, which are listed only on request.
 *
 * job->items has the sections from the cursor on. A cursor is STATE:PARTITION:FROM:CONSUMER. */
#include "job.h"

#include <stdlib.h>

#include "thebes/job_report.h"

enum { JOBS_PAGE_DEFAULT = 100, JOBS_CALLS_MAX = 64 };

/* The few jobs that an operator looks for come before the many. */
static const enum job_state listed_states[] = { JOB_RUNNING, JOB_RETRYING, JOB_WAITING, JOB_DELAYED, JOB_DEAD };
/* The rank of a state is its index there. The outcomes of finished jobs follow. */
enum { FINISHED_RANK = COUNT_OF(listed_states), RANK_COUNT = FINISHED_RANK + OUTCOME_COUNT };

static const char *rank_name(size_t rank)
{
	return rank < FINISHED_RANK ? job_state_name(listed_states[rank])
				    : job_outcome_name((enum job_outcome)(rank - FINISHED_RANK));
}

static size_t rank_of_name(struct slice name)
{
	size_t rank = 0;
	while (rank < RANK_COUNT && !slice_eq_str(name, rank_name(rank))) rank++;
	return rank;
}

static bool rank_is_wanted(const struct station_job *job, size_t rank)
{
	return json_get_field(job->request, "state") ? json_field_is(job->request, "state", rank_name(rank))
						     : rank < FINISHED_RANK;
}

/* ---- the request ---- */

/* Sets job->page, and job->model to the section at which the page begins. */
static bool jobs_parse_cursor(struct station_job *job, const char *text)
{
	const char *place = strchr(text, ':'), *from = place ? strchr(place + 1, ':') : NULL;
	const char *consumer = from ? strchr(from + 1, ':') : NULL;
	if (!consumer) return false;
	const size_t rank = rank_of_name(slice_of(text, (size_t)(place - text)));
	struct buf position = { 0 };
	buf_append(&position, place + 1, (size_t)(consumer - place - 1));
	const bool is_valid = rank < RANK_COUNT && page_parse_cursor(&job->page, buf_str(&position));
	buf_deinit(&position);
	job->model = json_pack("{s:i,s:s,s:I}", "rank", (int)rank, "consumer", consumer + 1, "partition",
		(json_int_t)u64_min(job->page.partition, INT32_MAX));
	return is_valid;
}

static void jobs_check_request(struct station_job *job)
{
	const char *cursor = json_get_text(job->request, "cursor");
	if (json_get_field(job->request, "state") && rank_of_name(json_get_slice(job->request, "state")) == RANK_COUNT)
		job_fail(job, JS_STATION_REQUEST,
			"state must be delayed, waiting, running, retrying, dead, completed or cancelled");
	if (*cursor && !jobs_parse_cursor(job, cursor)) job_fail(job, JS_STATION_REQUEST, PAGE_CURSOR_PROBLEM);
	job->page.limit =
		json_get_count(job->request, "limit") ? json_get_count(job->request, "limit") : JOBS_PAGE_DEFAULT;
}

/* A user who may only write to the station can list its delayed jobs, but gets no numbers of the groups. */
static void jobs_list_groups(struct station_job *job)
{
	if (json_get_field(job->request, "group") || !json_field_is(job->request, "state", job_state_name(JOB_DELAYED)))
		parts_list_groups(job);
	else
		parts_list_permitted_groups(job);
}

static bool parts_have_consumer(const struct station_job *job, const char *name)
{
	for (const struct job_part *p = job->parts; p < job->parts + job->part_count; p++)
		for (size_t i = 0; i < json_array_size(p->consumers); i++)
			if (json_field_is(json_array_get(p->consumers, i), "name", name)) return true;
	return false;
}

/* As everywhere, a consumer with exactly the group's name wins. */
static void jobs_find_group(struct station_job *job)
{
	const char *group = json_get_text(job->request, "group");
	if (!json_get_field(job->request, "group")) return;
	if (parts_have_consumer(job, group))
		buf_append_str(&job->consumer, group);
	else if (!station_name_problem(slice_of_str(group)))
		station_name_internal(&job->consumer, slice_of_str(group), 0);
	if (job->consumer.n && parts_have_consumer(job, buf_str(&job->consumer))) return;
	if (json_get_flag(job->result, "partial"))
		job_fail_unavailable(job); /* the group may be there */
	else
		job_fail(job, JS_GROUP_NOT_FOUND, "%.150s", group);
}

/* ---- sections ---- */

static int section_compare(json_t *a, json_t *b)
{
	const int by_name = strcmp(json_get_text(a, "consumer"), json_get_text(b, "consumer"));
	if (json_get_number(a, "rank") != json_get_number(b, "rank"))
		return (int)(json_get_number(a, "rank") - json_get_number(b, "rank"));
	return by_name ? by_name : (int)(json_get_number(a, "partition") - json_get_number(b, "partition"));
}

static int section_compare_at(const void *a, const void *b)
{
	return section_compare(*(json_t *const *)a, *(json_t *const *)b);
}

static void section_add(struct station_job *job, size_t rank, unsigned part, const char *consumer)
{
	json_t *section = json_pack("{s:i,s:s,s:i,s:i}", "rank", (int)rank, "consumer", consumer, "partition",
		(int)stream_partition_number(job->parts[part].stream), "part", (int)part);
	const int order = job->model ? section_compare(section, job->model) : 1;
	if (order == 0) json_field_set(section, "from", json_integer((json_int_t)job->page.from));
	if (order >= 0) (void)json_array_append(job->items, section);
	json_decref(section);
}

static bool counts_may_have(json_t *counts, enum job_state state, long long besides)
{
	return !json_get_field(counts, job_state_name(state)) ||
	       json_get_number(counts, job_state_name(state)) > besides;
}

/* Adds the sections of a consumer. `counts` has its jobs. */
static void consumer_add_sections(struct station_job *job, unsigned part, json_t *info, json_t *counts)
{
	const long long letters = json_get_number(info, "num_dead_letters") - json_get_number(info, "num_resent");
	for (size_t rank = 0; rank < COUNT_OF(listed_states); rank++) {
		const enum job_state state = listed_states[rank];
		if (state != JOB_DELAYED && rank_is_wanted(job, rank) &&
			counts_may_have(counts, state, state == JOB_DEAD ? letters : 0))
			section_add(job, rank, part, json_get_text(info, "name"));
	}
}

/* Adds the sections of a partition. Returns the numbers of its jobs; NULL if it lacks the group. */
static json_t *part_add_sections(struct station_job *job, unsigned part)
{
	const struct job_part *p = &job->parts[part];
	json_t *counts = job->consumer.n ? NULL : job_counts_of_stream(p->info, p->consumers);
	bool has_group = false;
	for (size_t i = 0; i < json_array_size(p->consumers); i++) {
		json_t *info = json_array_get(p->consumers, i);
		if (job->consumer.n ? !json_field_is(info, "name", buf_str(&job->consumer))
				    : !consumer_has_jobs_of_station(info))
			continue;
		json_t *own = job_counts_of_consumer(info);
		consumer_add_sections(job, part, info, own);
		if (!counts) counts = json_incref(own);
		json_decref(own);
		has_group = true;
	}

	for (size_t rank = 0; counts && rank < COUNT_OF(listed_states); rank++) {
		const enum job_state state = listed_states[rank];
		const bool is_of_stream = (state == JOB_DELAYED && json_get_field(p->info, "state.scheduled")) ||
					  (state == JOB_DEAD && json_get_field(p->info, "state.num_dead_letters")) ||
					  (state == JOB_WAITING && !has_group);
		if (is_of_stream && rank_is_wanted(job, rank) && counts_may_have(counts, state, 0))
			section_add(job, rank, part, "");
	}

	if (counts) job_counts_set_finished(counts, p->info);
	for (size_t rank = FINISHED_RANK; rank < RANK_COUNT; rank++)
		if (rank_is_wanted(job, rank) && json_get_number(counts, rank_name(rank)))
			section_add(job, rank, part, "");
	return counts;
}

static void sections_sort(struct station_job *job)
{
	const size_t count = json_array_size(job->items);
	json_t **sections = mem_alloc((count + 1) * sizeof(json_t *)), *sorted = json_array();
	for (size_t i = 0; i < count; i++) sections[i] = json_array_get(job->items, i);
	qsort(sections, count, sizeof(json_t *), section_compare_at);
	for (size_t i = 0; i < count; i++) (void)json_array_append(sorted, sections[i]);
	mem_free(sections);
	json_decref(job->items);
	job->items = sorted;
}

/* Sets "counts" and "total". */
static void jobs_find_sections(struct station_job *job)
{
	json_t *sum = json_object();
	for (unsigned part = 0; part < job->part_count; part++) {
		json_t *counts = job->parts[part].is_unavailable ? NULL : part_add_sections(job, part);
		if (counts) job_counts_add(sum, "jobs", counts);
		json_decref(counts);
	}
	sections_sort(job);
	json_t *counts = json_object_get(sum, "jobs");
	for (size_t rank = 0; rank < RANK_COUNT; rank++)
		if (rank_is_wanted(job, rank)) job->page.total += json_get_count(counts, rank_name(rank));
	json_field_set(job->result, "total", json_integer((json_int_t)job->page.total));
	json_field_set(job->result, "counts", counts ? json_incref(counts) : json_object());
	json_field_set(job->result, "jobs", json_array());
	json_decref(sum);
}

/* ---- the page ---- */

static const char *section_state(json_t *section) { return rank_name((size_t)json_get_number(section, "rank")); }

/* Appends a job with its state and place, and returns it. */
static json_t *section_add_job(struct station_job *job, json_t *section, json_t *entry, const char *consumer)
{
	json_t *row = json_pack("{s:s,s:o,s:I}", "state", section_state(section), "ref",
		json_sprintf("%lld:%lld", json_get_number(section, "partition"), json_get_number(entry, "seq")), "seq",
		(json_int_t)json_get_number(entry, "seq"));
	struct buf group = { 0 };
	consumer_group_print_name(&group, slice_of_str(consumer));
	if (*consumer) json_field_set(row, "group", json_string(buf_str(&group)));
	buf_deinit(&group);
	partition_entry_append(
		json_object_get(job->result, "jobs"), job->parts[json_get_number(section, "part")].stream, row);
	json_decref(row);
	job->page.count++;
	return row;
}

static void section_add_dead_letter(struct station_job *job, json_t *section, json_t *letter)
{
	json_t *row = section_add_job(job, section, letter, json_get_text(letter, "group"));
	members_copy(row, letter, (const char *const[]) { "deliveries", NULL });
	if (*json_get_text(letter, "reason"))
		(void)json_object_set(row, "last_error", json_get_field(letter, "reason"));
	if (json_get_field(letter, "reason_line"))
		(void)json_object_set(row, "last_error_line", json_get_field(letter, "reason_line"));
	json_field_set(row, "dead_letter", json_object());
	members_copy(
		json_object_get(row, "dead_letter"), letter, (const char *const[]) { "id", "cause", "time", NULL });
}

static void section_add_answer(struct station_job *job, json_t *section, json_t *answer)
{
	json_t *jobs = json_object_get(answer, "jobs"), *letters = json_object_get(answer, "dead_letters");
	json_t *schedules = json_object_get(answer, "schedules");
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *entry = json_array_get(jobs, i);
		(void)json_object_update(
			section_add_job(job, section, entry, json_get_text(section, "consumer")), entry);
	}
	for (size_t i = 0; i < json_array_size(letters); i++)
		if (!json_get_field(json_array_get(letters, i), "resent"))
			section_add_dead_letter(job, section, json_array_get(letters, i));
	for (size_t i = 0; i < json_array_size(schedules); i++) {
		json_t *entry = json_array_get(schedules, i);
		if (json_field_is(entry, "kind", "delayed"))
			members_copy(section_add_job(job, section, entry, ""), entry,
				(const char *const[]) { "stored", "due", NULL });
	}
}

static job_answer_fn section_answered;

static void section_call(struct station_job *job, unsigned item)
{
	json_t *section = json_array_get(job->items, item);
	const enum job_state state = job_state_of_name(slice_of_str(section_state(section)));
	const char *stream = job->parts[json_get_number(section, "part")].stream;
	const char *consumer = json_get_text(section, "consumer");
	json_t *body = json_pack("{s:I,s:I}", "from", (json_int_t)json_get_number(section, "from"), "limit",
		(json_int_t)(job->page.limit - job->page.count));
	if (state == JOB_DELAYED) {
		job_call(job, item, body, section_answered, "THEBES.SCHEDULE.LIST.%s", stream);
	} else if (state == JOB_DEAD && !*consumer) {
		if (job->consumer.n) json_field_set(body, "group", json_string(buf_str(&job->consumer)));
		job_call(job, item, body, section_answered, "DLS.LIST.%s", stream);
	} else {
		json_field_set(body, "state", json_string(section_state(section)));
		json_field_set(body, "consumer", json_string(consumer));
		job_call(job, item, body, section_answered, "THEBES.JOB.LIST.%s", stream);
	}
}

/* Calls the first available section from `item` on, or ends the page there. */
static void jobs_continue(struct station_job *job, unsigned item)
{
	json_t *section;
	while ((section = json_array_get(job->items, item)) &&
		job->parts[json_get_number(section, "part")].is_unavailable)
		item++;
	if (section && job->page.count < job->page.limit && job->page_call_count++ < JOBS_CALLS_MAX) {
		section_call(job, item);
		return;
	}
	if (section)
		buf_printf(&job->page.next, "%s:%lld:%lld:%s", section_state(section),
			json_get_number(section, "partition"), json_get_number(section, "from"),
			json_get_text(section, "consumer"));
	json_field_set(job->result, "next", page_next_new(&job->page));
}

static void section_answered(struct station_job *job, unsigned item, json_t *answer)
{
	json_t *section = json_array_get(job->items, item);
	const unsigned part = (unsigned)json_get_number(section, "part");
	const bool is_gone = reply_is_error(answer, JS_CONSUMER_NOT_FOUND);
	if (!is_gone && !job_tolerate_outage(job, part, answer) && !job_check(job, answer, "jobs")) return;
	section_add_answer(job, section, answer);
	json_field_set(section, "from", json_integer(json_get_number(answer, "next")));
	jobs_continue(job, json_get_number(answer, "next") ? item : item + 1);
}

static void jobs_read_page(struct station_job *job) { jobs_continue(job, 0); }

/* ---- ids and payloads: job->items has the rows that lack them, by call ---- */

static job_answer_fn contents_answered;

static void contents_call(struct station_job *job, unsigned item)
{
	json_t *rows = json_array_get(job->items, item), *seqs = json_array();
	for (size_t i = 0; i < json_array_size(rows); i++)
		(void)json_array_append(seqs, json_object_get(json_array_get(rows, i), "seq"));
	job_call(job, item, json_pack("{s:o}", "seqs", seqs), contents_answered, "THEBES.JOB.LIST.%s",
		json_get_text(json_array_get(rows, 0), "stream"));
}

/* The list is valid without them: a writer may list delayed jobs. */
static void contents_answered(struct station_job *job, unsigned item, json_t *answer)
{
	json_t *rows = json_array_get(job->items, item), *contents = json_object_get(answer, "jobs");
	for (size_t i = 0, found = 0; i < json_array_size(rows) && found < json_array_size(contents); i++) {
		json_t *row = json_array_get(rows, i), *content = json_array_get(contents, found);
		if (json_get_number(row, "seq") != json_get_number(content, "seq")) continue;
		(void)json_object_update_missing(row, content);
		found++;
	}

	const uint64_t done_count = u64_min(json_get_count(answer, "next"), json_array_size(rows));
	for (uint64_t i = 0; i < done_count; i++) (void)json_array_remove(rows, 0);
	if (done_count && json_array_size(rows)) contents_call(job, item);
}

static void jobs_read_contents(struct station_job *job)
{
	json_t *jobs = json_object_get(job->result, "jobs"), *rows = NULL;
	(void)json_array_clear(job->items);
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *row = json_array_get(jobs, i);
		if (json_get_field(row, "payload") || json_get_field(row, "finished")) continue;
		if (!rows || json_array_size(rows) == JOB_PAGE_MAX ||
			!json_field_is(json_array_get(rows, 0), "stream", json_get_text(row, "stream"))) {
			rows = json_array();
			(void)json_array_append_new(job->items, rows);
		}
		(void)json_array_append(rows, row);
	}
	job_each(job, 0, json_array_size(job->items), contents_call);
}

job_step *const station_jobs_steps[] = { jobs_check_request, STATION_FIND_STEPS(to_read), jobs_list_groups,
	jobs_find_group, jobs_find_sections, jobs_read_page, jobs_read_contents, NULL };
