/* SPDX-License-Identifier: Apache-2.0 */
/* The output of `thebes quota set`, `ls` and `rm`. */
#include "forward.h"

const struct noun quota_noun = {
	.words = "a quota",
	.refusals = { { JS_OBJECT_NOT_FOUND, "there is no such quota: `thebes quota ls` lists them" } },
};

int quota_prepare_set(const struct options *o, json_t *body)
{
	if (json_get_field(body, "msgs_per_sec") || json_get_field(body, "bytes_per_sec") ||
		json_get_field(body, "refuse"))
		return EXIT_DONE;
	return cli_usage_error(o, "give --msgs-per-sec, --bytes-per-sec, --refuse or --no-refuse");
}

/* Appends "500 messages and 1MiB a second", and returns false if there is no rate. */
static bool quota_print_rates(struct buf *to, json_t *rates)
{
	const long long msgs = json_get_number(rates, "msgs_per_sec"), bytes = json_get_number(rates, "bytes_per_sec");
	if (msgs) buf_printf(to, "%lld message%s%s", msgs, msgs == 1 ? "" : "s", bytes ? " and " : "");
	if (bytes % 1024)
		buf_append_str(to, limit_shown(bytes).text);
	else if (bytes)
		limit_print_size(to, (uint64_t)bytes);
	if (msgs || bytes) buf_append_str(to, " a second");
	return msgs || bytes;
}

void quota_show_change(const struct options *o, json_t *answer)
{
	struct buf who = { 0 }, own = { 0 }, effective = { 0 };
	if (json_get_field(answer, "user")) buf_printf(&who, "user %s of ", json_get_text(answer, "user"));
	buf_printf(&who, "account %s", json_get_text(answer, "account"));
	const bool is_set = quota_print_rates(&own, answer);
	const bool is_limited = quota_print_rates(&effective, json_get_field(answer, "effective"));

	if (is_set)
		output_line("%s may publish %s to each node%s", buf_str(&who), buf_str(&own),
			json_get_flag(answer, "refuse") ? "; further messages are refused" : "");
	else
		output_line("removed the quota of %s", buf_str(&who));
	if (is_limited && !slice_eq(buf_slice(&own), buf_slice(&effective)))
		cli_warn(o, "another quota limits it to %s: see `thebes quota ls`", buf_str(&effective));
	if (is_set && !json_get_flag(answer, "refuse") && json_get_flag(answer, "effective.refuse"))
		cli_warn(o, "another quota makes it refuse messages: see `thebes quota ls`");
	buf_deinit(&who);
	buf_deinit(&own);
	buf_deinit(&effective);
}

void quota_add_row(struct table *table, const struct options *o, json_t *row)
{
	(void)o;
	static const struct column columns[] = { { "ACCOUNT", -20, 0 }, { "USER", -20, 0 }, { "MSGS/S", 10, 0 },
		{ "BYTES/S", 10, 0 }, { "SET BY", -8, COLUMN_SPACED }, { "SLOWED", 6, 0 } };
	if (!row) {
		table_add_columns(table, columns, COUNT_OF(columns));
		return;
	}

	table_add_text(table, json_get_text(row, "account"));
	table_add_text(table, json_get_field(row, "user") ? json_get_text(row, "user") : "(all)");
	limit_add_cell(table, json_get_field(row, "msgs_per_sec"), false);
	limit_add_cell(table, json_get_field(row, "bytes_per_sec"), true);
	table_add_text(table, json_get_text(row, "source"));
	table_add_number(table, json_get_number(row, "slowed"));
	table_end_row(table, json_get_flag(row, "refuse") ? "refuses" : "");
}
