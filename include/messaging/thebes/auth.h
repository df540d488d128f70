/* SPDX-License-Identifier: Apache-2.0 */
/* auth — authentication and permissions. It only decides: the client module sends the -ERR and closes.
 *
 *   CONNECT ──> auth_login ──> AUTH_PASS / AUTH_DENIED, or AUTH_LATER and `done` (bcrypt on a worker)
 *   PUB     ──> auth_can_publish      SUB ──> auth_can_subscribe      delivery ──> auth_can_deliver, auth_note_reply
 *
 * Each account has its own router and lives as long as struct auth. Users, permissions and the guard of each port belong to a policy, which
 * a reload replaces as a whole. A session keeps the policy of its login until auth_session_renew. Loop thread only,
 * except for bcrypt. Logins by JWT: auth_jwt.h. */
#ifndef THEBES_AUTH_H
#define THEBES_AUTH_H

#include "thebes/base.h"
#include "thebes/base/lane_label.h"
#include "thebes/io.h"
#include "thebes/lineage.h"
#include "thebes/router.h"

/* ---- configuration (translated by node; borrowed during auth_configure) ---- */

struct auth_subjects_conf {
	const struct slice *allow, *deny; /* patterns; subscribe entries may be "subject queue" */
	size_t allow_count, deny_count;
	bool allow_is_set; /* an empty allow list was configured: nothing is allowed */
};
/* What a viewer sees (auth_viewer.h). The values are stored in the catalogue. */
enum auth_view { AUTH_NO_VIEWER, AUTH_VIEW_METRICS, AUTH_VIEW_PAYLOADS };
struct auth_permissions_conf {
	struct auth_subjects_conf publish, subscribe;
	bool allow_responses;
	int64_t responses_max;        /* messages per reply subject; 0: the default 1; negative: no limit */
	int64_t responses_expires_ns; /* 0: the default two minutes; negative: never */
	/* Names of stations, with `*` for any characters. They add to the allow lists, which then count as set. */
	const struct slice *read_stations, *write_stations, *manage_stations;
	size_t read_station_count, write_station_count, manage_station_count;
	bool has_station_rights;
	bool stays_in_domain; /* auth_stays_in_domain (thebes/auth_delegation.h) */
	enum auth_view view;  /* read_stations are then the stations that the viewer sees */
};
enum auth_connection_type {
	AUTH_CONNECTION_STANDARD,
	AUTH_CONNECTION_WEBSOCKET,
	AUTH_CONNECTION_LEAFNODE,
	AUTH_CONNECTION_LEAFNODE_WS,
	AUTH_CONNECTION_MQTT,
	AUTH_CONNECTION_MQTT_WS,
};
static inline bool auth_connection_is_leaf(enum auth_connection_type type)
{
	return type == AUTH_CONNECTION_LEAFNODE || type == AUTH_CONNECTION_LEAFNODE_WS;
}
struct auth_user_conf {
	struct slice user, password;                     /* password plain or bcrypt; may be empty */
	struct slice account;                            /* empty: $G */
	const struct auth_permissions_conf *permissions; /* NULL: the account's default */
	unsigned connection_types;                       /* a bit for each allowed enum auth_connection_type; 0: all */
	bool is_nkey;                                    /* `user` is a public key, whose seed signs the nonce */
	bool is_single; /* it is in no list of the file, so no certificate selects it */
};
struct auth_account_conf {
	struct slice name;
	const struct auth_permissions_conf *default_permissions; /* NULL: none */
	int64_t max_connections, max_subscriptions, max_payload; /* negative: no limit for the account */
	const int64_t *max_leaf_nodes;                           /* the same; NULL: no limit */
};
struct auth_trusted_key {
	struct slice key;
	int64_t expires_s; /* of its operator; 0: never */
};
struct auth_callout_conf {
	struct slice issuer; /* empty: there is no callout in the file */
	struct slice account;
	const struct slice *users,
		*accounts; /* those of the service; those whose users it decides about, or none for all */
	size_t user_count, account_count;
	uint64_t timeout_ns; /* also for the callouts of account JWTs */
};
struct auth_conf {
	struct slice user, password; /* single user; user empty: none */
	struct slice token;          /* plain or bcrypt; empty: none */
	const struct auth_user_conf *users;
	size_t user_count;
	const struct auth_account_conf *accounts;
	size_t account_count;
	struct slice no_auth_user;                               /* empty: none */
	struct slice system_account;                             /* empty: $SYS */
	const struct auth_permissions_conf *default_permissions; /* for users in $G */
	bool is_open_to_global; /* connections without credentials join $G although users are configured */
	bool maps_certificates; /* the client's certificate selects one of `users` */
	/* Any port of the server for clients or leaves maps certificates. Those of `users` that have neither a password nor a
	 * key then log in only where a certificate selects them, or as the no_auth_user of a port. */
	bool has_certificate_users;
	/* `ann` and `ann$1` name the same user, and a token may be sent as `user::token`. */
	bool has_memphis_logins;
	struct slice domain; /* of JetStream; empty: none */
	/* If one of these is set, they replace those above at that port. A user or a token keeps out all other users. */
	struct auth_port_conf {
		struct slice user, password, token, no_auth_user;
		bool maps_certificates; /* always replaces the one above */
	} websocket, mqtt;
	const struct auth_trusted_key *trusted_keys; /* with these, users and accounts are those of JWTs */
	const struct slice *pinned_accounts;
	size_t trusted_key_count, pinned_account_count;
	struct slice default_sentinel; /* the JWT of clients that send none */
	struct auth_callout_conf callout;
	const struct auth_role_conf *roles; /* of all identity providers (auth_oidc.h) */
	size_t role_count;
};

