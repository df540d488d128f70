/* SPDX-License-Identifier: Apache-2.0 */
/* `thebes audit`: fetches the newest matching entries of the audit log, and prints the oldest first. */
#include "command.h"

enum { AUDIT_COUNT_DEFAULT = 100, AUDIT_PAGE_ENTRIES = 200 };

/* Returns the exit code. */
static int audit_prepare(const struct options *o, json_t *body)
{
	if (o->arg_count > 0 && (!*o->args[0] || json_object_set_new(body, "name", json_string(o->args[0])) != 0))
		return cli_usage_error(o, "the name is empty, or is not UTF-8");
	return options_fill_body(o, body);
}

/* Appends the entries, the newest first. */
static int audit_fetch(struct nats_conn *conn, const struct options *o, json_t *body, json_t *entries)
{
	const uint64_t wanted = option_count_limit(o, AUDIT_COUNT_DEFAULT);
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
		if (!is_known) return cli_fail(o, "this server has no audit log: only Thebes has one");
		if (f.code) return cli_fail(o, "%s", f.text);
	}
	return EXIT_DONE;
}

static bool detail_is_duration(struct slice detail)
{
	static const char *const settings[] = { "max_age ", "duplicate_window ", "subject_delete_marker_ttl ",
		"ack_wait ", "backoff ", "inactive_threshold ", "idle_heartbeat ", "max_expires ",
		"priority_timeout " };
	for (size_t i = 0; i < COUNT_OF(settings); i++)
		if (slice_has_prefix(detail, slice_of_str(settings[i]))) return true;
	return false;
}

/* Details such as "max_age 0 -> 60000000000, backoff none -> [1000,2000]" have JetStream's nanoseconds. */
static void details_print(struct buf *to, const char *details)
{
	bool is_duration = detail_is_duration(slice_of_str(details));
	for (const char *at = details; *at;) {
		const size_t digit_count = is_duration ? strspn(at, "0123456789") : 0;
		uint64_t ns;
		if (at[digit_count] != '.' && digit_count && slice_to_u64(slice_of(at, digit_count), &ns) == OK)
			value_print_duration(to, ns);
		else /* also a number that ends in "...", where the log has cut the details */
			buf_append(to, at, size_max(digit_count, 1));
		if (at[0] == ',' && at[1] == ' ') is_duration = detail_is_duration(slice_of_str(at + 2));
		at += size_max(digit_count, 1);
	}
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
	if (json_get_field(entry, "details")) buf_append_str(&what, ": ");
	details_print(&what, json_get_text(entry, "details"));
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
	json_t *body = json_object(), *entries = json_array();
	int code = audit_prepare(o, body);
	if (code == EXIT_DONE) code = audit_fetch(conn, o, body, entries);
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
