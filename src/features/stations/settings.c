/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and writes settings by their rows, and the settings of groups. */
#include "settings.h"

#include "thebes/base/values.h"
#include "thebes/consumer_rate.h"
#include "thebes/expr.h"
#include "thebes/station.h"
#include "thebes/station_messages.h"
#include "thebes/station_requests.h"

void settings_deinit(struct settings *s)
{
	json_decref(s->given);
	buf_deinit(&s->problem);
}

const char *settings_name(const struct settings *s, const char *key)
{
	return s->are_options ? setting_find(key)->option : key;
}

uint64_t settings_number(const struct settings *s, const char *key)
{
	return settings_have(s, key) ? (uint64_t)json_get_number(s->given, key) : setting_default(setting_find(key));
}

bool settings_refuse(struct settings *s, const char *key, const char *format, ...)
{
	va_list ap;
	va_start(ap, format);
	s->field = key;
	buf_clear(&s->problem);
	buf_vprintf(&s->problem, format, ap);
	va_end(ap);
	return false;
}

static bool duration_of(json_t *value, uint64_t *ns)
{
	*ns = (uint64_t)json_integer_value(value);
	return json_is_integer(value) || value_parse_duration(slice_of_str(json_string_value(value)), ns);
}

bool settings_duration(struct settings *s, const char *key, uint64_t *ns)
{
	return duration_of(json_object_get(s->given, key), ns) ||
	       settings_refuse(
		       s, key, "%s: \"%s\" is not a duration such as 30s, 5m or 7d", key, json_get_text(s->given, key));
}

/* Replaces the items by nanoseconds. */
static bool settings_parse_delays(struct settings *s, const struct setting *row)
{
	json_t *items = json_incref(json_object_get(s->given, row->key)), *delays = json_array();
	const char *name = settings_name(s, row->key);
	bool good =
		json_array_size(items) <= row->items_max ||
		settings_refuse(s, row->key, "%s has more than %u delays; the last one repeats", name, row->items_max);
	for (size_t i = 0; good && i < json_array_size(items); i++) {
		json_t *item = json_array_get(items, i);
		uint64_t ns;
		if (duration_of(item, &ns) && (ns == 0 || (ns >= NS_PER_MS && ns <= RETRY_DELAY_MAX_NS)))
			(void)json_array_append_new(delays, json_integer((json_int_t)ns));
		else if (json_is_string(item))
			good = settings_refuse(s, row->key,
				"%s: \"%s\" is not a duration from 1ms to 366d, or 0s; an example: 10s,1m,10m", name,
				json_string_value(item));
		else
			good = settings_refuse(s, row->key,
				"%s: a delay is 1ms to 366d, or 0s, and a number counts nanoseconds; write \"10s\" for "
				"seconds",
				name);
	}
	json_field_set(s->given, row->key, delays);
	json_decref(items);
	return good;
}

bool settings_parse(struct settings *s, const struct setting *table)
{
	for (const struct setting *row = table; row->key; row++) {
		const char *text = json_string_value(json_object_get(s->given, row->key));
		uint64_t number = 0;
		if (row->type == SETTING_DURATIONS && row->metadata && settings_have(s, row->key) &&
			!settings_parse_delays(s, row))
			return false;
		if (!text || (row->type != SETTING_DURATION && row->type != SETTING_SIZE)) continue;
		if (row->type == SETTING_DURATION && !settings_duration(s, row->key, &number)) return false;
		if (row->type == SETTING_SIZE && !value_parse_size(slice_of_str(text), &number))
			return settings_refuse(
				s, row->key, "%s: \"%s\" is not a size such as 512, 64KiB or 1G", row->key, text);
		json_field_set(s->given, row->key, json_integer((json_int_t)number));
	}
	return true;
}

void settings_give_default(struct settings *s, const char *key)
{
	const struct setting *row = setting_find(key);
	if (settings_have(s, key)) return;
	if (row->type == SETTING_FLAG)
		json_field_set(s->given, key, json_boolean(*row->fallback));
	else if (setting_is_numeric(row))
		json_field_set(s->given, key, json_integer((json_int_t)setting_default(row)));
	else
		json_field_set(s->given, key, json_string(row->fallback));
}

void changes_remove_unset(json_t *changes, const char *key)
{
	if (config_metadata(changes, key)) return;
	if (!json_object_get(changes, "metadata")) json_field_set(changes, "metadata", json_object());
	json_field_set(json_object_get(changes, "metadata"), key, json_null());
}

/* ---- settings in a configuration ---- */