/* ---- accounts ---- */

#define AUTH_ACCOUNT_GLOBAL SLICE("$G")
#define AUTH_ACCOUNT_SYSTEM SLICE("$SYS")
#define AUTH_CALLOUT_SUBJECT SLICE("$SYS.REQ.USER.AUTH")

/* The subject mappings of an account (thebes/sharing.h). */
struct account_mapper {
	bool (*apply)(struct account *account, struct slice subject, struct buf *to);
};

/* The messages of an account that this node has exchanged with other servers. */
enum link_kind { LINK_ROUTE, LINK_GATEWAY, LINK_LEAF, LINK_KIND_COUNT };
struct link_traffic {
	uint64_t msgs, bytes;
};
static inline void link_traffic_count(struct link_traffic *t, size_t bytes)
{
	t->msgs++;
	t->bytes += bytes;
}

struct account {
	struct auth *auth; /* borrowed */
	struct slice name; /* into text */
	struct list link;  /* in auth.account_list, oldest first */
	struct router router;
	struct mem_quota memory;                                 /* its share of auth.memory */
	int64_t max_connections, max_subscriptions, max_payload; /* negative: no limit */
	int64_t max_leaf_nodes;
	size_t answer_bytes;                        /* the part of `memory` for answers that are being built */
	size_t pending_consumer_count;              /* consumers whose pending messages are charged to `memory` */
	uint64_t connection_count, leaf_node_count; /* open sessions of clients, and of leaf nodes */
	uint64_t uncounted_count;                   /* further sessions: see auth_session_uncount */
	/* At other nodes, as they last reported it; 0 unless the account has such a limit there. */
	uint64_t remote_connection_count, remote_leaf_node_count;
	struct account_settings *settings; /* owned; NULL unless it was made while the server ran */
	struct account_trust *trust;       /* owned and private; NULL if it never had a JWT */
	bool hosts_callout;                /* the authorization service listens in it */
	bool is_system;
	bool is_configured;            /* false after a reload without it: logins are refused */
	bool serves_sdks;              /* Memphis SDKs are enabled */
	struct sink *user_api;         /* borrowed, may be NULL: see account_publish */
	struct account_mapper *mapper; /* borrowed; NULL without mappings */
	size_t api_import_count;       /* imports under `$JS.API.`: another account answers these requests */
	struct {
		struct buf destination; /* of the traces of messages with a sampled traceparent; empty: none */
		unsigned percent;       /* of these messages */
	} trace;
	struct link_traffic sent[LINK_KIND_COUNT], received[LINK_KIND_COUNT];
	struct lane_owner lanes;
	uint8_t text[];
};

/* Returns true for subjects on which Memphis SDKs trust the server. Clients cannot have replies or deliveries sent
 * there, because these are not checked against publish permissions. */
static inline bool account_is_sdk_subject(const struct account *a, struct slice subject)
{
	return a->serves_sdks && slice_has_prefix(subject, SLICE("$memphis_"));
}

