/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of delayed messages and schedules. A reference to one is PARTITION:SEQUENCE. */
#include "manage.h"

static void schedules_show(struct web_call *c)
{
	struct station_work *w = c->state;
	for (size_t i = 0; i < json_array_size(w->results); i++) {
		json_t *entry = json_array_get(w->results, i);
		reply_set(entry, "ref",
			json_sprintf("%lld:%lld", reply_number(entry, "partition"), reply_number(entry, "seq")));
	}
	work_reply(c, json_pack("{s:I,s:o,s:O}", "total", (json_int_t)w->page.total, "next", page_next_new(&w->page),
			      "schedules", w->results));
}

static void schedules_list_found(struct web_call *c)
{
	struct station_work *w = c->state;
	w->page.key = "schedules";
	w->page.limit = web_number(c, "limit");
	work_choose(w, "state.scheduled");
	work_read_page(c, "THEBES.SCHEDULE.LIST", web_text(c, "cursor"), schedules_show);
}

void rest_schedules_list(struct web_call *c) { work_find(c, false, schedules_list_found); }

static void schedule_show_cancelled(struct web_call *c, json_t *answer)
{
	web_reply(c, json_pack("{s:b}", "success", reply_flag(answer, "success")));
}

static void schedule_cancel_found(struct web_call *c)
{
	struct station_ref ref;
	if (station_ref_parse(work_infos(c->state), web_text(c, "ref"), &ref))
		web_api(c, schedule_show_cancelled, json_pack("{s:I}", "seq", (json_int_t)ref.id),
			"THEBES.SCHEDULE.CANCEL.%s", work_stream(c->state, ref.part));
	else
		web_fail(c, 400, "\"%s\" is not a sequence; with several partitions it is PARTITION:SEQUENCE",
			web_text(c, "ref"));
}

void rest_schedule_cancel(struct web_call *c) { work_find(c, true, schedule_cancel_found); }
