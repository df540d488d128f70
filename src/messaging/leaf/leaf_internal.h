/* SPDX-License-Identifier: Apache-2.0 */
/* leaf_internal — declarations shared by the files of this module.
 *
 *   leafs ──> leaf_remote (one for each configured remote) ──> at most one leaf
 *     ├─────> leaf (a connection) ── subs: the interest of the other side; announced: a cursor in the table
 *     └─────> leaf_account (while it has connections) ── table: this side's interest, from the account's router */
#ifndef THEBES_LEAF_INTERNAL_H
#define THEBES_LEAF_INTERNAL_H

#include "table.h"
#include "thebes/auth_accounts.h"
#include "thebes/auth_requests.h"
#include "thebes/fair_steps.h"
#include "thebes/leaf_link.h"
#include "thebes/leaf_protocol.h"
#include "thebes/leaf_queues.h"
#include "thebes/leaf_rules.h"
#include "thebes/notices.h"
#include "thebes/object_routes.h"
#include "thebes/pull_tracker.h"
#include "thebes/quota_gate.h"
#include "thebes/redial.h"
#include "thebes/router_guards.h"
#include "thebes/router_interest.h"

#define LOOP_PREFIX "$LDS."
#define ERROR_LOOP "Loop detected"
#define ERROR_SAME_CLUSTER "remote leafnode has same cluster name"
#define ERROR_MIN_VERSION "connection rejected since minimum version required is"
#define REFUSED_PAUSE_NS SECONDS(30) /* before the next attempt after one of these three errors */

#define REDIRECT_MARK SLICE("_sys_redirect") /* among the queues of a message that is for these groups alone */
#define STREAM_QUEUE_PREFIX "_STREAMS_"      /* see leaf.shares_streams */
enum { LEAF_NAME_BYTES_MAX = 256 };          /* of the names that a server gives itself */
enum { LEAF_ACK_SUBJECTS_MAX = 10000 };      /* of one connection */
enum { RULE_BYTES_EACH_WORK = 64 };

/* ---- ack_routes.c: the consumers that accept acks from another side, beyond the end of a connection ---- */

struct ack_routes {
	struct map sides;   /* id -> struct ack_side (owned) */
	struct list by_use; /* of struct ack_route, the last used last */
	size_t count;
	struct sink sink;
	struct sub sub;      /* receives the routes of the other nodes */
	struct buf unshared; /* lines for the other nodes, which `timer` sends */
	struct io_timer timer;
};
void ack_routes_open(struct leafs *s);
void ack_routes_configure(struct leafs *s); /* at the start and after each reload */
void ack_routes_close(struct leafs *s);
void ack_routes_deinit(struct ack_routes *all);
/* Sets leaf.side_id, and announces the routes that earlier connections with that side have left. */
void ack_routes_resume(struct leaf *l);
/* Records that a consumer delivers over the connection. `prefix` is a result of leaf_ack_prefix. */
void ack_routes_note(struct leaf *l, struct slice prefix);
/* Returns true if the subject of an `LS+` line carries a route, and is no interest. */
bool ack_routes_on_interest(struct leaf *l, struct slice subject);

/* ---- sent_pulls.c ---- */

struct sent_pulls {
	struct map by_key;  /* of struct sent_pull (owned) */
	struct list by_use; /* the last used last */
};
void sent_pulls_init(struct sent_pulls *all, uint64_t seed);
void sent_pulls_deinit(struct sent_pulls *all);
/* Records a request that crosses the connection, if it is a pull of a user of this cluster. */
void sent_pulls_note(struct leaf *l, const struct msg *m);
/* Ends the waiting pulls of users who have lost the right to send them. */
void sent_pulls_check(struct sent_pulls *all);

/* ---- leafs.c ---- */

