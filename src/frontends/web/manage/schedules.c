/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of recurring jobs, delayed messages and schedules. A reference is the name of a job, or PARTITION:SEQUENCE. */
#include "manage.h"

#include "thebes/auth_principal.h"
#include "thebes/recurring.h"
#include "thebes/station_loss.h"

static void schedule_show_set(struct web_call *c, json_t *answer)
{
	web_reply(c, json_pack("{s:s,s:s,s:O*}", "name", json_get_text(answer, "name"), "change",
			     json_get_text(answer, "change"), "due", json_get_field(answer, "due")));
}

static void schedule_add_found(struct web_call *c)
{
	web_api(c, schedule_show_set, json_incref(c->json), "THEBES.SCHEDULE.SET.%s", work_stream(c->state, 0));
}

void rest_schedule_add(struct web_call *c) { work_find(c, true, schedule_add_found); }

/* Keeps only the payload of what THEBES.SCHEDULE.DEFINITIONS adds to an entry. */
static void schedule_keep_payload(json_t *entry)
{
	members_copy(
		entry, json_object_get(entry, "definition"), (const char *const[]) { "payload", "encoding", NULL });
	(void)json_object_del(entry, "definition");
	(void)json_object_del(entry, "owner");
	(void)json_object_del(entry, OWNER_PROBLEM_KEY);
}

static void schedules_show(struct web_call *c)
{
	struct station_work *w = c->state;
	for (size_t i = 0; i < json_array_size(w->results); i++) {
		json_t *entry = json_array_get(w->results, i);
		schedule_keep_payload(entry);
		json_field_set(entry, "ref",
			*json_get_text(entry, "name") ? json_string(json_get_text(entry, "name"))
						      : json_sprintf("%lld:%lld", json_get_number(entry, "partition"),
								json_get_number(entry, "seq")));
	}
	work_reply(c, json_pack("{s:I,s:o,s:O}", "total", (json_int_t)w->page.total, "next", page_next_new(&w->page),
			      "schedules", w->results));
}

static void schedules_list_found(struct web_call *c)
{
	struct station_work *w = c->state;
	w->page.key = "schedules";
	w->page.limit = web_number(c, "limit");
	if (web_flag(c, "recurring")) w->body = json_pack("{s:b}", "recurring", true);
	work_choose(w, web_flag(c, "recurring") ? "state.recurring" : "state.scheduled");
	json_t *first = json_array_get(work_infos(w), 0);
	if (!web_flag(c, "recurring") && json_get_field(first, "state.recurring") &&
		!json_get_field(first, "state.scheduled"))
		(void)json_array_insert_new(w->items, 0, json_string(work_stream(w, 0)));

	const bool has_payloads =
		web_flag(c, "recurring") && call_may(c, "$JS.API.THEBES.SCHEDULE.DEFINITIONS.", work_stream(w, 0));
	work_read_page(c, has_payloads ? "THEBES.SCHEDULE.DEFINITIONS" : "THEBES.SCHEDULE.LIST", web_text(c, "cursor"),
		schedules_show);
}

void rest_schedules_list(struct web_call *c) { work_find(c, false, schedules_list_found); }

static void schedule_show_cancelled(struct web_call *c, json_t *answer)
{
	web_reply(c, json_pack("{s:b}", "success", json_get_flag(answer, "success")));
}

/* Naming a single one confirms its removal from a protected station. */
static void schedule_cancel_found(struct web_call *c)
{
	struct station_ref ref;
	if (!recurring_name_problem(web_text(c, "ref")))
		web_api(c, schedule_show_cancelled,
			json_pack("{s:s,s:b}", "name", web_text(c, "ref"), JS_ACCEPT_LOSS, true),
			"THEBES.SCHEDULE.CANCEL.%s", work_stream(c->state, 0));
	else if (station_ref_parse(work_infos(c->state), web_text(c, "ref"), &ref))
		web_api(c, schedule_show_cancelled,
			json_pack("{s:I,s:b}", "seq", (json_int_t)ref.id, JS_ACCEPT_LOSS, true),
			"THEBES.SCHEDULE.CANCEL.%s", work_stream(c->state, ref.part));
	else
		web_fail(c, 400, "\"%s\" is not a sequence; with several partitions it is PARTITION:SEQUENCE",
			web_text(c, "ref"));
}

void rest_schedule_cancel(struct web_call *c) { work_find(c, true, schedule_cancel_found); }
