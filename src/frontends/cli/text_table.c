/* SPDX-License-Identifier: Apache-2.0 */
/* A person needs aligned columns, whatever the names are, and a script needs the layout that it was written for. So a
 * terminal gets rows only when their widths are known, and a pipe gets them at once. */
#include "output.h"

#include "thebes/json.h"

enum {
	TABLE_PAGE_LINES = 1000, /* bounds the memory; each page has its own layout and heading */
	TABLE_GAP = 2,
	TABLE_PROSE_WIDTH_MIN = 24, /* with less room, prose goes below its row */
	TABLE_PROSE_INDENT = 4,
};

/* An item of table.lines is a note, which is a text, or a row, which is an array of its cells and then its remark. */
static size_t row_cell_count(const json_t *row) { return json_array_size(row) - 1; }
static struct slice row_text_at(const json_t *row, size_t i) { return json_slice(json_array_get(row, i)); }
static struct slice row_remark(const json_t *row) { return row_text_at(row, row_cell_count(row)); }

/* Returns NULL if the table has no titles. */
static json_t *table_heading_new(const struct table *t)
{
	bool has_title = false;
	for (size_t i = 0; i < t->columns.count; i++) has_title |= *t->columns.items[i].title != '\0';
	if (!has_title) return NULL;

	json_t *row = json_copy(t->titles);
	(void)json_array_append_new(row, json_string(""));
	return row;
}

static void table_write(const struct table *t, struct buf *line)
{
	(void)fprintf(t->to, "%s\n", buf_str(line));
	buf_deinit(line);
}

/* ---- in a pipe ---- */

static void table_pipe_line(const struct table *t, const json_t *row)
{
	struct buf line = { 0 }, clean = { 0 };
	if (json_is_string(row)) buf_append_slice(&line, json_slice(row));
	if (json_is_array(row)) buf_printf(&line, "%*s", t->indent, "");

	for (size_t i = 0; json_is_array(row) && i < row_cell_count(row); i++) {
		const struct column *c = &t->columns.items[i];
		const bool is_last = i + 1 == row_cell_count(row);
		if (i) buf_append_str(&line, c->flags & COLUMN_SPACED ? "  " : " ");
		buf_printf(&line, "%*.*s", is_last && c->width < 0 ? 0 : c->width, SLICE_FMT(row_text_at(row, i)));
	}
	if (json_is_array(row) && row_remark(row).n) buf_printf(&line, "  %.*s", SLICE_FMT(row_remark(row)));

	buf_append_clean(&clean, buf_slice(&line));
	table_write(t, &clean);
	buf_deinit(&line);
}

static void table_pipe_heading(const struct table *t)
{
	json_t *heading = table_heading_new(t);
	if (heading) table_pipe_line(t, heading);
	json_decref(heading);
}

/* ---- on a terminal ---- */

struct layout {
	size_t count; /* of the columns before the prose */
	struct {
		size_t width;
		bool is_hidden;
	} * columns; /* owned */
};

static size_t layout_width(const struct layout *l, const struct table *t)
{
	size_t width = 0;
	for (size_t i = 0; i < l->count; i++)
		if (!l->columns[i].is_hidden) width += (width ? TABLE_GAP : 0) + l->columns[i].width;
	return (size_t)t->indent + width;
}

/* Sizes the columns for their cells, except for names wider than `name_width_max`. Returns true if they fit, and leave
 * the room `reserve`. */
static bool layout_fit(struct layout *l, const struct table *t, size_t name_width_max, size_t reserve)
{
	for (size_t i = 0; i < l->count; i++) {
		const bool has_names = t->columns.items[i].width <= 0 && !(t->columns.items[i].flags & COLUMN_OPTIONAL);
		l->columns[i].is_hidden = false;
		l->columns[i].width = terminal_text_width(slice_of_str(t->columns.items[i].title));
		for (size_t k = 0; k < json_array_size(t->lines); k++) {
			const json_t *row = json_array_get(t->lines, k);
			if (!json_is_array(row) || i >= row_cell_count(row)) continue;
			const size_t width = terminal_text_width(row_text_at(row, i));
			if (width <= size_min(name_width_max, t->name_width_max) || !has_names)
				l->columns[i].width = size_max(l->columns[i].width, width);
		}
	}

	for (size_t i = l->count; i-- > 0 && layout_width(l, t) + reserve > t->screen_width;)
		l->columns[i].is_hidden = t->columns.items[i].flags & COLUMN_OPTIONAL;
	return layout_width(l, t) + reserve <= t->screen_width;
}