struct leaf_pick;
struct leafs {
	struct leaf_host host;
	struct io *io;     /* borrowed */
	struct diag *diag; /* borrowed */
	struct leaf_files files;
	struct listener listener;
	struct io_addr addr; /* of the listener; port 0: there is none */
	struct auth users;   /* of leafnodes.authorization, which are no users of clients */
	struct auth_watch watch;
	struct list all;              /* of struct leaf (owned), also those that are opening or closing */
	struct map accounts;          /* name -> struct leaf_account (owned) */
	struct leaf_remote **remotes; /* owned, in the order of the configuration */
	size_t remote_count;
	struct list dialing;     /* of struct leaf_remote (borrowed): these, and those of regions */
	size_t reread_count;     /* jobs in flight */
	struct fair_steps steps; /* of announcements */
	struct ack_routes acks;
	struct sent_pulls pulls;
	struct pull_tracker waiting_pulls; /* by leaf.id */
	size_t opening_count;              /* accepted connections that have not logged in */
	struct notices urls;               /* the listeners of the cluster */
	struct sub own_url;
	struct io_timer timer;   /* looks for this node's address; in lame duck mode the end of the grace period */
	struct leaf_stats stats; /* the traffic of ended connections only */
	struct leaf_link_service *link_service; /* borrowed; may be NULL */
	bool is_closed;
	struct sink idle_sink;    /* of subs that only show something */
	struct buf domain_prefix; /* `$JS.DOMAIN.API.`; empty without JetStream or a domain */
	struct buf stream_queue;  /* see leaf.shares_streams */
	/* scratch */
	struct buf line, queues;
	ARRAY(struct leaf_pick) picks; /* the receivers of the messages that are being published, a stack */
	struct buf pick_queues;
};
static inline const struct conf_leaf *leafs_conf(const struct leafs *s) { return &s->host.conf->leaf; }
static inline bool leafs_are_clustered(const struct leafs *s) { return s->host.conf->cluster.listen.is_on; }
/* Returns the name of the cluster; a single server is a cluster with its own name. */
struct slice leafs_cluster_name(const struct leafs *s);
void leaf_remote_files_deinit(struct leaf_remote_files *f);

/* ---- connection.c ---- */

/*   accepted:  CONNECT_WAIT ──> CHECKING ──────────────────────> OPEN ──> CLOSED
 *   dialed:    UPGRADE_WAIT ──> INFO_WAIT ──> ACCEPTANCE_WAIT ───^
 *
 * UPGRADE_WAIT is for WebSocket only. The TLS handshake is part of a state. Each state may end in CLOSED. */
enum leaf_state {
	LEAF_CONNECT_WAIT,
	LEAF_CHECKING,
	LEAF_UPGRADE_WAIT,
	LEAF_INFO_WAIT,
	LEAF_ACCEPTANCE_WAIT,
	LEAF_OPEN,
	LEAF_CLOSED,
};

/* The other server, from its INFO or CONNECT. */
struct leaf_other {
	struct buf name, cluster, domain, account, version, thebes_version;
	uint64_t payload_bytes_max; /* 0: not known */
	bool has_headers, has_compression, has_traces, is_thebes, marks_redirects;
};

/* What only the handshake needs. */
struct leaf_opening {
	struct auth_login login;
	struct auth_session own_user; /* in leafs.users; stays open with the connection */
	struct wire_connect connect;  /* stays for reloads */
	struct buf nonce;             /* stays for reloads; for a dialed WebSocket first its key */
	bool is_tls_pending, needs_info, may_be_plain;
	bool is_counted; /* in leafs.opening_count */
};

/* The consumers whose acks a connection announces. */
struct ack_interests {
	struct map by_key;  /* of struct ack_interest (owned) */
	struct list by_use; /* the last used last */
};

/* How far the other side has the interest of this one. */
struct leaf_announced {
	struct leaf_view view;
	struct leaf_cursor cursor; /* in home.table */
	struct ack_interests acks;
	/* An open connection waits for exactly one of these. */
	struct list link_by_idle; /* in home.idle */
	struct fair_step step;
	struct io_timer flush_timer;
	size_t unwritten_bytes; /* of announcements in the output, an estimate */
	uint64_t written_bytes; /* conn.written_bytes at that estimate */
};

