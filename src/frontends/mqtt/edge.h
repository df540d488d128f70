/* SPDX-License-Identifier: Apache-2.0 */
/* edge — the connections of a node. The edge checks packets, logins and permissions, and stores nothing. It keeps each
 * request until the leader has answered, and repeats it over a new link, so connections outlast a change of leader.
 *
 *   GREETING ──CONNECT──> CHECKING ──login──> JOINING ──the leader answers: CONNACK──> OPEN ──> ENDED
 *
 * An OPEN connection that a quota has slowed may lose its session, and then only publishes its waiting input.
 * An ENDED connection is freed when its socket has closed and the leader has answered its last request. */
#ifndef THEBES_MQTT_EDGE_H
#define THEBES_MQTT_EDGE_H

#include "server.h"
#include "thebes/quota_gate.h"

enum { MQTT_RECEIVE_MAXIMUM = 1024, MQTT_ALIASES_MAX = 64 };

struct mqtt_edge {
	struct mqtt_account *account; /* borrowed */
	struct mqtt_link link;
	uint64_t store_group;   /* of the store for which the link was opened */
	bool is_up;             /* the leader has accepted the link */
	uint64_t down_since_ns; /* 0: it is up, or not needed */
	uint64_t used_ns;       /* when it last had a connection */
	struct list members;    /* of mqtt_connection.link_by_edge */
	struct map by_id;
	size_t request_bytes;
	struct buf body_bytes; /* the last BODY */
	struct mqtt_item body; /* into body_bytes */
	struct buf topic;      /* of the body */
	uint64_t traffic[TRAFFIC_KINDS];
	uint64_t reported_packets; /* in both directions, at the last report over this link */
	struct local_client client;
	struct local_call creation;
};

struct mqtt_request {
	struct list link;
	uint64_t number;
	uint8_t reply; /* enum mqtt_type of the packet that its answer causes; 0: none */
	uint16_t id;
	bool is_sent, is_answered;
	size_t frame_bytes;
	struct buf late_answer; /* if an earlier request is still unanswered */
	uint8_t frame[];
};

enum mqtt_phase { PHASE_GREETING, PHASE_CHECKING, PHASE_JOINING, PHASE_OPEN, PHASE_ENDED };

/* The options of a connection, from its CONNECT and the settings. */
struct mqtt_terms_of_client {
	bool is_v5, is_v31, is_bridge; /* as in struct mqtt_hello */
	bool has_assigned_id, hides_problems, rejects_qos2;
	bool has_own_keepalive, has_own_expiry; /* the server has replaced the client's */
	uint16_t keepalive_s, window, alias_count_max;
	uint32_t expiry_s, packet_bytes_max;
};

struct mqtt_connection {
	struct conn conn;
	struct mqtt_server *server; /* borrowed */
	struct mqtt_edge *edge;     /* borrowed; NULL unless the leader may have a session for it */
	struct list link, link_by_edge;
	enum mqtt_phase phase;
	bool has_connack, has_yielded, is_socket_closed;
	bool is_close_deferred; /* it has ended, and its socket stays open until the leader has answered */
	bool has_lost_session;  /* see mqtt_connection_lose_session */
	uint64_t skipped_count; /* publishes since then that its client has to repeat */
	uint64_t id;            /* unique in the cluster, also over restarts */
	struct io_addr peer;
	struct auth_login login;
	struct auth_session session;
	struct quota_gate *gate;  /* owned; NULL until a quota applies */
	struct io_timer reassure; /* armed while that quota may hold back a PINGREQ */
	bool is_above_quota;      /* it refuses the current PUBLISH */
	struct mqtt_terms_of_client terms;
	struct buf client_id, user, password, token, jwt;
	struct buf hello; /* the body of CONNECT, during the login */
	struct io_timer timer;
	uint64_t heard_ns, sampled_ns;
	struct list requests; /* owned, oldest first */
	uint64_t last_request;
	size_t request_count, request_bytes;
	uint64_t position;   /* of the last delivery */
	uint64_t unreported; /* the value for the next FRAME_MQTT_WRITTEN; 0: none is due */
	struct {             /* publishes that count against MQTT_RECEIVE_MAXIMUM */
		uint32_t qos1_count;
		ARRAY(uint16_t) qos2_ids;
	} quota;
	struct buf *aliases_in, *aliases_out; /* owned: MQTT_ALIASES_MAX topics each; NULL until the first */
	struct {
		uint64_t after, last;   /* the positions of the latest probe */
		uint64_t qos2_position; /* of the last delivery with QoS 2 */
	} probe;
	struct client_entry entry; /* in the lists of connections */
	struct {
		int64_t start_wall_ns;
		uint64_t in_msgs, in_bytes, out_msgs, out_bytes; /* bytes of payloads */
		uint32_t subscription_count;
		uint64_t noted_subject, noted_ns; /* a hash, and when its station was last looked up */
	} stats;
};

