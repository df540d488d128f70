/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the packets of clients, and refuses those that are malformed or a protocol error in their version. */
#include "packet.h"

#define BIT(name) ((uint64_t)1 << MQTT_PROPERTY_##name)
#define FORWARDED (BIT(PAYLOAD_FORMAT) | BIT(CONTENT_TYPE) | BIT(RESPONSE_TOPIC) | BIT(CORRELATION_DATA) | BIT(USER))
#define OF_CONNECT                                                                                                     \
	(BIT(SESSION_EXPIRY) | BIT(AUTH_METHOD) | BIT(AUTH_DATA) | BIT(REQUEST_PROBLEMS) | BIT(REQUEST_RESPONSE) |     \
		BIT(RECEIVE_MAXIMUM) | BIT(ALIAS_MAXIMUM) | BIT(MAXIMUM_PACKET_SIZE) | BIT(USER))

static struct slice packet_take_utf8(struct mqtt_reader *r)
{
	const struct slice text = mqtt_take_text(r);
	r->has_failed |= !mqtt_text_is_valid(text);
	return text;
}

/* ---- properties ---- */

static enum mqtt_reason property_check(const struct mqtt_property *p)
{
	const uint64_t bit = (uint64_t)1 << p->id;
	const bool is_binary = bit & (BIT(CORRELATION_DATA) | BIT(AUTH_DATA));
	if (!is_binary && !(mqtt_text_is_valid(p->name) && mqtt_text_is_valid(p->value))) return MQTT_MALFORMED;
	if (bit & (BIT(PAYLOAD_FORMAT) | BIT(REQUEST_PROBLEMS) | BIT(REQUEST_RESPONSE)) && p->number > 1)
		return MQTT_PROTOCOL_ERROR;
	if (bit & (BIT(SUBSCRIPTION_ID) | BIT(RECEIVE_MAXIMUM) | BIT(MAXIMUM_PACKET_SIZE)) && p->number == 0)
		return MQTT_PROTOCOL_ERROR;
	if (bit & BIT(ALIAS) && p->number == 0) return MQTT_ALIAS_INVALID;
	return bit & BIT(RESPONSE_TOPIC) && !mqtt_topic_is_valid(p->value) ? MQTT_PROTOCOL_ERROR : MQTT_SUCCESS;
}

static enum mqtt_reason properties_take(struct mqtt_reader *r, uint64_t allowed, struct mqtt_properties *out)
{
	out->all = mqtt_take_properties(r);
	for (struct mqtt_reader each = { .left = out->all }; each.left.n;) {
		struct mqtt_property p;
		if (!mqtt_take_property(&each, &p) || each.is_padded || !(allowed >> p.id & 1)) return MQTT_MALFORMED;
		if (p.id != MQTT_PROPERTY_USER && mqtt_has_property(out, p.id)) return MQTT_PROTOCOL_ERROR;
		const enum mqtt_reason reason = property_check(&p);
		if (reason) return reason;
		out->present |= (uint64_t)1 << p.id;
		out->numbers[p.id] = p.number;
	}
	return r->has_failed || r->is_padded ? MQTT_MALFORMED : MQTT_SUCCESS;
}

void mqtt_properties_forward(struct buf *to, struct slice checked)
{
	struct mqtt_reader r = { .left = checked };
	struct mqtt_property p;
	for (struct slice before = r.left; mqtt_take_property(&r, &p); before = r.left)
		if (FORWARDED >> p.id & 1) buf_append(to, before.p, before.n - r.left.n);
}

/* ---- CONNECT ---- */

enum { RESERVED_FLAG = 1, CLEAN_FLAG = 2, WILL_FLAG = 4, WILL_QOS_SHIFT = 3, WILL_RETAIN_FLAG = 0x20 };
enum { PASSWORD_FLAG = 0x40, USER_FLAG = 0x80 };
enum { BRIDGE_LEVEL_BIT = 0x80 };

static enum mqtt_reason version_check(struct slice name, uint32_t level, struct mqtt_hello *out)
{
	const uint32_t version = level & ~(uint32_t)BRIDGE_LEVEL_BIT;
	const bool has_old_name = slice_eq(name, SLICE("MQIsdp"));
	if (has_old_name ? version != 3 : version != 4 && version != 5) return MQTT_VERSION_UNSUPPORTED;

	out->is_v31 = version == 3;
	out->is_v5 = version == 5;
	out->is_bridge = level & BRIDGE_LEVEL_BIT && !out->is_v5; /* version 5 has options for that */
	return MQTT_SUCCESS;
}

/* Version 3.1 ignores the reserved flag, and the options of a will that is absent. */
static uint32_t connect_flags_of_v31(uint32_t flags)
{
	const uint32_t will_options = 3 << WILL_QOS_SHIFT | WILL_RETAIN_FLAG;
	return flags & ~(RESERVED_FLAG | (flags & WILL_FLAG ? 0 : will_options));
}