struct leaf {
	struct leafs *leafs; /* borrowed */
	struct list link;    /* in leafs.all */
	struct conn conn;
	struct leaf_parser parser;
	enum leaf_state state;
	const char *reason; /* static: why it has ended */
	uint64_t id;
	uint64_t congested_msg; /* traffic.in_msgs at the last message that was counted for a congested queue */
	struct io_addr peer;
	int64_t start_wall_ns;
	struct leaf_remote *remote; /* borrowed; NULL: accepted, or closed */
	bool is_dialed, is_spoke, is_isolated, is_websocket, has_yielded;
	bool is_beside_gateway;               /* a gateway joins the same account of both clusters */
	bool is_private;                      /* link.c: it has no `home` */
	const struct leaf_link_ops *link_ops; /* borrowed; may be NULL */
	void *link_arg;
	struct leaf_other other;
	struct leaf_opening opening;
	struct io_timer timer; /* opening: the deadline; open: PING; closed: the next slice of leaf_subs_drop */
	struct {
		uint64_t due_ns, input_ns;
		int64_t unanswered, unaccepted;   /* intervals without a sign of life; without an ack of TCP */
		uint64_t sent_msgs, handled_msgs; /* traffic.out_msgs at the last PING; at the last answered one */
	} ping;
	/* from the login on */
	struct auth_session session;
	bool is_bound; /* the session has an account, and no user: auth_session_of_account */
	uint64_t payload_bytes_max, permissions_hash;
	struct quota_gate *gate;     /* owned; NULL until a quota applies */
	uint32_t publish_flags;      /* enum msg_flags that it adds to the current message */
	struct leaf_account *home;   /* shared (ref) from OPEN until leaf_account_release */
	struct list link_by_account; /* in home.open */
	struct leaf_rules sends, receives;
	struct sink sink;
	struct map subs; /* of struct leaf_sub (owned) */
	size_t subs_at;
	struct leaf_announced announced;
	struct leaf_queues further_queues;
	struct buf next_guards; /* of the next LS+ line */
	struct object_routes object_routes;
	uint64_t side_id; /* identifies the other side and both accounts in leafs.acks */
	/* In a cluster each node has the subs of all streams and of the API, and a hub must send their messages to one
	 * node only. So a spoke announces them as members of leafs.stream_queue, and only on the oldest connection of
	 * the cluster to that hub, which keeps the messages in order. */
	bool shares_streams, serves_streams;
	struct sub candidacy; /* in home.candidates */
	size_t pick_at;       /* 1 + index of its first pick for the innermost message; 0: none */
	struct leaf_traffic traffic;
	struct round_trip round_trip;
	uint64_t lost_msgs; /* leaf_count_loss */
	uint64_t denial_logged_ns;
};
/* Returns a leaf whose conn is still to be opened, with leaf_conn_ops. */
struct leaf *leaf_new(struct leafs *s, enum leaf_state state);
extern const struct conn_ops leaf_conn_ops;
void leaf_enter(struct leaf *l, enum leaf_state to); /* the only function that changes the state */
/* Replaces the session by one that has all permissions in the account. */
void leaf_bind(struct leaf *l, struct account *account);
void leaf_apply_limits(struct leaf *l);
void leaf_count_slow(struct leaf *l);    /* before it is closed for its pending output */
void leaf_count_loss(struct leaf *l);    /* before it is closed with pending output */
void leaf_count_backlog(struct leaf *l); /* the same if it has a backlog, also in the kernel */
/* Ends the handshake: the session is open. */
void leaf_open(struct leaf *l);
/* Closes the connection, with a static reason. Not for the callback of an interest_watch. */
void leaf_close(struct leaf *l, const char *reason);
void leaf_close_flushed(struct leaf *l, const char *reason); /* after pending output is written */
/* The same after an -ERR with the text, which is logged. */
void leaf_refuse(struct leaf *l, const char *reason, const char *format, ...) printf_like(3, 4);
void leaf_line(const struct leaf *l, enum diag_level level, const char *format, ...) printf_like(3, 4);
/* Returns false after closing the connection if so many bytes are too many to wait for it. */
bool leaf_check_pending(struct leaf *l, size_t bytes);
void leaf_facts_of(const struct leaf *l, struct leaf_facts *f);
void leaf_report(const struct leaf *l, enum leaf_event e);

/* ---- greeting.c ---- */

struct json_t;
/* Returns the value, which the caller releases; NULL if the text is no JSON. */
struct json_t *greeting_load(struct slice text);
/* Reads the members that INFO and CONNECT share. Returns false if a name is too long, or a cluster's has a blank. */
must_check bool greeting_read(struct leaf_other *o, const struct json_t *json, bool is_info);
/* Adds at most `max` strings of an array. */
void greeting_read_rules(struct leaf_rules *r, bool is_allow, const struct json_t *array, size_t max);
/* Sends the INFO of an accepted connection: with account and permissions once it has a session. */
void greeting_send_info(struct leaf *l);
uint64_t greeting_hash_permissions(const struct auth_session *session); /* of their form in INFO */
/* Returns false if the credentials of the remote cannot be used. */
must_check bool greeting_send_connect(struct leaf *l);

/* ---- accept.c ---- */

