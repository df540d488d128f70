/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of a station. */
#include "manage.h"

#include "thebes/create_only.h"
#include "thebes/station.h"
#include "thebes/station_queue.h"

#define RECOVERY_NS SECONDS(3600) /* the server reads and rewrites all intact data */

static void station_refuse_settings(struct web_call *c)
{
	web_fail_field(c, work_of(c)->settings.field, buf_slice(&work_of(c)->settings.problem));
}

/* Only a dry run has a loss. */
void station_show_success(struct web_call *c, json_t *answer)
{
	json_t *loss = json_object_get(answer, "loss");
	web_reply(c, json_pack("{s:s,s:b,s:O*,s:O*}", "station", json_get_text(answer, "station"), "success", !loss,
			     "loss", loss, "plan", json_object_get(answer, "plan")));
}

void station_show_purged(struct web_call *c, json_t *answer)
{
	json_t *partitions = json_object_get(answer, "partitions");
	json_int_t count = 0;
	for (size_t i = 0; i < json_array_size(partitions); i++)
		count += json_get_number(json_array_get(partitions, i), "purged");
	web_reply(c, json_pack("{s:s,s:I,s:O*,s:O*,s:O*}", "station", json_get_text(answer, "station"), "purged", count,
			     "kept", json_object_get(answer, "kept"), "loss", json_object_get(answer, "loss"), "plan",
			     json_object_get(answer, "plan")));
}

/* ---- info ---- */

static void station_read(struct web_call *c, json_t *body, web_answer_fn *then)
{
	json_field_set(body, "groups", json_true());
	json_field_set(body, "clients", json_true());
	json_field_set(body, "partial", json_true());
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_api(c, then, body, "THEBES.STATION.INFO");
}

static void station_show(struct web_call *c, json_t *found) { web_reply(c, station_report_new(c, found)); }
void rest_station_info(struct web_call *c) { station_read(c, work_station_body(c), station_show); }

/* ---- create: `items` has the names of the groups, and `body` their settings ---- */

static void station_show_created(struct web_call *c, json_t *found)
{
	web_reply_status(
		c, json_get_number(work_of(c)->found, "previous_partitions") ? 200 : 201, station_report_new(c, found));
}

static void station_added(struct web_call *c)
{
	station_read(
		c, json_pack("{s:s}", "station", json_get_text(work_of(c)->found, "station")), station_show_created);
}

static void station_add_next_group(struct web_call *c, json_t *answer)
{
	struct station_work *w = c->state;
	json_t *group = json_array_get(w->items, w->at++);
	(void)answer;
	if (group)
		web_api(c, station_add_next_group,
			json_pack("{s:s,s:O,s:O*}", "station", json_get_text(w->found, "station"), "group", group,
				"changes", w->body),
			"THEBES.GROUP.CREATE");
	else
		w->then(c);
}

static void station_refuse(struct web_call *c, enum js_error_id id)
{
	json_t *refusal = station_error_new(id, json_get_text(c->json, "name"));
	(void)web_fail_answer(c, refusal);
	json_decref(refusal);
}

static void workers_found(struct web_call *c, json_t *answer, size_t tag)
{
	(void)tag;
	if (reply_is_error(answer, JS_GROUP_NOT_FOUND))
		station_refuse(c, JS_QUEUE_OTHER_GROUP);
	else if (!web_fail_answer(c, answer))
		station_add_next_group(c, answer);
}

/* A queue whose workers use another group must not get a second one, which would run every job again. */
static void station_add_groups(struct web_call *c, json_t *creation)
{
	struct station_work *w = c->state;
	const bool has_workers = json_get_flag(c->json, "queue") && json_array_size(w->items) == 0;
	const bool had_group = json_get_flag(c->json, "queue") && !queue_complete_changes(w->body, creation);
	w->found = json_incref(creation);
	if (has_workers) (void)json_array_append_new(w->items, json_string(QUEUE_GROUP));
	if (has_workers && had_group)
		web_api_try(c, workers_found, 0,
			json_pack("{s:s,s:s}", "station", json_get_text(creation, "station"), "group", QUEUE_GROUP),
			"THEBES.GROUP.INFO");
	else
		station_add_next_group(c, creation);
}

static web_outcome_fn station_create_answered;

