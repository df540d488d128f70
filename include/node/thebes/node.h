/* SPDX-License-Identifier: Apache-2.0 */
/* node — one server: contains every module by value, connects them, runs the end of each turn, and handles start,
 * reload and shutdown.
 *
 *   node_start ──> SERVING ──node_lame_duck──> LAME ──> STOPPING ──> host->stopped(exit code)
 *                     └────────────node_stop──────────────^
 *
 * Loop thread only; node_start blocks and is called before the loop runs. A process may contain several nodes, so
 * struct node_host gives access to everything that belongs to the process (standard error, environment, exit). */
#ifndef THEBES_NODE_H
#define THEBES_NODE_H

#include "thebes/nats_version.h"
#include "thebes/auth.h"
#include "thebes/base.h"
#include "thebes/auth_accounts.h"
#include "thebes/client.h"
#include "thebes/cluster.h"
#include "thebes/conf.h"
#include "thebes/diag.h"
#include "thebes/io.h"
#include "thebes/leaf.h"
#include "thebes/memphis.h"
#include "thebes/monitor.h"
#include "thebes/quota.h"
#include "thebes/websocket_port.h"
#include "thebes/nkey.h"
#include "thebes/net.h"
#include "thebes/jetstream.h"
#include "thebes/web.h"
#include "thebes/local.h"
#include "thebes/worker.h"

/* The NATS version that this server reports: not higher than the implemented features. */
#define NODE_NATS_VERSION NATS_VERSION

/* Access to the process. Functions may be NULL unless noted; each gets `arg`. */
struct node_host {
	int pid;
	const char *program;     /* name of the command: part of the ports file's name */
	bool output_is_terminal; /* log lines get colours */
	uint64_t memory_bytes;   /* of the machine; 0: unknown */
	uint64_t file_bytes_max; /* maximum size of a file (ulimit -f); 0: no limit */
	const char *system_root; /* prefix for /proc and /sys; NULL: neither exists */
	const char *zone_dir;    /* of the system's time zones; NULL: there are none */
	/* Returns the seconds between UTC and local time at that moment, for log lines. They change with summer
	 * time. NULL: UTC. */
	int32_t (*utc_offset)(void *arg, int64_t unix_s);
	unsigned (*files_left)(void *arg); /* estimate of the descriptors that can still be opened; NULL: no limit */
	void (*print)(void *arg, const char *p, size_t n);     /* to standard error */
	void (*print_out)(void *arg, const char *p, size_t n); /* to standard output */
	void (*syslog)(void *arg, enum diag_level level, const char *line, size_t n);
	const char *(*env)(void *arg, const char *name);
	/* Returns true for a path that is not a regular file: a reload would read nothing from it, or block. Called
	 * on a worker. */
	bool (*is_read_once)(void *arg, const char *path);
	/* Resolves a host to numeric addresses; blocking, on a worker or before the loop runs. */
	enum err (*resolve)(
		void *arg, const char *host, uint16_t port, struct io_addr *out, unsigned max, unsigned *count);
	void (*usage)(void *arg, struct process_usage *out);
	uint64_t (*private_bytes)(void *arg, int pid); /* see workers_memory.measure */
	uint64_t (*heap_bytes)(void *arg);             /* allocated and not freed; slow if the heap is fragmented */
	/* Returns freed memory to the kernel. Called on a worker, after a busy period. */
	void (*malloc_trim)(void *arg);
	/* Decides whether large buffers get mappings of their own, or extend the heap. May be NULL. */
	void (*malloc_map_large)(void *arg, bool is_on);
	void (*ready)(void *arg);                            /* clients can connect from now on */
	void (*reload_began)(void *arg);                     /* before the files are read */
	void (*reload_ended)(void *arg, struct slice error); /* `error` is empty after a success */
	void (*stopped)(void *arg, int exit_code);           /* required; the node's last call */
	/* The store can no longer be trusted (S17): the process must end now, without writing anything. `why` was
	 * logged. Required with a store. In a simulation it returns, and the simulated machine is dead. */
	void (*die)(void *arg, const char *why);
	const struct state_ops *state; /* storage of the applied state; NULL: LMDB */
	const char *failpoint;         /* for simulations: always active, from the start on; NULL: none */
	const char *refusal;           /* of thebes/peer_check.h: node_start logs it and fails; NULL: none */
	void *arg;
};

enum node_state { NODE_NEW, NODE_STARTING, NODE_SERVING, NODE_LAME, NODE_STOPPING, NODE_STOPPED };

struct node_system_zones {
	struct io_timer timer;
	struct io_job job;
	bool is_reading;
	char release[ZONE_RELEASE_BYTES]; /* the worker's, while is_reading */
};

struct node_malloc_trim {
	struct io_timer timer;
	struct io_job job;
	bool is_running;                  /* the job */
	bool maps_large;                  /* as last passed to host->malloc_map_large */
	uint64_t work_seen, work_trimmed; /* when the timer was set, and when memory was last returned */
	uint64_t installed_bytes;         /* of state, when memory was last returned for it */
};

struct node_memory_limit {
	uint64_t bytes;         /* of the machine or the control groups; 0: unknown */
	uint64_t applied_bytes; /* from which the budgets derive */
	uint64_t next_read_ns;
	struct io_job job;
	uint64_t job_bytes; /* the worker's result */
	bool is_reading;
};

