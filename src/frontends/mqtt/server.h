/* SPDX-License-Identifier: Apache-2.0 */
/* server — declarations that both halves of the module share: the edge, which has the connections of a node (edge.h), and the
 * leader, which has the sessions of an account (leader.h). They talk only through a link, also on the same node. */
#ifndef THEBES_MQTT_SERVER_H
#define THEBES_MQTT_SERVER_H

#include "item.h"
#include "packet.h"
#include "thebes/cluster.h"
#include "thebes/local.h"
#include "thebes/mqtt.h"
#include "thebes/mqtt_store_name.h"

#define MQTT_TICK_NS MILLIS(100)
/* After so long without a link, the edge closes its connections, and the leader takes them for closed. */
#define MQTT_GRACE_NS SECONDS(10)
#define MQTT_STORE_DESCRIPTION "sessions and messages of MQTT clients"
#define MQTT_STORE_SUBJECT "$MQTT.store.parts"
#define MQTT_NEVER_EXPIRES UINT32_MAX

enum { MQTT_WINDOW_MAX = 16384, MQTT_WINDOW_BYTES_MAX = 4 * 1024 * 1024 }; /* unacknowledged by one client */

/* The packet id of a delivery follows from its position in the queue, so it is the same for every leader. */
static inline uint16_t mqtt_packet_id(uint64_t position) { return (uint16_t)((position - 1) % UINT16_MAX + 1); }

/* What an edge counts since the start of its node. The order is that of FRAME_MQTT_TRAFFIC. */
enum mqtt_traffic {
	TRAFFIC_PACKETS_IN,
	TRAFFIC_PACKETS_OUT,
	TRAFFIC_BYTES_IN,
	TRAFFIC_BYTES_OUT,
	TRAFFIC_PUBLISHES_IN,
	TRAFFIC_PUBLISHES_OUT,
	TRAFFIC_PAYLOAD_BYTES_IN,
	TRAFFIC_PAYLOAD_BYTES_OUT,
	TRAFFIC_KINDS
};

struct mqtt_edge;
struct mqtt_leader;

struct mqtt_server {
	const struct conf *conf;           /* borrowed */
	struct clients *clients;           /* borrowed */
	struct stations *stations;         /* borrowed */
	const struct catalogue *catalogue; /* borrowed */
	struct io *io;                     /* borrowed */
	struct diag *diag;                 /* borrowed */
	uint64_t seed, started_ns;
	struct map accounts;      /* name -> struct mqtt_account (owned) */
	struct list account_list; /* the same */
	struct listener listener;
	struct tls_context *tls; /* shared (ref); NULL: none */
	struct list connections; /* of mqtt_connection.link: those with an open socket */
	uint64_t connection_count, last_connection;
	struct list due_links, due_leaders; /* for `task` */
	struct io_task task;
	struct io_timer tick;                          /* armed while there are accounts */
	struct buf subject, properties, packet, frame; /* scratch of the edge */
	uint64_t drain_until_ns;                       /* 0: the node does not stop */
	bool is_closed;
};

/* An account that has connections here, or a store anywhere. */
struct mqtt_account {
	struct list link;
	struct mqtt_server *server; /* borrowed */
	struct account *account;    /* borrowed */
	struct mqtt_edge *edge;     /* owned; NULL until the first connection */
	struct mqtt_leader *leader; /* owned; NULL unless this node leads the store */
	uint64_t leader_pause_ns;   /* after a failure, no new leader starts until then */
	uint64_t creation_pause_ns; /* after a removal, no new store is created until then */
	uint64_t trouble_logged_ns;
};

/* ---- server.c ---- */

struct mqtt_account *mqtt_account_get(struct mqtt_server *m, struct account *account);
struct station *mqtt_account_store(const struct mqtt_account *a); /* NULL: none, or it is being restored */
/* Applies cluster.permissions. As for a stream, a message counts as exported even if this node leads the store. */
bool mqtt_may_cross(
	const struct mqtt_server *m, const struct account *account, enum cluster_way way, struct slice subject);
