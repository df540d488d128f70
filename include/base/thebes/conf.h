/* SPDX-License-Identifier: Apache-2.0 */
/* conf — turns a command line and files in nats-server's grammar into one plain struct, or into messages that name the
 * error, its place and the expected value.
 *
 *   argv ──conf_command_parse──> struct conf_command ──┐
 *   files ──(read_file)──> lex ──> tree ──> table ──────┴─conf_load──> struct conf     or lines in struct conf_report
 *                                    │
 *                        src/base/conf/conf.def: one row per key: type, default, bounds, field, reload, documentation
 *                                    └──> conf_print_docs, conf_print_example, conf_diff
 *
 * conf does not print, exit, open files or read the environment itself: struct conf_source has functions for that.
 * conf_load blocks (read_file): call it before the loop runs, or in a job. A struct conf is not changed after
 * conf_load. A reload loads a new one, compares both (conf_diff) and swaps.
 *
 * A known but unimplemented key of nats-server is a warning if ignoring it is harmless, and an error if not
 * (security, durability, limits, missing data). An unknown key is an error. */
#ifndef THEBES_CONF_H
#define THEBES_CONF_H

#include "thebes/base.h"
#include "thebes/share.h"

/* ---- the settings ---- */

/* Strings are NUL-terminated without inner NULs, and NULL if not set. Everything that a struct conf points to is
 * owned by its arena. */
struct conf_strings {
	const char **at; /* owned */
	size_t count;
};

bool conf_strings_have(const struct conf_strings *list, struct slice text);

struct conf_listen {
	const char *host; /* never NULL: a name, or a numeric address without brackets */
	uint16_t port;    /* 0: any free port (-1 in the file) */
	bool is_on;
};

/* Permissions for one direction. auth checks the patterns. */
struct conf_subjects {
	struct conf_strings allow, deny; /* subscribe also has "subject queue" */
	bool allow_is_set;               /* an empty allow list allows only the subjects of allow_responses */
};
/* Returns true if the subject is allowed and not denied. Wildcards in it count as plain tokens. */
bool conf_subjects_allow(const struct conf_subjects *rules, struct slice subject);
struct conf_permissions {
	struct conf_subjects publish, subscribe;
	bool allow_responses;
	int64_t responses_max;        /* messages per reply subject; default 1; negative: no limit */
	int64_t responses_expires_ns; /* default two minutes; negative: never */
	/* at is NULL if the key is not set. */
	struct conf_strings read_stations, write_stations, manage_stations, view_stations;
	bool view_payloads;
};

/* Bits of allowed_connection_types. */
enum conf_connection_type {
	CONF_CONNECTION_STANDARD = 1,
	CONF_CONNECTION_WEBSOCKET = 2,
	CONF_CONNECTION_LEAFNODE = 4,
	CONF_CONNECTION_LEAFNODE_WS = 8,
	CONF_CONNECTION_MQTT = 16,
	CONF_CONNECTION_MQTT_WS = 32,
	CONF_CONNECTION_IN_PROCESS = 64,
};

/* The place of a setting, for messages. */
struct conf_place {
	const char *file; /* "command line" for flags */
	uint32_t line;    /* from 1 */
	uint32_t column;  /* from 1, in bytes */
};

/* For each node; 0 or -1: no limit. */
struct conf_quota {
	int64_t msgs_per_s, bytes_per_s;
	bool refuses;
};

struct conf_user {
	const char *name;                           /* never NULL */
	const char *password;                       /* plain or bcrypt; NULL: none */
	const struct conf_permissions *permissions; /* owned; NULL: the account's default, then the server's */
	unsigned connection_types;                  /* 0: all */
	bool is_nkey;                               /* the name is a public key */
	struct conf_quota quota;
	struct conf_place place;
};

/* JetStream limits of one account; -1: no limit. */
struct conf_account_jetstream {
	bool enabled;
	int64_t max_memory, max_store, max_streams, max_consumers, max_ack_pending;
	int64_t memory_max_stream_bytes, store_max_stream_bytes;
	bool max_bytes_required;
};

struct conf_account {
	const char *name;        /* never NULL */
	struct conf_user *users; /* owned */
	size_t user_count;
	const struct conf_permissions *default_permissions;      /* owned; NULL: none */
	int64_t max_connections, max_subscriptions, max_payload; /* -1: no limit */
	int64_t max_leaf_nodes;
	struct conf_quota quota; /* that of $G is conf.global_quota */
	struct conf_account_jetstream jetstream;
	struct share_rules sharing;
	struct conf_place *import_places; /* owned: one for each import */
	bool is_system;
	struct conf_place place;
};

