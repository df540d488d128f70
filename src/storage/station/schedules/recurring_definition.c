/* SPDX-License-Identifier: Apache-2.0 */
/* The definition of a recurring job: its checks, its message, and its members in a list. */
#include "schedules/recurring_internal.h"

#include "thebes/expr_time.h"
#include "thebes/js_json.h"
#include "thebes/json_writer.h"
#include "thebes/own_headers.h"
#include "thebes/station_keys.h"

const char *recurring_name_problem(const char *name)
{
	const size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");
	return n == 0 || n > RECURRING_NAME_BYTES_MAX || name[n] || *name == '-' || strspn(name, "0123456789") == n
		       ? "name must have 1 to 128 letters, digits, '_' and '-', not only digits, and no '-' at first"
		       : NULL;
}

bool recurring_timing_read(const json_t *definition, struct schedule_timing *out, struct js_error *e)
{
	const struct slice zone = json_get_slice(definition, "time_zone");
	const char *problem = crontab_parse(&out->pattern, json_get_slice(definition, "cron"));
	out->zone = (struct time_zone) { 0 };
	if (problem) return js_error_set(e, JS_RECURRING_INVALID, "cron %s", problem);
	if (zone.n && !expr_zone_init(&out->zone, zone))
		return js_error_set(e, JS_RECURRING_INVALID, "time_zone must be %s", expr_zone_expected);
	return true;
}

/* ---- the message ---- */

void recurring_payload_set(json_t *definition, struct slice payload)
{
	struct buf text = { 0 };
	if (payload.n == 0) return;
	if (utf8_is_valid(payload) && slice_find(payload, 0) < 0) {
		buf_append_slice(&text, payload);
	} else {
		base64_encode(&text, payload);
		json_field_set(definition, "encoding", json_string("base64"));
	}
	json_field_set(definition, "payload", json_string(buf_str(&text)));
	buf_deinit(&text);
}

static bool recurring_payload_print(struct buf *to, const json_t *definition)
{
	if (json_field_is(definition, "encoding", "base64"))
		return base64_decode(to, json_get_slice(definition, "payload"));
	buf_append_slice(to, json_get_slice(definition, "payload"));
	return !json_get_field(definition, "encoding") || json_field_is(definition, "encoding", "utf8");
}

/* The server sets some of these. The others would refuse every firing but one, or put it off. */
static bool recurring_header_is_reserved(struct slice key)
{
	static const char *const names[] = { "Nats-Msg-Id", "msg-id", KEY_HEADER, DELAY_HEADER, DELIVER_AT_HEADER,
		RECURRING_NAME_HEADER, RECURRING_DUE_HEADER };
	static const char *const prefixes[] = { "Nats-Schedule", "Nats-Expected-", "Nats-Batch-" };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (slice_eq_nocase(key, slice_of_str(names[i]))) return true;
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_eq_nocase(slice_first(key, size_min(key.n, strlen(prefixes[i]))), slice_of_str(prefixes[i])))
			return true;
	return false;
}

static bool recurring_header_append(struct buf *to, struct slice key, const json_t *value)
{
	return json_is_string(value) && slice_find(json_slice(value), 0) < 0 &&
	       header_append(to, header_name_normal(key), json_slice(value));
}

static bool recurring_headers_print(struct buf *to, const json_t *definition, struct js_error *e)
{
	json_t *headers = json_object_get(definition, "headers"), *value;
	const struct slice key = json_get_slice(definition, "key");
	const char *name;
	json_object_foreach(headers, name, value)
	{
		bool is_valid = json_is_array(value) || recurring_header_append(to, slice_of_str(name), value);
		for (size_t i = 0; is_valid && i < json_array_size(value); i++)
			is_valid = recurring_header_append(to, slice_of_str(name), json_array_get(value, i));
		if (!is_valid)
			return js_error_set(
				e, JS_RECURRING_INVALID, "headers must have valid names, and texts of one line");
		if (recurring_header_is_reserved(slice_of_str(name)))
			return js_error_set(e, JS_RECURRING_INVALID, "headers cannot have %.60s%s", name,
				slice_eq_nocase(slice_of_str(name), SLICE(KEY_HEADER)) ? ": give it as the key" : "");
	}
	if (key.n == 0) return true;
	const bool has_blank_end = strchr(" \t", key.p[0]) || strchr(" \t", key.p[key.n - 1]);
	return (!has_blank_end && recurring_header_append(to, SLICE(KEY_HEADER), json_object_get(definition, "key"))) ||
	       js_error_set(e, JS_RECURRING_INVALID, "key must not contain line breaks, or begin or end with a blank");
}