/* `existing` is from the refusal of the first attempt, and NULL for that attempt. */
static void station_create_send(struct web_call *c, json_t *existing)
{
	struct settings s = { .given = json_copy(c->json), .existing = existing };
	json_t *body = station_settings_to_create(&s, json_get_text(c->json, "name"));
	if (body && json_get_flag(c->json, "force")) json_field_set(body, "force", json_true());
	if (body && json_get_flag(c->json, CREATE_ONLY_KEY)) json_field_set(body, CREATE_ONLY_KEY, json_true());
	if (body)
		web_api_try(c, station_create_answered, existing != NULL, body, "THEBES.STATION.CREATE");
	else
		web_fail_field(c, s.field, buf_slice(&s.problem));
	settings_deinit(&s);
}

static void station_create_answered(struct web_call *c, json_t *answer, size_t attempt)
{
	json_t *existing = json_object_get(answer, "existing");
	if (existing && json_get_flag(c->json, "queue") && !settings_are_of_queue(existing))
		station_refuse(c, JS_QUEUE_IS_STATION);
	else if (existing && attempt == 0)
		station_create_send(c, existing);
	else if (!web_fail_answer(c, answer))
		station_add_groups(c, answer);
}

void work_add_station(struct web_call *c, web_handler_fn *then)
{
	struct station_work *w = work_of(c);
	w->then = then;
	(void)json_array_extend(w->items, json_object_get(c->json, "groups"));
	bool good = !json_get_flag(c->json, "queue") || (w->body = queue_group_changes(&w->settings)) != NULL;
	for (size_t i = 0; good && i < json_array_size(w->items); i++)
		good = group_settings_check_name(
			&w->settings, "groups: ", json_string_value(json_array_get(w->items, i)));
	if (good)
		station_create_send(c, NULL);
	else
		station_refuse_settings(c);
}

void rest_station_add(struct web_call *c) { work_add_station(c, station_added); }

/* ---- change ---- */

static void station_show_changed(struct web_call *c, json_t *found)
{
	json_t *report = station_report_new(c, found), *changed = json_array_get(work_of(c)->results, 0);
	(void)json_object_set(report, "loss", json_object_get(changed, "loss"));
	(void)json_object_set(report, "plan", json_object_get(changed, "plan"));
	web_reply(c, report);
}

static void station_changed(struct web_call *c, json_t *answer)
{
	(void)json_array_append(work_of(c)->results, answer);
	station_read(c, work_station_body(c), station_show_changed);
}

static void station_change_found(struct web_call *c)
{
	struct station_work *w = c->state;
	bool is_station = json_get_flag(w->found, "is_station");
	w->body = work_station_body(c);
	const bool is_dry_run = json_get_flag(c->json, "dry_run"); /* it answers with any loss, and refuses none */
	json_field_set(w->body, "accept_loss", json_boolean(is_dry_run || json_get_flag(c->json, "accept_loss")));
	json_field_set(w->body, "as_protected", json_true());
	if (is_dry_run) json_field_set(w->body, "dry_run", json_true());
	(void)json_object_set(w->body, "expected_plan", json_object_get(c->json, "expected_plan"));
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	if (station_settings_to_update(&w->settings, is_station ? work_infos(w) : NULL, "the station", w->body))
		web_api(c, station_changed, json_incref(w->body), "THEBES.STATION.UPDATE");
	else
		station_refuse_settings(c);
}

void rest_station_change(struct web_call *c)
{
	struct settings *s = &work_of(c)->settings;
	if (!station_settings_are_given(s))
		web_fail(c, 400, "the body has no setting to change");
	else if (!station_settings_check_change(s))
		station_refuse_settings(c);
	else
		work_find(c, true, station_change_found);
}

/* ---- recover and step down ---- */

static void station_show_loss(struct web_call *c)
{
	struct station_work *w = c->state;
	web_reply(c, json_pack("{s:s,s:O}", "station", json_get_text(w->found, "station"), "partitions", w->results));
}

static web_outcome_fn station_recover_answered;

