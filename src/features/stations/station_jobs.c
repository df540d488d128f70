/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.JOBS: a page of the jobs of a station. The list consists of sections, one for each state, consumer and partition
 * that has such jobs, in this order. Delayed jobs and dead letters belong to the stream, so their sections have no consumer.
 * So do finished jobs, which are listed only on request.
 *
 * Only a message has the name of its job. A list by name therefore reads the contents after each call, and drops the other rows.
 *
 * op->items has the sections from the cursor on. A cursor is STATE:PARTITION:FROM:CONSUMER. */
#include "station_operation.h"

#include <stdlib.h>

#include "thebes/job_report.h"

enum { JOBS_PAGE_DEFAULT = 100, JOBS_CALLS_MAX = 64 };
enum { SECTIONS_MAX = 256 }; /* that are kept for a page; the last one can only begin the next page */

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

static bool rank_is_wanted(const struct station_operation *op, size_t rank)
{
	return json_get_field(op->request, "state") ? json_field_is(op->request, "state", rank_name(rank))
						    : rank < FINISHED_RANK;
}

/* ---- the request ---- */

/* Sets op->page, and op->model to the section at which the page begins. */
static bool jobs_parse_cursor(struct station_operation *op, const char *text)
{
	const char *place = strchr(text, ':'), *from = place ? strchr(place + 1, ':') : NULL;
	const char *consumer = from ? strchr(from + 1, ':') : NULL;
	if (!consumer) return false;
	const size_t rank = rank_of_name(slice_of(text, (size_t)(place - text)));
	struct buf position = { 0 };
	buf_append(&position, place + 1, (size_t)(consumer - place - 1));
	const bool is_valid = rank < RANK_COUNT && page_parse_cursor(&op->page, buf_str(&position));
	buf_deinit(&position);
	op->model = json_pack("{s:i,s:s,s:I}", "rank", (int)rank, "consumer", consumer + 1, "partition",
		(json_int_t)u64_min(op->page.partition, INT32_MAX));
	return is_valid;
}

static void jobs_check_request(struct station_operation *op)
{
	const char *cursor = json_get_text(op->request, "cursor");
	if (json_get_field(op->request, "state") && rank_of_name(json_get_slice(op->request, "state")) == RANK_COUNT)
		operation_fail(op, JS_STATION_REQUEST,
			"state must be delayed, waiting, running, retrying, dead, completed or cancelled");
	if (*cursor && !jobs_parse_cursor(op, cursor)) operation_fail(op, JS_STATION_REQUEST, PAGE_CURSOR_PROBLEM);
	op->page.limit =
		json_get_count(op->request, "limit") ? json_get_count(op->request, "limit") : JOBS_PAGE_DEFAULT;
}

static bool parts_have_consumer(const struct station_operation *op, const char *name)
{
	for (const struct operation_part *p = op->parts; p < op->parts + op->part_count; p++)
		for (size_t i = 0; i < json_array_size(p->consumers); i++)
			if (json_field_is(json_array_get(p->consumers, i), "name", name)) return true;
	return false;
}

