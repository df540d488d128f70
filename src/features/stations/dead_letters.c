/* SPDX-License-Identifier: Apache-2.0 */
/* STATION.DLS_…: the dead letters of all partitions (docs/reference/api.md). Each partition numbers its own, so a reference
 * to one is PARTITION:ID. `items` has the selected dead letters, and `config` of a part its filter. */
#include "station_operation.h"

#include "thebes/dead_letters.h"
#include "thebes/station_dead_letters.h"

enum { LETTERS_PAGE_DEFAULT = 100, LETTERS_PAGE_MAX = 1000, IDS_MAX = 10000 };

/* ---- the request ---- */

#define IN(verb) (1u << (REQUEST_DLS_##verb - REQUEST_DLS_INFO))
#define IN_CHANGES (IN(RESEND) | IN(COPY) | IN(DROP))
#define IN_ALL (~0u)

/* A DROP that ignored a "limit" would remove too much, so each request takes only its own members. */
static const struct {
	struct request_member member;
	unsigned requests;
} letter_members[] = {
	{ { "station", JSON_STRING, 0 }, IN_ALL },
	{ { "exact", JSON_TRUE, 0 }, IN_ALL },
	{ { "known_partitions", JSON_INTEGER, STATION_PARTITIONS_MAX }, IN_ALL },
	{ { "timeout", JSON_INTEGER, INT64_MAX }, IN_ALL },
	{ { "group", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "consumer", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "cause", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "where", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "since", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "until", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "cursor", JSON_STRING, 0 }, IN(LIST) | IN_CHANGES },
	{ { "limit", JSON_INTEGER, LETTERS_PAGE_MAX }, IN(LIST) | IN(COPY) },
	{ { "total", JSON_TRUE, 0 }, IN(LIST) },
	{ { "id", JSON_STRING, 0 }, IN(GET) },
	{ { "ids", JSON_ARRAY, 0 }, IN_CHANGES },
	{ { "all", JSON_TRUE, 0 }, IN_CHANGES },
	{ { "keep_going", JSON_TRUE, 0 }, IN_CHANGES },
	{ { "ignore_missing", JSON_TRUE, 0 }, IN_CHANGES },
	{ { "to", JSON_STRING, 0 }, IN(RESEND) },
	{ { "overwrite", JSON_TRUE, 0 }, IN(RESEND) },
	{ { "erase", JSON_TRUE, 0 }, IN(DROP) },
	{ { "accept_loss", JSON_TRUE, 0 }, IN(DROP) },
	{ { "dry_run", JSON_TRUE, 0 }, IN(DROP) },
	{ { "expected_plan", JSON_STRING, 0 }, IN(DROP) },
	{ { "target", JSON_STRING, 0 }, IN(COPY) },
	{ { "target_exact", JSON_TRUE, 0 }, IN(COPY) },
	{ { "again", JSON_TRUE, 0 }, IN(COPY) },
};

const struct request_member *letters_member_find(enum station_request request, const char *key)
{
	for (size_t i = 0; i < COUNT_OF(letter_members); i++)
		if (strcmp(letter_members[i].member.key, key) == 0 &&
			(letter_members[i].requests & (1u << (request - REQUEST_DLS_INFO))))
			return &letter_members[i].member;
	return NULL;
}

static bool selects_all(const struct station_operation *op) { return json_get_flag(op->request, "all"); }

static void selection_check(struct station_operation *op)
{
	static const char *const of_all[] = { "group", "consumer", "cause", "cursor", "limit" };
	json_t *ids = json_get_field(op->request, "ids");
	if ((ids != NULL) == selects_all(op))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "give either ids, or \"all\": true");
	if (json_array_size(ids) > IDS_MAX)
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "it has more than %d ids", IDS_MAX);
	for (size_t i = 0; ids && i < COUNT_OF(of_all); i++)
		if (json_get_field(op->request, of_all[i]))
			operation_fail(op, JS_DEAD_LETTER_REQUEST, "group, cause, limit and cursor go with all");
	if (ids && letters_request_searches(op->request))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "where, since and until go with all");
	if (op->kind != REQUEST_DLS_COPY && json_get_field(op->request, "cursor") &&
		!letters_request_searches(op->request))
		operation_fail(op, JS_STATION_REQUEST, "\"cursor\" goes with where, since or until");
	if (ids && operation_has_plan(op)) operation_fail(op, JS_DEAD_LETTER_REQUEST, "expected_plan goes with all");
	if (!ids && json_get_flag(op->request, "erase"))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "erase goes with ids, and not with all");
	if (!ids && json_get_flag(op->request, "overwrite"))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "overwrite goes with ids, and not with all");
}

