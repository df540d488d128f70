/* SPDX-License-Identifier: Apache-2.0 */
/* Decodes and checks requests, encodes replies, and derives the names of streams and consumers. */
#include "protocol.h"

#include "thebes/base/utf8.h"
#include "thebes/base/varint.h"
#include "thebes/stan.h"
#include "thebes/wire.h"

enum wire_type { WIRE_VARINT, WIRE_FIXED64, WIRE_BYTES, WIRE_GROUP, WIRE_GROUP_END, WIRE_FIXED32 };
enum field_type { FIELD_UNKNOWN, FIELD_TEXT, FIELD_32, FIELD_64 };
enum { FIELDS_MAX = 13 };

#define TEXT(member)                                                                                                   \
	{                                                                                                              \
		FIELD_TEXT, offsetof(struct stan_request, member)                                                      \
	}
#define N32(member)                                                                                                    \
	{                                                                                                              \
		FIELD_32, offsetof(struct stan_request, member)                                                        \
	}
#define N64(member)                                                                                                    \
	{                                                                                                              \
		FIELD_64, offsetof(struct stan_request, member)                                                        \
	}

/* clang-format off */
static const struct message {
	const char *malformed;
	unsigned error_field; /* of the reply */
	struct field {
		enum field_type type;
		size_t offset;
	} fields[FIELDS_MAX]; /* by number */
} messages[STAN_VERB_COUNT] = {
	[STAN_CONNECT] = { "stan: invalid connection request", 5,
		{ [1] = TEXT(client_id), TEXT(inbox), N32(protocol), TEXT(conn_id), N32(ping_interval), N32(ping_max) } },
	[STAN_PING] = { NULL, 1, { [1] = TEXT(conn_id) } },
	[STAN_PUBLISH] = { STAN_INVALID_PUBLISH, 2,
		{ [1] = TEXT(client_id), TEXT(guid), TEXT(channel), TEXT(reply), TEXT(data), TEXT(conn_id),
		  [10] = TEXT(ignored) } },
	[STAN_SUBSCRIBE] = { "stan: invalid subscription request", 3,
		{ [1] = TEXT(client_id), TEXT(channel), TEXT(queue), TEXT(inbox), N32(max_in_flight), N32(ack_wait_s),
		  TEXT(durable), [10] = N32(start), N64(seq), N64(start_delta_ns) } },
	[STAN_UNSUBSCRIBE] = { "stan: invalid unsubscribe request", 3,
		{ [1] = TEXT(client_id), TEXT(channel), TEXT(inbox), TEXT(durable) } },
	[STAN_SUBSCRIPTION_CLOSE] = { "stan: invalid unsubscribe request", 3,
		{ [1] = TEXT(client_id), TEXT(channel), TEXT(inbox), TEXT(durable) } },
	[STAN_CLOSE] = { "stan: invalid close request", 1, { [1] = TEXT(client_id) } },
	[STAN_ACK] = { NULL, 0, { [1] = TEXT(channel), N64(seq) } },
	[STAN_ENVELOPE] = { NULL, 0, { [1] = N32(verb), TEXT(user), TEXT(token), TEXT(data), N32(shares_subject) } },
};
/* clang-format on */

/* ---- decoding ---- */

static bool take_varint(struct slice *bytes, uint64_t *out)
{
	return uvarint_take_truncating(bytes, VARINT_BYTES_MAX, out);
}

static bool take_bytes(struct slice *bytes, uint64_t n, struct slice *out)
{
	if (n > bytes->n) return false;
	*out = slice_first(*bytes, (size_t)n);
	*bytes = slice_from(*bytes, (size_t)n);
	return true;
}

static bool take_value(struct slice *bytes, unsigned wire_type, uint64_t *number, struct slice *text)
{
	switch (wire_type) {
	case WIRE_VARINT: return take_varint(bytes, number);
	case WIRE_FIXED64: return take_bytes(bytes, 8, text);
	case WIRE_BYTES: return take_varint(bytes, number) && take_bytes(bytes, *number, text);
	case WIRE_FIXED32: return take_bytes(bytes, 4, text);
	default: return wire_type == WIRE_GROUP || wire_type == WIRE_GROUP_END;
	}
}