struct node_memory_watch {
	struct memory_use use;
	struct io_timer timer;
	uint64_t next_sample_ns, next_walk_ns, next_urgent_walk_ns, next_trim_ns, pressure_until_ns;
	uint64_t walked_data_bytes, walked_resident_bytes; /* at the last call of host->heap_bytes */
	uint64_t heap_peak_bytes;                          /* since the last trim; UINT64_MAX: not known */
};

struct node_reload;
struct log_sink;
struct node {
	struct io *io;                      /* borrowed */
	const struct node_host *host;       /* borrowed */
	const struct conf_command *command; /* borrowed: flags, which a reload applies to the file again */
	enum node_state state;
	struct conf conf;
	struct diag diag;
	struct log_sink *log;    /* owned */
	struct mem_quota memory; /* all payload in memory */
	struct net net;
	struct auth auth;
	struct clients clients;
	struct websocket_port websocket;
	struct local_clients locals;
	struct quotas quotas;
	struct workers workers;
	struct monitor monitor;
	struct cluster cluster;    /* zeroed if the node is not part of one */
	struct leafs *leafs;       /* owned; NULL until leafnodes has a listener or a remote */
	struct gateways *gateways; /* owned; NULL without a gateway map */
	struct jetstream jetstream;
	struct tasks *tasks;                     /* owned; NULL unless JetStream is open */
	struct flows *flows;                     /* the same */
	struct regions *regions;                 /* owned; NULL without JetStream */
	struct alerts *alerts;                   /* the same */
	struct functions *functions;             /* the same */
	struct connectors *connectors;           /* the same */
	struct tiers *tiers;                     /* the same */
	struct tags *tags;                       /* the same */
	struct s3_role *role;                    /* the same */
	struct audit *audit;                     /* owned; NULL without JetStream */
	struct tracer *tracer;                   /* owned; NULL unless it is configured */
	struct web *web;                         /* owned; NULL without web.listen and memphis.http */
	struct memphis *memphis;                 /* owned; NULL unless it is configured */
	struct stan *stan;                       /* owned; NULL unless NATS Streaming is on */
	struct mqtt_server *mqtt;                /* owned; NULL until the node serves, and without JetStream */
	struct resolver *resolver;               /* owned; NULL without an operator, a callout or oidc */
	struct callout *callout;                 /* the same */
	struct oidc *oidc;                       /* owned */
	struct sharing *sharing;                 /* owned */
	struct stored_accounts *stored_accounts; /* owned; NULL without JetStream */
	struct stored_quotas *stored_quotas;     /* the same */
	struct account_usage *account_usage;     /* owned; NULL on a single node */
	struct stapler *stapler;                 /* owned; NULL without OCSP stapling */
	struct proxy *proxy;                     /* owned; NULL on a single node */
	struct auth_watch auth_watch;
	struct listener listener; /* for clients */
	struct io_turn_hook hook;
	struct io_timer timer; /* lame duck: the next step */
	struct node_malloc_trim malloc_trim;
	struct node_memory_limit memory_limit;
	struct node_memory_watch memory_watch;
	struct node_system_zones system_zones;
	struct node_reload *reload; /* owned, NULL if none is in progress */
	bool reload_again;          /* requested during another one, or before the node was serving */
	bool is_draining_quotas;    /* stopping: slowed connections still have input */
	bool is_draining_mqtt;      /* stopping: the ends of MQTT connections are not stored yet */
	bool is_handing_over;       /* stopping: connections stay open until other nodes lead */
	uint64_t lame_until_ns, close_until_ns;
	uint64_t users_revision; /* of the catalogue, when the connections were last checked against it */
	struct node_suspensions {
		struct io_timer timer;
		uint64_t catalogue_index, next_search_ns; /* of the last check, and the earliest time of a search */
		bool has_searched, was_current, has_lost_cause;
	} suspensions;
	int exit_code;
	int64_t start_wall_ns;
	struct nkey_pair server_key, server_xkey;   /* new with each start */
	char server_id[NKEY_TEXT_BYTES + 1];        /* its public key */
	char *server_name, *info_host, *ports_file; /* owned */
};

/* Starts serving. Takes over `conf` (moved, also on failure). A failure is logged as a fatal line. Then either the
 * error is returned, and only node_deinit may follow; or, if an open listener must be closed first, OK is returned
 * and host->stopped follows with exit code 1. `report`: warnings of loading, may be NULL. */
must_check enum err node_start(struct node *n, struct io *io, const struct node_host *host,
	const struct conf_command *cmd, struct conf *conf, const struct conf_report *report);
/* After host->stopped, or after a failed node_start. */
void node_deinit(struct node *n);

/* Stops the node and closes all connections. host->stopped follows, never inside this call. Ignored during lame duck
 * mode, unless `at_once`. */
void node_stop(struct node *n, bool at_once);
/* Accepts no new clients, asks the connected ones to leave, closes them one by one, then stops. */
void node_lame_duck(struct node *n);
/* Loads the configuration again and applies settings that can change in a running server. */
void node_reload(struct node *n);
/* Closes the log file and opens it again under its name, after log rotation moved it. */
void node_log_reopen(struct node *n);

/* conf_source.read_file on struct io, which is the argument. */
enum err node_read_file(void *io, const char *path, struct buf *out);
/* conf_source.try_tls on struct io. */
bool node_try_tls(void *io, const struct conf_tls *c, const char **key, struct buf *why);
/* Appends a line if other nodes would refuse this one's certificate by its name. Blocking. */
void node_warn_of_route_name(struct io *io, const struct conf *c, struct buf *lines);

#endif