const json_t *recurring_given_job_id(const json_t *definition)
{
	json_t *headers = json_object_get(definition, "headers"), *value;
	const char *name;
	json_object_foreach(headers, name, value)
	{
		if (slice_eq_nocase(slice_of_str(name), SLICE(JOB_ID_HEADER)))
			return json_is_array(value) ? json_array_get(value, 0) : value;
	}
	return NULL;
}

void recurring_job_id_print(struct buf *to, const json_t *definition)
{
	const json_t *given = recurring_given_job_id(definition);
	if (given)
		buf_append_slice(to, json_slice(given));
	else if (json_field_is(definition, "overlap", "skip"))
		buf_printf(to, "schedule:%s", json_get_text(definition, "name"));
}

bool station_takes_recurring_id(const struct station *s, struct slice id)
{
	return !job_id_problem(id) && stream_config_has_job_ids(stream_config(s->stream));
}

bool recurring_skips_overlap(const struct station *s, const json_t *definition)
{
	struct buf id = { 0 };
	recurring_job_id_print(&id, definition);
	const bool skips = station_takes_recurring_id(s, buf_slice(&id));
	buf_deinit(&id);
	return skips;
}

/* The message id also finds a firing in a restored or promoted station, which lacks the positions of origins. */
void recurring_message_print(const json_t *definition, int64_t due_ns, struct buf *header, struct buf *payload)
{
	struct buf due = { 0 }, id = { 0 }, job_id = { 0 };
	time_print(&due, due_ns);
	buf_printf(&id, "schedule:%s:%s", json_get_text(definition, "name"), buf_str(&due));
	(void)recurring_payload_print(payload, definition);
	(void)recurring_headers_print(header, definition, &(struct js_error) { 0 });
	if (!recurring_given_job_id(definition)) recurring_job_id_print(&job_id, definition);
	if (job_id.n) (void)header_append(header, SLICE(JOB_ID_HEADER), buf_slice(&job_id));
	(void)header_append(header, SLICE(RECURRING_NAME_HEADER), json_get_slice(definition, "name"));
	(void)header_append(header, SLICE(RECURRING_DUE_HEADER), buf_slice(&due));
	(void)header_append(header, SLICE("Nats-Msg-Id"), buf_slice(&id));
	buf_deinit(&job_id);
	buf_deinit(&due);
	buf_deinit(&id);
}

/* ---- checks ---- */

static bool recurring_members_check(const json_t *given, struct js_error *e)
{
	static const char *const texts[] = { "name", "cron", "time_zone", "payload", "encoding", "key", "overlap" };
	const json_t *headers = json_object_get(given, "headers");
	size_t known = headers != NULL;
	if (headers && !json_is_object(headers))
		return js_error_set(e, JS_RECURRING_INVALID, "headers must be an object");
	for (size_t i = 0; i < COUNT_OF(texts); i++) {
		const json_t *value = json_object_get(given, texts[i]);
		if (value && !json_is_string(value))
			return js_error_set(e, JS_RECURRING_INVALID, "%s must be a text", texts[i]);
		known += value != NULL;
	}
	if (known != json_object_size(given))
		return js_error_set(e, JS_RECURRING_INVALID,
			"it has only name, cron, time_zone, payload, encoding, headers, key and overlap");
	if (json_get_field(given, "overlap") && !json_field_is(given, "overlap", "allow") &&
		!json_field_is(given, "overlap", "skip"))
		return js_error_set(e, JS_RECURRING_INVALID, "overlap must be allow or skip");
	const char *problem = recurring_name_problem(json_get_text(given, "name"));
	return !problem || js_error_set(e, JS_RECURRING_INVALID, "%s", problem);
}

