/* SPDX-License-Identifier: Apache-2.0 */
#include "thebes/mqtt_wire.h"

enum { VARINT_BYTES_MAX = 4, RETAIN_FLAG = 1, QOS_SHIFT = 1, DUPLICATE_FLAG = 8 };

void mqtt_reason_print(struct buf *to, uint8_t reason)
{
	static const struct {
		uint8_t code, old_code; /* in a CONNACK of version 3.1.1 */
		const char *text;
	} reasons[] = { { 0x80, 0, "Unspecified error" }, { 0x81, 0, "Malformed packet" },
		{ 0x82, 0, "Protocol error" }, { 0x83, 0, "Implementation specific error" },
		{ 0x84, 1, "Unsupported protocol version" }, { 0x85, 2, "Client identifier not valid" },
		{ 0x86, 4, "Bad user name or password" }, { 0x87, 5, "Not authorized" },
		{ 0x88, 3, "Server unavailable" }, { 0x89, 0, "Server busy" }, { 0x8a, 0, "Banned" },
		{ 0x8b, 0, "Server shutting down" }, { 0x8d, 0, "Keep alive timeout" },
		{ 0x8e, 0, "Session taken over" }, { 0x8f, 0, "Topic filter invalid" },
		{ 0x90, 0, "Topic name invalid" }, { 0x8c, 0, "Bad authentication method" },
		{ 0x93, 0, "Receive maximum exceeded" }, { 0x94, 0, "Topic alias invalid" },
		{ 0x95, 0, "Packet too large" }, { 0x96, 0, "Message rate too high" }, { 0x97, 0, "Quota exceeded" },
		{ 0x98, 0, "Administrative action" }, { 0x99, 0, "Payload format invalid" },
		{ 0x9a, 0, "Retain not supported" }, { 0x9b, 0, "QoS not supported" },
		{ 0x9c, 0, "Use another server" }, { 0x9d, 0, "Server moved" },
		{ 0x9e, 0, "Shared subscriptions not supported" }, { 0x9f, 0, "Connection rate exceeded" },
		{ 0xa2, 0, "Wildcard subscriptions not supported" } };
	for (size_t i = 0; reason && i < COUNT_OF(reasons); i++)
		if (reasons[i].code == reason || reasons[i].old_code == reason) {
			buf_append_str(to, reasons[i].text);
			return;
		}
	buf_printf(to, "reason code %u", reason);
}

bool mqtt_text_is_printable(struct slice text)
{
	if (text.n > MQTT_TEXT_BYTES_MAX) return false;
	for (size_t bytes = 0; text.n; text = slice_from(text, bytes)) {
		uint32_t rune = 0;
		bytes = utf8_next(text, &rune);
		const bool is_control = rune < 0x20 || (rune >= 0x7f && rune <= 0x9f);
		const bool is_noncharacter = (rune >= 0xfdd0 && rune <= 0xfdef) || (rune & 0xfffe) == 0xfffe;
		if (bytes == 0 || is_control || is_noncharacter) return false;
	}
	return true;
}

/* ---- reading ---- */

struct slice mqtt_take_bytes(struct mqtt_reader *r, size_t bytes)
{
	r->has_failed |= bytes > r->left.n;
	if (r->has_failed || bytes == 0) return SLICE("");
	const struct slice field = slice_first(r->left, bytes);
	r->left = slice_from(r->left, bytes);
	return field;
}

uint32_t mqtt_take_number(struct mqtt_reader *r, size_t bytes)
{
	const struct slice field = mqtt_take_bytes(r, bytes);
	uint32_t number = 0;
	for (size_t i = 0; i < field.n; i++) number = number << 8 | field.p[i];
	return number;
}

uint32_t mqtt_take_varint(struct mqtt_reader *r)
{
	uint32_t number = 0;
	for (unsigned i = 0; i < VARINT_BYTES_MAX; i++) {
		const uint32_t byte = mqtt_take_number(r, 1);
		number |= (byte & 0x7f) << 7 * i;
		r->is_padded |= i > 0 && byte == 0;
		if (byte < 0x80) return number;
	}
	r->has_failed = true;
	return 0;
}

struct slice mqtt_take_text(struct mqtt_reader *r) { return mqtt_take_bytes(r, mqtt_take_number(r, 2)); }
struct slice mqtt_take_properties(struct mqtt_reader *r) { return mqtt_take_bytes(r, mqtt_take_varint(r)); }

