/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes scrub status` and `thebes scrub start`. */
#include "backup/backup.h"
#include "forward.h"

static void seconds_print(struct buf *to, int64_t ns)
{
	buf_append_str(to, age_shown(ns > (int64_t)NS_PER_S ? ns : (int64_t)NS_PER_S).text);
}

static void node_print_state(struct buf *to, json_t *node)
{
	if (json_get_field(node, "current")) {
		buf_printf(to, "verifying, %.0f %% of %s",
			100 * (double)json_get_number(node, "current.bytes") /
				(double)u64_max((uint64_t)json_get_number(node, "current.bytes_total"), 1),
			size_text_of((uint64_t)json_get_number(node, "current.bytes_total")).text);
	} else if (json_get_field(node, "next")) {
		buf_append_str(to, "next pass in ");
		seconds_print(to, json_get_time_ns(node, "next") - reply_now_ns(NULL));
	} else {
		buf_append_str(to, "off");
	}
}

static void node_add_row(struct table *table, json_t *node)
{
	struct buf state = { 0 }, last = { 0 };
	node_print_state(&state, node);
	if (json_get_field(node, "last")) {
		seconds_print(&last, reply_now_ns(NULL) - json_get_time_ns(node, "last.ended"));
		buf_printf(&last, " ago, %s", size_text_of((uint64_t)json_get_number(node, "last.bytes")).text);
	}

	table_add_text(table, json_get_text(node, "node"));
	table_add_buf(table, &state);
	table_add_text(table, last.n ? buf_str(&last) : "none since its start");
	table_add_number(table, json_get_number(node, "findings"));
	table_add_number(table, json_get_number(node, "replicas_repaired"));
	table_end_row(table, "");
	buf_deinit(&last);
}

static void node_print_damage(json_t *node)
{
	const char *name = json_get_text(node, "node");
	if (json_get_field(node, "last_finding"))
		output_line("last finding on %s: %s", name, json_get_text(node, "last_finding"));
	if (json_get_number(node, "replicas_repairing"))
		output_line("replicas that are being repaired on %s: %lld", name,
			json_get_number(node, "replicas_repairing"));
	if (json_get_number(node, "replicas_unrepairable") || json_get_number(node, "unrepaired"))
		output_line("%s has damage that is not repaired: see `thebes doctor`", name);
}

void scrub_show_status(const struct options *o, json_t *answer)
{
	(void)o;
	json_t *nodes = json_object_get(answer, "nodes");
	size_t name_width = 16; /* a server without a server_name has one of 56 characters */
	for (size_t i = 0; i < json_array_size(nodes); i++)
		name_width = u64_max(name_width, strlen(json_get_text(json_array_get(nodes, i), "node")));

	const struct column columns[] = { { "NODE", -(int)name_width, 0 }, { "STATE", -30, 0 }, { "LAST PASS", -30, 0 },
		{ "FINDINGS", 8, 0 }, { "REPAIRED", 9, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.has_empty_heading = true;
	for (size_t i = 0; i < json_array_size(nodes); i++) node_add_row(&table, json_array_get(nodes, i));
	table_finish(&table);

	for (size_t i = 0; i < json_array_size(nodes); i++) node_print_damage(json_array_get(nodes, i));
}

void scrub_show_start(const struct options *o, json_t *answer)
{
	json_t *nodes = json_object_get(answer, "nodes");
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i);
		if (o->arg_count && !json_field_is(node, "node", o->args[0])) continue;
		output_line("%s %s %s at up to %s/s", json_get_text(node, "node"),
			json_get_flag(node, "started") ? "verifies" : "is already verifying",
			size_text_of((uint64_t)json_get_number(node, "current.bytes_total")).text,
			size_text_of((uint64_t)json_get_number(node, "rate")).text);
	}
}

/* Fails if one of the nodes concerned is missing in the answer. */
int scrub_verdict(const struct options *o, json_t *answer)
{
	json_t *missing = json_object_get(answer, "missing");
	int code = EXIT_DONE;
	for (size_t i = 0; i < json_array_size(missing); i++) {
		const char *name = json_string_value(json_array_get(missing, i));
		if (name && (o->arg_count == 0 || strcmp(name, o->args[0]) == 0))
			code = cli_fail(o, "node %s did not answer", name);
	}
	return code;
}

int scrub_prepare_start(const struct options *o, json_t *body)
{
	if (o->arg_count && (!*o->args[0] || json_object_set_new(body, "node", json_string(o->args[0])) != 0))
		return cli_usage_error(o, "that is not the name of a node");
	return EXIT_DONE;
}
