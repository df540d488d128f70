/* SPDX-License-Identifier: Apache-2.0 */
/* client — one session for each NATS client: login, subscriptions, limits, slow consumers. It executes operations;
 * parsing is in wire, permissions in auth, matching in router, buffers in net.
 *
 *   conn ──on_data──> wire_parse ──> ops table ──> router_publish ──> sink of another client ──> its conn's output
 *
 *   HELLO ──CONNECT──> CHECKING ──verdict──> OPEN ──> CLOSED        HELLO ──any verb, if no login is required──> OPEN
 *
 * Loop thread only. This module owns the clients; each is freed when its conn has closed. Nothing is allocated per
 * message. The -ERR texts are in wire_errors.def, the reasons in close_reasons.def. */
#ifndef THEBES_CLIENT_H
#define THEBES_CLIENT_H

#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/client_roles.h"
#include "thebes/diag.h"
#include "thebes/net.h"
#include "thebes/object_routes.h"
#include "thebes/router.h"
#include "thebes/wire.h"

enum close_reason {
#define CLOSE_REASON(name, text) CLOSE_##name,
#include "thebes/close_reasons.def"
#undef CLOSE_REASON
	CLOSE_REASON_COUNT
};
const char *close_reason_text(enum close_reason r);
enum close_reason close_reason_of_end(enum conn_end why);

/* ---- all sessions ---- */

/* Limits of every session. Zero or less means no limit, except for max_connections: no connections at
 * all. */
struct client_options {
	int64_t max_connections, max_subscriptions, max_sub_tokens;
	uint32_t max_control_line_bytes, max_connect_line_bytes, max_payload_bytes;
	uint64_t max_pending_bytes;
	uint64_t ping_interval_ns, auth_timeout_ns, tls_timeout_ns;
	int64_t ping_max;
	int64_t max_closed;       /* ended sessions kept for monitoring */
	bool no_stall;            /* do not slow down producers for a slow consumer */
	bool no_headers;          /* neither announce nor accept headers */
	bool tls_first;           /* the TLS handshake precedes INFO */
	uint64_t tls_fallback_ns; /* with tls_first: a client that is silent for this long gets INFO first */
	int64_t handshakes_per_s_max;
	bool tls_verify;          /* INFO announces that client certificates are required */
	bool allow_non_tls;       /* accept plain connections beside TLS */
	bool tls_by_proxy;        /* INFO announces TLS, which a proxy in front of the server terminates */
	bool proxy_protocol;      /* a connection may begin with a PROXY header, which names the client's address */
	bool trace_headers;       /* trace only the headers of messages that have headers */
	int64_t traced_bytes_max; /* limit of traced bytes per message */
};

/* What differs for clients over WebSocket. */
struct client_websocket_options {
	struct slice host; /* for INFO; borrowed until the next clients_set_websocket */
	int64_t port;
	struct tls_context *tls;                    /* borrowed in the same way; NULL: none */
	bool tls_verify;                            /* INFO announces that client certificates are required */
	uint64_t auth_timeout_ns, ping_interval_ns; /* 0: as for other clients */
};

/* Credentials from the cookies of a WebSocket's handshake. They count where CONNECT has none. */
struct client_cookies {
	struct slice user, pass, token, jwt;
};

struct client_stats {
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes; /* bytes of header and payload */
	uint64_t total_connections, slow_consumers, slow_pending, slow_deadline, stale, stalls;
};

struct client;
struct client_facts;

enum client_event {
	CLIENT_EVENT_CONNECTED,    /* it has logged in */
	CLIENT_EVENT_LOGIN_FAILED, /* `user` is the name that it tried; it has no account */
	CLIENT_EVENT_DISCONNECTED, /* after it had logged in; it still has its account and its roles */
};
struct client_watch {
	struct list link; /* in clients.watches */
	/* May run inside a delivery, so it must not publish, subscribe or close. */
	void (*on_event)(struct client_watch *w, const struct client_facts *f, enum client_event e);
};

struct clients {
	struct net *net;               /* borrowed */
	struct auth *auth;             /* borrowed */
	struct diag *diag;             /* borrowed */
	struct io *io;                 /* borrowed */
	struct mem_quota *mem_quota;   /* borrowed: the node's; sessions charge to it */
	struct client_options options; /* changed only by clients_reload */
	struct tls_context *tls;       /* shared (ref); NULL: no TLS */
	struct client_websocket_options websocket;
	const struct slice *websocket_urls; /* borrowed, see clients_set_urls */
	size_t websocket_url_count;
	/* INFO without the fields of a single client; texts borrowed from the node. */
	struct wire_info info;
	struct list open; /* of client.link, oldest first */
	struct map by_id;
	uint64_t open_count;      /* in `open` */
	uint64_t uncounted_count; /* in `open`, but not against max_connections (auth_session_uncount) */
	uint64_t count;           /* with ended sessions whose conn has not closed yet */
	struct list entries;      /* of client_entry.link, oldest first */
	struct map entries_by_id;
	uint64_t id_last;
	struct client_stats stats; /* traffic counts ended sessions only; clients_stats adds the open ones */
	struct list closed;        /* of client_closed.link, newest first */
	uint64_t closed_count;
	struct map closed_by_id;
	struct list watches; /* of client_watch.link */
	/* private */
	struct {
		uint64_t until_ns, count, refused_count;
	} handshakes;                         /* in the current second */
	uint64_t now_ns;                      /* time of the last input of any client */
	const struct stream_preview *preview; /* of the message being published; may be NULL */
	bool should_stall;                    /* the message being published reached a consumer that is too slow */
	struct buf line;                      /* scratch: protocol lines */
	struct buf header;                    /* scratch: a header block without internal headers */
};
/* Copies `info`. Fill all fields but client_id, client_ip, max_payload, headers and auth_required, which this module
 * sets. */
