/* SPDX-License-Identifier: Apache-2.0 */
/* Users choose the names in a message. alert_state.c has removed control characters; each form escapes its own markup. */
#include "message.h"

#include <time.h>

#include "thebes/base/map.h"
#include "thebes/base/text.h"
#include "thebes/base/utf8.h"
#include "thebes/json.h"
#include "thebes/webhook.h"

enum { PAGERDUTY_SUMMARY_BYTES_MAX = 1024 };
enum { TITLE_BYTES_MAX = 200, SLACK_TEXT_BYTES_MAX = 3000, MAIL_LINE_BYTES_MAX = 76, ENCODED_WORD_TEXT_BYTES = 39 };

static void message_dump(struct buf *b, const json_t *value) { (void)json_dump_append(b, value, JSON_COMPACT); }

/* Returns at most `n` bytes, and no part of a character. */
static struct slice text_first(struct slice text, size_t n)
{
	while (n > 0 && n < text.n && (text.p[n] & 0xc0) == 0x80) n--;
	return slice_first(text, n);
}

/* ---- plain text ---- */

static const char *change_label(json_t *change)
{
	return !json_field_is(change, "state", "firing")     ? "RESOLVED"
	       : json_field_is(change, "update", "critical") ? "CRITICAL"
	       : json_get_field(change, "update")            ? "GROWING"
							     : "FIRING";
}

static long long message_count(json_t *message, const char *label, const char *more)
{
	json_t *changes = json_get_field(message, "data.changes");
	long long count = json_get_number(message, more);
	for (size_t i = 0; i < json_array_size(changes); i++)
		count += strcmp(change_label(json_array_get(changes, i)), label) == 0;
	return count;
}

static void message_print_title(struct buf *b, json_t *message)
{
	const char *alert = json_get_text(message, "data.alert");
	json_t *change = json_array_get(json_get_field(message, "data.changes"), 0);
	if (json_field_is(message, "type", "alert.summary"))
		buf_printf(b, "[SUMMARY] %s: %lld conditions began, %lld ended, %lld are firing", alert,
			message_count(message, "FIRING", "data.more_firing"),
			message_count(message, "RESOLVED", "data.more_resolved"),
			json_get_number(message, "data.firing"));
	else if (change)
		buf_printf(b, "[%s] %s: %s", change_label(change), alert, json_get_text(change, "text"));
	else
		buf_printf(b, "[TEST] %s: this target receives the alert's messages", alert);
}

static void paragraphs_add(json_t *paragraphs, struct buf *text)
{
	(void)json_array_append_new(paragraphs, json_string(buf_str(text)));
	buf_clear(text);
}

static void change_print_details(struct buf *b, json_t *change)
{
	if (!json_field_is(change, "state", "firing"))
		buf_printf(b, "\nFrom %s until %s.", json_get_text(change, "since"), json_get_text(change, "until"));
	else if (*json_get_text(change, "remedy"))
		buf_printf(b, "\nSince %s. What to do: %s", json_get_text(change, "since"),
			json_get_text(change, "remedy"));
	else
		buf_printf(b, "\nSince %s.", json_get_text(change, "since"));
}

/* Returns an array of strings. */
static json_t *message_paragraphs(json_t *message)
{
	json_t *paragraphs = json_array(), *changes = json_get_field(message, "data.changes");
	bool is_summary = json_field_is(message, "type", "alert.summary");
	long long more = json_get_number(message, "data.more_firing") + json_get_number(message, "data.more_resolved");
	struct buf text = { 0 };
	message_print_title(&text, message);
	if (!is_summary && json_array_size(changes)) change_print_details(&text, json_array_get(changes, 0));
	paragraphs_add(paragraphs, &text);
	for (size_t i = 0; is_summary && i < json_array_size(changes); i++) {
		json_t *change = json_array_get(changes, i);
		buf_printf(&text, "%s: %s", change_label(change), json_get_text(change, "text"));
		paragraphs_add(paragraphs, &text);
	}
	if (more) buf_printf(&text, "%lld more changes are not listed; thebes alert ls shows what is firing.\n", more);
	buf_printf(&text, "Sent by node %s", json_get_text(message, "data.sender"));
	if (json_get_field(message, "data.cluster"))
		buf_printf(&text, " of cluster %s", json_get_text(message, "data.cluster"));
	buf_printf(&text, " for account %s.", json_get_text(message, "data.account"));
	paragraphs_add(paragraphs, &text);
	buf_deinit(&text);
	return paragraphs;
}

/* ---- Slack ---- */

/* Slack reads <…> as a link or a mention, such as <!channel>, and wants exactly these three characters as entities. */
static json_t *slack_text_new(struct slice text)
{
	struct buf b = { 0 };
	uint32_t c;
	for (size_t n; (n = utf8_next(text, &c)) > 0 && b.n + strlen("&amp;") <= SLACK_TEXT_BYTES_MAX;) {
		buf_append_slice(&b, c == '&'   ? SLICE("&amp;")
				     : c == '<' ? SLICE("&lt;")
				     : c == '>' ? SLICE("&gt;")
						: slice_first(text, n));
		text = slice_from(text, n);
	}
	json_t *escaped = json_string(buf_str(&b));
	buf_deinit(&b);
	return escaped;
}

