/* SPDX-License-Identifier: Apache-2.0 */
/* The body of the fuzz targets for protobuf and GraphQL. An input is a schema, the line "====" and a document. */
#ifndef THEBES_TESTS_FUZZ_SCHEMA_LANGUAGE_H
#define THEBES_TESTS_FUZZ_SCHEMA_LANGUAGE_H

#include "thebes/schema.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static inline void fuzz_schema_language(enum schema_type type, struct slice input)
{
	struct slice separator = SLICE("\n====\n");
	const uint8_t *found = input.n ? memmem(input.p, input.n, separator.p, separator.n) : NULL;
	struct slice text = slice_first(input, found ? (size_t)(found - input.p) : input.n);
	struct slice document = slice_from(input, text.n + separator.n);

	struct schema_error error;
	struct schema *schema = schema_compile(type, text, SLICE_NULL, &error);
	ASSERT(schema || error.reason[0]);
	if (!schema) return;
	struct buf descriptor = { 0 };
	ASSERT(schema_descriptor(schema, SLICE("a_1.proto"), &descriptor) == (type == SCHEMA_PROTOBUF));
	buf_deinit(&descriptor);

	struct schema_scratch *scratch = schema_scratch_new();
	ASSERT(schema_validate(schema, scratch, document, SCHEMA_BUDGET_LOOP, &error) == SCHEMA_VALID ||
		error.reason[0]);
	schema_scratch_free(scratch);

	/* The document may also be another version of the schema. */
	struct schema *newer = schema_compile(type, document, SLICE_NULL, &error);
	ASSERT(!newer || schema_is_compatible(schema, newer, &error) || error.reason[0]);
	ASSERT(schema_is_compatible(schema, schema, &error));
	schema_free(newer);
	schema_free(schema);
}

#endif
