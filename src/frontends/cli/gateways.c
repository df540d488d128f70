/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes gateway ls`. */
#include "forward.h"

#define GATEWAY_COLUMNS "%-12s %-16s %-10s %-16s %-12s %-14s "

static const char *gateway_cell(json_t *row, const char *key)
{
	return *json_get_text(row, key) ? json_get_text(row, key) : "-";
}

void gateway_show_list(const struct options *o, json_t *list)
{
	json_t *rows = json_object_get(list, "gateways");
	(void)o;
	if (json_array_size(rows) == 0) {
		output_line("this cluster has no gateways");
		return;
	}
	output_line(GATEWAY_COLUMNS "%7s %12s %12s", "NODE", "CLUSTER", "STATE", "SERVER", "DOMAIN", "ROUND TRIP",
		"INBOUND", "RECEIVED", "SENT");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		output_line(GATEWAY_COLUMNS "%7lld %12lld %12lld", gateway_cell(row, "node"), gateway_cell(row, "name"),
			json_get_flag(row, "connected") ? "connected" : "down", gateway_cell(row, "server"),
			gateway_cell(row, "domain"), gateway_cell(row, "rtt"),
			json_get_number(row, "inbound_connections"), json_get_number(row, "in_msgs"),
			json_get_number(row, "out_msgs"));
	}
	for (size_t i = 0; i < json_array_size(rows); i++) {
		json_t *row = json_array_get(rows, i);
		if (json_get_field(row, "error"))
			output_line("node %s cannot connect to cluster %s at %s", json_get_text(row, "node"),
				json_get_text(row, "name"), json_get_text(row, "error"));
	}
}