/* Calls the request of the same name on a partition: DLS.DROP for STATION.DLS_DROP. */
static void letters_call(
	struct station_operation *op, unsigned item, unsigned part, json_t *body, operation_answer_fn *done)
{
	const char *verb = station_request_subject(op->kind) + strlen("STATION.DLS_");
	if (json_get_field(op->request, "to")) (void)json_object_set(body, "to", json_get_field(op->request, "to"));
	operation_call(op, item, part_confirm(op, part, body), done, "DLS.%s.%s", verb, op->parts[part].stream);
}

/* Sets "ref" from "partition" and "id". */
static void letter_set_ref(json_t *letter)
{
	json_field_set(letter, "ref",
		json_sprintf("%lld:%lld", json_get_number(letter, "partition"), json_get_number(letter, "id")));
}

/* Returns a dead letter of a stream's answer with its place, and with the group's name as users know it. */
static json_t *letter_report(const struct station_operation *op, unsigned part, json_t *letter)
{
	json_t *report = json_pack("{s:s,s:i}", "station", json_get_text(op->result, "station"), "partition",
		(int)stream_partition_number(op->parts[part].stream));
	struct buf group = { 0 };
	(void)json_object_update(report, letter);
	if (*json_get_text(letter, "group")) {
		consumer_group_print_name(&group, slice_of_str(json_get_text(letter, "group")));
		json_field_set(report, "group", json_string(buf_str(&group)));
	}
	letter_set_ref(report);
	buf_deinit(&group);
	return report;
}

/* ---- filters ---- */

/* A partition takes an empty text for no filter, but here it must select nothing. */
static void filter_set(json_t *filter, const char *key, const char *text /* may be NULL */)
{
	if (text) json_field_set(filter, key, json_string(*text ? text : " "));
}

static void exact_group_counted(struct station_operation *op, unsigned part, json_t *page)
{
	if (reply_is_error(page, JS_STATION_DENIED) || operation_tolerate_outage(op, part, page) ||
		!operation_check(op, page, NULL))
		return;
	if (json_get_number(page, "total") > 0)
		filter_set(op->parts[part].config, "group", json_get_text(op->request, "group"));
}

/* A consumer with exactly the group's name, which a NATS client may have made, wins where it has dead letters. */
static void filter_make(struct station_operation *op, unsigned part)
{
	struct operation_part *p = &op->parts[part];
	const char *group = json_string_value(json_get_field(op->request, "group"));
	p->config = json_object();
	filter_set(p->config, "cause", json_string_value(json_get_field(op->request, "cause")));
	filter_set(p->config, "group",
		group ? buf_str(&op->consumer) : json_string_value(json_get_field(op->request, "consumer")));
	if (group && !p->is_unavailable && name_is_token(group) && strcmp(group, buf_str(&op->consumer)) != 0)
		operation_call(op, part, json_pack("{s:s,s:i}", "group", group, "limit", 1), exact_group_counted,
			"DLS.LIST.%s", p->stream);
}

static void filters_make(struct station_operation *op)
{
	static const char *const texts[] = { "group", "consumer", "cause" };
	for (size_t i = 0; i < COUNT_OF(texts); i++) /* each partition gets a copy */
		if (strlen(json_get_text(op->request, texts[i])) > UINT8_MAX)
			operation_fail(op, JS_DEAD_LETTER_REQUEST, "%s is too long", texts[i]);
	if (json_get_field(op->request, "group") && json_get_field(op->request, "consumer"))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, "give either group or consumer");
	station_name_internal(&op->consumer, slice_of_str(json_get_text(op->request, "group")), 0);
	letter_search_open(op);
	operation_each(op, 0, op->part_count, filter_make);
}

/* ---- selecting by ids, or a page ---- */

