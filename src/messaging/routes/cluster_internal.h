/* SPDX-License-Identifier: Apache-2.0 */
/* cluster_internal — declarations shared by the files of this module. */
#ifndef THEBES_CLUSTER_INTERNAL_H
#define THEBES_CLUSTER_INTERNAL_H

#include "protocol.h"
#include "thebes/cluster.h"
#include "thebes/congestion.h"
#include "thebes/dial.h"
#include "thebes/fair_queue.h"
#include "thebes/peer_hosts.h"

/* Returns an owned copy with a NUL. */
static inline char *text_copy(struct slice s)
{
	char *p = mem_zalloc(s.n + 1);
	if (s.n) memcpy(p, s.p, s.n);
	return p;
}

/* ---- cluster.c ---- */

/* Logs why a node or client that connected to this one is closed; the same reason again only after a while. */
void cluster_log_refused(struct cluster *c, const struct io_addr *addr, const char *why);
/* Returns where other nodes can connect to this one; an empty host means the address of the route. */
void cluster_advertised(const struct cluster *c, struct slice *host, uint16_t *port);
/* Appends "host:port", IPv6 in brackets. */
void cluster_url_print(struct buf *out, struct slice host, uint16_t port);

/* ---- dialer.c: an address of another node, and the attempts to connect to it ---- */

struct dialer {
	struct list link; /* in cluster.dialers */
	struct cluster *cluster;
	enum cluster_channel channel;
	char *host; /* owned */
	uint16_t port;
	char *user, *password;     /* owned; NULL: those of cluster.authorization */
	bool is_configured;        /* in routes; else another node announced the address */
	struct route *route;       /* borrowed: the attempt in progress, or its open route */
	char *node_id;             /* owned: the node that was found there last; NULL: none yet */
	struct io_timer timer;     /* for the next attempt */
	struct net_lookup *lookup; /* borrowed while the host is being resolved */
	struct io_addr addrs[NET_ADDRS_MAX];
	unsigned addr_count, addr_next;
	unsigned failures; /* since the last success */
	bool has_tried;    /* an attempt has opened a route, or has ended */
	uint64_t failing_since_ns;
	char logged[160]; /* the last logged failure */
};
/* Adds an address unless it is known. */
void dialer_add(struct cluster *c, const struct conf_route *route, enum cluster_channel channel, bool is_configured);
void dialer_drop(struct dialer *d);
/* The route that this dialer started has ended. `why` is NULL if that is no failure. */
void dialer_route_ended(struct dialer *d, bool was_open, const char *why);
/* Remembers which node has this address. */
void dialer_found(struct dialer *d, struct slice node_id);
/* The address is that of this node. */
void dialer_found_self(struct dialer *d);
/* Connects again to nodes that are not connected any more. */
void dialers_wake(struct cluster *c);
/* Drops the announced addresses of a node of another cluster. Configured ones are tried as before. */
void dialers_forget_node(struct cluster *c, struct slice node_id);
void dialers_retry_node(struct cluster *c, struct slice node_id); /* without a delay */
/* Returns the names that the certificate of a node may have; borrowed. */
size_t dialer_tls_names(const struct dialer *d, const char **names, size_t max);
/* Returns true if `routes` contains this address. */
bool dialers_have_host(const struct cluster *c, const struct io_addr *peer);

/* ---- route.c: a connection to another node ---- */

/*   CONNECTING ──> GREETED ──greeting──> HELLO_WAIT ──HELLO──> OPEN        every state ──> CLOSED
 *
 * Accepted and bridged routes begin with HELLO_WAIT. */
