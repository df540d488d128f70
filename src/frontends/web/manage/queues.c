/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of queues and their jobs. A creation is four requests: the defaults, the station, its group, and the report. */
#include "manage.h"

#include "messages/acks.h"
#include "thebes/station_queue.h"

void queue_show(struct web_call *c, json_t *answer) { web_reply(c, json_incref(json_object_get(answer, "queue"))); }

void queue_show_purged(struct web_call *c, json_t *answer)
{
	json_t *loss = json_object_get(answer, "loss"); /* of a dry run */
	if (loss)
		web_reply(c, json_pack("{s:s,s:i,s:O,s:O*}", "queue", json_get_text(answer, "station"), "purged", 0,
				     "loss", loss, "plan", json_object_get(answer, "plan")));
	else
		queue_show(c, answer);
}

void queues_show_page(struct web_call *c, json_t *answer)
{
	json_t *page = call_page_new(c, "queues", json_object_get(answer, "queues"));
	partial_copy(page, answer);
	web_reply(c, page);
}

/* ---- create: `target` has the defaults, `body` both requests, and `found` the answer about the station ---- */

static json_t *queue_body(const struct web_call *c)
{
	return json_pack("{s:s}", "station", json_get_text(c->json, "name"));
}

static void queue_show_added(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	json_t *report = json_incref(json_object_get(answer, "queue"));
	json_field_set(report, "warnings", queue_warnings_new(report, c->json, w->target));
	web_reply_status(c, json_get_number(w->found, "previous_partitions") ? 200 : 201, report);
}

static void queue_group_added(struct web_call *c, json_t *answer)
{
	(void)answer;
	web_api(c, queue_show_added, queue_body(c), "THEBES.STATION.QUEUE_INFO");
}

static void queue_station_added(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	w->found = json_incref(answer);
	web_api(c, queue_group_added, json_incref(json_object_get(w->body, "group")), "THEBES.GROUP.CREATE");
}

static void queue_defaults_read(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	w->target = json_incref(answer);
	w->settings.existing = json_object_get(answer, "existing");
	w->body = queue_settings_to_create(
		&w->settings, json_get_text(c->json, "name"), json_object_get(answer, "settings"));
	if (w->body)
		web_api(c, queue_station_added, json_incref(json_object_get(w->body, "station")),
			"THEBES.STATION.CREATE");
	else
		web_fail(c, 400, "%s", buf_str(&w->settings.problem));
}

void rest_queue_add(struct web_call *c)
{
	(void)work_of(c);
	web_api(c, queue_defaults_read, queue_body(c), "THEBES.STATION.QUEUE_DEFAULTS");
}

/* ---- jobs ---- */

void rest_job_get(struct web_call *c)
{
	const uint64_t wait_ns = member_duration_ns(c, "wait", JOB_WAIT_NS_MAX);
	if (web_has_ended(c)) return;
	json_t *body = call_members(c);
	json_field_set(body, "wait", json_integer((json_int_t)wait_ns));
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_api(c, NULL, body, "THEBES.STATION.JOB_GET");
}