static void selection_add(struct station_operation *op, struct station_ref ref)
{
	(void)json_array_append_new(op->items, json_pack("{s:i,s:I}", "part", (int)ref.part, "id", (json_int_t)ref.id));
}

static struct station_ref selection_at(const struct station_operation *op, unsigned item)
{
	json_t *ref = json_array_get(op->items, item);
	return (struct station_ref) { (unsigned)json_get_number(ref, "part"), (uint64_t)json_get_number(ref, "id") };
}

/* Checks all ids before anything changes. */
static void selection_parse(struct station_operation *op)
{
	json_t *ids = json_get_field(op->request, "ids"), *infos = operation_part_names_new(op);
	for (size_t i = 0; i < (ids ? json_array_size(ids) : 1); i++) {
		json_t *id = ids ? json_array_get(ids, i) : json_get_field(op->request, "id");
		json_t *text = json_is_string(id) ? json_incref(id) : json_sprintf("%lld", json_integer_value(id));
		struct station_ref ref;
		bool is_valid = station_ref_parse(infos, json_string_value(text), &ref);
		if (is_valid)
			selection_add(op, ref);
		else
			operation_fail(op, JS_DEAD_LETTER_REQUEST,
				"\"%.100s\" is not the id of a dead letter; with several partitions it is "
				"PARTITION:NUMBER",
				json_string_value(text));
		json_decref(text);
		if (!is_valid) break;
	}
	json_decref(infos);
}

static bool part_may_have_letters(const struct operation_part *p)
{
	return !p->is_unavailable && (!p->info || json_get_field(p->info, "state.num_dead_letters"));
}

static operation_answer_fn list_answered;

static void list_call(struct station_operation *op, unsigned part)
{
	const struct operation_part *p = &op->parts[part];
	operation_call(
		op, part, page_body_new(&op->page, p->stream, p->config), list_answered, "DLS.LIST.%s", p->stream);
}

/* Returns false if no partition from `part` on adds to the page or to its total. */
static bool list_continue(struct station_operation *op, unsigned part)
{
	for (; part < op->part_count; part++) {
		const struct operation_part *p = &op->parts[part];
		if (part_may_have_letters(p) &&
			(json_get_flag(op->request, "total") || page_covers(&op->page, p->stream))) {
			list_call(op, part);
			return true;
		}
	}
	return false;
}

static uint64_t list_limit(const struct station_operation *op)
{
	uint64_t limit = (uint64_t)json_get_number(op->request, "limit");
	return limit ? limit : LETTERS_PAGE_DEFAULT;
}

static void list_take(struct station_operation *op, unsigned part, json_t *letter)
{
	json_t *reports = json_get_field(op->result, "dead_letters");
	if (reports)
		(void)json_array_append_new(reports, letter_report(op, part, letter));
	else
		selection_add(op, (struct station_ref) { part, (uint64_t)json_get_number(letter, "id") });
}

/* The dead letters of local groups have a range of ids of their own. */
static bool letter_is_beyond_plan(const struct operation_part *p, json_t *letter)
{
	const uint64_t id = json_get_count(letter, "id"), end_id = (uint64_t)p->previewed_seq;
	return end_id && id >= end_id && dead_id_is_local(id) == dead_id_is_local(end_id);
}

static void list_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (!operation_tolerate_outage(op, part, answer) && !operation_check(op, answer, NULL)) return;
	json_t *letters = json_array();
	page_add_answer(&op->page, op->parts[part].stream, answer, letters);
	for (size_t i = 0; i < json_array_size(letters); i++) {
		json_t *letter = json_array_get(letters, i);
		if (letter_is_beyond_plan(&op->parts[part], letter)) continue;
		if (op->search)
			letter_search_add(op, part, letter);
		else
			list_take(op, part, letter);
	}
	json_decref(letters);
	if (list_continue(op, part + 1)) return;
	if (json_get_flag(op->request, "total"))
		json_field_set(op->result, "total", json_integer((json_int_t)op->page.total));
	if (op->search)
		letter_search_run(op, list_limit(op), list_take);
	else
		json_field_set(op->result, "next", page_next_new(&op->page));
}

