/* SPDX-License-Identifier: Apache-2.0 */
/* gateway_internal — declarations shared by the files of this module.
 *
 *   gateways ──> gateway_remote (another cluster) ──> at most one outbound gateway ── subs: that cluster's interest
 *      ├───────> inbound gateways (nodes of other clusters) <── announcements: this cluster's interest
 *      └───────> gateway_account ── watches the account's router */
#ifndef THEBES_GATEWAY_INTERNAL_H
#define THEBES_GATEWAY_INTERNAL_H

#include "thebes/auth_accounts.h"
#include "thebes/auth_sender.h"
#include "thebes/fair_queue.h"
#include "thebes/gateway.h"
#include "thebes/leaf_protocol.h"
#include "thebes/leaf_queues.h"
#include "thebes/leaf_rules.h"
#include "thebes/notices.h"
#include "thebes/pull_tracker.h"
#include "thebes/redial.h"

enum {
	GATEWAY_NAME_BYTES_MAX = 256, /* of clusters, servers and accounts */
	GATEWAY_HASH_BYTES = 6,
};
#define GATEWAY_RECENT_NS SECONDS(2) /* until new interest has surely reached all nodes of the other clusters */
#define GATEWAY_ACK_PREFIX SLICE("$JS.ACK.")
/* Queue names of Thebes' own, which are no groups: restrictions of a message, and interest that only names a stream's subject. */
#define GATEWAY_QUEUE_PREFIX SENDER_MARK_PREFIX
#define GATEWAY_STREAM_QUEUE SLICE("_sys_.stream")

struct json_t;
struct gateway_pick;

/* ---- gateways.c ---- */

enum gateway_admission { ADMITS_EVERYBODY, ADMITS_KNOWN_HOSTS, ADMITS_BY_LOGIN };

struct gateways {
	struct gateway_host host;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct gateway_files files;
	struct listener listener;
	struct io_addr addr; /* of the listener */
	struct auth users;   /* the one of gateway.authorization */
	struct buf login;    /* the settings that `users` is made of */
	struct gateway_hosts {
		struct list lookups; /* of struct host_lookup (owned), the oldest first */
		struct map by_host;  /* the same */
		uint64_t last_serial;
		enum gateway_admission admission; /* of the open connections */
	} hosts;
	struct auth_watch watch;
	struct list all;     /* of struct gateway (owned), also those that are opening or closing */
	struct list inbound; /* the open ones, by link_by_inbound */
	struct list remotes; /* of struct gateway_remote (owned) */
	size_t remote_count, opening_count;
	struct map accounts;             /* name -> struct gateway_account (owned) */
	const struct list *account_seen; /* in auth.account_list: the accounts up to this one are in `accounts` */
	struct io_timer timer;
	uint64_t gossip_due_ns;
	struct gateway_stats stats; /* the traffic of ended connections only */
	struct pull_tracker pulls;  /* by gateway.id */
	bool is_closed;
	/* between the nodes of this cluster */
	struct notices urls, clusters; /* their listeners; the clusters that they are connected to */
	struct sink idle_sink, node_sink;
	struct sub own_url, expect_sub, answer_sub;
	/* fixed texts */
	struct buf return_path;   /* `_GR_.CLUSTER.SERVER.` */
	struct buf ack_prefix;    /* `$JS.ACK.DOMAIN.CLUSTER.` */
	struct buf ack_pattern;   /* the same with `>` */
	struct buf domain_prefix; /* `$JS.DOMAIN.API.`; empty without JetStream */
	struct buf bucket_prefix; /* `$JS.DOMAIN.API.$KV.`, also without JetStream; empty without a domain */
	/* scratch */
	struct buf line, key, subject, reply, queues;
	ARRAY(struct gateway_pick) picks; /* the receivers of the messages that are being published, a stack */
};
static inline const struct conf_gateway *gateways_conf(const struct gateways *s) { return &s->host.conf->gateway; }
/* Appends the address at which other clusters reach this node. Returns false if that is not known; `local` may then serve. */
bool gateways_print_url(const struct gateways *s, const struct io_addr *local, struct buf *to);

/* ---- rules.c ---- */

