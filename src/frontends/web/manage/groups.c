/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of consumer groups. */
#include "manage.h"
#include "thebes/create_only.h"

/* ---- answers ---- */

static json_t *group_report_of(const struct web_call *c, json_t *answer)
{
	json_t *report = json_incref(json_object_get(answer, "group")), *findings = group_findings_of(answer);
	if (json_get_field(answer, "clients"))
		(void)json_object_set(report, "connections", json_get_field(answer, "clients"));
	if (findings) json_field_set(report, "findings", findings);
	if (json_get_field(answer, "previous"))
		(void)json_object_set(report, "previous", json_get_field(answer, "previous"));
	if (!json_get_flag(report, "local"))
		web_mark_read_only(
			c, report, json_get_text(json_array_get(json_get_field(report, "partitions"), 0), "stream"));
	return report;
}

void group_show(struct web_call *c, json_t *answer) { web_reply(c, group_report_of(c, answer)); }
void group_show_page(struct web_call *c, json_t *answer) { call_reply_answered_page(c, "groups", answer); }

void group_show_removed(struct web_call *c, json_t *answer)
{
	json_t *loss = json_object_get(answer, "loss"); /* of a dry run */
	web_reply(c, json_pack("{s:s,s:s,s:b,s:O*}", "station", json_get_text(answer, "station"), "group",
			     web_text(c, "group"), "success", !loss, "loss", loss));
}

static void group_show_added(struct web_call *c, json_t *answer)
{
	web_warn_of_group(c, answer);
	web_reply_status(c, json_get_flag(answer, "created") ? 201 : 200, group_report_of(c, answer));
}

/* ---- bodies. A function that returns false has ended the call ---- */

static json_t *group_body(struct web_call *c, const char *group)
{
	struct station_work *w = work_of(c);
	w->body = work_station_body(c);
	json_field_set(w->body, "group", json_string(group));
	return w->body;
}

static bool group_refuse_settings(struct web_call *c)
{
	web_fail_field(c, work_of(c)->settings.field, buf_slice(&work_of(c)->settings.problem));
	return false;
}

static bool body_add_changes(struct web_call *c, json_t *body)
{
	json_t *changes = group_settings_changes(&work_of(c)->settings);
	if (changes) json_field_set(body, "changes", changes);
	return changes || group_refuse_settings(c);
}

static bool body_add_start(struct web_call *c, json_t *body)
{
	json_t *from = json_object_get(c->json, "from"), *since = json_object_get(c->json, "since");
	struct position p = { .kind = POSITION_SEQUENCE, .seq = (uint64_t)json_integer_value(from) };
	if (!from && !since) return true;
	if (from && since) {
		web_fail(c, 400, "from and since both give the first message: use one of them");
	} else if (json_is_string(from) && !position_parse_from(&p, json_string_value(from))) {
		web_fail(c, 400, "from: \"%s\" is not a sequence (from 1), first or new", json_string_value(from));
	} else if (!since || call_parse_time(c, "since", json_string_value(since), &p.time_ns)) {
		if (since) p = position_at_time(p.time_ns);
		json_field_set(body, "start", json_object());
		position_apply(&p, json_object_get(body, "start"));
	}
	return !web_has_ended(c);
}

/* ---- changes ---- */

void rest_group_add(struct web_call *c)
{
	json_t *body = group_body(c, json_get_text(c->json, "name"));
	if (json_get_flag(c->json, CREATE_ONLY_KEY)) json_field_set(body, CREATE_ONLY_KEY, json_true());
	if (!group_settings_check_name(&work_of(c)->settings, "name: ", json_get_text(c->json, "name")))
		(void)group_refuse_settings(c);
	else if (body_add_changes(c, body) && body_add_start(c, body))
		web_api(c, group_show_added, json_incref(body), "THEBES.GROUP.CREATE");
}

void rest_group_change(struct web_call *c)
{
	json_t *body = group_body(c, web_text(c, "group"));
	if (json_get_flag(c->json, "accept_loss")) json_field_set(body, "accept_loss", json_true());
	json_field_set(body, "as_protected", json_true());
	if (json_object_size(c->json) == 0)
		web_fail(c, 400, "the body has no setting to change");
	else if (body_add_changes(c, body))
		web_api(c, group_show, json_incref(body), "THEBES.GROUP.UPDATE");
}

void rest_group_reset(struct web_call *c)
{
	json_t *body = group_body(c, web_text(c, "group"));
	json_field_set(body, "accept_loss", json_boolean(json_get_flag(c->json, "accept_loss")));
	json_field_set(body, "as_protected", json_true());
	(void)json_object_set(body, "expected_plan", json_object_get(c->json, "expected_plan"));
	if (!body_add_start(c, body)) return;
	if (json_object_get(body, "start"))
		web_api(c, group_show, json_incref(body), "THEBES.GROUP.RESET");
	else
		web_fail(c, 400, "the body needs from or since");
}

void rest_group_pause(struct web_call *c)
{
	json_t *body = group_body(c, web_text(c, "group"));
	uint64_t pause_ns = 0;
	if (json_object_get(c->json, "for") && !settings_duration(&work_of(c)->settings, "for", &pause_ns)) {
		(void)group_refuse_settings(c);
		return;
	}
	json_field_set(body, "until", group_pause_until(io_wall_ns(c->parts->io), pause_ns));
	web_api(c, group_show, json_incref(body), "THEBES.GROUP.PAUSE");
}

/* ---- findings ---- */

static void findings_show(struct web_call *c, json_t *answer, size_t tag)
{
	json_t *findings = group_findings_of(answer);
	(void)tag;
	if (findings || !web_fail_answer(c, answer))
		web_reply(c, json_pack("{s:o}", "findings", findings ? findings : json_array()));
}

void rest_group_findings(struct web_call *c)
{
	json_t *body = group_body(c, web_text(c, "group"));
	json_field_set(body, "clients", json_true());
	web_api_try(c, findings_show, 0, json_incref(body), "THEBES.GROUP.INFO");
}

/* ---- unacknowledged messages ---- */

static void unacknowledged_show(struct web_call *c)
{
	struct station_work *w = c->state;
	work_reply(c, json_pack("{s:I,s:o,s:O}", "total", (json_int_t)w->page.total, "next", page_next_new(&w->page),
			      "messages", w->results));
}

static void unacknowledged_read(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	json_t *rows = json_get_field(answer, "group.partitions");
	w->found = json_incref(answer);
	for (size_t i = 0; i < json_array_size(rows); i++)
		if (json_get_number(json_array_get(rows, i), "unacknowledged") > 0)
			(void)json_array_append(w->items, json_object_get(json_array_get(rows, i), "stream"));
	buf_append_str(&w->consumer, json_get_text(answer, "consumer"));
	w->page.key = "messages";
	w->page.limit = web_number(c, "limit");
	c->timeout_ns = WEB_TIMEOUT_NS;
	work_read_page(c, "THEBES.CONSUMER.UNACKNOWLEDGED", web_text(c, "cursor"), unacknowledged_show);
}

void rest_group_unacknowledged(struct web_call *c)
{
	json_t *body = work_station_body(c);
	(void)work_of(c);
	json_field_set(body, "group", json_string(web_text(c, "group")));
	json_field_set(body, "partial", json_true());
	web_api(c, unacknowledged_read, body, "THEBES.GROUP.INFO");
}