static void list_begin(struct station_operation *op)
{
	const char *cursor = op->search ? letter_search_cursor(op->search) : json_get_text(op->request, "cursor");
	op->page = (struct station_page) { .key = "dead_letters",
		.limit = op->search ? SEARCH_LETTERS_MAX : list_limit(op) };
	if (op->kind == REQUEST_DLS_LIST) json_field_set(op->result, "dead_letters", json_array());
	if (!page_parse_cursor(&op->page, cursor))
		operation_fail(op, JS_DEAD_LETTER_REQUEST, PAGE_CURSOR_PROBLEM);
	else if (!list_continue(op, 0))
		list_call(op, operation_first_available(op)); /* so that a user without the right is always refused */
}

/* ---- the job ids of a page ---- */

/* Only the message has the id, so the letters of a queue are read as the rows of a job list are. */
static void list_request_job_ids(struct station_operation *op)
{
	json_t *letters = json_get_field(op->result, "dead_letters"), *jobs = json_array();
	bool has_job_ids = false;
	for (unsigned part = 0; part < op->part_count; part++)
		has_job_ids |= json_field_is(op->parts[part].info, "config.retention", "interest");
	for (size_t i = 0; has_job_ids && i < json_array_size(letters); i++) {
		json_t *job = json_object();
		members_copy(job, json_array_get(letters, i), (const char *const[]) { "stream", "seq", NULL });
		(void)json_array_append_new(jobs, job);
	}
	json_field_set(op->result, "jobs", jobs);
	jobs_read_contents(op);
}

static void list_take_job_ids(struct station_operation *op)
{
	json_t *letters = json_get_field(op->result, "dead_letters"), *jobs = json_get_field(op->result, "jobs");
	for (size_t i = 0; i < json_array_size(jobs); i++)
		members_copy(
			json_array_get(letters, i), json_array_get(jobs, i), (const char *const[]) { "job_id", NULL });
	(void)json_object_del(op->result, "jobs");
}

/* ---- one dead letter ---- */

static void letter_get(struct station_operation *op, unsigned item, operation_answer_fn *done)
{
	struct station_ref ref = selection_at(op, item);
	operation_call(
		op, item, json_pack("{s:I}", "id", (json_int_t)ref.id), done, "DLS.GET.%s", op->parts[ref.part].stream);
}

static void letter_loaded(struct station_operation *op, unsigned item, json_t *answer)
{
	unsigned part = selection_at(op, item).part;
	if (!operation_check(op, answer, NULL)) return;
	json_field_set(op->result, "stream", json_string(op->parts[part].stream));
	json_field_set(op->result, "dead_letter", letter_report(op, part, json_get_field(answer, "dead_letter")));
	(void)json_object_set(op->result, "message", json_get_field(answer, "message"));
}

static void letter_load(struct station_operation *op) { letter_get(op, 0, letter_loaded); }

/* ---- one call for each partition: its information, or the start or end of its job ---- */

/* The jobs of the partitions count as one, which runs as long as one of them does. */
static void jobs_add_up(json_t *result, json_t *of_part)
{
	static const char *const counts[] = { "total", "done", "skipped", NULL };
	json_t *sum = json_object_get(result, "job");
	if (!json_is_object(sum)) {
		json_field_set(result, "job", of_part ? json_copy(of_part) : json_null());
	} else if (of_part) {
		members_add_up(sum, of_part, counts);
		if (!json_field_is(of_part, "state", "done") && !json_field_is(sum, "state", "running"))
			(void)json_object_set(sum, "state", json_object_get(of_part, "state"));
		if (json_field_is(sum, "state", "running")) (void)json_object_del(sum, "ended");
	}
}

static void part_answered(struct station_operation *op, unsigned part, json_t *answer)
{
	if (operation_tolerate_outage(op, part, answer) || !operation_check(op, answer, NULL)) return;
	(void)json_object_del(answer, "type");
	partition_entry_append(json_get_field(op->result, "partitions"), op->parts[part].stream, answer);
	jobs_add_up(op->result, json_get_field(answer, "job"));
}

static void part_call(struct station_operation *op, unsigned part)
{
	if (op->parts[part].is_unavailable) return;
	if (selects_all(op)) json_field_set(op->parts[part].config, "all", json_true());
	if (operation_has_plan(op))
		json_field_set(op->parts[part].config, "end_id", json_integer(op->parts[part].previewed_seq));
	letters_call(op, part, part, json_incref(op->parts[part].config), part_answered);
}