void accept_configure_users(struct leafs *s);
void accept_stream(struct listener *listener, struct io_stream *stream);
/* For input that comes before INFO. Returns true if it is taken for a TLS handshake. */
bool accept_detect_tls(struct leaf *l);
void accept_on_secure(struct leaf *l);
void accept_on_timeout(struct leaf *l);
void accept_on_connect(struct leaf *l, struct slice json);
bool version_is_older(const char *version, const char *minimum);
/* Returns false if the login is no longer valid. */
must_check bool accept_renew(struct leaf *l);

/* ---- remote.c: dials until a connection opens, and again when it ends ---- */

struct leaf_reread;
struct leaf_remote {
	struct leafs *leafs;                 /* borrowed */
	struct list link;                    /* in leafs.dialing */
	const struct conf_leaf_remote *conf; /* borrowed; replaced by a reload */
	struct leaf_remote_files *files;     /* the same */
	struct leaf_reread *reread;          /* borrowed; NULL: none is in flight */
	bool was_dialed, has_unreadable_file;
	struct leaf *leaf; /* borrowed; NULL: none */
	struct redial redial;
	size_t turn;                          /* counts attempts, from a random start */
	const struct conf_leaf_url *url;      /* borrowed from conf: scheme and credentials of this attempt */
	struct buf learned;                   /* "host:port" of other nodes of the hub, each followed by a NUL */
	size_t learned_count, learned_from;   /* learned_from: index of the URL whose server has named them */
	uint64_t pause_ns;                    /* before the next attempt, if not the usual one */
	const struct leaf_link_ops *link_ops; /* borrowed; NULL unless it dials a private connection */
	void *link_arg;
};
struct leaf_remote *remote_new(struct leafs *s, const struct conf_leaf_remote *conf); /* the caller sets `files` */
void remote_free(struct leaf_remote *r, const char *reason);                          /* NULL allowed */
/* Makes the remotes follow the configuration. */
void remotes_update(struct leafs *s);
void remotes_free(struct leafs *s);
void remote_on_closed(struct leaf_remote *r, const char *reason, bool was_open);
void remote_learn_urls(struct leaf_remote *r, const struct json_t *urls);
/* Returns how many remotes of the same account precede it. */
size_t remote_rank(const struct leaf_remote *r);

/* ---- reread.c ---- */

/* Replaces r->files soon by the present content of the files, as far as they can be read. */
void reread_start(struct leaf_remote *r);
void reread_abandon(struct leaf_remote *r); /* discards the result of a reread in flight */

/* ---- solicit.c: the handshake of a dialed connection ---- */

void solicit_start(struct leaf_remote *r, struct io_stream *stream);
void solicit_on_secure(struct leaf *l);
/* Returns the bytes of the answer to the WebSocket handshake; 0 while it is incomplete. */
size_t solicit_on_upgrade(struct leaf *l, struct slice in);
void solicit_on_info(struct leaf *l, struct slice json);
void solicit_on_error(struct leaf *l, struct slice text);
void solicit_on_accepted(struct leaf *l);
/* Returns false if the account no longer exists. */
must_check bool solicit_bind(struct leaf *l);

/* ---- accounts.c ---- */

struct leaf_account {
	struct leafs *leafs;     /* borrowed */
	struct account *account; /* borrowed */
	size_t refs, open_count;
	struct list open; /* of leaf.link_by_account */
	struct list idle; /* of leaf.announced.link_by_idle: those that wait for a change of the table */
	struct leaf_table table;
	struct interest_watch watch;
	struct router_scan scan;
	struct fair_step scan_step;
	struct step_share share;
	struct map gateways; /* origin -> struct gateway_interest (owned) */
	struct sub loop_sub; /* a server that receives this subject again is part of a loop */
	struct notices candidates;
};
map_key_fn leaf_account_key;
void leaf_account_join(struct leaf *l); /* and begins to announce */
void leaf_account_leave(struct leaf *l);
/* Frees a part of what a closed connection without subs holds in its account. Returns true when l->home is NULL. */
bool leaf_account_release(struct leaf *l);
sub_filter_fn leaf_announces_sub; /* the argument is a leaf; its rules do not count */
/* Returns true while the table is incomplete. The connection takes no interest meanwhile, and so gets no request whose
 * reply subject it could not announce. */
static inline bool leaf_awaits_table(const struct leaf *l) { return l->home && !l->home->scan.is_complete; }

/* ---- announce.c ---- */