/* The rights of a message's sender in its own cluster. The values are the letters of the restrictions. */
enum gateway_rights {
	RIGHTS_ALL = 0,            /* a management user, or the server */
	RIGHTS_ALL_SUBJECTS = 'e', /* may publish to every subject */
	RIGHTS_WHOLE_API = 'a',    /* may send every request to the domain of this one */
	RIGHTS_SUBJECT = 'r',      /* may publish to the subject of this message; nothing else is known */
};
/* The restrictions of a message between clusters of Thebes, in a word among its queues. Zeroed: no restriction. */
struct gateway_restrictions {
	enum gateway_rights rights;
	enum msg_audience audience, reply_audience;
	bool is_job; /* MSG_IS_JOB */
};
struct gateway_restrictions gateway_restrictions_of(const struct msg *m);
void gateway_restrictions_print(
	struct buf *to, struct gateway_restrictions restrictions); /* letters; none if it is zeroed */
struct gateway_restrictions gateway_restrictions_parse(struct slice letters);
/* Returns true for the subjects and patterns that cross no gateway. */
bool gateway_subject_is_local(const struct gateways *s, struct slice subject);
/* Returns true if this cluster sends no message with the subject to another. */
bool gateway_keeps(const struct gateways *s, struct slice subject);
/* Returns the tokens after `$JS.ACK.DOMAIN.CLUSTER.` if that names this cluster, else nothing. The domain must match too:
 * any other word in its place could be a stream for which the sender may acknowledge. */
struct slice gateway_own_ack(const struct gateways *s, struct slice subject);
/* Returns true for an ack subject that names no cluster. */
bool gateway_ack_is_short(struct slice subject);
/* Returns true for the requests and acks of any JetStream. */
bool gateway_subject_is_request(struct slice subject);
/* Appends the hash by which return paths name a cluster or a server. */
void gateway_hash_print(struct buf *to, struct slice name);

/* ---- connection.c ---- */

/*   inbound:   CONNECT_WAIT ──> CHECKING ──> INFO_WAIT ─────────────────────> OPEN ──> CLOSED
 *   outbound:                                INFO_WAIT ──> ACCEPTANCE_WAIT ───^
 *
 * The TLS handshake is part of the first state. Each state may end in CLOSED. */
enum gateway_state {
	GATEWAY_CONNECT_WAIT,
	GATEWAY_CHECKING,
	GATEWAY_INFO_WAIT,
	GATEWAY_ACCEPTANCE_WAIT,
	GATEWAY_OPEN,
	GATEWAY_CLOSED,
};

/* The other server, from its INFO. */
struct gateway_other {
	struct buf cluster, server_id, server_name, domain, version;
	struct buf hash;            /* of `cluster` */
	struct buf ack_prefix;      /* `$JS.ACK._.HASH.`, which the acks of nats-server have in this cluster */
	uint64_t payload_bytes_max; /* 0: not known */
	bool has_headers, is_thebes;
};

struct gateway {
	struct gateways *gateways; /* borrowed */
	struct list link, link_by_inbound;
	struct conn conn;
	struct fair_queue queue; /* messages that wait for a slow link */
	struct leaf_parser parser;
	enum gateway_state state;
	uint64_t id;
	struct io_addr peer, local;
	int64_t start_wall_ns;
	bool is_outbound, has_yielded;
	struct gateway_other other;
	struct io_timer timer; /* opening: the deadline; open: PING; closed: the next slice of gateway_subs_drop */
	struct {
		uint64_t input_ns;
		int64_t unanswered;
	} ping;
	struct round_trip round_trip;
	bool has_counted_loss;
	struct gateway_traffic traffic;
	uint64_t drop_logged_ns;
	/* inbound */
	struct auth_login login;
	struct auth_session user;             /* in gateways.users, during the handshake */
	uint64_t last_lookup_serial;          /* of the lookups that may admit its host; 0: none */
	size_t first_interest_bytes;          /* may wait in addition to max_pending */
	struct gateway_account *account_last; /* borrowed: of the last message */
	struct leaf_queues further_queues;
	struct map object_routes; /* of struct gateway_object_routes (owned) */
	/* outbound */
	struct gateway_remote *remote; /* borrowed; NULL once it is closed */
	struct sink sink;
	struct map subs; /* of struct gateway_sub (owned) */
	size_t subs_at;
	size_t subs_bytes;    /* an estimate of their memory */
	struct list expected; /* of gateway_sub.link, the first to expire first */
	size_t expected_count;
	struct io_timer expiry_timer;
};
/* Opens the conn of a new gateway, which is outbound if it has a remote. */
struct gateway *gateway_new(struct gateways *s, struct gateway_remote *remote, struct io_stream *stream);
void gateway_enter(struct gateway *g, enum gateway_state to); /* the only function that changes the state */
void gateway_open(struct gateway *g);                         /* ends the handshake */
void gateway_count_slow(struct gateway *g);                   /* before it is closed for its pending output */
void gateway_count_loss(struct gateway *g);                   /* before it is closed with pending output */
void gateway_count_backlog(struct gateway *g);                /* the same if it has a backlog, also in the kernel */
void gateway_send_ping(struct gateway *g);
/* Closes the connection. Not for the callback of an interest_watch. */
void gateway_close(struct gateway *g, const char *reason);
void gateway_close_flushed(struct gateway *g, const char *reason); /* after pending output is written */
/* The same after an -ERR with the text, which is logged. */
void gateway_refuse(struct gateway *g, const char *format, ...) printf_like(2, 3);
void gateway_line(const struct gateway *g, enum diag_level level, const char *format, ...) printf_like(3, 4);
/* Returns false after closing the connection if so many bytes are too many to wait for it. */
bool gateway_check_pending(struct gateway *g, size_t bytes);
/* Counts a message that does not cross, and logs one in ten seconds. */
void gateway_note_drop(struct gateway *g, const char *why, struct slice subject);