struct conf_pair {
	const char *key, *value;
};

enum { CONF_AUTO = -1 }; /* in the place of a number */

enum conf_ocsp_mode { CONF_OCSP_NEVER, CONF_OCSP_AUTO, CONF_OCSP_MUST, CONF_OCSP_ALWAYS };

/* TLS for one kind of connection. */
struct conf_tls {
	bool is_on;              /* certificate and key are set, and TLS is not switched off */
	bool enabled;            /* as configured; a tls map without `enabled` is on */
	bool verify;             /* require client certificates */
	bool verify_and_map;     /* the certificate selects the user; sets `verify` */
	bool is_verify_optional; /* without `verify`: verify the certificates of those clients that have one */
	/* An empty map with allow_non_tls: a proxy in front of the server terminates TLS, and INFO announces TLS. */
	bool is_by_proxy;
	bool is_client;                             /* this server dials; certificate and key may be NULL */
	const char *cert_file, *key_file, *ca_file; /* PEM; ca_file may be NULL */
	const char *crl_file;                       /* PEM or DER; may be NULL */
	struct conf_strings
		certs; /* of `certs`: each certificate, then its key; the first two are also cert_file and key_file */
	struct conf_strings cipher_suites, curve_preferences, pinned_certs;
	const char *min_version; /* "1.2" or "1.3" */
	uint64_t timeout_ns;     /* for the handshake */
	bool is_first;           /* the handshake precedes INFO */
	uint64_t fallback_ns;    /* with is_first: a client that is silent for this long gets INFO first; 0: never */
	enum conf_ocsp_mode ocsp;
	uint64_t ocsp_skew_ns;
};

struct conf_trusted_key {
	const char *key;
	int64_t expires_s; /* of its operator; 0: never */
};

struct conf_operator {
	const char *key;
	int64_t not_before_s, expires_s; /* 0: not set */
};

/* Operator mode. */
struct conf_trust {
	struct conf_operator *operators; /* owned; those with a JWT, not the `trusted` keys */
	size_t operator_count;
	struct conf_trusted_key *keys; /* owned; none: there is no operator */
	size_t key_count;
	const char *system_account; /* that the operators name */
	enum {
		CONF_RESOLVER_NONE,
		CONF_RESOLVER_MEMORY,
		CONF_RESOLVER_FULL,
		CONF_RESOLVER_CACHE,
		CONF_RESOLVER_URL
	} resolver;
	const char *url;     /* of the account server; it may have a user and a password */
	struct conf_tls tls; /* for it; always on, because it may redirect to https */
	bool is_insecure;
	uint64_t ttl_ns; /* 0: no limit */
	const char *dir;
	bool allow_delete;
	bool has_own_store;          /* the store is open only for the resolver: no account has JetStream */
	int64_t limit;               /* of stored accounts; 0: none */
	struct conf_pair *preloaded; /* owned: account and JWT, sorted */
	size_t preloaded_count;
	struct conf_strings pinned_accounts;
	const char *default_sentinel;
};

/* Single sign-on (docs/operate/single-sign-on.md). */
struct conf_oidc_role {
	const char *name, *when, *account;          /* never NULL */
	const struct conf_permissions *permissions; /* owned; NULL with is_management */
	bool is_management;
	struct conf_place place;
};
struct conf_oidc_provider {
	const char *name, *issuer, *user_claim, *scopes; /* never NULL */
	struct conf_strings audience;
	const char *audience_claim, *internal_url;
	const char *jwks_url, *jwks_file, *ca_file, *token_file;
	const char *title, *client_id, *client_secret, *cli_client_id;
	uint64_t key_refresh_ns, session_lifetime_ns;
	bool allow_http;
	struct conf_oidc_role *roles; /* owned; at least one */
	size_t role_count;
	struct conf_place place;
};
struct conf_oidc {
	struct conf_oidc_provider *providers; /* owned */
	size_t provider_count;
};
static inline bool conf_oidc_needs_discovery(const struct conf_oidc_provider *p)
{
	return p->client_id || p->cli_client_id || !(p->jwks_url || p->jwks_file);
}

/* The address of another node. */
struct conf_route {
	const char *host; /* never NULL */
	uint16_t port;
	const char *user, *password; /* NULL: cluster.authorization */
};

