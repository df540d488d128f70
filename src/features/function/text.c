/* SPDX-License-Identifier: Apache-2.0 */
/* The texts of a runner. Only management users may read a source, but others read the logs and dead letters of flows. The
 * runners keep the source out of warnings and tracebacks; this file removes what a runtime prints past them. */
#include <ctype.h>

#include "function_internal.h"

#include "thebes/base/command_words.h"

enum { HIDDEN_LINE_BYTES_MIN = 16 }; /* a shorter line, such as `return payload`, could be part of any text */

static struct slice source_next_line(struct slice *source)
{
	ptrdiff_t end = slice_find(*source, '\n');
	struct slice line = end < 0 ? *source : slice_first(*source, (size_t)end);
	*source = slice_from(*source, line.n + 1);
	while (line.n && isspace(line.p[0])) line = slice_from(line, 1);
	while (line.n && isspace(line.p[line.n - 1])) line.n--;
	return line;
}

static void text_hide_line(struct buf *text, struct slice line)
{
	const struct slice stars = SLICE("***");
	for (uint8_t *at; text->n >= line.n && (at = memmem(text->p, text->n, line.p, line.n)) != NULL;) {
		memcpy(at, stars.p, stars.n);
		memmove(at + stars.n, at + line.n, text->n - (size_t)(at - text->p) - line.n);
		text->n -= line.n - stars.n;
	}
}

void function_text_print(struct buf *to, struct slice text, const struct function_code *hidden)
{
	struct buf valid = { 0 };
	while (text.n > 0) {
		size_t bytes = utf8_sequence_bytes(text.p, text.n);
		buf_append_slice(&valid, bytes ? slice_first(text, bytes) : SLICE("?"));
		text = slice_from(text, size_max(bytes, 1));
	}
	for (struct slice source = hidden ? buf_slice(&hidden->source) : SLICE_NULL; source.n;) {
		struct slice line = source_next_line(&source);
		if (line.n >= HIDDEN_LINE_BYTES_MIN) text_hide_line(&valid, line);
	}
	buf_append_slice(to, buf_slice(&valid));
	buf_deinit(&valid);
}

void function_load_error_print(struct buf *to, struct slice reason, const struct function_code *code)
{
	const struct slice kind = SLICE("SyntaxError");
	struct buf place = { 0 };
	if (!slice_has_prefix(reason, kind)) {
		function_text_print(to, reason, code);
		return;
	}
	buf_printf(&place, " (%.*s%s, line ", SLICE_FMT(code->name), function_runtime_of(code->language)->extension);
	size_t at = reason.n;
	while (at > 0 && !slice_has_prefix(slice_from(reason, at), buf_slice(&place))) at--;
	buf_append_slice(to, kind);
	if (at > 0) function_text_print(to, slice_from(reason, at), code);
	buf_printf(to, "; `thebes function test %s%.*s` has the details", options_end(buf_slice(&code->name)),
		SLICE_FMT(code->name));
	buf_deinit(&place);
}
