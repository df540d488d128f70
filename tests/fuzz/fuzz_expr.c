/* SPDX-License-Identifier: Apache-2.0 */
/* Expressions and edits. Input: the text, a line feed, the payload, and optionally a line feed and a header block. */
#include "thebes/expr.h"
#include "thebes/json_tape.h"
#include "thebes/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct slice take_line(struct slice *rest)
{
	struct slice line = slice_first(*rest, (size_t)slice_find(*rest, '\n'));
	*rest = slice_from(*rest, line.n + 1);
	return line;
}

static bool is_json(struct slice text)
{
	struct json_tape tape = { 0 };
	struct schema_error error;
	bool is_valid = json_tape_parse(&tape, text, &(struct schema_budget) { INT64_MAX }, &error);
	json_tape_deinit(&tape);
	return is_valid || strstr(error.reason, "nested more than");
}

/* A key of the bucket `b` has the payload as its value. */
static enum expr_key_state look_up(void *payload, struct slice bucket, struct slice key, struct slice *value)
{
	if (!slice_eq(bucket, SLICE("b"))) return key.n % 2 ? EXPR_KEY_ABSENT : EXPR_KEY_UNREAD;
	*value = *(struct slice *)payload;
	return EXPR_KEY_FOUND;
}

/* The second edit scans what the first one wrote. */
static void edit_twice(enum expr_edit_kind kind, struct slice text, struct expr_input *in, struct expr_edited before)
{
	struct expr_edits *edits = expr_edits_new();
	struct expr_error error;
	struct expr_edited out;
	bool is_valid = expr_edits_add(edits, kind, text, &error);
	if (is_valid) ASSERT(expr_edits_add(edits, kind, text, &error));
	if (is_valid && expr_edits_apply(edits, in, &out)) {
		if (slice_has_prefix(text, SLICE("payload."))) ASSERT(is_json(out.payload));
		ASSERT(slice_eq(out.header, before.header) || out.header.n == 0 || header_is_valid(out.header));
	}
	expr_edits_free(edits);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct slice header = slice_of(data, size), text = take_line(&header), payload = take_line(&header);
	struct expr_input *in = expr_input_new();
	struct expr_error error;
	struct buf out = { 0 };
	expr_input_set_dialect(in, size % 2 ? EXPR_DIALECT_CHECKED : EXPR_DIALECT_LENIENT);
	expr_input_set(in, SLICE("orders.eu.42"), header, payload);
	expr_input_set_time(in, 1700000000123456789);
	expr_input_set_hints(in, header); /* any bytes are marks */
	expr_input_set_lookup(in, look_up, &payload);
	struct expr *x = expr_compile(text, EXPR_VALUE | EXPR_WITH_LOOKUPS, &error);
	if (x) {
		enum expr_truth truth;
		bool has_text;
		const char *first_failure = expr_test(x, in, &truth), *failure = expr_text(x, in, &out, &has_text);
		ASSERT(has_text || truth == EXPR_UNKNOWN || failure);
		ASSERT(!first_failure || (failure && !has_text && truth == EXPR_UNKNOWN));
	} else {
		ASSERT(error.offset <= text.n && error.column <= error.offset + 1);
		expr_error_print(&out, &error);
		ASSERT(utf8_is_valid(buf_slice(&out)));
		expr_error_print_place(&out, text, &error);
	}
	edit_twice(EXPR_SET, text, in, (struct expr_edited) { .header = header });
	edit_twice(EXPR_REMOVE, text, in, (struct expr_edited) { .header = header });
	buf_deinit(&out);
	expr_free(x);
	expr_input_free(in);
	return 0;
}