/* A user of leaf connections only. */
struct conf_leaf_user {
	const char *name, *password, *account; /* account NULL: $G */
	struct conf_place place;
};
struct conf_leaf_url {
	const char *host, *path;     /* never NULL; path: "" or "/x" */
	const char *user, *password; /* a user without a password is also sent as a token */
	uint16_t port;
	bool is_secure, is_websocket;
};
/* A server that this one dials for a leaf connection. */
struct conf_leaf_remote {
	struct conf_leaf_url *urls; /* owned; at least one */
	size_t url_count;
	const char *account;            /* of this server; NULL: $G */
	const char *credentials, *nkey; /* a path; a seed */
	struct conf_tls tls;            /* always on, because the other server may ask for TLS */
	bool has_tls, is_insecure;      /* has_tls: the file has the map, so TLS is required */
	struct conf_strings deny_imports, deny_exports;
	bool is_hub, is_disabled, keeps_order, ignores_discovered, is_isolated, requests_isolation;
	bool compresses_frames, omits_masks;             /* of WebSocket */
	uint64_t first_info_timeout_ns, dial_timeout_ns; /* dial_timeout_ns 0: that of all remotes */
	struct conf_place place;
};
struct conf_leaf {
	struct conf_listen listen, advertise; /* advertise.port 0: that of `listen` */
	const char *user, *password, *nkey, *account;
	struct conf_leaf_user *users; /* owned */
	size_t user_count;
	struct conf_tls tls;
	struct conf_leaf_remote *remotes; /* owned */
	size_t remote_count;
	const char *min_version;
	bool no_advertise, is_isolated;
	uint64_t auth_timeout_ns, reconnect_ns, dial_timeout_ns, ping_interval_ns;
	int64_t ping_max; /* 0: the top-level one */
	struct {
		uint64_t interval_ns;
		int64_t max;
	} pings; /* in effect: from ping_interval_ns and the top-level settings */
};

/* Another cluster that the gateway map lists. */
struct conf_gateway_remote {
	const char *name;
	struct conf_leaf_url *urls; /* owned; at least one */
	size_t url_count;
	struct conf_tls tls; /* is_on: replaces gateway.tls for this cluster */
	struct conf_place place;
};
struct conf_gateway {
	struct conf_listen listen, advertise; /* listen.is_on: this node has gateways */
	const char *name;                     /* then equal to cluster.name */
	const char *user, *password;
	struct conf_tls tls;                 /* with `verify`, always */
	struct conf_gateway_remote *remotes; /* owned; without this cluster */
	size_t remote_count;
	bool rejects_unknown, connect_backoff, allows_duplicate_streams;
	int64_t connect_retries, ping_max;
	uint64_t auth_timeout_ns, ping_interval_ns;
};

/* Limits of channels of NATS Streaming; 0: none. With a pattern, -1 and UINT64_MAX leave the wider limit as it is. */
struct conf_channel {
	const char *pattern;
	int64_t max_subs, max_msgs, max_bytes;
	uint64_t max_age_ns, max_inactivity_ns;
};
struct conf_streaming {
	const char *cluster_id; /* NULL: NATS Streaming is off */
	const char *dir;
	int64_t replicas, max_channels, heartbeat_failures_max;
	uint64_t heartbeat_interval_ns, heartbeat_timeout_ns;
	bool replace_durable, share_subjects;
	struct conf_channel limits, *channels;
	size_t channel_count;
};
/* Returns the limits of a channel: a narrower pattern overrides a wider one. */
struct conf_channel conf_channel_limits(const struct conf_streaming *s, struct slice channel);

struct conf {
	struct arena arena; /* owns everything that the struct points to */
	const char *file;   /* the configuration file; NULL: none */
	char digest[72];    /* "sha256:" and 64 hex digits over the files in the order read; empty: no file */

	/* network */
	struct conf_listen client; /* always on */
	const char *client_advertise;
	int64_t max_connections;   /* <= 0: no connections */
	int64_t max_subscriptions; /* per connection; <= 0: no limit */
	int64_t max_sub_tokens;    /* 0: no limit */
	uint64_t max_control_line_bytes, max_payload_bytes, max_pending_bytes;
	uint64_t max_connect_line_bytes; /* as it was set; 0: not */
	uint64_t connect_line_bytes;     /* the limit that applies */
	uint64_t ping_interval_ns;
	int64_t ping_max;
	uint64_t write_deadline_ns;
	bool no_fast_producer_stall, no_header_support;
	int64_t max_closed_clients; /* kept for monitoring */
	uint64_t lame_duck_duration_ns, lame_duck_grace_period_ns;

