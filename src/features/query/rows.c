/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps the first rows of a result, and sorts them in steps. Each row has a key whose bytes compare as the row does. */
#include "query_internal.h"

enum { SORT_STEP_ROWS = 500, ROW_OVERHEAD_BYTES = 48 };
enum sort_tag {
	TAG_END,
	TAG_NULL,
	TAG_FALSE,
	TAG_TRUE,
	TAG_NEGATIVE,
	TAG_ZERO,
	TAG_POSITIVE,
	TAG_TEXT,
	TAG_ARRAY,
	TAG_OBJECT
};

struct sorted_row {
	size_t key_bytes, json_bytes;
	uint8_t bytes[];
};

/* ---- the order ---- */

static void order_add(struct query_rows *rows, const struct query_plan *plan, struct slice column, bool is_descending)
{
	bool is_time =
		plan->has_windows && (slice_eq_str(column, "window_start") || slice_eq_str(column, "window_end"));
	ASSERT(rows->order_count < COUNT_OF(rows->orders));
	rows->orders[rows->order_count++] = (struct query_order) { column, is_descending, is_time };
}

static bool order_parse(struct query_rows *rows, const struct query_plan *plan, json_t *columns, struct slice text)
{
	for (size_t i = 0; i < json_array_size(columns); i++) {
		struct slice column = json_slice(json_array_get(columns, i)), rest = slice_from(text, column.n);
		bool is_descending = slice_eq_nocase(rest, SLICE(" desc"));
		if (!slice_has_prefix(text, column) ||
			(rest.n && !is_descending && !slice_eq_nocase(rest, SLICE(" asc"))))
			continue;
		order_add(rows, plan, column, is_descending);
		return true;
	}
	return false;
}

bool query_rows_set_order(
	struct query_rows *rows, const struct query_plan *plan, json_t *columns, json_t *order_by, struct buf *problem)
{
	if (json_array_size(order_by) > QUERY_ORDERS_MAX) {
		buf_printf(problem, "order_by: at most %d are allowed", QUERY_ORDERS_MAX);
		return false;
	}
	for (size_t i = 0; i < json_array_size(order_by); i++) {
		if (order_parse(rows, plan, columns, json_slice(json_array_get(order_by, i)))) continue;
		buf_append_str(problem, "order_by: expected 'COLUMN' or 'COLUMN desc'; the columns are ");
		(void)json_dump_append(problem, columns, 0);
		return false;
	}
	if (plan->has_windows) order_add(rows, plan, SLICE("window_start"), false);
	if (plan->has_key) order_add(rows, plan, SLICE("key"), false);
	return true;
}

/* ---- keys. None is the beginning of another, so inverting the bits reverses their order ---- */

static void sort_key_add_u64(struct buf *key, uint64_t n) { buf_append_le64(key, __builtin_bswap64(n)); }
static void sort_key_add_i64(struct buf *key, int64_t n) { sort_key_add_u64(key, (uint64_t)n ^ (uint64_t)1 << 63); }

static void sort_key_invert(struct buf *key, size_t start)
{
	for (size_t i = start; i < key->n; i++) key->p[i] = (uint8_t)~key->p[i];
}

static void sort_key_add_number(struct buf *key, struct slice number)
{
	struct json_decimal d = json_decimal_of(number);
	buf_append_byte(key, (uint8_t)(TAG_ZERO + d.sign));
	if (d.sign == 0) return;
	size_t start = key->n;
	sort_key_add_i64(key, d.exponent);
	sort_key_add_u64(key, d.head);
	for (size_t i = 0; i < d.tail.n; i++)
		if (d.tail.p[i] != '.') buf_append_byte(key, d.tail.p[i]);
	buf_append_byte(key, TAG_END);
	if (d.sign < 0) sort_key_invert(key, start);
}

/* NOLINTNEXTLINE(misc-no-recursion): JSON_DEPTH_MAX bounds the depth */
static void sort_key_add_value(struct buf *key, const struct json_value *v)
{
	if (v->kind <= KIND_BOOLEAN) {
		buf_append_byte(key, v->kind == KIND_NULL ? TAG_NULL : v->size ? TAG_TRUE : TAG_FALSE);
	} else if (json_value_is(v, KINDS_NUMBER)) {
		sort_key_add_number(key, json_value_text(v));
	} else if (v->kind == KIND_STRING) {
		buf_append_byte(key, TAG_TEXT);
		for (size_t i = 0; i < v->size; i++)
			buf_append_byte(key, (uint8_t)(v->text[i] + 1)); /* UTF-8 has no 0xff */
		buf_append_byte(key, TAG_END);
	} else {
		buf_append_byte(key, v->kind == KIND_ARRAY ? TAG_ARRAY : TAG_OBJECT);
		JSON_EACH_ITEM (item, v) sort_key_add_value(key, item);
		buf_append_byte(key, TAG_END);
	}
}

