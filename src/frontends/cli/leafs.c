/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes leaf ls`. */
#include "forward.h"

#define LEAF_COLUMNS "%-12s %-20s %-6s %-22s %-10s "

static const char *leaf_text(json_t *row, const char *key)
{
	return *json_get_text(row, key) ? json_get_text(row, key) : "-";
}

static void leaf_print_connections(json_t *rows)
{
	struct buf address = { 0 };
	output_line(LEAF_COLUMNS "%-10s %12s %12s", "NODE", "SERVER", "IS", "ADDRESS", "DOMAIN", "UPTIME", "RECEIVED",
		"SENT");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		buf_clear(&address);
		buf_printf(&address, strchr(json_get_text(row, "ip"), ':') ? "[%s]:%lld" : "%s:%lld",
			json_get_text(row, "ip"), json_get_number(row, "port"));
		output_line(LEAF_COLUMNS "%-10s %12lld %12lld", leaf_text(row, "node"), leaf_text(row, "name"),
			json_get_flag(row, "is_spoke") ? "hub" : "spoke", buf_str(&address), leaf_text(row, "domain"),
			leaf_text(row, "uptime"), json_get_number(row, "in_msgs"), json_get_number(row, "out_msgs"));
	}
	buf_deinit(&address);
}

void leaf_show_list(const struct options *o, json_t *list)
{
	json_t *rows = json_object_get(list, "leafs"), *remotes = json_object_get(list, "remotes");
	json_t *missing = json_object_get(list, "missing");
	long long more = json_get_number(list, "total") - (long long)json_array_size(rows);
	if (json_array_size(rows))
		leaf_print_connections(rows);
	else
		output_line("this account has no leaf connections");
	if (more > 0) output_line("and %lld more: see /leafz of each node", more);
	for (size_t i = 0; i < json_array_size(remotes); i++) {
		json_t *remote = json_array_get(remotes, i);
		if (json_get_field(remote, "error"))
			output_line("node %s cannot connect to %s", json_get_text(remote, "node"),
				json_get_text(remote, "error"));
	}
	for (size_t i = 0; i < json_array_size(missing); i++)
		cli_warn(o, "node %s did not answer", json_string_value(json_array_get(missing, i)));
}