	/* identity */
	const char *server_name; /* NULL: the server's id */
	const char *backup_key;  /* NULL: secrets stay out of backups */
	struct conf_strings server_tags, outbound_allow, proxy_allow, allowed_algorithms;
	bool proxy_from_environment;
	struct conf_pair *default_domains; /* owned: account and domain */
	size_t default_domain_count;
	struct conf_pair *server_metadata; /* owned */
	size_t server_metadata_count;

	/* monitoring */
	struct conf_listen http, https; /* of the monitoring pages */
	const char *http_base_path;     /* never NULL: "" or "/x" */

	/* logging */
	bool debug, trace, trace_verbose, trace_headers, logtime, logtime_utc, syslog;
	const char *log_file;
	int64_t log_size_limit_bytes; /* 0 or negative: never rotate */
	int64_t log_max_num;          /* rotated files kept; 0: all */
	int64_t max_traced_msg_len;   /* 0: no limit */

	/* files */
	const char *pid_file, *ports_file_dir;

	/* authentication */
	const char *auth_user, *auth_password, *auth_token; /* the single user, or the token; plain or bcrypt */
	uint64_t auth_timeout_ns;
	const struct conf_permissions *default_permissions; /* owned; NULL: none */
	struct conf_quota global_quota;
	/* Owned. [0] is $G, with authorization.users. One has is_system, unless there is no system account. */
	struct conf_account *accounts;
	size_t account_count;
	const char *system_account; /* NULL if there is no system account */
	const char *no_auth_user;
	/* Users are configured only for the system account: connections without credentials join $G, while
	 * INFO.auth_required stays true. */
	bool is_open_to_global;
	bool accounts_are_set; /* the file has an accounts block */
	struct conf_trust trust;
	struct conf_oidc oidc;
	struct {
		const char *issuer;  /* NULL: there is no callout */
		const char *account; /* NULL: $G */
		const char *xkey;    /* NULL: requests are not encrypted */
		struct conf_strings users, accounts;
	} callout;

	struct conf_tls tls;          /* for clients */
	bool allow_non_tls;           /* accept plain connections beside TLS */
	bool proxy_protocol;          /* clients may begin with a header of the PROXY protocol */
	int64_t handshakes_per_s_max; /* of clients; <= 0: no limit */
	struct {
		enum conf_ocsp_mode mode;
		struct conf_strings urls;
		uint64_t skew_ns;
	} ocsp;

	/* links to other nodes */
	struct {
		struct conf_listen listen;    /* is_on: this node is part of a cluster */
		const char *name;             /* never NULL */
		struct conf_listen advertise; /* is_on: set; port 0: that of `listen` */
		const char *user, *password;  /* NULL: not required */
		struct conf_route *routes;    /* owned */
		size_t route_count;
		struct conf_strings members; /* names of the nodes that found the cluster; none: those in reach */
		bool no_advertise, connect_backoff;
		int64_t connect_retries, ping_max;
		uint64_t ping_interval_ns, auth_timeout_ns;
		struct conf_tls tls;                        /* with `verify`, always */
		const struct conf_permissions *permissions; /* owned; NULL: none. Imports are in `publish` */
	} cluster;
	struct conf_leaf leaf;
	struct conf_gateway gateway;

	/* storage (the map `jetstream`, and keys of this server) */
	struct {
		bool enabled;
		const char *store_dir; /* never NULL when enabled */
		/* Bytes; -1: no limit for the store, three quarters of the machine's for memory. */
		int64_t max_memory, max_store;
		const char *domain;
		const char *restored;   /* the label of the last put-back; NULL or empty: none */
		int64_t restored_skip;  /* -1: by the age of the copy */
		const char *unique_tag; /* prefix of the tags that name zones; NULL: none */
		struct conf_store_key {
			const char *text; /* also if it came from the file; NULL: none */
			const char *file;
		} key, prev_key;
		const char *cipher;
		bool is_strict;
		bool allows_early_acks, acks_async_early;
		int64_t max_ack_pending, max_request_batch; /* -1: no limit */
		int64_t default_max_consumers;              /* <= 0: no limit */
		uint64_t duplicate_window_ns;               /* maximum for a stream; 0: no limit */
		struct {
			int64_t open_of_stream_max, open_max, msgs_max;
			uint64_t timeout_ns;
		} batch; /* 0: the default */
	} jetstream;
	struct {
		bool balance_leaders, balance_replicas, follow_tags;
		uint64_t rebuild_after_ns; /* 0: never */
		uint64_t delay_ns, manual_hold_ns;
		int64_t moves_max;
		uint64_t move_bytes_per_s; /* 0: no limit */
	} healing;

