/* SPDX-License-Identifier: Apache-2.0 */
/* Up to eight files, separated by the line "====". The first digit in a path selects the file. Each file is tried as
 * protobuf and as JSON Schema, and as the versions of an Avro schema, the last of them also as its message. */
#include "thebes/schema_bundle.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct numbered_files {
	struct schema_files files;
	struct schema_file at[8];
	size_t count;
};

static const struct schema_file *numbered_list(struct schema_files *files, size_t index)
{
	const struct numbered_files *all = CONTAINER_OF(files, struct numbered_files, files);
	return index < all->count ? &all->at[index] : NULL;
}

static const struct schema_file *numbered_open(
	struct schema_files *files, const struct schema_file *from, struct slice path)
{
	ASSERT(from != NULL);
	for (size_t i = 0; i < path.n; i++)
		if (path.p[i] >= '0' && path.p[i] <= '9') return numbered_list(files, path.p[i] - '0');
	return NULL;
}

static void fuzz_bundle(enum schema_type type, struct numbered_files *all)
{
	struct buf out = { 0 };
	struct schema_error error;
	enum schema_bundle_result result = schema_bundle(type, &all->at[0], &all->files, &out);
	ASSERT((result == SCHEMA_BUNDLE_SINGLE) == (out.n == 0));
	struct schema *schema =
		result == SCHEMA_BUNDLE_DONE ? schema_compile(type, buf_slice(&out), SLICE_NULL, &error) : NULL;
	ASSERT(schema || result != SCHEMA_BUNDLE_DONE || type == SCHEMA_JSON);
	ASSERT(!schema || schema_usefulness(schema, &error) == SCHEMA_CHECKS || error.reason[0]);
	schema_free(schema);
	buf_deinit(&out);
}

static void fuzz_versions(const struct numbered_files *all)
{
	struct schema_error error;
	struct schema *schema = schema_compile(SCHEMA_AVRO, all->at[0].text, SLICE_NULL, &error);
	if (!schema) return;
	for (size_t i = 1; i < all->count; i++)
		if (!schema_accept_earlier(schema, all->at[i].text)) break;
	struct schema_scratch *scratch = schema_scratch_new();
	ASSERT(schema_validate(schema, scratch, all->at[all->count - 1].text, SCHEMA_BUDGET_LOOP, &error) ==
			SCHEMA_VALID ||
		error.reason[0]);
	schema_scratch_free(scratch);
	schema_free(schema);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice separator = SLICE("\n====\n");
	struct numbered_files all = { .files = { numbered_open, numbered_list } };
	for (struct slice rest = slice_of(data, size); rest.n && all.count < COUNT_OF(all.at);) {
		const uint8_t *found = memmem(rest.p, rest.n, separator.p, separator.n);
		struct slice text = slice_first(rest, found ? (size_t)(found - rest.p) : rest.n);
		all.at[all.count++] = (struct schema_file) { SLICE("folder/file"), text };
		rest = slice_from(rest, text.n + separator.n);
	}
	if (all.count == 0) return 0;
	fuzz_bundle(SCHEMA_PROTOBUF, &all);
	fuzz_bundle(SCHEMA_JSON, &all);
	fuzz_versions(&all);
	return 0;
}