/* Returns true if a mapping applies to the subject of a message that enters the account. The empty `to` then has the new
 * subject, and stays empty if the message is to be dropped. */
static inline bool account_map(struct account *a, struct slice subject, struct buf *to)
{
	return a->mapper && a->mapper->apply(a, subject, to);
}

/* `request` is a subject after `$JS.API.`. */
static inline bool request_is_private(struct slice request)
{
	return slice_has_prefix(request, SLICE("USER.")) || slice_has_prefix(request, SLICE("THEBES.OBJECT.")) ||
	       slice_has_prefix(request, SLICE("THEBES.FUNCTION.")) ||
	       slice_has_prefix(request, SLICE("THEBES.QUOTA.")) ||
	       slice_has_prefix(request, SLICE("THEBES.REGION.")) || slice_has_prefix(request, SLICE("THEBES.OIDC."));
}

/* `rest` is a subject after `$JS.`. */
static inline bool js_subject_is_private(struct slice rest)
{
	if (slice_has_prefix(rest, SLICE("API.")) && request_is_private(slice_from(rest, strlen("API.")))) return true;
	ptrdiff_t dot = slice_find(rest, '.');
	if (dot < 0) return false;
	rest = slice_from(rest, (size_t)dot);
	return slice_eq(rest, SLICE(".API.THEBES.REGION.FOLLOW")) || slice_eq(rest, SLICE(".API.USER.ADD")) ||
	       slice_eq(rest, SLICE(".API.USER.PASSWORD")) ||
	       slice_has_prefix(rest, SLICE(".API.THEBES.OBJECT.PUT.")) ||
	       slice_eq(rest, SLICE(".API.THEBES.OIDC.TEST"));
}

/* Returns true for the requests about users and objects, and for those with a secret under any JetStream domain. */
static inline __attribute__((always_inline)) bool subject_is_private_request(struct slice subject)
{
	if (subject.n == 0 || subject.p[0] != '$' || !slice_has_prefix(subject, SLICE("$JS."))) return false;
	return js_subject_is_private(slice_from(subject, strlen("$JS.")));
}

/* Publishes a client's message, like router_publish. Requests about users and objects carry secrets: only the API
 * receives them, and no subscriber, stream or other node. */
static inline size_t account_publish(struct account *a, const struct msg *m)
{
	if (!subject_is_private_request(m->subject)) return router_publish(&a->router, m);
	return a->user_api && !(m->flags & MSG_TRACE_ONLY) && a->user_api->ops->deliver(a->user_api, NULL, m);
}

/* ---- accounts and users ---- */

struct auth_policy;
struct conn;
struct auth_user;
struct permissions;
struct stored_user;

enum {
	AUTH_JOBS_MAX = 2,        /* concurrent bcrypt checks on workers */
	AUTH_WAITING_MAX = 1024,  /* waiting logins; beyond that the account with the most loses its oldest */
	AUTH_CALLOUTS_MAX = 4096, /* logins that wait for the authorization service */
	AUTH_NONCE_BYTES = 16,    /* with the NUL */
};

enum stored_users_state {
	STORED_USERS_UNKNOWN, /* the table may lack users, or have removed ones: their logins wait */
	STORED_USERS_CURRENT,
	STORED_USERS_NONE, /* there are none, or waiting cannot make the table current: their logins are refused */
};

/* Returns true if the schema is attached to a stream of the session's account for which auth_has_station is true. The
 * name is a token of a subject. */
typedef bool auth_schema_fn(void *arg, const struct auth_session *s, struct slice schema);

