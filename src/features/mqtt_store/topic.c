/* SPDX-License-Identifier: Apache-2.0 */
/* Topics and subjects. A level is a token, a dot in it becomes `//`, and an empty level becomes `/`, as in nats-server. Bytes that a
 * subject cannot hold are written as %XX. Each topic has a subject of its own. */
#include "thebes/mqtt_topic.h"

bool mqtt_text_is_valid(struct slice text) { return utf8_is_valid(text) && slice_find(text, 0) < 0; }

bool mqtt_topic_is_valid(struct slice topic)
{
	return topic.n && slice_find(topic, '+') < 0 && slice_find(topic, '#') < 0;
}

static bool topic_byte_is_blank(uint8_t c) { return c <= ' ' || c == 0x7f; }

/* Returns the byte for which the text begins with an escape, or 0. */
static uint8_t topic_escape_value(struct slice text)
{
	if (text.n < 3 || text.p[0] != '%' || text.p[1] >= 'a' || text.p[2] >= 'a') return 0;
	const int high = hex_digit_value(text.p[1]), low = hex_digit_value(text.p[2]);
	const uint8_t c = (uint8_t)(high < 0 || low < 0 ? 0 : high << 4 | low);
	return topic_byte_is_blank(c) || c == '*' || c == '>' || c == '%' ? c : 0;
}

static void level_print(struct buf *to, struct slice level)
{
	if (level.n == 0) buf_append_byte(to, '/');
	for (size_t i = 0; i < level.n; i++) {
		const uint8_t c = level.p[i];
		if (c == '+' || c == '#')
			buf_append_byte(to, c == '+' ? '*' : '>');
		else if (c == '.')
			buf_append_str(to, "//");
		else if (topic_byte_is_blank(c) || (level.n == 1 && (c == '*' || c == '>')) ||
			 (c == '%' && topic_escape_value(slice_from(level, i))))
			buf_printf(to, "%%%02X", c);
		else
			buf_append_byte(to, c);
	}
}

bool mqtt_subject_print(struct buf *to, struct slice topic)
{
	const size_t start = to->n;
	if (topic.n > MQTT_SUBJECT_BYTES_MAX) return false;
	for (unsigned levels = 1; levels <= MQTT_LEVELS_MAX; levels++) {
		const ptrdiff_t end = slice_find(topic, '/');
		level_print(to, end < 0 ? topic : slice_first(topic, (size_t)end));
		if (end < 0) return to->n - start <= MQTT_SUBJECT_BYTES_MAX;
		buf_append_byte(to, '.');
		topic = slice_from(topic, (size_t)end + 1);
	}
	return false;
}

/* A subject of a NATS client may have bytes that no topic has at that place. */
static void token_print(struct buf *to, struct slice token)
{
	for (size_t bytes = 1; token.n; token = slice_from(token, bytes)) {
		const uint8_t c = token.p[0], escaped = c == '%' ? topic_escape_value(token) : 0;
		bytes = utf8_sequence_bytes(token.p, token.n);
		if (escaped) {
			buf_append_byte(to, escaped);
			bytes = 3;
		} else if (c == '/' && token.n > 1 && token.p[1] == '/') {
			buf_append_byte(to, '.');
			bytes = 2;
		} else if (bytes == 0 || c == 0 || c == '/' || c == '+' || c == '#') {
			buf_printf(to, "%%%02X", c);
			bytes = 1;
		} else {
			for (size_t i = 0; i < bytes; i++) buf_append_byte(to, token.p[i]);
		}
	}
}

void mqtt_topic_print(struct buf *to, struct slice subject)
{
	struct slice token;
	bool is_first = true;
	for (size_t at = 0; subject_next(subject, &at, &token); is_first = false) {
		if (!is_first) buf_append_byte(to, '/');
		if (!slice_eq(token, SLICE("/")) || subject.n == 1) token_print(to, token);
	}
}

static bool filter_is_valid(struct slice filter)
{
	for (size_t i = 0; i < filter.n; i++) {
		if (filter.p[i] != '+' && filter.p[i] != '#') continue;
		if (i > 0 && filter.p[i - 1] != '/') return false;
		if (i + 1 < filter.n && (filter.p[i] == '#' || filter.p[i + 1] != '/')) return false;
	}
	return filter.n > 0;
}

bool mqtt_pattern_parse(struct slice filter, struct buf *room, struct mqtt_pattern *out)
{
	*out = (struct mqtt_pattern) { 0 };
	buf_clear(room);
	if (filter.n > MQTT_SUBJECT_BYTES_MAX) return false;
	if (mqtt_filter_is_shared(filter)) {
		filter = slice_from(filter, strlen("$share/"));
		const ptrdiff_t end = slice_find(filter, '/');
		if (end < 0 || !mqtt_topic_is_valid(slice_first(filter, (size_t)end))) return false;
		out->share = slice_first(filter, (size_t)end);
		filter = slice_from(filter, (size_t)end + 1);
	}
	if (!filter_is_valid(filter) || !mqtt_subject_print(room, filter)) return false;
	out->subject = buf_slice(room);
	if (filter.n > 1 && filter.p[filter.n - 1] == '#') out->parent = slice_first(out->subject, room->n - 2);
	return true;
}