/* Returns the room that the prose needs to begin in the lines of its rows. */
static size_t layout_prose_room(const struct layout *l, const struct table *t)
{
	size_t width = 0;
	for (size_t k = 0; k < json_array_size(t->lines); k++) {
		const json_t *row = json_array_get(t->lines, k);
		if (!json_is_array(row)) continue;
		width = size_max(width, terminal_text_width(row_remark(row)));
		if (row_cell_count(row) > l->count)
			width = size_max(width, terminal_text_width(row_text_at(row, l->count)));
	}
	return width ? TABLE_GAP + size_min(width, TABLE_PROSE_WIDTH_MIN) : 0;
}

static void layout_init(struct layout *l, const struct table *t)
{
	static const size_t name_widths[] = { SIZE_MAX, 48, 32, 20 /* a point in time */ };
	l->count = t->columns.count - (t->columns.items[t->columns.count - 1].flags & COLUMN_PROSE ? 1 : 0);
	l->columns = mem_zalloc(t->columns.count * sizeof *l->columns);

	const size_t reserve = layout_prose_room(l, t);
	for (size_t i = 0; i < COUNT_OF(name_widths); i++)
		if (layout_fit(l, t, name_widths[i], reserve) || layout_fit(l, t, name_widths[i], 0)) return;
	(void)layout_fit(l, t, SIZE_MAX, 0); /* the terminal wraps the lines */
}

/* Moves the end of the line from the position `from` to `to`, on a new line if it has passed the gap before that. */
static void line_move(struct buf *line, size_t from, size_t to)
{
	const bool has_passed = from > 0 && from + TABLE_GAP > to;
	buf_printf(line, "%s%*s", has_passed ? "\n" : "", (int)(has_passed ? to : to - from), "");
}

static void table_print_prose(const struct table *t, struct buf *line, size_t end, size_t start, struct slice prose)
{
	const size_t room = t->screen_width - size_min(start, t->screen_width);
	if (room < size_min(terminal_text_width(prose), TABLE_PROSE_WIDTH_MIN)) {
		start = (size_t)t->indent + TABLE_PROSE_INDENT;
		end = t->screen_width;
	}
	line_move(line, end, start);
	terminal_wrap(line, prose, start, t->screen_width);
}

static void table_print_row(const struct table *t, const struct layout *l, const json_t *row)
{
	struct buf line = { 0 }, prose = { 0 };
	size_t end = 0, start = (size_t)t->indent; /* of the text so far, and of the next column */
	for (size_t i = 0; i < size_min(l->count, row_cell_count(row)); i++) {
		if (l->columns[i].is_hidden) continue;
		const struct slice text = row_text_at(row, i);
		const size_t width = terminal_text_width(text);
		size_t at = t->columns.items[i].width > 0 ? start + l->columns[i].width - width : start;
		if (width > l->columns[i].width && at + width > t->screen_width && end > 0) {
			at = (size_t)t->indent +
			     TABLE_PROSE_INDENT; /* a long name that does not fit here begins a line */
			end = t->screen_width;
		}
		start += l->columns[i].width + TABLE_GAP;
		if (text.n == 0) continue;

		line_move(&line, end, at);
		buf_append_slice(&line, text);
		end = at + width;
	}

	if (row_cell_count(row) > l->count) buf_append_slice(&prose, row_text_at(row, l->count));
	if (row_remark(row).n) buf_printf(&prose, "%s%.*s", prose.n ? "  " : "", SLICE_FMT(row_remark(row)));
	if (prose.n) table_print_prose(t, &line, end, start, buf_slice(&prose));
	table_write(t, &line);
	buf_deinit(&prose);
}

static void table_print_note(const struct table *t, struct slice note)
{
	struct buf line = { 0 };
	while (line.n < note.n && note.p[line.n] == ' ') buf_append_byte(&line, ' ');
	terminal_wrap(&line, slice_from(note, line.n), line.n, t->screen_width);
	table_write(t, &line);
}

static void table_print_hidden(const struct table *t, const struct layout *l)
{
	struct buf note = { 0 };
	for (size_t i = 0; i < l->count; i++)
		if (l->columns[i].is_hidden)
			buf_printf(&note, "%s%s", note.n ? ", " : "(a wider terminal also shows ",
				t->columns.items[i].title);
	if (note.n == 0) return;

	buf_append_byte(&note, ')');
	table_print_note(t, buf_slice(&note));
	buf_deinit(&note);
}

