/* SPDX-License-Identifier: Apache-2.0 */
/* The path and the reason of an error, in buffers of fixed size. */
#include <stdio.h>

#include "schema_impl.h"

bool schema_error_vset(struct schema_error *error, const char *format, va_list arguments)
{
	error->pattern = SLICE_NULL;
	error->is_unknown_property = false;
	(void)vsnprintf(error->reason, sizeof error->reason, format, arguments);
	return false;
}

bool schema_error_set(struct schema_error *error, const char *format, ...)
{
	va_list arguments;
	va_start(arguments, format);
	schema_error_vset(error, format, arguments);
	va_end(arguments);
	return false;
}

bool schema_error_prepend(struct schema_error *error, struct slice name)
{
	enum { ROOM = sizeof error->path - 1 };
	char step[ROOM];
	size_t n = 0;
	step[n++] = '/';
	for (size_t i = 0; i < name.n && n + 2 <= ROOM; i++) {
		char c = (char)name.p[i];
		if (c == '~' || c == '/') {
			step[n++] = '~';
			c = c == '~' ? '0' : '1';
		}
		step[n++] = c ? c : '?';
	}
	size_t kept = size_min(strlen(error->path), ROOM - n);
	memmove(error->path + n, error->path, kept);
	memcpy(error->path, step, n);
	error->path[n + kept] = '\0';
	return false;
}

bool schema_error_prepend_index(struct schema_error *error, uint64_t index)
{
	char digits[U64_TEXT_MAX];
	return schema_error_prepend(error, slice_of(digits, u64_text(digits, index)));
}

static void error_clean_text(char *text)
{
	uint8_t *p = (uint8_t *)text;
	for (size_t n = strlen(text); n > 0;) {
		size_t length = utf8_sequence_bytes(p, n);
		bool is_control = *p < 0x20 || *p == 0x7f || (length == 2 && *p == 0xc2 && p[1] < 0xa0);
		if (length == 0 || is_control) {
			*p = '?';
			length = 1;
		}
		p += length;
		n -= length;
	}
}

void schema_error_clean(struct schema_error *error)
{
	error_clean_text(error->path);
	error_clean_text(error->reason);
}

void schema_error_print(const struct schema_error *error, struct buf *out)
{
	if (error->path[0]) buf_printf(out, "%s: ", error->path);
	buf_append_str(out, error->reason);
}