static void parts_call(struct station_operation *op)
{
	json_field_set(op->result, "partitions", json_array());
	operation_each(op, 0, op->part_count, part_call);
}

static void letters_add_up(struct station_operation *op)
{
	static const char *const counts[] = { "count", "bytes", "discarded", NULL };
	static const char *const causes[] = { "max_deliver", "refused", "schema", "expired", NULL };
	static const char *const settings[] = { "enabled", "max_age", "max_count", "max_bytes", "holds", NULL };
	json_t *infos = json_get_field(op->result, "partitions"), *by_cause = json_object();
	members_copy(op->result, json_array_get(infos, 0), settings);
	for (size_t i = 0; i < json_array_size(infos); i++) {
		members_add_up(op->result, json_array_get(infos, i), counts);
		members_add_up(by_cause, json_get_field(json_array_get(infos, i), "causes"), causes);
	}
	json_field_set(op->result, "causes", by_cause);
}

/* ---- changes of the selected dead letters ---- */

static void letter_changed(struct station_operation *op, unsigned item, json_t *answer)
{
	struct station_ref ref = selection_at(op, item);
	bool may_fail =
		json_get_flag(op->request, "keep_going") ||
		(json_get_flag(op->request, "ignore_missing") && reply_is_error(answer, JS_DEAD_LETTER_NOT_FOUND));
	if (!may_fail && !operation_check(op, answer, NULL)) return;
	json_t *result = json_pack("{s:i,s:I}", "partition", (int)stream_partition_number(op->parts[ref.part].stream),
		"id", (json_int_t)ref.id);
	letter_set_ref(result);
	(void)json_object_update(result, answer);
	(void)json_object_del(result, "type");
	(void)json_array_append_new(json_get_field(op->result, "results"), result);
	if (!op->letters.outage && json_get_number(answer, "error.code") > 500)
		op->letters.outage = json_incref(answer);
}

/* Deleting the message also removes its dead letters. */
static void letter_erase(struct station_operation *op, unsigned item, json_t *answer)
{
	const unsigned part = selection_at(op, item).part;
	if (json_get_field(answer, "error"))
		letter_changed(op, item, answer);
	else
		operation_call(op, item,
			part_confirm(op, part, json_pack("{s:I}", "seq", json_get_number(answer, "dead_letter.seq"))),
			letter_changed, "STREAM.MSG.DELETE.%s", op->parts[part].stream);
}

/* A copy names the same partition of the target, as far as that has as many. The leader chooses another one for a key. */
static json_t *change_body_new(const struct station_operation *op, struct station_ref ref)
{
	json_t *body = json_pack("{s:I}", "id", (json_int_t)ref.id), *subjects = op->letters.target_subjects;
	size_t count = json_array_size(subjects);
	if (json_get_flag(op->request, "overwrite")) json_field_set(body, "overwrite", json_true());
	if (count == 0) return body;
	(void)json_object_set(body, "subject", json_array_get(subjects, ref.part % count));
	json_field_set(body, "follow_key", json_true());
	if (selects_all(op) && !json_get_flag(op->request, "again")) json_field_set(body, "once", json_true());
	return body;
}

static void letter_change(struct station_operation *op, unsigned item)
{
	struct station_ref ref = selection_at(op, item);
	if (op->letters.outage) /* each further call might take as long */
		letter_changed(op, item, op->letters.outage);
	else if (json_get_flag(op->request, "erase"))
		letter_get(op, item, letter_erase);
	else
		letters_call(op, item, ref.part, change_body_new(op, ref), letter_changed);
}

static void letters_select(struct station_operation *op)
{
	if (!selects_all(op)) {
		selection_parse(op);
	} else if (op->kind == REQUEST_DLS_COPY || op->search) {
		list_begin(op);
	} else { /* each partition starts a job, which its leader completes */
		parts_call(op);
		operation_finish(op);
	}
}

static void letters_change(struct station_operation *op)
{
	json_field_set(op->result, "results", json_array());
	operation_each(op, 0, json_array_size(op->items), letter_change);
}

/* ---- the loss of a drop. Dead letters that are named by their ids need no confirmation ---- */

