/* SPDX-License-Identifier: Apache-2.0 */
/* Selects and rows. Input, in lines: a select, a key, a time, a condition, a payload; the rest is encoded rows. */
#include "thebes/aggregate.h"
#include "thebes/json_tape.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Each entry is a valid row, and its result is JSON. */
static void entry_check(struct aggregate *a, struct aggregate_row row)
{
	struct buf bytes = { 0 }, result = { 0 };
	struct json_tape tape = { 0 };
	struct schema_error error;
	row.time_ns /= 2; /* a forged row may be earlier than any message */
	aggregate_row_encode(&row, &bytes);
	struct slice rest = buf_slice(&bytes);
	ASSERT(bytes.n <= AGGREGATE_ROW_BYTES_MAX && aggregate_row_take(a, &rest, &row) && rest.n == 0);
	if (aggregate_result(a, &row, &result))
		ASSERT(json_tape_parse(&tape, buf_slice(&result), &(struct schema_budget) { INT64_MAX }, &error) ||
			strstr(error.reason, "nested more than"));
	json_tape_deinit(&tape);
	buf_deinit(&bytes);
	buf_deinit(&result);
}

static void rows_fold(struct aggregate *a, struct slice payload, struct slice untrusted)
{
	struct aggregate_table *t = aggregate_table_new(a, 1);
	struct expr_input *in = expr_input_new();
	struct aggregate_row row;
	struct buf bytes = { 0 };
	expr_input_set(in, SLICE("a.1"), SLICE_NULL, payload);
	if (aggregate_row_make(a, in, &(struct aggregate_order) { 0 }, &bytes)) ASSERT(bytes.n == 0);
	buf_append_slice(&bytes, untrusted);
	struct slice rest = buf_slice(&bytes);
	while (aggregate_row_take(a, &rest, &row))
		ASSERT(aggregate_table_fold(t, &row, INT64_MIN, 20) != AGGREGATE_LATE);
	ASSERT(rest.n <= untrusted.n);
	for (; aggregate_table_first(t, &row); aggregate_table_remove(t, row.time_ns, row.key)) entry_check(a, row);
	entry_check(a, aggregate_row_empty(a));
	buf_deinit(&bytes);
	expr_input_free(in);
	aggregate_table_free(t);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice rest = slice_of(data, size), lines[5];
	struct aggregate_error error;
	struct buf text = { 0 };
	for (size_t i = 0; i < COUNT_OF(lines); i++) {
		lines[i] = slice_first(rest, (size_t)slice_find(rest, '\n'));
		rest = slice_from(rest, lines[i].n + 1);
	}
	const bool has_zone = size % 2;
	const uint64_t unit_s = has_zone ? 86400 : 1;
	const struct aggregate_spec spec = { lines, 1, lines + 1, lines[1].n > 0, lines[2], lines[3],
		SECONDS(5 * unit_s), .every_ns = SECONDS(2 * unit_s),
		.time_zone = has_zone ? SLICE("America/St_Johns") : SLICE_NULL };
	struct aggregate *a = aggregate_compile(&spec, &error);
	if (a)
		rows_fold(a, lines[4], rest);
	else
		aggregate_error_print(&text, &error);
	buf_deinit(&text);
	aggregate_free(a);
	return 0;
}
