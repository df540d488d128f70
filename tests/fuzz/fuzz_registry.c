/* SPDX-License-Identifier: Apache-2.0 */
/* The records and stored values of schemas in the catalogue, and schema files in any encoding. */
#include "schemas/schemas.h" /* of cli */
#include "schemas.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void table_load_batch(struct schema_table *table, struct slice changes)
{
	struct slice key, value;
	bool is_put;
	while (state_batch_next(&changes, &is_put, &key, &value) == OK) {
		struct schema_row row;
		ASSERT(!is_put || schema_row_decode(value, &row) == OK);
		if (is_put) (void)schema_table_load(table, value);
	}
}

/* The input is a series of `kind u8 | length u8 | payload`. */
static void fuzz_records(struct slice in)
{
	struct schema_table *table = schema_table_new(1), *loaded = schema_table_new(2);
	for (uint64_t index = 1; in.n >= 2; index++) {
		const struct record r = { .kind = (uint8_t)(CATALOGUE_SCHEMA_ADD + in.p[0] % 3),
			.payload = slice_first(slice_from(in, 2), in.p[1]) };
		struct state_batch batch = { 0 };
		(void)schema_table_apply(table, index, &r);
		(void)schema_table_load(loaded, r.payload);
		if (in.p[0] & 0x10) schema_table_forget_store(table);
		if (in.p[0] & 0x30) schema_table_capture(table, &batch);
		while (!(in.p[0] & 0x80) && !schema_table_capture_more(table, &batch)) continue;
		if (in.p[0] & 0x40) schema_table_checkpointed(table);
		table_load_batch(loaded, buf_slice(&batch.ops));
		state_batch_deinit(&batch);
		in = slice_from(in, 2 + r.payload.n);
	}
	schema_table_free(table);
	schema_table_free(loaded);
}

/* A decoded text stays as it is when it is saved and read again. */
static void fuzz_file(struct slice in)
{
	struct buf text = { 0 }, again = { 0 }, problem = { 0 };
	if (schema_text_decode(in, "file", &text, &problem))
		ASSERT(schema_text_decode(buf_slice(&text), "file", &again, &problem) &&
			slice_eq(buf_slice(&text), buf_slice(&again)));
	buf_deinit(&text);
	buf_deinit(&again);
	buf_deinit(&problem);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_records(slice_of(data, size));
	fuzz_file(slice_of(data, size));
	return 0;
}