/* In version 3.1 the packet may end before a text that its flags announce. */
static void credentials_take(struct mqtt_reader *r, uint32_t flags, struct mqtt_hello *out)
{
	if (flags & USER_FLAG && (r->left.n || !out->is_v31)) out->user = packet_take_utf8(r);
	if (flags & PASSWORD_FLAG && (r->left.n || !out->is_v31)) out->password = mqtt_take_text(r);
}

static enum mqtt_reason will_take(struct mqtt_reader *r, struct mqtt_hello *out)
{
	struct mqtt_delivery *will = &out->input.message;
	const enum mqtt_reason reason =
		out->is_v5
			? properties_take(r, FORWARDED | BIT(MESSAGE_EXPIRY) | BIT(WILL_DELAY), &out->will_properties)
			: MQTT_SUCCESS;
	if (reason) return reason;
	will->topic = packet_take_utf8(r);
	will->payload = mqtt_take_text(r);
	if (r->has_failed) return MQTT_MALFORMED;
	return mqtt_topic_is_valid(will->topic) ? MQTT_SUCCESS : MQTT_TOPIC_INVALID;
}

enum mqtt_reason mqtt_hello_parse(const struct mqtt_packet *p, struct mqtt_hello *out)
{
	struct mqtt_reader r = { .left = p->body };
	struct mqtt_delivery *will = &out->input.message;
	const struct slice name = mqtt_take_text(&r);
	const uint32_t level = mqtt_take_number(&r, 1);
	uint32_t flags = mqtt_take_number(&r, 1);
	*out = (struct mqtt_hello) { .is_clean = flags & CLEAN_FLAG, .has_will = flags & WILL_FLAG };
	out->is_mqtt = p->type == MQTT_CONNECT && (slice_eq(name, SLICE("MQTT")) || slice_eq(name, SLICE("MQIsdp")));
	if (!out->is_mqtt || r.has_failed) return MQTT_MALFORMED;
	enum mqtt_reason reason = version_check(name, level, out);
	if (reason) return reason;

	if (out->is_v31) flags = connect_flags_of_v31(flags);
	out->keepalive_s = (uint16_t)mqtt_take_number(&r, 2);
	will->qos = flags >> WILL_QOS_SHIFT & 3;
	will->is_retained = flags & WILL_RETAIN_FLAG;
	if ((p->flags && !out->is_v31) || flags & RESERVED_FLAG) return MQTT_MALFORMED;
	if (will->qos > 2 || (!out->has_will && (will->qos || will->is_retained))) return MQTT_MALFORMED;
	if (out->is_v5 ? p->is_padded : flags & PASSWORD_FLAG && !(flags & USER_FLAG)) return MQTT_MALFORMED;

	reason = out->is_v5 ? properties_take(&r, OF_CONNECT, &out->input.properties) : MQTT_SUCCESS;
	if (reason) return reason;
	out->client_id = packet_take_utf8(&r);
	reason = out->has_will ? will_take(&r, out) : MQTT_SUCCESS;
	if (reason) return reason;
	credentials_take(&r, flags, out);
	if (r.has_failed || r.left.n) return MQTT_MALFORMED;

	if (out->input.properties.present & BIT(AUTH_METHOD)) return MQTT_METHOD_UNSUPPORTED;
	if (out->input.properties.present & BIT(AUTH_DATA)) return MQTT_PROTOCOL_ERROR;
	const bool needs_id = out->is_v31 || (!out->is_v5 && !out->is_clean);
	if (out->client_id.n > MQTT_CLIENT_ID_BYTES_MAX || (needs_id && out->client_id.n == 0))
		return MQTT_CLIENT_ID_INVALID;
	return MQTT_SUCCESS;
}

/* ---- later packets ---- */

static uint8_t packet_fixed_flags(uint8_t type)
{
	return type == MQTT_SUBSCRIBE || type == MQTT_UNSUBSCRIBE || type == MQTT_PUBREL ? 2 : 0;
}

/* A client of that version sets DUP in any packet that it repeats, and need not clear the flags that have no use. */
struct mqtt_packet mqtt_packet_of_v31(const struct mqtt_packet *p)
{
	enum { RETAIN_FLAG = 0x01, QOS_FLAGS = 0x06 };
	struct mqtt_packet newer = *p;
	if (p->type != MQTT_PUBLISH)
		newer.flags = packet_fixed_flags(p->type);
	else if (!(p->flags & QOS_FLAGS))
		newer.flags &= RETAIN_FLAG;
	return newer;
}

