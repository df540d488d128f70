/* SPDX-License-Identifier: Apache-2.0 */
/* mqtt_store — the sessions, queues and retained messages of MQTT clients must outlast the node to which a client is
 * connected. So each account keeps them in one replicated stream, its store, and the node that leads this stream
 * serves them (docs/internals/mqtt.md).
 *
 * The connections are not here, but in the edges of the front end (thebes/mqtt.h). An edge reaches the leader only
 * through a link (thebes/mqtt_link.h), also on the same node. Loop thread only. */
#ifndef THEBES_MQTT_STORE_H
#define THEBES_MQTT_STORE_H

#include "thebes/client.h"
#include "thebes/cluster.h"
#include "thebes/conf.h"
#include "thebes/local.h"
#include "thebes/mqtt_link.h"
#include "thebes/mqtt_store_name.h"
#include "thebes/mqtt_topic.h"
#include "thebes/station.h"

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

struct api;
struct mqtt_edge; /* defined by the front end */
struct mqtt_leader;

struct mqtt_edge_ops {
	void (*on_chunk)(struct mqtt_edge *e, const struct mqtt_chunk *chunk);
	void (*tick)(struct mqtt_edge *e);
	void (*free)(struct mqtt_edge *e);
};

/* The stores of all accounts, as one node takes part in them. */
struct mqtt_stores {
	const struct mqtt_edge_ops *edge_ops; /* static */
	const struct conf *conf;              /* borrowed */
	struct clients *clients;              /* borrowed */
	struct stations *stations;            /* borrowed */
	const struct catalogue *catalogue;    /* borrowed */
	struct io *io;                        /* borrowed */
	struct diag *diag;                    /* borrowed */
	uint64_t seed, started_ns;
	struct map accounts;                /* name -> struct mqtt_account (owned) */
	struct list account_list;           /* the same */
	struct list due_links, due_leaders; /* for `task` */
	struct io_task task;
	struct io_timer tick; /* armed while there are accounts */
	bool is_closed;
};

/* An account that has connections here, or a store anywhere. */
struct mqtt_account {
	struct list link;
	struct mqtt_stores *stores; /* borrowed */
	struct account *account;    /* borrowed */
	struct mqtt_edge *edge;     /* owned; NULL until the first connection */
	struct mqtt_leader *leader; /* owned; NULL unless this node leads the store */
	uint64_t leader_pause_ns;   /* after a failure, no new leader starts until then */
	uint64_t creation_pause_ns; /* after a removal, no new store is created until then */
	uint64_t warned_ns;
};

/* ---- accounts ---- */

struct mqtt_account *mqtt_account_get(struct mqtt_stores *m, struct account *account);
struct station *mqtt_account_store(const struct mqtt_account *a); /* NULL: none, or it is being restored */
/* Applies cluster.permissions. As for a stream, a message counts as exported even if this node leads the store. */
bool mqtt_may_cross(
	const struct mqtt_stores *m, const struct account *account, enum cluster_way way, struct slice subject);
/* Logs a warning about the account, at most one in ten seconds. */
void mqtt_account_warn(struct mqtt_account *a, const char *format, ...) printf_like(2, 3);
/* Sends the request that creates or updates the store, with at least `replicas_min` replicas. */
void mqtt_account_request_store(struct mqtt_account *a, struct local_client *client, struct local_call *call,
	const char *verb, unsigned replicas_min);
unsigned mqtt_account_replicas(const struct mqtt_account *a); /* as configured; 0: auto */

/* ---- for the front end ---- */

/* All borrowed until mqtt_stores_deinit. */
struct mqtt_stores_parts {
	const struct conf *conf; /* read again after a reload */
	struct clients *clients; /* for the limits that all connections share */
	struct stations *stations;
	const struct catalogue *catalogue;
	const struct mqtt_edge_ops *edge_ops;
};
void mqtt_stores_init(struct mqtt_stores *m, const struct mqtt_stores_parts *parts);
/* Sends the last deliveries, and frees all edges and leaders. Sessions stay stored. Call it before the stations close. */
void mqtt_stores_close(struct mqtt_stores *m);
void mqtt_stores_deinit(struct mqtt_stores *m);
/* For the handlers of requests (api_attach). The second returns NULL while nothing is attached. */
void mqtt_stores_attach(struct mqtt_stores *m, struct api *api);
struct mqtt_stores *mqtt_stores_of_api(const struct api *api);
/* Returns true if a will has been published, but has not reached its subscribers yet. */
bool mqtt_stores_have_pending_wills(const struct mqtt_stores *m);

/* Of the stores that this node leads. */
struct mqtt_store_counts {
	uint64_t sessions, queued, retained, memory_bytes;
};
struct mqtt_store_counts mqtt_stores_count(const struct mqtt_stores *m);

#endif