enum route_state {
	ROUTE_CONNECTING, /* dialer only */
	ROUTE_GREETED,    /* dialer only: waits for the INFO line */
	ROUTE_HELLO_WAIT, /* waits for the other side's HELLO */
	ROUTE_OPEN,
	ROUTE_CLOSED,
};
/* What a bridged route has in the place of a connection. */
struct bridge {
	struct route *carrier; /* borrowed: the direct route to the third node; NULL once the route is closed */
	uint64_t session;      /* random; 0: the route is direct */
	uint64_t sent_bytes, confirmed_bytes, received_bytes, reported_bytes;
	uint64_t progress_ns; /* the last confirmation, or when one became due */
};
/* A node that the other side of a route reaches directly. */
struct far_link {
	char node_id[NODE_ID_BYTES_MAX + 1];
	unsigned problem_ticks; /* for how long this node has not reached it directly */
};
/* The messages that the other side has not acknowledged, as of the last tick, and all that were written since. */
struct route_unsent {
	double msgs;
	uint64_t bytes, core_bytes; /* core_bytes: without deliveries, PubAcks and data of the owner */
	int64_t acked_bytes;        /* of all frames so far */
	unsigned stalled_ticks;
};
struct route {
	struct cluster *cluster;
	struct list link; /* in cluster.routes */
	enum route_state state;
	enum cluster_channel channel;
	bool is_accepted;
	bool has_yielded;      /* left input to the next turn, because the turn had become long */
	bool has_preamble;     /* the dialer has shown that it is a node */
	struct dialer *dialer; /* borrowed; NULL: accepted, or the address was dropped */
	struct net_dial *dial; /* borrowed while CONNECTING */
	struct conn conn;
	struct io_addr addr;   /* of the other side */
	struct io_timer timer; /* opening: the deadline; open: PING; closed: the next slice of remote_subs_drop */
	bool has_input;        /* since the timer fired last */
	uint64_t last_in_ns;
	unsigned pings_out;
	struct round_trip round_trip;
	unsigned silent_ticks; /* of links.c, since the last input */
	struct bridge bridge;
	char *user, *password; /* owned: that the dialing side has presented; NULL before its HELLO */
	/* the other node; texts owned */
	char *node_id, *node_name;
	char *client_url;       /* NULL: clients are not told */
	char *websocket_url;    /* the same */
	struct io_addr listens; /* where other nodes can connect to it */
	bool is_lame, has_no_jetstream;
	uint8_t features;     /* enum route_feature */
	bool has_good_status; /* it has sent a good OCSP status of its certificate */
	struct affiliation affiliation;
	bool has_links;         /* CLUSTER_RAFT: it has sent ROUTE_LINKS */
	struct far_link *links; /* owned */
	size_t link_count;
	int64_t start_wall_ns;
	/* messages */
	struct sink sink;
	struct map subs; /* of struct remote_sub (owned): the interest of the other node */
	size_t subs_at;
	struct cluster_account *account_last; /* borrowed: of the last message */
	struct slice leaf_cluster;            /* of the message that is being published; borrowed from the input */
	const struct route_message *arriving; /* that message; NULL between messages */
	struct cluster_stats stats;
	uint64_t dropped_logged_ns;
	struct route_unsent unsent;
	/* backlog.c */
	uint64_t written_bytes;     /* of all frames so far */
	int64_t sampled_sent_bytes; /* those that the other node had at the last cluster_sample_saturation */
	uint64_t saturated_until_ns;
	struct fair_queue queue;
	struct route_credits *credits; /* owned; NULL until it needs them */
	struct route_holds *holds;     /* the same */
};
static inline bool route_is_bridged(const struct route *r) { return r->bridge.session != 0; }
/* Returns a route without a connection, which closes unless it opens in time. */
struct route *route_new(struct cluster *c, enum route_state state);
void route_enter(struct route *r, enum route_state to); /* the only function that changes the state */
void route_ping(struct route *r);
void route_accept(struct cluster *c, struct io_stream *s);
void route_connect(struct dialer *d, const struct io_addr *addr);
void route_close(struct route *r, const char *why);
void route_close_flushed(struct route *r, const char *why); /* after pending output is written */
bool route_is_wanted(const struct route *r, const struct cluster_contact *contact); /* by cluster_host.on_contact */
/* Closes the route soon unless the other side answers: it may be the rest of a connection that the node has lost. */
void route_probe(struct route *r);
/* Returns the open route to a node, or NULL. */
struct route *route_find(const struct cluster *c, struct slice node_id, enum cluster_channel channel);
/* The same, but NULL if that route is bridged. */
struct route *route_find_direct(const struct cluster *c, struct slice node_id, enum cluster_channel channel);
/* Returns the bytes that wait to be sent; for a bridged route, all that the other side has not confirmed. */
size_t route_pending_bytes(const struct route *r);
void route_on_frame(struct route *r, const struct route_frame *f);
/* Writes a frame ahead of the backlog; drops it if the route is not open. Frames of accounts use backlog_send. */
void route_write(struct route *r, enum route_frame_kind kind, const struct slice *parts, unsigned count);
void route_count_written(struct route *r, enum route_frame_kind kind, size_t frame_bytes);
/* Like route_write, with the body in cluster.body. */
void route_write_body(struct route *r, enum route_frame_kind kind);