	struct {
		int64_t default_replicas;
	} stations;
	struct {
		uint64_t slot_bytes;
		int64_t slot_count;
		const char *dir; /* NULL: the journal is in the store */
	} journal;
	struct {
		bool enabled;
		struct conf_listen http;
	} memphis;
	struct conf_streaming streaming;
	struct conf_websocket {
		struct conf_listen listen, advertise;
		struct conf_tls tls;
		bool no_tls, same_origin, compression;
		struct conf_strings allowed_origins;
		struct conf_strings headers; /* each name, then its value */
		const char *user, *password, *token, *no_auth_user;
		const char *jwt_cookie, *user_cookie, *pass_cookie, *token_cookie;
		uint64_t auth_timeout_ns, handshake_timeout_ns, ping_interval_ns; /* 0: the usual one */
	} websocket;
	struct conf_mqtt {
		struct conf_listen listen; /* off if the map cannot be served */
		struct conf_tls tls;
		const char *problem; /* the first error in the map; NULL: none */
		const char *user, *password, *token, *no_auth_user, *domain;
		uint64_t auth_timeout_ns, keepalive_ns_max, session_expiry_ns_max; /* 0: the usual one; no limit */
		int64_t in_flight_max, replicas, queued_msgs_max, memory_bytes_max, store_generation;
		bool rejects_qos2, downgrades_qos2;
	} mqtt;
	struct conf_web {
		struct conf_listen listen;
		struct conf_tls tls;
		const char *path_prefix; /* never NULL: "" or "/x" */
		const char *secret;
		bool allow_anonymous, is_optional;
		struct conf_strings allowed_hosts, allowed_origins, trusted_proxies;
		uint64_t login_lifetime_ns, idle_timeout_ns;
	} web;
	struct {
		const char *endpoint; /* NULL: no spans are exported */
		const char *service_name, *ca_file;
		struct conf_strings headers;
	} tracing;
	struct {
		bool enabled, repair;
		uint64_t rate_bytes, interval_ns;
	} scrub;
	struct {
		bool enabled;
		uint64_t interval_ns, memory_bytes_max, disk_bytes_max;
	} history;
	struct {
		bool enabled, allow_network, allow_aws_role;
		const char *python, *node; /* programs */
		uint64_t timeout_ns, memory_bytes;
	} functions;
	struct conf_tiering { /* the operator's credentials for tiers */
		const char *endpoint, *access_key, *secret_key, *session_token, *credentials_file;
		struct conf_strings buckets, accounts;
	} tiering;
	struct conf_role_grant {
		struct conf_strings accounts, buckets;
		const char *endpoint;
	} * role_grants; /* owned */
	size_t role_grant_count;
	int64_t max_workers;
	bool require_landlock;
	/* Limit for message payload in memory, of all connections and queues; 0: half of the process's limit. */
	uint64_t memory_limit_bytes, memory_budget_bytes;
	int64_t memory_full_percent;
	uint64_t busy_poll_ns; /* how long the loop polls for the next event before it sleeps; 0: never */
	int64_t io_threads;    /* threads for sockets and TLS, or CONF_AUTO; 0: the loop does their work */
	bool failpoints;       /* THEBES_FAILPOINT in the environment may inject faults */
};

/* Returns the account's default_js_domain, which may be empty; NULL if it has none. */
const char *conf_default_domain(const struct conf *c, struct slice account);
/* Returns true if the account's JetStream requests cross leaf connections without a domain. */
static inline bool conf_has_empty_default_domain(const struct conf *c, struct slice account)
{
	const char *domain = c->default_domain_count ? conf_default_domain(c, account) : NULL;
	return domain && !*domain;
}

/* Returns NULL for a server that has neither other nodes nor gateways. */
static inline const char *conf_cluster_name(const struct conf *c)
{
	return c->cluster.listen.is_on || c->gateway.listen.is_on ? c->cluster.name : NULL;
}

/* ---- the command line ---- */