/* A connection has no account before its login, so only a CONNECT that is accepted counts. */
static inline void mqtt_traffic_add(
	const struct mqtt_connection *c, enum mqtt_traffic count, enum mqtt_traffic size, size_t bytes)
{
	if (!c->edge) return;
	c->edge->traffic[count]++;
	c->edge->traffic[size] += bytes;
}

/* ---- edge.c ---- */

void mqtt_edge_join(struct mqtt_connection *c);
/* Sends a frame that the leader answers. `reply` and `id` are those of the packet that follows the answer. */
void mqtt_edge_request(struct mqtt_connection *c, struct mqtt_item *frame, enum mqtt_type reply, uint16_t id);
/* Answers a packet without the leader, after all earlier ones. */
void mqtt_edge_answer_here(
	struct mqtt_connection *c, enum mqtt_type reply, uint16_t id, enum mqtt_reason reason, const char *why);
uint64_t mqtt_edge_flags(const struct mqtt_connection *c); /* for CONNECT and RESUME */
bool mqtt_edge_is_busy(const struct mqtt_edge *e);         /* input has to wait */

/* ---- connection.c ---- */

void mqtt_connection_log(const struct mqtt_connection *c, enum diag_level level, const char *format, ...)
	printf_like(3, 4);
/* Closes the socket, and reports the reason if the protocol has a way. `detach` is the frame for the leader; NULL: the will
 * is published. Does nothing for an ended connection. `c` stays valid until the current event ends. */
void mqtt_connection_end(struct mqtt_connection *c, enum mqtt_reason why, struct mqtt_item *detach);
/* Reports the end to the client of an open connection, and goes on reading its publishes. */
void mqtt_connection_lose_session(struct mqtt_connection *c, enum mqtt_reason why);
void mqtt_connection_free_if_done(struct mqtt_connection *c);
void mqtt_connection_open(struct mqtt_connection *c); /* after CONNACK */
size_t mqtt_connection_packet_bytes_max(const struct mqtt_connection *c);

/* ---- listing.c ---- */

void mqtt_listing_add(struct mqtt_connection *c);
/* Lists the connection as a producer of the station that takes the subject, if there is one. */
void mqtt_listing_note_publish(struct mqtt_connection *c, struct slice subject);
enum close_reason mqtt_listing_reason(const struct mqtt_connection *c, enum mqtt_reason why);

/* ---- quota.c ---- */

/* Returns MQTT_SUCCESS, or the reason for closing the connection. */
must_check enum mqtt_reason mqtt_quota_take(struct mqtt_connection *c, const struct mqtt_delivery *publish);
void mqtt_quota_on_answer(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, bool is_refusal);

/* ---- input.c ---- */

/* Builds the PUBLISH frame of a message or a will in the server's scratch, and checks the permission. Its subject is empty
 * if the message is dropped without a refusal. *why explains a refusal. */
must_check enum mqtt_reason mqtt_input_message(struct mqtt_connection *c, const struct mqtt_delivery *message,
	const struct mqtt_properties *properties, struct mqtt_item *out, const char **why);
void mqtt_input_run(struct mqtt_connection *c, const struct mqtt_packet *packet);
/* auth_can_subscribe, without the inboxes that only rights on stations allow. */
bool mqtt_may_read(const struct mqtt_connection *c, struct slice subject, struct slice share, bool *is_filtered);
bool mqtt_may_subscribe(const struct mqtt_connection *c, const struct mqtt_pattern *pattern);

/* ---- output.c ---- */

/* These do nothing for an ended connection, and may end it. */
void mqtt_output_answer(struct mqtt_connection *c, enum mqtt_type type, uint16_t id, const struct mqtt_item *answer);
void mqtt_output_delivery(struct mqtt_connection *c, const struct mqtt_item *delivery);
void mqtt_output_report(struct mqtt_connection *c); /* lets the leader send on, unless the socket is full */
void mqtt_output_probe(struct mqtt_connection *c, const struct mqtt_item *probe);
void mqtt_output_refusal(
	struct mqtt_connection *c, enum mqtt_reason why); /* CONNACK or DISCONNECT; it does not end it */

#endif
