/* SPDX-License-Identifier: Apache-2.0 */
/* The packets of an open connection: checks their permissions, and turns them into frames for the leader. */
#include "edge.h"

#include "thebes/auth_accounts.h"
#include "thebes/auth_requests.h"

/* ---- PUBLISH ---- */

/* The receivers of these subjects need the sender's login, which the leader does not have. */
static bool subject_is_of_server(struct slice subject)
{
	static const char *const prefixes[] = { "$JS.", "$SYS.", "$memphis", "$share.", "_STAN." };
	if (subject.p[0] != '$' && subject.p[0] != '_') return false;
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (slice_has_prefix(subject, slice_of_str(prefixes[i]))) return true;
	return false;
}

/* A bridge of Mosquitto keeps 1 or 0 as the retained message of $SYS/broker/connection/CLIENT/state. */
static bool subject_is_of_bridge_state(struct slice subject)
{
	const struct slice prefix = SLICE("$SYS.broker.connection."), suffix = SLICE(".state");
	return subject.n > prefix.n + suffix.n && slice_has_prefix(subject, prefix) &&
	       slice_eq(slice_from(subject, subject.n - suffix.n), suffix);
}

/* Properties can grow when they become headers. */
static bool input_fits_nats(const struct mqtt_connection *c, const struct mqtt_item *m)
{
	enum { NAMES_BYTES_MAX = 256 };
	const size_t limit = mqtt_connection_packet_bytes_max(c);
	struct buf header = { 0 };
	if (m->payload.n + 2 * m->properties.n + NAMES_BYTES_MAX <= limit) return true;
	mqtt_header_print(
		&header, m->properties, (unsigned)m->qos, m->flags & ITEM_EXPIRES ? (int64_t)m->expiry_s : -1);
	const bool fits = header.n + m->payload.n <= limit;
	buf_deinit(&header);
	return fits;
}

/* As for NATS clients, the permissions are checked for the mapped subject. Returns false if it is too long, or a
 * mapping has made a wildcard of a part of the topic. */
static bool input_subject_print(struct mqtt_connection *c, struct buf *subject, struct slice topic)
{
	struct buf mapped = { 0 };
	buf_clear(subject);
	if (!mqtt_subject_print(subject, topic)) return false;
	if (account_map(c->session.account, buf_slice(subject), &mapped)) {
		buf_clear(subject);
		buf_append_slice(subject, buf_slice(&mapped));
	}
	buf_deinit(&mapped);
	return subject->n == 0 || (subject->n <= MQTT_SUBJECT_BYTES_MAX && subject_is_literal(buf_slice(subject)));
}

/* Returns why the connection may not publish to the subject, or NULL. */
static const char *input_find_denial(struct mqtt_connection *c, struct slice subject)
{
	if (subject_is_of_server(subject) && !subject_is_of_bridge_state(subject))
		return "the topic is reserved for the server";
	if (!auth_can_publish(&c->session, subject, io_now_ns(c->server->io)))
		return "the user may not publish to this topic";
	if (!mqtt_may_cross(&c->server->stores, c->session.account, CLUSTER_EXPORT, subject))
		return "cluster.permissions denies the export of this topic";
	return NULL;
}

enum mqtt_reason mqtt_input_message(struct mqtt_connection *c, const struct mqtt_delivery *message,
	const struct mqtt_properties *properties, struct mqtt_item *out, const char **why)
{
	struct mqtt_server *m = c->server;
	*why = "QoS 2 is switched off";
	if (message->qos == 2 && c->terms.rejects_qos2) return MQTT_QOS_UNSUPPORTED;
	*why = "the topic is too long, has too many levels, or is mapped to an invalid subject";
	if (!input_subject_print(c, &m->subject, message->topic)) return MQTT_TOPIC_INVALID;
	buf_clear(&m->properties);
	mqtt_properties_forward(&m->properties, properties->all);
	*out = (struct mqtt_item) { FRAME_MQTT_PUBLISH, .connection = c->id, .id = message->id, .qos = message->qos,
		.flags = (message->is_retained ? ITEM_RETAINED : 0) |
			 (mqtt_has_property(properties, MQTT_PROPERTY_MESSAGE_EXPIRY) ? ITEM_EXPIRES : 0),
		.expiry_s = properties->numbers[MQTT_PROPERTY_MESSAGE_EXPIRY], .subject = buf_slice(&m->subject),
		.properties = buf_slice(&m->properties), .payload = message->payload };
	if (out->subject.n == 0) return MQTT_SUCCESS;

	const char *denial = input_find_denial(c, out->subject);
	if (denial && subject_is_of_bridge_state(out->subject)) {
		/* A refusal would end the connection, and so stop all messages of the bridge. */
		mqtt_connection_log(c, DIAG_INFO, "the state of the bridge on \"%.*s\" is dropped: %s",
			SLICE_FMT(slice_first(message->topic, 256)), denial);
		diag_count(m->diag, COUNTER_mqtt_refused);
		out->subject = SLICE_NULL;
		return MQTT_SUCCESS;
	}
	*why = denial;
	if (denial) return MQTT_NOT_AUTHORIZED;

	*why = "the message with its headers exceeds max_payload";
	return input_fits_nats(c, out) ? MQTT_SUCCESS : MQTT_QUOTA_EXCEEDED;
}

