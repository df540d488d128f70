/* SPDX-License-Identifier: Apache-2.0 */
/* thebes query: runs a query over the connection, and prints its rows as a table, as JSON or as CSV. */
#include "stations/stations.h"

#include <inttypes.h>
#include <unistd.h>

#include "thebes/query.h"

#define PROGRESS_INTERVAL_NS MILLIS(250)
enum { COLUMN_WIDTH_MAX = 60, OUTPUT_BYTES = 64 * 1024 }; /* a wider cell is whole, and shifts the rest of its line */

/* ---- the request ---- */

/* Returns NULL after an error message. */
static json_t *query_request_new(const struct options *o)
{
	json_t *from = json_array();
	json_t *request = json_pack("{s:o,s:b,s:I}", "from", from, "exact", option_flag(o, "exact"), "max_messages",
		(json_int_t)u64_min(option_number(o, "max-messages"), INT64_MAX));
	for (unsigned i = 0; i < o->arg_count; i++)
		for (struct slice list = slice_of_str(o->args[i]), item; value_next_item(&list, &item);)
			(void)json_array_append_new(from, json_stringn_nocheck((const char *)item.p, item.n));
	if (options_fill_body(o, request) == EXIT_DONE) return request;
	json_decref(request);
	return NULL;
}

/* ---- running ---- */

struct query_watch {
	const struct query *query;
	const struct nats_conn *conn;
	bool shows_progress;
	uint64_t show_ns;
};

static bool query_watch_step(void *arg, json_t *answer)
{
	struct query_watch *w = arg;
	const struct query_progress p = query_progress(w->query);
	(void)answer;
	if (w->shows_progress && clock_ns() >= w->show_ns && p.examined) {
		char line[128];
		(void)snprintf(line, sizeof line,
			"read %" PRIu64 " of %" PRIu64 " messages (%" PRIu64 "%%), %" PRIu64 " match", p.examined,
			p.total, 100 * p.examined / u64_max(p.total, 1), p.matched);
		terminal_replace_line(slice_of_str(line));
		w->show_ns = clock_ns() + PROGRESS_INTERVAL_NS;
	}
	return !w->conn->is_broken;
}

static int query_run_here(struct query *q, struct nats_conn *conn, const struct options *o)
{
	struct query_watch watch = { .query = q, .conn = conn, .shows_progress = isatty(STDERR_FILENO) && !o->json };
	struct api_failure failure;
	const bool has_ended = operation_run(conn, o, query_operation(q), query_watch_step, &watch) != NULL;
	if (watch.shows_progress) terminal_replace_line(SLICE(""));
	if (!has_ended) return cli_fail_conn(o, conn);

	json_t *error = query_error(q);
	if (!error) return EXIT_DONE;
	if (!json_get_field(error, "error.err_code"))
		return cli_fail(o, "%s", json_get_text(error, "error.description"));
	station_failure_of(conn, error, &failure);
	return cli_fail(o, "%s", failure.text);
}

/* ---- printing ---- */

struct query_sheet {
	json_t *columns; /* borrowed */
	size_t *widths;  /* owned: of the widest cell so far */
	bool is_csv, is_for_spreadsheet;
	bool quotes_texts;      /* of this line */
	uint64_t formula_count; /* of the texts that were written without an apostrophe */
	struct buf out, text;
};

/* Returns true if a spreadsheet would evaluate the text. console/lib/spreadsheet.js has the same rule. */
static bool text_is_like_formula(struct slice text)
{
	static const char *const starts[] = { "=", "+", "-", "@", "\t", "\r", "\n", "\uff1d", "\uff0b", "\uff0d",
		"\uff20" };
	while (text.n && (text.p[0] == ' ' || text.p[0] == '"')) text = slice_from(text, 1);
	for (size_t i = 0; i < COUNT_OF(starts); i++)
		if (slice_has_prefix(text, slice_of_str(starts[i]))) return true;
	return false;
}

