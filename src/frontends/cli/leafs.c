/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes leaf ls`. */
#include "forward.h"

static void leaf_print_connections(json_t *rows)
{
	static const struct column columns[] = { { "NODE", -12, 0 }, { "SERVER", -20, 0 }, { "IS", -6, 0 },
		{ "ADDRESS", -22, 0 }, { "DOMAIN", -10, 0 }, { "UPTIME", -10, 0 }, { "RECEIVED", 12, COLUMN_OPTIONAL },
		{ "SENT", 12, COLUMN_OPTIONAL } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		const char *ip = json_get_text(row, "ip");
		table_add_optional(&table, json_get_text(row, "node"));
		table_add_optional(&table, json_get_text(row, "name"));
		table_add_text(&table, json_get_flag(row, "is_spoke") ? "hub" : "spoke");
		table_add_format(&table, strchr(ip, ':') ? "[%s]:%lld" : "%s:%lld", ip, json_get_number(row, "port"));
		table_add_optional(&table, json_get_text(row, "domain"));
		table_add_optional(&table, json_get_text(row, "uptime"));
		table_add_number(&table, json_get_number(row, "in_msgs"));
		table_add_number(&table, json_get_number(row, "out_msgs"));
		table_end_row(&table, "");
	}
	table_finish(&table);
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