/* Records the alias of a topic, or finds the topic of an alias. */
static enum mqtt_reason input_apply_alias(struct mqtt_connection *c, uint32_t alias, struct slice *topic)
{
	if (alias > MQTT_ALIASES_MAX) return MQTT_ALIAS_INVALID;
	if (!c->aliases_in) c->aliases_in = mem_zalloc(MQTT_ALIASES_MAX * sizeof *c->aliases_in);
	struct buf *known = &c->aliases_in[alias - 1];
	if (topic->n) {
		buf_clear(known);
		buf_append_slice(known, slice_first(*topic, MQTT_SUBJECT_BYTES_MAX + 1)); /* too long either way */
	}
	*topic = buf_slice(known);
	return topic->n ? MQTT_SUCCESS : MQTT_PROTOCOL_ERROR;
}

/* Leaves out the subject, which a mapping may choose anew, and the expiry, which a client may count down. */
static uint64_t input_fingerprint(const struct mqtt_delivery *message, struct slice properties)
{
	const struct slice parts[] = { message->topic, properties, message->payload };
	uint64_t hash = message->is_retained;
	for (size_t i = 0; i < COUNT_OF(parts); i++) hash = hash_bytes(parts[i].p, parts[i].n, hash);
	return hash;
}

static void input_publish(struct mqtt_connection *c, struct mqtt_input *in)
{
	const uint32_t alias = in->properties.numbers[MQTT_PROPERTY_ALIAS];
	const enum mqtt_type reply = in->message.qos == 1 ? MQTT_PUBACK : MQTT_PUBREC;
	enum mqtt_reason refusal = alias ? input_apply_alias(c, alias, &in->message.topic) : MQTT_SUCCESS;
	struct mqtt_item frame;
	const char *why = NULL;
	diag_count(c->server->diag, COUNTER_mqtt_published);
	mqtt_traffic_add(c, TRAFFIC_PUBLISHES_IN, TRAFFIC_PAYLOAD_BYTES_IN, in->message.payload.n);
	c->stats.in_msgs++;
	c->stats.in_bytes += in->message.payload.n;
	if (!refusal && !c->has_lost_session) refusal = mqtt_quota_take(c, &in->message);
	if (refusal) {
		mqtt_connection_end(c, refusal, NULL);
		return;
	}
	if (c->is_above_quota) {
		mqtt_edge_answer_here(
			c, reply, in->id, MQTT_QUOTA_EXCEEDED, "the user or the account has exceeded its quota");
		return;
	}
	/* The client of a persistent session repeats its unacknowledged messages over the new connection. */
	const bool is_repeated_later = in->message.qos && c->terms.expiry_s;
	if (c->has_lost_session && is_repeated_later) {
		c->skipped_count++;
		return;
	}
	refusal = mqtt_input_message(c, &in->message, &in->properties, &frame, &why);
	if (!refusal && c->conn.was_throttled && !is_repeated_later) frame.flags |= ITEM_OUTLIVES_SESSION;
	if (refusal) {
		diag_count(c->server->diag, COUNTER_mqtt_refused);
		mqtt_connection_log(c, DIAG_ERROR, "Publish Violation - User \"%.*s\", Topic \"%.*s\": %s",
			SLICE_FMT(auth_session_name(&c->session)), SLICE_FMT(slice_first(in->message.topic, 256)), why);
	}
	if (!refusal && frame.subject.n) mqtt_listing_note_publish(c, frame.subject);
	if (!refusal && in->message.qos == 2) {
		frame.message = input_fingerprint(&in->message, frame.properties);
		if (in->message.is_duplicate) frame.flags |= ITEM_DUPLICATE;
	}
	/* The leader may hold the id of an earlier attempt, which a refusal frees for the client's next message. */
	if (refusal && c->terms.is_v5 && in->message.qos == 2 && in->message.is_duplicate && !c->has_lost_session)
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_PUBREL, .id = in->id }, 0, 0);
	if (refusal == MQTT_QOS_UNSUPPORTED)
		mqtt_connection_end(c, refusal, NULL);
	else if (in->message.qos && (refusal || frame.subject.n == 0))
		mqtt_edge_answer_here(c, reply, in->id, refusal ? refusal : MQTT_NO_SUBSCRIBERS, refusal ? why : NULL);
	else if (in->message.qos)
		mqtt_edge_request(c, &frame, reply, in->id);
	else if (!refusal && frame.subject.n)
		mqtt_link_put(&c->edge->link, &frame);
}