static enum mqtt_reason publish_take(const struct mqtt_packet *p, bool is_v5, struct mqtt_input *out)
{
	struct mqtt_delivery *m = &out->message;
	if (!mqtt_publish_parse(p, is_v5, m) || !mqtt_text_is_valid(m->topic) || (m->is_duplicate && m->qos == 0))
		return MQTT_MALFORMED;
	out->id = m->id;
	if (is_v5) {
		struct mqtt_reader r = { .left = slice_from(p->body, 2 + m->topic.n + (m->qos ? 2 : 0)) };
		const enum mqtt_reason reason = properties_take(
			&r, FORWARDED | BIT(MESSAGE_EXPIRY) | BIT(ALIAS) | BIT(SUBSCRIPTION_ID), &out->properties);
		if (reason) return reason;
	}
	if (out->properties.present & BIT(SUBSCRIPTION_ID)) return MQTT_PROTOCOL_ERROR; /* MQTT-3.3.4-6 */
	if (m->topic.n == 0) return out->properties.present & BIT(ALIAS) ? MQTT_SUCCESS : MQTT_PROTOCOL_ERROR;
	return mqtt_topic_is_valid(m->topic) ? MQTT_SUCCESS : MQTT_TOPIC_INVALID;
}

bool mqtt_take_filter(struct mqtt_reader *r, struct slice *filter, uint8_t *options)
{
	if (r->left.n == 0) return false;
	*filter = packet_take_utf8(r);
	if (options) *options = (uint8_t)mqtt_take_number(r, 1);
	return !r->has_failed;
}

static enum mqtt_reason options_check(struct slice filter, uint8_t options, bool is_v5)
{
	enum { HANDLING = MQTT_OPTION_RETAINED_IF_NEW | MQTT_OPTION_NO_RETAINED, RESERVED = 0xc0 };
	if (options & (is_v5 ? RESERVED : ~MQTT_OPTION_QOS)) return MQTT_MALFORMED;
	if ((options & MQTT_OPTION_QOS) > 2 || (options & HANDLING) == HANDLING) return MQTT_PROTOCOL_ERROR;
	return options & MQTT_OPTION_NO_LOCAL && mqtt_filter_is_shared(filter) ? MQTT_PROTOCOL_ERROR : MQTT_SUCCESS;
}

static enum mqtt_reason filters_take(struct mqtt_reader *r, bool is_subscribe, bool is_v5, struct mqtt_input *out)
{
	const uint64_t allowed = BIT(USER) | (is_subscribe ? BIT(SUBSCRIPTION_ID) : 0);
	enum mqtt_reason reason = is_v5 ? properties_take(r, allowed, &out->properties) : MQTT_SUCCESS;
	struct slice filter;
	uint8_t options = 0;
	out->filters = r->left;
	while (!reason && mqtt_take_filter(r, &filter, is_subscribe ? &options : NULL))
		reason = options_check(filter, options, is_v5);
	return reason || out->filters.n || r->has_failed ? reason : MQTT_PROTOCOL_ERROR;
}

/* Version 5 may leave out the properties, and the reason too. */
static enum mqtt_reason outcome_take(struct mqtt_reader *r, uint64_t allowed, struct mqtt_input *out)
{
	if (r->left.n) out->reason = (uint8_t)mqtt_take_number(r, 1);
	return r->left.n ? properties_take(r, allowed | BIT(REASON_TEXT) | BIT(USER), &out->properties) : MQTT_SUCCESS;
}

enum mqtt_reason mqtt_input_parse(const struct mqtt_packet *p, bool is_v5, struct mqtt_input *out)
{
	const bool has_filters = p->type == MQTT_SUBSCRIBE || p->type == MQTT_UNSUBSCRIBE;
	const bool is_ack = p->type >= MQTT_PUBACK && p->type <= MQTT_PUBCOMP;
	struct mqtt_reader r = { .left = p->body };
	enum mqtt_reason reason = MQTT_SUCCESS;
	*out = (struct mqtt_input) { 0 };
	if (p->type == 0 || (is_v5 && p->is_padded)) return MQTT_MALFORMED;
	if (p->type == MQTT_PUBLISH) return publish_take(p, is_v5, out);
	if (p->flags != packet_fixed_flags(p->type)) return MQTT_MALFORMED;
	if (has_filters || is_ack) {
		out->id = (uint16_t)mqtt_take_number(&r, 2);
		if (out->id == 0) return MQTT_MALFORMED;
	} else if (p->type != MQTT_PINGREQ && p->type != MQTT_DISCONNECT) {
		return MQTT_PROTOCOL_ERROR;
	}
	if (has_filters)
		reason = filters_take(&r, p->type == MQTT_SUBSCRIBE, is_v5, out);
	else if (is_v5 && p->type != MQTT_PINGREQ)
		reason = outcome_take(&r, is_ack ? 0 : BIT(SESSION_EXPIRY) | BIT(SERVER_REFERENCE), out);
	return !reason && (r.has_failed || r.left.n) ? MQTT_MALFORMED : reason;
}
