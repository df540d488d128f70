/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/message_json.h"

#include <stdlib.h>

#include "thebes/json_writer.h"
#include "thebes/wire.h"

/* ---- payloads ---- */

struct slice utf8_cut(struct slice text, size_t bytes_max)
{
	if (text.n <= bytes_max) return text;
	size_t n = bytes_max;
	while (n > 0 && bytes_max - n < UTF8_BYTES_MAX - 1 && (text.p[n] & 0xc0) == 0x80) n--;
	return slice_first(text, n);
}

static bool payload_is_text(struct slice payload)
{
	const uint64_t ones = UINT64_MAX / 255;
	for (size_t at = 0; at < payload.n;) {
		/* A byte below the space borrows its highest bit. */
		const uint64_t word = payload.n - at >= 8 ? le64_get(payload.p + at) : 0;
		const bool is_printable = ((word - ones * ' ') & ~word & ones * 0x80) == 0;
		const uint8_t c = payload.p[at];
		if (c < ' ' && c != '\t' && c != '\n' && c != '\r') return false;
		at += is_printable ? 8 : 1;
	}
	return utf8_is_valid(payload);
}

void json_put_payload(struct buf *to, struct slice part, uint64_t size, size_t bytes_max)
{
	struct slice shown = utf8_cut(part, bytes_max);
	bool is_text = payload_is_text(shown);
	json_put_u64(to, "size", size);
	if (is_text) {
		json_put_text(to, "payload", shown);
	} else {
		shown = slice_first(part, bytes_max);
		json_put_base64(to, "payload", shown);
	}
	json_put_str(to, "encoding", is_text ? "utf8" : "base64");
	json_put_bool(to, "truncated", shown.n < size);
}

/* ---- headers ---- */

struct header_line {
	struct slice name, value;
};

static int header_line_compare(const void *left, const void *right)
{
	const struct header_line *a = left, *b = right;
	int order = slice_cmp(a->name, b->name);
	return order ? order : (a->name.p > b->name.p) - (a->name.p < b->name.p);
}

void json_put_headers(struct buf *to, struct slice block)
{
	ARRAY(struct header_line) all = {};
	struct header_line line;
	for (size_t at = 0; block.n && header_next(block, &at, &line.name, &line.value);) array_push(&all, line);
	struct header_line *lines = all.items;
	size_t count = all.count;
	if (count) qsort(lines, count, sizeof line, header_line_compare);
	json_begin_object(to, "headers");
	for (size_t i = 0; i < count; i++) {
		if (i == 0 || !slice_eq(lines[i - 1].name, lines[i].name)) {
			json_put_text(to, NULL, lines[i].name);
			buf_append_str(to, ":[");
		}
		json_put_text(to, NULL, lines[i].value);
		if (i + 1 == count || !slice_eq(lines[i + 1].name, lines[i].name)) json_end_array(to);
	}
	json_end_object(to);
	array_deinit(&all);
}
