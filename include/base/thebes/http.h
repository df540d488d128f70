/* SPDX-License-Identifier: Apache-2.0 */
/* http — an HTTP/1.1 server for a table of routes (routes.def). It knows nothing of the broker. http_fetch.h is the client.
 *
 *   conn ──> header block ──> route ──> login ──> body ──> handler ──> http_reply, a stream, or a WebSocket
 *
 * Loop thread only. A connection serves one request at a time, and at most one in a turn. All input is limited: the size of
 * header block and body, pending responses, connections, the time for a request and the time between two. */
#ifndef THEBES_HTTP_H
#define THEBES_HTTP_H

#include "thebes/base.h"
#include "thebes/base/fair.h"
#include "thebes/net.h"

#define HTTP_TYPE_JSON "application/json"
#define HTTP_TYPE_TEXT "text/plain; charset=utf-8"
#define HTTP_TYPE_HTML "text/html; charset=utf-8"

/* ---- routes ---- */

struct http_exchange;
/* Must end the exchange, now or later: with http_reply, http_stream_end, http_stream_abort or http_upgrade_websocket. */
typedef void http_handler_fn(struct http_exchange *x);
enum http_login { HTTP_ANYONE, HTTP_LOGIN };
/* As body limit: the handler runs before the body is read, and sets on_body. */
#define HTTP_STREAMED UINT64_MAX

struct http_route {
	const char *method;  /* GET includes HEAD */
	const char *pattern; /* "/stations/{name}": a parameter is one segment, "{name...}" the rest of the path */
	enum http_login login;
	uint64_t body_bytes_max; /* 0: the route takes no body, and a small one is ignored */
	http_handler_fn *handler;
	const void *data; /* for a handler that serves several routes */
	const char *summary;
};

/* The routes of one port, and what they have in common. Static. */
struct http_site {
	const struct http_route *routes; /* the first that matches is taken */
	size_t route_count;
	const char *headers; /* lines for every response, each with CR LF; may be NULL */
	/* Returns the user of a request, or NULL for 401. Called before the body is read, and again before the handler. */
	void *(*login)(struct http_exchange *x);
	/* Answers with 401, 404 or 405. NULL: a line of text. */
	void (*refuse)(struct http_exchange *x, unsigned status);
	/* Answers input that is no valid request; of the exchange, only `route` may be set. With it, a path that is not
	 * clean is refused with 404 instead of being redirected. NULL: a line of text. */
	void (*reject)(struct http_exchange *x, unsigned status, const char *why);
	bool is_base_optional; /* paths without the base path are served too */
	/* A request is cancelled as soon as its client closes, even only its sending side. Else the response finds that out. */
	bool notices_close;
	/* A body that may be larger is HTTP_STREAMED, so that the handler can refuse it unread. The handler then enforces the
	 * route's limit for a body of unknown length. 0: no limit. */
	uint64_t buffered_bytes_max;
};

/* ---- the server ---- */

struct http {
	struct net *net;              /* borrowed */
	const struct http_site *site; /* borrowed */
	char *base_path;              /* owned: the prefix of all patterns, "" or "/x" */
	struct tls_context *tls;      /* shared (ref); NULL: plain */
	struct mem_quota *memory;     /* borrowed: charged for input and output; may be NULL */
	struct listener listener;
	struct io_addr addr;            /* that was bound */
	struct listener plain_listener; /* of http_open_plain */
	struct io_addr plain_addr;
	struct list open; /* of connections, private */
	uint64_t count;
	struct http_places {
		struct list strangers, resting; /* of connections, the one that has waited longest first */
		uint64_t stranger_count, resting_count;
		struct fair_pool claims;
	} places;              /* private */
	uint64_t request_ns;   /* for a complete request, or for the next part of a streamed body; set by http_init */
	uint64_t idle_ns;      /* between two requests; set by http_init */
	uint64_t *requests;    /* owned: calls of each route's handler */
	uint64_t responses[5]; /* by the first digit of the status, from 1 */
	struct http *guest;    /* borrowed; may be NULL: its site gets the paths that this one has no route for */
};
void http_init(struct http *h, struct net *n, const struct http_site *site, const char *base_path);
void http_deinit(struct http *h);
/* Uses TLS from the first byte for the connections that are accepted from now on. NULL ends that. */
void http_set_tls(struct http *h, struct tls_context *t);
/* Listens on a numeric address. Errors of listener_open. */
must_check enum err http_open(struct http *h, const char *host, uint16_t port);
/* Listens on a second address, whose connections have no TLS. */
must_check enum err http_open_plain(struct http *h, const char *host, uint16_t port);
/* Stops listening, cancels all exchanges and closes all connections. */
void http_close(struct http *h);
static inline bool http_is_closed(const struct http *h)
{
	return h->count == 0 && !h->listener.inner && !h->plain_listener.inner;
}

/* ---- a request and its response ---- */