/* ---- SUBSCRIBE, UNSUBSCRIBE ---- */

struct denial_search {
	struct slice pattern;
	bool is_found;
};

static void denial_search_step(void *arg, const char *action, const char *verdict, struct slice subject)
{
	struct denial_search *search = arg;
	if (strcmp(action, "subscribe") == 0 && strcmp(verdict, "deny") == 0 && subject_is_valid(subject))
		search->is_found |= subject_overlaps(subject, search->pattern);
}

/* Rights on stations allow any inbox whose name the user knows. But a stored subscription may have a wildcard from a time
 * with more rights, and a delivery does not name its filter. */
bool mqtt_may_read(const struct mqtt_connection *c, struct slice subject, struct slice share, bool *is_filtered)
{
	const bool is_inbox =
		slice_has_prefix(subject, SLICE("_INBOX.")) || slice_has_prefix(subject, SLICE("_STAN.acks."));
	if (!auth_can_subscribe(&c->session, subject, share, is_filtered)) return false;
	return !is_inbox || !auth_has_station_rights(&c->session) ||
	       auth_may_record(&c->session, SLICE(MQTT_STORE_NAME), subject);
}

/* A member of a shared subscription that may not read some of its topics would take these messages from the others. */
bool mqtt_may_subscribe(const struct mqtt_connection *c, const struct mqtt_pattern *pattern)
{
	struct denial_search search = { .pattern = pattern->subject };
	bool is_filtered;
	if (!mqtt_may_read(c, pattern->subject, pattern->share, &is_filtered)) return false;
	if (pattern->share.n && pattern->parent.n && !mqtt_may_read(c, pattern->parent, pattern->share, NULL))
		return false;
	if (is_filtered && pattern->share.n) auth_permissions_each(&c->session, denial_search_step, &search);
	return !search.is_found;
}

static enum mqtt_reason input_check_filter(struct mqtt_connection *c, struct slice filter, bool is_subscribe)
{
	const int64_t levels_max = c->server->clients->options.max_sub_tokens;
	struct mqtt_pattern pattern;
	if (!mqtt_pattern_parse(filter, &c->server->subject, &pattern)) return MQTT_FILTER_INVALID;
	if (!is_subscribe) return MQTT_SUCCESS;
	if (levels_max > 0 && subject_token_count(pattern.subject) > (size_t)levels_max) return MQTT_FILTER_INVALID;
	if (mqtt_may_subscribe(c, &pattern)) return MQTT_SUCCESS;
	mqtt_connection_log(c, DIAG_ERROR, "Subscription Violation - User \"%.*s\", Filter \"%.*s\"",
		SLICE_FMT(auth_session_name(&c->session)), SLICE_FMT(filter));
	return MQTT_NOT_AUTHORIZED;
}

static uint64_t input_subscriptions_max(const struct mqtt_connection *c)
{
	const int64_t of_server = c->server->clients->options.max_subscriptions;
	const int64_t of_user = auth_session_max_subscriptions(&c->session);
	return u64_min(of_server > 0 ? (uint64_t)of_server : UINT64_MAX, of_user >= 0 ? (uint64_t)of_user : UINT64_MAX);
}

/* A bridge passes messages on, so it needs their retain flags, and its own messages would go round for ever. */
static uint8_t input_grant_options(const struct mqtt_connection *c, struct slice filter, uint8_t options)
{
	if ((options & MQTT_OPTION_QOS) == 2 && c->server->conf->mqtt.downgrades_qos2) options--;
	if (c->terms.is_bridge) options |= MQTT_OPTION_KEEP_RETAIN;
	if (c->terms.is_bridge && !mqtt_filter_is_shared(filter)) options |= MQTT_OPTION_NO_LOCAL;
	return options;
}

