/* SPDX-License-Identifier: Apache-2.0 */
/* cluster — routes to the other nodes, and core NATS across them. A route is a connection between two nodes.
 *
 *   local subscriptions ──interest_watch──> INTEREST ──route──> remote subs in the router of the other node
 *   router_publish ──> remote subs ──one MESSAGE for each node──route──> router_publish (MSG_FROM_PEER) ──> clients
 *
 * Each node is connected to every other one, and a message takes one hop. Interest travels on the same route as messages,
 * and no later message of its account overtakes it, so that a reply finds the interest in its inbox. Accounts share a
 * slow route equally (thebes/fair_queue.h). Those with a backlog wait for it: their clients (thebes/congestion.h) and
 * their consumers (sink_ops.is_congested_for). A node that stops reading loses core messages, and delays nobody.
 *
 * A channel is a class of traffic with routes of its own, so that none delays another. Messages use the first one. All
 * of them carry data that the owner sends (cluster_send).
 *
 * With all channels the owner must send something to each node on CLUSTER_RAFT four times a second. Two nodes that do
 * not reach each other then get bridged routes, which a third node carries. To the owner they are like any other.
 *
 * Loop thread only. A reload changes `conf` first, then calls cluster_reload. */
#ifndef THEBES_CLUSTER_H
#define THEBES_CLUSTER_H

#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/base/lane_label.h"
#include "thebes/cluster_affiliation.h"
#include "thebes/cluster_contact.h"
#include "thebes/conf.h"
#include "thebes/diag.h"
#include "thebes/link_sample.h"
#include "thebes/net.h"
#include "thebes/wire.h"

struct cluster;
struct congestion;
struct route;
struct forward_pick;
struct foreign_node;

enum cluster_channel { CLUSTER_MESSAGES, CLUSTER_RAFT, CLUSTER_BULK, CLUSTER_CHANNELS };

/* Set by the node before cluster_init. */
struct cluster_host {
	const struct conf *conf;  /* borrowed */
	struct net *net;          /* borrowed */
	struct auth *auth;        /* borrowed */
	struct mem_quota *memory; /* borrowed: charged for input and output */
	struct wire_info info;    /* server_id, server_name, version, thebes; texts borrowed */
	unsigned channel_count;   /* the first ones are opened */
	/* The addresses for clients changed, this node's first; none if clients should know no others. Borrowed until
	 * the next call. */
	void (*on_urls)(struct cluster *c, const struct slice *urls, size_t count);
	/* The same for clients over WebSocket. May be NULL. */
	void (*on_websocket_urls)(struct cluster *c, const struct slice *urls, size_t count);
	struct cluster_websocket {
		const char *host; /* borrowed; may be a wildcard address */
		uint16_t port;    /* 0: this node has no such port */
	} websocket;
	/* Data of another node on a channel; borrowed for the call. NULL: none is expected. */
	void (*on_data)(struct cluster *c, struct slice node_id, enum cluster_channel channel, struct slice data);
	/* A route has opened or closed. It may close inside any call that sends. May be NULL. */
	void (*on_route)(struct cluster *c, struct slice node_id, struct slice node_name, enum cluster_channel channel,
		bool is_open);
	/* Another node has introduced itself; borrowed for the call. Returns false to close the connection. May be NULL. */
	bool (*on_contact)(struct cluster *c, const struct cluster_contact *contact, enum cluster_channel channel);
	/* A route has closed with a backlog, of about loss->dropped_msgs messages. May be NULL. */
	void (*on_loss)(struct cluster *c, const struct link_sample *loss);
};

struct cluster_stats {
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes;
	uint64_t dropped_msgs; /* for nodes that read too slowly, and with closed routes */
};

struct cluster {
	struct cluster_host host;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct listener listener;
	struct tls_context *tls;  /* shared (ref); NULL: no TLS */
	struct route *delivering; /* borrowed during on_data */
	struct list routes;       /* of struct route (owned), also those that are opening or closing */
	struct list dialers;      /* of struct dialer (owned): addresses of other nodes */
	struct map accounts;      /* name -> struct cluster_account (owned) */
	struct cluster_stats stats;
	bool is_open; /* between cluster_start and cluster_close */
	bool is_lame; /* the node will shut down */
	/* private */
	const char *client_host; /* borrowed; "": the address of the route */
	uint16_t client_port;
	struct io_addr route_local; /* this node's end of a route, kept when it closes; no host: no route yet */
	struct route *replay_to;    /* borrowed: the only receiver of announced interest; NULL: all */
	struct cluster_urls {
		struct slice *at; /* owned, with the texts */
		size_t count;
	} urls, websocket_urls;
	struct io_addr own_addrs[4]; /* addresses in routes that turned out to be this node */
	unsigned own_addr_count;
	char refused_text[160]; /* the last logged refusal, and its time */
	uint64_t refused_ns;
	uint64_t denied_ns;               /* the last logged refusal of cluster_permits_request */
	bool had_permissions;             /* before a reload */
	struct buf body, queues;          /* scratch: the body of a frame; the queues of a message */
	ARRAY(struct forward_pick) picks; /* remote receivers of the messages being published, a stack */
	struct buf pick_queues;           /* the names of their queues */
	struct buf links;                 /* the nodes that this one reaches directly, as last announced */
	struct io_timer links_timer;
	struct affiliation affiliation;
	struct foreign_node *foreign; /* owned: the nodes of other clusters that were refused last; may be NULL */
	size_t foreign_count;         /* of all that were added */
};