/* A spreadsheet that divides at semicolons does not notice the quotes of a cell that follows a comma. So it begins a cell
 * after each semicolon and line end. Returns true if a formula would begin at this later byte of the text. */
static bool text_hides_formula_at(struct slice text, size_t at)
{
	const uint8_t before = at ? text.p[at - 1] : 0;
	if (before != ';' && before != '\n' && before != '\r') return false;
	if (text.p[at] == '\n' || text.p[at] == '\r') return false; /* the next line has its own test */
	return text_is_like_formula(slice_from(text, at));
}

/* Returns true for digits that a spreadsheet would change: it drops leading zeros, and rounds to 15 digits. */
static bool text_is_fragile_number(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < '0' || text.p[i] > '9') return false;
	return text.n > 15 || (text.n > 1 && text.p[0] == '0');
}

/* RFC 4180. An empty text has quotes, which NULL has not. */
static void sheet_add_csv_cell(struct query_sheet *s, struct slice text, bool is_text)
{
	struct buf *to = &s->out;
	bool is_like_formula = is_text && text_is_like_formula(text);
	bool is_quoted = text.n == 0 || (s->is_for_spreadsheet && slice_find(text, ';') >= 0) ||
			 (s->quotes_texts && (is_text || text.p[0] == '[' || text.p[0] == '{'));
	for (size_t i = 0; i < text.n; i++) is_quoted |= text.p[i] < ' ' || text.p[i] == ',' || text.p[i] == '"';
	if (is_quoted) buf_append_byte(to, '"');
	if (s->is_for_spreadsheet && (is_like_formula || (is_text && text_is_fragile_number(text))))
		buf_append_byte(to, '\'');
	for (size_t i = 0; i < text.n; i++) {
		const bool hides_formula = text_hides_formula_at(text, i);
		if (hides_formula && s->is_for_spreadsheet) buf_append_byte(to, '\'');
		is_like_formula |= hides_formula;
		if (text.p[i] == '"') buf_append_byte(to, '"');
		buf_append_byte(to, text.p[i]);
	}
	if (is_quoted) buf_append_byte(to, '"');
	s->formula_count += is_like_formula && !s->is_for_spreadsheet;
}

static void sheet_add_table_cell(struct query_sheet *s, size_t column, struct slice text)
{
	size_t start = s->out.n, width = 0;
	buf_append_clean(&s->out, text);
	for (size_t i = start; i < s->out.n; i++) width += (s->out.p[i] & 0xc0) != 0x80;
	s->widths[column] = size_max(s->widths[column], size_min(width, COLUMN_WIDTH_MAX));
	for (; width < s->widths[column] && column + 1 < json_array_size(s->columns); width++)
		buf_append_byte(&s->out, ' ');
}

/* An empty row stands for the names of the columns. */
static void sheet_add_line(struct query_sheet *s, struct slice row)
{
	bool is_heading = row.n == 0;
	for (size_t i = 0; i < json_array_size(s->columns); i++) {
		struct slice text = is_heading ? json_slice(json_array_get(s->columns, i)) : query_cell_take(&row);
		bool is_null = !is_heading && slice_eq(text, SLICE("null"));
		bool is_text = is_heading || slice_has_prefix(text, SLICE("\""));
		buf_clear(&s->text);
		if (!is_heading && is_text && json_string_parse(&text, &s->text)) text = buf_slice(&s->text);
		/* With semicolons the line is one cell, which a minus makes a formula. In quotes, its texts are only data. */
		if (i == 0) s->quotes_texts = s->is_for_spreadsheet && !is_text && slice_has_prefix(text, SLICE("-"));
		if (i > 0) buf_append_str(&s->out, s->is_csv ? "," : "  ");
		if (!s->is_csv)
			sheet_add_table_cell(s, i, is_null ? SLICE("NULL") : text);
		else if (!is_null)
			sheet_add_csv_cell(s, text, is_text);
	}
	buf_append_byte(&s->out, '\n');
}