static void field_store(struct stan_request *out, const struct field *f, uint64_t number, struct slice text)
{
	char *to = (char *)out + f->offset;
	uint32_t low = (uint32_t)number;
	if (f->type == FIELD_TEXT) memcpy(to, &text, sizeof text);
	if (f->type == FIELD_32) memcpy(to, &low, sizeof low);
	if (f->type == FIELD_64) memcpy(to, &number, sizeof number);
}

bool stan_decode(enum stan_verb verb, struct slice bytes, struct stan_request *out)
{
	size_t group_depth = 0;
	*out = (struct stan_request) { 0 };
	while (bytes.n && verb != STAN_HEARTBEAT) {
		uint64_t tag, number = 0;
		struct slice text = SLICE_NULL;
		if (!take_varint(&bytes, &tag) || tag >> 3 == 0 || tag >> 3 > INT32_MAX) return false;
		unsigned wire_type = tag & 7;
		if (!take_value(&bytes, wire_type, &number, &text)) return false;
		const struct field *f =
			&messages[verb].fields[group_depth == 0 && tag >> 3 < FIELDS_MAX ? tag >> 3 : 0];
		if (f->type != FIELD_UNKNOWN && wire_type != (f->type == FIELD_TEXT ? WIRE_BYTES : WIRE_VARINT))
			return false;
		field_store(out, f, number, text);
		if (wire_type == WIRE_GROUP) group_depth++;
		if (wire_type == WIRE_GROUP_END && group_depth-- == 0) return false;
	}
	return group_depth == 0;
}

/* ---- checks ---- */

static bool stan_name_is_valid(struct slice name)
{
	return name.n <= STAN_NAME_BYTES_MAX && slice_find(name, 0) < 0 && utf8_is_valid(name);
}

/* It must fit into a line of the NATS protocol, and into JSON. */
bool stan_inbox_is_valid(struct slice inbox)
{
	uint8_t all = 0;
	for (size_t i = 0; i < inbox.n; i++) {
		if (inbox.p[i] <= ' ') return false;
		all |= inbox.p[i];
	}
	return inbox.n <= STAN_NAME_BYTES_MAX && subject_is_literal(inbox) && (all < 0x80 || utf8_is_valid(inbox));
}

bool stan_channel_is_valid(struct slice channel)
{
	for (size_t i = 0; i < channel.n; i++)
		if (channel.p[i] == '/' || channel.p[i] == '*' || channel.p[i] == '>') return false;
	return channel.n <= STAN_CHANNEL_BYTES_MAX && stan_inbox_is_valid(channel);
}