/* Does not listen: open `listener` with listener_open. */
void cluster_init(struct cluster *c, const struct cluster_host *host, struct tls_context *tls);
/* Connects to the configured nodes and accepts others. Clients reach this node at client_host (borrowed; a wildcard
 * address: that of the route) and client_port. */
void cluster_start(struct cluster *c, const char *client_host, uint16_t client_port);
/* Announces the subscriptions of an account that was made while the server runs. */
void cluster_watch_account(struct cluster *c, const struct account *account);
/* Applies changed routes, accounts and certificates. Closes the routes whose login no longer counts. */
void cluster_reload(struct cluster *c, struct tls_context *tls, const char *client_host, uint16_t client_port);
/* Tells other nodes to announce this one to clients no longer. */
void cluster_lame_duck(struct cluster *c);
/* Closes the listener and all routes; complete when cluster_is_closed returns true. Idempotent. */
void cluster_close(struct cluster *c);
bool cluster_is_closed(const struct cluster *c);
void cluster_deinit(struct cluster *c); /* also for a zeroed one */

/* Sends data to a node over a channel: the concatenation of `parts`, copied. Returns false if there is no route, or if
 * more than `pending_max` bytes wait for it. */
bool cluster_send(struct cluster *c, struct slice node_id, enum cluster_channel channel, const struct slice *parts,
	unsigned count, size_t pending_max);

/* The same on CLUSTER_MESSAGES, in order with the messages and the interest that the label names. `pending_max` does not
 * apply to a light account while the route makes progress. Data with label->stream uses that stream's credit. */
bool cluster_send_in_lane(struct cluster *c, struct slice node_id, const struct lane_label *label,
	const struct slice *parts, unsigned count, size_t pending_max);
/* Returns the queue for which the publisher of such data should wait, or NULL. */
struct congestion *cluster_congestion(struct cluster *c, struct slice node_id, const struct lane_label *label);
/* The other side of that: the data that on_data is delivering has joined the queue, so the publishers on the sending
 * node should wait for it. No effect outside of on_data. */
void cluster_slow_sender(struct cluster *c, struct congestion *queue);

struct cluster_backlog {
	bool is_draining;    /* output is backed up, and the other node is reading it */
	bool is_stalled;     /* output is backed up, and has made no progress for CONGESTION_STALL_NS */
	bool is_receiving;   /* a frame is arriving, but is not complete yet */
	uint64_t last_in_ns; /* of any byte */
	uint64_t rtt_ns;     /* of the last PING; 0: none has been answered */
};
/* Returns false if there is no such route. */
bool cluster_backlog(
	const struct cluster *c, struct slice node_id, enum cluster_channel channel, struct cluster_backlog *out);

/* Returns true if CLUSTER_MESSAGES to or from the node is backed up and moving, even if only in the kernel. Call it a
 * few times a second while the answer matters: it compares with the last call, and costs a system call. */
bool cluster_sample_saturation(struct cluster *c, struct slice node_id);

/* Returns a host of `routes` at which neither this node nor a connected one was found, and its port; NULL: none. */
const char *cluster_missing_route(const struct cluster *c, uint16_t *port);
/* Returns true if the first attempt at each address has opened a route or has failed. */
bool cluster_has_tried_routes(const struct cluster *c);

/* Records that a connected node has no JetStream, so that only CLUSTER_MESSAGES is opened to it. Returns true if that is
 * new for the current route. */
bool cluster_note_no_jetstream(struct cluster *c, struct slice node_id);

/* ---- cluster.permissions ---- */

enum cluster_way { CLUSTER_IMPORT, CLUSTER_EXPORT };
/* Returns true if a publish or request may cross a route this way, and its answer the other way. `reply` may be empty.
 * Counts and logs a refusal. Also for a zeroed cluster. */
bool cluster_permits_request(struct cluster *c, enum cluster_way way, const struct account *account,
	struct slice subject, struct slice reply);

/* ---- for monitoring ---- */

struct cluster_node {
	struct slice node_id, node_name;
	struct io_addr addr;   /* of the connection */
	bool is_accepted;      /* the other node connected */
	bool has_no_jetstream; /* see cluster_note_no_jetstream */
	bool is_configured;    /* this node has dialled an address in `routes` */
	size_t pending_bytes, sub_count;
	struct cluster_stats stats;
	int64_t start_wall_ns;
	uint64_t rtt_ns; /* of the last PING; 0: none has been answered */
	uint64_t last_in_ns;
};
/* Returns true if one of two nodes reports that it does not reach the other directly. Either may be this node. */
bool cluster_link_is_broken(const struct cluster *c, struct slice node_id, struct slice other_id);
size_t cluster_node_count(const struct cluster *c); /* connected nodes */
/* Iterates over the connected nodes: `for (const struct list *at = NULL; cluster_next(c, &at, &node);)`. */
bool cluster_next(const struct cluster *c, const struct list **at, struct cluster_node *out);
void cluster_each_link(const struct cluster *c, link_sample_fn *each, void *arg);
/* Counts a message for the node that the owner has dropped. `node_id` may be empty. */
void cluster_count_dropped(struct cluster *c, struct slice node_id);

#endif
