/* SPDX-License-Identifier: Apache-2.0 */
/* A terminal executes control characters, and other clients choose subjects, headers, names and payloads. The filter
 * lies below stdio, so that it covers the output of every command. Pipes and files get the bytes unchanged. */
#include "terminal.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>
#include <wchar.h>

enum { CHARACTER_INVALID = 0, CHARACTER_INCOMPLETE = -1 };
enum { TERMINAL_WIDTH_UNKNOWN = 1000000, TERMINAL_WIDTH_MIN = 20, LONG_WORD_INDENT = 4, WORD_PART_WIDTH_MIN = 8 };

/* Returns the length of the UTF-8 character at the start, or CHARACTER_*. Overlong forms and surrogates are invalid. */
static int character_length(struct slice s)
{
	uint8_t lead = s.p[0];
	if (lead < 0x80) return 1;
	if (lead < 0xc2 || lead > 0xf4) return CHARACTER_INVALID;
	size_t n = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
	uint8_t low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
	uint8_t high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
	for (size_t i = 1; i < n; i++, low = 0x80, high = 0xbf) {
		if (i == s.n) return CHARACTER_INCOMPLETE;
		if (s.p[i] < low || s.p[i] > high) return CHARACTER_INVALID;
	}
	return (int)n;
}

/* The text begins with a valid character. A CR that is not part of a line end lets later text overwrite the line,
 * and an override of the writing direction reverses it. */
static bool character_is_control(struct slice s)
{
	uint8_t c = s.p[0];
	if (c == '\n' || c == '\t' || slice_has_prefix(s, SLICE("\r\n"))) return false;
	uint32_t rune = 0;
	(void)utf8_next(s, &rune);
	return rune < 0x20 || (rune >= 0x7f && rune < 0xa0) || rune == 0x202d || rune == 0x202e;
}

size_t terminal_escape(struct buf *to, struct slice text, bool is_json, bool has_more)
{
	size_t at = 0;
	while (at < text.n) {
		struct slice rest = slice_from(text, at);
		int length = character_length(rest);
		if (length == CHARACTER_INCOMPLETE && has_more) break;
		size_t n = length > 0 ? (size_t)length : 1;
		if (length > 0 && !character_is_control(rest))
			buf_append(to, rest.p, n);
		else if (is_json && n == 3)
			buf_printf(to, "\\u20%02x", rest.p[2] & 0x3f);
		else if (is_json)
			buf_printf(to, "\\u%04x", rest.p[n - 1]);
		else
			for (size_t i = 0; i < n; i++) buf_printf(to, "\\x%02x", rest.p[i]);
		at += n;
	}
	return at;
}

/* Returns false with errno set. */
static bool terminal_write_all(int fd, struct slice bytes)
{
	while (bytes.n > 0) {
		ssize_t n = write(fd, bytes.p, bytes.n);
		if (n >= 0)
			bytes = slice_from(bytes, (size_t)n);
		else if (errno == EAGAIN) /* another process made it non-blocking */
			(void)poll(&(struct pollfd) { .fd = fd, .events = POLLOUT }, 1, -1);
		else if (errno != EINTR)
			return false;
	}
	return true;
}

static bool terminal_flush(struct terminal *t, bool has_more)
{
	struct buf shown = { 0 };
	buf_consume(&t->held, terminal_escape(&shown, buf_slice(&t->held), t->is_json, has_more));
	bool is_written = terminal_write_all(t->fd, buf_slice(&shown));
	buf_deinit(&shown);
	return is_written;
}

static ssize_t terminal_on_write(void *arg, const char *bytes, size_t n)
{
	struct terminal *t = arg;
	buf_append(&t->held, bytes, n);
	return terminal_flush(t, true) ? (ssize_t)n : 0;
}

void terminal_open(struct terminal *t, FILE **stream, bool is_json)
{
	*t = (struct terminal) { .fd = fileno(*stream), .is_json = is_json };
	if (!isatty(t->fd)) return;
	FILE *filter = fopencookie(t, "w", (cookie_io_functions_t) { .write = terminal_on_write });
	ASSERT(filter);
	(void)setvbuf(filter, NULL, t->fd == STDERR_FILENO ? _IONBF : _IOLBF, BUFSIZ);
	t->stream = stream;
	t->original = *stream;
	*stream = filter;

	if (t->fd == STDOUT_FILENO) t->locale = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
	if (t->locale) (void)uselocale(t->locale);
}

void terminal_close(struct terminal *t)
{
	if (!t->stream) return;
	FILE *filter = *t->stream;
	*t->stream = t->original;
	(void)fclose(filter);
	(void)terminal_flush(t, false);
	buf_deinit(&t->held);

	if (!t->locale) return;
	(void)uselocale(LC_GLOBAL_LOCALE);
	freelocale(t->locale);
}