static void drop_counted(struct station_operation *op, unsigned part, json_t *page)
{
	const bool is_known = json_get_field(page, "total") && !op->search;
	loss_add(operation_loss(op), "dead_letters", is_known ? json_get_number(page, "total") : LOSS_UNKNOWN);
	if (!operation_has_plan(op)) op->parts[part].previewed_seq = json_get_number(page, "end_id");
}

static void drop_count(struct station_operation *op, unsigned part)
{
	json_t *body = json_copy(op->parts[part].config);
	json_field_set(body, "limit", json_integer(1));
	json_field_set(body, "all", json_true());
	operation_call(op, part, body, drop_counted, "DLS.LIST.%s", op->parts[part].stream);
}

static void drop_preview(struct station_operation *op)
{
	if (!operation_shows_loss(op)) return;
	if (json_get_flag(op->request, "erase"))
		loss_add_effect(operation_loss(op), "erases the messages of these dead letters");
	else if (selects_all(op))
		operation_each(op, 0, op->part_count, drop_count);
}

/* There is no plan if the user may not list the dead letters. */
static void drop_note_plan(struct station_operation *op)
{
	for (unsigned i = 0; i < op->part_count; i++)
		if (!op->parts[i].previewed_seq) return;
	plan_note(op);
}

/* Without a plan, a further dead letter may arrive before the drop. */
static void drop_preview_end(struct station_operation *op)
{
	const json_t *count = json_object_get(operation_loss(op), "dead_letters");
	if (json_is_integer(count) && json_integer_value(count) == 0)
		loss_add_effect(operation_loss(op), "removes all such dead letters, of which there are none now");
}

/* ---- the target of copies. The steps that find a station run for it first, with a request of its own ---- */

static void target_find_begin(struct station_operation *op)
{
	json_t *request = op->letters.request = op->request;
	op->request = json_pack("{s:s,s:b}", "station", json_get_text(request, "target"), "exact",
		json_get_flag(request, "target_exact"));
	if (!*json_get_text(request, "target")) operation_fail(op, JS_DEAD_LETTER_REQUEST, "the target is missing");
}

static void target_find_end(struct station_operation *op)
{
	struct buf subject = { 0 };
	if (stream_keeps_nothing(op->parts[0].info)) {
		operation_fail(op, JS_STATION_NO_GROUP, "%s", json_get_text(op->result, "station"));
		json_field_set(json_get_field(op->result, "error"), "description",
			json_sprintf("%s: add a group first", json_get_text(op->result, "error.description")));
		return;
	}
	op->letters.target_subjects = json_array();
	for (unsigned i = 0; i < op->part_count; i++) {
		buf_clear(&subject);
		stream_print_subject(&subject, op->parts[i].info);
		(void)json_array_append_new(op->letters.target_subjects, json_string(buf_str(&subject)));
	}
	buf_deinit(&subject);
	operation_remove_parts(op, 0, op->part_count);
	(void)json_object_clear(op->result);
	json_decref(op->request);
	op->request = json_incref(op->letters.request);
}

operation_step *const dls_info_steps[] = { STATION_FIND_STEPS(to_read), parts_call, letters_add_up, NULL };
operation_step *const dls_list_steps[] = { STATION_FIND_STEPS(to_read), filters_make, list_begin, list_request_job_ids,
	list_take_job_ids, NULL };
operation_step *const dls_get_steps[] = { STATION_FIND_STEPS(to_read), selection_parse, letter_load, NULL };
operation_step *const dls_resend_steps[] = { selection_check, STATION_FIND_STEPS(to_change), filters_make,
	letters_select, letters_change, NULL };
operation_step *const dls_drop_steps[] = { selection_check, STATION_FIND_STEPS(to_change), filters_make, plan_check,
	drop_preview, drop_preview_end, drop_note_plan, operation_refuse_unconfirmed, operation_end_preview,
	letters_select, letters_change, NULL };
operation_step *const dls_copy_steps[] = { selection_check, target_find_begin, STATION_FIND_STEPS(to_change),
	target_find_end, STATION_FIND_STEPS(to_read), filters_make, letters_select, letters_change, NULL };
operation_step *const dls_cancel_steps[] = { STATION_FIND_STEPS(to_change), parts_call, NULL };