/* A setting that is off, or has its first word, has no key. */
static void setting_write_metadata(const struct setting *row, json_t *value, json_t *config)
{
	struct buf text = { 0 };
	json_int_t number = json_integer_value(value);
	if (row->type == SETTING_WORD && slice_eq_str(json_slice(value), setting_absent(row))) return;
	if (json_is_string(value))
		buf_append_str(&text, json_string_value(value));
	else if (json_is_true(value))
		buf_append_str(&text, "on");
	else if (number && row->type == SETTING_DURATION)
		duration_print(&text, number);
	else if (number)
		buf_append_u64(&text, (uint64_t)number);
	else if (row->zero_word)
		buf_append_str(&text, row->zero_word);
	for (size_t i = 0; i < json_array_size(value); i++) {
		if (i) buf_append_byte(&text, ',');
		duration_print(&text, json_integer_value(json_array_get(value, i)));
	}
	if (text.n) config_set_metadata(config, row->metadata, buf_str(&text));
	buf_deinit(&text);
}

void settings_write(const struct settings *s, const struct setting *table, json_t *config, bool is_change)
{
	for (const struct setting *row = table; row->key; row++) {
		json_t *value = json_object_get(s->given, row->key);
		if (!value || row->has_writer || (is_change && !SETTING_IS_CHANGEABLE(row->change))) continue;
		if (row->member && (is_change || !json_is_false(value)))
			json_field_set(config, row->member, json_incref(value));
		if (row->metadata) setting_write_metadata(row, value, config);
		if (row->metadata && is_change) changes_remove_unset(config, row->metadata);
	}
}

static json_t *delays_read(const char *text)
{
	struct retry_delays delays;
	if (!text || !retry_delays_parse(slice_of_str(text), &delays)) return NULL;
	json_t *items = json_array();
	for (size_t i = 0; i < delays.count; i++) (void)json_array_append_new(items, json_integer(delays.ns[i]));
	return items;
}

/* Both return NULL for a setting that answers leave out. */
static json_t *setting_read_metadata(const struct setting *row, json_t *config)
{
	const char *text = config_metadata(config, row->metadata);
	uint64_t number = 0;
	if (row->type == SETTING_FLAG) return json_boolean(slice_eq_str(SLICE("on"), text));
	if (row->type == SETTING_WORD && !text && !row->has_writer) return json_string(setting_absent(row));
	if (row->type == SETTING_DURATIONS) return delays_read(text);
	if (!setting_is_numeric(row)) return json_string(text);
	if (text && row->zero_word && strcmp(text, row->zero_word) == 0) return json_integer(0);
	bool is_set = text && setting_parse_number(row, slice_of_str(text), &number) && number;
	return json_integer((json_int_t)(is_set ? number : setting_absent_number(row)));
}

static json_t *setting_read_member(const struct setting *row, json_t *config)
{
	json_t *value = json_object_get(config, row->member);
	json_int_t number = json_integer_value(value);
	if (setting_is_numeric(row)) return json_integer(number > 0 ? number : 0); /* JetStream has -1 for no limit */
	return json_is_false(value) ? NULL : json_incref(value);
}

static bool setting_applies(const struct setting *row, json_t *settings)
{
	if (row->needs_word) return json_field_is(settings, row->needs, row->needs_word);
	return !row->needs || json_object_get(settings, row->needs);
}

void settings_read(json_t *to, const struct setting *table, json_t *config)
{
	for (const struct setting *row = table; row->key; row++) {
		if ((!row->member && !row->metadata) || !setting_applies(row, to)) continue;
		json_t *value = row->member ? setting_read_member(row, config) : setting_read_metadata(row, config);
		if (value) json_field_set(to, row->key, value);
	}
}

/* ---- the position of a group ---- */

bool position_parse_from(struct position *p, const char *text)
{
	*p = (struct position) { .kind = strcmp(text, "new") == 0 ? POSITION_NEW : POSITION_FIRST };
	if (p->kind == POSITION_NEW || strcmp(text, "first") == 0 || strcmp(text, "all") == 0) return true;
	p->kind = POSITION_SEQUENCE;
	return slice_to_u64(slice_of_str(text), &p->seq) == OK && p->seq >= 1 && p->seq <= INT64_MAX;
}

struct position position_at_time(int64_t unix_ns)
{
	return (struct position) { .kind = unix_ns > 0 ? POSITION_TIME : POSITION_FIRST, .time_ns = unix_ns };
}

void position_apply(const struct position *p, json_t *config)
{
	static const char *const policies[] = { [POSITION_FIRST] = "all",
		[POSITION_NEW] = "new",
		[POSITION_SEQUENCE] = "by_start_sequence",
		[POSITION_TIME] = "by_start_time" };
	(void)json_object_del(config, "opt_start_seq");
	(void)json_object_del(config, "opt_start_time");
	json_field_set(config, "deliver_policy", json_string(policies[p->kind]));
	if (p->kind == POSITION_SEQUENCE) json_field_set(config, "opt_start_seq", json_integer((json_int_t)p->seq));
	if (p->kind == POSITION_TIME) json_field_set(config, "opt_start_time", json_time_new(p->time_ns));
}

/* ---- the settings of a group ---- */

bool group_settings_check_name(struct settings *s, const char *where, const char *name)
{
	return !station_name_problem(slice_of_str(name)) ||
	       settings_refuse(s, nullptr,
		       "%s\"%s\" is not a group name. Only alphanumeric characters are allowed, and between them '_', "
		       "'-' and '.'; at most %d",
		       where, name, STATION_NAME_MAX);
}

