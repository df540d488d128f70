/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes clients ls` and `kick`, and the lists of clients in `station info` and `group info`. */
#include "groups/consumer_group.h"
#include "reports.h"

enum { LEFT_LISTED = 20, INFO_ROWS_MAX = 10 };

static void row_print_age(struct buf *to, json_t *row, const char *key)
{
	buf_append_str(to, age_shown(reply_now_ns(NULL) - json_get_time_ns(row, key)).text);
}

static void row_print_state(struct buf *to, json_t *row)
{
	bool is_connected = json_get_flag(row, "connected");
	if (json_get_flag(row, "closed")) {
		buf_append_str(to, "closed with waiting messages");
	} else {
		buf_append_str(to, is_connected ? "active " : "left ");
		row_print_age(to, row, is_connected ? "last_active" : "left");
		buf_append_str(to, " ago");
	}
	if (!is_connected) buf_printf(to, " (%s)", json_get_text(row, "reason"));
	if (json_get_field(row, "slowed_by"))
		buf_printf(to, ", slowed by the quota of its %s", json_get_text(row, "slowed_by"));
}

static void missing_print(struct buf *to, json_t *answer)
{
	json_t *missing = json_object_get(answer, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++)
		buf_printf(to, "%s%s", i ? ", " : "", json_string_value(json_array_get(missing, i)));
}

/* ---- in the information of a station or group ---- */

static void info_print_row(const struct nats_conn *conn, json_t *row)
{
	struct buf text = { 0 };
	buf_printf(&text, "%s: ", *json_get_text(row, "name") ? json_get_text(row, "name") : "(no name)");
	if (*json_get_text(row, "user")) buf_printf(&text, "user %s, ", json_get_text(row, "user"));
	buf_append_str(&text, json_get_text(row, "address"));
	if (conn->info.cluster.n) buf_printf(&text, " at %s", json_get_text(row, "node"));
	if (*json_get_text(row, "client")) buf_printf(&text, ", %s", json_get_text(row, "client"));
	buf_append_str(&text, ", ");
	row_print_state(&text, row);
	output_line("    %s", buf_str(&text));
	buf_deinit(&text);
}

void clients_show(const struct nats_conn *conn, int width, const char *label, json_t *list)
{
	json_t *rows = json_object_get(list, "clients");
	size_t counts[2] = { 0 }, shown[2] = { 0 };
	struct buf missing = { 0 };
	if (!rows) return;
	for (size_t i = 0; i < json_array_size(rows); i++)
		counts[json_get_flag(json_array_get(rows, i), "connected")]++;
	missing_print(&missing, list);
	output_field(width, label, "%s%zu connected%s%s", json_get_field(list, "next") ? "more than " : "",
		counts[true], missing.n ? "; no answer from " : "", buf_str(&missing));
	for (int is_connected = 1; is_connected >= 0; is_connected--) {
		for (size_t i = 0; i < json_array_size(rows); i++) {
			json_t *row = json_array_get(rows, i);
			if (json_get_flag(row, "connected") == is_connected && shown[is_connected]++ < INFO_ROWS_MAX)
				info_print_row(conn, row);
		}
	}
	if (counts[true] > INFO_ROWS_MAX || counts[false] > INFO_ROWS_MAX)
		output_line("    and more: thebes clients ls");
	buf_deinit(&missing);
}

/* ---- ls ---- */

/* Returns the answer, or NULL after an error message. */
static json_t *clients_request(struct nats_conn *conn, const struct options *o, const char *subject, json_t *body)
{
	struct api_failure f;
	json_t *answer = conn->info.thebes.n ? api_exchange(conn, o, json_incref(body), &f, subject) : NULL;
	bool is_unknown =
		!conn->info.thebes.n || json_field_is(answer, "type", "io.nats.jetstream.api.v1.system_response");
	json_decref(body);
	if (answer && !json_get_field(answer, "error")) return answer;
	if (answer) api_failure_of(&f, json_object_get(answer, "error"));
	json_decref(answer);
	(void)cli_fail(o, "%s", is_unknown ? "this server cannot list or close clients: only Thebes can" : f.text);
	return NULL;
}

static void list_init_table(struct table *table, const struct nats_conn *conn)
{
	static const struct column columns[] = { { "NODE", -12, 0 }, { "ID", -6, 0 }, { "NAME", -20, 0 },
		{ "USER", -12, 0 }, { "ADDRESS", -21, COLUMN_OPTIONAL }, { "CLIENT", -16, COLUMN_OPTIONAL },
		{ "ROLE", -8, 0 }, { "STATION", -16, 0 }, { "GROUP", -16, 0 }, { "STATE", 0, COLUMN_PROSE } };
	const size_t first = conn->info.cluster.n ? 0 : 1;
	table_init(table, columns + first, COUNT_OF(columns) - first);
}

static void list_add_row(struct table *table, const struct nats_conn *conn, json_t *row)
{
	static const char *const keys[] = { "name", "user", "address", "client", "role", "station", "group" };
	struct buf state = { 0 };
	row_print_state(&state, row);

	if (conn->info.cluster.n) table_add_optional(table, json_get_text(row, "node"));
	table_add_number(table, json_get_number(row, "id"));
	for (size_t i = 0; i < COUNT_OF(keys); i++) table_add_optional(table, json_get_text(row, keys[i]));
	table_add_buf(table, &state);
	table_end_row(table, "");
}

/* Adds the stream and the consumer that the arguments mean. Returns false after an error message. */
static bool list_set_filter(struct nats_conn *conn, const struct options *o, json_t *body)
{
	struct consumer_group g;
	struct api_failure f = { 0 };
	if (o->arg_count == 0) return true;
	bool is_found = consumer_group_init(&g, conn, o, STATION_FIND_TO_READ);
	if (is_found) json_field_set(body, "stream", json_string(g.station.streams[0]));
	if (is_found && o->arg_count > 1) {
		json_t *result =
			consumer_group_request(&g, REQUEST_GROUP_INFO, consumer_group_body(&g, o->args[1], NULL), &f);
		if (f.code)
			(void)consumer_group_fail(&g, NULL, result, &f);
		else
			json_field_set(body, "group", json_string(json_get_text(result, "consumer")));
		json_decref(result);
	}
	consumer_group_deinit(&g);
	return is_found && !f.code;
}

int cli_clients_ls(struct nats_conn *conn, const struct options *o)
{
	json_t *body = json_pack("{s:i}", "left", LEFT_LISTED), *page = NULL;
	struct buf missing = { 0 };
	size_t count = 0;
	bool has_more = list_set_filter(conn, o, body);

	struct table table;
	list_init_table(&table, conn);
	while (has_more) {
		json_decref(page);
		page = clients_request(conn, o, "THEBES.CLIENTS.LIST", json_incref(body));
		json_t *rows = json_object_get(page, "clients");
		for (size_t i = 0; i < json_array_size(rows); i++, count++) {
			if (o->json)
				(void)output_json(json_array_get(rows, i));
			else
				list_add_row(&table, conn, json_array_get(rows, i));
		}
		if (missing.n == 0) missing_print(&missing, page);
		has_more = json_get_field(page, "next") != NULL;
		if (has_more) json_field_set(body, "from", json_incref(json_get_field(page, "next")));
	}
	table_finish(&table);

	if (missing.n)
		cli_warn(o, "the clients of these nodes are missing, because they did not answer: %s",
			buf_str(&missing));
	if (page && count == 0 && !o->json) output_line("no producers or members are connected, or have left recently");
	int code = page ? EXIT_DONE : EXIT_FAILED;
	buf_deinit(&missing);
	json_decref(page);
	json_decref(body);
	return code;
}

/* ---- kick ---- */

int cli_clients_kick(struct nats_conn *conn, const struct options *o)
{
	uint64_t id;
	if (slice_to_u64(slice_of_str(o->args[0]), &id) != OK || id > INT64_MAX)
		return cli_usage_error(o, "expected the ID of a connection, as `thebes clients ls` shows it");
	if (conn->info.cluster.n && o->arg_count < 2)
		return cli_usage_error(o, "each node numbers its own connections: thebes clients kick ID NODE");
	json_t *body = json_pack(
		"{s:I,s:o}", "id", (json_int_t)id, "node", json_string_nocheck(o->arg_count > 1 ? o->args[1] : ""));
	json_t *answer = clients_request(conn, o, "THEBES.CLIENTS.KICK", body), *row = json_get_field(answer, "kicked");
	if (!answer) return EXIT_FAILED;
	if (o->json)
		(void)output_json(row);
	else
		output_line("closed connection %llu from %s; its client may connect again", (unsigned long long)id,
			json_get_text(row, "address"));
	json_decref(answer);
	return EXIT_DONE;
}