static void input_filters(struct mqtt_connection *c, const struct mqtt_input *in, bool is_subscribe)
{
	enum { FILTERS_MAX = 4096, FILTER_WORK = 20 };
	struct mqtt_item each = { .kind = is_subscribe ? FRAME_MQTT_SUBSCRIBE : FRAME_MQTT_UNSUBSCRIBE };
	struct mqtt_reader r = { .left = in->filters };
	struct buf list = { 0 };
	uint8_t options = 0;
	for (unsigned count = 1; mqtt_take_filter(&r, &each.name, is_subscribe ? &options : NULL); count++) {
		if (count > FILTERS_MAX) {
			mqtt_connection_end(c, MQTT_QUOTA_EXCEEDED, NULL);
			break;
		}
		each.flags = is_subscribe ? input_grant_options(c, each.name, options) : 0;
		each.reason = input_check_filter(c, each.name, is_subscribe);
		mqtt_item_put(&list, &each);
		c->conn.net->work += FILTER_WORK;
	}
	if (c->phase == PHASE_OPEN)
		mqtt_edge_request(c,
			&(struct mqtt_item) { each.kind, .id = in->properties.numbers[MQTT_PROPERTY_SUBSCRIPTION_ID],
				.window = input_subscriptions_max(c), .payload = buf_slice(&list) },
			is_subscribe ? MQTT_SUBACK : MQTT_UNSUBACK, in->id);
	buf_deinit(&list);
}

/* ---- the other packets ---- */

static void input_disconnect(struct mqtt_connection *c, const struct mqtt_input *in)
{
	const uint64_t limit_s = (c->server->conf->mqtt.session_expiry_ns_max + NS_PER_S - 1) / NS_PER_S;
	const uint64_t expiry_s = in->properties.numbers[MQTT_PROPERTY_SESSION_EXPIRY];
	struct mqtt_item detach = { FRAME_MQTT_DETACH, .expiry_s = limit_s ? u64_min(expiry_s, limit_s) : expiry_s };
	if (mqtt_has_property(&in->properties, MQTT_PROPERTY_SESSION_EXPIRY)) detach.flags |= ITEM_EXPIRES;
	if (in->reason == MQTT_SUCCESS) detach.flags |= ITEM_NO_WILL;
	if (expiry_s && c->terms.expiry_s == 0) /* section 3.14.2.2.2 */
		mqtt_connection_end(c, MQTT_PROTOCOL_ERROR, NULL);
	else
		mqtt_connection_end(c, MQTT_SUCCESS, &detach);
}

/* Returns true if only a probe has released the id, and not as its last. The leader has no use for that PUBCOMP. */
static bool input_is_inside_probe(const struct mqtt_connection *c, uint16_t id)
{
	const uint64_t first = u64_max(c->probe.after, c->probe.qos2_position) + 1;
	return first + ((uint64_t)id + UINT16_MAX - mqtt_packet_id(first)) % UINT16_MAX < c->probe.last;
}

void mqtt_input_run(struct mqtt_connection *c, const struct mqtt_packet *packet)
{
	struct mqtt_input in;
	const struct mqtt_packet checked = c->terms.is_v31 ? mqtt_packet_of_v31(packet) : *packet;
	const enum mqtt_reason fault = mqtt_input_parse(&checked, c->terms.is_v5, &in);
	const enum mqtt_type type = packet->type;
	mqtt_traffic_add(c, TRAFFIC_PACKETS_IN, TRAFFIC_BYTES_IN, packet->bytes);
	if (c->has_lost_session && type != MQTT_PUBLISH) return;
	if (fault)
		mqtt_connection_end(c, fault, NULL);
	else if (type == MQTT_PUBLISH)
		input_publish(c, &in);
	else if (type == MQTT_SUBSCRIBE || type == MQTT_UNSUBSCRIBE)
		input_filters(c, &in, type == MQTT_SUBSCRIBE);
	else if (type == MQTT_PINGREQ)
		mqtt_output_answer(c, MQTT_PINGRESP, 0, &(struct mqtt_item) { 0 });
	else if (type == MQTT_DISCONNECT)
		input_disconnect(c, &in);
	else if (type == MQTT_PUBREL)
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_PUBREL, .id = in.id }, MQTT_PUBCOMP, in.id);
	else if (type == MQTT_PUBREC && in.reason < MQTT_FAILED)
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_PUBREC, .id = in.id }, MQTT_PUBREL, in.id);
	else if (type != MQTT_PUBCOMP)
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_ACK, .id = in.id }, 0, 0);
	else if (!input_is_inside_probe(c, in.id))
		mqtt_edge_request(c, &(struct mqtt_item) { FRAME_MQTT_PUBCOMP, .id = in.id }, 0, 0);
}