/* ---- hello.c: who the other side is, and whether it may join ---- */

void hello_write(struct route *r);
/* Handles the other side's HELLO. Opens the route, or refuses the node. */
void hello_on_frame(struct route *r, struct slice body);
void hello_on_status(struct route *r, struct slice body);
/* After a reload: closes an open route whose login would be refused now, or would no longer be presented. */
void hello_check_again(struct route *r);
/* Refuses the other node, and closes the route after that has been sent. */
void route_refuse(struct route *r, enum refusal why, const char *text);

/* ---- affiliation.c: the cluster to which each node belongs ---- */

#define FOREIGN_REMEDY                                                                                                 \
	"Correct cluster.routes first. A node that has joined the wrong cluster also needs an empty store"
#define FOREIGN_REFUSAL "each of the two nodes belongs to another cluster. " FOREIGN_REMEDY
enum { FOREIGN_NODES_MAX = 256 };
struct foreign_node {
	char node_id[NODE_ID_BYTES_MAX + 1];
	struct affiliation affiliation;
};
void affiliation_write(struct route *r); /* if the other side knows the frame */
void affiliation_on_frame(struct route *r, struct slice body);
/* Returns true if the node on a route that is opening belongs to another cluster. */
bool affiliation_is_foreign(const struct route *r, struct slice node_id);
/* The opposite, for a dialer that has found the node. A configured address wins over a borrowed id. */
bool affiliation_may_dial(struct route *r, struct slice node_id);
void affiliation_refuse_hello(struct route *r, const struct route_hello *h);
/* Closes a route on which the other side has sent REFUSED_FOREIGN. */
void affiliation_on_refusal(struct route *r, const char *why);
void affiliation_update(struct cluster *c); /* after a route has opened or closed */

/* ---- nodes.c: what nodes tell each other about nodes ---- */

/* The route has just opened or closed. */
void nodes_route_opened(struct route *r);
void nodes_route_closed(struct route *r);
void nodes_on_frame(struct route *r, struct slice body);
/* Announces the addresses for clients again. */
void nodes_on_websocket_frame(struct route *r, struct slice body);
void nodes_free_urls(struct cluster_urls *urls);
bool cluster_is_wildcard(struct slice host);
void nodes_update_urls(struct cluster *c);

/* ---- bridge.c: a route that a third node carries ---- */

/* Begins to open a route to a node, on the channel of the carrier. */
void bridge_open(struct route *carrier, struct slice node_id);
void bridge_write(struct route *r, enum route_frame_kind kind, const struct slice *parts, unsigned count);
/* Returns true if a confirmation is due. */
bool bridge_is_backed_up(const struct bridge *b);
void bridge_on_frame(struct route *carrier, struct slice body);
/* Notifies the other side of a bridged route, or closes the routes that a direct one carried. */
void bridge_route_closed(struct route *r);

/* ---- links.c: which nodes reach each other, and when a route is bridged ---- */

void links_start(struct cluster *c);
void links_route_opened(struct route *r);
void links_on_frame(struct route *r, struct slice body);
/* Returns true if heartbeats of the node arrive over a direct route. */
bool links_is_heard(const struct cluster *c, struct slice node_id);

/* ---- interest.c ---- */