void clients_init(struct clients *s, struct net *n, struct auth *a, const struct client_options *o,
	const struct wire_info *info, struct mem_quota *mem_quota);
/* All clients must have been freed (count == 0). */
void clients_deinit(struct clients *s);
/* Sets TLS for new connections; takes a reference. NULL: no TLS. */
void clients_set_tls(struct clients *s, struct tls_context *t);
/* Takes over a connection and sends INFO, with tls_first after the handshake. Over max_connections: clients_refuse. */
void clients_accept(struct clients *s, struct io_stream *stream);
void clients_set_websocket(struct clients *s, const struct client_websocket_options *o);
/* Like clients_set_urls, for the clients over WebSocket. */
void clients_set_websocket_urls(struct clients *s, const struct slice *urls, size_t count, bool notify);
/* Takes over a held conn after its handshake (see conn_move), and sends INFO. The cookies are copied. */
void clients_accept_websocket(
	struct clients *s, struct conn *conn, const struct io_addr *peer, const struct client_cookies *cookies);
/* Sends INFO, unless it must be encrypted, and the -ERR for too many connections, then closes. */
void clients_refuse(struct clients *s, struct io_stream *stream);
/* Sets new limits and, if `auth_changed`, checks every session again. A session that may no longer log in gets an
 * Authorization Violation; subscriptions that are no longer allowed are dropped with an -ERR. Clients are notified
 * of a new max_payload. */
void clients_reload(struct clients *s, const struct client_options *o, bool auth_changed);
/* Renews the sessions of stored users, of JWTs and of accounts outside the file, and closes those that have ended. */
void clients_check_stored_users(struct clients *s);
/* Sets the addresses where clients can connect, borrowed until the next call. Sends INFO if `notify` is set. */
void clients_set_urls(struct clients *s, const struct slice *urls, size_t count, bool notify);
/* Sends INFO with ldm to every client that understands it: this server will shut down. */
void clients_announce_ldm(struct clients *s);
/* Closes the oldest session. Returns false if there is none. */
bool clients_close_one(struct clients *s, enum close_reason why);
/* Closes all sessions. Each is freed when its conn has closed. */
void clients_close_all(struct clients *s, enum close_reason why);
struct client *clients_find(const struct clients *s, uint64_t id);
/* Returns the counters of all sessions, ended and open. Walks the open ones. */
struct client_stats clients_stats(const struct clients *s);

/* ---- one session; other modules may only read it ---- */

enum client_state { CLIENT_HELLO, CLIENT_CHECKING, CLIENT_OPEN, CLIENT_CLOSED };

struct client {
	struct clients *clients; /* borrowed */
	struct list link;        /* in clients.open */
	struct conn conn;
	struct sink sink;
	enum client_state state;
	enum close_reason reason;
	struct wire_parser parser;
	struct wire_connect connect;
	struct client_cookies *cookies; /* owned, with its texts behind it; NULL: none */
	struct auth_session session;
	struct auth_login login;
	struct quota_gate *gate;      /* owned; NULL until a quota applies (thebes/quota_gate.h) */
	char nonce[AUTH_NONCE_BYTES]; /* of its first INFO; empty: none */
	struct map subs; /* sid -> struct client_sub (owned); during client_drop_subs only those from subs_at on */
	size_t subs_at;
	struct client_roles roles;
	struct object_routes object_routes;
	struct list barriers;         /* of struct client_barrier (borrowed) */
	struct client_leases *leases; /* owned and private; NULL: it has had no job with a renewed lease lately */
	/* HELLO: login timeout. Later: PING. When the session ends: next slice of client_drop_subs. */
	struct io_timer timer;
	uint64_t id;
	struct io_addr peer;
	bool awaits_proxy_header : 1; /* `peer` may still be that of a load balancer */
	bool is_tls_pending : 1;      /* the TLS handshake is not complete */
	bool needs_info;              /* the first INFO waits for the TLS handshake */
	bool tls_open;                /* TLS or not is decided by the first byte */
	bool is_login_required;       /* only CONNECT is accepted before login */
	bool is_filtered;             /* has or had a subscription that covers denied subjects: check each delivery */
	bool pong_seen;               /* the first PING was answered: the client can handle an INFO at any time */
	int64_t start_wall_ns;
	uint64_t start_ns, last_in_ns, rtt_ns, ping_sent_ns;
	uint32_t pings_out;
	bool needs_previews; /* its last publishes had a receiver that uses router_preview */
	bool is_at_barrier;  /* its input is held until it has no barriers */
	bool has_pulled;     /* from a consumer, so it may be a worker */
	bool has_yielded;    /* left input to the next turn, because the turn had become long */
	uint64_t in_msgs, in_bytes, out_msgs, out_bytes, stalls;
	uint64_t congested_msg; /* in_msgs when a message last met a congested queue */
	uint32_t publish_flags; /* enum msg_flags that a quota adds to the current message */
	uint32_t refused_count; /* by quotas */
};
/* Closes a session at once and logs a debug line. */
void client_close(struct client *c, enum close_reason why);
/* Sends INFO with ldm to this client alone. Returns false if it would not understand that. */
bool client_ask_to_leave(struct client *c);