struct auth {
	struct io *io;            /* borrowed */
	struct mem_quota *memory; /* borrowed, may be NULL: the node's budget (auth_set_memory) */
	size_t sub_bytes_max;     /* of each account's router while memory is short; else 0 */
	uint64_t seed;
	struct map accounts;             /* name -> struct account */
	struct list account_list;        /* of struct account.link (owned) */
	struct account *global, *system; /* borrowed of accounts */
	struct auth_policy *policy;      /* shared (ref) */
	struct auth_checks *checks;      /* owned and private: the logins that wait for bcrypt */
	size_t session_count;
	auth_schema_fn *uses_schema; /* set after auth_init; NULL: the server stores nothing */
	void *uses_schema_arg;
	/* Gets each refused login. Unless the name is that of a user, `account` is NULL and `user` is empty. May be NULL. */
	void (*on_denied)(void *arg, const struct account *account, struct slice user, const char *host);
	void *on_denied_arg;
	/* Appends a JSON object that names this server in the report of a trace. May be NULL. */
	void (*describe_server)(void *arg, struct buf *to);
	/* Appends the JSON members that describe the connection behind a sink, for advisories. Returns false if it is no
	 * client of this node. May be NULL; gets the same argument. */
	bool (*describe_client)(void *arg, struct sink *sink, struct buf *to);
	void *describe_server_arg;
	/* Users of the catalogue (stored_user.h). */
	struct {
		/* Set after auth_init; NULL: the server stores nothing. The user is borrowed for this turn. */
		const struct stored_user *(*find)(void *arg, struct slice name);
		void *arg;
		enum stored_users_state state;
		bool has_any;
		struct list held; /* of struct auth_check.link, oldest first: logins that wait while unknown */
		size_t held_count;
		struct io_timer timer;
	} stored;
	struct auth_resolver *resolver; /* borrowed, may be NULL (auth_jwt.h) */
	struct auth_callout *callout;   /* the same */
	struct auth_oidc *oidc;         /* the same (auth_oidc.h) */
	struct quotas *quotas;          /* the same (quota.h) */
	struct slice streaming_id;      /* borrowed: the cluster id of NATS Streaming; empty: it is off */
	bool has_late_accounts;         /* a stream may be opened before its account is known */
	struct list watches;            /* of struct auth_watch.link */
	/* Private. */
	struct {
		struct io_timer timer;
		int64_t due_s; /* when the next account or session expires; 0: never */
		bool are_sessions_due;
		struct list *tried; /* in account_list: the resolver was asked for the accounts up to this one */
		struct list waits, zones;
		size_t wait_count, zone_count, zone_job_count;
		struct buf why;
	} trust;
};

static inline bool account_has_too_many_subs(const struct account *a)
{
	return a->auth->sub_bytes_max && a->router.sub_bytes > a->auth->sub_bytes_max;
}

/* Returns true if memory is too short for another subscription of a connection that has `count`. Workers and operators need
 * a few at any pressure. */
static inline bool account_lacks_sub_memory(const struct account *a, size_t count)
{
	enum { FEW_SUBS = 16 };
	return count >= FEW_SUBS && account_has_too_many_subs(a);
}
/* Without a configuration, every client is in $G and has all permissions. */
void auth_init(struct auth *a, struct io *io, uint64_t seed);
void auth_set_memory(struct auth *a, struct mem_quota *memory); /* gives each account a share of it */
/* Asserts that no session is open and no check is running (auth_is_idle). */
void auth_deinit(struct auth *a);
/* Returns false while a bcrypt check runs on a worker; a closing node waits for true. */
bool auth_is_idle(const struct auth *a);

/* Replaces users and permissions, adds and updates accounts. On an error nothing changes, and `why` gets a sentence
 * that names the cause (duplicate or missing user, unknown account, invalid subject, conflicting modes).
 * ERR_INVALID. */
must_check enum err auth_configure(struct auth *a, const struct auth_conf *c, struct buf *why);
/* Returns true for a bcrypt hash, false for a plain password. */
bool auth_is_bcrypt(struct slice secret);
/* Compares secrets in a time that depends on the length of `given` only. */
bool auth_secret_equals(struct slice given, struct slice expected);
/* Returns NULL if there is no account of that name. */
struct account *auth_account(const struct auth *a, struct slice name);
/* The same, but creates an account that is not configured: for the subscriptions of other nodes, which may know an
 * account before this one does. */
struct account *auth_account_get(struct auth *a, struct slice name);

/* For INFO.auth_required: true if users are configured and there is no no_auth_user. */
bool auth_is_required(const struct auth *a); /* for a standard connection */
bool auth_is_required_for(const struct auth *a, enum auth_connection_type type);
/* Returns true if INFO must have a nonce, which users with a key sign. */
bool auth_needs_nonce(const struct auth *a);
void auth_nonce_make(const struct auth *a, char nonce[AUTH_NONCE_BYTES]);
/* Returns true if clients of the account may change the cluster as a whole: it is the system account, or the server has
 * no users at all. */
