/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes stan ls`. */
#include "command.h"

enum { STAN_COLUMNS_MAX = 8 };

static const struct stan_table {
	const char *list;
	struct {
		const char *title, *key;
		int width; /* negative: aligned to the left */
	} columns[STAN_COLUMNS_MAX];
} stan_tables[] = {
	{ "clients", { { "CLIENT", "id", -24 }, { "USER", "user", -16 }, { "SUBSCRIPTIONS", "subscriptions", 13 } } },
	{ "channels", { { "CHANNEL", "name", -24 }, { "STATION", "station", -28 }, { "MESSAGES", "messages", 10 },
			      { "BYTES", "bytes", 12 }, { "FIRST", "first_seq", 10 }, { "LAST", "last_seq", 10 },
			      { "SUBSCRIPTIONS", "subscriptions", 13 } } },
	{ "subscriptions",
		{ { "CHANNEL", "channel", -24 }, { "CLIENT", "client", -16 }, { "QUEUE", "queue", -12 },
			{ "DURABLE", "durable", -12 }, { "STATE", "offline", -7 }, { "SENT", "last_sent", 10 },
			{ "UNACKED", "unacknowledged", 8 }, { "WAITING", "waiting", 10 } } },
};

static void stan_add_cell(struct table *table, const char *key, const json_t *value)
{
	if (json_is_boolean(value))
		table_add_text(table, json_is_true(value) ? "offline" : "active");
	else if (!json_is_integer(value))
		table_add_optional(table, json_is_string(value) ? json_string_value(value) : "");
	else if (strcmp(key, "bytes") == 0)
		table_add_size(table, json_integer_value(value));
	else
		table_add_number(table, json_integer_value(value));
}

static void stan_print_table(const struct stan_table *t, json_t *rows)
{
	struct table table;
	table_init(&table, NULL, 0);
	for (size_t k = 0; k < STAN_COLUMNS_MAX && t->columns[k].title; k++)
		table_add_columns(&table, &(struct column) { t->columns[k].title, t->columns[k].width, 0 }, 1);

	for (size_t i = 0; i < json_array_size(rows); i++) {
		for (size_t k = 0; k < table.columns.count; k++)
			stan_add_cell(
				&table, t->columns[k].key, json_object_get(json_array_get(rows, i), t->columns[k].key));
		table_end_row(&table, "");
	}
	table_finish(&table);
	if (json_array_size(rows) == 0) output_line("no %s", t->list);
}

/* Joins the pages. Returns NULL after an error message. */
static json_t *stan_fetch(struct nats_conn *conn, const struct options *o)
{
	json_t *all = NULL;
	for (json_int_t offset = 0, most = 1; most > 0; offset += most) {
		json_t *body = json_pack("{s:I,s:s*}", "offset", offset, "channel", o->arg_count ? o->args[0] : NULL);
		json_t *page = api_request(conn, o, "THEBES.STAN.LIST", body, 0, NULL);
		bool has_more = false;
		if (!page) {
			json_decref(all);
			return NULL;
		}
		for (size_t i = 0; i < COUNT_OF(stan_tables); i++) {
			json_t *rows = json_object_get(page, stan_tables[i].list);
			json_int_t count = (json_int_t)json_array_size(rows);
			if (all) (void)json_array_extend(json_object_get(all, stan_tables[i].list), rows);
			if (offset + count >= json_get_number(json_object_get(page, "total"), stan_tables[i].list))
				continue;
			has_more = true;
			most = count;
		}
		if (!all) all = json_incref(page);
		json_decref(page);
		if (!has_more) break;
	}
	return all;
}

int cli_stan_ls(struct nats_conn *conn, const struct options *o)
{
	if (!conn->info.thebes.n)
		return cli_fail(o, "only Thebes has this list: see /streaming on the monitoring port");
	json_t *all = stan_fetch(conn, o);
	if (!all) return EXIT_FAILED;
	bool is_on = *json_get_text(all, "cluster_id") != '\0';
	(void)json_object_del(all, "type");
	if (is_on && o->json) (void)output_json(all);
	for (size_t i = 0; is_on && !o->json && i < COUNT_OF(stan_tables); i++) {
		if (i) output_line("%s", "");
		stan_print_table(&stan_tables[i], json_object_get(all, stan_tables[i].list));
	}
	json_decref(all);
	return is_on ? EXIT_DONE : cli_fail(o, "NATS Streaming is off: start the server with -cid NAME");
}
