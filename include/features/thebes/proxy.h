/* SPDX-License-Identifier: Apache-2.0 */
/* proxy — lets the clients of a node without JetStream use the streams of its cluster (docs/internals/cluster.md).
 *
 *   client ──> node without JetStream ──MESSAGE──> its upstream: a node with JetStream ──> station or API, as for a client there
 *      ^                  ^────────────OFFER────── every node with JetStream
 *      └──────────────── answers and deliveries, as ordinary messages over the routes
 *
 * Frames are data on CLUSTER_MESSAGES that begins with PEER_PROXY. Loop thread
 * only. */
#ifndef THEBES_PROXY_H
#define THEBES_PROXY_H

#include "thebes/cluster.h"

enum proxy_role {
	PROXY_SENDS,    /* this node has no store */
	PROXY_SERVES,   /* it has JetStream */
	PROXY_ABSTAINS, /* its store is only for the resolver */
};
enum proxy_readiness { PROXY_READY, PROXY_NOT_READY, PROXY_LEAVING };
typedef enum proxy_readiness proxy_readiness_fn(struct cluster *c);

struct proxy;
/* `readiness` is called only for PROXY_SERVES. Call it before cluster_start. */
struct proxy *proxy_new(struct cluster *c, enum proxy_role role, proxy_readiness_fn *readiness);

/* These do nothing for NULL. */
void proxy_free(struct proxy *p);
void proxy_reload(struct proxy *p); /* the file may have new accounts */
/* Events of the cluster module, for CLUSTER_MESSAGES: see struct cluster_host. */
void proxy_on_route(struct proxy *p, struct slice node_id, bool is_open);
void proxy_on_data(struct proxy *p, struct slice node_id, struct slice data);

#endif