static bool is_lower_or_digit(uint8_t c) { return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'); }
static uint8_t to_lower(uint8_t c) { return c >= 'A' && c <= 'Z' ? (uint8_t)(c + 32) : c; }

static const char *connect_problem(const struct stan_request *q)
{
	bool is_valid = q->client_id.n > 0;
	if (!stan_inbox_is_valid(q->inbox) || q->conn_id.n > STAN_NAME_BYTES_MAX)
		return messages[STAN_CONNECT].malformed;
	for (size_t i = 0; i < q->client_id.n; i++) {
		uint8_t c = q->client_id.p[i];
		is_valid &= is_lower_or_digit(to_lower(c)) || c == '-' || c == '_';
	}
	if (!is_valid) return "stan: invalid clientID: only alphanumeric and `-` or `_` characters allowed";
	return q->client_id.n > OBJECT_NAME_BYTES_MAX ? "stan: invalid clientID: longer than 128 characters" : NULL;
}

static const char *subscribe_problem(const struct stan_request *q)
{
	if (q->client_id.n == 0) return "stan: clientID missing";
	if (q->ack_wait_s <= 0) return "stan: invalid ack wait time, should be >= 1s";
	if (q->max_in_flight <= 0) return "stan: invalid MaxInflight, should be >= 1";
	if (q->start < START_NEW_ONLY || q->start > START_FIRST) return "stan: invalid start position";
	if (!stan_channel_is_valid(q->channel)) return "stan: invalid subject";
	return stan_name_is_valid(q->queue) && stan_name_is_valid(q->durable) ? NULL
									      : messages[STAN_SUBSCRIBE].malformed;
}

const char *stan_request_problem(enum stan_verb verb, const struct stan_request *q)
{
	if (verb == STAN_CONNECT) return connect_problem(q);
	if (verb == STAN_SUBSCRIBE) return subscribe_problem(q);
	if (verb != STAN_PUBLISH) return NULL;
	bool is_valid = q->guid.n && q->guid.n <= STAN_NAME_BYTES_MAX && q->conn_id.n <= STAN_NAME_BYTES_MAX &&
			stan_channel_is_valid(q->channel) && (q->reply.n == 0 || stan_inbox_is_valid(q->reply));
	return is_valid && (q->conn_id.n || q->client_id.n <= OBJECT_NAME_BYTES_MAX) ? NULL : STAN_INVALID_PUBLISH;
}

const char *stan_malformed_text(enum stan_verb verb) { return messages[verb].malformed; }

/* ---- encoding ---- */

static void put_tag_and_varint(struct buf *b, unsigned field, enum wire_type wire_type, uint64_t number)
{
	ASSERT(field > 0 && field < 16);
	buf_append_byte(b, (uint8_t)(field << 3 | wire_type));
	uvarint_append(b, number);
}

void stan_put_number(struct buf *b, unsigned field, uint64_t number)
{
	if (number) put_tag_and_varint(b, field, WIRE_VARINT, number);
}

void stan_put_text(struct buf *b, unsigned field, struct slice text)
{
	if (text.n == 0) return;
	put_tag_and_varint(b, field, WIRE_BYTES, text.n);
	buf_append_slice(b, text);
}

void stan_put_error(struct buf *b, enum stan_verb verb, struct slice error)
{
	stan_put_text(b, messages[verb].error_field, error);
}

void stan_put_envelope(struct buf *b, const struct stan_request *envelope)
{
	stan_put_number(b, 1, (uint64_t)envelope->verb);
	stan_put_text(b, 2, envelope->user);
	stan_put_text(b, 3, envelope->token);
	stan_put_text(b, 4, envelope->data);
	stan_put_number(b, 5, (uint64_t)envelope->shares_subject);
}

/* ---- names ---- */

static void readable_append(struct buf *to, struct slice name, size_t bytes_max, uint8_t dot)
{
	for (size_t i = 0; i < name.n && i < bytes_max; i++) {
		uint8_t c = to_lower(name.p[i]);
		buf_append_byte(to, is_lower_or_digit(c) || c == '_' ? c : c == '.' ? dot : '-');
	}
}

void stan_stream_name(struct buf *to, struct slice channel)
{
	bool is_plain = station_name_problem(channel) == NULL;
	for (size_t i = 0; i < channel.n; i++) is_plain &= to_lower(channel.p[i]) == channel.p[i];
	if (is_plain) {
		station_name_internal(to, channel, 1);
		return;
	}
	if (!is_lower_or_digit(to_lower(channel.p[0]))) buf_append_str(to, "stan");
	readable_append(to, channel, 100, '#');
	buf_printf(to, "-%012llx$1", (unsigned long long)(hash_bytes(channel.p, channel.n, 0) >> 16));
}

void stan_consumer_name(struct buf *to, char kind, struct slice owner, struct slice name)
{
	uint64_t hash = hash_bytes(name.p, name.n, hash_bytes(owner.p, owner.n, (uint64_t)kind));
	buf_append_str(to, "stan-");
	readable_append(to, owner, 32, '-');
	if (owner.n && name.n) buf_append_byte(to, '-');
	readable_append(to, name, 32, '-');
	buf_printf(to, "-%016llx", (unsigned long long)hash);
}