/* Logs a warning about the account, at most one in ten seconds. */
void mqtt_account_warn(struct mqtt_account *a, const char *format, ...) printf_like(2, 3);
/* Sends the request that creates or updates the store, with at least `replicas_min` replicas. */
void mqtt_account_request_store(struct mqtt_account *a, struct local_client *client, struct local_call *call,
	const char *verb, unsigned replicas_min);
unsigned mqtt_account_replicas(const struct mqtt_account *a); /* as configured, and as far as there are nodes */

/* ---- link.c ---- */

enum mqtt_chunk_kind { CHUNK_TO_LEADER, CHUNK_TO_EDGE, CHUNK_REFUSED, CHUNK_LOADING };

/* One message between the nodes. */
struct mqtt_chunk {
	enum mqtt_chunk_kind kind;
	uint64_t node; /* of the sender */
	uint64_t link, number;
	struct slice bytes;
};

/* One end of an ordered flow of frames. A lost chunk ends the link, and the edge begins a new one. */
struct mqtt_link {
	struct mqtt_account *account; /* borrowed */
	enum mqtt_chunk_kind sends;
	uint64_t id; /* 0: closed */
	uint64_t node;
	uint64_t sent_count, received_count;
	uint64_t sent_bytes, confirmed_bytes, received_bytes, reported_bytes;
	uint64_t sent_ns, heard_ns;
	uint64_t body; /* the message of the last BODY in `out`; 0: none */
	bool has_failed;
	struct buf out;
	struct list link_by_due;
};
void mqtt_link_open(struct mqtt_link *k, uint64_t node, uint64_t id); /* sends a first chunk */
void mqtt_link_close(struct mqtt_link *k);
void mqtt_link_put(struct mqtt_link *k, const struct mqtt_item *frame); /* these two do nothing if it is closed */
void mqtt_link_put_encoded(struct mqtt_link *k, struct slice frame);
void mqtt_link_flush(struct mqtt_link *k); /* only from the server's task: the other end may run inside */
/* Returns false if the chunk is not the next one. */
must_check bool mqtt_link_accept(struct mqtt_link *k, const struct mqtt_chunk *chunk, struct slice *frames);
uint64_t mqtt_link_total_bytes(
	const struct mqtt_link *k); /* of all frames that were put, as confirmed_bytes counts them */
bool mqtt_link_is_congested(const struct mqtt_link *k);
must_check bool mqtt_link_tick(struct mqtt_link *k); /* sends heartbeats; returns false if the link is dead */
void mqtt_links_serve(struct mqtt_server *m, bool on);

/* ---- edge.c, connection.c ---- */

void mqtt_edge_on_chunk(struct mqtt_edge *e, const struct mqtt_chunk *chunk);
void mqtt_edge_tick(struct mqtt_edge *e);
bool mqtt_edge_is_idle(const struct mqtt_edge *e); /* it has no connection, and awaits no answer */
void mqtt_edge_free(struct mqtt_edge *e);          /* NULL allowed; its sockets are closed */
void mqtt_connection_accept(struct mqtt_server *m, struct io_stream *stream);
/* Ends all connections. A socket closes when the leader has answered, so that a will precedes the client's next CONNECT. */
void mqtt_connections_end(struct mqtt_server *m);

/* ---- leader.c ---- */

/* Starts and stops the leader as the store's leadership changes. */
void mqtt_leader_follow(struct mqtt_account *a);
void mqtt_leader_on_chunk(struct mqtt_account *a, const struct mqtt_chunk *chunk);
void mqtt_leader_tick(struct mqtt_leader *l);
void mqtt_leader_run_first(struct mqtt_server *m); /* of due_leaders */
void mqtt_leader_count(const struct mqtt_leader *l, struct mqtt_counts *sum);
bool mqtt_leader_has_pending_wills(const struct mqtt_leader *l); /* published, but not yet for subscribers */
void mqtt_leader_free(struct mqtt_leader *l);                    /* NULL allowed */
/* Answers a chunk that belongs to no link. */
void mqtt_link_refuse(struct mqtt_account *a, const struct mqtt_chunk *chunk, enum mqtt_chunk_kind why);

#endif
