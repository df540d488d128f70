/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/base/error_text.h"

#include "thebes/base.h"

enum { MARK_BYTES = sizeof ERROR_CUT_MARK - 1, TRACE_BYTES_MIN = 128 /* less is only enough for the headline */ };

/* ---- the headline ---- */

static struct slice text_trim(struct slice s)
{
	while (s.n && s.p[0] <= ' ') s = slice_from(s, 1);
	while (s.n && s.p[s.n - 1] <= ' ') s.n--;
	return s;
}

/* Matches `TypeError: …`, `java.io.IOException` and Node's `Error [ERR_X]: …`. */
static bool line_has_type(struct slice line, struct slice suffix)
{
	for (const uint8_t *at; (at = memmem(line.p, line.n, suffix.p, suffix.n)) != NULL;) {
		line = slice_from(line, (size_t)(at - line.p) + suffix.n);
		if (line.n == 0 || line.p[0] == ':' || slice_has_prefix(line, SLICE(" ["))) return true;
	}
	return false;
}

static bool line_names_exception(struct slice line)
{
	if (slice_has_prefix(line, SLICE("Caused by: "))) return false;
	return line_has_type(line, SLICE("Error")) || line_has_type(line, SLICE("Exception")) ||
	       slice_has_prefix(line, SLICE("panic: "));
}

/* The message of an exception may have further lines, which name other exceptions. So the position beside the frames
 * counts more than the words. */
struct slice error_text_headline(struct slice text)
{
	struct slice last = slice_first(text, 0), named = SLICE_NULL, after_frames = SLICE_NULL;
	bool follows_python_frame = false, has_at_frames = false;
	while (text.n) {
		const ptrdiff_t end = slice_find(text, '\n');
		const struct slice raw = end < 0 ? text : slice_first(text, (size_t)end), line = text_trim(raw);
		text = slice_from(text, raw.n + 1);
		if (line.n == 0) continue;

		const bool is_indented = line.p != raw.p;
		if (is_indented && slice_has_prefix(line, SLICE("at "))) {
			if (!named.n && !has_at_frames) named = last;
			has_at_frames = true;
		} else if (is_indented) {
			follows_python_frame |= slice_has_prefix(line, SLICE("File \""));
		} else if (!slice_has_prefix(line, SLICE(ERROR_CUT_MARK))) {
			if (follows_python_frame) after_frames = line;
			if (!has_at_frames && line_names_exception(line)) named = line;
			follows_python_frame = false;
		}
		last = line;
	}
	return after_frames.n ? after_frames : named.n ? named : last;
}

/* ---- cutting ---- */

static bool is_continuation(uint8_t byte) { return (byte & 0xc0) == 0x80; }

static struct slice text_head(struct slice text, size_t n)
{
	if (n >= text.n) return text;
	for (unsigned i = 0; i < 3 && n > 0 && is_continuation(text.p[n]); i++) n--;
	return slice_first(text, n);
}

static struct slice text_tail(struct slice text, size_t n)
{
	text = slice_from(text, text.n - size_min(n, text.n));
	for (unsigned i = 0; i < 3 && text.n && is_continuation(text.p[0]); i++) text = slice_from(text, 1);
	return text;
}

/* If lines are left out, the mark begins a line, so that the rest of a line is not taken for the headline. */
static void text_append_ends(struct buf *to, struct slice text, size_t head_bytes, size_t bytes_max)
{
	if (text.n <= bytes_max) {
		buf_append_slice(to, text);
		return;
	}
	const struct slice head = text_head(text, head_bytes);
	const struct slice tail = text_tail(text, bytes_max - head.n - MARK_BYTES - 1);
	const bool skips_lines = memchr(head.p + head.n, '\n', text.n - head.n - tail.n) != NULL;
	buf_append_slice(to, head);
	if (skips_lines && head.n && head.p[head.n - 1] != '\n') buf_append_byte(to, '\n');
	buf_append_str(to, ERROR_CUT_MARK);
	buf_append_slice(to, tail);
}

void error_text_fit(struct buf *to, struct slice text, size_t bytes_max)
{
	ASSERT(bytes_max >= ERROR_FIT_BYTES_MIN);
	if (text.n > bytes_max) text = text_trim(text);
	if (text.n <= bytes_max) {
		buf_append_slice(to, text);
		return;
	}

	const struct slice headline = error_text_headline(text);
	const size_t head_bytes = bytes_max / 3, at = (size_t)(headline.p - text.p);
	const bool is_in_tail = text.n - at + head_bytes + MARK_BYTES + 8 <= bytes_max;
	if (bytes_max < TRACE_BYTES_MIN && headline.n < text.n) {
		buf_append_str(to, ERROR_CUT_MARK);
		text_append_ends(to, headline, head_bytes, bytes_max - MARK_BYTES);
	} else if (is_in_tail) {
		text_append_ends(to, text, head_bytes, bytes_max);
	} else if (at <= head_bytes / 2) {
		text_append_ends(to, text, at + head_bytes, bytes_max);
	} else {
		buf_append_str(to, ERROR_CUT_MARK "\n");
		text_append_ends(to, slice_from(text, at), head_bytes, bytes_max - MARK_BYTES - 1);
	}
}

void error_text_print_line(struct buf *to, struct slice text)
{
	text_append_ends(to, error_text_headline(text), ERROR_LINE_BYTES / 3, ERROR_LINE_BYTES);
}
