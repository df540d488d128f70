/* SPDX-License-Identifier: Apache-2.0 */
/* Three lines: a schema, its next version, and the rest as a document; first as JSON Schema, then as Avro. If a next
 * version of a JSON Schema is compatible, it must accept the document if the first version does. */
#include "thebes/schema.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct slice take_line(struct slice *input)
{
	ptrdiff_t end = slice_find(*input, '\n');
	struct slice line = slice_first(*input, end < 0 ? input->n : (size_t)end);
	*input = slice_from(*input, line.n + 1);
	return line;
}

static enum schema_result validate(const struct schema *schema, struct slice document, struct schema_error *error)
{
	struct schema_scratch *scratch = schema_scratch_new();
	enum schema_result result = schema_validate(schema, scratch, document, SCHEMA_BUDGET_LOOP, error);
	ASSERT(result == SCHEMA_VALID || error->reason[0]);
	schema_scratch_free(scratch);
	return result;
}

static void check_type(enum schema_type type, struct slice input)
{
	struct schema_error error;
	struct schema *older = schema_compile(type, take_line(&input), SLICE_NULL, &error);
	ASSERT(older || error.reason[0]);
	if (!older) return;
	struct schema *newer = schema_compile(type, take_line(&input), SLICE_NULL, &error);
	bool is_valid = validate(older, input, &error) == SCHEMA_VALID;
	if (newer && schema_is_compatible(older, newer, &error) && is_valid && type == SCHEMA_JSON)
		ASSERT(validate(newer, input, &error) != SCHEMA_INVALID || strstr(error.reason, "within each other"));
	schema_free(older);
	schema_free(newer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	check_type(SCHEMA_JSON, slice_of(data, size));
	check_type(SCHEMA_AVRO, slice_of(data, size));
	return 0;
}