static const char *option_word(const struct settings *s) { return s->are_options ? "option " : ""; }

static bool backoff_configure(json_t *config, struct settings *s)
{
	json_t *items = json_object_get(s->given, "backoff"), *delays = json_array();
	json_field_set(config, "backoff", delays);
	for (size_t i = 0; i < json_array_size(items); i++) {
		json_t *item = json_array_get(items, i);
		uint64_t ns;
		if (!duration_of(item, &ns) || ns < NS_PER_MS)
			return settings_refuse(s, "backoff",
				"%s%s: \"%s\" is not a duration of 1ms or more; an example: 10s,1m,10m", option_word(s),
				settings_name(s, "backoff"),
				json_is_string(item) ? json_string_value(item) : "a number");
		(void)json_array_append_new(delays, json_integer((json_int_t)ns));
	}
	if (json_array_size(delays))
		(void)json_object_set(config, "ack_wait", json_array_get(delays, 0));
	else
		json_field_set(config, "backoff", json_null());
	return true;
}

/* The server checks the name of a header. */
static bool ordered_by_configure(json_t *config, struct settings *s)
{
	const char *by = json_field_is(s->given, "ordered_by", "key") ? "header:" KEY_HEADER
								      : json_get_text(s->given, "ordered_by");
	bool is_none = strcmp(by, "none") == 0;
	if (!is_none && strcmp(by, "subject") != 0 && !slice_has_prefix(slice_of_str(by), SLICE("header:")))
		return settings_refuse(s, "ordered_by", "%s%s: \"%s\" is not key, subject, header:NAME or none",
			option_word(s), settings_name(s, "ordered_by"), by);
	config_set_metadata(config, GROUP_ORDERED_BY_KEY, is_none ? NULL : by);
	changes_remove_unset(config, GROUP_ORDERED_BY_KEY);
	return true;
}

/* An empty text removes the filter. */
static bool where_check(struct settings *s)
{
	const char *text = json_get_text(s->given, "where");
	struct expr_error error;
	struct expr *x = expr_compile(slice_of_str(text), EXPR_CONDITION, &error);
	if (*text && !x)
		return settings_refuse(
			s, "where", "%s: column %u: %s", settings_name(s, "where"), error.column, error.reason);
	expr_free(x);
	return true;
}

static bool changes_configure(json_t *config, struct settings *s)
{
	uint64_t ack_wait_ns = settings_number(s, "ack_wait"), deliveries = settings_number(s, "max_deliveries");
	if (settings_have(s, "ack_wait") && json_array_size(json_object_get(s->given, "backoff")))
		return settings_refuse(s, "ack_wait",
			"%s and %s both set the wait for an acknowledgement: use one of them",
			settings_name(s, "ack_wait"), settings_name(s, "backoff"));
	if (ack_wait_ns < NS_PER_MS)
		return settings_refuse(s, "ack_wait", "%s must be 1ms or more", settings_name(s, "ack_wait"));
	if (deliveries > INT32_MAX)
		return settings_refuse(
			s, "max_deliveries", "%s is too large; 0 means no limit", settings_name(s, "max_deliveries"));
	settings_write(s, group_settings, config, true);
	if (settings_have(s, "ack_wait"))
		json_field_set(config, "backoff", json_null()); /* it would override the wait */
	if (settings_have(s, "max_deliveries"))
		json_field_set(config, "max_deliver", json_integer(deliveries ? (json_int_t)deliveries : -1));
	if (settings_have(s, "backoff") && !backoff_configure(config, s)) return false;
	const char *rate = json_get_text(s->given, "rate");
	if (*rate && !group_rate_interval_ns(slice_of_str(rate)))
		return settings_refuse(s, "rate", "%s: \"%s\" is not " GROUP_RATE_FORM, settings_name(s, "rate"), rate);
	if (settings_number(s, "per_key") && settings_have(s, "ordered_by") &&
		!json_field_is(s->given, "ordered_by", "none"))
		return settings_refuse(s, "per_key", "%s and %s both limit the messages of a key: use one of them",
			settings_name(s, "per_key"), settings_name(s, "ordered_by"));
	if (settings_have(s, "where") && !where_check(s)) return false;
	return !settings_have(s, "ordered_by") || ordered_by_configure(config, s);
}

json_t *group_settings_changes(struct settings *s)
{
	json_t *changes = json_object();
	if (settings_parse(s, group_settings) && changes_configure(changes, s)) return changes;
	json_decref(changes);
	return NULL;
}

json_t *group_pause_until(int64_t now_ns, uint64_t pause_ns)
{
	bool has_end = pause_ns > 0 && pause_ns <= SECONDS(UINT64_C(36500) * 86400);
	return has_end ? json_time_new(now_ns + (int64_t)pause_ns) : json_string(GROUP_PAUSED_FOR_EVER);
}
