/* SPDX-License-Identifier: Apache-2.0 */
/* The commands for a cluster: its members and the replicas of its stations, and moving a leader. */
#include "forward.h"
#include "thebes/json.h"
#include "stations/stations.h"

/* ---- status ---- */

static void broken_links_show(const json_t *cluster)
{
	json_t *pair;
	size_t i;
	json_array_foreach(json_object_get(cluster, "broken_links"), i, pair)
	{
		const char *one = json_string_value(json_array_get(pair, 0)),
			   *other = json_string_value(json_array_get(pair, 1));
		if (one && other)
			(void)printf("%s and %s do not reach each other directly: check the network between them\n",
				one, other);
	}
}

/* Returns true if all members are ready. */
static bool nodes_show(const struct options *o, const json_t *cluster)
{
	const char *problem = json_get_text(cluster, "trouble");
	bool is_healthy = *problem == '\0';
	json_t *node;
	size_t i;
	if (o->json) {
		(void)output_json(cluster);
	} else {
		(void)printf("cluster %s, as node %s sees it\n", json_get_text(cluster, "name"),
			json_get_text(cluster, "node"));
		if (*problem) (void)printf("%s\n", problem);
		broken_links_show(cluster);
		(void)putchar('\n');
	}

	static const struct column columns[] = { { "NODE", -32, 0 }, { "STATE", -10, 0 }, { "CATALOGUE", 0, 0 } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	table.has_empty_heading = !o->json;
	json_array_foreach(json_object_get(cluster, "members"), i, node)
	{
		const char *name = json_get_text(node, "name");
		const char *state = json_get_flag(node, "online") ? "not ready" : "offline";
		if (json_get_flag(node, "disk_hangs")) state = "disk hangs";
		const char *role = json_get_flag(node, "voter") ? "voter" : "learner";
		if (strcmp(name, json_get_text(cluster, "leader")) == 0) role = "leader";
		is_healthy &= json_get_flag(node, "ready");
		if (o->json) continue;

		table_add_text(&table, name);
		table_add_text(&table, json_get_flag(node, "ready") ? "ready" : state);
		table_add_text(&table, role);
		table_end_row(&table, "");
	}
	table_finish(&table);
	return is_healthy;
}

/* A node that has no members yet is not upgrading: its new store gets its level when the cluster forms. */
static void upgrade_show(const json_t *cluster, const json_t *format)
{
	if (json_array_size(json_object_get(cluster, "members")) == 0) return;

	long long level = json_integer_value(json_object_get(format, "level")),
		  level_max = json_integer_value(json_object_get(format, "level_max"));
	const char *why = json_get_text(format, "waits_because");
	if (!*why && json_is_true(json_object_get(format, "needs_confirmation")))
		why = "it changes some flows, which `thebes cluster finish-upgrade` lists";
	if (level < level_max)
		(void)printf("\nthe upgrade from format level %lld to %lld is not finished: %s\n", level, level_max,
			*why ? why : "run `thebes cluster finish-upgrade`, or wait 24 hours");
}

/* Returns true if the stream has a leader, and all its replicas are online. */
static bool replicas_show(struct table *table, const struct options *o, const json_t *info)
{
	json_t *cluster = json_object_get(info, "cluster"), *replica;
	const char *name = json_get_text(json_object_get(info, "config"), "name"),
		   *leader = json_get_text(cluster, "leader");
	struct buf others = { 0 };
	bool is_healthy = *leader != '\0';
	size_t i;
	json_array_foreach(json_object_get(cluster, "replicas"), i, replica)
	{
		long long lag = json_integer_value(json_object_get(replica, "lag"));
		buf_printf(&others, "%s%s", i ? ", " : "", json_get_text(replica, "name"));
		is_healthy &= !json_get_flag(replica, "offline");
		if (json_get_flag(replica, "offline"))
			buf_append_str(&others, " (offline)");
		else if (lag)
			buf_printf(&others, " (%lld entries behind)", lag);
	}
	json_t *line = o->json ? json_pack("{s:s,s:O?}", "stream", name, "cluster", cluster) : NULL;
	if (line) {
		(void)output_json(line);
	} else {
		table_add_text(table, name);
		table_add_text(table, *leader ? leader : "none");
		table_add_buf(table, &others);
		table_end_row(table, "");
	}
	json_decref(line);
	buf_deinit(&others);
	return is_healthy;
}

/* Returns false after an error message. */
static bool streams_show(struct nats_conn *conn, const struct options *o, bool *is_healthy)
{
	static const struct column columns[] = { { "STREAM", -32, 0 }, { "LEADER", -10, 0 },
		{ "OTHER REPLICAS", 0, COLUMN_PROSE } };
	bool is_complete = true;
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));

	for (size_t seen = 0, total = 1; seen < total;) {
		json_t *page =
			api_request(conn, o, "STREAM.LIST", json_pack("{s:I}", "offset", (json_int_t)seen), 0, NULL);
		json_t *streams = json_object_get(page, "streams"), *info;
		size_t i, count = json_array_size(streams);
		is_complete = page != NULL;
		if (seen == 0 && count && !o->json) (void)putchar('\n');
		json_array_foreach(streams, i, info) *is_healthy &= replicas_show(&table, o, info);
		seen += count;
		total = count ? (size_t)json_integer_value(json_object_get(page, "total")) : seen;
		json_decref(page);
	}

	table_finish(&table);
	return is_complete;
}

