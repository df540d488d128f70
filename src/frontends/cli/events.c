/* SPDX-License-Identifier: Apache-2.0 */
/* The server returns the timeline in pages, newest first, but a terminal is read downwards. `thebes history events` fetches
 * the newest matching events, and prints the oldest first. */
#include "reports.h"

enum { EVENTS_COUNT_DEFAULT = 100, EVENTS_PAGE = 500 };

const char *history_copied_until(const json_t *answer, const char *node)
{
	const json_t *copied = json_object_get(answer, "copied");
	for (size_t i = 0; i < json_array_size(copied); i++)
		if (json_field_is(json_array_get(copied, i), "node", node))
			return json_get_text(json_array_get(copied, i), "until");
	return NULL;
}

static void events_warn_of_nodes(const struct options *o, const json_t *page, json_t *warned)
{
	const json_t *missing = json_object_get(page, "missing");
	for (size_t i = 0; i < json_array_size(missing); i++) {
		const char *node = json_string_value(json_array_get(missing, i));
		if (!node || json_object_get(warned, node)) continue;
		json_field_set(warned, node, json_true());
		const char *until = history_copied_until(page, node);
		if (until)
			cli_warn(o, "the events of node %s are missing after %.19sZ: it is down", node, until);
		else
			cli_warn(o, "the events of node %s are missing: it is down, or records no history", node);
	}
}

/* Appends the events, the newest first. */
static int events_fetch(struct nats_conn *conn, const struct options *o, json_t *body, json_t *events)
{
	const uint64_t wanted = option_count_limit(o, EVENTS_COUNT_DEFAULT);
	json_t *warned = json_object();
	int code = EXIT_DONE;
	for (bool has_more = true; code == EXIT_DONE && has_more && json_array_size(events) < wanted;) {
		struct api_failure f;
		json_field_set(body, "limit",
			json_integer((json_int_t)u64_min(wanted - json_array_size(events), EVENTS_PAGE)));
		json_t *page = api_exchange(conn, o, json_incref(body), &f, "THEBES.HISTORY.EVENTS");
		if (page) api_failure_of(&f, json_object_get(page, "error"));
		if (page && !json_field_is(page, "type", "io.nats.jetstream.api.v1.history_events_response"))
			code = cli_fail(o, "this server has no timeline: only Thebes has one");
		else if (f.code)
			code = cli_fail(o, "%s", f.text);
		(void)json_array_extend(events, json_object_get(page, "events"));
		events_warn_of_nodes(o, page, warned);
		has_more = *json_get_text(page, "next") != '\0';
		json_field_set(body, "before", json_string(json_get_text(page, "next")));
		json_decref(page);
	}
	while (json_array_size(events) > wanted) (void)json_array_remove(events, json_array_size(events) - 1);
	json_decref(warned);
	return code;
}

static bool events_span_accounts(const json_t *events)
{
	const char *first = "";
	for (size_t i = 0; i < json_array_size(events); i++) {
		const char *account = json_get_text(json_array_get(events, i), "account");
		if (!*first) first = account;
		if (*account && strcmp(account, first) != 0) return true;
	}
	return false;
}

static void events_add_row(struct table *table, const json_t *event, bool with_account)
{
	struct buf what = { 0 };
	if (with_account && json_get_field(event, "account"))
		buf_printf(&what, "account %s: ", json_get_text(event, "account"));
	buf_append_str(&what, json_get_text(event, "text"));
	if (json_get_number(event, "count") > 1) buf_printf(&what, " (%lld times)", json_get_number(event, "count"));

	table_add_format(table, "%.19sZ", json_get_text(event, "time"));
	table_add_text(table, json_get_text(event, "severity"));
	table_add_text(table, json_get_text(event, "kind"));
	table_add_buf(table, &what);
	table_end_row(table, "");
	if (*json_get_text(event, "reason"))
		table_add_note(
			table, "%*s %s", table->screen_width ? 11 : 45, "reason:", json_get_text(event, "reason"));
}

int cli_history_events(struct nats_conn *conn, const struct options *o)
{
	json_t *body = json_pack("{s:b}", "join_partitions", !o->json), *events = json_array();
	int code = options_fill_body(o, body);
	if (code == EXIT_DONE) code = events_fetch(conn, o, body, events);
	size_t count = code == EXIT_DONE ? json_array_size(events) : 0;
	const bool with_account = events_span_accounts(events);
	if (code == EXIT_DONE && !o->json && count == 0) output_line("the timeline has no such events");

	static const struct column columns[] = { { "TIME", -20, 0 }, { "SEVERITY", -8, 0 }, { "KIND", -15, 0 },
		{ "WHAT", 0, COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	while (count--) {
		if (o->json)
			(void)output_json(json_array_get(events, count));
		else
			events_add_row(&table, json_array_get(events, count), with_account);
	}
	table_finish(&table);

	json_decref(body);
	json_decref(events);
	return code;
}
