/* SPDX-License-Identifier: Apache-2.0 */
/* The output of `thebes cluster accounts` and `thebes cluster settings`. */
#include "forward.h"

static const char *system_absence_reason(json_t *answer, const json_t *name)
{
	json_t *late = json_get_field(answer, "late");
	if (!late) return "it is down, runs an earlier version, or has not answered in time";
	for (size_t i = 0; i < json_array_size(late); i++)
		if (json_equal(json_array_get(late, i), name))
			return "it is up, but has not answered in time. Its link may be saturated";
	return "it is down, or runs an earlier version";
}

void system_warn_of_missing(const struct options *o, json_t *answer)
{
	json_t *missing = json_get_field(answer, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++) {
		const json_t *name = json_array_get(missing, i);
		cli_warn(o, "node %s is left out: %s", json_string_value(name), system_absence_reason(answer, name));
	}
}

void system_show_account(const struct options *o, json_t *row)
{
	(void)o;
	if (!row) {
		output_line("%-24s %11s %8s %9s %12s %14s %12s", "ACCOUNT", "CONNECTIONS", "STREAMS", "CONSUMERS",
			"MESSAGES", "BYTES", "DEAD LETTERS");
		return;
	}
	const long long reserved = json_get_number(row, "reserved_bytes");
	char removed[64] = "  (removed)";
	if (reserved) (void)snprintf(removed, sizeof removed, "  (removed; reserves %lld bytes)", reserved);
	output_line("%-24s %11lld %8lld %9lld %12lld %14lld %12lld%s%s",
		json_get_text(row, json_get_field(row, "title") ? "title" : "name"),
		json_get_number(row, "connections"), json_get_number(row, "streams"), json_get_number(row, "consumers"),
		json_get_number(row, "messages"), json_get_number(row, "bytes"), json_get_number(row, "dead_letters"),
		json_get_number(row, "measured_streams") < json_get_number(row, "streams") ? "  (incomplete)" : "",
		json_get_flag(row, "is_removed") ? removed : "");
}

static const char *system_setting_of(json_t *nodes, size_t node, const char *key)
{
	const char *value =
		json_string_value(json_object_get(json_get_field(json_array_get(nodes, node), "settings"), key));
	return value ? value : "(unknown key)";
}

/* Prints one line if the nodes agree, else one for each node. */
static void system_show_setting(json_t *nodes, const char *key)
{
	bool differs = false;
	for (size_t i = 1; i < json_array_size(nodes); i++)
		differs |= strcmp(system_setting_of(nodes, i, key), system_setting_of(nodes, 0, key)) != 0;
	if (!differs) output_line("%-44s %s", key, system_setting_of(nodes, 0, key));
	for (size_t i = 0; differs && i < json_array_size(nodes); i++)
		output_line("%-44s %s  (on %s)", key, system_setting_of(nodes, i, key),
			json_get_text(json_array_get(nodes, i), "node"));
}

void system_show_settings(const struct options *o, json_t *answer)
{
	json_t *nodes = json_get_field(answer, "nodes"), *keys = json_object();
	(void)o;
	for (size_t i = 0; i < json_array_size(nodes); i++)
		(void)json_object_update(keys, json_get_field(json_array_get(nodes, i), "settings"));
	for (void *at = json_object_iter(keys); at; at = json_object_iter_next(keys, at))
		system_show_setting(nodes, json_object_iter_key(at));
	json_decref(keys);
}