/* As everywhere, a consumer with exactly the group's name wins. */
static void jobs_find_group(struct station_operation *op)
{
	const char *group = json_get_text(op->request, "group");
	if (!json_get_field(op->request, "group")) return;
	if (parts_have_consumer(op, group))
		buf_append_str(&op->consumer, group);
	else if (!station_name_problem(slice_of_str(group)))
		station_name_internal(&op->consumer, slice_of_str(group), 0);
	if (op->consumer.n && parts_have_consumer(op, buf_str(&op->consumer))) return;
	if (json_get_flag(op->result, "partial"))
		operation_fail_unavailable(op); /* the group may be there */
	else
		operation_fail(op, JS_GROUP_NOT_FOUND, "%.150s", group);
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

/* Also drops those that are too late for this page. */
static void sections_sort(struct station_operation *op)
{
	const size_t count = json_array_size(op->items);
	json_t **sections = mem_alloc((count + 1) * sizeof(json_t *)), *sorted = json_array();
	for (size_t i = 0; i < count; i++) sections[i] = json_array_get(op->items, i);
	qsort(sections, count, sizeof(json_t *), section_compare_at);
	for (size_t i = 0; i < count && i < SECTIONS_MAX; i++) (void)json_array_append(sorted, sections[i]);
	mem_free(sections);
	json_decref(op->items);
	op->items = sorted;
}

static void section_add(struct station_operation *op, size_t rank, unsigned part, const char *consumer)
{
	json_t *section = json_pack("{s:i,s:s,s:i,s:i}", "rank", (int)rank, "consumer", consumer, "partition",
		(int)stream_partition_number(op->parts[part].stream), "part", (int)part);
	const int order = op->model ? section_compare(section, op->model) : 1;
	if (order == 0) json_field_set(section, "from", json_integer((json_int_t)op->page.from));
	if (order >= 0) (void)json_array_append(op->items, section);
	json_decref(section);
	if (json_array_size(op->items) / 2 >= SECTIONS_MAX) sections_sort(op);
}

static bool counts_may_have(json_t *counts, enum job_state state, long long besides)
{
	return !json_get_field(counts, job_state_name(state)) ||
	       json_get_number(counts, job_state_name(state)) > besides;
}

static void consumer_add_sections(struct station_operation *op, unsigned part, json_t *info)
{
	const long long letters = json_get_number(info, "num_dead_letters") - json_get_number(info, "num_resent");
	json_t *counts = job_counts_of_consumer(info);
	for (size_t rank = 0; rank < COUNT_OF(listed_states); rank++) {
		const enum job_state state = listed_states[rank];
		if (state != JOB_DELAYED && rank_is_wanted(op, rank) &&
			counts_may_have(counts, state, state == JOB_DEAD ? letters : 0))
			section_add(op, rank, part, json_get_text(info, "name"));
	}
	json_decref(counts);
}

/* Keeps the consumers that the requested group may mean. Without one, all groups get their sections. */
static bool jobs_consumer_take(struct station_operation *op, unsigned part, json_t *info)
{
	const struct slice group = json_get_slice(op->request, "group"), name = json_get_slice(info, "name");
	struct buf internal = { 0 };
	if (json_get_field(op->request, "group")) {
		if (!station_name_problem(group)) station_name_internal(&internal, group, 0);
		if (slice_eq(name, group) || slice_eq(name, buf_slice(&internal)))
			part_keep_consumer(&op->parts[part], info);
	} else if (consumer_has_jobs_of_station(info)) {
		part_count_jobs(&op->parts[part], info);
		consumer_add_sections(op, part, info);
	}
	buf_deinit(&internal);
	return true;
}

/* A user who may only write to the station can list its delayed jobs, but gets no numbers of the groups. */
static void part_list_job_groups(struct station_operation *op, unsigned part)
{
	const bool needs_groups = json_get_field(op->request, "group") ||
				  !json_field_is(op->request, "state", job_state_name(JOB_DELAYED));
	part_list_groups(
		op, part, jobs_consumer_take, needs_groups ? part_groups_listed : part_permitted_groups_listed);
}

static void jobs_list_groups(struct station_operation *op)
{
	operation_each(op, 0, op->part_count, part_list_job_groups);
}

/* Adds the other sections of a partition. Returns the numbers of its jobs; NULL if it lacks the group. */
static json_t *part_add_sections(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	json_t *counts = op->consumer.n ? NULL : part_job_counts_new(p);
	for (size_t i = 0; !counts && i < json_array_size(p->consumers); i++) {
		json_t *info = json_array_get(p->consumers, i);
		if (!json_field_is(info, "name", buf_str(&op->consumer))) continue;
		consumer_add_sections(op, part, info);
		counts = job_counts_of_consumer(info);
	}

	const bool has_group = op->consumer.n || p->groups.jobs;
	for (size_t rank = 0; counts && rank < COUNT_OF(listed_states); rank++) {
		const enum job_state state = listed_states[rank];
		const bool is_of_stream = (state == JOB_DELAYED && json_get_field(p->info, "state.scheduled")) ||
					  (state == JOB_DEAD && json_get_field(p->info, "state.num_dead_letters")) ||
					  (state == JOB_WAITING && !has_group);
		if (is_of_stream && rank_is_wanted(op, rank) && counts_may_have(counts, state, 0))
			section_add(op, rank, part, "");
	}

	if (counts) job_counts_set_finished(counts, p->info);
	for (size_t rank = FINISHED_RANK; rank < RANK_COUNT; rank++)
		if (rank_is_wanted(op, rank) && json_get_number(counts, rank_name(rank)))
			section_add(op, rank, part, "");
	return counts;
}

/* Sets "counts" and "total". */
static void jobs_find_sections(struct station_operation *op)
{
	json_t *sum = json_object();
	for (unsigned part = 0; part < op->part_count; part++) {
		json_t *counts = op->parts[part].is_unavailable ? NULL : part_add_sections(op, part);
		if (counts) job_counts_add(sum, "jobs", counts);
		json_decref(counts);
	}
	sections_sort(op);
	json_t *counts = json_object_get(sum, "jobs");
	for (size_t rank = 0; rank < RANK_COUNT; rank++)
		if (rank_is_wanted(op, rank)) op->page.total += json_get_count(counts, rank_name(rank));
	json_field_set(op->result, "total", json_integer((json_int_t)op->page.total));
	json_field_set(op->result, "counts", counts ? json_incref(counts) : json_object());
	json_field_set(op->result, "jobs", json_array());
	json_decref(sum);
}

/* ---- the page ---- */

static const char *section_state(json_t *section) { return rank_name((size_t)json_get_number(section, "rank")); }

/* Appends a job with its state and place, and returns it. */
static json_t *section_add_job(struct station_operation *op, json_t *section, json_t *entry, const char *consumer)
{
	json_t *row = json_pack("{s:s,s:o,s:I}", "state", section_state(section), "ref",
		json_sprintf("%lld:%lld", json_get_number(section, "partition"), json_get_number(entry, "seq")), "seq",
		(json_int_t)json_get_number(entry, "seq"));
	struct buf group = { 0 };
	consumer_group_print_name(&group, slice_of_str(consumer));
	if (*consumer) json_field_set(row, "group", json_string(buf_str(&group)));
	buf_deinit(&group);
	partition_entry_append(
		json_object_get(op->result, "jobs"), op->parts[json_get_number(section, "part")].stream, row);
	json_decref(row);
	op->page.count++;
	return row;
}

static void section_add_dead_letter(struct station_operation *op, json_t *section, json_t *letter)
{
	json_t *row = section_add_job(op, section, letter, json_get_text(letter, "group"));
	members_copy(row, letter, (const char *const[]) { "deliveries", NULL });
	if (*json_get_text(letter, "reason"))
		(void)json_object_set(row, "last_error", json_get_field(letter, "reason"));
	if (json_get_field(letter, "reason_line"))
		(void)json_object_set(row, "last_error_line", json_get_field(letter, "reason_line"));
	json_field_set(row, "dead_letter", json_object());
	members_copy(
		json_object_get(row, "dead_letter"), letter, (const char *const[]) { "id", "cause", "time", NULL });
}

static void section_add_answer(struct station_operation *op, json_t *section, json_t *answer)
{
	json_t *jobs = json_object_get(answer, "jobs"), *letters = json_object_get(answer, "dead_letters");
	json_t *schedules = json_object_get(answer, "schedules");
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *entry = json_array_get(jobs, i);
		(void)json_object_update(
			section_add_job(op, section, entry, json_get_text(section, "consumer")), entry);
	}
	for (size_t i = 0; i < json_array_size(letters); i++)
		if (!json_get_field(json_array_get(letters, i), "resent"))
			section_add_dead_letter(op, section, json_array_get(letters, i));
	for (size_t i = 0; i < json_array_size(schedules); i++) {
		json_t *entry = json_array_get(schedules, i);
		if (json_field_is(entry, "kind", "delayed"))
			members_copy(section_add_job(op, section, entry, ""), entry,
				(const char *const[]) { "stored", "due", NULL });
	}
}