/* ---- handshake.c ---- */

enum gateway_command { COMMAND_GOSSIP = 1, COMMAND_INTEREST_BEGIN, COMMAND_INTEREST_END };
/* Applies gateway.authorization and gateway.tls.verify_and_map. Returns true if they have changed. */
bool handshake_configure_user(struct gateways *s);
void handshake_accept(struct listener *listener, struct io_stream *stream);
void handshake_dialed(struct gateway_remote *r, struct io_stream *stream);
void handshake_on_secure(struct gateway *g);
void handshake_on_connect(struct gateway *g, struct slice json);
void handshake_on_host_checked(struct gateway *g, bool is_known);
void handshake_on_info(struct gateway *g, struct slice json); /* also after the handshake */
void handshake_on_error(struct gateway *g, struct slice text);
void handshake_send_info(struct gateway *g);
/* Begins a command's INFO, which names `cluster`; gateway_send_json ends, sends and frees it. */
void gateway_command_begin(struct buf *b, enum gateway_command command, struct slice cluster);
void gateway_send_json(struct gateway *g, struct buf *b);
bool gateway_name_is_word(struct slice name);

/* Returns the context of a cluster's own tls map, or NULL. */
struct tls_context *handshake_own_tls(const struct gateway_remote *r);

/* ---- hosts.c: the hosts that may connect without a login ---- */

void hosts_init(struct gateways *s);
enum gateway_admission hosts_admission(const struct gateways *s); /* by the current settings and users */
/* After AUTH_LATER, handshake_on_host_checked follows, unless the connection closes. */
enum auth_verdict hosts_check(struct gateway *g);
void hosts_cancel_lookups(struct gateways *s); /* no connection may wait for them */

/* ---- remotes.c: dials a cluster until a connection opens, and again when it ends ---- */

struct gateway_remote {
	struct gateways *gateways; /* borrowed */
	struct list link;
	struct buf name;
	const struct conf_gateway_remote *conf; /* borrowed, replaced by a reload; NULL: it was discovered */
	struct buf urls;                        /* each "host:port" is followed by a NUL; those of `conf` first */
	size_t url_count;
	size_t turn;        /* counts attempts, from a random start */
	size_t url_at;      /* the index of this attempt's address */
	uint64_t failures;  /* since the last connection */
	uint64_t lost_msgs; /* gateway_count_loss */
	struct redial redial;
	struct gateway *outbound; /* borrowed; NULL: none */
	struct sub notice;        /* in gateways.clusters, while the connection is open */
};
struct gateway_remote *remotes_find(const struct gateways *s, struct slice name);
/* Returns the open outbound connection to a cluster, or NULL. */
struct gateway *remotes_find_open(const struct gateways *s, struct slice name);
/* Makes the remotes follow the configuration. */
void remotes_follow_conf(struct gateways *s);
/* Returns true if the configuration no longer has one of the listed clusters as it was. Call it before the above. */
bool remotes_have_lost_entry(const struct gateways *s);
void remotes_close(struct gateways *s, const char *reason);
bool remotes_reject(const struct gateways *s, struct slice name); /* by reject_unknown */
/* Adds a cluster that another server has named, or addresses of a known one. `urls` is an array. */
void remotes_discover(struct gateways *s, struct slice name, const struct json_t *urls, bool is_complete);
void remotes_on_notices(struct io_timer *t);
/* Sends the addresses of the connected clusters to an inbound connection, or with NULL to all. */
void remotes_gossip(struct gateways *s, struct gateway *to);
void remote_on_gateway_open(struct gateway_remote *r);
void remote_on_gateway_closed(struct gateway_remote *r, const char *reason, bool was_open);
void remote_hurry(struct gateway_remote *r); /* ends the pause before the next attempt */

