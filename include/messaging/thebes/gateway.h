/* SPDX-License-Identifier: Apache-2.0 */
/* gateway — joins clusters into a full mesh, in the protocol of nats-server. Each node dials one node of every other
 * cluster. Messages go only from the dialer to the acceptor, and interest the other way. Accounts match by name.
 *
 *   subs of the whole cluster ──interest_watch──> RS+, RS- on inbound connections ──> remote subs of the dialer
 *   router_publish ──> remote subs ──one RMSG for each outbound connection──> clients, streams, nodes, spokes
 *
 * docs/internals/gateways.md has the rules. Loop thread only. A reload changes `conf` first, then calls
 * gateways_reload while the old configuration still exists. */
#ifndef THEBES_GATEWAY_H
#define THEBES_GATEWAY_H

#include "thebes/auth.h"
#include "thebes/conf.h"
#include "thebes/link_sample.h"
#include "thebes/net.h"
#include "thebes/wire.h"

struct gateways;
struct gateway;

/* The certificates that the configuration names. Zeroed: none. */
struct gateway_files {
	struct tls_context *tls;      /* shared (ref); NULL: no TLS */
	struct tls_context **remotes; /* owned: one for each listed cluster, shared (ref); NULL: `tls` applies */
	size_t remote_count;
};
void gateway_files_deinit(struct gateway_files *f);

/* All borrowed from the node. */
struct gateway_host {
	const struct conf *conf;
	struct net *net;
	struct auth *auth;
	struct mem_quota *memory;
	const struct wire_info *info;     /* of the port for clients */
	uint64_t *id_last;                /* all connections share their numbers */
	const struct io_addr *route_addr; /* this node's end of a route; the host is empty until there is one */
	struct account *nodes;            /* in which the nodes of the cluster talk, and no user is */
};

/* Returns the JetStream domain of the node's cluster, or NULL. A node with gateways and without JetStream passes requests
 * on, so it assumes the default domain of the other nodes. */
const char *gateways_domain(const struct conf *conf);

/* Takes over *files, and starts to dial the listed clusters. gateways_listen must follow in the same turn. */
struct gateways *gateways_new(const struct gateway_host *host, struct gateway_files *files);
must_check enum err gateways_listen(struct gateways *s, const char *host, uint16_t port); /* errors of listener_open */

/* In all other functions `s` may be NULL. */

/* Takes over *files. Connections to clusters whose entry has changed start again, the others stay. */
void gateways_reload(struct gateways *s, struct gateway_files *files);
/* Makes the other clusters move to other nodes of this one. The node's own messages still go out. */
void gateways_lame_duck(struct gateways *s);
/* Closes the listener and all connections; complete when gateways_are_closed returns true. Idempotent. */
void gateways_close(struct gateways *s);
bool gateways_are_closed(const struct gateways *s);
void gateways_free(struct gateways *s);

/* ---- for monitoring. All results are borrowed until the next input, timer or reload ---- */

const struct io_addr *gateways_addr(const struct gateways *s);    /* that was bound; NULL: none */
const struct tls_context *gateways_tls(const struct gateways *s); /* may be NULL */
/* Returns true if the port asks for no login, and admits any host, because the server has no users. */
bool gateways_admit_everybody(const struct gateways *s);

struct gateway_traffic {
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes;
};
struct gateway_stats {
	uint64_t outbound_count, inbound_count, down_count;
	struct gateway_traffic traffic; /* of all connections, ended and open */
	uint64_t slow_count, stale_count, dropped_msgs;
};
struct gateway_stats gateways_stats(const struct gateways *s);

/* An open connection. */
struct gateway_facts {
	const struct gateway *gateway;
	uint64_t id, rtt_ns, idle_ns; /* idle: since the last input */
	struct io_addr peer;
	struct slice cluster, server_id, server_name, domain, version; /* of the other side */
	bool is_outbound, is_configured, is_secure, is_thebes;
	int64_t start_wall_ns;
	struct gateway_traffic traffic;
	size_t sub_count, pending_bytes;
};
/* Iterates over them: `for (const struct list *at = NULL; gateways_next(s, &at, &facts);)`. */
bool gateways_next(const struct gateways *s, const struct list **at, struct gateway_facts *out);
/* Calls `each` for the accounts in which the other side of an outbound connection has interest. */
typedef void gateway_account_fn(void *arg, struct slice account, size_t sub_count, size_t queue_count);
void gateway_each_account(const struct gateway *g, gateway_account_fn *each, void *arg);

/* Another cluster, listed or discovered. */
struct gateway_remote_facts {
	struct slice name;
	struct slice urls;             /* each "host:port" is followed by a NUL */
	const struct tls_context *tls; /* of its own tls map; may be NULL */
	bool is_configured, is_connected;
	struct gateway_facts outbound; /* if it is connected */
	size_t inbound_count;          /* its nodes that have dialed this one */
	uint64_t in_msgs;              /* over these connections */
	uint64_t down_ns;              /* since it was last connected, or became known */
	struct slice error;            /* why the last attempt failed */
};
/* Iterates like gateways_next. */
bool gateways_next_remote(const struct gateways *s, const struct list **at, struct gateway_remote_facts *out);
void gateways_each_link(const struct gateways *s, link_sample_fn *each, void *arg);

/* Returns true if a stream in another cluster of Thebes stores a subject that matches the pattern, and names both. */
bool gateways_find_stored(const struct gateways *s, const struct account *account, struct slice pattern,
	struct slice *cluster, struct slice *subject);

#endif