static operation_answer_fn section_answered, contents_answered;
static void contents_call(struct station_operation *op, unsigned item);

static bool jobs_are_by_name(const struct station_operation *op) { return *json_get_text(op->request, "job_name"); }

static bool row_lacks_contents(json_t *row)
{
	return !json_get_field(row, "payload") && !json_get_field(row, "finished");
}

static void section_call(struct station_operation *op, unsigned item)
{
	json_t *section = json_array_get(op->items, item);
	const enum job_state state = job_state_of_name(slice_of_str(section_state(section)));
	const char *stream = op->parts[json_get_number(section, "part")].stream;
	const char *consumer = json_get_text(section, "consumer");
	const uint64_t limit =
		u64_min(op->page.limit - op->page.count, jobs_are_by_name(op) ? JOB_PAGE_MAX : UINT64_MAX);
	json_t *body = json_pack(
		"{s:I,s:I}", "from", (json_int_t)json_get_number(section, "from"), "limit", (json_int_t)limit);
	if (state == JOB_DELAYED) {
		operation_call(op, item, body, section_answered, "THEBES.SCHEDULE.LIST.%s", stream);
	} else if (state == JOB_DEAD && !*consumer) {
		if (op->consumer.n) json_field_set(body, "group", json_string(buf_str(&op->consumer)));
		operation_call(op, item, body, section_answered, "DLS.LIST.%s", stream);
	} else {
		json_field_set(body, "state", json_string(section_state(section)));
		json_field_set(body, "consumer", json_string(consumer));
		operation_call(op, item, body, section_answered, "THEBES.JOB.LIST.%s", stream);
	}
}

