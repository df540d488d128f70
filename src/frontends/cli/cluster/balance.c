/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes cluster balance`, `thebes cluster drain` and `thebes cluster undrain`. */
#include "forward.h"

#include <stdio.h>

enum { RECENT_LINES_MAX = 10, BALANCE_POLLS_PER_LINE = 10, BLOCKED_POLLS_MIN = 5, LEADER_POLLS_MAX = 50 };

/* ---- balance ---- */

struct metric {
	char text[24];
};

static struct metric metric_of_bytes(json_t *row, const char *key)
{
	static const char *const units[] = { "B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB" };
	struct metric f = { "-" };
	double size = (double)json_get_number(row, key);
	size_t unit = 0;
	for (; size >= 1024; unit++) size /= 1024;
	if (json_get_field(row, key)) (void)snprintf(f.text, sizeof f.text, "%.*f %s", unit > 0, size, units[unit]);
	return f;
}

static void balance_print_nodes(json_t *nodes)
{
	struct buf tags = { 0 };
	static const struct column columns[] = { { "NODE", -20, 0 }, { "STATE", -18, 0 }, { "REPLICAS", 8, 0 },
		{ "LEADERS", 8, 0 }, { "FREE", 10, 0 }, { "RESERVED", 10, 0 },
		{ "TAGS", 0, COLUMN_SPACED | COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(nodes); i++) {
		json_t *node = json_array_get(nodes, i), *list = json_get_field(node, "tags");
		buf_clear(&tags);
		for (size_t k = 0; k < json_array_size(list); k++)
			if (json_is_string(json_array_get(list, k)))
				buf_printf(&tags, "%s%s", k ? ", " : "", json_string_value(json_array_get(list, k)));

		table_add_text(&table, json_get_text(node, "name"));
		table_add_format(&table, "%s%s", json_get_text(node, "state"),
			json_get_flag(node, "drained") ? ", drained" : "");
		table_add_number(&table, json_get_number(node, "replicas"));
		table_add_number(&table, json_get_number(node, "leaders"));
		table_add_text(&table, metric_of_bytes(node, "free_bytes").text);
		table_add_text(&table, metric_of_bytes(node, "reserved_bytes").text);
		table_add_optional(&table, buf_str(&tags));
		table_end_row(&table, "");
	}
	table_finish(&table);

	if (json_array_size(nodes)) (void)putchar('\n');
	buf_deinit(&tags);
}

static void balance_print_settings(json_t *settings)
{
	static const char *const switches[] = { "balance_leaders", "balance_replicas", "follow_tags" };
	for (size_t i = 0; i < COUNT_OF(switches); i++)
		if (!json_get_flag(settings, switches[i])) output_line("healing.%s is off", switches[i]);
	if (json_get_number(settings, "rebuild_after") == 0) output_line("healing.rebuild_after is off");
}

static void balance_print_streams(json_t *answer)
{
	json_t *moving = json_get_field(answer, "moving"), *unplaced = json_get_field(answer, "unplaced");
	json_t *recent = json_get_field(answer, "recent");
	output_line("replicas that are moving: %lld", json_get_number(answer, "moving_count"));
	for (size_t i = 0; i < json_array_size(moving); i++) {
		json_t *row = json_array_get(moving, i);
		output_line("  %s/%s (%s)%s%s%s%s", json_get_text(row, "account"), json_get_text(row, "stream"),
			metric_of_bytes(row, "bytes").text, json_get_field(row, "from") ? " from " : "",
			json_get_text(row, "from"), json_get_field(row, "to") ? " to " : "", json_get_text(row, "to"));
	}
	output_line("replicas without a place: %lld", json_get_number(answer, "unplaced_count"));
	for (size_t i = 0; i < json_array_size(unplaced); i++) {
		json_t *row = json_array_get(unplaced, i);
		output_line("  %s/%s: %s, and %s", json_get_text(row, "account"), json_get_text(row, "stream"),
			json_get_text(row, "reason"), json_get_text(row, "obstacle"));
	}
	if (json_array_size(recent)) output_line("last moves:");
	for (size_t i = 0; i < size_min(json_array_size(recent), RECENT_LINES_MAX); i++) {
		json_t *row = json_array_get(recent, i);
		output_line("  %.19sZ the %s of %s/%s from %s to %s: %s", json_get_text(row, "time"),
			json_get_text(row, "moved"), json_get_text(row, "account"), json_get_text(row, "stream"),
			json_get_text(row, "from"), json_get_text(row, "to"), json_get_text(row, "reason"));
	}
}

void balance_show(const struct options *o, json_t *answer)
{
	(void)o;
	balance_print_nodes(json_get_field(answer, "nodes"));
	balance_print_settings(json_get_field(answer, "settings"));
	balance_print_streams(answer);
}

int balance_verdict(const struct options *o, json_t *answer)
{
	if (json_get_count(answer, "unplaced_count") == 0) return EXIT_DONE;
	return cli_fail(o,
		"not every replica has a place: remove its obstacle, add a node that suits it, or lower the replicas");
}

/* ---- drain ---- */

/* Takes the answer. */
static int drain_end(const struct options *o, json_t *answer)
{
	const char *node = o->args[0];
	long long remaining = json_get_number(answer, "remaining");
	int status = EXIT_DONE;
	(void)json_object_del(answer, "type");
	if (o->json) (void)output_json(answer);
	if (!json_get_flag(answer, "drained"))
		status = cli_fail(o, "the drain of node %s was undone", node);
	else if (remaining && !option_flag(o, "no-wait"))
		status = cli_fail(o,
			"replicas on node %s that cannot move: %lld, among them that of %s. They move when that has "
			"ended; `thebes cluster undrain %s` ends the drain",
			node, remaining, json_get_text(answer, "blocked_because"), node);
	else if (!o->json && remaining)
		output_line("node %s is being drained; replicas that still have to move: %lld", node, remaining);
	else if (!o->json)
		output_line("node %s is empty: stop or remove it, or use it again with `thebes cluster undrain %s`",
			node, node);
	json_decref(answer);
	return status;
}

/* Replicas that cannot move end the command when nothing else is left to do. A leader whose followers are down cannot move
 * either, so leaders are awaited only while their number falls. */
int cli_cluster_drain(struct nats_conn *conn, const struct options *o)
{
	long long shown = -1, leaders_before = -1;
	for (unsigned polls = 0, blocked_polls = 0;; polls++) {
		json_t *answer = cluster_request(
			conn, o, "THEBES.CLUSTER.DRAIN", json_pack("{s:s,s:b}", "peer", o->args[0], "poll", polls > 0));
		if (!answer) return EXIT_FAILED;
		long long remaining = json_get_number(answer, "remaining"),
			  leaders = json_get_number(answer, "leaders");
		bool is_blocked = remaining == json_get_number(answer, "blocked") && leaders == leaders_before;
		blocked_polls = is_blocked ? blocked_polls + 1 : 0;
		leaders_before = leaders;
		if (option_flag(o, "no-wait") || remaining == 0 || !json_get_flag(answer, "drained") ||
			blocked_polls >= (leaders ? LEADER_POLLS_MAX : BLOCKED_POLLS_MIN))
			return drain_end(o, answer);
		if (!o->json && remaining != shown && polls % BALANCE_POLLS_PER_LINE == 0) {
			output_line("replicas that still have to move: %lld", shown = remaining);
			(void)fflush(stdout);
		}
		json_decref(answer);
		cluster_pause(conn);
	}
}