bool auth_is_operator(const struct auth *a, const struct account *account);
/* Returns true if a connection may send operations before CONNECT: no users are configured, or there is a
 * no_auth_user. Then auth_login without credentials succeeds. */
bool auth_is_open(const struct auth *a);
bool auth_is_open_for(const struct auth *a, enum auth_connection_type type);

/* ---- sessions ---- */

struct auth_credentials {
	struct slice user, pass, token; /* borrowed during auth_login */
	/* The same: the names in a verified certificate, each followed by a NUL; the last is the subject. */
	struct slice certificate;
	struct slice nkey, jwt, signature; /* the same */
	struct slice nonce;                /* that INFO had; without one no signature is valid */
	enum auth_connection_type connection_type;
	const struct io_addr *peer; /* the same; NULL: it is in no source network */
	/* For the authorization service. */
	const struct conn *conn; /* borrowed until the login is done, may be NULL; opaque here */
	struct slice name, lang, version;
	uint64_t id;
	int64_t protocol;
};
/* How a session logged in: a reload checks it in the same way. */
enum auth_how {
	AUTH_BY_NOTHING, /* no session */
	AUTH_BY_NAME,    /* with credentials */
	AUTH_BY_TOKEN,
	AUTH_BY_DEFAULT, /* without credentials: no users configured, or no_auth_user */
	AUTH_BY_JWT,     /* of the client, the authorization service or an identity provider */
};

/* For the session of a link: what the other side has confirmed about the sender of the current message. */
enum auth_remote {
	AUTH_LOCAL, /* it is no link */
	AUTH_REMOTE_MANAGEMENT,
	AUTH_REMOTE_ALL_SUBJECTS, /* no management user, but allowed to publish to every subject */
	AUTH_REMOTE_UNKNOWN,
};

/* The login of one client, embedded in it. All zero: not logged in, no permissions. */
struct auth_session {
	struct auth *auth;               /* borrowed */
	struct account *account;         /* borrowed from auth */
	struct auth_policy *policy;      /* shared (ref) */
	const struct auth_user *user;    /* borrowed from policy; NULL if no users are configured, or for a token */
	struct permissions *permissions; /* borrowed from policy; NULL: all permissions */
	struct auth_replies *replies;    /* owned: reply subjects that may be used (allow_responses); NULL without it */
	enum auth_how how;
	enum auth_connection_type connection_type;
	int64_t ends_s;             /* since 1970; 0: never */
	uint32_t key_tag;           /* of the key that has signed a provider's token (auth_oidc.h); 0: not known */
	uint8_t remote;             /* enum auth_remote */
	uint8_t error;              /* see auth_session_error */
	bool carries_callout;       /* see auth_session_bind_callout */
	bool is_uncounted;          /* see auth_session_uncount */
	bool is_password_empty;     /* the user's bcrypt hash is that of the empty password */
	bool is_by_name_alone;      /* a listed user has logged in without a password, a key or a certificate */
	struct lineage_bytes actor; /* user and connection, for the audit log and the lineage of messages */
};

enum auth_verdict { AUTH_PASS, AUTH_DENIED, AUTH_ACCOUNT_FULL, AUTH_GIVEN_UP, AUTH_UNAVAILABLE, AUTH_LATER };

struct auth_check;
struct auth_login;
/* v is never AUTH_LATER. Not called inside the auth_login that started the check, but possibly inside another one. */
typedef void auth_done_fn(struct auth_login *l, enum auth_verdict v);
/* A login in progress; the caller's memory until it is decided or cancelled. Zeroed before first use, with `done`
 * set. */
struct auth_login {
	auth_done_fn *done;
	struct auth_session *session;              /* borrowed: opened on AUTH_PASS */
	enum auth_connection_type connection_type; /* private */
	struct auth_check *check;                  /* private: NULL if none is in progress */
	struct auth_wait *wait;                    /* the same */
	uint64_t address_key;                      /* private */
	bool is_counted;                           /* auth_throttle has let it pass, and has counted it if it failed */
	const char *why;     /* of AUTH_DENIED, for the log; may be NULL. Valid until the next login is decided */
	struct slice person; /* the same: the user in a token that its provider has signed; else empty */
};
/* Checks credentials. AUTH_PASS opens *session, which must be zeroed. AUTH_LATER: `done` follows unless cancelled.
 * The others are errors: AUTH_DENIED is WIRE_ERROR_AUTHORIZATION, AUTH_ACCOUNT_FULL is
 * WIRE_ERROR_ACCOUNT_CONNECTIONS, AUTH_GIVEN_UP (too many later logins, or too many wrong passwords before it) is WIRE_ERROR_AUTH_TIMEOUT.
 * AUTH_UNAVAILABLE (the stored users are not known yet) has no error line, because clients stop reconnecting after one.
 * Plain secrets are compared in constant time. */