/* Calls the first available section from `item` on, or ends the page there. */
static void jobs_continue(struct station_operation *op, unsigned item)
{
	json_t *section;
	while ((section = json_array_get(op->items, item)) && item + 1 < SECTIONS_MAX &&
		op->parts[json_get_number(section, "part")].is_unavailable)
		item++;
	const bool has_room = item + 1 < SECTIONS_MAX && op->page.count < op->page.limit;
	if (section && has_room && op->page_call_count++ < JOBS_CALLS_MAX) {
		section_call(op, item);
		return;
	}
	if (section)
		buf_printf(&op->page.next, "%s:%lld:%lld:%s", section_state(section),
			json_get_number(section, "partition"), json_get_number(section, "from"),
			json_get_text(section, "consumer"));
	json_field_set(op->result, "next", page_next_new(&op->page));
}

/* Ends a call of the section, whose rows have their contents if the list is by name. */
static void section_finish_call(struct station_operation *op, unsigned item)
{
	json_t *jobs = json_object_get(op->result, "jobs");
	for (size_t i = json_array_size(jobs); jobs_are_by_name(op) && i-- > 0;) {
		if (json_field_is(json_array_get(jobs, i), "job_name", json_get_text(op->request, "job_name")))
			continue;
		(void)json_array_remove(jobs, i);
		op->page.count--;
	}
	jobs_continue(op, json_get_number(json_array_get(op->items, item), "from") ? item : item + 1);
}