/* A subscription of a client. */
struct client_sub {
	struct sub sub;
	uint64_t delivered, max; /* max 0: no limit */
	struct fetch *fetch;     /* owned and private; may be NULL */
	uint16_t sid_bytes;
	bool is_inbox; /* it has had a job whose lease was renewed */
	uint8_t sid[];
};

/* Returns the client that owns the sink; NULL for another kind of sink. */
struct client *client_of_sink(struct sink *sink);
/* Removes a subscription without notifying the client. */
void client_sub_drop(struct client *c, struct client_sub *cs);

/* What monitoring shows of a session, open or ended. Borrowed until the next input or close. */
struct client_facts {
	uint64_t id;
	struct io_addr peer;
	int64_t start_wall_ns, stop_wall_ns; /* stop: 0 while it is open */
	enum close_reason reason;
	uint64_t last_in_ns, rtt_ns, in_msgs, in_bytes, out_msgs, out_bytes, stalls;
	size_t pending_bytes, sub_count;
	struct slice name, lang, version, user;
	const char *tls_version, *tls_cipher; /* NULL without TLS */
	bool is_websocket;
	const char *mqtt_protocol; /* with its version; NULL for a NATS client */
	struct slice mqtt_client;
	const struct account *account; /* NULL without a login */
	const struct client_roles *roles;
	bool has_hung_up;              /* the client is gone, and its input still waits for a quota */
	const struct quota *slowed_by; /* NULL: no quota holds it back */
};
/* Returns nats-server's name for the kind of connection. */
static inline const char *client_facts_type(const struct client_facts *f)
{
	return f->mqtt_protocol ? "mqtt" : f->is_websocket ? "websocket" : "nats";
}
void client_facts_of(const struct client *c, struct client_facts *f);
/* Returns false if the session is neither open nor among the ended ones that are kept. */
must_check bool clients_facts(const struct clients *s, uint64_t id, struct client_facts *f);

/* Returns the number of NATS sessions that count against max_connections. */
static inline int64_t clients_counted(const struct clients *s) { return (int64_t)(s->open_count - s->uncounted_count); }
/* Returns the number of open connections, with the entries of other protocols. */
static inline uint64_t clients_connection_count(const struct clients *s)
{
	return s->open_count + s->entries_by_id.count;
}
/* Writes the ids of these connections to `ids`, which has room for all, in rising order. Returns their number. */
size_t clients_open_ids(const struct clients *s, uint64_t *ids);
/* Closes an open connection for an operator, and logs the operator's name. */
void clients_kick(struct clients *s, uint64_t id, struct slice by);

struct client_closed {
	struct list link;
	struct client_facts facts; /* points into this struct */
	struct client_roles roles;
	char text[];
};
void clients_forget_closed_of(struct clients *s, const struct account *account);

/* ---- connections of other protocols ---- */

struct client_entry;
struct client_entry_ops {
	/* Sets all facts but id, reason, stop_wall_ns and roles. */
	void (*describe)(const struct client_entry *e, struct client_facts *f);
	struct slice (*claimed_user)(const struct client_entry *e); /* of a login that has failed */
	void (*kick)(struct client_entry *e, struct slice by);      /* must call client_entry_remove */
};

/* Gives a connection of another module an id, and a place in the lists, counters and events of clients. */
struct client_entry {
	struct list link;
	struct clients *clients; /* borrowed */
	const struct client_entry_ops *ops;
	uint64_t id;
	struct client_roles roles; /* its module notes them */
	bool has_login;
};
void client_entry_add(struct client_entry *e, struct clients *s, const struct client_entry_ops *ops);
void client_entry_report_login(struct client_entry *e);
void client_entry_remove(struct client_entry *e, enum close_reason why); /* before its login is released */

#endif