/* A definition is stored in the units of Go, which has none above hours. The duration follows `prefix`. */
static void recurring_days_to_hours(json_t *object, const char *key, const char *prefix)
{
	const struct slice text = json_get_slice(object, key);
	if (!slice_has_prefix(text, slice_of_str(prefix))) return;
	const struct slice duration = slice_from(text, strlen(prefix));
	int64_t ns;
	if (!duration_has_days(duration) || duration_parse(duration, &ns) != OK) return;

	struct buf hours = { 0 };
	buf_append_str(&hours, prefix);
	duration_print(&hours, ns);
	json_field_set(object, key, json_string(buf_str(&hours)));
	buf_deinit(&hours);
}

json_t *recurring_definition_new(const json_t *given, struct js_error *e)
{
	struct schedule_timing timing = { 0 };
	struct buf header = { 0 }, payload = { 0 };
	json_t *definition = NULL;
	if (recurring_members_check(given, e) && recurring_timing_read(given, &timing, e) &&
		recurring_headers_print(&header, given, e) &&
		(recurring_payload_print(&payload, given) ||
			js_error_set(
				e, JS_RECURRING_INVALID, "encoding must be utf8 or base64, and fit the payload")) &&
		(header.n + payload.n <= RECURRING_BYTES_MAX ||
			js_error_set(e, JS_RECURRING_INVALID, "payload and headers have at most %d bytes",
				RECURRING_BYTES_MAX))) {
		definition = json_pack(
			"{s:s,s:s}", "name", json_get_text(given, "name"), "cron", json_get_text(given, "cron"));
		if (*json_get_text(given, "time_zone") &&
			!slice_eq_nocase(json_get_slice(given, "time_zone"), SLICE("UTC")))
			json_field_set(definition, "time_zone", json_string(json_get_text(given, "time_zone")));
		if (*json_get_text(given, "key"))
			json_field_set(definition, "key", json_string(json_get_text(given, "key")));
		if (json_field_is(given, "overlap", "skip")) json_field_set(definition, "overlap", json_string("skip"));
		if (json_object_size(json_get_field(given, "headers")))
			json_field_set(definition, "headers", json_deep_copy(json_get_field(given, "headers")));
		recurring_payload_set(definition, buf_slice(&payload));
		recurring_days_to_hours(definition, "cron", "@every ");
		recurring_days_to_hours(json_object_get(definition, "headers"), "Nats-TTL", "");
	}
	time_zone_deinit(&timing.zone);
	buf_deinit(&header);
	buf_deinit(&payload);
	return definition;
}

/* ---- lists ---- */

void recurring_record_print(struct buf *b, const struct station *s, struct slice text, bool with_content)
{
	static const char *const times[] = { "due", "last" };
	json_t *record = json_loadb((const char *)text.p, text.n, 0, NULL);
	const json_t *definition = json_object_get(record, "definition");
	struct buf payload = { 0 };
	(void)recurring_payload_print(&payload, definition);
	json_put_text(b, "name", json_get_slice(definition, "name"));
	json_put_text(b, "schedule", json_get_slice(definition, "cron"));
	if (json_get_field(definition, "time_zone"))
		json_put_text(b, "time_zone", json_get_slice(definition, "time_zone"));
	if (s && recurring_skips_overlap(s, definition)) json_put_str(b, "overlap", "skip");
	if (json_get_count(record, "skipped")) json_put_u64(b, "skipped", json_get_count(record, "skipped"));
	json_put_u64(b, "bytes", payload.n);
	for (size_t i = 0; i < COUNT_OF(times); i++) {
		if (json_get_number(record, times[i]) <= 0) continue;
		json_key(b, times[i]);
		js_json_time_print(b, json_get_number(record, times[i]));
	}
	if (with_content && json_is_object(definition)) {
		json_key(b, "definition");
		(void)json_dump_append(b, definition, JSON_COMPACT);
	}
	buf_deinit(&payload);
	json_decref(record);
}