void terminal_replace_line(struct slice text)
{
	struct buf line = { 0 };
	buf_append_str(&line, "\r\033[K");
	(void)terminal_escape(&line, text, false, false);
	(void)terminal_write_all(STDERR_FILENO, buf_slice(&line));
	buf_deinit(&line);
}

/* ---- widths ---- */

size_t terminal_width(void)
{
	struct winsize size = { 0 };
	uint64_t width = 0;
	if (!isatty(STDOUT_FILENO)) return 0;

	if (slice_to_u64(slice_of_str(getenv("COLUMNS")), &width) != OK || width == 0)
		width = ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 ? size.ws_col : 0;
	return width ? u64_min(u64_max(width, TERMINAL_WIDTH_MIN), TERMINAL_WIDTH_UNKNOWN) : TERMINAL_WIDTH_UNKNOWN;
}

void terminal_append_inert(struct buf *to, struct slice text)
{
	struct buf clean = { 0 };
	buf_append_clean(&clean, text);
	(void)terminal_escape(to, buf_slice(&clean), false, false);
	buf_deinit(&clean);
}

/* Removes the first character, and returns its width. One that libc does not know counts as one column. */
static size_t character_take(struct slice *text)
{
	uint32_t rune = 0;
	*text = slice_from(*text, size_max(utf8_next(*text, &rune), 1));
	const int width = wcwidth((wchar_t)rune);
	return width < 0 ? 1 : (size_t)width;
}

size_t terminal_text_width(struct slice inert)
{
	size_t width = 0;
	while (inert.n) width += character_take(&inert);
	return width;
}

/* Returns the bytes up to the next place where a line may end. Scripts with wide characters have no blanks. */
static size_t word_length(struct slice text)
{
	if (slice_has_prefix(text, SLICE("thebes "))) return text.n; /* a command that ends a hint */

	struct slice rest = text;
	while (rest.n && rest.p[0] != ' ') {
		const ptrdiff_t quote_end = rest.p[0] == '`' ? slice_find(slice_from(rest, 1), '`') : -1;
		if (quote_end >= 0) {
			rest = slice_from(rest, (size_t)quote_end + 2);
			continue;
		}

		const bool is_wide = character_take(&rest) == 2;
		struct slice next = rest;
		if (is_wide && next.n && character_take(&next) == 2) break;
	}
	return text.n - rest.n;
}

/* Appends a word from the position `at` on, and continues it at `indent` on further lines. Returns the new position. */
static size_t word_append_in_parts(struct buf *line, struct slice word, size_t at, size_t indent, size_t width)
{
	for (struct slice rest = word; word.n; word = rest) {
		const size_t character_width = character_take(&rest);
		if (at + character_width > width) {
			while (line->n && line->p[line->n - 1] == ' ') line->n--;
			at = indent + WORD_PART_WIDTH_MIN <= width ? indent : LONG_WORD_INDENT;
			buf_printf(line, "\n%*s", (int)at, "");
		}
		buf_append(line, word.p, word.n - rest.n);
		at += character_width;
	}
	return at;
}

/* A command stays whole, so that it can be copied. */
static bool word_is_command(struct slice word)
{
	return slice_has_prefix(word, SLICE("thebes ")) || slice_has_prefix(word, SLICE("`thebes "));
}

void terminal_wrap(struct buf *line, struct slice inert, size_t indent, size_t width)
{
	for (size_t at = indent; inert.n;) {
		size_t blank_count = 0;
		while (blank_count < inert.n && inert.p[blank_count] == ' ') blank_count++;
		inert = slice_from(inert, blank_count);
		const struct slice word = slice_first(inert, word_length(inert));
		const size_t word_width = terminal_text_width(word);
		if (word.n == 0) break;
		inert = slice_from(inert, word.n);

		if (size_min(indent, LONG_WORD_INDENT) + word_width > width && !word_is_command(word)) {
			buf_printf(line, "%*s", (int)blank_count, "");
			at = word_append_in_parts(line, word, at + blank_count, indent, width);
			continue;
		}

		/* A word that is too long for the indent may still fit further left. */
		const bool moves_left = indent + word_width > width && LONG_WORD_INDENT + word_width <= width;
		const bool is_full = moves_left || (at > indent && at + blank_count + word_width > width);
		while (is_full && line->n && line->p[line->n - 1] == ' ') line->n--;
		if (is_full) blank_count = moves_left ? LONG_WORD_INDENT : indent;

		buf_printf(line, "%s%*s%.*s", is_full ? "\n" : "", (int)blank_count, "", SLICE_FMT(word));
		at = (is_full ? 0 : at) + blank_count + word_width;
		if (moves_left) at = width;
	}
}
