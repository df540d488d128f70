/* SPDX-License-Identifier: Apache-2.0 */
/* The routes of schemas, clients, accounts, alerts and the audit log that are more than a FORWARD_ROUTE. */
#include "manage.h"

#include <stdlib.h>

#include "thebes/alert.h"
#include "thebes/station.h"
#include "thebes/webhook.h"

/* ---- schemas ---- */

void schemas_show_page(struct web_call *c, json_t *answer)
{
	json_t *all = json_object_get(answer, "schemas"), *found = json_array();
	for (size_t i = 0; i < json_array_size(all); i++)
		if (strcasestr(json_get_text(json_array_get(all, i), "name"), web_text(c, "search")))
			(void)json_array_append(found, json_array_get(all, i));
	call_reply_page(c, "schemas", found);
	json_decref(found);
}

void schema_show(struct web_call *c, json_t *answer)
{
	json_t *streams = json_object_get(answer, "streams");
	struct buf station = { 0 };
	for (size_t i = 0; i < json_array_size(streams); i++) {
		json_t *stream = json_array_get(streams, i);
		unsigned partition;
		buf_clear(&station);
		station_name_external(&station, slice_of_str(json_get_text(stream, "name")), &partition);
		json_field_set(
			stream, "station", json_string(partition ? buf_str(&station) : json_get_text(stream, "name")));
	}
	buf_deinit(&station);
	web_reply(c, json_incref(answer));
}

/* ---- clients ---- */

/* Each node has its own position, so the cursor is the text of a JSON object. */
static void clients_show_page(struct web_call *c, json_t *answer)
{
	char *next = json_dumps(json_object_get(answer, "next"), JSON_COMPACT);
	json_field_set(answer, "next", next ? json_string(next) : json_null());
	free(next);
	web_reply(c, json_incref(answer));
}

void rest_clients_list(struct web_call *c)
{
	const char *cursor = web_text(c, "cursor");
	struct js_error e;
	json_t *from = *cursor ? js_json_load(slice_of_str(cursor), &e) : NULL;
	if (*cursor && !from) {
		web_fail(c, 400, "cursor must be the member \"next\" of an earlier answer");
		return;
	}
	json_t *body = call_members(c);
	(void)json_object_del(body, "cursor");
	if (from) json_field_set(body, "from", from);
	if (*web_text(c, "group")) json_field_set(body, "group", consumer_name_new(web_text(c, "group")));
	web_api(c, clients_show_page, body, "THEBES.CLIENTS.LIST");
}

/* ---- accounts ---- */

void accounts_show_page(struct web_call *c, json_t *answer)
{
	web_reply(c, json_pack("{s:I,s:I,s:I,s:O,s:O*}", "total", json_get_number(answer, "total"), "offset",
			     json_get_number(answer, "offset"), "limit", json_get_number(answer, "limit"), "accounts",
			     json_object_get(answer, "objects"), "removed", json_object_get(answer, "removed")));
}

/* ---- alerts ---- */

void alerts_show_page(struct web_call *c, json_t *answer)
{
	web_reply(c, json_pack("{s:I,s:I,s:O}", "total", json_get_number(answer, "total"), "offset",
			     (json_int_t)web_number(c, "offset"), "alerts", json_object_get(answer, "objects")));
}

void alert_show_one(struct web_call *c, json_t *answer)
{
	json_t *alert = json_array_get(json_object_get(answer, "objects"), 0);
	if (alert)
		web_reply(c, json_incref(alert));
	else
		web_fail(c, 404, "there is no alert %s", web_text(c, "alert"));
}

/* A key that the caller has sent is not repeated. */
static void alert_show_stored(struct web_call *c, json_t *answer)
{
	json_t *key = json_object_get(work_of(c)->settings.given, "signing_key");
	bool is_made = json_is_string(key) && !json_object_get(c->json, "signing_key");
	web_reply(c, json_pack("{s:s,s:I,s:O*,s:O*}", "name", web_text(c, "alert"), "revision",
			     json_get_number(answer, "revision"), "signing_key", is_made ? key : NULL, "owner_expires",
			     json_get_field(answer, "owner_expires")));
}

static void fields_add_signing_key(json_t *fields, struct io *io)
{
	uint8_t random[WEBHOOK_KEY_BYTES];
	struct buf text = { 0 };
	io_random(io, random, sizeof random);
	webhook_key_encode(&text, random);
	json_field_set(fields, "signing_key", json_string(buf_str(&text)));
	buf_deinit(&text);
}

