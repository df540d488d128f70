/* SPDX-License-Identifier: Apache-2.0 */
/* The output of `thebes cluster accounts` and `thebes cluster settings`. */
#include "forward.h"

static const char *system_absence_reason(json_t *answer, const json_t *name)
{
	json_t *late = json_get_field(answer, "late");
	if (!late) return "it is down, or has not answered in time";
	for (size_t i = 0; i < json_array_size(late); i++)
		if (json_equal(json_array_get(late, i), name))
			return "it is up, but has not answered in time. Its link may be saturated";
	return "it is down";
}

void system_warn_of_missing(const struct options *o, json_t *answer)
{
	json_t *missing = json_get_field(answer, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++) {
		const json_t *name = json_array_get(missing, i);
		cli_warn(o, "node %s is left out: %s", json_string_value(name), system_absence_reason(answer, name));
	}
}

void system_add_account_row(struct table *table, const struct options *o, json_t *row)
{
	struct buf remark = { 0 };
	(void)o;
	static const struct column columns[] = { { "ACCOUNT", -24, 0 }, { "CONNECTIONS", 11, 0 }, { "STREAMS", 8, 0 },
		{ "CONSUMERS", 9, COLUMN_OPTIONAL }, { "MESSAGES", 12, 0 }, { "BYTES", 14, 0 },
		{ "DEAD LETTERS", 12, COLUMN_OPTIONAL } };
	if (!row) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	const long long reserved = json_get_number(row, "reserved_bytes");
	if (json_get_number(row, "measured_streams") < json_get_number(row, "streams"))
		buf_append_str(&remark, "(incomplete)");
	if (json_get_flag(row, "is_removed"))
		buf_printf(&remark, "  (removed%s%s)", reserved ? "; reserves " : "",
			reserved ? limit_shown(reserved).text : "");

	table_add_text(table, json_get_text(row, json_get_field(row, "title") ? "title" : "name"));
	table_add_number(table, json_get_number(row, "connections"));
	table_add_number(table, json_get_number(row, "streams"));
	table_add_number(table, json_get_number(row, "consumers"));
	table_add_number(table, json_get_number(row, "messages"));
	table_add_size(table, json_get_number(row, "bytes"));
	table_add_number(table, json_get_number(row, "dead_letters"));
	table_end_row(table, buf_str(&remark));
	buf_deinit(&remark);
}

static const char *system_setting_of(json_t *nodes, size_t node, const char *key)
{
	const char *value =
		json_string_value(json_object_get(json_get_field(json_array_get(nodes, node), "settings"), key));
	return value ? value : "(unknown key)";
}

/* Adds one row if the nodes agree, else one for each node. */
static void system_add_setting(struct table *table, json_t *nodes, const char *key)
{
	bool differs = false;
	for (size_t i = 1; i < json_array_size(nodes); i++)
		differs |= strcmp(system_setting_of(nodes, i, key), system_setting_of(nodes, 0, key)) != 0;

	for (size_t i = 0; i < (differs ? json_array_size(nodes) : 1); i++) {
		const char *node = json_get_text(json_array_get(nodes, i), "node");
		table_add_text(table, key);
		table_add_format(table, "%s%s%s%s", system_setting_of(nodes, i, key), differs ? "  (on " : "",
			differs ? node : "", differs ? ")" : "");
		table_end_row(table, "");
	}
}

void system_show_settings(const struct options *o, json_t *answer)
{
	json_t *nodes = json_get_field(answer, "nodes"), *keys = json_object();
	(void)o;
	for (size_t i = 0; i < json_array_size(nodes); i++)
		(void)json_object_update(keys, json_get_field(json_array_get(nodes, i), "settings"));

	static const struct column columns[] = { { "", -44, 0 }, { "", 0, COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (void *at = json_object_iter(keys); at; at = json_object_iter_next(keys, at))
		system_add_setting(&table, nodes, json_object_iter_key(at));
	table_finish(&table);
	json_decref(keys);
}