/* ---- announce.c ---- */

struct gateway_account {
	struct gateways *gateways; /* borrowed */
	struct account *account;   /* borrowed */
	bool is_shared;            /* its messages cross; only then is `watch` added */
	bool is_introduced;        /* the inbound connections have had its commands */
	struct interest_watch watch;
	struct map announced;                /* of struct announcement (owned) */
	uint64_t newest_ns;                  /* when the last one was added */
	struct list stored;                  /* of gateway_sub.link: the subjects of the streams in other clusters */
	size_t counted_subs, counted_queues; /* scratch of gateway_each_account */
};
map_key_fn gateway_account_key;
/* Returns NULL for a new name beyond the limit. */
struct gateway_account *gateway_account_get(struct gateways *s, struct slice name);
void announce_new_accounts(struct gateways *s);
void announce_check_accounts(struct gateways *s); /* after a reload */
void announce_free_accounts(struct gateways *s);
void announce_all(struct gateway *g); /* to a new inbound connection */
/* Returns true if the subscription to a reply subject may not have reached the other clusters yet. */
bool announce_is_recent(struct gateway_account *a, struct slice reply);

/* ---- subs.c ---- */

struct gateway_sub {
	struct sub sub;                  /* not subscribed if it names the subject of a stream */
	struct gateway_account *account; /* borrowed */
	struct slice subject;            /* into key */
	struct list link;                /* in gateway.expected or gateway_account.stored, or in none */
	uint64_t expires_ns;
	bool is_announced;                  /* else an answer is only expected */
	uint8_t server[GATEWAY_HASH_BYTES]; /* that expects it */
	size_t key_bytes;
	uint8_t key[]; /* "account subject" or "account subject queue" */
};
map_key_fn gateway_sub_key;
bool gateway_sub_may_be_stream(struct sink *sink, const struct sub *sub); /* sink_ops.may_be_stream */
void gateway_on_interest(struct gateway *g, const struct leaf_op *op);
/* Subscribes to a reply subject for a server of the other cluster, until its own interest must have arrived. */
void gateway_expect(struct gateway *g, struct gateway_account *a, struct slice reply, struct slice server);
void gateway_expire(struct io_timer *t);
/* Removes as much of a closed connection's interest as fits in a turn. Returns true when none is left. */
bool gateway_subs_drop(struct gateway *g);

/* ---- receive.c ---- */

/* A message from another cluster. Borrowed for the call. */
struct gateway_arrival {
	struct gateway_account *account;
	struct gateway *gateway; /* NULL: another node has received it */
	struct slice subject, reply, queues, header, payload, tail;
	struct gateway_restrictions restrictions;
	struct slice sender_mark; /* thebes/auth_sender.h; empty: it has none */
	bool is_answer;           /* it came by a return path, so no other cluster and no queue group has it yet */
};
/* The object stores that the other cluster has looked into, in one account. */
struct gateway_object_routes {
	struct gateway_account *account; /* borrowed */
	struct object_routes routes;
};
map_key_fn gateway_object_routes_key;
void gateway_on_message(struct gateway *g, const struct leaf_op *op);
void gateway_publish(const struct gateway_arrival *in);
bool gateway_is_sender(const struct sink *from); /* of a message of gateway_publish */

/* ---- replies.c ---- */

void replies_open(struct gateways *s);
void replies_close(struct gateways *s);
/* Makes all nodes expect the answer to a request whose reply subject has a return path. */
void replies_expect(const struct gateway_arrival *in);
/* Publishes an answer whose subject has a return path, on the node that the path names. */
void replies_return(struct gateway_arrival in);

/* ---- send.c ---- */

extern const struct sink_ops gateway_sink_ops;
extern const struct fair_queue_ops gateway_queue_ops;

#endif