bool mqtt_take_property(struct mqtt_reader *r, struct mqtt_property *out)
{
	/* Section 2.2.2.2, by identifier: the bytes of a number, v for a variable number, t for a text, p for a pair. */
	static const char forms[] = { [0x01] = '1',
		[0x02] = '4',
		[0x03] = 't',
		[0x08] = 't',
		[0x09] = 't',
		[0x0b] = 'v',
		[0x11] = '4',
		[0x12] = 't',
		[0x13] = '2',
		[0x15] = 't',
		[0x16] = 't',
		[0x17] = '1',
		[0x18] = '4',
		[0x19] = '1',
		[0x1a] = 't',
		[0x1c] = 't',
		[0x1f] = 't',
		[0x21] = '2',
		[0x22] = '2',
		[0x23] = '2',
		[0x24] = '1',
		[0x25] = '1',
		[0x26] = 'p',
		[0x27] = '4',
		[0x28] = '1',
		[0x29] = '1',
		[0x2a] = '1' };
	*out = (struct mqtt_property) { .id = mqtt_take_varint(r) };
	if (out->id >= sizeof forms || !forms[out->id]) return false;
	const char form = forms[out->id];
	if (form == 'p') out->name = mqtt_take_text(r);
	if (form == 'p' || form == 't')
		out->value = mqtt_take_text(r);
	else
		out->number = form == 'v' ? mqtt_take_varint(r) : mqtt_take_number(r, (size_t)(form - '0'));
	return !r->has_failed;
}

enum err mqtt_packet_take(struct slice *left, struct mqtt_packet *out)
{
	struct mqtt_reader r = { .left = *left };
	const uint32_t first = mqtt_take_number(&r, 1);
	const uint32_t body_bytes = mqtt_take_varint(&r);
	*out = (struct mqtt_packet) { .type = (uint8_t)(first >> 4), .flags = first & 0x0f, .is_padded = r.is_padded };
	if (r.has_failed) return left->n > VARINT_BYTES_MAX ? ERR_PARSE : ERR_AGAIN;
	out->bytes = left->n - r.left.n + body_bytes;
	out->body = mqtt_take_bytes(&r, body_bytes);
	if (r.has_failed) return ERR_AGAIN;
	*left = r.left;
	return OK;
}

bool mqtt_publish_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_delivery *out)
{
	struct mqtt_reader r = { .left = p->body };
	*out = (struct mqtt_delivery) { .qos = p->flags >> QOS_SHIFT & 3,
		.is_retained = p->flags & RETAIN_FLAG,
		.is_duplicate = p->flags & DUPLICATE_FLAG };
	out->topic = mqtt_take_text(&r);
	if (out->qos) out->id = (uint16_t)mqtt_take_number(&r, 2);
	if (is_v5) out->properties = mqtt_take_properties(&r);
	out->payload = r.left;
	return !r.has_failed && out->qos <= 2 && (out->id || !out->qos);
}

/* ---- writing ---- */

void mqtt_put_number(struct buf *to, uint32_t number, unsigned bytes)
{
	while (bytes--) buf_append_byte(to, (uint8_t)(number >> 8 * bytes));
}

void mqtt_put_varint(struct buf *to, size_t number)
{
	for (; number >= 0x80; number >>= 7) buf_append_byte(to, (uint8_t)(number | 0x80));
	buf_append_byte(to, (uint8_t)number);
}

size_t mqtt_varint_bytes(size_t number)
{
	size_t bytes = 1;
	for (; number >= 0x80; number >>= 7) bytes++;
	return bytes;
}

void mqtt_put_text(struct buf *to, struct slice text)
{
	ASSERT(text.n <= MQTT_TEXT_BYTES_MAX);
	mqtt_put_number(to, (uint32_t)text.n, 2);
	buf_append_slice(to, text);
}

void mqtt_put_head(struct buf *to, enum mqtt_type type, unsigned flags, size_t body_bytes)
{
	buf_append_byte(to, (uint8_t)((unsigned)type << 4 | flags));
	mqtt_put_varint(to, body_bytes);
}

void mqtt_put_packet(struct buf *to, enum mqtt_type type, unsigned flags, struct buf *body /* taken */)
{
	mqtt_put_head(to, type, flags, body->n);
	buf_append_slice(to, buf_slice(body));
	buf_deinit(body);
}

void mqtt_ack_put(struct buf *to, enum mqtt_type type, uint16_t id)
{
	mqtt_put_head(to, type, 0, 2);
	mqtt_put_number(to, id, 2);
}

bool mqtt_publish_put(struct buf *to, bool is_v5, const struct mqtt_delivery *delivery, size_t bytes_max)
{
	const struct slice properties = delivery->properties;
	const size_t body_bytes = 2 + delivery->topic.n + (delivery->qos ? 2 : 0) +
				  (is_v5 ? mqtt_varint_bytes(properties.n) + properties.n : 0) + delivery->payload.n;
	if (body_bytes > MQTT_BODY_BYTES_MAX || 1 + mqtt_varint_bytes(body_bytes) + body_bytes > bytes_max)
		return false;
	mqtt_put_head(to, MQTT_PUBLISH,
		(unsigned)delivery->qos << QOS_SHIFT | (delivery->is_retained ? RETAIN_FLAG : 0) |
			(delivery->is_duplicate ? DUPLICATE_FLAG : 0),
		body_bytes);
	mqtt_put_text(to, delivery->topic);
	if (delivery->qos) mqtt_put_number(to, delivery->id, 2);
	if (is_v5) {
		mqtt_put_varint(to, properties.n);
		buf_append_slice(to, properties);
	}
	buf_append_slice(to, delivery->payload);
	return true;
}