/* Valid, with all its slices, until it is ended or cancelled. */
struct http_exchange {
	struct http *http;
	struct http *server;                    /* whose site has the route: `http` or its guest */
	const struct http_route *route;         /* NULL in http_site.refuse if there is none */
	void *user;                             /* from http_site.login; borrowed for the call of the handler */
	struct slice method, path, query, body; /* path without the base path, query without '?'; not decoded */
	bool is_streamed;                       /* the body goes to on_body */
	/* The handler sets the rest if it returns before the exchange has ended. */
	void *arg;
	/* The connection has closed, or the request has become invalid. That ends the exchange. May be NULL. */
	void (*on_cancel)(void *arg);
	/* For HTTP_STREAMED: gets the next part of the body. A response before the last part closes the connection. */
	void (*on_body)(struct http_exchange *x, struct slice part, bool is_last);
};
/* Returns the first header of that name, in any case; `p` is NULL if there is none. */
struct slice http_header(const struct http_exchange *x, const char *name);
/* Returns the last one: proxies append to what the client has sent. */
struct slice http_last_header(const struct http_exchange *x, const char *name);
/* Returns true if a header of that name has this member in its list, in any case, with or without parameters. */
bool http_header_has(const struct http_exchange *x, const char *name, struct slice member);
/* Appends the values of all headers of that name as one list. Returns false if there is none. */
bool http_header_join(const struct http_exchange *x, const char *name, struct buf *list);
/* Returns the value of the first cookie of that name in the Cookie headers; `p` is NULL if there is none. */
struct slice http_cookie(const struct http_exchange *x, struct slice name);
/* The same for the value of one Cookie header. */
struct slice cookie_find(struct slice header, struct slice name);
struct slice text_without_blanks(struct slice text);
/* Returns the lines of all headers, each with CR LF. */
struct slice http_header_lines(const struct http_exchange *x);
/* Returns the text before the first `separator`, and leaves the text after it. */
struct slice http_split(struct slice *text, uint8_t separator);
/* Replaces `out` by the decoded text. In a query, '+' is a space. Returns false for an invalid sequence. */
bool http_unescape(struct buf *out, struct slice text, bool is_query);
/* Returns memory of the site that lasts as long as the connection; zeroed at first. */
enum { HTTP_NOTE_BYTES = 32 };
uint8_t *http_connection_note(struct http_exchange *x);
/* Moves the body to the caller, so that it outlasts the exchange. */
struct buf http_body_take(struct http_exchange *x);
void http_peer(struct http_exchange *x, struct io_addr *out);
/* Decodes a parameter of the route's pattern into `value`. */
void http_param(const struct http_exchange *x, const char *name, struct buf *value);
/* Decodes the first value of that name into `value` ("" if it has none). Returns false if the name is missing. */
bool http_query_find(struct slice query, const char *name, struct buf *value);
/* Decodes the next valid pair, and removes it from `query`. Returns false at the end. */
bool http_query_next(struct slice *query, struct buf *name, struct buf *value);
/* Returns the size that the request announces for a body that is still to be read; 0 if it is unknown. */
uint64_t http_body_announced_bytes(struct http_exchange *x);
/* Counts the exchange against the share of the account that has logged in. On a full port this cancels an exchange of an
 * account that has more. Returns false if there is no such account: the caller answers 429. The connection is
 * charged to `memory` (borrowed until it is closed). */
must_check bool http_claim(struct http_exchange *x, struct slice account, struct mem_quota *memory);
#define HTTP_CLAIM_REFUSAL "the account has too many requests in progress on this node: try again shortly"
/* Stops or continues reading a streamed body, for a receiver that is slower than the sender. A client that waits with
 * Expect is asked for the body only when reading begins. */
void http_body_pause(struct http_exchange *x, bool is_paused);

const char *http_status_text(unsigned status);
/* Adds a header to the response. Control characters in the value become spaces. */
void http_reply_header(struct http_exchange *x, const char *name, struct slice value);
/* Sends the response and ends the exchange. */
void http_reply(struct http_exchange *x, unsigned status, const char *type, struct slice body);

/* Begins a response of unknown length. The exchange is cancelled when the client leaves. */
void http_stream_begin(struct http_exchange *x, unsigned status, const char *type);
/* Returns false, and writes nothing, while the client has not read earlier parts: try later, drop the part, or end. */
must_check bool http_stream_write(struct http_exchange *x, struct slice part);
/* Writes a server-sent event in the same way, to a stream of the type HTTP_TYPE_EVENTS. `name` and `id` may be empty. */
#define HTTP_TYPE_EVENTS "text/event-stream"
must_check bool http_stream_event(struct http_exchange *x, const char *name, struct slice id, struct slice data);
bool http_stream_has_room(struct http_exchange *x); /* for the next write */
void http_stream_end(struct http_exchange *x);
/* Ends the exchange and closes the connection, so that the client sees that the body is incomplete. */
void http_stream_abort(struct http_exchange *x);

/* A file that is part of the program. A table of them ends with a NULL name. */
struct http_file {
	const char *name; /* "app/main.js" */
	struct slice content;
	struct slice gzip; /* the same, compressed; may be empty */
};
/* Answers with the file of that name, or with the index.html of a folder. Returns false if there is none. */
must_check bool http_reply_file(struct http_exchange *x, const struct http_file *files, struct slice name);
/* A handler for a pattern that ends in "{file...}", with such a table as the route's data. A folder serves its index.html. */
http_handler_fn http_serve_files;

/* Ends the exchange. If the request is a WebSocket handshake, moves the connection to `to` (see conn_open) and returns
 * true; else refuses the request. `protocol` is confirmed if the client offers it; may be NULL. The caller checks Origin. */
must_check bool http_upgrade_websocket(struct http_exchange *x, const char *protocol, struct websocket_options options,
	struct conn *to, const struct conn_ops *ops, struct mem_quota *parent);

#endif