/* Blocks of plain_text have no markup, and make no links of URLs or @names. "text" is for notifications. */
void message_print_slack(struct buf *body, json_t *message)
{
	json_t *paragraphs = message_paragraphs(message), *blocks = json_array();
	struct buf title = { 0 };
	for (size_t i = 0; i < json_array_size(paragraphs); i++) {
		json_t *text = slack_text_new(slice_of_str(json_string_value(json_array_get(paragraphs, i))));
		(void)json_array_append_new(blocks, json_pack("{s:s,s:{s:s,s:o,s:b}}", "type", "section", "text",
							    "type", "plain_text", "text", text, "emoji", false));
	}
	message_print_title(&title, message);
	json_t *post = json_pack("{s:o,s:b,s:b,s:b,s:o}", "text", slack_text_new(buf_slice(&title)), "mrkdwn", false,
		"unfurl_links", false, "unfurl_media", false, "blocks", blocks);
	message_dump(body, post);
	json_decref(post);
	json_decref(paragraphs);
	buf_deinit(&title);
}

/* ---- Teams ---- */

/* An Adaptive Card. Unlike a TextBlock, a TextRun has no Markdown; a mention would need an entity of the card. */
void message_print_teams(struct buf *body, json_t *message)
{
	json_t *paragraphs = message_paragraphs(message), *blocks = json_array();
	for (size_t i = 0; i < json_array_size(paragraphs); i++) {
		const char *text = json_string_value(json_array_get(paragraphs, i));
		for (struct slice left = slice_of_str(text); left.n;) {
			ptrdiff_t end = slice_find(left, '\n');
			struct slice line = end < 0 ? left : slice_first(left, (size_t)end);
			left = slice_from(left, line.n + 1);
			(void)json_array_append_new(
				blocks, json_pack("{s:s,s:[{s:s,s:s%,s:s}]}", "type", "RichTextBlock", "inlines",
						"type", "TextRun", "text", line.p, line.n, "weight",
						json_array_size(blocks) ? "Default" : "Bolder"));
		}
	}
	json_t *card = json_pack("{s:s,s:s,s:s,s:o}", "$schema", "http://adaptivecards.io/schemas/adaptive-card.json",
		"type", "AdaptiveCard", "version", "1.2", "body", blocks);
	json_t *post = json_pack("{s:s,s:[{s:s,s:n,s:o}]}", "type", "message", "attachments", "contentType",
		"application/vnd.microsoft.card.adaptive", "contentUrl", "content", card);
	message_dump(body, post);
	json_decref(post);
	json_decref(paragraphs);
}

/* ---- PagerDuty: the Events API v2 ---- */

/* The start of the condition tells it from an equal one of another installation with the same routing key. */
static json_t *pagerduty_key_new(json_t *message, json_t *change)
{
	const char *const parts[] = { json_get_text(message, "data.account"), json_get_text(message, "data.alert"),
		json_get_text(change, "id") };
	uint64_t hash = 0;
	if (!change) return json_sprintf("thebes-%s", json_get_text(message, "id"));
	for (size_t i = 0; i < COUNT_OF(parts); i++) hash = hash_bytes(parts[i], strlen(parts[i]), hash);
	return json_sprintf("thebes-%016llx-%s", (unsigned long long)hash, json_get_text(change, "since"));
}

static json_t *pagerduty_payload_new(json_t *message, json_t *change)
{
	json_t *data = json_object_get(message, "data");
	struct buf title = { 0 };
	message_print_title(&title, message);
	struct slice summary = text_first(buf_slice(&title), PAGERDUTY_SUMMARY_BYTES_MAX);
	bool is_critical = json_field_is(change, "trigger", "node-down") ||
			   json_field_is(change, "trigger", "damage") || json_field_is(change, "severity", "critical");
	json_t *payload = json_pack("{s:s%,s:s,s:s,s:O*,s:O*,s:O*,s:O*,s:O}", "summary", summary.p, summary.n, "source",
		json_get_text(data, json_object_get(data, "cluster") ? "cluster" : "sender"), "severity",
		json_field_is(message, "type", "alert.test") ? "info"
		: is_critical                                ? "critical"
							     : "error",
		"timestamp", json_object_get(change, "since"), "component", json_object_get(change, "station"), "group",
		json_object_get(change, "group"), "class", json_object_get(change, "trigger"), "custom_details", data);
	buf_deinit(&title);
	return payload;
}

/* A test, or a summary that was left for an earlier target, opens an incident of its own. */
void message_print_pagerduty(struct buf *body, json_t *message, const char *routing_key)
{
	json_t *change = json_field_is(message, "type", "alert.summary")
				 ? NULL
				 : json_array_get(json_get_field(message, "data.changes"), 0);
	bool is_resolved = json_field_is(change, "state", "resolved");
	json_t *event = json_pack("{s:s,s:s,s:o,s:s,s:o*}", "routing_key", routing_key, "event_action",
		is_resolved ? "resolve" : "trigger", "dedup_key", pagerduty_key_new(message, change), "client",
		"Thebes", "payload", is_resolved ? NULL : pagerduty_payload_new(message, change));
	message_dump(body, event);
	json_decref(event);
}