static bool sort_key_make(struct query_rows *rows, struct slice json, const struct aggregate_order *place)
{
	struct schema_budget budget = { INT64_MAX };
	struct schema_error error;
	struct buf *key = &rows->sort_key;
	if (!json_tape_parse(&rows->tape, json, &budget, &error) || rows->tape.values->kind != KIND_OBJECT)
		return false;
	buf_clear(key);
	for (const struct query_order *order = rows->orders; order < rows->orders + rows->order_count; order++) {
		const struct json_value *v = json_value_member(rows->tape.values, order->column, &budget);
		size_t start = key->n;
		int64_t time_ns;
		if (!v) return false;
		if (order->is_time && time_parse(json_value_text(v), &time_ns) == OK)
			sort_key_add_i64(key, time_ns);
		else
			sort_key_add_value(key, v);
		if (order->is_descending) sort_key_invert(key, start);
	}
	sort_key_add_i64(key, place->stored_ns);
	sort_key_add_u64(key, (uint64_t)place->source << 32 | place->partition);
	sort_key_add_u64(key, place->seq);
	return true;
}

/* ---- the heap ---- */

static struct slice sorted_row_key(const struct sorted_row *row) { return slice_of(row->bytes, row->key_bytes); }
static uint64_t sorted_row_bytes(const struct sorted_row *row)
{
	return ROW_OVERHEAD_BYTES + row->key_bytes + row->json_bytes;
}

static bool sorted_row_precedes(const struct sorted_row *a, const struct sorted_row *b)
{
	return slice_cmp(sorted_row_key(a), sorted_row_key(b)) < 0;
}

/* Moves the root of a heap of `count` rows to its last place, which then is outside the heap. */
static void rows_pop(struct sorted_row **heap, size_t count)
{
	struct sorted_row *moved = heap[--count];
	size_t at = 0;
	heap[count] = heap[0];
	for (size_t child = 1; child < count; at = child, child = 2 * at + 1) {
		child += child + 1 < count && sorted_row_precedes(heap[child], heap[child + 1]);
		if (!sorted_row_precedes(moved, heap[child])) break;
		heap[at] = heap[child];
	}
	heap[at] = moved;
}

static void rows_push(struct query_rows *rows, struct slice key, struct slice json)
{
	struct sorted_row *row = mem_alloc(sizeof *row + key.n + json.n);
	size_t at = rows->count;
	*row = (struct sorted_row) { key.n, json.n };
	memcpy(row->bytes, key.p, key.n);
	memcpy(row->bytes + key.n, json.p, json.n);
	rows->bytes += sorted_row_bytes(row);
	array_push(rows, row);
	for (; at > 0 && sorted_row_precedes(rows->items[(at - 1) / 2], row); at = (at - 1) / 2)
		rows->items[at] = rows->items[(at - 1) / 2];
	rows->items[at] = row;
}

bool query_rows_add(struct query_rows *rows, struct slice json, const struct aggregate_order *place)
{
	ASSERT(rows->sorted_count == 0 && rows->limit > 0);
	if (!sort_key_make(rows, json, place)) return false;
	if (rows->count == rows->limit) {
		rows->has_more = true;
		if (slice_cmp(buf_slice(&rows->sort_key), sorted_row_key(rows->items[0])) >= 0) return true;
		rows_pop(rows->items, rows->count--);
		rows->bytes -= sorted_row_bytes(rows->items[rows->count]);
		mem_free(rows->items[rows->count]);
	}
	rows_push(rows, buf_slice(&rows->sort_key), json);
	return true;
}

bool query_rows_sort_step(struct query_rows *rows)
{
	for (size_t i = 0; i < SORT_STEP_ROWS && rows->sorted_count < rows->count; i++)
		rows_pop(rows->items, rows->count - rows->sorted_count++);
	return rows->sorted_count == rows->count;
}

void query_rows_clear(struct query_rows *rows)
{
	for (size_t i = 0; i < rows->count; i++) mem_free(rows->items[i]);
	rows->count = rows->sorted_count = rows->bytes = 0;
	rows->has_more = false;
}

void query_rows_deinit(struct query_rows *rows)
{
	query_rows_clear(rows);
	array_deinit(rows);
	json_tape_deinit(&rows->tape);
	buf_deinit(&rows->sort_key);
}

/* ---- reading ---- */

struct slice query_row(const struct query *q, size_t index)
{
	ASSERT(q->phase == QUERY_ENDED && !q->error && index < q->rows.sorted_count);
	const struct sorted_row *row = q->rows.items[index];
	return slice_of(row->bytes + row->key_bytes, row->json_bytes);
}

struct slice query_cell_take(struct slice *row)
{
	size_t start = 0, at = 1; /* behind the brace or the comma */
	bool is_quoted = false;
	for (int depth = 0; at < row->n; at++) {
		uint8_t c = row->p[at];
		is_quoted ^= c == '"';
		at += c == '\\';
		if (is_quoted) continue;
		if (depth == 0 && (c == ',' || c == '}')) break;
		if (depth == 0 && c == ':') start = at + 1;
		depth += (c == '{' || c == '[') - (c == '}' || c == ']');
	}
	struct slice value = slice_from(slice_first(*row, at), start);
	*row = slice_from(*row, at);
	return value;
}