/* Excel reads a file as UTF-8 only after a byte order mark. */
static void sheet_add_encoding_mark(struct query_sheet *s, const struct query *q)
{
	bool is_ascii = true;
	for (size_t i = 0; is_ascii && i <= query_progress(q).row_count; i++) {
		sheet_add_line(s, i ? query_row(q, i - 1) : SLICE_NULL);
		for (size_t at = 0; at < s->out.n; at++) is_ascii &= s->out.p[at] < 0x80;
		buf_clear(&s->out);
	}
	if (!is_ascii) buf_append_str(&s->out, "\xef\xbb\xbf");
}

static int query_print(const struct query *q, const struct options *o)
{
	size_t count = query_progress(q).row_count;
	struct query_sheet s = { .columns = query_columns(q),
		.is_csv = option_flag(o, "csv") || option_flag(o, "spreadsheet"),
		.is_for_spreadsheet = option_flag(o, "spreadsheet") };
	int status = EXIT_DONE;
	s.widths = mem_zalloc(json_array_size(s.columns) * sizeof *s.widths);
	for (size_t i = 0; i < count && !o->json && !s.is_csv; i++, buf_clear(&s.out))
		sheet_add_line(&s, query_row(q, i));
	if (s.is_for_spreadsheet) sheet_add_encoding_mark(&s, q);
	if (!o->json) sheet_add_line(&s, SLICE_NULL);
	stop_catch_signals();
	for (size_t i = 0; i < count && status == EXIT_DONE; i++) {
		struct slice row = query_row(q, i);
		if (o->json)
			buf_printf(&s.out, "%.*s\n", SLICE_FMT(row));
		else
			sheet_add_line(&s, row);
		if (s.out.n < OUTPUT_BYTES) continue;
		status = output_write(o, buf_slice(&s.out));
		buf_clear(&s.out);
	}
	if (s.out.n) status = output_write(o, buf_slice(&s.out));
	if (s.formula_count)
		cli_warn(o,
			"a spreadsheet would take %" PRIu64 " of these texts for a formula: use --spreadsheet for one",
			s.formula_count);
	mem_free(s.widths);
	buf_deinit(&s.out);
	buf_deinit(&s.text);
	return status;
}

/* JSON has no form for bytes that are not UTF-8, so each has become U+FFFD. */
static bool query_has_replaced_bytes(const struct query *q)
{
	for (size_t i = 0; i < query_progress(q).row_count; i++) {
		struct slice rest = query_row(q, i);
		for (ptrdiff_t at = slice_find(rest, 0xef); at >= 0; at = slice_find(rest, 0xef)) {
			rest = slice_from(rest, (size_t)at + 1);
			if (slice_has_prefix(rest, SLICE("\xbf\xbd"))) return true;
		}
	}
	return false;
}

int cli_query(struct nats_conn *conn, const struct options *o)
{
	if (option_flag(o, "csv") && o->json) return cli_usage_error(o, "give either --csv or --json");
	if (option_flag(o, "spreadsheet") && o->json) return cli_usage_error(o, "give either --spreadsheet or --json");
	json_t *request = query_request_new(o);
	if (!request) return EXIT_USAGE;
	struct query *q = query_new(request, QUERY_CLI_MEMORY_BYTES, hash_bytes(conn->id, sizeof conn->id, 0));
	int status = query_error(q) ? cli_usage_error(o, "%s", json_get_text(query_error(q), "error.description"))
				    : query_run_here(q, conn, o);
	if (status == EXIT_DONE) status = query_print(q, o);
	struct query_progress p = query_progress(q);
	if (status == EXIT_DONE && p.has_more) cli_warn(o, "there are more rows than the first %" PRIu64, p.row_count);
	if (status == EXIT_DONE && query_has_replaced_bytes(q))
		cli_warn(o, "the rows have U+FFFD, which replaces bytes that are not text: `thebes tail --json` keeps "
			    "binary payloads");
	if (status == EXIT_DONE) status = cli_warn_partial(o, p.lack);
	query_free(q);
	return status;
}
