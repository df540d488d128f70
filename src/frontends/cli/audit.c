/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes audit`: fetches the newest matching entries of the audit log, and prints the oldest first. */
#include "cli_internal.h"

enum { AUDIT_COUNT_DEFAULT = 100, AUDIT_PAGE_ENTRIES = 200 };

static bool audit_set_time(json_t *body, const struct options *o, unsigned option, const char *text)
{
	int64_t ns;
	if (!option_is_given(o, option)) return true;
	if (!value_parse_time(text, reply_now_ns(NULL), &ns))
		return cli_usage_error(o, "--%s: \"%s\" is not a time such as 24h, 7d or '2026-03-01 14:30'",
			       cli_options[option].name, text) == EXIT_DONE;
	json_field_set(body, cli_options[option].name, json_time_new(ns));
	return true;
}

/* Returns NULL after cli_usage_error. */
static json_t *audit_body(const struct options *o)
{
	const struct {
		unsigned option;
		const char *key, *text;
	} filters[] = { { OPTION_by, "user", o->by }, { OPTION_action, "action", o->action },
		{ OPTION_kind, "kind", o->kind }, { OPTION_account, "account", o->account } };
	json_t *body = json_object();
	bool is_valid =
		audit_set_time(body, o, OPTION_since, o->since) && audit_set_time(body, o, OPTION_until, o->until);
	for (size_t i = 0; is_valid && i <= COUNT_OF(filters); i++) {
		bool is_name = i == COUNT_OF(filters);
		if (is_name ? o->arg_count == 0 : !option_is_given(o, filters[i].option)) continue;
		json_t *text = json_string(is_name ? o->args[0] : filters[i].text);
		is_valid = json_string_length(text) > 0;
		json_field_set(body, is_name ? "name" : filters[i].key, text);
		if (!is_valid) (void)cli_usage_error(o, "a filter is empty, or is not UTF-8");
	}
	if (is_valid) return body;
	json_decref(body);
	return NULL;
}

/* Appends the entries, the newest first. */
static int audit_fetch(struct nats_conn *conn, const struct options *o, json_t *body, json_t *entries)
{
	uint64_t wanted = !option_is_given(o, OPTION_count) ? AUDIT_COUNT_DEFAULT : o->count ? o->count : UINT64_MAX;
	for (bool has_more = true; has_more && json_array_size(entries) < wanted;) {
		struct api_failure f;
		json_field_set(body, "limit",
			json_integer((json_int_t)u64_min(wanted - json_array_size(entries), AUDIT_PAGE_ENTRIES)));
		json_t *page = api_exchange(conn, o, json_incref(body), &f, "THEBES.AUDIT.LIST");
		bool is_known = !page || json_field_is(page, "type", "io.nats.jetstream.api.v1.audit_list_response");
		if (page) api_failure_of(&f, json_object_get(page, "error"));
		(void)json_array_extend(entries, json_object_get(page, "entries"));
		has_more = json_get_number(page, "next") > 0;
		json_field_set(body, "before", json_integer(json_get_number(page, "next")));
		json_decref(page);
		if (!is_known) return cli_fail(o, "this server has no audit log: it needs a later version of Thebes");
		if (f.code) return cli_fail(o, "%s", f.text);
	}
	return EXIT_DONE;
}

static void audit_add_row(struct table *table, json_t *entry)
{
	struct buf what = { 0 };
	buf_append_str(&what, json_get_text(entry, "kind"));
	if (json_get_field(entry, "group")) buf_printf(&what, " %s", json_get_text(entry, "group"));
	bool is_part = json_get_field(entry, "group") || json_field_is(entry, "kind", "message") ||
		       json_field_is(entry, "kind", "dead-letter");
	if (json_get_field(entry, "name"))
		buf_printf(&what, "%s %s", is_part ? " of" : "", json_get_text(entry, "name"));
	if (json_get_number(entry, "partition") > 1)
		buf_printf(&what, ", partition %lld", json_get_number(entry, "partition"));
	if (json_get_field(entry, "details")) buf_printf(&what, ": %s", json_get_text(entry, "details"));
	if (json_get_number(entry, "count") > 1) buf_printf(&what, " (%lld times)", json_get_number(entry, "count"));
	if (json_get_field(entry, "outcome")) buf_printf(&what, " (outcome %s)", json_get_text(entry, "outcome"));

	table_add_format(table, "%.19sZ", json_get_text(entry, "time"));
	table_add_optional(table, json_get_text(entry, "user"));
	table_add_optional(table, json_get_text(entry, "address"));
	table_add_text(table, json_get_text(entry, "action"));
	table_add_buf(table, &what);
	table_end_row(table, "");
}

int cli_audit(struct nats_conn *conn, const struct options *o)
{
	json_t *body = audit_body(o), *entries = json_array();
	int code = body ? audit_fetch(conn, o, body, entries) : EXIT_USAGE;
	size_t count = code == EXIT_DONE ? json_array_size(entries) : 0;
	if (code == EXIT_DONE && !o->json && count == 0) output_line("the audit log has no such entries");

	static const struct column columns[] = { { "TIME", -20, 0 }, { "USER", -12, 0 }, { "FROM", -21, 0 },
		{ "ACTION", -9, 0 }, { "WHAT", 0, COLUMN_PROSE } };
	struct table table;
	table_init(&table, columns, COUNT_OF(columns));
	while (count--) {
		if (o->json)
			(void)output_json(json_array_get(entries, count));
		else
			audit_add_row(&table, json_array_get(entries, count));
	}
	table_finish(&table);

	json_decref(body);
	json_decref(entries);
	return code;
}
