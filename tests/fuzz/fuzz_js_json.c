/* SPDX-License-Identifier: Apache-2.0 */
/* The parser of large requests agrees with jansson, and any text that is printed as a JSON string is parsed again. */
#include <jansson.h>

#include "config/js_json_large.h"
#include "thebes/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Within this size, no text exceeds the limits of depth and digits that only the parser of large requests has. */
enum { COMPARED_BYTES_MAX = 250 };

static void check_request(struct slice text)
{
	struct js_error e;
	struct buf repaired = { 0 };
	json_repair(&repaired, text);
	json_t *large = js_json_parse_large(text, (struct js_json_rules) { .values_max = SIZE_MAX }, &e);
	json_t *small = js_json_load(buf_slice(&repaired), &e);
	if (json_is_object(large)) ASSERT(json_equal(large, small));
	/* jansson skips a NUL behind a number or a literal */
	if (small && text.n <= COMPARED_BYTES_MAX && slice_find(text, 0) < 0) ASSERT(large);
	json_decref(large);
	json_decref(small);
	buf_deinit(&repaired);
}

static void check_string(struct slice text)
{
	struct buf printed = { 0 }, parsed = { 0 };
	json_string_print(&printed, text);
	struct slice rest = buf_slice(&printed);
	json_t *expected = json_loadb((const char *)rest.p, rest.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
	json_t *valid = json_stringn((const char *)text.p, text.n);
	ASSERT(expected && json_string_parse(&rest, &parsed) && rest.n == 0);
	ASSERT(slice_eq(buf_slice(&parsed), slice_of(json_string_value(expected), json_string_length(expected))));
	ASSERT(!valid || json_equal(valid, expected));
	json_decref(valid);
	json_decref(expected);
	buf_deinit(&printed);
	buf_deinit(&parsed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	check_request(slice_of(data, size));
	check_string(slice_of(data, size));
	return 0;
}