static void table_print_page(struct table *t)
{
	struct layout l;
	json_t *heading = table_heading_new(t);
	layout_init(&l, t);
	if (heading && l.count < t->columns.count) { /* the title of the prose does not get a line of its own */
		const size_t end = layout_width(&l, t) + TABLE_GAP + terminal_text_width(row_text_at(heading, l.count));
		if (end > t->screen_width) (void)json_array_remove(heading, l.count);
	}
	if (heading) table_print_row(t, &l, heading);

	for (size_t i = 0; i < json_array_size(t->lines); i++) {
		const json_t *line = json_array_get(t->lines, i);
		if (json_is_string(line))
			table_print_note(t, json_slice(line));
		else
			table_print_row(t, &l, line);
	}
	table_print_hidden(t, &l);

	(void)json_array_clear(t->lines);
	json_decref(heading);
	mem_free(l.columns);
}

/* ---- rows ---- */

/* A terminal's text is escaped before it is measured. */
static json_t *table_text_new(const struct table *t, struct slice text)
{
	struct buf shown = { 0 };
	if (t->screen_width)
		terminal_append_inert(&shown, text);
	else
		buf_append_slice(&shown, text);

	json_t *value = json_stringn_nocheck(buf_str(&shown), shown.n);
	buf_deinit(&shown);
	return value;
}

void table_init(struct table *t, const struct column *columns, size_t count)
{
	*t = (struct table) { .to = stdout, .screen_width = terminal_width(), .name_width_max = SIZE_MAX };
	t->titles = json_array();
	t->cells = json_array();
	t->lines = json_array();
	table_add_columns(t, columns, count);
}

void table_add_columns(struct table *t, const struct column *columns, size_t count)
{
	ASSERT(t->row_count == 0);
	for (size_t i = 0; i < count; i++) {
		json_t *title = table_text_new(t, slice_of_str(columns[i].title));
		(void)json_array_append_new(t->titles, title);
		array_push(&t->columns, columns[i])->title = json_string_value(title);
	}
}

void table_finish(struct table *t)
{
	const bool is_only_heading = t->has_empty_heading && t->row_count == 0;
	if (t->screen_width && (json_array_size(t->lines) || is_only_heading)) table_print_page(t);
	if (!t->screen_width && is_only_heading) table_pipe_heading(t);

	array_deinit(&t->columns);
	json_decref(t->titles);
	json_decref(t->cells);
	json_decref(t->lines);
}

static void table_add_line(struct table *t, json_t *line /* taken */)
{
	if (t->screen_width) {
		if (json_array_size(t->lines) == TABLE_PAGE_LINES) table_print_page(t);
		(void)json_array_append(t->lines, line);
	} else {
		table_pipe_line(t, line);
	}
	json_decref(line);
}

void table_add_buf(struct table *t, struct buf *text)
{
	ASSERT(json_array_size(t->cells) < t->columns.count);
	(void)json_array_append_new(t->cells, table_text_new(t, buf_slice(text)));
	buf_deinit(text);
}

void table_add_format(struct table *t, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);
	table_add_buf(t, &text);
}

void table_add_text(struct table *t, const char *text) { table_add_format(t, "%s", text); }

void table_add_optional(struct table *t, const char *text) { table_add_text(t, *text ? text : "-"); }

void table_add_number(struct table *t, long long number) { table_add_format(t, "%lld", number); }

void table_add_size(struct table *t, long long bytes)
{
	if (t->screen_width && bytes >= 0)
		table_add_text(t, size_rounded((uint64_t)bytes).text);
	else
		table_add_number(t, bytes);
}

void table_end_row(struct table *t, const char *remark)
{
	json_t *row = t->cells;
	t->cells = json_array();
	(void)json_array_append_new(row, table_text_new(t, slice_of_str(remark + strspn(remark, " "))));

	if (t->row_count++ == 0 && !t->screen_width) table_pipe_heading(t);
	table_add_line(t, row);
}

void table_add_note(struct table *t, const char *fmt, ...)
{
	struct buf text = { 0 };
	va_list ap;
	va_start(ap, fmt);
	buf_vprintf(&text, fmt, ap);
	va_end(ap);

	table_add_line(t, table_text_new(t, buf_slice(&text)));
	buf_deinit(&text);
}