int cli_cluster_status(struct nats_conn *conn, const struct options *o)
{
	json_t *answer = api_request(conn, o, "THEBES.CLUSTER.INFO", NULL, 0, NULL);
	if (!answer) return EXIT_FAILED;
	json_t *cluster = json_object_get(answer, "cluster");
	struct api_failure ignored; /* of a user without that permission */
	json_t *links = api_try(conn, o, NULL, &ignored, "THEBES.CLUSTER.LINKS");
	if (links) {
		(void)json_object_set(cluster, "links", json_object_get(links, "links"));
		(void)json_object_set(cluster, "links_total", json_object_get(links, "total"));
		(void)json_object_set(cluster, "links_missing", json_object_get(links, "missing"));
	}

	bool is_healthy = nodes_show(o, cluster), has_leader = *json_get_text(cluster, "leader") != '\0';
	bool is_system = json_get_flag(answer, "system_account");
	if (!o->json) link_show_summary(o, links);
	json_decref(links);
	if (!o->json) upgrade_show(cluster, json_object_get(answer, "format"));
	json_decref(answer);
	if (is_system && !o->json)
		(void)puts("\nthe system account has no streams: a user of another account sees those of that account");
	if (has_leader && !is_system && !streams_show(conn, o, &is_healthy)) return EXIT_FAILED;
	(void)fflush(stdout);
	return is_healthy ? EXIT_DONE
			  : cli_fail(o, "not every node and stream is in service: see the logs of these nodes");
}

/* ---- step-down ---- */

int cli_cluster_step_down(struct nats_conn *conn, const struct options *o)
{
	struct station_found f;
	struct buf text = { 0 };
	bool is_done = station_find(&f, conn, o, STATION_FIND_TO_ADMINISTER);
	for (unsigned i = 0; is_done && i < f.count; i++) {
		buf_clear(&text);
		buf_printf(&text, "STREAM.LEADER.STEPDOWN.%s", f.streams[i]);
		json_t *body = o->arg_count > 1 ? json_pack("{s:{s:s}}", "placement", "preferred", o->args[1]) : NULL;
		json_t *answer = api_request(conn, o, buf_str(&text), body, 0, NULL);
		is_done = answer != NULL;
		buf_clear(&text);
		station_found_print(&text, &f, f.streams[i]);
		if (is_done && o->json)
			(void)output_json(answer);
		else if (is_done)
			(void)printf("the leader of %s is handing over\n", buf_str(&text));
		json_decref(answer);
	}
	buf_deinit(&text);
	station_found_deinit(&f);
	return is_done ? EXIT_DONE : EXIT_FAILED;
}