static void station_recover_from(struct web_call *c, size_t part)
{
	struct station_work *w = c->state;
	for (json_t *info; (info = json_array_get(work_infos(w), part)) != NULL; part++) {
		if (!json_get_field(info, "doubt") && !json_get_flag(info, "no_leader")) continue;
		c->timeout_ns = RECOVERY_NS;
		web_api_try(c, station_recover_answered, part, json_incref(c->json), "THEBES.STREAM.%s.%s",
			json_get_flag(c->json, "accept_loss") ? "RECOVER" : "SURVEY", work_stream(w, part));
		return;
	}
	station_show_loss(c);
}

static void station_recover_answered(struct web_call *c, json_t *answer, size_t part)
{
	struct station_work *w = c->state;
	bool has_elected = json_get_flag(json_array_get(work_infos(w), part), "no_leader") &&
			   reply_is_error(answer, JS_BAD_REQUEST);
	if (!has_elected && web_fail_answer(c, answer)) return;
	if (!has_elected) partition_entry_append(w->results, work_stream(w, part), answer);
	station_recover_from(c, part + 1);
}

static void station_recover_found(struct web_call *c, json_t *answer)
{
	work_of(c)->found = json_incref(answer);
	station_recover_from(c, 0);
}

void rest_station_recover(struct web_call *c)
{
	json_t *body = work_station_body(c);
	json_field_set(body, "unambiguous", json_true());
	json_field_set(body, "leaderless", json_true());
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_api(c, station_recover_found, body, "THEBES.STATION.INFO");
}

static void station_stepped_down(struct web_call *c) { station_show_success(c, work_of(c)->found); }

/* A partition that the node leads already stays with it. */
static void station_step_down_found(struct web_call *c)
{
	struct station_work *w = c->state;
	const char *node = json_get_text(c->json, "node");
	for (size_t i = 0; i < json_array_size(work_infos(w)); i++)
		if (!*node || !json_field_is(json_array_get(work_infos(w), i), "cluster.leader", node))
			(void)json_array_append_new(w->items, json_string(work_stream(w, i)));
	if (*node) w->body = json_pack("{s:{s:s}}", "placement", "preferred", node);
	work_on_each(c, "STREAM.LEADER.STEPDOWN", station_stepped_down);
}

void rest_station_step_down(struct web_call *c) { work_find(c, true, station_step_down_found); }

/* ---- the schema ---- */

/* One request changes all partitions. */
static void station_change_schema(struct web_call *c)
{
	struct station_work *w = c->state;
	const char *name = json_get_text(w->found, "station");
	if (json_get_flag(w->found, "is_station"))
		station_name_internal(&w->request, slice_of_str(name), 0);
	else
		buf_append_str(&w->request, name);
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_api(c, NULL, json_incref(w->body), "SCHEMA.%s.%s", w->body ? "ATTACH" : "DETACH", buf_str(&w->request));
}

void rest_station_attach_schema(struct web_call *c)
{
	struct buf token = { 0 }, name = { 0 };
	if (!schema_token_print(c, &token, json_get_text(c->json, "schema"))) return;
	station_name_external(&name, buf_slice(&token), NULL);
	work_of(c)->body = json_pack("{s:s,s:O*}", "schema", buf_str(&name), "mode", json_object_get(c->json, "mode"));
	work_find(c, true, station_change_schema);
	buf_deinit(&token);
	buf_deinit(&name);
}

void rest_station_detach_schema(struct web_call *c) { work_find(c, true, station_change_schema); }

/* ---- the journey of a message ---- */

static void journey_found(struct web_call *c)
{
	struct station_work *w = c->state;
	struct station_ref ref;
	if (web_has(c, "partition")) buf_printf(&w->request, "%llu:", (unsigned long long)web_number(c, "partition"));
	buf_append_str(&w->request, web_text(c, "seq"));
	if (!station_ref_parse(work_infos(w), buf_str(&w->request), &ref)) {
		web_fail(c, 400, "\"%s\" is not the sequence of a message; with several partitions it is PARTITION:SEQ",
			buf_str(&w->request));
		return;
	}
	c->timeout_ns = MANAGE_TIMEOUT_NS;
	web_api(c, NULL,
		json_pack("{s:I,s:I}", "seq", (json_int_t)ref.id, "search", (json_int_t)web_number(c, "search")),
		"THEBES.TRACE.JOURNEY.%s", work_stream(w, ref.part));
}

void rest_message_journey(struct web_call *c) { work_find(c, false, journey_found); }
