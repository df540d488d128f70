/* SPDX-License-Identifier: Apache-2.0 */
/* MQTT connections in the lists and events of the module client: /connz, `thebes clients ls` and the system account. */
#include "edge.h"

#include "thebes/station_inbox.h"

#define NOTE_PAUSE_NS SECONDS(1) /* between two searches for the station of one subject */

static const struct mqtt_connection *listing_connection(const struct client_entry *entry)
{
	return (const void *)((const char *)entry - offsetof(struct mqtt_connection, entry));
}

static void listing_describe(const struct client_entry *entry, struct client_facts *f)
{
	const struct mqtt_connection *c = listing_connection(entry);
	*f = (struct client_facts) { .peer = c->peer,
		.start_wall_ns = c->stats.start_wall_ns,
		.last_in_ns = c->heard_ns,
		.in_msgs = c->stats.in_msgs,
		.in_bytes = c->stats.in_bytes,
		.out_msgs = c->stats.out_msgs,
		.out_bytes = c->stats.out_bytes,
		.pending_bytes = conn_pending_bytes(&c->conn),
		.sub_count = c->stats.subscription_count,
		.user = auth_session_name(&c->session),
		.account = c->session.account,
		.is_websocket = c->conn.websocket != NULL,
		.mqtt_protocol = c->phase == PHASE_GREETING ? "MQTT"
				 : c->terms.is_v5           ? "MQTT 5"
				 : c->terms.is_v31          ? "MQTT 3.1"
							    : "MQTT 3.1.1",
		.mqtt_client = buf_slice(&c->client_id),
		.has_hung_up = c->conn.has_hung_up || c->has_lost_session,
		.slowed_by = quota_gate_slowed_by(c->gate) };
	conn_tls_names(&c->conn, &f->tls_version, &f->tls_cipher);
}

static struct slice listing_claimed_user(const struct client_entry *entry)
{
	return buf_slice(&listing_connection(entry)->user);
}

static void listing_kick(struct client_entry *entry, struct slice by)
{
	struct mqtt_connection *c = CONTAINER_OF(entry, struct mqtt_connection, entry);
	mqtt_connection_log(c, DIAG_INFO, "Connection of user \"%.*s\" closed at the request of %.*s",
		SLICE_FMT(auth_session_name(&c->session)), SLICE_FMT(by));
	mqtt_connection_end(c, MQTT_BY_ADMINISTRATOR, NULL);
}

void mqtt_listing_add(struct mqtt_connection *c)
{
	static const struct client_entry_ops ops = { listing_describe, listing_claimed_user, listing_kick };
	c->stats.start_wall_ns = io_wall_ns(c->server->io);
	c->heard_ns = io_now_ns(c->server->io);
	client_entry_add(&c->entry, c->server->clients, &ops);
}

/* The station gets the message from the leader, which may be another node. So the connection's own node looks it up. */
void mqtt_listing_note_publish(struct mqtt_connection *c, struct slice subject)
{
	const struct stations *stations = c->server->stations;
	const struct slice account = c->session.account->name;
	const uint64_t hash = hash_bytes(subject.p, subject.n, c->server->stores.seed);
	if (hash == c->stats.noted_subject && c->heard_ns - c->stats.noted_ns < NOTE_PAUSE_NS) return;
	c->stats.noted_subject = hash;
	c->stats.noted_ns = c->heard_ns;

	const struct slice stream = slice_of_str(stations_overlap(stations, account, subject, SLICE_NULL));
	const struct station *s = stream.n ? stations_find(stations, account, stream) : NULL;
	if (!s || station_is_inbox(s)) return;
	client_roles_note(&c->entry.roles, &(struct sink_role) { .stream = stream, .stream_id = station_group(s) },
		SLICE_NULL, c->heard_ns);
}

enum close_reason mqtt_listing_reason(const struct mqtt_connection *c, enum mqtt_reason why)
{
	switch (why) {
	case MQTT_SUCCESS: return CLOSE_CLIENT;
	case MQTT_MALFORMED: return CLOSE_PARSE_ERROR;
	case MQTT_VERSION_UNSUPPORTED: return CLOSE_BAD_PROTOCOL_VERSION;
	case MQTT_NOT_AUTHORIZED: return CLOSE_AUTH_FAILURE;
	case MQTT_UNAVAILABLE: return c->phase == PHASE_GREETING ? CLOSE_AUTH_TIMEOUT : CLOSE_UNAVAILABLE;
	case MQTT_BUSY: return CLOSE_MAX_CONNECTIONS;
	case MQTT_SHUTTING_DOWN: return CLOSE_SERVER_SHUTDOWN;
	case MQTT_KEEPALIVE_OVER: return CLOSE_STALE;
	case MQTT_TAKEN_OVER: return CLOSE_DUPLICATE_CLIENT_ID;
	case MQTT_TOO_LARGE: return CLOSE_MAX_PAYLOAD;
	case MQTT_QUOTA_EXCEEDED: return c->phase == PHASE_CHECKING ? CLOSE_MAX_ACCOUNT_CONNECTIONS : CLOSE_QUOTA;
	case MQTT_BY_ADMINISTRATOR: return CLOSE_KICKED;
	case MQTT_FAILED:
	case MQTT_IMPLEMENTATION_ERROR:
	case MQTT_PAYLOAD_INVALID: return CLOSE_MESSAGE_REFUSED;
	default: return CLOSE_PROTOCOL;
	}
}
