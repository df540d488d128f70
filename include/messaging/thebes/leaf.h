/* SPDX-License-Identifier: Apache-2.0 */
/* leaf — leaf connections, in the protocol of nats-server. Each joins one account of this server to one account of
 * another. The side that dials is the spoke and the other one the hub, unless the remote has `hub: true`.
 *
 *   all subs of the account ──interest_watch──> LS+, LS- ──> remote subs in the router of the other server
 *   router_publish ──> remote subs ──one LMSG for each connection──> permissions ──> account_publish
 *
 * docs/internals/leaf-nodes.md has the rules for clusters. Loop thread only. A reload changes `conf` first, then calls
 * leafs_reload while the old configuration still exists. */
#ifndef THEBES_LEAF_H
#define THEBES_LEAF_H

#include "thebes/auth.h"
#include "thebes/conf.h"
#include "thebes/link_sample.h"
#include "thebes/net.h"
#include "thebes/wire.h"

struct leafs;
struct leaf;

/* What the configuration names in files, read before the loop runs or on a worker. Zeroed: nothing. */
struct leaf_files {
	struct tls_context *tls; /* shared (ref): of the listener; NULL: no TLS */
	struct leaf_remote_files {
		struct tls_context *tls; /* shared (ref) */
		uint64_t tls_hash;       /* of the files behind `tls`; 0: not known */
		struct buf credentials;  /* the content of the file; wiped before it is freed */
	} * remotes;                     /* owned: one for each configured remote */
	size_t remote_count;
};
void leaf_files_deinit(struct leaf_files *f);
/* Reads the files of a remote again, on a worker. *out is zeroed except for tls_hash; its `tls` stays NULL if the files
 * still have that hash. What cannot be read or used stays empty, and *why gets the reason. */
typedef void leaf_remote_read_fn(
	struct io *io, const struct conf_leaf_remote *c, struct leaf_remote_files *out, struct buf *why);

struct leaf_traffic {
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes;
};

/* What monitoring shows of a connection. Borrowed until the next input or close. */
struct leaf_facts {
	const struct leaf *leaf;
	uint64_t id, rtt_ns;
	struct io_addr peer;
	struct slice name, cluster, domain, version, user; /* of the other server, and its login */
	const struct account *account;                     /* NULL before the login */
	bool is_spoke;                                     /* this server is */
	bool is_isolated, is_websocket, is_secure;
	const char *compression; /* static */
	int64_t start_wall_ns;
	struct leaf_traffic traffic;
	size_t sub_count, pending_bytes;
	const char *reason; /* why it has ended; NULL while it is open */
};

enum leaf_event { LEAF_EVENT_CONNECTED, LEAF_EVENT_LOGIN_FAILED, LEAF_EVENT_DISCONNECTED };

/* All borrowed from the node. */
struct leaf_host {
	const struct conf *conf;
	struct net *net;
	struct auth *auth;
	struct mem_quota *memory;
	const struct wire_info *info;     /* of the port for clients */
	uint64_t *id_last;                /* clients and leaf connections share their numbers */
	const struct io_addr *route_addr; /* this node's end of a route; the host is empty until there is one */
	leaf_remote_read_fn *read_remote; /* NULL: only a reload reads files again */
	/* May run inside a delivery, so it must not publish, subscribe or close. May be NULL. */
	void (*on_event)(void *arg, const struct leaf_facts *f, enum leaf_event e);
	void *arg;
};

/* Takes over *files, and starts to dial the remotes. Does not listen: see leafs_listen. */
struct leafs *leafs_new(const struct leaf_host *host, struct leaf_files *files);
must_check enum err leafs_listen(struct leafs *s, const char *host, uint16_t port); /* errors of listener_open */
/* Returns the address that was bound; NULL without one, also if `s` is NULL. */
const struct io_addr *leafs_addr(const struct leafs *s);
/* Takes over a held conn whose WebSocket handshake is complete (conn_move). */
void leafs_accept_websocket(struct leafs *s, struct conn *from, const struct io_addr *peer);
/* Takes over *files. Connections of remotes that have changed start again, the others stay. */
void leafs_reload(struct leafs *s, struct leaf_files *files);
/* Closes the connections whose login is no longer valid, and applies changed permissions to the others. */
void leafs_check_users(struct leafs *s);
/* Accepts no further connections. In a cluster, the accepted ones move to other nodes after the grace period. */
void leafs_lame_duck(struct leafs *s);
/* Closes the listener and all connections; complete when leafs_are_closed returns true. Idempotent. */
void leafs_close(struct leafs *s);
bool leafs_are_closed(const struct leafs *s);
void leafs_free(struct leafs *s); /* NULL allowed */

/* ---- for monitoring; `s` may be NULL ---- */

struct leaf_stats {
	uint64_t open_count, remotes_down_count;
	struct leaf_traffic traffic; /* of all connections, ended and open */
	uint64_t slow_count, stale_count, denied_msgs, loop_count;
};
struct leaf_stats leafs_stats(const struct leafs *s);
const struct tls_context *leafs_tls(const struct leafs *s); /* of the listener; may be NULL */
/* Returns the number of open connections of an account. */
size_t leafs_count_of(const struct leafs *s, const struct account *account);
/* Iterates over the open connections: `for (const struct list *at = NULL; leafs_next(s, &at, &facts);)`. */
bool leafs_next(const struct leafs *s, const struct list **at, struct leaf_facts *out);
/* Iterates over the subjects that the other server has announced: `for (size_t at = 0; leaf_next_sub(l, &at, &s);)`. */
bool leaf_next_sub(const struct leaf *l, size_t *at, struct slice *subject);

/* Reports the open connections, and the remotes and regions that lack theirs. */
void leafs_each_link(const struct leafs *s, link_sample_fn *each, void *arg);
/* Reports one connection, also during LEAF_EVENT_DISCONNECTED. */
void leaf_sample(const struct leaf *l, link_sample_fn *each, void *arg);

struct leaf_remote_facts {
	const struct conf_leaf_remote *conf;
	const struct tls_context *tls; /* may be NULL */
	bool is_connected;
	uint64_t down_ns;   /* since it was last connected, or configured */
	struct slice error; /* why the last attempt failed; borrowed until the next one */
};
/* Returns false if there is no remote with this index. */
bool leafs_remote(const struct leafs *s, size_t index, struct leaf_remote_facts *out);

#endif
