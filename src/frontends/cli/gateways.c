/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes gateway ls`. */
#include "forward.h"

void gateway_show_list(const struct options *o, json_t *list)
{
	json_t *rows = json_object_get(list, "gateways");
	(void)o;
	if (json_array_size(rows) == 0) {
		output_line("this cluster has no gateways");
		return;
	}

	static const struct column columns[] = { { "NODE", -12, 0 }, { "CLUSTER", -16, 0 }, { "STATE", -10, 0 },
		{ "SERVER", -16, 0 }, { "DOMAIN", -12, 0 }, { "ROUND TRIP", -14, 0 }, { "INBOUND", 7, COLUMN_OPTIONAL },
		{ "RECEIVED", 12, COLUMN_OPTIONAL }, { "SENT", 12, COLUMN_OPTIONAL } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		table_add_optional(&table, json_get_text(row, "node"));
		table_add_optional(&table, json_get_text(row, "name"));
		table_add_text(&table, json_get_flag(row, "connected") ? "connected" : "down");
		table_add_optional(&table, json_get_text(row, "server"));
		table_add_optional(&table, json_get_text(row, "domain"));
		table_add_optional(&table, json_get_text(row, "rtt"));
		table_add_number(&table, json_get_number(row, "inbound_connections"));
		table_add_number(&table, json_get_number(row, "in_msgs"));
		table_add_number(&table, json_get_number(row, "out_msgs"));
		table_end_row(&table, "");
	}
	table_finish(&table);

	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (json_get_field(row, "error"))
			output_line("node %s cannot connect to cluster %s at %s", json_get_text(row, "node"),
				json_get_text(row, "name"), json_get_text(row, "error"));
	}
}