void announce_begin(struct leaf *l);
void announce_end(struct leaf *l);
/* Brings the other side up to date after a change of the rules or the view. */
void announce_again(struct leaf *l);
void announce_changes(struct leaf_account *a); /* after a change of its table */
void announce_on_drain(struct leaf *l);
static inline bool announce_is_behind(const struct leaf *l)
{
	return l->home && leaf_cursor_is_behind(&l->announced.cursor, &l->home->table);
}
/* Writes pending interest ahead of a message or a PONG, as far as the window and the turn allow, and in any case the
 * interest in `reply`, which may be empty. */
void announce_catch_up(struct leaf *l, struct slice reply);
/* Sends a line if the other side needs one. Without `is_news` it has the count and guards of an entry that was sent.
 * May free the entry. */
void announce_entry(struct leaf *l, struct leaf_entry *e, bool is_news);
bool leaf_can_announce(const struct leaf *l, struct slice subject, struct slice queue);

/* ---- announce_acks.c ---- */

void ack_interests_init(struct ack_interests *all, uint64_t seed);
void ack_interests_deinit(struct ack_interests *all, struct leaf_table *table);
bool ack_interests_have(const struct ack_interests *all, const struct leaf_entry *e);
/* Announces the subjects under which a consumer of this server receives acks, or answers to flow control. */
void announce_acks(struct leaf *l, struct slice reply);
/* The same for a result of leaf_ack_prefix, without a delivery. */
void announce_ack_route(struct leaf *l, struct slice prefix);
bool announce_has_acks(struct leaf *l, struct slice subject);

/* ---- subs.c ---- */

struct leaf_sub {
	struct sub sub;
	struct buf guards; /* as the other side has announced them */
	size_t key_bytes;
	uint8_t key[]; /* "subject" or "subject queue" */
};
map_key_fn leaf_sub_key;
/* Closes a connection that would bring messages a second time. */
void leaf_on_loop(struct leaf *l);
void leaf_on_interest(struct leaf *l, const struct leaf_op *op);
/* Removes as many subs of a closed connection as fit in a turn. Returns true when none is left. */
bool leaf_subs_drop(struct leaf *l);
/* The same for an open connection: l->subs stays valid. The connection may be closed afterwards. */
bool leaf_subs_end(struct leaf *l);

/* ---- guards.c ---- */

/* Appends the guards of an interest that this side announces. */
void leaf_guards_print(
	struct leaf *l, struct slice subject, struct slice queue, sub_filter_fn *announces, struct buf *to);
void leaf_guards_send(struct leaf *l, struct slice guards); /* before the LS+ line of their interest */
/* Returns true if the subject of an `LS+` line carries guards, and is no interest. */
bool leaf_guards_receive(struct leaf *l, struct slice subject);
void leaf_print_guard(struct sink *sink, const struct sub *s, struct buf *to); /* for sink_ops */
bool leaf_sub_allows(const struct sub *s, const struct msg *m);
/* Brings consumers, other nodes and the other side up to date after the rights of the connection have changed. */
void leaf_on_rights(struct leaf *l);

/* ---- link.c ---- */

must_check bool link_accept(struct leaf *l); /* returns false if its user is refused */
void link_on_message(struct leaf *l, const struct leaf_op *op);

/* ---- messages.c ---- */

void leaf_write_msg(struct leaf *l, const struct leaf_msg *out);
extern const struct sink_ops leaf_sink_ops;
void leaf_on_message(struct leaf *l, const struct leaf_op *op);
/* Returns true if the other side may pull from the consumer of this result of leaf_ack_prefix. */
bool leaf_may_pull(struct leaf *l, struct slice ack_prefix);
/* Returns true for a subject or pattern that this server sends to no other. */
bool leaf_keeps(const struct leaf *l, struct slice subject);
bool leaf_keeps_both_ways(
	const struct leaf *l, struct slice subject); /* it is not accepted from the other side either */

/* ---- by_name.c ---- */

/* As auth_permissions_each, for rules that only spare the connection messages. No pattern matches only the partitions of a
 * station, so an allow entry for acks is repeated for all streams. The session still checks each message. */
void leaf_permissions_each(const struct auth_session *session, auth_permission_fn *each, void *arg);
/* Returns true if the subject is an ack whose named spelling the other side has announced, and may receive. */
bool leaf_takes_ack_by_name(struct leaf *l, const struct sub *s, struct slice subject);
/* Returns that spelling, in `text`, if the message may cross only so; otherwise `subject`. */
struct slice leaf_ack_to_send(struct leaf *l, struct slice subject, struct slice queue, struct buf *text);
/* Announces the route of named acks, if the delivery with this reply subject is of a station by name. Returns true then. */
bool announce_named_acks(struct leaf *l, struct slice reply);

#endif
