/* SPDX-License-Identifier: Apache-2.0 */
/* The body of a batch, in each format. Headers are valid blocks, and the parser agrees with jansson about what is JSON. */
#include <jansson.h>

#include "messages/batch.h"
#include "thebes/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* jansson also refuses numbers beyond a double, and NUL in keys. */
static void check_is_json(struct slice body, enum batch_format format, size_t count)
{
	struct buf repaired = { 0 };
	json_error_t why;
	json_repair(&repaired, body);
	json_t *root = json_loadb(buf_str(&repaired), repaired.n, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &why);
	ASSERT(root || json_error_code(&why) == json_error_numeric_overflow ||
		json_error_code(&why) == json_error_null_byte_in_key);
	if (root && format == BATCH_OBJECTS) ASSERT(json_array_size(root) == count);
	json_decref(root);
	buf_deinit(&repaired);
}

static void check_format(struct slice body, enum batch_format format)
{
	struct web_batch b = { 0 };
	struct buf problem = { 0 };
	enum err e = web_batch_parse(&b, format, body, &problem);
	ASSERT((e == OK) == (problem.n == 0) && b.count <= WEB_BATCH_MSGS_MAX);
	for (size_t i = 0; i < b.count; i++) {
		const struct batch_item *item = &b.items[i];
		ASSERT(item->payload.at + item->payload.n <= b.bytes.n);
		ASSERT(item->header.n == 0 || header_is_valid(web_batch_slice(&b, item->header)));
	}
	if (e == OK && format != BATCH_LINES) check_is_json(body, format, b.count);
	web_batch_deinit(&b);
	buf_deinit(&problem);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	check_format(slice_of(data, size), BATCH_MESSAGES);
	check_format(slice_of(data, size), BATCH_LINES);
	check_format(slice_of(data, size), BATCH_OBJECTS);
	return 0;
}
