/* SPDX-License-Identifier: Apache-2.0 */
/* http_internal — declarations shared by the files of this module. */
#ifndef THEBES_HTTP_INTERNAL_H
#define THEBES_HTTP_INTERNAL_H

#include <llhttp.h>

#include "thebes/http.h"
#include "url.h"

enum {
	HTTP_HEAD_BYTES_MAX = 16 * 1024,   /* without cookies */
	HTTP_COOKIE_BYTES_MAX = 48 * 1024, /* of all their lines */
	HTTP_BLOCK_BYTES_MAX = HTTP_HEAD_BYTES_MAX + HTTP_COOKIE_BYTES_MAX,
	HTTP_IGNORED_BYTES_MAX = 64 * 1024, /* of a body that no handler reads */
	HTTP_PENDING_BYTES_MAX = 64 * 1024, /* limit of unread responses */
};

/*   HEAD ──> BODY ──> READY ──> HANDLER ──> STREAM ──> HEAD        a streamed body: HEAD ──> READY, and it is read in HANDLER
 *                                   └──────────────────────^        a cancelled exchange: any ──> HEAD, and the conn closes */
enum http_state {
	HTTP_IN_HEAD,
	HTTP_IN_BODY,
	HTTP_READY, /* the handler runs after the current event, so that it is never inside on_data */
	HTTP_IN_HANDLER,
	HTTP_IN_STREAM,
};

enum http_place { HTTP_NOWHERE, HTTP_STRANGER, HTTP_CLAIMED, HTTP_RESTING }; /* see places.c */

struct http_conn {
	struct http_exchange exchange;
	struct list link; /* in http.open */
	enum http_place place;
	struct list link_by_place;
	struct fair_claim claim;
	struct conn conn;
	struct io_timer timer; /* ends a slow request or an idle connection; in HTTP_READY, awaits the next turn */
	struct io_task task;   /* ends HTTP_READY */
	llhttp_t parser;
	enum http_state state;
	bool is_begun;     /* part of a request was received: the timer limits the request */
	bool is_complete;  /* the whole request was received */
	bool is_paused;    /* http_body_pause */
	bool is_chunked;   /* the response */
	bool is_expecting; /* the client waits for 100 Continue */
	unsigned refusal;  /* the status that takes the place of the handler; 0: none */
	uint64_t body_bytes, body_bytes_max;
	size_t charged_bytes; /* of `body`, to http.memory */
	struct buf head, url, body, reply_headers;
	struct io_addr peer; /* empty until it is needed */
	uint8_t note[HTTP_NOTE_BYTES];
};
static inline struct http_conn *http_conn_of(struct http_exchange *x)
{
	return CONTAINER_OF(x, struct http_conn, exchange);
}

/* ---- server.c ---- */

/* Ends the exchange after its response, and reads the next request or closes the connection. */
void http_exchange_end(struct http_conn *hc, bool keeps_alive);
/* Cancels the exchange, and closes the connection at once. */
void http_conn_drop(struct http_conn *hc);
/* Frees a connection whose conn is closed or moved. */
void http_conn_free(struct http_conn *hc);

/* ---- head.c: checks of a header block. Each returns why it is refused, or NULL ---- */

const char *http_head_size_fault(struct slice head); /* also of an incomplete block */
const char *http_head_line_fault(struct slice head);
const char *http_head_repetition_fault(struct slice head, bool needs_host);

/* ---- places.c ---- */

void http_places_init(struct http_places *all);
bool http_places_are_full(const struct http_places *all);
/* Drops a connection that has no request of a user in progress. Returns false if there is none. */
must_check bool http_places_make_room(struct http_places *all);
/* Moves a connection to the back of a place's queue. Only http_claim moves one to HTTP_CLAIMED. */
void http_place_move(struct http_conn *hc, enum http_place place);

/* ---- routes.c ---- */

/* Sets the route and path of the exchange, or `refusal` with its headers. */
void http_route_choose(struct http_conn *hc);
/* Calls the handler, or refuses the request. */
void http_route_run(struct http_conn *hc);

#endif