struct cluster_account {
	struct cluster *cluster;
	struct account *account; /* borrowed */
	struct interest_watch watch;
};
struct remote_sub {
	struct sub sub;
	struct cluster_account *account; /* borrowed */
	struct sink_leaf source;         /* into key */
	struct buf guards;               /* of struct route_interest */
	size_t key_bytes;
	uint8_t key[];
};
map_key_fn cluster_account_key, remote_sub_key;
/* Returns the account, created if needed: interest may arrive before a reload that defines the account. */
struct cluster_account *cluster_account_get(struct cluster *c, struct slice name);
/* Watches the local interest in all accounts. */
void interest_watch_accounts(struct cluster *c);
void interest_free_accounts(struct cluster *c);
/* Sends all local interest to a new route. */
void interest_send_all(struct route *r);
/* Applies changed cluster.permissions to the interest of both sides. */
void interest_reload(struct cluster *c);
void interest_on_frame(struct route *r, struct slice body);
/* Removes as much of a closed route's interest as fits in a turn. Returns true when none is left. */
bool remote_subs_drop(struct route *r);

/* ---- permissions.c ---- */

/* `subject` is that of a message, or the pattern of a subscription. */
bool permissions_let_pass(
	const struct cluster *c, enum cluster_way way, const struct account *account, struct slice subject);
/* The same for a message; counts a refusal. */
static inline bool permissions_let_msg_pass(
	struct cluster *c, enum cluster_way way, const struct account *account, struct slice subject)
{
	if (!c->host.conf->cluster.permissions || permissions_let_pass(c, way, account, subject)) return true;
	diag_count(c->diag, COUNTER_route_msgs_denied);
	return false;
}

/* ---- backlog.c ---- */

void backlog_route_init(struct route *r); /* again when a new route becomes a bridged one */
/* Returns the pending bytes at which publishers wait. It is below the half at which deliveries pause, so that a burst
 * of core messages cannot starve consumers. */
static inline uint64_t backlog_mark_bytes(const struct cluster *c) { return c->host.conf->max_pending_bytes / 8 * 3; }
/* Returns true if no frame waits and the link has room, so that the next one needs no label. */
bool backlog_may_bypass(struct route *r);
/* Writes a frame, or queues it at the place of its label. */
void backlog_send(struct route *r, const struct lane_label *label, enum route_frame_kind kind,
	const struct slice *parts, unsigned count);
void backlog_on_confirmed(struct route *r); /* of a bridged route */
void backlog_flush(struct route *r);        /* passes on all frames, before the route closes */
void backlog_route_closed(struct route *r); /* drops its frames, and resumes the publishers that wait for it */

/* ---- unsent.c ---- */

void unsent_tick(struct route *r); /* four times a second, on nodes that can bridge */
/* Returns true if no bridge may replace the route yet, although the node is silent. */
bool unsent_keeps_route(const struct route *r);
void unsent_count_as_dropped(struct route *r); /* when an open route closes, before its conn does */

/* ---- credits.c ---- */

/* Deducts a queued frame of the stream from its credit, until credits_use counts it. */
void credits_reserve(struct route *r, uint64_t stream, size_t bytes);
/* Counts a frame of the stream that was just written, so reports are in the order of the frames on the wire. */
void credits_use(struct route *r, uint64_t stream, size_t bytes);
/* Returns the queue for which the stream's publishers should wait, or NULL. */
struct congestion *credits_congestion(struct route *r, uint64_t stream);
void credits_write(struct route *r, enum route_frame_kind kind, unsigned window, uint64_t bytes);
void credits_on_data(struct route *r); /* before the owner gets the frame */
void credits_on_frame(struct route *r, const struct route_frame *f);
void credits_route_closed(struct route *r);

/* ---- holds.c ---- */

/* Makes the publisher wait if the other node holds such messages. Requires route.holds. */
void holds_slow_publisher(struct route *r, struct slice account, const struct msg *m);
/* Holds messages like `m`, which has come through the route and joined `queue`. */
void holds_on_congestion(struct route *r, const struct route_message *m, struct congestion *queue);
void holds_on_credit(struct route *r, const struct route_credit *credit);
void holds_route_closed(struct route *r);

/* ---- forward.c ---- */

extern const struct sink_ops forward_sink_ops;
void forward_on_frame(struct route *r, struct slice body);

#endif
