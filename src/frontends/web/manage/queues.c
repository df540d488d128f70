/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of queues and their jobs. */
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

void queues_show_page(struct web_call *c, json_t *answer) { call_reply_answered_page(c, "queues", answer); }

/* ---- create ---- */

static void queue_show_added(struct web_call *c, json_t *answer)
{
	json_t *report = json_incref(json_object_get(answer, "queue")), *warning = queue_warning_of_timeout(report);
	json_field_set(report, "warnings", json_pack("[o*]", warning));
	web_reply_status(c, json_get_number(work_of(c)->found, "previous_partitions") ? 200 : 201, report);
}

static void queue_added(struct web_call *c)
{
	web_api(c, queue_show_added, json_pack("{s:s}", "station", json_get_text(c->json, "name")),
		"THEBES.STATION.QUEUE_INFO");
}

void rest_queue_add(struct web_call *c)
{
	json_field_set(c->json, "queue", json_true());
	work_add_station(c, queue_added);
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