/* ---- webhooks ---- */

void message_print_webhook(struct buf *headers, struct buf *body, json_t *message, struct slice key, int64_t wall_ns)
{
	message_dump(body, message);
	webhook_sign(headers, key, slice_of_str(json_get_text(message, "id")), buf_slice(body), wall_ns);
}

/* ---- mail ---- */

static bool subject_is_plain(struct slice text)
{
	for (size_t i = 0; i < text.n; i++)
		if (text.p[i] < ' ' || text.p[i] >= 0x7f || (i > 0 && text.p[i - 1] == '=' && text.p[i] == '?'))
			return false;
	return true;
}

/* Folds before a word (RFC 5322 §2.2.3). */
static void mail_print_plain_subject(struct buf *b, struct slice text)
{
	size_t column = strlen("Subject:");
	while (text.n) {
		ptrdiff_t blank = slice_find(text, ' ');
		struct slice word = blank < 0 ? text : slice_first(text, (size_t)blank);
		if (word.n && column + 1 + word.n > MAIL_LINE_BYTES_MAX) {
			buf_append_str(b, "\r\n");
			column = 0;
		}
		buf_printf(b, " %.*s", SLICE_FMT(word));
		column += 1 + word.n;
		text = slice_from(text, word.n + 1);
	}
}

/* Each encoded word has whole characters, and fits a line of 76 (RFC 2047 §2, §5). */
static void mail_print_encoded_subject(struct buf *b, struct slice text)
{
	while (text.n) {
		struct slice part = text_first(text, ENCODED_WORD_TEXT_BYTES);
		text = slice_from(text, part.n);
		buf_append_str(b, " =?UTF-8?B?");
		base64_encode(b, part);
		buf_append_str(b, text.n ? "?=\r\n" : "?=");
	}
}

/* RFC 2045 §6.7. A dot at the start of a line is encoded too, so SMTP needs no dot-stuffing. */
static void mail_print_quoted(struct buf *b, struct slice text)
{
	size_t line_start = b->n;
	for (size_t i = 0; i < text.n; i++) {
		uint8_t c = text.p[i];
		if (c == '\n' || b->n - line_start + strlen("=XX=") > MAIL_LINE_BYTES_MAX) {
			buf_append_str(b, c == '\n' ? "\r\n" : "=\r\n");
			line_start = b->n;
		}
		if (c == '\n') continue;
		bool is_last = i + 1 == text.n || text.p[i + 1] == '\n';
		if (c < ' ' || c >= 0x7f || c == '=' || (c == '.' && b->n == line_start) || (c == ' ' && is_last))
			buf_printf(b, "=%02X", c);
		else
			buf_append_byte(b, c);
	}
	buf_append_str(b, "\r\n");
}

static void mail_print_headers(struct buf *b, json_t *message, const struct alert_definition *d)
{
	time_t seconds = (time_t)(json_get_time_ns(message, "timestamp") / (int64_t)NS_PER_S);
	struct tm utc;
	char date[64] = "";
	struct buf title = { 0 };
	if (gmtime_r(&seconds, &utc)) (void)strftime(date, sizeof date, "%a, %d %b %Y %H:%M:%S +0000", &utc);
	buf_printf(b, "Date: %s\r\nFrom: Thebes <%s>\r\nTo:", date, d->from);
	for (size_t i = 0; i < json_array_size(d->to); i++)
		buf_printf(b, "%s %s", i ? ",\r\n" : "", json_string_value(json_array_get(d->to, i)));
	buf_printf(b, "\r\nMessage-ID: <%s%s>\r\nSubject:", json_get_text(message, "id"), strchr(d->from, '@'));
	message_print_title(&title, message);
	struct slice subject = text_first(buf_slice(&title), TITLE_BYTES_MAX);
	(subject_is_plain(subject) ? mail_print_plain_subject : mail_print_encoded_subject)(b, subject);
	buf_deinit(&title);
	buf_append_str(b, "\r\nAuto-Submitted: auto-generated\r\n" /* no automatic replies (RFC 3834) */
			  "MIME-Version: 1.0\r\n"
			  "Content-Type: text/plain; charset=UTF-8\r\n"
			  "Content-Transfer-Encoding: quoted-printable\r\n");
}

void message_print_mail(struct buf *mail, json_t *message, const struct alert_definition *d)
{
	json_t *paragraphs = message_paragraphs(message);
	mail_print_headers(mail, message, d);
	for (size_t i = 0; i < json_array_size(paragraphs); i++) {
		buf_append_str(mail, "\r\n");
		mail_print_quoted(mail, slice_of_str(json_string_value(json_array_get(paragraphs, i))));
	}
	json_decref(paragraphs);
}
