/* SPDX-License-Identifier: Apache-2.0 */
/* A line with a protobuf or Avro schema, and the rest as a document. Exactly the valid documents are decoded, the result
 * is JSON, and a shorter result is its prefix. An earlier version may follow a bar in that line. */
#include "thebes/json_tape.h"
#include "thebes/schema_read.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The parser also has limits, and refuses the repeated keys that a map may have. */
static void check_is_json(struct slice text)
{
	struct json_tape tape = { 0 };
	struct schema_budget budget = { SCHEMA_BUDGET_WORKER };
	struct schema_error error = { 0 };
	ASSERT(json_tape_parse(&tape, text, &budget, &error) || strstr(error.reason, "twice") ||
		strstr(error.reason, "nested"));
	json_tape_deinit(&tape);
}

static void check_document(const struct schema *schema, struct schema_scratch *scratch, struct slice document)
{
	struct schema_error error;
	struct buf whole = { 0 }, part = { 0 };
	enum schema_result result =
		schema_decode(schema, scratch, document, SCHEMA_BUDGET_LOOP, SIZE_MAX, &whole, &error);
	ASSERT(result == SCHEMA_VALID || (error.reason[0] && whole.n == 0));
	ASSERT(result == SCHEMA_OUT_OF_BUDGET ||
		result == schema_validate(schema, scratch, document, SCHEMA_BUDGET_LOOP, &error));
	if (result == SCHEMA_VALID) {
		size_t half = whole.n / 2;
		check_is_json(buf_slice(&whole));
		result = schema_decode(schema, scratch, document, SCHEMA_BUDGET_WORKER, half, &part, &error);
		ASSERT(result == SCHEMA_VALID && part.n > half && memcmp(part.p, whole.p, half) == 0);
		buf_clear(&whole);
		result = schema_read(schema, scratch, document, 1, SCHEMA_BUDGET_LOOP, &whole, NULL, &error);
		ASSERT(result != SCHEMA_INVALID);
		if (result == SCHEMA_VALID) check_is_json(buf_slice(&whole));
	}
	buf_deinit(&whole);
	buf_deinit(&part);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice input = slice_of(data, size);
	ptrdiff_t end = slice_find(input, '\n');
	struct schema_error error;
	if (end < 0) return 0;
	const struct slice line = slice_first(input, (size_t)end),
			   text = slice_first(line, (size_t)slice_find(line, '|'));
	struct schema *schema =
		schema_compile(data[0] == '{' ? SCHEMA_AVRO : SCHEMA_PROTOBUF, text, SLICE_NULL, &error);
	struct schema_scratch *scratch = schema_scratch_new();
	if (schema && text.n < line.n) (void)schema_accept_earlier(schema, slice_from(line, text.n + 1));
	if (schema) check_document(schema, scratch, slice_from(input, (size_t)end + 1));
	schema_scratch_free(scratch);
	schema_free(schema);
	return 0;
}
