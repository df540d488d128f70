/* SPDX-License-Identifier: Apache-2.0 */
/* A schema of the type graphql and a document. */
#include "schema_language.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	fuzz_schema_language(SCHEMA_GRAPHQL, slice_of(data, size));
	return 0;
}