/* The server keeps the secrets that a put leaves out, so those of other targets are removed. */
static void fields_settle_secrets(json_t *fields, struct io *io)
{
	bool is_email = json_field_is(fields, "target", "email"),
	     is_webhook = json_field_is(fields, "target", "webhook");
	bool is_pagerduty = json_field_is(fields, "target", "pagerduty"),
	     has_oauth = *json_get_text(fields, "token_url");
	const char *const foreign[] = { is_email || is_pagerduty ? "url" : NULL,
		is_email && !has_oauth ? NULL : "password", is_webhook ? NULL : "signing_key" };
	for (size_t i = 0; i < COUNT_OF(foreign); i++)
		if (foreign[i] && !json_object_get(fields, foreign[i])) json_field_set(fields, foreign[i], json_null());
	if (is_webhook && *json_get_text(fields, "url") && !json_object_get(fields, "signing_key"))
		fields_add_signing_key(fields, io);
}

static void alert_store(struct web_call *c, json_t *expected_revision)
{
	static const char *const durations[] = { "for", "quiet", "interval", "backup_age", "region_lag" };
	struct settings *s = &work_of(c)->settings;
	for (size_t i = 0; i < COUNT_OF(durations); i++) {
		uint64_t ns;
		if (!json_object_get(s->given, durations[i])) continue;
		if (!settings_duration(s, durations[i], &ns)) {
			web_fail_field(c, s->field, buf_slice(&s->problem));
			return;
		}
		json_field_set(s->given, durations[i], json_integer((json_int_t)ns));
	}
	(void)json_object_del(s->given, "expected_revision");
	fields_settle_secrets(s->given, c->parts->io);
	c->timeout_ns = WEB_TIMEOUT_NS;
	web_api(c, alert_show_stored,
		json_pack("{s:O,s:O*}", "fields", s->given, "expected_revision", expected_revision),
		"THEBES.OBJECT.PUT.alert.%s", web_text(c, "alert"));
}

void rest_alert_put(struct web_call *c) { alert_store(c, json_object_get(c->json, "expected_revision")); }

static void alert_change_found(struct web_call *c, json_t *answer)
{
	json_t *alert = json_array_get(json_object_get(answer, "objects"), 0);
	json_t *expected = json_object_get(c->json, "expected_revision");
	struct settings *s = &work_of(c)->settings;
	if (!alert) {
		web_fail(c, 404, "there is no alert %s", web_text(c, "alert"));
		return;
	}
	json_decref(s->given);
	s->given = alert_fields_patch(alert, c->json);
	alert_store(c, expected ? expected : json_object_get(alert, "revision"));
}

void rest_alert_change(struct web_call *c)
{
	web_api(c, alert_change_found, json_pack("{s:s}", "name", web_text(c, "alert")), "THEBES.OBJECT.STATUS.alert");
}

/* ---- backups ---- */

void backup_show_last(struct web_call *c, json_t *list)
{
	json_t *record = json_array_get(json_object_get(list, "objects"), 0), *last = json_object_get(record, "fields");
	if (last) json_field_set(last, "verified", json_string(json_get_text(record, "changed")));
	if (last) json_field_set(last, "user", json_string(json_get_text(record, "changed_by")));
	web_reply(c, json_pack("{s:O*}", "last", last));
}

/* ---- the audit log and the timeline ---- */

static void call_forward_with_range(struct web_call *c, const char *request)
{
	static const char *const bounds[] = { "since", "until" };
	json_t *body = call_members(c);
	for (size_t i = 0; i < COUNT_OF(bounds) && !web_has_ended(c); i++) {
		int64_t ns;
		(void)json_object_del(body, bounds[i]);
		if (*web_text(c, bounds[i]) && call_parse_time(c, bounds[i], web_text(c, bounds[i]), &ns))
			json_field_set(body, bounds[i], json_time_new(ns));
	}
	if (!web_has_ended(c)) web_api(c, NULL, json_incref(body), "%s", request);
	json_decref(body);
}

void rest_audit_list(struct web_call *c) { call_forward_with_range(c, "THEBES.AUDIT.LIST"); }
void rest_history_events(struct web_call *c) { call_forward_with_range(c, "THEBES.HISTORY.EVENTS"); }