enum conf_verdict {
	CONF_RUN,    /* load and serve */
	CONF_TEST,   /* -t: load, report whether the configuration is valid, exit */
	CONF_SIGNAL, /* --signal: see signal_name, signal_target */
	CONF_END,    /* print `out` and `err`, exit with exit_code (help, version, an invalid command line) */
};
struct conf_flag_value; /* private */
struct conf_command {
	enum conf_verdict verdict;
	int exit_code;
	struct buf out, err;     /* owned; complete lines for standard output and standard error */
	const char *config_file; /* -c; borrowed from argv; NULL: none */
	const char *signal_name; /* "stop", "quit", "term", "reopen", "reload" or "ldm"; static */
	/* After "=": a pid, a glob of pids or the path of a pid file; borrowed; NULL: none. */
	const char *signal_target;
	ARRAY(struct conf_flag_value) values; /* the settings of the flags, in order */
};
/* Parses Go's flag syntax: -k v, -k=v, --k v; booleans -k or -k=false; aliases of nats-server. Skips argv[0]. `name`
 * is the program's name in usage and messages ("nats-server", "thebes server"); -v prints "<name>: v<version>". */
void conf_command_parse(
	struct conf_command *cmd, int argc, const char *const *argv, const char *name, const char *version);
void conf_command_deinit(struct conf_command *cmd);

/* ---- loading ---- */

/* Access to files, environment and certificates. Each function may fail or be NULL: then there are no files or no
 * environment, or certificates are not checked. */
struct conf_source {
	/* Appends the file's content. `path` is as written; relative ones are already joined with the directory of
	 * the including file. */
	enum err (*read_file)(void *arg, const char *path, struct buf *out);
	const char *(*env)(void *arg, const char *name); /* NULL: not set; borrowed until the next call */
	/* Returns false if the files of `tls` cannot be used. Then *key is the key of the file ("cert_file", …;
	 * static), and `why` gets the rest of a line: expected and found. With true, it may get lines with warnings
	 * about *key. Called once for each kind of connection
	 * with TLS, if everything else is valid. */
	bool (*try_tls)(void *arg, const struct conf_tls *tls, const char **key, struct buf *why);
	void *arg;
};

/* Errors and warnings as complete lines: "file:line:column: message". */
struct conf_report {
	struct buf errors, warnings; /* owned */
	size_t error_count, warning_count;
	bool fails_test; /* one of the warnings makes -t fail, as it does that of nats-server */
	bool is_syntax;  /* the files were read, but have syntax errors */
};
void conf_report_deinit(struct conf_report *r);

enum { CONF_ERRORS_MAX = 50 }; /* reported per load; further errors are only counted */

/* Loads `file` (NULL: defaults only), applies the flags of `cmd` (may be NULL), then defaults and checks across
 * keys. ERR_INVALID if the report has errors; then *c is empty. *report must be zeroed or deinited. */
must_check enum err conf_load(struct conf *c, const char *file, const struct conf_command *cmd,
	const struct conf_source *source, struct conf_report *report);
void conf_deinit(struct conf *c); /* also for a zeroed conf */

/* Returns the account of that name, or NULL. */
const struct conf_account *conf_account_find(const struct conf *c, const char *name);
const char *conf_preloaded_jwt(const struct conf *c, struct slice account); /* NULL: none */
/* Returns true if a port for clients or leaves selects users by their certificates. A port that stays closed counts too:
 * an error in its settings must not open its users to everybody. */
bool conf_has_certificate_users(const struct conf *c);

/* ---- reload ---- */

struct conf_change {
	const char *key;    /* as in docs/reference/config.md; borrowed for the call */
	bool is_reloadable; /* false: requires a restart */
	const char *text;   /* "max_payload = 2097152", "authorization users": never secrets; borrowed for the call */
};
/* Calls `each` for every changed setting, in the order of the table. Returns how many of them are not reloadable; if
 * there are any, the whole new configuration must be dropped. */
typedef void conf_change_fn(void *arg, const struct conf_change *change);
size_t conf_diff(const struct conf *old, const struct conf *new, conf_change_fn *each, void *arg);

/* Returns true if a connection that was made with one of them can stay under the other. */
bool conf_leaf_remote_is_same(const struct conf_leaf_remote *a, const struct conf_leaf_remote *b);
bool conf_gateway_remote_is_same(const struct conf_gateway_remote *a, const struct conf_gateway_remote *b);

/* ---- documentation, from the table ---- */

void conf_print_usage(struct buf *out, const char *name);
void conf_print_docs(struct buf *out);    /* docs/reference/config.md */
void conf_print_example(struct buf *out); /* conf/thebes.conf: every key with its default and purpose */
void conf_print_service(struct buf *out); /* the same with the settings of the installed service */

#endif
