/* SPDX-License-Identifier: Apache-2.0 */
/* http — the monitoring pages, as JSON. It reads the state of other modules and changes nothing. With
 * http.serve, another module answers the requests instead.
 *
 *   conn ──on_data──> header block ──llhttp──> routes.def ──> page ──> one response, keep-alive and pipelining kept
 *
 * Loop thread only. All input is limited: the size of header block and body, pending responses, connections, the
 * time for a request and the time between two. Contract: spec §4. */
#ifndef THEBES_HTTP_H
#define THEBES_HTTP_H

#include "thebes/base.h"
#include "thebes/client.h"
#include "thebes/cluster.h"
#include "thebes/conf.h"
#include "thebes/net.h"

/* Resource usage of this process; read for each page that shows it. */
struct http_usage {
	uint64_t memory_bytes; /* resident */
	unsigned cores;
	double cpu_percent;
};

/* JetStream as a whole: limits and usage. */
struct http_jetstream {
	int64_t max_memory, max_storage; /* bytes, -1: no limit */
	uint64_t memory, storage, reserved_memory, reserved_storage, accounts, api_total, api_errors;
};
/* Values that nats-server does not have, besides the counters. */
struct http_thebes {
	uint64_t memory_used, memory_peak, memory_budget; /* bytes of messages in memory; budget 0: no limit */
	bool stores;                                      /* there is a store: the fields below are valid */
	uint64_t stations, stations_in_doubt;
	unsigned state_files; /* see log_state_files */
	unsigned journal_full_permille;
	struct buf stages; /* owned: the counts of the publish pipeline, a JSON object with a member for each stage */
	const struct histogram *stage_times; /* borrowed: one for each of these members, in their order */
};
/* A stream or consumer that does not work, or another problem of this node. */
struct http_problem {
	enum {
		HTTP_PROBLEM_CONNECTION,
		HTTP_PROBLEM_REQUEST,
		HTTP_PROBLEM_JETSTREAM,
		HTTP_PROBLEM_ACCOUNT,
		HTTP_PROBLEM_STREAM,
		HTTP_PROBLEM_CONSUMER
	} kind;
	bool is_unknown;                        /* it was requested by name and does not exist */
	struct slice account, stream, consumer; /* empty if the problem does not concern one */
	const char *text;                       /* all borrowed for the call */
};
typedef void http_problem_fn(void *to, const struct http_problem *p);
struct http_scope { /* the objects to check; empty: all */
	struct slice account, stream, consumer;
	bool is_meta_only; /* only the catalogue of streams */
	bool is_readiness; /* only what keeps this node from serving clients, or ends if one waits for it */
};
/* Data for the pages. The node fills it before http_open and keeps it current. All borrowed. */
struct http_view {
	const struct conf *conf;
	const struct clients *clients;
	const struct auth *auth;
	const struct cluster *cluster; /* NULL: the node is not part of one */
	const char *server_id, *server_name, *version, *own_version;
	struct io_addr client_addr, http_addr; /* the bound addresses */
	int64_t start_wall_ns, config_load_wall_ns;
	bool is_accepting_clients; /* the client listener is open and the node is not shutting down */
	void (*usage)(void *arg, struct http_usage *out); /* may be NULL */
	void *usage_arg;
	bool (*jetstream)(void *arg, struct http_jetstream *out); /* returns false if JetStream is off; may be NULL */
	void *jetstream_arg;
	void (*thebes)(void *arg, struct http_thebes *out); /* may be NULL */
	void *own_arg;
	/* Calls `each` for every problem of JetStream, which must be on. May be NULL. */
	void (*problems)(void *arg, const struct http_scope *scope, http_problem_fn *each, void *to);
	void *problems_arg;
};

enum { HTTP_ROUTES_MAX = 32 };

/* A request for http.serve; borrowed for that call. */
struct http_call {
	struct slice method, path, query, authorization, body;
};
/* The response that is owed. Its connection reads no further request until then. */
struct http_exchange;
/* Sends a JSON response, inside `serve` or later, and ends the exchange. */
void http_exchange_finish(struct http_exchange *x, unsigned status, struct slice body);
/* `cancel` is called if the connection closes first, at the latest in http_close; that ends the exchange too. */
void http_exchange_on_cancel(struct http_exchange *x, void (*cancel)(void *arg), void *arg);
/* Decodes the first value of that name into `value` ("" if it has none). Returns false if the name is missing. */
bool http_query_find(struct slice query, const char *name, struct buf *value);

struct http {
	struct net *net; /* borrowed */
	struct http_view view;
	struct listener listener;
	struct list open; /* of connections, private */
	uint64_t count;
	uint64_t requests[HTTP_ROUTES_MAX]; /* by route, for varz */
	struct buf body;                    /* private: the page being built */
	/* After http_close, when the last connection and the listener are closed. May be NULL. */
	void (*on_closed)(struct http *h);
	/* Replaces the monitoring pages; `view` is not read then. Set it before http_open. */
	void (*serve)(struct http *h, struct http_exchange *x, const struct http_call *call);
	bool is_closing;
};
void http_init(struct http *h, struct net *n);
void http_deinit(struct http *h);
/* Listens; `view` must be set. Errors of listener_open. */
must_check enum err http_open(struct http *h, const char *host, uint16_t port);
/* Stops listening and closes all connections. on_closed follows, and is called inside if nothing was open. */
void http_close(struct http *h);

#endif