enum auth_verdict auth_login(
	struct auth *a, struct auth_login *l, const struct auth_credentials *c, struct auth_session *session);
/* Cancels a login because the connection closed; does nothing if none is in progress. */
void auth_login_cancel(struct auth_login *l);
/* Leaves the account and zeroes the session. Does nothing for a zeroed one. */
void auth_session_close(struct auth_session *s);
/* For an open session whose client is gone while its input waits for a quota. Takes it out of the connections of its account
 * and returns true, unless that is done already or the account has too many such sessions. */
bool auth_session_uncount(struct auth_session *s);
/* After a reload or a change of stored users: moves the session to the new policy. Returns false if the user, its password or its account
 * changed; then the client must be closed with WIRE_ERROR_AUTHORIZATION. `c` has the credentials of the login, which
 * are checked only if they did not matter then (AUTH_BY_DEFAULT), if certificates select the user before or after
 * the reload, or if the user needs a certificate. The caller drops subscriptions that are no longer allowed. */
bool auth_session_renew(struct auth *a, struct auth_session *s, const struct auth_credentials *c);
/* Copies user and permissions, without allow_responses, for work that may outlive the session. The copy is not a
 * connection of the account. Release it with auth_session_release. */
void auth_session_copy(struct auth_session *to, const struct auth_session *from);
void auth_session_release(struct auth_session *copy);
/* Returns the user's name for logs and monitoring, valid while the session is open; empty without a user. */
struct slice auth_session_name(const struct auth_session *s);
/* The module of a connection calls one of these after AUTH_PASS and AUTH_DENIED. `name`: as the client has given it. */
void auth_session_describe(struct auth_session *s, struct slice name, const struct io_addr *peer);
void auth_report_denial(struct auth *a, struct slice user, const struct io_addr *peer);

/* Checks a publish to a literal subject. _GR_. and $GR. are refused for everyone, $NRG. outside the
 * system account. Uses up one response if only allow_responses allows it. False: WIRE_ERROR_PUBLISH_DENIED. */
bool auth_can_publish(struct auth_session *s, struct slice subject, uint64_t now_ns);
bool auth_can_always_publish(struct auth_session *s, struct slice subject); /* the same without allow_responses */
/* Checks the reply subject of a client's message. The server replies with its own permissions, so reply subjects
 * that the server itself uses are refused: _R_., $JS., _GR_. and $GR. False: WIRE_ERROR_REPLY_DENIED. */
bool auth_can_reply(struct slice reply);
/* Returns the receivers for messages that the server publishes to `reply` on behalf of this session. For a pattern:
 * MSG_FOR_ALL if the session may publish to every subject that matches it, else MSG_FOR_NOBODY. Uses up one response if
 * only allow_responses allows it. */
enum msg_audience auth_audience(const struct auth_session *s, struct slice reply, uint64_t now_ns);
/* Checks a subscription. One allowed pattern must cover a wildcard completely, and the queue _sys_ is reserved.
 * False: WIRE_ERROR_SUBSCRIBE_DENIED or, with a queue, WIRE_ERROR_QUEUE_DENIED. *filtered (may be NULL) is set if
 * the subscription can match denied subjects. From then on, auth_can_deliver must be called for every delivery to
 * the session, by any subscription. */
bool auth_can_subscribe(const struct auth_session *s, struct slice subject, struct slice queue, bool *filtered);
/* Returns true if this session may receive a message of this subject by a subscription with this queue. */
bool auth_can_deliver(struct auth_session *s, struct slice subject, struct slice queue);
/* Returns true if auth_note_reply must be called for deliveries to this session. */
static inline bool auth_tracks_replies(const struct auth_session *s) { return s->replies != NULL; }
/* Records the reply subject of a delivered message: with allow_responses, the session may now publish to it. */
void auth_note_reply(struct auth_session *s, struct slice reply, uint64_t now_ns);

#endif