static void section_answered(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *section = json_array_get(op->items, item);
	const unsigned part = (unsigned)json_get_number(section, "part");
	const bool is_gone = reply_is_error(answer, JS_CONSUMER_NOT_FOUND);
	if (!is_gone && !operation_tolerate_outage(op, part, answer) && !operation_check(op, answer, "jobs")) return;
	section_add_answer(op, section, answer);
	json_field_set(section, "from", json_integer(json_get_number(answer, "next")));

	json_t *jobs = json_object_get(op->result, "jobs"), *rows = json_array();
	for (size_t i = 0; jobs_are_by_name(op) && i < json_array_size(jobs); i++)
		if (row_lacks_contents(json_array_get(jobs, i))) (void)json_array_append(rows, json_array_get(jobs, i));
	json_field_set(section, "rows", rows);
	(json_array_size(rows) ? contents_call : section_finish_call)(op, item);
}

static void jobs_read_page(struct station_operation *op) { jobs_continue(op, 0); }

/* ---- ids and payloads ---- */

/* Returns the rows that lack them. The item is a section, or after the last section just these rows. */
static json_t *contents_rows(const struct station_operation *op, unsigned item)
{
	json_t *at = json_array_get(op->items, item);
	return json_is_array(at) ? at : json_object_get(at, "rows");
}

static void contents_call(struct station_operation *op, unsigned item)
{
	json_t *rows = contents_rows(op, item), *seqs = json_array();
	for (size_t i = 0; i < json_array_size(rows); i++)
		(void)json_array_append(seqs, json_object_get(json_array_get(rows, i), "seq"));
	operation_call(op, item, json_pack("{s:o}", "seqs", seqs), contents_answered, "THEBES.JOB.LIST.%s",
		json_get_text(json_array_get(rows, 0), "stream"));
}

/* Without the contents, a list by name would omit jobs. */
static void section_contents_done(struct station_operation *op, unsigned item, json_t *answer)
{
	const unsigned part = (unsigned)json_get_number(json_array_get(op->items, item), "part");
	if (operation_tolerate_outage(op, part, answer) || operation_check(op, answer, "jobs"))
		section_finish_call(op, item);
}

/* Any other list is valid without them: a writer may list delayed jobs. */
static void contents_answered(struct station_operation *op, unsigned item, json_t *answer)
{
	json_t *rows = contents_rows(op, item), *contents = json_object_get(answer, "jobs");
	for (size_t i = 0, found = 0; i < json_array_size(rows) && found < json_array_size(contents); i++) {
		json_t *row = json_array_get(rows, i), *content = json_array_get(contents, found);
		if (json_get_number(row, "seq") != json_get_number(content, "seq")) continue;
		(void)json_object_update_missing(row, content);
		found++;
	}

	const uint64_t done_count = u64_min(json_get_count(answer, "next"), json_array_size(rows));
	for (uint64_t i = 0; i < done_count; i++) (void)json_array_remove(rows, 0);
	if (done_count && json_array_size(rows))
		contents_call(op, item);
	else if (json_is_object(json_array_get(op->items, item)))
		section_contents_done(op, item, answer);
}

void jobs_read_contents(struct station_operation *op)
{
	json_t *jobs = json_object_get(op->result, "jobs"), *rows = NULL;
	(void)json_array_clear(op->items);
	for (size_t i = 0; i < json_array_size(jobs); i++) {
		json_t *row = json_array_get(jobs, i);
		if (!row_lacks_contents(row)) continue;
		if (!rows || json_array_size(rows) == JOB_PAGE_MAX ||
			!json_field_is(json_array_get(rows, 0), "stream", json_get_text(row, "stream"))) {
			rows = json_array();
			(void)json_array_append_new(op->items, rows);
		}
		(void)json_array_append(rows, row);
	}
	operation_each(op, 0, json_array_size(op->items), contents_call);
}

operation_step *const station_jobs_steps[] = { jobs_check_request, STATION_FIND_STEPS(to_read), jobs_list_groups,
	jobs_find_group, jobs_find_sections, jobs_read_page, jobs_read_contents, NULL };
