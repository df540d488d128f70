/* SPDX-License-Identifier: Apache-2.0 */
/* Subjects appear in many texts, also in quoted payloads and in the errors of other servers. So reply subjects are found
 * by their prefixes, in the finished text. Takes linear time for any input. */
#include "thebes/base/inbox_tokens.h"

#include "thebes/base.h"

#define INBOX_WORD SLICE("_INBOX")
#define INBOX_REPLACEMENT "REDACTED"

enum { INBOX_ESCAPE_BYTES_MAX = 5 }; /* `\x12` and a printable length: the head of a quoted protobuf field */

/* The other subjects that only a random token protects. */
static const struct slice inbox_prefixes[] = {
	SLICE("_STAN.acks."),
	SLICE("_R_."),
	SLICE("$JSC.R."),
	SLICE("$JS.M."),
	SLICE("$JS.S."),
	SLICE("$JS.SNAPSHOT.ACK."),
	SLICE("$JS.SNAPSHOT.RESTORE."),
};

static bool inbox_byte_is_in(uint8_t c, const char *set) { return c && strchr(set, c); }

static bool inbox_byte_is_upper(uint8_t c) { return c >= 'A' && c <= 'Z'; }

/* Returns false inside a name such as `MAIL_INBOX`. */
static bool inbox_may_begin_at(struct slice text, size_t at)
{
	if ((text.p[at] != '_' && text.p[at] != '$') || at + 1 == text.n || !inbox_byte_is_upper(text.p[at + 1]))
		return false;
	if (at == 0) return true;

	const uint8_t before = text.p[at - 1];
	const size_t near = size_min(at, INBOX_ESCAPE_BYTES_MAX);
	const bool is_letter = inbox_byte_is_upper(before & (uint8_t)~0x20);
	const bool is_in_name = is_letter || inbox_byte_is_in(before, "0123456789_-");
	return !is_in_name || memchr(text.p + at - near, '\\', near);
}

/* A subject may contain quotes, so a quote ends it only where a JSON string can end. */
static bool inbox_ends_at(struct slice text, size_t at)
{
	if (at == text.n || inbox_byte_is_in(text.p[at], " \t\r\n")) return true;
	return text.p[at] == '"' && at + 1 < text.n && inbox_byte_is_in(text.p[at + 1], ",:]}");
}

/* Moves *at past the prefix of a reply subject, and returns true. Otherwise moves it on by at least one byte. */
static bool inbox_skip_prefix(struct slice text, size_t *at)
{
	const struct slice rest = slice_from(text, *at);
	const bool may_begin = inbox_may_begin_at(text, (*at)++);
	if (!may_begin) return false;

	if (slice_has_prefix(rest, INBOX_WORD)) { /* also `_INBOX_billing.`, and `_INBOX/` in a topic of MQTT */
		while (!inbox_ends_at(text, *at))
			if (inbox_byte_is_in(text.p[(*at)++], "./")) return true;
		return false;
	}

	for (size_t i = 0; i < COUNT_OF(inbox_prefixes); i++) {
		const bool is_domain = slice_has_prefix(slice_from(rest, inbox_prefixes[i].n), SLICE("API."));
		if (!slice_has_prefix(rest, inbox_prefixes[i]) || is_domain) continue;
		*at += inbox_prefixes[i].n - 1;
		return true;
	}
	return false;
}

/* Moves *at from the end of a prefix to the end of its subject. Returns the number of bytes to hide there. */
static size_t inbox_skip_tokens(struct slice text, size_t *at)
{
	const size_t start = *at;
	while (!inbox_ends_at(text, *at)) (*at)++;

	size_t end = *at;
	while (end > start && inbox_byte_is_in(text.p[end - 1], ".*>\\\"',:;)]}")) end--; /* wildcards, punctuation */
	return end - start;
}

struct slice inbox_tokens_hide(struct slice text, struct buf *room)
{
	size_t copied = 0;
	for (size_t at = 0; at < text.n;) {
		if (!inbox_skip_prefix(text, &at)) continue;
		const size_t start = at, hidden_bytes = inbox_skip_tokens(text, &at);
		if (hidden_bytes == 0) continue;

		if (copied == 0) buf_clear(room);
		buf_append(room, text.p + copied, start - copied);
		buf_append_str(room, INBOX_REPLACEMENT);
		copied = start + hidden_bytes;
	}
	if (copied == 0) return text;

	buf_append_slice(room, slice_from(text, copied));
	return buf_slice(room);
}

void inbox_tokens_hide_from(struct buf *text, size_t start)
{
	struct buf room = { 0 };
	const struct slice shown = inbox_tokens_hide(slice_from(buf_slice(text), start), &room);
	if (room.n) {
		text->n = start;
		buf_append_slice(text, shown);
	}
	buf_deinit(&room);
}
