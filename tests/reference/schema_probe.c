/* SPDX-License-Identifier: Apache-2.0 */
/* Answers requests on standard input, for probe.py. Requests and replies are a letter, a length of 32 bits and bytes.
 *
 *   'J', 'A', 'P', 'G': compile a JSON, Avro, protobuf or GraphQL schema
 *   'V': validate a document against the last schema
 *   'D': the same, and reply with the document as JSON
 *   'C': check that the last schema is compatible with the one that the last 'K' kept
 *   reply 'Y' with the descriptor, if there is one, or 'N' with the error */
#include <stdio.h>

#include "thebes/schema.h"

static bool request_read(uint8_t *letter, struct buf *body)
{
	uint8_t head[5];
	if (fread(head, 1, sizeof head, stdin) != sizeof head) return false;
	*letter = head[0];
	size_t length = le32_get(head + 1);
	buf_clear(body);
	body->n = fread(buf_reserve(body, length + 1), 1, length, stdin);
	return body->n == length;
}

static void reply_write(bool is_ok, struct buf *body)
{
	uint8_t head[5] = { is_ok ? 'Y' : 'N' };
	le32_put(head + 1, (uint32_t)body->n);
	ASSERT(fwrite(head, 1, sizeof head, stdout) == sizeof head);
	ASSERT(fwrite(buf_str(body), 1, body->n, stdout) == body->n && fflush(stdout) == 0);
	buf_clear(body);
}

int main(void)
{
	struct schema_scratch *scratch = schema_scratch_new();
	struct schema *schema = NULL, *kept = NULL;
	struct buf request = { 0 }, reply = { 0 };
	for (uint8_t letter; request_read(&letter, &request);) {
		struct schema_error error;
		bool is_ok;
		if (letter == 'V') {
			ASSERT(schema);
			is_ok = schema_validate(schema, scratch, buf_slice(&request), SCHEMA_BUDGET_WORKER, &error) ==
				SCHEMA_VALID;
		} else if (letter == 'D') {
			ASSERT(schema);
			is_ok = schema_decode(schema, scratch, buf_slice(&request), SCHEMA_BUDGET_WORKER, SIZE_MAX,
					&reply, &error) == SCHEMA_VALID;
		} else if (letter == 'K') {
			schema_free(kept);
			kept = schema;
			schema = NULL;
			is_ok = true;
		} else if (letter == 'C') {
			ASSERT(kept && schema);
			is_ok = schema_is_compatible(kept, schema, &error);
		} else {
			schema_free(schema);
			enum schema_type type = (enum schema_type)slice_find(SLICE("JAPG"), letter);
			schema = schema_compile(type, buf_slice(&request), SLICE_NULL, &error);
			is_ok = schema != NULL;
			if (is_ok) schema_descriptor(schema, SLICE("test_1.proto"), &reply);
		}
		if (!is_ok) schema_error_print(&error, &reply);
		reply_write(is_ok, &reply);
	}
	schema_free(schema);
	schema_free(kept);
	schema_scratch_free(scratch);
	buf_deinit(&request);
	buf_deinit(&reply);
	return 0;
}
