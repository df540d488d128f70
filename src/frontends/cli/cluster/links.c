/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster links`, whose table `thebes cluster status` has too. */
#include "forward.h"

enum { SUMMARY_HEALTHY_SPOKES_MAX = 20 };

static void link_print_bytes(struct buf *b, json_int_t bytes)
{
	if (bytes < 1024)
		buf_printf(b, "%lld B", bytes);
	else if (bytes < 1024LL * 1024)
		buf_printf(b, "%.1f KiB", (double)bytes / 1024);
	else
		buf_printf(b, "%.1f MiB", (double)bytes / 1024 / 1024);
}

static void link_add_row(struct table *table, const json_t *row)
{
	static const char *const notes[][2] = { { "account", "account " }, { "carrier", "through " }, { "error", "" } };
	struct buf rtt = { 0 }, backlog = { 0 }, rest = { 0 };
	if (json_get_field(row, "rtt")) buf_printf(&rtt, "%.1f ms", (double)json_get_number(row, "rtt") / 1e6);
	link_print_bytes(&backlog, json_get_number(row, "backlog_bytes"));
	for (size_t i = 0; i < COUNT_OF(notes); i++)
		if (*json_get_text(row, notes[i][0]))
			buf_printf(&rest, "%s%s%s", rest.n ? "; " : "", notes[i][1], json_get_text(row, notes[i][0]));

	table_add_text(table, json_get_text(row, "kind"));
	table_add_text(table, json_get_text(row, "node"));
	table_add_text(table, json_get_text(row, "peer"));
	table_add_text(table, json_get_text(row, "state"));
	table_add_optional(table, buf_str(&rtt));
	table_add_buf(table, &backlog);
	table_add_number(table, json_get_number(row, "dropped_msgs"));
	table_end_row(table, buf_str(&rest));
	buf_deinit(&rtt);
	buf_deinit(&rest);
}

static bool link_is_healthy_spoke(const json_t *row)
{
	return json_field_is(row, "kind", "leaf") && json_field_is(row, "state", "ok") &&
	       !json_get_field(row, "address");
}

/* Returns the number of links that it leaves out. */
static json_int_t link_show_table(const json_t *list, size_t healthy_spokes_max)
{
	const json_t *rows = json_object_get(list, "links");
	json_int_t left_out = json_get_number(list, "total");
	size_t healthy_spokes = 0;

	static const struct column columns[] = { { "LINK", -8, 0 }, { "FROM", -16, 0 }, { "TO", -24, 0 },
		{ "STATE", -10, 0 }, { "ROUND TRIP", 10, 0 }, { "BACKLOG", 10, 0 }, { "DROPPED", 8, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		if (link_is_healthy_spoke(row) && healthy_spokes++ >= healthy_spokes_max) continue;
		link_add_row(&table, row);
		left_out--;
	}
	table_finish(&table);
	return left_out;
}

void link_show_list(const struct options *o, json_t *list)
{
	(void)o;
	if (json_array_size(json_object_get(list, "links")) == 0) {
		output_line("there are no links to other servers");
		return;
	}

	const json_int_t left_out = link_show_table(list, SIZE_MAX);
	if (left_out > 0) output_line("and %lld more; those in trouble are listed first", left_out);
}

void link_show_summary(const struct options *o, json_t *list)
{
	const json_t *missing = json_object_get(list, "missing");
	if (json_array_size(json_object_get(list, "links"))) {
		(void)putchar('\n');
		const json_int_t left_out = link_show_table(list, SUMMARY_HEALTHY_SPOKES_MAX);
		if (left_out > 0) output_line("and %lld more: see `thebes cluster links`", left_out);
	}

	for (size_t i = 0; i < json_array_size(missing); i++)
		cli_warn(o, "the links of node %s are missing: it has not answered",
			json_string_value(json_array_get(missing, i)));
}
